//! `strongroom chart`: the steps that the Helm chart's jobs run (ADR 0060). Each step can be run
//! again after it was killed.
//!
//! The steps store their state in Kubernetes Secrets that Helm does not own, so the state outlives
//! `helm uninstall`. `docs/deployment/kubernetes.md` lists these Secrets.

mod certificates;
mod form;
mod members;
mod removals;
mod restore;
mod rollout;
mod settings;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use data_encoding::BASE64;
use serde::Deserialize;
use strongroom_client::{
    Client, ClientIdentity, Code, Config, Error, Token, proto::SealStatusResponse,
};
use strongroom_kubernetes::api::{KubernetesApi, KubernetesSecret};
use zeroize::Zeroizing;

use crate::{
    commands::{EXIT_SUCCESS, ServerCommand},
    environment::Environment,
    output::Output,
};

/// How long a step waits for pods to be scheduled and their volumes to be attached.
const WAIT_TIMEOUT: Duration = Duration::from_mins(10);
/// The number of pods that form a new cluster. Any others join it afterwards.
const FOUNDING_PODS: usize = 3;

#[derive(Args)]
pub(crate) struct ChartArgs {
    step: ChartStep,
    /// The chart's description of the release, JSON
    release: String,
    /// The file to apply
    #[arg(long, value_name = "FILE")]
    settings: Option<PathBuf>,
}

#[derive(Clone, Copy, ValueEnum)]
enum ChartStep {
    /// Before the pods change: prepare members, certificates and the unsealer
    Prepare,
    /// While the pods start: initialize and unseal the cluster
    Form,
    /// After the pods have started: apply the settings
    Apply,
    /// Every day: renew certificates and the keys of service accounts
    Renew,
}

/// The values of a Helm release, which the chart passes to its jobs as JSON.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct HelmRelease {
    /// The name with which the names of the release's pods and Secrets begin.
    name: String,
    /// The nodes' pods, in the order of their ordinals.
    pods: Vec<NodePod>,
    /// The host names under which applications reach fronts and nodes.
    hosts: Vec<String>,
    /// The id that the cluster must have, as needed for a restore. If empty, the chart generates
    /// one.
    cluster_id: String,
    /// Whether the chart's jobs issue the TLS certificates, rather than cert-manager.
    issues_certificates: bool,
    /// Whether the chart creates a Secret with a random key, with which the pods unseal themselves.
    generates_unsealer: bool,
    /// The auto-unseal methods that `init` approves when the chart forms the cluster.
    unsealers: Vec<String>,
    /// The share holders: each name with the age public key to which that holder's share is
    /// encrypted.
    holders: BTreeMap<String, String>,
    /// The number of shares needed to unseal the cluster. Without it, a new cluster needs a majority,
    /// and an existing one keeps its threshold.
    threshold: Option<u32>,
    /// The share holder to whose public key the first administrator's token is encrypted.
    token_holder: String,
    /// The Kubernetes service accounts that get an IAM role in the cluster.
    service_accounts: settings::ServiceAccountValues,
    /// Whether the pods wait for a restore from a backup, and whether the settings that it paused
    /// are resumed.
    #[serde(default)]
    restore: restore::HelmRestoreValues,
    /// CA certificates in PEM to trust instead of the CA in the Secrets.
    trusted_cas: Option<String>,
}

/// The node id and the host name of one pod of the release.
#[derive(Deserialize)]
struct NodePod {
    /// The Raft node id of the Strongroom node that runs in this Kubernetes pod.
    id: u64,
    /// The DNS name at which the node in this Kubernetes pod is reached.
    host: String,
}

/// The context of one job of the Helm chart: the Kubernetes API, and the release's values.
struct ChartJob {
    kubernetes: KubernetesApi,
    release: HelmRelease,
}

/// Runs `strongroom chart`: one step of the Helm chart's jobs.
pub(crate) async fn run(
    args: ChartArgs,
    environment: &Environment,
    output: Output,
    run_server: impl FnOnce(ServerCommand) -> anyhow::Result<u8>,
) -> anyhow::Result<u8> {
    let release = serde_json::from_str(&args.release)
        .context("the chart and the image have different versions")?;
    let chart = ChartJob { kubernetes: KubernetesApi::from_pod_environment()?, release };
    match args.step {
        ChartStep::Prepare => {
            let rollout = rollout::HelmRollout::from_environment()?;
            if let Some(rollout) = &rollout {
                chart.kubernetes.delete_jobs(&rollout.old_hooks).await?;
                rollout.check_configurations(run_server)?;
                chart.require_quorum_during_rollout(rollout).await?;
            }
            chart.require_same_holders().await?;
            chart.prepare_members().await?;
            chart.issue_certificates(true).await?;
            chart.ensure_unsealer_key().await?;
            if let Some(rollout) = &rollout {
                chart.record_rollout(rollout).await?;
            }
        }
        ChartStep::Form => chart.form_cluster().await?,
        ChartStep::Apply => {
            chart
                .apply_settings(
                    args.settings.as_deref().context("--settings is missing")?,
                    environment,
                    output,
                )
                .await?
        }
        ChartStep::Renew => {
            chart.issue_certificates(false).await?;
            chart.renew_identity_provider(environment, output).await?;
        }
    }
    Ok(EXIT_SUCCESS)
}

