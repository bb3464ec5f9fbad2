//! Checks after a removal whether the access is gone, and says how the person still gets in.
//!
//! The removal must not wait for a look-up, so what was removed is read afterwards, from the policy
//! or from the journal of changes.

use std::collections::BTreeSet;

use serde_json::Value;
use strongroom_operations::JournalProperty;
use strongroom_policy::{PolicyDocument, PolicyKind, Team};

use crate::{
    Calls,
    effective_access::{self, AccessFinding, EffectiveAccess, name_of, short_action},
    history::{caution::fetch_policy_documents, read_journal},
    names::{self, Aliases},
    v1::*,
};

/// The maximum number of ways in that the warnings name.
const FINDINGS_SHOWN: usize = 10;

/// Access that a command has just taken away. A holder is a user, `role/NAME` or `group/NAME`.
#[derive(Clone, Copy)]
pub enum Removal<'a> {
    /// A policy was detached.
    Policy { holder: &'a str, name: &'a str },
    /// An inline policy was deleted.
    InlinePolicy { holder: &'a str, name: &'a str },
    /// A user left a group.
    Membership { user: &'a str, group: &'a str },
    /// A user lost a fixed role.
    FixedRole { user: &'a str, role: Role },
    /// A permissions boundary was set.
    Boundary { principal: &'a str, name: &'a str },
    /// A grant was revoked or retired.
    Grant { key_id: &'a str, grant_id: &'a str },
    /// Operations were taken out of a grantee's grants.
    Operations { key_id: &'a str, grantee: &'a str, operations: &'a BTreeSet<String> },
    /// A key's policy was replaced, and may no longer name somebody.
    KeyPolicy { key_id: &'a str },
    /// A key is no longer shared with a team, for these actions or for any.
    Share { key_id: &'a str, team: &'a Team, actions: Option<&'a BTreeSet<String>> },
    /// A user's credentials were revoked, or some kind of them.
    Credentials { user: &'a str },
}

/// Returns a warning for each way in which the access remains. An empty list means that it is gone.
///
/// Returns `None` if that could not be checked.
pub async fn check<C: Calls>(calls: &C, removal: Removal<'_>) -> Option<Vec<String>> {
    let documents = async |property, name| fetch_policy_documents(calls, property, name).await;
    let (holder, documents) = match removal {
        Removal::Policy { holder, name } => {
            (holder, documents(JournalProperty::AttachedPolicy, name).await?)
        }
        Removal::Membership { user, group } => {
            (user, documents(JournalProperty::Membership, group).await?)
        }
        Removal::FixedRole { user, role } => {
            let Some(name) = names::policy_of_fixed_role(role) else {
                return other_credentials(calls, user).await;
            };
            (user, documents(JournalProperty::AttachedPolicy, name).await?)
        }
        Removal::InlinePolicy { holder, name } => {
            let object =
                if holder.contains('/') { holder.to_owned() } else { format!("user/{holder}") };
            let request = ListChangesRequest { object, ..<_>::default() };
            (
                holder,
                vec![
                    last_change(calls, request, JournalProperty::InlinePolicy, name)
                        .await?
                        .before?,
                ],
            )
        }
        Removal::Boundary { principal, name } => {
            let documents = documents(JournalProperty::AttachedPolicy, name).await?;
            return beyond_boundary(calls, principal, documents).await;
        }
        Removal::Grant { key_id, grant_id } => return of_grantee(calls, key_id, grant_id).await,
        Removal::Operations { key_id, grantee, operations } => {
            return of_operations(calls, key_id, grantee, operations).await;
        }
        Removal::KeyPolicy { key_id } => return of_dropped_principals(calls, key_id).await,
        Removal::Share { key_id, team, actions } => {
            let mut access = on_key(calls, key_id, None).await?;
            let arn = |it: &PrincipalAccess| it.entity.clone().unwrap_or_default().arn;
            access.principals.retain(|it| Team::from_arn(&arn(it)).as_ref() == Some(team));
            let Some(actions) = actions else {
                return Some(warnings(calls, &access, |_| true).await);
            };
            for path in access.principals.iter_mut().flat_map(|it| &mut it.paths) {
                path.actions.retain(|action| actions.contains(action));
            }
            return Some(warnings(calls, &access, |path| !path.actions.is_empty()).await);
        }
        Removal::Credentials { user } => return other_credentials(calls, user).await,
    };
    if documents.is_empty() {
        return Some(Vec::new());
    }
    Some(warnings(calls, &on_all_keys(calls, holder, documents).await?, |_| true).await)
}

/// Reads a holder's access to all keys, limited to what the documents allow if there are any.
async fn on_all_keys<C: Calls>(
    calls: &C,
    holder: &str,
    covered_by: Vec<String>,
) -> Option<EffectiveAccess> {
    let principals = vec![holder.to_owned()];
    let request =
        ListEffectiveAccessRequest { principals, all_keys: true, covered_by, ..<_>::default() };
    effective_access::read(calls, request, |_, _| {}).await.ok()?
}

/// Reads the access of some principals, or of all, to one key.
async fn on_key<C: Calls>(
    calls: &C,
    key_id: &str,
    only: Option<Vec<String>>,
) -> Option<EffectiveAccess> {
    let request = ListEffectiveAccessRequest {
        key_ids: vec![key_id.to_owned()],
        all_principals: only.is_none(),
        principals: only.unwrap_or_default(),
        ..<_>::default()
    };
    effective_access::read(calls, request, |_, _| {})
        .await
        .ok()?
        .filter(|it| it.hidden_keys.is_empty())
}

/// Returns the difference of a property, if it is part of the latest change that matches `request`.
async fn last_change<C: Calls>(
    calls: &C,
    request: ListChangesRequest,
    property: JournalProperty,
    item: &str,
) -> Option<Difference> {
    let latest = read_journal(calls, request, 1).await.ok()??.changes.pop()?;
    latest.differences.into_iter().find(|it| it.property == property.name() && it.item == item)
}

/// Returns the user or role behind the ARN of a user, role or session.
fn holder_of(arn: &str) -> String {
    let name = names::principal(arn);
    let role = name.strip_prefix("assumed-role/").and_then(|names| names.split('/').next());
    role.map_or(name.clone(), |role| format!("role/{role}"))
}

/// Checks whether the grantee of an ended grant can still perform its operations.
async fn of_grantee<C: Calls>(calls: &C, key_id: &str, grant_id: &str) -> Option<Vec<String>> {
    let request = ListChangesRequest { key_id: key_id.to_owned(), ..<_>::default() };
    let grant = last_change(calls, request, JournalProperty::Grant, grant_id).await?.before?;
    let grant: Value = serde_json::from_str(&grant).ok()?;
    let operations = serde_json::from_value(grant["operation"].clone()).ok()?;
    of_operations(calls, key_id, grant["user"].as_str()?, &operations).await
}

/// Checks whether a former grantee can still perform these operations with a key.
async fn of_operations<C: Calls>(
    calls: &C,
    key_id: &str,
    grantee: &str,
    operations: &BTreeSet<String>,
) -> Option<Vec<String>> {
    if !grantee.contains('/') {
        // A grant to the account or to a service gives nobody access by itself.
        return Some(Vec::new());
    }
    let mut access = on_key(calls, key_id, Some(vec![holder_of(grantee)])).await?;
    for path in access.principals.iter_mut().flat_map(|it| &mut it.paths) {
        path.actions.retain(|action| operations.contains(&short_action(action)));
    }
    Some(warnings(calls, &access, |path| !path.actions.is_empty()).await)
}

/// Checks whether those whom a key's new policy no longer names still have access to the key.
async fn of_dropped_principals<C: Calls>(calls: &C, key_id: &str) -> Option<Vec<String>> {
    let request = ListChangesRequest { key_id: key_id.to_owned(), ..<_>::default() };
    // Most new policies take nothing away, so say nothing if the earlier one is not known.
    let change =
        last_change(calls, request, JournalProperty::KeyPolicy, "").await.unwrap_or_default();
    let named = |text: &str| {
        let document = PolicyDocument::parse(PolicyKind::Key, text.as_bytes()).ok();
        let allowing = document.map(PolicyDocument::without_denials);
        BTreeSet::from_iter(allowing.iter().flat_map(PolicyDocument::principal_arns).map(holder_of))
    };
    let dropped = Vec::from_iter(&named(change.before()) - &named(change.after()));
    if dropped.is_empty() {
        return Some(Vec::new());
    }
    Some(warnings(calls, &on_key(calls, key_id, Some(dropped)).await?, |_| true).await)
}

/// Checks for access that a new boundary does not allow. A key policy or grant that names a user
/// works regardless of the boundary.
async fn beyond_boundary<C: Calls>(
    calls: &C,
    principal: &str,
    boundary: Vec<String>,
) -> Option<Vec<String>> {
    let within = on_all_keys(calls, principal, boundary).await?;
    let within = within.principals.iter().flat_map(|it| &it.paths);
    let within: BTreeSet<_> =
        within.flat_map(|it| it.actions.iter().map(|action| (&it.key_id, action))).collect();
    let mut access = on_all_keys(calls, principal, Vec::new()).await?;
    for AccessPath { key_id, actions, .. } in
        access.principals.iter_mut().flat_map(|it| &mut it.paths)
    {
        actions.retain(|action| !within.contains(&(&*key_id, action)));
    }
    let is_beyond = |path: &AccessPath| {
        !path.actions.is_empty()
            && matches!(path.source(), AccessSource::ResourcePolicy | AccessSource::Grant)
    };
    Some(warnings(calls, &access, is_beyond).await)
}

/// Checks whether a user still has a credential that works.
async fn other_credentials<C: Calls>(calls: &C, user: &str) -> Option<Vec<String>> {
    let request =
        ListEffectiveAccessRequest { principals: vec![user.to_owned()], ..<_>::default() };
    let found = effective_access::read(calls, request, |_, _| {}).await.ok()??.principals.pop()?;
    let is_user = found.entity.as_ref().is_some_and(|it| it.arn.contains(":user/"));
    if is_user && found.credential_status() == CredentialStatus::Unspecified {
        return None;
    }
    let warning =
        format!("{} can still call with {}", name_of(&found), found.credentials.join(" and "));
    Some(Vec::from_iter((!found.credentials.is_empty()).then_some(warning)))
}

/// Puts the selected paths into sentences, followed by what could not be checked.
async fn warnings<C: Calls>(
    calls: &C,
    access: &EffectiveAccess,
    is_wanted: impl Fn(&AccessPath) -> bool,
) -> Vec<String> {
    let mut findings: Vec<_> =
        access.principals.iter().flat_map(|it| AccessFinding::all_of(it, &is_wanted)).collect();
    let more = findings.split_off(findings.len().min(FINDINGS_SHOWN)).len();
    let aliases =
        Aliases::of(calls, findings.iter().flat_map(AccessFinding::shown_keys).collect()).await;
    let mut lines: Vec<_> =
        findings.iter().map(|it| it.sentence("can still", |id| aliases.label(id))).collect();
    if more > 0 {
        lines.push(format!(
            "{more} more ways remain: `strongroom key users KEY` lists those to a key"
        ));
    }
    lines.extend(access.unchecked.iter().map(|what| format!("not checked: {what}")));
    lines
}
