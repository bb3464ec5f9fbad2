//! The bodies of requests: those that encrypt and decrypt, and those that set up a key.

use data_encoding::BASE64;
use serde_json::Value;

use crate::{Ciphertext, TransitError, TransitOperation, fields::Fields};

/// The most items in `batch_input`, which is also the limit of a gRPC batch.
pub(crate) const BATCH_ITEMS_MAX: usize = 256;
/// The largest plaintext, as in AWS KMS.
pub(crate) const PLAINTEXT_BYTES_MAX: usize = 4096;
/// The HTTP status of a batch in which some items fail, unless the request names another.
const DEFAULT_FAILURE_STATUS: u16 = 400;
const DAY_SECONDS: u64 = 86_400;
const NO_CONVERGENCE: &str = "there is no convergent encryption. Store a MAC to find equal values";

/// A request to `encrypt`, `decrypt`, `rewrap` or `datakey`.
pub enum CryptoRequest {
    Single(CryptoItem),
    Batch(Batch),
}

/// The items of a request's `batch_input`.
pub struct Batch {
    /// Each item's `reference`, which its result repeats, and the item or its mistake.
    pub items: Vec<(String, Result<CryptoItem, TransitError>)>,
    /// The HTTP status of the response if some items fail and others succeed.
    pub partial_failure_status: u16,
}

/// One key operation. It is not `Debug`, because it may hold a plaintext.
pub struct CryptoItem {
    pub input: CryptoInput,
    /// The encryption context that stands for the request's `context` and `associated_data`.
    pub context: Vec<(String, String)>,
    /// The version that must encrypt, if the request names one.
    pub key_version: Option<u32>,
}

/// What a key operation works on.
pub enum CryptoInput {
    Encrypt(Vec<u8>),
    Decrypt(Ciphertext),
    Rewrap(Ciphertext),
    DataKey { bytes: u32, returns_plaintext: bool },
}

impl CryptoRequest {
    /// Parses the body of a request for `operation` on the key `name`.
    ///
    /// # Errors
    ///
    /// Names the field that is wrong or not supported.
    pub fn parse(
        operation: TransitOperation,
        name: &str,
        body: &[u8],
    ) -> Result<Self, TransitError> {
        let mut fields = Fields::from_body(body)?;
        read_neutral_fields(operation, name, &mut fields)?;
        let status = read_partial_failure_status(&mut fields)?;
        fields.require_off("reference", "only the items of batch_input have one")?;
        let form = format_args!("a list of 1 to {BATCH_ITEMS_MAX} requests");
        let batch = fields.take("batch_input", form, |value| match value {
            Value::Array(items) if (1..=BATCH_ITEMS_MAX).contains(&items.len()) => Some(items),
            _ => None,
        })?;
        let Some(batch) = batch else {
            return CryptoItem::read(operation, fields).map(Self::Single);
        };
        // hvac's functions require these arguments beside a batch, so its users pass empty ones.
        for field in ["plaintext", "ciphertext", "context", "associated_data", "key_version"] {
            fields.require_off(field, "put it into each item of batch_input")?;
        }
        fields.finish()?;
        let read = |item| {
            let mut fields = Fields::from_value(item)?;
            let reference = fields.text("reference")?.unwrap_or_default();
            let read_item = || {
                // VaultSharp has one type for a request and its items, with the same defaults.
                read_neutral_fields(operation, name, &mut fields)?;
                let own_status = read_partial_failure_status(&mut fields)?;
                if ![status, DEFAULT_FAILURE_STATUS].contains(&own_status) {
                    let message = "partial_failure_response_code belongs beside batch_input";
                    return Err(TransitError::invalid(message));
                }
                CryptoItem::read(operation, fields)
            };
            Ok((reference, read_item()))
        };
        let items = batch.into_iter().map(read).collect::<Result<_, TransitError>>()?;
        Ok(Self::Batch(Batch { items, partial_failure_status: status }))
    }
}

