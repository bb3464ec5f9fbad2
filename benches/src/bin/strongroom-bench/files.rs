//! `strongroom file` beside `age`, on the same file, in turn.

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

#[derive(Args, Clone, Copy)]
pub(crate) struct Files {
    /// Size of the file in MiB
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u64).range(1..))]
    file_mib: u64,
    /// How often each program encrypts and decrypts the file
    #[arg(long, default_value_t = 7)]
    file_rounds: u32,
}

/// What is run, and where.
struct Stand {
    folder: PathBuf,
    environment: Vec<(&'static str, String)>,
    strongroom: String,
    key_id: String,
    recipient: String,
}

impl Files {
    /// Neither waits for the disk. Our times have the start of the program in them, its
    /// handshake with a node, and one call.
    pub(crate) async fn run(&self, report: &mut Report) -> anyhow::Result<()> {
        let cluster = stand::cluster("files", 1).serving().await?;
        let stand = Stand::of(&cluster).await?;
        let plaintext = File::create(stand.folder.join("in"))?;
        let random = File::open("/dev/urandom")?;
        io::copy(&mut random.take(self.file_mib << 20), &mut &plaintext)?;

        let (mut encrypt, mut decrypt) = (Times::default(), Times::default());
        for _ in 0..self.file_rounds {
            encrypt.age.push(stand.age(&["-r", &stand.recipient], "in", "in.age").await?);
            let key = ["encrypt", "--key-id", &stand.key_id];
            encrypt.own.push(stand.own(&key, "in", "in.sre").await?);
            decrypt.age.push(stand.age(&["-d", "-i", "key"], "in.age", "out.age").await?);
            decrypt.own.push(stand.own(&["decrypt"], "in.sre", "out.sre").await?);
        }
        cluster.finish().await?;
        encrypt.report(
            report,
            "file_encrypt_over_age",
            "encrypting a file, speed compared with age",
            self,
        );
        decrypt.report(
            report,
            "file_decrypt_over_age",
            "decrypting a file, speed compared with age",
            self,
        );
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
    fn report(self, report: &mut Report, name: &'static str, what: &'static str, files: &Files) {
        let ratios = Sample::new(self.age.iter().zip(&self.own).map(|(age, own)| age / own));
        report.measured.push(
            Measured::new(name, what, "x")
                .of_runs(ratios.len(), ratios.estimate())
                .with_goal(Goal::AtLeast(1.0, 1.0))
                .with_note(format!("a file of {} MiB, from and to the page cache", files.file_mib)),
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

    async fn age(&self, arguments: &[&str], from: &str, to: &str) -> anyhow::Result<f64> {
        self.timed("age", &[arguments, &["-o", to, from]].concat(), to).await
    }

    async fn own(&self, arguments: &[&str], from: &str, to: &str) -> anyhow::Result<f64> {
        let arguments = [&["file"], arguments, &["--no-sync", "--in", from, "--out", to]].concat();
        self.timed(&self.strongroom, &arguments, to).await
    }

    /// Seconds until the program has ended; `to`, which it makes, is not there before.
    async fn timed(&self, program: &str, arguments: &[&str], to: &str) -> anyhow::Result<f64> {
        let to = self.folder.join(to);
        if to.exists() {
            fs::remove_file(to)?;
        }
        let mut command = Command::new(program);
        command.args(arguments).envs(self.environment.iter().cloned()).current_dir(&self.folder);
        let started = Instant::now();
        let output = command.output().await.with_context(|| format!("can't run {program}"))?;
        let took = started.elapsed().as_secs_f64();
        let said = String::from_utf8_lossy(&output.stderr);
        anyhow::ensure!(output.status.success(), "{program} {}: {said}", arguments.join(" "));
        Ok(took)
    }
}

/// What a program of `age` prints.
async fn told(program: &str, arguments: &[&Path]) -> anyhow::Result<String> {
    let output = Command::new(program).args(arguments).output().await;
    let output = output.with_context(|| format!("can't run {program}: apt-get install age"))?;
    anyhow::ensure!(output.status.success(), "{program}: {}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}
