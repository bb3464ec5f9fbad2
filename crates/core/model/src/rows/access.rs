//! Rows of principals, roles and bearer tokens.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_base::{AccountId, CertificateId, PrincipalId, Revision, TokenId, UnixMillis};
use strongroom_crypto::AccessKeyId;
use strongroom_store_proto::{self as format, store};

use super::{
    decode_row_id, invalid_field,
    names::{decode_tags, stored_tags},
    policies::decode_sorted_names,
};
use crate::{
    Role,
    rows::{cluster::RecordError, tables::RowId},
};

/// A user or an IAM role. Has no `Debug`, so that names stay out of traces.
#[derive(Clone, PartialEq, Eq)]
pub struct Principal {
    pub id: PrincipalId,
    /// The account that the user or role belongs to, as in its ARN.
    pub account: AccountId,
    /// Unique within the account.
    pub name: String,
    /// The IAM path that precedes the name in the ARN, such as `team/`. Usually empty.
    pub path: String,
    /// Creation time.
    pub created: UnixMillis,
    /// Tag values by tag key. Policies can refer to them.
    pub tags: BTreeMap<String, String>,
    pub kind: PrincipalKind,
    /// The ids of the user's AWS-style access keys.
    pub access_keys: BTreeSet<AccessKeyId>,
    /// Whether a client certificate with this principal's name is enough to authenticate a request.
    pub certificate_login: bool,
    /// The only certificates that can log in after a lock-out. With `None`, any certificate with
    /// the principal's name can.
    pub allowed_certificates: Option<BTreeSet<CertificateId>>,
    /// How many times the sessions that this principal started were revoked.
    pub session_revocations: u64,
    /// Whether the user is locked out.
    pub locked: bool,
    /// How many times the user was locked out. Tokens and access keys store this count, and become
    /// invalid when it grows.
    pub lock_out_count: u64,
    /// Whether the principal was deleted. Its row is kept.
    pub deleted: bool,
    /// The deleted principal that had the same name before.
    pub predecessor: Option<PrincipalId>,
    /// Policies and grants from an older name generation refer to a predecessor with this name, not
    /// to this principal.
    pub name_generation: u64,
    /// Whether a recovery from a compromise has ended credentials of this user.
    pub lost_credentials: bool,
}

/// Whether a principal is a user or an IAM role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PrincipalKind {
    /// A user, with tokens and access keys.
    #[default]
    User,
    /// A role that callers assume.
    Role,
}

impl PrincipalKind {
    const ALL: [Self; 2] = [Self::User, Self::Role];

    /// Returns the resource type as it appears in ARNs.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Role => "role",
        }
    }
}

impl Principal {
    /// Whether a credential is valid that was created when the principal's lock-out count was
    /// `lock_out_count`.
    pub(crate) fn accepts_credential(&self, lock_out_count: u64) -> bool {
        !self.locked && self.lock_out_count == lock_out_count
    }
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::PrincipalRow {
            principal_id: self.id.as_bytes().to_vec(),
            account: self.account.as_str().to_owned(),
            name: self.name.clone(),
            path: self.path.clone(),
            created_ms: self.created.0,
            tags: stored_tags(&self.tags),
            kind: self.kind as u32,
            access_key_ids: self.access_keys.iter().map(ToString::to_string).collect(),
            certificate_login: self.certificate_login,
            limits_certificates: self.allowed_certificates.is_some(),
            certificate_ids: self.allowed_certificates.iter().flatten().map(|id| id.0).collect(),
            session_revocations: self.session_revocations,
            deleted: self.deleted,
            locked: self.locked,
            lock_outs: self.lock_out_count,
            predecessor_id: self.predecessor.map(|id| id.as_bytes().to_vec()).unwrap_or_default(),
            name_generation: self.name_generation,
            lost_credentials: self.lost_credentials,
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "PrincipalRow";
        let row: store::PrincipalRow = format::decode(ROW, bytes)?;
        let keys = row.access_key_ids.iter().map(|id| AccessKeyId::parse(id));
        let keys: Result<BTreeSet<_>, _> = keys.collect();
        let kind = PrincipalKind::ALL.into_iter().find(|kind| *kind as u32 == row.kind);
        Ok(Self {
            id: format::principal_id("principal_id", &row.principal_id)?,
            account: row.account.parse().map_err(|_| invalid_field(ROW, "account"))?,
            name: row.name,
            path: row.path,
            created: UnixMillis(row.created_ms),
            tags: decode_tags(ROW, row.tags)?,
            kind: kind.ok_or(invalid_field(ROW, "kind"))?,
            access_keys: keys.map_err(|_| invalid_field(ROW, "access_key_ids"))?,
            certificate_login: row.certificate_login,
            allowed_certificates: row
                .limits_certificates
                .then(|| row.certificate_ids.into_iter().map(CertificateId).collect()),
            session_revocations: row.session_revocations,
            deleted: row.deleted,
            locked: row.locked,
            lock_out_count: row.lock_outs,
            predecessor: match row.predecessor_id.as_slice() {
                [] => None,
                id => Some(format::principal_id("predecessor_id", id)?),
            },
            name_generation: row.name_generation,
            lost_credentials: row.lost_credentials,
        })
    }
}

