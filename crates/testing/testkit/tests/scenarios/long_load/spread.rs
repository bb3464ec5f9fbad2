//! A leader with room gets the uses. Otherwise equal nodes get equal shares, whether there are a few
//! long connections or many short ones. A hedged call is recorded once for each attempt.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use strongroom_client::{
    Client, Config, Token,
    proto::{DecryptRequest, GenerateDataKeyRequest},
};
use strongroom_testkit::{Caller, Cluster, FrontProcess, TestTenant, evidence, wait};

const CALLS: &str = "strongroom_calls_total{code=\"OK\",operation=\"GenerateDataKey\"}";
/// A short delay of the machine counts against a node for a while; then its share is measured
/// again.
const LOOKS: usize = 5;
const PATIENCE: Duration = Duration::from_mins(1);
const SHARE: &str = "strongroom-leader-share";
/// Callers at a time.
const AT_ONCE: usize = 10;

/// Data keys that each node made so far.
async fn made(cluster: &Cluster) -> Vec<f64> {
    let nodes = cluster.nodes().iter();
    let made =
        nodes.map(|node| async { node.metrics().await.unwrap().value(CALLS).unwrap_or(0.0) });
    join_all(made).await
}

/// Runs `work` until each node's share of it is even within a tenth.
async fn is_even(cluster: &Cluster, what: &str, work: impl AsyncFn()) {
    for _ in 0..LOOKS {
        let before = made(cluster).await;
        work().await;
        let parts: Vec<f64> =
            made(cluster).await.iter().zip(&before).map(|(after, before)| after - before).collect();
        let even = parts.iter().sum::<f64>() / parts.len() as f64;
        println!("{what}: {parts:?}");
        if parts.iter().all(|part| (part - even).abs() <= even / 10.0) {
            return;
        }
    }
    panic!("{what}: never within a tenth");
}

/// `calls` data keys, one after the other.
async fn use_key(caller: &Caller, tenant: &TestTenant, calls: usize) {
    for _ in 0..calls {
        caller.data_key(&tenant.key_id, &[]).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_lasting_connections_are_spread_over_the_nodes_as_a_thousand_short_ones() {
    let cluster = Cluster::builder("spread").fixed_ports().set("limits", "prefer_leader", false);
    let cluster = cluster.serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let front = FrontProcess::start(&cluster, 1).await.unwrap();
    let caller = || front.caller().unwrap().with_token(&tenant.user);
    let lasting: Vec<Caller> = (0..AT_ONCE).map(|_| caller()).collect();
    is_even(&cluster, "ten lasting connections", async || {
        join_all(lasting.iter().map(|caller| use_key(caller, &tenant, 100))).await;
    })
    .await;
    is_even(&cluster, "a thousand short connections", async || {
        let one_by_one = (0..AT_ONCE).map(|_| async {
            for _ in 0..100 {
                use_key(&caller(), &tenant, 1).await;
            }
        });
        join_all(one_by_one).await;
    })
    .await;
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn each_attempt_of_a_hedged_decryption_has_a_record_under_the_id_of_its_request() {
    let cluster = Cluster::builder("hedges").fixed_ports().serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let caller = cluster.node(1).caller().with_token(&tenant.user);
    let (blob, plaintext) = caller.data_key(&tenant.key_id, &[]).await.unwrap();
    let addresses: Vec<String> =
        cluster.nodes().iter().map(|node| node.client_address().unwrap().to_string()).collect();
    let config = Config::new(addresses, std::fs::read(cluster.pki().ca_path()).unwrap()).unwrap();
    let config = config.with_token(Token::new(&tenant.user).unwrap());
    let client = Client::new(&config.with_hedged_decrypt(Duration::from_micros(1))).unwrap();
    for _ in 0..50 {
        let request = DecryptRequest { ciphertext_blob: blob.clone(), ..Default::default() };
        assert_eq!(client.decrypt(request).await.unwrap().plaintext, plaintext);
    }
    cluster.wait_caught_up().await.unwrap();
    let auditor = cluster.node(1).caller().with_token(&tenant.auditor);
    let mut attempts: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for event in evidence::all_events(&auditor).await.unwrap() {
        if event.operation == "Decrypt" {
            attempts.entry(event.request_id).or_default().push(event.attempt_id);
        }
    }
    assert_eq!(attempts.len(), 50);
    assert!(attempts.values().any(|attempts| attempts.len() == 2), "{attempts:?}");
    for attempts in attempts.values() {
        assert!(matches!(&attempts[..], [_] | [_, _]) && attempts.first() != attempts.get(1));
    }
    cluster.finish().await.unwrap();
}

/// The share that an answer to `caller` asks for.
async fn asked_share(caller: &Caller, tenant: &TestTenant) -> Option<u8> {
    let request = GenerateDataKeyRequest {
        key_id: tenant.key_id.clone(),
        number_of_bytes: 32,
        ..Default::default()
    };
    let answer = caller.crypto().generate_data_key(request).await.unwrap();
    answer.metadata().get(SHARE).map(|share| share.to_str().unwrap().parse().unwrap())
}

/// Uses the key until the leader makes nine of ten data keys.
async fn goes_to_the_leader(cluster: &Cluster, caller: &Caller, tenant: &TestTenant) {
    wait::until("the leader gets the uses", PATIENCE, || async {
        let leader = cluster.leader().await?;
        let before = leader.metrics().await?.value(CALLS).unwrap_or(0.0);
        use_key(caller, tenant, 50).await;
        let made = leader.metrics().await?.value(CALLS).unwrap_or(0.0) - before;
        anyhow::ensure!(made >= 45.0, "{made} of 50");
        Ok(())
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn uses_follow_a_leader_with_room_and_changes_stay_spread() {
    let cluster = Cluster::builder("leader-share").fixed_ports().serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let front = FrontProcess::start(&cluster, 1).await.unwrap();
    let user = front.caller().unwrap().with_token(&tenant.user);
    goes_to_the_leader(&cluster, &user, &tenant).await;
    assert_eq!(asked_share(&user, &tenant).await, None, "a front is no leader");
    let follower = cluster.follower().await.unwrap();
    assert_eq!(asked_share(&follower.caller().with_token(&tenant.user), &tenant).await, None);

    let administrator = front.caller().unwrap().with_token(&tenant.administrator);
    let series = CALLS.replace("GenerateDataKey", "CreateKey");
    wait::until("a follower gets changes", PATIENCE, || async {
        administrator.create_key("").await?;
        let created = follower.metrics().await?.value(&series).unwrap_or(0.0);
        anyhow::ensure!(created >= 20.0, "{created} keys");
        Ok(())
    })
    .await
    .unwrap();

    cluster.leader().await.unwrap().stop(PATIENCE).await.unwrap();
    goes_to_the_leader(&cluster, &user, &tenant).await;
    cluster.finish().await.unwrap();
}

/// At one node, a caller would get a third of the calls that it has at three.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_limits_rates_asks_for_no_uses() {
    let cluster = Cluster::builder("no-share").nodes(1).set("limits", "rates", vec!["Decrypt=10"]);
    let cluster = cluster.serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let user = cluster.node(1).caller().with_token(&tenant.user);
    let end = std::time::Instant::now() + Duration::from_secs(1);
    while std::time::Instant::now() < end {
        assert_eq!(asked_share(&user, &tenant).await, None);
    }
    cluster.finish().await.unwrap();
}
