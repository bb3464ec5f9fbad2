//! `strongroom policy inline`: manages the policies that are embedded in one user, role or group.

use std::path::PathBuf;

use clap::Subcommand;
use serde_json::json;
use strongroom_client::proto::{
    DeleteInlinePolicyRequest, GetInlinePolicyRequest, PutInlinePolicyRequest,
};

use super::{PolicyAndHolderArgs, print_advice, print_success, read_document};
use crate::{
    commands::EXIT_SUCCESS,
    connect::CommandSession,
    progress::{await_change, with_spinner},
};

#[derive(Subcommand)]
pub(crate) enum InlineCommand {
    /// Create or replace an inline policy
    Put {
        #[command(flatten)]
        policy: PolicyAndHolderArgs,
        /// File with the JSON document; - is standard input
        file: PathBuf,
    },
    /// Print the document of an inline policy
    Show(PolicyAndHolderArgs),
    /// Delete an inline policy
    Delete(PolicyAndHolderArgs),
}

/// Runs a subcommand of `strongroom policy inline`, for the policies that are embedded in one user,
/// role or group.
pub(super) async fn run(command: InlineCommand, session: &CommandSession) -> anyhow::Result<u8> {
    let CommandSession { client, output, .. } = session;
    let (InlineCommand::Put { policy, .. }
    | InlineCommand::Show(policy)
    | InlineCommand::Delete(policy)) = &command;
    let holder = policy.holder.name();
    let policy_name = policy.name.clone();
    let subject = format!("the inline policy {policy_name} of {holder}");
    match command {
        InlineCommand::Put { file, .. } => {
            let request =
                PutInlinePolicyRequest { holder, policy_name, document: read_document(&file)? };
            let call = await_change(
                *output,
                "setting the policy",
                client.put_inline_policy(request.clone()),
            );
            let response = super::with_unmatched_notes(
                session,
                strongroom_policy::PolicyKind::Inline,
                &request.document,
                call,
            )
            .await?;
            print_advice(&response.advice);
            print_success(*output, format!("{subject} is set"))?;
        }
        InlineCommand::Show(_) => {
            let call = client.get_inline_policy(GetInlinePolicyRequest { holder, policy_name });
            let document = with_spinner(*output, "asking", call).await?.document;
            if output.is_json() {
                output.json(&json!({ "document": document }))?;
            }
            output.print_text(document.trim_end())?;
        }
        InlineCommand::Delete(_) => {
            let call =
                client.delete_inline_policy(DeleteInlinePolicyRequest { holder, policy_name });
            with_spinner(*output, "deleting the policy", call).await?;
            print_success(*output, format!("{subject} is deleted"))?;
        }
    }
    Ok(EXIT_SUCCESS)
}
