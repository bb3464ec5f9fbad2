//! Admission control: limits the requests, streams and bytes that a front handles at a time, in
//! total and for each source address. The limits are checked before any work is done.

use std::{sync::Arc, time::Instant};

use strongroom_base::limits;
use strongroom_net::{RequestSlot, RequestSlots};
use strongroom_server_common::{
    body_budget::BodyBudget,
    budget::{BudgetPermit, ResourceBudget},
};
use tonic::Status;

use crate::{
    config::LimitsConfig,
    connection::{CallerConnection, InFlightRequestGuard},
    errors,
    routes::{FrontRoute, ResponseMode},
    source_addresses::incomplete_request_slots,
};

/// The classes of requests that have separate concurrency limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestClass {
    /// A health check. It is served even if the other classes are at their limits.
    Probe,
    /// A call that a node responds to with a stream, which lasts as long as the caller likes.
    Stream,
    /// A stream that the front serves itself, and that any caller may open (health watch,
    /// reflection).
    PublicStream,
    /// Any other request.
    Ordinary,
}

impl RequestClass {
    /// Classifies a request by its `route` and `path`.
    pub(crate) fn from_route(route: FrontRoute, path: &str) -> Self {
        match route {
            FrontRoute::Health if path.ends_with("/Watch") => Self::PublicStream,
            FrontRoute::Health => Self::Probe,
            FrontRoute::Reflection => Self::PublicStream,
            FrontRoute::Node(method) if method.response_mode == ResponseMode::Stream => {
                Self::Stream
            }
            FrontRoute::Node(_) | FrontRoute::OneNodeOnly | FrontRoute::Unknown => Self::Ordinary,
        }
    }
}

/// Enforces a front's overall limits on concurrent requests, streams and buffered bytes.
#[derive(Debug)]
pub(crate) struct FrontAdmission {
    /// Limits the ordinary requests that the front handles at a time.
    request_budget: Arc<ResourceBudget>,
    /// Limits concurrent health checks separately, so that they are served while other requests are
    /// at their limit.
    health_check_budget: Arc<ResourceBudget>,
    forwarded_stream_budget: Arc<ResourceBudget>,
    /// The slots for streams that any caller may open (health watch, reflection). A newer stream
    /// can take over an older one's slot.
    public_streams: RequestSlots,
    /// The slots for requests whose message has not fully arrived yet.
    pub(crate) incomplete_requests: RequestSlots,
    /// The budget for buffered request messages.
    pub(crate) request_bytes: Arc<BodyBudget>,
    /// The budget for buffered responses.
    pub(crate) response_bytes: Arc<ResourceBudget>,
}

/// Proof that a request was admitted. The request counts against the limits until this is dropped.
#[derive(Debug)]
pub(crate) struct FrontRequestPermit {
    /// Counts the request against the front's overall limit for its class. `None` for a public
    /// stream, which has a slot instead.
    _class_permit: Option<BudgetPermit>,
    /// The slot of a public stream (health watch, reflection), which a newer stream can take over.
    pub(crate) stream_slot: Option<RequestSlot>,
    /// Counts the request against the limit on concurrent requests from its caller's address.
    _source_permit: BudgetPermit,
    /// Counts a stream or health check against the limit on those from its caller's address.
    _source_class_permit: Option<BudgetPermit>,
    /// Keeps the caller's connection from counting as idle while the request is in progress.
    _in_flight_guard: InFlightRequestGuard,
}

impl FrontAdmission {
    pub(crate) fn new(config: &LimitsConfig) -> Self {
        Self {
            incomplete_requests: incomplete_request_slots(config.requests),
            request_budget: ResourceBudget::new(config.requests),
            health_check_budget: ResourceBudget::new(limits::RESERVED_CALLS_MAX),
            forwarded_stream_budget: ResourceBudget::new(limits::FRONT_STREAMS_MAX),
            public_streams: RequestSlots::new(limits::FRONT_STREAMS_MAX),
            request_bytes: BodyBudget::new(config.request_bytes),
            response_bytes: ResourceBudget::new(config.answer_bytes),
        }
    }

