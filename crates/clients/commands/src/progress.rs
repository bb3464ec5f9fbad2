//! Spinners and progress bars for requests and transfers that take a while.

use std::{
    future::Future,
    io::{self, IsTerminal as _},
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use indicatif::{ProgressBar, ProgressStyle};
use tokio::io::{AsyncRead, ReadBuf};

use crate::output::Output;

/// How long to wait before a spinner appears.
const SPINNER_DELAY: Duration = Duration::from_millis(500);

/// Awaits `work`. If it takes longer than half a second, shows a spinner with `message` on standard
/// error, if that is a terminal.
pub async fn with_spinner<T>(
    output: Output,
    message: &'static str,
    work: impl Future<Output = T>,
) -> T {
    let mut work = std::pin::pin!(work);
    if output.is_json() || !io::stderr().is_terminal() {
        return work.await;
    }
    tokio::select! {
        done = &mut work => return done,
        () = tokio::time::sleep(SPINNER_DELAY) => {}
    }
    let spinner = ProgressBar::new_spinner().with_message(message);
    let style = ProgressStyle::with_template("{spinner} {msg} {elapsed}")
        .expect("a constant template that is well-formed");
    spinner.set_style(style);
    spinner.enable_steady_tick(Duration::from_millis(120));
    let done = work.await;
    spinner.finish_and_clear();
    done
}

/// Returns a bar that counts things, such as users. It is shown on standard error if that is a
/// terminal, from the first time that it gets a length.
pub(crate) fn counting_bar(output: Output, label: &'static str) -> ProgressBar {
    if output.is_json() || !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template("{msg} {wide_bar} {pos} of {len} {elapsed}")
        .expect("a constant template that is well-formed");
    ProgressBar::no_length().with_style(style).with_message(label)
}

/// A progress bar for a stream of bytes. It is shown on standard error if that is a terminal.
pub(crate) struct TransferProgress(ProgressBar);

impl TransferProgress {
    /// Creates a progress bar with a `label` for a total of `bytes`, or a spinner if the total is
    /// unknown.
    pub(crate) fn new(output: Output, label: &'static str, bytes: Option<u64>) -> Self {
        if output.is_json() || !io::stderr().is_terminal() {
            return Self(ProgressBar::hidden());
        }
        let (bar, template) = match bytes {
            Some(bytes) => (
                ProgressBar::new(bytes),
                "{msg} {wide_bar} {bytes} of {total_bytes} {binary_bytes_per_sec} {eta}",
            ),
            None => (ProgressBar::new_spinner(), "{spinner} {msg} {bytes} {binary_bytes_per_sec}"),
        };
        let style = ProgressStyle::with_template(template)
            .expect("a constant template that is well-formed");
        bar.set_style(style);
        bar.set_message(label);
        bar.enable_steady_tick(Duration::from_millis(120));
        Self(bar)
    }

    /// Wraps `reader`, so that the bytes read from it advance the progress bar.
    pub(crate) fn counted<R>(&self, reader: R) -> ProgressReader<R> {
        ProgressReader { reader, bar: self.0.clone() }
    }

    /// Advances the progress bar by `bytes`.
    pub(crate) fn advance(&self, bytes: u64) {
        self.0.inc(bytes);
    }

    /// Removes the progress bar from the screen.
    pub(crate) fn finish(&self) {
        self.0.finish_and_clear();
    }
}

/// A reader that advances a progress bar by the bytes that it reads.
pub(crate) struct ProgressReader<R> {
    reader: R,
    bar: ProgressBar,
}

impl<R: AsyncRead + Unpin> AsyncRead for ProgressReader<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.reader).poll_read(context, buffer);
        self.bar.inc((buffer.filled().len() - before) as u64);
        polled
    }
}

/// Awaits the request that makes a command's one change, with a spinner, and tells the user if
/// nothing had to change.
pub(crate) async fn await_change<T: strongroom_admin_workflows::ChangeResponse, E>(
    output: Output,
    message: &'static str,
    call: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let response = with_spinner(output, message, call).await?;
    if response.is_unchanged() {
        output.note_unchanged();
    }
    Ok(response)
}
