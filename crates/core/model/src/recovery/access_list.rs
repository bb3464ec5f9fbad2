//! Lists who has which access in a compromised state, for people to review: the attacker can have
//! added any of it.
//!
//! The list has the effective access to keys, and what that leaves out: fixed roles, trust policies,
//! rights to other things than keys, the values in conditions, and the owners of KMIP objects.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_base::Revision;
use strongroom_policy::{
    AccessLevel, Action, ActionResourceType, GrantContextConstraint, Key as ConditionKey,
    PolicyDocument,
};

use crate::{
    AccessQuery, AccessReview, AccessSource, DecisionContext, EffectivePath, ListRows, ReadError,
    Role, RowChange, RowId, RowInconsistency, RowTable,
    access::{approvals::overlay::ReplacedRows, rights::LoadedPolicy},
    decision::DecisionReader,
    rows::*,
};

/// A principal's paths are grouped once they take about this many bytes.
const PATH_BYTES_MAX: usize = 1 << 20;

/// Returns the list, one finding in each line. Equal access gives equal lists.
pub fn list_access(
    ctx: &DecisionContext<'_>,
    list_rows: ListRows<'_>,
) -> Result<BTreeSet<String>, ReadError> {
    let replaced = with_new_credentials(ctx, list_rows)?;
    let rows = replaced.over(ctx.rows);
    let ctx = &DecisionContext { rows: &rows, ..*ctx };
    let query = AccessQuery::everything();
    let mut review = AccessReview::unrestricted(ctx, &query, list_rows)?;
    let mut list = AccessList { ctx, lines: BTreeSet::new(), shown_policies: BTreeSet::new() };
    for row in review.principal_rows()? {
        let found = DecisionReader::for_cluster(ctx).find::<Principal>(row)?;
        if let Some(principal) = found.filter(|principal| !principal.deleted) {
            // A planted row that refers to a missing one must not hide everybody else's access.
            for result in [
                list.add_access_to_keys(&mut review, &principal),
                list.add_other_rights(&principal),
            ] {
                match result {
                    Err(error) if error.source.is::<RowInconsistency>() => {
                        let name = name_of(&principal);
                        list.lines.insert(format!("{name} COULD NOT BE EXAMINED: {error}"));
                    }
                    result => result?,
                }
            }
        }
    }
    list.add_grants(list_rows)?;
    list.add_kmip_objects(list_rows)?;
    list.add_policies(list_rows)?;
    Ok(list.lines)
}

/// Returns the rows in which every user has lost its credentials, and has a token of the role `policy`.
/// So the list also shows the policies that only a later credential would bring into effect.
fn with_new_credentials(
    ctx: &DecisionContext<'_>,
    list_rows: ListRows<'_>,
) -> Result<ReplacedRows, ReadError> {
    let mut replaced = ReplacedRows::default();
    for id in list_rows(RowTable::Principals)? {
        let mut reader = DecisionReader::for_cluster(ctx);
        let found = reader.find::<Principal>(id)?;
        let Some(user) = found.filter(|user| !user.deleted && user.kind == PrincipalKind::User)
        else {
            continue;
        };
        let user = Principal {
            access_keys: BTreeSet::new(),
            certificate_login: false,
            ..Principal::clone(&user)
        };
        let mut attached = PrincipalAttachments::clone(&*reader.must_find(id)?);
        if attached.attached_since(Role::Policy).is_none() {
            attached.roles.push((Role::Policy, Revision::ABSENT));
        }
        for row in [user.into_typed(), attached.into_typed()] {
            replaced
                .replace(RowChange { table: row.table(), id, row: Some(row) }, Revision::ABSENT);
        }
    }
    Ok(replaced)
}

struct AccessList<'a> {
    ctx: &'a DecisionContext<'a>,
    lines: BTreeSet<String>,
    /// The policies whose documents say more than the lines that name them.
    shown_policies: BTreeSet<String>,
}

