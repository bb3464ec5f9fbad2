//! `strongroom dev`: one node that forms its cluster and unseals itself.
//!
//! The share is stored beside the data that it protects. This is convenient on a laptop, and the
//! reason why it must never be used in production.

use std::{
    fs,
    net::SocketAddr,
    os::unix::fs::PermissionsExt as _,
    path::Path,
    sync::{atomic::Ordering, mpsc},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail, ensure};
use strongroom_client::{
    Client, Node,
    proto::{InitRequest, NodeState},
};
use strongroom_commands::{
    commands::{
        apply,
        dev::DevArgs,
        init::{self, FormedCluster},
    },
    environment::Environment,
    files::{self, FilePrivacy, OverwritePolicy},
    output::Output,
    progress::with_spinner,
};
use strongroom_node::config::{ConfigSources, FixedKeys};
use zeroize::Zeroizing;

use crate::monitor::PREPARING;

mod access;
mod aws;
mod emulator;
mod gateway;
mod greeting;
mod home;
mod ports;
mod seed;

use aws::DevAccessKey;
use greeting::{DevServerInfo, print_dev_greeting};
use home::DevDirectory;
use ports::DevPorts;

/// Time limit for the development node to listen, elect itself and unseal.
const START_TIMEOUT: Duration = Duration::from_mins(1);
/// Interval between checks while waiting for the node.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Runs `strongroom dev`: starts a single node, unseals it, provisions credentials and prints them,
/// then waits for it to exit.
pub(crate) fn run_dev_server(
    args: &DevArgs,
    environment: &Environment,
    output: Output,
) -> anyhow::Result<u8> {
    ensure!(args.emulator || args.regions.is_empty(), "--regions needs --emulator");
    ensure!(args.apply.is_some() || !args.reuse_name, "--reuse-name needs --apply");
    // The temporary directory is removed when this is dropped, at the end of the function.
    let temporary = match args.dir {
        Some(_) => None,
        None => Some(tempfile::tempdir().context("can't make a temporary directory")?),
    };
    let folder = match (&args.dir, &temporary) {
        (Some(folder), _) => folder.as_path(),
        (None, Some(temporary)) => temporary.path(),
        (None, None) => bail!("no directory"),
    };
    if args.emulator {
        return emulator::run_emulator(args, folder, output);
    }
    let links = emulator::read_region_links()?;
    let mut file = args.apply.as_deref().map(apply::read_file).transpose()?.unwrap_or_default();
    file.is_for_development = true;
    if links.is_some() {
        file.derive_key_ids();
    }
    let fixed_keys = FixedKeys { keys: file.fixed_keys()?.into(), ..FixedKeys::default() };
    let ports = DevPorts::choose(args)?;
    let home = DevDirectory::prepare(folder, args, &ports, links.as_deref())?;
    if let Some(path) = &args.ca_out {
        files::write(
            path,
            &fs::read(home.ca_certificate_path())?,
            FilePrivacy::Usual,
            OverwritePolicy::Replace,
        )
        .context("--ca-out")?;
        if path.is_file() {
            fs::set_permissions(path, fs::Permissions::from_mode(0o644)).context("--ca-out")?;
        }
    }
    *fixed_keys.access_key.lock() = aws::fixed_key(args, &home)?;
    home.add_certificate_hosts(&args.host)?;
    PREPARING.store(true, Ordering::Relaxed);
    let server = DevNodeThread::start(&home, fixed_keys, args.kmip)?;
    // The S3 gateway runs on this runtime until the node has exited.
    let runtime = tokio::runtime::Runtime::new().context("can't start the runtime")?;
    let prepared = runtime.block_on(with_spinner(
        output,
        "starting the development server",
        prepare_dev_server(&home, &server, (args, &ports), (&file, environment)),
    ));
    match prepared {
        Ok(prepared) => print_dev_greeting(output, &home, &prepared, temporary.is_some())?,
        Err(error) => {
            // Don't wait for the node. It ends with the process, as after a crash, which it
            // tolerates.
            return Err(error);
        }
    }
    PREPARING.store(false, Ordering::Relaxed);
    let code = server.wait_for_exit_code()?;
    Ok(u8::try_from(code).unwrap_or(1))
}

/// The development node, which runs on its own thread.
struct DevNodeThread {
    exit_code_rx: mpsc::Receiver<i32>,
    /// The predetermined key ids and access key that the node uses instead of random ones.
    fixed_keys: FixedKeys,
    /// The AWS region name from the node's configuration.
    region: String,
}

impl DevNodeThread {
    /// Loads the node's configuration from the development directory, and runs the node on a new
    /// thread.
    fn start(
        home: &DevDirectory,
        fixed_keys: FixedKeys,
        kmip: Option<SocketAddr>,
    ) -> anyhow::Result<Self> {
        let sources = ConfigSources { file: Some(home.node_config_path()), overrides: Vec::new() };
        let mut config = strongroom_node::config::Config {
            is_development: true,
            fixed_keys: fixed_keys.clone(),
            is_emulated: home.is_emulated,
            ..strongroom_node::config::Config::load(&sources)?
        };
        config.listen.kmip = kmip;
        let region = config.cluster.region.clone();
        let (sender, receiver) = mpsc::channel();
        thread::Builder::new()
            .name("node".to_owned())
            .spawn(move || {
                let code = crate::run_blocking(config);
                // The receiver has been dropped if the preparation failed.
                let _ = sender.send(code);
            })
            .context("can't start a thread")?;
        Ok(Self { exit_code_rx: receiver, fixed_keys, region })
    }

