//! The migration of a cluster that an earlier release wrote (ADR 0113).
//!
//! This is the only part of the model that knows cluster versions before the previous one, and the
//! settings that earlier releases had. The leader takes these steps. Each can be repeated, so a new
//! leader continues where the last one stopped.
//!
//! 1. [`raise_version`] shuts out older programs, and marks the migration as unfinished. No node
//!    serves while that mark is set. A restore sets it too. A rolling upgrade skips this step.
//! 2. [`record_detached_role`] and [`replace_kept_keys`] bring the stored data up to date.
//! 3. [`finish`] removes the mark, gives backups and the audit log today's defaults, and holds back
//!    whatever would give somebody more access.
//!
//! A hold ends when an administrator accepts it ([`accept`]), or when nothing needs it any more
//! ([`release_unneeded_holds`]).

mod survey;

use std::collections::BTreeSet;

use strongroom_audit::Operation;
use strongroom_base::{PrincipalId, Revision, UnixMillis, fields::RISK_NEW_KEYS};
use strongroom_operations::DenialKind;
use strongroom_store_proto::store::PlainName;

pub use self::survey::{
    HeldChange, HeldChanges, OldSetting, RowScanner, has_unreserved_team, held_changes,
    settings_that_are_off, token_roles,
};
use crate::{
    Role, RotatedKeyring,
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::{AccessProof, permit_on_account},
    },
    cluster::{
        audit::AuditRetentionState, backup_progress::BackupProgress, maintenance::finish_rotation,
        risks::read_accepted_risks,
    },
    decision::{Decision, DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::{EventDraft, facts},
    keys::deleted::RecordChanges,
    rows::{
        BackupSchedule, IamPermissions, Principal, PrincipalAttachments,
        cluster::ClusterInfo,
        migration::{MigrationState, name_hash},
        read::ReadError,
        tables::{RowId, RowTable},
    },
};

/// The cluster version of the previous release. It is the oldest at which a node serves.
pub const VERSION_PREVIOUS: u32 = 24;
/// The first cluster version with the journal of changes.
const VERSION_WITH_JOURNAL: u32 = 21;
/// The cluster versions whose feeds sent Strongroom's event names. Version 1 had no feeds.
const VERSIONS_WITH_OWN_EVENT_NAMES: std::ops::RangeInclusive<u32> = 2..=13;

impl ClusterInfo {
    /// Whether the cluster's version is older than that of the previous release. Until it is raised,
    /// a node records nothing, because an older program may still have to read the data.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.version < VERSION_PREVIOUS
    }

    /// Whether the cluster has the newest version, and its migration has finished.
    #[must_use]
    pub fn is_migrated(&self) -> bool {
        self.version >= Self::VERSION_KNOWN && !self.migration.is_unfinished
    }

    /// Returns the record at the newest cluster version. If that raises the version, the migration
    /// is unfinished, and a cluster without a journal of changes starts one at `now`.
    #[must_use]
    pub fn raised(&self, now: UnixMillis) -> Self {
        if self.version >= Self::VERSION_KNOWN {
            return self.clone();
        }
        let has_journal = self.version >= VERSION_WITH_JOURNAL;
        Self {
            version: Self::VERSION_KNOWN,
            journal_since_ms: if has_journal { self.journal_since_ms } else { now.0 },
            migration: MigrationState {
                is_unfinished: true,
                skipped_aws_event_names: self.defaults_to_own_event_names(),
                ..MigrationState::default()
            },
            ..self.clone()
        }
    }

    /// Whether a feed that has chosen no event names has sent Strongroom's so far.
    fn defaults_to_own_event_names(&self) -> bool {
        VERSIONS_WITH_OWN_EVENT_NAMES.contains(&self.version)
            || self.migration.skipped_aws_event_names
    }
}

/// Starts a decision of the cluster that depends on its record.
fn read_cluster_record<'a>(ctx: &'a DecisionContext<'a>) -> DecisionReader<'a> {
    let mut reader = DecisionReader::for_cluster(ctx);
    reader.expect_plain(PlainName::Cluster, ctx.cluster_revision);
    reader
}

