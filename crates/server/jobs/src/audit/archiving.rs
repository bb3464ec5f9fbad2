//! Writes segments of the audit log to the archive.
//!
//! A segment's files are written first, then its manifest, then the checkpoint. Each is read back,
//! and only then is the segment recorded in the state. A leader that finds a manifest that was
//! never recorded builds the same segment again.

use std::{
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use strongroom_audit::{
    Checkpoint, MerkleFrontier,
    segment::{EVENTS_MAX, SegmentManifest, digest},
    tail::ArchiveTail,
    tile::WIDTH,
};
use strongroom_base::{AuditSequence, Revision};
use strongroom_model::{self as model, AuditArchive, AuditRetentionState};
use strongroom_node::{core::NodeCore, replica::allowed_location::open_archive_location};
use strongroom_state::{
    ScanOrder, StoredAuditTree, TablesReader,
    window::{self, ArchivedSegment},
};
use strongroom_storage_targets::{AuditArchiveError, AuditLogArchive, StorageLocation};

use super::{commit, files, open_archived_log, read_state, repair, sign_note, verifier_key};

/// Interval between checks of the archive while there is nothing to write to it.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The same for an archive in the backup location, which the inspection of the backups watches too.
const DEFAULT_ARCHIVE_IDLE_CHECK_INTERVAL: Duration = Duration::from_mins(10);
/// Time limit for archiving one segment. A network file system can hang indefinitely.
const SEGMENT_TIMEOUT: Duration = Duration::from_mins(5);
/// Time limit for reading the archive's checkpoint, with which every step begins.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);
/// Delay before a retry after a failure. Also the time limit for catching up with the Raft log.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// How long events that don't fill a segment wait before they are archived, unless they are due for
/// pruning. Small segments are avoided because each segment costs a search two reads. Events that
/// don't fill a block wait equally long.
const PARTIAL_SEGMENT_DELAY_MS: u64 = 50 * 60_000;
/// One step reads archived segments back until they cover this many events.
const VERIFIED_EVENTS_MAX: u64 = 64 * WIDTH;
/// Name of the archive file that contains the log's public key, for convenience. Writing it also
/// shows early whether the archive location works.
const PUBLIC_KEY_FILE: &str = "key";

/// The archive has a checkpoint that this cluster's audit log does not continue, so the cluster was
/// rolled back.
#[derive(Debug, thiserror::Error)]
#[error(
    "the archive has a signed checkpoint of {0} events that this cluster's audit log does not continue: \
     the cluster was rolled back"
)]
struct ArchiveForkedError(u64);

/// The result of an attempt to write the next segment to the archive.
enum ArchiveWriteOutcome {
    Nothing,
    /// A segment was written. Contains its manifest, and the manifest's signed text.
    Segment(SegmentManifest, String),
    /// Nothing was written, because these events went to an earlier archive that has been removed.
    /// The nodes still have them, so they must be archived again.
    MissingEvents(Range<u64>),
}

/// Archives audit events on the leader, and remembers the archive's condition between steps.
#[derive(Default)]
pub(super) struct Archiver {
    /// The cached archive client, and the revision of the audit settings that it was built from.
    cached_archive: Option<(Revision, Arc<StorageLocation>)>,
    /// When the archive was last accessed, and whether that succeeded.
    last_access: Option<(Instant, bool)>,
    /// The archive location at the last step, to detect when it changes.
    destination: Option<String>,
    /// The events before this sequence number were read back from the archive in the last step.
    verified_end: u64,
    /// Events that must be read back although they are not due for pruning, because files were
    /// missing or the archive was moved.
    events_to_recheck: Range<u64>,
}

impl Archiver {
    /// Returns the sequence number before which events were just read back from the archive, and
    /// may be pruned.
    pub(super) fn verified_end(&self) -> u64 {
        self.verified_end
    }

