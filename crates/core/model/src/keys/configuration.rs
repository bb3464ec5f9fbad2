//! `ConfigureKey`: changes a key's retired versions, rotation and tags in one transaction.
//!
//! The transit API takes these settings in one request, which must not be refused halfway. Each is
//! checked and audited as the operation that changes it alone (ADR 0122).

use strongroom_audit::Operation;
use strongroom_base::KeyVersion;

use super::{
    key_for_management,
    retirement::{VERSION_FIELD, key_for_retirement},
    rotation::{PERIOD_FIELD, RotationSetting, parse_period},
    schedule::KeyChange,
    tags::sets_only_deletion_allowed,
};
use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::{AccessRequest, CheckedResource},
        tags::Tags,
        waiver::{AffectedKey, require_approval_unless_waived},
    },
    decision::{ApprovalStatus, DecisionOutcome, DecisionReader, or_refuse, or_return},
    decision_context::DecisionContext,
    errors::{FieldProblem, QuotaKind, Refusal},
    events::EventDraft,
    references::KeyReference,
    rows::{
        Key, KeyTags,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// A validated request to change several settings of a key.
pub struct ConfigureKey {
    key: KeyReference,
    min_decryption_version: Option<KeyVersion>,
    /// The days between automatic rotations, or 0 to turn them off.
    rotation_period_days: Option<u32>,
    /// The tags to add or change.
    tags: Tags,
}

impl ConfigureKey {
    /// Validates the request. A setting that is `None` stays as it is.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`] if the period is out of range, or there is no setting.
    pub fn new(
        key: KeyReference,
        min_decryption_version: Option<KeyVersion>,
        rotation_period_days: Option<u32>,
        tags: Tags,
    ) -> Result<Self, Refusal> {
        rotation_period_days.map(parse_period).transpose()?;
        if min_decryption_version.is_none() && rotation_period_days.is_none() && tags.is_empty() {
            let problem = FieldProblem::Malformed("given if the request has no other setting");
            return Err(Refusal::invalid("tags", problem));
        }
        Ok(Self { key, min_decryption_version, rotation_period_days, tags })
    }

    /// Finds the key, and makes the checks of each setting, also of one that the key has already.
    fn find_key(
        &self,
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
        rotation: Option<RotationSetting>,
    ) -> CheckedResource<FoundRow<Key>> {
        let mut found = None;
        if let Some(version) = self.min_decryption_version {
            found = Some(or_return!(key_for_retirement(reader, caller, &self.key, version)?));
        }
        if let Some(rotation) = rotation {
            found = Some(or_return!(rotation.find_key(reader, caller, &self.key)?));
        }
        if !self.tags.is_empty() {
            let details = self.tags.details();
            let tagging = AccessRequest { details: &details, ..Operation::TagResource.into() };
            found = Some(or_return!(key_for_management(reader, caller, tagging, &self.key)?));
        }
        Ok(Ok(found.expect("a validated request has a setting")))
    }
}

/// Changes all the settings of a request, or none. `ctx.cluster_time` must be current.
pub fn configure_key(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &ConfigureKey,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::ConfigureKey;
    let event_of = |operation| {
        EventDraft::by_caller(caller, operation).key(request.key.local_key_id(ctx.cluster))
    };
    let event = event_of(OPERATION);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let rotation = request
        .rotation_period_days
        .map(|days| RotationSetting::new(ctx, (days != 0).then_some(days)));
    let (key, proof) = or_refuse!(reader, event, request.find_key(&mut reader, caller, rotation)?);

    // The approver reads only what changes, but the log also shows which rights were used.
    let mut change = ChangeRequest::new(OPERATION).with("key", ctx.cluster.key_arn(key.id));
    let mut events = Vec::new();
    let mut needs_approval = false;
    let mut changed_key = None;
    if let Some(version) = request.min_decryption_version {
        let number = version.0.to_string();
        events.push(event_of(Operation::RetireKeyVersions).parameter(VERSION_FIELD, &number));
        if version != key.min_decryption_version {
            changed_key = Some(Key { min_decryption_version: version, ..Key::clone(&key) });
            change = change.with(VERSION_FIELD, number);
            needs_approval = true;
        }
    }
    match rotation {
        Some(rotation) if rotation.changes(&key) => {
            events.push(rotation.additional_event(caller, key.id));
            let so_far = changed_key.unwrap_or_else(|| Key::clone(&key));
            changed_key = Some(rotation.applied_to(ctx, so_far));
            change = change.with(PERIOD_FIELD, rotation.period_text());
            needs_approval |= rotation.weakens(&key);
        }
        Some(rotation) => events.push(event_of(rotation.operation())),
        None => {}
    }
    let mut changed_tags = None;
    let mut can_be_waived = false;
    if !request.tags.is_empty() {
        events.push(request.tags.add_to_event(event_of(Operation::TagResource)));
        let present = reader.find::<KeyTags>(RowId::key(key.id))?;
        let present = present.as_deref().cloned().unwrap_or_default();
        changed_tags = Some(present.with(&request.tags)).filter(|tags| *tags != present);
        // The waiver covers neither retired versions nor less rotation.
        can_be_waived = !needs_approval
            && changed_tags.as_ref().is_some_and(|tags| sets_only_deletion_allowed(&present, tags));
    }
    if let Some(tags) = &changed_tags {
        if !tags.is_within_limits() {
            return Ok(reader.refuse(event, Refusal::LimitExceeded(QuotaKind::Tags)));
        }
        change = change.with_tags(&tags.0);
        needs_approval = true;
    }

    let key_change =
        changed_key.map(|after| KeyChange::prepare(&mut reader, &key, after)).transpose()?;
    if can_be_waived {
        let affected = [AffectedKey::Changed(&key)];
        let approval = require_approval_unless_waived(&mut reader, caller, change, &affected)?;
        or_refuse!(reader, event, approval);
    } else if needs_approval {
        or_refuse!(reader, event, require_approval(&mut reader, caller, change)?);
    } else {
        reader.set_approval(ApprovalStatus::NotRequired);
    }
    let mut writer = reader.finish_reading(proof);
    if let Some(key_change) = key_change {
        key_change.write(&mut writer);
    }
    if let Some(tags) = changed_tags {
        writer.put(RowId::key(key.id), tags);
    }
    Ok(writer.allow(event, ()).with_events(events))
}
