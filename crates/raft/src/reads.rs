//! Read indexes, shared by all who ask at the same time.
//!
//! Only one confirmation by a quorum is in progress at a time. Callers that arrive meanwhile wait
//! for the next one, which begins after all of them have asked, so an index is never older than the
//! request.
//!
//! The library can take a late acknowledgement for that of a newer request that ends at the same entry. A leader that was
//! replaced meanwhile would then confirm a read. So [`Answers`] must show the quorum, too.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared},
};
use openraft::{ReadPolicy, async_runtime::WatchReceiver as _};
use parking_lot::Mutex;
use strongroom_base::LogIndex;
use tokio::sync::watch;

use crate::{errors::ReadError, node::Library};

type Round = Shared<BoxFuture<'static, Result<LogIndex, ReadError>>>;

/// How long a round waits for answers that the library has counted already. Its heartbeats are under way.
const ANSWERS_PATIENCE: Duration = Duration::from_millis(500);

/// For each follower, the newest request by which it has accepted this node as leader: its term, and when it was sent.
/// Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Answers(watch::Sender<BTreeMap<u64, (u64, Instant)>>);

impl Answers {
    pub(crate) fn note(&self, follower: u64, term: u64, sent: Instant) {
        self.0.send_modify(|all| {
            let newest = all.entry(follower).or_insert((term, sent));
            *newest = (term, sent).max(*newest);
        });
    }

    /// Waits until a majority of each set of voters has accepted `leader` in `term`, by requests sent since then.
    async fn of_quorum(
        &self,
        voters: &[BTreeSet<u64>],
        (leader, term): (u64, u64),
        since: Instant,
    ) {
        let has_quorum = |all: &BTreeMap<u64, (u64, Instant)>| {
            let accepts = |node: &&u64| {
                **node == leader || all.get(node).is_some_and(|it| it.0 == term && it.1 >= since)
            };
            voters.iter().all(|voters| 2 * voters.iter().filter(accepts).count() > voters.len())
        };
        // The sender is `self`.
        let _ = self.0.subscribe().wait_for(has_quorum).await;
    }
}

#[derive(Default)]
pub(crate) struct ReadRounds {
    pub(crate) answers: Answers,
    /// The round that has not begun, if someone waits for it.
    next: Mutex<Option<Round>>,
    /// Held by the round under way.
    turn: tokio::sync::Mutex<()>,
}

impl ReadRounds {
    /// A log index such that the state at or after it reflects every change that was acknowledged
    /// before this call.
    pub(crate) async fn read_index(
        self: &Arc<Self>,
        raft: &Library,
    ) -> Result<LogIndex, ReadError> {
        let round = {
            let mut next = self.next.lock();
            let join = || {
                let rounds = Arc::clone(self);
                let raft = raft.clone();
                async move { rounds.round(|| confirm(raft, &rounds.answers)).await }
                    .boxed()
                    .shared()
            };
            next.get_or_insert_with(join).clone()
        };
        round.await
    }

    async fn round<F>(&self, confirm: impl FnOnce() -> F) -> Result<LogIndex, ReadError>
    where
        F: Future<Output = Result<LogIndex, ReadError>>,
    {
        let _turn = self.turn.lock().await;
        // From here on a question is too late for this round.
        self.next.lock().take();
        confirm().await
    }
}

async fn confirm(raft: Library, answers: &Answers) -> Result<LogIndex, ReadError> {
    let began = Instant::now();
    let linearizer = raft.get_read_linearizer(ReadPolicy::ReadIndex).await?;
    let (read, members) =
        (linearizer.read_log_id(), Arc::clone(&raft.metrics().borrow_watched().membership_config));
    let leader = read.committed_leader_id();
    let confirmed =
        answers.of_quorum(members.get_joint_config(), (leader.node_id, leader.term), began);
    tokio::time::timeout(ANSWERS_PATIENCE, confirmed).await.map_err(|_| ReadError::NoQuorum)?;
    Ok(LogIndex(read.index()))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use tokio::sync::Notify;

    use super::*;

    #[test]
    fn only_answers_to_later_requests_of_this_term_confirm_a_read() {
        let (answers, earlier) = (Answers::default(), Instant::now());
        let began = earlier + Duration::from_millis(1);
        let confirms = |voters: &[[u64; 3]]| {
            let voters = Vec::from_iter(voters.iter().copied().map(BTreeSet::from));
            answers.of_quorum(&voters, (1, 7), began).now_or_never().is_some()
        };
        answers.note(2, 7, earlier);
        answers.note(3, 6, began);
        assert!(!confirms(&[[1, 2, 3]]));
        answers.note(2, 7, began);
        answers.note(2, 7, earlier);
        assert!(confirms(&[[1, 2, 3]]) && !confirms(&[[1, 2, 3], [1, 3, 4]]));
    }

    #[tokio::test]
    async fn a_question_asked_during_a_round_waits_for_the_next() {
        let rounds = Arc::new(ReadRounds::default());
        let begun = Arc::new(AtomicU64::new(0));
        let go = Arc::new(Notify::new());
        let ask = || {
            let (rounds, begun, go) = (Arc::clone(&rounds), Arc::clone(&begun), Arc::clone(&go));
            let join = {
                let mut next = rounds.next.lock();
                let rounds = Arc::clone(&rounds);
                let make = || {
                    let round = async move {
                        let confirm = || async move {
                            let number = begun.fetch_add(1, Ordering::SeqCst) + 1;
                            go.notified().await;
                            Ok(LogIndex(number))
                        };
                        rounds.round(confirm).await
                    };
                    round.boxed().shared()
                };
                next.get_or_insert_with(make).clone()
            };
            tokio::spawn(join)
        };
        let first = ask();
        while begun.load(Ordering::SeqCst) == 0 {
            tokio::task::yield_now().await;
        }
        let (second, third) = (ask(), ask());
        go.notify_one();
        assert_eq!(first.await.unwrap(), Ok(LogIndex(1)));
        go.notify_one();
        assert_eq!(second.await.unwrap(), Ok(LogIndex(2)));
        assert_eq!(third.await.unwrap(), Ok(LogIndex(2)));
    }
}
