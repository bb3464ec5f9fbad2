//! The OpenSSL commands that the page for an import prints.
//!
//! `material.bin` may be the only copy of a key, and people paste whole blocks. So no command replaces
//! a file.

/// Prints `material.bin` in base64, encrypted for `wrapping-key.pem`. The parentheses keep an error
/// from ending the user's shell.
pub(super) const WRAP_COMMANDS: &str = r#"(
set -e
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
openssl rand -out "$work/aes-key" 32
openssl enc -id-aes256-wrap-pad -K "$(od -An -v -tx1 "$work/aes-key" | tr -d ' \n')" -iv A65959A6 \
  -in material.bin -out "$work/under-aes"
openssl pkeyutl -encrypt -pubin -inkey wrapping-key.pem -in "$work/aes-key" -out "$work/under-rsa" \
  -pkeyopt rsa_padding_mode:oaep -pkeyopt rsa_oaep_md:sha256 -pkeyopt rsa_mgf1_md:sha256
cat "$work/under-rsa" "$work/under-aes" | base64
)"#;

/// Returns the command that creates `material.bin` for a key spec, unless that file exists.
pub(super) fn create_command(spec: &str) -> String {
    let random = |bytes: u32| format!("openssl rand -out material.bin {bytes}");
    let private_key = |algorithm: &str| {
        format!(
            "openssl genpkey -algorithm {algorithm} |\n  \
             openssl pkcs8 -topk8 -nocrypt -outform DER -out material.bin"
        )
    };
    let curve = |name: &str| private_key(&format!("EC -pkeyopt ec_paramgen_curve:{name}"));
    let create = match spec.split_once('_') {
        Some(("RSA", bits)) => private_key(&format!("RSA -pkeyopt rsa_keygen_bits:{bits}")),
        Some(("HMAC", bits)) => random(bits.parse::<u32>().unwrap_or(256) / 8),
        Some(("ECC", "NIST_EDWARDS25519")) => private_key("ED25519"),
        Some(("ECC", "NIST_P256")) => curve("P-256"),
        Some(("ECC", "NIST_P384")) => curve("P-384"),
        Some(("ECC", "NIST_P521")) => curve("P-521"),
        Some(("ECC", _)) => curve("secp256k1"),
        _ => random(32),
    };
    format!("test -e material.bin || {create}")
}

#[cfg(test)]
mod extended {
    use std::process::Command;

    use super::*;

    /// Runs `$CREATE` and `$WRAP` twice, and unwraps each result.
    const SCRIPT: &str = r#"
        cd "$(mktemp -d)"; trap 'rm -r "$PWD"' EXIT
        openssl genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:2048 -out unwrapping-key.pem
        openssl pkey -in unwrapping-key.pem -pubout -out wrapping-key.pem
        echo mine | tee private.pem > aes-key.bin
        snapshot() { find . -maxdepth 1 -type f | sort | xargs sha256sum; }
        mkdir test

        # Without the material, nothing is printed that could be imported.
        test -z "$(sh -c "$WRAP")"
        for run in 1 2; do
            sh -c "$CREATE
                $WRAP" | base64 -d > test/wrapped
            head -c 256 test/wrapped | openssl pkeyutl -decrypt -inkey unwrapping-key.pem -out test/key \
                -pkeyopt rsa_padding_mode:oaep -pkeyopt rsa_oaep_md:sha256 -pkeyopt rsa_mgf1_md:sha256
            tail -c +257 test/wrapped > test/under-aes
            openssl enc -d -id-aes256-wrap-pad -K "$(od -An -v -tx1 test/key | tr -d ' \n')" \
                -iv A65959A6 -in test/under-aes | cmp - material.bin
            snapshot > test/after-$run
        done
        test -s material.bin
        cmp test/after-1 test/after-2
        test "$(cat private.pem aes-key.bin | uniq)" = mine"#;

    #[test]
    fn the_commands_run_twice_in_one_directory_and_replace_no_file() {
        for spec in
            ["SYMMETRIC_DEFAULT", "HMAC_384", "RSA_2048", "ECC_NIST_P521", "ECC_NIST_EDWARDS25519"]
        {
            let mut shell = Command::new("sh");
            shell
                .args(["-ec", SCRIPT])
                .env("CREATE", create_command(spec))
                .env("WRAP", WRAP_COMMANDS);
            let done = shell.output().unwrap();
            assert!(done.status.success(), "{spec}: {done:?}");
        }
    }
}
