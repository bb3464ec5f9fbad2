//! Reads one page of `ListKeys`, within its limits on keys, bytes and work.

use prost::Message as _;
use strongroom_base::{KeyId, limits};
use strongroom_model::{
    AuthenticatedCaller, DecisionContext, KeyCandidates, KeyFilter, KeyInventory, KeyListing,
    KeySearch, KeyVerdict, ListedKey, ReadError, ReadOutcome, Refusal, RowTable, UncheckedCause,
};
use strongroom_node::{
    core::NodeCore,
    replica::key_index::{KeyIndexReader, ZONES, last_id_of_zone, zone_after},
};
use strongroom_wire::v1;

use crate::services::convert::{enum_to_wire, page_of_ids};

/// Checking a key reads several rows and evaluates policies. In the limit on a page's work, it
/// counts as reading this many keys.
const WORK_OF_CHECK: usize = 4;

/// A page of `ListKeys`, and the key id after which the next page begins.
#[derive(Default)]
pub(super) struct KeyListPage {
    pub(super) keys: Vec<v1::KeyListEntry>,
    pub(super) unchecked_keys: Vec<v1::UncheckedKey>,
    /// The key id after which the next page of `ListKeys` begins, or `None` on the last page.
    pub(super) resume_after: Option<KeyId>,
}

/// What a page says about each key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EntryContent {
    /// Only its id and ARN.
    Ids,
    /// Also its state, spec, description and aliases.
    Details,
    /// Also its tags and rotation, and its last use if the node can vouch for that.
    Inventory { has_last_use: bool },
}

/// The filter, start and size of one page of `ListKeys`.
pub(super) struct KeyPageRequest {
    pub(super) filter: KeyFilter,
    /// The key id after which this page of `ListKeys` begins, or `None` for the first page.
    pub(super) after: Option<KeyId>,
    /// The maximum number of keys in the page.
    pub(super) limit: usize,
    pub(super) content: EntryContent,
}

/// Checks the caller's access, and reads a page of keys.
pub(super) fn read_page(
    core: &NodeCore,
    ctx: &DecisionContext<'_>,
    by: &AuthenticatedCaller,
    request: &KeyPageRequest,
) -> ReadOutcome<KeyListPage> {
    let search = match KeySearch::new(ctx, by, &request.filter)? {
        Ok(search) => search,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let mut builder = KeyPageBuilder {
        ctx,
        search: &search,
        request,
        page: KeyListPage::default(),
        page_bytes: 0,
        last_key_id: None,
    };
    match search.candidates() {
        KeyCandidates::All => builder.add_all_keys(core)?,
        KeyCandidates::One(id) => {
            builder.add_matching(id.filter(|id| request.after.is_none_or(|after| *id > after)))?;
        }
        KeyCandidates::Indexed(filter) => {
            let Some(secrets) = core.lifecycle.secrets() else {
                // The node was sealed meanwhile, and the caller will get that error instead of this
                // refusal.
                return Ok(Err(Refusal::Unauthenticated));
            };
            builder.add_indexed_keys(core, &KeyIndexReader::new(core, &secrets), filter)?;
        }
    }
    Ok(Ok(builder.page))
}

/// Collects the keys of one page.
struct KeyPageBuilder<'a> {
    ctx: &'a DecisionContext<'a>,
    search: &'a KeySearch<'a>,
    request: &'a KeyPageRequest,
    page: KeyListPage,
    /// The encoded size of the keys collected so far.
    page_bytes: usize,
    /// The key that was added last, as matching or as unchecked. If the page fills up, the next
    /// one begins after it.
    last_key_id: Option<KeyId>,
}

