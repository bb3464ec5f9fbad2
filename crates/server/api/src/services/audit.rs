//! The gRPC service `strongroom.v1.Audit`: searches, streams and proofs of the audit log, and its
//! settings and feeds.

mod changes;
mod feeds;
mod filter;
mod gaps;
mod other_keys;
mod proof;
mod search;
mod settings;

use std::{
    collections::BTreeSet,
    ops::Range,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use strongroom_audit::Operation;
use strongroom_base::{AuditSequence, limits};
use strongroom_jobs::audit::ArchiveReader;
use strongroom_model::{
    self as model, AuthenticatedCaller, DecisionContext, KeyReadScope, ReadOutcome,
    search_names::CallerName,
};
use strongroom_node::{
    commit::{
        attempt::{self, acquire_search_slot, read},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
    monitoring::metrics::NodeLimit,
    secrets::{lifecycle::NodePhase, work_deadline::WorkDeadline},
};
use strongroom_operations::Reason;
use strongroom_state::ScanOrder;
use strongroom_wire::v1;
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use self::{
    filter::AuditEventFilter,
    search::{AuditPageRequest, ResolvedAuditFilter, UnconfirmedNames},
};
use super::{convert::parse_page_limit, handler::HandlerError, usage::wait_for_verified_audit_log};

/// How often a `TailEvents` stream is authorised again while there are no new events.
const TAIL_REAUTHORISE_INTERVAL: Duration = Duration::from_secs(5);
/// Time limit for finding one page of a `TailEvents` stream.
const TAIL_PAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Capacity of a `TailEvents` stream's channel: pages that wait for a slow reader, and one slot for
/// the final status.
const TAIL_CHANNEL_CAPACITY: usize = 2;
/// A `TailEvents` stream is closed if its reader accepts nothing for this long.
const TAIL_STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of events in one page of a `TailEvents` stream.
const TAIL_PAGE_EVENTS_MAX: usize = 200;

/// Implements the gRPC service `strongroom.v1.Audit`, which reads and configures the audit log.
#[derive(Clone)]
pub(crate) struct AuditService {
    core: Arc<NodeCore>,
    /// Limits how many `TailEvents` streams can follow the audit log on this node at one time.
    tail_permits: Arc<Semaphore>,
}

impl AuditService {
    #[must_use]
    pub(crate) fn new(core: Arc<NodeCore>) -> Self {
        Self { core, tail_permits: Arc::new(Semaphore::new(limits::TAILS_MAX)) }
    }
}

/// A page of audit search results, and where the next page begins.
struct AuditEventPage {
    events: Vec<v1::Event>,
    /// The audit event at which the next page of the search begins, or `None` if this page is the
    /// last.
    next_sequence: Option<AuditSequence>,
    /// Size of the audit log that was searched.
    size: AuditSequence,
    /// The sequence numbers that this page has searched.
    covered: Range<u64>,
    /// Number of events that later pages still have to search.
    remaining: u64,
    /// Whether the search skipped events that no longer exist.
    lacks_events: bool,
    /// Number of events for which it can't be determined whether they match.
    unreadable_events: u32,
    /// Earlier histories whose archives have events in this page's period that a restore did not
    /// bring back.
    lost_histories: Vec<String>,
    /// The filter's names that neither the state nor this page has shown to exist.
    unconfirmed: UnconfirmedNames,
    /// The keys that the filter's aliases and tag have selected.
    selected: v1::SearchedNames,
}

impl AuditEventPage {
    /// Tells the client what the names in `filter` stand for.
    fn searched_names(&self, filter: &AuditEventFilter) -> v1::SearchedNames {
        v1::SearchedNames { unconfirmed: self.unconfirmed.texts(filter), ..self.selected.clone() }
    }
}

/// Returns an earlier deadline for reading the archive, so that the caller can still be told if the
/// archive does not respond.
fn archive_deadline(deadline: Instant) -> Instant {
    Instant::now() + deadline.saturating_duration_since(Instant::now()) / 4 * 3
}

/// Authorises the caller, and searches the audit log and its archive for one page of matching
/// events, on a blocking thread.
async fn search_audit_page(
    core: &Arc<NodeCore>,
    caller: &UnverifiedCaller,
    operation: Operation,
    filter: &Arc<AuditEventFilter>,
    search: AuditPageRequest,
) -> Result<AuditEventPage, Status> {
    wait_for_verified_audit_log(core, caller).await?;
    // First check the caller's rights and resolve the names in the filter. Then read the leaves,
    // which are many, on a separate thread.
    let (node, wanted) = (Arc::clone(core), Arc::clone(filter));
    let resolve = move |ctx: &DecisionContext<'_>, by: &AuthenticatedCaller| -> ReadOutcome<_> {
        let Some(secrets) = node.lifecycle.secrets() else {
            return Ok(Err(model::Refusal::Unauthenticated));
        };
        let found = ResolvedAuditFilter::new(&node, ctx, by, operation, &wanted)?;
        Ok(found.map(|found| (found, secrets.generation)))
    };
    let ((found, generation), search_slot) = if operation == Operation::ListEvents {
        // A tag is resolved from the tags of all keys, which takes a search slot of its own.
        let resolved = attempt::search(core, caller, operation, resolve).await?;
        (resolved, acquire_search_slot(core, caller).await?)
    } else {
        // A stream waits first, so that no event can arrive long after its rights were checked.
        let search_slot = acquire_search_slot(core, caller).await?;
        (read(core, caller, operation, None, resolve).await?, search_slot)
    };
    let is_guess = found.is_caller_a_guess && search.is_first;
    if filter
        .lost_history
        .is_some_and(|id| !found.earlier_histories.iter().any(|it| it.history == id))
    {
        return Err(errors::invalid_argument(
            "filter.lost_history",
            "must be the history in an event RestoreBackup",
        ));
    }
    let is_exposed = |it: &model::EarlierHistory| {
        Some(it.history) == filter.lost_history && it.exposed_audit_key.is_some()
    };
    if found.earlier_histories.iter().any(is_exposed) {
        return Err(errors::invalid_argument(
            "filter.lost_history",
            "must not be a history from before a compromise, because the attacker can sign its events",
        ));
    }
    let (searching, wanted) = (Arc::clone(core), Arc::clone(filter));
    let (deadline, runtime) = (caller.deadline().0, Handle::current());
    let page = search_slot
        .spawn(move || {
            let patience = WorkDeadline::new(&searching.lifecycle, generation, deadline);
            let archive = ArchiveReader::new(
                &searching,
                &found.retention,
                runtime,
                archive_deadline(deadline),
            );
            search::search_audit_events(&searching, &archive, (&found, &wanted), search, &patience)
        })
        .await
        .map_err(|_| errors::fault("a search of the audit log failed unexpectedly"))??;
    if !core.lifecycle.may_release(generation) {
        return Err(errors::sealed(core.lifecycle.phase().name()));
    }
    // Such a name is far more often mistyped than that of a session or certificate, and has no
    // index. So nobody has to wait for a search of the whole archive.
    if is_guess && page.unconfirmed.caller {
        return Err(errors::refused(&CallerName::not_found_refusal(&filter.caller_text)));
    }
    Ok(page)
}

serve!(AuditService: audit_server::Audit {
    type TailEventsStream = ReceiverStream<Result<v1::TailEventsResponse, Status>>;

    async fn tail_events(
        &self,
        request: Request<v1::TailEventsRequest>,
    ) -> Result<Response<Self::TailEventsStream>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let mut filter = AuditEventFilter::new(request.filter.unwrap_or_default())?;
        if filter.lost_history.is_some() {
            return Err(errors::invalid_argument("filter.lost_history", "is only for ListEvents"));
        }
        if filter.keys.tag.is_some() {
            return Err(errors::invalid_argument("filter.tag", "is only for ListEvents"));
        }
        filter.clear_time_range();
        let from = if request.from_end { None } else { Some(AuditSequence(request.from_sequence)) };
        // Check the rights first, so that an unauthorised caller is refused at once and takes no
        // stream slot.
        let (from, scope) = authorise_tail(&self.core, &caller, &filter, from).await?;
        // Readers limited to one key get only half of the slots, so that teams can't displace those
        // who watch the whole cluster.
        if scope != KeyReadScope::All && self.tail_permits.available_permits() <= limits::TAILS_MAX / 2 {
            self.core.monitoring.metrics.count_limit_hit(NodeLimit::EventStreams);
            return Err(errors::overloaded("streams of events"));
        }
        let permit = Arc::clone(&self.tail_permits).try_acquire_owned().map_err(|_| {
            self.core.monitoring.metrics.count_limit_hit(NodeLimit::EventStreams);
            errors::overloaded("streams of events")
        })?;
        let all_gaps = gaps::all_gaps(&self.core)?;
        let seen = if request.from_end { &[][..] } else { &request.position };
        let resumed = self.core.replica.state.read(|it| gaps::resume(it, from.0, seen, &all_gaps));
        let (from, replaced) = resumed.map_err(|error| errors::internal(&error))?;
        let is_resumed = !seen.is_empty();
        let (pages, stream) = mpsc::channel(TAIL_CHANNEL_CAPACITY);
        let (core, filter) = (Arc::clone(&self.core), Arc::new(filter));
        tokio::spawn(AuditEventTail { core, caller, filter, is_resumed, pages, _permit: permit }.run(AuditSequence(from), replaced));
        Ok(Response::new(ReceiverStream::new(stream)))
    }
});

