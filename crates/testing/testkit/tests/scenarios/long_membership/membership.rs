//! Nodes join, take each other's place and leave, while callers see nothing of it.

use std::{sync::Arc, time::Duration};

use strongroom_testkit::{
    Caller, Cluster, ExplainFailure as _, FrontProcess, LinkState, Node, Status, StatusExt as _,
    fixture::CliRunner, free_address, load::LoadGenerator, rounds::rounds, wait,
};
use strongroom_wire::v1::{AddMemberRequest, ListMembersRequest, Member, RemoveMemberRequest};

use crate::long_no_failed_calls::Callers;

const PATIENCE: Duration = Duration::from_mins(1);

/// An administrator at the leader. A leader that was just restarted is sealed, and hands over.
async fn administrator(cluster: &Cluster) -> anyhow::Result<Caller> {
    let leader = cluster.leader().await?;
    Ok(cluster.administrator(&leader))
}

async fn members(cluster: &Cluster) -> anyhow::Result<Vec<Member>> {
    let administrator = administrator(cluster).await?;
    let listed = administrator.cluster().list_members(ListMembersRequest {}).await;
    Ok(listed.explain("ListMembers")?.into_inner().members)
}

/// Waits until exactly these nodes are members, all with a vote.
pub(crate) async fn has(cluster: &Cluster, ids: &[u64]) {
    wait::until(&format!("{ids:?} are the members"), PATIENCE, || async {
        let members = members(cluster).await?;
        let voters: Vec<u64> = members.iter().filter(|it| it.voter).map(|it| it.node_id).collect();
        anyhow::ensure!(voters == ids && members.len() == ids.len(), "{members:?}");
        Ok(())
    })
    .await
    .unwrap();
    cluster.set_member_count(ids.len() as u64);
}

