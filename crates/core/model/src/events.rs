//! Audit events: turns a decision into the leaf and body of its audit record, and turns those back
//! into an event for readers of the audit log.
//!
//! Private data (names, addresses, encryption contexts, request ids) goes into the body, which is
//! encrypted and may be pruned. The leaf contains a salted commitment to each.

pub mod facts;
pub(crate) mod refusal_counts;
pub(crate) mod shortening;
pub(crate) mod view;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use prost::Message;
use sha2::{Digest as _, Sha256};
use strongroom_audit::{
    AuditEventKind, AuditFact, AuditLeaf, FURTHER_KEYS_MAX, FactName, KeyVersionUse,
    LeafCommitments, LeafFacts, LeafOutcome, Operation, Reason,
};
use strongroom_base::{
    AttemptId, CertificateId, KeyId, KeyVersion, NodeId, PrincipalId, RequestId, TokenId,
    UnixMillis, fields::WAIVER_PARAMETER, limits,
};
use strongroom_crypto::{Context, ENCRYPTION_OVERHEAD_BYTES, commit};
use strongroom_operations::DenialKind;
use strongroom_store_proto::store;

use crate::{
    access::{AuthenticatedCaller, LoginMethod},
    errors::Refusal,
    rows::{Principal, read::FoundRow},
};

/// The name of the audit event parameter that holds an alias name.
pub(crate) const ALIAS_NAME_PARAMETER: &str = "alias_name";
/// How the names of the audit event parameters begin that identify the caller.
const CALLER_PARAMETER_PREFIX: &str = "caller_";
/// The name of the audit event parameter that records that the caller logged in with a client
/// certificate.
const CALLER_LOGIN_PARAMETER: &str = "caller_login";
/// The name of the audit event parameter that holds the id of the caller's access key.
const CALLER_ACCESS_KEY_PARAMETER: &str = "caller_access_key_id";
/// The name of the audit event parameter that holds the name of the caller's role session.
const CALLER_SESSION_PARAMETER: &str = "caller_session_name";
/// The name of the audit event parameter that holds the identity provider that issued the caller's
/// token.
const CALLER_PROVIDER_PARAMETER: &str = "caller_provider";
/// The name of the audit event parameter that holds the `sub` claim of the caller's token from an
/// identity provider.
const CALLER_SUBJECT_PARAMETER: &str = "caller_subject";
/// The name of the audit event parameter that holds the source identity of the caller's session.
const CALLER_SOURCE_IDENTITY_PARAMETER: &str = "caller_source_identity";
/// The name of the audit event parameter that records why a request was denied.
const DENIAL_CAUSE: &str = "denial_cause";
/// The maximum recorded length of a denial's cause, which can quote arbitrarily long names from
/// policies.
const DENIAL_CAUSE_BYTES_MAX: usize = 1000;

/// The facts about one attempt at a request that the node knows before deciding it, and that go
/// into the audit record.
#[derive(Clone)]
pub struct AttemptMetadata {
    /// The id of this attempt.
    pub attempt: AttemptId,
    /// The id of the request, which all its attempts share.
    pub request: RequestId,
    /// The caller's address as text. Empty for the cluster's own actions.
    pub source_address: String,
    /// The name in the caller's client certificate. Empty if it presented none.
    pub certificate_name: String,
    /// The node that records the event.
    pub node: NodeId,
    /// How many times that node has started.
    pub boot_count: u64,
    /// The time by the recording node's clock.
    pub node_time: UnixMillis,
    /// Further details of the call. Without them, the record names no token or certificate either.
    pub details: Option<CallDetails>,
}

/// The details of a gRPC call that audit events record from cluster version 16 on.
#[derive(Clone, Default)]
pub struct CallDetails {
    /// The id of the caller's client certificate.
    pub certificate: Option<CertificateId>,
    /// The name of the gRPC method.
    pub method: &'static str,
    /// The encoded request message, reduced to the fields that are recorded.
    pub request: Vec<u8>,
    /// The SHA-256 of the recorded request, if `request` has only a part of its entries.
    pub request_sha256: Vec<u8>,
    /// Additional parameters for the audit event.
    pub notes: Vec<(&'static str, String)>,
}

/// Returns the name of the gRPC method whose request message is recorded in an operation's audit
/// events.
#[must_use]
pub fn grpc_method_of(operation: Operation) -> Option<&'static str> {
    let called =
        if operation == Operation::ReplaceMember { Operation::AddMember } else { operation };
    called.call().map(|call| call.method())
}

