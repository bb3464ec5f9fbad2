//! Key policies: validating a new one, and the operations `GetKeyPolicy`, `ListKeyPolicies` and
//! `PutKeyPolicy`.

use strongroom_audit::Operation;
use strongroom_base::KeyId;
use strongroom_operations::ObjectKind;
use strongroom_policy::{
    ArnScope, PolicyKind, PolicySite, check_key_policy_lockout, default_key_policy,
};

use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        policies::{ParsedPolicy, find_unknown_principal},
        reused_names::{document_for_display, name_generation},
        rights::{
            AccessRequest, AccessTarget, CallerPolicies, RequestDetail, read_key_if_permitted,
        },
    },
    decision::{DecisionOutcome, DecisionReader, ReadOutcome, or_refuse},
    decision_context::DecisionContext,
    errors::Refusal,
    events::EventDraft,
    keys::key_for_management,
    precondition::ReplacedDigest,
    references::KeyReference,
    rows::{
        Key, KeyPolicy,
        cluster::ClusterInfo,
        read::ReadError,
        tables::{RowId, RowTable},
    },
};

/// A parsed key policy from a request, and whether to skip the lockout safety check.
#[derive(Clone)]
pub struct NewKeyPolicy {
    parsed_policy: ParsedPolicy,
    /// Whether the key policy is accepted even if its author would be unable to change it again.
    bypasses_lockout_check: bool,
    /// The digest of the only policy that this one may replace.
    replaced: Option<ReplacedDigest>,
}

impl NewKeyPolicy {
    /// Parses a key policy. With `bypasses_lockout_check`, it is accepted even if its author would be unable to
    /// change it again.
    ///
    /// # Errors
    ///
    /// [`Refusal::MalformedPolicy`] if the document is not a valid key policy.
    pub fn new(document: String, bypasses_lockout_check: bool) -> Result<Self, Refusal> {
        Ok(Self {
            parsed_policy: ParsedPolicy::new(PolicyKind::Key, document)?,
            bypasses_lockout_check,
            replaced: None,
        })
    }

    /// Lets the policy replace only a policy with the digest `replaced`, if that is given.
    #[must_use]
    pub fn replacing(self, replaced: Option<ReplacedDigest>) -> Self {
        Self { replaced, ..self }
    }

    /// Returns warnings about likely mistakes in the document, as the policy of `key` in `scope`.
    #[must_use]
    pub fn advice(&self, scope: ArnScope<'_>, key: KeyId) -> Vec<String> {
        self.parsed_policy.advice(PolicySite { scope, owner: Some(&key.to_string()) })
    }

    /// Returns the JSON text to store.
    pub(crate) fn text(&self) -> &str {
        &self.parsed_policy.text
    }

    /// Returns the request's value for `kms:BypassPolicyLockoutSafetyCheck`.
    pub(crate) fn bypass_detail(&self) -> RequestDetail<'static> {
        RequestDetail::bypass_lockout_check(self.bypasses_lockout_check)
    }

    /// Refuses a new or changed statement that restricts less than it appears to.
    pub(crate) fn check_restrictions(
        &self,
        ctx: &DecisionContext<'_>,
        key: KeyId,
        before: Option<&KeyPolicy>,
    ) -> ReadOutcome<()> {
        let id = key.to_string();
        let site = PolicySite { scope: ctx.cluster.arn_scope(), owner: Some(&id) };
        let before = before.map(|before| &before.document);
        let reason = self.parsed_policy.find_refusal_reason(ctx, before, site);
        self.parsed_policy.refuse_unless_put_back(ctx, &ObjectKind::Key.object(key), reason)
    }

    /// Like [`Self::check_restrictions`], for the replica of `key` in `region`.
    pub(crate) fn check_restrictions_of_replica(
        &self,
        ctx: &DecisionContext<'_>,
        key: KeyId,
        region: &str,
        primary_policy: Option<&KeyPolicy>,
    ) -> Result<(), Refusal> {
        let id = key.to_string();
        let primary = PolicySite { scope: ctx.cluster.arn_scope(), owner: Some(&id) };
        let replica = PolicySite { scope: ArnScope { region, ..primary.scope }, ..primary };
        // A copy of the primary key's policy may keep the flaws that it has there. But a `Deny` that
        // holds there must also hold for the replica, which has another ARN.
        let is_flawed = self.parsed_policy.find_refusal_reason(ctx, None, primary).is_some();
        let before = primary_policy.filter(|_| is_flawed).map(|policy| &policy.document);
        let reason = self.parsed_policy.find_refusal_reason(ctx, before, replica);
        reason.map_or(Ok(()), |reason| Err(Refusal::MalformedPolicy(reason.to_string().into())))
    }

    /// Checks that every principal in the policy exists and, unless that check is bypassed, that
    /// the caller could still change the policy afterwards.
    pub(crate) fn check_principals_and_lockout(
        &self,
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
        access_request: AccessRequest<'_>,
        key: &Key,
    ) -> Result<Result<(), Refusal>, ReadError> {
        if let Some(arn) = find_unknown_principal(reader, &self.parsed_policy.document)? {
            let message = format!("the policy names {arn}, which does not exist");
            return Ok(Err(Refusal::MalformedPolicy(message.into())));
        }
        if self.bypasses_lockout_check {
            return Ok(Ok(()));
        }
        let (document, action) =
            (&self.parsed_policy.document, strongroom_policy::Action::PutKeyPolicy);
        let documents = CallerPolicies::read(reader, caller)?;
        let target = (action, AccessTarget::Key(key));
        let lockout_check =
            documents.evaluate(reader, caller, access_request, target, |evaluation| {
                let lockout_check =
                    check_key_policy_lockout(&evaluation.request, &evaluation.policies, document);
                lockout_check
                    .map_err(|locked_out| Refusal::KeyPolicyLockout(locked_out.to_string().into()))
            })?;
        Ok(lockout_check)
    }

    /// Returns the row to store, or `None` if the document is the default key policy, which needs
    /// no row.
    pub(crate) fn to_row(
        &self,
        reader: &mut DecisionReader<'_>,
    ) -> Result<Option<KeyPolicy>, ReadError> {
        if self.parsed_policy.text == default_key_policy_text(reader.ctx.cluster) {
            return Ok(None);
        }
        let ParsedPolicy { text, document } = self.parsed_policy.clone();
        Ok(Some(KeyPolicy { text, document, name_generation: name_generation(reader)? }))
    }
}

