//! The guarantees of Strongroom, each as a scenario on real nodes.
//!
//! One file per claim, and one cluster at a time in each process. The default number of rounds is
//! low; `STRONGROOM_ROUNDS` raises it. A scenario that fails keeps its logs and data and prints
//! their location.
//!
//! A test inside a module `extended` belongs to the extended suite, and one inside a module
//! `long_NAME` to that long test. All others form the default suite (`docs/internals/testing.md`).

#![allow(clippy::unwrap_used, reason = "tests")]
#![allow(clippy::print_stdout, reason = "scenarios print what they measured")]
#![allow(clippy::disallowed_methods, reason = "tests measure and draw")]

mod administrators;
mod apply;
mod approvals;
mod arns;
mod audit_log;
mod aws_clients;
mod backups;
mod barrier_rotation;
mod break_in;
mod caller_limits;
mod canaries;
mod command_line;
mod console;
mod continuous_backup;
mod disk;
mod emergency_access;
mod emulator;
mod expiry;
mod first_steps;
mod growth;
mod holder_files;
mod hostile_requests;
mod imports;
mod in_process;
mod init;
mod json_output;
mod kmip;
mod long_arm64;
mod long_inventory;
mod long_no_failed_calls;
mod long_opentofu;
mod long_outages;
mod long_proxies;
mod long_seal_model;
mod missing_aliases;
mod names;
mod objects;
mod production;
mod programs;
mod recipes;
mod refusals;
mod releases;
mod restarts;
mod retired_versions;
mod rights;
mod sealed_restart;
mod services;
mod site;
mod ssh;
mod stolen_certificate;
mod tasks;
mod transit;
mod unsealing;
mod upgrades;
mod web_identities;

mod extended {
    mod authorise_at_commit;
    mod certificates;
    mod compromise;
    pub(crate) mod deleted_material;
    mod failover;
    pub(crate) mod former_holders;
    mod instructions;
    mod power_cut;
    pub(crate) mod rekey;
    mod setup;
    mod token_ends;
    mod warnings;
}

mod long_backups {
    mod backup_schedule;
    mod killed_steps;
    mod minio;
}

mod long_disks {
    mod disk_faults;
    mod disk_reserve;
}

mod long_failover {
    mod key_rotation;
    mod late_member;
    mod leader_kills;
    mod no_quorum;
    mod partitions;
    mod service_keys;
    mod sites;
}

mod long_load {
    mod hostile_floods;
    mod hostile_front;
    mod spread;
}

mod long_membership {
    pub(crate) mod membership;
    pub(crate) mod multi_region;
}

mod long_tampering {
    pub(crate) mod disk_tampering;
    mod imported_material;
    mod saved_summaries;
}

mod long_time {
    mod clock_ahead;
    mod scheduled_work;
    mod wrong_clocks;
}

mod long_upgrade {
    mod former_holders;
}
