//! PEM as people bring it.

use super::*;

/// In DER, a SEQUENCE of one byte each.
const A: &str = "MAEB";
const B: &str = "MAEC";
const A_DER: [u8; 3] = [0x30, 1, 1];
const B_DER: [u8; 3] = [0x30, 1, 2];

fn block(label: &str, body: &str) -> String {
    format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
}

fn bundle() -> String {
    block(CERTIFICATE_PEM_LABEL, A) + &block(CERTIFICATE_PEM_LABEL, B)
}

fn refused(file: &str) -> PemError {
    certificates(file.as_bytes()).unwrap_err()
}

#[test]
fn no_section_is_passed_over_because_its_border_is_damaged() {
    let border = |line| PemError::Border { line };
    let bundle = bundle();
    let without_first_border = bundle.replacen("-----BEGIN CERTIFICATE-----\n", "", 1);
    assert_eq!(refused(&without_first_border), border(2));
    assert_eq!(refused(&bundle.replacen("-----BEGIN", "----BEGIN", 1)), border(1));
    assert_eq!(refused(&bundle.replacen("-----BEGIN", "\u{2014}-\u{2014}BEGIN", 1)), border(1));
    assert_eq!(refused(&bundle.replacen("BEGIN ", "BEGIN\u{a0}", 1)), border(1));
    // Longer dashes in Windows-1252.
    let older =
        [&b"\x97\x97BEGIN CERTIFICATE"[..], &bundle.as_bytes()["-----BEGIN CERTIFICATE".len()..]];
    assert_eq!(certificates(&older.concat()), Err(border(1)));

    assert_eq!(refused(&bundle.replacen("-----END CERTIFICATE-----\n", "", 1)), border(1));
    assert_eq!(refused(&bundle[..bundle.len() - 30]), border(4));
    let damaged = PemError::Damaged { label: CERTIFICATE_PEM_LABEL.to_owned(), line: 4 };
    assert_eq!(refused(&bundle.replace(B, "BAU%")), damaged);
    assert_eq!(refused(&bundle.replace(B, "MA\u{fffd}EC")), damaged);
    assert_eq!(refused(&bundle.replace("-----", "\u{2014}\u{2013}")), border(1));
    assert_eq!(refused(&bundle.replacen("END CERTIFICATE", "END PUBLIC KEY", 1)), border(1));
}

#[test]
fn a_section_in_another_encoding_than_the_file_is_not_passed_over() {
    let (a, b) = (block(CERTIFICATE_PEM_LABEL, A), block(CERTIFICATE_PEM_LABEL, B));
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    let marked = format!("\u{feff}{b}");
    for file in [
        utf16(&a),
        [a.as_bytes(), &utf16(&b)].concat(),
        [a.as_bytes(), &utf16(&marked)].concat(),
        [a.trim_end().as_bytes(), &utf16(&b)].concat(),
        [&utf16(&marked)[..], a.as_bytes()].concat(),
        [&utf16(&b)[..], b"# added\n", a.as_bytes()].concat(),
    ] {
        assert_eq!(certificates(&file), Err(PemError::MixedEncodings), "{}", file.escape_ascii());
    }
    let cut = utf16(&marked);
    assert_eq!(certificates(&cut[..cut.len() - 1]), Err(PemError::Encoding(TextError::Binary)));
}

#[test]
fn a_section_that_lacks_a_line_or_has_one_twice_is_damaged() {
    // A SEQUENCE of 130 bytes, in lines of 64 characters.
    let der = [&[0x30_u8, 0x81, 130][..], &[7; 130]].concat();
    assert!(is_der(&der) && !is_der(&der[1..]) && !is_der(&[]));
    let text = data_encoding::BASE64.encode(&der);
    let lines = [&text[..64], &text[64..128], &text[128..]];
    let key =
        |lines: &[&str]| private_key(block(PRIVATE_KEY_PEM_LABEL, &lines.join("\n")).as_bytes());
    assert_eq!(key(&lines).unwrap().as_slice(), der);
    let damaged = PemError::Damaged { label: PRIVATE_KEY_PEM_LABEL.to_owned(), line: 1 };
    for lines in [&lines[..2], &lines[1..], &[lines[0], lines[0], lines[1], lines[2]]] {
        assert_eq!(key(lines), Err(damaged.clone()));
    }
}

#[test]
fn of_two_different_keys_none_is_chosen() {
    let file = |label, bodies: &[&str]| -> String {
        bodies.iter().map(|body| block(label, body)).collect()
    };
    let several = |count| PemError::Several { count };
    assert_eq!(private_key(file(PRIVATE_KEY_PEM_LABEL, &[A, B]).as_bytes()), Err(several(2)));
    assert_eq!(
        public_key(file(PUBLIC_KEY_PEM_LABEL, &[A, B, A, "MAED"]).as_bytes()),
        Err(several(3))
    );
    assert_eq!(public_key(file(PUBLIC_KEY_PEM_LABEL, &[A, A]).as_bytes()), Ok(A_DER.to_vec()));
}

