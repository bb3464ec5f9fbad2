//! The long tests: those that need minutes or big programs. Every other test is a quick one.

use crate::{
    prerequisites::Program,
    upgrade::{self, EarlierProgram},
};

/// A group of tests that `cargo xtask test NAME` runs.
pub(crate) struct LongTest {
    pub(crate) name: &'static str,
    /// The beginnings of the tests' names.
    pub(crate) tests: &'static [&'static str],
    /// What they need in addition to the programs of the quick tests.
    pub(crate) needs: &'static [Program],
}

impl LongTest {
    pub(crate) fn earlier_program(&self) -> Option<EarlierProgram> {
        match self.name {
            UPGRADE => Some(upgrade::LATEST),
            UPGRADE_0_9 => Some(upgrade::RELEASE_0_9),
            UPGRADE_0_8 => Some(upgrade::RELEASE_0_8),
            _ => None,
        }
    }
}

/// The long test that needs the programs for arm64.
pub(super) const ARM64: &str = "arm64";
/// The long tests that need the program of an earlier release.
const UPGRADE: &str = "upgrade";
const UPGRADE_0_9: &str = "upgrade-0.9";
const UPGRADE_0_8: &str = "upgrade-0.8";

/// The part of `upgrade` that works with every earlier release.
pub(crate) const ROLLING_UPGRADE: LongTest =
    LongTest { name: UPGRADE, tests: &["upgrades::a_cluster_of_an_earlier"], needs: &[] };

