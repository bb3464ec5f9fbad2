//! `ListEffectiveAccess`: fills one page with the effective access of users and roles.

use std::{
    cell::OnceCell,
    sync::Arc,
    time::{Duration, Instant},
};

use prost::Message as _;
use strongroom_audit::Operation;
use strongroom_base::{KeyId, limits};
use strongroom_model::{
    AccessIndex, AccessQuery, AccessReview, AccessSource, CredentialStatus, DecisionContext,
    EffectivePath, ReadError, ReviewedPrincipal,
};
use strongroom_node::commit::{attempt::search, caller::UnverifiedCaller, errors};
use strongroom_policy::Key as ConditionKey;
use strongroom_wire::v1;

use super::IamService;
use crate::services::{
    handler::HandlerError, markers::MarkerCodec, policies::messages::entity_message,
    scan::if_allowed,
};

/// A page ends after this time, so that it holds a search slot only briefly.
pub(super) const PAGE_TIME: Duration = Duration::from_secs(1);
/// The time of a page that took long to prepare.
const PAGE_TIME_MAX: Duration = Duration::from_secs(3);
/// The length of a principal's row id. A marker has one, and then the id of the last key if the
/// principal continues.
const PRINCIPAL_ROW_BYTES: usize = 16;

impl IamService {
    /// Handles `ListEffectiveAccess`: lists who can use or change keys, or can get that access.
    pub(super) async fn list_effective_access(
        &self,
        caller: UnverifiedCaller,
        mut request: v1::ListEffectiveAccessRequest,
    ) -> Result<v1::ListEffectiveAccessResponse, HandlerError> {
        const OPERATION: Operation = Operation::ListEffectiveAccess;
        let core = &self.core;
        let marker = std::mem::take(&mut request.marker);
        let mut query = parse_query(&request)?;
        let listing = MarkerCodec::new(OPERATION, &request);
        let after = listing.decode_position(core, &marker)?.unwrap_or_default();
        query.is_later_page = !marker.is_empty();
        let (node, runtime) = (Arc::clone(core), tokio::runtime::Handle::current());
        let (page, position) = search(core, &caller, OPERATION, move |ctx, by| {
            let list_rows = |table| node.replica.all_row_ids(table);
            let started = Instant::now();
            if_allowed(AccessReview::new(ctx, by, &query, &list_rows), |review| {
                let index = node.replica.rows.access_index.index(&runtime);
                fill_page(ctx, review, index, &after, started)
            })
        })
        .await?;
        let next_marker = listing.next_marker(core, position.as_deref())?;
        Ok(v1::ListEffectiveAccessResponse { next_marker, everything: request.everything, ..page })
    }
}

/// Validates a request without its marker.
fn parse_query(request: &v1::ListEffectiveAccessRequest) -> Result<AccessQuery, HandlerError> {
    if request.everything {
        if *request != (v1::ListEffectiveAccessRequest { everything: true, ..<_>::default() }) {
            return Err(errors::invalid_argument("everything", "must be the only filter").into());
        }
        return Ok(AccessQuery::everything());
    }
    let mut query = AccessQuery::new(&request.key_ids, &request.principals, &request.covered_by)?;
    query.all_keys = request.all_keys;
    query.all_principals = request.all_principals;
    Ok(query)
}

