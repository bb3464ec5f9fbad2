//! Short simulated lives of a ledger, each from its seed: batches are lost, arrive twice, or are
//! committed while their answer is lost; callers leave; the node is sealed.
//!
//! What a caller was told must remain true of the log for ever. The simulation has no deadlines:
//! a caller whose deadline comes does here what it does in [`Ledger::commit`].

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use parking_lot::Mutex;
use prometheus::{Histogram, HistogramOpts};
use prost::Message;
use strongroom_audit::{AuditEventKind, AuditLeaf, LeafFacts, LeafOutcome, Operation};
use strongroom_base::{AttemptId, AuditSequence, BootId, LogIndex, NodeId, UnixMillis};
use strongroom_crypto::BatchSignature;
use strongroom_fuzz::Random;
use strongroom_raft::OverlapPacer;
use strongroom_state::{
    BatchOutcome, CommandOutcome, MapTables, ProposerPolicy, TransactionVerdict, apply, audit_leaf,
    audit_size, read_plain_record,
};
use strongroom_store_proto::store;
use tokio::{
    sync::{Notify, oneshot},
    task::yield_now,
};

use super::{
    BatchResolution, BatchSequencer, BatchSigner, BatchTransport, CommitAttempt, CommitOutcome,
    Ledger, run, send_state::AttemptSendState,
};

const LIVES: u64 = 600;
const ROUND_TRIP_MS: u64 = 24;
const SIGNATURE: BatchSignature = [7; 64];
/// Attempts depend on the revision of one of these.
const RECORDS: [store::PlainName; 2] = [store::PlainName::Keyring, store::PlainName::SealConfig];

/// The rest of the cluster, as a ledger sees it.
struct Cluster {
    log: Mutex<Log>,
    random: Mutex<Random>,
    unsealed: AtomicBool,
    /// Whether each step takes real time, so that batches overlap.
    is_far: bool,
}

impl Cluster {
    /// Lets others run, for `ms` if the cluster is far away.
    async fn pause(&self, ms: u64) {
        if self.is_far {
            tokio::time::sleep(Duration::from_millis(ms)).await;
        } else {
            yield_now().await;
        }
    }
}

#[derive(Default)]
struct Log {
    tables: MapTables,
    index: u64,
    /// Batches of the other members.
    others: u64,
}

