//! Access reviews: searches for the holders of a policy, the members of a group, a principal's
//! grants, the users of a key, and the caller's own rights.

use std::{sync::Arc, time::Instant};

use strongroom_audit::Operation;
use strongroom_base::{KeyId, limits};
use strongroom_model::{
    GrantSearch, HolderView, KeyUserSearch, KeyUserView, PolicyOrGroupSearch, RowId, RowTable,
};
use strongroom_node::commit::{
    attempt::{read, search},
    caller::UnverifiedCaller,
    errors,
};
use strongroom_wire::v1;

use super::{IamService, effective_access::PAGE_TIME};
use crate::services::{
    convert::{page_of_ids, parse_key, parse_optional_key},
    handler::HandlerError,
    keys::access::grant_list_entry,
    markers::MarkerCodec,
    policies::{messages::entity_message, parse_group_name, parse_policy_name, parse_principal},
    scan::{ListingPage, TablePageScan, if_allowed, parse_iam_page_limit},
};

/// Maximum number of users and roles whose access one page of `ListKeyUsers` simulates.
const SIMULATED_PRINCIPALS_MAX: usize = 500;
/// Maximum number of look-ups in one `CheckOwnRights` request.
const LOOK_UPS_MAX: usize = 100;
/// The marker position before the first group. Row ids of groups are 32-byte hashes and those of
/// principals are shorter, so the length tells which table a position is in.
const BEFORE_FIRST_GROUP: [u8; 32] = [0; 32];

impl IamService {
    /// Handles `ListPolicyHolders`: lists the users, roles and groups that have a policy attached
    /// or as their boundary.
    pub(super) async fn list_policy_holders(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListPolicyHoldersRequest,
    ) -> Result<v1::ListPolicyHoldersResponse, HandlerError> {
        /// The operation as which `ListPolicyHolders` is authorised, and to which its markers are
        /// bound.
        const OPERATION: Operation = Operation::ListPolicyHolders;
        let core = &self.core;
        let limit = parse_iam_page_limit(request.limit)?;
        let name = parse_policy_name(&request.policy_name)?;
        let listing = MarkerCodec::new(OPERATION, &request.policy_name);
        let after = listing.decode_position(core, &request.marker)?;
        let node = Arc::clone(core);
        let page = search(core, &caller, OPERATION, move |ctx, by| {
            if_allowed(PolicyOrGroupSearch::for_policy(ctx, by, &name), |holders| {
                let mut scan =
                    TablePageScan { table: RowTable::Principals, after: after.as_deref(), limit };
                let mut entries = Vec::new();
                if scan.after.is_none_or(|after| after.len() < BEFORE_FIRST_GROUP.len()) {
                    let page = scan.run(&node, |row| {
                        Ok(holders.match_principal(ctx, row)?.map(policy_holder_message))
                    })?;
                    if page.resume_after.is_some() {
                        return Ok(page);
                    }
                    entries = page.entries;
                    scan.after = Some(&BEFORE_FIRST_GROUP);
                }
                let scan =
                    TablePageScan { table: RowTable::Groups, limit: limit - entries.len(), ..scan };
                let groups = scan.run(&node, |row| {
                    Ok(holders.match_group(ctx, row)?.map(policy_holder_message))
                })?;
                entries.extend(groups.entries);
                Ok(ListingPage { entries, resume_after: groups.resume_after })
            })
        })
        .await?;
        Ok(v1::ListPolicyHoldersResponse {
            holders: page.entries,
            next_marker: listing.next_marker(core, page.resume_after.as_deref())?,
        })
    }

