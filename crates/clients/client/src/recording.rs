//! A client that notes the change which a command would make, instead of sending it. The command
//! line builds plans from such changes. This is not a stable API.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use strongroom_operations::{CallEffect, Operation, all_calls};
use strongroom_wire::AnyCall;
use tonic::Status;

use crate::{Error, proto::PlanStep};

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