/// An audit event that a decision is building. It becomes an audit record when the decision is
/// encoded.
#[derive(Clone)]
pub struct EventDraft {
    /// The audit event's category, such as administration, ceremony or denial.
    kind: AuditEventKind,
    /// The operation that the audit event records.
    operation: Operation,
    /// Whether the audited operation succeeded, or why it was refused.
    outcome: LeafOutcome,
    /// The user or role that made the audited request, or `None` if the cluster or a ceremony
    /// acted.
    principal: Option<FoundRow<Principal>>,
    /// The public id of the caller's bearer token, if it presented one.
    token: Option<TokenId>,
    /// The main KMS key that the audit event is about, if any.
    pub(crate) key: Option<KeyId>,
    /// The key version that the audited operation used.
    version: Option<KeyVersion>,
    /// The encryption context of the audited request.
    context: Option<Arc<Context>>,
    /// The number of items in the audited batch request, or 0 for other requests.
    item_count: u32,
    /// The audit data for each item of a batch request, in request order.
    pub(crate) items: Vec<EventItemDraft>,
    /// The public ids and numbers that go into the audit record's unencrypted leaf.
    facts: Vec<AuditFact>,
    /// The private named values that go into the audit record's encrypted body.
    pub(crate) parameters: BTreeMap<String, String>,
    /// The original caller's address, if a gateway relayed the request.
    address: Option<IpAddr>,
    /// The id of the caller's certificate, if the event is not recorded as part of its call.
    certificate: Option<CertificateId>,
    /// Whose budget pays for the event, if it is a refusal.
    accountable: Option<PrincipalId>,
    /// Whether the event is a refusal that is only counted once its caller's budget is used up.
    pub(crate) is_limited: bool,
    /// The refused items of a batch that are only counted, each with its position in the request.
    pub(crate) left_out_items: Vec<(usize, EventItemDraft)>,
}

/// The audit data for one item of a batch request, or for one side of a `ReEncrypt`.
#[derive(Clone)]
pub struct EventItemDraft {
    /// The key that the item names.
    pub key: Option<KeyId>,
    /// The key version that the item used, if it got that far.
    pub version: Option<KeyVersion>,
    /// Why the item was refused, or `None` if it succeeded.
    pub reason: Option<Reason>,
    /// The encryption context of this item of the audited request.
    pub context: Arc<Context>,
    /// The digest of the signed message, if the key is set to record digests.
    pub message_digest: Option<String>,
    /// Whether the item is a refusal that is only counted once its caller's budget is used up.
    pub(crate) is_limited: bool,
    /// Whether the item only repeats the refusal of the other side of its re-encryption.
    pub(crate) repeats_refusal: bool,
    /// In an event of `CountRefusals`: the operation that was refused, and how often.
    pub(crate) counted: Option<(Operation, u64)>,
}

impl EventItemDraft {
    /// Creates an item with only the key and encryption context from its request.
    pub(crate) fn new(key: Option<KeyId>, context: &Arc<Context>) -> Self {
        Self {
            key,
            version: None,
            reason: None,
            context: Arc::clone(context),
            message_digest: None,
            is_limited: false,
            repeats_refusal: false,
            counted: None,
        }
    }
}

