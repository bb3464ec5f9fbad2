//! `strongroom backup verify`, and the verification of single backups for other commands.

use std::{
    ffi::OsString,
    fs::File,
    io::{self, Read, Seek as _, Write as _},
    path::Path,
};

use anyhow::Context as _;
use clap::Args;
use futures::TryStreamExt as _;
use strongroom_client::limits::RESTORE_BYTES_MAX;
use strongroom_storage_targets::{BackupStreamVerifier, StorageLocation, VerifiedBackup};

use super::{
    location::{BackupLocationArg, StoreArgs},
    show_summary_with_share_check,
};
use crate::{
    commands::{EXIT_SUCCESS, ServerCommand},
    environment::Environment,
    output::Output,
    progress::TransferProgress,
    shares::ShareInputArgs,
};

#[derive(Args)]
#[command(after_help = "\
If you give shares, the command also proves that they open the backup. That rebuilds the root key
in this process, so use a machine that you trust as much as a node.")]
pub(crate) struct VerifyArgs {
    /// A backup location (a directory or s3://BUCKET/PREFIX), or one backup (a file or
    /// s3://BUCKET/PREFIX/NAME); - is standard input
    #[arg(value_name = "BACKUP")]
    file: OsString,
    #[command(flatten)]
    store: StoreArgs,
    #[command(flatten)]
    shares: ShareInputArgs,
}

/// Verifies one backup or a whole backup location. If shares are given, also checks that they
/// decrypt the backup.
pub(crate) async fn run_backup_verify(
    args: &VerifyArgs,
    environment: &Environment,
    output: Output,
    run_server: impl FnOnce(ServerCommand) -> anyhow::Result<u8>,
) -> anyhow::Result<u8> {
    let has_shares = !args.shares.share_file.is_empty();
    anyhow::ensure!(has_shares || args.shares.identity.is_empty(), "--identity needs --share-file");
    let inputs = args.shares.share_file.iter().map(|it| it.as_os_str()).chain([&*args.file]);
    anyhow::ensure!(
        inputs.filter(|it| *it == "-").count() < 2,
        "only one file can be standard input"
    );
    let shares = has_shares.then(|| args.shares.read()).transpose()?;
    // Copy the backup, so that the shares are tried on exactly the bytes that were verified.
    let mut copy = has_shares
        .then(tempfile::tempfile)
        .transpose()
        .context("can't create a temporary file: set TMPDIR")?;
    let summary = match (
        BackupLocationArg::resolve(&args.file, &args.store, environment)?,
        &mut copy,
    ) {
        (BackupLocationArg::File(path), copy) => {
            verify_and_copy_file(&path, output, copy.as_mut())?
        }
        (BackupLocationArg::Archive { archive, name: Some(name), .. }, None) => {
            verify_archived(&archive, &name, output).await?
        }
        (BackupLocationArg::Archive { archive, name: Some(name), .. }, Some(copy)) => {
            let (mut parts, mut check) =
                (archive.read(&name, 0, None).await?, BackupStreamVerifier::default());
            while let Some(part) = parts.try_next().await? {
                check.update(&part)?;
                copy.write_all(&part)?;
            }
            check.finish()?
        }
        (BackupLocationArg::Archive { archive, .. }, None) => {
            return super::verify_location::verify_backup_location(
                &archive,
                output,
                super::local::open(run_server),
            )
            .await;
        }
        (BackupLocationArg::Archive { folder, .. }, Some(_)) => anyhow::bail!(
            "to try shares on a whole backup location, run `strongroom backup drill {folder}` with them"
        ),
    };
    if let Some((mut copy, shares)) = copy.zip(shares) {
        copy.rewind()?;
        run_server(ServerCommand::OpenBackup(copy, shares))?;
    }
    show_summary_with_share_check(output, &summary, None, has_shares)?;
    Ok(EXIT_SUCCESS)
}

/// Reads a whole backup from a file or standard input, and verifies every byte.
pub(super) fn verify_file(path: &Path, output: Output) -> anyhow::Result<VerifiedBackup> {
    verify_and_copy_file(path, output, None)
}

/// Verifies every byte of a backup from a file or standard input, and writes the same bytes to
/// `copy` if it is given.
fn verify_and_copy_file(
    path: &Path,
    output: Output,
    mut copy: Option<&mut File>,
) -> anyhow::Result<VerifiedBackup> {
    let shown = || format!("in {}", path.display());
    let (mut source, length): (Box<dyn Read>, _) = if path == Path::new("-") {
        (Box::new(io::stdin().lock()), None)
    } else {
        let file = File::open(path).with_context(|| format!("can't read {}", path.display()))?;
        let length = file.metadata().ok().filter(|it| it.is_file()).map(|it| it.len());
        (Box::new(file), length)
    };
    let transfer = TransferProgress::new(output, "verifying", length);
    let (mut verifier, mut buffer) = (BackupStreamVerifier::default(), vec![0; RESTORE_BYTES_MAX]);
    loop {
        let bytes = source.read(&mut buffer).with_context(shown)?;
        if bytes == 0 {
            break;
        }
        verifier.update(&buffer[..bytes]).with_context(shown)?;
        copy.iter_mut()
            .try_for_each(|it| it.write_all(&buffer[..bytes]))
            .context("can't write a temporary file: set TMPDIR")?;
        transfer.advance(bytes as u64);
    }
    transfer.finish();
    verifier.finish().with_context(shown)
}

/// Reads a whole backup from a directory or object store, and verifies every byte.
pub(super) async fn verify_archived(
    archive: &StorageLocation,
    name: &str,
    output: Output,
) -> anyhow::Result<VerifiedBackup> {
    let transfer = TransferProgress::new(output, "verifying", None);
    let read = archive.verify(name, |bytes| transfer.advance(bytes)).await;
    transfer.finish();
    read.with_context(|| format!("in {name}"))
}
