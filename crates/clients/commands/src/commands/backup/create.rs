//! `strongroom backup create`: streams a backup from a node to a file, a directory or an object
//! store.

use std::{ffi::OsString, path::Path};

use anyhow::{Context as _, bail};
use clap::Args;
use futures::stream;
use strongroom_backup_format::REPLACED_SECRETS_WARNING;
use strongroom_client::{BackupStream, Error, proto::ConfirmBackupRequest, reason};
use strongroom_files::is_standard_output;
use strongroom_storage_targets::{BackupStreamVerifier, StorageLocation, VerifiedBackup, name};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};

use super::{
    location::{BackupLocationArg, StoreArgs},
    print_backup_summary,
};
use crate::{
    connect::CommandSession,
    environment::Environment,
    files::{self, FilePrivacy},
    output::Output,
    progress::{TransferProgress, with_spinner},
    times,
};

#[derive(Args)]
#[command(after_help = "\
The first node that responds streams its state. With an operator certificate (--cert, --key),
that node may be sealed. Every secret in a backup is encrypted. To open a backup, you need the
shares that were current when it was created, so keep those shares, too.

In a directory or an object store, the backup gets a name with a timestamp, unless DEST ends with
.srb. It is read back before the command succeeds, and never replaces another backup there.

A backup still contains keys and other data that you delete later, so deleted keys can be
restored from it. The certificate of a key's destruction counts such backups.

Examples:
  strongroom backup create /backup
  strongroom backup create s3://backups/strongroom --endpoint https://minio.example:9000
  strongroom backup create - | ssh archive 'cat > strongroom-$(date +%s).srb'")]
pub(crate) struct CreateArgs {
    /// File or directory, or s3://BUCKET/PREFIX; - is standard output
    #[arg(value_name = "DEST")]
    to: OsString,
    /// Replace an existing file
    #[arg(long)]
    force: bool,
    /// Back up one node's data even if there is no quorum. The newest changes may be missing. Needs
    /// an operator certificate
    #[arg(long)]
    allow_incomplete: bool,
    #[command(flatten)]
    store: StoreArgs,
}

/// Runs `strongroom backup create`: streams a backup from a node to a file, a directory or an
/// object store.
pub(super) async fn create_backup(
    args: &CreateArgs,
    session: &CommandSession,
    environment: &Environment,
) -> anyhow::Result<()> {
    match BackupLocationArg::resolve(&args.to, &args.store, environment)? {
        BackupLocationArg::File(path) => write_backup_to_file(&path, args, session).await,
        BackupLocationArg::Archive { .. } if args.force => {
            bail!("--force replaces files that you name. Here, nothing is replaced")
        }
        BackupLocationArg::Archive { archive, name, folder } => {
            let name = name.map_or_else(new_backup_name, Ok)?;
            let stream = open_backup_stream(session, args.allow_incomplete).await?;
            let summary = write_backup_to_location(&archive, &name, stream, session).await?;
            confirm_stored(session, &summary).await;
            print_backup_summary(session.output, &summary, Some(&format!("{folder}/{name}")))
        }
    }
}

/// Generates the file name of a manual backup, from the current time and a random part.
fn new_backup_name() -> anyhow::Result<String> {
    let mut random = [0; 4];
    getrandom::fill(&mut random).context("the system gives no random bytes")?;
    Ok(name::new_backup_name(name::MANUAL_PREFIX, times::unix_ms(), random))
}

/// Requests a backup stream from each node in turn, because every member has the whole state. If no
/// node can confirm that its state is complete and `allow_incomplete` is set, takes what the first
/// responding node has.
pub(super) async fn open_backup_stream(
    session: &CommandSession,
    allow_incomplete: bool,
) -> anyhow::Result<BackupStream> {
    let request = async {
        let mut refusal = None;
        for node in session.client.responsive_first().await? {
            match node.create_backup().await {
                Ok(stream) => return Ok(stream),
                Err(error) => refusal = refusal.or(Some(error)),
            }
        }
        for node in session.client.nodes().iter().filter(|_| allow_incomplete) {
            match node.create_incomplete_backup().await {
                Ok(stream) => {
                    eprintln!(
                        "warning: no majority is running. This is what {} has; the newest changes can \
                         be missing",
                        node.address()
                    );
                    return Ok(stream);
                }
                Err(error) => refusal = Some(error),
            }
        }
        Err(refusal.expect("a client has at least one node"))
    };
    with_spinner(session.output, "asking for a backup", request).await.map_err(|error| {
        let no_majority = error.reason() == reason::NO_QUORUM && !allow_incomplete;
        let error = anyhow::Error::from(error);
        if no_majority {
            return error.context(
                "no node can be sure to have everything. To save what one has, add \
                 --allow-incomplete, with an operator's certificate",
            );
        }
        error
    })
}

