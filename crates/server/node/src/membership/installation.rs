//! Inspects in the background how this node is installed, for its reports to the other members.

use std::{
    net::{SocketAddr, UdpSocket},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use rustix::fs::Access;
use strongroom_model as model;
use strongroom_storage_targets::StoreOwner;
use strongroom_wire::peer::Setup;

use crate::{
    cluster::setup::LocationAccess,
    commit::internal_transactions,
    config::{PlaceConfig, shared},
    core::NodeCore,
    replica::allowed_location::store_owner,
};

/// How often a node re-examines how it is installed, for its reports to the other members.
const INSPECTION_INTERVAL: Duration = Duration::from_secs(1);

/// A node counts as monitored for this long after its metrics were read.
const SCRAPE_AGE_MAX: Duration = Duration::from_hours(1);

/// A restarted node counts as monitored for this long without a scrape. Only a new node gets the
/// full `SCRAPE_AGE_MAX` for its first one.
const SCRAPE_GRACE_AFTER_RESTART: Duration = Duration::from_mins(5);

/// How often the shared address is looked up.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(10);

/// Inspects this node's installation periodically. Never returns.
pub async fn watch(core: Arc<NodeCore>) {
    let files = async {
        loop {
            refresh(&core).await;
            tokio::time::sleep(INSPECTION_INTERVAL).await;
        }
    };
    let lookups = async {
        while !core.config.cluster.shared_address.is_empty() {
            let problem = shared_address_problem(&core).await;
            *core.cluster.setup.shared_address_problem.lock() = problem;
            tokio::time::sleep(LOOKUP_INTERVAL).await;
        }
    };
    tokio::join!(files, lookups);
}

/// Inspects this node's installation now. A probe that hangs counts as failed.
pub(super) async fn refresh(core: &Arc<NodeCore>) {
    let (own, probed) = (&core.cluster.setup, Arc::clone(core));
    let locations = own.location_probe.run(move || inspect_locations(&probed)).await;
    let (access, is_with_data) = locations.unwrap_or((LocationAccess::Hung, false));
    *own.location_access.lock() = access;

    let probed = Arc::clone(core);
    let setup = own.machine_probe.run(move || inspect_machine(&probed, is_with_data)).await;
    own.latest.store(setup.map(Arc::new));
}

/// Returns why callers can't rely on the shared address, as far as this node can tell.
async fn shared_address_problem(core: &NodeCore) -> Option<String> {
    let address = &core.config.cluster.shared_address;
    let found = match strongroom_net::resolve(address).await {
        Ok(found) => found,
        Err(error) => return Some(error.to_string()),
    };
    // Only an address of this machine can be bound.
    let own = found.iter().find(|it| UdpSocket::bind((it.ip(), 0)).is_ok())?;
    let is_listener = |it: SocketAddr| it.port() == own.port();
    let (listen, host) = (&core.config.listen, host_of(address)?);
    if is_listener(listen.client) {
        Some(format!("{address} leads to listen.client, where a sealed node takes calls, too"))
    } else if !listen.shared.is_some_and(is_listener) {
        None
    } else if !core.cluster.certificates.current().is_for_host(host) {
        Some(format!("the certificate of node {} is not for {host}", core.node))
    } else {
        (found.len() == 1).then(|| format!("DNS has only one address for {host}"))
    }
}

/// Returns the host in `HOST:PORT`.
pub(super) fn host_of(address: &str) -> Option<&str> {
    Some(address.rsplit_once(':')?.0.trim_matches(['[', ']']))
}

/// Returns whether this node can write backups and the archive, and whether the backups are on the
/// file system of its data.
fn inspect_locations(core: &NodeCore) -> (LocationAccess, bool) {
    let config = &core.config;
    let [backups, archive] = location_requirements(core).unwrap_or_default();
    let (for_backups, owner) = (config.backup.allowed_locations(), store_owner(config));
    let archive_access = match archive.access(&for_backups, &owner) {
        LocationAccess::Usable => LocationAccess::Usable,
        _ => archive.access(&config.audit, &owner),
    };
    let access = backups.access(&for_backups, &owner).max(archive_access);
    let directory = backups.directory.as_ref().or(config.backup.directory.as_ref());
    (access, directory.is_some_and(|it| is_with_data(core, it)))
}

/// Describes this node's settings, disk, certificates and checklist risks, for its reports.
fn inspect_machine(core: &NodeCore, are_backups_with_data: bool) -> Setup {
    let (config, risks) = (&core.config, risks(core, are_backups_with_data));
    let [_, state_bytes, _] = core.monitoring.sample().bytes;

    let credentials = core.cluster.certificates.current();
    let issuer = strongroom_net::issuer_id(credentials.certificate());
    let room_bytes = core.replica.disk.free_bytes().saturating_add(state_bytes);
    Setup {
        settings: shared::from_config(config),
        risks,
        room_bytes,
        is_short_of_room: core.replica.disk.spare_bytes() < room_bytes / 4,
        machine: strongroom_wire::caller_clock::machine_id().unwrap_or_default(),
        issuer: issuer.map(|id| id.to_string()).unwrap_or_default(),
        trusted: credentials.ca_ids().iter().map(ToString::to_string).collect(),
    }
}

/// Returns what the backup location and the archive location require of a leader, or `None` while
/// this node is sealed.
fn location_requirements(core: &NodeCore) -> Option<[LocationRequirements; 2]> {
    let secrets = core.lifecycle.serving_secrets().ok()?;
    let backups =
        internal_transactions::decide_on(core, &secrets, model::scheduled_backups).ok()?;
    let audit =
        internal_transactions::decide_on(core, &secrets, model::read_audit_retention_state).ok()?;
    let backups = backups.filter(|it| !it.is_paused).map(|it| it.schedule);
    let archive = audit.archive().filter(|(_, is_paused)| !is_paused);
    Some([
        backups
            .map(|it| LocationRequirements::new(&it.destination, it.store.as_ref()))
            .unwrap_or_default(),
        archive
            .map(|(it, _)| LocationRequirements::new(&it.destination, it.store.as_ref()))
            .unwrap_or_default(),
    ])
}

/// What a backup or archive location requires of a node.
///
/// It contains no secret, because it is held while a network file system may hang.
#[derive(Default)]
struct LocationRequirements {
    /// The directory that a node must be able to write backups or the audit archive to, or `None`
    /// for an object store.
    directory: Option<PathBuf>,
    /// Whether the location is an object store without TLS, which a node's settings must allow.
    is_plain_http: bool,
}

impl LocationRequirements {
    /// Determines what a backup or archive destination requires of a node, without keeping the
    /// store's credentials.
    fn new(destination: &str, store: Option<&model::ObjectStoreAccess>) -> Self {
        Self {
            directory: store.is_none().then(|| destination.into()),
            is_plain_http: store
                .is_some_and(|it| it.endpoint.to_ascii_lowercase().starts_with("http:")),
        }
    }

    /// Returns whether this node's settings and file system let it write to the backup or archive
    /// location.
    fn access(&self, config: &PlaceConfig, owner: &StoreOwner) -> LocationAccess {
        match (&self.directory, &config.directory) {
            (None, _) if self.is_plain_http && !config.allow_http => LocationAccess::Forbidden,
            (None, _) => LocationAccess::Usable,
            (Some(needed), Some(allowed)) if !needed.starts_with(allowed) => {
                LocationAccess::Forbidden
            }
            (Some(needed), Some(_))
                if is_writable_directory(needed) && owner.has_store_in(needed) =>
            {
                LocationAccess::Usable
            }
            (Some(_), _) => LocationAccess::Lacking,
        }
    }
}

/// Whether the node may create files in a directory. The empty path, which is the parent of a bare
/// file name, means the working directory.
fn is_writable_directory(directory: &Path) -> bool {
    let directory = directory.join(".");
    // A network file system can answer `access` from its cache, but asks its server for `statvfs`.
    rustix::fs::access(&directory, Access::WRITE_OK).is_ok()
        && rustix::fs::statvfs(&directory).is_ok()
}

/// Whether a path is on the file system of the node's data.
fn is_with_data(core: &NodeCore, path: &Path) -> bool {
    device(path).is_some_and(|it| Some(it) == device(&core.config.data_dir))
}

/// Returns the file system that has a path, or on which the path would be created.
fn device(path: &Path) -> Option<u64> {
    path.ancestors().find_map(|it| Some(Path::new(".").join(it).metadata().ok()?.dev()))
}

/// Returns the ids of the production checklist's items that this machine fails. Only the machine
/// itself can check them.
fn risks(core: &NodeCore, are_backups_with_data: bool) -> Vec<String> {
    let (config, tls) = (&core.config, &core.config.tls);
    let mut unsealer_keys = config.unsealers.iter().filter_map(|it| it.key_file.as_ref());
    // If other machines can reach the monitoring port, allow time for the first scrape.
    let grace = if core.boot.count == 1 { SCRAPE_AGE_MAX } else { SCRAPE_GRACE_AFTER_RESTART };
    let is_monitored = match *core.cluster.setup.last_scrape.lock() {
        Some(at) => at.elapsed() < SCRAPE_AGE_MAX,
        None => !config.listen.monitor.ip().is_loopback() && core.started.elapsed() < grace,
    };
    let can_renew =
        tls.certificate != tls.key && tls.certificate.parent().is_some_and(is_writable_directory);
    let all = [
        (id::BACKUP_SITE, are_backups_with_data),
        (id::UNSEALER_KEY, unsealer_keys.any(|key| is_with_data(core, key))),
        (id::CA_KEY, tls.ca.with_file_name("ca-key.pem").exists()),
        (id::CERTIFICATE_RENEWAL, !can_renew),
        (id::MONITORING, !is_monitored),
        (id::SHARED_ADDRESS, core.cluster.setup.shared_address_problem().is_some()),
    ];
    all.into_iter().filter(|(_, is_open)| *is_open).map(|(id, _)| id.to_owned()).collect()
}

/// The ids of the production checklist's items that each member checks on its own machine.
pub mod id {
    /// Backups are stored away from this machine.
    pub const BACKUP_SITE: &str = "backup-site";
    /// The CA's private key is not on this machine.
    pub const CA_KEY: &str = "ca-key";
    /// The node's certificate is renewed automatically.
    pub const CERTIFICATE_RENEWAL: &str = "certificate-renewal";
    /// Something reads the node's metrics.
    pub const MONITORING: &str = "monitoring";
    /// Callers have one address that survives the loss of a machine.
    pub const SHARED_ADDRESS: &str = "shared-address";
    /// An unsealer's key is not kept beside the node's data.
    pub const UNSEALER_KEY: &str = "unsealer-key";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_file_name_is_in_the_working_directory() {
        let file = Path::new("missing.pem");
        assert!(is_writable_directory(file.parent().unwrap()));
        assert!(!is_writable_directory(file));
        assert_eq!(device(file), Some(Path::new(".").metadata().unwrap().dev()));
    }
}