/// Reads the fields that a request or an item can only have with the value that the cluster uses
/// anyway. Many clients send every field, with its default if the program sets none.
fn read_neutral_fields(
    operation: TransitOperation,
    name: &str,
    fields: &mut Fields,
) -> Result<(), TransitError> {
    fields.require_as_in_path("name", name)?;
    match operation {
        TransitOperation::DataKey => fields.require_as_in_path("plaintext", "plaintext")?,
        TransitOperation::WrappedDataKey => fields.require_as_in_path("plaintext", "wrapped")?,
        _ => {}
    }
    // Vault's `encrypt` takes these two for a key that it would create.
    read_key_type(fields)?;
    fields.require_off("convergent_encryption", NO_CONVERGENCE)?;
    for field in ["nonce", "iv"] {
        fields.require_off(field, "the cluster chooses each nonce")?;
    }
    for field in ["padding_scheme", "encrypt_padding_scheme", "decrypt_padding_scheme"] {
        fields.require_off(field, "it is for RSA keys")?;
    }
    Ok(())
}

fn read_partial_failure_status(fields: &mut Fields) -> Result<u16, TransitError> {
    let status = fields.scalar("partial_failure_response_code", "an HTTP status", |text| {
        text.parse::<u16>().ok().filter(|status| matches!(status, 0 | 200..600))
    })?;
    Ok(status.filter(|status| *status != 0).unwrap_or(DEFAULT_FAILURE_STATUS))
}

impl CryptoItem {
    fn read(operation: TransitOperation, mut fields: Fields) -> Result<Self, TransitError> {
        let mut ciphertext = || Ciphertext::parse(&fields.text("ciphertext")?.unwrap_or_default());
        let input = match operation {
            TransitOperation::Decrypt => CryptoInput::Decrypt(ciphertext()?),
            TransitOperation::Rewrap => CryptoInput::Rewrap(ciphertext()?),
            TransitOperation::Encrypt => {
                let plaintext = fields.bytes("plaintext")?;
                if !(1..=PLAINTEXT_BYTES_MAX).contains(&plaintext.len()) {
                    return Err(TransitError::invalid(format!(
                        "plaintext must have 1 to {PLAINTEXT_BYTES_MAX} bytes, not {}. Encrypt \
                         larger values with a key from datakey",
                        plaintext.len()
                    )));
                }
                CryptoInput::Encrypt(plaintext)
            }
            _ => {
                let bits = fields.scalar("bits", "128, 256 or 512", |text| {
                    text.parse().ok().filter(|it| matches!(it, 128 | 256 | 512))
                })?;
                let returns_plaintext = operation == TransitOperation::DataKey;
                CryptoInput::DataKey { bytes: bits.unwrap_or(256) / 8, returns_plaintext }
            }
        };
        // These names and the encoding are a stored format: see `docs/integrations/transit.md`.
        let mut context = Vec::new();
        for name in ["context", "associated_data"] {
            let bytes = fields.bytes(name)?;
            if !bytes.is_empty() {
                context.push((format!("transit:{name}"), BASE64.encode(&bytes)));
            }
        }
        let mut key_version = fields.number("key_version")?.filter(|version| *version != 0);
        if let CryptoInput::Decrypt(ciphertext) = &input
            && key_version.take().is_some_and(|version| version != ciphertext.version)
        {
            return Err(TransitError::invalid("key_version must be 0 or that of the ciphertext"));
        }
        // Vault has one type for the items of `encrypt` and `decrypt`.
        for field in ["plaintext", "ciphertext"] {
            fields.require_off(field, "this path does not take it")?;
        }
        fields.finish().map(|()| Self { input, context, key_version })
    }
}

/// What a request to create, configure or rotate a key sets. `None` leaves a setting as it is.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct KeySettings {
    pub min_decryption_version: Option<u32>,
    /// The version that alone may encrypt, if the request names one. It must be the latest.
    pub min_encryption_version: Option<u32>,
    pub deletion_allowed: Option<bool>,
    /// The days between automatic rotations, or 0 for none.
    pub rotation_days: Option<u32>,
}