/// Examines principals from the position `after` until the page is full. Returns the page, and the
/// position at which the next one begins.
fn fill_page(
    ctx: &DecisionContext<'_>,
    mut review: AccessReview<'_>,
    index: Arc<AccessIndex>,
    after: &[u8],
    started: Instant,
) -> Result<(v1::ListEffectiveAccessResponse, Option<Vec<u8>>), ReadError> {
    // A large index takes several pages to build. They are empty, and the position stays.
    let indexing = Instant::now();
    let is_ready = review.use_index(index, &|| indexing.elapsed() > PAGE_TIME)?;
    let rows = if is_ready { review.principal_rows()? } else { Vec::new() };
    let mut position = (!is_ready).then(|| after.to_vec());
    let (last_row, last_key) = after.split_at(after.len().min(PRINCIPAL_ROW_BYTES));
    let last_key = KeyId::from_slice(last_key).ok();
    let is_done = |row: &[u8]| row < last_row || (row == last_row && last_key.is_none());
    let mut examined = rows.partition_point(|row| is_done(row.as_bytes()));

    // Each page repeats what precedes its first key, such as finding the steps of a principal that has
    // thousands. The page's time begins after that and is no shorter, so that the repeats don't dominate.
    let end = OnceCell::new();
    let is_late = || {
        let end =
            end.get_or_init(|| Instant::now() + started.elapsed().clamp(PAGE_TIME, PAGE_TIME_MAX));
        Instant::now() > *end || ctx.rows.is_abandoned()
    };
    let (mut principals, mut bytes) = (Vec::new(), 0);
    for row in &rows[examined..] {
        let after = last_key.filter(|_| row.as_bytes() == last_row);
        let is_full = |more: usize| bytes + more >= limits::KEYS_PAGE_BYTES_MAX || is_late();
        let (found, stopped_at) = review.examine(*row, after, is_full)?;
        let found = found.map(principal_message);
        bytes += found.as_ref().map_or(0, v1::PrincipalAccess::encoded_len);
        principals.extend(found);
        examined += usize::from(stopped_at.is_none());
        if stopped_at.is_some() || bytes >= limits::KEYS_PAGE_BYTES_MAX || is_late() {
            let key = stopped_at.as_ref().map_or(&[][..], |key| key.as_bytes());
            position = Some([row.as_bytes(), key].concat());
            break;
        }
    }
    let count = |count: usize| u32::try_from(count).ok().filter(|_| review.may_count_principals());
    let page = v1::ListEffectiveAccessResponse {
        principals,
        next_marker: String::new(),
        unchecked: review.unchecked.iter().map(ToString::to_string).collect(),
        examined: count(examined).unwrap_or(0),
        total: count(rows.len()).unwrap_or(0),
        needs_approval: review.has_approval_rule()?,
        hidden_key_ids: review.hidden_keys,
        everything: false,
    };
    Ok((page, position))
}

pub(super) fn principal_message(reviewed: ReviewedPrincipal) -> v1::PrincipalAccess {
    let status = match reviewed.credential_status {
        CredentialStatus::Unknown => v1::CredentialStatus::Unspecified,
        CredentialStatus::Working => v1::CredentialStatus::Working,
        CredentialStatus::None => v1::CredentialStatus::None,
        CredentialStatus::LockedOut => v1::CredentialStatus::LockedOut,
    };
    v1::PrincipalAccess {
        entity: Some(entity_message(reviewed.entity)),
        paths: reviewed.paths.into_iter().map(path_message).collect(),
        is_administrator: reviewed.is_administrator,
        credential_status: status.into(),
        credentials: reviewed.credentials.into_iter().collect(),
        trust_policy: reviewed.trust_policy.unwrap_or_default(),
    }
}

fn path_message(path: EffectivePath) -> v1::AccessPath {
    let (source, source_name, statement) = match path.source {
        AccessSource::FixedRole(role) => (v1::AccessSource::FixedRole, role.to_string(), 0),
        AccessSource::Policy(name, index) => (v1::AccessSource::Policy, name, index),
        AccessSource::InlinePolicy(name, index) => (v1::AccessSource::InlinePolicy, name, index),
        AccessSource::ResourcePolicy => (v1::AccessSource::ResourcePolicy, String::new(), 0),
        AccessSource::Grant(name) => (v1::AccessSource::Grant, name, 0),
    };
    let facts = path.facts.into_iter().map(|fact| {
        let kind = match fact.key {
            ConditionKey::PrincipalTag => v1::AccessFactKind::PrincipalTag,
            ConditionKey::ResourceAliases => v1::AccessFactKind::Alias,
            _ => v1::AccessFactKind::ResourceTag,
        };
        v1::AccessFact { kind: kind.into(), name: fact.name, value: fact.value }
    });
    let (step, step_target) = path.step.map(|(it, target)| (it.name(), target)).unwrap_or_default();
    v1::AccessPath {
        key_id: path.key.to_string(),
        actions: path.actions.iter().map(|action| action.name().to_owned()).collect(),
        description: path.description,
        source: source.into(),
        source_name,
        statement: u32::try_from(statement).unwrap_or(u32::MAX),
        groups: path.groups,
        conditions: path.conditions.into_iter().collect(),
        facts: facts.collect(),
        step: step.to_owned(),
        step_target,
        session_name: path.session_name,
        lacks_credential: path.lacks_credential,
        key_aliases: path.key_aliases,
        is_key_creator: path.is_key_creator,
    }
}
