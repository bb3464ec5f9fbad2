//! A backup brings a cluster back, on other machines and in another number, and nothing else does.

use std::{collections::BTreeSet, path::Path, process::Command, time::Duration};

use strongroom_backup_format::{BackupDecoder, BackupEncoder, BackupPart, BackupPreamble};
use strongroom_crypto::{BatchKey, Entropy, batch_public_key, sign_backup};
use strongroom_model::ClusterInfo as ClusterRecord;
use strongroom_store_proto::store::{
    PlainName, PlainVersion, PlainWrite, guard::Expect, write::Target,
};
use strongroom_testkit::{
    Caller, Cluster, ExplainFailure as _, LinkState, Node, StatusExt as _, TestIdentity,
    TestTenant, load::LoadGenerator, rounds::rounds, server_binary,
};
use strongroom_wire::v1::{
    CreateBackupRequest, Event, ListEventsRequest, RestoreBackupRequest, RestoredCluster,
    backup_client::BackupClient,
};
use tonic::{Code, Status};

use crate::{disk::Disk, long_tampering::disk_tampering::forged_command};

const PATIENCE: Duration = Duration::from_mins(2);
/// Bytes in one call.
const PIECE: usize = 100_000;

pub(crate) async fn backup(caller: &Caller) -> Result<Vec<u8>, Status> {
    let mut client = BackupClient::new(caller.channel());
    let mut stream = client.create_backup(CreateBackupRequest::default()).await?.into_inner();
    let mut bytes = Vec::new();
    while let Some(part) = stream.message().await? {
        bytes.extend(part.data);
    }
    Ok(bytes)
}

pub(crate) async fn restore(
    caller: &Caller,
    bytes: &[u8],
    allow_unsigned: bool,
) -> Result<RestoredCluster, Status> {
    let mut client = BackupClient::new(caller.channel());
    let (restore_id, mut offset) = (rand::random::<[u8; 16]>().to_vec(), 0);
    loop {
        let rest = &bytes[usize::try_from(offset).unwrap()..];
        let request = RestoreBackupRequest {
            restore_id: restore_id.clone(),
            offset,
            data: rest[..rest.len().min(PIECE)].to_vec(),
            allow_unsigned,
            replay: None,
        };
        // Each request twice, as after a lost answer.
        drop(client.restore_backup(request.clone()).await);
        let answer = client.restore_backup(request).await?.into_inner();
        if let Some(restored) = answer.restored {
            return Ok(restored);
        }
        offset = answer.next_offset;
    }
}

