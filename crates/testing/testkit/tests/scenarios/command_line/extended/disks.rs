//! Places for secrets: a USB stick without hard links, a full one, pipes and devices.

use std::{
    fs,
    os::unix::fs::{FileTypeExt as _, symlink},
    path::PathBuf,
    thread,
};

use rustix::fs::{CWD, Mode, mkfifoat};
use strongroom_testkit::{FaultyVolume, acquire_cluster_slot, skip};

use super::{call::field, make_certificates, saved::saved_again, site::Workspace, start};

const TOKEN: &str = "stick/administrator-token.txt";

/// A USB stick in the site's folder; `None` if this process may not mount. Must be dropped before
/// the site.
fn stick(site: &Workspace) -> Option<FaultyVolume> {
    match FaultyVolume::mount(&site.path("stick"), &site.path("behind")) {
        Ok(volume) => {
            volume.refuse_links();
            fs::write(site.path("stick/a"), "").unwrap();
            fs::hard_link(site.path("stick/a"), site.path("stick/b")).unwrap_err();
            fs::remove_file(site.path("stick/a")).unwrap();
            Some(volume)
        }
        Err(error) => {
            skip(error);
            None
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_reach_a_stick_without_hard_links_and_no_cluster_is_formed_for_a_full_one() {
    let _turn = acquire_cluster_slot().await;
    let site = Workspace::new("stick");
    let Some(stick) = stick(&site) else { return };
    make_certificates(&site).await;
    start(&site).await;

    let init = ["--profile", "operator", "init", "--shares", "2", "--threshold", "2"];
    let init = [&init[..], &["--share-dir", "stick"]].concat();
    stick.set_full(true);
    site.call(&init).refused("can't write stick/share-1.txt").await;
    site.wait_states(2, ["uninitialised"; 3]).await;
    stick.set_full(false);
    site.call(&init).prints().await;
    let mut files: Vec<_> = fs::read_dir(site.path("stick")).unwrap().collect();
    assert_eq!(files.len(), 4, "{files:?}");
    files.clear();
    let again = site.call(&[&init[..], &["--force"]].concat()).with_full_output();
    let run = again.succeeds().await;
    assert!(run.stderr.contains("its shares are in stick"), "{}", run.stderr);

    let shares = ["--share-file", "stick/share-1.txt", "--share-file", "stick/share-2.txt"];
    site.call(&[&["unseal"], &shares[..]].concat()).succeeds().await;
    site.wait_states(0, ["unsealed"; 3]).await;
    let token = ["token", "create", "--user", "ann", "--role", "user"];
    let token = [&token[..], &["--token-out", "stick/ann.token"]].concat();
    site.call(&token).with_token(TOKEN).succeeds().await;
    site.call(&token).with_token(TOKEN).refused("stick/ann.token exists already").await;
    site.call(&["whoami"]).with_token("stick/ann.token").succeeds().await;

    let certificates = ["tls", "init", "--dir", "stick/pki", "--nodes", "1", "--write-config"];
    site.call(&certificates).succeeds().await;
    streams(&site).await;
    let shares = ["stick/share-1.txt", "stick/share-2.txt"];
    saved_again(&site, "stick/ann.token", &shares).await;
}

/// Pipes and devices are written to, and are never replaced, not even with force.
async fn streams(site: &Workspace) {
    let made = site.call(&["key", "create"]).with_token(TOKEN).prints().await;
    let key = field(&made["key_metadata"], "key_id").to_owned();
    let [pipe, null] = ["pipe", "null"].map(|name| site.path(name));
    mkfifoat(CWD, &pipe, Mode::RUSR | Mode::WUSR).unwrap();
    // A link, so that a fault harms no device of this machine.
    symlink("/dev/null", &null).unwrap();
    for force in [&[][..], &["--force"]] {
        let data_key = ["data-key", "--key-id", &key, "--plaintext-out", "pipe"];
        let data_key = [&data_key[..], &["--ciphertext-out", "null"], force].concat();
        let reader = thread::spawn({
            let pipe: PathBuf = pipe.clone();
            move || fs::read(pipe).unwrap()
        });
        site.call(&data_key).with_token("stick/ann.token").succeeds().await;
        assert_eq!(reader.join().unwrap().len(), 32);
        assert!(pipe.symlink_metadata().unwrap().file_type().is_fifo());
        assert!(null.metadata().unwrap().file_type().is_char_device());
    }
    let random = ["random", "--out", "/dev/stdout", "--force"];
    let run = site.call(&random).with_token("stick/ann.token").succeeds().await;
    assert_eq!(run.stdout.len(), 32);
}
