//! `strongroom data-key-pair`: generates an asymmetric key pair whose private key is wrapped under
//! a key of the cluster.

use std::path::PathBuf;

use clap::Args;
use data_encoding::BASE64;
use serde::Serialize;
use strongroom_client::proto::{
    DataKeyPairSpec, GenerateDataKeyPairRequest, GenerateDataKeyPairWithoutPlaintextRequest,
};
use zeroize::Zeroizing;

use crate::{
    commands::{EXIT_SUCCESS, dry_run::DryRunArgs},
    connect::CommandSession,
    context,
    files::FilePrivacy,
    names,
    result_files::ResultFiles,
    views::Base64,
};

#[derive(Args)]
#[command(after_help = "\
Keys are in DER: the private key is a PrivateKeyInfo (PKCS #8), the public key a
SubjectPublicKeyInfo. To get the private key from its ciphertext, use `strongroom decrypt`.

Examples:
  strongroom data-key-pair --key-id KEY --spec ECC_NIST_P256 --private-key-out key.der \\
      --ciphertext-out key.blob --public-key-out public.der
  strongroom data-key-pair --key-id KEY --spec RSA_3072 --without-plaintext --output json")]
pub(crate) struct DataKeyPairArgs {
    /// Key id, alias, or ARN of the SYMMETRIC_DEFAULT key that wraps the private key
    #[arg(long, value_name = "KEY")]
    key_id: String,
    /// Encryption context; you must give the same one to decrypt. May be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = context::parse_key_value_pair)]
    context: Vec<(String, String)>,
    /// Kind of key pair
    #[arg(long, value_name = "SPEC", value_parser = names::data_key_pair_spec_arg())]
    spec: DataKeyPairSpec,
    /// Return the private key only as ciphertext, to decrypt it later
    #[arg(long, conflicts_with = "private_key_out")]
    without_plaintext: bool,
    /// Write the private key to a file of mode 0600 instead of showing it
    #[arg(long, value_name = "FILE")]
    private_key_out: Option<PathBuf>,
    /// Write the wrapped private key to a file instead of showing it
    #[arg(long, value_name = "FILE")]
    ciphertext_out: Option<PathBuf>,
    /// Write the public key to a file instead of showing it
    #[arg(long, value_name = "FILE")]
    public_key_out: Option<PathBuf>,
    /// Replace existing files
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    dry_run: DryRunArgs,
}

/// The common result of `GenerateDataKeyPair` and `GenerateDataKeyPairWithoutPlaintext`.
struct DataKeyPairResult {
    /// The private key, wrapped under the cluster's key.
    ciphertext_blob: Vec<u8>,
    /// The unwrapped private key as PKCS #8 DER, or `None` with `--without-plaintext`.
    private_key: Option<Zeroizing<Vec<u8>>>,
    public_key: Vec<u8>,
    /// The key under which the private key is wrapped.
    key_id: String,
}

/// Runs `strongroom data-key-pair`: generates an asymmetric key pair, and prints it or writes it to
/// files.
pub(crate) async fn data_key_pair(
    args: DataKeyPairArgs,
    session: CommandSession,
) -> anyhow::Result<u8> {
    let output_paths = [
        (&args.ciphertext_out, FilePrivacy::Usual),
        (&args.private_key_out, FilePrivacy::Owner),
        (&args.public_key_out, FilePrivacy::Usual),
    ];
    let result_files = ResultFiles::open_and_test(output_paths, args.force.into())?;
    let Some(pair) = generate_data_key_pair(&args, &session).await? else {
        return Ok(EXIT_SUCCESS);
    };
    let private_key = pair.private_key.as_deref().map_or(&[][..], Vec::as_slice);
    let contents = [&pair.ciphertext_blob, private_key, &pair.public_key];
    result_files.deliver(contents, session.output, "key pair", |shown| {
        print_data_key_pair(&args, &session, &pair, shown)
    })?;
    Ok(EXIT_SUCCESS)
}

/// Requests a key pair from the cluster, with or without the private key's plaintext. Returns
/// `None` after a successful dry run.
async fn generate_data_key_pair(
    args: &DataKeyPairArgs,
    session: &CommandSession,
) -> anyhow::Result<Option<DataKeyPairResult>> {
    /// The text beside the spinner while the cluster generates a data key pair.
    const PROGRESS_LABEL: &str = "generating a key pair";
    let encryption_context = context::to_map(&args.context)?;
    let (key_id, key_pair_spec) = (args.key_id.clone(), args.spec.into());
    let dry_run = args.dry_run.dry_run;
    if args.without_plaintext {
        let request = GenerateDataKeyPairWithoutPlaintextRequest {
            key_id,
            encryption_context,
            key_pair_spec,
            dry_run,
        };
        let call = session.client.generate_data_key_pair_without_plaintext(request);
        let response = args.dry_run.await_response(session.output, PROGRESS_LABEL, call).await?;
        return Ok(response.map(|response| DataKeyPairResult {
            ciphertext_blob: response.private_key_ciphertext_blob,
            private_key: None,
            public_key: response.public_key,
            key_id: response.key_id,
        }));
    }
    let request = GenerateDataKeyPairRequest { key_id, encryption_context, key_pair_spec, dry_run };
    let call = session.client.generate_data_key_pair(request);
    let response = args.dry_run.await_response(session.output, PROGRESS_LABEL, call).await?;
    Ok(response.map(|response| DataKeyPairResult {
        ciphertext_blob: response.private_key_ciphertext_blob,
        private_key: Some(Zeroizing::new(response.private_key_plaintext)),
        public_key: response.public_key,
        key_id: response.key_id,
    }))
}

/// Prints a data key pair. The three flags select whether its ciphertext, its private key and its
/// public key are included.
fn print_data_key_pair(
    args: &DataKeyPairArgs,
    session: &CommandSession,
    pair: &DataKeyPairResult,
    [blob, private_key, public_key]: [bool; 3],
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom data-key-pair`, without the parts that were written to files.
    #[derive(Serialize)]
    struct DataKeyPairView<'a> {
        #[serde(skip_serializing_if = "Option::is_none")]
        private_key_ciphertext_blob: Option<Base64<'a>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        private_key_plaintext: Option<Base64<'a>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        public_key: Option<Base64<'a>>,
        /// The key under which the private key is wrapped.
        key_id: &'a str,
        key_pair_spec: &'static str,
    }
    let output = session.output;
    let blob = blob.then_some(&pair.ciphertext_blob);
    let public_key = public_key.then_some(&pair.public_key);
    let private_key = pair.private_key.as_ref().filter(|_| private_key);
    if output.is_json() {
        return output.json(&DataKeyPairView {
            private_key_ciphertext_blob: blob.map(|blob| Base64(blob)),
            private_key_plaintext: private_key.map(|key| Base64(key)),
            public_key: public_key.map(|key| Base64(key)),
            key_id: &pair.key_id,
            key_pair_spec: names::data_key_pair_spec(args.spec.into()),
        });
    }
    output.print_text(format!("key id:      {}", pair.key_id))?;
    if let Some(key) = public_key {
        output.print_text(format!("public key:  {}", BASE64.encode(key)))?;
    }
    if let Some(blob) = blob {
        output.print_text(format!("ciphertext:  {}", BASE64.encode(blob)))?;
    }
    if let Some(key) = private_key {
        let text = Zeroizing::new(BASE64.encode(key));
        output.print_text(Zeroizing::new(format!("private key: {}", *text)).as_str())?;
    }
    Ok(())
}
