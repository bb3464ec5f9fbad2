//! Decodes an audit record's leaf and body into one event, for readers of the audit log.

use strongroom_audit::{
    AuditEventKind, AuditFact, AuditLeaf, FactName, LeafCommitments, LeafError, LeafOutcome,
    Operation,
};
use strongroom_base::{
    AttemptId, CertificateId, KeyId, KeyVersion, NodeId, PrincipalId, RequestId, TokenId,
    UnixMillis,
};
use strongroom_crypto::{Context, commit};
use strongroom_store_proto::{self as format, store};

use crate::{Role, events::context_commitment_input};

/// Repeated encryption contexts in one event are expanded only up to this total size, so that a
/// page of events fits in a message.
const REPEATED_CONTEXT_BYTES_MAX: usize = 256 * 1024;

/// An audit event as readers of the audit log see it. Not `Debug`, because it contains the body's
/// private data.
#[derive(Clone)]
pub struct EventView {
    /// The audit event's category, such as administration, ceremony or denial.
    pub kind: AuditEventKind,
    /// The operation that the audit event records.
    pub operation: Operation,
    /// Whether the operation succeeded, or why it was refused.
    pub outcome: LeafOutcome,
    /// The id of the attempt that recorded the event.
    pub attempt: AttemptId,
    /// The principal that made the request.
    pub principal: Option<PrincipalId>,
    /// The main KMS key that the audit event is about, if any.
    pub key: Option<KeyId>,
    /// The key version that was used.
    pub key_version: Option<KeyVersion>,
    /// The node that recorded the event.
    pub node: NodeId,
    /// The time by the recording node's clock.
    pub node_time: UnixMillis,
    /// The number of items in a batch request, or 0 for other requests.
    pub item_count: u32,
    /// The event's public facts, as names and values.
    pub detail: Vec<(&'static str, String)>,
    /// The data from the body. `None` if the body never existed, was pruned, can't be decrypted, or
    /// does not match the leaf's commitments.
    pub private: Option<PrivateEventView>,
    /// Whether everything that was recorded is present. A leaf without commitments never had a
    /// body, and is complete without one.
    pub complete: bool,
}

/// The private part of an audit event, from the record's encrypted body.
#[derive(Clone)]
pub struct PrivateEventView {
    /// The id of the request, which all its attempts share.
    pub request: RequestId,
    /// The principal's name at the time of the event.
    pub principal_name: String,
    /// The caller's address.
    pub source_address: String,
    /// The name in the caller's client certificate.
    pub certificate_name: String,
    /// The id of the caller's client certificate.
    pub certificate: Option<CertificateId>,
    /// The id of the caller's bearer token.
    pub token: Option<TokenId>,
    /// The encoded request message, reduced to the fields that are recorded.
    pub recorded_request: Vec<u8>,
    /// The SHA-256 digest of the recorded request, if the request did not fit whole.
    pub recorded_request_sha256: Vec<u8>,
    /// The encryption context, sorted by key.
    pub context: Vec<(String, String)>,
    /// The items of a batch request.
    pub items: Vec<EventItemView>,
    /// The event's other named values, such as an alias or a denial's cause, sorted by name.
    pub parameters: Vec<(String, String)>,
}

/// One item of a batch request, as readers of the audit log see it.
#[derive(Clone)]
pub struct EventItemView {
    /// The key that the item named.
    pub key: Option<KeyId>,
    /// The key version that the item used, or 0 if it used none.
    pub key_version: u32,
    /// Why the item was refused. Empty if it succeeded.
    pub reason: String,
    /// The item's encryption context, unless it was omitted.
    pub context: Vec<(String, String)>,
    /// Whether the item had an encryption context that is not shown.
    pub context_omitted: bool,
    /// The digest of the signed message. Empty if it was not recorded.
    pub message_digest: String,
    /// In an event of `CountRefusals`: the operation that was refused.
    pub operation: Option<Operation>,
    /// In an event of `CountRefusals`: how often it was refused. Otherwise 0.
    pub count: u64,
}

impl EventView {
    /// Decodes an event from its leaf and, if it could be decrypted, the plaintext of its body.
    ///
    /// # Errors
    ///
    /// [`LeafError`] if this version can't decode the leaf.
    pub fn new(leaf: &[u8], body: Option<&[u8]>) -> Result<Self, LeafError> {
        let leaf = AuditLeaf::decode(leaf)?;
        let private = match (&leaf.commitments, body) {
            (Some(commitments), Some(body)) => PrivateEventView::read(body, commitments),
            _ => None,
        };
        Ok(Self {
            kind: leaf.kind,
            operation: leaf.operation,
            outcome: leaf.outcome,
            attempt: leaf.attempt,
            principal: leaf.principal,
            key: leaf.key,
            key_version: leaf.key_version,
            node: leaf.node,
            node_time: leaf.node_time,
            item_count: leaf.item_count,
            detail: leaf.detail.facts().iter().map(format_fact).collect(),
            complete: leaf.commitments.is_none() || private.is_some(),
            private,
        })
    }
}

/// Formats a fact as a name and a display value.
fn format_fact(fact: &AuditFact) -> (&'static str, String) {
    let text = match fact {
        AuditFact::Number(FactName::Role, number) => u32::try_from(*number)
            .ok()
            .and_then(Role::from_number)
            .map_or_else(|| number.to_string(), |role| role.name().to_owned()),
        fact => fact.to_string(),
    };
    (fact.name().name(), text)
}

impl PrivateEventView {
    /// Decodes a body. Returns `None` if it is malformed or does not match the leaf's commitments.
    fn read(body: &[u8], commitments: &LeafCommitments) -> Option<Self> {
        let body: store::AuditBody = format::decode("AuditBody", body).ok()?;
        let salt: [u8; 16] = body.salt.as_slice().try_into().ok()?;
        let context = Context::new(body.context.into_iter().map(from_stored_pair)).ok()?;
        let recomputed = LeafCommitments {
            context: commit(&salt, &context_commitment_input(Some(&context), &body.parameters)),
            source_address: commit(&salt, body.source_address.as_bytes()),
            principal_name: commit(&salt, body.principal_name.as_bytes()),
            request_id: commit(&salt, &body.request_id),
        };
        let view = Self {
            request: RequestId::from_slice(&body.request_id).ok()?,
            principal_name: body.principal_name,
            source_address: body.source_address,
            certificate_name: body.certificate_name,
            certificate: body.certificate_id.map(CertificateId),
            token: TokenId::from_slice(&body.token_id).ok(),
            recorded_request: body.request,
            recorded_request_sha256: body.request_sha256,
            context: context.pairs().to_vec(),
            items: EventItemView::from_stored_items(&body.items, &salt),
            parameters: body.parameters.into_iter().map(from_stored_pair).collect(),
        };
        (recomputed == *commitments).then_some(view)
    }
}

impl EventItemView {
    /// Decodes the batch items of an audit record's body, and restores the encryption contexts that
    /// were stored only once.
    fn from_stored_items(items: &[store::AuditItem], salt: &[u8; 16]) -> Vec<Self> {
        let of_no_context = commit(salt, &Context::default().canonical_bytes());
        let mut repeated_bytes = 0;
        let mut views = Vec::with_capacity(items.len());
        for item in items {
            let has_context = item.context_commitment != of_no_context;
            let mut kept = item;
            // Refused items, and all items of an oversized body, store a repeated context only once.
            if has_context && item.context.is_empty() && repeated_bytes < REPEATED_CONTEXT_BYTES_MAX
            {
                kept = items
                    .iter()
                    .find(|first| first.context_commitment == item.context_commitment)
                    .unwrap_or(item);
                repeated_bytes += prost::Message::encoded_len(kept);
            }
            views.push(Self {
                key: KeyId::from_slice(&item.key_id).ok(),
                key_version: item.key_version,
                reason: item.reason.clone(),
                message_digest: item.message_digest.clone(),
                operation: item.operation.try_into().ok().and_then(Operation::from_number),
                count: item.count,
                context: kept.context.iter().cloned().map(from_stored_pair).collect(),
                context_omitted: has_context && kept.context.is_empty(),
            });
        }
        views
    }
}

/// Converts a name and value from an audit record's body into a tuple.
fn from_stored_pair(pair: store::ContextPair) -> (String, String) {
    (pair.key, pair.value)
}
