//! `strongroom file` beside `age`, on the same files, in turn.

use std::{
    fs::{self, File},
    io::{self, Read as _},
    path::{Path, PathBuf},
    time::Instant,
};

use anyhow::Context as _;
use clap::Args;
use strongroom_benches::stats::Sample;
use strongroom_testkit::{Cluster, server_binary};
use tokio::process::Command;

use crate::{
    measured::{Goal, Measured, Report},
    stand,
};

/// The name of the file that each run writes.
const RESULT: &str = "out";

#[derive(Args, Clone, Copy)]
pub(crate) struct Files {
    /// Size of the large file in MiB. The small one has a tenth of that
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..))]
    file_mib: u64,
    /// How often each program encrypts and decrypts each file, with and without a sync
    #[arg(long, default_value_t = 3)]
    file_rounds: u32,
}

/// One comparison with `age`.
#[derive(Clone, Copy)]
struct Case {
    name: &'static str,
    what: &'static str,
    is_large: bool,
    decrypts: bool,
    /// Whether the time includes the wait until the result and its name are on disk.
    syncs: bool,
}

/// Lists the cases as `name: is_large, decrypts, syncs, what;`.
macro_rules! cases {
    ($($name:ident: $is_large:literal, $decrypts:literal, $syncs:literal, $what:literal;)*) => {
        [$(Case {
            name: stringify!($name),
            what: concat!($what, ", speed compared with age"),
            is_large: $is_large,
            decrypts: $decrypts,
            syncs: $syncs,
        }),*]
    };
}

const CASES: [Case; 8] = cases! {
    small_file_encrypt_over_age: false, false, false, "encrypting a small file";
    small_file_decrypt_over_age: false, true, false, "decrypting a small file";
    small_file_encrypt_synced_over_age: false, false, true, "encrypting a small file to disk";
    small_file_decrypt_synced_over_age: false, true, true, "decrypting a small file to disk";
    file_encrypt_over_age: true, false, false, "encrypting a file";
    file_decrypt_over_age: true, true, false, "decrypting a file";
    file_encrypt_synced_over_age: true, false, true, "encrypting a file to disk";
    file_decrypt_synced_over_age: true, true, true, "decrypting a file to disk";
};

/// What is run, and where.
struct Stand {
    folder: PathBuf,
    environment: Vec<(&'static str, String)>,
    strongroom: String,
    key_id: String,
    recipient: String,
}

impl Files {
    /// Our times include the start of the program, its handshake with a node, and one call.
    pub(crate) async fn run(&self, report: &mut Report) -> anyhow::Result<()> {
        let cluster = stand::cluster("files", 1).serving().await?;
        let stand = Stand::of(&cluster).await?;
        for (is_large, bytes) in [(false, (self.file_mib << 20) / 10), (true, self.file_mib << 20)]
        {
            stand.prepare_inputs(bytes).await?;
            for case in CASES.into_iter().filter(|case| case.is_large == is_large) {
                let mut times = Times::default();
                for _ in 0..self.file_rounds {
                    times.age.push(stand.age(case.decrypts, case.syncs).await?);
                    stand.remove_result(case.decrypts.then_some(bytes))?;
                    times.own.push(stand.own(case.decrypts, case.syncs).await?);
                    stand.remove_result(case.decrypts.then_some(bytes))?;
                }
                times.report(report, case, bytes);
            }
        }
        cluster.finish().await?;
        Ok(())
    }
}

/// Seconds that each took, in rounds.
#[derive(Default)]
struct Times {
    own: Vec<f64>,
    age: Vec<f64>,
}

impl Times {
    fn report(self, report: &mut Report, Case { name, what, syncs, .. }: Case, bytes: u64) {
        let ratios = Sample::new(self.age.iter().zip(&self.own).map(|(age, own)| age / own));
        let target = if syncs { "the disk" } else { "the page cache" };
        report.measured.push(
            Measured::new(name, what, "x")
                .of_runs(ratios.len(), ratios.estimate())
                .with_goal(Goal::AtLeast(2.0, 2.0))
                .with_note(format!("{} MiB, from the page cache to {target}", bytes >> 20)),
        );
        for (who, times) in [("strongroom", self.own), ("age", self.age)] {
            let seconds = Sample::new(times).median();
            report.figures.round(format!("{what}: {who}, seconds"), seconds, 3, "s");
        }
    }
}

impl Stand {
    async fn of(cluster: &Cluster) -> anyhow::Result<Self> {
        let tenant = cluster.tenant().await?;
        let folder = cluster.folder().join("files");
        fs::create_dir_all(&folder)?;
        let key = folder.join("key");
        told("age-keygen", &["-o".as_ref(), &key]).await?;
        let recipient = told("age-keygen", &["-y".as_ref(), &key]).await?;
        let node = cluster.nodes().first().context("one node")?;
        Ok(Self {
            folder,
            environment: vec![
                ("STRONGROOM_ADDRESS", node.client_address()?.to_string()),
                ("STRONGROOM_CA", cluster.pki().ca_path().display().to_string()),
                ("STRONGROOM_TOKEN", tenant.user),
            ],
            strongroom: server_binary()?.display().to_string(),
            key_id: tenant.key_id,
            recipient: recipient.trim().to_owned(),
        })
    }

