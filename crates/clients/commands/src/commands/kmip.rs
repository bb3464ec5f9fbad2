//! `strongroom kmip`: sets up KMIP clients, and manages their objects.

mod client;

use anyhow::bail;
use clap::{Args, Subcommand};
use serde_json::json;
use strongroom_admin_workflows::kmip::state;
use strongroom_client::proto::{
    KmipChange, KmipObject, ListKmipObjectsRequest, UpdateKmipObjectRequest,
};

use crate::{
    commands::EXIT_SUCCESS,
    connect::CommandSession,
    output::{CellTone, Output},
    progress::await_change,
    times::time_text,
};

#[derive(Subcommand)]
pub(crate) enum KmipCommand {
    /// Create a KMIP client's user and certificate, and print the client's settings
    CreateClient(client::CreateKmipClientArgs),
    /// List the objects of all clients
    List {
        /// Only the objects of this client
        #[arg(long, value_name = "NAME", default_value = "")]
        user: String,
    },
    /// Stop a client from fetching, using or changing an object
    Disable(ObjectArgs),
    /// Let a client use a disabled object again
    Enable(ObjectArgs),
    /// Hide an object from its client, and delete it after 30 days
    ScheduleDeletion(ObjectArgs),
    /// Cancel a scheduled deletion or a client's Destroy; the object is left disabled
    CancelDeletion(ObjectArgs),
    /// Assign a name to an object, moving the name from any object that has it
    GiveName {
        #[command(flatten)]
        object: ObjectArgs,
        /// Name that the client uses to locate the object
        name: String,
    },
}

#[derive(Args)]
pub(crate) struct ObjectArgs {
    /// Id or name of the object
    object: String,
    /// Client that owns the object [default: whichever has such an object]
    #[arg(long, value_name = "NAME", default_value = "")]
    user: String,
}

/// Runs a subcommand of `strongroom kmip`, which sets up KMIP clients and manages their objects.
pub(crate) async fn run(command: KmipCommand, session: CommandSession) -> anyhow::Result<u8> {
    let mut given_name = String::new();
    let (args, change) = match command {
        KmipCommand::CreateClient(args) => {
            return client::create_kmip_client(&args, &session).await.map(|()| EXIT_SUCCESS);
        }
        KmipCommand::List { user } => {
            return print_kmip_objects(
                session.output,
                &fetch_all_kmip_objects(&session, &user).await?,
            )
            .map(|()| EXIT_SUCCESS);
        }
        KmipCommand::Disable(args) => (args, KmipChange::Disable),
        KmipCommand::Enable(args) => (args, KmipChange::Enable),
        KmipCommand::ScheduleDeletion(args) => (args, KmipChange::ScheduleDeletion),
        KmipCommand::CancelDeletion(args) => (args, KmipChange::CancelDeletion),
        KmipCommand::GiveName { object, name } => {
            given_name = name;
            (object, KmipChange::GiveName)
        }
    };
    let mut found = fetch_all_kmip_objects(&session, &args.user).await?;
    // Match ids before names, because a client can name one object after the id of another.
    let has_id = |it: &KmipObject| it.object_id.eq_ignore_ascii_case(&args.object);
    if found.iter().any(has_id) {
        found.retain(has_id);
    } else {
        // A destroyed object can have the same name as a live one.
        found.retain(|it| it.names.contains(&args.object) && is_candidate_for(it, change));
    }
    let request = match found.as_slice() {
        [one] => UpdateKmipObjectRequest {
            user: one.user.clone(),
            object_id: one.object_id.clone(),
            change: change.into(),
            name: given_name,
        },
        [] => bail!(
            "no object for which this is possible has that id or name: see `strongroom kmip list`"
        ),
        several => bail!(
            "{} objects have that name: give the id, from `strongroom kmip list`",
            several.len()
        ),
    };
    let changed = await_change(
        session.output,
        "changing the object",
        session.client.update_kmip_object(request),
    )
    .await?;
    print_kmip_objects(session.output, changed.object.as_slice())?;
    if change == KmipChange::CancelDeletion && !session.output.is_json() {
        eprintln!("Its client can use it after `strongroom kmip enable {}`.", found[0].object_id);
    }
    Ok(EXIT_SUCCESS)
}

/// Returns whether `change` applies to this object, which decides among objects with the same name.
fn is_candidate_for(object: &KmipObject, change: KmipChange) -> bool {
    let is_destroyed = object.deletion_ms != 0 || object.withdrawn;
    match change {
        KmipChange::CancelDeletion => is_destroyed,
        // If both a withdrawn object and its successor have the name, the user must choose.
        KmipChange::ScheduleDeletion => object.deletion_ms == 0,
        _ => !is_destroyed,
    }
}

async fn fetch_all_kmip_objects(
    session: &CommandSession,
    user: &str,
) -> anyhow::Result<Vec<KmipObject>> {
    let request = ListKmipObjectsRequest { user: user.to_owned(), limit: 400, ..<_>::default() };
    let mut objects = crate::workflows::all_pages(session, "listing objects", request).await?;
    objects.sort_by(|one, other| (&one.user, one.created_ms).cmp(&(&other.user, other.created_ms)));
    Ok(objects)
}

fn print_kmip_objects(output: Output, objects: &[KmipObject]) -> anyhow::Result<()> {
    if output.is_json() {
        let view = |it: &KmipObject| {
            json!({
                "object_id": it.object_id, "user": it.user, "names": it.names, "kind": it.kind, "state": it.state,
                "disabled": it.disabled, "created_ms": it.created_ms, "deletion_ms": it.deletion_ms,
                "withdrawn": it.withdrawn, "restoration": it.restoration.as_ref().map(crate::views::key_restoration_json),
            })
        };
        return output.json(&json!({ "objects": Vec::from_iter(objects.iter().map(view)) }));
    }
    let mut table = output.table(["ID", "USER", "NAMES", "KIND", "STATE", "CREATED"]);
    for it in objects {
        let cells = [
            it.object_id.clone(),
            it.user.clone(),
            it.names.join(", "),
            it.kind.clone(),
            state(it, time_text),
            time_text(it.created_ms),
        ];
        table.add_row(cells.map(|text| output.cell(text, CellTone::Plain)));
        if let Some(restoration) = &it.restoration {
            let trust = if restoration.verified { "verified" } else { "not verified" };
            eprintln!("note: {} was restored from {} ({trust})", it.object_id, restoration.source);
        }
    }
    output.show(&table)
}
