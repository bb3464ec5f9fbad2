//! The filter of an audit log search.

use std::{collections::BTreeSet, net::IpAddr};

use prost::Message as _;
use strongroom_audit::{AuditEventKind, AuditLeaf, LeafOutcome, Operation};
use strongroom_base::{CertificateId, HistoryId, PrincipalId, RequestId, TokenId, UnixMillis};
use strongroom_crypto::{AccessKeyId, SecretBytes};
use strongroom_model::{
    DecisionContext, ReadError, access_key_owner, find_certificate,
    search_names::{CallerDetail, CallerName, KeyName, KeySelection, SEARCHED_KEYS_MAX},
    shorten_text, token_owner,
};
use strongroom_node::commit::errors;
use strongroom_operations::SHORTENED_MARKER;
use strongroom_store_proto::store::AuditBody;
use strongroom_wire::{
    events::{self, SingleOperation},
    v1,
};
use tonic::Status;

use crate::services::handler::HandlerError;

/// The conditions that audit events must meet in a search.
pub(super) struct AuditEventFilter {
    /// Matches only audit events that involve one of these keys, unless it is empty.
    pub(super) keys: KeySelection,
    /// Whether the request asks for events that show nothing about other keys.
    pub(super) hides_other_keys: bool,
    /// Matches only audit events of requests by this caller.
    pub(super) caller: Option<CallerName>,
    /// The caller and the credential as the request names them, for messages.
    pub(super) caller_text: String,
    pub(super) credential_text: String,
    /// The names of the operations whose audit events match. If it is empty, all do.
    operations: BTreeSet<&'static str>,
    /// Matches only refused requests if `true`, and only successful ones if `false`.
    refused: Option<bool>,
    /// Matches only audit events committed at or after this time.
    pub(super) from: UnixMillis,
    /// Matches only audit events committed before this time. 0 means no limit.
    pub(super) to: UnixMillis,
    /// Matches only one kind of audit event: key operation, denial, administration or ceremony.
    kind: Option<AuditEventKind>,
    /// The request id. Like the address, credential and context, it is in the encrypted part of an
    /// event.
    request_id: Option<RequestId>,
    source_address: Option<IpAddr>,
    /// Matches only audit events of requests made with this access key, token or certificate.
    credential: Option<CredentialFilter>,
    /// The pairs that an audit event's encryption context must all contain.
    encryption_context: Vec<(String, String)>,
    /// Matches events that signed a message with any of these digests.
    digests: Vec<String>,
    /// Whether to search only the events that are on the nodes, and skip the archive.
    pub(super) without_archive: bool,
    /// If set, searches the archived events that this earlier history has beyond the point to which
    /// the cluster was restored.
    pub(super) lost_history: Option<HistoryId>,
}

/// The id of an access key, token or certificate to search the audit log for.
#[derive(Clone, Copy)]
enum CredentialFilter {
    AccessKey(AccessKeyId),
    Token(TokenId),
    Certificate(CertificateId),
}

impl CredentialFilter {
    /// Parses the credential to search the audit log for: the id of a token, a certificate or an
    /// access key. Empty text means none.
    fn parse(text: &str) -> Result<Option<Self>, Status> {
        if text.is_empty() {
            Ok(None)
        } else if let Ok(id) = text.parse::<TokenId>() {
            Ok(Some(Self::Token(id)))
        } else if let Ok(id) = text.parse::<CertificateId>() {
            Ok(Some(Self::Certificate(id)))
        } else if let Ok(id) = AccessKeyId::parse(text) {
            Ok(Some(Self::AccessKey(id)))
        } else {
            Err(errors::invalid_argument(
                "filter.credential",
                "must be the id of an access key, a token or a certificate",
            ))
        }
    }

    /// Whether an audit record's body proves that its request used a different credential.
    fn is_absent(self, body: &AuditBody) -> bool {
        let mut logins = body.parameters.iter().filter(|pair| pair.key.starts_with("caller_"));
        match self {
            Self::AccessKey(id) => logins.all(|pair| pair.value != id.as_str()),
            Self::Certificate(id) => {
                body.certificate_id.map_or(body.certificate_name.is_empty(), |used| used != id.0)
            }
            Self::Token(_) if body.token_id.is_empty() => logins.next().is_some(),
            Self::Token(id) => body.token_id != id.as_bytes(),
        }
    }

