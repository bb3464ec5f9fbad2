//! Multi-Region keys: the same key in several clusters, each of which is a region (AWS KMS,
//! "Multi-Region keys").
//!
//! One region has the primary key, and sends the shared properties to the others: id, material and
//! rotation. Everything else, such as policy, state and aliases, is separate in each region. A
//! change is committed locally first, and reaches the other regions afterwards. A new version
//! encrypts only once all regions have its material, so each region can always decrypt what another
//! one encrypted.
//!
//! Each sync message has a generation number, and a region refuses a message that is older than
//! what it knows. A primary region gives up its role before it notifies its successor, so there are
//! never two.

mod receive;
mod send;

use strongroom_audit::Operation;
use strongroom_base::KeyId;
use strongroom_crypto::KeyMaterial;
use strongroom_policy::Key as Of;

pub(crate) use self::send::with_updated_regions;
pub use self::{
    receive::{ReceivedKeySync, ReplicaKeySettings, replica_status, synchronize_multi_region_key},
    send::{
        ReplicaStatus, SyncMessage, SyncPlan, SyncRecipient, SyncResponse, prepare_sync,
        record_sync_response, regions_behind, regions_with_replicas, sync_generation,
    },
};
use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::{AccessRequest, RequestDetail},
    },
    decision::{DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::EventDraft,
    keys::{KeyView, key_for_management, schedule::KeyChange},
    references::KeyReference,
    rows::{Key, KeyPolicy, MultiRegionState, OtherRegion, read::ReadError, tables::RowId},
};

/// The name of the audit event parameter that holds a region.
const REGION_PARAMETER: &str = "region";

/// A validated request about another region of a multi-Region key: to replicate the key there, make
/// it the primary region, or forget it.
pub struct KeyRegionRequest {
    /// The multi-Region key that the request is about.
    key: KeyReference,
    /// The other region: the one to replicate the key to, to make primary, or to forget.
    region: String,
    /// Whether this node's configuration has an address for the other region.
    is_configured: bool,
    /// Only for `ReplicateKey`: the replica's settings, and the value of
    /// `kms:BypassPolicyLockoutSafetyCheck`.
    replica: Option<(ReplicaKeySettings, bool)>,
}

impl KeyRegionRequest {
    /// Validates the region name in the request's `field`. `is_configured` says whether this node
    /// knows the region's address.
    pub fn new(
        key: KeyReference,
        field: &'static str,
        region: String,
        is_configured: bool,
    ) -> Result<Self, Refusal> {
        let problem = match region.len() {
            0 => Some(FieldProblem::Missing),
            1..=64 => None,
            _ => Some(FieldProblem::TooLong { max: 64, unit: "characters" }),
        };
        match problem {
            None => Ok(Self { key, region, is_configured, replica: None }),
            Some(problem) => Err(Refusal::invalid(field, problem)),
        }
    }

    /// Adds the settings of the replica to create.
    #[must_use]
    pub fn with_replica(self, replica: ReplicaKeySettings, bypasses_lockout_check: bool) -> Self {
        Self { replica: Some((replica, bypasses_lockout_check)), ..self }
    }
}

/// Returns a key's regions. Refuses unless it is a multi-Region key whose primary region is this
/// one.
pub(super) fn regions_of_primary_key(
    key: &Key,
    operation: Operation,
) -> Result<MultiRegionState, Refusal> {
    match &key.multi_region {
        Some(regions) if regions.is_primary() => Ok(regions.clone()),
        Some(regions) => Err(regions.primary_only_refusal(key.id, operation)),
        None => Err(Refusal::UnsupportedOperation { key: key.id, operation }),
    }
}

impl MultiRegionState {
    /// Returns the refusal with which a replica responds to an operation that only the primary
    /// region can perform.
    pub(crate) fn primary_only_refusal(&self, key: KeyId, operation: Operation) -> Refusal {
        Refusal::OfPrimaryRegion { key, operation, primary: self.primary.clone() }
    }
}

