//! Tells people what a replay has reached, and what it gives up.

use serde_json::{Value, json};
use strongroom_client::proto::{LostRevocation, LostVersion};

use super::replay::Replayed;
use crate::{output::printable, times::time_text};

/// Nothing in a place proves where its log ends.
pub(super) const CHECK_THE_END: &str = "Whoever can delete in this place can remove its newest files unnoticed. Check that the \
    last time is the one that you expect, and protect the place with Object Lock.";

impl Replayed {
    pub(super) fn lines(&self) -> Vec<String> {
        let point = &self.preview;
        let mut lines = vec![
            format!("from backup:    {}", self.backup),
            format!("restores until: {}", self.end()),
            format!("state hash:     {}", point.state_hash),
            format!(
                "opened by:      {} of {} shares, seal epoch {}",
                point.threshold, point.shares, point.seal_epoch
            ),
        ];
        let versions =
            point.lost_versions.iter().map(|LostVersion { key_id, version }| match version {
                0 => format!("KMIP object {key_id}"),
                _ => format!("key {key_id} version {version}"),
            });
        lines.extend(list(
            "These key versions would be lost, with all data under them:",
            versions,
            point.lost_version_count,
        ));

        let revocations = point.lost_revocations.iter().map(|event| {
            let LostRevocation { sequence, committed_ms, operation, subjects } = event;
            format!(
                "event {sequence}, {}: {operation} {}",
                time_text(*committed_ms),
                subjects.join(", ")
            )
        });
        lines.extend(list(
            "These revocations and other changes would be undone:",
            revocations,
            point.lost_revocation_count,
        ));
        if point.pruned_events > 0 {
            lines.push(format!(
                "{} later events were pruned, so their revocations are not listed.",
                point.pruned_events
            ));
        }
        lines.extend(
            self.later_problems
                .iter()
                .map(|problem| format!("More may be lost than is listed: {problem}")),
        );
        lines.iter().map(|line| printable(line).to_string()).collect()
    }

    /// The point that it has reached.
    pub(super) fn end(&self) -> String {
        let point = &self.preview;
        format!(
            "{}, event {}, log index {}",
            time_text(point.time_ms),
            point.audit_size.saturating_sub(1),
            point.index
        )
    }

    /// Why it has less than was asked for, if it has.
    pub(super) fn shortfall(&self) -> Option<String> {
        let problems = self.problems.join("; ");
        (!problems.is_empty()).then(|| {
            format!("{}. A restore can go only until {}", printable(&problems), self.end())
        })
    }

    pub(super) fn json(&self) -> Value {
        let point = &self.preview;
        let versions = point
            .lost_versions
            .iter()
            .map(|lost| json!({ "key_id": lost.key_id, "version": lost.version }));
        let revocations = point.lost_revocations.iter().map(|event| {
            json!({
                "sequence": event.sequence,
                "committed_ms": event.committed_ms,
                "operation": event.operation,
                "subjects": event.subjects,
            })
        });
        json!({
            "backup": self.backup,
            "index": point.index,
            "time_ms": point.time_ms,
            "audit_size": point.audit_size,
            "state_hash": point.state_hash,
            "seal_epoch": point.seal_epoch,
            "lost_versions": versions.collect::<Value>(),
            "lost_version_count": point.lost_version_count,
            "lost_revocations": revocations.collect::<Value>(),
            "lost_revocation_count": point.lost_revocation_count,
            "pruned_events": point.pruned_events,
            "later_problems": self.later_problems,
        })
    }
}

fn list(title: &str, items: impl ExactSizeIterator<Item = String>, count: u64) -> Vec<String> {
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
