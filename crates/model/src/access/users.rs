//! Principals, as those who manage access see them: roles, policies, groups, tags.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_audit::Operation;
use strongroom_base::{CertificateId, PrincipalId, UnixMillis};
use strongroom_crypto::Entropy;

use crate::{
    Role,
    access::{
        Authenticated,
        approvals::{ChangeRequest, second_person},
        principals::{
            PrincipalName, PrincipalReference, create_principal, delete_principal, find_principal,
            find_user,
        },
        rights::{permit_call, view},
    },
    cluster::Cluster,
    decision::{Approval, Basis, Decided, Reading, Viewed},
    errors::{Limit, Problem, Refusal},
    events::{EventDraft, facts},
    keys::tags::{TagKeys, Tags, fit},
    rows::{
        Attachments, Principal, PrincipalKind, Rules,
        read::{Found, ReadError},
        tables::RowId,
    },
};

/// Certificates that can be let in one by one for a user.
const CERTIFICATES_OF_USER_MAX: usize = 256;

/// A principal. No `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct UserView {
    /// UUID.
    pub id: PrincipalId,
    /// Name.
    pub name: String,
    /// ARN, by which policies name it.
    pub arn: String,
    /// Creation, by the deciding node's clock.
    pub created: UnixMillis,
    /// Roles, ascending.
    pub roles: Vec<Role>,
    /// Policies and groups.
    pub rules: Rules,
    /// Tags: values by keys.
    pub tags: BTreeMap<String, String>,
    /// Whether a client certificate with its name is enough for a call.
    pub certificate_login: bool,
    /// Whether it was locked out, so that only named certificates log in.
    pub limits_certificates: bool,
}

impl UserView {
    pub(crate) fn new(basis: &Basis<'_>, principal: &Principal, attachments: &Attachments) -> Self {
        Self {
            id: principal.id,
            name: principal.name.clone(),
            arn: basis.cluster.principal_arn(principal),
            created: principal.created,
            roles: attachments.roles().collect(),
            rules: attachments.rules.clone(),
            tags: principal.tags.clone(),
            certificate_login: principal.certificate_login,
            limits_certificates: principal.only_certificates.is_some(),
        }
    }
}

/// Shows a principal.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn get_user(
    basis: &Basis<'_>,
    caller: &Authenticated,
    principal: &PrincipalReference,
) -> Viewed<UserView> {
    view(basis, caller, Operation::GetUser, || {
        let mut reading = Reading::by_itself(basis);
        let Some(found) = find_principal(&mut reading, principal)? else {
            return Ok(Err(Refusal::PrincipalNotFound));
        };
        let attachments = reading.must_find::<Attachments>(RowId::principal(found.id))?;
        Ok(Ok(UserView::new(basis, &found, &attachments)))
    })
}

/// The principal with this id, for lists; `None` if there is none.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn view_user(
    basis: &Basis<'_>,
    caller: &Authenticated,
    id: PrincipalId,
) -> Viewed<Option<UserView>> {
    view(basis, caller, Operation::ListUsers, || {
        let mut reading = Reading::by_itself(basis);
        let row = RowId::principal(id);
        let found = reading.find::<Principal>(row)?;
        let is_user = |it: &Found<Principal>| it.kind == PrincipalKind::User && !it.deleted;
        let Some(principal) = found.filter(is_user) else { return Ok(Ok(None)) };
        let attachments = reading.must_find::<Attachments>(row)?;
        Ok(Ok(Some(UserView::new(basis, &principal, &attachments))))
    })
}

/// Creates a user without any rights.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn create_user(
    basis: &Basis<'_>,
    caller: &Authenticated,
    name: &PrincipalName,
    entropy: &mut dyn Entropy,
) -> Result<Decided<PrincipalId>, ReadError> {
    const OPERATION: Operation = Operation::CreateUser;
    let event = EventDraft::by(caller, OPERATION).parameter("user", name.as_str());
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, OPERATION)? {
        return Ok(reading.refuse(event, refusal));
    }
    create_principal(reading, event, (PrincipalKind::User, name), entropy, |_, _| {})
}

/// Deletes a user without policies, groups and access keys. Its tokens end, and its name stays taken.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn delete_user(
    basis: &Basis<'_>,
    caller: &Authenticated,
    user: &PrincipalReference,
) -> Result<Decided<()>, ReadError> {
    const OPERATION: Operation = Operation::DeleteUser;
    let event = EventDraft::by(caller, OPERATION);
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, OPERATION)? {
        return Ok(reading.refuse(event, refusal));
    }
    match find_user(&mut reading, user)? {
        Ok(user) => delete_principal(reading, caller, event, &user),
        Err(refusal) => Ok(reading.refuse(event, refusal)),
    }
}

