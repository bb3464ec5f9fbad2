//! Merges the key versions from a backup into a key's rows. Existing material is never replaced.

use std::collections::BTreeSet;

use jiff::Timestamp;
use strongroom_base::{KeyVersion, UnixMillis, limits};
use strongroom_crypto::{KeyMaterial, KeySpec};

use super::{KeyParcel, KeyRestore};
use crate::{
    access::rights::AccessProof,
    algorithms::supported_algorithms,
    decision::{DecisionReader, ReadOutcome, or_return},
    decision_context::DecisionContext,
    errors::{FieldProblem, QuotaKind, Refusal},
    events::EventDraft,
    keys::{import::with_import_state, schedule::KeyChange},
    rows::{
        ImportedMaterial, Key, KeyImports, KeyManager, KeyOrigin, KeyState, KeyVersionOrigin,
        MultiRegionState, RestorationInfo, RestoredKeyVersion, RotationSchedule,
        read::{FoundRow, ReadError},
        schedule::days_to_ms,
        tables::RowId,
    },
};

/// The number of restored versions that fit in a key's row, next to the longest possible
/// description.
const ADDED_VERSIONS_MAX: usize = 500;

/// A key version found in a parcel, which the restore may add.
#[derive(Clone, Copy)]
struct OfferedVersion<'a> {
    /// The version number that the key material has in the backup.
    version: KeyVersion,
    /// The secret key material from the backup.
    material: &'a KeyMaterial,
    /// When the backup's imported material expires, or `None` if it never does.
    valid_to: Option<UnixMillis>,
    /// When and why a rotation created the key version, if the backup records that.
    origin: Option<KeyVersionOrigin>,
}

/// A key that is being restored from a backup, with the versions that it has gained so far.
pub(super) struct KeyRestorePlan<'a> {
    /// The key's row in the running cluster before the restore, or `None` if the cluster lacks the
    /// key.
    before: Option<FoundRow<Key>>,
    /// The key's row as the restore will write it.
    key: Key,
    /// The key's list of imported materials as the restore will write it.
    imports: KeyImports,
    /// The key material from the backup that the restore will write, with its row ids.
    materials: Vec<(RowId, &'a KeyMaterial)>,
    /// The rotation time and cause to write for the restored key versions, with their row ids.
    origins: Vec<(RowId, KeyVersionOrigin)>,
    /// The key versions whose material the restore adds to the cluster.
    gained_versions: Vec<KeyVersion>,
    /// The distinct expiry times of the gained versions. `None` means never.
    expiries: BTreeSet<Option<UnixMillis>>,
    /// The highest version from the backup that was exposed in a compromise.
    exposed_through: Option<KeyVersion>,
}

impl<'a> KeyRestorePlan<'a> {
    /// Works out which key versions from the backup the cluster lacks. Refuses a conflicting key,
    /// or one that is pending deletion.
    pub(super) fn plan(
        reader: &mut DecisionReader<'_>,
        parcel: &'a KeyParcel,
        source: &Key,
        mut restoration: RestorationInfo,
    ) -> ReadOutcome<Self> {
        let row = RowId::key(source.id);
        let mut offered = or_return!(
            versions_in_parcel(parcel, source).ok_or_else(KeyParcel::inconsistency_refusal)
        );
        offered.retain(|it| it.valid_to.is_none_or(|end| reader.ctx.cluster_time < end));
        let before = reader.find::<Key>(row)?;
        let mut key =
            before.as_deref().cloned().unwrap_or_else(|| new_restored_key(reader.ctx, source));
        if (key.spec, key.usage, key.origin) != (source.spec, source.usage, source.origin) {
            return Ok(Err(conflicting_key_refusal()));
        }
        if key.deletion.is_some() {
            let problem = FieldProblem::Malformed(
                "a key that does not wait for its deletion: run `strongroom key cancel-deletion`",
            );
            return Ok(Err(Refusal::invalid("key_id", problem)));
        }
        if let Some(earlier) = key.restoration.take() {
            restoration.verified &= earlier.verified;
            restoration.added = earlier.added;
        }
        if before.is_none() {
            // Restored versions that a rotation skipped must still never be used for encryption.
            let is_passed =
                |it: &&RestoredKeyVersion| !it.shares_number && it.version < key.current_version;
            restoration.added.extend(source.restored_versions().iter().filter(is_passed));
        }
        key.restoration = Some(Box::new(restoration));

        let imports = reader.find::<KeyImports>(row)?.as_deref().cloned().unwrap_or_default();
        let mut restore_plan = Self {
            before,
            key,
            imports,
            materials: Vec::new(),
            origins: Vec::new(),
            gained_versions: Vec::new(),
            expiries: BTreeSet::new(),
            exposed_through: None,
        };
        let mut adopted = Vec::new();
        if source.origin == KeyOrigin::External && restore_plan.imports.materials.is_empty() {
            restore_plan.adopt_imports(parcel, source);
            adopted.extend((1..restore_plan.imports.next_version().0).map(KeyVersion));
        }
        for version in offered {
            or_return!(restore_plan.add_version(reader, version)?);
        }
        // An adopted version counts even without its material, because an import brings that back.
        let is_all_exposed = parcel.predates_recovery(reader.ctx.cluster);
        let versions = adopted.iter().chain(&restore_plan.gained_versions).copied();
        restore_plan.exposed_through = versions
            .filter(|version| is_all_exposed || Some(*version) <= source.exposed_through)
            .max();
        restore_plan.key.exposed_through =
            restore_plan.key.exposed_through.max(restore_plan.exposed_through);
        if restore_plan.key.restored_versions().len() > ADDED_VERSIONS_MAX {
            return Ok(Err(Refusal::LimitExceeded(QuotaKind::Versions)));
        }
        Ok(Ok(restore_plan))
    }

