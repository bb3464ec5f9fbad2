//! `strongroom key list`: lists and searches keys.

use clap::Args;
use serde::Serialize;
use strongroom_client::{
    limits,
    proto::{KeyFilter, KeyListEntry, KeySpec, KeyUsage, ListKeysRequest, TagFilter},
};

use crate::{
    connect::CommandSession,
    names,
    output::{CellTone, Output, printable},
    progress::with_spinner,
    times::time_text,
    views,
};

#[derive(Args)]
#[command(after_help = "\
Filters:
  alias=alias/shop/orders  keys with this alias
  alias=alias/shop/        keys with an alias that begins like this
  tag:env=prod             keys with this tag and value
  tag:env                  keys with this tag and any value
  state=Disabled           keys in this state
  spec=SYMMETRIC_DEFAULT   keys of this spec
  usage=ENCRYPT_DECRYPT    keys for this usage

If you repeat a filter with another value, a key must match one of the values. Filters with
different names must all match.

Examples:
  strongroom key list orders
  strongroom key list --long --filter tag:env=prod --filter state=Disabled
  strongroom key list --all --filter alias=alias/shop/ --output json")]
pub(crate) struct ListArgs {
    /// Search words. Each must occur in a key's alias, description or tags, or be a prefix of its
    /// id
    #[arg(value_name = "WORD")]
    words: Vec<String>,
    /// List every key, not only one page
    #[arg(long, conflicts_with = "marker")]
    all: bool,
    /// Also show creation time and description
    #[arg(long)]
    long: bool,
    /// List only keys that match. May be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_key_filter)]
    filter: Vec<KeyFilterCondition>,
    /// Keys per page, 1 to 1,000
    #[arg(long, value_name = "N", default_value_t = 100,
        value_parser = clap::value_parser!(u32).range(1..=limits::KEYS_PAGE_MAX as i64))]
    limit: u32,
    /// Start after this marker, which the previous page printed
    #[arg(long, value_name = "MARKER", default_value = "")]
    marker: String,
}

/// One parsed `--filter` option of `key list`.
#[derive(Clone, Debug, PartialEq)]
enum KeyFilterCondition {
    Alias(String),
    Tag(String, Option<String>),
    State(i32),
    Spec(i32),
    Usage(i32),
}

/// Parses one `--filter` of `strongroom key list`, such as `tag:env=prod` or `state=Disabled`.
fn parse_key_filter(text: &str) -> Result<KeyFilterCondition, String> {
    let (name, value) = match text.split_once('=') {
        Some((name, value)) => (name, Some(value)),
        None => (text, None),
    };
    if let Some(key) = name.strip_prefix("tag:").filter(|key| !key.is_empty()) {
        return Ok(KeyFilterCondition::Tag(key.to_owned(), value.map(str::to_owned)));
    }
    let value = value.unwrap_or_default();
    let unknown = || format!("there is no {name} {value:?}");
    match name {
        "alias" if !value.is_empty() => Ok(KeyFilterCondition::Alias(value.to_owned())),
        "state" => {
            let mut states =
                (1..=names::KEY_STATE_MAX).map(|state| (state, names::key_state_name(state)));
            let state = states.find(|(_, name)| name.eq_ignore_ascii_case(value));
            state.map(|(state, _)| KeyFilterCondition::State(state)).ok_or_else(unknown)
        }
        "spec" => KeySpec::from_str_name(&format!("KEY_SPEC_{}", value.to_uppercase()))
            .filter(|spec| *spec != KeySpec::Unspecified)
            .map(|spec| KeyFilterCondition::Spec(spec.into()))
            .ok_or_else(unknown),
        "usage" => KeyUsage::from_str_name(&format!("KEY_USAGE_{}", value.to_uppercase()))
            .filter(|usage| *usage != KeyUsage::Unspecified)
            .map(|usage| KeyFilterCondition::Usage(usage.into()))
            .ok_or_else(unknown),
        _ => Err("a filter begins with alias=, tag:, state=, spec= or usage=".to_owned()),
    }
}

/// Combines all conditions into one filter.
///
/// # Errors
///
/// Fails if two aliases are given, because the cluster can search for only one.
fn build_key_filter(conditions: Vec<KeyFilterCondition>) -> anyhow::Result<KeyFilter> {
    let mut filter = KeyFilter::default();
    for condition in conditions {
        match condition {
            KeyFilterCondition::Alias(name) if filter.alias_name.is_empty() => {
                filter.alias_name = strongroom_admin_workflows::names::alias(&name)
            }
            KeyFilterCondition::Alias(_) => anyhow::bail!("only one alias filter is allowed"),
            KeyFilterCondition::State(state) => filter.key_states.push(state),
            KeyFilterCondition::Spec(spec) => filter.key_specs.push(spec),
            KeyFilterCondition::Usage(usage) => filter.key_usages.push(usage),
            KeyFilterCondition::Tag(key, value) => {
                match filter.tags.iter_mut().find(|tag| tag.tag_key == key) {
                    Some(tag) => tag.tag_values.extend(value),
                    None => filter
                        .tags
                        .push(TagFilter { tag_key: key, tag_values: value.into_iter().collect() }),
                }
            }
        }
    }
    Ok(filter)
}

