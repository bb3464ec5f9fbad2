//! Callers who write and read one register, and the check that it is linearizable.
//!
//! A write is a batch that changes no row, like the record of a use. Its value is its timestamp. A
//! follower asks the leader over its link; an empty batch asks for a read index.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use openraft::{
    EntryPayload,
    alias::{EntryOf, LogIdOf},
};
use parking_lot::Mutex;
use prost::Message as _;
use strongroom_base::{LogIndex, NodeId};
use strongroom_jepsen::{
    models::{RegisterModel, RegisterRequest, RegisterResponse},
    value::EdnValue,
    wgl::{LinearizabilityResult, ModelOperation, search},
};
use strongroom_raft::{ProposeError, RaftNode, conformance::TypeConfig};
use strongroom_store_proto::store::{Batch, Command, Transaction, command};
use strongroom_wire::peer::{self, propose_response::Result as Verdict};
use tokio::time::timeout;

use crate::{disk::MemoryState, seals::SharedSeals};

const DEADLINE: Duration = Duration::from_secs(4);

pub(crate) type SharedHistory = Arc<Mutex<History>>;

/// What callers saw, and what nodes applied.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// Counts the beginnings and ends of calls.
    moment: usize,
    /// Calls by the moment of their beginning. That is also the value of a write.
    calls: BTreeMap<u64, ModelOperation<RegisterRequest, RegisterResponse>>,
    /// Writes whose callers were told that they were not proposed.
    refused: BTreeSet<u64>,
    /// The log id and the written value at each index.
    applied: BTreeMap<u64, (LogIdOf<TypeConfig>, Option<u64>)>,
}

impl History {
    fn begin(&mut self, input: impl FnOnce(EdnValue) -> RegisterRequest) -> u64 {
        self.moment += 1;
        let index = self.moment as u64;
        let input = input(EdnValue::Int(index.cast_signed()));
        self.calls.insert(
            index,
            ModelOperation { input, output: None, invoked: self.moment, ended: usize::MAX, index },
        );
        index
    }

    fn end(&mut self, call: u64, output: RegisterResponse) {
        self.moment += 1;
        let event = self.calls.get_mut(&call).unwrap();
        event.output = Some(output);
        event.ended = self.moment;
    }

    pub(crate) fn note_applied(&mut self, entry: &EntryOf<TypeConfig>) {
        let here = (entry.log_id, written_value(entry));
        let first = *self.applied.entry(entry.log_id.index).or_insert(here);
        assert_eq!(first, here, "two entries were applied at one index");
    }

    /// The index after the last entry that any node has applied.
    pub(crate) fn next_index(&self) -> u64 {
        self.applied.len() as u64
    }

    pub(crate) fn check(&self) {
        let written: BTreeSet<u64> =
            self.applied.values().filter_map(|(_, value)| *value).collect();
        assert!(self.refused.is_disjoint(&written), "a refused write was applied");
        let mut calls = [self.writes_in_log_order(), self.decisive_reads()].concat();
        calls.sort_by_key(|call| call.invoked);
        match search(&RegisterModel, &calls, 5_000_000) {
            LinearizabilityResult::Linearizable(_) => {}
            LinearizabilityResult::Not(stuck) => {
                panic!("not linearizable: {:?}, {stuck:?}", self.calls[&stuck.operation])
            }
            LinearizabilityResult::GaveUp { .. } => panic!("the checker gave up"),
        }
    }

    /// The writes that took effect, each as a compare-and-set on the one before it in the log. The
    /// search would otherwise try every order of the writes that a slow disk has held up.
    fn writes_in_log_order(&self) -> Vec<ModelOperation<RegisterRequest, RegisterResponse>> {
        let mut previous = EdnValue::Nil;
        let mut writes = Vec::new();
        for call in self.applied.values().filter_map(|(_, value)| *value) {
            let value = EdnValue::Int(call.cast_signed());
            let input = RegisterRequest::Cas(previous, value.clone());
            writes.push(ModelOperation {
                input,
                output: Some(RegisterResponse::Done),
                ..self.calls[&call]
            });
            previous = value;
        }
        writes
    }

    /// Of the reads of each value, the first to end and the last to begin. A value is written only
    /// once, so if both overlap the time in which the register held it, all others do.
    fn decisive_reads(&self) -> Vec<ModelOperation<RegisterRequest, RegisterResponse>> {
        let mut by_value: BTreeMap<&EdnValue, Vec<_>> = BTreeMap::new();
        for call in self.calls.values() {
            if let Some(RegisterResponse::Value(value)) = &call.output {
                by_value.entry(value).or_default().push(call);
            }
        }
        let mut decisive = BTreeSet::new();
        for reads in by_value.values() {
            decisive.extend(reads.iter().min_by_key(|read| read.ended).map(|read| read.index));
            decisive.extend(reads.iter().max_by_key(|read| read.invoked).map(|read| read.index));
        }
        decisive.iter().map(|call| self.calls[call].clone()).collect()
    }
}