impl Log {
    fn commit(&mut self, batch: Vec<u8>) -> BatchOutcome {
        self.index += 1;
        let body = Some(store::command::Body::Batch(batch));
        let command =
            store::Command { format: 1, stamp_ms: 1, body, signature: SIGNATURE.to_vec() };
        let entry = command.encode_to_vec();
        let applied =
            apply(&mut self.tables, &ProposerPolicy::Anyone, LogIndex(self.index), &entry);
        match applied.unwrap().outcome {
            CommandOutcome::Batch(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    fn revision(&self, name: store::PlainName) -> u64 {
        read_plain_record(&self.tables, name).unwrap().map_or(0, |record| record.revision.0)
    }

    fn guard(&self, name: store::PlainName) -> store::Guard {
        let version = store::PlainVersion { name: name.into(), revision: self.revision(name) };
        store::Guard { expect: Some(store::guard::Expect::Plain(version)) }
    }

    /// Another member changes a record that attempts depend on.
    fn change(&mut self, name: store::PlainName) {
        self.others += 1;
        let write = store::PlainWrite { name: name.into(), value: vec![1] };
        let transaction = store::Transaction {
            decided_at: self.index,
            reads: vec![0],
            writes: vec![store::Write { target: Some(store::write::Target::Plain(write)) }],
            ..Default::default()
        };
        let batch = store::Batch {
            node_id: 2,
            boot_count: 1,
            boot_nonce: 1,
            sequence: self.others,
            guards: vec![self.guard(name)],
            transactions: vec![transaction],
        };
        assert_eq!(self.commit(batch.encode_to_vec()).verdicts, [TransactionVerdict::Admitted]);
    }

    /// How often each attempt is recorded.
    fn recorded(&self) -> BTreeMap<u64, u64> {
        let mut recorded = BTreeMap::new();
        for sequence in 0..audit_size(&self.tables).unwrap() {
            let leaf = audit_leaf(&self.tables, AuditSequence(sequence)).unwrap().unwrap();
            let attempt = *AuditLeaf::decode(&leaf.leaf).unwrap().attempt.as_bytes();
            *recorded.entry(u128::from_be_bytes(attempt) as u64).or_default() += 1;
        }
        recorded
    }
}

impl BatchTransport for Cluster {
    async fn resolve(
        &self,
        _: u64,
        batch: Bytes,
        signature: BatchSignature,
        wanted: impl Fn() -> bool + Send + Sync,
        doubt: impl Fn(bool) -> bool + Send + Sync,
    ) -> BatchResolution {
        assert_eq!(signature, SIGNATURE);
        let mut may_be_proposed = false;
        loop {
            if !doubt(true) {
                assert!(!may_be_proposed, "taken back, and proposed");
                return BatchResolution::Refused;
            }
            self.pause(ROUND_TRIP_MS).await;
            let chance = self.random.lock().below(8);
            match chance {
                // Lost on the way, or there is no leader.
                0..=3 => {}
                // Committed, and the answer is lost.
                4 | 5 => {
                    self.log.lock().commit(batch.to_vec());
                    may_be_proposed = true;
                }
                _ => return BatchResolution::Applied(self.log.lock().commit(batch.to_vec())),
            }
            doubt(may_be_proposed);
            if !wanted() {
                return if may_be_proposed {
                    BatchResolution::Abandoned
                } else {
                    BatchResolution::Refused
                };
            }
            self.pause(5).await;
        }
    }
}

impl BatchSigner for Cluster {
    fn sign(&self, _: &Bytes) -> Option<BatchSignature> {
        self.unsealed.load(Ordering::Relaxed).then_some(SIGNATURE)
    }
}

/// An attempt with a record of its own number, which depends on `guard`.
fn attempt(number: u64, guard: store::Guard) -> CommitAttempt {
    let leaf = AuditLeaf {
        kind: AuditEventKind::Use,
        operation: Operation::Decrypt,
        outcome: LeafOutcome::Success,
        attempt: AttemptId::from_bytes(u128::from(number).to_be_bytes()),
        principal: None,
        key: None,
        key_version: None,
        node: NodeId::new(1).unwrap(),
        boot_count: 1,
        node_time: UnixMillis(1),
        item_count: 0,
        further_keys: Vec::new(),
        uses: Vec::new(),
        commitments: None,
        detail: LeafFacts::default(),
    };
    let record = store::AuditRecord { leaf: leaf.encode().unwrap(), body: Vec::new() };
    let transaction =
        store::Transaction { reads: vec![0], records: vec![record], ..Default::default() };
    let deadline = Instant::now() + Duration::from_hours(1);
    CommitAttempt { transaction, guards: vec![guard], deadline }
}

fn start<P: BatchTransport>(
    ledger: &Ledger,
    authority: Arc<Cluster>,
    proposals: Arc<P>,
) -> tokio::task::JoinHandle<()> {
    let histogram = Histogram::with_opts(HistogramOpts::new("attempts", "of a batch")).unwrap();
    let (node, boot) = (NodeId::new(1).unwrap(), BootId { count: 1, nonce: 1 });
    let sequences = Arc::new(BatchSequencer::default());
    tokio::spawn(run(ledger.clone(), node, boot, sequences, authority, proposals, histogram))
}

fn cluster(seed: u64, is_far: bool) -> Arc<Cluster> {
    let unsealed = AtomicBool::new(true);
    Arc::new(Cluster {
        log: Mutex::default(),
        random: Mutex::new(Random::new(seed)),
        unsealed,
        is_far,
    })
}

/// A caller, and what it was told.
struct Call {
    journey: Arc<AttemptSendState>,
    verdict: oneshot::Receiver<CommitOutcome>,
    told: Option<CommitOutcome>,
}

impl Call {
    /// Checks for the verdict; leaves without one if the deadline has come.
    fn look(&mut self, late: bool) {
        if self.told.is_some() {
            return;
        }
        self.told = match self.verdict.try_recv() {
            Ok(settled) => Some(settled),
            Err(_) if !late => None,
            Err(_) if self.journey.withdraw() => Some(CommitOutcome::NotProposed),
            Err(_) => Some(CommitOutcome::Unknown),
        };
        if late {
            self.verdict.close();
        }
    }
}

async fn live(seed: u64, is_far: bool) {
    let (cluster, ledger) = (cluster(seed, is_far), Ledger::default());
    ledger.open();
    let task = start(&ledger, Arc::clone(&cluster), Arc::clone(&cluster));
    let (mut random, mut calls) = (Random::new(!seed), BTreeMap::new());
    for number in 1..=4 + random.below(40) as u64 {
        match random.below(12) {
            0 => cluster.log.lock().change(*random.pick(&RECORDS)),
            1 => {
                cluster.unsealed.store(false, Ordering::Relaxed);
                ledger.close();
            }
            2 | 3 => {
                cluster.unsealed.store(true, Ordering::Relaxed);
                ledger.open();
            }
            _ => {
                let guard = cluster.log.lock().guard(*random.pick(&RECORDS));
                let (waiter, verdict) = oneshot::channel();
                if let Ok(journey) = ledger.queue.push(attempt(number, guard), waiter) {
                    calls.insert(number, Call { journey, verdict, told: None });
                }
            }
        }
        for _ in 0..random.below(4) {
            cluster.pause(8).await;
        }
        calls.values_mut().for_each(|call| call.look(random.one_in(12)));
    }
    // Every caller that still waits gets an answer in the end, or leaves.
    for _ in 0..200 {
        cluster.pause(1).await;
    }
    calls.values_mut().for_each(|call| call.look(true));
    for _ in 0..50 {
        cluster.pause(1).await;
    }
    task.abort();
    let recorded = cluster.log.lock().recorded();
    for (number, call) in &calls {
        let times = recorded.get(number).copied().unwrap_or(0);
        let holds = match call.told {
            Some(CommitOutcome::Verdict { verdict: TransactionVerdict::Admitted, .. }) => {
                times == 1
            }
            Some(CommitOutcome::Unknown) => times <= 1,
            Some(_) => times == 0,
            None => false,
        };
        assert!(holds, "seed {seed}: {:?}, and recorded {times} times", call.told);
    }
    assert!(recorded.keys().all(|number| calls.contains_key(number)));
}

#[tokio::test]
async fn what_a_caller_was_told_is_true_of_the_log_for_ever() {
    for seed in 0..LIVES {
        live(seed, false).await;
    }
}

#[tokio::test]
async fn that_also_holds_while_batches_overlap() {
    futures::future::join_all((0..LIVES / 4).map(|seed| live(seed, true))).await;
}

/// A distant cluster that answers the second batch only when told.
struct OneHeld {
    cluster: Arc<Cluster>,
    go_on: Notify,
}

impl BatchTransport for OneHeld {
    async fn resolve(
        &self,
        sequence: u64,
        batch: Bytes,
        _: BatchSignature,
        _: impl Fn() -> bool + Send + Sync,
        _: impl Fn(bool) -> bool + Send + Sync,
    ) -> BatchResolution {
        self.cluster.pause(ROUND_TRIP_MS).await;
        if sequence == 2 {
            self.go_on.notified().await;
        }
        BatchResolution::Applied(self.cluster.log.lock().commit(batch.to_vec()))
    }
}

#[tokio::test]
async fn only_a_few_batches_overtake_one_that_is_held_up() {
    let ledger = Ledger::default();
    ledger.open();
    let proposals = Arc::new(OneHeld { cluster: cluster(0, true), go_on: Notify::new() });
    let task = start(&ledger, Arc::clone(&proposals.cluster), Arc::clone(&proposals));
    let commit = |number| {
        let ledger = ledger.clone();
        let attempt = attempt(number, Log::default().guard(RECORDS[0]));
        tokio::spawn(async move {
            let settled =
                tokio::time::timeout(Duration::from_secs(30), ledger.commit(attempt)).await;
            assert!(matches!(
                settled,
                Ok(CommitOutcome::Verdict { verdict: TransactionVerdict::Admitted, .. })
            ));
        })
    };
    commit(1).await.unwrap();
    let held = commit(2);
    while ledger.stats().queued > 0 || ledger.stats().oldest.is_zero() {
        yield_now().await;
    }
    for number in (3..).take(OverlapPacer::IN_FLIGHT_MAX - 1) {
        commit(number).await.unwrap();
    }
    let next = commit(100);
    proposals.cluster.pause(4 * ROUND_TRIP_MS).await;
    assert_eq!(ledger.stats().queued, 1);
    proposals.go_on.notify_one();
    tokio::try_join!(held, next).unwrap();
    task.abort();
}

/// Loses the first batch, and continues when told.
#[derive(Default)]
struct Lost {
    lost: Notify,
    go_on: Notify,
    /// Number of transactions in each batch that might be proposed.
    batches: Mutex<Vec<usize>>,
}

impl BatchTransport for Lost {
    async fn resolve(
        &self,
        sequence: u64,
        batch: Bytes,
        _: BatchSignature,
        _: impl Fn() -> bool + Send + Sync,
        doubt: impl Fn(bool) -> bool + Send + Sync,
    ) -> BatchResolution {
        let transactions = store::Batch::decode(batch).unwrap().transactions.len();
        let may_be_proposed = || {
            let may_be_proposed = doubt(true);
            self.batches.lock().extend(may_be_proposed.then_some(transactions));
            may_be_proposed
        };
        if sequence == 1 && may_be_proposed() {
            doubt(false);
            self.lost.notify_one();
            self.go_on.notified().await;
        }
        if !may_be_proposed() {
            return BatchResolution::Refused;
        }
        BatchResolution::Applied(BatchOutcome {
            node_id: 1,
            boot: BootId { count: 1, nonce: 1 },
            sequence,
            log_index: LogIndex(9),
            is_duplicate: false,
            verdicts: vec![TransactionVerdict::Admitted; transactions],
            first_sequence: AuditSequence(0),
        })
    }
}

#[tokio::test]
async fn whoever_was_told_that_nothing_was_proposed_is_not_sent_with_the_others() {
    let (ledger, proposals) = (Ledger::default(), Arc::new(Lost::default()));
    ledger.open();
    let guard = Log::default().guard(RECORDS[0]);
    let push = |number| {
        let (waiter, verdict) = oneshot::channel();
        (ledger.queue.push(attempt(number, guard.clone()), waiter).unwrap(), verdict)
    };
    let ((leaves, _verdict), (_, stays)) = (push(1), push(2));
    let task = start(&ledger, cluster(0, false), Arc::clone(&proposals));
    proposals.lost.notified().await;
    assert!(leaves.withdraw(), "nothing was proposed so far");
    proposals.go_on.notify_one();
    let admitted =
        CommitOutcome::Verdict { verdict: TransactionVerdict::Admitted, index: LogIndex(9) };
    assert_eq!(stays.await.unwrap(), admitted);
    assert_eq!(*proposals.batches.lock(), [2, 1]);
    task.abort();
}
