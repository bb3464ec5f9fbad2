//! `strongroom derive-shared-secret`, `encapsulate` and `decapsulate`: key agreement with ECDH and
//! ML-KEM.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::Args;
use data_encoding::BASE64;
use serde::Serialize;
use strongroom_client::{
    limits,
    proto::{
        DecapsulateRequest, DeriveSharedSecretRequest, EncapsulateRequest, EncapsulationAlgorithm,
        KeyAgreementAlgorithm,
    },
};
use zeroize::Zeroizing;

use crate::{
    bytes::{BinaryOutput, InputArgs, OutputArgs, read_from},
    commands::{EXIT_SUCCESS, dry_run::DryRunArgs},
    connect::CommandSession,
    files::FilePrivacy,
    output::Output,
    public_key,
    result_files::ResultFiles,
    views::Base64,
};

/// The JSON output of `strongroom derive-shared-secret` and `decapsulate`.
#[derive(Serialize)]
struct SharedSecretView<'a> {
    shared_secret: Base64<'a>,
    /// The ECDH or ML-KEM key that produced the shared secret.
    key_id: &'a str,
}

#[derive(Args)]
#[command(after_help = "\
Don't use the secret directly as a key: derive keys from it.

Example:
  strongroom derive-shared-secret --key-id KEY --public-key theirs.pem --out shared.bin")]
pub(crate) struct DeriveArgs {
    /// Key id, alias, or ARN of a key with the usage KEY_AGREEMENT
    #[arg(long, value_name = "KEY")]
    key_id: String,
    /// File with the other party's public key, PEM or DER
    #[arg(long, value_name = "FILE")]
    public_key: PathBuf,
    #[command(flatten)]
    sink: OutputArgs,
    #[command(flatten)]
    dry_run: DryRunArgs,
}

/// Has the cluster do an ECDH key agreement between one of its keys and another party's public key.
pub(crate) async fn derive_shared_secret(
    args: DeriveArgs,
    session: CommandSession,
) -> anyhow::Result<u8> {
    let sink = args.sink.open_secret()?;
    let output = session.output;
    // PEM takes four bytes for every three, and adds header lines.
    let peer_public_key =
        read_from(&args.public_key, "public key", limits::PUBLIC_KEY_BYTES_MAX * 2)?;
    let peer_public_key = public_key::decode_public_key(&peer_public_key)
        .with_context(|| format!("can't use {}", args.public_key.display()))?;
    let request = DeriveSharedSecretRequest {
        key_id: args.key_id,
        key_agreement_algorithm: KeyAgreementAlgorithm::Ecdh.into(),
        public_key: peer_public_key,
        dry_run: args.dry_run.dry_run,
    };
    let call = session.client.derive_shared_secret(request);
    if let Some(response) = args.dry_run.await_response(output, "deriving the secret", call).await?
    {
        write_shared_secret(sink, &session, response.shared_secret, &response.key_id)?;
    }
    Ok(EXIT_SUCCESS)
}

/// Writes the secret from an ECDH key agreement or an ML-KEM decapsulation to the command's output.
fn write_shared_secret(
    sink: BinaryOutput,
    session: &CommandSession,
    secret: Vec<u8>,
    key_id: &str,
) -> anyhow::Result<()> {
    let secret = Zeroizing::new(secret);
    if sink.is_json(session.output) {
        return session.output.json(&SharedSecretView { shared_secret: Base64(&secret), key_id });
    }
    sink.write_binary(&secret)
}

#[derive(Args)]
#[command(after_help = "\
The other party recovers the secret from the ciphertext with `decapsulate`.

Example:
  strongroom encapsulate --key-id KEY --secret-out shared.bin --ciphertext-out shared.blob")]
pub(crate) struct EncapsulateArgs {
    /// Key id, alias, or ARN of a key with the usage ENCAPSULATE_DECAPSULATE
    #[arg(long, value_name = "KEY")]
    key_id: String,
    /// Write the raw secret to a file of mode 0600 instead of showing it
    #[arg(long, value_name = "FILE")]
    secret_out: Option<PathBuf>,
    /// Write the raw ciphertext to a file instead of showing it
    #[arg(long, value_name = "FILE")]
    ciphertext_out: Option<PathBuf>,
    /// Replace existing files
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    dry_run: DryRunArgs,
}

