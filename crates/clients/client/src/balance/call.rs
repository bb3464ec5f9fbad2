//! Runs one call: attempts it at one node after another, until one sends a final response or the
//! deadline passes.

use std::{
    future::Future,
    pin::pin,
    time::{Duration, Instant},
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use rand::random;
use strongroom_base::RequestId;
use tonic::{Code, Status};
use tracing::debug;

use super::{
    connection::Connection,
    endpoint::{Lease, Presence},
    outcome::Outcome,
    pool::{Pool, Tried},
};
use crate::{
    attempt::CALL_TIMEOUT_MAX,
    error::{Error, ErrorOrigin, FailedAddress, reason},
    repeats::Repeat,
    retry::{self, Next},
};

/// Maximum number of rounds over all nodes in one call. With the backoff between them, they outlast
/// the longest deadline that a node accepts.
const ROUNDS_MAX: u32 = 128;
/// How often to check for another healthy node after a call's node has stopped responding.
const HEALTHY_NODE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The minimum timeout for an attempt that generates an RSA key, because the next node would have
/// to start over.
const LONG_ATTEMPT_TIMEOUT_MIN: Duration = Duration::from_secs(40);

/// The timeout, retry and hedging settings of one call.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Plan {
    /// Whether the call may be retried if its outcome is unknown.
    pub repeat: Repeat,
    /// Whether the call may change something. If so, a refusal is reported only if no earlier
    /// attempt may have taken effect. Otherwise the outcome is unknown.
    pub changes: bool,
    /// The time limit for all attempts and waits together.
    pub timeout: Duration,
    /// The id under which the service records each attempt of the call.
    pub request_id: RequestId,
    /// If there is no response for this long, a second attempt goes to another node, and the first
    /// response wins. Each attempt has its own audit record. This applies only to calls that are
    /// harmless to retry.
    pub hedge_after: Option<Duration>,
    /// Whether to give up after the first round in which no node can be reached or will soon be
    /// unsealed, instead of trying until the deadline.
    pub fail_fast: bool,
    /// Whether a node may need many seconds for one attempt, as for generating an RSA key, so that
    /// attempts get a longer timeout.
    has_long_attempts: bool,
    /// If connecting takes longer than this, the call tries the next node, and returns to this one
    /// later.
    pub(crate) connect_failover_after: Option<Duration>,
}

impl Plan {
    /// Creates the plan for a call that may change something, has a new request id, does not hedge,
    /// and tries until its deadline.
    #[must_use]
    pub fn new(repeat: Repeat, timeout: Duration) -> Self {
        let request_id = RequestId::from_random(random());
        Self {
            repeat,
            changes: true,
            timeout,
            request_id,
            hedge_after: None,
            fail_fast: false,
            has_long_attempts: false,
            connect_failover_after: None,
        }
    }

    /// Sets whether the call may change something: see [`changes`](super::changes).
    #[must_use]
    pub fn with_changes(mut self, changes: bool) -> Self {
        self.changes = changes;
        self
    }

    /// Sets whether a node may need many seconds for the call.
    #[doc(hidden)]
    pub fn with_long_attempts(mut self, are_long: bool) -> Self {
        self.has_long_attempts = are_long;
        self
    }

    /// Sets a request id that the caller chose.
    #[must_use]
    pub fn with_request_id(mut self, request_id: RequestId) -> Self {
        self.request_id = request_id;
        self
    }

    /// Sets the delay without a response after which a second attempt is sent, or turns hedging
    /// off.
    #[must_use]
    pub fn with_hedge(mut self, delay: Option<Duration>) -> Self {
        self.hedge_after = delay;
        self
    }

    /// Sets whether to give up after the first round in which no node can be reached.
    #[must_use]
    pub fn with_fail_fast(mut self, fail_fast: bool) -> Self {
        self.fail_fast = fail_fast;
        self
    }
}

/// The connection, timeout and request id for one attempt of a call.
#[derive(Debug)]
#[non_exhaustive]
pub struct Attempt {
    /// The connection to the node that was picked.
    pub connection: Connection,
    /// The attempt's timeout, for the `grpc-timeout` header.
    pub time: Duration,
    /// The value for the `x-request-id` header, which is the same for all attempts of a call.
    pub request_id: RequestId,
    /// Lets a streaming call notice when the node is lost.
    pub presence: Presence,
}

