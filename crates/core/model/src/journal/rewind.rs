//! Rebuilds the rows that decide about access as they were before a change, from the journal.
//!
//! The rows exist only in memory, for the policy evaluator. They have what it reads, and
//! placeholders for the rest, such as dates.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use strongroom_base::{GrantId, KeyId, PrincipalId, Revision, UnixMillis};
use strongroom_operations::{JournalProperty, ObjectKind};
use strongroom_policy::{self as policy, GrantContextConstraint, PolicyDocument, PolicyKind};

use super::own_changes::{ChangedObject, StoredProperty};
use crate::{
    DecisionContext, FoundRow, ReadError, ReadSet, Role, RowChange, RowId, RowTable,
    access::{approvals::overlay::ReplacedRows, policies::group_row, reused_names},
    decision::DecisionReader,
    rows::*,
};

/// The rows from before a change.
pub(crate) struct RewoundRows<'a> {
    ctx: &'a DecisionContext<'a>,
    pub(crate) rows: ReplacedRows,
}

impl<'a> RewoundRows<'a> {
    pub(crate) fn new(ctx: &'a DecisionContext<'a>) -> Self {
        Self { ctx, rows: ReplacedRows::default() }
    }

    /// Gives a property its earlier value. Returns `false`, and does nothing, if the evaluator's
    /// decisions about keys don't depend on the property.
    ///
    /// There is no default, so the author of a new property must decide.
    pub(crate) fn rewind(
        &mut self,
        stored: &StoredProperty,
        before: Option<&str>,
    ) -> Result<bool, ReadError> {
        use JournalProperty as P;
        let Some((table, row)) = stored.row else { return Ok(false) };
        let (item, is_set) = (stored.item.as_str(), before.is_some());
        match stored.property {
            P::Exists if table == RowTable::Groups && is_set => self.revive_group(row, stored)?,
            P::Tag if table == RowTable::Principals => {
                self.edit(row, |principal: &mut Principal| set_tag(&mut principal.tags, item, before))?;
            }
            P::Tag if table == RowTable::KeyTags => {
                self.edit_or_create(row, |tags: &mut KeyTags| set_tag(&mut tags.0, item, before))?;
            }
            P::AliasTarget => self.rewind_alias(row, stored, before)?,
            P::KeyPolicy => self.rewind_key_policy(row, before)?,
            P::Grant => self.rewind_grant(row, stored, before)?,
            P::FixedRole => self.edit(row, |attached: &mut PrincipalAttachments| {
                let role = Role::ALL.into_iter().find(|role| role.name() == item);
                attached.roles.retain(|(other, _)| Some(*other) != role);
                attached.roles.extend(role.filter(|_| is_set).map(|role| (role, Revision::ABSENT)));
                attached.roles.sort_by_key(|(role, _)| *role);
            })?,
            P::AttachedPolicy => self.edit_rules(stored, |rules| set_member(&mut rules.policies, item, is_set))?,
            P::Membership => self.edit_rules(stored, |rules| set_member(&mut rules.groups, item, is_set))?,
            P::Boundary => self.edit_rules(stored, |rules| rules.boundary = before.map(str::to_owned))?,
            P::InlinePolicy => self.rewind_inline_policy(row, stored, before)?,
            P::Document => self.rewind_policy(row, stored, before)?,
            P::TrustPolicy => self.rewind_trust_policy(row, before)?,

            // What is new had no access before, and what is deleted has none afterwards. Only users
            // and keys have tags that a request on a key compares.
            P::Exists | P::Tag
            // These end credentials, and change no rights.
            | P::Token | P::AccessKey | P::CertificateLogin | P::LoginCertificate | P::Revocations
            | P::LockOut | P::DetachedRole | P::Revoked | P::LongestSession | P::Thumbprints
            // These change together with a document, or belong to one that is not in force.
            | P::NameGeneration | P::DefaultVersion | P::PolicyVersion
            // These apply to every caller alike, so nobody keeps another path.
            | P::State | P::DeletionDate | P::Rotation | P::CurrentVersion | P::KeyVersion
            | P::ImportedMaterial | P::Region | P::Restoration | P::RetiredVersions
            // These are not about access to keys.
            | P::Description | P::Settings | P::Secret | P::DigestRecording | P::KmipName
            | P::KmipAttributes | P::Approver | P::BucketPolicy | P::ApprovalRule
            | P::StrictPermissions | P::IamPermissions | P::AuditRetention | P::AuditArchive
            | P::BackupSchedule | P::ContinuousBackup | P::CertificateAuthority | P::Invitation
            | P::Shares | P::Unsealer | P::MaintenanceWindow | P::SealedAll | P::AcceptedRisk
            | P::HeldByMigration => return Ok(false),
        }
        Ok(true)
    }

