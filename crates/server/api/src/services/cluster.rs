//! The gRPC service `strongroom.v1.Cluster`: members, leadership, status and the barrier's epochs.

mod migration;
mod overview;
mod risks;
mod time;

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_base::{BarrierEpoch, NodeId};
use strongroom_diagnosis::{readiness, status};
use strongroom_jobs::erasure;
use strongroom_model::{self as model, DecisionContext, MemberChange, Refusal, facts};
use strongroom_node::{
    cluster::{leadership, member_list},
    commit::{
        attempt::{RequestEffect, commit, read},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
    membership::members,
    secrets::{Secrets, lifecycle::NodePhase, records},
};
use strongroom_operations::Reason;
use strongroom_raft::RaftError;
use strongroom_server_common::logging;
use strongroom_store_proto::store::EpochKind;
use strongroom_wire::v1;
use tonic::Status;

use super::{
    handler::{HandlerError, NoCaller},
    seal_status,
};

/// Implements the gRPC service `strongroom.v1.Cluster`, which reports on and administers the
/// cluster.
#[derive(Clone)]
pub(crate) struct ClusterService {
    core: Arc<NodeCore>,
    /// Keeps `EraseDeleted` and the background job from erasing deleted key material at the same
    /// time.
    erasure_lock: Arc<erasure::ErasureLock>,
}

impl ClusterService {
    #[must_use]
    pub(crate) fn new(core: Arc<NodeCore>, erasure_lock: Arc<erasure::ErasureLock>) -> Self {
        Self { core, erasure_lock }
    }

    /// Returns the secrets under which a decision is being made. Fails if the keyring has changed
    /// since, in which case the decision will be superseded anyway.
    fn secrets_for_decision(&self, ctx: &DecisionContext<'_>) -> Result<Arc<Secrets>, Refusal> {
        self.core
            .lifecycle
            .secrets()
            .filter(|secrets| secrets.keyring_revision() == ctx.keyring_revision)
            .ok_or(Refusal::Unauthenticated)
    }

    /// Commits a newly signed list of members in which one node is added, replaced or removed.
    async fn change_members(
        &self,
        caller: &UnverifiedCaller,
        change: MemberChange,
    ) -> Result<(), Status> {
        let core = &self.core;
        // The voters decide whether a cancelled replacement keeps the old member.
        let voters = member_list::committed_voters(&core.cluster, caller.deadline().0).await;
        let voters = voters.ok_or_else(errors::no_quorum)?;
        commit(core, caller, RequestEffect::Change, |ctx, by, _| {
            let table = model::RowTable::Keys;
            let unreadable =
                |error: records::RecordsError| model::ReadError { table, source: Box::new(error) };
            let current = member_list::desired_members(core).map_err(unreadable)?;
            let sign = |list: &[u8]| {
                Ok(self.secrets_for_decision(ctx)?.member_signer().sign_members(list).to_vec())
            };
            let current = (&current.members, current.revision);
            model::change_members(ctx, by, current, change, &voters, sign)
        })
        .await
    }

    /// Checks that the caller may perform an administrative action, such as taking a snapshot, and
    /// commits its audit record.
    async fn authorise_and_audit(
        &self,
        caller: &UnverifiedCaller,
        operation: Operation,
        facts: &[strongroom_audit::AuditFact],
    ) -> Result<(), Status> {
        commit(&self.core, caller, RequestEffect::Change, |ctx, by, _| {
            model::record_administrative_action(ctx, by, operation, facts)
        })
        .await
    }
}

fn parse_node_id(field: &'static str, id: u64) -> Result<NodeId, Status> {
    NodeId::new(id).map_err(|error| errors::invalid_value(field, &error))
}

/// Parses whether a request is about the keyring's epochs for rows (barrier) or those for audit
/// records.
fn parse_epoch_kind(kind: i32) -> Result<EpochKind, Status> {
    match kind {
        1 => Ok(EpochKind::Barrier),
        2 => Ok(EpochKind::Audit),
        _ => Err(errors::invalid_argument("kind", "must be BARRIER or AUDIT")),
    }
}

/// Converts a node's seal phase to its number in `strongroom.v1.NodeState`.
fn node_phase_to_wire(phase: NodePhase) -> i32 {
    phase as i32
}

serve!(ClusterService: cluster_server::Cluster);

impl ClusterService {
    /// Handles `ListMembers`: returns each node's address, Raft role, seal state and warnings, as
    /// this node sees them.
    async fn list_members(
        &self,
        caller: UnverifiedCaller,
        _: v1::ListMembersRequest,
    ) -> Result<v1::ListMembersResponse, HandlerError> {
        let core = &self.core;
        let response = read(core, &caller, Operation::ListMembers, None, |ctx, by| {
            if let Err(refusal) =
                model::check_operation_allowed(ctx, by, Operation::ListMembers, None)?
            {
                return Ok(Err(refusal));
            }
            let raft = core.cluster.raft.status();
            let next_node_id = member_list::desired_members(core)
                .map_or(0, |wanted| wanted.members.next_node_id());
            let members = status::members(core).into_iter().map(|member| v1::Member {
                node_id: member.node.value(),
                name: member.name,
                peer_address: member.address,
                voter: member.voter,
                leader: raft.leader == Some(member.node),
                state: member.phase.map_or(0, node_phase_to_wire),
                applied_index: member.applied.0,
                heard_ms_ago: member.heard_ms_ago,
                clock_offset_ms: member.clock_offset_ms,
                change: member.change.into(),
                version: member.version,
                client_address: member.client_address,
                certificate_not_after_ms: member.certificate_not_after.0,
                unreachable: member.unreachable,
                warnings: member.warnings,
                issuer_id: member.setup.as_ref().map(|it| it.issuer.clone()).unwrap_or_default(),
                trusted_ca_ids: member.setup.map(|it| it.trusted.clone()).unwrap_or_default(),
            });
            Ok(Ok(v1::ListMembersResponse {
                members: members.collect(),
                term: raft.term.0,
                leader_id: raft.leader.map_or(0, NodeId::value),
                next_node_id,
            }))
        })
        .await?;
        Ok(response)
    }

    /// Handles `AddMember`: allows a node to join the cluster, optionally in place of another.
    async fn add_member(
        &self,
        caller: UnverifiedCaller,
        request: v1::AddMemberRequest,
    ) -> Result<v1::AddMemberResponse, HandlerError> {
        let v1::AddMemberRequest { node_id, replaces } = request;
        let new = parse_node_id("node_id", node_id)?;
        let change = match replaces {
            0 => MemberChange::Add(new),
            old => MemberChange::Replace { new, old: parse_node_id("replaces", old)? },
        };
        self.change_members(&caller, change).await?;
        Ok(v1::AddMemberResponse {})
    }

    /// Handles `RemoveMember`: removes a node from the cluster. Refuses to put the quorum at risk
    /// unless the caller accepts that.
    async fn remove_member(
        &self,
        caller: UnverifiedCaller,
        request: v1::RemoveMemberRequest,
    ) -> Result<v1::RemoveMemberResponse, HandlerError> {
        let v1::RemoveMemberRequest { node_id, accept_loss_of_quorum } = request;
        let node = parse_node_id("node_id", node_id)?;
        let timeout = caller.deadline().half_of_time_left();
        if !accept_loss_of_quorum
            && let Some(risk) = members::risk_of_removal(&self.core, node, timeout).await
        {
            return Err(errors::precondition(Reason::QuorumAtRisk, risk).into());
        }
        let without_majority = accept_loss_of_quorum;
        self.change_members(&caller, MemberChange::Remove { node, without_majority }).await?;
        Ok(v1::RemoveMemberResponse {})
    }

    /// Handles `NodeStatus`: returns this node's seal state, Raft position, readiness and warnings.
    /// Needs no login.
    async fn node_status(
        &self,
        _: NoCaller,
        _: v1::NodeStatusRequest,
    ) -> Result<v1::NodeStatusResponse, HandlerError> {
        let core = &self.core;
        let raft = core.cluster.raft.status();
        let point = core.replica.hash_points.newest();
        let (audit_size, audit_root) = status::audit_size_and_root(&core.replica);
        Ok(v1::NodeStatusResponse {
            seal: Some(seal_status(core)),
            role: raft.role.name().to_owned(),
            term: raft.term.0,
            leader_id: raft.leader.map_or(0, NodeId::value),
            last_log_index: raft.last_log.map_or(0, |index| index.0),
            committed_index: raft.committed.map_or(0, |index| index.0),
            applied_index: core.cluster.raft.applied().0,
            snapshot_index: raft.snapshot.map_or(0, |index| index.0),
            state_hash: point.map(|(_, hash)| hash.to_string()).unwrap_or_default(),
            state_hash_index: point.map_or(0, |(index, _)| index.0),
            audit_size,
            audit_root,
            cluster_time_ms: core.replica.cluster_time().0,
            disk_free_bytes: core.replica.disk.free_bytes(),
            uptime_seconds: core.started.elapsed().as_secs(),
            next_task_due_ms: core.monitoring.sample().first_due.0,
            erasure_pending: core.monitoring.sample().is_erasure_pending,
            tasks_due: core.monitoring.sample().tasks_due,
            tasks_done: core.monitoring.metrics.tasks.total(),
            tasks_per_minute: core.monitoring.sample().tasks_per_minute,
            rows_to_rewrite: core.monitoring.sample().rows_to_rewrite,
            not_ready: readiness::why_not_ready(core).unwrap_or_default().to_owned(),
            uses_refused: readiness::why_no_key_operations(core).unwrap_or_default().to_owned(),
            clock_ms: core.clock.now().0,
            cluster_time_ahead_ms: core.cluster.time_lead.ms(),
            warnings: status::own_warnings(core),
            events: core.monitoring.events.latest(),
            rekey: strongroom_diagnosis::rekey::progress(core),
            backup_exposure: strongroom_jobs::backup::exposure::current_exposure(core),
            members: status::members(core)
                .iter()
                .filter(|member| member.change != v1::MemberChange::Awaited)
                .map(|member| v1::MemberState {
                    round_trip_us: member.round_trip_us,
                    node_id: member.node.value(),
                    state: member.phase.map_or(0, |phase| phase as i32),
                })
                .collect(),
        })
    }

    /// Handles `Diagnose`: runs the health checks of `doctor` on this node and the other members.
    /// Needs no login.
    async fn diagnose(
        &self,
        _: NoCaller,
        _: v1::DiagnoseRequest,
    ) -> Result<v1::DiagnoseResponse, HandlerError> {
        Ok(strongroom_diagnosis::diagnose::diagnose_cluster(&self.core).await)
    }

    /// Handles `GetDebugFiles`: returns this node's configuration, metrics and latest log lines to
    /// an operator.
    async fn get_debug_files(
        &self,
        caller: UnverifiedCaller,
        _: v1::GetDebugFilesRequest,
    ) -> Result<v1::GetDebugFilesResponse, HandlerError> {
        super::seal::require_operator_certificate(&caller)?;
        Ok(v1::GetDebugFilesResponse {
            // `apply --check` parses the JSON at the start. The rest adds the defaults, for people.
            configuration: format!("{:#}\n\n{:#?}\n", self.core.config.given, self.core.config),
            metrics: self
                .core
                .monitoring
                .metrics_text
                .get()
                .and_then(|text| text())
                .unwrap_or_default(),
            log: logging::recent_lines(),
        })
    }

    /// Handles `SetLogLevel`: changes this node's log level for up to a day.
    async fn set_log_level(
        &self,
        caller: UnverifiedCaller,
        request: v1::SetLogLevelRequest,
    ) -> Result<v1::SetLogLevelResponse, HandlerError> {
        super::seal::require_operator_certificate(&caller)?;
        let v1::SetLogLevelRequest { level, seconds } = request;
        let wanted = match (&*level, seconds) {
            ("", 0) => None,
            ("error" | "warn" | "info" | "debug" | "trace", 1..=86_400) => {
                Some((&*level, std::time::Duration::from_secs(seconds)))
            }
            _ => {
                return Err(errors::invalid_argument(
                    "level",
                    "must be error, warn, info, debug or trace, for a second to a day",
                )
                .into());
            }
        };
        logging::set_level(wanted);
        Ok(v1::SetLogLevelResponse {})
    }

    /// Handles `RotateBarrier`: adds new keys to the keyring, under which rows and audit records
    /// are encrypted from then on.
    async fn rotate_barrier(
        &self,
        caller: UnverifiedCaller,
        _: v1::RotateBarrierRequest,
    ) -> Result<v1::RotateBarrierResponse, HandlerError> {
        let (barrier, audit) = commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            // A rekey after this read supersedes the decision, because it writes the keyring.
            let records =
                records::read_plain_records(&self.core.replica.state).map_err(|error| {
                    model::ReadError { table: model::RowTable::Keys, source: Box::new(error) }
                })?;
            model::rotate_barrier(ctx, by, |revision| {
                self.secrets_for_decision(ctx)?.rotated_keyring(ctx, records.last_rekey(), revision)
            })
        })
        .await?;
        Ok(v1::RotateBarrierResponse { barrier_epoch: barrier.0, audit_epoch: audit.0 })
    }

    /// Handles `DropEpoch`: removes an old key from the keyring, once no row or audit record is
    /// encrypted under it.
    async fn drop_epoch(
        &self,
        caller: UnverifiedCaller,
        request: v1::DropEpochRequest,
    ) -> Result<v1::DropEpochResponse, HandlerError> {
        let kind = parse_epoch_kind(request.kind)?;
        let epoch = BarrierEpoch(request.epoch);
        if epoch.0 == 0 {
            return Err(errors::invalid_argument("epoch", "must be 1 or more").into());
        }
        if request.discard_archived && kind != EpochKind::Audit {
            return Err(
                errors::invalid_argument("discard_archived", "is only for an audit epoch").into()
            );
        }
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            let counts = self.core.replica.state.read(|tables| {
                let archived = strongroom_state::window::archived_bodies(tables)?.remove(&epoch);
                let discarded = archived.filter(|_| request.discard_archived).unwrap_or(0);
                Ok::<_, strongroom_state::TablesError>((
                    strongroom_state::count_under_epoch(tables, kind, epoch)?,
                    discarded,
                ))
            });
            let table = model::RowTable::Keys;
            let counts =
                counts.map_err(|error| model::ReadError { table, source: Box::new(error) })?;
            model::drop_epoch(ctx, by, kind, epoch, counts, |revision| {
                self.secrets_for_decision(ctx)?.keyring_without_epoch(kind, epoch, revision)
            })
        })
        .await?;
        Ok(v1::DropEpochResponse {})
    }

    /// Handles `ListEpochs`: lists the generations of keys in the keyring, and how many rows or
    /// audit records each encrypts.
    async fn list_epochs(
        &self,
        caller: UnverifiedCaller,
        _: v1::ListEpochsRequest,
    ) -> Result<v1::ListEpochsResponse, HandlerError> {
        let core = &self.core;
        let epochs = read(core, &caller, Operation::ListEpochs, None, |ctx, by| {
            if let Err(refusal) =
                model::check_operation_allowed(ctx, by, Operation::ListEpochs, None)?
            {
                return Ok(Err(refusal));
            }
            let Some(secrets) = core.lifecycle.secrets() else {
                return Ok(Err(Refusal::Unauthenticated));
            };
            let table = model::RowTable::Keys;
            let count = |kind, epoch| {
                strongroom_state::count_under_epoch(&core.replica.state.latest(), kind, epoch)
                    .map_err(|error| model::ReadError { table, source: Box::new(error) })
            };
            let mut epochs = Vec::new();
            for epoch in secrets.barrier_epochs() {
                let count = count(EpochKind::Barrier, epoch)?;
                let kind = v1::EpochKind::Barrier.into();
                epochs.push(v1::Epoch { kind, epoch: epoch.0, count });
            }
            for epoch in secrets.audit_epochs() {
                let count = count(EpochKind::Audit, epoch)?;
                epochs.push(v1::Epoch { kind: v1::EpochKind::Audit.into(), epoch: epoch.0, count });
            }
            Ok(Ok(epochs))
        })
        .await?;
        Ok(v1::ListEpochsResponse { epochs })
    }

    /// Handles `TransferLeader`: hands Raft leadership from this node to another voter.
    async fn transfer_leader(
        &self,
        caller: UnverifiedCaller,
        request: v1::TransferLeaderRequest,
    ) -> Result<v1::TransferLeaderResponse, HandlerError> {
        let requested_id = request.node_id;
        let core = &self.core;
        let to = match requested_id {
            0 => leadership::choose_successor(core, false),
            requested_id => NodeId::new(requested_id).ok(),
        };
        let to = to.ok_or_else(|| {
            errors::invalid_argument("node_id", "must be the id of another voter that is reachable")
        })?;
        if core.cluster.raft.status().leader != Some(core.node) {
            return Err(errors::precondition(
                Reason::NotLeader,
                "this node is not the leader; send the request to the leader",
            )
            .into());
        }
        self.authorise_and_audit(&caller, Operation::TransferLeader, &[facts::node(to)]).await?;
        let transfer = leadership::hand_over(core, to, "an administrator asked for it");
        match tokio::time::timeout_at(caller.deadline().0.into(), transfer).await {
            Ok(Ok(())) => {}
            Ok(Err(RaftError::NotVoter { .. })) => {
                return Err(
                    errors::invalid_argument("node_id", "must be the id of another voter").into()
                );
            }
            Ok(Err(error)) => {
                return Err(errors::unavailable(Reason::NotTransferred, error.to_string()).into());
            }
            Err(_) => {
                let message = "the successor did not become leader before the deadline";
                return Err(errors::unavailable(Reason::NotTransferred, message).into());
            }
        }
        Ok(v1::TransferLeaderResponse { leader_id: to.value() })
    }

    /// Handles `TakeSnapshot`: takes a Raft snapshot of this node's state now.
    async fn take_snapshot(
        &self,
        caller: UnverifiedCaller,
        _: v1::TakeSnapshotRequest,
    ) -> Result<v1::TakeSnapshotResponse, HandlerError> {
        self.authorise_and_audit(&caller, Operation::TakeSnapshot, &[]).await?;
        // The snapshot is taken even if the caller's deadline passes first.
        let taken = tokio::time::timeout_at(
            caller.deadline().0.into(),
            self.core.cluster.raft.snapshot_now(),
        );
        let index = match taken.await {
            Ok(Ok(index)) => index,
            Ok(Err(error)) => {
                return Err(errors::unavailable(Reason::NoSnapshot, error.to_string()).into());
            }
            Err(_) => {
                return Err(errors::unavailable(
                    Reason::NoSnapshot,
                    "the snapshot was not finished in time",
                )
                .into());
            }
        };
        Ok(v1::TakeSnapshotResponse { snapshot_index: index.0 })
    }

    /// Handles `EraseDeleted`: erases deleted key material from this node's state files, snapshots
    /// and Raft log now.
    async fn erase_deleted(
        &self,
        caller: UnverifiedCaller,
        _: v1::EraseDeletedRequest,
    ) -> Result<v1::EraseDeletedResponse, HandlerError> {
        self.authorise_and_audit(&caller, Operation::EraseDeleted, &[]).await?;
        // The erasure continues even if the caller's deadline passes first.
        let core = Arc::clone(&self.core);
        let eraser = Arc::clone(&self.erasure_lock);
        let erasing = tokio::spawn(async move { erasure::erase(&core, &eraser).await });
        let message = match tokio::time::timeout_at(caller.deadline().0.into(), erasing).await {
            Ok(Ok(Ok(index))) => {
                return Ok(v1::EraseDeletedResponse { erased_index: index.0 });
            }
            Ok(Ok(Err(error))) => error.to_string(),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the erasure was not finished in time; the node continues it".to_owned(),
        };
        Err(errors::unavailable(Reason::NotErased, message).into())
    }
}
