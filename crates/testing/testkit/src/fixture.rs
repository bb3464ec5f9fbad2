//! Release fixtures: the data that a release stored and returned to callers. They prove that every
//! later program can still read all of it.
//!
//! A fixture is written once, by the program `strongroom-fixture`, and never changed. Its folder
//! contains:
//!
//! | file | content |
//! |---|---|
//! | `fixture.json` | [`Fixture`]: shares, tokens, calls and commands with their responses, the audit log |
//! | `interface.bin` | the release's protocol, with which responses are decoded ([`ReleaseProtocol`]) |
//! | `node-1.tar.gz` … | the data directory of each node |
//! | `backup.srb` | a backup of the cluster; the first release has none |
//! | `envelope.sre` | output of `strongroom file encrypt` |
//! | `objects.tar.gz`, `objects.json` | the store of an S3 gateway, and its credentials ([`objects`]); since 0.5.0 |
//! | further archives | small clusters and backup locations, each with a module of its own, such as [`deleted_keys`] |
//!
//! Its shares, tokens and keys are public: they are test vectors, and protect no data.

mod archive;
pub mod branches;
mod call;
pub mod copied_log;
pub mod deleted_keys;
mod import;
pub mod kmip_and_ssh;
pub mod migrated;
pub mod objects;
mod plans;
mod reader;
pub mod recovery;
mod revocations;
mod shell;
mod stored_node;
pub mod teams;
pub mod unattended;
pub mod uses;
mod withdrawal;

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use strongroom_base::ClusterId;

pub use archive::{pack, unpack};
pub use call::{As, Blob, Call};
pub use import::import;
pub use reader::ReleaseProtocol;
pub use shell::{CliRunner, INPUT, Printed};
pub use stored_node::StoredNode;

/// The fields of responses and of JSON output that fixtures have recorded, and that a later release
/// removed on purpose. The changelog has each of them.
const REMOVED_FIELDS: [&str; 3] = ["event_names", "extended_names", "reserves_prefix"];
/// The calls that fixtures have recorded, and that a later release removed on purpose.
const REMOVED_CALLS: [&str; 1] = ["strongroom.v1.Policies/GetStrictPermissions"];

/// The size of the plaintext in `envelope.sre`, which is more than one of the command line's
/// chunks.
const ENVELOPE_TEXT_BYTES: usize = 530_000;

/// The contents of `fixture.json`: what a release's callers and operators had when its nodes were
/// stopped.
#[derive(Debug, Serialize, Deserialize)]
pub struct Fixture {
    /// An explanation for people who come across the shares in this file.
    pub about: String,
    /// The version that wrote the fixture, and the source that it was built from.
    pub version: String,
    /// When the fixture was written, in Unix milliseconds.
    pub written_ms: u64,
    /// The cluster that the data directories belong to.
    pub cluster: ClusterId,
    /// Enough shares to unseal.
    pub shares: Vec<String>,
    /// Tokens that never expire.
    pub tokens: Tokens,
    /// The recorded read-only calls, with their responses.
    pub reads: Vec<Call>,
    /// The recorded key operations, with their responses.
    pub uses: Vec<Call>,
    /// The recorded commands, with the JSON that they printed.
    pub printed: Vec<(As, Printed)>,
    /// The keys that can't be used in their stored state.
    pub resting: Vec<Resting>,
    /// The encryption context of `envelope.sre`.
    pub envelope_context: String,
    /// Every audit event, oldest first (`strongroom.v1.Event`).
    pub events: Vec<Blob>,
}

/// A fixture's tokens: one for each fixed role, and one that was revoked.
#[derive(Debug, Serialize, Deserialize)]
pub struct Tokens {
    pub administrator: String,
    pub user: String,
    pub auditor: String,
    /// A token that was revoked, and must be refused.
    pub revoked: String,
}

/// A fixture key that is unusable until it is enabled, its deletion is cancelled, or its material
/// is imported.
#[derive(Debug, Serialize, Deserialize)]
pub struct Resting {
    pub key_id: String,
    /// The key's state, by its name in the protocol.
    pub state: String,
    /// For a key with origin EXTERNAL, the material that it had. Empty if it has had none yet.
    pub material: Option<Blob>,
    /// When the key's material expires, in Unix milliseconds, or 0 if it never does.
    pub valid_to_ms: u64,
    /// Key operations that must succeed once the key is usable again.
    pub uses: Vec<Call>,
}

