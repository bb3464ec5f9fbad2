//! `setup` replaces no CA, root key or file unasked, and its success is a claim about the cluster.

use std::{env, fs, process::Command};

use age::{pq::Identity, secrecy::ExposeSecret as _};
use strongroom_testkit::{server_binary, skip};

/// `setup` uses fixed ports, so the script gets its own network. Its node ends with it.
const NAMESPACES: [&str; 5] = ["--map-root-user", "--net", "--pid", "--kill-child", "--mount-proc"];

#[test]
fn setup_takes_its_progress_from_the_cluster() {
    let trial = Command::new("unshare").args(NAMESPACES).arg("true").status();
    if !trial.is_ok_and(|status| status.success()) {
        return skip("this machine permits no namespaces");
    }
    let folder = tempfile::tempdir().unwrap();
    for holder in ["ann", "bob", "cat"] {
        let (identity, file) = (Identity::generate(), folder.path().join(holder));
        fs::write(file.with_extension("key"), identity.to_string().expose_secret()).unwrap();
        fs::write(file.with_extension("pub"), identity.to_public().to_string()).unwrap();
    }
    let program = server_binary().unwrap();
    let programs = program.parent().unwrap().display();
    let mut script = Command::new("unshare");
    script.args(NAMESPACES).args(["bash", "-c", include_str!("setup.sh")]);
    script.env_clear().env("PATH", format!("{programs}:/usr/sbin:{}", env::var("PATH").unwrap()));
    let done = script.env("HOME", folder.path()).current_dir(folder.path()).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
}
