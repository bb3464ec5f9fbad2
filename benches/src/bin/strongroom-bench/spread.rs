//! Where uses should go: to all nodes alike, to the leader, or where the client library sends them.
//!
//! The three ways take turns, first on nodes that share the processors, then on nodes that each have
//! their own.

use std::{fs, sync::Arc, time::Duration};

use anyhow::ensure;
use clap::Args;
use strongroom_benches::{
    echo,
    load::{Calling, Slice, closed},
    stats::Sample,
};
use strongroom_client::{Client, Config, Token};
use strongroom_testkit::{Cluster, Node};
use tonic::Status;

use crate::{own_processors::OwnProcessors, report::Figures, stand};

const WAYS: [&str; 3] = ["evenly", "all at the leader", "the client's choice"];
const CALLS: &str = "strongroom_calls_total{code=\"OK\",operation=\"GenerateDataKey\"}";
/// Time in which the leader finds its share, before a measurement.
const SETTLING: Duration = Duration::from_millis(2000);

#[derive(Args)]
pub(crate) struct Spread {
    /// Calls in flight
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_values_t = [8, 64, 256])]
    in_flight: Vec<usize>,
    /// Rounds; each measures the three ways, one after the other
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Length of one measurement, in milliseconds
    #[arg(long, default_value_t = 1500)]
    slice_ms: u64,
    /// Leave out the nodes with processors of their own, which need root on a small machine
    #[arg(long)]
    only_shared: bool,
}

/// A caller with the client library.
#[derive(Clone)]
struct User {
    client: Client,
    key_id: Arc<str>,
}

impl Calling for User {
    async fn call(&mut self, _: usize) -> Result<(), Status> {
        let made = self.client.generate_data_key(echo::request(&self.key_id)).await;
        made.map(drop).map_err(|error| Status::new(error.code(), error.reason()))
    }
}

impl Spread {
    pub(crate) async fn run(&self) -> anyhow::Result<Figures> {
        let cluster = stand::cluster("spread", 3).serving().await?;
        let processes = cluster.nodes().iter().map(|node| node.pid());
        let processes = processes.collect::<anyhow::Result<Vec<_>>>()?;
        let mut figures = Figures::default();
        self.measure(&mut figures, "shared", &cluster, &processes).await?;
        if !self.only_shared {
            let own = OwnProcessors::give(&processes)?;
            figures.add("own: each node has", own.to_string(), "");
            self.measure(&mut figures, "own", &cluster, &processes).await?;
        }
        cluster.finish().await?;
        Ok(figures)
    }

    async fn measure(
        &self,
        figures: &mut Figures,
        name: &str,
        cluster: &Cluster,
        processes: &[u32],
    ) -> anyhow::Result<()> {
        for in_flight in self.in_flight.iter().copied() {
            let (leader, mut each) = (cluster.leader().await?, Vec::new());
            for node in cluster.nodes() {
                each.push(user(cluster, std::slice::from_ref(node)).await?);
            }
            let at_leader = vec![user(cluster, std::slice::from_ref(&leader)).await?];
            let ways = [each, at_leader, vec![user(cluster, cluster.nodes()).await?]];
            let (mut rounds, mut shares) = (Vec::new(), Vec::new());
            for _ in 0..self.rounds {
                let mut round = Vec::new();
                for (way, users) in WAYS.iter().zip(&ways) {
                    let callers = || users.iter().cycle().take(in_flight).cloned();
                    let is_choice = *way == WAYS[2];
                    if is_choice {
                        closed::slice_of(callers(), processes, SETTLING).await?;
                    }
                    let before = made(cluster, &leader).await?;
                    let length = Duration::from_millis(self.slice_ms);
                    let slice = closed::slice_of(callers(), processes, length).await?;
                    ensure!(slice.refused.is_empty(), "{way}: {:?}", slice.refused);
                    let after = made(cluster, &leader).await?;
                    shares.extend(
                        is_choice.then(|| 100.0 * (after.0 - before.0) / (after.1 - before.1)),
                    );
                    round.push(slice);
                }
                rounds.push(round);
            }
            ensure!(cluster.leader().await?.id == leader.id, "the leader changed");
            add(figures, &format!("{name}, {in_flight} in flight"), &rounds, shares);
        }
        Ok(())
    }
}

async fn user(cluster: &Cluster, nodes: &[Arc<Node>]) -> anyhow::Result<User> {
    let tenant = cluster.tenant().await?;
    let addresses = stand::servers(nodes)?.into_iter().map(|server| server.address.to_string());
    let config = Config::new(addresses, fs::read(cluster.pki().ca_path())?)?;
    let client = Client::new(&config.with_token(Token::new(&tenant.user)?))?;
    Ok(User { client, key_id: tenant.key_id.into() })
}

/// Data keys that the leader has made so far, and those of all nodes.
async fn made(cluster: &Cluster, leader: &Node) -> anyhow::Result<(f64, f64)> {
    let (mut own, mut all) = (0.0, 0.0);
    for node in cluster.nodes() {
        let made = node.metrics().await?.value(CALLS).unwrap_or(0.0);
        all += made;
        if node.id == leader.id {
            own = made;
        }
    }
    Ok((own, all))
}

fn add(figures: &mut Figures, name: &str, rounds: &[Vec<Slice>], shares: Vec<f64>) {
    for (at, way) in WAYS.iter().enumerate() {
        let median =
            |of: fn(&Slice) -> f64| Sample::new(rounds.iter().map(|it| of(&it[at]))).median();
        figures.round(format!("{name}: {way}: data keys a second"), median(Slice::rate), 0, "/s");
        let cpu = median(Slice::server_cpu_us);
        figures.round(format!("{name}: {way}: server CPU for each"), cpu, 0, "µs");
        if at > 0 {
            let ratios = rounds.iter().map(|round| round[at].rate() / round[0].rate());
            figures.rounds(&format!("{name}: {way}, divided by evenly"), ratios.collect(), 2, "x");
        }
    }
    figures.round(
        format!("{name}: {}: at the leader", WAYS[2]),
        Sample::new(shares).median(),
        0,
        "%",
    );
}
