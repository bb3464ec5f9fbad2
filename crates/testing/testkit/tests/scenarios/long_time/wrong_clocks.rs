//! Wrong clocks harm nothing, and true leaps revive no credential.

use std::{fs, sync::Arc, time::Duration};

use anyhow::ensure;
use futures::future::try_join_all;
use strongroom_testkit::{
    Cluster, ClusterBuilder, Node, SkewedClock, StatusExt as _, TestIdentity, TestTenant,
    fixture::CliRunner, wait,
};
use strongroom_wire::v1::{CreateTokenRequest, CreateTokenResponse, KeyState, Role};
use tempfile::TempDir;
use tonic::Status;

use crate::backups::{backup, restore};

/// How soon after the correction everything must work.
const RECOVERY: Duration = Duration::from_mins(1);
/// Long enough for every job to look at the clocks. The slowest does so every five seconds.
const WRONG_FOR: Duration = Duration::from_secs(9);
const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
const YEAR: i64 = 365 * DAY;

/// A cluster with its own CA, and with things that a wrong clock could destroy.
struct ClockedSite {
    cluster: Cluster,
    tenant: TestTenant,
    clocks: Vec<SkewedClock>,
    /// A user's token for five days.
    lasting_token: String,
    /// A ciphertext under imported material that expires in five days.
    ciphertext: Vec<u8>,
    folder: TempDir,
}

fn with_clocks(mut builder: ClusterBuilder, clocks: &[SkewedClock]) -> ClusterBuilder {
    for (node, clock) in (1..).zip(clocks) {
        for (name, value) in clock.environment() {
            builder = builder.environment(node, name, value);
        }
    }
    builder.nodes(clocks.len().try_into().unwrap())
}

fn true_time_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

impl ClockedSite {
    async fn new(name: &str, nodes: u64) -> Self {
        let folder = TempDir::new().unwrap();
        let clock = |node| SkewedClock::create(folder.path().join(format!("clock-{node}")));
        let clocks =
            (1..=nodes).map(|node| clock(node).unwrap().expect("libfaketime is installed"));
        let clocks = Vec::from_iter(clocks);
        let key_file = folder.path().join("unseal.key");
        fs::write(&key_file, data_encoding::BASE64.encode(&rand::random::<[u8; 32]>())).unwrap();
        let builder = with_clocks(Cluster::builder(name).shares(1, 1).fixed_ports(), &clocks)
            .unsealer(1..=nodes, &format!("name = 'file'\nkey_file = {key_file:?}"));
        let cluster = builder.serving().await.unwrap();
        let tenant = cluster.tenant().await.unwrap();
        fs::write(cluster.folder().join("material"), rand::random::<[u8; 32]>()).unwrap();
        fs::write(cluster.folder().join("share"), &cluster.init_secrets().shares[0]).unwrap();
        let shell = CliRunner::new(&cluster, &tenant.administrator);
        for line in [
            "cluster ca adopt pki",
            "key create --alias imported --origin external",
            "key import alias/imported material --duration 5d",
            "key create --alias doomed",
            "key schedule-deletion alias/doomed --duration 7d",
        ] {
            shell.expect_output(line, 0, "");
        }
        let user = cluster.node(1).caller().with_token(&tenant.user);
        let ciphertext = user.encrypt("alias/imported", b"secret", &[]).await.unwrap();
        let mut site =
            Self { cluster, tenant, clocks, lasting_token: String::new(), ciphertext, folder };
        site.lasting_token = site.token(site.cluster.node(1), 5 * DAY).await.unwrap().token;
        site
    }

