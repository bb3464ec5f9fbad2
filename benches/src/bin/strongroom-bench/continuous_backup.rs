//! Continuous backup: what it costs, how fast it is replayed, and whether its store stops growing.

use std::{
    fs,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use clap::Args;
use serde_json::Value;
use strongroom_benches::{lanes::Lanes, load::per_second, machine::disk_bytes};
use strongroom_testkit::{Cluster, ExplainFailure as _, fixture::CliRunner, wait};

use crate::{
    filling::use_keys,
    report::Figures,
    stand::{self, servers},
};

const IN_FLIGHT: usize = 256;
/// With and without continuous backup, in an order that cancels a drift of the machine.
const ROUNDS: [bool; 8] = [false, true, true, false, true, false, false, true];
/// Scheduled backups of the soak, with a round before each.
const BACKUPS: u32 = 8;
const PATIENCE: Duration = Duration::from_mins(10);

#[derive(Args)]
pub(crate) struct ContinuousBackup {
    /// Uses of a key in each of the 17 rounds
    #[arg(long, default_value_t = 300_000, value_parser = clap::value_parser!(u64).range(10_000..))]
    uses: u64,
}

struct Stand<'a> {
    cluster: &'a Cluster,
    shell: CliRunner<'a>,
    lanes: Lanes,
    keys: [String; 1],
    place: &'a str,
    uses: u64,
}

impl ContinuousBackup {
    pub(crate) async fn run(&self) -> anyhow::Result<Figures> {
        let folder = tempfile::tempdir()?;
        let place = folder.path().to_str().context("the temporary directory is not UTF-8")?;
        let cluster =
            stand::cluster("backup", 3).set("backup", "directory", place).serving().await?;
        let tenant = cluster.tenant().await?;
        let stand = Stand {
            cluster: &cluster,
            shell: CliRunner::new(&cluster, &tenant.administrator),
            lanes: Lanes::connect(&servers(cluster.nodes())?, 2, cluster.pki(), &tenant.user)
                .await?,
            keys: [tenant.key_id.clone()],
            place,
            uses: self.uses,
        };
        stand.shell.run(&["audit", "retention", "set", "--max-size=16MiB"])?;

        let mut figures = Figures::default();
        stand.replay(&mut figures).await?;
        stand.soak(&mut figures).await?;
        stand.cost(&mut figures).await?;
        cluster.finish().await?;
        Ok(figures)
    }
}

impl Stand<'_> {
    fn set_continuous(&self, is_on: bool) -> anyhow::Result<()> {
        let options = match is_on {
            true => ["--continuous", "--hold-new-material"],
            false => ["--no-continuous", "--no-hold-new-material"],
        };
        let command = ["backup", "schedule", "set", self.place, "--keep=2"];
        self.shell.run(&[&command[..], &options].concat()).map(drop)
    }

    /// It ends with a new key. While material is held, that returns when the store has everything.
    async fn round(&self) -> anyhow::Result<Duration> {
        let began = Instant::now();
        use_keys(&self.lanes, &self.keys, self.uses, IN_FLIGHT).await?;
        let administrator = self.cluster.administrator(self.cluster.node(1));
        administrator.create_key("the end of a round").await.explain("a key")?;
        Ok(began.elapsed())
    }

    async fn replay(&self, figures: &mut Figures) -> anyhow::Result<()> {
        self.set_continuous(true)?;
        let written = self.round().await?;
        figures.add("store, for each use", disk_bytes(self.place.as_ref())? / self.uses, "bytes");

        let mut flags = Vec::new();
        for (number, share) in self.cluster.init_secrets().threshold_shares().iter().enumerate() {
            fs::write(self.cluster.folder().join(format!("share-{number}")), share)?;
            flags.push(format!("--share-file=share-{number}"));
        }
        let mut command = vec!["backup", "drill", self.place];
        command.extend(flags.iter().map(String::as_str));
        let drill = self.shell.run_json(&command)?.output;
        ensure!(drill["audit_size"].as_u64() > Some(self.uses), "uses are missing: {drill}");
        let replayed =
            Duration::from_secs_f64(drill["replay_seconds"].as_f64().context("no time")?);
        figures.round("uses written", per_second(self.uses, written), 0, "/s");
        figures.round("uses replayed", per_second(self.uses, replayed), 0, "/s");
        Ok(())
    }

    async fn soak(&self, figures: &mut Figures) -> anyhow::Result<()> {
        let last_backup = || -> anyhow::Result<Value> {
            Ok(self.shell.run_json(&["backup", "schedule", "show"])?.output["last_name"].take())
        };
        for number in 1..=BACKUPS {
            self.round().await?;
            let before = last_backup()?;
            self.shell.run(&["backup", "schedule", "run"])?;
            wait::until("the next backup", PATIENCE, || async {
                ensure!(last_backup()? != before, "it is not complete");
                Ok(())
            })
            .await?;
            figures.mib(format!("store after backup {number}"), disk_bytes(self.place.as_ref())?);
        }
        self.shell.run(&["backup", "verify", self.place]).map(drop)
    }

    async fn cost(&self, figures: &mut Figures) -> anyhow::Result<()> {
        let mut with = Duration::ZERO;
        let mut without = Duration::ZERO;
        for (number, is_on) in (1..).zip(ROUNDS) {
            self.set_continuous(is_on)?;
            let took = self.round().await?;
            let (sum, name) = if is_on { (&mut with, "with") } else { (&mut without, "without") };
            *sum += took;
            figures.round(
                format!("round {number}, {name} continuous backup"),
                per_second(self.uses, took),
                0,
                "/s",
            );
        }
        figures.round("loss of rate", 100.0 * (1.0 - without.div_duration_f64(with)), 1, "%");
        Ok(())
    }
}
