//! The error of a failed call: its reason, its kind, and whether the call may have taken effect.

use std::{collections::BTreeMap, error::Error as StdError, fmt, sync::Arc, time::Duration};

use prost::Message as _;
use strongroom_base::RequestId;
use strongroom_operations::{ErrorCause, Reason};
use tonic::{Code, Status, TimeoutExpired};
use tonic_types::{RetryInfo, StatusExt as _, pb};

use crate::{
    address::Address,
    balance::ConnectionError,
    config::ConfigError,
    tls::{ConnectError, UntrustedServerCertificate},
};

/// The `domain` in the `google.rpc.ErrorInfo` of errors that come from Strongroom.
const ERROR_INFO_DOMAIN: &str = "strongroom";
/// Upper limit on the retry delay that a server can advise. It keeps sums of such delays from
/// overflowing.
const RETRY_AFTER_MAX: Duration = Duration::from_hours(1);

/// The values of [`Error::reason`] that this crate checks for or creates itself. The service
/// returns others too: `docs/reference/errors.md` lists them all.
pub mod reason {
    use strongroom_operations::Reason;

    /// The node is sealed.
    pub const SEALED: &str = Reason::Sealed.text();
    /// The node is not yet a member of an initialised cluster.
    pub const UNINITIALISED: &str = Reason::Uninitialised.text();
    /// The node has reached one of its limits.
    pub const OVERLOADED: &str = Reason::Overloaded.text();
    /// The node has less free disk space than its reserve.
    pub const DISK_RESERVE: &str = Reason::DiskReserve.text();
    /// The node is shutting down.
    pub const SHUTTING_DOWN: &str = Reason::ShuttingDown.text();
    /// A node had an internal error. The call may have taken effect.
    pub const INTERNAL: &str = Reason::Internal.text();
    /// The node could not reach a quorum, so it proposed nothing.
    pub const NO_QUORUM: &str = Reason::NoQuorum.text();
    /// The front (load balancer) can't reach a node that serves requests. The call had no effect.
    pub const NO_SERVING_NODE: &str = Reason::NoServingNode.text();
    /// The call took effect, but the front had no memory left for the node's response and dropped
    /// it.
    pub const ANSWER_LOST: &str = Reason::AnswerLost.text();
    /// The call may or may not have taken effect. The client also reports this if the connection
    /// broke after the request was sent.
    pub const OUTCOME_UNKNOWN: &str = Reason::OutcomeUnknown.text();
    /// The call conflicted with concurrent changes to the same rows too many times.
    pub const CONTENTION: &str = Reason::Contention.text();
    /// The client could not connect to the address. Nothing was sent.
    pub const UNREACHABLE: &str = Reason::Unreachable.text();
    /// The client found that the server at the address is not a node of the cluster. Nothing was
    /// sent.
    pub const UNTRUSTED_SERVER: &str = Reason::UntrustedServer.text();
    /// The client found that its certificate has expired, or that the server refused it. The call
    /// had no effect.
    pub const CERTIFICATE_REFUSED: &str = Reason::CertificateRefused.text();
    /// A node runs a program that is too old for this client, or for the call. The call had no
    /// effect. Both the service and the client report this reason.
    pub const MEMBER_TOO_OLD: &str = Reason::MemberTooOld.text();
    /// No response arrived before the deadline. The call may or may not have taken effect. Both the
    /// service and the client report this reason.
    pub const DEADLINE_EXCEEDED: &str = Reason::DeadlineExceeded.text();
    /// The client's own configuration is invalid. Nothing was sent.
    pub const CLIENT_CONFIGURATION: &str = Reason::ClientConfiguration.text();
}

/// An earlier failed attempt of a call: which address was tried, and why it failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedAddress {
    /// The address that was tried.
    pub address: Address,
    /// The machine-readable reason of the failure, as in [`Error::reason`].
    pub reason: String,
    /// A human-readable description of the failure.
    pub message: String,
}

/// The error of a failed call. Its contents are boxed, so it is cheap to return.
#[derive(Clone, Debug)]
pub struct Error(Box<ErrorContents>);

