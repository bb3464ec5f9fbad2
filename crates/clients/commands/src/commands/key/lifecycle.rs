//! The `strongroom key` subcommands for a key's lifecycle: deletion, rotation and last usage.

use clap::{Args, Subcommand};
use comfy_table::Cell;
use serde::Serialize;
use strongroom_client::{
    limits,
    proto::{
        self, CancelKeyDeletionRequest, DescribeKeyRequest, DisableKeyRotationRequest,
        EnableKeyRotationRequest, GetKeyLastUsageRequest, GetKeyRotationStatusRequest, ImportState,
        IncludeKeyMaterial, ListKeyRotationsRequest, RotateKeyOnDemandRequest,
        ScheduleKeyDeletionRequest,
    },
};

use super::retire::{self, RetireArgs};
use crate::{
    connect::CommandSession,
    durations, names,
    output::{CellTone, Output, align_right, printable},
    progress::{await_change, with_spinner},
    times::time_text,
    views,
};

#[derive(Subcommand)]
pub(crate) enum KeyLifecycleCommand {
    /// Schedule the deletion of a key; the key stops working at once
    #[command(after_help = "\
When the key is deleted, everything that was encrypted under it is lost forever. Until the date
that this command prints, you can keep the key with `strongroom key cancel-deletion`.

Example:
  strongroom key schedule-deletion orders --duration 14d")]
    ScheduleDeletion {
        /// Key id, alias, or ARN
        key_id: String,
        /// Waiting period before the deletion, 7d to 30d [default: 30d]
        #[arg(long, value_name = "SPAN",
            value_parser = durations::whole_days_parser(limits::DELETION_DAYS_MIN..=limits::DELETION_DAYS_MAX))]
        duration: Option<u32>,
    },
    /// Cancel a scheduled deletion; the key is left disabled
    CancelDeletion {
        /// Key id, alias, or ARN
        key_id: String,
    },
    /// Show when a key was last used, and for which operation
    LastUsage {
        /// Key id, alias, or ARN
        key_id: String,
    },
    /// Rotate a key now: the new version encrypts, and earlier ones still decrypt
    Rotate {
        /// Key id, alias, or ARN
        key_id: String,
    },
    /// Enable automatic rotation of a key
    EnableRotation {
        /// Key id, alias, or ARN
        key_id: String,
        /// Rotation period, 90d to 2560d [default: 365d]
        #[arg(long, value_name = "SPAN",
            value_parser = durations::whole_days_parser(limits::ROTATION_DAYS_MIN..=limits::ROTATION_DAYS_MAX))]
        duration: Option<u32>,
    },
    /// Disable automatic rotation of a key; existing versions are kept
    DisableRotation {
        /// Key id, alias, or ARN
        key_id: String,
    },
    /// Show a key's rotation settings, its versions and their usage
    Rotations(RotationsArgs),
    /// Stop a key's old versions from decrypting; destroys nothing, and can be undone
    RetireVersions(RetireArgs),
}

impl KeyLifecycleCommand {
    /// Returns the command's key argument, so that an alias in it can be resolved, and whether the
    /// command is destructive.
    pub(super) fn managed_key_mut(&mut self) -> Option<(&mut String, bool)> {
        match self {
            Self::ScheduleDeletion { key_id, .. }
            | Self::RetireVersions(RetireArgs { key_id, .. }) => Some((key_id, true)),
            Self::LastUsage { .. } => None,
            Self::CancelDeletion { key_id }
            | Self::Rotate { key_id }
            | Self::EnableRotation { key_id, .. }
            | Self::DisableRotation { key_id }
            | Self::Rotations(RotationsArgs { key_id, .. }) => Some((key_id, false)),
        }
    }
}

#[derive(Args)]
pub(crate) struct RotationsArgs {
    /// Key id, alias, or ARN
    key_id: String,
    /// Versions per page, 1 to 1,000
    #[arg(long, value_name = "N", default_value_t = 100,
        value_parser = clap::value_parser!(u32).range(1..=limits::ROTATIONS_PAGE_MAX as i64))]
    limit: u32,
    /// Start after this marker, which the previous page printed
    #[arg(long, value_name = "MARKER", default_value = "")]
    marker: String,
}

