//! Random histories of deletions, rekeys, backups, forks and restores. Whenever the cluster has
//! recorded a destruction, the shares and all files of the bucket together don't yield the material.
//!
//! Two oracles try to get it. One searches every object and old version for each form in which the
//! material was ever encrypted. The other runs `key restore` with the shares. Both must succeed
//! right after the deletion.

use std::collections::BTreeMap;

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use strongroom_testkit::{
    SkewedClock, rounds,
    scan::{Canary, CanaryScanner},
    skip,
};

use super::*;
use crate::{
    disk::Disk,
    extended::{deleted_material::sealed_material, rekey::rekey},
};

const DAY_MS: u64 = 86_400_000;

#[derive(Clone, Copy, Debug)]
enum Step {
    Import,
    /// Deletes the material of an imported key that has any.
    Withdraw,
    /// Schedules the deletion of a new key.
    ScheduleDeletion,
    Rekey,
    ExtraBackup,
    ManualBackup,
    /// Puts the clock forward to the next scheduled backup.
    NextBackup,
    Keep(u32),
    Purge,
    /// Rolls the disk back behind a deletion that has reached the bucket.
    Fork,
    Restore,
    RemoveBranches,
    /// Has the store remove each old version with this probability.
    ExpireVersions(f64),
}

/// What the test knows about a key.
#[derive(Default)]
struct TrackedKey {
    /// The key's material, in every form in which a row has had it.
    encrypted: Vec<Canary>,
    is_imported: bool,
    is_deleted: bool,
    /// The day that the cluster announced last, or 0.
    announced_ms: u64,
    /// Whether `key restore` has failed since the destruction was recorded.
    is_proved_gone: bool,
}

struct History {
    site: Site,
    store: FakeObjectStore,
    clock: SkewedClock,
    _clock_folder: TempDir,
    random: StdRng,
    keys: BTreeMap<String, TrackedKey>,
    /// The timelines that the cluster has left, oldest first.
    left_branches: Vec<String>,
    manual_backups: Vec<String>,
}

fn with_clock(builder: ClusterBuilder, clock: &SkewedClock) -> ClusterBuilder {
    let variables = clock.environment().into_iter();
    variables.fold(builder, |builder, (name, value)| builder.environment(1, name, value))
}

impl History {
    async fn begin(seed: u64, keeps_versions: bool) -> Option<Self> {
        let clock_folder = TempDir::new().unwrap();
        let Some(clock) = SkewedClock::create(clock_folder.path().join("clock")).unwrap() else {
            skip("libfaketime is not installed");
            return None;
        };
        let store = FakeObjectStore::start().await.unwrap();
        if keeps_versions {
            store.keep_versions();
        }
        let site = Site::new(with_clock(watchful("destruction"), &clock)).await;
        site.protect(&format!("{} --keep 2", store.location_arguments()));
        Some(Self {
            site,
            store,
            clock,
            _clock_folder: clock_folder,
            random: StdRng::seed_from_u64(seed),
            keys: BTreeMap::new(),
            left_branches: Vec::new(),
            manual_backups: Vec::new(),
        })
    }

    async fn take(&mut self, step: Step) {
        println!("{step:?}");
        let (site, place) = (&self.site, self.store.location_arguments());
        match step {
            Step::Import => {
                let key = TrackedKey { is_imported: true, ..<_>::default() };
                self.keys.insert(site.import_key(""), key);
                self.note_encrypted_material().await;
            }
            Step::Withdraw => {
                if let Some(key) = self.withdrawable_key() {
                    site.says(&format!("key delete-material {key}"), 0, "");
                }
            }
            Step::ScheduleDeletion => {
                let key = site.create_key().await;
                let request = json!({ "key_id": key, "pending_window_in_days": 7 });
                site.administrator().call("Keys/ScheduleKeyDeletion", request).await.unwrap();
                self.keys.insert(key, TrackedKey::default());
                self.note_encrypted_material().await;
            }
            Step::Rekey => self.rekey().await,
            Step::ExtraBackup => site.back_up().await,
            Step::ManualBackup => {
                let name = format!("manual-{}.srb", self.manual_backups.len());
                site.says(
                    &format!("backup create {}", place.replace("kms", &format!("kms/{name}"))),
                    0,
                    "",
                );
                self.manual_backups.push(format!("bucket/kms/{name}"));
            }
            Step::NextBackup => self.advance_to_next_backup().await,
            Step::Keep(count) => {
                drop(site.says(&format!("backup schedule update --keep {count}"), 0, ""))
            }
            Step::Purge => self.purge(),
            Step::Fork => self.fork().await,
            Step::Restore => self.restore().await,
            Step::RemoveBranches => self.remove_branches(),
            Step::ExpireVersions(share) => {
                self.store.expire_versions(|_| self.random.random_bool(share));
            }
        }
        self.check().await;
    }

