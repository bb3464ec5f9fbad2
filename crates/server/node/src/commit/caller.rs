//! What a request claims about its caller, before any of it is verified.
//!
//! There may be a front between caller and node. It reports the address that the request came from,
//! and the identity in the client certificate. The node accepts this only on a connection with a
//! front's certificate. A front can't vouch for an operator: an operation that needs one must be
//! sent to the node itself.

use std::{
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Instant,
};

use parking_lot::Mutex;
use strongroom_base::{CertificateId, ClusterId, RequestId};
use strongroom_crypto::{AccessKey, TokenSecret};
use strongroom_model::{
    AccessKeyProof, CallDetails, IamCall, PlanRehearsal, StepClaim, StepRequest, WebIdentity,
};
use strongroom_net::{CertificateRole, ConnectInfo, PeerIdentity};
use strongroom_server_common::metadata::{FORWARDED_FOR, FORWARDED_IDENTITY};
use strongroom_wire::{AuditedRequest, caller_clock::CallerClock};
use tonic::{
    Request, Status,
    metadata::{Ascii, MetadataMap, MetadataValue},
};

use crate::commit::{callers::CredentialTag, errors, request};

/// Scheme of the `authorization` metadata entry (RFC 6750).
const BEARER_PREFIX: &str = "Bearer ";

/// When the node must have responded to a request: the caller's deadline minus a margin.
#[derive(Clone, Copy, Debug)]
pub struct Deadline(pub Instant);

impl Deadline {
    /// Returns how long a step may wait if another must follow it: half of the remaining time.
    #[must_use]
    pub fn half_of_time_left(self) -> std::time::Duration {
        self.0.saturating_duration_since(Instant::now()) / 2
    }
}

/// What the middleware knows about a gRPC call before its service sees it. It is stored in the
/// request's extensions.
#[derive(Clone, Copy, Debug)]
pub struct CallInfo {
    /// The request id that the caller sent, or one generated here.
    pub request_id: RequestId,
    /// When the node must have responded to the gRPC call.
    pub deadline: Deadline,
    /// A later deadline for generating an RSA key. Only set if the caller sent no deadline.
    pub rsa_deadline: Option<Deadline>,
    /// Identifies the call's credentials for rate limiting, if it has any.
    pub credentials: Option<CredentialTag>,
    /// Whether the call is a key operation.
    pub is_key_operation: bool,
    /// The ids of the caller's and the front's TLS certificates, which are checked for revocation.
    pub certificates: CallCertificates,
}

/// The ids of the certificates that a call came with. None of them may be revoked.
#[derive(Clone, Copy, Debug, Default)]
pub struct CallCertificates {
    /// The caller's certificate.
    pub caller: Option<CertificateId>,
    /// The certificate of the front that forwarded the call.
    pub front: Option<CertificateId>,
}

impl CallCertificates {
    /// Returns the ids that are present.
    pub fn ids(self) -> impl Iterator<Item = CertificateId> {
        self.caller.into_iter().chain(self.front)
    }
}

