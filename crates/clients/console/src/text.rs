//! Formats values for display. Names are those of AWS KMS.

use jiff::Timestamp;
pub(crate) use strongroom_base::text::span_text as span;
use strongroom_wire::v1::{KeySpec, KeyState, KeyUsage, NodeState, Role};

/// Formats a time in UTC to the minute, or as `–` if it is 0.
pub(crate) fn time(unix_ms: u64) -> String {
    strftime(unix_ms, "%Y-%m-%d %H:%M")
}

/// Formats a time in UTC to the second.
pub(crate) fn exact_time(unix_ms: u64) -> String {
    strftime(unix_ms, "%Y-%m-%d %H:%M:%S")
}

/// Formats the date of a time in UTC.
pub(crate) fn date(unix_ms: u64) -> String {
    strftime(unix_ms, "%Y-%m-%d")
}

/// Formats a time in UTC with a `strftime` pattern, or as `–` if it is 0 or out of range.
fn strftime(unix_ms: u64, form: &str) -> String {
    let time = i64::try_from(unix_ms).ok().filter(|ms| *ms > 0);
    let time = time.and_then(|ms| Timestamp::from_millisecond(ms).ok());
    time.map_or_else(|| "–".to_owned(), |time| time.strftime(form).to_string())
}

/// Returns the current time in Unix milliseconds.
pub(crate) fn now_ms() -> u64 {
    u64::try_from(Timestamp::now().as_millisecond()).unwrap_or_default()
}

/// Formats a count with its noun, such as `1 key` or `2 keys`.
pub(crate) fn plural(count: u64, what: &str) -> String {
    strongroom_base::text::plural(number(count), what)
}

/// Formats a number with thin spaces between thousands.
pub(crate) fn number(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push('\u{202f}');
        }
        text.push(digit);
    }
    text
}

/// Formats a size in its largest binary unit.
pub(crate) fn bytes(bytes: u64) -> String {
    format!("{:.0}", bytesize::ByteSize(bytes).display().iec())
}

/// Formats a duration in microseconds as milliseconds.
pub(crate) fn millis(us: u64) -> String {
    if us < 10_000 { format!("{:.1} ms", us as f64 / 1000.0) } else { format!("{} ms", us / 1000) }
}

/// Returns the display name of a key state.
pub(crate) fn key_state(state: i32) -> &'static str {
    match KeyState::try_from(state) {
        Ok(KeyState::Enabled) => "Enabled",
        Ok(KeyState::Disabled) => "Disabled",
        Ok(KeyState::PendingDeletion) => "Pending deletion",
        Ok(KeyState::PendingImport) => "Pending import",
        Ok(KeyState::Unavailable) => "Unavailable",
        _ => "Unknown",
    }
}

/// Returns the CSS class of the badge for a key state.
pub(crate) fn state_tone(state: i32) -> &'static str {
    match KeyState::try_from(state) {
        Ok(KeyState::Enabled) => "good",
        Ok(KeyState::PendingDeletion | KeyState::Unavailable) => "bad",
        Ok(KeyState::PendingImport) => "warn",
        _ => "plain",
    }
}

/// Returns the AWS name of a key spec, such as `SYMMETRIC_DEFAULT`.
pub(crate) fn key_spec(spec: i32) -> &'static str {
    let name = KeySpec::try_from(spec).unwrap_or_default().as_str_name();
    name.trim_start_matches("KEY_SPEC_")
}

/// Describes a key spec, and when to choose it.
pub(crate) fn spec_purpose(spec: KeySpec) -> &'static str {
    match spec {
        KeySpec::SymmetricDefault => {
            "AES-256, for data keys, files and secrets. Right for most applications"
        }
        KeySpec::Rsa2048 => "RSA with 2048 bits, which all software supports",
        KeySpec::Rsa3072 => "RSA with 3072 bits, for use beyond 2030",
        KeySpec::Rsa4096 => "RSA with 4096 bits, the slowest",
        KeySpec::EccNistP256 => "Curve P-256: small, fast and widely supported",
        KeySpec::EccNistP384 => "Curve P-384, if rules ask for 192 bits of security",
        KeySpec::EccNistP521 => "Curve P-521, the largest",
        KeySpec::EccSecgP256k1 => "Curve secp256k1, for blockchains",
        KeySpec::EccNistEdwards25519 => "Ed25519, as in SSH",
        KeySpec::Hmac256 => "HMAC with SHA-256, as in JWTs and webhooks",
        KeySpec::Hmac224 => "HMAC with SHA-224",
        KeySpec::Hmac384 => "HMAC with SHA-384",
        KeySpec::Hmac512 => "HMAC with SHA-512",
        KeySpec::MlDsa44 | KeySpec::MlKem512 => "Post-quantum, the smallest",
        KeySpec::MlDsa65 | KeySpec::MlKem768 => "Post-quantum, the usual size",
        KeySpec::MlDsa87 | KeySpec::MlKem1024 => "Post-quantum, the strongest",
        _ => "",
    }
}

