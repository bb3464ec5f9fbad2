//! A cluster on the data directories of a release.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use strongroom_testkit::{
    Caller, Cluster, ExplainFailure as _, Node, SkewedClock, StatusExt as _, TestIdentity,
    evidence,
    fixture::{As, Call, CliRunner, Fixture, ReleaseProtocol, unpack, uses},
    wait,
};
use strongroom_wire::v1::{
    DataKeyPairSpec, DescribeKeyRequest, DropEpochRequest, EpochKind, KeyMetadata, KeyState,
    ListEpochsRequest, ListKeysRequest, Role, RotateBarrierRequest, TakeSnapshotRequest,
    WhoAmIRequest,
};

use crate::backups::restore;

/// Nodes of every fixture.
pub(super) const NODES: u64 = 3;
/// Calls under way at a time.
const TOGETHER: usize = 16;
const PATIENCE: Duration = Duration::from_mins(1);
const ROLES: [As; 3] = [As::Administrator, As::User, As::Auditor];

/// A cluster on the data directories of a release.
pub(super) struct OpenedFixture {
    pub(super) cluster: Cluster,
    pub(super) fixture: Fixture,
    reader: ReleaseProtocol,
    folder: PathBuf,
    /// By node, then by role.
    callers: Vec<[Caller; ROLES.len()]>,
    /// Calls that are repeated at a time.
    together: usize,
}

impl OpenedFixture {
    /// Starts the current program on a release's data, and unseals it with that release's shares.
    /// With a clock, all nodes use it, and certificates are valid for the given number of days.
    pub(super) async fn open(folder: &Path, clock: Option<(&SkewedClock, u32)>) -> Self {
        Self::open_with(Cluster::builder("releases"), folder, clock).await
    }

    pub(super) async fn open_with(
        builder: strongroom_testkit::ClusterBuilder,
        folder: &Path,
        clock: Option<(&SkewedClock, u32)>,
    ) -> Self {
        let fixture = Fixture::read(folder).unwrap();
        let mut builder = builder.nodes(NODES).cluster(fixture.cluster);
        builder = builder.set("audit", "directory", env!("CARGO_TARGET_TMPDIR"));
        if let Some((clock, days)) = clock {
            builder = builder.certificate_days(2 * days);
            for (node, (name, value)) in
                (1..=NODES).flat_map(|node| clock.environment().map(|variable| (node, variable)))
            {
                builder = builder.environment(node, name, value);
            }
        }
        let cluster = builder.prepare().await.unwrap();
        for node in cluster.nodes() {
            unpack(&Fixture::archive(folder, node.id), node.data_dir()).unwrap();
            node.start().await.unwrap();
        }
        Self::unsealed(folder, fixture, cluster).await
    }

    /// Restores a release's backup with the current program, and unseals it with that release's
    /// shares.
    pub(super) async fn restore(folder: &Path) -> Self {
        let (cluster, fixture) = Self::restore_sealed(folder).await;
        Self::unsealed(folder, fixture, cluster).await
    }

    /// Restores a release's backup with the current program.
    pub(super) async fn restore_sealed(folder: &Path) -> (Cluster, Fixture) {
        let mut fixture = Fixture::read(folder).unwrap();
        // Each restore must change this field, so that Kubernetes sees another key id.
        for read in fixture.reads.iter_mut().filter(|read| read.method.ends_with("/DescribeKey")) {
            read.moving.push("generation".to_owned());
        }
        let builder = Cluster::builder("restored-release").nodes(NODES).cluster(fixture.cluster);
        let cluster = builder.start().await.unwrap();
        let operator = cluster.node(1).caller_as(TestIdentity::Operator).unwrap();
        let backup = fs::read(Fixture::backup(folder)).unwrap();
        restore(&operator, &backup, false).await.explain("the restore").unwrap();
        for node in cluster.nodes() {
            node.wait_seal("sealed").await.unwrap();
        }
        (cluster, fixture)
    }

    /// Unseals the running nodes, which then have the newest cluster version.
    pub(super) async fn unsealed(folder: &Path, fixture: Fixture, cluster: Cluster) -> Self {
        cluster.remember_init_secrets(fixture.init_secrets());
        cluster.unseal_all().await.unwrap();
        cluster.wait_newest_version().await.unwrap();
        // One node replayed its whole Raft log, the others opened their state: the result is the
        // same.
        cluster.require_equal_hashes().await.unwrap();
        let reader = ReleaseProtocol::from_fixture(folder).unwrap();
        let callers =
            |node: &Arc<Node>| ROLES.map(|role| node.caller().with_token(fixture.token(role)));
        let callers = cluster.running().iter().map(callers).collect();
        Self { cluster, fixture, reader, folder: folder.to_owned(), callers, together: TOGETHER }
    }

