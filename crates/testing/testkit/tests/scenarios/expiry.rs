//! What ends with time ends when it should, and not before. A node inside this process shows it, with
//! a clock that the tests set.

use std::time::Duration;

use strongroom_admin_workflows::Calls as _;
use strongroom_operations::Reason;
use strongroom_testkit::{Caller, StatusExt as _, wait};
use strongroom_wire::v1::{
    CreateKeyRequest, CreateTokenRequest, DescribeKeyRequest, EnableKeyRotationRequest,
    ListKeyRotationsRequest, NodeStatusRequest, Role, ScheduleKeyDeletionRequest,
};

use crate::in_process::TestClock;

const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;
const PATIENCE: Duration = Duration::from_mins(2);

type Site = crate::site::Site<TestClock>;

impl Site {
    async fn new(name: &str) -> Self {
        let clock = TestClock::default();
        let cluster = clock.cluster(name).certificate_days(3650).serving().await.unwrap();
        Self { cluster, props: clock }
    }

    /// Puts the clock this many seconds ahead, and waits until cluster time has followed.
    async fn skip_to(&self, seconds: u64) {
        self.set_ahead(seconds);
        let clock_ms = self.call(NodeStatusRequest {}).await.unwrap().clock_ms;
        let has_followed = || async {
            self.call(CreateKeyRequest::default()).await.unwrap();
            let status = self.call(NodeStatusRequest {}).await.unwrap();
            anyhow::ensure!(status.cluster_time_ms >= clock_ms, "{}", status.cluster_time_ms);
            Ok(())
        };
        wait::until("cluster time follows the clock", PATIENCE, has_followed).await.unwrap();
    }

    async fn key_id(&self) -> String {
        self.cluster.tenant().await.unwrap().key_id
    }

    async fn user_for(&self, ttl_seconds: u64) -> Caller {
        let (principal_name, role) = ("application".to_owned(), Role::User.into());
        let request = CreateTokenRequest { principal_name, role, ttl_seconds, reuse_name: false };
        self.caller(&self.call(request).await.unwrap().token)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_works_until_it_expires() {
    let site = Site::new("token-expiry").await;
    let key_id = site.key_id().await;
    let (short, long) = (site.user_for(HOUR).await, site.user_for(DAY).await);
    short.data_key(&key_id, &[]).await.unwrap();

    site.skip_to(2 * HOUR).await;
    assert_eq!(short.data_key(&key_id, &[]).await.unwrap_err().reason(), "UNAUTHENTICATED");
    long.data_key(&key_id, &[]).await.unwrap();
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_rotated_when_its_period_has_passed() {
    let site = Site::new("rotation-period").await;
    let key_id = site.key_id().await;
    let request = EnableKeyRotationRequest { key_id: key_id.clone(), rotation_period_in_days: 90 };
    site.call(request).await.unwrap();
    let versions = async || {
        let request = ListKeyRotationsRequest { key_id: key_id.clone(), ..<_>::default() };
        site.call(request).await.unwrap().rotations.len()
    };
    let before = versions().await;

    site.skip_to(89 * DAY).await;
    assert_eq!(versions().await, before);
    site.skip_to(91 * DAY).await;
    let is_rotated = || async {
        anyhow::ensure!(versions().await == before + 1);
        Ok(())
    };
    wait::until("the key is rotated", PATIENCE, is_rotated).await.unwrap();
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_deleted_no_sooner_than_a_day_after_the_announcement() {
    let site = Site::new("deletion-period").await;
    let key_id = site.key_id().await;
    let request = ScheduleKeyDeletionRequest {
        key_id: key_id.clone(),
        pending_window_in_days: 7,
        ..<_>::default()
    };
    site.call(request).await.unwrap();
    let describe = async || site.call(DescribeKeyRequest { key_id: key_id.clone() }).await;
    let first_date = describe().await.unwrap().key_metadata.unwrap().deletion_date_ms;

    // The clock jumps past the date, so the announcement must put it off.
    site.skip_to(30 * DAY).await;
    let is_put_off = || async {
        let key = describe().await.unwrap().key_metadata.unwrap();
        anyhow::ensure!(key.deletion_date_ms > first_date);
        Ok(key.deletion_date_ms)
    };
    let new_date = wait::until("the deletion is announced", PATIENCE, is_put_off).await.unwrap();
    let seconds_to_new_date = 7 * DAY + (new_date - first_date) / 1000;
    assert!(seconds_to_new_date >= 31 * DAY, "{seconds_to_new_date}");

    // A deletion that is overdue by an hour would be announced again.
    site.skip_to(seconds_to_new_date + 60).await;
    let is_deleted = || async {
        anyhow::ensure!(describe().await.is_err_and(|error| error.reason == Reason::KeyNotFound));
        Ok(())
    };
    wait::until("the key is deleted", PATIENCE, is_deleted).await.unwrap();
    site.finish().await;
}
