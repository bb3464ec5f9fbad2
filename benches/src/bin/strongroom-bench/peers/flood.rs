//! What a flood of RSA-4096 signatures at the leader does to another user's data keys.

use std::time::Duration;

use anyhow::ensure;
use strongroom_benches::load::{closed, histogram, quantile_ms};
use strongroom_testkit::Cluster;

use super::{IN_FLIGHT, replay::Replayer, requests::Users, workload::Workload};
use crate::report::Figures;

/// Calls that the other user has in flight.
const OTHER_IN_FLIGHT: usize = 4;

pub(super) async fn measure(
    cluster: &Cluster,
    users: &Users,
    rounds: u16,
    length: Duration,
    figures: &mut Figures,
) -> anyhow::Result<()> {
    let signature = users.request(Workload::Rsa4096).await?;
    let data_key = users.request(Workload::DataKey).await?;
    let leader = cluster.leader().await?;
    let address = leader.client_address()?;
    let first_term = leader.status().await?.raft.term;
    let load = async |request, count, workload| {
        let callers = Replayer::connect_all(&[request], count, workload, cluster.pki()).await?;
        let slice = closed::slice_of(callers.into_iter(), &[], length).await?;
        ensure!(slice.refused.is_empty(), "{workload:?}: {:?}", slice.refused);
        Ok(slice)
    };

    let mut alone = histogram();
    let mut flooded = histogram();
    let mut signatures = Vec::new();
    for _ in 0..rounds {
        let data_key = users.by_aws(&data_key, address)?;
        alone.add(load(data_key.clone(), OTHER_IN_FLIGHT, Workload::DataKey).await?.latency_us)?;
        let (flood, beside) = tokio::try_join!(
            load(users.by_grpc(&signature, address)?, IN_FLIGHT, Workload::Rsa4096),
            load(data_key, OTHER_IN_FLIGHT, Workload::DataKey),
        )?;
        signatures.push(flood.rate());
        flooded.add(beside.latency_us)?;
    }
    figures.rounds("flood: signatures a second", signatures, 0, "/s");
    for (name, latency_us) in [("without it", &alone), ("beside it", &flooded)] {
        figures.round(
            format!("flood: data keys {name}, p50"),
            quantile_ms(latency_us, 0.5),
            2,
            "ms",
        );
        figures.round(
            format!("flood: data keys {name}, p99"),
            quantile_ms(latency_us, 0.99),
            2,
            "ms",
        );
    }
    figures.add("flood: elections", leader.status().await?.raft.term - first_term, "");
    Ok(())
}
