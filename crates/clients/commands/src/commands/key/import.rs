//! `strongroom key import`, `import-parameters` and `delete-material`: imported key material.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde::Serialize;
use strongroom_client::{
    Material, limits,
    proto::{
        DeleteImportedKeyMaterialRequest, DescribeKeyRequest, ExpirationModel,
        GetParametersForImportRequest, GetParametersForImportResponse, ImportKeyMaterialRequest,
        ImportType, KeyMetadata, KeySpec, WrappingAlgorithm,
    },
};
use strongroom_files::write_together;

use crate::{
    bytes::{is_plain_text, read_blob_from, read_from},
    connect::CommandSession,
    files::{self, FilePrivacy},
    names,
    progress::with_spinner,
    public_key::{self, PublicKeyFormat},
    times::{parse_future_time, span_seconds, time_text, unix_ms},
};

/// The name of the wrapping key's file, which `import-parameters` writes.
const WRAPPING_KEY_FILE: &str = "wrapping-key.pem";
/// The name of the import token's file, which `strongroom key import-parameters` writes.
const IMPORT_TOKEN_FILE: &str = "import-token.bin";
/// The maximum size of a file with key material. A 4,096-bit RSA key takes 3.3 KiB in PEM.
const MATERIAL_BYTES_MAX: usize = 16 * 1024;

#[derive(Subcommand)]
pub(crate) enum ImportCommand {
    /// Wrap key material on this machine, and import it into a key of origin EXTERNAL
    #[command(after_help = "\
Keep the file: if the material expires or is deleted, the key works again only after you import the
same material.

Examples:
  strongroom key import KEY material.bin
  strongroom key import KEY private.pem --duration 90d
  strongroom key import KEY --wrapped wrapped.bin --import-token import-token.bin")]
    Import(ImportArgs),
    /// Get a wrapping key and an import token, to wrap key material offline
    #[command(after_help = "\
The wrapping key and the import token are valid for one import within 24 hours. docs/applications/importing-keys.md
shows how to wrap key material with OpenSSL.

Example:
  strongroom key import-parameters KEY --algorithm RSA_AES_KEY_WRAP_SHA_256 --out parameters")]
    ImportParameters(ImportParametersArgs),
    /// Delete imported key material; the key is unusable until you reimport it
    DeleteMaterial {
        /// Key id, alias, or ARN
        key_id: String,
        /// Id of the material, as `key rotations` shows it [default: the current one]
        #[arg(long, value_name = "ID", default_value = "")]
        material_id: String,
    },
}

impl ImportCommand {
    /// Returns the command's key argument, so that an alias in it can be resolved, and whether the
    /// command is destructive.
    pub(super) fn managed_key_mut(&mut self) -> (&mut String, bool) {
        match self {
            Self::DeleteMaterial { key_id, .. } => (key_id, true),
            Self::Import(ImportArgs { key_id, .. })
            | Self::ImportParameters(ImportParametersArgs { key_id, .. }) => (key_id, false),
        }
    }
}

#[derive(Args)]
pub(crate) struct ImportArgs {
    /// Key id, alias, or ARN
    key_id: String,
    /// File with the key material: the raw bytes of a symmetric key, or a private key in PEM or
    /// DER; - is standard input
    #[arg(value_name = "FILE", required_unless_present = "wrapped")]
    file: Option<PathBuf>,
    /// File with material that was wrapped elsewhere
    #[arg(long, value_name = "FILE", requires = "import_token", conflicts_with = "file")]
    wrapped: Option<PathBuf>,
    /// File with the import token that belongs to the wrapping key
    #[arg(long, value_name = "FILE", requires = "wrapped")]
    import_token: Option<PathBuf>,
    /// Wrapping algorithm [default: the best one for this kind of material]
    #[arg(long, value_name = "ALGORITHM", conflicts_with = "wrapped",
        value_parser = names::wrapping_algorithm_arg())]
    algorithm: Option<WrappingAlgorithm>,
    /// When the material expires, for example 2026-11-23T18:00:00Z [default: never]
    #[arg(long, value_name = "TIME", value_parser = parse_future_time, conflicts_with = "expires_in")]
    valid_to: Option<u64>,
    /// How long until the material expires, for example 90d; at most 365d
    #[arg(long = "duration", value_name = "SPAN", value_parser = span_seconds)]
    expires_in: Option<u64>,
    /// Import new material for the next rotation of the key
    #[arg(long)]
    new: bool,
    /// Description of the material; only for symmetric keys
    #[arg(long, value_name = "TEXT", default_value = "")]
    description: String,
}

