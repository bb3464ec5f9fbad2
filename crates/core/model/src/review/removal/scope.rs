//! Finds the principals and keys whose access a change can have reduced, so that a check costs no
//! more than the change touches.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use strongroom_base::{KeyId, PrincipalId};
use strongroom_operations::{JournalProperty, ObjectKind};
use strongroom_policy::Action;

use crate::{
    AccessQuery, PrincipalReference, Refusal, Role,
    access::{
        rights::{AccessTarget, LoadedPolicy},
        sessions::{Session, find_role},
        simulate::credential_kinds,
    },
    decision::DecisionReader,
    decision_context::DecisionContext,
    journal::{
        OwnChanges,
        own_changes::{ChangedObject, StoredProperty, ValueChange},
    },
    review::{
        ListRows,
        identity::{Identity, Premise},
    },
    rows::{
        FixedRoleState, Group, InlinePolicy, Principal, PrincipalAttachments, PrincipalKind,
        Row as _,
        read::{FoundRow, ReadError},
        tables::{RowId, RowTable},
    },
};

/// A document in which one condition was replaced by another. Paths name only the keys of their
/// conditions, so they don't show this.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EditedConditions {
    /// A policy by its name, or an inline policy by its label.
    Policy(String),
    KeyPolicy(KeyId),
    /// The grants of one principal on a key.
    Grants(KeyId, PrincipalId),
}

/// What a change can concern.
#[derive(Default)]
pub(super) struct RemovalScope {
    /// The users and roles that can have lost access to any key.
    principals: BTreeSet<PrincipalId>,
    /// The keys to which anybody can have lost access.
    keys: BTreeSet<KeyId>,
    /// The keys and grantees of the grants that have ended.
    grants: BTreeSet<(KeyId, PrincipalId)>,
    /// The users and roles that have got another permissions boundary.
    pub(super) newly_bounded: BTreeSet<RowId>,
    pub(super) edited: BTreeSet<EditedConditions>,
    /// The users who lost a credential, and got no new one.
    pub(super) lost_credential: BTreeSet<PrincipalId>,
    /// Every user and role that the change concerns in any way, also deleted ones.
    pub(super) touched: BTreeSet<PrincipalId>,
    /// Whether an identity provider or a certificate has changed, by which anybody can have signed in.
    pub(super) concerns_login: bool,
}

/// The changed objects through which principals have rights or credentials.
#[derive(Default)]
struct SharedObjects {
    policies: BTreeSet<String>,
    groups: BTreeSet<String>,
    /// The roles whose trust policy has changed.
    trusting_roles: BTreeSet<PrincipalId>,
    /// The fixed roles whose tokens were all revoked.
    revoked_roles: BTreeSet<Role>,
}

