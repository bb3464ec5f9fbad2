//! `strongroom file`: envelope encryption of files and pipes.
//!
//! An output file is written under a temporary name in the same directory, and then renamed, so
//! under its final name it is either complete or absent. No decrypted data is therefore visible
//! before all of it is authenticated. Output to standard output, pipes and devices can't be taken
//! back, so there only the exit code shows whether it was complete.
//!
//! Like `cp`, the command does not sync to disk unless asked to, because that takes longer than
//! everything else. An existing file is replaced only once the new one is durable.
//!
//! An interrupted command can't be resumed. Resuming an encryption would need the data key on disk,
//! and would encrypt half-written chunks twice under one nonce if the input had changed. Resuming a
//! decryption would have to trust the earlier output. Both start again from the beginning, and run
//! as fast as the disk.

mod format;
mod inspect;
mod rewrap;
mod streams;

use std::collections::BTreeMap;

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use serde::Serialize;
use strongroom_client::{
    envelope::{Context, Decryption, Encrypted, Encryption, EnvelopeError},
    esdk,
};

use self::{
    format::EncryptedFileFormat,
    streams::{FileOutputArgs, InputStream, OutputStream},
};
use crate::{
    bytes::InputArgs,
    commands::EXIT_SUCCESS,
    connect::{CommandSession, with_session, without_session},
    context,
    environment::Environment,
    files::FilePrivacy,
    global_args::GlobalArgs,
    output::Output,
};

/// The chunk size of new envelopes. Each chunk is passed between threads to be read, encrypted and
/// written, so fewer and larger chunks are faster.
const CHUNK_BYTES: usize = 512 * 1024;

#[derive(Subcommand)]
pub(crate) enum FileCommand {
    /// Encrypt a file or a stream of any size
    Encrypt(EncryptArgs),
    /// Decrypt the output of `file encrypt` or of the AWS Encryption SDK
    Decrypt(DecryptArgs),
    /// Show an encrypted file's format, keys and encryption context; works offline
    Inspect(inspect::InspectArgs),
    /// Replace or add the keys of an encrypted file, without re-encrypting its content
    Rewrap(rewrap::RewrapArgs),
}

#[derive(Args)]
#[command(after_help = "\
The data is encrypted on this machine, under a data key that the cluster creates and wraps. This
takes one request for each --key-id, whatever the file's size. Anyone who has the encrypted file
can read its key ids and its encryption context. An interrupted encryption leaves no file: start
it again.

Examples:
  strongroom file encrypt --key-id KEY --context table=orders --in orders.db --out orders.db.sre
  tar c photos | strongroom file encrypt --key-id KEY > photos.tar.sre")]
pub(crate) struct EncryptArgs {
    /// Key id, alias, or ARN. May be repeated: any one of the keys can decrypt the file
    #[arg(long, value_name = "KEY", required = true)]
    key_id: Vec<String>,
    /// Encryption context: authenticated, but not secret. May be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = context::parse_key_value_pair)]
    context: Vec<(String, String)>,
    /// Format of the encrypted file
    #[arg(long, value_name = "FORMAT", default_value = "strongroom")]
    format: EncryptedFileFormat,
    /// With aws-esdk: don't sign the file. This is faster, but anyone who can decrypt the file can
    /// also change it
    #[arg(long)]
    unsigned: bool,
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    target: FileOutputArgs,
}

#[derive(Args)]
#[command(after_help = "\
The format is detected automatically. The --out file has mode 0600, and appears only after the
whole input was verified. Standard output is written while the input is read. Every byte written
is verified, but only exit code 0 means that the output is complete and that a signed message's
signature is valid: use `set -o pipefail` in scripts.

Without --key-id and --context, the command accepts any file that your token can decrypt, no
matter who created it.

Examples:
  strongroom file decrypt --in orders.db.sre --out orders.db --context table=orders
  strongroom file decrypt --key-id KEY < photos.tar.sre | tar x")]
pub(crate) struct DecryptArgs {
    /// Accept only a file that this key decrypts: key id, alias, or ARN. May be repeated to accept
    /// any of several
    #[arg(long, value_name = "KEY")]
    key_id: Vec<String>,
    /// Pair that the encryption context must contain. May be repeated: all are required
    #[arg(long, value_name = "KEY=VALUE", value_parser = context::parse_key_value_pair)]
    context: Vec<(String, String)>,
    /// AWS Encryption SDK: accept messages without key commitment, as written by SDK versions 1.x
    #[arg(long)]
    allow_uncommitted: bool,
    /// AWS Encryption SDK: largest frame, or unframed body, to hold in memory
    #[arg(long, value_name = "BYTES", default_value_t = esdk::FRAME_BYTES_MAX)]
    max_frame_bytes: usize,
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    target: FileOutputArgs,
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
            with_session(global, environment, |it| encrypt_file(args, it))
        }
        FileCommand::Decrypt(args) => {
            with_session(global, environment, |it| decrypt_file(args, it))
        }
        FileCommand::Rewrap(args) => with_session(global, environment, |it| rewrap::run(args, it)),
        FileCommand::Inspect(args) => without_session(inspect::run(args, local)),
    }
}

