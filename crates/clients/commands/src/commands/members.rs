//! `strongroom cluster members`, `add`, `replace` and `remove`: shows and changes the cluster's
//! membership.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::bail;
use serde::Serialize;
use strongroom_client::proto::{
    AddMemberRequest, ListMembersRequest, ListMembersResponse, Member, MemberChange,
    RemoveMemberRequest,
};

use crate::{
    commands::invitation,
    connect::CommandSession,
    names,
    output::{CellTone, Output, align_right},
    progress::with_spinner,
    views,
};

/// How long `cluster remove` waits for the member to leave, unless `--timeout` is longer.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between two checks of whether the member has left.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

async fn fetch_cluster_members(session: &CommandSession) -> anyhow::Result<ListMembersResponse> {
    let call = session.client.list_members(ListMembersRequest {});
    Ok(with_spinner(session.output, "asking for the members", call).await?)
}

pub(crate) async fn list_cluster_members(session: &CommandSession) -> anyhow::Result<()> {
    print_cluster_members(session.output, &fetch_cluster_members(session).await?)
}

fn print_cluster_members(output: Output, response: &ListMembersResponse) -> anyhow::Result<()> {
    /// The JSON output of `strongroom cluster members`.
    #[derive(Serialize)]
    struct MemberListView<'a> {
        members: Vec<views::ClusterMemberView<'a>>,
        /// The current Raft term.
        term: u64,
        leader_id: u64,
        /// The next node id that is free for a new member. No id is used twice.
        next_node_id: u64,
    }
    if output.is_json() {
        return output.json(&MemberListView {
            members: response.members.iter().map(Into::into).collect(),
            term: response.term,
            leader_id: response.leader_id,
            next_node_id: response.next_node_id,
        });
    }
    let titles = ["NODE", "NAME", "PEER ADDRESS", "ROLE", "STATE", "APPLIED", "HEARD", "CLOCK"];
    let mut table = output.table(titles);
    align_right(&mut table, &[5, 6, 7]);
    for member in &response.members {
        let state = match names::node_state_name(member.state) {
            "UNKNOWN" if member.unreachable => output.cell(
                format!("running, but unreachable at {}", member.peer_address),
                CellTone::Bad,
            ),
            "UNKNOWN" => output.cell("not heard of", CellTone::Bad),
            name => output.cell(name, names::node_state_tone(member.state)),
        };
        // An age of 0 means current data, unless the responding node has never heard from the
        // member.
        let heard = match (member.heard_ms_ago, names::node_state_name(member.state)) {
            (0, "UNKNOWN") => "never".to_owned(),
            (ms, _) => format!("{ms} ms ago"),
        };
        table.add_row([
            output.cell(member.node_id, CellTone::Plain),
            output.cell(&member.name, CellTone::Plain),
            output.cell(&member.peer_address, CellTone::Plain),
            output.cell(member_role_text(member), CellTone::Plain),
            state,
            output.cell(member.applied_index, CellTone::Plain),
            output.cell(heard, CellTone::Plain),
            output.cell(format!("{:+} ms", member.clock_offset_ms), CellTone::Plain),
        ]);
    }
    output.show(&table)
}

/// Returns a node's Raft role for `strongroom cluster members`, such as `leader`, `learner` or
/// `joining`.
fn member_role_text(member: &Member) -> &'static str {
    match (member.change(), member.leader, member.voter) {
        (MemberChange::Awaited, ..) if member.unreachable => "joining",
        (MemberChange::Awaited, ..) => "not started yet",
        (MemberChange::Leaving, true, _) => "leader, leaving",
        (MemberChange::Leaving, false, _) => "leaving",
        (MemberChange::Joining, ..) => "joining",
        (_, true, _) => "leader",
        (_, false, true) => "voter",
        (_, false, false) => "learner",
    }
}

