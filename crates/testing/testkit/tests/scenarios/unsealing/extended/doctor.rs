//! What operators look at when something is wrong.

use std::{
    io::Read as _,
    process::{Command, Stdio},
};

use strongroom_testkit::scan::{Canary, CanaryScanner};

use strongroom_client::{Client, Config, Token, proto::EncryptRequest};

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn the_doctor_says_what_to_do_and_a_bundle_has_no_secret() {
    let site = Site::new("doctor", &["file"]).await;
    let (cluster, tenant) = (&site.cluster, site.cluster.tenant().await.unwrap());
    let config = cluster.node(1).folder().join("server.toml").display().to_string();
    let findings = |flags: &[&str]| {
        let output = site
            .operator()
            .command(&[&["doctor", "--output", "json"], flags].concat())
            .unwrap()
            .output()
            .unwrap();
        serde_json::from_slice::<Value>(&output.stdout).unwrap()["findings"]
            .as_array()
            .unwrap()
            .clone()
    };
    let is_well = |findings: &[Value], check: &str| {
        findings.iter().filter(|it| it["check"] == check).map(|it| it["ok"] == true).min()
    };
    let (before, key) = (
        findings(&["--config", &config]),
        fs::read_to_string(site.keys.path().join("file")).unwrap(),
    );
    for check in ["certificates", "members", "failure tolerance", "unsealers"] {
        assert_eq!(is_well(&before, check), Some(true), "{check}: {before:?}");
    }
    assert!(
        ["sync latency", "disk", "locked memory", "swap"]
            .iter()
            .all(|check| is_well(&before, check).is_some())
    );
    site.agrees("unsealer add file");

    site.says("debug log-level trace --duration 1h", 0, "changed");
    site.restarts_and_uses(&tenant).await;
    site.as_administrator("debug bundle --out refused.tar.gz", 1, "operator's certificate");
    site.says("debug bundle", 0, "strongroom-debug.tar.gz");
    let mut bundle = String::new();
    let mut packed =
        flate2::read::GzDecoder::new(fs::File::open(site.path("strongroom-debug.tar.gz")).unwrap());
    packed.read_to_string(&mut bundle).unwrap();
    for text in [
        "TRACE",
        "strongroom_unsealer_works",
        "election_min_ms",
        "\"applied_index\"",
        "failure tolerance",
    ] {
        assert!(bundle.contains(text), "{text}");
    }
    let (shares, tokens) =
        (cluster.init_secrets().shares, [&tenant.administrator, &tenant.user, &tenant.auditor]);
    let secrets = shares.iter().chain(tokens).map(String::as_str).chain([
        key.trim(),
        "CONTEXT-CANARY",
        "PRIVATE KEY",
    ]);
    let canaries: Vec<_> = secrets.map(|it| Canary::new("a secret", it.as_bytes())).collect();
    assert!(
        CanaryScanner::new(&canaries).bytes(&site.path("bundle"), bundle.as_bytes()).is_empty()
    );
    site.says("debug log-level reset", 0, "");

    fs::remove_file(site.keys.path().join("file")).unwrap();
    assert_eq!(is_well(&findings(&["--config", &config]), "unsealers"), Some(false));
    site.says("unsealer test", 1, "can't read");
    cluster.node(3).kill().unwrap();
    let seen = wait::until("the doctor sees it", PATIENCE, || async {
        let now = findings(&[]);
        let bad = ["members", "failure tolerance", "backups", "unsealers"];
        anyhow::ensure!(bad.iter().all(|check| is_well(&now, check) == Some(false)), "{now:?}");
        Ok(now)
    });
    let now = seen.await.unwrap();
    assert!(
        ["clocks", "holders", "certificates"]
            .iter()
            .all(|check| is_well(&now, check) == Some(true)),
        "{now:?}"
    );
    site.says("doctor", 2, "-> start and unseal the others");
    site.cluster.finish().await.unwrap();
}

impl Site {
    /// Makes the nodes handle every kind of secret.
    async fn restarts_and_uses(&self, tenant: &strongroom_testkit::TestTenant) {
        // At the level `trace`, a node logs only that it misses a member. A quick restart can go unnoticed.
        self.cluster.node(3).kill().unwrap();
        let has_noticed = || async {
            anyhow::ensure!(
                self.cluster.node(1).log()?.contains("TRACE"),
                "node 1 has logged nothing"
            );
            Ok(())
        };
        strongroom_testkit::wait::until("a trace", Duration::from_secs(30), has_noticed)
            .await
            .unwrap();
        self.cluster.node(3).start().await.unwrap();
        self.serves().await;
        self.says("share verify --share-file share-2", 0, "");
        let user = self.cluster.node(1).caller().with_token(&tenant.user);
        user.data_key(&tenant.key_id, &[("for", "CONTEXT-CANARY")]).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_nobody_reads_stalls_nothing() {
    let cluster = Cluster::builder("blocked-log").nodes(1).fixed_ports().serving().await.unwrap();
    let (node, tenant, address) =
        (cluster.node(1), cluster.tenant().await.unwrap(), cluster.fixed_addresses()[0]);
    let config =
        Config::new([address.to_string()], fs::read(cluster.pki().ca_path()).unwrap()).unwrap();
    let client = Client::new(&config.with_token(Token::new(&tenant.user).unwrap())).unwrap();
    node.kill().unwrap();
    let mut server = Command::new(strongroom_testkit::server_binary().unwrap());
    server
        .args(["server", "--log-level", "trace", "--config"])
        .arg(node.folder().join("server.toml"))
        .stderr(Stdio::piped());
    let _server = crate::programs::serve(server, address).await;
    for share in cluster.init_secrets().threshold_shares() {
        wait::until("a share", PATIENCE, || async {
            Ok(client.nodes()[0].submit_share(share).await?)
        })
        .await
        .unwrap();
    }
    let endpoints: Value =
        serde_json::from_slice(&fs::read(node.data_dir().join("endpoints.json")).unwrap()).unwrap();
    let monitor = endpoints["monitor"].as_str().unwrap();
    let dropped = wait::until("lines are dropped, and keys are used", PATIENCE, || async {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        let (mut stream, mut metrics) =
            (tokio::net::TcpStream::connect(monitor).await?, String::new());
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await?;
        stream.read_to_string(&mut metrics).await?;
        client
            .encrypt(EncryptRequest {
                key_id: tenant.key_id.clone(),
                plaintext: vec![0],
                ..<_>::default()
            })
            .await?;
        anyhow::ensure!(metrics.lines().any(|it| {
            it.strip_prefix("strongroom_log_lines_dropped_total ").is_some_and(|it| it != "0")
        }));
        Ok(())
    });
    dropped.await.unwrap();
    cluster.discard();
}
