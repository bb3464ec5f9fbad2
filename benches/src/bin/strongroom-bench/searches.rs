//! Lists of many keys, and searches for a few among them or among their audit events.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use anyhow::ensure;
use strongroom_testkit::{Caller, Cluster, ExplainFailure as _, fixture::CliRunner};
use strongroom_wire::v1::{
    CreateAliasRequest, KeyFilter, KeyState, ListKeysRequest, Tag, TagFilter, TagResourceRequest,
};

use crate::report::Figures;

/// Keys that are searched for.
const FEW: usize = 100;
/// Searches of each kind; the figure is their median.
const SEARCHES: usize = 15;
/// What the keys that are searched for have, and no other has.
const TAG: &str = "searched-for";
const ALIASES: &str = "alias/searched-for/";

/// Gives a few of `keys`, spread over all, a tag and an alias.
///
/// # Errors
///
/// A refusal.
pub(crate) async fn mark(cluster: &Cluster, keys: &[String]) -> anyhow::Result<()> {
    let administrator = cluster.administrator(cluster.node(1));
    for key_id in keys.iter().step_by((keys.len() / FEW).max(1)).take(FEW) {
        let tags = vec![Tag { tag_key: TAG.to_owned(), tag_value: String::new() }];
        let request = TagResourceRequest { key_id: key_id.clone(), tags, ..Default::default() };
        administrator.keys().tag_resource(request).await.explain("TagResource")?;
        let target_key_id = key_id.clone();
        let request =
            CreateAliasRequest { alias_name: format!("{ALIASES}{key_id}"), target_key_id };
        administrator.keys().create_alias(request).await.explain("CreateAlias")?;
    }
    Ok(())
}

/// Time of pages of all keys, from the beginning, on one node.
///
/// # Errors
///
/// A refusal.
pub(crate) async fn lists(figures: &mut Figures, cluster: &Cluster) -> anyhow::Result<()> {
    let administrator = cluster.administrator(cluster.node(1));
    for (name, limit, details) in [
        ("listing keys, page of 100", 100, false),
        ("listing keys, page of 1,000", 1000, false),
        ("listing keys, page of 1,000 with details", 1000, true),
    ] {
        let (mut times, mut marker) = (Vec::with_capacity(SEARCHES), String::new());
        for _ in 0..SEARCHES {
            let request = ListKeysRequest { limit, marker, details, ..<_>::default() };
            let started = Instant::now();
            let page = administrator.keys().list_keys(request).await.explain("ListKeys")?;
            times.push(started.elapsed());
            // After the last page the first one follows.
            marker = page.into_inner().next_marker;
        }
        figures.ms(name, median(times));
    }
    Ok(())
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() / 2]
}

/// Time of searches for the marked keys on one node; the first by itself, which may
/// have to read what the node has not read yet. `when` ends the names of the figures.
/// Returns the time of the first.
///
/// # Errors
///
/// A refusal, or keys that are not found.
pub(crate) async fn searches(
    figures: &mut Figures,
    cluster: &Cluster,
    when: &str,
) -> anyhow::Result<Duration> {
    let administrator = cluster.administrator(cluster.node(1));
    let tags = vec![TagFilter { tag_key: TAG.to_owned(), tag_values: Vec::new() }];
    let by_tag = KeyFilter { tags, ..KeyFilter::default() };
    let (found, first) = search(&administrator, &by_tag).await?;
    figures.ms(format!("first search{when}"), first);
    let by_alias = KeyFilter { alias_name: ALIASES.to_owned(), ..KeyFilter::default() };
    let by_state =
        KeyFilter { key_states: vec![KeyState::Disabled.into()], ..KeyFilter::default() };
    for (name, filter, expected) in [
        ("by tag", by_tag, found),
        ("by the beginning of an alias", by_alias, found),
        ("by a state that no key has", by_state, 0),
    ] {
        let mut times = Vec::with_capacity(SEARCHES);
        for _ in 0..SEARCHES {
            let (found, time) = search(&administrator, &filter).await?;
            ensure!(found == expected, "{found} keys found {name}, not {expected}");
            times.push(time);
        }
        figures.ms(format!("search {name}{when}"), median(times));
    }
    Ok(first)
}

/// Times searches of the whole audit log, as a person runs them: one that an index answers, and one
/// that reads every event, from the page cache and from the disk.
///
/// # Errors
///
/// A refusal, or events that are not found.
pub(crate) async fn audit_searches(figures: &mut Figures, cluster: &Cluster) -> anyhow::Result<()> {
    let tenant = cluster.tenant().await?;
    let shell = CliRunner::new(cluster, &tenant.administrator);
    let mut search = |name: &str, filter: [&str; 2]| {
        let started = Instant::now();
        let found = shell.run_json(&[&["audit", "list", "--all"][..], &filter].concat())?.output;
        figures.ms(format!("audit search by {name}"), started.elapsed());
        ensure!(found["events"].as_array().is_some_and(|it| !it.is_empty()), "by {name}: {found}");
        Ok(())
    };
    search("key", ["--key-id", &tenant.key_id])?;
    evict_from_page_cache(cluster)?;
    search("operation, from the disk", ["--operation", "CreateAlias"])?;
    search("operation, repeated", ["--operation", "CreateAlias"])
}

/// Has the kernel forget the cached content of the nodes' table files.
fn evict_from_page_cache(cluster: &Cluster) -> anyhow::Result<()> {
    let mut find = Command::new("find");
    find.args(cluster.nodes().iter().map(|node| node.data_dir()));
    find.args("-name *.sst -exec dd if={} iflag=nocache count=0 status=none ;".split(' '));
    ensure!(find.status()?.success(), "{find:?} failed");
    Ok(())
}

/// Follows all pages; gives how many keys there were.
async fn search(caller: &Caller, filter: &KeyFilter) -> anyhow::Result<(usize, Duration)> {
    let (mut found, mut marker) = (0, String::new());
    let started = Instant::now();
    loop {
        let filter = Some(filter.clone());
        let request = ListKeysRequest { limit: 1000, marker, filter, ..<_>::default() };
        let page = caller.keys().list_keys(request).await.explain("ListKeys")?.into_inner();
        found += page.keys.len();
        marker = page.next_marker;
        if marker.is_empty() {
            return Ok((found, started.elapsed()));
        }
    }
}
