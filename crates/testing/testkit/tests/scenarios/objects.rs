//! The S3 gateway.

mod bucket_settings;
mod care;
mod habits;
mod long_upgrade;
mod parameters;
mod rights;
mod small_objects;
mod stores;
mod suffixed_etags;

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use serde_json::Value;
use strongroom_testkit::{
    AwsClient, Cluster, FakeObjectStore, GatewayProcess, S3Headers, Sse, TestTenant,
    create_access_key, fixture::CliRunner,
};

const PATIENCE: Duration = Duration::from_mins(1);
/// In every content, also in that of the programs.
const CANARY: &str = "PLAINTEXT-CANARY";
/// The largest content that a directory store puts into the object's record, instead of a file.
const EMBEDDED_BYTES_MAX: usize = 16 * 1024;

type Site = crate::site::Site<Props>;

/// What the scenarios about the S3 gateway need besides their cluster.
pub(crate) struct Props {
    tenant: TestTenant,
    token: String,
    gateway: GatewayProcess,
    client: AwsClient,
}

impl Site {
    async fn new(name: &str, nodes: u64, settings: &str) -> Self {
        let cluster = Cluster::builder(name).nodes(nodes).fixed_ports().serving().await.unwrap();
        Self::of(cluster, settings).await
    }

    async fn of(cluster: Cluster, settings: &str) -> Self {
        let (tenant, token) = (
            cluster.tenant().await.unwrap(),
            GatewayProcess::create_token(&cluster).await.unwrap(),
        );
        let gateway = GatewayProcess::start(&cluster, 1, &token, settings).await.unwrap();
        let key = create_access_key(
            &cluster.administrator(cluster.node(1)),
            "owner",
            GatewayProcess::ALL_RIGHTS,
        )
        .await;
        let client = gateway.client(key.unwrap()).unwrap();
        client.s3("PUT", "/data", &[], "").await.unwrap();
        Self { cluster, props: Props { tenant, token, gateway, client } }
    }

    async fn put(&self, path: &str, sse: Sse, content: &[u8]) -> anyhow::Result<()> {
        self.client
            .s3("PUT", path, &sse.upload_headers(&self.tenant.key_id), content.to_vec())
            .await
            .map(drop)
    }

    /// Runs a command of `strongroom s3` as a user.
    fn command(&self, words: &[&str]) -> anyhow::Result<Value> {
        let config = self.gateway.config();
        let words = [&["s3", "--config", config.to_str().unwrap()], words].concat();
        Ok(CliRunner::new(&self.cluster, &self.tenant.user).run_json(&words)?.output)
    }

    /// Runs a command of `strongroom s3` that must end with `code`, and print `text`.
    #[track_caller]
    fn says(&self, line: &str, code: i32, text: &str) -> String {
        let line = format!("s3 --config {} {line}", self.gateway.config().display());
        CliRunner::new(&self.cluster, &self.tenant.user).expect_output(&line, code, text)
    }

    /// The files in a folder of the store, sorted.
    fn files(&self, folder: &str) -> Vec<PathBuf> {
        let mut files = files(&self.gateway.store().join(folder));
        files.sort_unstable();
        files
    }

    async fn finish_with_gateway(self) {
        let log_path = self.gateway.folder().join("gateway.log");
        drop(self.props.gateway);
        assert!(!fs::read_to_string(log_path).unwrap().contains("panicked at"));
        self.cluster.finish().await.unwrap();
    }
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// About so many bytes, different for each `mark`.
fn content(mark: usize, bytes: usize) -> Vec<u8> {
    format!("{CANARY} {mark:09} ").repeat(bytes / 27 + 1).into_bytes()
}

/// Content that is just large enough for a file of its own, different for each `mark`.
fn content_of_a_file(mark: usize) -> Vec<u8> {
    content(mark, EMBEDDED_BYTES_MAX)
}

/// The settings of a gateway in front of `store`, with `more` in the section `[store]`. They end
/// with the section `[store.options]`.
fn remote_store_settings(store: &FakeObjectStore, more: &str) -> String {
    format!(
        "[store]\nurl = 's3://bucket/'\n{more}\n[store.options]\nendpoint = '{}'\n\
         allow_http = 'true'\naccess_key_id = '{}'\nsecret_access_key = 'secret'",
        store.endpoint(),
        FakeObjectStore::ACCESS_KEY_ID
    )
}

fn header(name: &str, value: &str) -> S3Headers {
    vec![(name.to_owned(), value.to_owned())]
}

/// Requires a refusal with this status and code.
#[track_caller]
fn refused<T>(answer: anyhow::Result<T>, expected: &str) {
    let error = answer.map(drop).unwrap_err().to_string();
    assert!(error.starts_with(expected), "{error}");
}

mod extended {
    mod requests;
    mod wrong_answers;

    use super::*;
}

mod long_s3 {
    mod kills;
    mod outages;
    mod programs;

    use super::*;
}
