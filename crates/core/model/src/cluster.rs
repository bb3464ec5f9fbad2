//! Operations on the cluster as a whole: its members, seal, backups and audit log.

pub(crate) mod audit;
pub(crate) mod audit_defaults;
pub(crate) mod backup_progress;
pub(crate) mod backup_purge;
pub(crate) mod backup_requirement;
pub(crate) mod backup_settings;
pub(crate) mod backup_timelines;
pub(crate) mod backups;
pub(crate) mod ceremony;
pub(crate) mod certificates;
pub(crate) mod custody;
pub(crate) mod destruction_status;
pub(crate) mod emergency;
pub(crate) mod feeds;
pub(crate) mod log_copy;
pub(crate) mod maintenance;
pub(crate) mod members;
pub(crate) mod refusals;
pub(crate) mod rekey;
pub(crate) mod risks;
