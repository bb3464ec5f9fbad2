//! `strongroom key policy`: shows and replaces a key's policy.

use std::path::PathBuf;

use clap::Subcommand;
use serde::Serialize;
use strongroom_client::proto::{GetKeyPolicyRequest, PutKeyPolicyRequest};

use crate::{
    commands::policy::{print_advice, print_success, read_document, with_unmatched_notes},
    connect::CommandSession,
    progress::{await_change, with_spinner},
};

#[derive(Subcommand)]
pub(crate) enum KeyPolicyCommand {
    /// Show the policy of a key
    #[command(alias = "get")]
    Show {
        /// Key id, alias, or ARN
        key_id: String,
    },
    /// Set the policy of a key; it takes effect at once
    Put {
        /// Key id, alias, or ARN
        key_id: String,
        /// File with the JSON document; - is standard input
        file: PathBuf,
        /// Accept the policy even if it would stop you from changing it again
        #[arg(long)]
        bypass_lockout_check: bool,
    },
}

/// Runs `strongroom key policy show` or `key policy put`.
pub(super) async fn run(command: KeyPolicyCommand, session: &CommandSession) -> anyhow::Result<()> {
    /// The JSON output of `strongroom key policy show`.
    #[derive(Serialize)]
    struct KeyPolicyView<'a> {
        policy: &'a str,
    }
    let CommandSession { client, output, .. } = session;
    match command {
        KeyPolicyCommand::Show { key_id } => {
            let call = client.get_key_policy(GetKeyPolicyRequest { key_id });
            let response = with_spinner(*output, "asking", call).await?;
            let policy = response.policy.trim_end();
            if output.is_json() {
                output.json(&KeyPolicyView { policy })
            } else {
                output.print_text(policy)
            }
        }
        KeyPolicyCommand::Put { key_id, file, bypass_lockout_check } => {
            let request = PutKeyPolicyRequest {
                key_id: key_id.clone(),
                policy: read_document(&file)?,
                bypass_policy_lockout_safety_check: bypass_lockout_check,
                ..Default::default()
            };
            let call = client.put_key_policy(request.clone());
            let call = await_change(*output, "setting the policy", call);
            let response = with_unmatched_notes(
                session,
                strongroom_policy::PolicyKind::Key,
                &request.policy,
                call,
            )
            .await?;
            print_advice(&response.advice);
            print_success(*output, format!("{key_id} has the policy"))
        }
    }
}
