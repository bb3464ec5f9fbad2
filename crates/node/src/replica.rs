//! This node's copy of the state: what it stores, and what it learns from its own `apply`.

pub(crate) mod disk;
pub(crate) mod hash_points;
pub(crate) mod key_index;
pub(crate) mod observer;
pub(crate) mod outcomes;
pub(crate) mod read_index;
pub(crate) mod recall;
pub mod recover;
pub(crate) mod rows;
