//! Keys and their life cycle. This file creates, describes, enables and disables keys; the
//! submodules contain the other operations.

pub(crate) mod aliases;
pub(crate) mod announcement;
pub(crate) mod deletion;
pub(crate) mod dependent_rows;
mod description;
pub(crate) mod digests;
pub(crate) mod grants;
pub(crate) mod import;
pub(crate) mod key_policies;
pub(crate) mod multi_region;
pub(crate) mod restore;
pub(crate) mod retirement;
pub(crate) mod rotation;
pub(crate) mod schedule;
pub(crate) mod search;
pub(crate) mod services;
pub(crate) mod states;
pub(crate) mod tags;
pub(crate) mod usage;
mod words;

use std::sync::OnceLock;

use sha2::{Digest, Sha256};
use strongroom_audit::Operation;
use strongroom_base::{
    AccountId, KeyId, KeyVersion, MaterialId, PlantedBug, UnixMillis, limits, planted,
};
use strongroom_crypto::{Entropy, KeyMaterial, KeySpec, KeyUsage};

use self::key_policies::NewKeyPolicy;
use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::{
            AccessProof, AccessRequest, AccessTarget, CheckedResource, NewKeyProperties,
            RequestDetail, permit, permitted_key, read_key_if_permitted,
        },
        tags::Tags,
    },
    algorithms::supported_algorithms,
    decision::{DecisionOutcome, DecisionReader, ReadOutcome, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::EventDraft,
    fresh::fresh_id,
    hold,
    keys::{
        import::require_unexpired_material,
        schedule::KeyChange,
        states::{require_state, state_after},
    },
    references::{self, KeyReference},
    rows::{
        ClientToken, Key, KeyImports, KeyManager, KeyOrigin, KeyState, KeyTags, MultiRegionState,
        RestorationInfo,
        cluster::ClusterInfo,
        read::{FoundRow, ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

pub use description::{KeyDescription, update_key_description};

/// A key's metadata (AWS KMS, `KeyMetadata`). Not `Debug`, because the description is private to
/// the key's owner.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyView {
    pub id: KeyId,
    pub arn: String,
    /// The account that owns the key.
    pub account: AccountId,
    /// When the key was created, by the deciding node's clock.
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

/// A validated request to create a key.
pub struct CreateKey {
    description: KeyDescription,
    /// The caller's idempotency token. A retry with the same token returns the key that was created
    /// the first time.
    client_token: Option<String>,
    /// The type of the new key's material, such as `RSA_2048`.
    spec: KeySpec,
    /// The kind of operations that the new key is for, such as signing.
    usage: KeyUsage,
    /// Whether the cluster generates the key material, or the caller imports it later.
    origin: KeyOrigin,
    /// The generated key material. It is reused if the decision is superseded and made again,
    /// because generating an RSA key takes seconds.
    generated_material: OnceLock<KeyMaterial>,
    tags: Tags,
    /// The new key's key policy, or `None` for the default one.
    policy: Option<NewKeyPolicy>,
    /// The value of `kms:BypassPolicyLockoutSafetyCheck` if the request has no key policy.
    bypasses_lockout_check: bool,
    /// Whether to create the primary key of a multi-Region key, which can be replicated to other
    /// clusters.
    multi_region: bool,
    /// A key id to use instead of a random one. Only for users' tests.
    fixed_key_id: Option<KeyId>,
    /// An alias that the caller will give the key next. The key is not created if that alias would
    /// be refused.
    intended_alias: Option<references::AliasName>,
}

impl CreateKey {
    /// Validates the request. `spec` and `usage` are values of the `strongroom.v1` enums `KeySpec`
    /// and `KeyUsage`. A spec of 0 means `SYMMETRIC_DEFAULT`, for which a usage of 0 means
    /// `ENCRYPT_DECRYPT`. An empty client token means none.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`], which names the field and its limit.
    pub fn new(
        description: String,
        spec: u32,
        usage: u32,
        client_token: String,
    ) -> Result<Self, Refusal> {
        let description = KeyDescription::new(description)?;
        let max = limits::CLIENT_TOKEN_BYTES_MAX;
        if client_token.len() > max {
            let problem = FieldProblem::TooLong { max, unit: "bytes" };
            return Err(Refusal::invalid("client_token", problem));
        }
        let (spec, usage) = parse_spec_and_usage(spec, usage)?;
        let client_token = (!client_token.is_empty()).then_some(client_token);
        Ok(Self {
            description,
            client_token,
            tags: Tags::default(),
            policy: None,
            bypasses_lockout_check: false,
            spec,
            usage,
            origin: KeyOrigin::AwsKms,
            generated_material: OnceLock::new(),
            multi_region: false,
            fixed_key_id: None,
            intended_alias: None,
        })
    }

    /// Sets the origin of the key material, by its name in AWS KMS. An empty name means `AWS_KMS`.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`] if the origin is unknown, or if material of this spec can't be
    /// imported.
    pub fn with_origin(self, name: &str) -> Result<Self, Refusal> {
        let origin = match name {
            "" => Some(KeyOrigin::AwsKms),
            name => KeyOrigin::from_name(name),
        };
        let origin = origin.ok_or(Refusal::invalid("origin", FieldProblem::UnknownValue))?;
        if origin == KeyOrigin::External && !self.spec.is_importable() {
            let problem = FieldProblem::Malformed("AWS_KMS for a key of this spec");
            return Err(Refusal::invalid("origin", problem));
        }
        Ok(Self { origin, ..self })
    }

    /// Sets whether to create a multi-Region key.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`] for a multi-Region key with imported material.
    pub fn with_multi_region(self, multi_region: bool) -> Result<Self, Refusal> {
        if multi_region && self.origin == KeyOrigin::External {
            let problem = FieldProblem::Malformed("false for a key with imported material");
            return Err(Refusal::invalid("multi_region", problem));
        }
        Ok(Self { multi_region, ..self })
    }

    /// Uses a given key id and material instead of random ones. Only for users' tests. Material of
    /// the wrong spec is ignored, and so is an id that another key has.
    #[must_use]
    pub fn dangerous_with_fixed_key(
        self,
        fixed_key_id: Option<KeyId>,
        material: Option<KeyMaterial>,
    ) -> Self {
        let material = material.filter(|it| it.spec() == self.spec);
        Self {
            fixed_key_id,
            generated_material: material.map_or_else(OnceLock::new, OnceLock::from),
            ..self
        }
    }

    /// Returns the id that the key is to get, unless another key has it.
    #[must_use]
    pub fn fixed_key_id(&self) -> Option<KeyId> {
        self.fixed_key_id
    }

    /// Makes the creation depend on the caller being able to create this alias for the key
    /// afterwards. An empty name means no such condition.
    pub fn with_intended_alias(self, name: &str) -> Result<Self, Refusal> {
        let alias =
            (!name.is_empty()).then(|| references::AliasName::new_editable("intended_alias", name));
        Ok(Self { intended_alias: alias.transpose()?, ..self })
    }

    #[must_use]
    pub fn with_tags(self, tags: Tags) -> Self {
        Self { tags, ..self }
    }

    /// Sets a key policy to use instead of the default one.
    #[must_use]
    pub fn with_policy(self, policy: NewKeyPolicy) -> Self {
        Self { policy: Some(policy), ..self }
    }

    /// Sets the value of `kms:BypassPolicyLockoutSafetyCheck`, which even a request without a
    /// policy has.
    #[must_use]
    pub fn with_lockout_check_bypass(self, bypasses_lockout_check: bool) -> Self {
        Self { bypasses_lockout_check, ..self }
    }

    /// Returns the request's values for the condition keys of `CreateKey`.
    fn details(&self) -> Vec<RequestDetail<'_>> {
        let mut request = self.tags.details();
        let bypass = RequestDetail::bypass_lockout_check(self.bypasses_lockout_check);
        request.push(self.policy.as_ref().map_or(bypass, NewKeyPolicy::bypass_detail));
        let (spec, usage, origin) = (self.spec.name(), self.usage.name(), self.origin.name());
        let multi_region_type = self.multi_region.then_some("PRIMARY");
        NewKeyProperties { spec, usage, origin, multi_region_type }.added_to(&request)
    }

    /// Checks that the caller may create this key.
    fn check_access(
        &self,
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
    ) -> ReadOutcome<AccessProof> {
        let details = self.details();
        let access_request = AccessRequest { details: &details, ..Operation::CreateKey.into() };
        permit(reader, caller, access_request, AccessTarget::Account)
    }

    /// Returns the type of key material that is requested, such as `RSA_2048`.
    #[must_use]
    pub fn spec(&self) -> KeySpec {
        self.spec
    }

    /// Returns whether deciding this request would create a key: the caller has permission, and the
    /// client token has not been used before.
    pub fn would_create_key(
        &self,
        ctx: &DecisionContext<'_>,
        caller: &AuthenticatedCaller,
    ) -> Result<bool, ReadError> {
        let earlier = match self.client_token_row(ctx, caller) {
            Some(row) => ReadSet::default().find::<ClientToken>(ctx.rows, row)?,
            None => None,
        };
        Ok(earlier.is_none()
            && self.check_access(&mut DecisionReader::for_caller(ctx, caller), caller)?.is_ok())
    }

    /// Returns whether generating the key material is slow, as it can be for key pairs.
    #[must_use]
    pub fn is_slow_to_generate(&self) -> bool {
        self.spec.is_asymmetric() && self.origin == KeyOrigin::AwsKms
    }

    /// Generates the key material, or returns what an earlier call generated. If that is slow, call
    /// this before the decision.
    pub fn generate_material(&self, entropy: &mut impl Entropy) -> &KeyMaterial {
        self.generated_material.get_or_init(|| KeyMaterial::generate(self.spec, entropy))
    }

    /// Returns the SHA-256 digest of the requested key's properties, each prefixed with its length.
    /// It detects a client token that is reused for a different request.
    fn digest(&self) -> [u8; 32] {
        let mut hash = Sha256::new();
        let origin = (self.origin != KeyOrigin::AwsKms).then(|| self.origin.name());
        let parts = [self.spec.name(), self.usage.name(), self.description.as_str()];
        let policy = self.policy.as_ref().map(NewKeyPolicy::text);
        let regions = self.multi_region.then_some("multi-Region");
        for part in origin
            .into_iter()
            .chain(parts)
            .chain(self.tags.keys_and_values())
            .chain(policy)
            .chain(regions)
        {
            hash.update(u64::try_from(part.len()).expect("a length fits 64 bits").to_be_bytes());
            hash.update(part);
        }
        hash.finalize().into()
    }

    /// Returns the row id of the request's client token. Each principal has its own namespace of
    /// client tokens.
    fn client_token_row(
        &self,
        ctx: &DecisionContext<'_>,
        caller: &AuthenticatedCaller,
    ) -> Option<RowId> {
        let token = self.client_token.as_ref()?;
        let name = [caller.principal_id().as_bytes().as_slice(), token.as_bytes()].concat();
        Some(ctx.index.row_id_for_name(RowTable::ClientTokens, &name))
    }
}

/// Parses the spec and usage of a new key, with the defaults and valid combinations of AWS KMS.
fn parse_spec_and_usage(spec: u32, usage: u32) -> Result<(KeySpec, KeyUsage), Refusal> {
    let unknown = |field| Refusal::invalid(field, FieldProblem::UnknownValue);
    let spec = match spec {
        0 => KeySpec::SymmetricDefault,
        number => KeySpec::from_number(number).ok_or(unknown("key_spec"))?,
    };
    let usage = match usage {
        0 if spec == KeySpec::SymmetricDefault => KeyUsage::EncryptDecrypt,
        0 => return Err(Refusal::invalid("key_usage", FieldProblem::Missing)),
        number => KeyUsage::from_number(number).ok_or(unknown("key_usage"))?,
    };
    if supported_algorithms(spec, usage).is_empty() {
        return Err(Refusal::invalid(
            "key_usage",
            FieldProblem::Malformed("a value that the key_spec supports"),
        ));
    }
    Ok((spec, usage))
}

/// Creates a key. If the client token was used before, returns the key that was created then.
pub fn create_key(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &CreateKey,
    mut entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<KeyView>, ReadError> {
    let event = request.tags.add_to_event(EventDraft::by_caller(caller, Operation::CreateKey));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, request.check_access(&mut reader, caller)?);
    let client_token = request.client_token_row(ctx, caller);
    if let Some(row) = client_token
        && let Some(earlier) = reader.find::<ClientToken>(row)?
        && !planted(PlantedBug::CreatedTwice)
    {
        return respond_to_retried_creation(reader, proof, event, &earlier, request);
    }
    if let Some(alias) = &request.intended_alias
        && let Err(refusal) =
            aliases::require_alias_available(&mut reader, caller, alias, &request.tags)?
    {
        return Ok(reader.refuse(event, refusal));
    }
    let free_id = match request.fixed_key_id {
        Some(id) if reader.find::<Key>(RowId::key(id))?.is_none() => Some(id),
        _ => None,
    };
    let id = free_id.unwrap_or_else(|| match request.multi_region {
        true => KeyId::from_random_multi_region(fresh_id(entropy)),
        false => KeyId::from_random(fresh_id(entropy)),
    });
    let version = KeyVersion::FIRST;
    reader.expect_absent(RowTable::Keys, RowId::key(id));
    reader.expect_absent(RowTable::KeyMaterials, RowId::material(id, version));
    if !request.tags.is_empty() {
        reader.expect_absent(RowTable::KeyTags, RowId::key(id));
    }

    let own_policy =
        request.policy.as_ref().map(|policy| policy.to_row(&mut reader)).transpose()?.flatten();
    // The request keeps its own copy until it completes, in case the decision is superseded.
    let material = (request.origin == KeyOrigin::AwsKms)
        .then(|| request.generate_material(&mut entropy).duplicate());
    let key = Key {
        id,
        account: ctx.cluster.account.clone(),
        spec: request.spec,
        usage: request.usage,
        state: if material.is_some() { KeyState::Enabled } else { KeyState::PendingImport },
        description: request.description.as_str().to_owned(),
        created: ctx.node_time,
        current_version: version,
        origin: request.origin,
        created_by: caller.principal_id(),
        deletion: None,
        rotation: None,
        manager: KeyManager::Customer,
        valid_to: None,
        next_expiry: None,
        has_policy: own_policy.is_some(),
        has_grants: false,
        restoration: None,
        records_digests: false,
        exposed_through: None,
        min_decryption_version: KeyVersion::FIRST,
        multi_region: request
            .multi_region
            .then(|| MultiRegionState::new(ctx.cluster.region.as_str())),
    };
    if let Some(policy) = &request.policy {
        // The key's tags are not stored yet, but they can determine whether the caller keeps
        // control of it.
        let mut details = vec![policy.bypass_detail()];
        details.extend(
            request
                .details()
                .into_iter()
                .filter(|detail| detail.key == strongroom_policy::Key::ResourceTag),
        );
        let access_request = AccessRequest { details: &details, ..Operation::CreateKey.into() };
        // The key has no stored policy yet that could be evaluated.
        let key = Key { has_policy: false, ..key.clone() };
        if let Err(refusal) =
            policy.check_principals_and_lockout(&mut reader, caller, access_request, &key)?
        {
            return Ok(reader.refuse(event, refusal));
        }
        if let Err(refusal) = policy.check_restrictions(id, None) {
            return Ok(reader.refuse(event, refusal));
        }
        reader.expect_absent(RowTable::KeyPolicies, RowId::key(id));
    }
    let view = KeyView::new(ctx.cluster, &key, material.as_ref().map(KeyMaterial::id));
    let mut writer = reader.finish_reading(proof);
    if let Some(row) = client_token {
        let operation = Operation::CreateKey.number();
        let (request_digest, created_at) = (request.digest(), ctx.node_time);
        writer.put(row, ClientToken { operation, request_digest, created_key: id, created_at });
    }
    if !request.tags.is_empty() {
        writer.put(RowId::key(id), KeyTags::default().with(&request.tags));
    }
    if let Some(material) = material {
        writer.put(RowId::material(id, version), material);
    }
    if let Some(policy) = own_policy {
        writer.put(RowId::key(id), policy);
    }
    writer.put(RowId::key(id), key);
    let mut outcome = writer.allow(event.key(Some(id)).version(version), view);
    // This also holds for a key whose material will be imported.
    outcome.decision.needs_backups = true;
    Ok(outcome)
}

/// Responds to a `CreateKey` whose client token was used before. A client token creates only one
/// key, even if that key has since been deleted.
fn respond_to_retried_creation(
    mut reader: DecisionReader<'_>,
    proof: AccessProof,
    event: EventDraft,
    earlier: &ClientToken,
    request: &CreateKey,
) -> Result<DecisionOutcome<KeyView>, ReadError> {
    let same = earlier.operation == Operation::CreateKey.number()
        && earlier.request_digest == request.digest();
    if !same {
        return Ok(reader.refuse(event, Refusal::IdempotencyMismatch));
    }
    let Some(key) = reader.find::<Key>(RowId::key(earlier.created_key))? else {
        return Ok(reader.refuse(event.key(Some(earlier.created_key)), Refusal::KeyNotFound));
    };
    if hold::usable_version(reader.ctx, &key)?.is_none() {
        return Ok(reader.refuse(event.key(Some(key.id)), Refusal::MaterialHeld { key: key.id }));
    }
    let version = key.current_version;
    let material = reader.current_material_id(&key)?;
    let view = KeyView::new(reader.ctx.cluster, &key, material);
    Ok(reader.allow(proof, event.key(Some(key.id)).version(version), view))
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
        if !key.spec.is_asymmetric() {
            let operation = Operation::GetPublicKey;
            return Ok(Err(Refusal::UnsupportedOperation { key: id, operation }));
        }
        let allowed = require_state(&key, Operation::GetPublicKey);
        if let Err(refusal) =
            allowed.and_then(|()| require_unexpired_material(&key, ctx.cluster_time))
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

/// Enables a disabled key. Idempotent.
pub fn enable_key(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
) -> Result<DecisionOutcome<()>, ReadError> {
    enable_or_disable_key(ctx, caller, Operation::EnableKey, reference)
}

/// Disables a key. Once this is admitted, no key operation that starts later succeeds. Idempotent.
pub fn disable_key(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
) -> Result<DecisionOutcome<()>, ReadError> {
    enable_or_disable_key(ctx, caller, Operation::DisableKey, reference)
}

/// Decides `EnableKey` or `DisableKey`. Only enabling is subject to approval.
fn enable_or_disable_key(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    reference: &KeyReference,
) -> Result<DecisionOutcome<()>, ReadError> {
    let event = EventDraft::by_caller(caller, operation).key(reference.local_key_id(ctx.cluster));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let (key, proof) =
        or_refuse!(reader, event, key_for_management(&mut reader, caller, operation, reference)?);
    let state = state_after(operation, key.state).expect("the operation changes the state");
    if key.state == state {
        return Ok(reader.allow(proof, event, ()));
    }
    let change = KeyChange::prepare(&mut reader, &key, Key { state, ..Key::clone(&key) })?;
    if operation == Operation::EnableKey {
        let request = ChangeRequest::new(operation).with("key", ctx.cluster.key_arn(key.id));
        if let Err(refusal) = require_approval(&mut reader, caller, request)? {
            return Ok(reader.refuse(event, refusal));
        }
    }
    let mut writer = reader.finish_reading(proof);
    change.write(&mut writer);
    Ok(writer.allow(event, ()))
}

/// Finds the key that a management request names. Checks that the caller may perform the operation,
/// that callers may manage the key in this way, and that its state allows the operation.
pub(crate) fn key_for_management<'a>(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: impl Into<AccessRequest<'a>>,
    reference: &KeyReference,
) -> CheckedResource<FoundRow<Key>> {
    let access_request = access_request.into();
    // Requests that manage a key accept no alias.
    if reference.alias().is_some() {
        return Ok(Err(Refusal::KeyNotFound));
    }
    let key = permitted_key(reader, caller, access_request, reference)?;
    Ok(key.and_then(|(key, proof)| {
        // After a leak, the versions of a service's key must be replaced like those of any other.
        if !matches!(
            access_request.operation,
            Operation::RotateKeyOnDemand | Operation::RetireKeyVersions
        ) {
            require_customer_managed(&key)?;
        }
        require_state(&key, access_request.operation)?;
        Ok((key, proof))
    }))
}

/// Refuses a service-managed key.
fn require_customer_managed(key: &Key) -> Result<(), Refusal> {
    match key.manager {
        KeyManager::Customer => Ok(()),
        KeyManager::Service => Err(Refusal::KeyOfService { key: key.id }),
    }
}

/// Resolves the key filter of an audit log query. Returns `None` if it refers to no key. An id is
/// accepted without a row, because audit events outlive the keys that they name.
pub fn resolve_key(
    ctx: &DecisionContext<'_>,
    reference: &KeyReference,
) -> Result<Option<KeyId>, ReadError> {
    Ok(reference.resolve(ctx, &mut ReadSet::default())?.ok())
}
