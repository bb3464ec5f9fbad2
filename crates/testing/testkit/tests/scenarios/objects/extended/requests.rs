//! Stores charge for each request.

use futures::{StreamExt as _, stream};

use super::*;

/// The gateway's own work, which may fall into any of the counts.
const CHORES: u64 = 1;

#[tokio::test(flavor = "multi_thread")]
async fn a_remote_store_is_asked_only_for_what_can_have_changed() {
    let store = FakeObjectStore::start().await.unwrap();
    let settings = remote_store_settings(&store, "");
    let site = Site::new("s3-requests", 1, &settings).await;
    let send = async |method, path: &str, body: &str| {
        site.client.s3(method, path, &[], body.to_owned()).await.unwrap().text().await.unwrap()
    };
    let costs = async |most, method, path: &str| {
        let before = store.requests();
        let said = send(method, path, "").await;
        let asked = store.requests() - before;
        println!("{method} {path}: {asked}");
        assert!(asked <= most + CHORES, "{method} {path}: {asked} requests");
        said
    };
    let put_all = async |count, path: &dyn Fn(u32) -> String| {
        let puts =
            stream::iter(1..=count).map(async |at| drop(send("PUT", &path(at), "old").await));
        puts.buffer_unordered(16).count().await
    };
    put_all(200, &|at| format!("/data/{at}")).await;
    let first = costs(202, "GET", "/data?list-type=2").await;
    assert_eq!(
        (first.matches("<Size>3<").count(), costs(2, "GET", "/data?list-type=2").await),
        (200, first.clone())
    );

    // What another gateway changes shows at once, and so does damage.
    let other = GatewayProcess::start(&site.cluster, 2, &site.token, &settings).await.unwrap();
    let client = other
        .client((site.client.access_key_id.clone(), site.client.secret_access_key.clone()))
        .unwrap();
    client.s3("PUT", "/data/7", &[], "newer").await.unwrap();
    client.s3("DELETE", "/data/8", &[], "").await.unwrap();
    other.kill();
    store.put(store.names().iter().find(|it| it.contains("/objects/")).unwrap(), "damage");
    let second = costs(4, "GET", "/data?list-type=2").await;
    assert_eq!(
        ["<Size>3<", "<Size>5<", "damaged"].map(|it| second.matches(it).count()),
        [197, 1, 1]
    );

    assert_eq!(costs(3, "GET", "/data/7").await, "newer");
    costs(5, "PUT", "/data/new").await;
    let begun = send("POST", "/data/large?uploads=", "").await;
    let upload = format!("uploadId={}", &begun.split_once("<UploadId>").unwrap().1[..64]);
    put_all(60, &|at| format!("/data/large?partNumber={at}&{upload}")).await;
    let last = costs(13, "GET", &format!("/data/large?part-number-marker=50&{upload}")).await;
    assert!(
        last.matches("<PartNumber>").count() == 10 && last.contains("<PartNumber>51<"),
        "{last}"
    );
    site.finish_with_gateway().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_of_uploads_reads_only_records_near_it() {
    const PAGE: usize = 7;
    let store = FakeObjectStore::start().await.unwrap();
    let site = Site::new("s3-upload-pages", 1, &remote_store_settings(&store, "")).await;
    // The paths of the long names are cut, and so do not sort as the names do.
    let long = "x".repeat(400);
    let names: Vec<_> = (0..90)
        .map(|number| format!("a{number:02}"))
        .chain((0..10).map(|number| format!("b{long}{number}")))
        .chain((0..10).map(|number| format!("c{number}")))
        .collect();
    for name in &names {
        site.client.s3("POST", &format!("/data/{name}?uploads="), &[], "").await.unwrap();
    }
    let mut after = "0";
    for expected in names.chunks(PAGE) {
        let target = format!("/data?key-marker={after}&max-uploads={PAGE}&uploads=");
        let before = store.requests();
        assert_eq!(site.client.s3_texts("GET", &target, &[], "Key").await.unwrap(), expected);
        // The gateway reads some records ahead, and those of the previous page may arrive late.
        assert!(store.requests() - before < 90, "{}", store.requests() - before);
        after = expected.last().unwrap();
    }
    site.finish_with_gateway().await;
}