/// An index row that maps the HMAC of a name to the principal with that name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct PrincipalByName(pub PrincipalId);

impl PrincipalByName {
    /// Encodes the index row that maps a user's or role's name to its id.
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::PrincipalNameRow { principal_id: self.0.as_bytes().to_vec() })
    }

    /// Decodes the index row that maps a user's or role's name to its id.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let row: store::PrincipalNameRow = format::decode("PrincipalNameRow", bytes)?;
        Ok(Self(format::principal_id("principal_id", &row.principal_id)?))
    }
}

/// The row of a bearer token, looked up by the token's HMAC. The token itself is never stored.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenRecord {
    /// The public id by which people refer to the token.
    pub id: TokenId,
    /// The principal that owns the token.
    pub principal: PrincipalId,
    /// The fixed role that the token was issued for.
    pub role: Role,
    /// Creation time.
    pub created: UnixMillis,
    /// The last millisecond of cluster time at which the token is valid, or `None` if it never
    /// expires.
    pub expires: Option<UnixMillis>,
    /// The principal that created the token, or `None` if `init` did.
    pub created_by: Option<PrincipalId>,
    /// The revision of this row when the token was issued.
    pub issued_revision: Revision,
    /// Whether nobody but the token's own principal has ever had the token.
    pub sole_holder: bool,
    /// The person who created the token for its principal, if nobody else can have a copy.
    pub handed_over_by: Option<PrincipalId>,
    /// [`Principal::lock_out_count`] when the token was issued.
    pub lock_out_count: u64,
}

impl TokenRecord {
    /// Whether the token expired so long before `now` that it is no longer worth listing.
    #[must_use]
    pub fn is_long_expired(&self, now: UnixMillis) -> bool {
        let kept = strongroom_base::limits::EXPIRED_TOKEN_KEPT_MS;
        self.expires.is_some_and(|expires| expires.plus_ms(kept) < now)
    }

    /// Whether the token has expired at cluster time `now`.
    #[must_use]
    pub fn is_expired(&self, now: UnixMillis) -> bool {
        self.expires.is_some_and(|end| now > end)
    }

