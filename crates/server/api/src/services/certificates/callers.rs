//! Lists, revokes and reinstates the certificates of callers.

use strongroom_audit::Operation;
use strongroom_base::{CertificateId, UnixMillis};
use strongroom_files::pem;
use strongroom_jobs::certificate_list::listed_ids;
use strongroom_model::{self as model, CallerCertificate, ReadError, RevocationChange, RowTable};
use strongroom_net::{CertificateRole, CertificateSummary};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit, read},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
};
use strongroom_wire::v1;
use tonic::Status;

use super::CertificatesService;
use crate::services::handler::HandlerError;

impl CertificatesService {
    /// Returns the client certificates in the cluster's list and those that only this node has
    /// seen, each with whether it is revoked.
    pub(super) async fn list_certificates(
        &self,
        caller: UnverifiedCaller,
        _: v1::ListCertificatesRequest,
    ) -> Result<v1::ListCertificatesResponse, HandlerError> {
        let core = &self.core;
        // Copy the unlisted certificates first: any that leave this map meanwhile are in the state
        // after the ReadIndex.
        let unlisted = core.replica.certificates.unlisted();
        let known = read(core, &caller, Operation::ListCertificates, None, |ctx, by| {
            if let Err(refusal) =
                model::check_operation_allowed(ctx, by, Operation::ListCertificates, None)?
            {
                return Ok(Err(refusal));
            }
            let mut known = unlisted.clone();
            let ids = listed_ids(core).map_err(|error| ReadError {
                table: RowTable::Certificates,
                source: Box::new(error),
            })?;
            for id in ids.into_iter().filter(|id| !unlisted.contains_key(id)) {
                known
                    .extend(model::find_certificate(ctx, id)?.map(|certificate| (id, certificate)));
            }
            Ok(Ok(known))
        })
        .await?;
        let revoked = core.replica.certificates.revoked();
        let mut certificates: Vec<_> = known
            .into_iter()
            .map(|(id, certificate)| {
                caller_certificate_message(id, certificate, revoked.contains(id))
            })
            .collect();
        certificates.sort_by(|one, other| one.holder.cmp(&other.holder));
        Ok(v1::ListCertificatesResponse { certificates })
    }

    /// Revokes a client certificate that the request gives by its id or in PEM.
    pub(super) async fn revoke_certificate(
        &self,
        caller: UnverifiedCaller,
        request: v1::RevokeCertificateRequest,
    ) -> Result<v1::RevokeCertificateResponse, HandlerError> {
        let core = &self.core;
        let change = if request.certificate.is_empty() {
            revocation_change_from_id(core, &request.certificate_id, true)?
        } else if request.certificate_id.is_empty() {
            revocation_from_pem(core, &request.certificate)
                .map_err(|problem| errors::invalid_argument("certificate", &problem))?
        } else {
            return Err(errors::invalid_argument(
                "certificate",
                "can't be given with certificate_id",
            )
            .into());
        };
        Ok(v1::RevokeCertificateResponse {
            certificate: Some(commit_revocation_change(core, &caller, &change).await?),
            unchanged: caller.changed_nothing(),
        })
    }

    /// Undoes the revocation of the client certificate with the request's id.
    pub(super) async fn reinstate_certificate(
        &self,
        caller: UnverifiedCaller,
        request: v1::ReinstateCertificateRequest,
    ) -> Result<v1::ReinstateCertificateResponse, HandlerError> {
        let change = revocation_change_from_id(&self.core, &request.certificate_id, false)?;
        Ok(v1::ReinstateCertificateResponse {
            certificate: Some(commit_revocation_change(&self.core, &caller, &change).await?),
            unchanged: caller.changed_nothing(),
        })
    }
}

/// Builds the change that revokes or reinstates the client certificate with this id.
fn revocation_change_from_id(
    core: &NodeCore,
    id: &str,
    revokes: bool,
) -> Result<RevocationChange, Status> {
    let id = id.parse().map_err(|problem| errors::invalid_argument("certificate_id", problem))?;
    Ok(RevocationChange { id, details: core.replica.certificates.unlisted().remove(&id), revokes })
}

/// Builds the revocation of a client certificate given in PEM. Refuses a node's certificate, and
/// one of another cluster.
fn revocation_from_pem(core: &NodeCore, text: &str) -> Result<RevocationChange, String> {
    let chain = pem::certificates(text.as_bytes()).map_err(|error| error.to_string())?;
    let summary = CertificateSummary::from_der(&chain[0])
        .map_err(|error| format!("is not that of a caller: {error}"))?;
    if summary.identity.cluster != core.config.cluster.id {
        return Err("belongs to another cluster".to_owned());
    }
    if let CertificateRole::Node(node) = summary.identity.role {
        return Err(format!(
            "belongs to node {node}: remove or replace that member instead (docs/operations/members.md)"
        ));
    }
    let described = CallerCertificate {
        holder: summary.holder(),
        expires: summary.expires,
        last_used: UnixMillis(0),
        issuer: summary.issuer,
    };
    Ok(RevocationChange { id: summary.id, details: Some(described), revokes: true })
}

/// Commits the revocation or reinstatement of a client certificate, and returns the certificate's
/// new state.
async fn commit_revocation_change(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    change: &RevocationChange,
) -> Result<v1::CallerCertificate, Status> {
    let certificate = commit(core, caller, RequestEffect::Change, |ctx, by, _| {
        model::change_revocation(ctx, by, &core.replica.certificates.revoked(), change)
    });
    Ok(caller_certificate_message(change.id, certificate.await?, change.revokes))
}

/// Converts what the cluster knows about a client certificate to the gRPC message.
fn caller_certificate_message(
    id: CertificateId,
    certificate: CallerCertificate,
    revoked: bool,
) -> v1::CallerCertificate {
    v1::CallerCertificate {
        certificate_id: id.to_string(),
        holder: certificate.holder,
        expires_ms: certificate.expires.0,
        last_used_ms: certificate.last_used.0,
        issuer_id: certificate.issuer.map(|id| id.to_string()).unwrap_or_default(),
        revoked,
    }
}
