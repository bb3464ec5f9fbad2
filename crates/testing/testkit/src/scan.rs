//! Searches files and output for leaked secrets.
//!
//! A [`Canary`] is a secret that the test knows. The search covers raw bytes and every encoding
//! that a log line, a metric or a page could use. It covers files as they are, RocksDB's logs with
//! their fragments joined, and table files with their LZ4 blocks decompressed. So data that was
//! deleted but not yet compacted away is found too.
//!
//! Every file is searched, whatever its name. [`kind`] and [`ScanLayer::for_file`] tell a test
//! where to plant a canary, to check that it is found.

mod layers;
mod spelling;

use std::{
    collections::BTreeSet,
    fmt, fs,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use aho_corasick::AhoCorasick;
use anyhow::Context as _;

pub use layers::{ScanLayer, joined_records, lz4_blocks};

/// A known secret that a test searches for, and that must not appear anywhere.
#[derive(Clone)]
pub struct Canary {
    name: String,
    bytes: Vec<u8>,
}

/// One occurrence of a canary secret: where it was found, and in which encoding.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CanaryFinding {
    /// Name of the canary.
    pub canary: String,
    /// The encoding in which the canary was found.
    pub spelling: &'static str,
    /// The file, or the name of the text, that contains the canary.
    pub place: PathBuf,
    /// How the file had to be decoded to reveal the canary.
    pub layer: ScanLayer,
    /// The canary's offset in the decoded layer.
    pub offset: usize,
}

impl Canary {
    /// The minimum length of a canary. Shorter ones would be found by chance.
    pub const BYTES_MIN: usize = 8;

    /// Creates a canary. `name` identifies it in reports.
    ///
    /// # Panics
    ///
    /// Panics if the secret is shorter than [`Canary::BYTES_MIN`].
    #[must_use]
    pub fn new(name: &str, bytes: &[u8]) -> Self {
        assert!(bytes.len() >= Self::BYTES_MIN, "{name} is too short to be a canary");
        Self { name: name.to_owned(), bytes: bytes.to_vec() }
    }
}

/// Searches bytes, files and folders for a set of canary secrets, in all their encodings.
pub struct CanaryScanner {
    needles: Vec<Needle>,
    /// Matches all needles at once. A pattern's number is its index in `needles`.
    automaton: AhoCorasick,
}

/// Shorter needles would be found by chance.
const NEEDLE_BYTES_MIN: usize = 8;

struct Needle {
    canary: String,
    spelling: &'static str,
    bytes: Vec<u8>,
}

impl CanaryScanner {
    /// Creates a scanner for these canaries.
    #[must_use]
    pub fn new(canaries: &[Canary]) -> Self {
        let mut needles = Vec::new();
        for canary in canaries {
            for (spelling, bytes) in spelling::spellings(&canary.bytes) {
                if bytes.len() >= NEEDLE_BYTES_MIN {
                    needles.push(Needle { canary: canary.name.clone(), spelling, bytes });
                }
            }
        }
        let automaton = AhoCorasick::new(needles.iter().map(|needle| &needle.bytes));
        Self { needles, automaton: automaton.expect("needles are few and short") }
    }

    /// Searches a text or a block of bytes. `place` names it in the findings.
    #[must_use]
    pub fn bytes(&self, place: &Path, bytes: &[u8]) -> Vec<CanaryFinding> {
        self.layer(place, ScanLayer::AsItIs, bytes)
    }

    /// Searches a file, in every layer that its kind of file has.
    pub fn file(&self, path: &Path) -> anyhow::Result<Vec<CanaryFinding>> {
        let bytes = fs::read(path).with_context(|| format!("can't read {}", path.display()))?;
        Ok(self.layers(path, &bytes))
    }

    /// Searches every file under a folder, which may belong to a running node. Returns the findings
    /// and the number of files.
    ///
    /// # Errors
    ///
    /// Fails if a file can't be read, or if there is none, because an empty search proves nothing.
    pub fn folder(&self, folder: &Path) -> anyhow::Result<(Vec<CanaryFinding>, usize)> {
        let mut found = Vec::new();
        let files = read_each_file(folder, |path, bytes| found.extend(self.layers(path, bytes)))?;
        anyhow::ensure!(files > 0, "{} has no file to search", folder.display());
        Ok((found, files))
    }

    fn layers(&self, path: &Path, bytes: &[u8]) -> Vec<CanaryFinding> {
        let mut found = Vec::new();
        for layer in ScanLayer::for_file(path) {
            for part in layer.parts(bytes) {
                found.extend(self.layer(path, layer, &part));
            }
        }
        found
    }

    fn layer(&self, place: &Path, layer: ScanLayer, bytes: &[u8]) -> Vec<CanaryFinding> {
        let found = self.automaton.find_overlapping_iter(bytes).map(|found| {
            let Needle { canary, spelling, .. } = &self.needles[found.pattern()];
            let (canary, place) = (canary.clone(), place.to_owned());
            CanaryFinding { canary, spelling, place, layer, offset: found.start() }
        });
        found.collect()
    }
}