    /// Whether the token still grants its fixed role. The role must have been attached to the
    /// principal since before the token was issued, and the role's tokens must not have been
    /// revoked since.
    #[must_use]
    pub fn grants_role(&self, attachments: &PrincipalAttachments, state: &FixedRoleState) -> bool {
        state.role == self.role
            && self.issued_revision > state.tokens_revoked_through
            && attachments
                .attached_since(self.role)
                .is_some_and(|since| self.issued_revision >= since)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::TokenRow {
            token_id: self.id.as_bytes().to_vec(),
            principal_id: self.principal.as_bytes().to_vec(),
            role: self.role.number(),
            created_ms: self.created.0,
            expires_ms: self.expires.unwrap_or_default().0,
            created_by: self.created_by.map(|id| id.as_bytes().to_vec()).unwrap_or_default(),
            issued: self.issued_revision.0,
            sole_holder: self.sole_holder,
            lock_outs: self.lock_out_count,
            handed_over_by: self
                .handed_over_by
                .map(|id| id.as_bytes().to_vec())
                .unwrap_or_default(),
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "TokenRow";
        let row: store::TokenRow = format::decode(ROW, bytes)?;
        let person = |field, id: &[u8]| match id {
            [] => Ok(None),
            id => format::principal_id(field, id).map(Some),
        };
        Ok(Self {
            id: format::token_id("token_id", &row.token_id)?,
            principal: format::principal_id("principal_id", &row.principal_id)?,
            role: Role::from_number(row.role).ok_or(invalid_field(ROW, "role"))?,
            created: UnixMillis(row.created_ms),
            expires: (row.expires_ms != 0).then_some(UnixMillis(row.expires_ms)),
            created_by: person("created_by", &row.created_by)?,
            issued_revision: match row.issued {
                0 => return Err(invalid_field(ROW, "issued")),
                issued => Revision(issued),
            },
            sole_holder: row.sole_holder,
            lock_out_count: row.lock_outs,
            handed_over_by: person("handed_over_by", &row.handed_over_by)?,
        })
    }
}

/// An index row that maps a token's public id to the id of the token's row.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct TokenById(pub RowId);

impl TokenById {
    /// Encodes the index row that maps a bearer token's public id to the token's row.
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::TokenIdRow { token_row_id: self.0.as_bytes().to_vec() })
    }

    /// Decodes the index row that maps a bearer token's public id to the token's row.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "TokenIdRow";
        let row: store::TokenIdRow = format::decode(ROW, bytes)?;
        decode_row_id(ROW, "token_row_id", &row.token_row_id).map(Self)
    }
}

/// The revocation state of a fixed role. Every decision that depends on the role reads this row.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct FixedRoleState {
    /// The fixed role whose tokens this row can revoke.
    pub role: Role,
    /// The role's tokens are revoked if they were issued at this revision or earlier.
    pub tokens_revoked_through: Revision,
}

impl FixedRoleState {
    /// Encodes the row that records up to which revision a fixed role's tokens are revoked.
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::RoleRow {
            role: self.role.number(),
            tokens_revoked_through: self.tokens_revoked_through.0,
        })
    }

    /// Decodes the row that records up to which revision a fixed role's tokens are revoked.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "RoleRow";
        let row: store::RoleRow = format::decode(ROW, bytes)?;
        Ok(Self {
            role: Role::from_number(row.role).ok_or(invalid_field(ROW, "role"))?,
            tokens_revoked_through: Revision(row.tokens_revoked_through),
        })
    }
}

/// The fixed roles, policies and groups that are attached to a principal. Has no `Debug`, so that
/// names stay out of traces.
///
/// Invariant: `roles` is sorted by role, and contains each role at most once.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PrincipalAttachments {
    /// Each fixed role, with the revision at which it was attached.
    pub(crate) roles: Vec<(Role, Revision)>,
    /// Fixed roles that were detached. None of them is in `roles`.
    pub(crate) detached: BTreeSet<Role>,
    /// Counts the changes to this row.
    pub(crate) generation: u64,
    /// The principal's managed and inline policies, groups and permissions boundary.
    pub rules: AttachedPolicies,
}

/// The policies that apply to a principal: attached, inline, through groups, and as its permissions
/// boundary.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct AttachedPolicies {
    /// Names of the managed policies that are attached directly.
    pub policies: BTreeSet<String>,
    /// Names of the principal's groups, whose policies also apply.
    pub groups: BTreeSet<String>,
    /// Name of the permissions boundary: the policy that limits what all others can allow.
    pub boundary: Option<String>,
    /// Names of the principal's inline policies.
    pub inline: BTreeSet<String>,
}

impl AttachedPolicies {
    /// Whether no policy applies.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.can_allow() && self.boundary.is_none()
    }

    /// Whether there is any policy or group that could allow something. A boundary alone allows
    /// nothing.
    pub(crate) fn can_allow(&self) -> bool {
        !(self.policies.is_empty() && self.inline.is_empty() && self.groups.is_empty())
    }
}

impl PrincipalAttachments {
    /// Returns the attachments of a new principal that has no fixed role.
    #[must_use]
    pub fn none() -> Self {
        Self::default().with_next_generation()
    }

