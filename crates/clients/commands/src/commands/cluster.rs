//! `strongroom cluster`: manages members, leadership, key epochs, snapshots and the erasure of
//! deleted key material.

use std::{path::PathBuf, time::Duration};

use clap::Subcommand;
use serde::Serialize;
use strongroom_client::{
    limits,
    proto::{
        AcceptTimeRequest, DropEpochRequest, EpochKind, EraseDeletedRequest, ListEpochsRequest,
        RotateBarrierRequest, TakeSnapshotRequest, TransferLeaderRequest,
    },
};

use crate::{
    commands::{
        EXIT_SUCCESS,
        certificate_authority::{self, CaCommand},
        members,
        migration::{self, MigrationArgs},
    },
    connect::CommandSession,
    names,
    output::{CellTone, align_right},
    progress::with_spinner,
};

/// The help text of `strongroom cluster add`, which adds a node.
const CLUSTER_ADD_HELP: &str = "\
If the cluster has its own CA (see `cluster ca`), invite the node:
  strongroom cluster add --invitation node-4.invitation
Copy that file to the new machine, and run `strongroom join` there.

Otherwise the new node needs a certificate with its id, an empty data directory, and the address of any
member:
  [cluster]
  join = [\"node-1.example.org:7401\"]

The new node receives the cluster's data, and becomes a voter once it has been healthy for a
while. Unseal it like the other nodes.";

/// The help text of `strongroom cluster replace`, which replaces a node with a new one.
const CLUSTER_REPLACE_HELP: &str = "\
Start the new node as for `cluster add`. The old node stays a member until the new one is a voter
and, if the old node is unsealed, is unsealed too. A node id can't be reused: a node that lost
its data directory must rejoin under a new id.";

#[derive(Subcommand)]
pub(crate) enum ClusterCommand {
    /// List the cluster's members, as the responding node sees them
    Members,
    /// Add a new node to the cluster
    #[command(after_help = CLUSTER_ADD_HELP)]
    Add {
        /// Id of the new node, as in its certificate [default: the next free one]
        #[arg(value_name = "NEW-ID")]
        node_id: Option<u64>,
        /// Write an invitation to this file. The new node uses it to get its certificate from the
        /// cluster's CA
        #[arg(long, value_name = "FILE")]
        invitation: Option<PathBuf>,
    },
    /// Add a new node, and remove an old one once the new one has taken over
    #[command(after_help = CLUSTER_REPLACE_HELP)]
    Replace {
        /// Id of the node to remove; it may be down
        #[arg(value_name = "OLD-ID")]
        old: u64,
        /// Id of the new node, as in its certificate [default: the next free one]
        #[arg(value_name = "NEW-ID")]
        new: Option<u64>,
        /// Write an invitation to this file, as `cluster add` does
        #[arg(long, value_name = "FILE")]
        invitation: Option<PathBuf>,
    },
    /// Remove a node from the cluster
    Remove {
        /// Id of the node
        #[arg(value_name = "ID")]
        node_id: u64,
        /// Remove the node even if too few of the others are reachable. The cluster is then
        /// unavailable until they are back
        #[arg(long)]
        accept_loss_of_quorum: bool,
    },
    /// Manage the cluster's own CA, which issues the certificates of its nodes
    #[command(subcommand)]
    Ca(CaCommand),
    /// List what the migration of an upgraded cluster holds back, or accept that list
    Migration(MigrationArgs),
    /// Accept a leap of the nodes' clocks, as an administrator or operator
    #[command(after_help = "\
Run this only if `strongroom status` warns of a leap, and the clocks are right. The cluster then
erases everything that has expired by that date.

Example:
  strongroom cluster accept-time 2027-03-01")]
    AcceptTime {
        /// Today's date in UTC; the nodes' clocks must show it
        date: String,
    },
    /// Start a new barrier and audit epoch: new data is encrypted under new keys
    RotateBarrier,
    /// List the epochs, and how much data is still encrypted under each
    Epochs,
    /// Drop an epoch that no longer encrypts any data
    DropEpoch {
        /// Kind of epoch
        kind: EpochKindArg,
        /// Number of the epoch
        epoch: u32,
        /// Drop an audit epoch even if archived events need it: their private part is permanently
        /// lost
        #[arg(long)]
        discard_archived: bool,
    },
    /// Transfer Raft leadership to another node
    TransferLeader {
        /// Id of the new leader [default: the most up-to-date node]
        #[arg(long, value_name = "ID", default_value_t = 0)]
        node_id: u64,
    },
    /// Take a snapshot on every given node, and purge its Raft log as configured
    Snapshot,
    /// Erase deleted key material from the files of every given node immediately
    Erase,
}

#[derive(Clone, Copy, clap::ValueEnum)]
pub(crate) enum EpochKindArg {
    /// Keys that encrypt the stored data
    Barrier,
    /// Keys that encrypt the private parts of audit records
    Audit,
}

impl From<EpochKindArg> for EpochKind {
    fn from(kind: EpochKindArg) -> Self {
        match kind {
            EpochKindArg::Barrier => Self::Barrier,
            EpochKindArg::Audit => Self::Audit,
        }
    }
}

/// Runs a subcommand of `strongroom cluster`.
pub(crate) async fn run(command: ClusterCommand, session: CommandSession) -> anyhow::Result<u8> {
    match command {
        ClusterCommand::Members => members::list_cluster_members(&session).await?,
        ClusterCommand::Add { node_id, invitation } => {
            members::add_member(&session, node_id, None, invitation.as_deref()).await?;
        }
        ClusterCommand::Replace { old, new, invitation } => {
            members::add_member(&session, new, Some(old), invitation.as_deref()).await?;
        }
        ClusterCommand::Ca(command) => return certificate_authority::run(&command, &session).await,
        ClusterCommand::Remove { node_id, accept_loss_of_quorum } => {
            members::remove_member(&session, node_id, accept_loss_of_quorum).await?;
        }
        ClusterCommand::Migration(args) => migration::run(args, &session).await?,
        ClusterCommand::AcceptTime { date } => accept_time(date, &session).await?,
        ClusterCommand::RotateBarrier => rotate_barrier(&session).await?,
        ClusterCommand::Epochs => list_keyring_epochs(&session).await?,
        ClusterCommand::DropEpoch { kind, epoch, discard_archived } => {
            drop_epoch(kind, epoch, discard_archived, &session).await?
        }
        ClusterCommand::TransferLeader { node_id } => transfer_leader(node_id, &session).await?,
        ClusterCommand::Snapshot => take_raft_snapshots(&session).await?,
        ClusterCommand::Erase => erase_deleted_key_material(&session).await?,
    }
    Ok(EXIT_SUCCESS)
}

/// Confirms that the nodes' clocks show today's date, so that cluster time follows them.
async fn accept_time(date: String, session: &CommandSession) -> anyhow::Result<()> {
    let output = session.output;
    let call = session.client.accept_time(AcceptTimeRequest { date: date.clone() });
    let is_unchanged = with_spinner(output, "accepting the time", call).await?.unchanged;
    if is_unchanged {
        output.note_unchanged();
    }
    if output.is_json() {
        return output.json(&serde_json::json!({ "date": date }));
    }
    let already = if is_unchanged { " already" } else { "" };
    output
        .print_text(format!("Cluster time{already} follows the nodes' clocks, which show {date}."))
}

/// Runs `cluster rotate-barrier`: starts new epochs of the keys that encrypt stored rows and audit
/// records, and prints their numbers.
async fn rotate_barrier(session: &CommandSession) -> anyhow::Result<()> {
    /// The JSON output of `strongroom cluster rotate-barrier`.
    #[derive(Serialize)]
    struct RotatedEpochsView {
        /// The new generation of the key that encrypts stored rows.
        barrier_epoch: u32,
        /// The new generation of the key that encrypts audit records.
        audit_epoch: u32,
    }
    let output = session.output;
    let call = session.client.rotate_barrier(RotateBarrierRequest {});
    let response = with_spinner(output, "rotating the barrier", call).await?;
    let rotated = RotatedEpochsView {
        barrier_epoch: response.barrier_epoch,
        audit_epoch: response.audit_epoch,
    };
    if output.is_json() {
        return output.json(&rotated);
    }
    output.print_text(format!(
        "barrier epoch {}, audit epoch {}",
        rotated.barrier_epoch, rotated.audit_epoch
    ))
}

async fn list_keyring_epochs(session: &CommandSession) -> anyhow::Result<()> {
    /// One generation of keys in the keyring, as `strongroom cluster epochs` prints it.
    #[derive(Serialize)]
    struct EpochListItem {
        /// Whether this is an epoch of the barrier key or of the audit key.
        kind: &'static str,
        /// The number of this generation of keys in the keyring.
        epoch: u32,
        /// How many stored rows or audit records are still encrypted under this epoch.
        count: u64,
    }
    /// The JSON output of `strongroom cluster epochs`: the generations of keys in the keyring.
    #[derive(Serialize)]
    struct EpochListView {
        epochs: Vec<EpochListItem>,
    }
    let output = session.output;
    let call = session.client.list_epochs(ListEpochsRequest {});
    let response = with_spinner(output, "asking for the epochs", call).await?;
    let epochs: Vec<_> = response
        .epochs
        .iter()
        .map(|epoch| EpochListItem {
            kind: names::epoch_kind_name(epoch.kind),
            epoch: epoch.epoch,
            count: epoch.count,
        })
        .collect();
    if output.is_json() {
        return output.json(&EpochListView { epochs });
    }
    let mut table = output.table(["KIND", "EPOCH", "COUNT"]);
    align_right(&mut table, &[1, 2]);
    for epoch in &epochs {
        table.add_row([
            output.cell(epoch.kind, CellTone::Plain),
            output.cell(epoch.epoch, CellTone::Plain),
            output.cell(epoch.count, CellTone::Plain),
        ]);
    }
    output.show(&table)
}

/// Runs `cluster drop-epoch`: removes an old generation of the barrier or audit key from the
/// keyring.
async fn drop_epoch(
    kind: EpochKindArg,
    epoch: u32,
    discard_archived: bool,
    session: &CommandSession,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom cluster drop-epoch`.
    #[derive(Serialize)]
    struct DroppedEpochView {
        /// Whether an epoch of the barrier key or of the audit key was removed from the keyring.
        kind: &'static str,
        /// The number of the generation of keys that was removed from the keyring.
        epoch: u32,
    }
    let kind = EpochKind::from(kind).into();
    let call = session.client.drop_epoch(DropEpochRequest { kind, epoch, discard_archived });
    with_spinner(session.output, "dropping the epoch", call).await?;
    let kind = names::epoch_kind_name(kind);
    if session.output.is_json() {
        return session.output.json(&DroppedEpochView { kind, epoch });
    }
    session.output.print_text(format!("{kind} epoch {epoch} is dropped"))
}

/// Transfers the leadership, trying each node in turn because only the leader can hand it over.
async fn transfer_leader(node_id: u64, session: &CommandSession) -> anyhow::Result<()> {
    /// The JSON output of `strongroom cluster transfer-leader`.
    #[derive(Serialize)]
    struct NewLeaderView {
        leader_id: u64,
    }
    let mut last = None;
    for node in session.client.responsive_first().await? {
        let call = node.transfer_leader(TransferLeaderRequest { node_id });
        match with_spinner(session.output, "handing leadership over", call).await {
            Ok(response) => {
                let leader_id = response.leader_id;
                if session.output.is_json() {
                    return session.output.json(&NewLeaderView { leader_id });
                }
                return session.output.print_text(format!("node {leader_id} is the leader"));
            }
            // Don't retry a transfer that may have taken effect.
            Err(error) if !error.is_surely_not_executed() => return Err(error.into()),
            Err(error) => last = Some(error),
        }
    }
    match last {
        Some(error) => Err(error.into()),
        None => anyhow::bail!("no node is configured"),
    }
}

/// Runs `cluster snapshot`: has each configured node take a snapshot, and prints its log index.
async fn take_raft_snapshots(session: &CommandSession) -> anyhow::Result<()> {
    /// The Raft snapshot that one node took for `strongroom cluster snapshot`.
    #[derive(Serialize)]
    struct NodeSnapshotView {
        address: String,
        /// The last Raft log index that the snapshot includes.
        snapshot_index: u64,
    }
    /// The JSON output of `strongroom cluster snapshot`.
    #[derive(Serialize)]
    struct SnapshotResultsView {
        nodes: Vec<NodeSnapshotView>,
    }
    let mut nodes = Vec::new();
    for node in session.client.nodes() {
        let call = node.take_snapshot(TakeSnapshotRequest {});
        let response = with_spinner(session.output, "taking a snapshot", call).await?;
        let address = node.address().to_string();
        session
            .output
            .print_text(format!("{address}: snapshot at index {}", response.snapshot_index))?;
        nodes.push(NodeSnapshotView { address, snapshot_index: response.snapshot_index });
    }
    if session.output.is_json() {
        session.output.json(&SnapshotResultsView { nodes })
    } else {
        Ok(())
    }
}

/// The timeout of an erase request: the longest deadline that nodes allow.
const ERASE_TIMEOUT: Duration = Duration::from_millis(limits::DEADLINE_MAX_MS);

/// Runs `cluster erase`: has each configured node remove deleted key material from its files.
async fn erase_deleted_key_material(session: &CommandSession) -> anyhow::Result<()> {
    /// How far one node has erased deleted key material from its disk, for
    /// `strongroom cluster erase`.
    #[derive(Serialize)]
    struct NodeErasureView {
        address: String,
        /// The Raft log index up to which all deleted key material is erased, or 0 if nothing was
        /// ever deleted.
        erased_index: u64,
    }
    /// The JSON output of `strongroom cluster erase`, which erases deleted key material from the
    /// nodes' disks.
    #[derive(Serialize)]
    struct EraseResultsView {
        nodes: Vec<NodeErasureView>,
    }
    let mut nodes = Vec::new();
    for node in session.client.nodes() {
        // The usual timeout is too short, because the node rewrites files.
        let node = node.with_timeout(ERASE_TIMEOUT);
        let call = node.erase_deleted(EraseDeletedRequest {});
        let response = with_spinner(session.output, "erasing deleted key material", call).await?;
        let (address, erased_index) = (node.address().to_string(), response.erased_index);
        session.output.print_text(match erased_index {
            0 => format!("{address}: nothing was ever deleted"),
            index => format!("{address}: everything deleted up to index {index} is erased"),
        })?;
        nodes.push(NodeErasureView { address, erased_index });
    }
    if session.output.is_json() { session.output.json(&EraseResultsView { nodes }) } else { Ok(()) }
}
