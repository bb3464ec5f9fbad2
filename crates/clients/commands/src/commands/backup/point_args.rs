//! The options that select a restore point.

use clap::Args;
use strongroom_restore_plan::RestoreLimit;

use crate::times::parse_point_in_time;

/// Which point of a backup location is restored.
#[derive(Args)]
pub(super) struct RestorePointArgs {
    /// Restore only up to this time (2026-11-23T18:00:00Z, or 2h for two hours ago), or up to the
    /// audit event with this sequence number
    #[arg(long, value_name = "TIME|EVENT", value_parser = parse_until)]
    pub(super) until: Option<RestoreLimit>,
    /// Branch to restore, if the backup location has several; `strongroom backup list`
    /// shows them
    #[arg(long, value_name = "ID", value_parser = parse_branch_id)]
    pub(super) branch: Option<String>,
    /// Accept an unsigned backup, such as one that a sealed node created
    #[arg(long)]
    pub(super) allow_unsigned: bool,
}

/// Parses the id of a backup branch, as given with `--branch`.
pub(super) fn parse_branch_id(text: &str) -> Result<String, &'static str> {
    let id = text.trim().to_ascii_lowercase();
    if id.is_empty() { Err("give an id that `strongroom backup list` shows") } else { Ok(id) }
}

/// Parses `--until`, the point at which a restore stops: an audit event's sequence number, or a
/// time.
fn parse_until(text: &str) -> Result<RestoreLimit, String> {
    if let Ok(sequence) = text.trim().parse() {
        return Ok(RestoreLimit::Event(sequence));
    }
    let time = parse_point_in_time(text)
        .map_err(|advice| format!("{advice}, or an event's sequence number"))?;
    Ok(RestoreLimit::Time(time.0))
}
