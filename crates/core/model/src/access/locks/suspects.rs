//! Resolves a name or a leaked credential to the person to lock out. None of that person's rows
//! enter the read set here, because a thief could otherwise keep superseding the lock-out.

use std::collections::BTreeSet;

use strongroom_audit::Operation;
use strongroom_base::{PrincipalId, TokenId};
use strongroom_crypto::{AccessKey, AccessKeyId, TokenSecret};
use strongroom_policy::Action;

use crate::{
    AuthenticatedCaller, DecisionContext, FieldProblem, FoundRow, Principal, PrincipalKind,
    PrincipalReference, ReadError, Refusal, RowId, TokenById, TokenRecord, UserAccessKey,
    access::{
        access_key_row,
        entities::IamEntity,
        iam::{permit_iam, permit_undelegated, require_no_iam_denial},
        identity_providers::{find_identity_provider, provider_subject_id},
        rights::{AccessRequest, CheckedResource},
        sessions::person_of_session,
    },
    decision::{DecisionReader, or_return},
    rows::{DeletedCredential, LockOutRecord},
};

/// The maximum length of `PROVIDER#SUBJECT`, chosen so that the maximum number of suspects fits in
/// one transaction.
const SUBJECT_BYTES_MAX: usize = 600;

/// A name or leaked credential that identifies a person in a lock-out request. Not `Debug`, because
/// it can be a secret.
pub enum LockOutSuspect {
    /// A user, or the id of a token.
    User(PrincipalReference),
    /// The name of an identity provider, and one of its subjects.
    Subject(String, String),
    /// A bearer token.
    Token(TokenSecret),
    /// A user's access key.
    AccessKey(AccessKeyId),
    /// The encrypted record of a session.
    Session(Vec<u8>),
    /// Text that is neither a name nor a credential.
    Unknown,
}

/// The credentials of a person that a lock-out request marks as compromised.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SuspectedCredential {
    Token(RowId),
    AccessKey(RowId),
    Session,
    /// Any of the person's credentials. The request gave a name, or a credential that no longer
    /// exists and may have been replaced.
    All,
}

/// The user or identity provider's subject that a lock-out request resolves to, with the
/// credentials that the request names.
pub(super) struct SuspectedPerson {
    /// The id of the user to lock out, or the id derived for an identity provider's subject.
    pub(super) id: PrincipalId,
    /// The user's name or `PROVIDER#SUBJECT`. A deleted user is shown by id.
    pub(super) name: String,
    /// The person's user row, or `None` for a subject of an identity provider.
    pub(super) user: Option<FoundRow<Principal>>,
    /// The person's credentials that the lock-out request marks as compromised.
    pub(super) credentials: BTreeSet<SuspectedCredential>,
}

impl LockOutSuspect {
    /// Recognises a token, access key, name or session record by its format.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        if let Ok(token) = TokenSecret::parse(text) {
            Self::Token(token)
        } else if let Ok(key) = AccessKey::parse(text) {
            key.session.map_or(Self::AccessKey(key.id), Self::Session)
        } else if let Ok(id) = AccessKeyId::parse(text) {
            Self::AccessKey(id)
        } else if let Ok(name) = Self::parse_name("suspects", text) {
            name
        } else {
            data_encoding::BASE64URL_NOPAD
                .decode(text.as_bytes())
                .map_or(Self::Unknown, Self::Session)
        }
    }

    /// Parses a user reference or `PROVIDER#SUBJECT`. This is unambiguous, because no user or
    /// provider name contains `#`.
    pub fn parse_name(field: &'static str, text: &str) -> Result<Self, Refusal> {
        match text.split_once('#') {
            Some((provider, subject)) if !subject.is_empty() && text.len() <= SUBJECT_BYTES_MAX => {
                let provider = provider.trim_start_matches("https://").trim_end_matches('/');
                Ok(Self::Subject(provider.to_owned(), subject.to_owned()))
            }
            _ => PrincipalReference::parse(field, text).map(Self::User),
        }
    }

    /// Resolves the name or leaked credential to the person it belongs to, without an access check.
    pub(super) fn find_person(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Option<SuspectedPerson>, ReadError> {
        let reader = &mut DecisionReader::for_cluster(ctx);
        let mut subject_name = None;
        let found = match self {
            Self::User(PrincipalReference::Id(id)) => find_owner_by_id(reader, *id)?,
            Self::User(name) => {
                reader.principal(name)?.map(|user| (user.id, SuspectedCredential::All))
            }
            Self::Subject(provider, subject) => {
                subject_name = Some(format!("{provider}#{subject}"));
                let id = provider_subject_id(provider, subject);
                let is_known = find_identity_provider(ctx, provider)?.is_some()
                    || reader.find::<LockOutRecord>(RowId::principal(id))?.is_some();
                is_known.then_some((id, SuspectedCredential::All))
            }
            Self::Token(token) => find_owner_of_token(reader, ctx.index.row_id_for_token(token))?,
            Self::AccessKey(id) => {
                let row = access_key_row(ctx, *id);
                match reader.find::<UserAccessKey>(row)? {
                    Some(key) => Some((key.principal, SuspectedCredential::AccessKey(row))),
                    None => find_owner_of_deleted_credential(reader, row)?,
                }
            }
            Self::Session(encrypted_session) => {
                person_of_session(ctx, encrypted_session).map(|(id, name)| {
                    subject_name = name;
                    (id, SuspectedCredential::Session)
                })
            }
            Self::Unknown => None,
        };
        let Some((id, credential)) = found else { return Ok(None) };
        let user = reader.find::<Principal>(RowId::principal(id))?;
        // A deleted user is shown by id, because another user may have taken over the name.
        let name = user
            .as_ref()
            .filter(|user| !user.deleted)
            .map(|user| user.name.clone())
            .or(subject_name)
            .unwrap_or_else(|| id.to_string());
        Ok(Some(SuspectedPerson { id, name, user, credentials: [credential].into() }))
    }

    /// Finds the person, and checks that the caller may lock them out or unlock them.
    pub(super) fn permitted_person(
        &self,
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
        operation: Operation,
    ) -> CheckedResource<SuspectedPerson> {
        // A policy written before these two actions existed could only deny the older ones, so such
        // a denial still counts.
        let (action, older_actions): (_, &[_]) = if operation == Operation::LockOut {
            (
                Action::IamLockOut,
                &[
                    Action::IamRevokeToken,
                    Action::IamRevokeSessions,
                    Action::IamUpdateAccessKey,
                    Action::IamDeleteAccessKey,
                    Action::IamSetCertificateLogin,
                ],
            )
        } else {
            (
                Action::IamUnlock,
                &[
                    Action::IamCreateToken,
                    Action::IamCreateAccessKey,
                    Action::IamSetCertificateLogin,
                ],
            )
        };
        let access_request = AccessRequest::new(operation, action);
        let Some(person) = self.find_person(reader.ctx)? else {
            let name = match self {
                Self::User(PrincipalReference::Name(name)) => name.as_str(),
                _ => "*",
            };
            // The denial must not quote the name: it may be a mistyped secret.
            if permit_iam(reader, caller, access_request, IamEntity::Missing("user", name))?
                .is_err()
            {
                or_return!(permit_iam(
                    reader,
                    caller,
                    access_request,
                    IamEntity::Missing("user", "*")
                )?);
            }
            return Ok(Err(Refusal::PrincipalNotFound));
        };
        let entity = person.user.as_deref().map_or(IamEntity::All, IamEntity::PrincipalById);
        let resource = entity.to_resource(&mut DecisionReader::for_cluster(reader.ctx), caller)?;
        let entity = IamEntity::Unguarded(&resource);
        let proof = or_return!(permit_iam(reader, caller, access_request, entity)?);
        or_return!(require_no_iam_denial(reader, caller, operation, older_actions, entity)?);
        match &person.user {
            None => {
                or_return!(permit_undelegated(reader, caller, operation)?);
            }
            Some(user) if user.kind == PrincipalKind::Role => {
                let problem = FieldProblem::Malformed(
                    "a person, not a role: `strongroom role revoke-sessions` ends all its sessions",
                );
                return Ok(Err(Refusal::invalid("principal", problem)));
            }
            Some(_) => {}
        }
        Ok(Ok((person, proof)))
    }
}

