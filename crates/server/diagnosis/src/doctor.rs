//! The checks of `doctor`, for a machine and its cluster, before the first start and while a node
//! runs. Each failed check comes with advice.
//!
//! The checks of a running node need no login, so they name no key, user or backup location, and
//! don't touch the disk.

use std::{
    fs,
    io::Write as _,
    time::{Duration, Instant},
};

use futures::future::join_all;
use strongroom_base::{UnixMillis, text::plural};
use strongroom_node::{
    clock::WallClock,
    config::Config,
    core::NodeCore,
    monitoring::{sample::BackupSample, speed::Slowness, warnings::Kind},
    seal::{custody, unsealers::UnsealerRecipient},
    secrets::lifecycle::NodePhase,
};
use strongroom_wire::v1::Finding;

use crate::{
    diagnose,
    status::{self, MemberView},
    warnings,
};

const DAY_MS: u64 = 86_400_000;
/// Largest difference between clocks that still counts as synchronised.
const CLOCK_OFFSET_MAX_MS: u64 = 1000;
/// Maximum size of the locked memory area for secrets.
const LOCKED_BYTES_MAX: u64 = 8 << 20;

/// Builds the result of one check. The advice is omitted if the check passed.
fn finding(check: &str, message: impl Into<String>, is_ok: bool, advice: &str) -> Finding {
    Finding {
        check: check.to_owned(),
        message: message.into(),
        advice: if is_ok { "" } else { advice }.to_owned(),
        unmeasured: false,
    }
}

/// Checks for `doctor` that this process may lock enough memory for its secrets, and that it can't
/// be swapped out.
fn check_memory() -> [Finding; 2] {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Memlock).current;
    let is_locked = strongroom_secmem::arena_status().lock_refusal.is_none()
        && limit.is_none_or(|bytes| bytes >= LOCKED_BYTES_MAX);
    let locked = limit.map_or_else(
        || "any amount can be locked".to_owned(),
        |bytes| format!("{} KiB can be locked", bytes >> 10),
    );
    let group = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limit = group.lines().find_map(|it| {
        fs::read_to_string(format!("/sys/fs/cgroup{}/memory.swap.max", it.strip_prefix("0::")?))
            .ok()
    });
    let swaps =
        rustix::system::sysinfo().totalswap > 0 && limit.is_none_or(|limit| limit.trim() != "0");
    [
        finding(
            "locked memory",
            format!("{locked}, in pages of {} KiB", strongroom_secmem::page_bytes() >> 10),
            is_locked,
            "allow 8 MiB: LimitMEMLOCK=, `ulimit -l`, or --ulimit memlock of Docker",
        ),
        finding(
            "swap",
            if swaps { "this process can be swapped" } else { "off" },
            !swaps,
            "switch it off, or set MemorySwapMax=0",
        ),
    ]
}

/// Checks for `doctor` that a disk sync takes at most a tenth of the shortest Raft election
/// timeout.
fn check_sync_latency(config: &Config, mean: Duration) -> Finding {
    let is_ok = mean * 10 <= Duration::from_millis(config.raft.times().election_min_ms);
    let advice =
        "every use of a key waits for a sync: take a faster disk, or raise the times in [raft]";
    finding(
        "sync latency",
        format!("{:.1} ms on average", mean.as_secs_f64() * 1000.0),
        is_ok,
        advice,
    )
}

/// Checks for `doctor` that the data disk has ample free space, and will not be full within 30
/// days.
fn check_disk_space(config: &Config, free: u64, full_in_ms: Option<u64>) -> Finding {
    // A forecast beyond ten years is meaningless.
    let forecast = full_in_ms
        .filter(|ms| *ms < 3650 * DAY_MS)
        .map(|ms| format!(", full in {}", plural(ms / DAY_MS, "day")))
        .unwrap_or_default();
    let is_ok =
        free / 4 > config.limits.disk_reserve_bytes && full_in_ms.is_none_or(|ms| ms > 30 * DAY_MS);
    let advice =
        "enlarge the disk, or limit the audit log: `strongroom audit retention set --help`";
    finding("disk", format!("{} MiB free{forecast}", free >> 20), is_ok, advice)
}

/// What `doctor` advises if members don't respond because a node is starved of CPU.
const MORE_CPU_ADVICE: &str = "give the starved nodes more CPU first";