/// `CONTRIBUTING.md` says when to run each. None should take much more than five minutes.
pub(crate) const ALL: &[LongTest] = &[
    LongTest {
        name: "alerts",
        tests: &["alerts::alerts_fire", "alerts::chart::"],
        needs: &[Program::Helm],
    },
    LongTest { name: ARM64, tests: &["arm64::"], needs: &[] },
    LongTest {
        name: "audit",
        tests: &[
            "audit_log::accidents::",
            "audit_log::outages::",
            "audit_log::distance::",
            "audit_log::counterparts::",
            "audit_log::archive::a_restored",
            "audit_log::archive::archived_events",
            "audit_log::proofs::a_rollback",
            "audit_log::retention::a_cluster_below",
            "audit_log::retention::the_space_returns",
            "releases::what_every_release_recorded",
        ],
        needs: &[Program::Go, Program::Python, Program::Rsyslog],
    },
    LongTest { name: "auditors", tests: &["rights::auditors::tools::"], needs: &[Program::Python] },
    LongTest {
        name: "aws-clients",
        tests: &["aws_clients::programs::"],
        needs: &[Program::Python, Program::NodeJs, Program::Sops],
    },
    LongTest {
        name: "backups",
        tests: &[
            "backup_schedule::",
            "killed_steps::",
            "minio::",
            "releases::what_every_release_backed_up",
            "continuous_backup::single_keys::a_key_out_of_every_release",
        ],
        needs: &[Program::Minio],
    },
    LongTest {
        name: "changes",
        tests: &[
            "break_in::intruder::at_length",
            "break_in::journal_limits::",
            "break_in::signed::cosign",
        ],
        needs: &[Program::Cosign],
    },
    LongTest {
        name: "command-line",
        tests: &[
            "command_line::every_command",
            "command_line::hosts::a_disk_waits",
            "command_line::tour::the_commands",
            "command_line::a_development_server",
            "imports::every_kind",
            "tasks::an_approved_change",
        ],
        needs: &[],
    },
    LongTest { name: "conditions", tests: &["rights::conditions::an_allow"], needs: &[] },
    LongTest {
        name: "console",
        tests: &["console::people"],
        needs: &[Program::Python, Program::NodeJs, Program::Chromium],
    },
    LongTest {
        name: "continuous-backup",
        tests: &[
            "continuous_backup::copying::",
            "continuous_backup::damage::",
            "continuous_backup::destroyed_keys::a_node_that",
            "continuous_backup::forks::a_schedule_without",
            "continuous_backup::forks::two_copies",
            "continuous_backup::forks::unreadable",
            "continuous_backup::health::a_drill",
            "continuous_backup::health::an_idle",
            "continuous_backup::health::an_unreadable",
            "continuous_backup::single_keys::days_later",
            "continuous_backup::exposure::versions_from",
            "continuous_backup::holding::a_version_for_two",
            "continuous_backup::restoring::the_replayed",
        ],
        needs: &[],
    },
    LongTest { name: "disks", tests: &["disk_faults::", "disk_reserve::", "damage::"], needs: &[] },
    LongTest { name: "emulator", tests: &["recipes::emulator::"], needs: &[Program::Python] },
    LongTest {
        name: "engines",
        tests: &["recipes::engines::"],
        needs: &[Program::Cosign, Program::Engines, Program::Python],
    },
    LongTest {
        name: "examples",
        tests: &["first_steps::examples::"],
        needs: &[Program::Go, Program::GoSdk, Program::NodeJs, Program::OpenTofu, Program::Python],
    },
    LongTest {
        name: "failover",
        tests: &[
            "barrier_rotation::rotation_racing",
            "key_rotation::",
            "late_member::",
            "leader_kills::",
            "no_quorum::",
            "sites::",
            "partitions::",
            "service_keys::",
        ],
        needs: &[],
    },
    LongTest {
        name: "interoperability",
        tests: &["interoperability::"],
        needs: &[Program::Python],
    },
    LongTest {
        name: "load",
        tests: &["floods::", "hostile_floods::", "hostile_front::", "spread::"],
        needs: &[],
    },
    LongTest { name: "membership", tests: &["membership::", "multi_region::"], needs: &[] },
    LongTest {
        name: "more-clients",
        tests: &["recipes::more_clients::"],
        needs: &[Program::MoreClients, Program::Python],
    },
    LongTest { name: "no-failed-calls", tests: &["no_failed_calls::"], needs: &[] },
    LongTest {
        name: "login",
        tests: &["console::login::"],
        needs: &[Program::Glewlwyd, Program::NodeJs, Program::Chromium, Program::Python],
    },
    LongTest { name: "opentofu", tests: &["opentofu::"], needs: &[Program::OpenTofu] },
    LongTest { name: "outages", tests: &["outages::"], needs: &[] },
    LongTest { name: "proxies", tests: &["proxies::"], needs: &[Program::Proxies] },
    LongTest { name: "releases", tests: &["releases::what_the_other_releases"], needs: &[] },
    LongTest {
        name: "s3",
        tests: &["objects::kills::", "objects::outages::", "objects::programs::"],
        needs: &[Program::Python, Program::Rclone],
    },
    LongTest {
        name: "seal-model",
        tests: &["seal_model::"],
        needs: &[Program::Python, Program::Spin],
    },
    LongTest {
        name: "stores",
        tests: &["continuous_backup::real_stores::"],
        needs: &[Program::Stores],
    },
    LongTest {
        name: "tampering",
        tests: &["disk_tampering::", "imported_material::", "saved_summaries::"],
        needs: &[],
    },
    LongTest {
        name: "time",
        tests: &[
            "clock_ahead::",
            "growth::ten_years",
            "releases::what_every_release_stored_opens_years_later",
            "scheduled_work::",
        ],
        needs: &[],
    },
    LongTest {
        name: "unsealing",
        tests: &[
            "unsealing::cluster_seal::a_mark",
            "unsealing::cluster_seal::before",
            "unsealing::counterparts::",
            "unsealing::kills::",
            "unsealing::unsealers::another_cluster",
            "unsealing::windows::a_rolling",
            "unsealing::windows::a_stolen",
        ],
        needs: &[Program::Unsealers],
    },
    LongTest {
        name: UPGRADE,
        tests: &[
            ROLLING_UPGRADE.tests[0],
            "continuous_backup::earlier_release::",
            "objects::earlier_release::",
            "rights::last_release::",
        ],
        needs: &[],
    },
    LongTest {
        name: UPGRADE_0_9,
        tests: &["upgrades::a_cluster_of_0_9", "rights::iam_upgrade::"],
        needs: &[],
    },
    LongTest {
        name: UPGRADE_0_8,
        tests: &[
            "upgrades::a_cluster_of_0_8",
            "first_steps::a_directory_of_0_8",
            "rights::upgraded::lint_names",
        ],
        needs: &[],
    },
];

pub(crate) fn named(name: &str) -> Option<&'static LongTest> {
    ALL.iter().find(|long| long.name == name)
}

/// A filter of nextest for the tests of these groups.
pub(crate) fn filter<'a>(groups: impl IntoIterator<Item = &'a LongTest>) -> String {
    let tests: Vec<_> = groups.into_iter().flat_map(|long| long.tests).copied().collect();
    if tests.is_empty() { "none()".to_owned() } else { format!("test(/^({})/)", tests.join("|")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_nextest_leaves_out_exactly_the_long_tests() {
        let lines: Vec<_> = ALL
            .iter()
            .flat_map(|long| long.tests)
            .map(|test| format!("  test(/^{test}/)"))
            .collect();
        let wanted = format!("default-filter = \"\"\"not (\n{}\n)\"\"\"\n", lines.join(" |\n"));
        let settings = std::fs::read_to_string(crate::root().join(".config/nextest.toml")).unwrap();
        assert!(settings.contains(&wanted), ".config/nextest.toml needs:\n{wanted}");
    }
}
