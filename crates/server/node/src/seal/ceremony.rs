//! Stores the steps of seal ceremonies until a quorum has committed their audit records.
//!
//! A step (a share accepted or refused, a seal) happens on one node, often while no quorum can
//! record it. The node first writes it to a small durable backlog, and removes it when its record
//! is committed. A step is normally recorded once, but is recorded again if the node is sealed or
//! dies in between.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use parking_lot::Mutex;
use strongroom_audit::{AuditFact, AuditLeaf, FactName, LeafFacts, Operation, Reason};
use strongroom_barrier::ShareRefusal;
use strongroom_base::LogIndex;
use strongroom_model::{self as model, facts};
use strongroom_state::TransactionVerdict;
use strongroom_storage::{CeremonyBacklog, CeremonyBacklogError, CeremonyRecord};
use strongroom_store_proto::store;
use tokio::sync::Notify;
use tonic::Status;

use crate::{
    cluster::ClusterParts,
    commit::{caller::UnverifiedCaller, internal_transactions},
    commit::{
        ledger::{self, BatchResolution, CommitAttempt},
        record,
    },
    core::NodeCore,
};

/// Why a share was not accepted in a ceremony other than unsealing.
pub enum ShareSubmitError {
    /// The share itself was refused.
    Share(ShareRefusal),
    /// The request failed for another reason.
    Call(Status),
}

impl From<Status> for ShareSubmitError {
    fn from(status: Status) -> Self {
        Self::Call(status)
    }
}

/// The maximum number of steps recorded in one batch.
const STEPS_PER_BATCH_MAX: usize = 64;
/// The pause after steps could not be recorded.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// How many refusals with the same operation and reason are recorded individually in a
/// [`REFUSAL_WINDOW`]. Further ones are counted, and recorded as one event at its end.
const INDIVIDUAL_REFUSALS_MAX: u32 = 16;
/// The period in which at most [`INDIVIDUAL_REFUSALS_MAX`] refusals of one kind are recorded
/// individually.
const REFUSAL_WINDOW: Duration = Duration::from_mins(1);
/// How often to check for windows that have ended.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Records the steps of seal ceremonies in the audit log, storing them durably until a quorum has
/// committed them.
pub struct CeremonyRecorder {
    /// The durable queue of ceremony steps whose audit records are not committed yet.
    backlog: CeremonyBacklog,
    /// The recent refusals by operation and reason, so that a flood of them is counted instead of
    /// recorded one by one.
    refusals: Mutex<BTreeMap<RefusalGroup, RefusalWindow>>,
    /// Wakes the task that commits ceremony steps when one is added to the backlog.
    arrival: Notify,
}

/// The operation and reason by which refusals are grouped for counting.
type RefusalGroup = (Operation, Reason);

/// How many refusals of one kind were recorded individually, and how many only counted, since their
/// window began.
#[derive(Clone, Copy, Debug)]
struct RefusalWindow {
    /// When the first refused ceremony step of this kind began the period.
    since: Instant,
    /// How many refused ceremony steps got their own audit record in this period.
    recorded: u32,
    /// How many further refused ceremony steps were only counted, for one summary record.
    counted: u64,
}

impl RefusalWindow {
    fn new(since: Instant) -> Self {
        Self { since, recorded: 0, counted: 0 }
    }

    /// Adds a refusal. Returns true if it is to be recorded individually, and false if it was only
    /// counted.
    fn add_refusal(&mut self) -> bool {
        let singly = self.recorded < INDIVIDUAL_REFUSALS_MAX;
        if singly {
            self.recorded += 1;
        } else {
            self.counted += 1;
        }
        singly
    }

    /// Whether the period for counting refused ceremony steps has ended.
    fn is_over(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.since) >= REFUSAL_WINDOW
    }
}

impl CeremonyRecorder {
    /// Creates a recorder for `backlog`, which may still contain steps from earlier runs.
    #[must_use]
    pub(crate) fn new(backlog: CeremonyBacklog) -> Self {
        Self { backlog, refusals: Mutex::default(), arrival: Notify::new() }
    }

