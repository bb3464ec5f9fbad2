//! Iterates over the paths of the gateway's files in ascending order, and can skip ahead without
//! reading what it skips.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use futures::{Stream, stream};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use s3s::S3Result;

use super::{BackingStore, LocalStoreDirectory, StoreBackend, folders::NameBatch};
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
    /// The folders of a local directory that are being read, outermost first.
    open_folders: Vec<OpenFolder>,
    /// How the next page of a remote store's listing is requested, or that there is none.
    next_page: NextRemotePage,
    /// The entity tags of the last page of a remote store, by path.
    tags: HashMap<String, String>,
}

/// A folder of a local directory that is being read.
struct OpenFolder {
    /// It ends with `/`.
    path: String,
    /// The entries that are not returned yet.
    rest: NameBatch,
}

impl OpenFolder {
    fn new(path: String) -> Self {
        Self { path, rest: NameBatch { names: VecDeque::new(), next: Some(String::new()) } }
    }

    /// Returns the least name that an entry needs to be or to contain a path from `start` on. `None`
    /// if the whole folder is before `start`.
    fn first_name<'s>(&self, start: &'s str) -> Option<&'s str> {
        match start.strip_prefix(self.path.as_str()) {
            Some(inside) => Some(inside.split_inclusive('/').next().unwrap_or_default()),
            None => (start < self.path.as_str()).then_some(""),
        }
    }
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
        let first = store.local_directory().map(|_| OpenFolder::new(folder.to_owned()));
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
            let store = self.store;
            let listed = match &store.backend {
                StoreBackend::Local(directory) => self.next_local_file(directory).await?,
                StoreBackend::Remote(_) => self.pending.pop(),
            };
            match (listed, &store.backend) {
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

    /// Returns the next file of a local directory that can be a wanted path.
    async fn next_local_file(
        &mut self,
        directory: &Arc<LocalStoreDirectory>,
    ) -> S3Result<Option<String>> {
        let start = std::cmp::max(&self.after, &self.prefix);
        while let Some(mut folder) = self.open_folders.pop() {
            let Some(first) = folder.first_name(start) else { continue };
            let skipped = folder.rest.names.partition_point(|name| name.as_str() < first);
            folder.rest.names.drain(..skipped);
            let Some(name) = folder.rest.names.pop_front() else {
                if let Some(next) = folder.rest.next.take() {
                    let next = next.max(first.to_owned());
                    folder.rest = directory.entries(folder.path.clone(), next).await?;
                    self.open_folders.push(folder);
                }
                continue;
            };
            let path = format!("{}{name}", folder.path);
            // All later entries are beyond the prefix, too.
            if path > self.prefix && !path.starts_with(&self.prefix) {
                continue;
            }
            self.open_folders.push(folder);
            if !path.ends_with('/') {
                return Ok(Some(path));
            }
            self.open_folders.push(OpenFolder::new(path));
        }
        Ok(None)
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
