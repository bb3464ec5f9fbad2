//! `strongroom status`: shows the state of each node, and the cluster's warnings.

use std::{collections::BTreeMap, iter};

use clap::Args;
use futures::future::join_all;
use serde::Serialize;
use strongroom_client::{
    Error, Node,
    proto::{NodeState, NodeStatusResponse, WaitingCeremony},
};

use crate::{
    connect::CommandSession,
    environment::Environment,
    expiry, names,
    output::{CellTone, Output, align_right, printable},
    progress::with_spinner,
    times::{span_text, time_text, unix_ms},
    views,
};

/// The exit code if every node is unsealed.
const EXIT_UNSEALED: u8 = 0;
/// The exit code if the request to any node failed.
const EXIT_NODE_FAILED: u8 = 1;
/// The exit code if every node responded, but at least one is not unsealed.
pub(crate) const EXIT_NOT_UNSEALED: u8 = 2;

/// A node, and its response to the request of `strongroom status` or the error.
type NodeStatusResult<'a> = (&'a Node, Result<NodeStatusResponse, Error>);

#[derive(Args)]
pub(crate) struct StatusArgs {
    /// For scripts: exit with 0 if any of the nodes can serve key operations, and with 2 if none
    /// can
    #[arg(long)]
    require_serving: bool,
}

/// Shows the state of every configured node.
pub(crate) async fn run(
    args: StatusArgs,
    session: CommandSession,
    environment: &Environment,
) -> anyhow::Result<u8> {
    let calls =
        session.client.nodes().iter().map(|node| async move { (node, node.status().await) });
    let responses = with_spinner(session.output, "asking the nodes", join_all(calls)).await;
    let serving =
        responses.iter().any(|(_, response)| response.as_ref().is_ok_and(serves_key_operations));
    // Check the certificates of all profiles: an operator's is used only in emergencies, so its
    // expiry would go unnoticed.
    let mut warnings = expiry::warnings_for_all_profiles(&session.settings, environment);
    let mut statuses = responses.iter().filter_map(|(_, response)| response.as_ref().ok());
    if serving && statuses.any(|status| status.warnings.iter().any(|one| one.kind == "migration")) {
        warnings.extend(super::migration::name_subjects(&session).await);
    }
    if session.output.is_json() {
        print_cluster_status_json(session.output, &responses, serving, &warnings)?;
    } else {
        print_cluster_status_table(session.output, &responses)?;
        warnings.iter().try_for_each(|line| {
            session.output.print_wrapped(format!("Warning: {}", printable(line)))
        })?;
    }
    Ok(match (args.require_serving, serving) {
        (true, true) => EXIT_UNSEALED,
        (true, false) => EXIT_NOT_UNSEALED,
        (false, _) => {
            status_exit_code(responses.iter().map(|(_, response)| response.as_ref().ok()))
        }
    })
}

fn is_node_unsealed(status: &NodeStatusResponse) -> bool {
    status.seal.as_ref().is_some_and(|seal| seal.state() == NodeState::Unsealed)
}

/// Returns whether a node is unsealed, ready and accepting key operations.
fn serves_key_operations(status: &NodeStatusResponse) -> bool {
    is_node_unsealed(status) && status.not_ready.is_empty() && status.uses_refused.is_empty()
}

/// Formats each warning once, with the nodes that report it. If no node serves key operations, that
/// comes first.
fn warning_lines(statuses: &[&NodeStatusResponse]) -> Vec<String> {
    let mut nodes = BTreeMap::<&str, Vec<&str>>::new();
    for status in statuses {
        let name = status.seal.as_ref().map_or("", |seal| seal.node_name.as_str());
        status.warnings.iter().for_each(|it| nodes.entry(&it.message).or_default().push(name));
    }
    // If all nodes are sealed, the table already shows that.
    let refuse = statuses.iter().any(|it| is_node_unsealed(it))
        && !statuses.iter().any(|it| serves_key_operations(it));
    let refusal = refuse.then(|| "NOT SERVING: these nodes refuse every use of a key".to_owned());
    let line = |(message, names): (&str, Vec<&str>)| {
        printable(&format!("Warning of {}: {message}", names.join(", "))).to_string()
    };
    refusal.into_iter().chain(nodes.into_iter().map(line)).collect()
}