/// Returns the JSON of the policy that applies to this cluster's keys that have no key policy of
/// their own.
pub(crate) fn default_key_policy_text(cluster: &ClusterInfo) -> String {
    default_key_policy(cluster.partition.as_str(), cluster.account.as_str())
}

/// Returns a key's policy as JSON.
pub fn get_key_policy(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
) -> ReadOutcome<String> {
    read_key_if_permitted(ctx, caller, Operation::GetKeyPolicy, reference, |reader, key| {
        let id = RowId::key(key.id);
        let policy = key.has_policy.then(|| reader.must_find::<KeyPolicy>(id)).transpose()?;
        displayed_policy(ctx, policy.as_deref()).map(Ok)
    })
}

/// Returns a key's policy as callers see it. A key without a `stored` one has the default policy.
fn displayed_policy(
    ctx: &DecisionContext<'_>,
    stored: Option<&KeyPolicy>,
) -> Result<String, ReadError> {
    match stored {
        Some(policy) => {
            document_for_display(ctx, &policy.text, &policy.document, policy.name_generation)
        }
        None => Ok(default_key_policy_text(ctx.cluster)),
    }
}

/// Checks that the caller may list a key's policies. There is nothing to return, because every key
/// has exactly one.
pub fn list_key_policies(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
) -> ReadOutcome<()> {
    read_key_if_permitted(ctx, caller, Operation::ListKeyPolicies, reference, |_, _| Ok(Ok(())))
}

/// Sets a key's policy. It applies on every node once this is admitted.
pub fn put_key_policy(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
    policy: &NewKeyPolicy,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::PutKeyPolicy;
    let event = EventDraft::by_caller(caller, OPERATION).key(reference.local_key_id(ctx.cluster));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let access_request = AccessRequest { details: &[policy.bypass_detail()], ..OPERATION.into() };
    let (key, proof) = or_refuse!(
        reader,
        event,
        key_for_management(&mut reader, caller, access_request, reference)?
    );
    if let Err(refusal) =
        policy.check_principals_and_lockout(&mut reader, caller, access_request, &key)?
    {
        return Ok(reader.refuse(event, refusal));
    }
    let id = RowId::key(key.id);
    let row = policy.to_row(&mut reader)?;
    let before = reader.find::<KeyPolicy>(id)?;
    if let Some(replaced) = &policy.replaced {
        let present = displayed_policy(ctx, before.as_deref())?;
        or_refuse!(
            reader,
            event,
            replaced.check("the key policy", &[present], &[policy.text().to_owned()])
        );
    }
    if let Err(refusal) = policy.check_restrictions(ctx, key.id, before.as_deref())? {
        return Ok(reader.refuse(event, refusal));
    }
    let request = ChangeRequest::new(OPERATION)
        .with("key", ctx.cluster.key_arn(key.id))
        .with("policy", policy.text())
        .with("bypass_policy_lockout_safety_check", policy.bypasses_lockout_check)
        .with_each(ReplacedDigest::FIELD, policy.replaced.as_ref().map(ReplacedDigest::as_str));
    if let Err(refusal) = require_approval(&mut reader, caller, request)? {
        return Ok(reader.refuse(event, refusal));
    }
    let mut writer = reader.finish_reading(proof);
    // Always rewrite the key's row. It shows whether there is a policy, so it is in the read set of
    // every key operation.
    writer.put(id, Key { has_policy: row.is_some(), ..Key::clone(&key) });
    match row {
        Some(row) => writer.put(id, row),
        None if before.is_some() => writer.delete(RowTable::KeyPolicies, id),
        None => {}
    }
    Ok(writer.allow(event, ()))
}
