//! The overview's "Needs attention" list: one line for each cause that needs somebody's action.

use std::collections::BTreeMap;

use strongroom_admin_workflows::names::Aliases;
use strongroom_operations::Operation;
use strongroom_wire::v1::{
    DiagnoseResponse, GetBackupScheduleResponse, GetOverviewResponse, Member, NodeState,
    PendingChange, Risk, Warning,
};

use crate::{pages::cluster::decisions, text};

/// The checks of `doctor` whose findings the list already shows in its own words, with links.
const CHECKS_SHOWN_ELSEWHERE: [&str; 4] = ["seal", "members", "backups", "new keys"];
/// The kind of warning that says that backups fail.
const BACKUP_FAILING: &str = "backup_failing";
const CLUSTER_PAGE: &str = "/console/cluster";

/// One entry in the overview's "Needs attention" list.
pub(super) struct AttentionItem {
    /// The sentence that says what needs attention, such as that a node is down.
    pub(super) text: String,
    /// The link to the page with the details.
    pub(super) link: String,
    /// Whether the problem is shown as urgent, as a sealed node or a failed backup is.
    pub(super) is_urgent: bool,
}

impl AttentionItem {
    fn urgent(link: &str, text: impl Into<String>) -> Self {
        Self { text: text.into(), link: link.to_owned(), is_urgent: true }
    }

    fn soon(link: &str, text: impl Into<String>) -> Self {
        Self { is_urgent: false, ..Self::urgent(link, text) }
    }
}

/// What the overview has read about the cluster. Whatever the visitor may not see is empty.
pub(super) struct ClusterFacts<'a> {
    pub(super) members: &'a [Member],
    pub(super) backups: Option<&'a GetBackupScheduleResponse>,
    /// The node's sentence about keys that are in no backup.
    pub(super) unbacked_keys: &'a str,
    pub(super) changes: &'a [PendingChange],
    /// The visitor's ARN.
    pub(super) own_arn: &'a str,
    /// The indexes of the shares that nobody has ever entered.
    pub(super) unentered_shares: &'a [u32],
    pub(super) overview: &'a GetOverviewResponse,
    pub(super) aliases: &'a Aliases,
    pub(super) diagnosis: &'a DiagnoseResponse,
    /// The checklist's verdict on a recovery from a compromise, unless that is complete.
    pub(super) open_recovery: Option<Risk>,
}

