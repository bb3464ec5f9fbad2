//! Which crate may import which. A change of these tables needs a reason in the commit message.

use ExternalImports::{Never, Only};

/// The folders of `crates/`, from the bottom up. A crate imports only from its own folder and from
/// those before it. The packages outside of `crates/` count as `testing`.
pub(super) const LAYERS: [&str; 9] =
    ["foundation", "formats", "core", "io", "clients", "server", "cli", "ctl", "testing"];

/// The rule for one crate: what it may import, and what it must never import.
pub(super) struct ImportRule {
    /// The crate's directory. The package is `strongroom-<directory>`.
    pub(super) name: &'static str,
    pub(super) ours: InternalImports,
    pub(super) external: ExternalImports,
}

/// Which of our own crates a crate may import.
pub(super) enum InternalImports {
    /// Only these crates.
    Only(&'static [&'static str]),
    /// Any of our crates, for code that tests or measures them.
    Any,
}

/// Which external crates a crate may import.
pub(super) enum ExternalImports {
    /// Only these crates.
    Only(&'static [&'static str]),
    /// Any crate except these.
    Never(&'static [&'static str]),
}

/// Dependencies that only one crate may use, each with that crate. The Raft library's API is
/// unstable, and storage stays replaceable if it has only one user.
pub(super) const OWNED: [(&str, &str); 3] =
    [("openraft", "raft"), ("rocksdb", "storage"), ("librocksdb-sys", "storage")];

