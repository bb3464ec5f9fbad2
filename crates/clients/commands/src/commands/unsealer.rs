//! `strongroom unsealer` and `strongroom maintenance`: the two methods by which a node unseals
//! without shares.

mod remove;

use clap::{Args, Subcommand};
use futures::future::join_all;
use serde_json::json;
use strongroom_client::proto::{
    BeginHandoverRequest, CloseMaintenanceWindowRequest, SubmitHandoverShareRequest,
    TestUnsealersRequest, UnsealerStatus,
};

use crate::{
    commands::EXIT_SUCCESS,
    connect::{CommandSession, on_first_available_node},
    output::{CellTone, printable},
    progress::with_spinner,
    shares::{self, ConsentArgs, ShareInputArgs},
    times::span_seconds,
};

/// The exit code if a node could not be queried, or an unsealer fails on it.
const EXIT_NODE_FAILED: u8 = 1;

#[derive(Subcommand)]
pub(crate) enum UnsealerCommand {
    /// Add an unsealer from the nodes' configuration; share holders must approve
    #[command(after_help = "\
This needs an operator certificate. The unsealer protects a copy of the root key, so anyone who
can use it, and has any disk or backup of the cluster, can read all keys. The shares still open
the cluster and its backups, even if every unsealer is gone.

Example:
  strongroom --profile operator unsealer add hsm")]
    Add {
        /// Name of the unsealer in the nodes' configuration
        name: String,
    },
    /// Approve the new unsealer with one share, on the same node
    Share(ShareArgs),
    /// Cancel a pending `unsealer add`; needs an operator certificate
    Cancel,
    /// List the unsealers, and their last known status on each node
    List,
    /// Test the unsealers on every node, and show errors; needs an operator certificate
    Test,
    /// Remove an unsealer; needs an operator certificate
    Remove {
        /// Name of the unsealer
        name: String,
        /// Don't ask for confirmation on a terminal, even if too few shares were verified
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Subcommand)]
pub(crate) enum MaintenanceCommand {
    /// Open a window in which restarted nodes unseal automatically; needs shares
    #[command(after_help = "\
This needs an operator certificate, and the approval of share holders. During the window, a
restarted node gets the root key from the other nodes. This applies only to nodes that are
unsealed now. Restart one node at a time: if all are down, you need shares again. While the
window is open, anyone who steals a node's disk and can reach the other nodes can get the root
key.

Example:
  strongroom --profile operator maintenance open --duration 2h")]
    Open {
        /// How long the window stays open, at most 1d
        #[arg(long = "duration", value_name = "SPAN", default_value = "4h", value_parser = span_seconds)]
        length: u64,
        /// A node that is down for longer than this needs shares to unseal [default: 15m]
        #[arg(long, value_name = "SPAN", value_parser = span_seconds)]
        max_downtime: Option<u64>,
    },
    /// Approve the maintenance window with one share, on the same node
    Share(ShareArgs),
    /// Cancel a pending `maintenance open`; needs an operator certificate
    Cancel,
    /// Close the maintenance window; needs an operator certificate
    Close,
}

#[derive(Args)]
#[command(after_help = "\
Ask the operator who began the ceremony for the id, in person or by phone. The id is a digest of
the parameters that your share approves. The command shows these parameters, then prompts for
your share.")]
pub(crate) struct ShareArgs {
    /// Id that the operator's command printed
    #[arg(long)]
    id: String,
    #[command(flatten)]
    pub(crate) files: ShareInputArgs,
    #[command(flatten)]
    pub(crate) consent: ConsentArgs,
}

