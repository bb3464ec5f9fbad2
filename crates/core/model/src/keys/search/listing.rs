//! What a caller may read about a key in a list. Filters and output get every detail from here, so
//! that a filter can't reveal what the output hides.
//!
//! `kms:ListKeys` shows a key's metadata, and also its aliases and description unless a policy
//! denies reading them. Every other detail needs the right of the call that returns it alone.

use strongroom_audit::Operation;
use strongroom_base::{KeyId, KeyVersion, UnixMillis};
use strongroom_crypto::{KeySpec, KeyUsage};

use crate::{
    access::{
        AuthenticatedCaller,
        listing::ListScope,
        rights::{AccessTarget, permit, require_no_denial},
    },
    decision::DecisionReader,
    decision_context::DecisionContext,
    keys::capabilities::require_support,
    rows::{
        Key, KeyAliases, KeyManager, KeyOrigin, KeyState, KeyTags, KeyVersionOrigin,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// A key's metadata in a list or search result. Deliberately not `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyListing {
    pub id: KeyId,
    pub state: KeyState,
    pub spec: KeySpec,
    pub usage: KeyUsage,
    /// When the key was created.
    pub created: UnixMillis,
    /// Whether this is a customer-managed or a service-managed key.
    pub manager: KeyManager,
    /// The description, or `None` if a policy denies the caller `DescribeKey`.
    pub description: Option<String>,
    /// The names of the key's aliases that the caller may list, sorted.
    pub aliases: Vec<String>,
    /// Whether the key may have further aliases, which are hidden from the caller.
    pub hides_aliases: bool,
    /// Whether the key material was generated or imported.
    pub origin: KeyOrigin,
    /// The time from which the key may be deleted, if its deletion is scheduled.
    pub deletion: Option<UnixMillis>,
    /// When the key's imported material expires.
    pub valid_to: Option<UnixMillis>,
    pub is_multi_region: bool,
}

/// The details of a key that need a right on that key. Each is `None` if it is unknown to the
/// caller, and `Some(None)` if the key has no such thing. Deliberately not `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyInventory {
    pub tags: Option<KeyTags>,
    /// The days between automatic rotations.
    pub rotation_period_days: Option<Option<u32>>,
    /// When a rotation created the current version.
    pub last_rotation: Option<Option<UnixMillis>>,
    /// When the latest key operation was committed.
    pub last_use: Option<Option<UnixMillis>>,
}

/// Which aliases a caller may list. That is the same for all keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AliasAccess {
    All,
    /// The aliases of the caller's team. For a member, no others exist.
    Team,
    /// Only those that a policy names by their prefix, which may be none.
    Restricted,
}

impl AliasAccess {
    pub(super) fn of_caller(
        ctx: &DecisionContext<'_>,
        caller: &AuthenticatedCaller,
    ) -> Result<Self, ReadError> {
        let mut reader = DecisionReader::for_caller(ctx, caller);
        let request = Operation::ListAliases.into();
        if require_no_denial(&mut reader, caller, request, AccessTarget::Account)?.is_ok() {
            return Ok(Self::All);
        }
        let scope = ListScope::new(ctx, caller, Operation::ListAliases, "")?;
        Ok(if scope.is_ok() { Self::Team } else { Self::Restricted })
    }

    /// Returns whether the caller may list the alias `name`, or the aliases with that prefix.
    pub(super) fn covers(
        self,
        ctx: &DecisionContext<'_>,
        caller: &AuthenticatedCaller,
        name: &str,
    ) -> Result<bool, ReadError> {
        Ok(self == Self::All || ListScope::new(ctx, caller, Operation::ListAliases, name)?.is_ok())
    }
}

/// A key in a list, whose details are read on demand with the caller's rights.
pub struct ListedKey<'a> {
    pub(super) ctx: &'a DecisionContext<'a>,
    pub(super) caller: &'a AuthenticatedCaller,
    pub(super) alias_access: AliasAccess,
    pub(super) key: FoundRow<Key>,
}