    /// Returns an error if the node has exited.
    fn ensure_running(&self) -> anyhow::Result<()> {
        match self.exit_code_rx.try_recv() {
            Err(mpsc::TryRecvError::Empty) => Ok(()),
            Ok(code) => bail!("the node ended with exit code {code}: see its log above"),
            Err(mpsc::TryRecvError::Disconnected) => bail!("the node panicked: see its log above"),
        }
    }

    fn wait_for_exit_code(&self) -> anyhow::Result<i32> {
        self.exit_code_rx.recv().context("the node panicked: see its log above")
    }
}

/// Waits for the development node, unseals it, provisions credentials, starts the S3 gateway if
/// requested, and applies the `--apply` file.
async fn prepare_dev_server(
    home: &DevDirectory,
    server: &DevNodeThread,
    (args, ports): (&DevArgs, &DevPorts),
    (file, environment): (&apply::File, &Environment),
) -> anyhow::Result<DevServerInfo> {
    let deadline = Instant::now() + START_TIMEOUT;
    let endpoints = loop {
        server.ensure_running()?;
        match home.endpoints()? {
            Some(endpoints) => break endpoints,
            None => sleep_or_time_out(deadline).await?,
        }
    };
    let client = home.client(&endpoints.client, None)?;
    let node = &client.nodes()[0];
    while node.seal_status().await.is_err() {
        server.ensure_running()?;
        sleep_or_time_out(deadline).await?;
    }
    init_and_unseal(home, &client, node, deadline).await?;
    let access = access::DevAdministrator::connect_or_recover(home, &endpoints.client).await?;
    let key_id = access.provision().await?;
    let aws_access_key = DevAccessKey::provision(&access, &server.fixed_keys).await?;
    // Tolerate failure, so that an existing directory with the second-person rule still starts.
    let console_token =
        access.token_with_every_right(&home.own_name("console")).await.unwrap_or_default();
    let dev_token = access.token_with_every_right("strongroom-dev").await;
    if let Err(error) = &dev_token {
        anstream::eprintln!(
            "warning: the profile `dev` has no token, so `user` is selected: {error:#}"
        );
    }
    home.write_profiles(&endpoints.client, dev_token.is_ok())?;
    // Start the gateway before applying the file, which can turn on the second-person rule.
    let s3 = match &ports.s3 {
        Some(port) => Some(gateway::start_dev_gateway(&access, port.address).await?),
        None => None,
    };
    seed::apply_seed_file(&access, file, environment, args.reuse_name || home.is_emulated).await?;
    Ok(DevServerInfo {
        region: server.region.clone(),
        profile: if dev_token.is_ok() { "dev" } else { "user" },
        address: endpoints.client,
        monitor_address: endpoints.monitor,
        key_id,
        aws_access_key,
        console_token,
        s3,
    })
}

/// Sleeps for one polling interval, or fails if `deadline` has passed.
async fn sleep_or_time_out(deadline: Instant) -> anyhow::Result<()> {
    if Instant::now() >= deadline {
        bail!("the node was not ready within {} s: see its log above", START_TIMEOUT.as_secs());
    }
    tokio::time::sleep(POLL_INTERVAL).await;
    Ok(())
}

/// Initialises the development cluster if necessary, submits the stored shares, and waits until the
/// node is unsealed.
async fn init_and_unseal(
    home: &DevDirectory,
    client: &Client,
    node: &Node,
    deadline: Instant,
) -> anyhow::Result<()> {
    let state = node.seal_status().await?.state();
    // If the node is sealed but the directory has no share, the response to `init` was lost, and
    // `init` can be retried.
    if state == NodeState::Uninitialised || !home.share_path().exists() {
        init_cluster(home, client).await?;
    }
    let share = files::read_secret_text(&home.share_path())?;
    if node.seal_status().await?.state() != NodeState::Unsealed {
        let advice = || {
            format!(
                "after a rekey, put the new shares into {}, one on each line",
                home.share_path().display()
            )
        };
        for share in share.lines().filter(|line| !line.trim().is_empty()) {
            node.submit_share(share).await.with_context(advice)?;
        }
    }
    loop {
        // A directory from an earlier release is upgraded to the current cluster version soon after
        // unsealing, so wait for that too.
        let status = node.seal_status().await?;
        if status.state() == NodeState::Unsealed
            && status.cluster_version == status.cluster_version_max
        {
            return Ok(());
        }
        sleep_or_time_out(deadline).await?;
    }
}

/// Initialises the cluster, and stores the share and the administrator's token in the directory.
async fn init_cluster(home: &DevDirectory, client: &Client) -> anyhow::Result<()> {
    let init_token = init::load_or_create_init_token(&home.init_token_path())?;
    let request = InitRequest {
        shares: 1,
        threshold: 1,
        init_token: init_token.to_vec(),
        administrator_name: home.own_name("root"),
        ..InitRequest::default()
    };
    let FormedCluster { shares, administrator_token, .. } =
        init::form_cluster(client, START_TIMEOUT, request).await?;
    let share = shares.first().context("the server sent no share")?;
    write_secret_file(&home.administrator_token_path(), &administrator_token)?;
    write_secret_file(&home.share_path(), share)
}

/// Writes a development server's token or share, with a newline, to a file that only its owner can
/// read.
fn write_secret_file(path: &Path, secret: &str) -> anyhow::Result<()> {
    let line = Zeroizing::new(format!("{secret}\n"));
    files::write(path, line.as_bytes(), FilePrivacy::Owner, OverwritePolicy::Replace)
}
