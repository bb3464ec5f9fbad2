//! The overview page: the cluster's health, its recent activity, and what needs attention.

mod attention;
mod shares;

use askama::Template;
use axum::response::{IntoResponse as _, Redirect, Response};
use strongroom_admin_workflows::names::Aliases;
use strongroom_operations::Operation;
use strongroom_wire::v1::{
    DiagnoseRequest, GetBackupScheduleRequest, GetOverviewRequest, GetOverviewResponse,
    ListMembersRequest, ListPendingChangesRequest, Member, Minute, NodeState, NodeStatusRequest,
};
use tonic::Code;

use self::attention::{AttentionItem, ClusterFacts};
use crate::{
    pages::{PageFrame, checklist, html, trouble},
    problem::PageResult,
    text,
    visitor::Visitor,
};

pub(crate) use self::shares::EnteredShares;

/// The width and height of the charts.
const CHART_SIZE: (u64, u64) = (600, 100);

/// The console's first page: the cluster's health, its recent activity, and what needs attention.
#[derive(Template)]
#[template(path = "overview.html")]
struct OverviewPage {
    /// The layout around the cluster's overview: navigation, identity and notice.
    frame: PageFrame,
    /// The cluster's summary, with its activity in each minute and its scheduled deletions.
    overview: GetOverviewResponse,
    /// The cluster's member nodes, or none if the visitor may not list them.
    members: Vec<Member>,
    /// The number of member nodes that vote in Raft.
    voters: usize,
    /// The number of voting nodes that are unsealed, and so can serve requests.
    serving: usize,
    /// The entries of the "Needs attention" list, such as sealed nodes or failed backups.
    needs: Vec<AttentionItem>,
    /// The chart of audit events per minute in the last hour.
    uses: LastHourChart,
    /// The chart of the p99 latency of this node's key operations in each minute of the last hour.
    latency: LastHourChart,
    /// The areas that the visitor may not see, and in which something could need attention.
    unseen: Vec<&'static str>,
}

/// The first page for a visitor who may not see the cluster's overview.
#[derive(Template)]
#[template(path = "welcome.html")]
struct WelcomePage {
    /// The layout around the welcome page: navigation, identity and notice.
    frame: PageFrame,
}

/// A bar chart with one bar for each minute of the last hour.
struct LastHourChart {
    /// One bar for each minute, oldest first.
    bars: Vec<MinuteBar>,
    /// The value of the highest bar, formatted for display.
    highest: String,
    /// The total for the last hour in words, such as `12 events`.
    summary: String,
    /// The times at the start, middle and end of the axis.
    times: Vec<String>,
}

/// The bar for one minute in an activity or latency chart of the console's overview.
struct MinuteBar {
    /// The position of the bar's left edge in the overview's chart.
    x: u64,
    /// The position of the bar's upper edge in the overview's chart, measured from the top.
    y: u64,
    /// The bar's height in the overview's chart, in proportion to its minute's value.
    height: u64,
    /// The minute's time and value, as text.
    label: String,
}

impl LastHourChart {
    /// Builds a chart from the `value` of each minute, scaled to the highest. `name` formats a
    /// value for display.
    fn new(
        minutes: &[Minute],
        value: impl Fn(&Minute) -> u64,
        name: impl Fn(u64) -> String,
        summary: String,
    ) -> Self {
        let highest = minutes.iter().map(&value).max().unwrap_or_default();
        let width = CHART_SIZE.0 / 60;
        let bars = minutes.iter().enumerate().map(|(at, minute)| {
            let this = value(minute);
            // A minute with any activity gets a visible bar.
            let height = (this * CHART_SIZE.1)
                .checked_div(highest)
                .map_or(0, |it| it.max(u64::from(this > 0)));
            MinuteBar {
                x: at as u64 * width,
                y: CHART_SIZE.1 - height,
                height,
                label: format!("{}: {}", text::time(minute.from_ms), name(this)),
            }
        });
        let first = minutes.first().map_or(0, |it| it.from_ms);
        let clock = |minute: u64| {
            text::time(first + minute * 60_000).rsplit(' ').next().unwrap_or_default().to_owned()
        };
        Self {
            bars: bars.collect(),
            highest: name(highest),
            summary,
            times: [0, 30, 60].map(clock).into(),
        }
    }
}

/// Redirects `/` and `/console` to the overview page.
pub(crate) async fn redirect_to_overview() -> Response {
    Redirect::to("/console/").into_response()
}