/// Returns the exit code of `strongroom status`: 0 if all nodes are unsealed, 1 if any request
/// failed, and otherwise 2.
fn status_exit_code<'a>(responses: impl Iterator<Item = Option<&'a NodeStatusResponse>>) -> u8 {
    let mut code = EXIT_UNSEALED;
    for response in responses {
        let Some(status) = response else { return EXIT_NODE_FAILED };
        if !is_node_unsealed(status) {
            code = EXIT_NOT_UNSEALED;
        }
    }
    code
}

fn print_cluster_status_json(
    output: Output,
    responses: &[NodeStatusResult<'_>],
    serving: bool,
    warnings: &[String],
) -> anyhow::Result<()> {
    /// One node in the JSON output of `strongroom status`: its status, or why the request failed.
    #[derive(Serialize)]
    struct NodeStatusItem<'a> {
        address: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        status: Option<views::NodeStatusView<'a>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        error: Option<views::NodeErrorView<'a>>,
    }
    /// The JSON output of `strongroom status`.
    #[derive(Serialize)]
    struct ClusterStatusView<'a> {
        nodes: Vec<NodeStatusItem<'a>>,
        /// Whether at least one node is unsealed, ready and accepting key operations.
        serving: bool,
        /// Warnings about expiring certificates in this machine's profiles, and about what an upgrade
        /// affects.
        warnings: &'a [String],
        /// The ids of the members whose status is not in `nodes`.
        other_members: Vec<u64>,
    }
    let nodes = responses.iter().map(|(node, response)| NodeStatusItem {
        address: node.address().to_string(),
        status: response.as_ref().ok().map(Into::into),
        error: response.as_ref().err().map(Into::into),
    });
    let statuses: Vec<_> = responses.iter().flat_map(|(_, response)| response).collect();
    let other_members = unasked_members(&statuses).into_keys().collect();
    output.json(&ClusterStatusView { nodes: nodes.collect(), serving, warnings, other_members })
}

