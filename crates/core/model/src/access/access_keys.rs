//! Users' access keys: an id and a secret, for callers that sign their requests or can't use a
//! bearer token. Policies alone decide what an access key allows.

use strongroom_audit::Operation;
use strongroom_base::{UnixMillis, limits};
use strongroom_crypto::{AccessKey, AccessKeyId, Entropy};
use strongroom_policy::Action;

use crate::{
    access::{
        AuthenticatedCaller, access_key_row,
        approvals::{ChangeRequest, require_approval},
        entities::{IamEntity, permitted_principal, permitted_user},
        iam::{permit_iam, require_no_iam_denial},
        principals::PrincipalReference,
        rights::{AccessProof, AccessRequest, CheckedResource},
    },
    decision::{
        ApprovalStatus, Decision, DecisionOutcome, DecisionReader, ReadOutcome, or_refuse,
        or_return,
    },
    decision_context::DecisionContext,
    errors::{FieldProblem, QuotaKind, Refusal},
    events::{EventDraft, facts},
    rows::{
        AccessKeyLastUse, Principal, UserAccessKey,
        read::{FoundRow, ReadError},
        tables::{RowId, RowTable},
    },
};

/// The name of the audit event parameter that holds an access key's id.
const ACCESS_KEY_PARAMETER: &str = "access_key_id";

/// Parses the access key id in the request's `field`.
pub fn parse_access_key_id(field: &'static str, text: &str) -> Result<AccessKeyId, Refusal> {
    let problem = match text {
        "" => FieldProblem::Missing,
        _ => FieldProblem::Malformed("the id of an access key, such as AKIA and 16 characters"),
    };
    AccessKeyId::parse(text).map_err(|_| Refusal::invalid(field, problem))
}

/// Generates a new access key for a user.
pub fn create_access_key(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    user: &PrincipalReference,
    mut entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<AccessKey>, ReadError> {
    add_access_key(ctx, caller, user, AccessKey::generate(&mut entropy))
}

/// Adds the given access key to a user. Its id must be unused.
pub fn add_access_key(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    user: &PrincipalReference,
    key: AccessKey,
) -> Result<DecisionOutcome<AccessKey>, ReadError> {
    const OPERATION: Operation = Operation::CreateAccessKey;
    let event = EventDraft::by_caller(caller, OPERATION);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let access_request = AccessRequest::new(OPERATION, Action::IamCreateAccessKey);
    let (user, proof) =
        or_refuse!(reader, event, permitted_user(&mut reader, caller, access_request, user)?);
    let event = event.fact(facts::principal(user.id));
    if user.locked {
        return Ok(reader.refuse(event, Refusal::LockedOut));
    }
    if user.access_keys.len() >= limits::ACCESS_KEYS_OF_USER_MAX {
        return Ok(reader.refuse(event, Refusal::LimitExceeded(QuotaKind::AccessKeys)));
    }
    let is_own_user = user.id == caller.principal_id();
    // Another key for the caller's own user needs no approval, unless it would outlive the caller's
    // credentials.
    if is_own_user && caller.expires.is_none() {
        reader.set_approval(ApprovalStatus::NotRequired);
    } else {
        let request = ChangeRequest::new(OPERATION).with("user", &user.name);
        if let Err(refusal) = require_approval(&mut reader, caller, request)? {
            return Ok(reader.refuse(event, refusal));
        }
    }
    let row = access_key_row(ctx, key.id);
    reader.expect_absent(RowTable::AccessKeys, row);
    let mut access_keys = user.access_keys.clone();
    access_keys.insert(key.id);
    let mut writer = reader.finish_reading(proof);
    writer.put(RowId::principal(user.id), Principal { access_keys, ..Principal::clone(&user) });
    writer.put(
        row,
        UserAccessKey {
            id: key.id,
            principal: user.id,
            secret: key.secret.duplicate(),
            active: true,
            lock_out_count: user.lock_out_count,
            created: ctx.clocks.present,
            sole_holder: is_own_user && caller.sole_holder,
        },
    );
    Ok(writer.allow(event.parameter(ACCESS_KEY_PARAMETER, key.id.as_str()), key))
}

/// An access key's row, together with the user who owns it.
struct AccessKeyWithUser {
    key: FoundRow<UserAccessKey>,
    user: FoundRow<Principal>,
}

/// Finds an access key by its id, and checks that the caller may perform the requested action on
/// the key's user.
fn permitted_access_key(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    id: AccessKeyId,
) -> CheckedResource<AccessKeyWithUser> {
    let Some(key) = reader.find::<UserAccessKey>(access_key_row(reader.ctx, id))? else {
        or_return!(permit_iam(reader, caller, access_request, IamEntity::Missing("user", "*"))?);
        return Ok(Err(Refusal::AccessKeyNotFound));
    };
    let user = reader.must_find::<Principal>(RowId::principal(key.principal))?;
    let proof =
        or_return!(permit_iam(reader, caller, access_request, IamEntity::PrincipalById(&user))?);
    Ok(if caller.names_other_user(&user) {
        Err(Refusal::AccessKeyNotFound)
    } else {
        Ok((AccessKeyWithUser { key, user }, proof))
    })
}

/// Activates or deactivates an access key. No request succeeds with an inactive key. Idempotent.
pub fn set_access_key_active(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    id: AccessKeyId,
    active: bool,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::UpdateAccessKey;
    let event =
        EventDraft::by_caller(caller, OPERATION).parameter(ACCESS_KEY_PARAMETER, id.as_str());
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let access_request = AccessRequest::new(OPERATION, Action::IamUpdateAccessKey);
    let (AccessKeyWithUser { key, user }, proof) =
        or_refuse!(reader, event, permitted_access_key(&mut reader, caller, access_request, id)?);
    let event = event.fact(facts::principal(user.id));
    if active && !user.accepts_credential(key.lock_out_count) {
        return Ok(reader.refuse(event, Refusal::EndedByLockOut));
    }
    if key.active == active {
        return Ok(reader.allow(proof, event, ()));
    }
    if active {
        let request = ChangeRequest::new(OPERATION).with("access_key_id", id).with("active", true);
        if let Err(refusal) = require_approval(&mut reader, caller, request)? {
            return Ok(reader.refuse(event, refusal));
        }
    } else {
        reader.set_approval(ApprovalStatus::NotRequired);
    }
    let mut writer = reader.finish_reading(proof);
    let row = UserAccessKey { secret: key.secret.duplicate(), active, ..*key };
    writer.put(access_key_row(ctx, id), row);
    Ok(writer.allow(event, ()))
}

/// Deletes an access key, so that no later request succeeds with it.
pub fn delete_access_key(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    id: AccessKeyId,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::DeleteAccessKey;
    let event =
        EventDraft::by_caller(caller, OPERATION).parameter(ACCESS_KEY_PARAMETER, id.as_str());
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let access_request = AccessRequest::new(OPERATION, Action::IamDeleteAccessKey);
    let (AccessKeyWithUser { user, .. }, proof) =
        or_refuse!(reader, event, permitted_access_key(&mut reader, caller, access_request, id)?);
    let event = event.fact(facts::principal(user.id));
    let mut access_keys = user.access_keys.clone();
    access_keys.remove(&id);
    let row = access_key_row(ctx, id);
    let used = reader.find::<AccessKeyLastUse>(row)?.is_some();
    let mut writer = reader.finish_reading(proof);
    writer.delete(RowTable::AccessKeys, row);
    if used {
        writer.delete(RowTable::AccessKeyUses, row);
    }
    writer.put(RowId::principal(user.id), Principal { access_keys, ..Principal::clone(&user) });
    Ok(writer.allow(event, ()))
}

/// The recorded time of an access key's last use is updated at most this often.
const LAST_USE_RESOLUTION_MS: u64 = 3_600_000;

/// Records when access keys were last used, on behalf of the cluster itself. Returns `None` if all
/// stored times are recent enough.
pub fn record_access_key_uses(
    ctx: &DecisionContext<'_>,
    uses: &[(AccessKeyId, UnixMillis)],
) -> Result<Option<Decision>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let mut updates = Vec::new();
    for (id, at) in uses {
        // A date from a clock that is ahead would hide all uses until then.
        let at = (*at).min(ctx.now());
        let row = access_key_row(ctx, *id);
        let exists = reader.find::<UserAccessKey>(row)?.is_some();
        let before = reader.find::<AccessKeyLastUse>(row)?;
        let is_recent = before.is_some_and(|it| it.last_used.plus_ms(LAST_USE_RESOLUTION_MS) > at);
        if exists && !is_recent {
            updates.push((row, at));
        }
    }
    if updates.is_empty() {
        return Ok(None);
    }
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    let count = facts::count(updates.len().try_into().unwrap_or(u64::MAX));
    for (row, last_used) in updates {
        writer.put(row, AccessKeyLastUse { last_used });
    }
    let event = EventDraft::by_cluster(Operation::RecordAccessKeyUses).fact(count);
    Ok(Some(writer.finish(event)))
}

