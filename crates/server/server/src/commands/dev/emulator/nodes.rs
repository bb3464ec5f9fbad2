//! The node processes behind an emulator, one for each region. They exit with the emulator, however
//! it ends.

use std::{env, io, net::SocketAddr, process::Stdio, sync::Arc};

use anyhow::{Context as _, anyhow, ensure};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use strongroom_commands::commands::{apply, dev::DevArgs};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    process::{Child, ChildStdin, Command},
};

use super::{directory::EmulatorDirectory, upstream::RegionUpstream};
use crate::commands::dev::{
    home::DevDirectory,
    ports::{self, ReservedPort},
};

/// The program name (`argv[0]`) with which an emulator starts its nodes, and by which they
/// recognise that.
const NODE_PROGRAM_NAME: &str = "strongroom-emulated";
/// Prefixes of the environment variables that nodes don't inherit, because they could point a node
/// or its gateway at real data.
const UNINHERITED_ENV_PREFIXES: [&str; 3] =
    ["STRONGROOM_DEV_", "STRONGROOM_S3_", "STRONGROOM_SERVER_"];

/// The name of another emulated region, and the address of its node.
pub(crate) type RegionLink = (String, SocketAddr);

/// Reads the other regions' addresses from standard input if an emulator started this process, or
/// else returns `None`. The process then exits when standard input is closed.
pub(crate) fn read_region_links() -> anyhow::Result<Option<Vec<RegionLink>>> {
    if env::args_os().next().is_none_or(|name| name != NODE_PROGRAM_NAME) {
        return Ok(None);
    }
    let line = io::stdin().lines().next().context("the emulator has ended")??;
    std::thread::spawn(|| {
        let _closed = io::copy(&mut io::stdin(), &mut io::sink());
        strongroom_secmem::exit_now(0)
    });
    Ok(Some(serde_json::from_str(&line)?))
}

/// Returns the settings that an emulator's node has in addition to those of any development server.
pub(crate) fn node_settings(links: &[RegionLink]) -> String {
    let link = |(name, address): &RegionLink| {
        format!(
            "[[regions]]\nname = \"{name}\"\nnodes = [\"{address}\"]\nca = \"../{name}/tls/ca.pem\"\n\
             token = \"../{name}/strongroom-dev-token.txt\"\n"
        )
    };
    links.iter().map(link).collect()
}

/// The child processes of `strongroom dev --emulator`: one node for each region.
pub(super) struct EmulatorNodes<'a> {
    /// The command-line arguments of `strongroom dev`, from which the nodes' settings are taken.
    args: &'a DevArgs,
    directory: EmulatorDirectory,
    /// The AWS account id that all emulated regions share.
    account: String,
    /// Each region's name and port. The ports stay the same after a reset.
    regions: Vec<(String, ReservedPort)>,
    /// The monitoring port of the first region's node.
    monitor_port: ReservedPort,
    /// Each node's process and its standard input. A node exits when that pipe is closed.
    children: Vec<(Child, ChildStdin)>,
}

impl<'a> EmulatorNodes<'a> {
    pub(super) fn new(
        args: &'a DevArgs,
        directory: EmulatorDirectory,
        regions: Vec<String>,
    ) -> anyhow::Result<Self> {
        let regions = regions
            .into_iter()
            .map(|region| Ok((region, ReservedPort::any_free_loopback_port()?)))
            .collect::<anyhow::Result<_>>()?;
        let monitor_port =
            ReservedPort::requested_or_default(args.monitor, ports::DEFAULT_MONITOR_PORT)?;
        let account = args
            .account
            .as_ref()
            .map(ToString::to_string)
            .or(directory.last_account_and_region().map(|it| it.0));
        let account = account.unwrap_or_else(|| "000000000000".to_owned());
        Ok(Self { args, directory, account, regions, monitor_port, children: Vec::new() })
    }

    /// Reads the current content of the `--apply` file.
    pub(super) fn read_seed_file(&self) -> anyhow::Result<apply::File> {
        let Some(path) = &self.args.apply else { return Ok(apply::File::default()) };
        ensure!(
            path.is_file(),
            "--apply: {} must be a file, which a reset can read again",
            path.display()
        );
        apply::read_file(path)
    }

