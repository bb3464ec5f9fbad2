//! `strongroom key list`: lists and searches keys, and prints their inventory.

mod columns;

use anyhow::{anyhow, ensure};
use clap::Args;
use serde::Serialize;
use strongroom_admin_workflows::{
    inventory::CSV_COLUMNS,
    key_search::{self, KeyCondition, UncheckedKeys},
};
use strongroom_client::{limits, proto::ListKeysRequest};

use self::columns::{KeyRow, TABLE_TITLES};
use crate::{
    connect::CommandSession,
    output::{
        list::{CsvArg, ListPrinter},
        printable,
    },
    progress::with_spinner,
    times::unix_ms,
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
  unused=90d               keys that were neither created nor used in this span
  unrotated=365d           keys that were neither created nor rotated in this span

If you repeat a filter with another value, a key must match one of the values. Filters with
different names must all match.

A detail that you may not read is shown as unknown. If the search needs it, the command prints the
other keys, says how many it could not check, and fails.

Examples:
  strongroom key list orders
  strongroom key list --long --filter tag:env=prod --filter unused=90d
  strongroom key list --all --filter alias=alias/shop/ --output json
  strongroom key list --csv")]
pub(crate) struct ListArgs {
    /// Search words. Each must occur in a key's alias, description or tags, or be a prefix of its
    /// id
    #[arg(value_name = "WORD")]
    words: Vec<String>,
    /// List every key, not only one page. --csv always does, and shows all details
    #[arg(long, conflicts_with = "marker")]
    all: bool,
    /// Also show age, description, spec, origin, rotation, last use and tags
    #[arg(long)]
    long: bool,
    /// List all deleted keys and deleted imported materials instead, and when they are destroyed
    #[arg(long, conflicts_with_all = ["long", "limit", "marker"])]
    deleted: bool,
    #[command(flatten)]
    csv: CsvArg,
    /// List only keys that match. May be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = KeyCondition::parse)]
    filter: Vec<KeyCondition>,
    /// Keys per page, 1 to 1,000
    #[arg(long, value_name = "N", default_value_t = 100,
        value_parser = clap::value_parser!(u32).range(1..=limits::KEYS_PAGE_MAX as i64))]
    limit: u32,
    /// Start after this marker, which the previous page printed
    #[arg(long, value_name = "MARKER", default_value = "", conflicts_with = "csv")]
    marker: String,
}

/// The fields that follow the keys in the JSON output of `strongroom key list`.
#[derive(Serialize)]
struct ListEndView<'a> {
    /// The `--marker` that lists the next page of keys. Empty on the last page.
    next_marker: &'a str,
    /// Whether more keys follow this page.
    truncated: bool,
    /// The number of keys that are left out although they may match.
    unchecked: u64,
}

/// Runs `strongroom key list`: prints the keys that match the words and filters, page by page.
pub(super) async fn run(args: ListArgs, session: &CommandSession) -> anyhow::Result<()> {
    let CommandSession { client, output, .. } = session;
    let filter =
        key_search::build_filter(args.filter, &args.words).map_err(|text| anyhow!(text))?;
    if args.deleted {
        return super::deleted::list(filter, args.csv, session).await;
    }
    let is_inventory = args.long || args.csv.csv || key_search::has_span(&filter);
    let lists_all = args.all || args.csv.csv;
    let column_count = match (is_inventory, args.words.is_empty()) {
        (true, _) => TABLE_TITLES.len(),
        // A word may have been found in the description.
        (false, false) => columns::DESCRIBED_COLUMNS,
        (false, true) => columns::SHORT_COLUMNS,
    };
    let mut list = ListPrinter::new(*output, "keys", &columns::table_titles(column_count))
        .with_csv(args.csv, &CSV_COLUMNS)?;
    let mut request = ListKeysRequest {
        limit: args.limit,
        marker: args.marker,
        filter: Some(filter.clone()),
        details: column_count > columns::SHORT_COLUMNS || !output.is_json(),
        inventory: is_inventory,
    };
    let mut unchecked = UncheckedKeys::default();
    let now_ms = unix_ms();
    loop {
        let page = with_spinner(*output, "listing keys", client.list_keys(request.clone())).await?;
        key_search::require_filter_applied(&filter, &page.keys).map_err(|text| anyhow!(text))?;
        unchecked.add(&page.unchecked_keys);
        if !lists_all {
            // In a long search, a page may contain fewer keys than requested.
            let count = u32::try_from(page.keys.len()).unwrap_or(u32::MAX);
            request.limit = request.limit.saturating_sub(count);
        }
        let rows = Vec::from_iter(page.keys.into_iter().map(|key| KeyRow::new(key, is_inventory)));
        list.print_page_with_csv(
            &rows,
            KeyRow::json,
            |row| row.cells(*output, column_count, now_ms),
            |row| row.key.csv_line(now_ms),
        )?;
        request.marker = page.next_marker;
        if request.marker.is_empty() || request.limit == 0 {
            break;
        }
    }

    let next_marker = request.marker.as_str();
    let truncated = !next_marker.is_empty();
    list.finish_with(&ListEndView { next_marker, truncated, unchecked: unchecked.count() })?;
    if truncated && !output.is_json() {
        eprintln!("There are more: use --all, or --marker {}", printable(next_marker));
    }
    ensure!(unchecked.count() == 0, "the list may be incomplete: {unchecked}");
    Ok(())
}
