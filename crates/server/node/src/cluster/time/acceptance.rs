//! The two ways in which people confirm the members' clocks: by a command, and by unsealing or
//! restoring from another machine.

use std::time::{Duration, Instant};

use strongroom_base::UnixMillis;
use strongroom_model::utc_date;
use strongroom_wire::caller_clock::{CallerClock, machine_id};

use super::leaps::NOISE_MS;
use crate::core::NodeCore;

/// The date of the clocks counts for this long after midnight, so that a warning's advice works.
const DATE_GRACE_MS: u64 = 3_600_000;

/// Confirms the time by the clock of a caller who has given a valid share, or restores a backup.
/// A machine that runs a member confirms nothing, because its clock is one of those in doubt.
pub fn confirm_by_other_machine(core: &NodeCore, caller: Option<&CallerClock>) {
    let (Some(caller), Some(own_machine)) = (caller, machine_id()) else { return };
    let reports =
        core.cluster.peers.nodes().into_iter().map(|node| core.cluster.reports.latest(node));
    let mut machines =
        reports.filter_map(|report| Some(report?.setup?.machine.clone())).chain([own_machine]);
    if !machines.any(|machine| machine.trim() == caller.machine) {
        core.cluster.time.confirm(UnixMillis(caller.time_ms).min(UnixMillis::MAX));
    }
}

/// Whether the clocks show the day `date`, such as `2027-01-09`, in UTC.
#[must_use]
pub fn is_date_of(median: UnixMillis, date: &str) -> bool {
    let earlier = UnixMillis(median.0.saturating_sub(DATE_GRACE_MS));
    [median, earlier].into_iter().any(|time| utc_date(time) == date)
}

/// Confirms `time`, and waits until the leader has heard of that and follows it. Returns false if it
/// does not before `deadline`.
pub async fn confirm_for_cluster(core: &NodeCore, time: UnixMillis, deadline: Instant) -> bool {
    core.cluster.time.confirm(time);
    while let Ok(point) = core.replica.reads.wait(deadline).await {
        // The leader commits the new time within a second. Then every member knows it.
        let committed = core.replica.cluster_time().plus_ms(super::IDLE_MS_MAX);
        if point.stamp.min(committed).plus_ms(NOISE_MS) >= time {
            return true;
        }
        // The leader learns of the confirmation by its next poll, and nothing announces that here.
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    false
}
