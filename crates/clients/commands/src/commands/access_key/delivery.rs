//! Delivery of a new access key: to the terminal, or to a file in one of three formats.

use std::path::{self, Path, PathBuf};

use anyhow::{Context as _, ensure};
use serde::Serialize;
use strongroom_admin_workflows::{aws_environment::AwsEnvironment, shell::shell_quote};
use strongroom_client::proto::{CreateAccessKeyResponse, WhoAmIRequest};
use strongroom_files::pem;
use zeroize::Zeroizing;

use crate::{
    connect::CommandSession,
    files::{FilePrivacy, OverwritePolicy, read_pem},
    output::Output,
    result_files::ResultFiles,
};

/// The output file that the flags request for a new access key. At most one field is set. The field
/// names appear in the JSON output.
#[derive(Default, Serialize)]
pub(crate) struct AccessKeyFiles {
    /// The file that receives the new access key in the form of a token (`--token-out`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token_file: Option<PathBuf>,
    /// The file that receives the new access key as the configuration of an AWS external key store
    /// (`--xks-out`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) xks_file: Option<PathBuf>,
    /// The file that receives the new access key as environment variables for AWS SDKs
    /// (`--env-out`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) env_file: Option<PathBuf>,
}

/// The prepared destination of a new access key, whose files are known to be writable.
pub(crate) struct AccessKeyDelivery {
    /// The paths that the output flags name for the new access key.
    files: AccessKeyFiles,
    /// The opened files for the access key and for the CA certificate.
    opened_files: ResultFiles<2>,
    /// Set only if a file of environment variables was requested.
    endpoint: Option<ApplicationEndpoint>,
}

/// The address, region and CA certificate with which an application connects to the cluster.
struct ApplicationEndpoint {
    /// The host and port of the node or front to which the application connects.
    address: String,
    /// The cluster's region, for `AWS_REGION`.
    region: String,
    /// The absolute path to which the cluster's CA certificate is written, next to the file of
    /// environment variables.
    ca_path: String,
    /// The cluster's CA certificates as PEM, without any private key.
    ca_pem: String,
}

impl AccessKeyFiles {
    /// Does everything that can fail before the access key is created, because its secret can't be
    /// fetched again.
    pub(crate) async fn prepare(
        self,
        existing: OverwritePolicy,
        session: &CommandSession,
    ) -> anyhow::Result<AccessKeyDelivery> {
        let endpoint = match &self.env_file {
            Some(file) => Some(ApplicationEndpoint::from_session(session, file).await?),
            None => None,
        };
        let file =
            [&self.token_file, &self.xks_file, &self.env_file].into_iter().find_map(Clone::clone);
        let ca_file = endpoint.as_ref().map(|endpoint| PathBuf::from(&endpoint.ca_path));
        let opened_files = ResultFiles::open_and_test(
            [(&file, FilePrivacy::Owner), (&ca_file, FilePrivacy::Usual)],
            existing,
        )?;
        Ok(AccessKeyDelivery { files: self, opened_files, endpoint })
    }

    /// Prints the new access key, with the secret and the token if `secrets` is set, and otherwise
    /// with the name of the file that contains them.
    fn show(&self, output: Output, id: &str, secrets: Option<[&str; 2]>) -> anyhow::Result<()> {
        /// The JSON output of `strongroom access-key create`.
        #[derive(Serialize)]
        struct CreatedAccessKeyView<'a> {
            access_key_id: &'a str,
            /// The new secret, or `None` if it was written to a file.
            #[serde(skip_serializing_if = "Option::is_none")]
            secret_access_key: Option<&'a str>,
            /// The access key in the form of a bearer token, or `None` if it was written to a file.
            #[serde(skip_serializing_if = "Option::is_none")]
            token: Option<&'a str>,
            /// The file to which the access key was written, if its secret is not printed.
            #[serde(flatten)]
            files: Option<&'a AccessKeyFiles>,
        }
        if output.is_json() {
            return output.json(&CreatedAccessKeyView {
                access_key_id: id,
                secret_access_key: secrets.map(|[secret, _]| secret),
                token: secrets.map(|[_, token]| token),
                files: secrets.is_none().then_some(self),
            });
        }
        output.print_text(format!("access key id:  {id}"))?;
        if let Some([secret, token]) = secrets {
            output.print_text(Zeroizing::new(format!("secret:         {secret}")).as_str())?;
            output.print_text(Zeroizing::new(format!("as a token:     {token}")).as_str())?;
            eprintln!("Keep the secret: it is never shown again.");
        } else if let Some(path) = &self.xks_file {
            eprintln!("{} is for AWS KMS.", path.display());
        } else if let Some(path) = &self.token_file {
            eprintln!("The access key is in {}, as a token.", path.display());
        } else if let Some(path) = &self.env_file {
            // Without a slash, a shell searches its PATH for the file.
            let word = shell_quote(&Path::new(".").join(path).to_string_lossy());
            eprintln!("The variables and the CA are written. Load them with: . {word}");
        }
        Ok(())
    }
}

