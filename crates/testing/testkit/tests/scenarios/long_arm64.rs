//! The programs for arm64 work under emulation, with each size of pages and with old and new processors.
//!
//! qemu ignores most advice on memory, and keeps the host's order of memory accesses. So these tests prove
//! neither the protection of secrets, nor that threads cooperate correctly on a real processor.

mod checksums;
mod emulator;

use std::fs;

use emulator::{Emulator, Processor, Trace};
use strongroom_testkit::{Cluster, fixture::CliRunner};

/// The locked memory that `docs/operations/maintenance.md` asks for.
const LOCKED_KIB_MAX: u64 = 8 * 1024;

#[tokio::test(flavor = "multi_thread")]
async fn a_ceremony_data_keys_and_a_restart_work_with_pages_of_16_kib() {
    ceremony_data_keys_and_restart(16).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ceremony_data_keys_and_a_restart_work_with_pages_of_64_kib() {
    ceremony_data_keys_and_restart(64).await;
}

/// The other two nodes are native. They keep the quorum in time, and must get the same hash of the state.
#[tokio::test(flavor = "multi_thread")]
async fn the_newest_fixture_opens_whole() {
    let Some(emulator) = Emulator::new(Processor::CortexA53, 64, Trace::Nothing) else { return };
    // The emulated node leaves elections to them.
    let builder = emulator.cluster().set_on(1, "raft", "election_min_ms", 30_000).set_on(
        1,
        "raft",
        "election_max_ms",
        40_000,
    );
    crate::releases::open_newest(builder).await;
}

async fn ceremony_data_keys_and_restart(page_kib: u64) {
    let Some(emulator) = Emulator::new(Processor::CortexA53, page_kib, Trace::SystemCalls) else {
        return;
    };
    let cluster = emulator.cluster().nodes(1).start().await.unwrap();
    let read = |name: &str| fs::read(cluster.folder().join(name)).unwrap();
    let operator =
        CliRunner::new(&cluster, "").as_operator().with_env([("STRONGROOM_TOKEN_FILE", "")]);
    emulator.ctl(&operator, "init --shares 3 --threshold 2 --share-dir out");
    emulator.ctl(&operator, "unseal --share-file out/share-1.txt --share-file out/share-2.txt");

    let token = String::from_utf8(read("out/administrator-token.txt")).unwrap();
    let administrator = CliRunner::new(&cluster, token.trim());
    emulator.ctl(&administrator, "key create --alias first");
    emulator.ctl(&administrator, "token create --user app --role user --token-out app");
    let token = String::from_utf8(read("app")).unwrap();
    let user = CliRunner::new(&cluster, token.trim());
    emulator.ctl(&user, "data-key --key-id first --plaintext-out plain --ciphertext-out wrapped");

    cluster.node(1).restart().await.unwrap();
    cluster.node(1).wait_seal("sealed").await.unwrap();
    emulator.ctl(&operator, "unseal --share-file out/share-2.txt --share-file out/share-3.txt");
    emulator.ctl(&user, "decrypt --in wrapped --out again");
    assert_eq!((read("again").len(), read("again")), (32, read("plain")));

    // A row of more than 8 KiB gets pages of its own.
    emulator.ctl(&administrator, &format!("key create --description {}", "a".repeat(8192)));

    let doctor = administrator.command(&["doctor", "--output=json"]).unwrap().output().unwrap();
    let seen = format!("in pages of {page_kib} KiB");
    assert!(
        String::from_utf8_lossy(&doctor.stdout).contains(&seen),
        "the node saw another size, as it does with qemu 9 or later: {doctor:?}"
    );
    all_secrets_are_locked(&cluster).await;
    cluster.finish().await.unwrap();

    let (page, ranges) = (page_kib * 1024, emulator.locked_ranges());
    assert!(ranges.iter().all(|(start, len)| start % page == 0 && len % page == 0), "{ranges:x?}");
    assert!(ranges.iter().any(|(_, len)| *len == page), "{ranges:x?}");
}

async fn all_secrets_are_locked(cluster: &Cluster) {
    let node = cluster.node(1);
    assert_eq!(node.metrics().await.unwrap().value("strongroom_secret_memory_locked"), Some(1.0));
    let status = fs::read_to_string(format!("/proc/{}/status", node.pid().unwrap())).unwrap();
    let locked = status.lines().find_map(|line| line.strip_prefix("VmLck:")?.strip_suffix("kB"));
    let locked_kib: u64 = locked.unwrap().trim().parse().unwrap();
    println!("{locked_kib} KiB are locked");
    assert!((1..=LOCKED_KIB_MAX).contains(&locked_kib));
}
