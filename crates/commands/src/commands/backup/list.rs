//! `strongroom backup list`.

use std::ffi::OsString;

use anyhow::bail;
use clap::Args;
use futures::{StreamExt as _, stream};
use jiff::Timestamp;
use serde::Serialize;
use strongroom_archive::{ArchiveError, Entry, Head};
use strongroom_backup::Damage;

use super::place::{Place, StoreArgs};
use crate::{
    commands::DONE,
    output::{Output, Tone, right},
    progress::waiting,
    settings::Environment,
};

/// Beginnings of files that are read at a time.
const TOGETHER: usize = 8;

#[derive(Args)]
#[command(after_help = "\
This reads only the beginning of each file. `strongroom backup verify` checks all of one.

Example:
  strongroom backup list s3://backups/strongroom --endpoint https://minio.example:9000")]
pub(crate) struct ListArgs {
    /// Directory, or s3://BUCKET/PREFIX
    #[arg(value_name = "PLACE")]
    place: OsString,
    #[command(flatten)]
    store: StoreArgs,
}

/// The shares that open a backup.
#[derive(Serialize)]
struct Shares {
    seal_epoch: u64,
    shares: u32,
    threshold: u32,
}

/// A file, as it is shown.
#[derive(Default, Serialize)]
struct Listed {
    name: String,
    file_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    created: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    signed: Option<bool>,
    #[serde(flatten)]
    opened_by: Option<Shares>,
    /// Why it is no backup that can be restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
}

impl Listed {
    fn new(entry: Entry, head: Result<Head, ArchiveError>) -> Self {
        let none = Self { name: entry.name, file_bytes: entry.bytes, ..Self::default() };
        match head {
            Err(error) => Self { problem: Some(format!("can't be read: {error}")), ..none },
            Ok(Head::Backup { header, signed }) => Self {
                opened_by: Some(Shares {
                    seal_epoch: header.seal_epoch,
                    shares: header.shares,
                    threshold: header.threshold,
                }),
                created: Some(header.created),
                cluster: Some(header.cluster),
                signed: Some(signed),
                ..none
            },
            Ok(Head::Unusable(Damage::NotABackup)) => {
                Self { problem: Some("not a backup".to_owned()), ..none }
            }
            Ok(Head::Unusable(damage)) => Self { problem: Some(damage.to_string()), ..none },
        }
    }

    fn time(&self) -> Option<Timestamp> {
        self.created.as_ref()?.parse().ok()
    }
}

pub(crate) async fn list(
    args: &ListArgs,
    environment: &Environment,
    output: Output,
) -> anyhow::Result<u8> {
    let archive = match Place::find(&args.place, &args.store, environment)? {
        Place::Archive { archive, name: None, .. } => archive,
        _ => bail!("give a directory that exists, or s3://BUCKET/PREFIX"),
    };
    let reading = async {
        let entries = archive.entries().await?;
        let heads = stream::iter(entries).map(|entry| async {
            let head = archive.head(&entry).await;
            Listed::new(entry, head)
        });
        Ok::<_, ArchiveError>(heads.buffer_unordered(TOGETHER).collect::<Vec<_>>().await)
    };
    let mut listed = waiting(output, "reading the backups", reading).await?;
    // What has no time comes last.
    listed.sort_by(|one, other| {
        other.time().cmp(&one.time()).then_with(|| one.name.cmp(&other.name))
    });
    show(output, &listed)?;
    Ok(DONE)
}

fn show(output: Output, listed: &[Listed]) -> anyhow::Result<()> {
    if output.is_json() {
        return output.json(&listed);
    }
    let mut table = output.table(["NAME", "CREATED", "BYTES", "CLUSTER", "SIGNED", "OPENED BY"]);
    right(&mut table, &[2]);
    for file in listed {
        let to_second = |time: Timestamp| time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
        let created = file.time().map_or_else(|| "-".to_owned(), to_second);
        let (what, signed) = match (&file.problem, file.signed) {
            (Some(problem), _) => (output.cell(problem, Tone::Bad), ""),
            (None, Some(true)) => (plain(output, file.cluster.as_deref()), "yes"),
            (None, _) => (plain(output, file.cluster.as_deref()), "no"),
        };
        let shares = file.opened_by.as_ref().map(|Shares { seal_epoch, shares, threshold }| {
            format!("{threshold} of {shares} shares, seal epoch {seal_epoch}")
        });
        table.add_row([
            output.cell(&file.name, Tone::Plain),
            output.cell(created, Tone::Plain),
            output.cell(file.file_bytes, Tone::Plain),
            what,
            output.cell(signed, Tone::Plain),
            plain(output, shares.as_deref()),
        ]);
    }
    output.show(&table)
}

fn plain(output: Output, text: Option<&str>) -> comfy_table::Cell {
    output.cell(text.unwrap_or_default(), Tone::Plain)
}