/// Passes each file under a folder to `visit`, and returns their number.
///
/// A running node replaces files, and moves their content to new ones. Skipping a deleted file could
/// therefore miss a secret, so the folder is listed again until it has no file that was not read.
fn read_each_file(folder: &Path, mut visit: impl FnMut(&Path, &[u8])) -> anyhow::Result<usize> {
    let mut visited = BTreeSet::new();
    loop {
        let mut files = crate::faults::files_under(folder)?;
        files.retain(|file| !visited.contains(file));
        if files.is_empty() {
            return Ok(visited.len());
        }
        for file in files {
            let bytes = match fs::read(&file) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                read => read.with_context(|| format!("can't read {}", file.display()))?,
            };
            visit(&file, &bytes);
            visited.insert(file);
        }
    }
}

impl fmt::Display for CanaryFinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { canary, spelling, place, layer, offset } = self;
        write!(f, "{canary} ({spelling}) in {} ({layer}, offset {offset})", place.display())
    }
}

/// Returns the kind of a file below `root`, or of a page: its path or name with each number
/// replaced by `#`, as in `data/state/#/MANIFEST-#`.
#[must_use]
pub fn kind(root: &Path, place: &Path) -> String {
    let name = place.strip_prefix(root).unwrap_or(place).to_string_lossy();
    let mut text = String::with_capacity(name.len());
    for symbol in name.chars() {
        if !symbol.is_ascii_digit() {
            text.push(symbol);
        } else if !text.ends_with('#') {
            text.push('#');
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(canary: &[u8], text: &[u8]) -> Vec<&'static str> {
        let scanner = CanaryScanner::new(&[Canary::new("c", canary)]);
        scanner.bytes(Path::new("text"), text).iter().map(|finding| finding.spelling).collect()
    }

    #[test]
    fn nothing_is_found_where_nothing_is() {
        assert!(found(b"a canary of many bytes", &[0; 4096]).is_empty());
        assert!(found(b"a canary of many bytes", b"a canary of many byte").is_empty());
        assert!(found(b"a canary of many bytes", b"").is_empty());
    }

    #[test]
    fn a_canary_is_found_at_every_offset() {
        let canary = b"0123456789abcdef";
        for offset in 0..64 {
            let mut text = vec![b'.'; 100];
            text[offset..offset + canary.len()].copy_from_slice(canary);
            assert_eq!(found(canary, &text), ["raw"], "offset {offset}");
        }
    }

    #[test]
    fn a_kind_is_a_path_without_its_numbers() {
        let root = Path::new("/tmp/node-3");
        for (place, expected) in [
            ("/tmp/node-3/server.log", "server.log"),
            ("/tmp/node-3/data/log/LOG.old.1754061234", "data/log/LOG.old.#"),
            ("/tmp/node-3/data/state/CURRENT", "data/state/CURRENT"),
            ("/tmp/node-3/data/state/7/CURRENT", "data/state/#/CURRENT"),
            ("/tmp/node-3/data/snapshots/12/MANIFEST-000004", "data/snapshots/#/MANIFEST-#"),
            ("node 2 /metrics", "node # /metrics"),
        ] {
            assert_eq!(kind(root, Path::new(place)), expected);
        }
    }

    #[test]
    fn a_file_that_is_replaced_during_a_search_is_followed() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        fs::write(path("a"), "stays").unwrap();
        fs::write(path("b"), "moves").unwrap();
        let mut read = Vec::new();
        let count = read_each_file(folder.path(), |file, bytes| {
            if file == path("a") {
                fs::rename(path("b"), path("c")).unwrap();
            }
            read.push((file.to_owned(), bytes.to_vec()));
        });
        assert_eq!(count.unwrap(), 2);
        assert_eq!(read, [(path("a"), b"stays".to_vec()), (path("c"), b"moves".to_vec())]);
    }

    #[test]
    fn a_file_is_looked_through_in_all_of_its_layers() {
        let folder = tempfile::tempdir().unwrap();
        let canary = b"a canary of many bytes";
        let scanner = CanaryScanner::new(&[Canary::new("c", canary)]);
        let layers = |name: &str, content: &[u8]| {
            let path = folder.path().join(name);
            fs::write(&path, content).unwrap();
            let found = scanner.file(&path).unwrap();
            found.iter().map(|finding| finding.layer).collect::<Vec<_>>()
        };
        // One whole record of a log.
        let length = u8::try_from(canary.len()).unwrap();
        let record = [&[0xee, 0xee, 0xee, 0xee, length, 0, 1][..], canary].concat();
        assert_eq!(layers("000012.log", &record), [ScanLayer::AsItIs, ScanLayer::RecordsJoined]);
        assert_eq!(layers("server.log", &record), [ScanLayer::AsItIs]);
        assert_eq!(layers("IDENTITY", canary), [ScanLayer::AsItIs]);
    }
}
