//! Converts public keys between formats: DER as the cluster returns it, PEM, JWK and OpenSSH.

use anyhow::{Context as _, bail};
use data_encoding::BASE64URL_NOPAD;
use serde::Serialize;
use strongroom_files::pem::{self, PemError};
use strongroom_ssh::SshPublicKey;
use x509_parser::{
    oid_registry::OID_SIG_ED25519,
    prelude::{FromDer as _, SubjectPublicKeyInfo},
    public_key::PublicKey,
};

/// The object identifiers of elliptic curves (SEC 2), with their names in a JSON Web Key.
const JWK_CURVES: [(&str, &str); 4] = [
    ("1.2.840.10045.3.1.7", "P-256"),
    ("1.3.132.0.34", "P-384"),
    ("1.3.132.0.35", "P-521"),
    ("1.3.132.0.10", "secp256k1"),
];
const UNSUPPORTED_SPEC: &str =
    "this form does not support keys of this spec: use --form pem or der";

/// The form that a public key is written in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum PublicKeyFormat {
    /// PEM (RFC 7468)
    Pem,
    /// `SubjectPublicKeyInfo` in DER
    Der,
    /// JSON Web Key (RFC 7517)
    Jwk,
    /// A line of `authorized_keys`
    Openssh,
}

/// Encodes a DER public key in the given format. `id` becomes the JWK's `kid` or the OpenSSH
/// comment, and `signs` sets the JWK's `use`.
///
/// # Errors
///
/// Fails if the format does not support this kind of key.
pub(crate) fn encode_public_key(
    der: &[u8],
    form: PublicKeyFormat,
    id: &str,
    signs: bool,
) -> anyhow::Result<Vec<u8>> {
    Ok(match form {
        PublicKeyFormat::Der => der.to_vec(),
        PublicKeyFormat::Pem => pem::public_key_to_pem(der).into_bytes(),
        PublicKeyFormat::Jwk => encode_as_jwk(der, id, signs)?,
        PublicKeyFormat::Openssh => {
            let key = SshPublicKey::from_der(der).context(UNSUPPORTED_SPEC)?;
            format!("{} {id}\n", key.to_line()).into_bytes()
        }
    })
}

/// Decodes a public key to DER from DER, PEM, or base64 without PEM's header and footer.
///
/// # Errors
///
/// Fails if the data has another format, is damaged, or contains several keys. The error reports
/// which.
pub(crate) fn decode_public_key(bytes: &[u8]) -> anyhow::Result<Vec<u8>> {
    match pem::parse_bare_der(bytes) {
        Some(mut der) => Ok(std::mem::take(&mut *der)),
        None => pem::public_key(bytes).map_err(|error| match error {
            PemError::Binary => anyhow::anyhow!("it is binary, but not a whole public key in DER"),
            error => error.into(),
        }),
    }
}

