//! A member that stopped just after the cluster was formed, and is started again when the
//! others have much that it lacks.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_testkit::{Cluster, Node};

use crate::{progress, report::Figures, serving::last_share_to_serving};

/// Catching up takes this long at most.
const CATCH_UP: Duration = Duration::from_mins(30);
/// Between two looks at how far it is.
const LOOK: Duration = Duration::from_millis(10);

/// Starts `late`, waits until it has applied what the others had, and unseals it.
///
/// # Errors
///
/// When it does not catch up for long, or its state is another one.
pub(crate) async fn join(
    figures: &mut Figures,
    cluster: &Cluster,
    late: &Arc<Node>,
) -> anyhow::Result<()> {
    let shown = progress::step("a new member catches up");
    let others = cluster.leader().await?.status().await?.applied();
    let started = Instant::now();
    late.start().await?;
    let status = loop {
        let status = late.status().await?;
        if status.applied() >= others {
            break status;
        }
        anyhow::ensure!(started.elapsed() < CATCH_UP, "the new member is at {}", status.applied());
        tokio::time::sleep(LOOK).await;
    };
    figures.ms("new member: start to caught up", started.elapsed());
    // Where nothing was purged there is none: it read the log.
    let by_snapshot = status.raft.snapshot_index.unwrap_or(0);
    figures.add("new member: index that it catches up to", others, "");
    figures.add("new member: index of its snapshot", by_snapshot, "");
    let served = last_share_to_serving(cluster, late).await?;
    figures.ms("new member: last share to serving", served);
    cluster.require_equal_hashes().await?;
    drop(shown);
    Ok(())
}
