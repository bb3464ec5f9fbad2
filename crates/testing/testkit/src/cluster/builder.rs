//! The builder of test clusters: configuration files, certificates, ports, and everything else
//! before `init`.

use std::{
    collections::BTreeMap,
    fs,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, AtomicU64},
    },
    time::SystemTime,
};

use futures::future::try_join_all;
use parking_lot::Mutex;
use strongroom_base::ClusterId;
use strongroom_net::ValidityPeriod;
use tempfile::TempDir;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use toml::{Table, Value};

use super::Cluster;
use crate::{
    InProcessServer,
    binary::server_binary,
    namespaces::NetworkNamespaces,
    node::{Node, NodeLaunchConfig},
    pki::{TestIdentity, TestPki},
    ports::free_address,
    proxy::ProxyMesh,
};

/// The ports of members that have their own IP address.
const PEER_PORT: u16 = 7421;
const CLIENT_PORT: u16 = 7420;
const KMIP_PORT: u16 = 5696;

/// Ensures that only one cluster exists at a time.
static CLUSTER_SLOT: LazyLock<Arc<Semaphore>> = LazyLock::new(|| Arc::new(Semaphore::new(1)));

/// Waits until there is no [`Cluster`] in this process, and prevents new ones while the returned
/// permit lives. Use it for nodes that are started by other means.
///
/// # Panics
///
/// Never: the semaphore is never closed.
pub async fn acquire_cluster_slot() -> OwnedSemaphorePermit {
    Arc::clone(&CLUSTER_SLOT).acquire_owned().await.expect("the semaphore is never closed")
}

/// A value to set in the servers' configuration files.
#[derive(Clone, Debug)]
struct ConfigOverride {
    /// The node to configure, or `None` for every node.
    node: Option<u64>,
    section: &'static str,
    key: &'static str,
    value: Value,
}

/// Configures and starts a test [`Cluster`].
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct ClusterBuilder {
    name: String,
    nodes: u64,
    spares: u64,
    shares: (u32, u32),
    cluster: Option<ClusterId>,
    certificate_days: u32,
    certificates_since: Option<SystemTime>,
    program: Option<PathBuf>,
    in_process: Option<Arc<dyn InProcessServer>>,
    programs_on: BTreeMap<u64, PathBuf>,
    data_dirs: BTreeMap<u64, PathBuf>,
    proxied: bool,
    namespaces: bool,
    fixed_ports: bool,
    kmip: bool,
    settings: Vec<ConfigOverride>,
    regions: Vec<Table>,
    unsealers: Vec<(u64, Table)>,
    environment: Vec<(u64, String, String)>,
    turn: Option<Arc<OwnedSemaphorePermit>>,
}

