//! `strongroom policy versions` and `strongroom policy restore`: list a policy's versions, and put
//! an earlier one back in force.

use serde_json::json;
use strongroom_admin_workflows::review;
use strongroom_client::proto::{GetPolicyRequest, SetDefaultPolicyVersionRequest};

use crate::{
    commands::EXIT_SUCCESS,
    connect::CommandSession,
    output::printable,
    progress::{await_change, with_spinner},
    times::time_text,
};

/// Prints the versions of an IAM policy, with what changed in each.
pub(super) async fn show_policy_versions(
    policy_name: String,
    session: &CommandSession,
) -> anyhow::Result<u8> {
    let output = session.output;
    let call = session.client.get_policy(GetPolicyRequest { policy_name });
    let policy = with_spinner(output, "asking", call).await?.policy.unwrap_or_default();
    let versions =
        with_spinner(output, "reading versions", review::history(session, &policy)).await?;
    if output.is_json() {
        output.json(&json!({ "versions": versions }))?;
    }
    for revision in versions {
        let state = if revision.is_default { ", in force" } else { "" };
        output.print_text(format!(
            "version {}, {}{state}",
            revision.version,
            time_text(revision.created_ms)
        ))?;
        for line in revision.diff {
            output.print_text(format!("    {}", printable(&line)))?;
        }
    }
    Ok(EXIT_SUCCESS)
}

/// Puts an earlier version of an IAM policy back in force, and returns the sentence that reports
/// it.
pub(super) async fn restore_policy_version(
    name: String,
    version: u64,
    session: &CommandSession,
) -> anyhow::Result<String> {
    let request = SetDefaultPolicyVersionRequest { policy_name: name.clone(), version };
    await_change(
        session.output,
        "changing the policy",
        session.client.set_default_policy_version(request),
    )
    .await?;
    Ok(format!("version {version} of {name} is in force"))
}
