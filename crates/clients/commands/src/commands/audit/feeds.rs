//! `strongroom audit feed`: manages the feeds that deliver audit events to other systems.

use std::{collections::BTreeSet, path::PathBuf};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde_json::json;
use strongroom_admin_workflows::Calls as _;
use strongroom_audit_export::ReceiverUrl;
use strongroom_client::proto::{
    AuditFeed, CreateAuditFeedRequest, DeleteAuditFeedRequest, ListAuditFeedsRequest,
    UpdateAuditFeedRequest,
};
use strongroom_files::read;

use crate::{
    commands::backup::location::StoreArgs,
    connect::CommandSession,
    environment::Environment,
    files::read_pem,
    output::{CellTone, Output, align_right},
    progress::with_spinner,
    times::{PointInTime, parse_point_in_time, span_seconds},
};

#[derive(Subcommand)]
pub(crate) enum AuditFeedCommand {
    /// Create a feed, or replace one
    Create(Box<CreateArgs>),
    /// Change some settings of a feed, and keep the others
    Update(Box<UpdateArgs>),
    /// Resume a feed that was paused by a restore
    Resume {
        /// Name of the feed
        name: String,
    },
    /// Resend events from a given time on, if the nodes or the archive still have them
    Rewind {
        /// Name of the feed
        name: String,
        /// A timestamp like 2026-11-23T18:00:00Z, a date, or a duration ago like 1h. If the command
        /// needs approval, give a fixed time
        #[arg(long, value_name = "TIME", value_parser = parse_point_in_time)]
        to: PointInTime,
    },
    /// List the feeds and their delivery progress
    List,
    /// Delete a feed; a final delivery notifies its receiver
    Delete {
        /// Name of the feed
        name: String,
    },
}

#[derive(Args)]
#[command(after_help = "\
The unsealed leader delivers every event, decrypted, in order and at least once. The nodes'
configuration limits the allowed destinations (feeds.directory, feeds.allow_http, feeds.hosts).

Examples:
  strongroom audit feed create trail s3://logs/strongroom
  strongroom audit feed create splunk https://splunk.example:8088/services/collector --header-file hec.txt
  strongroom audit feed create siem syslog+tls://siem.example:6514 --format ocsf --server-ca siem-ca.pem")]
pub(crate) struct CreateArgs {
    /// Name of the feed
    name: String,
    /// https://HOST/PATH, syslog+tls://HOST:PORT, s3://BUCKET/PREFIX, or the absolute path of a directory
    #[arg(value_name = "DEST")]
    to: String,
    #[command(flatten)]
    settings: SettingsArgs,
    /// Start with the oldest event that the cluster can read, not only with new events
    #[arg(long)]
    from_start: bool,
    /// Replace the feed with this name, and continue from its position. Settings that you don't
    /// give again are dropped
    #[arg(long, conflicts_with = "from_start")]
    replace: bool,
}

#[derive(Args)]
#[command(after_help = "\
Settings that you don't give are unchanged; the defaults shown apply only to new feeds. To remove
a setting, use `create --replace`. To replace a bucket's credentials, give the bucket again with
--destination.

Example:
  strongroom audit feed update splunk --header-file hec.txt")]
pub(crate) struct UpdateArgs {
    /// Name of the feed
    name: String,
    /// New destination of the feed; also give its header or object store credentials again
    #[arg(long, value_name = "DEST")]
    destination: Option<String>,
    #[command(flatten)]
    settings: SettingsArgs,
}

#[derive(Args)]
struct SettingsArgs {
    /// Format of the records [default: cloudtrail for a directory or a bucket, otherwise json]
    #[arg(long, value_parser = ["json", "cloudtrail", "ocsf"])]
    format: Option<String>,
    /// File with one HTTP header to send with each request, like `Authorization: Splunk TOKEN`
    #[arg(long, value_name = "FILE")]
    header_file: Option<PathBuf>,
    /// CA certificate of the server, PEM, if the nodes' operating systems don't trust it
    #[arg(long, value_name = "FILE")]
    server_ca: Option<PathBuf>,
    /// Client certificate that the nodes present to the server, PEM
    #[arg(long, value_name = "FILE", requires = "client_key")]
    client_cert: Option<PathBuf>,
    /// Private key of the client certificate, PEM
    #[arg(long, value_name = "FILE", requires = "client_cert")]
    client_key: Option<PathBuf>,
    /// Encrypt each file under this key; read the files with `strongroom file decrypt`
    #[arg(long, value_name = "KEY")]
    key_id: Option<String>,
    /// Interval between deliveries when there are few events [default: 1m for a directory or a
    /// bucket, otherwise 1s]
    #[arg(long, value_name = "SPAN", value_parser = span_seconds)]
    every: Option<u64>,
    #[command(flatten)]
    store: StoreArgs,
}

