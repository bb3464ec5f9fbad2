//! Users: creating, reading, tagging and deleting them, their certificate login, and revoking their
//! sessions. The view and the tag operations also serve roles.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_audit::Operation;
use strongroom_base::{CertificateId, PrincipalId, UnixMillis};
use strongroom_crypto::Entropy;
use strongroom_policy::Action;

use crate::{
    Role,
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        creation::{EntityOptions, NewPrincipal},
        entities::{EntityView, IamEntity, permitted_principal, permitted_user},
        iam::{permit_undelegated, require_no_iam_denial},
        listing::ListScope,
        policies::{group_row, policy_arn},
        principals::{PrincipalName, PrincipalReference, delete_principal},
        rights::{AccessProof, AccessRequest},
        tags::{TagKeys, Tags, tags_within_limits},
    },
    decision::{
        ApprovalStatus, DecisionOutcome, DecisionReader, ReadOutcome, or_refuse, or_return,
    },
    decision_context::DecisionContext,
    errors::{FieldProblem, QuotaKind, Refusal},
    events::{EventDraft, facts},
    rows::{
        AttachedPolicies, Group, Principal, PrincipalAttachments, PrincipalKind,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// The maximum number of certificates that can be allowed individually for one user.
const CERTIFICATES_OF_USER_MAX: usize = 256;

/// A user or role as the API returns it, with its fixed roles, policies, groups and tags.
/// Deliberately not `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct PrincipalView {
    pub id: PrincipalId,
    pub name: String,
    /// The ARN by which policies refer to the principal.
    pub arn: String,
    /// When the principal was created.
    pub created: UnixMillis,
    /// The user's fixed roles, in ascending order.
    pub roles: Vec<Role>,
    /// The names of the principal's attached and inline policies, permissions boundary and groups.
    pub rules: AttachedPolicies,
    /// The principal's tags, by tag key.
    pub tags: BTreeMap<String, String>,
    /// Whether a client certificate with the user's name is enough to log in.
    pub certificate_login: bool,
    /// Whether only individually allowed certificates can log in, for example after a lock-out.
    pub limits_certificates: bool,
    /// Whether the name belonged to a deleted principal before.
    pub has_reused_name: bool,
    /// Whether the user is locked out.
    pub locked: bool,
    /// The ARNs of the principal's policies, boundary and groups. Empty in list responses.
    pub arns: AttachmentArns,
}

/// The ARNs of a principal's attached policies, permissions boundary and groups.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct AttachmentArns {
    /// The ARNs of the managed policies attached to a user or role.
    pub policies: Vec<String>,
    /// The ARN of the user's or role's permissions boundary, if it has one.
    pub boundary: Option<String>,
    /// The ARN, id and creation time of each group that the user belongs to.
    pub groups: Vec<EntityView>,
}

impl PrincipalView {
    /// Builds the complete view, including the ARNs of policies and groups. Refuses if a policy
    /// denies the caller any of the IAM actions that read part of it.
    pub(crate) fn read_with_arns(
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
        operation: Operation,
        principal: &Principal,
    ) -> ReadOutcome<Self> {
        let read_action =
            if principal.kind == PrincipalKind::Role { Action::GetRole } else { Action::GetUser };
        let implied_actions: Vec<_> = read_action.iam_actions().collect();
        or_return!(require_no_iam_denial(
            reader,
            caller,
            operation,
            &implied_actions,
            IamEntity::Principal(principal)
        )?);

        let ctx = reader.ctx;
        let attachments =
            reader.must_find::<PrincipalAttachments>(RowId::principal(principal.id))?;
        let rules = &attachments.rules;
        let mut view = Self::new(ctx, principal, &attachments);
        view.arns.boundary =
            rules.boundary.as_ref().map(|name| policy_arn(reader, name)).transpose()?;
        for name in &rules.policies {
            view.arns.policies.push(policy_arn(reader, name)?);
        }
        for name in &rules.groups {
            let group = reader.must_find::<Group>(group_row(ctx, name))?;
            view.arns.groups.push(EntityView::from_group(ctx.cluster, &group));
        }
        Ok(Ok(view))
    }

    pub(crate) fn new(
        ctx: &DecisionContext<'_>,
        principal: &Principal,
        attachments: &PrincipalAttachments,
    ) -> Self {
        Self {
            id: principal.id,
            name: principal.name.clone(),
            arn: ctx.cluster.principal_arn(principal),
            created: principal.created,
            roles: attachments.roles().collect(),
            rules: attachments.rules.clone(),
            tags: principal.tags.clone(),
            certificate_login: principal.certificate_login,
            limits_certificates: principal.allowed_certificates.is_some(),
            has_reused_name: principal.predecessor.is_some(),
            locked: principal.locked,
            arns: AttachmentArns::default(),
        }
    }
}

