//! The sealed material of a deleted key is in no file of any node.

use std::time::Duration;

use strongroom_state::StateTable;
use strongroom_testkit::{
    Caller, Cluster, ExplainFailure as _, SkewedClock, StatusExt as _,
    scan::{Canary, CanaryScanner},
    skip, wait,
};
use strongroom_wire::v1::{
    DescribeKeyRequest, EraseDeletedRequest, EventFilter, ListEventsRequest,
    RotateKeyOnDemandRequest, ScheduleKeyDeletionRequest,
};

use crate::disk::Disk;

const PATIENCE: Duration = Duration::from_mins(3);
const DAY_SECONDS: i64 = 86_400;
/// The table of key materials (crate `model`).
const MATERIALS: u8 = 2;

/// The sealed rows of a key's material, as stored on the disk of a stopped node.
pub(crate) fn sealed_material(disk: &Disk, key_id: &str) -> Vec<Canary> {
    let id: uuid::Uuid = key_id.parse().unwrap();
    let begin = [&[MATERIALS], id.as_bytes().as_slice()].concat();
    let rows = disk.entries(StateTable::Rows).unwrap();
    let own = rows.iter().filter(|(key, _)| key.starts_with(&begin));
    // The bytes before the seal are the row's revision.
    own.map(|(_, value)| Canary::new("sealed material", &value[8..])).collect()
}

/// When a key is to be deleted, Unix milliseconds.
async fn deletion_date(caller: &Caller, key_id: &str) -> anyhow::Result<u64> {
    let request = DescribeKeyRequest { key_id: key_id.to_owned() };
    let described = caller.keys().describe_key(request).await?.into_inner();
    Ok(described.key_metadata.unwrap_or_default().deletion_date_ms)
}

