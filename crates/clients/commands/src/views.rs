//! The JSON output forms of protocol messages. Fields have the protocol's names, enums are written
//! by name, bytes in base64, and times in Unix milliseconds.

use data_encoding::BASE64;
use serde::{Serialize, Serializer};
use strongroom_client::proto;
use zeroize::Zeroizing;

use crate::names;

/// Bytes that serialise as base64. The temporary text is wiped afterwards.
pub(crate) struct Base64<'a>(pub(crate) &'a [u8]);

impl Serialize for Base64<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&Zeroizing::new(BASE64.encode(self.0)))
    }
}

/// A key's properties, in the JSON output of the command line.
#[derive(Serialize)]
pub(crate) struct KeyMetadataView<'a> {
    key_id: &'a str,
    arn: &'a str,
    account_id: &'a str,
    created_ms: u64,
    key_state: &'static str,
    key_spec: &'static str,
    key_usage: &'static str,
    description: &'a str,
    /// `AWS_KMS` if the cluster generated the key's material, or `EXTERNAL` if it is imported.
    origin: &'a str,
    /// The key version that is used for encryption, starting at 1.
    current_version: u32,
    current_key_material_id: &'a str,
    enabled: bool,
    /// When a key that is pending deletion will be deleted, in Unix milliseconds. 0 in every other
    /// state.
    deletion_date_ms: u64,
    /// `CUSTOMER`, or `AWS` for a service-managed key, which only the cluster can manage.
    key_manager: &'a str,
    /// Whether the key's imported material expires. Set only after an import.
    #[serde(skip_serializing_if = "Option::is_none")]
    expiration_model: Option<&'static str>,
    /// The earliest expiry of the key's imported material, in Unix milliseconds, if any expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    valid_to_ms: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    encryption_algorithms: Vec<&'static str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    signing_algorithms: Vec<&'static str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    mac_algorithms: Vec<&'static str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    key_agreement_algorithms: Vec<&'static str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    encapsulation_algorithms: Vec<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    multi_region_configuration: Option<MultiRegionConfigurationView<'a>>,
    /// When and from which backup the key or some of its versions were restored, if they were.
    #[serde(skip_serializing_if = "Option::is_none")]
    restoration: Option<serde_json::Value>,
    /// Whether the audit events of `Sign` with this key contain the digest of the signed message.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    records_digests: bool,
    /// The lowest version that decrypts, if earlier ones are retired.
    #[serde(skip_serializing_if = "Option::is_none")]
    min_decryption_version: Option<u32>,
}

/// Formats when and from which backup a key or KMIP object was restored, for JSON output.
pub(crate) fn key_restoration_json(restoration: &proto::KeyRestoration) -> serde_json::Value {
    let added = restoration.added_versions.iter().map(|added| {
        serde_json::json!({
            "version": added.version,
            "key_material_id": added.key_material_id,
            "valid_to_ms": added.valid_to_ms,
        })
    });
    serde_json::json!({
        "source": restoration.source,
        "restored_ms": restoration.restored_ms,
        "verified": restoration.verified,
        "added_versions": added.collect::<serde_json::Value>(),
    })
}

/// The JSON output for the regions of a multi-Region key.
#[derive(Serialize)]
struct MultiRegionConfigurationView<'a> {
    /// Whether this key is the `PRIMARY` or a `REPLICA`.
    multi_region_key_type: &'static str,
    primary_key: MultiRegionKeyView<'a>,
    replica_keys: Vec<MultiRegionKeyView<'a>>,
}

/// The primary or one replica of a multi-Region key, in the JSON output of the command line.
#[derive(Serialize)]
struct MultiRegionKeyView<'a> {
    arn: &'a str,
    region: &'a str,
}

impl<'a> From<&'a proto::MultiRegionKey> for MultiRegionKeyView<'a> {
    fn from(key: &'a proto::MultiRegionKey) -> Self {
        Self { arn: &key.arn, region: &key.region }
    }
}

