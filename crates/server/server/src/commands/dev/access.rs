//! The credentials that a development server issues. Any that a test has revoked are replaced at
//! the next start.

use std::path::Path;

use anyhow::Context as _;
use strongroom_client::{
    Client, ErrorKind, Token,
    proto::{
        AttachPolicyRequest, AuditRetention, CreateKeyRequest, CreateTokenRequest, ListKeysRequest,
        PutPolicyRequest, RenewTokenRequest, Role, SetAuditRetentionRequest,
        UpdateKeyDescriptionRequest, WhoAmIRequest, attach_policy_request::Holder,
    },
};
use strongroom_commands::files;
use zeroize::Zeroizing;

use super::{home::DevDirectory, write_secret_file};

/// Size limit of the development server's audit log. The oldest events beyond it are deleted.
const AUDIT_BYTES_MAX: u64 = 64 << 20;

/// An administrator's connection to a running development node, which is used to provision
/// credentials.
pub(super) struct DevAdministrator<'a> {
    /// The development server's directory, which holds its token files.
    pub(super) home: &'a DevDirectory,
    /// The host and port at which the development node accepts clients.
    pub(super) address: &'a str,
    /// A client that is authenticated with the administrator's token.
    pub(super) client: Client,
}

/// Whether a call failed because its caller was not authenticated or was denied.
pub(super) fn is_refused<T>(result: &Result<T, strongroom_client::Error>) -> bool {
    result
        .as_ref()
        .is_err_and(|it| matches!(it.kind(), ErrorKind::Denied | ErrorKind::Unauthenticated))
}

/// Whether credentials that were issued with every right still work. Outside an emulator, people
/// narrow their rights on purpose, so it is enough that they are valid.
pub(super) async fn credentials_still_work(home: &DevDirectory, client: &Client) -> bool {
    if home.is_emulated {
        !is_refused(&client.list_keys(ListKeysRequest { limit: 1, ..<_>::default() }).await)
    } else {
        !is_refused(&client.who_am_i(WhoAmIRequest {}).await)
    }
}

/// Creates the credentials in `file`, unless they exist and `work` reports that they still work. If
/// existing ones can't be replaced, for example for lack of an approval, only prints a warning.
pub(super) async fn ensure_credentials(
    file: &Path,
    work: impl AsyncFn() -> anyhow::Result<bool>,
    create: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    if !file.exists() {
        return create.await;
    }
    if !work().await? {
        let file = file.display();
        match create.await {
            Ok(()) if !work().await? => anstream::eprintln!(
                "warning: a policy denies the user of {file}: reset the emulator"
            ),
            Ok(()) => anstream::eprintln!("note: {file} no longer worked, and was issued again"),
            Err(error) => anstream::eprintln!("warning: {file} no longer works: {error:#}"),
        }
    }
    Ok(())
}

impl<'a> DevAdministrator<'a> {
    /// Connects as the administrator. If that user was deleted or locked out, creates a new one by
    /// emergency access with the stored share.
    pub(super) async fn connect_or_recover(
        home: &'a DevDirectory,
        address: &'a str,
    ) -> anyhow::Result<Self> {
        let file = home.administrator_token_path();
        let create = async {
            let name = home.own_name(&format!("root-{:08x}", getrandom::u32()?));
            let (client, token) = (home.client(address, None)?, Token::generate());
            let node = &client.nodes()[0];
            let id = node.begin_emergency_access(&name, &token).await?.access_id;
            let shares = files::read_secret_text(&home.share_path())?;
            for share in shares.lines().filter(|line| !line.trim().is_empty()) {
                if node.submit_emergency_share(&id, &name, share).await?.granted {
                    break;
                }
            }
            write_secret_file(&file, token.expose())
        };
        ensure_credentials(
            &file,
            async || {
                Ok(credentials_still_work(home, &home.client_with_token_file(address, &file)?)
                    .await)
            },
            create,
        )
        .await?;
        Ok(Self { home, address, client: home.client_with_token_file(address, &file)? })
    }

    /// Returns a client of the development node that authenticates with the token in this file.
    pub(super) fn client_with_token_file(&self, token_file: &Path) -> anyhow::Result<Client> {
        self.home.client_with_token_file(self.address, token_file)
    }

    pub(super) async fn create_token(&self, user: &str, role: Role) -> anyhow::Result<Token> {
        create_token(&self.client, user, role).await
    }

    pub(super) async fn put_policy(&self, name: &str, document: &str) -> anyhow::Result<()> {
        let (policy_name, document) = (name.to_owned(), document.to_owned());
        self.client
            .put_policy(PutPolicyRequest { policy_name, document, ..<_>::default() })
            .await?;
        Ok(())
    }