impl AuditService {
    /// Handles `ListEvents`: returns a page of the audit events that match a filter.
    async fn list_events(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListEventsRequest,
    ) -> Result<v1::ListEventsResponse, HandlerError> {
        let limit =
            parse_page_limit(request.limit, limits::EVENTS_PAGE_DEFAULT, limits::EVENTS_PAGE_MAX)?;
        let filter = Arc::new(AuditEventFilter::new(request.filter.unwrap_or_default())?);
        let order = if request.ascending { ScanOrder::Ascending } else { ScanOrder::Descending };
        let at = match request.page_token.as_str() {
            "" => None,
            token => Some(search::decode_page_token(token, order).ok_or_else(|| {
                errors::invalid_argument("page_token", "must be the next_page_token of a page")
            })?),
        };
        let search = AuditPageRequest { order, at, limit, is_first: at.is_none() };
        let found =
            search_audit_page(&self.core, &caller, Operation::ListEvents, &filter, search).await?;
        let mut gaps = gaps::all_gaps(&self.core)?;
        gaps.retain(|gap| {
            filter.lost_history.is_none()
                && filter.from.0 <= gap.until_ms
                && gaps::touches(gap, found.covered.start, found.covered.end)
        });
        Ok(v1::ListEventsResponse {
            names: Some(found.searched_names(&filter)),
            gaps,
            reports_gaps: true,
            next_page_token: found
                .next_sequence
                .map(|at| search::encode_page_token(at, order))
                .unwrap_or_default(),
            events: found.events,
            lacks_events: found.lacks_events,
            unreadable_events: found.unreadable_events,
            lost_histories: found.lost_histories,
            searched_items: true,
            remaining_events: found.remaining,
        })
    }
}