impl ClusterBuilder {
    pub(super) fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            nodes: 3,
            spares: 0,
            shares: (5, 3),
            cluster: None,
            certificate_days: ValidityPeriod::LEAF_DAYS,
            certificates_since: None,
            program: None,
            in_process: None,
            programs_on: BTreeMap::new(),
            data_dirs: BTreeMap::new(),
            proxied: true,
            namespaces: false,
            fixed_ports: false,
            kmip: false,
            settings: Vec::new(),
            regions: Vec::new(),
            unsealers: Vec::new(),
            environment: Vec::new(),
            turn: None,
        }
    }

    /// Sets the number of initial members.
    #[must_use]
    pub fn nodes(mut self, nodes: u64) -> Self {
        self.nodes = nodes;
        self
    }

    /// Adds spare nodes with the next ids, which are not started and can join the cluster later.
    /// Members then dial each other without a proxy in between.
    #[must_use]
    pub fn spares(mut self, spares: u64) -> Self {
        self.spares = spares;
        self.direct_links()
    }

    /// Sets the number of shares that `init` creates, and the threshold.
    #[must_use]
    pub fn shares(mut self, shares: u32, threshold: u32) -> Self {
        self.shares = (shares, threshold);
        self
    }

    /// Sets the cluster id in the certificates, to match data directories that already exist.
    #[must_use]
    pub fn cluster(mut self, cluster: ClusterId) -> Self {
        self.cluster = Some(cluster);
        self
    }

    /// Makes this cluster the successor of `other`, whose processes must all have exited. It gets
    /// the same cluster id, and does not wait until `other` is dropped.
    #[must_use]
    pub fn succeeding(mut self, other: &Cluster) -> Self {
        self.turn = Some(Arc::clone(&other.turn));
        self.cluster(other.pki.cluster())
    }

    /// Lets this cluster run at the same time as `other`, for example as another region.
    #[must_use]
    pub fn beside(mut self, other: &Cluster) -> Self {
        self.turn = Some(Arc::clone(&other.turn));
        self
    }

    /// Adds another region to the servers' configuration.
    #[must_use]
    pub fn region(mut self, region: Table) -> Self {
        self.regions.push(region);
        self
    }

    /// Sets how many days certificates are valid, for tests whose clocks are far ahead.
    #[must_use]
    pub fn certificate_days(mut self, days: u32) -> Self {
        self.certificate_days = days;
        self
    }

    /// Makes the certificates valid from an earlier time, for tests whose clocks are far behind.
    #[must_use]
    pub fn certificates_since(mut self, time: SystemTime) -> Self {
        self.certificates_since = Some(time);
        self
    }

    /// Runs all servers with this program instead of [`server_binary`].
    #[must_use]
    pub fn program(mut self, path: PathBuf) -> Self {
        self.program = Some(path);
        self
    }

    /// Runs one server with this program.
    #[must_use]
    pub fn program_on(mut self, node: u64, path: PathBuf) -> Self {
        self.programs_on.insert(node, path);
        self
    }

    /// Sets the number of log entries between snapshots, and how many entries are kept behind a
    /// snapshot.
    #[must_use]
    pub fn snapshot_every(self, entries: u32, keep: u32) -> Self {
        self.set("raft", "snapshot_every", entries).set("raft", "keep_after_snapshot", keep)
    }

    /// Lets members dial each other without a proxy in between. Links then can't be cut, and the
    /// cluster keeps working without this process.
    #[must_use]
    pub fn direct_links(mut self) -> Self {
        self.proxied = false;
        self
    }

    /// Gives each member its own network namespace and address. Members then dial each other
    /// without a proxy in between. [`NetworkNamespaces::unavailable_reason`] explains why a machine
    /// does not support this.
    #[must_use]
    pub fn namespaces(mut self) -> Self {
        self.namespaces = true;
        self.direct_links()
    }

    /// Makes the nodes keep their client addresses across restarts, as fronts and long-lived
    /// clients require.
    #[must_use]
    pub fn fixed_ports(mut self) -> Self {
        self.fixed_ports = true;
        self
    }

    /// Makes the nodes listen for KMIP, at addresses that stay the same across restarts.
    #[must_use]
    pub fn kmip(mut self) -> Self {
        self.kmip = true;
        self
    }

    /// Sets the data directory of `node`, for example to put it on its own file system.
    #[must_use]
    pub fn data_dir(mut self, node: u64, path: PathBuf) -> Self {
        self.data_dirs.insert(node, path);
        self
    }

    /// Adds an unsealer, given as TOML, to the configuration of these nodes.
    ///
    /// # Panics
    ///
    /// Panics if `unsealer` is not valid TOML.
    #[must_use]
    pub fn unsealer(mut self, nodes: impl IntoIterator<Item = u64>, unsealer: &str) -> Self {
        self.unsealers
            .extend(nodes.into_iter().map(|node| (node, unsealer.parse().expect("it is TOML"))));
        self
    }

    /// Makes this a cluster of one node, which `server` runs inside the test process.
    #[must_use]
    pub fn in_process(mut self, server: impl InProcessServer + 'static) -> Self {
        self.in_process = Some(Arc::new(server));
        self.nodes(1)
    }

    /// Sets a value in the configuration of all servers.
    #[must_use]
    pub fn set(
        mut self,
        section: &'static str,
        key: &'static str,
        value: impl Into<Value>,
    ) -> Self {
        self.settings.push(ConfigOverride { node: None, section, key, value: value.into() });
        self
    }

    /// Sets a value in the configuration of one server.
    #[must_use]
    pub fn set_on(
        mut self,
        node: u64,
        section: &'static str,
        key: &'static str,
        value: impl Into<Value>,
    ) -> Self {
        self.settings.push(ConfigOverride { node: Some(node), section, key, value: value.into() });
        self
    }

    /// Sets an environment variable for one server's processes.
    #[must_use]
    pub fn environment(mut self, node: u64, name: &str, value: impl Into<String>) -> Self {
        self.environment.push((node, name.to_owned(), value.into()));
        self
    }

    /// Starts the processes, and waits until the uninitialised nodes respond.
    pub async fn start(self) -> anyhow::Result<Cluster> {
        let members = self.nodes;
        let cluster = self.prepare().await?;
        let members = cluster.nodes.iter().filter(|node| node.id <= members);
        try_join_all(members.map(|node| node.start())).await?;
        Ok(cluster)
    }

    /// Starts, initialises and unseals the cluster, and creates a key and tokens for the test.
    pub async fn serving(self) -> anyhow::Result<Cluster> {
        let cluster = self.start().await?;
        cluster.init().await?;
        cluster.unseal_all().await?;
        cluster.leader().await?;
        cluster.tenant().await?;
        Ok(cluster)
    }

    /// Creates the cluster's files and certificates, but starts no process.
    ///
    /// # Errors
    ///
    /// Fails if the program is not built, or if files can't be written.
    pub async fn prepare(mut self) -> anyhow::Result<Cluster> {
        let program = self.program.take().map_or_else(server_binary, Ok)?;
        let turn = match self.turn.take() {
            Some(turn) => turn,
            None => Arc::new(acquire_cluster_slot().await),
        };
        let keep = TempDir::with_prefix(format!("strongroom-{}-", self.name))?;
        let folder = keep.path().to_owned();
        let members: Vec<u64> = (1..=self.nodes + self.spares).collect();
        let cluster = self.cluster.unwrap_or_else(|| ClusterId::from_random(rand::random()));
        let mesh = Arc::new(ProxyMesh::between(&members).await?);
        let namespaces =
            self.namespaces.then(|| NetworkNamespaces::create(&members)).transpose()?;
        let reserve = |port: u16| match &namespaces {
            // Nothing else listens there.
            Some(own) => {
                let listen = |id: &u64| (*id, SocketAddr::from((own.address(*id), port)));
                Ok(members.iter().map(listen).collect())
            }
            None => free_addresses(&members),
        };
        let direct = if self.proxied { BTreeMap::new() } else { reserve(PEER_PORT)? };
        let fixed = if self.fixed_ports { reserve(CLIENT_PORT)? } else { BTreeMap::new() };
        let kmip = if self.kmip { reserve(KMIP_PORT)? } else { BTreeMap::new() };
        for (key, addresses) in [("client", &fixed), ("kmip", &kmip)] {
            for (node, address) in addresses {
                self = self.set_on(*node, "listen", key, address.to_string());
            }
        }
        let addresses = MemberDialAddresses { mesh: &mesh, direct: &direct };
        let hosts = members.iter().map(|id| (*id, addresses.anywhere(*id).ip()));
        let since = self.certificates_since.unwrap_or_else(SystemTime::now);
        let pki =
            TestPki::create(&folder.join("pki"), cluster, hosts, since, self.certificate_days);
        let pki = Arc::new(pki?);
        let nodes = members
            .iter()
            .map(|id| {
                let mut places = self.node_paths(*id, &program, &folder)?;
                places.namespace = namespaces.as_ref().map(|namespaces| namespaces.path(*id));
                let config = self.config(*id, &places, &pki, &addresses);
                fs::write(&places.config, toml::to_string(&config)?)?;
                Ok(Arc::new(Node::new(*id, places, Arc::clone(&pki), Arc::clone(&mesh))))
            })
            .collect::<anyhow::Result<_>>()?;
        Ok(Cluster {
            name: self.name,
            folder,
            keep: Mutex::new(Some(keep)),
            nodes,
            pki,
            mesh,
            namespaces,
            fixed,
            kmip,
            size: AtomicU64::new(self.nodes),
            shares: self.shares,
            ceremony: Mutex::default(),
            tenant: Mutex::default(),
            finished: AtomicBool::new(false),
            turn,
        })
    }

    fn node_paths(
        &self,
        id: u64,
        program: &std::path::Path,
        folder: &std::path::Path,
    ) -> anyhow::Result<NodeLaunchConfig> {
        let own = folder.join(format!("node-{id}"));
        fs::create_dir(&own)?;
        let data = self.data_dirs.get(&id).cloned().unwrap_or_else(|| own.join("data"));
        let own_variables = self.environment.iter().filter(|(node, ..)| *node == id);
        let variable = |(_, name, value): &(u64, String, String)| (name.clone(), value.clone());
        Ok(NodeLaunchConfig {
            environment: own_variables.map(variable).collect(),
            program: self.programs_on.get(&id).map_or(program, PathBuf::as_path).to_owned(),
            config: own.join("server.toml"),
            log: own.join("server.log"),
            folder: own,
            data,
            namespace: None,
            in_process: self.in_process.clone(),
        })
    }

    /// Returns the setting for the address that a node advertises to the others. Behind proxies
    /// there is none, because no single address works for all members.
    fn advertised_address(
        &self,
        id: u64,
        addresses: &MemberDialAddresses<'_>,
    ) -> Option<(&'static str, &'static str, Value)> {
        let address = addresses.direct.get(&id).filter(|_| self.spares > 0)?;
        Some(("node", "address", address.to_string().into()))
    }

    /// Configuration of node `id`.
    fn config(
        &self,
        id: u64,
        places: &NodeLaunchConfig,
        pki: &TestPki,
        addresses: &MemberDialAddresses<'_>,
    ) -> Table {
        let text = |path: &std::path::Path| Value::from(path.display().to_string());
        let files = pki.files(TestIdentity::Node(id));
        let members = (1..=self.nodes).map(|member| {
            Value::from(Table::from_iter([
                ("id".to_owned(), integer(member)),
                ("name".to_owned(), Value::from(format!("node-{member}"))),
                ("address".to_owned(), addresses.dialled(id, member).to_string().into()),
            ]))
        });
        let members = members.collect::<Vec<_>>();
        let cluster = if id <= self.nodes {
            ("cluster", "members", members.into())
        } else {
            // Whichever of the others is a member when it joins.
            let others = (1..=self.nodes + self.spares).filter(|other| *other != id);
            let join = others.map(|other| addresses.dialled(id, other).to_string());
            ("cluster", "join", join.map(Value::from).collect::<Vec<_>>().into())
        };
        let anywhere = || Value::from(addresses.anywhere(id).to_string());
        let own = self.settings.iter().filter(|setting| setting.node.is_none_or(|node| node == id));
        let own = own.map(|setting| (setting.section, setting.key, setting.value.clone()));
        let mut config = Table::new();
        config.insert("data_dir".to_owned(), text(&places.data));
        // Old programs refuse keys that they don't know.
        let unsealers: Vec<Value> =
            self.unsealers.iter().filter(|it| it.0 == id).map(|it| it.1.clone().into()).collect();
        config.extend((!unsealers.is_empty()).then(|| ("unsealers".to_owned(), unsealers.into())));
        if !self.regions.is_empty() {
            let regions: Vec<Value> = self.regions.iter().cloned().map(Value::from).collect();
            config.insert("regions".to_owned(), regions.into());
        }
        for (section, key, value) in [
            ("node", "id", integer(id)),
            ("node", "name", format!("node-{id}").into()),
            ("cluster", "id", pki.cluster().to_string().into()),
            cluster,
            ("listen", "client", anywhere()),
            ("listen", "peer", addresses.listen(id).to_string().into()),
            ("listen", "monitor", anywhere()),
            ("tls", "certificate", text(&files.cert)),
            ("tls", "key", text(&files.key)),
            ("tls", "ca", text(pki.ca_path())),
            // Several nodes share the cores of one machine.
            ("limits", "worker_threads", integer(2)),
            ("log", "format", "human".into()),
        ]
        .into_iter()
        .chain(self.advertised_address(id, addresses))
        .chain(own)
        {
            let section = config.entry(section).or_insert_with(|| Table::new().into());
            let section = section.as_table_mut().expect("sections are tables");
            section.insert(key.to_owned(), value);
        }
        config
    }
}

