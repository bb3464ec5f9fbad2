//! The kinds of warnings, and what jobs report as failing or about to expire.

mod failures;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use strongroom_base::UnixMillis;

use self::failures::{FAILURES, QUICK_RETRY_SECONDS};

/// Declares [`Kind`], with the name of each variant.
macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident = $name:literal,)*) => {
        /// The subject of a node's warning. `docs/operations/health-checks.md` lists the kinds.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind {
            $($(#[$doc])* $kind,)*
        }

        impl Kind {
            pub const ALL: &[Self] = &[$(Self::$kind,)*];

            /// Returns the name used in responses and metrics.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)*
                }
            }
        }
    };
}

kinds! {
    /// Audit events can't be archived.
    AuditArchive = "audit_archive",
    /// Events arrive faster than they are archived and pruned.
    AuditBacklog = "audit_backlog",
    /// An audit feed fails or is paused.
    AuditFeed = "audit_feed",
    /// Events arrive faster than a feed delivers them.
    AuditFeedSlow = "audit_feed_slow",
    /// The archive contradicts the audit log.
    AuditForked = "audit_forked",
    /// Pruning the audit log fails or is paused.
    AuditRetention = "audit_retention",
    /// This node lacks the directory of the backups or of the audit archive.
    BackupDirectory = "backup_directory",
    /// Scheduled backups fail or are paused.
    BackupFailing = "backup_failing",
    /// Another cluster with this one's identity has written backups.
    BackupForked = "backup_forked",
    /// Continuous backup does not copy the log, or its copy has a gap.
    BackupLog = "backup_log",
    /// No backup was made since the last rekey.
    BackupNeedsEarlierShares = "backup_needs_earlier_shares",
    /// Another branch in the backup location has advanced after this cluster's own began.
    BackupOtherWriter = "backup_other_writer",
    /// Restore points of the schedule have disappeared before their time.
    BackupVanished = "backup_vanished",
    /// Old backups were not deleted.
    BackupsNotDeleted = "backups_not_deleted",
    /// No key can be created, because nobody has decided to run without backups.
    BackupsRequired = "backups_required",
    /// This node's certificate is not valid yet.
    CertificateEarly = "certificate_early",
    /// This node's own certificate, or a CA that it trusts, is about to expire.
    CertificateExpiry = "certificate_expiry",
    /// New certificate files can't be used.
    CertificateFilesRefused = "certificate_files_refused",
    /// The certificates that callers present can't be added to the cluster's list.
    CertificateList = "certificate_list",
    /// This node's certificate does not name its host.
    CertificateName = "certificate_name",
    /// The cluster's CA does not renew this node's certificate.
    CertificateRenewal = "certificate_renewal",
    /// Somebody's changes are only counted in the journal of changes, or the journal can't be
    /// pruned.
    ChangeJournal = "change_journal",
    /// The members' clocks have leapt, and cluster time does not follow them yet.
    ClockLeap = "clock_leap",
    /// An upgrade is halted, or a step of its migration fails.
    ClusterVersion = "cluster_version",
    /// The proofs for certificates of destruction are not stored, or old records are not dropped.
    DeletedKeys = "deleted_keys",
    /// The cluster has more records of deleted keys than its limit, and may drop none of them.
    DeletedKeysLimit = "deleted_keys_limit",
    /// The destruction of deleted key material can't be recorded.
    DestructionBlocked = "destruction_blocked",
    /// The announced day of a destruction could not be kept.
    DestructionPostponed = "destruction_postponed",
    /// The audit log will fill the disk.
    DiskFilling = "disk_filling",
    /// The free disk space can't be measured.
    DiskUnmeasured = "disk_unmeasured",
    /// Deleted key material remains in this node's files.
    Erasure = "erasure",
    /// Expired tokens are not deleted.
    ExpiredTokens = "expired_tokens",
    /// The client certificate of a feed is about to expire.
    FeedCertificateExpiry = "feed_certificate_expiry",
    /// Too few share holders have recently proved that they have their shares.
    Holders = "holders",
    /// The keys of an identity provider could not be fetched for a sign-in.
    IdentityProvider = "identity_provider",
    /// The keys in the keyring were not replaced after a rekey, or a rotation can't replace them.
    Keyring = "keyring",
    /// The certificate of a KMIP client is about to expire.
    KmipCertificateExpiry = "kmip_certificate_expiry",
    /// Imported key material is about to expire.
    MaterialExpiry = "material_expiry",
    /// A membership change is stuck.
    MemberChange = "member_change",
    /// A node calls this one, but can't be called.
    MemberUnreachable = "member_unreachable",
    /// The migration holds something back until an administrator accepts it.
    Migration = "migration",
    /// An operator's certificate is about to expire.
    OperatorCertificateExpiry = "operator_certificate_expiry",
    /// Somebody has used up their share of the changes that wait for a second person.
    PendingChanges = "pending_changes",
    /// A preferred member does not take over leadership.
    PreferredLeader = "preferred_leader",
    /// Multi-Region keys can't be synchronised with another region.
    Regions = "regions",
    /// This node was removed from the cluster.
    Removed = "removed",
    /// Rows remain encrypted under old barrier epochs.
    Rewrite = "rewrite",
    /// An automatic rotation waits, because no backup would get its new version.
    RotationPostponed = "rotation_postponed",
    /// A scheduled deletion or rotation fails.
    ScheduledTasks = "scheduled_tasks",
    /// The members have different settings.
    Settings = "settings",
    /// The node is ready, but can't listen on `listen.shared`.
    SharedListener = "shared_listener",
    /// Disk syncs are slow, or hang.
    SlowDisk = "slow_disk",
    /// The round trip to a member is too long for Raft's timeouts.
    SlowLink = "slow_link",
    /// This node is starved of CPU.
    SlowProcessor = "slow_processor",
    /// The state approaches the number of files that a snapshot can have.
    SnapshotFiles = "snapshot_files",
    /// The key index's summaries can't be saved.
    Summaries = "summaries",
    /// Long-lived tokens are about to expire.
    TokenExpiry = "token_expiry",
    /// Spans can't be sent.
    Traces = "traces",
    /// An unsealer would not unseal this node.
    Unsealer = "unsealer",
}

