//! Forms, restores and changes the cluster: its members, their certificates and its version.

pub mod certificates;
pub mod form;
pub mod installation;
pub mod join;
pub mod members;
pub mod migration;
pub mod recover;
pub mod restore;

/// The parts of a node's membership layer: the restores and certificate renewals in progress.
#[derive(Default)]
pub(crate) struct MembershipParts {
    /// The restore of a backup in progress.
    restores: restore::RestoreTracker,
    /// Limits how often a member gets a new certificate.
    renewal_limiter: certificates::RenewalLimiter,
    /// Held while this node replaces its own certificate.
    renewing: tokio::sync::Mutex<()>,
}
