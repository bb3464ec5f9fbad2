//! Writes segments to the archive.
//!
//! A segment's files come first, then its manifest, then the checkpoint. Each is read back, and only then is the
//! segment recorded. A leader that finds a manifest which was not recorded makes the same segment again.

use std::{
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use strongroom_archive::{Archive, Log, LogError};
use strongroom_audit::{
    Checkpoint, Frontier, Nodes as _,
    segment::{Builder, EVENTS_MAX, File, Manifest, digest},
    tile::{self, HEIGHT, Tile, WIDTH},
};
use strongroom_base::{AuditSequence, HistoryId, Revision};
use strongroom_model::{self as model, AuditArchive, AuditPlan};
use strongroom_state::{
    Order, StoredNodes, TablesError, TablesReader,
    window::{self, Segment},
};

use super::{commit, key, reading, sign};
use crate::{core::Core, jobs::backup::open_place};

/// Between two checks of an archive that gets nothing.
const CHECK_EVERY: Duration = Duration::from_secs(30);
/// For one segment. A directory of the network can hang for ever.
const PATIENCE: Duration = Duration::from_secs(300);
/// After a failure.
const PAUSE: Duration = Duration::from_secs(5);
/// Fewer events than a segment can have wait this long, unless they are to be pruned. Each segment costs a search
/// two reads.
const WAIT_MS: u64 = 3_600_000;
/// A segment ends with the block with which it exceeds this.
const SEGMENT_BYTES: usize = 48 << 20;
/// A file with the public key, for convenience. Writing it shows early whether the place works.
const KEY: &str = "key";

/// The archive's checkpoint is not one of this log.
#[derive(Debug, thiserror::Error)]
#[error(
    "the archive has a signed checkpoint of {0} events that this cluster's audit log does not continue: \
     the cluster was rolled back"
)]
struct Forked(u64);

enum Written {
    Nothing,
    /// With its signed manifest.
    Segment(Manifest, String),
    /// Nothing, because these events went to an archive that was removed. The nodes still have them.
    Lacks(Range<u64>),
}

/// What a leader knows of the archive.
#[derive(Default)]
pub(super) struct Archiver {
    /// The place, as of this revision of the settings.
    place: Option<(Revision, Arc<Archive>)>,
    /// When it was last used, and whether that went well.
    last: Option<(Instant, bool)>,
}

impl Archiver {
    /// Whether the last check has not found the last segment in the archive.
    pub(super) fn doubts(&self) -> bool {
        self.last.is_some_and(|(_, is_good)| !is_good)
    }

    /// Archives a segment if one is due, and checks the archive now and then. Events before `due` are to be pruned.
    /// Returns whether it recorded something.
    pub(super) async fn step(
        &mut self,
        core: &Arc<Core>,
        plan: &AuditPlan,
        due: u64,
    ) -> anyhow::Result<bool> {
        let Some((archive, false)) = plan.archive() else {
            *self = Self::default();
            return Ok(false);
        };
        let is_new = self.place.as_ref().is_none_or(|(revision, _)| *revision != plan.revision());
        // Recording a failure changes the revision, too.
        if self.last.is_some_and(|(at, is_good)| !is_good && at.elapsed() < PAUSE)
            && !plan.problem().is_empty()
        {
            return Ok(false);
        }
        let tables = core.replica.state.latest();
        let first = window::unarchived(&tables)?;
        let most = first + EVENTS_MAX - first % EVENTS_MAX;
        let end = most.min(strongroom_state::audit_size(&tables)? / WIDTH * WIDTH);
        let oldest = strongroom_state::leaf(&tables, AuditSequence(first))?;
        let is_old =
            oldest.is_some_and(|it| it.stamp.plus_ms(WAIT_MS) < core.replica.cluster_time());
        let is_due = end > first && (is_new || is_old || end == most || due > first);
        if !is_due
            && !is_new
            && self.last.is_some_and(|(at, is_good)| is_good && at.elapsed() < CHECK_EVERY)
        {
            return Ok(false);
        }
        // A new leader may not have applied all that the last one has archived.
        let caught_up = core.replica.reads.wait(Instant::now() + PAUSE).await;
        caught_up.ok().context("no majority answers")?;
        let written = self.write(core, plan, archive, is_due.then_some(end));
        let written = tokio::time::timeout(PATIENCE, written)
            .await
            .ok()
            .context("it does not answer in time")
            .flatten();
        self.last =
            Some((Instant::now(), matches!(written, Ok(Written::Nothing | Written::Segment(..)))));
        let problem = written.as_ref().err().map(|error| format!("{error:#}")).unwrap_or_default();
        let is_forked = written.as_ref().is_err_and(anyhow::Error::is::<Forked>);
        if !problem.is_empty() {
            tracing::warn!(problem, "audit events can't be archived");
        }
        if is_forked || problem.is_empty() != plan.problem().is_empty() {
            return commit(core, |basis| {
                model::record_archive_problem(basis, plan, &problem, is_forked)
            })
            .await;
        }
        commit(core, |basis| match written {
            Ok(Written::Segment(manifest, note)) => {
                model::record_archived(basis, plan, manifest.events(), &digest(note.as_bytes()))
            }
            Ok(Written::Lacks(events)) => model::record_unarchived(basis, plan, events),
            Ok(Written::Nothing) | Err(_) => Ok(None),
        })
        .await
    }