    /// Archives a segment if one is due, and checks the archive periodically. Events before `due`
    /// are due for pruning. Returns whether it committed anything.
    pub(super) async fn step(
        &mut self,
        core: &Arc<NodeCore>,
        retention: &AuditRetentionState,
        due: u64,
    ) -> anyhow::Result<bool> {
        let Some((archive, false)) = retention.archive() else {
            *self = Self::default();
            return Ok(false);
        };
        self.verified_end = 0;
        let is_new = self
            .cached_archive
            .as_ref()
            .is_none_or(|(revision, _)| *revision != retention.revision());
        // Back off even if the revision is new, because recording a failure also changes it.
        if self.last_access.is_some_and(|(at, is_good)| !is_good && at.elapsed() < RETRY_DELAY)
            && !retention.archive_problem().is_empty()
        {
            return Ok(false);
        }
        let tables = core.replica.state.latest();
        let first = window::first_unarchived(&tables)?;
        let most = first + EVENTS_MAX - first % EVENTS_MAX;
        let end = most.min(strongroom_state::audit_size(&tables)? / WIDTH * WIDTH);
        let is_old = has_waited_long_enough(core, first)?;
        let is_due = end > first && (is_new || is_old || end == most || due > first);
        if self
            .destination
            .replace(archive.destination.clone())
            .is_some_and(|old| old != archive.destination)
        {
            self.events_to_recheck = 0..first;
        }
        let has_work = is_due
            || is_new
            || due > window::first_unpruned(&tables)?
            || !self.events_to_recheck.is_empty();
        let idle_interval = match retention.has_default_archive() {
            true => DEFAULT_ARCHIVE_IDLE_CHECK_INTERVAL,
            false => IDLE_CHECK_INTERVAL,
        };
        if !has_work
            && self.last_access.is_some_and(|(at, is_good)| is_good && at.elapsed() < idle_interval)
        {
            return Ok(false);
        }
        // A new leader may not yet have applied everything that its predecessor archived.
        let caught_up = core.replica.reads.wait(Instant::now() + RETRY_DELAY).await;
        caught_up.ok().context("no majority answers")?;
        let written = self.check_and_write(core, retention, archive, is_due.then_some(end), due);
        let written = tokio::time::timeout(SEGMENT_TIMEOUT, written)
            .await
            .ok()
            .context("it does not answer in time")
            .flatten();
        self.last_access = Some((
            Instant::now(),
            matches!(written, Ok(ArchiveWriteOutcome::Nothing | ArchiveWriteOutcome::Segment(..))),
        ));
        let problem = written.as_ref().err().map(|error| format!("{error:#}")).unwrap_or_default();
        let is_forked = written.as_ref().is_err_and(anyhow::Error::is::<ArchiveForkedError>);
        if !problem.is_empty() {
            tracing::warn!(problem, "audit events can't be archived");
        }
        if is_forked || problem.is_empty() != retention.archive_problem().is_empty() {
            return commit(core, |ctx| {
                model::record_archive_problem(ctx, retention, &problem, is_forked)
            })
            .await;
        }
        commit(core, |ctx| match written {
            Ok(ArchiveWriteOutcome::Segment(manifest, note)) => {
                model::record_archived(ctx, retention, manifest.events(), &digest(note.as_bytes()))
            }
            Ok(ArchiveWriteOutcome::MissingEvents(events)) => {
                model::record_unarchived(ctx, retention, events)
            }
            Ok(ArchiveWriteOutcome::Nothing) | Err(_) => Ok(None),
        })
        .await
    }

