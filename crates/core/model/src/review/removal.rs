//! Checks what remains of the access that a change has taken away (ADR 0125).
//!
//! The journal gives the state before the change. The effective access is computed on both states,
//! but only for the principals and keys that the change can concern.

mod comparison;
mod scope;

use std::{cell::Cell, collections::BTreeSet, sync::Arc};

use strongroom_base::KeyId;

use self::{comparison::Comparison, scope::RemovalScope};
use super::{
    ListRows,
    approvers::{APPROVERS_NEEDED, count_approvers, has_right_to_approve},
    effective::{
        AccessQuery, AccessReview, CredentialStatus, HIDDEN_CREDENTIALS, HIDDEN_PRINCIPALS,
        ReviewedPrincipal,
    },
};
use crate::{
    AccessIndex,
    access::{AuthenticatedCaller, approvals::is_approval_rule_on},
    decision::DecisionReader,
    decision_context::DecisionContext,
    journal::{OwnChanges, rewind::RewoundRows},
    rows::{
        read::{ReadError, RowInconsistency},
        tables::{RowId, RowTable},
    },
};

/// How many keys of a principal are compared before the page may end.
const KEYS_PER_STEP: usize = 200;
/// A page ends once it has this many paths and users.
const FINDINGS_PER_PAGE: usize = 500;

const NO_RIGHT: &str =
    "whether the access remains in another way: that needs the right strongroom:ListKeyUsers";
const NO_RIGHT_TO_CREDENTIALS: &str =
    "which other credentials remain: that needs the rights to list tokens and access keys";
const NOT_IN_JOURNAL: &str = "what the change took away: the journal of changes had no room for it";
const CHANGED_AGAIN: &str = "what the change took away: somebody else has changed the same objects";
const TOO_LARGE: &str = "whether the access remains: the change concerns too many users or keys";

/// One page of what remains after a change. Deliberately not `Debug`.
#[derive(Default)]
pub struct RemovalPage {
    /// The principals who lost a path, with the paths that still allow the same actions.
    pub principals: Vec<ReviewedPrincipal>,
    /// The users who lost a credential, and have another.
    pub credential_holders: Vec<ReviewedPrincipal>,
    /// How many people can approve changes, if the change concerns one and too few are left.
    pub approvers: Option<usize>,
    /// What could not be checked.
    pub unchecked: BTreeSet<&'static str>,
    /// Where the next page begins, or `None` after the last.
    pub next: Option<RemovalPosition>,
}

/// The last principal that a page has compared, and its last key if further ones follow.
#[derive(Clone, Copy)]
pub struct RemovalPosition {
    pub principal: RowId,
    pub key: Option<KeyId>,
}

/// Compares the access before and after `changes`, from the position `after` until the page is
/// full or `is_late`. A caller who lacks a right gets a note in `unchecked`, and no refusal.
pub fn check_removals(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    changes: &OwnChanges,
    list_rows: ListRows<'_>,
    index: Arc<AccessIndex>,
    after: Option<RemovalPosition>,
    is_late: &dyn Fn() -> bool,
) -> Result<RemovalPage, ReadError> {
    let mut check =
        RemovalCheck { ctx, caller, list_rows, index, after, is_late, page: <_>::default() };
    if !changes.is_complete(ctx)? {
        check.page.unchecked.insert(NOT_IN_JOURNAL);
    }
    match check.run(changes) {
        // An earlier row can refer to one that has been deleted since. That is no fault of the node.
        Err(error) if error.source.is::<RowInconsistency>() => {
            check.page.unchecked.insert(CHANGED_AGAIN);
        }
        result => result?,
    }
    Ok(check.page)
}

/// The computation of one page.
struct RemovalCheck<'a> {
    ctx: &'a DecisionContext<'a>,
    caller: &'a AuthenticatedCaller,
    list_rows: ListRows<'a>,
    /// The node's index of the present state.
    index: Arc<AccessIndex>,
    after: Option<RemovalPosition>,
    is_late: &'a dyn Fn() -> bool,
    page: RemovalPage,
}

