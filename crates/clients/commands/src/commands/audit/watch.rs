//! `strongroom audit watch`: detects a rewritten or rolled-back audit log, by requiring a proof
//! that each new checkpoint extends the last.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context as _;
use clap::Args;
use strongroom_audit::{Checkpoint, VerifierKey, verify_consistency};
use strongroom_client::proto::{GetCheckpointRequest, GetCheckpointResponse};
use strongroom_operations::Reason;

use super::proofs::{
    format_checkpoint_with_proof, parse_proof_hashes, read_normalised_text, read_verifier_key,
};
use crate::{
    commands::EXIT_SUCCESS,
    connect::CommandSession,
    files::{self, FilePrivacy, OverwritePolicy},
    output::{printable, shell_word},
    times::{span_seconds, unix_ms},
};

/// The exit code if the audit log is not proven to extend the one seen before.
const EXIT_LOG_CHANGED: u8 = 3;

#[derive(Args)]
#[command(after_help = "\
The command stores the last checkpoint, and requires a proof that each new checkpoint extends it.
If the proof fails, the command exits with code 3, keeps the state file, and saves the cluster's
response beside it. This also happens after a restore. Find the cause, then move the state file
away to start over.

Example:
  strongroom audit watch --state /var/lib/watch/checkpoint --public-key audit.pub \\
    --metrics-file /var/lib/prometheus/node-exporter/strongroom.prom")]
pub(crate) struct WatchArgs {
    /// File that stores the last verified checkpoint
    #[arg(long, value_name = "FILE")]
    state: PathBuf,
    /// File with the public key from `strongroom audit key` [default: the key of the first answer]
    #[arg(long, value_name = "FILE")]
    public_key: Option<PathBuf>,
    /// Interval between checks
    #[arg(long, value_name = "SPAN", default_value = "1m", value_parser = span_seconds)]
    every: u64,
    /// Check once, and fail if the cluster does not respond
    #[arg(long, conflicts_with = "every")]
    once: bool,
    /// Write metrics to this file, for the textfile collector of Prometheus's node exporter
    #[arg(long, value_name = "FILE")]
    metrics_file: Option<PathBuf>,
}

/// Reads the state file: the verifier key on the first line, then the last accepted checkpoint.
/// Returns `None` if the file does not exist.
fn read_state_file(path: &Path) -> anyhow::Result<Option<(VerifierKey, Checkpoint)>> {
    if !path.try_exists()? {
        return Ok(None);
    }
    let text = read_normalised_text(path)?;
    let read = text.split_once('\n').and_then(|(key, note)| {
        let key = key.parse().ok()?;
        Checkpoint::parse_verified(note, &key).ok().map(|checkpoint| (key, checkpoint))
    });
    read.map(Some).with_context(|| {
        format!("{} is not the state of this command, or is damaged", path.display())
    })
}

/// Verifies that a response is signed with the expected key and extends the `last` checkpoint.
/// Returns its key and its checkpoint.
fn verify_checkpoint_response(
    response: &GetCheckpointResponse,
    keys: [Option<&VerifierKey>; 2],
    last: Option<Checkpoint>,
) -> anyhow::Result<(VerifierKey, Checkpoint)> {
    let key: VerifierKey =
        response.verifier_key.parse().context("the cluster's key is not accepted")?;
    if let Some(expected) = keys.into_iter().flatten().find(|expected| **expected != key) {
        anyhow::bail!(
            "the log is now {key}, not {expected}: the cluster was restored, or is another one"
        );
    }
    let new = Checkpoint::parse_verified(&response.checkpoint, &key)
        .context("the checkpoint is not accepted")?;
    let Some(Checkpoint { size, root }) = last else { return Ok((key, new)) };
    anyhow::ensure!(new.size >= size, "the log had {size} events, and now has {}", new.size);
    let is_continued = verify_consistency(
        size,
        &root,
        new.size,
        &new.root,
        &parse_proof_hashes(&response.consistency_proof)?,
    );
    anyhow::ensure!(is_continued, "the log does not begin with the {size} events that it had");
    Ok((key, new))
}

