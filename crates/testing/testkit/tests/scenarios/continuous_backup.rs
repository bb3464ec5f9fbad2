//! The copied log brings back what is newer than the last backup.

mod certificates;
pub(crate) mod damage;
mod defaults;
mod destroyed_keys;
mod destruction;
mod exposure;
mod forks;
mod gaps;
mod health;
mod holding;
pub(crate) mod long_stores;
mod long_upgrade;
mod probing;
mod rekeying;
mod restore_points;
mod restoring;
mod single_keys;
mod timelines;

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::ensure;
use serde_json::{Value, json};
use strongroom_testkit::{
    Caller, Cluster, ClusterBuilder, FakeObjectStore, ObjectStoreFault, StatusExt as _, TestTenant,
    faults::{DiskImages, files_under},
    fixture::CliRunner,
    wait,
};
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_mins(2);
const BOTH_OPTIONS: &str = "--continuous --hold-new-material";
/// The fixture of the last release without continuous backup.
const EARLIER_RELEASE: &str = "0.9.0+13";

type Site = crate::site::Site<Props>;

/// What the scenarios about backups need besides their cluster.
pub(crate) struct Props {
    tenant: TestTenant,
    folder: TempDir,
}

fn allow(builder: ClusterBuilder, folder: &TempDir) -> ClusterBuilder {
    builder.set("backup", "directory", folder.path().to_str().unwrap()).set(
        "backup",
        "allow_http",
        true,
    )
}

/// One node that inspects the place every second.
fn watchful(name: &str) -> ClusterBuilder {
    Cluster::builder(name).nodes(1).set("backup", "reread_interval_ms", 1000)
}

impl Site {
    async fn new(builder: ClusterBuilder) -> Self {
        let folder = TempDir::new().unwrap();
        Self::of(allow(builder, &folder).serving().await.unwrap(), folder).await
    }

    async fn of(cluster: Cluster, folder: TempDir) -> Self {
        Self { props: Props { tenant: cluster.tenant().await.unwrap(), folder }, cluster }
    }

