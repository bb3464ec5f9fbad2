//! Faults of disks and of data directories.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, ensure};
use rand::{RngExt as _, rngs::StdRng};
use strongroom_jepsen::schedule::{Fault, FaultOutcome, Planned};
use strongroom_testkit::{
    InjectedSyncError, Node,
    faults::{copy_folder, file_kind, files_under, flip_bits, tear_end},
    wait,
};
use tokio::time::Instant;

use crate::{ceremony::ShareSubmission, stand::TestBench};

/// How many entries a node acknowledges after its directory was copied or damaged.
const NEWER: u64 = 20;
/// Time limit for that, while callers work.
const PROGRESS: Duration = Duration::from_mins(1);
/// A node with an older copy of its directory must end within this time.
const FOUND_OUT: Duration = Duration::from_secs(45);
/// Interval between two checks of it.
const LOOK: Duration = Duration::from_millis(250);
/// A process whose sync failed must end within this time.
const ENDS: Duration = Duration::from_secs(15);
/// Kinds of files that are damaged, one after the other.
const DAMAGED: [&str; 3] = ["log/log", "state/sst", "log/sst"];
/// Exit code of a node that could not start, and so did not take part.
const NOT_STARTED: i32 = 1;

/// Injects a fault into the disks of these nodes, if their disks can fail.
pub(super) fn inject_fault(
    stand: &TestBench,
    kind: Fault,
    nodes: &[Arc<Node>],
) -> anyhow::Result<FaultOutcome> {
    let disks: Option<Vec<_>> = nodes.iter().map(|node| stand.machines.disk(node.id)).collect();
    let Some(disks) = disks else { return Ok(FaultOutcome::Skipped) };
    match kind {
        Fault::DiskHang => disks.iter().for_each(|disk| disk.hang()),
        Fault::SlowDisk => {
            disks.iter().for_each(|disk| disk.delay_syncs(Duration::from_millis(500)))
        }
        Fault::DiskFull => disks.iter().for_each(|disk| disk.set_full(true)),
        _ => {
            stand.cluster.kill_all()?;
            let mut files = 0;
            for disk in disks {
                files += disk.lose_writes()?;
            }
            println!("  {files} files lost writes that were not synced");
        }
    }
    Ok(FaultOutcome::Installed)
}

/// Makes syncs fail on the disks of nodes, if these disks can fail, until a sync of each node has
/// failed. If the process exits, its unsynced writes are lost. A checker decides whether it should
/// have exited.
pub(super) async fn fail_syncs(
    stand: &TestBench,
    number: u64,
    nodes: &[Arc<Node>],
) -> anyhow::Result<FaultOutcome> {
    let disks: Option<Vec<_>> = nodes.iter().map(|node| stand.machines.disk(node.id)).collect();
    let Some(disks) = disks else { return Ok(FaultOutcome::Skipped) };
    let error =
        if number.is_multiple_of(2) { InjectedSyncError::Device } else { InjectedSyncError::Room };
    disks.iter().for_each(|disk| disk.fail_syncs(Some(error)));
    for (node, disk) in nodes.iter().zip(disks) {
        wait::until(&format!("a sync of node {} fails", node.id), PROGRESS, || async {
            ensure!(disk.failed_syncs() > 0, "no sync has failed yet");
            Ok(())
        })
        .await?;
        let ended = wait::until(&format!("node {} ends", node.id), ENDS, || async {
            ensure!(!node.is_running(), "it still runs");
            Ok(())
        })
        .await;
        if ended.is_ok() {
            disk.lose_writes()?;
        }
    }
    Ok(FaultOutcome::Installed)
}

/// Copies a node's directory, lets the node continue, and then rolls the directory back to the copy
/// while the other nodes run. Waits until the node exits. A checker decides whether the node took
/// part, and whether it exited.
pub(super) async fn roll_back(stand: &TestBench, node: &Arc<Node>) -> anyhow::Result<()> {
    let data = node.data_dir();
    let (older, newest) = (data.with_file_name("older"), data.with_file_name("newest"));
    node.kill()?;
    copy_folder(data, &older)?;
    stand.revive(node).await?;
    acknowledge_more(node).await?;
    node.kill()?;
    stand.record_exit(node)?;
    fs::rename(data, &newest)?;
    fs::rename(&older, data)?;
    stand.note("put-back", node, []);
    let found_out = unseal_until_exit(stand, node).await;
    if node.is_running() {
        node.kill()?;
    }
    stand.record_exit(node)?;
    fs::remove_dir_all(data)?;
    fs::rename(&newest, data)?;
    stand.note("restored", node, []);
    found_out
}

