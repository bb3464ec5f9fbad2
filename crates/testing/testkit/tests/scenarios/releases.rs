//! The current program opens everything that earlier releases stored, and gives the same answers as
//! they did.

mod interrupted;
mod resting;
mod rows;
mod site;

use std::path::{Path, PathBuf};

use interrupted::migrate_with_faults;
use site::OpenedFixture;
use strongroom_testkit::{
    SkewedClock,
    fixture::{As, Fixture, deleted_keys, migrated, objects},
    skip,
};

const DAY_SECONDS: i64 = 86_400;
/// By then imported material has expired, keys were due for rotation and deletion, and a
/// certificate from today has long expired.
const LATER_DAYS: u32 = 12 * 365;

/// The first release, whose fixture the default suite opens beside the newest one.
const FIRST: &str = "0.1.0";
/// The extended suite opens the fixture of this release.
const RELEASE_0_8: &str = "0.8.0";

/// A module of three tests that share the fixtures, so that the runner can open them side by side.
macro_rules! for_fixtures {
    ($name:ident, $is_wanted:expr, $check:ident) => {
        mod $name {
            use super::*;

            for_fixtures!(@part first_third, 0, $is_wanted, $check);
            for_fixtures!(@part second_third, 1, $is_wanted, $check);
            for_fixtures!(@part last_third, 2, $is_wanted, $check);
        }
    };
    (@part $test:ident, $part:literal, $is_wanted:expr, $check:ident) => {
        #[tokio::test(flavor = "multi_thread")]
        async fn $test() {
            for folder in third_of_fixtures($part, $is_wanted) {
                println!("{}", folder.display());
                $check(&folder).await;
            }
        }
    };
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_first_release_stored_opens_whole_and_goes_on() {
    open_and_go_on(&Fixture::folder(FIRST).unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_latest_release_stored_opens_whole_and_goes_on() {
    open_and_go_on(&Fixture::folders().unwrap().pop().unwrap()).await;
}

fn third_of_fixtures(part: usize, is_wanted: fn(&Path) -> bool) -> Vec<PathBuf> {
    let wanted = Fixture::folders().unwrap().into_iter().filter(|folder| is_wanted(folder));
    let third: Vec<_> = wanted.skip(part).step_by(3).collect();
    assert!(!third.is_empty(), "there are fewer than three fixtures");
    third
}

/// Whether the default or the extended suite opens this fixture.
fn is_in_a_suite(folder: &Path) -> bool {
    let newest = Fixture::folders().unwrap().pop().unwrap();
    folder == newest || [FIRST, RELEASE_0_8].iter().any(|name| folder.ends_with(name))
}

async fn open_and_go_on(folder: &Path) {
    let site = OpenedFixture::open(folder, None).await;
    site.answers_as_it_did().await;
    site.wakes_what_rests().await;
    site.goes_on().await;
    objects::verify(&site.cluster, folder).await.unwrap();
    site.finish().await;
}

/// Opens the newest fixture with the nodes of `builder`, and compares all answers of node 1.
pub(crate) async fn open_newest(builder: strongroom_testkit::ClusterBuilder) {
    let folder = Fixture::folders().unwrap().pop().unwrap();
    let site = OpenedFixture::open_with(builder, &folder, None).await.through_first_node();
    site.answers_as_it_did().await;
    objects::verify(&site.cluster, &folder).await.unwrap();
    site.finish().await;
}

async fn archive_and_prune(folder: &Path) {
    let place = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let site = OpenedFixture::open(folder, None).await;
    site.prunes(place.path()).await;
    site.answers_as_it_did().await;
    site.finish().await;
}

async fn restore(folder: &Path) {
    let site = OpenedFixture::restore(folder).await;
    site.answers_as_it_did().await;
    site.goes_on().await;
    objects::verify(&site.cluster, folder).await.unwrap();
    site.finish().await;
}

async fn open_years_later(folder: &Path) {
    let clocks = tempfile::tempdir().unwrap();
    let Some(clock) = SkewedClock::create(clocks.path().join("clock")).unwrap() else {
        return skip("libfaketime is not installed");
    };
    clock.set(i64::from(LATER_DAYS) * DAY_SECONDS).unwrap();
    let site = OpenedFixture::open(folder, Some((&clock, LATER_DAYS))).await;
    site.answers_as_it_did().await;
    site.wakes_what_rests().await;
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_unsealer_of_every_release_unseals() {
    let mut opened = false;
    for folder in Fixture::folders().unwrap() {
        opened |= strongroom_testkit::fixture::unattended::verify(&folder).await.unwrap();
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

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn what_release_0_8_stored_opens_whole_and_goes_on() {
        open_and_go_on(&Fixture::folder(RELEASE_0_8).unwrap()).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_first_release_is_migrated_with_a_dead_member_and_killed_leaders() {
        migrate_with_faults(&Fixture::folder(FIRST).unwrap()).await;
    }

    /// That the space then returns is tested with a small disk, in `audit_log::retention`.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_release_below_its_disk_reserve_is_upgraded_archived_and_pruned() {
        let folder = Fixture::folder("0.8.0").unwrap();
        let place = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let clock = SkewedClock::create(place.path().join("clock")).unwrap();
        let Some(clock) = clock else { return skip("libfaketime is not installed") };
        clock.set(DAY_SECONDS).unwrap();
        let builder = strongroom_testkit::Cluster::builder("full-release").set(
            "limits",
            "disk_reserve_bytes",
            1_i64 << 50,
        );
        let site = OpenedFixture::open_with(builder, &folder, Some((&clock, 400))).await;
        let refused = site.caller(0, As::User).data_key("alias/any", &[]).await.unwrap_err();
        assert!(format!("{refused:?}").contains("reserve"), "{refused:?}");
        site.archives(place.path()).expect_output("audit retention set --max-age 1h", 0, "");
        site.wait_pruned(256).await;
        site.cluster.require_equal_hashes().await.unwrap();
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_copied_log_of_every_release_and_of_this_program_is_replayed() {
        use strongroom_testkit::fixture::{branches, copied_log};
        let own = tempfile::tempdir().unwrap();
        copied_log::write(own.path()).await.unwrap();
        assert!(copied_log::verify(own.path()).unwrap());
        branches::write(own.path()).await.unwrap();
        assert!(branches::verify(own.path()).unwrap());
        for folder in Fixture::folders().unwrap() {
            copied_log::verify(&folder).unwrap();
            branches::verify(&folder).unwrap();
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_recovery_and_a_rekey_that_a_release_began_go_on() {
        use strongroom_testkit::fixture::recovery;
        let own = tempfile::tempdir().unwrap();
        recovery::write(own.path()).await.unwrap();
        assert!(recovery::verify(own.path()).await.unwrap());
        for folder in Fixture::folders().unwrap() {
            recovery::verify(&folder).await.unwrap();
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_kmip_objects_and_the_ssh_ca_of_every_release_are_whole() {
        let own = tempfile::tempdir().unwrap();
        strongroom_testkit::fixture::kmip_and_ssh::write(own.path()).await.unwrap();
        assert!(strongroom_testkit::fixture::kmip_and_ssh::verify(own.path()).await.unwrap());
        let mut opened = false;
        for folder in Fixture::folders().unwrap() {
            opened |= strongroom_testkit::fixture::kmip_and_ssh::verify(&folder).await.unwrap();
        }
        assert!(opened);
    }
}

mod long_audit {
    use super::*;

    for_fixtures!(what_every_release_recorded_is_archived_and_pruned, |_| true, archive_and_prune);
}

mod long_backups {
    use super::*;

    for_fixtures!(
        what_every_release_backed_up_comes_back,
        |folder| Fixture::backup(folder).exists(),
        restore
    );
}

mod long_releases {
    use super::*;

    /// A release's fixture is never changed, so its program must work before it is written.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_fixture_of_this_program_opens_whole_and_goes_on() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path().join("trial");
        let program = strongroom_testkit::server_binary().unwrap();
        let mut write = std::process::Command::new(program.with_file_name("strongroom-fixture"));
        let written = write.arg(&folder).args(["--source", "a trial"]).output().unwrap();
        assert!(written.status.success(), "{written:?}");
        open_and_go_on(&folder).await;
        restore(&folder).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_deleted_keys_and_plans_of_every_release_and_of_this_program_are_whole() {
        let own = tempfile::tempdir().unwrap();
        deleted_keys::write(own.path()).await.unwrap();
        assert!(deleted_keys::verify(own.path()).await.unwrap());
        rows::assert_deletions_and_plans(own.path()).await;
        for folder in Fixture::folders().unwrap() {
            deleted_keys::verify(&folder).await.unwrap();
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_migrated_nodes_of_every_release_and_of_this_program_are_whole() {
        let own = tempfile::tempdir().unwrap();
        migrated::write(own.path()).await.unwrap();
        assert!(migrated::verify(own.path()).await.unwrap());
        rows::assert_migration(own.path()).await;
        for folder in Fixture::folders().unwrap() {
            migrated::verify(&folder).await.unwrap();
        }
    }

    for_fixtures!(
        what_the_other_releases_stored_opens_whole_and_goes_on,
        |folder| !is_in_a_suite(folder),
        open_and_go_on
    );
    for_fixtures!(
        every_release_is_migrated_with_a_dead_member_and_killed_leaders,
        |_| true,
        migrate_with_faults
    );
}

mod long_time {
    use super::*;

    for_fixtures!(what_every_release_stored_opens_years_later, |_| true, open_years_later);
}
