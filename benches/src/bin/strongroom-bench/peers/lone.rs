//! The latency of one data key at a time, and what it can be compared with.

use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use strongroom_benches::{
    load::{closed, quantile_ms},
    machine::fdatasync_us,
};

use super::{Contestants, OpenBao, PreparedRequest, Replayer, Workload};
use crate::{report::Figures, stand::Stand};

const SLICE: Duration = Duration::from_secs(1);
const NAMES: [&str; 5] = [
    "OpenBao",
    "OpenBao, audit file synced",
    "AWS's protocol",
    "gRPC",
    "a sync and two calls of the echo",
];

#[derive(Args)]
pub(crate) struct Lone {
    /// Rounds; each measures everything, one after the other
    #[arg(long, default_value_t = 7)]
    rounds: usize,
}

impl Lone {
    pub(crate) async fn run(&self) -> anyhow::Result<Figures> {
        let Contestants { cluster, users, openbao } = Contestants::start().await?;
        let stand = Stand::of(&cluster, 1).await?;
        let request = users.request(Workload::DataKey).await?;
        let to_openbao = openbao.requests(Workload::DataKey, false).await?;
        let p50_ms = async |requests: &[PreparedRequest]| {
            let callers =
                Replayer::connect_all(requests, 1, Workload::DataKey, cluster.pki()).await?;
            let slice = closed::slice_of(callers.into_iter(), &[], SLICE).await?;
            ensure!(slice.refused.is_empty(), "{:?}", slice.refused);
            Ok(slice.p50_ms())
        };

        let mut rounds = Vec::new();
        for _ in 0..self.rounds {
            OpenBao::sync_audit(cluster.folder(), false)?;
            let unsynced = p50_ms(&to_openbao).await?;
            OpenBao::sync_audit(cluster.folder(), true)?;
            let synced = p50_ms(&to_openbao).await?;
            let leader = cluster.leader().await?.client_address()?;
            let by_aws = p50_ms(&[users.by_aws(&request, leader)?]).await?;
            let by_grpc = p50_ms(&[users.by_grpc(&request, leader)?]).await?;
            let round_trip = closed::slice(&stand.limit(), 1, SLICE).await?.p50_ms();
            let sync = quantile_ms(&fdatasync_us(cluster.folder(), 200)?, 0.5);
            rounds.push([unsynced, synced, by_aws, by_grpc, sync + 2.0 * round_trip]);
        }

        let mut figures = Figures::default();
        for (at, name) in NAMES.iter().enumerate() {
            figures.rounds(
                &format!("{name}: p50"),
                rounds.iter().map(|round| round[at]).collect(),
                2,
                "ms",
            );
            let ratios = rounds.iter().map(|round| round[at] / round[0]);
            figures.rounds(&format!("{name}, divided by OpenBao"), ratios.collect(), 2, "x");
        }
        drop(openbao);
        cluster.finish().await?;
        Ok(figures)
    }
}
