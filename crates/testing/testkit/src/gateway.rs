//! An S3 gateway process for a test cluster, and its object store.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use strongroom_wire::v1::{AttachPolicyRequest, Role, attach_policy_request::Holder};

use crate::{
    AwsClient, Cluster, ExplainFailure as _, binary::server_binary, monitor, ports::free_address,
    process::ServerProcess, wait,
};

const START_TIMEOUT: Duration = Duration::from_mins(1);

/// An S3 gateway process for a test cluster. Dropping this value kills the process.
pub struct GatewayProcess {
    folder: PathBuf,
    ca: PathBuf,
    client: SocketAddr,
    monitor: SocketAddr,
    process: Mutex<Option<ServerProcess>>,
}

impl GatewayProcess {
    /// A policy that allows everything that clients of S3 do.
    pub const ALL_RIGHTS: &str = r#"{"Statement": {"Effect": "Allow", "Action": ["kms:*", "s3:*", "sts:*"], "Resource": "*"}}"#;

    /// Creates the user `gateway`, and returns a token for that user.
    pub async fn create_token(cluster: &Cluster) -> anyhow::Result<String> {
        let by = cluster.administrator(cluster.node(1));
        let token = by.create_token("gateway", Role::Policy).await.explain("a token")?.token;
        let (policy_name, holder) =
            ("strongroom/ObjectGateway".to_owned(), Some(Holder::Principal("gateway".to_owned())));
        by.policies()
            .attach_policy(AttachPolicyRequest { policy_name, holder })
            .await
            .explain("its policy")?;
        Ok(token)
    }

    /// Creates the store of gateway `id` unless it exists, starts the gateway, and waits until it is
    /// ready. `settings` is put at the top of its configuration file.
    pub async fn start(
        cluster: &Cluster,
        id: u64,
        token: &str,
        settings: &str,
    ) -> anyhow::Result<Self> {
        let gateway = Self::configure(cluster, id, token, settings)?;
        let mut init = tokio::process::Command::new(server_binary()?);
        let done = init.args(["s3", "init", "--config"]).arg(gateway.config()).output().await?;
        ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
        gateway.restart().await?;
        Ok(gateway)
    }

    /// Writes the files of gateway `id`, without creating its store or starting it.
    pub fn configure(
        cluster: &Cluster,
        id: u64,
        token: &str,
        settings: &str,
    ) -> anyhow::Result<Self> {
        let folder = cluster.folder().join(format!("gateway-{id}"));
        fs::create_dir_all(&folder)?;
        fs::write(folder.join("token"), token)?;
        let nodes = cluster.nodes().iter().map(|node| Ok(node.client_address()?.to_string()));
        let nodes: Vec<String> = nodes.collect::<anyhow::Result<_>>()?;
        let (client, monitor, ca) =
            (free_address()?, free_address()?, cluster.pki().ca_path().to_owned());
        let files = cluster.pki().issue_front(id)?;
        let config = format!(
            "{settings}\n[cluster]\nnodes = {nodes:?}\nca = {ca:?}\ntoken_file = 'token'\n\
             [listen]\nclient = '{client}'\nmonitor = '{monitor}'\n\
             [tls]\ncertificate = {:?}\nkey = {:?}\n",
            files.cert, files.key
        );
        let gateway = Self { folder, ca, client, monitor, process: Mutex::default() };
        fs::write(gateway.config(), config)?;
        Ok(gateway)
    }

    /// Starts the gateway's process again, and waits until it is ready. The process must not be
    /// running.
    pub async fn restart(&self) -> anyhow::Result<()> {
        self.restart_as(&server_binary()?).await
    }

    /// Starts the gateway's process again with another program, such as that of an earlier release,
    /// and waits until it is ready.
    pub async fn restart_as(&self, program: &Path) -> anyhow::Result<()> {
        let log = self.folder.join("gateway.log");
        let process =
            ServerProcess::start(program, "s3", &self.config(), &self.folder, &log, &[], None)?;
        *self.process.lock() = Some(process);
        self.wait_ready().await.with_context(|| format!("see {}", log.display()))
    }

    /// Returns the address of the gateway's monitoring endpoint.
    #[must_use]
    pub fn monitor_address(&self) -> SocketAddr {
        self.monitor
    }

    /// Waits until the gateway reports that it is ready.
    ///
    /// # Errors
    ///
    /// Times out after a minute.
    pub async fn wait_ready(&self) -> anyhow::Result<()> {
        wait::until("the gateway is ready", START_TIMEOUT, || async {
            self.fetch("/readyz").await.map(drop)
        })
        .await
    }

    /// Fetches a page from the gateway's monitoring endpoint.
    ///
    /// # Errors
    ///
    /// Fails unless the HTTP status is a success.
    pub async fn fetch(&self, path: &str) -> anyhow::Result<String> {
        let (status, text) = monitor::fetch(self.monitor, path).await?;
        let text = String::from_utf8_lossy(&text).into_owned();
        ensure!(status.is_success(), "{status}: {text}");
        Ok(text)
    }

    /// Returns an S3 client for the gateway, with this access key id and secret.
    pub fn client(&self, key: (String, String)) -> anyhow::Result<AwsClient> {
        AwsClient::new(&fs::read(&self.ca)?, self.client, key)
    }

    /// Returns the folder with the gateway's configuration, log and object store.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns the path of the gateway's configuration file.
    #[must_use]
    pub fn config(&self) -> PathBuf {
        self.folder.join("s3.toml")
    }

    /// Returns the directory of the gateway's default object store, which its settings can
    /// override.
    #[must_use]
    pub fn store(&self) -> PathBuf {
        self.folder.join("objects")
    }

    /// Returns the gateway's process id, if it is running.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.process.lock().as_ref().map(ServerProcess::id)
    }

    /// Kills the gateway with SIGKILL, and waits until it has exited.
    pub fn kill(&self) {
        crate::tier::refuse_in_default_suite("kills a gateway");
        drop(self.process.lock().take());
    }
}
