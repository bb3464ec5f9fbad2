//! Lists of policies, groups, users and roles.

use strongroom_audit::Operation;
use strongroom_base::{PrincipalId, limits};
use strongroom_model::{
    self as model, Authenticated, Basis, PolicyView, RowId, RowTable, UserView, Viewed,
};
use strongroom_node::{
    commit::{attempt::read, caller::Caller},
    core::Core,
};
use strongroom_wire::v1;
use tonic::Status;

use super::{Listing, group, group_name, policy, policy_name, role, user};
use crate::services::convert::{page, page_of_ids};

/// Elements of a page, and the position after which the next one begins.
type Page<T> = (Vec<T>, Option<Vec<u8>>);

pub(super) fn size(limit: u32) -> Result<usize, Status> {
    page(limit, limits::POLICIES_PAGE_DEFAULT, limits::POLICIES_PAGE_MAX)
}

/// What `view` shows of the rows of `table` after `after`.
pub(super) fn rows<T>(
    core: &Core,
    table: RowTable,
    after: Option<&[u8]>,
    limit: usize,
    view: impl Fn(RowId) -> Viewed<Option<T>>,
) -> Viewed<Page<T>> {
    let mut rows = page_of_ids(core, table, after, limit + 1)?;
    let more = rows.len() > limit;
    rows.truncate(limit);
    let mut shown = Vec::with_capacity(rows.len());
    for row in rows.iter().filter_map(|row| RowId::from_slice(row).ok()) {
        match view(row)? {
            Ok(one) => shown.extend(one),
            Err(refusal) => return Ok(Err(refusal)),
        }
    }
    let next = if more { rows.pop() } else { None };
    Ok(Ok((shown, next)))
}

/// Answers `ListPolicies`.
pub(super) async fn policies(
    core: &Core,
    caller: &Caller,
    request: v1::ListPoliciesRequest,
) -> Result<v1::ListPoliciesResponse, Status> {
    const OPERATION: Operation = Operation::ListPolicies;
    let limit = size(request.limit)?;
    let listing = Listing::new(OPERATION, &());
    let after = listing.position(core, &request.marker)?;
    let (policies, next) = read(core, caller, OPERATION, None, |basis, by| {
        if let Err(refusal) = model::allows(basis, by, OPERATION, None)? {
            return Ok(Err(refusal));
        }
        all_policies(core, basis, by, after.as_deref(), limit)
    })
    .await?;
    let without_document = |view| v1::Policy { document: String::new(), ..policy(view) };
    Ok(v1::ListPoliciesResponse {
        policies: policies.into_iter().map(without_document).collect(),
        next_marker: listing.next(core, next.as_deref())?,
    })
}

/// The policies that every cluster has, at positions of one byte, then the others.
fn all_policies(
    core: &Core,
    basis: &Basis<'_>,
    by: &Authenticated,
    after: Option<&[u8]>,
    limit: usize,
) -> Viewed<Page<PolicyView>> {
    let managed: Vec<_> = model::managed_policies().collect();
    let first = match after {
        None => 0,
        Some([last]) => usize::from(*last) + 1,
        Some(_) => managed.len(),
    };
    let end = managed.len().min(first.saturating_add(limit));
    let mut page: Vec<_> = managed.iter().take(end).skip(first).cloned().collect();
    let left = limit - page.len();
    let position = u8::try_from(end.saturating_sub(1)).ok().map(|last| vec![last]);
    if left == 0 {
        return Ok(Ok((page, position)));
    }
    let after = after.filter(|after| after.len() > 1);
    let view = |row| model::view_policy(basis, by, row);
    Ok(rows(core, RowTable::Policies, after, left, view)?.map(|(own, next)| {
        page.extend(own);
        (page, next)
    }))
}