/// Returns a principal with the ARNs of its policies and groups.
pub fn get_user(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    principal: &PrincipalReference,
) -> ReadOutcome<PrincipalView> {
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let access_request =
        AccessRequest::new(Operation::GetUser, caller.iam_action_or(Action::IamGetUser));
    let found = permitted_principal(&mut reader, caller, access_request, None, principal)?;
    let found = found.map(|(user, _)| user);
    let found = or_return!(super::reused_names::report_if_deleted(&mut reader, principal, found)?);
    PrincipalView::read_with_arns(&mut reader, caller, access_request.operation, &found)
}

/// Reads the user in `row` for a list response. Returns `None` if it is a role, was deleted, or is
/// outside `scope`.
pub fn view_user(
    ctx: &DecisionContext<'_>,
    scope: &ListScope,
    row: RowId,
) -> Result<Option<PrincipalView>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let is_shown = |it: &FoundRow<Principal>| {
        it.kind == PrincipalKind::User && !it.deleted && scope.includes_path(&it.path)
    };
    let Some(principal) = reader.find::<Principal>(row)?.filter(is_shown) else { return Ok(None) };
    let attachments = reader.must_find::<PrincipalAttachments>(row)?;
    Ok(Some(PrincipalView::new(ctx, &principal, &attachments)))
}