impl Pool {
    /// Makes a call. `send` makes one attempt, and is called again for another node if `plan` and
    /// the failure allow it.
    ///
    /// An attempt's future is dropped when the attempt is abandoned: it timed out, another attempt
    /// got a response, or its node was lost while another is healthy and a retry is harmless.
    /// Dropping this future abandons the attempts in the same way.
    ///
    /// # Errors
    ///
    /// Returns the most informative failure, with the others attached. For a change, that is an
    /// unknown outcome once any attempt may have taken effect, whatever the later responses were.
    pub async fn call<A, F>(&self, plan: &Plan, send: impl Fn(Attempt) -> F) -> Result<A, Error>
    where
        F: Future<Output = Result<A, Status>>,
    {
        let mut progress = CallProgress::new(self, plan);
        self.budget().deposit();
        if tokio::time::timeout(plan.timeout, self.resolved()).await.is_err() {
            return Err(Error::deadline_exceeded(plan.timeout));
        }
        loop {
            if progress.time_left().is_zero() {
                return Err(progress.into_most_informative_error());
            }
            if !progress.acquire_retry_budget().await {
                return Err(progress.into_most_informative_error());
            }
            let Some(lease) = progress.pick() else {
                if progress.next_round().await {
                    continue;
                }
                return Err(progress.into_most_informative_error());
            };
            let errors = match attempt_with_hedge(&mut progress, lease, &send).await {
                Ok(response) => return Ok(response),
                Err(errors) => errors,
            };
            let mut stops = false;
            for error in errors {
                stops |= progress.record_failure(error) == Next::Stop;
            }
            if stops {
                return Err(progress.into_last_error());
            }
        }
    }
}

/// Runs one attempt, and a hedged second one if the plan asks for it. The first successful response
/// wins. Otherwise returns the errors of the failed attempts, in the order in which they failed.
async fn attempt_with_hedge<A, F>(
    progress: &mut CallProgress<'_>,
    lease: Lease,
    send: &impl Fn(Attempt) -> F,
) -> Result<A, Vec<Error>>
where
    F: Future<Output = Result<A, Status>>,
{
    let (pool, plan) = (progress.pool, progress.plan);
    let mut running = FuturesUnordered::new();
    running.push(run_attempt(pool, plan, lease, progress.attempt_timeout(), send));
    let delay = plan.hedge_after.filter(|_| plan.repeat == Repeat::Harmless);
    let mut may_hedge = delay.is_some();
    let mut hedge = pin!(tokio::time::sleep(delay.unwrap_or(plan.timeout)));
    let mut errors = Vec::new();
    loop {
        tokio::select! {
            // `running` is never empty here, because the last failure returns.
            Some(result) = running.next() => match result {
                Ok(response) => return Ok(response),
                Err(error) => {
                    let stop = retry::next(&error, plan.repeat) == Next::Stop;
                    errors.push(error);
                    // For a change, wait until the result of every attempt is known.
                    if (stop && !plan.changes) || running.is_empty() {
                        return Err(errors);
                    }
                }
            },
            () = &mut hedge, if may_hedge => {
                may_hedge = false;
                let time = progress.attempt_timeout();
                if let Some(lease) = pool.pick_healthy(&mut progress.tried)
                    && pool.budget().withdraw()
                {
                    debug!(address = %lease.address(), "hedged");
                    running.push(run_attempt(pool, plan, lease, time, send));
                }
            }
        }
    }
}

/// Sends one attempt of a client's call to the leased node, and records the outcome in that node's
/// load and health. Gives up early on a lost node if a retry is harmless.
async fn run_attempt<A, F>(
    pool: &Pool,
    plan: &Plan,
    lease: Lease,
    time: Duration,
    send: &impl Fn(Attempt) -> F,
) -> Result<A, Error>
where
    F: Future<Output = Result<A, Status>>,
{
    let started_at = Instant::now();
    let mut time = time;
    if let Some(connect_timeout) = plan.connect_failover_after {
        if let Err(error) = lease.connection().connect_within(connect_timeout.min(time)).await {
            let error = error.with_attempt(lease.address(), plan.request_id);
            lease.end(Outcome::of(&error));
            return Err(error);
        }
        time = time.saturating_sub(started_at.elapsed());
    }
    let sent = send(Attempt {
        connection: lease.connection(),
        time,
        request_id: plan.request_id,
        presence: lease.presence(),
    });
    let (error, outcome) = tokio::select! {
        biased;
        response = tokio::time::timeout(time, sent) => match response {
            Ok(Ok(response)) => {
                lease.end(Outcome::Answered);
                return Ok(response);
            }
            Ok(Err(status)) => {
                let error = Error::from_status(&status, time);
                let outcome = Outcome::of(&error);
                (error, outcome)
            }
            Err(_) => (Error::deadline_exceeded(time), Outcome::GivenUp),
        },
        () = wait_for_failover(pool, &lease), if plan.repeat == Repeat::Harmless => {
            (Error::node_unresponsive(started_at.elapsed()), Outcome::GivenUp)
        }
    };
    let error = error.with_attempt(lease.address(), plan.request_id);
    debug!(address = %lease.address(), reason = error.reason(), "attempt failed");
    lease.end(outcome);
    if error.origin() != ErrorOrigin::Service {
        pool.doubt();
    }
    Err(error)
}

