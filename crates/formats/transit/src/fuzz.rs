//! Untrusted bytes: a request's method, URI and body, separated by spaces.

use serde_json::{Value, json};
use strongroom_fuzz::{Random, Target};

use crate::{
    CryptoInput, CryptoItem, CryptoRequest, KeySettings, TransitError, TransitOperation,
    alias_for_name, name_for_alias,
    request::{BATCH_ITEMS_MAX, PLAINTEXT_BYTES_MAX},
};

fn make_fields(random: &mut Random) -> Value {
    let names = [
        "plaintext",
        "ciphertext",
        "context",
        "bits",
        "key_version",
        "deletion_allowed",
        "auto_rotate_period",
    ];
    let values = [json!("YWJj"), json!("vault:v1:YWJj"), json!(256), json!("90d"), json!(true)];
    let fields = (0..random.below(3)).map(|_| (*random.pick(&names), random.pick(&values).clone()));
    fields.collect()
}

fn make_request(random: &mut Random) -> Vec<u8> {
    let paths =
        ["encrypt/a.b", "decrypt/a", "rewrap/a", "datakey/wrapped/a", "keys/a", "keys/a/config"];
    let mut body = make_fields(random);
    if random.one_in(4) {
        body = json!({ "batch_input": [body, make_fields(random)] });
    }
    format!("PUT /v1/transit/{} {body}", random.pick(&paths)).into_bytes()
}

/// Parses a request as a node does, and returns its key operations.
fn parse(method: &str, uri: &str, body: &[u8]) -> Result<Vec<CryptoItem>, TransitError> {
    use TransitOperation::{DataKey, Decrypt, Encrypt, Rewrap, WrappedDataKey};

    let (path, query) = uri.split_once('?').unwrap_or((uri, ""));
    let Some(found) = TransitOperation::from_request_line(method, path, query) else {
        return Ok(Vec::new());
    };
    let (operation, name) = found?;
    assert_eq!(name_for_alias(&alias_for_name(name)?).as_deref(), Some(name));
    if !matches!(operation, Encrypt | Decrypt | Rewrap | DataKey | WrappedDataKey) {
        return KeySettings::parse(operation, name, body).map(|_| Vec::new());
    }
    match CryptoRequest::parse(operation, name, body)? {
        CryptoRequest::Single(item) => Ok(vec![item]),
        CryptoRequest::Batch(batch) => batch.items.into_iter().map(|(_, item)| item).collect(),
    }
}

#[test]
fn any_request_is_within_the_limits_or_refused_briefly() {
    let words = [&b"null"[..], b"[]", b"{}", b"-1", b"1e99", b"\\ud800", b"?list=true", b"/"];
    Target { name: "transit-request", words: &words, bytes_max: 8192 }.run(make_request, |bytes| {
        let mut parts = bytes.splitn(3, |byte| *byte == b' ');
        let (method, uri) = (parts.next()?, parts.next()?);
        let parsed = parse(str::from_utf8(method).ok()?, str::from_utf8(uri).ok()?, parts.next()?);
        Some(match parsed {
            Ok(items) => {
                assert!(items.len() <= BATCH_ITEMS_MAX);
                for item in &items {
                    if let CryptoInput::Encrypt(plaintext) = &item.input {
                        assert!((1..=PLAINTEXT_BYTES_MAX).contains(&plaintext.len()));
                    }
                }
                Ok(items.len())
            }
            Err(error) => {
                assert!((1..1024).contains(&error.message.len()), "{error:?}");
                Err(error.status)
            }
        })
    });
}
