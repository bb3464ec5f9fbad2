//! Refused calls and stalled uploads harm no allowed call, and add little to the audit log.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use anyhow::ensure;
use futures::{StreamExt as _, future::join_all, stream};
use prost::Message as _;
use serde_json::json;
use strongroom_base::limits::{
    REFUSAL_BYTES_BURST, REFUSAL_BYTES_PER_SECOND, REQUEST_BYTES_IN_FLIGHT_MAX,
};
use strongroom_testkit::{
    Caller, Cluster, StatusExt as _, create_access_key, evidence, hostile::frame, wait,
};
use strongroom_wire::v1::{
    CreateKeyRequest, DecryptBatchRequest, DecryptBatchResult, DecryptRequest, Event, EventFilter,
    decrypt_batch_result::Result as ItemOutcome,
};
use tonic::Status;

use crate::site::Site;

const LIMIT: &str = "DENIAL_LIMIT";
const MISSING_KEY: &str = "0b0cd1f0-6f0c-4d36-9a9b-3f6f3c1d2e4f";
const PATIENCE: Duration = Duration::from_mins(1);

fn operation_filter(operation: &str) -> EventFilter {
    EventFilter { operations: vec![operation.to_owned()], ..EventFilter::default() }
}

/// Waits until the events of `CountRefusals` add up to exactly `total`, and returns them.
pub(crate) async fn wait_for_counts(auditor: &Caller, total: u64) -> Vec<Event> {
    let counted = wait::until("the counts are recorded", PATIENCE, || async {
        let events = evidence::events(auditor, operation_filter("CountRefusals")).await?;
        let sum: u64 = events.iter().flat_map(|event| &event.items).map(|item| item.count).sum();
        ensure!(sum == total, "{sum} of {total}");
        Ok(events)
    });
    counted.await.unwrap()
}

/// Makes `refused` calls, which return their reason, until some got `DENIAL_LIMIT` in each of
/// `rounds` rounds. In every round, `allowed` runs beside them.
async fn flood(rounds: u32, refused: impl AsyncFn(u32) -> String, allowed: impl AsyncFn()) {
    let (began, mut limited_rounds) = (Instant::now(), 0);
    while limited_rounds < rounds {
        assert!(began.elapsed() < PATIENCE, "the budget for refusals was not used up");
        let calls = join_all((0..48).map(|number| refused(number)));
        let (reasons, ()) = tokio::join!(calls, allowed());
        limited_rounds += u32::from(reasons.iter().any(|reason| reason == LIMIT));
    }
}

/// Counts how the refusals of a flood were answered.
#[derive(Default)]
struct RefusalTally {
    recorded: Cell<u64>,
    limited: Cell<u64>,
}

impl RefusalTally {
    fn add(&self, reason: String) -> String {
        let expected = [LIMIT, "ACCESS_DENIED", "INVALID_CIPHERTEXT", "KEY_NOT_FOUND"];
        assert!(expected.contains(&reason.as_str()), "{reason}");
        let count = if reason == LIMIT { &self.limited } else { &self.recorded };
        count.update(|count| count + 1);
        reason
    }
}