impl EventDraft {
    /// Starts an event for an operation by a caller. The outcome is success until it is changed.
    pub(crate) fn by_caller(caller: &AuthenticatedCaller, operation: Operation) -> Self {
        let draft = Self {
            principal: Some(caller.principal.clone()),
            accountable: Some(caller.accountable_id()),
            ..Self::new(operation.kind(), operation)
        };
        let draft = match &caller.iam_call {
            Some(call) => draft.parameter("iam_action", call.action()),
            None => draft,
        };
        match &caller.login {
            LoginMethod::Token { id, .. } => Self { token: Some(*id), ..draft },
            LoginMethod::Certificate => draft.parameter(CALLER_LOGIN_PARAMETER, "certificate"),
            LoginMethod::AccessKey(id) => draft.parameter(CALLER_ACCESS_KEY_PARAMETER, id.as_str()),
            LoginMethod::Session(session) => {
                let draft = draft
                    .parameter(CALLER_SESSION_PARAMETER, &session.name)
                    .parameter(CALLER_ACCESS_KEY_PARAMETER, session.access_key.as_str());
                match &session.labels.source_identity {
                    Some(source) => draft.parameter(CALLER_SOURCE_IDENTITY_PARAMETER, source),
                    None => draft,
                }
            }
            LoginMethod::WebIdentity(identity) => {
                draft.by_subject(&identity.provider, &identity.subject)
            }
        }
    }

    /// Returns whether an authenticated user or role caused the audit event, rather than the
    /// cluster or a ceremony.
    pub(crate) fn has_caller(&self) -> bool {
        self.principal.is_some()
    }

    /// Records a subject of an identity provider as the caller.
    pub(crate) fn by_subject(self, provider: &str, subject: &str) -> Self {
        self.parameter(CALLER_PROVIDER_PARAMETER, provider)
            .parameter(CALLER_SUBJECT_PARAMETER, subject)
    }

    /// Starts an event for something that the cluster does automatically.
    pub(crate) fn by_cluster(operation: Operation) -> Self {
        Self::new(operation.kind(), operation)
    }

    /// Starts an event for a step of a seal ceremony.
    pub(crate) fn ceremony(operation: Operation) -> Self {
        Self::new(AuditEventKind::Ceremony, operation)
    }

    fn new(kind: AuditEventKind, operation: Operation) -> Self {
        Self {
            kind,
            operation,
            outcome: LeafOutcome::Success,
            principal: None,
            token: None,
            key: None,
            version: None,
            context: None,
            item_count: 0,
            items: Vec::new(),
            facts: Vec::new(),
            parameters: BTreeMap::new(),
            address: None,
            certificate: None,
            accountable: None,
            is_limited: false,
            left_out_items: Vec::new(),
        }
    }

    /// Sets the key. An all-zero key id, which only a forged ciphertext names, counts as no key.
    pub(crate) fn key(self, key: Option<KeyId>) -> Self {
        Self { key: key.filter(|key| key.as_bytes() != &[0; 16]), ..self }
    }

    /// Sets the key version that was used.
    pub(crate) fn version(self, version: KeyVersion) -> Self {
        Self { version: Some(version), ..self }
    }

    /// Sets the encryption context.
    pub(crate) fn context(self, context: &Arc<Context>) -> Self {
        Self { context: Some(Arc::clone(context)), ..self }
    }

    /// Sets the number of items in a batch request.
    pub(crate) fn with_item_count(self, item_count: u32) -> Self {
        Self { item_count, ..self }
    }

    /// Sets the items of a batch request, in request order.
    pub(crate) fn items(self, items: Vec<EventItemDraft>) -> Self {
        Self { items, ..self }
    }

    /// Sets the items and their number, and the event's key if they all have the same one.
    pub(crate) fn with_batch_items(self, items: Vec<EventItemDraft>) -> Self {
        let first_key = items.first().and_then(|item| item.key);
        let common_key = first_key.filter(|_| items.iter().all(|item| item.key == first_key));
        let count = u32::try_from(items.len()).expect("bounded by BATCH_ITEMS_MAX");
        self.key(common_key).with_item_count(count).items(items)
    }

    /// Adds a public fact, which goes into the leaf. It replaces any fact with the same name.
    pub(crate) fn fact(mut self, fact: AuditFact) -> Self {
        self.facts.retain(|existing| existing.name() != fact.name());
        self.facts.push(fact);
        self
    }

    /// Adds a named private value, which goes into the encrypted body.
    pub(crate) fn parameter(mut self, name: impl Into<String>, value: &str) -> Self {
        self.parameters.insert(name.into(), value.to_owned());
        self
    }

    /// Sets the original caller's address, for a request that a gateway relayed.
    pub(crate) fn sent_from(self, address: IpAddr) -> Self {
        Self { address: Some(address), ..self }
    }

