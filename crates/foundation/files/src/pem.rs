//! Extracts certificates and keys from PEM (RFC 7468).
//!
//! Text outside the sections is ignored, whatever its encoding, because OpenSSL writes names there.
//! The PEM library skips a section whose border (its `BEGIN` or `END` line) is damaged. This module
//! refuses such a file, so that no certificate of a bundle is lost. Sections may follow each other
//! on one line, and line ends may be written as `\n`, as in JSON and environment variables. If a
//! file has two different keys, none is chosen.

use std::collections::BTreeSet;

use pem::{EncodeConfig, LineEnding, Pem};
use strongroom_secmem::scrubbed;
use zeroize::Zeroizing;

use crate::{
    digits,
    text::{self, TextError},
};

/// The number of hyphens on each side of a border.
const BORDER_HYPHENS: usize = 5;
const CERTIFICATE_PEM_LABEL: &str = "CERTIFICATE";
/// The ending that the PEM labels of all private key formats share.
const PRIVATE_KEY_PEM_LABEL: &str = "PRIVATE KEY";
const PUBLIC_KEY_PEM_LABEL: &str = "PUBLIC KEY";

/// How an error message describes an OpenSSH public key that was supplied instead of PEM.
const OPENSSH_KEY_DESCRIPTION: &str =
    "a public key in OpenSSH's format (`ssh-keygen -e -m PKCS8 -f FILE` converts it)";
/// The first bytes of files in other formats, each with a description of the format.
const FOREIGN_FORMATS: [(&[u8], &str); 5] = [
    (b"<", "HTML or XML, such as a web page"),
    (b"{", "JSON, such as a JWK"),
    (b"ssh-", OPENSSH_KEY_DESCRIPTION),
    (b"ecdsa-sha2-", OPENSSH_KEY_DESCRIPTION),
    (b"---- BEGIN SSH2", "a key in the format of RFC 4716"),
];

/// Why a PEM file was refused. Each message is meant to follow the file's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PemError {
    /// The file has no section of the wanted kind.
    #[error("it holds no {wanted} in PEM form{}", format_found_labels(found))]
    Missing {
        /// The label of the wanted section.
        wanted: &'static str,
        /// The labels of the sections that the file does have.
        found: Vec<String>,
    },
    /// The file contains nothing but white space.
    #[error("it is empty")]
    Empty,
    /// The file is text in another format.
    #[error("it is {0}, not PEM")]
    Foreign(&'static str),
    /// The file's text encoding is not supported.
    #[error("{0}")]
    Encoding(TextError),
    /// A section is in another encoding than the file's start announces, so it would be skipped.
    #[error(
        "it is UTF-16 without a byte-order mark, or it mixes UTF-16 with another encoding, as `>>` \
         in PowerShell causes it: save every part as UTF-8"
    )]
    MixedEncodings,
    /// The file has several different keys, but only one is wanted.
    #[error("it holds {count} different keys: keep only the one that you mean")]
    Several {
        /// The number of different keys.
        count: usize,
    },
    /// The file is binary: DER, or a container in that format.
    #[error(
        "it is binary, not PEM: `openssl x509 -inform der` converts a certificate, `openssl \
         pkey -inform der` a key, `openssl pkcs12` a file .pfx or .p12"
    )]
    Binary,
    /// A section can't be decoded, for example because a line is missing or duplicated.
    #[error("the {label} that begins on line {line} is damaged: copy the file again")]
    Damaged {
        /// The section's label.
        label: String,
        /// The section's first line, counting from 1.
        line: usize,
    },
    /// A `BEGIN` or `END` line is misspelt or missing.
    #[error(
        "the PEM section on line {line} has no end, or a damaged border. Borders come in pairs, \
         with five hyphens on each side: -----BEGIN …----- and -----END …-----"
    )]
    Border {
        /// The line number, counting from 1.
        line: usize,
    },
    /// The file has a `TRUSTED CERTIFICATE`, which is OpenSSL's own format.
    #[error("it contains a TRUSTED CERTIFICATE: convert it with `openssl x509 -in FILE -out NEW`")]
    Trusted,
    /// The private key is protected by a passphrase.
    #[error(
        "the private key is protected by a passphrase: remove it with `openssl pkey -in FILE -out \
         NEW`"
    )]
    Encrypted,
    /// The private key is in OpenSSH's own format.
    #[error(
        "the private key is in OpenSSH's format: convert it with `ssh-keygen -p -m PKCS8 -f FILE`"
    )]
    OpenSsh,
}

/// Formats the end of the error for a missing PEM section, which names the sections that the file
/// has instead.
fn format_found_labels(found: &[String]) -> String {
    if found.is_empty() { String::new() } else { format!(", but a {}", found.join(", a ")) }
}

/// One section of a PEM file.
struct PemSection {
    /// The type named in the `BEGIN` line, such as `CERTIFICATE`.
    label: String,
    /// The number of the `BEGIN` line, counting from 1.
    line: usize,
    /// Whether the section has the header `Proc-Type: 4,ENCRYPTED` (RFC 1421, section 4.6.1.1).
    is_encrypted: bool,
    /// The decoded body, or `None` if it is not base64. That matters only in a wanted section.
    body: Option<Zeroizing<Vec<u8>>>,
}

