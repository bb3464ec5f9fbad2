//! Limits a generated policy to what the principal's present policies allow.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use strongroom_policy::{NarrowedStatement, SourceStatement};

use super::usage::{PermissionEvidence, PermissionTarget, PermissionUsage};
use crate::{
    Calls,
    credentials::is_unavailable,
    effective_access::{self, is_use},
    names,
    optional::Optional,
    v1::*,
};

/// The statements of a principal's identity-based policies, and of its fixed roles.
pub(super) struct PoliciesInForce {
    /// The statements of each policy, by the name that the effective access gives it.
    policies: BTreeMap<String, Vec<SourceStatement>>,
    /// The principal's access paths to each used key, as far as they are known.
    paths: BTreeMap<String, Vec<AccessPath>>,
}

impl PoliciesInForce {
    /// Reads a principal's policies. Returns `None` if it no longer exists, or if the caller may not
    /// read all of them.
    pub(super) async fn read<C: Calls>(
        calls: &C,
        principal: &str,
        usage: &PermissionUsage,
    ) -> Result<Option<Self>, C::Error> {
        let documents = match read_documents(&Optional(calls), principal).await {
            Err(error) if is_unavailable::<C>(&error) => None,
            documents => documents?,
        };
        let Some(documents) = documents else { return Ok(None) };
        let mut policies = BTreeMap::new();
        for (name, text) in documents {
            let statements = SourceStatement::all_of(&text);
            let statements =
                statements.map_err(|error| C::refusal(format!("in {name}: {error}")))?;
            policies.insert(name, statements);
        }
        let used = usage.rights.keys().filter_map(|(.., target)| match target {
            PermissionTarget::Key(id) => Some(id.clone()),
            _ => None,
        });
        let request = ListEffectiveAccessRequest {
            key_ids: Vec::from_iter(BTreeSet::from_iter(used)),
            principals: vec![principal.to_owned()],
            ..<_>::default()
        };
        let access = effective_access::read(calls, request, |_, _| {}).await.ok().flatten();
        let mut paths = BTreeMap::<_, Vec<_>>::new();
        let all = access.into_iter().flat_map(|it| it.principals).flat_map(|it| it.paths);
        for path in all.filter(|path| path.step.is_empty()) {
            paths.entry(path.key_id.clone()).or_default().push(path);
        }
        Ok(Some(Self { policies, paths }))
    }

    /// Returns the parts of `wanted` that a present statement allows, each with that statement's
    /// conditions. Adds a note about each call that is left out.
    pub(super) fn narrow(
        &self,
        wanted: &NarrowedStatement,
        (evidence, target): (PermissionEvidence, &PermissionTarget),
        notes: &mut BTreeSet<String>,
    ) -> Vec<NarrowedStatement> {
        let paths = match target {
            PermissionTarget::Key(id) => self.paths.get(id),
            _ => None,
        };
        let mut parts = Vec::<NarrowedStatement>::new();
        for (name, statements) in &self.policies {
            for (index, statement) in (0..).zip(statements) {
                let Some(mut part) = statement.narrow(wanted) else { continue };
                // A statement can name the key, and yet not apply to it, because of a tag for example.
                let is_this = |path: &&AccessPath| match path.source() {
                    AccessSource::FixedRole => {
                        names::policy_of_fixed_role(Role::User) == Some(name)
                    }
                    AccessSource::Policy | AccessSource::InlinePolicy => {
                        path.source_name == *name && path.statement == index
                    }
                    _ => false,
                };
                if let Some(paths) = paths {
                    let allowed = paths.iter().filter(is_this).flat_map(|path| &path.actions);
                    part.actions
                        .retain(|it| !is_use(it) || allowed.clone().any(|other| other == it));
                }
                parts.extend((!part.actions.is_empty()).then_some(part));
            }
        }
        // An action that one statement allows outright needs no second statement with conditions.
        let is_outright = |part: &NarrowedStatement| {
            NarrowedStatement { actions: wanted.actions.clone(), ..part.clone() } == *wanted
        };
        let (outright, mut parts): (Vec<_>, Vec<_>) = parts.into_iter().partition(is_outright);
        let actions: BTreeSet<_> = outright.into_iter().flat_map(|part| part.actions).collect();
        parts.iter_mut().for_each(|part| part.actions = &part.actions - &actions);
        parts.insert(0, NarrowedStatement { actions, ..wanted.clone() });
        parts.retain(|part| !part.actions.is_empty());

        let is_left_out = |action: &&&str| {
            !action.starts_with("strongroom:")
                && parts.iter().all(|part| !part.actions.contains(*action))
        };
        for action in wanted
            .actions
            .iter()
            .filter(is_left_out)
            .filter(|_| evidence == PermissionEvidence::Used)
        {
            notes.insert(format!(
                "some calls of {action} are left out: a grant or a resource's policy allows them, or nothing does any more"
            ));
        }
        parts
    }

    /// Returns every `Deny`, each with an id of its own.
    pub(super) fn denials(&self) -> impl Iterator<Item = Value> {
        let all = self.policies.values().flatten().filter_map(SourceStatement::as_denial);
        all.cloned().zip(1..).map(|(mut denial, number)| {
            denial["Sid"] = format!("Kept{number}{}", denial["Sid"].as_str().unwrap_or("")).into();
            denial
        })
    }
}

/// Reads the documents of a principal's policies, of its groups and of its fixed roles, by name.
async fn read_documents<C: Calls>(
    calls: &C,
    principal: &str,
) -> Result<Option<BTreeMap<String, String>>, C::Error> {
    let Some(user) = names::find_principal(calls, principal).await? else { return Ok(None) };
    let kind = if user.arn.contains(":role/") { "role" } else { "user" };
    let holder = format!("{kind}/{}", user.principal_name);
    let mut attached = user.policy_names.clone();
    let mut inline =
        Vec::from_iter(user.inline_policy_names.iter().map(|it| (holder.clone(), it.clone())));
    for role in user.roles() {
        attached.extend(names::policy_of_fixed_role(role).map(str::to_owned));
    }
    for group_name in user.group_names {
        let holder = format!("group/{group_name}");
        let group = calls.call(GetGroupRequest { group_name }).await?.group.unwrap_or_default();
        attached.extend(group.policy_names);
        inline.extend(group.inline_policy_names.into_iter().map(|it| (holder.clone(), it)));
    }
    let mut documents = BTreeMap::new();
    for name in attached {
        let policy = calls.call(GetPolicyRequest { policy_name: name.clone() }).await?.policy;
        documents.insert(name, policy.unwrap_or_default().document);
    }
    for (holder, policy_name) in inline {
        let name = format!("{policy_name}, inline in {holder}");
        documents.insert(
            name,
            calls.call(GetInlinePolicyRequest { holder, policy_name }).await?.document,
        );
    }
    Ok(Some(documents))
}