    /// Records that the request named `key` by this alias.
    pub(crate) fn through_alias(self, alias: &str, key: KeyId) -> Self {
        let key = self.key.unwrap_or(key);
        self.key(Some(key)).parameter(ALIAS_NAME_PARAMETER, alias)
    }

    /// Copies from the main event of the same transaction who has approved it, or what has waived that.
    pub(crate) fn approved_with(mut self, main: &Self) -> Self {
        let is_of_approval =
            |fact: &&AuditFact| matches!(fact.name(), FactName::Change | FactName::Approver);
        self.facts.extend(main.facts.iter().filter(is_of_approval).copied());
        let is_copied = |name: &str| ["approved_by", WAIVER_PARAMETER].contains(&name);
        let parameters = main.parameters.iter().filter(|(name, _)| is_copied(name));
        parameters.fold(self, |event, (name, value)| event.parameter(name, value))
    }

    /// Marks the event as refused. A refusal for lack of permission makes it a denial event.
    pub(crate) fn refused(self, refusal: &Refusal) -> Self {
        let kind = if refusal.is_denial() { AuditEventKind::Denial } else { self.kind };
        let is_limited = !refusal.ends_allowed_request();
        Self { kind, is_limited, ..self.refused_for(refusal.reason()) }.with_denial_cause(refusal)
    }

    /// Adds the cause and kind of a refusal, if that refusal is a denial.
    pub(crate) fn with_denial_cause(self, refusal: &Refusal) -> Self {
        let Some((mut cause, kind)) = refusal.cause().zip(refusal.denial_kind()) else {
            return self;
        };
        if kind == DenialKind::MissingKey {
            // The caller is not told this, but whoever reads the event may know it.
            cause += "; the key does not exist";
        }
        self.parameter(DENIAL_CAUSE, &cause[..cause.floor_char_boundary(DENIAL_CAUSE_BYTES_MAX)])
            .parameter(DenialKind::FIELD, kind.name())
    }

    /// Sets the outcome to refused, with this reason.
    pub(crate) fn refused_for(self, reason: Reason) -> Self {
        Self { outcome: LeafOutcome::Refused(reason), ..self }
    }

    /// Returns the user or role that the event is about.
    pub(crate) fn target_principal(&self) -> Option<PrincipalId> {
        self.facts.iter().find_map(|fact| match fact {
            AuditFact::Id(FactName::Principal, id) => Some(PrincipalId::from_bytes(*id)),
            _ => None,
        })
    }

    /// Returns the audit event's category, such as administration, ceremony or denial.
    #[must_use]
    pub fn kind(&self) -> AuditEventKind {
        self.kind
    }

    /// Returns the operation that the audit event records.
    #[must_use]
    pub fn operation(&self) -> Operation {
        self.operation
    }

    /// Returns whether the operation succeeded or why it was refused.
    #[must_use]
    pub fn outcome(&self) -> LeafOutcome {
        self.outcome
    }

    /// Returns the principal whose budget pays for the event if it is a refusal, or `None` if it has
    /// no authenticated caller.
    #[must_use]
    pub fn accountable_id(&self) -> Option<PrincipalId> {
        self.accountable
    }

    /// Returns whether the event records that a caller was refused, rather than a success or a failure
    /// of the cluster's own work. Such an event has only the beginning of each long field.
    #[must_use]
    pub fn is_refused_call(&self) -> bool {
        self.outcome != LeafOutcome::Success
            && (self.has_caller() || self.kind == AuditEventKind::Denial)
    }

    /// Returns the positions in a batch request of the refused items that the event leaves out.
    #[must_use]
    pub fn left_out_positions(&self) -> BTreeSet<usize> {
        self.left_out_items.iter().map(|(position, _)| *position).collect()
    }

    /// Returns the items' keys other than the event's main key, sorted and without duplicates.
    fn further_keys(&self) -> Vec<KeyId> {
        let keys = self.items.iter().filter_map(|item| item.key);
        let mut keys: Vec<_> =
            keys.filter(|key| Some(*key) != self.key && key.as_bytes() != &[0; 16]).collect();
        keys.sort_unstable();
        keys.dedup();
        assert!(keys.len() <= FURTHER_KEYS_MAX, "requests bound their distinct keys");
        keys
    }

