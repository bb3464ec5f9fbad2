//! The console's pages about the cluster itself: approvals, changes, nodes that stop and start, and
//! what waits for an administrator. Each test runs one script against a cluster of its own.

use std::{
    path::Path,
    process::{Command, Stdio},
};

use jiff::{SignedDuration, Timestamp};
use strongroom_testkit::{
    Cluster, SkewedClock, acquire_cluster_slot, free_address, node_js, server_binary,
    skip_if_alone, skip_without,
};

use super::browser;

/// Returns the command that runs a script of `tests/console`, or `None` if the test is skipped.
pub(super) fn script(name: &str) -> Option<Command> {
    if skip_if_alone() || skip_without("node") {
        return None;
    }
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/console");
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("console");
    let mut command = Command::new("node");
    command
        .arg(node_js::environment(&directory, &source).unwrap().join(name))
        .stdin(Stdio::null())
        .env_clear()
        .env("PATH", std::env::var_os("PATH").unwrap())
        .env("CHROMIUM", browser().expect("chromium is installed"))
        .env("STRONGROOM_BIN", server_binary().unwrap());
    Some(command)
}

/// Runs a script in a new folder, which stays if the script fails, because it has the screenshots.
pub(super) fn run(command: &mut Command) {
    let folder = tempfile::tempdir().unwrap();
    command.current_dir(&folder).env("HOME", folder.path());
    let done = tokio::task::block_in_place(|| command.output()).unwrap();
    println!("{}", String::from_utf8_lossy(&done.stdout));
    let problems = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{problems}\nsee {}", folder.keep().display());
}

/// Runs a script against the cluster's first node.
pub(super) async fn run_against(cluster: Cluster, command: &mut Command, administrator: &str) {
    run(command
        .env("CONSOLE_NODES", cluster.node(1).client_address().unwrap().to_string())
        .env("STRONGROOM_CA", cluster.pki().ca_path())
        .env("ADMINISTRATOR_TOKEN", administrator));
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_browser_that_trusts_the_ca_follows_nodes_on_three_hosts_as_they_stop_and_start() {
    let Some(mut command) = script("hosts.mjs") else { return };
    let _slot = acquire_cluster_slot().await;
    let [client, peer] = [(); 2].map(|()| free_address().unwrap().port());
    run(command.env("FREE_PORTS", format!("{client},{peer}")));
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_and_plans_are_approved_completed_and_told_in_sentences() {
    let Some(mut command) = script("approvals.mjs") else { return };
    let cluster = Cluster::builder("console-approvals").nodes(1).serving().await.unwrap();
    let token = cluster.init_secrets().administrator_token.clone();
    run_against(cluster, &mut command, &token).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_administrator_accepts_a_leap_of_the_clocks() {
    const LEAP: SignedDuration = SignedDuration::from_hours(10 * 24);
    let Some(mut command) = script("decisions.mjs") else { return };
    let folder = tempfile::tempdir().unwrap();
    let clock = SkewedClock::create(folder.path().join("clock")).unwrap();
    let clock = clock.expect("libfaketime is installed");
    let mut builder = Cluster::builder("console-leap").nodes(1).certificate_days(400);
    for (name, value) in clock.environment() {
        builder = builder.environment(1, name, value);
    }
    let cluster = builder.serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    // The clock leaps to noon, so that its date stays the same during the test.
    let date = (Timestamp::now() + LEAP).strftime("%F").to_string();
    let noon: Timestamp = format!("{date}T12:00:00Z").parse().unwrap();
    clock.set(noon.as_second() - Timestamp::now().as_second()).unwrap();
    cluster.node(1).wait_warning("clock_leap", true).await.unwrap();
    command.arg("acceptLeap").env("DATE_OF_CLOCKS", date).env("AUDITOR_TOKEN", &tenant.auditor);
    run_against(cluster, &mut command, &tenant.administrator).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_administrator_accepts_what_an_upgrade_holds_back() {
    let Some(mut command) = script("decisions.mjs") else { return };
    let cluster = Cluster::builder("console-upgrade").upgraded_from("0.9.0+13").await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    cluster.node(1).wait_warning("migration", true).await.unwrap();
    command.arg("acceptUpgrade").env("AUDITOR_TOKEN", &tenant.auditor);
    run_against(cluster, &mut command, &tenant.administrator).await;
}