impl KeyPageBuilder<'_> {
    /// Fills the page from the table of keys, for a search without conditions.
    fn add_all_keys(&mut self, core: &NodeCore) -> Result<(), ReadError> {
        let limit = self.request.limit;
        let after = self.request.after.as_ref().map(|id| id.as_bytes().as_slice());
        let row_ids = page_of_ids(core, RowTable::Keys, after, limit + 1)?;
        let ids = row_ids.iter().take(limit).filter_map(|id| KeyId::from_slice(id).ok());
        if self.request.content == EntryContent::Ids {
            self.page.keys = ids.map(|id| id_entry(self.ctx, id)).collect();
        } else if !self.add_matching(ids)? {
            return Ok(());
        }
        if row_ids.len() > limit {
            self.page.resume_after = KeyId::from_slice(&row_ids[limit - 1]).ok();
        }
        Ok(())
    }

    /// Fills the page with keys whose summaries may match `filter`, until the work's limit is
    /// reached.
    fn add_indexed_keys(
        &mut self,
        core: &NodeCore,
        reader: &KeyIndexReader<'_>,
        filter: &KeyFilter,
    ) -> Result<(), ReadError> {
        let after = self.request.after;
        let mut work = 0;
        for zone in after.map_or(0, zone_after)..ZONES {
            let found = core.replica.key_index.candidates(zone, filter, after, reader)?;
            work += found.read + found.ids.len() * WORK_OF_CHECK;
            if !self.add_matching(found.ids)? {
                break;
            }
            let is_enough = work >= limits::KEYS_SCAN_MAX || self.ctx.rows.is_abandoned();
            if is_enough && zone + 1 < ZONES {
                self.page.resume_after = Some(last_id_of_zone(zone));
                break;
            }
        }
        Ok(())
    }

    /// Checks `ids` in their order, and adds the results. Returns `false` if the page filled up
    /// first.
    fn add_matching(&mut self, ids: impl IntoIterator<Item = KeyId>) -> Result<bool, ReadError> {
        for id in ids {
            match self.search.check(id)? {
                KeyVerdict::LeftOut => continue,
                KeyVerdict::Unchecked(cause) => {
                    let cause = cause_message(cause).into();
                    self.page
                        .unchecked_keys
                        .push(v1::UncheckedKey { key_id: id.to_string(), cause });
                }
                KeyVerdict::Matches(_) if self.is_full() => {
                    self.page.resume_after = self.last_key_id;
                    return Ok(false);
                }
                KeyVerdict::Matches(key) => {
                    let entry = self.entry(id, &key)?;
                    self.page_bytes += entry.encoded_len();
                    self.page.keys.push(entry);
                }
            }
            self.last_key_id = Some(id);
        }
        Ok(true)
    }

    fn is_full(&self) -> bool {
        self.page.keys.len() >= self.request.limit || self.page_bytes >= limits::KEYS_PAGE_BYTES_MAX
    }

    /// Builds the entry of a key that matches, with the requested details.
    fn entry(&self, id: KeyId, key: &ListedKey<'_>) -> Result<v1::KeyListEntry, ReadError> {
        let mut entry = id_entry(self.ctx, id);
        if self.request.content != EntryContent::Ids {
            entry.details = Some(details_message(key.listing()?));
        }
        if let EntryContent::Inventory { has_last_use } = self.request.content {
            let mut inventory = key.inventory()?;
            inventory.last_use = inventory.last_use.filter(|_| has_last_use);
            entry.inventory = Some(inventory_message(inventory));
        }
        Ok(entry)
    }
}

fn id_entry(ctx: &DecisionContext<'_>, id: KeyId) -> v1::KeyListEntry {
    v1::KeyListEntry { key_id: id.to_string(), key_arn: ctx.cluster.key_arn(id), ..<_>::default() }
}

fn details_message(key: KeyListing) -> v1::KeyDetails {
    v1::KeyDetails {
        key_state: enum_to_wire(key.state.number()),
        key_spec: enum_to_wire(key.spec.number()),
        key_usage: enum_to_wire(key.usage.number()),
        created_ms: key.created.0,
        description_hidden: key.description.is_none(),
        description: key.description.unwrap_or_default(),
        alias_names: key.aliases,
        aliases_hidden: key.hides_aliases,
        key_manager: key.manager.name().to_owned(),
        origin: key.origin.name().to_owned(),
        deletion_date_ms: key.deletion.map_or(0, |date| date.0),
        valid_to_ms: key.valid_to.map_or(0, |end| end.0),
        multi_region: key.is_multi_region,
    }
}

fn inventory_message(inventory: KeyInventory) -> v1::KeyInventory {
    let tags = inventory.tags.map(|tags| {
        let tags = tags.0.into_iter().map(|(tag_key, tag_value)| v1::Tag { tag_key, tag_value });
        v1::KeyInventoryTags { tags: tags.collect() }
    });
    v1::KeyInventory {
        tags,
        rotation_period_in_days: inventory.rotation_period_days.map(Option::unwrap_or_default),
        last_rotated_ms: inventory.last_rotation.map(|time| time.unwrap_or_default().0),
        last_used_ms: inventory.last_use.map(|time| time.unwrap_or_default().0),
    }
}

fn cause_message(cause: UncheckedCause) -> v1::UncheckedCause {
    match cause {
        UncheckedCause::Aliases => v1::UncheckedCause::Aliases,
        UncheckedCause::Description => v1::UncheckedCause::Description,
        UncheckedCause::Tags => v1::UncheckedCause::Tags,
        UncheckedCause::LastUse => v1::UncheckedCause::LastUse,
        UncheckedCause::LastRotation => v1::UncheckedCause::LastRotation,
        UncheckedCause::Restore => v1::UncheckedCause::Restore,
    }
}
