//! Secrets that a host needs when it boots: disk passphrases and service credentials.
//!
//! Each is stored as a small envelope, which `strongroom file decrypt` can also decrypt. At boot
//! the network or the cluster may not be ready, so a request is retried until the cluster grants or
//! refuses it. A refusal is never retried.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::Args;
use strongroom_client::{
    Client, Error, ErrorKind,
    envelope::{Context, Decryption, Encryption},
};
use zeroize::Zeroizing;

use crate::{context, output::printable, times};

/// The first pause before a request for a boot secret is retried with `--wait`. It doubles with
/// each retry.
const RETRY_PAUSE_FIRST: Duration = Duration::from_millis(250);
/// The longest pause to which the backoff grows while a booting host waits for the cluster.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(4);

/// A decrypted disk passphrase or service credential, which is wiped on drop.
pub(crate) type BootSecret = Zeroizing<Vec<u8>>;

/// The keys that protect a secret.
#[derive(Args)]
pub(crate) struct BootEncryptionArgs {
    /// Key id, alias, or ARN. May be repeated: any one of the keys can decrypt
    #[arg(long, value_name = "KEY", required = true)]
    key_id: Vec<String>,
    /// Additional encryption context pair, for policies and the audit log. May be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = context::parse_key_value_pair)]
    context: Vec<(String, String)>,
}

impl BootEncryptionArgs {
    /// Encrypts `secret` into an envelope. The encryption context combines the pairs of `purpose`
    /// with those of `--context`.
    pub(crate) async fn encrypt(
        &self,
        client: &Client,
        purpose: &Context,
        mut secret: &[u8],
    ) -> anyhow::Result<Vec<u8>> {
        let context = Context::new(context::to_map(&[purpose.pairs(), &self.context].concat())?)?;
        let (first, others) = self.key_id.split_first().context("no key is given")?;
        let encryption = others.iter().fold(Encryption::new(first), Encryption::with_key_id);
        let mut envelope = Vec::new();
        encryption.with_context(context).run(client, &mut secret, &mut envelope).await?;
        Ok(envelope)
    }
}

/// Decrypts an envelope and returns the secret. The envelope's encryption context must contain the
/// pairs of `purpose`.
pub(crate) async fn decrypt(
    client: &Client,
    purpose: &Context,
    mut envelope: &[u8],
) -> anyhow::Result<BootSecret> {
    let mut secret = Zeroizing::new(Vec::with_capacity(envelope.len()));
    Decryption::new()
        .with_context(purpose.clone())
        .run(client, &mut envelope, &mut *secret)
        .await?;
    Ok(secret)
}

/// How long to wait for the cluster.
#[derive(Args)]
pub(crate) struct BootWaitArgs {
    /// How long to retry while no node is available (90s, 5m, 1d). A refused request is not retried
    #[arg(long, value_name = "SPAN", value_parser = times::span_seconds)]
    wait: Option<u64>,
}

impl BootWaitArgs {
    /// Retries `attempt` until the cluster grants or refuses the request, or the time of `--wait`
    /// has passed. An attempt that starts in time is not interrupted. Without `--wait` there is
    /// only one attempt.
    pub(crate) async fn retry_until_decided<T>(
        &self,
        attempt: impl AsyncFn() -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let Some(seconds) = self.wait else { return attempt().await };
        let (began, mut pause, mut last_reported_reason) =
            (Instant::now(), RETRY_PAUSE_FIRST, None);
        loop {
            let error = match attempt().await {
                Ok(done) => return Ok(done),
                Err(error) => error,
            };
            let Some(call) = find_transient_error(&error) else { return Err(error) };
            let left = Duration::from_secs(seconds).saturating_sub(began.elapsed());
            if left.is_zero() {
                return Err(error.context(format!("gave up after {seconds} s")));
            }
            if last_reported_reason.as_deref() != Some(call.reason()) {
                let why = printable(&format!("{}: {}", call.reason(), call.message()));
                eprintln!("waiting for the cluster: {why}");
                last_reported_reason = Some(call.reason().to_owned());
            }
            tokio::time::sleep(pause.max(call.retry_after().unwrap_or_default()).min(left)).await;
            pause = (2 * pause).min(RETRY_PAUSE_MAX);
        }
    }
}

/// Returns the client error within `error` if it is transient, so that the cluster has neither
/// granted nor refused the request.
pub(crate) fn find_transient_error(error: &anyhow::Error) -> Option<&Error> {
    error.chain().find_map(|cause| cause.downcast_ref::<Error>()).filter(|call| {
        matches!(
            call.kind(),
            ErrorKind::Unavailable
                | ErrorKind::Overloaded
                | ErrorKind::Contention
                | ErrorKind::OutcomeUnknown
                | ErrorKind::Deadline
                | ErrorKind::Internal
                | ErrorKind::Other
        )
    })
}