/// The protocol that an adapter has translated a call from, for the call's audit event. It is stored
/// in the request's extensions.
#[derive(Clone, Copy, Debug)]
pub struct CallProtocol(pub &'static str);

/// The rehearsal of one plan, which the in-process calls of its steps share.
pub type SharedRehearsal = Arc<Mutex<PlanRehearsal>>;

/// What a request has to do with a plan.
#[derive(Clone)]
pub enum PlanRole {
    /// The request is only rehearsed, as the plan's next step. Its handler gets an error from the
    /// commit even if the step would succeed, so that it does nothing further.
    Rehearsal(SharedRehearsal, Arc<StepRequest>),
    /// The request is carried out as a step of an approved plan.
    Step(Arc<StepClaim>),
}

/// The caller for whom a node sends a request to its own services. It is stored in that request's
/// extensions, which nobody outside the process can set.
#[derive(Clone)]
pub struct DelegatingCaller(Arc<UnverifiedCaller>);

/// The credentials that a caller presents with a request.
pub enum RequestCredentials {
    /// A bearer token.
    Token(TokenSecret),
    /// An access key, of a user or of a session.
    AccessKey(AccessKey),
    /// A request signature that was made with an access key's secret.
    Signed(Arc<dyn AccessKeyProof>),
    /// An identity provider's token that has been verified.
    WebIdentity(Arc<WebIdentity>),
}

/// What a request claims about its caller: credentials, address and certificate. The credentials
/// are not verified yet.
pub struct UnverifiedCaller {
    /// The request id, deadline and certificate ids that the middleware found for this call.
    pub info: CallInfo,
    /// The credentials, if the request has well-formed ones.
    pub credentials: Option<Arc<RequestCredentials>>,
    /// The caller's address: the other end of the connection, or the address that a front reports.
    pub source_address: Option<IpAddr>,
    /// The identity in the caller's certificate, if it has one from the cluster's CA.
    pub identity: Option<Arc<PeerIdentity>>,
    /// Whether the address and identity come from a front, instead of from the connection itself.
    is_forwarded: bool,
    /// The details to record in the request's audit event.
    pub(crate) details: CallDetails,
    /// The AWS IAM request that this call was translated from.
    pub(crate) iam_call: Option<Arc<IamCall>>,
    /// The request, if a pending change may store it.
    pub(super) storable_request: Option<Arc<StepRequest>>,
    /// What the request has to do with a plan.
    pub(super) plan_role: Option<PlanRole>,
    /// The caller's own clock, if it has told it.
    pub clock: Option<CallerClock>,
    /// Whether the request's last decision found nothing to change.
    pub(super) is_unchanged: AtomicBool,
}

impl UnverifiedCaller {
    /// Extracts the caller from a request's metadata and connection, along with the message fields
    /// that the audit event records.
    ///
    /// # Errors
    ///
    /// The same as [`UnverifiedCaller::from_request_metadata`].
    pub fn from_request<T: AuditedRequest>(request: &Request<T>) -> Result<Self, Status> {
        let mut caller = Self::from_request_metadata(request)?;
        caller.details.method = T::METHOD;
        caller.details.request = request::encode(request.get_ref());
        caller.storable_request = request::storable(request.get_ref()).map(Arc::new);
        Ok(caller)
    }

    /// Extracts the caller from a request's metadata and connection only.
    ///
    /// # Errors
    ///
    /// `UNAUTHENTICATED` for an `authorization` entry that is not a bearer token.
    /// `PERMISSION_DENIED` for forwarded entries from a peer that is not a front.
    pub fn from_request_metadata<T>(request: &Request<T>) -> Result<Self, Status> {
        if let Some(DelegatingCaller(caller)) = request.extensions().get() {
            return Ok(caller.with_deadline(caller.deadline().0));
        }
        let info = *request
            .extensions()
            .get::<CallInfo>()
            .ok_or_else(|| errors::fault("a call without the layer that every call passes"))?;
        let connection = request.extensions().get::<ConnectInfo>();
        let signed = request.extensions().get::<Arc<RequestCredentials>>().cloned();
        let credentials = match (signed, request.metadata().get("authorization")) {
            (Some(signed), _) => Some(signed),
            (None, None) => None,
            (None, Some(value)) => Some(Arc::new(parse_bearer(value.as_bytes())?)),
        };
        let source_address = connection.map(|connection| connection.remote.ip());
        let identity = connection.and_then(|connection| connection.identity.clone());
        let front = identity.as_deref().and_then(|identity| match &identity.role {
            CertificateRole::Front(name) => Some(("front", name.clone())),
            _ => None,
        });
        let is_forwarded = front.is_some();
        let (source_address, identity) = match identity.as_deref() {
            Some(PeerIdentity { role: CertificateRole::Front(_), cluster }) => {
                parse_forwarded(request.metadata(), source_address, *cluster)?
            }
            _ => {
                refuse_forwarding_metadata(request.metadata())?;
                (source_address, identity)
            }
        };
        let protocol =
            request.extensions().get().map(|CallProtocol(name)| ("protocol", (*name).to_owned()));
        let details = CallDetails {
            certificate: info.certificates.caller,
            notes: front.into_iter().chain(protocol).collect(),
            ..CallDetails::default()
        };
        let iam_call = request.extensions().get::<Arc<IamCall>>().cloned();
        Ok(Self {
            info,
            credentials,
            source_address,
            identity,
            is_forwarded,
            details,
            iam_call,
            storable_request: None,
            plan_role: None,
            clock: CallerClock::of(request.metadata()),
            is_unchanged: AtomicBool::new(false),
        })
    }

    /// Whether the request changed nothing, because the requested state already existed. Valid
    /// after its commit.
    pub fn changed_nothing(&self) -> bool {
        self.is_unchanged.load(Ordering::Relaxed)
    }

    /// Returns when the node must have responded to this caller's request.
    #[must_use]
    pub fn deadline(&self) -> Deadline {
        self.info.deadline
    }

    /// Extends the deadline if generating a key of this spec needs more time, as RSA keys do.
    #[must_use]
    pub fn with_key_generation_deadline(mut self, spec: strongroom_crypto::KeySpec) -> Self {
        if let Some(later) = spec.rsa_modulus_bytes().and(self.info.rsa_deadline) {
            self.info.deadline = later;
        }
        self
    }

    /// Returns a copy with another deadline, for example for one page of a stream.
    #[must_use]
    pub fn with_deadline(&self, deadline: Instant) -> Self {
        Self {
            info: CallInfo { deadline: Deadline(deadline), ..self.info },
            credentials: self.credentials.clone(),
            source_address: self.source_address,
            identity: self.identity.clone(),
            is_forwarded: self.is_forwarded,
            details: self.details.clone(),
            iam_call: self.iam_call.clone(),
            storable_request: self.storable_request.clone(),
            plan_role: self.plan_role.clone(),
            clock: self.clock.clone(),
            is_unchanged: AtomicBool::new(false),
        }
    }

    /// Returns a copy whose audit event has one more parameter, unless `value` is empty.
    #[must_use]
    pub(crate) fn with_audit_parameter(&self, name: &'static str, value: String) -> Self {
        let mut caller = self.with_deadline(self.deadline().0);
        caller.details.notes.extend((!value.is_empty()).then_some((name, value)));
        caller
    }

    /// Returns this caller for a request that the node sends for it, with the same credentials,
    /// address and deadline.
    #[must_use]
    pub fn delegating(&self, plan_role: Option<PlanRole>) -> DelegatingCaller {
        DelegatingCaller(Arc::new(Self { plan_role, ..self.with_deadline(self.deadline().0) }))
    }

    /// Whether the request is only rehearsed as a step of a plan.
    #[must_use]
    pub fn is_rehearsal(&self) -> bool {
        matches!(self.plan_role, Some(PlanRole::Rehearsal(..)))
    }

    /// Replaces the caller's credentials.
    #[must_use]
    pub fn with_credentials(self, credentials: RequestCredentials) -> Self {
        Self { credentials: Some(Arc::new(credentials)), ..self }
    }

    /// Returns the caller that stands for the signer of a request which this caller relays. The
    /// signer's failures don't count against this caller.
    #[must_use]
    pub fn relayed_signer(&self, proof: Arc<dyn AccessKeyProof>) -> Self {
        let mut signer = self
            .with_deadline(self.deadline().0)
            .with_credentials(RequestCredentials::Signed(proof));
        signer.info.credentials = None;
        signer
    }

    /// Returns the name in the caller's certificate, if that is an operator's.
    #[must_use]
    pub fn operator_name(&self) -> Option<&str> {
        match &self.identity.as_deref()?.role {
            CertificateRole::Operator(name) => Some(name),
            _ => None,
        }
    }

    /// Returns the name in the caller's client certificate, which can be enough to log in.
    ///
    /// Returns `None` for a forwarded call, because a front could otherwise call as any user.
    #[must_use]
    pub fn client_name(&self) -> Option<&str> {
        match &self.identity.as_deref()?.role {
            CertificateRole::Client(name) if !self.is_forwarded => Some(name),
            _ => None,
        }
    }

    /// Returns the name in the caller's certificate, for any kind of identity. Empty without a
    /// certificate.
    #[must_use]
    pub(crate) fn certificate_name(&self) -> String {
        match self.identity.as_deref().map(|identity| &identity.role) {
            Some(CertificateRole::Operator(name) | CertificateRole::Client(name)) => name.clone(),
            Some(CertificateRole::Front(name)) => format!("front/{name}"),
            Some(CertificateRole::Node(node)) => format!("node/{node}"),
            None => String::new(),
        }
    }
}

/// Parses the caller's address and identity from the metadata that a front adds. A front's own
/// calls carry neither entry.
fn parse_forwarded(
    metadata: &MetadataMap,
    front: Option<IpAddr>,
    cluster: ClusterId,
) -> Result<(Option<IpAddr>, Option<Arc<PeerIdentity>>), Status> {
    let address = match metadata.get(FORWARDED_FOR) {
        None => front,
        Some(value) => Some(
            metadata_value_text(value)
                .and_then(|text| text.parse().ok())
                .ok_or_else(|| errors::invalid_argument(FORWARDED_FOR, "must be an IP address"))?,
        ),
    };
    let identity = match metadata.get(FORWARDED_IDENTITY) {
        None => None,
        Some(value) => {
            let identity: Option<PeerIdentity> =
                metadata_value_text(value).and_then(|text| text.parse().ok());
            let client = identity.filter(|identity| {
                identity.cluster == cluster && matches!(identity.role, CertificateRole::Client(_))
            });
            let refused = || {
                errors::invalid_argument(
                    FORWARDED_IDENTITY,
                    "must be the identity of a client of this cluster",
                )
            };
            Some(Arc::new(client.ok_or_else(refused)?))
        }
    };
    Ok((address, identity))
}

/// Refuses a request that names another caller's address or identity in its metadata, which only a
/// front may do.
fn refuse_forwarding_metadata(metadata: &MetadataMap) -> Result<(), Status> {
    if metadata.contains_key(FORWARDED_FOR) || metadata.contains_key(FORWARDED_IDENTITY) {
        return Err(errors::denied("only a front may send the metadata that names another caller"));
    }
    Ok(())
}

fn metadata_value_text(value: &MetadataValue<Ascii>) -> Option<&str> {
    value.to_str().ok()
}

/// Parses the `authorization` metadata entry of a gRPC call as a bearer token or an access key.
fn parse_bearer(value: &[u8]) -> Result<RequestCredentials, Status> {
    let refused = || errors::refused(&strongroom_model::Refusal::Unauthenticated);
    let text = value
        .get(..BEARER_PREFIX.len())
        .filter(|scheme| scheme.eq_ignore_ascii_case(BEARER_PREFIX.as_bytes()))
        .and_then(|_| std::str::from_utf8(&value[BEARER_PREFIX.len()..]).ok())
        .ok_or_else(refused)?;
    let text = text.trim();
    let parsed = if AccessKey::has_access_key_prefix(text) {
        AccessKey::parse(text).map(RequestCredentials::AccessKey)
    } else {
        TokenSecret::parse(text).map(RequestCredentials::Token)
    };
    parsed.map_err(|_| refused())
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use strongroom_base::RequestId;

    use super::*;

    const CLUSTER: ClusterId = ClusterId::from_bytes([1; 16]);

    fn call(
        role: Option<CertificateRole>,
        entries: &[(&'static str, &str)],
    ) -> Result<UnverifiedCaller, Status> {
        let mut request = Request::new(());
        let info = CallInfo {
            request_id: RequestId::from_random([2; 16]),
            deadline: Deadline(Instant::now()),
            rsa_deadline: None,
            credentials: None,
            is_key_operation: false,
            certificates: CallCertificates::default(),
        };
        request.extensions_mut().insert(info);
        let identity = role.map(|role| Arc::new(PeerIdentity { cluster: CLUSTER, role }));
        let connection = ConnectInfo::new("192.0.2.1:9".parse().unwrap(), identity);
        request.extensions_mut().insert(connection);
        for (name, value) in entries {
            request.metadata_mut().insert(*name, value.parse().unwrap());
        }
        UnverifiedCaller::from_request_metadata(&request)
    }

    fn uri(role: CertificateRole) -> String {
        PeerIdentity { cluster: CLUSTER, role }.to_string()
    }

    #[test]
    fn forwarded_words_from_anyone_but_a_front_are_refused() {
        let client = uri(CertificateRole::Client("app".to_owned()));
        let roles = [
            None,
            Some(CertificateRole::Client("edge".to_owned())),
            Some(CertificateRole::Operator("edge".to_owned())),
            Some(CertificateRole::Node(strongroom_base::NodeId::new(1).unwrap())),
        ];
        for role in roles {
            for entry in [(FORWARDED_FOR, "198.51.100.7"), (FORWARDED_IDENTITY, client.as_str())] {
                let refused = call(role.clone(), &[entry]).map(drop).unwrap_err();
                assert_eq!(refused.code(), tonic::Code::PermissionDenied, "{role:?}");
            }
        }
    }

    #[test]
    fn a_front_speaks_for_clients_of_its_cluster_and_for_nobody_else() {
        let front = Some(CertificateRole::Front("edge".to_owned()));
        let client = uri(CertificateRole::Client("app".to_owned()));
        let entries = [(FORWARDED_FOR, "198.51.100.7"), (FORWARDED_IDENTITY, client.as_str())];
        let caller = call(front.clone(), &entries).unwrap();
        assert_eq!(caller.source_address, "198.51.100.7".parse().ok());
        assert_eq!(caller.certificate_name(), "app");
        // That is not enough to log in as this client.
        assert_eq!(caller.client_name(), None);
        let direct = call(Some(CertificateRole::Client("app".to_owned())), &[]).unwrap();
        assert_eq!(direct.client_name(), Some("app"));

        let foreign = PeerIdentity {
            cluster: ClusterId::from_bytes([9; 16]),
            role: CertificateRole::Client("app".to_owned()),
        };
        for other in [
            uri(CertificateRole::Operator("alice".to_owned())),
            uri(CertificateRole::Front("edge".to_owned())),
            uri(CertificateRole::Node(strongroom_base::NodeId::new(1).unwrap())),
            foreign.to_string(),
            "app".to_owned(),
        ] {
            let refused = call(front.clone(), &[(FORWARDED_IDENTITY, &other)]).map(drop);
            assert_eq!(refused.unwrap_err().code(), tonic::Code::InvalidArgument, "{other}");
        }
        let refused = call(front.clone(), &[(FORWARDED_FOR, "here")]).map(drop).unwrap_err();
        assert_eq!(refused.code(), tonic::Code::InvalidArgument);

        // The front's own calls, and those of callers without a certificate, have no client
        // identity.
        let own = call(front, &[]).unwrap();
        assert_eq!(own.source_address, "192.0.2.1".parse().ok());
        assert!(own.identity.is_none() && own.operator_name().is_none());
    }
}
