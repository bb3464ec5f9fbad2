//! `ListKeys`: all keys, or those that match a filter.

use std::sync::Arc;

use prost::Message as _;
use strongroom_audit::Operation;
use strongroom_base::{KeyId, limits};
use strongroom_model::{
    self as model, AuthenticatedCaller, DecisionContext, KeyFilter, KeyListing, KeySpec, KeyUsage,
    ReadOutcome, RowTable,
};
use strongroom_node::{
    commit::{
        attempt::{read, search},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
    replica::key_index::{KeyIndexReader, ZONES, last_id_of_zone, zone_after},
};
use strongroom_wire::v1;
use tonic::Status;

use super::KeysService;
use crate::services::{
    convert::{enum_from_wire, enum_to_wire, page_of_ids, parse_page_limit},
    handler::HandlerError,
    markers::MarkerCodec,
};

/// A page of `ListKeys`, and the key id after which the next page begins.
#[derive(Default)]
struct KeyListPage {
    keys: Vec<v1::KeyListEntry>,
    /// The key id after which the next page of `ListKeys` begins, or `None` on the last page.
    resume_after: Option<KeyId>,
}

/// The filter, start and size of one page of `ListKeys`.
#[derive(Clone)]
struct KeyPageRequest {
    /// The states, specs, usages, alias, tags and text that the listed keys must match.
    filter: KeyFilter,
    /// The key id after which this page of `ListKeys` begins, or `None` for the first page.
    after: Option<KeyId>,
    /// The maximum number of keys in the page.
    limit: usize,
    /// Whether each listed key comes with its state, spec, description and aliases, and not only
    /// its id and ARN.
    includes_details: bool,
}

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
        let listing = MarkerCodec::new(Operation::ListKeys, &requested_filter);
        let after = listing.decode_position(core, &request.marker)?;
        let after = after.and_then(|id| KeyId::from_slice(&id).ok());
        let page_request = KeyPageRequest {
            filter: parse_key_filter(requested_filter)?,
            after,
            limit,
            includes_details: request.details,
        };
        // Listing only ids is cheap enough for an ordinary read, unless the caller may see only its
        // team's keys.
        let mut found = None;
        if page_request.filter.is_empty() && !page_request.includes_details {
            found = read(core, &caller, Operation::ListKeys, None, |ctx, by| {
                match model::permitted_key_filter(ctx, by, &page_request.filter)? {
                    Ok(filter) if filter.is_empty() => {
                        Ok(page_of_all_keys(core, ctx, by, &page_request)?.map(Some))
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
                    match model::permitted_key_filter(ctx, by, &page_request.filter)? {
                        Ok(filter) if filter.is_empty() => {
                            page_of_all_keys(&searched, ctx, by, &page_request)
                        }
                        Ok(filter) => page_of_matching_keys(
                            &searched,
                            ctx,
                            by,
                            &KeyPageRequest { filter, ..page_request.clone() },
                        ),
                        Err(refusal) => Ok(Err(refusal)),
                    }
                })
                .await?
            }
        };
        let next = found.resume_after.as_ref().map(|id| id.as_bytes().as_slice());
        Ok(v1::ListKeysResponse {
            next_marker: listing.next_marker(core, next)?,
            truncated: next.is_some(),
            keys: found.keys,
            searched_text,
        })
    }
}

/// Validates the filter of a `ListKeys` request.
fn parse_key_filter(requested_filter: v1::KeyFilter) -> Result<KeyFilter, HandlerError> {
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
    );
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

/// Reads a page of all keys, without filtering.
fn page_of_all_keys(
    core: &NodeCore,
    ctx: &DecisionContext<'_>,
    by: &AuthenticatedCaller,
    page_request: &KeyPageRequest,
) -> ReadOutcome<KeyListPage> {
    let after = page_request.after.as_ref().map(|id| id.as_bytes().as_slice());
    let ids = page_of_ids(core, RowTable::Keys, after, page_request.limit + 1)?;
    let mut builder = KeyPageBuilder::new(page_request);
    let page = ids.iter().take(page_request.limit).filter_map(|id| KeyId::from_slice(id).ok());
    if page_request.includes_details {
        match builder.add_matching(ctx, by, page.collect(), &page_request.filter)? {
            Ok(true) => {}
            Ok(false) => return Ok(Ok(builder.page)),
            Err(refusal) => return Ok(Err(refusal)),
        }
    } else {
        page.for_each(|id| {
            builder.add(ctx, id, None);
        });
    }
    if ids.len() > page_request.limit {
        builder.page.resume_after = KeyId::from_slice(&ids[page_request.limit - 1]).ok();
    }
    Ok(Ok(builder.page))
}

