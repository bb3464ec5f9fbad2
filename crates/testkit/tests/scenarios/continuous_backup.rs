//! The copied log brings back what is newer than the last backup.

mod copying;
pub(crate) mod damage;
mod exposure;
mod holding;
mod restoring;

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::ensure;
use serde_json::{Value, json};
use strongroom_testkit::{
    Builder, Caller, Cluster, Mishap, ObjectStore, StatusExt as _, Tenant, faults::files_under,
    fixture::Shell, wait,
};
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_secs(120);
const BOTH_OPTIONS: &str = "--continuous --hold-new-material";
/// The fixture of the last release without continuous backup.
const EARLIER_RELEASE: &str = "0.9.0+13";

/// A cluster that may back up to a directory, or to a store without TLS.
struct Site {
    cluster: Cluster,
    tenant: Tenant,
    folder: TempDir,
}

fn allow(builder: Builder, folder: &TempDir) -> Builder {
    builder.set("backup", "directory", folder.path().to_str().unwrap()).set(
        "backup",
        "allow_http",
        true,
    )
}

impl Site {
    async fn new(builder: Builder) -> Self {
        let folder = TempDir::new().unwrap();
        Self::of(allow(builder, &folder).serving().await.unwrap(), folder).await
    }

    async fn of(cluster: Cluster, folder: TempDir) -> Self {
        Self { tenant: cluster.tenant().await.unwrap(), cluster, folder }
    }

    fn shell(&self) -> Shell<'_> {
        Shell::new(&self.cluster, &self.tenant.administrator).with(ObjectStore::KEYS)
    }

    /// Runs a command in which `PLACE` stands for the directory.
    #[track_caller]
    fn says(&self, line: &str, code: i32, text: &str) -> String {
        self.shell().as_operator().says(&self.with_place(line), code, text)
    }

    fn json(&self, line: &str) -> anyhow::Result<Value> {
        Ok(self.shell().print(&Vec::from_iter(self.with_place(line).split(' ')))?.output)
    }

    fn with_place(&self, line: &str) -> String {
        line.replace("PLACE", self.folder.path().to_str().unwrap())
    }

    #[track_caller]
    fn protect(&self, place: &str) {
        self.says(
            &format!("backup schedule set {place} {BOTH_OPTIONS}"),
            0,
            "gets the log from now on",
        );
    }

    fn administrator(&self) -> Caller {
        self.cluster.running()[0].caller().with_token(&self.tenant.administrator)
    }

    fn user(&self) -> Caller {
        self.administrator().with_token(&self.tenant.user)
    }

    /// While material is held, the store has everything up to this key afterwards.
    async fn create_key(&self) -> String {
        self.administrator().create_key("").await.unwrap()
    }

    async fn rotate(&self, key: &str) -> Result<Value, tonic::Status> {
        self.administrator().call("Keys/RotateKeyOnDemand", json!({ "key_id": key })).await
    }

    async fn encrypt(&self, key: &str) -> Vec<u8> {
        self.user().encrypt(key, b"data", &[]).await.unwrap()
    }

    async fn last_event(&self) -> u64 {
        let settings = self
            .administrator()
            .audit()
            .get_audit_settings(strongroom_wire::v1::GetAuditSettingsRequest {})
            .await;
        settings.unwrap().into_inner().next_sequence - 1
    }

    fn drill(&self, arguments: &str) -> anyhow::Result<Value> {
        self.json(&format!("backup drill {arguments} {}", share_flags(&self.cluster)))
    }

    /// The files of the directory with this in their names, in the order of their names.
    fn files(&self, part: &str) -> Vec<PathBuf> {
        let mut files = files_under(self.folder.path()).unwrap();
        files.retain(|file| name(file).contains(part) && file.extension().unwrap() != "tmp");
        files.sort();
        files
    }

    /// Kills the cluster, and starts an empty node in its place.
    async fn lose(self) -> Self {
        let Self { cluster: old, tenant, folder } = self;
        old.kill_all().unwrap();
        let builder = Cluster::builder("new-site").nodes(1).succeeding(&old);
        let cluster = allow(builder, &folder).start().await.unwrap();
        cluster.remember(old.ceremony());
        old.discard();
        Self { cluster, tenant, folder }
    }
}

fn name(file: &Path) -> &str {
    file.file_name().unwrap().to_str().unwrap()
}

/// Writes enough shares to files, and returns the flags that name them.
fn share_flags(cluster: &Cluster) -> String {
    let mut flags = Vec::new();
    for (number, share) in cluster.ceremony().enough().iter().enumerate() {
        fs::write(cluster.folder().join(format!("share-{number}")), share).unwrap();
        flags.push(format!("--share-file share-{number}"));
    }
    flags.join(" ")
}

async fn until(what: &str, is_so: impl AsyncFn() -> bool) {
    let waited = wait::until(what, PATIENCE, || async {
        ensure!(is_so().await, "not yet");
        Ok(())
    });
    waited.await.unwrap();
}