/// Runs a subcommand of `strongroom unsealer`, which manages auto-unseal.
pub(crate) async fn run(command: UnsealerCommand, session: CommandSession) -> anyhow::Result<u8> {
    match command {
        UnsealerCommand::Add { name } => {
            anyhow::ensure!(!name.is_empty(), "the name is empty");
            begin_handover_ceremony(
                &session,
                "unsealer",
                BeginHandoverRequest { unsealer: name, ..<_>::default() },
            )
            .await
        }
        UnsealerCommand::Cancel => {
            super::cancel_ceremony::cancel_ceremony_on_all_nodes("unsealer", &session).await
        }
        UnsealerCommand::Share(args) => {
            submit_handover_shares(
                &session,
                &args,
                "`strongroom --profile operator unsealer test` shows whether each node can use it.",
            )
            .await
        }
        UnsealerCommand::List => list_or_test_unsealers(&session, false).await,
        UnsealerCommand::Test => list_or_test_unsealers(&session, true).await,
        UnsealerCommand::Remove { name, yes } => remove::run(&session, &name, yes).await,
    }
}

/// Opens or closes a maintenance window, during which restarted nodes unseal without shares.
pub(crate) async fn run_maintenance_command(
    command: MaintenanceCommand,
    session: CommandSession,
) -> anyhow::Result<u8> {
    match command {
        MaintenanceCommand::Open { length, max_downtime } => {
            let downtime_seconds = max_downtime.unwrap_or(length.min(900));
            begin_handover_ceremony(
                &session,
                "maintenance",
                BeginHandoverRequest { window_seconds: length, downtime_seconds, ..<_>::default() },
            )
            .await
        }
        MaintenanceCommand::Cancel => {
            super::cancel_ceremony::cancel_ceremony_on_all_nodes("maintenance", &session).await
        }
        MaintenanceCommand::Share(args) => submit_handover_shares(
            &session,
            &args,
            "Restart one member at a time, and wait until `strongroom status` shows it unsealed.",
        )
        .await,
        MaintenanceCommand::Close => {
            let closed = on_first_available_node(&session.client, |node| async move {
                node.close_maintenance_window(CloseMaintenanceWindowRequest {}).await
            });
            with_spinner(session.output, "closing the window", closed).await?;
            warn_of_waiting_window(&session).await;
            print_json_or_text(
                &session,
                &json!({ "open": false }),
                "No maintenance window is open any more.",
            )
        }
    }
}

/// Warns if further shares would open a maintenance window that an operator has asked for. Only
/// the node that began the ceremony knows of it.
async fn warn_of_waiting_window(session: &CommandSession) {
    let nodes = session.client.nodes();
    let calls = nodes.iter().map(strongroom_client::Node::seal_status);
    for (node, status) in nodes.iter().zip(join_all(calls).await) {
        match status {
            Ok(status) if status.ceremonies.iter().any(|it| it.kind == "maintenance") => eprintln!(
                "warning: a new window still waits for shares, and opens when it has them. To \
                 prevent that, run `strongroom maintenance cancel --profile operator`"
            ),
            Ok(_) => {}
            Err(_) => eprintln!(
                "warning: {} did not say whether a new window waits for shares there. When that \
                 node answers again, `strongroom status` shows it",
                node.address()
            ),
        }
    }
}

/// Prints the result of an `unsealer` or `maintenance` command in the chosen output format, and
/// returns the exit code for success.
fn print_json_or_text(
    session: &CommandSession,
    json: &serde_json::Value,
    text: &str,
) -> anyhow::Result<u8> {
    if session.output.is_json() {
        session.output.json(json)
    } else {
        session.output.print_text(text)
    }
    .map(|()| EXIT_SUCCESS)
}

