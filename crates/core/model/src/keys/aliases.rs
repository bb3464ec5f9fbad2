//! Aliases: key names that people choose.
//!
//! An alias points to one key at a time, and a key has at most 50 aliases. A key operation that
//! uses an alias has the alias's row in its read set, so a change to the alias takes effect as soon
//! as it is acknowledged. An alias remembers its earlier keys, whose ciphertexts the transit API
//! still opens under its name.

use strongroom_audit::Operation;
use strongroom_base::{KeyId, UnixMillis, limits};
use strongroom_crypto::KeySpec;

use crate::{
    access::{
        AuthenticatedCaller,
        approvals::ChangeRequest,
        listing::ListScope,
        rights::{AccessTarget, permit},
        teams::{require_team_key, require_team_tag},
        waiver::{AffectedKey, require_approval_unless_waived},
    },
    decision::{
        DecisionOutcome, DecisionReader, DecisionWriter, ReadOutcome, or_refuse, or_return,
    },
    decision_context::DecisionContext,
    errors::{QuotaKind, Refusal},
    events::{ALIAS_NAME_PARAMETER, EventDraft},
    keys::{alias_history::AliasDeletionRecord, key_for_management},
    references::{AliasName, KeyReference, alias_row},
    rows::{
        Alias, Key, KeyAliases,
        read::{FoundRow, ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

/// An alias as the API returns it (AWS KMS, `AliasListEntry`). Deliberately not `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct AliasView {
    /// The alias name, including the prefix `alias/`.
    pub name: String,
    /// The alias's ARN: `arn:<partition>:kms:<region>:<account>:alias/<name>`.
    pub arn: String,
    /// The key that the alias points to.
    pub key: KeyId,
    /// When the alias was created.
    pub created: UnixMillis,
    /// When the alias was last pointed at a key.
    pub updated: UnixMillis,
    /// The other keys that the alias has pointed to, the most recent one last.
    pub earlier_keys: Vec<KeyId>,
}

impl AliasView {
    fn new(ctx: &DecisionContext<'_>, alias: &Alias) -> Self {
        Self {
            name: alias.name.clone(),
            arn: ctx.cluster.alias_arn(&alias.name),
            key: alias.key,
            created: alias.created,
            updated: alias.updated,
            earlier_keys: alias.earlier_keys.clone(),
        }
    }
}

/// Creates an alias for a key.
pub fn create_alias(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &AliasName,
    target: &KeyReference,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::CreateAlias;
    let event =
        start_alias_audit_event(caller, OPERATION, name).key(target.local_key_id(ctx.cluster));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(
        reader,
        event,
        permit(&mut reader, caller, OPERATION.into(), AccessTarget::Alias(name))?
    );
    let (key, _) =
        or_refuse!(reader, event, key_for_management(&mut reader, caller, OPERATION, target)?);
    if reader.find::<Alias>(name.row(ctx))?.is_some() {
        return Ok(reader.refuse(event, Refusal::AliasExists));
    }
    or_refuse!(reader, event, require_team_key(&mut reader, name, key.id)?);
    let aliases = match aliases_with_room(&mut reader, key.id)? {
        Ok(aliases) => aliases,
        Err(refusal) => return Ok(reader.refuse(event, refusal)),
    };

    let change = ChangeRequest::new(OPERATION)
        .with("alias", name.as_str())
        .with("key", ctx.cluster.key_arn(key.id));
    let affected = [AffectedKey::Named(&key, name)];
    or_refuse!(
        reader,
        event,
        require_approval_unless_waived(&mut reader, caller, change, &affected)?
    );
    let mut writer = reader.finish_reading(proof);
    write_new_alias(&mut writer, ctx, name, key.id, aliases);
    Ok(writer.allow(event, ()))
}

/// Points an alias at another key of the same type and usage. From then on, only a decryption by
/// the transit API reaches the old key through the alias. Idempotent.
pub fn update_alias(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &AliasName,
    target: &KeyReference,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::UpdateAlias;
    let event =
        start_alias_audit_event(caller, OPERATION, name).key(target.local_key_id(ctx.cluster));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(
        reader,
        event,
        permit(&mut reader, caller, OPERATION.into(), AccessTarget::Alias(name))?
    );
    let Some(alias) = reader.find::<Alias>(name.row(ctx))? else {
        return Ok(reader.refuse(event, Refusal::AliasNotFound));
    };
    let (key, _) =
        or_refuse!(reader, event, key_for_management(&mut reader, caller, OPERATION, target)?);
    if alias.key == key.id {
        return Ok(reader.allow(proof, event, ()));
    }
    let old = reader.must_find::<Key>(RowId::key(alias.key))?;
    if let Err(refusal) = permit(&mut reader, caller, OPERATION.into(), AccessTarget::Key(&old))? {
        return Ok(reader.refuse(event, refusal));
    }
    or_refuse!(reader, event, require_team_key(&mut reader, name, key.id)?);
    if !have_same_type_and_usage(&old, &key) {
        return Ok(reader.refuse(event, Refusal::AliasTargetDiffers));
    }
    let old_key_aliases = reader.must_find::<KeyAliases>(RowId::key(old.id))?;
    let aliases = match aliases_with_room(&mut reader, key.id)? {
        Ok(aliases) => aliases,
        Err(refusal) => return Ok(reader.refuse(event, refusal)),
    };
    let change = ChangeRequest::new(OPERATION)
        .with("alias", name.as_str())
        .with("old_key", ctx.cluster.key_arn(old.id))
        .with("key", ctx.cluster.key_arn(key.id));
    let affected = [AffectedKey::Changed(&old), AffectedKey::Named(&key, name)];
    or_refuse!(
        reader,
        event,
        require_approval_unless_waived(&mut reader, caller, change, &affected)?
    );
    let mut writer = reader.finish_reading(proof);
    let mut moved = Alias { key: key.id, updated: ctx.clocks.present, ..Alias::clone(&alias) };
    // Nodes of the previous release can't read a row with earlier keys.
    if ctx.cluster.is_migrated() {
        moved.earlier_keys = alias.earlier_keys_after_move(key.id);
    }
    writer.put(name.row(ctx), moved);
    writer.put(RowId::key(old.id), without_alias(&old_key_aliases, name));
    writer.put(RowId::key(key.id), with_alias(aliases, name));
    Ok(writer.allow(event, ()))
}

/// Deletes an alias, without affecting its key.
pub fn delete_alias(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &AliasName,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::DeleteAlias;
    let event = start_alias_audit_event(caller, OPERATION, name);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(
        reader,
        event,
        permit(&mut reader, caller, OPERATION.into(), AccessTarget::Alias(name))?
    );
    let Some(alias) = reader.find::<Alias>(name.row(ctx))? else {
        return Ok(reader.refuse(event, Refusal::AliasNotFound));
    };
    let event = event.key(Some(alias.key));
    let key = reader.must_find::<Key>(RowId::key(alias.key))?;
    let deletion =
        or_refuse!(reader, event, AliasDeletion::prepare(&mut reader, caller, name, &key)?);
    let change = ChangeRequest::new(OPERATION)
        .with("alias", name.as_str())
        .with("key", ctx.cluster.key_arn(key.id));
    let affected = [AffectedKey::Changed(&key)];
    or_refuse!(
        reader,
        event,
        require_approval_unless_waived(&mut reader, caller, change, &affected)?
    );
    let record = AliasDeletionRecord::prepare(&mut reader, name, &alias)?;
    let mut writer = reader.finish_reading(proof);
    deletion.write(&mut writer);
    if let Some(record) = record {
        record.write(&mut writer);
    }
    Ok(writer.allow(event, ()))
}

/// The deletion of an alias, which the caller may perform, ready to be written.
#[must_use]
pub(super) struct AliasDeletion {
    alias_row: RowId,
    key: KeyId,
    /// The key's other aliases.
    remaining: KeyAliases,
}

impl AliasDeletion {
    /// Prepares deleting an alias as part of another request about `key`, to which it must point.
    pub(super) fn prepare_with_key(
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
        name: &AliasName,
        key: &Key,
    ) -> ReadOutcome<Self> {
        let target = AccessTarget::Alias(name);
        or_return!(permit(reader, caller, Operation::DeleteAlias.into(), target)?);
        if reader.find::<Alias>(name.row(reader.ctx))?.is_none_or(|alias| alias.key != key.id) {
            return Ok(Err(Refusal::AliasNotFound));
        }
        Self::prepare(reader, caller, name, key)
    }

    /// Checks the caller's right on the alias's key. The right on the alias is checked before.
    fn prepare(
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
        name: &AliasName,
        key: &Key,
    ) -> ReadOutcome<Self> {
        or_return!(permit(reader, caller, Operation::DeleteAlias.into(), AccessTarget::Key(key))?);
        let aliases = reader.must_find::<KeyAliases>(RowId::key(key.id))?;
        let remaining = without_alias(&aliases, name);
        Ok(Ok(Self { alias_row: name.row(reader.ctx), key: key.id, remaining }))
    }

    pub(super) fn write(self, writer: &mut DecisionWriter) {
        writer.delete(RowTable::Aliases, self.alias_row);
        writer.put(RowId::key(self.key), self.remaining);
    }
}

/// Writes a new alias, and adds it to the `aliases` that its key has so far.
pub(super) fn write_new_alias(
    writer: &mut DecisionWriter,
    ctx: &DecisionContext<'_>,
    name: &AliasName,
    key: KeyId,
    aliases: Option<FoundRow<KeyAliases>>,
) {
    writer.put(name.row(ctx), Alias::new(name.as_str().to_owned(), key, ctx.clocks.present));
    writer.put(RowId::key(key), with_alias(aliases, name));
}

/// Checks that the caller could create this alias for a new key with these tags.
pub(super) fn require_alias_available(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    name: &AliasName,
    tags: &crate::access::tags::Tags,
) -> ReadOutcome<()> {
    or_return!(permit(reader, caller, Operation::CreateAlias.into(), AccessTarget::Alias(name))?);
    if reader.find::<Alias>(name.row(reader.ctx))?.is_some() {
        return Ok(Err(Refusal::AliasExists));
    }
    require_team_tag(reader, name, &crate::rows::KeyTags::default().with(tags))
}

pub(super) fn start_alias_audit_event(
    caller: &AuthenticatedCaller,
    operation: Operation,
    name: &AliasName,
) -> EventDraft {
    EventDraft::by_caller(caller, operation).parameter(ALIAS_NAME_PARAMETER, name.as_str())
}

/// Reads a key's list of aliases, and refuses if it has no room for another.
fn aliases_with_room(
    reader: &mut DecisionReader<'_>,
    key: KeyId,
) -> Result<Result<Option<FoundRow<KeyAliases>>, Refusal>, ReadError> {
    let aliases = reader.find::<KeyAliases>(RowId::key(key))?;
    let count = aliases.as_ref().map_or(0, |aliases| aliases.0.len());
    let full = count >= limits::ALIASES_OF_KEY_MAX;
    Ok(if full { Err(Refusal::LimitExceeded(QuotaKind::Aliases)) } else { Ok(aliases) })
}

/// Returns a key's list of aliases with `name` added.
fn with_alias(aliases: Option<FoundRow<KeyAliases>>, name: &AliasName) -> KeyAliases {
    let mut aliases = aliases.map(|aliases| KeyAliases::clone(&aliases)).unwrap_or_default();
    aliases.0.insert(name.as_str().to_owned());
    aliases
}

/// Returns a key's list of aliases with `name` removed.
fn without_alias(aliases: &KeyAliases, name: &AliasName) -> KeyAliases {
    let mut aliases = aliases.clone();
    aliases.0.remove(name.as_str());
    aliases
}

/// Returns whether an alias may move between these keys. Both must be symmetric, asymmetric or HMAC
/// keys, and have the same usage (AWS KMS API, `UpdateAlias`).
fn have_same_type_and_usage(one: &Key, other: &Key) -> bool {
    let type_of = |spec: KeySpec| (spec.is_asymmetric(), spec.mac_key_bytes().is_some());
    one.usage == other.usage && type_of(one.spec) == type_of(other.spec)
}

/// Returns a key's aliases that are within `scope`, sorted by name. A key has at most 50.
pub fn aliases_of_key(
    ctx: &DecisionContext<'_>,
    scope: &ListScope,
    reference: &KeyReference,
) -> ReadOutcome<Vec<AliasView>> {
    let mut reads = ReadSet::default();
    let id = reference.local_key_id(ctx.cluster).map(RowId::key);
    let key = id.map(|id| reads.find::<Key>(ctx.rows, id)).transpose()?.flatten();
    let Some(key) = key else { return Ok(Err(reference.not_found_refusal(ctx.cluster))) };
    let names = reads.find::<KeyAliases>(ctx.rows, RowId::key(key.id))?;
    let mut aliases = Vec::new();
    for name in names.iter().flat_map(|names| &names.0).filter(|name| scope.includes_alias(name)) {
        // The alias may have been moved or deleted since its name was read.
        let alias = reads.find::<Alias>(ctx.rows, alias_row(ctx, name))?;
        let alias = alias.filter(|alias| alias.key == key.id);
        aliases.extend(alias.map(|alias| AliasView::new(ctx, &alias)));
    }
    Ok(Ok(aliases))
}

/// Reads the alias in `row` for a list response. Returns `None` if it no longer exists or is
/// outside `scope`.
pub fn view_alias(
    ctx: &DecisionContext<'_>,
    scope: &ListScope,
    row: RowId,
) -> Result<Option<AliasView>, ReadError> {
    let alias = ReadSet::default().find::<Alias>(ctx.rows, row)?;
    Ok(alias
        .filter(|alias| scope.includes_alias(&alias.name))
        .map(|alias| AliasView::new(ctx, &alias)))
}
