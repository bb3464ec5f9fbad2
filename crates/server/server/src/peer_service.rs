//! Handles the calls from other members, apart from Raft's own.

use std::sync::Arc;

use bytes::Bytes;
use strongroom_base::{LogIndex, NodeId};
use strongroom_crypto::{BatchSignature, LeaderRequestBinding};
use strongroom_diagnosis::{diagnose, warnings};
use strongroom_jobs::backup::probe;
use strongroom_model::ClusterInfo;
use strongroom_net::{ConnectInfo, SigningRequest};
use strongroom_node::{
    cluster::{leadership, member_list},
    commit::admission::AdmissionOutcome,
    core::NodeCore,
    membership::{certificates, form},
    monitoring::warnings::OperatorWarning,
    replica::read_index::ReadPoint,
    seal::{presence, rekey, window},
};
use strongroom_raft::PeerOrigin;
use strongroom_wire::peer::{self, node_server::Node};
use tonic::{Request, Response, Status};

/// How long a peer's request for a state hash waits for this node to apply the entry.
const APPLY_WAIT_MAX: std::time::Duration = std::time::Duration::from_secs(1);

/// Implements the gRPC service `strongroom.peer.v1.Node`, which other members call.
#[derive(Clone)]
pub(crate) struct PeerService {
    core: Arc<NodeCore>,
}

impl PeerService {
    #[must_use]
    pub(crate) fn new(core: Arc<NodeCore>) -> Self {
        Self { core }
    }

    /// Registers this service as the handler of the batches that arrive over peer links rather than
    /// as gRPC calls.
    pub(crate) fn register_link_handler(&self) {
        // Hold a weak reference, because the node core owns the links.
        let core = Arc::downgrade(&self.core);
        self.core.cluster.peers.links().set_batch_handler(move |from, request| {
            let service = core.upgrade().map(Self::new);
            Box::pin(async move {
                let Some(service) = service else { return peer::ProposeResponse::default() };
                service.admit(from, request).await
            })
        });
    }

    /// Admits another member's batch, and proposes it if this node is the leader.
    async fn admit(&self, from: NodeId, request: peer::ProposeRequest) -> peer::ProposeResponse {
        use peer::{not_proposed::Cause, propose_response::Result as Answer};
        let peer::ProposeRequest { batch, signature } = request;
        let signed: Option<BatchSignature> = signature.as_ref().try_into().ok();
        match self.core.commit.admission.check_and_propose(from, batch, signature).await {
            AdmissionOutcome::Applied { index, outcome } => {
                let mac = signed.map(|signed| {
                    self.response_mac(LeaderRequestBinding::Batch(&signed), &outcome)
                });
                let (log_index, mac) = (index.0, mac.unwrap_or_default());
                let applied = peer::Applied { log_index, outcome, mac };
                peer::ProposeResponse { result: Some(Answer::Applied(applied)) }
            }
            AdmissionOutcome::NotLeader { leader } => {
                not_proposed_response(Cause::NotLeader, leader)
            }
            AdmissionOutcome::NoQuorum => not_proposed_response(Cause::NoQuorum, None),
            AdmissionOutcome::Refused => not_proposed_response(Cause::Refused, None),
            AdmissionOutcome::Sealed => not_proposed_response(Cause::Sealed, None),
            AdmissionOutcome::Unknown => {
                peer::ProposeResponse { result: Some(Answer::Unknown(peer::Unknown {})) }
            }
        }
    }

    /// Returns the MAC which proves to another member that a response comes from an unsealed
    /// member. It is empty while this node is sealed.
    fn response_mac(&self, binding: LeaderRequestBinding<'_>, response: &[u8]) -> Bytes {
        self.core.lifecycle.secrets().map_or_else(Bytes::new, |secrets| {
            Bytes::copy_from_slice(&secrets.member_signer().response_mac(binding, response))
        })
    }
}

/// Returns the calling node's id, which is always taken from its connection's certificate.
fn calling_node<T>(request: &Request<T>) -> Result<NodeId, Status> {
    request
        .extensions()
        .get::<ConnectInfo>()
        .and_then(|connection| connection.identity.as_ref())
        .and_then(|identity| identity.require_any_node().ok())
        .ok_or_else(|| Status::permission_denied("the certificate does not belong to a node"))
}

/// Returns the calling node's id, together with the identity of its data directory and its public
/// key.
fn calling_member_pin<T>(request: &Request<T>) -> Result<(NodeId, presence::PinnedMember), Status> {
    let key = request.extensions().get::<ConnectInfo>().and_then(|it| it.public_key.as_deref());
    let origin_and_key = request.extensions().get::<PeerOrigin>().zip(key);
    let (origin, key) =
        origin_and_key.ok_or_else(|| Status::internal("a call that was not checked"))?;
    Ok((origin.node, presence::pin_member(origin.node, origin.incarnation, key)))
}