/// Returns the DER of a certificate or key in a file that has no PEM borders, and contains DER
/// either raw or in base64.
#[must_use]
pub fn parse_bare_der(file: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    if is_der(file) {
        return Some(Zeroizing::new(file.to_vec()));
    }
    let text = text::decode(file).ok()?;
    digits::base64(&text).filter(|der| is_der(der))
}

/// Whether `bytes` is exactly one DER `SEQUENCE`, as every certificate and key is. Only the length
/// is checked.
fn is_der(bytes: &[u8]) -> bool {
    let number =
        |digits: &[u8]| digits.iter().fold(0_usize, |sum, byte| sum * 256 + usize::from(*byte));
    match bytes {
        [0x30, len @ 0..=0x7f, rest @ ..] => rest.len() == usize::from(*len),
        // In the long form, the length follows in one to three bytes.
        [0x30, 0x81, len, rest @ ..] => rest.len() == usize::from(*len),
        [0x30, 0x82, a, b, rest @ ..] => rest.len() == number(&[*a, *b]),
        [0x30, 0x83, a, b, c, rest @ ..] => rest.len() == number(&[*a, *b, *c]),
        _ => false,
    }
}

/// Returns the DER of every certificate in a PEM file, in order. Fails unless there is at least
/// one.
pub fn certificates(file: &[u8]) -> Result<Vec<Vec<u8>>, PemError> {
    // The last two are obsolete labels for certificates (RFC 7468, section 5.1).
    const LABELS: [&str; 4] =
        [CERTIFICATE_PEM_LABEL, "TRUSTED CERTIFICATE", "X509 CERTIFICATE", "X.509 CERTIFICATE"];
    let sections = find_sections(file, CERTIFICATE_PEM_LABEL, |label| LABELS.contains(&label))?;
    if sections.iter().any(|section| section.label.starts_with("TRUSTED")) {
        return Err(PemError::Trusted);
    }
    sections.into_iter().map(|section| Ok(section.into_der()?.to_vec())).collect()
}

/// Returns the DER of the one private key in a PEM file, which can be PKCS #8, PKCS #1 or SEC 1.
pub fn private_key(file: &[u8]) -> Result<Zeroizing<Vec<u8>>, PemError> {
    const LABEL: &str = PRIVATE_KEY_PEM_LABEL;
    let key = unique_section(find_sections(file, LABEL, |label| label.ends_with(LABEL))?)?;
    match key.label.as_str() {
        "OPENSSH PRIVATE KEY" => Err(PemError::OpenSsh),
        "ENCRYPTED PRIVATE KEY" => Err(PemError::Encrypted),
        _ if key.is_encrypted => Err(PemError::Encrypted),
        _ => key.into_der(),
    }
}

/// Returns the one public key in a PEM file, as `SubjectPublicKeyInfo` in DER.
pub fn public_key(file: &[u8]) -> Result<Vec<u8>, PemError> {
    let keys = find_sections(file, PUBLIC_KEY_PEM_LABEL, |label| label == PUBLIC_KEY_PEM_LABEL)?;
    Ok(unique_section(keys)?.into_der()?.to_vec())
}

/// Returns the DER of the certificate signing request in a file, which can be PEM or DER.
pub fn certificate_request(file: &[u8]) -> Result<Vec<u8>, PemError> {
    const LABEL: &str = "CERTIFICATE REQUEST";
    if let Some(der) = parse_bare_der(file) {
        return Ok(der.to_vec());
    }
    // Java and Windows write the label as `NEW CERTIFICATE REQUEST`.
    let requests = find_sections(file, LABEL, |label| label.ends_with(LABEL))?;
    Ok(unique_section(requests)?.into_der()?.to_vec())
}

/// Encodes a DER certificate as PEM.
#[must_use]
pub fn certificate_to_pem(certificate: &[u8]) -> String {
    encode_section(CERTIFICATE_PEM_LABEL, certificate)
}

/// Encodes a DER `SubjectPublicKeyInfo` as PEM.
#[must_use]
pub fn public_key_to_pem(public_key: &[u8]) -> String {
    encode_section(PUBLIC_KEY_PEM_LABEL, public_key)
}

fn encode_section(label: &str, der: &[u8]) -> String {
    pem::encode_config(&Pem::new(label, der), EncodeConfig::new().set_line_ending(LineEnding::LF))
}

