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

mod aws;
mod cluster;
mod commit;
pub mod config;
mod console;
mod core;
mod entropy;
mod fatal;
#[cfg(test)]
mod interface;
mod jobs;
mod layers;
mod leader_share;
mod monitor;
mod monitoring;
mod peer_service;
mod replica;
mod seal;
mod server;
mod services;

pub use replica::recover;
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