    /// Copies the backup's list of imported materials, marked as missing, to a key that never had
    /// any.
    fn adopt_imports(&mut self, parcel: &KeyParcel, source: &Key) {
        let Some(imports) = parcel.row::<KeyImports>(RowId::key(source.id)) else { return };
        self.key.current_version = source.current_version;
        for (material, version) in
            imports.required_materials(source.current_version).iter().zip(1..)
        {
            let absent = ImportedMaterial { imported: false, valid_to: None, ..material.clone() };
            self.imports.materials.push(absent);
            let row = RowId::material(source.id, KeyVersion(version));
            self.origins.extend(parcel.row::<KeyVersionOrigin>(row).map(|origin| (row, *origin)));
        }
    }

    /// Adds a key version from the backup, unless the cluster has it already. Never replaces
    /// existing material.
    fn add_version(
        &mut self,
        reader: &mut DecisionReader<'_>,
        offered: OfferedVersion<'a>,
    ) -> ReadOutcome<()> {
        let OfferedVersion { version, material, valid_to, origin } = offered;
        let id = material.id();
        let numbered = RowId::material(self.key.id, version);
        let planned =
            self.materials.iter().find(|(row, _)| *row == numbered).map(|(_, it)| it.id());
        let present = reader.find::<KeyMaterial>(numbered)?.map(|it| it.id()).or(planned);
        let mut added = RestoredKeyVersion { version, material: id, shares_number: true, valid_to };
        let is_added = |it: &RestoredKeyVersion| {
            it.shares_number && (it.version, it.material) == (version, id)
        };
        // Imported material that is awaiting a rotation here could still be replaced, so the
        // restored version is added as well.
        let waits = self.key.origin == KeyOrigin::External && version > self.key.current_version;
        if (present == Some(id) && !waits) || self.key.restored_versions().iter().any(is_added) {
            return Ok(Ok(()));
        }

        let is_generated = self.key.origin == KeyOrigin::AwsKms;
        let import = self.imports.materials.get_mut(version.0 as usize - 1);
        let row = if let Some(import) = import.filter(|it| it.id == id && !it.imported) {
            import.imported = true;
            import.valid_to = valid_to;
            numbered
        } else if is_generated && present.is_none() && version <= self.key.current_version {
            numbered
        } else if self.key.spec == KeySpec::SymmetricDefault {
            // Imports and other regions assign version numbers themselves, so the restored version
            // must not take the next one.
            let can_step_over = is_generated && self.key.multi_region.is_none();
            added.shares_number = !can_step_over || version.0 != self.key.highest_version().0 + 1;
            self.key.restoration.as_mut().expect("the plan has set it").added.push(added);
            added.material_row_id(self.key.id)
        } else {
            // Signatures and MACs name no version, so such a key can't have a second material.
            return Ok(Err(conflicting_key_refusal()));
        };

        if reader.find::<KeyMaterial>(row)?.is_some() {
            return Ok(Err(conflicting_key_refusal()));
        }
        self.materials.push((row, material));
        self.origins.extend(origin.filter(|_| is_generated && row == numbered).map(|it| (row, it)));
        self.gained_versions.push(version);
        self.expiries.insert(valid_to);
        Ok(Ok(()))
    }

