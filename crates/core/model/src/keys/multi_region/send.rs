//! The sending side of multi-Region synchronisation: builds sync messages for other regions, and
//! records their responses.

use strongroom_audit::Operation;
use strongroom_base::{KeyId, KeyVersion, MaterialId, UnixMillis};
use strongroom_crypto::{Entropy, KeyMaterial, Nonces, SecretBytes, wrap_for_transfer};
use strongroom_store_proto::{self as format, store};

use super::REGION_PARAMETER;
use crate::{
    access::rights::AccessProof,
    decision::{Decision, DecisionReader},
    decision_context::DecisionContext,
    events::EventDraft,
    hold,
    keys::schedule::KeyChange,
    rows::{Key, KeyVersionOrigin, MultiRegionState, OtherRegion, read::ReadError, tables::RowId},
};

/// What another region has of a multi-Region key, as it reports before a synchronisation.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The number of key versions that the region has, including one that is not in use yet.
    pub versions: u32,
    /// The id of the key material of the region's highest version.
    pub last_material: Option<MaterialId>,
    /// The generation of the last sync message that the region applied, or 0 if there was none.
    pub generation: u64,
    /// Whether the region considers itself the primary region.
    pub is_primary: bool,
}

/// The recipient of a sync message: a region, the public key to encrypt the material to, and what
/// the region already has.
#[derive(Clone, Copy)]
pub struct SyncRecipient<'a> {
    /// The name of the region to which the multi-Region key's sync message is sent.
    pub region: &'a str,
    /// The public half of the region's transfer key pair.
    pub public_key: &'a [u8],
    /// What the region already has of the key.
    pub status: ReplicaStatus,
    /// Whether the region may have to create the key.
    pub is_new: bool,
}

/// A message that brings another region up to date about a multi-Region key.
pub struct SyncMessage {
    /// The generation of the key's shared properties that the message carries.
    pub generation: u64,
    /// The key's encoded metadata, which is not encrypted.
    pub metadata: Vec<u8>,
    /// The key material of the versions that the region lacks, encrypted to that region.
    pub material: Vec<u8>,
}

/// The result of preparing a synchronisation: a message to send, or the reason why there is none.
pub enum SyncPlan {
    /// Send this message. It may leave the cluster only after the decision, which records that, is
    /// admitted.
    Message(Box<Decision>, SyncMessage),
    /// There is nothing to send: the region is the primary one, and already has this generation,
    /// which is at least ours.
    AlreadyUpToDate(u64),
    /// There is nothing to send: the region no longer has the key.
    KeyDeleted,
    /// This region is behind: the other one has newer versions.
    Behind,
    /// The region has different key material, because one of the clusters was rolled back to an old
    /// backup.
    Diverged,
    /// Nothing can be sent yet, because a version is still waiting for continuous backup.
    MaterialHeld,
    /// Nothing can be encrypted for the public key that the region has sent.
    UnusablePublicKey,
}

/// Returns the generation of a multi-Region key's shared properties in this region, or 0 if there
/// is no such key.
pub fn sync_generation(ctx: &DecisionContext<'_>, key: KeyId) -> Result<u64, ReadError> {
    let key = DecisionReader::for_cluster(ctx).find::<Key>(RowId::key(key))?;
    let regions = key.as_ref().and_then(|key| key.multi_region.as_ref());
    Ok(regions.map_or(0, |regions| regions.generation))
}

/// Returns the regions that still need a sync message about a key.
pub fn regions_behind(ctx: &DecisionContext<'_>, key: KeyId) -> Result<Vec<String>, ReadError> {
    let key = DecisionReader::for_cluster(ctx).find::<Key>(RowId::key(key))?;
    let regions = key.as_ref().and_then(|key| key.multi_region.as_ref());
    let behind = regions.into_iter().flat_map(MultiRegionState::outdated_regions);
    Ok(behind.map(|other| other.region.clone()).collect())
}

/// Returns a key's other regions if this is its primary region, and none otherwise.
pub fn regions_with_replicas(
    ctx: &DecisionContext<'_>,
    key: KeyId,
) -> Result<Vec<String>, ReadError> {
    let key = DecisionReader::for_cluster(ctx).find::<Key>(RowId::key(key))?;
    let regions = key.as_ref().and_then(|key| key.multi_region.as_ref());
    let others = regions.filter(|it| it.is_primary()).into_iter().flat_map(|it| &it.others);
    Ok(others.map(|other| other.region.clone()).collect())
}