/// Returns the audit event of a step of the migration.
fn step_event(step: &str) -> EventDraft {
    EventDraft::by_cluster(Operation::UpgradeCluster).parameter("step", step)
}

/// Raises the cluster version, and marks the migration as unfinished.
///
/// `wrap` wraps the unchanged keyring for a new revision. Every read set has the keyring's revision,
/// so this supersedes whatever an unreachable member with an older program still proposes.
#[must_use]
pub fn raise_version(
    ctx: &DecisionContext<'_>,
    wrap: impl FnOnce(Revision) -> Vec<u8>,
) -> Decision {
    let mut writer = read_cluster_record(ctx).finish_reading(AccessProof::without_caller());
    writer.put_plain(PlainName::Cluster, ctx.cluster.raised(ctx.now()).encode());
    writer.put_plain(PlainName::Keyring, wrap(writer.revision()));
    writer.finish(step_event("raise").fact(facts::cluster_version(ClusterInfo::VERSION_KNOWN)))
}

/// Records a fixed role as detached from a user who has a token for it, but lacks the role. Cluster
/// versions before 14 did not record detachments, so such a token is the only evidence. Returns
/// `None` if there is nothing to record.
pub fn record_detached_role(
    ctx: &DecisionContext<'_>,
    (user, role): (PrincipalId, Role),
) -> Result<Option<Decision>, ReadError> {
    let (mut reader, row) = (DecisionReader::for_cluster(ctx), RowId::principal(user));
    if reader.find::<Principal>(row)?.is_none_or(|user| user.deleted) {
        return Ok(None);
    }
    let attachments = reader.must_find::<PrincipalAttachments>(row)?;
    let is_attached = attachments.attached_since(role).is_some();
    let Some(recorded) = attachments.without_role(role).filter(|_| !is_attached) else {
        return Ok(None);
    };
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    writer.put(row, recorded);
    let event = step_event("record a detached role").parameter("role", &role.to_string());
    Ok(Some(writer.finish(event.fact(facts::principal(user)))))
}

/// Rotates the barrier, because the latest rekey kept keys that the earlier shares reveal. `renew`
/// creates the keyring for a revision. Returns `None` if it can't, because the keyring is full.
pub fn replace_kept_keys(
    ctx: &DecisionContext<'_>,
    renew: impl FnOnce(Revision) -> Result<RotatedKeyring, Refusal>,
) -> Result<Option<Decision>, ReadError> {
    let event = EventDraft::by_cluster(Operation::RotateBarrier);
    let rotation = finish_rotation(
        DecisionReader::for_cluster(ctx),
        AccessProof::without_caller(),
        event,
        renew,
    )?;
    Ok(rotation.result.is_ok().then_some(rotation.decision))
}

/// Finishes the migration at the newest cluster version, and holds back the changes in `held`.
pub fn finish(ctx: &DecisionContext<'_>, held: &HeldChanges) -> Result<Decision, ReadError> {
    let mut reader = read_cluster_record(ctx);
    // The cluster can't list the policy of a session, because only its holder has it.
    let had_iam_permissions = reader.find::<IamPermissions>(RowId::singleton())?.is_some();
    let since = if had_iam_permissions { UnixMillis(0) } else { ctx.cluster_time };
    let migration = held.holds(MigrationState { session_policies_since: since, ..<_>::default() });

    let audit_settings = AuditRetentionState::read(&mut reader)?.settings();
    let schedule = reader.find::<BackupSchedule>(RowId::singleton())?;
    // Whoever has accepted that new keys can be lost has decided against the hold.
    let declines_hold = read_accepted_risks(&mut reader)?.0.contains_key(RISK_NEW_KEYS);
    let schedule = schedule.filter(|_| !declines_hold);
    let progress = schedule.as_ref().map(|_| BackupProgress::read(&mut reader)).transpose()?;
    let unknown_copies = RecordChanges::for_migration(&mut reader)?;

    let mut writer = reader.finish_reading(AccessProof::without_caller());
    unknown_copies.write(&mut writer);
    writer.put(RowId::singleton(), audit_settings.migrated());
    if let Some((schedule, progress)) = schedule.zip(progress) {
        let in_force = Some(schedule.history).filter(|it| *it == ctx.cluster.history);
        progress.write_migrated(&mut writer, in_force);
    }
    let migrated = ClusterInfo { migration, ..ctx.cluster.raised(ctx.now()) };
    writer.put_plain(PlainName::Cluster, migrated.encode());
    let event = step_event("finish").parameter("held_back", &held.changes.len().to_string());
    Ok(writer.finish(event.fact(facts::cluster_version(ClusterInfo::VERSION_KNOWN))))
}