/// The boxed fields of the error that a client's failed call returns.
#[derive(Clone, Debug)]
struct ErrorContents {
    /// The gRPC status code of the failed call.
    code: Code,
    /// The machine-readable reason, such as `SEALED`, or empty if the response had none.
    reason: String,
    /// A human-readable explanation of why the call failed.
    message: String,
    /// Details of the error's reason, such as the name of the field that was refused.
    metadata: BTreeMap<String, String>,
    /// How long the service advised the client to wait before retrying.
    retry_after: Option<Duration>,
    /// Whether connecting to the node timed out, being neither accepted nor refused.
    is_slow_connection: bool,
    /// Whether the call failed before it was sent, got no response, or was refused by the service.
    origin: ErrorOrigin,
    /// The id under which the service knows the failed call, or `None` if nothing was sent.
    request_id: Option<RequestId>,
    /// The address of the node at which the call failed.
    address: Option<Address>,
    /// The failures at other addresses during the same call, oldest first.
    others: Vec<FailedAddress>,
    /// The original gRPC status, if the service sent the error, so that a proxy can forward it.
    status: Option<Status>,
    /// The underlying transport error, flattened to text.
    source: Option<Arc<dyn StdError + Send + Sync>>,
}

/// A coarse category of [`Error`], for programs that handle different failures differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The request is malformed or exceeds a limit, or its ciphertext can't be decrypted: the same
    /// request will always fail.
    Invalid,
    /// The request has no token, or the token is not valid.
    Unauthenticated,
    /// The caller is not allowed to make this request.
    Denied,
    /// The key, token or principal does not exist.
    NotFound,
    /// The resource to be created already exists.
    AlreadyExists,
    /// The current state of the key or the cluster does not allow the request.
    Precondition,
    /// No node can serve the request: they are sealed, without a quorum, shutting down or
    /// unreachable.
    Unavailable,
    /// A limit was reached: on the nodes' load, on the caller's denied requests, or on disk space.
    Overloaded,
    /// The call conflicted with concurrent changes too many times.
    Contention,
    /// The call may or may not have taken effect.
    OutcomeUnknown,
    /// No response arrived before the deadline. The call may or may not have taken effect.
    Deadline,
    /// The client's configuration is wrong, or the server can't be trusted.
    Configuration,
    /// A node had an internal error.
    Internal,
    /// The response did not come from Strongroom (but from a proxy, for example), or fits no other
    /// kind.
    Other,
}

/// Where an error was detected, which tells whether the request reached the service.
///
/// The order matters: of two failures, the one with the greater origin is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ErrorOrigin {
    /// The client failed before it sent the request.
    NotSent,
    /// The client sent the request, but received no response from the service.
    NoResponse,
    /// The service responded with the error.
    Service,
}

impl Error {
    /// Returns the gRPC status code.
    #[must_use]
    pub fn code(&self) -> Code {
        self.0.code
    }

    /// Returns the machine-readable reason, such as `SEALED` or `KEY_NOT_FOUND`. It is empty if the
    /// response had none, for example because a proxy sent it.
    #[must_use]
    pub fn reason(&self) -> &str {
        &self.0.reason
    }

