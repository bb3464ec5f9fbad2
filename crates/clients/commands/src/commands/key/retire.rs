//! `strongroom key retire-versions`: stops the old versions of a key from decrypting.

use std::io::{self, IsTerminal as _};

use anyhow::{Context as _, ensure};
use clap::Args;
use serde::Serialize;
use strongroom_admin_workflows::key_versions::{RECENT_USE_DAYS, RetirementEffect, list_request};
use strongroom_client::proto::{KeyRotation, RetireKeyVersionsRequest};

use crate::{
    connect::CommandSession,
    progress::await_change,
    shares::confirm_on_terminal,
    times::{time_text, unix_ms},
    workflows::all_pages,
};

#[derive(Args)]
#[command(after_help = "\
First re-encrypt your data under the current version. `strongroom key rotations` shows when each
version was last used, but a version that looks unused may still protect data that is rarely
read. Each region of a multi-Region key retires its own versions.

Examples:
  strongroom key retire-versions orders
  strongroom key retire-versions orders --before 1")]
pub(crate) struct RetireArgs {
    /// Key id, alias, or ARN
    pub(super) key_id: String,
    /// Oldest version that can still decrypt; 1 lets all versions decrypt again [default: the
    /// current version]
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(u32).range(1..))]
    before: Option<u32>,
    /// Do not ask on a terminal before retiring a version that was used in the last 30 days
    #[arg(long)]
    yes: bool,
}

/// The JSON output of `strongroom key retire-versions`.
#[derive(Serialize)]
struct RetirementView<'a> {
    key_id: &'a str,
    min_decryption_version: u32,
}

/// Shows the last use of each version that is about to be retired, and then retires it.
pub(super) async fn run(args: RetireArgs, session: &CommandSession) -> anyhow::Result<()> {
    let output = session.output;
    let versions = all_pages(session, "listing versions", list_request(&args.key_id)).await?;
    let current = versions.iter().find(|version| version.current);
    let current = current.context("the key has no material yet")?;
    ensure!(
        current.key_version > 1,
        "the key was never rotated, and its only version can't be retired: run `strongroom key \
         rotate {}` first, and re-encrypt your data",
        current.key_id
    );
    let lowest = args.before.unwrap_or(current.key_version);
    ensure!(
        lowest <= current.key_version,
        "the current version, {}, can't be retired: run `strongroom key rotate` first",
        current.key_version
    );
    let effect = RetirementEffect::of(&versions, lowest);
    let last_uses = Vec::from_iter(effect.retired.iter().map(last_use_line));
    last_uses.iter().for_each(|line| eprintln!("{line}"));
    let is_in_use = effect.retires_version_in_use(unix_ms());
    // A script is not asked: it has just re-encrypted its data, which counts as a use.
    if is_in_use && !args.yes && io::stdin().is_terminal() {
        let question = format!(
            "A version was used in the last {RECENT_USE_DAYS} days. Data that still needs it can't \
             be decrypted afterwards. Retire it?"
        );
        let agrees = confirm_on_terminal(&last_uses, &question).context("can't ask: add --yes")?;
        ensure!(agrees, "nothing was changed");
    }

    let request = RetireKeyVersionsRequest { key_id: args.key_id, min_decryption_version: lowest };
    await_change(output, "retiring versions", session.client.retire_key_versions(request)).await?;

    let arn = &current.key_id;
    if output.is_json() {
        output.json(&RetirementView { key_id: arn, min_decryption_version: lowest })?;
    } else if lowest == 1 {
        output.print_text(format!("{arn} decrypts with all its versions"))?;
    } else {
        output.print_text(format!("{arn} no longer decrypts with versions before {lowest}"))?;
    }
    for version in &effect.brought_back {
        eprintln!("Version {} was retired, and decrypts again.", version.key_version);
    }
    let in_force = versions.iter().filter(|version| !version.retired);
    let lowest_before = in_force.map(|version| version.key_version).min();
    if let Some(before) = lowest_before.filter(|before| *before != lowest) {
        eprintln!("To undo this: strongroom key retire-versions {arn} --before {before}");
    }
    if arn.contains("/mrk-") {
        eprintln!(
            "This affects only this region. Run the command in each region that has the key."
        );
    }
    Ok(())
}

fn last_use_line(version: &KeyRotation) -> String {
    let KeyRotation { key_version, use_count, last_used_ms, .. } = version;
    match use_count {
        0 => format!("Version {key_version} was never used."),
        _ => format!(
            "Version {key_version} was last used at {} (uses: {use_count}).",
            time_text(*last_used_ms)
        ),
    }
}
