//! Result messages that describe the effective access after a change. If the caller may not check
//! that, they only report what was stored.

use crate::{Calls, names::find_principal, v1::*};

/// Returns the result message for detaching a policy from a user or role. It mentions any group
/// through which the user still has the policy.
pub async fn describe_detached_policy<C: Calls>(
    calls: &C,
    holder: &str,
    policy: &str,
    was_attached: bool,
) -> String {
    match groups_with_policy(calls, holder, policy).await {
        Some(groups) if !groups.is_empty() => format!(
            "{holder} still has the policy {policy}, through the group {}",
            groups.join(" and ")
        ),
        Some(_) if was_attached => format!("{holder} no longer has the policy {policy}"),
        _ => format!("the policy {policy} is not attached to {holder}"),
    }
}

/// Returns the groups through which a user has a policy, or `None` if the caller may not look them
/// up.
pub async fn groups_with_policy<C: Calls>(
    calls: &C,
    holder: &str,
    policy: &str,
) -> Option<Vec<String>> {
    let calls = &crate::optional::Optional(calls);
    let mut groups = Vec::new();
    if holder.starts_with("role/") {
        return Some(groups);
    }
    for group_name in find_principal(calls, holder).await.ok()??.group_names {
        let group = calls.call(GetGroupRequest { group_name }).await.ok()?.group?;
        if group.policy_names.iter().chain(&group.policy_arns).any(|name| name == policy) {
            groups.push(group.group_name);
        }
    }
    Some(groups)
}

/// Whether a new grant really lets its grantee do all the operations that it names.
pub enum GrantEffect {
    /// A simulation allows every operation.
    Allows,
    /// The grantee is still denied, for this reason.
    Denied(String),
    /// The simulation failed, usually because the caller may not simulate.
    Unknown,
}

/// Simulates the operations of a grant, because a `Deny`, a permissions boundary or a lock-out can
/// override it.
pub(crate) async fn grant_effect<C: Calls>(
    calls: &C,
    user: &User,
    grant: &CreateGrantRequest,
) -> GrantEffect {
    if user.locked {
        return GrantEffect::Denied("the user is locked out".to_owned());
    }
    let request = SimulatePrincipalPolicyRequest {
        principal: user.principal_id.clone(),
        role: Role::Policy.into(),
        actions: grant.operations.iter().map(|operation| format!("kms:{operation}")).collect(),
        key_id: grant.key_id.clone(),
        encryption_context: grant.constraints.clone().unwrap_or_default().encryption_context_subset,
        ..<_>::default()
    };
    let Ok(Some(response)) = crate::optional::look_up(calls, request).await else {
        return GrantEffect::Unknown;
    };
    match response.decisions.iter().find(|decision| !decision.allowed) {
        Some(denied) => {
            GrantEffect::Denied(format!("in a simulation, {} is {}", denied.action, denied.reason))
        }
        None => GrantEffect::Allows,
    }
}
