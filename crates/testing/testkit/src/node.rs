//! One node of a test cluster: its process, directories and listeners.

use std::{
    fs,
    os::unix::process::ExitStatusExt as _,
    path::{Path, PathBuf},
    process::ExitStatus,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, anyhow, bail};
use parking_lot::Mutex;
use rustix::process::Signal;
use strongroom_base::NodeId;
use strongroom_net::PeerConnector;
use strongroom_wire::caller_clock::CallerClock;
use strongroom_wire::v1::{
    ResetUnsealRequest, SealNodeRequest, SealStatusResponse, SubmitShareRequest,
};

use crate::{
    InProcessServer, StopNodeFn,
    caller::{Caller, ExplainFailure as _, NodeDialer, SharedNodeAddress, channel},
    endpoints::Endpoints,
    monitor::{self, ScrapedMetrics, Status},
    pki::{TestIdentity, TestPki},
    process::{self, ServerProcess},
    proxy::ProxyMesh,
    wait,
};

/// The time limit for starting a node. After a kill, a node first reapplies the entries since its
/// last snapshot. In the profile `dev`, 10,000 of them take 6 s of CPU time, and beside other tests
/// a node may get a tenth of a core.
const START_TIMEOUT: Duration = Duration::from_mins(2);
/// The time limit for reaching a seal state, which includes verifying the state against a quorum.
const SEAL_STATE_TIMEOUT: Duration = Duration::from_secs(30);
/// The time limit for connecting, including the TLS handshake.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);

/// Everything needed to launch a node: its program, file paths and environment.
#[derive(Clone, Debug)]
pub(crate) struct NodeLaunchConfig {
    pub(crate) program: PathBuf,
    pub(crate) folder: PathBuf,
    pub(crate) config: PathBuf,
    pub(crate) data: PathBuf,
    pub(crate) log: PathBuf,
    /// Environment variables for the node's process.
    pub(crate) environment: Vec<(String, String)>,
    /// The network namespace of the node's process, or `None` for that of the test process.
    pub(crate) namespace: Option<PathBuf>,
    /// If set, runs the node inside the test process instead of starting `program`.
    pub(crate) in_process: Option<Arc<dyn InProcessServer>>,
}

/// One node of a test cluster, whose process may or may not be running.
pub struct Node {
    pub id: u64,
    places: NodeLaunchConfig,
    program: Mutex<PathBuf>,
    pki: Arc<TestPki>,
    mesh: Arc<ProxyMesh>,
    process: Mutex<Option<ServerProcess>>,
    /// Set instead of `process` while the node runs inside this process.
    stop_in_process: Mutex<Option<StopNodeFn>>,
    endpoints: Mutex<Option<Endpoints>>,
    client: SharedNodeAddress,
    peer: SharedNodeAddress,
    last_exit: Mutex<Option<ExitStatus>>,
}

impl Node {
    pub(crate) fn new(
        id: u64,
        places: NodeLaunchConfig,
        pki: Arc<TestPki>,
        mesh: Arc<ProxyMesh>,
    ) -> Self {
        Self {
            id,
            program: Mutex::new(places.program.clone()),
            places,
            pki,
            mesh,
            process: Mutex::default(),
            stop_in_process: Mutex::default(),
            endpoints: Mutex::default(),
            client: SharedNodeAddress::default(),
            peer: SharedNodeAddress::default(),
            last_exit: Mutex::default(),
        }
    }

    #[must_use]
    pub fn data_dir(&self) -> &Path {
        &self.places.data
    }

    /// Sets a value in the node's configuration file, which takes effect at the next start.
    pub fn set_config(
        &self,
        section: &str,
        key: &str,
        value: impl Into<toml::Value>,
    ) -> anyhow::Result<()> {
        let mut config: toml::Table = std::fs::read_to_string(&self.places.config)?.parse()?;
        let section = config.entry(section).or_insert(toml::Table::new().into());
        section.as_table_mut().context("no section")?.insert(key.to_owned(), value.into());
        Ok(std::fs::write(&self.places.config, config.to_string())?)
    }

