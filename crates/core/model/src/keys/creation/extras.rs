//! The alias and the rotation that a key can be created with.
//!
//! Each needs the rights, and gets the audit event, of the operation that would add it afterwards.

use std::{mem, sync::Arc};

use strongroom_audit::Operation;

use super::CreateKey;
use crate::{
    access::{
        AuthenticatedCaller,
        approvals::ChangeRequest,
        rights::{AccessRequest, AccessTarget, RequestDetail, permit},
        waiver::{AffectedKey, require_approval_unless_waived},
    },
    decision::{ApprovalStatus, DecisionReader, ReadOutcome, or_return},
    events::EventDraft,
    keys::{
        aliases::start_alias_audit_event,
        capabilities::require_support,
        key_policies::NewKeyPolicy,
        rotation::{PERIOD_FIELD, RotationSetting},
    },
    references::AliasName,
    rows::{
        Key, KeyPolicy, KeyTags,
        tables::{RowId, RowTable},
    },
};

/// A key that a decision is about to create. None of its rows is stored yet.
pub(super) struct NewKey<'a> {
    pub(super) request: &'a CreateKey,
    pub(super) key: &'a Key,
    /// The key's own policy, or `None` if it has the default one.
    pub(super) policy: Option<&'a KeyPolicy>,
}

impl NewKey<'_> {
    /// Checks the caller's rights on the new key, and then the second-person rule. The right on the
    /// alias itself is checked before.
    pub(super) fn authorise_extras(
        &self,
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
    ) -> ReadOutcome<()> {
        let alias = self.request.alias.as_ref();
        if self.key.rotation.is_some() {
            let mut details = Vec::from_iter(RotationSetting(self.key.rotation).detail());
            // Policies often name an application's keys by their aliases.
            details.extend(alias.map(|alias| {
                RequestDetail::new(strongroom_policy::Key::ResourceAliases, alias.as_str())
            }));
            or_return!(self.permit(reader, caller, Operation::EnableKeyRotation, &details)?);
            or_return!(require_support(self.key, Operation::EnableKeyRotation));
        }
        let Some(alias) = alias else {
            reader.set_approval(ApprovalStatus::NotRequired);
            return Ok(Ok(()));
        };
        reader.expect_absent(RowTable::KeyAliases, RowId::key(self.key.id));
        or_return!(self.permit(reader, caller, Operation::CreateAlias, &[])?);
        let affected = [AffectedKey::Created(self.key, alias, &self.request.tags)];
        require_approval_unless_waived(reader, caller, self.change_request(alias), &affected)
    }

    /// Checks an operation on the key, as if its tags and policy were stored.
    fn permit(
        &self,
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
        operation: Operation,
        details: &[RequestDetail<'_>],
    ) -> ReadOutcome<()> {
        let mut all_details = self.request.resource_tags();
        all_details.extend_from_slice(details);
        let access_request = AccessRequest { details: &all_details, ..operation.into() };
        let key = Key { has_policy: false, ..self.key.clone() };
        let draft = self.policy.map(|policy| Arc::new(policy.document.clone()));
        let other_draft = mem::replace(&mut reader.drafts.key, draft);
        let verdict = permit(reader, caller, access_request, AccessTarget::Key(&key));
        reader.drafts.key = other_draft;
        Ok(verdict?.map(drop))
    }

    /// Describes the request to its approver. Whoever uses the alias will trust this key, so all its
    /// properties count. Its id does not: each attempt draws another one.
    fn change_request(&self, alias: &AliasName) -> ChangeRequest {
        let Self { request, key, .. } = self;
        ChangeRequest::new(Operation::CreateKey)
            .with("alias", alias.as_str())
            .with("key_spec", key.spec.name())
            .with("key_usage", key.usage.name())
            .with("origin", key.origin.name())
            .with_each("description", Some(&key.description).filter(|text| !text.is_empty()))
            .with_each("multi_region", request.multi_region.then_some(true))
            .with_each(PERIOD_FIELD, request.rotation_period_days)
            .with_tags(&KeyTags::default().with(&request.tags).0)
            .with_each("policy", request.policy.as_ref().map(NewKeyPolicy::text))
            .with_each("bypass_lockout_check", request.bypasses_lockout_check.then_some(true))
    }

    /// Returns the audit events for the key's alias and rotation.
    pub(super) fn events_of_extras(&self, caller: &AuthenticatedCaller) -> Vec<EventDraft> {
        let id = self.key.id;
        let of_alias = self.request.alias.as_ref().map(|alias| {
            start_alias_audit_event(caller, Operation::CreateAlias, alias).key(Some(id))
        });
        let of_rotation = self
            .key
            .rotation
            .map(|rotation| RotationSetting(Some(rotation)).additional_event(caller, id));
        of_alias.into_iter().chain(of_rotation).collect()
    }
}
