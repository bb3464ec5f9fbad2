//! `strongroom file decrypt`: decrypts a file or a pipe locally, after the cluster has unwrapped its
//! data key.

use std::collections::BTreeMap;

use anyhow::bail;
use clap::Args;
use serde::Serialize;
use strongroom_client::{
    Client,
    envelope::{self, Context, EnvelopeError},
    esdk,
};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{
    format::{self, EncryptedFileFormat},
    streams::{FileOutputArgs, InputStream, OutputStream},
};
use crate::{
    bytes::InputArgs, commands::EXIT_SUCCESS, connect::CommandSession, context, files::FilePrivacy,
    mistakes,
};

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
  strongroom file decrypt --key-id KEY < photos.tar.sre | tar xk")]
pub(crate) struct DecryptArgs {
    /// Accept only a file that this key decrypts: key id, alias, or ARN. May be repeated to accept
    /// any of several
    #[arg(long, value_name = "KEY")]
    key_id: Vec<String>,
    /// Pair that the encryption context must contain. May be repeated: all are required
    #[arg(long, value_name = "KEY=VALUE", value_parser = context::parse_key_value_pair)]
    context: Vec<(String, String)>,
    #[command(flatten)]
    messages: MessageArgs,
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    target: FileOutputArgs,
}

/// Which messages of the AWS Encryption SDK are accepted.
#[derive(Args)]
pub(super) struct MessageArgs {
    /// AWS Encryption SDK: accept messages without key commitment, as written by SDK versions 1.x
    #[arg(long)]
    allow_uncommitted: bool,
    /// AWS Encryption SDK: largest frame, or unframed body, to hold in memory
    #[arg(long, value_name = "BYTES", default_value_t = esdk::FRAME_BYTES_MAX)]
    max_frame_bytes: usize,
}

/// Runs `strongroom file decrypt`.
pub(super) async fn run(args: DecryptArgs, session: CommandSession) -> anyhow::Result<u8> {
    let decryption = FileDecryption {
        key_ids: &args.key_id,
        context: Context::new(context::to_map(&args.context)?)?,
        messages: &args.messages,
    };
    let work = async |reader: InputStream, mut writer: OutputStream| {
        let (format, mut reader) = EncryptedFileFormat::detect(reader).await?;
        decryption.run(&session.client, format, &mut reader, &mut writer).await
    };
    let labels = ("decrypting", "envelope");
    let result = args
        .target
        .write_from_input(FilePrivacy::Owner, &args.input, session.output, labels, work)
        .await?;
    args.target.print_json_result(&session, &result)?;
    Ok(EXIT_SUCCESS)
}

/// The requirements that a file must meet to be decrypted.
pub(super) struct FileDecryption<'a> {
    /// The keys under which a file is accepted. If there are none, any key is.
    pub(super) key_ids: &'a [String],
    /// The pairs that the file's encryption context must contain.
    pub(super) context: Context,
    pub(super) messages: &'a MessageArgs,
}

/// The JSON output of `strongroom file decrypt`.
#[derive(Serialize)]
pub(super) struct DecryptedFileView {
    /// The detected format: a Strongroom envelope, or an AWS Encryption SDK message.
    format: EncryptedFileFormat,
    /// The key that unwrapped the file's data key.
    pub(super) key_id: String,
    encryption_context: BTreeMap<String, String>,
    plaintext_bytes: u64,
}

impl FileDecryption<'_> {
    /// Decrypts everything from `reader`, and flushes `writer`. After an error, what was written is
    /// incomplete.
    pub(super) async fn run(
        self,
        client: &Client,
        format: EncryptedFileFormat,
        reader: &mut (dyn AsyncRead + Unpin),
        writer: &mut (dyn AsyncWrite + Unpin),
    ) -> anyhow::Result<DecryptedFileView> {
        let key_ids = self.key_ids.iter();
        let (key_id, context, plaintext_bytes) = match format {
            EncryptedFileFormat::Strongroom => {
                let decryption = envelope::Decryption::new().with_context(self.context);
                let decryption = key_ids.fold(decryption, envelope::Decryption::with_key_id);
                let done = match decryption.run(client, reader, writer).await {
                    Err(EnvelopeError::UnexpectedContext) => {
                        bail!(mistakes::OTHER_ENVELOPE_CONTEXT)
                    }
                    done => done?,
                };
                (done.key_id, done.context, done.plaintext_bytes)
            }
            EncryptedFileFormat::AwsEsdk => {
                let decryption = esdk::Decryption::new()
                    .with_context(self.context)
                    .with_dangerous_uncommitted_suites(self.messages.allow_uncommitted)
                    .with_frame_bytes_max(self.messages.max_frame_bytes);
                let decryption = key_ids.fold(decryption, esdk::Decryption::with_key_id);
                let done = decryption.run(client, reader, writer).await;
                let done = done.map_err(format::to_user_error)?;
                (done.key_id, done.context, done.plaintext_bytes)
            }
        };
        let encryption_context = context.pairs().iter().cloned().collect();
        Ok(DecryptedFileView { format, key_id, encryption_context, plaintext_bytes })
    }
}
