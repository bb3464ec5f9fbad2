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
    let mut warnings = reported.failures(Instant::now());
    let mut warn = |kind, message: String| warnings.push(OperatorWarning { kind, message });
    for (kind, what, advice) in EXPIRY_WARNINGS {
        let at = reported.expiry(kind);
        if let Some(notice) = at.and_then(|at| expiry_warning(what, at, now)) {
            warn(kind, format!("{notice}: {advice}"));
        }
    }
    let sample = core.monitoring.sample();
    let of_store = sample.backups.store_ca_expires;
    let of_store =
        of_store.and_then(|at| expiry_warning("the CA of the store for backups", at, now));
    let of_region = sample.region_ca_expires;
    let of_region = of_region.and_then(|at| expiry_warning("the CA of another region", at, now));
    for notice in
        core.cluster.certificates.expiry_warnings().into_iter().chain(of_store).chain(of_region)
    {
        warn(Kind::CertificateExpiry, notice);
    }
    if let Some(ms) = sample.audit.full_in_ms.filter(|ms| *ms < limits::EXPIRY_NOTICE_MS) {
        let when = strongroom_base::text::span_text(ms);
        let advice = "see `strongroom audit retention show`";
        warn(
            Kind::DiskFilling,
            format!("at the present rate of audit events, the disk is full in {when}: {advice}"),
        );
    }
    for (kind, message) in machine_warnings(core).into_iter().chain(clock_warnings(core)) {
        warn(kind, message);
    }
    for (kind, message) in backup_location_warnings(&core.replica.backups.progress()) {
        warn(kind, message);
    }
    // An approver checks the status right after rejecting, so don't wait for the next sample.
    if sample.is_approval_share_used_up
        && crate::samples::is_approval_share_used_up(core) == Some(true)
    {
        let message = "somebody has used up their share of the changes that wait for a second person, \
             so their further changes are refused: see `strongroom approval list`, and reject unwanted \
             ones with `strongroom approval reject --author WHO`";
        warn(Kind::PendingChanges, message.to_owned());
    }
    if let Some(message) = crate::rekey::keyring_warning(core) {
        warn(Kind::Keyring, message.to_owned());
    }
    if let Some(message) = strongroom_node::cluster::leadership::upgrade_halt(core) {
        warn(Kind::ClusterVersion, message);
    }
    for (kind, message) in strongroom_node::seal::custody::warnings(core) {
        warn(kind, message);
    }
    for (kind, _, message) in warning_conditions(core).into_iter().filter(|(_, holds, _)| *holds) {
        warn(kind, message.to_owned());
    }
    warnings.sort_by_key(|warning| warning.kind);
    warnings
}

/// Returns warnings about clocks that have leapt, and about a certificate from the future.
fn clock_warnings(core: &NodeCore) -> Vec<(Kind, String)> {
    let (time, mut all) = (core.cluster.time.read(), Vec::new());
    let effect = if time.is_leap_pending {
        Some("have leapt ahead, so no session, expiring token or deletion can begin")
    } else {
        time.are_clocks_behind()
            .then_some("have gone back, and cluster time does not slow down yet")
    };
    if let Some((effect, median)) = effect.zip(time.median) {
        let message = format!("the nodes' clocks {effect}: {}", leap_advice(median));
        all.push((Kind::ClockLeap, message));
    }
    if let Some(start) = strongroom_node::membership::certificates::future_start(core) {
        let message = format!(
            "its certificate is not valid before {}, so callers and members refuse it: correct the \
             clock, or renew the certificate (docs/configuration.md)",
            utc_date(start)
        );
        all.push((Kind::CertificateEarly, message));
    }
    all
}