/// Begins the ceremony that adds an unsealer or opens a maintenance window, and prints what share
/// holders must run.
async fn begin_handover_ceremony(
    session: &CommandSession,
    command: &str,
    request: BeginHandoverRequest,
) -> anyhow::Result<u8> {
    let begun = on_first_available_node(&session.client, |node| {
        let request = request.clone();
        async move { node.begin_handover(request).await.map(|response| (node, response)) }
    });
    let (node, response) = with_spinner(session.output, "beginning", begun).await?;
    let (parameters, id, address) = (
        shares::show_ceremony_parameters(&node, &response.id).await?.terms,
        &response.id,
        node.address().to_string(),
    );
    eprintln!(
        "Nothing has changed yet. Holders of shares (threshold: {}) run this, within an hour:\n  strongroom {command} share --id {id} --address {address} --confirm",
        response.threshold
    );
    print_json_or_text(
        session,
        &json!({ "id": id, "threshold": response.threshold, "address": address, "terms": parameters }),
        &format!("id:  {id}"),
    )
}

/// Sends a holder's shares to approve a new unsealer or a maintenance window. Prints `next` once
/// there are enough.
pub(super) async fn submit_handover_shares(
    session: &CommandSession,
    args: &ShareArgs,
    next: &str,
) -> anyhow::Result<u8> {
    let node = &session.client.nodes()[0];
    for share in args.consent.shares_for_ceremony(node, (&args.id, false), &args.files).await? {
        let entered = node.submit_handover_share(SubmitHandoverShareRequest {
            id: args.id.clone(),
            share: share.to_string(),
        });
        let response = with_spinner(session.output, "entering the share", entered).await?;
        let (progress, threshold, is_done) =
            (response.progress, response.threshold, response.progress == response.threshold);
        print_json_or_text(
            session,
            &json!({ "progress": progress, "threshold": threshold, "done": is_done }),
            &format!("progress:  {progress} of {threshold}"),
        )?;
        if is_done {
            eprintln!("It is done. {next}");
            break;
        }
    }
    Ok(EXIT_SUCCESS)
}

/// Prints the state of each node's auto-unseal methods, after having the nodes try them if
/// `should_test` is set.
async fn list_or_test_unsealers(session: &CommandSession, should_test: bool) -> anyhow::Result<u8> {
    let calls = session.client.nodes().iter().map(|node| async move {
        let unsealers = if should_test {
            node.test_unsealers(TestUnsealersRequest {}).await.map(|it| it.unsealers)
        } else {
            node.seal_status().await.map(|it| it.unsealers)
        };
        (node.address().to_string(), unsealers)
    });
    let (output, mut code, mut rows) = (session.output, EXIT_SUCCESS, Vec::new());
    for (address, response) in with_spinner(output, "asking the nodes", join_all(calls)).await {
        match response {
            Ok(unsealers) => rows.extend(unsealers.into_iter().map(|it| (address.clone(), it))),
            Err(error) => {
                eprintln!("{address}: {}", printable(error.message()));
                code = EXIT_NODE_FAILED;
            }
        }
    }
    if rows.iter().any(|(_, it)| !it.problem.is_empty()) {
        code = EXIT_NODE_FAILED;
    }
    if output.is_json() {
        let shown = |(address, it): &(String, UnsealerStatus)| json!({ "address": address, "name": it.name, "state": it.state, "description": it.description, "problem": it.problem });
        output.json(&json!({ "unsealers": rows.iter().map(shown).collect::<Vec<_>>() }))?;
    } else if !rows.is_empty() {
        let mut table = output.table(["ADDRESS", "UNSEALER", "STATE"]);
        for (address, UnsealerStatus { name, state, description, problem }) in rows {
            let tone = if ["fails", "not configured"].contains(&&*state) {
                CellTone::Bad
            } else {
                CellTone::Plain
            };
            let more = [problem, description]
                .into_iter()
                .find(|it| !it.is_empty())
                .map(|it| format!(": {it}"));
            table.add_row([
                output.cell(address, CellTone::Plain),
                output.cell(name, CellTone::Plain),
                output.cell(state + &more.unwrap_or_default(), tone),
            ]);
        }
        output.show(&table)?;
    } else if code == EXIT_SUCCESS {
        output.print_text("There is no unsealer: each restart needs shares.")?;
    }
    Ok(code)
}
