//! The program `strongroomctl`: the commands of `strongroom` that need no server. It builds without
//! RocksDB, also for macOS.

#![allow(clippy::print_stderr, reason = "a warning of a command line")]

use std::{
    alloc::System,
    io::{IsTerminal as _, Write as _, stderr},
    process::ExitCode,
};

use strongroom_commands::commands::ServerCommand;
use strongroom_secmem::{WipingAllocator, harden_process};

/// Wipes what foreign code frees while it handles secrets.
#[global_allocator]
static ALLOCATOR: WipingAllocator<System> = WipingAllocator(System);

fn main() -> ExitCode {
    // Before any secret is read.
    let missing: Vec<_> = harden_process().refusals().map(|(measure, _)| measure).collect();
    let mut version =
        format!("{} (commit {}, without servers)", env!("CARGO_PKG_VERSION"), env!("COMMIT"));
    if !missing.is_empty() {
        let note = format!("not available on this system: {}", missing.join(", "));
        version = format!("{version}\n{note}");
        // Programs read standard error as one JSON document.
        if stderr().is_terminal() {
            eprintln!("note: {note}");
        }
    }
    strongroom_commands::main(version.leak(), |command, _, _, _| {
        let what = match command {
            ServerCommand::OpenBackup(..) => "trying shares on a backup",
            ServerCommand::CheckNode(_) => {
                // A closed pipe must not end the command.
                let _ = writeln!(
                    stderr(),
                    "note: this program can't check --set. A node checks its settings when it starts"
                );
                return Ok(0);
            }
            _ => "this command",
        };
        anyhow::bail!("{what} needs the whole program: run `strongroom` on Linux")
    })
}
