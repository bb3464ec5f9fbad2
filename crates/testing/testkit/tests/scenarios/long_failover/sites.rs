//! Nodes that are far apart.

use std::time::{Duration, Instant};

use strongroom_testkit::{Cluster, LinkState, fixture::CliRunner, load::LoadGenerator, wait};
use strongroom_wire::v1::WhoAmIRequest;

const PATIENCE: Duration = Duration::from_mins(1);

fn set_round_trip(cluster: &Cluster, ms: u64) {
    cluster.set_all_links(LinkState::Distant(Duration::from_millis(ms))).unwrap();
}

async fn wait_until_it_leads(cluster: &Cluster, node: u64) {
    let leads = || async {
        anyhow::ensure!(cluster.leader().await?.id == node);
        Ok(())
    };
    wait::until("the preferred node leads", PATIENCE, leads).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn distant_nodes_keep_their_leader_show_their_round_trips_and_warn_of_longer_ones() {
    let cluster = Cluster::builder("distant").serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let term = cluster.leader().await.unwrap().status().await.unwrap().raft.term;
    set_round_trip(&cluster, 300);
    // Only heartbeats keep the leader of an idle cluster. Nothing must happen for eight leases.
    tokio::time::sleep(Duration::from_secs(8)).await;
    let load = LoadGenerator::start(&cluster, &tenant, 6);
    for caller in cluster.callers(&tenant.user) {
        caller.access().who_am_i(WhoAmIRequest {}).await.unwrap();
    }
    load.wait_for_results(30, PATIENCE).await.unwrap();
    assert_eq!(load.stop().await.unwrap().failures(), [].into());
    let node = cluster.node(1);
    assert_eq!(node.status().await.unwrap().raft.term, term);

    let seconds =
        node.metrics().await.unwrap().value("strongroom_peer_round_trip_seconds{node_id=\"2\"}");
    assert!((0.24..0.6).contains(&seconds.unwrap()), "{seconds:?}");
    let shell = CliRunner::new(&cluster, &tenant.administrator);
    shell.expect_output("status", 0, " ms to node 2");
    node.wait_warning("slow_link", false).await.unwrap();
    set_round_trip(&cluster, 450);
    node.wait_warning("slow_link", true).await.unwrap();
    shell.expect_output("status", 0, "set raft.election_min_ms = ");
    set_round_trip(&cluster, 300);
    node.wait_warning("slow_link", false).await.unwrap();

    let follower = cluster.follower().await.unwrap().client_address().unwrap();
    shell.with_env([("STRONGROOM_ADDRESS", follower.to_string())]).expect_output(
        "seal --all",
        0,
        "No member can use a key",
    );
    cluster.heal().unwrap();
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_returns_to_a_preferred_node_once_it_is_unsealed() {
    let builder = Cluster::builder("preferred").set_on(2, "raft", "preferred_leader", true);
    let cluster = builder.serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    wait_until_it_leads(&cluster, 2).await;

    set_round_trip(&cluster, 300);
    cluster.node(2).kill().unwrap();
    let leader = cluster.leader().await.unwrap();
    let handovers = || leader.log().unwrap().matches("to a preferred member").count();
    let before = handovers();
    cluster.node(2).start().await.unwrap();
    // Longer than a leader watches a member before it hands over.
    tokio::time::sleep(Duration::from_secs(18)).await;
    assert_eq!(handovers(), before);

    cluster.unseal(cluster.node(2)).await.unwrap();
    let load = LoadGenerator::start(&cluster, &tenant, 6);
    wait_until_it_leads(&cluster, 2).await;
    load.wait_for_results(20, PATIENCE).await.unwrap();
    assert_eq!(load.stop().await.unwrap().failures(), [].into());
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_does_not_wait_for_a_leader_that_was_replaced() {
    let cluster = Cluster::builder("replaced").serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let follower = cluster.follower().await.unwrap();
    let caller = follower.caller().with_token(&tenant.user);
    let read = async || {
        let began = Instant::now();
        caller.access().who_am_i(WhoAmIRequest {}).await.unwrap();
        began.elapsed()
    };
    read().await;
    // The leader still reaches the follower, but gets none of its calls.
    cluster.set_link(follower.id, leader.id, LinkState::Stalled).unwrap();
    let hand_over = async {
        // Lets the read reach the stalled link. No state shows that it waits there.
        tokio::time::sleep(Duration::from_millis(100)).await;
        leader.stop(PATIENCE).await.unwrap();
    };
    let (waited, ()) = tokio::join!(read(), hand_over);
    assert!((100..1500).contains(&waited.as_millis()), "{waited:?}");
    cluster.heal().unwrap();
    cluster.restart_and_unseal(&leader).await.unwrap();
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_at_a_distant_leader_does_not_wait_for_the_one_before_it() {
    const ROUND_TRIP: Duration = Duration::from_millis(300);
    let cluster = Cluster::builder("overlap").serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    cluster.set_all_links(LinkState::Distant(ROUND_TRIP)).unwrap();
    for is_read in [false, true] {
        let overlaps = || async {
            let caller = cluster.leader().await?.caller().with_token(&tenant.user);
            let call_after = async |delay| {
                tokio::time::sleep(delay).await;
                if is_read {
                    caller.access().who_am_i(WhoAmIRequest {}).await?;
                } else {
                    caller.data_key(&tenant.key_id, &[]).await?;
                }
                anyhow::Ok(())
            };
            // One after the other, some of these calls would take 1.75 round trips. A busy machine
            // only makes them slower, so one quick series proves that they overlap.
            let series = (0..12).map(async |number| {
                let delay = ROUND_TRIP * number / 4;
                let began = Instant::now() + delay;
                call_after(delay).await.map(|()| began.elapsed())
            });
            let slowest = futures::future::try_join_all(series).await?.into_iter().max();
            anyhow::ensure!(slowest < Some(ROUND_TRIP.mul_f64(1.45)), "{slowest:?}");
            Ok(())
        };
        wait::until("calls overlap", 2 * PATIENCE, overlaps).await.unwrap();
    }
    cluster.heal().unwrap();
    cluster.finish().await.unwrap();
}