impl RemovalScope {
    /// Finds the scope of `changes`, of which `rights` are those that decisions depend on.
    pub(super) fn find(
        [earlier, present]: [&DecisionContext<'_>; 2],
        list_earlier_rows: ListRows<'_>,
        changes: &OwnChanges,
        rights: &[(&StoredProperty, &ValueChange)],
    ) -> Result<Self, ReadError> {
        let (mut scope, mut shared) = (Self::default(), SharedObjects::default());
        let is_new = |(stored, change): &(&StoredProperty, &ValueChange)| {
            stored.property == JournalProperty::Exists && change.before.is_none()
        };
        let created = changes.properties().filter(is_new).map(|(stored, _)| &stored.object);
        let created = BTreeSet::from_iter(created);
        for (stored, change) in rights {
            if !created.contains(&stored.object) && !only_gives(present, stored, change)? {
                scope.add_right(earlier, stored, change, &mut shared)?;
            }
        }
        scope.keys.retain(|key| !created.contains(&ChangedObject::Key(*key)));
        scope.add_edited_conditions(earlier, rights)?;
        let renewed = scope.add_credentials(present, changes, &mut shared)?;
        scope.add_holders([earlier, present], list_earlier_rows, shared)?;
        scope.touched.extend(scope.principals.iter().chain(&scope.lost_credential));

        for id in std::mem::take(&mut scope.lost_credential).difference(&renewed) {
            let found =
                DecisionReader::for_cluster(present).principal(&PrincipalReference::Id(*id))?;
            // A lock-out ends every credential, and a role has none.
            let can_have_others =
                found.is_some_and(|user| user.kind == PrincipalKind::User && !user.locked);
            scope.lost_credential.extend(can_have_others.then_some(*id));
        }
        Ok(scope)
    }

    pub(super) fn changes_no_rights(&self) -> bool {
        self.principals.is_empty() && self.keys.is_empty() && self.grants.is_empty()
    }

    /// Returns the smallest query that covers the scope. Fails if that has too many names.
    pub(super) fn to_query(&self) -> Result<AccessQuery, Refusal> {
        let (mut keys, mut principals) = (self.keys.clone(), self.principals.clone());
        let (all_keys, all_principals) = (!principals.is_empty(), !keys.is_empty());
        // If the query covers whole keys or whole principals anyway, one half of a grant names it.
        for (key, grantee) in &self.grants {
            keys.extend((!all_keys).then_some(*key));
            principals.extend((all_keys || !all_principals).then_some(*grantee));
        }
        let keys = Vec::from_iter(keys.iter().map(ToString::to_string));
        let principals = Vec::from_iter(principals.iter().map(ToString::to_string));
        let mut query = AccessQuery::new(&keys, &principals, &[])?;
        (query.all_keys, query.all_principals) = (all_keys, all_principals);
        Ok(query)
    }

    /// Adds those whom a changed property concerns. By default that is its object.
    fn add_right(
        &mut self,
        earlier: &DecisionContext<'_>,
        stored: &StoredProperty,
        change: &ValueChange,
        shared: &mut SharedObjects,
    ) -> Result<(), ReadError> {
        match (&stored.object, stored.property) {
            (ChangedObject::Key(key), JournalProperty::Grant) => {
                match grantee_of(earlier, change.before.as_deref())? {
                    Some(grantee) => self.grants.insert((*key, grantee)),
                    None => self.keys.insert(*key),
                };
            }
            (ChangedObject::Key(key), _) => _ = self.keys.insert(*key),
            (ChangedObject::Principal(role), JournalProperty::TrustPolicy) => {
                shared.trusting_roles.insert(*role);
            }
            (ChangedObject::Principal(id), property) => {
                self.principals.insert(*id);
                if property == JournalProperty::Boundary {
                    self.newly_bounded.insert(RowId::principal(*id));
                }
            }
            (ChangedObject::Named(ObjectKind::Alias, _), _) => {
                let targets = change.before.iter().chain(&change.after);
                self.keys.extend(targets.filter_map(|key| key.parse::<KeyId>().ok()));
            }
            (ChangedObject::Named(ObjectKind::Group, name), _) => {
                _ = shared.groups.insert(name.clone())
            }
            // Of the other objects, only policies have a property that is rewound.
            (ChangedObject::Named(_, name), _) => _ = shared.policies.insert(name.clone()),
        }
        Ok(())
    }

    fn add_edited_conditions(
        &mut self,
        earlier: &DecisionContext<'_>,
        rights: &[(&StoredProperty, &ValueChange)],
    ) -> Result<(), ReadError> {
        let mut conditions = BTreeMap::<_, [BTreeSet<String>; 2]>::new();
        for (stored, change) in rights {
            let document = match (&stored.object, stored.property, stored.row) {
                (ChangedObject::Key(key), JournalProperty::KeyPolicy, _) => {
                    Some(EditedConditions::KeyPolicy(*key))
                }
                (ChangedObject::Key(key), JournalProperty::Grant, _) => {
                    let grant = change.before.as_deref().or(change.after.as_deref());
                    grantee_of(earlier, grant)?
                        .map(|grantee| EditedConditions::Grants(*key, grantee))
                }
                (ChangedObject::Named(_, name), JournalProperty::Document, _) => {
                    Some(EditedConditions::Policy(name.clone()))
                }
                (_, JournalProperty::InlinePolicy, Some((_, row))) => {
                    let policy = DecisionReader::for_cluster(earlier).find::<InlinePolicy>(row)?;
                    policy.map(|policy| EditedConditions::Policy(policy.label.clone()))
                }
                _ => None,
            };
            if let Some(document) = document {
                let [before, after] = conditions.entry(document).or_default();
                before.extend(conditions_in(change.before.as_deref()));
                after.extend(conditions_in(change.after.as_deref()));
            }
        }
        conditions
            .retain(|_, [before, after]| !before.is_subset(after) && !after.is_subset(before));
        self.edited.extend(conditions.into_keys());
        Ok(())
    }

    /// Adds the users whose credentials have ended. Returns those who have got a new one.
    fn add_credentials(
        &mut self,
        present: &DecisionContext<'_>,
        changes: &OwnChanges,
        shared: &mut SharedObjects,
    ) -> Result<BTreeSet<PrincipalId>, ReadError> {
        use JournalProperty as P;
        let mut renewed = BTreeSet::new();
        for (stored, change) in changes.properties() {
            self.concerns_login |= matches!(
                stored.object,
                ChangedObject::Named(ObjectKind::Provider | ObjectKind::Certificate, _)
            );
            if let Some((FixedRoleState::TABLE, row)) = stored.row {
                let state = DecisionReader::for_cluster(present).find::<FixedRoleState>(row)?;
                shared.revoked_roles.extend(state.map(|state| state.role));
            }
            let ChangedObject::Principal(id) = stored.object else { continue };
            self.touched.insert(id);
            let works =
                |value: &Option<String>| value.as_deref().is_some_and(|state| state != "inactive");
            let (worked, works) = (works(&change.before), works(&change.after));
            let is_lost = match stored.property {
                P::Token | P::AccessKey | P::CertificateLogin | P::LoginCertificate => {
                    // A login that drops its list of certificates accepts all of them.
                    let is_opened = change.after.as_deref() == Some("on");
                    renewed.extend((is_opened || (works && !worked)).then_some(id));
                    worked && !works
                }
                // A role's tokens end with it. The paths already say what remains of the role `user`.
                P::FixedRole => worked && !works && stored.item != Role::User.name(),
                P::Revocations => true,
                _ => false,
            };
            self.lost_credential.extend(is_lost.then_some(id));
        }
        Ok(renewed)
    }

    /// Adds the principals who had one of the shared objects. No row leads from those to them.
    fn add_holders(
        &mut self,
        [earlier, present]: [&DecisionContext<'_>; 2],
        list_earlier_rows: ListRows<'_>,
        shared: SharedObjects,
    ) -> Result<(), ReadError> {
        let SharedObjects { policies, mut groups, trusting_roles, revoked_roles } = shared;
        if !policies.is_empty() {
            for row in list_earlier_rows(RowTable::Groups)? {
                let group = DecisionReader::for_cluster(earlier).find::<Group>(row)?;
                let group = group.filter(|group| !group.policies.is_disjoint(&policies));
                groups.extend(group.map(|group| group.name.clone()));
            }
        } else if groups.is_empty() && trusting_roles.is_empty() && revoked_roles.is_empty() {
            return Ok(());
        }
        for row in list_earlier_rows(RowTable::Principals)? {
            if present.rows.is_abandoned() {
                return Err(ReadError::abandoned(RowTable::Principals));
            }
            let mut reader = DecisionReader::for_cluster(earlier);
            let Some(principal) = reader.find::<Principal>(row)?.filter(|found| !found.deleted)
            else {
                continue;
            };
            let attached = reader.must_find::<PrincipalAttachments>(row)?;
            let rules = &attached.rules;
            let mut is_concerned = !rules.groups.is_disjoint(&groups)
                || rules.policies.iter().chain(&rules.boundary).any(|name| policies.contains(name));
            for role in &trusting_roles {
                let rows = (&principal, &attached);
                is_concerned = is_concerned
                    || count_ways_into(earlier, rows, *role)?
                        > count_ways_into(present, rows, *role)?;
            }
            self.principals.extend(is_concerned.then_some(principal.id));
            let had_tokens = attached.roles().any(|role| revoked_roles.contains(&role));
            self.lost_credential.extend(had_tokens.then_some(principal.id));
        }
        Ok(())
    }
}

/// Whether a property's change can't end any access. Most changes are of this kind, and need no check.
fn only_gives(
    present: &DecisionContext<'_>,
    stored: &StoredProperty,
    change: &ValueChange,
) -> Result<bool, ReadError> {
    use JournalProperty as P;
    let (mut reader, mut added) = (DecisionReader::for_cluster(present), Vec::new());
    match (stored.property, stored.row) {
        (P::Boundary, _) => return Ok(change.after.is_none()),
        _ if change.before.is_some() => return Ok(false),
        (P::Grant | P::FixedRole, _) => return Ok(true),
        (P::AttachedPolicy, _) => added.push(LoadedPolicy::read(&mut reader, &stored.item)?),
        (P::Membership, _) => LoadedPolicy::read_of_group(&mut reader, &stored.item, &mut added)?,
        (P::InlinePolicy, Some((_, row))) => {
            added.push(LoadedPolicy::Inline(reader.must_find(row)?))
        }
        _ => return Ok(false),
    }
    Ok(!added.iter().any(|policy| policy.as_named_policy().document.has_deny()))
}

/// Returns the user or role of a grant, which is given as in the journal. Returns `None` for a grant
/// to anything else, such as a session or the account.
fn grantee_of(
    ctx: &DecisionContext<'_>,
    grant: Option<&str>,
) -> Result<Option<PrincipalId>, ReadError> {
    let grant: Value = grant.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    let arn = grant["user"].as_str().filter(|arn| arn.contains(":user/") || arn.contains(":role/"));
    let Some(Ok(grantee)) = arn.map(|arn| PrincipalReference::parse("grantee", arn)) else {
        return Ok(None);
    };
    Ok(DecisionReader::for_cluster(ctx).principal(&grantee)?.map(|grantee| grantee.id))
}

/// Returns the conditions of a policy's `Allow` statements, or the constraint of a grant, as JSON.
fn conditions_in(text: Option<&str>) -> Vec<String> {
    let mut value: Value =
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    value.sort_all_objects();
    let statements = match &value["Statement"] {
        Value::Array(all) => all.as_slice(),
        one => std::slice::from_ref(one),
    };
    let allowing = statements.iter().filter(|statement| statement["Effect"] == "Allow");
    let conditions = allowing.map(|statement| &statement["Condition"]);
    let all = conditions.chain([&value["context-equals"], &value["context-subset"]]);
    all.filter(|condition| !condition.is_null()).map(Value::to_string).collect()
}

/// Counts the paths by which a principal can assume a role. One without conditions counts twice, so
/// that a new condition lowers the count, too.
fn count_ways_into(
    ctx: &DecisionContext<'_>,
    rows: (&FoundRow<Principal>, &FoundRow<PrincipalAttachments>),
    role: PrincipalId,
) -> Result<usize, ReadError> {
    let found = find_role(&mut DecisionReader::for_cluster(ctx), &PrincipalReference::Id(role))?;
    let Some(found) = found else { return Ok(0) };
    let mut count = 0;
    for (fixed_role, _) in credential_kinds(rows.0, rows.1) {
        let identity = Identity::read(ctx, rows, fixed_role, Session::SIMULATED_NAME)?;
        let target = AccessTarget::Role { arn: &found.arn(ctx), found: Some(&found) };
        for way in identity.paths(ctx, Action::AssumeRole, target, &Premise::default())? {
            count += 1 + usize::from(way.path.conditions.is_empty());
        }
    }
    Ok(count)
}
