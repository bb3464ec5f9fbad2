//! A file or pipe with one share: plain, encrypted with age, or inside a holder's file.

use std::{
    fs::File,
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context as _, ensure};
use strongroom_files::text;
use strongroom_share_encryption::{extract_armor, is_encrypted};
use tempfile::NamedTempFile;
use zeroize::Zeroizing;

use super::{SHARE_FILE_BYTES_MAX, holder_file::HolderFile};
use crate::files;

/// The content of one `--share-file`, or of standard input.
pub(crate) struct ShareFile {
    /// The path and the open file, or `None` for standard input.
    source: Option<(PathBuf, File)>,
    bytes: Zeroizing<Vec<u8>>,
    /// The parsed content, if it is a holder's file.
    pub(crate) holder: Option<HolderFile>,
}

impl ShareFile {
    /// Reads a file or a pipe. The path `-` is standard input.
    pub(super) fn read(path: &Path) -> anyhow::Result<Self> {
        let file = (path != Path::new("-")).then(|| files::open(path)).transpose()?;
        let bytes = match &file {
            Some(file) => files::read_bounded(file, SHARE_FILE_BYTES_MAX),
            None => files::read_bounded(io::stdin().lock(), SHARE_FILE_BYTES_MAX),
        };
        let source = file.map(|file| (path.to_owned(), file));
        let mut read = Self { source, bytes: Zeroizing::default(), holder: None };
        read.bytes = bytes.with_context(|| read.error_context())?;
        read.holder = HolderFile::parse(&read.bytes).with_context(|| read.error_context())?;
        Ok(read)
    }

    /// Returns the path if this is an ordinary file, which can be written again.
    pub(crate) fn ordinary_path(&self) -> Option<&Path> {
        self.source.as_ref().map(|(path, _)| &**path).filter(|path| path.is_file())
    }

    /// Says which input an error is about.
    pub(super) fn error_context(&self) -> String {
        match &self.source {
            Some((path, _)) => format!("in {}", path.display()),
            None => "can't read a share from standard input".to_owned(),
        }
    }

    /// Returns the share as it is stored, which may be encrypted.
    pub(crate) fn stored_share(&self) -> &[u8] {
        self.holder.as_ref().map_or(&self.bytes, |holder| holder.share.as_bytes())
    }

    pub(super) fn is_encrypted(&self) -> bool {
        is_encrypted(self.stored_share())
    }

    /// Returns the share. If it is encrypted, tries each of the `identities`.
    pub(super) fn share(
        &self,
        identities: &[Zeroizing<Vec<u8>>],
    ) -> anyhow::Result<Zeroizing<String>> {
        let text = if self.is_encrypted() {
            decrypt_with_any(self.stored_share(), identities)
                .and_then(|bytes| files::secret_text(&bytes))
        } else {
            if let Some((path, file)) = &self.source {
                files::warn_if_not_private(file, path);
            }
            files::secret_text(self.stored_share())
        };
        Ok(text::normalise_words(&text.with_context(|| self.error_context())?))
    }
}

/// Decrypts an age file with the first identity that opens it, or returns the first error.
fn decrypt_with_any(
    file: &[u8],
    identities: &[Zeroizing<Vec<u8>>],
) -> anyhow::Result<Zeroizing<Vec<u8>>> {
    let mut attempts = identities.iter().map(|identity| {
        if needs_age_program(identity) {
            return decrypt_with_age_program(file, identity);
        }
        let identity = files::secret_text(identity).context("in the identity")?;
        Ok(strongroom_share_encryption::decrypt(file, &identity)?)
    });
    let first = attempts.next().context(
        "the share is encrypted: add --identity with your identity file, also if its key is on a hardware token",
    )?;
    first.or_else(|error| attempts.find_map(Result::ok).ok_or(error))
}

/// Returns whether an identity belongs to a plugin, or has a passphrase. Both need a dialogue with
/// the holder, which is left to age.
fn needs_age_program(identity: &[u8]) -> bool {
    let mut lines = identity.split(|byte| *byte == b'\n');
    lines.any(|line| line.starts_with(b"AGE-PLUGIN-")) || is_encrypted(identity)
}

/// Runs `age -d`, which asks for a PIN or a passphrase on the terminal. The identity and the share
/// pass through pipes, so no secret is written to a disk.
fn decrypt_with_age_program(file: &[u8], identity: &[u8]) -> anyhow::Result<Zeroizing<Vec<u8>>> {
    let mut encrypted = NamedTempFile::new().context("can't create a temporary file")?;
    encrypted.write_all(extract_armor(file).as_ref().map_or(file, String::as_bytes))?;
    let mut age = Command::new("age")
        .args(["-d", "-i", "-"])
        .arg(encrypted.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .context("this identity needs the program `age`, which can't be started")?;
    // If age does not read the identity, it fails, and prints why.
    let _ = age.stdin.take().expect("it is piped").write_all(identity);
    let share = files::read_bounded(age.stdout.take().expect("it is piped"), SHARE_FILE_BYTES_MAX);
    ensure!(age.wait()?.success(), "`age -d` could not decrypt the share");
    share
}
