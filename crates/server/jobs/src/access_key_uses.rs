//! Records when access keys were last used. No request waits for this write: a node remembers the
//! keys that it accepts, and reports each one to the cluster at most once an hour.

use std::{sync::Arc, time::Duration};

use strongroom_model::{self as model};
use strongroom_node::{commit::internal_transactions, core::NodeCore};

/// Interval between transactions that record the use of access keys.
const WRITE_INTERVAL: Duration = Duration::from_secs(5);

/// Periodically commits the access keys that this node has recently accepted. Never returns.
pub async fn run(core: Arc<NodeCore>) {
    let mut tick = tokio::time::interval(WRITE_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        let Ok(secrets) = core.lifecycle.serving_secrets() else { continue };
        let used = core.commit.access_key_uses.take_batch();
        if used.is_empty() || core.is_draining() {
            continue;
        }
        let decide = |ctx: &model::DecisionContext<'_>| model::record_access_key_uses(ctx, &used);
        match internal_transactions::commit(&core, secrets, decide).await {
            Ok(None | Some(strongroom_state::TransactionVerdict::Admitted)) => {}
            other => {
                core.commit.access_key_uses.forget(&used);
                tracing::debug!(?other, "the last use of access keys was not written");
            }
        }
    }
}
