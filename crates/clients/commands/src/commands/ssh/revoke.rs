//! `strongroom ssh revoke`: adds certificates to a key revocation list (KRL). It needs no cluster,
//! which may be sealed during an incident.

use std::{
    num::NonZeroU64,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, ensure};
use clap::Args;
use serde_json::json;
use strongroom_ssh::{
    SshPublicKey,
    krl::{self, SshRevocation},
};

use super::read_ssh_key_file;
use crate::{
    commands::EXIT_SUCCESS,
    files::{self, FilePrivacy, OverwritePolicy},
    output::Output,
    times::unix_ms,
};

/// The maximum size of an SSH key revocation list (KRL) that `strongroom ssh revoke` reads.
const REVOCATION_LIST_BYTES_MAX: usize = 16 << 20;

#[derive(Args)]
#[command(after_help = "\
This works offline. A revocation takes effect on each server that uses the list as its
RevokedKeys (docs/integrations/ssh.md).

Examples:
  strongroom ssh revoke --krl revoked.krl --in id_ed25519-cert.pub
  strongroom ssh revoke --krl revoked.krl --ca-key user-ca.pub --serial 4242424242")]
pub(crate) struct RevokeArgs {
    /// Revocation list to add to; it is created if it is missing
    #[arg(long, value_name = "FILE")]
    krl: PathBuf,
    /// Certificate file to revoke. May be repeated
    #[arg(long = "in", value_name = "FILE", required_unless_present = "serials")]
    certificates: Vec<PathBuf>,
    /// Serial number of a certificate to revoke, from its audit event or the sshd log. May be
    /// repeated
    #[arg(long = "serial", value_name = "NUMBER", requires = "ca_key")]
    serials: Vec<NonZeroU64>,
    /// For --serial: the public key of the CA, from `strongroom ssh public-key`
    #[arg(long, value_name = "FILE", requires = "serials")]
    ca_key: Option<PathBuf>,
}

/// Runs `strongroom ssh revoke`: adds SSH certificates to a local key revocation list (KRL),
/// without calling the cluster.
pub(crate) fn run(args: &RevokeArgs, output: Output) -> anyhow::Result<u8> {
    let mut revocations = Vec::new();
    for path in &args.certificates {
        revocations.push(parse_ssh_key_file(
            path,
            SshRevocation::from_certificate_line,
            "certificate with a serial number",
        )?);
    }
    if let Some(path) = &args.ca_key {
        let ca = parse_ssh_key_file(path, SshPublicKey::from_line, "public key")?;
        revocations
            .extend(args.serials.iter().map(|&serial| SshRevocation { ca: ca.clone(), serial }));
    }

    let path = &args.krl;
    ensure!(!strongroom_files::is_standard_output(path), "--krl must be a file");
    let _lock = lock_directory(path)
        .with_context(|| format!("can't lock the directory of {}", path.display()))?;
    let earlier = match path.try_exists()? {
        true => files::read_bounded(files::open(path)?, REVOCATION_LIST_BYTES_MAX)?.to_vec(),
        false => Vec::new(),
    };
    let list = krl::append_revocations(&earlier, &revocations, unix_ms() / 1000).with_context(|| {
        format!(
            "{} is no KRL, or is cut or signed, and was not changed. `ssh-keygen -k` makes one from a list of public keys",
            path.display()
        )
    })?;
    files::write(path, &list, FilePrivacy::Usual, OverwritePolicy::Replace)?;

    let serials: Vec<_> = revocations.iter().map(|revoked| revoked.serial.to_string()).collect();
    if output.is_json() {
        output.json(&json!({ "krl": path.display().to_string(), "serials": serials }))?;
    } else {
        output.print_text(format!(
            "{} now revokes serial {}. Copy it to every server.",
            path.display(),
            serials.join(", ")
        ))?;
    }
    Ok(EXIT_SUCCESS)
}

/// Locks the directory of the revocation list, so that concurrent runs wait. The list itself can't
/// be locked, because each run replaces it with a new file.
fn lock_directory(list: &Path) -> std::io::Result<std::fs::File> {
    let list = list.canonicalize().or_else(|_| std::path::absolute(list))?;
    let directory = std::fs::File::open(list.parent().unwrap_or(&list))?;
    directory.lock()?;
    Ok(directory)
}

/// Reads a file that must contain exactly one SSH certificate or public key, and parses that line.
fn parse_ssh_key_file<T>(
    path: &Path,
    parse: fn(&str) -> Option<T>,
    what: &str,
) -> anyhow::Result<T> {
    let text = read_ssh_key_file(path)?;
    let line = Some(text.trim()).filter(|line| !line.contains('\n'));
    line.and_then(parse).with_context(|| format!("{} must have one SSH {what}", path.display()))
}
