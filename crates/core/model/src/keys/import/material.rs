//! The operations `ImportKeyMaterial` and `DeleteImportedKeyMaterial`.

use strongroom_audit::Operation;
use strongroom_base::{KeyVersion, MaterialId, PlantedBug, UnixMillis, limits, planted};
use strongroom_crypto::{KeyMaterial, KeySpec, unwrap_material};

use super::{ImportChange, key_for_import, token::ImportToken};
use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::{AccessRequest, RequestDetail},
    },
    decision::{ApprovalStatus, DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, QuotaKind, Refusal},
    events::{EventDraft, facts},
    hold,
    keys::deleted::recording::record_material_deletions,
    references::KeyReference,
    rows::{
        ImportParameters, ImportedMaterial, Key, KeyImports,
        read::{FoundRow, ReadError},
        schedule::days_to_ms,
        tables::{RowId, RowTable},
    },
};

/// Whether imported material is new to the key (AWS KMS, `ImportType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImportType {
    /// The key never had this material. It becomes the key's first material, or the one for its
    /// next rotation.
    New,
    /// The key has this material, or had it before.
    Existing,
}

/// A validated request to import key material.
#[derive(Clone)]
pub struct ImportKeyMaterial {
    /// The KMS key, of origin `EXTERNAL`, that the material is imported into.
    key: KeyReference,
    /// The token from `GetParametersForImport`, which identifies the wrapping key.
    import_token: Vec<u8>,
    /// The key material, encrypted under the public wrapping key from `GetParametersForImport`.
    wrapped_material: Vec<u8>,
    /// When the imported material expires, or `None` if it never does.
    valid_to: Option<UnixMillis>,
    /// Whether the material is new to the key or imported again. `None` means new only if the key
    /// never had any.
    import_type: Option<ImportType>,
    /// The id that the unwrapped material must have, if the request gives one.
    expected_material_id: Option<MaterialId>,
    /// The description to store with the imported material, or `None` to keep the previous one.
    description: Option<String>,
}

impl ImportKeyMaterial {
    /// Validates the request. The token and the wrapped material must each have 1 to 6,144 bytes.
    /// `expiration` is a value of `strongroom.v1.ExpirationModel`, and unless it says otherwise the
    /// material expires at `valid_to`, in Unix milliseconds.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`], which names the field and its limit.
    pub fn new(
        key: KeyReference,
        import_token: Vec<u8>,
        wrapped_material: Vec<u8>,
        expiration: u32,
        valid_to: u64,
    ) -> Result<Self, Refusal> {
        for (field, bytes) in
            [("import_token", &import_token), ("encrypted_key_material", &wrapped_material)]
        {
            let max = limits::WRAPPED_MATERIAL_BYTES_MAX;
            if bytes.is_empty() {
                return Err(Refusal::invalid(field, FieldProblem::Missing));
            }
            if bytes.len() > max {
                return Err(Refusal::invalid(field, FieldProblem::TooLong { max, unit: "bytes" }));
            }
        }
        let valid_to = match (expiration, valid_to) {
            (0 | 1, 0) => return Err(Refusal::invalid("valid_to_ms", FieldProblem::Missing)),
            (0 | 1, end) => Some(UnixMillis(end)),
            (2, 0) => None,
            (2, _) => {
                let problem = FieldProblem::Conflict("KEY_MATERIAL_DOES_NOT_EXPIRE");
                return Err(Refusal::invalid("valid_to_ms", problem));
            }
            _ => return Err(Refusal::invalid("expiration_model", FieldProblem::UnknownValue)),
        };
        let (import_type, expected_material_id, description) = (None, None, None);
        Ok(Self {
            key,
            import_token,
            wrapped_material,
            valid_to,
            import_type,
            expected_material_id,
            description,
        })
    }

    /// Sets which material of a symmetric key is being imported. `import_type` is a value of
    /// `strongroom.v1.ImportType`, and `expected_material_id` is an id of 64 hexadecimal digits. 0 and an empty
    /// string mean unspecified.
    pub fn with_import_type_and_id(
        self,
        import_type: u32,
        expected_material_id: &str,
    ) -> Result<Self, Refusal> {
        let import_type = match import_type {
            0 => None,
            1 => Some(ImportType::New),
            2 => Some(ImportType::Existing),
            _ => return Err(Refusal::invalid("import_type", FieldProblem::UnknownValue)),
        };
        let expected_material_id = parse_material_id(expected_material_id)?;
        if expected_material_id.is_some() && import_type == Some(ImportType::New) {
            return Err(Refusal::invalid(
                "key_material_id",
                FieldProblem::Conflict("NEW_KEY_MATERIAL"),
            ));
        }
        Ok(Self { import_type, expected_material_id, ..self })
    }

