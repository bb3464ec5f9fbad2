//! What the calls of one page have shown, for the steps that follow every page.

use std::time::Instant;

use strongroom_admin_workflows::removal::{EndState, SentChange};
use strongroom_operations::{CallEffect, Reason, find_call};
use strongroom_server_common::{metadata::REQUEST_ID, statuses};
use tonic::{Code, Response, Status};

/// The outcomes of the calls that were made for one request of a browser.
#[derive(Default)]
pub(crate) struct CallHistory {
    /// The method and request id of each change that has succeeded, and when it was sent.
    changes: Vec<(&'static str, String, Instant)>,
    /// The state that the page's changes are meant to reach, if the page names one.
    pub(crate) end_state: Option<EndState>,
    /// What the check after those changes will miss, and why.
    pub(crate) unchecked: Option<String>,
    /// The id of the pending change that a request has become.
    pub(crate) awaited_change: Option<String>,
    /// Whether the cluster no longer accepts the visitor's credentials.
    pub(crate) is_signed_out: bool,
}

impl CallHistory {
    /// Notes the outcome of the call with the gRPC path `path`.
    pub(super) fn add<T>(
        &mut self,
        path: &str,
        sent_at: Instant,
        result: &Result<Response<T>, Status>,
    ) {
        match result {
            Ok(response) => {
                let change = find_call(path)
                    .filter(|call| !matches!(call.effect, CallEffect::Reads | CallEffect::Uses));
                if let Some(call) = change {
                    // Without an id, the check fails, and says so.
                    let id = response.metadata().get(REQUEST_ID).and_then(|id| id.to_str().ok());
                    self.changes.push((call.method(), id.unwrap_or_default().to_owned(), sent_at));
                }
            }
            Err(status) if status.code() == Code::Unauthenticated => self.is_signed_out = true,
            Err(status) => {
                let mut info = statuses::error_info(status);
                if info.reason == Reason::ApprovalRequired.text() {
                    self.awaited_change = info.metadata.remove("change_id");
                }
            }
        }
    }

    /// Takes the changes that were made, and the state that they were meant to reach.
    pub(crate) fn take_changes(&mut self) -> (Vec<SentChange>, Option<EndState>) {
        let changes = self.changes.drain(..).map(|(method, request_id, sent_at)| SentChange {
            method,
            request_id,
            age: sent_at.elapsed(),
        });
        (changes.collect(), self.end_state.take())
    }
}
