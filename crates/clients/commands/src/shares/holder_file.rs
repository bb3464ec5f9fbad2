//! A holder's file: a share, with the addresses and the CA by which it reaches the nodes (ADR 0110).
//!
//! Whoever can change the addresses and the CA can collect the share. So the holder confirms them
//! once, and the file then gets a digest of them that only the share can make.

use std::{io::Write as _, path::Path};

use anyhow::{Context as _, ensure};
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use strongroom_files::{pem, text, toml_text};
use strongroom_operations::Reason;
use tempfile::NamedTempFile;
use zeroize::Zeroizing;

use super::{ShareInputArgs, confirm_on_terminal};
use crate::{
    files::{self, FilePrivacy, OverwritePolicy},
    global_args::GlobalArgs,
    output::{printable, shell_word},
};

/// What a holder does if their file must change, but comes from a pipe.
pub(crate) const PIPE_ADVICE: &str = "a file from a pipe can't be updated. Give it to `strongroom share verify \
    --share-file - --save NEW-FILE`, and keep the new file in its place";

/// What a holder does if the nodes in their file can't be reached or verified.
pub(crate) const MOVED_ADVICE: &str = "the holder's file leads to no node. If the cluster has moved, add \
    --address and --ca; `strongroom share verify` with them updates the file";

/// Whether a node's error can mean that a holder's file is out of date.
pub(crate) fn may_have_moved(error: &strongroom_client::Error) -> bool {
    matches!(Reason::of(error.reason()), Reason::Unreachable | Reason::UntrustedServer)
}

/// Where a holder's share is sent.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Destination {
    /// The addresses of all members.
    pub(crate) address: Vec<String>,
    /// The CA certificates that verify them, in PEM.
    pub(crate) ca: String,
}

/// The content of a holder's file.
#[derive(Serialize, Deserialize)]
pub(crate) struct HolderFile {
    /// Shows that the holder has confirmed the destination. Empty before that.
    #[serde(default)]
    confirmed: String,
    #[serde(flatten)]
    pub(crate) destination: Destination,
    /// The share as its own file would have it, which is usually encrypted.
    pub(super) share: String,
}

impl Drop for HolderFile {
    fn drop(&mut self) {
        zeroize::Zeroize::zeroize(&mut self.share);
    }
}

impl Destination {
    /// Returns the SHA-256 fingerprints of the CAs, as `openssl x509 -fingerprint -sha256` has them.
    pub(crate) fn ca_fingerprints(&self) -> anyhow::Result<Vec<String>> {
        let fingerprint = |it: &Vec<u8>| {
            Vec::from_iter(Sha256::digest(it).iter().map(|byte| format!("{byte:02X}"))).join(":")
        };
        Ok(pem::certificates(self.ca.as_bytes())?.iter().map(fingerprint).collect())
    }

    /// Whether it has both addresses and a CA.
    pub(crate) fn is_complete(&self) -> bool {
        !self.address.is_empty() && !self.ca.is_empty()
    }

    /// Whether both have the same addresses and CAs, in any order.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.canonical().is_ok_and(|own| other.canonical().is_ok_and(|other| own == other))
    }

    fn canonical(&self) -> anyhow::Result<String> {
        let mut parts = [self.address.clone(), self.ca_fingerprints()?];
        parts.iter_mut().for_each(|part| part.sort());
        Ok(serde_json::to_string(&parts)?)
    }

    /// Returns the digest that binds this destination to a share.
    fn digest(&self, share: &str) -> anyhow::Result<String> {
        let digest = Sha256::new_with_prefix("strongroom holder file\0")
            .chain_update(share)
            .chain_update(Sha256::digest(self.canonical()?));
        Ok(HEXLOWER.encode(&digest.finalize()))
    }

    /// Shows the destination, and fails unless the holder confirms it, or has given `--yes`.
    /// `path` is that of the holder's file, or `None` for a pipe.
    pub(crate) fn confirm(&self, path: Option<&Path>, is_confirmed: bool) -> anyhow::Result<()> {
        let source = path.map_or("the pipe".into(), Path::to_string_lossy);
        let mut lines = vec![format!("The share in {source} will go to:")];
        lines.extend(self.address.iter().map(|address| format!("  {address}")));
        lines.push("if they have a certificate of a CA with the SHA-256 fingerprint:".to_owned());
        lines.extend(self.ca_fingerprints()?.iter().map(|it| format!("  {it}")));
        lines.iter().for_each(|line| eprintln!("{}", printable(line)));
        if is_confirmed {
            return Ok(());
        }
        let question = "Has the operator told you the same, in person or by phone?";
        let agrees = confirm_on_terminal(&lines, question).with_context(|| {
            let advice = match path {
                Some(path) if path.exists() => {
                    format!("run `strongroom share verify --share-file {}`", shell_word(path))
                }
                Some(_) => "repeat this command".to_owned(),
                None => PIPE_ADVICE.to_owned(),
            };
            format!("there is no terminal to confirm that on: {advice}, with --yes in a script")
        })?;
        ensure!(agrees, "you have not confirmed these addresses and this CA");
        Ok(())
    }
}

