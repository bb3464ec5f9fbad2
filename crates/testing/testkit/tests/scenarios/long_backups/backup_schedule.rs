//! The cluster creates backups by itself, whoever leads, and deletes only its own.

use std::{sync::Arc, time::Duration};

use anyhow::ensure;
use strongroom_testkit::{
    Caller, Cluster, ExplainFailure as _, FakeObjectStore, Node, ObjectStoreFault, StatusExt as _,
    TestIdentity, faults::files_under, wait,
};
use strongroom_wire::v1::{
    self, BackupSchedule, GetBackupScheduleRequest, GetBackupScheduleResponse, ListEventsRequest,
    RemoveBackupScheduleRequest, SetBackupScheduleRequest, backup_client::BackupClient,
};
use tonic::Status;

use crate::backups::restore;

const PATIENCE: Duration = Duration::from_mins(1);
const SECRET: &str = "canary-of-the-store";

fn schedule(store: &FakeObjectStore, prefix: &str, keep: u32) -> BackupSchedule {
    let object_store = v1::ObjectStore {
        endpoint: store.endpoint(),
        access_key_id: FakeObjectStore::ACCESS_KEY_ID.to_owned(),
        secret_access_key: SECRET.to_owned(),
        ..Default::default()
    };
    BackupSchedule {
        every_hours: 24,
        keep,
        destination: format!("s3://bucket/{prefix}"),
        object_store: Some(object_store),
        continuous: Some(false),
        ..BackupSchedule::default()
    }
}

async fn set(caller: &Caller, schedule: BackupSchedule) -> Result<(), Status> {
    let request = SetBackupScheduleRequest { schedule: Some(schedule), ..<_>::default() };
    BackupClient::new(caller.channel()).set_backup_schedule(request).await.map(drop)
}

async fn get(caller: &Caller) -> Result<GetBackupScheduleResponse, Status> {
    let mut client = BackupClient::new(caller.channel());
    Ok(client.get_backup_schedule(GetBackupScheduleRequest::default()).await?.into_inner())
}

/// Waits until the latest good backup is at `prefix`; returns its object.
async fn good(caller: &Caller, store: &FakeObjectStore, prefix: &str) -> String {
    let object = wait::until("a scheduled backup is good", PATIENCE, || async {
        let backups = get(caller).await.explain("the schedule")?.backups.unwrap_or_default();
        ensure!(backups.last_ms > 0 && backups.failures == 0, "{backups:?}");
        Ok(format!("bucket/{prefix}/{}", backups.last_name))
    });
    let object = object.await.unwrap();
    assert!(store.object(&object).is_some(), "{object}");
    object
}