    fn withdrawable_key(&self) -> Option<&String> {
        self.keys.iter().find(|(_, key)| key.is_imported && !key.is_deleted).map(|(id, _)| id)
    }

    /// Reads the rows of all living material from the node's disk.
    async fn note_encrypted_material(&mut self) {
        let node = self.site.cluster.node(1);
        node.stop(PATIENCE).await.unwrap();
        let disk = Disk::open(node, self.site.cluster.pki()).unwrap();
        for (id, key) in &mut self.keys {
            key.encrypted.extend(sealed_material(&disk, id));
        }
        drop(disk);
        self.site.start().await;
    }

    async fn rekey(&mut self) {
        rekey(&self.site.cluster, 3, 2).await;
        until("the rows are encrypted anew, and a backup has them", async || {
            let status = self.site.administrator().call("Cluster/NodeStatus", json!({})).await;
            let schedule = self.site.schedule();
            status.unwrap()["rekey"]["unerased_node_ids"] == json!([])
                && schedule["last_needs_earlier_shares"] == false
                && schedule["unerased"] == ""
        })
        .await;
        self.note_encrypted_material().await;
    }

    async fn advance_to_next_backup(&self) {
        let schedule = self.site.schedule();
        let due_seconds = schedule["next_ms"].as_i64().unwrap() / 1000 + 60;
        self.clock.set(due_seconds - jiff::Timestamp::now().as_second()).unwrap();
        self.site.cluster.accept_time().await.unwrap();
        until("the scheduled backup", async || {
            self.site.schedule()["last_ms"] != schedule["last_ms"]
        })
        .await;
    }

    /// Purges for a key that waits. That must be refused exactly if there is another timeline.
    fn purge(&self) {
        let deletions = self.deletions();
        let waiting = deletions.iter().rfind(|(_, deletion)| deletion["destroyed_ms"] == 0);
        let Some((key, _)) = waiting else { return };
        let backups =
            || Vec::from_iter(self.store.names().into_iter().filter(|name| name.ends_with(".srb")));
        let before = backups();
        let (code, said) = self.run(&format!("backup purge {key} --yes"));
        if self.left_branches.is_empty() {
            assert!(matches!(code, 0 | 3), "{said}");
        } else {
            assert!(code == 1 && said.contains("remove-branch"), "{said}");
            assert!(before.iter().all(|name| backups().contains(name)));
        }
    }

    async fn fork(&mut self) {
        let (site, branch) = (&self.site, self.site.branch());
        let images = site.take_images().await;
        if let Some(key) = self.withdrawable_key() {
            site.says(&format!("key delete-material {key}"), 0, "");
        }
        // The backup has the log index of a deletion that the cluster will not have made.
        site.back_up().await;
        site.create_key().await;
        site.roll_back(&images).await;
        site.has_left(&branch).await;
        site.says("backup acknowledge-fork", 0, "");
        self.left_branches.push(branch);
    }

    /// Loses the cluster, and restores it from the bucket, to which it then writes too.
    async fn restore(&mut self) {
        let (old, place) = (&self.site, self.store.location_arguments());
        let branch = old.branch();
        old.create_key().await;
        old.cluster.kill_all().unwrap();
        let folder = TempDir::new().unwrap();
        let builder = with_clock(watchful("restored"), &self.clock).succeeding(&old.cluster);
        let cluster = allow(builder, &folder).start().await.unwrap();
        cluster.remember_init_secrets(old.cluster.init_secrets());
        let new = Site { cluster, props: Props { tenant: old.tenant.clone(), folder } };
        new.says(&format!("backup restore {place} --branch {branch}"), 0, "");
        new.cluster.unseal_all().await.unwrap();
        new.cluster.accept_time().await.unwrap();
        new.protect(&place);
        std::mem::replace(&mut self.site, new).cluster.discard();
        self.left_branches.push(branch);
        self.note_encrypted_material().await;
    }

