//! Adapters for callers that don't speak gRPC: clients of AWS, KMIP and Vault's transit API, and
//! browsers.
//!
//! An adapter has no business logic. It translates a request into calls of the services in `api`.

#![allow(clippy::disallowed_methods, reason = "a server reads clocks and draws entropy")]

pub mod aws;
pub mod console;
pub mod kmip;
pub mod layer;
pub mod transit;
