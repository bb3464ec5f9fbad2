//! Key rotation: a key gets a new version, which encrypts from then on, while earlier versions
//! still decrypt until they are retired.
//!
//! Only symmetric keys rotate (AWS KMS, `EnableKeyRotation`), because the signatures and
//! ciphertexts of other keys don't name a version (ADR 0015). Keys with imported material rotate
//! only on demand, to material that was imported beforehand.

use strongroom_audit::Operation;
use strongroom_base::{KeyId, KeyVersion, MaterialId, UnixMillis, limits};
use strongroom_crypto::{Entropy, KeyMaterial};

use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::{
            AccessProof, AccessRequest, CheckedResource, RequestDetail, read_key_if_permitted,
        },
    },
    decision::{
        ApprovalStatus, DecisionOutcome, DecisionReader, DecisionWriter, ReadOutcome, or_refuse,
    },
    decision_context::DecisionContext,
    errors::{FieldProblem, QuotaKind, Refusal},
    events::{EventDraft, facts},
    keys::{
        capabilities::require_support, import::with_import_state, key_for_management,
        multi_region::with_updated_regions, schedule::KeyChange,
    },
    references::KeyReference,
    rows::{
        ImportedMaterial, Key, KeyImports, KeyOrigin, KeyVersionOrigin, MultiRegionState,
        RotationSchedule, RotationType,
        read::{FoundRow, ReadError},
        schedule::days_to_ms,
        tables::{RowId, RowTable},
    },
};

/// A validated request to turn on automatic rotation of a key.
#[derive(Clone)]
pub struct EnableKeyRotation {
    key: KeyReference,
    /// The number of days between automatic rotations.
    period_days: u32,
}

impl EnableKeyRotation {
    /// Validates the rotation period: 90 to 2,560 days, or 0 for the default of 365.
    pub fn new(key: KeyReference, period_days: u32) -> Result<Self, Refusal> {
        let period_days = parse_period(period_days)?.unwrap_or(limits::ROTATION_DAYS_DEFAULT);
        Ok(Self { key, period_days })
    }
}

/// The name of the request field, and of the part of a pending change, with the rotation period.
pub(super) const PERIOD_FIELD: &str = "rotation_period_in_days";

/// Validates a rotation period of 90 to 2,560 days. Returns `None` for 0.
pub(super) fn parse_period(days: u32) -> Result<Option<u32>, Refusal> {
    let (min, max) = (limits::ROTATION_DAYS_MIN, limits::ROTATION_DAYS_MAX);
    if days != 0 && !(min..=max).contains(&days) {
        let problem = FieldProblem::OutOfRange { min: min.into(), max: max.into() };
        return Err(Refusal::invalid(PERIOD_FIELD, problem));
    }
    Ok((days != 0).then_some(days))
}

/// A requested setting of automatic rotation: a schedule that starts now, or `None` for off.
#[derive(Clone, Copy)]
pub(super) struct RotationSetting(pub(super) Option<RotationSchedule>);

impl RotationSetting {
    /// Creates the setting for a validated period. `ctx.cluster_time` must be current.
    pub(super) fn new(ctx: &DecisionContext<'_>, period_days: Option<u32>) -> Self {
        Self(period_days.map(|period_days| RotationSchedule {
            period_days,
            next: ctx.cluster_time.plus_ms(days_to_ms(period_days)),
        }))
    }

    /// Returns the operation as which the setting is authorised and audited.
    pub(super) fn operation(self) -> Operation {
        if self.0.is_some() { Operation::EnableKeyRotation } else { Operation::DisableKeyRotation }
    }