/// Returns the sections whose label `fits` accepts. If there is none, the error asks for `wanted`.
fn find_sections(
    file: &[u8],
    wanted: &'static str,
    fits: impl Fn(&str) -> bool,
) -> Result<Vec<PemSection>, PemError> {
    // Only UTF-16 is decoded, because the comments of other files may be in any encoding.
    let is_utf16 = matches!(file, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]);
    let overlooked_border: &[u8] = if is_utf16 { b"-BEGIN" } else { b"-\0B\0E\0G\0I\0N" };
    if file.windows(overlooked_border.len()).any(|window| window == overlooked_border) {
        return Err(PemError::MixedEncodings);
    }
    let decoded = is_utf16.then(|| text::decode(file)).transpose().map_err(PemError::Encoding)?;
    let file = decoded.as_ref().map_or(file, |text| text.as_bytes());
    // Any file may contain a private key, and the library frees its copies without wiping them.
    let sections = scrubbed(|| parse_sections(file))?;
    if !sections.iter().any(|section| fits(&section.label)) {
        return Err(missing_section_error(file, sections, wanted));
    }
    Ok(sections.into_iter().filter(|section| fits(&section.label)).collect())
}

/// Returns the first of at least one section. The same key may occur several times, but different
/// keys are an error.
fn unique_section(mut sections: Vec<PemSection>) -> Result<PemSection, PemError> {
    let bodies = sections.iter().map(|section| section.body.as_deref());
    match BTreeSet::from_iter(bodies).len() {
        1 => Ok(sections.swap_remove(0)),
        count => Err(PemError::Several { count }),
    }
}

/// Diagnoses why a PEM file has no `wanted` section: it is binary, empty, in another format, or has
/// only other sections.
fn missing_section_error(file: &[u8], sections: Vec<PemSection>, wanted: &'static str) -> PemError {
    // All DER starts with a `SEQUENCE` tag, and text has no such control characters.
    if file.first() == Some(&0x30) && file.iter().any(|byte| *byte < b'\t') {
        return PemError::Binary;
    }
    let text = file.strip_prefix(b"\xef\xbb\xbf").unwrap_or(file).trim_ascii();
    if text.is_empty() {
        return PemError::Empty;
    }
    if let Some(&(_, form)) = FOREIGN_FORMATS.iter().find(|(begin, _)| text.starts_with(begin)) {
        return PemError::Foreign(form);
    }
    let mut found: Vec<_> = sections.into_iter().map(|section| section.label).collect();
    found.dedup();
    PemError::Missing { wanted, found }
}

/// Parses every section of a file. The library gets the text of exactly two borders at a time, so
/// it has nothing that it could skip.
fn parse_sections(file: &[u8]) -> Result<Vec<PemSection>, PemError> {
    let borders = Vec::from_iter((0..file.len()).filter(|at| looks_like_border(file, *at)));
    let (mut sections, mut line, mut previous_start) = (Vec::new(), 1, 0);
    for index in (0..borders.len()).step_by(2) {
        let start = borders[index].saturating_sub(BORDER_HYPHENS);
        let end = borders.get(index + 2).copied().unwrap_or(file.len());
        line += file[previous_start..borders[index]].iter().filter(|byte| **byte == b'\n').count();
        previous_start = borders[index];
        sections.push(PemSection::parse(&file[start..end], line)?);
    }
    Ok(sections)
}

/// Whether the word `BEGIN` or `END` is at this position, after a hyphen or after the dash that a
/// word processor has made of it.
fn looks_like_border(file: &[u8], at: usize) -> bool {
    let (before, after) = file.split_at(at);
    // The dashes are U+2010 to U+2015 in UTF-8, and two in Windows-1252. One of those alone can be
    // half of a UTF-8 letter.
    matches!(before, [.., b'-'] | [.., 0xe2, 0x80, 0x90..=0x95] | [.., 0x96 | 0x97, 0x96 | 0x97])
        && (after.starts_with(b"BEGIN") || after.starts_with(b"END"))
}

impl PemSection {
    /// Parses the section at the start of `bytes`, which is on this line of its file.
    fn parse(bytes: &[u8], line: usize) -> Result<Self, PemError> {
        // A byte that is not UTF-8 becomes a character that is valid only after the section.
        let mut text = String::from_utf8_lossy(bytes).replace("\\n", "\n").replace("\\r", "\r");
        let (label, rest) = text
            .strip_prefix("-----BEGIN ")
            .and_then(|rest| rest.split_once("-----"))
            .filter(|(label, _)| label.chars().all(|c| c.is_ascii_graphic() || c == ' '))
            .ok_or(PemError::Border { line })?;
        let (inside, _) =
            rest.split_once(&format!("-----END {label}-----")).ok_or(PemError::Border { line })?;
        let (has_headers, is_encrypted) = (inside.contains(':'), inside.contains(",ENCRYPTED"));
        let label = label.to_owned();
        // The library takes everything before an empty line for headers.
        text.retain(|c| !text::is_invisible(c) && (has_headers || c != '\n'));
        let body = pem::parse(text).ok().map(|section| Zeroizing::new(section.into_contents()));
        Ok(Self { label, line, is_encrypted, body })
    }

    /// Returns the body, if it is one complete DER value.
    fn into_der(self) -> Result<Zeroizing<Vec<u8>>, PemError> {
        let damaged = PemError::Damaged { label: self.label, line: self.line };
        self.body.filter(|der| is_der(der)).ok_or(damaged)
    }
}

#[cfg(test)]
mod tests;