impl KeySettings {
    /// Parses the body of a request for `operation` on the key `name`.
    ///
    /// # Errors
    ///
    /// Names the field that is wrong or not supported.
    pub fn parse(
        operation: TransitOperation,
        name: &str,
        body: &[u8],
    ) -> Result<Self, TransitError> {
        let (mut fields, mut settings) = (Fields::from_body(body)?, Self::default());
        fields.require_as_in_path("name", name)?;
        for field in ["managed_key_name", "managed_key_id"] {
            fields.require_off(field, "there are no managed keys")?;
        }
        match operation {
            TransitOperation::CreateKey => {
                read_key_type(&mut fields)?;
                // Every key binds the context, as a derived key does.
                fields.boolean("derived")?;
                fields.require_off("convergent_encryption", NO_CONVERGENCE)?;
                fields.scalar("key_size", "0 or 32: every key has 256 bits", |bytes| {
                    matches!(bytes, "" | "0" | "32").then_some(())
                })?;
                for field in
                    ["context", "parameter_set", "hybrid_key_type_ec", "hybrid_key_type_pqc"]
                {
                    fields.require_off(field, "it is for asymmetric keys")?;
                }
            }
            TransitOperation::ConfigureKey => {
                let version = fields.number("min_decryption_version")?;
                settings.min_decryption_version = version.map(|version| version.max(1));
                settings.deletion_allowed = fields.boolean("deletion_allowed")?;
                settings.min_encryption_version =
                    fields.number("min_encryption_version")?.filter(|version| *version != 0);
            }
            _ => return fields.finish().map(|()| settings),
        }
        let form = "0, or a duration of 90 to 2560 whole days, such as \"8760h\"";
        settings.rotation_days = fields.scalar("auto_rotate_period", form, rotation_days)?;
        for field in ["exportable", "allow_plaintext_backup"] {
            fields.require_off(field, "keys never leave the cluster")?;
        }
        fields.finish().map(|()| settings)
    }
}

/// Accepts the two types of symmetric keys with 256 bits. Both get the cluster's usual key, because
/// Ceph can only ask for the second.
fn read_key_type(fields: &mut Fields) -> Result<(), TransitError> {
    let form = "aes256-gcm96 or chacha20-poly1305. Other keys need the protocol of AWS KMS or gRPC";
    let is_known = |name: &str| matches!(name, "" | "aes256-gcm96" | "chacha20-poly1305");
    fields.scalar("type", form, |name| is_known(name).then_some(())).map(drop)
}

