//! `strongroom cluster migration`: shows what the migration of an upgraded cluster holds back, and
//! accepts that.

use clap::Args;
use serde_json::{Value, json};
use strongroom_client::proto::{
    AcceptMigrationRequest, ListHeldChangesRequest, ListHeldChangesResponse,
};

use crate::{
    connect::CommandSession,
    output::{Output, printable},
    progress::with_spinner,
    workflows::look_up,
};

#[derive(Args)]
#[command(after_help = "\
An upgrade can give an effect to statements that had none, and can change the event names of a
feed. The cluster then holds those parts back, while key operations go on. The list also has the
roles that already refuse tokens without a claim. Mend the listed documents, or accept the list.

Examples:
  strongroom cluster migration
  strongroom cluster migration --accept 5f0c1a7e9b3d2468")]
pub(crate) struct MigrationArgs {
    /// Accept the list that has this code; needs the fixed role administrator
    #[arg(long, value_name = "CODE")]
    accept: Option<String>,
}

/// Accepts the list if asked to, and prints what the cluster holds back afterwards.
pub(crate) async fn run(args: MigrationArgs, session: &CommandSession) -> anyhow::Result<()> {
    let (client, output) = (&session.client, session.output);
    if let Some(code) = args.accept {
        let call = client.accept_migration(AcceptMigrationRequest { code });
        if with_spinner(output, "accepting the list", call).await?.unchanged {
            output.note_unchanged();
        }
    }
    let call = client.list_held_changes(ListHeldChangesRequest {});
    let held = with_spinner(output, "reading the policies", call).await?;
    if output.is_json() {
        return output.json(&to_json(&held));
    }
    if held.changes.is_empty() {
        return output.print_text("Nothing is held back.");
    }
    output.print_text(
        "The upgrade changes the following, and holds back whatever gives more access:",
    )?;
    print_held_changes(output, &held)
}

/// Returns a line for `status` that names the documents and feeds on the list, if the caller may read
/// it. Anybody can read a node's own warning, so that one has no names.
pub(crate) async fn name_subjects(session: &CommandSession) -> Option<String> {
    const SUBJECTS_SHOWN: usize = 20;
    let held = look_up(&session.client, ListHeldChangesRequest {}).await.ok()??;
    let mut subjects = Vec::from_iter(held.changes.iter().map(|change| change.subject.as_str()));
    subjects.dedup();
    let more = if subjects.len() > SUBJECTS_SHOWN { ", and more" } else { "" };
    subjects.truncate(SUBJECTS_SHOWN);
    (!subjects.is_empty()).then(|| format!("the upgrade affects: {}{more}", subjects.join(", ")))
}

/// Returns the list as JSON output.
pub(crate) fn to_json(held: &ListHeldChangesResponse) -> Value {
    let changes = held.changes.iter();
    let changes =
        changes.map(|change| json!({ "subject": change.subject, "effect": change.effect }));
    json!({ "changes": Vec::from_iter(changes), "omitted": held.omitted, "code": held.code })
}

/// Prints a list that is not empty, and the command that accepts it.
pub(crate) fn print_held_changes(
    output: Output,
    held: &ListHeldChangesResponse,
) -> anyhow::Result<()> {
    for change in &held.changes {
        output.print_text(printable(&format!("  {}: {}", change.subject, change.effect)))?;
    }
    if held.omitted > 0 {
        output.print_text(format!("  and {} more, which are not shown", held.omitted))?;
    }
    output.print_text(format!(
        "Mend these, or accept them all with: strongroom cluster migration --accept {}",
        held.code
    ))
}