impl<'a> MultiRegionConfigurationView<'a> {
    /// Returns the key's primary and replicas for JSON output, or `None` if it is not a
    /// multi-Region key.
    fn from_key(key: &'a proto::KeyMetadata) -> Option<Self> {
        let regions = key.multi_region_configuration.as_ref()?;
        let is_primary = regions.multi_region_key_type() == proto::MultiRegionKeyType::Primary;
        Some(Self {
            multi_region_key_type: if is_primary { "PRIMARY" } else { "REPLICA" },
            primary_key: regions.primary_key.as_ref()?.into(),
            replica_keys: regions.replica_keys.iter().map(Into::into).collect(),
        })
    }
}

/// Converts a list of enum values to their names.
fn enum_names(values: &[i32], name: fn(i32) -> &'static str) -> Vec<&'static str> {
    values.iter().copied().map(name).collect()
}

impl KeyMetadataView<'_> {
    /// Returns all of the key's algorithms, of every kind.
    pub(crate) fn algorithms(&self) -> Vec<&'static str> {
        [
            &self.encryption_algorithms[..],
            &self.signing_algorithms,
            &self.mac_algorithms,
            &self.key_agreement_algorithms,
            &self.encapsulation_algorithms,
        ]
        .concat()
    }
}

impl<'a> From<&'a proto::KeyMetadata> for KeyMetadataView<'a> {
    fn from(key: &'a proto::KeyMetadata) -> Self {
        Self {
            key_id: &key.key_id,
            arn: &key.arn,
            account_id: &key.account_id,
            created_ms: key.created_ms,
            key_state: names::key_state_name(key.key_state),
            key_spec: names::key_spec(key.key_spec),
            key_usage: names::key_usage(key.key_usage),
            description: &key.description,
            origin: &key.origin,
            current_version: key.current_version,
            current_key_material_id: &key.current_key_material_id,
            enabled: key.enabled,
            deletion_date_ms: key.deletion_date_ms,
            key_manager: &key.key_manager,
            expiration_model: (key.expiration_model != 0)
                .then(|| names::expiration_model(key.expiration_model)),
            valid_to_ms: (key.valid_to_ms != 0).then_some(key.valid_to_ms),
            encryption_algorithms: enum_names(
                &key.encryption_algorithms,
                names::encryption_algorithm,
            ),
            signing_algorithms: enum_names(&key.signing_algorithms, names::signing_algorithm),
            mac_algorithms: enum_names(&key.mac_algorithms, names::mac_algorithm),
            key_agreement_algorithms: enum_names(
                &key.key_agreement_algorithms,
                names::key_agreement_algorithm,
            ),
            encapsulation_algorithms: enum_names(
                &key.encapsulation_algorithms,
                names::encapsulation_algorithm,
            ),
            multi_region_configuration: MultiRegionConfigurationView::from_key(key),
            restoration: key.restoration.as_ref().map(key_restoration_json),
            records_digests: key.records_digests,
            min_decryption_version: Some(key.min_decryption_version).filter(|it| *it != 0),
        }
    }
}

/// The most recent key operation with a key, in the JSON output of the command line.
#[derive(Serialize)]
pub(crate) struct KeyLastUsageView<'a> {
    /// The name of the most recent key operation, such as `Decrypt`.
    operation: &'a str,
    timestamp_ms: u64,
    key_version: u32,
    /// The sequence number of the operation's event in the audit log.
    event_sequence: u64,
}

impl<'a> From<&'a proto::KeyLastUsage> for KeyLastUsageView<'a> {
    fn from(usage: &'a proto::KeyLastUsage) -> Self {
        Self {
            operation: &usage.operation,
            timestamp_ms: usage.timestamp_ms,
            key_version: usage.key_version,
            event_sequence: usage.event_sequence,
        }
    }
}