/// Allows a new node to join the cluster. If `old` is set, the new node replaces that member.
pub(crate) async fn add_member(
    session: &CommandSession,
    new: Option<u64>,
    old: Option<u64>,
    invitation: Option<&Path>,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom cluster add` and `cluster replace` without an invitation.
    #[derive(Serialize)]
    struct AddedMemberView {
        node_id: u64,
        /// The peer addresses to put into the new node's `cluster.join` setting.
        join: Vec<String>,
    }
    let invitation = match invitation {
        Some(path) => Some(invitation::open_invitation_file(session, path).await?),
        None => None,
    };
    let present = fetch_cluster_members(session).await?;
    let is_leaving =
        |member: &Member| Some(member.node_id) == old && member.change() == MemberChange::Leaving;
    let node_id = match new {
        Some(id) => id,
        None if present.members.iter().any(is_leaving) => bail!(
            "node {0} is being replaced already. To invite its replacement again, name it: strongroom \
             cluster replace {0} NEW-ID --invitation FILE",
            old.unwrap_or_default()
        ),
        None if present.next_node_id == 0 => bail!("the node did not say which ids are free"),
        None => present.next_node_id,
    };
    let request = AddMemberRequest { node_id, replaces: old.unwrap_or_default() };
    with_spinner(session.output, "adding the member", session.client.add_member(request)).await?;
    if let Some(target) = invitation {
        invitation::write_invitation(session, node_id, &present.members, target).await?;
        if let Some(old) = old {
            eprintln!("Node {old} leaves when node {node_id} has taken its place.");
        }
        return Ok(());
    }
    let members =
        present.members.iter().filter(|member| member.voter && Some(member.node_id) != old);
    let join: Vec<String> = members.map(|member| member.peer_address.clone()).collect();
    if session.output.is_json() {
        return session.output.json(&AddedMemberView { node_id, join });
    }
    let quoted: Vec<String> = join.iter().map(|address| format!("{address:?}")).collect();
    session.output.print_text(format!("node {node_id} can join the cluster"))?;
    eprintln!(
        "Next:\n  1. Create a certificate for node id {node_id}.\n  2. Start the node with an empty \
         data directory and this in its configuration:\n       [node]\n       id = {node_id}\n       address = \
         \"ITS-HOST:7401\"\n       [cluster]\n       join = [{}]\n     listen.peer must be an address \
         that the others can reach, such as \"0.0.0.0:7401\".\n  3. \
         Unseal it. `strongroom cluster members` shows its progress.",
        quoted.join(", ")
    );
    if let Some(old) = old {
        eprintln!("Node {old} leaves when node {node_id} has taken its place.");
    }
    Ok(())
}

/// Removes a member, and waits until it has left.
pub(crate) async fn remove_member(
    session: &CommandSession,
    node_id: u64,
    accept_loss_of_quorum: bool,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom cluster remove`.
    #[derive(Serialize)]
    struct RemovedMemberView {
        node_id: u64,
    }
    let request = RemoveMemberRequest { node_id, accept_loss_of_quorum };
    with_spinner(session.output, "removing the member", session.client.remove_member(request))
        .await?;
    let started_at = Instant::now();
    let gone = async {
        loop {
            let members = match fetch_cluster_members(session).await {
                Ok(response) => response.members,
                // The removal is committed, but it can't be carried out without a majority.
                Err(error) if accept_loss_of_quorum => {
                    bail!(
                        "node {node_id} is to leave. The other nodes have no majority, so this waits \
                         until enough of them are back ({error})"
                    );
                }
                Err(error) => {
                    return Err(error.context(format!(
                        "node {node_id} is to leave, but it is not known whether it has left"
                    )));
                }
            };
            if !members.iter().any(|member| member.node_id == node_id) {
                break;
            }
            if started_at.elapsed() > REMOVAL_TIMEOUT.max(session.settings.timeout) {
                bail!(
                    "node {node_id} is to leave, but has not left yet: `strongroom status` says what \
                     it waits for"
                );
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };
    gone.await?;
    if session.output.is_json() {
        return session.output.json(&RemovedMemberView { node_id });
    }
    session.output.print_text(format!("node {node_id} is no longer a member"))?;
    eprintln!("It seals itself when it hears of this. Stop it, and delete its data directory.");
    Ok(())
}
