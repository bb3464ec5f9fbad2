//! Optional look-ups, which are skipped if the caller may not make them.
//!
//! Every denied call leaves an audit event, and people's alerts watch for those. So a command that
//! works without a look-up first asks the cluster whether it would be denied.

use std::any::Any;

use strongroom_operations::{CallEffect, Operation, Reason};

use crate::{Calls, Rpc, v1::*};

/// The message of the error of a skipped look-up.
pub const SKIPPED_MESSAGE: &str = "you may not look that up";

/// Makes the calls of `C`, but fails a look-up that would be denied without sending it.
pub struct Optional<'a, C>(pub &'a C);

impl<C: Calls> Optional<'_, C> {
    /// Fails if the look-up would be denied. If the question itself fails, the look-up is sent.
    async fn check<R: Rpc>(&self, request: &R) -> Result<(), C::Error> {
        let Some(question) = question_about(request) else { return Ok(()) };
        match self.0.call(question).await {
            Ok(answer) if answer.denied.contains(&true) => Err(C::skipped()),
            _ => Ok(()),
        }
    }
}

impl<C: Calls> Calls for Optional<'_, C> {
    type Error = C::Error;

    fn reason(error: &C::Error) -> Reason {
        C::reason(error)
    }

    fn metadata<'a>(error: &'a C::Error, name: &str) -> Option<&'a str> {
        C::metadata(error, name)
    }

    fn refusal(message: String) -> C::Error {
        C::refusal(message)
    }

    fn skipped() -> C::Error {
        C::skipped()
    }

    async fn call<R: Rpc>(&self, request: R) -> Result<R::Response, C::Error> {
        self.check(&request).await?;
        self.0.call(request).await
    }

    async fn events_page(
        &self,
        request: ListEventsRequest,
    ) -> Result<ListEventsResponse, C::Error> {
        self.check(&request).await?;
        self.0.events_page(request).await
    }
}

/// Returns the request that asks whether a look-up would be denied, or `None` if there is no need
/// to ask.
#[must_use]
pub fn question_about<R: Rpc>(request: &R) -> Option<CheckOwnRightsRequest> {
    let operation = Operation::from_name(R::PATH.rsplit('/').next()?)?;
    if operation == Operation::WhoAmI || operation.call()?.effect != CallEffect::Reads {
        return None;
    }
    let mut look_up = LookUp { operation: operation.to_string(), ..<_>::default() };
    let request: &dyn Any = request;
    /// Copies the field of each of these requests to a field of the look-up.
    macro_rules! copy {
        ($to:ident: $($request:ident.$from:ident),*) => {$(
            if let Some(request) = request.downcast_ref::<$request>() {
                look_up.$to.clone_from(&request.$from);
            }
        )*};
    }
    copy!(key_id: DescribeDeletedKeyRequest.key_id,
        DescribeKeyRequest.key_id, GetKeyLastUsageRequest.key_id, GetKeyPolicyRequest.key_id,
        GetPublicKeyRequest.key_id,
        GetKeyRotationStatusRequest.key_id, ListChangesRequest.key_id, ListGrantsRequest.key_id,
        ListKeyRotationsRequest.key_id, ListKeyUsersRequest.key_id, ListResourceTagsRequest.key_id,
        ListAliasesRequest.key_id, SimulatePrincipalPolicyRequest.key_id);
    copy!(name: GetAccessKeyRequest.access_key_id, GetGroupRequest.group_name,
        GetIdentityProviderRequest.url, GetInlinePolicyRequest.holder, GetPolicyRequest.policy_name,
        GetRoleRequest.role, GetUserRequest.principal, ListAccessKeysRequest.principal,
        ListGroupMembersRequest.group_name, ListGroupsRequest.path_prefix,
        ListPoliciesRequest.path_prefix, ListPolicyHoldersRequest.policy_name,
        ListPrincipalGrantsRequest.principal, ListRolesRequest.path_prefix,
        ListUsersRequest.path_prefix, SimulatePrincipalPolicyRequest.principal);
    if let Some(ListEventsRequest { filter: Some(filter), .. }) = request.downcast_ref() {
        look_up.key_id.clone_from(&filter.key_id);
    }
    Some(CheckOwnRightsRequest { look_ups: vec![look_up] })
}

/// Makes an optional look-up. Returns `None` if the caller may not make it.
pub async fn look_up<C: Calls, R: Rpc>(
    calls: &C,
    request: R,
) -> Result<Option<R::Response>, C::Error> {
    match Optional(calls).call(request).await {
        Err(error) if crate::credentials::is_unavailable::<C>(&error) => Ok(None),
        response => response.map(Some),
    }
}