    /// Checks the archive and, if `end` is given, writes a segment that ends no later than that.
    async fn check_and_write(
        &mut self,
        core: &Arc<NodeCore>,
        retention: &AuditRetentionState,
        archive: &AuditArchive,
        end: Option<u64>,
        due: u64,
    ) -> anyhow::Result<ArchiveWriteOutcome> {
        let archive_client = match &self.cached_archive {
            Some((revision, archive_client)) if *revision == retention.revision() => {
                Arc::clone(archive_client)
            }
            _ => {
                let AuditArchive { destination, store, .. } = archive;
                let opened = open_archive_location(&core.config, destination, store.as_ref());
                let opened = opened.map_err(|error| anyhow::anyhow!(error.to_archive_message()))?;
                Arc::clone(&self.cached_archive.insert((retention.revision(), Arc::new(opened))).1)
            }
        };
        let secrets = || core.lifecycle.secrets().context("the node is sealed");
        let log = open_archived_log(core, &archive_client, retention.history)?;
        let checkpoint = tokio::time::timeout(CHECK_TIMEOUT, log.checkpoint()).await;
        let published = none_if_missing(checkpoint.ok().context("it does not answer in time")?)?;
        if read_state(core, move |tables| require_log_extends_checkpoint(tables, published))
            .await
            .is_err()
        {
            // Another leader may have written the checkpoint meanwhile, so catch up and check
            // again.
            core.replica
                .reads
                .wait(Instant::now() + RETRY_DELAY)
                .await
                .ok()
                .context("no majority answers")?;
            read_state(core, move |tables| require_log_extends_checkpoint(tables, published))
                .await?;
        }
        let tables = core.replica.state.latest();
        let (start, first) = (window::first_unpruned(&tables)?, window::first_unarchived(&tables)?);
        let mut previous = window::find_segment(&tables, u64::MAX, ScanOrder::Descending)?;
        if let Some(ArchivedSegment { events, manifest_digest, history, .. }) = previous.clone() {
            match open_archived_log(core, &archive_client, history)?
                .manifest(events.start, Some(&manifest_digest))
                .await
            {
                Err(AuditArchiveError::Missing { .. })
                    if events.start < archive.first_sequence && start < events.end =>
                {
                    return Ok(ArchiveWriteOutcome::MissingEvents(
                        events.start.max(start)..events.end,
                    ));
                }
                Err(AuditArchiveError::Missing { .. }) if events.start < archive.first_sequence => {
                    previous = None
                }
                Err(AuditArchiveError::Missing { .. })
                    if start <= events.start
                        && has_pruned_events(core, &archive_client, archive).await? =>
                {
                    if self.events_to_recheck.is_empty() {
                        self.events_to_recheck = start..first;
                    }
                }
                found => drop(found.context("the archive lacks what was written to it last")?),
            }
        }
        let previous = previous.filter(|it| it.history == retention.history);
        let is_outdated = previous.as_ref().is_some_and(|last| last.events.end == first)
            && published.is_none_or(|checkpoint| checkpoint.size < first);
        let before = previous.as_ref().map(|it| it.events.start);
        // The files can be written during the check, because they have no effect until a manifest
        // names them. An error from the check takes precedence.
        let adding = async {
            Ok(write_segment_files(core, &log, before, first..end.unwrap_or(first)).await)
        };
        let ((), added) = tokio::try_join!(
            self.verify_archived_events(core, &archive_client, start..first, due),
            adding
        )?;
        if is_outdated {
            let root = read_state(core, move |tables| {
                Ok(MerkleFrontier::from_nodes(&StoredAuditTree::new(tables)?, first)?.root())
            })
            .await?;
            let note = sign_note(&*secrets()?, |origin| {
                Checkpoint { size: first, root }.text_to_sign(origin)
            });
            log.publish_checkpoint(note).await?;
            repair::warn_of_lost_files(core, 1);
        }
        if previous.is_none() || is_outdated {
            let key = verifier_key(&*secrets()?, retention.history);
            log.add(vec![(PUBLIC_KEY_FILE.to_owned(), format!("{key}\n").into())]).await?;
        }
        let Some((manifest_digest, tree)) = added? else {
            if has_waited_long_enough(
                core,
                published.map_or(first, |checkpoint| checkpoint.size.max(first)),
            )? {
                publish_tail(core, &log, before, first).await?;
            }
            return Ok(ArchiveWriteOutcome::Nothing);
        };
        let note = sign_note(&*secrets()?, |origin| manifest_digest.text_to_sign(origin));
        log.add(vec![(SegmentManifest::path(first), note.clone().into())]).await?;
        log.publish_checkpoint(sign_note(&*secrets()?, |origin| tree.text_to_sign(origin))).await?;
        Ok(ArchiveWriteOutcome::Segment(manifest_digest, note))
    }

    /// Reads back the oldest `archived` events before `due`, and the next segment that needs
    /// rechecking. Repairs missing files.
    async fn verify_archived_events(
        &mut self,
        core: &Arc<NodeCore>,
        location: &StorageLocation,
        archived: Range<u64>,
        due: u64,
    ) -> anyhow::Result<()> {
        let segment_with = |event| {
            window::find_segment(&core.replica.state.latest(), event, ScanOrder::Ascending)?
                .context("an archived event is in no segment")
        };
        self.events_to_recheck = self.events_to_recheck.start.max(archived.start)
            ..self.events_to_recheck.end.min(archived.end);
        if !self.events_to_recheck.is_empty() {
            let segment = segment_with(self.events_to_recheck.start)?;
            repair::verify_and_repair(core, location, &segment, u64::MAX).await?;
            self.events_to_recheck.start = segment.events.end;
        }

        let end = due.min(archived.end);
        let mut next = archived.start;
        while next < end.min(archived.start + VERIFIED_EVENTS_MAX) {
            let segment = segment_with(next)?;
            next = segment.events.end;
            if repair::verify_and_repair(core, location, &segment, end).await?
                && self.events_to_recheck.is_empty()
            {
                self.events_to_recheck = next..archived.end;
            }
        }
        self.verified_end = end.min(next);
        Ok(())
    }
}