/// Lets a node join, or take the place of `old` if that is not 0; starts and unseals it.
pub(crate) async fn add(cluster: &Cluster, new: &Arc<Node>, old: u64) {
    let request = AddMemberRequest { node_id: new.id, replaces: old };
    // Repeated after a lost answer, and once more: a repeat changes nothing.
    for _ in 0..2 {
        wait::until("a member is added", PATIENCE, || async {
            let administrator = administrator(cluster).await?;
            administrator.cluster().add_member(request).await.explain("AddMember")?;
            Ok(())
        })
        .await
        .unwrap();
    }
    new.start().await.unwrap();
    new.wait_seal("sealed").await.unwrap();
    cluster.unseal(new).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_grows_and_every_member_is_replaced_without_a_failed_call() {
    let builder = Cluster::builder("membership").nodes(1).spares(7).fixed_ports();
    let cluster = builder.serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let front = FrontProcess::start(&cluster, 1).await.unwrap();
    let callers = Callers::start(&cluster, &tenant, &[front.address().to_string()]);
    callers.progress(100).await;
    // From one to three.
    add(&cluster, cluster.node(2), 0).await;
    has(&cluster, &[1, 2]).await;
    add(&cluster, cluster.node(3), 0).await;
    has(&cluster, &[1, 2, 3]).await;
    callers.progress(100).await;
    // Each of the three is replaced, the leader among them.
    for (old, new, left) in [(1, 4, [2, 3, 4]), (2, 5, [3, 4, 5]), (3, 6, [4, 5, 6])] {
        add(&cluster, cluster.node(new), old).await;
        has(&cluster, &left).await;
        callers.progress(100).await;
        cluster.node(old).stop(PATIENCE).await.unwrap();
    }
    // From three to five.
    for new in [7, 8] {
        add(&cluster, cluster.node(new), 0).await;
    }
    has(&cluster, &[4, 5, 6, 7, 8]).await;
    callers.progress(100).await;
    callers.finish("while members come and go").await;
    cluster.wait_caught_up().await.unwrap();
    cluster.require_equal_hashes().await.unwrap();
    front.stop(PATIENCE).await.unwrap();
    cluster.finish().await.unwrap();
}

/// It knows neither the new members nor their addresses; they prove to it that they are members.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_away_while_all_others_were_replaced_comes_back() {
    let cluster = Cluster::builder("away").spares(2).serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let away = cluster.node(3);
    away.stop(PATIENCE).await.unwrap();
    for (old, new, left) in [(1, 4, [2, 3, 4]), (2, 5, [3, 4, 5])] {
        add(&cluster, cluster.node(new), old).await;
        has(&cluster, &left).await;
        cluster.node(old).stop(PATIENCE).await.unwrap();
    }
    let load = LoadGenerator::start(&cluster, &tenant, 4);
    load.wait_for_results(100, PATIENCE).await.unwrap();
    let history = load.stop().await.unwrap();
    cluster.restart_and_unseal(away).await.unwrap();
    cluster.wait_caught_up().await.unwrap();
    cluster.require_equal_hashes().await.unwrap();
    let user = away.caller().with_token(&tenant.user);
    assert!(history.verify_decryption(&user).await.unwrap() > 10);

    // A removed one stays outside, and says why.
    let removed = cluster.node(1);
    removed.start().await.unwrap();
    wait::until("the removed node knows", PATIENCE, || async {
        let log = removed.log()?;
        anyhow::ensure!(log.contains("was removed from this cluster"), "{log}");
        Ok(())
    })
    .await
    .unwrap();
    has(&cluster, &[3, 4, 5]).await;
    removed.kill().unwrap();
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn what_would_cost_the_quorum_or_brings_an_old_id_back_is_refused() {
    let cluster = Cluster::builder("refused-members").spares(1).serving().await.unwrap();
    let administrator = administrator(&cluster).await.unwrap();
    let remove = async |node_id, accept_loss_of_quorum| {
        let request = RemoveMemberRequest { node_id, accept_loss_of_quorum };
        administrator.cluster().remove_member(request).await.map(drop)
    };
    let add = async |node_id, replaces| {
        let request = AddMemberRequest { node_id, replaces };
        administrator.cluster().add_member(request).await.map(drop)
    };
    add(3, 0).await.explain("a member is added again").unwrap();
    assert_eq!(add(3, 1).await.unwrap_err().reason(), "MEMBER_EXISTS");
    assert_eq!(remove(9, false).await.unwrap_err().reason(), "MEMBER_NOT_FOUND");
    let followers: Vec<_> = {
        let leader = cluster.leader().await.unwrap();
        cluster.nodes().iter().filter(|it| it.id <= 3 && it.id != leader.id).cloned().collect()
    };
    followers[0].kill().unwrap();
    assert_eq!(remove(followers[1].id, false).await.unwrap_err().reason(), "QUORUM_AT_RISK");
    // The dead one can leave.
    remove(followers[0].id, false).await.unwrap();
    remove(followers[0].id, false).await.unwrap();
    let left: Vec<u64> = (1..=3).filter(|id| *id != followers[0].id).collect();
    has(&cluster, &left).await;
    assert_eq!(add(followers[0].id, 0).await.unwrap_err().reason(), "NODE_ID_USED");
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_member_is_removed_where_that_is_asked_for() {
    let builder = Cluster::builder("dead-member").nodes(4);
    let builder = builder.set("cluster", "remove_dead_after_minutes", 1);
    let cluster = builder.serving().await.unwrap();
    cluster.node(4).kill().unwrap();
    tokio::time::sleep(Duration::from_secs(50)).await;
    assert_eq!(members(&cluster).await.unwrap().len(), 4, "it is removed early");
    has(&cluster, &[1, 2, 3]).await;
    cluster.finish().await.unwrap();
}

/// Moments after a call at which the leader is killed: before the new node is heard of, while it
/// receives the log, around its vote, and while the old one leaves. Each of `STRONGROOM_ROUNDS` rounds
/// goes through all of them.
const MOMENTS: [u64; 5] = [0, 100, 1000, 5000, 5500];

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_killed_at_any_step_leaves_a_change_that_is_completed() {
    let spares = u64::try_from(MOMENTS.len() * rounds(1)).unwrap();
    let cluster = Cluster::builder("killed-steps").spares(spares).serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let (blob, _) = cluster
        .node(1)
        .caller()
        .with_token(&tenant.user)
        .data_key(&tenant.key_id, &[])
        .await
        .unwrap();
    let mut present = vec![1, 2, 3];
    for (place, moment) in MOMENTS.iter().cycle().take(MOMENTS.len() * rounds(1)).enumerate() {
        let (old, new) = (present.remove(0), 4 + place as u64);
        present.push(new);
        let leader = cluster.leader().await.unwrap();
        let replaced = add(&cluster, cluster.node(new), old);
        let killed = async {
            tokio::time::sleep(Duration::from_millis(*moment)).await;
            leader.kill().unwrap();
            // Two of three go on; the killed one comes back, unless it has left.
            tokio::time::sleep(Duration::from_millis(500)).await;
            leader.start().await.unwrap();
        };
        tokio::join!(replaced, killed);
        if leader.id != old {
            cluster.unseal(&leader).await.unwrap();
        }
        has(&cluster, &present).await;
        cluster.node(old).kill().unwrap();
        let user = cluster.node(new).caller().with_token(&tenant.user);
        user.decrypt(&blob, &[]).await.unwrap();
    }
    cluster.wait_caught_up().await.unwrap();
    cluster.require_equal_hashes().await.unwrap();
    cluster.finish().await.unwrap();
}

/// Returns the leader and the two followers of a cluster of three.
async fn leader_and_followers(cluster: &Cluster) -> (Arc<Node>, &Arc<Node>, &Arc<Node>) {
    let leader = cluster.leader().await.unwrap();
    let followers = Vec::from_iter(cluster.nodes().iter().filter(|node| node.id != leader.id));
    (leader, followers[0], followers[1])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_that_is_not_committed_seals_nobody() {
    let cluster = Cluster::builder("interrupted-removal").serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let (leader, sealed, leaving) = leader_and_followers(&cluster).await;
    sealed.seal().await.unwrap();
    // Without the sealed node, the decision can be committed, but not the new membership.
    cluster.set_links(sealed.id, LinkState::Cut).unwrap();
    let request = RemoveMemberRequest { node_id: leaving.id, accept_loss_of_quorum: true };
    cluster.administrator(&leader).cluster().remove_member(request).await.unwrap();
    let is_stuck = |status: &Status| status.raft.last_log_index > status.raft.applied_index;
    leader.wait_status("the leader has the new membership", PATIENCE, is_stuck).await.unwrap();
    // Nothing must happen, so there is no state to wait for. The nodes poll twice a second.
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(leaving.status().await.unwrap().seal.state, "unsealed");

    leader.pause().unwrap();
    cluster.heal().unwrap();
    // The pause is the fault: the other two may elect a leader meanwhile.
    tokio::time::sleep(Duration::from_secs(4)).await;
    leader.resume().unwrap();
    let user = leader.caller().with_token(&tenant.user);
    let uses_a_key = || async { Ok(user.data_key(&tenant.key_id, &[]).await?) };
    wait::until("the cluster serves", PATIENCE, uses_a_key).await.unwrap();
    has(&cluster, &[leader.id.min(sealed.id), leader.id.max(sealed.id)]).await;
    leaving.wait_warning("removed", true).await.unwrap();
    leaving.wait_seal("sealed").await.unwrap();
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_waits_for_a_slow_member_as_long_as_its_caller() {
    let cluster = Cluster::builder("slow-removal").serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let (leader, slow, leaving) = leader_and_followers(&cluster).await;
    let shell = CliRunner::new(&cluster, &tenant.administrator)
        .with_env([("STRONGROOM_ADDRESS", leader.client_address().unwrap().to_string())]);
    slow.pause().unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            // The pause is the fault. It is longer than the timeout of a regular report.
            std::thread::sleep(Duration::from_millis(2800));
            slow.resume().unwrap();
        });
        let line = format!("cluster remove {} --timeout 30", leaving.id);
        shell.expect_output(&line, 0, "no longer a member");
    });
    cluster.finish().await.unwrap();
}