impl AccessList<'_> {
    /// Adds a line for each way in which a principal can use or change keys, with all those keys.
    fn add_access_to_keys(
        &mut self,
        review: &mut AccessReview<'_>,
        principal: &Principal,
    ) -> Result<(), ReadError> {
        let (mut keys_by_way, mut after) = (BTreeMap::<_, Vec<_>>::new(), None);
        loop {
            let is_full = |bytes| bytes > PATH_BYTES_MAX;
            let (found, last_key) =
                review.examine(RowId::principal(principal.id), after, is_full)?;
            for path in found.into_iter().flat_map(|found| found.paths) {
                self.add_conditions(&path)?;
                let actions =
                    path.actions.iter().map(|action| action.name().trim_start_matches("kms:"));
                let key = match path.key_aliases.as_slice() {
                    [] => path.key.to_string(),
                    aliases => format!("{} ({})", path.key, aliases.join(" ")),
                };
                keys_by_way.entry((join(actions), describe(&path))).or_default().push(key);
            }
            after = last_key;
            if after.is_none() {
                break;
            }
        }
        let name = name_of(principal);
        for ((actions, way), keys) in keys_by_way {
            self.lines.insert(format!("{name} can call {actions} on {}: {way}", keys.join(", ")));
        }
        Ok(())
    }

    /// Shows the document of a path that has conditions, because the path names only their keys.
    fn add_conditions(&mut self, path: &EffectivePath) -> Result<(), ReadError> {
        match &path.source {
            _ if path.conditions.is_empty() => {}
            AccessSource::Policy(name, _) | AccessSource::InlinePolicy(name, _) => {
                self.shown_policies.insert(name.clone());
            }
            AccessSource::ResourcePolicy => {
                let found = DecisionReader::for_cluster(self.ctx)
                    .find::<KeyPolicy>(RowId::key(path.key))?;
                let line = |policy: &KeyPolicy| {
                    format!("key {} has the policy {}", path.key, one_line(&policy.text))
                };
                self.lines.extend(found.as_deref().map(line));
            }
            AccessSource::FixedRole(_) | AccessSource::Grant(_) => {}
        }
        Ok(())
    }

    /// Adds a principal's fixed roles, its trust policy, and its policies for other things than keys.
    fn add_other_rights(&mut self, principal: &Principal) -> Result<(), ReadError> {
        let (name, row) = (name_of(principal), RowId::principal(principal.id));
        let mut reader = DecisionReader::for_cluster(self.ctx);
        let attached = reader.must_find::<PrincipalAttachments>(row)?;
        self.lines.extend(attached.roles().filter_map(|role| match role {
            Role::Administrator => {
                Some(format!("{name} is an administrator, and can give anybody any access"))
            }
            Role::Auditor => Some(format!("{name} is an auditor")),
            // The access to keys says all about these.
            Role::User | Role::Policy => None,
        }));
        if let Some(trust) = reader.find::<RoleTrust>(row)? {
            self.lines.insert(format!("{name} trusts {}", one_line(&trust.text)));
        }
        let mut policies = Vec::new();
        LoadedPolicy::read_all(&mut reader, principal.id, &attached.rules, &mut policies)?;
        for policy in &policies {
            let policy = policy.as_named_policy();
            if allows_more_than_keys(policy.document) {
                self.lines
                    .insert(format!("{name} has further rights by the policy {}", policy.name));
                self.shown_policies.insert(policy.name.to_owned());
            }
        }
        Ok(())
    }

    /// Adds the constraints of grants, and the grants to services and to the account.
    fn add_grants(&mut self, list_rows: ListRows<'_>) -> Result<(), ReadError> {
        for row in list_rows(RowTable::Grantees)? {
            let held = DecisionReader::for_cluster(self.ctx).must_find::<GranteeGrants>(row)?;
            let is_examined = [":user/", ":role/", ":assumed-role/"]
                .iter()
                .any(|kind| held.grantee.contains(kind));
            for Grant { id, operations, constraint, .. } in &held.grants {
                if !is_examined {
                    let operations = join(operations.iter().map(String::as_str));
                    self.lines.insert(format!(
                        "{} can call {operations} on {}: grant {id}",
                        held.grantee, held.key
                    ));
                }
                let (extent, pairs) = match constraint {
                    None => continue,
                    Some(GrantContextConstraint::Equals(pairs)) => ("exactly", pairs),
                    Some(GrantContextConstraint::Subset(pairs)) => ("at least", pairs),
                };
                let pairs =
                    Vec::from_iter(pairs.iter().map(|(key, value)| format!("{key}={value}")));
                self.lines.insert(format!(
                    "grant {id} is for contexts with {extent} {}",
                    pairs.join(", ")
                ));
            }
        }
        Ok(())
    }

    fn add_kmip_objects(&mut self, list_rows: ListRows<'_>) -> Result<(), ReadError> {
        for row in list_rows(RowTable::KmipObjects)? {
            let mut reader = DecisionReader::for_cluster(self.ctx);
            let object = reader.must_find::<KmipObject>(row)?;
            let owner = reader.find::<Principal>(RowId::principal(object.owner))?;
            let owner = owner.filter(|owner| !owner.deleted);
            let owner = owner.map_or_else(
                || format!("the deleted user {}", object.owner),
                |owner| name_of(&owner),
            );
            self.lines.insert(format!("{owner} owns the KMIP object {}", object.id));
        }
        Ok(())
    }

    /// Adds the documents of the policies to show. Built-in ones are not stored, and can't change.
    fn add_policies(&mut self, list_rows: ListRows<'_>) -> Result<(), ReadError> {
        let mut add = |name: &str, text: &str| {
            if self.shown_policies.contains(name) {
                self.lines.insert(format!("policy {name} is {}", one_line(text)));
            }
        };
        for row in list_rows(RowTable::Policies)? {
            let policy = DecisionReader::for_cluster(self.ctx).must_find::<ManagedPolicy>(row)?;
            add(&policy.name, &policy.text);
        }
        for row in list_rows(RowTable::InlinePolicies)? {
            let policy = DecisionReader::for_cluster(self.ctx).must_find::<InlinePolicy>(row)?;
            add(&policy.label, &policy.text);
        }
        Ok(())
    }
}

