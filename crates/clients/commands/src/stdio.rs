//! The standard streams of a command. A command that runs as a step of another has streams of its
//! own: it reads the step's input, and what it prints is discarded.
//!
//! This module also replaces `eprint!` and `eprintln!` in this crate. The standard macros panic if
//! the reader of standard error has gone, as after `2>&1 | head`, whereas these let the command
//! continue.

use std::{
    fmt,
    io::{self, IsTerminal as _, Read, Write as _},
    sync::atomic::{AtomicBool, Ordering},
};

static IS_SILENT: AtomicBool = AtomicBool::new(false);

tokio::task_local! {
    /// The standard input of the step that is running.
    static STEP_INPUT: String;
}

macro_rules! eprint {
    ($($text:tt)+) => { $crate::stdio::write_stderr(format_args!($($text)+)) };
}

macro_rules! eprintln {
    () => { eprint!("\n") };
    ($($text:tt)+) => { eprint!("{}\n", format_args!($($text)+)) };
}

/// Runs `step` with `input` as its standard input, and discards what it prints.
pub(crate) async fn with_step_streams<T>(input: &str, step: impl Future<Output = T>) -> T {
    STEP_INPUT.scope(input.to_owned(), step).await
}

/// Returns whether the caller is part of a step.
pub(crate) fn is_in_step() -> bool {
    STEP_INPUT.try_with(|_| ()).is_ok()
}

/// Returns the command's standard input.
pub(crate) fn stdin() -> Box<dyn Read> {
    match STEP_INPUT.try_with(String::clone) {
        Ok(input) => Box::new(io::Cursor::new(input)),
        Err(_) => Box::new(io::stdin().lock()),
    }
}

/// Returns whether a person types the command's standard input.
pub(crate) fn is_stdin_terminal() -> bool {
    !is_in_step() && io::stdin().is_terminal()
}

/// Writes to standard error unless it is silenced, and ignores failures. The crate's `eprint!` and
/// `eprintln!` call this.
pub(crate) fn write_stderr(text: fmt::Arguments<'_>) {
    if !IS_SILENT.load(Ordering::Relaxed) && !is_in_step() {
        // If writing to standard error fails, there is nowhere else to report it.
        let _ = io::stderr().write_fmt(text);
    }
}

/// Suppresses all later output to standard error. During shell completion, it would appear in the
/// line that is being typed.
pub(crate) fn silence_stderr() {
    IS_SILENT.store(true, Ordering::Relaxed);
}
