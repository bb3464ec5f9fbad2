//! `strongroom backup restore`: forms a new cluster from a backup, or from a backup location and
//! its log.

use std::{
    ffi::OsString,
    fs::File,
    io::{self, Read, Seek as _, SeekFrom},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use futures::TryStreamExt as _;
use serde::Serialize;
use strongroom_client::{
    limits::RESTORE_BYTES_MAX,
    proto::{ReplayAction, ReplayStep, RestoredCluster},
};
use strongroom_restore_plan::{
    BackupCatalog, BackupFeeder, Replayer as _, more_in_location_warning, replay_to_restore_point,
};
use strongroom_storage_targets::{BackupStreamVerifier, StorageLocation};

use super::{
    location::{BackupLocationArg, StoreArgs, parent_directory_location},
    point_args::RestorePointArgs,
    preview::{self, AcceptedLosses},
    upload::RestoreUpload,
    verify::{verify_archived, verify_file},
};
use crate::{
    connect::CommandSession,
    environment::Environment,
    files,
    output::Output,
    progress::{TransferProgress, with_spinner},
};

#[derive(Args)]
#[command(after_help = "\
This needs an operator certificate (--cert, --key) with the backup's cluster id. All nodes in
`cluster.members` must be running with empty data directories; the old cluster may have had a
different number of nodes. Afterwards the nodes are sealed: unseal them with the shares that were
current when the backup was created.

Make sure that no node of the old cluster is still running: it would continue as a separate
cluster.

Given a backup location, the command restores the newest backup and replays the log that follows
it. Given a file, it restores only that file. If the location has several branches, the command
shows what each one lacks, and you choose one with --branch.

Examples:
  strongroom --profile operator backup restore s3://backups/strongroom
  strongroom --profile operator backup restore /mnt/backup --until 2026-11-23T18:00:00Z
  strongroom --profile operator backup restore s3://backups/strongroom/NAME.srb")]
pub(crate) struct RestoreArgs {
    /// A backup location (a directory or s3://BUCKET/PREFIX), or one backup (a file, a pipe or
    /// s3://BUCKET/PREFIX/NAME); - is standard input
    #[arg(value_name = "BACKUP")]
    file: OsString,
    #[command(flatten)]
    point: RestorePointArgs,
    /// Restore from the available files if some are missing or damaged, or can't be listed
    #[arg(long)]
    allow_incomplete: bool,
    /// With --until: discard later changes without asking
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    store: StoreArgs,
}

/// A single backup to restore, which is read in chunks.
enum BackupSource {
    File(PathBuf),
    Archived(StorageLocation, String),
    /// A pipe, which can be read only once, so the backup is verified while it is sent.
    Pipe(Box<PipedBackup>),
}

/// A backup that is restored from a pipe or standard input, and so can be read only once.
struct PipedBackup {
    /// The pipe or standard input from which the backup is read.
    reader: Box<dyn Read>,
    /// The running verification, or `None` once the end of the backup was read.
    check: Option<BackupStreamVerifier>,
    /// The last chunk, which the node may request again. It starts at the offset
    /// `last_chunk_offset`.
    last_chunk: Vec<u8>,
    /// The offset in the backup at which `last_chunk` starts.
    last_chunk_offset: u64,
}

impl PipedBackup {
    /// Opens a pipe, or standard input for `-`, to read a backup from.
    fn open(path: &Path) -> anyhow::Result<Self> {
        let reader: Box<dyn Read> = if path == Path::new("-") {
            Box::new(io::stdin())
        } else {
            Box::new(files::open(path)?)
        };
        Ok(Self {
            reader,
            check: Some(BackupStreamVerifier::default()),
            last_chunk: Vec::new(),
            last_chunk_offset: 0,
        })
    }

    /// Returns the chunk at the offset `from`, verifying it on the way. It must be the next chunk,
    /// or the last one again.
    fn read_chunk(&mut self, from: u64) -> anyhow::Result<Vec<u8>> {
        if from == self.last_chunk_offset + self.last_chunk.len() as u64 {
            (self.last_chunk_offset, self.last_chunk) = (from, Vec::new());
            if let Some(mut check) = self.check.take() {
                let mut next = self.reader.by_ref().take(RESTORE_BYTES_MAX as u64);
                next.read_to_end(&mut self.last_chunk).context("can't read the backup")?;
                check.update(&self.last_chunk)?;
                if self.last_chunk.len() < RESTORE_BYTES_MAX {
                    check.finish()?;
                } else {
                    self.check = Some(check);
                }
            }
        }
        ensure!(
            from == self.last_chunk_offset,
            "the node asks for earlier bytes again: start the restore again"
        );
        Ok(self.last_chunk.clone())
    }
}

impl BackupSource {
    /// Reads the bytes for one request to the node, starting at the offset `from`.
    async fn read_chunk(&mut self, from: u64) -> anyhow::Result<Vec<u8>> {
        let mut piece = Vec::new();
        match self {
            Self::Pipe(pipe) => return pipe.read_chunk(from),
            Self::File(path) => {
                let shown = || format!("can't read {}", path.display());
                let mut file = File::open(&*path).with_context(shown)?;
                file.seek(SeekFrom::Start(from)).with_context(shown)?;
                let mut file = file.take(RESTORE_BYTES_MAX as u64);
                file.read_to_end(&mut piece).with_context(shown)?;
            }
            Self::Archived(archive, name) => {
                let bytes = archive.read(name, from, Some(RESTORE_BYTES_MAX as u64)).await?;
                let add = |mut piece: Vec<u8>, bytes: bytes::Bytes| async move {
                    piece.extend_from_slice(&bytes);
                    Ok(piece)
                };
                piece = bytes.try_fold(piece, add).await?;
            }
        }
        Ok(piece)
    }
}

/// Runs `strongroom backup restore`: forms a new cluster from one backup file, or from a backup
/// location and its log.
pub(super) async fn restore_cluster(
    args: &RestoreArgs,
    session: &CommandSession,
    environment: &Environment,
) -> anyhow::Result<()> {
    if session.settings.identity.is_none() {
        bail!(
            "a restore needs an operator certificate: give --profile operator, or --cert and --key"
        );
    }
    let restored = match BackupLocationArg::resolve(&args.file, &args.store, environment)? {
        BackupLocationArg::Archive { archive, name: None, .. } => {
            restore_from_location(&archive, args, session).await?
        }
        BackupLocationArg::Archive { archive, name: Some(name), .. } => {
            restore_from_file(BackupSource::Archived(archive, name), args, session).await?
        }
        BackupLocationArg::File(path) if path != Path::new("-") && path.is_file() => {
            restore_from_file(BackupSource::File(path), args, session).await?
        }
        BackupLocationArg::File(path) => {
            restore_from_file(
                BackupSource::Pipe(Box::new(PipedBackup::open(&path)?)),
                args,
                session,
            )
            .await?
        }
    };
    print_restored_cluster(session.output, &restored)?;
    eprintln!(
        "\nEvery node is sealed. Any {} of the {} shares of seal epoch {} unseal it.\n\
         Next: strongroom unseal\n\
         Then repeat later revocations, and schedule backups again: see docs/operations/disaster-recovery.md",
        restored.threshold, restored.shares, restored.seal_epoch
    );
    Ok(())
}

/// Replays a location's newest backup and its log on a node, has the user confirm any loss, and
/// forms the cluster.
async fn restore_from_location(
    location: &StorageLocation,
    args: &RestoreArgs,
    session: &CommandSession,
) -> anyhow::Result<RestoredCluster> {
    let output = session.output;
    let catalog =
        with_spinner(output, "reading the backups", BackupCatalog::read(location)).await?;
    let mut upload = RestoreUpload::new(session, args.point.allow_unsigned).await?;
    // Find out before any file is replayed whether the node can restore at all.
    upload.begin().await?;
    let mut feeder = BackupFeeder {
        location,
        catalog: &catalog,
        replayer: upload,
        allow_unsigned: args.point.allow_unsigned,
        observer: &output,
    };
    let replayed =
        replay_to_restore_point(&mut feeder, args.point.branch.as_deref(), args.point.until)
            .await
            .context("no cluster was formed")?;
    let mut upload = feeder.replayer;
    let accepted = AcceptedLosses { incomplete: args.allow_incomplete, until: args.yes };
    preview::confirm_restore_point(&replayed, &catalog, &args.point, accepted, "Restore?")
        .context("no cluster was formed")?;
    let form = ReplayStep { action: ReplayAction::Form.into(), ..ReplayStep::default() };
    loop {
        let response = with_spinner(
            output,
            "forming the cluster",
            upload.send(Vec::new(), Some(form.clone())),
        )
        .await;
        if let Some(restored) = response.context("no cluster was formed")?.restored {
            return Ok(restored);
        }
    }
}

/// Forms a cluster from a single backup, without replaying any log.
async fn restore_from_file(
    mut source: BackupSource,
    args: &RestoreArgs,
    session: &CommandSession,
) -> anyhow::Result<RestoredCluster> {
    ensure!(
        args.point.until.is_none() && args.point.branch.is_none() && !args.allow_incomplete,
        "a file is restored alone: for --until, --branch or --allow-incomplete, name its directory or prefix"
    );
    let summary = match &source {
        BackupSource::File(path) => Some(verify_file(path, session.output)?),
        BackupSource::Archived(archive, name) => {
            Some(verify_archived(archive, name, session.output).await?)
        }
        BackupSource::Pipe(_) => None,
    };
    let more = match (&source, &summary) {
        (BackupSource::File(path), Some(it)) => {
            more_in_location_warning(&parent_directory_location(path), &it.preamble.header).await
        }
        (BackupSource::Archived(archive, _), Some(it)) => {
            more_in_location_warning(archive, &it.preamble.header).await
        }
        _ => None,
    };
    more.iter().for_each(|more| preview::print_warning(more));
    let length = summary.as_ref().map(|summary| summary.bytes);
    if summary.is_some_and(|it| it.preamble.signature.is_empty()) && !args.point.allow_unsigned {
        bail!(
            "the backup has no signature, because a sealed node created it. If you trust the \
             location where it was kept, use --allow-unsigned"
        );
    }
    let mut upload = RestoreUpload::new(session, args.point.allow_unsigned).await?;
    let transfer = TransferProgress::new(session.output, "restoring", length);
    let restored = send_backup_to_node(&mut source, length, &mut upload, &transfer).await;
    transfer.finish();
    restored.context("no cluster was formed")
}

/// Sends the backup to the node in chunks, until the cluster is formed.
async fn send_backup_to_node(
    source: &mut BackupSource,
    length: Option<u64>,
    upload: &mut RestoreUpload,
    transfer: &TransferProgress,
) -> anyhow::Result<RestoredCluster> {
    loop {
        let offset = upload.offset;
        // An object store can't return a range beyond the end of the object.
        let has_more = length.is_none_or(|length| offset < length);
        let data = if has_more { source.read_chunk(offset).await? } else { Vec::new() };
        if let Some(restored) = upload.send(data, None).await?.restored {
            return Ok(restored);
        }
        transfer.advance(upload.offset.saturating_sub(offset));
    }
}

/// Prints the ids, log index and audit log size of the cluster that a restore has formed, as text
/// or JSON.
fn print_restored_cluster(output: Output, restored: &RestoredCluster) -> anyhow::Result<()> {
    /// The JSON output of `strongroom backup restore`.
    #[derive(Serialize)]
    struct RestoredClusterView<'a> {
        cluster_id: &'a str,
        /// The id of the cluster history that begins with this restore.
        history_id: &'a str,
        /// The generation of the root key whose shares unseal the restored cluster.
        seal_epoch: u64,
        /// The total number of unseal shares of the restored cluster.
        shares: u32,
        /// The number of shares that are needed to unseal a restored node.
        threshold: u32,
        /// The log index up to which the cluster was restored.
        index: u64,
        /// The number of records in the restored audit log.
        audit_size: u64,
    }
    let RestoredCluster { cluster_id, history_id, seal_epoch, .. } = restored;
    let &RestoredCluster { shares, threshold, index, audit_size, .. } = restored;
    if output.is_json() {
        let seal_epoch = *seal_epoch;
        return output.json(&RestoredClusterView {
            cluster_id,
            history_id,
            seal_epoch,
            shares,
            threshold,
            index,
            audit_size,
        });
    }
    output.print_text(format!("cluster id:     {cluster_id}"))?;
    output.print_text(format!("history id:     {history_id}"))?;
    output.print_text(format!("log index:      {index}"))?;
    output.print_text(format!("audit records:  {audit_size}"))
}