/// Waits until the lease's node is lost and another node is healthy.
async fn wait_for_failover(pool: &Pool, lease: &Lease) {
    let mut presence = lease.presence();
    loop {
        presence.lost().await;
        if pool.another_is_healthy(lease.endpoint_id()) {
            return;
        }
        tokio::time::sleep(HEALTHY_NODE_POLL_INTERVAL).await;
    }
}

/// The retry state of one call: its deadline, its round over the nodes, and its failures so far.
struct CallProgress<'a> {
    /// The cluster's nodes, among which the call's attempts are balanced.
    pool: &'a Pool,
    /// The call's timeout, retry and hedging settings.
    plan: &'a Plan,
    /// The time after which the call makes no more attempts.
    deadline: Instant,
    /// The nodes that the call has tried in the current round.
    tried: Tried,
    /// The number of the current round over the nodes, starting at 1.
    round: u32,
    /// True if the next attempt must wait for the next round.
    round_over: bool,
    /// The minimum delay before the next round. `None` means that no failure in this round suggests
    /// that another round could succeed.
    next_round_delay: Option<Duration>,
    /// True if the next attempt must be paid for from the retry budget.
    needs_budget: bool,
    /// The newest failure at each address and, if that is a timeout, the one before it.
    failures: Vec<Error>,
    /// Number of attempts that have failed.
    failure_count: u32,
    /// For a change, the first failed attempt that may have taken effect.
    doubt: Option<UncertainAttempt>,
}

/// A failed attempt of a change that may nevertheless have taken effect.
struct UncertainAttempt {
    error: Error,
    /// Number of failed attempts at that time, including this one.
    number: u32,
}

impl<'a> CallProgress<'a> {
    fn new(pool: &'a Pool, plan: &'a Plan) -> Self {
        Self {
            pool,
            plan,
            deadline: Instant::now() + plan.timeout.min(CALL_TIMEOUT_MAX),
            tried: Tried::default(),
            round: 1,
            round_over: false,
            next_round_delay: None,
            needs_budget: false,
            failures: Vec::new(),
            failure_count: 0,
            doubt: None,
        }
    }

    /// Picks the node for the next attempt, or returns `None` if the round is over.
    fn pick(&mut self) -> Option<Lease> {
        if self.round_over {
            None
        } else if self.plan.changes || self.plan.repeat != Repeat::Harmless {
            // Don't prefer the leader for these calls. If it dies, a follower finds out what became
            // of the calls that it forwarded, but the leader's own callers never do.
            self.pool.pick(&mut self.tried)
        } else {
            self.pool.pick_preferring_leader(&mut self.tried)
        }
    }

    /// Returns the time left until the deadline, or zero.
    fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Returns the timeout for an attempt at the node that was just picked.
    fn attempt_timeout(&self) -> Duration {
        let nodes_left = self.pool.untried(&self.tried) + 1;
        let share = retry::attempt_timeout(self.time_left(), nodes_left, self.plan.repeat);
        if self.plan.has_long_attempts {
            share.max(LONG_ATTEMPT_TIMEOUT_MIN).min(self.time_left())
        } else {
            share
        }
    }