/// One version of a key, in the JSON output of `strongroom key rotations`.
#[derive(Serialize)]
pub(crate) struct KeyRotationView<'a> {
    key_version: u32,
    key_material_id: &'a str,
    /// Whether this is the version that encrypts.
    current: bool,
    /// Whether the version is retired, and so does not decrypt.
    retired: bool,
    /// When a rotation created this version, in Unix milliseconds. 0 for the first version, and for
    /// one that awaits its rotation.
    rotation_date_ms: u64,
    /// Whether an `AUTOMATIC` or an `ON_DEMAND` rotation created this version.
    rotation_type: &'static str,
    /// The number of successful key operations with this version.
    use_count: u64,
    last_used_ms: u64,
    /// Whether the version's material is current, only decrypts, or is waiting for a rotation.
    key_material_state: &'static str,
    /// The state and expiry of the version's material, if it is imported.
    #[serde(skip_serializing_if = "Option::is_none")]
    import: Option<MaterialImportView<'a>>,
}

/// The JSON output for the import state of a key version's material.
#[derive(Serialize)]
struct MaterialImportView<'a> {
    /// Whether the cluster currently has this key version's imported material.
    import_state: &'static str,
    key_material_description: &'a str,
    /// When the imported key material expires, in Unix milliseconds, or 0 if it does not.
    valid_to_ms: u64,
}

impl<'a> From<&'a proto::KeyRotation> for KeyRotationView<'a> {
    fn from(rotation: &'a proto::KeyRotation) -> Self {
        Self {
            key_version: rotation.key_version,
            key_material_id: &rotation.key_material_id,
            current: rotation.current,
            rotation_date_ms: rotation.rotation_date_ms,
            rotation_type: names::rotation_type_name(rotation.rotation_type),
            use_count: rotation.use_count,
            retired: rotation.retired,
            last_used_ms: rotation.last_used_ms,
            key_material_state: names::key_material_state(rotation.key_material_state),
            import: (rotation.import_state != 0).then(|| MaterialImportView {
                import_state: names::import_state(rotation.import_state),
                key_material_description: &rotation.key_material_description,
                valid_to_ms: rotation.valid_to_ms,
            }),
        }
    }
}

/// An alias of a key, in the JSON output of the command line.
#[derive(Serialize)]
pub(crate) struct AliasListEntryView<'a> {
    alias_name: &'a str,
    alias_arn: &'a str,
    target_key_id: &'a str,
    created_ms: u64,
    last_updated_ms: u64,
    /// The other keys that the alias has pointed to, the most recent one last.
    earlier_key_ids: &'a [String],
}

impl<'a> From<&'a proto::AliasListEntry> for AliasListEntryView<'a> {
    fn from(alias: &'a proto::AliasListEntry) -> Self {
        Self {
            alias_name: &alias.alias_name,
            alias_arn: &alias.alias_arn,
            target_key_id: &alias.target_key_id,
            created_ms: alias.created_ms,
            last_updated_ms: alias.last_updated_ms,
            earlier_key_ids: &alias.earlier_key_ids,
        }
    }
}

/// A tag of a key, in the JSON output of the command line.
#[derive(Serialize)]
pub(crate) struct KeyTagView<'a> {
    tag_key: &'a str,
    tag_value: &'a str,
}

impl<'a> From<&'a proto::Tag> for KeyTagView<'a> {
    fn from(tag: &'a proto::Tag) -> Self {
        Self { tag_key: &tag.tag_key, tag_value: &tag.tag_value }
    }
}

/// An authentication token without its secret, in the JSON output of the command line.
#[derive(Serialize)]
pub(crate) struct TokenMetadataView<'a> {
    token_id: &'a str,
    principal_id: &'a str,
    principal_name: &'a str,
    /// The token's fixed role, such as `administrator` or `auditor`.
    role: &'static str,
    created_ms: u64,
    expires_ms: u64,
    /// Whether the token still works: it has not expired or been revoked, and its user still has
    /// the role.
    valid: bool,
}

impl<'a> From<&'a proto::TokenMetadata> for TokenMetadataView<'a> {
    fn from(token: &'a proto::TokenMetadata) -> Self {
        Self {
            token_id: &token.token_id,
            principal_id: &token.principal_id,
            principal_name: &token.principal_name,
            role: names::fixed_role_name(token.role),
            created_ms: token.created_ms,
            expires_ms: token.expires_ms,
            valid: token.valid,
        }
    }
}

