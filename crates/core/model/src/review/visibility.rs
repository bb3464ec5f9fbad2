//! Decides which parts of the effective access a reviewer may see.

use strongroom_audit::Operation;
use strongroom_base::KeyId;
use strongroom_policy::Action;

use crate::{
    access::held_back::require_iam_released,
    access::{
        AuthenticatedCaller,
        entities::IamEntity,
        iam::permit_iam,
        listing::{KeyReadScope, ListScope},
        rights::{
            AccessRequest, AccessTarget, CallerPolicies, check_operation_allowed, require_no_denial,
        },
    },
    decision::{DecisionReader, ReadOutcome, or_return},
    decision_context::DecisionContext,
    references::KeyReference,
    rows::{Principal, read::ReadError},
};

/// The caller of `ListEffectiveAccess`, and what its rights let it see.
pub(super) struct Reviewer<'a> {
    ctx: &'a DecisionContext<'a>,
    pub(super) caller: &'a AuthenticatedCaller,
    /// Whether the reviewer may simulate every user and role.
    pub(super) simulates_all: bool,
    /// Whether the reviewer may list every user and role.
    pub(super) lists_all: bool,
    /// Whether the reviewer may list every key.
    lists_keys: bool,
    /// The users whose tokens the reviewer may list.
    token_scope: Option<ListScope>,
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
            caller,
            simulates_all,
            lists_all: may(Operation::ListUsers)? && may(Operation::ListRoles)?,
            lists_keys: may(Operation::ListKeys)?,
            token_scope: ListScope::new(ctx, caller, Operation::ListTokens, "")?.ok(),
        }))
    }

    /// Whether the reviewer may list the users of a key.
    pub(super) fn may_review(&self, key: &KeyReference) -> Result<bool, ReadError> {
        Ok(require_iam_released(&mut DecisionReader::for_cluster(self.ctx), self.caller)?.is_ok()
            && KeyReadScope::new(self.ctx, self.caller, Operation::ListKeyUsers, Some(key))?
                .is_ok())
    }

    /// Whether the reviewer may learn that a key exists.
    pub(super) fn may_find(&self, key: KeyId) -> Result<bool, ReadError> {
        let key = Some(&KeyReference::Id(key));
        Ok(self.lists_keys
            || check_operation_allowed(self.ctx, self.caller, Operation::DescribeKey, key)?.is_ok())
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
        let mut reader = DecisionReader::for_caller(self.ctx, self.caller);
        let request = AccessRequest::new(operation, action);
        Ok(permit_iam(&mut reader, self.caller, request, IamEntity::Principal(on))?.is_ok())
    }
}