#[test]
fn every_certificate_of_a_bundle_is_read_however_it_was_saved() {
    let bundle = bundle();
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    let marked = format!("\u{feff}{bundle}");
    let two_marks = format!(
        "\u{feff}{}\u{feff}{}",
        block(CERTIFICATE_PEM_LABEL, A),
        block(CERTIFICATE_PEM_LABEL, B)
    );
    let mut latin_1 = b"subject=M\xfcller\n".to_vec();
    latin_1.extend_from_slice(bundle.as_bytes());
    for file in [
        bundle.as_bytes().to_vec(),
        utf16(&marked),
        [&b"\xef\xbb\xbf"[..], &latin_1].concat(),
        marked.into_bytes(),
        two_marks.into_bytes(),
        latin_1,
        bundle.replace("-----\n-----BEGIN", "----------BEGIN").into_bytes(),
        bundle.replace('\n', "\r\n").into_bytes(),
        bundle.replace('\n', "\r").into_bytes(),
        bundle.replace('\n', "\\n").into_bytes(),
        bundle.replace('\n', "\\r\\n").into_bytes(),
        bundle.replace('\n', "\n\n").into_bytes(),
        bundle.replace('\n', "\r\n\r\n").into_bytes(),
        bundle.replace('\n', "\n    ").into_bytes(),
        bundle.replace('\n', " ").into_bytes(),
        format!("{bundle}\0").into_bytes(),
        bundle.replace(A, "\u{a0}MA\u{200b}EB ").into_bytes(),
        bundle.replace("CERTIFICATE", "X509 CERTIFICATE").into_bytes(),
    ] {
        let read = certificates(&file);
        assert_eq!(read, Ok(vec![A_DER.to_vec(), B_DER.to_vec()]), "{}", file.escape_ascii());
    }
}

#[test]
fn what_is_no_certificate_is_named() {
    assert_eq!(refused(&block("TRUSTED CERTIFICATE", A)), PemError::Trusted);
    let message = refused(&block("RSA PRIVATE KEY", A)).to_string();
    assert_eq!(message, "it holds no CERTIFICATE in PEM form, but a RSA PRIVATE KEY");
    assert_eq!(refused("hello").to_string(), "it holds no CERTIFICATE in PEM form");
    assert_eq!(certificates(b"\x30\x82\x01\x0a\x02\x82"), Err(PemError::Binary));
    assert_eq!(refused("\u{feff}\r\n"), PemError::Empty);
    for (file, form) in [
        ("\n<!DOCTYPE html>", "a web page"),
        ("{\"kty\":\"EC\"}", "a JWK"),
        ("ecdsa-sha2-nistp256 AAAA ann", "OpenSSH"),
    ] {
        let message = refused(file).to_string();
        assert!(message.contains(form) && message.ends_with(", not PEM"), "{message}");
    }
}

#[test]
fn der_is_found_without_borders_and_other_words_are_no_base64() {
    for file in [&A_DER[..], A.as_bytes(), b"\xef\xbb\xbfMA\r\nEB\r\n"] {
        assert_eq!(parse_bare_der(file).unwrap().as_slice(), A_DER);
    }
    for file in [
        &b""[..],
        b"word",
        b"ssh-rsa AAAA",
        b"\x30\x02\x01",
        block(PUBLIC_KEY_PEM_LABEL, A).as_bytes(),
    ] {
        assert!(parse_bare_der(file).is_none(), "{}", file.escape_ascii());
    }
}

#[test]
fn a_private_key_under_a_passphrase_is_called_so() {
    let older = format!("Proc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\n{A}");
    for file in [
        block("ENCRYPTED PRIVATE KEY", A),
        block("RSA PRIVATE KEY", &older),
        block("EC PRIVATE KEY", &older).replace('\n', "\r\n"),
    ] {
        assert_eq!(private_key(file.as_bytes()), Err(PemError::Encrypted), "{file}");
    }
    let file = block("OPENSSH PRIVATE KEY", A);
    assert_eq!(private_key(file.as_bytes()), Err(PemError::OpenSsh));
}

#[test]
fn the_first_private_key_is_read_whatever_stands_around_it() {
    let headers = format!("Comment: mine\r\n\r\n{A}");
    for label in ["PRIVATE KEY", "EC PRIVATE KEY"] {
        for body in [A, &headers] {
            let mut file = b"friendlyName: Schl\xfcssel\n".to_vec();
            file.extend_from_slice(block("EC PARAMETERS", B).as_bytes());
            file.extend_from_slice(block(label, body).as_bytes());
            assert_eq!(private_key(&file).unwrap().as_slice(), A_DER, "{label} {body}");
        }
    }
}

#[test]
fn a_section_of_another_kind_need_not_be_readable() {
    let file = block("PGP MESSAGE", "Version: 1\n\n=ab") + &block(PUBLIC_KEY_PEM_LABEL, A);
    assert_eq!(public_key(file.as_bytes()), Ok(A_DER.to_vec()));
}
