//! Finds who can manage keys without a second person, for the production checklist.

use strongroom_base::KeyId;
use strongroom_policy::WAIVER_ACTION;

use super::identity::{Identity, Premise};
use crate::{
    Role,
    access::{rights::AccessTarget, sessions::Session},
    decision::DecisionReader,
    decision_context::DecisionContext,
    references::KeyReference,
    rows::{Principal, PrincipalAttachments, PrincipalKind, read::ReadError, tables::RowId},
};

/// A user or role with a policy that spells out `strongroom:ManageKeysWithoutApproval`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct WaiverHolder {
    /// The user's name, or `role/NAME`.
    pub name: String,
    /// Whether the waiver also covers keys that no id, tag or alias marks as the holder's own.
    pub covers_any_key: bool,
}

/// Examines a row of [`crate::RowTable::Principals`], and returns the principal if it has the waiver.
pub fn find_waiver_holder(
    ctx: &DecisionContext<'_>,
    row: RowId,
) -> Result<Option<WaiverHolder>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let principal = reader.must_find::<Principal>(row)?;
    if principal.deleted {
        return Ok(None);
    }
    let attachments = reader.must_find::<PrincipalAttachments>(row)?;
    let identity =
        Identity::read(ctx, (&principal, &attachments), Role::Policy, Session::SIMULATED_NAME)?;
    if !identity.policies.can_allow(WAIVER_ACTION) {
        return Ok(None);
    }
    let any_key = KeyReference::Id(KeyId::from_bytes([0; 16]));
    let paths =
        identity.paths(ctx, WAIVER_ACTION, AccessTarget::Missing(&any_key), &Premise::default())?;
    let prefix = if principal.kind == PrincipalKind::Role { "role/" } else { "" };
    let name = format!("{prefix}{}", principal.name);
    Ok(Some(WaiverHolder { name, covers_any_key: !paths.is_empty() }))
}
