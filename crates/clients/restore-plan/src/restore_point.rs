//! Chooses a point in the tree of timelines, and compares it with every end (ADR 0108).

use anyhow::{Context as _, bail, ensure};
use strongroom_base::HistoryId;

use crate::{
    catalog::describe_history,
    leaf_timelines::VerifiedTimelines,
    replay::{BackupFeeder, ReplayOutcome, Replayer, RestoreLimit, TimelineComparison},
    timelines::BackupTimeline,
};

impl VerifiedTimelines {
    /// Confirms the timelines of a cluster, and returns them with the selected one. `named` is the id
    /// of a history or timeline. If a person must choose, shows what each end lacks, and fails.
    pub async fn choose(
        feeder: &mut BackupFeeder<'_, impl Replayer>,
        named: Option<&str>,
    ) -> anyhow::Result<(Self, BackupTimeline)> {
        let (history, branch) = history_and_branch(named);
        let catalog = feeder.catalog;
        let mut timelines = Self::discover(feeder, &catalog.select_cluster(history, branch)?).await;
        if let Some(id) = branch {
            let named = timelines.find_by_id(id)?.clone();
            return Ok((timelines, named));
        }
        let is_selected =
            |it: &&BackupTimeline| history.map_or(!it.is_removed, |id| it.history == id);
        let selected = Vec::from_iter(timelines.branches.iter().filter(is_selected));
        let leaves = Vec::from_iter(selected.iter().filter(|it| it.is_leaf()).copied().cloned());
        let is_one_history = selected.iter().all(|it| it.history == selected[0].history);
        match (&leaves[..], &selected[..]) {
            ([only], _) | ([], &[only]) if is_one_history => {
                let only = only.clone();
                return Ok((timelines, only));
            }
            _ => {}
        }

        let ends = if is_one_history { leaves } else { timelines.ends().cloned().collect() };
        let ids = Vec::from_iter(ends.iter().map(|end| &*end.id)).join(", ");
        if ends.len() == 1 && timelines.unreplayable.is_empty() {
            let advice = format!("Branch {ids} contains all that the others have. ");
            bail!(catalog.several_histories_error(&advice));
        }
        timelines.show_comparisons(feeder, &ends).await?;
        let advice =
            "`strongroom key restore --missing` then brings keys and changes over from the others";
        ensure!(
            is_one_history,
            catalog.several_histories_error(&format!(
                "No end has everything: they are the branches {ids}. {advice}. "
            ))
        );
        bail!(
            "the history has forked, and has {} ends: {ids}. Choose one with --branch. {advice}",
            ends.len()
        )
    }

    /// Shows what each of `ends` lacks, and returns the results.
    pub async fn show_comparisons(
        &mut self,
        feeder: &mut BackupFeeder<'_, impl Replayer>,
        ends: &[BackupTimeline],
    ) -> anyhow::Result<Vec<ReplayOutcome>> {
        let mut all = Vec::new();
        self.last_replay = None;
        for end in ends {
            match feeder.restore(end, None, &[]).await {
                Ok(replayed) => {
                    let mut replayed = self.compare_with_ends(feeder, replayed, end, None).await?;
                    replayed.later.problems.append(&mut replayed.problems);
                    replayed.summary_lines().iter().for_each(|line| feeder.observer.show(line));
                    feeder.observer.show("");
                    all.push(replayed);
                }
                Err(error) => {
                    feeder.observer.warn(&format!("branch {} can't be restored: {error:#}", end.id))
                }
            }
        }
        Ok(all)
    }

