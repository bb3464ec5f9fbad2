//! The calls that create, update, delete and list audit feeds.

use strongroom_audit::Operation;
use strongroom_base::UnixMillis;
use strongroom_crypto::SecretBytes;
use strongroom_jobs::{
    audit::feeds::{
        ExportFormat, FeedDestinationError, ReceiverUrl, certificate_expiry, open_destination,
    },
    backup::probe,
};
use strongroom_model::{
    self as model, AuditFeedState, AuditRetentionState, FeedStart, FeedTarget, ObjectStoreAccess,
};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit, read},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
};
use strongroom_operations::Reason;
use strongroom_state::{ScanOrder, TablesError, window};
use strongroom_wire::v1;
use tonic::Status;
use zeroize::Zeroize as _;

use super::{AuditService, search::locate_time, settings::read_audit_retention};
use crate::services::{backup::schedule::parse_store_access, handler::HandlerError};

/// Refuses an audit feed's name unless it has 1 to 64 letters, digits, hyphens and underscores.
fn require_valid_feed_name(name: &str) -> Result<(), Status> {
    let is_name = (1..=64).contains(&name.len())
        && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it));
    is_name
        .then_some(())
        .ok_or_else(|| errors::invalid_argument("name", "must be 1 to 64 letters, digits, - and _"))
}

/// Wraps a feed request, so that its secrets are wiped however the call ends.
struct ZeroizingFeedRequest(v1::CreateAuditFeedRequest);

impl Drop for ZeroizingFeedRequest {
    fn drop(&mut self) {
        self.0.header.zeroize();
        self.0.client_identity.zeroize();
        if let Some(store) = &mut self.0.object_store {
            store.secret_access_key.zeroize();
        }
    }
}

/// Validates a feed request, and converts it to a `FeedTarget`. Moves the secrets into protected
/// memory before anything can fail.
fn parse_feed_target(request: v1::CreateAuditFeedRequest) -> Result<FeedTarget, Status> {
    let v1::CreateAuditFeedRequest { name, destination, format, ca, every_seconds, .. } = request;
    let header = SecretBytes::take_from(request.header.into_bytes());
    let client_identity = SecretBytes::take_from(request.client_identity.into_bytes());
    let (store, is_server) = (
        parse_store_access(&destination, request.object_store)?,
        ReceiverUrl::is_server_destination(&destination),
    );
    require_valid_feed_name(&name)?;
    let (usual_format, usual_seconds) = if is_server { ("json", 1) } else { ("cloudtrail", 60) };
    let format = if format.is_empty() { usual_format.to_owned() } else { format };
    let form: ExportFormat =
        format.parse().map_err(|problem| errors::invalid_argument("format", problem))?;
    let problems = [
        (every_seconds > 3600, "every_seconds", "must be at most 3600"),
        (ca.len() > 32 << 10, "ca", "must be at most 32 KiB long"),
        (header.expose().len() > 8 << 10, "header", "must be at most 8 KiB long"),
        (
            client_identity.expose().len() > 16 << 10,
            "client_identity",
            "must be at most 16 KiB long",
        ),
        (!is_server && !client_identity.is_empty(), "client_identity", "is only for a server"),
        (!is_server && !ca.is_empty(), "ca", "is only for a server"),
        (!is_server && !header.expose().is_empty(), "header", "is only for HTTP"),
        (
            store.is_some() && (is_server || destination.starts_with('/')),
            "object_store",
            "is only for a bucket",
        ),
        (is_server && !request.key_id.is_empty(), "key_id", "is only for a directory or a bucket"),
        (request.replace && request.from_start, "from_start", "is only for a new feed"),
    ];
    if let Some((_, field, problem)) = problems.into_iter().find(|it| it.0) {
        return Err(errors::invalid_argument(field, problem));
    }
    let [endpoint, region, access_key_id] = Default::default();
    let access = store.unwrap_or(ObjectStoreAccess {
        endpoint,
        region,
        ca,
        access_key_id,
        secret_access_key: header,
    });
    let every_ms = 1000 * if every_seconds == 0 { usual_seconds } else { every_seconds };
    // During a rolling upgrade, a leader of the previous release may deliver the feed.
    let stored_event_names = if form == ExportFormat::Json { "" } else { "aws" }.to_owned();
    Ok(FeedTarget {
        name,
        format,
        destination,
        access,
        client_identity,
        every_ms,
        stored_event_names,
    })
}

impl AuditService {
    /// Validates and commits a new audit feed, or one that replaces a feed of the same name.
    pub(super) async fn create_audit_feed(
        &self,
        caller: UnverifiedCaller,
        request: v1::CreateAuditFeedRequest,
    ) -> Result<v1::CreateAuditFeedResponse, HandlerError> {
        let core = &self.core;
        let v1::CreateAuditFeedRequest { replace, from_start, .. } = request;
        let key = model::KeyReference::parse_optional("key_id", &request.key_id);
        let target = parse_feed_target(request)?;
        let key = key?;
        // Authorise first, so that other callers can't learn from the errors what the configuration
        // allows.
        let retention = read_audit_retention(core, &caller, Operation::CreateAuditFeed).await?;
        let start = match (replace, from_start) {
            (true, _) => FeedStart::Replaced,
            (false, true) => FeedStart::Oldest(first_event_since(core, &retention, UnixMillis(0))?),
            (false, false) => FeedStart::Now(*core.replica.audit_size.borrow()),
        };
        validate_and_commit_feed(core, &caller, &target, key.as_ref(), start, true).await?;
        Ok(v1::CreateAuditFeedResponse {})
    }