    fn shell(&self) -> CliRunner<'_> {
        CliRunner::new(&self.cluster, &self.tenant.administrator)
    }

    fn set_clocks(&self, count: usize, seconds: i64) {
        self.clocks[..count].iter().for_each(|clock| clock.set(seconds).unwrap());
    }

    async fn token(&self, node: &Node, seconds: i64) -> Result<CreateTokenResponse, Status> {
        let request = CreateTokenRequest {
            principal_name: "guest".to_owned(),
            role: Role::User.into(),
            ttl_seconds: seconds.unsigned_abs(),
            ..Default::default()
        };
        Ok(self.cluster.administrator(node).access().create_token(request).await?.into_inner())
    }

    async fn use_key(&self, node: &Node, token: &str) -> Result<(), Status> {
        let caller = node.caller().with_token(token).with_deadline(Duration::from_secs(2));
        caller.data_key(&self.tenant.key_id, &[]).await.map(drop)
    }

    async fn assert_works_nowhere(&self, token: &str, case: &str) {
        for node in self.cluster.nodes() {
            assert!(self.use_key(node, token).await.is_err(), "{case}: node {}", node.id);
        }
    }

    /// Stops all nodes, and starts them with the first `count` clocks off by `seconds`.
    async fn restart_with_clocks(&self, count: usize, seconds: i64) {
        self.cluster.kill_all().unwrap();
        self.set_clocks(count, seconds);
        try_join_all(self.cluster.nodes().iter().map(|node| node.start())).await.unwrap();
    }

    /// Enters the share like a holder whose own clock says nothing to the node.
    async fn unseal_without_confirming(&self, nodes: &[Arc<Node>]) {
        for node in nodes {
            // A node refuses until it has learned again that it belongs to a cluster.
            let share = &self.cluster.init_secrets().shares[0];
            let entered = || async { Ok(node.submit_share(share).await?) };
            wait::until("the share is taken", RECOVERY, entered).await.unwrap();
        }
    }

    /// Checks that `node` serves, that nothing is lost, and that new expiries are true.
    async fn require_unharmed(&self, node: &Node) -> anyhow::Result<()> {
        if node.status().await?.seal.state == "sealed" {
            node.submit_share(&self.cluster.init_secrets().shares[0]).await?;
        }
        let (code, page) = node.fetch("/readyz").await?;
        ensure!(code == 200, "{page}");
        self.use_key(node, &self.lasting_token).await?;
        let user = node.caller().with_token(&self.tenant.user);
        ensure!(user.decrypt(&self.ciphertext, &[]).await? == b"secret");
        let doomed = self.cluster.administrator(node).key_state("alias/doomed").await?;
        ensure!(doomed == KeyState::PendingDeletion, "{doomed:?}");
        let expires_ms = self.token(node, HOUR).await?.metadata.unwrap().expires_ms.cast_signed();
        let error_ms = expires_ms - true_time_ms() - HOUR * 1000;
        ensure!(error_ms.abs() < 30_000, "the expiry is off by {error_ms} ms");
        let lead_ms = node.status().await?.cluster_time_ms.cast_signed() - true_time_ms();
        ensure!(lead_ms < (HOUR + 60) * 1000, "new events are dated {lead_ms} ms ahead");
        Ok(())
    }

    /// Sets the first `count` clocks wrong in every way, and corrects them each time.
    async fn survives_wrong_clocks(self, count: usize, across_a_start: bool) {
        // An hour ahead is believed and leaves a lead, so it comes last.
        for seconds in [YEAR, -YEAR, -HOUR, HOUR] {
            let case = format!("{count} clocks off by {seconds} s");
            let first = self.cluster.node(1);
            let expiring = self.token(first, 6).await.unwrap().token;
            if across_a_start {
                // Nothing tells a cluster with wrong clocks for how long it was off.
                let has_expired = || async {
                    let refused = self.use_key(first, &expiring).await.err();
                    ensure!(refused.is_some_and(|status| status.reason() == "UNAUTHENTICATED"));
                    Ok(())
                };
                wait::until("the token expires", RECOVERY, has_expired).await.unwrap();
                self.restart_with_clocks(count, seconds).await;
                // A year in the past, no caller's certificate is valid yet.
                let unreachable = if seconds == -YEAR { count } else { 0 };
                self.unseal_without_confirming(&self.cluster.nodes()[unreachable..]).await;
            } else {
                self.set_clocks(count, seconds);
            }
            // The test is that nothing happens meanwhile, so there is no state to wait for.
            tokio::time::sleep(WRONG_FOR).await;
            self.assert_works_nowhere(&expiring, &case).await;

            self.set_clocks(count, 0);
            let unharmed = || async {
                for node in self.cluster.nodes() {
                    self.require_unharmed(node).await?;
                }
                Ok(())
            };
            wait::until(&case, RECOVERY, unharmed).await.unwrap();
            self.assert_works_nowhere(&expiring, &case).await;
        }
        // New connections between all members prove their certificates.
        self.restart_with_clocks(count, 0).await;
        self.cluster.unseal_all().await.unwrap();
        self.cluster.finish().await.unwrap();
    }

    /// Checks a cluster whose clocks have truly leapt past all expiries, and accepts the leap.
    async fn holds_until_accepted(&self) {
        for node in self.cluster.nodes() {
            node.wait_seal("unsealed").await.unwrap();
            node.wait_warning("clock_leap", true).await.unwrap();
        }
        let node = self.cluster.node(1);
        let user = node.caller().with_token(&self.tenant.user);
        let serves = || async { Ok(self.use_key(node, &self.tenant.user).await?) };
        wait::until("keys can be used", RECOVERY, serves).await.unwrap();
        self.assert_works_nowhere(&self.lasting_token, "pending").await;
        assert!(user.decrypt(&self.ciphertext, &[]).await.is_err(), "the material has expired");
        let administrator = self.cluster.administrator(node);
        assert_eq!(administrator.key_state("alias/imported").await.unwrap(), KeyState::Enabled);
        self.shell().expect_output("key disable alias/imported", 0, "");
        self.shell().expect_output("token revoke --user guest", 0, "");

        let refused = self.token(node, HOUR).await.unwrap_err();
        assert_eq!(refused.reason(), "CLOCK_LEAP");
        let advice = refused.message().split('`').nth(1).unwrap();
        let advice = advice.strip_prefix("strongroom ").unwrap();
        self.shell().expect_output("cluster accept-time 2001-01-01", 1, advice);
        CliRunner::new(&self.cluster, &self.tenant.user).expect_output(advice, 1, "ACCESS_DENIED");
        self.shell().expect_output(advice, 0, "follows");
        self.shell().as_operator().expect_output(advice, 0, "already");
        self.follows_its_clocks().await;
    }

    /// Checks that periods start by the clocks, and that what has expired is erased.
    async fn follows_its_clocks(&self) {
        for node in self.cluster.nodes() {
            let expires_ms = self.token(node, HOUR).await.unwrap().metadata.unwrap().expires_ms;
            let lifetime_ms = expires_ms - node.status().await.unwrap().clock_ms;
            assert!(lifetime_ms.abs_diff(3_600_000) < 30_000, "{lifetime_ms}");
            node.wait_warning("clock_leap", false).await.unwrap();
        }
        self.assert_works_nowhere(&self.lasting_token, "accepted").await;
        let administrator = self.cluster.administrator(self.cluster.node(1));
        let is_erased = || async {
            ensure!(administrator.key_state("alias/imported").await? == KeyState::PendingImport);
            Ok(())
        };
        wait::until("the expired material is erased", RECOVERY, is_erased).await.unwrap();
    }

    fn add_unsealer(&self) {
        let shell = self.shell().as_operator();
        let said = shell.expect_output("unsealer add file", 0, "");
        let mut advice = said.lines().filter_map(|line| line.strip_prefix("  strongroom "));
        let command = advice.find_map(|line| line.strip_suffix(" --confirm")).unwrap();
        shell.expect_output(&format!("{command} --share-file share"), 0, "It is done");
    }
}

