//! Limits what a node holds at one time: calls, streams, and bytes of requests and responses.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_base::limits;
use strongroom_net::{
    ConnectInfo, RequestSlot, RequestSlots, UnreadResponseGuard, UnreadResponses,
};
use strongroom_server_common::{
    body_budget::BodyBudget,
    budget::{BudgetPermit, ResourceBudget},
};

use strongroom_node::monitoring::metrics::NodeLimit;

/// The kinds of calls that have separate limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallClass {
    /// Seal calls and health probes, which remain possible when the other classes are at their
    /// limits.
    Reserved,
    /// Calls whose response is a stream that lasts as long as the caller likes.
    Stream,
    /// Streaming calls that need no login: health watches and reflection.
    Open,
    /// All other calls.
    Ordinary,
}

impl CallClass {
    /// Returns the class of the call with the path `/package.Service/Operation`.
    pub(super) fn from_path(path: &str) -> Self {
        match path {
            "/strongroom.v1.Audit/TailEvents" | "/strongroom.v1.Backup/CreateBackup" => {
                Self::Stream
            }
            "/grpc.health.v1.Health/Watch" => Self::Open,
            path if path.starts_with("/grpc.reflection.") => Self::Open,
            path if path.starts_with("/grpc.health.v1.Health/") => Self::Reserved,
            path if path.starts_with("/strongroom.v1.Seal/") => Self::Reserved,
            _ => Self::Ordinary,
        }
    }
}

/// Counts an accepted call against its limit until dropped.
#[derive(Debug)]
pub(super) struct CallPermit {
    /// Counts an ordinary call or a stream against the node's limit on those in progress.
    _budget_permit: Option<BudgetPermit>,
    /// The slot of a public stream, or of a reserved call until its request has arrived completely.
    /// Another caller can take it over.
    pub(super) slot: Option<RequestSlot>,
}

/// A node's limits on concurrent calls, streams and buffered bytes, with their current usage.
#[derive(Debug)]
pub(super) struct CallLimits {
    /// The limit on ordinary gRPC calls that are in progress on this node.
    ordinary_calls: Arc<ResourceBudget>,
    /// The separate limit on seal calls and health probes in progress, which keeps them possible
    /// under overload.
    reserved_calls: Arc<ResourceBudget>,
    /// Slots of the reserved calls whose requests have not arrived completely.
    arriving: RequestSlots,
    /// The limit on open streams that need a login: audit event tails and backups.
    streams: Arc<ResourceBudget>,
    /// The slots for streams that need no login: health watches and reflection. A new caller can
    /// displace an old stream.
    public_streams: RequestSlots,
    /// The limit on the memory that request bodies hold, except those of seal calls and health
    /// probes.
    request_bytes: Arc<BodyBudget>,
    /// The separate limit on the memory that the request bodies of seal calls and health probes
    /// hold.
    reserved_request_bytes: Arc<BodyBudget>,
    /// The limit on the bytes of large responses that their callers have not read yet.
    response_bytes: Arc<ResourceBudget>,
    /// Tracks the responses that callers have not read yet, so that stalled connections can be
    /// closed.
    unread_responses: Arc<UnreadResponses>,
}

impl Default for CallLimits {
    fn default() -> Self {
        Self {
            ordinary_calls: ResourceBudget::new(limits::REQUESTS_IN_FLIGHT_MAX),
            reserved_calls: ResourceBudget::new(limits::RESERVED_CALLS_MAX),
            arriving: RequestSlots::for_short_requests(limits::RESERVED_CALLS_MAX),
            streams: ResourceBudget::new(limits::STREAMS_MAX),
            public_streams: RequestSlots::new(limits::STREAMS_MAX),
            request_bytes: BodyBudget::new(limits::REQUEST_BYTES_IN_FLIGHT_MAX),
            reserved_request_bytes: BodyBudget::new(limits::RESERVED_BYTES_MAX),
            response_bytes: ResourceBudget::new(limits::ANSWER_BYTES_IN_FLIGHT_MAX),
            unread_responses: UnreadResponses::new(Duration::from_millis(limits::ANSWER_STALL_MS)),
        }
    }
}

impl CallLimits {
    /// Admits a call of `class` that arrived on `connection`. Returns `None` if its limit is
    /// reached.
    pub(super) fn try_acquire(
        &self,
        class: CallClass,
        connection: Option<&ConnectInfo>,
        now: Instant,
    ) -> Option<CallPermit> {
        let (slots, budget) = match class {
            CallClass::Ordinary => (None, &self.ordinary_calls),
            CallClass::Stream => (None, &self.streams),
            CallClass::Open => (Some(&self.public_streams), &self.streams),
            CallClass::Reserved => (Some(&self.arriving), &self.reserved_calls),
        };
        let Some(slots) = slots else {
            return budget
                .take(1)
                .map(|permit| CallPermit { _budget_permit: Some(permit), slot: None });
        };
        let slot = slots.take(connection.cloned(), now);
        if slot.is_none() {
            budget.record_hit();
        }
        slot.map(|slot| CallPermit { _budget_permit: None, slot: Some(slot) })
    }