/// Returns warnings about the addresses, speed and settings of this node and the other members.
fn machine_warnings(core: &NodeCore) -> Vec<(Kind, String)> {
    let mut all = Vec::new();
    let starved = diagnose::slow_members(core).into_iter();
    let starved: Vec<_> = starved
        .filter_map(|(node, it)| matches!(it, Slowness::Processor(_)).then_some(node))
        .collect();
    for (node, address) in core.cluster.reports.unreachable(&core.cluster.peers) {
        if !starved.contains(&node) && !starved.contains(&core.node) {
            let advice = "correct its node.address and listen.peer, or the firewall";
            let message = format!("node {node} is running, but unreachable at {address}: {advice}");
            all.push((Kind::MemberUnreachable, message));
        }
    }
    for (node, report) in diagnose::measured_links(core) {
        let message = report.round_trips.warning(node, core.config.raft.times());
        all.extend(message.map(|message| (Kind::SlowLink, message)));
    }
    if let Some(slowness) = diagnose::own_slowness(core) {
        let kind = match slowness {
            Slowness::Processor(_) => Kind::SlowProcessor,
            Slowness::Disk(_) | Slowness::HungDisk(_) => Kind::SlowDisk,
        };
        all.push((kind, format!("it {slowness}: {}", slowness.advice())));
    }
    if let Some(host) = strongroom_node::membership::certificates::missing_host(core) {
        let message = format!(
            "its certificate is not for {host}, so AWS clients and browsers refuse it there: renew it for \
             that host (docs/members.md), or set node.client_address to the name that callers use"
        );
        all.push((Kind::CertificateName, message));
    }
    let location_problem = match core.cluster.setup.location_access() {
        LocationAccess::Usable => None,
        LocationAccess::Hung => Some(
            "the directory of the backups or of the audit archive hangs: check the network share \
             and its server",
        ),
        LocationAccess::Lacking | LocationAccess::Forbidden => Some(
            "it can't write to the place of the backups or of the audit archive: allow it in \
             [backup] or [audit], and mount the directory that has the cluster's files for writing",
        ),
    };
    all.extend(location_problem.map(|it| (Kind::BackupDirectory, it.to_owned())));
    all.extend(
        strongroom_node::cluster::settings::warnings(core)
            .into_iter()
            .map(|it| (Kind::Settings, it)),
    );
    all
}

/// Returns warnings about what the leader has found in the backup location.
fn backup_location_warnings(progress: &BackupProgress) -> Vec<(Kind, String)> {
    const SHOW_BACKUP_SCHEDULE_ADVICE: &str = "see `strongroom backup schedule show`";
    let mut warnings =
        Vec::from_iter(continuous_backup_warning(progress).map(|it| (Kind::BackupLog, it)));
    if progress.timelines.has_unacknowledged_fork {
        let message = format!(
            "the backups have forked: this cluster's disks were rolled back, or a copy of them has run. \
             It may lack keys and revocations: {SHOW_BACKUP_SCHEDULE_ADVICE}"
        );
        warnings.push((Kind::BackupForked, message));
    }
    let findings = &progress.findings;
    if !findings.other_writer.is_empty() {
        let message = format!(
            "another cluster writes the branch {} in the place of the backups, so no restore has \
             everything. Stop it or give it another place, and run `strongroom backup acknowledge-fork`",
            findings.other_writer
        );
        warnings.push((Kind::BackupOtherWriter, message));
    }
    if findings.vanished_restore_points > 0 {
        let message = format!(
            "restore points have disappeared from the place of the backups before their time: {}. \
             Find out who deleted them, and run `strongroom backup acknowledge-loss`",
            findings.vanished_restore_points
        );
        warnings.push((Kind::BackupVanished, message));
    }
    if !progress.is_copying_log() && (progress.unreachable || progress.has_gap()) {
        let message = format!(
            "the newest scheduled backup is missing or can't be read: {SHOW_BACKUP_SCHEDULE_ADVICE}"
        );
        warnings.push((Kind::BackupFailing, message));
    }
    warnings
}

/// Returns a warning for operators if continuous backup fails, has a gap, or awaits its first backup.
fn continuous_backup_warning(progress: &BackupProgress) -> Option<String> {
    if !progress.is_copying_log() {
        return None;
    }
    let problem = match progress.extra_backup {
        _ if progress.failing => "the log can't be copied",
        _ if progress.unreachable => "the place of the copied log can't be read",
        Some(ExtraBackupReason::Gap) => "the copied log has a gap until the next full backup",
        Some(ExtraBackupReason::First) => "the copied log waits for its first backup",
        Some(ExtraBackupReason::LongLog) | None => return None,
    };
    let effect =
        if progress.holds_new_material() { ", so new key material is refused" } else { "" };
    Some(format!("{problem}{effect}: see `strongroom backup schedule show`"))
}