/// Adds a replica region to a multi-Region key. The region gets the key with the next sync message
/// ([`prepare_sync`]). Until then, the request can be retried.
pub fn replicate_key(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &KeyRegionRequest,
) -> Result<DecisionOutcome<KeyView>, ReadError> {
    const OPERATION: Operation = Operation::ReplicateKey;
    let KeyRegionRequest { key: reference, region, is_configured, replica } = request;
    let event = EventDraft::by_caller(caller, OPERATION)
        .key(reference.local_key_id(ctx.cluster))
        .parameter(REGION_PARAMETER, region);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let mut details = vec![RequestDetail::new(Of::ReplicaRegion, region.as_str())];
    if let Some((replica, bypass)) = replica {
        details.extend(
            replica
                .tags
                .details()
                .into_iter()
                .chain([RequestDetail::bypass_lockout_check(*bypass)]),
        );
    }
    let access_request = AccessRequest { details: &details, ..OPERATION.into() };
    let (key, proof) = or_refuse!(
        reader,
        event,
        key_for_management(&mut reader, caller, access_request, reference)?
    );
    let mut regions = match regions_of_primary_key(&key, OPERATION) {
        Ok(regions) => regions,
        Err(refusal) => return Ok(reader.refuse(event, refusal)),
    };
    let existing_region = regions.others.iter().find(|other| other.region == *region);
    if regions.region == *region || existing_region.is_some_and(|other| other.has_key) {
        return Ok(reader.refuse(event, Refusal::ReplicaExists));
    }
    if !is_configured {
        let problem = FieldProblem::Malformed("one of `regions` in the configuration of this node");
        return Ok(reader.refuse(event, Refusal::invalid("replica_region", problem)));
    }
    if let Some(policy) = replica.as_ref().and_then(|(replica, _)| replica.policy.as_ref()) {
        let primary_policy = reader.find::<KeyPolicy>(RowId::key(key.id))?;
        let checked = policy.check_restrictions_of_replica(
            ctx,
            key.id,
            region.as_str(),
            primary_policy.as_deref(),
        );
        if let Err(refusal) = checked {
            return Ok(reader.refuse(event, refusal));
        }
    }
    let is_new = existing_region.is_none();
    if is_new {
        regions.others.push(OtherRegion { region: region.clone(), has_key: false, generation: 0 });
        regions.others.sort_unstable_by(|a, b| a.region.cmp(&b.region));
    }
    let material = reader.current_material_id(&key)?;
    let after = Key { multi_region: Some(regions), ..Key::clone(&key) };
    let view = KeyView::new(ctx.cluster, &after, material);
    let change = KeyChange::prepare(&mut reader, &key, after)?;
    let request = ChangeRequest::new(OPERATION)
        .with("key", ctx.cluster.key_arn(key.id))
        .with("region", region);
    let request = replica
        .iter()
        .fold(request, |request, (replica, _)| replica.add_to_change_request(request));
    if let Err(refusal) = require_approval(&mut reader, caller, request)? {
        return Ok(reader.refuse(event, refusal));
    }
    let mut writer = reader.finish_reading(proof);
    if is_new {
        change.write(&mut writer);
    }
    Ok(writer.allow(event, view))
}