/// Runs a subcommand of `strongroom key` for deletion, rotation or last usage.
pub(crate) async fn run(
    command: KeyLifecycleCommand,
    session: &CommandSession,
) -> anyhow::Result<()> {
    let CommandSession { client, output, .. } = session;
    match command {
        KeyLifecycleCommand::ScheduleDeletion { key_id, duration } => {
            let days = duration.unwrap_or(limits::DELETION_DAYS_MAX);
            let request = ScheduleKeyDeletionRequest {
                key_id,
                pending_window_in_days: days,
                ..<_>::default()
            };
            let call = client.schedule_key_deletion(request);
            print_scheduled_key_deletion(
                *output,
                &with_spinner(*output, "scheduling the deletion", call).await?,
            )
        }
        KeyLifecycleCommand::CancelDeletion { key_id } => {
            let call = client.cancel_key_deletion(CancelKeyDeletionRequest { key_id });
            let response = with_spinner(*output, "cancelling the deletion", call).await?;
            // Ask for the new state: a key whose imported material is missing becomes
            // `PendingImport`, not `Disabled`.
            let request = DescribeKeyRequest { key_id: response.key_id.clone() };
            let key =
                with_spinner(*output, "asking for the key", client.describe_key(request)).await;
            let state =
                key.ok().and_then(|response| response.key_metadata).map(|key| key.key_state);
            let state = state.map_or("Disabled", names::key_state_name);
            if state == "Disabled" && !output.is_json() {
                eprintln!(
                    "The deletion is cancelled. To use the key again, run `strongroom key enable`."
                );
            }
            super::show_key_state(*output, &response.key_id, state)
        }
        KeyLifecycleCommand::LastUsage { key_id } => {
            let call = client.get_key_last_usage(GetKeyLastUsageRequest { key_id });
            print_key_last_usage(
                *output,
                &with_spinner(*output, "asking for the last use", call).await?,
            )
        }
        KeyLifecycleCommand::Rotate { key_id } => {
            let call = client.rotate_key_on_demand(RotateKeyOnDemandRequest { key_id });
            let response = with_spinner(*output, "rotating the key", call).await?;
            // The new version of a multi-Region key has to wait for the other regions.
            let is_multi_region = response.key_id.contains("/mrk-");
            let text = match is_multi_region {
                true => "is rotated: the new version encrypts once all regions have it",
                false => "is rotated",
            };
            print_key_rotation_result(*output, &response.key_id, text)
        }
        KeyLifecycleCommand::EnableRotation { key_id, duration } => {
            let days = duration.unwrap_or(limits::ROTATION_DAYS_DEFAULT);
            let rotation_period_in_days = days;
            let request =
                EnableKeyRotationRequest { key_id: key_id.clone(), rotation_period_in_days };
            let call = client.enable_key_rotation(request);
            await_change(*output, "enabling rotation", call).await?;
            print_key_rotation_result(*output, &key_id, &format!("is rotated every {days} days"))
        }
        KeyLifecycleCommand::DisableRotation { key_id } => {
            let request = DisableKeyRotationRequest { key_id: key_id.clone() };
            let call = client.disable_key_rotation(request);
            await_change(*output, "disabling rotation", call).await?;
            print_key_rotation_result(*output, &key_id, "is not rotated automatically")
        }
        KeyLifecycleCommand::Rotations(args) => list_key_rotations(args, session).await,
        KeyLifecycleCommand::RetireVersions(args) => retire::run(args, session).await,
    }
}

fn print_key_rotation_result(output: Output, key_id: &str, outcome: &str) -> anyhow::Result<()> {
    /// The JSON output of the commands that rotate a key, or turn its automatic rotation on or off.
    #[derive(Serialize)]
    struct KeyIdView<'a> {
        key_id: &'a str,
    }
    if output.is_json() {
        return output.json(&KeyIdView { key_id });
    }
    output.print_text(format!("{key_id} {outcome}"))
}

fn print_scheduled_key_deletion(
    output: Output,
    response: &proto::ScheduleKeyDeletionResponse,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom key schedule-deletion`.
    #[derive(Serialize)]
    struct KeyDeletionView<'a> {
        key_id: &'a str,
        deletion_date_ms: u64,
        key_state: &'static str,
        /// The waiting period before the key is deleted, during which the deletion can be
        /// cancelled.
        pending_window_in_days: u32,
        key_last_usage: Option<views::KeyLastUsageView<'a>>,
    }
    if let Some(usage) = &response.key_last_usage {
        eprintln!(
            "The key was last used at {} ({}). If it is still needed, run `strongroom key cancel-deletion`.",
            time_text(usage.timestamp_ms),
            printable(&usage.operation)
        );
    }
    if output.is_json() {
        return output.json(&KeyDeletionView {
            key_id: &response.key_id,
            deletion_date_ms: response.deletion_date_ms,
            key_state: names::key_state_name(response.key_state),
            pending_window_in_days: response.pending_window_in_days,
            key_last_usage: response.key_last_usage.as_ref().map(Into::into),
        });
    }
    let date = time_text(response.deletion_date_ms);
    output.print_text(format!("{} will be deleted at {date}", response.key_id))
}

fn print_key_last_usage(
    output: Output,
    response: &proto::GetKeyLastUsageResponse,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom key last-usage`.
    #[derive(Serialize)]
    struct KeyLastUsageView<'a> {
        key_id: &'a str,
        key_last_usage: Option<views::KeyLastUsageView<'a>>,
        key_creation_date_ms: u64,
    }
    if output.is_json() {
        return output.json(&KeyLastUsageView {
            key_id: &response.key_id,
            key_last_usage: response.key_last_usage.as_ref().map(Into::into),
            key_creation_date_ms: response.key_creation_date_ms,
        });
    }
    let Some(usage) = &response.key_last_usage else {
        let created = time_text(response.key_creation_date_ms);
        return output.print_text(format!(
            "{} has not been used since its creation at {created}",
            response.key_id
        ));
    };
    let plain = |text: &str| output.cell(text, CellTone::Plain);
    output.show(&output.key_value_table([
        ("key", plain(&response.key_id)),
        ("last used", plain(&time_text(usage.timestamp_ms))),
        ("operation", plain(&usage.operation)),
        ("version", output.cell(usage.key_version, CellTone::Plain)),
        ("event", output.cell(usage.event_sequence, CellTone::Plain)),
    ]))
}

