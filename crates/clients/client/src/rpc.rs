//! Generic calls, selected by the type of their request. All named methods use these, so that the
//! retry loops are compiled only once.
//!
//! The public ones are for the command line's workflows. They are hidden from the documentation and
//! are not a stable API: unlike the named methods, they don't prevent a caller from sending a share
//! to a front.

use std::{any::Any, time::Instant};

use futures::{TryFutureExt as _, future::BoxFuture};
use strongroom_wire::{AnyCall, AnyMessage, Rpc, downcast, send_unary};

use crate::{
    Client, Error, Node,
    attempt::{ANSWER_BYTES_MAX, send_once},
    balance::Plan,
    repeats::{CallProperties, Repeat, changes},
};

/// The future of a client's call whose response type is erased, so that all calls share one retry
/// loop.
type AnyResponseFuture<'a> = BoxFuture<'a, Result<Box<dyn AnyMessage>, Error>>;

impl Client {
    /// Sends `request` to any node that responds. It is retried like the method of the same name,
    /// but never hedged. For a call that acts on one node, use [`Node::rpc`].
    ///
    /// # Errors
    ///
    /// [`Error`]: refused, unreachable, or outcome unknown.
    #[doc(hidden)]
    pub async fn rpc<R: Rpc>(&self, request: R) -> Result<R::Response, Error> {
        let call = CallProperties { repeat: retry_rule_for(&request), changes: changes(R::PATH) };
        let mut plan = self.plan(call);
        if strongroom_wire::rsa::generates_rsa(&request) {
            plan = plan.with_long_attempts(true);
            plan.timeout =
                self.slow_node_timeouts.map_or(plan.timeout, |timeouts| timeouts.rsa_timeout);
        }
        self.send(plan, AnyCall::new(request)).await.map(downcast)
    }

    /// Sends a type-erased call to any node that responds, with retries as `plan` allows.
    pub(crate) fn send(&self, plan: Plan, call: AnyCall) -> AnyResponseFuture<'_> {
        if let Some(error) = self.recorder.as_ref().and_then(|recorder| recorder.intercept(&call)) {
            return Box::pin(std::future::ready(Err(error)));
        }
        let rpc = |connection, request| send_unary(connection, request, ANSWER_BYTES_MAX);
        let Some(sent) = self.sent_changes.as_ref().filter(|_| plan.changes) else {
            return Box::pin(self.call_any_node(plan, call, rpc));
        };
        let (method, time) = (call.method(), Instant::now());
        let response = self.call_any_node(plan, call, rpc);
        Box::pin(response.inspect_ok(move |_| sent.add(method, plan.request_id, time)))
    }
}

impl Node {
    /// Sends `request` to this node, without retries.
    ///
    /// # Errors
    ///
    /// [`Error`]: refused, unreachable, or outcome unknown.
    #[doc(hidden)]
    pub async fn rpc<R: Rpc>(&self, request: R) -> Result<R::Response, Error> {
        self.send(AnyCall::new(request)).await.map(downcast)
    }

    /// Sends a type-erased call to this node once, without retries.
    fn send(&self, call: AnyCall) -> AnyResponseFuture<'_> {
        if let Some(error) = self.recorder.as_ref().and_then(|recorder| recorder.intercept(&call)) {
            return Box::pin(std::future::ready(Err(error)));
        }
        let rpc = |connection, request| send_unary(connection, request, ANSWER_BYTES_MAX);
        Box::pin(send_once(self.connection(), self.credentials(), self.timeout(), call, rpc))
    }
}

/// Returns the retry rule for `request`. For `CreateKey` and `RevokeToken` it depends on the
/// message.
fn retry_rule_for<R: Rpc>(request: &R) -> Repeat {
    let request: &dyn Any = request;
    let creation = request.downcast_ref().map(Repeat::of_creation);
    let revocation = request.downcast_ref().map(Repeat::of_revocation);
    creation.or(revocation).unwrap_or_else(|| Repeat::of_path(R::PATH))
}
