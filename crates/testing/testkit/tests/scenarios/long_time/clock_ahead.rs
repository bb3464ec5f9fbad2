//! Clocks that were ahead and have been corrected: cluster time stays ahead, reports this, keeps
//! durations correct, and returns to normal.

use std::time::Duration;

use strongroom_testkit::{Cluster, ClusterBuilder, Node, SkewedClock, StatusExt as _, skip, wait};
use strongroom_wire::v1::{CreateTokenRequest, ListKeysRequest, NodeStatusRequest, Role};

const PATIENCE: Duration = Duration::from_mins(1);
const HOUR: i64 = 3600;
/// How far the clock was ahead.
const LEAD: i64 = 90 * 24 * HOUR;

/// Gives the nodes clocks that are ahead by this much; `None` if that is not possible here.
fn with_clocks(
    mut builder: ClusterBuilder,
    folder: &std::path::Path,
    ahead: &[i64],
) -> Option<(ClusterBuilder, Vec<SkewedClock>)> {
    let mut clocks = Vec::new();
    for (node, seconds) in (1..).zip(ahead) {
        let Some(clock) = SkewedClock::create(folder.join(format!("clock-{node}"))).unwrap() else {
            skip("libfaketime is not installed");
            return None;
        };
        clock.set(*seconds).unwrap();
        for (name, value) in clock.environment() {
            builder = builder.environment(node, name, value);
        }
        clocks.push(clock);
    }
    Some((builder, clocks))
}

/// How far cluster time is ahead according to every report of a node, milliseconds.
async fn ahead_ms(node: &Node) -> anyhow::Result<u64> {
    let status = node.caller().cluster().node_status(NodeStatusRequest {}).await?.into_inner();
    let seconds = node.metrics().await?.value("strongroom_cluster_time_ahead_seconds");
    let seconds = seconds.ok_or_else(|| anyhow::anyhow!("no such metric"))?;
    let told = status.cluster_time_ahead_ms;
    anyhow::ensure!((told as f64 / 1000.0 - seconds).abs() < 5.0, "{told} ms, {seconds} s");
    Ok(told)
}

/// A token of an auditor; and its end by cluster time.
async fn token(cluster: &Cluster, ttl_seconds: u64) -> (String, u64) {
    let request = CreateTokenRequest {
        principal_name: "guest".to_owned(),
        role: Role::Auditor.into(),
        ttl_seconds,
        ..Default::default()
    };
    let administrator = cluster.administrator(cluster.node(1));
    let made = administrator.access().create_token(request).await.unwrap().into_inner();
    (made.token, made.metadata.unwrap().expires_ms)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_node_whose_clock_was_ahead_says_so_and_a_token_lives_as_long_as_was_asked_for() {
    let folder = tempfile::tempdir().unwrap();
    let builder = Cluster::builder("clock-ahead").nodes(1);
    let Some((builder, clocks)) = with_clocks(builder, folder.path(), &[LEAD]) else { return };
    let cluster = builder.serving().await.unwrap();
    let node = cluster.node(1);
    assert!(ahead_ms(node).await.unwrap() < 1000, "nobody can know yet");

    // An operator corrects the clock, and restarts the node.
    node.stop(PATIENCE).await.unwrap();
    clocks[0].set(0).unwrap();
    node.start().await.unwrap();
    wait::until("the sealed node tells of its time", PATIENCE, || async {
        let (told, lead) = (ahead_ms(node).await?, LEAD.unsigned_abs() * 1000);
        anyhow::ensure!(told > lead - 120_000 && told < lead + 120_000, "{told}");
        anyhow::ensure!(node.log()?.contains("cluster time is ahead"), "its log is silent");
        Ok(())
    })
    .await
    .unwrap();
    cluster.unseal(node).await.unwrap();

    // There is no other activity meanwhile: time also advances for callers that only read.
    let (guest, _) = token(&cluster, 8).await;
    let guest = node.caller().with_token(&guest);
    let begun = std::time::Instant::now();
    guest.keys().list_keys(ListKeysRequest::default()).await.unwrap();
    wait::until("the token ends", PATIENCE, || async {
        match guest.keys().list_keys(ListKeysRequest::default()).await {
            Ok(_) => anyhow::bail!("it is valid"),
            Err(status) => {
                assert_eq!(status.reason(), "UNAUTHENTICATED");
                Ok(())
            }
        }
    })
    .await
    .unwrap();
    let lived = begun.elapsed();
    assert!(lived > Duration::from_secs(6) && lived < Duration::from_secs(30), "{lived:?}");

    // The fast solution: all nodes stay off for as long as cluster time is ahead.
    node.stop(PATIENCE).await.unwrap();
    clocks[0].set(LEAD + HOUR).unwrap();
    node.start().await.unwrap();
    cluster.unseal(node).await.unwrap();
    wait::until("time is right", PATIENCE, || async {
        let told = ahead_ms(node).await?;
        anyhow::ensure!(told < 1000, "{told}");
        Ok(())
    })
    .await
    .unwrap();
    let (_, end) = token(&cluster, 3600).await;
    let status = node.caller().cluster().node_status(NodeStatusRequest {}).await.unwrap();
    let lives = end - status.into_inner().clock_ms;
    assert!((3_540_000..=3_601_000).contains(&lives), "{lives}");
    cluster.finish().await.unwrap();
}

/// Two clocks of three are a majority.
#[tokio::test(flavor = "multi_thread")]
async fn cluster_time_comes_back_by_itself_after_a_majority_of_clocks_was_ahead() {
    let folder = tempfile::tempdir().unwrap();
    let builder = Cluster::builder("clocks-ahead");
    let clocks = with_clocks(builder, folder.path(), &[18, 18, 0]);
    let Some((builder, clocks)) = clocks else { return };
    let cluster = builder.serving().await.unwrap();
    cluster.tenant().await.unwrap();
    clocks.iter().for_each(|clock| clock.set(0).unwrap());
    for node in cluster.nodes() {
        wait::until("a node tells of it", PATIENCE, || async {
            let told = ahead_ms(node).await?;
            anyhow::ensure!(told > 11_500, "{told}");
            Ok(())
        })
        .await
        .unwrap();
    }
    for node in cluster.nodes() {
        // The remaining difference is no larger than that between clocks.
        wait::until("it has lost most of its lead", PATIENCE, || async {
            let told = ahead_ms(node).await?;
            anyhow::ensure!(told <= 10_500, "{told}");
            Ok(())
        })
        .await
        .unwrap();
    }
    cluster.finish().await.unwrap();
}
