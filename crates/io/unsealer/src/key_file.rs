//! An unsealer whose key is in a file, which may be a systemd credential.

mod content;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, ensure};
use strongroom_crypto::UnsealerKey;
use strongroom_files::read;
use tokio::sync::Mutex;

use crate::{UnsealerConfig, run_blocking_exclusively};

/// Minimum length of the secret in an auto-unseal key file.
const KEY_FILE_BYTES_MIN: usize = 32;
/// Maximum size of an auto-unseal key file.
const KEY_FILE_BYTES_MAX: usize = 4096;

/// Makes a path absolute, and resolves the symbolic links in the part of it that exists.
fn resolve_links(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let resolve_from =
        |part: &Path| Some(part.canonicalize().ok()?.join(path.strip_prefix(part).ok()?));
    path.ancestors().find_map(resolve_from).unwrap_or_else(|| path.clone())
}

/// Fails if an unsealer's secret file is inside the node's data directory, because a copy of that
/// directory could then be unsealed.
pub(crate) fn require_outside_data_dir(path: &Path, data_dir: &Path) -> anyhow::Result<()> {
    ensure!(
        !resolve_links(path).starts_with(resolve_links(data_dir)),
        "{} is inside the data directory, so that a copy of this would have the root key: move it",
        path.display()
    );
    Ok(())
}

/// Reads an unsealer's key file or systemd credential, and derives the wrapping key from it.
pub(crate) async fn read_key_file(
    config: &UnsealerConfig,
    data_dir: &Path,
) -> anyhow::Result<UnsealerKey> {
    // One lock for each configured file, so that a hanging mount blocks no other unsealer.
    static FILE_LOCKS: Mutex<BTreeMap<PathBuf, &Mutex<()>>> = Mutex::const_new(BTreeMap::new());
    let credential_path = || {
        Some(
            Path::new(&std::env::var_os("CREDENTIALS_DIRECTORY")?)
                .join(config.credential.as_ref()?),
        )
    };
    let path = config.key_file.clone().or_else(credential_path);
    let path = path
        .context("systemd has passed no credentials: add LoadCredentialEncrypted= to the unit")?;
    let data_dir = data_dir.to_owned();
    let file_lock =
        *FILE_LOCKS.lock().await.entry(path.clone()).or_insert_with(|| Box::leak(Box::default()));
    run_blocking_exclusively(file_lock, move |()| {
        require_outside_data_dir(&path, &data_dir)?;
        let bytes = read::file(&path, KEY_FILE_BYTES_MAX)
            .with_context(|| format!("can't read {}", path.display()))?;
        let content = content::key_file_content(&bytes);
        ensure!(
            content.len() >= KEY_FILE_BYTES_MIN,
            "{} has fewer than {KEY_FILE_BYTES_MIN} bytes: create it with `openssl rand -base64 32`",
            path.display()
        );
        Ok(UnsealerKey::from_key_file(&content))
    })
    .await
}
