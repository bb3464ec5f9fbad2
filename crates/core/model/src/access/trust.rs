//! IAM roles, which callers assume: their settings, and the trust policies that say who may assume
//! them.
//!
//! A role's policies, boundary and tags are stored with its principal, as for a user.

use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_crypto::Entropy;
use strongroom_operations::ObjectKind;
use strongroom_policy::{
    Action, IneffectiveProviderName, PolicyDocument, PolicyKind, RefusalRules,
};

use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        creation::{EntityOptions, NewPrincipal},
        entities::{EntityView, permitted_role},
        listing::ListScope,
        policies::{ParsedPolicy, find_unknown_principal},
        principals::{PrincipalName, PrincipalReference, delete_principal},
        reused_names::{document_for_display, name_generation},
        rights::AccessRequest,
        sessions::RoleWithTrust,
        users::PrincipalView,
    },
    decision::{DecisionOutcome, DecisionReader, ReadOutcome, or_refuse, or_return},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::{EventDraft, facts},
    precondition::ReplacedDigest,
    rows::{
        Principal, PrincipalKind, RoleTrust,
        read::ReadError,
        tables::{RowId, RowTable},
    },
};

/// The name of the audit event parameter that holds a role's name.
const ROLE_PARAMETER: &str = "role";

/// The trust policy, maximum session duration and description in a request to create or update a
/// role.
pub struct RoleSettings {
    /// The new trust policy, which says who may assume the IAM role, or `None` to keep the current
    /// one.
    trust_policy_document: Option<ParsedPolicy>,
    /// The IAM role's new maximum session duration, or `None` to keep the current one.
    session_seconds_max: Option<u32>,
    /// The IAM role's new description, or `None` to keep the current one.
    description: Option<String>,
    /// The digest of the only values that these settings may replace.
    replaced: Option<ReplacedDigest>,
}

impl RoleSettings {
    /// Validates the settings. A setting that is `None` keeps its current value. A new role's
    /// maximum session duration defaults to one hour.
    pub fn new(
        trust_policy: Option<String>,
        session_seconds_max: Option<u32>,
        description: Option<String>,
    ) -> Result<Self, Refusal> {
        let trust_policy_document =
            trust_policy.map(|text| ParsedPolicy::new(PolicyKind::Trust, text)).transpose()?;
        let (min, max) = (limits::SESSION_SECONDS_DEFAULT, limits::SESSION_SECONDS_MAX);
        if session_seconds_max.is_some_and(|seconds| !(min..=max).contains(&seconds)) {
            let problem = FieldProblem::OutOfRange { min: min.into(), max: max.into() };
            return Err(Refusal::invalid("max_session_seconds", problem));
        }
        let max = limits::ROLE_DESCRIPTION_CHARS_MAX;
        if description.as_ref().is_some_and(|text| text.chars().count() > max) {
            let problem = FieldProblem::TooLong { max, unit: "characters" };
            return Err(Refusal::invalid("description", problem));
        }
        Ok(Self { trust_policy_document, session_seconds_max, description, replaced: None })
    }

    /// Lets the settings replace only values with the digest `replaced`, if that is given.
    #[must_use]
    pub fn replacing(self, replaced: Option<ReplacedDigest>) -> Self {
        Self { replaced, ..self }
    }

    /// Checks the request's precondition against the role's `present` settings.
    fn check_replaced(&self, ctx: &DecisionContext<'_>, present: &RoleTrust) -> ReadOutcome<()> {
        let Some(replaced) = &self.replaced else { return Ok(Ok(())) };
        let (mut before, mut after) = (Vec::new(), Vec::new());
        if let Some(trust) = &self.trust_policy_document {
            let RoleTrust { text, document, name_generation, .. } = present;
            before.push(document_for_display(ctx, text, document, *name_generation)?);
            after.push(trust.text.clone());
        }
        if let Some(seconds) = self.session_seconds_max {
            before.push(present.session_seconds_max.to_string());
            after.push(seconds.to_string());
        }
        if let Some(description) = &self.description {
            before.push(present.description.clone());
            after.push(description.clone());
        }
        Ok(replaced.check("the role", &before, &after))
    }

