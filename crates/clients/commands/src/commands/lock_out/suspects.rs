//! Extracts the users and credentials to lock out from whatever the operator has at hand:
//! arguments, pasted lines and files.

use std::path::Path;

use anyhow::{Context as _, ensure};
use data_encoding::BASE64URL_NOPAD;
use strongroom_admin_workflows::{credentials, lock_out::LockOutTarget, names};
use strongroom_base::CertificateId;
use strongroom_client::proto::RevokeCertificateRequest;
use strongroom_crypto::{AccessKey, AccessKeyId, TokenSecret};
use strongroom_files::{pem, text};
use strongroom_net::{CertificateRole, CertificateSummary};
use zeroize::Zeroizing;

use crate::{connect::CommandSession, files};

/// The maximum size of a file that `strongroom lock-out` searches for leaked credentials.
const CREDENTIAL_FILE_BYTES_MAX: usize = 16 << 20;
/// The longest argument that messages may quote. A secret access key has 40 characters, and must
/// never be shown.
const SHOWN_BYTES_MAX: usize = 36;

/// The people, credentials and certificates that `strongroom lock-out` found in its arguments.
#[derive(Default)]
pub(super) struct LockOutTargets {
    pub(super) names_and_credentials: Vec<LockOutTarget>,
    /// The number of the command-line argument that is being processed.
    argument_number: usize,
    /// The requests that revoke the client certificates found in the arguments.
    pub(super) certificates: Vec<RevokeCertificateRequest>,
    /// The holder of each certificate, such as `client/db`.
    holders: Vec<String>,
}

impl LockOutTargets {
    /// Collects whom to lock out from arguments that may be names, credentials, certificate ids or
    /// files.
    pub(super) async fn from_arguments(
        arguments: &[String],
        session: &CommandSession,
    ) -> anyhow::Result<Self> {
        let mut targets = Self::default();
        for (argument, number) in arguments.iter().zip(1..) {
            targets.argument_number = number;
            let argument = if is_subject(argument) { argument } else { argument.trim() };
            targets.add_argument(argument, &format!("argument {number}"), session).await?;
        }
        targets.argument_number = 0;
        // Lock out a certificate's user only if a certificate alone is enough to log in as that
        // user.
        for holder in std::mem::take(&mut targets.holders) {
            if let Some(name) = holder.strip_prefix("client/")
                && strongroom_base::fields::check_principal_name(name).is_ok()
                && names::find_principal(session, name)
                    .await?
                    .is_some_and(|user| user.certificate_login || user.locked)
            {
                targets.add(&format!("user/{name}"), &holder);
            }
        }
        Ok(targets)
    }

    /// Adds a name or credential to lock out, unless it is a duplicate. Messages show `label`
    /// instead of the text, which may be secret.
    fn add(&mut self, text: &str, label: &str) {
        let argument = self.argument_number;
        if !self
            .names_and_credentials
            .iter()
            .any(|known| *known.text == text && known.argument == argument)
        {
            self.names_and_credentials.push(LockOutTarget {
                text: Zeroizing::new(text.to_owned()),
                label: label.to_owned(),
                argument,
            });
        }
    }

    /// Adds the targets in one argument: a name, a file, a certificate's id, or text that contains
    /// credentials.
    async fn add_argument(
        &mut self,
        argument: &str,
        label: &str,
        session: &CommandSession,
    ) -> anyhow::Result<()> {
        // An intruder can choose names that look like files or credentials, so explicit names take
        // priority.
        let is_name =
            argument.starts_with("user/") || argument.starts_with("arn:") || is_subject(argument);
        let path = Path::new(argument);
        if !is_name && (argument == "-" || (path.exists() && !path.is_dir())) {
            return self.add_file(path).with_context(|| format!("in {argument}"));
        }
        if let Ok(id) = argument.parse::<CertificateId>() {
            let known = credentials::list_certificates(session).await?;
            if let Some(found) = known.into_iter().find(|it| it.certificate_id == id.to_string()) {
                self.certificates.push(RevokeCertificateRequest {
                    certificate_id: found.certificate_id,
                    ..<_>::default()
                });
                self.holders.push(found.holder);
                return Ok(());
            }
        }
        if is_name || !self.add_credentials(argument, label) {
            self.add(
                argument,
                if is_name || argument.len() <= SHOWN_BYTES_MAX { argument } else { label },
            );
        }
        Ok(())
    }

