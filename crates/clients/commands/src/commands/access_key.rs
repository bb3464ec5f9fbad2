//! `strongroom access-key`: creates, lists, activates, deactivates and deletes users' access keys.

mod delivery;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde::Serialize;
use strongroom_client::proto::{
    CreateAccessKeyRequest, DeleteAccessKeyRequest, ListAccessKeysRequest, UpdateAccessKeyRequest,
};

pub(crate) use self::delivery::AccessKeyFiles;
use crate::{
    commands::{EXIT_SUCCESS, policy::print_success},
    connect::CommandSession,
    output::{CellTone, Output},
    progress::{await_change, with_spinner},
    times::time_text,
};

#[derive(Subcommand)]
pub(crate) enum AccessKeyCommand {
    /// Create an access key for a user; the secret is shown only once
    Create(CreateArgs),
    /// List the access keys of a user
    List {
        /// Name or id of the user
        user: String,
    },
    /// Reactivate an access key
    Activate {
        /// Id of the access key
        id: String,
    },
    /// Deactivate an access key without deleting it; it stops working at once
    Deactivate {
        /// Id of the access key
        id: String,
    },
    /// Delete an access key; it stops working at once
    Delete {
        /// Id of the access key
        id: String,
    },
}

#[derive(Args)]
#[command(after_help = "\
Examples:
  strongroom access-key create shop --env-out shop.env
  strongroom access-key create shop --token-out shop.token
  strongroom --token-file shop.token whoami")]
pub(crate) struct CreateArgs {
    /// Name or id of the user
    user: String,
    /// Write the access key as a token to a file of mode 0600 instead of showing it
    #[arg(long, value_name = "FILE")]
    token_out: Option<PathBuf>,
    /// Write the credentials that AWS KMS needs to use this cluster as an external key store (XKS).
    /// The access key then works only for that purpose
    #[arg(long, value_name = "FILE", conflicts_with = "token_out")]
    xks_out: Option<PathBuf>,
    /// Write the access key, endpoint and region to FILE as environment variables for the AWS SDKs,
    /// and the CA certificate to FILE.ca.pem
    #[arg(long, value_name = "FILE", conflicts_with_all = ["token_out", "xks_out"])]
    env_out: Option<PathBuf>,
    /// Replace an existing file
    #[arg(long)]
    force: bool,
}

/// Runs a `strongroom access-key` subcommand, and returns the exit code.
pub(crate) async fn run(command: AccessKeyCommand, session: CommandSession) -> anyhow::Result<u8> {
    let CommandSession { client, output, .. } = &session;
    let output = *output;
    let (access_key_id, active) = match command {
        AccessKeyCommand::Create(args) => {
            create_access_key(args, &session).await?;
            return Ok(EXIT_SUCCESS);
        }
        AccessKeyCommand::List { user } => {
            print_access_keys(output, list_for_user(&session, user).await?)?;
            return Ok(EXIT_SUCCESS);
        }
        AccessKeyCommand::Delete { id } => {
            let request = DeleteAccessKeyRequest { access_key_id: id.clone() };
            with_spinner(output, "deleting", client.delete_access_key(request)).await?;
            print_success(output, format!("{id} is deleted"))?;
            return Ok(EXIT_SUCCESS);
        }
        AccessKeyCommand::Activate { id } => (id, true),
        AccessKeyCommand::Deactivate { id } => (id, false),
    };
    let text = format!("{access_key_id} is {}", if active { "active" } else { "inactive" });
    let request = UpdateAccessKeyRequest { access_key_id, active };
    await_change(output, "changing the access key", client.update_access_key(request)).await?;
    print_success(output, text)?;
    Ok(EXIT_SUCCESS)
}

/// Runs `strongroom access-key create`: creates the key, and prints it or writes it to the
/// requested file.
async fn create_access_key(args: CreateArgs, session: &CommandSession) -> anyhow::Result<()> {
    let files = AccessKeyFiles {
        token_file: args.token_out,
        xks_file: args.xks_out,
        env_file: args.env_out,
    };
    let delivery = files.prepare(args.force.into(), session).await?;
    let output = session.output;
    let request = CreateAccessKeyRequest { principal: args.user };
    let call = session.client.create_access_key(request);
    let response = with_spinner(output, "creating an access key", call).await?;
    delivery.deliver(response, output)
}

/// One access key in the output of `strongroom access-key list`.
#[derive(Serialize)]
pub(super) struct AccessKeyListItem {
    access_key_id: String,
    /// Whether the access key is accepted, as opposed to deactivated.
    pub(super) active: bool,
    /// When the access key was created, in Unix milliseconds.
    created_ms: u64,
    /// When the access key was last used, in Unix milliseconds, or 0 if never.
    last_used_ms: u64,
}

/// Fetches the access keys of a user.
pub(super) async fn list_for_user(
    session: &CommandSession,
    user: String,
) -> anyhow::Result<Vec<AccessKeyListItem>> {
    let request = ListAccessKeysRequest { principal: user };
    let response =
        with_spinner(session.output, "asking", session.client.list_access_keys(request)).await?;
    let keys = response.access_keys.into_iter().map(|key| AccessKeyListItem {
        access_key_id: key.access_key_id,
        active: key.active,
        created_ms: key.created_ms,
        last_used_ms: key.last_used_ms,
    });
    Ok(keys.collect())
}

/// Prints a user's access keys as a table or as JSON.
pub(super) fn print_access_keys(
    output: Output,
    keys: Vec<AccessKeyListItem>,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom access-key list`.
    #[derive(Serialize)]
    struct AccessKeyListView {
        access_keys: Vec<AccessKeyListItem>,
    }
    if output.is_json() {
        return output.json(&AccessKeyListView { access_keys: keys });
    }
    let mut table = output.table(["ACCESS KEY ID", "ACTIVE", "CREATED", "LAST USED"]);
    for key in keys {
        let used = match key.last_used_ms {
            0 => "never".to_owned(),
            at => time_text(at),
        };
        let (text, tone) = if key.active { ("yes", CellTone::Good) } else { ("no", CellTone::Bad) };
        table.add_row([
            output.cell(key.access_key_id, CellTone::Plain),
            output.cell(text, tone),
            output.cell(time_text(key.created_ms), CellTone::Faint),
            output.cell(used, CellTone::Faint),
        ]);
    }
    output.show(&table)
}