    /// Returns the category of the failure.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        match self.reason() {
            reason::OUTCOME_UNKNOWN => return ErrorKind::OutcomeUnknown,
            reason::DEADLINE_EXCEEDED => return ErrorKind::Deadline,
            reason::SEALED | reason::UNINITIALISED => return ErrorKind::Unavailable,
            reason::CLIENT_CONFIGURATION
            | reason::CERTIFICATE_REFUSED
            | reason::UNTRUSTED_SERVER => {
                return ErrorKind::Configuration;
            }
            "" => return ErrorKind::Other,
            _ => {}
        }
        match self.code() {
            Code::InvalidArgument | Code::Unimplemented | Code::OutOfRange => ErrorKind::Invalid,
            Code::Unauthenticated => ErrorKind::Unauthenticated,
            Code::PermissionDenied => ErrorKind::Denied,
            Code::NotFound => ErrorKind::NotFound,
            Code::AlreadyExists => ErrorKind::AlreadyExists,
            Code::FailedPrecondition => ErrorKind::Precondition,
            Code::Unavailable => ErrorKind::Unavailable,
            Code::ResourceExhausted => ErrorKind::Overloaded,
            Code::Aborted => ErrorKind::Contention,
            Code::DeadlineExceeded => ErrorKind::Deadline,
            Code::Internal | Code::DataLoss => ErrorKind::Internal,
            Code::Ok | Code::Cancelled | Code::Unknown => ErrorKind::Other,
        }
    }

    /// Returns the original gRPC status with its details, so that it can be forwarded. Returns
    /// `None` if the error did not come from the service.
    #[must_use]
    pub fn status(&self) -> Option<&Status> {
        self.0.status.as_ref()
    }

    /// Returns a human-readable explanation. It contains no secret.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Returns details of the reason, such as the name of the field that was refused.
    #[must_use]
    pub fn metadata(&self) -> &BTreeMap<String, String> {
        &self.0.metadata
    }

    /// Returns how long to wait before retrying, if the service advised a delay.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        self.0.retry_after
    }

    /// Returns the request id under which the service knows the call, or `None` if nothing was
    /// sent.
    #[must_use]
    pub fn request_id(&self) -> Option<RequestId> {
        self.0.request_id
    }

    /// Returns the address of the node at which the call failed.
    #[must_use]
    pub fn address(&self) -> Option<&Address> {
        self.0.address.as_ref()
    }

    /// Returns the failures at other addresses during the same call, oldest first.
    #[must_use]
    pub fn others(&self) -> &[FailedAddress] {
        &self.0.others
    }

    /// Returns `true` if it is certain that the call changed nothing and released no result.
    #[must_use]
    pub fn is_surely_not_executed(&self) -> bool {
        match self.0.origin {
            ErrorOrigin::NotSent => true,
            ErrorOrigin::NoResponse => false,
            ErrorOrigin::Service => !MAYBE_EXECUTED_REASONS.contains(&self.reason()),
        }
    }

    /// Returns whether the call failed before it was sent, got no response, or was refused by the
    /// service.
    pub(crate) fn origin(&self) -> ErrorOrigin {
        self.0.origin
    }

    fn new(code: Code, reason: &str, message: String, origin: ErrorOrigin) -> Self {
        Self(Box::new(ErrorContents {
            code,
            reason: reason.to_owned(),
            message,
            metadata: BTreeMap::new(),
            retry_after: None,
            is_slow_connection: false,
            origin,
            request_id: None,
            address: None,
            others: Vec::new(),
            status: None,
            source: None,
        }))
    }

    /// Records the address and the request id of the failed attempt. The id is omitted if nothing
    /// was sent.
    pub(crate) fn with_attempt(mut self, address: &Address, request_id: RequestId) -> Self {
        self.0.address = Some(address.clone());
        self.0.request_id = (self.0.origin != ErrorOrigin::NotSent).then_some(request_id);
        self
    }

    /// Attaches the failures of the same call's other attempts, by address.
    pub(crate) fn with_earlier_failures(mut self, others: Vec<FailedAddress>) -> Self {
        self.0.others = others;
        self
    }

    /// Summarises this failed attempt as its node's address, reason and message, or returns `None`
    /// if it has no address.
    pub(crate) fn to_failed_address(&self) -> Option<FailedAddress> {
        self.0.address.as_ref().map(|address| FailedAddress {
            address: address.clone(),
            reason: self.0.reason.clone(),
            message: self.0.message.clone(),
        })
    }

    /// Creates the error for an attempt that received no response within `waited`.
    pub(crate) fn deadline_exceeded(waited: Duration) -> Self {
        let message = format!("no answer within {:.1} s", waited.as_secs_f64());
        Self::new(
            Code::DeadlineExceeded,
            reason::DEADLINE_EXCEEDED,
            message,
            ErrorOrigin::NoResponse,
        )
    }

    /// Creates the error for an attempt that was abandoned after `waited` because the node stopped
    /// responding altogether.
    pub(crate) fn node_unresponsive(waited: Duration) -> Self {
        let message =
            format!("the node stopped answering; gave up after {:.1} s", waited.as_secs_f64());
        Self::new(Code::Unavailable, reason::OUTCOME_UNKNOWN, message, ErrorOrigin::NoResponse)
    }

    /// Creates the `OUTCOME_UNKNOWN` error for a change whose earlier attempt (`self`) may have
    /// taken effect, and whose `last` attempt failed.
    pub(crate) fn followed_by(&self, last: &Self) -> Self {
        let message = format!(
            "an attempt may have taken effect ({self}), and a later one failed ({last}); read the \
             state before you try again"
        );
        let unknown = reason::OUTCOME_UNKNOWN;
        let mut error = Self::new(Code::Unavailable, unknown, message, ErrorOrigin::NoResponse);
        error.0.address = self.0.address.clone();
        error.0.request_id = self.0.request_id;
        error
    }

    /// Returns `true` if connecting timed out: the connection was neither accepted nor refused.
    pub(crate) fn is_slow_connection(&self) -> bool {
        self.0.is_slow_connection
    }

    /// Converts a connection error that occurred before the request was sent. Returns `None` if the
    /// connection broke later.
    pub(crate) fn from_unsent_request(error: &ConnectionError) -> Option<Self> {
        let (reason, message) = match error {
            ConnectionError::Connect(connect) => {
                let reason = match **connect {
                    ConnectError::Untrusted { .. } => reason::UNTRUSTED_SERVER,
                    ConnectError::Expired { .. } => reason::CERTIFICATE_REFUSED,
                    ConnectError::NodeTooOld { .. } => reason::MEMBER_TOO_OLD,
                    _ => reason::UNREACHABLE,
                };
                (reason, connect.format_with_causes())
            }
            ConnectionError::NotSent(_) => (reason::UNREACHABLE, format_error_chain(error)),
            ConnectionError::Broken(_) => return None,
        };
        let code = if reason == reason::MEMBER_TOO_OLD {
            Code::FailedPrecondition
        } else {
            Code::Unavailable
        };
        let mut unsent = Self::new(code, reason, message, ErrorOrigin::NotSent);
        unsent.0.is_slow_connection = matches!(error, ConnectionError::Connect(cause) if matches!(**cause, ConnectError::Timeout { .. }));
        if let ConnectionError::Connect(connect) = error
            && let ConnectError::Untrusted { source, .. } = &**connect
            && let Some(UntrustedServerCertificate { cause: Some(cause), .. }) =
                source.get_ref().and_then(|it| it.downcast_ref())
        {
            unsent.0.metadata.insert(ErrorCause::FIELD.to_owned(), cause.name().to_owned());
        }
        Some(unsent)
    }

    /// Converts a gRPC status to an error, distinguishing calls that the service refused, calls
    /// that never reached it, and calls that were lost in transit. `waited` is the timeout of the
    /// attempt.
    ///
    /// Only a status with Strongroom's `ErrorInfo` comes from the service. Any other status was
    /// created by the transport or by a proxy: whatever its code, the call may have taken effect.
    #[must_use]
    pub fn from_status(status: &Status, waited: Duration) -> Self {
        if let Some(error) =
            find_in_error_chain::<ConnectionError>(status).and_then(Self::from_unsent_request)
        {
            return error;
        }
        if find_in_error_chain::<TimeoutExpired>(status).is_some() {
            return Self::deadline_exceeded(waited);
        }
        let info = status.get_details_error_info().filter(|info| info.domain == ERROR_INFO_DOMAIN);
        let message = status.message().to_owned();
        let mut error = match info {
            Some(info) => {
                let mut error =
                    Self::new(status.code(), &info.reason, message, ErrorOrigin::Service);
                error.0.metadata = info.metadata.into_iter().collect();
                error.0.retry_after = parse_retry_delay(status);
                error.0.status = Some(status.clone());
                error
            }
            None if let Some(alert) = explain_certificate_alert(status) => {
                let message = format!("the server refused this client's certificate: {alert}");
                Self::new(
                    Code::Unavailable,
                    reason::CERTIFICATE_REFUSED,
                    message,
                    ErrorOrigin::NoResponse,
                )
            }
            None if is_lost_in_transit(status) => {
                let message = format!("the connection broke before the answer came: {message}");
                Self::new(
                    Code::Unavailable,
                    reason::OUTCOME_UNKNOWN,
                    message,
                    ErrorOrigin::NoResponse,
                )
            }
            None => Self::new(status.code(), "", message, ErrorOrigin::NoResponse),
        };
        let flatten_error =
            |source| Box::<dyn StdError + Send + Sync>::from(format_error_chain(source));
        error.0.source = status.source().map(|source| Arc::from(flatten_error(source)));
        error
    }
}