/// Encodes a public key as a JSON Web Key on one line.
fn encode_as_jwk(der: &[u8], id: &str, signs: bool) -> anyhow::Result<Vec<u8>> {
    /// A public key as a JSON Web Key (RFC 7517), as `strongroom key public-key --form jwk` writes
    /// it.
    #[derive(Default, Serialize)]
    struct Jwk<'a> {
        /// The key type: `RSA`, `EC` or `OKP`.
        kty: &'static str,
        /// The key's id in the cluster.
        kid: &'a str,
        /// `sig` for a signing key, and otherwise `enc`.
        #[serde(rename = "use", skip_serializing_if = "Option::is_none")]
        purpose: Option<&'static str>,
        /// The name of the elliptic curve, such as `P-256`.
        #[serde(skip_serializing_if = "Option::is_none")]
        crv: Option<&'static str>,
        /// The x coordinate of an elliptic curve point, or the whole Ed25519 public key, in
        /// base64url.
        #[serde(skip_serializing_if = "Option::is_none")]
        x: Option<String>,
        /// The y coordinate of an elliptic curve point, in base64url.
        #[serde(skip_serializing_if = "Option::is_none")]
        y: Option<String>,
        /// The RSA modulus, in base64url.
        #[serde(skip_serializing_if = "Option::is_none")]
        n: Option<String>,
        /// The RSA public exponent, in base64url.
        #[serde(skip_serializing_if = "Option::is_none")]
        e: Option<String>,
    }
    let text = |bytes: &[u8]| Some(BASE64URL_NOPAD.encode(bytes));
    let common =
        Jwk { kid: id, purpose: Some(if signs { "sig" } else { "enc" }), ..Jwk::default() };
    let (_, info) = SubjectPublicKeyInfo::from_der(der).context("the public key is damaged")?;
    let key = match info.parsed() {
        _ if info.algorithm.algorithm == OID_SIG_ED25519 => Jwk {
            kty: "OKP",
            crv: Some("Ed25519"),
            x: text(&info.subject_public_key.data),
            ..common
        },
        Ok(PublicKey::RSA(key)) => {
            // DER puts a zero before a number that would look negative, but a JWK has no sign.
            let unsigned = |number: &[u8]| text(number.strip_prefix(&[0]).unwrap_or(number));
            Jwk { kty: "RSA", n: unsigned(key.modulus), e: unsigned(key.exponent), ..common }
        }
        Ok(PublicKey::EC(point)) => {
            let curve = info.algorithm.parameters.as_ref().and_then(|named| named.as_oid().ok());
            let curve = curve.context(UNSUPPORTED_SPEC)?.to_id_string();
            let (_, name) =
                JWK_CURVES.into_iter().find(|(oid, _)| *oid == curve).context(UNSUPPORTED_SPEC)?;
            // The first byte says that the point is not compressed.
            let (_, coordinates) =
                point.data().split_first().context("the server sent no point")?;
            let (x, y) = coordinates.split_at(coordinates.len() / 2);
            Jwk { kty: "EC", crv: Some(name), x: text(x), y: text(y), ..common }
        }
        _ => bail!(UNSUPPORTED_SPEC),
    };
    let mut line = serde_json::to_vec(&key).context("can't write JSON")?;
    line.push(b'\n');
    Ok(line)
}

#[cfg(test)]
mod tests {
    use data_encoding::BASE64;

    use super::*;

    const BEGIN: &str = "-----BEGIN PUBLIC KEY-----";
    const END: &str = "-----END PUBLIC KEY-----";

    /// `SubjectPublicKeyInfo` of the key of RFC 8410, section 10.1.
    const ED25519: &str = "MCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=";

    fn der(text: &str) -> Vec<u8> {
        BASE64.decode(text.as_bytes()).unwrap()
    }

    #[test]
    fn pem_is_read_as_it_is_written() {
        let der = der(ED25519);
        let text = pem::public_key_to_pem(&der);
        assert_eq!(text, format!("{BEGIN}\n{ED25519}\n{END}\n"));
        assert_eq!(decode_public_key(text.as_bytes()).unwrap(), der);
        assert_eq!(decode_public_key(&der).unwrap(), der);
        assert_eq!(decode_public_key(ED25519.as_bytes()).unwrap(), der);
    }

    #[test]
    fn what_is_no_public_key_is_refused_by_its_cause() {
        let ec = "ecdsa-sha2-nistp256 AAAAE2VjZHNhLXNoYTItbmlzdHAyNTYAAAAIbmlzdHAyNTY= ann@desk";
        let der = der(ED25519);
        for (file, cause) in [
            (BEGIN.as_bytes(), "has no end"),
            (format!("----BEGIN PUBLIC KEY-----\n{ED25519}\n{END}").as_bytes(), "line 1"),
            (format!("——BEGIN PUBLIC KEY——\n{ED25519}\n——END PUBLIC KEY——").as_bytes(), "line 1"),
            (ec.as_bytes(), "OpenSSH"),
            (b"{\"kty\": \"EC\"}", "JWK"),
            (b"<html>", "HTML"),
            (b" \n", "empty"),
            (&der[..40], "not a whole public key"),
        ] {
            let problem = decode_public_key(file).unwrap_err().to_string();
            assert!(problem.contains(cause), "{problem}");
        }
    }

