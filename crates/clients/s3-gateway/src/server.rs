//! Starts, runs and shuts down an S3 gateway.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use anyhow::{Context as _, bail};
use strongroom_net::{WebCertificate, listen};
use strongroom_server_common::{logging, process};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    chores,
    config::Config,
    entry::S3RequestDispatcher,
    gateway::{self, S3Gateway},
    listener::S3Listener,
    maintenance,
    monitor::{self, GatewayMetrics},
    store::BackingStore,
};

/// How long requests in progress have to finish at shutdown.
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(30);

/// A running S3 gateway. If it is dropped, it continues until its runtime ends.
pub struct GatewayServer {
    /// Accepts and serves the connections of S3 clients.
    listener: Arc<S3Listener>,
    /// The bound address on which the gateway accepts S3 clients.
    address: SocketAddr,
}

/// Runs a gateway until it receives a shutdown signal.
///
/// # Errors
///
/// Fails if the gateway can't start.
pub fn run_blocking(config: Config) -> anyhow::Result<()> {
    let _flush = logging::install(config.log.log_settings(), None);
    let runtime = process::runtime(0).context("can't start the runtime")?;
    let ended = runtime.block_on(async {
        let listener = GatewayServer::start(config).await?.listener;
        process::wait_for_shutdown_signal(
            || listener.certificate.reload(),
            || std::process::exit(0),
        )
        .await;
        listener.closing.cancel();
        listener.tasks.close();
        let drained = tokio::time::timeout(SHUTDOWN_GRACE_PERIOD, listener.tasks.wait()).await;
        tracing::info!(clean = drained.is_ok(), "ended");
        Ok(())
    });
    runtime.shutdown_timeout(Duration::from_secs(1));
    ended
}

/// Creates the gateway's object store, unless it exists. Returns whether it is new. The cluster does
/// not need to be running.
///
/// # Errors
///
/// Fails if the store can't be written, or if root would put files into another user's directory.
pub async fn init_store(config: &Config) -> anyhow::Result<bool> {
    // Other users may have a directory of root's that they can write, such as a mounted volume.
    if rustix::process::geteuid().is_root() {
        maintenance::require_own_directory(config)?;
    }
    BackingStore::create(&config.store).await.context("can't create the store")
}

/// Checks what would prevent a gateway from starting: the files that `config` names, and whether its
/// object store exists and supports conditional writes. Writes nothing, unless the store ignores
/// conditions.
pub async fn check(config: &Config) -> anyhow::Result<()> {
    if let Some(problem) = config.log.log_settings().level_problem {
        bail!("log.level {problem}");
    }
    load_certificate(config)?;
    gateway::cluster_client(config)?;
    let tried = async {
        let store = BackingStore::open_existing(&config.store).await?;
        store.require_conditional_writes(&config.store).await
    };
    tried.await.context("can't use the store")
}

/// Loads the TLS certificate and private key that the gateway presents to S3 clients.
fn load_certificate(config: &Config) -> anyhow::Result<WebCertificate> {
    WebCertificate::load(&config.tls.certificate, &config.tls.key)
        .context("the certificate of [tls]")
}

impl GatewayServer {
    /// Starts a gateway. The cluster does not need to be running.
    ///
    /// # Errors
    ///
    /// Fails if a file, a listen address or the object store can't be used.
    pub async fn start(config: Config) -> anyhow::Result<Self> {
        let bind = async |address| {
            listen(address).await.with_context(|| format!("can't listen on {address}"))
        };
        let certificate = load_certificate(&config)?;
        let (client, monitor) =
            (bind(config.listen.client).await?, bind(config.listen.monitor).await?);
        let cluster = gateway::cluster_client(&config)?;
        let store = BackingStore::adopt(&config.store).await.context("can't use the store")?;
        let (gateway, metrics) =
            (Arc::new(S3Gateway::new(config, cluster, store)), Arc::new(GatewayMetrics::new()?));
        let address = client.local_addr()?;
        tracing::info!(client = %address, monitor = %monitor.local_addr()?, "listening");
        let router = monitor::monitoring_router(Arc::clone(&gateway), Arc::clone(&metrics));
        let (dispatcher, closing) =
            (S3RequestDispatcher::new(Arc::clone(&gateway)), CancellationToken::new());
        let listener = Arc::new(S3Listener {
            dispatcher,
            certificate,
            metrics,
            closing: closing.clone(),
            tasks: TaskTracker::new(),
        });
        let serving = Arc::clone(&listener).run(client, gateway.config.limits.clone());
        let chores = chores::run_background_tasks(gateway, Arc::clone(&listener));
        let all =
            async { tokio::join!(serving, chores, axum::serve(monitor, router).into_future()) };
        tokio::spawn(closing.run_until_cancelled_owned(all));
        Ok(Self { listener, address })
    }

    /// Returns the bound address for S3 clients.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}