/// Prints a row for each node, followed by the cluster's versions, problems, warnings and latest
/// events.
fn print_cluster_status_table(
    output: Output,
    responses: &[NodeStatusResult<'_>],
) -> anyhow::Result<()> {
    let titles = [
        "ADDRESS", "NODE", "STATE", "SHARES", "ROLE", "TERM", "LEADER", "APPLIED", "EVENTS",
        "VERSION",
    ];
    let mut table = output.table(titles);
    align_right(&mut table, &[5, 6, 7, 8]);
    for (node, response) in responses {
        let address = output.cell(node.address(), CellTone::Plain);
        match response {
            Ok(status) => {
                let seal = status.seal.clone().unwrap_or_default();
                let plain = |text: String| output.cell(text, CellTone::Plain);
                table.add_row([
                    address,
                    plain(seal.node_name.clone()),
                    output.cell(
                        names::node_state_name(seal.state),
                        names::node_state_tone(seal.state),
                    ),
                    plain(shares_text(&seal)),
                    plain(status.role.clone()),
                    plain(status.term.to_string()),
                    plain(number_or_dash(status.leader_id)),
                    plain(status.applied_index.to_string()),
                    plain(status.audit_size.to_string()),
                    plain(seal.version.clone()),
                ]);
            }
            Err(error) => {
                let reason = if error.reason().is_empty() { "error" } else { error.reason() };
                table.add_row([
                    address,
                    output.cell("-", CellTone::Faint),
                    output.cell(reason, CellTone::Bad),
                ]);
            }
        }
    }
    // On a narrow terminal, the term goes first, and the node's address, state and shares stay.
    output.show_fitted(table, &[5, 8, 9, 6, 7, 4, 1])?;
    let statuses: Vec<_> =
        responses.iter().filter_map(|(_, response)| response.as_ref().ok()).collect();
    let lines = [
        other_member_lines(&statuses),
        statuses.iter().filter_map(|status| round_trip_line(status)).collect(),
        version_lines(&statuses),
        unsealing_lines(&statuses),
        pending_ceremony_lines(&statuses),
        problem_lines(&statuses, unix_ms()),
        background_work_lines(&statuses),
        super::rekey::progress_lines(&statuses),
        Vec::from_iter(backup_exposure_line(&statuses)),
        warning_lines(&statuses),
    ];
    lines.into_iter().flatten().try_for_each(|line| output.print_wrapped(line))?;
    if statuses.len() < responses.len()
        && statuses.iter().any(|it| is_node_unsealed(it))
        && !statuses.iter().any(|it| serves_key_operations(it))
    {
        output.print_wrapped(format!(
            "{} of {} nodes respond. The quorum needs a majority: start the others, or repair the network. \
             See docs/operations/failures.md",
            statuses.len(),
            responses.len()
        ))?;
    }
    // When piped, print these to standard error, because scripts search the output for words such
    // as "sealed" and "leader".
    for line in latest_event_lines(&statuses) {
        if output.is_terminal() {
            output.print_wrapped(line)?;
        } else {
            eprintln!("{line}");
        }
    }
    for (node, response) in responses {
        if let Err(error) = response {
            eprintln!(
                "{}",
                output.wrapped(&format!("{}: {}", node.address(), printable(error.message())))
            );
        }
    }
    Ok(())
}

/// Returns the members that are not among the responding nodes, each with the most advanced state
/// that any node reports for it.
pub(super) fn unasked_members(statuses: &[&NodeStatusResponse]) -> BTreeMap<u64, NodeState> {
    let mut members = BTreeMap::new();
    for member in statuses.iter().flat_map(|status| &status.members) {
        let state = members.entry(member.node_id).or_default();
        *state = member.state().max(*state);
    }
    for seal in statuses.iter().filter_map(|status| status.seal.as_ref()) {
        members.remove(&seal.node_id);
    }
    members
}

/// Returns a line of `strongroom status` for each cluster member that was not asked or not reached.
fn other_member_lines(statuses: &[&NodeStatusResponse]) -> Vec<String> {
    let line = |(id, state): (u64, NodeState)| {
        let heard = match state {
            NodeState::Unspecified => "silent",
            state => names::node_state_name(state.into()),
        };
        format!(
            "Node {id} is a member, but was not asked or not reached. The others find it {heard}"
        )
    };
    unasked_members(statuses).into_iter().map(line).collect()
}

/// Returns the line of `strongroom status` with one node's round-trip times to the others, if it
/// has measured any.
fn round_trip_line(status: &NodeStatusResponse) -> Option<String> {
    let measured = status.members.iter().filter(|member| member.round_trip_us > 0);
    let times: Vec<_> = measured
        .map(|member| {
            format!("{:.1} ms to node {}", member.round_trip_us as f64 / 1000.0, member.node_id)
        })
        .collect();
    let name = printable(&status.seal.as_ref()?.node_name);
    (!times.is_empty()).then(|| format!("Round trips from {name}: {}", times.join(", ")))
}

/// Formats the latest cluster events, as seen by the node that has run longest and so has seen the
/// most. A serving node is preferred.
fn latest_event_lines(statuses: &[&NodeStatusResponse]) -> Vec<String> {
    /// How many of the latest cluster events `strongroom status` prints.
    const STATUS_EVENTS_SHOWN: usize = 5;
    let witnesses = statuses.iter().filter(|status| !status.events.is_empty());
    let Some(status) =
        witnesses.max_by_key(|status| (serves_key_operations(status), status.uptime_seconds))
    else {
        return Vec::new();
    };
    let name = status.seal.as_ref().map_or("", |seal| seal.node_name.as_str());
    let events = status.events.iter().skip(status.events.len().saturating_sub(STATUS_EVENTS_SHOWN));
    let lines = events.map(|event| format!("  {}  {}", time_text(event.time_ms), event.message));
    let lines = iter::once(format!("Latest changes, as {name} saw them:")).chain(lines);
    lines.map(|line| printable(&line)).collect()
}

/// Describes the key material that is in no backup, as reported by the node with the highest
/// applied index.
fn backup_exposure_line(statuses: &[&NodeStatusResponse]) -> Option<String> {
    let with_exposure = statuses.iter().filter(|status| status.backup_exposure.is_some());
    let exposure =
        with_exposure.max_by_key(|status| status.applied_index)?.backup_exposure.as_ref()?;
    let line =
        format!("{}. See docs/operations/disaster-recovery.md", printable(&exposure.message));
    (!exposure.message.is_empty()).then_some(line)
}

/// Returns a line for each program version that the nodes run, and one for the cluster version in
/// use.
fn version_lines(statuses: &[&NodeStatusResponse]) -> Vec<String> {
    let seals = statuses.iter().filter_map(|status| status.seal.as_ref());
    let mut nodes = BTreeMap::<_, Vec<&str>>::new();
    for seal in seals.clone() {
        let program = (&seal.version, &seal.commit, seal.cluster_version_max);
        nodes.entry(program).or_default().push(&seal.node_name);
    }
    let programs = nodes.into_iter().map(|((version, commit, cluster_version_max), names)| {
        let names = names.join(", ");
        let line = format!(
            "Version {version} (commit {commit}, cluster version {cluster_version_max}): {names}"
        );
        printable(&line).to_string()
    });
    let in_use = seals.map(|seal| seal.cluster_version).max().filter(|version| *version != 0);
    programs.chain(in_use.map(|version| format!("Cluster version in use: {version}"))).collect()
}

/// Describes what sealed nodes are waiting for, and the share holders, unsealers and maintenance
/// window as reported by the node with the highest applied index.
fn unsealing_lines(statuses: &[&NodeStatusResponse]) -> Vec<String> {
    let mut lines = Vec::new();
    for seal in statuses
        .iter()
        .filter_map(|it| it.seal.as_ref())
        .filter(|it| it.state() == NodeState::Sealed)
    {
        if !seal.waiting_for.is_empty() {
            lines.push(format!("{} is waiting for {}", seal.node_name, seal.waiting_for));
        }
        if (seal.node_marked || seal.cluster_marked)
            && (!seal.unsealers.is_empty() || seal.window_ends_ms != 0)
        {
            lines.push(format!(
                "{} needs shares: it was sealed on purpose, restored, or never unsealed",
                seal.node_name
            ));
        }
    }
    let newest =
        statuses.iter().max_by_key(|status| status.applied_index).and_then(|it| it.seal.as_ref());
    if let Some(seal) = newest {
        let proved = seal.holders.iter().map(|it| {
            let name =
                if it.name.is_empty() { format!("share {}", it.index) } else { it.name.clone() };
            format!(
                "{name} {:.10}",
                if it.proved_ms == 0 { "never".to_owned() } else { time_text(it.proved_ms) }
            )
        });
        let nodes = seal.window_node_ids.iter().map(ToString::to_string);
        let window =
            format!("Maintenance window until {} for the nodes", time_text(seal.window_ends_ms));
        let lists: [(_, Vec<_>); 3] = [
            ("Shares last verified", proved.collect()),
            ("Unsealers", seal.unsealers.iter().map(|it| it.name.clone()).collect()),
            (&window, nodes.collect()),
        ];
        lines.extend(
            lists
                .iter()
                .filter(|(_, list)| !list.is_empty())
                .map(|(title, list)| format!("{title}: {}", list.join(", "))),
        );
    }
    lines.iter().map(|line| printable(line)).collect()
}

/// Returns a line of `strongroom status` for each ceremony that is waiting for shares.
fn pending_ceremony_lines(statuses: &[&NodeStatusResponse]) -> Vec<String> {
    let mut lines = Vec::new();
    for seal in statuses.iter().filter_map(|status| status.seal.as_ref()) {
        for WaitingCeremony { kind, progress, needed } in &seal.ceremonies {
            lines.push(printable(&format!(
                "A ceremony waits on {} with {progress} of {needed} shares. An operator ends it with `strongroom {kind} cancel --profile operator`",
                seal.node_name
            )));
        }
    }
    lines
}

/// The largest difference between clocks that is not reported.
const CLOCK_SKEW_MAX_MS: u64 = 60_000;

/// Describes the problems of unsealed nodes, and clock differences. `now` is this machine's time in
/// Unix milliseconds.
fn problem_lines(statuses: &[&NodeStatusResponse], now: u64) -> Vec<String> {
    let mut lines = Vec::new();
    for status in statuses {
        let seal = status.seal.as_ref();
        let name = seal.map_or("", |seal| seal.node_name.as_str());
        // The table already shows the state of nodes that are not unsealed.
        if seal.is_some_and(|seal| seal.state() == NodeState::Unsealed) {
            if !status.not_ready.is_empty() {
                lines.push(format!("{name} is not ready: {}", status.not_ready));
            } else if !status.uses_refused.is_empty() {
                lines.push(format!("{name} refuses uses of keys: {}", status.uses_refused));
            }
        }
        let apart = status.clock_ms.abs_diff(now);
        if apart > CLOCK_SKEW_MAX_MS {
            let side = if status.clock_ms > now { "ahead of" } else { "behind" };
            let apart = span_text(apart);
            lines.push(format!("The clock of {name} is {apart} {side} this machine's"));
        }
    }
    let ahead = statuses.iter().map(|status| status.cluster_time_ahead_ms).max().unwrap_or(0);
    if ahead > CLOCK_SKEW_MAX_MS {
        let ahead = span_text(ahead);
        lines.push(format!(
            "Cluster time is {ahead} ahead of the nodes' clocks: see docs/operations/failures.md, \
             \"A clock that was ahead\""
        ));
    }
    lines
}

/// Describes the cluster's background work, as reported by the node with the highest applied index.
fn background_work_lines(statuses: &[&NodeStatusResponse]) -> Vec<String> {
    let newest = statuses.iter().max_by_key(|status| status.applied_index);
    let Some(status) = newest.filter(|status| status.next_task_due_ms != 0) else {
        return reencryption_lines(statuses);
    };
    let since = time_text(status.next_task_due_ms);
    let line = if status.tasks_due == 0 {
        format!("Next deletion or rotation of a key: {since}")
    } else {
        // Only the leader runs these tasks.
        let leader = statuses.iter().find(|status| status.role == "leader");
        let by = leader.map_or_else(
            || "none of these nodes is the leader".to_owned(),
            |leader| {
                let name = leader.seal.as_ref().map_or("", |seal| seal.node_name.as_str());
                format!("{} a minute by {name}", leader.tasks_per_minute)
            },
        );
        format!("Deletions and rotations of keys due since {since}: {}; {by}", status.tasks_due)
    };
    iter::once(line).chain(reencryption_lines(statuses)).collect()
}

/// Returns the line of `strongroom status` that counts the rows still encrypted under older barrier
/// epochs, if there are any.
fn reencryption_lines(statuses: &[&NodeStatusResponse]) -> Vec<String> {
    // Sealed nodes can't report this.
    let left = statuses.iter().map(|status| status.rows_to_rewrite).max().unwrap_or(0);
    let line = format!("Rows still encrypted under older barrier epochs: {left}");
    if left == 0 { Vec::new() } else { vec![line] }
}

/// Formats the `SHARES` column: the progress (`2 of 3 given`) while the node is sealed, and
/// otherwise the threshold and the total (`3 of 5`).
fn shares_text(seal: &strongroom_client::proto::SealStatusResponse) -> String {
    match (seal.threshold, seal.state()) {
        (0, _) => "-".to_owned(),
        (threshold, NodeState::Sealed) => format!("{} of {threshold} given", seal.progress),
        (threshold, _) => format!("{threshold} of {}", seal.shares),
    }
}

/// Formats a number for the table of `strongroom status`, with `-` for 0.
fn number_or_dash(number: u64) -> String {
    if number == 0 { "-".to_owned() } else { number.to_string() }
}

#[cfg(test)]
mod tests {
    use strongroom_client::proto::SealStatusResponse;

    use super::*;

    fn status(state: NodeState) -> NodeStatusResponse {
        let seal = SealStatusResponse { state: state.into(), ..Default::default() };
        NodeStatusResponse { seal: Some(seal), ..Default::default() }
    }

    #[test]
    fn each_program_is_named_with_its_nodes() {
        let node = |name: &str, commit: &str, cluster_version_max| NodeStatusResponse {
            seal: Some(SealStatusResponse {
                node_name: name.to_owned(),
                version: "0.12.0".to_owned(),
                commit: commit.to_owned(),
                cluster_version_max,
                cluster_version: 24,
                ..SealStatusResponse::default()
            }),
            ..NodeStatusResponse::default()
        };
        let nodes = [node("a", "abc", 24), node("b", "def", 25), node("c", "abc", 24)];
        let lines = [
            "Version 0.12.0 (commit abc, cluster version 24): a, c",
            "Version 0.12.0 (commit def, cluster version 25): b",
            "Cluster version in use: 24",
        ];
        assert_eq!(version_lines(&nodes.each_ref()), lines);
    }

    #[test]
    fn an_unreachable_node_is_an_error_whatever_the_others_say() {
        let unsealed = status(NodeState::Unsealed);
        assert_eq!(status_exit_code([Some(&unsealed), None].into_iter()), EXIT_NODE_FAILED);
    }

    #[test]
    fn a_backlog_is_told_with_its_age_and_whoever_works_on_it() {
        let of_node = |role: &str, name: &str| {
            let mut status = status(NodeState::Unsealed);
            status.role = role.to_owned();
            status.seal.get_or_insert_default().node_name = name.to_owned();
            status
        };
        let mut follower = of_node("follower", "a");
        let leader = NodeStatusResponse {
            tasks_per_minute: 70,
            rows_to_rewrite: 3,
            ..of_node("leader", "b")
        };
        assert!(
            background_work_lines(&[]).is_empty() && background_work_lines(&[&follower]).is_empty()
        );
        follower.applied_index = 9;
        follower.next_task_due_ms = 1;
        assert!(background_work_lines(&[&follower])[0].starts_with("Next deletion or rotation"));
        follower.tasks_due = 1_200;
        let lines = background_work_lines(&[&follower, &leader]);
        assert!(lines[0].ends_with(": 1200; 70 a minute by b"), "{lines:?}");
        assert_eq!(lines[1], "Rows still encrypted under older barrier epochs: 3");
        assert!(
            background_work_lines(&[&follower])[0].ends_with("none of these nodes is the leader")
        );
    }

    #[test]
    fn a_node_that_refuses_uses_and_clocks_that_are_wrong_are_told() {
        const DAY_MS: u64 = 86_400_000;
        let now = 100 * DAY_MS;
        let mut node = status(NodeState::Unsealed);
        node.seal.get_or_insert_default().node_name = "a".to_owned();
        node.clock_ms = now - CLOCK_SKEW_MAX_MS;
        node.cluster_time_ahead_ms = CLOCK_SKEW_MAX_MS;
        assert!(problem_lines(&[&node], now).is_empty());

        node.uses_refused = "the data disk has less free space than its reserve".to_owned();
        let refuses = "a refuses uses of keys: the data disk has less free space than its reserve";
        assert_eq!(problem_lines(&[&node], now), [refuses]);
        node.not_ready = node.uses_refused.clone();
        assert_eq!(
            problem_lines(&[&node], now),
            ["a is not ready: the data disk has less free space than its reserve"]
        );

        let sealed = NodeStatusResponse { seal: status(NodeState::Sealed).seal, ..node.clone() };
        assert!(problem_lines(&[&sealed], now).is_empty(), "the table says it");
        let ahead = NodeStatusResponse {
            clock_ms: now + 3 * DAY_MS,
            cluster_time_ahead_ms: 90 * DAY_MS,
            ..status(NodeState::Unsealed)
        };
        let lines = problem_lines(&[&ahead], now);
        assert!(lines[0].ends_with("is 3 days ahead of this machine's"), "{lines:?}");
        assert!(lines[1].starts_with("Cluster time is 90 days ahead"), "{lines:?}");
    }

    #[test]
    fn every_state_but_unsealed_is_exit_code_two() {
        let unsealed = status(NodeState::Unsealed);
        for state in [NodeState::Sealed, NodeState::Uninitialised, NodeState::Verifying] {
            let other = status(state);
            assert_eq!(
                status_exit_code([Some(&unsealed), Some(&other)].into_iter()),
                EXIT_NOT_UNSEALED
            );
        }
        assert_eq!(
            status_exit_code([Some(&NodeStatusResponse::default())].into_iter()),
            EXIT_NOT_UNSEALED
        );
        assert_eq!(status_exit_code([Some(&unsealed), Some(&unsealed)].into_iter()), EXIT_UNSEALED);
    }
}
