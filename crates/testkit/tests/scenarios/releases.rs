//! The current program opens everything that earlier releases stored, and gives the same answers as
//! they did.

mod formats;
mod resting;
mod site;

use site::Site;
pub(crate) use site::ceremony;
use strongroom_testkit::{
    Clock,
    fixture::{Fixture, objects},
    skip,
};

const DAY_SECONDS: i64 = 86_400;
/// By then imported material has expired, keys were due for rotation and deletion, and a
/// certificate from today has long expired.
const LATER_DAYS: u32 = 12 * 365;

#[tokio::test(flavor = "multi_thread")]
async fn what_every_release_stored_opens_whole_and_goes_on() {
    for folder in Fixture::folders().unwrap() {
        println!("{}", folder.display());
        let site = Site::open(&folder, None).await;
        site.answers_as_it_did().await;
        site.wakes_what_rests().await;
        site.goes_on().await;
        objects::open(&site.cluster, &folder).await.unwrap();
        site.finish().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_every_release_backed_up_comes_back() {
    for folder in Fixture::folders().unwrap() {
        let backup = Fixture::backup(&folder);
        if !backup.exists() {
            continue;
        }
        println!("{}", backup.display());
        let site = Site::restore(&folder).await;
        site.answers_as_it_did().await;
        site.goes_on().await;
        objects::open(&site.cluster, &folder).await.unwrap();
        site.finish().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_every_release_stored_opens_years_later() {
    for folder in Fixture::folders().unwrap() {
        let clocks = tempfile::tempdir().unwrap();
        let Some(clock) = Clock::create(clocks.path().join("clock")).unwrap() else {
            skip("libfaketime is not installed");
            return;
        };
        clock.set(i64::from(LATER_DAYS) * DAY_SECONDS).unwrap();
        let site = Site::open(&folder, Some((&clock, LATER_DAYS))).await;
        site.answers_as_it_did().await;
        site.wakes_what_rests().await;
        site.finish().await;
    }
}
