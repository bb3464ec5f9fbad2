//! Bearer tokens: creating, renewing, listing and revoking them.
//!
//! A token is 256 random bits. It is shown once, and looked up by its HMAC. It becomes invalid when
//! it expires, when it or all tokens of its fixed role are revoked, or when its principal loses
//! that role. None of these can be undone.
//!
//! **Administrators can't lock themselves out.** At least one non-expiring administrator token
//! always stays valid. No request removes the rights on which it depends itself, and a request made
//! with an expiring token can't remove rights from a token that may be the last permanent one.

use strongroom_audit::Operation;
use strongroom_base::{PrincipalId, Revision, TokenId, UnixMillis, limits};
use strongroom_crypto::{Entropy, TokenSecret};
use strongroom_policy::Action;

use crate::{
    Role,
    access::{
        AuthenticatedCaller,
        approvals::{self, ChangeRequest, require_approval},
        creation::{NewEntityAttributes, NewPrincipal},
        entities::{IamEntity, IamResource},
        iam::{permit_iam, permit_undelegated, require_no_iam_denial},
        listing::ListScope,
        principals::PrincipalName,
        rights::{AccessProof, AccessRequest, AccessTarget, CheckedResource, require_no_denial},
        role_state,
    },
    decision::{
        ApprovalStatus, Decision, DecisionOutcome, DecisionReader, DecisionWriter, ReadOutcome,
        or_refuse, or_return,
    },
    decision_context::DecisionContext,
    errors::{FieldProblem, LastAdministratorRisk, Refusal},
    events::{EventDraft, facts},
    fresh::fresh_id,
    rows::{
        FixedRoleState, Principal, PrincipalAttachments, PrincipalKind, RoleTokensGeneration,
        TokenById, TokenRecord,
        read::{FoundRow, ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

/// A validated request to create a bearer token.
#[derive(Clone)]
pub struct CreateToken {
    /// The user who gets the token. A user with this name is created if there is none.
    pub(super) user_name: PrincipalName,
    /// The token's fixed role, which limits what it can do.
    pub(super) role: Role,
    /// The token's lifetime, or 0 if it never expires.
    ttl_seconds: u64,
    /// Whether the token's user may be created under the name of a deleted user.
    reuses_name: bool,
}

impl CreateToken {
    /// Validates the request. A `ttl_seconds` of 0 means that the token never expires.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`], which names the field and its limit.
    pub fn new(user_name: &str, role: u32, ttl_seconds: u64) -> Result<Self, Refusal> {
        let max = limits::TOKEN_TTL_SECONDS_MAX;
        if ttl_seconds > max {
            let problem = FieldProblem::OutOfRange { min: 0, max };
            return Err(Refusal::invalid("ttl_seconds", problem));
        }
        let user_name = PrincipalName::new("principal_name", user_name)?;
        Ok(Self { user_name, role: parse_fixed_role(role)?, ttl_seconds, reuses_name: false })
    }

    /// Sets whether a new user may be created under the name of a deleted one.
    #[must_use]
    pub fn reusing_name(self, reuses_name: bool) -> Self {
        Self { reuses_name, ..self }
    }
}

/// Parses the number of a fixed role in a request.
///
/// # Errors
///
/// [`Refusal::InvalidArgument`] if the number is 0 or unknown.
pub fn parse_fixed_role(number: u32) -> Result<Role, Refusal> {
    let problem = if number == 0 { FieldProblem::Missing } else { FieldProblem::UnknownValue };
    Role::from_number(number).ok_or(Refusal::invalid("role", problem))
}

/// A bearer token that was just created, including its secret.
pub struct CreatedToken {
    /// The token's secret, which is shown once and never stored.
    pub token: TokenSecret,
    /// The token's metadata.
    pub view: TokenView,
    /// Whether the request also created the token's user.
    pub is_of_new_user: bool,
}

/// A token's metadata, without its secret. Not `Debug`, to keep names out of traces.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenView {
    /// The token's public UUID.
    pub id: TokenId,
    /// The id of the token's user.
    pub principal: PrincipalId,
    pub principal_name: String,
    /// The token's fixed role.
    pub role: Role,
    /// When the token was created.
    pub created: UnixMillis,
    /// The last millisecond of cluster time at which the token is valid, or `None` if it never
    /// expires.
    pub expires: Option<UnixMillis>,
    /// Whether the token can still be used.
    pub valid: bool,
}

impl TokenView {
    fn new(token: &TokenRecord, principal_name: &str, valid: bool) -> Self {
        Self {
            id: token.id,
            principal: token.principal,
            principal_name: principal_name.to_owned(),
            role: token.role,
            created: token.created,
            expires: token.expires,
            valid,
        }
    }
}

/// The user for whom a token is created.
enum TokenRecipient {
    /// A user who already exists.
    Existing(FoundRow<Principal>, FoundRow<PrincipalAttachments>),
    /// A user who is created together with the token.
    New(Box<NewPrincipal>),
}

impl TokenRecipient {
    /// Returns the existing or new user who gets the bearer token.
    fn principal(&self) -> &Principal {
        match self {
            Self::Existing(principal, _) => principal,
            Self::New(new) => &new.principal,
        }
    }

    /// Finds the user that the request names, or prepares a new one, and checks that the caller may
    /// create a token for it.
    fn find_permitted(
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
        request: &CreateToken,
        entropy: &mut dyn Entropy,
    ) -> CheckedResource<Self> {
        const OPERATION: Operation = Operation::CreateToken;
        let name = &request.user_name;
        let found =
            reader.principal_by_name(PrincipalKind::User, name)?.filter(|user| !user.deleted);
        let entity = found
            .as_deref()
            .map_or(IamEntity::Missing("user", name.as_str()), IamEntity::Principal);
        let proof = or_return!(permit_iam(
            reader,
            caller,
            AccessRequest::new(OPERATION, Action::IamCreateToken),
            entity
        )?);
        if request.role != Role::Policy {
            or_return!(permit_undelegated(reader, caller, OPERATION)?);
        }
        if let Some(user) = &found {
            let attachments = reader.must_find(RowId::principal(user.id))?;
            return Ok(Ok((Self::Existing(user.clone(), attachments), proof)));
        }
        // A user created this way has no path or boundary, so delegated permissions are not enough.
        if permit_undelegated(reader, caller, OPERATION)?.is_err() {
            return Ok(Err(Refusal::PrincipalNotFound));
        }
        let new = IamResource::new(reader.ctx.cluster, "user", "", name.as_str());
        or_return!(require_no_iam_denial(
            reader,
            caller,
            OPERATION,
            &[Action::IamCreateUser],
            IamEntity::New(&new)
        )?);
        or_return!(super::teams::require_free_prefix(reader, "", name.as_str())?);
        let new = or_return!(NewPrincipal::claim_name(reader, PrincipalKind::User, name, entropy)?);
        // Require an explicit opt-in. Otherwise a job that renews tokens would bring a deleted user
        // back.
        if new.principal.predecessor.is_some() && !request.reuses_name {
            return Ok(Err(Refusal::NameNotReused));
        }
        // Events print a role's name like a user's, so people give it where they mean the role.
        if new.principal.predecessor.is_none()
            && reader.ctx.cluster.is_migrated()
            && super::reused_names::is_name_of_role(reader, name)?
        {
            return Ok(Err(Refusal::NameOfRole));
        }
        Ok(Ok((Self::New(Box::new(new)), proof)))
    }
}

/// Creates a bearer token, and also its user if no user has that name.
pub fn create_token(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &CreateToken,
    mut entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<CreatedToken>, ReadError> {
    let event =
        EventDraft::by_caller(caller, Operation::CreateToken).fact(facts::role(request.role));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let recipient = TokenRecipient::find_permitted(&mut reader, caller, request, entropy)?;
    let (recipient, proof) = or_refuse!(reader, event, recipient);
    if recipient.principal().locked {
        return Ok(reader.refuse(event, Refusal::LockedOut));
    }
    if let TokenRecipient::Existing(principal, attachments) = &recipient
        && attachments.attached_since(request.role).is_none()
    {
        let refusal = Refusal::RoleNotAttached {
            role: request.role,
            detached: attachments.is_detached(request.role),
        };
        return Ok(reader.refuse(event.fact(facts::principal(principal.id)), refusal));
    }
    let is_own_user = recipient.principal().id == caller.principal_id();
    let expires = (request.ttl_seconds != 0).then(|| expiry_after(ctx, request.ttl_seconds));
    let expires = or_refuse!(reader, event, expires.transpose());
    // Another token for the caller's own user grants nothing new, unless it outlives the caller's
    // credentials.
    if is_own_user && !caller.is_outlived_by(expires) {
        reader.set_approval(ApprovalStatus::NotRequired);
    } else {
        let reuses_name =
            matches!(&recipient, TokenRecipient::New(new) if new.principal.predecessor.is_some());
        let request = ChangeRequest::new(Operation::CreateToken)
            .with("user", request.user_name.as_str())
            .with("role", request.role.name())
            .with("ttl_seconds", request.ttl_seconds)
            .with_each("reuse_name", reuses_name.then_some(true));
        if let Err(refusal) = require_approval(&mut reader, caller, request)? {
            return Ok(reader.refuse(event, refusal));
        }
    }
    let secret = TokenSecret::generate(&mut entropy);
    let row_id = ctx.index.row_id_for_token(&secret);
    let id = TokenId::from_random(fresh_id(entropy));
    reader.expect_absent(RowTable::Tokens, row_id);
    reader.expect_absent(RowTable::TokenIds, RowId::token_id(id));
    let generation = reader.find::<RoleTokensGeneration>(RowId::role(request.role))?;

    let mut writer = reader.finish_reading(proof);
    let token = TokenRecord {
        id,
        principal: recipient.principal().id,
        lock_out_count: recipient.principal().lock_out_count,
        role: request.role,
        created: ctx.clocks.present,
        expires,
        created_by: Some(caller.principal_id()),
        issued_revision: writer.revision(),
        sole_holder: is_own_user && caller.sole_holder,
        handed_over_by: caller.handover_person().filter(|_| !is_own_user),
    };
    let is_of_new_user = matches!(recipient, TokenRecipient::New(_));
    match recipient {
        TokenRecipient::Existing(principal, attachments) => {
            writer.put(RowId::principal(principal.id), attachments.with_next_generation());
        }
        TokenRecipient::New(new) => {
            new.write(&mut writer, ctx, NewEntityAttributes::default(), Some(request.role));
        }
    }
    writer.put(
        RowId::role(request.role),
        generation
            .map_or(RoleTokensGeneration::default(), |generation| *generation)
            .next_generation(),
    );
    let view = TokenView::new(&token, request.user_name.as_str(), true);
    put_token(&mut writer, row_id, token);
    let event = event.fact(facts::token(id)).fact(facts::principal(view.principal));

    Ok(writer.allow(event, CreatedToken { token: secret, view, is_of_new_user }))
}

/// Replaces the caller's token with one that the caller generated, with the same rights and expiry.
/// Copies of the old token stop working, and only the user has ever known the new one.
///
/// The old token's creator may be the one calling, with a copy. So while the second-person rule is
/// on, renewing such a token needs approval, which neither the user nor that creator can give.
pub fn renew_token(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    new: &TokenSecret,
    entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<TokenView>, ReadError> {
    let event = EventDraft::by_caller(caller, Operation::RenewToken);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let Some((old_row, old_id)) = caller.token() else {
        return Ok(reader.refuse(event, Refusal::TokenNotFound));
    };
    let access_request = Operation::RenewToken.into();
    let proof = or_refuse!(
        reader,
        event,
        require_no_denial(&mut reader, caller, access_request, AccessTarget::Account)?
    );
    let row = ctx.index.row_id_for_token(new);
    if reader.find::<TokenRecord>(row)?.is_some() {
        let problem = FieldProblem::Malformed("a token that was never used");
        return Ok(reader.refuse(event, Refusal::invalid("new_token", problem)));
    }
    let old = reader.must_find::<TokenRecord>(old_row)?;
    reader.must_find::<TokenById>(RowId::token_id(old_id))?;
    if caller.sole_holder || !approvals::is_approval_rule_on(&mut reader)? {
        reader.set_approval(ApprovalStatus::NotRequired);
    } else {
        let Some(creator) = old.handed_over_by else {
            return Ok(reader.refuse(event, Refusal::SharedCredentials));
        };
        let fingerprint = *row.as_bytes().first_chunk().expect("an HMAC has 32 bytes");
        let request = ChangeRequest::new(Operation::RenewToken)
            .with("user", caller.principal.name.as_str())
            .with("new_token", TokenId::from_random(fingerprint))
            .not_approvable_by(creator);
        if let Err(refusal) = require_approval(&mut reader, caller, request)? {
            return Ok(reader.refuse(event, refusal));
        }
    }
    let id = TokenId::from_random(fresh_id(entropy));
    reader.expect_absent(RowTable::TokenIds, RowId::token_id(id));
    let generation = reader.find::<RoleTokensGeneration>(RowId::role(old.role))?;
    let principal = RowId::principal(old.principal);
    let attachments = reader.must_find::<PrincipalAttachments>(principal)?;
    let mut writer = reader.finish_reading(proof);
    let token = TokenRecord {
        id,
        created: ctx.clocks.present,
        created_by: Some(old.principal),
        issued_revision: writer.revision(),
        sole_holder: true,
        handed_over_by: None,
        ..TokenRecord::clone(&old)
    };
    writer.delete(RowTable::Tokens, old_row);
    writer.delete(RowTable::TokenIds, RowId::token_id(old_id));
    writer.put(principal, attachments.with_next_generation());
    writer.put(
        RowId::role(old.role),
        generation
            .map_or(RoleTokensGeneration::default(), |generation| *generation)
            .next_generation(),
    );
    let view = TokenView::new(&token, &caller.principal.name, true);
    put_token(&mut writer, row, token);
    let event = event.fact(facts::token(id)).fact(facts::role(old.role));
    Ok(writer.allow(event.fact(facts::principal(old.principal)), view))
}

/// Writes a token's row, and the index row that maps its public id to that row.
pub(crate) fn put_token(writer: &mut DecisionWriter, row_id: RowId, token: TokenRecord) {
    writer.put(RowId::token_id(token.id), TokenById(row_id));
    writer.put(row_id, token);
}

/// Returns the cluster time at which a lifetime of `seconds`, starting now, expires.
pub(crate) fn expiry_after(ctx: &DecisionContext<'_>, seconds: u64) -> Result<UnixMillis, Refusal> {
    Ok(ctx.period_start()?.plus_ms(ctx.clocks.cluster_ms_during(seconds.saturating_mul(1000))))
}

/// Reads the token with this public id for a list response. Returns `None` if it does not exist or
/// its user is outside `scope`.
pub fn view_token(
    ctx: &DecisionContext<'_>,
    scope: &ListScope,
    id: TokenId,
) -> Result<Option<TokenView>, ReadError> {
    let mut reads = ReadSet::default();
    let Some(found) = reads.find::<TokenById>(ctx.rows, RowId::token_id(id))? else {
        return Ok(None);
    };
    let Some(token) = reads.find::<TokenRecord>(ctx.rows, found.0)? else { return Ok(None) };
    let principal_row = RowId::principal(token.principal);
    let attachments = reads.find::<PrincipalAttachments>(ctx.rows, principal_row)?;
    let state = role_state(&mut reads, ctx, token.role)?;
    let valid = attachments.is_some_and(|attachments| token.grants_role(&attachments, &state))
        && !token.is_expired(ctx.latest_time());
    let principal = reads.find::<Principal>(ctx.rows, principal_row)?;
    let valid = valid
        && principal.as_ref().is_some_and(|user| user.accepts_credential(token.lock_out_count));
    let shown = principal.filter(|principal| scope.includes_path(&principal.path));
    Ok(shown.map(|principal| TokenView::new(&token, &principal.name, valid)))
}

/// Which tokens to revoke.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevokeToken {
    /// A single token, by its public id.
    One(TokenId),
    /// Every token issued so far for this fixed role, except the caller's own.
    Role(Role),
}

impl RevokeToken {
    /// Checks that the caller may revoke the token, or all tokens of the fixed role, which is never
    /// delegated.
    fn check_access(
        self,
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
    ) -> ReadOutcome<AccessProof> {
        let access_request = AccessRequest::new(Operation::RevokeToken, Action::IamRevokeToken);
        let Self::One(id) = self else {
            or_return!(permit_iam(reader, caller, access_request, IamEntity::All)?);
            return permit_undelegated(reader, caller, access_request.operation);
        };
        let Some(found) = reader.find::<TokenById>(RowId::token_id(id))? else {
            return permit_iam(reader, caller, access_request, IamEntity::Missing("user", "*"));
        };
        let token = reader.must_find::<TokenRecord>(found.0)?;
        // Keep the owner out of the read set, so that a thief can't delay the revocation by
        // changing the token's user.
        let owner = DecisionReader::for_cluster(reader.ctx)
            .must_find::<Principal>(RowId::principal(token.principal))?;
        permit_iam(reader, caller, access_request, IamEntity::PrincipalById(&owner))
    }
}

/// Revokes one token, or all tokens of a fixed role. Once this is admitted, no request that starts
/// later succeeds with them.
pub fn revoke_token(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: RevokeToken,
) -> Result<DecisionOutcome<()>, ReadError> {
    let event = EventDraft::by_caller(caller, Operation::RevokeToken).fact(match request {
        RevokeToken::One(token) => facts::token(token),
        RevokeToken::Role(role) => facts::role(role),
    });
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, request.check_access(&mut reader, caller)?);
    match request {
        RevokeToken::One(token) => revoke_single_token(reader, proof, caller, token, event),
        RevokeToken::Role(role) => revoke_tokens_of_role(reader, proof, caller, role, event),
    }
}

/// Deletes a token that expired long ago. Returns `None` if the token does not exist or has not
/// been expired for long enough.
pub fn delete_expired_token(
    ctx: &DecisionContext<'_>,
    id: TokenId,
) -> Result<Option<Decision>, ReadError> {
    let (mut reader, id_row) = (DecisionReader::for_cluster(ctx), RowId::token_id(id));
    let Some(found) = reader.find::<TokenById>(id_row)? else { return Ok(None) };
    let token = reader.must_find::<TokenRecord>(found.0)?;
    if !token.is_long_expired(ctx.cluster_time) {
        return Ok(None);
    }
    let event = EventDraft::by_cluster(Operation::RevokeToken)
        .fact(facts::token(id))
        .fact(facts::principal(token.principal));
    let writer = delete_token(reader, AccessProof::without_caller(), found.0, &token);
    Ok(Some(writer.finish(event)))
}

/// Deletes a bearer token's row and its index row, and returns the writer with which the caller
/// finishes the decision.
fn delete_token(
    reader: DecisionReader<'_>,
    proof: AccessProof,
    row: RowId,
    token: &TokenRecord,
) -> DecisionWriter {
    let mut writer = reader.finish_reading(proof);
    writer.delete(RowTable::Tokens, row);
    writer.delete(RowTable::TokenIds, RowId::token_id(token.id));
    writer
}

/// Decides the revocation of one bearer token. Refuses the caller's own, and a non-expiring
/// administrator token unless the caller uses one too.
fn revoke_single_token(
    mut reader: DecisionReader<'_>,
    proof: AccessProof,
    caller: &AuthenticatedCaller,
    id: TokenId,
    event: EventDraft,
) -> Result<DecisionOutcome<()>, ReadError> {
    let id_row = RowId::token_id(id);
    let Some(found) = reader.find::<TokenById>(id_row)? else {
        return Ok(reader.refuse(event, Refusal::TokenNotFound));
    };
    let token = reader.must_find::<TokenRecord>(found.0)?;
    if caller.token().is_some_and(|(_, caller_token_id)| caller_token_id == id) {
        return Ok(
            reader.refuse(event, Refusal::LastAdministrator(LastAdministratorRisk::OwnRights))
        );
    }
    let is_permanent_administrator = token.role == Role::Administrator && token.expires.is_none();
    if is_permanent_administrator && !caller.is_permanent_administrator() {
        return Ok(
            reader.refuse(event, Refusal::LastAdministrator(LastAdministratorRisk::ExpiringCaller))
        );
    }
    let event = event.fact(facts::principal(token.principal));
    let writer = delete_token(reader, proof, found.0, &token);
    Ok(writer.allow(event, ()))
}

/// Revokes all tokens of a fixed role, by storing a single revision mark in the role's state.
///
/// Each token of the role wrote the role's `RoleTokensGeneration` row when it was issued, at the
/// revision that the token carries. This decision reads that row, so the mark, which is the applied
/// index decided on, is at least as high as all those revisions. The decision also writes that row,
/// so every later token has a revision above the mark.
fn revoke_tokens_of_role(
    mut reader: DecisionReader<'_>,
    proof: AccessProof,
    caller: &AuthenticatedCaller,
    role: Role,
    event: EventDraft,
) -> Result<DecisionOutcome<()>, ReadError> {
    // Sessions and access keys also have the fixed role `policy`, but they are not tokens.
    let own_token = caller.token().filter(|_| caller.role == role).map(|(row, _)| row);
    if role == Role::Administrator && !caller.is_permanent_administrator() {
        return Ok(
            reader.refuse(event, Refusal::LastAdministrator(LastAdministratorRisk::ExpiringCaller))
        );
    }
    let role_row = RowId::role(role);
    reader.find::<FixedRoleState>(role_row)?;
    let generation = reader.find::<RoleTokensGeneration>(role_row)?;
    let own_token = match own_token {
        Some(row) => {
            let token = reader.must_find::<TokenRecord>(row)?;
            let attachments = reader.must_find(RowId::principal(caller.principal_id()))?;
            Some((row, token, attachments))
        }
        None => None,
    };
    let mut writer = reader.finish_reading(proof);
    let tokens_revoked_through = Revision(writer.decided_at().0);
    writer.put(role_row, FixedRoleState { role, tokens_revoked_through });
    writer.put(
        role_row,
        generation
            .map_or(RoleTokensGeneration::default(), |generation| *generation)
            .next_generation(),
    );
    if let Some((row, token, attachments)) = own_token {
        reissue_own_token(&mut writer, row, &token, &attachments);
    }
    Ok(writer.allow(event, ()))
}

/// Rewrites the caller's own token at the current revision, so that revoking its role's tokens
/// spares it.
fn reissue_own_token(
    writer: &mut DecisionWriter,
    row: RowId,
    token: &TokenRecord,
    attachments: &PrincipalAttachments,
) {
    let issued_revision = writer.revision();
    writer.put(row, TokenRecord { issued_revision, ..token.clone() });
    writer.put(RowId::principal(token.principal), attachments.with_next_generation());
}
