//! Compiles `proto/strongroom/store/v1` without `protoc`.

use std::{
    env,
    error::Error,
    fs, io,
    path::{Path, PathBuf},
};

/// Messages that contain names, addresses, keys or an encryption context in plaintext. The crate
/// writes their `Debug` itself, so that none of it is printed.
const REDACTED: &[&str] = &[
    "strongroom.store.v1.AliasRow",
    "strongroom.store.v1.AuditBody",
    "strongroom.store.v1.AuditFeedRow",
    "strongroom.store.v1.AuditSettingsRow",
    "strongroom.store.v1.BackupRunsRow",
    "strongroom.store.v1.BackupScheduleRow",
    "strongroom.store.v1.CertificateAuthorityRow",
    "strongroom.store.v1.ContextPair",
    "strongroom.store.v1.DeletedKeyNotesRow",
    "strongroom.store.v1.GranteeRow",
    "strongroom.store.v1.GroupRow",
    "strongroom.store.v1.KeyAliasesRow",
    "strongroom.store.v1.KeyPolicyRow",
    "strongroom.store.v1.KeyRow",
    "strongroom.store.v1.KeyTagsRow",
    "strongroom.store.v1.PolicyRow",
    "strongroom.store.v1.PrincipalRow",
    "strongroom.store.v1.RolesRow",
    "strongroom.store.v1.ServiceKey",
    "strongroom.store.v1.StoredGrant",
    "strongroom.store.v1.Tag",
];

/// Compiled again when another checkout is built in the same build directory (`.cargo/config.toml`).
const _: Option<&str> = option_env!("STRONGROOM_CHECKOUT");

fn main() -> Result<(), Box<dyn Error>> {
    let root = Path::new(&env::var("CARGO_MANIFEST_DIR")?).join("../../../proto");
    let package = root.join("strongroom/store/v1");
    println!("cargo::rerun-if-changed={}", package.display());
    println!("cargo::rerun-if-changed=build.rs");

    let mut compiler = protox::Compiler::new([&root])?;
    compiler.include_source_info(true).include_imports(true).open_files(protos(&package)?)?;
    prost_build::Config::new()
        // In a fixed order: stored bytes are the same everywhere.
        .btree_map(["."])
        .skip_debug(REDACTED)
        .type_attribute(".strongroom.store.v1.BackupFindings", "#[derive(Eq)]")
        .compile_fds(compiler.file_descriptor_set())?;
    Ok(())
}

/// The `.proto` files of a directory in a fixed order.
fn protos(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = fs::read_dir(directory)?
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "proto"));
    paths.sort();
    Ok(paths)
}
