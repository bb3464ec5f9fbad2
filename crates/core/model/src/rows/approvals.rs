//! Rows of the second-person rule, and of the changes that are pending approval.

use std::collections::BTreeMap;

use strongroom_audit::Operation;
use strongroom_base::{ChangeId, PrincipalId, UnixMillis, limits};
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
}

impl PendingChange {
    /// Encodes the row of a change that needs a second person's approval.
    pub(super) fn encode(&self) -> Vec<u8> {
        let part = |(name, value): &(String, String)| store::ChangePart {
            name: name.clone(),
            value: value.clone(),
        };
        let approver = self.approver.as_ref();
        format::encode(&store::PendingChangeRow {
            operation: self.operation.number().into(),
            parts: self.parts.iter().map(part).collect(),
            person: self.requested_by.as_bytes().to_vec(),
            caller: self.requester_arn.clone(),
            created_ms: self.created.0,
            expires_ms: self.expires.0,
            approver: approver.map(|it| it.person.as_bytes().to_vec()).unwrap_or_default(),
            approved_by: approver.map(|it| it.arn.clone()).unwrap_or_default(),
            barred: self.barred_approver.map(|id| id.as_bytes().to_vec()).unwrap_or_default(),
        })
    }

    /// Decodes the row of a change that needs a second person's approval.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "PendingChangeRow";
        let row: store::PendingChangeRow = format::decode(ROW, bytes)?;
        let operation = u16::try_from(row.operation).ok().and_then(Operation::from_number);
        let approver = match row.approver.as_slice() {
            [] => None,
            person => Some(Approver {
                person: format::principal_id("approver", person)?,
                arn: row.approved_by,
            }),
        };
        Ok(Self {
            operation: operation.ok_or_else(|| invalid_field(ROW, "operation"))?,
            parts: row.parts.into_iter().map(|part| (part.name, part.value)).collect(),
            requested_by: format::principal_id("person", &row.person)?,
            requester_arn: row.caller,
            created: UnixMillis(row.created_ms),
            expires: UnixMillis(row.expires_ms),
            approver,
            barred_approver: match row.barred.as_slice() {
                [] => None,
                person => Some(format::principal_id("barred", person)?),
            },
        })
    }
}