/// Makes one of several large calls that are refused without any use of key material.
async fn refused_call(user: &Caller, number: u32) -> Status {
    let padding = "x".repeat(8000);
    match number % 3 {
        0 => user.data_key(MISSING_KEY, &[]).await.unwrap_err(),
        1 => user.decrypt(&[0xff; 100], &[("padding", &padding)]).await.unwrap_err(),
        _ => {
            let request = CreateKeyRequest { description: padding, ..Default::default() };
            user.keys().create_key(request).await.unwrap_err()
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn beside_a_flood_of_refusals_no_allowed_call_fails_and_the_log_grows_by_a_bounded_amount() {
    let cluster = Cluster::builder("refusals").nodes(1).serving().await.unwrap();
    let site = Site { cluster, props: () };
    let tenant = site.cluster.tenant().await.unwrap();
    let (user, auditor) = (site.caller(&tenant.user), site.caller(&tenant.auditor));
    let blob = user.encrypt(&tenant.key_id, b"text", &[]).await.unwrap();
    let item =
        |blob: &[u8]| DecryptRequest { ciphertext_blob: blob.to_vec(), ..Default::default() };
    let batch = DecryptBatchRequest { items: vec![item(&[0xff; 100]), item(&blob)] };

    let (tally, began) = (RefusalTally::default(), Instant::now());
    let refused = async |number| tally.add(refused_call(&user, number).await.reason());
    let allowed = async || {
        user.data_key(&tenant.key_id, &[]).await.unwrap();
        let response = user.crypto().decrypt_batch(batch.clone()).await.unwrap().into_inner();
        let reasons = Vec::from_iter(response.results.iter().map(item_reason));
        assert_eq!(reasons[1], "");
        tally.add(reasons[0].clone());
        // This one uses key material, so it is never only counted.
        let wrong = user.decrypt(&blob, &[("a", "b")]).await.unwrap_err();
        assert_eq!(tally.add(wrong.reason()), "INVALID_CIPHERTEXT");
    };
    flood(20, refused, allowed).await;
    let seconds = began.elapsed().as_secs_f64();

    // Every refusal is in the log exactly once: as an event, as an item, or in a count.
    let counts = wait_for_counts(&auditor, tally.limited.get()).await;
    assert!(counts.len() as f64 <= seconds + 2.0, "{} events in {seconds} s", counts.len());
    assert!(
        counts.iter().all(|event| !event.principal_name.is_empty() && !event.token_id.is_empty())
    );
    let stats = site.json("audit stats --by operation --outcome refused");
    let refused_operations = stats.as_array().unwrap().iter();
    let total: u64 = refused_operations.map(|row| row["refused"].as_u64().unwrap()).sum();
    assert_eq!(total, tally.recorded.get() + tally.limited.get(), "{stats}");
    let filter =
        EventFilter { key_id: MISSING_KEY.to_owned(), ..operation_filter("GenerateDataKey") };
    let of_key = evidence::events(&auditor, filter).await.unwrap();
    assert!(of_key.iter().any(|event| event.operation == "CountRefusals"));
    site.shell().expect_output("audit explain", 0, "does not allow CreateKey");

    // Readers get ids and hashes as text, so an event is larger than its record, but not twice.
    let filter = EventFilter { outcome: "refused".to_owned(), ..EventFilter::default() };
    let mut events = evidence::events(&auditor, filter).await.unwrap();
    events.retain(|event| event.key_id != tenant.key_id && event.operation != "DecryptBatch");
    assert!(events.iter().all(|event| event.encoded_len() < 1500));
    let bytes: usize = events.iter().map(|event| event.encoded_len()).sum();
    let budget = f64::from(REFUSAL_BYTES_BURST) + seconds * f64::from(REFUSAL_BYTES_PER_SECOND);
    assert!((bytes as f64) < 2.0 * budget, "{bytes} bytes in {seconds} s");
    site.finish().await;
}

/// Returns why an item of `DecryptBatch` was refused, or nothing if it was decrypted.
fn item_reason(item: &DecryptBatchResult) -> String {
    match item.result.as_ref().unwrap() {
        ItemOutcome::Success(_) => String::new(),
        ItemOutcome::Error(error) => error.reason.clone(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shortened_context_is_found_by_its_whole_value_and_yields_no_grant() {
    let cluster = Cluster::builder("shortened").nodes(1).serving().await.unwrap();
    let site = Site { cluster, props: () };
    let key_id = site.cluster.tenant().await.unwrap().key_id;
    let policy = r#"{"Statement":[{"Effect":"Allow","Action":"kms:ListKeys","Resource":"*"}]}"#;
    let (id, secret) = create_access_key(&site.administrator(), "ann", policy).await.unwrap();
    let ann = site.caller(&format!("{id}.{secret}"));
    let long = "x".repeat(2000);
    for (value, has_fix) in [("short", true), (long.as_str(), false)] {
        let denied = ann.encrypt(&key_id, b"text", &[("path", value)]).await.unwrap_err();
        assert_eq!(denied.reason(), "ACCESS_DENIED");
        let explained = site.json("audit explain");
        assert_eq!(explained["fix"].is_string(), has_fix, "{explained}");
        assert_eq!(explained["event"]["encryption_context"]["path"] == json!(value), has_fix);
        let encryption_context = [("path".to_owned(), value.to_owned())].into();
        let filter = EventFilter { encryption_context, ..EventFilter::default() };
        assert_eq!(evidence::events(&site.administrator(), filter).await.unwrap().len(), 1);
    }
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_uploads_without_credentials_keep_no_call_out() {
    use tower::ServiceExt as _;

    let cluster = Cluster::builder("stalled").nodes(1).serving().await.unwrap();
    let (tenant, node) = (cluster.tenant().await.unwrap(), cluster.node(1));
    let large = DecryptRequest { ciphertext_blob: vec![7; 2_000_000], ..Default::default() };
    // A node counts each byte twice, so these fill its budget exactly.
    let begun = frame(&large.encode_to_vec()).slice(..REQUEST_BYTES_IN_FLIGHT_MAX / 24);
    let mut uploads = tokio::task::JoinSet::new();
    for _ in 0..12 {
        let first = Ok::<_, Status>(hyper::body::Frame::data(begun.clone()));
        let body = http_body_util::StreamBody::new(stream::iter([first]).chain(stream::pending()));
        let request = http::Request::post("/strongroom.v1.Crypto/Decrypt")
            .header("content-type", "application/grpc")
            .body(tonic::body::Body::new(body));
        let channel = node.caller().with_deadline(PATIENCE).channel();
        uploads.spawn(async move { drop(channel.oneshot(request.unwrap()).await) });
    }
    let is_full = wait::until("the budget is used up", PATIENCE, || async {
        let held = node.metrics().await?.sum("strongroom_request_bytes");
        ensure!(held >= REQUEST_BYTES_IN_FLIGHT_MAX as f64, "{held} bytes");
        Ok(())
    });
    is_full.await.unwrap();
    node.caller().with_token(&tenant.user).data_key(&tenant.key_id, &[]).await.unwrap();
    uploads.shutdown().await;
    cluster.finish().await.unwrap();
}

mod extended {
    use strongroom_testkit::{AwsClient, TransitClient, kmip::KmipTestClient};

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn no_protocol_refuses_an_allowed_call_because_of_a_flood() {
        let builder = Cluster::builder("refusal-protocols").nodes(1).kmip();
        let cluster = builder.set("transit", "enabled", true).serving().await.unwrap();
        let (tenant, node) = (cluster.tenant().await.unwrap(), cluster.node(1));
        let (root, address) = (cluster.administrator(node), node.client_address().unwrap());

        let policy = r#"{"Statement":[{"Effect":"Allow","Action":"kms:Encrypt","Resource":"*"}]}"#;
        let access_key = create_access_key(&root, "pods", policy).await.unwrap();
        let ca = std::fs::read(cluster.pki().ca_path()).unwrap();
        let aws = AwsClient::new(&ca, address, access_key).unwrap();
        let encrypt = async |key: &str| {
            aws.kms("Encrypt", &json!({ "KeyId": key, "Plaintext": "YQ==" })).await.unwrap()
        };
        let refused = async |_| encrypt(MISSING_KEY).await.reason().to_owned();
        flood(5, refused, async || assert_eq!(encrypt(&tenant.key_id).await.status, 200)).await;

        let kmip = KmipTestClient::create(&cluster, "db").await.unwrap();
        let object = kmip.register("disk", &[7; 32]).await.unwrap();
        let refused = async |_| kmip.fetch(MISSING_KEY).await.unwrap_err().reason().to_owned();
        flood(5, refused, async || assert_eq!(kmip.fetch(&object).await.unwrap(), [7; 32])).await;

        // These transit requests succeed although one of the calls that they make is refused.
        let transit = |token: &str| TransitClient::new(&cluster, address, token).unwrap();
        let (manager, app) = (transit(&tenant.administrator), transit(&tenant.user));
        let create = async || drop(manager.data("transit/keys/a", json!({})).await.unwrap());
        create().await;
        let refused = async |_| root.set_enabled(MISSING_KEY, false).await.unwrap_err().reason();
        flood(5, refused, create).await;

        let user = node.caller().with_token(&tenant.user);
        let foreign = user.encrypt(&tenant.key_id, b"a", &[]).await.unwrap();
        let foreign = format!("vault:v1:{}", data_encoding::BASE64.encode(&foreign));
        let own = app.data("transit/encrypt/a", json!({ "plaintext": "YQ==" })).await.unwrap();
        let batch = json!({ "batch_input": [{ "ciphertext": foreign }, { "ciphertext": own["ciphertext"] }] });
        let decrypt = async || {
            let (_, body) = app.send("transit/decrypt/a", batch.clone()).await.unwrap();
            assert_eq!(body["data"]["batch_results"][1]["plaintext"], "YQ==", "{body}");
        };
        flood(5, async |number| refused_call(&user, number).await.reason(), decrypt).await;
        cluster.finish().await.unwrap();
    }
}
