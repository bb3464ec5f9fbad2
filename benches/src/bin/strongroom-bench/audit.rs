//! A long audit log on one node: searches, then a distant feed, then a distant archive.
//!
//! No calls arrive while they are measured, so each figure is the most that its part can do.

mod receiver;

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use clap::{Args, ValueEnum};
use strongroom_benches::{lanes::Lanes, load::per_second, machine::Tasks};
use strongroom_testkit::{
    Cluster, ExplainFailure as _, FakeObjectStore, LinkProxy, LinkState, TestIdentity, evidence,
    fixture::CliRunner, wait,
};
use strongroom_wire::v1::{EventFilter, GetAuditSettingsRequest, Role};

use self::receiver::Receiver;
use crate::{
    filling::use_keys,
    report::Figures,
    stand::{self, servers},
};

const IN_FLIGHT: usize = 512;
/// Events of the rare caller, evenly spread over the log.
const RARE: usize = 10;
/// Feed and archive are measured over at most so many events: the store keeps them in memory.
const SENT_MAX: u64 = 8 * 65_536;
const PATIENCE: Duration = Duration::from_mins(15);

#[derive(Args)]
pub(crate) struct Audit {
    /// Audit events to create
    #[arg(long, default_value_t = 10_000_000, value_parser = clap::value_parser!(u64).range(200_000..))]
    events: u64,
    /// Round trip to the feed's server and to the store, in milliseconds
    #[arg(long, default_value_t = 50)]
    round_trip_ms: u64,
    /// Values of feeds.request_bytes to measure after the default, in KiB
    #[arg(long, value_name = "N,…", value_delimiter = ',')]
    request_kib: Vec<u32>,
    /// What to measure
    #[arg(long, value_delimiter = ',', default_value = "searches,feed,archive")]
    only: Vec<Part>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    Searches,
    Feed,
    Archive,
}

impl Audit {
    pub(crate) async fn run(&self) -> anyhow::Result<Figures> {
        let builder = stand::cluster("audit", 1).set("audit", "allow_http", true);
        let cluster = builder.set("feeds", "allow_http", true).serving().await?;
        self.fill(&cluster).await?;
        println!("the log is filled");
        let mut figures = Figures::default();
        if self.only.contains(&Part::Searches) {
            searches(&cluster, &mut figures).await?;
        }
        if self.only.contains(&Part::Feed) {
            figures.round("feed: events a second", self.feed(&cluster).await?, 0, "/s");
            for kib in &self.request_kib {
                stand::restart_with(&cluster, "feeds", "request_bytes", i64::from(*kib) << 10)
                    .await?;
                let name = format!("feed, requests of {kib} KiB: events a second");
                figures.round(name, self.feed(&cluster).await?, 0, "/s");
            }
        }
        if self.only.contains(&Part::Archive) {
            self.archive(&cluster, &mut figures).await?;
        }
        cluster.finish().await?;
        Ok(figures)
    }

    /// The rare caller has a token and a certificate that no other key operation has.
    async fn fill(&self, cluster: &Cluster) -> anyhow::Result<()> {
        let tenant = cluster.tenant().await?;
        let node = cluster.node(1);
        let token = cluster.administrator(node).create_token("rare", Role::User).await;
        let rare =
            node.caller_as(TestIdentity::Operator)?.with_token(&token.explain("a token")?.token);
        let lanes =
            Lanes::connect(&servers(cluster.nodes())?, 2, cluster.pki(), &tenant.user).await?;
        let keys = [tenant.key_id];
        for _ in 0..RARE {
            rare.data_key(&keys[0], &[]).await.explain("a data key")?;
            use_keys(&lanes, &keys, self.events / RARE as u64, IN_FLIGHT).await?;
        }
        Ok(())
    }

    async fn distant(&self, target: std::net::SocketAddr) -> anyhow::Result<LinkProxy> {
        let proxy = LinkProxy::listen().await?;
        proxy.set_target(target);
        proxy.set(LinkState::Distant(Duration::from_millis(self.round_trip_ms)));
        Ok(proxy)
    }

