//! `strongroom unsealer remove`: removes an unsealer, with a warning if the shares may not be able
//! to replace it.

use anyhow::{Context as _, ensure};
use serde_json::json;
use strongroom_client::proto::{NodeState, RemoveUnsealerRequest, SealStatusResponse};

use super::print_json_or_text;
use crate::{
    connect::{CommandSession, on_first_available_node},
    output::printable,
    progress::with_spinner,
    shares, stdio,
    times::unix_ms,
};

/// How recently a share must have been verified to count as still available when an unsealer is
/// removed: one year.
const SHARE_VERIFICATION_AGE_MAX_MS: u64 = 365 * 86_400_000;

/// Runs `strongroom unsealer remove`. Warns first if no other unsealer works and too few shares
/// were verified recently.
pub(super) async fn run(session: &CommandSession, name: &str, yes: bool) -> anyhow::Result<u8> {
    let status = status_of_unsealed_node(session).await?;
    let shares_warning = unverified_shares_warning(&status);
    if let Some(shares_warning) =
        shares_warning.as_ref().filter(|_| is_last_working_unsealer(&status, name))
    {
        let danger = format!(
            "warning: no other unsealer is known to work, and {shares_warning}. If the shares are lost, every key \
             is lost when the nodes restart. First let each holder run `strongroom share verify`."
        );
        eprintln!("{danger}");
        if !yes && stdio::is_stdin_terminal() {
            let agrees = shares::confirm_on_terminal(&[danger], "Remove it anyway?")
                .context("can't ask: confirm with --yes")?;
            ensure!(agrees, "the unsealer was not removed");
        }
    }

    let removed = on_first_available_node(&session.client, async |node| {
        node.remove_unsealer(RemoveUnsealerRequest { name: name.to_owned() }).await
    });
    with_spinner(session.output, "removing the unsealer", removed).await?;
    eprintln!(
        "It unseals no node any more. But with a backup, a copy of a disk, or the older files of a node, it still \
         yields the root key, which also opens later data."
    );
    match shares_warning {
        Some(shares_warning) => eprintln!("Keep its key for now: {shares_warning}."),
        None => eprintln!(
            "To end that, destroy its key. If you can't, or it has leaked: replace the shares, and destroy \
             the older backups, as docs/security/after-a-leak.md describes."
        ),
    }
    print_json_or_text(
        session,
        &json!({ "removed": name }),
        &format!("The unsealer {} is removed.", printable(name)),
    )
}

/// Fetches the seal status, from an unsealed node if possible. A sealed node may know neither the
/// share holders nor the unsealers.
async fn status_of_unsealed_node(session: &CommandSession) -> anyhow::Result<SealStatusResponse> {
    for node in session.client.nodes() {
        if let Ok(status) = node.seal_status().await
            && status.state() == NodeState::Unsealed
        {
            return Ok(status);
        }
    }
    // No node is unsealed, so the removal will fail and report why.
    Ok(on_first_available_node(&session.client, async |node| node.seal_status().await).await?)
}

/// Returns whether the named auto-unseal method exists, and no other is known to work.
fn is_last_working_unsealer(status: &SealStatusResponse, name: &str) -> bool {
    let (named, others): (Vec<_>, Vec<_>) =
        status.unsealers.iter().partition(|unsealer| unsealer.name == name);
    !named.is_empty() && others.iter().all(|unsealer| unsealer.state != "works")
}

/// Returns a warning if fewer than a threshold of shares were verified within the last year.
fn unverified_shares_warning(status: &SealStatusResponse) -> Option<String> {
    let since = unix_ms().saturating_sub(SHARE_VERIFICATION_AGE_MAX_MS);
    let proved = status.holders.iter().filter(|holder| holder.proved_ms > since).count();
    (proved < status.threshold as usize).then(|| {
        format!(
            "only {proved} of the {} needed shares were verified within a year",
            status.threshold
        )
    })
}