impl ClusterFacts<'_> {
    /// Returns what is wrong with nodes, backups and shares.
    pub(super) fn cluster_problems(&self) -> Vec<AttentionItem> {
        let mut items = self.node_problems();
        if let Some(recovery) = &self.open_recovery {
            let text = format!("Checklist: {}.", recovery.message);
            items.push(AttentionItem::urgent("/console/checklist", text));
        }
        items.extend(self.backup_problem());
        let has_failures =
            self.backups.and_then(|it| it.backups.as_ref()).is_some_and(|it| it.failures > 0);
        items.extend(self.warnings(|warning| !(has_failures && warning.kind == BACKUP_FAILING)));
        if !self.unentered_shares.is_empty() {
            let names = Vec::from_iter(self.unentered_shares.iter().map(ToString::to_string));
            let text = format!("Nobody has ever entered these shares: {}.", names.join(", "));
            items.push(AttentionItem::soon("/console/ceremony", text));
        }
        items.extend(self.findings());
        items
    }

    /// Returns the warnings that also matter on a development server, because they block calls.
    pub(super) fn open_decisions(&self) -> Vec<AttentionItem> {
        self.warnings(|warning| {
            [decisions::CLOCK_LEAP, decisions::MIGRATION].contains(&warning.kind.as_str())
        })
    }

    /// Returns one line for each wanted warning, with the nodes that have it.
    fn warnings(&self, is_wanted: impl Fn(&Warning) -> bool) -> Vec<AttentionItem> {
        let mut warnings = BTreeMap::<&str, Vec<&str>>::new();
        for member in self.members {
            for warning in member.warnings.iter().filter(|warning| is_wanted(warning)) {
                warnings.entry(&warning.message).or_default().push(&member.name);
            }
        }
        let item = |(message, names): (&str, Vec<&str>)| {
            AttentionItem::urgent(CLUSTER_PAGE, format!("{}: {message}.", names.join(", ")))
        };
        warnings.into_iter().map(item).collect()
    }

    fn node_problems(&self) -> Vec<AttentionItem> {
        let mut items = Vec::new();
        for member in self.members {
            let name = &member.name;
            match member.state() {
                NodeState::Unsealed => {}
                NodeState::Unspecified => {
                    items.push(AttentionItem::urgent(CLUSTER_PAGE, format!("{name} is down.")));
                }
                state => {
                    let text = format!("{name} is {}.", text::node_state(state).to_lowercase());
                    items.push(AttentionItem::urgent("/console/ceremony", text));
                }
            }
        }
        items
    }

    /// Returns one line about backups. Keys that are in no backup follow from any other problem.
    fn backup_problem(&self) -> Option<AttentionItem> {
        let cause = self.backups.and_then(|found| {
            let Some(schedule) = &found.schedule else {
                return Some("The cluster creates no backups.".to_owned());
            };
            let backups = found.backups.clone().unwrap_or_default();
            if backups.failures > 0 {
                let failed = text::plural(backups.failures.into(), "backup");
                return Some(format!("{failed} failed in a row."));
            }
            let late_ms = backups.last_ms + u64::from(schedule.every_hours) * 2 * 3_600_000;
            (backups.last_ms != 0 && late_ms < self.overview.cluster_time_ms)
                .then(|| format!("The latest backup is of {}.", text::time(backups.last_ms)))
        });
        match (cause, self.unbacked_keys) {
            (None, "") => None,
            (None, keys) => Some(AttentionItem::soon(CLUSTER_PAGE, format!("{keys}."))),
            (Some(cause), "") => Some(AttentionItem::urgent(CLUSTER_PAGE, cause)),
            (Some(cause), keys) => {
                Some(AttentionItem::urgent(CLUSTER_PAGE, format!("{cause} {keys}.")))
            }
        }
    }

    /// Returns the findings of `doctor` that no other line shows.
    fn findings(&self) -> Vec<AttentionItem> {
        let warnings = Vec::from_iter(self.members.iter().flat_map(|member| &member.warnings));
        let mut by_cause = BTreeMap::<_, Vec<&str>>::new();
        for node in self.diagnosis.others.iter().chain([self.diagnosis]) {
            for it in &node.findings {
                let is_shown = CHECKS_SHOWN_ELSEWHERE.contains(&it.check.as_str())
                    || warnings.iter().any(|warning| warning.message.contains(&it.message));
                if !is_shown && !it.advice.is_empty() {
                    let cause = [&it.check, &it.message, &it.advice];
                    by_cause.entry(cause).or_default().push(&node.node_name);
                }
            }
        }
        let item = |([check, message, advice], nodes): ([&String; 3], Vec<&str>)| {
            let text = format!("{}, {check} ({message}): {advice}.", nodes.join(", "));
            AttentionItem::soon(CLUSTER_PAGE, text)
        };
        by_cause.into_iter().map(item).collect()
    }

    /// Returns the approvals that wait for somebody, and the deletions that can still be cancelled.
    pub(super) fn requests_for_people(&self) -> Vec<AttentionItem> {
        let (waiting, approved): (Vec<_>, Vec<_>) =
            self.changes.iter().partition(|it| it.approved_by.is_empty());
        let approvals = [
            match waiting.len() {
                0 => None,
                1 => Some("1 change waits for a second person.".to_owned()),
                count => Some(format!("{count} changes wait for a second person.")),
            },
            (approved.iter().any(|it| it.requested_by == self.own_arn))
                .then(|| "Your change is approved: complete it.".to_owned()),
            (approved.iter().any(|it| it.operation == Operation::KmipDestroy.name())).then(|| {
                "The deletion of a KMIP object is approved: an administrator must complete it."
                    .to_owned()
            }),
        ];
        let approvals = approvals.into_iter().flatten();
        let mut items =
            Vec::from_iter(approvals.map(|text| AttentionItem::soon("/console/approvals", text)));
        for deletion in &self.overview.deletions {
            let id = &deletion.key_id;
            let (what, name, page) = match (deletion.is_kmip_object, deletion.material_only) {
                (true, _) => ("KMIP object", id.clone(), "kmip"),
                (false, true) => ("Imported material of key", self.aliases.label(id), id.as_str()),
                (false, false) => ("Key", self.aliases.label(id), id.as_str()),
            };
            let text = format!("{what} {name} will be deleted on {}.", text::time(deletion.due_ms));
            items.push(AttentionItem::soon(&format!("/console/keys/{page}"), text));
        }
        items
    }
}