    /// Only node 1 is called, and calls are repeated one at a time.
    pub(super) fn through_first_node(mut self) -> Self {
        self.callers.truncate(1);
        self.together = 1;
        self
    }

    /// Sets an empty archive.
    pub(super) fn archives(&self, place: &Path) -> CliRunner<'_> {
        let shell = CliRunner::new(&self.cluster, self.fixture.token(As::Administrator));
        shell.run(&["audit", "archive", "set", place.to_str().unwrap()]).unwrap();
        shell
    }

    pub(super) async fn wait_pruned(&self, events: usize) {
        let shell = CliRunner::new(&self.cluster, self.fixture.token(As::Administrator));
        let pruned = wait::until("they are pruned", PATIENCE, || async {
            let shown = shell.run_json(&["audit", "retention", "show"])?.output;
            anyhow::ensure!(shown["first_sequence"].as_u64() >= Some(events as u64), "{shown}");
            Ok(())
        });
        pruned.await.unwrap();
    }

    /// Archives and prunes all events of the release. They are read as before, and so is what is derived from them.
    pub(super) async fn prunes(&self, place: &Path) {
        let (old, user) = (self.events().await, self.caller(0, As::User));
        let shell = self.archives(place);
        shell.expect_output("audit retention set --max-size 1MiB", 0, "");
        // Random bytes, because a use of a key would change what is said of it.
        let request = strongroom_wire::v1::GenerateRandomRequest { number_of_bytes: 1 };
        let used = async |_| drop(user.crypto().generate_random(request).await.unwrap());
        stream::iter(0..7000).for_each_concurrent(64, used).await;
        self.wait_pruned(old.len()).await;
        fs::write(self.cluster.folder().join("audit.pub"), shell.run(&["audit", "key"]).unwrap())
            .unwrap();
        shell.expect_output(
            &format!("audit verify --public-key audit.pub {}", place.display()),
            0,
            "is whole",
        );
        self.cluster.restart_and_unseal(self.cluster.node(1)).await.unwrap();
    }

    /// Calls `node`, counted from 0 and wrapping around, with a token of the fixture.
    pub(super) fn caller(&self, node: usize, role: As) -> &Caller {
        let own = &self.callers[node % self.callers.len()];
        ROLES.iter().zip(own).find(|(of, _)| **of == role).expect("there is one for each role").1
    }

    /// Repeats calls, each on a different node, and compares the answers.
    pub(super) async fn repeat(&self, calls: &[Call]) {
        let calls = Vec::from_iter(calls.iter().filter(|call| !call.is_removed()));
        let repeated = stream::iter(calls.iter().enumerate()).map(|(position, call)| async move {
            let now = call.replay(self.caller(position, call.role)).await;
            self.reader.compare(call, &now.explain(&call.method)?)
        });
        let done: Vec<()> = repeated.buffer_unordered(self.together).try_collect().await.unwrap();
        assert_eq!(done.len(), calls.len());
    }

    /// Everything that was noted is answered as it was then.
    pub(super) async fn answers_as_it_did(&self) {
        self.answers_calls_as_it_did().await;
        self.opens_the_envelope();
        self.prints_as_it_did().await;
    }

    /// The audit log begins with the recorded events, and every recorded call gets its response.
    pub(super) async fn answers_calls_as_it_did(&self) {
        let fixture = &self.fixture;
        let events = self.events().await;
        assert!(events.len() > fixture.events.len(), "no event since");
        for (then, now) in fixture.events.iter().zip(&events) {
            let now = now.encode_to_vec();
            self.reader.compare_message("strongroom.v1.Event", &then.0, &now).unwrap();
        }
        assert!(fixture.reads.len() > 100 && fixture.uses.len() > 100, "a poor fixture");
        self.repeat(&fixture.reads).await;
        self.repeat(&fixture.uses).await;
        let revoked = self.caller(0, As::User).clone().with_token(&fixture.tokens.revoked);
        let refusal = revoked.access().who_am_i(WhoAmIRequest {}).await.unwrap_err();
        assert_eq!(refusal.reason(), "UNAUTHENTICATED");
    }

    /// The whole audit log, whose root is the one that nodes report.
    async fn events(&self) -> Vec<strongroom_wire::v1::Event> {
        let auditor = self.caller(1, As::Auditor);
        wait::until("the audit log is checked", PATIENCE, || evidence::all_events(auditor))
            .await
            .unwrap()
    }

    fn opens_the_envelope(&self) {
        let envelope = Fixture::envelope(&self.folder);
        let context = &self.fixture.envelope_context;
        let decrypt = ["file", "decrypt", "--context", context, "--out", "text", "--in"];
        let shell = CliRunner::new(&self.cluster, &self.fixture.tokens.user);
        shell.run(&[&decrypt[..], &[envelope.to_str().unwrap()]].concat()).unwrap();
        let text = fs::read(self.cluster.folder().join("text")).unwrap();
        assert!(text == Fixture::envelope_text(), "another text");
    }

    /// Scripts from that time find the fields that they read.
    async fn prints_as_it_did(&self) {
        for (role, then) in &self.fixture.printed {
            let arguments: Vec<&str> = then.arguments.iter().map(String::as_str).collect();
            let shell = CliRunner::new(&self.cluster, self.fixture.token(*role));
            let compare = || async { then.compare(&shell.run_json(&arguments)?.output) };
            if then.output.pointer("/nodes/0/status").is_some() {
                // After the unseal, background jobs find the warnings and count what is in no backup.
                wait::until("the status has all its fields", PATIENCE, compare).await.unwrap();
            } else {
                compare().await.unwrap();
            }
        }
    }

    /// All keys are used again, the barrier is rotated, and all earlier data is still there.
    pub(super) async fn goes_on(&self) {
        let administrator = self.caller(0, As::Administrator);
        let user = administrator.create_token("newcomer", Role::User).await.unwrap();
        let user = self.cluster.node(3).caller().with_token(&user.token);
        let keys = self.keys(administrator).await;
        let pairs = [DataKeyPairSpec::EccNistP521, DataKeyPairSpec::MlKem768];
        let uses = stream::iter(&keys).map(|key| uses::record_all_operations(&user, key, &pairs));
        let uses: Vec<Vec<Call>> = uses.buffer_unordered(TOGETHER).try_collect().await.unwrap();
        self.rotate_barrier(administrator).await;
        self.repeat(&uses.concat()).await;
        self.repeat(&self.fixture.uses).await;
        for node in self.cluster.nodes() {
            let caller = self.cluster.administrator(node);
            caller.cluster().take_snapshot(TakeSnapshotRequest {}).await.unwrap();
        }
    }

    /// Keys that can be used.
    async fn keys(&self, administrator: &Caller) -> Vec<KeyMetadata> {
        let request = ListKeysRequest { limit: 1000, ..Default::default() };
        let listed = administrator.keys().list_keys(request).await.unwrap().into_inner().keys;
        let mut keys = Vec::new();
        for key_id in listed.into_iter().map(|key| key.key_id) {
            let answer = administrator.keys().describe_key(DescribeKeyRequest { key_id }).await;
            keys.extend(answer.unwrap().into_inner().key_metadata);
        }
        keys.retain(|key| key.key_state() == KeyState::Enabled);
        assert!(keys.len() > 30, "{} keys", keys.len());
        keys
    }

    /// Rows that were sealed under old epochs are sealed under a new one, and the old ones are
    /// dropped.
    async fn rotate_barrier(&self, administrator: &Caller) {
        let rotated = administrator.cluster().rotate_barrier(RotateBarrierRequest {}).await;
        let newest = rotated.unwrap().into_inner().barrier_epoch;
        assert!(newest > 3, "no epochs of then");
        let old = wait::until("all rows are under the newest epoch", PATIENCE, || async {
            let listed = administrator.cluster().list_epochs(ListEpochsRequest {}).await?;
            let mut epochs = listed.into_inner().epochs;
            epochs.retain(|one| one.kind() == EpochKind::Barrier && one.epoch < newest);
            anyhow::ensure!(epochs.iter().all(|epoch| epoch.count == 0), "{epochs:?}");
            Ok(epochs)
        });
        for epoch in old.await.unwrap() {
            let request = DropEpochRequest {
                kind: EpochKind::Barrier.into(),
                epoch: epoch.epoch,
                ..<_>::default()
            };
            administrator.cluster().drop_epoch(request).await.explain("DropEpoch").unwrap();
        }
    }

    /// All nodes agree, and the audit log has the root that they report.
    pub(super) async fn finish(self) {
        self.cluster.wait_caught_up().await.unwrap();
        self.cluster.require_equal_hashes().await.unwrap();
        wait::until("the audit log has the root that a node tells", PATIENCE, || async {
            let events = self.events().await;
            let root = evidence::audit_root(&events)?;
            let told = self.cluster.node(1).status().await?.audit;
            anyhow::ensure!((told.size, &told.root) == (events.len() as u64, &root), "{told:?}");
            Ok(())
        })
        .await
        .unwrap();
        self.cluster.finish().await.unwrap();
    }
}
