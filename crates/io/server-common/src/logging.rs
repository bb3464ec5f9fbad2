//! Sets up log output with `tracing`, human-readable or as JSON.

mod queue;

use std::{
    io::{self, IsTerminal as _},
    sync::OnceLock,
    time::Duration,
};

use parking_lot::Mutex;
use serde::Deserialize;
use tokio::task::AbortHandle;
use tracing_subscriber::{EnvFilter, Registry, filter::filter_fn, fmt, prelude::*, reload};

pub use self::queue::{LogFlushGuard, dropped_line_count, flush, recent_lines};

/// The handle for changing the log filter at run time, and the configured filter.
static FILTER: OnceLock<(reload::Handle<EnvFilter, Registry>, String)> = OnceLock::new();

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable on a terminal, and JSON elsewhere.
    #[default]
    Auto,
    /// Human-readable.
    Human,
    /// One JSON object per line.
    Json,
}

/// The level and format of a process's log.
#[derive(Clone, Debug)]
pub struct LogSettings<'a> {
    /// Filter in the syntax of `EnvFilter`.
    pub level: &'a str,
    /// What is wrong with `level`, if anything. The program then logs at `info`, so that a misspelt
    /// level never leaves it without a log.
    pub level_problem: Option<String>,
    /// A library whose messages are useful only to its authors. Only its errors are logged, unless `level` names it.
    pub quiet_library: Option<&'static str>,
    pub format: LogFormat,
}

/// Installs the process's `tracing` subscriber. A second call leaves the first in place, so that a
/// node can run inside another program (`strongroom dev`).
///
/// Lines go to standard error, because standard output belongs to commands. `access` is the
/// `tracing` target of the access log, if there is one.
#[must_use]
pub fn install(settings: LogSettings<'_>, access: Option<&'static str>) -> LogFlushGuard {
    let LogSettings { level, level_problem, quiet_library, format } = settings;
    let mut level = if level_problem.is_some() { "info" } else { level }.to_owned();
    if let Some(library) = quiet_library.filter(|library| !level.contains(library)) {
        level += &format!(",{library}=error");
    }
    let filter = EnvFilter::try_new(&level).unwrap_or_else(|_| EnvFilter::new("info"));
    let ((filter, handle), writer) =
        (reload::Layer::new(filter), queue::start_stderr_log_queue(access));
    FILTER.get_or_init(|| (handle, level));
    let terminal = io::stderr().is_terminal();
    let json = match format {
        LogFormat::Auto => !terminal,
        LogFormat::Human => false,
        LogFormat::Json => true,
    };
    // `s3s` logs whole requests, including customers' keys, so it is off at every level.
    let harmless = filter_fn(|line| !line.target().starts_with("s3s"));
    let registry = tracing_subscriber::registry().with(filter).with(harmless);
    let installed = if json {
        registry.with(fmt::layer().json().flatten_event(true).with_writer(writer)).try_init()
    } else {
        let colours = terminal && no_color_unset();
        registry.with(fmt::layer().with_ansi(colours).with_writer(writer)).try_init()
    };
    if installed.is_err() {
        tracing::debug!("a subscriber was installed before");
    }
    if let Some(level_problem) = level_problem {
        tracing::warn!("log.level {level_problem}; logging at info");
    }
    LogFlushGuard(())
}

/// Sets the log level of our own code for a limited time, or restores the configured level if
/// `wanted` is `None`. Libraries stay as configured, because they can log callers' tokens.
pub fn set_level(wanted: Option<(&str, Duration)>) {
    static RESET: Mutex<Option<AbortHandle>> = Mutex::new(None);
    let Some((handle, configured)) = FILTER.get() else { return };
    let mut reset = RESET.lock();
    reset.take().iter().for_each(AbortHandle::abort);
    let mut filter = configured.clone();
    if let Some((level, duration)) = wanted {
        let other_directives =
            configured.split(',').filter(|it| !it.trim().starts_with("strongroom"));
        filter = format!("{},strongroom={level}", other_directives.collect::<Vec<_>>().join(","));
        let reset_later = async move {
            tokio::time::sleep(duration).await;
            set_level(None);
        };
        *reset = Some(tokio::spawn(reset_later).abort_handle());
    }
    tracing::warn!(filter, "the log level changes");
    drop(handle.reload(EnvFilter::new(filter)));
}

/// Returns whether `NO_COLOR` is unset or empty (`https://no-color.org`).
fn no_color_unset() -> bool {
    std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}
