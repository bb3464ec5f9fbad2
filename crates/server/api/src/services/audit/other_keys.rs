//! Redacts audit events for a report about some keys, or for a reader who may see only those.

use std::collections::BTreeSet;

use strongroom_wire::{
    events,
    v1::{Event, EventItem},
};

/// Removes everything that an event reveals about other keys than `keys`, which it all involves.
/// Filters must be applied afterwards, so that they can't probe the removed data.
pub(super) fn hide_other_keys(event: &mut Event, keys: &BTreeSet<String>) {
    let is_other = |key: &String| !key.is_empty() && !keys.contains(key);
    // The leaf of a `ReEncrypt` names its source even if the event has no items.
    let names_other = is_other(&event.key_id)
        || event.detail.get("source_key").is_some_and(is_other)
        || event.items.iter().any(|item| !keys.contains(&item.key_id));
    // Without the body, it is unknown which other keys a batch involved, so such an event is
    // redacted too.
    if !names_other && (event.complete || event.item_count == 0) {
        return;
    }
    if events::is_re_encryption(event) {
        let is_batch = events::is_batch(event);
        if is_batch {
            let (pairs, _) = event.items.as_chunks::<2>();
            let is_shown =
                |pair: &&[EventItem; 2]| pair.iter().any(|side| keys.contains(&side.key_id));
            event.items = pairs.iter().filter(is_shown).flatten().cloned().collect();
            event.item_count = u32::try_from(event.items.len() / 2).unwrap_or(u32::MAX).max(1);
        }
        // Blank the item instead of removing it: its index tells source from destination.
        for item in event.items.iter_mut().filter(|item| !keys.contains(&item.key_id)) {
            // In a batch, both sides have the reason, and one without it would read as a success.
            let reason = if is_batch { std::mem::take(&mut item.reason) } else { String::new() };
            *item = EventItem { reason, ..EventItem::default() };
        }
    } else {
        event.items.retain(|item| keys.contains(&item.key_id));
        event.item_count = u32::try_from(event.items.len()).unwrap_or(u32::MAX).max(1);
    }
    if !keys.contains(&event.key_id) {
        // As in any batch, the event has a key of its own only if all its items share that.
        event.key_id = keys.first().filter(|_| keys.len() == 1).cloned().unwrap_or_default();
        event.key_version = 0;
        event.encryption_context.clear();
    }
    event.request.clear();
    event.detail.clear();
    event.parameters.retain(|name, _| name.starts_with("caller_"));
}
