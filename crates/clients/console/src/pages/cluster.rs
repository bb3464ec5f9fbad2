//! The cluster page: members, backups, certificates and settings.

pub(crate) mod decisions;
mod settings;

use askama::Template;
use axum::response::{IntoResponse as _, Redirect};
use http::HeaderMap;
use strongroom_operations::Operation;
use strongroom_wire::v1::*;

use self::decisions::OpenDecisions;
use crate::{
    api::ConsoleApiClient,
    form::Form,
    pages::{PageFrame, html, trouble},
    problem::{ConsoleError, PageResult},
    text,
    visitor::{PostedForm, Visitor, is_background},
};

/// The console page with the cluster's members, backups, certificates and settings.
#[derive(Template)]
#[template(path = "cluster.html")]
struct ClusterPage {
    /// The layout around the cluster page: navigation, identity, notice and CSRF token.
    frame: PageFrame,
    /// The cluster's member nodes, with their Raft progress.
    members: ListMembersResponse,
    /// The status of the node that serves the page.
    status: NodeStatusResponse,
    /// What waits for an administrator's decision.
    decisions: OpenDecisions,
    /// The backup schedule and the existing backups, or `None` if they can't be read.
    backups: Option<GetBackupScheduleResponse>,
    /// The cluster's certificate authority, or `None` if it can't be read.
    authority: Option<GetCertificateAuthorityResponse>,
    /// The keyring's epochs (generations of barrier keys), or `None` if they can't be read.
    epochs: Option<ListEpochsResponse>,
    /// The approval rule and the pending changes, or `None` if they can't be read.
    approvals: Option<ListPendingChangesResponse>,
    /// The audit log's retention and archive settings, or `None` if they can't be read.
    audit: Option<GetAuditSettingsResponse>,
    /// The feeds that export audit events, or `None` if they can't be read.
    feeds: Option<ListAuditFeedsResponse>,
}

/// The maximum number of backups that the page lists.
const BACKUPS_SHOWN: usize = 30;

impl ClusterPage {
    /// Returns the backup schedule with which the form is filled in: the current one, or a default.
    fn schedule(&self) -> BackupSchedule {
        settings::shown_schedule(self.backups.as_ref().and_then(|backups| backups.schedule.clone()))
    }

    /// Returns the object store settings with which the backup schedule's form is filled in.
    fn store(&self) -> ObjectStore {
        self.schedule().object_store.unwrap_or_default()
    }

    /// Returns how many Raft log entries a member at the index `applied` is behind the most
    /// advanced member.
    fn lag(&self, applied: &u64) -> u64 {
        let most = self.members.members.iter().map(|member| member.applied_index).max();
        most.unwrap_or_default().saturating_sub(*applied)
    }
}

/// Fetches an optional section of the cluster page. Returns `None` if the visitor may not see it,
/// or the call fails.
async fn fetch_if_allowed<M: strongroom_wire::Rpc>(
    api: &ConsoleApiClient,
    is_allowed: bool,
    message: M,
) -> Option<M::Response> {
    if is_allowed { api.send(message).await.ok() } else { None }
}

/// Shows the cluster page, with the sections that the visitor may see.
pub(crate) async fn page(visitor: Visitor, headers: HeaderMap) -> PageResult {
    let api = &visitor.api;
    let Some(members) = trouble::unless_down(api.send(ListMembersRequest {})).await else {
        return Ok(trouble::redirect());
    };
    let frame = PageFrame::of(&visitor);
    // A refresh uses only the members, and must not list the backups every few seconds.
    let is_visit = !is_background(&headers);
    let shows = |operation| is_visit && frame.may(operation);
    let (members, status) = (members?, api.send(NodeStatusRequest {}).await?);
    let page = ClusterPage {
        members,
        decisions: match is_visit {
            true => OpenDecisions::read(&visitor, &status).await,
            false => OpenDecisions::default(),
        },
        status,
        backups: fetch_if_allowed(
            api,
            shows(Operation::GetBackupSchedule),
            GetBackupScheduleRequest { list_backups: true, drill: None },
        )
        .await,
        authority: fetch_if_allowed(
            api,
            shows(Operation::GetCertificateAuthority),
            GetCertificateAuthorityRequest {},
        )
        .await,
        epochs: fetch_if_allowed(api, shows(Operation::ListEpochs), ListEpochsRequest {}).await,
        approvals: fetch_if_allowed(
            api,
            shows(Operation::ListPendingChanges),
            ListPendingChangesRequest {},
        )
        .await,
        audit: fetch_if_allowed(
            api,
            shows(Operation::GetAuditSettings),
            GetAuditSettingsRequest {},
        )
        .await,
        feeds: fetch_if_allowed(api, shows(Operation::ListAuditFeeds), ListAuditFeedsRequest {})
            .await,
        frame,
    };
    Ok(html(&page)?)
}

/// Says what a form of the cluster page does, for the page that asks for credentials.
fn intent(form: &Form) -> String {
    match form.text("action") {
        "schedule-backups" => "set the backup schedule".to_owned(),
        "back-up" => "start a backup".to_owned(),
        "remove-schedule" => "remove the backup schedule".to_owned(),
        "set-rule" => "change the second-person rule".to_owned(),
        "rotate-barrier" => "rotate the keys that encrypt the cluster's state".to_owned(),
        "accept-time" => "accept the leap of the clocks".to_owned(),
        "accept-migration" => "accept all that the upgrade holds back".to_owned(),
        "hand-over" => "make another node the leader".to_owned(),
        "remove-member" => format!("remove node {} from the cluster", form.trimmed("node_id")),
        _ => "change the cluster".to_owned(),
    }
}

/// Handles the forms of the cluster page.
pub(crate) async fn act(PostedForm { visitor, form }: PostedForm) -> PageResult {
    if let Some(page) = visitor.require_recent_sign_in(&form, &intent(&form)) {
        return page;
    }
    let api = &visitor.api;
    match form.text("action") {
        "schedule-backups" => visitor.show_if_failed(settings::set_schedule(&visitor, &form).await),
        "back-up" => {
            let result =
                api.send(SetBackupScheduleRequest { back_up_now: true, ..<_>::default() }).await;
            visitor.report(result, "A backup begins within seconds. Reload the page to see it.");
        }
        "remove-schedule" => {
            visitor.show_if_failed(settings::remove_schedule(&visitor, &form).await)
        }
        "set-rule" => visitor.show_if_failed(settings::set_rule(&visitor, &form).await),
        "rotate-barrier" => {
            let result = api.send(RotateBarrierRequest {}).await;
            let text = "What is written from now on is encrypted under new keys.";
            visitor.report(result, text);
        }
        "accept-time" => decisions::accept_time(&visitor, &form).await,
        "accept-migration" => decisions::accept_migration(&visitor, &form).await,
        "hand-over" => {
            let result = api.send(TransferLeaderRequest { node_id: 0 }).await;
            visitor.report(result, "Another node is the leader.");
        }
        "remove-member" => {
            let node_id = form.trimmed("node_id").parse();
            let node_id = node_id.map_err(|_| ConsoleError::refused("Choose a node."))?;
            let request = RemoveMemberRequest { node_id, accept_loss_of_quorum: false };
            visitor.report(api.send(request).await, "The node leaves the cluster.");
        }
        _ => return Err(ConsoleError::refused("The form has an unknown action.")),
    }
    Ok(Redirect::to("/console/cluster").into_response())
}
