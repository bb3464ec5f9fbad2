//! What the cluster holds back until an administrator decides: a leap of the clocks, and the
//! changes that an upgrade would make to access.

use strongroom_operations::Operation;
use strongroom_wire::v1::{
    AcceptMigrationRequest, AcceptTimeRequest, ListHeldChangesRequest, ListHeldChangesResponse,
    NodeStatusResponse,
};

use crate::{form::Form, problem::ConsoleError, visitor::Visitor};

/// The kind of a node's warning that the clocks have leapt ahead or gone back.
pub(crate) const CLOCK_LEAP: &str = "clock_leap";
/// The kind of a node's warning that the migration holds something back.
pub(crate) const MIGRATION: &str = "migration";

/// The decisions that wait for an administrator.
#[derive(Default)]
pub(super) struct OpenDecisions {
    /// The node's warning about a leap of the clocks.
    pub(super) leap: Option<String>,
    /// If the upgrade holds something back: its list, or else why that can't be shown.
    pub(super) held: Option<Result<ListHeldChangesResponse, String>>,
}

impl OpenDecisions {
    /// Reads the decisions of which the node's `status` warns.
    pub(super) async fn read(visitor: &Visitor, status: &NodeStatusResponse) -> Self {
        let warning = |kind: &str| status.warnings.iter().find(|warning| warning.kind == kind);
        let held = match warning(MIGRATION) {
            None => None,
            Some(_) if visitor.denied.contains(&Operation::ListHeldChanges) => {
                Some(Err("Only administrators and auditors may see the list.".to_owned()))
            }
            Some(_) => {
                let list = visitor.api.send(ListHeldChangesRequest {}).await;
                Some(list.map_err(|status| ConsoleError::from(status).text()))
            }
        };
        Self { leap: warning(CLOCK_LEAP).map(|warning| warning.message.clone()), held }
    }
}

/// Accepts a leap of the clocks, if they show the date that the visitor has entered.
pub(super) async fn accept_time(visitor: &Visitor, form: &Form) {
    let request = AcceptTimeRequest { date: form.trimmed("date").to_owned() };
    let result = visitor.api.send(request).await;
    visitor.report_change(result, "Cluster time follows the nodes' clocks.");
}

/// Accepts the list that the visitor has read. The cluster refuses if it has changed since.
pub(super) async fn accept_migration(visitor: &Visitor, form: &Form) {
    let request = AcceptMigrationRequest { code: form.text("code").to_owned() };
    let result = visitor.api.send(request).await;
    visitor.report_change(result, "The upgrade holds nothing back any more.");
}