    /// Checks the archive, and writes a segment that ends at `end` or before.
    async fn write(
        &mut self,
        core: &Arc<Core>,
        plan: &AuditPlan,
        archive: &AuditArchive,
        end: Option<u64>,
    ) -> anyhow::Result<Written> {
        let place = match &self.place {
            Some((revision, place)) if *revision == plan.revision() => Arc::clone(place),
            _ => {
                let opened =
                    open_place(&core.config.audit, &archive.destination, archive.store.as_ref());
                let opened = opened.map_err(|error| anyhow::anyhow!(error.about_archive()))?;
                Arc::clone(&self.place.insert((plan.revision(), Arc::new(opened))).1)
            }
        };
        let secrets = || core.seal.lifecycle.secrets().context("the node is sealed");
        let log_of = |history: HistoryId| {
            anyhow::Ok(Log::new(&place, Some(&history.to_string()), key(&*secrets()?, history)))
        };
        let log = log_of(plan.history)?;
        let published = absent_is_none(log.checkpoint().await)?;
        if reading(core, move |tables| require_continued(tables, published)).await.is_err() {
            // Another leader may have written it meanwhile.
            core.replica
                .reads
                .wait(Instant::now() + PAUSE)
                .await
                .ok()
                .context("no majority answers")?;
            reading(core, move |tables| require_continued(tables, published)).await?;
        }
        let tables = core.replica.state.latest();
        let (start, first) = (window::start(&tables)?, window::unarchived(&tables)?);
        let mut previous = window::segment(&tables, u64::MAX, Order::Descending)?;
        if let Some(Segment { events, manifest, history, .. }) = previous.clone() {
            match log_of(history)?.manifest(events.start, Some(&manifest)).await {
                Err(LogError::Missing { .. })
                    if events.start < archive.since && start < events.end =>
                {
                    return Ok(Written::Lacks(events.start.max(start)..events.end));
                }
                Err(LogError::Missing { .. }) if events.start < archive.since => previous = None,
                found => drop(found.context("the archive lacks what was written to it last")?),
            }
        }
        let previous = previous.filter(|it| it.history == plan.history);
        if previous.is_none() {
            let key = key(&*secrets()?, plan.history);
            log.add(vec![(KEY.to_owned(), format!("{key}\n").into())]).await?;
        }
        let Some(end) = end.filter(|end| *end > first) else { return Ok(Written::Nothing) };
        let begun = absent_is_none(log.manifest(first, None).await)?;
        let previous = begun.as_ref().map_or(previous.map(|it| it.events.start), |it| it.previous);
        let end = begun.map_or(end, |begun| begun.events().end);
        let (manifest, files, tree) =
            reading(core, move |tables| build(tables, previous, first, end)).await?;
        log.add(files).await?;
        let note = sign(&*secrets()?, |origin| manifest.text(origin));
        log.add(vec![(Manifest::path(first), note.clone().into())]).await?;
        log.publish(sign(&*secrets()?, |origin| tree.text(origin))).await?;
        Ok(Written::Segment(manifest, note))
    }
}

fn absent_is_none<T>(read: Result<T, LogError>) -> Result<Option<T>, LogError> {
    match read {
        Err(LogError::Missing { .. }) => Ok(None),
        read => read.map(Some),
    }
}

/// Requires that the log begins with the tree of the archive's checkpoint.
fn require_continued(
    tables: &impl TablesReader,
    published: Option<Checkpoint>,
) -> anyhow::Result<()> {
    let start = window::start(tables)?;
    let Some(Checkpoint { size, root }) = published.filter(|it| it.size >= start) else {
        return Ok(());
    };
    let is_continued = size <= strongroom_state::audit_size(tables)?
        && Frontier::of(&StoredNodes::new(tables)?, size)?.root() == root;
    if is_continued { Ok(()) } else { Err(Forked(size).into()) }
}

/// The segment from `first` on, the tiles above it, and the tree that ends with it.
fn build(
    tables: &impl TablesReader,
    previous: Option<u64>,
    first: u64,
    end: u64,
) -> anyhow::Result<(Manifest, Vec<File>, Checkpoint)> {
    let nodes = StoredNodes::new(tables)?;
    let mut builder = Builder::new(previous, Frontier::of(&nodes, first)?);
    while builder.tree().size() < end && builder.bytes() < SEGMENT_BYTES {
        let from = builder.tree().size();
        builder.add(&window::records(tables, from..from + WIDTH)?);
    }
    let tree = builder.tree().clone();
    let (size, (manifest, mut files)) = (tree.size(), builder.finish());
    ensure!(tree == Frontier::of(&nodes, size)?, "this node's events are not those of its tree");
    let is_completed = |level: &u8| size.trailing_zeros() >= u32::from(HEIGHT * (level + 1));
    let completed =
        (1..7).filter(is_completed).map(|it| Tile::full(it, (size >> (HEIGHT * (it + 1))) - 1));
    // Nobody has checked the nodes of pruned events. Each tile must make up the peaks, or a node of the next.
    let (mut edge, mut roots) = (Vec::new(), Vec::new());
    for tile in Tile::partial(size).chain(completed) {
        let hashes = tile.nodes().map(|(level, index)| nodes.node(level, index));
        let hashes: Vec<_> = hashes.collect::<Result<_, TablesError>>()?;
        for height in (0..=HEIGHT).rev().filter(|height| tile.width >> height & 1 == 1) {
            let index = (tile.width >> height) - 1;
            let place = (HEIGHT * tile.level + height, ((tile.index * WIDTH) >> height) + index);
            let made = if tile.width < WIDTH { &mut edge } else { &mut roots };
            made.push((place, tile::node(&hashes, height, index)));
        }
        files.push((tile.path(), hashes.into_flattened()));
    }
    let fits = edge.iter().all(|((level, index), hash)| tree.peak(*level, *index) == *hash)
        && roots.iter().all(|((level, index), hash)| nodes.node(*level, *index).ok() == *hash);
    ensure!(fits, "this node's tree is damaged");
    Ok((manifest, files, Checkpoint { size, root: tree.root() }))
}
