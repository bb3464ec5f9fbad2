//! The "Try it" tab of a key. It makes real calls, with the visitor's permissions and with audit
//! events.

use data_encoding::BASE64;
use strongroom_admin_workflows::optional;
use strongroom_files::pem;
use strongroom_operations::Operation;
use strongroom_wire::v1::*;
use zeroize::Zeroizing;

use super::signature::SignatureFiles;
use crate::{api::ConsoleApiClient, form::Form, problem::ConsoleError};

/// The two operations of the "Try it" tab, such as Encrypt and Decrypt. The second takes the result
/// of the first.
pub(super) struct OperationPair {
    /// The first operation of the "Try it" tab: `Encrypt`, `Sign` or `GenerateMac`.
    pub(super) make: Operation,
    /// The second operation of the "Try it" tab: `Decrypt`, `Verify` or `VerifyMac`.
    pub(super) read: Operation,
    /// The label of the first operation's button.
    pub(super) make_label: &'static str,
    /// The label of the second operation's button, such as "Decrypt it".
    pub(super) read_label: &'static str,
    /// The name of what the first operation returns, such as "Ciphertext".
    pub(super) result: &'static str,
    /// The `strongroom` subcommand for the first operation.
    pub(super) command: &'static str,
}

impl OperationPair {
    /// Returns the operations for a key's usage, or `None` if using the key needs another party.
    pub(super) fn of(key: &KeyMetadata) -> Option<Self> {
        Some(match key.key_usage() {
            KeyUsage::EncryptDecrypt => Self {
                make: Operation::Encrypt,
                read: Operation::Decrypt,
                make_label: "Encrypt it",
                read_label: "Decrypt it",
                result: "Ciphertext",
                command: "encrypt",
            },
            KeyUsage::SignVerify => Self {
                make: Operation::Sign,
                read: Operation::Verify,
                make_label: "Sign it",
                read_label: "Verify it",
                result: "Signature",
                command: "sign",
            },
            KeyUsage::GenerateVerifyMac => Self {
                make: Operation::GenerateMac,
                read: Operation::VerifyMac,
                make_label: "Compute its MAC",
                read_label: "Verify it",
                result: "MAC",
                command: "mac",
            },
            _ => return None,
        })
    }

    /// Returns `true` if the "Try it" tab encrypts and decrypts, as opposed to signing or computing
    /// a MAC.
    pub(super) fn encrypts(&self) -> bool {
        self.make == Operation::Encrypt
    }
}

/// The input and result of one operation in the "Try it" tab, for the template `attempt.html`.
#[derive(Default)]
pub(super) struct KeyTryout {
    /// The submitted form of the "Try it" tab, for filling in its fields again.
    pub(super) form: Form,
    /// The ciphertext, signature or MAC, in base64.
    pub(super) result: String,
    /// The plaintext that a trial decryption returned, in base64 if it is binary.
    pub(super) decrypted: Zeroizing<String>,
    /// The files for verifying a signature that was just made.
    pub(super) signature_files: Option<SignatureFiles>,
    /// The message to show if the trial operation succeeded, or empty.
    pub(super) success: &'static str,
    /// The error message to show if the trial operation failed, or empty.
    pub(super) problem: String,
}

/// Returns the key operation that the form of the "Try it" tab requests, or `None` if it is
/// unknown.
fn operation(form: &Form) -> Option<Operation> {
    Operation::from_name(form.text("operation"))
}

/// Returns `true` if the form's operation would be useful to somebody who found an unattended
/// browser.
pub(super) fn needs_recent_sign_in(form: &Form) -> bool {
    !matches!(operation(form), Some(Operation::Encrypt | Operation::Verify | Operation::VerifyMac))
}

/// Says what the form's operation does, for the page that asks for the visitor's credentials.
pub(super) fn action(form: &Form) -> String {
    let name = operation(form).map_or("an unknown operation", Operation::name);
    format!("call {name} with this key")
}

impl KeyTryout {
    /// Runs the key operation that the form of the "Try it" tab requests, and returns its result or
    /// error for display.
    pub(super) async fn run(
        api: &ConsoleApiClient,
        key_id: &str,
        form: &Form,
    ) -> Result<Self, ConsoleError> {
        let result = form.text("encoded").to_owned();
        let mut tryout = Self { form: form.clone(), result, ..Self::default() };
        let outcome = match operation(form) {
            Some(Operation::Encrypt) => tryout.encrypt(api, key_id).await,
            Some(Operation::Decrypt) => tryout.decrypt(api, key_id).await,
            Some(Operation::Sign) => tryout.sign(api, key_id).await,
            Some(operation) => tryout.verify_or_authenticate(api, key_id, operation).await,
            None => Err(unknown_operation_error()),
        };
        match outcome {
            Ok(success) => tryout.success = success,
            Err(problem) => tryout.problem = problem.shown()?,
        }
        Ok(tryout)
    }

