//! Finds in the state what people still have to do after a recovery from a compromise.
//!
//! The functions check no access. Their callers decide who may see the results.

use std::collections::BTreeSet;

use strongroom_base::KeyVersion;
use strongroom_crypto::KeySpec;

use crate::{
    DecisionContext, ExposedCredentials, FoundRow, IdentityProvider, Key, KeyState, Principal,
    ReadError, ReadSet, Row, RowId,
    review::{ListRows, credentials::TokenIndex},
    rows::KmipObject,
};

/// What must happen to a key before the attacker's copy of its material is of no further use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyRemedy {
    /// The key needs a new version, because it still encrypts with exposed material.
    Rotate,
    /// The versions up to this one must be retired.
    Retire(KeyVersion),
    /// The key can't be rotated, so it needs a successor, and must be disabled.
    Replace,
}

impl Key {
    /// Returns the next step for a key that was exposed in a compromise, or `None` if there is none.
    #[must_use]
    pub fn remedy(&self) -> Option<KeyRemedy> {
        let exposed = self.exposed_through.filter(|_| self.state != KeyState::PendingDeletion)?;
        if self.spec != KeySpec::SymmetricDefault {
            (self.state == KeyState::Enabled).then_some(KeyRemedy::Replace)
        } else if self.current_version <= exposed {
            Some(KeyRemedy::Rotate)
        } else {
            (self.min_decryption_version <= exposed).then_some(KeyRemedy::Retire(exposed))
        }
    }
}

/// Returns the keys that have a [`Key::remedy`] for which `is_wanted` holds.
pub fn exposed_keys(
    ctx: &DecisionContext<'_>,
    list_rows: ListRows<'_>,
    is_wanted: impl Fn(KeyRemedy) -> bool,
) -> Result<Vec<FoundRow<Key>>, ReadError> {
    find_all(ctx, list_rows, |key: &Key| Ok(key.remedy().is_some_and(&is_wanted)))
}

/// Returns the exposed KMIP objects that their clients can still use.
pub fn exposed_kmip_objects(
    ctx: &DecisionContext<'_>,
    list_rows: ListRows<'_>,
) -> Result<Vec<FoundRow<KmipObject>>, ReadError> {
    find_all(ctx, list_rows, |it: &KmipObject| {
        Ok(it.exposed && !it.disabled && it.deletion.is_none() && it.withdrawal.is_none())
    })
}

/// Returns the users that have lost their credentials and have no new one, unless they are locked out.
pub fn users_without_credential(
    ctx: &DecisionContext<'_>,
    list_rows: ListRows<'_>,
) -> Result<Vec<FoundRow<Principal>>, ReadError> {
    let tokens = TokenIndex::read(ctx, list_rows)?;
    find_all(ctx, list_rows, |user: &Principal| {
        let needs_one = user.lost_credentials && !user.deleted && !user.locked;
        Ok(needs_one && tokens.working_credentials(ctx, user)?.is_empty())
    })
}

/// Returns the identity providers that are off until somebody confirms them.
pub fn unconfirmed_providers(
    ctx: &DecisionContext<'_>,
    list_rows: ListRows<'_>,
) -> Result<Vec<FoundRow<IdentityProvider>>, ReadError> {
    find_all(ctx, list_rows, |provider: &IdentityProvider| Ok(provider.unconfirmed))
}

/// Describes the credentials that must be revoked at other systems.
pub fn exposed_credentials(ctx: &DecisionContext<'_>) -> Result<BTreeSet<String>, ReadError> {
    let row = ReadSet::default().find::<ExposedCredentials>(ctx.rows, RowId::singleton())?;
    Ok(row.map(|row| row.0.clone()).unwrap_or_default())
}

/// Returns the rows of a table that `is_wanted` accepts. Fails if nobody waits for them any more.
fn find_all<T: Row>(
    ctx: &DecisionContext<'_>,
    list_rows: ListRows<'_>,
    is_wanted: impl Fn(&T) -> Result<bool, ReadError>,
) -> Result<Vec<FoundRow<T>>, ReadError> {
    let mut found = Vec::new();
    for id in list_rows(T::TABLE)? {
        if ctx.rows.is_abandoned() {
            return Err(ReadError::abandoned(T::TABLE));
        }
        if let Some(row) = ReadSet::default().find::<T>(ctx.rows, id)?
            && is_wanted(&row)?
        {
            found.push(row);
        }
    }
    Ok(found)
}
