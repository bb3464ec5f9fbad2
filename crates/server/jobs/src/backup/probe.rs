//! Tests a location before it is configured, and leaves the cluster's marker in a directory that a
//! person has named. The leader does both, because it is the node that will write there.

use std::time::{Duration, Instant};

use futures::future::join_all;
use strongroom_base::{NodeId, Revision, UnixMillis};
use strongroom_model::{
    BackupSchedule, ObjectStoreAccess, RowId, RowTable, TransactionEncryptor as _, TypedRow,
};
use strongroom_node::{
    cluster::peers::node_client,
    commit::errors,
    core::NodeCore,
    entropy::random_u64,
    replica::allowed_location::{
        LocationError, open_archive_location, open_backup_location, open_feed_location,
    },
};
use strongroom_operations::Reason;
use strongroom_state::StoredRow;
use strongroom_wire::peer::{ProbePlaceRequest, ProbePlaceResponse};
use tonic::Status;

/// The longest time that a test of a backup or archive location may take.
const PROBE_TIMEOUT_MAX: Duration = Duration::from_secs(20);
/// A location is sent to the leader encrypted as a backup schedule row, with an id and a revision
/// that no real row has.
const PROBE_ROW_ID: &[u8] = b"probe";
/// The revision, which no real row has, under which a location to test is encrypted for the leader.
const PROBE_REVISION: Revision = Revision(u64::MAX);

/// A backup or archive location to test, with its credentials.
#[derive(Clone, Copy)]
pub struct ProbeTarget<'a> {
    /// `s3://BUCKET/PREFIX`, or a directory.
    pub url: &'a str,
    /// The object store's endpoint and credentials.
    pub store: Option<&'a ObjectStoreAccess>,
    /// What is stored in the location.
    pub purpose: LocationPurpose,
    /// Whether a person's command has named the location, so that a directory becomes a store.
    pub creates_store: bool,
}

/// What the cluster stores in a location.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LocationPurpose {
    Backups,
    Archive,
    Feed,
}

impl ProbeTarget<'_> {
    /// Whether both have the same location and credentials.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        let stores_are_same = match (self.store, other.store) {
            (Some(one), Some(other)) => one.is_same(other),
            (one, other) => one.is_none() && other.is_none(),
        };
        self.url == other.url && stores_are_same
    }
}

/// Tests the location `new` before it replaces `present`. Returns why it does not work, or `None`
/// if it does.
///
/// # Errors
///
/// Fails if `new` does not work but `present` does, so that a working location is not replaced by a
/// broken one.
pub async fn probe_before_change(
    core: &NodeCore,
    new: ProbeTarget<'_>,
    present: Option<ProbeTarget<'_>>,
    deadline: Instant,
) -> Result<Option<String>, Status> {
    let time_limit = probe_time_limit(deadline);
    let current_works = async {
        let Some(present) = present.filter(|present| !present.is_same(&new)) else {
            return Ok(false);
        };
        Ok(probe_location_on_leader(core, present, time_limit).await.is_none())
    };
    // Success is mapped to an error, so that `try_join!` stops waiting for the current location
    // once the new one works.
    let new_fails = async { probe_location_on_leader(core, new, time_limit).await.ok_or(()) };
    match tokio::try_join!(new_fails, current_works) {
        Err(()) => Ok(None),
        Ok((problem, false)) => Ok(Some(problem)),
        Ok((problem, true)) => Err(errors::precondition(
            if new.purpose == LocationPurpose::Archive {
                Reason::ArchivePlaceRefused
            } else {
                Reason::BackupPlaceRefused
            },
            format!(
                "nothing was changed, because the present location and keys work, and the new ones don't: {problem}"
            ),
        )),
    }
}

/// Has every member leave the marker in a feed's directory, which need not be shared. A member that
/// can't reports that when it leads.
pub async fn create_feed_store(core: &NodeCore, directory: &str, deadline: Instant) {
    let (purpose, time_limit) = (LocationPurpose::Feed, probe_time_limit(deadline) / 2);
    let target = ProbeTarget { url: directory, store: None, purpose, creates_store: true };
    let members = core.cluster.raft.status().members.into_iter();
    join_all(members.map(|it| probe_location_on(core, it.member.node, target, time_limit))).await;
}

/// Returns how long a test may take. The other half of the caller's time is left for the commit.
fn probe_time_limit(deadline: Instant) -> Duration {
    (deadline.saturating_duration_since(Instant::now()) / 2).min(PROBE_TIMEOUT_MAX)
}

/// Has the leader test a backup or archive location, or tests it on this node if the leader can't.
/// Returns the problem, or `None` if it works.
async fn probe_location_on_leader(
    core: &NodeCore,
    location: ProbeTarget<'_>,
    time_limit: Duration,
) -> Option<String> {
    let leader = core.cluster.raft.status().leader.unwrap_or(core.node);
    match probe_location_on(core, leader, location, time_limit).await {
        Some(probed) => probed.err(),
        None => probe_location_locally(core, location, time_limit).await,
    }
}

