//! Rows of access keys, identity providers and the trust policies of roles.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_base::{PrincipalId, UnixMillis, limits};
use strongroom_crypto::{AccessKeyId, AccessKeySecret, SecretBytes};
use strongroom_policy::{PolicyDocument, PolicyKind};
use strongroom_store_proto::{self as format, store};

use super::{
    invalid_field,
    policies::{decode_sorted_names, parse_stored_document},
};
use crate::rows::{
    cluster::RecordError,
    names::{decode_tags, stored_tags},
};

/// A user's long-term access key. Has no `Debug`, because it contains the secret.
pub struct UserAccessKey {
    pub id: AccessKeyId,
    /// The user that owns the access key.
    pub principal: PrincipalId,
    pub secret: AccessKeySecret,
    /// Whether the access key can be used.
    pub active: bool,
    /// Creation time.
    pub created: UnixMillis,
    /// Whether nobody but its own user has ever had the access key.
    pub sole_holder: bool,
    /// [`super::Principal::lock_out_count`] when the key was created.
    pub lock_out_count: u64,
}

impl UserAccessKey {
    /// Whether the access key is active, and no lock-out of its owner `user` has revoked it.
    pub(crate) fn is_accepted_for(&self, user: &super::Principal) -> bool {
        self.active && user.accepts_credential(self.lock_out_count)
    }

    pub(super) fn encode(&self) -> SecretBytes {
        let row = store::AccessKeyRow {
            access_key_id: self.id.to_string(),
            principal_id: self.principal.as_bytes().to_vec(),
            secret: self.secret.expose().as_bytes().to_vec(),
            active: self.active,
            created_ms: self.created.0,
            sole_holder: self.sole_holder,
            lock_outs: self.lock_out_count,
        };
        let encoded = SecretBytes::take_from(format::encode(&row));
        // Wipe the copy of the secret that was made for encoding.
        drop(SecretBytes::take_from(row.secret));
        encoded
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "AccessKeyRow";
        let row: store::AccessKeyRow = format::decode(ROW, bytes)?;
        let secret = SecretBytes::take_from(row.secret);
        Ok(Self {
            id: AccessKeyId::parse(&row.access_key_id)
                .map_err(|_| invalid_field(ROW, "access_key_id"))?,
            principal: format::principal_id("principal_id", &row.principal_id)?,
            secret: AccessKeySecret::from_slice(secret.expose())
                .map_err(|_| invalid_field(ROW, "secret"))?,
            active: row.active,
            created: UnixMillis(row.created_ms),
            sole_holder: row.sole_holder,
            lock_out_count: row.lock_outs,
        })
    }
}

/// When an access key was last used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccessKeyLastUse {
    /// The time by a node's clock, accurate to about an hour.
    pub last_used: UnixMillis,
}

impl AccessKeyLastUse {
    /// Encodes the row that records when an access key was last used.
    pub(super) fn encode(self) -> Vec<u8> {
        format::encode(&store::AccessKeyUseRow { last_used_ms: self.last_used.0 })
    }

    /// Decodes the row that records when an access key was last used.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let row: store::AccessKeyUseRow = format::decode("AccessKeyUseRow", bytes)?;
        Ok(Self { last_used: UnixMillis(row.last_used_ms) })
    }
}

/// An OpenID Connect identity provider. Has no `Debug`, so that names stay out of traces.
#[derive(Clone, PartialEq, Eq)]
pub struct IdentityProvider {
    /// The provider's URL, as in the `iss` claim.
    pub issuer: String,
    /// The audiences that are accepted in the provider's tokens.
    pub audiences: BTreeSet<String>,
    /// The provider's public keys, as a JSON Web Key Set. If empty, they are fetched from the
    /// provider.
    pub keys: String,
    /// Additional CA certificates to trust for the provider's URL, in PEM.
    pub ca: String,
    /// Creation time.
    pub created: UnixMillis,
    /// Tag values by tag key.
    pub tags: BTreeMap<String, String>,
    /// The certificate thumbprints that AWS IAM clients have set. No certificate is trusted because
    /// of them.
    pub thumbprints: Vec<String>,
    /// The setting *extended names* of releases up to 0.12.0. Only they and the migration read it.
    pub(crate) stored_extended_names: bool,
    /// The claims without which a token is refused.
    pub required_claims: BTreeSet<String>,
    /// Whether the provider is off, because an attacker may have created or changed it. Replacing its
    /// settings turns it on again.
    pub unconfirmed: bool,
}

impl IdentityProvider {
    /// Whether the provider's name with a trailing slash also refers to this provider.
    pub(crate) fn is_named_with_slash(&self) -> bool {
        self.issuer.ends_with('/')
    }
    /// Returns the size of the encoded row in bytes, before encryption.
    pub(crate) fn encoded_len(&self) -> usize {
        self.encode().len()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::IdentityProviderRow {
            issuer: self.issuer.clone(),
            audiences: self.audiences.iter().cloned().collect(),
            keys: self.keys.clone(),
            ca: self.ca.clone(),
            tags: stored_tags(&self.tags),
            thumbprints: self.thumbprints.clone(),
            extended_names: self.stored_extended_names,
            unconfirmed: self.unconfirmed,
            required_claims: self.required_claims.iter().cloned().collect(),
            created_ms: self.created.0,
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "IdentityProviderRow";
        let row: store::IdentityProviderRow = format::decode(ROW, bytes)?;
        Ok(Self {
            issuer: row.issuer,
            audiences: decode_sorted_names(ROW, "audiences", row.audiences)?,
            keys: row.keys,
            ca: row.ca,
            tags: decode_tags(ROW, row.tags)?,
            thumbprints: row.thumbprints,
            stored_extended_names: row.extended_names,
            unconfirmed: row.unconfirmed,
            required_claims: decode_sorted_names(ROW, "required_claims", row.required_claims)?,
            created: UnixMillis(row.created_ms),
        })
    }
}

/// A role's trust policy and session settings: who can assume the role, and for how long. Has no
/// `Debug`, so that names stay out of traces.
#[derive(Clone)]
pub struct RoleTrust {
    /// The trust policy's JSON, as shown to users.
    pub text: String,
    /// The parsed trust policy.
    pub document: PolicyDocument,
    /// The maximum duration of a session.
    pub session_seconds_max: u32,
    /// The description of the role.
    pub description: String,
    /// How many times all sessions of the role were revoked.
    pub revocations: u64,
    /// The name generation at the time when the trust policy was written.
    pub name_generation: u64,
}

impl RoleTrust {
    /// Encodes the row with a role's trust policy and session settings.
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::RoleTrustRow {
            document: self.text.clone(),
            session_seconds_max: self.session_seconds_max,
            description: self.description.clone(),
            revocations: self.revocations,
            name_generation: self.name_generation,
        })
    }

    /// Decodes the row with a role's trust policy and session settings, and parses the policy.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "RoleTrustRow";
        let row: store::RoleTrustRow = format::decode(ROW, bytes)?;
        if row.session_seconds_max > limits::SESSION_SECONDS_MAX {
            return Err(invalid_field(ROW, "session_seconds_max"));
        }
        Ok(Self {
            document: parse_stored_document(ROW, PolicyKind::Trust, &row.document)?,
            text: row.document,
            session_seconds_max: row.session_seconds_max,
            description: row.description,
            revocations: row.revocations,
            name_generation: row.name_generation,
        })
    }
}
