//! The calls that manage and list aliases and tags.

use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_model::{self as model, AliasView, Refusal, RowTable, TagKeys};
use strongroom_node::commit::{
    attempt::{RequestEffect, commit, read},
    caller::UnverifiedCaller,
    errors,
};
use strongroom_wire::v1;

use super::KeysService;
use crate::services::{
    convert::{parse_managed_key, parse_page_limit, parse_tags},
    handler::HandlerError,
    markers::MarkerCodec,
    scan::TablePageScan,
};

/// The items of a page, and the position after which the next page begins.
type ItemsAndNextPosition<T> = (Vec<T>, Option<Vec<u8>>);

impl KeysService {
    pub(super) async fn create_alias(
        &self,
        caller: UnverifiedCaller,
        request: v1::CreateAliasRequest,
    ) -> Result<v1::CreateAliasResponse, HandlerError> {
        let name = parse_alias_name(&request.alias_name)?;
        let target = parse_managed_key("target_key_id", &request.target_key_id)?;
        commit(&self.core, &caller, RequestEffect::Create, |ctx, by, _| {
            model::create_alias(ctx, by, &name, &target)
        })
        .await?;
        Ok(v1::CreateAliasResponse {})
    }

    /// Handles `UpdateAlias`: points an alias to another key.
    pub(super) async fn update_alias(
        &self,
        caller: UnverifiedCaller,
        request: v1::UpdateAliasRequest,
    ) -> Result<v1::UpdateAliasResponse, HandlerError> {
        let name = parse_alias_name(&request.alias_name)?;
        let target = parse_managed_key("target_key_id", &request.target_key_id)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::update_alias(ctx, by, &name, &target)
        })
        .await?;
        Ok(v1::UpdateAliasResponse { unchanged: caller.changed_nothing() })
    }

    pub(super) async fn delete_alias(
        &self,
        caller: UnverifiedCaller,
        request: v1::DeleteAliasRequest,
    ) -> Result<v1::DeleteAliasResponse, HandlerError> {
        let name = parse_alias_name(&request.alias_name)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::delete_alias(ctx, by, &name)
        })
        .await?;
        Ok(v1::DeleteAliasResponse {})
    }

    /// Handles `TagResource`: adds tags to a key, or changes their values.
    pub(super) async fn tag_resource(
        &self,
        caller: UnverifiedCaller,
        request: v1::TagResourceRequest,
    ) -> Result<v1::TagResourceResponse, HandlerError> {
        let validated = parse_managed_key("key_id", &request.key_id)?;
        let tags = parse_tags(request.tags)?;
        if tags.is_empty() {
            return Err(errors::invalid_argument("tags", "is required").into());
        }
        let replaced = model::ReplacedDigest::parse(&request.replaced_sha256)?;
        commit(&self.core, &caller, RequestEffect::Create, |ctx, by, _| {
            model::tag_resource(ctx, by, &validated, &tags, replaced.as_ref())
        })
        .await?;
        Ok(v1::TagResourceResponse { unchanged: caller.changed_nothing() })
    }

    /// Handles `UntagResource`: removes tags from a key.
    pub(super) async fn untag_resource(
        &self,
        caller: UnverifiedCaller,
        request: v1::UntagResourceRequest,
    ) -> Result<v1::UntagResourceResponse, HandlerError> {
        let validated = parse_managed_key("key_id", &request.key_id)?;
        let keys = TagKeys::new("tag_keys", request.tag_keys)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::untag_resource(ctx, by, &validated, &keys)
        })
        .await?;
        Ok(v1::UntagResourceResponse { unchanged: caller.changed_nothing() })
    }

    /// Lists the aliases of one key in order of name, or all aliases in order of row id, which is
    /// an HMAC of the name.
    pub(super) async fn list_aliases(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListAliasesRequest,
    ) -> Result<v1::ListAliasesResponse, HandlerError> {
        let core = &self.core;
        let limit = parse_page_limit(
            request.limit,
            limits::ALIASES_PAGE_DEFAULT,
            limits::ALIASES_PAGE_MAX,
        )?;
        let key = match request.key_id.as_str() {
            "" => None,
            text => Some(parse_managed_key("key_id", text)?),
        };
        let prefix = request.alias_prefix.as_str();
        if !prefix.is_empty() && !prefix.starts_with("alias/") {
            return Err(errors::invalid_argument("alias_prefix", "must begin with alias/").into());
        }
        let filter = v1::ListAliasesRequest {
            key_id: request.key_id,
            alias_prefix: prefix.to_owned(),
            ..Default::default()
        };
        let listing = MarkerCodec::new(Operation::ListAliases, &filter);
        let after = listing.decode_position(core, &request.marker)?;
        let (aliases, next) =
            read(core, &caller, Operation::ListAliases, key.as_ref(), |ctx, by| {
                let scope = match model::ListScope::new(ctx, by, Operation::ListAliases, prefix)? {
                    Ok(scope) => scope,
                    Err(refusal) => return Ok(Err(refusal)),
                };
                let after = after.as_deref();
                if let Some(key) = &key {
                    return Ok(model::aliases_of_key(ctx, &scope, key)?.map(|all| {
                        let all = all.into_iter().map(alias_list_entry).collect();
                        take_page(
                            all,
                            |alias: &v1::AliasListEntry| alias.alias_name.as_bytes(),
                            after,
                            limit,
                        )
                    }));
                }
                let page = TablePageScan { table: RowTable::Aliases, after, limit }
                    .run(core, |row| {
                        Ok(model::view_alias(ctx, &scope, row)?.map(alias_list_entry))
                    })?;
                Ok(Ok((page.entries, page.resume_after)))
            })
            .await?;
        Ok(v1::ListAliasesResponse {
            next_marker: listing.next_marker(core, next.as_deref())?,
            truncated: next.is_some(),
            aliases,
        })
    }

    /// Handles `ListResourceTags`: returns a page of a key's tags, ordered by tag key.
    pub(super) async fn list_resource_tags(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListResourceTagsRequest,
    ) -> Result<v1::ListResourceTagsResponse, HandlerError> {
        let core = &self.core;
        let limit = parse_page_limit(request.limit, limits::TAGS_PAGE_MAX, limits::TAGS_PAGE_MAX)?;
        let key = parse_managed_key("key_id", &request.key_id)?;
        let filter = v1::ListResourceTagsRequest { key_id: request.key_id, ..Default::default() };
        let listing = MarkerCodec::new(Operation::ListResourceTags, &filter);
        let after = listing.decode_position(core, &request.marker)?;
        let (tags, next) =
            read(core, &caller, Operation::ListResourceTags, Some(&key), |ctx, by| {
                let tags = model::list_resource_tags(ctx, by, &key)?;
                Ok(tags.map(|tags| {
                    let tags = tags.0.into_iter();
                    let tags =
                        tags.map(|(tag_key, tag_value)| v1::Tag { tag_key, tag_value }).collect();
                    take_page(tags, |tag: &v1::Tag| tag.tag_key.as_bytes(), after.as_deref(), limit)
                }))
            })
            .await?;
        Ok(v1::ListResourceTagsResponse {
            next_marker: listing.next_marker(core, next.as_deref())?,
            truncated: next.is_some(),
            tags,
        })
    }
}