    /// Stores a step durably, to be recorded in the audit log later. Of a flood of refusals, only a
    /// few are stored, followed by a count.
    pub async fn record(
        self: &Arc<Self>,
        core: &NodeCore,
        operation: Operation,
        refused: Option<Reason>,
        facts: &[AuditFact],
    ) {
        if let Some(reason) = refused {
            let now = Instant::now();
            let mut refusals = self.refusals.lock();
            let window =
                refusals.entry((operation, reason)).or_insert_with(|| RefusalWindow::new(now));
            if !window.add_refusal() {
                return;
            }
        }
        self.store_in_backlog(core, operation, refused, facts).await;
    }

    /// Records a step with its caller's certificate and address. If that can't be committed now,
    /// the step goes into the backlog, without an audit body.
    pub async fn record_with_caller(
        self: &Arc<Self>,
        core: &NodeCore,
        caller: &UnverifiedCaller,
        operation: Operation,
        facts: &[AuditFact],
    ) {
        if let Ok(secrets) = core.lifecycle.serving_secrets() {
            let step = |ctx: &model::DecisionContext<'_>| {
                Ok(Some(model::record_step_while_unsealed(ctx, operation, facts)))
            };
            // Leave time to store the step instead.
            let deadline = Instant::now() + caller.deadline().half_of_time_left();
            if let Ok(Some(TransactionVerdict::Admitted)) =
                internal_transactions::commit_until(core, secrets, Some(caller), deadline, step)
                    .await
            {
                return;
            }
        }
        self.record_sealed(core, caller, operation, facts).await;
    }

    /// Stores a step in the backlog with all that a sealed node can record about its caller: the id
    /// of the certificate.
    pub async fn record_sealed(
        self: &Arc<Self>,
        core: &NodeCore,
        caller: &UnverifiedCaller,
        operation: Operation,
        facts: &[AuditFact],
    ) {
        let mut facts = facts.to_vec();
        if let Some(id) = caller.info.certificates.caller {
            facts.push(AuditFact::Number(FactName::Certificate, id.0));
        }
        self.store_in_backlog(core, operation, None, &facts).await;
    }

    /// Encodes a ceremony step as an audit leaf, and stores it durably until it can be committed.
    async fn store_in_backlog(
        self: &Arc<Self>,
        core: &NodeCore,
        operation: Operation,
        refused: Option<Reason>,
        facts: &[AuditFact],
    ) {
        let decision = model::record_ceremony_step(LogIndex(0), operation, refused, facts);
        let metadata = record::attempt_metadata(core, None);
        let encoded = model::encode_leaf_only(&decision, &metadata, None);
        let leaf = encoded.ok().and_then(|encoded| encoded.transaction.records.into_iter().next());
        let Some(record) = leaf else {
            tracing::error!(operation = operation.name(), "can't encode a ceremony record");
            return;
        };
        // A flood consists of refusals of one kind, which can share one entry of the backlog.
        let kind = refused.map_or(0, Reason::number);
        let ceremony = Arc::clone(self);
        let fatal = core.fatal;
        // Use a blocking thread: this waits for the disk, which may hang.
        let kept =
            tokio::task::spawn_blocking(move || match ceremony.backlog.push(kind, &record.leaf) {
                Ok(()) => {}
                Err(CeremonyBacklogError::Storage(error)) => fatal.storage(&error),
                Err(error) => tracing::error!(
                    %error,
                    "can't store a ceremony record that is not in the audit log yet"
                ),
            });
        if let Err(error) = kept.await {
            tracing::error!(
                %error,
                "a ceremony record was not stored before its entry in the audit log"
            );
        }
        self.arrival.notify_one();
    }

    /// Closes the windows that are over at `now`, and returns how many refusals were only counted
    /// in each.
    fn close_expired_windows(&self, now: Instant) -> Vec<(RefusalGroup, u64)> {
        let mut refusals = self.refusals.lock();
        let mut counted = Vec::new();
        refusals.retain(|kind, window| {
            let over = window.is_over(now);
            if over && window.counted > 0 {
                counted.push((*kind, window.counted));
            }
            !over
        });
        counted
    }
}

/// Records, at the end of each window, how many refusals were only counted. Never returns.
pub async fn count_refusals(core: Arc<NodeCore>) {
    let mut tick = tokio::time::interval(POLL_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        for ((operation, reason), count) in core.seal.ceremony.close_expired_windows(Instant::now())
        {
            tracing::warn!(operation = operation.name(), reason = reason.text(), count, "refused");
            core.seal
                .ceremony
                .store_in_backlog(&core, operation, Some(reason), &[facts::count(count)])
                .await;
        }
    }
}

