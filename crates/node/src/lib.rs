//! The daemon: a member of a Strongroom cluster.
//!
//! The pure crates decide; this one acts: it listens, reads clocks, draws randomness, opens
//! databases, proposes and releases.
//!
//! | part | does |
//! |---|---|
//! | `server` | start and end of a node, its listeners |
//! | `core` | what the parts of a node share |
//! | [`config`] | configuration: file, environment, flags |
//! | `lifecycle`, `unseal`, `init`, `form`, `ceremony` | sealed or not, and how that changes |
//! | `attempt`, `ledger`, `proposer`, `admission`, `signatures` | authorise at commit: from a call to its committed record |
//! | `turns` | runs long work on separate threads |
//! | `schedule`, `rewrite`, `erasure`, `own_acts`, `pace` | the work that the cluster does by itself |
//! | `rows`, `observer`, `outcomes`, `hash_points` | what this node learns from its own `apply` |
//! | `members`, `join`, `certificates` | nodes that come and go, and their certificates |
//! | `verify` | whether this node's state is the cluster's |
//! | `recall` | whether this node's directory was put back to an older copy |
//! | `read_index`, `reports`, `clock`, `ahead`, `leadership`, `peers`, `peer_service` | the other members |
//! | `services`, `layers`, `caller`, `errors`, `denials`, `leader_share` | the public interface |
//! | `aws` | requests of AWS clients |
//! | `readiness`, `monitor`, `metrics`, `samples`, `key_index`, `status`, `disk` | watching |
//! | `fatal` | ends a process that must not go on |

#![allow(
    clippy::disallowed_methods,
    reason = "the daemon is where clocks are read and entropy is drawn"
)]

mod access_key_uses;
mod admission;
mod ahead;
mod attempt;
mod aws;
mod backup;
mod caller;
mod callers;
mod ceremony;
mod certificates;
mod clock;
pub mod config;
mod console;
mod core;
mod denials;
mod disk;
mod emergency;
mod entropy;
mod erasure;
mod errors;
mod fatal;
mod form;
mod hash_points;
mod init;
#[cfg(test)]
mod interface;
mod join;
mod key_index;
mod lag;
mod latencies;
mod layers;
mod leader_share;
mod leadership;
mod ledger;
mod lifecycle;
mod members;
mod metrics;
mod monitor;
mod observer;
mod outcomes;
mod own_acts;
mod pace;
mod peer_service;
mod peers;
mod proposer;
mod read_index;
mod readiness;
mod recall;
mod record;
pub mod recover;
mod regions;
mod rekey;
mod reports;
mod rewrite;
mod rows;
mod samples;
mod schedule;
mod server;
mod services;
mod signatures;
mod status;
mod turns;
mod unseal;
mod verify;
mod versions;

pub use server::{check, run_blocking};
/// Certificates for trials and small installations.
pub use strongroom_net as tls;
/// For the binary: the global allocator, which wipes what foreign code frees while it handles
/// secrets, and the function that `main` calls first.
pub use strongroom_secmem::{WipingAllocator, harden_process};

/// Version of the program. A program with planted bugs has this in its version.
pub const VERSION: &str = if cfg!(strongroom_planted) {
    concat!(env!("CARGO_PKG_VERSION"), "+broken-on-purpose")
} else {
    env!("CARGO_PKG_VERSION")
};
