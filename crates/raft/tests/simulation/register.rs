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
    models::{Access, Read, Register},
    value::Value,
    wgl::{Event, Search, search},
};
use strongroom_raft::{ProposeError, RaftNode, conformance::TypeConfig};
use strongroom_store_proto::store::{Batch, Command, Transaction, command};
use strongroom_wire::peer::{self, propose_response::Result as Verdict};
use tokio::time::timeout;

use crate::disk::MemoryState;

const DEADLINE: Duration = Duration::from_secs(4);

pub(crate) type SharedHistory = Arc<Mutex<History>>;

/// What callers saw, and what nodes applied.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// Counts the beginnings and ends of calls.
    moment: usize,
    /// Calls by the moment of their beginning. That is also the value of a write.
    calls: BTreeMap<u64, Event<Access, Read>>,
    /// Writes whose callers were told that they were not proposed.
    refused: BTreeSet<u64>,
    /// The log id and the written value at each index.
    applied: BTreeMap<u64, (LogIdOf<TypeConfig>, Option<u64>)>,
}

impl History {
    fn begin(&mut self, input: impl FnOnce(Value) -> Access) -> u64 {
        self.moment += 1;
        let index = self.moment as u64;
        let input = input(Value::Int(index.cast_signed()));
        self.calls.insert(
            index,
            Event { input, output: None, invoked: self.moment, ended: usize::MAX, index },
        );
        index
    }

    fn end(&mut self, call: u64, output: Read) {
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
        // A call without answer or effect would only make the search longer.
        let matters = |call: &&Event<_, _>| call.output.is_some() || written.contains(&call.index);
        let calls: Vec<_> = self.calls.values().filter(matters).cloned().collect();
        match search(&Register, &calls, 5_000_000) {
            Search::Linearizable(_) => {}
            Search::Not(stuck) => {
                panic!("not linearizable: {:?}, {stuck:?}", self.calls[&stuck.operation])
            }
            Search::GaveUp { .. } => panic!("the checker gave up"),
        }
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

pub(crate) async fn write(raft: RaftNode, history: SharedHistory) -> bool {
    let value = history.lock().begin(Access::Write);
    let command = write_command(raft.watch().borrow().node, value);
    let verdict = timeout(DEADLINE, ask_leader(&raft, command)).await.ok().flatten();
    let mut history = history.lock();
    match verdict {
        Some(Verdict::Applied(applied)) => {
            assert_eq!(
                history.applied[&applied.log_index].1,
                Some(value),
                "the result of another write"
            );
            history.end(value, Read::Done);
            true
        }
        Some(Verdict::NotProposed(_)) => {
            history.refused.insert(value);
            false
        }
        Some(Verdict::Unknown(_)) | None => false,
    }
}

pub(crate) async fn read(raft: RaftNode, state: Arc<MemoryState>) -> bool {
    let call = state.history.lock().begin(|_| Access::Read);
    let caught_up = async {
        let Verdict::Applied(applied) = ask_leader(&raft, Bytes::new()).await? else { return None };
        raft.wait_applied(LogIndex(applied.log_index)).await.ok()
    };
    let Ok(Some(())) = timeout(DEADLINE, caught_up).await else { return false };
    let value =
        state.content.lock().register.map_or(Value::Nil, |value| Value::Int(value.cast_signed()));
    state.history.lock().end(call, Read::Value(value));
    true
}

async fn ask_leader(raft: &RaftNode, batch: Bytes) -> Option<Verdict> {
    let node = raft.watch().borrow().node;
    let leader = raft.watch().borrow().leader?;
    if leader == node {
        return answer(raft, node, batch).await;
    }
    let request = peer::ProposeRequest { batch, signature: Bytes::new() };
    raft.peers().links().to(leader)?.propose(request).await?.result
}

pub(crate) fn answer_followers(raft: &RaftNode) {
    let raft = raft.clone();
    raft.peers().links().admit_batches(move |follower, request| {
        let raft = raft.clone();
        Box::pin(async move {
            peer::ProposeResponse { result: answer(&raft, follower, request.batch).await }
        })
    });
}

async fn answer(raft: &RaftNode, caller: NodeId, batch: Bytes) -> Option<Verdict> {
    let index = if batch.is_empty() {
        raft.read_index().await.ok()?
    } else {
        match raft.propose(batch).await {
            Ok(proposed) => proposed.index,
            Err(ProposeError::Unknown) => return None,
            Err(_) => return Some(Verdict::NotProposed(peer::NotProposed::default())),
        }
    };
    raft.tell_commit(caller, index);
    Some(Verdict::Applied(peer::Applied { log_index: index.0, ..Default::default() }))
}
