//! The certificates of a test cluster.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    path::{Path, PathBuf},
    sync::Arc,
    time::SystemTime,
};

use anyhow::Context as _;
use parking_lot::Mutex;
use strongroom_base::{ClusterId, NodeId};
use strongroom_net::{CaDirectory, CertStore, HostNames, IssuedFiles, TlsPaths, ValidityPeriod};

/// The identity in a test certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TestIdentity {
    /// An application.
    Client,
    /// An additional application, by number. Its certificate is issued when it is first needed.
    Application(u64),
    /// An operator, who may initialise the cluster.
    Operator,
    /// The member with this node id, which the peer listener accepts.
    Node(u64),
    /// A front, by number.
    Front(u64),
}

/// The CA of one test cluster, and the certificates that it has issued.
pub struct TestPki {
    ca: CaDirectory,
    folder: PathBuf,
    stores: Mutex<BTreeMap<TestIdentity, Arc<CertStore>>>,
}

impl TestPki {
    /// Creates a CA in `folder`, with certificates for an application, an operator, and `members`,
    /// which are given by id and address. All are valid from `since` until `valid_days` days from now.
    pub fn create(
        folder: &Path,
        cluster: ClusterId,
        members: impl IntoIterator<Item = (u64, IpAddr)>,
        since: SystemTime,
        valid_days: u32,
    ) -> anyhow::Result<Self> {
        let not_before = ValidityPeriod::days(since, 0).not_before;
        let days = |count| ValidityPeriod { not_before, ..days(count) };
        let ca =
            CaDirectory::create(folder, cluster, days(valid_days.max(ValidityPeriod::CA_DAYS)))?;
        for (member, address) in members {
            let names = HostNames { ips: vec![address], ..loopback_names() };
            ca.issue_node(folder, NodeId::new(member)?, &names, days(valid_days))?;
        }
        ca.issue_client(folder, "tests", days(valid_days))?;
        ca.issue_operator(folder, "tests", days(valid_days))?;
        Ok(Self { ca, folder: folder.to_owned(), stores: Mutex::default() })
    }

    /// Issues the certificate of a front.
    pub fn issue_front(&self, front: u64) -> anyhow::Result<IssuedFiles> {
        let name = front.to_string();
        let valid = days(ValidityPeriod::LEAF_DAYS);
        Ok(self.ca.issue_front(&self.folder, &name, &loopback_names(), valid)?)
    }

    /// Issues the certificate of a client with this name, if it has none yet.
    pub fn issue_client(&self, name: &str) -> anyhow::Result<IssuedFiles> {
        let files = IssuedFiles::named(&self.folder, &format!("client-{name}"));
        if files.cert.exists() {
            return Ok(files);
        }
        Ok(self.ca.issue_client(&self.folder, name, days(ValidityPeriod::LEAF_DAYS))?)
    }

    /// Returns the cluster id that every certificate contains.
    #[must_use]
    pub fn cluster(&self) -> ClusterId {
        self.ca.cluster()
    }

    /// Returns the path of the CA's certificate.
    #[must_use]
    pub fn ca_path(&self) -> &Path {
        self.ca.cert_path()
    }

    /// Returns the paths of the certificate and private key of `who`.
    #[must_use]
    pub fn files(&self, who: TestIdentity) -> IssuedFiles {
        let stem = match who {
            TestIdentity::Client => "client-tests".to_owned(),
            TestIdentity::Application(number) => format!("client-application-{number}"),
            TestIdentity::Operator => "operator-tests".to_owned(),
            TestIdentity::Node(node) => format!("node-{node}"),
            TestIdentity::Front(front) => format!("front-{front}"),
        };
        IssuedFiles {
            cert: self.folder.join(format!("{stem}.pem")),
            key: self.folder.join(format!("{stem}-key.pem")),
        }
    }

    /// Returns the certificate store with which `who` connects.
    pub(crate) fn store(&self, who: TestIdentity) -> anyhow::Result<Arc<CertStore>> {
        let mut stores = self.stores.lock();
        if let Some(store) = stores.get(&who) {
            return Ok(Arc::clone(store));
        }
        if let TestIdentity::Application(number) = who {
            self.issue_client(&format!("application-{number}"))?;
        }
        let IssuedFiles { cert, key } = self.files(who);
        let store = CertStore::load(TlsPaths { cert, key, ca: self.ca_path().to_owned() })
            .with_context(|| format!("the certificate of {who:?}"))?;
        stores.insert(who, Arc::clone(&store));
        Ok(store)
    }
}

/// Returns the loopback names of this machine.
fn loopback_names() -> HostNames {
    HostNames { dns: vec!["localhost".to_owned()], ips: vec![IpAddr::V4(Ipv4Addr::LOCALHOST)] }
}

fn days(days: u32) -> ValidityPeriod {
    ValidityPeriod::days(SystemTime::now(), days)
}