    /// Returns warnings about likely mistakes in the trust policy.
    pub fn advice(&self, ctx: &DecisionContext<'_>) -> Result<Vec<String>, ReadError> {
        let Some(trust) = &self.trust_policy_document else { return Ok(Vec::new()) };
        let mut advice = trust.advice(ctx.cluster.arn_scope().into());
        advice.extend(
            ineffective_trust_policy_names(ctx, &trust.document)?.iter().map(ToString::to_string),
        );
        Ok(advice)
    }

    /// Returns a refusal if the trust policy restricts less than it appears to, or names a
    /// principal that does not exist.
    fn check_trust_policy(
        &self,
        reader: &mut DecisionReader<'_>,
        role_name: &str,
        before: Option<&RoleTrust>,
    ) -> Result<Option<Refusal>, ReadError> {
        let Some(trust) = &self.trust_policy_document else { return Ok(None) };
        let ctx = reader.ctx;
        let rules = ctx.refusal_rules();
        let before = before.map(|before| &before.document);
        let is_refused = |name: &IneffectiveProviderName| {
            let is_gap = name.is_gap || (name.is_denied_principal && rules == RefusalRules::All);
            is_gap
                && rules != RefusalRules::Aws
                && trust.document.is_statement_new(name.statement, before)
        };
        let reason = match trust.find_refusal_reason(ctx, before, ctx.cluster.arn_scope().into()) {
            Some(reason) => Some(reason.to_string()),
            None => {
                let names = ineffective_trust_policy_names(ctx, &trust.document)?;
                names.into_iter().find(is_refused).map(|name| name.to_string())
            }
        };
        let object = ObjectKind::Role.object(role_name);
        if let Err(refusal) = trust.refuse_unless_put_back(ctx, &object, reason)? {
            return Ok(Some(refusal));
        }
        Ok(find_unknown_principal(reader, &trust.document)?.map(|arn| {
            let message = format!("the trust policy names {arn}, which does not exist");
            Refusal::MalformedPolicy(message.into())
        }))
    }

    /// Returns the IAM actions that this update needs. There is always at least one.
    fn required_actions(&self, caller: &AuthenticatedCaller) -> impl Iterator<Item = Action> {
        let of_trust =
            self.trust_policy_document.is_some().then_some(Action::IamUpdateAssumeRolePolicy);
        let has_more = self.session_seconds_max.is_some() || self.description.is_some();
        let of_rest =
            (has_more || of_trust.is_none()).then(|| caller.iam_action_or(Action::IamUpdateRole));
        of_trust.into_iter().chain(of_rest)
    }

    /// Returns the role's trust row with these settings applied. A new trust policy is stored with
    /// the name generation `generation`.
    fn applied_to(
        &self,
        before: Option<&RoleTrust>,
        generation: u64,
    ) -> Result<RoleTrust, Refusal> {
        let missing = Refusal::invalid("trust_policy", FieldProblem::Missing);
        let (text, document) = match (&self.trust_policy_document, before) {
            (Some(trust), _) => (trust.text.clone(), trust.document.clone()),
            (None, Some(before)) => (before.text.clone(), before.document.clone()),
            (None, None) => return Err(missing),
        };
        let seconds = before.map_or(limits::SESSION_SECONDS_DEFAULT, |it| it.session_seconds_max);
        let description = before.map(|before| before.description.clone()).unwrap_or_default();
        Ok(RoleTrust {
            text,
            document,
            session_seconds_max: self.session_seconds_max.unwrap_or(seconds),
            description: self.description.clone().unwrap_or(description),
            revocations: before.map_or(0, |before| before.revocations),
            name_generation: before
                .filter(|_| self.trust_policy_document.is_none())
                .map_or(generation, |before| before.name_generation),
        })
    }
}