/// Prepares the sync message for one region, with the key material encrypted to it. Returns `None`
/// if the key does not have that region, or if the region's public key is invalid.
pub fn prepare_sync(
    ctx: &DecisionContext<'_>,
    key: KeyId,
    recipient: SyncRecipient<'_>,
    mut entropy: &mut dyn Entropy,
) -> Result<Option<SyncPlan>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let Some(key) = reader.find::<Key>(RowId::key(key))? else { return Ok(None) };
    let Some(regions) = &key.multi_region else { return Ok(None) };
    let Some(other) = regions.others.iter().find(|other| other.region == recipient.region) else {
        return Ok(None);
    };
    let replica_status = recipient.status;
    if replica_status.versions == 0 && !recipient.is_new {
        return Ok(Some(SyncPlan::KeyDeleted));
    }
    if !regions.is_primary()
        && replica_status.is_primary
        && replica_status.generation >= regions.generation
    {
        return Ok(Some(SyncPlan::AlreadyUpToDate(replica_status.generation)));
    }
    if replica_status.versions > key.last_version() {
        return Ok(Some(SyncPlan::Behind));
    }
    if !has_same_material(&mut reader, &key, replica_status)? {
        return Ok(Some(SyncPlan::Diverged));
    }
    if hold::has_held_version(ctx, &key)? {
        return Ok(Some(SyncPlan::MaterialHeld));
    }
    let (mut regions, mut change) = (regions.clone(), None);
    if replica_status.generation >= regions.generation
        && replica_status.generation > other.generation
    {
        // A response was lost, or this cluster was rolled back. Advance past the region's
        // generation, so that it accepts this message.
        regions.generation = replica_status.generation;
        regions = regions.with_next_generation(ctx.cluster_time);
        let after = Key { multi_region: Some(regions.clone()), ..Key::clone(&key) };
        change = Some(KeyChange::prepare(&mut reader, &key, after)?);
    }
    let (mut materials, mut versions) = (Vec::new(), Vec::new());
    for version in (replica_status.versions + 1..=key.last_version()).map(KeyVersion) {
        let row = RowId::material(key.id, version);
        materials.push(reader.must_find::<KeyMaterial>(row)?.encode());
        let origin = reader.find::<KeyVersionOrigin>(row)?;
        versions.push(store::ToldVersion {
            version: version.0,
            created_ms: origin.as_ref().map_or(0, |origin| origin.created.0),
            rotation_type: origin.as_ref().map_or(0, |origin| origin.rotation.number()),
        });
    }
    let metadata = format::encode(&build_sync_metadata(
        &mut reader,
        &key,
        &regions,
        recipient.region,
        versions,
    )?);
    let nonces = Nonces::generate(&mut entropy);
    let payload = join_length_prefixed(&materials);
    let encrypted = wrap_for_transfer(recipient.public_key, nonces, &metadata, payload.expose());
    let Ok(material) = encrypted else { return Ok(Some(SyncPlan::UnusablePublicKey)) };
    let event = EventDraft::by_cluster(Operation::SynchronizeMultiRegionKey)
        .key(Some(key.id))
        .parameter(REGION_PARAMETER, recipient.region);
    let message = SyncMessage { generation: regions.generation, metadata, material };
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    if let Some(change) = change {
        change.write(&mut writer);
    }
    Ok(Some(SyncPlan::Message(Box::new(writer.finish(event)), message)))
}

/// Returns whether the region's highest key version has the same material as that version has here.
fn has_same_material(
    reader: &mut DecisionReader<'_>,
    key: &Key,
    replica_status: ReplicaStatus,
) -> Result<bool, ReadError> {
    if replica_status.versions == 0 {
        return Ok(true);
    }
    let row = RowId::material(key.id, KeyVersion(replica_status.versions));
    Ok(replica_status.last_material == Some(reader.must_find::<KeyMaterial>(row)?.id()))
}

