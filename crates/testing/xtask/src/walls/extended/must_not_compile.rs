//! The compiler refuses the examples in `testdata/must_not_compile.rs` of `model` and `node`.
//!
//! The examples use private items, so each is compiled as a module of its crate, against the
//! libraries of the test build.

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;

use crate::{
    cargo::{MESSAGES, cargo},
    root,
};

fn json_lines(output: &[u8]) -> impl Iterator<Item = Value> {
    str::from_utf8(output).unwrap().lines().filter_map(|line| serde_json::from_str(line).ok())
}

/// The files of all libraries of the test build, with the names of their crates.
fn built_files() -> Vec<(String, PathBuf)> {
    let output = cargo(["test", "--workspace", "--no-run", MESSAGES]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let mut built = Vec::new();
    for message in json_lines(&output.stdout).filter(|it| it["executable"].is_null()) {
        let name = message["target"]["name"].as_str().unwrap_or_default();
        let files = message["filenames"].as_array().into_iter().flatten();
        built.extend(files.filter_map(Value::as_str).map(|file| (name.to_owned(), file.into())));
    }
    built
}

/// The libraries that the crate `name` was compiled against, by name.
fn dependencies_of(name: &str, built: &[(String, PathBuf)]) -> BTreeMap<String, PathBuf> {
    let is_metadata = |file: &Path| file.extension().is_some_and(|it| it == "rmeta");
    let libraries: Vec<_> = built.iter().filter(|(_, file)| is_metadata(file)).collect();

    // A library can be built in several versions, and again for build scripts. The metadata of a crate
    // has the hashes in the file names of those that it uses.
    let (_, own) = libraries.iter().find(|(library, _)| library == name).unwrap();
    let metadata = String::from_utf8_lossy(&fs::read(own).unwrap()).into_owned();
    let is_used = |file: &Path| {
        let (_, hash) = file.file_stem().unwrap().to_str().unwrap().rsplit_once('-').unwrap();
        metadata.contains(hash)
    };
    let mut used = BTreeMap::new();
    for (library, file) in libraries.iter().filter(|(it, file)| it != name && is_used(file)) {
        // Of two versions, the crate's own comes first in its metadata.
        let position = |file: &Path| metadata.find(file.file_stem()?.to_str()?.rsplit_once('-')?.1);
        let known = used.entry(library.clone()).or_insert_with(|| file.clone());
        if position(file) < position(known) {
            known.clone_from(file);
        }
    }
    used
}

/// The errors of the crate in `folder` with `example` as a further module: file, line and message.
fn errors(folder: &Path, name: &str, example: &Path) -> Vec<(PathBuf, u64, String)> {
    let copy = tempfile::tempdir().unwrap();
    for entry in fs::read_dir(folder.join("src")).unwrap().map(Result::unwrap) {
        symlink(entry.path(), copy.path().join(entry.file_name())).unwrap();
    }
    let crate_root = copy.path().join("with_example.rs");
    let source = fs::read_to_string(folder.join("src/lib.rs")).unwrap();
    fs::write(
        &crate_root,
        format!("{source}\n#[path = r#\"{}\"#]\nmod example;\n", example.display()),
    )
    .unwrap();

    let mut rustc = Command::new(env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    rustc.current_dir(root()).env("CARGO_PKG_VERSION", env!("CARGO_PKG_VERSION")).arg(crate_root);
    rustc.args(["--edition=2024", "--crate-type=lib", "--emit=metadata", "--error-format=json"]);
    rustc.args(["--cap-lints=allow", "--crate-name", name, "--out-dir"]).arg(copy.path());
    // Cargo gives each library a folder of its own, and indirect dependencies must be found, too.
    let built = built_files();
    for folder in built.iter().filter_map(|(_, file)| file.parent()).collect::<BTreeSet<_>>() {
        rustc.arg("-L").arg(format!("dependency={}", folder.display()));
    }
    for (library, file) in &dependencies_of(name, &built) {
        rustc.arg("--extern").arg(format!("{library}={}", file.display()));
    }
    let output = rustc.output().unwrap();
    let errors = json_lines(&output.stderr).filter(|message| message["level"] == "error");
    errors
        .filter_map(|error| {
            let span = error["spans"].as_array()?.iter().find(|span| span["is_primary"] == true)?;
            let (file, line) = (span["file_name"].as_str()?, span["line_start"].as_u64()?);
            Some((file.into(), line, error["message"].as_str()?.to_owned()))
        })
        .collect()
}

fn is_refused_as_marked(folder: &str, name: &str) {
    let folder = root().join("crates").join(folder);
    let example = folder.join("testdata/must_not_compile.rs");
    let source = fs::read_to_string(&example).unwrap();
    let marks = source.lines().zip(1..).filter(|(line, _)| !line.starts_with("//"));
    let mut expected: BTreeMap<u64, &str> =
        marks.filter_map(|(line, number)| Some((number, line.split_once("//~ ")?.1))).collect();
    assert!(!expected.is_empty());

    for (file, line, message) in errors(&folder, name, &example) {
        let words = expected.remove(&line).filter(|_| file == example);
        let is_expected = words.is_some_and(|words| message.contains(words));
        assert!(is_expected, "{}:{line}: {message}", file.display());
    }
    assert!(expected.is_empty(), "these lines compile: {expected:?}");
}

#[test]
fn a_decision_without_an_access_check() {
    is_refused_as_marked("core/model", "strongroom_model");
}

#[test]
fn code_that_reaches_for_the_root_key_or_the_keyring() {
    is_refused_as_marked("server/node", "strongroom_node");
}