    /// Returns the value of `kms:RotationPeriodInDays`.
    pub(super) fn detail(self) -> Option<RequestDetail<'static>> {
        let key = strongroom_policy::Key::RotationPeriodInDays;
        self.0.map(|rotation| RequestDetail::number(key, rotation.period_days))
    }

    /// Returns the period as an approver reads it.
    pub(super) fn period_text(self) -> String {
        self.0.map_or_else(|| "none".to_owned(), |rotation| rotation.period_days.to_string())
    }

    /// Adds the date of the next rotation to an audit event.
    pub(super) fn add_to_event(self, event: EventDraft) -> EventDraft {
        match self.0 {
            Some(rotation) => event.fact(facts::due(rotation.next)),
            None => event,
        }
    }

    /// Builds the event for a setting that is part of another operation's request.
    pub(super) fn additional_event(self, caller: &AuthenticatedCaller, key: KeyId) -> EventDraft {
        let event = EventDraft::by_caller(caller, self.operation()).key(Some(key));
        self.add_to_event(event).parameter(PERIOD_FIELD, &self.period_text())
    }

    /// Finds the key that gets the setting, and makes all checks but that for approval.
    pub(super) fn find_key(
        self,
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
        reference: &KeyReference,
    ) -> CheckedResource<FoundRow<Key>> {
        let detail = self.detail();
        let access_request =
            AccessRequest { details: detail.as_slice(), ..self.operation().into() };
        key_for_management(reader, caller, access_request, reference)
    }

    /// Returns whether `key` has another period, or none.
    pub(super) fn changes(self, key: &Key) -> bool {
        key.rotation.map(|present| present.period_days) != self.0.map(|new| new.period_days)
    }

    /// Returns whether the setting turns off or postpones the rotation of `key`, which needs approval.
    pub(super) fn weakens(self, key: &Key) -> bool {
        // A new period counts from now, so even a shorter one can postpone the next rotation.
        key.rotation.is_some_and(|before| {
            self.0.is_none_or(|new| new.period_days > before.period_days || new.next > before.next)
        })
    }

    /// Returns the row of `key` with this setting.
    pub(super) fn applied_to(self, ctx: &DecisionContext<'_>, key: Key) -> Key {
        let multi_region =
            key.multi_region.clone().map(|regions| regions.with_next_generation(ctx.cluster_time));
        Key { rotation: self.0, multi_region, ..key }
    }
}

/// Turns on automatic rotation of a key. If it is already on with this period, nothing changes;
/// otherwise the period starts now. `ctx.cluster_time` must be current.
pub fn enable_key_rotation(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &EnableKeyRotation,
) -> Result<DecisionOutcome<()>, ReadError> {
    let setting = RotationSetting::new(ctx, Some(request.period_days));
    set_automatic_rotation(ctx, caller, &request.key, setting)
}

/// Turns off automatic rotation of a key. Existing versions stay.
pub fn disable_key_rotation(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
) -> Result<DecisionOutcome<()>, ReadError> {
    set_automatic_rotation(ctx, caller, reference, RotationSetting(None))
}

/// Decides `EnableKeyRotation` or `DisableKeyRotation`. Only turning rotation off or postponing it
/// is subject to approval.
fn set_automatic_rotation(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
    setting: RotationSetting,
) -> Result<DecisionOutcome<()>, ReadError> {
    let operation = setting.operation();
    let event = EventDraft::by_caller(caller, operation).key(reference.local_key_id(ctx.cluster));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let (key, proof) = or_refuse!(reader, event, setting.find_key(&mut reader, caller, reference)?);
    if !setting.changes(&key) {
        return Ok(reader.allow(proof, event, ()));
    }
    let event = setting.add_to_event(event);
    let change = KeyChange::prepare(&mut reader, &key, setting.applied_to(ctx, Key::clone(&key)))?;
    let request = ChangeRequest::new(operation)
        .with("key", ctx.cluster.key_arn(key.id))
        .with(PERIOD_FIELD, setting.period_text());
    if !setting.weakens(&key) {
        reader.set_approval(ApprovalStatus::NotRequired);
    } else if let Err(refusal) = require_approval(&mut reader, caller, request)? {
        return Ok(reader.refuse(event, refusal));
    }
    let mut writer = reader.finish_reading(proof);
    change.write(&mut writer);
    Ok(writer.allow(event, ()))
}

/// Rotates a key immediately, without affecting its automatic rotation, and returns its ARN.
/// `ctx.cluster_time` must be current.
pub fn rotate_key_on_demand(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
    entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<String>, ReadError> {
    const OPERATION: Operation = Operation::RotateKeyOnDemand;
    let event = EventDraft::by_caller(caller, OPERATION).key(reference.local_key_id(ctx.cluster));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let (key, proof) =
        or_refuse!(reader, event, key_for_management(&mut reader, caller, OPERATION, reference)?);
    or_refuse!(reader, event, require_room_for_version(&key));
    if key.origin == KeyOrigin::External {
        return rotate_imported(reader, proof, event, &key);
    }
    let (after, cause) = (Key::clone(&key), RotationType::OnDemand);
    let next = NewKeyVersion::prepare(&mut reader, &key, after, cause, entropy)?;
    let version = next.version();
    let mut writer = reader.finish_reading(proof);
    next.write(&mut writer);
    Ok(writer.allow(event.version(version), ctx.cluster.key_arn(key.id)))
}

/// Refuses a key that has too many versions, or whose last rotation has not reached all regions.
pub(super) fn require_room_for_version(key: &Key) -> Result<(), Refusal> {
    if key.highest_version().0 >= limits::VERSIONS_ON_DEMAND_MAX {
        return Err(Refusal::LimitExceeded(QuotaKind::Versions));
    }
    if key.multi_region.as_ref().is_some_and(|regions| !regions.can_rotate()) {
        return Err(Refusal::RotationInProgress { key: key.id });
    }
    Ok(())
}

/// Returns the material that was imported for a key's next version.
pub(super) fn next_imported_material<'a>(
    ctx: &DecisionContext<'_>,
    key: &Key,
    imports: &'a KeyImports,
) -> Result<&'a ImportedMaterial, Refusal> {
    // Material that has expired and is about to be deleted would make the key unusable.
    let now = ctx.latest_time();
    imports
        .material(KeyVersion(key.current_version.0 + 1))
        .filter(|material| material.valid_to.is_none_or(|end| now < end))
        .ok_or(Refusal::NoNewMaterial { key: key.id })
}

