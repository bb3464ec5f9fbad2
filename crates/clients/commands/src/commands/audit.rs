//! `strongroom audit`: searches, follows and verifies the audit log, and configures its retention
//! and export.

mod explain;
mod exposure;
mod feeds;
mod list;
mod proofs;
mod reports;
pub(crate) mod retention;
mod signed;
mod terminal;
mod watch;

use std::{
    collections::BTreeSet,
    net::IpAddr,
    sync::{Mutex, PoisonError},
};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use strongroom_admin_workflows::{
    event_search::{self, EventSearch, UnconfirmedNames},
    events,
};
use strongroom_audit_export::JsonEvent;
use strongroom_client::{
    EventTail,
    proto::{AuditGap, Event, EventFilter, Tag},
};

pub(crate) use self::proofs::verify;
use crate::{
    commands::EXIT_SUCCESS,
    connect::CommandSession,
    environment::Environment,
    event_pages,
    output::{CellTone, Output, printable},
    progress::with_spinner,
    times::{PointInTime, parse_point_in_time, time_text},
};

/// How many bytes of an event's request a table shows. JSON and CSV output contain the whole
/// request.
const REQUEST_BYTES_SHOWN: usize = 120;

#[derive(Subcommand)]
pub(crate) enum AuditCommand {
    /// List events, newest first
    List(list::ListArgs),
    /// Explain why a request was denied, and how to allow it
    Explain {
        /// Id of the request, from its error message [default: the latest denial]
        request_id: Option<String>,
        /// Explain the latest denial of this user
        #[arg(long, value_name = "NAME", conflicts_with = "request_id")]
        user: Option<String>,
        /// Search only the events of this key. Required for members of a team
        #[arg(long, value_name = "KEY")]
        key_id: Option<String>,
    },
    /// Show what stolen credentials were used for, and what is left to revoke
    Exposure(exposure::ExposureArgs),
    /// Print events in order, starting at a sequence number
    Tail(TailArgs),
    /// Count events by key, caller or operation
    Stats(reports::StatsArgs),
    /// Show or set how much of the audit log the nodes keep
    #[command(subcommand)]
    Retention(retention::RetentionCommand),
    /// Manage the archive, which stores events before the nodes delete them
    #[command(subcommand)]
    Archive(retention::ArchiveCommand),
    /// Manage feeds, which send every event to another system, such as a SIEM
    #[command(subcommand)]
    Feed(feeds::AuditFeedCommand),
    /// Print the public key that verifies checkpoints, receipts and the archive
    Key,
    /// Print a checkpoint: the signed size and root hash of the log
    Checkpoint(proofs::CheckpointArgs),
    /// Print a receipt: the proof that an event is in the log
    Proof(proofs::ProofArgs),
    /// Verify a receipt, a certificate of destruction, checkpoints or an archive offline
    Verify(proofs::VerifyArgs),
    /// Keep checking that the log is append-only; run this outside the cluster
    Watch(watch::WatchArgs),
}

#[derive(Args)]
struct EventFilterArgs {
    /// Only events of this key, and nothing about other keys: id, alias, or ARN. May be repeated
    #[arg(long, value_name = "KEY", value_delimiter = ',')]
    key_id: Vec<String>,
    /// Only events of this caller: a user or role, role/ROLE/SESSION, certificate/NAME, or "the cluster"
    #[arg(long = "user", value_name = "NAME", default_value = "")]
    principal: String,
    /// Only events of this operation, for example GenerateDataKey. May be repeated to match any of
    /// several
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    operation: Vec<String>,
    /// Only events with this outcome
    #[arg(long, value_name = "OUTCOME")]
    outcome: Option<OutcomeArg>,
    /// Only events of this kind
    #[arg(long, value_name = "KIND")]
    kind: Option<KindArg>,
    /// Only events of the request with this id; a denial's event includes the reason
    #[arg(long, value_name = "ID")]
    request_id: Option<String>,
    /// Only requests from this IP address
    #[arg(long, value_name = "IP")]
    source_address: Option<IpAddr>,
    /// Only events whose encryption context has this entry. May be repeated: all must match
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_context_pair)]
    context: Vec<(String, String)>,
    /// Only requests made with the access key, token or certificate that has this id
    #[arg(long, value_name = "ID")]
    credential: Option<String>,
    /// Search the archived events that were lost in a restore. ID is the history that the restore
    /// ended
    #[arg(long, value_name = "ID")]
    lost_history: Option<String>,
}