/// Declares a test for each row: the nodes, how many clocks are wrong, and whether across a start.
macro_rules! wrong_clocks {
    ($($name:ident: $nodes:literal, $wrong:literal, $across_a_start:literal;)*) => {$(
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            let site = ClockedSite::new("wrong-clocks", $nodes).await;
            site.survives_wrong_clocks($wrong, $across_a_start).await;
        }
    )*};
}

wrong_clocks! {
    one_wrong_clock_of_three_harms_nothing: 3, 1, false;
    one_wrong_clock_of_three_harms_nothing_across_a_start: 3, 1, true;
    a_majority_of_wrong_clocks_harms_nothing: 3, 2, false;
    a_majority_of_wrong_clocks_harms_nothing_across_a_start: 3, 2, true;
    the_wrong_clock_of_a_single_node_harms_nothing: 1, 1, false;
    the_wrong_clock_of_a_single_node_harms_nothing_across_a_start: 1, 1, true;
}

#[tokio::test(flavor = "multi_thread")]
async fn suspended_machines_accept_no_expired_token_even_in_their_first_moment() {
    let site = ClockedSite::new("suspended", 3).await;
    site.cluster.nodes().iter().for_each(|node| node.pause().unwrap());
    site.set_clocks(3, 10 * DAY);
    site.cluster.nodes().iter().for_each(|node| node.resume().unwrap());
    site.assert_works_nowhere(&site.lasting_token, "just resumed").await;
    site.holds_until_accepted().await;
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn auto_unseal_believes_a_week_at_once() {
    let site = ClockedSite::new("a-week-off", 3).await;
    site.add_unsealer();
    site.restart_with_clocks(3, 7 * DAY).await;
    for node in site.cluster.nodes() {
        node.wait_seal("unsealed").await.unwrap();
        site.assert_works_nowhere(&site.lasting_token, "just unsealed").await;
    }
    site.follows_its_clocks().await;
    site.cluster.finish().await.unwrap();
}

/// Members refuse entries that are far ahead of their own clocks, but not of a time that they believed.
#[tokio::test(flavor = "multi_thread")]
async fn a_believed_leap_of_weeks_does_not_stop_the_cluster_once_it_is_corrected() {
    let site = ClockedSite::new("weeks-ahead", 3).await;
    site.restart_with_clocks(3, 20 * DAY).await;
    site.unseal_without_confirming(site.cluster.nodes()).await;
    for seconds in [20 * DAY, 0] {
        site.set_clocks(3, seconds);
        for node in site.cluster.nodes() {
            let serves = || async { Ok(site.use_key(node, &site.tenant.user).await?) };
            wait::until("every node serves", RECOVERY, serves).await.unwrap();
        }
    }
    site.restart_with_clocks(3, 0).await;
    site.cluster.unseal_all().await.unwrap();
    site.assert_works_nowhere(&site.lasting_token, "corrected").await;
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn auto_unseal_after_two_months_waits_for_a_person() {
    let site = ClockedSite::new("two-months-off", 3).await;
    site.add_unsealer();
    site.restart_with_clocks(3, 60 * DAY).await;
    site.holds_until_accepted().await;
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_share_from_another_machine_whose_clock_agrees_accepts_a_leap() {
    let site = ClockedSite::new("other-machine", 3).await;
    site.restart_with_clocks(3, 60 * DAY).await;
    site.cluster.unseal_all().await.unwrap();
    site.follows_its_clocks().await;
    site.cluster.finish().await.unwrap();
}

/// The command line runs on the node's machine here, so its clock confirms nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_is_a_year_old_revives_no_token() {
    let ClockedSite { cluster: old, tenant, clocks, lasting_token, ciphertext, folder } =
        ClockedSite::new("old-backup", 1).await;
    let saved = backup(&old.administrator(old.node(1))).await.unwrap();
    old.kill_all().unwrap();
    clocks[0].set(YEAR).unwrap();
    let builder = with_clocks(Cluster::builder("a-year-later").succeeding(&old), &clocks);
    let cluster = builder.start().await.unwrap();
    restore(&cluster.node(1).caller_as(TestIdentity::Operator).unwrap(), &saved, false)
        .await
        .unwrap();
    cluster.remember_init_secrets(old.init_secrets());
    fs::copy(old.folder().join("share"), cluster.folder().join("share")).unwrap();
    old.discard();

    let site = ClockedSite { cluster, tenant, clocks, lasting_token, ciphertext, folder };
    let shell = site.shell().with_env(site.clocks[0].environment());
    shell.expect_output("unseal --share-file share", 0, "");
    site.holds_until_accepted().await;
    site.cluster.finish().await.unwrap();
    site.folder.close().unwrap();
}

/// The certificate comes from a machine whose clock is a month ahead.
#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_that_is_not_valid_yet_is_reported_and_renewed() {
    let site = ClockedSite::new("early-certificate", 1).await;
    let node = site.cluster.node(1);
    site.add_unsealer();
    let later = SkewedClock::create(site.folder.path().join("later")).unwrap().unwrap();
    later.set(30 * DAY).unwrap();
    let shell = site.shell().with_env(later.environment());
    shell.expect_output("tls node --renew --dir pki --id 1", 0, "");
    // A running node refuses such a file, but one that starts has no other.
    site.restart_with_clocks(1, 0).await;
    let is_reported = || async {
        let (page, status) = (node.fetch("/readyz").await?.1, node.fetch("/status").await?.1);
        ensure!(page.contains("not valid yet") && status.contains("certificate_early"), "{page}");
        Ok(())
    };
    wait::until("the node is not ready", RECOVERY, is_reported).await.unwrap();
    node.wait_warning("certificate_early", false).await.unwrap();
    wait::until("it serves", RECOVERY, || site.require_unharmed(node)).await.unwrap();
    site.cluster.finish().await.unwrap();
}
