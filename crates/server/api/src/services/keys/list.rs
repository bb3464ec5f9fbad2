//! `ListKeys`: all keys, or those that match a filter.

mod page;

use std::{sync::Arc, time::Duration};

use strongroom_audit::Operation;
use strongroom_base::{KeyId, limits};
use strongroom_model::{self as model, KeyFilter, KeySpec, KeyUsage};
use strongroom_node::commit::{
    attempt::{read, search},
    caller::UnverifiedCaller,
    errors,
};
use strongroom_wire::v1;
use tonic::Status;

use self::page::{EntryContent, KeyPageRequest, read_page};
use super::KeysService;
use crate::services::{
    convert::{enum_from_wire, parse_page_limit},
    handler::HandlerError,
    markers::MarkerCodec,
    usage::wait_for_verified_audit_log,
};

/// How long an inventory waits for the node to verify its audit log after a start. That can take
/// minutes, so the last uses are then returned as unknown.
const AUDIT_LOG_WAIT: Duration = Duration::from_secs(1);

impl KeysService {
    /// Handles `ListKeys`: returns a page of the KMS keys that the caller may see and that match
    /// the request's filter.
    pub(super) async fn list_keys(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListKeysRequest,
    ) -> Result<v1::ListKeysResponse, HandlerError> {
        let core = &self.core;
        let limit =
            parse_page_limit(request.limit, limits::KEYS_PAGE_DEFAULT, limits::KEYS_PAGE_MAX)?;
        let requested_filter = request.filter.unwrap_or_default();
        let searched_text = !requested_filter.text.is_empty();
        let needs_last_use = requested_filter.unused_seconds > 0;
        let listing = MarkerCodec::new(Operation::ListKeys, &requested_filter);
        let after = listing.decode_position(core, &request.marker)?;
        let after = after.and_then(|id| KeyId::from_slice(&id).ok());
        let filter = parse_key_filter(requested_filter)?;
        if needs_last_use {
            wait_for_verified_audit_log(core, &caller).await?;
        }
        let content = if request.inventory {
            let verified = core.lifecycle.verification().wait_until_audit_log_verified();
            let has_last_use = tokio::time::timeout(AUDIT_LOG_WAIT, verified).await.is_ok();
            EntryContent::Inventory { has_last_use }
        } else if request.details {
            EntryContent::Details
        } else {
            EntryContent::Ids
        };
        let page_request = KeyPageRequest { filter, after, limit, content };
        // Listing only ids is cheap enough for an ordinary read, unless the caller may see only its
        // team's keys.
        let mut found = None;
        if page_request.filter.is_empty() && content == EntryContent::Ids {
            found = read(core, &caller, Operation::ListKeys, None, |ctx, by| {
                match model::permitted_key_filter(ctx, by, &page_request.filter)? {
                    Ok(filter) if filter.is_empty() => {
                        Ok(read_page(core, ctx, by, &page_request)?.map(Some))
                    }
                    narrower => Ok(narrower.map(|_| None)),
                }
            })
            .await?;
        }
        let found = match found {
            Some(found) => found,
            None => {
                let searched = Arc::clone(core);
                search(core, &caller, Operation::ListKeys, move |ctx, by| {
                    read_page(&searched, ctx, by, &page_request)
                })
                .await?
            }
        };
        let next = found.resume_after.as_ref().map(|id| id.as_bytes().as_slice());
        Ok(v1::ListKeysResponse {
            next_marker: listing.next_marker(core, next)?,
            truncated: next.is_some(),
            keys: found.keys,
            unchecked_keys: found.unchecked_keys,
            searched_text,
        })
    }
}

/// Validates the filter of a `ListKeys` request.
pub(super) fn parse_key_filter(requested_filter: v1::KeyFilter) -> Result<KeyFilter, HandlerError> {
    // Limit the number of values, because each is compared with every key.
    for (field, given, all) in [
        ("filter.key_states", requested_filter.key_states.len(), model::KeyState::ALL.len()),
        ("filter.key_specs", requested_filter.key_specs.len(), KeySpec::ALL.len()),
        ("filter.key_usages", requested_filter.key_usages.len(), KeyUsage::ALL.len()),
    ] {
        if given > all {
            return Err(errors::invalid_argument(field, "has more values than exist").into());
        }
    }
    let states = requested_filter.key_states.iter().map(|state| {
        model::KeyState::from_number(enum_from_wire(*state))
            .ok_or_else(|| unknown_enum_value_error("filter.key_states"))
    });
    let specs = requested_filter.key_specs.iter().map(|spec| {
        KeySpec::from_number(enum_from_wire(*spec))
            .ok_or_else(|| unknown_enum_value_error("filter.key_specs"))
    });
    let usages = requested_filter.key_usages.iter().map(|usage| {
        KeyUsage::from_number(enum_from_wire(*usage))
            .ok_or_else(|| unknown_enum_value_error("filter.key_usages"))
    });
    let mut filter = KeyFilter::new(
        states.collect::<Result<_, _>>()?,
        specs.collect::<Result<_, _>>()?,
        usages.collect::<Result<_, _>>()?,
    )
    .with_unused_seconds(requested_filter.unused_seconds)
    .with_unrotated_seconds(requested_filter.unrotated_seconds);
    if !requested_filter.alias_name.is_empty() {
        filter = filter.with_alias("filter.alias_name", requested_filter.alias_name)?;
    }
    for tag in requested_filter.tags {
        filter = filter.with_tag("filter.tags", tag.tag_key, tag.tag_values)?;
    }
    Ok(filter.with_text("filter.text", &requested_filter.text)?)
}

/// Returns the error for a field of the `ListKeys` filter that has an unknown key state, spec or
/// usage.
fn unknown_enum_value_error(field: &'static str) -> Status {
    errors::invalid_argument(field, "has an unknown value")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_key_that_is_made_can_be_asked_for() {
        let asked = v1::KeyFilter {
            key_states: (1..=5).collect(),
            key_specs: vec![v1::KeySpec::SymmetricDefault.into()],
            key_usages: vec![v1::KeyUsage::EncryptDecrypt.into()],
            ..Default::default()
        };
        assert!(parse_key_filter(asked).is_ok_and(|filter| !filter.is_empty()));
    }

    #[test]
    fn what_means_nothing_is_refused() {
        let none = v1::KeyFilter::default();
        for asked in [
            v1::KeyFilter { key_states: vec![0], ..none.clone() },
            v1::KeyFilter { key_specs: vec![0], ..none.clone() },
            v1::KeyFilter { key_specs: vec![9999], ..none.clone() },
            v1::KeyFilter { key_usages: vec![-1], ..none.clone() },
            // The number of values that are compared with every key is bounded.
            v1::KeyFilter { key_states: vec![1; 6], ..none.clone() },
            v1::KeyFilter { key_specs: vec![1; 100], ..none.clone() },
            v1::KeyFilter { key_usages: vec![1; 100], ..none.clone() },
            v1::KeyFilter { alias_name: "orders".into(), ..none.clone() },
            v1::KeyFilter { tags: vec![v1::TagFilter::default()], ..none },
        ] {
            assert!(parse_key_filter(asked).is_err());
        }
    }
}