/// Whether a node is sealed and how it can be unsealed, in the JSON output of the command line.
#[derive(Serialize)]
pub(crate) struct SealStatusView<'a> {
    /// `uninitialised`, `sealed`, `verifying` or `unsealed`.
    state: &'static str,
    /// The total number of shares of the root key, or 0 before `init`.
    shares: u32,
    /// The number of shares needed to unseal, or 0 before `init`.
    threshold: u32,
    /// The number of shares submitted to this node so far. 0 once it has enough.
    progress: u32,
    /// The generation number of the root key, starting at 1.
    seal_epoch: u64,
    cluster_id: &'a str,
    node_id: u64,
    node_name: &'a str,
    /// The version of Strongroom that the node runs.
    version: &'a str,
    /// The Git commit from which the node's program was built.
    commit: &'a str,
    /// The cluster version in use, which all members support.
    cluster_version: u32,
    /// The newest cluster version that this node supports.
    cluster_version_max: u32,
    /// The holder of each share, and when that share was last verified.
    holders: Vec<serde_json::Value>,
    /// The name and state of each of the cluster's auto-unseal methods.
    unsealers: Vec<serde_json::Value>,
    /// When the maintenance window expires, in Unix milliseconds, or 0 if none is open.
    window_ends_ms: u64,
    /// The nodes that can unseal without shares during the maintenance window.
    window_node_ids: &'a [u64],
    /// Whether this node was sealed on purpose, so that only shares can unseal it.
    node_marked: bool,
    /// Whether auto-unseal is suspended in the whole cluster until shares have unsealed a node.
    cluster_marked: bool,
    /// Whose shares a sealed node still needs, such as `1 of carol, dave, erin`.
    waiting_for: &'a str,
    /// The ceremonies, such as a rekey, that are waiting for shares on this node.
    ceremonies: Vec<serde_json::Value>,
}

/// Formats a ceremony that is waiting for shares, for the JSON output of a node's seal status.
fn waiting_ceremony_json(waiting: &proto::WaitingCeremony) -> serde_json::Value {
    let proto::WaitingCeremony { kind, progress, needed } = waiting;
    serde_json::json!({ "kind": kind, "progress": progress, "needed": needed })
}

impl<'a> From<&'a proto::SealStatusResponse> for SealStatusView<'a> {
    fn from(status: &'a proto::SealStatusResponse) -> Self {
        Self {
            state: names::node_state_name(status.state),
            shares: status.shares,
            threshold: status.threshold,
            progress: status.progress,
            seal_epoch: status.seal_epoch,
            cluster_id: &status.cluster_id,
            node_id: status.node_id,
            node_name: &status.node_name,
            version: &status.version,
            commit: &status.commit,
            cluster_version: status.cluster_version,
            cluster_version_max: status.cluster_version_max,
            holders: status.holders.iter().map(|it| serde_json::json!({ "index": it.index, "name": it.name, "proved_ms": it.proved_ms })).collect(),
            unsealers: status.unsealers.iter().map(|it| serde_json::json!({ "name": it.name, "state": it.state })).collect(),
            window_ends_ms: status.window_ends_ms,
            window_node_ids: &status.window_node_ids,
            node_marked: status.node_marked,
            cluster_marked: status.cluster_marked,
            waiting_for: &status.waiting_for,
            ceremonies: status.ceremonies.iter().map(waiting_ceremony_json).collect(),
        }
    }
}

