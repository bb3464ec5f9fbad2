//! `strongroom sign`, `verify`, `mac` and `verify-mac`: signatures and message authentication
//! codes.

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;
use strongroom_client::{
    limits,
    proto::{
        GenerateMacRequest, MacAlgorithm, MessageType, SignRequest, SigningAlgorithm,
        VerifyMacRequest, VerifyRequest,
    },
};
use zeroize::Zeroizing;

use crate::{
    bytes::{InputArgs, OutputArgs, read_blob_from},
    commands::{EXIT_SUCCESS, dry_run::DryRunArgs},
    connect::CommandSession,
    names,
    views::Base64,
};

/// What is signed, and how.
#[derive(Args)]
pub(crate) struct SigningKeyArgs {
    /// Key id, alias, or ARN
    #[arg(long, value_name = "KEY")]
    key_id: String,
    /// Signing algorithm; `key show` lists those that the key supports
    #[arg(long, value_name = "ALGORITHM", value_parser = names::signing_algorithm_arg())]
    algorithm: SigningAlgorithm,
    /// Type of the input: a message, its digest, or an ML-DSA µ value
    #[arg(long, value_name = "TYPE", default_value = "RAW",
        value_parser = names::message_type_arg())]
    message_type: MessageType,
}

#[derive(Args)]
#[command(after_help = "\
A message can have at most 4,096 bytes. For a longer one, give its raw digest with
--message-type DIGEST.

Examples:
  strongroom sign --key-id KEY --algorithm ECDSA_SHA_256 --in message.txt --out message.sig
  openssl dgst -sha256 -binary release.tar | strongroom sign --key-id KEY \\
      --algorithm RSASSA_PSS_SHA_256 --message-type DIGEST --out release.sig")]
pub(crate) struct SignArgs {
    #[command(flatten)]
    signing: SigningKeyArgs,
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    sink: OutputArgs,
    #[command(flatten)]
    dry_run: DryRunArgs,
}

/// Runs `strongroom sign`: has the cluster sign a message or digest, and writes the signature.
pub(crate) async fn sign(args: SignArgs, session: CommandSession) -> anyhow::Result<u8> {
    /// The JSON output of `strongroom sign`.
    #[derive(Serialize)]
    struct SignatureView<'a> {
        signature: Base64<'a>,
        key_id: &'a str,
        signing_algorithm: &'static str,
    }
    let sink = args.sink.open_public()?;
    let output = session.output;
    let request = SignRequest {
        key_id: args.signing.key_id,
        message: args
            .input
            .read_with_size_hint(
                "message",
                limits::PLAINTEXT_BYTES_MAX,
                crate::mistakes::LONG_MESSAGE,
            )?
            .to_vec(),
        message_type: args.signing.message_type.into(),
        signing_algorithm: args.signing.algorithm.into(),
        dry_run: args.dry_run.dry_run,
    };
    let call = session.client.sign(request);
    let Some(response) = args.dry_run.await_response(output, "signing", call).await? else {
        return Ok(EXIT_SUCCESS);
    };
    if sink.is_json(output) {
        output.json(&SignatureView {
            signature: Base64(&response.signature),
            key_id: &response.key_id,
            signing_algorithm: names::signing_algorithm(response.signing_algorithm),
        })?;
    } else {
        sink.write_binary(&response.signature)?;
    }
    Ok(EXIT_SUCCESS)
}

#[derive(Args)]
#[command(after_help = "\
The exit code is 0 if the signature is valid. The signature can be raw, base64 or hexadecimal.

Example:
  strongroom verify --key-id KEY --algorithm ECDSA_SHA_256 --in message.txt \\
      --signature message.sig")]
pub(crate) struct VerifyArgs {
    #[command(flatten)]
    signing: SigningKeyArgs,
    /// File with the signature
    #[arg(long, value_name = "FILE")]
    signature: PathBuf,
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    dry_run: DryRunArgs,
}

/// Runs `strongroom verify`: has the cluster check a message's signature, and fails if it is
/// invalid.
pub(crate) async fn verify_signature(
    args: VerifyArgs,
    session: CommandSession,
) -> anyhow::Result<u8> {
    /// The JSON output of `strongroom verify`, which checks a signature.
    #[derive(Serialize)]
    struct VerifySignatureView<'a> {
        signature_valid: bool,
        /// The key with which the signature was checked.
        key_id: &'a str,
        signing_algorithm: &'static str,
    }
    let output = session.output;
    let request = VerifyRequest {
        key_id: args.signing.key_id,
        signature: read_blob_from(&args.signature, "signature", limits::BLOB_BYTES_MAX)?,
        message: args
            .input
            .read_with_size_hint(
                "message",
                limits::PLAINTEXT_BYTES_MAX,
                crate::mistakes::LONG_MESSAGE,
            )?
            .to_vec(),
        message_type: args.signing.message_type.into(),
        signing_algorithm: args.signing.algorithm.into(),
        dry_run: args.dry_run.dry_run,
    };
    let call = session.client.verify(request);
    if let Some(response) = args.dry_run.await_response(output, "verifying", call).await? {
        if output.is_json() {
            output.json(&VerifySignatureView {
                signature_valid: response.signature_valid,
                key_id: &response.key_id,
                signing_algorithm: names::signing_algorithm(response.signing_algorithm),
            })?;
        }
        output.print_text("The signature is valid.")?;
    }
    Ok(EXIT_SUCCESS)
}