    /// OpenSSL created the keys, and `ssh-keygen -i` converted them.
    #[test]
    fn rsa_and_elliptic_curve_keys_have_the_forms_of_other_programs() {
        for (key, jwk_fields, openssh) in [
            (
                "MIGfMA0GCSqGSIb3DQEBAQUAA4GNADCBiQKBgQDJdlCdWBJY7FtwTulTT8TI4E227kbEyNA9Aq+XZD60\
                 PNtbQeiZchwTtOumGcf0BSwR69+3zwfbw3WIG56Zf5Q+HXCQjJOb33GnsuIlsKaYkzm/GECZnIU5urjJ\
                 HASu36Yed87b3H16qmNb5xgExm29eSMxQEt+KqKwZmEj/QofRQIDAQAB",
                [
                    ("e", "AQAB"),
                    (
                        "n",
                        "yXZQnVgSWOxbcE7pU0_EyOBNtu5GxMjQPQKvl2Q-tDzbW0HomXIcE7TrphnH9AUsEevft88H28N1iBue\
                 mX-UPh1wkIyTm99xp7LiJbCmmJM5vxhAmZyFObq4yRwErt-mHnfO29x9eqpjW-cYBMZtvXkjMUBLfiqi\
                 sGZhI_0KH0U",
                    ),
                ],
                Some(
                    "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAAAgQDJdlCdWBJY7FtwTulTT8TI4E227kbEyNA9Aq+XZD60\
                 PNtbQeiZchwTtOumGcf0BSwR69+3zwfbw3WIG56Zf5Q+HXCQjJOb33GnsuIlsKaYkzm/GECZnIU5urjJ\
                 HASu36Yed87b3H16qmNb5xgExm29eSMxQEt+KqKwZmEj/QofRQ==",
                ),
            ),
            (
                "MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEMnhK4yz/yEZFtyuEpXpnu6xP0/XhxG2ZS4iK2y7vxQzW\
                 1F4fRlP5lWcYMPLB9rNtbrJSD3wtqNzvk3BcgzJVoQ==",
                [("crv", "P-256"), ("y", "1tReH0ZT-ZVnGDDywfazbW6yUg98Lajc75NwXIMyVaE")],
                Some(
                    "ecdsa-sha2-nistp256 AAAAE2VjZHNhLXNoYTItbmlzdHAyNTYAAAAIbmlzdHAyNTYAAABBBDJ4SuMs\
                 /8hGRbcrhKV6Z7usT9P14cRtmUuIitsu78UM1tReH0ZT+ZVnGDDywfazbW6yUg98Lajc75NwXIMyVaE=",
                ),
            ),
            (
                "MFYwEAYHKoZIzj0CAQYFK4EEAAoDQgAEEfWd1fYzsJotNh413/xvUz0fd1igu+pBxNB/IExsBgqz9A5v\
                 14IQe5ILKYYhNaapg0ZHm1tTYLyb9VOWtTZ/hQ==",
                [("crv", "secp256k1"), ("y", "s_QOb9eCEHuSCymGITWmqYNGR5tbU2C8m_VTlrU2f4U")],
                None,
            ),
        ] {
            let encode = |form| encode_public_key(&der(key), form, "k", true);
            let jwk: serde_json::Value =
                serde_json::from_slice(&encode(PublicKeyFormat::Jwk).unwrap()).unwrap();
            for (name, value) in jwk_fields {
                assert_eq!(jwk[name], value);
            }
            let expected = openssh.map(|line| format!("{line} k\n").into_bytes());
            assert_eq!(encode(PublicKeyFormat::Openssh).ok(), expected);
        }
    }

    #[test]
    fn an_ed25519_key_has_every_form() {
        let der = der(ED25519);
        let jwk = encode_public_key(&der, PublicKeyFormat::Jwk, "k", true).unwrap();
        let jwk: serde_json::Value = serde_json::from_slice(&jwk).unwrap();
        assert_eq!(jwk["x"], "Gb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE");
        assert_eq!((&jwk["kty"], &jwk["use"]), (&"OKP".into(), &"sig".into()));
        let line = encode_public_key(&der, PublicKeyFormat::Openssh, "k", true).unwrap();
        let line = String::from_utf8(line).unwrap();
        assert!(line.starts_with("ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIBm/RAlphM3"), "{line}");
        assert!(line.ends_with(" k\n"));
    }
}