/// Writes the files of a segment that contains the first of `events`. `previous` is the first event
/// of the preceding segment. Returns the manifest and checkpoint to sign, or `None` if `events` is
/// empty.
async fn write_segment_files(
    core: &Arc<NodeCore>,
    log: &AuditLogArchive<'_>,
    previous: Option<u64>,
    events: Range<u64>,
) -> anyhow::Result<Option<(SegmentManifest, Checkpoint)>> {
    if events.is_empty() {
        return Ok(None);
    }
    let existing_manifest = none_if_missing(log.manifest(events.start, None).await)?;
    let previous =
        existing_manifest.as_ref().map_or(previous, |existing_manifest| existing_manifest.previous);
    let end =
        existing_manifest.map_or(events.end, |existing_manifest| existing_manifest.events().end);
    let (manifest, files, tree) =
        read_state(core, move |tables| files::build_segment(tables, previous, events.start, end))
            .await?;
    log.add(files).await?;
    Ok(Some((manifest, tree)))
}

/// Returns whether an event is old enough to be archived without waiting for more events.
fn has_waited_long_enough(core: &NodeCore, event: u64) -> anyhow::Result<bool> {
    let leaf = strongroom_state::audit_leaf(&core.replica.state.latest(), AuditSequence(event))?;
    // The time stored in the state does not advance while the cluster is idle.
    Ok(leaf.is_some_and(|leaf| {
        leaf.committed_at.plus_ms(PARTIAL_SEGMENT_DELAY_MS) < core.commit.admission.cluster_time()
    }))
}

/// Publishes the events after the last complete block. This is not recorded in the state, because
/// its audit record would itself be another event to publish.
async fn publish_tail(
    core: &Arc<NodeCore>,
    log: &AuditLogArchive<'_>,
    previous: Option<u64>,
    first: u64,
) -> anyhow::Result<()> {
    let Some((tail, files, tree)) =
        read_state(core, move |tables| files::build_tail(tables, previous, first)).await?
    else {
        return Ok(());
    };
    let (note, checkpoint) = {
        let secrets = core.lifecycle.secrets().context("the node is sealed")?;
        (
            sign_note(&secrets, |origin| tail.text_to_sign(origin)),
            sign_note(&secrets, |origin| tree.text_to_sign(origin)),
        )
    };
    log.add(files).await?;
    log.add(vec![(ArchiveTail::path(tree.size), note.into())]).await?;
    Ok(log.publish_checkpoint(checkpoint).await?)
}

/// Returns whether the archive still has the newest pruned events that were written to it. If not,
/// the archive is lost or is the wrong location, which a repair must not hide.
async fn has_pruned_events(
    core: &NodeCore,
    location: &StorageLocation,
    archive: &AuditArchive,
) -> anyhow::Result<bool> {
    let tables = core.replica.state.latest();
    let Some(last) = window::first_unpruned(&tables)?.checked_sub(1) else { return Ok(true) };
    let segment = window::find_segment(&tables, last, ScanOrder::Descending)?;
    let Some(segment) = segment.filter(|segment| segment.events.start >= archive.first_sequence)
    else {
        return Ok(true);
    };
    let log = open_archived_log(core, location, segment.history)?;
    Ok(none_if_missing(log.manifest(segment.events.start, Some(&segment.manifest_digest)).await)?
        .is_some())
}

/// Turns the error for a file that is missing from the audit archive into `None`.
fn none_if_missing<T>(read: Result<T, AuditArchiveError>) -> Result<Option<T>, AuditArchiveError> {
    match read {
        Err(AuditArchiveError::Missing { .. }) => Ok(None),
        read => read.map(Some),
    }
}

/// Fails unless this cluster's audit log extends the tree of the archive's checkpoint.
fn require_log_extends_checkpoint(
    tables: &impl TablesReader,
    published: Option<Checkpoint>,
) -> anyhow::Result<()> {
    let start = window::first_unpruned(tables)?;
    let Some(Checkpoint { size, root }) = published.filter(|it| it.size >= start) else {
        return Ok(());
    };
    let is_continued = size <= strongroom_state::audit_size(tables)?
        && MerkleFrontier::from_nodes(&StoredAuditTree::new(tables)?, size)?.root() == root;
    if is_continued { Ok(()) } else { Err(ArchiveForkedError(size).into()) }
}
