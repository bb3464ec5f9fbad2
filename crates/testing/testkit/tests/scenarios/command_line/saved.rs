//! Shares, tokens and certificates as editors, messengers and environment files save them.

use super::{call::field, site::Workspace};

/// The format that Windows calls "Unicode": UTF-16 with a byte-order mark and Windows line ends.
fn utf16(text: &str) -> Vec<u8> {
    let text = format!("\u{feff}{}\r\n", text.trim());
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// Each file is read with its original meaning. `token` is the file of a user's token, `shares` are
/// the files of shares that unseal a node.
pub(super) async fn saved_again(site: &Workspace, token: &str, shares: &[&str]) {
    let text = |file: &str| String::from_utf8(site.read(file)).unwrap();
    let whoami = ["whoami", "--output", "json"];
    let expected = site.call(&whoami).with_token(token).succeeds().await.json();
    assert_eq!(field(&expected, "principal_name"), "ann");

    site.write_private("utf16.token", &utf16(&text(token)));
    site.write_private("marked.token", format!("\u{feff}{}", text(token)).as_bytes());
    for file in ["utf16.token", "marked.token"] {
        let run = site.call(&whoami).with_token(file).succeeds().await;
        assert_eq!(run.json(), expected, "{file}");
    }
    let variable = format!("\"{}\"\r", text(token).trim());
    let call = site.call(&whoami).with_variable("STRONGROOM_TOKEN", &variable);
    assert_eq!(call.succeeds().await.json(), expected);

    // The cluster's CA comes first, after a byte-order mark, and then second, without a line end
    // before it.
    let (ours, other) = (text("pki/ca.pem"), text("stick/pki/ca.pem"));
    site.write_private("first.pem", format!("\u{feff}{ours}{other}").as_bytes());
    site.write_private("second.pem", format!("{}{ours}", other.trim_end()).as_bytes());
    for bundle in ["first.pem", "second.pem"] {
        let whoami = [&whoami[..], &["--ca", bundle]].concat();
        site.call(&whoami).with_token(token).succeeds().await;
    }

    refused_with_their_cause(site, token, shares[0]).await;

    site.call(&["--profile", "operator", "seal", "--all"]).succeeds().await;
    site.wait_states(2, ["sealed"; 3]).await;
    for (number, share) in shares.iter().enumerate() {
        // A word processor changes hyphens to longer dashes, and spaces to non-breaking ones.
        let share = text(share).replacen('-', "\u{2013}", 1).replacen("share-", "share-\u{a0}", 1);
        let file = format!("share-{number}.saved");
        site.write_private(&file, &utf16(&share));
        site.call(&["unseal", "--share-file", &file]).succeeds().await;
    }
    site.wait_states(0, ["unsealed"; 3]).await;
}

/// A file in an encoding that would have to be guessed is refused, and the message says what to do.
async fn refused_with_their_cause(site: &Workspace, token: &str, share: &str) {
    site.write_private("policy.json", br#"{"Statement": []}"#);
    for (file, command) in [
        (token, &["whoami", "--token-file", "unmarked"][..]),
        (share, &["unseal", "--share-file", "unmarked"]),
        ("policy.json", &["policy", "put", "saved", "unmarked"]),
        ("pki/ca.pem", &["whoami", "--ca", "unmarked"]),
    ] {
        let marked = utf16(str::from_utf8(&site.read(file)).unwrap());
        site.write_private("unmarked", &marked[2..]);
        let run = site.call(command).with_token(token).run().await;
        assert!(run.code == 1 && run.stderr.contains("as UTF-8"), "{file}: {}", run.stderr);
    }
}