/// Checks for `doctor` that the cluster would keep its majority if one more serving voter failed.
fn check_failure_tolerance(voters: usize, serving: usize, is_starved: bool) -> Finding {
    let spare = serving.saturating_sub(voters / 2 + 1);
    let advice = if serving < voters && is_starved {
        MORE_CPU_ADVICE
    } else if serving < voters {
        "start and unseal the others. If their disks are lost, see docs/operations/disaster-recovery.md"
    } else {
        "run three or five nodes that do not fail together"
    };
    finding(
        "failure tolerance",
        format!("{serving} of {voters} nodes count, so {spare} can fail"),
        spare > 0,
        advice,
    )
}

/// Reports for `doctor` how long the node's TLS certificates stay valid. The check fails if there
/// is an expiry warning.
fn check_certificate_expiry(not_after: UnixMillis, notices: &[String], now: UnixMillis) -> Finding {
    let days =
        format!("valid for {}", plural(not_after.0.saturating_sub(now.0) / DAY_MS, "more day"));
    let message = if notices.is_empty() { days } else { notices.join("; ") };
    finding(
        "certificates",
        message,
        notices.is_empty(),
        "renew them: see docs/reference/configuration.md",
    )
}

/// Runs `doctor`'s checks on a running node, using only what the node already knows.
#[must_use]
pub fn check_running_node(core: &NodeCore) -> Vec<Finding> {
    let mut findings = check_members(core, &status::members(core));
    findings.extend([
        check_recent_sync_latency(core),
        check_disk_space(
            &core.config,
            core.replica.disk.free_bytes(),
            core.monitoring.sample().audit.full_in_ms,
        ),
        check_certificate_expiry(
            core.cluster.certificates.not_after(),
            &core.cluster.certificates.expiry_warnings(),
            core.clock.now(),
        ),
    ]);
    findings.extend(report_round_trips(core));
    findings.extend(check_memory());
    findings.extend(check_recovery(core));
    let is_already_covered = |kind| {
        matches!(kind, Kind::CertificateExpiry | Kind::DiskFilling | Kind::Holders | Kind::SlowDisk)
    };
    for warning in warnings::collect(core).into_iter().filter(|it| !is_already_covered(it.kind)) {
        let advice = warning.advice.as_deref().unwrap_or("see docs/operations/health-checks.md");
        let check = warning.kind.name().replace('_', " ");
        findings.push(finding(&check, warning.problem.as_str(), false, advice));
    }
    findings
}

/// Checks for `doctor` how long this running node's recent disk syncs took, or says why that was
/// not measured.
fn check_recent_sync_latency(core: &NodeCore) -> Finding {
    let unknown = |why| Finding {
        unmeasured: true,
        ..finding("sync latency", format!("not measured, because {why}"), true, "")
    };
    match (diagnose::own_slowness(core), core.monitoring.speed.recent_sync()) {
        (Some(Slowness::Processor(_)), _) => unknown("the node is starved of CPU"),
        (Some(hung @ Slowness::HungDisk(_)), _) => {
            finding("sync latency", format!("it {hung}"), false, hung.advice())
        }
        (_, Some(time)) => check_sync_latency(&core.config, time),
        (_, None) => unknown("the node has hardly written in the last minute"),
    }
}

/// Reports the round-trip times of the links that are fast enough. A slow link is reported as a
/// warning instead.
fn report_round_trips(core: &NodeCore) -> Option<Finding> {
    let mut times = Vec::new();
    for (node, report) in diagnose::measured_links(core) {
        if report.round_trips.warning(node, core.config.raft.times()).is_none() {
            let ms = report.round_trips.shortest().as_secs_f64() * 1000.0;
            times.push(format!("{ms:.1} ms to node {node}"));
        }
    }
    (!times.is_empty()).then(|| finding("round trips", times.join(", "), true, ""))
}

/// Returns the largest difference between the members' clocks and cluster time that slow responses
/// don't explain.
fn clock_offset_ms(core: &NodeCore, members: &[MemberView]) -> u64 {
    let report = |member: &MemberView| core.cluster.reports.latest(member.node);
    let heard = members.iter().filter(|it| it.phase.is_some()).filter_map(report);
    let offset = heard.map(|it| it.least_clock_offset_ms()).max().unwrap_or(0);
    // A member's clock appears to be behind by the time that its response took.
    let delays = members.iter().filter_map(report).map(|it| it.round_trips.longest());
    let delay_ms = u64::try_from(delays.max().unwrap_or_default().as_millis()).unwrap_or(u64::MAX);
    offset.max(core.cluster.time_lead.ms().saturating_sub(delay_ms))
}

/// Whether the others would accept the member's certificate on a new connection.
fn can_reconnect(member: &MemberView) -> bool {
    !member.warnings.iter().any(|warning| warning.kind == Kind::CertificateEarly.name())
}

