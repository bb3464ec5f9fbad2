//! The program and the documents agree on the version.

use std::{fs, path::Path, process::Command};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const COMPATIBILITY: &str = "docs/internals/compatibility.md";
const OLDER_RELEASES: &str = "docs/operations/older-releases.md";

fn document(name: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(name)).unwrap()
}

#[test]
fn the_program_names_its_version_and_the_commit_that_was_built() {
    let output = Command::new(env!("CARGO_BIN_EXE_strongroom")).arg("--version").output().unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    let start = format!("strongroom {VERSION} (commit {}, cluster version ", env!("COMMIT"));
    assert!(printed.starts_with(&start), "{printed}");
}

#[test]
fn the_documents_have_this_version_and_every_release() {
    let changelog = document("CHANGELOG.md");
    let headings = changelog.lines().filter_map(|line| line.strip_prefix("## [")?.split_once(']'));
    assert_eq!(headings.map(|(version, _)| version).next(), Some(VERSION));
    assert!(document("README.md").contains(&format!("(version {VERSION})")));
    let guide = document(COMPATIBILITY);
    let older = document(OLDER_RELEASES);
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../testing/testkit/testdata/releases");
    let releases: Vec<_> = fs::read_dir(folder).unwrap().collect();
    assert!(!releases.is_empty());
    for release in releases {
        let release = release.unwrap().file_name().into_string().unwrap();
        assert!(guide.contains(&format!("\n| {release} | ")), "{COMPATIBILITY} lacks {release}");
        // A fixture such as `0.9.0+11` belongs to the release before its plus sign.
        let version = release.split('+').next().unwrap();
        assert!(version == VERSION || older.contains(version), "{OLDER_RELEASES} lacks {version}");
    }
}
