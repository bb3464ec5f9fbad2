//! Sends a snapshot to a peer: its manifest first, then its files in chunks.
//!
//! Each chunk has its own time limit, but the whole transfer has none. The receiver checks every
//! byte against the manifest. A broken transfer is not resumed: it starts again from the beginning.

use std::time::Duration;

use openraft::{
    errors::{NetworkError, StreamingError, Timeout},
    raft::SnapshotResponse,
};
use prost::Message as _;
use strongroom_storage::SnapshotDir;
use strongroom_wire::peer::{SnapshotChunk, SnapshotHeader, SnapshotPart, snapshot_part::Part};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::{
    codec,
    store::log_store::run_blocking,
    transport::network::{RaftPeerClient, decode_raft_response, unreachable_from_status},
    types::{TypeConfig, Vote},
};

/// How long the peer may take to accept a chunk. This is generous because the peer syncs a whole
/// file, usually 64 MiB, after its last chunk, and a timeout on a slow disk would restart the whole
/// transfer. An absent peer is detected through its connection instead.
const CHUNK_TIMEOUT: Duration = Duration::from_mins(1);
/// How long the peer may take to verify and install a snapshot that it has received.
const INSTALL_TIMEOUT: Duration = Duration::from_mins(2);
/// Number of chunks that are read ahead of the connection.
const CHUNKS_AHEAD: usize = 2;

type SnapshotSendError = StreamingError<TypeConfig>;

/// Sends `snapshot`, with this node's signature of its manifest, and waits until the peer has installed or refused it.
pub(crate) async fn send_snapshot(
    mut client: RaftPeerClient,
    signature: Vec<u8>,
    vote: Vote,
    snapshot: &SnapshotDir,
    timeout: impl Fn(Duration) -> Timeout<TypeConfig>,
) -> Result<SnapshotResponse<TypeConfig>, SnapshotSendError> {
    let (parts, outgoing) = mpsc::channel(CHUNKS_AHEAD);
    let answer = async {
        match client.install_snapshot(ReceiverStream::new(outgoing)).await {
            Ok(response) => {
                decode_raft_response(&response.into_inner()).map_err(SnapshotSendError::from)
            }
            Err(status) => Err(unreachable_from_status(&status).into()),
        }
    };
    tokio::pin!(answer);
    let feed = feed_snapshot_parts(&vote, signature, snapshot, parts);
    // A response before the last chunk means that the peer refuses the snapshot or does not need
    // it.
    tokio::select! {
        fed = feed => match fed {
            Ok(()) | Err(SnapshotFeedError::Closed) => {}
            Err(SnapshotFeedError::TimedOut) => return Err(timeout(CHUNK_TIMEOUT).into()),
            Err(SnapshotFeedError::Read(error)) => return Err(read_error_to_send_error(&error)),
        },
        answer = &mut answer => return answer,
    }
    match tokio::time::timeout(INSTALL_TIMEOUT, answer).await {
        Ok(answer) => answer,
        Err(_) => Err(timeout(INSTALL_TIMEOUT).into()),
    }
}

/// Logs that this node's snapshot can't be read, and reports that to openraft as a network error,
/// so that Raft keeps running.
fn read_error_to_send_error(error: &std::io::Error) -> SnapshotSendError {
    // This node's own snapshot is at fault, not its log or state. The next snapshot replaces it, so
    // Raft continues.
    tracing::error!(%error, "can't read the snapshot to send");
    SnapshotSendError::Network(NetworkError::new(error))
}

/// The reason why a snapshot's parts could not all be passed to the stream.
enum SnapshotFeedError {
    /// The stream to the peer has closed. The peer's response contains the reason.
    Closed,
    /// The peer accepted no chunk within the time limit.
    TimedOut,
    /// Reading a file failed.
    Read(std::io::Error),
}

/// Passes a Raft snapshot's header, and then each file in chunks, to the stream that goes to the
/// peer.
async fn feed_snapshot_parts(
    vote: &Vote,
    signature: Vec<u8>,
    snapshot: &SnapshotDir,
    parts: mpsc::Sender<SnapshotPart>,
) -> Result<(), SnapshotFeedError> {
    let manifest = snapshot.manifest();
    let header = SnapshotHeader {
        format: codec::FORMAT.into(),
        vote: codec::encode_payload(vote),
        manifest: manifest.encode_to_vec().into(),
        signature: signature.into(),
    };
    send_snapshot_part(&parts, Part::Header(header)).await?;
    for (file, description) in (0..).zip(&manifest.files) {
        let mut offset = 0;
        while offset < description.length {
            let data = read_snapshot_chunk(snapshot, &description.name, offset).await?;
            let next = offset + data.len() as u64;
            send_snapshot_part(
                &parts,
                Part::Chunk(SnapshotChunk { file, offset, data: data.into() }),
            )
            .await?;
            offset = next;
        }
    }
    Ok(())
}

/// Reads the next piece of a Raft snapshot's file on a blocking thread, for sending to a peer.
async fn read_snapshot_chunk(
    snapshot: &SnapshotDir,
    name: &str,
    offset: u64,
) -> Result<Vec<u8>, SnapshotFeedError> {
    let snapshot = snapshot.clone();
    let name = name.to_owned();
    match run_blocking(move || snapshot.read_chunk(&name, offset)).await {
        Ok(data) if data.is_empty() => {
            Err(SnapshotFeedError::Read(std::io::ErrorKind::UnexpectedEof.into()))
        }
        Ok(data) => Ok(data),
        Err(error) => Err(SnapshotFeedError::Read(error)),
    }
}

/// Queues a Raft snapshot's header or chunk for the peer. Fails if the peer does not accept it in
/// time.
async fn send_snapshot_part(
    parts: &mpsc::Sender<SnapshotPart>,
    part: Part,
) -> Result<(), SnapshotFeedError> {
    match tokio::time::timeout(CHUNK_TIMEOUT, parts.send(SnapshotPart { part: Some(part) })).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) => Err(SnapshotFeedError::Closed),
        Err(_) => Err(SnapshotFeedError::TimedOut),
    }
}
