//! Tells a caller whether a look-up would be denied, so that a tool can skip an optional one.
//!
//! Every denied call leaves an audit event, which people's alerts watch for. The answer comes from
//! the access check of the look-up itself, and reveals no more than its denial would.

use strongroom_audit::Operation;

use super::{GrantSearch, PolicyOrGroupSearch, visibility::Reviewer};
use crate::{
    access::{
        AuthenticatedCaller,
        access_keys::{get_access_key, list_access_keys, parse_access_key_id},
        groups::{GroupName, get_group},
        identity_providers::{get_identity_provider, provider_name},
        listing::{KeyReadScope, ListScope},
        policies::{
            PolicyName,
            inline::{InlinePolicyName, get_inline_policy},
            views::get_policy,
        },
        principals::PrincipalReference,
        rights::check_operation_allowed,
        sessions::parse_role_reference,
        simulate::{SimulationInput, simulate},
        trust::get_role,
        users::get_user,
    },
    decision::{ReadOutcome, or_return},
    decision_context::DecisionContext,
    keys::search::{KeyFilter, describe_deleted_key, permitted_key_filter},
    references::KeyReference,
    rows::{DeletedKeyId, read::ReadError},
};

/// Returns whether the read-only `operation` would be denied.
///
/// `name` is the user, role, group, policy, provider, access key or prefix that the call names.
pub fn would_deny_read(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    key: Option<&KeyReference>,
    name: &str,
) -> Result<bool, ReadError> {
    Ok(try_read(ctx, caller, operation, key, name)?.is_err_and(|refusal| refusal.is_denial()))
}

/// Runs the access check of a look-up, and discards its result.
fn try_read(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    key: Option<&KeyReference>,
    name: &str,
) -> ReadOutcome<()> {
    use Operation as Op;
    const FIELD: &str = "name";
    /// Calls a look-up with an argument that must be parsed first.
    macro_rules! read {
        ($look_up:path, $parsed:expr) => {
            $look_up(ctx, caller, &or_return!($parsed))?.map(drop)
        };
    }
    let principal = || PrincipalReference::parse(FIELD, name);
    Ok(match operation {
        Op::GetUser => read!(get_user, principal()),
        Op::GetRole => read!(get_role, parse_role_reference(FIELD, name)),
        Op::GetGroup => read!(get_group, GroupName::new(FIELD, name)),
        Op::GetPolicy => read!(get_policy, PolicyName::new(FIELD, name)),
        Op::GetInlinePolicy => {
            read!(get_inline_policy, InlinePolicyName::new(name, "any".to_owned()))
        }
        Op::GetIdentityProvider => read!(get_identity_provider, provider_name(FIELD, name)),
        Op::GetAccessKey => {
            get_access_key(ctx, caller, or_return!(parse_access_key_id(FIELD, name)))?.map(drop)
        }
        Op::ListAccessKeys => read!(list_access_keys, principal()),
        Op::ListPrincipalGrants => read!(GrantSearch::new, principal()),
        Op::ListPolicyHolders => {
            read!(PolicyOrGroupSearch::for_policy, PolicyName::new(FIELD, name))
        }
        Op::ListGroupMembers => read!(PolicyOrGroupSearch::for_group, GroupName::new(FIELD, name)),
        Op::SimulatePrincipalPolicy => {
            let input =
                SimulationInput::new(or_return!(principal()), None, &["kms:ListKeys".to_owned()]);
            read!(
                simulate,
                input.and_then(|it| it.with_request_values(key.cloned(), None, <_>::default(), []))
            )
        }
        Op::ListEffectiveAccess => Reviewer::admit(ctx, caller)?.map(drop),
        Op::DescribeDeletedKey | Op::GetDestructionCertificate if let Some(key) = key => {
            let id = key.local_key_id(ctx.cluster).map(|key| DeletedKeyId::new(key, None));
            describe_deleted_key(ctx, caller, operation, key, id.as_slice())?.map(drop)
        }
        Op::ListDeletedKeys | Op::ListKeys => {
            permitted_key_filter(ctx, caller, &KeyFilter::default())?.map(drop)
        }
        Op::ListAliases
        | Op::ListGroups
        | Op::ListIdentityProviders
        | Op::ListLockOuts
        | Op::ListPolicies
        | Op::ListRoles
        | Op::ListTokens
        | Op::ListUsers => ListScope::new(ctx, caller, operation, name)?.map(drop),
        Op::ListChanges | Op::ListEvents | Op::ListKeyUsers => {
            KeyReadScope::new(ctx, caller, operation, key)?.map(drop)
        }
        _ => check_operation_allowed(ctx, caller, operation, key)?,
    })
}
