//! The row of an audit feed, which delivers audit events to another system.

use strongroom_base::{HistoryId, KeyId, Revision};
use strongroom_crypto::SecretBytes;
use strongroom_store_proto::{self as format, store};

use super::ObjectStoreAccess;
use crate::rows::cluster::RecordError;

/// The destination, format and credentials that an administrator configures for an audit feed. Has
/// no `Debug`, because it contains secrets.
pub struct FeedTarget {
    /// The name of the feed.
    pub name: String,
    /// The format of the delivered events: `json`, `cloudtrail` or `ocsf`.
    pub format: String,
    /// A URL, or the absolute path of a directory.
    pub destination: String,
    /// The endpoint and credentials of a bucket. For a server, only `ca` is used, and the secret
    /// key holds the header to send.
    pub access: ObjectStoreAccess,
    /// The client certificate and private key to present to a server, in PEM. Can be empty.
    pub client_identity: SecretBytes,
    /// The interval between deliveries that are not full.
    pub every_ms: u64,
    /// The choice of event names in releases up to 0.12.0: `aws`, `strongroom`, or empty for the
    /// cluster's default. Only those releases and the migration read it.
    pub stored_event_names: String,
}

/// The delivery position of an audit feed, and its current problem.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FeedProgress {
    /// The sequence number of the first event that may not have been delivered.
    pub next_sequence: u64,
    /// The number of events that were discarded before they were delivered.
    pub lost_events: u64,
    /// Why deliveries fail. Empty if they work.
    pub problem: String,
}

/// A feed that delivers audit events to another system: its settings and its progress.
pub struct AuditFeed {
    /// Where and in which format the feed delivers audit events, with the credentials.
    pub target: FeedTarget,
    /// The key under which the feed's files are encrypted, if they are.
    pub key: Option<KeyId>,
    /// The history in which the feed was configured. The feed is suspended in any later history.
    pub history: HistoryId,
    /// The revision at which the feed was configured.
    pub set_at: Revision,
    /// How far delivery has got in the audit log, and why it fails if it does.
    pub progress: FeedProgress,
}

impl FeedTarget {
    /// Copies an audit feed's destination settings, including the credentials, which have no
    /// `Clone`.
    pub(crate) fn duplicate(&self) -> Self {
        let [name, format, destination] =
            [&self.name, &self.format, &self.destination].map(String::clone);
        Self {
            name,
            format,
            destination,
            access: self.access.duplicate(),
            client_identity: self.client_identity.duplicate(),
            every_ms: self.every_ms,
            stored_event_names: self.stored_event_names.clone(),
        }
    }
}

impl AuditFeed {
    pub(super) fn encode(&self) -> SecretBytes {
        let FeedTarget {
            name,
            format,
            destination,
            access,
            client_identity,
            every_ms,
            stored_event_names,
        } = self.target.duplicate();
        let row = store::AuditFeedRow {
            name,
            format,
            destination,
            secret: access.secret_access_key.expose().to_vec(),
            client_identity: client_identity.expose().to_vec(),
            endpoint: access.endpoint,
            region: access.region,
            ca: access.ca,
            access_key_id: access.access_key_id,
            every_ms,
            event_names: stored_event_names,
            history_id: self.history.as_bytes().to_vec(),
            set_at: self.set_at.0,
            next_sequence: self.progress.next_sequence,
            lost: self.progress.lost_events,
            key_id: self.key.map(|key| key.as_bytes().to_vec()).unwrap_or_default(),
            problem: self.progress.problem.clone(),
        };
        let encoded = SecretBytes::take_from(format::encode(&row));
        // Wipe the copies of the secrets that were made for encoding.
        drop([row.secret, row.client_identity].map(SecretBytes::take_from));
        encoded
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let row: store::AuditFeedRow = format::decode("AuditFeedRow", bytes)?;
        let store::AuditFeedRow {
            name,
            format,
            destination,
            endpoint,
            region,
            ca,
            access_key_id,
            every_ms,
            ..
        } = row;
        let secret_access_key = SecretBytes::take_from(row.secret);
        let client_identity = SecretBytes::take_from(row.client_identity);
        let access = ObjectStoreAccess { endpoint, region, ca, access_key_id, secret_access_key };
        Ok(Self {
            target: FeedTarget {
                name,
                format,
                destination,
                access,
                client_identity,
                every_ms,
                stored_event_names: row.event_names,
            },
            key: (!row.key_id.is_empty())
                .then(|| format::key_id("key_id", &row.key_id))
                .transpose()?,
            history: format::history_id("history_id", &row.history_id)?,
            set_at: Revision(row.set_at),
            progress: FeedProgress {
                next_sequence: row.next_sequence,
                lost_events: row.lost,
                problem: row.problem,
            },
        })
    }
}
