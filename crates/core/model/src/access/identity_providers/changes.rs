//! Creates, changes and deletes identity providers.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_policy::Action;

use super::{PROVIDER_PARAMETER, identity_provider_row_id, permitted_provider};
use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::{AccessProof, AccessRequest, CheckedResource},
        tags::TagChange,
    },
    decision::{DecisionOutcome, DecisionReader, ReadOutcome, or_refuse, or_return},
    decision_context::DecisionContext,
    errors::{FieldProblem, QuotaKind, Refusal},
    events::EventDraft,
    rows::{IdentityProvider, read::ReadError, tables::RowTable},
};

/// Checks that the caller may create an identity provider or replace its settings. A node calls
/// this before it fetches the provider's keys.
pub fn may_put_identity_provider(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &str,
) -> ReadOutcome<()> {
    Ok(permit_put_identity_provider(&mut DecisionReader::for_caller(ctx, caller), caller, name)?
        .map(drop))
}

/// Checks that the caller may create or replace the identity provider `name`, and returns its
/// current settings, if any.
fn permit_put_identity_provider(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    name: &str,
) -> CheckedResource<Option<IdentityProvider>> {
    let access_request = |action| AccessRequest::new(Operation::PutIdentityProvider, action);
    let (before, proof) = or_return!(permitted_provider(
        reader,
        caller,
        access_request(Action::IamCreateProvider),
        name
    )?);
    // Replacing a provider can change its audiences and keys, so it needs those actions too.
    if before.is_some() {
        for action in [
            Action::IamAddClientIdToProvider,
            Action::IamRemoveClientIdFromProvider,
            Action::IamUpdateProviderThumbprint,
        ] {
            or_return!(permitted_provider(reader, caller, access_request(action), name)?);
        }
    }
    Ok(Ok((before, proof)))
}

/// Returns the initial row of a new OpenID Connect provider, without audiences, keys or tags.
fn empty_identity_provider(ctx: &DecisionContext<'_>, issuer: &str) -> IdentityProvider {
    IdentityProvider {
        issuer: issuer.to_owned(),
        audiences: BTreeSet::new(),
        keys: String::new(),
        ca: String::new(),
        created: ctx.clocks.present,
        tags: BTreeMap::new(),
        thumbprints: Vec::new(),
        stored_extended_names: true,
        required_claims: BTreeSet::new(),
        unconfirmed: false,
    }
}

/// Creates an identity provider, or replaces its settings. `keys` and the certificates in `ca` must
/// have been validated already. The required claims stay as they are if they are `None`.
pub fn put_identity_provider(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    (name, issuer): (&str, &str),
    audiences: &BTreeSet<String>,
    (keys, ca): (&str, &str),
    required_claims: Option<&BTreeSet<String>>,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::PutIdentityProvider;
    let event = EventDraft::by_caller(caller, OPERATION).parameter(PROVIDER_PARAMETER, name);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let (before, proof) =
        or_refuse!(reader, event, permit_put_identity_provider(&mut reader, caller, name)?);
    let before = before.unwrap_or_else(|| empty_identity_provider(ctx, issuer));
    let provider = IdentityProvider {
        issuer: issuer.to_owned(),
        audiences: audiences.clone(),
        keys: keys.to_owned(),
        ca: ca.to_owned(),
        required_claims: required_claims.unwrap_or(&before.required_claims).clone(),
        unconfirmed: false,
        ..before
    };
    let request = ChangeRequest::new(OPERATION)
        .with("url", issuer)
        .with("audiences", Vec::from_iter(audiences.iter().map(String::as_str)).join(", "))
        .with("keys", keys)
        .with("ca", ca)
        .with_each(
            "required_claims",
            required_claims.map(|all| Vec::from_iter(all.clone()).join(", ")),
        );
    write_provider(reader, proof, caller, event, request, name, provider)
}

/// The audiences, thumbprints and tags to change in an identity provider, or to set on a new one.
pub struct ProviderChange {
    /// The name of the identity provider.
    pub name: String,
    /// Audiences to add.
    pub audiences: BTreeSet<String>,
    /// Audiences to remove.
    pub removed_audiences: BTreeSet<String>,
    /// The new list of thumbprints, or `None` to keep the current one.
    pub thumbprints: Option<Vec<String>>,
    /// Tags to add and remove.
    pub tags: TagChange,
}

impl ProviderChange {
    /// Applies the changes of audiences, thumbprints and tags to an identity provider, and stores
    /// it, subject to approval.
    fn apply_and_write(
        &self,
        reader: DecisionReader<'_>,
        proof: AccessProof,
        caller: &AuthenticatedCaller,
        event: EventDraft,
        mut provider: IdentityProvider,
    ) -> Result<DecisionOutcome<()>, ReadError> {
        provider.audiences = &(&provider.audiences - &self.removed_audiences) | &self.audiences;
        if let Some(thumbprints) = &self.thumbprints {
            provider.thumbprints.clone_from(thumbprints);
        }
        or_refuse!(reader, event, self.tags.apply(&mut provider.tags));
        let request = ChangeRequest::new(event.operation())
            .with("url", &provider.issuer)
            .with_each("audience", &self.audiences)
            .with_each("removed_audience", &self.removed_audiences)
            .with_each("thumbprints", self.thumbprints.as_ref().map(|all| all.join(" ")));
        write_provider(
            reader,
            proof,
            caller,
            event,
            self.tags.add_to_change_request(request),
            &self.name,
            provider,
        )
    }
}

