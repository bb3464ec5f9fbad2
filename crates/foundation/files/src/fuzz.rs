//! Foreign bytes: files that are used as text or PEM by mistake.

use strongroom_fuzz::{Random, Target};

use crate::{digits, pem, text};

const LABELS: [&str; 5] =
    ["CERTIFICATE", "PRIVATE KEY", "ENCRYPTED PRIVATE KEY", "PUBLIC KEY", "TRUSTED CERTIFICATE"];

fn bundle(random: &mut Random) -> Vec<u8> {
    let mut file = String::new();
    for _ in 0..random.below(4) {
        let label = random.pick(&LABELS);
        let body = random.pick(&["AQID", "MAA=", "MAEB", "Proc-Type: 4,ENCRYPTED\n\nMAEB"]);
        file += &format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n");
    }
    let marked = format!("\u{feff}{file}");
    let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    match random.below(8) {
        0 | 1 => utf16,
        // Appended by a shell in an encoding of its own.
        2 => [file.as_bytes(), &utf16].concat(),
        _ => file.into_bytes(),
    }
}

#[test]
fn any_file_is_pem_or_refused() {
    let words = [&b"-----BEGIN "[..], b"-----END ", b"-----", b"CERTIFICATE", b"\xef\xbb\xbf"];
    let target = Target { name: "pem", words: &words, bytes_max: 1024 };
    target.run(bundle, |bytes| {
        let key = pem::private_key(bytes).map(|key| assert!(!key.is_empty()));
        match pem::certificates(bytes) {
            Ok(found) => {
                assert!(found.iter().all(|der| pem::parse_bare_der(der).is_some()));
                assert!(!found.is_empty());
                format!("certificates, {}", key.is_ok())
            }
            // The cause, without the line and the remaining text.
            Err(error) => format!("{error:?}").chars().take_while(|c| *c != ' ').collect(),
        }
    });
}

#[test]
fn any_bytes_are_text_or_refused_and_text_is_read_once() {
    let words = [&b"\xff\xfe"[..], b"\xfe\xff", b"\xef\xbb\xbf", b"\0", b"\"", b"="];
    let target = Target { name: "text", words: &words, bytes_max: 256 };
    target.run(bundle, |bytes| {
        let text = text::decode(bytes)?;
        let word = text::normalise_word(&text);
        // After the first pass, only further quotes can be left to drop.
        assert_eq!(text::trim(&word), word.as_str());
        assert!(digits::base64(&text).is_none_or(|bytes| bytes.len() <= text.len()));
        Ok::<_, text::TextError>(())
    });
}