impl Fixture {
    /// Returns the folders of all stored fixtures, oldest release first.
    pub fn folders() -> anyhow::Result<Vec<PathBuf>> {
        let kept = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/releases");
        let entries = fs::read_dir(&kept).with_context(|| format!("no {}", kept.display()))?;
        let mut folders =
            entries.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>()?;
        anyhow::ensure!(!folders.is_empty(), "{} has no fixture", kept.display());
        folders.sort_by_key(|folder| version_numbers(folder));
        Ok(folders)
    }

    /// Returns the folder of a release's fixture.
    ///
    /// # Errors
    ///
    /// Fails if the release has no fixture.
    pub fn folder(release: &str) -> anyhow::Result<PathBuf> {
        let found = Self::folders()?.into_iter().find(|folder| folder.ends_with(release));
        found.with_context(|| format!("there is no fixture {release}"))
    }

    /// Reads `fixture.json` from a fixture's folder.
    pub fn read(folder: &Path) -> anyhow::Result<Self> {
        let path = folder.join("fixture.json");
        let text = fs::read(&path).with_context(|| format!("no {}", path.display()))?;
        serde_json::from_slice(&text).with_context(|| format!("in {}", path.display()))
    }

    /// Writes `fixture.json` into a fixture's folder.
    pub fn write(&self, folder: &Path) -> anyhow::Result<()> {
        let mut text = serde_json::to_string_pretty(self)?;
        text.push('\n');
        fs::write(folder.join("fixture.json"), text)?;
        Ok(())
    }

    /// Returns the path of a node's packed data directory.
    #[must_use]
    pub fn archive(folder: &Path, node: u64) -> PathBuf {
        folder.join(format!("node-{node}.tar.gz"))
    }

    /// Returns the path of the fixture's backup. The first release has none.
    #[must_use]
    pub fn backup(folder: &Path) -> PathBuf {
        folder.join("backup.srb")
    }

    /// Returns the path of the fixture's audit archive, which is packed together with the public
    /// key `audit.pub`. Early releases have none.
    #[must_use]
    pub fn audit_archive(folder: &Path) -> PathBuf {
        folder.join("audit.tar.gz")
    }

    /// Returns the path of the fixture's envelope-encrypted file.
    #[must_use]
    pub fn envelope(folder: &Path) -> PathBuf {
        folder.join("envelope.sre")
    }

    /// Returns the plaintext of the fixture's envelope-encrypted file.
    #[must_use]
    pub fn envelope_text() -> Vec<u8> {
        let lines = (0_u32..).flat_map(|line| format!("line {line} of an envelope\n").into_bytes());
        lines.take(ENVELOPE_TEXT_BYTES).collect()
    }

    /// Returns the fixture's shares and administrator token.
    #[must_use]
    pub fn init_secrets(&self) -> crate::InitSecrets {
        crate::InitSecrets {
            shares: self.shares.clone(),
            threshold: self.shares.len(),
            administrator_token: self.tokens.administrator.clone(),
            init_token: Vec::new(),
            seal_epoch: 0,
        }
    }

    /// Returns the fixture's token for this fixed role.
    #[must_use]
    pub fn token(&self, role: As) -> &str {
        match role {
            As::Administrator => &self.tokens.administrator,
            As::User => &self.tokens.user,
            As::Auditor => &self.tokens.auditor,
        }
    }
}

/// Parses the version in the name of a fixture's folder, for sorting. As text, 0.10.0 would sort
/// before 0.2.0.
fn version_numbers(folder: &Path) -> Vec<u32> {
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    name.split(['.', '+']).filter_map(|number| number.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_ordered_by_their_numbers() {
        let names = ["0.2.0", "0.9.0", "0.9.0+13", "0.10.0"];
        assert!(names.is_sorted_by_key(|name| version_numbers(Path::new(name))));
    }
}
