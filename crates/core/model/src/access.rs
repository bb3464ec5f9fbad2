//! Authentication: the only place that determines who the caller is. [`crate::access::rights`]
//! decides what the caller may do.
//!
//! Authentication reads the rows on which the caller's credentials depend. For a token, these are
//! the token, its principal, the principal's fixed roles, and the state of the token's fixed role.
//! These rows are in the read set of every decision for the caller, so a change to any of them
//! supersedes an attempt in progress.

pub(crate) mod access_keys;
pub(crate) mod approval_queue;
pub(crate) mod approvals;
pub(crate) mod certificates;
pub(crate) mod creation;
pub(crate) mod entities;
pub(crate) mod groups;
pub(crate) mod held_back;
pub(crate) mod iam;
pub(crate) mod identity_providers;
pub(crate) mod listing;
pub(crate) mod locks;
pub(crate) mod owners;
pub(crate) mod policies;
pub(crate) mod principals;
pub(crate) mod reused_names;
pub(crate) mod rights;
pub(crate) mod sessions;
pub(crate) mod simulate;
pub(crate) mod tags;
pub(crate) mod teams;
pub(crate) mod tokens;
pub(crate) mod trust;
pub(crate) mod users;
pub(crate) mod waiver;

use std::{net::IpAddr, sync::Arc};

use strongroom_base::{CertificateId, PrincipalId, Revision, TokenId, UnixMillis};
use strongroom_crypto::{AccessKey, AccessKeyId, AccessKeySecret};

