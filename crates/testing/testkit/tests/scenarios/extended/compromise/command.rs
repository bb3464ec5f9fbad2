//! `backup replace-secrets` when it is killed, given bad input, or told to go back in time.

use std::{process::Stdio, time::Instant};

use strongroom_testkit::fixture::Fixture;

use super::*;

const OLD_SHARES: &str = "--share-file share-1.txt --share-file share-2.txt";
const NEW_SHARES: &str = "--share-file new-shares/share-1.txt --share-file new-shares/share-2.txt";

fn replace_secrets(flags: &str) -> String {
    format!(
        "exec strongroom backup replace-secrets $LOCATION {OLD_SHARES} --old-ca ca.pem --to new-backup \
         --share-dir new-shares --shares 3 --threshold 2 {flags}"
    )
}

impl Desk {
    /// A desk with the backup of release 0.11.0, its shares, and some CA.
    fn with_fixture() -> Self {
        let (desk, folder) = (Self::new(), Fixture::folder("0.11.0").unwrap());
        fs::copy(Fixture::backup(&folder), desk.path("places/old/backup.srb")).unwrap();
        for (share, number) in Fixture::read(&folder).unwrap().shares.iter().zip(1..) {
            fs::write(desk.path(&format!("share-{number}.txt")), share).unwrap();
        }
        desk.expect("strongroom tls init --dir pki; cp pki/ca.pem .", true, "");
        desk
    }

    #[track_caller]
    fn expect(&self, script: &str, succeeds: bool, text: &str) {
        let output = self.shell(script).output().unwrap();
        let is_right = output.status.success() == succeeds && printed(&output).contains(text);
        assert!(is_right, "{script}: {}", printed(&output));
    }
}

#[test]
fn a_killed_command_leaves_the_old_backup_and_either_no_result_or_a_whole_one() {
    const KILLS: u32 = 30;
    let desk = Desk::with_fixture();
    let old = fs::read(desk.path("places/old/backup.srb")).unwrap();
    let began = Instant::now();
    desk.expect(&replace_secrets(""), true, "keys with a new version");
    let whole_run = began.elapsed();

    // The first kills are spread over the run. The others come right after the first file appears.
    let mut interrupted = 0;
    for kill in 0..KILLS {
        desk.expect("rm -rf new-backup new-shares tmp/*", true, "");
        let mut command = desk.shell(&replace_secrets(""));
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        if kill < KILLS / 2 {
            std::thread::sleep(whole_run * kill / (KILLS / 2));
        } else {
            while !desk.path("new-shares/share-1.txt").exists()
                && child.try_wait().unwrap().is_none()
            {
                std::thread::yield_now();
            }
            std::thread::sleep(Duration::from_micros(300) * (kill - KILLS / 2));
        }
        child.kill().unwrap();
        interrupted += u32::from(!child.wait().unwrap().success());

        assert_eq!(files_in(&desk.path("places/old")), [desk.path("places/old/backup.srb")]);
        assert!(fs::read(desk.path("places/old/backup.srb")).unwrap() == old);
        for file in files_in(&desk.path("new-backup")) {
            let verified =
                desk.shell(&format!("strongroom backup verify {file:?}")).output().unwrap();
            if verified.status.success() {
                desk.expect(&format!("cp {file:?} tmp/found.srb; strongroom backup drill tmp/found.srb {NEW_SHARES}"), true, "Everything opens");
            } else {
                assert_ne!(file.extension(), Some("srb".as_ref()), "a part has a backup's name");
            }
        }
    }
    assert!(interrupted >= KILLS / 4, "only {interrupted} kills came in time");
}

#[test]
fn bad_input_is_refused_and_nothing_is_replaced() {
    let desk = Desk::with_fixture();
    let with = |from, to| replace_secrets("").replace(from, to);
    desk.expect(&with("--share-file share-2.txt", ""), false, "it needs 2");
    desk.expect(&with("--old-ca ca.pem", "--old-ca share-1.txt"), false, "--old-ca");
    desk.expect(&with("--to new-backup", "--to $LOCATION"), false, "is not empty");
    desk.expect(&with("--share-dir new-shares", "--share-dir ."), false, "share-1.txt exists");
    desk.expect(&with("--threshold 2", "--threshold 4"), false, "higher than");
    desk.expect(&with("--to new-backup", "--to new-shares"), false, "outside of --to");
    assert_eq!(
        files_in(&desk.path("new-shares")).len() + files_in(&desk.path("new-backup")).len(),
        0
    );

    // The result can be the input of another recovery.
    desk.expect(&replace_secrets(""), true, "");
    let again = format!(
        "strongroom backup replace-secrets new-backup {NEW_SHARES} --old-ca ca.pem --to third --share-dir third-shares"
    );
    desk.expect(&again, true, "third-shares/share-5.txt");
    desk.expect(
        &format!("strongroom backup drill new-backup {OLD_SHARES}"),
        false,
        "does not open",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_version_numbers_stay_unused_and_the_old_ca_and_an_early_destruction_are_refused() {
    let desk = Desk::new();
    let old = desk.builder("compromised-until").nodes(1).serving().await.unwrap();
    let root = old.init_secrets().administrator_token;
    desk.collect(&old);
    let created = desk.run(
        &old,
        &root,
        "strongroom key create --alias orders >&2; strongroom backup create $LOCATION --json",
    );
    let last_event =
        serde_json::from_str::<Value>(&created).unwrap()["audit_size"].as_u64().unwrap() - 1;
    desk.run(&old, &root, "strongroom key rotate orders; strongroom key rotate orders; strongroom backup create $LOCATION");
    let until = format!("--until {last_event}");
    desk.expect(&replace_secrets(&until), false, "version 3");
    desk.expect(&replace_secrets(&format!("{until} --yes")), true, "version 3");

    old.kill_all().unwrap();
    fs::remove_dir_all(old.node(1).data_dir()).unwrap();
    old.node(1).start().await.unwrap();
    let restore = "strongroom --profile operator backup restore new-backup";
    let refusal = printed(&desk.try_run(&old, "", restore));
    assert!(refusal.contains("was in use when the cluster was compromised"), "{refusal}");
    old.kill_all().unwrap();

    let new = desk.builder("recovered-until").nodes(1).succeeding(&old).start().await.unwrap();
    desk.run(&new, "", &format!("{restore}; strongroom unseal {NEW_SHARES}"));
    new.leader().await.unwrap();
    let begin =
        "strongroom --profile operator emergency-access begin --name ann --token-out ann.token";
    desk.grant_emergency_access(&new, &desk.try_run(&new, "", begin));
    let ann = desk.read("ann.token");
    let versions = desk.run(&new, &ann, "strongroom key rotations orders --json");
    let versions = serde_json::from_str::<Value>(&versions).unwrap()["rotations"].take();
    let current = versions.as_array().unwrap().last().unwrap();
    assert_eq!(current["key_version"], 4, "{versions}");

    let accept = "strongroom doctor accept recovery-old-copies --reason gone";
    let refusal = printed(&desk.try_run(&new, &ann, accept));
    assert!(refusal.contains("until each new share was entered"), "{refusal}");
    desk.run(
        &new,
        &ann,
        &format!("strongroom share verify --share-file new-shares/share-3.txt; {accept}"),
    );
    new.finish().await.unwrap();
    old.discard();
}
