//! The page with the history of changes: what was changed, by whom, from which value to which, and
//! the commands that undo it.

mod sentence;

use std::time::Duration;

use askama::Template;
use http::Uri;
use strongroom_admin_workflows::history::{
    self, ChangeHistoryEntry, ChangeWording, DescribedChange, History,
};
use strongroom_operations::Operation;
use strongroom_wire::v1::ListChangesRequest;
use tokio::time::timeout;

use self::sentence::LinkedSentence;
use crate::{
    form::Form,
    pages::{PageFrame, html},
    problem::PageResult,
    text,
    visitor::Visitor,
};

/// The time limit for searching changes. The command line has neither this limit nor that on rows.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(40);
/// The maximum number of changes that the console's history page lists.
const CHANGES_SHOWN_MAX: usize = 500;
/// The time limit for looking up the aliases and requests that changes name.
const NAMES_TIME_MAX: Duration = Duration::from_secs(5);
/// The time limit for searching the changes that one object's page shows.
const OBJECT_SEARCH_TIME_MAX: Duration = Duration::from_secs(3);
/// The maximum number of recent changes that the page of one key, user or policy lists.
const OBJECT_CHANGES_SHOWN_MAX: usize = 10;

/// The console page with the history of changes, and the commands that undo them.
#[derive(Template)]
#[template(path = "changes.html")]
struct ChangesPage {
    /// The layout around the history of changes: navigation, identity and notice.
    frame: PageFrame,
    /// The filters from the URL: who made the changes, to which object, and in how many hours.
    query: Form,
    /// How many hours back the history of changes reaches.
    hours: u32,
    /// The matching changes, or the message that says why they can't be shown.
    found: Result<History, String>,
    /// The matching changes in words, newest first.
    rows: Vec<ChangeRow>,
}

/// One change in a list of changes.
pub(crate) struct ChangeRow(DescribedChange);

impl ChangeRow {
    /// Puts entries into words, and reverses their order, which must be the oldest first. If the
    /// names take too long to look up, it uses those that the entries have.
    async fn all(visitor: &Visitor, entries: &[ChangeHistoryEntry]) -> Vec<Self> {
        let looked_up =
            timeout(NAMES_TIME_MAX, ChangeWording::look_up(&visitor.api, entries)).await;
        let wording = looked_up.unwrap_or_else(|_| ChangeWording::of(entries));
        entries.iter().rev().map(|entry| Self(wording.describe(entry))).collect()
    }

    pub(crate) fn time(&self) -> String {
        text::time(self.0.time_ms)
    }

    pub(crate) fn headline(&self) -> LinkedSentence<'_> {
        LinkedSentence(&self.0.headline)
    }

    /// Returns each effect of the change, with the lines of its diff.
    pub(crate) fn details(&self) -> Vec<(LinkedSentence<'_>, &[String])> {
        let details = self.0.details.iter();
        details.map(|detail| (LinkedSentence(&detail.text), detail.diff.as_slice())).collect()
    }
}

/// Shows the list of recent changes, filtered by the URL's query.
pub(crate) async fn page(visitor: Visitor, uri: Uri) -> PageResult {
    let query = Form::from_query(&uri);
    let hours = query.number("hours").filter(|hours| *hours > 0).unwrap_or(24);
    let request = ListChangesRequest {
        from_ms: text::now_ms().saturating_sub(u64::from(hours) * 3_600_000),
        principal: query.trimmed("by").to_owned(),
        object: query.trimmed("of").to_owned(),
        ..<_>::default()
    };
    let found =
        match timeout(SEARCH_TIME_MAX, History::read(&visitor.api, request, CHANGES_SHOWN_MAX))
            .await
        {
            Ok(Ok(history)) => Ok(history),
            Ok(Err(problem)) if problem.is_denied() => {
                Err("You may not see these changes. In a team, name one of its keys: key/ALIAS."
                    .to_owned())
            }
            Ok(Err(problem)) => Err(problem.text()),
            Err(_) => Err("The search takes too long. Use: strongroom changes".to_owned()),
        };
    let entries = found.as_ref().map_or(&[][..], |history| &history.changes);
    let rows = ChangeRow::all(&visitor, entries).await;
    Ok(html(&ChangesPage { frame: PageFrame::of(&visitor), query, hours, found, rows })?)
}

/// The latest changes of the key, user or policy that a page is about.
pub(crate) struct ObjectChangeHistory {
    /// The object whose changes are listed, such as `user/ann` or `key/ID`.
    pub(crate) object: String,
    /// The changes, or `None` if they can't be read in time.
    pub(crate) entries: Option<Vec<ChangeRow>>,
}

impl ObjectChangeHistory {
    /// Reads the latest changes of `object`. Returns `None` if the visitor can never list changes.
    pub(crate) async fn of(visitor: &Visitor, object: String) -> Option<Self> {
        if visitor.denied.contains(&Operation::ListChanges) {
            return None;
        }
        let request = match object.strip_prefix("key/") {
            Some(id) => ListChangesRequest { key_id: id.to_owned(), ..<_>::default() },
            None => ListChangesRequest { object: object.clone(), ..<_>::default() },
        };
        let entries = timeout(
            OBJECT_SEARCH_TIME_MAX,
            history::latest(&visitor.api, request, OBJECT_CHANGES_SHOWN_MAX),
        )
        .await;
        let Some(mut entries) = entries.ok().flatten() else {
            return Some(Self { object, entries: None });
        };
        entries.reverse();
        Some(Self { object, entries: Some(ChangeRow::all(visitor, &entries).await) })
    }
}
