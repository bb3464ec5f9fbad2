//! `strongroom credential`: secrets of systemd services, which the cluster decrypts each time a
//! service starts.
//!
//! A credential is stored as the envelope `DIR/UNIT/NAME`. Its encryption context names the unit
//! and the credential, so a copy of the file under another name does not decrypt.

use std::path::PathBuf;

use anyhow::{Context as _, anyhow, ensure};
use clap::{Args, Subcommand};
use serde_json::json;
use strongroom_client::envelope::Context;

use crate::{
    boot::{self, BootEncryptionArgs, BootWaitArgs},
    bytes::InputArgs,
    commands::EXIT_SUCCESS,
    connect::{CommandSession, with_session},
    environment::Environment,
    files::{self, FilePrivacy},
    global_args::GlobalArgs,
    key_socket::SecretSocketConnection,
};

/// The directory with the encrypted secrets of systemd services, unless `--dir` names another.
const DEFAULT_CREDENTIALS_DIR: &str = "/etc/strongroom-host/credentials";
/// The Unix socket from which systemd's `LoadCredential=` gets a service's decrypted secret.
const CREDENTIAL_SOCKET_PATH: &str = "/run/strongroom-host/credential.sock";
/// The maximum size of a secret. systemd accepts 1 MiB for all credentials of a unit, including
/// their names.
const SECRET_BYTES_MAX: usize = 1_000_000;
/// A size that exceeds both what systemd accepts and the envelope of any credential.
const OVERSIZED_CREDENTIAL_BYTES: usize = 2 * 1024 * 1024;
/// The maximum combined length of a unit's name and a credential's name that fits into the address
/// of systemd's socket.
const NAMES_BYTES_MAX: usize = 83;

#[derive(Subcommand)]
pub(crate) enum CredentialCommand {
    /// Encrypt a secret for one unit, and store it on this host
    Encrypt(EncryptArgs),
    /// Serve one LoadCredential= request; run by strongroom-credential.socket
    Answer(AnswerArgs),
}

#[derive(Args)]
#[command(after_help = "\
The secret is stored exactly as given, including a line end. The service reads it from
$CREDENTIALS_DIRECTORY/NAME if its unit has
  LoadCredential=NAME:/run/strongroom-host/credential.sock

Example:
  strongroom credential encrypt shop.service db-password --key-id alias/hosts --in password.txt")]
pub(crate) struct EncryptArgs {
    /// The systemd unit, such as shop.service, or shop@.service for all instances of a template
    #[arg(value_name = "UNIT", value_parser = parse_systemd_unit_name)]
    unit: String,
    /// Name of the credential
    #[arg(value_name = "NAME", value_parser = parse_credential_name)]
    name: String,
    #[command(flatten)]
    protection: BootEncryptionArgs,
    #[command(flatten)]
    input: InputArgs,
    /// Directory of the encrypted credentials
    #[arg(long, value_name = "DIR", default_value = DEFAULT_CREDENTIALS_DIR)]
    dir: PathBuf,
    /// Replace an existing credential
    #[arg(long)]
    force: bool,
}

#[derive(Args)]
pub(crate) struct AnswerArgs {
    /// Directory of the encrypted credentials
    #[arg(long, value_name = "DIR", default_value = DEFAULT_CREDENTIALS_DIR)]
    dir: PathBuf,
    #[command(flatten)]
    patience: BootWaitArgs,
}

/// Runs `strongroom credential encrypt`, or `credential answer`, which responds to systemd's
/// request for a secret.
pub(crate) fn run(
    command: CredentialCommand,
    global: &GlobalArgs,
    environment: &Environment,
) -> anyhow::Result<u8> {
    match command {
        CredentialCommand::Encrypt(args) => {
            with_session(global, environment, |it| encrypt_systemd_credential(args, it))
        }
        CredentialCommand::Answer(args) => {
            let connection = SecretSocketConnection::from_stdin("strongroom-credential.socket")?;
            let result = connection.requested_name("unit").and_then(|request| {
                with_session(global, environment, |it| {
                    serve_systemd_credential(&args, &request, &connection, it)
                })
                .with_context(|| format!("no credential for {request}"))
            });
            if result.is_err() {
                // systemd treats a closed connection as an empty secret, and starts the service
                // anyway. An oversized response makes the start fail, and systemd hangs up in the
                // middle of it.
                let _ = connection.send(&vec![0; OVERSIZED_CREDENTIAL_BYTES]);
            }
            result
        }
    }
}