#[cfg(test)]
mod tests {
    use strongroom_wire::v1::{BackupSchedule, ScheduledBackups};

    use super::*;

    const NOW_MS: u64 = 1_000 * 86_400_000;

    fn member(name: &str, state: NodeState, warnings: &[(&str, &str)]) -> Member {
        let warning = |(kind, message): &(&str, &str)| Warning {
            kind: (*kind).to_owned(),
            message: (*message).to_owned(),
        };
        let warnings = warnings.iter().map(warning).collect();
        Member { name: name.to_owned(), state: state.into(), warnings, ..Member::default() }
    }

    fn backups(last_ms: u64, failures: u32) -> GetBackupScheduleResponse {
        GetBackupScheduleResponse {
            schedule: Some(BackupSchedule { every_hours: 24, ..Default::default() }),
            backups: Some(ScheduledBackups { last_ms, failures, ..Default::default() }),
            ..Default::default()
        }
    }

    fn lines(members: &[Member], backups: &GetBackupScheduleResponse, keys: &str) -> Vec<String> {
        lines_during_recovery(members, backups, keys, None)
    }

    fn lines_during_recovery(
        members: &[Member],
        backups: &GetBackupScheduleResponse,
        keys: &str,
        open_recovery: Option<Risk>,
    ) -> Vec<String> {
        let facts = ClusterFacts {
            members,
            backups: Some(backups),
            unbacked_keys: keys,
            changes: &[],
            own_arn: "",
            unentered_shares: &[],
            overview: &GetOverviewResponse { cluster_time_ms: NOW_MS, ..Default::default() },
            aliases: &Aliases::default(),
            diagnosis: &DiagnoseResponse::default(),
            open_recovery,
        };
        facts.cluster_problems().into_iter().map(|item| item.text).collect()
    }

    #[test]
    fn only_what_needs_a_person_is_shown() {
        let well = [member("a", NodeState::Unsealed, &[])];
        assert_eq!(lines(&well, &backups(NOW_MS, 0), ""), [""; 0]);
        let sealed =
            [member("b", NodeState::Sealed, &[]), member("c", NodeState::Unspecified, &[])];
        assert_eq!(lines(&sealed, &backups(NOW_MS, 0), ""), ["b is sealed.", "c is down."]);
        assert_eq!(lines(&well, &backups(NOW_MS - 3 * 86_400_000, 0), "").len(), 1);
        assert_eq!(lines(&well, &GetBackupScheduleResponse::default(), "").len(), 1);
    }

    #[test]
    fn an_unfinished_recovery_is_one_line() {
        let recovery = Risk { message: "3 steps are left".to_owned(), ..Default::default() };
        let lines = lines_during_recovery(&[], &backups(NOW_MS, 0), "", Some(recovery));
        assert_eq!(lines, ["Checklist: 3 steps are left."]);
    }

    #[test]
    fn one_cause_is_one_line() {
        let failing = (BACKUP_FAILING, "scheduled backups fail");
        let members = [
            member("a", NodeState::Unsealed, &[failing, ("disk_filling", "full in 3 days")]),
            member("b", NodeState::Unsealed, &[failing, ("disk_filling", "full in 3 days")]),
        ];
        assert_eq!(
            lines(&members, &backups(NOW_MS, 2), "2 keys are in no backup"),
            ["2 backups failed in a row. 2 keys are in no backup.", "a, b: full in 3 days."]
        );
    }
}