/// Authorises a `TailEvents` stream. Returns where it begins, at `from` or at the end of the audit
/// log, and which keys the caller may see.
async fn authorise_tail(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    filter: &AuditEventFilter,
    from: Option<AuditSequence>,
) -> Result<(AuditSequence, KeyReadScope), Status> {
    let size = Mutex::new(0);
    let scope = read(core, caller, Operation::TailEvents, None, |ctx, by| {
        let resolved = ResolvedAuditFilter::new(core, ctx, by, Operation::TailEvents, filter)?;
        *size.lock().unwrap_or_else(PoisonError::into_inner) = *core.replica.audit_size.borrow();
        Ok(resolved.map(|resolved| resolved.scope))
    })
    .await?;
    let end = AuditSequence(size.into_inner().unwrap_or_else(PoisonError::into_inner));
    Ok((from.unwrap_or(end), scope))
}

/// A `TailEvents` stream that sends new audit events to one caller.
struct AuditEventTail {
    core: Arc<NodeCore>,
    /// The reader of the audit event stream, who is authorised again for each page.
    caller: UnverifiedCaller,
    /// The conditions that an audit event must meet to be streamed.
    filter: Arc<AuditEventFilter>,
    /// Whether the stream continues an earlier one.
    is_resumed: bool,
    /// Sends pages of audit events, and a final error, to the gRPC response stream.
    pages: mpsc::Sender<Result<v1::TailEventsResponse, Status>>,
    /// Counts this stream against the node's limit on concurrent `TailEvents` streams.
    _permit: OwnedSemaphorePermit,
}

