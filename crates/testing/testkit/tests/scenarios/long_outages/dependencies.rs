//! Each outside dependency of a node is absent, refuses or hangs. `doctor` names it, and existing keys
//! keep working.

use std::{
    collections::BTreeMap, fs, net::UdpSocket, os::unix::fs::PermissionsExt as _, path::PathBuf,
    process::Command, time::Instant,
};

use serde_json::json;
use strongroom_testkit::{
    FakeObjectStore, LinkProxy, LinkState, ObjectStoreFault, fixture::CliRunner, server_binary,
};

use super::*;
use crate::{site::Site, web_identities::Key};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Absent,
    Refusing,
    Hanging,
}

/// Each dependency, with the words by which `doctor` names its failure.
const DEPENDENCIES: [(&str, &str); 6] = [
    ("bucket", "FIX  backup log"),
    ("archive", "FIX  audit archive"),
    ("feed", "FIX  audit feed"),
    ("unsealer", "FIX  unsealer"),
    ("identity provider", "FIX  identity provider"),
    ("DNS", "RISK shared-address: DNS"),
];
/// Unsealers are tested once a minute, and a delivery to a feed may take as long.
const TIME_TO_NOTICE: Duration = Duration::from_secs(100);

/// Writes a program that runs `strongroom` with `source` mounted over `target`.
fn program_with_mount(folder: &Path, source: &Path, target: &Path) -> PathBuf {
    let (path, program) = (folder.join("with-mount"), server_binary().unwrap());
    let script = format!(
        "#!/bin/sh\nexec unshare --mount sh -ec 'mount --bind {source:?} {target:?}; exec \"$@\"' - {program:?} \"$@\"\n"
    );
    fs::write(&path, script).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    path
}

fn mount(folder: &Path, behind: &Path) -> Option<FaultyVolume> {
    let mounted = FaultyVolume::mount(&folder.join("volume"), behind);
    mounted.map_err(|error| skip(format_args!("{error:#}"))).ok()
}

/// Makes every call to a volume hang, as those to a share do whose server is gone.
fn hang_completely(volume: &FaultyVolume) -> impl Drop {
    let (hang, path) = (volume.hang_until_dropped(), volume.path().join(".blocker"));
    // The file system has one thread, which this write takes.
    std::thread::spawn(move || fs::write(path, "blocks"));
    hang
}

fn doctor(shell: &CliRunner<'_>) -> String {
    let output = shell.command(&["doctor"]).unwrap().output().unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// Starts a name server that knows no name, has a closed port, or is silent. Returns its `resolv.conf`.
fn name_server(folder: &Path, fault: Fault) -> PathBuf {
    let address = format!("127.0.53.{}", fault as u8 + 1);
    if fault != Fault::Refusing {
        let socket = UdpSocket::bind((&*address, 53)).unwrap();
        std::thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((length, client)) = socket.recv_from(&mut query) {
                // These flags turn the query into the response that there is no such name.
                query[2..4].copy_from_slice(&[0x81, 0x83]);
                if fault == Fault::Absent {
                    socket.send_to(&query[..length], client).unwrap();
                }
            }
        });
    }
    fs::write(folder.join("resolv.conf"), format!("nameserver {address}\n")).unwrap();
    folder.join("resolv.conf")
}

