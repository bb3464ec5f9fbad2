//! With programs of others: age, a token in software, and a TPM in software.

use std::process::{Command, Stdio};

use strongroom_testkit::{free_address, skip_without};

use super::{
    holders::{NAMES, holders, require_no_share, uninitialised},
    *,
};
use crate::programs::{block, serve};

const PAGE: &str = include_str!("../../../../../../../docs/operations/auto-unseal.md");
const MODULE: &str = "/usr/lib/softhsm/libsofthsm2.so";
/// A test vector.
const PIN: &str = "pin-of-the-tests";

/// Runs a line of the shell in a folder, and returns its output.
fn sh(folder: &std::path::Path, line: &str) -> String {
    let mut command = Command::new("sh");
    let output = command
        .args(["-ec", line])
        .current_dir(folder)
        .env("SOFTHSM2_CONF", folder.join("conf"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn age_opens_each_share_of_a_ceremony_and_nothing_else_has_one() {
    if skip_without("age") {
        return;
    }
    let site = uninitialised("age").await;
    let folder = site.cluster.folder();
    for (at, name) in NAMES.iter().enumerate() {
        sh(
            folder,
            &format!(
                "age-keygen {} -o {name}.key; age-keygen -y {name}.key > {name}.pub",
                ["", "-pq"][at % 2]
            ),
        );
    }
    let mut said =
        site.says(&format!("init --share-dir out --token-holder dave {}", holders(&NAMES)), 0, "");
    for name in NAMES {
        let mut age = Command::new("age");
        age.args(["-d", "-i", &format!("{name}.key"), &format!("out/share-{name}.age")])
            .current_dir(folder);
        let mut age = age.stdout(Stdio::piped()).spawn().unwrap();
        let entered = site
            .operator()
            .command(&["unseal"])
            .unwrap()
            .stdin(age.stdout.take().unwrap())
            .output()
            .unwrap();
        assert!(age.wait().unwrap().success() && entered.status.success(), "{entered:?}");
        said += &String::from_utf8_lossy(&[entered.stdout, entered.stderr].concat());
    }
    // A holder may keep it as a binary file.
    sh(folder, "age -d -i bob.key out/share-bob.age | age -R bob.pub -o bob.age");
    said += &site.says("share verify --share-file bob.age --identity bob.key", 0, "(bob)");
    require_no_share(&site, &said);
    let token = sh(folder, "age -d -i dave.key out/administrator-token.age");
    CliRunner::new(&site.cluster, &token).expect_output("whoami", 0, "root");
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_unseals_and_the_shares_outlive_it() {
    if skip_without("softhsm2-util") {
        return;
    }
    let keys = TempDir::new().unwrap();
    let (folder, path) = (keys.path().to_owned(), keys.path().display());
    sh(
        &folder,
        &format!(
            "mkdir tokens; echo 'directories.tokendir = {path}/tokens' > conf; echo {PIN} > pin"
        ),
    );
    sh(
        &folder,
        &format!("softhsm2-util --init-token --free --label strongroom --so-pin {PIN} --pin {PIN}"),
    );
    let keygen = PAGE.lines().find_map(|line| line.strip_prefix("$ pkcs11-tool")).unwrap();
    sh(&folder, &format!("pkcs11-tool{keygen} --pin {PIN}"));
    let config = block(PAGE, "toml\n[[unsealers]]\nname = \"hsm\"")
        .replace("[[unsealers]]", "")
        .replace("/etc/strongroom/hsm.pin", &format!("{path}/pin"));
    assert!(config.contains(MODULE));
    fs::write(folder.join("shim.c"), include_str!("shim.c")).unwrap();
    sh(
        &folder,
        &format!(r#"cc -shared -fPIC -DMODULE='"{MODULE}"' -DFOLDER='"{path}"' -o shim.so shim.c"#),
    );
    let config = config.replace(MODULE, &format!("{path}/shim.so"));
    let builder = Cluster::builder("pkcs11").unsealer(NODES, &config);
    let builder = NODES
        .into_iter()
        .fold(builder, |it, node| it.environment(node, "SOFTHSM2_CONF", format!("{path}/conf")));
    let site = Site::of(builder, keys).await;
    fs::write(folder.join("pin"), "another PIN").unwrap();
    for _ in 0..2 {
        site.says("unsealer test", 1, "not tried again");
    }
    let logins = fs::read(folder.join("logins")).unwrap().len();
    assert!(logins < 3, "{logins} wrong PINs would lock a token");
    fs::write(folder.join("pin"), PIN).unwrap();
    let operator = site.operator();
    wait::until("all nodes log in", PATIENCE, || async { operator.run(&["unsealer", "test"]) })
        .await
        .unwrap();
    for (fault, said) in [("crash", "library has crashed"), ("hang", "not answer in time")] {
        fs::write(folder.join(fault), "").unwrap();
        assert_eq!(site.says("unsealer test", 1, "").matches(said).count(), 3);
        site.serves().await;
        fs::remove_file(folder.join(fault)).unwrap();
    }
    site.lives_with_and_without("hsm", async |site| {
        sh(&folder, "softhsm2-util --delete-token --token strongroom");
        assert!(
            !(site.says("unsealer test", 1, "0 tokens") + &site.cluster.node(1).log().unwrap())
                .contains(PIN)
        );
    })
    .await;
}

/// No systemd runs here, so the test does what it does for a unit: it decrypts the credential into a directory.
#[tokio::test(flavor = "multi_thread")]
async fn a_credential_under_a_tpm_unseals_and_the_shares_outlive_it() {
    if skip_without("swtpm") || skip_without("systemd-creds") {
        return;
    }
    let keys = TempDir::new().unwrap();
    // Clients expect the second port after the first.
    let is_free =
        |it: &std::net::SocketAddr| std::net::TcpListener::bind((it.ip(), it.port() + 1)).is_ok();
    let address = std::iter::repeat_with(|| free_address().unwrap()).find(is_free).unwrap();
    let (folder, port) = (keys.path().to_owned(), address.port());
    let mut tpm = Command::new("swtpm");
    tpm.args([
        "socket",
        "--tpm2",
        "--flags",
        "not-need-init,startup-clear",
        "--tpmstate",
        &format!("dir={}", folder.display()),
    ]);
    tpm.args([
        "--server",
        &format!("type=tcp,port={port}"),
        "--ctrl",
        &format!("type=tcp,port={}", port + 1),
    ]);
    let (_tpm, device) = (serve(tpm, address).await, format!("swtpm:host=127.0.0.1,port={port}"));
    let create = PAGE.lines().find(|line| line.ends_with("> unseal.key")).unwrap();
    sh(&folder, create.trim_start_matches("$ "));
    let encrypt = PAGE
        .lines()
        .find_map(|line| {
            line.strip_prefix("$ test -e /etc/strongroom/unseal.cred || systemd-creds ")
        })
        .unwrap()
        .replace("/etc/strongroom/", "");
    sh(
        &folder,
        &format!(
            "systemd-creds --tpm2-device={device} {encrypt}; rm unseal.key; mkdir credentials"
        ),
    );
    let start_unit = format!(
        "systemd-creds --tpm2-device={device} decrypt --name=unseal unseal.cred credentials/unseal"
    );
    sh(&folder, &start_unit);
    let builder = Cluster::builder("tpm").unsealer(NODES, "name = 'tpm'\ncredential = 'unseal'");
    let passed = folder.join("credentials").display().to_string();
    let builder = NODES
        .into_iter()
        .fold(builder, |it, node| it.environment(node, "CREDENTIALS_DIRECTORY", &passed));
    let destroy = async |_: &Site| {
        sh(
            &folder,
            &format!(
                "rm credentials/unseal; tpm2_pcrextend -T {device} 7:sha256={}",
                "1".repeat(64)
            ),
        );
        sh(&folder, &format!("if {start_unit}; then exit 1; fi"));
    };
    Site::of(builder, keys).await.lives_with_and_without("tpm", destroy).await;
}
