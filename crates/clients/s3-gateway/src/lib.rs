//! The S3 gateway: encrypts objects with keys of a cluster, in front of any object store.
//!
//! It makes no access decisions and knows no secret access keys: the cluster authorises every
//! request (ADR 0045). It trusts nothing in the object store (ADR 0046).
//!
//! | modules | purpose |
//! |---|---|
//! | [`config`], `server`, `listener`, `monitor`, `chores` | the process |
//! | `entry`, `call`, `digests` | parsing HTTP into a request with a signature and a verified body |
//! | `api` | the S3 operations |
//! | `access`, `bucket_keys`, `encryption` | authorisation and data keys from the cluster |
//! | `objects`, `replaced`, `listing` | replacing and finding objects |
//! | `content`, `checksum`, `cold` | *bodies*: the stored content of objects |
//! | `catalog`, `records`, `layout`, `store` | *records* (encrypted metadata), and where everything is stored |
//! | [`GatewayMaintenance`] | tasks that an operator starts |

#![allow(clippy::disallowed_methods, reason = "a server: it reads clocks and draws ids")]

mod access;
mod api;
mod bucket_keys;
mod call;
mod catalog;
mod checksum;
mod chores;
mod cold;
pub mod config;
mod content;
mod digests;
mod encryption;
mod entry;
mod errors;
#[cfg(test)]
mod fuzz;
mod gateway;
mod layout;
mod listener;
mod listing;
mod maintenance;
mod monitor;
mod objects;
mod records;
mod replaced;
mod server;
mod store;

pub use maintenance::{
    BucketRewrapReport, GatewayMaintenance, StoreCheckFinding, StoreCheckReport, SweepOptions,
    SweepReport,
};
pub use server::{GatewayServer, check, init_store, run_blocking};