/// Creates an IAM role with a trust policy.
pub fn create_role(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &PrincipalName,
    options: &EntityOptions,
    settings: &RoleSettings,
    entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<EntityView>, ReadError> {
    const OPERATION: Operation = Operation::CreateRole;
    let event = EventDraft::by_caller(caller, OPERATION).parameter(ROLE_PARAMETER, name.as_str());
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let entity = options.permit_creation(&mut reader, caller, OPERATION, name.as_str())?;
    let (entity, proof) = or_refuse!(reader, event, entity);
    if let Some(refusal) = settings.check_trust_policy(&mut reader, name.as_str(), None)? {
        return Ok(reader.refuse(event, refusal));
    }
    let role = NewPrincipal::claim_name(&mut reader, PrincipalKind::Role, name, entropy)?;
    let role = or_refuse!(reader, event, role);
    let generation = name_generation(&mut reader)?.max(role.principal.name_generation);
    let trust = or_refuse!(reader, event, settings.applied_to(None, generation));
    let request = ChangeRequest::new(OPERATION)
        .with("role", format!("{}{}", entity.path, name.as_str()))
        .with("trust_policy", &trust.text)
        .with("max_session_seconds", trust.session_seconds_max)
        .with("description", &trust.description);
    or_refuse!(
        reader,
        event,
        require_approval(&mut reader, caller, entity.add_to_change_request(request))?
    );

    let row = RowId::principal(role.principal.id);
    reader.expect_absent(RowTable::RoleTrusts, row);
    let mut writer = reader.finish_reading(proof);
    let created = role.write(&mut writer, ctx, entity, None);
    writer.put(row, trust);
    Ok(writer.allow(event.fact(facts::principal(created.id)), created))
}

/// Changes a role's trust policy, maximum session duration or description. Existing sessions stay
/// valid.
pub fn update_role(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    role: &PrincipalReference,
    settings: &RoleSettings,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::UpdateRole;
    let event = EventDraft::by_caller(caller, OPERATION);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let mut found = None;
    for action in settings.required_actions(caller) {
        let access_request = AccessRequest::new(OPERATION, action);
        found = Some(or_refuse!(
            reader,
            event,
            permitted_role(&mut reader, caller, access_request, role)?
        ));
    }
    let (RoleWithTrust { role, trust }, proof) = found.expect("a change needs at least one action");
    let event = event.fact(facts::principal(role.id));
    or_refuse!(reader, event, settings.check_replaced(ctx, &trust)?);
    if let Some(refusal) = settings.check_trust_policy(&mut reader, &role.name, Some(&trust))? {
        return Ok(reader.refuse(event, refusal));
    }
    let generation = name_generation(&mut reader)?;
    let after = or_refuse!(reader, event, settings.applied_to(Some(&trust), generation));

    // Completing an approved change sends all these values again. An unchanged trust policy is left
    // out, so that its names don't come to mean newer principals.
    let trust_policy =
        (settings.trust_policy_document.is_some() || generation == 0).then_some(&after.text);
    let request = ChangeRequest::new(OPERATION)
        .with("role", &role.name)
        .with_each("trust_policy", trust_policy)
        .with("max_session_seconds", after.session_seconds_max)
        .with("description", &after.description)
        .with_each(ReplacedDigest::FIELD, settings.replaced.as_ref().map(ReplacedDigest::as_str));
    or_refuse!(reader, event, require_approval(&mut reader, caller, request)?);
    let mut writer = reader.finish_reading(proof);
    writer.put(RowId::principal(role.id), after);
    Ok(writer.allow(event, ()))
}

/// Revokes all existing sessions of a role, so that no later request succeeds with them.
pub fn revoke_sessions(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    role: &PrincipalReference,
) -> Result<DecisionOutcome<()>, ReadError> {
    let access_request = AccessRequest::new(Operation::RevokeSessions, Action::IamRevokeSessions);
    let event = EventDraft::by_caller(caller, access_request.operation);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let found = permitted_role(&mut reader, caller, access_request, role)?;
    let (RoleWithTrust { role, trust }, proof) = or_refuse!(reader, event, found);
    let mut writer = reader.finish_reading(proof);
    writer.put(
        RowId::principal(role.id),
        RoleTrust { revocations: trust.revocations + 1, ..RoleTrust::clone(&trust) },
    );
    Ok(writer.allow(event.fact(facts::principal(role.id)), ()))
}

/// Deletes a role that has no policies. Its sessions become invalid.
pub fn delete_role(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    role: &PrincipalReference,
    pruned_by: Option<&str>,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::DeleteRole;
    let event = EventDraft::by_caller(caller, OPERATION);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let access_request = AccessRequest::new(OPERATION, Action::IamDeleteRole);
    let (found, proof) =
        or_refuse!(reader, event, permitted_role(&mut reader, caller, access_request, role)?);
    delete_principal(reader, proof, caller, event, &found.role, pruned_by)
}

/// An IAM role as the API returns it. Deliberately not `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct RoleView {
    /// The role's name, policies and tags.
    pub principal: PrincipalView,
    /// The trust policy, as JSON.
    pub trust_policy: String,
    /// The maximum session duration, in seconds.
    pub session_seconds_max: u32,
    pub description: String,
}

