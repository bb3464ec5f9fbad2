//! `strongroom audit key`, `checkpoint`, `proof` and `verify`: fetches and verifies signed
//! checkpoints and Merkle proofs of the audit log.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail, ensure};
use clap::{ArgGroup, Args};
use data_encoding::{BASE64, HEXLOWER};
use serde_json::json;
use strongroom_audit::{
    AuditLeaf, AuditReceipt, Checkpoint, DestructionCertificate, Hash, VerifierKey,
    segment::ArchivedRecord, verify_consistency,
};
use strongroom_base::UnixMillis;
use strongroom_client::proto::{
    EventFilter, GetCheckpointRequest, GetCheckpointResponse, GetEventProofRequest,
    ListEventsRequest,
};
use strongroom_files::read;
use strongroom_storage_targets::{AuditArchiveError, AuditLogArchive, StorageLocation};

use crate::{
    commands::{
        EXIT_SUCCESS,
        backup::location::{BackupLocationArg, StoreArgs},
    },
    connect::CommandSession,
    environment::Environment,
    event_pages,
    output::{Output, printable, write_all},
    progress::with_spinner,
    times::time_text,
};

/// The maximum size of an audit checkpoint, receipt or verifier key file.
const PROOF_FILE_BYTES_MAX: usize = 256 * 1024;

#[derive(Args)]
pub(crate) struct CheckpointArgs {
    /// File with an earlier checkpoint; adds a proof that the log extends it
    #[arg(long, value_name = "FILE")]
    since: Option<PathBuf>,
}

#[derive(Args)]
#[command(group(ArgGroup::new("event").required(true)))]
pub(crate) struct ProofArgs {
    /// Id of the request, as returned to the caller; if it was retried, the last attempt is used
    #[arg(long, value_name = "ID", group = "event")]
    request_id: Option<String>,
    /// The sequence number of the event
    #[arg(long, value_name = "N", group = "event")]
    sequence: Option<u64>,
}

#[derive(Args)]
#[command(after_help = "\
Examples:
  strongroom audit verify --public-key audit.pub receipt.txt
  strongroom audit verify --public-key audit.pub monday.txt tuesday.txt
  strongroom audit verify --public-key audit.pub s3://audit/strongroom")]
pub(crate) struct VerifyArgs {
    /// File with the public key from `strongroom audit key`
    #[arg(long, value_name = "FILE")]
    public_key: PathBuf,
    /// A receipt, a certificate of destruction, a checkpoint, or an archive: a directory or s3://BUCKET/PREFIX
    #[arg(value_name = "WHAT")]
    what: OsString,
    /// A later checkpoint, from `strongroom audit checkpoint --since WHAT`
    #[arg(value_name = "LATER")]
    later: Option<PathBuf>,
    #[command(flatten)]
    store: StoreArgs,
}

/// Reads a checkpoint, receipt or key file, and normalises the line endings and trailing whitespace
/// that Windows or a mail program may have added.
pub(super) fn read_normalised_text(path: &Path) -> anyhow::Result<String> {
    let text = read::text(path, PROOF_FILE_BYTES_MAX)
        .with_context(|| format!("can't read {}", path.display()))?;
    Ok(text.trim().lines().flat_map(|line| [line.trim_end(), "\n"]).collect())
}

/// Reads the public key that verifies the audit log's checkpoints, from a file that
/// `strongroom audit key` wrote.
pub(super) fn read_verifier_key(path: &Path) -> anyhow::Result<VerifierKey> {
    let key = read_normalised_text(path)?.trim().parse().ok();
    key.with_context(|| {
        format!("{} does not have a key as `strongroom audit key` prints it", path.display())
    })
}

/// Converts the hashes of a Merkle proof from a node, and fails if one has the wrong length.
pub(super) fn parse_proof_hashes(hashes: &[Vec<u8>]) -> anyhow::Result<Vec<Hash>> {
    hashes
        .iter()
        .map(|hash| hash[..].try_into().context("the node sent a malformed proof"))
        .collect()
}

/// Formats a checkpoint with its consistency proof from the tree size `old`, as a witness receives
/// them (`c2sp.org/tlog-witness`).
pub(super) fn format_checkpoint_with_proof(old: u64, response: &GetCheckpointResponse) -> String {
    let path: String =
        response.consistency_proof.iter().map(|hash| BASE64.encode(hash) + "\n").collect();
    format!("old {old}\n{path}\n{}", response.checkpoint)
}

/// Splits a checkpoint file into its consistency proof (the old tree size and the hashes), if it
/// has one, and the signed checkpoint.
fn split_proof_and_checkpoint(text: &str) -> (Option<(u64, Vec<Hash>)>, &str) {
    let read = || {
        let (head, note) = text.strip_prefix("old ")?.split_once("\n\n")?;
        let mut lines = head.lines();
        let old = lines.next()?.parse().ok()?;
        let path = lines.map(|line| BASE64.decode(line.as_bytes()).ok()?.try_into().ok());
        Some((Some((old, path.collect::<Option<_>>()?)), note))
    };
    read().unwrap_or((None, text))
}

