//! `strongroom unseal`: submits shares to every configured node.

use std::time::{Duration, Instant};

use clap::Args;
use futures::future::join_all;
use serde::Serialize;
use strongroom_client::{
    Error, Node,
    proto::{NodeState, SealStatusResponse},
};

use crate::{
    commands::{EXIT_SUCCESS, status},
    connect::CommandSession,
    names,
    output::{CellTone, Output, printable},
    progress::with_spinner,
    shares::{
        ShareInputArgs,
        holder_file::{MOVED_ADVICE, may_have_moved},
    },
    views,
};

/// The exit code if the request failed on at least one node.
pub(super) const EXIT_NODE_FAILED: u8 = 1;
/// The pause between two status requests to a node that is verifying its state against the others.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Args)]
#[command(after_help = "\
Each share holder runs this once, on any machine, with the addresses of all nodes. A holder's
file already contains those addresses. The command prompts for the share without showing it. You
can't give the share as an argument.

Examples:
  strongroom unseal --address kms-1:7400,kms-2:7400,kms-3:7400
  strongroom unseal --share-file share-1.txt
  strongroom unseal --share-file alice.holder --identity key.txt
  pass show alice.holder | strongroom unseal --identity yubikey.txt")]
pub(crate) struct UnsealArgs {
    #[command(flatten)]
    pub(crate) files: ShareInputArgs,
    /// Discard the shares entered so far on every node, instead of entering one
    #[arg(long, conflicts_with_all = ["share_file", "identity"])]
    pub(crate) reset: bool,
    /// Seconds to wait for nodes that have enough shares and are verifying their state
    #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = crate::durations::parse_seconds)]
    wait: u64,
    /// Exit with code 2 unless every member of the cluster is unsealed afterwards
    #[arg(long, conflicts_with = "reset")]
    require_all: bool,
    /// Trust the addresses and the CA in a holder's file without asking
    #[arg(long, conflicts_with = "reset")]
    pub(crate) yes: bool,
}

/// A node with its seal status, or the error from requesting it.
pub(super) type NodeSealResult<'a> = (&'a Node, Result<SealStatusResponse, Error>);

/// Runs `strongroom unseal`: submits a holder's shares to every configured node, and prints each
/// node's seal status.
pub(crate) async fn unseal(args: UnsealArgs, session: CommandSession) -> anyhow::Result<u8> {
    let nodes = session.client.nodes();
    if args.reset {
        let resets = nodes.iter().map(|node| async move { (node, node.reset_unseal().await) });
        let statuses = with_spinner(session.output, "resetting", join_all(resets)).await;
        return print_seal_statuses(session.output, &statuses);
    }
    let shares = args.files.read()?;
    let calls = nodes.iter().map(|node| async move { (node, node.seal_status().await) });
    let mut statuses = with_spinner(session.output, "asking the nodes", join_all(calls)).await;
    let is_unsealed = |it: &SealStatusResponse| it.state() == NodeState::Unsealed;
    let were_unsealed = statuses.iter().all(|(_, status)| status.as_ref().is_ok_and(is_unsealed));
    for share in &shares {
        let submissions = statuses.into_iter().map(|node_result| submit_share(node_result, share));
        statuses = with_spinner(session.output, "entering the share", join_all(submissions)).await;
    }
    let deadline = Instant::now() + Duration::from_secs(args.wait);
    let waits = statuses.into_iter().map(|node_result| wait_while_verifying(node_result, deadline));
    let statuses = with_spinner(session.output, "checking the state", join_all(waits)).await;
    let missed =
        with_spinner(session.output, "asking for the members", missed_members(&statuses)).await;
    let is_complete = missed.as_ref().is_some_and(Vec::is_empty);
    if were_unsealed && statuses.iter().all(|(_, status)| status.is_ok()) {
        let lacks_members = missed.as_ref().is_some_and(|missed| !missed.is_empty());
        let nodes = if lacks_members { "Every given node" } else { "Every node" };
        eprintln!("{nodes} was unsealed already. The share is correct, and would unseal them.");
    }
    let code = print_seal_statuses(session.output, &statuses)?;
    if args.files.files()?.iter().any(|file| file.holder.is_some())
        && statuses.iter().all(|(_, status)| status.as_ref().is_err_and(may_have_moved))
    {
        eprintln!("note: {MOVED_ADVICE}");
    }
    for (node, state) in missed.iter().flatten() {
        eprintln!(
            "warning: node {node} is a member, is {state}, and has not got your share. `strongroom share \
             verify` updates a holder's file; otherwise add the node to --address"
        );
    }
    let are_unsealed = statuses.iter().all(|(_, it)| it.as_ref().is_ok_and(is_unsealed));
    let answered = statuses.iter().filter_map(|(_, status)| status.as_ref().ok());
    let halted = Vec::from_iter(answered.filter(|status| !status.upgrade_halt.is_empty()));
    for status in &halted {
        eprintln!("error: {} does not serve: {}", status.node_name, status.upgrade_halt);
    }
    let is_short = !halted.is_empty() || (args.require_all && !(are_unsealed && is_complete));
    let fails = is_short && code == EXIT_SUCCESS;
    Ok(if fails { status::EXIT_NOT_UNSEALED } else { code })
}