    /// Encrypts the plaintext from the form of the "Try it" tab, stores the ciphertext, and returns
    /// the success message.
    async fn encrypt(
        &mut self,
        api: &ConsoleApiClient,
        key_id: &str,
    ) -> Result<&'static str, ConsoleError> {
        let request = EncryptRequest {
            key_id: key_id.to_owned(),
            plaintext: self.text("plaintext"),
            encryption_context: self.form.context("context")?,
            encryption_algorithm: self
                .algorithm("ENCRYPTION", EncryptionAlgorithm::from_str_name)?,
            dry_run: false,
        };
        self.result = BASE64.encode(&api.send(request).await?.ciphertext_blob);
        Ok("The text is encrypted.")
    }

    /// Decrypts the ciphertext from the form of the "Try it" tab, stores the plaintext, and returns
    /// the success message.
    async fn decrypt(
        &mut self,
        api: &ConsoleApiClient,
        key_id: &str,
    ) -> Result<&'static str, ConsoleError> {
        let request = DecryptRequest {
            key_id: key_id.to_owned(),
            ciphertext_blob: self.decode_result()?,
            encryption_context: self.form.context("context")?,
            encryption_algorithm: self
                .algorithm("ENCRYPTION", EncryptionAlgorithm::from_str_name)?,
            ..<_>::default()
        };
        let plaintext = Zeroizing::new(api.send(request).await?.plaintext);
        let is_shown = |c: char| !c.is_control() || "\r\n\t".contains(c);
        let (text, success) = match str::from_utf8(&plaintext) {
            Ok(text) if text.chars().all(is_shown) => (text.to_owned(), "It is decrypted."),
            _ => (
                BASE64.encode(&plaintext),
                "It is decrypted. It is binary, so you see it in base64.",
            ),
        };
        self.decrypted = Zeroizing::new(text);
        Ok(success)
    }

    /// Signs the form's message, stores the signature with its files, and returns the success message.
    async fn sign(
        &mut self,
        api: &ConsoleApiClient,
        key_id: &str,
    ) -> Result<&'static str, ConsoleError> {
        let request = SignRequest {
            key_id: key_id.to_owned(),
            message: self.text("message"),
            message_type: MessageType::Raw.into(),
            signing_algorithm: self.algorithm("SIGNING", SigningAlgorithm::from_str_name)?,
            dry_run: false,
        };
        let (algorithm, message) = (request.signing_algorithm(), request.message.clone());
        let public_key = optional::look_up(api, GetPublicKeyRequest { key_id: key_id.to_owned() });
        let public_key = public_key.await?.map(|found| pem::public_key_to_pem(&found.public_key));
        let signature = api.send(request).await?.signature;
        self.signature_files = Some(SignatureFiles::new(
            key_id,
            public_key.as_deref(),
            algorithm,
            &message,
            &signature,
        ));
        self.result = BASE64.encode(&signature);
        Ok("The message is signed.")
    }

    /// Verifies a signature, or creates or verifies a MAC.
    async fn verify_or_authenticate(
        &mut self,
        api: &ConsoleApiClient,
        key_id: &str,
        operation: Operation,
    ) -> Result<&'static str, ConsoleError> {
        let (key_id, message) = (key_id.to_owned(), self.text("message"));
        let signing = self.algorithm("SIGNING", SigningAlgorithm::from_str_name);
        let mac = self.algorithm("MAC", MacAlgorithm::from_str_name);
        let (message_type, dry_run) = (MessageType::Raw.into(), false);
        Ok(match operation {
            Operation::Verify => {
                let (signature, signing_algorithm) = (self.decode_result()?, signing?);
                api.send(VerifyRequest {
                    key_id,
                    message,
                    message_type,
                    signature,
                    signing_algorithm,
                    dry_run,
                })
                .await?;
                "The signature is valid."
            }
            Operation::GenerateMac => {
                let request = GenerateMacRequest { key_id, message, mac_algorithm: mac?, dry_run };
                self.result = BASE64.encode(&api.send(request).await?.mac);
                "The MAC is computed."
            }
            Operation::VerifyMac => {
                let (mac_algorithm, mac) = (mac?, self.decode_result()?);
                api.send(VerifyMacRequest { key_id, message, mac_algorithm, mac, dry_run }).await?;
                "The MAC is valid."
            }
            _ => return Err(unknown_operation_error()),
        })
    }

    /// Returns a text field as bytes with LF line endings. Browsers send every line ending as CR
    /// LF, whatever was typed.
    fn text(&self, field: &str) -> Vec<u8> {
        self.form.text(field).replace("\r\n", "\n").into_bytes()
    }

    /// Decodes the ciphertext, signature or MAC that the visitor submitted in base64.
    fn decode_result(&self) -> Result<Vec<u8>, ConsoleError> {
        let bytes = strongroom_files::digits::base64(&self.result);
        bytes.map(|bytes| bytes.to_vec()).ok_or_else(|| {
            ConsoleError::refused("This is not base64. Commands write it with `--encoding base64`.")
        })
    }

    /// Parses the form's `algorithm` field as an encryption, signing or MAC algorithm, and returns
    /// its protobuf number.
    fn algorithm<A: Into<i32>>(
        &self,
        kind: &str,
        named: fn(&str) -> Option<A>,
    ) -> Result<i32, ConsoleError> {
        let algorithm = named(&format!("{kind}_ALGORITHM_{}", self.form.text("algorithm")));
        algorithm
            .map(Into::into)
            .ok_or_else(|| ConsoleError::refused("There is no such algorithm."))
    }
}

/// Returns the error for a "Try it" form that names no supported key operation.
fn unknown_operation_error() -> ConsoleError {
    ConsoleError::refused("The form has an unknown operation.")
}