/// Builds the response that tells another member why its batch was not proposed to Raft, and who
/// leads, if known.
fn not_proposed_response(
    cause: peer::not_proposed::Cause,
    leader: Option<NodeId>,
) -> peer::ProposeResponse {
    let leader_id = leader.map_or(0, NodeId::value);
    let not = peer::NotProposed { cause: cause.into(), leader_id };
    peer::ProposeResponse { result: Some(peer::propose_response::Result::NotProposed(not)) }
}

#[tonic::async_trait]
impl Node for PeerService {
    async fn propose(
        &self,
        request: Request<peer::ProposeRequest>,
    ) -> Result<Response<peer::ProposeResponse>, Status> {
        Ok(Response::new(self.admit(calling_node(&request)?, request.into_inner()).await))
    }

    async fn read_index(
        &self,
        request: Request<peer::ReadIndexRequest>,
    ) -> Result<Response<peer::ReadIndexResponse>, Status> {
        let nonce = request.get_ref().nonce.as_ref().try_into();
        let nonce = nonce.map_err(|_| Status::invalid_argument("a nonce must have 16 bytes"))?;
        let leader_id = self.core.cluster.raft.status().leader.map_or(0, NodeId::value);
        let Ok(index) = self.core.cluster.raft.read_index().await else {
            let refused = peer::ReadIndexResponse { leader_id, ..Default::default() };
            return Ok(Response::new(refused));
        };
        if let Some(origin) = request.extensions().get::<PeerOrigin>() {
            self.core.cluster.raft.notify_when_committed(origin.node, index);
        }
        let point = ReadPoint { index, stamp: self.core.commit.admission.cluster_time() };
        Ok(Response::new(peer::ReadIndexResponse {
            confirmed: true,
            log_index: point.index.0,
            leader_id,
            stamp_ms: point.stamp.0,
            mac: self.response_mac(LeaderRequestBinding::Read(&nonce), &point.to_bytes()),
        }))
    }

    async fn prepare_root_key(
        &self,
        _: Request<peer::PrepareRootKeyRequest>,
    ) -> Result<Response<peer::PrepareRootKeyResponse>, Status> {
        rekey::prepare_root_key_transfer(&self.core).map(Response::new)
    }

    async fn take_root_key(
        &self,
        request: Request<peer::TakeRootKeyRequest>,
    ) -> Result<Response<peer::TakeRootKeyResponse>, Status> {
        rekey::receive_root_key(&self.core, request.get_ref())?;
        Ok(Response::new(peer::TakeRootKeyResponse {}))
    }

    async fn prove_unsealed(
        &self,
        request: Request<peer::ProveUnsealedRequest>,
    ) -> Result<Response<peer::ProveUnsealedResponse>, Status> {
        Ok(Response::new(presence::receive_proof(
            &self.core,
            calling_member_pin(&request)?,
            request.get_ref(),
        )))
    }

    async fn get_root_key(
        &self,
        request: Request<peer::GetRootKeyRequest>,
    ) -> Result<Response<peer::GetRootKeyResponse>, Status> {
        window::hand_over_root_key(&self.core, calling_member_pin(&request)?, request.get_ref())
            .await
            .map(Response::new)
    }

    async fn probe_place(
        &self,
        request: Request<peer::ProbePlaceRequest>,
    ) -> Result<Response<peer::ProbePlaceResponse>, Status> {
        probe::handle_probe_request(&self.core, request.into_inner()).await.map(Response::new)
    }

