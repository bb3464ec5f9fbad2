//! Runs a node: opens its storage, starts Raft, serves requests and shuts down. Also has the
//! [`commands`] that run a node, a front or a gateway.

#![allow(clippy::disallowed_methods, reason = "a server reads clocks and draws entropy")]

pub mod commands;
mod connections;
mod emulated;
mod monitor;
mod parts;
mod peer_service;
mod serve;
mod shared_listener;
mod shutdown;

use std::sync::Arc;

use anyhow::{Context as _, bail};
use strongroom_diagnosis::{elections, events, readiness, samples};
use strongroom_jobs::{
    access_key_uses, audit, backup, certificate_list, cluster_time, deleted_keys, erasure,
    expired_tokens, journal, merge, regions, rewrite, schedule,
};
use strongroom_net::AcceptorStats;
pub use strongroom_node::{run_if_pkcs11_helper, version};
use strongroom_secmem::exit_now;
use strongroom_server_common::{logging, process};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use strongroom_api::{layers::CallLayer, leader_share};
use strongroom_node::{
    clock::WallClock,
    cluster::{leadership, recall},
    commit::ledger,
    config::Config,
    core::NodeCore,
    fatal::{EXIT_CLEAN, EXIT_START},
    membership::{certificates, form, installation, join, members, migration},
    monitoring::speed,
    open,
    replica::{key_index, parsed_keys},
    seal::{ceremony, cluster_seal, presence, removed, unattended, unseal, unsealers, verify},
};

pub use self::shutdown::stop;

/// A node that has been started, with its background tasks and listeners.
pub struct RunningNode {
    /// The state that all parts of the node share.
    pub(crate) core: Arc<NodeCore>,
    /// The limits on the node's calls.
    pub(crate) call_layer: CallLayer,
    /// Connection statistics of the client listener.
    pub(crate) client_stats: Arc<AcceptorStats>,
    /// Connection statistics of the peer listener.
    pub(crate) peer_stats: Arc<AcceptorStats>,
    /// The backup location, shared by the node's background tasks for backups.
    backup_store: Arc<backup::SharedBackupLocation>,
    erasure_lock: Arc<erasure::ErasureLock>,
    /// The node's background tasks and listeners, which a shutdown waits for.
    tasks: TaskTracker,
    stop_serving_clients: CancellationToken,
    /// Cancelled during shutdown to close the peer listener and end the background tasks.
    stop_serving_peers: CancellationToken,
}

/// Runs a node until the process is told to stop. Returns the exit code.
#[must_use]
fn run_blocking(config: Config) -> i32 {
    let _flush = logging::install(config.log.output_options(), None);
    if let Some(warning) = strongroom_base::planted_warning() {
        tracing::error!("{warning}");
    }
    let hardening = strongroom_secmem::harden_process();
    for (measure, errno) in hardening.refusals() {
        tracing::warn!(
            %errno,
            "the operating system refuses {measure}; see docs/operations/maintenance.md and \
             deploy/strongroom.service"
        );
    }
    let runtime = match process::runtime(config.limits.worker_threads) {
        Ok(runtime) => runtime,
        Err(error) => {
            tracing::error!("can't start the runtime: {error}");
            return EXIT_START;
        }
    };
    let code = runtime.block_on(async {
        match start(config, WallClock::default()).await {
            Ok(node) => {
                process::wait_for_shutdown_signal(
                    || node.core.cluster.certificates.reload(),
                    || {
                        logging::flush();
                        exit_now(EXIT_CLEAN)
                    },
                )
                .await;
                shutdown::exit_if_late(&node);
                shutdown::stop(node).await;
                EXIT_CLEAN
            }
            Err(error) => {
                tracing::error!("the node can't start: {error:#}");
                EXIT_START
            }
        }
    });
    runtime.shutdown_timeout(std::time::Duration::from_secs(1));
    code
}