/// The service's error reasons that leave open whether the call took effect.
const MAYBE_EXECUTED_REASONS: &[&str] = &[
    "",
    reason::ANSWER_LOST,
    reason::DEADLINE_EXCEEDED,
    reason::INTERNAL,
    reason::OUTCOME_UNKNOWN,
    Reason::NotTransferred.text(),
    Reason::NoSnapshot.text(),
    Reason::NotErased.text(),
    Reason::StillBorrowed.text(),
];

/// Returns `true` for a status that the transport creates for a broken connection or stream, and
/// for the codes of a proxy that lost its backend.
fn is_lost_in_transit(status: &Status) -> bool {
    let unavailable = matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled);
    unavailable || status.source().is_some()
}

/// Returns the retry delay that the service advises in the status's `RetryInfo`.
///
/// The delay is parsed here because the library's own parser overflows on the largest negative
/// duration.
fn parse_retry_delay(status: &Status) -> Option<Duration> {
    let details = pb::Status::decode(status.details()).ok()?.details;
    let info = details.iter().find(|detail| detail.type_url == RetryInfo::TYPE_URL)?;
    let delay = pb::RetryInfo::decode(info.value.as_slice()).ok()?.retry_delay?;
    let seconds = u64::try_from(delay.seconds).unwrap_or_default();
    let nanos = u32::try_from(delay.nanos).unwrap_or_default();
    Some(Duration::new(seconds, nanos).min(RETRY_AFTER_MAX))
}

