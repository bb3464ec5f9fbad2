//! `strongroom data-key`, `encrypt`, `decrypt`, `re-encrypt` and `random`: the basic key
//! operations.

use std::path::PathBuf;

use clap::Args;
use data_encoding::BASE64;
use serde::Serialize;
use strongroom_client::{
    limits,
    proto::{
        DataKeySpec, DecryptRequest, EncryptRequest, EncryptionAlgorithm, GenerateDataKeyRequest,
        GenerateDataKeyWithoutPlaintextRequest, GenerateRandomRequest, ReEncryptRequest,
    },
};
use zeroize::Zeroizing;

use crate::{
    bytes::{InputArgs, OutputArgs},
    commands::{EXIT_SUCCESS, dry_run::DryRunArgs},
    connect::CommandSession,
    context,
    files::FilePrivacy,
    mistakes, names,
    progress::with_spinner,
    result_files::ResultFiles,
    views::Base64,
};

/// Size of a data key by its use.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum DataKeySpecArg {
    /// 32 bytes
    #[value(name = "AES_256")]
    Aes256,
    /// 16 bytes
    #[value(name = "AES_128")]
    Aes128,
}

#[derive(Args)]
#[command(after_help = "\
Examples:
  strongroom data-key --key-id KEY --context table=orders
  strongroom data-key --key-id KEY --plaintext-out key.bin --ciphertext-out key.blob
  strongroom data-key --key-id KEY --without-plaintext --output json")]
pub(crate) struct DataKeyArgs {
    /// Key id, alias, or ARN
    #[arg(long, value_name = "KEY")]
    key_id: String,
    /// Encryption context; you must give the same one to decrypt. May be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = context::parse_key_value_pair)]
    context: Vec<(String, String)>,
    /// Size of the data key, named by the cipher that will use it [default: AES_256]
    #[arg(long, value_name = "SPEC", conflicts_with = "bytes")]
    spec: Option<DataKeySpecArg>,
    /// Size in bytes, 1 to 1,024
    #[arg(long, value_name = "N", value_parser = byte_count_parser())]
    bytes: Option<u32>,
    /// Return only the ciphertext, to decrypt it later
    #[arg(long, conflicts_with = "plaintext_out")]
    without_plaintext: bool,
    /// Write the raw plaintext to a file of mode 0600 instead of showing it
    #[arg(long, value_name = "FILE")]
    plaintext_out: Option<PathBuf>,
    /// Write the raw ciphertext to a file instead of showing it
    #[arg(long, value_name = "FILE")]
    ciphertext_out: Option<PathBuf>,
    /// Replace existing files
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    dry_run: DryRunArgs,
}

/// The common result of `GenerateDataKey` and `GenerateDataKeyWithoutPlaintext`.
struct DataKeyResult {
    /// The data key, wrapped under the cluster's key.
    ciphertext_blob: Vec<u8>,
    /// The unwrapped data key, or `None` with `--without-plaintext`.
    plaintext: Option<Zeroizing<Vec<u8>>>,
    /// The key under which the data key is wrapped.
    key_id: String,
    /// The id of the key version under which the data key is wrapped.
    key_material_id: String,
}

/// Runs `strongroom data-key`: generates a data key, and prints it or writes it to files.
pub(crate) async fn run_data_key(args: DataKeyArgs, session: CommandSession) -> anyhow::Result<u8> {
    let output_paths =
        [(&args.ciphertext_out, FilePrivacy::Usual), (&args.plaintext_out, FilePrivacy::Owner)];
    let result_files = ResultFiles::open_and_test(output_paths, args.force.into())?;
    let Some(key) = generate_data_key(&args, &session).await? else { return Ok(EXIT_SUCCESS) };
    let plaintext = key.plaintext.as_deref().map_or(&[][..], Vec::as_slice);
    result_files.deliver(
        [&key.ciphertext_blob, plaintext],
        session.output,
        "data key",
        |shown| show_data_key(&session, &key, shown),
    )?;
    Ok(EXIT_SUCCESS)
}