/// Awaits `call` unless the visitor can never do `operation`. The page reloads itself, and each
/// denial would be an audit event.
async fn if_allowed<T, E>(
    visitor: &Visitor,
    operation: Operation,
    call: impl Future<Output = Result<T, E>>,
) -> Option<T> {
    if visitor.denied.contains(&operation) { None } else { call.await.ok() }
}

/// Shows the overview page.
pub(crate) async fn page(visitor: Visitor) -> PageResult {
    let api = &visitor.api;
    let Some(overview) = trouble::unless_down(api.send(GetOverviewRequest {})).await else {
        return Ok(trouble::redirect());
    };
    let overview = match overview {
        // Policies may give a visitor access to a few keys and nothing else.
        Err(status) if status.code() == Code::PermissionDenied => {
            return Ok(html(&WelcomePage { frame: PageFrame::of(&visitor) })?);
        }
        overview => overview?,
    };
    let (members, backups, pending, unentered) = tokio::join!(
        if_allowed(&visitor, Operation::ListMembers, api.send(ListMembersRequest {})),
        if_allowed(
            &visitor,
            Operation::GetBackupSchedule,
            api.send(GetBackupScheduleRequest::default())
        ),
        if_allowed(&visitor, Operation::ListPendingChanges, api.send(ListPendingChangesRequest {})),
        unentered_shares(&visitor, overview.cluster_time_ms),
    );
    let parts = [
        ("nodes", members.is_some()),
        ("backups", backups.is_some()),
        ("approvals", pending.is_some()),
    ];
    let unseen = parts.into_iter().filter(|(_, is_seen)| !is_seen).map(|(name, _)| name).collect();
    let members = members.unwrap_or_default().members;
    let changes = pending.unwrap_or_default().changes;
    let aliases =
        Aliases::of(api, overview.deletions.iter().map(|it| it.key_id.clone()).collect()).await;
    let (diagnosis, status) =
        tokio::try_join!(api.send(DiagnoseRequest {}), api.send(NodeStatusRequest {}))?;
    let facts = ClusterFacts {
        members: &members,
        backups: backups.as_ref(),
        unbacked_keys: &status.backup_exposure.unwrap_or_default().message,
        changes: &changes,
        own_arn: &visitor.session.who.arn,
        unentered_shares: &unentered,
        overview: &overview,
        aliases: &aliases,
        diagnosis: &diagnosis,
        open_recovery: checklist::open_recovery(&visitor, &diagnosis).await,
    };
    let mut needs = facts.requests_for_people();
    if visitor.app.is_development() {
        needs.extend(facts.open_decisions());
    } else {
        needs.splice(..0, facts.cluster_problems());
    }
    needs.sort_by_key(|need| !need.is_urgent);
    let voters = members.iter().filter(|member| member.voter).count();
    let serves = |member: &&Member| member.voter && member.state() == NodeState::Unsealed;
    let serving = members.iter().filter(serves).count();
    let minutes = &overview.minutes;
    let records: u64 = minutes.iter().map(|minute| minute.records).sum();
    let uses: u64 = minutes.iter().map(|minute| minute.uses).sum();
    let page = OverviewPage {
        needs,
        unseen,
        uses: LastHourChart::new(
            minutes,
            |minute| minute.records,
            |count| text::plural(count, "event"),
            text::plural(records, "event"),
        ),
        latency: LastHourChart::new(
            minutes,
            |minute| minute.p99_us,
            text::millis,
            format!("{} on this node", text::plural(uses, "key operation")),
        ),
        frame: PageFrame::of(&visitor),
        overview,
        voters,
        serving,
        members,
    };
    Ok(html(&page)?)
}

/// Returns the indexes of the unseal shares that nobody has ever entered or proved to have.
async fn unentered_shares(visitor: &Visitor, now_ms: u64) -> Vec<u32> {
    let status = visitor.api.send(NodeStatusRequest {}).await.ok();
    let Some(seal) = status.and_then(|status| status.seal) else { return Vec::new() };
    let mut missing = visitor.app.entered_shares().missing(&visitor.api, &seal, now_ms).await;
    missing.retain(|index| {
        !seal.holders.iter().any(|holder| holder.index == *index && holder.proved_ms != 0)
    });
    missing
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_bar_is_as_high_as_the_chart_and_a_small_one_is_visible() {
        let minutes = [0, 1, 5_000].map(|records| Minute { records, ..Default::default() });
        let chart =
            LastHourChart::new(&minutes, |it| it.records, |it| it.to_string(), String::new());
        let heights: Vec<_> = chart.bars.iter().map(|bar| bar.height).collect();
        assert_eq!(heights, [0, 1, CHART_SIZE.1]);
    }
}
