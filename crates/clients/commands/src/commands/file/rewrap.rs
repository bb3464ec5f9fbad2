//! `strongroom file rewrap`: changes the keys under which an envelope's data key is wrapped.

use anyhow::{Context as _, bail};
use clap::Args;
use serde_json::json;
use strongroom_client::envelope::{Context, Decryption, Rewrap};

use super::{
    format::EncryptedFileFormat,
    streams::{FileOutputArgs, InputStream, OutputStream},
};
use crate::{
    bytes::InputArgs, commands::EXIT_SUCCESS, connect::CommandSession, context, files::FilePrivacy,
};

#[derive(Args)]
#[command(after_help = "\
The content is copied and verified. Its data key stays the same, so anyone who has that data key,
or an old copy of the file and access to an old key, can still read the result. To prevent this,
use `strongroom file re-encrypt`.

Examples:
  strongroom file rewrap --key-id alias/new --in orders.db.sre --out orders.db.sre --force
  strongroom file rewrap --add --key-id alias/escrow --in photos.tar.sre --out escrowed.sre")]
pub(crate) struct RewrapArgs {
    /// New key: key id, alias, or ARN. May be repeated: any one of the keys can decrypt the file
    #[arg(long, value_name = "KEY", required = true)]
    key_id: Vec<String>,
    /// Keep the file's current keys, too
    #[arg(long)]
    add: bool,
    /// Accept only a file that this key decrypts. May be repeated to accept any of several
    #[arg(long, value_name = "KEY")]
    source_key_id: Vec<String>,
    /// Pair that the encryption context must contain; the context is not changed. May be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = context::parse_key_value_pair)]
    context: Vec<(String, String)>,
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    target: FileOutputArgs,
}

/// Runs `strongroom file rewrap`: copies an envelope, with its data key wrapped under other keys.
pub(super) async fn run(args: RewrapArgs, session: CommandSession) -> anyhow::Result<u8> {
    let source = Decryption::new().with_context(Context::new(context::to_map(&args.context)?)?);
    let source = args.source_key_id.iter().fold(source, Decryption::with_key_id);
    let (first, others) = args.key_id.split_first().context("no key is given")?;
    let rewrap = Rewrap::new(first).with_present_keys(args.add).with_source(source);
    let rewrap = others.iter().fold(rewrap, Rewrap::with_key_id);
    let work = async |reader: InputStream, mut writer: OutputStream| {
        let (EncryptedFileFormat::Strongroom, mut reader) =
            EncryptedFileFormat::detect(reader).await?
        else {
            bail!(
                "a message of the AWS Encryption SDK can't be rewrapped: use `strongroom file \
                 re-encrypt`"
            );
        };
        Ok(rewrap.run(&session.client, &mut reader, &mut writer).await?)
    };
    let labels = ("rewrapping", "envelope");
    let rewrapped = args
        .target
        .write_from_input(FilePrivacy::Usual, &args.input, session.output, labels, work)
        .await?;
    let result = json!({
        "source_key_id": rewrapped.source_key_id,
        "key_ids": rewrapped.key_ids,
        "envelope_bytes": rewrapped.envelope_bytes,
    });
    args.target.print_json_result(&session, &result)?;
    Ok(EXIT_SUCCESS)
}
