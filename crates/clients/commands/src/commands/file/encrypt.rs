//! `strongroom file encrypt`: encrypts a file or a pipe locally, under a new data key.

use std::io;

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use serde::Serialize;
use strongroom_client::{
    Client,
    envelope::{self, Context},
    esdk,
};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{
    format::EncryptedFileFormat,
    streams::{self, FileOutputArgs, InputStream, OutputStream},
};
use crate::{
    bytes::InputArgs,
    commands::EXIT_SUCCESS,
    connect::CommandSession,
    context,
    files::{self, FilePrivacy},
};

/// The chunk size of new envelopes. Each chunk is passed to another thread to be
/// encrypted, so fewer and larger chunks are faster.
pub(super) const CHUNK_BYTES: usize = 512 * 1024;

#[derive(Args)]
#[command(after_help = "\
The data is encrypted on this machine, under a data key that the cluster creates and wraps. This
takes one request for each --key-id, whatever the file's size. Anyone who has the encrypted file
can read its key ids and its encryption context. An interrupted encryption leaves no file: start
it again.

An empty pipe is refused, because it usually means that the program before has failed. To accept
one, give --in /dev/stdin.

Examples:
  strongroom file encrypt --key-id KEY --context table=orders --in orders.db --out orders.db.sre
  tar c photos | strongroom file encrypt --key-id KEY --out photos.tar.sre")]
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

/// Runs `strongroom file encrypt`.
pub(super) async fn run(args: EncryptArgs, session: CommandSession) -> anyhow::Result<u8> {
    if args.unsigned && args.format != EncryptedFileFormat::AwsEsdk {
        bail!("--unsigned needs --format aws-esdk: Strongroom's own envelopes have no signature");
    }
    let encryption = FileEncryption {
        key_ids: &args.key_id,
        context: Context::new(context::to_map(&args.context)?)?,
        format: args.format,
        is_signed: !args.unsigned,
    };
    let reads_pipe = args.input.file().is_none() && files::as_ordinary_file(io::stdin()).is_none();
    let work = async |reader: InputStream, mut writer: OutputStream| {
        let (beginning, mut reader) = streams::peek(reader, 1).await?;
        ensure!(
            !(reads_pipe && beginning.is_empty()),
            "standard input is empty, so the program before this one may have failed. To encrypt \
             it anyway, give --in /dev/stdin"
        );
        encryption.run(&session.client, &mut reader, &mut writer).await
    };
    let labels = ("encrypting", "plaintext");
    let result = args
        .target
        .write_from_input(FilePrivacy::Usual, &args.input, session.output, labels, work)
        .await?;
    args.target.print_json_result(&session, &result)?;
    Ok(EXIT_SUCCESS)
}

/// The keys, context and format with which a file is encrypted.
pub(super) struct FileEncryption<'a> {
    pub(super) key_ids: &'a [String],
    pub(super) context: Context,
    pub(super) format: EncryptedFileFormat,
    /// Whether a message of the AWS Encryption SDK gets a signature. An envelope never has one.
    pub(super) is_signed: bool,
}

/// The JSON output of `strongroom file encrypt`.
#[derive(Serialize)]
pub(super) struct EncryptedFileView {
    /// The keys under which the file's data key is wrapped.
    key_ids: Vec<String>,
    plaintext_bytes: u64,
    envelope_bytes: u64,
}

impl FileEncryption<'_> {
    /// Encrypts everything from `reader` under a new data key, and flushes `writer`.
    pub(super) async fn run(
        self,
        client: &Client,
        reader: &mut (dyn AsyncRead + Unpin),
        writer: &mut (dyn AsyncWrite + Unpin),
    ) -> anyhow::Result<EncryptedFileView> {
        let (first, others) = self.key_ids.split_first().context("no key is given")?;
        match self.format {
            EncryptedFileFormat::Strongroom => {
                let encryption = envelope::Encryption::new(first)
                    .with_context(self.context)
                    .with_chunk_bytes(CHUNK_BYTES);
                let encryption = others.iter().fold(encryption, envelope::Encryption::with_key_id);
                let envelope::Encrypted { key_ids, plaintext_bytes, envelope_bytes, .. } =
                    encryption.run(client, reader, writer).await?;
                Ok(EncryptedFileView { key_ids, plaintext_bytes, envelope_bytes })
            }
            EncryptedFileFormat::AwsEsdk => {
                let encryption = esdk::Encryption::new(first)
                    .with_context(self.context)
                    .with_signature(self.is_signed);
                let encryption = others.iter().fold(encryption, esdk::Encryption::with_key_id);
                let esdk::Encrypted { key_ids, plaintext_bytes, message_bytes, .. } =
                    encryption.run(client, reader, writer).await?;
                Ok(EncryptedFileView { key_ids, plaintext_bytes, envelope_bytes: message_bytes })
            }
        }
    }
}
