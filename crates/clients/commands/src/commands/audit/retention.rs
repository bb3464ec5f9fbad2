//! `strongroom audit retention` and `strongroom audit archive`: limit the audit log on the nodes,
//! and set where it is archived.

use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use indicatif::HumanBytes;
use serde_json::json;
use strongroom_admin_workflows::units::parse_size;
use strongroom_base::text::plural;
use strongroom_client::proto::{
    AuditArchive, AuditRetention, GetAuditSettingsRequest, GetAuditSettingsResponse,
    SetAuditArchiveRequest, SetAuditRetentionRequest,
};

use crate::{
    commands::backup::location::StoreArgs,
    connect::{CommandSession, on_first_available_node},
    environment::Environment,
    output::CellTone,
    progress::{await_change, with_spinner},
    times::{span_seconds, span_text, time_text},
};

#[derive(Subcommand)]
pub(crate) enum RetentionCommand {
    /// Set the retention limits, replacing earlier ones
    Set(RetentionArgs),
    /// Show the retention limits, the archive, and which events the nodes store
    Show,
}

#[derive(Args)]
#[command(group(ArgGroup::new("limit").required(true).multiple(true)), after_help = "\
By default, the nodes keep 4 GiB or a quarter of the smallest disk, and delete only archived events.

With limits, they delete the oldest events, in blocks of 256, as soon as either limit is exceeded.
With an archive, they delete only events that they have read back from it. Without an archive,
deleted events are permanently lost.

Example:
  strongroom audit retention set --max-age 90d --max-size 4GiB")]