    /// Returns whether an audit event's request used this credential, or `Unknown` if the event
    /// does not tell.
    fn match_event(self, event: &v1::Event) -> FilterMatch {
        // Events before cluster version 16 show only that there was a token or a certificate.
        let (id, lacks_id) = match self {
            Self::AccessKey(id) => (id.as_str().to_owned(), false),
            Self::Certificate(id) => (
                id.to_string(),
                event.certificate_id.is_empty() && !event.certificate_name.is_empty(),
            ),
            Self::Token(id) => {
                // Counts of refusals name no token if their calls had several.
                let has_other_login = events::is_refusal_counts(event)
                    || event.parameters.keys().any(|name| name.starts_with("caller_"));
                (
                    id.to_string(),
                    event.token_id.is_empty() && !event.principal_id.is_empty() && !has_other_login,
                )
            }
        };
        FilterMatch::new(
            events::credential_ids(event).any(|used| used == id),
            event.complete && !lacks_id,
        )
    }
}

/// Whether an event meets a condition. When conditions are combined, the lowest value applies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FilterMatch {
    No,
    Unknown,
    Yes,
}

impl FilterMatch {
    /// Returns `Yes` for a match. Otherwise returns `No`, or `Unknown` if the audit event lacks the
    /// data to decide.
    fn new(matches: bool, is_known: bool) -> Self {
        match (matches, is_known) {
            (true, _) => Self::Yes,
            (false, true) => Self::No,
            (false, false) => Self::Unknown,
        }
    }
}

impl AuditEventFilter {
    /// Validates the filter of a `ListEvents` or `TailEvents` request.
    pub(super) fn new(filter: v1::EventFilter) -> Result<Self, HandlerError> {
        let operations = filter.operations.iter().map(|name| {
            Operation::ALL
                .iter()
                .map(|it| it.name())
                .find(|it| it.eq_ignore_ascii_case(name))
                .ok_or_else(|| {
                    errors::invalid_argument("filter.operations", "must hold names of operations")
                })
        });
        let kind = match filter.kind.as_str() {
            "" => None,
            name => Some(AuditEventKind::from_name(name).ok_or_else(|| {
                errors::invalid_argument(
                    "filter.kind",
                    "must be use, denial, administration or ceremony",
                )
            })?),
        };
        let caller = match filter.principal.as_str() {
            "" => None,
            name => Some(CallerName::parse("filter.principal", name)?),
        };
        let keys = parse_key_selection(&filter)?;
        let request_id = Some(filter.request_id.as_str()).filter(|id| !id.is_empty());
        let request_id = request_id.map(str::parse::<RequestId>).transpose().map_err(|_| {
            errors::invalid_argument("filter.request_id", "must be the UUID of a request")
        })?;
        let address = Some(filter.source_address.as_str()).filter(|address| !address.is_empty());
        let address = address.map(str::parse::<IpAddr>).transpose();
        let address = address.map_err(|_| {
            errors::invalid_argument("filter.source_address", "must be an IP address")
        })?;
        let lost_history = match filter.lost_history.as_str() {
            "" => None,
            id => Some(id.parse().ok().filter(|_| !filter.without_archive).ok_or_else(|| {
                errors::invalid_argument(
                    "filter.lost_history",
                    "must be the UUID of a history, and needs the archive",
                )
            })?),
        };
        Ok(Self {
            lost_history,
            digests: parse_message_digests(&filter.message_digests)?,
            credential: CredentialFilter::parse(&filter.credential)?,
            source_address: address.map(|address| address.to_canonical()),
            encryption_context: filter.encryption_context.into_iter().collect(),
            without_archive: filter.without_archive,
            request_id,
            keys,
            hides_other_keys: !filter.key_ids.is_empty() || filter.tag.is_some(),
            caller,
            caller_text: filter.principal,
            credential_text: filter.credential,
            operations: operations.collect::<Result<_, _>>()?,
            refused: match filter.outcome.as_str() {
                "" => None,
                "success" => Some(false),
                "refused" => Some(true),
                _ => {
                    return Err(errors::invalid_argument(
                        "filter.outcome",
                        "must be success or refused",
                    )
                    .into());
                }
            },
            from: UnixMillis(filter.from_ms),
            to: UnixMillis(filter.to_ms),
            kind,
        })
    }

    pub(super) fn clear_time_range(&mut self) {
        (self.from, self.to) = (UnixMillis(0), UnixMillis(0));
    }

    /// Whether the search is for the audit events of this one operation and no other.
    pub(super) fn matches_only_operation(&self, operation: Operation) -> bool {
        self.operations.iter().eq([&operation.name()])
    }