/// The addresses at which members reach each other.
struct MemberDialAddresses<'a> {
    mesh: &'a ProxyMesh,
    /// Addresses of members that are dialled directly.
    direct: &'a BTreeMap<u64, SocketAddr>,
}

impl MemberDialAddresses<'_> {
    /// Address at which `from` dials `to`: a proxy for this pair only, or `to` itself.
    fn dialled(&self, from: u64, to: u64) -> SocketAddr {
        let direct = self.direct.get(&to).copied();
        direct.unwrap_or_else(|| self.mesh.link(from, to).address())
    }

    /// Returns the address at which `member` listens for other members. Behind proxies, the system
    /// chooses the port.
    fn listen(&self, member: u64) -> SocketAddr {
        self.direct.get(&member).copied().unwrap_or_else(|| self.anywhere(member))
    }

    /// Returns the member's own IP address, with a port for the system to choose.
    fn anywhere(&self, member: u64) -> SocketAddr {
        let here = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let own = self.direct.get(&member).map_or(here, SocketAddr::ip);
        SocketAddr::new(own, 0)
    }
}

/// Returns a free address for each member.
fn free_addresses(members: &[u64]) -> std::io::Result<BTreeMap<u64, SocketAddr>> {
    members.iter().map(|member| Ok((*member, free_address()?))).collect()
}

fn integer(value: u64) -> Value {
    Value::from(i64::try_from(value).expect("small numbers only"))
}
