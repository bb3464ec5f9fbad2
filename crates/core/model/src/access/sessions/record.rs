//! The encrypted session record, which the holder of a session sends with each request.

use std::sync::Arc;

use strongroom_base::{PrincipalId, UnixMillis};
use strongroom_crypto::{AccessKeyId, AccessKeySecret, Entropy, Nonces, SecretBytes};
use strongroom_policy::{PolicyDocument, PolicyKind};
use strongroom_store_proto::{self as format, store};

use super::{Session, SessionLabels, user_session};
use crate::{
    Role,
    access::{
        AccessKeyProof, AuthenticationFailure, LoginMethod, VerifiedCredentials,
        identity_providers, policies::PolicyName,
    },
    decision_context::DecisionContext,
    rows::{
        IdentityProvider, Principal, RoleTrust,
        cluster::RecordError,
        read::{ReadError, ReadSet},
        tables::RowId,
    },
};

/// Encodes and encrypts a session record.
pub(super) fn encrypt_session_record(
    ctx: &DecisionContext<'_>,
    record: store::SessionRecord,
    mut entropy: &mut dyn Entropy,
) -> Vec<u8> {
    let encoded = SecretBytes::take_from(format::encode(&record));
    // Wipe the record's own copy of the secret.
    drop(SecretBytes::take_from(record.secret));
    let nonces = Nonces::generate(&mut entropy);
    ctx.index.encrypt_session(nonces, encoded.expose())
}

/// The contents of a session record that was decrypted and decoded successfully.
pub(super) struct DecryptedSessionRecord {
    /// The secret of the session's temporary access key, which the caller must prove that it holds.
    secret: AccessKeySecret,
    /// The assumed role, or the user in the case of a user session.
    pub(super) principal_id: PrincipalId,
    /// The last millisecond of cluster time at which the session is valid.
    pub(super) expires: UnixMillis,
    /// How often the role's sessions had been revoked when this one started. The session is valid
    /// only while that count is unchanged.
    role_revocations: u64,
    /// Whether the credentials that started the session were known to their holder alone, as
    /// approving a pending change requires.
    pub(super) sole_holder: bool,
    /// The session's name, policies, labels and origin, which become part of the authenticated
    /// caller.
    pub(super) session: Session,
    /// The access key that started the session. Set only for a user session.
    access_key_of_user: Option<AccessKeyId>,
    /// The creation time of each named session policy, which distinguishes it from a later policy
    /// with the same name. Empty in older records.
    policies_created_ms: Vec<u64>,
}

impl DecryptedSessionRecord {
    /// Decrypts and decodes the session record that a caller sent. Returns `None` if either step
    /// fails.
    fn decrypt(ctx: &DecisionContext<'_>, encrypted_record: &[u8]) -> Option<Self> {
        let plaintext = ctx.index.decrypt_session(encrypted_record)?;
        let mut record = Self::decode(plaintext.record.expose()).ok()?;
        // A thief of a replaced session key can write any expiry into a record.
        if let Some(end) = plaintext.key_expires {
            record.expires = record.expires.min(end);
        }
        Some(record)
    }

    /// Returns the id of the user or identity provider's subject who started the session, if it was
    /// recorded.
    fn person(&self) -> Option<PrincipalId> {
        self.access_key_of_user.map(|_| self.principal_id).or(self.session.person)
    }
    fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const RECORD_NAME: &str = "SessionRecord";
        let field = |field| RecordError::Field { record: RECORD_NAME, field };
        let record: store::SessionRecord = format::decode(RECORD_NAME, bytes)?;
        let origin = super::ProviderOrigin::from_record(&record);
        let secret = SecretBytes::take_from(record.secret);
        // No policy allowed the labels of such a session, so they must not give it any rights.
        if record.labels_only_narrow {
            return Err(field("labels_only_narrow"));
        }
        let policy = match record.policy.as_str() {
            "" => None,
            text => Some(
                PolicyDocument::parse(PolicyKind::Session, text.as_bytes())
                    .map_err(|_| field("policy"))?,
            ),
        };
        let person = match record.person.as_slice() {
            [] => None,
            person => Some(format::principal_id("person", person)?),
        };
        Ok(Self {
            secret: AccessKeySecret::from_slice(secret.expose()).map_err(|_| field("secret"))?,
            principal_id: format::principal_id("role_id", &record.role_id)?,
            expires: UnixMillis(record.expires_ms),
            role_revocations: record.revocations,
            policies_created_ms: record.policies_created_ms,
            sole_holder: record.sole_holder,
            access_key_of_user: match record.user_access_key_id.as_str() {
                "" => None,
                id => Some(AccessKeyId::parse(id).map_err(|_| field("user_access_key_id"))?),
            },
            session: Session {
                name: record.name,
                access_key: AccessKeyId::parse(&record.access_key_id)
                    .map_err(|_| field("access_key_id"))?,
                issued: UnixMillis(record.issued_ms),
                policy,
                person,
                origin,
                user_revocations: record.user_revocations,
                policy_names: record.policy_names,
                labels: SessionLabels {
                    tags: record.tags.into_iter().map(|tag| (tag.key, tag.value)).collect(),
                    transitive_keys: record.transitive_tag_keys.into_iter().collect(),
                    source_identity: Some(record.source_identity).filter(|it| !it.is_empty()),
                },
                provider: Some(record.provider).filter(|name| !name.is_empty()),
                token_role: match record.token_role {
                    0 => None,
                    number => Some(Role::from_number(number).ok_or(field("token_role"))?),
                },
            },
        })
    }
}

