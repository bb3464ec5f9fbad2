//! Rows of the second-person rule, and of the changes that are pending approval.

use std::collections::BTreeMap;

use strongroom_audit::Operation;
use strongroom_base::{ChangeId, KeyId, PrincipalId, UnixMillis, limits};
use strongroom_store_proto::{self as format, store};

use super::invalid_field;
use crate::rows::cluster::RecordError;

/// The second-person rule. While this row exists, changes to access and membership need another
/// person's approval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApprovalRule {
    /// How long a change can stay pending before it expires.
    pub valid_hours: u32,
}

impl ApprovalRule {
    /// Encodes the row of the second-person rule.
    pub(super) fn encode(self) -> Vec<u8> {
        format::encode(&store::ApprovalRuleRow { valid_hours: self.valid_hours })
    }

    /// Decodes the row of the second-person rule, and checks the range of `valid_hours`.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "ApprovalRuleRow";
        let store::ApprovalRuleRow { valid_hours } = format::decode(ROW, bytes)?;
        if !(1..=limits::APPROVAL_HOURS_MAX).contains(&valid_hours) {
            return Err(invalid_field(ROW, "valid_hours"));
        }
        Ok(Self { valid_hours })
    }
}

/// The index of all changes that are pending approval, each with its expiry in cluster time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PendingChanges(pub BTreeMap<ChangeId, UnixMillis>);

impl PendingChanges {
    /// Encodes the index row of all changes that are pending approval.
    pub(super) fn encode(&self) -> Vec<u8> {
        let change = |(id, expires): (&ChangeId, &UnixMillis)| store::PendingChangeEnd {
            change_id: id.as_bytes().to_vec(),
            expires_ms: expires.0,
        };
        format::encode(&store::PendingChangesRow { changes: self.0.iter().map(change).collect() })
    }

    /// Decodes the index row of all changes that are pending approval, which must be sorted by id.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "PendingChangesRow";
        let row: store::PendingChangesRow = format::decode(ROW, bytes)?;
        if !row.changes.is_sorted_by(|one, next| one.change_id < next.change_id) {
            return Err(invalid_field(ROW, "changes"));
        }
        let changes = row.changes.into_iter().map(|change| {
            let id = ChangeId::from_slice(&change.change_id)
                .map_err(|_| invalid_field(ROW, "change_id"));
            id.map(|id| (id, UnixMillis(change.expires_ms)))
        });
        changes.collect::<Result<_, RecordError>>().map(Self)
    }
}

/// The person who approved a pending change.
#[derive(Clone, PartialEq, Eq)]
pub struct Approver {
    /// The id that identifies the person.
    pub person: PrincipalId,
    /// The ARN with which the person made the approving request.
    pub arn: String,
}

/// A change that needs a second person's approval. Has no `Debug`, so that names stay out of
/// traces.
#[derive(Clone, PartialEq, Eq)]
pub struct PendingChange {
    /// The requested operation.
    pub operation: Operation,
    /// A human-readable description of the change, as pairs of name and value.
    pub parts: Vec<(String, String)>,
    /// The id that identifies the person who requested the change.
    pub requested_by: PrincipalId,
    /// The ARN of the requester.
    pub requester_arn: String,
    /// When the change was requested.
    pub created: UnixMillis,
    /// When the change expires, in cluster time.
    pub expires: UnixMillis,
    /// `None` until the change is approved.
    pub approver: Option<Approver>,
    /// A person who can't approve the change either, in addition to the requester.
    pub barred_approver: Option<PrincipalId>,
    /// How many rows the change's steps take. 0 if no request is stored.
    pub step_rows: u8,
    /// How many steps of a plan have been carried out.
    pub steps_done: u32,
    /// The keys that those steps have created, by the number of the step.
    pub new_keys: BTreeMap<u32, KeyId>,
}

impl PendingChange {
    /// Encodes the row of a change that needs a second person's approval.
    pub(super) fn encode(&self) -> Vec<u8> {
        let key_of_step = |(number, key): (&u32, &KeyId)| store::KeyOfStep {
            step_number: *number,
            key_id: key.as_bytes().to_vec(),
        };
        let approver = self.approver.as_ref();
        format::encode(&store::PendingChangeRow {
            operation: self.operation.number().into(),
            parts: encode_parts(&self.parts),
            person: self.requested_by.as_bytes().to_vec(),
            caller: self.requester_arn.clone(),
            created_ms: self.created.0,
            expires_ms: self.expires.0,
            approver: approver.map(|it| it.person.as_bytes().to_vec()).unwrap_or_default(),
            approved_by: approver.map(|it| it.arn.clone()).unwrap_or_default(),
            barred: self.barred_approver.map(|id| id.as_bytes().to_vec()).unwrap_or_default(),
            step_rows: self.step_rows.into(),
            steps_done: self.steps_done,
            new_keys: self.new_keys.iter().map(key_of_step).collect(),
        })
    }

