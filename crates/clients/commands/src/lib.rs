//! The `strongroom` command line: all commands for operators, administrators and scripts. It
//! imports no server, and so builds without RocksDB.
//!
//! This crate decides how requests are entered and results are shown, and the service decides what
//! they mean. Results go to standard output, and everything else to standard error. No secret is
//! ever read from the command line, where every user of the machine could see it: secrets come from
//! files, the environment, standard input or a prompt without echo.
//!
//! Exit codes: 0 for success; 1 for a refusal, a failure or wrong usage; 2 only from `status`, if a
//! node is not unsealed. `server` and `front` have their own, listed in their help.

#![allow(clippy::disallowed_methods, reason = "a command line: it reads clocks and draws ids")]

// This module comes first, so that all others can use its macros.
#[macro_use]
mod stdio;

mod abstract_socket;
pub mod args;
mod boot;
mod bytes;
pub mod commands;
mod completion;
pub mod connect;
mod context;
mod dispatch;
mod durations;
mod empty_values;
pub mod environment;
mod event_pages;
mod expiry;
mod failure;
pub mod files;
pub mod global_args;
mod help;
#[cfg(test)]
mod interface;
mod key_socket;
mod mistakes;
mod names;
pub mod output;
mod profile;
pub mod progress;
mod public_key;
#[cfg(test)]
mod reference;
mod removal;
mod result_files;
pub mod settings;
mod shares;
mod sign_in;
mod synonyms;
pub mod times;
mod tips;
mod views;
mod workflows;

use std::process::ExitCode;

use crate::{
    args::Cli, commands::ServerCommandRunner, environment::Environment, failure::CommandFailure,
};

/// Parses the process's arguments, runs the command, and returns its exit code. `--version` prints
/// `version`.
pub fn main(version: &'static str, run_server: ServerCommandRunner) -> ExitCode {
    if let Some(code) = completion::complete_if_requested() {
        return code;
    }
    let environment = Environment::from_process();
    let (cli, command) = match Cli::parse_process_arguments(version, &environment) {
        Ok(read) => read,
        Err(error) => return report_usage_error(error),
    };
    let format = settings::format_before_profile(&cli.global, &environment);
    let dispatcher = dispatch::Dispatcher { version, environment: &environment, run_server };
    match dispatcher.run(cli) {
        Ok(code) => ExitCode::from(code),
        Err(error) => CommandFailure::from(error).with_argument_names(&command).report(format),
    }
}

/// Prints the help, the version, or what is wrong with the arguments. Wrong usage exits with 1
/// instead of clap's 2, because 2 has another meaning for `status`.
fn report_usage_error(mut error: clap::Error) -> ExitCode {
    let suggestion = tips::improve_usage_error(&mut error);
    // If the terminal is gone, the message can't be shown.
    let _ = error.print();
    if let Some(suggestion) = suggestion {
        eprintln!("next: {suggestion}");
    }
    if error.use_stderr() { ExitCode::from(1) } else { ExitCode::SUCCESS }
}
