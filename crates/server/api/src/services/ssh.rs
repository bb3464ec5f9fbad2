//! The gRPC service `strongroom.v1.Ssh`: SSH signatures and certificates.

use std::sync::Arc;

use strongroom_model::{self as model, SshCertificateRequest, SshSignRequest};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit_blocking},
        caller::UnverifiedCaller,
    },
    core::NodeCore,
};
use strongroom_wire::v1;

use super::{
    convert::{enum_from_wire, parse_key},
    handler::HandlerError,
};

/// Implements the gRPC service `strongroom.v1.Ssh`, which signs SSH messages and certificates.
pub(crate) struct SshService(pub(crate) Arc<NodeCore>);

serve!(SshService: ssh_server::Ssh);

impl SshService {
    /// Handles `SignSshMessage`: signs an SSH client's login or other message with a KMS key.
    async fn sign_ssh_message(
        &self,
        caller: UnverifiedCaller,
        request: v1::SignSshMessageRequest,
    ) -> Result<v1::SignSshMessageResponse, HandlerError> {
        let validated = SshSignRequest::new(
            parse_key("key_id", &request.key_id)?,
            enum_from_wire(request.signing_algorithm),
            request.message,
            (&request.host_key, request.forwarded),
        )?;
        let signed =
            commit_blocking(&self.0, caller, RequestEffect::Use, move |ctx, by, entropy| {
                model::sign_ssh_message(ctx, by, &validated, entropy)
            });
        Ok(v1::SignSshMessageResponse { signature: signed.await? })
    }

    /// Handles `SignSshCertificate`: issues an SSH user or host certificate, with a KMS key as the
    /// CA.
    async fn sign_ssh_certificate(
        &self,
        caller: UnverifiedCaller,
        request: v1::SignSshCertificateRequest,
    ) -> Result<v1::SignSshCertificateResponse, HandlerError> {
        let validated = SshCertificateRequest::new(
            parse_key("key_id", &request.key_id)?,
            (&request.public_key, request.host, request.principals),
            (request.extensions, request.force_command, &request.source_addresses),
            request.ttl_seconds,
        )?;
        let signed =
            commit_blocking(&self.0, caller, RequestEffect::Use, move |ctx, by, entropy| {
                model::sign_ssh_certificate(ctx, by, &validated, entropy)
            });
        let model::SshCertificate { line, serial, expires } = signed.await?;
        Ok(v1::SignSshCertificateResponse { certificate: line, serial, expires_ms: expires.0 })
    }
}
