//! Three nodes with the default settings, and the same round trip on all links between them.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use clap::Args;
use strongroom_benches::{
    lanes::Lanes,
    load::{Call, Target, open},
};
use strongroom_testkit::{
    Cluster, ExplainFailure as _, LinkState, Node, TestTenant, load::LoadGenerator,
};
use strongroom_wire::v1::DescribeKeyRequest;
use tokio::time::sleep;

use crate::{report::Figures, stand::servers};

/// Lone calls of each kind.
const LONE_CALLS: usize = 15;
/// Calls a second that arrive regardless of answers, and for how long.
const OPEN_LOAD: (f64, Duration) = (300.0, Duration::from_secs(5));
const RECOVERY: Duration = Duration::from_mins(1);

#[derive(Args)]
pub(crate) struct Sites {
    /// Round trips, in milliseconds
    #[arg(long, value_delimiter = ',', default_value = "2,30,90,300")]
    round_trips: Vec<u64>,
    /// Seconds without load, and then as many under load
    #[arg(long, default_value_t = 300)]
    seconds: u64,
    /// Callers of the load, spread over the nodes
    #[arg(long, default_value_t = 24)]
    callers: usize,
    /// How often the leader is killed, and how often it is paused
    #[arg(long, default_value_t = 5)]
    losses: usize,
}

impl Sites {
    pub(crate) async fn run(&self) -> anyhow::Result<Figures> {
        let mut figures = Figures::default();
        for ms in &self.round_trips {
            let cluster = Cluster::builder("sites").serving().await?;
            let tenant = cluster.tenant().await?;
            cluster.set_all_links(LinkState::Distant(Duration::from_millis(*ms)))?;
            let mut run = SitesRun {
                cluster: &cluster,
                tenant,
                label: format!("{ms} ms"),
                figures: &mut figures,
            };
            run.steady(self).await?;
            run.lose_leaders("killed", Node::kill, self.losses).await?;
            run.lose_leaders("silent", Node::pause, self.losses).await?;
            cluster.heal()?;
            cluster.finish().await?;
        }
        Ok(figures)
    }
}

/// The measurements at one round trip.
struct SitesRun<'a> {
    cluster: &'a Cluster,
    tenant: TestTenant,
    label: String,
    figures: &'a mut Figures,
}

impl SitesRun<'_> {
    async fn steady(&mut self, settings: &Sites) -> anyhow::Result<()> {
        let leader = self.cluster.leader().await?;
        let first_term = leader.status().await?.raft.term;
        sleep(Duration::from_secs(settings.seconds)).await;
        self.under_load("the leader", &leader).await?;
        self.under_load("a follower", &self.cluster.follower().await?).await?;
        self.lone_calls("the leader", &leader).await?;
        self.lone_calls("a follower", &*self.cluster.follower().await?).await?;

        let load = LoadGenerator::start(self.cluster, &self.tenant, settings.callers);
        sleep(Duration::from_secs(settings.seconds)).await;
        let history = load.stop().await?;
        let label = &self.label;
        self.figures.add(format!("{label}: successful calls"), history.released(), "");
        self.figures.add(
            format!("{label}: failed calls"),
            history.failures().values().sum::<usize>(),
            "",
        );
        self.figures.add(
            format!("{label}: elections"),
            leader.status().await?.raft.term - first_term,
            "",
        );
        Ok(())
    }

    async fn under_load(&mut self, place: &str, node: &Arc<Node>) -> anyhow::Result<()> {
        let server = servers(std::slice::from_ref(node))?;
        let lanes = Lanes::connect(&server, 2, self.cluster.pki(), &self.tenant.user).await?;
        let keys = [self.tenant.key_id.clone()].into();
        let target = Target { lanes: &lanes, keys, call: Call::DataKey, servers: &[] };
        let (rate, length) = OPEN_LOAD;
        // The node first has to find out that its links have become long.
        open::slice(&target, rate, 2 * length, 0).await?;
        let slice = open::slice(&target, rate, length, 1).await?;
        anyhow::ensure!(slice.refused.is_empty(), "{:?}", slice.refused);
        self.figures.round(
            format!("{}: a data key at {place}, under load", self.label),
            slice.p50_ms(),
            0,
            "ms",
        );
        Ok(())
    }

    async fn lone_calls(&mut self, place: &str, node: &Node) -> anyhow::Result<()> {
        let caller = node.caller().with_token(&self.tenant.user);
        let key_id = &self.tenant.key_id;
        let mut operations = Vec::new();
        let mut reads = Vec::new();
        for _ in 0..LONE_CALLS {
            let began = Instant::now();
            caller.data_key(key_id, &[]).await.explain("a data key")?;
            operations.push(ms_since(began));

            let began = Instant::now();
            let request = DescribeKeyRequest { key_id: key_id.clone() };
            caller.keys().describe_key(request).await.explain("a read")?;
            reads.push(ms_since(began));
        }
        self.figures.rounds(&format!("{}: a data key at {place}", self.label), operations, 0, "ms");
        self.figures.rounds(&format!("{}: a read at {place}", self.label), reads, 0, "ms");
        Ok(())
    }

    /// Measures from the loss of the leader to the next data key at another node.
    async fn lose_leaders(
        &mut self,
        how: &str,
        lose: fn(&Node) -> anyhow::Result<()>,
        count: usize,
    ) -> anyhow::Result<()> {
        let mut outages = Vec::new();
        for _ in 0..count {
            self.cluster.wait_caught_up().await?;
            let leader = self.cluster.leader().await?;
            let caller = self.cluster.follower().await?.caller().with_token(&self.tenant.user);
            let began = Instant::now();
            lose(&leader)?;
            while let Err(status) = caller.data_key(&self.tenant.key_id, &[]).await {
                anyhow::ensure!(began.elapsed() < RECOVERY, "no new leader serves: {status}");
                sleep(Duration::from_millis(10)).await;
            }
            outages.push(ms_since(began));
            if leader.is_running() {
                leader.kill()?;
            }
            self.cluster.restart_and_unseal(&leader).await?;
        }
        self.figures.rounds(&format!("{}: failover, leader {how}", self.label), outages, 0, "ms");
        Ok(())
    }
}

fn ms_since(began: Instant) -> f64 {
    began.elapsed().as_secs_f64() * 1000.0
}