/// Has `node` test a location. Returns `None` if that node is sealed or unreachable.
async fn probe_location_on(
    core: &NodeCore,
    node: NodeId,
    location: ProbeTarget<'_>,
    time_limit: Duration,
) -> Option<Result<(), String>> {
    if node == core.node {
        return Some(probe_location_locally(core, location, time_limit).await.map_or(Ok(()), Err));
    }
    let request = ProbePlaceRequest {
        sealed_place: encrypt_probe_target(core, location)?.into(),
        is_archive: location.purpose == LocationPurpose::Archive,
        is_feed: location.purpose == LocationPurpose::Feed,
        creates_store: location.creates_store,
        patience_ms: time_limit.as_millis().try_into().ok()?,
    };
    let mut client = node_client(&core.cluster.peers, node).ok()?;
    let problem = match tokio::time::timeout(
        time_limit + time_limit / 4,
        client.probe_place(request),
    )
    .await
    {
        Ok(response) => response.ok()?.into_inner().problem,
        Err(_) => "the leader did not try it in time".to_owned(),
    };
    Some(if problem.is_empty() { Ok(()) } else { Err(problem) })
}

/// Encrypts a backup or archive location with its credentials, to send it to the leader for a test.
/// Returns `None` if the node is sealed.
fn encrypt_probe_target(core: &NodeCore, location: ProbeTarget<'_>) -> Option<Vec<u8>> {
    let secrets = core.lifecycle.secrets()?;
    let history = secrets.cluster.history;
    let row = TypedRow::BackupSchedule(BackupSchedule {
        every_hours: 1,
        keep: None,
        destination: location.url.to_owned(),
        store: location.store.map(ObjectStoreAccess::duplicate),
        set_at: UnixMillis(0),
        history,
    });
    let id = RowId::from_slice(PROBE_ROW_ID).ok()?;
    let mut cipher = secrets.row_cipher();
    Some(cipher.encrypt_row(row.table(), &id, PROBE_REVISION, row.encode().expose()))
}

/// Handles another member's request to test a location.
///
/// # Errors
///
/// Fails if this node is sealed, or if the request does not come from an unsealed member.
pub async fn handle_probe_request(
    core: &NodeCore,
    request: ProbePlaceRequest,
) -> Result<ProbePlaceResponse, Status> {
    let stored = StoredRow { revision: PROBE_REVISION, value: request.sealed_place.into() };
    let decrypted = core.lifecycle.secrets().and_then(|secrets| {
        secrets.row_cipher().decrypt_row(RowTable::BackupSchedule, PROBE_ROW_ID, &stored).ok()
    });
    let Some(TypedRow::BackupSchedule(row)) = decrypted.map(|decrypted| decrypted.row) else {
        return Err(Status::failed_precondition("this node can't decrypt the location to test"));
    };
    let location = ProbeTarget {
        url: &row.destination,
        store: row.store.as_ref(),
        purpose: match (request.is_archive, request.is_feed) {
            (true, _) => LocationPurpose::Archive,
            (_, true) => LocationPurpose::Feed,
            _ => LocationPurpose::Backups,
        },
        creates_store: request.creates_store,
    };
    let time_limit = Duration::from_millis(request.patience_ms).min(PROBE_TIMEOUT_MAX);
    Ok(ProbePlaceResponse {
        problem: probe_location_locally(core, location, time_limit).await.unwrap_or_default(),
    })
}

/// Tests a backup or archive location from this node. Returns the problem, or `None` if it works.
async fn probe_location_locally(
    core: &NodeCore,
    location: ProbeTarget<'_>,
    time_limit: Duration,
) -> Option<String> {
    let (config, ProbeTarget { url, store, purpose, creates_store }) = (&core.config, location);
    let opened = match purpose {
        LocationPurpose::Backups => {
            open_backup_location(config, url, store).map_err(|it| format!("the destination {it}"))
        }
        LocationPurpose::Archive => {
            open_archive_location(config, url, store).map_err(LocationError::to_archive_message)
        }
        LocationPurpose::Feed => open_feed_location(&config.feeds, config.cluster.id, url, store)
            .map_err(|it| format!("the destination {it}")),
    };
    let probe = async {
        let opened = opened?;
        // A follower can't tell its share from the empty mount point, and nobody would notice its
        // mistake until it leads. It finds the leader's marker through the share.
        let leads = core.cluster.raft.status().leader == Some(core.node);
        if creates_store && (leads || purpose == LocationPurpose::Feed) {
            opened.create_store().await.map_err(|error| error.to_string())?;
        }
        // A feed's readers would pick up the test's file.
        if purpose == LocationPurpose::Feed {
            return Ok(());
        }
        opened.probe(random_u64()).await.map_err(|error| error.to_string())
    };
    let problem = match tokio::time::timeout(time_limit, probe).await {
        Ok(probed) => probed.err()?,
        Err(_) => {
            format!(
                "it does not respond within {time_limit:.0?}: check the endpoint and the network"
            )
        }
    };
    Some(format!("on node {}, {problem}", core.node))
}