/// Whether another node leads and has recently reported that it is unsealed, so that it would
/// refuse unsigned ceremony records.
fn leader_is_unsealed(cluster: &ClusterParts) -> bool {
    let leader = cluster.raft.status().leader.and_then(|leader| cluster.reports.latest(leader));
    leader.is_some_and(|report| report.is_fresh() && report.phase.has_secrets())
}

/// Returns the encoded audit leaf of a step. If the step stands for several of its kind, their
/// count is added to the leaf.
fn leaf_with_count(step: &CeremonyRecord) -> Vec<u8> {
    if step.count <= 1 {
        return step.record.clone();
    }
    let leaf = AuditLeaf::decode(&step.record).ok().and_then(|mut leaf| {
        let mut facts = leaf.detail.facts().to_vec();
        facts.push(facts::count(step.count.into()));
        leaf.detail = LeafFacts::new(facts).ok()?;
        leaf.encode().ok()
    });
    leaf.unwrap_or_else(|| step.record.clone())
}

/// Commits the steps in the backlog to the audit log as they arrive. Never returns.
pub async fn run(core: Arc<NodeCore>) {
    loop {
        let arrival = core.seal.ceremony.arrival.notified();
        let mut steps = core.seal.ceremony.backlog.list();
        steps.truncate(STEPS_PER_BATCH_MAX);
        if steps.is_empty() {
            arrival.await;
            continue;
        }
        let records = crate::secrets::records::read_plain_records(&core.replica.state);
        if records.is_ok_and(|records| records.cluster.is_outdated()) {
            // An older program may not know these steps, so they wait until the version is raised.
            tokio::time::sleep(RETRY_PAUSE).await;
            continue;
        }
        let is_unsealed = core.lifecycle.phase().has_secrets();
        if !is_unsealed && leader_is_unsealed(&core.cluster) {
            // An unsealed leader accepts nothing unsigned, so the steps wait until this node is
            // unsealed or a sealed node leads.
            tokio::time::sleep(RETRY_PAUSE).await;
            continue;
        }
        let applied = core.cluster.raft.applied();
        let mut attempts: Vec<CommitAttempt> = steps
            .iter()
            .map(|step| CommitAttempt {
                transaction: store::Transaction {
                    decided_at: applied.0,
                    records: vec![store::AuditRecord {
                        leaf: leaf_with_count(step),
                        body: Vec::new(),
                    }],
                    ..Default::default()
                },
                guards: Vec::new(),
                deadline: Instant::now(),
            })
            .collect();
        let sequence = core.commit.sequences.next();
        let batch = ledger::encode_batch(core.node, core.boot, sequence, attempts.iter_mut());
        let batch = Bytes::from(batch);
        let secrets = core.lifecycle.secrets();
        let signature = secrets.map(|secrets| secrets.member_signer().sign_batch(&batch));
        // Start again if this node is sealed or unsealed meanwhile, or if it can't sign and an
        // unsealed node has become the leader.
        let is_wanted = || {
            core.lifecycle.phase().has_secrets() == signature.is_some()
                && (signature.is_some() || !leader_is_unsealed(&core.cluster))
        };
        match core.commit.proposer.propose(sequence, batch, signature, is_wanted, |_| true).await {
            BatchResolution::Applied(_) => {
                let (ceremony, fatal) = (Arc::clone(&core.seal.ceremony), core.fatal);
                let removed = tokio::task::spawn_blocking(move || {
                    if let Err(error) = ceremony.backlog.remove(&steps) {
                        fatal.storage(&error);
                    }
                });
                if let Err(error) = removed.await {
                    tracing::error!(
                        %error,
                        "can't remove ceremony records that are already in the audit log"
                    );
                }
            }
            BatchResolution::Refused | BatchResolution::Abandoned => {
                tokio::time::sleep(RETRY_PAUSE).await
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_refusals_is_a_few_and_a_count() {
        let start = Instant::now();
        let mut refusals = RefusalWindow::new(start);
        let singly = (0..1000).filter(|_| refusals.add_refusal()).count();
        assert_eq!(singly, INDIVIDUAL_REFUSALS_MAX as usize);
        assert_eq!(refusals.counted, 1000 - u64::from(INDIVIDUAL_REFUSALS_MAX));
        assert!(!refusals.is_over(start + REFUSAL_WINDOW / 2));
        assert!(refusals.is_over(start + REFUSAL_WINDOW));
    }
}
