//! The receiving side of multi-Region synchronisation: applies a sync message from the primary
//! region.

use strongroom_audit::Operation;
use strongroom_base::{KeyId, KeyVersion, UnixMillis, limits};
use strongroom_crypto::{KeyMaterial, KeySpec, KeyUsage, TransferKey};
use strongroom_store_proto::{self as format, store};

use super::ReplicaStatus;
use crate::{
    access::{
        AuthenticatedCaller,
        approvals::ChangeRequest,
        rights::{AccessProof, AccessRequest, permit_synchronization},
        tags::Tags,
    },
    algorithms::supported_algorithms,
    decision::{DecisionOutcome, DecisionReader, DecisionWriter, ReadOutcome, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::EventDraft,
    hold,
    keys::{KeyDescription, KeyView, key_policies::NewKeyPolicy, schedule::KeyChange},
    references::KeyReference,
    rows::{
        ApprovalRule, Key, KeyManager, KeyOrigin, KeyState, KeyTags, KeyVersionOrigin,
        MultiRegionState, OtherRegion, RotationSchedule, RotationType,
        cluster::ClusterInfo,
        read::ReadError,
        tables::{RowId, RowTable},
    },
};

/// The operation under which a sync message from a multi-Region key's primary region is authorised
/// and audited.
const OPERATION: Operation = Operation::SynchronizeMultiRegionKey;

/// The settings of a new replica key that it does not share with the primary key.
pub struct ReplicaKeySettings {
    pub description: KeyDescription,
    pub tags: Tags,
    /// The replica's key policy, or `None` for the default one.
    pub policy: Option<NewKeyPolicy>,
}

impl ReplicaKeySettings {
    /// Adds the replica's policy and tags, which control access to it, to the description that an
    /// approver sees.
    pub(super) fn add_to_change_request(&self, request: ChangeRequest) -> ChangeRequest {
        let policy = self.policy.iter().map(NewKeyPolicy::text);
        let request = policy.fold(request, |request, policy| request.with("policy", policy));
        let tags = self.tags.pairs();
        tags.fold(request, |request, (key, value)| request.with(&format!("tag {key}"), value))
    }
}

/// When and why a key version was created by rotation. `None` for the first version.
type VersionRotation = Option<(UnixMillis, RotationType)>;

/// A decrypted and validated sync message from another region about a multi-Region key.
pub struct ReceivedKeySync {
    /// The id of the multi-Region key that the other region's sync message is about.
    key: KeyId,
    /// The unencrypted part of the sync message: the key's regions, generation, current version and
    /// rotation schedule.
    metadata: store::ToldKey,
    /// The type of the multi-Region key's material, which must match that of an existing replica.
    spec: KeySpec,
    /// The kind of operations that the multi-Region key is for, which must match that of an
    /// existing replica.
    usage: KeyUsage,
    /// The decrypted key versions that the primary region sent, in ascending order, each with the
    /// rotation that created it.
    materials: Vec<(KeyVersion, KeyMaterial, VersionRotation)>,
    /// The description, tags and policy with which to create the replica, or `None` if the sender
    /// expects that it exists.
    replica_settings: Option<ReplicaKeySettings>,
}

impl ReceivedKeySync {
    /// Decrypts and validates a sync message that was encrypted to the key pair `transfer`. `encoded_metadata`
    /// is the key's unencrypted metadata. `replica_settings` is given if the key may have to be created
    /// here.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidCiphertext`] if the message does not decrypt, and
    /// [`Refusal::InvalidArgument`] if it is inconsistent.
    pub fn decrypt(
        transfer: &TransferKey,
        encoded_metadata: &[u8],
        encrypted_material: &[u8],
        replica_settings: Option<ReplicaKeySettings>,
    ) -> Result<Self, Refusal> {
        const MALFORMED_SYNC_MESSAGE: FieldProblem =
            FieldProblem::Malformed("what another region's cluster sends");
        let malformed = || Refusal::invalid("about", MALFORMED_SYNC_MESSAGE);
        let payload = transfer
            .unwrap_material(encoded_metadata, encrypted_material)
            .map_err(|_| Refusal::InvalidCiphertext)?;
        let metadata: store::ToldKey =
            format::decode("ToldKey", encoded_metadata).map_err(|_| malformed())?;
        let (mut rest, mut materials) = (payload.expose(), Vec::new());
        let spec = KeySpec::from_name(&metadata.key_spec).ok_or_else(malformed)?;
        for version in &metadata.versions {
            let (len, after) = rest.split_first_chunk().ok_or_else(malformed)?;
            let len = usize::try_from(u32::from_be_bytes(*len)).map_err(|_| malformed())?;
            let (material, after) = after.split_at_checked(len).ok_or_else(malformed)?;
            rest = after;
            let material = KeyMaterial::decode(material).map_err(|_| malformed())?;
            let rotated = match RotationType::from_number(version.rotation_type) {
                Some(rotation_type) => Some((UnixMillis(version.created_ms), rotation_type)),
                None if version.version == KeyVersion::FIRST.0 => None,
                None => return Err(malformed()),
            };
            let is_possible = (1..=limits::VERSIONS_MAX).contains(&(version.version as usize));
            if material.spec() != spec || !is_possible {
                return Err(malformed());
            }
            materials.push((KeyVersion(version.version), material, rotated));
        }
        let id = KeyId::from_slice(&metadata.key_id).ok().filter(KeyId::is_multi_region);
        let usage = KeyUsage::from_name(&metadata.key_usage);
        let usage = usage.filter(|usage| !supported_algorithms(spec, *usage).is_empty());
        let are_consecutive = materials.windows(2).all(|pair| pair[0].0.0 + 1 == pair[1].0.0);
        let is_whole = rest.is_empty()
            && are_consecutive
            && metadata.current_version > 0
            && metadata.generation > 0
            && metadata.regions.contains(&metadata.primary_region);
        Ok(Self {
            key: id.filter(|_| is_whole).ok_or_else(malformed)?,
            spec,
            usage: usage.ok_or_else(malformed)?,
            metadata,
            materials,
            replica_settings,
        })
    }

    /// Checks that the message is addressed to this cluster's partition, account and region.
    fn check_recipient(&self, cluster: &ClusterInfo) -> Result<(), Refusal> {
        let store::ToldKey { partition, account, region, regions, .. } = &self.metadata;
        let is_ours = partition == cluster.partition.as_str()
            && account == cluster.account.as_str()
            && region == cluster.region.as_str()
            && regions.contains(region);
        let problem =
            FieldProblem::Malformed("for the partition, account and region of this cluster");
        if is_ours { Ok(()) } else { Err(Refusal::invalid("about", problem)) }
    }

    /// Returns the key's current version and its highest version as they would be after this
    /// message. Returns `None` if any version would be missing.
    fn resulting_versions(&self, key: Option<&Key>) -> Option<(u32, u32)> {
        let highest_local_version = key.map_or(0, Key::last_version);
        let first =
            self.materials.first().map_or(highest_local_version + 1, |(version, ..)| version.0);
        let last = self
            .materials
            .last()
            .map_or(highest_local_version, |(version, ..)| version.0.max(highest_local_version));
        let current = self.metadata.current_version.max(key.map_or(0, |key| key.current_version.0));
        let is_whole =
            first <= highest_local_version + 1 && (current == last || current + 1 == last);
        is_whole.then_some((current, last))
    }

    /// Returns this region's view of the key's regions after this message.
    fn resulting_regions(
        &self,
        before: Option<&Key>,
        has_pending_version: bool,
        now: UnixMillis,
    ) -> MultiRegionState {
        let metadata = &self.metadata;
        let before = before.and_then(|key| key.multi_region.as_ref());
        let others = metadata.regions.iter().filter(|region| **region != metadata.region);
        let others = others.map(|region| OtherRegion {
            region: region.clone(),
            has_key: true,
            generation: self.confirmed_generation(before, region),
        });
        let regions = MultiRegionState {
            region: metadata.region.clone(),
            primary: metadata.primary_region.clone(),
            generation: metadata.generation,
            others: others.collect(),
            has_pending_version,
            behind_since: None,
        };
        regions.with_behind_since_updated(now)
    }

    /// Returns the generation that another region is known to have after this message.
    fn confirmed_generation(&self, before: Option<&MultiRegionState>, region: &str) -> u64 {
        let metadata = &self.metadata;
        let is_handover = metadata.primary_region == metadata.region;
        match before {
            _ if !is_handover => metadata.generation,
            // The request and the background job can both send a handover. The second copy must not
            // undo what was confirmed, or the key could not be rotated until the next sync.
            Some(before) if before.is_primary() && before.generation == metadata.generation => {
                let known = before.others.iter().find(|other| other.region == region);
                known.map_or(0, |other| other.generation)
            }
            // A new primary region must still synchronise all regions except the former primary.
            Some(before) if before.primary == region => metadata.generation,
            _ => 0,
        }
    }

    /// Returns the primary key's automatic rotation settings from the sync message, or `None` if
    /// rotation is off.
    fn rotation_schedule(&self) -> Option<RotationSchedule> {
        let store::ToldKey { rotation_period_days, next_rotation_ms, .. } = self.metadata;
        (rotation_period_days > 0 && next_rotation_ms > 0).then_some(RotationSchedule {
            period_days: rotation_period_days,
            next: UnixMillis(next_rotation_ms),
        })
    }
}

/// Returns what this region has of a multi-Region key, so that the primary region knows what to
/// send.
pub fn replica_status(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    key: KeyId,
) -> ReadOutcome<ReplicaStatus> {
    let mut reader = DecisionReader::for_caller(ctx, caller);
    if let Err(refusal) = permit_synchronization(&mut reader, caller, &KeyReference::Id(key))? {
        return Ok(Err(refusal));
    }
    let Some(key) = reader.find::<Key>(RowId::key(key))? else {
        return Ok(Ok(ReplicaStatus::default()));
    };
    let versions = key.last_version();
    let last = reader.must_find::<KeyMaterial>(RowId::material(key.id, KeyVersion(versions)))?;
    let regions = key.multi_region.as_ref();
    Ok(Ok(ReplicaStatus {
        versions,
        last_material: Some(last.id()),
        generation: regions.map_or(0, |regions| regions.generation),
        is_primary: regions.is_some_and(MultiRegionState::is_primary),
    }))
}

/// Applies a sync message from a key's primary region: creates the replica, or updates the shared
/// properties. Refuses a message that is older than what this region knows, so that the sender does
/// not take it as applied.
pub fn synchronize_multi_region_key(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    received: &ReceivedKeySync,
) -> Result<DecisionOutcome<KeyView>, ReadError> {
    let event = EventDraft::by_caller(caller, OPERATION).key(Some(received.key));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let allowed = permit_synchronization(&mut reader, caller, &KeyReference::Id(received.key))?;
    let proof = or_refuse!(reader, event, allowed);
    or_refuse!(reader, event, received.check_recipient(ctx.cluster));
    // Nothing proves that the caller is a region. Under the second-person rule, a lone
    // administrator must not be able to give a key material of their choosing.
    if let Some(role) = caller.role_ceiling()
        && reader.find::<ApprovalRule>(RowId::singleton())?.is_some()
    {
        return Ok(reader.refuse(event, Refusal::AccessDenied { role, operation: OPERATION }));
    }
    let event = event.version(KeyVersion(received.metadata.current_version));
    let mut outcome = match reader.find::<Key>(RowId::key(received.key))? {
        // A success would tell the primary region that this region can't lose the version, which is
        // not yet true.
        Some(key) if hold::has_held_version(ctx, &key)? => {
            Ok(reader.refuse(event, Refusal::MaterialHeld { key: key.id }))
        }
        Some(key) => update_replica(reader, proof, event, &key, received),
        None => create_replica(reader, proof, caller, event, received),
    }?;
    // The sending region has the same material.
    outcome.decision.needs_backups = false;
    Ok(outcome)
}

/// The key versions in a sync message that this region lacks: row id, material and origin.
type NewVersions<'a> = Vec<(RowId, &'a KeyMaterial, Option<KeyVersionOrigin>)>;

