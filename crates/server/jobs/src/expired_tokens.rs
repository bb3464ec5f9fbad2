//! Deletes tokens a month after they expired. Jobs that create a token for each run would otherwise
//! fill the state. Also finds the next expiry of a long-lived token, such as a gateway's, for a
//! warning.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_base::{TokenId, UnixMillis, limits::EXPIRY_NOTICE_MS};
use strongroom_model::{self as model, RowTable, TypedRow};
use strongroom_node::{
    commit::internal_transactions, core::NodeCore, monitoring::warnings::Kind, secrets::Secrets,
};
use strongroom_state::TablesError;

use crate::pace;

/// Interval between checks whether a pass over the tokens is due.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between passes over all tokens, in cluster time.
const PASS_INTERVAL_MS: u64 = 60_000;
/// Number of tokens that are read at a time.
const TOKENS_PER_PAGE: usize = 200;

/// Periodically deletes long-expired tokens while this node is the leader. Never returns.
pub async fn run(core: Arc<NodeCore>) {
    let mut next = UnixMillis(0);
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let now = core.commit.admission.cluster_time();
        if internal_transactions::secrets_if_leading(&core).is_none() {
            core.monitoring.warnings.set_expiry(Kind::TokenExpiry, None);
            continue;
        }
        if now < next {
            continue;
        }
        next = now.plus_ms(PASS_INTERVAL_MS);
        if let Err(error) = delete_long_expired_tokens(&core).await {
            tracing::warn!(%error, "expired tokens were not deleted; it will be tried again");
            core.monitoring.warnings.failed(Kind::ExpiredTokens);
        }
    }
}

/// Makes one pass over all tokens while this node leads. Also sets the warning for the next expiry
/// of a long-lived token.
async fn delete_long_expired_tokens(core: &NodeCore) -> anyhow::Result<()> {
    let (mut after, mut next_expiry_overall) = (None, None::<UnixMillis>);
    while let Some(secrets) = internal_transactions::secrets_if_leading(core) {
        let page = scan_token_page(core, &secrets, after.as_deref())?;
        let Some(TokenPageFindings { expired, next_expiry, last_row_id }) = page else { break };
        next_expiry_overall = next_expiry_overall.into_iter().chain(next_expiry).min();
        drop(secrets);
        after = Some(last_row_id);
        for token in expired {
            let Some(secrets) = internal_transactions::secrets_if_leading(core) else { break };
            let began = Instant::now();
            internal_transactions::commit(core, secrets, |ctx| {
                model::delete_expired_token(ctx, token)
            })
            .await?;
            tokio::time::sleep(pace::pause_after(began.elapsed())).await;
        }
        tokio::task::yield_now().await;
    }
    core.monitoring.warnings.set_expiry(Kind::TokenExpiry, next_expiry_overall);
    Ok(())
}

/// The findings in one page of token rows.
struct TokenPageFindings {
    /// The tokens to delete.
    expired: Vec<TokenId>,
    /// The earliest expiry among the valid tokens whose lifetime exceeds a month.
    next_expiry: Option<UnixMillis>,
    /// The id of the page's last row.
    last_row_id: Vec<u8>,
}

/// Reads the next page of tokens, and finds those to delete and the next expiry to warn about.
/// Returns `None` after the last page.
fn scan_token_page(
    core: &NodeCore,
    secrets: &Secrets,
    after: Option<&[u8]>,
) -> Result<Option<TokenPageFindings>, TablesError> {
    let (table, now) = (RowTable::Tokens, core.commit.admission.cluster_time());
    let erasable_at = crate::time_for_erasing(core);
    let mut rows = strongroom_state::rows_page(
        &core.replica.state.latest(),
        table.number(),
        after,
        TOKENS_PER_PAGE,
    )?;
    let (mut expired, mut next_expiry) = (Vec::new(), None::<UnixMillis>);
    for (id, stored) in &rows {
        let Ok(TypedRow::Token(token)) =
            secrets.row_cipher().decrypt_row(table, id, stored).map(|it| it.row)
        else {
            continue;
        };
        if token.is_long_expired(erasable_at) {
            expired.push(token.id);
        }
        // 32 days, which is longer than any month.
        let is_long_lived =
            |at: &UnixMillis| token.created.plus_ms(EXPIRY_NOTICE_MS * 32 / 30) < *at;
        let expiry = token.expires.filter(|at| *at > now).filter(is_long_lived);
        next_expiry = next_expiry.into_iter().chain(expiry).min();
    }
    Ok(rows.pop().map(|(last_row_id, _)| TokenPageFindings { expired, next_expiry, last_row_id }))
}