/// Fetches a signed checkpoint of the audit log, with a consistency proof from the size `old_size`.
async fn fetch_checkpoint(
    session: &CommandSession,
    old_size: u64,
) -> anyhow::Result<GetCheckpointResponse> {
    let call = session.client.get_checkpoint(GetCheckpointRequest { old_size });
    Ok(with_spinner(session.output, "asking for a checkpoint", call).await?)
}

/// Prints an audit key, checkpoint or receipt as it is, or as a JSON object with the single field
/// `name`.
fn print_text_or_json(output: Output, name: &str, text: &str) -> anyhow::Result<()> {
    if output.is_json() { output.json(&json!({ name: text })) } else { write_all(text.as_bytes()) }
}

/// Runs `strongroom audit key`: prints the public key that verifies the audit log's checkpoints.
pub(super) async fn print_verifier_key(session: &CommandSession) -> anyhow::Result<()> {
    print_text_or_json(
        session.output,
        "verifier_key",
        &(fetch_checkpoint(session, 0).await?.verifier_key + "\n"),
    )
}

/// Runs `strongroom audit checkpoint`: prints a signed checkpoint, with a proof that it extends the
/// one in `--since`.
pub(super) async fn print_checkpoint(
    args: &CheckpointArgs,
    session: &CommandSession,
) -> anyhow::Result<()> {
    let Some(path) = &args.since else {
        return print_text_or_json(
            session.output,
            "checkpoint",
            &fetch_checkpoint(session, 0).await?.checkpoint,
        );
    };
    let old = split_proof_and_checkpoint(&read_normalised_text(path)?)
        .1
        .lines()
        .nth(1)
        .and_then(|size| size.parse().ok());
    let old = old.with_context(|| format!("{} is no checkpoint", path.display()))?;
    print_text_or_json(
        session.output,
        "checkpoint",
        &format_checkpoint_with_proof(old, &fetch_checkpoint(session, old).await?),
    )
}

/// Runs `strongroom audit proof`: prints a receipt that proves that one event is in the audit log.
pub(super) async fn print_event_receipt(
    args: ProofArgs,
    session: &CommandSession,
) -> anyhow::Result<()> {
    let sequence = match args.sequence {
        Some(sequence) => sequence,
        None => find_sequence_by_request_id(session, args.request_id.unwrap_or_default()).await?,
    };
    let call = session.client.get_event_proof(GetEventProofRequest { sequence, tree_size: 0 });
    let proof = with_spinner(session.output, "asking for the proof", call).await?;
    ensure!(!proof.checkpoint.is_empty(), "the node signs no checkpoint: see `strongroom status`");
    let record = ArchivedRecord {
        sequence,
        committed_at: UnixMillis(proof.committed_ms),
        leaf: proof.record,
        body: Vec::new(),
    };
    let (entry, path) = (record.tree_entry(), parse_proof_hashes(&proof.audit_path)?);
    print_text_or_json(
        session.output,
        "receipt",
        &AuditReceipt { entry, sequence, path, checkpoint: proof.checkpoint }.to_text(),
    )
}

/// Searches the audit log for the newest event with this request id, and returns its sequence
/// number.
async fn find_sequence_by_request_id(
    session: &CommandSession,
    request_id: String,
) -> anyhow::Result<u64> {
    let filter = EventFilter { request_id, ..EventFilter::default() };
    let mut request =
        ListEventsRequest { filter: Some(filter.clone()), limit: 1, ..<_>::default() };
    loop {
        let page = with_spinner(
            session.output,
            "searching",
            event_pages::fetch_page(session, request.clone()),
        )
        .await?;
        super::warn_of_gaps(&page);
        if let Some(event) = page.events.first() {
            return Ok(event.sequence);
        }
        ensure!(!page.next_page_token.is_empty(), "no event has this request id");
        request.page_token = page.next_page_token;
    }
}

/// Runs `strongroom audit verify`: checks a receipt, checkpoints or a whole audit archive against
/// the public key.
pub(crate) async fn verify(
    args: &VerifyArgs,
    environment: &Environment,
    output: Output,
) -> anyhow::Result<u8> {
    let key = read_verifier_key(&args.public_key)?;
    let (json, message) =
        match (BackupLocationArg::resolve(&args.what, &args.store, environment)?, &args.later) {
            (BackupLocationArg::File(path), later) => verify_files(&key, &path, later.as_deref())?,
            (BackupLocationArg::Archive { archive, .. }, None) => {
                with_spinner(output, "reading the archive", verify_audit_archive(key, &archive))
                    .await?
            }
            (BackupLocationArg::Archive { .. }, Some(_)) => {
                bail!("give its file `checkpoint`, not the whole archive")
            }
        };
    if output.is_json() { output.json(&json) } else { output.print_text(message) }
        .map(|()| EXIT_SUCCESS)
}

/// The result of a successful `audit verify`: JSON for scripts, and text for people.
type VerificationOutput = (serde_json::Value, String);