/// Makes another region the primary one, and returns the key's id. This region is a replica from
/// then on, even before the other one has been notified.
pub fn update_primary_region(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &KeyRegionRequest,
) -> Result<DecisionOutcome<KeyId>, ReadError> {
    const OPERATION: Operation = Operation::UpdatePrimaryRegion;
    let KeyRegionRequest { key: reference, region, .. } = request;
    let event = EventDraft::by_caller(caller, OPERATION)
        .key(reference.local_key_id(ctx.cluster))
        .parameter(REGION_PARAMETER, region);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let access_request = AccessRequest {
        details: &[RequestDetail::new(Of::PrimaryRegion, region.as_str())],
        ..OPERATION.into()
    };
    let (key, proof) = or_refuse!(
        reader,
        event,
        key_for_management(&mut reader, caller, access_request, reference)?
    );
    let regions = match regions_of_primary_key(&key, OPERATION) {
        Ok(regions) => regions,
        Err(refusal) => return Ok(reader.refuse(event, refusal)),
    };
    if regions.primary == *region {
        return Ok(reader.allow(proof, event, key.id));
    }
    if regions.has_pending_version {
        return Ok(reader.refuse(event, Refusal::RotationInProgress { key: key.id }));
    }
    if let Some(new) = regions.others.iter().find(|other| !other.has_key) {
        // The next primary region would not know about this unfinished replica.
        let refusal = Refusal::ReplicationInProgress { key: key.id, region: new.region.clone() };
        return Ok(reader.refuse(event, refusal));
    }
    if !regions.replicas().any(|other| other.region == *region) {
        let problem = FieldProblem::Malformed("a region that has a replica of the key");
        return Ok(reader.refuse(event, Refusal::invalid("primary_region", problem)));
    }
    let regions = MultiRegionState { primary: region.clone(), ..regions }
        .with_next_generation(ctx.cluster_time);
    let after = Key { multi_region: Some(regions), ..Key::clone(&key) };
    let change = KeyChange::prepare(&mut reader, &key, after)?;
    let request = ChangeRequest::new(OPERATION)
        .with("key", ctx.cluster.key_arn(key.id))
        .with("region", region);
    if let Err(refusal) = require_approval(&mut reader, caller, request)? {
        return Ok(reader.refuse(event, refusal));
    }
    let mut writer = reader.finish_reading(proof);
    change.write(&mut writer);
    Ok(writer.allow(event, key.id))
}

/// Removes a permanently lost region from a multi-Region key, so that nothing waits for it any
/// more. If it was the primary region, this region takes over.
pub fn forget_region(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &KeyRegionRequest,
) -> Result<DecisionOutcome<KeyView>, ReadError> {
    const OPERATION: Operation = Operation::ForgetRegion;
    let KeyRegionRequest { key: reference, region, .. } = request;
    let event = EventDraft::by_caller(caller, OPERATION)
        .key(reference.local_key_id(ctx.cluster))
        .parameter(REGION_PARAMETER, region);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    // This region has the primary key afterwards, so conditions see it as the primary region.
    let details = &[RequestDetail::new(Of::PrimaryRegion, ctx.cluster.region.as_str())];
    let access_request = AccessRequest { details, ..OPERATION.into() };
    let (key, proof) = or_refuse!(
        reader,
        event,
        key_for_management(&mut reader, caller, access_request, reference)?
    );
    let Some(regions) = &key.multi_region else {
        let refusal = Refusal::UnsupportedOperation { key: key.id, operation: OPERATION };
        return Ok(reader.refuse(event, refusal));
    };
    if !regions.others.iter().any(|other| other.region == *region) {
        let problem = FieldProblem::Malformed("another region of the key");
        return Ok(reader.refuse(event, Refusal::invalid("region", problem)));
    }
    if !regions.is_primary() && regions.primary != *region {
        // Only the primary region can remove another replica.
        return Ok(reader.refuse(event, regions.primary_only_refusal(key.id, OPERATION)));
    }
    let now = ctx.cluster_time;
    let after = with_updated_regions(&key, regions.without_region(region, now), now);
    let material = reader.must_find::<KeyMaterial>(RowId::material(key.id, after.current_version));
    let view = KeyView::new(ctx.cluster, &after, Some(material?.id()));
    let change = KeyChange::prepare(&mut reader, &key, after)?;
    let request = ChangeRequest::new(OPERATION)
        .with("key", ctx.cluster.key_arn(key.id))
        .with("region", region);
    if let Err(refusal) = require_approval(&mut reader, caller, request)? {
        return Ok(reader.refuse(event, refusal));
    }
    let mut writer = reader.finish_reading(proof);
    change.write(&mut writer);
    Ok(writer.allow(event, view))
}
