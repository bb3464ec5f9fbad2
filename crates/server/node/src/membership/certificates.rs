//! Issues certificates from the cluster's own CA: for invited nodes, and for members whose
//! certificate is about to expire.
//!
//! Any unsealed node issues them. A certificate is signed during the decision, while the CA's key
//! is available, and released once its audit record is committed.

mod reissue;
mod renewal;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant, UNIX_EPOCH},
};

use parking_lot::Mutex;
use strongroom_base::{NodeId, UnixMillis, limits};
use strongroom_model::{
    self as model, Decision, DecisionContext, DecisionOutcome, NodeCertificateRequest, ReadError,
};
use strongroom_net::{AuthorityError, ClusterCa, PeerIdentity, SigningRequest, ValidityPeriod};
use strongroom_operations::Reason;
use strongroom_state::TransactionVerdict;
use tonic::Status;

pub use self::{
    reissue::distrusting_member,
    renewal::{future_start, missing_host},
};
pub use self::{
    reissue::{reissue_all, require_trust},
    renewal::{renew_now, renew_periodically},
};
use crate::{
    cluster::member_list,
    commit::{
        errors,
        internal_transactions::{self, InternalTransactionError},
    },
    core::NodeCore,
};

/// The minimum interval between two certificates that this node issues to one member, because each
/// costs an audit record.
const RENEWAL_INTERVAL_MIN: Duration = Duration::from_mins(1);

/// Limits how often this node renews each member's certificate, by remembering when it last did.
#[derive(Default)]
pub(crate) struct RenewalLimiter(Mutex<BTreeMap<NodeId, Instant>>);

impl RenewalLimiter {
    /// Whether the member may get another certificate now. If so, records the renewal.
    fn try_renew(&self, node: NodeId) -> bool {
        let (mut last, now) = (self.0.lock(), Instant::now());
        last.retain(|_, at| now.duration_since(*at) < RENEWAL_INTERVAL_MIN);
        if last.contains_key(&node) {
            return false;
        }
        last.insert(node, now);
        true
    }
}

/// Issues a PEM certificate for `node`. `secret` is that of its invitation, or `None` for a member
/// that has already proved its identity.
///
/// # Errors
///
/// The refusal, or why this node can't decide.
pub async fn issue(
    core: &NodeCore,
    node: NodeId,
    request: &SigningRequest,
    secret: Option<&[u8]>,
) -> Result<String, Status> {
    if secret.is_none() && !core.membership.renewal_limiter.try_renew(node) {
        return Err(errors::overloaded("certificates for one node"));
    }
    let issued = issue_certificate_with_retry(core, node, request, secret).await;
    // A refusal leaves no audit record, so it does not count against the limit.
    if secret.is_none() && issued.is_err() {
        core.membership.renewal_limiter.0.lock().remove(&node);
    }
    issued
}

/// Signs a node's certificate and commits its audit record, deciding again if the rows changed
/// meanwhile.
async fn issue_certificate_with_retry(
    core: &NodeCore,
    node: NodeId,
    request: &SigningRequest,
    secret: Option<&[u8]>,
) -> Result<String, Status> {
    for _ in 0..limits::DECISIONS_MAX {
        // Take a ReadIndex, so that everything acknowledged earlier, such as the invitation, is
        // applied here.
        let deadline = Instant::now() + internal_transactions::COMMIT_TIMEOUT;
        core.replica.reads.wait(deadline).await.map_err(|_| errors::no_quorum())?;
        let secrets = core.lifecycle.secrets();
        let secrets = secrets.ok_or_else(|| errors::sealed(core.lifecycle.phase().name()))?;
        let mut signed = None;
        let decide = |ctx: &DecisionContext<'_>| {
            let (decision, certificate) = decide_and_sign(core, ctx, node, request, secret)?;
            signed = Some(certificate);
            Ok(decision)
        };
        let committed = internal_transactions::commit(core, secrets, decide).await;
        match (committed, signed) {
            (Ok(None | Some(TransactionVerdict::Admitted)), Some(signed)) => return signed,
            // Decide again on newer rows: they changed, or were re-encrypted.
            (Ok(_) | Err(InternalTransactionError::Read(_)), _) => {}
            (Err(error), _) => {
                tracing::warn!(%error, %node, "a certificate was not issued");
                return Err(errors::no_quorum());
            }
        }
    }
    Err(errors::contention())
}