/// An access key's metadata, without its secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccessKeyView {
    pub id: AccessKeyId,
    /// Whether the key is active and has not been revoked by a lock-out.
    pub active: bool,
    /// When the key was created.
    pub created: UnixMillis,
    /// When the key was last used, accurate to about an hour. `None` if it was never used.
    pub last_used: Option<UnixMillis>,
}

/// Lists a user's access keys in ascending order of id.
pub fn list_access_keys(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    user: &PrincipalReference,
) -> ReadOutcome<Vec<AccessKeyView>> {
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let access_request = AccessRequest::new(Operation::ListAccessKeys, Action::IamListAccessKeys);
    let (user, _) =
        or_return!(permitted_principal(&mut reader, caller, access_request, None, user)?);
    let implied_actions = [Action::IamGetAccessKeyLastUsed];
    or_return!(require_no_iam_denial(
        &mut reader,
        caller,
        access_request.operation,
        &implied_actions,
        IamEntity::Principal(&user)
    )?);
    user.access_keys
        .iter()
        .map(|id| read_access_key_view(&mut reader, *id))
        .collect::<Result<_, _>>()
        .map(Ok)
}

/// Returns an access key's metadata and the name of its user.
pub fn get_access_key(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    id: AccessKeyId,
) -> ReadOutcome<(AccessKeyView, String)> {
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let access_request =
        AccessRequest::new(Operation::GetAccessKey, Action::IamGetAccessKeyLastUsed);
    let (AccessKeyWithUser { user, .. }, _) =
        or_return!(permitted_access_key(&mut reader, caller, access_request, id)?);
    Ok(Ok((read_access_key_view(&mut reader, id)?, user.name.clone())))
}

/// Reads an access key's status, creation time and last use, without an access check.
fn read_access_key_view(
    reader: &mut DecisionReader<'_>,
    id: AccessKeyId,
) -> Result<AccessKeyView, ReadError> {
    let row = access_key_row(reader.ctx, id);
    let key = reader.must_find::<UserAccessKey>(row)?;
    let last_used = reader.find::<AccessKeyLastUse>(row)?.map(|used| used.last_used);
    let user = reader.must_find::<Principal>(RowId::principal(key.principal))?;
    let active = key.active && user.accepts_credential(key.lock_out_count);
    Ok(AccessKeyView { id, active, created: key.created, last_used })
}
