//! Location of the program under test.

use std::{
    env,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail};

/// The environment variable that overrides the path of the program.
const BINARY_PATH_VARIABLE: &str = "STRONGROOM_BIN";

/// Finds the `strongroom` program that belongs to the running test or demo.
///
/// This is `STRONGROOM_BIN` if it is set. Otherwise it is the program beside the running
/// executable, one or two folders up, or in the checkout's `target/debug`.
///
/// # Errors
///
/// Fails if there is none. The message says how to build it.
pub fn server_binary() -> anyhow::Result<PathBuf> {
    if let Some(path) = env::var_os(BINARY_PATH_VARIABLE) {
        let path = PathBuf::from(path);
        if path.is_file() {
            return Ok(path);
        }
        bail!("{BINARY_PATH_VARIABLE} is set to {}, which is not a file", path.display());
    }
    let own = env::current_exe().context("the running executable has no path")?;
    let beside = own.ancestors().skip(1).take(3).map(|folder| folder.join("strongroom"));
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../target/debug/strongroom");
    beside.chain([checkout]).find(|path| path.is_file()).with_context(|| {
        format!(
            "the program `strongroom` is not built: run `cargo build --workspace`, \
             or set {BINARY_PATH_VARIABLE} to it"
        )
    })
}