/// Returns the key versions in a sync message that this region does not have yet.
fn missing_replica_versions<'a>(
    reader: &mut DecisionReader<'_>,
    received: &'a ReceivedKeySync,
) -> Result<NewVersions<'a>, ReadError> {
    let mut new = Vec::new();
    for (version, material, rotated) in &received.materials {
        let row = RowId::material(received.key, *version);
        if reader.find::<KeyMaterial>(row)?.is_some() {
            continue;
        }
        reader.expect_absent(RowTable::KeyVersions, row);
        let material_id = material.id();
        let origin = rotated.map(|(created, rotation)| KeyVersionOrigin {
            material: material_id,
            created,
            rotation,
        });
        new.push((row, material, origin));
    }
    Ok(new)
}

/// Stores the key material and origin of each version that a multi-Region sync message added.
fn write_replica_versions(writer: &mut DecisionWriter, versions: NewVersions<'_>) {
    for (row, material, origin) in versions {
        // Copy the material, because the message is needed again if this decision is superseded.
        writer.put(row, material.duplicate());
        if let Some(origin) = origin {
            writer.put(row, origin);
        }
    }
}

/// Applies a sync message to a key that this region already has.
fn update_replica(
    mut reader: DecisionReader<'_>,
    proof: AccessProof,
    event: EventDraft,
    key: &Key,
    received: &ReceivedKeySync,
) -> Result<DecisionOutcome<KeyView>, ReadError> {
    let (metadata, cluster) = (&received.metadata, reader.ctx.cluster);
    let Some(before) = &key.multi_region else {
        return Ok(reader.refuse(event, Refusal::KeyNotFound));
    };
    let is_handed_over = metadata.primary_region == metadata.region;
    // If two regions both claim to be primary, the one with the higher generation wins.
    let is_newer = match before.is_primary() && !is_handed_over {
        true => metadata.generation > before.generation,
        false => metadata.generation >= before.generation,
    };
    let form = |problem| Refusal::invalid("about", FieldProblem::Malformed(problem));
    if !is_newer {
        return Ok(reader.refuse(event, form("newer than what this region knows")));
    }
    let versions = received.resulting_versions(Some(key));
    let is_same = (key.spec, key.usage) == (received.spec, received.usage);
    let Some((current, last)) = versions.filter(|_| is_same) else {
        return Ok(reader.refuse(event, form("about the same key, with all its versions")));
    };
    let versions = missing_replica_versions(&mut reader, received)?;
    let now = reader.ctx.cluster_time;
    let mut after = Key {
        current_version: KeyVersion(current),
        rotation: received.rotation_schedule(),
        multi_region: Some(received.resulting_regions(Some(key), last > current, now)),
        ..key.clone()
    };
    if is_handed_over && key.state == KeyState::PendingDeletion {
        // The primary key must be deleted last, so becoming primary cancels a pending deletion.
        (after.state, after.deletion) = (KeyState::Disabled, None);
    }
    let mut material = |version| {
        let row = RowId::material(key.id, KeyVersion(version));
        let new = versions.iter().find(|(new, ..)| *new == row);
        match new {
            Some((_, material, _)) => Ok(material.id()),
            None => Ok::<_, ReadError>(reader.must_find::<KeyMaterial>(row)?.id()),
        }
    };
    let (material, senders_material) = (material(current)?, material(metadata.current_version)?);
    if senders_material.0.as_slice() != metadata.material_id {
        // The other cluster was rolled back to before a rotation, and has rotated again.
        return Ok(reader.refuse(event, Refusal::IncorrectKeyMaterial));
    }
    let view = KeyView::new(cluster, &after, Some(material));
    let change = KeyChange::prepare(&mut reader, key, after)?;
    let mut writer = reader.finish_reading(proof);
    write_replica_versions(&mut writer, versions);
    change.write(&mut writer);
    Ok(writer.allow(event, view))
}

