//! The gRPC service `strongroom.v1.Crypto`: key operations, with one module for each kind.

mod data_keys;
mod encryption;
mod macs;
mod shared_secrets;
mod signatures;

use std::sync::Arc;

use strongroom_model::{AuthenticatedCaller, DecisionContext, DecisionOutcome, ReadError, Refusal};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit, commit_blocking},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
    entropy::CallEntropy,
};
use strongroom_wire::v1;
use tonic::Status;

use super::convert::enum_to_wire;

/// Implements the gRPC service `strongroom.v1.Crypto`, which performs key operations.
#[derive(Clone)]
pub(crate) struct CryptoService {
    core: Arc<NodeCore>,
}

impl CryptoService {
    #[must_use]
    pub(crate) fn new(core: Arc<NodeCore>) -> Self {
        Self { core }
    }
}

serve!(CryptoService: crypto_server::Crypto);

/// Copies a secret into a response message. The transport keeps its own copy until it is sent, and
/// none of our types can wipe that.
fn expose_in_response(secret: &[u8]) -> Vec<u8> {
    secret.to_vec()
}

/// Converts the refusal of one item of a batch to its error message.
pub(super) fn item_error(refusal: &Refusal) -> v1::ItemError {
    v1::ItemError {
        code: errors::code_for_class(refusal.class()).into(),
        reason: refusal.reason().text().to_owned(),
        message: refusal.to_string(),
        field: match refusal {
            Refusal::InvalidArgument { field, .. } => (*field).to_owned(),
            _ => String::new(),
        },
    }
}

/// Decides and commits a key operation. If `slow`, the computation runs on a separate thread.
async fn run_key_operation<R: Send + 'static>(
    core: &Arc<NodeCore>,
    caller: UnverifiedCaller,
    slow: bool,
    decide: impl Fn(
        &DecisionContext<'_>,
        &AuthenticatedCaller,
        &mut CallEntropy,
    ) -> Result<DecisionOutcome<R>, ReadError>
    + Send
    + Sync
    + 'static,
) -> Result<R, Status> {
    if slow {
        commit_blocking(core, caller, RequestEffect::Use, decide).await
    } else {
        commit(core, &caller, RequestEffect::Use, decide).await
    }
}
