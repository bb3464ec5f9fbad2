//! A node's warnings: everything that is failing in the background or is about to expire.
//!
//! `strongroom status`, `/status`, the console and the metric `strongroom_warning` all show this
//! one list. It needs no login, so a warning names no key, user or backup location, but says where
//! to find them.

use std::time::Instant;

use strongroom_base::limits;
use strongroom_model::{BackupProgress, ExtraBackupReason, leap_advice, utc_date};
use strongroom_net::expiry_warning;
use strongroom_node::{
    cluster::setup::LocationAccess,
    core::NodeCore,
    monitoring::{
        sample::BackupSample,
        speed::Slowness,
        warnings::{Kind, OperatorWarning},
    },
};

pub use crate::diagnose;

/// The expiries that background jobs report: the kind of warning, what expires, and the advice.
const EXPIRY_WARNINGS: [(Kind, &str, &str); 6] = [
    (
        Kind::CertificateExpiry,
        "the certificate of the KMIP listener",
        "replace the file of kmip.certificate",
    ),
    (
        Kind::FeedCertificateExpiry,
        "the client certificate of a feed",
        "give it a new one with `strongroom audit feed update`",
    ),
    (
        Kind::KmipCertificateExpiry,
        "the certificate of a KMIP client",
        "kmip-clients.json in the data directory says which; renew it with `strongroom kmip create-client --renew`",
    ),
    (
        Kind::MaterialExpiry,
        "imported key material",
        "the console's overview lists it; import it again with a later date",
    ),
    (
        Kind::OperatorCertificateExpiry,
        "an operator's certificate",
        "renew it (`strongroom --profile operator tls operator --renew --dir DIR-OF-THE-CA`), then run \
         `strongroom --profile operator status`. If nobody needs it, revoke it: see `strongroom certificate list`",
    ),
    (
        Kind::TokenExpiry,
        "a token that was created for more than a month",
        "see `strongroom token list`; replace it, and revoke it",
    ),
];

/// Returns this node's current warnings, sorted by kind.
#[must_use]
pub fn collect(core: &NodeCore) -> Vec<OperatorWarning> {
    let (reported, now) = (&core.monitoring.warnings, core.clock.now());
    let mut all = reported.failures(Instant::now());
    for (kind, what, advice) in EXPIRY_WARNINGS {
        let notice = reported.expiry(kind).and_then(|at| expiry_warning(what, at, now));
        all.extend(notice.map(|notice| OperatorWarning::new(kind, notice, advice)));
    }
    let sample = core.monitoring.sample();
    all.extend(destruction_warnings(sample.backups));
    let of_store = sample.backups.store_ca_expires;
    let of_store = of_store.and_then(|at| expiry_warning("the CA of the backup location", at, now));
    let of_region = sample.region_ca_expires;
    let of_region = of_region.and_then(|at| expiry_warning("the CA of another region", at, now));
    for notice in
        core.cluster.certificates.expiry_warnings().into_iter().chain(of_store).chain(of_region)
    {
        all.push(OperatorWarning::without_advice(Kind::CertificateExpiry, notice));
    }
    if let Some(ms) = sample.audit.full_in_ms.filter(|ms| *ms < limits::EXPIRY_NOTICE_MS) {
        let when = strongroom_base::text::span_text(ms);
        all.push(OperatorWarning::new(
            Kind::DiskFilling,
            format!("at the present rate of audit events, the disk is full in {when}"),
            "see `strongroom audit retention show`",
        ));
    }
    all.extend(machine_warnings(core));
    all.extend(clock_warnings(core));
    all.extend(backup_location_warnings(&core.replica.backups.progress()));
    // An approver checks the status right after rejecting, so don't wait for the next sample.
    if sample.is_approval_share_used_up
        && crate::samples::is_approval_share_used_up(core) == Some(true)
    {
        all.push(OperatorWarning::new(
            Kind::PendingChanges,
            "somebody has used up their share of the changes that wait for a second person, so their \
             further changes are refused",
            "see `strongroom approval list`, and reject unwanted ones with `strongroom approval reject \
             --author WHO`",
        ));
    }
    all.extend(crate::rekey::keyring_warning(core));
    if let Some(message) = strongroom_node::cluster::leadership::upgrade_halt(core) {
        all.push(OperatorWarning::without_advice(Kind::ClusterVersion, message));
    }
    all.extend(strongroom_node::seal::custody::warnings(core));
    for (kind, holds, problem, advice) in
        node_conditions(core).into_iter().chain(storage_conditions(core))
    {
        all.extend(holds.then(|| OperatorWarning::new(kind, problem, advice)));
    }
    all.sort_by_key(|warning| warning.kind);
    all
}

