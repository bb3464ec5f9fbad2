//! The program `strongroom`. The crate `commands` has its command line, `server` its servers.

use std::process::ExitCode;

use strongroom_secmem::{WipingAllocator, harden_process};

/// Wipes what foreign code frees while it handles secrets.
#[global_allocator]
static ALLOCATOR: WipingAllocator<mimalloc::MiMalloc> = WipingAllocator(mimalloc::MiMalloc);

fn main() -> ExitCode {
    // Before any secret is read: shares and tokens pass through the other commands, too. The server
    // itself reports what the system refuses.
    harden_process();
    if let Some(code) = strongroom_server::run_if_pkcs11_helper() {
        return code;
    }
    strongroom_server::version::set_commit(env!("COMMIT"));
    let version = strongroom_server::version::describe().leak();
    strongroom_commands::main(version, strongroom_server::commands::run)
}
