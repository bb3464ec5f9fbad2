//! A page of the objects in a bucket, in the order of their names.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use s3s::S3Result;

use crate::{
    catalog::READS_AT_ONCE,
    errors,
    gateway::Gateway,
    layout,
    records::{Object, Time},
    store::Paths,
};

/// Sorts after every character of a path.
const END: char = 'z';

pub(crate) struct Query<'a> {
    pub(crate) prefix: &'a str,
    pub(crate) delimiter: &'a str,
    pub(crate) after: &'a str,
    pub(crate) most: usize,
}

impl Query<'_> {
    /// The common prefix that stands for a name, if one does.
    pub(crate) fn group<'n>(&self, name: &'n str) -> Option<&'n str> {
        let at = name
            .strip_prefix(self.prefix)?
            .find(self.delimiter)
            .filter(|_| !self.delimiter.is_empty())?;
        Some(&name[..self.prefix.len() + at + self.delimiter.len()])
    }
}

pub(crate) struct Entry {
    pub(crate) name: String,
    pub(crate) bytes: u64,
    pub(crate) etag: String,
    pub(crate) modified: Time,
}

#[derive(Default)]
pub(crate) struct Page {
    pub(crate) entries: Vec<Entry>,
    pub(crate) prefixes: Vec<String>,
    /// If there is more: `after` for the next page.
    pub(crate) next: Option<String>,
}

pub(crate) async fn page(gateway: &Gateway, bucket: &str, query: &Query<'_>) -> S3Result<Page> {
    let folder = layout::folder(layout::OBJECTS, bucket);
    let mut paths = gateway.store.paths(folder.clone() + &layout::stem(query.prefix).0);
    paths.skip_through(folder.clone() + &layout::stem(query.after).0);
    let mut names = Names { gateway, folder, paths, long: Vec::new() };
    let (mut page, mut objects, mut last) = (Page::default(), Vec::new(), query.after.to_owned());
    while let Some(name) = names.next().await? {
        let group = query.group(&name);
        if let Some((stem, true)) = group.map(layout::stem) {
            names.paths.skip_through(format!("{}{stem}{END}", names.folder));
        }
        let shown = group.unwrap_or(&name);
        if !name.starts_with(query.prefix) || name <= last || shown == last {
            continue;
        }
        if objects.len() + page.prefixes.len() == query.most {
            page.next = Some(last).filter(|_| query.most > 0);
            break;
        }
        shown.clone_into(&mut last);
        if group.is_some() { &mut page.prefixes } else { &mut objects }.push(last.clone());
    }
    let entries =
        stream::iter(objects).map(|name| entry(gateway, bucket, name)).buffered(READS_AT_ONCE);
    page.entries = entries.try_collect::<Vec<_>>().await?.into_iter().flatten().collect();
    Ok(page)
}

/// `None` if the object was deleted just now. A damaged one is listed, so that nobody overlooks it.
async fn entry(gateway: &Gateway, bucket: &str, name: String) -> S3Result<Option<Entry>> {
    match gateway.catalog.read::<Object>(&layout::object(bucket, &name)).await {
        Err(error) if errors::is_damage(&error) => {
            Ok(Some(Entry { name, bytes: 0, etag: "damaged".to_owned(), modified: Time(0) }))
        }
        found => Ok(found?.map(|found| found.record).map(|object| Entry {
            name,
            bytes: object.bytes(),
            etag: object.etag,
            modified: object.modified,
        })),
    }
}

/// The names of objects, ascending.
struct Names<'a> {
    gateway: &'a Gateway,
    folder: String,
    paths: Paths<'a>,
    /// Names that were cut to the same stem, descending. Only their records have them whole.
    long: Vec<String>,
}

impl Names<'_> {
    async fn next(&mut self) -> S3Result<Option<String>> {
        while self.long.is_empty() {
            let Some(path) = self.paths.next().await? else { break };
            let own = &path[self.folder.len()..];
            if let Some(name) = layout::decoded(own) {
                return Ok(Some(name));
            }
            let Some((stem, _)) = own.split_once('-') else { continue };
            let stem = format!("{}{stem}-", self.folder);
            self.paths.skip_through(format!("{stem}{END}"));
            let records = self.gateway.catalog.intact::<Object>(stem).boxed();
            self.long = records.map_ok(|record| record.name).try_collect().await?;
            self.long.sort_unstable_by(|one, other| other.cmp(one));
        }
        Ok(self.long.pop())
    }
}