/// Returns the conditions that cause a warning for as long as they hold: the kind, whether it holds
/// now, and the message.
fn warning_conditions(core: &NodeCore) -> [(Kind, bool, &'static str); 17] {
    let (backups, audit) = (core.monitoring.sample().backups, core.monitoring.sample().audit);
    [
        (
            Kind::ChangeJournal,
            core.commit.journal.is_exceeded(),
            "somebody has used up their share of the journal, so their changes are only counted: see \
             `strongroom changes --since 1h`",
        ),
        (
            Kind::Migration,
            core.lifecycle
                .serving_cluster()
                .is_ok_and(|cluster| cluster.migration.holds_anything()),
            "the upgrade would give more access or change a feed's event names, so those parts are held \
             back: an administrator must run `strongroom cluster migration`",
        ),
        (
            Kind::Traces,
            strongroom_traces::last_export_failed(),
            "spans can't be sent to traces.endpoint: check that the collector runs there, and traces.ca",
        ),
        (
            Kind::AuditArchive,
            audit.archive_fails && !audit.is_forked,
            "audit events can't be archived: see `strongroom audit retention show`",
        ),
        (
            Kind::AuditFeed,
            audit.feed_fails,
            "a feed gets no audit events: see `strongroom audit feed list`",
        ),
        (
            Kind::AuditForked,
            audit.is_forked,
            "the archive contradicts the audit log, so the cluster was rolled back: see docs/audit.md",
        ),
        (
            Kind::AuditRetention,
            audit.is_paused,
            "retention or archive of the audit log were paused by the restore: see `strongroom audit retention show`",
        ),
        (
            Kind::BackupFailing,
            backups.failures > 0,
            "scheduled backups fail: see `strongroom backup schedule show`",
        ),
        (
            Kind::BackupFailing,
            backups.is_paused,
            "scheduled backups were paused by the restore: set the schedule again",
        ),
        (
            Kind::BackupsRequired,
            // An operator checks the status right after deciding, so don't wait for the next sample.
            backups.blocks_new_keys
                && strongroom_jobs::backup::sample_schedule(core)
                    .is_some_and(|it| it.blocks_new_keys),
            "no key can be created, imported or rotated without backups: run `strongroom backup schedule \
             set PLACE`, or `strongroom doctor accept backups --reason TEXT`",
        ),
        (
            Kind::BackupNeedsEarlierShares,
            // Read the seal epoch afresh, not from the sample: share holders check the status right
            // after the last share of a rekey.
            backups.saved_seal_epoch.is_some_and(|saved| {
                saved < strongroom_jobs::backup::seal_epoch_of_last_rekey(core)
            }),
            "no backup opens with the present shares: keep the earlier shares and backups, and run \
             `strongroom backup create FILE` unless a schedule does it",
        ),
        (
            Kind::BackupsNotDeleted,
            backups.keeps_too_many,
            "old backups can't be deleted: see `strongroom backup schedule show`",
        ),
        (
            Kind::Erasure,
            backups.is_unerased,
            "the newest backup may still have deleted key material: see `strongroom backup schedule show`",
        ),
        (
            Kind::CertificateFilesRefused,
            core.cluster.certificates.last_reload_failed(),
            "it can't use its new certificate files, and keeps the old ones: `strongroom doctor --config FILE` \
             on its machine checks them. They must be valid now, and tls.ca must have the CA of its certificate",
        ),
        (
            Kind::DiskUnmeasured,
            core.replica.disk.is_unmeasured(),
            "it can't read the free space of its disk: check that data_dir still exists, and is mounted",
        ),
        (
            Kind::Removed,
            core.cluster.reports.was_removed(),
            strongroom_node::seal::removed::REMOVED_MESSAGE,
        ),
        (
            Kind::SnapshotFiles,
            core.monitoring.sample().manifest_bytes > limits::SNAPSHOT_MANIFEST_BYTES_MAX / 2,
            "its state has more than half the files that a backup or a new member can take",
        ),
    ]
}
