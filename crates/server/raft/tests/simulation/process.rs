//! The process of one node: a runtime with a paused clock. Dropping it is a crash.

use std::{io, sync::Arc, time::Duration};

use parking_lot::Mutex;
use strongroom_base::LogIndex;
use strongroom_raft::{
    ApplyObserver, Authority, ExitHook, RaftConfig, RaftNode, RaftStatus,
    conformance::{EntryApplier, NodeIo},
};
use strongroom_state::{AppliedEffects, ProposerPolicy};

use tokio::{runtime::Runtime, sync::mpsc};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{
    service::InterceptorLayer,
    transport::{Server, server::Connected as _},
};

use crate::{
    Millis,
    cluster::Cluster,
    disk::{MemoryLog, MemoryState},
    members::{self, CLUSTER, id, incarnation},
    register,
    seals::SealReports,
    stream::{SimulatedDialer, SimulatedStream},
};

pub(crate) struct Process {
    pub(crate) runtime: Runtime,
    pub(crate) raft: RaftNode,
    pub(crate) state: Arc<MemoryState>,
    pub(crate) is_paused: bool,
    /// Time that has passed during a pause.
    missed: Millis,
}

struct NoObserver;

impl ApplyObserver for NoObserver {
    fn applied(&self, _: LogIndex, _: &AppliedEffects) {}

    fn installed(&self) {}
}

impl Process {
    /// Starts a node with the default settings, on what its disk has.
    pub(crate) fn start(cluster: &Cluster, node: u64) -> Self {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_time().start_paused(true).build().unwrap();
        let _entered = runtime.enter();

        let disk = &cluster.disks[&node];
        let log = MemoryLog::open(Arc::clone(disk));
        let content = disk.lock().state.clone();
        let applier =
            EntryApplier::new(&content.tables, ProposerPolicy::Anyone, Arc::new(NoObserver));
        let state = Arc::new(MemoryState {
            log: Arc::clone(&log),
            content: Mutex::new(content),
            applier: Mutex::new(applier.unwrap()),
            history: Arc::clone(&cluster.history),
        });
        let dialer = Arc::new(SimulatedDialer { network: Arc::clone(&cluster.network), node });
        let io = NodeIo { log, state: state.clone(), dialer, disk: None };
        let config = RaftConfig::new(CLUSTER, id(node), incarnation(node));
        let lists = cluster.wanted.lists.clone();
        let authority = Authority { members: lists.clone(), ..Authority::anyone() };
        let exit: ExitHook = Arc::new(move |reason| panic!("node {node} ends: {reason}"));
        let starting = RaftNode::start_with_io(config, io, Arc::new(NoObserver), authority, exit);
        let raft = runtime.block_on(starting).unwrap();

        let (listener, connections) = mpsc::unbounded_channel();
        cluster.network.lock().listeners.insert(node, listener);
        runtime.spawn(serve(raft.clone(), connections));
        let reports = SealReports::new(id(node), Arc::clone(&cluster.seals));
        runtime.spawn(members::reconcile(raft.clone(), lists, reports.clone()));
        runtime.spawn(reports.clone().hand_over_while_sealed(raft.clone()));
        runtime.spawn(reports.poll_peers(raft.clone()));
        register::answer_followers(&raft, Arc::clone(&cluster.seals));
        Self { runtime, raft, state, is_paused: false, missed: 0 }
    }

    pub(crate) fn run_for(&mut self, time: Millis) {
        if self.is_paused {
            self.missed += time;
            return;
        }
        let missed = std::mem::take(&mut self.missed);
        self.runtime.block_on(async {
            if missed > 0 {
                tokio::time::advance(Duration::from_millis(missed)).await;
            }
            tokio::time::sleep(Duration::from_millis(time)).await;
        });
    }

    pub(crate) fn status(&self) -> RaftStatus {
        // Ages are measured by the node's own clock.
        let _entered = self.runtime.enter();
        self.raft.status()
    }
}

async fn serve(raft: RaftNode, mut connections: mpsc::UnboundedReceiver<SimulatedStream>) {
    let (for_tonic, incoming) = mpsc::unbounded_channel::<io::Result<SimulatedStream>>();
    let incoming = UnboundedReceiverStream::new(incoming);
    // As in the daemon, the guard also checks the calls that are not Raft's.
    let mut server = Server::builder().layer(InterceptorLayer::new(raft.peer_guard()));
    tokio::spawn(server.add_service(raft.peer_service()).serve_with_incoming(incoming));
    while let Some(mut connection) = connections.recv().await {
        let serve_link = raft.link_server();
        let for_tonic = for_tonic.clone();
        tokio::spawn(async move {
            let caller = connection.connect_info();
            match connection.accept().await {
                Ok(true) => serve_link(Box::new(connection), caller),
                Ok(false) => for_tonic.send(Ok(connection)).unwrap(),
                Err(_) => {}
            }
        });
    }
}
