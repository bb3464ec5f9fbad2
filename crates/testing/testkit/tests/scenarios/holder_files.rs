//! A holder's file leads to all members, and its share goes only where the holder has confirmed.

use std::{fs, io::Write as _, iter, net::TcpListener, process::Command, time::Duration};

use age::{
    armor::{ArmoredWriter, Format},
    secrecy::ExposeSecret as _,
};
use strongroom_testkit::{Cluster, server_binary, wait};

use crate::site::Site;

impl Site {
    /// Runs a command without a profile, variables or a terminal, and returns all that it prints.
    #[track_caller]
    fn as_holder(&self, line: &str, code: i32, text: &str) -> String {
        self.in_holders_shell(&format!("strongroom {line}"), code, text)
    }

    /// The same for a line of bash, which finds programs in the cluster's folder first.
    #[track_caller]
    fn in_holders_shell(&self, line: &str, code: i32, text: &str) -> String {
        let script = format!("export PATH=$PWD:$PATH; strongroom() {{ \"$0\" \"$@\"; }}; {line}");
        let mut command = Command::new("setsid");
        command.args(["--wait", "bash", "--norc", "-c", &script]).arg(server_binary().unwrap());
        let output = command.current_dir(self.cluster.folder()).env_clear().output().unwrap();
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.code() == Some(code) && said.contains(text), "{line}: {said}");
        said
    }

    fn holder_files_risk(&self) -> String {
        let report = self.shell().command(&["doctor", "--json"]).unwrap().output().unwrap().stdout;
        let report: serde_json::Value = serde_json::from_slice(&report).unwrap();
        let mut risks = report["risks"].as_array().unwrap().iter();
        let risk = risks.find(|it| it["id"] == "holder-files").unwrap();
        format!("{} {}", risk["state"], risk["message"])
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_lacks_a_member_is_reported_and_updated_and_an_edited_one_sends_nothing() {
    let builder = Cluster::builder("holder-files").shares(1, 1).direct_links().fixed_ports();
    let site = Site { cluster: builder.serving().await.unwrap(), props: () };
    site.cluster.wait_newest_version().await.unwrap();
    site.write("share", &site.cluster.init_secrets().shares[0]);
    site.shell().expect_output(
        "share verify --share-file share --save ann.holder --yes",
        0,
        "up to date",
    );
    assert!(site.holder_files_risk().contains("passed"));
    let (file, unseal) = (site.path("ann.holder"), "unseal --share-file ann.holder");
    site.as_holder(&format!("{unseal} --require-all"), 0, "Every node was unsealed already");

    // Somebody else puts their address in place of that of node 3.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let (confirmed, third) = (fs::read_to_string(&file).unwrap(), site.cluster.node(3));
    let address = third.client_address().unwrap().to_string();
    site.write(
        "ann.holder",
        confirmed.replace(&address, &listener.local_addr().unwrap().to_string()),
    );
    site.as_holder(unseal, 1, "no terminal to confirm");
    assert!(listener.accept().is_err(), "the command has connected");

    // The cluster has moved away from the addresses in the file.
    let closed = listener.local_addr().unwrap();
    drop(listener);
    let is_address = |line: &&str| line.starts_with("address");
    let addresses = confirmed.lines().find(is_address).unwrap();
    site.write("moved.holder", confirmed.replace(addresses, &format!("address = ['{closed}']")));
    site.as_holder("unseal --share-file moved.holder --yes", 1, "If the cluster has moved");
    site.as_holder("share verify --share-file moved.holder", 1, "If the cluster has moved");
    let bare = format!("unseal --share-file share --address {address}");
    site.as_holder(&bare, 1, "--share-file with your holder's file");
    let save = "share verify --share-file ann.holder --save moved.holder --yes";
    site.write("ann.holder", &confirmed);
    assert!(!site.as_holder(save, 1, "exists already").contains("--force"));

    // The holder confirms a file that lacks node 3, as if that had joined later.
    site.write("ann.holder", confirmed.replace(&format!(", \"{address}\""), ""));
    site.as_holder(&format!("{unseal} --yes"), 0, "SHA-256 fingerprint");
    third.seal().await.unwrap();
    let is_missed = wait::until("node 3 is missed", Duration::from_secs(20), || async {
        let said = site.as_holder(unseal, 0, "");
        anyhow::ensure!(
            said.contains("node 3 is a member, is sealed") && !said.contains("Every node")
        );
        Ok(())
    });
    is_missed.await.unwrap();
    site.as_holder(&format!("{unseal} --require-all"), 2, "node 3 is a member");
    site.as_holder("share verify --share-file ann.holder", 1, "your file needs an update");
    site.as_holder("share verify --share-file <(cat ann.holder)", 1, "--save NEW-FILE");
    assert!(site.holder_files_risk().contains("not checked their file since: share 1"));

    site.as_holder("share verify --share-file ann.holder --yes", 0, &address);
    site.cluster.wait_caught_up().await.unwrap();
    assert!(site.holder_files_risk().contains("passed"));
    site.as_holder(&format!("{unseal} --require-all"), 0, "");
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_works_from_a_pipe_and_with_a_hardware_token_and_damage_is_named() {
    let builder = Cluster::builder("holder-pipes").nodes(1).shares(1, 1).direct_links();
    let site = Site { cluster: builder.fixed_ports().serving().await.unwrap(), props: () };
    site.cluster.wait_newest_version().await.unwrap();
    let share = &site.cluster.init_secrets().shares[0];
    let identity = age::pq::Identity::generate();
    let recipient = identity.to_public();
    let encryptor = age::Encryptor::with_recipients(iter::once(&recipient as _));
    let armor = ArmoredWriter::wrap_output(Vec::new(), Format::AsciiArmor).unwrap();
    let mut encrypted = encryptor.unwrap().wrap_output(armor).unwrap();
    encrypted.write_all(share.as_bytes()).unwrap();
    site.write("share.age", encrypted.finish().unwrap().finish().unwrap());
    site.write("key", identity.to_string().expose_secret());
    let save = "share verify --share-file share.age --identity key --save ann.holder --yes";
    site.shell().expect_output(save, 0, "up to date");

    let unsealed = "Every node was unsealed already";
    site.in_holders_shell("cat ann.holder | strongroom unseal --identity key", 0, unsealed);
    site.as_holder("unseal --share-file <(cat ann.holder) --identity <(cat key)", 0, unsealed);

    // A file from `setup` is not confirmed yet, and a pipe can't store the confirmation.
    let piped = "grep -v ^confirmed ann.holder | strongroom share verify --identity key";
    site.in_holders_shell(piped, 1, "no terminal to confirm");
    site.in_holders_shell(&format!("{piped} --share-file - --save new.holder --yes"), 0, "");
    site.as_holder("unseal --share-file - --identity key <new.holder", 0, unsealed);

    // This stands for age with a plugin. It works only once, because each use needs a touch.
    site.write("share", share);
    site.write("token", "# serial 1\nAGE-PLUGIN-YUBIKEY-1TEST\n");
    site.write("age", "#!/bin/sh\ncmp - token && cmp \"$4\" share.age && cat share && rm share\n");
    let with_token = "chmod +x age; strongroom unseal --share-file ann.holder --identity token";
    site.in_holders_shell(with_token, 0, unsealed);
    site.in_holders_shell(with_token, 1, "`age -d` could not decrypt");

    for damage in
        ["head -c 0", "head -n 6", "head -n -3", "tail -n +9", "sed '/BEGIN CERT/{n;s/./!/}'"]
    {
        let line = format!("{damage} ann.holder | strongroom unseal --identity key");
        let said = site.in_holders_shell(&line, 1, "is damaged");
        assert!(!said.contains("strongroom dev"), "{said}");
    }
    site.finish().await;
}
