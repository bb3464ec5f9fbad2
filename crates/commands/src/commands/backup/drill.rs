//! `strongroom backup drill`. The crate `server` brings the database.

use std::{ffi::OsString, path::Path, time::Instant};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use serde::Serialize;
use strongroom_archive::Archive;
use strongroom_client::proto::{ReplayProgress, ReplayStep};

use super::{
    catalog::Catalog,
    place::{Place, StoreArgs},
    preview::CHECK_THE_END,
    replay::{PointArgs, Replayer, replay},
};
use crate::{
    commands::DONE, connect::without_session, output::Output, settings::Environment,
    shares::ShareFiles,
};

/// Arguments of `strongroom backup drill`.
#[derive(Args)]
#[command(after_help = "\
This restores into a temporary directory (TMPDIR), which needs room for the whole state. It starts no
node, and only reads the place. The shares rebuild the root key in this process, so run it on a
machine that you trust as much as a node.

Example:
  strongroom backup drill s3://backups/strongroom --share-file share-1.txt --share-file share-2.txt")]
pub struct DrillArgs {
    /// Directory or s3://BUCKET/PREFIX, or one backup there
    #[arg(value_name = "PLACE")]
    place: OsString,
    #[command(flatten)]
    point: PointArgs,
    #[command(flatten)]
    shares: ShareFiles,
    #[command(flatten)]
    store: StoreArgs,
}

/// What the shares have opened.
#[derive(Serialize)]
pub struct Opened {
    /// Keys.
    pub keys: u64,
    /// Their versions.
    pub key_versions: u64,
    /// KMIP objects.
    pub kmip_objects: u64,
}

/// A restore in this process.
pub trait LocalRestore {
    /// Takes a step, as a node would.
    ///
    /// # Errors
    ///
    /// Why a node would refuse it.
    fn replay(&mut self, step: &ReplayStep, data: &[u8]) -> anyhow::Result<ReplayProgress>;

    /// Decrypts everything that was restored.
    ///
    /// # Errors
    ///
    /// The first thing that does not open.
    fn open(&self, shares: &[&str]) -> anyhow::Result<Opened>;
}

impl<T: LocalRestore> Replayer for T {
    async fn take(&mut self, step: ReplayStep, data: &[u8]) -> anyhow::Result<ReplayProgress> {
        self.replay(&step, data)
    }
}

/// Runs the drill; returns the exit code.
///
/// # Errors
///
/// Why a restore would fail, or would not bring everything back.
pub fn run(
    args: &DrillArgs,
    environment: &Environment,
    output: Output,
    restore: &mut impl LocalRestore,
) -> anyhow::Result<u8> {
    ensure!(
        !args.shares.share_file.is_empty(),
        "give a threshold of shares, each with --share-file. `strongroom backup verify` needs none"
    );
    let shares = args.shares.read()?;
    let shares: Vec<_> = shares.iter().map(|share| share.as_str()).collect();
    without_session(async {
        let began = Instant::now();
        let (place, catalog) = files(Place::find(&args.place, &args.store, environment)?).await?;
        let replayed = replay(&place, &catalog, &args.point, restore, output).await?;
        let replay_seconds = began.elapsed().as_secs_f64();
        if let Some(shortfall) = replayed.shortfall() {
            bail!(shortfall);
        }
        let opened = restore.open(&shares)?;
        let seconds = began.elapsed().as_secs_f64();

        if output.is_json() {
            let mut shown = replayed.json();
            shown["opened"] = serde_json::to_value(&opened)?;
            shown["replay_seconds"] = replay_seconds.into();
            shown["seconds"] = seconds.into();
            return output.json(&shown).map(|()| DONE);
        }
        let Opened { keys, key_versions, kmip_objects } = opened;
        output.say(replayed.lines().join("\n"))?;
        output.say(format!("\nEverything opens. Keys: {keys}, key versions: {key_versions}, KMIP objects: {kmip_objects}."))?;
        output.say(format!(
            "The drill took {seconds:.1} s, of which the replay took {replay_seconds:.1} s."
        ))?;
        eprintln!("{CHECK_THE_END}");
        Ok(DONE)
    })
}

/// All files of a place, or the one that is named.
async fn files(place: Place) -> anyhow::Result<(Archive, Catalog)> {
    let (archive, name) = match place {
        Place::Archive { archive, name, .. } => (archive, name),
        Place::File(path) => {
            ensure!(path.is_file(), "{} is neither a directory nor a file", path.display());
            let name = path
                .file_name()
                .and_then(|name| name.to_str())
                .context("the file's name is not UTF-8")?;
            (
                Archive::directory(Path::new(".").join(path.with_file_name(""))),
                Some(name.to_owned()),
            )
        }
    };
    let catalog = if let Some(name) = name {
        let entry = archive.entries().await?.into_iter().find(|entry| entry.name == name);
        Catalog::of_files(&archive, vec![entry.with_context(|| format!("{name} does not exist"))?])
            .await
    } else {
        Catalog::read(&archive).await?
    };
    Ok((archive, catalog))
}