/// Ends the holds that no change in `held` needs, because its document was mended or its feed
/// deleted. Returns `None` if all are still needed.
#[must_use]
pub fn release_unneeded_holds(ctx: &DecisionContext<'_>, held: &HeldChanges) -> Option<Decision> {
    let migration = held.holds(ctx.cluster.migration.clone());
    if migration == ctx.cluster.migration {
        return None;
    }
    let mut writer = read_cluster_record(ctx).finish_reading(AccessProof::without_caller());
    writer.put_plain(PlainName::Cluster, ClusterInfo { migration, ..ctx.cluster.clone() }.encode());
    let event = step_event("release").parameter("held_back", &held.changes.len().to_string());
    Some(writer.finish(event))
}

/// Refuses a sign-in through the identity provider `name` while that is held back.
///
/// # Errors
///
/// [`Refusal::HeldByMigration`].
pub fn require_provider_released(ctx: &DecisionContext<'_>, name: &str) -> Result<(), Refusal> {
    let hash = name_hash(ctx.index, RowTable::IdentityProviders, name);
    if ctx.cluster.migration.holds_name(&hash) { Err(Refusal::HeldByMigration) } else { Ok(()) }
}

/// Ends all holds. `code` must be that of the list `held`, so that the administrator accepts only
/// what they have seen.
pub fn accept(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    code: &str,
    held: &HeldChanges,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::AcceptMigration;
    let event = EventDraft::by_caller(caller, OPERATION).parameter("code", code);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, OPERATION)?);
    // Any other caller could use this to activate an `Allow` for itself.
    if caller.role != Role::Administrator {
        let message = "only the fixed role administrator can accept what the migration holds back";
        let cause = format!("denied: the role {} can't do it", caller.role);
        let refusal = Refusal::not_authorised(OPERATION, DenialKind::FixedRole, message, &cause);
        return Ok(reader.refuse(event, refusal));
    }
    if !ctx.cluster.migration.holds_anything() {
        return Ok(reader.allow(proof, event, ()));
    }
    if code != held.code() {
        let form = "the code of the current list: run `strongroom cluster migration` to see both";
        return Ok(reader.refuse(event, Refusal::invalid("code", FieldProblem::Malformed(form))));
    }
    let request = ChangeRequest::new(OPERATION).with("code", code);
    or_refuse!(reader, event, require_approval(&mut reader, caller, request)?);

    // Name what was accepted, because the list is empty from now on.
    let subjects = BTreeSet::from_iter(held.changes.iter().map(|change| change.subject.as_str()));
    let subjects = Vec::from_iter(subjects).join(", ");
    let event = event
        .parameter("accepted", &subjects[..subjects.floor_char_boundary(SUBJECTS_BYTES_MAX)])
        .fact(facts::count(held.changes.len() as u64));
    let migration = HeldChanges::default().holds(ctx.cluster.migration.clone());
    let mut writer = reader.finish_reading(proof);
    writer.put_plain(PlainName::Cluster, ClusterInfo { migration, ..ctx.cluster.clone() }.encode());
    Ok(writer.allow(event, ()))
}

/// How much of the accepted list its audit event quotes. The event also has the code of the whole.
const SUBJECTS_BYTES_MAX: usize = 2048;