/// Says whether a client certificate with a user's name is enough for its calls. Then policies alone decide
/// what they may do. With `only`, no other certificate gains by it.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn set_certificate_login(
    basis: &Basis<'_>,
    caller: &Authenticated,
    user: &PrincipalReference,
    allowed: bool,
    only: Option<CertificateId>,
) -> Result<Decided<()>, ReadError> {
    const OPERATION: Operation = Operation::SetCertificateLogin;
    let event = EventDraft::by(caller, OPERATION);
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, OPERATION)? {
        return Ok(reading.refuse(event, refusal));
    }
    let user = match find_user(&mut reading, user)? {
        Ok(user) => user,
        Err(refusal) => return Ok(reading.refuse(event, refusal)),
    };
    let event = event.fact(facts::principal(user.id));
    let mut only_certificates = user.only_certificates.clone();
    match (allowed, only) {
        (true, None) => only_certificates = None,
        // All certificates log in already.
        (true, Some(_)) if user.certificate_login && only_certificates.is_none() => {}
        (true, Some(id)) => _ = only_certificates.get_or_insert_default().insert(id),
        (false, _)
            if user.certificate_login
                && basis.cluster.version >= Cluster::VERSION_WITH_REVOCATIONS =>
        {
            only_certificates = Some(BTreeSet::new())
        }
        (false, _) => {}
    }
    if only_certificates.as_ref().is_some_and(|ids| ids.len() > CERTIFICATES_OF_USER_MAX) {
        let problem =
            Problem::TooLong { max: CERTIFICATES_OF_USER_MAX, unit: "certificates for one user" };
        return Ok(reading.refuse(event, Refusal::invalid("certificate_id", problem)));
    }
    if user.certificate_login == allowed && user.only_certificates == only_certificates {
        return Ok(reading.allow(event, ()));
    }
    if allowed {
        let request = ChangeRequest::new(OPERATION).with("user", &user.name);
        let request = only.iter().fold(request, |request, id| request.with("certificate_id", id));
        if let Err(refusal) = second_person(&mut reading, caller, request)? {
            return Ok(reading.refuse(event, refusal));
        }
    } else {
        reading.approval(Approval::Unneeded);
    }
    let changed =
        Principal { certificate_login: allowed, only_certificates, ..Principal::clone(&user) };
    let mut writing = reading.settle();
    writing.put(RowId::principal(user.id), changed);
    Ok(writing.allow(event, ()))
}

/// Ends the sessions that a user began, and those that they began. Other sessions of their roles go on.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn revoke_user_sessions(
    basis: &Basis<'_>,
    caller: &Authenticated,
    user: &PrincipalReference,
) -> Result<Decided<()>, ReadError> {
    let event = EventDraft::by(caller, Operation::RevokeSessions);
    let mut reading = Reading::by(basis, caller);
    let user = match permit_call(&mut reading, caller, Operation::RevokeSessions)? {
        Ok(()) => find_user(&mut reading, user)?,
        Err(refusal) => Err(refusal),
    };
    let user = match user {
        Ok(user) => user,
        Err(refusal) => return Ok(reading.refuse(event, refusal)),
    };
    let changed =
        Principal { session_revocations: user.session_revocations + 1, ..Principal::clone(&user) };
    let mut writing = reading.settle();
    writing.put(RowId::principal(user.id), changed);
    Ok(writing.allow(event.fact(facts::principal(user.id)), ()))
}

/// Adds tags to a principal; policies can refer to them.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn tag_user(
    basis: &Basis<'_>,
    caller: &Authenticated,
    principal: &PrincipalReference,
    tags: &Tags,
) -> Result<Decided<()>, ReadError> {
    let event = tags.record(EventDraft::by(caller, Operation::TagUser));
    change(basis, caller, Operation::TagUser, principal, event, |present| tags.added_to(present))
}

/// Removes tags from a principal; tags that it doesn't have change nothing.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn untag_user(
    basis: &Basis<'_>,
    caller: &Authenticated,
    principal: &PrincipalReference,
    keys: &TagKeys,
) -> Result<Decided<()>, ReadError> {
    let event = keys.record(EventDraft::by(caller, Operation::UntagUser));
    change(basis, caller, Operation::UntagUser, principal, event, |present| {
        keys.removed_from(present)
    })
}

fn change(
    basis: &Basis<'_>,
    caller: &Authenticated,
    operation: Operation,
    principal: &PrincipalReference,
    event: EventDraft,
    change: impl FnOnce(&BTreeMap<String, String>) -> BTreeMap<String, String>,
) -> Result<Decided<()>, ReadError> {
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, operation)? {
        return Ok(reading.refuse(event, refusal));
    }
    let found: Option<Found<Principal>> = find_principal(&mut reading, principal)?;
    let Some(principal) = found else {
        return Ok(reading.refuse(event, Refusal::PrincipalNotFound));
    };
    let event = event.fact(facts::principal(principal.id));
    let tags = change(&principal.tags);
    if tags == principal.tags {
        return Ok(reading.allow(event, ()));
    }
    if !fit(&tags) {
        return Ok(reading.refuse(event, Refusal::LimitExceeded(Limit::UserTags)));
    }
    let request = tags.iter().fold(
        ChangeRequest::new(operation).with("principal", basis.cluster.principal_arn(&principal)),
        |request, (key, value)| request.with(&format!("tag {key}"), value),
    );
    if let Err(refusal) = second_person(&mut reading, caller, request)? {
        return Ok(reading.refuse(event, refusal));
    }
    let mut writing = reading.settle();
    writing.put(RowId::principal(principal.id), Principal { tags, ..Principal::clone(&principal) });
    Ok(writing.allow(event, ()))
}