/// Checks for `doctor` that this node is unsealed, that the members' clocks agree, that all members
/// respond, and that one of them could fail.
fn check_members(core: &NodeCore, members: &[MemberView]) -> Vec<Finding> {
    if core.lifecycle.phase() == NodePhase::Uninitialised {
        return vec![finding(
            "seal",
            "the cluster is not initialised",
            false,
            "with an operator's certificate, run `strongroom init`. To replace a lost cluster, run \
             `strongroom backup restore LOCATION` instead",
        )];
    }
    let offset = clock_offset_ms(core, members);
    let silent: Vec<_> = members
        .iter()
        .filter(|it| it.phase.is_none())
        .map(|it| format!("node {}", it.node))
        .collect();
    let reached = if silent.is_empty() {
        "reaches all members".to_owned()
    } else {
        format!("does not reach {}", silent.join(", "))
    };
    // A node that is starved of CPU neither receives nor sends responses in time.
    let starved = diagnose::slow_members(core).into_iter().any(|(node, slowness)| {
        let is_silent = members.iter().any(|it| it.node == node && it.phase.is_none());
        matches!(slowness, Slowness::Processor(_)) && (node == core.node || is_silent)
    });
    let advice = if starved {
        MORE_CPU_ADVICE
    } else {
        "start it, or correct its address or the firewall. If the nodes have moved, see docs/operations/members.md"
    };
    let (voters, phase) = (members.iter().filter(|it| it.voter), core.lifecycle.phase());
    vec![
        finding(
            "seal",
            phase.name(),
            phase == NodePhase::Unsealed,
            "see `strongroom status`, and run `strongroom unseal`",
        ),
        finding(
            "clocks",
            format!("differ by at most {offset} ms"),
            offset <= CLOCK_OFFSET_MAX_MS,
            "synchronise them, for example with chrony",
        ),
        finding("members", reached, silent.is_empty(), advice),
        check_failure_tolerance(
            voters.clone().count(),
            voters
                .filter(|voter| can_reconnect(voter) && voter.phase == Some(NodePhase::Unsealed))
                .count(),
            starved,
        ),
    ]
}

/// Returns the backup status, read afresh if the last sample shows no backup. The sample can be
/// seconds old, and people run `doctor` right after setting their first schedule.
fn backup_sample(core: &NodeCore) -> BackupSample {
    let sampled = core.monitoring.sample().backups;
    match sampled.last.0 {
        0 => strongroom_jobs::backup::sample_schedule(core).unwrap_or(sampled),
        _ => sampled,
    }
}

/// Checks what recovery depends on: backups, share holders and unsealers.
fn check_recovery(core: &NodeCore) -> Vec<Finding> {
    let (mut findings, now, backups) = (Vec::new(), core.clock.now(), backup_sample(core));
    let is_on_time = backups.last.0 != 0 && backups.due.plus_ms(DAY_MS / 12) > now;
    if core.lifecycle.phase() == NodePhase::Unsealed {
        findings.push(if backups.due.0 == 0 {
            finding(
                "backups",
                "there is no schedule",
                false,
                "set one: `strongroom backup schedule set --help`",
            )
        } else {
            let age = format!(
                "the latest is {} old",
                plural(now.0.saturating_sub(backups.last.0) / 3_600_000, "hour")
            );
            finding(
                "backups",
                if backups.last.0 == 0 { "there is none yet" } else { &age },
                is_on_time,
                "see `strongroom backup schedule show`",
            )
        });
    }
    findings.extend(check_new_keys_backed_up(
        core,
        is_on_time && !backups.is_paused && backups.failures == 0,
    ));
    let records = core.seal.custody_status.records();
    let status = custody::status(core, records.as_deref());
    if let Some(seal) = records.as_ref().map(|it| &it.seal).filter(|_| !status.holders.is_empty()) {
        let (proved, threshold) = (seal.count_recently_verified_shares(now), seal.threshold);
        let message = format!(
            "{proved} of {} shares were verified within a year, and {threshold} are needed",
            seal.shares
        );
        findings.push(finding(
            "holders",
            message,
            proved >= threshold.into(),
            "each holder runs `strongroom share verify`",
        ));
        let states: Vec<_> =
            status.unsealers.iter().map(|it| format!("{}: {}", it.name, it.state)).collect();
        let message = if states.is_empty() {
            "none, so each restart needs shares".to_owned()
        } else {
            states.join(", ")
        };
        let is_ok =
            status.unsealers.iter().all(|it| it.state == strongroom_node::seal::unsealers::WORKS);
        findings.push(finding(
            "unsealers",
            message,
            is_ok,
            "see `strongroom --profile operator unsealer test`",
        ));
    }
    findings
}

