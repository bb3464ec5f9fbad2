//! The membership workload: changes the members, one change at a time, while callers work and
//! faults happen. New nodes replace members. Sometimes a node joins without replacing one, and then
//! a random member is removed.

use std::{
    collections::BTreeSet,
    ops::RangeInclusive,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::ensure;
use futures::future::join_all;
use rand::RngExt as _;
use strongroom_testkit::Node;
use strongroom_wire::v1::ListMembersRequest;
use tokio::task::JoinSet;

use crate::{calls::voters, finale::retry_until_ok, scribe::RecordingClient, stand::TestBench};

/// Pause between two changes, in milliseconds.
const CHANGE_MS: RangeInclusive<u64> = 2_000..=6_000;
/// Pause between two attempts of a step, in milliseconds.
const AGAIN_MS: RangeInclusive<u64> = 200..=400;
/// When all faults are healed, each step of a change succeeds within this time.
const PATIENCE: Duration = Duration::from_mins(1);
/// The deadline of a request to one member.
const ANSWERS: Duration = Duration::from_secs(2);
/// The number of key operations that are tried on a node that has left.
const USES: usize = 4;

pub(super) fn start(stand: &Arc<TestBench>, callers: &mut JoinSet<()>) {
    callers.spawn(change(Arc::clone(stand)));
}

async fn change(stand: Arc<TestBench>) {
    let mut scribe = stand.history.new_client();
    let members = stand.ids();
    for new in stand.cluster.nodes().iter().filter(|node| !members.contains(&node.id)) {
        scribe.pause(CHANGE_MS).await;
        let _alone = stand.roster.changing.lock().await;
        if !stand.should_continue() {
            return;
        }
        let changed = match scribe.random.random_ratio(2, 3) {
            true => replace(&stand, &mut scribe, new).await,
            false => add_and_remove(&stand, &mut scribe, new).await,
        };
        if let Err(error) = changed {
            // The final list shows it to the checker.
            println!("  a change of the members is not complete: {error:#}");
            return;
        }
    }
}

/// Lets `new` replace a random member.
async fn replace(
    stand: &TestBench,
    scribe: &mut RecordingClient,
    new: &Arc<Node>,
) -> anyhow::Result<()> {
    let old = stand.cluster.node(stand.random_member(scribe).user.node);
    println!("  node {} replaces node {}", new.id, old.id);
    stand.note("changing", old, []);
    join(stand, scribe, new, Some(old.id)).await?;
    leave(stand, scribe, old).await?;
    stand.note("settled", new, []);
    Ok(())
}

/// Adds `new`, and removes a random member, which can be `new` itself.
async fn add_and_remove(
    stand: &TestBench,
    scribe: &mut RecordingClient,
    new: &Arc<Node>,
) -> anyhow::Result<()> {
    join(stand, scribe, new, None).await?;
    let mut patience = StepRetryLimit::new("a node joins");
    while !are_members(stand, &ids(stand)).await {
        patience.pause(stand, scribe).await?;
    }
    stand.note("settled", new, []);
    let old = stand.cluster.node(stand.random_member(scribe).user.node);
    println!("  node {} was added, node {} is removed", new.id, old.id);
    stand.note("changing", old, []);
    let mut patience = StepRetryLimit::new("a member is removed");
    loop {
        let administrator = &stand.random_endpoint(scribe).administrator;
        if scribe.remove_member(administrator, old.id).await.is_ok() {
            break;
        }
        patience.pause(stand, scribe).await?;
    }
    leave(stand, scribe, old).await
}

/// Adds a node to the list of members, starts and unseals it. Callers use it from then on.
async fn join(
    stand: &TestBench,
    scribe: &mut RecordingClient,
    new: &Arc<Node>,
    replaces: Option<u64>,
) -> anyhow::Result<()> {
    stand.note("changing", new, []);
    let mut patience = StepRetryLimit::new("a member is added");
    loop {
        let administrator = &stand.random_endpoint(scribe).administrator;
        if scribe.add_member(administrator, new.id, replaces).await.is_ok() {
            break;
        }
        patience.pause(stand, scribe).await?;
    }
    let mut patience = StepRetryLimit::new("a new member serves");
    while let Err(error) = stand.bring_up(new).await {
        println!("  a new member: {error:#}");
        patience.pause(stand, scribe).await?;
    }
    stand.roster.add(new.id);
    Ok(())
}

/// Waits until a member has left, and checks that it is shut out. Then its process ends.
async fn leave(
    stand: &TestBench,
    scribe: &mut RecordingClient,
    old: &Arc<Node>,
) -> anyhow::Result<()> {
    let mut rest = ids(stand);
    rest.remove(&old.id);
    let mut patience = StepRetryLimit::new("a member leaves");
    while !are_members(stand, &rest).await {
        patience.pause(stand, scribe).await?;
    }
    stand.note("left", old, []);
    stand.roster.remove(old.id);
    stand.cluster.set_member_count(rest.len() as u64);
    let (place, key) = (stand.clients_of(old.id), &stand.steady_keys[0]);
    let uses = (0..USES).map(|_| async {
        let used = stand.history.new_client().create_ciphertext(&place.user, key, None).await;
        stand.blobs.lock().extend(used);
    });
    join_all(uses).await;
    let member = stand.random_member(scribe).clone();
    let _refused = scribe.add_member(&member.administrator, old.id, None).await;
    stand.retire(old).await
}

fn ids(stand: &TestBench) -> BTreeSet<u64> {
    stand.ids().into_iter().collect()
}

/// Limits the retries of one step of a membership change. Faults can delay the step indefinitely.
/// But callers stop only when all faults are healed, and the step must succeed soon after that.
struct StepRetryLimit {
    step: &'static str,
    healed: Option<Instant>,
}

impl StepRetryLimit {
    fn new(step: &'static str) -> Self {
        Self { step, healed: None }
    }

    /// Waits before the next attempt.
    ///
    /// # Errors
    ///
    /// When all faults have been healed for longer than [`PATIENCE`].
    async fn pause(
        &mut self,
        stand: &TestBench,
        scribe: &mut RecordingClient,
    ) -> anyhow::Result<()> {
        if !stand.should_continue() {
            let since = self.healed.get_or_insert_with(Instant::now).elapsed();
            ensure!(since < PATIENCE, "{}: not {PATIENCE:?} after the last fault", self.step);
        }
        scribe.pause(AGAIN_MS).await;
        Ok(())
    }
}

/// Whether exactly these nodes are members with a vote, and will stay so: a leader and a majority that
/// follows it have the log entry that says it.
async fn are_members(stand: &TestBench, wanted: &BTreeSet<u64>) -> bool {
    let ask = |id: &u64| {
        let caller = stand.clients_of(*id).auditor.clone().with_deadline(ANSWERS);
        async move {
            let listed = caller.cluster().list_members(ListMembersRequest {}).await;
            let listed = listed.ok()?.into_inner();
            let are_these = voters(&listed) == *wanted && listed.members.len() == wanted.len();
            are_these.then_some((caller.node, listed.leader_id, listed.term))
        }
    };
    let agreed: Vec<_> = join_all(wanted.iter().map(ask)).await.into_iter().flatten().collect();
    agreed.iter().any(|(node, leader, term)| {
        let follow = agreed.iter().filter(|(_, of, at)| (of, at) == (leader, term)).count();
        node == leader && follow > wanted.len() / 2
    })
}

/// Waits until the members are the expected ones, and records the member list of each of them.
///
/// # Errors
///
/// Fails if a member does not respond.
pub(crate) async fn list(stand: &TestBench) -> anyhow::Result<()> {
    let (mut scribe, wanted, began) = (stand.history.new_client(), ids(stand), Instant::now());
    while !are_members(stand, &wanted).await && began.elapsed() < PATIENCE {
        scribe.pause(AGAIN_MS).await;
    }
    for id in wanted {
        let place = stand.clients_of(id);
        let list = async |scribe: &mut RecordingClient| scribe.list_members(&place.auditor).await;
        retry_until_ok(&mut scribe, list).await?;
    }
    Ok(())
}