/// Creates a user without any rights.
pub fn create_user(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &PrincipalName,
    options: &EntityOptions,
    entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<EntityView>, ReadError> {
    const OPERATION: Operation = Operation::CreateUser;
    let event = EventDraft::by_caller(caller, OPERATION).parameter("user", name.as_str());
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let entity = options.permit_creation(&mut reader, caller, OPERATION, name.as_str())?;
    let (entity, proof) = or_refuse!(reader, event, entity);
    let user = NewPrincipal::claim_name(&mut reader, PrincipalKind::User, name, entropy)?;
    let user = or_refuse!(reader, event, user);
    // A new user can get rights only through its tags, so a user without tags needs no approval.
    if entity.tags.is_empty() {
        reader.set_approval(ApprovalStatus::NotRequired);
    } else {
        let request =
            ChangeRequest::new(OPERATION).with("user", format!("{}{}", entity.path, name.as_str()));
        or_refuse!(
            reader,
            event,
            require_approval(&mut reader, caller, entity.add_to_change_request(request))?
        );
    }
    let mut writer = reader.finish_reading(proof);
    let created = user.write(&mut writer, ctx, entity, None);
    Ok(writer.allow(event.fact(facts::principal(created.id)), created))
}

/// Deletes a user who has no policies, groups or access keys. Its tokens become invalid.
pub fn delete_user(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    user: &PrincipalReference,
    pruned_by: Option<&str>,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::DeleteUser;
    let event = EventDraft::by_caller(caller, OPERATION);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    match permitted_user(
        &mut reader,
        caller,
        AccessRequest::new(OPERATION, Action::IamDeleteUser),
        user,
    )? {
        Ok((user, proof)) => delete_principal(reader, proof, caller, event, &user, pruned_by),
        Err(refusal) => Ok(reader.refuse(event, refusal)),
    }
}

/// Sets whether a user can log in with only a client certificate that bears its name. Policies
/// alone decide what such a login allows. With `only`, just that certificate is added to the
/// allowed ones.
pub fn set_certificate_login(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    user: &PrincipalReference,
    allowed: bool,
    only: Option<CertificateId>,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::SetCertificateLogin;
    let event = EventDraft::by_caller(caller, OPERATION);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let access_request = AccessRequest::new(OPERATION, Action::IamSetCertificateLogin);
    let (user, proof) =
        or_refuse!(reader, event, permitted_user(&mut reader, caller, access_request, user)?);
    if allowed {
        or_refuse!(reader, event, permit_undelegated(&mut reader, caller, OPERATION)?);
    }
    let event = event.fact(facts::principal(user.id));
    let mut allowed_certificates = user.allowed_certificates.clone();
    match (allowed, only) {
        (true, _) if user.locked => return Ok(reader.refuse(event, Refusal::LockedOut)),
        (true, None) if user.predecessor.is_some() || user.lock_out_count > 0 => {
            let problem = FieldProblem::Malformed(
                "given, because certificates of a deleted user, or from before a lock-out, can have this name",
            );
            return Ok(reader.refuse(event, Refusal::invalid("certificate_id", problem)));
        }
        (true, None) => allowed_certificates = None,
        // Every certificate with the user's name is accepted already.
        (true, Some(_)) if user.certificate_login && allowed_certificates.is_none() => {}
        (true, Some(id)) => _ = allowed_certificates.get_or_insert_default().insert(id),
        (false, _) if user.certificate_login => allowed_certificates = Some(BTreeSet::new()),
        (false, _) => {}
    }
    if allowed_certificates.as_ref().is_some_and(|ids| ids.len() > CERTIFICATES_OF_USER_MAX) {
        let problem = FieldProblem::TooLong {
            max: CERTIFICATES_OF_USER_MAX,
            unit: "certificates for one user",
        };
        return Ok(reader.refuse(event, Refusal::invalid("certificate_id", problem)));
    }
    if user.certificate_login == allowed && user.allowed_certificates == allowed_certificates {
        return Ok(reader.allow(proof, event, ()));
    }
    if allowed {
        let request = ChangeRequest::new(OPERATION).with("user", &user.name);
        let request = only.iter().fold(request, |request, id| request.with("certificate_id", id));
        if let Err(refusal) = require_approval(&mut reader, caller, request)? {
            return Ok(reader.refuse(event, refusal));
        }
    } else {
        reader.set_approval(ApprovalStatus::NotRequired);
    }
    let changed =
        Principal { certificate_login: allowed, allowed_certificates, ..Principal::clone(&user) };
    let mut writer = reader.finish_reading(proof);
    writer.put(RowId::principal(user.id), changed);
    Ok(writer.allow(event, ()))
}

/// Revokes the sessions that a user started, and all sessions chained from them. Other sessions of
/// the same roles stay valid.
pub fn revoke_user_sessions(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    user: &PrincipalReference,
) -> Result<DecisionOutcome<()>, ReadError> {
    let event = EventDraft::by_caller(caller, Operation::RevokeSessions);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let access_request = AccessRequest::new(Operation::RevokeSessions, Action::IamRevokeSessions);
    let (user, proof) =
        or_refuse!(reader, event, permitted_user(&mut reader, caller, access_request, user)?);
    let changed =
        Principal { session_revocations: user.session_revocations + 1, ..Principal::clone(&user) };
    let mut writer = reader.finish_reading(proof);
    writer.put(RowId::principal(user.id), changed);
    Ok(writer.allow(event.fact(facts::principal(user.id)), ()))
}

/// Adds tags to a user or role. Policy conditions can refer to them.
pub fn tag_user(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    principal: &PrincipalReference,
    tags: &Tags,
) -> Result<DecisionOutcome<()>, ReadError> {
    let event = tags.add_to_event(EventDraft::by_caller(caller, Operation::TagUser));
    let access_request = AccessRequest {
        details: &tags.details(),
        ..AccessRequest::new(Operation::TagUser, Action::IamTagUser)
    };
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let found = permitted_principal(
        &mut reader,
        caller,
        access_request,
        Some(Action::IamTagRole),
        principal,
    )?;
    let (found, proof) = or_refuse!(reader, event, found);
    set_principal_tags(reader, proof, caller, event, &found, tags.added_to(&found.tags))
}

/// Removes tags from a user or role, ignoring the case of their keys. Keys that it doesn't have are
/// ignored.
pub fn untag_user(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    principal: &PrincipalReference,
    keys: &TagKeys,
) -> Result<DecisionOutcome<()>, ReadError> {
    let event = keys.add_to_event(EventDraft::by_caller(caller, Operation::UntagUser));
    let access_request = AccessRequest {
        details: &keys.details(),
        ..AccessRequest::new(Operation::UntagUser, Action::IamUntagUser)
    };
    let role_action = Some(Action::IamUntagRole);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let found = permitted_principal(&mut reader, caller, access_request, role_action, principal)?;
    let (found, proof) = or_refuse!(reader, event, found);
    let stored = keys.as_spelt_in(&found.tags);
    // `aws:TagKeys` is compared case-sensitively, so check the stored spelling too. Otherwise
    // another spelling could bypass a policy.
    if !stored.is_subset_of(keys) {
        let access_request = AccessRequest { details: &stored.details(), ..access_request };
        let permitted =
            permitted_principal(&mut reader, caller, access_request, role_action, principal)?;
        or_refuse!(reader, event, permitted);
    }
    set_principal_tags(reader, proof, caller, event, &found, stored.removed_from(&found.tags))
}

/// Replaces all tags of a user or role, subject to the tag limits and to approval.
fn set_principal_tags(
    mut reader: DecisionReader<'_>,
    proof: AccessProof,
    caller: &AuthenticatedCaller,
    event: EventDraft,
    principal: &Principal,
    tags: BTreeMap<String, String>,
) -> Result<DecisionOutcome<()>, ReadError> {
    let event = event.fact(facts::principal(principal.id));
    if tags == principal.tags {
        return Ok(reader.allow(proof, event, ()));
    }
    if !tags_within_limits(&tags) {
        return Ok(reader.refuse(event, Refusal::LimitExceeded(QuotaKind::UserTags)));
    }
    let request = ChangeRequest::new(event.operation())
        .with("principal", reader.ctx.cluster.principal_arn(principal))
        .with_tags(&tags);
    if let Err(refusal) = require_approval(&mut reader, caller, request)? {
        return Ok(reader.refuse(event, refusal));
    }
    let mut writer = reader.finish_reading(proof);
    writer.put(RowId::principal(principal.id), Principal { tags, ..principal.clone() });
    Ok(writer.allow(event, ()))
}
