//! Draws the cluster histories and timelines of a backup location as a tree.

use crate::timelines::BackupTimeline;

/// Returns the lines of the tree. Each timeline appears below the one that it forked from, or was
/// restored from.
pub fn draw_timeline_tree(timelines: &[BackupTimeline]) -> Vec<String> {
    let mut parents = vec![None; timelines.len()];
    for (child, timeline) in timelines.iter().enumerate() {
        // Headers are untrusted and may form a cycle.
        let is_below = |parent: &usize| {
            std::iter::successors(Some(*parent), |it| parents[*it]).any(|it| it == child)
        };
        parents[child] =
            find_parent_timeline(timelines, timeline).filter(|parent| !is_below(parent));
    }
    let mut lines = Vec::new();
    let below =
        |parent| Vec::from_iter((0..timelines.len()).rev().filter(|it| parents[*it] == parent));
    let mut stack: Vec<_> =
        below(None).into_iter().map(|it| (it, String::new(), String::new())).collect();
    while let Some((position, stem, indent)) = stack.pop() {
        lines.push(
            stem + &timeline_label(
                &timelines[position],
                parents[position].map(|it| &timelines[it]),
            ),
        );
        for (from_last, child) in below(Some(position)).into_iter().enumerate() {
            let (stem, further) =
                if from_last == 0 { ("└─ ", "   ") } else { ("├─ ", "│  ") };
            stack.push((child, format!("{indent}{stem}"), format!("{indent}{further}")));
        }
    }
    lines
}

/// Returns the position of the backup timeline that this one forked from or was restored from, if
/// it is listed.
fn find_parent_timeline(timelines: &[BackupTimeline], timeline: &BackupTimeline) -> Option<usize> {
    let named = |id: &String| {
        timelines.iter().position(|it| it.history == timeline.history && it.id == *id)
    };
    if timeline.id != timeline.folder {
        return named(&timeline.folder);
    }
    let forked = timeline.forks().iter().rev().find_map(|fork| named(&fork.parent));
    forked.or_else(|| timeline.find_restored(timelines)).or_else(|| {
        let origin = timeline.restored_from()?;
        timelines.iter().position(|it| it.history == origin.history)
    })
}

/// Returns a backup timeline's line in the tree: its id, its state and its last log index.
fn timeline_label(timeline: &BackupTimeline, parent: Option<&BackupTimeline>) -> String {
    let mut label = format!("branch {}", timeline.id);
    if parent.is_none_or(|parent| parent.history != timeline.history) {
        label = format!("history {}, {label}", timeline.history);
        if let Some(origin) = timeline.restored_from() {
            label += &format!(", restored at log index {}", origin.index);
        }
    }
    let state = match (timeline.is_removed, timeline.is_end()) {
        (true, _) => "deleted, but behind delete markers up to",
        (false, true) => "ends at",
        (false, false) => "continued after",
    };
    format!("{label}: {state} log index {}", timeline.last_index())
}
