//! Paginated listings whose rows are read and filtered one by one.

use prost::Message;
use strongroom_audit::Operation;
use strongroom_base::limits;

use strongroom_model::{DecisionContext, ListScope, ReadError, ReadOutcome, RowId, RowTable};
use strongroom_node::{
    commit::{attempt::read, caller::UnverifiedCaller, errors},
    core::NodeCore,
};
use tonic::Status;

use super::{
    convert::{page_of_ids, parse_page_limit},
    markers::MarkerCodec,
};

/// One page of a listing: its entries, and the position after which the next page begins.
pub(super) struct ListingPage<T> {
    pub(super) entries: Vec<T>,
    /// The position, usually a row id, after which the next page of the listing begins. `None` on
    /// the last page.
    pub(super) resume_after: Option<Vec<u8>>,
}

/// A scan of a table's rows that fills one page of a listing.
#[derive(Clone, Copy)]
pub(super) struct TablePageScan<'a> {
    /// The table of the replicated state whose rows are listed.
    pub(super) table: RowTable,
    /// The row id after which the page begins, or `None` for the first page.
    pub(super) after: Option<&'a [u8]>,
    /// The page ends with the row that brings it to this many entries.
    pub(super) limit: usize,
}

impl TablePageScan<'_> {
    /// Fills the page. `view` returns the entries for a row, usually one or none.
    pub(super) fn run<T: Message, E: IntoIterator<Item = T>>(
        self,
        core: &NodeCore,
        view: impl FnMut(RowId) -> Result<E, ReadError>,
    ) -> Result<ListingPage<T>, ReadError> {
        self.fill(|after| page_of_ids(core, self.table, after, limits::POLICIES_PAGE_DEFAULT), view)
    }

    /// Like [`Self::run`], but reads only these rows of the table. They are in ascending order.
    pub(super) fn run_on<T: Message, E: IntoIterator<Item = T>>(
        self,
        rows: &[RowId],
        view: impl FnMut(RowId) -> Result<E, ReadError>,
    ) -> Result<ListingPage<T>, ReadError> {
        let ids_after = |after: Option<&[u8]>| {
            let rest = &rows[rows.partition_point(|row| Some(row.as_bytes()) <= after)..];
            Ok(rest.iter().take(self.limit).map(|row| row.as_bytes().to_vec()).collect())
        };
        self.fill(ids_after, view)
    }

    /// Fills the page from the rows that `ids_after` lists, some at a time.
    fn fill<T: Message, E: IntoIterator<Item = T>>(
        self,
        ids_after: impl Fn(Option<&[u8]>) -> Result<Vec<Vec<u8>>, ReadError>,
        mut view: impl FnMut(RowId) -> Result<E, ReadError>,
    ) -> Result<ListingPage<T>, ReadError> {
        let mut page =
            ListingPage { entries: Vec::new(), resume_after: self.after.map(<[u8]>::to_vec) };
        let mut bytes = 0;
        let mut rows_read = 0;
        loop {
            let ids = ids_after(page.resume_after.as_deref())?;
            if ids.is_empty() {
                return Ok(ListingPage { resume_after: None, ..page });
            }
            for id in ids {
                if page.entries.len() >= self.limit
                    || bytes >= limits::KEYS_PAGE_BYTES_MAX
                    || rows_read >= limits::POLICIES_SCAN_MAX
                {
                    return Ok(page);
                }
                if let Ok(row) = RowId::from_slice(&id) {
                    page.entries.extend(
                        view(row)?.into_iter().inspect(|entry| bytes += entry.encoded_len()),
                    );
                }
                rows_read += 1;
                page.resume_after = Some(id);
            }
        }
    }
}

/// Validates the requested page size for a list of users, roles, groups or policies.
pub(super) fn parse_iam_page_limit(limit: u32) -> Result<usize, Status> {
    parse_page_limit(limit, limits::POLICIES_PAGE_DEFAULT, limits::POLICIES_PAGE_MAX)
}

/// A request for a page of a listing whose permission can be limited to a path prefix.
pub(super) struct ScopedListRequest<'a, F> {
    /// The listing's operation, as which it is authorised, and to which its markers are bound.
    pub(super) operation: Operation,
    /// Restricts the listing to the users, roles, groups or policies under this IAM path. Empty
    /// means all.
    pub(super) path_prefix: &'a str,
    /// The request's fields that must be the same for every page.
    pub(super) filter: &'a F,
    /// The pagination marker from the previous page, or empty for the first.
    pub(super) marker: &'a str,
}

impl<F: Message> ScopedListRequest<'_, F> {
    /// Authorises the listing and calls `fill` with the marker's position. Returns the entries and
    /// the marker of the next page.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        core: &NodeCore,
        caller: &UnverifiedCaller,
        fill: impl Fn(
            &DecisionContext<'_>,
            &ListScope,
            Option<&[u8]>,
        ) -> Result<ListingPage<T>, ReadError>
        + Send
        + Sync,
    ) -> Result<(Vec<T>, String), Status> {
        if !self.path_prefix.is_empty() && !self.path_prefix.starts_with('/') {
            return Err(errors::invalid_argument("path_prefix", "must begin with a slash"));
        }
        let listing = MarkerCodec::new(self.operation, self.filter);
        let after = listing.decode_position(core, self.marker)?;
        let page = read(core, caller, self.operation, None, |ctx, by| {
            if_allowed(ListScope::new(ctx, by, self.operation, self.path_prefix), |scope| {
                fill(ctx, &scope, after.as_deref())
            })
        })
        .await?;
        Ok((page.entries, listing.next_marker(core, page.resume_after.as_deref())?))
    }
}

/// Calls `next` with the result of an access check if it passed, or else returns the refusal.
pub(super) fn if_allowed<A, R>(
    allowed: ReadOutcome<A>,
    next: impl FnOnce(A) -> Result<R, ReadError>,
) -> ReadOutcome<R> {
    match allowed? {
        Ok(allowed) => next(allowed).map(Ok),
        Err(refusal) => Ok(Err(refusal)),
    }
}
