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
    output::{CellTone, Output, list::ListPrinter},
    progress::await_change,
    times::time_text,
    workflows::{ListPages, all_pages},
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
            return list_kmip_objects(&session, &user).await.map(|()| EXIT_SUCCESS);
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
    let mut found = all_pages(&session, "listing objects", list_request(&args.user)).await?;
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
    let mut list = ListPrinter::new(session.output, "objects", &TITLES);
    print_kmip_objects(&mut list, session.output, changed.object.as_slice())?;
    list.finish()?;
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

const TITLES: [&str; 6] = ["ID", "USER", "NAMES", "KIND", "STATE", "CREATED"];

fn list_request(user: &str) -> ListKmipObjectsRequest {
    ListKmipObjectsRequest { user: user.to_owned(), limit: 400, ..<_>::default() }
}

async fn list_kmip_objects(session: &CommandSession, user: &str) -> anyhow::Result<()> {
    let mut list = ListPrinter::new(session.output, "objects", &TITLES);
    let mut pages = ListPages::new(session, "listing objects", list_request(user));
    while let Some(mut objects) = pages.next_page().await? {
        objects.sort_by_cached_key(|object| (object.user.clone(), object.created_ms));
        print_kmip_objects(&mut list, session.output, &objects)?;
    }
    list.finish()
}

fn print_kmip_objects(
    list: &mut ListPrinter,
    output: Output,
    objects: &[KmipObject],
) -> anyhow::Result<()> {
    let view = |it: &KmipObject| {
        json!({
            "object_id": it.object_id, "user": it.user, "names": it.names, "kind": it.kind, "state": it.state,
            "disabled": it.disabled, "created_ms": it.created_ms, "deletion_ms": it.deletion_ms,
            "withdrawn": it.withdrawn, "restoration": it.restoration.as_ref().map(crate::views::key_restoration_json),
        })
    };
    list.print_page(objects, view, |object| {
        if let Some(restoration) = &object.restoration {
            let trust = if restoration.verified { "verified" } else { "not verified" };
            eprintln!(
                "note: {} was restored from {} ({trust})",
                object.object_id, restoration.source
            );
        }
        let cells = [
            object.object_id.clone(),
            object.user.clone(),
            object.names.join(", "),
            object.kind.clone(),
            state(object, time_text),
            time_text(object.created_ms),
        ];
        cells.map(|text| output.cell(text, CellTone::Plain))
    })
}
