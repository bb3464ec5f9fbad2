//! Administrative tasks that take several calls, and that the console and the command line share
//! (ADR 0061).
//!
//! A task has no permissions of its own. It makes ordinary calls through [`Calls`], with the user's
//! credentials.

pub mod access_review;
pub mod application;
pub mod aws_environment;
pub mod changes;
pub mod credentials;
pub mod csv;
pub mod deleted_keys;
pub mod denials;
pub mod effective_access;
pub mod event_search;
pub mod exposure;
pub mod grants;
pub mod history;
pub mod inventory;
pub mod key_search;
pub mod key_users;
pub mod key_versions;
pub mod kmip;
pub mod least_policy;
pub mod lock_out;
pub mod names;
pub mod optional;
pub mod pages;
pub mod plans;
pub mod removal;
pub mod results;
pub mod review;
mod search;
pub mod shares;
pub mod shell;
pub mod teams;
pub mod units;
pub mod unmatched;

use strongroom_operations::Reason;

pub use strongroom_wire::{ChangeResponse, Rpc, events, v1};

/// A way to call the cluster with one user's credentials, through which workflows make all their
/// calls.
pub trait Calls: Sync {
    /// Why a call or a task failed.
    type Error: Send;

    /// Returns the machine-readable reason of an error from the cluster.
    fn reason(error: &Self::Error) -> Reason;

    /// Returns the value of `name` in the metadata of an error from the cluster.
    fn metadata<'a>(error: &'a Self::Error, name: &str) -> Option<&'a str>;

    /// Creates the error for a request that a workflow itself refuses.
    fn refusal(message: String) -> Self::Error;

    /// Creates the error for a look-up that was skipped because it would be denied. Its reason is
    /// `AccessDenied`.
    fn skipped() -> Self::Error;

    /// Sends `request` to the cluster and returns its response.
    fn call<R: Rpc>(
        &self,
        request: R,
    ) -> impl Future<Output = Result<R::Response, Self::Error>> + Send;

    /// Requests one page of an audit event search that may take long.
    fn events_page(
        &self,
        request: v1::ListEventsRequest,
    ) -> impl Future<Output = Result<v1::ListEventsResponse, Self::Error>> + Send {
        self.call(request)
    }
}

/// Converts a not-found error from the cluster to `Ok(None)`.
pub fn found<C: Calls, T>(result: Result<T, C::Error>) -> Result<Option<T>, C::Error> {
    match result {
        Err(error) if C::reason(&error).is_not_found() => Ok(None),
        result => result.map(Some),
    }
}
