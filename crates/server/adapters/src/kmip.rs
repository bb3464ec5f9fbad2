//! The KMIP adapter: serves KMIP over mutual TLS, one request at a time on each connection (ADR
//! 0062).

use std::{io, sync::Arc, time::Duration};

use strongroom_api::{KmipCall, layers::CallLayer, perform_kmip};
use strongroom_base::RequestId;
use strongroom_kmip::{
    ITEM_HEADER_BYTES, KmipFailure, KmipFailureCause, KmipRequest, KmipVersion, MESSAGE_BYTES_MAX,
    PayloadBudget, RequestMessage, TtlvItem, TtlvTag, TtlvValue,
};
use strongroom_net::{CertificateRole, ConnectInfo, TlsConnection};
use strongroom_node::{commit::errors, core::NodeCore, secrets::lifecycle::NodePhase};
use strongroom_operations::Reason;
use strongroom_server_common::statuses;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::timeout,
};
use tonic::{Code, Status};
use zeroize::Zeroizing;

/// Maximum idle time between two requests. Some clients keep a connection open, and don't expect it
/// to close.
const IDLE_TIMEOUT: Duration = Duration::from_hours(24);
/// Time limit for receiving the rest of a request and for sending a response. Also the idle timeout
/// for a caller without a client certificate.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves the KMIP requests of one connection, until it is closed or `end` completes.
///
/// # Errors
///
/// Returns the connection's I/O errors and timeouts.
pub async fn serve_kmip_connection(
    core: Arc<NodeCore>,
    limits: CallLayer,
    mut stream: TlsConnection,
    end: impl Future<Output = ()>,
) -> io::Result<()> {
    let (connection, mut end) = (stream.info().clone(), std::pin::pin!(end));
    let is_client = matches!(
        connection.identity.as_deref().map(|it| &it.role),
        Some(CertificateRole::Client(_))
    );
    loop {
        let mut header = [0; ITEM_HEADER_BYTES];
        tokio::select! {
            read = timeout(if is_client { IDLE_TIMEOUT } else { TRANSFER_TIMEOUT }, stream.read_exact(&mut header)) => read??,
            () = &mut end => return stream.shutdown().await,
        };
        let len = TtlvItem::announced_len(header, TtlvTag::REQUEST_MESSAGE)
            .filter(|len| *len <= MESSAGE_BYTES_MAX);
        let mut message = match len {
            Some(len) => {
                let mut bytes = Zeroizing::new(vec![0; len]);
                bytes[..ITEM_HEADER_BYTES].copy_from_slice(&header);
                timeout(TRANSFER_TIMEOUT, stream.read_exact(&mut bytes[ITEM_HEADER_BYTES..]))
                    .await??;
                RequestMessage::parse(&bytes)
            }
            None => RequestMessage::from_failure(KmipFailureCause::Message.because(format!(
                "this port takes KMIP requests of at most {MESSAGE_BYTES_MAX} bytes"
            ))),
        };
        if !is_client {
            message.fail(KmipFailureCause::Authentication.because(
                "this needs the certificate of a client: see `strongroom kmip create-client`",
            ));
        }
        let mut batch = KmipBatch {
            core: &core,
            limits: &limits,
            connection: &connection,
            protocol_version: message.version,
            request_id: message.correlation.as_ref().and_then(|it| it.parse().ok()),
            placeholder: None,
            must_close: !is_client || len.is_none(),
        };
        let mut response = message.start_response((core.clock.now().0 / 1000).cast_signed());
        for (item, request) in message.items {
            let room = response.payload_budget(&item);
            let result = async { batch.run_operation(request?, room).await }.await;
            if !response.push(&item, result) && !message.continues_after_failure {
                break;
            }
        }
        timeout(TRANSFER_TIMEOUT, async {
            stream.write_all(&response.finish()).await?;
            if batch.must_close { stream.shutdown().await } else { stream.flush().await }
        })
        .await??;
        if batch.must_close {
            return Ok(());
        }
    }
}