#[derive(Args)]
pub(crate) struct ImportParametersArgs {
    /// Key id, alias, or ARN
    key_id: String,
    /// Directory for the two files; it is created if it is missing
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Wrapping algorithm that you will use
    #[arg(long, value_name = "ALGORITHM", default_value = "RSA_AES_KEY_WRAP_SHA_256",
        value_parser = names::wrapping_algorithm_arg())]
    algorithm: WrappingAlgorithm,
    /// Kind of the wrapping key: RSA_2048, RSA_3072 or RSA_4096
    #[arg(long, value_name = "SPEC", default_value = "RSA_4096", hide_possible_values = true,
        value_parser = names::key_spec_arg())]
    wrapping_key_spec: KeySpec,
    /// Replace existing files
    #[arg(long)]
    force: bool,
}

/// Runs `strongroom key import`, `key import-parameters` or `key delete-material`.
pub(crate) async fn run(command: ImportCommand, session: &CommandSession) -> anyhow::Result<()> {
    match command {
        ImportCommand::Import(args) => import_key_material(args, session).await,
        ImportCommand::ImportParameters(args) => download_import_parameters(args, session).await,
        ImportCommand::DeleteMaterial { key_id, material_id } => {
            let request = DeleteImportedKeyMaterialRequest { key_id, key_material_id: material_id };
            let call = session.client.delete_imported_key_material(request);
            let response = with_spinner(session.output, "deleting the material", call).await?;
            show_material_result(
                session,
                &response.key_id,
                &response.key_material_id,
                0,
                "no longer has the material",
            )
        }
    }
}

/// Imports a user's own material into a key, first wrapping it locally unless it is already
/// wrapped.
async fn import_key_material(args: ImportArgs, session: &CommandSession) -> anyhow::Result<()> {
    let valid_to_ms = match (args.valid_to, args.expires_in) {
        (Some(end), _) => end,
        (None, Some(seconds)) => unix_ms().saturating_add(seconds.saturating_mul(1000)),
        (None, None) => 0,
    };
    let model = match valid_to_ms {
        0 => ExpirationModel::KeyMaterialDoesNotExpire,
        _ => ExpirationModel::KeyMaterialExpires,
    };
    let (import_token, encrypted_key_material) =
        match (&args.file, &args.wrapped, &args.import_token) {
            (None, Some(wrapped), Some(token)) => {
                // Neither file is secret: the material is encrypted, and the token is signed.
                let read = |path: &Path, what| {
                    read_blob_from(path, what, limits::WRAPPED_MATERIAL_BYTES_MAX)
                };
                (read(token, "import token")?, read(wrapped, "wrapped material")?)
            }
            (Some(file), ..) => wrap_material(&args, file, session).await?,
            _ => anyhow::bail!("give a file with material, or --wrapped and --import-token"),
        };
    let import_type = if args.new { ImportType::NewKeyMaterial } else { ImportType::Unspecified };
    let request = ImportKeyMaterialRequest {
        key_id: args.key_id,
        import_token,
        encrypted_key_material,
        valid_to_ms,
        expiration_model: model.into(),
        import_type: import_type.into(),
        key_material_description: args.description,
        key_material_id: String::new(),
    };
    let call = session.client.import_key_material(request);
    let response = with_spinner(session.output, "importing the material", call).await?;
    show_material_result(
        session,
        &response.key_id,
        &response.key_material_id,
        valid_to_ms,
        "has the material",
    )
}

/// The end of the warning or error if the file with a symmetric key's material contains text.
const TEXT_MATERIAL_HINT: &str = ", which is text. The bytes of the file are used unchanged as the \
    symmetric key. If they are base64 or hexadecimal, decode them first (`base64 -d`, `xxd -r -p`)";

/// Returns whether the material for a symmetric key is text. That suggests an undecoded file,
/// because random bytes are not text.
fn is_text_for_symmetric_key(spec: KeySpec, bytes: &[u8]) -> bool {
    let is_symmetric = matches!(
        spec,
        KeySpec::SymmetricDefault
            | KeySpec::Hmac224
            | KeySpec::Hmac256
            | KeySpec::Hmac384
            | KeySpec::Hmac512
    );
    is_symmetric && is_plain_text(bytes)
}