    /// Writes a plaintext of `bytes` bytes, and each program's ciphertext of it. All are on disk
    /// afterwards, so that writing them delays no measured sync.
    async fn prepare_inputs(&self, bytes: u64) -> anyhow::Result<()> {
        let mut plaintext = File::create(self.folder.join("in"))?;
        io::copy(&mut File::open("/dev/urandom")?.take(bytes), &mut plaintext)?;
        let result = self.folder.join(RESULT);
        self.age(false, false).await?;
        fs::rename(&result, self.folder.join("in.age"))?;
        self.own(false, false).await?;
        fs::rename(&result, self.folder.join("in.sre"))?;
        ["in", "in.age", "in.sre", "."].into_iter().try_for_each(|name| self.sync(name))
    }

    /// Runs `age`, and returns its seconds. It can't sync, so this does that for it.
    async fn age(&self, decrypts: bool, syncs: bool) -> anyhow::Result<f64> {
        let arguments: &[&str] = match decrypts {
            true => &["-d", "-i", "key", "-o", RESULT, "in.age"],
            false => &["-r", &self.recipient, "-o", RESULT, "in"],
        };
        let started = Instant::now();
        self.run("age", arguments).await?;
        if syncs {
            self.sync(RESULT)?;
            self.sync(".")?;
        }
        Ok(started.elapsed().as_secs_f64())
    }

    /// Runs `strongroom file`, and returns its seconds.
    async fn own(&self, decrypts: bool, syncs: bool) -> anyhow::Result<f64> {
        let mut arguments = match decrypts {
            true => vec!["file", "decrypt", "--in", "in.sre", "--out", RESULT],
            false => {
                vec!["file", "encrypt", "--key-id", &self.key_id, "--in", "in", "--out", RESULT]
            }
        };
        arguments.extend((!syncs).then_some("--no-sync"));
        let started = Instant::now();
        self.run(&self.strongroom, &arguments).await?;
        Ok(started.elapsed().as_secs_f64())
    }

    async fn run(&self, program: &str, arguments: &[&str]) -> anyhow::Result<()> {
        let mut command = Command::new(program);
        command.args(arguments).envs(self.environment.iter().cloned()).current_dir(&self.folder);
        let output = command.output().await.with_context(|| format!("can't run {program}"))?;
        let said = String::from_utf8_lossy(&output.stderr);
        anyhow::ensure!(output.status.success(), "{program} {}: {said}", arguments.join(" "));
        Ok(())
    }

    /// Removes a result, and waits for that, so that the next run finds an idle disk. A plaintext
    /// must have its `expected_bytes`.
    fn remove_result(&self, expected_bytes: Option<u64>) -> anyhow::Result<()> {
        let result = self.folder.join(RESULT);
        let bytes = fs::metadata(&result)?.len();
        anyhow::ensure!(bytes == expected_bytes.unwrap_or(bytes), "a plaintext has {bytes} bytes");
        fs::remove_file(result)?;
        self.sync(".")
    }

    fn sync(&self, name: &str) -> anyhow::Result<()> {
        Ok(File::open(self.folder.join(name))?.sync_all()?)
    }
}

/// What a program of `age` prints.
async fn told(program: &str, arguments: &[&Path]) -> anyhow::Result<String> {
    let output = Command::new(program).args(arguments).output().await;
    let output = output.with_context(|| format!("can't run {program}: install age"))?;
    anyhow::ensure!(output.status.success(), "{program}: {}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}
