//! `strongroom ssh`: signs and revokes SSH certificates, and prints keys in OpenSSH's format.

pub(crate) mod agent;
mod key_file;
pub(crate) mod revoke;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use serde_json::json;
use strongroom_client::proto::{
    GetPublicKeyRequest, GetPublicKeyResponse, SignSshCertificateRequest,
};
use strongroom_ssh::{DEFAULT_USER_EXTENSIONS, SshPublicKey};

use crate::{
    commands::EXIT_SUCCESS,
    connect::CommandSession,
    files::{self, FilePrivacy, OverwritePolicy},
    output::printable,
    progress::with_spinner,
    times::{span_seconds, time_text},
};

#[derive(Subcommand)]
pub(crate) enum SshCommand {
    /// Print the public key, as a line for authorized_keys or TrustedUserCAKeys
    PublicKey {
        /// Key id, alias, or ARN
        key_id: String,
    },
    /// Issue a certificate for the public key of a user or host
    Sign(SignArgs),
    /// Add certificates to a key revocation list (KRL) for RevokedKeys
    Revoke(revoke::RevokeArgs),
}

#[derive(Args)]
#[command(after_help = "\
The key must have the usage SIGN_SSH_CERTIFICATES, and a policy must allow you ssh:SignCertificate
for each principal (docs/integrations/ssh.md).

Examples:
  strongroom ssh sign --key-id ssh-ca --principal deploy --in id_ed25519.pub
  strongroom ssh sign --key-id host-ca --host --principal db-1 --duration 30d --in ssh_host_ed25519_key.pub")]
pub(crate) struct SignArgs {
    /// Key that acts as the CA: key id, alias, or ARN
    #[arg(long, value_name = "KEY")]
    key_id: String,
    /// Public key to sign, in OpenSSH format
    #[arg(long = "in", value_name = "FILE")]
    public_key: PathBuf,
    /// Account name, or host name with --host. May be repeated
    #[arg(long = "principal", value_name = "NAME", required = true, value_delimiter = ',')]
    principals: Vec<String>,
    /// Issue a host certificate instead of a user certificate
    #[arg(long)]
    host: bool,
    /// How long the certificate is valid, such as 10m or 30d
    #[arg(long = "duration", value_name = "SPAN", default_value = "1h", value_parser = span_seconds)]
    ttl: u64,
    /// What the user may do, such as permit-pty; `none` for nothing. May be repeated [default: as ssh-keygen]
    #[arg(long = "extension", value_name = "NAME", value_delimiter = ',', conflicts_with = "host")]
    extensions: Vec<String>,
    /// The only command that the user can run
    #[arg(long, value_name = "COMMAND", conflicts_with = "host")]
    force_command: Option<String>,
    /// The only address or network that the user can connect from. May be repeated
    #[arg(
        long = "source-address",
        value_name = "CIDR",
        value_delimiter = ',',
        conflicts_with = "host"
    )]
    source_addresses: Vec<String>,
    /// File for the certificate; - is standard output [default: NAME-cert.pub beside NAME.pub,
    /// which is replaced]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Replace the --out file if it exists
    #[arg(long, requires = "out")]
    force: bool,
}

/// Runs a subcommand of `strongroom ssh`: `sign`, `revoke` or `public-key`.
pub(crate) async fn run(command: SshCommand, session: CommandSession) -> anyhow::Result<u8> {
    let output = session.output;
    match command {
        SshCommand::Sign(args) => sign_ssh_certificate(args, &session).await?,
        SshCommand::Revoke(args) => return revoke::run(&args, output),
        SshCommand::PublicKey { key_id } => {
            let (key, found) = with_spinner(
                output,
                "asking for the key",
                fetch_ssh_public_key(&session.client, &key_id),
            )
            .await?;
            match output.is_json() {
                true => {
                    output.json(&json!({ "key_id": found.key_id, "public_key": key.to_line() }))?
                }
                false => output.print_text(format!("{} {}", key.to_line(), printable(&key_id)))?,
            }
        }
    }
    Ok(EXIT_SUCCESS)
}

/// Fetches the public half of a key in the cluster, and converts it for SSH. Fails if SSH has no
/// such key type.
async fn fetch_ssh_public_key(
    client: &strongroom_client::Client,
    key_id: &str,
) -> anyhow::Result<(SshPublicKey, GetPublicKeyResponse)> {
    let found = client.get_public_key(GetPublicKeyRequest { key_id: key_id.to_owned() }).await?;
    let key = SshPublicKey::from_der(&found.public_key).context(
        "SSH has no such keys: use ECC_NIST_EDWARDS25519, ECC_NIST_P256, P384 or P521, or RSA",
    )?;
    Ok((key, found))
}

fn read_ssh_key_file(path: &Path) -> anyhow::Result<zeroize::Zeroizing<String>> {
    let bytes = files::read_bounded(files::open(path)?, 32 * 1024);
    bytes
        .and_then(|bytes| files::secret_text(&bytes))
        .with_context(|| format!("can't read {}", path.display()))
}

/// Has a CA key in the cluster certify an SSH public key, and by default writes the certificate
/// beside that key.
async fn sign_ssh_certificate(args: SignArgs, session: &CommandSession) -> anyhow::Result<()> {
    let (output, path) = (session.output, &args.public_key);
    let public_key = key_file::find_ssh_public_key(path)?;
    ensure!(args.ttl > 0, "--duration must be at least a second");
    let (out, existing) = match args.out {
        Some(out) => (out, args.force.into()),
        None => {
            let is_stream =
                path.metadata().is_ok_and(|found| !found.is_file()) || path.starts_with("/dev");
            let ends_with_pub = path.extension().is_some_and(|end| end == "pub");
            ensure!(ends_with_pub || !is_stream, "--in is not an ordinary file: give --out");
            (key_file::certificate_path(path), OverwritePolicy::Replace)
        }
    };
    let target = (!strongroom_files::is_standard_output(&out))
        .then(|| files::open_target(&out, FilePrivacy::Usual, existing))
        .transpose()?;
    let extensions = match args.extensions.as_slice() {
        [] if !args.host => DEFAULT_USER_EXTENSIONS.map(str::to_owned).into(),
        [only] if only == "none" => Vec::new(),
        _ => args.extensions,
    };
    let request = SignSshCertificateRequest {
        key_id: args.key_id,
        public_key,
        host: args.host,
        principals: args.principals,
        ttl_seconds: u32::try_from(args.ttl).unwrap_or(u32::MAX),
        extensions,
        force_command: args.force_command.unwrap_or_default(),
        source_addresses: args.source_addresses,
    };
    let signed =
        with_spinner(output, "signing", session.client.sign_ssh_certificate(request)).await?;
    let has_file = target.is_some();
    if let Some(target) = target {
        target.write(format!("{}\n", signed.certificate).as_bytes())?;
    }
    if output.is_json() {
        output.json(&json!({ "certificate": signed.certificate, "serial": signed.serial, "expires_ms": signed.expires_ms }))
    } else if has_file {
        output.print_text(format!(
            "{}: serial {}, valid until {}",
            out.display(),
            signed.serial,
            time_text(signed.expires_ms)
        ))
    } else {
        output.print_text(signed.certificate)
    }
}
