//! `strongroom file`: envelope encryption of files and pipes.
//!
//! An output file is written under a temporary name in the same directory, and then renamed, so
//! under its final name it is either complete or absent. No decrypted data is therefore visible
//! before all of it is authenticated. Output to standard output, pipes and devices can't be taken
//! back, so there only the exit code shows whether it was complete.
//!
//! The file is durable when the command succeeds, because the next command may delete the input.
//! Even with `--no-sync`, an existing file is replaced only once the new one is durable.
//!
//! An interrupted command can't be resumed. Resuming an encryption would need the data key on disk,
//! and would encrypt half-written chunks twice under one nonce if the input had changed. Resuming a
//! decryption would have to trust the earlier output. Both start again from the beginning, and run
//! as fast as the disk.

mod decrypt;
mod direct;
mod encrypt;
mod format;
mod inspect;
mod re_encrypt;
mod rewrap;
mod streams;

use clap::Subcommand;

use crate::{
    connect::{with_session, without_session},
    environment::Environment,
    global_args::GlobalArgs,
    output::Output,
};

#[derive(Subcommand)]
pub(crate) enum FileCommand {
    /// Encrypt a file or a stream of any size
    Encrypt(encrypt::EncryptArgs),
    /// Decrypt the output of `file encrypt` or of the AWS Encryption SDK
    Decrypt(decrypt::DecryptArgs),
    /// Show an encrypted file's format, keys and encryption context; works offline
    Inspect(inspect::InspectArgs),
    /// Replace or add the keys of an encrypted file, without re-encrypting its content
    Rewrap(rewrap::RewrapArgs),
    /// Encrypt the content of an encrypted file again, under a new data key
    ReEncrypt(re_encrypt::ReEncryptArgs),
}

/// Runs a subcommand of `strongroom file`, which does envelope encryption of files and pipes.
pub(crate) fn run(
    command: FileCommand,
    global: &GlobalArgs,
    environment: &Environment,
    local: Output,
) -> anyhow::Result<u8> {
    match command {
        FileCommand::Encrypt(args) => {
            with_session(global, environment, |session| encrypt::run(args, session))
        }
        FileCommand::Decrypt(args) => {
            with_session(global, environment, |session| decrypt::run(args, session))
        }
        FileCommand::Rewrap(args) => {
            with_session(global, environment, |session| rewrap::run(args, session))
        }
        FileCommand::ReEncrypt(args) => {
            with_session(global, environment, |session| re_encrypt::run(args, session))
        }
        FileCommand::Inspect(args) => without_session(inspect::run(args, local)),
    }
}
