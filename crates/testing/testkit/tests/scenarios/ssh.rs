//! What a CA of SSH refuses. `cargo xtask deploy services` logs in to a real server.

use std::{fs, path::Path};

use serde_json::json;
use strongroom_testkit::{Cluster, fixture::CliRunner};
use strongroom_wire::v1::Role;

/// The first test vector of RFC 8032.
const PUBLIC_KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAINdamAGCsQq31Uv+08lkBzoO4XLz2qYjJa8CGmj3B1Ea";

#[tokio::test(flavor = "multi_thread")]
async fn a_ca_signs_only_certificates_and_only_those_that_a_policy_names() {
    let cluster = Cluster::builder("ssh-ca").nodes(1).serving().await.unwrap();
    let (tenant, root) = (cluster.tenant().await.unwrap(), cluster.administrator(cluster.node(1)));
    let administrator = CliRunner::new(&cluster, &tenant.administrator);
    administrator.expect_output(
        "key create --alias ca --spec ECC_NIST_P256 --usage SIGN_SSH_CERTIFICATES",
        0,
        "",
    );
    administrator.expect_output(
        "key create --alias plain --spec ECC_NIST_P256 --usage SIGN_VERIFY",
        0,
        "",
    );
    fs::write(cluster.folder().join("id.pub"), format!("\u{feff}{PUBLIC_KEY} ann\r\n")).unwrap();
    let sign = |more: &str| format!("ssh sign --in id.pub --key-id {more}");
    for token in [&tenant.administrator, &tenant.user] {
        CliRunner::new(&cluster, token).expect_output(
            &sign("ca --principal deploy"),
            1,
            "ACCESS_DENIED",
        );
    }

    let condition = json!({
        "StringEquals": { "ssh:Principal": ["deploy", "${aws:username}"], "ssh:CertificateType": "user" },
        "NumericLessThanEquals": { "ssh:LifetimeSeconds": 3600 },
    });
    let document = json!({ "Version": "2012-10-17", "Statement": [
        { "Effect": "Allow", "Action": "*", "Resource": "*" },
        { "Effect": "Allow", "Action": "ssh:SignCertificate", "Resource": "*", "Condition": condition },
    ] });
    let token = root.create_token("ann", Role::Policy).await.unwrap().token;
    root.call(
        "Policies/PutPolicy",
        json!({ "policy_name": "ssh", "document": document.to_string() }),
    )
    .await
    .unwrap();
    root.call("Policies/AttachPolicy", json!({ "policy_name": "ssh", "principal": "ann" }))
        .await
        .unwrap();
    for line in ["policy boundary ann ", "user create bob --boundary=", "kmip disable a --user="] {
        administrator.expect_output(line, 1, "is empty. Give it a value");
    }
    administrator.expect_output("alias list --prefix=", 0, "warning: '--prefix");
    let ann = CliRunner::new(&cluster, &token);
    for (more, words) in [
        ("ca --principal root", "for the principal root"),
        ("ca --principal deploy --principal root", "for the principal root"),
        ("ca --principal deploy --duration 61m", "3660 seconds"),
        ("ca --principal deploy --host", "ACCESS_DENIED"),
        ("ca --principal dep*", "--principal must"),
        ("ca --principal=", "--principal must"),
        ("ca --principal deploy --force-command=", "'--force-command <COMMAND>' is empty"),
        ("plain --principal deploy", "INVALID_KEY_USAGE"),
    ] {
        ann.expect_output(&sign(more), 1, words);
    }
    assert!(!cluster.folder().join("id-cert.pub").exists());
    ann.expect_output(&sign("ca --principal deploy,ann"), 0, "id-cert.pub");
    key_files_are_read_as_by_ssh_keygen(&ann, cluster.folder());

    let (caller, algorithm) = (root.with_token(&token), "SIGNING_ALGORITHM_ECDSA_SHA_256");
    let message =
        json!({ "key_id": "alias/ca", "message": "aGk=", "signing_algorithm": algorithm });
    for (method, request, words) in [
        ("Crypto/Sign", message.clone(), "SIGN_SSH_CERTIFICATES"),
        ("Ssh/SignSshMessage", message, "SIGN_SSH_CERTIFICATES"),
        (
            "Ssh/SignSshCertificate",
            json!({ "key_id": "alias/ca", "public_key": PUBLIC_KEY }),
            "principals",
        ),
    ] {
        let refusal = caller.call(method, request).await.unwrap_err();
        assert!(refusal.message().contains(words), "{method}: {refusal:?}");
    }
    cluster.finish().await.unwrap();
}

fn key_files_are_read_as_by_ssh_keygen(shell: &CliRunner<'_>, folder: &Path) {
    let sign = |file: &str| format!("ssh sign --key-id ca --principal deploy --in {file}");
    for content in [
        format!("# my laptop\n\n{PUBLIC_KEY}\n").into_bytes(),
        format!("  {}\tnot a PRIVATE KEY", PUBLIC_KEY.replace(' ', "\t ")).into_bytes(),
        format!("{PUBLIC_KEY}\n{PUBLIC_KEY}\n").into_bytes(),
        [PUBLIC_KEY.as_bytes(), b" ren\xe9\n"].concat(),
    ] {
        fs::write(folder.join("laptop"), content).unwrap();
        shell.expect_output(&sign("laptop"), 0, "laptop-cert.pub");
    }
    // Only the first has a file with `.pub` beside it.
    for (name, code, words) in [("id", 0, "id-cert.pub"), ("alone", 1, "is a private key")] {
        fs::write(folder.join(name), "-----BEGIN OPENSSH PRIVATE KEY-----\n").unwrap();
        shell.expect_output(&sign(name), code, words);
    }
}
