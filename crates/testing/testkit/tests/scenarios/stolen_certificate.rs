//! A thief who stole a sealed node's certificate can't propose anything with it.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use anyhow::Context as _;
use prost::Message as _;
use strongroom_store_proto::store::{
    AuditRecord, Batch, Command, Guard, PlainName, PlainVersion, PlainWrite, RowAbsent, RowWrite,
    Transaction, Write, command::Body, guard::Expect, write::Target,
};
use strongroom_testkit::{
    Caller, Cluster, ExplainFailure as _, Node, PeerCaller, TestIdentity, evidence, wait,
};
use strongroom_wire::{
    peer::{
        ProposeRequest, RaftRequest, ReportRequest, not_proposed::Cause,
        propose_response::Result as Answer,
    },
    v1::{AddMemberRequest, Event, RemoveMemberRequest},
};
use uuid::Uuid;

use crate::disk::Disk;

fn batch(node_id: u64, sequence: u64, transaction: Transaction, guards: Vec<Guard>) -> Vec<u8> {
    let batch = Batch {
        node_id,
        // Newer than any boot of the real node.
        boot_count: 1 << 40,
        boot_nonce: 7,
        sequence,
        guards,
        transactions: vec![transaction],
    };
    batch.encode_to_vec()
}

fn row_write(table: u32, row_id: &[u8], sealed: Vec<u8>) -> Write {
    Write { target: Some(Target::Row(RowWrite { table, row_id: row_id.to_vec(), sealed })) }
}

fn plain_write(name: PlainName) -> Write {
    let value = vec![1; 64];
    Write { target: Some(Target::Plain(PlainWrite { name: name.into(), value })) }
}

/// Commands that a thief would like to propose, each with a name.
fn wishes(node: u64) -> Vec<(&'static str, Vec<u8>)> {
    let absent =
        Guard { expect: Some(Expect::Absent(RowAbsent { table: 1, row_id: vec![9; 16] })) };
    let plain = |name: PlainName, revision| Guard {
        expect: Some(Expect::Plain(PlainVersion { name: name.into(), revision })),
    };
    let write = |writes: Vec<Write>, reads: Vec<u32>| Transaction {
        decided_at: 1,
        reads,
        writes,
        ..Transaction::default()
    };
    let record = AuditRecord { leaf: vec![1; 200], body: Vec::new() };
    let seal_records = [PlainName::Cluster, PlainName::SealConfig, PlainName::Keyring];
    vec![
        (
            "a new row",
            batch(
                node,
                1,
                write(vec![row_write(1, &[9; 16], vec![1; 64])], vec![0]),
                vec![absent.clone()],
            ),
        ),
        (
            "a deleted row",
            batch(node, 2, write(vec![row_write(4, &[9; 32], Vec::new())], vec![]), vec![]),
        ),
        (
            "another keyring",
            batch(
                node,
                3,
                write(vec![plain_write(PlainName::Keyring)], vec![0]),
                vec![plain(PlainName::Keyring, 1)],
            ),
        ),
        (
            "another formation",
            batch(
                node,
                4,
                write(seal_records.into_iter().map(plain_write).collect(), vec![0]),
                vec![plain(PlainName::UnsealMark, 0)],
            ),
        ),
        (
            "a record that is no ceremony's",
            batch(node, 5, Transaction { records: vec![record], ..Transaction::default() }, vec![]),
        ),
        ("a batch in another node's name", batch(node % 3 + 1, 6, Transaction::default(), vec![])),
        ("bytes that are no batch", vec![0xff; 100]),
        ("more than a batch may have", vec![0; 2 * 1024 * 1024]),
    ]
}

/// All events but those of the ceremony, which the nodes may record a while after its steps.
async fn events_of_callers(auditor: &Caller) -> Vec<Event> {
    let mut events = evidence::all_events(auditor).await.unwrap();
    events.retain(|event| event.kind != "ceremony");
    assert!(!events.is_empty());
    events
}

/// Removal is the remedy for an invitation that somebody else has used.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_removed_before_it_joins_is_refused() {
    let cluster = Cluster::builder("never-joined").nodes(1).spares(1).serving().await.unwrap();
    let (member, invited) = (cluster.node(1), cluster.node(2));
    // Its first start gives it the identity that its calls need.
    invited.start().await.unwrap();
    invited.stop(Duration::from_mins(1)).await.unwrap();

    let administrator = cluster.administrator(member);
    let addition = AddMemberRequest { node_id: invited.id, replaces: 0 };
    administrator.cluster().add_member(addition).await.unwrap();
    let removal = RemoveMemberRequest { node_id: invited.id, accept_loss_of_quorum: false };
    administrator.cluster().remove_member(removal).await.unwrap();

    wait::until("the node is refused", Duration::from_secs(20), || async {
        let thief = PeerCaller::new(invited, member, cluster.pki())?;
        let refusal = thief.node().report(ReportRequest::default()).await.err();
        let refusal = refusal.context("its call was accepted")?;
        anyhow::ensure!(refusal.message().contains("was removed"), "{refusal}");
        Ok(())
    })
    .await
    .unwrap();
    cluster.finish().await.unwrap();
}