async fn metric(nodes: &[Arc<Node>], name: &str, wanted: impl Fn(f64) -> bool) {
    for node in nodes {
        let what = format!("node {} reports {name}", node.id);
        let reported = wait::until(&what, PATIENCE, || async {
            let value = node.metrics().await?.value(name);
            ensure!(value.is_some_and(&wanted), "{value:?}");
            Ok(())
        });
        reported.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_backs_up_and_after_a_failure_the_next_one_does() {
    let store = FakeObjectStore::start().await.unwrap();
    let cluster = Cluster::builder("scheduled").set("backup", "allow_http", true);
    let cluster = cluster.serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let administrator = cluster.administrator(&cluster.follower().await.unwrap());
    for other in [&tenant.user, &tenant.auditor] {
        let caller = cluster.node(1).caller().with_token(other);
        let refused = set(&caller, schedule(&store, "a", 1)).await.unwrap_err();
        assert_eq!(refused.reason(), "ACCESS_DENIED");
    }
    let outside = BackupSchedule {
        destination: "/etc".to_owned(),
        object_store: None,
        ..schedule(&store, "a", 1)
    };
    assert_eq!(set(&administrator, outside).await.unwrap_err().reason(), "BACKUP_PLACE_REFUSED");

    store.put("bucket/a/strongroom-scheduled-notes.srb", "not a backup");
    set(&administrator, schedule(&store, "a", 1)).await.explain("a schedule").unwrap();
    let first = good(&administrator, &store, "a").await;
    metric(cluster.nodes(), "strongroom_backup_last_timestamp_seconds", |time| time > 1e9).await;
    let shown = get(&cluster.node(1).caller().with_token(&tenant.auditor)).await.unwrap();
    let shown = shown.schedule.unwrap().object_store.unwrap();
    assert_eq!(shown.access_key_id, FakeObjectStore::ACCESS_KEY_ID);
    assert_eq!(shown.secret_access_key, "");

    store.set_fault(Some(ObjectStoreFault::Refuses));
    set(&administrator, schedule(&store, "b", 1)).await.explain("a schedule").unwrap();
    metric(cluster.nodes(), "strongroom_backup_failures", |failures| failures >= 1.0).await;
    let problem = get(&administrator).await.unwrap().backups.unwrap().problem;
    assert!(problem.contains("the access key has no right"), "{problem}");
    let leader = cluster.leader().await.unwrap();
    leader.kill().unwrap();
    store.set_fault(None);
    let next = cluster.leader().await.unwrap();
    let administrator = cluster.administrator(&next);
    good(&administrator, &store, "b").await;
    cluster.restart_and_unseal(&leader).await.unwrap();

    // Back at the first place: the earlier backup there is one too many.
    set(&administrator, schedule(&store, "a", 1)).await.explain("a schedule").unwrap();
    let second = good(&administrator, &store, "a").await;
    assert_ne!(first, second);
    let names = store.names();
    assert!(!names.contains(&first) && names.contains(&second), "{names:?}");
    assert!(names.contains(&"bucket/a/strongroom-scheduled-notes.srb".to_owned()), "{names:?}");

    recorded(&cluster.node(1).caller().with_token(&tenant.auditor)).await;
    let mut client = BackupClient::new(administrator.channel());
    client.remove_backup_schedule(RemoveBackupScheduleRequest {}).await.unwrap();
    assert_eq!(get(&administrator).await.unwrap(), GetBackupScheduleResponse::default());
    for node in cluster.nodes() {
        let files = files_under(node.folder()).unwrap();
        assert!(!files.is_empty());
        for file in files {
            let bytes = std::fs::read(&file).unwrap_or_default();
            let found = bytes.windows(SECRET.len()).any(|part| part == SECRET.as_bytes());
            assert!(!found, "the secret key of the store is in {}", file.display());
        }
    }
    cluster.finish().await.unwrap();
}

/// Each attempt is an event, and failed ones say so.
async fn recorded(auditor: &Caller) {
    let request = ListEventsRequest { limit: 1000, ..Default::default() };
    let events = auditor.audit().list_events(request).await.explain("events").unwrap();
    let runs = events.into_inner().events.into_iter();
    let runs: Vec<_> = runs.filter(|event| event.operation == "RunBackupSchedule").collect();
    assert_eq!(runs.iter().filter(|event| event.reason.is_empty()).count(), 3);
    assert!(runs.iter().any(|event| event.reason == "BACKUP_FAILED"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_the_cluster_leaves_the_backups_of_the_original_alone() {
    let store = FakeObjectStore::start().await.unwrap();
    let builder = |name| Cluster::builder(name).nodes(1).set("backup", "allow_http", true);
    let old = builder("original").serving().await.unwrap();
    let (id, ceremony) = (old.pki().cluster(), old.init_secrets());
    let administrator = old.administrator(old.node(1));
    set(&administrator, schedule(&store, "a", 1)).await.explain("a schedule").unwrap();
    let first = good(&administrator, &store, "a").await;
    old.finish().await.unwrap();
    let originals = store.names();

    let new = builder("copy").cluster(id).start().await.unwrap();
    let operator = new.node(1).caller_as(TestIdentity::Operator).unwrap();
    restore(&operator, &store.object(&first).unwrap(), false).await.explain("a restore").unwrap();
    new.remember_init_secrets(ceremony);
    new.unseal_all().await.unwrap();
    let administrator = new.administrator(new.node(1));
    let rests = get(&administrator).await.explain("the schedule").unwrap();
    assert_eq!(rests.backups.unwrap().next_ms, 0);
    metric(new.nodes(), "strongroom_backup_due_timestamp_seconds", |due| due > 1e9).await;
    assert_eq!(store.names(), originals);

    set(&administrator, schedule(&store, "a", 1)).await.explain("a schedule").unwrap();
    let second = good(&administrator, &store, "a").await;
    let names = Vec::from_iter(store.names().into_iter().filter(|name| name.contains(".srb")));
    assert_eq!(names.len(), 2, "{names:?}");
    assert!(names.contains(&first) && names.contains(&second), "{names:?}");
    new.finish().await.unwrap();
}