/// A problem on a node that an operator should look at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorWarning {
    /// The category of the warning, by which alerts select it.
    pub kind: Kind,
    /// What is wrong.
    pub problem: String,
    /// What to do about it, or `None` if there is no separate advice.
    pub advice: Option<String>,
}

impl OperatorWarning {
    #[must_use]
    pub fn new(kind: Kind, problem: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { kind, problem: problem.into(), advice: Some(advice.into()) }
    }

    #[must_use]
    pub fn without_advice(kind: Kind, problem: impl Into<String>) -> Self {
        Self { kind, problem: problem.into(), advice: None }
    }

    /// Returns the problem and the advice as one sentence.
    #[must_use]
    pub fn message(&self) -> String {
        match &self.advice {
            Some(advice) => format!("{}: {advice}", self.problem),
            None => self.problem.clone(),
        }
    }
}

/// How long a job that is retried within seconds must keep failing before its warning is shown.
const FAILING_DURATION_MIN: Duration = Duration::from_secs(10);

/// An unbroken series of failures of one job: its first and last time, and the latest cause.
struct FailureStreak {
    /// Why the job last failed, if it gave a cause to show in the warning.
    cause: Option<String>,
    /// When the background job first failed in this series.
    since: Instant,
    /// When the background job most recently failed.
    last: Instant,
}

/// The failures and expiry dates that a node's jobs have reported, from which its warnings are
/// built.
#[derive(Default)]
pub struct WarningTracker {
    /// The current series of failures of each background job.
    failing: Mutex<BTreeMap<Kind, FailureStreak>>,
    /// When the first certificate, token or other thing of each kind of warning expires.
    expiries: Mutex<BTreeMap<Kind, UnixMillis>>,
}

impl WarningTracker {
    /// Records that a job failed. The job must have logged the error itself.
    pub fn failed(&self, kind: Kind) {
        self.failed_at(kind, Instant::now());
    }