async fn doctor_names_each_dependency(fault: Fault) {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let Some(volume) = mount(folder, &folder.join("behind")) else { return };
    let key_file = volume.path().join("unseal.key");
    fs::write(&key_file, data_encoding::BASE64.encode(&rand::random::<[u8; 32]>())).unwrap();
    let program =
        program_with_mount(folder, &name_server(folder, fault), "/etc/resolv.conf".as_ref());
    let mut builder = Cluster::builder("dependencies").nodes(1).program(program.clone());
    for section in ["backup", "audit", "feeds"] {
        builder = builder.set(section, "allow_http", true);
    }
    let builder = builder
        .set("cluster", "shared_address", "kms.test:7403")
        .unsealer([1], &format!("name = 'file'\nkey_file = {key_file:?}"));
    let cluster = builder.start().await.unwrap();
    let init = "init --shares 1 --threshold 1 --unsealer file --share-dir secrets";
    CliRunner::new(&cluster, "")
        .with_env([("STRONGROOM_TOKEN_FILE", "")])
        .as_operator()
        .expect_output(init, 0, "");
    cluster.wait_newest_version().await.unwrap();
    let token =
        fs::read_to_string(cluster.folder().join("secrets/administrator-token.txt")).unwrap();
    let shell = CliRunner::new(&cluster, &token).with_env(FakeObjectStore::CREDENTIAL_VARIABLES);

    let (store, link) =
        (FakeObjectStore::start().await.unwrap(), LinkProxy::listen().await.unwrap());
    link.set_target(store.endpoint().trim_start_matches("http://").parse().unwrap());
    let endpoint = format!("--endpoint http://{} --allow-http", link.address());
    for line in [
        "key create --alias orders".to_owned(),
        "token create --user shop --role user --token-out shop.token".to_owned(),
        format!("backup schedule set s3://bucket/backups --continuous {endpoint}"),
        format!("audit archive set s3://bucket/archive {endpoint}"),
        format!("audit feed create trail s3://bucket/feed --every 1s {endpoint}"),
    ] {
        shell.expect_output(&line, 0, "");
    }
    let issuer = format!("https://{}", link.address());
    let administrator = cluster.node(1).caller().with_token(token.trim());
    let provider = json!({ "url": issuer, "audiences": ["kms"] });
    administrator.call("Iam/CreateIdentityProvider", provider).await.unwrap();
    let is_healthy = wait::until("nothing fails yet", PATIENCE, || async {
        let report = doctor(&shell);
        anyhow::ensure!(
            DEPENDENCIES[..5].iter().all(|(_, words)| !report.contains(words)),
            "{report}"
        );
        Ok(())
    });
    is_healthy.await.unwrap();

    let _hang = (fault == Fault::Hanging).then(|| hang_completely(&volume));
    match fault {
        Fault::Absent => {
            link.set(LinkState::Cut);
            fs::remove_file(&key_file).unwrap();
        }
        Fault::Refusing => {
            store.set_fault(Some(ObjectStoreFault::Refuses));
            fs::write(&key_file, [b'A'; 44]).unwrap();
        }
        Fault::Hanging => link.set(LinkState::Stalled),
    }
    let web_token = Key::new("a").sign(json!({ "iss": issuer, "sub": "ann", "aud": "kms" }));
    let sign_in =
        json!({ "role": "staff", "session_name": "ann", "web_identity_token": web_token });
    let caller = cluster.node(1).caller().with_deadline(Duration::from_secs(20));
    caller.call("Access/AssumeRoleWithWebIdentity", sign_in).await.unwrap_err();

    let (began, mut named) = (Instant::now(), BTreeMap::new());
    while named.len() < DEPENDENCIES.len() {
        shell.expect_output("--token-file shop.token data-key --key-id alias/orders", 0, "");
        let report = doctor(&shell);
        for (name, _) in DEPENDENCIES.iter().filter(|(_, words)| report.contains(words)) {
            named.entry(name).or_insert(began.elapsed().as_secs());
        }
        assert!(began.elapsed() < TIME_TO_NOTICE, "{fault:?}: only {named:?} in\n{report}");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    println!("{fault:?}: named after these seconds: {named:?}");

    // The command's own lookups are told from a closed port.
    for (address, is_dns) in [("kms.test:7400", true), ("127.0.0.1:1", false)] {
        let mut doctor = Command::new(&program);
        doctor
            .args(["doctor", "--timeout", "2", "--address", address, "--ca"])
            .arg(cluster.pki().ca_path());
        let report = String::from_utf8(doctor.output().unwrap().stdout).unwrap();
        assert_eq!(report.contains("DNS"), is_dns, "{report}");
    }
    cluster.discard();
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_names_each_absent_dependency() {
    doctor_names_each_dependency(Fault::Absent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_names_each_dependency_that_refuses() {
    doctor_names_each_dependency(Fault::Refusing).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_names_each_dependency_that_hangs() {
    doctor_names_each_dependency(Fault::Hanging).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_names_a_failing_backup_directory_and_a_leader_whose_share_hangs_hands_over() {
    let folder = tempfile::tempdir().unwrap();
    let share = folder.path().join("share");
    let Some(volume) = mount(folder.path(), &share) else { return };
    let place = share.join("backups");
    fs::create_dir(&place).unwrap();
    // Node 1 reaches the share through the volume, and the others directly.
    let builder = Cluster::builder("hung-share")
        .program_on(1, program_with_mount(folder.path(), volume.path(), &share))
        .set("backup", "directory", share.display().to_string());
    let site = Site { cluster: builder.serving().await.unwrap(), props: () };
    let (shell, tenant) = (site.shell(), site.cluster.tenant().await.unwrap());
    let schedule =
        format!("backup schedule set {} --continuous --hold-new-material", place.display());
    shell.expect_output(&schedule, 0, "");
    let report_has = async |words: &str, has: bool| {
        let reported = wait::until(words, PATIENCE, || async {
            site.caller(&tenant.user).data_key(&tenant.key_id, &[]).await.unwrap();
            let report = doctor(&shell);
            anyhow::ensure!(report.contains(words) == has, "{report}");
            Ok(())
        });
        reported.await.unwrap();
    };

    fs::rename(&place, share.join("away")).unwrap();
    report_has("FIX  backup directory", true).await;
    fs::rename(share.join("away"), &place).unwrap();
    report_has("FIX  backup", false).await;

    if site.cluster.leader().await.unwrap().id != 1 {
        shell.expect_output("cluster transfer-leader --node-id 1", 0, "");
    }
    volume.set_full(true);
    report_has("FIX  backup log", true).await;
    volume.set_full(false);
    report_has("FIX  backup", false).await;

    assert_eq!(site.cluster.leader().await.unwrap().id, 1);
    let threads = || {
        fs::read_dir(format!("/proc/{}/task", site.cluster.node(1).pid().unwrap())).unwrap().count()
    };
    let (hang, began, threads_before) = (hang_completely(&volume), Instant::now(), threads());
    report_has("(node-1): the directory of the backups or of the audit archive hangs", true).await;
    let has_handed_over = wait::until("another node leads", PATIENCE, || async {
        anyhow::ensure!(site.cluster.leader().await?.id != 1);
        Ok(())
    });
    has_handed_over.await.unwrap();
    println!("the leader has handed over after {:?}", began.elapsed());
    assert!(began.elapsed() < Duration::from_secs(30));
    shell.expect_output("key create", 0, "");
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert!(threads() <= threads_before + 10, "{threads_before} threads became {}", threads());

    drop(hang);
    report_has("hangs", false).await;
    drop(shell);
    site.finish().await;
}