/// Builds the unencrypted part of the message that brings `region` up to date about a multi-Region
/// key.
fn build_sync_metadata(
    reader: &mut DecisionReader<'_>,
    key: &Key,
    regions: &MultiRegionState,
    region: &str,
    versions: Vec<store::ToldVersion>,
) -> Result<store::ToldKey, ReadError> {
    let mut names: Vec<String> = regions.replicas().map(|other| other.region.clone()).collect();
    names.extend([regions.region.clone(), region.to_owned()]);
    names.sort_unstable();
    names.dedup();
    let current = reader.must_find::<KeyMaterial>(RowId::material(key.id, key.current_version))?;
    Ok(store::ToldKey {
        key_id: key.id.as_bytes().to_vec(),
        partition: reader.ctx.cluster.partition.as_str().to_owned(),
        account: key.account.as_str().to_owned(),
        region: region.to_owned(),
        primary_region: regions.primary.clone(),
        regions: names,
        generation: regions.generation,
        key_spec: key.spec.name().to_owned(),
        key_usage: key.usage.name().to_owned(),
        created_ms: key.created.0,
        current_version: key.current_version.0,
        rotation_period_days: key.rotation.map_or(0, |rotation| rotation.period_days),
        next_rotation_ms: key.rotation.map_or(0, |rotation| rotation.next.0),
        versions,
        material_id: current.id().0.to_vec(),
    })
}

/// Concatenates key materials, each prefixed with its length in four big-endian bytes.
fn join_length_prefixed(materials: &[SecretBytes]) -> SecretBytes {
    let total = materials.iter().map(|material| 4 + material.len()).sum();
    SecretBytes::init_with(total, |mut rest| {
        for material in materials {
            let len = u32::try_from(material.len()).expect("material has 5 KiB at most");
            let (head, after) = std::mem::take(&mut rest).split_at_mut(4);
            head.copy_from_slice(&len.to_be_bytes());
            let (body, after) = after.split_at_mut(material.len());
            body.copy_from_slice(material.expose());
            rest = after;
        }
    })
}

/// A region's response to a sync message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncResponse {
    /// The region has the key, at this generation.
    Applied(u64),
    /// The region no longer has the key. The value is the generation of the message that it
    /// responded to.
    KeyDeleted(u64),
}

/// Records a region's response to a sync message. If a new key version was waiting only for this
/// region, it becomes the current one. Returns `None` if nothing changes.
pub fn record_sync_response(
    ctx: &DecisionContext<'_>,
    key: KeyId,
    region: &str,
    response: SyncResponse,
) -> Result<Option<Decision>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let Some(key) = reader.find::<Key>(RowId::key(key))? else { return Ok(None) };
    let Some(before) = &key.multi_region else { return Ok(None) };
    let (mut regions, now) = (before.clone(), ctx.cluster_time);
    match response {
        SyncResponse::KeyDeleted(generation) if generation == before.generation => {
            regions = regions.without_region(region, now);
        }
        // The response is to an outdated message.
        SyncResponse::KeyDeleted(_) => return Ok(None),
        SyncResponse::Applied(generation) => {
            let Some(position) = regions.others.iter().position(|other| other.region == region)
            else {
                return Ok(None);
            };
            let is_new = !regions.others[position].has_key;
            let confirmed_generation = regions.others[position].generation.max(generation);
            let is_up_to_date = confirmed_generation == regions.generation;
            regions.others[position] = OtherRegion {
                has_key: true,
                generation: confirmed_generation,
                region: region.to_owned(),
            };
            if regions.is_primary() && is_new {
                // The other regions must learn about the new replica, which itself is already up to
                // date.
                regions = regions.with_next_generation(now);
                if is_up_to_date {
                    regions.others[position].generation = regions.generation;
                }
            }
        }
    }
    let after = with_updated_regions(&key, regions.with_behind_since_updated(now), now);
    if after == *key {
        return Ok(None);
    }
    let event = EventDraft::by_cluster(Operation::SynchronizeMultiRegionKey)
        .key(Some(key.id))
        .version(after.current_version)
        .parameter(REGION_PARAMETER, region);
    let change = KeyChange::prepare(&mut reader, &key, after)?;
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    change.write(&mut writer);
    Ok(Some(writer.finish(event)))
}

/// Returns the key with its regions replaced. A waiting key version becomes the current one as soon
/// as all regions have it.
pub(crate) fn with_updated_regions(
    key: &Key,
    mut regions: MultiRegionState,
    now: UnixMillis,
) -> Key {
    let mut current_version = key.current_version;
    let all_replicas_have_it =
        regions.replicas().all(|other| other.generation >= regions.generation);
    if regions.is_primary() && regions.has_pending_version && all_replicas_have_it {
        current_version = KeyVersion(current_version.0 + 1);
        regions =
            MultiRegionState { has_pending_version: false, ..regions }.with_next_generation(now);
    }
    Key { current_version, multi_region: Some(regions), ..key.clone() }
}
