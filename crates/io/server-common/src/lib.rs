//! Server code that nodes and fronts (load balancers) share.
//!
//! | module | provides |
//! |---|---|
//! | [`aws`] | recognition of AWS clients' requests, and their error responses |
//! | [`metadata`] | a call's headers: its id, its deadline, what a front forwards |
//! | [`statuses`] | the form of every gRPC error, and the errors that nodes and fronts share |
//! | [`budget`] | limits on what is held at a time |
//! | [`body_budget`] | the limit on request bodies, which stalled uploads can't use up |
//! | [`token_bucket`] | rate limits |
//! | [`monitor`] | `/metrics` and `/livez` |
//! | [`connections`] | the accept loop, and HTTP settings |
//! | `http1` | limits for HTTP/1.1 |
//! | [`configuration`] | sources, errors and shared sections of a configuration |
//! | [`logging`] | log output |
//! | [`process`] | the async runtime, and signals |

pub mod aws;
pub mod body_budget;
pub mod budget;
pub mod configuration;
pub mod connections;
pub mod http1;
pub mod logging;
pub mod metadata;
pub mod monitor;
pub mod process;
pub mod statuses;
pub mod token_bucket;
pub mod transit;

/// A request extension that marks an in-process `WhoAmI` call as a sign-in to the console, which is
/// audited.
#[derive(Clone, Copy, Debug)]
pub struct ConsoleLogin;

/// A response extension that marks a download of the console, which is sent while it is being made.
#[derive(Clone, Copy, Debug)]
pub struct StreamedResponse;

/// A request extension for an in-process `WhoAmI` call, with which the console finds out which
/// operations the caller may never perform and should not be offered.
#[derive(Clone, Debug, Default)]
pub struct DeniedOperationsQuery {
    /// The operations to check.
    pub operations: &'static [strongroom_operations::Operation],
    /// The key that the operations concern, or empty for none.
    pub key_id: String,
    /// The node stores here the operations for which every request would be denied.
    pub denied: std::sync::Arc<std::sync::OnceLock<Vec<strongroom_operations::Operation>>>,
    /// The node stores here the operations that the key's state or kind rules out, each with the
    /// message of its refusal.
    pub inapplicable:
        std::sync::Arc<std::sync::OnceLock<Vec<(strongroom_operations::Operation, String)>>>,
}