    /// Records a failure and its effect on the round, and returns what to do next.
    fn record_failure(&mut self, error: Error) -> Next {
        let mut next = retry::next(&error, self.plan.repeat);
        let will_reconnect =
            self.plan.connect_failover_after.is_some() && error.is_slow_connection();
        if self.plan.fail_fast && retry::needs_intervention(&error) && !will_reconnect {
            next = Next::Elsewhere;
        }
        self.needs_budget |= !retry::is_exempt_from_retry_budget(&error);
        let longest = self.next_round_delay.unwrap_or_default();
        match next {
            Next::Stop | Next::Elsewhere => {}
            Next::ElsewhereOrLater(delay_min) => {
                self.next_round_delay = Some(longest.max(delay_min))
            }
            Next::After(delay) => {
                self.next_round_delay = Some(longest.max(delay));
                self.round_over = true;
            }
        }
        self.failure_count += 1;
        if self.plan.changes && self.doubt.is_none() && !error.is_surely_not_executed() {
            self.doubt =
                Some(UncertainAttempt { error: error.clone(), number: self.failure_count });
        }
        // Keep a node's earlier failure if this one is a timeout: the last attempt may have had
        // almost no time, so the earlier one says more.
        let is_timeout = |error: &Error| error.code() == Code::DeadlineExceeded;
        self.failures.retain(|other| {
            other.address() != error.address() || (is_timeout(&error) && !is_timeout(other))
        });
        self.failures.push(error);
        next
    }

    /// Takes an extra attempt from the retry budget if one is owed, waiting if necessary. Returns
    /// false if the deadline would pass first.
    async fn acquire_retry_budget(&mut self) -> bool {
        while self.needs_budget {
            if self.pool.budget().withdraw() {
                self.needs_budget = false;
                break;
            }
            let wait = retry::backoff(u32::MAX, random());
            if wait >= self.time_left() {
                return false;
            }
            tokio::time::sleep(wait).await;
        }
        true
    }

    /// Waits for the next round, or returns false if there will be none.
    async fn next_round(&mut self) -> bool {
        // Nodes that were skipped while others were healthy may serve later.
        let has_skipped_nodes = self.pool.untried(&self.tried) > 0 && !self.plan.fail_fast;
        let wait = match self.next_round_delay {
            Some(wait) => wait,
            None if has_skipped_nodes => Duration::ZERO,
            None => return false,
        };
        // If the service advised a delay, use that with a little jitter instead of our own backoff.
        let wait = if self.round_over {
            wait.mul_f64(1.0 + random::<f64>() / 4.0)
        } else {
            wait.max(retry::backoff(self.round, random()))
        };
        if self.round >= ROUNDS_MAX || wait >= self.time_left() {
            return false;
        }
        tokio::time::sleep(wait).await;
        self.round += 1;
        self.round_over = false;
        self.next_round_delay = None;
        self.tried.clear();
        true
    }

    /// Returns the newest failure, with the others attached.
    fn into_last_error(self) -> Error {
        let last = self.failures.len().checked_sub(1);
        self.into_reported_error(last)
    }

    /// Returns the most informative failure, with the others attached. An unknown outcome is never
    /// hidden behind another response.
    fn into_most_informative_error(self) -> Error {
        let most_informative = (0..self.failures.len()).max_by_key(|&index| {
            let error = &self.failures[index];
            // A node that is too old says more about the cluster than one that is down.
            let is_too_old = error.reason() == reason::MEMBER_TOO_OLD;
            (!error.is_surely_not_executed(), error.origin(), is_too_old)
        });
        self.into_reported_error(most_informative)
    }

    /// Returns the failure at `index`, or an unknown outcome if an attempt before the newest may
    /// have taken effect. A later refusal may even result from that attempt, for example because
    /// the key is already disabled.
    fn into_reported_error(mut self, index: Option<usize>) -> Error {
        let uncertain_attempt = self
            .doubt
            .take()
            .filter(|uncertain_attempt| uncertain_attempt.number < self.failure_count);
        if let (Some(uncertain_attempt), Some(last)) = (uncertain_attempt, self.failures.last()) {
            return uncertain_attempt
                .error
                .followed_by(last)
                .with_earlier_failures(self.failed_addresses());
        }
        match index {
            Some(index) => {
                self.failures.remove(index).with_earlier_failures(self.failed_addresses())
            }
            None => Error::deadline_exceeded(self.plan.timeout),
        }
    }

    /// Returns the address and error of each recorded failure, to attach to the error that the
    /// caller gets.
    fn failed_addresses(&self) -> Vec<FailedAddress> {
        self.failures.iter().filter_map(Error::to_failed_address).collect()
    }
}
