//! `CreateKey`: validates the request, and creates at most one key for each client token. The key's
//! alias and rotation can be part of the same transaction.

mod extras;

use std::sync::OnceLock;

use sha2::{Digest as _, Sha256};
use strongroom_audit::Operation;
use strongroom_base::{KeyId, KeyVersion, PlantedBug, limits, planted};
use strongroom_crypto::{Entropy, KeyMaterial, KeySpec, KeyUsage};

use self::extras::NewKey;
use crate::{
    access::{
        AuthenticatedCaller,
        rights::{
            AccessProof, AccessRequest, AccessTarget, NewKeyProperties, RequestDetail, permit,
        },
        tags::Tags,
    },
    algorithms::supported_algorithms,
    decision::{DecisionOutcome, DecisionReader, ReadOutcome, or_refuse, or_return},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::EventDraft,
    fresh::fresh_id,
    hold,
    keys::{
        KeyDescription, KeyView, aliases,
        key_policies::NewKeyPolicy,
        rotation::{RotationSetting, parse_period},
        schedule::KeyChange,
    },
    references::AliasName,
    rows::{
        Alias, ClientToken, Key, KeyManager, KeyOrigin, KeyState, KeyTags, MultiRegionState,
        read::{ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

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
    intended_alias: Option<AliasName>,
    /// An alias that is created with the key.
    alias: Option<AliasName>,
    /// The days between automatic rotations, if the key is to rotate from the start.
    rotation_period_days: Option<u32>,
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
            alias: None,
            rotation_period_days: None,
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
        Ok(Self { intended_alias: AliasName::new_optional("intended_alias", name)?, ..self })
    }

    /// Creates this alias together with the key. An empty name means none.
    pub fn with_alias(self, name: &str) -> Result<Self, Refusal> {
        Ok(Self { alias: AliasName::new_optional("alias_name", name)?, ..self })
    }

    /// Turns on automatic rotation with a period of 90 to 2,560 days. 0 leaves it off.
    pub fn with_rotation(self, period_days: u32) -> Result<Self, Refusal> {
        Ok(Self { rotation_period_days: parse_period(period_days)?, ..self })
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

    /// Returns the values of `aws:ResourceTag` for the new key, whose tags are not stored yet.
    fn resource_tags(&self) -> Vec<RequestDetail<'_>> {
        let mut details = self.details();
        details.retain(|detail| detail.key == strongroom_policy::Key::ResourceTag);
        details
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
        // The alias is left out, because it may have been created by a call of its own.
        let rotation = self.rotation_period_days.map(|days| format!("rotation {days}"));
        for part in origin
            .into_iter()
            .chain(parts)
            .chain(self.tags.keys_and_values())
            .chain(policy)
            .chain(regions)
            .chain(rotation.as_deref())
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
    for alias in request.alias.iter().chain(&request.intended_alias) {
        let available = aliases::require_alias_available(&mut reader, caller, alias, &request.tags);
        or_refuse!(reader, event, available?);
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
    let material = (request.origin == KeyOrigin::AwsKms).then(|| {
        if caller.approval.is_rehearsal() {
            // A rehearsal stores nothing, and must not spend seconds on each RSA key.
            return KeyMaterial::generate(KeySpec::SymmetricDefault, &mut entropy);
        }
        request.generate_material(&mut entropy).duplicate()
    });
    let key = new_key_row(ctx, caller, request, id, own_policy.is_some());
    or_refuse!(reader, event, check_policy(&mut reader, caller, request, &key)?);
    let new_key = NewKey { request, key: &key, policy: own_policy.as_ref() };
    or_refuse!(reader, event, new_key.authorise_extras(&mut reader, caller)?);
    let additional_events = new_key.events_of_extras(caller);
    let view = KeyView::new(ctx.cluster, &key, material.as_ref().map(KeyMaterial::id));
    let key_change = KeyChange::replacing_task(&mut reader, None, key)?;
    let mut writer = reader.finish_reading(proof);
    if let Some(row) = client_token {
        let operation = Operation::CreateKey.number();
        let (request_digest, created_at) = (request.digest(), ctx.clocks.present);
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
    if let Some(alias) = &request.alias {
        aliases::write_new_alias(&mut writer, ctx, alias, id, None);
    }
    key_change.write(&mut writer);
    let event = event.key(Some(id)).version(version);
    let mut outcome = writer.allow(event, view).with_events(additional_events);
    // This also holds for a key whose material will be imported.
    outcome.decision.needs_backups = true;
    Ok(outcome)
}

/// Builds the row of the key that a request creates.
fn new_key_row(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &CreateKey,
    id: KeyId,
    has_policy: bool,
) -> Key {
    Key {
        id,
        account: ctx.cluster.account.clone(),
        spec: request.spec,
        usage: request.usage,
        state: if request.origin == KeyOrigin::AwsKms {
            KeyState::Enabled
        } else {
            KeyState::PendingImport
        },
        description: request.description.as_str().to_owned(),
        created: ctx.clocks.present,
        current_version: KeyVersion::FIRST,
        origin: request.origin,
        created_by: caller.principal_id(),
        deletion: None,
        rotation: RotationSetting::new(ctx, request.rotation_period_days).0,
        manager: KeyManager::Customer,
        valid_to: None,
        next_expiry: None,
        has_policy,
        has_grants: false,
        restoration: None,
        records_digests: false,
        exposed_through: None,
        min_decryption_version: KeyVersion::FIRST,
        multi_region: request
            .multi_region
            .then(|| MultiRegionState::new(ctx.cluster.region.as_str())),
    }
}

/// Checks the key policy of a new key, if its request has one.
fn check_policy(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    request: &CreateKey,
    key: &Key,
) -> ReadOutcome<()> {
    let Some(policy) = &request.policy else { return Ok(Ok(())) };
    // The key's tags are not stored yet, but they can determine whether the caller keeps control
    // of it.
    let mut details = request.resource_tags();
    details.push(policy.bypass_detail());
    let access_request = AccessRequest { details: &details, ..Operation::CreateKey.into() };
    // The key has no stored policy yet that could be evaluated.
    let key = Key { has_policy: false, ..key.clone() };
    or_return!(policy.check_principals_and_lockout(reader, caller, access_request, &key)?);
    or_return!(policy.check_restrictions(reader.ctx, key.id, None)?);
    reader.expect_absent(RowTable::KeyPolicies, RowId::key(key.id));
    Ok(Ok(()))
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
    // A success says that the alias points to the key.
    if let Some(name) = &request.alias
        && reader.find::<Alias>(name.row(reader.ctx))?.is_none_or(|alias| alias.key != key.id)
    {
        return Ok(reader.refuse(event.key(Some(key.id)), Refusal::IdempotencyMismatch));
    }
    if hold::usable_version(reader.ctx, &key)?.is_none() {
        return Ok(reader.refuse(event.key(Some(key.id)), Refusal::MaterialHeld { key: key.id }));
    }
    let version = key.current_version;
    let material = reader.current_material_id(&key)?;
    let view = KeyView::new(reader.ctx.cluster, &key, material);
    Ok(reader.allow(proof, event.key(Some(key.id)).version(version), view))
}
