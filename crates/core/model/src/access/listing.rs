//! Permission to read part of a list. The request carries a filter, and policy conditions are
//! evaluated against that filter.
//!
//! AWS's tools send no filter, so a team member who may not read the whole list gets the team's
//! part of it.

use strongroom_audit::Operation;
use strongroom_base::KeyId;
use strongroom_policy::{self as policy, Action};

use super::AuthenticatedCaller;
use crate::{
    DeletedKeyId, DeletedKeyView,
    access::{
        entities::IamEntity,
        iam::permit_iam,
        rights::{AccessProof, AccessRequest, AccessTarget, RequestDetail, permit},
        teams::{stored_path, team_of_path},
    },
    decision::{DecisionReader, ReadOutcome, or_return},
    decision_context::DecisionContext,
    references::{AliasName, KeyReference},
    rows::{Key, read::ReadError, tables::RowId},
};

/// The part of a list that a caller has requested and may read, as a prefix of paths or alias
/// names.
pub struct ListScope {
    /// The prefix of the paths or alias names in scope. Empty for the whole list.
    prefix: String,
    /// Whether the prefix comes from the caller's team rather than from the request.
    pub(crate) is_team_default: bool,
}

impl ListScope {
    /// The scope of a caller who may read the whole list, with no prefix filter.
    pub(crate) const EVERYTHING: Self = Self { prefix: String::new(), is_team_default: false };

    /// Checks that the caller may list users, roles, groups, policies, tokens, identity providers
    /// or aliases, and returns the part that it may read. `prefix` is the request's filter on paths
    /// or alias names, or empty.
    pub fn new(
        ctx: &DecisionContext<'_>,
        caller: &AuthenticatedCaller,
        operation: Operation,
        prefix: &str,
    ) -> ReadOutcome<Self> {
        let mut reader = DecisionReader::for_caller(ctx, caller);
        if let Some(report) = caller.iam_report_action() {
            or_return!(permit_iam(
                &mut reader,
                caller,
                AccessRequest::new(operation, report),
                IamEntity::All
            )?);
        }
        let Err(refusal) = permit_list(&mut reader, caller, operation, prefix)? else {
            return Ok(Ok(Self { prefix: prefix.to_owned(), is_team_default: false }));
        };
        if matches!(prefix, "" | "/")
            && let Some(team) = team_of_path(&mut reader, &caller.principal.path)?
        {
            let prefix =
                if operation == Operation::ListAliases { team.alias_prefix() } else { team.path() };
            return Ok(permit_list(&mut reader, caller, operation, &prefix)?
                .map(|_| Self { prefix, is_team_default: true }));
        }
        Ok(Err(refusal))
    }

    /// Returns whether an entity with this stored path is in scope.
    pub(crate) fn includes_path(&self, path: &str) -> bool {
        path.starts_with(stored_path(&self.prefix))
    }

    /// Returns whether the alias with this name is in the part of the list that the caller may
    /// read.
    pub(crate) fn includes_alias(&self, name: &str) -> bool {
        name.starts_with(&self.prefix)
    }
}

/// Returns whether the caller could find out by another request that this alias does not exist.
pub(crate) fn may_create_or_list_alias(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    alias: &AliasName,
) -> Result<bool, ReadError> {
    /// Limits the policy evaluations that one request can cause.
    const PREFIXES_MAX: usize = 8;
    if permit(reader, caller, Operation::CreateAlias.into(), AccessTarget::Alias(alias))?.is_ok() {
        return Ok(true);
    }
    // A policy can allow the whole list, a pattern of prefixes, or one prefix such as `alias/shop/`.
    let name = alias.as_str();
    let prefixes = name.match_indices(['/', '-', '_']).map(|(at, _)| &name[..=at]);
    for prefix in ["", name].into_iter().chain(prefixes.take(PREFIXES_MAX)) {
        if permit_list(reader, caller, Operation::ListAliases, prefix)?.is_ok() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Checks that the caller may perform a list operation with `prefix` as its filter.
fn permit_list(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    prefix: &str,
) -> ReadOutcome<AccessProof> {
    let action = match operation {
        Operation::ListGroups => Action::IamListGroups,
        Operation::ListIdentityProviders => Action::IamListProviders,
        Operation::ListPolicies => Action::IamListPolicies,
        Operation::ListRoles => Action::IamListRoles,
        Operation::ListTokens => Action::IamListTokens,
        Operation::ListLockOuts | Operation::ListUsers => Action::IamListUsers,
        _ => {
            let detail =
                (!prefix.is_empty()).then(|| RequestDetail::new(policy::Key::AliasPrefix, prefix));
            return permit(
                reader,
                caller,
                AccessRequest { details: detail.as_slice(), ..operation.into() },
                AccessTarget::Account,
            );
        }
    };
    let details =
        &[RequestDetail::new(policy::Key::PathPrefix, format!("/{}", stored_path(prefix)))];
    permit_iam(
        reader,
        caller,
        AccessRequest { details, ..AccessRequest::new(operation, action) },
        IamEntity::All,
    )
}

/// The keys for which a caller may read audit events or review access: all keys, or a single one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyReadScope {
    /// The caller may read everything.
    All,
    /// The caller may read only what concerns this key.
    Only(KeyId),
}

impl KeyReadScope {
    /// Checks access for a request whose filter names `key`, and returns how much the caller may
    /// read. The key's own policy and grants are ignored, so that they can't hide anything.
    pub fn new(
        ctx: &DecisionContext<'_>,
        caller: &AuthenticatedCaller,
        operation: Operation,
        key: Option<&KeyReference>,
    ) -> ReadOutcome<Self> {
        Self::check_access(
            &mut DecisionReader::for_caller(ctx, caller),
            caller,
            operation.into(),
            key,
        )
    }

    /// Checks whether the caller may read audit events or review access for all keys, or else for
    /// `key` alone.
    pub(crate) fn check_access(
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
        access_request: AccessRequest<'_>,
        key: Option<&KeyReference>,
    ) -> ReadOutcome<Self> {
        let Err(refusal) = permit(reader, caller, access_request, AccessTarget::Account)? else {
            return Ok(Ok(Self::All));
        };
        if let Some(id) = reader.try_resolve_key(key)? {
            let found = reader.find::<Key>(RowId::key(id))?;
            let key_without_policy =
                found.map(|key| Key { has_policy: false, has_grants: false, ..Key::clone(&key) });
            let deleted = KeyReference::Id(id);
            let target = key_without_policy
                .as_ref()
                .map_or(AccessTarget::Missing(&deleted), AccessTarget::Key);
            // The aliases and tags that a deleted key had still decide.
            let is_permitted = match DeletedKeyView::read(reader.ctx, DeletedKeyId::new(id, None))?
            {
                Some(record) => record.permit(reader.ctx, caller, access_request)?.is_ok(),
                None => permit(reader, caller, access_request, target)?.is_ok(),
            };
            if is_permitted {
                return Ok(crate::access::held_back::require_iam_released(reader, caller)?
                    .map(|()| Self::Only(id)));
            }
        }
        // Return the account-wide denial, whose text does not reveal whether the key exists.
        Ok(Err(refusal))
    }
}
