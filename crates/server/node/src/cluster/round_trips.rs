//! Round-trip times to a member, and whether Raft's timeouts suit them.

use std::{collections::VecDeque, time::Duration};

use strongroom_base::NodeId;

use crate::{
    config::RaftTimes,
    monitoring::warnings::{Kind, OperatorWarning},
};

/// How many round trips are remembered. A member is polled twice a second.
const SAMPLES: usize = 6;

/// The durations of the latest calls to one member.
#[derive(Clone, Debug, Default)]
pub struct RoundTrips(VecDeque<Duration>);

impl RoundTrips {
    /// Adds the duration of a call to a member, and forgets the oldest sample if there are too
    /// many.
    pub(crate) fn record(&mut self, duration: Duration) {
        self.0.push_front(duration);
        self.0.truncate(SAMPLES);
    }

    /// Returns the duration of the most recent call to the member, or zero if there was none.
    pub(crate) fn latest(&self) -> Duration {
        self.0.front().copied().unwrap_or_default()
    }

    /// Returns the duration of the slowest recent call to the member, or zero if there was none.
    pub fn longest(&self) -> Duration {
        self.0.iter().max().copied().unwrap_or_default()
    }

    /// Returns the shortest round trip, which is the best estimate: the others may have waited for
    /// a new connection or a busy thread.
    pub fn shortest(&self) -> Duration {
        self.0.iter().min().copied().unwrap_or_default()
    }

    /// Returns a warning if the round trip is so long that it comes close to causing elections.
    pub fn warning(&self, node: NodeId, times: RaftTimes) -> Option<OperatorWarning> {
        // A vote must return within the shortest election timeout, and two heartbeats within a lease.
        let limit_ms = times.election_min_ms.min(times.election_max_ms / 2);
        let round_trip_ms = self.shortest().as_millis();
        if self.0.len() < SAMPLES || round_trip_ms <= u128::from(limit_ms) * 7 / 10 {
            return None;
        }
        let advised_ms =
            (2 * round_trip_ms).max((3 * times.heartbeat_ms).into()).next_multiple_of(500);
        let problem = format!(
            "the round trip to node {node} takes {round_trip_ms} ms, which can cause elections"
        );
        let advice = format!(
            "repair the link, or set raft.election_min_ms = {advised_ms} and raft.election_max_ms = {} \
             on every node",
            2 * advised_ms
        );
        Some(OperatorWarning::new(Kind::SlowLink, problem, advice))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::RaftConfig;

    #[test]
    fn only_a_link_that_stays_slow_is_a_warning_and_its_advice_ends_it() {
        let node = NodeId::new(2).unwrap();
        let defaults = RaftConfig::default().times();
        let mut calls = RoundTrips::default();
        for ms in [900, 340, 400, 400, 400, 400, 400] {
            calls.record(Duration::from_millis(ms));
            assert_eq!(calls.warning(node, defaults), None);
        }
        calls.record(Duration::from_millis(400));
        let warning = calls.warning(node, defaults).unwrap().message();
        assert!(warning.contains("min_ms = 1000 and raft.election_max_ms = 2000"), "{warning}");
        let advised = RaftTimes { election_min_ms: 1000, election_max_ms: 2000, ..defaults };
        assert_eq!(calls.warning(node, advised), None);
    }
}
