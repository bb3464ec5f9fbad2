//! Marks undo commands for review if the current state would make them harmful, or make them fail
//! permanently.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use strongroom_operations::{JournalProperty, ObjectKind, Operation};

use super::{
    plan::{self, PropertyChangeRun},
    steps::RemediationStep,
};
use crate::{Calls, names, optional::Optional, v1::*};

/// Why changes are being undone, which determines how cautious the undo is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum UndoOccasion {
    Mistake,
    /// Credentials were stolen. Any policy that can allow something must be removed, even if the
    /// intruder added a `Deny` to it.
    Theft,
}

/// Marks for review the undo commands that are risky in the current state, such as those that
/// revoke the caller's own credential or lift a `Deny`.
pub(crate) async fn mark_risky_for_review<C: Calls>(
    calls: &C,
    runs: &mut [PropertyChangeRun<'_>],
    occasion: UndoOccasion,
) -> Result<(), C::Error> {
    let is_automatic = |run: &PropertyChangeRun<'_>| matches!(run.step, RemediationStep::Run(_));
    if !runs.iter().any(is_automatic) {
        return Ok(());
    }
    let caller = calls.call(WhoAmIRequest {}).await?;
    let mut documents_cache = BTreeMap::new();
    let mut removed = BTreeSet::new();
    for run in runs.iter_mut().filter(|run| is_automatic(run)) {
        let Difference { item, principal_id, .. } = run.first;
        let documents = match plan::changed_property(run.first) {
            Some(JournalProperty::Token | JournalProperty::AccessKey) => {
                if [&caller.token_id, &caller.access_key_id].contains(&item) {
                    run.step.require_review("you are calling with it");
                } else if occasion == UndoOccasion::Mistake
                    && run.changes[0].operation == Operation::RenewToken.name()
                {
                    run.step.require_review("the token that it has replaced does not come back");
                }
                continue;
            }
            Some(JournalProperty::InlinePolicy) => Some(vec![run.first.present().to_owned()]),
            Some(property @ (JournalProperty::AttachedPolicy | JournalProperty::Membership)) => {
                match documents_cache.get(&(property, item)) {
                    Some(documents) => Option::clone(documents),
                    None => {
                        let found = fetch_policy_documents(calls, property, item).await;
                        documents_cache.entry((property, item)).or_insert(found).clone()
                    }
                }
            }
            _ => continue,
        };
        let has = |effect| {
            documents
                .as_ref()
                .is_none_or(|all| all.iter().any(|text| has_statement_with_effect(text, effect)))
        };
        if has("Deny") && (occasion == UndoOccasion::Mistake || !has("Allow")) {
            run.step.require_review("this can lift a Deny, and so give access");
        } else {
            removed.insert((principal_id, item.clone()));
        }
    }

    let deletes_role = |run: &PropertyChangeRun<'_>| {
        is_automatic(run)
            && plan::is_object_creation(run.first)
            && plan::kind(run.first) == Some(ObjectKind::Role)
    };
    for run in runs.iter_mut().filter(|run| deletes_role(run)) {
        let role = names::find_principal(&Optional(calls), &run.first.object)
            .await
            .ok()
            .flatten()
            .unwrap_or_default();
        let mut policies = role.policy_names.into_iter().chain(role.inline_policy_names);
        if policies.any(|name| !removed.contains(&(&run.first.principal_id, name))) {
            run.step.require_review("the role has policies that you must take away first");
        }
    }
    Ok(())
}

/// Returns the document of a policy, or all policy documents of a group. Returns `None` if the
/// caller may not read them.
async fn fetch_policy_documents<C: Calls>(
    calls: &C,
    property: JournalProperty,
    name: &str,
) -> Option<Vec<String>> {
    let calls = &crate::optional::Optional(calls);
    let mut documents = Vec::new();
    let mut policies = vec![name.to_owned()];
    if property == JournalProperty::Membership {
        let group = calls.call(GetGroupRequest { group_name: name.to_owned() }).await.ok()?.group?;
        for policy_name in group.inline_policy_names {
            let request = GetInlinePolicyRequest { holder: format!("group/{name}"), policy_name };
            documents.push(calls.call(request).await.ok()?.document);
        }
        policies = group.policy_names;
    }
    for policy_name in policies {
        documents.push(calls.call(GetPolicyRequest { policy_name }).await.ok()?.policy?.document);
    }
    Some(documents)
}

/// Returns `true` if a policy document has a statement with this `Effect`, such as `Deny`, or can't
/// be parsed.
fn has_statement_with_effect(document: &str, effect: &str) -> bool {
    let Ok(document) = serde_json::from_str::<Value>(document) else { return true };
    match &document["Statement"] {
        Value::Array(all) => all.iter().any(|statement| statement["Effect"] == effect),
        one => one["Effect"] == effect,
    }
}
