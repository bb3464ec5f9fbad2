//! The web console, which each node serves on its client address.
//!
//! The console has no privileged access to the node. Every page makes the same calls as other
//! clients, with the credentials of the person who signed in, so permissions, limits and the audit
//! log are the same. Pages are rendered on the server, and work without scripts where possible.
//!
//! | module | content |
//! |---|---|
//! | `app` | the state that all pages share, and the routes |
//! | `api` | calls to the node's services |
//! | `session`, `visitor` | who is signed in, and what each request must prove |
//! | `reload`, `transient_store` | temporary storage, so that Reload, Back and an expired session lose nothing |
//! | `download` | lists that are sent as CSV while they are read |
//! | `edit` | forms that replace stored values, and overwrite no change of others |
//! | `notice`, `aftermath` | what came of a form, including the check after a removal of access |
//! | `headers` | the security headers of every page |
//! | `pages` | one module for each part of the console |
//! | `text`, `form`, `problem`, `assets` | formatting values; forms; errors; styles and scripts |
//!
//! A share goes from the browser directly to each node, through no other machine:
//! `assets/ceremony.js` sends it to `/console/share` on every node.

#![allow(clippy::disallowed_methods, reason = "sessions end by the clock of this machine")]

mod aftermath;
mod api;
mod app;
mod assets;
mod download;
mod edit;
mod examples;
mod form;
mod headers;
mod listing;
mod message;
mod notice;
mod pages;
mod problem;
mod reload;
mod session;
mod text;
mod transient_store;
mod visitor;

// For the templates.
use strongroom_operations::Operation;

pub use app::{Console, ConsoleHost, ConsoleNodeInfo, SignInProvider};