    fn revive_group(&mut self, row: RowId, stored: &StoredProperty) -> Result<(), ReadError> {
        if self.find::<Group>(row)?.is_none() {
            let group = Group {
                name: name_of(&stored.object).to_owned(),
                policies: BTreeSet::new(),
                created: UnixMillis::default(),
                path: String::new(),
                inline: BTreeSet::new(),
                tags: BTreeMap::new(),
            };
            self.set(row, Some(group));
        }
        Ok(())
    }

    fn rewind_alias(
        &mut self,
        row: RowId,
        stored: &StoredProperty,
        before: Option<&str>,
    ) -> Result<(), ReadError> {
        let name = ObjectKind::Alias.object(name_of(&stored.object));
        let earlier = before.and_then(|key| key.parse::<KeyId>().ok());
        let present = self.find::<Alias>(row)?.map(|alias| alias.key);
        for (key, has_alias) in [(present, false), (earlier, true)] {
            if let Some(key) = key {
                self.edit_or_create(RowId::key(key), |aliases: &mut KeyAliases| {
                    set_member(&mut aliases.0, &name, has_alias);
                })?;
            }
        }
        let (created, updated) = (UnixMillis::default(), UnixMillis::default());
        self.set(
            row,
            earlier.map(|key| Alias { name, key, created, updated, earlier_keys: Vec::new() }),
        );
        Ok(())
    }

    fn rewind_key_policy(&mut self, row: RowId, before: Option<&str>) -> Result<(), ReadError> {
        let name_generation = self.name_generation()?;
        let policy = parse(PolicyKind::Key, before)?;
        self.set(row, policy.map(|(text, document)| KeyPolicy { text, document, name_generation }));
        self.edit(row, |key: &mut Key| key.has_policy = before.is_some())
    }

    fn rewind_grant(
        &mut self,
        row: RowId,
        stored: &StoredProperty,
        before: Option<&str>,
    ) -> Result<(), ReadError> {
        let (ChangedObject::Key(key), Ok(id)) = (&stored.object, stored.item.parse::<GrantId>())
        else {
            return Err(ReadError::dangling(RowTable::Grantees));
        };
        let Some(text) = before else {
            return self
                .edit(row, |held: &mut GranteeGrants| held.grants.retain(|grant| grant.id != id));
        };
        let parsed = parse_grant(id, text, self.name_generation()?);
        let (grantee, grant) = parsed.ok_or(ReadError::dangling(RowTable::Grantees))?;
        let present = self.find::<GranteeGrants>(row)?;
        let mut grants = present.map(|held| held.grants.clone()).unwrap_or_default();
        grants.push(grant);
        self.set(row, Some(GranteeGrants { key: *key, grantee, grants }));
        self.edit_or_create(RowId::key(*key), |grantees: &mut KeyGrants| {
            _ = grantees.0.insert(row)
        })?;
        self.edit(RowId::key(*key), |key: &mut Key| key.has_grants = true)
    }

    fn rewind_inline_policy(
        &mut self,
        row: RowId,
        stored: &StoredProperty,
        before: Option<&str>,
    ) -> Result<(), ReadError> {
        let holder = match &stored.object {
            ChangedObject::Principal(id) => {
                let principal = self.find::<Principal>(RowId::principal(*id))?;
                let principal = principal.ok_or(ReadError::dangling(RowTable::Principals))?;
                format!("{}/{}", principal.kind.name(), principal.name)
            }
            group => ObjectKind::Group.object(name_of(group)),
        };
        let label = format!("{}, inline in {holder}", stored.item);
        let account = self.ctx.cluster.account.clone();
        let policy = parse(PolicyKind::Inline, before)?;
        self.set(
            row,
            policy.map(|(text, document)| InlinePolicy { account, label, text, document }),
        );
        self.edit_rules(stored, |rules| {
            set_member(&mut rules.inline, &stored.item, before.is_some())
        })
    }

    fn rewind_policy(
        &mut self,
        row: RowId,
        stored: &StoredProperty,
        before: Option<&str>,
    ) -> Result<(), ReadError> {
        // A new policy can stay, because nobody had it before.
        let Some((text, document)) = parse(PolicyKind::Managed, before)? else { return Ok(()) };
        let path = self.find::<ManagedPolicy>(row)?.map(|policy| policy.path.clone());
        let policy = ManagedPolicy {
            name: name_of(&stored.object).to_owned(),
            text,
            document,
            created: UnixMillis::default(),
            updated: UnixMillis::default(),
            path: path.unwrap_or_default(),
        };
        self.set(row, Some(policy));
        Ok(())
    }

    fn rewind_trust_policy(&mut self, row: RowId, before: Option<&str>) -> Result<(), ReadError> {
        let Some((text, document)) = parse(PolicyKind::Trust, before)? else {
            self.set::<RoleTrust>(row, None);
            return Ok(());
        };
        self.edit(row, |trust: &mut RoleTrust| (trust.text, trust.document) = (text, document))
    }