    /// Changes the given settings of an audit feed and keeps the others. Can also rewind its
    /// delivery to an earlier time.
    pub(super) async fn update_audit_feed(
        &self,
        caller: UnverifiedCaller,
        request: v1::UpdateAuditFeedRequest,
    ) -> Result<v1::UpdateAuditFeedResponse, HandlerError> {
        let core = &self.core;
        let mut wiped = ZeroizingFeedRequest(request.feed.unwrap_or_default());
        let requested = &mut wiped.0;
        require_valid_feed_name(&requested.name)?;
        if requested.replace || requested.from_start {
            return Err(errors::invalid_argument("feed", "can't have replace or from_start").into());
        }
        if request.rewind_to_ms > core.clock.now().0 {
            return Err(errors::invalid_argument("rewind_to_ms", "must be in the past").into());
        }
        let retention = read_audit_retention(core, &caller, Operation::UpdateAuditFeed).await?;
        let feeds = read_feeds(core, &caller, Operation::UpdateAuditFeed).await?;
        let current = feeds.into_iter().find(|feed| feed.row.target.name == requested.name);
        let current = current.ok_or_else(|| errors::refused(&model::Refusal::FeedNotFound))?;
        let names_destination = !requested.destination.is_empty();
        fill_unset_settings(requested, &current)?;

        let key = model::KeyReference::parse_optional("key_id", &requested.key_id);
        let target = parse_feed_target(std::mem::take(requested))?;
        let rewind_to = (request.rewind_to_ms > 0)
            .then(|| first_event_since(core, &retention, UnixMillis(request.rewind_to_ms)))
            .transpose()?;
        let start = FeedStart::Updated { based_on: current.row.set_at, rewind_to };
        let key = key?;
        let oldest = first_event_since(core, &retention, UnixMillis(0))?;
        validate_and_commit_feed(core, &caller, &target, key.as_ref(), start, names_destination)
            .await?;
        let pruned_before = rewind_to.filter(|first| *first <= oldest).unwrap_or(0);
        Ok(v1::UpdateAuditFeedResponse { pruned_before })
    }

    /// Handles `DeleteAuditFeed`: stops the delivery of audit events to another system.
    pub(super) async fn delete_audit_feed(
        &self,
        caller: UnverifiedCaller,
        request: v1::DeleteAuditFeedRequest,
    ) -> Result<v1::DeleteAuditFeedResponse, HandlerError> {
        require_valid_feed_name(&request.name)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::delete_audit_feed(ctx, by, &request.name)
        })
        .await?;
        Ok(v1::DeleteAuditFeedResponse {})
    }

    /// Returns each audit feed's settings and delivery progress, sorted by name and without
    /// secrets.
    pub(super) async fn list_audit_feeds(
        &self,
        caller: UnverifiedCaller,
        _: v1::ListAuditFeedsRequest,
    ) -> Result<v1::ListAuditFeedsResponse, HandlerError> {
        let feeds = read_feeds(&self.core, &caller, Operation::ListAuditFeeds).await?;
        let size = *self.core.replica.audit_size.borrow();
        let shown =
            feeds.iter().map(|AuditFeedState { row, is_paused, is_held, .. }| v1::AuditFeed {
                name: row.target.name.clone(),
                destination: row.target.destination.clone(),
                format: row.target.format.clone(),
                endpoint: row.target.access.endpoint.clone(),
                every_seconds: row.target.every_ms / 1000,
                next_sequence: row.progress.next_sequence,
                waiting: size.saturating_sub(row.progress.next_sequence),
                lost: row.progress.lost_events,
                problem: if *is_held {
                    model::Refusal::HeldByMigration.to_string()
                } else {
                    row.progress.problem.clone()
                },
                rests: *is_paused,
                has_header: ReceiverUrl::is_server_destination(&row.target.destination)
                    && !row.target.access.secret_access_key.is_empty(),
                has_ca: !row.target.access.ca.is_empty(),
                client_certificate_expires_ms: certificate_expiry(&row.target)
                    .unwrap_or_default()
                    .0,
                key_id: row.key.map(|key| key.to_string()).unwrap_or_default(),
            });
        let mut feeds: Vec<_> = shown.collect();
        feeds.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(v1::ListAuditFeedsResponse { feeds })
    }
}

