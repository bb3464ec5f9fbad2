//! Reads and writes ordinary files on the command's own thread.
//!
//! Tokio's files copy every byte through a buffer of another thread, which costs about as much as
//! encrypting it. An ordinary file never waits for another program, so the command can block on it
//! and still notices a signal after each chunk.

use std::{
    fs::File,
    io::{self, Read as _, Write as _},
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    task::coop,
};

/// How many bytes are written to a new file between two hints to the kernel.
const STEP_BYTES: u64 = 8 << 20;

/// An ordinary file that is read from its position on.
pub(super) struct DirectInput(pub(super) File);

impl AsyncRead for DirectInput {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // A file is always ready, so without this a loop that reads it might never see a signal.
        ready!(coop::poll_proceed(context)).made_progress();
        let read = self.0.read(buffer.initialize_unfilled());
        Poll::Ready(read.map(|bytes| buffer.advance(bytes)))
    }
}

/// An ordinary file that is written from its position on.
pub(super) struct DirectOutput {
    file: File,
    /// `None` for a file that a shell has opened, because others may write to that, too.
    new_file: Option<NewFile>,
}

/// The progress of a file that was empty, and that only this command writes.
struct NewFile {
    /// Whether the command will wait until the file is on disk.
    #[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only Linux gets hints"))]
    will_sync: bool,
    written_bytes: u64,
    /// How much had been written at the last hint to the kernel.
    hinted_bytes: u64,
}

impl DirectOutput {
    /// Writes to the file to which a shell has redirected standard output.
    pub(super) fn of_shell(file: File) -> Self {
        Self { file, new_file: None }
    }

    /// Writes to a temporary file that was just created.
    pub(super) fn of_new_file(file: File, will_sync: bool) -> Self {
        Self { file, new_file: Some(NewFile { will_sync, written_bytes: 0, hinted_bytes: 0 }) }
    }
}

impl NewFile {
    fn note_written(&mut self, file: &File, bytes: usize) {
        self.written_bytes += bytes as u64;
        if self.written_bytes - self.hinted_bytes >= STEP_BYTES {
            self.give_hints(file);
            self.hinted_bytes = self.written_bytes;
        }
    }

    #[cfg(not(target_os = "linux"))]
    fn give_hints(&self, _: &File) {}

    /// The hints only save time, so their errors don't matter: a later write or the sync reports a
    /// full or failing disk.
    #[cfg(target_os = "linux")]
    fn give_hints(&self, file: &File) {
        use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate, fstatfs};

        if self.will_sync {
            // This starts to write the last step to disk, which then works during the next steps.
            let step = std::num::NonZeroU64::new(self.written_bytes - self.hinted_bytes);
            let _ = fadvise(file, self.hinted_bytes, step, Advice::DontNeed);
        }
        // Ext4 writes a third faster into blocks that are reserved. Btrfs would stop compressing.
        let is_ext4 = fstatfs(file).is_ok_and(|system| system.f_type == 0xEF53);
        if is_ext4 {
            let _ = fallocate(file, FallocateFlags::KEEP_SIZE, self.written_bytes, 2 * STEP_BYTES);
        }
    }
}

impl AsyncWrite for DirectOutput {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let Self { file, new_file } = self.get_mut();
        let written = file.write(bytes)?;
        if let Some(new_file) = new_file {
            new_file.note_written(file, written);
        }
        Poll::Ready(Ok(written))
    }

    /// Gives back the blocks that were reserved beyond the end.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(match &self.new_file {
            Some(new_file) if new_file.hinted_bytes > 0 => {
                self.file.set_len(new_file.written_bytes)
            }
            _ => Ok(()),
        })
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(context)
    }
}

#[cfg(test)]
mod tests {
    use std::{io::Seek as _, os::unix::fs::MetadataExt as _};

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn a_new_file_has_what_was_written_and_keeps_no_reserved_blocks() {
        for will_sync in [false, true] {
            let mut file = tempfile::tempfile().unwrap();
            let mut output = DirectOutput::of_new_file(file.try_clone().unwrap(), will_sync);
            let chunks = [1, 2, 3].map(|number| vec![number; (5 << 20) + 20]);
            for chunk in &chunks {
                output.write_all(chunk).await.unwrap();
            }
            output.flush().await.unwrap();
            let metadata = file.metadata().unwrap();
            assert!(metadata.blocks() * 512 < metadata.len() + (1 << 20), "{metadata:?}");

            file.rewind().unwrap();
            let mut content = Vec::new();
            DirectInput(file).read_to_end(&mut content).await.unwrap();
            assert!(content == chunks.concat());
        }
    }
}
