//! The history of changes: what was changed, by whom, from which value to which, and the commands
//! that undo it (ADR 0088).

pub(crate) mod caution;
mod entry;
mod lost;
pub(crate) mod plan;
mod sentence;
mod spool;
pub(crate) mod steps;
mod successors;
mod wording;

use std::{collections::BTreeSet, io};

use serde::Serialize;
use strongroom_operations::{ObjectKind, Operation, Reason};

pub(crate) use self::entry::short_change_id;
pub use self::entry::{ChangeHistoryEntry, PropertyChange};
pub use self::{
    lost::LostChanges,
    plan::PlannedStep,
    sentence::{ObjectName, Sentence, SentencePart},
    spool::ChangeSpool,
    wording::{ChangeDetail, ChangeWording, DescribedChange},
};
use self::{plan::ReplayDirection, steps::RemediationStep, successors::StaleNames};
use crate::{
    Calls,
    credentials::is_unavailable,
    events, names,
    optional::Optional,
    search::{AuditLogSearch, caller, is_change, value},
    v1::*,
};

/// A list of changes, with the commands that undo or repeat them. Scripts read it, so fields may
/// only be added.
#[derive(Default, Serialize)]
pub struct History {
    /// The changes, oldest first.
    pub changes: Vec<ChangeHistoryEntry>,
    /// Shell commands that undo or repeat the changes. Those that a person must review first are
    /// commented out.
    pub commands: Vec<String>,
    /// False if changes or their earlier values are missing.
    pub complete: bool,
    /// Why the history is incomplete.
    pub warnings: BTreeSet<String>,
    /// The steps of which `commands` is the script.
    #[serde(skip)]
    pub steps: Vec<PlannedStep>,
}

/// Reads the newest `changes_max` entries of the journal of changes, and returns them oldest first.
/// A `next_marker` means that there may be more.
///
/// Returns `None` if the cluster has no journal, or the caller may not read it.
pub(crate) async fn read_journal<C: Calls>(
    calls: &C,
    request: ListChangesRequest,
    changes_max: usize,
) -> Result<Option<ListChangesResponse>, C::Error> {
    let mut changes = Vec::new();
    let collect = |page: Vec<Change>, _| {
        changes.extend(page);
        Ok(())
    };
    let end = read_journal_pages(calls, request, changes_max, collect).await?;
    changes.reverse();
    Ok(end.map(|end| ListChangesResponse { changes, ..end }))
}