    fn remove_branches(&mut self) {
        let place = self.store.location_arguments();
        for branch in std::mem::take(&mut self.left_branches) {
            // The second run removes the files from before a fork.
            let remove = format!("backup remove-branch {place} --branch {branch} --yes");
            self.site.says(&remove, 0, "Deleted");
            self.run(&remove);
        }
        // The leader may have looked in the middle of that.
        self.run("backup acknowledge-loss");
    }

    /// Returns the exit code and the output of a command.
    fn run(&self, line: &str) -> (i32, String) {
        let shell = self.site.store_shell().as_operator();
        let output = shell.command(&Vec::from_iter(line.split(' '))).unwrap().output().unwrap();
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        (output.status.code().unwrap(), said)
    }

    /// Returns each key's deletion, oldest first.
    fn deletions(&self) -> Vec<(String, Value)> {
        let mut listed = self.site.json("key list --deleted");
        let mut deletions = std::mem::take(listed["deletions"].as_array_mut().unwrap());
        deletions.sort_by_key(|deletion| deletion["deleted_ms"].as_u64());
        let with_id = |deletion: Value| (deletion["key_id"].as_str().unwrap().to_owned(), deletion);
        deletions.into_iter().map(with_id).collect()
    }

    /// Waits until the cluster has judged every deletion, and checks what it claims.
    async fn check(&mut self) {
        for (id, _) in self.deletions() {
            if !std::mem::replace(&mut self.keys.get_mut(&id).unwrap().is_deleted, true) {
                self.site.create_key().await;
                assert!(!self.files_with(&id).is_empty(), "the search is blind for {id}");
                let from =
                    format!("{} --branch {}", self.store.location_arguments(), self.site.branch());
                assert!(self.restores(&id, &from), "`key restore` is blind for {id}");
                self.site.says("key restore cancel", 0, "");
                // Otherwise the node's own files could be all that prevents a false claim.
                self.site.says("cluster erase", 0, "");
            }
        }
        let now_ms = self.site.cluster.node(1).status().await.unwrap().clock_ms;
        until("each deletion is destroyed, or has a day to come or an obstacle", async || {
            self.deletions().iter().all(|(_, deletion)| {
                let day = deletion["expected_destruction_ms"].as_u64().unwrap();
                deletion["destroyed_ms"] != 0
                    || day > now_ms
                    || (day == 0 && deletion["obstacle"] != "")
            })
        })
        .await;

        for (id, deletion) in self.deletions() {
            println!("  {id}: {}", summary(&deletion));
            let number = |name: &str| deletion[name].as_u64().unwrap();
            let (announced, day) = (self.keys[&id].announced_ms, number("expected_destruction_ms"));
            if number("destroyed_ms") > 0 {
                assert!(announced == 0 || number("destroyed_ms") <= announced, "{deletion}");
                self.prove_gone(&id);
            } else if announced > 0 && (day == 0 || day > announced) {
                assert!(number("postponed_from_ms") >= announced, "{deletion}");
                let node = self.site.cluster.node(1);
                node.wait_warning("destruction_postponed", true).await.unwrap();
            }
            assert_eq!(day % DAY_MS, 0);
            self.keys.get_mut(&id).unwrap().announced_ms = day;
        }
    }

    /// Returns the names of the objects and old versions that have a key's encrypted material.
    fn files_with(&self, key: &str) -> Vec<String> {
        let scanner = CanaryScanner::new(&self.keys[key].encrypted);
        let mut files = self.store.all_versions();
        files.retain(|(name, bytes)| !scanner.bytes(Path::new(name), bytes).is_empty());
        files.into_iter().map(|(name, _)| name).collect()
    }

    /// Whether `key restore` gets a key's material out of a backup or a location.
    fn restores(&self, key: &str, from: &str) -> bool {
        let shares = share_flags(&self.site.cluster);
        let (code, said) = self.run(&format!("key restore {key} --from {from} {shares}"));
        // The command finds that out before it needs the shares, so earlier shares would do no better.
        let lacks_it = said.contains("is not in these backups")
            || said.contains("no point of these backups has all the material");
        assert!(lacks_it || code == 0, "{from} may have {key}: {said}");
        !lacks_it
    }