/// Validates a loaded configuration as far as possible without starting the node, including that
/// the certificates can be read and belong to this node.
///
/// # Errors
///
/// Returns the problem that would prevent the node from starting.
fn validate_config(config: &Config) -> anyhow::Result<()> {
    emulated::require_consistent_emulation(config)?;
    if let Some(problem) = config.log.filter_problem() {
        bail!("log.level {problem}");
    }
    strongroom_jobs::regions::validate_configs(&config.regions)?;
    config.traces.as_ref().map(strongroom_traces::TracesConfig::to_endpoint).transpose()?;
    strongroom_adapters::console::load_sign_in_provider(&config.console)?;
    config.kmip.as_ref().map(strongroom_node::config::kmip::KmipConfig::load).transpose()?;
    open::load_certificates(config).map(drop)
}

/// Starts a node on the current runtime. It runs until [`stop`].
///
/// # Errors
///
/// Fails if the configuration, the certificates, the data directory or a listen address can't be
/// used.
pub async fn start(mut config: Config, clock: WallClock) -> anyhow::Result<Arc<RunningNode>> {
    emulated::require_consistent_emulation(&config)?;
    let certificates = open::load_certificates(&config)?;
    strongroom_adapters::console::load_sign_in_provider(&config.console)?;
    if let Some(traces) = &config.traces {
        traces.start(config.cluster.id.to_string(), config.node_name())?;
    }
    let listeners = serve::bind_listeners(&config).await?;
    let endpoints = listeners.endpoints().context("the addresses of the listeners")?;
    // If the system chose the port, advertise that one to other members and browsers.
    config.listen.client = endpoints.client;
    let clock = if config.is_development { clock.trusted() } else { clock };
    let parts = open::open_node(config, Arc::clone(&certificates), clock).await?;
    let core = parts.core;
    let (metrics, callers) =
        (Arc::clone(&core.monitoring.metrics), Arc::clone(&core.commit.callers));
    let call_layer = CallLayer::new(
        metrics,
        callers,
        Arc::clone(&core.lifecycle),
        Arc::clone(&core.replica.certificates),
    );
    let node = Arc::new(RunningNode {
        core: Arc::clone(&core),
        call_layer,
        client_stats: Arc::clone(&core.monitoring.client_stats),
        peer_stats: Arc::default(),
        backup_store: Arc::default(),
        erasure_lock: Arc::default(),
        tasks: TaskTracker::new(),
        stop_serving_clients: CancellationToken::new(),
        stop_serving_peers: CancellationToken::new(),
    });
    spawn_background_tasks(&node, certificates);
    let measured = Arc::downgrade(&node);
    core.monitoring
        .metrics_text
        .get_or_init(|| Box::new(move || monitor::metrics(&*measured.upgrade()?).ok()));
    let ledger = ledger::run(
        core.commit.ledger.clone(),
        core.node,
        core.boot,
        Arc::clone(&core.commit.sequences),
        parts.batch_signer,
        Arc::clone(&core.commit.proposer),
        core.monitoring.metrics.batch_attempts.clone(),
    );
    node.spawn_essential("the ledger", ledger);
    serve::serve_listeners(&node, listeners);
    endpoints.write(&core.config.data_dir).context("endpoints.json")?;
    tracing::info!(
        client = %endpoints.client,
        peer = %endpoints.peer,
        monitor = %endpoints.monitor,
        node = %core.node,
        cluster = %core.config.cluster.id,
        state = core.lifecycle.phase().name(),
        version = strongroom_node::VERSION,
        commit = version::commit(),
        "listening"
    );
    Ok(node)
}

impl RunningNode {
    /// Spawns a task that is cancelled when the node stops.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let ended = self.stop_serving_peers.clone();
        self.tasks.spawn(async move {
            tokio::select! {
                () = task => {}
                () = ended.cancelled() => {}
            }
        });
    }
}