impl AuditEventTail {
    /// Streams audit events from `next` on, until the reader leaves, an error occurs, or the node
    /// is sealed or shuts down.
    async fn run(self, next: AuditSequence, replaced: Option<v1::AuditGap>) {
        let mut phases = self.core.lifecycle.watch();
        let mut draining = self.core.draining.subscribe();
        let ended = tokio::select! {
            ended = self.follow(next, replaced) => ended,
            // Stop as soon as the node is sealed, whatever the stream is waiting for.
            _ = phases.wait_for(|phase| !phase.has_secrets()) => {
                Some(errors::sealed(NodePhase::Sealed.name()))
            }
            _ = draining.wait_for(|draining| *draining) => {
                Some(errors::unavailable(Reason::ShuttingDown, "this node is shutting down"))
            }
        };
        if let Some(status) = ended {
            // If the reader has stalled, there is no room for the error, and the stream just ends.
            let _ = self.pages.try_send(Err(status));
        }
    }

    /// Sends pages until the reader is gone (`None`) or an error ends the stream. The first one reports
    /// the gap `replaced`.
    async fn follow(
        &self,
        mut next: AuditSequence,
        mut replaced: Option<v1::AuditGap>,
    ) -> Option<Status> {
        let (start, mut reported) = (next.0, BTreeSet::new());
        let mut size = self.core.replica.audit_size.subscribe();
        let mut is_first = !self.is_resumed;
        loop {
            // Wait for room in the channel first, so that the access check is recent when the
            // events are sent.
            let room = match tokio::time::timeout(TAIL_STALL_TIMEOUT, self.pages.reserve()).await {
                Ok(Ok(room)) => room,
                Ok(Err(_)) => return None,
                Err(_) => {
                    self.core.monitoring.metrics.count_limit_hit(NodeLimit::EventStall);
                    return Some(errors::overloaded("events that are not read"));
                }
            };
            let search = AuditPageRequest {
                order: ScanOrder::Ascending,
                at: Some(next),
                limit: TAIL_PAGE_EVENTS_MAX,
                is_first: std::mem::take(&mut is_first),
            };
            let caller = self.caller.with_deadline(Instant::now() + TAIL_PAGE_TIMEOUT);
            let found =
                search_audit_page(&self.core, &caller, Operation::TailEvents, &self.filter, search)
                    .await;
            let page = found.and_then(|found| {
                next = found.next_sequence.unwrap_or(found.size).max(next);
                let mut gaps = gaps::all_gaps(&self.core)?;
                gaps.retain(|it| {
                    gaps::touches(it, start, next.0) && reported.insert(it.message.clone())
                });
                gaps.extend(replaced.take());
                let position = self.core.replica.state.read(|it| gaps::position(it, next.0));
                let page = v1::TailEventsResponse {
                    names: Some(found.searched_names(&self.filter)),
                    events: found.events,
                    next_sequence: next.0,
                    lacks_events: found.lacks_events,
                    unreadable_events: found.unreadable_events,
                    gaps,
                    position: position.map_err(|error| errors::internal(&error))?,
                };
                Ok((page, found.next_sequence.is_some()))
            });
            let (page, more) = match page {
                Ok(page) => page,
                Err(status) => {
                    drop(room);
                    return Some(status);
                }
            };
            room.send(Ok(page));
            if more {
                continue;
            }
            tokio::select! {
                _ = tokio::time::timeout(TAIL_REAUTHORISE_INTERVAL, size.wait_for(|size| *size > next.0)) => {}
                () = self.pages.closed() => return None,
            }
        }
    }
}
