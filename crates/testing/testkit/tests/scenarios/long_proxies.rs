//! Nodes, fronts and gateways behind nginx and HAProxy, configured as the manual says.

use std::{fs, net::SocketAddr, process::Command};

use serde_json::json;
use strongroom_testkit::{
    AwsClient, Cluster, FrontProcess, GatewayProcess, Sse, create_access_key, evidence,
    fixture::CliRunner, free_address, skip_without,
};

use crate::programs::{block, serve};

const PAGE: &str = include_str!("../../../../../docs/deployment/proxies.md");
const FRONT: &str = include_str!("../../../../../docs/deployment/front.md");

/// Everything that callers do works at `kms` and `s3`.
async fn serves(cluster: &Cluster, client: &AwsClient, kms: SocketAddr, s3: Option<SocketAddr>) {
    let tenant = cluster.tenant().await.unwrap();
    let (key, client) = (&tenant.key_id, client.with_address(kms));
    let shell =
        CliRunner::new(cluster, &tenant.user).with_env([("STRONGROOM_ADDRESS", kms.to_string())]);
    shell.expect_output(&format!("data-key --key-id {key} --without-plaintext"), 0, key);
    shell.expect_output("data-key --key-id alias/none", 1, "NOT_FOUND");
    assert_eq!(client.sts("Action=GetCallerIdentity&Version=2011-06-15").await.unwrap().0, 200);
    let answer =
        client.kms("Encrypt", &json!({ "KeyId": key, "Plaintext": "aGk=" })).await.unwrap();
    assert_eq!(answer.status, 200, "{answer:?}");
    let events = evidence::all_events(&cluster.node(1).caller().with_token(&tenant.auditor)).await;
    assert!(events.unwrap().iter().any(|it| answer.headers["x-amzn-requestid"] == it.request_id));

    let Some(client) = s3.map(|s3| client.with_address(s3)) else { return };
    let (content, path) = (vec![7; 6 << 20], "/data/a%20b%2B//%C3%A4");
    let metadata = [("x-amz-meta-with_underscore".to_owned(), "a".to_owned())];
    client.s3("PUT", path, &metadata, content.clone()).await.unwrap();
    assert_eq!(client.s3("HEAD", path, &[], "").await.unwrap().headers()[&metadata[0].0], "a");
    let upload = client.upload_parts(path, Sse::Kms, key, &content).await.unwrap();
    client.complete_upload(&upload).await.unwrap();
    assert!(client.download(path, Sse::Kms).await.unwrap() == content);
    client.s3("DELETE", path, &[], "").await.unwrap();
    assert!(
        client.download(path, Sse::Kms).await.unwrap_err().to_string().starts_with("404 NoSuchKey")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn every_protocol_passes_nginx_and_haproxy() {
    if skip_without("nginx") || skip_without("haproxy") {
        return;
    }
    let cluster = Cluster::builder("proxies").fixed_ports().serving().await.unwrap();
    let front = FrontProcess::start(&cluster, 1).await.unwrap();
    let token = GatewayProcess::create_token(&cluster).await.unwrap();
    let gateway = GatewayProcess::start(&cluster, 2, &token, "").await.unwrap();
    let by = cluster.administrator(cluster.node(1));
    let key = create_access_key(&by, "owner", GatewayProcess::ALL_RIGHTS).await.unwrap();
    let client = gateway.client(key).unwrap();
    client.s3("PUT", "/data", &[], "").await.unwrap();

    let (folder, files) = (cluster.folder().join("pki"), cluster.pki().issue_front(3).unwrap());
    let [certificate, key] = [files.cert, files.key].map(|it| fs::read_to_string(it).unwrap());
    for (name, text) in
        [("", &certificate), ("-key", &key), ("-both", &(certificate.clone() + &key))]
    {
        fs::write(folder.join(format!("proxy{name}.pem")), text).unwrap();
    }
    let config = folder.join("proxy.conf");
    let start = async |program: &str, text: String, address| {
        let mut command = Command::new(program);
        if program == "nginx" {
            let kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
            let temporary = kinds.map(|kind| format!("{kind}_temp_path {kind};")).concat();
            let main = "daemon off; master_process off; pid pid; error_log stderr; events {}";
            fs::write(&config, format!("{main} http {{ access_log off; {temporary}\n{text} }}"))
                .unwrap();
            command.args(["-e", "stderr", "-p"]).arg(&folder).arg("-c").arg(&config);
        } else {
            fs::write(&config, format!("global\n    maxconn 100\n{text}")).unwrap();
            command.args(["-db", "-f"]).arg(&config);
        }
        serve(command, address).await
    };

    let node =
        (cluster.node(2).client_address().unwrap(), cluster.node(2).monitor_address().unwrap());
    for (server, monitor) in [node, (front.address(), front.monitor_address())] {
        let here = |text: String, [kms, s3]: [SocketAddr; 2]| {
            text.replace("10.0.0.21:7400", &server.to_string())
                .replace("10.0.0.22:7400", &server.to_string())
                .replace("10.0.0.31:7480", client.endpoint.trim_start_matches("https://"))
                .replace("port 7402", &format!("port {}", monitor.port()))
                .replace("/etc/proxy", folder.to_str().unwrap())
                .replace("kms.example.org", "localhost")
                .replace(" :", " ")
                .replace(" 7400", &format!(" {kms}"))
                .replace(" 8443", &format!(" {kms}"))
                .replace(" 9443", &format!(" {s3}"))
        };
        for (program, text, has_s3) in [
            ("nginx", block(PAGE, "nginx"), true),
            ("haproxy", block(PAGE, "haproxy"), true),
            ("haproxy", block(FRONT, "text\n# haproxy.cfg"), false),
        ] {
            println!("{program} before {server}");
            let addresses = [(); 2].map(|()| free_address().unwrap());
            let mut proxy = start(program, here(text, addresses), addresses[0]).await;
            serves(&cluster, &client, addresses[0], has_s3.then_some(addresses[1])).await;
            proxy.kill().await.unwrap();
        }
    }
    drop((front, gateway));
    cluster.finish().await.unwrap();
}