/// Returns warnings about clocks that have leapt, and about a certificate from the future.
fn clock_warnings(core: &NodeCore) -> Vec<OperatorWarning> {
    let (time, mut all) = (core.cluster.time.read(), Vec::new());
    let effect = if time.is_leap_pending {
        Some("have leapt ahead, so no session, expiring token or deletion can begin")
    } else {
        time.are_clocks_behind()
            .then_some("have gone back, and cluster time does not slow down yet")
    };
    if let Some((effect, median)) = effect.zip(time.median) {
        let problem = format!("the nodes' clocks {effect}");
        all.push(OperatorWarning::new(Kind::ClockLeap, problem, leap_advice(median)));
    }
    if let Some(start) = strongroom_node::membership::certificates::future_start(core) {
        let day = utc_date(start);
        all.push(OperatorWarning::new(
            Kind::CertificateEarly,
            format!("its certificate is not valid before {day}, so callers and members refuse it"),
            "correct the clock, or renew the certificate (docs/reference/configuration.md)",
        ));
    }
    all
}

/// Returns warnings about the addresses, speed and settings of this node and the other members.
fn machine_warnings(core: &NodeCore) -> Vec<OperatorWarning> {
    let mut all = Vec::new();
    let starved = diagnose::slow_members(core).into_iter();
    let starved: Vec<_> = starved
        .filter_map(|(node, it)| matches!(it, Slowness::Processor(_)).then_some(node))
        .collect();
    for (node, address) in core.cluster.reports.unreachable(&core.cluster.peers) {
        if !starved.contains(&node) && !starved.contains(&core.node) {
            all.push(OperatorWarning::new(
                Kind::MemberUnreachable,
                format!("node {node} is running, but unreachable at {address}"),
                "correct its node.address and listen.peer, or the firewall",
            ));
        }
    }
    for (node, report) in diagnose::measured_links(core) {
        all.extend(report.round_trips.warning(node, core.config.raft.times()));
    }
    if let Some(slowness) = diagnose::own_slowness(core) {
        let kind = match slowness {
            Slowness::Processor(_) => Kind::SlowProcessor,
            Slowness::Disk(_) | Slowness::HungDisk(_) => Kind::SlowDisk,
        };
        all.push(OperatorWarning::new(kind, format!("it {slowness}"), slowness.advice()));
    }
    if let Some(host) = strongroom_node::membership::certificates::missing_host(core) {
        all.push(OperatorWarning::new(
            Kind::CertificateName,
            format!(
                "its certificate is not for {host}, so AWS clients and browsers refuse it there"
            ),
            "renew it for that host (docs/operations/members.md), or set node.client_address to the name that \
             callers use",
        ));
    }
    match core.cluster.setup.location_access() {
        LocationAccess::Usable => {}
        LocationAccess::Hung => all.push(OperatorWarning::new(
            Kind::BackupDirectory,
            "the directory of the backups or of the audit archive hangs",
            "check the network share and its server",
        )),
        LocationAccess::Lacking | LocationAccess::Forbidden => all.push(OperatorWarning::new(
            Kind::BackupDirectory,
            "it can't write to the backup location or to the audit archive",
            "allow it in [backup] or [audit], and mount the directory that has the cluster's files for \
             writing",
        )),
    }
    all.extend(strongroom_node::cluster::settings::warnings(core));
    all
}

