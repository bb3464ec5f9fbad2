//! Calls to one specific node, such as sealing, submitting shares and reading its status.

use std::{fmt, time::Duration};

use strongroom_base::RequestId;
use tonic::Status;

use crate::{
    address::Address,
    attempt::BearerCredentials,
    balance::Connection,
    error::Error,
    proto::{
        BeginEmergencyAccessRequest, BeginEmergencyAccessResponse, NodeStatusRequest,
        NodeStatusResponse, ResetUnsealRequest, SealNodeRequest, SealStatusRequest,
        SealStatusResponse, SubmitEmergencyShareRequest, SubmitEmergencyShareResponse,
        SubmitRekeyShareRequest, SubmitRekeyShareResponse, SubmitShareRequest,
    },
    token::Token,
};

/// A client for one specific node. Its calls go only to that node, and are never retried. Clones
/// share the connection.
#[derive(Clone)]
pub struct Node {
    /// The HTTP/2 connection on which the client calls this one node.
    connection: Connection,
    /// The `authorization` header that is sent with each call to the node, if the client has a
    /// token.
    credentials: BearerCredentials,
    /// The time limit of a call to this node.
    timeout: Duration,
    /// If set, changes go to this recorder instead of the node.
    pub(crate) recorder: Option<crate::ChangeRecorder>,
}

impl Node {
    pub(crate) fn new(
        connection: Connection,
        credentials: BearerCredentials,
        timeout: Duration,
    ) -> Self {
        Self { connection, credentials, timeout, recorder: None }
    }

    /// Returns a clone whose changes go to `recorder`.
    pub(crate) fn recording(&self, recorder: &crate::ChangeRecorder) -> Self {
        Self { recorder: Some(recorder.clone()), ..self.clone() }
    }

    /// Returns the HTTP/2 connection on which the client calls this one node.
    pub(crate) fn connection(&self) -> &Connection {
        &self.connection
    }

    /// Returns the bearer token header that authenticates calls to this node.
    pub(crate) fn credentials(&self) -> &BearerCredentials {
        &self.credentials
    }

    /// Returns the time limit of a call to this node.
    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Converts the status of a failed call to this node into an error with the node's address and
    /// the request id.
    pub(crate) fn error_from_status(&self, status: &Status, request_id: RequestId) -> Error {
        Error::from_status(status, self.timeout).with_attempt(self.connection.address(), request_id)
    }

    /// Returns the node's address.
    #[must_use]
    pub fn address(&self) -> &Address {
        self.connection.address()
    }

    /// Returns a client for the same node with a different call timeout.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// Submits one share to unseal this node, and returns the unseal progress.
    ///
    /// The share is copied into the request. The caller must wipe its own copy.
    ///
    /// # Errors
    ///
    /// If the share is refused, the [`Error`] gives the reason, and the shares submitted earlier
    /// still count.
    pub async fn submit_share(&self, share: &str) -> Result<SealStatusResponse, Error> {
        let message = SubmitShareRequest { share: share.to_owned() };
        Ok(self.rpc(message).await?.status.unwrap_or_default())
    }

    /// Begins emergency access on this node. Once enough shares are submitted, `token` becomes the
    /// token of a new administrator.
    ///
    /// # Errors
    ///
    /// Returns an [`Error`] if the node refuses or does not respond.
    pub async fn begin_emergency_access(
        &self,
        administrator_name: &str,
        token: &Token,
    ) -> Result<BeginEmergencyAccessResponse, Error> {
        let (administrator_name, new_token) =
            (administrator_name.to_owned(), token.expose().to_owned());
        let message = BeginEmergencyAccessRequest { administrator_name, new_token };
        self.rpc(message).await
    }

    /// Submits one share for emergency access that was begun on this node.
    ///
    /// # Errors
    ///
    /// If the share is refused, the [`Error`] gives the reason, and the shares submitted earlier
    /// still count.
    pub async fn submit_emergency_share(
        &self,
        access_id: &str,
        administrator_name: &str,
        share: &str,
    ) -> Result<SubmitEmergencyShareResponse, Error> {
        let message = SubmitEmergencyShareRequest {
            access_id: access_id.to_owned(),
            administrator_name: administrator_name.to_owned(),
            share: share.to_owned(),
        };
        self.rpc(message).await
    }

    /// Submits one share, current or new, for a rekey that was begun on this node. This approves
    /// the given number of new shares and the threshold.
    ///
    /// # Errors
    ///
    /// If the share is refused, the [`Error`] gives the reason, and the shares submitted earlier
    /// still count.
    pub async fn submit_rekey_share(
        &self,
        rekey_id: &str,
        shares: u32,
        threshold: u32,
        share: &str,
    ) -> Result<SubmitRekeyShareResponse, Error> {
        let (rekey_id, share) = (rekey_id.to_owned(), share.to_owned());
        let message = SubmitRekeyShareRequest { rekey_id, shares, threshold, share };
        self.rpc(message).await
    }

    /// Discards the shares submitted to this node so far, and returns its seal status.
    ///
    /// # Errors
    ///
    /// Returns an [`Error`] if the node refuses or does not respond.
    pub async fn reset_unseal(&self) -> Result<SealStatusResponse, Error> {
        let message = ResetUnsealRequest {};
        Ok(self.rpc(message).await?.status.unwrap_or_default())
    }

    /// Seals this node. When the call returns, the node no longer holds any secret.
    ///
    /// # Errors
    ///
    /// Returns an [`Error`] if the node refuses or does not respond.
    pub async fn seal(&self) -> Result<(), Error> {
        let message = SealNodeRequest {};
        self.rpc(message).await.map(|_| ())
    }

    /// Returns this node's seal status. Needs no credentials.
    ///
    /// # Errors
    ///
    /// Returns an [`Error`] if the node refuses or does not respond.
    pub async fn seal_status(&self) -> Result<SealStatusResponse, Error> {
        let message = SealStatusRequest {};
        self.rpc(message).await
    }

    /// Returns this node's status. Needs no credentials.
    ///
    /// # Errors
    ///
    /// Returns an [`Error`] if the node refuses or does not respond.
    pub async fn status(&self) -> Result<NodeStatusResponse, Error> {
        let message = NodeStatusRequest {};
        self.rpc(message).await
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Node").field(&self.address().to_string()).finish()
    }
}
