//! The input and output streams of `strongroom file`.

use std::{
    io::{self, Cursor, IsTerminal as _},
    path::PathBuf,
};

use anyhow::{Context as _, bail};
use clap::Args;
use serde::Serialize;
use strongroom_files::is_standard_output;
use tokio::{
    fs::File,
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite},
    signal::unix::{SignalKind, signal},
};

use super::direct::{DirectInput, DirectOutput};
use crate::{
    bytes::InputArgs,
    connect::CommandSession,
    files::{self, FilePrivacy, OutputTarget},
    output::Output,
    progress::TransferProgress,
};

/// The file or standard input from which `strongroom file` reads.
pub(super) type InputStream = Box<dyn AsyncRead + Unpin>;
/// The file or standard output to which `strongroom file` writes.
pub(super) type OutputStream = Box<dyn AsyncWrite + Unpin>;

/// Where a stream goes.
#[derive(Args)]
pub(super) struct FileOutputArgs {
    /// File to write; - is standard output
    #[arg(long, value_name = "FILE", default_value = "-")]
    out: PathBuf,
    /// Replace an existing file, or write to a terminal
    #[arg(long)]
    force: bool,
    /// Wait until the --out file is on disk. This is the default
    #[arg(long)]
    sync: bool,
    /// Don't wait until a new --out file is on disk. A power failure soon after can empty it, so keep
    /// the input
    #[arg(long, overrides_with = "sync")]
    no_sync: bool,
}

impl FileOutputArgs {
    /// Runs `work` from the input to this output, and keeps the output file only if it succeeds.
    /// `work` must flush its writer. In messages, `activity` names the work and `input_name` the
    /// input.
    pub(super) async fn write_from_input<T>(
        &self,
        privacy: FilePrivacy,
        input: &InputArgs,
        output: Output,
        (activity, input_name): (&'static str, &str),
        work: impl AsyncFnOnce(InputStream, OutputStream) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let (writer, target) = self.open(privacy)?;
        let (reader, transfer) = open_input(input, output, activity, input_name).await?;
        let done = run_until_signal(work(Box::new(transfer.counted(reader)), writer)).await;
        transfer.finish();
        let done = done?;
        self.persist(target).await?;
        Ok(done)
    }

    fn is_stdout(&self) -> bool {
        is_standard_output(&self.out)
    }

    /// Opens the output before the cluster is called, so that a file which must not be overwritten
    /// is refused early.
    fn open(&self, privacy: FilePrivacy) -> anyhow::Result<(OutputStream, OutputTarget)> {
        let mut target = files::open_target(&self.out, privacy, self.force.into())?;
        if target.is_terminal() && !self.force {
            bail!(
                "the result may be binary, which a terminal can't show: use --out FILE, a pipe, or \
                 --force if you know that it is text"
            );
        }
        if self.is_stdout() {
            let writer: OutputStream = match files::as_ordinary_file(io::stdout()) {
                Some(file) => Box::new(DirectOutput::of_shell(file)),
                None => Box::new(tokio::io::stdout()),
            };
            return Ok((writer, target));
        }
        let writer = target.writer()?;
        if target.is_file() {
            return Ok((Box::new(DirectOutput::of_new_file(writer, !self.no_sync)), target));
        }
        Ok((Box::new(File::from_std(writer)), target))
    }

    /// Moves the finished temporary file to its final name.
    async fn persist(&self, target: OutputTarget) -> anyhow::Result<()> {
        let keep =
            if self.no_sync { OutputTarget::persist_without_sync } else { OutputTarget::persist };
        let kept = tokio::task::spawn_blocking(move || keep(target)).await;
        Ok(kept.context("writing was aborted")??)
    }

    /// Prints the result as JSON, if that was requested and the data did not go to standard output.
    pub(super) fn print_json_result(
        &self,
        session: &CommandSession,
        result: &impl Serialize,
    ) -> anyhow::Result<()> {
        if session.output.is_json() && !self.is_stdout() {
            session.output.json(result)?;
        }
        Ok(())
    }
}

/// Returns the first `bytes_max` bytes of a stream, and a reader that starts at the beginning again.
pub(super) async fn peek(
    mut reader: InputStream,
    bytes_max: usize,
) -> anyhow::Result<(Vec<u8>, InputStream)> {
    let mut beginning = Vec::new();
    let read = (&mut reader).take(bytes_max as u64).read_to_end(&mut beginning).await;
    read.context("can't read the stream")?;
    Ok((beginning.clone(), Box::new(Cursor::new(beginning).chain(reader))))
}

/// Runs `work`, and fails if SIGINT, SIGTERM or SIGHUP arrives first. Failing instead of dying lets
/// temporary files be removed.
async fn run_until_signal<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let mut terminate = signal(SignalKind::terminate()).context("can't watch for signals")?;
    let mut hang_up = signal(SignalKind::hangup()).context("can't watch for signals")?;
    tokio::select! {
        done = work => done,
        _ = tokio::signal::ctrl_c() => bail!("interrupted"),
        _ = terminate.recv() => bail!("terminated"),
        _ = hang_up.recv() => bail!("the terminal was closed"),
    }
}

/// Opens the input and its progress bar. In messages, `activity` names the work and `input_name`
/// the input.
pub(super) async fn open_input(
    input: &InputArgs,
    output: Output,
    activity: &'static str,
    input_name: &str,
) -> anyhow::Result<(InputStream, TransferProgress)> {
    let Some(path) = input.file() else {
        if io::stdin().is_terminal() {
            eprintln!("Type or paste the {input_name}, then press Ctrl-D on a line of its own.");
        }
        let reader: InputStream = match files::as_ordinary_file(io::stdin()) {
            Some(file) => Box::new(DirectInput(file)),
            None => Box::new(tokio::io::stdin()),
        };
        return Ok((reader, TransferProgress::new(output, activity, None)));
    };
    let file = File::open(path).await;
    let file = file.with_context(|| format!("can't read {}", path.display()))?;
    let metadata = file.metadata().await;
    // Pipes and devices have no known length.
    let bytes = metadata.ok().filter(|metadata| metadata.is_file()).map(|metadata| metadata.len());
    let reader: InputStream = match bytes {
        Some(_) => Box::new(DirectInput(file.into_std().await)),
        None => Box::new(file),
    };
    Ok((reader, TransferProgress::new(output, activity, bytes)))
}
