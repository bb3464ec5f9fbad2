//! Streams backups from a node, and confirms that they are stored.

use std::fmt;

use rand::random;
use strongroom_base::RequestId;
use tonic::Streaming;

use crate::{
    attempt::stub,
    error::Error,
    node::Node,
    proto::{
        ConfirmBackupRequest, CreateBackupRequest, CreateBackupResponse,
        backup_client::BackupClient,
    },
};

/// A backup that a node is streaming, read chunk by chunk.
pub struct BackupStream {
    /// The first message of the backup, which was received when the stream was opened and not yet
    /// returned.
    first_part: Option<CreateBackupResponse>,
    /// The gRPC stream on which the node sends the backup's chunks.
    parts: Streaming<CreateBackupResponse>,
    /// The node that sends the backup, which errors refer to.
    node: Node,
    /// The id of the `CreateBackup` request, which is attached to errors.
    request_id: RequestId,
}

impl BackupStream {
    /// Returns the next bytes of the backup, or `None` after the last ones. Waits as long as the
    /// node is alive.
    ///
    /// # Errors
    ///
    /// After an error, the bytes received so far are not a complete backup.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, Error> {
        let part = match self.first_part.take() {
            Some(first) => Some(first),
            None => self.next_part().await?,
        };
        Ok(part.map(|part| part.data))
    }

    /// Receives the next message of the backup from the node, or `None` at the end of the stream.
    async fn next_part(&mut self) -> Result<Option<CreateBackupResponse>, Error> {
        let part = self.parts.message().await;
        part.map_err(|status| self.node.error_from_status(&status, self.request_id))
    }
}

impl fmt::Debug for BackupStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackupStream").field("node", &self.node).finish_non_exhaustive()
    }
}

impl Node {
    /// Streams a backup of everything that the cluster has acknowledged. This returns once the node
    /// has sent the first bytes, so that the caller can try another node if this one refuses. Needs
    /// an operator certificate or an administrator's token.
    pub async fn create_backup(&self) -> Result<BackupStream, Error> {
        self.stream_backup(CreateBackupRequest::default()).await
    }

    /// Streams a backup of this node's state even if that may be incomplete, for a cluster without
    /// a majority. Needs an operator certificate.
    pub async fn create_incomplete_backup(&self) -> Result<BackupStream, Error> {
        self.stream_backup(CreateBackupRequest { allow_incomplete: true }).await
    }

    /// Tells the cluster that a backup with this seal epoch was stored completely.
    pub async fn confirm_backup(&self, seal_epoch: u64) -> Result<(), Error> {
        self.confirm_stored_backup(ConfirmBackupRequest { seal_epoch, ..<_>::default() }).await
    }

    /// Tells the cluster that the backup with these header values was stored completely. Its key
    /// versions then count as backed up.
    pub async fn confirm_stored_backup(&self, request: ConfirmBackupRequest) -> Result<(), Error> {
        self.rpc(request).await.map(drop)
    }

    /// Sends `CreateBackup` to this node, and returns the stream once its first message has
    /// arrived.
    async fn stream_backup(&self, request: CreateBackupRequest) -> Result<BackupStream, Error> {
        let request_id = RequestId::from_random(random());
        // Send no deadline, because it would apply to the whole stream.
        let request = self.credentials().request(request, request_id);
        let mut stub = stub!(BackupClient, self.connection().clone());
        let opened = tokio::time::timeout(self.timeout(), stub.create_backup(request)).await;
        match opened {
            Ok(Ok(response)) => {
                let (parts, node) = (response.into_inner(), self.clone());
                let mut stream = BackupStream { first_part: None, parts, node, request_id };
                // Wait for the first message, in which the node refuses if it can't be sure that it
                // has everything.
                stream.first_part = stream.next_part().await?;
                Ok(stream)
            }
            Ok(Err(status)) => Err(self.error_from_status(&status, request_id)),
            Err(_) => Err(Error::deadline_exceeded(self.timeout())
                .with_attempt(self.connection().address(), request_id)),
        }
    }
}
