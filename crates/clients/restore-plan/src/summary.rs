//! Describes which point a replay has reached, and what a restore to that point would lose.

use serde_json::{Value, json};
use strongroom_admin_workflows::{
    units::time_text,
    v1::{LostRevocation, LostVersion},
};
use strongroom_base::text::printable;

use crate::replay::{ReplayOutcome, TimelineComparison};

impl ReplayOutcome {
    /// Formats the point that a restore would reach, and the key versions and revocations that it
    /// would lose.
    pub fn summary_lines(&self) -> Vec<String> {
        let point = &self.preview;
        let mut lines = Vec::new();
        if !self.other_ends.is_empty() {
            lines.push(format!("branch:         {}", self.branch));
        }
        lines.extend([
            format!("from backup:    {}", self.backup),
            format!("restores until: {}", self.describe_point()),
            format!("state hash:     {}", point.state_hash),
            format!(
                "opened by:      {} of {} shares, seal epoch {}",
                point.threshold, point.shares, point.seal_epoch
            ),
        ]);
        let titles = [
            "These key versions would be lost, with all data under them:",
            "These revocations and other changes would be undone:",
        ];
        lines.extend(self.later.lines(titles.map(str::to_owned)));
        for other in &self.other_ends {
            lines.extend(other.lines_lacking_in(&format!("Branch {}", self.branch)));
        }
        lines.iter().map(|line| printable(line)).collect()
    }

    /// Describes the point that the replay reached: its time, audit event and log index.
    pub fn describe_point(&self) -> String {
        let point = &self.preview;
        format!(
            "{}, event {}, log index {}",
            time_text(point.time_ms),
            point.audit_size.saturating_sub(1),
            point.index
        )
    }

    /// Explains why the replay stopped short of the requested point, if it did.
    pub fn shortfall(&self) -> Option<String> {
        let problems = self.problems.join("; ");
        (!problems.is_empty())
            .then(|| format!("{problems}. A restore can go only until {}", self.describe_point()))
    }

    /// Returns the point that a restore would reach and what it would lose, as JSON output.
    pub fn to_json(&self) -> Value {
        let point = &self.preview;
        let others =
            self.other_ends.iter().map(|it| it.add_to_json(json!({ "branch": it.branch })));
        let shown = json!({
            "backup": self.backup,
            "index": point.index,
            "time_ms": point.time_ms,
            "audit_size": point.audit_size,
            "state_hash": point.state_hash,
            "seal_epoch": point.seal_epoch,
            "branch": self.branch,
            "other_ends": others.collect::<Value>(),
            "warnings": self.warnings,
        });
        self.later.add_to_json(shown)
    }
}

impl TimelineComparison {
    /// Formats what `who` lacks of this timeline.
    pub fn lines_lacking_in(&self, who: &str) -> Vec<String> {
        let lacks = |what| format!("{who} lacks {what} of branch {}", self.branch);
        let titles = ["these key versions", "these revocations and other changes"];
        let lines = self.lines(titles.map(|it| lacks(it) + ":"));
        if lines.is_empty() {
            vec![String::new(), lacks("no key version and no change") + "."]
        } else {
            lines
        }
    }

    /// Formats the losses. `titles` are the headings for key versions and for changes.
    pub fn lines(&self, titles: [String; 2]) -> Vec<String> {
        let losses = &self.losses;
        let versions =
            losses.lost_versions.iter().map(|LostVersion { key_id, version, .. }| match version {
                0 => format!("KMIP object {key_id}"),
                _ => format!("key {key_id} version {version}"),
            });
        let changes = losses.lost_revocations.iter().map(|event| {
            let LostRevocation { sequence, committed_ms, operation, subjects, .. } = event;
            let (time, subjects) = (time_text(*committed_ms), subjects.join(", "));
            let by = self.author(event).map(|author| format!(", by {author}")).unwrap_or_default();
            format!(
                "event {sequence}, {time}: {}{by}",
                format!("{operation} {subjects}").trim_end()
            )
        });
        let mut lines = titled_list(&titles[0], versions, losses.lost_version_count);
        lines.extend(titled_list(&titles[1], changes, losses.lost_revocation_count));
        let settings = &losses.lost_settings;
        lines.extend(titled_list(
            "Among them are these, which need no share to read:",
            settings.iter().cloned(),
            settings.len() as u64,
        ));
        if losses.pruned_events > 0 {
            lines.push(format!(
                "{} later events were pruned, so their revocations are not listed.",
                losses.pruned_events
            ));
        }
        lines.extend(
            self.problems.iter().map(|it| format!("More may be lost than is listed: {it}")),
        );
        lines
    }

    /// Returns who made a change: the name in the journal, or else the id in the public part of the log.
    fn author(&self, event: &LostRevocation) -> Option<String> {
        let named = self.changes.as_ref().and_then(|changes| changes.author_of(&event.attempt_id));
        named.or_else(|| Some(event.principal_id.clone()).filter(|id| !id.is_empty()))
    }

    /// Adds the key versions, changes and settings to a JSON object.
    pub fn add_to_json(&self, mut shown: Value) -> Value {
        let losses = &self.losses;
        let version = |it: &LostVersion| json!({ "key_id": it.key_id, "version": it.version });
        let revocations = losses.lost_revocations.iter().map(|event| {
            json!({
                "sequence": event.sequence,
                "committed_ms": event.committed_ms,
                "operation": event.operation,
                "subjects": event.subjects,
                "author": self.author(event),
            })
        });
        shown["lost_versions"] = losses.lost_versions.iter().map(version).collect();
        shown["lost_version_count"] = losses.lost_version_count.into();
        shown["lost_revocations"] = revocations.collect();
        shown["lost_revocation_count"] = losses.lost_revocation_count.into();
        shown["pruned_events"] = losses.pruned_events.into();
        shown["lost_settings"] = losses.lost_settings.as_slice().into();
        shown["later_problems"] = self.problems.as_slice().into();
        shown
    }
}

/// Formats a heading with its indented items, and "and N more" if `count` is greater. Returns
/// nothing if `count` is 0.
fn titled_list(
    title: &str,
    items: impl ExactSizeIterator<Item = String>,
    count: u64,
) -> Vec<String> {
    if count == 0 {
        return Vec::new();
    }
    let more = count.saturating_sub(items.len() as u64);
    let items = items.chain((more > 0).then(|| format!("and {more} more")));
    [String::new(), title.to_owned()]
        .into_iter()
        .chain(items.map(|item| format!("  {item}")))
        .collect()
}