/// Checks for `doctor` whether every key version is in a backup. Returns `None` while this node
/// can't tell.
fn check_new_keys_backed_up(core: &NodeCore, has_timely_backups: bool) -> Option<Finding> {
    let exposure = strongroom_jobs::backup::exposure::current_exposure(core)?;
    let are_stored = exposure.message.is_empty();
    let progress = core.replica.backups.progress();
    let message = match are_stored {
        false => &exposure.message,
        true if core.lifecycle.serving_secrets().is_err()
            && progress.last_index_in_location().0 > 0 =>
        {
            "no key version is newer than the last backup, but a sealed node can't check that it is still there"
        }
        true => "every key version is in a backup",
    };
    if progress.is_copying_log() || progress.unreachable || progress.has_gap() {
        return Some(finding(
            "new keys",
            message,
            are_stored,
            "see `strongroom backup schedule show`",
        ));
    }
    // Until the next backup is overdue, the production checklist reports this risk instead.
    let advice = "run `strongroom backup schedule set LOCATION --continuous`";
    Some(finding("new keys", message, are_stored || has_timely_backups, advice))
}

/// Runs the `doctor` checks that are possible without starting the node. Changes nothing.
pub async fn check_before_start(config: &Config) -> Vec<Finding> {
    let now = WallClock::default().now();
    let mut findings = vec![match strongroom_node::open::load_certificates(config) {
        Ok(store) if !store.current().is_valid_at(now) => finding(
            "certificates",
            "not valid at the time of this machine",
            false,
            "correct the clock, or renew them",
        ),
        Ok(store) => check_certificate_expiry(store.not_after(), &store.expiry_warnings(), now),
        Err(error) => finding(
            "certificates",
            format!("{error:#}"),
            false,
            "see docs/reference/configuration.md",
        ),
    }];
    findings.extend(probe_data_disk(config).unwrap_or_else(|error| {
        let message = format!("can't write where {} is: {error}", config.data_dir.display());
        vec![finding(
            "disk",
            message,
            false,
            "create the directory for the node's user, and run this as that user",
        )]
    }));
    findings.extend(check_memory());
    let members = &config.cluster.members;
    findings.extend(
        (!members.is_empty()).then(|| check_failure_tolerance(members.len(), members.len(), false)),
    );
    let others = members
        .iter()
        .filter(|it| it.id != config.node.id)
        .map(|it| &it.address)
        .chain(&config.cluster.join);
    let reached = others.map(|address| async move {
        if let Err(error) = strongroom_net::resolve(address).await {
            return finding("members", error.to_string(), false, "correct the name, or DNS");
        }
        let connected =
            tokio::time::timeout(Duration::from_secs(3), tokio::net::TcpStream::connect(address))
                .await;
        let advice = "correct the address or the firewall";
        match connected.unwrap_or_else(|late| Err(late.into())) {
            Ok(_) => finding("members", format!("{address} answers"), true, ""),
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => finding(
                "members",
                format!("{address} refuses connections, as it does before its start"),
                true,
                "",
            ),
            Err(error) => {
                finding("members", format!("can't reach {address}: {error}"), false, advice)
            }
        }
    });
    findings.extend(join_all(reached).await);
    for name in config.unsealers.iter().map(|it| &it.name) {
        findings.push(match UnsealerRecipient::for_named_unsealer(config, name).await {
            Ok(it) => {
                finding("unsealers", format!("{name} is {}", it.wrapped.description), true, "")
            }
            Err(error) => finding(
                "unsealers",
                format!("{name}: {error:#}"),
                false,
                "see docs/operations/auto-unseal.md",
            ),
        });
    }
    findings
}

/// Measures the sync latency and free space of the data directory's disk with a temporary file, for
/// `doctor` before a node's start.
fn probe_data_disk(config: &Config) -> std::io::Result<Vec<Finding>> {
    /// Number of disk syncs over which `doctor` averages the latency.
    const PROBE_SYNC_COUNT: u32 = 20;
    let path = std::path::absolute(&config.data_dir)?;
    let folder = path.ancestors().find(|it| it.exists()).unwrap_or(&path);
    let (mut file, space, began) =
        (tempfile::tempfile_in(folder)?, rustix::fs::statvfs(folder)?, Instant::now());
    for _ in 0..PROBE_SYNC_COUNT {
        file.write_all(&[0; 4096])?;
        file.sync_data()?;
    }
    Ok(vec![
        check_sync_latency(config, began.elapsed() / PROBE_SYNC_COUNT),
        check_disk_space(config, space.f_bavail * space.f_frsize, None),
    ])
}