    async fn report(
        &self,
        request: Request<peer::ReportRequest>,
    ) -> Result<Response<peer::ReportResponse>, Status> {
        let core = &self.core;
        let caller = calling_node(&request)?;
        core.cluster.peers.record_advertised_address(caller, &request.get_ref().address);
        core.cluster.reports.record_request(caller, request.get_ref());
        let warning = |it: OperatorWarning| peer::Warning {
            kind: it.kind.name().into(),
            message: it.message(),
        };
        let own = core.config.peer_address().map(|address| (core.node, address.to_owned()));
        let members = core.cluster.peers.addresses().into_iter().chain(own);
        let address = |(node, address): (NodeId, String)| peer::PeerAddress {
            node_id: node.value(),
            address,
        };
        let (believed, confirmed) = core.cluster.time.for_report();
        Ok(Response::new(peer::ReportResponse {
            state: core.lifecycle.phase() as u32,
            incarnation: Bytes::copy_from_slice(core.replica.data.incarnation().as_bytes()),
            clock_ms: core.clock.now().0,
            believed_time_ms: believed.map(|time| time.0),
            confirmed_time_ms: confirmed.map(|time| time.0),
            applied_index: core.cluster.raft.applied().0,
            initialised: core.cluster.raft.is_initialised(),
            verified: leadership::is_verified(core),
            wants_to_lead: leadership::wants_to_lead(core),
            fitness: Some(leadership::own_fitness(core)),
            setup: core.cluster.setup.latest().as_deref().cloned(),
            disk_low: core.replica.disk.is_low(),
            erased_below_epoch: core.replica.state.erased().below_epoch.map_or(0, |epoch| epoch.0),
            erased_through: core.commit.backup_location.erased_through(core).0,
            version: strongroom_node::VERSION.to_owned(),
            cluster_version_max: ClusterInfo::VERSION_KNOWN,
            name: core.config.node_name(),
            members: members.map(address).collect(),
            client_address: core.config.client_address(),
            certificate_not_after_ms: core.cluster.certificates.not_after().0,
            warnings: warnings::collect(core).into_iter().map(warning).collect(),
            voters: member_list::voters(&core.cluster).into_iter().map(NodeId::value).collect(),
        }))
    }

    async fn diagnose(
        &self,
        _: Request<peer::DiagnoseRequest>,
    ) -> Result<Response<peer::DiagnoseResponse>, Status> {
        Ok(Response::new(diagnose::diagnose_for_peer(&self.core)))
    }

    async fn replace_certificate(
        &self,
        _: Request<peer::ReplaceCertificateRequest>,
    ) -> Result<Response<peer::ReplaceCertificateResponse>, Status> {
        certificates::renew_now(&self.core).await.map_err(Status::failed_precondition)?;
        Ok(Response::new(peer::ReplaceCertificateResponse {}))
    }

    async fn renew_certificate(
        &self,
        request: Request<peer::RenewCertificateRequest>,
    ) -> Result<Response<peer::RenewCertificateResponse>, Status> {
        let node = calling_node(&request)?;
        let request = SigningRequest::parse(&request.get_ref().signing_request)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let certificate = certificates::issue(&self.core, node, &request, None).await?;
        Ok(Response::new(peer::RenewCertificateResponse { certificate }))
    }

    async fn form(
        &self,
        request: Request<peer::FormRequest>,
    ) -> Result<Response<peer::FormResponse>, Status> {
        form::handle_form_request(&self.core, request.get_ref()).await?;
        Ok(Response::new(peer::FormResponse {}))
    }

    async fn recall(
        &self,
        request: Request<peer::RecallRequest>,
    ) -> Result<Response<peer::RecallResponse>, Status> {
        let origin = request.extensions().get::<PeerOrigin>().copied();
        let origin = origin.ok_or_else(|| Status::internal("a call that was not checked"))?;
        let Some(position) = self.core.cluster.raft.remembered_position(&origin) else {
            return Ok(Response::new(peer::RecallResponse {
                nothing: true,
                ..peer::RecallResponse::default()
            }));
        };
        let (last_term, last_index) =
            position.last_entry.map_or((0, 0), |(term, index)| (term.0, index.0));
        Ok(Response::new(peer::RecallResponse {
            nothing: false,
            term: position.term.0,
            acknowledged: position.last_entry.is_some(),
            last_term,
            last_index,
            leader_id: position.leader.map_or(0, NodeId::value),
        }))
    }

    async fn append_hash_point(
        &self,
        request: Request<peer::AppendHashPointRequest>,
    ) -> Result<Response<peer::AppendHashPointResponse>, Status> {
        let from = calling_node(&request)?;
        let nonce = request.into_inner().nonce;
        let log_index = match self.core.commit.admission.propose_hash_point(from, nonce).await {
            AdmissionOutcome::Applied { index, .. } => index.0,
            _ => 0,
        };
        Ok(Response::new(peer::AppendHashPointResponse { log_index }))
    }

    async fn state_hash(
        &self,
        request: Request<peer::StateHashRequest>,
    ) -> Result<Response<peer::StateHashResponse>, Status> {
        let index = LogIndex(request.into_inner().log_index);
        // If the entry is not applied in time, the hash is empty, and the peer retries.
        let _ =
            tokio::time::timeout(APPLY_WAIT_MAX, self.core.cluster.raft.wait_applied(index)).await;
        let hash = self.core.replica.hash_points.at(index);
        Ok(Response::new(peer::StateHashResponse {
            hash: hash.map_or_else(Bytes::new, |hash| Bytes::copy_from_slice(&hash.0)),
            scrubbed: self.core.lifecycle.verification().is_scrubbed(),
        }))
    }
}