/// Streams a backup into a directory or object store, and reads it back to verify it.
async fn write_backup_to_location(
    archive: &StorageLocation,
    name: &str,
    stream: BackupStream,
    session: &CommandSession,
) -> anyhow::Result<VerifiedBackup> {
    let transfer = TransferProgress::new(session.output, "backing up", None);
    let pieces = stream::try_unfold(stream, |mut stream| async {
        let piece = stream.next().await?;
        if let Some(piece) = &piece {
            transfer.advance(piece.len() as u64);
        }
        Ok::<_, Error>(piece.map(|piece| (piece, stream)))
    });
    let written = archive.put_backup(name, pieces).await;
    transfer.finish();
    let written = written.context("no backup was written")?;
    let transfer = TransferProgress::new(session.output, "reading it back", Some(written.bytes()));
    let confirmed = written.confirm(|bytes| transfer.advance(bytes)).await;
    transfer.finish();
    confirmed.context("there may be no good backup")
}

/// Streams a backup to a file or standard output, verifies it on the way, and tells the cluster
/// that it is stored.
async fn write_backup_to_file(
    path: &Path,
    args: &CreateArgs,
    session: &CommandSession,
) -> anyhow::Result<()> {
    let output = session.output;
    let mut target = files::open_target(path, FilePrivacy::Owner, args.force.into())?;
    if target.is_terminal() {
        bail!("a backup is binary, which a terminal can't show: name a file, or use a pipe");
    }
    let standard = is_standard_output(path);
    let writer: Box<dyn AsyncWrite + Unpin> = if standard {
        Box::new(tokio::io::stdout())
    } else {
        Box::new(tokio::fs::File::from_std(target.writer()?))
    };
    let summary =
        copy_and_verify(open_backup_stream(session, args.allow_incomplete).await?, writer, output)
            .await?;
    if standard {
        confirm_stored(session, &summary).await;
        return Ok(());
    }
    let kept = tokio::task::spawn_blocking(move || target.persist()).await;
    kept.context("writing was aborted")??;
    confirm_stored(session, &summary).await;
    print_backup_summary(output, &summary, None)
}

/// Reports to the cluster that the backup is stored. If no node can record this, the cluster's
/// warning about a missing backup remains.
async fn confirm_stored(session: &CommandSession, summary: &VerifiedBackup) {
    let header = &summary.preamble.header;
    if let Some(unerased) = &header.unerased {
        eprintln!("warning: the node could not erase in time for this backup, so {unerased}");
    }
    if header.has_replaced_secrets {
        eprintln!("warning: keep this backup for now, but {REPLACED_SECRETS_WARNING}");
    }
    let request = ConfirmBackupRequest {
        seal_epoch: header.seal_epoch,
        history_id: header.history.clone(),
        index: header.index,
    };
    for node in session.client.nodes() {
        if node.confirm_stored_backup(request.clone()).await.is_ok() {
            return;
        }
    }
}

/// Copies the backup stream to `writer`, verifying it on the way.
async fn copy_and_verify(
    mut stream: BackupStream,
    mut writer: Box<dyn AsyncWrite + Unpin>,
    output: Output,
) -> anyhow::Result<VerifiedBackup> {
    let (mut check, transfer) =
        (BackupStreamVerifier::default(), TransferProgress::new(output, "backing up", None));
    while let Some(bytes) = stream.next().await? {
        check.update(&bytes).context("the node sent a damaged backup")?;
        writer.write_all(&bytes).await.context("can't write the backup")?;
        transfer.advance(bytes.len() as u64);
    }
    transfer.finish();
    let summary = check.finish().context("the node sent an incomplete backup")?;
    writer.flush().await.context("can't write the backup")?;
    Ok(summary)
}