    pub(super) async fn attach_policy(&self, policy: &str, user: &str) -> anyhow::Result<()> {
        let (policy_name, holder) = (policy.to_owned(), Some(Holder::Principal(user.to_owned())));
        self.client.attach_policy(AttachPolicyRequest { policy_name, holder }).await?;
        Ok(())
    }

    /// Returns a token that may both manage and use keys, which no fixed role allows. Creates it if
    /// necessary.
    pub(super) async fn token_with_every_right(
        &self,
        user: &str,
    ) -> anyhow::Result<Zeroizing<String>> {
        // `*` does not include the actions of these services.
        /// The policy document that allows every action, for the development server's own tokens.
        const POLICY: &str = r#"{
  "Version": "2012-10-17",
  "Statement": {"Effect": "Allow", "Action": ["*", "iam:*", "kmip:*", "ssh:*"], "Resource": "*"}
}"#;
        let file = self.home.folder().join(format!("{user}-token.txt"));
        let create = async {
            self.put_policy(user, POLICY).await?;
            let given = self.create_token(user, Role::Policy).await?;
            self.attach_policy(user, user).await?;
            // Renew the token, because one that another user created can't approve changes.
            let token = Token::generate();
            let request = RenewTokenRequest { new_token: token.expose().to_owned() };
            self.home.client(self.address, Some(given))?.renew_token(request).await?;
            write_secret_file(&file, token.expose())
        };
        ensure_credentials(
            &file,
            async || {
                Ok(credentials_still_work(self.home, &self.client_with_token_file(&file)?).await)
            },
            create,
        )
        .await?;
        Ok(Zeroizing::new(files::read_secret_text(&file)?.trim().to_owned()))
    }

    /// Limits the audit log, and creates a first key and a token that may use it. Returns the key's
    /// id, which is empty if the key was deleted. An emulator gets no such key, because tests count
    /// keys.
    pub(super) async fn provision(&self) -> anyhow::Result<String> {
        let retention = Some(AuditRetention { max_bytes: AUDIT_BYTES_MAX, ..<_>::default() });
        if let Err(error) = self
            .client
            .set_audit_retention(SetAuditRetentionRequest { retention, use_default: false })
            .await
        {
            anstream::eprintln!("warning: the size of the audit log was not limited: {error}");
        }
        let file = self.home.user_token_path();
        let key_id =
            if self.home.is_emulated { Ok(String::new()) } else { self.ensure_first_key().await };
        let key_id = match key_id {
            Err(error) if file.exists() => {
                anstream::eprintln!("warning: there is no first key: {error:#}");
                String::new()
            }
            key_id => key_id?,
        };
        let works = async || {
            Ok(!is_refused(&self.client_with_token_file(&file)?.who_am_i(WhoAmIRequest {}).await))
        };
        let user = self.home.own_name("developer");
        ensure_credentials(&file, works, async {
            write_secret_file(&file, self.create_token(&user, Role::User).await?.expose())
        })
        .await?;
        Ok(key_id)
    }

    /// Creates the example key that a development server starts with, unless it exists. Returns its
    /// id.
    async fn ensure_first_key(&self) -> anyhow::Result<String> {
        // Existing directories have stored this request with its client token, so the text must not
        // change.
        /// The description with which a development server's first key is created.
        const FIRST_DESCRIPTION: &str = "Made by `strongroom dev`";
        let request = CreateKeyRequest {
            description: FIRST_DESCRIPTION.to_owned(),
            client_token: "strongroom-dev".to_owned(),
            ..CreateKeyRequest::default()
        };
        let key = self
            .client
            .create_key(request)
            .await?
            .key_metadata
            .context("the server sent no key")?;
        if !self.home.user_token_path().exists()
            && key.description == FIRST_DESCRIPTION
            && key.enabled
        {
            let request = UpdateKeyDescriptionRequest {
                key_id: key.key_id.clone(),
                description: "First key of this development server".to_owned(),
            };
            self.client.update_key_description(request).await?;
        }
        Ok(key.key_id)
    }
}

/// Creates a token for a user, and the user too if necessary.
pub(super) async fn create_token(
    administrator: &Client,
    user: &str,
    role: Role,
) -> anyhow::Result<Token> {
    let request = CreateTokenRequest {
        principal_name: user.to_owned(),
        role: role.into(),
        ttl_seconds: 0,
        reuse_name: true,
    };
    Ok(Token::new(&Zeroizing::new(administrator.create_token(request).await?.token))?)
}
