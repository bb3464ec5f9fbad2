//! Compares the crate graph with the architecture's table of crates.
//!
//! A crate may import only what its row lists. Tests may import a little more: `testkit`, which
//! starts real clusters, `fuzz`, which creates inputs, `compat-check`, which reads records, and the
//! crates in [`IN_TESTS`].

use std::collections::BTreeSet;

use anyhow::{Context as _, bail};
use serde_json::Value;

use crate::cargo::cargo;

/// A row of the table: the crates that a crate may import, and those that it must never import.
struct Row {
    /// Directory; the package is `strongroom-<directory>`.
    name: &'static str,
    ours: Ours,
    external: External,
}

/// Our crates that may be imported.
enum Ours {
    /// These.
    Only(&'static [&'static str]),
    /// Whatever is built or measured.
    Any,
}

/// External crates.
enum External {
    /// No other than these.
    Only(&'static [&'static str]),
    /// None of these.
    Never(&'static [&'static str]),
}

use External::{Never, Only};

/// Dependencies that only one crate may use: the Raft library's API is unstable, and storage stays
/// replaceable if it has only one user.
const OWNED: [(&str, &str); 3] =
    [("openraft", "raft"), ("rocksdb", "storage"), ("librocksdb-sys", "storage")];

/// Additional imports of a crate's tests beyond its row, with the reason.
const IN_TESTS: [(&str, &str); 3] = [
    // Its simulation is judged by the checker of the fault tests.
    ("raft", "jepsen"),
    // Each member of AWS's requests must arrive in a real message.
    ("aws", "wire"),
    // Decisions are tested on the state machine for which they are made.
    ("model", "state"),
];

const ASYNC: [&str; 3] = ["tokio", "tokio-stream", "tokio-util"];
const PURE_NEVER: &[&str] = &["tokio", "tokio-stream", "tokio-util", "tracing", "tonic"];
const STATE_NEVER: &[&str] = &[
    "aes-gcm",
    "aws-lc-rs",
    "getrandom",
    "jiff",
    "rand",
    "tokio",
    "tokio-stream",
    "tokio-util",
    "tonic",
];

