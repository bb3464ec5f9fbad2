//! `strongroom access-key`.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde::Serialize;
use strongroom_client::proto::{
    CreateAccessKeyRequest, DeleteAccessKeyRequest, ListAccessKeysRequest, UpdateAccessKeyRequest,
};
use zeroize::Zeroizing;

use crate::{
    commands::{DONE, policy::finished},
    connect::Session,
    files::Privacy,
    output::{Output, Tone},
    parts::Parts,
    progress::waiting,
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
    /// Let an access key be used again
    Activate {
        /// Id of the access key
        id: String,
    },
    /// Stop an access key without deleting it; afterwards no call with it succeeds
    Deactivate {
        /// Id of the access key
        id: String,
    },
    /// Delete an access key; afterwards no call with it succeeds
    Delete {
        /// Id of the access key
        id: String,
    },
}

#[derive(Args)]
#[command(after_help = "\
Example:
  strongroom access-key create shop --token-out shop.token
  strongroom --token-file shop.token whoami")]
pub(crate) struct CreateArgs {
    /// Name or id of the user
    user: String,
    /// Write the access key as a token to a file of mode 0600 instead of showing it
    #[arg(long, value_name = "FILE")]
    token_out: Option<PathBuf>,
    /// Write the file with which AWS KMS can use keys of this cluster as its external key store; the
    /// access key is of no use for anything else then
    #[arg(long, value_name = "FILE", conflicts_with = "token_out")]
    xks_out: Option<PathBuf>,
    /// Replace an existing file
    #[arg(long)]
    force: bool,
}

pub(crate) async fn run(command: AccessKeyCommand, session: Session) -> anyhow::Result<u8> {
    let Session { client, output, .. } = &session;
    let output = *output;
    let (access_key_id, active) = match command {
        AccessKeyCommand::Create(args) => {
            create(args, &session).await?;
            return Ok(DONE);
        }
        AccessKeyCommand::List { user } => {
            show_list(output, of_user(&session, user).await?)?;
            return Ok(DONE);
        }
        AccessKeyCommand::Delete { id } => {
            let request = DeleteAccessKeyRequest { access_key_id: id.clone() };
            waiting(output, "deleting", client.delete_access_key(request)).await?;
            finished(output, format!("{id} is deleted"))?;
            return Ok(DONE);
        }
        AccessKeyCommand::Activate { id } => (id, true),
        AccessKeyCommand::Deactivate { id } => (id, false),
    };
    let text = format!("{access_key_id} is {}", if active { "active" } else { "inactive" });
    let request = UpdateAccessKeyRequest { access_key_id, active };
    waiting(output, "changing the access key", client.update_access_key(request)).await?;
    finished(output, text)?;
    Ok(DONE)
}

async fn create(args: CreateArgs, session: &Session) -> anyhow::Result<()> {
    let for_aws_kms = args.xks_out.is_some();
    let file = args.xks_out.or(args.token_out);
    let parts = Parts::prove([(&file, Privacy::Owner)], args.force.into())?;
    let output = session.output;
    let request = CreateAccessKeyRequest { principal: args.user };
    let call = session.client.create_access_key(request);
    let answer = waiting(output, "creating an access key", call).await?;
    deliver(answer, parts, file.as_ref(), for_aws_kms, output)
}

/// Shows a new access key, or writes it to the file.
pub(super) fn deliver(
    answer: strongroom_client::proto::CreateAccessKeyResponse,
    parts: Parts<1>,
    file: Option<&PathBuf>,
    for_aws_kms: bool,
    output: Output,
) -> anyhow::Result<()> {
    let id = answer.access_key_id;
    let (secret, token) = (Zeroizing::new(answer.secret_access_key), Zeroizing::new(answer.token));
    let line =
        if for_aws_kms { xks_file(&id, &secret) } else { Zeroizing::new(format!("{}\n", *token)) };
    parts
        .deliver([line.as_bytes()], output, "token", |[shown]| {
            let file = file.filter(|_| !shown);
            show_created(output, &id, shown.then_some((&secret, &token)), file, for_aws_kms)
        })
        .with_context(|| format!("the access key was created; if you did not get it, delete {id}"))
}

