//! Makes calls and records them in the history. Each recording client is one process of the
//! history.
//!
//! A call is recorded before anything is sent, and again when its response has arrived. After a
//! call with an unknown outcome, the client continues with a new process number, because the old
//! call may still take effect.

use std::{
    future::Future,
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use strongroom_jepsen::{
    history::{HistoryRecorder, PendingOperation},
    kms,
    value::EdnValue,
};
use strongroom_testkit::{Caller, StatusExt as _};
use tonic::Status;
use uuid::Uuid;

/// The time limit for a call, which is longer than any deadline, even for all pages of a long list.
const CALL_TIMEOUT: Duration = Duration::from_mins(1);
/// Pause before a node that does not serve is called again.
const TROUBLE_MS: RangeInclusive<u64> = 400..=1000;
/// The reason that is recorded for a refusal without one. No node should return such a refusal.
const NO_REASON: &str = "NO_REASON";
/// The multiplier that gives each recording client a different seed (the golden ratio, as a
/// fraction of 2^64).
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// The history of a run in progress, and the numbers of its processes. Clones write to the same
/// history.
#[derive(Clone)]
pub(crate) struct SharedHistory {
    pub(crate) recorder: HistoryRecorder,
    processes: Arc<AtomicU64>,
    pub(crate) seed: u64,
}

/// A client that makes one call at a time, and records each in the history.
pub(crate) struct RecordingClient {
    book: SharedHistory,
    process: u64,
    pub(crate) random: StdRng,
}

/// The description of a call that is about to be made and recorded.
pub(crate) struct CallInvocation<'a> {
    /// The operation's name in histories.
    pub(crate) f: &'static str,
    /// The value of the invocation in histories.
    pub(crate) value: EdnValue,
    /// The gRPC client that makes the call, with its node and token.
    pub(crate) caller: &'a Caller,
    /// Name of the token, if it may be revoked.
    pub(crate) credential: Option<&'a str>,
    /// Whether the audit log contains the request id. Calls about shares and seals have none.
    pub(crate) has_id: bool,
}

/// Why a recorded call returned no result, and whether it may still have taken effect.
#[derive(Clone, Debug)]
pub(crate) struct RecordedCallError {
    /// The error reason, from the product or from the testkit.
    pub(crate) reason: String,
    /// Whether the call may have taken effect.
    pub(crate) is_unknown: bool,
}

/// The reason with which a call was refused.
pub(crate) struct RefusedCall(pub(crate) String);

impl From<Status> for RefusedCall {
    fn from(status: Status) -> Self {
        Self(status.reason())
    }
}

impl SharedHistory {
    pub(crate) fn open(seed: u64) -> Self {
        Self { recorder: HistoryRecorder::start(), processes: Arc::default(), seed }
    }

    /// Creates a recording client with its own random choices, which follow from the seed.
    pub(crate) fn new_client(&self) -> RecordingClient {
        let process = self.next();
        let random = StdRng::seed_from_u64(self.seed ^ process.wrapping_mul(SPREAD));
        RecordingClient { book: self.clone(), process, random }
    }

    /// Records an invocation on `node` with its own process number, for operations that are not
    /// calls of the public interface.
    pub(crate) fn invoke_alone(&self, f: &str, node: u64) -> PendingOperation {
        self.recorder.invoke(self.next(), f, EdnValue::Nil, [("node", node.into())])
    }

    fn next(&self) -> u64 {
        self.processes.fetch_add(1, Ordering::Relaxed)
    }
}

impl<'a> CallInvocation<'a> {
    /// Describes a call of `f` on `caller`'s node, or on the node that its front chooses.
    pub(crate) fn new(f: &'static str, caller: &'a Caller, value: EdnValue) -> Self {
        Self { f, value, caller, credential: None, has_id: true }
    }
}

impl RecordingClient {
    /// Makes one call and records it. `send` gets the request id, and returns the value for the
    /// history and the result for the caller.
    pub(crate) async fn call_and_record<T, F, Fut>(
        &mut self,
        question: CallInvocation<'_>,
        send: F,
    ) -> Result<T, RecordedCallError>
    where
        F: FnOnce(Uuid) -> Fut,
        Fut: Future<Output = Result<(EdnValue, T), RefusedCall>>,
    {
        let id = Uuid::from_bytes(self.random.random());
        let CallInvocation { f, value: asked, caller, credential, has_id } = question;
        let place = match caller.node {
            0 => ("through", EdnValue::keyword("front")),
            node => ("node", node.into()),
        };
        let id_shown = has_id.then(|| ("request", id.to_string().into()));
        let credential = credential.map(|name| ("credential", name.into()));
        let more = [Some(place), id_shown, credential].into_iter().flatten();
        let call = self.book.recorder.invoke(self.process, f, asked, more);
        let reason = match tokio::time::timeout(CALL_TIMEOUT, send(id)).await {
            Ok(Ok((value, result))) => {
                call.ok(value);
                return Ok(result);
            }
            Ok(Err(RefusedCall(reason))) if reason.is_empty() => NO_REASON.to_owned(),
            Ok(Err(RefusedCall(reason))) => reason,
            Err(_) => "NO_ANSWER".to_owned(),
        };
        let is_unknown = kms::is_unknown(&reason) || reason == NO_REASON;
        if is_unknown {
            call.unknown(&reason);
            self.process = self.book.next();
        } else {
            call.fail(&reason);
        }
        Err(RecordedCallError { reason, is_unknown })
    }

    /// Records an invocation that is not sent to any node.
    pub(crate) fn invoke_offline(&self, f: &str, asked: EdnValue) -> PendingOperation {
        self.book.recorder.invoke(self.process, f, asked, [])
    }

    /// Returns a number that is unique in this run, for use in names.
    pub(crate) fn unique_number(&mut self) -> u64 {
        self.book.next()
    }

    /// Waits for a random time in this range, in milliseconds.
    pub(crate) async fn pause(&mut self, ms: RangeInclusive<u64>) {
        let ms = self.random.random_range(ms);
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }

    /// Pauses before the next call, and returns the value of `result`, if any. Pauses longer if the
    /// node is not serving, because immediate calls would fail as well.
    pub(crate) async fn pause_after<T>(
        &mut self,
        result: Result<T, RecordedCallError>,
        ms: RangeInclusive<u64>,
    ) -> Option<T> {
        match result {
            Ok(value) => {
                self.pause(ms).await;
                Some(value)
            }
            Err(failed) => {
                self.pause(if failed.is_node_unavailable() { TROUBLE_MS } else { ms }).await;
                None
            }
        }
    }
}

impl RecordedCallError {
    /// Returns whether the node is not serving, so that an immediate retry would fail as well.
    pub(crate) fn is_node_unavailable(&self) -> bool {
        self.is_unknown
            || ["NOT_SENT", "SHUTTING_DOWN", "UNINITIALISED", "NO_SERVING_NODE", "DISK_RESERVE"]
                .contains(&self.reason.as_str())
    }
}
