//! Service-managed keys: a named service requests its key, and the first request creates it.
//!
//! AWS KMS calls such a key an AWS managed key. Its alias is `alias/strongroom/<service>`, it is
//! rotated every year. Callers can rotate it and retire its versions, but can't otherwise change,
//! disable or delete it. The key, alias and rotation
//! task are created in one transaction that depends on the alias being absent. So if several
//! requests arrive at once, one creates the key and the others find it.

use strongroom_audit::Operation;
use strongroom_base::{KeyId, KeyVersion, PlantedBug, PrincipalId, limits, planted};
use strongroom_crypto::{Entropy, KeyMaterial, KeySpec, KeyUsage};

use crate::{
    access::{
        AuthenticatedCaller,
        rights::{AccessProof, permit_on_account},
    },
    decision::{DecisionOutcome, DecisionReader},
    decision_context::DecisionContext,
    errors::{FieldProblem, QuotaKind, Refusal},
    events::{ALIAS_NAME_PARAMETER, EventDraft},
    fresh::fresh_id,
    keys::{KeyView, schedule::KeyChange},
    references::AliasName,
    rows::{
        Alias, Key, KeyAliases, KeyManager, KeyOrigin, KeyState, RotationSchedule, ServiceKeys,
        read::ReadError,
        schedule::days_to_ms,
        tables::{RowId, RowTable},
    },
};

/// The validated name of a service that has a service-managed key: 1 to 63 lower-case letters,
/// digits and `-`, starting with a letter. Deliberately not `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct ServiceName(String);

impl ServiceName {
    /// Validates the service name in the request's `field`.
    pub fn new(field: &'static str, name: &str) -> Result<Self, Refusal> {
        const EXPECTED_SERVICE_NAME_FORMAT: &str =
            "a letter, then letters, digits and -, all in lower case";
        let max = limits::SERVICE_NAME_BYTES_MAX;
        let fits = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        let problem = if name.is_empty() {
            FieldProblem::Missing
        } else if name.len() > max {
            FieldProblem::TooLong { max, unit: "characters" }
        } else if !(name.as_bytes()[0].is_ascii_lowercase() && name.bytes().all(fits)) {
            FieldProblem::Malformed(EXPECTED_SERVICE_NAME_FORMAT)
        } else {
            return Ok(Self(name.to_owned()));
        };
        Err(Refusal::invalid(field, problem))
    }

    /// Returns the alias of the service's key.
    #[must_use]
    pub fn alias(&self) -> AliasName {
        AliasName::for_service(&self.0)
    }
}

impl ServiceKeys {
    /// Returns the list with `service` added, whose key the principal `by` creates. Refuses if that
    /// would exceed a quota.
    fn with_service(&self, service: &ServiceName, by: PrincipalId) -> Result<Self, Refusal> {
        if self.0.len() >= limits::SERVICE_KEYS_MAX {
            return Err(Refusal::LimitExceeded(QuotaKind::ServiceKeys));
        }
        let of_principal = self.0.values().filter(|principal| **principal == by).count();
        if of_principal >= limits::SERVICE_KEYS_OF_PRINCIPAL_MAX {
            return Err(Refusal::LimitExceeded(QuotaKind::ServiceKeysOfPrincipal));
        }
        let mut services = self.clone();
        services.0.insert(service.0.clone(), by);
        Ok(services)
    }
}

/// Returns a service's key, and creates it if it doesn't exist. `ctx.cluster_time` must be current,
/// because the first rotation counts from it.
pub fn service_key(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    service: &ServiceName,
    entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<KeyView>, ReadError> {
    let (alias, event) =
        (service.alias(), |operation| service_key_event(caller, operation, service));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = match permit_on_account(&mut reader, caller, Operation::GetServiceKey)? {
        Ok(proof) => proof,
        Err(refusal) => return Ok(reader.refuse(event(Operation::GetServiceKey), refusal)),
    };
    let existing_alias = reader.find::<Alias>(alias.row(ctx))?;
    if let Some(existing_alias) = existing_alias.filter(|_| !planted(PlantedBug::ServiceKeyTwice)) {
        let key = reader.must_find::<Key>(RowId::key(existing_alias.key))?;
        let version = key.current_version;
        let material = reader.must_find::<KeyMaterial>(RowId::material(key.id, version))?;
        let view = KeyView::new(ctx.cluster, &key, Some(material.id()));
        let event = event(Operation::GetServiceKey).key(Some(key.id)).version(version);
        return Ok(reader.allow(proof, event, view));
    }
    let services = reader.find::<ServiceKeys>(RowId::singleton())?;
    let services = services.as_deref().cloned().unwrap_or_default();
    match services.with_service(service, caller.principal_id()) {
        Ok(services) => create_service_key(reader, proof, caller, service, services, entropy),
        Err(refusal) => Ok(reader.refuse(event(Operation::CreateServiceKey), refusal)),
    }
}

/// Starts the audit event for requesting or creating a service-managed key, with that key's alias.
fn service_key_event(
    caller: &AuthenticatedCaller,
    operation: Operation,
    service: &ServiceName,
) -> EventDraft {
    EventDraft::by_caller(caller, operation)
        .parameter(ALIAS_NAME_PARAMETER, service.alias().as_str())
}

/// Creates a service-managed key with its material, alias and rotation task.
fn create_service_key(
    mut reader: DecisionReader<'_>,
    proof: AccessProof,
    caller: &AuthenticatedCaller,
    service: &ServiceName,
    services: ServiceKeys,
    mut entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<KeyView>, ReadError> {
    let ctx = reader.ctx;
    let (id, version) = (KeyId::from_random(fresh_id(entropy)), KeyVersion::FIRST);
    let (row, now) = (RowId::key(id), ctx.clocks.present);
    reader.expect_absent(RowTable::Keys, row);
    reader.expect_absent(RowTable::KeyMaterials, RowId::material(id, version));
    reader.expect_absent(RowTable::KeyAliases, row);
    let key = Key {
        id,
        account: ctx.cluster.account.clone(),
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsage::EncryptDecrypt,
        state: KeyState::Enabled,
        description: format!("Key of the service {}", service.0),
        created: now,
        current_version: version,
        origin: KeyOrigin::AwsKms,
        created_by: caller.principal_id(),
        deletion: None,
        rotation: None,
        manager: KeyManager::Service,
        valid_to: None,
        next_expiry: None,
        has_policy: false,
        has_grants: false,
        restoration: None,
        records_digests: false,
        exposed_through: None,
        min_decryption_version: KeyVersion::FIRST,
        multi_region: None,
    };
    let period_days = limits::ROTATION_DAYS_DEFAULT;
    let next = ctx.cluster_time.plus_ms(days_to_ms(period_days));
    let rotated = Key { rotation: Some(RotationSchedule { period_days, next }), ..key.clone() };
    let material = KeyMaterial::generate(key.spec, &mut entropy);
    let view = KeyView::new(ctx.cluster, &rotated, Some(material.id()));
    let change = KeyChange::prepare(&mut reader, &key, rotated)?;

    let mut writer = reader.finish_reading(proof);
    let (alias, name) = (service.alias(), service.alias().as_str().to_owned());
    writer.put(row, KeyAliases([name.clone()].into()));
    writer.put(alias.row(ctx), Alias::new(name, id, now));
    writer.put(RowId::singleton(), services);
    writer.put(RowId::material(id, version), material);
    change.write(&mut writer);
    let event = service_key_event(caller, Operation::CreateServiceKey, service);
    Ok(writer.allow(event.key(Some(id)).version(version), view))
}
