//! Only Strongroom's own workspace needs this file. A copy of the example can leave it out.

/// Compiled again when another checkout is built in the same build directory (`.cargo/config.toml`).
const _: Option<&str> = option_env!("STRONGROOM_CHECKOUT");

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
}
