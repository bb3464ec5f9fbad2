//! Reports the result of a command that takes access away, with whatever access remains.

use serde::Serialize;
use strongroom_admin_workflows::{
    effective_access::REQUIREMENT,
    remaining_access::{self, Removal},
};

use crate::{connect::CommandSession, output::printable, progress::with_spinner};

/// Prints the result `text` of a removal. Then it checks that the access is gone, and warns of each
/// way in which it remains.
pub(crate) async fn report_removal(
    session: &CommandSession,
    text: String,
    removal: Removal<'_>,
) -> anyhow::Result<()> {
    report_removal_with(session, text, removal, Vec::new()).await
}

/// Like [`report_removal`], with `warnings` that the command has found itself.
pub(crate) async fn report_removal_with(
    session: &CommandSession,
    text: String,
    removal: Removal<'_>,
    mut warnings: Vec<String>,
) -> anyhow::Result<()> {
    /// The JSON output of a command that takes access away.
    #[derive(Serialize)]
    struct RemovalView {
        /// How the access remains, or why that is not known.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        warnings: Vec<String>,
    }
    let output = session.output;
    output.print_text(text)?;
    // The removal is in force already, so the check must not hold up the command for long.
    let check =
        tokio::time::timeout(session.settings.timeout, remaining_access::check(session, removal));
    let unchecked =
        |why| vec![format!("not checked: whether the access remains in another way: {why}")];
    warnings.extend(match with_spinner(output, "checking what access remains", check).await {
        Ok(Some(remaining)) => remaining,
        Ok(None) => unchecked(format!("{REQUIREMENT}, and the right to read what was removed")),
        Err(_) => unchecked("it took too long. See `strongroom key users KEY`".to_owned()),
    });
    if output.is_json() {
        return output.json(&RemovalView { warnings });
    }
    warnings.iter().for_each(|warning| eprintln!("warning: {}", printable(warning)));
    Ok(())
}
