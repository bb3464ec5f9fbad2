//! The guarantees of Strongroom, each as a scenario on real nodes.
//!
//! One file per claim, and one cluster at a time in each process. The default number of rounds is
//! low; `STRONGROOM_ROUNDS` raises it. A scenario that fails keeps its logs and data and prints
//! their location.

#![allow(clippy::unwrap_used, reason = "tests")]
#![allow(clippy::print_stdout, reason = "scenarios print what they measured")]
#![allow(clippy::disallowed_methods, reason = "tests measure and draw")]

mod administrators;
mod apply;
mod approvals;
mod arm64;
mod arns;
mod audit_log;
mod authorise_at_commit;
mod aws_clients;
mod backup_schedule;
mod backups;
mod barrier_rotation;
mod break_in;
mod caller_limits;
mod canaries;
mod certificates;
mod clock_ahead;
mod command_line;
mod console;
mod continuous_backup;
mod deleted_material;
mod disk;
mod disk_faults;
mod disk_reserve;
mod disk_tampering;
mod emergency_access;
mod emulator;
mod failover;
mod first_steps;
mod growth;
mod hostile_floods;
mod hostile_front;
mod hostile_requests;
mod imported_material;
mod imports;
mod init;
mod instructions;
mod json_output;
mod key_rotation;
mod killed_steps;
mod kmip;
mod late_member;
mod leader_kills;
mod membership;
mod minio;
mod multi_region;
mod names;
mod no_failed_calls;
mod no_quorum;
mod objects;
mod opentofu;
mod outages;
mod partitions;
mod power_cut;
mod production;
mod programs;
mod proxies;
mod recipes;
mod rekey;
mod releases;
mod rights;
mod saved_summaries;
mod scheduled_work;
mod seal_model;
mod sealed_restart;
mod service_keys;
mod services;
mod sites;
mod spread;
mod ssh;
mod stolen_certificate;
mod tasks;
mod token_ends;
mod unsealing;
mod upgrades;
mod warnings;
mod web_identities;
