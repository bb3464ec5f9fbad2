//! Members with different settings.

use std::fs;

use strongroom_testkit::{Cluster, fixture::CliRunner};

use super::comes_to_say;

#[tokio::test(flavor = "multi_thread")]
async fn the_odd_member_is_named_and_a_new_one_gets_the_settings_of_the_others() {
    let mut builder =
        Cluster::builder("settings").unsealer(1..=3, "name = 'file'\nkey_file = '/run/unseal.key'");
    for node in [2, 3] {
        builder = builder
            .set_on(node, "backup", "directory", "/mnt/back \"ups\"")
            .set_on(node, "feeds", "hosts", vec!["logs.example.org"])
            .set_on(node, "console", "enabled", false);
    }
    let cluster = builder.serving().await.unwrap();
    let token = cluster.init_secrets().administrator_token;
    // It calls the odd node.
    let shell = CliRunner::new(&cluster, &token);
    let warning =
        "node 1 differs from nodes 2, 3 in backup.directory, console.enabled, feeds.hosts: ";
    comes_to_say(&shell, "status", warning).await;
    cluster.node(3).wait_warning("settings", true).await.unwrap();
    let own = cluster.node(1).monitor_address().unwrap();
    shell.expect_output(
        &format!("audit feed create leak https://{own}/"),
        1,
        "[feeds] of nodes 2, 3 does not allow",
    );

    for (setting, named) in
        [("backup.directry=/x", "directry"), ("listen.monitor.x=1", "is no setting")]
    {
        shell.expect_output(
            &format!("tls init --dir wrong --write-config --set {setting}"),
            1,
            named,
        );
        assert!(!cluster.folder().join("wrong").exists());
    }

    shell.expect_output("cluster ca adopt pki", 0, "");
    shell.expect_output("cluster add --invitation invitation", 0, "");
    for _ in 0..2 {
        shell.expect_output("join invitation --dir new", 0, "[[unsealers]]");
    }
    let written: toml::Table =
        fs::read_to_string(cluster.folder().join("new/node-4.toml")).unwrap().parse().unwrap();
    assert_eq!(written["backup"]["directory"].as_str(), Some("/mnt/back \"ups\""));
    assert_eq!(written["feeds"]["hosts"][0].as_str(), Some("logs.example.org"));
    assert_eq!(written["console"]["enabled"].as_bool(), Some(false));
    assert!(!written.contains_key("unsealers"));

    // Its private key never was in the CA's directory.
    let renew = "tls node --renew --dir pki --id 4 --duration 900d";
    let (issued, copy) =
        (cluster.folder().join("new/node-4.pem"), cluster.folder().join("pki/node-4.pem"));
    shell.expect_output(renew, 1, "Copy the present certificate there");
    fs::copy(cluster.folder().join("pki/operator-tests.pem"), &copy).unwrap();
    shell.expect_output(renew, 1, "operator/tests, and its private key is not here");
    fs::copy(&issued, &copy).unwrap();
    shell.expect_output(renew, 0, "");
    fs::copy(&copy, &issued).unwrap();
    comes_to_say(&shell, "doctor --config new/node-4.toml", "valid for 899 more days").await;
    cluster.finish().await.unwrap();
}
