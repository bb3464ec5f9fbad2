//! Calls that seal and unseal nodes. Every share that is submitted during a run is recorded,
//! including those of the nemesis.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use strongroom_jepsen::value::EdnValue;
use strongroom_testkit::{Caller, InitSecrets, Node, TestIdentity};
use strongroom_wire::v1::{
    NodeState, ResetUnsealRequest, SealNodeRequest, SealStatusRequest, SealStatusResponse,
    SubmitShareRequest,
};

use crate::scribe::{CallInvocation, RecordedCallError, RecordingClient, RefusedCall};

/// A node that has its shares serves within this time, even on a busy machine.
const UNSEAL_TIMEOUT: Duration = Duration::from_mins(2);
/// A node with an unsealer gets shares only after this time, unless it needs them.
const AUTO_UNSEAL_WAIT: Duration = Duration::from_secs(8);
/// Interval between two checks of a node that is being unsealed. It is long enough to stay below
/// the limit on share entries.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A share to submit to a node, which may be wrong on purpose.
#[derive(Clone, Copy)]
pub(crate) struct ShareSubmission<'a> {
    /// The share as text.
    pub(crate) text: &'a str,
    /// The share's index, starting at 1.
    pub(crate) index: u64,
    /// `right` for a correct share, and otherwise the way in which it is wrong.
    pub(crate) kind: &'static str,
}

impl RecordingClient {
    /// Enters one share on a node.
    pub(crate) async fn submit_share(
        &mut self,
        node: &Node,
        share: ShareSubmission<'_>,
    ) -> Result<(), RecordedCallError> {
        let ShareSubmission { text, index, kind } = share;
        let asked = EdnValue::map([("share", index.into()), ("kind", EdnValue::keyword(kind))]);
        let caller = &node.caller();
        let question =
            CallInvocation { has_id: false, ..CallInvocation::new("submit-share", caller, asked) };
        self.call_and_record(question, |_| async move {
            let request = SubmitShareRequest { share: text.to_owned() };
            let answer = caller.seal().submit_share(request).await?.into_inner();
            let status = answer.status.unwrap_or_default();
            // A node that already has its shares ignores further ones.
            if kind != "right" && status.state() != NodeState::Sealed {
                return Err(RefusedCall("ALREADY_UNSEALED".to_owned()));
            }
            Ok((shown(&status), ()))
        })
        .await
    }

    /// Reads the seal state of a node.
    pub(crate) async fn seal_status(
        &mut self,
        node: &Node,
    ) -> Result<NodeState, RecordedCallError> {
        let caller = &node.caller();
        let question = CallInvocation {
            has_id: false,
            ..CallInvocation::new("seal-status", caller, EdnValue::Nil)
        };
        self.call_and_record(question, |_| async move {
            let status = caller.seal().seal_status(SealStatusRequest {}).await?.into_inner();
            Ok((shown(&status), status.state()))
        })
        .await
    }

    /// Seals a node.
    pub(crate) async fn seal_node(&mut self, node: &Node) -> Result<(), RecordedCallError> {
        let caller = &operator(node);
        let question = CallInvocation {
            has_id: false,
            ..CallInvocation::new("seal-node", caller, EdnValue::Nil)
        };
        self.call_and_record(question, |_| async move {
            caller.seal().seal_node(SealNodeRequest {}).await?;
            Ok((EdnValue::Nil, ()))
        })
        .await
    }

    /// Makes a node forget the shares entered so far.
    pub(crate) async fn reset_unseal(&mut self, node: &Node) -> Result<(), RecordedCallError> {
        let caller = &operator(node);
        let question = CallInvocation {
            has_id: false,
            ..CallInvocation::new("reset-unseal", caller, EdnValue::Nil)
        };
        self.call_and_record(question, |_| async move {
            caller.seal().reset_unseal(ResetUnsealRequest {}).await?;
            Ok((EdnValue::Nil, ()))
        })
        .await
    }

    /// Submits shares to a node until it serves, even if others submit shares or seal it in the
    /// meantime.
    ///
    /// # Errors
    ///
    /// Fails if the node's process exits, or if it does not serve within [`UNSEAL_TIMEOUT`].
    pub(crate) async fn unseal(
        &mut self,
        node: &Node,
        ceremony: &InitSecrets,
    ) -> anyhow::Result<()> {
        let (began, mut was_left_alone) = (Instant::now(), false);
        loop {
            if let Some(status) = node.exited()? {
                bail!("node {} ended ({status}): {}", node.id, node.last_lines(5));
            }
            let seen = node.status().await;
            match seen.as_ref().map(|status| status.seal.state.as_str()) {
                Ok("unsealed") => {
                    if was_left_alone {
                        self.invoke_offline("unseal-itself", EdnValue::Nil).ok(EdnValue::Nil);
                    }
                    return Ok(());
                }
                Ok("sealed")
                    if began.elapsed() < AUTO_UNSEAL_WAIT && unseals_itself(node).await =>
                {
                    was_left_alone = true
                }
                Ok("sealed") => {
                    was_left_alone = false;
                    for (text, index) in ceremony.threshold_shares().iter().zip(1..) {
                        // A refused share is entered again later.
                        let _refused = self
                            .submit_share(node, ShareSubmission { text, index, kind: "right" })
                            .await;
                    }
                }
                _ => {}
            }
            let seen = || seen.map_or_else(|error| format!("{error:#}"), |s| format!("{s:?}"));
            ensure!(
                began.elapsed() < UNSEAL_TIMEOUT,
                "node {} does not serve: {}",
                node.id,
                seen()
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

async fn unseals_itself(node: &Node) -> bool {
    let status = node
        .caller()
        .seal()
        .seal_status(SealStatusRequest {})
        .await
        .map(tonic::Response::into_inner);
    status.is_ok_and(|it| {
        !it.node_marked
            && !it.cluster_marked
            && it.unsealers.iter().any(|it| it.state != "not configured")
    })
}

/// A caller with an operator's certificate.
fn operator(node: &Node) -> Caller {
    node.caller_as(TestIdentity::Operator)
        .context("an operator's certificate")
        .expect("the cluster's certificates were made by testkit")
}

fn shown(status: &SealStatusResponse) -> EdnValue {
    let state = match status.state() {
        NodeState::Sealed => "sealed",
        NodeState::Verifying => "verifying",
        NodeState::Unsealed => "unsealed",
        NodeState::Uninitialised | NodeState::Unspecified => "uninitialised",
    };
    EdnValue::map([
        ("state", EdnValue::keyword(state)),
        ("progress", u64::from(status.progress).into()),
    ])
}