/// Returns warnings about deleted key material that can't be recorded as destroyed, or is late.
fn destruction_warnings(backups: BackupSample) -> Vec<OperatorWarning> {
    let fault = backups.destruction_obstacle.filter(|obstacle| obstacle.is_fault());
    let blocked = fault.map(|obstacle| {
        OperatorWarning::new(
            Kind::DestructionBlocked,
            format!("deleted keys don't count as destroyed, because {}", obstacle.description()),
            "see `strongroom backup schedule show`",
        )
    });
    let postponed = backups.is_destruction_postponed.then(|| {
        OperatorWarning::new(
            Kind::DestructionPostponed,
            "a deleted key stays in the backups beyond its announced day",
            "see `strongroom key list --deleted`, and tell its owner",
        )
    });
    blocked.into_iter().chain(postponed).collect()
}

/// Returns warnings about what the leader has found in the backup location.
fn backup_location_warnings(progress: &BackupProgress) -> Vec<OperatorWarning> {
    const SHOW_SCHEDULE: &str = "see `strongroom backup schedule show`";
    let mut all = Vec::new();
    if let Some(problem) = continuous_backup_problem(progress) {
        all.push(OperatorWarning::new(Kind::BackupLog, problem, SHOW_SCHEDULE));
    }
    if progress.timelines.has_unacknowledged_fork {
        let problem = "the backups have forked: this cluster's disks were rolled back, or a copy of them \
                       has run. It may lack keys and revocations";
        all.push(OperatorWarning::new(Kind::BackupForked, problem, SHOW_SCHEDULE));
    }
    let findings = &progress.findings;
    if !findings.other_writer.is_empty() {
        let problem = format!(
            "another cluster writes the branch {} in the backup location, so no restore has \
             everything",
            findings.other_writer
        );
        let advice =
            "stop it or give it another location, and run `strongroom backup acknowledge-fork`";
        all.push(OperatorWarning::new(Kind::BackupOtherWriter, problem, advice));
    }
    if findings.vanished_restore_points > 0 {
        let problem = format!(
            "restore points have disappeared from the backup location before their time ({})",
            findings.vanished_restore_points
        );
        let advice = "find out who deleted them, and run `strongroom backup acknowledge-loss`";
        all.push(OperatorWarning::new(Kind::BackupVanished, problem, advice));
    }
    if !progress.is_copying_log() && (progress.unreachable || progress.has_gap()) {
        let problem = "the newest scheduled backup is missing or can't be read";
        all.push(OperatorWarning::new(Kind::BackupFailing, problem, SHOW_SCHEDULE));
    }
    all
}

/// Says whether continuous backup fails, has a gap, or awaits its first backup.
fn continuous_backup_problem(progress: &BackupProgress) -> Option<String> {
    if !progress.is_copying_log() {
        return None;
    }
    let problem = match progress.extra_backup {
        _ if progress.failing => "the log can't be copied",
        _ if progress.unreachable => "the backup location with the copied log can't be read",
        Some(ExtraBackupReason::Gap) => "the copied log has a gap until the next full backup",
        Some(ExtraBackupReason::First) => "the copied log waits for its first backup",
        Some(ExtraBackupReason::LongLog) | None => return None,
    };
    let effect =
        if progress.holds_new_material() { ", so new key material is refused" } else { "" };
    Some(format!("{problem}{effect}"))
}

/// A condition that causes a warning for as long as it holds: the kind, whether it holds now, the
/// problem and the advice.
type WarningCondition = (Kind, bool, &'static str, &'static str);

