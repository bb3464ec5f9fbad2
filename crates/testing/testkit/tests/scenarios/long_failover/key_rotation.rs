//! A key is rotated two hundred times while callers use it and leaders are killed.

use std::{collections::BTreeMap, time::Duration};

use strongroom_base::KeyVersion;
use strongroom_crypto::BlobHeader;
use strongroom_testkit::{
    CallFailure, Caller, Cluster, ExplainFailure as _, StatusExt as _, TestTenant,
    load::LoadGenerator, rounds::rounds,
};
use strongroom_wire::v1::{
    IncludeKeyMaterial, KeyRotation, ListKeyRotationsRequest, RotateKeyOnDemandRequest,
    RotationType,
};
use tokio::sync::watch;

const ROTATIONS: usize = 200;
const CALLERS: usize = 8;
const PATIENCE: Duration = Duration::from_mins(2);
/// Pause after a failure, so that a stopped node isn't called continuously.
const BACKOFF: Duration = Duration::from_millis(50);
const PLAINTEXT: &[u8] = b"decrypts for ever";
const PAGE: u32 = 64;

/// The result for a key that was rotated again and again.
#[derive(Default)]
struct Rotated {
    /// A blob of each version that encrypted.
    blobs: BTreeMap<KeyVersion, Vec<u8>>,
    acknowledged: usize,
    /// Rotations with an unknown outcome.
    unknown: usize,
}

/// Rotates on one node after another, until this many versions have encrypted something.
async fn rotate(
    administrators: Vec<Caller>,
    users: Vec<Caller>,
    key_id: String,
    versions: watch::Sender<usize>,
) -> Rotated {
    let mut rotated = Rotated::default();
    for (administrator, user) in administrators.iter().zip(&users).cycle() {
        match user.encrypt(&key_id, PLAINTEXT, &[]).await {
            Ok(blob) => {
                rotated.blobs.insert(BlobHeader::parse(&blob).unwrap().key.version, blob);
                versions.send_replace(rotated.blobs.len());
            }
            Err(status) => assert_passes(&status.failure()),
        }
        if rotated.blobs.len() > ROTATIONS {
            break;
        }
        let request = RotateKeyOnDemandRequest { key_id: key_id.clone() };
        match administrator.keys().rotate_key_on_demand(request).await {
            Ok(_) => rotated.acknowledged += 1,
            Err(status) => {
                let failure = status.failure();
                assert_passes(&failure);
                rotated.unknown += usize::from(failure.may_be_recorded());
                tokio::time::sleep(BACKOFF).await;
            }
        }
    }
    rotated
}

/// Calls may fail only because nodes are stopped or have no leader.
fn assert_passes(failure: &CallFailure) {
    const REFUSED: [&str; 4] = ["INVALID_CIPHERTEXT", "KEY_NOT_FOUND", "INTERNAL", ""];
    assert!(!REFUSED.contains(&failure.reason.as_str()), "{failure:?}");
}

/// All versions, as a node lists them page by page.
async fn versions(auditor: &Caller, key_id: &str) -> Vec<KeyRotation> {
    let (mut listed, mut marker) = (Vec::new(), String::new());
    loop {
        let request = ListKeyRotationsRequest {
            key_id: key_id.to_owned(),
            include_key_material: IncludeKeyMaterial::AllKeyMaterial.into(),
            limit: PAGE,
            marker,
        };
        let page = auditor.keys().list_key_rotations(request).await;
        let page = page.explain("ListKeyRotations").unwrap().into_inner();
        listed.extend(page.rotations);
        assert_eq!(page.truncated, !page.next_marker.is_empty());
        marker = page.next_marker;
        if marker.is_empty() {
            return listed;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_version_of_a_key_that_was_rotated_through_kills_decrypts() {
    let cluster = Cluster::builder("key-rotation").snapshot_every(200, 50).serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let load = LoadGenerator::start(&cluster, &tenant, CALLERS);
    let TestTenant { administrator, user, key_id, .. } = &tenant;
    let (made, mut progress) = watch::channel(0);
    let (administrators, users) = (cluster.callers(administrator), cluster.callers(user));
    let rotating = tokio::spawn(rotate(administrators, users, key_id.clone(), made));

    let kills = rounds(4);
    for kill in 1..=kills {
        let so_many = |versions: &usize| *versions > ROTATIONS * kill / (kills + 1);
        let waited = tokio::time::timeout(PATIENCE, progress.wait_for(so_many)).await;
        waited.expect("rotation goes on").unwrap();
        let leader = cluster.leader().await.unwrap();
        leader.kill().unwrap();
        cluster.restart_and_unseal(&leader).await.unwrap();
    }
    let rotated = tokio::time::timeout(PATIENCE, rotating).await.unwrap().unwrap();
    let history = load.stop().await.unwrap();

    cluster.wait_caught_up().await.unwrap();
    cluster.require_equal_hashes().await.unwrap();
    let mut lists = Vec::new();
    for node in cluster.nodes() {
        let user = node.caller().with_token(user);
        history.verify_decryption(&user).await.unwrap();
        for (version, blob) in &rotated.blobs {
            let opened = user.decrypt(blob, &[]).await;
            assert_eq!(opened.explain(&format!("version {version}")).unwrap(), PLAINTEXT);
        }
        lists.push(versions(&node.caller().with_token(&tenant.auditor), key_id).await);
    }
    for (listed, node) in lists.iter().zip(cluster.nodes()) {
        let had = 1 + rotated.acknowledged;
        assert!((had..=had + rotated.unknown).contains(&listed.len()), "{}", listed.len());
        for (version, number) in listed.iter().zip(1..) {
            assert_eq!(version.key_version, number, "node {}", node.id);
            assert_eq!(version.key_material_id, lists[0][number as usize - 1].key_material_id);
            assert_eq!(version.current, number as usize == listed.len());
            let cause =
                if number == 1 { RotationType::Unspecified } else { RotationType::OnDemand };
            assert_eq!(version.rotation_type(), cause);
            let used = rotated.blobs.contains_key(&KeyVersion(number));
            assert!(version.use_count > 0 || !used, "{version:?}");
        }
    }
    println!(
        "{} versions, {} rotations of unknown outcome, failures {:?}",
        lists[0].len(),
        rotated.unknown,
        history.failures()
    );
    cluster.finish().await.unwrap();
}