/// The context shared by the operations in one KMIP request message.
struct KmipBatch<'a> {
    core: &'a Arc<NodeCore>,
    /// Applies the node's limits on calls to each KMIP operation.
    limits: &'a CallLayer,
    /// The client's TLS connection, whose certificate identifies the caller.
    connection: &'a ConnectInfo,
    protocol_version: KmipVersion,
    /// The message's correlation value, if it is a valid request id.
    request_id: Option<RequestId>,
    /// KMIP's ID placeholder: the object that an earlier operation in the batch created or found
    /// (KMIP 1.4, section 4).
    placeholder: Option<String>,
    /// Whether to close the connection after the response, because the caller is unknown or should
    /// try another node.
    must_close: bool,
}

impl KmipBatch<'_> {
    /// Performs one operation of a KMIP batch, updates the ID placeholder, and returns the response
    /// payload.
    async fn run_operation(
        &mut self,
        request: KmipRequest,
        payload_budget: PayloadBudget,
    ) -> Result<Vec<TtlvItem>, KmipFailure> {
        // Fail even these queries unless the node is unsealed, so that a client with several
        // addresses does not mistake it for a working one.
        let phase = self.core.lifecycle.phase();
        if phase != NodePhase::Unsealed
            && matches!(request, KmipRequest::DiscoverVersions(_) | KmipRequest::Query(_))
        {
            return Err(self.handle_error(&errors::sealed(phase.name())));
        }
        let id = |given: Option<String>| {
            let id = given.or_else(|| self.placeholder.clone());
            id.map(|id| id.parse().ok()).ok_or_else(|| {
                KmipFailureCause::NotFound
                    .because("the request names no object, and its batch has not found exactly one")
            })
        };
        let call = match request {
            KmipRequest::DiscoverVersions(versions) => {
                return Ok(versions.into_iter().map(KmipVersion::to_item).collect());
            }
            KmipRequest::Query(functions) => {
                return Ok(KmipRequest::capabilities(&functions, self.protocol_version));
            }
            KmipRequest::New(new) => KmipCall::New(new),
            KmipRequest::Rekey(given, rekey) => KmipCall::Rekey(id(given)?, rekey),
            KmipRequest::Check(given, usage) => KmipCall::Check(id(given)?, usage),
            KmipRequest::Locate(locate) => KmipCall::Locate(locate),
            KmipRequest::Attributes(given, names) => KmipCall::Attributes(id(given)?, names),
            KmipRequest::Action(given, step) => KmipCall::Step(id(given)?, step),
        };
        let core = self.core;
        let version = self.protocol_version;
        let finds = !matches!(call, KmipCall::Attributes(..) | KmipCall::Step(..));
        let done = self.limits.run_non_http(
            call.operation().name(),
            (self.connection, self.request_id),
            |caller| async move { perform_kmip(core, &caller, call, version, payload_budget).await },
        );
        let done = done.await;
        if finds {
            let mut ids = done.iter().flatten().filter(|it| it.tag == TtlvTag::UNIQUE_IDENTIFIER);
            self.placeholder = match (ids.next().map(|it| &it.value), ids.next()) {
                (Some(TtlvValue::Text(id)), None) => Some(id.clone()),
                _ => None,
            };
        }
        done.map_err(|status| self.handle_error(&status))
    }

    /// Converts a status to a KMIP failure whose message begins with the cluster's own reason. Also
    /// decides whether to close the connection.
    fn handle_error(&mut self, status: &Status) -> KmipFailure {
        let info = statuses::error_info(status);
        let own = info
            .metadata
            .get("kmip_reason")
            .and_then(|it| KmipFailureCause::from_result_reason(it.parse().ok()?));
        let cause = own.unwrap_or(match status.code() {
            Code::Unauthenticated => KmipFailureCause::Authentication,
            Code::PermissionDenied => KmipFailureCause::Denied,
            _ if info.reason == Reason::ApprovalRequired.text() => KmipFailureCause::Denied,
            _ => KmipFailureCause::General,
        });
        self.must_close |= cause == KmipFailureCause::Authentication
            || status.code() == Code::Unavailable
            || info.reason == Reason::Sealed.text();
        let message = match cause {
            KmipFailureCause::Authentication => {
                "no user with the certificate's name may log in by certificate"
            }
            _ => status.message(),
        };
        cause.because(format!("{}: {message}", info.reason))
    }
}
