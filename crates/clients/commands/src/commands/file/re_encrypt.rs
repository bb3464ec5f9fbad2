//! `strongroom file re-encrypt`: decrypts a file, and encrypts it under a new data key.
//!
//! The encryption sees the end of its input only after the decryption has verified the whole file.
//! So a failed decryption never leads to a valid encryption of a part, as it does in a shell's pipe.

use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;
use strongroom_admin_workflows::denials::PUBLIC_KEY_PAIR;
use strongroom_client::{
    envelope::{self, Context},
    esdk,
};
use tokio::io::AsyncWriteExt as _;

use super::{
    decrypt::{FileDecryption, MessageArgs},
    encrypt::{CHUNK_BYTES, EncryptedFileView, FileEncryption},
    format::EncryptedFileFormat,
    streams::{self, FileOutputArgs, InputStream, OutputStream},
};
use crate::{
    bytes::InputArgs, commands::EXIT_SUCCESS, connect::CommandSession, context, files::FilePrivacy,
};

/// How much of a file is read ahead for its header. A header with 100 keys has about 30 KiB.
const HEADER_BYTES_MAX: usize = 1024 * 1024;

#[derive(Args)]
#[command(after_help = "\
Use this after a data key or key material has leaked. The result has the format and the encryption
context of the input, and is signed if the input is. Only the keys of --key-id can decrypt it. No
plaintext is written to disk, and the --out file appears only after the whole input was verified.
So --out can be the input, with --force.

Example:
  strongroom file re-encrypt --key-id orders --in orders.db.sre --out orders.db.sre --force")]
pub(crate) struct ReEncryptArgs {
    /// New key: key id, alias, or ARN. May be repeated: any one of the keys can decrypt the file
    #[arg(long, value_name = "KEY", required = true)]
    key_id: Vec<String>,
    /// Accept only a file that this key decrypts. May be repeated to accept any of several
    #[arg(long, value_name = "KEY")]
    source_key_id: Vec<String>,
    /// Pair that the encryption context must contain. If a message of the AWS Encryption SDK does
    /// not store it, the result does. May be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = context::parse_key_value_pair)]
    context: Vec<(String, String)>,
    #[command(flatten)]
    messages: MessageArgs,
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    target: FileOutputArgs,
}

/// The JSON output of `strongroom file re-encrypt`.
#[derive(Serialize)]
struct ReEncryptedFileView {
    /// The key that unwrapped the input's data key.
    source_key_id: String,
    #[serde(flatten)]
    result: EncryptedFileView,
}

/// Runs `strongroom file re-encrypt`.
pub(super) async fn run(args: ReEncryptArgs, session: CommandSession) -> anyhow::Result<u8> {
    let expected = context::to_map(&args.context)?;
    let decryption = FileDecryption {
        key_ids: &args.source_key_id,
        context: Context::new(expected.clone())?,
        messages: &args.messages,
    };
    let work = async |reader: InputStream, mut writer: OutputStream| {
        let (format, reader) = EncryptedFileFormat::detect(reader).await?;
        let (header, mut reader) = streams::peek(reader, HEADER_BYTES_MAX).await?;
        let encryption = encryption_like(format, &header, &args.key_id, expected).await?;

        let (mut plaintext_tx, mut plaintext_rx) = tokio::io::duplex(CHUNK_BYTES);
        let decrypt = async {
            let source =
                decryption.run(&session.client, format, &mut reader, &mut plaintext_tx).await?;
            // The stream is only borrowed here, so an error above does not end it.
            plaintext_tx.shutdown().await?;
            anyhow::Ok(source.key_id)
        };
        let encrypt = encryption.run(&session.client, &mut plaintext_rx, &mut writer);
        let (source_key_id, result) = tokio::try_join!(decrypt, encrypt)?;
        Ok(ReEncryptedFileView { source_key_id, result })
    };
    let labels = ("re-encrypting", "envelope");
    let result = args
        .target
        .write_from_input(FilePrivacy::Usual, &args.input, session.output, labels, work)
        .await?;
    args.target.print_json_result(&session, &result)?;
    Ok(EXIT_SUCCESS)
}

/// Returns an encryption under `key_ids` with the context and the kind of signature that `header`
/// has. The header is not authenticated yet, but the decryption fails if it was changed.
async fn encryption_like<'a>(
    format: EncryptedFileFormat,
    mut header: &[u8],
    key_ids: &'a [String],
    mut pairs: BTreeMap<String, String>,
) -> anyhow::Result<FileEncryption<'a>> {
    let (stored, is_signed) = match format {
        EncryptedFileFormat::Strongroom => {
            (envelope::Description::read(&mut header).await?.context, false)
        }
        EncryptedFileFormat::AwsEsdk => {
            let message = esdk::Description::read(&mut header).await?;
            (message.context, message.suite.is_signed())
        }
    };
    pairs.extend(stored.pairs().iter().cloned());
    if is_signed {
        pairs.remove(PUBLIC_KEY_PAIR);
    }
    Ok(FileEncryption { key_ids, context: Context::new(pairs)?, format, is_signed })
}