/// Returns the first error of type `E` among `error` and its causes.
fn find_in_error_chain<'a, E: StdError + 'static>(
    error: &'a (dyn StdError + 'static),
) -> Option<&'a E> {
    let mut next = Some(error);
    while let Some(error) = next {
        if let Some(found) = error.downcast_ref() {
            return Some(found);
        }
        next = error.source();
    }
    None
}

impl From<ConfigError> for Error {
    fn from(error: ConfigError) -> Self {
        let message = format_error_chain(&error);
        let reason = reason::CLIENT_CONFIGURATION;
        Self::new(Code::InvalidArgument, reason, message, ErrorOrigin::NotSent)
    }
}

/// Explains why the server refused the client's certificate, if the handshake failed with such a
/// TLS alert.
///
/// The alert is recognised by its text, because the HTTP/2 layer keeps nothing else of that error.
fn explain_certificate_alert(status: &Status) -> Option<&'static str> {
    let text = format_error_chain(status.source()?);
    let (_, alert) = text.split_once("received fatal alert: ")?;
    let reasons = [
        ("CertificateExpired", "by the server's clock it is not valid now"),
        ("UnknownCA", "the server does not trust its CA"),
        ("DecryptError", "the server does not trust its CA"),
        ("BadCertificate", "it is not valid"),
        ("CertificateUnknown", "it is not one of this cluster"),
        ("UnsupportedCertificate", "it was issued for another purpose"),
    ];
    reasons
        .into_iter()
        .find(|(name, _)| alert.starts_with(name))
        .map(|(_, explanation)| explanation)
}

/// Formats an error and its causes as one line.
pub(crate) fn format_error_chain(error: &dyn StdError) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        source = cause.source();
    }
    text
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.reason.is_empty() {
            write!(f, "{:?}: {}", self.0.code, self.0.message)
        } else {
            write!(f, "{}: {}", self.0.reason, self.0.message)
        }
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.0.source.as_deref().map(|source| source as _)
    }
}

#[cfg(test)]
mod tests {
    use tonic_types::ErrorDetails;

    use super::*;