    /// Sets the material's description. An empty string keeps the previous one.
    pub fn with_description(self, text: String) -> Result<Self, Refusal> {
        const DESCRIPTION_FIELD_NAME: &str = "key_material_description";
        let max = limits::MATERIAL_DESCRIPTION_CHARS_MAX;
        if text.len() > max {
            return Err(Refusal::invalid(
                DESCRIPTION_FIELD_NAME,
                FieldProblem::TooLong { max, unit: "characters" },
            ));
        }
        let allowed = |byte: u8| {
            byte.is_ascii_alphanumeric() || byte.is_ascii_whitespace() || b":/_.-".contains(&byte)
        };
        if !text.bytes().all(allowed) {
            let problem =
                FieldProblem::Malformed("text of letters, digits, spaces and : / _ . - only");
            return Err(Refusal::invalid(DESCRIPTION_FIELD_NAME, problem));
        }
        Ok(Self { description: (!text.is_empty()).then_some(text), ..self })
    }

    /// Returns the request's values for the condition keys of `ImportKeyMaterial`.
    fn details(&self) -> Vec<RequestDetail<'static>> {
        use strongroom_policy::{ConditionValue, Key as Of};
        let model = match self.valid_to {
            Some(_) => "KEY_MATERIAL_EXPIRES",
            None => "KEY_MATERIAL_DOES_NOT_EXPIRE",
        };
        let end = self.valid_to.map(|end| RequestDetail {
            key: Of::ValidTo,
            name: "",
            value: ConditionValue::Time(end),
        });
        [RequestDetail::new(Of::ExpirationModel, model)].into_iter().chain(end).collect()
    }

    /// Checks that `valid_to` is in the future, by at most 365 days.
    fn check_expiry(&self, now: UnixMillis) -> Result<(), Refusal> {
        let last = now.plus_ms(days_to_ms(limits::IMPORTED_DAYS_MAX));
        match self.valid_to {
            Some(end) if end <= now || end > last => {
                let problem = FieldProblem::Malformed("in the future, by at most 365 days");
                Err(Refusal::invalid("valid_to_ms", problem))
            }
            _ => Ok(()),
        }
    }

    /// Refuses the fields that only symmetric keys accept. Other keys have a single material
    /// permanently.
    fn check_spec(&self, spec: KeySpec) -> Result<(), Refusal> {
        let given = [
            ("import_type", self.import_type.is_some()),
            ("key_material_id", self.expected_material_id.is_some()),
            ("key_material_description", self.description.is_some()),
        ];
        match given.into_iter().find(|(_, given)| *given) {
            Some((field, _)) if spec != KeySpec::SymmetricDefault => {
                let problem = FieldProblem::Malformed(
                    "left out for keys with a spec other than SYMMETRIC_DEFAULT",
                );
                Err(Refusal::invalid(field, problem))
            }
            _ => Ok(()),
        }
    }
}

/// Parses a request's key material id. An empty string means none.
pub fn parse_material_id(text: &str) -> Result<Option<MaterialId>, Refusal> {
    if text.is_empty() {
        return Ok(None);
    }
    let problem = FieldProblem::Malformed("64 hexadecimal digits");
    text.parse().map(Some).map_err(|_| Refusal::invalid("key_material_id", problem))
}

/// The result of importing key material.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportedKey {
    /// The ARN of the KMS key that the material was imported into.
    pub arn: String,
    /// The id of the imported material.
    pub material: MaterialId,
}

