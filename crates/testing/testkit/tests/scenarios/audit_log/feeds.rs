//! A feed gets every event in order, whatever becomes of its destination and of the leader.

use std::{convert::Infallible, sync::Arc};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use parking_lot::Mutex;
use tokio::{net::TcpListener, task::JoinSet};

use super::*;

const SECRET: &str = "Bearer FEED-CANARY";

/// What the collector takes while it refuses with 413.
const SMALL_BYTES: usize = 10_000;

/// Takes JSON lines by HTTP, if the request has its header.
pub(super) struct Collector {
    pub(super) url: String,
    /// Its events, and the status with which it refuses.
    state: Arc<Mutex<(Vec<Value>, Option<u16>)>>,
    _serving: JoinSet<()>,
}

impl Collector {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (url, state) = (
            format!("http://{}/in", listener.local_addr().unwrap()),
            Arc::<Mutex<(Vec<Value>, Option<u16>)>>::default(),
        );
        let (shared, mut serving) = (Arc::clone(&state), JoinSet::new());
        let service = service_fn(move |request: Request<Incoming>| {
            let state = Arc::clone(&shared);
            async move {
                let is_known =
                    request.headers().get("authorization").is_some_and(|it| it == SECRET);
                let body = request.collect().await.map(|it| it.to_bytes()).unwrap_or_default();
                let mut state = state.lock();
                let refusal = state.1.filter(|status| *status != 413 || body.len() > SMALL_BYTES);
                let status = refusal.unwrap_or(if is_known { 204 } else { 401 });
                let lines = str::from_utf8(&body).unwrap().lines().filter(|_| status == 204);
                state.0.extend(lines.map(|line| serde_json::from_str::<Value>(line).unwrap()));
                let response = Response::builder().status(status).header("location", "/elsewhere");
                let response = if status == 429 {
                    response
                        .header("retry-after", "8")
                        .body(Full::from(format!("{SECRET} is over its QUOTA-CANARY")))
                } else {
                    response.body(Full::<Bytes>::default())
                };
                Ok::<_, Infallible>(response.unwrap())
            }
        });
        serving.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(
                    http1::Builder::new()
                        .serve_connection(hyper_util::rt::TokioIo::new(stream), service.clone()),
                );
            }
        });
        Self { url, state, _serving: serving }
    }

    fn refuses(&self, status: Option<u16>) {
        self.state.lock().1 = status;
    }

    /// Makes it the feed `siem`.
    pub(super) fn feeds(&self, site: &Site, flag: &str) {
        fs::write(
            site.cluster.folder().join("header"),
            format!("\u{feff}Authorization: {SECRET}\r\n"),
        )
        .unwrap();
        let said =
            site.says(&format!("feed create siem {} --header-file header {flag}", self.url), 0, "");
        assert!(!said.contains("CANARY"), "{said}");
    }

    /// Its events, each as it first came. A repetition must be the same.
    pub(super) fn events(&self) -> Vec<Value> {
        let mut events = Vec::<Value>::new();
        for event in &self.state.lock().0 {
            let sequence = |event: &Value| event["sequence"].as_u64();
            match events.binary_search_by_key(&sequence(event), sequence) {
                Ok(earlier) => assert_eq!(events[earlier], *event),
                Err(place) => {
                    assert_eq!(place, events.len(), "out of order");
                    events.push(event.clone());
                }
            }
        }
        events
    }

    /// It has the first `count` events, with their private part.
    #[track_caller]
    pub(super) fn has_all(&self, count: u64) {
        let events = self.events();
        assert!(events.len() as u64 >= count);
        assert!(events.iter().zip(0..).all(|(event, sequence)| event["sequence"] == sequence && event["complete"] == true));
    }
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_dead_destination_holds_pruning_back_or_reads_the_archive_later() {
        let (collector, site) =
            (Collector::start().await, Site::new(Cluster::builder("feed").nodes(1)).await);
        let node = site.cluster.node(1);
        collector.feeds(&site, "--from-start");
        site.uses(300).await;
        let before = site.delivered("siem").await;
        assert!(
            collector.events().last().unwrap()["encryption_context"]["for"]
                .as_str()
                .unwrap()
                .contains(CANARY)
        );

        // A redirect is not followed.
        collector.refuses(Some(307));
        site.says("retention set --max-size 1MiB", 0, "");
        site.uses(2000).await;
        node.wait_warning("audit_feed", true).await.unwrap();
        site.says("feed list", 0, "it responds with 307");
        assert_eq!(site.reaches("first_sequence", 1).await, before / 256 * 256);
        let lags = wait::until("the lag shows", PATIENCE, || async {
            anyhow::ensure!(
                node.metrics().await?.sum("strongroom_audit_feed_lag_records") >= 2000.0
            );
            Ok(())
        });
        lags.await.unwrap();

        site.archives();
        site.reaches("first_sequence", 1280).await;
        site.says("archive remove", 1, "ARCHIVE_IN_USE");
        site.cluster.restart_and_unseal(node).await.unwrap();
        collector.refuses(None);
        let size = site.delivered("siem").await;
        collector.has_all(size);
        let reasons =
            collector.events().into_iter().filter(|it| it["operation"] == "DeliverEvents");
        assert_eq!(reasons.map(|it| it["reason"].clone()).collect::<Vec<_>>(), ["FEED_FAILED", ""]);
        node.wait_warning("audit_feed", false).await.unwrap();
        site.says("archive remove", 0, "");
        assert!(!fs::read_to_string(node.log_path()).unwrap().contains("CANARY"));
        site.restart_and_finish().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn only_the_operators_choice_makes_a_feed_lose_events_and_it_is_told() {
        let (collector, site) =
            (Collector::start().await, Site::new(Cluster::builder("feed-gap").nodes(1)).await);
        collector.refuses(Some(503));
        collector.feeds(&site, "--from-start");
        site.uses(1500).await;
        site.says("retention set --max-size 1MiB --if-archive-fails discard", 0, "");
        site.reaches("first_sequence", 512).await;
        site.says("retention set --keep-all", 0, "");
        let start = site.reaches("first_sequence", 0).await;
        collector.refuses(None);
        collector.feeds(&site, "--replace");
        site.feed("siem", |it| it["lost"] == start).await;
        site.delivered("siem").await;
        let events = collector.events();
        assert_eq!(events[0]["sequence"], start);
        let lost = start.to_string();
        assert!(
            events
                .iter()
                .any(|it| it["reason"] == "EVENTS_PRUNED" && it["parameters"]["lost"] == *lost)
        );
        site.restart_and_finish().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_configuration_limits_destinations_and_what_would_be_ignored_is_refused() {
        let folder = TempDir::new().unwrap();
        let builder =
            Cluster::builder("feed-limits").nodes(1).set("feeds", "hosts", vec!["127.0.0.1"]);
        let cluster = builder
            .set("audit", "directory", folder.path().to_str().unwrap())
            .serving()
            .await
            .unwrap();
        let site = Site {
            props: Props { tenant: cluster.tenant().await.unwrap(), place: folder },
            cluster,
        };
        fs::write(site.cluster.folder().join("header"), "A: b").unwrap();
        let shell = site.shell().with_env([
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("AWS_CA_BUNDLE", ""),
        ]);
        let server = format!("127.0.0.1:{}", strongroom_testkit::free_address().unwrap().port());
        for (line, text) in [
            (format!("a {}", site.place.path().display()), "set feeds.directory"),
            (format!("a http://{server}"), "set feeds.allow_http"),
            (
                format!("a s3://bucket --endpoint http://{server} --allow-http"),
                "set feeds.allow_http",
            ),
            ("a https://127.0.0.2".to_owned(), "set feeds.hosts"),
            ("a syslog+tls://127.0.0.2".to_owned(), "set feeds.hosts"),
            ("a s3://bucket --endpoint https://127.0.0.2".to_owned(), "set feeds.hosts"),
            (format!("a syslog+tls://{server} --header-file header"), "only with HTTP"),
            (format!("a https://{server} --region eu"), "only for s3://"),
            (format!("a https://{server} --replace"), "FEED_NOT_FOUND"),
            (format!("a/b https://{server}"), "must be 1 to 64"),
        ] {
            shell.expect_output(&format!("audit feed create {line}"), 1, text);
        }
        let auditor = CliRunner::new(&site.cluster, &site.tenant.auditor);
        auditor.expect_output(&format!("audit feed create a https://{server}"), 1, "ACCESS_DENIED");
        for name in 0..8 {
            site.says(&format!("feed create {name} https://{server}"), 0, "");
        }
        site.says(&format!("feed create 0 https://{server}"), 1, "FEED_EXISTS");
        site.says(&format!("feed create 8 https://{server}"), 1, "at most 8 feeds");
        site.says("feed delete 3", 0, "");
        site.says("feed delete 3", 1, "FEED_NOT_FOUND");
        site.says(&format!("feed create 8 https://{server}"), 0, "");
        site.feed("8", |it| it["problem"].as_str().is_some_and(|it| it.contains("refused"))).await;
        site.restart_and_finish().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn files_under_a_key_open_with_it_and_wait_while_it_is_disabled() {
        let site = Site::new(Cluster::builder("feed-key").nodes(1)).await;
        let (place, key) = (site.place.path().display(), &site.tenant.key_id);
        site.says(
            &format!("feed create a https://127.0.0.1 --key-id {key}"),
            1,
            "only for a directory",
        );
        site.says(&format!("feed create a {place} --key-id alias/none"), 1, "NOT_FOUND");
        site.says(&format!("feed create a {place} --key-id {key} --every 1s --from-start"), 0, "");
        site.uses(3).await;
        site.delivered("a").await;
        site.shell().expect_output(&format!("key disable {key}"), 0, "");
        site.feed("a", |it| it["problem"].as_str().is_some_and(|it| it.contains("disabled"))).await;
        site.shell().expect_output(&format!("key enable {key}"), 0, "");
        site.feed("a", |it| it["problem"] == "").await;
        let size = site.delivered("a").await;
        // Nothing can be waited for: a file must not cause another one.
        tokio::time::sleep(Duration::from_secs(3)).await;
        assert_eq!(site.reaches("next_sequence", 0).await, size);

        let (user, mut records) = (CliRunner::new(&site.cluster, &site.tenant.user), Vec::new());
        for file in
            strongroom_testkit::faults::files_under(&site.place.path().join("AWSLogs")).unwrap()
        {
            let file = file.to_str().unwrap();
            assert!(file.ends_with(".json.gz.sre"), "{file}");
            let packed = user
                .run(&["file", "decrypt", "--context", "strongroom:feed=a", "--in", file])
                .unwrap();
            let trail: Value =
                serde_json::from_reader(flate2::read::GzDecoder::new(&packed[..])).unwrap();
            records.extend(trail["Records"].as_array().unwrap().clone());
        }
        assert_eq!(records.len() as u64, size);
        assert!(
            records
                .iter()
                .any(|it| it["requestParameters"]["encryptionContext"]["strongroom:feed"] == "a")
        );
        site.says("feed update a --format json --output json", 0, key);
        site.says(&format!("feed create a {place} --replace"), 0, "drops the encryption");
        site.restart_and_finish().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_feed_adapts_to_its_receiver_is_rewound_and_delivers_its_end() {
        let collector = Collector::start().await;
        let site = Site::new(Cluster::builder("feed-http").nodes(1)).await;
        site.uses(50).await;
        collector.refuses(Some(429));
        let began = std::time::Instant::now();
        collector.feeds(&site, "--from-start");
        let problem = site.feed("siem", |it| it["problem"] != "").await["problem"].to_string();
        assert!(
            problem.contains("over its QUOTA") && !problem.contains("FEED-CANARY"),
            "{problem}"
        );
        collector.refuses(Some(413));
        collector.has_all(site.delivered("siem").await);
        assert!(began.elapsed().as_secs() >= 8);

        site.says("feed update siem --destination http://127.0.0.1:1", 1, "has a secret");
        site.says("feed rewind siem --to 2100-01-01", 1, "in the past");
        site.says("feed update siem --every 1h", 0, "");
        site.delivered("siem").await;
        collector.state.lock().0.clear();
        site.says("feed rewind siem --to 1h", 0, "");
        collector.has_all(site.delivered("siem").await);

        site.says("feed delete siem", 0, "");
        let told = wait::until("it has its end", PATIENCE, || async {
            anyhow::ensure!(collector.events().last().unwrap()["operation"] == "DeleteAuditFeed");
            Ok(())
        });
        told.await.unwrap();
        assert!(!site.cluster.node(1).log().unwrap().contains("CANARY"));
        site.restart_and_finish().await;
    }
}
