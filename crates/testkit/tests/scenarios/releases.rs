//! The current program opens everything that earlier releases stored, and gives the same answers as
//! they did.

mod formats;
mod resting;
mod site;

use site::Site;
use strongroom_testkit::{
    Clock,
    fixture::{As, Fixture, objects},
    skip,
};

const DAY_SECONDS: i64 = 86_400;
/// By then imported material has expired, keys were due for rotation and deletion, and a
/// certificate from today has long expired.
const LATER_DAYS: u32 = 12 * 365;

/// The quick tests open these, and the newest. Each takes a minute.
const MAIN: [&str; 2] = ["0.1.0", "0.8.0"];

#[tokio::test(flavor = "multi_thread")]
async fn what_the_main_releases_stored_opens_whole_and_goes_on() {
    open_and_go_on(true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_other_releases_stored_opens_whole_and_goes_on() {
    open_and_go_on(false).await;
}

async fn open_and_go_on(main_ones: bool) {
    let all = Fixture::folders().unwrap();
    let is_main = |it: &&std::path::PathBuf| {
        Some(*it) == all.last() || MAIN.iter().any(|name| it.ends_with(name))
    };
    for folder in all.iter().filter(|it| is_main(it) == main_ones) {
        println!("{}", folder.display());
        let site = Site::open(folder, None).await;
        site.answers_as_it_did().await;
        site.wakes_what_rests().await;
        site.goes_on().await;
        objects::open(&site.cluster, folder).await.unwrap();
        site.finish().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_every_release_recorded_is_archived_and_pruned() {
    for folder in Fixture::folders().unwrap() {
        println!("{}", folder.display());
        let place = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let site = Site::open(&folder, None).await;
        site.prunes(place.path()).await;
        site.answers_as_it_did().await;
        site.finish().await;
    }
}

/// That the space then returns is tested with a small disk, in `audit_log::retention`.
#[tokio::test(flavor = "multi_thread")]
async fn a_release_below_its_disk_reserve_is_upgraded_archived_and_pruned() {
    let folder = Fixture::folder("0.8.0").unwrap();
    let place = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let clock = Clock::create(place.path().join("clock")).unwrap();
    let Some(clock) = clock else { return skip("libfaketime is not installed") };
    clock.set(DAY_SECONDS).unwrap();
    let builder = strongroom_testkit::Cluster::builder("full-release").set(
        "limits",
        "disk_reserve_bytes",
        1_i64 << 50,
    );
    let site = Site::open_with(builder, &folder, Some((&clock, 400))).await;
    let refused = site.caller(0, As::User).data_key("alias/any", &[]).await.unwrap_err();
    assert!(format!("{refused:?}").contains("reserve"), "{refused:?}");
    site.archives(place.path()).await.says("audit retention set --max-age 1h", 0, "");
    site.wait_pruned(256).await;
    site.cluster.equal_hashes().await.unwrap();
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_unsealer_of_every_release_unseals() {
    let mut opened = false;
    for folder in Fixture::folders().unwrap() {
        opened |= strongroom_testkit::fixture::unattended::open(&folder).await.unwrap();
    }
    assert!(opened);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_kmip_objects_and_the_ssh_ca_of_every_release_are_whole() {
    let mut opened = false;
    for folder in Fixture::folders().unwrap() {
        opened |= strongroom_testkit::fixture::kmip_and_ssh::open(&folder).await.unwrap();
    }
    assert!(opened);
}

#[test]
fn the_audit_archive_of_every_release_verifies() {
    let archives = Fixture::folders().unwrap().into_iter().map(|it| Fixture::audit_archive(&it));
    let archives: Vec<_> = archives.filter(|archive| archive.exists()).collect();
    assert!(!archives.is_empty());
    for archive in archives {
        let place = tempfile::tempdir().unwrap();
        strongroom_testkit::fixture::unpack(&archive, place.path()).unwrap();
        let mut verify = std::process::Command::new(strongroom_testkit::server_binary().unwrap());
        verify.args(["audit", "verify", "--public-key"]).arg(place.path().join("audit.pub"));
        let said = verify.arg(place.path()).output().unwrap();
        assert!(said.status.success(), "{said:?}");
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
