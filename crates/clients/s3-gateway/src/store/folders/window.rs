//! The sorted names of a folder, or as many of them as fit into a limit on memory.

use std::{
    collections::{BTreeSet, VecDeque},
    ops::Bound,
};

/// What a name takes in memory besides its text: its share of the tree, and of the allocator's.
const NAME_OVERHEAD_BYTES: usize = 48;

/// Consecutive entries of a folder. The names of folders end with `/`.
pub(in crate::store) struct NameBatch {
    /// In ascending order.
    pub(in crate::store) names: VecDeque<String>,
    /// Where the next batch starts, or `None` if the folder ends here.
    pub(in crate::store) next: Option<String>,
}

/// All names of a folder that lie in a range. The range narrows when the names need too much memory.
pub(super) struct NameWindow {
    names: BTreeSet<Box<str>>,
    bytes: usize,
    bytes_max: usize,
    /// The start of the range, which is part of it.
    start: String,
    /// The first name beyond the range, or `None` if the range has no end.
    end: Option<Box<str>>,
}

fn weight(name: &str) -> usize {
    name.len() + NAME_OVERHEAD_BYTES
}

impl NameWindow {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { names: BTreeSet::new(), bytes: 0, bytes_max, start: String::new(), end: None }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn covers(&self, name: &str) -> bool {
        name >= self.start.as_str() && self.end.as_deref().is_none_or(|end| name < end)
    }

    /// Adds a name. To make room, drops first the names before `wanted`, and then the last ones.
    pub(super) fn insert(&mut self, name: String, wanted: &str) {
        let bytes = weight(&name);
        if !self.covers(&name) || !self.names.insert(name.into()) {
            return;
        }
        self.bytes += bytes;
        if self.bytes > self.bytes_max && self.start.as_str() < wanted {
            self.names = self.names.split_off(wanted);
            self.bytes = self.names.iter().map(|name| weight(name)).sum();
            wanted.clone_into(&mut self.start);
        }
        while self.bytes > self.bytes_max
            && let Some(last) = self.names.pop_last()
        {
            self.bytes -= weight(&last);
            self.end = Some(last);
        }
    }

    pub(super) fn remove(&mut self, name: &str) {
        if self.names.remove(name) {
            self.bytes -= weight(name);
        }
    }

    /// Returns up to `len_max` names from `start` on, which the window must cover.
    pub(super) fn batch(&self, start: &str, len_max: usize) -> NameBatch {
        let mut later = self.names.range::<str, _>((Bound::Included(start), Bound::Unbounded));
        let names = later.by_ref().take(len_max).map(ToString::to_string).collect();
        NameBatch { names, next: later.next().or(self.end.as_ref()).map(ToString::to_string) }
    }
}