/// Whether a policy can allow something that is neither about one key, nor a list of keys or aliases.
fn allows_more_than_keys(document: &PolicyDocument) -> bool {
    Action::ALL.iter().any(|action| {
        let lists_keys =
            action.name().starts_with("kms:") && action.access_level() == AccessLevel::List;
        action.resource() != ActionResourceType::Key && !lists_keys && document.can_allow(*action)
    })
}

/// Describes a path: its step, its statement or grant, and the groups, tags and aliases that it needs.
fn describe(path: &EffectivePath) -> String {
    let mut parts = vec![match &path.step {
        None => path.description.clone(),
        Some((step, target)) => {
            format!("after {} ({})", format!("{step} {target}").trim_end(), path.description)
        }
    }];
    parts.extend(path.groups.iter().map(|group| format!("through the group {group}")));
    parts.extend(path.facts.iter().map(|fact| match fact.key {
        ConditionKey::ResourceAliases => format!("because the key has {}", fact.value),
        ConditionKey::PrincipalTag => format!("because of their tag {}={}", fact.name, fact.value),
        _ => format!("because of its tag {}={}", fact.name, fact.value),
    }));
    parts.join(", ")
}

/// Returns `user/NAME` or `role/NAME`, so that no name can pass for the start of another kind of line.
fn name_of(principal: &Principal) -> String {
    format!("{}/{}", principal.kind.name(), principal.name)
}

fn join<'a>(names: impl Iterator<Item = &'a str>) -> String {
    Vec::from_iter(names).join(", ")
}

fn one_line(document: &str) -> String {
    Vec::from_iter(document.lines().map(str::trim)).join(" ")
}