/// Rotates a key to the material that was imported for its next version.
fn rotate_imported(
    mut reader: DecisionReader<'_>,
    proof: AccessProof,
    event: EventDraft,
    key: &Key,
) -> Result<DecisionOutcome<String>, ReadError> {
    let version = KeyVersion(key.current_version.0 + 1);
    let imports = reader.must_find::<KeyImports>(RowId::key(key.id))?;
    let material = or_refuse!(reader, event, next_imported_material(reader.ctx, key, &imports));
    if let Some(end) = material.valid_to {
        reader.valid_until(UnixMillis(end.0 - 1));
    }
    let material = material.id;
    let row = RowId::material(key.id, version);
    reader.expect_absent(RowTable::KeyVersions, row);
    let after = with_import_state(&Key { current_version: version, ..Key::clone(key) }, &imports);
    let change = KeyChange::prepare(&mut reader, key, after)?;
    let (created, rotation) = (reader.ctx.cluster_time, RotationType::OnDemand);
    let arn = reader.ctx.cluster.key_arn(key.id);
    let mut writer = reader.finish_reading(proof);
    writer.put(row, KeyVersionOrigin { material, created, rotation });
    change.write(&mut writer);
    Ok(writer.allow(event.version(version), arn))
}

/// A newly generated key version, with the changes to the key's row, ready to be written.
#[must_use]
pub(crate) struct NewKeyVersion {
    /// The row id under which the new version's material and origin are stored.
    row: RowId,
    /// The number of the key version that the rotation creates.
    version: KeyVersion,
    /// The secret key material that the rotation generated.
    material: KeyMaterial,
    /// When the rotation created the version, and whether it was automatic or on demand.
    origin: KeyVersionOrigin,
    /// The update of the key's row and scheduled task that goes with the rotation.
    change: KeyChange,
}

impl NewKeyVersion {
    /// Generates the key's next version. The key's row becomes `after` with that version as the
    /// current one, unless other regions must receive it first.
    pub(crate) fn prepare(
        reader: &mut DecisionReader<'_>,
        key: &Key,
        after: Key,
        cause: RotationType,
        mut entropy: &mut dyn Entropy,
    ) -> Result<Self, ReadError> {
        let version = KeyVersion(key.highest_version().0 + 1);
        let row = RowId::material(key.id, version);
        // No read is needed: the key's row is in the read set, and shows that this version does not
        // exist.
        reader.expect_absent(RowTable::KeyMaterials, row);
        reader.expect_absent(RowTable::KeyVersions, row);
        let created = reader.ctx.cluster_time;
        let after = match key.multi_region.clone() {
            None => Key { current_version: version, ..after },
            // If there are no replicas, the version becomes current immediately.
            Some(regions) => {
                let regions = MultiRegionState { has_pending_version: true, ..regions }
                    .with_next_generation(created);
                with_updated_regions(&after, regions, created)
            }
        };
        let change = KeyChange::prepare(reader, key, after)?;
        let material = KeyMaterial::generate(key.spec, &mut entropy);
        let origin = KeyVersionOrigin { material: material.id(), created, rotation: cause };
        Ok(Self { row, version, material, origin, change })
    }

    /// Returns the number of the key version that the rotation creates.
    pub(crate) fn version(&self) -> KeyVersion {
        self.version
    }

    /// Adds the rotation's writes to the decision: the new material, its origin and the key's row.
    pub(crate) fn write(self, writer: &mut DecisionWriter) {
        writer.put(self.row, self.material);
        writer.put(self.row, self.origin);
        self.change.write(writer);
    }
}

/// A key's automatic rotation settings, as the API returns them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RotationStatus {
    /// The ARN of the KMS key whose rotation settings these are.
    pub arn: String,
    /// The rotation period and the next rotation date. `None` if automatic rotation is off, or the
    /// key is pending deletion.
    pub rotation: Option<RotationSchedule>,
}

