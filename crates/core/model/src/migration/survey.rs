//! Reads a cluster's rows for what the migration would change.
//!
//! A running cluster and the drill of a backup use the same functions, so both get the same list.

use std::collections::{BTreeMap, BTreeSet};

use sha2::{Digest as _, Sha256};
use strongroom_base::{KeyId, PrincipalId};
use strongroom_policy::{
    AccessGain, Team, gains_from_condition_keys, gains_from_extended_names,
    gains_from_iam_permissions, gains_from_waiver, losses_from_omitted_claims,
};

use crate::{
    Role,
    access::teams::is_team_policy,
    rows::{
        AuditFeed, IamPermissions, IdentityProvider, InlinePolicy, KeyPolicy, ManagedPolicy,
        PolicyDetails, Principal, RoleTrust, Row, StrictPermissions, TokenRecord,
        cluster::ClusterInfo,
        migration::{
            MigrationState, condition_keys_hash, name_hash, omitted_claims_hash, waiver_hash,
        },
        name_index::NameIndex,
        read::ReadError,
        tables::{RowId, RowTable},
    },
};

/// Read access to all rows of a state, one table at a time.
pub trait RowScanner {
    /// Returns the record of the cluster that the rows belong to.
    fn cluster(&self) -> &ClusterInfo;

    /// Returns the index that hashes the cluster's names.
    fn index(&self) -> &dyn NameIndex;

    /// Calls `visit` with each row of `T`'s table.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if a row can't be read.
    fn scan<T: Row>(&self, visit: impl FnMut(RowId, &T)) -> Result<(), ReadError>;
}

/// A setting of the previous release, which this one always has on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OldSetting {
    /// An additional action that a request needs also needed an `Allow`.
    StrictPermissions,
    /// Policies decided about single users, roles, groups, policies and providers.
    IamPermissions,
    /// Trust policies could name a provider with its final slash, and its nested claims.
    ExtendedNames,
    /// Nobody outside a team could take its prefix.
    ReservedPrefix,
    /// A feed sent AWS's event names.
    AwsEventNames,
}

fn has_row<T: Row>(rows: &impl RowScanner) -> Result<bool, ReadError> {
    let mut has_row = false;
    rows.scan::<T>(|_, _| has_row = true)?;
    Ok(has_row)
}

/// Whether a feed's format has event names.
fn has_event_names(feed: &AuditFeed) -> bool {
    feed.target.format != "json"
}

/// Whether a feed has sent Strongroom's event names so far.
fn has_own_event_names(cluster: &ClusterInfo, feed: &AuditFeed) -> bool {
    has_event_names(feed)
        && match feed.target.stored_event_names.as_str() {
            "" => cluster.defaults_to_own_event_names(),
            names => names == "strongroom",
        }
}

/// Returns the settings that are off in a cluster of the previous version. It reads few rows, and
/// leaves the teams to [`has_unreserved_team`].
pub fn settings_that_are_off(rows: &impl RowScanner) -> Result<BTreeSet<OldSetting>, ReadError> {
    let mut off = BTreeSet::new();
    off.extend((!has_row::<StrictPermissions>(rows)?).then_some(OldSetting::StrictPermissions));
    off.extend((!has_row::<IamPermissions>(rows)?).then_some(OldSetting::IamPermissions));
    rows.scan(|_, provider: &IdentityProvider| {
        off.extend((!provider.stored_extended_names).then_some(OldSetting::ExtendedNames));
    })?;
    rows.scan(|_, feed: &AuditFeed| {
        off.extend(has_own_event_names(rows.cluster(), feed).then_some(OldSetting::AwsEventNames));
    })?;
    Ok(off)
}

/// Whether a cluster of the previous version has a team that has not reserved its prefix.
pub fn has_unreserved_team(rows: &impl RowScanner) -> Result<bool, ReadError> {
    let mut unreserved = BTreeSet::new();
    rows.scan(|row, policy: &ManagedPolicy| {
        unreserved.extend(is_team_policy(&policy.path, &policy.name).then_some(row));
    })?;
    rows.scan(|row, details: &PolicyDetails| {
        if details.tags.contains_key(Team::RESERVED_TAG) {
            unreserved.remove(&row);
        }
    })?;
    Ok(!unreserved.is_empty())
}