pub(crate) struct RetentionArgs {
    /// Delete events older than this, such as 36h or 90d
    #[arg(long, value_name = "SPAN", value_parser = span_seconds, group = "limit")]
    max_age: Option<u64>,
    /// Delete the oldest events when the log exceeds this size on a node, such as 500MiB or 20GB
    #[arg(long, value_name = "SIZE", value_parser = parse_size, group = "limit")]
    max_size: Option<u64>,
    /// Keep all events on the nodes; once the disk is full, all key operations are refused
    #[arg(long, group = "limit", conflicts_with_all = ["max_age", "max_size", "if_archive_fails"])]
    keep_all: bool,
    /// Return to the default retention
    #[arg(long, group = "limit", conflicts_with_all = ["max_age", "max_size", "if_archive_fails", "keep_all"])]
    default: bool,
    /// What to do with events beyond the limits while the archive can't be written, or while a feed
    /// fails and there is no archive [default: keep]
    #[arg(long, value_name = "CHOICE")]
    if_archive_fails: Option<ArchiveFailureAction>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum ArchiveFailureAction {
    /// Keep the events; once the disk is full, all key operations are refused
    Keep,
    /// Delete the events, and record the loss in the log
    Discard,
}

#[derive(Subcommand)]
pub(crate) enum ArchiveCommand {
    /// Set the archive's location; if you move one that you have set, copy its files there first
    Set(ArchiveArgs),
    /// Show the retention limits, the archive, and which events the nodes store
    Show,
    /// Stop using the archive, but keep its files
    #[command(after_help = "\
With --if-archive-fails keep, the nodes then keep all events until you set a new archive.")]
    Remove,
}

#[derive(Args)]
#[command(after_help = "\
The unsealed leader writes the archive, and every node reads it. The cluster stores the object
store's credentials, encrypted like its other data. Use credentials that can read, write and list
below this prefix.

Without this command, the archive is in the backup location. Nodes use a directory, or a store
without TLS, only if the section [audit] or [backup] of their configuration allows it.

Example:
  strongroom audit archive set s3://audit/strongroom --endpoint https://minio.example:9000")]
pub(crate) struct ArchiveArgs {
    /// s3://BUCKET/PREFIX, or the absolute path of a directory that all nodes share
    #[arg(value_name = "DEST")]
    to: String,
    #[command(flatten)]
    store: StoreArgs,
}

/// Runs `strongroom audit retention`: sets the audit log's limits if asked to, and prints the
/// settings.
pub(super) async fn run_retention_command(
    command: RetentionCommand,
    session: &CommandSession,
) -> anyhow::Result<()> {
    if let RetentionCommand::Set(args) = command {
        let retention = (!args.default).then_some(AuditRetention {
            max_age_seconds: args.max_age.unwrap_or(0),
            max_bytes: args.max_size.unwrap_or(0),
            discard_unarchived: args.if_archive_fails == Some(ArchiveFailureAction::Discard),
        });
        let request = SetAuditRetentionRequest { retention, use_default: args.default };
        let set = session.client.set_audit_retention(request);
        await_change(session.output, "setting the retention", set).await?;
    }
    print_audit_settings(session).await
}

/// Runs `strongroom audit archive`: sets or removes the archive location if asked to, and prints
/// the settings.
pub(super) async fn run_archive_command(
    command: ArchiveCommand,
    session: &CommandSession,
    environment: &Environment,
) -> anyhow::Result<()> {
    let archive = match command {
        ArchiveCommand::Show => return print_audit_settings(session).await,
        ArchiveCommand::Remove => None,
        ArchiveCommand::Set(ArchiveArgs { to, store }) => {
            let object_store = store.object_store_for(&to, environment)?;
            Some(AuditArchive { destination: to, object_store })
        }
    };
    let set = on_first_available_node(&session.client, |node| {
        let archive = archive.clone();
        async move { node.set_audit_archive(SetAuditArchiveRequest { archive }).await }
    });
    let problem = with_spinner(session.output, "setting the archive", set).await?.problem;
    crate::commands::backup::schedule::warn_of_unusable_location(&problem);
    if archive.is_some() && problem.is_empty() {
        eprintln!(
            "The leader begins to archive now. `strongroom audit archive show` tells how that went."
        );
    }
    print_audit_settings(session).await
}

/// Fetches and prints the audit log's size, its retention limits, and the state of its archive.
async fn print_audit_settings(session: &CommandSession) -> anyhow::Result<()> {
    /// The status shown for audit retention or archiving that a restore has suspended.
    const PAUSED_SINCE_RESTORE: &str = "paused since the restore: set it again";
    let call = session.client.get_audit_settings(GetAuditSettingsRequest {});
    let (output, settings) =
        (session.output, with_spinner(session.output, "asking for the settings", call).await?);
    if output.is_json() {
        return output.json(&audit_settings_json(&settings));
    }
    let GetAuditSettingsResponse { first_sequence, next_sequence, unarchived_sequence, .. } =
        settings;
    let (events, bytes) = (next_sequence - first_sequence, HumanBytes(settings.retained_bytes));
    let since = time_text(settings.first_committed_ms);
    let mut facts = vec![(
        "on each node",
        format!("{} since {since}, about {bytes}", plural(events, "event")),
        CellTone::Plain,
    )];
    let is_archiving = settings.archive.is_some() && !settings.archive_rests;
    facts.push(match settings.retention {
        None if settings.retention_is_default && is_archiving => {
            let text = match settings.default_max_bytes {
                _ if settings.prunes_only_for_space => {
                    "before a disk fills, until you set a retention".to_owned()
                }
                0 => "not yet".to_owned(),
                bytes => format!("beyond {}", HumanBytes(bytes)),
            };
            ("limits", format!("default: archived events are pruned {text}"), CellTone::Plain)
        }
        None => {
            ("limits", "none: the log grows until the disk is full".to_owned(), CellTone::Warning)
        }
        Some(AuditRetention { max_age_seconds, max_bytes, .. }) => {
            let age = (max_age_seconds > 0).then(|| span_text(max_age_seconds * 1000));
            let size = (max_bytes > 0).then(|| HumanBytes(max_bytes).to_string());
            ("limits", age.into_iter().chain(size).collect::<Vec<_>>().join(", "), CellTone::Plain)
        }
    });
    facts.extend(
        settings
            .retention_rests
            .then(|| ("retention", PAUSED_SINCE_RESTORE.to_owned(), CellTone::Bad)),
    );
    match (&settings.archive, settings.retention) {
        (None, None) => facts.push(("archive", "none".to_owned(), CellTone::Plain)),
        (None, Some(_)) if settings.awaits_archive => {
            let text = "removed: events stay beyond the limits until you set one, or set the \
                        retention with --if-archive-fails discard";
            facts.push(("archive", text.to_owned(), CellTone::Bad));
        }
        (None, Some(_)) => {
            facts.push((
                "archive",
                "none: events beyond the limits are gone for good".to_owned(),
                CellTone::Warning,
            ));
        }
        (Some(archive), retention) => {
            let location = format!(
                "{}/{}",
                archive.destination.trim_end_matches('/'),
                settings.archive_folder
            );
            facts.push(("archive", location, CellTone::Plain));
            facts.push((
                "not archived yet",
                plural(next_sequence - unarchived_sequence, "event"),
                CellTone::Plain,
            ));
            let choice =
                if retention.is_some_and(|it| it.discard_unarchived) { "discard" } else { "keep" };
            facts.push((
                "if it fails",
                format!("{choice} events beyond the limits"),
                CellTone::Plain,
            ));
        }
    }
    let paused = match settings.archive_is_default {
        true => "paused since the restore: set the backup schedule again",
        false => PAUSED_SINCE_RESTORE,
    };
    facts.extend(settings.archive_rests.then(|| ("archiving", paused.to_owned(), CellTone::Bad)));
    let problem = Some(settings.archive_problem).filter(|problem| !problem.is_empty());
    facts.extend(problem.map(|problem| ("archiving fails", problem, CellTone::Bad)));
    facts.extend(settings.forked.then(|| {
        ("rolled back", "nothing is signed, archived or deleted".to_owned(), CellTone::Bad)
    }));
    output.show(&output.key_value_table(
        facts.into_iter().map(|(name, text, tone)| (name, output.cell(text, tone))),
    ))
}

/// Formats the audit log's retention and archive settings as the JSON output of their commands.
fn audit_settings_json(settings: &GetAuditSettingsResponse) -> serde_json::Value {
    let retention = settings.retention.map(|it| {
        json!({ "max_age_seconds": it.max_age_seconds, "max_bytes": it.max_bytes,
            "discard_unarchived": it.discard_unarchived, "rests": settings.retention_rests })
    });
    let archive = settings.archive.as_ref().map(|it| {
        let store = it.object_store.as_ref();
        json!({ "destination": it.destination, "folder": settings.archive_folder,
            "endpoint": store.map(|it| &it.endpoint), "access_key_id": store.map(|it| &it.access_key_id),
            "rests": settings.archive_rests, "problem": settings.archive_problem,
            "is_default": settings.archive_is_default })
    });
    json!({ "retention": retention, "archive": archive, "forked": settings.forked,
        "first_sequence": settings.first_sequence, "first_committed_ms": settings.first_committed_ms,
        "unarchived_sequence": settings.unarchived_sequence, "next_sequence": settings.next_sequence,
        "retained_bytes": settings.retained_bytes, "awaits_archive": settings.awaits_archive,
        "retention_is_default": settings.retention_is_default,
        "default_max_bytes": settings.default_max_bytes,
        "prunes_only_for_space": settings.prunes_only_for_space })
}
