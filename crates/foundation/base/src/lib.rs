//! The vocabulary of all other crates: newtypes for ids and counters, limits, and time as a value.
//! It also names the bugs that tests plant in a separate program.
//!
//! This crate decides nothing and does no I/O. A bare `u64` never crosses a crate boundary if one
//! of these types fits.

mod certificate;
pub mod fields;
mod ids;
pub mod limits;
mod planted;
mod raft;
mod region;
pub mod text;
mod time;

pub use certificate::CertificateId;
pub use ids::{
    AccountId, AttemptId, AuditSequence, ChangeId, ClusterId, GrantId, HistoryId, IdError,
    Incarnation, KeyId, KeyVersion, MaterialId, NodeId, PrincipalId, RequestId, TokenId,
};
pub use planted::{PLANT_VARIABLE, PlantedBug, is_planted, planted, planted_warning};
pub use raft::{BarrierEpoch, BootId, LogIndex, Revision, SealEpoch, Term};
pub use region::{Region, RegionError};
pub use time::UnixMillis;

/// Forces a rebuild when another checkout is built in the same build directory (see
/// `.cargo/config.toml`). `None` without that file, as in a vendored copy of the crate.
const _: Option<&str> = option_env!("STRONGROOM_CHECKOUT");