    async fn feed(&self, cluster: &Cluster) -> anyhow::Result<f64> {
        let tenant = cluster.tenant().await?;
        let shell = CliRunner::new(cluster, &tenant.administrator);
        let mut receiver = Receiver::start().await?;
        let proxy = self.distant(receiver.address).await?;
        let url = format!("http://{}/in", proxy.address());
        shell.run(&["audit", "feed", "create", "far", &url, "--from-start"])?;
        let first = receiver.reaches(1, PATIENCE).await?;
        let began = Instant::now();
        let last = receiver.reaches(self.events.min(SENT_MAX) / 4, PATIENCE).await?;
        let rate = per_second(last - first, began.elapsed());
        shell.run(&["audit", "feed", "delete", "far"])?;
        Ok(rate)
    }

    /// An event counts when it has left the node: it was written, read back twice, and pruned.
    async fn archive(&self, cluster: &Cluster, figures: &mut Figures) -> anyhow::Result<()> {
        let tenant = cluster.tenant().await?;
        let shell = CliRunner::new(cluster, &tenant.administrator)
            .with_env(FakeObjectStore::CREDENTIAL_VARIABLES);
        let store = FakeObjectStore::start().await?;
        let proxy = self.distant(store.endpoint().trim_start_matches("http://").parse()?).await?;
        let endpoint = format!("http://{}", proxy.address());
        let node = cluster.node(1);
        let cpu_before = Tasks::cpu_of(node.pid()?)?;
        let began = Instant::now();
        shell.run(&[
            "audit",
            "archive",
            "set",
            "s3://bucket/kms",
            "--endpoint",
            &endpoint,
            "--allow-http",
        ])?;
        shell.run(&["audit", "retention", "set", "--max-size", "1MiB"])?;
        let auditor = node.caller().with_token(&tenant.auditor);
        let wanted = self.events.min(SENT_MAX) - 10_000;
        let pruned = wait::until("the events are pruned", PATIENCE, || async {
            // Asking more often would take CPU time from the node.
            tokio::time::sleep(Duration::from_millis(200)).await;
            let settings =
                auditor.audit().get_audit_settings(GetAuditSettingsRequest {}).await?.into_inner();
            ensure!(settings.first_sequence >= wanted, "{}", settings.archive_problem);
            Ok(settings.first_sequence)
        })
        .await?;
        let took = began.elapsed();
        figures.round("archive: events a second", per_second(pruned, took), 0, "/s");
        let cpu = Tasks::cpu_of(node.pid()?)?.saturating_sub(cpu_before);
        figures.round("archive: CPU time for an event", 1e6 / per_second(pruned, cpu), 1, "µs");
        figures.add("archive: requests", store.requests(), "");
        Ok(())
    }
}

/// Each is the whole command, as a person runs it.
async fn searches(cluster: &Cluster, figures: &mut Figures) -> anyhow::Result<()> {
    let tenant = cluster.tenant().await?;
    let auditor = cluster.node(1).caller().with_token(&tenant.auditor);
    let filter = EventFilter { principal: "rare".to_owned(), ..<_>::default() };
    let rare = evidence::events(&auditor, filter).await?.pop().context("no rare event")?;
    let shell = CliRunner::new(cluster, &tenant.administrator);
    let mut search = |name: &str, filter: &[&str], expected: usize| {
        let began = Instant::now();
        let found =
            shell.run_json(&[&["audit", "list", "--all", "--kind=use"], filter].concat())?.output;
        figures.ms(format!("search by {name}"), began.elapsed());
        ensure!(found["events"].as_array().map(Vec::len) == Some(expected), "by {name}: {found}");
        Ok(())
    };
    search("token", &["--credential", &rare.token_id], RARE)?;
    search("certificate", &["--credential", &rare.certificate_id], RARE)?;
    search("operation", &["--operation", "Decrypt"], 0)?;

    let line = ["audit", "exposure", "--token-id", &rare.token_id, "--since", "1d"];
    let began = Instant::now();
    let report = shell.command(&line)?.output()?;
    figures.ms("exposure of the token", began.elapsed());
    ensure!(String::from_utf8_lossy(&report.stdout).contains(&tenant.key_id), "{report:?}");
    Ok(())
}