/// The table.
const TABLE: &[Row] = &[
    row("base", &[], Only(&["serde", "thiserror", "uuid"])),
    row("secmem", &[], Only(&["libc"])),
    row(
        "files",
        &[],
        Only(&[
            "config",
            "data-encoding",
            "serde",
            "tempfile",
            "thiserror",
            "x509-parser",
            "zeroize",
        ]),
    ),
    row("operations", &[], Only(&[])),
    row("crypto", &["base", "secmem"], Never(PURE_NEVER)),
    row("barrier", &["base", "crypto"], Never(PURE_NEVER)),
    row(
        "model",
        &["base", "operations", "store-proto", "crypto", "policy", "audit", "kmip", "ssh"],
        Never(PURE_NEVER),
    ),
    row("kmip", &[], Never(PURE_NEVER)),
    row("ssh", &[], Never(PURE_NEVER)),
    row("policy", &["base", "operations"], Never(PURE_NEVER)),
    row("audit", &["base", "operations"], Never(&ASYNC)),
    row("store-proto", &["base"], Never(&["tonic"])),
    row("backup", &["crypto", "store-proto"], Never(PURE_NEVER)),
    row("outbound-tls", &["base", "files", "cert-identity"], Never(&["tonic"])),
    row("archive", &["audit", "backup", "files", "store-proto", "outbound-tls"], Never(&["tonic"])),
    row(
        "audit-export",
        &["archive", "aws", "files", "operations", "outbound-tls", "wire"],
        Never(&[]),
    ),
    row("admin-workflows", &["base", "operations", "policy", "wire"], Never(&[])),
    row("traces", &["files"], Never(&[])),
    row("kubernetes", &["client", "files", "outbound-tls"], Never(&[])),
    row("share-encryption", &["files", "secmem"], Never(PURE_NEVER)),
    row("unsealer", &["crypto", "files", "outbound-tls"], Never(&["tonic"])),
    row("oidc", &["base", "outbound-tls"], Never(&["tonic"])),
    row("aws", &["operations"], Never(PURE_NEVER)),
    row("state", &["base", "store-proto", "audit"], Never(STATE_NEVER)),
    row("wire", &["base", "operations", "store-proto"], Never(&[])),
    row("cert-identity", &["base"], Never(PURE_NEVER)),
    row("net", &["base", "files", "cert-identity"], Never(&[])),
    row("server-common", &["aws", "base", "files", "net", "operations"], Never(&[])),
    row("storage", &["base", "store-proto", "state"], Never(&["tonic"])),
    row("raft", &["base", "store-proto", "state", "wire", "net", "storage"], Never(&[])),
    row(
        "node",
        &[
            "archive",
            "backup",
            "base",
            // Another region is another cluster, of which a node is a client.
            "client",
            "audit-export",
            "share-encryption",
            "unsealer",
            "traces",
            "secmem",
            "crypto",
            "barrier",
            "model",
            "policy",
            "audit",
            "store-proto",
            "state",
            "files",
            "wire",
            "net",
            "storage",
            "raft",
            "oidc",
            "operations",
            "server-common",
        ],
        Never(&[]),
    ),
    row(
        "api",
        &[
            "audit",
            "aws",
            "barrier",
            "base",
            "crypto",
            "server-common",
            "files",
            "store-proto",
            "kmip",
            "model",
            "net",
            "node",
            "oidc",
            "operations",
            "policy",
            "raft",
            "state",
            "traces",
            "wire",
        ],
        Never(&[]),
    ),
    row(
        "protocols",
        &[
            "api",
            "aws",
            "base",
            "console",
            "crypto",
            "server-common",
            "files",
            "kmip",
            "model",
            "net",
            "node",
            "secmem",
            "wire",
        ],
        Never(&[]),
    ),
    row(
        "server",
        &[
            "admin-workflows",
            "api",
            "aws",
            "outbound-tls",
            "traces",
            "base",
            "client",
            "commands",
            "console",
            "crypto",
            "server-common",
            "front",
            "model",
            "net",
            "node",
            "protocols",
            "raft",
            "s3",
            "secmem",
            "wire",
        ],
        Never(&[]),
    ),
    row(
        "console",
        &[
            "server-common",
            "files",
            "oidc",
            "operations",
            "policy",
            "secmem",
            "admin-workflows",
            "wire",
        ],
        Never(&[]),
    ),
    row(
        "front",
        &["aws", "base", "operations", "files", "wire", "net", "client", "server-common"],
        Never(&[]),
    ),
    row(
        "s3",
        &[
            "aws",
            "base",
            "client",
            "crypto",
            "server-common",
            "files",
            "cert-identity",
            "net",
            "policy",
            "outbound-tls",
        ],
        Never(&[]),
    ),
    row("client", &["base", "operations", "files", "cert-identity", "wire", "crypto"], Never(&[])),
    row(
        "commands",
        &[
            "archive",
            "oidc",
            "audit",
            "aws",
            "backup",
            "base",
            "client",
            "crypto",
            "server-common",
            "audit-export",
            "files",
            "share-encryption",
            "kubernetes",
            "net",
            "operations",
            "policy",
            "ssh",
            "admin-workflows",
        ],
        Never(&[]),
    ),
    row("cli", &["commands", "secmem", "server"], Never(&[])),
    row("ctl", &["commands", "secmem"], Never(&[])),
    row("fuzz", &[], Only(&[])),
    row("compat-check", &[], Only(&["serde", "serde_json"])),
    row(
        "simulation",
        &["base", "crypto", "barrier", "audit", "store-proto", "state", "fuzz"],
        Never(PURE_NEVER),
    ),
    Row { name: "testkit", ours: Ours::Any, external: Never(&[]) },
    Row { name: "benches", ours: Ours::Any, external: Never(&[]) },
    Row { name: "jepsen", ours: Ours::Any, external: Never(&[]) },
    // `examples/rust` knows only the SDK of AWS.
    row("rust", &[], Never(&[])),
    row("xtask", &["compat-check"], Only(&["anyhow", "public-api", "serde_json"])),
];

