//! `strongroom audit feed`.

use std::{collections::BTreeSet, path::PathBuf};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde_json::json;
use strongroom_client::proto::{
    AuditFeed, CreateAuditFeedRequest, DeleteAuditFeedRequest, ListAuditFeedsRequest,
};
use strongroom_files::read;

use crate::{
    commands::backup::place::StoreArgs,
    connect::{Session, on_one, read_pem},
    output::{Tone, right},
    progress::waiting,
    settings::Environment,
    times::span_seconds,
};

#[derive(Subcommand)]
pub(crate) enum FeedCommand {
    /// Create a feed, or replace one
    Create(Box<CreateArgs>),
    /// List the feeds, and how far each has come
    List,
    /// Delete a feed; it does not get the events that still wait for it
    Delete {
        /// Its name
        name: String,
    },
}

#[derive(Args)]
#[command(after_help = "\
The unsealed leader delivers every event, decrypted, in order and at least once. The nodes' configuration says
where to (feeds.directory, feeds.allow_http, feeds.hosts).

Examples:
  strongroom audit feed create trail s3://logs/strongroom
  strongroom audit feed create splunk https://splunk.example:8088/services/collector --header-file hec.txt
  strongroom audit feed create siem syslog+tls://siem.example:6514 --format ocsf --server-ca siem-ca.pem")]
pub(crate) struct CreateArgs {
    /// Its name
    name: String,
    /// https://HOST/PATH, syslog+tls://HOST:PORT, s3://BUCKET/PREFIX, or the absolute path of a directory
    #[arg(value_name = "DEST")]
    to: String,
    /// The form of its records [default: cloudtrail for a directory or a bucket, otherwise json]
    #[arg(long, value_parser = ["json", "cloudtrail", "ocsf"])]
    format: Option<String>,
    /// A file with one header for each request, like `Authorization: Splunk TOKEN`
    #[arg(long, value_name = "FILE")]
    header_file: Option<PathBuf>,
    /// CA certificate of the server, if the nodes' systems do not know it, PEM
    #[arg(long, value_name = "FILE")]
    server_ca: Option<PathBuf>,
    /// Client certificate that the nodes present to the server, PEM
    #[arg(long, value_name = "FILE", requires = "client_key")]
    client_cert: Option<PathBuf>,
    /// Its private key, PEM
    #[arg(long, value_name = "FILE", requires = "client_cert")]
    client_key: Option<PathBuf>,
    /// Encrypt each file under this key; `strongroom file decrypt` opens it
    #[arg(long, value_name = "KEY")]
    key_id: Option<String>,
    /// Time between two deliveries while few events come [default: 1m for a directory or a bucket, otherwise 1s]
    #[arg(long, value_name = "SPAN", value_parser = span_seconds)]
    every: Option<u64>,
    /// Begin with the oldest event that the cluster can read, instead of now
    #[arg(long)]
    from_start: bool,
    /// Replace the feed of this name, and go on where it is: for a new secret, or after a restore
    #[arg(long, conflicts_with = "from_start")]
    replace: bool,
    #[command(flatten)]
    store: StoreArgs,
}

pub(super) async fn run(
    command: FeedCommand,
    session: &Session,
    environment: &Environment,
) -> anyhow::Result<()> {
    match command {
        FeedCommand::List => {}
        FeedCommand::Delete { name } => {
            let deleted = session.client.delete_audit_feed(DeleteAuditFeedRequest { name });
            waiting(session.output, "deleting the feed", deleted).await?;
        }
        FeedCommand::Create(args) => {
            let request = request(*args, environment)?;
            let created = on_one(&session.client, |node| {
                let request = request.clone();
                async move { node.create_audit_feed(request).await }
            });
            waiting(session.output, "creating the feed", created).await?;
            eprintln!("The leader tries it now. `strongroom audit feed list` tells how that went.");
        }
    }
    list(session).await
}

fn request(args: CreateArgs, environment: &Environment) -> anyhow::Result<CreateAuditFeedRequest> {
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
        object_store: args.store.of(&args.to, environment)?,
        header: args.header_file.as_ref().map(header).transpose()?.unwrap_or_default(),
        ca: String::from_utf8(ca).context("--server-ca is no PEM file")?,
        name: args.name,
        destination: args.to,
        format: args.format.unwrap_or_default(),
        every_seconds: args.every.unwrap_or(0),
        from_start: args.from_start,
        replace: args.replace,
        key_id: args.key_id.unwrap_or_default(),
    })
}

async fn list(session: &Session) -> anyhow::Result<()> {
    let (output, asked) =
        (session.output, session.client.list_audit_feeds(ListAuditFeedsRequest {}));
    let feeds = waiting(output, "asking for the feeds", asked).await?.feeds;
    if output.is_json() {
        let shown = |it: &AuditFeed| {
            json!({ "name": it.name, "destination": it.destination, "format": it.format, "endpoint": it.endpoint,
                "every_seconds": it.every_seconds, "next_sequence": it.next_sequence, "waiting": it.waiting,
                "lost": it.lost, "problem": it.problem, "rests": it.rests, "key_id": it.key_id })
        };
        return output.json(&json!({ "feeds": feeds.iter().map(shown).collect::<Vec<_>>() }));
    }
    if feeds.is_empty() {
        return output.say("There is no feed.");
    }
    let mut table = output.table(["NAME", "FORMAT", "DESTINATION", "WAITING", "LOST", "STATE"]);
    right(&mut table, &[3, 4]);
    for AuditFeed { name, destination, format, waiting, lost, problem, rests, .. } in feeds {
        let state = match (rests, problem.is_empty()) {
            (true, _) => {
                output.cell("paused since the restore: create it again with --replace", Tone::Bad)
            }
            (false, false) => output.cell(format!("fails: {problem}"), Tone::Bad),
            (false, true) => output.cell("active", Tone::Plain),
        };
        let cells = [name, format, destination, waiting.to_string(), lost.to_string()];
        table.add_row(cells.map(|text| output.cell(text, Tone::Plain)).into_iter().chain([state]));
    }
    output.show(&table)
}
