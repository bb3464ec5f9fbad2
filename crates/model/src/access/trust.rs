//! Roles that callers assume: their trust policies, which say who may, and their settings.
//!
//! Policies, boundary and tags of a role are those of its principal, as for users.

use strongroom_audit::Operation;
use strongroom_base::{AccountId, PrincipalId, limits};
use strongroom_crypto::Entropy;
use strongroom_policy::Kind;

use crate::{
    access::{
        Authenticated,
        approvals::{ChangeRequest, second_person},
        key_policies::stranger,
        policies::CheckedDocument,
        principals::{
            PrincipalName, PrincipalReference, create_principal, delete_principal, find_principal,
        },
        rights::{permit_call, view},
        sessions::{Trusted, find_role},
        users::UserView,
    },
    decision::{Basis, Decided, Reading, Viewed},
    errors::{Problem, Refusal},
    events::{EventDraft, facts},
    rows::{PrincipalKind, RoleTrust, read::ReadError, tables::RowId},
};

/// Name of the parameter that is a role's name.
const ROLE: &str = "role";

/// Settings of a role.
pub struct RoleSettings {
    trust: Option<CheckedDocument>,
    session_seconds_max: Option<u32>,
    description: Option<String>,
}

impl RoleSettings {
    /// Checks the request. Fields that are not given keep their value; a new role has sessions of up to one
    /// hour.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`], [`Refusal::MalformedPolicy`].
    pub fn new(
        trust_policy: Option<String>,
        session_seconds_max: Option<u32>,
        description: Option<String>,
    ) -> Result<Self, Refusal> {
        let trust = trust_policy.map(|text| CheckedDocument::new(Kind::Trust, text)).transpose()?;
        let (min, max) = (limits::SESSION_SECONDS_DEFAULT, limits::SESSION_SECONDS_MAX);
        if session_seconds_max.is_some_and(|seconds| !(min..=max).contains(&seconds)) {
            let problem = Problem::OutOfRange { min: min.into(), max: max.into() };
            return Err(Refusal::invalid("max_session_seconds", problem));
        }
        let max = limits::ROLE_DESCRIPTION_CHARS_MAX;
        if description.as_ref().is_some_and(|text| text.chars().count() > max) {
            let problem = Problem::TooLong { max, unit: "characters" };
            return Err(Refusal::invalid("description", problem));
        }
        Ok(Self { trust, session_seconds_max, description })
    }

    /// What is probably not as the author of the trust policy wants it.
    #[must_use]
    pub fn advice(&self, account: &AccountId) -> Vec<String> {
        self.trust.as_ref().map(|trust| trust.advice(account)).unwrap_or_default()
    }

    /// A refusal if the trust policy limits less than it says, or names somebody who does not exist.
    fn check(
        &self,
        reading: &mut Reading<'_>,
        before: Option<&RoleTrust>,
    ) -> Result<Option<Refusal>, ReadError> {
        let Some(trust) = &self.trust else { return Ok(None) };
        if let Err(refusal) = trust.check_against(before.map(|before| &before.document)) {
            return Ok(Some(refusal));
        }
        Ok(stranger(reading, &trust.document)?.map(|arn| {
            let message = format!("the trust policy names {arn}, which does not exist");
            Refusal::MalformedPolicy(message.into())
        }))
    }

    /// The row after the change.
    fn applied_to(&self, before: Option<&RoleTrust>) -> Result<RoleTrust, Refusal> {
        let missing = Refusal::invalid("trust_policy", Problem::Missing);
        let (text, document) = match (&self.trust, before) {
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
        })
    }
}

/// Creates a role.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn create_role(
    basis: &Basis<'_>,
    caller: &Authenticated,
    name: &PrincipalName,
    settings: &RoleSettings,
    entropy: &mut dyn Entropy,
) -> Result<Decided<PrincipalId>, ReadError> {
    const OPERATION: Operation = Operation::CreateRole;
    let event = EventDraft::by(caller, OPERATION).parameter(ROLE, name.as_str());
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, OPERATION)? {
        return Ok(reading.refuse(event, refusal));
    }
    if let Some(refusal) = settings.check(&mut reading, None)? {
        return Ok(reading.refuse(event, refusal));
    }
    let trust = match settings.applied_to(None) {
        Ok(trust) => trust,
        Err(refusal) => return Ok(reading.refuse(event, refusal)),
    };
    let request = ChangeRequest::new(OPERATION)
        .with("role", name.with_path())
        .with("trust_policy", &trust.text)
        .with("max_session_seconds", trust.session_seconds_max)
        .with("description", &trust.description);
    if let Err(refusal) = second_person(&mut reading, caller, request)? {
        return Ok(reading.refuse(event, refusal));
    }
    create_principal(reading, event, (PrincipalKind::Role, name), entropy, |writing, id| {
        writing.put(RowId::principal(id), trust);
    })
}

