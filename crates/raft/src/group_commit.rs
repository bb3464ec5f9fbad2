//! Group commit: proposals that arrive while a group of entries is being committed form the next
//! group.
//!
//! An append costs a message to each follower and back, a sync on each node, and a dozen task
//! wake-ups, whether it carries one entry or thirty; and a leader gets batches from every member.
//! So only one group is in progress at a time. If the round trip to a quorum is long, groups overlap.
//!
//! A busy member sends its next batch as soon as it has its verdicts, a moment after the group has
//! ended. The next group waits for such batches, or they would miss every second one (ADR 0052).

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use openraft::errors::RaftError;
use strongroom_base::LogIndex;
use tokio::sync::{mpsc, oneshot};

use crate::{
    errors::ProposeError,
    gathering::Gathering,
    node::{Library, Proposed},
    types::{Command, Reply},
};

/// Proposals that may wait for the group before theirs. Each member has one batch in progress and
/// rarely a few more entries.
const WAITING_MAX: usize = 1024;
/// Entries of a group.
const GROUP_MAX: usize = 64;
/// A group waits for the one before it no longer.
const PATIENCE: Duration = Duration::from_millis(20);
/// A command of this size, about four uses, comes from a busy member: another one will follow.
const BUSY_BYTES: usize = 2048;

/// A command, and the sender for its result.
struct Proposal {
    command: Bytes,
    since: Instant,
    answer: oneshot::Sender<Result<Proposed, ProposeError>>,
}

/// The way into the log.
pub(crate) struct Proposals(mpsc::Sender<Proposal>);

/// Its other end.
pub(crate) struct Groups(mpsc::Receiver<Proposal>);

/// Both ends.
pub(crate) fn proposals() -> (Proposals, Groups) {
    let (sender, receiver) = mpsc::channel(WAITING_MAX);
    (Proposals(sender), Groups(receiver))
}

impl Proposals {
    /// Returns once the command is applied here. Dropping the future withdraws the command if its
    /// group was not appended yet.
    pub(crate) async fn propose(&self, command: Bytes) -> Result<Proposed, ProposeError> {
        let (answer, result) = oneshot::channel();
        let proposal = Proposal { command, since: Instant::now(), answer };
        if self.0.send(proposal).await.is_err() {
            return Err(ProposeError::Stopped);
        }
        // The task that was to answer has ended: the entry may be in the log.
        result.await.unwrap_or(Err(ProposeError::Unknown))
    }
}

impl Groups {
    /// Appends one group after the other, until Raft stops.
    pub(crate) async fn run(mut self, raft: Library) {
        let (mut group, mut expected) = (Vec::new(), 0);
        let mut gathering = Gathering::of_this_thread(Instant::now());
        while self.0.recv_many(&mut group, GROUP_MAX).await > 0 {
            self.gather(&mut group, expected, &mut gathering).await;
            group.retain(|proposal| !proposal.answer.is_closed());
            if group.is_empty() {
                continue;
            }
            let (began, answered) = (Instant::now(), busy(&group));
            let applied = append(raft.clone(), std::mem::take(&mut group));
            // Continues in the background if it takes longer.
            let in_time = tokio::time::timeout(PATIENCE, tokio::spawn(applied)).await.is_ok();
            gathering.committed(began, Instant::now());
            expected = if in_time && answered > 0 { answered + self.0.len() } else { 0 };
        }
    }

    /// Waits until the group has `expected` proposals, within the limits of `gathering`.
    async fn gather(
        &mut self,
        group: &mut Vec<Proposal>,
        expected: usize,
        gathering: &mut Gathering,
    ) {
        let expected = expected.min(GROUP_MAX);
        if expected < 2 {
            return;
        }
        // The members wait for their callers first.
        let Some(end) = gathering.end_of_wait(1, Instant::now()) else { return };
        while group.len() < expected {
            let room = GROUP_MAX - group.len();
            let more = tokio::time::timeout_at(end.into(), self.0.recv_many(group, room));
            if !matches!(more.await, Ok(1..)) {
                break;
            }
        }
        gathering.waited(group.len() >= expected, Instant::now());
    }
}

/// How many of these come from busy members.
fn busy(group: &[Proposal]) -> usize {
    group.iter().filter(|proposal| proposal.command.len() >= BUSY_BYTES).count()
}

/// Appends a group, and sends each proposer the result of its command.
async fn append(raft: Library, group: Vec<Proposal>) {
    let (commands, waiting): (Vec<_>, Vec<_>) = group
        .into_iter()
        .map(|Proposal { command, since, answer }| (Command(command), (since, answer)))
        .unzip();
    // If Raft has stopped, the answers are dropped: the entries may be in the log.
    let Ok(results) = raft.client_write_many(commands).await else { return };
    let mut results = results.zip(stream::iter(waiting));
    while let Some((result, (since, answer))) = results.next().await {
        let Ok(result) = result else { return };
        let proposed = result.map(|written| {
            let Reply { outcome, committed } = written.response;
            let commit = committed.unwrap_or_else(Instant::now).saturating_duration_since(since);
            Proposed { index: LogIndex(written.log_id.index), outcome: outcome.0, commit }
        });
        // A proposer that no longer waits needs no answer.
        let _gone = answer.send(proposed.map_err(|error| RaftError::APIError(error).into()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn nobody_waits_for_groups_that_are_gone() {
        let (proposals, mut groups) = proposals();
        let (outcome, ()) = tokio::join!(proposals.propose(Bytes::new()), async {
            drop(groups.0.recv().await);
        });
        assert_eq!(outcome, Err(ProposeError::Unknown), "it may be in the log");
        drop(groups);
        assert_eq!(proposals.propose(Bytes::new()).await, Err(ProposeError::Stopped));
    }

    #[tokio::test]
    async fn a_group_waits_for_an_expected_proposal_but_not_for_long() {
        let (proposals, mut groups) = proposals();
        let mut gathering = Gathering::with_free_processors(Instant::now());
        // A commit that ends in a second leaves that long for the wait, however busy the machine is.
        gathering.committed(Instant::now(), Instant::now() + Duration::from_secs(1));
        let late = async {
            tokio::task::yield_now().await;
            proposals.propose(Bytes::new()).await
        };
        let mut group = Vec::new();
        tokio::select! {
            () = groups.gather(&mut group, 2, &mut gathering) => {}
            _ = futures::future::join(proposals.propose(Bytes::new()), late) => panic!("answered"),
        }
        assert_eq!(group.len(), 2);
        groups.gather(&mut group, 3, &mut gathering).await;
        assert_eq!(group.len(), 2);
    }
}
