//! The retention and archiving of old audit events (ADR 0058).

use std::ops::Range;

use strongroom_audit::{AuditFact, FactName, Hash, Operation, Reason};
use strongroom_base::{HistoryId, PlantedBug, Revision, planted};
use strongroom_store_proto::store::{AuditStep, AuditStepKind};

use super::{
    backups::{truncate_failure_message, with_object_store},
    feeds::{self, AuditFeedState},
};
use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::{AccessProof, permit_on_account},
    },
    decision::{
        ApprovalStatus, Decision, DecisionOutcome, DecisionReader, DecisionWriter, or_refuse,
    },
    decision_context::DecisionContext,
    events::EventDraft,
    rows::{
        AuditArchive, AuditRetentionLimits, AuditSettings,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// The audit retention and archive settings, interpreted for the cluster's current history.
/// Settings made before a restore are paused.
#[derive(Clone)]
pub struct AuditRetentionState {
    /// The stored audit retention and archive settings, or `None` if they were never set.
    pub(super) settings_row: Option<FoundRow<AuditSettings>>,
    /// The cluster's current history id, which changes with each restore.
    pub history: HistoryId,
    /// Whether the migration has finished. The previous release has no default retention.
    pub(super) is_migrated: bool,
}

impl AuditRetentionState {
    /// Reads the audit retention and archive settings into the decision's read set.
    pub(crate) fn read(reader: &mut DecisionReader<'_>) -> Result<Self, ReadError> {
        Ok(Self {
            settings_row: reader.find(RowId::singleton())?,
            history: reader.ctx.cluster.history,
            is_migrated: reader.ctx.cluster.is_migrated(),
        })
    }

    /// Returns a copy of the audit retention and archive settings to modify, or the defaults if
    /// none are stored.
    pub(crate) fn settings(&self) -> AuditSettings {
        self.settings_row.as_ref().map(|row| row.duplicate()).unwrap_or_default()
    }

    /// Returns the revision of the settings row, which changes whenever the settings do.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.settings_row.as_ref().map_or(Revision::ABSENT, FoundRow::revision)
    }

    /// Returns the retention limits that somebody has set, and whether they are paused because the
    /// cluster was restored since.
    #[must_use]
    pub fn retention(&self) -> Option<(AuditRetentionLimits, bool)> {
        self.settings_row
            .as_ref()?
            .retention
            .filter(|(retention, _)| !retention.keeps_all())
            .map(|(retention, set_in_history)| (retention, set_in_history != self.history))
    }

    /// Returns the archive, and whether it is paused because the cluster was restored after it was
    /// set. A paused archive can still be read.
    #[must_use]
    pub fn archive(&self) -> Option<(&AuditArchive, bool)> {
        self.settings_row
            .as_ref()?
            .archive
            .as_ref()
            .map(|(archive, set_in_history)| (archive, *set_in_history != self.history))
    }

    /// Returns the archive, and then the earlier ones that still have events, the newest first.
    pub fn readable_archives(&self) -> impl Iterator<Item = &AuditArchive> {
        let earlier = self.settings_row.iter().flat_map(|row| &row.earlier_archives);
        self.archive().map(|(archive, _)| archive).into_iter().chain(earlier)
    }

    /// Returns the first event that can be in a readable archive, or `u64::MAX` if there is none.
    #[must_use]
    pub fn first_archived(&self) -> u64 {
        self.readable_archives().map(|it| it.first_sequence).min().unwrap_or(u64::MAX)
    }

    /// Returns why archiving is failing, or an empty string if it is not.
    #[must_use]
    pub fn archive_problem(&self) -> &str {
        self.settings_row.as_ref().map_or("", |row| &row.problem)
    }

    /// Returns whether the archive has a checkpoint that contradicts the audit log. If so, nothing
    /// is signed, archived or pruned.
    #[must_use]
    pub fn is_forked(&self) -> bool {
        self.settings_row.as_ref().is_some_and(|row| row.forked_history == Some(self.history))
    }

    /// Returns whether events are being kept beyond the retention limits because their archive was
    /// removed.
    #[must_use]
    pub fn awaits_archive(&self) -> bool {
        self.settings_row.as_ref().is_some_and(|row| row.awaits_archive)
            && self.retention().is_some()
    }

    /// Returns the limits that somebody has set, if events are pruned by them now.
    #[must_use]
    pub fn explicit_limits_in_force(&self) -> Option<AuditRetentionLimits> {
        let (retention, is_paused) = self.retention()?;
        (!is_paused && !self.is_forked() && !self.awaits_archive()).then_some(retention)
    }

    /// Returns whether events beyond the limits are pruned although no archive has them. The
    /// default retention never does that.
    #[must_use]
    pub fn discards(&self) -> bool {
        self.explicit_limits_in_force().is_some_and(|retention| {
            let may_discard = |(_, is_paused): (_, bool)| {
                !is_paused && retention.discard_unarchived && !self.archive_problem().is_empty()
            };
            self.archive().is_none_or(may_discard) || planted(PlantedBug::PrunedBeforeArchived)
        })
    }

    /// Returns the sequence number of the first event that the nodes must keep because a feed still
    /// needs it, or `u64::MAX` if there is none. Events that are in the archive need not be kept.
    #[must_use]
    pub fn first_event_needed_by_feeds(&self, feeds: &[AuditFeedState], is_archived: bool) -> u64 {
        let discards = self.retention().is_some_and(|(retention, _)| retention.discard_unarchived);
        let needs_nodes = !is_archived || self.archive().is_none();
        let holding = feeds.iter().filter(|feed| needs_nodes && feed.blocks_pruning(discards));
        holding.map(|feed| feed.row.progress.next_sequence).min().unwrap_or(u64::MAX)
    }
}