/// Returns the id and the state of each member that is not unsealed, and was not among the nodes that
/// answered. Returns `None` if no node tells its members.
async fn missed_members(statuses: &[NodeSealResult<'_>]) -> Option<Vec<(u64, &'static str)>> {
    let answered = statuses.iter().filter(|(_, status)| status.is_ok());
    let responses = join_all(answered.map(|(node, _)| node.status())).await;
    let responses = Vec::from_iter(responses.iter().flatten());
    responses.iter().find(|it| !it.members.is_empty())?;
    let missed =
        status::unasked_members(&responses).into_iter().filter_map(|(node, state)| match state {
            NodeState::Unsealed => None,
            NodeState::Unspecified => Some((node, "silent")),
            state => Some((node, names::node_state_name(state.into()))),
        });
    Some(missed.collect())
}

/// Submits a share to a node, unless the previous request to it failed. A node that is already
/// unsealed only verifies the share.
async fn submit_share<'a>(node_result: NodeSealResult<'a>, share: &str) -> NodeSealResult<'a> {
    let (node, status) = node_result;
    if status.is_err() { (node, status) } else { (node, node.submit_share(share).await) }
}

/// Waits until a node that has enough shares finishes verifying its state, or until the deadline.
async fn wait_while_verifying(
    node_result: NodeSealResult<'_>,
    deadline: Instant,
) -> NodeSealResult<'_> {
    let (node, mut status) = node_result;
    while matches!(&status, Ok(current) if current.state() == NodeState::Verifying && current.upgrade_halt.is_empty())
        && Instant::now() < deadline
    {
        tokio::time::sleep(POLL_INTERVAL).await;
        status = node.seal_status().await;
    }
    (node, status)
}

/// Prints each node's state after `seal` or `unseal`, and returns an exit code that tells whether
/// any request failed.
pub(super) fn print_seal_statuses(
    output: Output,
    statuses: &[NodeSealResult<'_>],
) -> anyhow::Result<u8> {
    if output.is_json() {
        print_seal_status_json(output, statuses)?;
    } else {
        print_seal_status_table(output, statuses)?;
    }
    let all_succeeded = statuses.iter().all(|(_, status)| status.is_ok());
    Ok(if all_succeeded { EXIT_SUCCESS } else { EXIT_NODE_FAILED })
}

fn print_seal_status_json(output: Output, statuses: &[NodeSealResult<'_>]) -> anyhow::Result<()> {
    /// One node in the JSON output of `strongroom seal` and `unseal`: its seal status, or why the
    /// request failed.
    #[derive(Serialize)]
    struct SealStatusItem<'a> {
        address: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        status: Option<views::SealStatusView<'a>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        error: Option<views::NodeErrorView<'a>>,
    }
    /// The JSON output of `strongroom seal` and `strongroom unseal`.
    #[derive(Serialize)]
    struct SealStatusListView<'a> {
        nodes: Vec<SealStatusItem<'a>>,
    }
    let nodes = statuses.iter().map(|(node, status)| SealStatusItem {
        address: node.address().to_string(),
        status: status.as_ref().ok().map(Into::into),
        error: status.as_ref().err().map(Into::into),
    });
    output.json(&SealStatusListView { nodes: nodes.collect() })
}

fn print_seal_status_table(output: Output, statuses: &[NodeSealResult<'_>]) -> anyhow::Result<()> {
    let mut table = output.table(["ADDRESS", "NODE", "STATE", "PROGRESS"]);
    for (node, status) in statuses {
        let address = output.cell(node.address(), CellTone::Plain);
        match status {
            Ok(status) => table.add_row([
                address,
                output.cell(&status.node_name, CellTone::Plain),
                output.cell(
                    names::node_state_name(status.state),
                    names::node_state_tone(status.state),
                ),
                output.cell(unseal_progress_text(status), CellTone::Plain),
            ]),
            Err(error) => table.add_row([
                address,
                output.cell("-", CellTone::Faint),
                output.cell(error_reason_text(error), CellTone::Bad),
            ]),
        };
    }
    output.show(&table)?;
    for (node, status) in statuses {
        if let Err(error) = status {
            eprintln!("{}: {}", node.address(), printable(error.message()));
        }
    }
    Ok(())
}

/// Returns the reason of a node's error for the table of seal statuses, or `error` if it has none.
fn error_reason_text(error: &Error) -> &str {
    if error.reason().is_empty() { "error" } else { error.reason() }
}

/// Formats how many of the needed shares a node has, such as `2 of 3`, and what else it is waiting
/// for.
fn unseal_progress_text(status: &SealStatusResponse) -> String {
    match (status.state(), status.threshold) {
        (_, 0) => "-".to_owned(),
        (NodeState::Unsealed | NodeState::Verifying, threshold) => {
            format!("{threshold} of {threshold}")
        }
        (_, threshold) if status.waiting_for.is_empty() => {
            format!("{} of {threshold}", status.progress)
        }
        (_, threshold) => {
            format!("{} of {threshold}, waiting for {}", status.progress, status.waiting_for)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(state: NodeState, threshold: u32, progress: u32) -> SealStatusResponse {
        SealStatusResponse { state: state.into(), threshold, progress, ..Default::default() }
    }

    #[test]
    fn progress_is_told_against_the_threshold() {
        assert_eq!(super::unseal_progress_text(&status(NodeState::Sealed, 3, 2)), "2 of 3");
        assert_eq!(super::unseal_progress_text(&status(NodeState::Unsealed, 3, 0)), "3 of 3");
        assert_eq!(super::unseal_progress_text(&status(NodeState::Uninitialised, 0, 0)), "-");
    }
}