const fn row(name: &'static str, ours: &'static [&'static str], external: External) -> Row {
    Row { name, ours: Ours::Only(ours), external }
}

/// One of our packages, and its imports.
#[derive(Debug, Default, PartialEq, Eq)]
struct Package {
    /// Of the table: the directory's name.
    name: String,
    /// Ours, for the crate itself and its build script.
    ours: BTreeSet<String>,
    /// Ours, for its tests.
    ours_dev: BTreeSet<String>,
    /// Others, for the crate itself.
    external: BTreeSet<String>,
    /// Others, for its tests and its build script.
    external_other: BTreeSet<String>,
}

/// Prints each crate and its imports from our crates.
pub(crate) fn print() -> anyhow::Result<bool> {
    for package in read()? {
        let ours: Vec<_> = package.ours.iter().map(String::as_str).collect();
        println!("{:<10} -> {}", package.name, ours.join(", "));
        let dev: Vec<_> = package.ours_dev.iter().map(String::as_str).collect();
        if !dev.is_empty() {
            println!("{:<10}    in tests: {}", "", dev.join(", "));
        }
    }
    Ok(true)
}

/// Compares the workspace with the table.
///
/// # Errors
///
/// Names each import that the table doesn't allow.
pub(crate) fn check() -> anyhow::Result<()> {
    let faults: Vec<String> = read()?.iter().flat_map(faults).collect();
    if faults.is_empty() {
        return Ok(());
    }
    bail!("imports against the table of crates:\n      {}", faults.join("\n      "))
}

fn faults(package: &Package) -> Vec<String> {
    let name = package.name.as_str();
    let Some(row) = TABLE.iter().find(|row| row.name == name) else {
        return vec![format!("`{name}` has no row in the table")];
    };
    let allowed = |ours: &str| match row.ours {
        Ours::Only(list) => list.contains(&ours),
        Ours::Any => ours != "xtask",
    };
    let mut faults = Vec::new();
    for ours in package.ours.iter().filter(|ours| !allowed(ours)) {
        faults.push(format!("`{name}` may not import `{ours}`"));
    }
    let in_tests = |ours: &str| {
        matches!(ours, "testkit" | "fuzz" | "compat-check") || IN_TESTS.contains(&(name, ours))
    };
    for ours in package.ours_dev.iter().filter(|ours| !allowed(ours) && !in_tests(ours)) {
        faults.push(format!("`{name}` may not import `{ours}`, in its tests either"));
    }
    for external in &package.external {
        let refused = match row.external {
            Only(list) => !list.contains(&external.as_str()),
            Never(list) => list.contains(&external.as_str()),
        };
        if refused {
            faults.push(format!("`{name}` may not import `{external}`"));
        }
    }
    for (owned, owner) in OWNED.iter().filter(|(_, owner)| *owner != name) {
        if package.external.contains(*owned) || package.external_other.contains(*owned) {
            faults.push(format!("`{name}` may not import `{owned}`: only `{owner}` may"));
        }
    }
    faults
}

fn read() -> anyhow::Result<Vec<Package>> {
    let output = cargo(["metadata", "--offline", "--no-deps", "--format-version", "1"])
        .output()
        .context("can't start cargo")?;
    if !output.status.success() {
        bail!("cargo metadata failed: {}", String::from_utf8_lossy(&output.stderr).trim());
    }
    let metadata = serde_json::from_slice(&output.stdout)
        .context("the output of cargo metadata is not JSON")?;
    packages(&metadata).context("the output of cargo metadata has an unexpected form")
}

fn packages(metadata: &Value) -> Option<Vec<Package>> {
    metadata.get("packages")?.as_array()?.iter().map(package).collect()
}

fn package(value: &Value) -> Option<Package> {
    let directory = value.get("manifest_path")?.as_str()?.rsplit(['/', '\\']).nth(1)?;
    let mut package = Package { name: directory.to_owned(), ..Package::default() };
    for dependency in value.get("dependencies")?.as_array()? {
        let name = dependency.get("name")?.as_str()?;
        let kind = dependency.get("kind")?.as_str();
        // Our crates are those with a path; a package's name is the product's name followed by its
        // directory's.
        let ours = dependency.get("path").and_then(Value::as_str);
        match (ours.map(|_| name.strip_prefix("strongroom-").unwrap_or(name)), kind) {
            (Some(name), Some("dev")) => package.ours_dev.insert(name.to_owned()),
            (Some(name), _) => package.ours.insert(name.to_owned()),
            (None, None) => package.external.insert(name.to_owned()),
            (None, Some(_)) => package.external_other.insert(name.to_owned()),
        };
    }
    Some(package)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(names: &[&str]) -> BTreeSet<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn an_import_that_the_table_lacks_is_named() {
        let package =
            Package { name: "state".to_owned(), ours: set(&["crypto"]), ..<_>::default() };
        assert_eq!(faults(&package), ["`state` may not import `crypto`"]);
        let package = Package { ours: <_>::default(), ours_dev: set(&["node"]), ..package };
        assert_eq!(faults(&package), ["`state` may not import `node`, in its tests either"]);
        let package = Package { ours_dev: set(&["testkit"]), ..package };
        assert_eq!(faults(&package), <[String; 0]>::default());
        let package = Package { name: "model".to_owned(), ours_dev: set(&["state"]), ..package };
        assert_eq!(faults(&package), <[String; 0]>::default());
        let package = Package { ours: set(&["state"]), ..package };
        assert_eq!(faults(&package), ["`model` may not import `state`"]);
    }

    #[test]
    fn an_external_crate_that_is_banned_or_unlisted_is_named() {
        let package =
            Package { name: "state".to_owned(), external: set(&["rand"]), ..<_>::default() };
        assert_eq!(faults(&package), ["`state` may not import `rand`"]);
        let package =
            Package { name: "base".to_owned(), external: set(&["serde", "http"]), ..package };
        assert_eq!(faults(&package), ["`base` may not import `http`"]);
    }

    #[test]
    fn an_owned_crate_is_refused_to_others_even_in_tests() {
        let package = Package {
            name: "node".to_owned(),
            external_other: set(&["rocksdb"]),
            ..<_>::default()
        };
        assert_eq!(faults(&package), ["`node` may not import `rocksdb`: only `storage` may"]);
        let package = Package { name: "storage".to_owned(), ..package };
        assert_eq!(faults(&package), <[String; 0]>::default());
    }

    #[test]
    fn a_crate_without_a_row_is_a_fault() {
        let package = Package { name: "misc".to_owned(), ..<_>::default() };
        assert_eq!(faults(&package), ["`misc` has no row in the table"]);
    }

    #[test]
    fn the_table_has_no_cycle_and_names_no_stranger() {
        let mut placed = BTreeSet::new();
        let only = |row: &Row| match row.ours {
            Ours::Only(list) => list.to_vec(),
            Ours::Any => Vec::new(),
        };
        while placed.len() < TABLE.len() {
            let next: Vec<_> = TABLE
                .iter()
                .filter(|row| !placed.contains(row.name))
                .filter(|row| only(row).iter().all(|ours| placed.contains(ours)))
                .map(|row| row.name)
                .collect();
            assert!(!next.is_empty(), "a cycle or a stranger beyond {placed:?}");
            placed.extend(next);
        }
    }

    #[test]
    fn kinds_of_imports_are_told_apart() {
        let metadata = serde_json::json!({ "packages": [{
            "name": "strongroom-x",
            "manifest_path": "/w/crates/x/Cargo.toml",
            "dependencies": [
                { "name": "strongroom-base", "path": "/w/crates/base", "kind": null },
                { "name": "strongroom-testkit", "path": "/w/crates/testkit", "kind": "dev" },
                { "name": "serde", "kind": null },
                { "name": "prost-build", "kind": "build" },
            ],
        }] });
        let expected = Package {
            name: "x".to_owned(),
            ours: set(&["base"]),
            ours_dev: set(&["testkit"]),
            external: set(&["serde"]),
            external_other: set(&["prost-build"]),
        };
        assert_eq!(packages(&metadata), Some(vec![expected]));
    }

    #[test]
    fn this_workspace_is_as_the_table_says() {
        let packages = read().unwrap();
        assert!(packages.iter().any(|package| package.name == "xtask"));
        check().unwrap();
    }
}