    /// Changes what is attached to the user, role or group that has the property.
    fn edit_rules(
        &mut self,
        stored: &StoredProperty,
        change: impl FnOnce(&mut AttachedPolicies),
    ) -> Result<(), ReadError> {
        if let ChangedObject::Principal(id) = stored.object {
            let row = RowId::principal(id);
            return self
                .edit(row, |attached: &mut PrincipalAttachments| change(&mut attached.rules));
        }
        self.edit(group_row(self.ctx, name_of(&stored.object)), |group: &mut Group| {
            let (policies, inline) = (group.policies.clone(), group.inline.clone());
            let mut rules = AttachedPolicies { policies, inline, ..<_>::default() };
            change(&mut rules);
            (group.policies, group.inline) = (rules.policies, rules.inline);
        })
    }

    /// Returns the generation of names for a rebuilt grant or key policy. The journal lacks a
    /// grant's, so these count for the present holder of each name. That can only add a warning.
    fn name_generation(&self) -> Result<u64, ReadError> {
        reused_names::name_generation(&mut DecisionReader::for_cluster(self.ctx))
    }

    fn find<T: Row>(&self, id: RowId) -> Result<Option<FoundRow<T>>, ReadError> {
        ReadSet::default().find(&self.rows.over(self.ctx.rows), id)
    }

    fn set<T: Row>(&mut self, id: RowId, row: Option<T>) {
        let change = RowChange { table: T::TABLE, id, row: row.map(Row::into_typed) };
        self.rows.replace(change, Revision::ABSENT);
    }

    /// Changes a row, unless it was deleted together with its object.
    fn edit<T: Row + Clone>(
        &mut self,
        id: RowId,
        change: impl FnOnce(&mut T),
    ) -> Result<(), ReadError> {
        if let Some(mut row) = self.find::<T>(id)?.as_deref().cloned() {
            change(&mut row);
            self.set(id, Some(row));
        }
        Ok(())
    }

    /// Changes a row that is stored only while it has an item.
    fn edit_or_create<T: Row + Clone + Default>(
        &mut self,
        id: RowId,
        change: impl FnOnce(&mut T),
    ) -> Result<(), ReadError> {
        let mut row = self.find::<T>(id)?.as_deref().cloned().unwrap_or_default();
        change(&mut row);
        self.set(id, Some(row));
        Ok(())
    }
}

fn name_of(object: &ChangedObject) -> &str {
    match object {
        ChangedObject::Named(_, name) => name,
        ChangedObject::Principal(_) | ChangedObject::Key(_) => "",
    }
}

fn set_member(names: &mut BTreeSet<String>, name: &str, is_member: bool) {
    names.remove(name);
    names.extend(is_member.then(|| name.to_owned()));
}

fn set_tag(tags: &mut BTreeMap<String, String>, name: &str, value: Option<&str>) {
    tags.remove(name);
    tags.extend(value.map(|value| (name.to_owned(), value.to_owned())));
}

/// Parses a document of the journal, and returns it with its text.
fn parse(
    kind: PolicyKind,
    text: Option<&str>,
) -> Result<Option<(String, PolicyDocument)>, ReadError> {
    let Some(text) = text else { return Ok(None) };
    let document = PolicyDocument::parse(kind, text.as_bytes());
    Ok(Some((text.to_owned(), document.map_err(|_| ReadError::dangling(RowTable::Journal))?)))
}

/// Parses the journal's value of a grant, and returns the grant with its grantee.
fn parse_grant(id: GrantId, text: &str, name_generation: u64) -> Option<(String, Grant)> {
    let value: Value = serde_json::from_str(text).ok()?;
    let list = |name: &str| serde_json::from_value::<BTreeSet<String>>(value[name].clone()).ok();
    let pairs = |name: &str| {
        let pairs = list(name)?;
        let pairs = pairs.iter().filter_map(|pair| pair.split_once('='));
        Some(pairs.map(|(key, value)| (key.into(), value.into())).collect())
    };
    let constraint = pairs("context-equals")
        .map(GrantContextConstraint::Equals)
        .or_else(|| pairs("context-subset").map(GrantContextConstraint::Subset));
    let (grantee, operations) = (value["user"].as_str()?, list("operation")?);
    let names = operations.iter().map(String::as_str);
    let rule =
        policy::Grant::new(&id.to_string(), grantee, None, names, constraint.clone()).ok()?;
    let grant = Grant {
        id,
        name: value["name"].as_str().unwrap_or_default().to_owned(),
        retiring_principal: None,
        operations,
        constraint,
        created: UnixMillis::default(),
        created_by: PrincipalId::from_bytes([0; 16]),
        rule,
        name_generation,
    };
    Some((grantee.to_owned(), grant))
}
