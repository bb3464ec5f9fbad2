//! Counts the refused calls of one principal that get no audit event of their own (ADR 0116).
//!
//! However many calls are added, the counts have a fixed maximum size, and become one event.

use std::{collections::BTreeMap, sync::Arc};

use strongroom_audit::{AuditEventKind, Operation, Reason};
use strongroom_base::{KeyId, UnixMillis};

use super::{AttemptMetadata, CALLER_PARAMETER_PREFIX, EventDraft, EventItemDraft, facts};

/// Once there are this many counts, further keys are counted as no key.
const COUNTS_WITH_KEYS_MAX: usize = 32;
/// Once there are this many counts, further operations and reasons are counted as [`REMAINDER`].
const COUNTS_MAX: usize = 48;
const REMAINDER: RefusalGroup =
    RefusalGroup { operation: Operation::CountRefusals, key: None, reason: Reason::DenialLimit };

/// What the refusals have in common that are counted together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RefusalGroup {
    operation: Operation,
    key: Option<KeyId>,
    reason: Reason,
}

/// The numbers of refused calls and batch items, by operation, key and reason.
pub struct RefusalCounts {
    /// The event so far. It has the principal, credentials and address as far as all calls share them.
    event: EventDraft,
    counts: BTreeMap<RefusalGroup, u64>,
    /// When the first call was refused, by the node's clock.
    first_at: UnixMillis,
    /// When the last call was refused, by the node's clock.
    last_at: UnixMillis,
}

impl RefusalCounts {
    /// Counts a refused call in place of its audit `event` and its `additional_events`.
    #[must_use]
    pub fn of_call(
        event: &EventDraft,
        additional_events: &[EventDraft],
        metadata: &AttemptMetadata,
    ) -> Self {
        let mut counts = Self::for_caller_of(event, metadata);
        for event in std::iter::once(event).chain(additional_events) {
            let operation = event.operation;
            // `ReEncrypt` has two items, of which only the one that was refused has a reason.
            counts.add_items(operation, &event.items);
            if let Some(reason) = event.outcome.reason()
                && event.items.iter().all(|item| item.reason.is_none())
            {
                let group = RefusalGroup { operation, key: event.key, reason };
                counts.add(group, event.item_count.max(1).into());
            }
        }
        counts
    }

    /// Counts the refused items that the audit event of a batch leaves out.
    #[must_use]
    pub fn of_left_out_items(event: &EventDraft, metadata: &AttemptMetadata) -> Self {
        let mut counts = Self::for_caller_of(event, metadata);
        counts.add_items(event.operation, event.left_out_items.iter().map(|(_, item)| item));
        counts
    }

    fn for_caller_of(call: &EventDraft, metadata: &AttemptMetadata) -> Self {
        let of_caller =
            call.parameters.iter().filter(|(name, _)| name.starts_with(CALLER_PARAMETER_PREFIX));
        let event = EventDraft {
            principal: call.principal.clone(),
            token: call.token,
            certificate: metadata.details.as_ref().and_then(|details| details.certificate),
            address: call.address.or_else(|| metadata.source_address.parse().ok()),
            parameters: of_caller.map(|(name, value)| (name.clone(), value.clone())).collect(),
            ..EventDraft::new(AuditEventKind::Denial, Operation::CountRefusals)
        };
        let now = metadata.node_time;
        Self { event, counts: BTreeMap::new(), first_at: now, last_at: now }
    }

    fn add_items<'a>(
        &mut self,
        operation: Operation,
        items: impl IntoIterator<Item = &'a EventItemDraft>,
    ) {
        for item in items.into_iter().filter(|item| !item.repeats_refusal) {
            if let Some(reason) = item.reason {
                self.add(RefusalGroup { operation, key: item.key, reason }, 1);
            }
        }
    }

    fn add(&mut self, group: RefusalGroup, count: u64) {
        // Callers choose the keys, so there is no limit to the number of groups that they can name.
        let choices =
            [(group, COUNTS_WITH_KEYS_MAX), (RefusalGroup { key: None, ..group }, COUNTS_MAX)];
        let fitting = choices
            .into_iter()
            .find(|(group, max)| self.counts.len() < *max || self.counts.contains_key(group));
        *self.counts.entry(fitting.map_or(REMAINDER, |(group, _)| group)).or_default() += count;
    }

    /// Adds the calls of `other`. What differs between their callers is forgotten, so that no
    /// credential or address is blamed for another one's calls.
    pub fn merge(&mut self, other: Self) {
        let (own, theirs) = (&mut self.event, &other.event);
        let their_principal = theirs.principal.as_ref().map(|principal| principal.id);
        own.principal.take_if(|principal| Some(principal.id) != their_principal);
        own.token.take_if(|token| Some(*token) != theirs.token);
        own.certificate.take_if(|certificate| Some(*certificate) != theirs.certificate);
        own.address.take_if(|address| Some(*address) != theirs.address);
        own.parameters.retain(|name, value| theirs.parameters.get(name) == Some(&*value));
        self.first_at = self.first_at.min(other.first_at);
        self.last_at = self.last_at.max(other.last_at);
        for (group, count) in other.counts {
            self.add(group, count);
        }
    }

    /// Returns the audit event, which has one item for each count.
    pub(crate) fn to_event(&self) -> EventDraft {
        let no_context = Arc::default();
        let items = self.counts.iter().map(|(group, count)| EventItemDraft {
            reason: Some(group.reason),
            counted: Some((group.operation, *count)),
            ..EventItemDraft::new(group.key, &no_context)
        });
        self.event
            .clone()
            .with_batch_items(items.collect())
            .fact(facts::count(self.counts.values().sum()))
            .parameter("first_ms", &self.first_at.0.to_string())
            .parameter("last_ms", &self.last_at.0.to_string())
    }
}