impl HolderFile {
    /// Returns a file that its holder has not confirmed yet.
    pub(crate) fn new(destination: Destination, share: &str) -> Self {
        Self { confirmed: String::new(), destination, share: share.to_owned() }
    }

    /// Parses a holder's file, or returns `None` if these bytes are another kind of share file.
    pub(super) fn parse(bytes: &[u8]) -> anyhow::Result<Option<Self>> {
        let Ok(text) = text::decode(bytes) else { return Ok(None) };
        if !text.lines().any(|line| line.trim_start().starts_with("share =")) {
            return Ok(None);
        }
        // The error must not quote the faulty line, which may be part of the share.
        let parse = |it: &str| toml::from_str(it).map_err(|error| error.message().to_owned());
        Ok(Some(toml_text::parse_with(&text, parse).context("the holder's file is damaged")?))
    }

    /// Records that the holder of `share` has confirmed the destination.
    pub(crate) fn confirmed_by(mut self, share: &str) -> anyhow::Result<Self> {
        self.confirmed = self.destination.digest(share)?;
        Ok(self)
    }

    /// Returns a file with the same share, whose new destination is not confirmed.
    pub(crate) fn with_destination(&self, destination: Destination) -> Self {
        Self::new(destination, &self.share)
    }

    pub(crate) fn to_text(&self) -> anyhow::Result<Zeroizing<String>> {
        Ok(Zeroizing::new(format!(
            "# A share of a Strongroom cluster. Keep this file, and the key that opens the share.\n\
             # To unseal: strongroom unseal --share-file FILE --identity KEY\n{}",
            *Zeroizing::new(toml::to_string(self)?)
        )))
    }

    pub(crate) fn write(&self, path: &Path, existing: OverwritePolicy) -> anyhow::Result<()> {
        files::write(path, self.to_text()?.as_bytes(), FilePrivacy::Owner, existing)
    }
}

impl ShareInputArgs {
    /// If a holder's file is given, has its destination confirmed, and returns the flags that lead
    /// there. `--address` and `--ca` take priority. The returned file must exist while they are used.
    pub(crate) fn holder_connection(
        &self,
        global: &GlobalArgs,
        is_confirmed: bool,
    ) -> anyhow::Result<Option<(GlobalArgs, NamedTempFile)>> {
        if !global.address.is_empty() && global.ca.is_some() {
            return Ok(None);
        }
        let mut destination = None::<Destination>;
        for (at, input) in self.files()?.iter().enumerate() {
            let Some(file) = &input.holder else { continue };
            let share = &self.read()?[at];
            let digest = file.destination.digest(share).context("the holder's file is damaged");
            let digest = digest.with_context(|| input.error_context())?;
            ensure!(
                destination
                    .get_or_insert_with(|| file.destination.clone())
                    .is_same(&file.destination),
                "the holders' files have different addresses or CAs: give one at a time"
            );
            if file.confirmed == digest {
                continue;
            }
            file.destination.confirm(input.ordinary_path(), is_confirmed)?;
            let confirmed = file.with_destination(file.destination.clone()).confirmed_by(share)?;
            let written = input.ordinary_path().context(PIPE_ADVICE);
            if let Err(error) =
                written.and_then(|path| confirmed.write(path, OverwritePolicy::Replace))
            {
                eprintln!("warning: you will be asked again: {error:#}");
            }
        }
        let Some(Destination { address, ca }) = destination else { return Ok(None) };
        let mut ca_file = NamedTempFile::new().context("can't create a temporary file")?;
        ca_file.write_all(ca.as_bytes())?;
        let mut global = global.clone();
        global.ca.get_or_insert_with(|| ca_file.path().to_owned());
        if global.address.is_empty() {
            global.address = address;
        }
        Ok(Some((global, ca_file)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A confirmed file as release 0.12.0 stores it. All of it is a test vector.
    const STORED: &str = r#"
confirmed = "bf6a96bd72ca0ef7de55899eef04b2473b334ee4d3c6dc8592ab46f447277a51"
address = ["kms-2:7400", "kms-1:7400"]
ca = """
-----BEGIN CERTIFICATE-----
MA8MDWEgdGVzdCB2ZWN0b3I=
-----END CERTIFICATE-----
"""
share = "a share"
"#;

    #[test]
    fn a_stored_file_stays_confirmed_for_its_own_share() {
        let file = HolderFile::parse(STORED.as_bytes()).unwrap().unwrap();
        assert_eq!(file.destination.digest(&file.share).unwrap(), file.confirmed);
        assert_ne!(file.destination.digest("another share").unwrap(), file.confirmed);
    }
}
