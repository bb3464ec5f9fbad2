//! Maintains the cluster's list of client certificates: adds those that callers present to this
//! node, and removes those that expired long ago. No request waits for this.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::ensure;
use strongroom_base::{CertificateId, limits};
use strongroom_model::{self as model, CallerCertificate, RowTable};
use strongroom_node::{commit::internal_transactions, core::NodeCore, monitoring::warnings::Kind};
use strongroom_state::{TablesError, TransactionVerdict};

/// Interval between checks for client certificates that are not in the cluster's list yet.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which the leader removes long-expired client certificates from the cluster's list.
const PRUNE_INTERVAL: Duration = Duration::from_hours(1);
/// Maximum number of certificates in one transaction.
const CERTIFICATES_PER_TRANSACTION: usize = 100;

/// Adds newly seen certificates to the cluster's list, and prunes the list while this node is the
/// leader. Never returns.
pub async fn run(core: Arc<NodeCore>) {
    let mut pruned = Instant::now();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if core.lifecycle.serving_cluster().is_err() || core.is_draining() {
            continue;
        }
        let done = if pruned.elapsed() > PRUNE_INTERVAL
            && internal_transactions::secrets_if_leading(&core).is_some()
        {
            pruned = Instant::now();
            prune_certificate_list(&core).await
        } else {
            add_seen_certificates(&core).await
        };
        if let Err(error) = done {
            tracing::info!(%error, "the list of certificates was not updated");
            core.monitoring.warnings.failed(Kind::CertificateList);
        }
    }
}

/// Returns the ids of the certificates in the cluster's list, in ascending order.
pub fn listed_ids(core: &NodeCore) -> Result<Vec<CertificateId>, TablesError> {
    let table = RowTable::Certificates.number();
    let rows = strongroom_state::rows_page(&core.replica.state.latest(), table, None, usize::MAX)?;
    Ok(rows
        .iter()
        .filter_map(|(id, _)| Some(CertificateId(u64::from_be_bytes(*id.first_chunk()?))))
        .collect())
}

/// Adds the client certificates that callers have presented to this node to the cluster's list, as
/// far as it has room.
async fn add_seen_certificates(core: &NodeCore) -> anyhow::Result<()> {
    let watch = &core.replica.certificates;
    let unlisted = watch.unlisted();
    if unlisted.is_empty() {
        return Ok(());
    }
    let listed = listed_ids(core)?;
    let has_room = |id: &CertificateId| {
        listed.len() < limits::CERTIFICATES_MAX || listed.binary_search(id).is_ok()
    };
    let uses =
        unlisted.into_iter().filter(|(id, _)| has_room(id)).take(CERTIFICATES_PER_TRANSACTION);
    let uses: BTreeMap<_, _> = uses.map(|(id, used)| (id, Some(used))).collect();
    ensure!(!uses.is_empty(), "it is full");
    if update_certificate_list(core, &uses).await? {
        watch
            .unlisted
            .lock()
            .retain(|id, used| uses.get(id).and_then(Option::as_ref) != Some(used));
    }
    Ok(())
}

/// Removes the client certificates that expired long ago from the cluster's list.
async fn prune_certificate_list(core: &NodeCore) -> anyhow::Result<()> {
    for ids in listed_ids(core)?.chunks(CERTIFICATES_PER_TRANSACTION) {
        update_certificate_list(core, &ids.iter().map(|id| (*id, None)).collect()).await?;
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// Commits changes to the list of certificates. Returns `false` if the caller must try again.
async fn update_certificate_list(
    core: &NodeCore,
    uses: &BTreeMap<CertificateId, Option<CallerCertificate>>,
) -> anyhow::Result<bool> {
    let Ok(secrets) = core.lifecycle.serving_secrets() else { return Ok(false) };
    let revoked = core.replica.certificates.revoked();
    let verdict = internal_transactions::commit(core, secrets, |ctx| {
        model::update_certificate_list(ctx, &revoked, uses)
    });
    Ok(matches!(verdict.await?, None | Some(TransactionVerdict::Admitted)))
}
