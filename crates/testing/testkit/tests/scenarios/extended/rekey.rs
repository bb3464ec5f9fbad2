//! Holders of present shares agree to new ones; these count once each was entered.

use std::time::Duration;

use strongroom_testkit::{
    Cluster, ExplainFailure as _, InitSecrets, LinkState, Node, StatusExt as _, TestIdentity,
    evidence, wait,
};
use strongroom_wire::v1::{
    BeginRekeyRequest, BeginRekeyResponse, RekeyStage, SubmitRekeyShareRequest,
    SubmitRekeyShareResponse,
};
use tonic::Status;

const TOKEN: &[u8] = b"of the operator who began";

fn request(shares: u32, threshold: u32) -> BeginRekeyRequest {
    let rekey_token = TOKEN.to_vec();
    BeginRekeyRequest { shares, threshold, rekey_token, ..BeginRekeyRequest::default() }
}

async fn begin(node: &Node, shares: u32, threshold: u32) -> Result<BeginRekeyResponse, Status> {
    send(node, request(shares, threshold)).await
}

async fn send(node: &Node, request: BeginRekeyRequest) -> Result<BeginRekeyResponse, Status> {
    let mut seal = node.caller_as(TestIdentity::Operator).unwrap().seal();
    Ok(seal.begin_rekey(request).await?.into_inner())
}

pub(crate) async fn submit(
    node: &Node,
    (id, shares, threshold): (&str, u32, u32),
    share: &str,
) -> Result<SubmitRekeyShareResponse, Status> {
    let (rekey_id, share) = (id.to_owned(), share.to_owned());
    let request = SubmitRekeyShareRequest { rekey_id, shares, threshold, share };
    Ok(node.caller().seal().submit_rekey_share(request).await?.into_inner())
}

/// Has the holders of present shares agree; returns the id and the new shares.
pub(crate) async fn agreed(
    cluster: &Cluster,
    node: &Node,
    shares: u32,
    threshold: u32,
) -> BeginRekeyResponse {
    let id = begin(node, shares, threshold).await.explain("BeginRekey").unwrap().rekey_id;
    for share in cluster.init_secrets().threshold_shares() {
        submit(node, (&id, shares, threshold), share).await.explain("a present share").unwrap();
    }
    let hidden = begin(node, shares, threshold).await.explain("BeginRekey").unwrap();
    assert!(hidden.new_shares.is_empty());
    let shown = BeginRekeyRequest { show_shares: true, ..request(shares, threshold) };
    let begun = send(node, shown).await.explain("BeginRekey").unwrap();
    assert_eq!((begun.stage(), begun.new_shares.len()), (RekeyStage::Proving, shares as usize));
    assert_eq!(begun.rekey_id, id);
    begun
}

/// A whole rekey; returns the new shares.
pub(crate) async fn rekey(cluster: &Cluster, shares: u32, threshold: u32) -> Vec<String> {
    let node = cluster.node(1);
    let begun = agreed(cluster, node, shares, threshold).await;
    for share in &begun.new_shares {
        submit(node, (&begun.rekey_id, shares, threshold), share).await.explain("a share").unwrap();
    }
    cluster.remember_init_secrets(InitSecrets {
        shares: begun.new_shares.clone(),
        threshold: threshold as usize,
        ..cluster.init_secrets()
    });
    begun.new_shares
}

