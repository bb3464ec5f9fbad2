//! The gRPC service `strongroom.v1.Ssh`: SSH signatures and certificates.

use std::sync::Arc;

use strongroom_model::{self as model, SshCertificateRequest, SshSignRequest};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit_blocking},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
};
use strongroom_wire::v1;
use tonic::{Request, Response, Status};

use super::convert::{enum_from_wire, parse_key};

/// Implements the gRPC service `strongroom.v1.Ssh`, which signs SSH messages and certificates.
pub(crate) struct SshService(pub(crate) Arc<NodeCore>);

serve!(SshService: ssh_server::Ssh);

impl SshService {
    /// Handles `SignSshMessage`: signs an SSH client's login or other message with a KMS key.
    async fn sign_ssh_message(
        &self,
        request: Request<v1::SignSshMessageRequest>,
    ) -> Result<Response<v1::SignSshMessageResponse>, Status> {
        let (caller, message) = (UnverifiedCaller::from_request(&request)?, request.into_inner());
        let validated = SshSignRequest::new(
            parse_key("key_id", &message.key_id)?,
            enum_from_wire(message.signing_algorithm),
            message.message,
            (&message.host_key, message.forwarded),
        );
        let validated = validated.map_err(|refusal| errors::refused(&refusal))?;
        let signed =
            commit_blocking(&self.0, caller, RequestEffect::Use, move |ctx, by, entropy| {
                model::sign_ssh_message(ctx, by, &validated, entropy)
            });
        Ok(Response::new(v1::SignSshMessageResponse { signature: signed.await? }))
    }

    /// Handles `SignSshCertificate`: issues an SSH user or host certificate, with a KMS key as the
    /// CA.
    async fn sign_ssh_certificate(
        &self,
        request: Request<v1::SignSshCertificateRequest>,
    ) -> Result<Response<v1::SignSshCertificateResponse>, Status> {
        let (caller, message) = (UnverifiedCaller::from_request(&request)?, request.into_inner());
        let validated = SshCertificateRequest::new(
            parse_key("key_id", &message.key_id)?,
            (&message.public_key, message.host, message.principals),
            (message.extensions, message.force_command, &message.source_addresses),
            message.ttl_seconds,
        );
        let validated = validated.map_err(|refusal| errors::refused(&refusal))?;
        let signed =
            commit_blocking(&self.0, caller, RequestEffect::Use, move |ctx, by, entropy| {
                model::sign_ssh_certificate(ctx, by, &validated, entropy)
            });
        let model::SshCertificate { line, serial, expires } = signed.await?;
        Ok(Response::new(v1::SignSshCertificateResponse {
            certificate: line,
            serial,
            expires_ms: expires.0,
        }))
    }
}
