//! Decides which parts of the effective access a reviewer may see.

use strongroom_audit::Operation;
use strongroom_base::KeyId;
use strongroom_policy::Action;

use crate::{
    access::held_back::require_iam_released,
    access::{
        AuthenticatedCaller,
        entities::IamEntity,
        groups::{GroupName, get_group},
        iam::permit_iam,
        listing::{KeyReadScope, ListScope},
        principals::PrincipalReference,
        rights::{
            AccessRequest, AccessTarget, CallerPolicies, check_operation_allowed, require_no_denial,
        },
        trust::{get_role, view_role},
    },
    decision::{DecisionReader, ReadOutcome, or_return},
    decision_context::DecisionContext,
    references::KeyReference,
    rows::{KeyAliases, Principal, read::ReadError, tables::RowId},
};

/// The caller of `ListEffectiveAccess`, and what its rights let it see.
pub(super) struct Reviewer<'a> {
    ctx: &'a DecisionContext<'a>,
    /// `None` for the holders of the shares, who can read every row anyway.
    caller: Option<&'a AuthenticatedCaller>,
    /// Whether the reviewer may simulate every user and role.
    pub(super) simulates_all: bool,
    /// Whether the reviewer may list every user and role.
    pub(super) lists_all: bool,
    /// Whether the reviewer may list every key.
    pub(super) lists_keys: bool,
    /// The users whose tokens the reviewer may list.
    token_scope: Option<ListScope>,
    /// The aliases that the reviewer may list.
    alias_scope: Option<ListScope>,
}

impl<'a> Reviewer<'a> {
    /// Admits a caller who may simulate everybody, or may list the users of any key.
    pub(super) fn admit(
        ctx: &'a DecisionContext<'a>,
        caller: &'a AuthenticatedCaller,
    ) -> ReadOutcome<Self> {
        const OPERATION: Operation = Operation::ListEffectiveAccess;
        let may = |operation| Ok(check_operation_allowed(ctx, caller, operation, None)?.is_ok());
        let mut reader = DecisionReader::for_caller(ctx, caller);
        let simulates_all = may(Operation::SimulatePrincipalPolicy)?;
        if simulates_all {
            or_return!(require_no_denial(
                &mut reader,
                caller,
                OPERATION.into(),
                AccessTarget::Account
            )?);
        } else if let Err(refusal) = check_operation_allowed(ctx, caller, OPERATION, None)? {
            let may_review_some_key = caller.role_ceiling().is_none()
                && CallerPolicies::read(&mut reader, caller)?.can_allow(Action::ListKeyUsers);
            if !may_review_some_key {
                return Ok(Err(refusal));
            }
        }
        if !simulates_all {
            or_return!(require_iam_released(&mut reader, caller)?);
        }
        Ok(Ok(Self {
            ctx,
            caller: Some(caller),
            simulates_all,
            lists_all: may(Operation::ListUsers)? && may(Operation::ListRoles)?,
            lists_keys: may(Operation::ListKeys)?,
            token_scope: ListScope::new(ctx, caller, Operation::ListTokens, "")?.ok(),
            alias_scope: ListScope::new(ctx, caller, Operation::ListAliases, "")?.ok(),
        }))
    }

    /// Returns a reviewer from whom nothing is hidden.
    pub(super) fn unrestricted(ctx: &'a DecisionContext<'a>) -> Self {
        Self {
            ctx,
            caller: None,
            simulates_all: true,
            lists_all: true,
            lists_keys: true,
            token_scope: Some(ListScope::EVERYTHING),
            alias_scope: Some(ListScope::EVERYTHING),
        }
    }

    /// Whether the reviewer may list the users of a key, or with `None` of every key.
    pub(super) fn may_review(&self, key: Option<&KeyReference>) -> Result<bool, ReadError> {
        let Some(caller) = self.caller else { return Ok(true) };
        Ok(require_iam_released(&mut DecisionReader::for_cluster(self.ctx), caller)?.is_ok()
            && KeyReadScope::new(self.ctx, caller, Operation::ListKeyUsers, key)?.is_ok())
    }

    /// Whether the reviewer may learn that a key exists.
    pub(super) fn may_find(&self, key: KeyId) -> Result<bool, ReadError> {
        Ok(self.lists_keys
            || self.may_call(Operation::DescribeKey, Some(&KeyReference::Id(key)))?)
    }

    /// Whether the reviewer may perform an operation, on `key` if one is given.
    pub(super) fn may_call(
        &self,
        operation: Operation,
        key: Option<&KeyReference>,
    ) -> Result<bool, ReadError> {
        let Some(caller) = self.caller else { return Ok(true) };
        Ok(check_operation_allowed(self.ctx, caller, operation, key)?.is_ok())
    }

    /// Returns those of a key's aliases that the reviewer may list.
    pub(super) fn visible_aliases(&self, key: KeyId) -> Result<Vec<String>, ReadError> {
        let Some(scope) = &self.alias_scope else { return Ok(Vec::new()) };
        let found = DecisionReader::for_cluster(self.ctx).find::<KeyAliases>(RowId::key(key))?;
        let names = found.iter().flat_map(|aliases| &aliases.0);
        Ok(names.filter(|name| scope.includes_alias(name)).cloned().collect())
    }

    /// Whether the reviewer is denied a group. One that does not exist is not hidden.
    pub(super) fn is_group_hidden(&self, name: &GroupName) -> Result<bool, ReadError> {
        let Some(caller) = self.caller else { return Ok(false) };
        Ok(get_group(self.ctx, caller, name)?.is_err_and(|refusal| refusal.is_denial()))
    }

    /// Returns a role's trust policy, if the reviewer may read it.
    pub(super) fn trust_policy(&self, role: &Principal) -> Result<Option<String>, ReadError> {
        let view = match self.caller {
            Some(caller) => get_role(self.ctx, caller, &PrincipalReference::Id(role.id))?.ok(),
            None => view_role(self.ctx, &ListScope::EVERYTHING, RowId::principal(role.id))?,
        };
        Ok(view.map(|view| view.trust_policy))
    }

    /// Whether the reviewer may learn what a principal can do besides using keys.
    pub(super) fn may_simulate(&self, principal: &Principal) -> Result<bool, ReadError> {
        let action = Action::IamSimulatePrincipalPolicy;
        Ok(self.simulates_all || self.may(Operation::SimulatePrincipalPolicy, action, principal)?)
    }

    /// Whether the reviewer may learn that a user is locked out.
    pub(super) fn may_read_user(&self, user: &Principal) -> Result<bool, ReadError> {
        self.may(Operation::GetUser, Action::IamGetUser, user)
    }

    /// Whether the reviewer may list both the tokens and the access keys of a user.
    pub(super) fn may_list_credentials(&self, user: &Principal) -> Result<bool, ReadError> {
        Ok(self.token_scope.as_ref().is_some_and(|scope| scope.includes_path(&user.path))
            && self.may(Operation::ListAccessKeys, Action::IamListAccessKeys, user)?)
    }

    fn may(&self, operation: Operation, action: Action, on: &Principal) -> Result<bool, ReadError> {
        let Some(caller) = self.caller else { return Ok(true) };
        let mut reader = DecisionReader::for_caller(self.ctx, caller);
        let request = AccessRequest::new(operation, action);
        Ok(permit_iam(&mut reader, caller, request, IamEntity::Principal(on))?.is_ok())
    }
}
