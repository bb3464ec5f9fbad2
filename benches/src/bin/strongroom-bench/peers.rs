//! Data keys of three nodes, beside those of three nodes of OpenBao on the same cores.
//!
//! Both clusters run all the time, and are loaded in turn. OpenBao is called in two ways, and the
//! faster one counts. Its audit is a file on the node that answers, which is not synced.

use std::{sync::Arc, time::Duration};

use anyhow::ensure;
use clap::Args;
use strongroom_benches::{
    lanes::Lanes,
    load::{Call, Slice, Target, closed, quantile_ms},
    rounds::Thrown,
    stats::Sample,
};

use crate::{openbao::OpenBao, ratios::Disturbance, report::Figures, stand};

const NAMES: [&str; 3] = ["OpenBao, at its leader", "OpenBao, at all nodes", "Strongroom"];

#[derive(Args)]
pub(crate) struct Peers {
    /// Calls in flight
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_values_t = [1, 64, 256])]
    in_flight: Vec<usize>,
    /// Good rounds; each measures both clusters, one after the other. At most three times as many are tried
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Length of one measurement, in milliseconds
    #[arg(long, default_value_t = 1500)]
    slice_ms: u64,
    #[command(flatten)]
    disturbance: Disturbance,
}

impl Peers {
    pub(crate) async fn run(&self) -> anyhow::Result<Figures> {
        let cluster = stand::cluster("peers", 3).serving().await?;
        let (tenant, other) =
            (cluster.tenant().await?, OpenBao::start(cluster.folder(), cluster.pki()).await?);
        let lanes =
            Lanes::connect(&stand::servers(cluster.nodes())?, 2, cluster.pki(), &tenant.user)
                .await?;
        let ours = cluster.nodes().iter().map(|node| node.pid());
        let (ours, theirs) = (ours.collect::<anyhow::Result<Vec<_>>>()?, other.processes());
        let keys: Arc<[String]> = [tenant.key_id].into();
        let target = Target { lanes: &lanes, keys, call: Call::DataKey, servers: &ours };

        let (mut figures, length) = (Figures::default(), Duration::from_millis(self.slice_ms));
        figures.add("version of OpenBao", other.version.as_str(), "");
        for in_flight in self.in_flight.iter().copied() {
            let (mut rounds, mut thrown, tolerance) =
                (Vec::new(), Thrown::default(), self.disturbance.tolerance());
            // The first round opens connections, and does not count.
            for tried in 0..=3 * u32::from(self.rounds) {
                let at_leader = std::iter::repeat_n(other.leader().await?.clone(), in_flight);
                let at_all = other.nodes.iter().cycle().take(in_flight).cloned();
                let round = [
                    closed::slice_of(at_leader, &theirs, length).await?,
                    closed::slice_of(at_all, &theirs, length).await?,
                    closed::slice(&target, in_flight, length).await?,
                ];
                for (name, slice) in NAMES.iter().zip(&round) {
                    ensure!(slice.refused.is_empty(), "{name}: {:?}", slice.refused);
                }
                match round.iter().filter_map(|slice| tolerance.spoiler(slice)).max() {
                    _ if tried == 0 => {}
                    Some(spoiler) => thrown.count(spoiler),
                    None => rounds.push(round),
                }
                if rounds.len() == usize::from(self.rounds) {
                    break;
                }
            }
            figures.add(format!("{in_flight} in flight: rounds kept"), rounds.len(), "");
            figures.add(format!("{in_flight} in flight: rounds discarded"), thrown.all(), "");
            add(&mut figures, in_flight, &rounds);
        }
        drop(other);
        cluster.finish().await?;
        Ok(figures)
    }
}

fn add(figures: &mut Figures, in_flight: usize, rounds: &[[Slice; 3]]) {
    if rounds.is_empty() {
        return figures.add(format!("{in_flight} in flight"), serde_json::Value::Null, "");
    }
    for (at, name) in NAMES.iter().enumerate() {
        let name = format!("{in_flight} in flight: {name}");
        let median =
            |of: fn(&Slice) -> f64| Sample::new(rounds.iter().map(|it| of(&it[at]))).median();
        figures.data_keys(&name, rounds.iter().map(|round| &round[at]));
        figures.round(format!("{name}: p50"), median(Slice::p50_ms), 2, "ms");
        let p99 = median(|slice| quantile_ms(&slice.latency_us, 0.99));
        figures.round(format!("{name}: p99"), p99, 2, "ms");
    }
    let ratios = rounds.iter().map(|[leader, all, own]| own.rate() / leader.rate().max(all.rate()));
    let name = format!("{in_flight} in flight: Strongroom, divided by OpenBao");
    figures.rounds(&name, ratios.collect(), 2, "x");
}
