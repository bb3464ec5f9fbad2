//! What a cluster says and does when a part of it fails or is slow.

mod dependencies;
mod handovers;
mod patience;
mod verdicts;

use std::{path::Path, time::Duration};

use strongroom_testkit::{Cluster, ClusterBuilder, FaultyVolume, Node, skip, wait};

const PATIENCE: Duration = Duration::from_mins(1);
const SLOW_SYNC: Duration = Duration::from_millis(500);

/// The disks of three nodes; `None` if they can't be mounted here.
fn on_volumes(
    mut builder: ClusterBuilder,
    folder: &Path,
) -> Option<(ClusterBuilder, Vec<FaultyVolume>)> {
    let mut volumes = Vec::new();
    for node in 1..=3 {
        let mounted = FaultyVolume::mount(
            &folder.join(format!("disk-{node}")),
            &folder.join(format!("behind-{node}")),
        );
        let volume = mounted.map_err(|error| skip(format_args!("{error:#}"))).ok()?;
        builder = builder.data_dir(node, volume.path().join("data"));
        volumes.push(volume);
    }
    Some((builder, volumes))
}

/// The leader's id, then those of the followers.
async fn by_role(cluster: &Cluster) -> [u64; 3] {
    let leader = cluster.leader().await.unwrap().id;
    [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
}

async fn logs(node: &Node, text: &str) {
    let has_line = || async {
        anyhow::ensure!(node.log()?.contains(text), "{}", node.last_lines(12));
        Ok(())
    };
    wait::until(text, PATIENCE, has_line).await.unwrap();
}