/// Returns a key's automatic rotation settings.
pub fn key_rotation_status(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
) -> ReadOutcome<RotationStatus> {
    const OPERATION: Operation = Operation::GetKeyRotationStatus;
    read_key_if_permitted(ctx, caller, OPERATION, reference, |_, key| {
        // This also succeeds for keys that can't rotate, because Terraform requests it for every
        // key.
        let rotation = key.active_rotation();
        Ok(Ok(RotationStatus { arn: ctx.cluster.key_arn(key.id), rotation }))
    })
}

/// A request for one page of a key's versions.
#[derive(Clone)]
pub struct ListKeyRotations {
    /// The KMS key whose versions are listed.
    pub key: KeyReference,
    /// Whether to include versions that no rotation created: the first one, and one that is
    /// awaiting a rotation.
    pub include_all_versions: bool,
    /// The page starts after this version.
    pub after: KeyVersion,
    /// The maximum number of versions in the page. At least 1.
    pub limit: usize,
}

/// One version of a key, as `ListKeyRotations` returns it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyVersionView {
    pub version: KeyVersion,
    /// The id of the version's key material.
    pub material: MaterialId,
    /// Whether this is the version that encrypts.
    pub current: bool,
    /// Whether the version is retired, and so does not decrypt.
    pub retired: bool,
    /// When and why a rotation created the version. `None` if it was created with the key, or is
    /// awaiting a rotation.
    pub rotated: Option<(UnixMillis, RotationType)>,
    /// The details of imported material, or `None` if the cluster generated it.
    pub import: Option<VersionImportView>,
}

/// The state of the imported material of one key version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionImportView {
    /// Whether the material is currently present in the cluster.
    pub imported: bool,
    /// Whether the material is awaiting a rotation.
    pub is_pending_rotation: bool,
    /// When the material expires, in cluster time.
    pub valid_to: Option<UnixMillis>,
    /// The description that was given at import.
    pub description: String,
}

impl VersionImportView {
    fn new(key: &Key, version: KeyVersion, material: &ImportedMaterial) -> Self {
        Self {
            imported: material.imported,
            is_pending_rotation: version > key.current_version,
            valid_to: material.valid_to,
            description: material.description.clone(),
        }
    }
}

/// One page of a key's versions, in ascending order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyVersionsPage {
    /// The id of the KMS key whose versions are listed.
    pub key: KeyId,
    /// The ARN of the KMS key whose versions are listed.
    pub arn: String,
    pub versions: Vec<KeyVersionView>,
    /// Whether more versions follow this page.
    pub has_more: bool,
}

/// Lists one page of a key's versions.
pub fn list_key_rotations(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &ListKeyRotations,
) -> ReadOutcome<KeyVersionsPage> {
    const OPERATION: Operation = Operation::ListKeyRotations;
    read_key_if_permitted(ctx, caller, OPERATION, &request.key, |reader, key| {
        if let Err(refusal) = require_support(&key, OPERATION) {
            return Ok(Err(refusal));
        }
        let least = if request.include_all_versions { 1 } else { 2 };
        let first = request.after.0.saturating_add(1).max(least);
        let imports = match key.origin {
            KeyOrigin::AwsKms => None,
            KeyOrigin::External => reader.find::<KeyImports>(RowId::key(key.id))?,
        };
        let last = match (&imports, key.origin) {
            (Some(imports), _) if request.include_all_versions => imports.next_version().0 - 1,
            (None, KeyOrigin::External) => 0,
            _ => key.highest_version().0,
        };
        let numbers = first..=last;
        let has_more = numbers.clone().nth(request.limit).is_some();
        let mut versions = Vec::new();
        for version in numbers.take(request.limit).map(KeyVersion) {
            let row = RowId::material(key.id, version);
            let rotated = reader.find::<KeyVersionOrigin>(row)?;
            let import = imports.as_ref().and_then(|imports| imports.material(version));
            let material = match (&rotated, import) {
                (Some(rotated), _) => rotated.material,
                (None, Some(import)) => import.id,
                (None, None) => reader.must_find::<KeyMaterial>(row)?.id(),
            };
            versions.push(KeyVersionView {
                version,
                material,
                current: version == key.current_version,
                retired: version < key.min_decryption_version,
                rotated: rotated.map(|rotated| (rotated.created, rotated.rotation)),
                import: import.map(|import| VersionImportView::new(&key, version, import)),
            });
        }
        let arn = ctx.cluster.key_arn(key.id);
        Ok(Ok(KeyVersionsPage { key: key.id, arn, versions, has_more }))
    })
}
