use std::{collections::BTreeSet, sync::atomic::Ordering::Relaxed};

use tempfile::TempDir;

use super::*;

const PAGE_NAMES: usize = 100;
const ROOMY_BYTES: usize = 64 << 20;

/// The folder `a/`, and the names that it must have.
struct Site {
    root: TempDir,
    folders: SortedFolders,
    names: BTreeSet<String>,
    /// How far the file system's clock is pretended to be ahead.
    clock_ahead: Duration,
}

impl Site {
    fn new(names: usize, folders: SortedFolders) -> Self {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("a")).unwrap();
        File::create(root.path().join("content")).unwrap();
        let mut site = Self { root, folders, names: BTreeSet::new(), clock_ahead: Duration::ZERO };
        (0..names).for_each(|number| site.add(format!("{number:05}-")));
        site
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.root.path().join("a").join(name)
    }

    /// Adds a file as another process would: `folders` is not told.
    fn add(&mut self, name: String) {
        fs::hard_link(self.root.path().join("content"), self.path(&name)).unwrap();
        self.names.insert(name);
    }

    fn remove(&mut self, name: &str) {
        fs::remove_file(self.path(name)).unwrap();
        self.names.remove(name);
    }

    /// Returns a page from `start` on, and checks it against the names that the folder has.
    fn page(&self, start: &str) -> Vec<String> {
        let now = || Some(SystemTime::now() + self.clock_ahead);
        let (mut page, mut next) = (Vec::new(), Some(start.to_owned()));
        while let Some(start) = next.filter(|_| page.len() < PAGE_NAMES) {
            let batch = self.folders.batch(self.root.path(), "a/", &start, now).unwrap();
            page.extend(batch.names);
            next = batch.next;
        }
        page.truncate(PAGE_NAMES);
        assert!(page.iter().eq(self.names.range(start.to_owned()..).take(PAGE_NAMES)), "{start}");
        page
    }

    /// Lists all pages, and calls `change` with each. Returns how many entries were read.
    fn list(&mut self, mut change: impl FnMut(&mut Self, &[String])) -> usize {
        let (before, mut start) = (self.folders.entries_read.load(Relaxed), String::new());
        loop {
            let page = self.page(&start);
            let Some(last) = page.last() else {
                return self.folders.entries_read.load(Relaxed) - before;
            };
            start = format!("{last}\0");
            change(self, &page);
        }
    }
}

#[test]
fn a_folder_that_changes_between_the_pages_is_read_once_and_each_page_is_current() {
    let mut site = Site::new(3000, SortedFolders::new(ROOMY_BYTES, |_| true));
    let read = site.list(|site, page| {
        page.iter().for_each(|name| site.remove(name));
        // Change what the next page has, in every way.
        let Some(next) = site.names.iter().nth(5).cloned() else { return };
        let renamed = format!("{next}r");
        fs::rename(site.path(&next), site.path(&renamed)).unwrap();
        site.names.remove(&next);
        site.add(format!("{next}n"));
        fs::create_dir(site.path(&format!("{next}d"))).unwrap();
        site.names.extend([renamed, format!("{next}d/")]);
        site.page("");
        fs::remove_dir(site.path(&format!("{next}d"))).unwrap();
        site.names.remove(&format!("{next}d/"));
    });
    assert_eq!(read, BATCH_NAMES + 3000);
}

#[test]
fn a_folder_beyond_the_limit_on_memory_is_read_once_for_each_window() {
    // A window has room for about 1,200 names.
    let bytes_max = LARGEST_WINDOWS * (64 << 10);
    let mut site = Site::new(6000, SortedFolders::new(bytes_max, |_| true));
    let read = site.list(|site, page| {
        site.remove(&page[0]);
        assert!(site.folders.kept.lock().bytes() <= bytes_max);
    });
    assert!((2 * 6000..=5 * (BATCH_NAMES + 6000)).contains(&read), "{read}");
}

#[test]
fn changes_that_the_kernel_could_not_report_and_a_replaced_folder_are_noticed() {
    let mut site = Site::new(1100, SortedFolders::new(ROOMY_BYTES, |_| true));
    site.page("");
    let queue = fs::read_to_string("/proc/sys/fs/inotify/max_queued_events").unwrap();
    // Each renaming is two events.
    for _ in 0..=queue.trim().parse::<usize>().unwrap() / 4 {
        fs::rename(site.path("00000-"), site.path("00000-#1")).unwrap();
        fs::rename(site.path("00000-#1"), site.path("00000-")).unwrap();
    }
    site.remove("00001-");
    site.page("");

    fs::rename(site.path(""), site.root.path().join("away")).unwrap();
    fs::create_dir(site.path("")).unwrap();
    site.names.clear();
    site.add("new".to_owned());
    site.page("");
}

#[test]
fn a_folder_that_cannot_be_watched_is_read_again_if_it_may_have_changed() {
    let mut site = Site::new(1100, SortedFolders::new(ROOMY_BYTES, |_| false));
    assert!(site.list(|_, _| {}) > 10 * 1100);
    site.clock_ahead = Duration::from_mins(1);
    assert_eq!(site.list(|_, _| {}), BATCH_NAMES + 1100);

    // The pretended minute has not passed, so the change may need to be repeated to get a new time.
    let time = |site: &Site| fs::metadata(site.path("")).unwrap().modified().unwrap();
    let before = time(&site);
    while time(&site) == before {
        site.add("0".to_owned());
        site.remove("0");
    }
    site.add("0".to_owned());
    site.page("");
}
