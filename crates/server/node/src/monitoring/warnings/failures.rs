//! The texts of the warnings about failing jobs. The jobs' errors can name keys and locations, so
//! those appear only in the log.

use super::Kind;

/// How many seconds the warning stays for a job that is retried within seconds. Such a job must
/// also fail for a while before it is shown, because every election interrupts it.
pub(super) const QUICK_RETRY_SECONDS: u64 = 30;

/// The advice in a warning about a background job that can't commit its transaction.
const COMMIT_FAILURE_ADVICE: &str = "this needs a quorum and room on the disks; `strongroom doctor` checks \
    both. If they are fine, report the error in its log as a bug";
/// The advice in a warning about a background job that can't write to the data directory.
const DISK_FAILURE_ADVICE: &str =
    "check that its data directory has room and can be written; its log names the file";

/// For each kind of failure: for how many seconds after the last failure it is shown, what fails,
/// and what to do.
pub(super) const FAILURES: &[(Kind, u64, &str, &str)] = &[
    (
        Kind::IdentityProvider,
        600,
        "a sign-in failed because the keys of an identity provider could not be fetched",
        "its log names the provider and the cause; check the provider, its CA and DNS",
    ),
    (
        Kind::SharedListener,
        60,
        "it can't listen on listen.shared",
        "find the program that uses that port",
    ),
    (
        Kind::AuditArchive,
        3600,
        "the archive of the audit log had lost files, which were written again",
        "find out what deletes there, such as a lifecycle rule, and see `strongroom audit verify --help`",
    ),
    (
        Kind::AuditFeed,
        QUICK_RETRY_SECONDS,
        "it can't read the feeds of audit events",
        "see `strongroom audit feed list`",
    ),
    (
        Kind::AuditFeedSlow,
        90,
        "a feed can't keep up with the audit events",
        "see which in `strongroom audit feed list`. For a server, raise feeds.request_bytes, or use a nearer or faster one",
    ),
    (
        Kind::AuditBacklog,
        90,
        "audit events arrive faster than they are archived and pruned, so the disks fill",
        "use a nearer or faster store, or have applications call less",
    ),
    (
        Kind::AuditRetention,
        QUICK_RETRY_SECONDS,
        "it can't prune audit events, or give their space back",
        COMMIT_FAILURE_ADVICE,
    ),
    (
        Kind::DestructionBlocked,
        QUICK_RETRY_SECONDS,
        "it can't announce or record the destruction of deleted keys",
        COMMIT_FAILURE_ADVICE,
    ),
    (
        Kind::BackupFailing,
        90,
        "the result of a scheduled backup can't be recorded",
        COMMIT_FAILURE_ADVICE,
    ),
    (
        Kind::CertificateFilesRefused,
        QUICK_RETRY_SECONDS,
        "it can't use the new files of [kmip]",
        "check that it can read both, and that kmip.key belongs to kmip.certificate",
    ),
    (
        Kind::BackupLog,
        QUICK_RETRY_SECONDS,
        "it can't record how far the log is copied",
        COMMIT_FAILURE_ADVICE,
    ),
    (
        Kind::CertificateList,
        QUICK_RETRY_SECONDS,
        "it can't add to the list of certificates",
        "this needs a quorum, and fewer than 10,000 entries in `strongroom certificate list`",
    ),
    (
        Kind::CertificateRenewal,
        900,
        "it can't renew its certificate",
        "`strongroom cluster ca reissue` tries again, and shows the whole error",
    ),
    (
        Kind::ChangeJournal,
        QUICK_RETRY_SECONDS,
        "it can't measure or prune the journal of changes",
        COMMIT_FAILURE_ADVICE,
    ),
    (
        Kind::ClusterVersion,
        QUICK_RETRY_SECONDS,
        "it can't take the next step of the migration",
        COMMIT_FAILURE_ADVICE,
    ),
    (
        Kind::DeletedKeys,
        QUICK_RETRY_SECONDS,
        "it can't prepare certificates of destruction, or drop old records of deleted keys",
        COMMIT_FAILURE_ADVICE,
    ),
    (
        Kind::DeletedKeysLimit,
        // The records are counted once an hour.
        3700,
        "more than 100,000 deleted keys wait for their destruction or were destroyed within 30 days, so \
         the older ones are forgotten",
        "fetch certificates within 30 days; `strongroom key list --deleted` shows the keys that wait",
    ),
    (
        Kind::Erasure,
        900,
        "it can't erase deleted key material from its files",
        "`strongroom cluster erase` tries again, and shows the error",
    ),
    (Kind::ExpiredTokens, 90, "it can't delete expired tokens", COMMIT_FAILURE_ADVICE),
    (
        Kind::MemberChange,
        QUICK_RETRY_SECONDS,
        "a change of the members waits",
        "start and unseal the nodes that `strongroom cluster members` shows as down or sealed",
    ),
    (
        Kind::PreferredLeader,
        330,
        "it could not hand leadership to a preferred member",
        "check that this member reaches the others; the next attempt follows within five minutes",
    ),
    (
        Kind::Regions,
        120,
        "it can't tell another region about a multi-Region key",
        "check that the region serves, and its nodes, ca and token in [[regions]]; the log names it",
    ),
    (
        Kind::Rewrite,
        QUICK_RETRY_SECONDS,
        "it can't rewrite rows under the newest barrier epoch",
        COMMIT_FAILURE_ADVICE,
    ),
    (
        Kind::RotationPostponed,
        QUICK_RETRY_SECONDS,
        "automatic rotations of keys are postponed, because no backup would get the new versions",
        "see `strongroom backup schedule show`",
    ),
    (
        Kind::ScheduledTasks,
        QUICK_RETRY_SECONDS,
        "a scheduled deletion or rotation of a key fails",
        COMMIT_FAILURE_ADVICE,
    ),
    (Kind::Summaries, 3600, "it can't save the summaries of keys", DISK_FAILURE_ADVICE),
];
