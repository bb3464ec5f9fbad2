//! `strongroom backup verify`, and reading backups for other commands.

use std::{
    ffi::OsString,
    fs::File,
    io::{self, Read},
    path::Path,
};

use anyhow::Context as _;
use clap::Args;
use strongroom_archive::{Archive, Check, Summary};
use strongroom_client::limits::RESTORE_BYTES_MAX;

use super::{
    place::{Place, StoreArgs, needs_name},
    show,
};
use crate::{commands::DONE, output::Output, progress::Transfer, settings::Environment};

#[derive(Args)]
pub(crate) struct VerifyArgs {
    /// File, or s3://BUCKET/PREFIX/NAME; - is standard input
    #[arg(value_name = "BACKUP")]
    file: OsString,
    #[command(flatten)]
    store: StoreArgs,
}

pub(crate) async fn verify(
    args: &VerifyArgs,
    environment: &Environment,
    output: Output,
) -> anyhow::Result<u8> {
    let summary = match Place::find(&args.file, &args.store, environment)? {
        Place::File(path) => read(&path, output)?,
        Place::Archive { archive, name: Some(name), .. } => {
            read_archived(&archive, &name, output).await?
        }
        Place::Archive { folder, .. } => return Err(needs_name(&folder)),
    };
    show(output, &summary, None)?;
    Ok(DONE)
}

/// Reads a whole backup, and checks every byte.
pub(super) fn read(path: &Path, output: Output) -> anyhow::Result<Summary> {
    let shown = || format!("in {}", path.display());
    let (mut source, length): (Box<dyn Read>, _) = if path == Path::new("-") {
        (Box::new(io::stdin().lock()), None)
    } else {
        let file = File::open(path).with_context(|| format!("can't read {}", path.display()))?;
        let length = file.metadata().ok().filter(|it| it.is_file()).map(|it| it.len());
        (Box::new(file), length)
    };
    let transfer = Transfer::new(output, "verifying", length);
    let (mut check, mut buffer) = (Check::default(), vec![0; RESTORE_BYTES_MAX]);
    loop {
        let bytes = source.read(&mut buffer).with_context(shown)?;
        if bytes == 0 {
            break;
        }
        check.pass(&buffer[..bytes]).with_context(shown)?;
        transfer.passed(bytes as u64);
    }
    transfer.end();
    check.end().with_context(shown)
}

/// The same for a backup in an archive.
pub(super) async fn read_archived(
    archive: &Archive,
    name: &str,
    output: Output,
) -> anyhow::Result<Summary> {
    let transfer = Transfer::new(output, "verifying", None);
    let read = archive.verify(name, |bytes| transfer.passed(bytes)).await;
    transfer.end();
    read.with_context(|| format!("in {name}"))
}