#[tokio::test(flavor = "multi_thread")]
async fn new_shares_replace_the_present_ones_while_the_cluster_serves() {
    let cluster = Cluster::builder("rekey").serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let before = cluster.init_secrets();
    let node = cluster.node(2);
    let user = |node: &Node| node.caller().with_token(&tenant.user);
    let (blob, key) = user(node).data_key(&tenant.key_id, &[]).await.unwrap();

    let stranger = node.caller().seal().begin_rekey(request(4, 2)).await.unwrap_err();
    assert_eq!(stranger.reason(), "ACCESS_DENIED");
    for (shares, threshold) in [(0, 0), (3, 1), (2, 3), (256, 2)] {
        let refused = begin(node, shares, threshold).await.unwrap_err();
        assert_eq!(refused.reason(), "INVALID_ARGUMENT", "{threshold} of {shares}");
    }

    // A holder agrees to this rekey and to these numbers, or to nothing.
    let id = begin(node, 4, 2).await.explain("BeginRekey").unwrap().rekey_id;
    let other = "00000000-0000-4000-8000-000000000000";
    for (rekey, at) in [
        ((&*id, 4, 3), node),
        ((&*id, 5, 2), node),
        ((other, 4, 2), node),
        ((&*id, 4, 2), cluster.node(1)),
    ] {
        let refused = submit(at, rekey, &before.shares[0]).await.unwrap_err();
        assert_eq!(refused.reason(), "REKEY_NOT_FOUND");
    }
    let new = agreed(&cluster, node, 4, 2).await.new_shares;
    // Somebody else's rekey ends this one only on purpose.
    for other in [request(4, 3), BeginRekeyRequest { rekey_token: vec![7; 32], ..request(4, 2) }] {
        assert_eq!(send(node, other).await.unwrap_err().reason(), "REKEY_UNDER_WAY");
    }

    // While new shares are entered, every node goes on serving, and old shares unseal.
    let rekey = (&*id, 4, 2);
    let old = submit(node, rekey, &before.shares[4]).await.unwrap_err();
    assert_eq!(old.reason(), "SHARE_OLD_EPOCH");
    for (entered, share) in new.iter().enumerate().take(3) {
        for _ in 0..2 {
            let answer = submit(node, rekey, share).await.explain("a new share").unwrap();
            assert_eq!(
                (answer.stage(), answer.progress),
                (RekeyStage::Proving, entered as u32 + 1)
            );
        }
    }
    cluster.node(3).seal().await.unwrap();
    cluster.unseal(cluster.node(3)).await.unwrap();
    cluster.node(3).wait_seal("unsealed").await.unwrap();

    let users: Vec<_> = cluster.nodes().iter().map(|node| user(node)).collect();
    let uses = async {
        for at in 0..60 {
            let used = users[at % 3].data_key(&tenant.key_id, &[]).await;
            used.explain("a use during the rekey").unwrap();
        }
    };
    let ((), last) = tokio::join!(uses, submit(node, rekey, &new[3]));
    assert_eq!(last.explain("the last new share").unwrap().stage(), RekeyStage::Done);
    // The answer to the last share may have been lost.
    let again = submit(node, rekey, &new[3]).await.explain("the last new share again").unwrap();
    assert_eq!(again.stage(), RekeyStage::Done);
    assert_eq!(begin(node, 4, 2).await.unwrap().stage(), RekeyStage::Done);
    for node in cluster.nodes() {
        node.wait_seal("unsealed").await.unwrap();
        assert_eq!(user(node).decrypt(&blob, &[]).await.unwrap(), key);
    }
    cluster.require_equal_hashes().await.unwrap();

    // From now on only the new shares unseal.
    let after = InitSecrets {
        shares: new,
        threshold: 2,
        seal_epoch: before.seal_epoch + 1,
        ..before.clone()
    };
    for node in cluster.nodes() {
        node.restart().await.unwrap();
    }
    for node in cluster.nodes() {
        let old = node.submit_share(&before.shares[0]).await.unwrap_err();
        assert_eq!(old.reason(), "SHARE_OLD_EPOCH");
    }
    cluster.remember_init_secrets(after);
    cluster.unseal_all().await.unwrap();
    for node in cluster.nodes() {
        assert_eq!(user(node).decrypt(&blob, &[]).await.unwrap(), key);
    }
    let auditor = node.caller().with_token(&tenant.auditor);
    let events = evidence::all_events(&auditor).await.unwrap();
    let done = events.iter().filter(|event| event.operation == "Rekey").collect::<Vec<_>>();
    assert_eq!(done.len(), 1, "{done:?}");
    assert_eq!(done[0].detail["threshold"], "2");
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rekey_that_breaks_off_changes_nothing_and_a_member_that_missed_it_needs_new_shares() {
    let cluster = Cluster::builder("rekey-broken").serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let node = cluster.node(1);

    // The node dies before the last new share.
    let begun = agreed(&cluster, node, 3, 2).await;
    let rekey = (&*begun.rekey_id, 3, 2);
    submit(node, rekey, &begun.new_shares[0]).await.explain("a new share").unwrap();
    submit(node, rekey, &begun.new_shares[1]).await.explain("a new share").unwrap();
    node.kill().unwrap();
    node.start().await.unwrap();
    let future = node.submit_share(&begun.new_shares[0]).await.unwrap_err();
    assert_eq!(future.reason(), "SHARE_UNKNOWN");
    cluster.unseal(node).await.unwrap();
    node.wait_seal("unsealed").await.unwrap();
    let gone = submit(node, rekey, &begun.new_shares[2]).await.unwrap_err();
    assert_eq!(gone.reason(), "REKEY_NOT_FOUND");

    // Another node's rekey is finished first.
    let slow = agreed(&cluster, cluster.node(2), 3, 3).await;

    // One member is cut off while the others replace the root key.
    let absent = cluster.node(3);
    cluster.set_links(absent.id, LinkState::Cut).unwrap();
    let begun = agreed(&cluster, node, 3, 2).await;
    let rekey = (&*begun.rekey_id, 3, 2);
    let mut stage = RekeyStage::Proving;
    for share in &begun.new_shares {
        let entered = wait::until("a new share counts", Duration::from_mins(1), || async {
            submit(node, rekey, share).await.explain("a new share")
        });
        stage = entered.await.unwrap().stage();
    }
    assert_eq!(stage, RekeyStage::Done);
    cluster.heal().unwrap();
    absent.wait_seal("sealed").await.unwrap();
    let overtaken = submit(cluster.node(2), (&slow.rekey_id, 3, 3), &slow.new_shares[0]).await;
    assert_eq!(overtaken.unwrap_err().reason(), "REKEY_NOT_FOUND");
    let before = cluster.init_secrets();
    cluster.remember_init_secrets(InitSecrets { shares: begun.new_shares, threshold: 2, ..before });
    cluster.unseal(absent).await.unwrap();
    absent.wait_seal("unsealed").await.unwrap();
    let user = absent.caller().with_token(&tenant.user);
    user.data_key(&tenant.key_id, &[]).await.explain("a use").unwrap();
    cluster.require_equal_hashes().await.unwrap();
    cluster.finish().await.unwrap();
}