/// Answers `ListGroups`.
pub(super) async fn groups(
    core: &Core,
    caller: &Caller,
    request: v1::ListGroupsRequest,
) -> Result<v1::ListGroupsResponse, Status> {
    const OPERATION: Operation = Operation::ListGroups;
    let limit = size(request.limit)?;
    let listing = Listing::new(OPERATION, &());
    let after = listing.position(core, &request.marker)?;
    let (groups, next) = read(core, caller, OPERATION, None, |basis, by| {
        if let Err(refusal) = model::allows(basis, by, OPERATION, None)? {
            return Ok(Err(refusal));
        }
        let view = |row| model::view_group(basis, by, row);
        rows(core, RowTable::Groups, after.as_deref(), limit, view)
    })
    .await?;
    Ok(v1::ListGroupsResponse {
        groups: groups.into_iter().map(group).collect(),
        next_marker: listing.next(core, next.as_deref())?,
    })
}

/// Answers `ListRoles`.
pub(super) async fn roles(
    core: &Core,
    caller: &Caller,
    request: v1::ListRolesRequest,
) -> Result<v1::ListRolesResponse, Status> {
    const OPERATION: Operation = Operation::ListRoles;
    let limit = size(request.limit)?;
    let listing = Listing::new(OPERATION, &());
    let after = listing.position(core, &request.marker)?;
    let (roles, next) = read(core, caller, OPERATION, None, |basis, by| {
        if let Err(refusal) = model::allows(basis, by, OPERATION, None)? {
            return Ok(Err(refusal));
        }
        rows(core, RowTable::RoleTrusts, after.as_deref(), limit, |row| {
            let id = PrincipalId::from_slice(row.as_bytes()).ok();
            id.map_or(Ok(Ok(None)), |id| model::view_role(basis, by, id))
        })
    })
    .await?;
    Ok(v1::ListRolesResponse {
        roles: roles.into_iter().map(role).collect(),
        next_marker: listing.next(core, next.as_deref())?,
    })
}

/// Answers `ListUsers`.
pub(super) async fn users(
    core: &Core,
    caller: &Caller,
    request: v1::ListUsersRequest,
) -> Result<v1::ListUsersResponse, Status> {
    const OPERATION: Operation = Operation::ListUsers;
    let limit = size(request.limit)?;
    let of_group = Some(request.group_name.as_str()).filter(|name| !name.is_empty());
    let of_policy = Some(request.policy_name.as_str()).filter(|name| !name.is_empty());
    of_group.map(group_name).transpose()?;
    of_policy.map(policy_name).transpose()?;
    let filter = v1::ListUsersRequest { limit: 0, marker: String::new(), ..request.clone() };
    let listing = Listing::new(OPERATION, &filter);
    let after = listing.position(core, &request.marker)?;
    let is_wanted = |view: &UserView| {
        of_group.is_none_or(|name| view.rules.groups.contains(name))
            && of_policy.is_none_or(|name| view.rules.policies.contains(name))
    };
    let (users, next) = read(core, caller, OPERATION, None, |basis, by| {
        if let Err(refusal) = model::allows(basis, by, OPERATION, None)? {
            return Ok(Err(refusal));
        }
        let (mut found, mut after, mut read) = (Vec::new(), after.clone(), 0);
        loop {
            let left = limit - found.len();
            let page = rows(core, RowTable::Principals, after.as_deref(), left, |row| {
                let id = PrincipalId::from_slice(row.as_bytes()).ok();
                id.map_or(Ok(Ok(None)), |id| model::view_user(basis, by, id))
            })?;
            let (page, next) = match page {
                Ok(page) => page,
                Err(refusal) => return Ok(Err(refusal)),
            };
            read += left;
            found.extend(page.into_iter().filter(is_wanted));
            after = next;
            if after.is_none() || found.len() >= limit || read >= limits::POLICIES_SCAN_MAX {
                return Ok(Ok((found, after)));
            }
        }
    })
    .await?;
    Ok(v1::ListUsersResponse {
        users: users.into_iter().map(user).collect(),
        next_marker: listing.next(core, next.as_deref())?,
    })
}
