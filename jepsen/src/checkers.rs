//! The laws of the product, each a pure function from a history to a verdict.
//!
//! There are no false alarms: if the outcome of an operation is unknown, or calls overlap,
//! a checker assumes the interpretation that is best for the cluster. A reported violation
//! is therefore real.

mod audit;
mod backup;
mod branches;
mod deletion;
mod envelope;
mod hashes;
mod import;
mod key_set;
mod key_state;
mod liveness;
mod members;
mod processes;
mod retention;
mod revoke;
mod rotation;
mod scheduled_work;
mod seal;
mod site_loss;
mod terms;
mod versions;

pub use audit::Audit;
pub use backup::Backup;
pub use branches::Branches;
pub use deletion::Deletion;
pub use envelope::Envelope;
pub use hashes::Hashes;
pub use import::Import;
pub use key_set::KeySet;
pub use key_state::KeyState;
pub use liveness::Liveness;
pub use members::Members;
pub use processes::Processes;
pub use retention::Retention;
pub use revoke::Revoke;
pub use rotation::Rotation;
pub use scheduled_work::ScheduledWork;
pub use seal::Seal;
pub use site_loss::SiteLoss;
pub use terms::Terms;
pub use versions::Versions;
