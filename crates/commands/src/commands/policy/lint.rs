//! `strongroom policy lint`.

mod cluster;
pub(super) mod lenient;

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use serde::Serialize;
use strongroom_policy::{Document, Kind};

use super::read;
use crate::{
    commands::DONE,
    connect::Session,
    output::{Output, printable},
};

#[derive(Args)]
#[command(after_help = "\
A file is checked without a cluster. A cluster without strict permissions, such as one of an older version, is also
searched for the documents and tokens about which version 0.9.0 decides differently, and for the callers that
strict permissions would refuse.")]
pub(crate) struct LintArgs {
    /// File with the JSON document; - is standard input. Without it, the cluster's documents are checked
    pub(crate) file: Option<PathBuf>,
    /// What the document is for
    #[arg(long, value_name = "KIND", default_value = "identity", requires = "file")]
    kind: KindArg,
    /// Exit with 1 if anything is found, for continuous integration
    #[arg(long)]
    strict: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum KindArg {
    /// For users and groups
    Identity,
    /// The policy of a key
    Key,
    /// The trust policy of a role
    Trust,
    /// The policy of a bucket
    Bucket,
}

/// Calls no cluster.
pub(crate) fn lint_file(path: &Path, args: &LintArgs, output: Output) -> anyhow::Result<u8> {
    let (kind, name) = match args.kind {
        KindArg::Identity => {
            (Kind::Managed, "identity-based policy (for others, use --kind key or --kind trust)")
        }
        KindArg::Key => (Kind::Key, "key policy"),
        KindArg::Trust => (Kind::Trust, "trust policy"),
        KindArg::Bucket => (Kind::Bucket, "bucket policy"),
    };
    let document = Document::parse(kind, read(path)?.as_bytes());
    let document = document.with_context(|| format!("{} is no {name}", path.display()))?;
    show(output, args, strongroom_policy::lint(&document).iter().map(ToString::to_string).collect())
}

pub(super) async fn lint_cluster(args: &LintArgs, session: &Session) -> anyhow::Result<u8> {
    show(session.output, args, cluster::advice(session).await?)
}

fn show(output: Output, args: &LintArgs, advice: Vec<String>) -> anyhow::Result<u8> {
    #[derive(Serialize)]
    struct Linted {
        advice: Vec<String>,
    }
    let code = if args.strict && !advice.is_empty() { crate::failure::FAILED } else { DONE };
    if output.is_json() {
        output.json(&Linted { advice })?;
        return Ok(code);
    }
    if advice.is_empty() {
        output.say("nothing found")?;
    }
    advice.iter().try_for_each(|advice| output.say(printable(advice)))?;
    Ok(code)
}