/// Resolves all suspects to people, without duplicates, and checks the caller's permission for
/// each.
pub(super) fn permitted_persons(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    suspects: &[LockOutSuspect],
) -> CheckedResource<Vec<SuspectedPerson>> {
    let mut persons = Vec::<SuspectedPerson>::new();
    let mut last_proof = Err(Refusal::invalid("suspects", FieldProblem::Missing));
    for (position, suspect) in suspects.iter().enumerate() {
        let (person, proof) = match suspect.permitted_person(reader, caller, operation)? {
            Err(Refusal::PrincipalNotFound) => {
                return Ok(Err(Refusal::SuspectNotFound { position }));
            }
            found => or_return!(found),
        };
        last_proof = Ok(proof);
        match persons.iter_mut().find(|existing| existing.id == person.id) {
            Some(existing) => existing.credentials.extend(person.credentials),
            None => persons.push(person),
        }
    }
    Ok(last_proof.map(|proof| (persons, proof)))
}

/// The owner of a leaked credential, and which of their credentials to treat as compromised. `None`
/// if the credential is unknown.
type CredentialOwnerLookup = Result<Option<(PrincipalId, SuspectedCredential)>, ReadError>;

/// Finds the person for a UUID, which can be the id of a person or of a token.
fn find_owner_by_id(reader: &mut DecisionReader<'_>, id: PrincipalId) -> CredentialOwnerLookup {
    let row = RowId::principal(id);
    if reader.find::<Principal>(row)?.is_some() || reader.find::<LockOutRecord>(row)?.is_some() {
        return Ok(Some((id, SuspectedCredential::All)));
    }
    let row = RowId::token_id(TokenId::from_bytes(*id.as_bytes()));
    match reader.find::<TokenById>(row)? {
        Some(found) => find_owner_of_token(reader, found.0),
        None => find_owner_of_deleted_credential(reader, row),
    }
}

/// Finds whom to lock out for a leaked bearer token, even if the token has since been deleted.
fn find_owner_of_token(reader: &mut DecisionReader<'_>, row: RowId) -> CredentialOwnerLookup {
    let present = reader
        .find::<TokenRecord>(row)?
        .map(|token| (token.principal, SuspectedCredential::Token(row)));
    // Callers choose the secret of a renewed token, so a thief could move a leaked token to a decoy
    // user. The token's first owner therefore takes precedence.
    Ok(find_owner_of_deleted_credential(reader, row)?.or(present))
}

/// Finds whom to lock out for a token or access key that no longer exists. All their credentials
/// are then suspected.
fn find_owner_of_deleted_credential(
    reader: &mut DecisionReader<'_>,
    row: RowId,
) -> CredentialOwnerLookup {
    Ok(reader
        .find::<DeletedCredential>(row)?
        .map(|deleted| (deleted.principal, SuspectedCredential::All)))
}