impl ListedKey<'_> {
    /// Returns the details that `kms:ListKeys` shows.
    pub fn listing(&self) -> Result<KeyListing, ReadError> {
        let key = &self.key;
        Ok(KeyListing {
            id: key.id,
            state: key.state,
            spec: key.spec,
            usage: key.usage,
            created: key.created,
            manager: key.manager,
            description: self.description()?.map(str::to_owned),
            aliases: self.visible_aliases()?.0.into_iter().collect(),
            hides_aliases: self.alias_access == AliasAccess::Restricted,
            origin: key.origin,
            deletion: key.deletion.map(|deletion| deletion.date),
            valid_to: key.valid_to,
            is_multi_region: key.multi_region.is_some(),
        })
    }

    /// Returns the details that need further rights.
    pub fn inventory(&self) -> Result<KeyInventory, ReadError> {
        Ok(KeyInventory {
            tags: self.tags()?,
            rotation_period_days: self.rotation_period_days()?,
            last_rotation: self.last_rotation()?,
            last_use: self.last_use()?,
        })
    }

    fn reader(&self) -> DecisionReader<'_> {
        DecisionReader::for_caller(self.ctx, self.caller)
    }

    /// Returns whether the caller could perform `operation` on the key.
    fn is_allowed(&self, operation: Operation) -> Result<bool, ReadError> {
        let target = AccessTarget::Key(&self.key);
        Ok(permit(&mut self.reader(), self.caller, operation.into(), target)?.is_ok())
    }

    /// Returns whether a policy explicitly denies the caller `operation` on the key.
    pub(super) fn is_denied(&self, operation: Operation) -> Result<bool, ReadError> {
        let target = AccessTarget::Key(&self.key);
        Ok(require_no_denial(&mut self.reader(), self.caller, operation.into(), target)?.is_err())
    }

    pub(super) fn description(&self) -> Result<Option<&str>, ReadError> {
        Ok((!self.is_denied(Operation::DescribeKey)?).then_some(self.key.description.as_str()))
    }

    /// Returns the key's aliases, without an access check.
    pub(super) fn dangerous_all_aliases(&self) -> Result<KeyAliases, ReadError> {
        let aliases = self.reader().find::<KeyAliases>(RowId::key(self.key.id))?;
        Ok(aliases.as_deref().cloned().unwrap_or_default())
    }

    pub(super) fn visible_aliases(&self) -> Result<KeyAliases, ReadError> {
        let mut visible = KeyAliases::default();
        for name in self.dangerous_all_aliases()?.0 {
            if self.alias_access.covers(self.ctx, self.caller, &name)? {
                visible.0.insert(name);
            }
        }
        Ok(visible)
    }

    /// Returns the key's tags, without an access check.
    pub(super) fn dangerous_all_tags(&self) -> Result<KeyTags, ReadError> {
        let tags = self.reader().find::<KeyTags>(RowId::key(self.key.id))?;
        Ok(tags.as_deref().cloned().unwrap_or_default())
    }

    pub(super) fn tags(&self) -> Result<Option<KeyTags>, ReadError> {
        self.is_allowed(Operation::ListResourceTags)?.then(|| self.dangerous_all_tags()).transpose()
    }

    fn rotation_period_days(&self) -> Result<Option<Option<u32>>, ReadError> {
        // For a key that can't rotate in this way, its listed spec and origin give the answer.
        if require_support(&self.key, Operation::EnableKeyRotation).is_err() {
            return Ok(Some(None));
        }
        let period = self.key.active_rotation().map(|rotation| rotation.period_days);
        Ok(self.is_allowed(Operation::GetKeyRotationStatus)?.then_some(period))
    }

    pub(super) fn last_rotation(&self) -> Result<Option<Option<UnixMillis>>, ReadError> {
        if require_support(&self.key, Operation::ListKeyRotations).is_err() {
            return Ok(Some(None));
        }
        if !self.is_allowed(Operation::ListKeyRotations)? {
            return Ok(None);
        }
        if self.key.current_version <= KeyVersion::FIRST {
            return Ok(Some(None));
        }
        let row = RowId::material(self.key.id, self.key.current_version);
        Ok(self.reader().find::<KeyVersionOrigin>(row)?.map(|origin| Some(origin.created)))
    }

    /// The result can be trusted only after the node has verified its audit log.
    pub(super) fn last_use(&self) -> Result<Option<Option<UnixMillis>>, ReadError> {
        if !self.is_allowed(Operation::GetKeyLastUsage)? {
            return Ok(None);
        }
        match self.ctx.rows.last_use(self.key.id)? {
            Some(record) => Ok(self.ctx.rows.committed_at(record)?.map(Some)),
            None => Ok(Some(None)),
        }
    }
}