/// Runs `strongroom recover` on a node's directory: whether it succeeds, and its output.
fn recover(node: &Node, more: &[&Path]) -> (bool, String) {
    let mut command = Command::new(server_binary().unwrap());
    command.arg("recover").arg("--config").arg(node.folder().join("server.toml"));
    let output = command.args(more).output().unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

async fn events(caller: &Caller) -> Vec<Event> {
    let mut events = Vec::new();
    let mut request = ListEventsRequest { limit: 1000, ascending: true, ..Default::default() };
    loop {
        let page = caller.audit().list_events(request.clone()).await.explain("events").unwrap();
        let page = page.into_inner();
        events.extend(page.events);
        if page.next_page_token.is_empty() {
            return events;
        }
        request.page_token = page.next_page_token;
    }
}

/// What the new nodes refuse before they take the backup: nothing of it stays.
async fn refused(new: &Cluster, bytes: &[u8]) {
    let operator = new.node(1).caller_as(TestIdentity::Operator).unwrap();
    let client = new.node(1).caller_as(TestIdentity::Client).unwrap();
    let status = restore(&client, bytes, false).await.unwrap_err();
    assert_eq!(status.code(), Code::PermissionDenied);
    let second = new.node(2).caller_as(TestIdentity::Operator).unwrap();
    assert_eq!(restore(&second, bytes, false).await.unwrap_err().reason(), "NOT_FIRST_MEMBER");
    // One byte in the header, in the middle, and at the end.
    for position in [40, bytes.len() / 2, bytes.len() - 1] {
        let mut changed = bytes.to_vec();
        changed[position] ^= 1;
        let status = restore(&operator, &changed, false).await.unwrap_err();
        assert_eq!(status.reason(), "BACKUP_DAMAGED", "byte {position}: {status:?}");
        assert!(status.message().contains("between byte"), "{status:?}");
    }
    for node in new.nodes() {
        assert_eq!(node.status().await.unwrap().seal.state, "uninitialised");
    }
}

/// The audit log has every record from before, readable, then that of the restore.
async fn continues(
    new: &Cluster,
    tenant: &TestTenant,
    recorded: &[Event],
    restored: &RestoredCluster,
) {
    let now = events(&new.node(2).caller().with_token(&tenant.auditor)).await;
    for (old, new) in recorded.iter().zip(&now) {
        assert_eq!(old, new);
    }
    assert!(now.len() > recorded.len());
    let place = usize::try_from(restored.audit_size).unwrap() - 1;
    assert_eq!(now[place].operation, "RestoreBackup");
    assert_eq!(now.iter().filter(|event| event.operation == "RestoreBackup").count(), 1);
    let sequences: BTreeSet<u64> = now.iter().map(|event| event.sequence).collect();
    assert_eq!(sequences.len(), now.len());
    // Written in the new history, and readable there.
    let last = now.iter().rfind(|event| event.operation == "GenerateDataKey").unwrap();
    assert!(usize::try_from(last.sequence).unwrap() > place && !last.principal_name.is_empty());
}

/// Takes a backup apart.
fn parts(bytes: &[u8]) -> (Box<BackupPreamble>, Vec<Vec<u8>>) {
    let (mut decoder, mut opening, mut data) = (BackupDecoder::default(), None, Vec::new());
    decoder.push(bytes);
    while let Some(part) = decoder.next_part().unwrap() {
        match part {
            BackupPart::Opening(found) => opening = Some(found),
            BackupPart::Data { bytes, .. } => data.push(bytes),
            BackupPart::End => {}
        }
    }
    decoder.finish().unwrap();
    (opening.unwrap(), data)
}

/// Draws a key that anybody knows.
struct Sevens;

impl Entropy for Sevens {
    fn fill(&mut self, bytes: &mut [u8]) {
        bytes.fill(7);
    }
}

/// Somebody who can write to the place of the backups has another key in one, and signs it with
/// that key. Only the shares show it.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_was_changed_and_signed_anew_is_refused_with_the_last_share() {
    let old = Cluster::builder("changed-backup").nodes(1).serving().await.unwrap();
    let (id, ceremony, node) = (old.pki().cluster(), old.init_secrets(), old.node(1));
    node.stop(PATIENCE).await.unwrap();
    let key = BatchKey::generate(&mut Sevens);
    {
        let disk = Disk::open(node, old.pki()).unwrap();
        let genuine = disk.plain(PlainName::Cluster).unwrap();
        let mut record = ClusterRecord::decode(&genuine.value).unwrap();
        record.batch_public_key = batch_public_key(&key);
        let (name, revision) = (PlainName::Cluster.into(), genuine.revision.0);
        let guard = Expect::Plain(PlainVersion { name, revision });
        let write = Target::Plain(PlainWrite { name, value: record.encode() });
        let applied = disk.applied().unwrap().0;
        disk.apply_forged(&forged_command(applied, guard, write)).unwrap();
    }
    let file = old.folder().join("changed.srb");
    let (done, said) = recover(node, &["--write".as_ref(), &file]);
    assert!(done, "{said}");
    let unsigned = std::fs::read(&file).unwrap();
    old.discard();
    let (opening, data) = parts(&unsigned);
    let sign = |digest: &[u8; 32]| sign_backup(&key, digest).to_vec();
    let (mut encoder, mut forged) = BackupEncoder::begin(&opening.header, &opening.manifest, sign);
    data.iter().for_each(|bytes| forged.extend(encoder.data(bytes)));
    forged.extend(encoder.end());

    let new = Cluster::builder("forged").cluster(id).nodes(1).start().await.unwrap();
    let (node, operator) = (new.node(1), new.node(1).caller_as(TestIdentity::Operator).unwrap());
    restore(&operator, &forged, false).await.explain("the signature fits").unwrap();
    node.wait_seal("sealed").await.unwrap();
    let (last, first) = ceremony.threshold_shares().split_last().unwrap();
    for share in first {
        node.submit_share(share).await.unwrap();
    }
    let refused = node.submit_share(last).await.unwrap_err();
    assert_eq!(refused.reason(), "BACKUP_FORGED");
    assert!(refused.message().contains("signed it anew"), "{refused:?}");
    assert_eq!(node.status().await.unwrap().seal.state, "sealed");
    new.finish().await.unwrap();
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_backup_under_load_opens_on_five_other_nodes_with_its_shares() {
        let old = Cluster::builder("backed-up").serving().await.unwrap();
        let (id, ceremony, tenant) =
            (old.pki().cluster(), old.init_secrets(), old.tenant().await.unwrap());
        let before = LoadGenerator::start(&old, &tenant, 8);
        before.wait_for_results(200 * u64::try_from(rounds(1)).unwrap(), PATIENCE).await.unwrap();
        let before = before.stop().await.unwrap();
        let recorded = events(&old.node(1).caller().with_token(&tenant.auditor)).await;
        let during = LoadGenerator::start(&old, &tenant, 8);
        during.wait_for_results(50, PATIENCE).await.unwrap();
        let follower = old.follower().await.unwrap();
        let denied = backup(&follower.caller().with_token(&tenant.user)).await.unwrap_err();
        assert_eq!(denied.reason(), "ACCESS_DENIED");
        assert_eq!(backup(&follower.caller()).await.unwrap_err().reason(), "ACCESS_DENIED");
        let bytes = backup(&old.administrator(&follower)).await.explain("a backup").unwrap();
        during.wait_for_results(50, PATIENCE).await.unwrap();
        let during = during.stop().await.unwrap();
        assert!(during.failures().is_empty(), "{:?}", during.failures());
        let formed =
            restore(&old.node(1).caller_as(TestIdentity::Operator).unwrap(), &bytes, false).await;
        assert_eq!(formed.unwrap_err().reason(), "ALREADY_FORMED");
        old.finish().await.unwrap();

        let new = Cluster::builder("restored").cluster(id).nodes(5).start().await.unwrap();
        refused(&new, &bytes).await;
        let operator = new.node(1).caller_as(TestIdentity::Operator).unwrap();
        let restored = restore(&operator, &bytes, false).await.explain("the restore").unwrap();
        assert_eq!((restored.shares, restored.threshold), (5, 3));
        new.remember_init_secrets(ceremony);
        for node in new.nodes() {
            node.wait_seal("sealed").await.unwrap();
        }
        new.unseal_all().await.unwrap();
        new.require_equal_hashes().await.unwrap();
        let user = new.node(4).caller().with_token(&tenant.user);
        assert!(before.verify_decryption(&user).await.unwrap() > 30);
        user.data_key(&tenant.key_id, &[]).await.unwrap();
        continues(&new, &tenant, &recorded, &restored).await;
        new.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_sealed_node_creates_backups_and_two_clusters_from_one_are_told_apart() {
        let old = Cluster::builder("sealed-backup").nodes(1).serving().await.unwrap();
        let (id, ceremony, tenant) =
            (old.pki().cluster(), old.init_secrets(), old.tenant().await.unwrap());
        let user = old.node(1).caller().with_token(&tenant.user);
        let (blob, _) = user.data_key(&tenant.key_id, &[]).await.unwrap();
        old.node(1).seal().await.unwrap();
        let operator = old.node(1).caller_as(TestIdentity::Operator).unwrap();
        let bytes = backup(&operator).await.explain("a backup of a sealed node").unwrap();
        old.finish().await.unwrap();

        let mut histories = BTreeSet::new();
        for name in ["first", "second"] {
            let new = Cluster::builder(name).cluster(id).nodes(1).start().await.unwrap();
            let operator = new.node(1).caller_as(TestIdentity::Operator).unwrap();
            let unsigned = restore(&operator, &bytes, false).await.unwrap_err();
            assert_eq!(unsigned.reason(), "BACKUP_NOT_SIGNED");
            let restored = restore(&operator, &bytes, true).await.explain("the restore").unwrap();
            histories.insert(restored.history_id);
            new.remember_init_secrets(ceremony.clone());
            new.unseal_all().await.unwrap();
            // Also after a restart, from its own files.
            new.restart_and_unseal(new.node(1)).await.unwrap();
            let user = new.node(1).caller().with_token(&tenant.user);
            user.decrypt(&blob, &[]).await.unwrap();
            user.data_key(&tenant.key_id, &[]).await.unwrap();
            new.finish().await.unwrap();
        }
        assert_eq!(histories.len(), 2);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_backup_of_a_node_that_lags_has_everything_that_was_acknowledged() {
        let cluster = Cluster::builder("lagging-backup").serving().await.unwrap();
        let tenant = cluster.tenant().await.unwrap();
        let (leader, follower) =
            (cluster.leader().await.unwrap(), cluster.follower().await.unwrap());
        let (behind, administrator) = (follower.id, cluster.administrator(&follower));
        administrator.create_key("a call that finds the leader").await.unwrap();
        // It gets no entries, but it can ask.
        for other in cluster.nodes().iter().filter(|node| node.id != behind) {
            cluster.set_link(other.id, behind, LinkState::Cut).unwrap();
        }
        let user = leader.caller().with_token(&tenant.user);
        for _ in 0..20 {
            user.data_key(&tenant.key_id, &[]).await.unwrap();
        }
        let acknowledged = leader.status().await.unwrap().audit.size;
        assert!(follower.status().await.unwrap().audit.size < acknowledged);

        let backing_up = tokio::spawn(async move { backup(&administrator).await });
        let recorded = leader.wait_status("the backup is recorded", PATIENCE, |status| {
            status.audit.size > acknowledged
        });
        recorded.await.unwrap();
        cluster.heal().unwrap();
        let (opening, _) = parts(&backing_up.await.unwrap().explain("a backup").unwrap());
        assert_eq!(opening.header.node, behind);
        assert!(opening.header.audit_size > acknowledged, "{:?}", opening.header);
        cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn what_one_node_has_left_of_a_cluster_becomes_a_new_one() {
        let old = Cluster::builder("lost-majority").serving().await.unwrap();
        let (id, ceremony, tenant) =
            (old.pki().cluster(), old.init_secrets(), old.tenant().await.unwrap());
        let load = LoadGenerator::start(&old, &tenant, 8);
        load.wait_for_results(100, PATIENCE).await.unwrap();
        let history = load.stop().await.unwrap();
        let last = old.wait_caught_up().await.unwrap();
        let rest = old.node(2);
        let file = old.folder().join("recovered.srb");
        assert!(!recover(rest, &[]).0, "the node runs");
        old.kill_all().unwrap();
        let (done, said) = recover(rest, &[]);
        // Nodes add entries of their own until they are killed, such as records of the ceremony.
        let found =
            said.split_once("index ").and_then(|(_, rest)| rest.split(',').next()?.parse().ok());
        assert!(done && found >= Some(last), "entry {last} was applied: {said}");
        assert!(!file.exists());
        let (done, said) = recover(rest, &["--write".as_ref(), &file]);
        assert!(done, "{said}");
        let bytes = std::fs::read(&file).unwrap();
        // The old cluster is what it was.
        for node in old.nodes() {
            node.start().await.unwrap();
        }
        old.unseal_all().await.unwrap();
        old.require_equal_hashes().await.unwrap();
        old.finish().await.unwrap();

        let new = Cluster::builder("recovered").cluster(id).nodes(1).start().await.unwrap();
        let operator = new.node(1).caller_as(TestIdentity::Operator).unwrap();
        let restored = restore(&operator, &bytes, true).await.explain("the restore").unwrap();
        assert!(restored.audit_size > 100);
        new.remember_init_secrets(ceremony);
        new.unseal_all().await.unwrap();
        let user = new.node(1).caller().with_token(&tenant.user);
        assert!(history.verify_decryption(&user).await.unwrap() > 10);
        new.finish().await.unwrap();
    }
}