/// Stops every node, and counts the matches in the files of each.
async fn found(cluster: &Cluster, scanner: &CanaryScanner) -> Vec<usize> {
    for node in cluster.nodes() {
        node.stop(PATIENCE).await.unwrap();
    }
    let look = |node: &std::sync::Arc<strongroom_testkit::Node>| {
        scanner.folder(node.data_dir()).unwrap().0.len()
    };
    let found = cluster.nodes().iter().map(look).collect();
    for node in cluster.nodes() {
        node.start().await.unwrap();
    }
    for node in cluster.nodes() {
        node.unseal(cluster.init_secrets().threshold_shares()).await.unwrap();
    }
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sealed_material_of_a_deleted_key_leaves_every_file() {
    let folder = tempfile::tempdir().unwrap();
    let mut builder = Cluster::builder("deleted-material");
    let mut clocks = Vec::new();
    for node in 1..=3 {
        let clock = SkewedClock::create(folder.path().join(format!("clock-{node}"))).unwrap();
        let Some(clock) = clock else {
            skip("libfaketime is not installed");
            return;
        };
        for (name, value) in clock.environment() {
            builder = builder.environment(node, name, value);
        }
        clocks.push(clock);
    }
    let cluster = builder.snapshot_every(50, 20).serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let administrator = || cluster.administrator(cluster.node(1));
    let user = cluster.node(2).caller().with_token(&tenant.user);
    let key_id = administrator().create_key("to be deleted").await.unwrap();
    for _ in 0..3 {
        user.encrypt(&key_id, b"lost with its key", &[]).await.unwrap();
        let request = RotateKeyOnDemandRequest { key_id: key_id.clone() };
        administrator().keys().rotate_key_on_demand(request).await.unwrap();
    }
    let kept = user.encrypt(&tenant.key_id, b"kept", &[]).await.unwrap();

    cluster.wait_caught_up().await.unwrap();
    cluster.node(3).stop(PATIENCE).await.unwrap();
    let disk = Disk::open(cluster.node(3), cluster.pki()).unwrap();
    let canaries = sealed_material(&disk, &key_id);
    drop(disk);
    assert_eq!(canaries.len(), 4, "one for each version");
    cluster.node(3).start().await.unwrap();
    cluster.node(3).unseal(cluster.init_secrets().threshold_shares()).await.unwrap();
    let scanner = CanaryScanner::new(&canaries);
    let alive = found(&cluster, &scanner).await;
    assert!(alive.iter().all(|found| *found >= canaries.len()), "the scan is blind: {alive:?}");

    let request = ScheduleKeyDeletionRequest {
        key_id: key_id.clone(),
        pending_window_in_days: 7,
        ..<_>::default()
    };
    let scheduled = administrator().keys().schedule_key_deletion(request).await;
    let scheduled = scheduled.explain("ScheduleKeyDeletion").unwrap().into_inner();
    assert_eq!(scheduled.key_last_usage.as_ref().unwrap().operation, "Encrypt");
    let waiting = found(&cluster, &scanner).await;
    assert!(waiting.iter().all(|found| *found >= canaries.len()), "{waiting:?}");
    // A week passes, by the clocks of all members, and the deletion could not be announced.
    for clock in &clocks {
        clock.set(8 * DAY_SECONDS).unwrap();
    }
    cluster.accept_time().await.unwrap();
    let announced = wait::until("the deletion is announced", PATIENCE, || async {
        let date = deletion_date(&administrator(), &key_id).await?;
        anyhow::ensure!(date > scheduled.deletion_date_ms, "{date}");
        Ok(date)
    })
    .await
    .unwrap();
    let day_ms = u64::try_from(DAY_SECONDS * 1000).unwrap();
    assert!(announced > scheduled.deletion_date_ms + day_ms, "a whole day is left");
    // It passes, too.
    for clock in &clocks {
        clock.set(9 * DAY_SECONDS + 600).unwrap();
    }
    cluster.accept_time().await.unwrap();

    wait::until("the key is deleted", PATIENCE, || async {
        match administrator().key_state(&key_id).await {
            Err(status) if status.reason() == "KEY_NOT_FOUND" => Ok(()),
            other => anyhow::bail!("{other:?}"),
        }
    })
    .await
    .unwrap();
    // Log entries after the deletion are erased too: they may contain the material.
    let user = cluster.node(2).caller().with_token(&tenant.user);
    user.encrypt(&tenant.key_id, b"behind the deletion", &[]).await.unwrap();
    // Requested on one node; the others do it by themselves.
    let erased = administrator().with_deadline(Duration::from_mins(1)).cluster();
    let erased = { erased }.erase_deleted(EraseDeletedRequest {}).await;
    let erased = erased.explain("EraseDeleted").unwrap().into_inner().erased_index;
    assert!(erased > 0);
    assert!(cluster.node(1).status().await.unwrap().raft.purged_index > Some(erased));
    for node in cluster.nodes() {
        wait::until("nothing is left in the files", PATIENCE, || async {
            let (found, files) = scanner.folder(node.data_dir())?;
            anyhow::ensure!(found.is_empty() && files > 10, "node {}: {found:?}", node.id);
            Ok(())
        })
        .await
        .unwrap();
    }
    assert_eq!(found(&cluster, &scanner).await, [0, 0, 0]);

    let user = cluster.node(2).caller().with_token(&tenant.user);
    assert_eq!(user.decrypt(&kept, &[]).await.unwrap(), b"kept");
    let operations = ["AnnounceKeyDeletion", "DeleteKey"].map(str::to_owned).to_vec();
    let filter = EventFilter { operations, ..Default::default() };
    let request = ListEventsRequest { filter: Some(filter), ..Default::default() };
    let events = administrator().audit().list_events(request).await.unwrap().into_inner().events;
    assert_eq!(
        events.iter().map(|event| event.key_id.as_str()).collect::<Vec<_>>(),
        [key_id.as_str(); 2]
    );
    cluster.finish().await.unwrap();
}