    /// Handles `ListGroupMembers`: searches all principals for a page of the users in an IAM group.
    pub(super) async fn list_group_members(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListGroupMembersRequest,
    ) -> Result<v1::ListGroupMembersResponse, HandlerError> {
        /// The operation as which `ListGroupMembers` is authorised, and to which its markers are
        /// bound.
        const OPERATION: Operation = Operation::ListGroupMembers;
        let core = &self.core;
        let limit = parse_iam_page_limit(request.limit)?;
        let name = parse_group_name(&request.group_name)?;
        let listing = MarkerCodec::new(OPERATION, &request.group_name);
        let after = listing.decode_position(core, &request.marker)?;
        let node = Arc::clone(core);
        let (group, page) = search(core, &caller, OPERATION, move |ctx, by| {
            if_allowed(PolicyOrGroupSearch::for_group(ctx, by, &name), |members| {
                let scan =
                    TablePageScan { table: RowTable::Principals, after: after.as_deref(), limit };
                let page = scan.run(&node, |row| {
                    Ok(members
                        .match_principal(ctx, row)?
                        .map(|member| entity_message(member.entity)))
                })?;
                Ok((members.group.map(entity_message), page))
            })
        })
        .await?;
        Ok(v1::ListGroupMembersResponse {
            group,
            members: page.entries,
            next_marker: listing.next_marker(core, page.resume_after.as_deref())?,
        })
    }

    /// Handles `ListPrincipalGrants`: lists a principal's grants across all keys.
    pub(super) async fn list_principal_grants(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListPrincipalGrantsRequest,
    ) -> Result<v1::ListPrincipalGrantsResponse, HandlerError> {
        /// The operation as which `ListPrincipalGrants` is authorised, and to which its markers are
        /// bound.
        const OPERATION: Operation = Operation::ListPrincipalGrants;
        let core = &self.core;
        let grantee = parse_principal(&request.principal)?;
        let listing = MarkerCodec::new(OPERATION, &request.principal);
        let after = listing.decode_position(core, &request.marker)?;
        let (node, runtime) = (Arc::clone(core), tokio::runtime::Handle::current());
        let (page, hidden_grants) = search(core, &caller, OPERATION, move |ctx, by| {
            if_allowed(GrantSearch::new(ctx, by, &grantee), |grants| {
                let list_rows = |table| node.replica.all_row_ids(table);
                let (index, began) =
                    (node.replica.rows.access_index.index(&runtime), Instant::now());
                let is_late = || began.elapsed() > PAGE_TIME;
                // A large index takes several pages to build. They are empty, and the position stays.
                let Some(keys) = grants.candidate_keys(ctx, &list_rows, index, &is_late)? else {
                    let resume_after = Some(after.clone().unwrap_or_default());
                    return Ok((ListingPage { entries: Vec::new(), resume_after }, 0));
                };
                let mut hidden = 0;
                let scan = TablePageScan {
                    table: RowTable::KeyGrants,
                    after: after.as_deref(),
                    limit: limits::POLICIES_PAGE_DEFAULT,
                };
                let page = scan.run_on(&keys, |row| {
                    let Ok(key) = KeyId::from_slice(row.as_bytes()) else { return Ok(Vec::new()) };
                    let found = grants.grants_on_key(ctx, key)?.into_iter();
                    Ok(found
                        .inspect(|grant| hidden += u32::from(grant.is_none()))
                        .flatten()
                        .map(grant_list_entry)
                        .collect())
                })?;
                Ok((page, hidden))
            })
        })
        .await?;
        Ok(v1::ListPrincipalGrantsResponse {
            grants: page.entries,
            hidden_grants,
            next_marker: listing.next_marker(core, page.resume_after.as_deref())?,
        })
    }

