//! Reads secrets and writes results, by wrapping the `files` crate with this command line's error
//! messages.

use std::{
    fs::{self, File},
    io::{self, Read, Write as _},
    os::{
        fd::AsFd,
        unix::{
            ffi::OsStrExt as _,
            fs::{DirBuilderExt as _, MetadataExt as _},
        },
    },
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail};
pub use strongroom_files::{FilePrivacy, OutputTarget, OverwritePolicy};
use strongroom_files::{environment, pem, read, text};
use zeroize::Zeroizing;

/// The maximum size of a file with a secret.
const SECRET_BYTES_MAX: usize = 64 * 1024;
/// The maximum length of a file or directory name on Linux (`NAME_MAX`).
const NAME_BYTES_MAX: usize = 255;
/// The shortest text that is treated as a token. A real token has 52 characters.
const TOKEN_CHARS_MIN: usize = 40;

/// Opens a file for reading. If the path seems to be a secret that was given by mistake, the error
/// does not quote it.
pub(crate) fn open(path: &Path) -> anyhow::Result<File> {
    File::open(path).map_err(|error| {
        if looks_like_file_content(path) {
            return anyhow::anyhow!("the content of a file is given instead of its path");
        }
        anyhow::Error::new(error).context(format!("can't read {}", path.display()))
    })
}

/// Returns whether a "path" is really a key, certificate, share or token that was given by mistake.
/// Such a value must not be quoted in messages.
pub(crate) fn looks_like_file_content(path: &Path) -> bool {
    if path.exists() {
        return false;
    }
    let mut names = path.as_os_str().as_bytes().split(|byte| *byte == b'/');
    if names.any(|name| name.len() > NAME_BYTES_MAX) {
        return true;
    }
    let Some(text) = path.to_str().map(environment::clean_value) else { return false };
    // A profile's directory may have been prepended to the value.
    let name = environment::clean_value(text.rsplit('/').next().unwrap_or_default());
    text.contains("-----BEGIN ")
        || text.contains('\n')
        || name.starts_with("AGE-SECRET-KEY-")
        || (name.starts_with("srt_") && name.len() >= TOKEN_CHARS_MIN)
        || text.split('/').any(is_access_key)
        || pem::parse_bare_der(text.as_bytes()).is_some()
}

/// Returns whether the text looks like an access key: a 20-character id, a dot and a secret.
fn is_access_key(text: &str) -> bool {
    let is_id = |id: &str| id.starts_with("AKIA") || id.starts_with("ASIA");
    matches!(text.split_once('.'), Some((id, secret)) if id.len() == 20 && is_id(id) && !secret.is_empty())
}

/// Reads a file with a secret, and warns if anybody but its owner can access it.
pub(crate) fn read_secret(path: &Path) -> anyhow::Result<Zeroizing<Vec<u8>>> {
    let file = open(path)?;
    warn_if_not_private(&file, path);
    read_bounded(file, SECRET_BYTES_MAX).with_context(|| format!("can't read {}", path.display()))
}

/// Warns if anybody but its owner can access a file.
pub(crate) fn warn_if_not_private(file: &File, path: &Path) {
    // Check only regular files: the mode of a pipe or device is not the user's mistake.
    let is_open = |metadata: fs::Metadata| metadata.is_file() && metadata.mode() & 0o077 != 0;
    if file.metadata().is_ok_and(is_open) {
        eprintln!(
            "warning: other users can read or change {}: run `chmod 600 {0}`",
            path.display()
        );
    }
}

/// Reads a file with a textual secret, trims it, and warns if anybody but its owner can access the
/// file.
pub fn read_secret_text(path: &Path) -> anyhow::Result<Zeroizing<String>> {
    secret_text(&read_secret(path)?).with_context(|| format!("in {}", path.display()))
}

/// Decodes and trims a secret that was already read. Fails if it is empty.
pub(crate) fn secret_text(bytes: &[u8]) -> anyhow::Result<Zeroizing<String>> {
    let text = text::decode(bytes)?;
    let text = text::trim(&text);
    if text.is_empty() {
        bail!("it is empty");
    }
    Ok(Zeroizing::new(text.to_owned()))
}