/// Wraps the key material in `file` under a new wrapping key from the cluster. Returns the import
/// token and the wrapped material.
async fn wrap_material(
    args: &ImportArgs,
    file: &Path,
    session: &CommandSession,
) -> anyhow::Result<(Vec<u8>, Vec<u8>)> {
    let call = session.client.describe_key(DescribeKeyRequest { key_id: args.key_id.clone() });
    let response = with_spinner(session.output, "asking for the key", call).await?;
    let KeyMetadata { key_spec, .. } = response.key_metadata.context("the server sent no key")?;
    let spec = KeySpec::try_from(key_spec).context("the key is of a newer spec")?;
    // Refuse unusable material before requesting a wrapping key.
    let bytes = read_from(file, "key material", MATERIAL_BYTES_MAX)?;
    let material = Material::read(spec, &bytes).with_context(|| {
        let advice = if is_text_for_symmetric_key(spec, &bytes) { TEXT_MATERIAL_HINT } else { "" };
        format!("can't import {}{advice}", file.display())
    })?;
    if is_text_for_symmetric_key(spec, &bytes) {
        eprintln!("warning: {}{TEXT_MATERIAL_HINT}", file.display());
    }
    let algorithm = args.algorithm.unwrap_or(material.algorithm());
    let request = GetParametersForImportRequest {
        key_id: args.key_id.clone(),
        wrapping_algorithm: algorithm.into(),
        // RSA-3072 is strong enough for the key that it wraps. A 4,096-bit key takes several times
        // as long to generate.
        wrapping_key_spec: KeySpec::Rsa3072.into(),
    };
    let call = session.client.get_parameters_for_import(request);
    let parameters = with_spinner(session.output, "making a wrapping key", call).await?;
    let wrapped = material.wrap(&parameters.public_key, algorithm)?;
    Ok((parameters.import_token, wrapped))
}

/// Writes a wrapping key and an import token to files, so that key material can be wrapped
/// elsewhere.
async fn download_import_parameters(
    args: ImportParametersArgs,
    session: &CommandSession,
) -> anyhow::Result<()> {
    let (key_file, token_file) =
        (args.out.join(WRAPPING_KEY_FILE), args.out.join(IMPORT_TOKEN_FILE));
    files::create_private_directory(&args.out)?;
    let key_target = files::open_target(&key_file, FilePrivacy::Usual, args.force.into())?;
    let token_target = files::open_target(&token_file, FilePrivacy::Owner, args.force.into())?;
    let request = GetParametersForImportRequest {
        key_id: args.key_id,
        wrapping_algorithm: args.algorithm.into(),
        wrapping_key_spec: args.wrapping_key_spec.into(),
    };
    let call = session.client.get_parameters_for_import(request);
    let response = with_spinner(session.output, "making a wrapping key", call).await?;
    let pem = public_key::encode_public_key(&response.public_key, PublicKeyFormat::Pem, "", false)?;
    write_together(vec![(token_target, &response.import_token), (key_target, &pem)])?;
    print_import_parameters(session, &response, &key_file, &token_file)
}

/// Prints the files with the wrapping key and the import token for a key material import, and when
/// they expire.
fn print_import_parameters(
    session: &CommandSession,
    response: &GetParametersForImportResponse,
    key_file: &Path,
    token_file: &Path,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom key import-parameters`.
    #[derive(Serialize)]
    struct ImportParametersView<'a> {
        key_id: &'a str,
        wrapping_key_file: &'a Path,
        import_token_file: &'a Path,
        /// When the wrapping key and the import token expire, in Unix milliseconds.
        parameters_valid_to_ms: u64,
    }
    let end = response.parameters_valid_to_ms;
    if session.output.is_json() {
        return session.output.json(&ImportParametersView {
            key_id: &response.key_id,
            wrapping_key_file: key_file,
            import_token_file: token_file,
            parameters_valid_to_ms: end,
        });
    }
    let (key, token) = (key_file.display(), token_file.display());
    session.output.print_text(format!(
        "Wrap the material for {} with {key}, and import it with {token}. Both are valid for one \
         import until {}",
        response.key_id,
        time_text(end)
    ))
}

/// Prints the outcome of importing or deleting a key's material.
fn show_material_result(
    session: &CommandSession,
    key_id: &str,
    material_id: &str,
    valid_to_ms: u64,
    outcome: &str,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom key import` and `key delete-material`.
    #[derive(Serialize)]
    struct KeyMaterialView<'a> {
        key_id: &'a str,
        key_material_id: &'a str,
        /// When the imported key material expires, in Unix milliseconds, or 0 if it does not.
        valid_to_ms: u64,
    }
    if session.output.is_json() {
        return session.output.json(&KeyMaterialView {
            key_id,
            key_material_id: material_id,
            valid_to_ms,
        });
    }
    let end = match valid_to_ms {
        0 => String::new(),
        end => format!(" until {}", time_text(end)),
    };
    session.output.print_text(format!("{key_id} {outcome} {material_id}{end}"))
}
