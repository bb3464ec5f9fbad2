//! `GetEventProof`: proves that an event is in the audit log.

use strongroom_audit::{Operation, ProofError};
use strongroom_base::AuditSequence;
use strongroom_model as model;
use strongroom_node::{
    commit::{attempt::read, caller::Caller, errors},
    core::Core,
};
use strongroom_state::TablesError;
use strongroom_wire::v1;
use tonic::Status;

use crate::services::usage::audited;

/// Answers `GetEventProof`.
pub(super) async fn prove(
    core: &Core,
    caller: &Caller,
    request: v1::GetEventProofRequest,
) -> Result<v1::GetEventProofResponse, Status> {
    audited(core, caller).await?;
    read(core, caller, Operation::GetEventProof, None, |basis, by| {
        model::allows(basis, by, Operation::GetEventProof, None)
    })
    .await?;
    let view = core.replica.state.latest();
    let reader = view.reader();
    let unreadable = |error: TablesError| errors::internal(&error);
    let present = strongroom_state::audit_size(&reader).map_err(unreadable)?;
    let size = if request.tree_size == 0 { present } else { request.tree_size };
    if size > present {
        let problem = format!("is larger than the audit log of this node, which has {present}");
        return Err(errors::invalid_argument("tree_size", &problem));
    }
    let sequence = AuditSequence(request.sequence);
    let stored = strongroom_state::leaf(&reader, sequence).map_err(unreadable)?;
    let (Some(stored), true) = (stored, sequence.0 < size) else {
        let problem = format!("must be below {size}, the number of events");
        return Err(errors::invalid_argument("sequence", &problem));
    };
    let path = match strongroom_state::inclusion_proof(&reader, sequence, size) {
        Ok(path) => path,
        Err(ProofError::Node(error)) => return Err(unreadable(error)),
        Err(error) => return Err(errors::internal(&error)),
    };
    let root = strongroom_audit::root_by_path(&stored.hash(sequence), sequence.0, size, &path);
    let root = root.ok_or_else(|| errors::fault("an audit path that leads to no root"))?;
    Ok(v1::GetEventProofResponse {
        sequence: sequence.0,
        committed_ms: stored.stamp.0,
        record: stored.leaf,
        audit_path: path.iter().map(|hash| hash.to_vec()).collect(),
        tree_size: size,
        root: root.to_vec(),
    })
}