impl RoleView {
    fn new(
        ctx: &DecisionContext<'_>,
        principal: PrincipalView,
        trust: &RoleTrust,
    ) -> Result<Self, ReadError> {
        Ok(Self {
            principal,
            trust_policy: document_for_display(
                ctx,
                &trust.text,
                &trust.document,
                trust.name_generation,
            )?,
            session_seconds_max: trust.session_seconds_max,
            description: trust.description.clone(),
        })
    }
}

/// Returns a role with its trust policy and the ARNs of its policies.
pub fn get_role(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    role: &PrincipalReference,
) -> ReadOutcome<RoleView> {
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let access_request =
        AccessRequest::new(Operation::GetRole, caller.iam_action_or(Action::IamGetRole));
    let found = permitted_role(&mut reader, caller, access_request, role)?;
    let (RoleWithTrust { role, trust }, _) =
        or_return!(super::reused_names::report_if_deleted(&mut reader, role, found)?);
    let principal = or_return!(PrincipalView::read_with_arns(
        &mut reader,
        caller,
        access_request.operation,
        &role
    )?);
    RoleView::new(ctx, principal, &trust).map(Ok)
}

/// Reads the role in `row` for a list response. Returns `None` if it no longer exists or is outside
/// `scope`.
pub fn view_role(
    ctx: &DecisionContext<'_>,
    scope: &ListScope,
    row: RowId,
) -> Result<Option<RoleView>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let Some(trust) = reader.find::<RoleTrust>(row)? else { return Ok(None) };
    let role = reader.must_find::<Principal>(row)?;
    if !scope.includes_path(&role.path) {
        return Ok(None);
    }
    let attachments = reader.must_find(row)?;
    RoleView::new(ctx, PrincipalView::new(ctx, &role, &attachments), &trust).map(Some)
}

/// Returns the names in a trust policy that have no effect for their identity providers.
fn ineffective_trust_policy_names(
    ctx: &DecisionContext<'_>,
    trust: &PolicyDocument,
) -> Result<Vec<IneffectiveProviderName>, ReadError> {
    let mut ignored = Vec::new();
    for name in std::collections::BTreeSet::from_iter(trust.providers()) {
        if let Some(provider) = crate::find_identity_provider(ctx, name)? {
            ignored.extend(trust.ineffective_provider_names(&provider.issuer));
        }
    }
    Ok(ignored)
}
