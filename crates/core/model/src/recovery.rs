//! The recovery from a compromised node (ADR 0109).
//!
//! An attacker who has controlled an unsealed node knows every secret, and can have written any row
//! without an audit record. So no time or revision in the old state proves anything, and every
//! credential ends. [`RowConverter`] decides what becomes of each row, and [`tasks`] finds what is
//! left for people to do afterwards.

mod access_list;
mod keys;
mod records;
mod rows;
pub mod tasks;

pub use self::{
    access_list::list_access,
    keys::KeyCounts,
    rows::{Findings, RowConverter},
};
