//! `ListChanges`: searches the journal of changes.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use prost::Message as _;
use strongroom_audit::Operation;
use strongroom_base::{UnixMillis, limits};
use strongroom_model::{
    ReadError, RowId, RowTable,
    journal::{ChangeFilter, JournalEntryId, JournalReader},
    search_names::KeyName,
};
use strongroom_node::{
    commit::{attempt::search, caller::UnverifiedCaller},
    core::NodeCore,
    replica::changes,
};
use strongroom_wire::v1;

use super::AuditService;
use crate::services::{
    convert::{page_of_ids, parse_page_limit},
    handler::HandlerError,
    markers::MarkerCodec,
    scan::{ListingPage, if_allowed},
};

/// Number of journal entries in a page of `ListChanges` if the request sets no limit.
const CHANGES_PAGE_DEFAULT: usize = 100;
/// A page ends after this time, even if it is still empty.
const PAGE_TIME_MAX: Duration = Duration::from_millis(500);
/// Number of row ids that are read at a time.
const IDS_PER_READ: usize = 256;

impl AuditService {
    /// Handles `ListChanges`: searches the journal of administrative changes, which also has the
    /// previous values.
    pub(super) async fn list_changes(
        &self,
        caller: UnverifiedCaller,
        mut request: v1::ListChangesRequest,
    ) -> Result<v1::ListChangesResponse, HandlerError> {
        let limit = parse_page_limit(
            std::mem::take(&mut request.limit),
            CHANGES_PAGE_DEFAULT,
            limits::EVENTS_PAGE_MAX,
        )?;
        let marker = std::mem::take(&mut request.marker);
        let listing = MarkerCodec::new(Operation::ListChanges, &request);
        let after = listing.decode_position(&self.core, &marker)?;
        let key = Some(request.key_id.as_str()).filter(|name| !name.is_empty());
        let filter = ChangeFilter {
            from: UnixMillis(request.from_ms),
            by: Some(request.principal).filter(|name| !name.is_empty()),
            key: key.map(|name| KeyName::parse("key_id", name)).transpose()?,
            object: Some(request.object).filter(|name| !name.is_empty()),
        };

        let core = Arc::clone(&self.core);
        let (unconfirmed_names, page, complete_from_ms) =
            search(&self.core, &caller, Operation::ListChanges, move |ctx, by| {
                let list_rows = |table| core.replica.all_row_ids(table);
                if_allowed(JournalReader::new(ctx, by, &filter, &list_rows), |reader| {
                    Ok((
                        reader.unconfirmed_names().to_vec(),
                        fill_changes_page(&core, reader, after.clone(), limit)?,
                        changes::complete_from_ms(ctx),
                    ))
                })
            })
            .await?;
        let next_marker = listing.next_marker(&self.core, page.resume_after.as_deref())?;
        let mut gaps = super::gaps::all_gaps(&self.core)?;
        gaps.retain(|gap| request.from_ms <= gap.until_ms);
        Ok(v1::ListChangesResponse {
            gaps,
            changes: page.entries,
            next_marker,
            complete_from_ms,
            unconfirmed_names,
        })
    }
}

/// Fills a page with matching journal entries. The search can't stop at a given time, because
/// entries are ordered by revision, and a lagging node's times don't ascend with it.
fn fill_changes_page(
    core: &NodeCore,
    mut reader: JournalReader<'_>,
    after: Option<Vec<u8>>,
    limit: usize,
) -> Result<ListingPage<v1::Change>, ReadError> {
    let began = Instant::now();
    let mut page = ListingPage { entries: Vec::new(), resume_after: after };
    let mut bytes = 0;
    loop {
        let ids = page_of_ids(core, RowTable::Journal, page.resume_after.as_deref(), IDS_PER_READ)?;
        if ids.is_empty() {
            return Ok(ListingPage { resume_after: None, ..page });
        }
        for id in ids {
            if JournalEntryId::parse(&id).is_some_and(|id| reader.may_match(id))
                && let Ok(row) = RowId::from_slice(&id)
            {
                if page.entries.len() >= limit || bytes >= limits::KEYS_PAGE_BYTES_MAX {
                    return Ok(page);
                }
                page.entries.extend(
                    reader
                        .view(&row)?
                        .map(changes::render)
                        .inspect(|change| bytes += change.encoded_len()),
                );
            }
            page.resume_after = Some(id);
        }
        if began.elapsed() > PAGE_TIME_MAX {
            return Ok(page);
        }
    }
}