    /// Returns the only principal whose events can have the filter's credential, if that is known.
    pub(super) fn credential_owner(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Option<PrincipalId>, ReadError> {
        match self.credential {
            Some(CredentialFilter::Token(id)) => token_owner(ctx, id),
            Some(CredentialFilter::AccessKey(id)) => access_key_owner(ctx, id),
            // A certificate can be used with anybody's token, as a thief would do.
            Some(CredentialFilter::Certificate(_)) | None => Ok(None),
        }
    }

    /// Returns whether the filter names a certificate that the cluster has issued.
    pub(super) fn has_known_certificate(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<bool, ReadError> {
        match self.credential {
            Some(CredentialFilter::Certificate(id)) => Ok(find_certificate(ctx, id)?.is_some()),
            _ => Ok(false),
        }
    }

    /// Whether an event's decrypted body proves that it does not match. This is much cheaper than
    /// rendering the event.
    pub(super) fn rules_out(&self, open: impl FnOnce() -> Option<SecretBytes>) -> bool {
        let Self { request_id, source_address, credential, encryption_context, .. } = self;
        if request_id.is_none()
            && source_address.is_none()
            && credential.is_none()
            && encryption_context.is_empty()
        {
            return false;
        }
        let Some(Ok(body)) = open().map(|body| AuditBody::decode(body.expose())) else {
            return false;
        };
        let from = || body.source_address.parse::<IpAddr>().ok().map(|it| it.to_canonical());
        let has = |(key, value): &(String, String)| {
            body.context.iter().any(|pair| pair.key == *key && pair.value == *value)
        };
        let is_shortened = body.context.iter().any(|pair| pair.key == SHORTENED_MARKER);
        request_id.is_some_and(|id| body.request_id != id.as_bytes())
            || source_address.is_some_and(|source_address| from() != Some(source_address))
            || credential.is_some_and(|credential| credential.is_absent(&body))
            || (body.items.is_empty() && !is_shortened && !encryption_context.iter().all(has))
    }

    /// Matches each operation of an event whose leaf has already matched, and marks the items that
    /// don't match. `keys` are the event's keys that the filter selects, and `caller` says whether its
    /// caller matches.
    pub(super) fn match_operations(
        &self,
        event: &mut v1::Event,
        keys: Option<&BTreeSet<String>>,
        caller: FilterMatch,
    ) -> Vec<FilterMatch> {
        let from = || event.source_address.parse::<IpAddr>().ok().map(|it| it.to_canonical());
        let is_same_call = self.request_id.is_none_or(|id| id.to_string() == event.request_id)
            && self.source_address.is_none_or(|address| from() == Some(address));
        let credential = self
            .credential
            .as_ref()
            .map_or(FilterMatch::Yes, |credential| credential.match_event(event));
        let call = FilterMatch::new(is_same_call, event.complete).min(credential).min(caller);

        let fits: Vec<_> = events::single_operations(event)
            .map(|single| call.min(self.match_single_operation(event, single, keys)))
            .collect();
        for (item, fit) in event.items.iter_mut().zip(&fits) {
            item.unmatched = *fit != FilterMatch::Yes;
        }
        fits
    }

    /// Matches one operation of an audit event, such as an item of a batch, by name, key, outcome,
    /// kind, encryption context and digest.
    fn match_single_operation(
        &self,
        event: &v1::Event,
        single: SingleOperation<'_>,
        keys: Option<&BTreeSet<String>>,
    ) -> FilterMatch {
        let kind = match single.item {
            None => &event.kind,
            Some(_) if events::is_refusal_counts(event) => &event.kind,
            Some(_) if single.is_denied() => AuditEventKind::Denial.name(),
            Some(_) => AuditEventKind::Use.name(),
        };
        let has_rest = keys
            .is_none_or(|keys| single.item.is_none() || keys.contains(single.key_id))
            && self.refused.is_none_or(|wanted| wanted != single.reason.is_empty())
            && self.kind.is_none_or(|wanted| wanted.name() == kind)
            && (self.has_operation(&event.operation) || self.has_operation(single.operation));
        // Without the body, the outcomes of single items are not known.
        let is_rest_known = event.complete || event.item_count == 0;
        self.match_context(single)
            .min(FilterMatch::new(has_rest, is_rest_known))
            .min(self.match_digest(single))
    }

    /// Whether the search includes the operation with this name, or the one that it is a batch of.
    fn has_operation(&self, name: &str) -> bool {
        self.operations.is_empty()
            || self.operations.contains(name)
            || self.operations.contains(events::single_operation_name(name))
    }

    /// Returns whether an operation's encryption context has all the pairs searched for.
    fn match_context(&self, single: SingleOperation<'_>) -> FilterMatch {
        let matches =
            self.encryption_context.iter().map(|(name, wanted)| match single.context.get(name) {
                Some(value) if value == wanted => FilterMatch::Yes,
                // A shortened value still has the digest of the whole.
                Some(value) => FilterMatch::new(
                    !single.is_context_known && *value == shorten_text(wanted),
                    true,
                ),
                None => FilterMatch::new(false, single.is_context_known),
            });
        matches.min().unwrap_or(FilterMatch::Yes)
    }

    /// Returns whether a signing operation signed one of the message digests searched for. It is
    /// unknown if the event has no digest of a comparable hash.
    fn match_digest(&self, single: SingleOperation<'_>) -> FilterMatch {
        if self.digests.is_empty() {
            return FilterMatch::Yes;
        }
        let hash = single.message_digest.split_once(':').map(|(hash, _)| hash);
        let is_comparable =
            hash.is_some_and(|hash| self.digests.iter().any(|it| it.starts_with(hash)));
        let matches = self.digests.iter().any(|digest| digest == single.message_digest);
        FilterMatch::new(matches, is_comparable || !single.reason.is_empty())
    }

    /// Whether an event, or one of its items, can match, judging only by its unencrypted leaf.
    pub(super) fn may_match_leaf(&self, leaf: &AuditLeaf) -> bool {
        // Only the body says which operations were counted.
        let is_named =
            self.has_operation(leaf.operation.name()) || leaf.operation == Operation::CountRefusals;
        let refused = matches!(leaf.outcome, LeafOutcome::Refused(_));
        let fits_whole = self.refused.is_none_or(|wanted| wanted == refused)
            && self.kind.is_none_or(|kind| kind == leaf.kind);
        let items_can_differ = leaf.operation.is_batch()
            && matches!(self.kind, None | Some(AuditEventKind::Use | AuditEventKind::Denial));
        let signs = matches!(
            leaf.operation.single_operation(),
            Operation::Sign | Operation::SignSshMessage
        );
        (self.digests.is_empty() || signs) && is_named && (fits_whole || items_can_differ)
    }
}

/// Returns whether an event's caller meets a condition, or `Unknown` if the event does not tell.
pub(super) fn match_caller(detail: &CallerDetail, event: &v1::Event) -> FilterMatch {
    let parameter = |name: &str| event.parameters.get(name).map_or("", String::as_str);
    // A sealed node records the id of a certificate, but can't encrypt its name.
    let has_names =
        event.complete && (event.certificate_id.is_empty() || !event.certificate_name.is_empty());
    match detail {
        CallerDetail::NoPrincipal => FilterMatch::new(event.principal_id.is_empty(), true),
        CallerDetail::Cluster => {
            FilterMatch::new(event.principal_id.is_empty() && event.certificate_id.is_empty(), true)
        }
        CallerDetail::Session(name) => FilterMatch::new(
            !name.is_empty() && parameter("caller_session_name") == name,
            event.complete,
        ),
        CallerDetail::Subject { provider, subject } => FilterMatch::new(
            parameter("caller_provider") == provider && parameter("caller_subject") == subject,
            event.complete,
        ),
        CallerDetail::Certificate(id) => CredentialFilter::Certificate(*id).match_event(event),
        CallerDetail::CertificateName(name) => {
            FilterMatch::new(!name.is_empty() && event.certificate_name == *name, has_names)
        }
        CallerDetail::AnyName(name) => {
            let parameters = ["caller_session_name", "caller_subject", "caller_source_identity"];
            let mut names = [&*event.principal_name, &*event.certificate_name]
                .into_iter()
                .chain(parameters.map(parameter))
                .chain(events::credential_ids(event));
            FilterMatch::new(names.any(|found| found == name), has_names)
        }
    }
}

/// Validates the keys and the tag that an audit search names.
fn parse_key_selection(filter: &v1::EventFilter) -> Result<KeySelection, HandlerError> {
    if filter.key_ids.len() > SEARCHED_KEYS_MAX {
        return Err(errors::invalid_argument("filter.key_ids", "must be at most 1,000 keys").into());
    }
    if filter.tag.as_ref().is_some_and(|tag| tag.tag_key.is_empty()) {
        return Err(errors::invalid_argument("filter.tag", "must have a name").into());
    }
    let first = Some(&filter.key_id).filter(|name| !name.is_empty());
    let names: BTreeSet<_> = first.into_iter().chain(&filter.key_ids).collect();
    let names = names.into_iter().map(|name| KeyName::parse("filter.key_id", name));
    Ok(KeySelection {
        names: names.collect::<Result<_, _>>()?,
        tag: filter.tag.clone().map(|tag| (tag.tag_key, tag.tag_value)),
    })
}

/// Validates the digests of signed messages that an audit search looks for, and converts them to
/// lower case.
fn parse_message_digests(given: &[String]) -> Result<Vec<String>, Status> {
    /// Maximum number of message digests in one audit search.
    const DIGESTS_MAX: usize = 16;
    if given.len() > DIGESTS_MAX || !given.iter().all(|text| events::is_digest(text)) {
        let form = "must be at most 16 of sha256:, sha384: or sha512: with hexadecimal digits";
        return Err(errors::invalid_argument("filter.message_digests", form));
    }
    Ok(given.iter().map(|text| text.to_ascii_lowercase()).collect())
}
