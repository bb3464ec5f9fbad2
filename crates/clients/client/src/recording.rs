//! Clients that note a command's changes: the one that it would make, for a plan, or those that it
//! has made, for the check after a removal. This is not a stable API.

use std::{
    sync::{Arc, Mutex, OnceLock, PoisonError},
    time::{Duration, Instant},
};

use strongroom_operations::{CallEffect, Operation, all_calls};
use strongroom_wire::AnyCall;
use tonic::Status;

use crate::{Error, RequestId, proto::PlanStep};

/// Keeps the first change that a client was asked to send. Clones share it.
#[doc(hidden)]
#[derive(Clone, Default)]
pub struct ChangeRecorder(Arc<OnceLock<PlanStep>>);

impl ChangeRecorder {
    /// Returns the first change, if there was one.
    #[must_use]
    pub fn first_change(&self) -> Option<PlanStep> {
        self.0.get().cloned()
    }

    /// Returns the error that ends `call`, unless that only reads and may be sent.
    pub(crate) fn intercept(&self, call: &AnyCall) -> Option<Error> {
        let method = call.method();
        let only_reads = match Operation::from_name(method) {
            Some(operation) => operation.side_effects().is_empty(),
            None => {
                all_calls().any(|spec| spec.method() == method && spec.effect == CallEffect::Reads)
            }
        };
        if only_reads {
            return None;
        }
        self.0.get_or_init(|| call.to_plan_step());
        let status = Status::failed_precondition("the change was only recorded");
        Some(Error::from_status(&status, Duration::ZERO))
    }
}

/// A change that has succeeded: its gRPC method, its request id, and when it was sent.
type SentChange = (&'static str, RequestId, Instant);

/// Keeps the changes that a client has made. Clones share them.
#[doc(hidden)]
#[derive(Clone, Default)]
pub struct SentChanges(Arc<Mutex<Vec<SentChange>>>);

impl SentChanges {
    /// More than the cluster checks at once, so that it refuses a list that was cut off.
    const COUNT_MAX: usize = 10_001;

    /// Returns the changes since the last call, oldest first.
    #[must_use]
    pub fn take(&self) -> Vec<SentChange> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn add(&self, method: &'static str, request_id: RequestId, time: Instant) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // The last place goes to the newest change, because a plan's removals come at its end.
        all.truncate(Self::COUNT_MAX - 1);
        all.push((method, request_id, time));
    }
}
