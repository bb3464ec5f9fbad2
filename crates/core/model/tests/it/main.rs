//! Laws of the decisions, checked through the replicated state's own `apply`
//! and real seals.
#![allow(clippy::unwrap_used, reason = "tests")]

mod access;
mod algorithms;
mod alias_history;
mod approval_queue;
mod approvals;
mod audit;
mod backups;
mod ceremony;
mod clocks;
mod deleted_keys;
mod deletion;
mod denials;
mod effective_access;
mod grants;
mod guards;
mod import;
mod inventory;
mod journal;
mod keys;
mod last_use;
mod lock_out;
mod locks;
mod migration;
mod multi_region;
mod names;
mod objects;
mod plans;
mod policies;
mod preconditions;
mod recovery;
mod refusals;
mod retirement;
mod rotation;
mod safe_defaults;
mod schedule;
mod search_names;
mod services;
mod sessions;
mod states;
mod usage;
mod waiver;
mod whole_requests;
mod world;