impl ChartJob {
    /// Fetches the Kubernetes Secret `<release>-<part>`, which need not exist yet.
    async fn fetch_release_secret(&self, part: &str) -> anyhow::Result<KubernetesSecret> {
        self.kubernetes.fetch_secret(&format!("{}-{part}", self.release.name)).await
    }

    /// Creates a client that authenticates with `token`, or else with the operator's certificate.
    async fn client(&self, token: Option<&str>) -> anyhow::Result<Client> {
        let operator = retry_until_available("the operator's certificate", async || {
            let operator = self.fetch_release_secret("operator").await?;
            Ok(operator.text("ca.crt").zip(operator.text("tls.crt")).zip(operator.text("tls.key")))
        });
        let ((ca, certificate), key) = operator.await?;
        let ca = self.release.trusted_cas.as_deref().unwrap_or(&ca);
        let addresses = self.release.pods.iter().map(|pod| format!("{}:7400", pod.host));
        let config = Config::new(addresses, ca.as_bytes())?.with_fail_fast(true);
        Ok(Client::new(&match token {
            Some(token) => config.with_token(Token::new(token)?),
            None => config.with_identity(ClientIdentity {
                certificate_pem: certificate.as_bytes().to_vec(),
                key_pem: Zeroizing::new(key.as_bytes().to_vec()),
            }),
        })?)
    }

    /// Creates a client with the jobs' administrator token, or returns `None` if they have no token
    /// yet.
    async fn administrator_client(&self) -> anyhow::Result<Option<Client>> {
        let secret = self.fetch_release_secret("token").await?;
        match secret.text("token") {
            None if !secret.exists() => Ok(None),
            token => self
                .client(Some(&token.with_context(|| self.missing_token_message())?))
                .await
                .map(Some),
        }
    }

    /// Returns the error message that tells how to give the Helm chart's jobs an administrator's
    /// token.
    fn missing_token_message(&self) -> String {
        format!(
            "this needs an administrator's token: kubectl create secret generic {}-token --from-file=token=FILE",
            self.release.name
        )
    }

    /// Returns the seal status of each node that responds.
    async fn seal_statuses(&self) -> anyhow::Result<Vec<SealStatusResponse>> {
        let client = self.client(None).await?;
        let calls = client.nodes().iter().map(strongroom_client::Node::seal_status);
        Ok(futures::future::join_all(calls).await.into_iter().flatten().collect())
    }

    /// Stores a random auto-unseal key in a Kubernetes Secret, if the Helm values ask for one and
    /// there is none yet.
    async fn ensure_unsealer_key(&self) -> anyhow::Result<()> {
        let mut secret = self.fetch_release_secret("unsealer").await?;
        if self.release.generates_unsealer && !secret.exists() {
            secret.set("key", &random_base64_secret()?);
            self.kubernetes.store_secret(&mut secret).await?;
        }
        Ok(())
    }
}

/// Returns 32 random bytes in base64, which the Helm chart uses as an unsealer key or an init
/// token.
fn random_base64_secret() -> anyhow::Result<Zeroizing<String>> {
    let mut bytes = Zeroizing::new([0; 32]);
    getrandom::fill(&mut *bytes).context("the system gives no random bytes")?;
    Ok(Zeroizing::new(BASE64.encode(&*bytes)))
}

/// Retries `attempt` while it returns `None` or the cluster is unavailable or sealed, for at most
/// ten minutes. `what` names the awaited thing in messages.
async fn retry_until_available<T>(
    what: &str,
    mut attempt: impl AsyncFnMut() -> anyhow::Result<Option<T>>,
) -> anyhow::Result<T> {
    let (deadline, mut last_message) = (Instant::now() + WAIT_TIMEOUT, String::new());
    loop {
        let is_transient = |error: &Error| {
            matches!(error.code(), Code::Unavailable | Code::DeadlineExceeded)
                || error.reason() == strongroom_client::reason::SEALED
        };
        let message = match attempt().await {
            Ok(Some(result)) => return Ok(result),
            Ok(None) => format!("waiting for {what}"),
            Err(error) if error.downcast_ref().is_some_and(is_transient) => {
                format!("waiting for {what}: {error:#}")
            }
            Err(error) => return Err(error),
        };
        anyhow::ensure!(Instant::now() < deadline, "gave up {message}");
        if message != last_message {
            eprintln!("{message}");
        }
        last_message = message;
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}
