//! A node whose Raft ends in a way that it can't report.

use std::{assert_matches, path::Path, time::SystemTime};

use strongroom_base::ClusterId;
use strongroom_net::{CaDirectory, CertStore, HostNames, TlsPaths, ValidityPeriod};
use strongroom_state::AppliedEffects;
use strongroom_storage::{
    DataDir, FatalHook, LogOptions, RaftLog, StateDb, StateOptions, StorageError,
};
use tokio::sync::mpsc;

use super::*;
use crate::{
    ApplyObserver, Authority,
    errors::FatalReason,
    store::{log_io::DiskLog, watchdog::ExitOnce},
};

/// On a healthy machine, no step of these tests takes longer.
const PATIENCE: Duration = Duration::from_mins(1);

struct Nobody;

impl ApplyObserver for Nobody {
    fn applied(&self, _index: LogIndex, _applied: &AppliedEffects) {}

    fn installed(&self) {}
}

/// A node in `root` with its log, and the reasons for which it would end its process.
async fn started(root: &Path) -> (RaftNode, DiskLog, mpsc::UnboundedReceiver<FatalReason>) {
    let (cluster, id) = (ClusterId::from_bytes([1; 16]), NodeId::new(1).unwrap());
    let validity = ValidityPeriod::days(SystemTime::now(), 1);
    let ca = CaDirectory::create(&root.join("ca"), cluster, validity).unwrap();
    let tls = root.join("tls");
    let files = ca.issue_node(&tls, id, &HostNames::default(), validity).unwrap();
    let paths = TlsPaths { cert: files.cert, key: files.key, ca: ca.cert_path().to_owned() };
    let directory = DataDir::open(&root.join("data"), cluster, id, [2; 16]).unwrap();
    let fatal: FatalHook = Arc::new(|error: &StorageError| panic!("storage failed: {error}"));
    let log = RaftLog::open(&directory, LogOptions::default(), Arc::clone(&fatal)).unwrap();
    let state = StateDb::open(&directory, StateOptions::default(), fatal).unwrap();
    let (told, reasons) = mpsc::unbounded_channel();
    let node = RaftNode::start(
        RaftConfig::new(cluster, id, directory.incarnation()),
        log.clone(),
        state.clone(),
        CertStore::load(paths).unwrap(),
        Arc::new(Nobody),
        Authority::anyone(),
        Arc::new(move |reason: &FatalReason| told.send(reason.clone()).unwrap()),
    )
    .await
    .unwrap();
    (node, DiskLog { log, state }, reasons)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_core_that_panics_is_a_reason_to_end_the_process() {
    let root = tempfile::tempdir().unwrap();
    let (node, _log, mut reasons) = started(root.path()).await;
    let planted: fn() = || panic!("planted");
    node.0.raft.with_raft_state(move |_| planted()).await.unwrap_err();
    let reason = tokio::time::timeout(PATIENCE, reasons.recv()).await.unwrap();
    assert_matches!(reason, Some(FatalReason::Stopped { .. }));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_core_that_was_told_to_stop_is_none_however_late_that_is_seen() {
    let root = tempfile::tempdir().unwrap();
    let (node, log, mut reasons) = started(root.path()).await;
    node.shutdown().await;
    let hook = Arc::new(|reason: &FatalReason| panic!("{reason}"));
    let exit = Arc::new(ExitOnce::new(hook));
    let monitor = node.0.build_monitor(Arc::new(log), Arc::new(Nobody), mpsc::channel(1).1, exit);
    tokio::time::timeout(PATIENCE, monitor.run()).await.unwrap();
    assert!(reasons.try_recv().is_err());
}