/// Runs a `strongroom audit feed` subcommand, and then lists the feeds.
pub(super) async fn run(
    command: AuditFeedCommand,
    session: &CommandSession,
    environment: &Environment,
) -> anyhow::Result<()> {
    match command {
        AuditFeedCommand::List => {}
        AuditFeedCommand::Delete { name } => {
            let deleted = session.client.delete_audit_feed(DeleteAuditFeedRequest { name });
            with_spinner(session.output, "deleting the feed", deleted).await?;
        }
        AuditFeedCommand::Create(args) => {
            let CreateArgs { name, to, settings, from_start, replace } = *args;
            let request = CreateAuditFeedRequest {
                from_start,
                replace,
                ..build_feed_request(name, to, settings, environment)?
            };
            if replace {
                let feeds = strongroom_admin_workflows::optional::Optional(session)
                    .call(ListAuditFeedsRequest {})
                    .await
                    .unwrap_or_default()
                    .feeds;
                feeds
                    .iter()
                    .filter(|feed| feed.name == request.name)
                    .for_each(|feed| warn_of_dropped_settings(feed, &request));
            }
            with_spinner(session.output, "creating the feed", session.call(request)).await?;
            eprintln!("{DELIVERY_STARTED_HINT}");
        }
        AuditFeedCommand::Update(args) => {
            update_audit_feed(
                build_feed_request(
                    args.name,
                    args.destination.unwrap_or_default(),
                    args.settings,
                    environment,
                )?,
                0,
                session,
            )
            .await?;
        }
        AuditFeedCommand::Resume { name } => {
            update_audit_feed(request_with_name_only(name), 0, session).await?
        }
        AuditFeedCommand::Rewind { name, to } => {
            update_audit_feed(request_with_name_only(name), to.0.max(1), session).await?
        }
    }
    let asked = session.client.list_audit_feeds(ListAuditFeedsRequest {});
    let feeds = with_spinner(session.output, "asking for the feeds", asked).await?.feeds;
    print_audit_feeds(session.output, feeds)
}

/// The hint that is printed after an audit feed was created or changed.
const DELIVERY_STARTED_HINT: &str =
    "The leader tries it now. `strongroom audit feed list` tells how that went.";

/// Returns the settings for an update that names an audit feed and changes nothing, as resuming and
/// rewinding need.
fn request_with_name_only(name: String) -> CreateAuditFeedRequest {
    CreateAuditFeedRequest { name, ..Default::default() }
}

/// Changes or resumes an audit feed, and rewinds it to `rewind_to_ms` unless that is 0.
async fn update_audit_feed(
    feed: CreateAuditFeedRequest,
    rewind_to_ms: u64,
    session: &CommandSession,
) -> anyhow::Result<()> {
    let request = UpdateAuditFeedRequest { feed: Some(feed), rewind_to_ms };
    let response = with_spinner(session.output, "changing the feed", session.call(request)).await?;
    if response.pruned_before > 0 {
        eprintln!(
            "warning: the feed begins with event {}. Earlier events were pruned, and are in no archive.",
            response.pruned_before
        );
    }
    eprintln!("{DELIVERY_STARTED_HINT}");
    Ok(())
}

