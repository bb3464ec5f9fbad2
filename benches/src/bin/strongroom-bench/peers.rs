//! Key operations of three nodes, beside those of three nodes of OpenBao on the same cores.
//!
//! Both clusters have their default threads, run all the time, and are loaded in turn by the same
//! client. OpenBao's audit is a file on the node that answers, which is not synced.

pub(crate) mod alone;
mod flood;
mod library;
pub(crate) mod lone;
pub(crate) mod openbao;
mod replay;
mod requests;
mod workload;

use std::time::Duration;

use anyhow::ensure;
use clap::{Args, ValueEnum as _};
use strongroom_benches::{
    load::{Slice, closed, quantile_ms},
    stats::Sample,
};
use strongroom_testkit::Cluster;

use self::{
    openbao::OpenBao,
    replay::{PreparedRequest, Replayer},
    requests::Users,
    workload::Workload,
};
use crate::{ratios::Disturbance, report::Figures};

/// The measurements of a round, in their order. Only data keys have the last.
const NAMES: [&str; 4] = ["OpenBao", "AWS's protocol", "gRPC", "transit"];
/// Calls in flight by default, except for data keys.
const IN_FLIGHT: usize = 64;

#[derive(Args)]
pub(crate) struct Peers {
    /// Only these workloads; `rsa4096` includes the flood
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    only: Vec<Workload>,
    /// Calls in flight; by default 64, and for data keys also 1 and 256
    #[arg(long, value_name = "N,…", value_delimiter = ',')]
    in_flight: Vec<usize>,
    /// Spread the callers over all nodes, instead of calling the leaders
    #[arg(long)]
    all_nodes: bool,
    /// Good rounds; each measures both clusters, one after the other. At most three times as many are tried
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Length of one measurement, in milliseconds; those of RSA are longer
    #[arg(long, default_value_t = 1500)]
    slice_ms: u64,
    #[command(flatten)]
    disturbance: Disturbance,
}

/// Both clusters.
struct Contestants {
    cluster: Cluster,
    users: Users,
    openbao: OpenBao,
}

impl Contestants {
    async fn start() -> anyhow::Result<Self> {
        let cluster = Cluster::builder("peers")
            .direct_links()
            .set("transit", "enabled", true)
            .set("limits", "worker_threads", 0)
            .serving()
            .await?;
        Ok(Self {
            users: Users::create(&cluster).await?,
            openbao: OpenBao::start(cluster.folder(), cluster.pki()).await?,
            cluster,
        })
    }
}

impl Peers {
    pub(crate) async fn run(&self) -> anyhow::Result<Figures> {
        let both = Contestants::start().await?;
        let mut figures = Figures::default();
        figures.add("version of OpenBao", both.openbao.version.as_str(), "");
        let workloads = if self.only.is_empty() { Workload::value_variants() } else { &self.only };
        for &workload in workloads {
            if let Some(times) = library::measure(workload)? {
                let name = format!("{workload:?}: the library alone");
                figures.round(&name, times.with_parsed_key_us, 1, "µs");
                figures.round(
                    format!("{name}, with parsing the key"),
                    times.with_parsing_us,
                    1,
                    "µs",
                );
            }
            let counts: &[usize] = match workload {
                _ if !self.in_flight.is_empty() => &self.in_flight,
                Workload::DataKey => &[1, IN_FLIGHT, 256],
                _ => &[IN_FLIGHT],
            };
            for &in_flight in counts {
                let rounds = self.good_rounds(&both, workload, in_flight).await?;
                add(&mut figures, &format!("{workload:?}, {in_flight} in flight"), &rounds);
            }
        }
        drop(both.openbao);
        if workloads.contains(&Workload::Rsa4096) {
            // A p99 needs more calls than a rate.
            let length = 2 * Duration::from_millis(self.slice_ms);
            flood::measure(&both.cluster, &both.users, self.rounds, length, &mut figures).await?;
        }
        both.cluster.finish().await?;
        Ok(figures)
    }

    async fn good_rounds(
        &self,
        both: &Contestants,
        workload: Workload,
        in_flight: usize,
    ) -> anyhow::Result<Vec<Vec<Slice>>> {
        let Contestants { cluster, users, openbao } = both;
        // Calls that are unfinished at the end don't count. They must be few, or a server that works
        // on all calls at once would seem slower than one with a queue.
        let factor = match workload {
            Workload::Rsa4096 => 8,
            Workload::Rsa2048 => 2,
            _ => 1,
        };
        let length = Duration::from_millis(factor * self.slice_ms);
        let load = async |requests: &[PreparedRequest], servers: &[u32]| {
            let callers =
                Replayer::connect_all(requests, in_flight, workload, cluster.pki()).await?;
            closed::slice_of(callers.into_iter(), servers, length).await
        };
        let processes: Vec<u32> =
            cluster.nodes().iter().map(|node| node.pid()).collect::<anyhow::Result<_>>()?;
        let request = users.request(workload).await?;
        let to_openbao = openbao.requests(workload, self.all_nodes).await?;
        let tolerance = self.disturbance.tolerance();

        let mut rounds = Vec::new();
        for _ in 0..3 * u32::from(self.rounds) {
            let leader = cluster.leader().await?.id;
            let mut by_aws = Vec::new();
            let mut by_grpc = Vec::new();
            let mut by_transit = Vec::new();
            for node in cluster.nodes().iter().filter(|node| self.all_nodes || node.id == leader) {
                by_aws.push(users.by_aws(&request, node.client_address()?)?);
                by_grpc.push(users.by_grpc(&request, node.client_address()?)?);
                by_transit.push(users.data_key_by_transit(node.client_address()?)?);
            }
            let mut round = vec![
                load(&to_openbao, &openbao.processes()).await?,
                load(&by_aws, &processes).await?,
                load(&by_grpc, &processes).await?,
            ];
            if workload == Workload::DataKey {
                round.push(load(&by_transit, &processes).await?);
            }
            for (name, slice) in NAMES.iter().zip(&round) {
                ensure!(slice.refused.is_empty(), "{workload:?}, {name}: {:?}", slice.refused);
            }
            if round.iter().all(|slice| tolerance.spoiler(slice).is_none()) {
                rounds.push(round);
            }
            if rounds.len() == usize::from(self.rounds) {
                break;
            }
        }
        Ok(rounds)
    }
}

fn add(figures: &mut Figures, row: &str, rounds: &[Vec<Slice>]) {
    if rounds.is_empty() {
        return figures.add(row, serde_json::Value::Null, "");
    }
    figures.add(format!("{row}: rounds kept"), rounds.len(), "");
    for (at, name) in NAMES.iter().enumerate().take(rounds[0].len()) {
        let name = format!("{row}: {name}");
        let median =
            |of: fn(&Slice) -> f64| Sample::new(rounds.iter().map(|it| of(&it[at]))).median();
        figures.calls(&name, rounds.iter().map(|round| &round[at]));
        figures.round(format!("{name}: p50"), median(Slice::p50_ms), 2, "ms");
        let p99 = median(|slice| quantile_ms(&slice.latency_us, 0.99));
        figures.round(format!("{name}: p99"), p99, 2, "ms");
        if at > 0 {
            let ratios = rounds.iter().map(|round| round[at].rate() / round[0].rate());
            figures.rounds(&format!("{name}, divided by OpenBao"), ratios.collect(), 2, "x");
        }
    }
}