/// Reads a page of the keys that match a filter.
fn page_of_matching_keys(
    core: &NodeCore,
    ctx: &DecisionContext<'_>,
    by: &AuthenticatedCaller,
    page_request: &KeyPageRequest,
) -> ReadOutcome<KeyListPage> {
    let mut builder = KeyPageBuilder::new(page_request);
    if let Some((named, rest)) = page_request.filter.resolve_exact_alias(ctx)? {
        let named = named.filter(|id| page_request.after.is_none_or(|after| *id > after));
        let added = builder.add_matching(ctx, by, named.into_iter().collect(), &rest)?;
        return Ok(added.map(|_| builder.page));
    }
    let Some(secrets) = core.lifecycle.secrets() else {
        // The node was sealed meanwhile, and the caller will get that error instead of this
        // refusal.
        return Ok(Err(model::Refusal::Unauthenticated));
    };
    let reader = KeyIndexReader::new(core, &secrets);
    let mut read = 0;
    for zone in page_request.after.map_or(0, zone_after)..ZONES {
        let found = core.replica.key_index.candidates(
            zone,
            &page_request.filter,
            page_request.after,
            &reader,
        )?;
        read += found.read + found.ids.len();
        match builder.add_matching(ctx, by, found.ids, &page_request.filter)? {
            Ok(true) => {}
            Ok(false) => return Ok(Ok(builder.page)),
            Err(refusal) => return Ok(Err(refusal)),
        }
        let enough = read >= limits::KEYS_SCAN_MAX || ctx.rows.is_abandoned();
        if enough && zone + 1 < ZONES {
            builder.page.resume_after = Some(last_id_of_zone(zone));
            break;
        }
    }
    Ok(Ok(builder.page))
}

/// Builds a page of `ListKeys` within its limits on keys and bytes.
struct KeyPageBuilder {
    /// The keys collected so far for the `ListKeys` response.
    page: KeyListPage,
    /// The encoded size of the keys collected so far, which limits the page of `ListKeys`.
    page_bytes: usize,
    keys_max: usize,
    /// Whether each listed key comes with its state, spec, description and aliases.
    includes_details: bool,
    /// The key that was added last. If the page fills up, the next one begins after it.
    last_key_id: Option<KeyId>,
}

impl KeyPageBuilder {
    fn new(page_request: &KeyPageRequest) -> Self {
        let (keys_max, includes_details) = (page_request.limit, page_request.includes_details);
        Self {
            page: KeyListPage::default(),
            page_bytes: 0,
            keys_max,
            includes_details,
            last_key_id: None,
        }
    }

    /// Adds those of `ids` that match the filter. Returns `false` if the page filled up first.
    fn add_matching(
        &mut self,
        ctx: &DecisionContext<'_>,
        by: &AuthenticatedCaller,
        ids: Vec<KeyId>,
        filter: &KeyFilter,
    ) -> ReadOutcome<bool> {
        for id in ids {
            let key = match model::find_matching_key(ctx, by, id, filter)? {
                Ok(key) => key,
                Err(refusal) => return Ok(Err(refusal)),
            };
            if key.is_some() && !self.add(ctx, id, key) {
                return Ok(Ok(false));
            }
        }
        Ok(Ok(true))
    }

    /// Adds a key. Returns `false` if the page is full, in which case the next page begins with
    /// this key.
    fn add(&mut self, ctx: &DecisionContext<'_>, id: KeyId, key: Option<KeyListing>) -> bool {
        if self.page.keys.len() >= self.keys_max || self.page_bytes >= limits::KEYS_PAGE_BYTES_MAX {
            self.page.resume_after = self.last_key_id;
            return false;
        }
        let entry = v1::KeyListEntry {
            key_id: id.to_string(),
            key_arn: ctx.cluster.key_arn(id),
            details: key.filter(|_| self.includes_details).map(key_details_message),
        };
        self.page_bytes += entry.encoded_len();
        self.page.keys.push(entry);
        self.last_key_id = Some(id);
        true
    }
}

/// Converts a key's state, spec, description and aliases to the optional details in a `ListKeys`
/// entry.
fn key_details_message(key: KeyListing) -> v1::KeyDetails {
    v1::KeyDetails {
        key_state: enum_to_wire(key.state.number()),
        key_spec: enum_to_wire(key.spec.number()),
        key_usage: enum_to_wire(key.usage.number()),
        created_ms: key.created.0,
        description: key.description,
        alias_names: key.aliases,
        key_manager: key.manager.name().to_owned(),
        origin: key.origin.name().to_owned(),
        deletion_date_ms: key.deletion.map_or(0, |date| date.0),
        valid_to_ms: key.valid_to.map_or(0, |end| end.0),
        multi_region: key.is_multi_region,
    }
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
