//! Copies the applied entries of the Raft log to the place of the backups.
//!
//! The unsealed leader does it. It writes a segment, reads it back, and then records how far the
//! copy has come. A new leader continues there, so its first segment can overlap an unrecorded one.

use std::{
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use strongroom_archive::{SegmentError, Segments};
use strongroom_backup::segment::{
    ENTRIES_MAX, ENTRY_BYTES_MAX, EntryId, Origin, Segment, SegmentHeader,
};
use strongroom_base::{LogIndex, Plant, Term, planted};
use strongroom_model::{self as model, BackupProgress, Cluster, LogStep};
use strongroom_raft::replay;
use strongroom_state::{Order, new_material};
use tokio::time::{sleep, timeout};

use super::chain::ChainCheck;
use crate::{
    commit::own_acts,
    core::Core,
    jobs::schedule,
    monitoring::{status::hex, warnings::Kind},
};

/// Between two looks, unless a change comes first.
const EVERY: Duration = Duration::from_millis(250);
/// Changes wait until the last segment is this old, unless they have held material.
const CHANGES_WAIT: Duration = Duration::from_millis(500);
/// Key operations wait until it is this old, or until they are [`OPERATIONS_MAX`].
const OPERATIONS_WAIT: Duration = Duration::from_secs(20);
const OPERATIONS_MAX: u64 = 8_192;
/// After a failure.
const PAUSE: Duration = Duration::from_secs(1);
/// A step that takes longer is reported as failing, and goes on.
const SLOW: Duration = Duration::from_secs(10);
/// Then it is given up. A directory of the network can hang for ever.
const PATIENCE: Duration = Duration::from_secs(120);

/// Copies while this node leads, for ever.
pub async fn run(core: Arc<Core>) {
    let mut progress = core.replica.backups.progress.subscribe();
    let mut phases = core.seal.lifecycle.watch();
    loop {
        drop(phases.wait_for(|phase| phase.has_secrets()).await);
        let Ok(start) = progress.wait_for(BackupProgress::copies).await.map(|now| now.log_start)
        else {
            return;
        };
        tokio::select! {
            () = copy_to_one_place(&core) => {}
            _ = progress.wait_for(|now| !now.copies() || now.log_start != start) => {}
            _ = phases.wait_for(|phase| !phase.has_secrets()) => {}
        }
        core.jobs.backup_store.close();
    }
}

async fn copy_to_one_place(core: &Arc<Core>) {
    let mut changes = core.replica.backups.last_change.subscribe();
    let mut copier = Copier::default();
    loop {
        let term = core.cluster.raft.status().term;
        if copier.term != Some(term) {
            copier = Copier { term: Some(term), ..Copier::default() };
        }
        let Some(cluster) = schedule::working(core).map(|secrets| secrets.cluster.clone()) else {
            sleep(EVERY).await;
            continue;
        };
        if !copier.step(core, &cluster).await {
            drop(timeout(EVERY, changes.changed()).await);
        }
    }
}

/// What a leader knows of its own copying.
#[derive(Default)]
struct Copier {
    term: Option<Term>,
    /// When it began its last segment, and the size of the audit log then.
    last_segment: Option<(Instant, u64)>,
    /// Whether that segment was too small for everything that waited.
    is_behind: bool,
    /// The failure that it has recorded, and when.
    reported: Option<(String, Instant)>,
    chain: ChainCheck,
}

impl Copier {
    /// Does what is due, and records it. Returns false if there was nothing to do.
    async fn step(&mut self, core: &Arc<Core>, cluster: &Cluster) -> bool {
        let progress = core.replica.backups.progress();
        let outcome = {
            let mut work = pin!(self.work(core, cluster, &progress));
            if let Ok(outcome) = timeout(SLOW, &mut work).await {
                outcome
            } else {
                let problem = "the destination does not respond";
                if !progress.failing {
                    record(core, &progress, &LogStep::Failed(problem.to_owned())).await;
                }
                timeout(PATIENCE, work).await.ok().context(problem).flatten()
            }
        };

        match outcome {
            Ok(None) => return false,
            Ok(Some(step)) => record(core, &progress, &step).await,
            Err(error) => {
                let problem = format!("{error:#}");
                // Messages of a store differ in names and times, and each record is an audit event.
                let is_news = self
                    .reported
                    .as_ref()
                    .is_none_or(|(reported, at)| *reported != problem && at.elapsed() > PATIENCE);
                if is_news || !progress.failing {
                    self.reported = Some((problem.clone(), Instant::now()));
                    record(core, &progress, &LogStep::Failed(problem)).await;
                }
                sleep(PAUSE).await;
            }
        }
        true
    }

    async fn work(
        &mut self,
        core: &Arc<Core>,
        cluster: &Cluster,
        progress: &BackupProgress,
    ) -> anyhow::Result<Option<LogStep>> {
        let is_new_leader = self.last_segment.is_none();
        if is_new_leader {
            let caught_up = core.replica.reads.wait(Instant::now() + SLOW / 2).await.is_ok();
            if !caught_up || core.replica.backups.progress() != *progress {
                return Ok(None);
            }
        }
        let store = &core.jobs.backup_store;
        let place = store.open(core)?;
        let origin = Origin {
            cluster: &cluster.id.to_string(),
            history: &cluster.history.to_string(),
            is_its_key: &|key| key == cluster.batch_public_key,
        };
        let segments = Segments::new(&place, origin.history);
        let uncopied = new_material::after(
            &core.replica.state.latest(),
            progress.copied,
            Order::Ascending,
            1,
        )?;
        let releases_material = progress.holds() && !uncopied.is_empty();

        if !planted(Plant::GapAtLeaderChange)
            && let Ok(_pruning) = store.pruning.try_lock()
            && let Some(step) = self.chain.run(&place, origin, progress, releases_material).await?
        {
            return Ok(Some(step));
        }
        if core.cluster.raft.applied() <= progress.copied
            || !(releases_material || self.is_due(core, progress))
        {
            return Ok(None);
        }
        if is_new_leader {
            require_own_log(core, &segments, origin, progress.copied).await?;
        }

        let began = (Instant::now(), *core.replica.audit_size.borrow());
        let Some(segment) = segment_after(core, progress.copied).await? else {
            return Ok(Some(LogStep::Purged));
        };
        let step = LogStep::Copied(LogIndex(segment.header.last.index));
        if planted(Plant::HoldEndsEarly) {
            record(core, progress, &step).await;
        }
        if !(is_new_leader && planted(Plant::GapAtLeaderChange)) {
            self.chain.verified(segments.add(&segment, origin).await?);
        }
        self.last_segment = Some(began);
        self.is_behind = segment.header.state_hash.is_none();
        self.reported = None;
        Ok(Some(step))
    }

    fn is_due(&self, core: &Core, progress: &BackupProgress) -> bool {
        let Some((began, audit_size)) = self.last_segment else { return true };
        let watch = &core.replica.backups;
        let has_change = *watch.last_change.borrow() > progress.copied;
        let wait = if has_change { CHANGES_WAIT } else { OPERATIONS_WAIT };
        let has_waited = watch.last_batch() > progress.copied && began.elapsed() >= wait;
        let is_full = *core.replica.audit_size.borrow() >= audit_size + OPERATIONS_MAX;
        has_waited || is_full || self.is_behind || progress.failing
    }
}

/// Requires that what earlier leaders wrote without recording it is part of this node's log.
async fn require_own_log(
    core: &Arc<Core>,
    segments: &Segments<'_>,
    origin: Origin<'_>,
    copied: LogIndex,
) -> anyhow::Result<()> {
    for file in segments.list(copied.0).await?.files {
        let stored = match segments.read(file, origin).await {
            Ok(stored) => stored,
            Err(SegmentError::Place(error)) => return Err(error.into()),
            // The check of the chain finds it, if it matters.
            Err(_) => continue,
        };
        let is_applied = file.last <= core.cluster.raft.applied().0;
        let own = segment_after(core, LogIndex(file.first - 1)).await?;
        ensure!(
            is_applied && own.is_none_or(|own| own.agrees_with(&stored)),
            "{} has entries that this cluster lacks, so its disks were put back to an older state: \
             restore from that place, or set a schedule with another one",
            segments.path(file)
        );
    }
    Ok(())
}

/// The next segment after an entry; `None` if this node does not have its entries.
async fn segment_after(core: &Arc<Core>, index: LogIndex) -> anyhow::Result<Option<Segment>> {
    let core = Arc::clone(core);
    tokio::task::spawn_blocking(move || {
        let (applied, time, hash) = core.replica.state.read(|tables| {
            let time = strongroom_state::cluster_time(tables)?;
            anyhow::Ok((replay::last_applied(tables)?, time, strongroom_state::state_hash(tables)?))
        })?;
        let through = LogIndex(applied.index.min(index.0 + ENTRIES_MAX));
        let Some(excerpt) = replay::excerpt(&core.replica.log, index, through, ENTRY_BYTES_MAX)?
        else {
            return Ok(None);
        };

        let is_complete = excerpt.last == applied;
        let secrets = core.seal.lifecycle.secrets().context("the node is sealed")?;
        let header = SegmentHeader {
            cluster: secrets.cluster.id.to_string(),
            history: secrets.cluster.history.to_string(),
            previous: entry_id(excerpt.previous),
            last: entry_id(excerpt.last),
            starts_log: index == core.replica.backups.progress().log_start,
            time_ms: if is_complete { time.0 } else { excerpt.time.0 },
            state_hash: is_complete.then(|| hex(&hash.0)),
            public_key: hex(&secrets.cluster.batch_public_key),
            entry_bytes: 0,
        };
        Ok(Some(Segment::new(header, &excerpt.entries, |bytes| {
            secrets.keyring().sign_segment(bytes)
        })))
    })
    .await?
}

pub(super) fn entry_id(id: replay::EntryId) -> EntryId {
    EntryId { term: id.term, leader: id.leader, index: id.index }
}

/// Has a step committed. One that is lost is taken again.
async fn record(core: &Core, seen: &BackupProgress, step: &LogStep) {
    let Some(secrets) = schedule::working(core) else { return };
    match step {
        LogStep::Copied(_) => {}
        LogStep::Failed(problem) => tracing::warn!(problem, "the log can't be copied"),
        cause => tracing::warn!(?cause, "the copied log needs a new backup"),
    }
    let committed = own_acts::commit(core, secrets, |basis| {
        model::record_log_step(basis, core.node, seen, step)
    });
    match committed.await {
        Ok(Some(_)) => {}
        Ok(None) => sleep(EVERY).await,
        Err(error) => {
            tracing::warn!(%error, "the progress of the copied log was not recorded");
            core.monitoring.warnings.failed(Kind::BackupLog);
            sleep(PAUSE).await;
        }
    }
}