/// Requests a data key from the cluster, with or without its plaintext. Returns `None` after a
/// successful dry run.
async fn generate_data_key(
    args: &DataKeyArgs,
    session: &CommandSession,
) -> anyhow::Result<Option<DataKeyResult>> {
    /// The text beside the spinner while the cluster generates a data key.
    const PROGRESS_LABEL: &str = "generating a data key";
    let encryption_context = context::to_map(&args.context)?;
    let number_of_bytes = args.bytes.unwrap_or(0);
    let key_spec = match (args.spec, args.bytes) {
        (Some(DataKeySpecArg::Aes128), _) => DataKeySpec::Aes128,
        (Some(DataKeySpecArg::Aes256), _) | (None, None) => DataKeySpec::Aes256,
        (None, Some(_)) => DataKeySpec::Unspecified,
    };
    let (key_id, key_spec) = (args.key_id.clone(), key_spec.into());
    let dry_run = args.dry_run.dry_run;
    if args.without_plaintext {
        let request = GenerateDataKeyWithoutPlaintextRequest {
            key_id,
            encryption_context,
            key_spec,
            number_of_bytes,
            dry_run,
        };
        let call = session.client.generate_data_key_without_plaintext(request);
        let response = args.dry_run.await_response(session.output, PROGRESS_LABEL, call).await?;
        return Ok(response.map(|response| DataKeyResult {
            ciphertext_blob: response.ciphertext_blob,
            plaintext: None,
            key_id: response.key_id,
            key_material_id: response.key_material_id,
        }));
    }
    let request =
        GenerateDataKeyRequest { key_id, encryption_context, key_spec, number_of_bytes, dry_run };
    let call = session.client.generate_data_key(request);
    let response = args.dry_run.await_response(session.output, PROGRESS_LABEL, call).await?;
    Ok(response.map(|response| DataKeyResult {
        ciphertext_blob: response.ciphertext_blob,
        plaintext: Some(Zeroizing::new(response.plaintext)),
        key_id: response.key_id,
        key_material_id: response.key_material_id,
    }))
}

