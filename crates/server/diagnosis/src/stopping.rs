//! Whether the cluster would keep serving if this node stopped now.

use std::time::{Duration, Instant};

use strongroom_base::LogIndex;
use strongroom_node::{core::NodeCore, secrets::lifecycle::NodePhase};

use crate::status::{self, MemberView};

/// The time that the others get to report that they have applied all that any member had.
const CATCH_UP_TIME: Duration = Duration::from_millis(1500);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns why this node must not stop now, or `None` if a majority of the voters is unsealed and up
/// to date without it.
pub async fn why_it_must_stay(core: &NodeCore) -> Option<String> {
    let goal = status::members(core).iter().map(|it| it.applied).max().unwrap_or_default();
    let began = Instant::now();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let members = status::members(core);
        let voters = Vec::from_iter(members.iter().filter(|it| it.voter));
        if voters.iter().all(|it| it.node != core.node) {
            return None;
        }
        let others = voters.iter().filter(|it| it.node != core.node);
        let unfit =
            others.filter_map(|it| Some(format!("node {} {}", it.node, flaw(it, goal, began)?)));
        let unfit = Vec::from_iter(unfit);
        if 2 * (voters.len() - 1 - unfit.len()) > voters.len() {
            return None;
        }
        if unfit.is_empty() {
            return Some("a cluster needs three voters to lose one".to_owned());
        }
        if began.elapsed() > CATCH_UP_TIME {
            return Some(format!("no majority would serve, because {}", unfit.join(", and ")));
        }
    }
}

/// Returns why a member does not count towards a serving majority.
fn flaw(member: &MemberView, goal: LogIndex, asked: Instant) -> Option<String> {
    // A report from before the question could hide a restart that has just begun.
    let is_recent = u128::from(member.heard_ms_ago) < asked.elapsed().as_millis();
    match member.phase.filter(|_| is_recent) {
        None => Some("does not answer".to_owned()),
        Some(NodePhase::Unsealed) => (member.applied < goal).then(|| "lags behind".to_owned()),
        Some(phase) => Some(format!("is {}", phase.name())),
    }
}
