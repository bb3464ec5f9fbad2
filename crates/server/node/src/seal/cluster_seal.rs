//! Seals the whole cluster: one commit seals every node that was unsealed before it (ADR 0068).

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_model::{self as model};
use strongroom_state::TransactionVerdict;
use tonic::Status;

use crate::{
    commit::{caller::UnverifiedCaller, errors, internal_transactions},
    core::NodeCore,
    seal::{marks, unseal},
    secrets::records,
};

/// Each time that a cluster-wide seal has sealed this node, stores the mark that keeps it sealed
/// until shares are entered, and records the step for the audit log. Never returns.
pub async fn run(core: Arc<NodeCore>) {
    loop {
        core.lifecycle.cluster_seals.node_sealed.notified().await;
        // `store` logs its own failure, and the cluster's mark is in force without the node's.
        drop(marks::store_seal_mark(&core, marks::STORE_TIMEOUT).await);
        core.seal.ceremony.record(&core, Operation::Seal, None, &[]).await;
        if unseal::wait_until_wiped(&core, unseal::WIPE_TIMEOUT).await {
            tracing::warn!("the cluster was sealed; all secrets are wiped from this node's memory");
        }
    }
}

/// Seals the whole cluster. Afterwards nothing is admitted from a node that was unsealed before.
///
/// # Errors
///
/// If this node is sealed, or has no majority.
pub async fn commit(core: &NodeCore, caller: &UnverifiedCaller) -> Result<(), Status> {
    let records = || {
        records::read_plain_records(&core.replica.state).map_err(|error| errors::internal(&error))
    };
    let serving = || {
        core.lifecycle.secrets_for_key_operations().map_err(|phase| errors::sealed(phase.name()))
    };
    serving()?;
    for _ in 0..limits::DECISIONS_MAX {
        core.replica.reads.wait(caller.deadline().0).await.map_err(|_| errors::no_quorum())?;
        let before = records()?;
        let secrets = serving()?;
        let seal = (before.revisions.seal_config, &before.seal);
        let committed = internal_transactions::commit_for(
            core,
            Arc::clone(&secrets),
            Some(caller),
            move |ctx| {
                let wrap = |revision| secrets.rewrapped_keyring(revision);
                Ok(Some(model::seal_cluster(ctx, seal, wrap)))
            },
        );
        match committed.await {
            Ok(Some(TransactionVerdict::Admitted)) => return Ok(()),
            // Applying the seal also seals this node, which then stops waiting for the verdict. So
            // check the state instead.
            _ if records()?.cluster.sealed_ms > before.cluster.sealed_ms => return Ok(()),
            Ok(_) => {}
            Err(_) => return Err(errors::outcome_unknown()),
        }
    }
    Err(errors::contention())
}