/// Returns the conditions of this node and of the cluster as a whole.
fn node_conditions(core: &NodeCore) -> [WarningCondition; 7] {
    [
        (
            Kind::ChangeJournal,
            core.commit.journal.is_exceeded(),
            "somebody has used up their share of the journal, so their changes are only counted",
            "see `strongroom changes --since 1h`",
        ),
        (
            Kind::Migration,
            core.lifecycle
                .serving_cluster()
                .is_ok_and(|cluster| cluster.migration.holds_anything()),
            "the upgrade changes the effect of some policies or feeds, and whatever would give more \
             access is held back",
            "an administrator must run `strongroom cluster migration`",
        ),
        (
            Kind::Traces,
            strongroom_traces::last_export_failed(),
            "spans can't be sent to traces.endpoint",
            "check that the collector runs there, and traces.ca",
        ),
        (
            Kind::CertificateFilesRefused,
            core.cluster.certificates.last_reload_failed(),
            "it can't use its new certificate files, and keeps the old ones",
            "`strongroom doctor --config FILE` on its machine checks them. They must be valid now, \
             and tls.ca must have the CA of its certificate",
        ),
        (
            Kind::DiskUnmeasured,
            core.replica.disk.is_unmeasured(),
            "it can't read the free space of its disk",
            "check that data_dir still exists, and is mounted",
        ),
        (
            Kind::Removed,
            core.cluster.reports.was_removed(),
            "this node was removed from its cluster, and takes no shares any more",
            "stop it, and delete its data directory",
        ),
        (
            Kind::SnapshotFiles,
            core.monitoring.sample().manifest_bytes > limits::SNAPSHOT_MANIFEST_BYTES_MAX / 2,
            "its state has more than half the files that a backup or a new member can take",
            "see docs/operations/health-checks.md",
        ),
    ]
}

/// Returns the conditions of the audit log and of the backups.
fn storage_conditions(core: &NodeCore) -> [WarningCondition; 10] {
    let (backups, audit) = (core.monitoring.sample().backups, core.monitoring.sample().audit);
    [
        (
            Kind::AuditArchive,
            audit.archive_fails && !audit.is_forked,
            "audit events can't be archived",
            "see `strongroom audit retention show`",
        ),
        (
            Kind::AuditFeed,
            audit.feed_fails,
            "a feed gets no audit events",
            "see `strongroom audit feed list`",
        ),
        (
            Kind::AuditForked,
            audit.is_forked,
            "the archive contradicts the audit log, so the cluster was rolled back",
            "see docs/security/audit-log.md",
        ),
        (
            Kind::AuditRetention,
            audit.is_paused,
            "retention or archive of the audit log were paused by the restore",
            "see `strongroom audit retention show`",
        ),
        (
            Kind::BackupFailing,
            backups.failures > 0,
            "scheduled backups fail",
            "see `strongroom backup schedule show`",
        ),
        (
            Kind::BackupFailing,
            backups.is_paused,
            "scheduled backups were paused by the restore",
            "set the schedule again",
        ),
        (
            Kind::BackupsRequired,
            // An operator checks the status right after deciding, so don't wait for the next sample.
            backups.blocks_new_keys
                && strongroom_jobs::backup::sample_schedule(core)
                    .is_some_and(|it| it.blocks_new_keys),
            "no key can be created, imported or rotated without backups",
            "run `strongroom backup schedule set LOCATION`, or `strongroom doctor accept backups \
             --reason TEXT`",
        ),
        (
            Kind::BackupNeedsEarlierShares,
            // Read the seal epoch afresh, not from the sample: share holders check the status right
            // after the last share of a rekey.
            backups.saved_seal_epoch.is_some_and(|saved| {
                saved < strongroom_jobs::backup::seal_epoch_of_last_rekey(core)
            }),
            "no backup opens with the present shares",
            "keep the earlier shares and backups, and run `strongroom backup create FILE` unless a \
             schedule does it",
        ),
        (
            Kind::BackupsNotDeleted,
            backups.keeps_too_many,
            "old backups can't be deleted",
            "see `strongroom backup schedule show`",
        ),
        (
            Kind::Erasure,
            backups.is_unerased,
            "the newest backup may still have deleted key material",
            "see `strongroom backup schedule show`",
        ),
    ]
}
