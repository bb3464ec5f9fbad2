//! Scripts find every field of JSON output that `interface/json.txt` promises, and every column in
//! `interface/columns.txt`. Commands need no more rights than `interface/rights.txt` has.
//! `testdata/json-commands.txt` has the commands that are run.

mod columns;
mod rights;
mod script;

use std::{fs, process::Command, time::Duration};

use strongroom_testkit::{
    Cluster, FrontProcess, GatewayProcess, InitSecrets, create_access_key, free_address, kmip,
};

use self::script::Script;
use crate::long_membership::multi_region::two_regions;

#[test]
fn every_command_is_in_the_script() {
    assert_eq!(script::missing_commands(), [""; 0], "add them to testdata/json-commands.txt");
}

async fn other_servers(script: &mut Script, cluster: &Cluster, token: &str) {
    let front = FrontProcess::start(cluster, 1).await.unwrap();
    let gateway_token = GatewayProcess::create_token(cluster).await.unwrap();
    let gateway = GatewayProcess::start(cluster, 2, &gateway_token, "").await.unwrap();
    let administrator = cluster.administrator(cluster.node(1));
    let key =
        create_access_key(&administrator, "uploader", GatewayProcess::ALL_RIGHTS).await.unwrap();
    gateway.client(key).unwrap().s3("PUT", "/bucket", &[], "").await.unwrap();
    script.set("GATEWAY", gateway.config().display());
    script.run("other servers", cluster, token).await;

    let of_gateway = gateway.fetch("/status").await.unwrap();
    script.fields.add("gateway /status", &of_gateway.parse().unwrap());
    for route in ["/readyz", "/status"] {
        let of_node = cluster.node(1).fetch(route).await.unwrap().1;
        script.fields.add(&format!("node {route}"), &of_node.parse().unwrap());
        let of_front = front.fetch(route).await.unwrap().1;
        script.fields.add(&format!("front {route}"), &of_front.parse().unwrap());
    }
}

/// An image of LUKS, whose passphrase is the file `passphrase`.
fn format_disk(folder: &std::path::Path) {
    const FORMAT: &str =
        "luksFormat --batch-mode --pbkdf pbkdf2 --pbkdf-force-iterations 1000 disk passphrase";
    fs::File::create(folder.join("disk")).unwrap().set_len(32 << 20).unwrap();
    fs::write(folder.join("passphrase"), "a test vector").unwrap();
    let mut cryptsetup = Command::new("cryptsetup");
    cryptsetup.env("PATH", format!("{}:/usr/sbin", std::env::var("PATH").unwrap()));
    assert!(cryptsetup.args(FORMAT.split(' ')).current_dir(folder).status().unwrap().success());
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn json_output_is_as_recorded() {
        let folder = tempfile::tempdir().unwrap();
        let place = folder.path().to_str().unwrap();
        let mut script = Script::new(folder.path());
        let unsealer = folder.path().join("unsealer");
        fs::write(&unsealer, data_encoding::BASE64.encode(&rand::random::<[u8; 32]>())).unwrap();
        let mut builder = Cluster::builder("json").nodes(1).direct_links().fixed_ports().kmip();
        builder =
            builder.unsealer([1], &format!("name = 'file'\nkey_file = '{}'", unsealer.display()));
        // Its certificate expires soon, so that the lists of warnings are never empty.
        builder = builder.certificate_days(20);
        for section in ["audit", "backup", "feeds"] {
            builder = builder.set(section, "directory", place);
        }
        let cluster = builder.start().await.unwrap();
        script.set("PLACE", place);
        script.set("TODAY", jiff::Timestamp::now().strftime("%F"));
        script.set("CA", cluster.pki().ca_path().display());
        script.set("CLUSTER", cluster.folder().display());
        for name in ["FIRST_ADDRESS", "SECOND_ADDRESS"] {
            script.set(name, free_address().unwrap());
        }
        script.run("ceremony", &cluster, "").await;
        let token = script.variable("administrator_token");
        cluster.remember_init_secrets(InitSecrets {
            shares: Vec::new(),
            threshold: 0,
            administrator_token: token.clone(),
            init_token: Vec::new(),
            seal_epoch: 0,
        });

        let database = kmip::KmipTestClient::create(&cluster, "db").await.unwrap();
        script.set("OBJECT", database.register("a", &[1; 32]).await.unwrap());
        format_disk(folder.path());
        script.run("keys and access", &cluster, &token).await;
        other_servers(&mut script, &cluster, &token).await;
        script.run("operations", &cluster, &token).await;
        cluster.node(1).stop(Duration::from_mins(1)).await.unwrap();

        let empty =
            Cluster::builder("json-restored").nodes(1).succeeding(&cluster).start().await.unwrap();
        script.run("recovery", &empty, &token).await;
        empty.finish().await.unwrap();
        cluster.finish().await.unwrap();

        let ([east, west], _roads) = two_regions(&folder, ["east", "west"]).await;
        for (index, share) in east.init_secrets().threshold_shares().iter().enumerate() {
            fs::write(folder.path().join(format!("east-{index}")), share).unwrap();
        }
        let addresses: Vec<_> = east.fixed_addresses().iter().map(ToString::to_string).collect();
        script.set("ADDRESSES", addresses.join(","));
        script.run("several nodes", &east, &east.init_secrets().administrator_token).await;
        east.finish().await.unwrap();
        west.finish().await.unwrap();
        strongroom_compat_check::hold("json", "", script.fields.into_items());
        strongroom_compat_check::hold("columns", "", script.columns.into_items());
        script.rights.hold();
    }
}
