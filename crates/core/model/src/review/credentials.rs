//! Finds the credentials with which a user can authenticate now.
//!
//! Sessions are not stored, so they are not among them.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_base::PrincipalId;
use strongroom_store_proto::store::PlainName;

use super::ListRows;
use crate::{
    Role,
    access::{access_key_row, authenticate_token, certificates::RevokedCertificates},
    decision_context::DecisionContext,
    rows::{
        Principal, TokenRecord, UserAccessKey,
        read::{ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

/// A kind of credential that a user has, and that would be accepted.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WorkingCredential {
    /// The kind as people read it, such as "an access key".
    pub(super) description: String,
    /// The fixed role of a token, or `Role::Policy`.
    pub(super) role: Role,
    /// Whether nobody else can have a copy, as approving a change requires.
    pub(super) sole_holder: bool,
}

/// The unexpired tokens of each user. No stored row leads from a user to its tokens.
pub(crate) struct TokenIndex(BTreeMap<PrincipalId, Vec<RowId>>);

impl TokenIndex {
    /// Reads all tokens.
    pub(crate) fn read(
        ctx: &DecisionContext<'_>,
        list_rows: ListRows<'_>,
    ) -> Result<Self, ReadError> {
        Self::of_rows(ctx, list_rows(RowTable::Tokens)?)
    }

    /// Reads the tokens in these rows.
    pub(super) fn of_rows(ctx: &DecisionContext<'_>, rows: Vec<RowId>) -> Result<Self, ReadError> {
        let mut by_user = BTreeMap::<_, Vec<_>>::new();
        for row in rows {
            let token = ReadSet::default().find::<TokenRecord>(ctx.rows, row)?;
            if let Some(token) = token.filter(|token| !token.is_expired(ctx.latest_time())) {
                by_user.entry(token.principal).or_default().push(row);
            }
        }
        Ok(Self(by_user))
    }

    /// Returns the kinds of credential of `user` that would be accepted.
    pub(crate) fn working_credentials(
        &self,
        ctx: &DecisionContext<'_>,
        user: &Principal,
    ) -> Result<BTreeSet<WorkingCredential>, ReadError> {
        let mut found = BTreeSet::new();
        let mut add = |description, role, sole_holder| {
            found.insert(WorkingCredential { description, role, sole_holder });
        };
        for row in self.0.get(&user.id).into_iter().flatten() {
            if let Ok(token) = authenticate_token(&mut ReadSet::default(), ctx, *row)? {
                add(format!("a token of the role {}", token.role), token.role, token.sole_holder);
            }
        }
        for id in &user.access_keys {
            let key =
                ReadSet::default().find::<UserAccessKey>(ctx.rows, access_key_row(ctx, *id))?;
            if let Some(key) = key.filter(|key| key.is_accepted_for(user)) {
                add("an access key".to_owned(), Role::Policy, key.sole_holder);
            }
        }
        if user.certificate_login && !user.locked && admits_some_certificate(ctx, user)? {
            add("a client certificate".to_owned(), Role::Policy, true);
        }
        Ok(found)
    }
}

/// Whether a user's login accepts a certificate that is not revoked. If it is not limited to named
/// ones, the CA can have issued any number.
fn admits_some_certificate(ctx: &DecisionContext<'_>, user: &Principal) -> Result<bool, ReadError> {
    let Some(named) = &user.allowed_certificates else { return Ok(true) };
    let record = ctx.rows.read_plain_record(PlainName::RevokedCertificates)?;
    let revoked = record.map(|(revision, bytes)| RevokedCertificates::decode(revision, &bytes));
    let revoked =
        revoked.transpose().map_err(|error| ReadError::undecodable(RowTable::Principals, error))?;
    let revoked = revoked.unwrap_or_default();
    Ok(named.iter().any(|id| !revoked.contains(*id)))
}
