//! Keys and their life cycle, with one module for each group of operations.

mod alias_history;
pub(crate) mod aliases;
pub(crate) mod announcement;
mod capabilities;
mod configuration;
mod creation;
pub(crate) mod deleted;
pub(crate) mod deletion;
pub(crate) mod dependent_rows;
mod description;
pub(crate) mod digests;
mod enabling;
pub(crate) mod grants;
pub(crate) mod import;
pub(crate) mod key_policies;
mod lookup;
pub(crate) mod multi_region;
pub(crate) mod restore;
pub(crate) mod retirement;
pub(crate) mod rotation;
pub(crate) mod schedule;
pub(crate) mod search;
pub(crate) mod services;
pub(crate) mod states;
pub(crate) mod tags;
pub(crate) mod usage;
mod views;
mod words;

pub use alias_history::earlier_key_of_alias;
pub use capabilities::inapplicable_operations;
pub use configuration::{ConfigureKey, configure_key};
pub use creation::{CreateKey, create_key};
pub use description::{KeyDescription, update_key_description};
pub use enabling::{disable_key, enable_key};
pub(crate) use lookup::key_for_management;
use lookup::require_customer_managed;
pub use views::{
    KeyView, MultiRegionView, PublicKeyView, describe_key, get_public_key, key_for_last_usage,
};
