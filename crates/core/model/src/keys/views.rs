//! What callers can read about a key: its metadata, and its public key.

use strongroom_audit::Operation;
use strongroom_base::{AccountId, KeyId, KeyVersion, MaterialId, UnixMillis};
use strongroom_crypto::{KeyMaterial, KeySpec, KeyUsage};

use crate::{
    access::{AuthenticatedCaller, rights::read_key_if_permitted},
    decision::ReadOutcome,
    decision_context::DecisionContext,
    errors::Refusal,
    hold,
    keys::{
        capabilities::require_support, import::require_unexpired_material, states::require_state,
    },
    references::KeyReference,
    rows::{
        Key, KeyImports, KeyManager, KeyOrigin, KeyState, MultiRegionState, RestorationInfo,
        cluster::ClusterInfo, tables::RowId,
    },
};

/// A key's metadata (AWS KMS, `KeyMetadata`). Not `Debug`, because the description is private to
/// the key's owner.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyView {
    pub id: KeyId,
    pub arn: String,
    /// The account that owns the key.
    pub account: AccountId,
    /// When the key was created.
    pub created: UnixMillis,
    /// The KMS key's life-cycle state, such as enabled, disabled or pending deletion.
    pub state: KeyState,
    /// The type of the key material, such as `RSA_2048`.
    pub spec: KeySpec,
    /// The kind of operations that the key is for, such as signing.
    pub usage: KeyUsage,
    pub description: String,
    /// Whether the key material was generated or imported.
    pub origin: KeyOrigin,
    /// The key version that is used for encryption.
    pub current_version: KeyVersion,
    /// The id of the current version's key material, or `None` if the key never had any.
    pub current_material: Option<MaterialId>,
    /// Whether that key material is present. Imported material can be deleted or expire.
    pub has_material: bool,
    /// The earliest expiry among the imported materials that the key needs.
    pub valid_to: Option<UnixMillis>,
    /// The cluster time from which the key may be deleted. Set only in the state
    /// [`KeyState::PendingDeletion`].
    pub deletion: Option<UnixMillis>,
    /// Whether this is a customer-managed or a service-managed key.
    pub manager: KeyManager,
    /// The key's regions, if it is a multi-Region key.
    pub multi_region: Option<MultiRegionView>,
    /// Set if the key, or some of its versions, were restored from a backup.
    pub restoration: Option<Box<RestorationInfo>>,
    /// Whether audit events record the digests of the messages that the key signs.
    pub records_digests: bool,
    /// The version below which all are retired, if any is.
    pub retired_before: Option<KeyVersion>,
}

/// The regions of a multi-Region key (AWS KMS, `MultiRegionConfiguration`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MultiRegionView {
    /// Whether this region has the primary key.
    pub is_primary: bool,
    /// The region and ARN of the primary key.
    pub primary: (String, String),
    /// The region and ARN of each replica.
    pub replicas: Vec<(String, String)>,
}

impl MultiRegionView {
    fn new(cluster: &ClusterInfo, id: KeyId, regions: &MultiRegionState) -> Self {
        let key = |region: &str| (region.to_owned(), cluster.key_arn_in_region(region, id));
        let all = regions.replicas().map(|other| other.region.as_str()).chain([&*regions.region]);
        let mut replicas: Vec<_> = all.filter(|it| *it != regions.primary).map(key).collect();
        replicas.sort_unstable();
        Self { is_primary: regions.is_primary(), primary: key(&regions.primary), replicas }
    }
}

impl KeyView {
    pub(crate) fn new(
        cluster: &ClusterInfo,
        key: &Key,
        current_material: Option<MaterialId>,
    ) -> Self {
        Self {
            id: key.id,
            arn: cluster.key_arn(key.id),
            account: key.account.clone(),
            created: key.created,
            state: key.state,
            spec: key.spec,
            usage: key.usage,
            description: key.description.clone(),
            origin: key.origin,
            current_version: key.current_version,
            current_material,
            has_material: current_material.is_some() && key.state != KeyState::PendingImport,
            valid_to: key.valid_to,
            deletion: key.deletion.map(|deletion| deletion.date),
            manager: key.manager,
            restoration: key.restoration.clone(),
            records_digests: key.records_digests,
            retired_before: key.retired_before(),
            multi_region: key
                .multi_region
                .as_ref()
                .map(|regions| MultiRegionView::new(cluster, key.id, regions)),
        }
    }
}

/// Returns a key's metadata.
pub fn describe_key(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
) -> ReadOutcome<KeyView> {
    read_key_view(ctx, caller, Operation::DescribeKey, reference)
}

/// Checks access for `GetKeyLastUsage`, and returns the key's metadata. The last use itself is
/// tracked outside the rows.
pub fn key_for_last_usage(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
) -> ReadOutcome<KeyView> {
    read_key_view(ctx, caller, Operation::GetKeyLastUsage, reference)
}

/// Checks that the caller may perform `operation` on a KMS key, and returns the key's metadata.
fn read_key_view(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    reference: &KeyReference,
) -> ReadOutcome<KeyView> {
    read_key_if_permitted(ctx, caller, operation, reference, |reader, key| {
        let material = reader.current_material_id(&key)?;
        let mut view = KeyView::new(ctx.cluster, &key, material);
        // The state `PendingDeletion` hides whether imported material is present, so check the
        // imports.
        if key.origin == KeyOrigin::External && key.state == KeyState::PendingDeletion {
            let imports = reader.find::<KeyImports>(RowId::key(key.id))?;
            view.has_material &= imports.is_some_and(|imports| {
                imports
                    .required_materials(key.current_version)
                    .iter()
                    .all(|material| material.imported)
            });
        }
        Ok(Ok(view))
    })
}

/// The public half of a key pair, with the key's ARN, spec and usage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicKeyView {
    /// The ARN of the asymmetric KMS key whose public half this is.
    pub arn: String,
    /// The public key, as a DER-encoded `SubjectPublicKeyInfo`.
    pub public_key: Vec<u8>,
    /// The type of the key pair, such as `RSA_2048`.
    pub spec: KeySpec,
    /// The kind of operations that the key pair is for, such as signing.
    pub usage: KeyUsage,
}

/// Returns the public half of a key pair. The key must be enabled.
pub fn get_public_key(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
) -> ReadOutcome<PublicKeyView> {
    read_key_if_permitted(ctx, caller, Operation::GetPublicKey, reference, |reader, key| {
        let id = key.id;
        let allowed = require_support(&key, Operation::GetPublicKey)
            .and_then(|()| require_state(&key, Operation::GetPublicKey));
        if let Err(refusal) =
            allowed.and_then(|()| require_unexpired_material(&key, ctx.latest_time()))
        {
            return Ok(Err(refusal));
        }
        if hold::usable_version(ctx, &key)?.is_none() {
            return Ok(Err(Refusal::MaterialHeld { key: id }));
        }
        let row = RowId::material(id, key.current_version);
        let material = reader.must_find::<KeyMaterial>(row)?;
        let public_key = material.public_key().unwrap_or_default().to_vec();
        let (arn, spec, usage) = (ctx.cluster.key_arn(id), key.spec, key.usage);
        Ok(Ok(PublicKeyView { arn, public_key, spec, usage }))
    })
}