/// Encrypts a file or pipe locally under a new data key, as a Strongroom envelope or an AWS
/// Encryption SDK message.
async fn encrypt_file(args: EncryptArgs, session: CommandSession) -> anyhow::Result<u8> {
    /// The JSON output of `strongroom file encrypt`.
    #[derive(Serialize)]
    struct EncryptedFileView {
        /// The keys under which the file's data key is wrapped.
        key_ids: Vec<String>,
        plaintext_bytes: u64,
        envelope_bytes: u64,
    }
    if args.unsigned && args.format != EncryptedFileFormat::AwsEsdk {
        bail!("--unsigned needs --format aws-esdk: Strongroom's own envelopes have no signature");
    }
    let (first, others) = args.key_id.split_first().context("no key is given")?;
    let context = Context::new(context::to_map(&args.context)?)?;
    let work = async |mut reader: InputStream, mut writer: OutputStream| match args.format {
        EncryptedFileFormat::Strongroom => {
            let encryption = others.iter().fold(Encryption::new(first), Encryption::with_key_id);
            let encryption = encryption.with_context(context).with_chunk_bytes(CHUNK_BYTES);
            let Encrypted { key_ids, plaintext_bytes, envelope_bytes, .. } =
                encryption.run(&session.client, &mut reader, &mut writer).await?;
            Ok(EncryptedFileView { key_ids, plaintext_bytes, envelope_bytes })
        }
        EncryptedFileFormat::AwsEsdk => {
            let encryption = esdk::Encryption::new(first).with_signature(!args.unsigned);
            let encryption =
                others.iter().fold(encryption, esdk::Encryption::with_key_id).with_context(context);
            let esdk::Encrypted { key_ids, plaintext_bytes, message_bytes, .. } =
                encryption.run(&session.client, &mut reader, &mut writer).await?;
            Ok(EncryptedFileView { key_ids, plaintext_bytes, envelope_bytes: message_bytes })
        }
    };
    let labels = ("encrypting", "plaintext");
    let result = args
        .target
        .write_from_input(FilePrivacy::Usual, &args.input, session.output, labels, work)
        .await?;
    args.target.print_json_result(&session, &result)?;
    Ok(EXIT_SUCCESS)
}

/// Decrypts a Strongroom envelope or an AWS Encryption SDK message locally, after the cluster has
/// unwrapped its data key.
async fn decrypt_file(args: DecryptArgs, session: CommandSession) -> anyhow::Result<u8> {
    /// The JSON output of `strongroom file decrypt`.
    #[derive(Serialize)]
    struct DecryptedFileView {
        /// The detected format: a Strongroom envelope, or an AWS Encryption SDK message.
        format: EncryptedFileFormat,
        /// The key that unwrapped the file's data key.
        key_id: String,
        encryption_context: BTreeMap<String, String>,
        plaintext_bytes: u64,
    }
    let expected = Context::new(context::to_map(&args.context)?)?;
    let work = async |reader: InputStream, mut writer: OutputStream| {
        let (format, mut reader) = EncryptedFileFormat::detect(reader).await?;
        let (key_id, context, plaintext_bytes) = match format {
            EncryptedFileFormat::Strongroom => {
                let decryption = Decryption::new().with_context(expected);
                let decryption = args.key_id.iter().fold(decryption, Decryption::with_key_id);
                let done = match decryption.run(&session.client, &mut reader, &mut writer).await {
                    Err(EnvelopeError::UnexpectedContext) => {
                        bail!(crate::mistakes::OTHER_ENVELOPE_CONTEXT)
                    }
                    done => done?,
                };
                (done.key_id, done.context, done.plaintext_bytes)
            }
            EncryptedFileFormat::AwsEsdk => {
                let decryption = esdk::Decryption::new()
                    .with_context(expected)
                    .with_dangerous_uncommitted_suites(args.allow_uncommitted)
                    .with_frame_bytes_max(args.max_frame_bytes);
                let decryption = args.key_id.iter().fold(decryption, esdk::Decryption::with_key_id);
                let done = decryption.run(&session.client, &mut reader, &mut writer).await;
                let done = done.map_err(format::to_user_error)?;
                (done.key_id, done.context, done.plaintext_bytes)
            }
        };
        let encryption_context = context.pairs().iter().cloned().collect();
        Ok(DecryptedFileView { format, key_id, encryption_context, plaintext_bytes })
    };
    let labels = ("decrypting", "envelope");
    let result = args
        .target
        .write_from_input(FilePrivacy::Owner, &args.input, session.output, labels, work)
        .await?;
    args.target.print_json_result(&session, &result)?;
    Ok(EXIT_SUCCESS)
}