/// Reads everything into memory that is wiped when dropped. Fails if there are more than
/// `bytes_max` bytes.
pub(crate) fn read_bounded(
    source: impl Read,
    bytes_max: usize,
) -> anyhow::Result<Zeroizing<Vec<u8>>> {
    Ok(read::read_limited(source, bytes_max)?)
}

/// Strips the characters that environment files leave around a path, unless the path exists as
/// given.
pub(crate) fn clean_path(path: &Path) -> PathBuf {
    match path.to_str() {
        Some(text) if !path.exists() => environment::clean_value(text).into(),
        _ => path.to_owned(),
    }
}

/// Opens an output file. Call this before the request, so that an unwritable file is refused early.
pub fn open_target(
    path: &Path,
    privacy: FilePrivacy,
    existing: OverwritePolicy,
) -> anyhow::Result<OutputTarget> {
    Ok(OutputTarget::open(path, privacy, existing)?)
}

/// Writes a file atomically: under its name it is either complete or absent. Pipes and devices are
/// written directly.
pub fn write(
    path: &Path,
    bytes: &[u8],
    privacy: FilePrivacy,
    existing: OverwritePolicy,
) -> anyhow::Result<()> {
    Ok(open_target(path, privacy, existing)?.write(bytes)?)
}

/// Returns the file behind a standard stream, unless that is a pipe, a terminal or another device.
pub(crate) fn as_ordinary_file(stream: impl AsFd) -> Option<File> {
    let file = File::from(stream.as_fd().try_clone_to_owned().ok()?);
    file.metadata().ok()?.is_file().then_some(file)
}

/// Makes a result durable that the shell has redirected to a file.
pub(crate) fn sync_standard_output() -> anyhow::Result<()> {
    let Some(file) = as_ordinary_file(io::stdout()) else { return Ok(()) };
    match io::stdout().flush().and_then(|()| file.sync_all()) {
        // Some file systems, such as /proc, have nothing to sync.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
        synced => synced.context("can't write standard output to disk"),
    }
}

/// Creates a directory and its parents. New directories get mode 0700.
pub fn create_private_directory(path: &Path) -> anyhow::Result<()> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .with_context(|| format!("can't create the directory {}", path.display()))
}

/// Reads a file with PEM certificates, of at most 1 MiB.
pub fn read_pem(path: &Path) -> anyhow::Result<Vec<u8>> {
    let bytes = read_bounded(open(path)?, PEM_BYTES_MAX)
        .with_context(|| format!("can't read {}", path.display()))?;
    Ok(bytes.to_vec())
}

/// The maximum size of a certificate file, which is enough for hundreds of CA certificates.
const PEM_BYTES_MAX: usize = 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_that_is_empty_or_no_text_is_refused() {
        assert!(secret_text(b" \n").is_err());
        assert!(secret_text(b"\xef\xbb\xbf\r\n").is_err());
        assert!(secret_text(&[0xff]).is_err());
        assert_eq!(secret_text(b" x\n").unwrap().as_str(), "x");
    }

    #[test]
    fn a_secret_in_place_of_a_path_is_not_repeated() {
        let token = format!("srt_{}", "Canary-_".repeat(6));
        let share = format!("strongroom-share-{}", "canary-".repeat(40));
        let key = "MC4CAQAwBQYDK2VwBCIEINTuctv5E1hK1bbY8fdp+K06/nwoy/HU++CXqI9EdVhC";
        let joined = format!("/nonexistent/{token}");
        let access_key = "AKIAIOSFODNN7EXAMPLE.wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
        for secret in
            [&*token, &joined, access_key, &share, key, "-----BEGIN PRIVATE KEY-----", "a\nb"]
        {
            let problem = format!("{:#}", read_secret(Path::new(secret)).unwrap_err());
            assert!(problem.contains("instead of its path"), "{problem}");
            assert!(!problem.contains(secret), "{problem}");
        }
        for path in ["/nonexistent/share-1.txt", "srt_production.token", "key.pem"] {
            assert!(!looks_like_file_content(Path::new(path)), "{path}");
        }
    }

    #[test]
    fn a_path_loses_a_carriage_return_unless_it_is_its_own() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("ca.pem");
        let given = folder.path().join("ca.pem\r");
        assert_eq!(clean_path(&given), path);
        fs::write(&given, "").unwrap();
        assert_eq!(clean_path(&given), given);
    }
}
