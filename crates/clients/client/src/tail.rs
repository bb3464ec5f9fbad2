//! Follows the audit log as new events are appended, like `tail -f`.

use std::time::Instant;

use rand::random;
use tonic::{Status, Streaming};

use crate::{
    attempt::stub,
    balance::{Attempt, Presence},
    client::Client,
    error::Error,
    proto::{EventFilter, TailEventsRequest, TailEventsResponse, audit_client::AuditClient},
    repeats::{CallProperties, Repeat},
    retry::{self, Next},
};

/// The position in the audit log at which a tail starts or resumes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TailStart {
    /// The event with this sequence number.
    Sequence(u64),
    /// The next event that is appended.
    End,
}

/// An open stream of events, and the handle that detects when its node stops responding.
type OpenTailStream = (Streaming<TailEventsResponse>, Presence);

/// Follows the audit log. If its stream breaks, it opens a new one on another node and resumes at
/// the same position.
pub struct EventTail {
    /// The client with which the stream of audit events is opened and reopened.
    client: Client,
    /// Selects the audit events that the stream returns.
    filter: EventFilter,
    /// The position in the audit log at which the next stream starts. It advances with each
    /// response.
    from: TailStart,
    /// Identifies the log up to `from`, so that a node notices if a restore has replaced it.
    position: Vec<u8>,
    /// The open stream of audit events from a node, or `None` before the first read and after a
    /// failure.
    stream: Option<OpenTailStream>,
}

impl EventTail {
    pub(crate) fn new(client: Client, filter: EventFilter, from: TailStart) -> Self {
        Self { client, filter, from, position: Vec::new(), stream: None }
    }

    /// Waits for the next response in the stream, which may contain no events. There is no timeout
    /// while the log is idle. Cancelling the returned future loses no event.
    ///
    /// If a tail started at the end of the log and broke before its first response, it starts at
    /// the new end. After a restore or a rollback of the cluster, it goes back to the first new event,
    /// and the response has a gap.
    ///
    /// # Errors
    ///
    /// Returns an [`Error`] if the service refuses, or if no node could be reached within the call
    /// timeout. The next call tries again.
    pub async fn next(&mut self) -> Result<TailEventsResponse, Error> {
        let mut failing_since: Option<Instant> = None;
        let mut round = 0;
        loop {
            let (started_at, was_open) = (Instant::now(), self.stream.is_some());
            let error = match self.receive_next().await {
                Ok(response) => {
                    self.from = TailStart::Sequence(response.next_sequence);
                    self.position.clone_from(&response.position);
                    return Ok(response);
                }
                Err(error) => error,
            };
            self.stream = None;
            round += 1;
            let wait = match retry::next(&error, Repeat::Harmless) {
                Next::Stop => return Err(error),
                Next::After(delay) => delay,
                Next::Elsewhere | Next::ElsewhereOrLater(_) => retry::backoff(round, random()),
            };
            // Opening a stream already retries for the whole call timeout, so that time counts as
            // failing.
            let failed_at = if was_open { Instant::now() } else { started_at };
            let since = *failing_since.get_or_insert(failed_at);
            if since.elapsed() + wait > self.client.timeout() {
                return Err(error);
            }
            tokio::time::sleep(wait).await;
        }
    }

    /// Receives one response from the stream of audit events, and opens the stream first if
    /// necessary. Fails if the node is lost.
    async fn receive_next(&mut self) -> Result<TailEventsResponse, Error> {
        let (stream, presence) = match &mut self.stream {
            Some(open) => open,
            None => {
                let open = open_tail_stream(&self.client, &self.filter, self.from, &self.position);
                self.stream.insert(open.await?)
            }
        };
        let message = tokio::select! {
            message = stream.message() => message,
            // A suspended node does not break its connections, so its silence must be detected.
            () = presence.lost() => Err(Status::unavailable("the node stopped answering")),
        };
        let status = match message {
            Ok(Some(response)) => return Ok(response),
            // A node that shuts down ends its streams.
            Ok(None) => Status::unavailable("the stream ended"),
            Err(status) => status,
        };
        Err(Error::from_status(&status, self.client.timeout()))
    }
}

/// Opens the event stream on any node that accepts the request.
async fn open_tail_stream(
    client: &Client,
    filter: &EventFilter,
    from: TailStart,
    position: &[u8],
) -> Result<OpenTailStream, Error> {
    let (from_sequence, from_end) = match from {
        TailStart::Sequence(sequence) => (sequence, false),
        TailStart::End => (0, true),
    };
    let message = TailEventsRequest {
        filter: Some(filter.clone()),
        from_sequence,
        from_end,
        position: position.to_vec(),
    };
    let send = |attempt: Attempt| {
        // The request has no deadline, because that would apply to the whole stream.
        let request = client.credentials().request(message.clone(), attempt.request_id);
        async move {
            let mut stub = stub!(AuditClient, attempt.connection);
            let stream = stub.tail_events(request).await?.into_inner();
            Ok((stream, attempt.presence))
        }
    };
    // Don't fail fast: the caller of a tail expects to wait.
    let plan = client.plan(CallProperties::CHANGES_NOTHING).with_fail_fast(false);
    client.pool().call(&plan, send).await
}