/// One node's seal state, Raft progress and warnings, in the JSON output of `strongroom status`.
#[derive(Serialize)]
pub(crate) struct NodeStatusView<'a> {
    /// Whether the node is sealed, and how it can be unsealed.
    seal: Option<SealStatusView<'a>>,
    /// The node's Raft role, such as `leader`, `follower` or `learner`.
    role: &'a str,
    /// The node's current Raft term.
    term: u64,
    leader_id: u64,
    last_log_index: u64,
    committed_index: u64,
    applied_index: u64,
    snapshot_index: u64,
    /// The hash of the replicated state at `state_hash_index`, which is the same on all nodes.
    /// Empty if there is none yet.
    state_hash: &'a str,
    /// The Raft log index at which `state_hash` was taken.
    state_hash_index: u64,
    /// The number of records in the audit log.
    audit_size: u64,
    /// The root hash of the audit log's Merkle tree, in hexadecimal.
    audit_root: &'a str,
    cluster_time_ms: u64,
    disk_free_bytes: u64,
    uptime_seconds: u64,
    /// When the cluster will next delete or rotate a key automatically, in Unix milliseconds, or 0
    /// if nothing is scheduled.
    next_task_due_ms: u64,
    /// Whether the node's files may still contain deleted key material, in encrypted form.
    erasure_pending: bool,
    /// The number of scheduled key deletions and rotations that are due, but not done.
    tasks_due: u64,
    /// The number of scheduled key deletions and rotations that this node has done since it
    /// started.
    tasks_done: u64,
    /// The rate at which this node does scheduled key deletions and rotations.
    tasks_per_minute: u64,
    /// The number of stored rows that are still encrypted under older barrier epochs.
    rows_to_rewrite: u64,
    /// The work that is left after the latest rekey, or `None` if there was no rekey.
    rekey: Option<RekeyProgressView<'a>>,
    /// Why callers should use another node. Empty if this one is ready.
    not_ready: &'a str,
    /// Why the node refuses all key operations. Empty if it serves them.
    uses_refused: &'a str,
    /// The node's own wall clock, in Unix milliseconds.
    clock_ms: u64,
    /// How far cluster time is ahead of the median of the members' clocks.
    cluster_time_ahead_ms: u64,
    warnings: Vec<NodeWarningView<'a>>,
    /// The number of key versions and KMIP objects that would be lost with all nodes, or `None` if
    /// unknown.
    key_versions_in_no_backup: Option<u64>,
    /// When the oldest key material without a backup was created, in Unix milliseconds, or 0 if
    /// there is none.
    oldest_in_no_backup_ms: Option<u64>,
    /// The latest changes of leader, quorum and members that this node has seen.
    events: Vec<serde_json::Value>,
    /// The network round-trip times from this node to the other members.
    round_trips: Vec<MemberRoundTripView>,
}

/// [`proto::RekeyProgress`] in the JSON output of `strongroom status`.
#[derive(Serialize)]
struct RekeyProgressView<'a> {
    finished: bool,
    keys_replaced: bool,
    rows_left: u64,
    unerased_node_ids: &'a [u64],
    sessions_end_ms: u64,
}

/// The network round-trip time to one other cluster member, in the JSON output of
/// `strongroom status`.
#[derive(Serialize)]
struct MemberRoundTripView {
    node_id: u64,
    round_trip_us: u64,
}

/// A problem that a node reports, in the JSON output of `strongroom status`.
#[derive(Serialize)]
struct NodeWarningView<'a> {
    /// The identifier of the problem, as in the label `kind` of the metric `strongroom_warning`.
    kind: &'a str,
    message: &'a str,
}

impl<'a> From<&'a proto::Warning> for NodeWarningView<'a> {
    fn from(warning: &'a proto::Warning) -> Self {
        Self { kind: &warning.kind, message: &warning.message }
    }
}