/// Warns of each setting of an existing audit feed that `create --replace` would drop.
fn warn_of_dropped_settings(current: &AuditFeed, new: &CreateAuditFeedRequest) {
    let (usual_format, usual_seconds) = if ReceiverUrl::is_server_destination(&new.destination) {
        ("json", 1)
    } else {
        ("cloudtrail", 60)
    };
    let new_ca = new.object_store.as_ref().map_or(&new.ca, |store| &store.ca);
    let drops = [
        (
            !current.key_id.is_empty() && new.key_id.is_empty(),
            "the encryption of its files (--key-id)",
        ),
        (current.has_header && new.header.is_empty(), "its header (--header-file)"),
        (current.has_ca && new_ca.is_empty(), "its CA certificates"),
        (
            current.client_certificate_expires_ms > 0 && new.client_identity.is_empty(),
            "its client certificate (--client-cert)",
        ),
        (
            !current.endpoint.is_empty()
                && new.object_store.as_ref().is_some_and(|store| store.endpoint.is_empty()),
            "its endpoint (--endpoint)",
        ),
        (current.format != usual_format && new.format.is_empty(), "its format (--format)"),
        (
            current.every_seconds != usual_seconds && new.every_seconds == 0,
            "its interval (--every)",
        ),
    ];
    for (_, setting) in drops.into_iter().filter(|(is_dropped, _)| *is_dropped) {
        eprintln!(
            "warning: --replace drops {setting}. `strongroom audit feed update` keeps what you don't name."
        );
    }
}

/// Builds an audit feed's settings from the flags, and reads the header, CA and client certificate
/// files that they name.
fn build_feed_request(
    name: String,
    destination: String,
    args: SettingsArgs,
    environment: &Environment,
) -> anyhow::Result<CreateAuditFeedRequest> {
    let header = |path: &PathBuf| {
        let text =
            read::text(path, 8 << 10).with_context(|| format!("can't read {}", path.display()))?;
        anyhow::ensure!(!text.trim().is_empty(), "{} is empty", path.display());
        Ok(text.trim().to_owned())
    };
    let ca = args.server_ca.as_deref().map(read_pem).transpose()?.unwrap_or_default();
    let mut client_identity = String::new();
    for path in BTreeSet::from_iter(args.client_cert.iter().chain(&args.client_key)) {
        let text = read::text(path, 16 << 10)
            .with_context(|| format!("can't read {} as PEM", path.display()))?;
        client_identity.extend([text.trim(), "\n"]);
    }
    Ok(CreateAuditFeedRequest {
        client_identity,
        object_store: args.store.object_store_for(&destination, environment)?,
        header: args.header_file.as_ref().map(header).transpose()?.unwrap_or_default(),
        ca: String::from_utf8(ca).context("--server-ca is no PEM file")?,
        name,
        destination,
        format: args.format.unwrap_or_default(),
        every_seconds: args.every.unwrap_or(0),
        from_start: false,
        replace: false,
        key_id: args.key_id.unwrap_or_default(),
    })
}

/// Prints the audit feeds with their backlog and state, as a table or as JSON.
fn print_audit_feeds(output: Output, feeds: Vec<AuditFeed>) -> anyhow::Result<()> {
    if output.is_json() {
        let shown = |it: &AuditFeed| {
            json!({ "name": it.name, "destination": it.destination, "format": it.format, "endpoint": it.endpoint,
                "every_seconds": it.every_seconds, "next_sequence": it.next_sequence, "waiting": it.waiting,
                "lost": it.lost, "problem": it.problem, "rests": it.rests, "key_id": it.key_id,
                "client_certificate_expires_ms": it.client_certificate_expires_ms })
        };
        return output.json(&json!({ "feeds": feeds.iter().map(shown).collect::<Vec<_>>() }));
    }
    if feeds.is_empty() {
        return output.print_text("There is no feed.");
    }
    let mut table = output.table(["NAME", "FORMAT", "DESTINATION", "WAITING", "LOST", "STATE"]);
    align_right(&mut table, &[3, 4]);
    for AuditFeed { name, destination, format, waiting, lost, problem, rests, .. } in feeds {
        let state = match (rests, problem.is_empty()) {
            (true, _) => {
                output.cell("paused since the restore: see `audit feed resume`", CellTone::Bad)
            }
            (false, false) => output.cell(format!("fails: {problem}"), CellTone::Bad),
            (false, true) => output.cell("active", CellTone::Plain),
        };
        let cells = [name, format, destination, waiting.to_string(), lost.to_string()];
        table.add_row(
            cells.map(|text| output.cell(text, CellTone::Plain)).into_iter().chain([state]),
        );
    }
    output.show(&table)
}
