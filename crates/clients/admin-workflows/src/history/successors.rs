//! Handles users, roles and grants that an undo can bring back only as new objects.
//!
//! A deleted user's name can be given to a new user, but that one has another id, and no key policy,
//! trust policy or grant for the deleted user applies to it (ADR 0075).

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use strongroom_operations::{JournalProperty, ObjectKind, stored_text::journal};

use super::{
    plan::{self, PlannedStep},
    steps::{RemediationStep, review_with_json_options},
};
use crate::{Calls, optional, shell::ShellCommand, v1::*};

/// The maximum number of keys whose policies and grants are searched for deleted principals.
const KEYS_SEARCHED_MAX: usize = 10_000;
/// Why a step that names a recreated user or role again needs consent.
const REASON_NAMES_DELETED: &str = "it names a deleted user or role, and does not match a new one with that name. This gives the new one that access";

fn differences(changes: &[Change]) -> impl Iterator<Item = &Difference> + Clone {
    changes.iter().flat_map(|change| &change.differences)
}

fn is_grant(difference: &Difference) -> bool {
    plan::changed_property(difference) == Some(JournalProperty::Grant)
}

/// Returns the differences that record the deletion of a user or role that existed before `changes`.
pub(super) fn deleted_principals(changes: &[Change]) -> Vec<Difference> {
    let created = differences(changes).filter(|it| plan::is_object_creation(it));
    let created: BTreeSet<_> = created.map(|it| &it.principal_id).collect();
    let is_deletion = |it: &&Difference| {
        plan::changed_property(it) == Some(JournalProperty::Exists)
            && matches!(plan::kind(it), Some(ObjectKind::User | ObjectKind::Role))
            && it.after.is_none()
            && !created.contains(&it.principal_id)
    };
    differences(changes).filter(is_deletion).cloned().collect()
}

/// Whether the changes have ended anything that [`adopt`] may find again.
pub(super) fn may_exist(changes: &[Change]) -> bool {
    !deleted_principals(changes).is_empty()
        || differences(changes).any(|it| is_grant(it) && it.after.is_none())
}

/// Rewrites `changes` so that a principal or grant that was created again counts as the earlier one.
/// An undo then neither creates it twice, nor removes it as new.
///
/// `everybodys` has all changes of that time, whoever made them.
pub(super) fn adopt(changes: &mut [Change], everybodys: &[Change]) {
    let mut has_successor = false;
    for deleted in deleted_principals(changes) {
        let is_successor = |it: &&Difference| {
            it.object == deleted.object && plan::is_object_creation(it) && !it.principal_deleted
        };
        let Some(successor) = differences(everybodys).find(is_successor) else { continue };
        has_successor = true;
        let of_successor =
            differences(everybodys).filter(|it| it.principal_id == successor.principal_id);
        let values: BTreeMap<_, _> =
            of_successor.map(|it| ((&it.property, &it.item), &it.present)).collect();
        let all = changes.iter_mut().flat_map(|change| &mut change.differences);
        for difference in all.filter(|it| it.principal_id == deleted.principal_id) {
            let present = values.get(&(&difference.property, &difference.item));
            difference.present = present.and_then(|value| (*value).clone());
            difference.principal_id.clone_from(&successor.principal_id);
            difference.principal_deleted = false;
        }
    }

    let created = differences(changes).filter(|it| is_grant(it) && it.before.is_none());
    let created: BTreeSet<_> = created.map(|it| it.item.clone()).collect();
    let mut replacements = BTreeSet::new();
    let all = changes.iter_mut().flat_map(|change| &mut change.differences);
    for ended in all.filter(|it| is_grant(it) && it.after.is_none() && !created.contains(&it.item))
    {
        let is_equal = |it: &&Difference| {
            is_grant(it) && it.object == ended.object && it.present == ended.before
        };
        if let Some(equal) = differences(everybodys).find(is_equal) {
            replacements.insert(equal.item.clone());
            ended.present.clone_from(&ended.before);
        }
    }
    forget_grants(changes, &replacements);
    for change in changes.iter_mut().filter(|_| has_successor) {
        change
            .differences
            .retain(|it| plan::changed_property(it) != Some(JournalProperty::NameGeneration));
    }
}

/// Removes the grants with these ids from `changes`, so that an undo keeps them.
pub(super) fn forget_grants(changes: &mut [Change], ids: &BTreeSet<String>) {
    for change in changes {
        change.differences.retain(|it| !is_grant(it) || !ids.contains(&it.item));
    }
}

/// The search for key policies, trust policies and grants that name a deleted user or role. The
/// cluster shows such a principal by its id.
#[derive(Default)]
pub(super) struct StaleNames {
    /// The ARN that each deleted principal had, by its id.
    arns: BTreeMap<String, String>,
    /// The steps that make those documents and grants apply to the principals' successors.
    pub(super) steps: Vec<PlannedStep>,
    /// The ids of the grants that already stand for a stale one.
    pub(super) replacements: BTreeSet<String>,
    /// Whether some keys or roles could not be searched.
    pub(super) is_incomplete: bool,
}

