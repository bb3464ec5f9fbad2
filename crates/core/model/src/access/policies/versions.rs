//! Versions of a policy. The default version is stored in the policy's own row, and access checks
//! never read the others.

use std::collections::BTreeMap;

use strongroom_audit::Operation;
use strongroom_base::{UnixMillis, limits};
use strongroom_policy::{Action, PolicyKind};

use super::{FoundPolicy, ParsedPolicy, PolicyName};
use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        entities::permitted_policy,
        rights::{AccessProof, AccessRequest},
    },
    decision::{DecisionOutcome, DecisionReader, ReadOutcome, or_refuse, or_return},
    decision_context::DecisionContext,
    errors::{QuotaKind, Refusal},
    events::EventDraft,
    rows::{
        ManagedPolicy, PolicyDetails, PolicyVersion,
        read::{FoundRow, ReadError},
        tables::{RowId, RowTable},
    },
};

/// Returns the ids of the fixed set of rows that hold a policy's non-default versions.
///
/// These rows are overwritten, and deleted only together with their policy. A deletion supersedes
/// every concurrent creation in its table, so deleting them would make changes to different
/// policies conflict.
pub(crate) fn version_rows(ctx: &DecisionContext<'_>, name: &str) -> Vec<RowId> {
    let row = |slot| {
        ctx.index.row_id_for_name(RowTable::PolicyVersions, format!("{slot}/{name}").as_bytes())
    };
    (1..limits::POLICY_VERSIONS_MAX).map(row).collect()
}

/// Returns the JSON text of the policy version with this number.
pub(super) fn version_text(
    reader: &mut DecisionReader<'_>,
    policy: &FoundPolicy,
    number: u64,
) -> ReadOutcome<String> {
    let details = policy.details(reader)?;
    if number == details.default_version {
        return Ok(Ok(policy.text().to_owned()));
    }
    if details.versions.contains_key(&number) {
        for row in version_rows(reader.ctx, policy.name()) {
            if let Some(version) = reader.find::<PolicyVersion>(row)?
                && version.number == number
            {
                return Ok(Ok(version.text.clone()));
            }
        }
    }
    Ok(Err(Refusal::PolicyVersionNotFound))
}

/// Collects the changes that one decision makes to a policy's versions and tags, and then writes
/// them.
pub(super) struct PolicyEdit {
    /// Evidence that the caller passed the access check for editing this policy.
    pub(super) proof: AccessProof,
    /// The policy's row before the change.
    pub(super) policy: FoundRow<ManagedPolicy>,
    /// The policy's description, tags and list of versions, with the edits so far applied.
    pub(super) details: PolicyDetails,
    /// The document of the version that this edit makes the default, or `None` if the default
    /// stays.
    new_default_document: Option<ParsedPolicy>,
    /// The changes to non-default versions, by version number: the text to store, or `None` to free
    /// the version's row.
    version_changes: BTreeMap<u64, Option<String>>,
}

impl PolicyEdit {
    /// Starts editing a stored policy, after checking that the caller may perform the requested
    /// action on it.
    pub(super) fn begin(
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
        access_request: AccessRequest<'_>,
        name: &PolicyName,
    ) -> ReadOutcome<Self> {
        let (found, proof) = or_return!(permitted_policy(reader, caller, access_request, name)?);
        let details = found.details(reader)?;
        let FoundPolicy::Stored(policy) = found else { return Ok(Err(Refusal::PolicyNotFound)) };
        Ok(Ok(Self {
            proof,
            policy,
            details,
            new_default_document: None,
            version_changes: BTreeMap::new(),
        }))
    }

    /// Returns the oldest non-default version if the policy has no room for another version, and
    /// `None` otherwise.
    pub(super) fn version_to_evict(&self) -> Option<u64> {
        let PolicyDetails { versions, default_version, .. } = &self.details;
        let oldest = versions.keys().find(|number| *number != default_version);
        oldest.copied().filter(|_| versions.len() >= limits::POLICY_VERSIONS_MAX)
    }

    /// Adds a version, and returns its number.
    pub(super) fn add_version(&mut self, document: &ParsedPolicy, now: UnixMillis) -> u64 {
        self.details.last_version += 1;
        let number = self.details.last_version;
        self.details.versions.insert(number, now);
        self.version_changes.insert(number, Some(document.text.clone()));
        number
    }

    pub(super) fn remove_version(&mut self, number: u64) {
        self.details.versions.remove(&number);
        self.version_changes.insert(number, None);
    }

    /// Makes the policy version `number` the enforced one, and keeps the previous default as an
    /// ordinary version.
    pub(super) fn make_default(&mut self, number: u64, document: ParsedPolicy) {
        self.version_changes.insert(self.details.default_version, Some(self.policy.text.clone()));
        self.version_changes.insert(number, None);
        self.details.default_version = number;
        self.new_default_document = Some(document);
    }

    /// Returns the version rows to write. New texts go into free rows, and rows that were freed but
    /// not reused are emptied.
    fn changed_versions(
        &self,
        reader: &mut DecisionReader<'_>,
    ) -> Result<Vec<(RowId, PolicyVersion)>, ReadError> {
        let mut added =
            self.version_changes.iter().filter_map(|(number, text)| Some((*number, text.clone()?)));
        let mut changed = Vec::new();
        for row in version_rows(reader.ctx, &self.policy.name) {
            let stored_number =
                reader.find::<PolicyVersion>(row)?.map_or(0, |version| version.number);
            let is_freed = self.version_changes.contains_key(&stored_number);
            if stored_number != 0 && !is_freed {
                continue;
            }
            if let Some((number, text)) = added.next().or(is_freed.then(|| (0, String::new()))) {
                let account = reader.ctx.cluster.account.clone();
                changed.push((row, PolicyVersion { account, number, text }));
            }
        }
        Ok(changed)
    }

