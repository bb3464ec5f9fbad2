//! Keeps the audit events of refusals small, because a caller needs no right to cause one.
//!
//! What is too long is replaced by its beginning and its SHA-256, so whoever has the original can
//! still show that it was sent. Nothing of an allowed call or item is shortened here.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use data_encoding::HEXLOWER;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use strongroom_base::limits;
use strongroom_crypto::Context;
use strongroom_operations::{DenialKind, SHORTENED_MARKER};
use strongroom_store_proto::store;

use super::{
    CALLER_PARAMETER_PREFIX, DENIAL_CAUSE, EventDraft, context_commitment_input, to_stored_pairs,
};

/// A text up to this length is never shortened.
const WHOLE_TEXT_BYTES_MAX: usize = 256;
/// How much of a longer text is kept.
const PREFIX_BYTES: usize = 128;
/// How much is kept of one encryption context, and of the parameters that come from the request.
const PAIRS_BYTES_MAX: usize = 1024;
/// How much is kept of the encryption contexts of all refused items of one batch.
const ITEM_CONTEXTS_BYTES_MAX: usize = 8 * 1024;

/// Returns a short text unchanged, and a long one as `BEGINNING...omitted:sha256:DIGEST`.
#[must_use]
pub fn shorten_text(text: &str) -> String {
    if text.len() <= WHOLE_TEXT_BYTES_MAX {
        return text.to_owned();
    }
    format!(
        "{}...{}",
        &text[..text.floor_char_boundary(PREFIX_BYTES)],
        digest_text(text.as_bytes())
    )
}

fn digest_text(bytes: &[u8]) -> String {
    format!("omitted:sha256:{}", HEXLOWER.encode(&Sha256::digest(bytes)))
}

impl EventDraft {
    /// Returns the event as it is recorded: with the long fields of whatever was refused shortened.
    pub(super) fn with_refusals_shortened(&self) -> Cow<'_, Self> {
        let is_refused = self.is_refused_call();
        if !is_refused && self.items.iter().all(|item| item.reason.is_none()) {
            return Cow::Borrowed(self);
        }
        let mut event = self.clone();
        for item in event.items.iter_mut().filter(|item| is_refused || item.reason.is_some()) {
            shorten_context(&mut item.context);
        }
        if is_refused {
            event.context.iter_mut().for_each(shorten_context);
            shorten_parameters(&mut event.parameters);
        }
        Cow::Owned(event)
    }
}

fn shorten_context(context: &mut Arc<Context>) {
    let pairs = context.pairs().iter().map(|(name, value)| (name, value));
    if let Some(kept) = shorten_pairs(pairs, || context.canonical_bytes()) {
        *context = Arc::new(Context::new(kept).expect("distinct keys, within both limits"));
    }
}

fn shorten_parameters(parameters: &mut BTreeMap<String, String>) {
    // These say who called and why it was denied. They have limits of their own.
    let stays_whole = |name: &str| {
        name.starts_with(CALLER_PARAMETER_PREFIX)
            || [DENIAL_CAUSE, DenialKind::FIELD].contains(&name)
    };
    let of_request = || parameters.iter().filter(|(name, _)| !stays_whole(name));
    let whole = || context_commitment_input(None, &to_stored_pairs(of_request()));
    if let Some(kept) = shorten_pairs(of_request(), whole) {
        parameters.retain(|name, _| stays_whole(name));
        parameters.extend(kept);
    }
}

/// Returns as many of `pairs` as fit once their long texts are shortened, and a marker with the digest
/// of `whole`. Returns `None` if they fit as they are.
fn shorten_pairs<'a>(
    pairs: impl Iterator<Item = (&'a String, &'a String)> + Clone,
    whole: impl FnOnce() -> Vec<u8>,
) -> Option<BTreeMap<String, String>> {
    let size = |name: &str, value: &str| 8 + name.len() + value.len();
    if pairs.clone().map(|(name, value)| size(name, value)).sum::<usize>() <= PAIRS_BYTES_MAX {
        return None;
    }
    let mut candidates: Vec<_> =
        pairs.map(|(name, value)| (shorten_text(name), shorten_text(value))).collect();
    // Short pairs come first and tags last, so that padding does not displace a tenant or an alias.
    candidates.sort_by_key(|(name, value)| (name.starts_with("tag:"), size(name, value)));
    let mut kept_bytes = 0;
    let fitting = candidates.into_iter().take_while(|(name, value)| {
        kept_bytes += size(name, value);
        kept_bytes <= PAIRS_BYTES_MAX
    });
    let mut kept: BTreeMap<_, _> = fitting.take(limits::CONTEXT_PAIRS_MAX - 1).collect();
    kept.insert(SHORTENED_MARKER.to_owned(), digest_text(&whole()));
    Some(kept)
}

/// Removes the encryption contexts of refused items that repeat an earlier one, or that exceed what
/// one batch keeps. Their commitments stay, and readers find a repeated context by those.
pub(super) fn omit_contexts_of_refused_items(items: &mut [store::AuditItem]) {
    if items.iter().all(|item| item.reason.is_empty()) {
        return;
    }
    let allowed = items.iter().filter(|item| item.reason.is_empty());
    let of_allowed: BTreeSet<_> = allowed.map(|item| item.context_commitment.clone()).collect();
    let mut seen = BTreeSet::new();
    let mut kept_bytes = 0;
    for item in items {
        let is_first = seen.insert(item.context_commitment.clone());
        // An oversized body keeps only the first copy of a context, so that of an allowed item must
        // stay even if a refused item has it first.
        let is_needed = is_first && of_allowed.contains(&item.context_commitment);
        if item.reason.is_empty() || is_needed {
            continue;
        }
        let bytes: usize = item.context.iter().map(|pair| 2 + pair.encoded_len()).sum();
        if is_first && kept_bytes + bytes <= ITEM_CONTEXTS_BYTES_MAX {
            kept_bytes += bytes;
        } else {
            item.context.clear();
        }
    }
}
