//! The audit log stays within its limits, and what leaves the nodes can still be read and proven.

mod archive;
mod defaults;
mod feeds;
mod retention;

use std::{fs, path::PathBuf, time::Duration};

use futures::{StreamExt as _, stream};
use serde_json::Value;
use strongroom_testkit::{Cluster, ClusterBuilder, TestTenant, evidence, fixture::CliRunner, wait};
use strongroom_wire::v1::Event;
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_mins(2);
/// In each encryption context.
const CANARY: &str = "CONTEXT-CANARY-";

type Site = crate::site::Site<Props>;

/// What the scenarios about the audit log need besides their cluster.
pub(crate) struct Props {
    tenant: TestTenant,
    place: TempDir,
}

impl Site {
    async fn new(builder: ClusterBuilder) -> Self {
        let place = TempDir::new().unwrap();
        let builder = builder.set("audit", "directory", place.path().to_str().unwrap());
        let builder = builder.set("feeds", "directory", place.path().to_str().unwrap()).set(
            "feeds",
            "allow_http",
            true,
        );
        let cluster = builder.set("audit", "allow_http", true).serving().await.unwrap();
        Self { props: Props { tenant: cluster.tenant().await.unwrap(), place }, cluster }
    }

    #[track_caller]
    fn says(&self, line: &str, code: i32, text: &str) -> String {
        self.shell().expect_output(&format!("audit {line}"), code, text)
    }

    /// Runs a command, and keeps its output in a file.
    fn saves(&self, line: &str, file: &str) {
        let words: Vec<_> = ["audit"].into_iter().chain(line.split(' ')).collect();
        fs::write(self.cluster.folder().join(file), self.shell().run(&words).unwrap()).unwrap();
    }

    /// Makes this many events of about a kilobyte.
    async fn uses(&self, count: usize) {
        let (user, value) = (self.caller(&self.tenant.user), CANARY.repeat(50));
        let used =
            async |_| drop(user.data_key(&self.tenant.key_id, &[("for", &value)]).await.unwrap());
        stream::iter(0..count).for_each_concurrent(32, used).await;
    }

    async fn events(&self) -> Vec<Event> {
        evidence::events(&self.caller(&self.tenant.auditor), <_>::default()).await.unwrap()
    }

    fn settings(&self) -> anyhow::Result<Value> {
        Ok(self.shell().run_json(&["audit", "retention", "show"])?.output)
    }

    /// Waits until a sequence number of the settings is this high, and returns it.
    async fn reaches(&self, name: &str, least: u64) -> u64 {
        let reached = wait::until(name, PATIENCE, || async {
            let settings = self.settings()?;
            let reached = settings[name].as_u64().filter(|number| *number >= least);
            reached.ok_or_else(|| anyhow::anyhow!("{settings}"))
        });
        reached.await.unwrap()
    }

    /// Waits until a feed is as wanted, and returns what is shown of it.
    async fn feed(&self, name: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
        let shown = wait::until(name, PATIENCE, || async {
            let feeds = self.shell().run_json(&["audit", "feed", "list"])?.output;
            let feed =
                feeds["feeds"].as_array().and_then(|all| all.iter().find(|it| it["name"] == name));
            feed.filter(|feed| is_wanted(feed)).cloned().ok_or_else(|| anyhow::anyhow!("{feeds}"))
        });
        shown.await.unwrap()
    }

    /// Waits until a feed has every event, and returns their number.
    async fn delivered(&self, name: &str) -> u64 {
        let least = self.reaches("next_sequence", 0).await;
        let feed = self
            .feed(name, |it| it["waiting"] == 0 && it["next_sequence"].as_u64() >= Some(least))
            .await;
        feed["next_sequence"].as_u64().unwrap()
    }

    fn archives(&self) {
        self.says(&format!("archive set {}", self.place.path().display()), 0, "");
        self.saves("key", "audit.pub");
    }

    /// The folder of the present log in the archive.
    fn log(&self) -> PathBuf {
        self.place.path().join(self.settings().unwrap()["archive"]["folder"].as_str().unwrap())
    }

    #[track_caller]
    fn verifies(&self, code: i32, text: &str) -> String {
        self.says(
            &format!("verify --public-key audit.pub {}", self.place.path().display()),
            code,
            text,
        )
    }

    /// Every node has the same state, and finds nothing wrong with it after a restart.
    async fn restart_and_finish(self) {
        for node in self.cluster.nodes() {
            self.cluster.restart_and_unseal(node).await.unwrap();
            node.wait_status("it has checked its state", PATIENCE, |it| it.state_verified)
                .await
                .unwrap();
            let auditor = node.caller().with_token(&self.tenant.auditor);
            evidence::events(&auditor, <_>::default()).await.unwrap();
        }
        self.cluster.require_equal_hashes().await.unwrap();
        self.cluster.finish().await.unwrap();
    }
}

mod extended {
    mod callers;
    mod event_names;

    use super::*;
}

mod long_audit {
    mod accidents;
    mod counterparts;
    mod distance;
    mod outages;
    mod proofs;

    use super::*;
}