    /// Handles `ListKeyUsers`: lists the users and roles that have access to a key, by simulating
    /// each one's access.
    pub(super) async fn list_key_users(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListKeyUsersRequest,
    ) -> Result<v1::ListKeyUsersResponse, HandlerError> {
        /// The operation as which `ListKeyUsers` is authorised, and to which its markers are bound.
        const OPERATION: Operation = Operation::ListKeyUsers;
        let core = &self.core;
        let key = parse_key("key_id", &request.key_id)?;
        let listing = MarkerCodec::new(OPERATION, &request.key_id);
        let after = listing.decode_position(core, &request.marker)?;
        let node = Arc::clone(core);
        let page = search(core, &caller, OPERATION, move |ctx, by| {
            let users = match KeyUserSearch::new(ctx, by, &key, &request.actions)? {
                Ok(users) => users,
                Err(refusal) => return Ok(Err(refusal)),
            };
            let ids = page_of_ids(
                &node,
                RowTable::Principals,
                after.as_deref(),
                SIMULATED_PRINCIPALS_MAX,
            )?;
            let mut page = ListingPage {
                entries: Vec::new(),
                resume_after: ids.get(SIMULATED_PRINCIPALS_MAX - 1).cloned(),
            };
            let mut bytes = 0;
            for row in ids.iter().filter_map(|id| RowId::from_slice(id).ok()) {
                let user = match users.match_principal(ctx, row)? {
                    Ok(user) => user.map(key_user_message),
                    Err(refusal) => return Ok(Err(refusal)),
                };
                bytes += user.as_ref().map_or(0, prost::Message::encoded_len);
                page.entries.extend(user);
                if bytes >= limits::KEYS_PAGE_BYTES_MAX || ctx.rows.is_abandoned() {
                    page.resume_after = Some(row.as_bytes().to_vec());
                    break;
                }
            }
            Ok(Ok(page))
        })
        .await?;
        Ok(v1::ListKeyUsersResponse {
            users: page.entries,
            next_marker: listing.next_marker(core, page.resume_after.as_deref())?,
        })
    }

    /// Handles `CheckOwnRights`: says which look-ups of the caller would be denied.
    pub(super) async fn check_own_rights(
        &self,
        caller: UnverifiedCaller,
        request: v1::CheckOwnRightsRequest,
    ) -> Result<v1::CheckOwnRightsResponse, HandlerError> {
        if request.look_ups.len() > LOOK_UPS_MAX {
            let problem = format!("must have at most {LOOK_UPS_MAX} items");
            return Err(errors::invalid_argument("look_ups", &problem).into());
        }
        let mut look_ups = Vec::new();
        for v1::LookUp { operation, key_id, name } in request.look_ups {
            let only_reads = |it: &Operation| {
                it.call()
                    .is_some_and(|call| call.effect == strongroom_operations::CallEffect::Reads)
            };
            let operation =
                Operation::from_name(&operation).filter(only_reads).ok_or_else(|| {
                    errors::invalid_argument("operation", "must be an operation that only reads")
                })?;
            look_ups.push((operation, parse_optional_key("key_id", &key_id)?, name));
        }
        let denied = read(&self.core, &caller, Operation::WhoAmI, None, |ctx, by| {
            let each = look_ups.iter().map(|(operation, key, name)| {
                strongroom_model::would_deny_read(ctx, by, *operation, key.as_ref(), name)
            });
            each.collect::<Result<_, _>>().map(Ok)
        });
        Ok(v1::CheckOwnRightsResponse { denied: denied.await? })
    }
}

/// Converts a user, role or group that has a policy to its entry in the `ListPolicyHolders`
/// response.
fn policy_holder_message(view: HolderView) -> v1::PolicyHolder {
    v1::PolicyHolder {
        entity: Some(entity_message(view.entity)),
        is_attached: view.is_attached,
        is_boundary: view.is_boundary,
    }
}

/// Converts a principal's simulated access to a key to its entry in the `ListKeyUsers` response.
fn key_user_message(view: KeyUserView) -> v1::KeyUser {
    let decisions = view.decisions.into_iter().map(|decision| v1::SimulatedDecision {
        action: decision.action.to_owned(),
        allowed: decision.allowed,
        ways: decision.access_paths,
        ..Default::default()
    });
    v1::KeyUser {
        entity: Some(entity_message(view.entity)),
        decisions: decisions.collect(),
        trust_policy: view.trust_policy.unwrap_or_default(),
    }
}