/// Imports material that was wrapped under one of this key's wrapping keys, and deletes that
/// wrapping key. `ctx.cluster_time` must be current.
pub fn import_key_material(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &ImportKeyMaterial,
) -> Result<DecisionOutcome<ImportedKey>, ReadError> {
    const OPERATION: Operation = Operation::ImportKeyMaterial;
    let event = EventDraft::by_caller(caller, OPERATION).key(request.key.local_key_id(ctx.cluster));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let details = request.details();
    let access_request = AccessRequest { details: &details, ..OPERATION.into() };
    let ((key, mut imports), proof) = or_refuse!(
        reader,
        event,
        key_for_import(&mut reader, caller, access_request, &request.key)?
    );
    let unwrapped = unwrap_imported_material(&mut reader, &key, request)?;
    let resolved = unwrapped.and_then(|(wrapping_key, material)| {
        let version = version_for_material(&key, &imports, request, material.id())?;
        Ok((wrapping_key, material, version))
    });
    let (wrapping_key, material, version) = match resolved {
        Ok(resolved) => resolved,
        Err(refusal) => return Ok(reader.refuse(event, refusal)),
    };

    imports.pending.retain(|pending_import| pending_import.row != wrapping_key);
    let row = RowId::material(key.id, version);
    let is_stored = reader.find::<KeyMaterial>(row)?.is_some();
    if is_stored && hold::held_material_rows(ctx)?.contains(&row) {
        return Ok(reader.refuse(event, Refusal::MaterialHeld { key: key.id }));
    }
    let existing = imports.material(version);
    let is_new = existing.is_none();
    // Importing additional material needs approval, because the importer then knows what the key
    // encrypts with after its next rotation. So does changing an expiry: an earlier one deletes the
    // material, and a later one keeps it longer than agreed.
    let is_further = is_new && !imports.materials.is_empty();
    if is_further
        || existing.is_some_and(|existing| is_stored && existing.valid_to != request.valid_to)
    {
        // Round the expiry to days, because the retry after approval may calculate it from a later
        // moment.
        let days = request
            .valid_to
            .map(|end| end.0.saturating_sub(ctx.cluster_time.0).div_ceil(days_to_ms(1)));
        let request = ChangeRequest::new(OPERATION)
            .with("key", ctx.cluster.key_arn(key.id))
            .with("material", material.id())
            .with(
                "ends_within_days",
                days.map_or_else(|| "no end".to_owned(), |days| days.to_string()),
            );
        if let Err(refusal) = require_approval(&mut reader, caller, request)? {
            return Ok(reader.refuse(event, refusal));
        }
    } else {
        reader.set_approval(ApprovalStatus::NotRequired);
    }
    let before = imports.material(version).map(|before| before.description.clone());
    let imported = ImportedMaterial {
        id: material.id(),
        imported: true,
        valid_to: request.valid_to,
        description: request.description.clone().or(before).unwrap_or_default(),
    };
    let at = usize::try_from(version.0 - 1).expect("materials are bounded");
    imports.materials.splice(at..imports.materials.len().min(at + 1), [imported]);
    let change = ImportChange::prepare(&mut reader, &key, imports)?;
    let (arn, id) = (ctx.cluster.key_arn(key.id), material.id());
    let mut writer = reader.finish_reading(proof);
    writer.delete(RowTable::ImportParameters, wrapping_key);
    if !is_stored {
        writer.put(row, material);
    }
    change.write(&mut writer);
    let event = event.version(version);
    let event = match request.valid_to {
        Some(end) => event.fact(facts::due(end)),
        None => event,
    };
    let mut outcome = writer.allow(event, ImportedKey { arn, material: id });
    // Reimported material must be able to decrypt again even while the backup location is down.
    (outcome.decision.has_new_material, outcome.decision.needs_backups) = (is_new, is_new);
    Ok(outcome)
}

/// Finds the wrapping key that the import token names, and unwraps the material. Returns the
/// wrapping key's row id and the material.
fn unwrap_imported_material(
    reader: &mut DecisionReader<'_>,
    key: &Key,
    request: &ImportKeyMaterial,
) -> Result<Result<(RowId, KeyMaterial), Refusal>, ReadError> {
    let now = reader.ctx.latest_time();
    let token = ImportToken::decode(reader.ctx.index, &request.import_token);
    let Some(token) = token.filter(|token| token.key == key.id) else {
        return Ok(Err(Refusal::InvalidImportToken));
    };
    if now > token.valid_to {
        return Ok(Err(Refusal::ExpiredImportToken));
    }
    let row = RowId::import(&token.row);
    let Some(parameters) = reader.find::<ImportParameters>(row)? else {
        return Ok(Err(Refusal::InvalidImportToken));
    };
    // The transaction must also be admitted before the token expires, or it is decided again.
    reader.valid_until(token.valid_to);
    Ok(request.check_spec(key.spec).and_then(|()| request.check_expiry(now)).and_then(|()| {
        let ImportParameters { wrapping_key, algorithm, .. } = &*parameters;
        let material = unwrap_material(wrapping_key, *algorithm, &request.wrapped_material)
            .map_err(|_| Refusal::InvalidCiphertext)?;
        let material = KeyMaterial::import(key.spec, material.expose())
            .map_err(|_| Refusal::IncorrectKeyMaterial)?;
        Ok((row, material))
    }))
}

/// Returns the key version that imported material belongs to. A key accepts different material only
/// if the request says that it is new, the key can be rotated, and no other material is awaiting a
/// rotation.
fn version_for_material(
    key: &Key,
    imports: &KeyImports,
    request: &ImportKeyMaterial,
    material: MaterialId,
) -> Result<KeyVersion, Refusal> {
    if request.expected_material_id.is_some_and(|expected| expected != material) {
        return Err(Refusal::IncorrectKeyMaterial);
    }
    let first = if imports.materials.is_empty() { ImportType::New } else { ImportType::Existing };
    let next = imports.next_version();
    match (imports.version_of(material), request.import_type.unwrap_or(first)) {
        (Some(version), ImportType::Existing) => Ok(version),
        (None, ImportType::Existing) if planted(PlantedBug::AnyMaterialTaken) => {
            Ok(key.current_version)
        }
        (Some(_), ImportType::New) | (None, ImportType::Existing) => {
            Err(Refusal::IncorrectKeyMaterial)
        }
        (None, ImportType::New) if next.0 > key.current_version.0 + 1 => {
            Err(Refusal::MaterialWaits { key: key.id })
        }
        (None, ImportType::New) if imports.materials.len() >= limits::IMPORTED_MATERIALS_MAX => {
            Err(Refusal::LimitExceeded(QuotaKind::Materials))
        }
        (None, ImportType::New) => Ok(next),
    }
}

