//! One cluster with so many keys, and what they cost.

use std::time::{Duration, Instant};

use strongroom_benches::{
    draw::{Comparison, Kept, draw},
    lanes::Lanes,
    load::{Call, per_second},
};
use strongroom_testkit::Cluster;

use crate::{
    backing_up,
    filling::{make_keys, use_keys},
    joining::join,
    pages::pages,
    progress,
    ratios::{Slices, total},
    report::Figures,
    searches::{audit_searches, lists, mark, searches},
    serving::{memory, restart_all, restart_one, sizes},
    soak,
    stand::{self, Stand, servers},
};

/// Calls in flight of the comparison.
pub(crate) const IN_FLIGHT: usize = 256;
/// Calls in flight while keys and records are made.
const FILLING: usize = 512;
/// Keys that are made at the end, by all members.
const MORE: u64 = 10_000;

/// What is to be there when it is measured.
#[derive(Clone, Copy)]
pub(crate) struct Wanted {
    /// Keys.
    pub(crate) keys: u64,
    /// Audit events; as many as keys and measurements make, where those are more.
    pub(crate) events: u64,
    /// Time for slices.
    pub(crate) time: Duration,
}

/// What was measured.
pub(crate) struct Size {
    pub(crate) keys: u64,
    pub(crate) figures: Figures,
    /// Uses of random ones of the keys, against the echo.
    pub(crate) uses: Kept,
    /// Largest resident memory of a node after them, and the audit events there were.
    pub(crate) resident_bytes: u64,
    pub(crate) events: u64,
    /// Last share to serving, of one node that was killed.
    pub(crate) one_served: Duration,
    /// The same of all of them, until the last one serves.
    pub(crate) all_served: Duration,
    /// The first search after that.
    pub(crate) first_search: Duration,
}

/// Makes the cluster and measures it. One of three members comes when the keys are there.
///
/// # Errors
///
/// The first step that fails.
pub(crate) async fn measure(wanted: Wanted, slices: &Slices) -> anyhow::Result<Size> {
    // A member that was never there would keep the cluster at version 1, which writes fewer rows.
    let cluster = stand::cluster("keys", 3).serving().await?;
    let late = &cluster.follower().await?;
    late.kill()?;

    let mut figures = Figures::default();
    let keys = fill(&mut figures, &cluster, wanted, slices).await?;
    sizes(&mut figures, &cluster).await?;
    join(&mut figures, &cluster, late).await?;

    let uses = compared(&cluster, &keys, wanted.time, slices).await?;
    total(&mut figures, "data keys", &uses.subject());
    mark(&cluster, &keys).await?;
    lists(&mut figures, &cluster).await?;
    searches(&mut figures, &cluster, "").await?;
    audit_searches(&mut figures, &cluster).await?;
    pages(&mut figures, &cluster, &keys[0]).await?;
    cluster.wait_caught_up().await?;
    memory(&mut figures, &cluster, "in use")?;
    let resident = cluster.nodes().iter().map(|node| node.resident_bytes());
    let resident = resident.collect::<anyhow::Result<Vec<_>>>()?;
    let events = cluster.leader().await?.status().await?.audit.size;
    figures.add("audit events", events, "");

    let lanes = lanes(&cluster, slices, &cluster.tenant().await?.user).await?;
    let backup = backing_up::create(&mut figures, &cluster, &lanes, &keys).await?;
    drop(lanes);

    let shown = progress::step("restarting nodes");
    let one_served = restart_one(&mut figures, &cluster).await?;
    let all_served = restart_all(&mut figures, &cluster).await?;
    figures.ms("one node killed: until its audit log is checked", soak::restart(&cluster).await?);
    drop(shown);
    let first_search = searches(&mut figures, &cluster, " after a restart").await?;
    memory(&mut figures, &cluster, "after a restart")?;

    let more = wanted.keys..wanted.keys + MORE.min(wanted.keys);
    let rate = made(&cluster, more, slices).await?.1;
    figures.round("keys created a second, three nodes", rate, 0, "/s");
    cluster.finish().await?;
    backing_up::restore(&mut figures, backup).await?;
    let resident_bytes = resident.into_iter().max().unwrap_or(0);
    let keys = wanted.keys;
    Ok(Size { keys, figures, uses, resident_bytes, events, one_served, all_served, first_search })
}

/// Makes the keys, then uses them in turn until there are enough events.
async fn fill(
    figures: &mut Figures,
    cluster: &Cluster,
    wanted: Wanted,
    slices: &Slices,
) -> anyhow::Result<Vec<String>> {
    let (keys, rate) = made(cluster, 0..wanted.keys, slices).await?;
    figures.round("keys created a second, two of three nodes", rate, 0, "/s");
    let events = cluster.leader().await?.status().await?.audit.size;
    let uses = wanted.events.saturating_sub(events);
    if uses > 0 {
        let lanes = lanes(cluster, slices, &cluster.tenant().await?.user).await?;
        let started = Instant::now();
        use_keys(&lanes, &keys, uses, FILLING).await?;
        let rate = per_second(uses, started.elapsed());
        figures.round(
            "uses a second while creating audit events, two of three nodes",
            rate,
            0,
            "/s",
        );
    }
    Ok(keys)
}

/// Makes the keys with these numbers; how many a second.
async fn made(
    cluster: &Cluster,
    numbers: std::ops::Range<u64>,
    slices: &Slices,
) -> anyhow::Result<(Vec<String>, f64)> {
    let lanes = lanes(cluster, slices, &cluster.tenant().await?.administrator).await?;
    let (count, started) = (numbers.end - numbers.start, Instant::now());
    let keys = make_keys(&lanes, numbers, FILLING).await?;
    Ok((keys, per_second(count, started.elapsed())))
}

/// Connections to all nodes that run.
async fn lanes(cluster: &Cluster, slices: &Slices, token: &str) -> anyhow::Result<Lanes> {
    let each = usize::from(slices.connections);
    Lanes::connect(&servers(&cluster.running())?, each, cluster.pki(), token).await
}

async fn compared(
    cluster: &Cluster,
    keys: &[String],
    time: Duration,
    slices: &Slices,
) -> anyhow::Result<Kept> {
    let _shown = progress::step("using random keys, compared with the echo");
    let mut stand = Stand::of(cluster, slices.connections).await?;
    stand.use_keys(keys.into());
    let mut comparisons = [Comparison::new(stand.target(Call::DataKey), IN_FLIGHT)];
    draw(&stand.limit(), &mut comparisons, &slices.wanted(), Instant::now() + time).await?;
    let kept = comparisons[0].kept(&slices.tolerance());
    anyhow::ensure!(
        !kept.is_empty(),
        "other processes or the hypervisor disturbed every round of {} s, so there is no rate: raise \
         --key-seconds, or --foreign-max and --stolen-max",
        time.as_secs()
    );
    Ok(kept)
}