/// Encrypts a service's secret into the credentials directory, and prints the `LoadCredential=`
/// line for its unit.
async fn encrypt_systemd_credential(
    args: EncryptArgs,
    session: CommandSession,
) -> anyhow::Result<u8> {
    let EncryptArgs { unit, name, .. } = &args;
    ensure!(
        unit.len() + name.len() <= NAMES_BYTES_MAX,
        "systemd can pass only {NAMES_BYTES_MAX} characters of unit and name: use a shorter name"
    );
    let secret = args.input.read("secret", SECRET_BYTES_MAX)?;
    let folder = args.dir.join(unit);
    files::create_private_directory(&folder)?;
    let path = folder.join(name);
    let target = files::open_target(&path, FilePrivacy::Owner, args.force.into())?;
    let envelope =
        args.protection.encrypt(&session.client, &credential_context(unit, name)?, &secret).await?;
    target.write(&envelope)?;
    let (file, setting) =
        (path.display().to_string(), format!("LoadCredential={name}:{CREDENTIAL_SOCKET_PATH}"));
    if session.output.is_json() {
        session.output.json(&json!({ "file": file, "setting": setting }))?;
    }
    session.output.print_text(format!(
        "Wrote {file}. Add this with `systemctl edit {unit}`:\n\n[Service]\n{setting}"
    ))?;
    Ok(EXIT_SUCCESS)
}

/// Has the cluster decrypt the secret that systemd requested as `UNIT/NAME`, and sends it over the
/// socket.
async fn serve_systemd_credential(
    args: &AnswerArgs,
    request: &str,
    connection: &SecretSocketConnection,
    session: CommandSession,
) -> anyhow::Result<u8> {
    let (unit, name) = request.split_once('/').context("the request names no credential")?;
    parse_safe_file_name(unit)
        .and(parse_safe_file_name(name))
        .map_err(|problem| anyhow!(problem))?;
    let path = |unit: &str| args.dir.join(unit).join(name);
    let mut owners = [Some(unit.to_owned()), template_unit(unit)].into_iter().flatten();
    let owner = owners.find(|owner| path(owner).exists()).with_context(|| {
        format!(
            "{} is missing: create it with `strongroom credential encrypt`",
            path(unit).display()
        )
    })?;
    let envelope = files::read_bounded(files::open(&path(&owner))?, OVERSIZED_CREDENTIAL_BYTES)?;
    let context = credential_context(&owner, name)?;
    let decrypt = async || boot::decrypt(&session.client, &context, &envelope).await;
    connection.send(&args.patience.retry_until_decided(decrypt).await?)?;
    Ok(EXIT_SUCCESS)
}

/// Returns the encryption context that binds a secret to its systemd unit and credential name.
fn credential_context(unit: &str, name: &str) -> anyhow::Result<Context> {
    let pairs = [("systemd-unit", unit), ("systemd-credential", name)];
    Ok(Context::new(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())))?)
}

/// Returns the template of a unit instance: `shop@.service` for `shop@1.service`.
fn template_unit(unit: &str) -> Option<String> {
    Some(format!("{}@.{}", unit.split_once('@')?.0, unit.rsplit_once('.')?.1))
}

fn parse_systemd_unit_name(text: &str) -> Result<String, String> {
    // Only these kinds of units start processes.
    if ![".service", ".socket", ".mount", ".swap"].iter().any(|kind| text.ends_with(kind)) {
        return Err("give the full name of the unit, such as shop.service".to_owned());
    }
    parse_safe_file_name(text)
}

/// Accepts only a file name that can't escape from its directory.
fn parse_safe_file_name(text: &str) -> Result<String, String> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "-_.@:\\".contains(c);
    if text.is_empty() || text.starts_with('.') || !text.chars().all(allowed) {
        return Err("use letters, digits, '-', '_' and '.', and begin with no dot".to_owned());
    }
    Ok(text.to_owned())
}

/// Accepts only a name that is valid both in systemd's `LoadCredential=` and as a file name.
fn parse_credential_name(text: &str) -> Result<String, String> {
    if text.contains([':', '\\']) {
        return Err("LoadCredential= can't name a credential with ':' or '\\'".to_owned());
    }
    parse_safe_file_name(text)
}
