//! The workflow that takes access away from a grantee, without knowing the ids of its grants.
//!
//! A grant can't be changed. If only some of its operations are taken away, a new grant with the
//! others is created before the old one is revoked, so that those keep working throughout.

use std::collections::BTreeSet;

use strongroom_policy::{Action, ActionResourceType};

use crate::{
    Calls,
    names::find_principal,
    optional::Optional,
    plans::Plan,
    removal::{EndState, Holders, KeyAccess, holder_of},
    v1::*,
};

/// Describes the grants of one grantee on one key. An empty field matches every grant.
pub struct GrantSelection {
    /// The id or ARN of the key.
    pub key_id: String,
    /// The name of a user, an ARN, or the name of a service.
    pub grantee: String,
    /// The operations to take away.
    pub operations: Vec<String>,
    /// The constraints that a grant must have, exactly.
    pub constraints: GrantConstraints,
    /// The name that a grant must have.
    pub name: String,
    /// The name or ARN of the retiring principal that a grant must have.
    pub retiring_principal: String,
}

impl GrantSelection {
    /// Whether this operation of a grant is taken away.
    fn takes(&self, operation: &str) -> bool {
        self.operations.is_empty() || self.operations.iter().any(|it| is_named(operation, it))
    }

    /// Whether the selection says what the grantee must no longer do, and not which grants must go.
    fn names_end_state(&self) -> bool {
        self.name.is_empty()
            && self.retiring_principal.is_empty()
            && self.constraints.encryption_context_equals.is_empty()
    }

    fn matches(&self, grant: &GrantListEntry) -> bool {
        let retiring =
            [grant.retiring_principal.clone(), crate::names::principal(&grant.retiring_principal)];
        (self.constraints == GrantConstraints::default()
            || grant.constraints.as_ref() == Some(&self.constraints))
            && (self.name.is_empty() || self.name == grant.name)
            && (self.retiring_principal.is_empty() || retiring.contains(&self.retiring_principal))
            && grant.operations.iter().any(|operation| self.takes(operation))
    }
}

/// Whether a person's `text`, such as `kms:decrypt`, names this operation of a grant.
fn is_named(operation: &str, text: &str) -> bool {
    operation.eq_ignore_ascii_case(text.trim_start_matches("kms:"))
}

/// The result of [`revoke_selected`].
pub struct RevokedGrants {
    /// The operations that were taken away. Empty if no grant matched.
    pub operations: BTreeSet<String>,
    /// The state that the selection names. `None` if it names particular grants, or a grantee that
    /// is no user or role.
    pub end_state: Option<EndState>,
}

/// Takes the selected operations out of the selected grants. If the selection names an end state, no
/// grant needs to match, so that the call can be repeated until that state is reached.
///
/// # Errors
///
/// Fails before it revokes anything if the grantee or an operation does not exist, if particular
/// grants are named and missing, or if a narrower grant can't be created.
pub async fn revoke_selected<C: Calls>(
    calls: &C,
    selection: &GrantSelection,
) -> Result<RevokedGrants, C::Error> {
    let GrantSelection { key_id, grantee, .. } = selection;
    let mut grants = list_of_grantee(calls, key_id, grantee).await?;
    let refuse = |problem: String| {
        C::refusal(format!(
            "{problem}, so nothing was changed. `strongroom key users {key_id}` shows who can use \
             the key, and why"
        ))
    };
    let mut actions = BTreeSet::new();
    for text in &selection.operations {
        let action = Action::from_name(&format!("kms:{}", text.trim_start_matches("kms:")));
        let action = action.filter(|action| action.resource() == ActionResourceType::Key);
        let action = action.ok_or_else(|| refuse(format!("{text} is no operation on a key")))?;
        actions.insert(action.name().to_owned());
    }
    let holder = match grants.first() {
        Some(grant) => holder_of(&grant.grantee_principal),
        None if grantee.contains(':') => holder_of(grantee),
        None => match find_principal(&Optional(calls), grantee).await {
            Ok(None) if !grantee.contains('.') => {
                return Err(refuse(format!("there is no user or role {grantee}")));
            }
            // A service's name has a dot.
            Ok(None) => None,
            Ok(Some(found)) => holder_of(&found.arn),
            Err(_) => Some(grantee.clone()),
        },
    };
    grants.retain(|grant| selection.matches(grant));
    let granted = grants.iter().flat_map(|grant| &grant.operations);
    let operations = BTreeSet::from_iter(granted.filter(|it| selection.takes(it)).cloned());
    let end_state = holder.filter(|_| selection.names_end_state()).map(|holder| {
        EndState::NoAccess(KeyAccess {
            key_id: key_id.clone(),
            holders: Holders::One(holder),
            actions: Some(actions).filter(|actions| !actions.is_empty()),
            context: selection.constraints.encryption_context_subset.clone(),
        })
    });
    if grants.is_empty() && end_state.is_none() {
        return Err(refuse(format!("no grant of {grantee} on this key matches these options")));
    }

    let mut narrower_grants = Vec::new();
    for grant in &grants {
        let kept =
            Vec::from_iter(grant.operations.iter().filter(|it| !selection.takes(it)).cloned());
        if !kept.is_empty() {
            let request = CreateGrantRequest {
                key_id: key_id.clone(),
                grantee_principal: grant.grantee_principal.clone(),
                retiring_principal: grant.retiring_principal.clone(),
                operations: kept,
                constraints: grant.constraints.clone(),
                name: grant.name.clone(),
                dry_run: false,
            };
            narrower_grants.push(request);
        }
    }
    let revocations = Vec::from_iter(grants.iter().map(|grant| {
        let (key_id, grant_id) = (key_id.clone(), grant.grant_id.clone());
        RevokeGrantRequest { key_id, grant_id, dry_run: false }
    }));
    let mut plan = Plan::default();
    // Revocations alone never wait, and must not depend on anything else working.
    if !narrower_grants.is_empty() {
        plan.add(&narrower_grants);
        plan.add(&revocations);
    }
    let mut run = plan.start(calls).await?;
    for request in narrower_grants {
        run.send(calls, request).await?;
    }
    for request in revocations {
        run.send(calls, request).await?;
    }
    Ok(RevokedGrants { operations, end_state })
}

async fn list_of_grantee<C: Calls>(
    calls: &C,
    key_id: &str,
    grantee: &str,
) -> Result<Vec<GrantListEntry>, C::Error> {
    // The cluster takes an empty name for no filter at all.
    if grantee.is_empty() {
        return Err(C::refusal("the name of the user is empty".to_owned()));
    }
    let request = ListGrantsRequest {
        key_id: key_id.to_owned(),
        grantee_principal: grantee.to_owned(),
        ..<_>::default()
    };
    crate::pages::list_all(calls, request).await
}