/// Removes a version's material from a key's imports, and returns the row to delete.
pub(super) fn remove_imported_material(
    reader: &mut DecisionReader<'_>,
    key: &Key,
    imports: &mut KeyImports,
    version: KeyVersion,
) -> Result<(RowTable, RowId), ReadError> {
    let at = usize::try_from(version.0 - 1).expect("materials are bounded");
    if version > key.current_version {
        // Nothing was ever encrypted under this version, so other material may take its place.
        imports.materials.remove(at);
    } else {
        let material = &mut imports.materials[at];
        (material.imported, material.valid_to) = (false, None);
    }
    let row = RowId::material(key.id, version);
    let _: FoundRow<KeyMaterial> = reader.must_find(row)?;
    Ok((RowTable::KeyMaterials, row))
}

/// A validated request to delete imported key material.
#[derive(Clone)]
pub struct DeleteImportedKeyMaterial {
    /// The KMS key whose imported material is to be deleted.
    key: KeyReference,
    /// The id of the imported material to delete, or `None` for the key's current material.
    material: Option<MaterialId>,
}

impl DeleteImportedKeyMaterial {
    /// Validates the request. `material` is an id of 64 hexadecimal digits, or empty for the
    /// current material.
    pub fn new(key: KeyReference, material: &str) -> Result<Self, Refusal> {
        Ok(Self { key, material: parse_material_id(material)? })
    }
}

/// The result of deleting imported key material.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedMaterial {
    /// The ARN of the KMS key whose imported material was deleted.
    pub arn: String,
    /// The id of the deleted material, or `None` if the key never had any.
    pub material: Option<MaterialId>,
}

/// Deletes imported key material. The key then waits for the same material to be imported again,
/// unless that material was only awaiting a rotation. Idempotent.
pub fn delete_imported_key_material(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &DeleteImportedKeyMaterial,
) -> Result<DecisionOutcome<DeletedMaterial>, ReadError> {
    const OPERATION: Operation = Operation::DeleteImportedKeyMaterial;
    let event = EventDraft::by_caller(caller, OPERATION).key(request.key.local_key_id(ctx.cluster));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let ((key, mut imports), proof) = or_refuse!(
        reader,
        event,
        key_for_import(&mut reader, caller, OPERATION.into(), &request.key)?
    );
    let own_version = match request.material {
        None => Some(key.current_version),
        Some(material) => imports.version_of(material),
    };
    let existing = own_version.and_then(|version| imports.material(version));
    let material = existing.map(|existing| existing.id).or(request.material);
    let is_imported = existing.is_some_and(|existing| existing.imported);
    // A restore from a backup may have added the same material under another version number.
    let added = key.restored_versions().iter().find(|added| Some(added.material) == material);
    let Some(version) = own_version.or(added.map(|added| added.version)) else {
        return Ok(reader.refuse(event, Refusal::MaterialNotFound { key: key.id }));
    };
    let deleted = DeletedMaterial { arn: ctx.cluster.key_arn(key.id), material };
    if !is_imported && added.is_none() {
        return Ok(reader.allow(proof, event, deleted));
    }
    let row = is_imported
        .then(|| remove_imported_material(&mut reader, &key, &mut imports, version))
        .transpose()?;
    let change = ImportChange::prepare_with_removals(&mut reader, &key, imports, |added| {
        Some(added.material) == material
    })?;
    let request =
        ChangeRequest::new(OPERATION).with("key", &deleted.arn).with("version", version.0);
    // Include the material's id, or the approval could be used for other material with the same
    // version number.
    let request = match added {
        Some(added) => request.with("material", added.material),
        None => request,
    };
    if let Err(refusal) = require_approval(&mut reader, caller, request)? {
        return Ok(reader.refuse(event, refusal));
    }
    let materials = material.map(|material| (material, version));
    let (record, event) =
        record_material_deletions(&mut reader, &key, materials.as_slice(), event)?;
    let mut writer = reader.finish_reading(proof);
    record.write(&mut writer);
    if let Some((table, row)) = row {
        writer.delete(table, row);
    }
    change.write(&mut writer);
    Ok(writer.allow(event.version(version), deleted))
}