/// Returns each user and fixed role for which a token is stored.
pub fn token_roles(rows: &impl RowScanner) -> Result<BTreeSet<(PrincipalId, Role)>, ReadError> {
    let mut roles = BTreeSet::new();
    rows.scan(|_, token: &TokenRecord| {
        roles.insert((token.principal, token.role));
    })?;
    Ok(roles)
}

/// One thing that would give more access or other event names after the migration, or that refuses
/// sign-ins. Not `Debug`, to keep names out of traces.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct HeldChange {
    /// The document or feed, such as `policy orders`.
    pub subject: String,
    /// What would change, as a sentence.
    pub effect: String,
    /// The hash of the held provider's, feed's or action's name, or `None` if IAM is held back.
    held_name: Option<Vec<u8>>,
    /// The digest of the document, or of the feed's destination.
    digest: [u8; 32],
}

/// The list of everything that the migration holds back, or would hold back.
#[derive(Default)]
pub struct HeldChanges {
    /// The changes, sorted by their subjects.
    pub changes: Vec<HeldChange>,
}

impl HeldChanges {
    /// Returns the code by which an administrator accepts this list. It changes with any of the
    /// listed documents.
    #[must_use]
    pub fn code(&self) -> String {
        let mut hash = Sha256::new();
        for change in &self.changes {
            hash.update(Sha256::digest(&change.subject));
            hash.update(Sha256::digest(&change.effect));
            hash.update(change.digest);
        }
        let first = *hash.finalize().first_chunk().expect("a hash has 32 bytes");
        format!("{:016x}", u64::from_be_bytes(first))
    }

    /// Returns `state` with exactly the holds that these changes need.
    pub(super) fn holds(&self, state: MigrationState) -> MigrationState {
        MigrationState {
            holds_iam: self.changes.iter().any(|change| change.held_name.is_none()),
            held_names: self.changes.iter().filter_map(|change| change.held_name.clone()).collect(),
            ..state
        }
    }

    /// Adds the statements of one document that gain.
    fn add(&mut self, subject: &str, text: &str, gains: Vec<AccessGain>, held_name: Option<&[u8]>) {
        self.changes.extend(gains.into_iter().map(|gain| HeldChange {
            subject: subject.to_owned(),
            effect: format!("Statement[{}] {}", gain.statement, gain.description),
            held_name: held_name.map(<[u8]>::to_vec),
            digest: Sha256::digest(text).into(),
        }));
    }
}

/// Lists what the migration holds back. Before it has finished, lists what it will hold back.
pub fn held_changes(rows: &impl RowScanner) -> Result<HeldChanges, ReadError> {
    let (cluster, mut held) = (rows.cluster(), HeldChanges::default());
    let (is_migrated, migration) = (cluster.is_migrated(), &cluster.migration);

    if if is_migrated { migration.holds_iam } else { !has_row::<IamPermissions>(rows)? } {
        rows.scan(|_, policy: &ManagedPolicy| {
            let gains = gains_from_iam_permissions(&policy.document);
            held.add(&format!("policy {}", policy.name), &policy.text, gains, None);
        })?;
        rows.scan(|_, policy: &InlinePolicy| {
            let gains = gains_from_iam_permissions(&policy.document);
            held.add(&policy.label, &policy.text, gains, None);
        })?;
    }

    let waiver = waiver_hash(rows.index());
    if !is_migrated || migration.holds_name(&waiver) {
        rows.scan(|_, policy: &ManagedPolicy| {
            let gains = gains_from_waiver(&policy.document);
            held.add(&format!("policy {}", policy.name), &policy.text, gains, Some(&waiver));
        })?;
        rows.scan(|_, policy: &InlinePolicy| {
            let gains = gains_from_waiver(&policy.document);
            held.add(&policy.label, &policy.text, gains, Some(&waiver));
        })?;
    }

    add_condition_keys(rows, &mut held)?;
    add_trust_policies(rows, &mut held)?;

    rows.scan(|_, feed: &AuditFeed| {
        let hash = name_hash(rows.index(), RowTable::AuditFeeds, &feed.target.name);
        let is_held = match is_migrated {
            true => migration.holds_name(&hash) && has_event_names(feed),
            false => has_own_event_names(cluster, feed),
        };
        held.changes.extend(is_held.then(|| HeldChange {
            subject: format!("feed {}", feed.target.name),
            effect: "It begins to send AWS's event names, so rules that match Strongroom's go silent"
                .to_owned(),
            held_name: Some(hash),
            digest: Sha256::digest(&feed.target.destination).into(),
        }));
    })?;
    held.changes.sort_unstable();
    Ok(held)
}