/// Starts a node's long-running jobs, such as backups, scrubbing, unsealing and certificate
/// renewal.
fn spawn_background_tasks(node: &Arc<RunningNode>, certificates: Arc<strongroom_net::CertStore>) {
    let core = &node.core;
    node.spawn(certificates.watch());
    node.spawn(node.call_layer.close_stalled_connections());
    node.spawn(recall::run(Arc::clone(core)));
    node.spawn(ceremony::run(Arc::clone(core)));
    node.spawn(ceremony::count_refusals(Arc::clone(core)));
    node.spawn(leadership::watch(Arc::clone(core)));
    node.spawn(leader_share::run(Arc::clone(core), node.call_layer.clone()));
    node.spawn(form::bind_absent(Arc::clone(core)));
    node.spawn(migration::run(Arc::clone(core)));
    node.spawn(unseal::complete_unseals_when_verifying(Arc::clone(core)));
    node.spawn(cluster_seal::run(Arc::clone(core)));
    node.spawn(unattended::run(Arc::clone(core)));
    node.spawn(unsealers::test_periodically(Arc::clone(core)));
    node.spawn(presence::run(Arc::clone(core)));
    node.spawn(rewrite::run(Arc::clone(core)));
    node.spawn(schedule::run(Arc::clone(core)));
    node.spawn(backup::run_schedule(Arc::clone(core), Arc::clone(&node.backup_store)));
    node.spawn(backup::copy_log(Arc::clone(core), Arc::clone(&node.backup_store)));
    node.spawn(backup::inspect_place(Arc::clone(core), Arc::clone(&node.backup_store)));
    node.spawn(backup::record_destructions(Arc::clone(core), Arc::clone(&node.backup_store)));
    node.spawn(backup::exposure::watch(Arc::clone(core)));
    node.spawn(erasure::run(Arc::clone(core), Arc::clone(&node.erasure_lock)));
    node.spawn(deleted_keys::run(Arc::clone(core)));
    node.spawn(expired_tokens::run(Arc::clone(core)));
    node.spawn(journal::run(Arc::clone(core)));
    node.spawn(audit::run(Arc::clone(core)));
    node.spawn(audit::feeds::run_audit_feeds(Arc::clone(core)));
    node.spawn(audit::reclaim(Arc::clone(core)));
    node.spawn(merge::run(Arc::clone(core)));
    node.spawn(removed::seal_when_removed(Arc::clone(core)));
    node.spawn(verify::scrub_rows(Arc::clone(core)));
    node.spawn(verify::scrub_audit(Arc::clone(core)));
    node.spawn(samples::watch(Arc::clone(core)));
    node.spawn(speed::watch(Arc::clone(core)));
    node.spawn(events::watch(Arc::clone(core)));
    node.spawn(installation::watch(Arc::clone(core)));
    node.spawn(cluster_time::watch(Arc::clone(core)));
    node.spawn(readiness::confirm_leader_periodically(Arc::clone(core)));
    node.spawn(key_index::run(Arc::clone(core)));
    node.spawn(parsed_keys::expire(Arc::clone(&core.replica.rows)));
    node.spawn(elections::watch(Arc::clone(core)));
    node.spawn(Arc::clone(&core.replica.disk).watch());
    let asking = Arc::clone(core);
    node.spawn(async move { asking.cluster.reports.watch(&asking.cluster.peers).await });
    node.spawn(join::run(Arc::clone(core)));
    node.spawn(members::run(Arc::clone(core)));
    node.spawn(certificates::renew_periodically(Arc::clone(core)));
    node.spawn(access_key_uses::run(Arc::clone(core)));
    node.spawn(strongroom_node::commit::refusals::record_counts_periodically(Arc::clone(core)));
    node.spawn(certificate_list::run(Arc::clone(core)));
    node.spawn(regions::run(Arc::clone(core)));
    let core = Arc::clone(core);
    node.spawn(async move {
        // When the node is sealed for any reason, for example because it can't unwrap a keyring,
        // drop the attempts in its ledger together with the secrets.
        let mut phases = core.lifecycle.watch();
        while phases.changed().await.is_ok() {
            if !phases.borrow_and_update().has_secrets() {
                unseal::clean_up_after_seal(&core);
            }
        }
    });
}