    /// Returns the attachments to store when the principal is deleted: no roles and no policies.
    #[must_use]
    pub fn cleared(&self) -> Self {
        Self {
            roles: Vec::new(),
            rules: AttachedPolicies::default(),
            ..self.with_next_generation()
        }
    }

    /// Returns the attachments of a new principal with one fixed role.
    #[must_use]
    pub fn with_first_role(role: Role, since: Revision) -> Self {
        Self { roles: vec![(role, since)], generation: 1, ..Self::default() }
    }

    /// Returns the attached fixed roles in ascending order.
    pub fn roles(&self) -> impl Iterator<Item = Role> + '_ {
        self.roles.iter().map(|(role, _)| *role)
    }

    /// Returns the revision at which a fixed role was attached, or `None` if it is not attached.
    #[must_use]
    pub fn attached_since(&self, role: Role) -> Option<Revision> {
        self.roles.iter().find(|(attached, _)| *attached == role).map(|(_, since)| *since)
    }

    /// Returns a copy with `role` attached. If the role is already attached, it keeps its revision.
    #[must_use]
    pub fn with_role(&self, role: Role, since: Revision) -> Self {
        let mut changed = self.with_next_generation();
        changed.detached.remove(&role);
        if changed.attached_since(role).is_none() {
            changed.roles.push((role, since));
            changed.roles.sort_unstable();
        }
        changed
    }

    /// Returns a copy without `role`, or `None` if nothing changes. The role is recorded as
    /// detached.
    pub(crate) fn without_role(&self, role: Role) -> Option<Self> {
        let mut changed = self.clone();
        changed.roles.retain(|(attached, _)| *attached != role);
        changed.detached.insert(role);
        (changed != *self).then(|| changed.with_next_generation())
    }

    /// Whether a role is recorded as detached.
    pub(crate) fn is_detached(&self, role: Role) -> bool {
        self.detached.contains(&role)
    }

    /// Returns a copy with the next generation. Issuing a token writes this copy, so that a role
    /// that is attached later always has a later revision than the token.
    #[must_use]
    pub fn with_next_generation(&self) -> Self {
        Self { generation: self.generation.saturating_add(1), ..self.clone() }
    }

    /// Returns a copy with the policies and groups replaced by `rules`.
    #[must_use]
    pub fn with_policies(&self, rules: AttachedPolicies) -> Self {
        Self { rules, ..self.with_next_generation() }
    }

    /// Encodes the row of a principal's fixed roles, policies and groups.
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::RolesRow {
            roles: self.roles.iter().map(|(role, _)| role.number()).collect(),
            generation: self.generation,
            since: self.roles.iter().map(|(_, since)| since.0).collect(),
            policies: self.rules.policies.iter().cloned().collect(),
            inline_policies: self.rules.inline.iter().cloned().collect(),
            groups: self.rules.groups.iter().cloned().collect(),
            boundary: self.rules.boundary.clone().unwrap_or_default(),
            detached: self.detached.iter().map(|role| role.number()).collect(),
        })
    }

    /// Decodes the row of a principal's fixed roles, policies and groups, which must be sorted.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "RolesRow";
        let row: store::RolesRow = format::decode(ROW, bytes)?;
        if row.roles.len() != row.since.len() {
            return Err(invalid_field(ROW, "since"));
        }
        let roles = (row.roles.iter().zip(row.since))
            .map(|(role, since)| Some((Role::from_number(*role)?, Revision(since))))
            .collect::<Option<Vec<_>>>()
            .ok_or(invalid_field(ROW, "roles"))?;
        if !roles.is_sorted_by(|(one, _), (next, _)| one < next) {
            return Err(invalid_field(ROW, "roles"));
        }
        let rules = AttachedPolicies {
            policies: decode_sorted_names(ROW, "policies", row.policies)?,
            inline: decode_sorted_names(ROW, "inline_policies", row.inline_policies)?,
            groups: decode_sorted_names(ROW, "groups", row.groups)?,
            boundary: Some(row.boundary).filter(|name| !name.is_empty()),
        };
        let detached: Option<_> = row.detached.into_iter().map(Role::from_number).collect();
        let detached = detached.ok_or(invalid_field(ROW, "detached"))?;
        Ok(Self { roles, detached, generation: row.generation, rules })
    }
}