/// Formats the name and value of an event's detail or parameter. For example, `due_ms` with a
/// number becomes `due` with a time.
pub(crate) fn fact(name: &str, value: &str) -> (String, String) {
    match (name.strip_suffix("_ms"), value.parse()) {
        _ if name.contains(':') => (name.to_owned(), value.to_owned()),
        (Some(name), Ok(0)) => (name.replace('_', " "), "never".to_owned()),
        (Some(name), Ok(ms)) => (name.replace('_', " "), format!("{} UTC", time(ms))),
        _ => (name.replace('_', " "), value.to_owned()),
    }
}

/// Returns the kind of key that a spec means: `Symmetric`, `HMAC` or `Asymmetric`.
pub(crate) fn key_type(spec: i32) -> &'static str {
    match key_spec(spec) {
        "SYMMETRIC_DEFAULT" => "Symmetric",
        name if name.starts_with("HMAC") => "HMAC",
        _ => "Asymmetric",
    }
}

/// Returns the display name of a key usage.
pub(crate) fn key_usage(usage: i32) -> &'static str {
    match KeyUsage::try_from(usage) {
        Ok(KeyUsage::EncryptDecrypt) => "Encrypt and decrypt",
        Ok(KeyUsage::SignVerify) => "Sign and verify",
        Ok(KeyUsage::GenerateVerifyMac) => "Generate and verify MACs",
        Ok(KeyUsage::KeyAgreement) => "Key agreement",
        Ok(KeyUsage::EncapsulateDecapsulate) => "Encapsulate and decapsulate",
        Ok(KeyUsage::SignSshCertificates) => "Sign SSH certificates",
        _ => "Unknown",
    }
}

/// Returns the display name of a node state.
pub(crate) fn node_state(state: NodeState) -> &'static str {
    match state {
        NodeState::Uninitialised => "Uninitialised",
        NodeState::Sealed => "Sealed",
        NodeState::Verifying => "Verifying",
        NodeState::Unsealed => "Unsealed",
        NodeState::Unspecified => "Down",
    }
}

/// Returns the CSS class of the badge for a node state.
pub(crate) fn node_tone(state: NodeState) -> &'static str {
    match state {
        NodeState::Unsealed => "good",
        NodeState::Sealed | NodeState::Verifying | NodeState::Uninitialised => "warn",
        NodeState::Unspecified => "bad",
    }
}

/// Returns the display name of a fixed role.
pub(crate) fn role(role: i32) -> &'static str {
    match Role::try_from(role) {
        Ok(Role::Administrator) => "administrator",
        Ok(Role::User) => "user",
        Ok(Role::Auditor) => "auditor",
        Ok(Role::Policy) => "policy",
        _ => "none",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_numbers_are_readable() {
        assert_eq!(time(1_766_300_000_000), "2025-12-21 06:53");
        assert_eq!((time(0), date(u64::MAX)), ("–".to_owned(), "–".to_owned()));
        assert_eq!(fact("due_ms", "1766300000000"), ("due".into(), "2025-12-21 06:53 UTC".into()));
        assert_eq!(number(1_234_567), "1\u{202f}234\u{202f}567");
        assert_eq!((number(999), number(0)), ("999".to_owned(), "0".to_owned()));
        assert_eq!(plural(2, "key"), "2 keys");
        assert_eq!(
            (plural(1, "policy"), plural(0, "policy")),
            ("1 policy".into(), "0 policies".into())
        );
        assert_eq!((bytes(0), bytes(3 << 30)), ("0 B".to_owned(), "3 GiB".to_owned()));
        assert_eq!((millis(1_549), millis(12_345)), ("1.5 ms".to_owned(), "12 ms".to_owned()));
    }

    #[test]
    fn every_value_has_a_name() {
        assert_eq!(key_spec(KeySpec::EccNistP256.into()), "ECC_NIST_P256");
        assert_eq!(key_type(KeySpec::Hmac256.into()), "HMAC");
        assert!((1..=5).all(|state| key_state(state) != "Unknown"));
        assert!((1..=5).all(|usage| key_usage(usage) != "Unknown"));
        assert_eq!(key_state(99), "Unknown");
    }
}