/// Reads the audit retention and archive settings, without an access check.
pub fn read_audit_retention_state(
    ctx: &DecisionContext<'_>,
) -> Result<AuditRetentionState, ReadError> {
    AuditRetentionState::read(&mut DecisionReader::for_cluster(ctx))
}

/// Sets how much of the audit log the nodes keep. `None` returns to the default retention. Only a
/// change that can prune events sooner needs approval.
pub fn set_audit_retention(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    requested: Option<AuditRetentionLimits>,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::SetAuditRetention;
    let text =
        |limit: Option<u64>| limit.map_or_else(|| "none".to_owned(), |limit| limit.to_string());
    let mut values = vec![
        ("max_age_seconds", text(requested.and_then(|it| it.max_age_ms).map(|ms| ms / 1000))),
        ("max_bytes", text(requested.and_then(|it| it.max_bytes))),
        ("discard_unarchived", requested.is_some_and(|it| it.discard_unarchived).to_string()),
    ];
    values.extend(requested.is_none().then(|| ("use_default", true.to_string())));
    let event = EventDraft::by_caller(caller, OPERATION);
    let event = values.iter().fold(event, |event, (name, value)| event.parameter(*name, value));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, OPERATION)?);
    let retention_state = AuditRetentionState::read(&mut reader)?;
    let keeps_as_much = requested.is_some_and(|new| {
        let is_higher =
            |new: Option<u64>, old: Option<u64>| new.unwrap_or(u64::MAX) >= old.unwrap_or(u64::MAX);
        new.keeps_all()
            || retention_state.retention().is_some_and(|(old, is_paused)| {
                !is_paused
                    && is_higher(new.max_age_ms, old.max_age_ms)
                    && is_higher(new.max_bytes, old.max_bytes)
                    && (old.discard_unarchived || !new.discard_unarchived)
            })
    });
    let request = ChangeRequest::new(OPERATION);
    let request = values.iter().fold(request, |request, (name, value)| request.with(name, value));
    if keeps_as_much {
        reader.set_approval(ApprovalStatus::NotRequired);
    } else if let Err(refusal) = require_approval(&mut reader, caller, request)? {
        return Ok(reader.refuse(event, refusal));
    }
    let mut writer = reader.finish_reading(proof);
    let retention = requested.map(|retention| (retention, retention_state.history));
    let mut settings =
        AuditSettings { retention, prunes_only_for_space: false, ..retention_state.settings() };
    settings.awaits_archive &= !requested.is_some_and(|retention| retention.discard_unarchived);
    writer.put(RowId::singleton(), settings);
    Ok(writer.allow(event, ()))
}

/// Sets the audit archive, or removes it with `None`. An archive that replaces one which somebody
/// has set must already contain the other's files.
pub fn set_audit_archive(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    requested: Option<&AuditArchive>,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::SetAuditArchive;
    let destination = requested.map_or("none", |archive| &archive.destination);
    let event = EventDraft::by_caller(caller, OPERATION).parameter("destination", destination);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, OPERATION)?);
    let retention_state = AuditRetentionState::read(&mut reader)?;
    let request = ChangeRequest::new(OPERATION).with("destination", destination);
    let request =
        with_object_store(ctx, request, requested.and_then(|archive| archive.store.as_ref()));
    if let Err(refusal) = require_approval(&mut reader, caller, request)? {
        return Ok(reader.refuse(event, refusal));
    }
    let mut settings = retention_state.settings();
    settings.awaits_archive = requested.is_none()
        && (settings.awaits_archive || settings.archive.is_some())
        && !settings.retention.is_some_and(|(retention, _)| retention.discard_unarchived);
    settings.declines_default_archive = requested.is_none();
    settings.replace_archive(requested.map(|it| (it.duplicate(), retention_state.history)));
    let mut writer = reader.finish_reading(proof);
    writer.put(RowId::singleton(), settings);
    Ok(writer.allow(event, ()))
}

/// Starts a decision on behalf of the cluster. Returns `None` if the audit settings have changed
/// since `retention_state` was read.
fn start_if_settings_unchanged<'a>(
    ctx: &'a DecisionContext<'a>,
    retention_state: &AuditRetentionState,
) -> Result<Option<DecisionReader<'a>>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let is_same = AuditRetentionState::read(&mut reader)?.revision() == retention_state.revision();
    Ok(is_same.then_some(reader))
}