    /// Counts the successful items for each key version, in the order that a leaf requires.
    fn key_uses(&self) -> Vec<KeyVersionUse> {
        if self.outcome != LeafOutcome::Success {
            return Vec::new();
        }
        let mut uses = BTreeMap::new();
        for item in self.items.iter().filter(|item| item.reason.is_none()) {
            if let (Some(key), Some(version)) = (item.key, item.version) {
                *uses.entry((Some(key) != self.key, key, version)).or_insert(0) += 1;
            }
        }
        let uses = uses.into_iter();
        uses.map(|((_, key, version), items)| KeyVersionUse { key, version, items }).collect()
    }
}

/// An audit record whose body has not been encrypted yet.
pub(crate) struct PlaintextAuditRecord {
    /// The leaf's canonical encoding.
    pub(crate) leaf: Vec<u8>,
    /// The event's private data, such as names, the address and the encryption context, still to be
    /// encrypted.
    pub(crate) body: store::AuditBody,
}

/// Builds an event's audit record: the body with the private data, and the leaf with commitments to
/// that data.
pub(crate) fn build_audit_record(
    draft: &EventDraft,
    metadata: &AttemptMetadata,
    salt: [u8; 16],
) -> PlaintextAuditRecord {
    let shortened = draft.with_refusals_shortened();
    let draft = &*shortened;
    let name = draft.principal.as_ref().map_or("", |principal| principal.name.as_str());
    let mut body = store::AuditBody {
        salt: salt.to_vec(),
        principal_name: name.to_owned(),
        source_address: draft
            .address
            .map_or_else(|| metadata.source_address.clone(), |it| it.to_string()),
        context: draft.context.as_deref().map(to_stored_context).unwrap_or_default(),
        request_id: metadata.request.as_bytes().to_vec(),
        items: draft.items.iter().map(|item| to_stored_audit_item(item, &salt)).collect(),
        reason: draft.outcome.reason().map(|reason| reason.text().to_owned()).unwrap_or_default(),
        certificate_name: metadata.certificate_name.clone(),
        parameters: to_stored_pairs(&draft.parameters),
        ..Default::default()
    };
    if let Some(details) = &metadata.details {
        body.token_id = draft.token.map(|id| id.as_bytes().to_vec()).unwrap_or_default();
        body.certificate_id = details.certificate.or(draft.certificate).map(|id| id.0);
        if grpc_method_of(draft.operation) == Some(details.method) {
            body.request.clone_from(&details.request);
            body.request_sha256.clone_from(&details.request_sha256);
        }
        let notes = details.notes.iter().map(|(name, value)| store::ContextPair {
            key: (*name).to_owned(),
            value: value.clone(),
        });
        body.parameters.extend(notes);
        body.parameters.sort_by(|one, other| one.key.cmp(&other.key));
    }
    shortening::omit_contexts_of_refused_items(&mut body.items);
    shrink_body_to_fit(&mut body);
    let commitments = LeafCommitments {
        context: commit(
            &salt,
            &context_commitment_input(draft.context.as_deref(), &body.parameters),
        ),
        source_address: commit(&salt, body.source_address.as_bytes()),
        principal_name: commit(&salt, name.as_bytes()),
        request_id: commit(&salt, metadata.request.as_bytes()),
    };
    PlaintextAuditRecord { leaf: encode_audit_leaf(draft, metadata, Some(commitments)), body }
}

/// Shrinks an oversized body by dropping its least informative parts. A digest or commitment of
/// each dropped part remains.
fn shrink_body_to_fit(body: &mut store::AuditBody) {
    let excess = |body: &store::AuditBody| {
        (body.encoded_len() + ENCRYPTION_OVERHEAD_BYTES).saturating_sub(limits::BODY_BYTES_MAX)
    };
    if excess(body) == 0 {
        return;
    }
    // Keep each distinct context only once. Readers find a repeated one by its commitment.
    let mut kept = BTreeSet::new();
    for item in &mut body.items {
        if !kept.insert(item.context_commitment.clone()) {
            item.context.clear();
        }
    }
    // Drop the contexts of refused items first, so that a caller can't hide its decryptions behind
    // padding.
    let mut excess_bytes = excess(body);
    let needed: BTreeSet<_> = body
        .items
        .iter()
        .filter(|item| item.reason.is_empty())
        .map(|item| item.context_commitment.clone())
        .collect();
    let mut items: Vec<_> = body.items.iter_mut().collect();
    items.sort_by_cached_key(|item| {
        (!needed.contains(&item.context_commitment), item.encoded_len())
    });
    while excess_bytes > 0
        && let Some(item) = items.pop()
    {
        let before = item.encoded_len();
        item.context.clear();
        excess_bytes = excess_bytes.saturating_sub(before - item.encoded_len());
    }
    if excess_bytes > 0 && !body.request.is_empty() {
        body.request_sha256 = Sha256::digest(std::mem::take(&mut body.request)).to_vec();
    }
}