    /// Adds what each other end has to `replayed`, the last replay of `branch` up to `until`.
    async fn compare_with_ends(
        &self,
        feeder: &mut BackupFeeder<'_, impl Replayer>,
        mut replayed: ReplayOutcome,
        branch: &BackupTimeline,
        until: Option<RestoreLimit>,
    ) -> anyhow::Result<ReplayOutcome> {
        let others =
            self.ends().filter(|it| it.id != branch.id && !self.unreplayable.contains(&it.id));
        for other in others {
            let comparison = match feeder.compare(other).await {
                // Another history can be of a cluster that was initialised again with the same id.
                // The node refuses to compare with that, and then forgets the replay.
                Err(error) if other.history != branch.history => {
                    feeder.restore(branch, until, &[]).await?;
                    TimelineComparison::failed(&other.id, format!("{error:#}"))
                }
                compared => {
                    compared.with_context(|| format!("can't compare with branch {}", other.id))?
                }
            };
            replayed.other_ends.push(comparison);
        }
        Ok(replayed)
    }

    /// Returns a warning if another end contains all that `branch` has.
    fn out_of_date_warning(&self, branch: &BackupTimeline) -> Option<String> {
        let contains = |end: &&BackupTimeline| {
            end.should_contain(branch, branch.last_index()) && !self.unreplayable.contains(&end.id)
        };
        let is_continued = !branch.is_removed && self.ends().all(|end| end.folder != branch.folder);
        let later =
            Vec::from_iter(self.ends().filter(contains).map(|end| format!("--branch {}", end.id)));
        (is_continued && !later.is_empty()).then(|| {
            format!(
                "this history is out of date: another branch contains all that it has, and goes on. If \
                 that one is yours, use {}",
                later.join(" or ")
            )
        })
    }
}

/// Replays up to the restore point that `named` and `until` select, and collects everything that the
/// backup location has beyond that point.
pub async fn replay_to_restore_point(
    feeder: &mut BackupFeeder<'_, impl Replayer>,
    named: Option<&str>,
    until: Option<RestoreLimit>,
) -> anyhow::Result<ReplayOutcome> {
    let catalog = feeder.catalog;
    let (mut timelines, chosen) = VerifiedTimelines::choose(feeder, named).await?;
    let branch = timelines.leading_to(&chosen, until).unwrap_or_else(|| chosen.clone());
    let last = timelines.last_replay.take();
    let replayed = match last.filter(|last| last.branch == branch.id && until.is_none()) {
        Some(replayed) => replayed,
        None => feeder.restore(&branch, until, &[]).await?,
    };
    let is_named = history_and_branch(named).1.is_some();
    if !is_named && until.is_none() && timelines.unreplayable.contains(&branch.id) {
        bail!("{}. A second replay worked: run this again", timelines.notes.join("; "));
    }
    let mut replayed = timelines.compare_with_ends(feeder, replayed, &branch, until).await?;

    replayed.warnings.extend(catalog.notes.iter().chain(&timelines.notes).cloned());
    replayed.warnings.extend(branch.delete_marker_warning());
    let removed = timelines.branches.iter().filter(|it| it.is_removed && it.id != branch.id);
    replayed.warnings.extend(removed.map(|it| {
        format!("the deleted branch {} is not used. It is still behind delete markers", it.id)
    }));
    let is_contained = |history: &str| {
        let mut all = timelines.branches.iter().filter(|it| it.history == history).peekable();
        history == branch.history || (all.peek().is_some() && all.all(|it| !it.is_end()))
    };
    let others = catalog.histories().into_iter().filter(|(id, _)| !is_contained(id));
    replayed.warnings.extend(others.map(|(_, it)| {
        format!(
            "another history is not used, and can have further keys and revocations: {}",
            describe_history(it)
        )
    }));
    replayed.warnings.extend(timelines.out_of_date_warning(&chosen));
    replayed.warnings.iter().for_each(|warning| feeder.observer.warn(warning));
    Ok(replayed)
}

/// Tells the id of a history from that of a timeline, because people may name either.
fn history_and_branch(named: Option<&str>) -> (Option<&str>, Option<&str>) {
    match named {
        Some(id) if id.parse::<HistoryId>().is_ok() => (Some(id), None),
        branch => (None, branch),
    }
}