/// Creates an identity provider whose signing keys the nodes fetch from `issuer`. Refuses if the
/// name is in use.
pub fn create_identity_provider(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    issuer: &str,
    new: &ProviderChange,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::CreateIdentityProvider;
    let event = EventDraft::by_caller(caller, OPERATION).parameter(PROVIDER_PARAMETER, &new.name);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let details = &new.tags.added.details();
    let access_request =
        |action| AccessRequest { details, ..AccessRequest::new(OPERATION, action) };
    let found = permitted_provider(
        &mut reader,
        caller,
        access_request(Action::IamCreateProvider),
        &new.name,
    )?;
    let (found, proof) = or_refuse!(reader, event, found);
    if found.is_some() {
        return Ok(reader.refuse(event, Refusal::IdentityProviderExists));
    }
    if !details.is_empty() {
        let tagging = permitted_provider(
            &mut reader,
            caller,
            access_request(Action::IamTagProvider),
            &new.name,
        )?;
        or_refuse!(reader, event, tagging);
    }
    new.apply_and_write(reader, proof, caller, event, empty_identity_provider(ctx, issuer))
}

/// Changes the audiences, thumbprints or tags of an identity provider.
pub fn update_identity_provider(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    change: &ProviderChange,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::UpdateIdentityProvider;
    let event =
        EventDraft::by_caller(caller, OPERATION).parameter(PROVIDER_PARAMETER, &change.name);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let others = [
        (!change.audiences.is_empty()).then_some(Action::IamAddClientIdToProvider),
        (!change.removed_audiences.is_empty()).then_some(Action::IamRemoveClientIdFromProvider),
        change.thumbprints.is_some().then_some(Action::IamUpdateProviderThumbprint),
    ];
    let mut actions =
        change.tags.required_actions(Action::IamTagProvider, Action::IamUntagProvider);
    actions.extend(others.into_iter().flatten().map(|action| (action, Vec::new())));
    let mut provider = Err(Refusal::invalid("audiences", FieldProblem::Missing));
    for (action, details) in &actions {
        let access_request = AccessRequest { details, ..AccessRequest::new(OPERATION, *action) };
        let (found, proof) = or_refuse!(
            reader,
            event,
            permitted_provider(&mut reader, caller, access_request, &change.name)?
        );
        provider = found.map(|found| (found, proof)).ok_or(Refusal::IdentityProviderNotFound);
    }
    let (provider, proof) = or_refuse!(reader, event, provider);
    change.apply_and_write(reader, proof, caller, event, provider)
}

/// Writes an identity provider's row, if it is within the size limits and the change has any
/// approval that it needs.
fn write_provider(
    mut reader: DecisionReader<'_>,
    proof: AccessProof,
    caller: &AuthenticatedCaller,
    event: EventDraft,
    request: ChangeRequest,
    name: &str,
    provider: IdentityProvider,
) -> Result<DecisionOutcome<()>, ReadError> {
    /// An upper limit on the bytes that encryption adds to a row.
    const ENCRYPTION_OVERHEAD_BYTES: usize = 128;
    if provider.audiences.len() > limits::AUDIENCES_OF_PROVIDER_MAX
        || provider.encoded_len() + ENCRYPTION_OVERHEAD_BYTES > limits::ROW_BYTES_MAX
    {
        return Ok(reader.refuse(event, Refusal::LimitExceeded(QuotaKind::IdentityProvider)));
    }
    or_refuse!(reader, event, require_approval(&mut reader, caller, request)?);
    let row = identity_provider_row_id(reader.ctx, name);
    let mut writer = reader.finish_reading(proof);
    writer.put(row, provider);
    Ok(writer.allow(event, ()))
}

/// Deletes an identity provider. Its tokens are no longer accepted, and the sessions started with
/// them are revoked.
pub fn delete_identity_provider(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &str,
) -> Result<DecisionOutcome<()>, ReadError> {
    let access_request =
        AccessRequest::new(Operation::DeleteIdentityProvider, Action::IamDeleteProvider);
    let event =
        EventDraft::by_caller(caller, access_request.operation).parameter(PROVIDER_PARAMETER, name);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let (found, proof) =
        or_refuse!(reader, event, permitted_provider(&mut reader, caller, access_request, name)?);
    if found.is_none() {
        return Ok(reader.refuse(event, Refusal::IdentityProviderNotFound));
    }
    let mut writer = reader.finish_reading(proof);
    writer.delete(RowTable::IdentityProviders, identity_provider_row_id(ctx, name));
    Ok(writer.allow(event, ()))
}