/// Describes a verified certificate of destruction.
fn certificate_output(certificate: &DestructionCertificate) -> VerificationOutput {
    let json = json!({
        "key_id": certificate.key.to_string(),
        "key_version": certificate.material.map(|(version, _)| version.0),
        "key_material_id_prefix": certificate.material.map(|(_, id)| HEXLOWER.encode(&id)),
        "deleted_ms": certificate.deletion.committed_at.0,
        "destroyed_ms": certificate.destruction.committed_at.0,
        "checked_location": certificate.checked_location,
        "unchecked_copies": {
            "manual_backups": certificate.manual_backups,
            "earlier_locations": certificate.earlier_locations,
            "other_regions": certificate.other_regions,
            "uncounted_copies": certificate.has_uncounted_copies,
        },
    });
    let statement = certificate.statement();
    (json, format!("The certificate is valid. Its receipts prove:\n\n{}", statement.trim_end()))
}

/// Verifies a certificate, a receipt or a checkpoint. With `later`, also verifies that the later checkpoint
/// extends the first.
fn verify_files(
    key: &VerifierKey,
    path: &Path,
    later: Option<&Path>,
) -> anyhow::Result<VerificationOutput> {
    let (first, refused) =
        (read_normalised_text(path)?, |path: &Path| format!("{} is not accepted", path.display()));
    if DestructionCertificate::has_title(&first) {
        ensure!(later.is_none(), "give one certificate at a time");
        let certificate = DestructionCertificate::parse_verified(&first, key);
        return Ok(certificate_output(&certificate.with_context(|| refused(path))?));
    }
    if AuditReceipt::has_receipt_header(&first) && later.is_none() {
        let (receipt, tree) =
            AuditReceipt::parse_verified(&first, key).with_context(|| refused(path))?;
        let record = ArchivedRecord::from_entry(&receipt.entry).context("it has no event")?;
        let leaf = AuditLeaf::decode(&record.leaf).context("its event is from a newer program")?;
        let outcome = leaf.outcome.reason().map_or("success", |reason| reason.text());
        let [key_id, principal] =
            [leaf.key.map(|it| it.to_string()), leaf.principal.map(|it| it.to_string())];
        let message = format!(
            "Event {} is in the log of {} events: {} at {}, {outcome}, key {}, principal {}",
            receipt.sequence,
            tree.size,
            leaf.operation,
            time_text(record.committed_at.0),
            key_id.as_deref().unwrap_or("-"),
            principal.as_deref().unwrap_or("-")
        );
        let json = json!({ "sequence": receipt.sequence, "size": tree.size, "operation": leaf.operation.name(),
            "committed_ms": record.committed_at.0, "outcome": outcome, "key_id": key_id, "principal_id": principal });
        return Ok((json, message));
    }
    let old = Checkpoint::parse_verified(split_proof_and_checkpoint(&first).1, key)
        .with_context(|| refused(path))?;
    let Some(later) = later else {
        return Ok((
            json!({ "size": old.size }),
            format!("It is a checkpoint of {} events.", old.size),
        ));
    };
    let second = read_normalised_text(later)?;
    let (proof, note) = split_proof_and_checkpoint(&second);
    let new = Checkpoint::parse_verified(note, key).with_context(|| refused(later))?;
    ensure!(old.size <= new.size, "the later checkpoint lacks the events from {} on", new.size);
    let proof = proof.filter(|(size, _)| *size == old.size).map(|(_, proof)| proof);
    let proof = proof.or((old.size == new.size).then(Vec::new)).with_context(|| {
        format!(
            "{} has no proof for the first one: get it with `strongroom audit checkpoint --since`",
            later.display()
        )
    })?;
    ensure!(
        verify_consistency(old.size, &old.root, new.size, &new.root, &proof),
        "the later log does not continue the first: one of its first {} events differs",
        old.size
    );
    let message = format!("The log of {} events continues that of {}.", new.size, old.size);
    Ok((json!({ "old_size": old.size, "size": new.size }), message))
}

/// Verifies all events in an audit archive against its signed checkpoint, and reports any gaps.
async fn verify_audit_archive(
    key: VerifierKey,
    archive: &StorageLocation,
) -> anyhow::Result<VerificationOutput> {
    // The location is either the cluster's archive destination, or the folder of one log within it.
    let folder = key.name.rsplit('/').next().unwrap_or_default().to_owned();
    let mut log = AuditLogArchive::new(archive, None, key.clone());
    if matches!(log.checkpoint().await, Err(AuditArchiveError::Missing { .. })) {
        log = AuditLogArchive::new(archive, Some(&folder), key);
    }
    let verified =
        log.verify(|_| ()).await.map_err(|error| anyhow::anyhow!(printable(&error.to_string())))?;
    let gaps: Vec<_> = verified.gaps.iter().map(|gap| [gap.start, gap.end - 1]).collect();
    let line = |[first, last]: &[u64; 2]| {
        format!(
            "\nIt never had the events {first} to {last}: they were discarded, or are from before a restore."
        )
    };
    let (events, size) = (verified.events, verified.checkpoint.size);
    let message =
        format!("The archive is whole: {events} events, up to number {}.", size.saturating_sub(1));
    let message = message + &gaps.iter().map(line).collect::<String>();
    Ok((json!({ "events": events, "size": size, "gaps": gaps }), message))
}
