//! The migration changes the event names that detection rules look for only after an administrator
//! has accepted that (ADR 0113).

use std::{fs, io::Read as _, path::Path, time::Duration};

use serde_json::{Value, json};
use strongroom_testkit::{
    Cluster,
    fixture::{CliRunner, Fixture},
    wait,
};

use crate::{continuous_backup::share_flags, site::Site};

fn records(folder: &Path) -> Vec<Value> {
    let mut all = Vec::new();
    for path in fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            all.extend(records(&path));
        } else if path.to_string_lossy().ends_with(".json.gz") {
            let mut text = String::new();
            flate2::read::GzDecoder::new(fs::File::open(path).unwrap())
                .read_to_string(&mut text)
                .unwrap();
            let file: Value = serde_json::from_str(&text).unwrap();
            all.extend(file["Records"].as_array().unwrap().iter().cloned());
        }
    }
    all
}

/// Upgrades a fixture, and points its feed `trail`, whose directory is gone, to `folder`.
async fn upgrade(release: &str, folder: &Path) -> Site {
    let folder = folder.to_str().unwrap();
    let builder = Cluster::builder("event-names").set("feeds", "directory", folder);
    let site = Site { cluster: builder.upgraded_from(release).await.unwrap(), props: () };
    site.json(&format!("audit feed create trail {folder} --every 1s --replace"));
    site.json("user create newcomer");
    site.json("policy attach strongroom/KeyUser --user newcomer");
    site
}

/// Waits until the feed has delivered the attachment of the policy, under AWS's name.
async fn wait_for_aws_names(folder: &Path) {
    let is_attachment = |record: &Value| {
        record["eventName"] == "AttachUserPolicy"
            && record["eventSource"] == "iam.amazonaws.com"
            && record["requestParameters"]["userName"] == "newcomer"
    };
    let delivered = wait::until("the feed", Duration::from_mins(1), || async {
        anyhow::ensure!(records(folder).iter().any(is_attachment), "it lacks the event");
        Ok(())
    });
    delivered.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_feed_with_the_old_names_pauses_until_two_people_have_accepted_the_new_ones() {
    const RELEASE: &str = "0.9.0+13";
    let folder = tempfile::tempdir().unwrap();
    let site = upgrade(RELEASE, folder.path()).await;
    let (shell, tenant) = (site.shell(), site.cluster.tenant().await.unwrap());
    site.cluster.node(3).wait_warning("migration", true).await.unwrap();
    shell.expect_output("status", 0, "strongroom cluster migration");
    shell.expect_output("audit feed list", 0, "held back");
    site.caller(&tenant.user).data_key(&tenant.key_id, &[]).await.unwrap();

    let backup = Fixture::backup(&Fixture::folder(RELEASE).unwrap());
    let drill = format!("backup drill {} {}", backup.display(), share_flags(&site.cluster));
    assert_eq!(
        site.json(&drill)["held_back"]["changes"],
        site.json("cluster migration")["changes"]
    );
    let auditor = CliRunner::new(&site.cluster, &tenant.auditor);
    let said = auditor.expect_output("cluster migration", 0, "feed trail: ");
    let accept = said.rsplit_once("strongroom ").unwrap().1.trim();
    auditor.expect_output(accept, 1, "ACCESS_DENIED");
    shell.expect_output("cluster migration --accept 0123456789abcdef", 1, "current list");

    site.json("token create --user second --role administrator --token-out given");
    site.json("--token-file given token renew --token-out second");
    let with_approval = |line: &str| {
        shell.expect_output(line, 1, "APPROVAL_REQUIRED");
        let pending = site.json("approval list")["changes"].take();
        let newest =
            pending.as_array().unwrap().iter().max_by_key(|it| it["requested_ms"].as_u64());
        let id = newest.unwrap()["change_id"].as_str().unwrap();
        site.json(&format!("--token-file second approval approve {id}"));
        assert_eq!(records(folder.path()), [json!(null); 0]);
        site.json(&format!("approval complete {id}"));
    };
    with_approval("approval rule on");
    with_approval(accept);

    wait_for_aws_names(folder.path()).await;
    shell.expect_output(accept, 0, "Nothing is held back");
    shell.expect_output("changes --since 1h", 0, "held back by the migration");
    site.cluster.node(3).wait_warning("migration", false).await.unwrap();
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_feed_that_had_the_names_of_aws_goes_on() {
    let folder = tempfile::tempdir().unwrap();
    let site = upgrade("0.10.0", folder.path()).await;
    site.shell().expect_output("cluster migration", 0, "Nothing is held back");
    wait_for_aws_names(folder.path()).await;
    site.finish().await;
}