/// Runs `strongroom key list`: fetches and prints the keys that match the words and filters.
pub(super) async fn run(args: ListArgs, session: &CommandSession) -> anyhow::Result<()> {
    let CommandSession { client, output, .. } = session;
    let filter = KeyFilter { text: args.words.join(" "), ..build_key_filter(args.filter)? };
    let long = args.long || !args.words.is_empty();
    let (mut keys, mut marker) = (Vec::new(), args.marker);
    let mut left = args.limit;
    loop {
        let filter = Some(filter.clone());
        let request =
            ListKeysRequest { limit: left, marker, filter, details: long || !output.is_json() };
        let page = with_spinner(*output, "listing keys", client.list_keys(request)).await?;
        // In a long search, a page may contain fewer keys than requested.
        left -= u32::try_from(page.keys.len()).unwrap_or(left).min(left);
        keys.extend(page.keys);
        marker = page.next_marker;
        if marker.is_empty() || (left == 0 && !args.all) {
            break;
        }
        if left == 0 {
            left = args.limit;
        }
    }
    print_key_list(*output, &keys, long, &marker)
}

fn print_key_list(
    output: Output,
    keys: &[KeyListEntry],
    long: bool,
    next: &str,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom key list`.
    #[derive(Serialize)]
    struct KeyPageView<'a> {
        keys: Vec<views::KeyListEntryView<'a>>,
        /// The `--marker` that lists the next page of keys. Empty on the last page.
        next_marker: &'a str,
        /// Whether more keys follow this page.
        truncated: bool,
    }
    if output.is_json() {
        let keys = keys.iter().map(Into::into).collect();
        return output.json(&KeyPageView { keys, next_marker: next, truncated: !next.is_empty() });
    }
    if long {
        let mut table = output.table(["KEY ID", "STATE", "CREATED", "ALIASES", "DESCRIPTION"]);
        for key in keys {
            let details = key.details.clone().unwrap_or_default();
            let tone = names::key_state_tone(details.key_state);
            table.add_row([
                output.cell(&key.key_id, CellTone::Plain),
                output.cell(names::key_state_name(details.key_state), tone),
                output.cell(time_text(details.created_ms), CellTone::Plain),
                output.cell(details.alias_names.join(", "), CellTone::Plain),
                output.cell(&details.description, CellTone::Plain),
            ]);
        }
        output.show(&table)?;
    } else {
        let mut table = output.table(["KEY ID", "STATE", "ALIASES"]);
        for key in keys {
            let details = key.details.clone().unwrap_or_default();
            let tone = names::key_state_tone(details.key_state);
            table.add_row([
                output.cell(&key.key_id, CellTone::Plain),
                output.cell(names::key_state_name(details.key_state), tone),
                output.cell(details.alias_names.join(", "), CellTone::Plain),
            ]);
        }
        output.show(&table)?;
    }
    if !next.is_empty() {
        eprintln!("There are more: use --all, or --marker {}", printable(next));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_condition_is_refused() {
        for text in ["", "env=prod", "tag:", "tag:=x", "state=", "state=UNKNOWN", "spec=", "alias="]
        {
            assert!(parse_key_filter(text).is_err(), "{text:?}");
        }
        assert!(parse_key_filter("usage=unspecified").is_err());
    }

    #[test]
    fn conditions_of_one_name_are_alternatives() {
        let texts = ["state=disabled", "state=Enabled", "tag:env=a", "tag:env=b", "tag:owner"];
        let conditions = texts.iter().map(|text| parse_key_filter(text).unwrap()).collect();
        let filter = build_key_filter(conditions).unwrap();
        assert_eq!(filter.key_states, [2, 1]);
        let tags: Vec<_> =
            filter.tags.iter().map(|tag| (&*tag.tag_key, tag.tag_values.len())).collect();
        assert_eq!(tags, [("env", 2), ("owner", 0)]);
    }

    #[test]
    fn two_aliases_are_refused() {
        let alias = |name: &str| KeyFilterCondition::Alias(name.to_owned());
        assert!(build_key_filter(vec![alias("alias/a"), alias("alias/b")]).is_err());
    }
}