/// The file that the console of AWS KMS accepts for an external key store.
fn xks_file(id: &str, secret: &str) -> Zeroizing<String> {
    let secret = strongroom_aws::xks_secret(secret);
    let path = strongroom_aws::XKS_PATH;
    // Neither needs escapes.
    let credential = Zeroizing::new(format!(
        "{{\n    \"AccessKeyId\": \"{id}\",\n    \"RawSecretAccessKey\": \"{}\"\n  }}",
        *secret
    ));
    Zeroizing::new(format!(
        "{{\n  \"XksProxyUriPath\": \"{path}\",\n  \"XksProxyAuthenticationCredential\": {}\n}}\n",
        *credential
    ))
}

/// Shows a new access key, or the file that has it.
fn show_created(
    output: Output,
    id: &str,
    secrets: Option<(&Zeroizing<String>, &Zeroizing<String>)>,
    file: Option<&PathBuf>,
    for_aws_kms: bool,
) -> anyhow::Result<()> {
    #[derive(Serialize)]
    struct Created<'a> {
        access_key_id: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        secret_access_key: Option<&'a str>,
        #[serde(skip_serializing_if = "Option::is_none")]
        token: Option<&'a str>,
        #[serde(skip_serializing_if = "Option::is_none")]
        token_file: Option<&'a PathBuf>,
        #[serde(skip_serializing_if = "Option::is_none")]
        xks_file: Option<&'a PathBuf>,
    }
    let secret_access_key = secrets.map(|(secret, _)| secret.as_str());
    let token = secrets.map(|(_, token)| token.as_str());
    if output.is_json() {
        let (xks_file, token_file) = (file.filter(|_| for_aws_kms), file.filter(|_| !for_aws_kms));
        let access_key_id = id;
        return output.json(&Created {
            access_key_id,
            secret_access_key,
            token,
            token_file,
            xks_file,
        });
    }
    output.say(format!("access key id:  {id}"))?;
    if let (Some(secret), Some(token)) = (secret_access_key, token) {
        output.say(Zeroizing::new(format!("secret:         {secret}")).as_str())?;
        output.say(Zeroizing::new(format!("as a token:     {token}")).as_str())?;
    }
    match file {
        Some(path) if for_aws_kms => eprintln!("{} is for AWS KMS.", path.display()),
        Some(path) => eprintln!("The access key is in {}, as a token.", path.display()),
        None => eprintln!("Keep the secret: it is never shown again."),
    }
    Ok(())
}

#[derive(Serialize)]
pub(super) struct View {
    access_key_id: String,
    active: bool,
    created_ms: u64,
    last_used_ms: u64,
}

/// The access keys of a user.
pub(super) async fn of_user(session: &Session, user: String) -> anyhow::Result<Vec<View>> {
    let request = ListAccessKeysRequest { principal: user };
    let answer =
        waiting(session.output, "asking", session.client.list_access_keys(request)).await?;
    let keys = answer.access_keys.into_iter().map(|key| View {
        access_key_id: key.access_key_id,
        active: key.active,
        created_ms: key.created_ms,
        last_used_ms: key.last_used_ms,
    });
    Ok(keys.collect())
}

pub(super) fn show_list(output: Output, keys: Vec<View>) -> anyhow::Result<()> {
    #[derive(Serialize)]
    struct All {
        access_keys: Vec<View>,
    }
    if output.is_json() {
        return output.json(&All { access_keys: keys });
    }
    let mut table = output.table(["ACCESS KEY ID", "ACTIVE", "CREATED", "LAST USED"]);
    for key in keys {
        let used = match key.last_used_ms {
            0 => "never".to_owned(),
            at => time_text(at),
        };
        let (text, tone) = if key.active { ("yes", Tone::Good) } else { ("no", Tone::Bad) };
        table.add_row([
            output.cell(key.access_key_id, Tone::Plain),
            output.cell(text, tone),
            output.cell(time_text(key.created_ms), Tone::Faint),
            output.cell(used, Tone::Faint),
        ]);
    }
    output.show(&table)
}
