//! An access key for clients of AWS, with all rights on keys.

use anyhow::Context as _;
use strongroom_client::{
    Client, Token,
    proto::{
        AttachPolicyRequest, CreateAccessKeyRequest, PutPolicyRequest,
        attach_policy_request::Holder,
    },
};
use strongroom_commands::files::{self, Existing, Privacy};
use zeroize::Zeroizing;

use super::home::Home;

/// The user that has the key, and its policy.
pub(super) const NAME: &str = "aws";
const POLICY: &str = r#"{
  "Version": "2012-10-17",
  "Statement": [{"Effect": "Allow", "Action": ["kms:*", "sts:*"], "Resource": "*"}]
}"#;
/// The region of a node whose configuration names none.
const REGION: &str = "local";
const ID: &str = "aws_access_key_id = ";
const SECRET: &str = "aws_secret_access_key = ";

/// What a client of AWS needs.
pub(super) struct AwsKey {
    pub(super) id: String,
    pub(super) secret: Zeroizing<String>,
}

impl AwsKey {
    /// Reads the key of an earlier start, or creates one.
    pub(super) async fn provision(home: &Home, address: &str) -> anyhow::Result<Self> {
        let file = home.aws_credentials();
        if !file.exists() {
            let token = Token::new(&files::read_secret_text(&home.administrator_token())?)?;
            let text = create(&home.client(address, Some(token))?).await?;
            files::write(&file, text.as_bytes(), Privacy::Owner, Existing::Replace)?;
        }
        let text = files::read_secret_text(&file)?;
        let value = |name: &str| {
            let found = text.lines().find_map(|line| line.strip_prefix(name));
            found.with_context(|| format!("{} has no line with {name}", file.display()))
        };
        Ok(Self { id: value(ID)?.to_owned(), secret: Zeroizing::new(value(SECRET)?.to_owned()) })
    }

    /// Lines for a shell. Older tools read only the default region.
    pub(super) fn exports(&self, home: &Home, address: &str) -> Zeroizing<String> {
        let (id, secret, ca) = (&self.id, self.secret.as_str(), home.ca());
        Zeroizing::new(format!(
            "export AWS_ENDPOINT_URL_KMS=https://{address}\n\
             export AWS_ENDPOINT_URL_STS=https://{address}\n\
             export AWS_ENDPOINT_URL_IAM=https://{address}\n\
             export AWS_ACCESS_KEY_ID={id}\n\
             export AWS_SECRET_ACCESS_KEY={secret}\n\
             export AWS_REGION={REGION}\n\
             export AWS_DEFAULT_REGION={REGION}\n\
             export AWS_CA_BUNDLE={}",
            ca.display()
        ))
    }
}

/// Creates the user and its key; returns them as a file of credentials that AWS tools read.
async fn create(client: &Client) -> anyhow::Result<Zeroizing<String>> {
    let (policy_name, document) = (NAME.to_owned(), POLICY.to_owned());
    client.put_policy(PutPolicyRequest { policy_name: policy_name.clone(), document }).await?;
    // An interrupted start may have left the user, which is the same one.
    let request = strongroom_client::proto::CreateUserRequest {
        principal_name: NAME.to_owned(),
        ..Default::default()
    };
    let _exists = client.create_user(request).await;
    let holder = Some(Holder::Principal(NAME.to_owned()));
    client.attach_policy(AttachPolicyRequest { policy_name, holder }).await?;
    let key =
        client.create_access_key(CreateAccessKeyRequest { principal: NAME.to_owned() }).await?;
    let secret = Zeroizing::new(key.secret_access_key);
    let text = format!("[default]\n{ID}{}\n{SECRET}{}\n", key.access_key_id, secret.as_str());
    Ok(Zeroizing::new(text))
}