/// Converts seconds, or a duration such as `2160h0m0s` or `90d`, to a period that keys can have.
fn rotation_days(text: &str) -> Option<u32> {
    let mut seconds = 0_u64;
    for part in text.split_inclusive(['d', 'h', 'm', 's']) {
        let units = [('d', DAY_SECONDS), ('h', 3600), ('m', 60), ('s', 1)];
        let counted =
            units.iter().find_map(|(name, unit)| Some((part.strip_suffix(*name)?, *unit)));
        let (count, unit) = counted.unwrap_or((part, 1));
        seconds = seconds.checked_add(count.parse::<u64>().ok()?.checked_mul(unit)?)?;
    }
    let days = u32::try_from(seconds / DAY_SECONDS).ok()?;
    (seconds.is_multiple_of(DAY_SECONDS) && matches!(days, 0 | 90..=2560)).then_some(days)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{TransitOperation::*, *};

    fn parse(operation: TransitOperation, body: &Value) -> Result<CryptoRequest, TransitError> {
        CryptoRequest::parse(operation, "orders", body.to_string().as_bytes())
    }

    #[test]
    fn context_and_associated_data_become_the_documented_encryption_context() {
        let body = json!({
            "plaintext": "aGk=\n", "context": "YQ==\n", "associated_data": "Yg==",
            "key_version": "0", "nonce": null,
        });
        let Ok(CryptoRequest::Single(item)) = parse(Encrypt, &body) else { panic!() };
        let expected = [("transit:context", "YQ=="), ("transit:associated_data", "Yg==")];
        assert_eq!(item.context, expected.map(|(name, value)| (name.into(), value.into())));
        assert!(matches!(item.input, CryptoInput::Encrypt(it) if it == b"hi"));
        assert_eq!(item.key_version, None);
    }

    #[test]
    fn what_is_not_obeyed_is_refused_by_name() {
        let many = vec![json!({}); BATCH_ITEMS_MAX + 1];
        for (operation, body, words) in [
            (Encrypt, json!({ "plaintext": "" }), "1 to 4096 bytes, not 0"),
            (Encrypt, json!({ "plaintext": BASE64.encode(&[0; 4097]) }), "not 4097"),
            (Encrypt, json!({ "plaintext": "hello" }), "plaintext must be base64"),
            (Encrypt, json!({ "plaintext": "aGk=", "nonce": "aGk=" }), "nonce"),
            (Encrypt, json!({ "plaintext": "aGk=", "contxt": "aGk=" }), "\"contxt\""),
            (Encrypt, json!({ "convergent_encryption": true }), "convergent"),
            (Encrypt, json!({ "batch_input": [{}], "context": "aGk=" }), "each item"),
            (DataKey, json!({ "batch_input": many }), "1 to 256"),
            (DataKey, json!({ "bits": 192 }), "bits"),
            (Decrypt, json!({}), "invalid ciphertext"),
            (Encrypt, json!({ "plaintext": "aGk=", "name": "other" }), "name must be"),
            (Encrypt, json!({ "plaintext": "aGk=", "padding_scheme": "oaep" }), "RSA"),
            (Encrypt, json!({ "plaintext": "aGk=", "ciphertext": "vault:v1:AQID" }), "ciphertext"),
            (Decrypt, json!({ "ciphertext": "vault:v1:AQID", "key_version": 2 }), "key_version"),
            (WrappedDataKey, json!({ "plaintext": "plaintext" }), "plaintext must be"),
        ] {
            let error = parse(operation, &body).err().unwrap();
            assert!(error.message.contains(words), "{error:?}");
        }
        for (operation, body) in [
            (CreateKey, r#"{"type":"ed25519"}"#),
            (CreateKey, r#"{"exportable":"true"}"#),
            (CreateKey, r#"{"auto_rotate_period":"24h"}"#),
            (CreateKey, r#"{"name":"other"}"#),
            (CreateKey, r#"{"key_size":64}"#),
            (ConfigureKey, r#"{"min_encryption_version":-1}"#),
            (RotateKey, r#"{"managed_key_name":"a"}"#),
        ] {
            let error = KeySettings::parse(operation, "orders", body.as_bytes()).unwrap_err();
            assert!(error.message.contains(body.split('"').nth(1).unwrap()), "{error:?}");
        }
    }

    #[test]
    fn fields_that_ask_for_nothing_are_accepted() {
        // The defaults of VaultSharp's `EncryptionItem`, and of the fields in Vault's own schema.
        let defaults = json!({
            "name": "orders", "plaintext": "", "ciphertext": "", "context": null, "nonce": "",
            "associated_data": "", "key_version": 0, "type": "aes256-gcm96", "reference": "",
            "convergent_encryption": false, "partial_failure_response_code": 400,
            "padding_scheme": "", "encrypt_padding_scheme": "", "decrypt_padding_scheme": "",
        });
        let with = |field: &str, value: Value| {
            let mut body = defaults.clone();
            body[field] = value;
            body
        };
        for (operation, item) in [
            (Encrypt, with("plaintext", json!("aGk="))),
            (Decrypt, with("ciphertext", json!("vault:v1:AQID"))),
            (Rewrap, with("ciphertext", json!("vault:v1:AQID"))),
            (DataKey, with("partial_failure_response_code", json!(0))),
            (WrappedDataKey, with("plaintext", json!("wrapped"))),
        ] {
            assert_eq!(parse(operation, &item).err(), None, "{item}");
            let mut wrong = item.clone();
            wrong["convergent_encryption"] = true.into();
            let mut request = with("batch_input", json!([item, wrong]));
            request["partial_failure_response_code"] = 207.into();
            let Ok(CryptoRequest::Batch(batch)) = parse(operation, &request) else { panic!() };
            let are_valid = Vec::from_iter(batch.items.iter().map(|(_, item)| item.is_ok()));
            assert_eq!((are_valid, batch.partial_failure_status), (vec![true, false], 207));
        }
        for (operation, body) in [
            (CreateKey, r#"{"name":"orders","key_size":0,"parameter_set":"","context":""}"#),
            (ConfigureKey, r#"{"name":"orders","min_encryption_version":0,"exportable":false}"#),
            (RotateKey, r#"{"name":"orders","managed_key_name":"","managed_key_id":""}"#),
        ] {
            let settings = KeySettings::parse(operation, "orders", body.as_bytes());
            assert_eq!(settings, Ok(KeySettings::default()), "{body}");
        }
    }

    #[test]
    fn a_period_can_be_written_as_vault_reads_it() {
        for text in ["90d", "2160h", "2160h0m0s", "7776000"] {
            assert_eq!(rotation_days(text), Some(90), "{text}");
        }
        assert_eq!(["0", "0s"].map(rotation_days), [Some(0); 2]);
        assert_eq!(["2161h", "d", "-90d", "99999999999999999999d"].map(rotation_days), [None; 4]);
    }
}
