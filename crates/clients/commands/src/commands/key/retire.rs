//! `strongroom key retire-versions`: stops the old versions of a key from decrypting.

use anyhow::{Context as _, ensure};
use clap::Args;
use serde::Serialize;
use strongroom_client::{
    limits,
    proto::{IncludeKeyMaterial, KeyRotation, ListKeyRotationsRequest, RetireKeyVersionsRequest},
};

use crate::{
    connect::CommandSession, progress::await_change, times::time_text, workflows::all_pages,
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
    let versions = list_versions(session, &args.key_id).await?;
    let current = versions.iter().find(|version| version.current);
    let current = current.context("the key has no material yet")?;
    let lowest = args.before.unwrap_or(current.key_version);
    ensure!(
        lowest <= current.key_version,
        "the current version, {}, can't be retired: run `strongroom key rotate` first",
        current.key_version
    );
    let newly_retired: Vec<_> = versions
        .iter()
        .filter(|version| !version.retired && version.key_version < lowest)
        .collect();
    for version in &newly_retired {
        eprintln!("{}", last_use_line(version));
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
    if let Some(KeyRotation { key_version, .. }) = newly_retired.first() {
        eprintln!("To undo this: strongroom key retire-versions {arn} --before {key_version}");
    }
    if arn.contains("/mrk-") {
        eprintln!(
            "This affects only this region. Run the command in each region that has the key."
        );
    }
    Ok(())
}

async fn list_versions(session: &CommandSession, key_id: &str) -> anyhow::Result<Vec<KeyRotation>> {
    let request = ListKeyRotationsRequest {
        key_id: key_id.to_owned(),
        include_key_material: IncludeKeyMaterial::AllKeyMaterial.into(),
        limit: limits::ROTATIONS_PAGE_MAX.try_into().expect("a page is small"),
        marker: String::new(),
    };
    all_pages(session, "listing versions", request).await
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