    /// Returns how many more ordinary calls can be admitted.
    pub(super) fn free_calls(&self) -> usize {
        self.ordinary_calls.free()
    }

    /// Returns the budget that reserved calls count against once their requests are complete.
    pub(super) fn reserved_calls(&self) -> &Arc<ResourceBudget> {
        &self.reserved_calls
    }

    /// Returns the budget that the request bodies of `class` count against.
    pub(super) fn request_bytes(&self, class: CallClass) -> &Arc<BodyBudget> {
        match class {
            CallClass::Reserved => &self.reserved_request_bytes,
            CallClass::Stream | CallClass::Open | CallClass::Ordinary => &self.request_bytes,
        }
    }

    /// Returns the budget that large responses count against.
    pub(super) fn response_bytes(&self) -> &Arc<ResourceBudget> {
        &self.response_bytes
    }

    /// Starts the timer within which the peer of `connection` must read a response or a frame.
    /// Dropping the result stops it.
    pub(super) fn track_unread(
        &self,
        connection: Option<&ConnectInfo>,
    ) -> Option<UnreadResponseGuard> {
        connection.map(|info| self.unread_responses.begin(info.clone(), Instant::now()))
    }

    /// Closes connections whose peers don't read their responses. Never completes.
    pub(super) fn close_stalled_connections(&self) -> impl Future<Output = ()> + Send + use<> {
        Arc::clone(&self.unread_responses).watch()
    }

    /// Returns the current usage of the limits.
    pub(super) fn usage(&self) -> CallUsage {
        CallUsage {
            calls: self.ordinary_calls.held() + self.reserved_calls.held() + self.arriving.count(),
            streams: self.streams.held() + self.public_streams.count(),
            request_bytes: self.request_bytes.held() + self.reserved_request_bytes.held(),
            response_bytes: self.response_bytes.held(),
        }
    }

    /// Returns how often each limit was reached.
    pub(super) fn hits(&self) -> [(NodeLimit, u64); 6] {
        [
            (NodeLimit::Calls, self.ordinary_calls.hits()),
            (NodeLimit::ReservedCalls, self.reserved_calls.hits()),
            (NodeLimit::Streams, self.streams.hits()),
            (NodeLimit::RequestBytes, self.request_bytes.hits()),
            (NodeLimit::ReservedBytes, self.reserved_request_bytes.hits()),
            (NodeLimit::AnswerBytes, self.response_bytes.hits()),
        ]
    }
}

/// The number of calls, streams and buffered bytes that a node currently holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallUsage {
    /// Calls in progress, excluding streams.
    pub calls: usize,
    /// Open streams.
    pub streams: usize,
    /// Bytes of request bodies.
    pub request_bytes: usize,
    /// Bytes of large responses that have not been read yet.
    pub response_bytes: usize,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(bounds: &CallLimits, path: &str) -> Option<CallPermit> {
        bounds.try_acquire(CallClass::from_path(path), None, Instant::now())
    }

    #[test]
    fn operators_get_through_where_everybody_else_is_refused() {
        let bounds = CallLimits::default();
        let decrypt = "/strongroom.v1.Crypto/Decrypt";
        let held: Vec<_> = std::iter::from_fn(|| begin(&bounds, decrypt)).collect();
        assert_eq!(held.len(), limits::REQUESTS_IN_FLIGHT_MAX);
        assert!(begin(&bounds, "/strongroom.v1.Seal/SealNode").is_some());
        assert!(begin(&bounds, "/grpc.health.v1.Health/Check").is_some());
        let mut all = bounds.request_bytes(CallClass::Ordinary).empty_permit();
        assert!(all.grow(limits::REQUEST_BYTES_IN_FLIGHT_MAX, Instant::now()));
        assert!(
            bounds.request_bytes(CallClass::Reserved).empty_permit().grow(1000, Instant::now())
        );
    }

    #[test]
    fn streams_are_no_calls_and_nobody_keeps_others_from_the_events_with_open_ones() {
        let bounds = CallLimits::default();
        let watch = "/grpc.health.v1.Health/Watch";
        let held: Vec<_> = std::iter::from_fn(|| begin(&bounds, watch)).collect();
        assert_eq!(held.len(), limits::STREAMS_MAX);
        assert_eq!((bounds.usage().calls, bounds.usage().streams), (0, limits::STREAMS_MAX));
        let reflection = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
        assert!(begin(&bounds, reflection).is_none());
        // The hit that ended the filling, and this one.
        assert!(bounds.hits().contains(&(NodeLimit::Streams, 2)));
        assert!(bounds.hits().contains(&(NodeLimit::Calls, 0)));
        assert!(begin(&bounds, "/strongroom.v1.Audit/TailEvents").is_some());
    }

    #[tokio::test]
    async fn nobody_holds_a_place_for_ever() {
        let bounds = CallLimits::default();
        let (watch, now) = (CallClass::from_path("/grpc.health.v1.Health/Watch"), Instant::now());
        let take = |now| bounds.try_acquire(watch, None, now);
        let held: Vec<_> = std::iter::from_fn(|| take(now)).collect();
        assert!(take(now + Duration::from_hours(1)).is_some());
        held[0].slot.as_ref().unwrap().ended().await;
    }
}