/// Creates this region's replica of a multi-Region key from the primary region's sync message.
fn create_replica(
    mut reader: DecisionReader<'_>,
    proof: AccessProof,
    caller: &AuthenticatedCaller,
    event: EventDraft,
    received: &ReceivedKeySync,
) -> Result<DecisionOutcome<KeyView>, ReadError> {
    let (metadata, ctx) = (&received.metadata, reader.ctx);
    let Some(ReplicaKeySettings { description, tags, policy }) = &received.replica_settings else {
        // The sender assumed that the key exists here, so it must have been deleted.
        return Ok(reader.refuse(event, Refusal::KeyNotFound));
    };
    let Some((current, last)) = received.resulting_versions(None) else {
        let problem = FieldProblem::Malformed("complete: the key is new here");
        return Ok(reader.refuse(event, Refusal::invalid("about", problem)));
    };
    let event = tags.add_to_event(event);
    let own_policy =
        policy.as_ref().map(|policy| policy.to_row(&mut reader)).transpose()?.flatten();
    let id = RowId::key(received.key);
    let key = Key {
        id: received.key,
        account: ctx.cluster.account.clone(),
        spec: received.spec,
        usage: received.usage,
        state: KeyState::Enabled,
        description: description.as_str().to_owned(),
        created: UnixMillis(metadata.created_ms),
        current_version: KeyVersion(current),
        origin: KeyOrigin::AwsKms,
        created_by: caller.principal_id(),
        deletion: None,
        rotation: received.rotation_schedule(),
        manager: KeyManager::Customer,
        valid_to: None,
        next_expiry: None,
        has_policy: own_policy.is_some(),
        has_grants: false,
        restoration: None,
        records_digests: false,
        exposed_through: None,
        min_decryption_version: KeyVersion::FIRST,
        multi_region: Some(received.resulting_regions(None, last > current, ctx.cluster_time)),
    };
    if let Some(policy) = policy {
        let access_request =
            AccessRequest { details: &[policy.bypass_detail()], ..OPERATION.into() };
        let key_without_policy = Key { has_policy: false, ..key.clone() };
        if let Err(refusal) = policy.check_principals_and_lockout(
            &mut reader,
            caller,
            access_request,
            &key_without_policy,
        )? {
            return Ok(reader.refuse(event, refusal));
        }
        reader.expect_absent(RowTable::KeyPolicies, id);
    }
    if !tags.is_empty() {
        reader.expect_absent(RowTable::KeyTags, id);
    }
    let versions = missing_replica_versions(&mut reader, received)?;
    let current = RowId::material(key.id, key.current_version);
    let Some((_, material, _)) = versions.iter().find(|(row, ..)| *row == current) else {
        let problem = FieldProblem::Malformed("complete: the key is new here");
        return Ok(reader.refuse(event, Refusal::invalid("about", problem)));
    };
    let view = KeyView::new(ctx.cluster, &key, Some(material.id()));
    let mut writer = reader.finish_reading(proof);
    write_replica_versions(&mut writer, versions);
    if !tags.is_empty() {
        writer.put(id, KeyTags::default().with(tags));
    }
    if let Some(policy) = own_policy {
        writer.put(id, policy);
    }
    writer.put(id, key);
    Ok(writer.allow(event, view))
}