impl StaleNames {
    /// Searches for the `deleted` principals. It skips what the undo of `changes` replaces anyway.
    pub(super) async fn search<C: Calls>(
        calls: &C,
        caller_arn: &str,
        deleted: &[Difference],
        changes: &[Change],
    ) -> Result<Self, C::Error> {
        let prefix = caller_arn.splitn(6, ':').collect::<Vec<_>>();
        let arn = |it: &Difference| {
            let (kind, name) = it.object.split_once('/')?;
            let path = journal::path(it.before()).unwrap_or("/");
            let arn = format!("arn:{}:iam::{}:{kind}{path}{name}", prefix.get(1)?, prefix.get(4)?);
            Some((it.principal_id.clone(), arn))
        };
        let mut search = Self { arns: deleted.iter().filter_map(arn).collect(), ..Self::default() };
        if search.arns.is_empty() {
            return Ok(search);
        }
        search.search_keys(calls, changes).await?;
        let mut request = ListRolesRequest::default();
        loop {
            let page = search.look_up(calls, request.clone()).await?;
            for IamRole { principal, trust_policy, .. } in page.roles {
                let name = principal.unwrap_or_default().principal_name;
                let command = ShellCommand::new("role update --trust=-", &[&name]);
                search.add_document(
                    changes,
                    (&format!("role/{name}"), JournalProperty::TrustPolicy),
                    &trust_policy,
                    command,
                );
            }
            request.marker = page.next_marker;
            if request.marker.is_empty() {
                return Ok(search);
            }
        }
    }

    /// Makes an optional look-up. If the caller may not, the search is incomplete.
    async fn look_up<C: Calls, R: crate::Rpc>(
        &mut self,
        calls: &C,
        request: R,
    ) -> Result<R::Response, C::Error> {
        let response = crate::found::<C, _>(optional::look_up(calls, request).await)?;
        self.is_incomplete |= matches!(response, Some(None));
        Ok(response.flatten().unwrap_or_default())
    }

    /// Searches the policy and the grants of every key.
    async fn search_keys<C: Calls>(
        &mut self,
        calls: &C,
        changes: &[Change],
    ) -> Result<(), C::Error> {
        let mut request = ListKeysRequest { limit: 1000, ..<_>::default() };
        for _ in 0..KEYS_SEARCHED_MAX / 1000 {
            let page = self.look_up(calls, request.clone()).await?;
            for KeyListEntry { key_id, .. } in page.keys {
                let policy = self
                    .look_up(calls, GetKeyPolicyRequest { key_id: key_id.clone() })
                    .await?
                    .policy;
                let command = ShellCommand::new("key policy put", &[&key_id, "-"]);
                self.add_document(
                    changes,
                    (&format!("key/{key_id}"), JournalProperty::KeyPolicy),
                    &policy,
                    command,
                );
                let mut grants = Vec::new();
                let mut request = ListGrantsRequest { key_id: key_id.clone(), ..<_>::default() };
                loop {
                    let page = self.look_up(calls, request.clone()).await?;
                    grants.extend(page.grants);
                    request.marker = page.next_marker;
                    if request.marker.is_empty() {
                        break;
                    }
                }
                self.add_grants(changes, &key_id, &grants);
            }
            request.marker = page.next_marker;
            if request.marker.is_empty() {
                return Ok(());
            }
        }
        self.is_incomplete = true;
        Ok(())
    }

    /// Adds the step that stores a document again with ARNs, if it has the id of a deleted principal.
    fn add_document(
        &mut self,
        changes: &[Change],
        (object, property): (&str, JournalProperty),
        text: &str,
        command: ShellCommand,
    ) {
        let renamed = self.arns.iter().fold(text.to_owned(), |text, (id, arn)| {
            text.replace(&format!("\"{id}\""), &format!("\"{arn}\""))
        });
        let first_change =
            differences(changes).find(|it| it.object == object && it.property == property.name());
        let is_undone = first_change.is_some_and(|it| {
            !plan::is_same_value(Some(property), it.before.as_deref(), it.present.as_deref())
        });
        if renamed != text && !is_undone {
            let step = RemediationStep::Review(command.input(&renamed), REASON_NAMES_DELETED);
            self.steps.extend(PlannedStep::new(&format!("{object}, {}", property.name()), step));
        }
    }

    /// Adds a step for each grant to a deleted principal that has no equal for its successor.
    fn add_grants(&mut self, changes: &[Change], key_id: &str, grants: &[GrantListEntry]) {
        let is_undone = |id: &String| differences(changes).any(|it| is_grant(it) && it.item == *id);
        for stale in grants.iter().filter(|grant| !is_undone(&grant.grant_id)) {
            let Some(arn) = self.arns.get(&stale.grantee_principal) else { continue };
            let is_equal = |it: &&GrantListEntry| {
                (&it.grantee_principal, &it.operations, &it.constraints)
                    == (arn, &stale.operations, &stale.constraints)
            };
            if let Some(equal) = grants.iter().find(is_equal) {
                self.replacements.insert(equal.grant_id.clone());
                continue;
            }
            let constraints = stale.constraints.clone().unwrap_or_default();
            let pairs = |all: BTreeMap<String, String>| {
                Vec::from_iter(all.iter().map(|(key, value)| format!("{key}={value}")))
            };
            let options = json!({
                "user": arn,
                "operation": stale.operations,
                "name": Vec::from_iter(Some(&stale.name).filter(|name| !name.is_empty())),
                "retiring-principal": Vec::from_iter(
                    Some(self.arns.get(&stale.retiring_principal).unwrap_or(&stale.retiring_principal))
                        .filter(|name| !name.is_empty())
                ),
                "context-equals": pairs(constraints.encryption_context_equals),
                "context-subset": pairs(constraints.encryption_context_subset),
            });
            let step = review_with_json_options(
                "grant create",
                &[key_id],
                &options.to_string(),
                REASON_NAMES_DELETED,
            );
            self.steps
                .extend(PlannedStep::new(&format!("key/{key_id}, grant {}", stale.grant_id), step));
        }
    }
}
