//! `CheckRemovals`: says what remains of the access that the caller's own changes have taken away.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_audit::Operation;
use strongroom_base::{KeyId, RequestId};
use strongroom_model::{
    DecisionContext, ReadError, RemovalPosition, RowId, RowTable, check_removals,
    journal::OwnChanges,
};
use strongroom_node::{
    commit::{attempt::search, caller::UnverifiedCaller, errors},
    core::NodeCore,
    membership::migration::require_newest_version,
};
use strongroom_wire::v1;

use super::{IamService, effective_access::principal_message};
use crate::services::{convert::page_of_ids, handler::HandlerError, markers::MarkerCodec};

/// The maximum number of requests whose changes are compared as one.
const REQUESTS_MAX: usize = 10_000;
/// The maximum age of those requests, which limits the search in the journal.
const AGE_MS_MAX: u64 = 24 * 3_600_000;
/// A page compares access for this long, so that it holds a search slot only briefly.
const PAGE_TIME: Duration = Duration::from_secs(1);
/// The number of the journal's row ids that are read at a time.
const IDS_PER_READ: usize = 64;
/// The length of a principal's row id, with which a marker begins.
const PRINCIPAL_ROW_BYTES: usize = 16;

impl IamService {
    /// Handles `CheckRemovals`. No caller is denied, so that every change can be followed by it
    /// without an event: what the caller may not see is reported as not checked.
    pub(super) async fn check_removals(
        &self,
        caller: UnverifiedCaller,
        mut request: v1::CheckRemovalsRequest,
    ) -> Result<v1::CheckRemovalsResponse, HandlerError> {
        let core = &self.core;
        // Nodes of the previous release don't note the request in the journal.
        require_newest_version(core)?;
        let requests: Result<BTreeSet<RequestId>, _> =
            request.request_ids.iter().map(|id| id.parse()).collect();
        let Some(requests) = requests.ok().filter(|ids| ids.len() <= REQUESTS_MAX) else {
            let problem = format!("must be at most {REQUESTS_MAX} UUIDs");
            return Err(errors::invalid_argument("request_ids", &problem).into());
        };
        let age_ms = std::mem::take(&mut request.age_ms);
        if age_ms > AGE_MS_MAX {
            return Err(errors::invalid_argument("age_ms", "must be at most one day").into());
        }
        let marker = std::mem::take(&mut request.marker);
        let listing = MarkerCodec::new(Operation::ListEffectiveAccess, &request);
        let after = listing.decode_position(core, &marker)?.as_deref().and_then(decode_position);

        let (node, runtime) = (Arc::clone(core), tokio::runtime::Handle::current());
        let page = search(core, &caller, Operation::WhoAmI, move |ctx, by| {
            let mut changes = OwnChanges::new(ctx, by, &requests, age_ms);
            search_journal(&node, ctx, &mut changes)?;
            // The time counts from the first principal, so that every page gets some work done.
            let started = std::cell::OnceCell::new();
            let is_late = || {
                started.get_or_init(Instant::now).elapsed() > PAGE_TIME || ctx.rows.is_abandoned()
            };
            let list_rows = |table| node.replica.all_row_ids(table);
            let index = node.replica.rows.access_index.index(&runtime);
            check_removals(ctx, by, &changes, &list_rows, index, after, &is_late).map(Ok)
        })
        .await?;
        Ok(v1::CheckRemovalsResponse {
            principals: page.principals.into_iter().map(principal_message).collect(),
            credential_holders: page
                .credential_holders
                .into_iter()
                .map(principal_message)
                .collect(),
            approvers: page.approvers.and_then(|count| count.try_into().ok()),
            unchecked: page.unchecked.iter().map(ToString::to_string).collect(),
            next_marker: listing.next_marker(core, page.next.map(encode_position).as_deref())?,
        })
    }
}

/// Gives `changes` the newest rows of the journal, until it has all that it needs.
fn search_journal(
    core: &NodeCore,
    ctx: &DecisionContext<'_>,
    changes: &mut OwnChanges,
) -> Result<(), ReadError> {
    let mut after = None;
    loop {
        let mut ids = page_of_ids(core, RowTable::Journal, after.as_deref(), IDS_PER_READ)?;
        let rows = Vec::from_iter(ids.iter().flat_map(|id| RowId::from_slice(id)));
        if !changes.read_rows(ctx, &rows)? {
            return Ok(());
        }
        after = ids.pop();
    }
}

fn encode_position(RemovalPosition { principal, key }: RemovalPosition) -> Vec<u8> {
    [principal.as_bytes(), key.as_ref().map_or(&[][..], |key| key.as_bytes())].concat()
}

fn decode_position(bytes: &[u8]) -> Option<RemovalPosition> {
    let (principal, key) = bytes.split_at_checked(PRINCIPAL_ROW_BYTES)?;
    let principal = RowId::from_slice(principal).ok()?;
    Some(RemovalPosition { principal, key: KeyId::from_slice(key).ok() })
}