/// Fills the empty settings of an update request with the feed's current ones. Refuses a new
/// destination that would receive the feed's existing credentials.
fn fill_unset_settings(
    requested: &mut v1::CreateAuditFeedRequest,
    current: &AuditFeedState,
) -> Result<(), Status> {
    let FeedTarget { destination, format, access, client_identity, every_ms, .. } =
        &current.row.target;
    let keep = |requested: &mut String, current: &str| {
        if requested.is_empty() {
            current.clone_into(requested);
        }
    };
    let secret = str::from_utf8(access.secret_access_key.expose()).unwrap_or_default();
    keep(&mut requested.destination, destination);
    let kind = |destination: &str| {
        (
            ReceiverUrl::is_server_destination(destination),
            destination.starts_with('/'),
            destination.starts_with("syslog"),
        )
    };
    if kind(&requested.destination) != kind(destination) {
        return Err(errors::invalid_argument(
            "destination",
            "is of another kind than the present one: replace the feed instead",
        ));
    }
    // Otherwise an administrator could have the secret sent to a server of their own.
    let is_given = !requested.header.is_empty() || requested.object_store.is_some();
    if requested.destination != *destination && !secret.is_empty() && !is_given {
        return Err(errors::invalid_argument(
            "destination",
            "can be changed only with a header or the keys of a store, because the feed has a secret",
        ));
    }
    // Otherwise the certificate could authenticate the nodes to a server for which it was not
    // meant.
    if requested.destination != *destination
        && !client_identity.is_empty()
        && requested.client_identity.is_empty()
    {
        return Err(errors::invalid_argument(
            "destination",
            "can be changed only with a client certificate, because the feed has one",
        ));
    }
    keep(&mut requested.format, format);
    keep(&mut requested.key_id, &current.row.key.map(|key| key.to_string()).unwrap_or_default());
    keep(
        &mut requested.client_identity,
        str::from_utf8(client_identity.expose()).unwrap_or_default(),
    );
    if requested.every_seconds == 0 {
        requested.every_seconds = every_ms / 1000;
    }
    if ReceiverUrl::is_server_destination(destination) {
        keep(&mut requested.ca, &access.ca);
        keep(&mut requested.header, secret);
    } else if !access.access_key_id.is_empty() {
        let store = requested.object_store.get_or_insert_with(|| v1::ObjectStore {
            access_key_id: access.access_key_id.clone(),
            secret_access_key: secret.to_owned(),
            ..Default::default()
        });
        keep(&mut store.endpoint, &access.endpoint);
        keep(&mut store.region, &access.region);
        keep(&mut store.ca, &access.ca);
    }
    Ok(())
}

/// Returns the first readable event committed at or after `time`, or one shortly before it.
fn first_event_since(
    core: &NodeCore,
    retention: &AuditRetentionState,
    time: UnixMillis,
) -> Result<u64, Status> {
    let first = core.replica.state.read(|tables| {
        let archived =
            window::find_segment(tables, retention.first_archived(), ScanOrder::Ascending)?
                .map_or(u64::MAX, |it| it.events.start);
        let oldest = window::first_unpruned(tables)?.min(archived);
        Ok::<_, TablesError>(locate_time(tables, time)?.start.max(oldest))
    });
    first.map_err(|error| errors::internal(&error))
}

/// Checks that every node's configuration allows an audit feed's destination, and commits the feed.
async fn validate_and_commit_feed(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    target: &FeedTarget,
    key: Option<&model::KeyReference>,
    start: FeedStart,
    names_destination: bool,
) -> Result<(), Status> {
    open_destination(&core.config.feeds, core.config.cluster.id, target).map_err(|error| {
        match error {
            FeedDestinationError::Invalid(problem) => {
                errors::invalid_argument("destination", &problem)
            }
            FeedDestinationError::NotAllowed(..) => {
                errors::precondition(Reason::FeedPlaceRefused, format!("the destination {error}"))
            }
        }
    })?;
    let forbidding = strongroom_node::cluster::settings::forbidding_members(core, |config| {
        let opened = open_destination(config, core.config.cluster.id, target);
        matches!(opened, Err(FeedDestinationError::NotAllowed(..)))
    });
    if let Some(nodes) = forbidding {
        let message = format!("the section [feeds] of {nodes} does not allow the destination");
        return Err(errors::precondition(Reason::FeedPlaceRefused, message));
    }
    if names_destination && target.destination.starts_with('/') {
        // Do a dry run first, so that no node writes to the directory before the change has its
        // approval.
        let is_allowed = read(core, caller, Operation::CreateAuditFeed, None, |ctx, by| {
            Ok(Ok(model::set_audit_feed(ctx, by, target, key, start)?.result.is_ok()))
        });
        if is_allowed.await? {
            probe::create_feed_store(core, &target.destination, caller.deadline().0).await;
        }
    }
    commit(core, caller, RequestEffect::Change, |ctx, by, _| {
        model::set_audit_feed(ctx, by, target, key, start)
    })
    .await
}

/// Reads all feeds, if the caller is allowed to perform `operation`.
pub(super) async fn read_feeds(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    operation: Operation,
) -> Result<Vec<AuditFeedState>, Status> {
    read(core, caller, operation, None, |ctx, by| {
        match model::check_operation_allowed(ctx, by, operation, None)? {
            Ok(()) => model::audit_feeds(ctx).map(Ok),
            Err(refusal) => Ok(Err(refusal)),
        }
    })
    .await
}
