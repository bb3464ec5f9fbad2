//! Shows the user how a replay goes, and has them accept what a restore would lose.

use std::io::{self, IsTerminal as _};

use anyhow::{Context as _, ensure};
use strongroom_restore_plan::{BackupCatalog, ReplayObserver, ReplayOutcome};

use super::point_args::RestorePointArgs;
use crate::{
    output::{Output, printable},
    progress::TransferProgress,
};

/// A reminder that nothing in a backup location proves where its log really ends.
pub(super) const TRUNCATION_WARNING: &str = "Unless this backup location has Object Lock, whoever \
    can delete there can remove its newest files unnoticed. Check that the last time is the one \
    that you expect.";

/// Prints a warning about a backup or restore to standard error, escaped for the terminal.
pub(super) fn print_warning(warning: &str) {
    eprintln!("warning: {}", printable(warning));
}

/// Requires the user to accept a loss, either with `flag` or by answering `question` at the
/// terminal.
pub(super) fn confirm_loss(
    warning: &str,
    question: &str,
    has_flag: bool,
    flag: &str,
) -> anyhow::Result<()> {
    ensure!(has_flag || io::stdin().is_terminal(), "{warning}. To accept that, add {flag}");
    print_warning(warning);
    if !has_flag {
        eprint!("{question} [y/N] ");
        let mut answer = String::new();
        io::stdin().read_line(&mut answer).context("can't read the answer")?;
        ensure!(matches!(&*answer.trim().to_ascii_lowercase(), "y" | "yes"), "you did not accept");
    }
    Ok(())
}

/// The losses that the user has accepted with flags.
#[derive(Clone, Copy)]
pub(super) struct AcceptedLosses {
    /// `--allow-incomplete`: files of the location are missing or damaged.
    pub(super) incomplete: bool,
    /// `--yes`: what came after `--until` is given up.
    pub(super) until: bool,
}

/// Prints the point that a replay has reached, and requires the user to accept each loss.
pub(super) fn confirm_restore_point(
    replayed: &ReplayOutcome,
    catalog: &BackupCatalog,
    point: &RestorePointArgs,
    accepted: AcceptedLosses,
    question: &str,
) -> anyhow::Result<()> {
    eprintln!("{}\n\n{TRUNCATION_WARNING}\n", replayed.summary_lines().join("\n"));
    let shortfall =
        replayed.shortfall().map(|it| format!("{it}. Later keys and revocations are lost"));
    for problem in catalog.failed_listing.iter().chain(&shortfall) {
        confirm_loss(problem, question, accepted.incomplete, "--allow-incomplete")?;
    }
    if point.until.is_some() {
        let warning = format!("everything after {} is given up", replayed.describe_point());
        confirm_loss(&warning, question, accepted.until, "--yes")?;
    }
    Ok(())
}

impl ReplayObserver for Output {
    fn begin_pass(&self) -> Box<dyn Fn(u64)> {
        // The bar disappears when it is dropped.
        let bar = TransferProgress::new(*self, "replaying", None);
        Box::new(move |bytes| bar.advance(bytes))
    }

    fn show(&self, line: &str) {
        eprintln!("{}", printable(line));
    }

    fn warn(&self, warning: &str) {
        print_warning(warning);
    }
}