/// Adds the statements that gain by the values of the new condition keys.
fn add_condition_keys(rows: &impl RowScanner, held: &mut HeldChanges) -> Result<(), ReadError> {
    let hash = condition_keys_hash(rows.index());
    if rows.cluster().is_migrated() && !rows.cluster().migration.holds_name(&hash) {
        return Ok(());
    }
    rows.scan(|_, policy: &ManagedPolicy| {
        let gains = gains_from_condition_keys(&policy.document);
        held.add(&format!("policy {}", policy.name), &policy.text, gains, Some(&hash));
    })?;
    rows.scan(|_, policy: &InlinePolicy| {
        let gains = gains_from_condition_keys(&policy.document);
        held.add(&policy.label, &policy.text, gains, Some(&hash));
    })?;
    rows.scan(|row, policy: &KeyPolicy| {
        let key = KeyId::from_slice(row.as_bytes()).map(|key| key.to_string()).unwrap_or_default();
        let gains = gains_from_condition_keys(&policy.document);
        held.add(&format!("policy of key {key}"), &policy.text, gains, Some(&hash));
    })
}

/// Adds the statements of trust policies that gain by the extended names of a provider, and those
/// that begin to refuse tokens without a claim.
fn add_trust_policies(rows: &impl RowScanner, held: &mut HeldChanges) -> Result<(), ReadError> {
    let cluster = rows.cluster();
    let claims_hash = omitted_claims_hash(rows.index());
    let lists_claims = !cluster.is_migrated() || cluster.migration.holds_name(&claims_hash);
    let mut providers = Vec::new();
    rows.scan(|row, provider: &IdentityProvider| {
        // A provider's row id is the hash of its name.
        let is_held = match cluster.is_migrated() {
            true => cluster.migration.holds_name(row.as_bytes()),
            false => !provider.stored_extended_names,
        };
        providers.extend((is_held || lists_claims).then(|| (row, provider.clone(), is_held)));
    })?;
    if providers.is_empty() {
        return Ok(());
    }

    let mut changes_by_role = BTreeMap::<_, Vec<_>>::new();
    rows.scan(|role, trust: &RoleTrust| {
        let mut add = |held_name: &[u8], changes: Vec<AccessGain>| {
            if !changes.is_empty() {
                let entry = (held_name.to_vec(), trust.text.clone(), changes);
                changes_by_role.entry(role).or_default().push(entry);
            }
        };
        for (row, IdentityProvider { issuer, required_claims, .. }, is_held) in &providers {
            if *is_held {
                add(row.as_bytes(), gains_from_extended_names(&trust.document, issuer));
            }
            if lists_claims {
                add(
                    &claims_hash,
                    losses_from_omitted_claims(&trust.document, issuer, required_claims),
                );
            }
        }
    })?;
    rows.scan(|row, role: &Principal| {
        for (held_name, text, changes) in changes_by_role.remove(&row).into_iter().flatten() {
            let subject = format!("trust policy of role {}", role.name);
            held.add(&subject, &text, changes, Some(&held_name));
        }
    })
}