/// Finishes a decision that archives, prunes or forgets the audit events in the range `events`.
fn finish_with_audit_step(
    writer: DecisionWriter,
    event: EventDraft,
    kind: AuditStepKind,
    events: Range<u64>,
    segment: Vec<u8>,
) -> Decision {
    let event = event
        .fact(AuditFact::Number(FactName::FirstSequence, events.start))
        .fact(AuditFact::Number(FactName::LastSequence, events.end - 1));
    let step = AuditStep { kind: kind.into(), first: events.start, end: events.end, segment };
    let mut decision = writer.finish(event);
    decision.audit_step = Some(step);
    decision
}

/// Records that `events` were archived and read back successfully. `manifest` is the digest of
/// their manifest. Returns `None` if the settings have changed since `retention_state` was read.
pub fn record_archived(
    ctx: &DecisionContext<'_>,
    retention_state: &AuditRetentionState,
    events: Range<u64>,
    manifest: &Hash,
) -> Result<Option<Decision>, ReadError> {
    let segment = [&retention_state.history.as_bytes()[..], manifest].concat();
    let event = EventDraft::by_cluster(Operation::ArchiveEvents);
    Ok(start_if_settings_unchanged(ctx, retention_state)?.map(|reader| {
        finish_with_audit_step(
            reader.finish_reading(AccessProof::without_caller()),
            event,
            AuditStepKind::Archive,
            events,
            segment,
        )
    }))
}

/// Records that `events` are missing from the current archive because they went to one that was
/// removed, so that they are archived again.
pub fn record_unarchived(
    ctx: &DecisionContext<'_>,
    retention_state: &AuditRetentionState,
    events: Range<u64>,
) -> Result<Option<Decision>, ReadError> {
    let Some(reader) = start_if_settings_unchanged(ctx, retention_state)? else { return Ok(None) };
    let (mut settings, mut writer) =
        (retention_state.settings(), reader.finish_reading(AccessProof::without_caller()));
    settings.archive.iter_mut().for_each(|(archive, _)| archive.first_sequence = events.start);
    writer.put(RowId::singleton(), settings);
    let event = EventDraft::by_cluster(Operation::ArchiveEvents)
        .fact(AuditFact::Number(FactName::Archived, 0));
    Ok(Some(finish_with_audit_step(writer, event, AuditStepKind::Forget, events, Vec::new())))
}

/// Prunes the oldest audit events. `root` is the root of the Merkle tree that ends with them.
/// Returns `None` if the settings or a feed don't allow it.
pub fn record_pruned(
    ctx: &DecisionContext<'_>,
    retention_state: &AuditRetentionState,
    (events, root): (Range<u64>, &str),
    is_archived: bool,
) -> Result<Option<Decision>, ReadError> {
    let has_limits = retention_state.explicit_limits_in_force().is_some()
        || retention_state.is_default_in_force();
    let is_allowed = retention_state.discards()
        || (has_limits && is_archived && retention_state.archive_problem().is_empty());
    let kind = if is_archived { AuditStepKind::Prune } else { AuditStepKind::Discard };
    let event = EventDraft::by_cluster(Operation::PruneEvents).parameter("root", root);
    let event = event.fact(AuditFact::Number(FactName::Archived, is_archived.into()));
    let Some(mut reader) =
        start_if_settings_unchanged(ctx, retention_state)?.filter(|_| is_allowed)
    else {
        return Ok(None);
    };
    let is_free = events.end
        <= retention_state
            .first_event_needed_by_feeds(&feeds::read_audit_feeds(&mut reader)?, is_archived);
    Ok(is_free.then(|| {
        finish_with_audit_step(
            reader.finish_reading(AccessProof::without_caller()),
            event,
            kind,
            events,
            Vec::new(),
        )
    }))
}

/// Records that archiving has started to fail or, with an empty `problem`, that it works again.
pub fn record_archive_problem(
    ctx: &DecisionContext<'_>,
    retention_state: &AuditRetentionState,
    problem: &str,
    is_forked: bool,
) -> Result<Option<Decision>, ReadError> {
    let Some(reader) = start_if_settings_unchanged(ctx, retention_state)? else { return Ok(None) };
    let (settings, event) =
        (retention_state.settings(), EventDraft::by_cluster(Operation::ArchiveEvents));
    let event = match (is_forked, problem) {
        (true, _) => event.refused_for(Reason::AuditLogForked),
        (false, "") => event,
        (false, _) => event.refused_for(Reason::ArchiveFailed),
    };
    let forked_history = is_forked.then_some(retention_state.history).or(settings.forked_history);
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    writer.put(
        RowId::singleton(),
        AuditSettings { problem: truncate_failure_message(problem), forked_history, ..settings },
    );
    Ok(Some(writer.finish(event)))
}
