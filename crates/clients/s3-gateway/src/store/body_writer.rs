//! Writes a body to a directory or a remote object store, while more of it arrives.

use std::{io, mem, sync::Arc};

use bytes::Bytes;
use object_store::buffered::BufWriter;
use s3s::S3Result;
use tokio::{
    io::AsyncWriteExt as _,
    task::{JoinHandle, spawn_blocking},
};

use super::{LocalStoreDirectory, directory::join_blocking_io, durable::TemporaryFile};
use crate::errors;

/// How much of a body is handed to a thread at once, to be written to a directory.
const LOCAL_BATCH_BYTES: usize = 1 << 20;

/// A body that is being written. It appears in the store only when it is finished.
pub(crate) enum BodyWriter {
    Local(LocalBodyWriter),
    Remote(Box<BufWriter>),
}

pub(crate) struct LocalBodyWriter {
    directory: Arc<LocalStoreDirectory>,
    path: String,
    /// The pieces that no thread has got yet.
    batch: Vec<Bytes>,
    /// The thread that writes the previous batch, and then returns the file.
    writing: Option<JoinHandle<io::Result<TemporaryFile>>>,
}

impl BodyWriter {
    pub(super) fn local(directory: Arc<LocalStoreDirectory>, path: String) -> Self {
        Self::Local(LocalBodyWriter { directory, path, batch: Vec::new(), writing: None })
    }

    pub(crate) async fn append(&mut self, piece: Bytes) -> S3Result<()> {
        match self {
            Self::Local(writer) => writer.append(piece).await,
            Self::Remote(writer) => writer.put(piece).await.map_err(errors::store_failure),
        }
    }

    /// Appends the last piece. The body is durable on return.
    pub(crate) async fn finish(&mut self, piece: Bytes) -> S3Result<()> {
        match self {
            Self::Local(writer) => writer.finish(piece).await,
            Self::Remote(writer) => {
                if let Err(error) = writer.put(piece).await {
                    let _logged = writer.abort().await.map_err(errors::store_failure);
                    return Err(errors::store_failure(error));
                }
                writer.shutdown().await.map_err(errors::store_failure)
            }
        }
    }

    /// Removes what was written, instead of finishing. A failure is logged.
    pub(crate) async fn abort(&mut self) {
        match self {
            Self::Local(writer) => {
                // Removing a large file takes long.
                if let Ok(Some(file)) = writer.previous_file().await {
                    let _removed = spawn_blocking(move || drop(file)).await;
                }
            }
            Self::Remote(writer) => drop(writer.abort().await.map_err(errors::store_failure)),
        }
    }
}

impl LocalBodyWriter {
    async fn append(&mut self, piece: Bytes) -> S3Result<()> {
        self.batch.push(piece);
        if self.batch.iter().map(Bytes::len).sum::<usize>() < LOCAL_BATCH_BYTES {
            return Ok(());
        }
        let file = self.previous_file().await?;
        let batch = mem::take(&mut self.batch);
        let (directory, path) = (Arc::clone(&self.directory), self.path.clone());
        self.writing = Some(spawn_blocking(move || {
            let mut file = file.map_or_else(|| directory.create_temporary(&path), Ok)?;
            file.append_and_start_writeback(&batch).map(|()| file)
        }));
        Ok(())
    }

    async fn finish(&mut self, piece: Bytes) -> S3Result<()> {
        self.batch.push(piece);
        let file = self.previous_file().await?;
        let batch = mem::take(&mut self.batch);
        let (directory, path) = (Arc::clone(&self.directory), self.path.clone());
        let publishing = spawn_blocking(move || {
            let mut file = file.map_or_else(|| directory.create_temporary(&path), Ok)?;
            file.append(&batch)?;
            directory.publish(file)
        });
        join_blocking_io(publishing).await
    }

    /// Waits until the previous batch is written, and returns the file. `None` before the first.
    async fn previous_file(&mut self) -> S3Result<Option<TemporaryFile>> {
        match self.writing.take() {
            Some(writing) => join_blocking_io(writing).await.map(Some),
            None => Ok(None),
        }
    }
}