/// Writes the state, metrics or conflict file of `strongroom audit watch`, replacing any existing
/// one.
fn replace_watch_file(path: &Path, text: &str) -> anyhow::Result<()> {
    files::write(path, text.as_bytes(), FilePrivacy::Usual, OverwritePolicy::Replace)
}

/// Writes the result of the last check of `strongroom audit watch` as Prometheus gauges, if
/// `--metrics-file` is given.
fn write_metrics_file(args: &WatchArgs, is_consistent: bool, size: u64) -> anyhow::Result<()> {
    let gauges = [
        (
            "consistent",
            "1 if the audit log continues what was seen before",
            u64::from(is_consistent),
        ),
        ("records", "Size of the last checkpoint that was accepted", size),
        ("last_timestamp_seconds", "When the cluster last answered, Unix time", unix_ms() / 1000),
    ];
    let gauge = |(name, help, value)| {
        let name = format!("strongroom_watch_{name}");
        format!("# HELP {name} {help}\n# TYPE {name} gauge\n{name} {value}\n")
    };
    args.metrics_file
        .iter()
        .try_for_each(|path| replace_watch_file(path, &gauges.map(gauge).concat()))
}

/// Runs `strongroom audit watch`: fetches checkpoints periodically, and exits if one is not proven
/// to extend the last.
pub(super) async fn run(args: &WatchArgs, session: &CommandSession) -> anyhow::Result<u8> {
    let given_key = args.public_key.as_deref().map(read_verifier_key).transpose()?;
    let mut last_accepted = read_state_file(&args.state)?;
    loop {
        let last = last_accepted.as_ref().map(|(_, checkpoint)| *checkpoint);
        let old_size = last.map_or(0, |last| last.size);
        let response = session.client.get_checkpoint(GetCheckpointRequest { old_size }).await;
        let verification = match &response {
            Ok(response) => Some(verify_checkpoint_response(
                response,
                [given_key.as_ref(), last_accepted.as_ref().map(|it| &it.0)],
                last,
            )),
            // These errors mean that the cluster can never provide the proof, so retrying is
            // pointless.
            Err(error)
                if matches!(
                    Reason::of(error.reason()),
                    Reason::AuditLogForked | Reason::EventsPruned
                ) =>
            {
                Some(Err(anyhow::anyhow!("{error}")))
            }
            Err(_) => None,
        };
        match (verification, response) {
            (Some(Ok((key, new))), Ok(response)) => {
                replace_watch_file(&args.state, &format!("{key}\n{}", response.checkpoint))?;
                write_metrics_file(args, true, new.size)?;
                match (last == Some(new) && !args.once, session.output.is_json()) {
                    (true, _) => {}
                    (false, true) => {
                        session.output.json_line(&serde_json::json!({ "size": new.size }))?
                    }
                    (false, false) => {
                        session.output.print_text(format!("The log has {} events.", new.size))?
                    }
                }
                last_accepted = Some((key, new));
            }
            (Some(Err(why)), response) => {
                eprintln!(
                    "error: the past is not proven to be the same: {}",
                    printable(&format!("{why:#}"))
                );
                eprintln!(
                    "next: find the cause; then move {} away to begin anew",
                    shell_word(&args.state)
                );
                let evidence = args.state.with_added_extension("conflict");
                response.iter().try_for_each(|response| {
                    replace_watch_file(&evidence, &format_checkpoint_with_proof(old_size, response))
                })?;
                return write_metrics_file(args, false, old_size).map(|()| EXIT_LOG_CHANGED);
            }
            (_, Err(error)) if args.once => return Err(error.into()),
            (_, response) => response
                .err()
                .iter()
                .for_each(|it| eprintln!("warning: {}", printable(&it.to_string()))),
        }
        if args.once {
            return Ok(EXIT_SUCCESS);
        }
        tokio::time::sleep(Duration::from_secs(args.every)).await;
    }
}
