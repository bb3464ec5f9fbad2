//! The requests that are stored with a pending change. To this crate, a request is opaque bytes.

use strongroom_audit::Operation;
use strongroom_base::{ChangeId, limits};

use super::row_write;
use crate::{
    decision::{DecisionReader, ReadOutcome, RowChange},
    decision_context::DecisionContext,
    errors::{QuotaKind, Refusal},
    rows::{
        PendingChange, PendingStep, PendingStepsPiece,
        read::ReadError,
        tables::{RowId, RowTable},
    },
};

/// A gRPC request as its author has sent it. Has no `Debug`, because it can contain a secret.
#[derive(Clone)]
pub struct StepRequest {
    /// The operation whose call the request is for.
    pub call: Operation,
    /// The encoded request.
    pub bytes: Vec<u8>,
    /// The number of the plan's step whose new key the request is about.
    pub key_from_step: Option<u32>,
}

impl StepRequest {
    /// Returns a digest that identifies the request. It is keyed, so that nobody can use it to
    /// guess a secret in the request.
    pub(super) fn digest(&self, ctx: &DecisionContext<'_>) -> Vec<u8> {
        let call = self.call.number().to_be_bytes();
        let key_from_step = self.key_from_step.unwrap_or(0).to_be_bytes();
        let input = [call.as_slice(), &key_from_step, &self.bytes].concat();
        ctx.index.row_id_for_name(RowTable::PendingSteps, &input).as_bytes().to_vec()
    }

    /// Returns the step that stores this request, without a description.
    pub(super) fn to_pending_step(&self, ctx: &DecisionContext<'_>) -> PendingStep {
        PendingStep {
            call: self.call,
            request: Some(self.bytes.clone()),
            request_digest: self.digest(ctx),
            key_from_step: self.key_from_step,
            operation: self.call,
            parts: Vec::new(),
            fingerprint: None,
        }
    }
}

/// Returns the row changes that store the steps of a change, one for each piece.
pub(super) fn step_writes(
    reader: &mut DecisionReader<'_>,
    id: ChangeId,
    steps: &[PendingStep],
) -> ReadOutcome<Vec<RowChange>> {
    let encoded = PendingStep::encode_all(steps);
    if encoded.len() > limits::PLAN_BYTES_MAX || steps.len() > limits::PLAN_STEPS_MAX {
        return Ok(Err(Refusal::LimitExceeded(QuotaKind::Plan)));
    }
    let mut writes = Vec::new();
    for (piece_index, piece) in (0..).zip(encoded.chunks(PendingStepsPiece::BYTES_MAX)) {
        let row = RowId::steps_of_change(id, piece_index);
        reader.find::<PendingStepsPiece>(row)?;
        writes.push(row_write(row, PendingStepsPiece(piece.to_vec())));
    }
    Ok(Ok(writes))
}

/// Reads the steps of a change. There are none if its request is not stored.
pub(super) fn read_steps(
    reader: &mut DecisionReader<'_>,
    id: ChangeId,
    change: &PendingChange,
) -> Result<Vec<PendingStep>, ReadError> {
    let mut encoded = Vec::new();
    for piece_index in 0..change.step_rows {
        let piece =
            reader.must_find::<PendingStepsPiece>(RowId::steps_of_change(id, piece_index))?;
        encoded.extend_from_slice(&piece.0);
    }
    PendingStep::decode_all(&encoded)
        .map_err(|error| ReadError::undecodable(RowTable::PendingSteps, error))
}
