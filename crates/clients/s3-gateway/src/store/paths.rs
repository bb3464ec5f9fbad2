//! Iterates over the paths of the gateway's files in ascending order, and can skip ahead without
//! reading what it skips.

use std::collections::HashMap;

use futures::{Stream, stream};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use s3s::S3Result;

use super::{BackingStore, StoreBackend, folders::SortedEntries};
use crate::{errors, layout};

/// Iterates in ascending order over the paths of an S3 gateway's files that have a prefix, and can
/// skip ahead.
pub(crate) struct StorePathCursor<'a> {
    /// The directory or remote object store that is being listed.
    store: &'a BackingStore,
    /// Only paths that begin with this are returned.
    prefix: String,
    /// Only greater paths are returned.
    after: String,
    /// The paths of a remote store that are listed but not returned yet, in descending order.
    pending: Vec<String>,
    /// The folders of a local directory that are being read, outermost first, each with the index of
    /// its next entry.
    open_folders: Vec<(SortedEntries, usize)>,
    /// How the next page of a remote store's listing is requested, or that there is none.
    next_page: NextRemotePage,
    /// The entity tags of the last page of a remote store, by path.
    tags: HashMap<String, String>,
}

/// How the next page of a remote store's listing is requested.
enum NextRemotePage {
    After,
    Token(String),
    End,
}

impl<'a> StorePathCursor<'a> {
    pub(super) fn new(store: &'a BackingStore, prefix: String) -> Self {
        let folder = &prefix[..prefix.rfind('/').map_or(0, |at| at + 1)];
        let first = store.local_directory().map(|_| (SortedEntries::from([folder.to_owned()]), 0));
        Self {
            store,
            prefix,
            after: String::new(),
            pending: Vec::new(),
            open_folders: Vec::from_iter(first),
            next_page: NextRemotePage::After,
            tags: HashMap::new(),
        }
    }

    /// Takes the entity tag with which a remote store listed `path`, which must be the path
    /// returned last.
    pub(crate) fn take_tag(&mut self, path: &str) -> Option<String> {
        self.tags.remove(path)
    }

    /// Skips all paths up to and including `path`.
    pub(crate) fn skip_through(&mut self, path: String) {
        if matches!(self.next_page, NextRemotePage::Token(_))
            && self.pending.first().is_none_or(|last| *last <= path)
        {
            self.next_page = NextRemotePage::After;
        }
        if path > self.after {
            self.after = path;
        }
    }

    /// Returns the next path of an S3 gateway's file, and lists more folders or pages as needed.
    /// Skips foreign files.
    pub(crate) async fn next(&mut self) -> S3Result<Option<String>> {
        loop {
            let listed = self.pending.pop().or_else(|| self.next_local_entry());
            match (listed, &self.store.backend) {
                (Some(folder), StoreBackend::Local(directory)) if folder.ends_with('/') => {
                    let fits = folder.starts_with(&self.prefix) || self.prefix.starts_with(&folder);
                    if fits && (folder > self.after || self.after.starts_with(&folder)) {
                        self.open_folders.push((directory.entries(folder).await?, 0));
                    }
                }
                (Some(path), _)
                    if path > self.after
                        && path.starts_with(&self.prefix)
                        && layout::is_gateway_path(&path) =>
                {
                    return Ok(Some(path));
                }
                (Some(_), _) => {}
                (None, StoreBackend::Remote(pages))
                    if !matches!(self.next_page, NextRemotePage::End) =>
                {
                    self.fetch_page(&**pages).await?
                }
                (None, _) => return Ok(None),
            }
        }
    }

    /// Returns the next entry of the open folders that can be a wanted path, or contain one.
    fn next_local_entry(&mut self) -> Option<String> {
        let start = std::cmp::max(&self.after, &self.prefix);
        loop {
            let (entries, next) = self.open_folders.last_mut()?;
            // Of the entries up to `start`, only the last can be a folder that reaches beyond it.
            if entries.get(*next + 1).is_some_and(|entry| entry <= start) {
                *next = entries.partition_point(|entry| entry <= start) - 1;
            }
            let is_in_range =
                |entry: &&String| **entry < self.prefix || entry.starts_with(&self.prefix);
            if let Some(entry) = entries.get(*next).filter(is_in_range) {
                *next += 1;
                return Some(entry.clone());
            }
            self.open_folders.pop();
        }
    }

    /// Requests the next page of a remote object store's listing, and queues its paths and entity
    /// tags.
    async fn fetch_page(&mut self, pages: &dyn PaginatedListStore) -> S3Result<()> {
        let (root, mut options) = (&self.store.root, PaginatedListOptions::default());
        match &self.next_page {
            NextRemotePage::Token(token) => options.page_token = Some(token.clone()),
            _ if self.after > self.prefix => options.offset = Some(format!("{root}{}", self.after)),
            _ => {}
        }
        let prefix = format!("{root}{}", self.prefix);
        let page =
            pages.list_paginated(Some(&prefix), options).await.map_err(errors::store_failure)?;
        self.tags.clear();
        for meta in page.result.objects.into_iter().rev() {
            let Some(path) = meta.location.as_ref().strip_prefix(root) else { continue };
            self.tags.extend(meta.e_tag.map(|tag| (path.to_owned(), tag)));
            self.pending.push(path.to_owned());
        }
        self.next_page = page
            .page_token
            .filter(|it| !it.is_empty())
            .map_or(NextRemotePage::End, NextRemotePage::Token);
        Ok(())
    }

    /// Turns the cursor into a stream of the remaining paths in the S3 gateway's store.
    pub(crate) fn into_stream(self) -> impl Stream<Item = S3Result<String>> + Send {
        stream::try_unfold(self, |mut paths| async {
            Ok(paths.next().await?.map(|path| (path, paths)))
        })
    }
}
