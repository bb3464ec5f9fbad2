//! What follows every page's calls, so that no page can forget it: the check after a removal of
//! access (ADR 0125), and the end of a session whose credentials no longer work.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use axum::{
    extract::{Request, State},
    middleware::Next,
    response::Response,
};
use strongroom_admin_workflows::{
    removal::{self, RemovalReport},
    v1::PendingChange,
};

use crate::{
    api::ConsoleApiClient,
    app::ConsoleState,
    notice::{NoticeTone, VisitorNotice},
    problem::to_sentence,
    visitor::{Visitor, session_id},
};

/// The removal is in force already, so its check must not hold up the page for long.
const CHECK_TIME_MAX: Duration = Duration::from_secs(20);

/// A request extension in which the extractor of a [`Visitor`] leaves its client for [`follow_up`].
#[derive(Clone, Default)]
pub(crate) struct ClientSlot(pub(crate) Arc<OnceLock<ConsoleApiClient>>);

/// Middleware that acts on what a page's calls have shown.
pub(crate) async fn follow_up(
    State(app): State<ConsoleState>,
    mut request: Request,
    next: Next,
) -> Response {
    let (slot, id) = (ClientSlot::default(), session_id(&app, request.headers()));
    request.extensions_mut().insert(slot.clone());
    let response = next.run(request).await;
    let Some((api, id)) = slot.0.get().zip(id) else { return response };

    let (changes, end_state) = api.history().take_changes();
    if !changes.is_empty()
        && let Some(session) = app.sessions().find(&id, false)
    {
        // Another tab must not show the success before it is checked.
        let notice = session.notice();
        let check = Box::pin(removal::check(api, &changes, end_state.as_ref()));
        let mut report = tokio::time::timeout(CHECK_TIME_MAX, check)
            .await
            .unwrap_or_else(|_| RemovalReport::timed_out(end_state.as_ref()));
        report.unchecked.extend(api.history().unchecked.take());
        if let Some(notice) = with_report(notice, &report) {
            session.set_notice(notice);
        }
    }
    if api.history().is_signed_out {
        app.sessions().end(&id);
    }
    response
}

/// Adds the findings of a check to a form's notice. That is `None` if a page has shown it already.
fn with_report(notice: Option<VisitorNotice>, report: &RemovalReport) -> Option<VisitorNotice> {
    let warnings = report.warnings();
    if warnings.is_empty() && report.outcome.problem().is_none() {
        return notice;
    }
    let mut notice = notice
        .unwrap_or_else(|| VisitorNotice::new(NoticeTone::Warning, "Your last change is made."));
    let has_findings = !report.paths.is_empty() || !report.credentials.is_empty();
    let finding = report.outcome.problem().or(has_findings.then_some("some access remains"));
    if let Some(finding) = finding {
        notice.text =
            format!("{} {}", notice.text.trim_end(), to_sentence(&format!("but {finding}")));
    }
    notice.tone = notice.tone.max(NoticeTone::Warning);
    Some(notice.with_warnings(warnings))
}

impl Visitor {
    /// Has the check after a pending change also look for the state that its author wanted to reach.
    /// Call it before the change is completed.
    pub(crate) async fn expect_end_state_of(&self, change: &PendingChange) {
        match removal::end_state_of_change(&self.api, change).await {
            Ok(end_state) => self.api.history().end_state = end_state,
            Err(problem) => {
                let what = format!("which access the change was meant to end. {}", problem.text());
                self.api.history().unchecked = Some(what);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use strongroom_admin_workflows::removal::RemainingCredentials;

    use super::*;

    #[test]
    fn a_success_stays_green_only_if_the_check_has_found_nothing() {
        let shown = |tone, report: &RemovalReport| {
            let notice = with_report(Some(VisitorNotice::new(tone, "Done.")), report).unwrap();
            (notice.tone, notice.text)
        };
        let mut remains = RemovalReport::default();
        assert_eq!(shown(NoticeTone::Success, &remains), (NoticeTone::Success, "Done.".into()));
        let unknown = RemovalReport::timed_out(None);
        assert_eq!(shown(NoticeTone::Success, &unknown).0, NoticeTone::Warning);

        let kinds = vec!["an access key".to_owned()];
        remains.credentials.push(RemainingCredentials { user: "ann".to_owned(), kinds });
        let text = "Done. But some access remains.".to_owned();
        assert_eq!(shown(NoticeTone::Success, &remains), (NoticeTone::Warning, text));
        assert_eq!(shown(NoticeTone::Failure, &remains).0, NoticeTone::Failure);
        assert!(with_report(None, &remains).is_some());
    }
}