/// A counter that stands for all tokens of a fixed role. Issuing a token and revoking all of them
/// both write it, so that the two are serialised.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct RoleTokensGeneration {
    /// Counts the changes to the set of tokens.
    pub generation: u64,
}

impl RoleTokensGeneration {
    /// Returns the counter increased by one, to record that a fixed role's set of tokens changed.
    #[must_use]
    pub fn next_generation(self) -> Self {
        Self { generation: self.generation.saturating_add(1) }
    }

    /// Encodes the row that counts the changes to a fixed role's set of tokens.
    pub(super) fn encode(self) -> Vec<u8> {
        format::encode(&store::RoleTokensRow { generation: self.generation })
    }

    /// Decodes the row that counts the changes to a fixed role's set of tokens.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let row: store::RoleTokensRow = format::decode("RoleTokensRow", bytes)?;
        Ok(Self { generation: row.generation })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token() -> TokenRecord {
        TokenRecord {
            lock_out_count: 0,
            id: TokenId::from_bytes([1; 16]),
            principal: PrincipalId::from_bytes([2; 16]),
            role: Role::User,
            created: UnixMillis(3),
            expires: Some(UnixMillis(10)),
            created_by: None,
            issued_revision: Revision(5),
            sole_holder: false,
            handed_over_by: Some(PrincipalId::from_bytes([4; 16])),
        }
    }

    fn state(through: u64) -> FixedRoleState {
        FixedRoleState { role: Role::User, tokens_revoked_through: Revision(through) }
    }

    #[test]
    fn a_token_row_without_role_or_issue_is_refused() {
        for change in [
            |row: &mut store::TokenRow| row.role = 0,
            |row: &mut store::TokenRow| row.role = 9,
            |row: &mut store::TokenRow| row.issued = 0,
            |row: &mut store::TokenRow| row.created_by = vec![1; 15],
            |row: &mut store::TokenRow| row.handed_over_by = vec![1; 17],
        ] {
            let mut row: store::TokenRow = format::decode("TokenRow", &token().encode()).unwrap();
            change(&mut row);
            assert!(TokenRecord::decode(&format::encode(&row)).is_err());
        }
        assert!(TokenRecord::decode(&token().encode()).is_ok_and(|read| read == token()));
    }

    #[test]
    fn attachments_out_of_order_or_without_their_revisions_are_refused() {
        let row = |roles: &[u32], since: &[u64]| {
            let (roles, since) = (roles.to_vec(), since.to_vec());
            let row = store::RolesRow { roles, generation: 1, since, ..Default::default() };
            PrincipalAttachments::decode(&format::encode(&row))
        };
        assert!(row(&[2, 1], &[1, 1]).is_err());
        assert!(row(&[1, 1], &[1, 1]).is_err());
        assert!(row(&[1], &[]).is_err());
        assert!(row(&[7], &[1]).is_err());
        assert!(row(&[1, 3], &[4, 5]).is_ok_and(|read| {
            read.attached_since(Role::Auditor) == Some(Revision(5))
                && read.attached_since(Role::User).is_none()
        }));
    }

    #[test]
    fn a_token_grants_its_role_from_its_attachment_on_until_it_is_revoked() {
        let attached = |since| PrincipalAttachments::with_first_role(Role::User, Revision(since));
        assert!(token().grants_role(&attached(5), &state(4)));
        assert!(!token().grants_role(&attached(6), &state(4)));
        assert!(!token().grants_role(&attached(5), &state(5)));
        assert!(!token().grants_role(
            &PrincipalAttachments::with_first_role(Role::Auditor, Revision(1)),
            &state(0)
        ));
        let other = FixedRoleState { role: Role::Auditor, ..state(0) };
        assert!(!token().grants_role(&attached(1), &other));
    }

    #[test]
    fn the_last_millisecond_of_a_token_still_counts() {
        assert!(!token().is_expired(UnixMillis(10)));
        assert!(token().is_expired(UnixMillis(11)));
        assert!(!TokenRecord { expires: None, ..token() }.is_expired(UnixMillis::MAX));
    }
}