/// Encodes the leaf of an audit record that has no body.
pub(crate) fn encode_leaf_without_body(draft: &EventDraft, metadata: &AttemptMetadata) -> Vec<u8> {
    encode_audit_leaf(draft, metadata, None)
}

/// Encodes the unencrypted part of an audit record. `commitments` bind it to its body, if it has
/// one.
fn encode_audit_leaf(
    draft: &EventDraft,
    metadata: &AttemptMetadata,
    commitments: Option<LeafCommitments>,
) -> Vec<u8> {
    let leaf = AuditLeaf {
        kind: draft.kind,
        operation: draft.operation,
        outcome: draft.outcome,
        attempt: metadata.attempt,
        principal: draft.principal.as_ref().map(|principal| principal.id),
        key: draft.key,
        key_version: draft.version,
        node: metadata.node,
        boot_count: metadata.boot_count,
        node_time: metadata.node_time.min(UnixMillis::MAX),
        item_count: draft.item_count,
        further_keys: draft.further_keys(),
        uses: draft.key_uses(),
        commitments,
        detail: LeafFacts::new(draft.facts.clone())
            .expect("each fact once, made with its kind of value, all names together fit"),
    };
    leaf.encode().expect("no id of zeros, keys ascending and bounded, the time clamped")
}

/// Returns the bytes that a leaf's context commitment covers: the canonical encryption context,
/// followed by the parameters, if any. This is unambiguous, because a canonical context is
/// self-delimiting.
pub(crate) fn context_commitment_input(
    context: Option<&Context>,
    parameters: &[store::ContextPair],
) -> Vec<u8> {
    let mut bytes = context
        .map_or_else(|| Context::default().canonical_bytes(), |context| context.canonical_bytes());
    for text in parameters.iter().flat_map(|pair| [&pair.key, &pair.value]) {
        bytes.extend(u32::try_from(text.len()).expect("a request is shorter").to_be_bytes());
        bytes.extend_from_slice(text.as_bytes());
    }
    bytes
}

/// Converts names and values to the form in which an audit record's body stores them.
fn to_stored_pairs<'a>(
    pairs: impl IntoIterator<Item = (&'a String, &'a String)>,
) -> Vec<store::ContextPair> {
    let pairs = pairs.into_iter();
    pairs
        .map(|(key, value)| store::ContextPair { key: key.clone(), value: value.clone() })
        .collect()
}

/// Converts an encryption context to the form in which an audit record's body stores it.
fn to_stored_context(context: &Context) -> Vec<store::ContextPair> {
    to_stored_pairs(context.pairs().iter().map(|(key, value)| (key, value)))
}

/// Converts one item of a batch request for the audit record's body, with a salted commitment to
/// its encryption context.
fn to_stored_audit_item(item: &EventItemDraft, salt: &[u8; 16]) -> store::AuditItem {
    store::AuditItem {
        key_id: item.key.map(|key| key.as_bytes().to_vec()).unwrap_or_default(),
        key_version: item.version.map_or(0, |version| version.0),
        reason: item.reason.map(|reason| reason.text().to_owned()).unwrap_or_default(),
        context: to_stored_context(&item.context),
        message_digest: item.message_digest.clone().unwrap_or_default(),
        context_commitment: commit(salt, &item.context.canonical_bytes()).to_vec(),
        operation: item.counted.map_or(0, |(operation, _)| operation.number().into()),
        count: item.counted.map_or(0, |(_, count)| count),
    }
}