/// Returns the page of `all` that begins after the position `after`. `all` must be sorted by
/// `position_of`.
fn take_page<T>(
    mut all: Vec<T>,
    position_of: impl Fn(&T) -> &[u8],
    after: Option<&[u8]>,
    limit: usize,
) -> ItemsAndNextPosition<T> {
    if let Some(after) = after {
        all.retain(|one| position_of(one) > after);
    }
    let more = all.len() > limit;
    all.truncate(limit);
    let next = all.last().filter(|_| more).map(|last| position_of(last).to_vec());
    (all, next)
}

/// Converts a key alias to its entry in the `ListAliases` response.
fn alias_list_entry(view: AliasView) -> v1::AliasListEntry {
    v1::AliasListEntry {
        alias_name: view.name,
        alias_arn: view.arn,
        target_key_id: view.key.to_string(),
        created_ms: view.created.0,
        last_updated_ms: view.updated.0,
        earlier_key_ids: view.earlier_keys.iter().map(ToString::to_string).collect(),
    }
}

/// Validates the name of an alias that a caller creates, changes or deletes. Reserved names are
/// refused.
fn parse_alias_name(text: &str) -> Result<model::AliasName, Refusal> {
    model::AliasName::new_editable("alias_name", text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place<'a>(text: &'a &'static str) -> &'a [u8] {
        text.as_bytes()
    }

    #[test]
    fn a_page_ends_with_a_place_to_go_on_only_where_there_is_more() {
        let all = || vec!["a", "b", "c"];
        assert_eq!(take_page(all(), place, None, 3), (all(), None));
        assert_eq!(take_page(all(), place, None, 2), (vec!["a", "b"], Some(b"b".to_vec())));
        assert_eq!(take_page(all(), place, Some(b"b"), 2), (vec!["c"], None));
        // The last element of the previous page may be gone.
        assert_eq!(take_page(all(), place, Some(b"aa"), 1), (vec!["b"], Some(b"b".to_vec())));
    }
}