/// Like [`read_journal`], but gives each page's changes to `visit`, newest first, with the time from
/// which the journal is complete. The response that it returns has no changes.
async fn read_journal_pages<C: Calls>(
    calls: &C,
    mut request: ListChangesRequest,
    changes_max: usize,
    mut visit: impl FnMut(Vec<Change>, u64) -> io::Result<()>,
) -> Result<Option<ListChangesResponse>, C::Error> {
    let mut left = changes_max;
    loop {
        request.limit = u32::try_from(left).map_or(1000, |left| left.min(1000));
        let mut page = match Optional(calls).call(request.clone()).await {
            // A right that is lost on the way must not leave a part that looks like the whole.
            Err(error) if is_unavailable::<C>(&error) && request.marker.is_empty() => {
                return Ok(None);
            }
            page => page?,
        };
        left = left.saturating_sub(page.changes.len());
        visit(std::mem::take(&mut page.changes), page.complete_from_ms).map_err(failure::<C>)?;
        if page.next_marker.is_empty() || left == 0 {
            return Ok(Some(page));
        }
        request.marker = page.next_marker;
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn failure<C: Calls>(error: io::Error) -> C::Error {
    C::refusal(error.to_string())
}

/// Returns the latest `changes_max` changes that match `request`, newest first, or `None` if the
/// journal can't be read.
pub async fn latest<C: Calls>(
    calls: &C,
    request: ListChangesRequest,
    changes_max: usize,
) -> Option<Vec<ChangeHistoryEntry>> {
    Some(
        read_journal(calls, request, changes_max)
            .await
            .ok()??
            .changes
            .iter()
            .rev()
            .map(ChangeHistoryEntry::from)
            .collect(),
    )
}

impl History {
    /// Builds the list of changes, with the steps that undo or repeat them.
    fn of(changes: &[Change], steps: Vec<PlannedStep>) -> Self {
        let mut history = Self {
            changes: changes.iter().map(ChangeHistoryEntry::from).collect(),
            commands: steps.iter().flat_map(PlannedStep::script_lines).collect(),
            steps,
            ..Self::default()
        };
        if history.changes.iter().any(|entry| !entry.missing.is_empty()) {
            history.warnings.insert(NO_ROOM_WARNING.to_owned());
        }
        history.complete = history.warnings.is_empty();
        history
    }

    /// Reads the newest `changes_max` changes that match `request`, with their undo commands. Audit
    /// events fill in what the journal does not cover.
    ///
    /// # Errors
    ///
    /// Fails if a call does, or if nothing matches and a name in the request is unknown.
    pub async fn read<C: Calls>(
        calls: &C,
        request: ListChangesRequest,
        changes_max: usize,
    ) -> Result<Self, C::Error> {
        let (history, mut spool) =
            Self::read_spooled(calls, request, changes_max, usize::MAX).await?;
        Ok(Self { changes: spool.next_changes().map_err(failure::<C>)?, ..history })
    }

    /// Like [`History::read`], but returns the changes apart, and has only about `memory_bytes` of
    /// them in memory at a time. Undo commands are planned from all changes at once, so a larger
    /// history has none, and says so.
    pub async fn read_spooled<C: Calls>(
        calls: &C,
        mut request: ListChangesRequest,
        changes_max: usize,
        memory_bytes: usize,
    ) -> Result<(Self, ChangeSpool), C::Error> {
        name_key(&mut request);
        let mut spool = ChangeSpool::new(memory_bytes);
        let (mut has_match, mut lacked_room, mut early_ids) = (false, false, BTreeSet::new());
        let visit = |changes: Vec<Change>, complete_from_ms: u64| {
            for change in &changes {
                // An entry that only counts changes matches every name, and so confirms none.
                has_match |= !change.differences.is_empty();
                let entry = ChangeHistoryEntry::from(change);
                lacked_room |= !entry.missing.is_empty();
                // The search of the audit log can find these again.
                if change.time_ms <= complete_from_ms.saturating_add(CLOCK_ERROR_MS) {
                    early_ids.insert(entry.id);
                }
            }
            spool.add_journal_page(changes)
        };
        let found = read_journal_pages(calls, request.clone(), changes_max, visit).await?;

        let mut history = Self::default();
        history.warnings.extend(lacked_room.then(|| NO_ROOM_WARNING.to_owned()));
        history
            .warnings
            .extend(found.iter().flat_map(|end| &end.gaps).map(|gap| gap.message.clone()));
        let is_cut_short = found.as_ref().is_some_and(|found| !found.next_marker.is_empty());
        if !is_cut_short {
            let to_undo = spool.whole_journal().map_err(failure::<C>)?;
            history.warnings.extend(to_undo.is_none().then(|| TOO_MANY_WARNING.to_owned()));
            history.steps = plan_undo(calls, &request, to_undo.unwrap_or_default()).await?;
            history.commands = history.steps.iter().flat_map(PlannedStep::script_lines).collect();
        }
        let mut event_count = 0;
        match &found {
            Some(_) if is_cut_short => {
                history.warnings.insert(format!("these are only the latest {changes_max} changes: `strongroom changes` has all, and the commands"));
            }
            Some(found) if request.from_ms < found.complete_from_ms => {
                let (calls, to_ms) = (Optional(calls), found.complete_from_ms);
                let added =
                    history.add_events(&calls, &request, to_ms, &early_ids, &mut spool).await;
                let has_gap = match added {
                    Err(error) if is_unavailable::<C>(&error) => true,
                    added => {
                        event_count = added?;
                        event_count > 0
                    }
                };
                if has_gap {
                    history.warnings.insert("the journal does not reach back so far, so earlier values are missing, and those changes have no commands".to_owned());
                }
            }
            Some(_) => {}
            None => {
                event_count =
                    history.add_events(calls, &request, u64::MAX, &early_ids, &mut spool).await?;
                history.warnings.insert(NO_JOURNAL_WARNING.to_owned());
            }
        }
        if !has_match && event_count == 0 {
            let unconfirmed = found.map(|found| found.unconfirmed_names).unwrap_or_default();
            require_known_names(calls, &request, &unconfirmed).await?;
        }
        history.complete = history.warnings.is_empty();
        Ok((history, spool))
    }

    /// Reads the present value of each property that these changes touched, and returns the steps that
    /// are still needed to undo them. `request` is the one that found them.
    pub async fn remaining_steps<C: Calls>(
        &self,
        calls: &C,
        mut request: ListChangesRequest,
    ) -> Result<Vec<PlannedStep>, C::Error> {
        name_key(&mut request);
        let found = read_journal(calls, request.clone(), usize::MAX).await?;
        let mut changes = found.ok_or_else(|| C::refusal(NO_JOURNAL_WARNING.to_owned()))?.changes;
        let ids: BTreeSet<_> = self.changes.iter().map(|entry| &entry.id).collect();
        changes.retain(|change| ids.contains(&short_change_id(&change.attempt_id)));
        plan_undo(calls, &request, changes).await
    }

    /// Adds the changes before `to_ms` to `spool` that are known only from audit events, and returns
    /// their number. `known_ids` are those that the journal has.
    async fn add_events<C: Calls>(
        &mut self,
        calls: &C,
        request: &ListChangesRequest,
        to_ms: u64,
        known_ids: &BTreeSet<String>,
        spool: &mut ChangeSpool,
    ) -> Result<usize, C::Error> {
        let operations = Operation::ALL.iter().filter(|operation| operation.can_change());
        let mut filter = EventFilter {
            key_id: request.key_id.clone(),
            operations: operations.map(ToString::to_string).collect(),
            outcome: "success".to_owned(),
            from_ms: request.from_ms,
            ..<_>::default()
        };
        let author = request.principal.as_str();
        let name = request.object.split_once('/').map(|(_, name)| name);
        let (mut page, mut count, mut spool_error) = (Vec::new(), 0, None);
        let mut visit = |event: &Event| {
            // Events don't say who is behind a session, so any event of a session may match.
            let is_by = ["", &event.principal_name, &event.principal_id]
                .contains(&author.trim_start_matches("user/"))
                || caller(event) == author
                || author.strip_prefix("certificate/") == Some(event.certificate_name.as_str())
                || events::credential_ids(event).any(|id| id == author)
                || !value(event, "caller_session_name").is_empty();
            let mut texts = event
                .parameters
                .values()
                .chain(event.detail.values())
                .chain([&event.request, &event.key_id]);
            let is_of = name.is_none_or(|name| texts.any(|text| text.contains(name)));
            let can_change = events::operation(event).is_none_or(Operation::can_change);
            if is_by
                && is_of
                && can_change
                && is_change(event)
                && value(event, "unchanged").is_empty()
                && !known_ids.contains(&short_change_id(&event.attempt_id))
            {
                page.push(event.clone());
                count += 1;
            }
            if page.len() == 1000
                && let Err(error) = spool.add_events(std::mem::take(&mut page))
            {
                spool_error = Some(error);
            }
        };
        let mut search = AuditLogSearch::until(calls, to_ms);
        match search.for_each_event(filter.clone(), &mut visit).await {
            // A node of the previous release refuses the newest operations in the filter.
            Err(error) if C::reason(&error) == Reason::InvalidArgument => {
                filter.operations.clear();
                search.for_each_event(filter, &mut visit).await?;
            }
            done => done?,
        }
        self.warnings.append(&mut search.gaps);
        spool_error.map_or_else(|| spool.add_events(page), Err).map_err(failure::<C>)?;
        Ok(count)
    }
}

/// Moves a key that a request names as its object to the field for keys.
fn name_key(request: &mut ListChangesRequest) {
    if let Some((ObjectKind::Key, key)) = ObjectKind::split(&request.object)
        && request.key_id.is_empty()
    {
        request.key_id = names::key(key);
        request.object.clear();
    }
}

/// Returns the steps that undo `changes`, which `request` has found.
async fn plan_undo<C: Calls>(
    calls: &C,
    request: &ListChangesRequest,
    mut changes: Vec<Change>,
) -> Result<Vec<PlannedStep>, C::Error> {
    if changes.is_empty() {
        return Ok(Vec::new());
    }
    let caller = calls.call(WhoAmIRequest {}).await?;
    forget_own_pending_changes(&mut changes, &caller);
    let deleted = successors::deleted_principals(&changes);
    if successors::may_exist(&changes) {
        let request = ListChangesRequest { principal: String::new(), ..request.clone() };
        let objects = changes.iter().flat_map(|change| &change.differences);
        let objects = BTreeSet::from_iter(objects.map(|difference| difference.object.clone()));
        let mut everybodys = Vec::new();
        // The others' changes can be far more, and only those of these objects and of principals count.
        let keep = |page: Vec<Change>, _| {
            for mut change in page {
                change.differences.retain(|other| {
                    objects.contains(&other.object) || !other.principal_id.is_empty()
                });
                if !change.differences.is_empty() {
                    everybodys.push(change);
                }
            }
            Ok(())
        };
        read_journal_pages(calls, request, usize::MAX, keep).await?;
        everybodys.reverse();
        successors::adopt(&mut changes, &everybodys);
    }
    let stale = StaleNames::search(calls, &caller.arn, &deleted, &changes).await?;
    successors::forget_grants(&mut changes, &stale.replacements);

    let mut runs = plan::group_into_runs(&changes, ReplayDirection::Undo);
    caution::mark_risky_for_review(calls, &mut runs, caution::UndoOccasion::Mistake).await?;
    let mut steps = plan::steps(&runs, ReplayDirection::Undo, stale.steps);
    if stale.is_incomplete {
        let advice = "not all key policies, trust policies and grants could be searched. Those that name \
                      it do not match a new one with its name";
        let step = |it: &Difference| {
            PlannedStep::new(&it.object, RemediationStep::Manual(advice.to_owned()))
        };
        steps.extend(deleted.iter().filter_map(step));
    }
    Ok(steps)
}

/// Removes the caller's own requests for approval from `changes`. They may be those of an undo that
/// is being repeated, and only the caller can complete them.
fn forget_own_pending_changes(changes: &mut [Change], caller: &WhoAmIResponse) {
    let is_by_caller = |change: &&Change| {
        let role_and_session = format!("{}/{}", caller.principal_name, caller.session_name);
        change.caller == caller.principal_name
            || change.caller.trim_start_matches("role/") == role_and_session
    };
    let requested = changes.iter().filter(is_by_caller).flat_map(|change| &change.differences);
    let requested = requested
        .filter(|it| plan::is_object_creation(it) && plan::kind(it) == Some(ObjectKind::Approval));
    let own: BTreeSet<_> = requested.map(|it| it.object.clone()).collect();
    changes.iter_mut().for_each(|change| change.differences.retain(|it| !own.contains(&it.object)));
}

const NO_ROOM_WARNING: &str =
    "the journal had no room for some changes: `strongroom audit list` has their requests";
const TOO_MANY_WARNING: &str =
    "there are too many changes to list their undo commands, too: `--commands` prints those alone";
/// How much later than its audit event a change can be dated, because nodes' clocks differ.
const CLOCK_ERROR_MS: u64 = 3_600_000;

/// The warning shown when the journal of changes can't be read, so that the values before a change
/// are unknown.
pub(crate) const NO_JOURNAL_WARNING: &str = "earlier values are missing: the journal needs the right \
                                     strongroom:ListChanges";

/// Fails if the search for `request` has found no change, and one of its names is probably mistyped:
/// the cluster has no record of it, and it is in no change of the journal.
async fn require_known_names<C: Calls>(
    calls: &C,
    request: &ListChangesRequest,
    unconfirmed: &[String],
) -> Result<(), C::Error> {
    for name in unconfirmed {
        let alone = if *name == request.principal {
            ListChangesRequest { principal: name.clone(), ..<_>::default() }
        } else {
            ListChangesRequest { principal: String::new(), from_ms: 0, ..request.clone() }
        };
        let found = read_journal(calls, alone, 1).await?.unwrap_or_default();
        if found.changes.iter().all(|change| change.differences.is_empty()) {
            return Err(C::refusal(format!(
                "no change matches, and the cluster can't confirm that {name} exists: check the spelling"
            )));
        }
    }
    Ok(())
}
