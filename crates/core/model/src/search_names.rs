//! Resolves the names in a search of the audit log or the journal of changes (ADR 0127).
//!
//! A name is accepted in every form in which a command, the console or a feed prints it. It has one
//! of three results. It is *confirmed* if a row has it. It is refused if only a row could have it.
//! Otherwise it is *unconfirmed*, like the name of a session: then only an event can show that it
//! is spelt correctly, and the response says so.

mod callers;
mod keys;
mod objects;

pub(crate) use self::objects::{is_known_credential, is_known_object};
pub use self::{
    callers::{CallerDetail, CallerName, SearchedCaller},
    keys::{KeyName, KeySelection, SEARCHED_KEYS_MAX, SearchedKeys},
};
