//! Access to individual users, roles, groups, policies and identity providers, which policies
//! control by their ARNs and with `iam:` actions (ADR 0074).

use strongroom_audit::Operation;
use strongroom_policy::{self as policy, AccessLevel, Action, required_actions};

use super::{
    AuthenticatedCaller,
    rights::{AccessTarget, CallerPolicies, fixed_role_decides_alone, permit},
};
use crate::{
    access::held_back::{require_allowed_before, require_not_denied_before},
    access::{
        entities::IamEntity,
        rights::{AccessProof, AccessRequest, permit_on_account, require_no_denial},
    },
    decision::{DecisionReader, ReadOutcome, or_return},
    errors::Refusal,
    rows::{Principal, read::ReadError},
};

/// The AWS IAM request that an adapter translated into a gRPC call. It travels with that call as a
/// request extension.
pub struct IamCall {
    /// The action of the IAM request. IAM has separate actions for data that one gRPC call returns
    /// together, and the adapter shows only this action's part.
    action: Action,
    /// The user that the request names.
    user: Option<String>,
}

impl IamCall {
    /// Describes a request for the IAM operation with this name. Returns `None` if Strongroom has
    /// no action for that operation.
    #[must_use]
    pub fn new(operation: &str, user: Option<String>) -> Option<Self> {
        Some(Self { action: Action::from_name(&format!("iam:{operation}"))?, user })
    }

    /// Returns the name of the request's action, such as `iam:GetUser`.
    #[must_use]
    pub fn action(&self) -> &'static str {
        self.action.name()
    }
}

impl AuthenticatedCaller {
    /// Returns the action of the caller's IAM request if that is another name for `usual`, and
    /// `usual` otherwise.
    pub(crate) fn iam_action_or(&self, usual: Action) -> Action {
        let requested = self.iam_call.as_ref().map(|call| call.action);
        requested
            .filter(|requested| requested.counterparts() == usual.counterparts())
            .unwrap_or(usual)
    }

    /// Returns the action of the caller's IAM request, if that request is for a report.
    pub(crate) fn iam_report_action(&self) -> Option<Action> {
        self.iam_call.as_ref().map(|call| call.action).filter(|action| action.is_report())
    }

    /// Returns whether the caller's IAM request names a user other than `user`.
    pub(crate) fn names_other_user(&self, user: &Principal) -> bool {
        self.iam_call
            .as_ref()
            .and_then(|call| call.user.as_ref())
            .is_some_and(|name| *name != user.name)
    }
}

/// Returns whether the access check depends on the entity being managed. It does unless the
/// caller's fixed role decides alone.
fn is_checked_per_entity(
    reader: &DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
) -> bool {
    !fixed_role_decides_alone(caller, operation, AccessTarget::Account, &reader.drafts)
}

/// Checks that the caller may perform an `iam:` action on `entity`. If access is not checked per
/// entity, the caller needs the corresponding `strongroom:` actions on the whole account instead.
pub(crate) fn permit_iam(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    entity: IamEntity<'_>,
) -> ReadOutcome<AccessProof> {
    let action = access_request.action.expect("each call on an entity names its action");
    if is_checked_per_entity(reader, caller, access_request.operation) {
        let resource = entity.to_resource(reader, caller)?;
        let permitted = permit(reader, caller, access_request, AccessTarget::Iam(&resource))?;
        let proof = or_return!(permitted.map_err(|refusal| append_to_denial_cause(
            refusal,
            &format!("it is {action} on {}", resource.arn)
        )));
        or_return!(require_allowed_before(reader, caller, access_request.operation, action)?);
        let only_reads = matches!(action.access_level(), AccessLevel::List | AccessLevel::Read);
        if only_reads || !resource.is_reserved || entity.is_own_access_key(caller, action) {
            return Ok(Ok(proof));
        }
        return permit_undelegated(reader, caller, access_request.operation);
    }
    let mut proof =
        Err(Refusal::AccessDenied { role: caller.role, operation: access_request.operation });
    for counterpart in action.counterparts() {
        let access_request = AccessRequest::new(access_request.operation, *counterpart);
        proof = Ok(or_return!(permit(reader, caller, access_request, AccessTarget::Account)?));
    }
    Ok(proof)
}

/// Checks that the caller has an operation's `strongroom:` action on `*`. This is required for
/// changes that can't be delegated with permissions on individual entities.
pub(crate) fn permit_undelegated(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
) -> ReadOutcome<AccessProof> {
    const NEVER_DELEGATED_NOTE: &str =
        "this is never delegated, so it needs the action of strongroom on *";
    Ok(permit_on_account(reader, caller, operation)?
        .map_err(|refusal| append_to_denial_cause(refusal, NEVER_DELEGATED_NOTE)))
}

/// Checks that no policy denies any of `actions`, which the request performs on `entity` in
/// addition to its main action.
pub(crate) fn require_no_iam_denial(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    actions: &[Action],
    entity: IamEntity<'_>,
) -> ReadOutcome<()> {
    if caller.iam_call.is_none() && is_checked_per_entity(reader, caller, operation) {
        let resource = entity.to_resource(reader, caller)?;
        for action in actions {
            or_return!(require_no_denial(
                reader,
                caller,
                AccessRequest::new(operation, *action),
                AccessTarget::Iam(&resource)
            )?);
            or_return!(require_not_denied_before(reader, caller, operation, *action)?);
        }
    }
    Ok(Ok(()))
}

/// Adds `note` to the recorded cause of an authorisation failure. Other refusals are returned
/// unchanged.
fn append_to_denial_cause(mut refusal: Refusal, note: &str) -> Refusal {
    if let Refusal::NotAuthorised { cause, .. } = &mut refusal {
        *cause = format!("{cause}; {note}").into();
    }
    refusal
}

/// Returns whether a caller who lacks `action` on `*` could still have it for particular entities,
/// keys or list filters.
pub(crate) fn can_be_partly_allowed(action: Action) -> bool {
    action.can_be_allowed_on_key()
        || action.has_condition_key_in_aws(policy::Key::AliasPrefix)
        || action.iam_actions().next().is_some()
}

/// Returns whether the caller's policies may allow an operation for at least some entities, keys or
/// list filters.
pub(crate) fn may_be_partly_allowed(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
) -> Result<bool, ReadError> {
    if caller.role_ceiling().is_some() {
        return Ok(false);
    }
    let documents = CallerPolicies::read(reader, caller)?;
    Ok(match required_actions(operation) {
        [action, ..] if action.iam_actions().any(|it| documents.can_allow(it)) => true,
        [action] => {
            matches!(
                operation,
                Operation::ListChanges
                    | Operation::ListEvents
                    | Operation::ListDeletedKeys
                    | Operation::ListKeys
                    | Operation::ListAliases
                    | Operation::ListKeyUsers
                    | Operation::ListEffectiveAccess
            ) && documents.can_allow(*action)
        }
        _ => false,
    })
}