/// Term and node of a leader, and the index of an entry that it appended.
type Position = [u64; 3];

/// Postcard's varint.
fn number(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number > 0x7f {
        bytes.push(u8::try_from(number & 0x7f).unwrap() | 0x80);
        number >>= 7;
    }
    bytes.push(u8::try_from(number).unwrap());
    bytes
}

fn position([term, leader, index]: Position) -> Vec<u8> {
    [number(term), number(leader), number(index)].concat()
}

fn request(payload: Vec<u8>) -> RaftRequest {
    RaftRequest { format: 1, payload: payload.into() }
}

/// An AppendEntries from a node that claims to lead, with its term and node. It may contain a
/// command, after the entry `before`, which it declares committed (postcard: fields in order, an
/// option or the kind of an entry as one byte in front).
fn append([term, id]: [u64; 2], before: Position, command: Option<&[u8]>) -> RaftRequest {
    let vote = [number(term), number(id), vec![1]].concat();
    let entries = match command {
        Some(command) => {
            let own = position([term, id, before[2] + 1]);
            [&[1], &own[..], &[1], &number(command.len() as u64), command].concat()
        }
        None => vec![0],
    };
    let before = position(before);
    request([&vote[..], &[1], &before, &entries, &[1], &before].concat())
}

/// Requests a vote, like a node to which leadership is handed over: the current leader's lease is
/// no reason to refuse. `last` is the newest entry of the candidate.
fn campaign([term, id]: [u64; 2], last: Position) -> RaftRequest {
    request([&number(term)[..], &number(id), &[0, 1], &position(last), &[1]].concat())
}

