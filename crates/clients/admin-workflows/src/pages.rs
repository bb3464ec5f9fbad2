//! Reads all pages of a list.

use crate::{Calls, Rpc, credentials::is_unavailable, optional::Optional, v1::*};

/// The request for one page of a list.
pub trait PageRequest: Rpc {
    type Item: Send;

    /// Moves the items of `page` to `items`, and returns the request for the next page, if any.
    fn follow(self, page: Self::Response, items: &mut Vec<Self::Item>) -> Option<Self>;
}

macro_rules! page_requests {
    ($($request:ident => $field:ident: $item:ident,)*) => {$(
        impl PageRequest for $request {
            type Item = $item;

            fn follow(mut self, page: Self::Response, items: &mut Vec<$item>) -> Option<Self> {
                items.extend(page.$field);
                self.marker = page.next_marker;
                (!self.marker.is_empty()).then_some(self)
            }
        }
    )*};
}

page_requests! {
    ListAliasesRequest => aliases: AliasListEntry,
    ListGrantsRequest => grants: GrantListEntry,
    ListGroupMembersRequest => members: Entity,
    ListGroupsRequest => groups: Group,
    ListIdentityProvidersRequest => providers: IdentityProvider,
    ListKeyRotationsRequest => rotations: KeyRotation,
    ListKeyUsersRequest => users: KeyUser,
    ListKeysRequest => keys: KeyListEntry,
    ListKmipObjectsRequest => objects: KmipObject,
    ListLockOutsRequest => persons: LockedPerson,
    ListPoliciesRequest => policies: Policy,
    ListPolicyHoldersRequest => holders: PolicyHolder,
    ListResourceTagsRequest => tags: Tag,
    ListRetirableGrantsRequest => grants: GrantListEntry,
    ListRolesRequest => roles: IamRole,
    ListTokensRequest => tokens: TokenMetadata,
    ListUsersRequest => users: User,
}

/// Returns the items of all pages, from the one that `request` selects.
pub async fn list_all<C: Calls, R: PageRequest>(
    calls: &C,
    request: R,
) -> Result<Vec<R::Item>, C::Error> {
    let (mut items, mut next) = (Vec::new(), Some(request));
    while let Some(request) = next {
        let page = calls.call(request.clone()).await?;
        next = request.follow(page, &mut items);
    }
    Ok(items)
}

/// Like [`list_all`], but returns `None` if the caller may not read the list.
pub async fn look_up_all<C: Calls, R: PageRequest>(
    calls: &C,
    request: R,
) -> Result<Option<Vec<R::Item>>, C::Error> {
    match list_all(&Optional(calls), request).await {
        Err(error) if is_unavailable::<C>(&error) => Ok(None),
        items => items.map(Some),
    }
}
