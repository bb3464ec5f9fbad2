//! The queries for an access review: the grants of a principal, the versions of a policy, and the
//! roles that a person can assume.

use serde::Serialize;

use crate::{Calls, changes::diff, credentials::is_unavailable, v1::*};

/// The grants whose grantee is one user or role, as far as the caller may see them.
#[derive(Default)]
pub struct Grants {
    /// The grants that the caller may see.
    pub shown: Vec<GrantListEntry>,
    /// Why the list is incomplete, if it is.
    pub gap: Option<String>,
    /// Whether the cluster refused the search itself.
    pub is_refused: bool,
}

/// Lists the grants to `principal`, on all keys.
pub async fn grants<C: Calls>(calls: &C, principal: &User) -> Result<Grants, C::Error> {
    let mut shown = Vec::new();
    let mut hidden = 0;
    let mut marker = String::new();
    loop {
        let request =
            ListPrincipalGrantsRequest { principal: principal.principal_id.clone(), marker };
        let page = match crate::optional::Optional(calls).call(request).await {
            Err(error) if is_unavailable::<C>(&error) => {
                let gap = format!("grants can't be listed: {}", C::reason(&error));
                return Ok(Grants { shown, gap: Some(gap), is_refused: true });
            }
            page => page?,
        };
        shown.extend(page.grants);
        hidden += page.hidden_grants;
        marker = page.next_marker;
        if marker.is_empty() {
            let gap = (hidden > 0).then(|| format!("grants that you may not see: {hidden}"));
            return Ok(Grants { shown, gap, is_refused: false });
        }
    }
}

/// One version of a policy, with its diff against the previous version.
#[derive(Serialize)]
pub struct PolicyRevision {
    /// The number of this version of the policy.
    pub version: u64,
    /// When the version was created, in Unix milliseconds.
    pub created_ms: u64,
    /// Whether this is the default version, which is in force.
    pub is_default: bool,
    /// The diff against the previous version that still exists.
    pub diff: Vec<String>,
}

/// Returns the versions of a policy with their diffs, newest first.
pub async fn history<C: Calls>(
    calls: &C,
    policy: &Policy,
) -> Result<Vec<PolicyRevision>, C::Error> {
    let mut versions = policy.versions.clone();
    versions.sort_by_key(|version| version.version);
    let mut history = Vec::new();
    let mut previous: Option<String> = None;
    for PolicyVersion { version, created_ms, is_default } in versions {
        let document = if is_default {
            policy.document.clone()
        } else {
            let request =
                GetPolicyVersionRequest { policy_name: policy.policy_name.clone(), version };
            calls.call(request).await?.document
        };
        let diff = diff(previous.as_ref().unwrap_or(&document), &document);
        history.push(PolicyRevision { version, created_ms, is_default, diff });
        previous = Some(document);
    }
    history.reverse();
    Ok(history)
}

/// Returns the message that no role trusts a person, with how to find out why.
#[must_use]
pub fn no_role_trusts(session_name: &str, found: &ListAssumableRolesResponse) -> String {
    let advice =
        found.advice.first().map(|advice| format!(", because {advice}")).unwrap_or_default();
    format!("no role trusts {session_name}{advice}{}", explain_hint(&found.request_id))
}

/// Returns the hint to append to a refusal, on how to have its audit event explained.
#[must_use]
pub fn explain_hint(request_id: &str) -> String {
    format!(". An administrator or auditor sees why with `strongroom audit explain {request_id}`")
}

/// Returns all roles that trust the holder of an identity provider's token, sorted by name, as a
/// single page.
pub async fn assumable_roles<C: Calls>(
    calls: &C,
    token: &str,
    session_name: &str,
) -> Result<ListAssumableRolesResponse, C::Error> {
    let mut roles = Vec::new();
    let mut advice = Vec::new();
    let mut marker = String::new();
    loop {
        let request = ListAssumableRolesRequest {
            web_identity_token: token.to_owned(),
            session_name: session_name.to_owned(),
            marker,
        };
        let page = calls.call(request).await?;
        roles.extend(page.roles);
        advice.extend(page.advice);
        marker = page.next_marker;
        if marker.is_empty() {
            roles.sort_by_key(|role| crate::names::principal(&role.arn));
            return Ok(ListAssumableRolesResponse { roles, advice, next_marker: marker, ..page });
        }
    }
}