/// Runs `key rotations`: prints a key's rotation schedule and one page of its versions.
async fn list_key_rotations(args: RotationsArgs, session: &CommandSession) -> anyhow::Result<()> {
    let CommandSession { client, output, .. } = session;
    let RotationsArgs { key_id, limit, marker } = args;
    let call =
        client.get_key_rotation_status(GetKeyRotationStatusRequest { key_id: key_id.clone() });
    let status = with_spinner(*output, "asking for the rotation", call).await?;
    let include_key_material = IncludeKeyMaterial::AllKeyMaterial.into();
    let request = ListKeyRotationsRequest { key_id, include_key_material, limit, marker };
    let page =
        with_spinner(*output, "listing versions", client.list_key_rotations(request)).await?;
    print_key_rotations(*output, &status, &page)
}

fn print_key_rotations(
    output: Output,
    status: &proto::GetKeyRotationStatusResponse,
    page: &proto::ListKeyRotationsResponse,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom key rotations`: the rotation schedule and one page of key
    /// versions.
    #[derive(Serialize)]
    struct KeyRotationsView<'a> {
        key_id: &'a str,
        key_rotation_enabled: bool,
        rotation_period_in_days: u32,
        next_rotation_date_ms: u64,
        /// One page of the key's versions.
        rotations: Vec<views::KeyRotationView<'a>>,
        /// The `--marker` that lists the next page of key versions. Empty on the last page.
        next_marker: &'a str,
        /// Whether more key versions follow this page.
        truncated: bool,
    }
    if output.is_json() {
        return output.json(&KeyRotationsView {
            key_id: &status.key_id,
            key_rotation_enabled: status.key_rotation_enabled,
            rotation_period_in_days: status.rotation_period_in_days,
            next_rotation_date_ms: status.next_rotation_date_ms,
            rotations: page.rotations.iter().map(Into::into).collect(),
            next_marker: &page.next_marker,
            truncated: page.truncated,
        });
    }
    let mut table =
        output.table(["VERSION", "STATE", "MADE", "CAUSE", "USES", "LAST USED", "MATERIAL ID"]);
    align_right(&mut table, &[0, 4]);
    for version in &page.rotations {
        let tone = if version.current { CellTone::Good } else { CellTone::Plain };
        let plain = |text: String| output.cell(text, CellTone::Plain);
        table.add_row([
            output.cell(version.key_version, tone),
            material_state_cell(output, version),
            plain(time_text(version.rotation_date_ms)),
            plain(names::rotation_type_name(version.rotation_type).to_owned()),
            plain(version.use_count.to_string()),
            plain(time_text(version.last_used_ms)),
            output.cell(&version.key_material_id, CellTone::Faint),
        ]);
    }
    output.show(&table)?;
    if status.key_rotation_enabled {
        output.print_text(format!(
            "Rotated every {} days, next at {}",
            status.rotation_period_in_days,
            time_text(status.next_rotation_date_ms)
        ))?;
    } else {
        output.print_text("Not rotated automatically")?;
    }
    if !page.next_marker.is_empty() {
        eprintln!("There are more: use --marker {}", printable(&page.next_marker));
    }
    Ok(())
}

/// Returns the table cell for a key version's state: what its material is used for, that it is
/// retired, or that its imported material is missing.
fn material_state_cell(output: Output, version: &proto::KeyRotation) -> Cell {
    if version.import_state == i32::from(ImportState::PendingImport) {
        return output.cell(names::import_state(version.import_state), CellTone::Bad);
    }
    if version.retired {
        return output.cell("RETIRED", CellTone::Faint);
    }
    output.cell(names::key_material_state(version.key_material_state), CellTone::Plain)
}

#[cfg(test)]
mod tests {
    use strongroom_client::proto::RotationType;

    use crate::names;

    #[test]
    fn a_version_that_no_rotation_made_has_no_cause() {
        assert_eq!(names::rotation_type_name(RotationType::Unspecified.into()), "-");
        assert_eq!(names::rotation_type_name(RotationType::OnDemand.into()), "ON_DEMAND");
        assert_eq!(names::rotation_type_name(99), "UNKNOWN");
    }
}