/// Prints a data key. The two flags select whether its ciphertext and its plaintext are included.
fn show_data_key(
    session: &CommandSession,
    key: &DataKeyResult,
    [ciphertext, plaintext]: [bool; 2],
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom data-key`, without the parts that were written to files.
    #[derive(Serialize)]
    struct DataKeyView<'a> {
        #[serde(skip_serializing_if = "Option::is_none")]
        ciphertext_blob: Option<Base64<'a>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        plaintext: Option<Base64<'a>>,
        /// The key under which the data key is wrapped.
        key_id: &'a str,
        /// The id of the key version under which the data key is wrapped.
        key_material_id: &'a str,
    }
    let output = session.output;
    let ciphertext = ciphertext.then_some(&key.ciphertext_blob);
    let plaintext = key.plaintext.as_ref().filter(|_| plaintext);
    if output.is_json() {
        return output.json(&DataKeyView {
            ciphertext_blob: ciphertext.map(|blob| Base64(blob)),
            plaintext: plaintext.map(|plaintext| Base64(plaintext)),
            key_id: &key.key_id,
            key_material_id: &key.key_material_id,
        });
    }
    // Print plain lines rather than a table, because base64 must not be wrapped.
    output.print_text(format!("key id:      {}", key.key_id))?;
    output.print_text(format!("material id: {}", key.key_material_id))?;
    if let Some(blob) = ciphertext {
        output.print_text(format!("ciphertext:  {}", BASE64.encode(blob)))?;
    }
    if let Some(plaintext) = plaintext {
        let text = Zeroizing::new(BASE64.encode(plaintext));
        output.print_text(Zeroizing::new(format!("plaintext:   {}", *text)).as_str())?;
    }
    Ok(())
}

#[derive(Args)]
#[command(after_help = "\
The plaintext comes from a file or from standard input, never from the command line.

Examples:
  strongroom encrypt --key-id KEY --in secret.txt --out secret.blob
  printf %s \"$PASSWORD\" | strongroom encrypt --key-id KEY --encoding base64
For more than 4,096 bytes: strongroom file encrypt --help")]
pub(crate) struct EncryptArgs {
    /// Key id, alias, or ARN
    #[arg(long, value_name = "KEY")]
    key_id: String,
    /// Encryption context; you must give the same one to decrypt. May be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = context::parse_key_value_pair)]
    context: Vec<(String, String)>,
    /// Encryption algorithm; required for an RSA key
    #[arg(long, value_name = "ALGORITHM", value_parser = names::encryption_algorithm_arg())]
    algorithm: Option<EncryptionAlgorithm>,
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    sink: OutputArgs,
    #[command(flatten)]
    dry_run: DryRunArgs,
}

/// The JSON output of `strongroom encrypt` and `strongroom re-encrypt`.
#[derive(Serialize)]
struct CiphertextView<'a> {
    ciphertext_blob: Base64<'a>,
    /// The key that decrypted the old ciphertext. Only `re-encrypt` sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    source_key_id: Option<&'a str>,
    /// The key under which the ciphertext is encrypted.
    key_id: &'a str,
}

/// Runs `strongroom encrypt`: has the cluster encrypt a short plaintext, and writes the ciphertext.
pub(crate) async fn encrypt(args: EncryptArgs, session: CommandSession) -> anyhow::Result<u8> {
    let sink = args.sink.open_public()?;
    let encryption_context = context::to_map(&args.context)?;
    let mut plaintext = args.input.read_with_size_hint(
        "plaintext",
        limits::PLAINTEXT_BYTES_MAX,
        mistakes::LONG_PLAINTEXT,
    )?;
    let request = EncryptRequest {
        key_id: args.key_id,
        plaintext: std::mem::take(&mut *plaintext),
        encryption_context,
        encryption_algorithm: args.algorithm.unwrap_or_default().into(),
        dry_run: args.dry_run.dry_run,
    };
    let call = session.client.encrypt(request);
    let Some(response) = args.dry_run.await_response(session.output, "encrypting", call).await?
    else {
        return Ok(EXIT_SUCCESS);
    };
    if sink.is_json(session.output) {
        session.output.json(&CiphertextView {
            ciphertext_blob: Base64(&response.ciphertext_blob),
            source_key_id: None,
            key_id: &response.key_id,
        })?;
    } else {
        sink.write_binary(&response.ciphertext_blob)?;
    }
    Ok(EXIT_SUCCESS)
}

#[derive(Args)]
#[command(after_help = "\
The ciphertext can be raw, base64 or hexadecimal.

Examples:
  strongroom decrypt --in secret.blob --out secret.txt
  strongroom decrypt --context tenant=42 < secret.blob")]
pub(crate) struct DecryptArgs {
    /// Key that the ciphertext must belong to: key id, alias, or ARN
    #[arg(long, value_name = "KEY", default_value = "")]
    key_id: String,
    /// Encryption context that was used for encryption. May be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = context::parse_key_value_pair)]
    context: Vec<(String, String)>,
    /// Algorithm that was used for encryption. An RSA key needs both this and --key-id
    #[arg(long, value_name = "ALGORITHM", value_parser = names::encryption_algorithm_arg())]
    algorithm: Option<EncryptionAlgorithm>,
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    sink: OutputArgs,
    #[command(flatten)]
    dry_run: DryRunArgs,
}

/// Guesses what the user passed instead of a ciphertext. This works only for symmetric keys, whose
/// ciphertext has a recognisable start.
fn guess_ciphertext_mistake(
    blob: &[u8],
    algorithm: Option<EncryptionAlgorithm>,
) -> Option<mistakes::LikelyMistake> {
    let is_symmetric = algorithm.is_none_or(|it| it == EncryptionAlgorithm::SymmetricDefault);
    mistakes::instead_of_blob(blob).filter(|_| is_symmetric)
}

/// Runs `strongroom decrypt`: has the cluster decrypt a ciphertext blob, and writes the plaintext.
pub(crate) async fn decrypt(args: DecryptArgs, session: CommandSession) -> anyhow::Result<u8> {
    /// The JSON output of `strongroom decrypt`.
    #[derive(Serialize)]
    struct PlaintextView<'a> {
        plaintext: Base64<'a>,
        /// The key that decrypted the ciphertext.
        key_id: &'a str,
        /// The id of the key version that decrypted the ciphertext.
        key_material_id: &'a str,
    }
    let sink = args.sink.open_secret()?;
    let request = DecryptRequest {
        ciphertext_blob: args.input.read_encrypted(limits::BLOB_BYTES_MAX)?,
        encryption_context: context::to_map(&args.context)?,
        key_id: args.key_id,
        encryption_algorithm: args.algorithm.unwrap_or_default().into(),
        dry_run: args.dry_run.dry_run,
        dry_run_modifiers: Vec::new(),
    };
    let mistake = guess_ciphertext_mistake(&request.ciphertext_blob, args.algorithm);
    let call = session.client.decrypt(request);
    let response = args.dry_run.await_response(session.output, "decrypting", call).await;
    let Some(response) = response.map_err(|error| mistakes::add_likely_mistake(error, mistake))?
    else {
        return Ok(EXIT_SUCCESS);
    };
    let plaintext = Zeroizing::new(response.plaintext);
    if sink.is_json(session.output) {
        session.output.json(&PlaintextView {
            plaintext: Base64(&plaintext),
            key_id: &response.key_id,
            key_material_id: &response.key_material_id,
        })?;
    } else {
        sink.write_plaintext(&plaintext)?;
    }
    Ok(EXIT_SUCCESS)
}

#[derive(Args)]
#[command(after_help = "\
The plaintext never leaves the cluster.

Example:
  strongroom re-encrypt --destination-key-id NEW --in old.blob --out new.blob")]
pub(crate) struct ReEncryptArgs {
    /// Key id, alias, or ARN of the new key
    #[arg(long, visible_alias = "key-id", value_name = "KEY")]
    destination_key_id: String,
    /// Encryption context of the new ciphertext. May be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = context::parse_key_value_pair)]
    destination_context: Vec<(String, String)>,
    /// Key that the old ciphertext must belong to: key id, alias, or ARN
    #[arg(long, value_name = "KEY", default_value = "")]
    source_key_id: String,
    /// Encryption context of the old ciphertext. May be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = context::parse_key_value_pair)]
    source_context: Vec<(String, String)>,
    /// Algorithm of the old ciphertext. An RSA key needs both this and --source-key-id
    #[arg(long, value_name = "ALGORITHM", value_parser = names::encryption_algorithm_arg())]
    source_algorithm: Option<EncryptionAlgorithm>,
    /// Algorithm of the new ciphertext; required for an RSA key
    #[arg(long, value_name = "ALGORITHM", value_parser = names::encryption_algorithm_arg())]
    destination_algorithm: Option<EncryptionAlgorithm>,
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    sink: OutputArgs,
    #[command(flatten)]
    dry_run: DryRunArgs,
}

/// Runs `strongroom re-encrypt`: moves a ciphertext to another key or context, without the
/// plaintext leaving the cluster.
pub(crate) async fn re_encrypt(args: ReEncryptArgs, session: CommandSession) -> anyhow::Result<u8> {
    let sink = args.sink.open_public()?;
    let request = ReEncryptRequest {
        ciphertext_blob: args.input.read_encrypted(limits::BLOB_BYTES_MAX)?,
        source_encryption_context: context::to_map(&args.source_context)?,
        source_key_id: args.source_key_id,
        destination_key_id: args.destination_key_id,
        destination_encryption_context: context::to_map(&args.destination_context)?,
        source_encryption_algorithm: args.source_algorithm.unwrap_or_default().into(),
        destination_encryption_algorithm: args.destination_algorithm.unwrap_or_default().into(),
        dry_run: args.dry_run.dry_run,
        dry_run_modifiers: Vec::new(),
    };
    let mistake = guess_ciphertext_mistake(&request.ciphertext_blob, args.source_algorithm);
    let call = session.client.re_encrypt(request);
    let response = args.dry_run.await_response(session.output, "re-encrypting", call).await;
    let Some(response) = response.map_err(|error| mistakes::add_likely_mistake(error, mistake))?
    else {
        return Ok(EXIT_SUCCESS);
    };
    if sink.is_json(session.output) {
        session.output.json(&CiphertextView {
            ciphertext_blob: Base64(&response.ciphertext_blob),
            source_key_id: Some(&response.source_key_id),
            key_id: &response.key_id,
        })?;
    } else {
        sink.write_binary(&response.ciphertext_blob)?;
    }
    Ok(EXIT_SUCCESS)
}

#[derive(Args)]
#[command(after_help = "\
Example:
  strongroom random --bytes 32 --encoding hex")]
pub(crate) struct RandomArgs {
    /// Number of bytes, 1 to 1,024
    #[arg(long, value_name = "N", default_value_t = 32, value_parser = byte_count_parser())]
    bytes: u32,
    #[command(flatten)]
    sink: OutputArgs,
}

/// Runs `strongroom random`: writes random bytes that the cluster generated.
pub(crate) async fn random(args: RandomArgs, session: CommandSession) -> anyhow::Result<u8> {
    /// The JSON output of `strongroom random`.
    #[derive(Serialize)]
    struct RandomBytesView<'a> {
        /// The random bytes that the cluster generated.
        plaintext: Base64<'a>,
    }
    let sink = args.sink.open_secret()?;
    let request = GenerateRandomRequest { number_of_bytes: args.bytes };
    let call = session.client.generate_random(request);
    let response = with_spinner(session.output, "asking for random bytes", call).await?;
    let plaintext = Zeroizing::new(response.plaintext);
    if sink.is_json(session.output) {
        session.output.json(&RandomBytesView { plaintext: Base64(&plaintext) })?;
    } else {
        sink.write_binary(&plaintext)?;
    }
    Ok(EXIT_SUCCESS)
}

/// Returns the parser of `--bytes` for `data-key` and `random`, which accepts 1 to
/// `RANDOM_BYTES_MAX`.
fn byte_count_parser() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=limits::RANDOM_BYTES_MAX as i64)
}
