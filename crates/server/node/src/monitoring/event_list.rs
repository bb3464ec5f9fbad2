//! The latest changes of leader, quorum and members, for `status`.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use strongroom_wire::v1::ClusterEvent;

/// The period over which a node counts recent leader elections.
const MINUTE: Duration = Duration::from_mins(1);
/// How many recent changes of leader, quorum and members a node remembers for `status`.
const CLUSTER_EVENTS_MAX: usize = 20;

/// The latest changes of leader, quorum and members that this node has seen.
#[derive(Default)]
pub struct RecentClusterEvents {
    /// The most recent changes of leader, quorum and members, for `status`.
    latest: Mutex<VecDeque<ClusterEvent>>,
    /// When leaders were elected without a handover.
    elections: Mutex<Vec<Instant>>,
}

impl RecentClusterEvents {
    /// Returns the stored events, the oldest first.
    pub fn latest(&self) -> Vec<ClusterEvent> {
        let mut events = Vec::from(self.latest.lock().clone());
        events.sort_by_key(|event| event.time_ms);
        events
    }

    /// Records an election that was not caused by a handover.
    pub fn note_election(&self, seen: Instant) {
        let mut elections = self.elections.lock();
        elections.retain(|at| at.elapsed() < MINUTE);
        elections.push(seen);
    }

    /// Returns the number of elections without a handover in the last minute.
    pub fn elections_in_last_minute(&self) -> usize {
        self.elections.lock().iter().filter(|at| at.elapsed() < MINUTE).count()
    }

    /// Adds an event, and drops the oldest if the list is full.
    pub fn add(&self, event: ClusterEvent) {
        let mut latest = self.latest.lock();
        if latest.len() == CLUSTER_EVENTS_MAX {
            latest.pop_front();
        }
        latest.push_back(event);
    }
}