/// What is authenticated, and how.
#[derive(Args)]
pub(crate) struct MacKeyArgs {
    /// Key id, alias, or ARN
    #[arg(long, value_name = "KEY")]
    key_id: String,
    /// MAC algorithm; it must match the key's spec
    #[arg(long, value_name = "ALGORITHM", value_parser = names::mac_algorithm_arg())]
    algorithm: MacAlgorithm,
}

#[derive(Args)]
#[command(after_help = "\
Example:
  strongroom mac --key-id KEY --algorithm HMAC_SHA_256 --in message.txt --encoding hex")]
pub(crate) struct MacArgs {
    #[command(flatten)]
    authentication: MacKeyArgs,
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    sink: OutputArgs,
    #[command(flatten)]
    dry_run: DryRunArgs,
}

/// Runs `strongroom mac`: has the cluster compute a message's HMAC, and writes it.
pub(crate) async fn generate_mac(args: MacArgs, session: CommandSession) -> anyhow::Result<u8> {
    /// The JSON output of `strongroom mac`.
    #[derive(Serialize)]
    struct MacView<'a> {
        mac: Base64<'a>,
        key_id: &'a str,
        mac_algorithm: &'static str,
    }
    let sink = args.sink.open_secret()?;
    let output = session.output;
    let request = GenerateMacRequest {
        key_id: args.authentication.key_id,
        message: args
            .input
            .read_with_size_hint(
                "message",
                limits::PLAINTEXT_BYTES_MAX,
                crate::mistakes::LONG_MAC_MESSAGE,
            )?
            .to_vec(),
        mac_algorithm: args.authentication.algorithm.into(),
        dry_run: args.dry_run.dry_run,
    };
    let call = session.client.generate_mac(request);
    let Some(response) = args.dry_run.await_response(output, "computing the MAC", call).await?
    else {
        return Ok(EXIT_SUCCESS);
    };
    // A MAC is treated as a secret: whoever has it can pose as its creator, and some applications
    // derive keys from MACs.
    let made = Zeroizing::new(response.mac);
    if sink.is_json(output) {
        output.json(&MacView {
            mac: Base64(&made),
            key_id: &response.key_id,
            mac_algorithm: names::mac_algorithm(response.mac_algorithm),
        })?;
    } else {
        sink.write_binary(&made)?;
    }
    Ok(EXIT_SUCCESS)
}

#[derive(Args)]
#[command(after_help = "\
The exit code is 0 if the MAC is valid. The MAC can be raw, base64 or hexadecimal.

Example:
  strongroom verify-mac --key-id KEY --algorithm HMAC_SHA_256 --mac message.mac --in message.txt")]
pub(crate) struct VerifyMacArgs {
    #[command(flatten)]
    authentication: MacKeyArgs,
    /// File with the MAC
    #[arg(long, value_name = "FILE")]
    mac: PathBuf,
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    dry_run: DryRunArgs,
}

/// Runs `strongroom verify-mac`: has the cluster check a message's HMAC, and fails if it is
/// invalid.
pub(crate) async fn verify_mac(args: VerifyMacArgs, session: CommandSession) -> anyhow::Result<u8> {
    /// The JSON output of `strongroom verify-mac`.
    #[derive(Serialize)]
    struct VerifyMacView<'a> {
        mac_valid: bool,
        /// The key with which the MAC was checked.
        key_id: &'a str,
        mac_algorithm: &'static str,
    }
    let output = session.output;
    let request = VerifyMacRequest {
        key_id: args.authentication.key_id,
        mac: read_blob_from(&args.mac, "MAC", limits::BLOB_BYTES_MAX)?,
        message: args
            .input
            .read_with_size_hint(
                "message",
                limits::PLAINTEXT_BYTES_MAX,
                crate::mistakes::LONG_MAC_MESSAGE,
            )?
            .to_vec(),
        mac_algorithm: args.authentication.algorithm.into(),
        dry_run: args.dry_run.dry_run,
    };
    let call = session.client.verify_mac(request);
    if let Some(response) = args.dry_run.await_response(output, "verifying", call).await? {
        if output.is_json() {
            output.json(&VerifyMacView {
                mac_valid: response.mac_valid,
                key_id: &response.key_id,
                mac_algorithm: names::mac_algorithm(response.mac_algorithm),
            })?;
        }
        output.print_text("The MAC is valid.")?;
    }
    Ok(EXIT_SUCCESS)
}
