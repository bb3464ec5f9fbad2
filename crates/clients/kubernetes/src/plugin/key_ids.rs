//! The key ids that the plugin reports to Kubernetes: `ARN#VERSION.TURN`, or `ARN#VERSION` if the
//! turn is 0.
//!
//! Kubernetes treats every change of the id as a newer key. All its API servers must see the same
//! id, and none may see an earlier id again. So the *turn* is a counter that follows the generation
//! that the cluster reports. A machine chooses a higher turn itself only if an earlier id would
//! otherwise reappear.

use std::{
    fmt, io,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail};
use strongroom_files::{FilePrivacy, OutputTarget, OverwritePolicy, read};

/// How many retired ids a machine remembers. Each restore, and each change to another key, retires
/// one.
const RETIRED_MAX: usize = 1000;

/// A key id as reported to Kubernetes: the key's ARN, its version, and a counter that keeps ids
/// from reappearing.
///
/// Every version of the plugin must be able to parse it, because they share one etcd during an
/// upgrade.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KubernetesKeyId {
    /// The ARN of the cluster's key that encrypts the seeds.
    pub(super) arn: String,
    /// The key version that was current when this id was reported.
    pub(super) version: u32,
    /// A counter that makes the id new when the same key and version would otherwise reappear, as
    /// after a restore.
    pub(super) turn: u32,
}

impl KubernetesKeyId {
    /// Parses a key id that the KMS plugin reported, `ARN#VERSION.TURN` or `ARN#VERSION`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (arn, numbers) = text.trim().split_once('#')?;
        let (version, turn) = numbers.split_once('.').unwrap_or((numbers, "0"));
        Some(Self { arn: arn.to_owned(), version: version.parse().ok()?, turn: turn.parse().ok()? })
    }

    /// Returns whether two of the KMS plugin's key ids differ at most in their key version.
    fn has_same_key_and_turn(&self, other: &Self) -> bool {
        self.arn == other.arn && self.turn == other.turn
    }
}

impl fmt::Display for KubernetesKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self { arn, version, turn: 0 } => write!(f, "{arn}#{version}"),
            Self { arn, version, turn } => write!(f, "{arn}#{version}.{turn}"),
        }
    }
}

/// The key ids that this machine has reported, stored on disk so that none reappears.
pub(super) struct KeyIdHistory {
    /// The file with the last id. The retired ids are in a file beside it, with the extension
    /// `.retired`.
    path: PathBuf,
    /// The key id that the plugin last reported to Kubernetes.
    last: Option<KubernetesKeyId>,
    /// The key ids that were replaced by one of another key or turn, and must not be reported to
    /// Kubernetes again.
    retired: Vec<KubernetesKeyId>,
}

impl KeyIdHistory {
    /// Loads the Kubernetes plugin's last and retired key ids from its state files, and checks that
    /// the state can be written.
    pub(super) fn open(path: &Path) -> anyhow::Result<Self> {
        let last = read_key_ids(path)?.pop();
        let retired = read_key_ids(&path.with_added_extension("retired"))?;
        OutputTarget::open(path, FilePrivacy::Owner, OverwritePolicy::Replace)
            .and_then(|file| file.check_writable())?;
        Ok(Self { path: path.to_owned(), last, retired })
    }

    /// Returns the key id that the plugin last reported to Kubernetes.
    pub(super) fn last(&self) -> Option<&KubernetesKeyId> {
        self.last.as_ref()
    }

    /// Returns the id to report, based on the `id` that follows from the cluster's state. The id is
    /// on disk when this returns.
    pub(super) fn advance(&mut self, mut id: KubernetesKeyId) -> anyhow::Result<KubernetesKeyId> {
        while self.would_repeat_earlier_id(&id) {
            id.turn += 1;
        }
        if self.last.as_ref() == Some(&id) {
            return Ok(id);
        }

        if let Some(last) = self.last.clone().filter(|last| !last.has_same_key_and_turn(&id)) {
            self.retired.retain(|earlier| *earlier != last);
            self.retired.push(last);
            self.retired.drain(..self.retired.len().saturating_sub(RETIRED_MAX));
            write_key_ids(&self.path.with_added_extension("retired"), &self.retired)?;
        }
        write_key_ids(&self.path, std::slice::from_ref(&id))?;
        self.last = Some(id.clone());
        Ok(id)
    }

    /// Returns whether reporting `id` to Kubernetes would go back to an earlier version, or to a
    /// retired id, of the same key and turn.
    fn would_repeat_earlier_id(&self, id: &KubernetesKeyId) -> bool {
        self.last.iter().any(|last| last.has_same_key_and_turn(id) && last.version > id.version)
            || self
                .retired
                .iter()
                .any(|earlier| earlier.has_same_key_and_turn(id) && earlier.version >= id.version)
    }
}

/// Reads the key ids in one of the Kubernetes plugin's state files. A missing file has none.
fn read_key_ids(path: &Path) -> anyhow::Result<Vec<KubernetesKeyId>> {
    let text = match read::text(path, 256 * RETIRED_MAX) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => bail!("can't read {}: {error}", path.display()),
    };
    let ids: Option<_> = text.trim().split('\n').map(KubernetesKeyId::parse).collect();
    ids.with_context(|| format!("{} is no state file of this plugin", path.display()))
}

/// Replaces one of the Kubernetes plugin's state files with these key ids, one per line.
fn write_key_ids(path: &Path, ids: &[KubernetesKeyId]) -> anyhow::Result<()> {
    let text: String = ids.iter().map(|id| format!("{id}\n")).collect();
    Ok(OutputTarget::open(path, FilePrivacy::Owner, OverwritePolicy::Replace)?
        .write(text.as_bytes())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What one machine makes of these suggestions, with a restart after each.
    fn given_out(suggested: &str) -> String {
        let folder = tempfile::tempdir().unwrap();
        let next = |text| {
            let mut history = KeyIdHistory::open(&folder.path().join("key-id")).unwrap();
            history.advance(KubernetesKeyId::parse(text).unwrap()).unwrap().to_string()
        };
        Vec::from_iter(suggested.split(' ').map(next)).join(" ")
    }

    #[test]
    fn an_earlier_version_of_a_key_gets_a_new_id() {
        assert_eq!(given_out("a#1.70 a#2.70 a#1.70"), "a#1.70 a#2.70 a#1.71");
    }

    #[test]
    fn an_old_and_a_new_machine_agree() {
        assert_eq!(given_out("a#1 a#1.70 b#1.30 a#1.50"), "a#1 a#1.70 b#1.30 a#1.50");
        assert_eq!(given_out("a#1.50"), "a#1.50");
    }

    #[test]
    fn a_machine_that_is_set_back_to_a_key_has_its_own_id_until_a_rotation() {
        assert_eq!(
            given_out("a#1.70 b#1.70 a#1.70 a#1.70 a#2.70"),
            "a#1.70 b#1.70 a#1.71 a#1.71 a#2.70"
        );
    }
}
