//! The production checklist, as `strongroom doctor --production` shows it.
//!
//! It has a page of its own, because some of its checks read every user.

use std::time::Duration;

use askama::Template;
use strongroom_operations::Operation;
use strongroom_wire::v1::{DiagnoseRequest, DiagnoseResponse, ListRisksRequest, Risk, RiskState};

use crate::{
    pages::{PageFrame, html},
    problem::PageResult,
    visitor::Visitor,
};

/// The id of the result that sums up the steps of a recovery. The ids of those steps begin with it.
const RECOVERY: &str = "recovery";
/// How long the overview waits for the state of a recovery.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Template)]
#[template(path = "checklist.html")]
struct ChecklistPage {
    frame: PageFrame,
    /// The results, with those that need somebody's action first.
    risks: Vec<Risk>,
}

/// Returns the position of a result in the list, its label, and the style of that label.
fn appearance(risk: &Risk) -> (u8, &'static str, &'static str) {
    match risk.state() {
        RiskState::Open => (0, "risk", "warn"),
        RiskState::NotChecked | RiskState::Unspecified => (1, "not checked", ""),
        RiskState::Accepted => (2, "accepted", ""),
        RiskState::Passed => (3, "passed", "good"),
    }
}

/// Shows the checklist. A visitor who may not list risks gets the part that needs no login.
pub(crate) async fn page(visitor: Visitor) -> PageResult {
    let frame = PageFrame::of(&visitor);
    let mut risks = if frame.may(Operation::ListRisks) {
        visitor.api.send(ListRisksRequest {}).await?.risks
    } else {
        visitor.api.send(DiagnoseRequest {}).await?.risks
    };
    risks.sort_by_key(|risk| appearance(risk).0);
    Ok(html(&ChecklistPage { frame, risks })?)
}

/// Returns the verdict on a recovery from a compromise, unless it is known to be complete. Only a
/// cluster that has had one runs the checklist for this.
pub(super) async fn open_recovery(visitor: &Visitor, diagnosis: &DiagnoseResponse) -> Option<Risk> {
    let has_recovered = diagnosis.risks.iter().any(|risk| risk.id.starts_with(RECOVERY));
    if !has_recovered || visitor.denied.contains(&Operation::ListRisks) {
        return None;
    }
    match tokio::time::timeout(RECOVERY_TIMEOUT, visitor.api.send(ListRisksRequest {})).await {
        Ok(Ok(listed)) => {
            listed.risks.into_iter().find(|it| it.id == RECOVERY && it.state() == RiskState::Open)
        }
        _ => {
            let message = "the recovery from a compromise may have steps left".to_owned();
            Some(Risk { message, ..Risk::default() })
        }
    }
}