    /// Writes the changes, unless they still need approval.
    pub(super) fn finish<R>(
        self,
        mut reader: DecisionReader<'_>,
        caller: &AuthenticatedCaller,
        event: EventDraft,
        request: ChangeRequest,
        result: R,
    ) -> Result<DecisionOutcome<R>, ReadError> {
        or_refuse!(reader, event, require_approval(&mut reader, caller, request)?);
        let ctx = reader.ctx;
        let ManagedPolicy { name, path, created, .. } = &*self.policy;
        let versions = self.changed_versions(&mut reader)?;

        let mut writer = reader.finish_reading(self.proof);
        let row = PolicyName::row_id_for_name(ctx, name);
        if let Some(ParsedPolicy { text, document }) = self.new_default_document {
            writer.put(
                row,
                ManagedPolicy {
                    name: name.clone(),
                    path: path.clone(),
                    text,
                    document,
                    created: *created,
                    updated: ctx.clocks.present,
                },
            );
        }
        writer.put(row, self.details);
        for (row, version) in versions {
            writer.put(row, version);
        }
        Ok(writer.allow(event, result))
    }
}

/// A policy version that was just created.
#[derive(Debug)]
pub struct CreatedPolicyVersion {
    /// The number assigned to the new version. A policy's version numbers are never reused.
    pub number: u64,
    /// When the version was created.
    pub created: UnixMillis,
    /// Warnings about likely mistakes in the document.
    pub advice: Vec<String>,
}

/// Adds a version to a policy. Refuses if the policy already has the maximum number of versions.
pub fn create_policy_version(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &PolicyName,
    parsed_policy: &ParsedPolicy,
    as_default: bool,
) -> Result<DecisionOutcome<CreatedPolicyVersion>, ReadError> {
    let access_request =
        AccessRequest::new(Operation::CreatePolicyVersion, Action::IamCreatePolicyVersion);
    let event = name.start_event(caller, access_request.operation);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let mut edit =
        or_refuse!(reader, event, PolicyEdit::begin(&mut reader, caller, access_request, name)?);
    let advice = parsed_policy.check_for_cluster(
        ctx,
        &name.journal_object(),
        Some(&edit.policy.document),
    )?;
    let advice = or_refuse!(reader, event, advice);
    if edit.version_to_evict().is_some() {
        return Ok(reader.refuse(event, Refusal::LimitExceeded(QuotaKind::PolicyVersions)));
    }
    let created = ctx.clocks.present;
    let number = edit.add_version(parsed_policy, created);
    if as_default {
        edit.make_default(number, parsed_policy.clone());
    }
    let request = ChangeRequest::new(access_request.operation)
        .with("policy", name.as_str())
        .with("document", &parsed_policy.text)
        .with("set_as_default", as_default);
    edit.finish(reader, caller, event, request, CreatedPolicyVersion { number, created, advice })
}

/// Makes a version the policy's default, which is the one that is enforced.
pub fn set_default_policy_version(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &PolicyName,
    number: u64,
) -> Result<DecisionOutcome<()>, ReadError> {
    let access_request =
        AccessRequest::new(Operation::SetDefaultPolicyVersion, Action::IamSetDefaultPolicyVersion);
    let event = name.start_event(caller, access_request.operation);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let mut edit =
        or_refuse!(reader, event, PolicyEdit::begin(&mut reader, caller, access_request, name)?);
    if number == edit.details.default_version {
        return Ok(reader.allow(edit.proof, event, ()));
    }
    let text = version_text(&mut reader, &FoundPolicy::Stored(edit.policy.clone()), number)?;
    let parsed_policy = text.and_then(|text| ParsedPolicy::new(PolicyKind::Managed, text));
    let parsed_policy = or_refuse!(reader, event, parsed_policy);
    // The statements of a stored version are not new. Only the previous release checks them again.
    if !ctx.cluster.is_migrated() {
        let before = Some(&edit.policy.document);
        or_refuse!(
            reader,
            event,
            parsed_policy.check_for_cluster(ctx, &name.journal_object(), before)?
        );
    }
    let request = ChangeRequest::new(access_request.operation)
        .with("policy", name.as_str())
        .with("version", number)
        .with("document", &parsed_policy.text);
    edit.make_default(number, parsed_policy);
    edit.finish(reader, caller, event, request, ())
}

/// Deletes a policy version. Refuses to delete the default version.
pub fn delete_policy_version(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &PolicyName,
    number: u64,
) -> Result<DecisionOutcome<()>, ReadError> {
    let access_request =
        AccessRequest::new(Operation::DeletePolicyVersion, Action::IamDeletePolicyVersion);
    let event = name.start_event(caller, access_request.operation);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let mut edit =
        or_refuse!(reader, event, PolicyEdit::begin(&mut reader, caller, access_request, name)?);
    if number == edit.details.default_version {
        return Ok(reader.refuse(event, Refusal::PolicyVersionInUse));
    }
    if !edit.details.versions.contains_key(&number) {
        return Ok(reader.refuse(event, Refusal::PolicyVersionNotFound));
    }
    edit.remove_version(number);
    let request = ChangeRequest::new(access_request.operation)
        .with("policy", name.as_str())
        .with("version", number);
    edit.finish(reader, caller, event, request, ())
}