/// Changes a role's trust policy, its longest session, or its description. Sessions that exist go on.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn update_role(
    basis: &Basis<'_>,
    caller: &Authenticated,
    role: &PrincipalReference,
    settings: &RoleSettings,
) -> Result<Decided<()>, ReadError> {
    change(basis, caller, Operation::UpdateRole, role, |reading, before| {
        if let Some(refusal) = settings.check(reading, Some(before))? {
            return Ok(Err(refusal));
        }
        Ok(settings.applied_to(Some(before)))
    })
}

/// Ends all sessions of a role: no call with one of them succeeds any more.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn revoke_sessions(
    basis: &Basis<'_>,
    caller: &Authenticated,
    role: &PrincipalReference,
) -> Result<Decided<()>, ReadError> {
    change(basis, caller, Operation::RevokeSessions, role, |_, before| {
        Ok(Ok(RoleTrust { revocations: before.revocations + 1, ..before.clone() }))
    })
}

fn change(
    basis: &Basis<'_>,
    caller: &Authenticated,
    operation: Operation,
    role: &PrincipalReference,
    changed: impl FnOnce(&mut Reading<'_>, &RoleTrust) -> Result<Result<RoleTrust, Refusal>, ReadError>,
) -> Result<Decided<()>, ReadError> {
    let event = EventDraft::by(caller, operation);
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, operation)? {
        return Ok(reading.refuse(event, refusal));
    }
    let Some(Trusted { role, trust }) = find_role(&mut reading, role)? else {
        return Ok(reading.refuse(event, Refusal::PrincipalNotFound));
    };
    let event = event.fact(facts::principal(role.id));
    let after = match changed(&mut reading, &trust)? {
        Ok(after) => after,
        Err(refusal) => return Ok(reading.refuse(event, refusal)),
    };
    if operation == Operation::UpdateRole {
        let request = ChangeRequest::new(operation)
            .with("role", &role.name)
            .with("trust_policy", &after.text)
            .with("max_session_seconds", after.session_seconds_max)
            .with("description", &after.description);
        if let Err(refusal) = second_person(&mut reading, caller, request)? {
            return Ok(reading.refuse(event, refusal));
        }
    }
    let mut writing = reading.settle();
    writing.put(RowId::principal(role.id), after);
    Ok(writing.allow(event, ()))
}

/// Deletes a role without policies. Its sessions end, and its name stays taken.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn delete_role(
    basis: &Basis<'_>,
    caller: &Authenticated,
    role: &PrincipalReference,
) -> Result<Decided<()>, ReadError> {
    const OPERATION: Operation = Operation::DeleteRole;
    let event = EventDraft::by(caller, OPERATION);
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, OPERATION)? {
        return Ok(reading.refuse(event, refusal));
    }
    match find_principal(&mut reading, role)? {
        Some(found) if found.kind == PrincipalKind::Role => {
            delete_principal(reading, caller, event, &found)
        }
        _ => Ok(reading.refuse(event, Refusal::PrincipalNotFound)),
    }
}

/// A role, as those who manage access see it. No `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct RoleView {
    /// Its principal.
    pub principal: UserView,
    /// Trust policy, JSON.
    pub trust_policy: String,
    /// Longest session, in seconds.
    pub session_seconds_max: u32,
    /// Description.
    pub description: String,
}

fn shown(basis: &Basis<'_>, reference: &PrincipalReference) -> Result<Option<RoleView>, ReadError> {
    let mut reading = Reading::by_itself(basis);
    let Some(Trusted { role, trust }) = find_role(&mut reading, reference)? else {
        return Ok(None);
    };
    let attachments = reading.must_find(RowId::principal(role.id))?;
    Ok(Some(RoleView {
        principal: UserView::new(basis, &role, &attachments),
        trust_policy: trust.text.clone(),
        session_seconds_max: trust.session_seconds_max,
        description: trust.description.clone(),
    }))
}

/// Shows a role.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn get_role(
    basis: &Basis<'_>,
    caller: &Authenticated,
    role: &PrincipalReference,
) -> Viewed<RoleView> {
    view(basis, caller, Operation::GetRole, || {
        Ok(shown(basis, role)?.ok_or(Refusal::PrincipalNotFound))
    })
}

/// The role with this id, for lists; `None` if there is none.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn view_role(
    basis: &Basis<'_>,
    caller: &Authenticated,
    id: PrincipalId,
) -> Viewed<Option<RoleView>> {
    view(basis, caller, Operation::ListRoles, || shown(basis, &PrincipalReference::Id(id)).map(Ok))
}
