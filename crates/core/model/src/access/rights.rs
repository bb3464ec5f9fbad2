//! Authorisation: the only place that decides what a caller may do. [`crate::access`] determines
//! who the caller is.
//!
//! A token's fixed role is the most that the token allows, including in sessions that it starts.
//! The policies of the principal and of the key can deny part of that. For the fixed role `policy`,
//! policies alone decide. Everything that a decision depends on is in its read set, so once the
//! removal of a right is acknowledged, the right is gone on every node.
//!
//! A caller that depends on policies learns whether a key exists only if it could use such a key.
//! Otherwise it gets the same response as for a missing key. It also learns that an alias is missing
//! if it may create or list that alias. The other fixed roles may know which keys exist.

mod access_request;
mod action_checks;
mod condition_values;
mod documents;
pub(crate) mod grants;
mod proof;

use strongroom_audit::Operation;
use strongroom_policy::{Action, PolicyDocument, required_actions};

use self::action_checks::{PolicyRequirement, check_actions};
use crate::{
    Role,
    access::{
        AuthenticatedCaller,
        entities::IamResource,
        iam::{can_be_partly_allowed, may_be_partly_allowed},
        listing::may_create_or_list_alias,
        sessions::RoleWithTrust,
    },
    decision::{DecisionOutcome, DecisionReader, ReadOutcome},
    decision_context::DecisionContext,
    errors::Refusal,
    events::EventDraft,
    references::{AliasName, KeyReference},
    rows::{
        Key,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

pub(crate) use access_request::{AccessRequest, NewKeyProperties, RequestDetail};
pub(crate) use action_checks::PolicyExplanation;
pub use documents::rights_of_fixed_role;
pub(crate) use documents::{CallerArns, CallerPolicies, DraftPolicies, LoadedPolicy};
pub(crate) use proof::{AccessProof, CheckedResource};

/// The resource that an access check is about.
#[derive(Clone, Copy)]
pub(crate) enum AccessTarget<'a> {
    /// The cluster or account as a whole.
    Account,
    /// An existing key.
    Key(&'a Key),
    /// A key or alias that does not exist.
    Missing(&'a KeyReference),
    /// The key that the request would create.
    NewKey,
    /// An alias itself, rather than the key that it points to.
    Alias(&'a AliasName),
    /// A user, role, group, policy or identity provider that the request manages.
    Iam(&'a IamResource),
    /// A bucket or object of an S3 gateway.
    Object {
        arn: &'a str,
        /// The bucket policy, if there is one.
        policy: Option<&'a PolicyDocument>,
        /// The name generation in which the bucket policy was written.
        name_generation: u64,
    },
    /// A role that the caller wants to assume.
    Role {
        arn: &'a str,
        /// The role's rows, or `None` if it does not exist.
        found: Option<&'a RoleWithTrust>,
    },
}

/// Checks that the caller's fixed role can allow the operation at all, before any policy is
/// evaluated.
///
/// # Errors
///
/// [`Refusal::AccessDenied`] if it can't.
pub(crate) fn require_fixed_role(
    caller: &AuthenticatedCaller,
    operation: Operation,
) -> Result<(), Refusal> {
    let roles = operation.allowed_roles();
    match caller.role_ceiling() {
        None if !roles.is_empty()
            || required_actions(operation).iter().any(|it| it.must_be_named()) =>
        {
            Ok(())
        }
        Some(role) if roles.contains(&role) => Ok(()),
        role => Err(Refusal::AccessDenied { role: role.unwrap_or(caller.role), operation }),
    }
}

/// The general access check: verifies that the caller's fixed role and policies allow the request
/// on `target`.
pub(crate) fn permit(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    target: AccessTarget<'_>,
) -> ReadOutcome<AccessProof> {
    if let Err(refusal) = require_fixed_role(caller, access_request.operation) {
        return Ok(Err(refusal));
    }
    if fixed_role_decides_alone(caller, access_request.operation, target, &reader.drafts) {
        return Ok(Ok(AccessProof::for_operation(access_request.operation)));
    }
    Ok(check_actions(reader, caller, access_request, target, PolicyRequirement::Allow)?
        .map(|()| AccessProof::for_operation(access_request.operation)))
}

/// Checks access for an operation that only policies can allow. A caller who is limited by a fixed
/// role is always denied.
pub(crate) fn permit_by_policies(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    target: AccessTarget<'_>,
) -> ReadOutcome<AccessProof> {
    if let Some(role) = caller.role_ceiling() {
        return Ok(Err(Refusal::AccessDenied { role, operation: access_request.operation }));
    }
    Ok(check_actions(reader, caller, access_request, target, PolicyRequirement::Allow)?
        .map(|()| AccessProof::for_operation(access_request.operation)))
}

/// Checks that no policy denies a request that needs no explicit `Allow`.
pub(crate) fn require_no_denial(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    target: AccessTarget<'_>,
) -> ReadOutcome<AccessProof> {
    if fixed_role_decides_alone(caller, access_request.operation, target, &reader.drafts) {
        return Ok(Ok(AccessProof::for_operation(access_request.operation)));
    }
    Ok(check_actions(reader, caller, access_request, target, PolicyRequirement::NoDenial)?
        .map(|()| AccessProof::for_operation(access_request.operation)))
}

/// Checks that the caller may assume a role. The role's trust policy must allow it, whatever the
/// caller's fixed role. If the trust policy names only the account, the caller's own policies must
/// allow it too.
pub(crate) fn permit_assume_role(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    (arn, found): (&str, Option<&RoleWithTrust>),
) -> ReadOutcome<AccessProof> {
    Ok(check_actions(
        reader,
        caller,
        access_request,
        AccessTarget::Role { arn, found },
        PolicyRequirement::Allow,
    )?
    .map(|()| AccessProof::for_operation(access_request.operation)))
}

/// Checks that the caller may retire, on behalf of the account, a grant that does not name it. As
/// in AWS, only identity-based policies can allow that. The fixed role user may retire only its own
/// grants.
pub(crate) fn permit_retirement_for_account(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    key: &Key,
) -> Result<Result<(), Refusal>, ReadError> {
    match caller.role_ceiling() {
        _ if caller.role == Role::Administrator => Ok(Ok(())),
        None | Some(Role::Administrator) => {
            let key = Key { has_policy: false, has_grants: false, ..key.clone() };
            Ok(permit(reader, caller, access_request, AccessTarget::Key(&key))?.map(drop))
        }
        Some(role) => Ok(Err(Refusal::AccessDenied { role, operation: access_request.operation })),
    }
}

/// Checks that the caller, which is another region, may synchronise a multi-Region key. The key
/// policy need not name that region's user, but it can deny the request.
pub(crate) fn permit_synchronization(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
) -> ReadOutcome<AccessProof> {
    let access_request = Operation::SynchronizeMultiRegionKey.into();
    let id = reader.try_resolve_key(Some(reference))?;
    let key = id.map(|id| reader.find::<Key>(RowId::key(id))).transpose()?.flatten();
    let target = key.as_deref().map_or(AccessTarget::Missing(reference), AccessTarget::Key);
    let refusal = match permit(reader, caller, access_request, target)? {
        Ok(proof) => return Ok(Ok(proof)),
        Err(refusal) => refusal,
    };
    if require_no_denial(reader, caller, access_request, target)?.is_err() {
        return Ok(Err(refusal));
    }
    Ok(permit(reader, caller, access_request, AccessTarget::Account)?.map_err(|_| refusal))
}

/// Checks the caller's fixed role for a batch request as a whole. Each item still needs its own
/// access check.
pub(crate) fn permit_batch(
    caller: &AuthenticatedCaller,
    operation: Operation,
) -> Result<AccessProof, Refusal> {
    require_fixed_role(caller, operation).map(|()| AccessProof::for_operation(operation))
}

/// Returns the proof for a console sign-in, which every authenticated caller may perform. Each
/// request made in the console is checked separately.
pub(crate) fn permit_console_login(_: &AuthenticatedCaller) -> AccessProof {
    AccessProof::for_operation(Operation::ConsoleLogin)
}

/// Returns the proof for requesting a plan, which every authenticated caller may do. Each step has
/// its own access check, both in the rehearsal and when it is carried out.
pub(crate) fn permit_plan_request(_: &AuthenticatedCaller) -> AccessProof {
    AccessProof::for_operation(Operation::RequestPlan)
}

/// Checks that the caller may perform an operation on the account as a whole, rather than on a key
/// or entity.
pub(crate) fn permit_on_account(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
) -> ReadOutcome<AccessProof> {
    permit(reader, caller, operation.into(), AccessTarget::Account)
}

/// Returns whether the caller's fixed role decides alone, so that no policy needs to be evaluated.
/// This is the usual case if no policies apply. Policies never restrict how an administrator
/// manages the cluster and access, so that no policy can lock administrators out.
pub(crate) fn fixed_role_decides_alone(
    caller: &AuthenticatedCaller,
    operation: Operation,
    target: AccessTarget<'_>,
    drafts: &DraftPolicies,
) -> bool {
    let has_policies = !caller.attachments.rules.is_empty()
        || !drafts.is_empty()
        || matches!(target, AccessTarget::Key(key) if key.has_policy);
    match caller.role {
        Role::Policy => operation == Operation::WhoAmI,
        Role::Administrator => !has_policies || !is_about_keys(operation),
        Role::User | Role::Auditor => !has_policies,
    }
}

/// Returns whether an operation concerns keys, rather than the cluster or access control. Reading
/// or writing a key policy counts as access control.
fn is_about_keys(operation: Operation) -> bool {
    let about_access = matches!(operation, Operation::GetKeyPolicy | Operation::PutKeyPolicy);
    let of_kms = |action: &Action| action.name().starts_with("kms:");
    !about_access && required_actions(operation).iter().any(of_kms)
}

/// Finds the key that a request names, and checks that the caller may perform the request on it. A
/// missing key is reported as such only to a caller who could have used it, and a missing alias also
/// to one who may create or list it.
pub(crate) fn permitted_key(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    reference: &KeyReference,
) -> CheckedResource<FoundRow<Key>> {
    let access_request =
        AccessRequest { alias: reference.alias().map(AliasName::as_str), ..access_request };
    let missing = match reader.resolve_key(reference)? {
        Ok(id) => match reader.find::<Key>(RowId::key(id))? {
            Some(key) => {
                let allowed = permit(reader, caller, access_request, AccessTarget::Key(&key))?;
                return Ok(allowed.map(|proof| (key, proof)));
            }
            None => Refusal::KeyNotFound,
        },
        Err(refusal) => refusal,
    };
    let target = AccessTarget::Missing(reference);
    if fixed_role_decides_alone(caller, access_request.operation, target, &reader.drafts) {
        return Ok(Err(missing));
    }
    let Err(denial) = permit(reader, caller, access_request, target)? else {
        return Ok(Err(missing));
    };
    // A right that rests on a key's tags never matches a missing key, so without this, "describe, or
    // else create" would fail. A simulation explains only the action that it was asked about.
    if let (Refusal::AliasNotFound, Refusal::NotAuthorised { .. }, Some(name)) =
        (&missing, &denial, reference.alias())
        && reader.ctx.cluster.is_migrated()
        && reader.explanations.is_none()
        && may_create_or_list_alias(reader, caller, name)?
    {
        return Ok(Err(missing));
    }
    Ok(Err(denial.for_missing_key()))
}

/// Checks whether the caller may perform an operation, on `key` if one is given. Returns a refusal
/// only for a denial: reporting a missing key is left to the operation.
pub fn check_operation_allowed(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    key: Option<&KeyReference>,
) -> Result<Result<(), Refusal>, ReadError> {
    find_denial(&mut DecisionReader::for_caller(ctx, caller), caller, operation, key)
        .map(|denial| denial.map_or(Ok(()), Err))
}

/// Returns those of `operations` for which every request by the caller would be denied.
pub fn always_denied_operations(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    operations: &[Operation],
    key: Option<&KeyReference>,
) -> Result<Vec<Operation>, ReadError> {
    let mut always_denied = Vec::new();
    for operation in operations {
        let mut reader = DecisionReader::for_caller(ctx, caller);
        if *operation == Operation::ListEvents && key.is_some() {
            let scope = crate::KeyReadScope::new(ctx, caller, *operation, key)?;
            always_denied.extend(scope.is_err().then_some(*operation));
            continue;
        }
        if may_be_partly_allowed(&mut reader, caller, *operation)? {
            continue;
        }

        reader.explanations = Some(Vec::new());
        let is_denied = find_denial(&mut reader, caller, *operation, key)?.is_some();
        let last = reader.explanations.iter().flatten().next_back();
        if is_denied && last.is_none_or(|last| last.access_paths.is_empty()) {
            always_denied.push(*operation);
        }
    }
    Ok(always_denied)
}

/// Runs the access check for an operation, and returns the refusal if it is a denial.
fn find_denial(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    key: Option<&KeyReference>,
) -> Result<Option<Refusal>, ReadError> {
    let allowed = match key {
        Some(key) if operation == Operation::SynchronizeMultiRegionKey => {
            permit_synchronization(reader, caller, key)?.map(drop)
        }
        Some(key) => permitted_key(reader, caller, operation.into(), key)?.map(drop),
        None => permit_on_account(reader, caller, operation)?.map(drop),
    };
    let denial = allowed.err().filter(Refusal::is_denial);
    Ok(denial.or_else(|| require_fixed_role(caller, operation).err()))
}

/// Repeats the access check of a read-only request, and returns the decision that records its
/// denial in the audit log. Returns `None` if the request is allowed. Key operations and changes
/// record their own denials.
pub fn decide_denied_read(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    key: Option<&KeyReference>,
) -> Result<Option<DecisionOutcome<()>>, ReadError> {
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let event = EventDraft::by_caller(caller, operation);
    // For an alias, the audit record names both the alias and its key. The caller learns neither.
    let event = event.key(key.and_then(|key| key.local_key_id(ctx.cluster)));
    let refusal = find_denial(&mut reader, caller, operation, key)?;
    Ok(refusal.map(|refusal| reader.refuse(event, refusal)))
}

/// Returns the decision that records `refusal` for a read-only request whose access check
/// [`decide_denied_read`] can't repeat, because it depends on more of the request than a key.
/// Returns `None` for all other operations.
#[must_use]
pub fn record_denial(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    key: Option<&KeyReference>,
    refusal: &Refusal,
) -> Option<DecisionOutcome<()>> {
    // The tags of a deleted key decide, which are not where a repeated check would look for them.
    let is_of_deleted_key =
        matches!(operation, Operation::DescribeDeletedKey | Operation::GetDestructionCertificate);
    let is_partial =
        required_actions(operation).iter().any(|action| can_be_partly_allowed(*action));
    (is_of_deleted_key || is_partial).then(|| {
        let event = EventDraft::by_caller(caller, operation)
            .key(key.and_then(|key| key.local_key_id(ctx.cluster)));
        DecisionReader::for_caller(ctx, caller).refuse(event, refusal.clone())
    })
}

/// Runs the read-only function `read`, if the caller may perform `operation` on the account.
pub(crate) fn read_if_permitted<R>(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    read: impl FnOnce() -> ReadOutcome<R>,
) -> ReadOutcome<R> {
    let allowed = match require_fixed_role(caller, operation) {
        Ok(())
            if fixed_role_decides_alone(
                caller,
                operation,
                AccessTarget::Account,
                &DraftPolicies::default(),
            ) =>
        {
            Ok(())
        }
        Ok(()) => {
            permit_on_account(&mut DecisionReader::for_caller(ctx, caller), caller, operation)?
                .map(drop)
        }
        Err(refusal) => Err(refusal),
    };
    allowed.map_or_else(|refusal| Ok(Err(refusal)), |()| read())
}

/// Finds a key and passes it to the read-only function `read`, if the caller may perform
/// `operation` on that key.
pub(crate) fn read_key_if_permitted<R>(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    reference: &KeyReference,
    read: impl FnOnce(&mut DecisionReader<'_>, FoundRow<Key>) -> ReadOutcome<R>,
) -> ReadOutcome<R> {
    if let Err(refusal) = require_fixed_role(caller, operation) {
        return Ok(Err(refusal));
    }
    let mut reader = DecisionReader::for_caller(ctx, caller);
    match permitted_key(&mut reader, caller, operation.into(), reference)? {
        Ok((key, _)) => read(&mut reader, key),
        Err(refusal) => Ok(Err(refusal)),
    }
}