    /// Records that a job failed, with a cause to show in the warning. The cause must name no key,
    /// user or location.
    pub(crate) fn failed_because(&self, kind: Kind, cause: &str) {
        self.failed(kind);
        if let Some(failing) = self.failing.lock().get_mut(&kind) {
            failing.cause = Some(cause.to_owned());
        }
    }

    /// Records that a job failed at `now`. That continues its series of failures if the last one
    /// was recent.
    fn failed_at(&self, kind: Kind, now: Instant) {
        let mut failing = self.failing.lock();
        let continued =
            failing.get(&kind).filter(|it| (now - it.last).as_secs() < QUICK_RETRY_SECONDS);
        let since = continued.map_or(now, |it| it.since);
        failing.insert(kind, FailureStreak { cause: None, since, last: now });
    }

    /// Clears the failures of this kind.
    pub fn succeeded(&self, kind: Kind) {
        self.failing.lock().remove(&kind);
    }

    /// Records when the first thing of this kind expires, or that nothing does.
    pub fn set_expiry(&self, kind: Kind, at: Option<UnixMillis>) {
        let mut expiries = self.expiries.lock();
        match at {
            Some(at) => expiries.insert(kind, at),
            None => expiries.remove(&kind),
        };
    }

    /// Returns the time that was last set with [`WarningTracker::set_expiry`] for this kind.
    pub fn expiry(&self, kind: Kind) -> Option<UnixMillis> {
        self.expiries.lock().get(&kind).copied()
    }

    /// Returns warnings for the failures that are recent, and have lasted long enough to be shown
    /// at `now`.
    pub fn failures(&self, now: Instant) -> Vec<OperatorWarning> {
        let failing = self.failing.lock();
        let shown = FAILURES.iter().filter_map(|&(kind, seconds, what, advice)| {
            let FailureStreak { cause, since, last } = failing.get(&kind)?;
            let is_shown = (now - *last).as_secs() < seconds
                && (seconds > QUICK_RETRY_SECONDS || *last - *since >= FAILING_DURATION_MIN);
            let cause = cause.as_ref().map(|cause| format!(" ({cause})")).unwrap_or_default();
            is_shown.then(|| OperatorWarning::new(kind, format!("{what}{cause}"), advice))
        });
        shown.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_shown_once_it_lasts_and_until_it_has_ended() {
        let (warnings, begin) = (WarningTracker::default(), Instant::now());
        let at = |seconds| begin + Duration::from_secs(seconds);
        let shown = |now| warnings.failures(at(now)).iter().map(|it| it.kind).collect::<Vec<_>>();
        warnings.failed_at(Kind::Rewrite, at(0));
        warnings.failed_at(Kind::Erasure, at(0));
        assert_eq!(shown(11), [Kind::Erasure]);
        warnings.failed_at(Kind::Rewrite, at(12));
        assert_eq!(shown(12), [Kind::Erasure, Kind::Rewrite]);
        warnings.succeeded(Kind::Erasure);
        assert_eq!(shown(12 + QUICK_RETRY_SECONDS), []);
        warnings.failed_at(Kind::Rewrite, at(100));
        assert_eq!(shown(100), [], "it begins anew");
    }

    #[test]
    fn a_colon_in_a_cause_stays_out_of_the_advice() {
        let warnings = WarningTracker::default();
        warnings.failed_because(Kind::Erasure, "disk: full");
        let [warning] = &warnings.failures(Instant::now())[..] else { panic!("one has failed") };
        assert!(warning.problem.ends_with("(disk: full)"), "{warning:?}");
        assert!(warning.advice.as_ref().is_some_and(|advice| !advice.contains("full)")));
    }

    #[test]
    fn the_manual_lists_exactly_these_kinds() {
        let manual = include_str!("../../../../../docs/operations/health-checks.md");
        let (_, table) = manual.split_once("| warning |").unwrap();
        let rows = table.lines().skip(2).take_while(|line| line.starts_with('|'));
        let firsts = rows.map(|row| row.split('|').nth(1).unwrap());
        let mut listed: Vec<_> =
            firsts.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
        listed.sort_unstable();
        assert_eq!(listed, Kind::ALL.iter().map(|kind| kind.name()).collect::<Vec<_>>());
    }
}