impl RemovalCheck<'_> {
    fn run(&mut self, changes: &OwnChanges) -> Result<(), ReadError> {
        let (ctx, list_rows) = (self.ctx, self.list_rows);
        let (mut rewound, mut rights) = (RewoundRows::new(ctx), Vec::new());
        for (stored, change) in changes.properties() {
            if rewound.rewind(stored, change.before.as_deref())? {
                rights.push((stored, change));
            }
        }
        let earlier_rows = rewound.rows.over(ctx.rows);
        let earlier = &DecisionContext { rows: &earlier_rows, ..*ctx };
        let list_earlier_rows = &|table: RowTable| -> Result<Vec<RowId>, ReadError> {
            let revived = rewound.rows.row_ids().filter(|(other, _)| *other == table);
            let all = list_rows(table)?.into_iter().chain(revived.map(|(_, id)| *id));
            Ok(Vec::from_iter(BTreeSet::from_iter(all)))
        };
        let scope = RemovalScope::find([earlier, ctx], list_earlier_rows, changes, &rights)?;

        if self.after.is_none() {
            if is_approval_rule_on(&mut DecisionReader::for_cluster(ctx))?
                && (scope.concerns_login
                    || has_right_to_approve(earlier, list_earlier_rows, &scope.touched)?)
            {
                let count = count_approvers(ctx, list_rows)?;
                let count = count.ok_or(ReadError::abandoned(RowTable::Principals))?;
                self.page.approvers = Some(count).filter(|count| *count < APPROVERS_NEEDED);
            }
            self.list_other_credentials(&scope)?;
        }
        if scope.changes_no_rights() {
            return Ok(());
        }
        let Ok(query) = scope.to_query() else {
            self.page.unchecked.insert(TOO_LARGE);
            return Ok(());
        };
        let before = AccessReview::new(earlier, self.caller, &query, list_earlier_rows)?;
        let (Ok(mut before), Ok(mut now)) =
            (before, AccessReview::new(ctx, self.caller, &query, list_rows)?)
        else {
            self.page.unchecked.insert(NO_RIGHT);
            return Ok(());
        };
        self.load_index(&mut now)?;
        before.use_index_of(&now, rewound.rows.row_ids().copied());
        let comparison =
            Comparison { earlier, present: ctx, scope: &scope, has_loss: Cell::new(false) };
        self.compare(&mut before, &mut now, &comparison)?;
        // Credentials only annotate a path, and hidden steps matter only to somebody who has lost one.
        let matters = |note: &&&str| {
            **note != HIDDEN_CREDENTIALS
                && (**note != HIDDEN_PRINCIPALS || comparison.has_loss.get())
        };
        self.page.unchecked.extend(before.unchecked.iter().chain(&now.unchecked).filter(matters));
        Ok(())
    }

    /// Gives a review of the present state the node's index, and waits until that is up to date.
    fn load_index(&self, review: &mut AccessReview<'_>) -> Result<(), ReadError> {
        let is_ready =
            review.use_index(Arc::clone(&self.index), &|| self.ctx.rows.is_abandoned())?;
        is_ready.then_some(()).ok_or(ReadError::abandoned(RowTable::Principals))
    }

    /// Adds the users who lost a credential and can still authenticate.
    fn list_other_credentials(&mut self, scope: &RemovalScope) -> Result<(), ReadError> {
        if scope.lost_credential.is_empty() {
            return Ok(());
        }
        let users = Vec::from_iter(scope.lost_credential.iter().map(ToString::to_string));
        let Ok(query) = AccessQuery::new(&[], &users, &[]) else {
            self.page.unchecked.insert(TOO_LARGE);
            return Ok(());
        };
        let Ok(mut review) = AccessReview::new(self.ctx, self.caller, &query, self.list_rows)?
        else {
            self.page.unchecked.insert(NO_RIGHT_TO_CREDENTIALS);
            return Ok(());
        };
        self.load_index(&mut review)?;
        for row in review.principal_rows()? {
            let (user, _) = review.examine(row, None, |_| false)?;
            match user.filter(|user| user.credential_status != CredentialStatus::Unknown) {
                None => _ = self.page.unchecked.insert(NO_RIGHT_TO_CREDENTIALS),
                Some(user) if user.credentials.is_empty() => {}
                Some(_) if self.page.credential_holders.len() == FINDINGS_PER_PAGE => {
                    self.page.unchecked.insert(TOO_LARGE);
                    break;
                }
                Some(user) => self.page.credential_holders.push(user),
            }
        }
        Ok(())
    }

    /// Goes through the principals and their keys in both reviews, until the page is full.
    fn compare(
        &mut self,
        before: &mut AccessReview<'_>,
        now: &mut AccessReview<'_>,
        comparison: &Comparison<'_>,
    ) -> Result<(), ReadError> {
        let (after, mut path_count) = (self.after, 0);
        let is_done = |row: RowId| {
            after.is_some_and(|last| {
                row < last.principal || (row == last.principal && last.key.is_none())
            })
        };
        for row in before.principal_rows()?.into_iter().filter(|row| !is_done(*row)) {
            let mut key = after.filter(|last| last.principal == row).and_then(|last| last.key);
            loop {
                let (earlier, mut end) = examine_some_keys(before, row, key)?;
                // Whoever had no path has lost none.
                if let Some(mut earlier) = earlier.filter(|found| !found.paths.is_empty()) {
                    let (present, present_end) = examine_some_keys(now, row, key)?;
                    // The reviews can stop at different keys. The next step repeats the excess.
                    end = end.into_iter().chain(present_end).min();
                    let is_compared = |id: KeyId| end.is_none_or(|end| id <= end);
                    earlier.paths.retain(|path| is_compared(path.key));
                    comparison.note_loss(present.is_none());
                    if let Some(mut present) = present {
                        present.paths.retain(|path| is_compared(path.key));
                        comparison.keep_remaining_paths(row, &earlier.paths, &mut present)?;
                        path_count += present.paths.len();
                        self.page.principals.extend((!present.paths.is_empty()).then_some(present));
                    }
                }
                key = end;
                if path_count >= FINDINGS_PER_PAGE || (self.is_late)() {
                    self.page.next = Some(RemovalPosition { principal: row, key });
                    return Ok(());
                }
                if key.is_none() {
                    break;
                }
            }
        }
        Ok(())
    }
}

/// Examines a principal on the next keys after `after`. Also returns the last key if keys remain.
fn examine_some_keys(
    review: &mut AccessReview<'_>,
    row: RowId,
    after: Option<KeyId>,
) -> Result<(Option<ReviewedPrincipal>, Option<KeyId>), ReadError> {
    let count = Cell::new(0);
    review.examine(row, after, |_| {
        count.set(count.get() + 1);
        count.get() >= KEYS_PER_STEP
    })
}
