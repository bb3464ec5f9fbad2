//! A cluster with a limit for its audit log, an archive and a feed: is it the same after millions of events?

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use clap::Args;
use strongroom_benches::{lanes::Lanes, load::per_second, machine::disk_bytes};
use strongroom_testkit::{Cluster, ExplainFailure as _, evidence, fixture::CliRunner, wait};
use strongroom_wire::v1::{
    CreateBackupRequest, EventFilter, ListAuditFeedsRequest, backup_client::BackupClient,
};

use crate::{
    filling::use_keys,
    report::Figures,
    stand::{self, servers},
};

const IN_FLIGHT: usize = 256;
/// Disk and memory are looked at this often in a tenth of the events.
const LOOKS: u64 = 20;
const PATIENCE: Duration = Duration::from_mins(10);

#[derive(Args)]
pub(crate) struct Soak {
    /// Uses of a key
    #[arg(long, default_value_t = 10_000_000, value_parser = clap::value_parser!(u64).range(10_000..))]
    events: u64,
    /// The retention
    #[arg(long, default_value = "256MiB", value_name = "SIZE")]
    max_size: String,
}

impl Soak {
    pub(crate) async fn run(&self) -> anyhow::Result<Figures> {
        let (archive, feed) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let [to_archive, to_feed] = [&archive, &feed].map(|it| it.path().display().to_string());
        let builder = stand::cluster("soak", 3).set("audit", "directory", &*to_archive);
        let cluster = builder.set("feeds", "directory", &*to_feed).serving().await?;
        let tenant = cluster.tenant().await?;
        let shell = CliRunner::new(&cluster, &tenant.administrator);
        shell.run(&["audit", "archive", "set", &to_archive])?;
        shell.run(&["audit", "retention", "set", "--max-size", &self.max_size])?;
        shell.run(&["audit", "feed", "create", "trail", &to_feed, "--every", "1s"])?;
        let rare =
            cluster.administrator(cluster.node(1)).create_key("rare").await.explain("a key")?;

        let mut figures = Figures::default();
        for tenth in 1..=10 {
            cluster
                .node(1)
                .caller()
                .with_token(&tenant.user)
                .data_key(&rare, &[])
                .await
                .explain("a use")?;
            let name = format!("tenth {tenth}");
            self.tenth(&mut figures, &cluster, &name).await?;
            if matches!(tenth, 2 | 10) {
                figures.mib(format!("{name}: backup"), backup_bytes(&cluster).await?);
                figures.ms(format!("{name}: kill to audit log checked"), restart(&cluster).await?);
            }
        }
        let (auditor, started) =
            (cluster.node(1).caller().with_token(&tenant.auditor), Instant::now());
        let filter = EventFilter { key_id: rare, kind: "use".to_owned(), ..EventFilter::default() };
        ensure!(evidence::events(&auditor, filter).await?.len() == 10, "a use was not found");
        figures.ms("finding the ten uses of a key", started.elapsed());
        figures.mib("archive", disk_bytes(archive.path())?);
        figures.mib("feed", disk_bytes(feed.path())?);

        shell.run(&["audit", "feed", "delete", "trail"])?;
        shell.run(&[
            "audit",
            "retention",
            "set",
            "--max-size",
            &self.max_size,
            "--if-archive-fails=discard",
        ])?;
        shell.run(&["audit", "archive", "remove"])?;
        self.tenth(&mut figures, &cluster, "without archive and feed").await?;
        cluster.finish().await?;
        Ok(figures)
    }

    /// Makes a tenth of the events. Its time ends when the feed has them.
    async fn tenth(
        &self,
        figures: &mut Figures,
        cluster: &Cluster,
        name: &str,
    ) -> anyhow::Result<()> {
        let tenant = cluster.tenant().await?;
        let lanes =
            Lanes::connect(&servers(cluster.nodes())?, 2, cluster.pki(), &tenant.user).await?;
        let (uses, keys, started) = (self.events / 10 / LOOKS, [tenant.key_id], Instant::now());
        let (mut disk, mut state, mut memory) = (Vec::new(), 0, 0);
        for _ in 0..LOOKS {
            use_keys(&lanes, &keys, uses, IN_FLIGHT).await?;
            for node in cluster.nodes() {
                // A snapshot can vanish meanwhile.
                disk.extend(disk_bytes(node.data_dir()).ok());
                state += disk_bytes(&node.data_dir().join("state"))?;
                memory += node.resident_bytes()?;
            }
        }
        let auditor = cluster.node(1).caller().with_token(&tenant.auditor);
        wait::until("the feed has every event", PATIENCE, || async {
            let feeds = auditor
                .audit()
                .list_audit_feeds(ListAuditFeedsRequest {})
                .await?
                .into_inner()
                .feeds;
            ensure!(feeds.iter().all(|feed| feed.waiting == 0 && feed.lost == 0), "{feeds:?}");
            Ok(())
        })
        .await?;
        figures.round(
            format!("{name}: uses a second"),
            per_second(uses * LOOKS, started.elapsed()),
            0,
            "/s",
        );
        figures.mib(
            format!("{name}: disk of a node, mean"),
            disk.iter().sum::<u64>() / disk.len().max(1) as u64,
        );
        figures.mib(
            format!("{name}: disk of a node, most"),
            disk.into_iter().max().context("no look")?,
        );
        figures.mib(format!("{name}: state of a node, mean"), state / LOOKS / 3);
        figures.mib(format!("{name}: resident memory of a node, mean"), memory / LOOKS / 3);
        Ok(())
    }
}

async fn backup_bytes(cluster: &Cluster) -> anyhow::Result<u64> {
    let mut client =
        BackupClient::new(cluster.administrator(&*cluster.follower().await?).channel());
    let answer = client.create_backup(CreateBackupRequest::default()).await;
    let (mut parts, mut bytes) = (answer.explain("CreateBackup")?.into_inner(), 0);
    while let Some(part) = parts.message().await.explain("CreateBackup")? {
        bytes += part.data.len() as u64;
    }
    Ok(bytes)
}

/// From killing a follower until it returns events, which is the last thing that it does again.
pub(crate) async fn restart(cluster: &Cluster) -> anyhow::Result<Duration> {
    let (node, started) = (cluster.follower().await?, Instant::now());
    cluster.restart_and_unseal(&node).await?;
    let auditor = node.caller().with_token(&cluster.tenant().await?.auditor);
    let filter = EventFilter { from_ms: u64::MAX / 2, ..EventFilter::default() };
    wait::until("the node returns events", PATIENCE, || evidence::events(&auditor, filter.clone()))
        .await?;
    Ok(started.elapsed())
}