    /// Returns the folder with the node's configuration and logs, but not its data.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.places.folder
    }

    /// Sets the program that the node runs from its next start on.
    pub fn use_program(&self, program: PathBuf) {
        *self.program.lock() = program;
    }

    /// Returns the path of the node's log, to which all of its processes append.
    #[must_use]
    pub fn log_path(&self) -> &Path {
        &self.places.log
    }

    /// Returns everything that the node has logged so far.
    pub fn log(&self) -> anyhow::Result<String> {
        Ok(String::from_utf8_lossy(&fs::read(&self.places.log)?).into_owned())
    }

    /// Starts the node's process, and waits until it listens.
    ///
    /// # Errors
    ///
    /// If the process exits instead, the error contains its last log lines.
    pub async fn start(&self) -> anyhow::Result<()> {
        let pid = self.spawn()?;
        wait::until(&format!("node {} listens", self.id), START_TIMEOUT, || async {
            if let Some(status) = self.exited()? {
                return Ok(Err(status));
            }
            let endpoints = Endpoints::read(&self.places.data, pid)?;
            monitor::fetch(endpoints.monitor, "/livez").await?;
            self.record_endpoints(endpoints);
            Ok(Ok(()))
        })
        .await
        .map_err(|late| anyhow!("{late}; its last lines:\n{}", self.last_lines(20)))?
        .or_else(|status| {
            bail!(
                "node {} did not start: {}; its last lines:\n{}",
                self.id,
                process::describe(status),
                self.last_lines(20)
            )
        })
    }

    /// Starts a node that is expected to refuse to run, waits until it exits, and returns its exit
    /// status.
    ///
    /// # Errors
    ///
    /// Fails if the process is still running after `limit`.
    pub async fn start_and_wait_for_exit(&self, limit: Duration) -> anyhow::Result<ExitStatus> {
        self.spawn()?;
        self.wait_for_exit(limit).await
    }

    fn spawn(&self) -> anyhow::Result<u32> {
        anyhow::ensure!(self.exited()?.is_some(), "node {} runs already", self.id);
        Endpoints::clear(&self.places.data)?;
        let NodeLaunchConfig { config, folder, log, environment, namespace, .. } = &self.places;
        if let Some(server) = &self.places.in_process {
            *self.stop_in_process.lock() = Some(server.start(config, log)?);
            return Ok(std::process::id());
        }
        let program = self.program.lock().clone();
        let namespace = namespace.as_deref();
        let process =
            ServerProcess::start(&program, "server", config, folder, log, environment, namespace)?;
        let pid = process.id();
        *self.process.lock() = Some(process);
        Ok(pid)
    }

    fn record_endpoints(&self, endpoints: Endpoints) {
        self.mesh.set_target(self.id, endpoints.peer);
        *self.client.lock() = Some(endpoints.client);
        *self.peer.lock() = Some(endpoints.peer);
        *self.endpoints.lock() = Some(endpoints);
    }

    fn record_exit(&self, status: ExitStatus) -> ExitStatus {
        *self.last_exit.lock() = Some(status);
        *self.client.lock() = None;
        *self.peer.lock() = None;
        *self.endpoints.lock() = None;
        status
    }

    /// Returns the exit status of the node's last process, or `None` while one is running.
    pub fn exited(&self) -> anyhow::Result<Option<ExitStatus>> {
        if self.stop_in_process.lock().is_some() {
            return Ok(None);
        }
        let mut process = self.process.lock();
        let Some(running) = process.as_mut() else {
            // Never started counts as ended well.
            return Ok(Some(self.last_exit.lock().unwrap_or_else(|| ExitStatus::from_raw(0))));
        };
        let status = running.exited()?;
        if let Some(status) = status {
            *process = None;
            self.record_exit(status);
        }
        Ok(status)
    }

    #[must_use]
    pub fn is_running(&self) -> bool {
        matches!(self.exited(), Ok(None))
    }

    /// Waits until the node's process has exited.
    ///
    /// # Errors
    ///
    /// Fails if it is still running after `limit`.
    pub async fn wait_for_exit(&self, limit: Duration) -> anyhow::Result<ExitStatus> {
        let Some(mut process) = self.process.lock().take() else {
            return self.exited()?.context("it never ran");
        };
        match process.wait_for_exit(limit).await {
            Ok(status) => Ok(self.record_exit(status)),
            Err(error) => {
                *self.process.lock() = Some(process);
                Err(error)
            }
        }
    }

    /// Kills the node with SIGKILL, and waits until it has exited.
    ///
    /// # Errors
    ///
    /// Fails if the node was not running.
    pub fn kill(&self) -> anyhow::Result<()> {
        crate::tier::refuse_in_default_suite("kills a node");
        anyhow::ensure!(self.places.in_process.is_none(), "the node has no process of its own");
        self.kill_at_end()
    }

    /// Kills the node like [`Node::kill`], to clean up after a test.
    pub(crate) fn kill_at_end(&self) -> anyhow::Result<()> {
        if self.end_in_process() {
            return Ok(());
        }
        let mut process = self.process.lock().take().context("the node is down already")?;
        self.record_exit(process.kill()?);
        Ok(())
    }

    /// Stops the node with SIGTERM, and waits until it has exited.
    ///
    /// # Errors
    ///
    /// Fails unless it exits successfully within `limit`.
    pub async fn stop(&self, limit: Duration) -> anyhow::Result<()> {
        if self.end_in_process() {
            return Ok(());
        }
        self.signal(Signal::TERM)?;
        let status = self.wait_for_exit(limit).await?;
        anyhow::ensure!(
            status.success(),
            "node {} ended with {}; its last lines:\n{}",
            self.id,
            process::describe(status),
            self.last_lines(20)
        );
        Ok(())
    }

    /// Stops a node that runs inside this process. Returns whether it was one.
    fn end_in_process(&self) -> bool {
        let Some(stop) = self.stop_in_process.lock().take() else { return false };
        stop();
        self.record_exit(ExitStatus::from_raw(0));
        true
    }

    /// Starts the node again. If it is running, it is killed first.
    pub async fn restart(&self) -> anyhow::Result<()> {
        if self.is_running() {
            self.kill()?;
        }
        self.start().await
    }

    /// Pauses the node with SIGSTOP. Its connections stay open.
    ///
    /// # Errors
    ///
    /// Fails if the node is not running.
    pub fn pause(&self) -> anyhow::Result<()> {
        self.signal(Signal::STOP)
    }

    /// Resumes a paused node with SIGCONT.
    ///
    /// # Errors
    ///
    /// Fails if the node is not running.
    pub fn resume(&self) -> anyhow::Result<()> {
        self.signal(Signal::CONT)
    }

    /// Sends a signal to the node's process.
    ///
    /// # Errors
    ///
    /// Fails if the node is not running.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        if signal == Signal::KILL || signal == Signal::STOP {
            crate::tier::refuse_in_default_suite("kills or pauses a node");
        }
        self.process.lock().as_ref().context("the node is down")?.signal(signal)
    }

    /// Returns the node's process id.
    ///
    /// # Errors
    ///
    /// Fails if the node is not running.
    pub fn pid(&self) -> anyhow::Result<u32> {
        Ok(self.process.lock().as_ref().context("the node is down")?.id())
    }

    /// Returns the resident memory of the node's process.
    ///
    /// # Errors
    ///
    /// Fails if the node is not running.
    pub fn resident_bytes(&self) -> anyhow::Result<u64> {
        self.process.lock().as_ref().context("the node is down")?.resident_bytes()
    }

    /// Returns the most resident memory that the node's process has had since its start.
    ///
    /// # Errors
    ///
    /// Fails if the node is not running.
    pub fn peak_resident_bytes(&self) -> anyhow::Result<u64> {
        self.process.lock().as_ref().context("the node is down")?.peak_resident_bytes()
    }

    /// Fetches and parses the node's `/status` page.
    pub async fn status(&self) -> anyhow::Result<Status> {
        monitor::status(self.endpoints()?.monitor).await
    }

    /// Scrapes the node's `/metrics` page.
    pub async fn metrics(&self) -> anyhow::Result<ScrapedMetrics> {
        monitor::metrics(self.endpoints()?.monitor).await
    }

    /// Fetches a path from the node's monitoring endpoint. Returns the HTTP status code and the
    /// body.
    pub async fn fetch(&self, path: &str) -> anyhow::Result<(u16, String)> {
        let (code, body) = monitor::fetch(self.endpoints()?.monitor, path).await?;
        Ok((code.as_u16(), String::from_utf8(body.to_vec())?))
    }

    /// Returns the address at which the node listens for callers.
    ///
    /// # Errors
    ///
    /// Fails if the node is not running.
    pub fn client_address(&self) -> anyhow::Result<std::net::SocketAddr> {
        Ok(self.endpoints()?.client)
    }

    /// Returns the address at which the node listens for other members.
    ///
    /// # Errors
    ///
    /// Fails if the node is not running.
    pub fn peer_address(&self) -> anyhow::Result<std::net::SocketAddr> {
        Ok(self.endpoints()?.peer)
    }

    /// Returns the address of the node's monitoring endpoint.
    ///
    /// # Errors
    ///
    /// Fails if the node is not running.
    pub fn monitor_address(&self) -> anyhow::Result<std::net::SocketAddr> {
        Ok(self.endpoints()?.monitor)
    }

    fn endpoints(&self) -> anyhow::Result<Endpoints> {
        self.endpoints.lock().with_context(|| format!("node {} is down", self.id))
    }

    /// Returns a gRPC client for this node, with an application's certificate and no token.
    ///
    /// # Panics
    ///
    /// Panics if the application's certificate, which this crate created, is invalid.
    #[must_use]
    pub fn caller(&self) -> Caller {
        self.caller_as(TestIdentity::Client)
            .expect("the cluster's certificates were made by testkit")
    }

    /// Returns a gRPC client for this node, with the certificate of `who`. The client keeps working
    /// across restarts of the node.
    ///
    /// # Errors
    ///
    /// Fails if there is no such certificate.
    pub fn caller_as(&self, who: TestIdentity) -> anyhow::Result<Caller> {
        Ok(Caller::new(channel(self.dialer(who, &self.client)?), self.id))
    }

    pub(crate) fn peer_dialer(&self, who: TestIdentity) -> anyhow::Result<NodeDialer> {
        self.dialer(who, &self.peer)
    }

    fn dialer(&self, who: TestIdentity, address: &SharedNodeAddress) -> anyhow::Result<NodeDialer> {
        let connector = PeerConnector::new(
            self.pki.store(who)?,
            NodeId::new(self.id)?,
            wait::stretched(DIAL_TIMEOUT),
        );
        Ok(NodeDialer { address: Arc::clone(address), connector })
    }

    /// Submits one share to unseal the node.
    pub async fn submit_share(&self, share: &str) -> Result<SealStatusResponse, tonic::Status> {
        let request = SubmitShareRequest { share: share.to_owned() };
        let response = self.caller().seal().submit_share(request).await?;
        Ok(response.into_inner().status.unwrap_or_default())
    }

    /// Submits shares, and waits until the node is unsealed. After a crash, a node must first learn
    /// again that it belongs to a cluster.
    ///
    /// # Errors
    ///
    /// Fails if a share is refused, or if the node is not unsealed in time.
    pub async fn unseal(&self, shares: &[String]) -> anyhow::Result<()> {
        let what = format!("node {} belongs to a cluster", self.id);
        self.wait_status(&what, SEAL_STATE_TIMEOUT, |status| status.seal.state != "uninitialised")
            .await?;
        // The holders sit at another machine whose clock agrees. So the node believes any time that
        // a test has set, and any age of a fixture.
        let clock =
            CallerClock { time_ms: self.status().await?.clock_ms, machine: "holder".to_owned() };
        for share in shares {
            let mut request = tonic::Request::new(SubmitShareRequest { share: share.clone() });
            clock.add_to(request.metadata_mut());
            self.caller()
                .seal()
                .submit_share(request)
                .await
                .explain(&format!("a share for node {}", self.id))?;
        }
        self.wait_seal("unsealed").await
    }

    /// Makes the node discard the shares submitted so far.
    pub async fn reset_unseal(&self) -> anyhow::Result<()> {
        let mut seal = self.caller_as(TestIdentity::Operator)?.seal();
        seal.reset_unseal(ResetUnsealRequest {}).await.explain("ResetUnseal")?;
        Ok(())
    }

    /// Seals the node.
    pub async fn seal(&self) -> anyhow::Result<()> {
        let mut seal = self.caller_as(TestIdentity::Operator)?.seal();
        seal.seal_node(SealNodeRequest {}).await.explain("SealNode")?;
        self.wait_seal("sealed").await
    }

    /// Waits until the node reaches this seal state.
    ///
    /// # Errors
    ///
    /// Times out after half a minute.
    pub async fn wait_seal(&self, state: &str) -> anyhow::Result<()> {
        self.wait_status(&format!("node {} is {state}", self.id), SEAL_STATE_TIMEOUT, |status| {
            status.seal.state == state
        })
        .await
        .map(drop)
    }

    /// Waits until the node's `/status` page satisfies `wanted`.
    ///
    /// # Errors
    ///
    /// Times out after `limit`, and reports the status that was seen instead. Fails immediately if
    /// the process has exited.
    pub async fn wait_status(
        &self,
        what: &str,
        limit: Duration,
        wanted: impl Fn(&Status) -> bool,
    ) -> anyhow::Result<Status> {
        wait::until(what, limit, || async {
            if let Some(status) = self.exited()? {
                return Ok(Err(status));
            }
            let status = self.status().await?;
            anyhow::ensure!(wanted(&status), "{:?} {:?}", status.seal, status.raft);
            Ok(Ok(status))
        })
        .await?
        .or_else(|status| {
            bail!(
                "{what}: the process of node {} ended ({}); its last lines:\n{}",
                self.id,
                process::describe(status),
                self.last_lines(20)
            )
        })
    }

    /// Waits until both `/status` and the metrics show a warning of this kind, or, if `wanted` is
    /// false, until neither does.
    ///
    /// # Errors
    ///
    /// Times out after two minutes, because nodes check for some warnings only once a minute.
    pub async fn wait_warning(&self, kind: &str, wanted: bool) -> anyhow::Result<()> {
        let what = format!("node {} warns of {kind}: {wanted}", self.id);
        wait::until(&what, Duration::from_mins(2), || async {
            let (status, metrics) =
                (self.fetch("/status").await?.1, self.fetch("/metrics").await?.1);
            let metric = format!("strongroom_warning{{kind=\"{kind}\"}} {}", u8::from(wanted));
            anyhow::ensure!(status.contains(&format!("\"{kind}\"")) == wanted, "{status}");
            anyhow::ensure!(metrics.contains(&metric), "no {metric}");
            Ok(())
        })
        .await
    }

    /// Returns the file of the node's network namespace, for `nsenter --net`, if it has its own.
    #[must_use]
    pub fn namespace(&self) -> Option<&Path> {
        self.places.namespace.as_deref()
    }

    /// Returns the last `count` lines of the node's log.
    #[must_use]
    pub fn last_lines(&self, count: usize) -> String {
        let log = self.log().unwrap_or_default();
        let lines: Vec<_> = log.lines().collect();
        lines[lines.len().saturating_sub(count)..].join("\n")
    }
}