/// Runs `strongroom encapsulate`: has the cluster generate a shared secret and its ML-KEM
/// ciphertext.
pub(crate) async fn encapsulate(
    args: EncapsulateArgs,
    session: CommandSession,
) -> anyhow::Result<u8> {
    let output_paths =
        [(&args.ciphertext_out, FilePrivacy::Usual), (&args.secret_out, FilePrivacy::Owner)];
    let result_files = ResultFiles::open_and_test(output_paths, args.force.into())?;
    let output = session.output;
    let request = EncapsulateRequest {
        key_id: args.key_id,
        encapsulation_algorithm: EncapsulationAlgorithm::MlKem.into(),
        dry_run: args.dry_run.dry_run,
    };
    let call = session.client.encapsulate(request);
    let Some(response) = args.dry_run.await_response(output, "generating a secret", call).await?
    else {
        return Ok(EXIT_SUCCESS);
    };
    let (secret, blob) =
        (Zeroizing::new(response.shared_secret), response.shared_secret_ciphertext_blob);
    let key_id = &response.key_id;
    result_files.deliver([&blob, &secret], output, "secret", |[blob_shown, secret_shown]| {
        let secret = secret_shown.then_some(secret.as_slice());
        show_encapsulation(output, key_id, blob_shown.then_some(&blob), secret)
    })?;
    Ok(EXIT_SUCCESS)
}

/// Prints the shared secret and the ML-KEM ciphertext from `strongroom encapsulate`, unless they
/// went to files.
fn show_encapsulation(
    output: Output,
    key_id: &str,
    blob: Option<&[u8]>,
    secret: Option<&[u8]>,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom encapsulate`, without the parts that were written to files.
    #[derive(Serialize)]
    struct EncapsulationView<'a> {
        #[serde(skip_serializing_if = "Option::is_none")]
        shared_secret: Option<Base64<'a>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        shared_secret_ciphertext_blob: Option<Base64<'a>>,
        /// The ML-KEM key that can recover the shared secret from the ciphertext.
        key_id: &'a str,
    }
    if output.is_json() {
        return output.json(&EncapsulationView {
            shared_secret: secret.map(Base64),
            shared_secret_ciphertext_blob: blob.map(Base64),
            key_id,
        });
    }
    output.print_text(format!("key id:     {key_id}"))?;
    if let Some(blob) = blob {
        output.print_text(format!("ciphertext: {}", BASE64.encode(blob)))?;
    }
    if let Some(secret) = secret {
        let text = Zeroizing::new(BASE64.encode(secret));
        output.print_text(Zeroizing::new(format!("secret:     {}", *text)).as_str())?;
    }
    Ok(())
}

#[derive(Args)]
#[command(after_help = "\
The ciphertext can be raw, base64 or hexadecimal. If it was created for another key, you get a
different secret and no error: check with the other party before you use the secret.

Example:
  strongroom decapsulate --key-id KEY --in shared.blob --out shared.bin")]
pub(crate) struct DecapsulateArgs {
    /// Key id, alias, or ARN of the key that the secret was encapsulated for
    #[arg(long, value_name = "KEY")]
    key_id: String,
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    sink: OutputArgs,
    #[command(flatten)]
    dry_run: DryRunArgs,
}

/// Runs `strongroom decapsulate`: has the cluster recover the shared secret from an ML-KEM
/// ciphertext.
pub(crate) async fn decapsulate(
    args: DecapsulateArgs,
    session: CommandSession,
) -> anyhow::Result<u8> {
    let sink = args.sink.open_secret()?;
    let request = DecapsulateRequest {
        key_id: args.key_id,
        shared_secret_ciphertext_blob: args.input.read_blob(limits::BLOB_BYTES_MAX)?,
        encapsulation_algorithm: EncapsulationAlgorithm::MlKem.into(),
        dry_run: args.dry_run.dry_run,
    };
    let call = session.client.decapsulate(request);
    let response =
        args.dry_run.await_response(session.output, "decapsulating the secret", call).await?;
    if let Some(response) = response {
        write_shared_secret(sink, &session, response.shared_secret, &response.key_id)?;
    }
    Ok(EXIT_SUCCESS)
}