/// A node's newly issued certificate in PEM, or the gRPC status that refuses it.
type SignedCertificateResult = Result<String, Status>;

/// Decides whether `node` gets a certificate, and signs it. If the certificate is refused, there is
/// no decision to commit.
fn decide_and_sign(
    core: &NodeCore,
    ctx: &DecisionContext<'_>,
    node: NodeId,
    request: &SigningRequest,
    secret: Option<&[u8]>,
) -> Result<(Option<Decision>, SignedCertificateResult), ReadError> {
    let desired = match member_list::desired_members(core) {
        Ok(desired) => desired,
        Err(error) => return Ok((None, Err(errors::internal(&error)))),
    };
    let desired = (&desired.members, desired.revision);
    let decided = match secret {
        Some(secret) => {
            let invited = NodeCertificateRequest { node, secret, public_key: request.key_bytes() };
            model::certify_invited_node(ctx, desired, &invited)?
        }
        None => model::certify_member(ctx, desired, node)?,
    };
    let DecisionOutcome { decision, result, .. } = match decided {
        Ok(decided) => decided,
        Err(refusal) => return Ok((None, Err(errors::refused(&refusal)))),
    };
    let signed = match result {
        Ok(ca)
            if secret.is_none()
                && let Some(member) = distrusting_member(core, &ca.certificate) =>
        {
            Err(Status::aborted(format!("node {member} does not trust the cluster's CA yet")))
        }
        Ok(ca) => sign_node_certificate(core, ctx, &ca, node, request),
        Err(refusal) => Err(errors::refused(&refusal)),
    };
    Ok((signed.is_ok().then_some(decision), signed))
}

/// Issues a node's TLS certificate in PEM with the cluster's own CA.
fn sign_node_certificate(
    core: &NodeCore,
    ctx: &DecisionContext<'_>,
    ca: &model::CertificateAuthority,
    node: NodeId,
    request: &SigningRequest,
) -> SignedCertificateResult {
    let ca =
        ClusterCa::open(&ca.certificate, ca.private_key.expose()).map_err(unusable_ca_error)?;
    let identity = PeerIdentity::node(core.config.cluster.id, node);
    let median = ctx.clocks.median.ok_or_else(errors::no_quorum)?;
    if ctx.clocks.is_leap_pending {
        return Err(errors::refused(&model::Refusal::ClockLeap { median }));
    }
    let validity = validity_by_both(ctx.cluster_time, median);
    ca.issue(request, &identity, validity).map_err(|error| errors::internal(&error))
}

/// Returns a validity that is right whether cluster time or the members' clocks are.
fn validity_by_both(cluster_time: UnixMillis, median: UnixMillis) -> ValidityPeriod {
    let starting_at = |time: UnixMillis| {
        ValidityPeriod::days(UNIX_EPOCH + Duration::from_millis(time.0), ValidityPeriod::LEAF_DAYS)
    };
    ValidityPeriod {
        // X.509 has no date before 1970.
        not_before: starting_at(cluster_time.min(median)).not_before.max(UNIX_EPOCH),
        not_after: starting_at(cluster_time.max(median)).not_after,
    }
}

/// Returns the gRPC status for a cluster CA whose stored certificate or key can't be used.
fn unusable_ca_error(error: AuthorityError) -> Status {
    let message = format!("the cluster's CA can't issue certificates: {error}");
    errors::precondition(Reason::NoCertificateAuthority, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_valid_by_cluster_time_and_by_the_clocks() {
        let day = |number: u64| UnixMillis(number * 86_400_000);
        let date = |number| UNIX_EPOCH + Duration::from_millis(day(number).0);
        for (cluster_time, median) in [(20_000, 20_365), (20_365, 20_000)] {
            let expected = ValidityPeriod { not_before: date(19_999), not_after: date(20_762) };
            assert_eq!(validity_by_both(day(cluster_time), day(median)), expected);
        }
        assert_eq!(validity_by_both(day(20_000), day(0)).not_before, UNIX_EPOCH);
    }

    #[test]
    fn a_member_gets_one_certificate_a_minute() {
        let (renewed, node) = (RenewalLimiter::default(), |id| NodeId::new(id).unwrap());
        assert!(renewed.try_renew(node(1)) && renewed.try_renew(node(2)));
        assert!(!renewed.try_renew(node(1)));
    }
}
