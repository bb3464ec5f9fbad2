//! Redacts audit events for a report about some keys, or for a reader who may see only those.

use std::collections::BTreeSet;

use strongroom_wire::v1::{Event, EventItem};

/// Removes everything that an event reveals about other keys than `keys`, which it all involves.
/// Filters must be applied afterwards, so that they can't probe the removed data.
pub(super) fn hide_other_keys(event: &mut Event, keys: &BTreeSet<String>) {
    let is_re_encryption =
        strongroom_wire::events::has_operation(event, strongroom_audit::Operation::ReEncrypt);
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
    if is_re_encryption {
        // Blank the item instead of removing it: its index tells source from destination.
        for item in event.items.iter_mut().filter(|item| !keys.contains(&item.key_id)) {
            *item = EventItem::default();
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
