//! The migration ends although a member is dead, and although its leader is killed.

use std::{path::Path, time::Duration};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use strongroom_testkit::{Cluster, fixture::Fixture, rounds::seed, wait};
use strongroom_wire::v1::SealStatusRequest;

use super::site::{NODES, OpenedFixture};

const PATIENCE: Duration = Duration::from_mins(1);
/// How often the leader is killed.
const KILLS: usize = 3;

/// Opens the data directories of a release, and then its backup.
pub(super) async fn migrate_with_faults(folder: &Path) {
    let mut random = StdRng::seed_from_u64(seed("an interrupted migration"));
    let release = folder.file_name().unwrap().to_str().unwrap();
    let (cluster, fixture) =
        Cluster::builder("interrupted").prepare_fixture(release).await.unwrap();
    let dead = random.random_range(1..=NODES);
    for node in cluster.nodes().iter().filter(|node| node.id != dead) {
        node.start().await.unwrap();
    }
    finish_with_kills(folder, fixture, cluster, &mut random).await;

    if Fixture::backup(folder).exists() {
        let (cluster, fixture) = OpenedFixture::restore_sealed(folder).await;
        cluster.remember_init_secrets(fixture.init_secrets());
        cluster.node(dead).kill().unwrap();
        finish_with_kills(folder, fixture, cluster, &mut random).await;
    }
}

async fn finish_with_kills(folder: &Path, fixture: Fixture, cluster: Cluster, random: &mut StdRng) {
    for _ in 0..KILLS {
        let leader = cluster.leader().await.unwrap();
        for node in cluster.running() {
            let has_cluster =
                |status: &strongroom_testkit::Status| status.seal.state != "uninitialised";
            node.wait_status("the node has its cluster", PATIENCE, has_cluster).await.unwrap();
            for share in cluster.init_secrets().threshold_shares() {
                node.submit_share(share).await.unwrap();
            }
        }
        // The steps take milliseconds, so half of the kills follow the raise closely.
        let pause_ms_max = if random.random() {
            wait::until("the version is raised", PATIENCE, || async {
                let status = leader.caller().seal().seal_status(SealStatusRequest {}).await?;
                let status = status.into_inner();
                anyhow::ensure!(status.cluster_version == status.cluster_version_max);
                Ok(())
            })
            .await
            .unwrap();
            50
        } else {
            500
        };
        tokio::time::sleep(Duration::from_millis(random.random_range(0..pause_ms_max))).await;
        leader.restart().await.unwrap();
    }
    let site = OpenedFixture::unsealed(folder, fixture, cluster).await;
    site.answers_calls_as_it_did().await;
    site.cluster.require_equal_hashes().await.unwrap();
    site.cluster.finish().await.unwrap();
}