/// Waits until a node has taken part in [`NEWER`] more entries.
async fn acknowledge_more(node: &Node) -> anyhow::Result<()> {
    let before = node.status().await?.applied();
    let what = format!("node {} acknowledges more", node.id);
    node.wait_status(&what, PROGRESS, |status| status.applied() >= before + NEWER).await.map(drop)
}

/// Kills a node, damages one of its files, and starts it while the others run. Once the node has
/// exited or worked for a while, the file is restored. Checkers decide whether the node was allowed
/// to exit, and check its responses.
pub(super) async fn damage(
    stand: &TestBench,
    planned: &Planned,
    node: &Arc<Node>,
) -> anyhow::Result<()> {
    let data = node.data_dir();
    let whole = data.with_file_name("whole");
    node.kill()?;
    stand.record_exit(node)?;
    let mut random = stand.history.new_client().random;
    let kind = DAMAGED[usize::try_from(planned.fault)? % DAMAGED.len()];
    let file = any_file(data, kind, &mut random)?;
    copy_folder(data, &whole)?;
    for copy in files_under(&whole)? {
        // A later power cut must not remove the restored files.
        File::open(copy)?.sync_all()?;
    }
    let length = fs::metadata(&file)?.len();
    if planned.kind == Fault::FlipBit {
        flip_bits(&file, random.random_range(0..length), 1 << random.random_range(0..8))?;
    } else {
        tear_end(&file, random.random_range(1..=length))?;
    }
    let damaged = fs::read(&file)?;
    stand.note("damaged", node, [("file", kind.into())]);
    let went_on = start_damaged(stand, node).await;
    if node.is_running() {
        node.kill()?;
    }
    stand.record_exit(node)?;
    if node.exited()?.and_then(|status| status.code()) == Some(NOT_STARTED) {
        // The node has acknowledged nothing since, and its database may have deleted what it
        // could not read.
        fs::remove_dir_all(data)?;
        fs::rename(&whole, data)?;
    } else {
        // The copy is outdated. But a database never changes a file that it has written: it
        // keeps or removes it.
        if fs::read(&file).is_ok_and(|bytes| bytes == damaged) {
            fs::copy(whole.join(file.strip_prefix(data)?), &file)?;
            File::open(&file)?.sync_all()?;
        }
        fs::remove_dir_all(&whole)?;
    }
    stand.note("restored", node, []);
    went_on
}

/// A random file of this kind that is not empty.
fn any_file(data: &Path, kind: &str, random: &mut StdRng) -> anyhow::Result<PathBuf> {
    let mut files = files_under(data)?;
    files.retain(|file| {
        file_kind(data, file) == kind && fs::metadata(file).is_ok_and(|of| of.len() > 0)
    });
    ensure!(!files.is_empty(), "no file of kind {kind} in {}", data.display());
    Ok(files.swap_remove(random.random_range(0..files.len())))
}

/// Starts a node with a damaged file, and waits until it takes part again or exits.
async fn start_damaged(stand: &TestBench, node: &Arc<Node>) -> anyhow::Result<()> {
    let goes_on = async {
        stand.start_once(node).await?;
        stand.history.new_client().unseal(node, &stand.ceremony).await?;
        acknowledge_more(node).await
    };
    match goes_on.await {
        Err(_) if !node.is_running() => Ok(()),
        goes_on => goes_on.context("with a damaged file"),
    }
}

/// Starts a rolled-back node, and submits shares until it exits.
async fn unseal_until_exit(stand: &TestBench, node: &Arc<Node>) -> anyhow::Result<()> {
    if let Err(error) = stand.start_once(node).await {
        // It ended before it listened.
        return if node.is_running() { Err(error) } else { Ok(()) };
    }
    let mut scribe = stand.history.new_client();
    let began = Instant::now();
    while node.is_running() && began.elapsed() < FOUND_OUT {
        for (text, index) in stand.ceremony.threshold_shares().iter().zip(1..) {
            let _refused =
                scribe.submit_share(node, ShareSubmission { text, index, kind: "right" }).await;
        }
        tokio::time::sleep(LOOK).await;
    }
    Ok(())
}
