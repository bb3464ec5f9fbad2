//! Programs of others accept the archive, receipts and feeds.

use std::{path::Path, process::Command};

use strongroom_testkit::{TestIdentity, free_address, python, skip_if_alone, skip_without};

use super::*;
use crate::programs::{block, serve};

const PAGE: &str = include_str!("../../../../../../../docs/security/audit-log.md");
const TEXT: &str = "=\"a\"\n<110>1 \u{2028}ä🔑";

fn source() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/audit")
}

#[track_caller]
fn run(command: &mut Command) -> String {
    let done = command.output().unwrap();
    assert!(done.status.success(), "{command:?}: {}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8(done.stdout).unwrap()
}

/// A cluster with uses, a refusal, a denial and an odd text in its log.
async fn site(name: &'static str, uses: usize) -> Site {
    let site = Site::new(Cluster::builder(name).nodes(1)).await;
    let (user, key) = (site.caller(&site.tenant.user), &site.tenant.key_id);
    user.data_key(key, &[("odd", TEXT)]).await.unwrap();
    user.data_key("alias/none", &[]).await.unwrap_err();
    user.create_key("denied").await.unwrap_err();
    site.uses(uses).await;
    site
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tiles_and_notes_of_go_accept_the_archive_and_a_receipt() {
    if skip_without("go") {
        return;
    }
    let site = site("go", 1500).await;
    site.archives();
    let size = site.reaches("unarchived_sequence", 1280).await;
    site.saves("proof --sequence 700", "receipt");
    let mut go = Command::new("go");
    go.arg("run").arg(source().join("tiles.go")).arg("audit.pub").arg(site.log()).arg("receipt");
    go.env("GO111MODULE", "off").env("GOPATH", "/usr/share/gocode").env("CGO_ENABLED", "0");
    go.env("GOCACHE", Path::new(env!("CARGO_TARGET_TMPDIR")).join("go"))
        .current_dir(site.cluster.folder());
    assert_eq!(run(&mut go), format!("{size} entries\nreceipt of 700\n"));
    strongroom_testkit::faults::flip_bits(&site.log().join("tile/entries/002"), 100, 1).unwrap();
    assert!(!go.output().unwrap().status.success());
    site.restart_and_finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn trailscraper_and_the_schema_of_ocsf_accept_the_files_of_feeds() {
    if skip_if_alone() {
        return;
    }
    let installed = Path::new(env!("CARGO_TARGET_TMPDIR")).join("audit");
    let programs = python::environment(&installed, &source().join("requirements.txt")).unwrap();
    let (site, mut size) = (site("records", 20).await, 0);
    let place = site.place.path();
    for format in ["cloudtrail", "ocsf"] {
        site.says(
            &format!(
                "feed create {format} {} --format {format} --from-start --every 1s",
                place.display()
            ),
            0,
            "",
        );
    }
    for format in ["cloudtrail", "ocsf"] {
        size = site.delivered(format).await;
    }
    let mut python = Command::new(programs.join("python"));
    run(python.arg(source().join("records.py")).arg(place).args([
        &size.to_string(),
        &site.tenant.key_id,
        TEXT,
    ]));
    site.restart_and_finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rsyslog_as_the_manual_configures_it_gets_every_event_also_when_it_is_killed() {
    if skip_without("rsyslogd") {
        return;
    }
    let (site, address) = (site("rsyslog", 1000).await, free_address().unwrap());
    let (folder, pki) = (site.cluster.folder(), site.cluster.pki());
    let (files, log) = (pki.files(TestIdentity::Node(1)), folder.join("strongroom.jsonl"));
    let config = block(PAGE, "rsyslog")
        .replace("/etc/rsyslog.d/ca.pem", pki.ca_path().to_str().unwrap())
        .replace("/etc/rsyslog.d/siem.pem", files.cert.to_str().unwrap())
        .replace("/etc/rsyslog.d/siem-key.pem", files.key.to_str().unwrap())
        .replace("/var/log/strongroom.jsonl", log.to_str().unwrap())
        .replace(
            r#"port="6514""#,
            &format!(r#"address="{}" port="{}""#, address.ip(), address.port()),
        );
    fs::write(folder.join("rsyslog.conf"), config).unwrap();
    let start = async || {
        let mut rsyslog = Command::new("rsyslogd");
        rsyslog.args(["-n", "-iNONE", "-f"]).arg(folder.join("rsyslog.conf"));
        serve(rsyslog, address).await
    };
    let has_all = async || {
        let size = site.delivered("siem").await;
        let written = wait::until("rsyslog has written them", PATIENCE, || async {
            let text = fs::read_to_string(&log)?;
            let events =
                text.lines().map(serde_json::from_str::<Value>).collect::<Result<Vec<_>, _>>()?;
            let sequences: std::collections::BTreeSet<_> =
                events.iter().filter_map(|it| it["sequence"].as_u64()).collect();
            anyhow::ensure!(sequences.into_iter().eq(0..size), "{} of {size}", events.len());
            Ok(events)
        });
        written.await.unwrap()
    };

    let mut rsyslog = start().await;
    let create = format!("feed create siem syslog+tls://{address}");
    site.says(&format!("{create} --from-start"), 0, "");
    site.feed("siem", |it| it["problem"].as_str().is_some_and(|it| it.contains("certificate")))
        .await;
    site.says(&format!("{create} --replace --server-ca {}", pki.ca_path().display()), 0, "");
    // Without a client certificate, nothing may count as delivered.
    assert_eq!(
        site.feed("siem", |it| it["problem"] != "" || it["next_sequence"] != 0).await["next_sequence"],
        0
    );
    site.says(
        "feed update siem --client-cert pki/client-tests.pem --client-key pki/client-tests-key.pem",
        0,
        "",
    );
    assert!(has_all().await.iter().any(|event| event["encryption_context"]["odd"] == TEXT));
    site.says(
        "feed update siem --destination syslog+tls://127.0.0.1:1",
        1,
        "only with a client certificate",
    );
    rsyslog.kill().await.unwrap();
    site.uses(100).await;
    site.feed("siem", |it| it["problem"] != "").await;
    let _rsyslog = start().await;
    has_all().await;
    site.restart_and_finish().await;
}
