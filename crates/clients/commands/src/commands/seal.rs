//! `strongroom seal`: seals one node, or the whole cluster.

use clap::Args;
use futures::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use strongroom_client::{
    Error, Node,
    proto::{MarkClusterSealedRequest, MarkClusterSealedResponse, NodeState, SealStatusResponse},
    reason,
};

use super::{
    status::unasked_members,
    unseal::{EXIT_NODE_FAILED, NodeSealResult, print_seal_statuses},
};
use crate::{connect::CommandSession, output::printable, progress::with_spinner};

#[derive(Args)]
#[command(after_help = "\
This needs an administrator's token or an operator certificate. A sealed node still votes and
replicates, but refuses all key operations until enough shares are entered again. It does not
auto-unseal, even after a restart. After --all, no other node auto-unseals either, until one node
has been unsealed with shares.")]
pub(crate) struct SealArgs {
    /// Seal every member of the cluster, not only the node at the first address
    #[arg(long)]
    all: bool,
}

/// Runs `strongroom seal`: seals the first configured node, or with `--all` the whole cluster, and
/// reports nodes that may still serve.
pub(crate) async fn seal(args: SealArgs, session: CommandSession) -> anyhow::Result<u8> {
    let nodes = session.client.nodes();
    let (chosen, mark) = match args.all {
        true => {
            let marking = commit_cluster_seal_mark(nodes);
            (nodes, with_spinner(session.output, "sealing the cluster", marking).await)
        }
        false => (&nodes[..1], Ok(MarkClusterSealedResponse::default())),
    };
    let (mark, failures) = match mark {
        Ok(mark) => (mark, Vec::new()),
        Err(failures) => (MarkClusterSealedResponse::default(), failures),
    };
    let seals = chosen.iter().map(|node| seal_node(node, mark.nodes_sealed));
    let statuses = with_spinner(session.output, "sealing", join_all(seals)).await;
    let code = print_seal_statuses(session.output, &statuses)?;
    if mark.nodes_sealed {
        eprintln!(
            "No member can use a key. One that is cut off wipes its keys when it reaches the others."
        );
        return Ok(code);
    }
    let stay_sealed = check_nodes_stay_sealed(&statuses, args.all, mark.marked);
    let are_sealed = !args.all || are_all_members_sealed(&statuses).await;
    if stay_sealed && are_sealed {
        return Ok(code);
    }
    for (node, error) in failures {
        let cause = printable(&error.to_string());
        eprintln!("{} did not commit the cluster's mark: {cause}", node.address());
    }
    Ok(EXIT_NODE_FAILED)
}

/// Commits the mark that keeps the whole cluster sealed. Sends the request to all nodes at once, so
/// that a dead node causes no delay. If none commits it, returns their errors.
///
/// The nodes can be sealed one by one only afterwards, because a sealed node commits nothing.
async fn commit_cluster_seal_mark(
    nodes: &[Node],
) -> Result<MarkClusterSealedResponse, Vec<(&Node, Error)>> {
    let request = MarkClusterSealedRequest { seal_nodes: true };
    let mut responses: FuturesUnordered<_> = nodes
        .iter()
        .map(|node| async move { (node, node.mark_cluster_sealed(request).await) })
        .collect();
    let mut failures = Vec::new();
    while let Some((node, response)) = responses.next().await {
        match response {
            Ok(mark) => return Ok(mark),
            Err(error) => failures.push((node, error)),
        }
    }
    Err(failures)
}

/// Seals one node, and returns its seal status afterwards. A node that is already sealed counts as
/// a success.
async fn seal_node(node: &Node, is_cluster_sealed: bool) -> NodeSealResult<'_> {
    let status = match node.seal().await {
        Ok(()) => node.seal_status().await,
        // The node is already sealed, so it can't check a token and has nothing left to do.
        Err(error) if error.reason() == reason::SEALED => node.seal_status().await,
        // The cluster's mark may have sealed the node while it was checking the token.
        Err(error) if is_cluster_sealed && error.reason() == reason::OUTCOME_UNKNOWN => node
            .seal_status()
            .await
            .ok()
            .filter(|status| is_sealed_or_uninitialised(status.state()))
            .ok_or(error),
        Err(error) => Err(error),
    };
    (node, status)
}

fn is_sealed_or_uninitialised(state: NodeState) -> bool {
    matches!(state, NodeState::Sealed | NodeState::Uninitialised)
}

/// Returns whether every member is known to be sealed, from its own response or from another node's
/// report, and warns about each that is not. This is needed if the cluster's mark did not seal the
/// nodes.
async fn are_all_members_sealed(statuses: &[NodeSealResult<'_>]) -> bool {
    let reached = statuses.iter().filter(|(_, status)| status.is_ok());
    let responses = join_all(reached.map(|(node, _)| node.status())).await;
    let responded: Vec<_> = responses.iter().flatten().collect();
    if responded.iter().all(|status| status.members.is_empty()) {
        eprintln!(
            "warning: these nodes don't name their members: check that you gave the address of each"
        );
    }
    let direct_states = responded
        .iter()
        .filter_map(|status| status.seal.as_ref())
        .map(|seal| (seal.node_id, seal.state()));
    let mut are_sealed = responded.len() == responses.len();
    let mut states = unasked_members(&responded);
    // Every direct response counts, even if two processes claim the same node id.
    states.retain(|id, _| direct_states.clone().all(|(asked_id, _)| asked_id != *id));
    for (id, _) in
        direct_states.chain(states).filter(|(_, state)| !is_sealed_or_uninitialised(*state))
    {
        eprintln!(
            "Node {id} may still serve: repeat this with its address and an operator's certificate, or stop it."
        );
        are_sealed = false;
    }
    are_sealed
}

/// Returns whether the nodes will stay sealed, and prints a warning if any could unseal itself
/// automatically.
fn check_nodes_stay_sealed(statuses: &[NodeSealResult<'_>], all: bool, is_marked: bool) -> bool {
    let reached: Vec<_> =
        statuses.iter().filter_map(|(node, status)| Some((node, status.as_ref().ok()?))).collect();
    let can_unseal_itself = |it: &SealStatusResponse| {
        !it.cluster_marked && (!it.unsealers.is_empty() || it.window_ends_ms != 0)
    };
    let unmarked: Vec<_> =
        reached.iter().filter(|(_, it)| can_unseal_itself(it) && !it.node_marked).collect();
    // One node without the mark is enough to warn, because a node that shows the mark may be
    // lagging.
    let lacks_mark = all && !is_marked && reached.iter().any(|(_, it)| can_unseal_itself(it));
    if !all || lacks_mark {
        for (node, _) in &unmarked {
            eprintln!(
                "{} can't check a token, and may unseal itself: repeat this with an operator's certificate",
                node.address()
            );
        }
    }
    if lacks_mark {
        eprintln!(
            "The cluster's mark could not be committed. Nodes that were \
             not reached, and new ones, can still unseal themselves: stop them, or switch their unsealers off."
        );
    }
    !lacks_mark && (all || unmarked.is_empty())
}