impl ApplicationEndpoint {
    /// Takes the session's first address and its CA certificate, which will be written next to
    /// `env_file`.
    async fn from_session(session: &CommandSession, env_file: &Path) -> anyhow::Result<Self> {
        let is_special = env_file.metadata().is_ok_and(|found| !found.is_file());
        ensure!(
            env_file != "-" && !is_special && !strongroom_files::is_standard_output(env_file),
            "--env-out needs a regular file, because the CA is written beside it"
        );
        let ca_path = path::absolute(env_file.with_added_extension("ca.pem"))?;
        let ca_path = ca_path.to_str().context("the path of --env-out is not UTF-8")?;

        // Re-encode the certificates: the file may also contain a private key, or be in a format
        // that SDKs can't read.
        let ca = read_pem(session.settings.ca.as_ref().context("no CA is given")?)?;
        let ca_pem =
            pem::certificates(&ca)?.iter().map(|der| pem::certificate_to_pem(der)).collect();

        let region = session.client.who_am_i(WhoAmIRequest {}).await?.region;
        let address = session.client.nodes()[0].address().to_string();
        Ok(Self { address, region, ca_path: ca_path.to_owned(), ca_pem })
    }
}

impl AccessKeyDelivery {
    /// Prints the new access key, or writes it to the requested file.
    pub(crate) fn deliver(
        self,
        created: CreateAccessKeyResponse,
        output: Output,
    ) -> anyhow::Result<()> {
        let id = created.access_key_id;
        let secret = Zeroizing::new(created.secret_access_key);
        let token = Zeroizing::new(created.token);
        let text = match &self.endpoint {
            Some(ApplicationEndpoint { address, region, ca_path, .. }) => {
                AwsEnvironment { address, region, access_key_id: &id, secret_access_key: &secret }
                    .expose_exports(ca_path)
            }
            None if self.files.xks_file.is_some() => xks_file(&id, &secret),
            None => Zeroizing::new(format!("{}\n", *token)),
        };
        let ca_pem = self.endpoint.map(|endpoint| endpoint.ca_pem).unwrap_or_default();
        self.opened_files
            .deliver([text.as_bytes(), ca_pem.as_bytes()], output, "token", |[is_shown, _]| {
                self.files.show(output, &id, is_shown.then_some([secret.as_str(), token.as_str()]))
            })
            .with_context(|| {
                format!("the access key was created; if you did not get it, delete {id}")
            })
    }
}

/// Builds the configuration file that the AWS KMS console accepts for an external key store (XKS).
fn xks_file(id: &str, secret: &str) -> Zeroizing<String> {
    let secret = strongroom_aws::xks_secret(secret);
    let path = strongroom_aws::XKS_PATH;
    // Neither the id nor the secret needs JSON escaping.
    let credential = Zeroizing::new(format!(
        "{{\n    \"AccessKeyId\": \"{id}\",\n    \"RawSecretAccessKey\": \"{}\"\n  }}",
        *secret
    ));
    Zeroizing::new(format!(
        "{{\n  \"XksProxyUriPath\": \"{path}\",\n  \"XksProxyAuthenticationCredential\": {}\n}}\n",
        *credential
    ))
}