    /// Builds the decision. Returns `None` if the key already exists and gains no version.
    pub(super) fn decide(
        mut self,
        mut reader: DecisionReader<'_>,
        event: EventDraft,
    ) -> Result<Option<KeyRestore>, ReadError> {
        if self.before.is_some() && self.gained_versions.is_empty() {
            return Ok(None);
        }
        if self.key.origin == KeyOrigin::External {
            // An import would enable the key. After a restore, a person must do that.
            if self.key.state == KeyState::PendingImport {
                self.key.state = KeyState::Disabled;
            }
            self.key = with_import_state(&self.key, &self.imports);
        }
        let description = self.describe_for_share_holders(reader.ctx);
        let event = event.parameter("versions", &self.format_gained_versions());
        let event = match self.exposed_through {
            Some(_) => event.parameter("exposed", "true"),
            None => event,
        };
        for (row, _) in &self.origins {
            reader.find::<KeyVersionOrigin>(*row)?;
        }
        let row = RowId::key(self.key.id);
        let task = self.before.and_then(|before| before.next_scheduled_task());
        let change = KeyChange::replacing_task(&mut reader, task, self.key)?;

        let mut writer = reader.finish_reading(AccessProof::without_caller());
        change.write(&mut writer);
        if !self.imports.materials.is_empty() {
            writer.put(row, self.imports);
        }
        for (row, material) in self.materials {
            writer.put(row, material.duplicate());
        }
        for (row, origin) in self.origins {
            writer.put(row, origin);
        }
        Ok(Some(KeyRestore { decision: writer.finish(event), description }))
    }

    /// Formats the version numbers that the restore adds as ranges, such as `1 to 3, 5`.
    fn format_gained_versions(&self) -> String {
        let runs =
            self.gained_versions.chunk_by(|one, next| one.0 + 1 == next.0).map(|run| match run {
                [first, .., last] => format!("{} to {}", first.0, last.0),
                _ => run[0].0.to_string(),
            });
        runs.reduce(|all, run| format!("{all}, {run}")).unwrap_or_else(|| "none".to_owned())
    }

    /// Returns the sentences that tell the share holders, before they approve, what restoring the
    /// key will do.
    fn describe_for_share_holders(&self, ctx: &DecisionContext<'_>) -> Vec<String> {
        let key = format!("{} ({})", ctx.cluster.key_arn(self.key.id), self.key.spec.name());
        let versions = self.format_gained_versions();
        let state = self.key.state.name();
        let mut sentences = match &self.before {
            None => vec![
                format!(
                    "Cluster {} gets the key {key}, with these versions: {versions}.",
                    ctx.cluster.id
                ),
                format!(
                    "It arrives in the state {state}, without its aliases, tags, team, grants and policy."
                ),
            ],
            Some(before) if before.state == self.key.state => vec![
                format!("The key {key} gains these versions: {versions}."),
                format!("It stays in the state {state}, and its current version stays the same."),
            ],
            Some(_) => vec![
                format!("The key {key} gets the imported material of these versions: {versions}."),
                format!("Its state becomes {state}."),
            ],
        };
        if self.key.origin == KeyOrigin::External {
            sentences.extend(self.expiries.iter().map(|end| match end {
                Some(end) => {
                    format!("It gets material that expires at {}.", format_timestamp(*end))
                }
                None => "It gets material that never expires.".to_owned(),
            }));
        }
        if let Some(KeyVersion(through)) = self.exposed_through {
            let remedy = if self.key.spec == KeySpec::SymmetricDefault {
                format!("Rotate it past version {through} before it encrypts new data.")
            } else {
                "Replace it with a new key.".to_owned()
            };
            sentences.push(format!("It gets material that was EXPOSED in a compromise. {remedy}"));
        }
        if let Some(lowest) = self.key.retired_before() {
            sentences
                .push(format!("Its versions below {} stay retired, and don't decrypt.", lowest.0));
        }
        if self.key.state == KeyState::PendingImport {
            sentences.push("Some material has expired or is not in this backup. Importing that enables the key.".to_owned());
        }
        if self.before.is_none() && self.key.multi_region.is_some() {
            sentences.push(
                "It is a primary key without replicas, and without automatic rotation.".to_owned(),
            );
        }
        sentences
    }
}