    /// Starts all nodes, and waits until they serve requests.
    pub(super) async fn start(&mut self) -> anyhow::Result<Arc<[RegionUpstream]>> {
        let (mut seed, mut started) = (self.read_seed_file()?, Vec::new());
        for (region_idx, (region, _)) in self.regions.iter().enumerate() {
            let (home, seeded) =
                (self.directory.region_directory(region)?, self.directory.seeded_copy(region)?);
            // Only the first region has a seed, so `take` leaves an empty one for the others.
            let has_copy = seeded.has_seed(&std::mem::take(&mut seed));
            let has_served = home.seed_digest_path().exists();
            match (has_served, has_copy) {
                (true, _) => {}
                (false, true) => self.directory.copy(&seeded, &home)?,
                (false, false) => self.directory.remove(&home)?,
            }
            self.children.push(self.spawn_region_node(region_idx, &home).await?);
            started.push((region, home, (!has_served && !has_copy).then_some(seeded)));
        }
        let mut upstreams = Vec::new();
        for ((child, _), (region, home, copy)) in self.children.iter_mut().zip(started) {
            let mut lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
            let failed = || format!("the node of {region} did not start: see the emulator's log");
            let ready = serde_json::from_str(&lines.next_line().await?.with_context(failed)?)?;
            if let Some(copy) = copy {
                while_suspended(child, || self.directory.copy(&home, &copy))
                    .context("can't keep the seeded state")?;
            }
            upstreams.push(RegionUpstream::new(region, home, ready)?);
        }
        self.directory.save_account_and_region(&self.account, &self.regions[0].0)?;
        Ok(upstreams.into())
    }

    /// Starts the `strongroom dev` process of one region, and sends it the other regions'
    /// addresses.
    async fn spawn_region_node(
        &self,
        region_idx: usize,
        home: &DevDirectory,
    ) -> anyhow::Result<(Child, ChildStdin)> {
        let (args, (region, port)) = (self.args, &self.regions[region_idx]);
        let mut command = Command::new(env::current_exe()?);
        command.arg0(NODE_PROGRAM_NAME).args(["dev", "--output=table"]);
        for (name, _) in env::vars_os() {
            let upper = name.to_string_lossy().to_uppercase();
            if UNINHERITED_ENV_PREFIXES.iter().any(|start| upper.starts_with(start)) {
                command.env_remove(name);
            }
        }
        let mut set = |name: &str, value: Option<std::ffi::OsString>| {
            command.envs(value.map(|value| (format!("STRONGROOM_DEV_{name}"), value)));
        };
        set("DIR", Some(home.folder().into()));
        set("LISTEN", Some(port.address.to_string().into()));
        set("MONITOR", Some("127.0.0.1:0".into()));
        set("REGION", Some(region.into()));
        set("ACCOUNT", Some((&self.account).into()));
        set("ACCESS_KEY_ID", args.access_key_id.as_ref().map(Into::into));
        set("SECRET_ACCESS_KEY", args.secret_access_key.as_ref().map(Into::into));
        set("LOG_LEVEL", Some((&args.log_level).into()));
        if region_idx == 0 {
            set("MONITOR", Some(self.monitor_port.address.to_string().into()));
            set("S3", Some("true".into()));
            set("S3_LISTEN", Some("127.0.0.1:0".into()));
            set("APPLY", args.apply.as_ref().map(Into::into));
            set("CA_OUT", args.ca_out.as_ref().map(Into::into));
            set("KMIP", args.kmip.map(|it| it.to_string().into()));
            set("HOST", (!args.host.is_empty()).then(|| args.host.join(",").into()));
        }
        // Use a separate process group, so that Ctrl-C reaches only the emulator.
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0).kill_on_drop(true);
        let mut child = command.spawn().context("can't start a node")?;
        let mut input = child.stdin.take().expect("it is piped");
        let others = self.regions.iter().filter(|(other, _)| other != region);
        let links: Vec<RegionLink> =
            others.map(|(name, port)| (name.clone(), port.address)).collect();
        input.write_all((serde_json::to_string(&links)? + "\n").as_bytes()).await?;
        Ok((child, input))
    }

    /// Restarts all nodes in the state that they had just after they were seeded.
    pub(super) async fn reset(&mut self) -> anyhow::Result<Arc<[RegionUpstream]>> {
        self.stop().await;
        self.directory.remove_regions()?;
        let started = self.start().await;
        if started.is_err() {
            self.stop().await;
        }
        started
    }

    /// Kills all nodes. This is safe because everything that a node has acknowledged is on its
    /// disk.
    pub(super) async fn stop(&mut self) {
        for (mut child, _input) in self.children.drain(..) {
            let _has_ended = child.kill().await;
        }
    }

    /// Waits until one of the nodes exits unexpectedly, and returns an error that names its region.
    pub(super) async fn wait_for_exit(&mut self) -> anyhow::Error {
        if self.children.is_empty() {
            return std::future::pending().await;
        }
        let ends = self.children.iter_mut().map(|(child, _)| Box::pin(child.wait()));
        let (_, region_idx, _) = futures::future::select_all(ends).await;
        anyhow!("the node of {} has ended: see above", self.regions[region_idx].0)
    }
}

/// Runs `work` while a node's process is suspended. Its files are then as after a crash, from which
/// a node starts without loss.
fn while_suspended(child: &Child, work: impl FnOnce() -> io::Result<()>) -> anyhow::Result<()> {
    let pid =
        child.id().and_then(|id| Pid::from_raw(id.cast_signed())).context("the node has ended")?;
    kill_process(pid, Signal::STOP)?;
    let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
    rustix::io::retry_on_intr(|| waitid(WaitId::Pid(pid), options))?;
    work()?;
    Ok(kill_process(pid, Signal::CONT)?)
}
