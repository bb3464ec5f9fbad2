//! A real node inside the test's own process, with a wall clock that the test sets.
//!
//! It has its own runtime, database and TLS listeners, so requests take the same path as in
//! production. Use it for rules that one node decides. Use processes for replication, crashes and
//! upgrades.

use std::{
    fs::File,
    path::Path,
    sync::{
        Arc, Mutex, Once,
        atomic::{AtomicU64, Ordering},
        mpsc,
    },
    thread,
    time::{Duration, SystemTime},
};

use strongroom_node::{
    clock::WallClock,
    config::{Config, ConfigSources},
};
use strongroom_testkit::{Cluster, ClusterBuilder, InProcessServer, StopNodeFn};
use tokio::sync::oneshot;

/// The name of the threads of the node's runtime.
const THREAD_NAME: &str = "in-process-node";

/// The clock of a node: the system's clock, plus an offset.
#[derive(Clone, Debug, Default)]
pub(crate) struct TestClock {
    ahead_seconds: Arc<AtomicU64>,
}

/// A cluster of one node inside this process, with a correct clock.
pub(crate) fn in_process(name: &str) -> ClusterBuilder {
    TestClock::default().cluster(name)
}

impl TestClock {
    /// A cluster of one node inside this process, which uses this clock.
    pub(crate) fn cluster(&self, name: &str) -> ClusterBuilder {
        Cluster::builder(name).in_process(self.clone())
    }

    /// Puts the clock this many seconds ahead of the correct time. The node believes any leap, as
    /// `strongroom dev` does.
    pub(crate) fn set_ahead(&self, seconds: u64) {
        self.ahead_seconds.store(seconds, Ordering::Relaxed);
    }

    fn now(&self) -> SystemTime {
        SystemTime::now() + Duration::from_secs(self.ahead_seconds.load(Ordering::Relaxed))
    }
}

impl InProcessServer for TestClock {
    fn start(&self, config: &Path, log: &Path) -> anyhow::Result<StopNodeFn> {
        let config = Config::load(&ConfigSources {
            file: Some(config.to_owned()),
            ..ConfigSources::default()
        })?;
        log_to(File::create(log)?);
        let clock = self.clone();
        let clock = WallClock::new(move || clock.now()).trusted();
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .thread_name(THREAD_NAME)
            .enable_all()
            .build()?;

        // Tests block their own threads while they run commands, so the node needs others.
        let (report_start, started) = mpsc::channel();
        let (stop, stopped) = oneshot::channel::<()>();
        let thread = thread::Builder::new().name(THREAD_NAME.to_owned()).spawn(move || {
            runtime.block_on(async {
                match strongroom_server::start(config, clock).await {
                    Ok(node) => {
                        report_start.send(Ok(())).unwrap();
                        let _ = stopped.await;
                        strongroom_server::stop(node).await;
                    }
                    Err(error) => report_start.send(Err(error)).unwrap(),
                }
            });
        })?;
        started.recv()??;
        Ok(Box::new(move || {
            drop(stop);
            thread.join().unwrap();
        }))
    }
}

/// Sends all log lines of this process to `file`, and the node's panics too: `Cluster::finish` looks
/// for them there. nextest runs each test in its own process, so there is only one such node.
fn log_to(file: File) {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        let lines = tracing_subscriber::fmt().json().flatten_event(true);
        lines.with_env_filter("info,openraft=error").with_writer(Mutex::new(file)).init();
        let usual = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            if thread::current().name() == Some(THREAD_NAME) {
                tracing::error!("{panic}");
            }
            usual(panic);
        }));
    });
}