    fn refused(code: Code, domain: &str, reason: &str) -> Error {
        let mut details = ErrorDetails::new();
        details.set_error_info(reason, domain, [("field".to_owned(), "key_id".to_owned())]);
        details.set_retry_info(Some(Duration::from_millis(250)));
        let status = Status::with_error_details(code, "no", details);
        Error::from_status(&status, Duration::from_secs(1))
    }

    #[test]
    fn reason_metadata_and_delay_are_read_from_the_details() {
        let error = refused(Code::Aborted, "strongroom", reason::CONTENTION);
        assert_eq!(error.code(), Code::Aborted);
        assert_eq!(error.reason(), "CONTENTION");
        assert_eq!(error.metadata()["field"], "key_id");
        assert_eq!(error.retry_after(), Some(Duration::from_millis(250)));
        assert!(error.is_surely_not_executed());
    }

    #[test]
    fn a_status_without_our_reason_is_no_word_of_the_service_whatever_its_code() {
        let codes = [
            Code::Aborted,
            Code::FailedPrecondition,
            Code::Internal,
            Code::NotFound,
            Code::OutOfRange,
            Code::PermissionDenied,
            Code::ResourceExhausted,
        ];
        for code in codes {
            let proxy = refused(code, "proxy.example", reason::SEALED);
            let bare = Error::from_status(&Status::new(code, "no"), Duration::ZERO);
            for error in [proxy, bare] {
                assert_eq!((error.code(), error.reason()), (code, ""));
                assert_eq!(error.kind(), ErrorKind::Other);
                assert_eq!(error.origin(), ErrorOrigin::NoResponse);
                assert!(!error.is_surely_not_executed());
                assert!(error.status().is_none() && error.retry_after().is_none());
            }
        }
    }

    #[test]
    fn what_the_transport_makes_of_a_broken_stream_is_an_outcome_unknown() {
        // As h2's ENHANCE_YOUR_CALM and INADEQUATE_SECURITY come.
        for code in [Code::ResourceExhausted, Code::PermissionDenied] {
            let mut status = Status::new(code, "h2 protocol error");
            status.set_source(Arc::new(std::io::Error::other("reset")));
            let error = Error::from_status(&status, Duration::ZERO);
            assert_eq!((error.code(), error.reason()), (Code::Unavailable, "OUTCOME_UNKNOWN"));
            assert!(!error.is_surely_not_executed());
        }
    }

    #[test]
    fn an_advice_to_wait_is_bounded_whatever_a_server_says() {
        let advice = |seconds, nanos| {
            let mut info = pb::RetryInfo { retry_delay: Some(Default::default()) };
            let delay = info.retry_delay.as_mut().unwrap();
            (delay.seconds, delay.nanos) = (seconds, nanos);
            let mut status = pb::Status { details: vec![Default::default()], ..Default::default() };
            status.details[0].type_url = RetryInfo::TYPE_URL.to_owned();
            status.details[0].value = info.encode_to_vec();
            let details = status.encode_to_vec().into();
            parse_retry_delay(&Status::with_details(Code::Aborted, "no", details)).unwrap()
        };
        assert_eq!(advice(i64::MIN, i32::MIN), Duration::ZERO);
        assert_eq!(advice(-1, 5), Duration::from_nanos(5));
        assert_eq!(advice(i64::MAX, i32::MAX), RETRY_AFTER_MAX);
        assert_eq!(advice(1, 500_000_000), Duration::from_millis(1500));
    }

    #[test]
    fn an_outcome_unknown_is_never_taken_for_not_executed() {
        let error = refused(Code::Unavailable, "strongroom", reason::OUTCOME_UNKNOWN);
        assert!(!error.is_surely_not_executed());
        let lost = Error::from_status(&Status::unavailable("reset"), Duration::ZERO);
        assert_eq!(lost.reason(), reason::OUTCOME_UNKNOWN);
        assert!(!lost.is_surely_not_executed());
        assert!(!Error::deadline_exceeded(Duration::ZERO).is_surely_not_executed());
        let unread = refused(Code::ResourceExhausted, "strongroom", reason::ANSWER_LOST);
        assert!(!unread.is_surely_not_executed());
    }
}