    fn prove_gone(&mut self, key: &str) {
        assert_eq!(self.files_with(key), [""; 0], "{key} counts as destroyed");
        if std::mem::replace(&mut self.keys.get_mut(key).unwrap().is_proved_gone, true) {
            return;
        }
        // Bring every old version back, and try each backup on its own, and all with the log.
        let folder = TempDir::new().unwrap();
        let mut sources = vec![folder.path().to_owned()];
        for (name, bytes) in self.store.all_versions() {
            let path = folder.path().join(name.strip_prefix("bucket/kms/").unwrap());
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, bytes).unwrap();
            sources.extend(name.ends_with(".srb").then_some(path));
        }
        assert!(sources.len() > 1);
        for source in sources {
            assert!(!self.restores(key, source.to_str().unwrap()), "{source:?} has {key}");
        }
    }

    /// Removes every obstacle. Each deleted key must then be destroyed.
    async fn finish(mut self) {
        self.remove_branches();
        self.manual_backups.iter().for_each(|name| self.store.remove(name));
        self.take(Step::Purge).await;
        self.store.expire_versions(|_| true);
        until("every deleted key is destroyed", async || {
            self.run("backup acknowledge-loss");
            self.deletions().iter().all(|(_, deletion)| deletion["destroyed_ms"] != 0)
        })
        .await;
        self.check().await;
        assert!(self.keys.values().any(|key| key.is_proved_gone));
        self.site.cluster.finish().await.unwrap();
    }

    fn random_step(&mut self) -> Step {
        match self.random.random_range(0..20) {
            0..5 if self.withdrawable_key().is_some() => Step::Withdraw,
            0..5 => Step::Import,
            5 => Step::Rekey,
            6 => Step::ExtraBackup,
            7 => Step::ManualBackup,
            8..12 => Step::NextBackup,
            12 => Step::Keep(self.random.random_range(1..5)),
            13 | 14 => Step::Purge,
            15 => Step::Fork,
            16 => Step::Restore,
            17 => Step::RemoveBranches,
            _ => Step::ExpireVersions([0.5, 0.9, 1.0][self.random.random_range(0..3)]),
        }
    }
}

fn summary(deletion: &Value) -> Value {
    ["expected_destruction_ms", "destroyed_ms", "obstacle"]
        .map(|name| deletion[name].clone())
        .into()
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_destruction_waits_for_the_last_old_version() {
        let Some(mut history) = History::begin(rounds::seed("old versions"), true).await else {
            return;
        };
        for step in [Step::Import, Step::Withdraw, Step::Purge, Step::ExpireVersions(0.5)] {
            history.take(step).await;
        }
        history.finish().await;
    }
}

mod long_continuous_backup {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn retention_alone_destroys_a_deleted_key_by_the_announced_day_or_warns() {
        let Some(mut history) = History::begin(0, false).await else { return };
        for step in [Step::ScheduleDeletion, Step::Import, Step::Rekey, Step::Withdraw] {
            history.take(step).await;
        }
        history.take(Step::Keep(4)).await;
        history.site.cluster.node(1).wait_warning("destruction_postponed", true).await.unwrap();
        for _ in 0..15 {
            history.take(Step::NextBackup).await;
        }
        assert!(history.keys.values().all(|key| key.is_proved_gone));
        history.site.cluster.node(1).wait_warning("destruction_postponed", false).await.unwrap();
        history.finish().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn other_timelines_prevent_the_destruction_until_they_are_removed() {
        let Some(mut history) = History::begin(0, true).await else { return };
        let steps = [Step::Import, Step::Fork, Step::Withdraw, Step::Purge, Step::Restore];
        for step in steps.into_iter().chain([Step::NextBackup; 3]) {
            history.take(step).await;
        }
        history.take(Step::ExpireVersions(1.0)).await;
        assert!(history.deletions()[0].1["obstacle"].to_string().contains("another branch"));
        history.finish().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn no_file_yields_what_counts_as_destroyed_in_a_random_history() {
        let seed = rounds::seed("destructions");
        let Some(mut history) = History::begin(seed, seed.is_multiple_of(2)).await else { return };
        for step in [Step::ScheduleDeletion, Step::Import, Step::Withdraw] {
            history.take(step).await;
        }
        for _ in 0..rounds::rounds(20) {
            let step = history.random_step();
            history.take(step).await;
        }
        history.finish().await;
    }
}