    /// Adds the certificates, tokens and access keys that a file contains. Fails if it has none.
    fn add_file(&mut self, path: &Path) -> anyhow::Result<()> {
        let bytes = if path == Path::new("-") {
            files::read_bounded(crate::stdio::stdin(), CREDENTIAL_FILE_BYTES_MAX)?
        } else {
            files::read_bounded(files::open(path)?, CREDENTIAL_FILE_BYTES_MAX)?
        };
        let mut has_any = false;
        // Skip other certificates in the file, such as the CA's.
        for der in pem::certificates(&bytes).unwrap_or_default() {
            if let Ok(summary) = CertificateSummary::from_der(&der) {
                ensure!(
                    !matches!(summary.identity.role, CertificateRole::Node(_)),
                    "this is a node's certificate: see `strongroom cluster remove`"
                );
                self.certificates.push(RevokeCertificateRequest {
                    certificate: pem::certificate_to_pem(&der),
                    ..<_>::default()
                });
                self.holders.push(summary.holder());
                has_any = true;
            }
        }
        match text::decode(&bytes) {
            Ok(text) => {
                has_any |= self
                    .add_credentials(text.as_str(), &format!("a credential in {}", path.display()))
            }
            // PEM files may have comments in any encoding.
            Err(_) if has_any => {}
            Err(error) => return Err(error.into()),
        }
        ensure!(
            has_any,
            "found no token, access key or certificate. Give names as arguments, and write user/NAME if a file has that name"
        );
        Ok(())
    }

    /// Adds the tokens and access keys that appear in `text`, and returns whether there were any.
    fn add_credentials(&mut self, text: &str, label: &str) -> bool {
        let mut has_any = false;
        let mut previous = String::new();
        for word in
            text.split(|letter: char| !letter.is_ascii_alphanumeric() && !"_-./+".contains(letter))
        {
            let word = word.trim_matches('.');
            // A session token has no recognisable format, so it is found by the name of the
            // variable or field before it.
            let is_session = previous.ends_with("sessiontoken") && word.len() > SHOWN_BYTES_MAX;
            if !word.is_empty() {
                previous = word
                    .get(word.len().saturating_sub(13)..)
                    .unwrap_or(word)
                    .to_ascii_lowercase()
                    .replace('_', "");
            }
            if is_session || AccessKey::parse(word).is_ok() {
                self.add(word, label);
                has_any = true;
            } else if let Some(person) = subject_of(word) {
                self.add(&person, &person);
                has_any = true;
            } else {
                for credential in credentials_in(word) {
                    self.add(
                        credential,
                        if AccessKey::has_access_key_prefix(credential) {
                            credential
                        } else {
                            label
                        },
                    );
                    has_any = true;
                }
            }
        }
        has_any
    }
}

/// Finds the tokens and access key ids in a word, even inside a path or after an escape such as
/// `%20`.
fn credentials_in(word: &str) -> impl Iterator<Item = &str> {
    /// The limit on the length of a token or access key id that `strongroom lock-out` looks for
    /// inside a word.
    const CREDENTIAL_BYTES_MAX: usize = 80;
    let starts = ["srt_", "AKIA", "ASIA"].into_iter().flat_map(|prefix| word.match_indices(prefix));
    starts.filter_map(|(start, _)| {
        let mut candidates =
            (1..CREDENTIAL_BYTES_MAX).filter_map(|length| word.get(start..start + length));
        candidates.find(|text| AccessKeyId::parse(text).is_ok() || TokenSecret::parse(text).is_ok())
    })
}

/// Returns whether the text has the form `PROVIDER#SUBJECT`, rather than being a link with a token
/// or a pasted line with a comment.
fn is_subject(text: &str) -> bool {
    !text.contains("token=")
        && !text.contains("srt_")
        && text.split_once('#').is_some_and(|(provider, _)| {
            !provider.is_empty() && !provider.contains([' ', '=', '\n'])
        })
}

/// Returns `PROVIDER#SUBJECT` from the claims of an identity provider's token. The token is not
/// verified, and may have expired.
fn subject_of(token: &str) -> Option<String> {
    let claims = BASE64URL_NOPAD.decode(token.split('.').nth(1)?.as_bytes()).ok()?;
    let claims: serde_json::Value = serde_json::from_slice(&claims).ok()?;
    Some(format!("{}#{}", claims["iss"].as_str()?, claims["sub"].as_str()?))
}