    /// Decodes the row of a change that needs a second person's approval.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "PendingChangeRow";
        let row: store::PendingChangeRow = format::decode(ROW, bytes)?;
        let mut new_keys = BTreeMap::new();
        for key in &row.new_keys {
            new_keys.insert(key.step_number, format::key_id("key_id", &key.key_id)?);
        }
        let approver = match row.approver.as_slice() {
            [] => None,
            person => Some(Approver {
                person: format::principal_id("approver", person)?,
                arn: row.approved_by,
            }),
        };
        Ok(Self {
            operation: decode_operation(ROW, row.operation)?,
            parts: decode_parts(row.parts),
            requested_by: format::principal_id("person", &row.person)?,
            requester_arn: row.caller,
            created: UnixMillis(row.created_ms),
            expires: UnixMillis(row.expires_ms),
            approver,
            barred_approver: match row.barred.as_slice() {
                [] => None,
                person => Some(format::principal_id("barred", person)?),
            },
            step_rows: row.step_rows.try_into().map_err(|_| invalid_field(ROW, "step_rows"))?,
            steps_done: row.steps_done,
            new_keys,
        })
    }
}

/// One request of a pending change. Has no `Debug`, so that names stay out of traces.
#[derive(Clone, PartialEq, Eq)]
pub struct PendingStep {
    /// The operation whose gRPC call the request is for.
    pub call: Operation,
    /// The encoded request, or `None` if it has a secret.
    pub request: Option<Vec<u8>>,
    /// An HMAC that identifies the request, with any secret in it.
    pub request_digest: Vec<u8>,
    /// The number of the earlier step whose new key the request is about.
    pub key_from_step: Option<u32>,
    /// The operation that the approver is shown.
    pub operation: Operation,
    /// The description that the approver is shown, as pairs of name and value.
    pub parts: Vec<(String, String)>,
    /// Identifies the one change that the step may make under the approval. `None` if the step
    /// needed no approval in the rehearsal, and so gets none.
    pub fingerprint: Option<Vec<u8>>,
}

impl PendingStep {
    /// Encodes all steps of a change. The result can be larger than a row.
    pub(crate) fn encode_all(steps: &[Self]) -> Vec<u8> {
        let encode_step = |step: &Self| store::PendingStep {
            call: step.call.number().into(),
            request: step.request.clone(),
            request_digest: step.request_digest.clone(),
            key_from_step: step.key_from_step.unwrap_or(0),
            operation: step.operation.number().into(),
            parts: encode_parts(&step.parts),
            fingerprint: step.fingerprint.clone().unwrap_or_default(),
        };
        format::encode(&store::PendingSteps { steps: steps.iter().map(encode_step).collect() })
    }

    /// Decodes the joined pieces of a change's steps.
    pub(crate) fn decode_all(bytes: &[u8]) -> Result<Vec<Self>, RecordError> {
        const MESSAGE: &str = "PendingSteps";
        let store::PendingSteps { steps } = format::decode(MESSAGE, bytes)?;
        let decode_step = |step: store::PendingStep| -> Result<Self, RecordError> {
            Ok(Self {
                call: decode_operation(MESSAGE, step.call)?,
                request: step.request,
                request_digest: step.request_digest,
                key_from_step: (step.key_from_step != 0).then_some(step.key_from_step),
                operation: decode_operation(MESSAGE, step.operation)?,
                parts: decode_parts(step.parts),
                fingerprint: (!step.fingerprint.is_empty()).then_some(step.fingerprint),
            })
        };
        steps.into_iter().map(decode_step).collect()
    }
}

/// As much of a pending change's encoded steps as fits into one row.
#[derive(Clone, PartialEq, Eq)]
pub struct PendingStepsPiece(pub Vec<u8>);

impl PendingStepsPiece {
    /// The size of a full piece, which leaves room for the row's encoding and encryption.
    pub(crate) const BYTES_MAX: usize = limits::ROW_BYTES_MAX - 1024;

    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::PendingStepsRow { piece: self.0.clone() })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let store::PendingStepsRow { piece } = format::decode("PendingStepsRow", bytes)?;
        Ok(Self(piece))
    }
}

fn encode_parts(parts: &[(String, String)]) -> Vec<store::ChangePart> {
    parts.iter().cloned().map(|(name, value)| store::ChangePart { name, value }).collect()
}

fn decode_parts(parts: Vec<store::ChangePart>) -> Vec<(String, String)> {
    parts.into_iter().map(|part| (part.name, part.value)).collect()
}

fn decode_operation(message: &'static str, number: u32) -> Result<Operation, RecordError> {
    let operation = u16::try_from(number).ok().and_then(Operation::from_number);
    operation.ok_or_else(|| invalid_field(message, "operation"))
}
