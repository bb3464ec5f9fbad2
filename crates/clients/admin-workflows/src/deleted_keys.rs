//! Looks up the records of deleted keys and deleted imported materials, and puts them into words.

use strongroom_operations::Reason;

use crate::{
    Calls, csv,
    inventory::UNKNOWN,
    names::is_alias,
    optional,
    v1::{DescribeDeletedKeyRequest, DescribeDeletedKeyResponse, KeyDeletion, KeyDestruction},
};

/// The columns of the CSV of deletions.
pub const CSV_COLUMNS: [&str; 7] =
    ["key_id", "material_id", "aliases", "tags", "deleted", "expected_destruction", "destroyed"];

/// Fetches the deletions of a key and of its materials, oldest first. There are none for an alias, for
/// a key that the caller may not describe, and in a cluster that keeps no records yet.
///
/// Call it before `DescribeKey`. To a caller whose rights depend on tags, that denies a key that is
/// gone, and people's alerts watch for denials.
pub async fn look_up_deletions<C: Calls>(
    calls: &C,
    key_id: &str,
) -> Result<DescribeDeletedKeyResponse, C::Error> {
    if is_alias(key_id) {
        return Ok(DescribeDeletedKeyResponse::default());
    }
    let request = DescribeDeletedKeyRequest { key_id: key_id.to_owned() };
    match optional::look_up(calls, request).await {
        Ok(response) => Ok(response.unwrap_or_default()),
        Err(error) => match C::reason(&error) {
            // `DescribeKey` follows, and reports a key that is missing or malformed.
            Reason::KeyNotFound
            | Reason::InvalidArgument
            | Reason::MemberTooOld
            | Reason::Unimplemented => Ok(DescribeDeletedKeyResponse::default()),
            _ => Err(error),
        },
    }
}

/// Returns the deletion of the whole key, if it is among a key's deletions.
#[must_use]
pub fn whole_key(deletions: &[KeyDeletion]) -> Option<&KeyDeletion> {
    deletions.iter().find(|deletion| deletion.key_material_id.is_empty())
}

/// Says when deleted material was or will be destroyed. `time_text` formats Unix milliseconds.
#[must_use]
pub fn destruction_text(deletion: &KeyDeletion, time_text: fn(u64) -> String) -> String {
    let expected = time_text(deletion.expected_destruction_ms);
    match (&deletion.destruction, deletion.expected_destruction_ms, deletion.postponed_from_ms) {
        (Some(destruction), ..) => time_text(destruction.destroyed_ms),
        (None, 0, _) => "not yet, and no date is known".to_owned(),
        (None, _, 0) => format!("not yet, expected by {expected}"),
        (None, _, earlier) => {
            format!("not yet, expected by {expected} (postponed from {})", time_text(earlier))
        }
    }
}

/// Describes the copies that may still have destroyed material.
#[must_use]
pub fn unchecked_text(destruction: &KeyDestruction) -> String {
    format!(
        "manual backups: {}, earlier backup locations: {}, other regions: {}{}",
        destruction.manual_backups,
        destruction.earlier_locations,
        destruction.other_regions,
        if destruction.uncounted_copies {
            ", and copies from before an upgrade or a restore"
        } else {
            ""
        },
    )
}

/// Lists the aliases that the key had, and `unknown` if there may have been more.
#[must_use]
pub fn aliases_text(deletion: &KeyDeletion) -> String {
    let names = deletion.alias_names.iter().map(String::as_str);
    Vec::from_iter(names.chain(deletion.aliases_hidden.then_some(UNKNOWN))).join(", ")
}

/// Lists the tags that the key had.
#[must_use]
pub fn tags_text(deletion: &KeyDeletion) -> String {
    if deletion.tags_hidden {
        return UNKNOWN.to_owned();
    }
    let pairs = deletion.tags.iter().map(|tag| format!("{}={}", tag.tag_key, tag.tag_value));
    Vec::from_iter(pairs).join(", ")
}

/// Says why a list has left out `count` deletions.
#[must_use]
pub fn unreadable_text(count: u64) -> String {
    let deletions = strongroom_base::text::plural(count, "deletion");
    format!("you may not read {deletions}, or their tags or aliases")
}

/// Formats a deletion as a row with [`CSV_COLUMNS`].
#[must_use]
pub fn csv_line(deletion: &KeyDeletion) -> String {
    let destruction = deletion.destruction.as_ref();
    let fields: [String; CSV_COLUMNS.len()] = [
        deletion.key_id.clone(),
        deletion.key_material_id.clone(),
        aliases_text(deletion),
        tags_text(deletion),
        csv::time(deletion.deleted_ms),
        csv::time(deletion.expected_destruction_ms),
        csv::time(destruction.map_or(0, |destruction| destruction.destroyed_ms)),
    ];
    csv::line(fields)
}