    fn store_shell(&self) -> CliRunner<'_> {
        self.shell().with_env(FakeObjectStore::CREDENTIAL_VARIABLES)
    }

    /// Runs a command in which `PLACE` stands for the directory.
    #[track_caller]
    fn says(&self, line: &str, code: i32, text: &str) -> String {
        self.store_shell().as_operator().expect_output(&self.with_place(line), code, text)
    }

    fn try_json(&self, line: &str) -> anyhow::Result<Value> {
        Ok(self.store_shell().run_json(&Vec::from_iter(self.with_place(line).split(' ')))?.output)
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
        self.try_json(&format!("backup drill {arguments} {}", share_flags(&self.cluster)))
    }

    /// The files of the directory with this in their names, in the order of their names.
    fn files(&self, part: &str) -> Vec<PathBuf> {
        let mut files = files_under(self.folder.path()).unwrap();
        files.retain(|file| {
            name(file).contains(part)
                && file.extension().is_some_and(|it| it == "srb" || it == "srl")
        });
        files.sort();
        files
    }

    fn schedule(&self) -> Value {
        self.try_json("backup schedule show").unwrap()
    }

    fn branch(&self) -> String {
        self.schedule()["branch"].as_str().unwrap().to_owned()
    }

    /// Sets a schedule without the log, and waits for its first backup.
    async fn schedule_backups(&self, place: &str) {
        self.says(&format!("backup schedule set {place} --no-continuous"), 0, "");
        until("the first backup", async || self.schedule()["last_ms"] != 0).await;
    }

    /// Has the schedule create a backup, and waits for it.
    async fn back_up(&self) {
        let before = self.schedule()["last_ms"].take();
        self.says("backup schedule run", 0, "");
        until("a new backup", async || self.schedule()["last_ms"] != before).await;
    }

    /// Runs a command with enough shares.
    #[track_caller]
    fn with_shares(&self, line: &str, code: i32, text: &str) -> String {
        self.says(&format!("{line} {}", share_flags(&self.cluster)), code, text)
    }

    async fn decrypts(&self, blob: &[u8]) -> bool {
        self.user().decrypt(blob, &[]).await.is_ok_and(|plaintext| plaintext == b"data")
    }

    async fn rotate_and_encrypt(&self) -> Vec<u8> {
        self.rotate(&self.tenant.key_id).await.unwrap();
        self.encrypt(&self.tenant.key_id).await
    }

    /// Creates a key with imported material.
    fn import_key(&self, flags: &str) -> String {
        let key =
            self.try_json("key create --origin external").unwrap()["key_metadata"]["key_id"].take();
        let key = key.as_str().unwrap();
        self.import(key, 0xa7, flags);
        key.to_owned()
    }

    fn import(&self, key: &str, byte: u8, flags: &str) {
        fs::write(self.cluster.folder().join("material"), [byte; 32]).unwrap();
        self.says(format!("key import {key} material {flags}").trim(), 0, "");
    }

    async fn start(&self) {
        futures::future::try_join_all(self.cluster.nodes().iter().map(|it| it.start()))
            .await
            .unwrap();
        self.cluster.unseal_all().await.unwrap();
    }

    async fn take_images(&self) -> DiskImages {
        self.cluster.kill_all().unwrap();
        let images = DiskImages::take(&self.cluster).unwrap();
        self.start().await;
        images
    }

    async fn roll_back(&self, images: &DiskImages) {
        self.cluster.kill_all().unwrap();
        images.restore_into(&self.cluster).unwrap();
        self.start().await;
    }

    /// Starts a second cluster from the present disks of this one, which has one node and keeps running.
    async fn copy(&self, builder: ClusterBuilder) -> Self {
        let copy = self.pause_and_copy(builder).await;
        self.cluster.node(1).resume().unwrap();
        copy.start().await;
        copy
    }

    /// The copy is not started yet.
    async fn pause_and_copy(&self, builder: ClusterBuilder) -> Self {
        self.pause_and_copy_for(builder, &self.folder).await
    }

    /// The copy may write to `folder`.
    async fn pause_and_copy_for(&self, builder: ClusterBuilder, folder: &TempDir) -> Self {
        let builder = allow(builder.nodes(1).succeeding(&self.cluster), folder);
        let cluster = builder.prepare().await.unwrap();
        self.cluster.node(1).pause().unwrap();
        DiskImages::take(&self.cluster).unwrap().restore_into(&cluster).unwrap();
        cluster.remember_init_secrets(self.cluster.init_secrets());
        Self {
            cluster,
            props: Props { tenant: self.tenant.clone(), folder: TempDir::new().unwrap() },
        }
    }

    /// Waits until the cluster has left `branch`, and has a backup under the next.
    async fn has_left(&self, branch: &str) {
        self.cluster.node(1).wait_warning("backup_forked", true).await.unwrap();
        until("a backup of the new branch", async || {
            let shown = self.schedule();
            shown["branch"] != branch && shown["log_problem"] == ""
        })
        .await;
    }

    /// Starts an empty node beside the cluster. It may write to the same directory, which its `PLACE`
    /// does not stand for.
    async fn empty_neighbour(&self, folder: &TempDir) -> Self {
        let builder = watchful("neighbour").succeeding(&self.cluster);
        let cluster = allow(builder, folder).start().await.unwrap();
        cluster.remember_init_secrets(self.cluster.init_secrets());
        Self {
            cluster,
            props: Props { tenant: self.tenant.clone(), folder: TempDir::new().unwrap() },
        }
    }

    /// Kills the cluster, and starts an empty node in its place.
    async fn lose(self) -> Self {
        let Self { cluster: old, props: Props { tenant, folder } } = self;
        old.kill_all().unwrap();
        let builder = Cluster::builder("new-site").nodes(1).succeeding(&old);
        let cluster = allow(builder, &folder).start().await.unwrap();
        cluster.remember_init_secrets(old.init_secrets());
        old.discard();
        Self { cluster, props: Props { tenant, folder } }
    }
}

fn name(file: &Path) -> &str {
    file.file_name().unwrap().to_str().unwrap()
}

/// Writes enough shares to files, and returns the flags that name them.
pub(crate) fn share_flags(cluster: &Cluster) -> String {
    let mut flags = Vec::new();
    for (number, share) in cluster.init_secrets().threshold_shares().iter().enumerate() {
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

mod long_continuous_backup {
    mod copying;

    use super::*;
}
