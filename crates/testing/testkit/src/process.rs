//! Starts, signals and observes a server's child process.

use std::{
    fs::{self, File, OpenOptions},
    os::unix::process::ExitStatusExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    time::Duration,
};

use anyhow::Context as _;
use rustix::process::{Pid, Signal, kill_process};

use crate::wait;

/// A server's child process, which is killed when this value is dropped.
pub(crate) struct ServerProcess {
    child: Child,
    log: PathBuf,
}

impl ServerProcess {
    /// Runs `program subcommand --config <config>`, and appends its output to `log`.
    ///
    /// The process gets `environment`, and inherits only the variables that a program needs to
    /// start. It runs in the network namespace `namespace`, or otherwise in the caller's.
    pub(crate) fn start(
        program: &Path,
        subcommand: &str,
        config: &Path,
        folder: &Path,
        log: &Path,
        environment: &[(String, String)],
        namespace: Option<&Path>,
    ) -> anyhow::Result<Self> {
        let out = append(log)?;
        let errors = out.try_clone()?;
        let mut command = match namespace {
            None => Command::new(program),
            // The program replaces this process, so the process id stays the same. `ip netns exec`
            // would also give it separate mounts.
            Some(namespace) => {
                let mut enter = Command::new("nsenter");
                enter.arg(format!("--net={}", namespace.display())).arg(program);
                enter
            }
        };
        command
            .arg(subcommand)
            .arg("--config")
            .arg(config)
            .current_dir(folder)
            .env_clear()
            .env("RUST_BACKTRACE", "1")
            .stdin(Stdio::null())
            .stdout(out)
            .stderr(errors);
        for name in ["PATH", "HOME", "TMPDIR"] {
            if let Some(value) = std::env::var_os(name) {
                command.env(name, value);
            }
        }
        command.envs(environment.iter().map(|(name, value)| (name, value)));
        let child =
            command.spawn().with_context(|| format!("can't start {}", program.display()))?;
        Ok(Self { child, log: log.to_owned() })
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, signal).with_context(|| format!("{signal:?} to process {}", self.id()))
    }

    /// Returns the exit status, or `None` while the process is running.
    pub(crate) fn exited(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// Kills the process with SIGKILL, and waits until it has exited.
    pub(crate) fn kill(&mut self) -> anyhow::Result<ExitStatus> {
        self.child.kill()?;
        Ok(self.child.wait()?)
    }

    /// Waits at most `limit` for the process to exit.
    pub(crate) async fn wait_for_exit(&mut self, limit: Duration) -> anyhow::Result<ExitStatus> {
        let (id, log) = (self.id(), self.log.clone());
        let what = format!("process {id} ends (its log: {})", log.display());
        let child = parking_lot::Mutex::new(&mut self.child);
        wait::until(&what, limit, || async {
            child.lock().try_wait()?.context("it is still running")
        })
        .await
    }

    pub(crate) fn resident_bytes(&self) -> anyhow::Result<u64> {
        self.memory_bytes("VmRSS:")
    }

    pub(crate) fn peak_resident_bytes(&self) -> anyhow::Result<u64> {
        self.memory_bytes("VmHWM:")
    }

    /// Reads one of the sizes in the kernel's status file of the process.
    fn memory_bytes(&self, label: &'static str) -> anyhow::Result<u64> {
        let path = format!("/proc/{}/status", self.id());
        let text = fs::read_to_string(&path)?;
        let line = text.lines().find(|line| line.starts_with(label)).context(label)?;
        let kib: u64 = line.split_whitespace().nth(1).context("no number")?.parse()?;
        Ok(kib * 1024)
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // Fails only for a process that is gone already.
        let _gone = self.child.kill();
        let _gone = self.child.wait();
    }
}

/// Describes an exit status in words.
pub(crate) fn describe(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit code {code}"),
        (None, Some(signal)) => format!("signal {signal}"),
        (None, None) => "an unknown end".to_owned(),
    }
}

fn append(log: &Path) -> anyhow::Result<File> {
    OpenOptions::new()
        .create(true)
        .append(true)
        .open(log)
        .with_context(|| format!("can't write {}", log.display()))
}