    /// Admits a request of `class` if the limits of its source address and of the front allow it.
    ///
    /// # Errors
    ///
    /// Returns `OVERLOADED`, naming the limit that was reached.
    pub(crate) fn admit(
        &self,
        connection: &Arc<CallerConnection>,
        class: RequestClass,
        now: Instant,
    ) -> Result<FrontRequestPermit, Status> {
        let source = &connection.source;
        if !source.take_rate_token(now) {
            return Err(errors::overloaded("requests a second from one address"));
        }
        let source_permit = source.requests.take(1);
        let source_permit = source_permit
            .ok_or_else(|| errors::overloaded("requests in flight from one address"))?;
        let source_class_permit = match class {
            RequestClass::Ordinary => None,
            RequestClass::Stream | RequestClass::PublicStream => {
                Some((&source.streams, "streams from one address"))
            }
            RequestClass::Probe => Some((&source.probes, "probes in flight from one address")),
        };
        let source_class_permit = source_class_permit
            .map(|(budget, limit_name)| {
                budget.take(1).ok_or_else(|| errors::overloaded(limit_name))
            })
            .transpose()?;
        let (class_permit, stream_slot, limit_name) = match class {
            RequestClass::Probe => (self.health_check_budget.take(1), None, "probes in flight"),
            RequestClass::Stream => (self.forwarded_stream_budget.take(1), None, "streams"),
            RequestClass::PublicStream => (
                None,
                self.public_streams.take(Some(connection.info.clone()), now),
                "streams of health",
            ),
            RequestClass::Ordinary => (self.request_budget.take(1), None, "requests in flight"),
        };
        if class_permit.is_none() && stream_slot.is_none() {
            return Err(errors::overloaded(limit_name));
        }
        Ok(FrontRequestPermit {
            _class_permit: class_permit,
            stream_slot,
            _source_permit: source_permit,
            _source_class_permit: source_class_permit,
            _in_flight_guard: connection.begin_request(),
        })
    }

    /// Returns the number of requests in progress, not counting streams.
    pub(crate) fn requests_in_flight(&self) -> usize {
        self.request_budget.held() + self.health_check_budget.held()
    }

    pub(crate) fn open_stream_count(&self) -> usize {
        self.forwarded_stream_budget.held() + self.public_streams.count()
    }
}

#[cfg(test)]
mod tests {
    use strongroom_net::ConnectInfo;

    use super::*;
    use crate::source_addresses::{SourceAddresses, SourceLimits};

    fn connection(limits: SourceLimits, now: Instant) -> Arc<CallerConnection> {
        let remote: std::net::SocketAddr = "192.0.2.1:9".parse().unwrap();
        let source = SourceAddresses::new(limits, 1).entry_for(remote.ip(), now);
        CallerConnection::new(ConnectInfo::new(remote, None), source, now)
    }

    #[test]
    fn probes_get_through_where_everybody_else_is_refused() {
        let now = Instant::now();
        let config = LimitsConfig { requests: 3, ..LimitsConfig::default() };
        let admission = FrontAdmission::new(&config);
        let connection = connection(SourceLimits { connections: 0, requests: 0, rate: 0 }, now);
        let admit = |path: &str| {
            admission.admit(
                &connection,
                RequestClass::from_route(FrontRoute::from_path(path), path),
                now,
            )
        };
        let _held: Vec<_> =
            (0..3).map(|_| admit("/strongroom.v1.Crypto/Decrypt").unwrap()).collect();
        assert!(admit("/strongroom.v1.Crypto/Decrypt").is_err());
        assert!(admit("/no/such").is_err());
        assert!(admit("/grpc.health.v1.Health/Check").is_ok());
        assert!(admit("/strongroom.v1.Audit/TailEvents").is_ok());
        assert_eq!(admission.requests_in_flight(), 3);
    }

    #[test]
    fn streams_that_anyone_may_open_leave_room_for_those_of_nodes() {
        let now = Instant::now();
        let admission = FrontAdmission::new(&LimitsConfig::default());
        let connection = connection(SourceLimits { connections: 0, requests: 0, rate: 0 }, now);
        let admit = |path: &str| {
            admission.admit(
                &connection,
                RequestClass::from_route(FrontRoute::from_path(path), path),
                now,
            )
        };
        let watch = "/grpc.health.v1.Health/Watch";
        let held: Vec<_> = std::iter::from_fn(|| admit(watch).ok()).collect();
        assert_eq!(held.len(), limits::FRONT_STREAMS_MAX);
        assert!(admit("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo").is_err());
        assert!(admit("/strongroom.v1.Audit/TailEvents").is_ok());
        drop(held);
        assert!(admit(watch).is_ok());
    }

    #[test]
    fn an_address_has_its_own_bound_and_a_refusal_holds_nothing() {
        let now = Instant::now();
        let admission = FrontAdmission::new(&LimitsConfig::default());
        let connection = connection(SourceLimits { connections: 0, requests: 2, rate: 2 }, now);
        let admit = || admission.admit(&connection, RequestClass::Ordinary, now);
        let held = [admit().unwrap(), admit().unwrap()];
        let refused = admit().unwrap_err();
        assert!(refused.message().contains("from one address"), "{}", refused.message());
        drop(held);
        assert_eq!((admission.requests_in_flight(), connection.source.requests.held()), (0, 0));
        assert!(admit().is_ok());
        let refused = admit().unwrap_err();
        assert!(refused.message().contains("a second"), "{}", refused.message());
    }
}