use crate::{
    Role,
    access::{
        iam::IamCall,
        identity_providers::{WebIdentity, authenticate_web_identity},
        principals::{PrincipalName, find_principal_by_name},
        sessions::Session,
    },
    decision_context::DecisionContext,
    errors::Refusal,
    rows::{
        FixedRoleState, Principal, PrincipalAttachments, PrincipalKind, Row, TokenRecord,
        UserAccessKey,
        cluster::ClusterInfo,
        read::{FoundRow, ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

/// Evidence that a caller holds the secret of an access key: the secret itself, or a signature made
/// with it.
pub trait AccessKeyProof: Send + Sync {
    /// Returns the id of the access key that the caller claims to hold.
    fn id(&self) -> AccessKeyId;

    /// Returns the encrypted session record, if the access key belongs to a session.
    fn session(&self) -> Option<&[u8]>;

    /// Returns whether the caller has proved that it holds `secret`. Must run in constant time.
    fn matches_secret(&self, secret: &AccessKeySecret) -> bool;
}

impl AccessKeyProof for AccessKey {
    fn id(&self) -> AccessKeyId {
        self.id
    }

    fn session(&self) -> Option<&[u8]> {
        self.session.as_deref()
    }

    fn matches_secret(&self, secret: &AccessKeySecret) -> bool {
        self.secret.ct_eq(secret)
    }
}

/// The credentials that arrive with a request, before they are checked against the stored rows.
#[derive(Clone, Copy)]
pub enum PresentedCredentials<'a> {
    /// A bearer token, identified by its row id.
    Token(RowId),
    /// The access key of a user or session, or a signature made with its secret.
    AccessKey(&'a dyn AccessKeyProof),
    /// The name and id of a client certificate that the cluster's CA issued.
    Certificate(&'a str, Option<CertificateId>),
    /// A token from an identity provider. It only lets the caller assume a role.
    WebIdentity(&'a Arc<WebIdentity>),
}

/// The kind of credential with which a caller authenticated, and that credential's identifiers.
#[derive(Clone)]
pub enum LoginMethod {
    /// A bearer token.
    Token {
        /// The id of the token's row.
        row: RowId,
        /// The token's public id.
        id: TokenId,
    },
    /// A user's access key, or a user session that was started with this key.
    AccessKey(AccessKeyId),
    /// A client certificate.
    Certificate,
    /// The temporary access key of a role session.
    Session(Arc<Session>),
    /// A token from an identity provider. The caller's principal is then the role that it wants to
    /// assume.
    WebIdentity(Arc<WebIdentity>),
}

/// A caller whose credentials are valid according to the rows that authentication read.
#[derive(Clone)]
pub struct AuthenticatedCaller {
    /// The credential with which the caller authenticated.
    pub login: LoginMethod,
    /// The fixed role of the caller's token, which limits what it can do. With any other credential
    /// this is `Role::Policy`, and policies decide.
    pub role: Role,
    /// The last millisecond of cluster time at which the credentials are valid, or `None` if they
    /// never expire.
    pub expires: Option<UnixMillis>,
    /// When the session was issued. `None` if the caller is not using a session.
    pub(crate) issued: Option<UnixMillis>,
    /// Whether the credentials were never known to anyone but the principal. Only such a caller can
    /// approve a pending change.
    pub(crate) sole_holder: bool,
    /// The user or role that the caller acts as.
    pub principal: FoundRow<Principal>,
    /// The principal's fixed roles, policies and groups.
    pub(crate) attachments: FoundRow<PrincipalAttachments>,
    /// The caller's IP address, which policy conditions can compare.
    pub(crate) address: Option<IpAddr>,
    /// The service that makes the request on the caller's behalf: the value of `kms:ViaService`.
    pub(crate) via_service: Option<Arc<str>>,
    /// The rows that authentication read. Every decision for this caller starts with them in its
    /// read set.
    pub(crate) reads: ReadSet,
    /// The original AWS IAM request, if an adapter translated one into this call.
    pub iam_call: Option<Arc<IamCall>>,
    /// Whether the caller's refusals have used up their budget on the deciding node. A batch then
    /// leaves refused items out of its audit event. It never affects what is allowed.
    pub is_over_refusal_budget: bool,
    /// What the second-person rule needs to know about the request.
    pub approval: approvals::ApprovalInputs,
}

impl AuthenticatedCaller {
    /// Returns the id of the user or role that the caller acts as.
    #[must_use]
    pub fn principal_id(&self) -> PrincipalId {
        self.principal.id
    }

    /// Returns the row id and the public id of the caller's bearer token, if it presented one.
    #[must_use]
    pub fn token(&self) -> Option<(RowId, TokenId)> {
        match self.login {
            LoginMethod::Token { row, id } => Some((row, id)),
            _ => None,
        }
    }

    /// Returns the role session that the caller is using, if any.
    #[must_use]
    pub fn session(&self) -> Option<&Session> {
        match &self.login {
            LoginMethod::Session(session) => Some(session),
            _ => None,
        }
    }

    /// Returns the id of the caller's access key, if it presented one.
    #[must_use]
    pub fn access_key(&self) -> Option<AccessKeyId> {
        match &self.login {
            LoginMethod::AccessKey(id) => Some(*id),
            LoginMethod::Session(session) => Some(session.access_key),
            LoginMethod::Token { .. } | LoginMethod::Certificate | LoginMethod::WebIdentity(_) => {
                None
            }
        }
    }

    /// Returns the ARN of the caller's role session, or else the ARN of its principal.
    #[must_use]
    pub fn arn(&self, cluster: &ClusterInfo) -> String {
        match self.session() {
            Some(session) => cluster.session_arn(&self.principal.name, &session.name),
            None => cluster.principal_arn(&self.principal),
        }
    }

    /// Returns the fixed role that limits what the caller can do: that of its token, or of the
    /// token that started its session. `None` if policies alone decide.
    pub(crate) fn role_ceiling(&self) -> Option<Role> {
        match &self.login {
            LoginMethod::Session(session) => session.token_role,
            _ => Some(self.role).filter(|role| *role != Role::Policy),
        }
    }

    /// Returns the id under which this caller's requests and refusals are counted. The holder of an
    /// identity provider's token is counted under its own id, not that of the role it wants to
    /// assume.
    #[must_use]
    pub fn accountable_id(&self) -> PrincipalId {
        match &self.login {
            LoginMethod::WebIdentity(identity) => identity.holder_id(),
            _ => self.principal_id(),
        }
    }

    /// Returns the id of the person or workload behind the request: a user, or the holder of an
    /// identity provider's token. In a session, this is whoever started it. `None` if an older
    /// version issued the session.
    pub(crate) fn person(&self) -> Option<PrincipalId> {
        match &self.login {
            LoginMethod::Session(session) => session.person,
            _ => Some(self.accountable_id()),
        }
    }

    /// Returns `PROVIDER#SUBJECT` for the person behind the request, if they signed in through an
    /// identity provider and the subject is known.
    pub(crate) fn provider_subject(&self) -> Option<String> {
        sessions::ProviderOrigin::of_caller(self)?.person_name()
    }

    /// Returns whether new credentials that expire at `expires` (`None`: never) would outlive the
    /// caller's own.
    pub(crate) fn is_outlived_by(&self, expires: Option<UnixMillis>) -> bool {
        self.expires.is_some_and(|own| expires.is_none_or(|new| new > own))
    }

    /// Returns the person to record as the only one who may have kept a copy of credentials that
    /// the caller creates for someone else. `None` if more people may have a copy.
    pub(crate) fn handover_person(&self) -> Option<PrincipalId> {
        self.person().filter(|_| self.sole_holder)
    }

    /// Returns whether the caller uses an administrator's token that never expires. Only such a
    /// caller can take away the rights of another such token.
    pub(crate) fn is_permanent_administrator(&self) -> bool {
        self.role == Role::Administrator && self.expires.is_none()
    }

    /// Returns the rows that authentication read.
    #[must_use]
    pub fn reads(&self) -> &ReadSet {
        &self.reads
    }
}

/// The reason why credentials were rejected, for the node's metrics and traces. The caller always
/// receives [`Refusal::Unauthenticated`], whatever the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum AuthenticationFailure {
    /// The credentials are unknown: they were never issued, were revoked, or have not been applied
    /// on this node yet.
    #[error("there are no such credentials")]
    Unknown,
    /// The access key exists, but the secret does not match.
    #[error("the secret of the access key is another one")]
    WrongSecret,
    #[error("the credentials have expired")]
    Expired,
    /// The token's fixed role was detached from its principal after the token was issued.
    #[error("the principal no longer has the role")]
    Detached,
    /// All tokens of the fixed role, or all sessions of the role or person, were revoked after the
    /// credentials were issued.
    #[error("the tokens or sessions of the role were revoked")]
    RevokedByRole,
    /// The access key is inactive, the user was locked out, or the user may not log in with a
    /// certificate alone.
    #[error("the credentials are disabled")]
    Disabled,
}

impl From<AuthenticationFailure> for Refusal {
    fn from(_: AuthenticationFailure) -> Self {
        Self::Unauthenticated
    }
}

/// Checks the presented credentials and identifies the caller. `address` is the caller's IP
/// address.
///
/// This node's applied state may lag, so the node reports a rejection only after a `ReadIndex` and
/// a second check.
pub fn authenticate(
    ctx: &DecisionContext<'_>,
    presented: PresentedCredentials<'_>,
    address: Option<IpAddr>,
) -> Result<Result<AuthenticatedCaller, AuthenticationFailure>, ReadError> {
    authenticate_with_reads(ReadSet::default(), ctx, presented, address)
}

/// Like [`authenticate`], but adds to the read set of a decision that is already in progress.
pub(crate) fn authenticate_with_reads(
    mut reads: ReadSet,
    ctx: &DecisionContext<'_>,
    presented: PresentedCredentials<'_>,
    address: Option<IpAddr>,
) -> Result<Result<AuthenticatedCaller, AuthenticationFailure>, ReadError> {
    let verified = match presented {
        PresentedCredentials::Token(row) => authenticate_token(&mut reads, ctx, row)?,
        PresentedCredentials::AccessKey(key) => match key.session() {
            Some(encrypted_session) => {
                sessions::authenticate_session(&mut reads, ctx, key, encrypted_session)?
            }
            None => authenticate_access_key(&mut reads, ctx, key)?,
        },
        PresentedCredentials::Certificate(name, id) => {
            authenticate_certificate(&mut reads, ctx, name, id)?
        }
        PresentedCredentials::WebIdentity(identity) => {
            authenticate_web_identity(&mut reads, ctx, identity)?
        }
    };
    let VerifiedCredentials { login, role, expires, issued, sole_holder, principal, attachments } =
        match verified {
            Ok(verified) => verified,
            Err(rejection) => return Ok(Err(rejection)),
        };
    Ok(Ok(AuthenticatedCaller {
        login,
        role,
        expires,
        issued,
        sole_holder,
        principal,
        attachments,
        address,
        via_service: None,
        iam_call: None,
        is_over_refusal_budget: false,
        approval: <_>::default(),
        reads,
    }))
}

/// The identity and restrictions that valid credentials establish. `authenticate` adds the details
/// of the request to make an `AuthenticatedCaller`.
pub(crate) struct VerifiedCredentials {
    /// The kind of credential with which the caller authenticated, and its identifiers.
    pub(crate) login: LoginMethod,
    /// The fixed role of the caller's token, or `Role::Policy` for any other credential.
    pub(crate) role: Role,
    /// The last millisecond of cluster time at which the credentials are valid, or `None` if they
    /// never expire.
    pub(crate) expires: Option<UnixMillis>,
    /// When the session was issued, or `None` if the credentials are not a session's.
    pub(crate) issued: Option<UnixMillis>,
    /// Whether the credentials were never known to anyone but the principal, as approving a pending
    /// change requires.
    pub(crate) sole_holder: bool,
    /// The user or role that the credentials belong to.
    pub(crate) principal: FoundRow<Principal>,
    /// The principal's fixed roles, policies and groups.
    pub(crate) attachments: FoundRow<PrincipalAttachments>,
}

impl VerifiedCredentials {
    /// Reads the principal `id` for credentials without a fixed role, whose rights come from
    /// policies alone. Rejects a principal that was deleted or is locked out.
    pub(crate) fn without_fixed_role(
        reads: &mut ReadSet,
        ctx: &DecisionContext<'_>,
        login: LoginMethod,
        id: PrincipalId,
    ) -> Result<Result<Self, AuthenticationFailure>, ReadError> {
        let row = RowId::principal(id);
        let principal = read_referenced_row::<Principal>(reads, ctx, row)?;
        if principal.deleted {
            return Ok(Err(AuthenticationFailure::Unknown));
        }
        if principal.locked {
            return Ok(Err(AuthenticationFailure::Disabled));
        }
        let attachments = read_referenced_row::<PrincipalAttachments>(reads, ctx, row)?;
        let (role, expires, issued, sole_holder) = (Role::Policy, None, None, true);
        Ok(Ok(Self { login, role, expires, issued, sole_holder, principal, attachments }))
    }
}

/// The outcome of authenticating one credential. The inner error rejects it; the outer one means
/// that a row could not be read.
type CredentialCheckResult = Result<Result<VerifiedCredentials, AuthenticationFailure>, ReadError>;

/// Checks the bearer token with the row id `row`: it must exist, be unexpired, still have its fixed
/// role, and not have been revoked by a lock-out.
pub(crate) fn authenticate_token(
    reads: &mut ReadSet,
    ctx: &DecisionContext<'_>,
    row: RowId,
) -> CredentialCheckResult {
    let Some(token) = reads.find::<TokenRecord>(ctx.rows, row)? else {
        return Ok(Err(AuthenticationFailure::Unknown));
    };
    if token.is_expired(ctx.latest_time()) {
        return Ok(Err(AuthenticationFailure::Expired));
    }
    let principal = RowId::principal(token.principal);
    let attachments = read_referenced_row::<PrincipalAttachments>(reads, ctx, principal)?;
    let state = role_state(reads, ctx, token.role)?;
    if !token.grants_role(&attachments, &state) {
        let revoked = token.issued_revision <= state.tokens_revoked_through;
        return Ok(Err(if revoked {
            AuthenticationFailure::RevokedByRole
        } else {
            AuthenticationFailure::Detached
        }));
    }
    let principal = read_referenced_row::<Principal>(reads, ctx, principal)?;
    if !principal.accepts_credential(token.lock_out_count) {
        return Ok(Err(AuthenticationFailure::Disabled));
    }
    Ok(Ok(VerifiedCredentials {
        login: LoginMethod::Token { row, id: token.id },
        role: token.role,
        expires: token.expires,
        issued: None,
        // Only `init` issues a token without a creator, so nobody else can have a copy of it.
        sole_holder: token.sole_holder || token.created_by.is_none(),
        principal,
        attachments,
    }))
}

/// Checks a user's long-term access key: it must exist, match the caller's proof, be active, and
/// not be revoked by a lock-out.
fn authenticate_access_key(
    reads: &mut ReadSet,
    ctx: &DecisionContext<'_>,
    key: &dyn AccessKeyProof,
) -> CredentialCheckResult {
    let row = access_key_row(ctx, key.id());
    let Some(stored_key) = reads.find::<UserAccessKey>(ctx.rows, row)? else {
        return Ok(Err(AuthenticationFailure::Unknown));
    };
    if !key.matches_secret(&stored_key.secret) {
        return Ok(Err(AuthenticationFailure::WrongSecret));
    }
    let user =
        read_referenced_row::<Principal>(reads, ctx, RowId::principal(stored_key.principal))?;
    if !stored_key.is_accepted_for(&user) {
        return Ok(Err(AuthenticationFailure::Disabled));
    }
    let sole_holder = stored_key.sole_holder;
    let verified = VerifiedCredentials::without_fixed_role(
        reads,
        ctx,
        LoginMethod::AccessKey(key.id()),
        stored_key.principal,
    )?;
    Ok(verified.map(|verified| VerifiedCredentials { sole_holder, ..verified }))
}

/// Returns the row id of an access key.
pub(crate) fn access_key_row(ctx: &DecisionContext<'_>, id: AccessKeyId) -> RowId {
    ctx.index.row_id_for_name(RowTable::AccessKeys, id.as_str().as_bytes())
}

/// Finds the user that a client certificate names, and checks that the user may log in with this
/// certificate.
fn authenticate_certificate(
    reads: &mut ReadSet,
    ctx: &DecisionContext<'_>,
    name: &str,
    id: Option<CertificateId>,
) -> CredentialCheckResult {
    let Ok(name) = PrincipalName::new("certificate", name) else {
        return Ok(Err(AuthenticationFailure::Unknown));
    };
    let Some(principal) = find_principal_by_name(reads, ctx, PrincipalKind::User, &name)? else {
        return Ok(Err(AuthenticationFailure::Unknown));
    };
    let is_admitted = principal
        .allowed_certificates
        .as_ref()
        .is_none_or(|only| id.is_some_and(|id| only.contains(&id)));
    if !principal.certificate_login || !is_admitted {
        return Ok(Err(AuthenticationFailure::Disabled));
    }
    VerifiedCredentials::without_fixed_role(reads, ctx, LoginMethod::Certificate, principal.id)
}

/// Reads the revocation state of a fixed role. The role `policy` has no row until its tokens are
/// first revoked.
pub(crate) fn role_state(
    reads: &mut ReadSet,
    ctx: &DecisionContext<'_>,
    role: Role,
) -> Result<FixedRoleState, ReadError> {
    match reads.find::<FixedRoleState>(ctx.rows, RowId::role(role))? {
        Some(state) => Ok(*state),
        None if role == Role::Policy => {
            Ok(FixedRoleState { role, tokens_revoked_through: Revision::ABSENT })
        }
        None => Err(ReadError::dangling(FixedRoleState::TABLE)),
    }
}

/// Reads a row that another row refers to. A missing row is an error.
pub(crate) fn read_referenced_row<T: Row>(
    reads: &mut ReadSet,
    ctx: &DecisionContext<'_>,
    id: RowId,
) -> Result<FoundRow<T>, ReadError> {
    reads.find(ctx.rows, id)?.ok_or_else(|| ReadError::dangling(T::TABLE))
}
