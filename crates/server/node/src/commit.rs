//! The path of a request to its committed audit record, which is where it is authorised.

pub mod access_key_uses;
pub mod admission;
pub mod attempt;
pub mod backup_location;
pub mod caller;
pub mod callers;
pub mod concurrency;

pub mod errors;
pub mod hold;
pub mod internal_transactions;
pub mod journal_usage;
pub mod ledger;
mod low_priority;
pub(crate) mod proposer;
pub(crate) mod rate_limits;
pub(crate) mod record;
pub mod refusals;
pub mod request;
pub mod sign_ins;

use std::sync::Arc;

use strongroom_base::limits;

use self::{
    admission::BatchAdmission,
    callers::CallerLimiter,
    concurrency::ConcurrencyLimiter,
    ledger::{BatchSequencer, Ledger},
    proposer::Proposer,
    refusals::RefusalBudgets,
};
use crate::config::rates::OperationRates;

/// The parts of a node's commit layer, which a request passes on its way to a committed audit
/// record.
pub struct CommitParts {
    /// Batches attempts, and tracks them until they are committed.
    pub ledger: Ledger,
    /// The sequence numbers of the batches since this node started.
    pub sequences: Arc<BatchSequencer>,
    /// Sends batches to the leader.
    pub proposer: Arc<Proposer>,
    /// Decides what this node accepts into the Raft log while it leads.
    pub admission: Arc<BatchAdmission>,
    /// Limits what each principal's refused calls add to the audit log.
    refusals: RefusalBudgets,
    /// Limits how many refused sign-ins are recorded in the audit log.
    refused_sign_ins: sign_ins::SignInRefusalLimiter,
    /// Tracks and limits each caller's load on this node.
    pub callers: Arc<CallerLimiter>,
    /// Limits how many searches of the audit log and of keys run at a time.
    pub searches: ConcurrencyLimiter,
    /// Limits how many slow computations run at a time.
    pub computations: ConcurrencyLimiter,
    /// Limits how many RSA keys are generated at a time, in addition to `computations`, because
    /// each takes seconds.
    pub rsa_keys: ConcurrencyLimiter,
    /// The access keys that were recently used on this node.
    pub access_key_uses: access_key_uses::AccessKeyUses,
    /// Tracks the size of the journal of changes.
    pub journal: journal_usage::JournalUsageTracker,
    /// The connection to the location of scheduled backups.
    pub backup_location: backup_location::BackupLocationClient,
}

impl CommitParts {
    pub(crate) fn new(
        proposer: Arc<Proposer>,
        admission: Arc<BatchAdmission>,
        rates: OperationRates,
    ) -> Self {
        Self {
            ledger: Ledger::default(),
            sequences: Arc::default(),
            proposer,
            admission,
            refusals: RefusalBudgets::default(),
            refused_sign_ins: <_>::default(),
            callers: Arc::new(CallerLimiter::new(rates)),
            searches: ConcurrencyLimiter::new(limits::SEARCHES_MAX),
            computations: computation_limiter(),
            rsa_keys: ConcurrencyLimiter::new(processors_beside_raft().div_ceil(4)),
            access_key_uses: <_>::default(),
            journal: <_>::default(),
            backup_location: <_>::default(),
        }
    }
}

/// Creates the concurrency limit for slow computations.
fn computation_limiter() -> ConcurrencyLimiter {
    match low_priority::pool() {
        // One principal gets at most half of the slots. So it can use every idle processor, and
        // another principal still finds a free thread.
        Some(pool) => ConcurrencyLimiter::new(2 * low_priority::processors()).with_runtime(pool),
        None => ConcurrencyLimiter::new(processors_beside_raft()),
    }
}

/// Returns the number of processors minus one for Raft, but at least 1.
fn processors_beside_raft() -> usize {
    low_priority::processors().saturating_sub(1).max(1)
}
