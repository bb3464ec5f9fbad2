//! A service requests its key from all nodes, again and again, while leaders are killed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use strongroom_base::limits;
use strongroom_testkit::{
    CallFailure, Caller, Cluster, ExplainFailure as _, StatusExt as _, evidence, rounds::rounds,
    wait,
};
use strongroom_wire::v1::{
    DisableKeyRequest, GetServiceKeyRequest, GetServiceKeyResponse, KeyFilter, ListKeysRequest,
};
use tokio::{sync::watch, task::JoinSet};

/// Callers on each node.
const TOGETHER: usize = 3;
const PATIENCE: Duration = Duration::from_mins(1);
/// Pause after a failure, so that a stopped node isn't called continuously.
const BACKOFF: Duration = Duration::from_millis(20);

/// Keys that callers were given, by service.
type Given = Arc<Mutex<BTreeMap<String, BTreeSet<String>>>>;

async fn ask(caller: &Caller, service: &str) -> Result<GetServiceKeyResponse, CallFailure> {
    let request = GetServiceKeyRequest { service: service.to_owned() };
    let answer = caller.keys().get_service_key(request).await;
    answer.map(tonic::Response::into_inner).map_err(|status| status.failure())
}

/// Requests the key of the newest service, until there is none.
async fn ask_always(caller: Caller, mut newest: watch::Receiver<String>, given: Given) {
    loop {
        let service = newest.borrow_and_update().clone();
        if service.is_empty() {
            return;
        }
        match ask(&caller, &service).await {
            Ok(answer) => {
                let key = answer.key_metadata.unwrap().key_id;
                given.lock().entry(service).or_default().insert(key);
            }
            Err(failure) => {
                // Calls may fail only because nodes are stopped or have no leader.
                const REFUSED: [&str; 4] = ["INTERNAL", "LIMIT_EXCEEDED", "KEY_NOT_FOUND", ""];
                assert!(!REFUSED.contains(&failure.reason.as_str()), "{failure:?}");
                tokio::time::sleep(BACKOFF).await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_gets_one_key_from_all_nodes_through_kills_of_the_leader() {
    let cluster = Cluster::builder("service-keys").serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let services: Vec<String> = (0..rounds(4).min(limits::SERVICE_KEYS_OF_PRINCIPAL_MAX))
        .map(|round| format!("gateway-{round}"))
        .collect();
    let (given, newest) = (Given::default(), watch::Sender::new(services[0].clone()));
    let mut callers = JoinSet::new();
    for caller in cluster.callers(&tenant.user) {
        for _ in 0..TOGETHER {
            let (newest, given) = (newest.subscribe(), Arc::clone(&given));
            callers.spawn(ask_always(caller.clone(), newest, given));
        }
    }
    for service in &services {
        // The leader is killed while the first requests for this key arrive.
        newest.send_replace(service.clone());
        let leader = cluster.leader().await.unwrap();
        leader.kill().unwrap();
        wait::until("somebody is given the key", PATIENCE, || async {
            anyhow::ensure!(given.lock().contains_key(service), "{service}: nobody yet");
            Ok(())
        })
        .await
        .unwrap();
        cluster.restart_and_unseal(&leader).await.unwrap();
    }
    newest.send_replace(String::new());
    while let Some(ended) = callers.join_next().await {
        ended.unwrap();
    }

    cluster.wait_caught_up().await.unwrap();
    cluster.require_equal_hashes().await.unwrap();
    let given = given.lock().clone();
    assert_eq!(given.len(), services.len());
    for (service, keys) in &given {
        assert_eq!(keys.len(), 1, "{service}: {keys:?}");
        for caller in cluster.callers(&tenant.user) {
            let answer = ask(&caller, service).await.unwrap();
            assert_eq!(answer.alias_name, format!("alias/strongroom/{service}"));
            let key = answer.key_metadata.unwrap();
            assert!(keys.contains(&key.key_id), "{service}: {}", key.key_id);
            assert_eq!(key.key_manager, "AWS");
            let blob = caller.encrypt(&answer.alias_name, b"kept", &[]).await;
            let opened = caller.decrypt(&blob.explain("by the alias").unwrap(), &[]).await;
            assert_eq!(opened.explain("what the service kept").unwrap(), b"kept");
        }
    }
    look_from_outside(&cluster, &tenant.auditor, &tenant.administrator, &given).await;
    cluster.finish().await.unwrap();
}

/// No keys were created except those that were returned, and callers can't manage them.
async fn look_from_outside(
    cluster: &Cluster,
    auditor: &str,
    administrator: &str,
    given: &BTreeMap<String, BTreeSet<String>>,
) {
    let given: BTreeSet<&String> = given.values().flatten().collect();
    let auditor = cluster.node(1).caller().with_token(auditor);
    let filter = KeyFilter { alias_name: "alias/strongroom/".to_owned(), ..Default::default() };
    let request = ListKeysRequest { filter: Some(filter), ..Default::default() };
    let listed = auditor.keys().list_keys(request).await.explain("ListKeys").unwrap().into_inner();
    assert_eq!(listed.keys.iter().map(|key| &key.key_id).collect::<BTreeSet<_>>(), given);
    let events = evidence::all_events(&auditor).await.unwrap();
    let made = events.iter().filter(|event| event.operation == "CreateServiceKey");
    assert_eq!(made.count(), given.len());
    for key_id in given {
        let administrator = cluster.node(1).caller().with_token(administrator);
        let request = DisableKeyRequest { key_id: key_id.clone() };
        let refused = administrator.keys().disable_key(request).await.unwrap_err().failure();
        assert_eq!(refused.reason, "KEY_MANAGED_BY_SERVICE");
    }
}