pub(crate) fn written_value(entry: &EntryOf<TypeConfig>) -> Option<u64> {
    let EntryPayload::Normal(command) = &entry.payload else { return None };
    Some(Command::decode(command.0.as_ref()).unwrap().stamp_ms)
}

fn write_command(proposer: NodeId, value: u64) -> Bytes {
    let batch = Batch {
        node_id: proposer.value(),
        boot_count: 1,
        boot_nonce: 1,
        sequence: value,
        guards: Vec::new(),
        transactions: vec![Transaction::default()],
    };
    let body = Some(command::Body::Batch(batch.encode_to_vec()));
    Command { format: 1, stamp_ms: value, body, signature: Vec::new() }.encode_to_vec().into()
}

pub(crate) async fn write(raft: RaftNode, history: SharedHistory, seals: SharedSeals) -> bool {
    let value = history.lock().begin(RegisterRequest::Write);
    let command = write_command(raft.watch().borrow().node, value);
    let verdict = timeout(DEADLINE, ask_leader(&raft, &seals, command)).await.ok().flatten();
    let mut history = history.lock();
    match verdict {
        Some(Verdict::Applied(applied)) => {
            assert_eq!(
                history.applied[&applied.log_index].1,
                Some(value),
                "the result of another write"
            );
            history.end(value, RegisterResponse::Done);
            true
        }
        Some(Verdict::NotProposed(_)) => {
            history.refused.insert(value);
            false
        }
        Some(Verdict::Unknown(_)) | None => false,
    }
}

pub(crate) async fn read(raft: RaftNode, state: Arc<MemoryState>, seals: SharedSeals) -> bool {
    let call = state.history.lock().begin(|_| RegisterRequest::Read);
    let caught_up = async {
        let Verdict::Applied(applied) = ask_leader(&raft, &seals, Bytes::new()).await? else {
            return None;
        };
        raft.wait_applied(LogIndex(applied.log_index)).await.ok()
    };
    let Ok(Some(())) = timeout(DEADLINE, caught_up).await else { return false };
    let value = state
        .content
        .lock()
        .register
        .map_or(EdnValue::Nil, |value| EdnValue::Int(value.cast_signed()));
    state.history.lock().end(call, RegisterResponse::Value(value));
    true
}

async fn ask_leader(raft: &RaftNode, seals: &SharedSeals, batch: Bytes) -> Option<Verdict> {
    let node = raft.watch().borrow().node;
    let leader = raft.watch().borrow().leader?;
    if leader == node {
        return answer(raft, seals, node, batch).await;
    }
    let request = peer::ProposeRequest { batch, signature: Bytes::new() };
    raft.peers().links().link_to_leader(leader)?.propose(request).await?.result
}

pub(crate) fn answer_followers(raft: &RaftNode, seals: SharedSeals) {
    let raft = raft.clone();
    raft.peers().links().set_batch_handler(move |follower, request| {
        let raft = raft.clone();
        let seals = Arc::clone(&seals);
        Box::pin(async move {
            peer::ProposeResponse { result: answer(&raft, &seals, follower, request.batch).await }
        })
    });
}

async fn answer(
    raft: &RaftNode,
    seals: &SharedSeals,
    caller: NodeId,
    batch: Bytes,
) -> Option<Verdict> {
    let node = raft.watch().borrow().node;
    let is_sealed = !seals.lock().is_unsealed(node.value());
    let index = if batch.is_empty() {
        raft.read_index().await.ok()?
    } else if is_sealed {
        return Some(Verdict::NotProposed(peer::NotProposed::default()));
    } else {
        match raft.propose(batch).await {
            Ok(proposed) => proposed.index,
            Err(ProposeError::Unknown) => return None,
            Err(_) => return Some(Verdict::NotProposed(peer::NotProposed::default())),
        }
    };
    raft.notify_when_committed(caller, index);
    Some(Verdict::Applied(peer::Applied { log_index: index.0, ..Default::default() }))
}

/// Forty writes and forty reads at the same time; then a read that returns the write at `position`.
fn crowded_history(position: usize) -> History {
    let mut history = History::default();
    let writes: Vec<u64> = (0..40).map(|_| history.begin(RegisterRequest::Write)).collect();
    let reads: Vec<u64> = (0..40).map(|_| history.begin(|_| RegisterRequest::Read)).collect();
    let value =
        |position: usize| RegisterResponse::Value(EdnValue::Int(writes[position].cast_signed()));
    // The log has them in reverse, so the first write is the newest.
    for (index, write) in (0..).zip(writes.iter().rev()) {
        let log_id = openraft::testing::log_id::<TypeConfig>(1, 1, index);
        history.applied.insert(index, (log_id, Some(*write)));
        history.end(*write, RegisterResponse::Done);
    }
    for read in reads {
        history.end(read, value(1));
    }
    let last = history.begin(|_| RegisterRequest::Read);
    history.end(last, value(position));
    history
}

#[test]
fn the_check_copes_with_many_calls_at_once() {
    crowded_history(0).check();
}

#[test]
#[should_panic(expected = "not linearizable")]
fn the_check_finds_one_stale_read_among_many_of_its_value() {
    crowded_history(1).check();
}
