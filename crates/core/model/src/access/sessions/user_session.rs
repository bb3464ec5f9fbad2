//! User sessions (`GetSessionToken`), which are valid only as long as the access key that started
//! them.

use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_crypto::{AccessKey, AccessKeyId, Entropy};
use strongroom_operations::DenialKind;
use strongroom_store_proto::store;

use super::{
    NewSession,
    record::{DecryptedSessionRecord, encrypt_session_record},
};
use crate::{
    access::{
        AuthenticatedCaller, AuthenticationFailure, LoginMethod, VerifiedCredentials,
        access_key_row,
        rights::{AccessTarget, require_no_denial},
        tokens::expiry_after,
    },
    decision::{DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::EventDraft,
    rows::{
        UserAccessKey,
        read::{ReadError, ReadSet},
    },
};

/// A validated request for a session of the calling user.
#[derive(Clone, Copy, Debug)]
pub struct GetSessionToken {
    /// How long the user's temporary credentials are to be valid.
    duration_seconds: u32,
}

impl GetSessionToken {
    /// Validates the session's duration: 900 to 129,600 seconds, or 0 for the default of 43,200.
    pub fn new(duration_seconds: u32) -> Result<Self, Refusal> {
        let (min, max) = (limits::SESSION_SECONDS_MIN, limits::USER_SESSION_SECONDS_MAX);
        match duration_seconds {
            0 => Ok(Self { duration_seconds: limits::USER_SESSION_SECONDS_DEFAULT }),
            duration_seconds if (min..=max).contains(&duration_seconds) => {
                Ok(Self { duration_seconds })
            }
            _ => {
                let problem = FieldProblem::OutOfRange { min: min.into(), max: max.into() };
                Err(Refusal::invalid("duration_seconds", problem))
            }
        }
    }
}

/// Starts a session with the same rights as the caller's access key. As in AWS STS, no policy has
/// to allow this, but a policy can deny it.
pub fn get_session_token(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: GetSessionToken,
    mut entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<NewSession>, ReadError> {
    const OPERATION: Operation = Operation::GetSessionToken;
    let event = EventDraft::by_caller(caller, OPERATION);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let (LoginMethod::AccessKey(access_key), None) = (&caller.login, caller.expires) else {
        let message = "only the access key of a user can begin such a session: neither a session nor a token can";
        let cause = format!("denied: {message}");
        let refusal = Refusal::not_authorised(OPERATION, DenialKind::NoAllow, message, &cause);
        return Ok(reader.refuse(event, refusal));
    };
    let checked = require_no_denial(&mut reader, caller, OPERATION.into(), AccessTarget::Account)?;
    let proof = or_refuse!(reader, event, checked);
    let mut key = AccessKey::generate_for_session(&mut entropy);
    let issued = ctx.cluster_time;
    let expires = or_refuse!(reader, event, expiry_after(ctx, request.duration_seconds.into()));
    let record = store::SessionRecord {
        access_key_id: key.id.to_string(),
        secret: key.secret.expose().as_bytes().to_vec(),
        role_id: caller.principal_id().as_bytes().to_vec(),
        issued_ms: issued.0,
        expires_ms: expires.0,
        sole_holder: caller.sole_holder,
        user_access_key_id: access_key.to_string(),
        user_revocations: caller.principal.session_revocations,
        ..store::SessionRecord::default()
    };
    key.session = Some(encrypt_session_record(ctx, record, &mut entropy));
    let (arn, user_id, source_identity) = (caller.arn(ctx.cluster), None, None);
    let session = NewSession { key, expires, arn, user_id, source_identity };
    Ok(reader.allow(proof, session.add_to_event(event), session))
}

/// Authenticates a user session as the owner of the access key that started it. Rejects the session
/// if that key was deleted or deactivated.
pub(super) fn authenticate_user_session(
    reads: &mut ReadSet,
    ctx: &DecisionContext<'_>,
    record: &DecryptedSessionRecord,
    starting_key: AccessKeyId,
) -> Result<Result<VerifiedCredentials, AuthenticationFailure>, ReadError> {
    match reads.find::<UserAccessKey>(ctx.rows, access_key_row(ctx, starting_key))? {
        Some(key) if key.principal != record.principal_id => {
            return Ok(Err(AuthenticationFailure::Unknown));
        }
        Some(key) if !key.active => return Ok(Err(AuthenticationFailure::Disabled)),
        Some(_) => {}
        None => return Ok(Err(AuthenticationFailure::Unknown)),
    }
    let verified = VerifiedCredentials::without_fixed_role(
        reads,
        ctx,
        LoginMethod::AccessKey(starting_key),
        record.principal_id,
    )?;
    let (expires, sole_holder) = (Some(record.expires), record.sole_holder);
    Ok(verified.map(|verified| VerifiedCredentials {
        expires,
        issued: Some(record.session.issued),
        sole_holder,
        ..verified
    }))
}
