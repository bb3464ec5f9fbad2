//! The gRPC service `strongroom.v1.Certificates`: the cluster's own CA, and the certificates of new
//! nodes and of callers.

mod callers;

use std::sync::Arc;

use sha2::{Digest as _, Sha256};
use strongroom_audit::Operation;
use strongroom_base::NodeId;
use strongroom_crypto::{Entropy as _, SecretBytes};
use strongroom_files::{pem, read};
use strongroom_model::{self as model, InviteNode};
use strongroom_net::{ClusterCa, SigningRequest};
use strongroom_node::{
    cluster::{member_list, settings},
    commit::{
        attempt::{RequestEffect, commit, read, require_permission},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
    entropy::OsEntropy,
    membership::certificates,
};
use strongroom_wire::v1;
use tonic::Status;
use zeroize::Zeroizing;

use super::handler::{HandlerError, NoCaller};

/// The prefix of an invitation's secret.
const INVITATION_SECRET_PREFIX: &str = "sri_";
/// Maximum size of the file of trusted CA certificates.
const CA_BYTES_MAX: usize = 1024 * 1024;

/// Implements the gRPC service `strongroom.v1.Certificates`, which manages the cluster's CA and
/// certificates.
#[derive(Clone)]
pub(crate) struct CertificatesService {
    core: Arc<NodeCore>,
}

impl CertificatesService {
    #[must_use]
    pub(crate) fn new(core: Arc<NodeCore>) -> Self {
        Self { core }
    }

    /// Checks that a CA issues certificates for this cluster, and that this node trusts it.
    fn validate_authority(&self, certificate: &[u8], key: &[u8]) -> Result<(), Status> {
        let invalid = |problem: &str| errors::invalid_argument("certificate", problem);
        let ca = ClusterCa::open(certificate, key).map_err(|error| {
            let message = format!("can't be used: {error}");
            errors::invalid_argument("certificate", &message)
        })?;
        if ca.cluster() != self.core.config.cluster.id {
            return Err(invalid("belongs to the CA of another cluster"));
        }
        let trusted = read::file(&self.core.config.tls.ca, CA_BYTES_MAX)
            .ok()
            .and_then(|file| pem::certificates(&file).ok())
            .unwrap_or_default();
        if !trusted.iter().any(|trusted| trusted == certificate) {
            return Err(invalid(
                "is not in the file `tls.ca` of this node: add it there on every node first",
            ));
        }
        Ok(())
    }
}

fn parse_node_id(id: u64) -> Result<NodeId, Status> {
    NodeId::new(id).map_err(|error| errors::invalid_value("node_id", &error))
}

serve!(CertificatesService: certificates_server::Certificates);

impl CertificatesService {
    /// Handles `SetCertificateAuthority`: stores a CA and its private key in the cluster, which
    /// then issues the nodes' certificates.
    async fn set_certificate_authority(
        &self,
        caller: UnverifiedCaller,
        request: v1::SetCertificateAuthorityRequest,
    ) -> Result<v1::SetCertificateAuthorityResponse, HandlerError> {
        let v1::SetCertificateAuthorityRequest { certificate, private_key } = request;
        // Wipe the private key on every path.
        let private_key = Zeroizing::new(private_key);
        require_permission(&self.core, &caller, Operation::SetCertificateAuthority).await?;
        let refused = |field, error: pem::PemError| {
            errors::invalid_argument(field, &format!("can't be read: {error}"))
        };
        let mut found = pem::certificates(certificate.as_bytes())
            .map_err(|error| refused("certificate", error))?;
        let certificate = found.swap_remove(0);
        let key = pem::private_key(private_key.as_bytes())
            .map_err(|error| refused("private_key", error))?;
        self.validate_authority(&certificate, &key)?;
        let key = SecretBytes::take_from(key.to_vec());
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::set_certificate_authority(ctx, by, &certificate, &key)
        })
        .await?;
        Ok(v1::SetCertificateAuthorityResponse {})
    }

    /// Handles `GetCertificateAuthority`: returns the certificate of the CA stored in the cluster,
    /// and its expiry.
    async fn get_certificate_authority(
        &self,
        caller: UnverifiedCaller,
        _: v1::GetCertificateAuthorityRequest,
    ) -> Result<v1::GetCertificateAuthorityResponse, HandlerError> {
        let operation = Operation::GetCertificateAuthority;
        let found = read(&self.core, &caller, operation, None, |ctx, by| {
            let found = model::view_certificate_authority(ctx, by)?;
            Ok(found.map(|found| found.map(|ca| ca.certificate.clone())))
        });
        let Some(certificate) = found.await? else {
            return Ok(v1::GetCertificateAuthorityResponse::default());
        };
        Ok(v1::GetCertificateAuthorityResponse {
            expires_ms: strongroom_net::not_after(&certificate).0,
            certificate: pem::certificate_to_pem(&certificate),
        })
    }

    /// Handles `RemoveCertificateAuthority`: deletes the CA from the cluster. Certificates that it
    /// issued stay valid.
    async fn remove_certificate_authority(
        &self,
        caller: UnverifiedCaller,
        _: v1::RemoveCertificateAuthorityRequest,
    ) -> Result<v1::RemoveCertificateAuthorityResponse, HandlerError> {
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::remove_certificate_authority(ctx, by)
        })
        .await?;
        Ok(v1::RemoveCertificateAuthorityResponse { unchanged: caller.changed_nothing() })
    }

    /// Handles `InviteNode`: creates the secret with which a new node gets its first certificate,
    /// and returns what it needs to join.
    async fn invite_node(
        &self,
        caller: UnverifiedCaller,
        request: v1::InviteNodeRequest,
    ) -> Result<v1::InviteNodeResponse, HandlerError> {
        let node = parse_node_id(request.node_id)?;
        let core = &self.core;
        let mut random = Zeroizing::new([0; 32]);
        OsEntropy.fill(&mut *random);
        let secret = Zeroizing::new(format!(
            "{INVITATION_SECRET_PREFIX}{}",
            data_encoding::BASE32_NOPAD.encode(&*random).to_ascii_lowercase()
        ));
        let current_members = core.cluster.raft.status().members;
        let invited = InviteNode {
            node,
            has_joined: current_members.iter().any(|member| member.member.node == node),
            secret_sha256: Sha256::digest(secret.as_bytes()).into(),
        };
        let (expires, ca) = commit(core, &caller, RequestEffect::Change, |ctx, by, _| {
            let desired = member_list::desired_members(core).map_err(|error| model::ReadError {
                table: model::RowTable::Invitations,
                source: Box::new(error),
            })?;
            model::invite_node(ctx, by, (&desired.members, desired.revision), &invited)
        })
        .await?;
        let join = current_members.iter().filter(|member| member.voter);
        Ok(v1::InviteNodeResponse {
            secret: secret.to_string(),
            expires_ms: core.cluster.time.shown_expiry(expires).0,
            ca: pem::certificate_to_pem(&ca),
            join: join.map(|member| member.member.address.clone()).collect(),
            cluster_id: core.config.cluster.id.to_string(),
            account: core.config.cluster.account.to_string(),
            region: core.config.cluster.region.clone(),
            partition: core.config.cluster.partition.clone(),
        })
    }

    /// Handles `IssueNodeCertificate`: signs a new node's first TLS certificate in exchange for its
    /// invitation's secret.
    async fn issue_node_certificate(
        &self,
        _: NoCaller,
        request: v1::IssueNodeCertificateRequest,
    ) -> Result<v1::IssueNodeCertificateResponse, HandlerError> {
        let v1::IssueNodeCertificateRequest { node_id: id, secret, signing_request } = request;
        let (node, secret) = (parse_node_id(id)?, Zeroizing::new(secret));
        let request = SigningRequest::parse(&signing_request).map_err(|_| {
            errors::invalid_argument(
                "signing_request",
                "must be a PKCS #10 request in DER with host names and addresses only",
            )
        })?;
        let certificate =
            certificates::issue(&self.core, node, &request, Some(secret.as_bytes())).await?;
        let (settings, manual_settings) = settings::for_new_node(&self.core);
        let listen = &self.core.config.listen;
        let listeners =
            [("listen.monitor", Some(listen.monitor)), ("listen.shared", listen.shared)];
        let listeners =
            listeners.into_iter().filter_map(|(key, it)| Some((key.to_owned(), it?.to_string())));
        Ok(v1::IssueNodeCertificateResponse {
            certificate,
            settings,
            manual_settings,
            listeners: listeners.collect(),
        })
    }

    /// Handles `ReissueNodeCertificates`: has every member get a new TLS certificate from the
    /// cluster's CA.
    async fn reissue_node_certificates(
        &self,
        caller: UnverifiedCaller,
        _: v1::ReissueNodeCertificatesRequest,
    ) -> Result<v1::ReissueNodeCertificatesResponse, HandlerError> {
        const OPERATION: Operation = Operation::ReissueNodeCertificates;
        let core = &self.core;
        let ca = read(core, &caller, OPERATION, None, |ctx, by| {
            super::scan::if_allowed(
                model::check_operation_allowed(ctx, by, OPERATION, None),
                |()| Ok(model::read_checklist_settings(ctx)?.ca),
            )
        });
        let ca =
            ca.await?.ok_or_else(|| errors::refused(&model::Refusal::NoCertificateAuthority))?;
        certificates::require_trust(core, &ca)?;
        commit(core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::record_administrative_action(ctx, by, OPERATION, &[])
        })
        .await?;
        let nodes = certificates::reissue_all(core, caller.deadline().0).await;
        Ok(v1::ReissueNodeCertificatesResponse { nodes })
    }
}