/// Extra imports that a crate's tests may have beyond its rule, each with the reason.
pub(super) const IN_TESTS: [(&str, &str); 4] = [
    // The Raft simulation is judged by the checker of the fault tests.
    ("raft", "jepsen"),
    // Each member of AWS's requests must map to a real gRPC message.
    ("aws", "wire"),
    // Decisions are tested on the state machine for which they are made.
    ("model", "state"),
    // The choice of a restore is tested on real backup files, which have a manifest.
    ("restore-plan", "store-proto"),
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

/// The import rule of each crate, in the order of [`LAYERS`].
pub(super) const TABLE: &[ImportRule] = &[
    // foundation/
    row("base", &[], Only(&["data-encoding", "serde", "thiserror", "uuid"])),
    row("secmem", &[], Only(&["libc"])),
    row(
        "files",
        &["secmem"],
        Only(&[
            "config",
            "data-encoding",
            "encoding_rs",
            "pem",
            "serde",
            "tempfile",
            "thiserror",
            "toml_parser",
            "zeroize",
        ]),
    ),
    row("operations", &[], Only(&[])),
    row("wire", &["base", "operations", "store-proto"], Never(&[])),
    row("store-proto", &["base"], Never(&["tonic"])),
    // formats/
    row("aws", &["operations"], Never(PURE_NEVER)),
    row("kmip", &[], Never(PURE_NEVER)),
    row("ssh", &[], Never(PURE_NEVER)),
    row("transit", &["operations"], Never(PURE_NEVER)),
    row("share-encryption", &["files", "secmem"], Never(PURE_NEVER)),
    // core/
    row("crypto", &["base", "secmem"], Never(PURE_NEVER)),
    row("barrier", &["base", "crypto"], Never(PURE_NEVER)),
    row("state", &["base", "store-proto", "audit"], Never(STATE_NEVER)),
    row("audit", &["base", "operations"], Never(&ASYNC)),
    row("policy", &["base", "operations"], Never(PURE_NEVER)),
    row(
        "model",
        &["base", "operations", "store-proto", "crypto", "policy", "audit", "kmip", "ssh"],
        Never(PURE_NEVER),
    ),
    row("backup-format", &["crypto", "store-proto"], Never(PURE_NEVER)),
    // io/
    row("net", &["base", "files", "cert-identity"], Never(&[])),
    row("cert-identity", &["base"], Never(PURE_NEVER)),
    row("outbound-tls", &["base", "files", "cert-identity"], Never(&["tonic"])),
    row("server-common", &["aws", "base", "files", "net", "operations", "transit"], Never(&[])),
    row("oidc", &["base", "outbound-tls"], Never(&["tonic"])),
    row("unsealer", &["crypto", "files", "outbound-tls"], Never(&["tonic"])),
    row(
        "storage-targets",
        &["audit", "backup-format", "base", "files", "store-proto", "outbound-tls"],
        Never(&["tonic"]),
    ),
    row(
        "audit-export",
        &["storage-targets", "aws", "base", "files", "operations", "outbound-tls", "wire"],
        Never(&[]),
    ),
    row("traces", &["files"], Never(&[])),
    // clients/
    row("client", &["base", "operations", "files", "cert-identity", "wire", "crypto"], Never(&[])),
    row("admin-workflows", &["base", "operations", "policy", "wire"], Never(&[])),
    row(
        "apply-plan",
        &["admin-workflows", "base", "crypto", "files", "oidc", "operations", "policy"],
        Never(&["clap", "tokio", "tonic"]),
    ),
    row(
        "restore-plan",
        &["admin-workflows", "backup-format", "base", "crypto", "storage-targets"],
        Never(&["clap", "tonic"]),
    ),
    row(
        "commands",
        &[
            "storage-targets",
            "oidc",
            "audit",
            "aws",
            "backup-format",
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
            "apply-plan",
            "restore-plan",
            "ssh",
            "admin-workflows",
        ],
        Never(&[]),
    ),
    row(
        "console",
        &[
            "base",
            "ssh",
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
    row("kubernetes", &["client", "files", "outbound-tls"], Never(&[])),
    row(
        "front",
        &[
            "aws",
            "base",
            "operations",
            "files",
            "wire",
            "net",
            "client",
            "server-common",
            "transit",
        ],
        Never(&[]),
    ),
    row(
        "s3-gateway",
        &[
            "aws",
            "base",
            "client",
            "crypto",
            "server-common",
            "files",
            "cert-identity",
            "net",
            "operations",
            "policy",
            "outbound-tls",
            "storage-targets",
        ],
        Never(&[]),
    ),
    // server/
    row("storage", &["base", "store-proto", "state"], Never(&["tonic"])),
    row("raft", &["base", "store-proto", "state", "wire", "net", "storage"], Never(&[])),
    row(
        "node",
        &[
            "audit",
            "audit-export",
            "backup-format",
            "barrier",
            "base",
            "crypto",
            "files",
            "model",
            "net",
            "operations",
            "raft",
            "secmem",
            "server-common",
            "share-encryption",
            "state",
            "storage",
            "storage-targets",
            "store-proto",
            "traces",
            "unsealer",
            "wire",
        ],
        Never(&[]),
    ),
    row(
        "jobs",
        &[
            "audit",
            "audit-export",
            "backup-format",
            "barrier",
            "base",
            // Another region is another cluster, of which a node is a client.
            "client",
            "crypto",
            "files",
            "model",
            "net",
            "node",
            "operations",
            "raft",
            "share-encryption",
            "state",
            "storage",
            "storage-targets",
            "store-proto",
            "wire",
        ],
        Never(&[]),
    ),
    row(
        "diagnosis",
        &[
            "base", "files", "jobs", "model", "net", "node", "raft", "secmem", "state", "traces",
            "wire",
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
            "diagnosis",
            "files",
            "jobs",
            "kmip",
            "model",
            "net",
            "node",
            "oidc",
            "operations",
            "policy",
            "raft",
            "server-common",
            "state",
            "store-proto",
            "traces",
            "wire",
        ],
        Never(&[]),
    ),
    row(
        "adapters",
        &[
            "api",
            "aws",
            "base",
            "console",
            "crypto",
            "diagnosis",
            "files",
            "kmip",
            "model",
            "net",
            "node",
            "operations",
            "secmem",
            "server-common",
            "transit",
            "wire",
        ],
        Never(&[]),
    ),
    row(
        "server",
        &[
            "files",
            "adapters",
            "admin-workflows",
            "api",
            "aws",
            "base",
            "client",
            "commands",
            "console",
            "crypto",
            "diagnosis",
            "front",
            "jobs",
            "model",
            "net",
            "node",
            "outbound-tls",
            "raft",
            "s3-gateway",
            "secmem",
            "server-common",
            "traces",
            "wire",
        ],
        Never(&[]),
    ),
    // The two programs
    row("cli", &["commands", "secmem", "server"], Never(&[])),
    row("ctl", &["commands", "secmem"], Never(&[])),
    // testing/
    ImportRule { name: "testkit", ours: InternalImports::Any, external: Never(&[]) },
    row(
        "simulation",
        &["base", "crypto", "barrier", "audit", "store-proto", "state", "fuzz"],
        Never(PURE_NEVER),
    ),
    row("fuzz", &[], Only(&[])),
    row("compat-check", &[], Only(&["serde", "serde_json"])),
    row("xtask", &["compat-check"], Only(&["anyhow", "public-api", "serde_json"])),
    // Outside of `crates/`
    ImportRule { name: "benches", ours: InternalImports::Any, external: Never(&[]) },
    ImportRule { name: "jepsen", ours: InternalImports::Any, external: Never(&[]) },
    // `examples/rust` knows only the SDK of AWS.
    row("rust", &[], Never(&[])),
];

const fn row(
    name: &'static str,
    ours: &'static [&'static str],
    external: ExternalImports,
) -> ImportRule {
    ImportRule { name, ours: InternalImports::Only(ours), external }
}