/// Commits `command` on all running nodes, in the name of `robbed`, which is stopped. They are
/// sealed, and record steps of the ceremony while the thief begins.
async fn lead_falsely(cluster: &Cluster, robbed: &Node, command: &[u8]) -> anyhow::Result<()> {
    let first = AtomicBool::new(true);
    wait::until("the thief leads", Duration::from_mins(1), || async {
        cluster.leader().await?;
        cluster.wait_caught_up().await?;
        let raft = cluster.running()[0].status().await?.raft;
        let leader = raft.leader_id.context("no leader")?;
        let last = raft.last_log_index.context("no log")?;
        let thief = [raft.term + 1, robbed.id];
        let (before, own) = ([raft.term, leader, last], [thief[0], thief[1], last + 1]);
        if first.swap(false, Ordering::Relaxed) {
            for node in cluster.running() {
                node.reset_unseal().await?;
            }
        }
        let mut peers = Vec::new();
        for node in cluster.running() {
            peers.push(PeerCaller::new(robbed, &node, cluster.pki())?.raft());
        }
        // The thief is elected first. The voters have no newer entry, and accept none from the
        // previous leader. Without the election, an entry that is committed meanwhile would be cut
        // off on nodes that don't know this yet, and stay on the others: two different states.
        for peer in &mut peers {
            let answer = peer.vote(campaign(thief, before)).await.explain("Vote")?.into_inner();
            let granted = [&number(thief[0])[..], &number(thief[1]), &[0, 1]].concat();
            anyhow::ensure!(answer.payload.starts_with(&granted), "no vote");
        }
        // Like a leader: all nodes have the entry before any of them is told to apply it.
        for request in [append(thief, before, Some(command)), append(thief, own, None)] {
            for peer in &mut peers {
                let answer = peer.append_entries(request.clone()).await;
                // Anything but "all were appended": this node has moved on.
                let payload = answer.explain("AppendEntries")?.into_inner().payload;
                anyhow::ensure!(payload[..] == [0], "not appended");
            }
        }
        cluster.wait_applied_everywhere(last + 1).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_peer_listener_lets_in_none_but_the_members_data_directories() {
    let cluster = Cluster::builder("peer-identity").serving().await.unwrap();
    let (node, other) = (cluster.node(1), cluster.node(2));
    let peer = PeerCaller::new(other, node, cluster.pki()).unwrap();
    // A data directory that the cluster does not know.
    let foreign = peer.clone().with_incarnation(Uuid::from_bytes(rand::random()));
    let nonsense = || RaftRequest { format: 1, payload: Vec::new().into() };
    let status = foreign.raft().vote(nonsense()).await.unwrap_err();
    assert_ne!(status.code(), tonic::Code::Internal, "{status:?}");
    // A member's certificate with an invalid request: refused, without a panic.
    for format in [0, 1, 2] {
        for payload in [vec![], vec![0xff; 64], vec![0; 1000]] {
            let request = RaftRequest { format, payload: payload.into() };
            let vote = peer.raft().vote(request.clone()).await;
            let append = peer.raft().append_entries(request).await;
            assert!(vote.is_err() || append.is_err(), "format {format}");
        }
    }
    // No certificate of a caller's opens the peer listener.
    for who in [TestIdentity::Client, TestIdentity::Operator] {
        assert!(PeerCaller::probe(node, who).await.is_err(), "{who:?}");
    }
    let tenant = cluster.tenant().await.unwrap();
    node.caller().with_token(&tenant.user).data_key(&tenant.key_id, &[]).await.unwrap();
    cluster.finish().await.unwrap();
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_stolen_certificate_of_a_sealed_node_proposes_nothing() {
        let cluster = Cluster::builder("stolen-certificate").serving().await.unwrap();
        let tenant = cluster.tenant().await.unwrap();
        let leader = cluster.leader().await.unwrap();
        let robbed = cluster.follower().await.unwrap();
        robbed.restart().await.unwrap();
        cluster.wait_caught_up().await.unwrap();
        let auditor = leader.caller().with_token(&tenant.auditor);
        let before = events_of_callers(&auditor).await;

        let thief = PeerCaller::new(&robbed, &leader, cluster.pki()).unwrap();
        for signature in [Vec::new(), vec![0; 64], vec![1; 5]] {
            for (wish, batch) in wishes(robbed.id) {
                let signature = signature.clone().into();
                let request = ProposeRequest { batch: batch.into(), signature };
                match thief.node().propose(request).await {
                    // Too large for the listener, even.
                    Err(status) => {
                        assert_ne!(status.code(), tonic::Code::Unknown, "{wish}: {status:?}")
                    }
                    Ok(response) => match response.into_inner().result {
                        Some(Answer::NotProposed(not)) => {
                            assert_eq!(not.cause(), Cause::Refused, "{wish}");
                        }
                        other => panic!("{wish} was let in: {other:?}"),
                    },
                }
            }
        }
        cluster.wait_caught_up().await.unwrap();
        assert_eq!(events_of_callers(&auditor).await, before);
        // The robbed node's own records still count: no boot above its own was recorded.
        cluster.unseal(&robbed).await.unwrap();
        robbed.caller().with_token(&tenant.user).data_key(&tenant.key_id, &[]).await.unwrap();
        cluster.require_equal_hashes().await.unwrap();
        cluster.finish().await.unwrap();
    }

    /// Raft trusts its members, so sealed ones append and commit the thief's entries. These change
    /// nothing: above all not the keyring, without which every key is lost.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_thief_that_leads_sealed_members_overwrites_nothing() {
        let cluster = Cluster::builder("stolen-leader").serving().await.unwrap();
        let tenant = cluster.tenant().await.unwrap();
        let user = cluster.node(1).caller().with_token(&tenant.user);
        let (blob, key) = user.data_key(&tenant.key_id, &[]).await.unwrap();
        cluster.wait_caught_up().await.unwrap();
        for node in cluster.nodes() {
            node.stop(Duration::from_mins(1)).await.unwrap();
        }
        let robbed = cluster.node(3);
        let revision = Disk::open(robbed, cluster.pki())
            .and_then(|disk| disk.plain(PlainName::Keyring))
            .unwrap()
            .revision
            .0;
        cluster.node(1).start().await.unwrap();
        cluster.node(2).start().await.unwrap();

        for (sequence, signature) in [(1, Vec::new()), (2, vec![7; 64])] {
            let guard = PlainVersion { name: PlainName::Keyring.into(), revision };
            let transaction = Transaction {
                decided_at: revision + 1,
                reads: vec![0],
                writes: vec![plain_write(PlainName::Keyring)],
                ..Transaction::default()
            };
            let guards = vec![Guard { expect: Some(Expect::Plain(guard)) }];
            let body = Some(Body::Batch(batch(robbed.id, sequence, transaction, guards)));
            let command = Command { format: 1, body, signature, ..Command::default() };
            lead_falsely(&cluster, robbed, &command.encode_to_vec()).await.unwrap();
        }

        // Until they restart, the others believe that the robbed node forgot the promises that the
        // thief made in its name.
        for node in cluster.running() {
            node.restart().await.unwrap();
        }
        robbed.start().await.unwrap();
        cluster.unseal_all().await.unwrap();
        for node in cluster.nodes() {
            let user = node.caller().with_token(&tenant.user);
            assert_eq!(user.decrypt(&blob, &[]).await.unwrap(), key);
        }
        cluster.require_equal_hashes().await.unwrap();
        cluster.finish().await.unwrap();
    }
}