/// Returns the id of the person behind a session, even an expired one, and their `PROVIDER#SUBJECT`
/// if they have one.
pub(crate) fn person_of_session(
    ctx: &DecisionContext<'_>,
    encrypted_record: &[u8],
) -> Option<(PrincipalId, Option<String>)> {
    let record = DecryptedSessionRecord::decrypt(ctx, encrypted_record)?;
    Some((record.person()?, record.session.origin.and_then(|origin| origin.person_name())))
}

/// Authenticates the access key of a session against its encrypted record, and checks that the
/// session has neither expired nor been revoked.
pub(crate) fn authenticate_session(
    reads: &mut ReadSet,
    ctx: &DecisionContext<'_>,
    key: &dyn AccessKeyProof,
    encrypted_record: &[u8],
) -> Result<Result<VerifiedCredentials, AuthenticationFailure>, ReadError> {
    // A record that this version can't decrypt or decode counts as unknown, so the caller starts a
    // new session.
    let Some(record) = DecryptedSessionRecord::decrypt(ctx, encrypted_record) else {
        return Ok(Err(AuthenticationFailure::Unknown));
    };
    if record.session.access_key != key.id() {
        return Ok(Err(AuthenticationFailure::Unknown));
    }
    if !key.matches_secret(&record.secret) {
        return Ok(Err(AuthenticationFailure::WrongSecret));
    }
    if ctx.latest_time() > record.expires {
        return Ok(Err(AuthenticationFailure::Expired));
    }
    if record.session.policy.is_some()
        && ctx.cluster.migration.has_ended_session_policy(record.session.issued)
    {
        return Ok(Err(AuthenticationFailure::Expired));
    }
    if is_origin_revoked(reads, ctx, &record)? {
        return Ok(Err(AuthenticationFailure::RevokedByRole));
    }
    if let Some(starting_key) = record.access_key_of_user {
        return user_session::authenticate_user_session(reads, ctx, &record, starting_key);
    }
    match reads.find::<RoleTrust>(ctx.rows, RowId::principal(record.principal_id))? {
        None => return Ok(Err(AuthenticationFailure::Unknown)),
        Some(trust) if trust.revocations != record.role_revocations => {
            return Ok(Err(AuthenticationFailure::RevokedByRole));
        }
        Some(_) => {}
    }
    for (position, name) in record.session.policy_names.iter().enumerate() {
        let is_same = |created: UnixMillis| {
            record.policies_created_ms.get(position).is_none_or(|recorded| *recorded == created.0)
        };
        // If a session policy was deleted or recreated, reject the session. Otherwise a `Deny` in
        // that policy would silently stop applying.
        if !PolicyName::creation_time(reads, ctx, name)?.is_some_and(is_same) {
            return Ok(Err(AuthenticationFailure::Unknown));
        }
    }
    let (issued, sole_holder) = (Some(record.session.issued), record.sole_holder);
    let login = LoginMethod::Session(Arc::new(record.session));
    let recorded = VerifiedCredentials::without_fixed_role(reads, ctx, login, record.principal_id)?;
    Ok(recorded.map(|recorded| VerifiedCredentials {
        expires: Some(record.expires),
        issued,
        sole_holder,
        ..recorded
    }))
}

/// Returns whether the identity provider or user that started a session was deleted, or the
/// person's sessions were revoked.
fn is_origin_revoked(
    reads: &mut ReadSet,
    ctx: &DecisionContext<'_>,
    record: &DecryptedSessionRecord,
) -> Result<bool, ReadError> {
    let session = &record.session;
    if let Some(origin) = &session.origin {
        let row = identity_providers::identity_provider_row_id(ctx, &origin.provider);
        let present = reads.find::<IdentityProvider>(ctx.rows, row)?;
        if present
            .is_none_or(|present| ![0, present.created.0].contains(&origin.provider_created_ms))
        {
            return Ok(true);
        }
    }
    let Some(person) = record.person() else { return Ok(false) };
    if session.origin.is_none()
        && let Some(user) = reads.find::<Principal>(ctx.rows, RowId::principal(person))?
    {
        return Ok(user.deleted || user.session_revocations != session.user_revocations);
    }
    // The holder of a provider's token has no user row, and has a lock row only after a lock-out.
    let lock = crate::access::locks::find_lock(reads, ctx, person)?;
    Ok(lock.is_some_and(|lock| lock.lock_out_count != session.user_revocations))
}
