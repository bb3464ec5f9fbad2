//! Many keys become due for rotation at the same time, and the node that rotates them is killed.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use strongroom_testkit::{
    Caller, Cluster, ExplainFailure as _, SkewedClock, evidence, load::LoadGenerator,
    rounds::rounds, skip, wait,
};
use strongroom_wire::v1::{EnableKeyRotationRequest, EventFilter, NodeStatusRequest};
use tokio::task::JoinSet;

/// Keys for each round.
const KEYS: usize = 250;
/// Callers that make them, on each node.
const TOGETHER: usize = 8;
const CALLERS: usize = 8;
const PATIENCE: Duration = Duration::from_mins(3);
const RECOVERY: Duration = Duration::from_mins(1);
const DAY_SECONDS: i64 = 86_400;
/// Days between rotations, and days that pass.
const PERIOD: u32 = 90;
const PASSED: i64 = 100;

/// Creates keys with automatic rotation, until there are enough.
async fn make_keys(administrator: Caller, left: Arc<AtomicUsize>) -> Vec<String> {
    let mut keys = Vec::new();
    while left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok()
    {
        let key_id = administrator.create_key("to be rotated").await.explain("a key").unwrap();
        let request =
            EnableKeyRotationRequest { key_id: key_id.clone(), rotation_period_in_days: PERIOD };
        administrator.keys().enable_key_rotation(request).await.explain("its rotation").unwrap();
        keys.push(key_id);
    }
    keys
}

/// Tasks that are due according to a node, and when the next one is.
async fn backlog(caller: &Caller) -> anyhow::Result<(u64, u64)> {
    let status = caller.cluster().node_status(NodeStatusRequest {}).await.explain("NodeStatus")?;
    let status = status.into_inner();
    Ok((status.tasks_due, status.next_task_due_ms))
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_that_come_due_together_are_rotated_once_each_through_kills_and_calls_go_on() {
    let folder = tempfile::tempdir().unwrap();
    let mut builder = Cluster::builder("scheduled-work").snapshot_every(500, 100);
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
    let cluster = builder.serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let left = Arc::new(AtomicUsize::new(KEYS * rounds(4)));
    let mut making = JoinSet::new();
    for administrator in cluster.callers(&tenant.administrator) {
        for _ in 0..TOGETHER {
            making.spawn(make_keys(administrator.clone(), Arc::clone(&left)));
        }
    }
    let keys: Vec<String> = making.join_all().await.into_iter().flatten().collect();
    let (due, next) = backlog(&cluster.node(1).caller()).await.unwrap();
    assert_eq!(due, 0, "next at {next}");

    // All tasks become due, and the node that starts with them is killed.
    let load = LoadGenerator::start(&cluster, &tenant, CALLERS);
    load.wait_for_results(100, RECOVERY).await.unwrap();
    clocks.iter().for_each(|clock| clock.set(PASSED * DAY_SECONDS).unwrap());
    cluster.accept_time().await.unwrap();
    let began = Instant::now();
    for _ in 0..2 {
        let leader = cluster.leader().await.unwrap();
        leader.kill().unwrap();
        load.wait_for_results(50, RECOVERY).await.unwrap();
        cluster.restart_and_unseal(&leader).await.unwrap();
    }
    let auditor = cluster.node(2).caller().with_token(&tenant.auditor);
    let filter = EventFilter { operations: vec!["RotateKey".to_owned()], ..Default::default() };
    wait::until("all keys are rotated", PATIENCE, || async {
        let events = evidence::events(&auditor, filter.clone()).await?;
        anyhow::ensure!(events.len() >= keys.len(), "{} of {}", events.len(), keys.len());
        Ok(())
    })
    .await
    .unwrap();
    let took = began.elapsed();
    load.wait_for_results(100, RECOVERY).await.unwrap();
    let history = load.stop().await.unwrap();

    // No task is left to be done again.
    for node in cluster.nodes() {
        wait::until("nothing is due", PATIENCE, || async {
            let (due, next) = backlog(&node.caller()).await?;
            let now = node.status().await?.cluster_time_ms;
            anyhow::ensure!(due == 0 && next > now, "{due} since {next}, at {now}");
            Ok(())
        })
        .await
        .unwrap();
    }
    cluster.wait_caught_up().await.unwrap();
    cluster.require_equal_hashes().await.unwrap();
    let mut rotated = BTreeMap::<String, Vec<u32>>::new();
    for event in evidence::events(&auditor, filter).await.unwrap() {
        rotated.entry(event.key_id).or_default().push(event.key_version);
    }
    assert_eq!(rotated.len(), keys.len());
    assert!(keys.iter().all(|key| rotated[key] == [2]), "{rotated:?}");
    let calls = history.longest_pause();
    println!("{} keys in {took:?}, failures {:?}, {calls:?}", keys.len(), history.failures());
    cluster.finish().await.unwrap();
}