impl<'a> From<&'a proto::NodeStatusResponse> for NodeStatusView<'a> {
    fn from(status: &'a proto::NodeStatusResponse) -> Self {
        let measured = status.members.iter().filter(|member| member.round_trip_us > 0);
        Self {
            round_trips: measured
                .map(|member| MemberRoundTripView {
                    node_id: member.node_id,
                    round_trip_us: member.round_trip_us,
                })
                .collect(),
            seal: status.seal.as_ref().map(SealStatusView::from),
            role: &status.role,
            term: status.term,
            leader_id: status.leader_id,
            last_log_index: status.last_log_index,
            committed_index: status.committed_index,
            applied_index: status.applied_index,
            snapshot_index: status.snapshot_index,
            state_hash: &status.state_hash,
            state_hash_index: status.state_hash_index,
            audit_size: status.audit_size,
            audit_root: &status.audit_root,
            cluster_time_ms: status.cluster_time_ms,
            disk_free_bytes: status.disk_free_bytes,
            uptime_seconds: status.uptime_seconds,
            next_task_due_ms: status.next_task_due_ms,
            erasure_pending: status.erasure_pending,
            tasks_due: status.tasks_due,
            tasks_done: status.tasks_done,
            tasks_per_minute: status.tasks_per_minute,
            rows_to_rewrite: status.rows_to_rewrite,
            rekey: status.rekey.as_ref().map(|rekey| RekeyProgressView {
                finished: rekey.finished,
                keys_replaced: rekey.keys_replaced,
                rows_left: rekey.rows_left,
                unerased_node_ids: &rekey.unerased_node_ids,
                sessions_end_ms: rekey.sessions_end_ms,
            }),
            not_ready: &status.not_ready,
            uses_refused: &status.uses_refused,
            clock_ms: status.clock_ms,
            cluster_time_ahead_ms: status.cluster_time_ahead_ms,
            warnings: status.warnings.iter().map(Into::into).collect(),
            events: (status.events.iter())
                .map(|it| serde_json::json!({ "time_ms": it.time_ms, "message": it.message }))
                .collect(),
            key_versions_in_no_backup: status
                .backup_exposure
                .as_ref()
                .map(|exposure| exposure.key_versions),
            oldest_in_no_backup_ms: status
                .backup_exposure
                .as_ref()
                .map(|exposure| exposure.oldest_ms),
        }
    }
}

/// The JSON output for a request that failed on one of several nodes.
#[derive(Serialize)]
pub(crate) struct NodeErrorView<'a> {
    /// The machine-readable reason why the request to this node failed.
    reason: &'a str,
    message: &'a str,
}

impl<'a> From<&'a strongroom_client::Error> for NodeErrorView<'a> {
    fn from(error: &'a strongroom_client::Error) -> Self {
        Self { reason: error.reason(), message: error.message() }
    }
}

/// One node in the JSON output of `strongroom cluster members`.
#[derive(Serialize)]
pub(crate) struct ClusterMemberView<'a> {
    node_id: u64,
    name: &'a str,
    /// The `HOST:PORT` at which the other members reach this node.
    peer_address: &'a str,
    /// Whether the node has a vote in Raft, rather than being a learner.
    voter: bool,
    leader: bool,
    /// The seal state that the node recently reported, such as `sealed`, or else `UNKNOWN`.
    state: &'static str,
    /// The applied Raft log index that the node last reported.
    applied_index: u64,
    /// The time since the node's last report. 0 for the responding node, and for one that has never
    /// reported.
    heard_ms_ago: u64,
    /// This node's clock minus the responding node's clock.
    clock_offset_ms: i64,
    /// The membership change in progress: `AWAITED`, `JOINING`, `LEAVING`, or empty.
    change: &'static str,
    /// Whether this node reaches the responding node, but can't be reached at its peer address.
    unreachable: bool,
}

impl<'a> From<&'a proto::Member> for ClusterMemberView<'a> {
    fn from(member: &'a proto::Member) -> Self {
        Self {
            node_id: member.node_id,
            name: &member.name,
            peer_address: &member.peer_address,
            voter: member.voter,
            leader: member.leader,
            state: names::node_state_name(member.state),
            applied_index: member.applied_index,
            heard_ms_ago: member.heard_ms_ago,
            clock_offset_ms: member.clock_offset_ms,
            unreachable: member.unreachable,
            change: names::member_change(member.change()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_base64_and_enums_are_names() {
        let key = proto::KeyMetadata { key_state: 1, key_spec: 99, ..Default::default() };
        let value = serde_json::to_value(KeyMetadataView::from(&key)).unwrap();
        assert_eq!(value["key_state"], "Enabled");
        assert_eq!(value["key_spec"], "UNKNOWN");
        assert_eq!(serde_json::to_value(Base64(&[255])).unwrap(), "/w==");
    }
}
