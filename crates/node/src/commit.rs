//! Authorise at commit: from a call to its committed record.

pub(crate) mod admission;
pub(crate) mod attempt;
pub(crate) mod caller;
pub(crate) mod callers;
pub(crate) mod denials;
pub(crate) mod errors;
pub(crate) mod ledger;
pub(crate) mod own_acts;
pub(crate) mod proposer;
pub(crate) mod record;
pub(crate) mod signatures;
pub(crate) mod turns;
