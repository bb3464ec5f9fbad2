//! What a node reports about itself: `/status`, `/metrics`, `/livez`, `/readyz`.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use anyhow::Context as _;
use http_body_util::{BodyExt as _, Empty};
use hyper::{Request, StatusCode, body::Bytes};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use tokio::net::TcpStream;

/// The time within which a healthy node's monitoring endpoint responds.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A node's `/status` page.
#[derive(Clone, Debug, Deserialize)]
pub struct Status {
    pub seal: SealView,
    pub raft: RaftView,
    pub audit: AuditView,
    /// The state hash at the newest hash point.
    pub state_hash: Option<HashView>,
    /// Whether the node's rows were scrubbed, and its state was compared with a quorum's.
    #[serde(default)]
    pub state_verified: bool,
    /// Cluster time, Unix milliseconds.
    #[serde(default)]
    pub cluster_time_ms: u64,
    /// The node's own clock, Unix milliseconds.
    #[serde(default)]
    pub clock_ms: u64,
}

/// The seal section of a node's `/status` page.
#[derive(Clone, Debug, Deserialize)]
pub struct SealView {
    /// One of `uninitialised`, `sealed`, `verifying` and `unsealed`.
    pub state: String,
    /// The number of shares submitted so far.
    #[serde(default)]
    pub progress: u32,
    /// The number of shares needed to unseal.
    #[serde(default)]
    pub threshold: u32,
    /// The number of the root key.
    #[serde(default)]
    pub seal_epoch: u64,
}

/// The Raft section of a node's `/status` page. An absent index means 0.
#[derive(Clone, Debug, Deserialize)]
pub struct RaftView {
    /// One of `leader`, `follower`, `candidate`, `learner` and `shutdown`.
    pub role: String,
    #[serde(default)]
    pub term: u64,
    /// Leader that the node knows of.
    pub leader_id: Option<u64>,
    /// Newest index in the log.
    pub last_log_index: Option<u64>,
    /// Newest index applied.
    pub applied_index: Option<u64>,
    /// Index of the newest snapshot.
    pub snapshot_index: Option<u64>,
    /// Newest index purged from the log.
    pub purged_index: Option<u64>,
}

/// The audit log section of a node's `/status` page.
#[derive(Clone, Debug, Deserialize)]
pub struct AuditView {
    /// The number of audit records.
    #[serde(default)]
    pub size: u64,
    /// Root of the tree, hexadecimal.
    #[serde(default)]
    pub root: String,
}

/// The state hash on a node's `/status` page.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct HashView {
    /// Log index of the hash point.
    #[serde(default)]
    pub index: u64,
    /// The hash, hexadecimal.
    #[serde(default)]
    pub hash: String,
}

impl Status {
    /// Returns the last applied log index, or 0 if nothing was applied yet.
    #[must_use]
    pub fn applied(&self) -> u64 {
        self.raft.applied_index.unwrap_or(0)
    }

    #[must_use]
    pub fn is_unsealed(&self) -> bool {
        self.seal.state == "unsealed"
    }

    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.raft.role == "leader"
    }
}

/// A scrape of `/metrics`.
#[derive(Clone, Debug)]
pub struct ScrapedMetrics {
    /// The page's text, as it was served.
    pub text: String,
    values: BTreeMap<String, f64>,
}

impl ScrapedMetrics {
    fn parse(text: String) -> anyhow::Result<Self> {
        let mut values = BTreeMap::new();
        for line in text.lines().filter(|line| !line.starts_with('#') && !line.is_empty()) {
            let (name, value) = line.rsplit_once(' ').context("a sample is name and value")?;
            values.insert(name.to_owned(), value.parse()?);
        }
        Ok(Self { text, values })
    }

    /// Returns the value of one series, named as in the scrape, including its labels.
    #[must_use]
    pub fn value(&self, series: &str) -> Option<f64> {
        self.values.get(series).copied()
    }

    /// Returns the sum over all series of a metric.
    #[must_use]
    pub fn sum(&self, name: &str) -> f64 {
        let of = |series: &str| series.split('{').next() == Some(name);
        self.values.iter().filter(|(series, _)| of(series)).map(|(_, value)| value).sum()
    }
}

pub(crate) async fn status(address: SocketAddr) -> anyhow::Result<Status> {
    let (code, body) = fetch(address, "/status").await?;
    anyhow::ensure!(code == StatusCode::OK, "/status answers {code}");
    serde_json::from_slice(&body).context("/status is not as agreed")
}

pub(crate) async fn metrics(address: SocketAddr) -> anyhow::Result<ScrapedMetrics> {
    let (code, body) = fetch(address, "/metrics").await?;
    anyhow::ensure!(code == StatusCode::OK, "/metrics answers {code}");
    ScrapedMetrics::parse(String::from_utf8(body.to_vec())?)
}

/// Sends one HTTP/1.1 GET request on a new connection.
pub(crate) async fn fetch(address: SocketAddr, path: &str) -> anyhow::Result<(StatusCode, Bytes)> {
    tokio::time::timeout(crate::wait::stretched(TIMEOUT), async {
        let stream = TokioIo::new(TcpStream::connect(address).await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        let driving = tokio::spawn(connection);
        let request = Request::get(path)
            .header("host", address.to_string())
            .body(Empty::<Bytes>::new())
            .expect("a fixed path makes a request");
        let response = sender.send_request(request).await?;
        let code = response.status();
        let body = response.into_body().collect().await?.to_bytes();
        driving.abort();
        Ok((code, body))
    })
    .await
    .with_context(|| format!("{path} took too long"))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_are_found_by_name_and_summed_over_labels() {
        let text = "# HELP a b\na{x=\"1\"} 2\na{x=\"2 3\"} 3\nab 7\n";
        let metrics = ScrapedMetrics::parse(text.to_owned()).unwrap();
        assert_eq!(metrics.value("a{x=\"2 3\"}"), Some(3.0));
        assert!((metrics.sum("a") - 5.0).abs() < f64::EPSILON);
        assert!(ScrapedMetrics::parse("nonsense\n".to_owned()).is_err());
    }

    #[test]
    fn status_is_read_as_agreed() {
        let text = r#"{"seal":{"state":"sealed","shares":5,"threshold":3,"progress":1,
            "seal_epoch":1},"raft":{"role":"follower","term":4,"leader_id":null,
            "last_log_index":9,"committed_index":9,"applied_index":9,"snapshot_index":null,
            "since_quorum_ack_ms":null},"audit":{"size":3,"root":"ab"},
            "state_hash":{"index":0,"hash":""},"cluster_time_ms":5}"#;
        let status: Status = serde_json::from_str(text).unwrap();
        assert_eq!((status.applied(), status.seal.progress), (9, 1));
        assert!(!status.is_unsealed() && !status.is_leader());
    }
}
