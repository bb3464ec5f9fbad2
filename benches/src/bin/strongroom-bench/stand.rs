//! A cluster with the echo beside it, and connections to both.

use std::{
    fs, num::NonZero, path::PathBuf, sync::Arc, thread::available_parallelism, time::Duration,
};

use strongroom_benches::{
    lanes::{Lanes, Server},
    limit::EchoProcess,
    load::{Call, Target},
};
use strongroom_testkit::{Cluster, ClusterBuilder, Node, python, wait};
use strongroom_wire::v1::ListEventsRequest;

/// A cluster whose `nodes` divide the cores of this machine among them, as each would have
/// all cores of its own.
pub(crate) fn cluster(name: &str, nodes: u64) -> ClusterBuilder {
    let cores = available_parallelism().map_or(1, NonZero::get) as u64;
    let threads = i64::try_from(cores / nodes).unwrap_or(i64::MAX).max(1);
    Cluster::builder(name).nodes(nodes).direct_links().set("limits", "worker_threads", threads)
}

/// What calls are made over.
pub(crate) struct Stand {
    lanes: Lanes,
    processes: Vec<u32>,
    /// Lives as long as this.
    _echo: EchoProcess,
    echo_lanes: Lanes,
    echo_process: [u32; 1],
    keys: Arc<[String]>,
}

impl Stand {
    /// Connects to all nodes of a serving cluster as its tenant's user,
    /// `connections` to each, and starts an echo with as many as all of them.
    pub(crate) async fn of(cluster: &Cluster, connections: u16) -> anyhow::Result<Self> {
        let tenant = cluster.tenant().await?;
        let (pki, each) = (cluster.pki(), usize::from(connections));
        let lanes = Lanes::connect(&servers(cluster.nodes())?, each, pki, &tenant.user).await?;
        let processes = cluster.nodes().iter().map(|node| node.pid());
        let echo = EchoProcess::start(pki)?;
        Ok(Self {
            processes: processes.collect::<anyhow::Result<_>>()?,
            echo_lanes: echo.lanes(lanes.count(), pki, &tenant.user).await?,
            echo_process: [echo.pid()],
            lanes,
            _echo: echo,
            keys: [tenant.key_id].into(),
        })
    }

    /// Calls take these keys from now on, not the tenant's.
    pub(crate) fn use_keys(&mut self, keys: Arc<[String]>) {
        self.keys = keys;
    }

    /// Process ids of the nodes.
    pub(crate) fn processes(&self) -> &[u32] {
        &self.processes
    }

    /// The cluster.
    pub(crate) fn target(&self, call: Call) -> Target<'_> {
        let keys = Arc::clone(&self.keys);
        Target { lanes: &self.lanes, keys, call, servers: &self.processes }
    }

    /// The echo: single calls.
    pub(crate) fn limit(&self) -> Target<'_> {
        let keys = Arc::clone(&self.keys);
        let servers = &self.echo_process;
        Target { lanes: &self.echo_lanes, keys, call: Call::DataKey, servers }
    }
}

/// The nodes with their addresses.
pub(crate) fn servers(nodes: &[Arc<Node>]) -> anyhow::Result<Vec<Server>> {
    nodes.iter().map(|node| Ok(Server { node: node.id, address: node.client_address()? })).collect()
}

/// Installs packages of PyPI beside this program, once. Returns the folder of their programs.
pub(crate) fn install(name: &str, requirements: &str) -> anyhow::Result<PathBuf> {
    let folder = std::env::current_exe()?.with_file_name(name);
    let file = folder.with_extension("txt");
    fs::write(&file, requirements)?;
    Ok(python::environment(&folder, &file)?)
}

/// Changes a setting of all nodes, and waits until they have restarted and checked their state.
pub(crate) async fn restart_with(
    cluster: &Cluster,
    section: &str,
    key: &str,
    value: i64,
) -> anyhow::Result<()> {
    for node in cluster.nodes() {
        node.set_config(section, key, value)?;
        cluster.restart_and_unseal(node).await?;
    }
    for auditor in cluster.callers(&cluster.tenant().await?.auditor) {
        let events =
            || async { Ok(auditor.audit().list_events(ListEventsRequest::default()).await?) };
        wait::until("the node returns events", Duration::from_mins(15), events).await?;
    }
    Ok(())
}