/// Parses the `KEY=VALUE` of `--context`, by which audit events are filtered.
fn parse_context_pair(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(key, value)| (key.into(), value.into())).ok_or("give KEY=VALUE")
}

/// The filters that apply only to past events, and so not to `audit tail`.
#[derive(Args, Default)]
struct HistoryFilterArgs {
    /// Like --key-id for each key that has this tag, or had it when it was deleted
    #[arg(long, value_name = "KEY=VALUE", value_parser = event_search::parse_tag)]
    tag: Option<Tag>,
    /// Only events from this time on: a timestamp like 2026-11-23T18:00:00Z, a date in UTC like
    /// 2026-11-23, today, yesterday, or a duration ago like 1h or 7d
    #[arg(long, value_name = "TIME", value_parser = parse_point_in_time)]
    since: Option<PointInTime>,
    /// Only events before this time, in the same formats as --since
    #[arg(long, value_name = "TIME", value_parser = parse_point_in_time)]
    until: Option<PointInTime>,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum OutcomeArg {
    Success,
    Refused,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum KindArg {
    /// A key was used
    Use,
    /// A request was denied
    Denial,
    /// Something was changed
    Administration,
    /// A step of init, unseal or seal
    Ceremony,
}

#[derive(Args)]
#[command(after_help = "\
With --output json, each event is one line. To continue after an interruption, use --from with the
sequence number after the last one that you have.

Examples:
  strongroom audit tail --follow
  strongroom audit tail --from 0 --output json > events.jsonl")]
pub(crate) struct TailArgs {
    #[command(flatten)]
    filter: EventFilterArgs,
    /// First sequence number [default with --follow: the next event; else 0]
    #[arg(long, value_name = "N")]
    from: Option<u64>,
    /// Keep running and print events as they are committed, until interrupted
    #[arg(long, short)]
    follow: bool,
}

impl EventFilterArgs {
    /// Converts the command's flags to the API's filter for audit events.
    fn into_event_filter(self, history: HistoryFilterArgs) -> EventFilter {
        let HistoryFilterArgs { tag, since, until } = history;
        if self.principal.contains('#') {
            eprintln!(
                "note: a subject is named only by the events of its sign-ins. `strongroom audit exposure \
                 --user PROVIDER#SUBJECT` also shows what its sessions did"
            );
        }
        let outcome = match self.outcome {
            None => "",
            Some(OutcomeArg::Success) => "success",
            Some(OutcomeArg::Refused) => "refused",
        };
        let kind = match self.kind {
            None => "",
            Some(KindArg::Use) => "use",
            Some(KindArg::Denial) => "denial",
            Some(KindArg::Administration) => "administration",
            Some(KindArg::Ceremony) => "ceremony",
        };
        let filter = EventFilter {
            principal: self.principal,
            operations: self.operation,
            outcome: outcome.to_owned(),
            from_ms: since.map_or(0, |time| time.0),
            to_ms: until.map_or(0, |time| time.0),
            kind: kind.to_owned(),
            request_id: self.request_id.unwrap_or_default(),
            source_address: self.source_address.map(|it| it.to_string()).unwrap_or_default(),
            encryption_context: self.context.into_iter().collect(),
            credential: self.credential.unwrap_or_default(),
            lost_history: self.lost_history.unwrap_or_default(),
            ..<_>::default()
        };
        event_search::with_keys(filter, &self.key_id, tag)
    }
}

/// Runs a `strongroom audit` subcommand, and returns the exit code.
pub(crate) async fn run(
    command: AuditCommand,
    session: CommandSession,
    environment: &Environment,
) -> anyhow::Result<u8> {
    match command {
        AuditCommand::List(args) => list::run(args, &session).await?,
        AuditCommand::Explain { request_id, user, key_id } => {
            explain::run(request_id, user, key_id, &session).await?
        }
        AuditCommand::Exposure(args) => return exposure::run(args, &session).await,
        AuditCommand::Tail(args) => tail_audit_events(args, &session).await?,
        AuditCommand::Stats(args) => reports::print_audit_stats(args, &session).await?,
        AuditCommand::Retention(command) => {
            retention::run_retention_command(command, &session).await?
        }
        AuditCommand::Archive(command) => {
            retention::run_archive_command(command, &session, environment).await?
        }
        AuditCommand::Feed(command) => feeds::run(command, &session, environment).await?,
        AuditCommand::Key => proofs::print_verifier_key(&session).await?,
        AuditCommand::Checkpoint(args) => proofs::print_checkpoint(&args, &session).await?,
        AuditCommand::Proof(args) => proofs::print_event_receipt(args, &session).await?,
        AuditCommand::Verify(args) => return verify(&args, environment, session.output).await,
        AuditCommand::Watch(args) => return watch::run(&args, &session).await,
    }
    Ok(EXIT_SUCCESS)
}

/// Prints a warning for each part of the audit log that the search for this page could not cover.
fn warn_of_gaps(page: &strongroom_client::proto::ListEventsResponse) {
    warn_of_missing_events(page.lacks_events, &page.gaps);
    warn_of_unreadable_events(page.unreadable_events);
    for history in &page.lost_histories {
        eprintln!(
            "warning: the cluster was restored, and this search leaves out archived events that are newer \
             than its backup. See them with `strongroom audit list --lost-history {}`",
            printable(history)
        );
    }
}

/// Tells a person which deleted keys a search has included.
fn note_deleted_keys(output: Output, search: &EventSearch) {
    if let Some(note) = search.deleted_keys_note().filter(|_| !output.is_json()) {
        eprintln!("note: {}", printable(&note));
    }
}

/// Warns if an audit search skipped events that can't be decrypted, or that lack the field searched
/// for.
fn warn_of_unreadable_events(count: u32) {
    if count > 0 {
        eprintln!(
            "warning: events that may match, but can't be decrypted or lack the field: {count}"
        );
    }
}

/// Warns that an audit search lacks events: because they were pruned and not archived, or because of a
/// restore or a fork. Each warning is printed once per process.
fn warn_of_missing_events(lacks_events: bool, gaps: &[AuditGap]) {
    static PRINTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let pruned =
        lacks_events.then_some("some events of this time were pruned, and are in no archive");
    for warning in pruned.into_iter().chain(gaps.iter().map(|gap| &*gap.message)) {
        if PRINTED.lock().unwrap_or_else(PoisonError::into_inner).insert(warning.to_owned()) {
            eprintln!("warning: {}", printable(warning));
        }
    }
}

/// Returns an audit event's outcome for a table, or the reason if its request failed.
fn outcome_text(event: &Event) -> &str {
    if event.reason.is_empty() { events::display_outcome(event) } else { &event.reason }
}

/// Returns the colour of an audit event's outcome in a table: good for success, and otherwise bad.
fn outcome_tone(event: &Event) -> CellTone {
    if events::display_outcome(event) == "success" { CellTone::Good } else { CellTone::Bad }
}

/// Returns the name or id of an audit event's caller, or `-` if it has none.
fn principal_text(event: &Event) -> &str {
    match (event.principal_name.as_str(), event.principal_id.as_str()) {
        ("", "") => "-",
        ("", id) => id,
        (name, _) => name,
    }
}

/// Formats an event's details for a table: its facts, item count, encryption context and the start
/// of its request.
fn detail_text(event: &Event) -> String {
    let parts = events::display_facts(event);
    let mut parts: Vec<_> = parts.map(|(k, v)| format!("{k}={v}")).collect();
    if events::is_refusal_counts(event) {
        parts.extend(events::display_refusal_counts(event).map(|count| format!("[{count}]")));
    } else if event.item_count > 0 {
        parts.push(format!("items={}", event.item_count));
    }
    if event.items.iter().any(|item| item.unmatched) {
        parts.push(format!("matching={}", events::requested_operations(event).count()));
    }
    let pairs: Vec<_> = event.encryption_context.iter().map(|(k, v)| format!("{k}={v}")).collect();
    if !pairs.is_empty() {
        parts.push(format!("context[{}]", pairs.join(" ")));
    }
    if event.kind != "use" && event.items.is_empty() && !event.request.is_empty() {
        let shown = &event.request[..event.request.floor_char_boundary(REQUEST_BYTES_SHOWN)];
        parts.push(format!("request={shown}{}", if shown == event.request { "" } else { "…" }));
    }
    printable(&parts.join(" "))
}

/// Runs `strongroom audit tail`: prints audit events in order up to the log's current end, or with
/// `--follow` until interrupted.
async fn tail_audit_events(args: TailArgs, session: &CommandSession) -> anyhow::Result<()> {
    let filter = args.filter.into_event_filter(HistoryFilterArgs::default());
    let (mut tail, end) = if args.follow {
        let tail = match args.from {
            Some(from) => session.client.tail_events(filter.clone(), from),
            None => session.client.tail_new_events(filter.clone()),
        };
        (tail, None)
    } else {
        let from = args.from.unwrap_or(0);
        let end = audit_size(session).await?;
        if from > end {
            eprintln!(
                "warning: the log has only {end} events. If it had more, the cluster was restored or \
                 rolled back: `strongroom audit list --all` says where"
            );
        }
        if from >= end {
            return Ok(());
        }
        (session.client.tail_events(filter.clone(), from), Some(end))
    };
    tokio::select! {
        done = print_tail(&mut tail, &filter, end, session.output) => done,
        interrupted = tokio::signal::ctrl_c() => interrupted.context("can't await signals"),
    }
}

/// Returns the largest audit log size that any reachable node reports. An acknowledged event may
/// not have reached the other nodes yet.
async fn audit_size(session: &CommandSession) -> anyhow::Result<u64> {
    let calls = session.client.nodes().iter().map(|node| node.status());
    let (mut size, mut failed) = (None, None);
    for response in
        with_spinner(session.output, "asking the nodes", futures::future::join_all(calls)).await
    {
        match response {
            Ok(status) => size = size.max(Some(status.audit_size)),
            Err(error) => failed = Some(error),
        }
    }
    match (size, failed) {
        (Some(size), _) => Ok(size),
        (None, Some(error)) => Err(error.into()),
        (None, None) => anyhow::bail!("no node is configured"),
    }
}

/// Prints each audit event from a stream as a line of text or JSON, until the sequence number `end`
/// if one is given.
async fn print_tail(
    tail: &mut EventTail,
    filter: &EventFilter,
    end: Option<u64>,
    output: Output,
) -> anyhow::Result<()> {
    let mut unconfirmed = UnconfirmedNames::default();
    let mut is_first = true;
    loop {
        let part = tail.next().await?;
        unconfirmed.add_page(filter, part.names.as_ref()).map_err(anyhow::Error::msg)?;
        // A stream without an end can't fail for such a name, because its event may still come.
        if std::mem::take(&mut is_first)
            && end.is_none()
            && let Some(names) = &part.names
        {
            for name in &names.unconfirmed {
                eprintln!("warning: the cluster can't confirm that {} exists", printable(name));
            }
        }
        warn_of_missing_events(part.lacks_events, &part.gaps);
        warn_of_unreadable_events(part.unreadable_events);
        for event in &part.events {
            if end.is_some_and(|end| event.sequence >= end) {
                break;
            }
            if output.is_json() {
                output.json_line(&JsonEvent::from(event))?;
            } else {
                output.print_wrapped(format_event_line(event))?;
            }
        }
        event_pages::report_progress(
            output,
            end.map_or(0, |end| end.saturating_sub(part.next_sequence)),
        );
        if end.is_some_and(|end| part.next_sequence >= end) {
            return unconfirmed.message().map_or(Ok(()), |message| Err(anyhow::anyhow!(message)));
        }
    }
}

/// Formats an audit event as one line for `strongroom audit tail`.
fn format_event_line(event: &Event) -> String {
    let text = format!(
        "{:>8} {} {:<32} {:<24} {} {} {}",
        event.sequence,
        time_text(event.committed_ms),
        event.operation,
        outcome_text(event),
        principal_text(event),
        event.key_id,
        detail_text(event),
    );
    printable(text.trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_chosen_by_another_caller_can_not_break_the_line() {
        let mut event = Event { principal_name: "ann\n9 forged".to_owned(), ..Event::default() };
        event.encryption_context.insert("k\u{1b}[2J".to_owned(), "v".to_owned());
        let text = format_event_line(&event);
        assert!(!text.contains('\u{1b}'), "{text}");
        assert_eq!(text.lines().count(), 1, "{text}");
    }

    #[test]
    fn a_refusal_is_shown_by_its_reason() {
        let refused = Event {
            outcome: "refused".to_owned(),
            reason: "KEY_DISABLED".to_owned(),
            ..Event::default()
        };
        assert_eq!(
            (outcome_text(&refused), outcome_tone(&refused)),
            ("KEY_DISABLED", CellTone::Bad)
        );
    }
}