/// Only its own configuration says where it is now.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_moved_to_another_address_is_found() {
    let cluster = Cluster::builder("moved").spares(1).serving().await.unwrap();
    let moving = cluster.follower().await.unwrap();
    let before = members(&cluster).await.unwrap();
    let old = &before.iter().find(|member| member.node_id == moving.id).unwrap().peer_address;
    moving.stop(PATIENCE).await.unwrap();
    let free = free_address().unwrap();
    let path = moving.folder().join("server.toml");
    let mut config: toml::Table = std::fs::read_to_string(&path).unwrap().parse().unwrap();
    config["node"]["address"] = free.to_string().into();
    config["listen"]["peer"] = free.to_string().into();
    std::fs::write(&path, config.to_string()).unwrap();
    cluster.restart_and_unseal(&moving).await.unwrap();
    wait::until("the members know the new address", PATIENCE, || async {
        let members = members(&cluster).await?;
        let member = members.iter().find(|member| member.node_id == moving.id).unwrap();
        anyhow::ensure!(member.peer_address == free.to_string(), "{member:?}, was {old}");
        Ok(())
    })
    .await
    .unwrap();
    cluster.wait_caught_up().await.unwrap();
    cluster.require_equal_hashes().await.unwrap();
    cluster.finish().await.unwrap();
}
