//! What is in the store: changes to it are refused, keys are wrapped anew, and leftovers are swept.

use std::time::SystemTime;

use futures::future::join_all;
use serde_json::json;
use strongroom_testkit::{
    scan::{Canary, CanaryScanner},
    wait,
};
use strongroom_wire::v1::RotateKeyOnDemandRequest;

use super::*;

const DAMAGED: &str = "500 ObjectDamaged";

fn swap(files: &[PathBuf]) {
    let [one, other] = [0, 1].map(|at| fs::read(&files[at]).unwrap());
    fs::write(&files[0], other).unwrap();
    fs::write(&files[1], one).unwrap();
}

async fn bodies_come_to(site: &Site, count: usize) {
    let deleted = wait::until("bodies are deleted", PATIENCE, || async {
        anyhow::ensure!(site.files("bodies").len() == count);
        Ok(())
    });
    deleted.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn data_keys_are_wrapped_anew_without_their_bodies() {
    let site = Site::new("s3-rewrap", 1, "").await;
    let (by, key_id) = (site.cluster.administrator(site.cluster.node(1)), &site.tenant.key_id);
    for sse in Sse::ALL {
        site.put(&format!("/data/{sse:?}"), sse, b"content").await.unwrap();
    }
    let upload =
        site.client.upload_parts("/data/parts", Sse::Kms, key_id, b"content").await.unwrap();
    by.keys()
        .rotate_key_on_demand(RotateKeyOnDemandRequest { key_id: key_id.clone() })
        .await
        .unwrap();
    // The bucket key from before the rotation is not used any more.
    site.put("/data/later", Sse::BucketKey, b"content").await.unwrap();

    let (bodies, away) = (site.gateway.store().join("bodies"), site.gateway.folder().join("away"));
    fs::rename(&bodies, &away).unwrap();
    let other = by.create_key("other").await.unwrap();
    for (more, rewrapped) in [(&[][..], 4), (&[], 0), (&["--key-id", &other], 5)] {
        let done = site.command(&[&["rewrap", "data"], more].concat()).unwrap();
        assert_eq!(
            done,
            json!({ "rewrapped": rewrapped, "unchanged": 8 - rewrapped, "records": rewrapped, "failures": [] })
        );
    }
    fs::rename(away, bodies).unwrap();
    by.set_enabled(key_id, false).await.unwrap();
    assert!(site.command(&["rewrap", "data", "--key-id", key_id]).is_err());
    site.client.complete_upload(&upload).await.unwrap();
    assert_eq!(site.client.download("/data/parts", Sse::Kms).await.unwrap(), "content");
    for sse in Sse::ALL {
        assert_eq!(site.client.download(&format!("/data/{sse:?}"), sse).await.unwrap(), "content");
    }
    site.finish_with_gateway().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_whole_store_is_read_after_a_rewrap_and_the_retirement_of_old_versions() {
    const RETIRED: &str = "400 KMS.KMSInvalidStateException";
    const TAGS: &str =
        "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
    let site = Site::new("s3-retire", 1, "").await;
    let (client, key_id) = (&site.client, &site.tenant.key_id);
    let on_both_keys = |command: &str, flags: &str| {
        for key in ["alias/strongroom/s3", key_id] {
            site.shell().expect_output(format!("key {command} {key} {flags}").trim(), 0, "");
        }
    };
    client.s3("PUT", "/empty", &[], "").await.unwrap();
    client.s3("PUT", "/data?tagging=", &[], TAGS).await.unwrap();
    site.put("/data/S3", Sse::S3, &content_of_a_file(0)).await.unwrap();
    for sse in Sse::ALL {
        site.put(&format!("/data/{sse:?}"), sse, b"content").await.unwrap();
    }
    let upload = client.upload_parts("/data/parts", Sse::S3, "", b"content").await.unwrap();
    let stored = site.files("");
    let age_all_files = || {
        for file in site.files("") {
            fs::File::open(file).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
    };

    // Retired too early, nothing is read. But nothing counts as damaged either, so nothing is swept.
    on_both_keys("rotate", "");
    on_both_keys("retire-versions", "");
    refused(client.download("/data/S3", Sse::S3).await, RETIRED);
    age_all_files();
    for command in ["sweep --give-up-damaged", "check", "rewrap"] {
        site.says(command, 1, "is retired");
    }
    assert_eq!(site.files(""), stored);
    on_both_keys("retire-versions", "--before 1");

    assert_ne!(site.command(&["rewrap"]).unwrap()["records"], 0);
    // The running gateway has moved to the new version, too.
    client.s3("PUT", "/late", &[], "").await.unwrap();
    assert_eq!(site.command(&["rewrap"]).unwrap()["records"], 0);
    on_both_keys("retire-versions", "");
    site.gateway.restart().await.unwrap();
    age_all_files();
    assert_eq!(site.command(&["sweep"]).unwrap()["files"], 0);
    assert_eq!(site.command(&["check"]).unwrap()["buckets"], 3);
    client.s3("GET", "/data?tagging=", &[], "").await.unwrap();
    client.complete_upload(&upload).await.unwrap();
    assert_eq!(client.download("/data/parts", Sse::S3).await.unwrap(), "content");
    for sse in Sse::ALL {
        assert_eq!(client.download(&format!("/data/{sse:?}"), sse).await.unwrap(), "content");
    }

    // Only the record of a part is under a retired version: its content must stay.
    let upload = client.upload_parts("/data/parts", Sse::S3, "", b"again").await.unwrap();
    let part = site.files("parts").remove(0);
    let old_part = fs::read(&part).unwrap();
    on_both_keys("rotate", "");
    site.command(&["rewrap"]).unwrap();
    fs::write(&part, old_part).unwrap();
    on_both_keys("retire-versions", "");
    age_all_files();
    site.says("sweep", 1, "nothing was deleted");
    on_both_keys("retire-versions", "--before 2");
    client.complete_upload(&upload).await.unwrap();
    assert_eq!(client.download("/data/parts", Sse::S3).await.unwrap(), "again");
    site.finish_with_gateway().await;
}

mod extended {
    use std::time::Duration;

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_running_gateway_learns_within_a_minute_that_its_records_are_retired() {
        let site = Site::new("s3-retire-running", 1, "").await;
        // The content needs no key of the cluster, so only the records can fail.
        site.put("/data/a", Sse::Customer, b"content").await.unwrap();
        let download = || site.client.download("/data/a", Sse::Customer);
        assert_eq!(download().await.unwrap(), "content");
        site.shell().expect_output("key rotate alias/strongroom/s3", 0, "");
        site.shell().expect_output("key retire-versions alias/strongroom/s3", 0, "");

        let refusal = wait::until("the gateway refuses", Duration::from_mins(1), || async {
            download().await.err().ok_or_else(|| anyhow::anyhow!("it still reads the record"))
        });
        refused(Err::<(), _>(refusal.await.unwrap()), "400 KMS.KMSInvalidStateException");
        site.shell().expect_output("key retire-versions alias/strongroom/s3 --before 1", 0, "");
        assert_eq!(download().await.unwrap(), "content");
        site.finish_with_gateway().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn swapped_and_changed_files_are_refused_and_a_sweep_takes_only_leftovers() {
        let site = Site::new("s3-store", 1, "store.keep_replaced_hours = 0").await;
        let client = &site.client;
        for sse in Sse::ALL {
            for (mark, path) in ["/data/a", "/data/b"].into_iter().enumerate() {
                site.put(path, sse, &content_of_a_file(mark)).await.unwrap();
            }
            bodies_come_to(&site, 2).await;
            for files in [site.files("objects"), site.files("bodies")] {
                swap(&files);
                refused(client.download("/data/a", sse).await, DAMAGED);
                swap(&files);
            }
            assert!(client.download("/data/a", sse).await.unwrap() == content_of_a_file(0));
        }
        for record in [site.files("objects").remove(0), site.files("buckets").remove(0)] {
            let whole = fs::read(&record).unwrap();
            for at in (0..whole.len()).step_by(13) {
                for changed in
                    [[&whole[..at], &[!whole[at]], &whole[at + 1..]].concat(), whole[..at].to_vec()]
                {
                    fs::write(&record, changed).unwrap();
                    refused(client.download("/data/a", Sse::Customer).await, DAMAGED);
                }
            }
            // A stranger does not learn of the damage.
            let stranger =
                site.gateway.client((client.access_key_id.clone(), "wrong".to_owned())).unwrap();
            refused(stranger.download("/data/a", Sse::Customer).await, "403 SignatureDoesNotMatch");
            fs::write(&record, whole).unwrap();
        }

        // A download goes on while its object is deleted.
        let large = content(2, 30 << 20);
        client
            .complete_upload(&client.upload_parts("/data/c", Sse::S3, "", &large).await.unwrap())
            .await
            .unwrap();
        let download = client.s3("GET", "/data/c", &[], "").await.unwrap();
        client.s3("DELETE", "/data/c", &[], "").await.unwrap();
        assert!(download.bytes().await.unwrap() == large);
        bodies_come_to(&site, 2).await;

        // Leftovers: the body of a part that was sent again, and a file whose writing broke off.
        let upload = client.upload_parts("/data/c", Sse::S3, "", b"first").await.unwrap();
        client.s3("PUT", &upload.replace('?', "?partNumber=1&"), &[], "second").await.unwrap();
        fs::write(site.gateway.store().join("bodies/cut#1"), "").unwrap();
        assert_eq!(site.command(&["sweep"]).unwrap()["files"], 0);
        for file in site.files("") {
            fs::File::open(file).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
        assert_eq!(site.command(&["sweep", "--dry-run"]).unwrap()["files"], 2);
        // While records are damaged, every body stays.
        swap(&site.files("objects"));
        site.says("sweep", 1, "Deleted 1 file with 0 bytes");
        swap(&site.files("objects"));
        assert_eq!(site.command(&["sweep"]).unwrap()["files"], 1);
        assert_eq!(site.files("bodies").len(), 3);
        client.complete_upload(&upload).await.unwrap();
        assert_eq!(client.download("/data/c", Sse::S3).await.unwrap(), "second");
        site.finish_with_gateway().await;
    }

    /// The store is a third gateway, which does not encrypt.
    #[tokio::test(flavor = "multi_thread")]
    async fn two_gateways_share_a_store_in_s3() {
        let site = Site::new("s3-remote", 1, "default_encryption = 'none'").await;
        let (AwsClient { endpoint, access_key_id: id, secret_access_key: secret, .. }, ca) =
            (&site.client, site.cluster.pki().ca_path());
        let settings = format!(
            "[store]\nurl = 's3://data/below/'\nca = {ca:?}\n\
         options = {{ endpoint = '{endpoint}', access_key_id = '{id}', secret_access_key = '{secret}' }}"
        );
        let start = async |id| {
            GatewayProcess::start(&site.cluster, id, &site.token, &settings).await.unwrap()
        };
        let gateways = [start(2).await, start(3).await];
        let [one, other] =
            &gateways.each_ref().map(|it| it.client((id.clone(), secret.clone())).unwrap());
        one.s3("PUT", "/inner", &[], "").await.unwrap();
        for sse in Sse::ALL {
            let (path, content) = (
                format!("/inner/a/{sse:?}"),
                content(0, if sse == Sse::Double { 9 << 20 } else { 300_000 }),
            );
            one.s3("PUT", &path, &sse.upload_headers(&site.tenant.key_id), content.clone())
                .await
                .unwrap();
            let range =
                [sse.download_headers(), vec![("range".to_owned(), "bytes=140000-".to_owned())]]
                    .concat();
            assert!(
                other.s3("GET", &path, &range, "").await.unwrap().bytes().await.unwrap()
                    == content[140_000..]
            );
        }
        other
            .complete_upload(&one.upload_parts("/inner/a", Sse::S3, "", b"parts").await.unwrap())
            .await
            .unwrap();
        let only_new = [("if-none-match".to_owned(), "*".to_owned())];
        let racing =
            [one, other, one, other].map(|client| client.s3("PUT", "/inner/b", &only_new, ""));
        assert_eq!(join_all(racing).await.iter().flatten().count(), 1);
        other.s3("DELETE", "/inner/a/Kms", &[], "").await.unwrap();
        assert_eq!(
            one.s3_texts("GET", "/inner?delimiter=%2F", &[], "Key").await.unwrap(),
            ["a", "b"]
        );
        assert_eq!(
            one.s3_texts("GET", "/inner?marker=a%2FDouble", &[], "Key").await.unwrap(),
            ["a/S3", "b"]
        );

        drop(gateways);
        let plain = content_of_a_file(0);
        site.put("/data/plain", Sse::Default, &plain).await.unwrap();
        site.gateway.kill();
        let scanner = CanaryScanner::new(&[Canary::new("content", CANARY.as_bytes())]);
        let (findings, _) = scanner.folder(&site.gateway.store()).unwrap();
        // Only the object that did not go through the two.
        assert!(
            !findings.is_empty() && findings.iter().all(|it| fs::read(&it.place).unwrap() == plain)
        );
        site.finish_with_gateway().await;
    }
}