/// Formats a time as an RFC 3339 timestamp, for the description of a key restore.
fn format_timestamp(time: UnixMillis) -> String {
    let time = Timestamp::from_second((time.0 / 1000).cast_signed());
    time.unwrap_or(Timestamp::MAX).to_string()
}

/// Returns the refusal for restoring a key from a backup when the cluster has a different key with
/// the same id.
fn conflicting_key_refusal() -> Refusal {
    Refusal::invalid(
        "key_id",
        FieldProblem::Malformed("free, but this cluster has another key with this id"),
    )
}

/// Builds the row of a restored key that the cluster does not have: disabled, customer-managed, and
/// without policy or grants.
fn new_restored_key(ctx: &DecisionContext<'_>, source: &Key) -> Key {
    let from_now = |rotation: RotationSchedule| {
        let period_days =
            rotation.period_days.clamp(limits::ROTATION_DAYS_MIN, limits::ROTATION_DAYS_MAX);
        RotationSchedule { period_days, next: ctx.cluster_time.plus_ms(days_to_ms(period_days)) }
    };
    // A multi-Region key must not rotate: other regions may still have it, and would not get the
    // new versions.
    let rotates = source.spec == KeySpec::SymmetricDefault
        && source.origin == KeyOrigin::AwsKms
        && source.multi_region.is_none();
    let region = ctx.cluster.region.as_str();
    Key {
        account: ctx.cluster.account.clone(),
        state: KeyState::Disabled,
        description: source.description.chars().take(limits::DESCRIPTION_CHARS_MAX).collect(),
        deletion: None,
        rotation: source.rotation.filter(|_| rotates).map(from_now),
        // Nobody would be able to enable a service-managed key.
        manager: KeyManager::Customer,
        has_policy: false,
        has_grants: false,
        multi_region: source.multi_region.as_ref().map(|_| MultiRegionState::new(region)),
        restoration: None,
        ..source.clone()
    }
}

/// Returns the key versions in a parcel: first the numbered ones in order, then the restored ones
/// that share a number. Returns `None` if the rows don't form a complete key.
fn versions_in_parcel<'a>(parcel: &'a KeyParcel, key: &Key) -> Option<Vec<OfferedVersion<'a>>> {
    let imports =
        parcel.row::<KeyImports>(RowId::key(key.id)).filter(|_| key.origin == KeyOrigin::External);
    let imported = imports.map_or(0, |imports| imports.materials.len());
    let versions_max = match key.origin {
        _ if key.spec != KeySpec::SymmetricDefault => 1,
        KeyOrigin::AwsKms => limits::VERSIONS_MAX,
        KeyOrigin::External => imported.clamp(1, limits::IMPORTED_MATERIALS_MAX),
    };
    let highest = key.highest_version().0;
    if highest as usize > versions_max || supported_algorithms(key.spec, key.usage).is_empty() {
        return None;
    }

    let mut offered = Vec::new();
    // One more version may be awaiting a rotation.
    for version in (1..=highest + 1).map(KeyVersion) {
        let row = RowId::material(key.id, version);
        let import = imports.and_then(|imports| imports.material(version));
        let valid_to = import.and_then(|import| import.valid_to);
        match parcel.row::<KeyMaterial>(row) {
            Some(material) => {
                // Imported material must have a matching import entry, or a parcel could leave out
                // its expiry.
                if key.origin == KeyOrigin::External && import?.id != material.id() {
                    return None;
                }
                offered.push(OfferedVersion {
                    version,
                    material,
                    valid_to,
                    origin: parcel.row(row).copied(),
                });
            }
            None if key.origin == KeyOrigin::AwsKms && version.0 <= highest => return None,
            None => {}
        }
    }
    for added in key.restored_versions().iter().filter(|added| added.shares_number) {
        let material = parcel.row(added.material_row_id(key.id))?;
        let valid_to = imports.and(added.valid_to);
        offered.push(OfferedVersion { version: added.version, material, valid_to, origin: None });
    }
    let fits = |it: &OfferedVersion<'_>| it.material.spec() == key.spec && it.version.0 > 0;
    offered.iter().all(fits).then_some(offered)
}
