//! The background work of a node: everything that no request waits for.
//!
//! Each module has a task that `server` starts. A job commits through `node`'s own transactions, and
//! reports its failures to `node`'s warnings.

#![allow(clippy::disallowed_methods, reason = "a running node reads clocks and draws entropy")]

pub mod access_key_uses;
pub mod audit;
pub mod backup;
pub mod certificate_list;
pub mod cluster_time;
pub mod deleted_keys;
pub mod erasure;
pub mod expired_tokens;
pub mod journal;
pub mod kmip_certificate;
pub mod merge;
pub(crate) mod pace;
pub mod regions;
pub mod rewrite;
pub mod schedule;

/// Returns the time that has passed in any case, by which something old may be erased: the earlier
/// of cluster time and the members' clocks. It is 0 while those are unknown, or a leap is pending.
fn time_for_erasing(core: &strongroom_node::core::NodeCore) -> strongroom_base::UnixMillis {
    let time = core.cluster.time.read();
    let median = time.median.filter(|_| !time.is_leap_pending).unwrap_or_default();
    core.commit.admission.cluster_time().min(median)
}
