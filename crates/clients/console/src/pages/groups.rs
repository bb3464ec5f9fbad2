//! The page of one group, with its members and policies.

use askama::Template;
use axum::{
    extract::Path,
    response::{IntoResponse as _, Redirect},
};
use strongroom_wire::v1::*;

use crate::{
    form::Form,
    listing::Listing,
    pages::review::InlinePolicyView,
    pages::{PageFrame, access::policies_without, html, key::encoded},
    problem::{ConsoleError, PageResult},
    visitor::{PostedForm, Visitor},
};

/// The console page of one IAM group, with its members and policies.
#[derive(Template)]
#[template(path = "group.html")]
struct GroupPage {
    /// The layout around a group's page: navigation, identity, notice and CSRF token.
    frame: PageFrame,
    /// The IAM group to show, with the names of its policies.
    group: Group,
    /// The searchable table of the users in the group.
    members: Listing<User>,
    /// The group's inline policies, with their documents.
    inline: Vec<InlinePolicyView>,
    /// The names of the policies that are not attached to the group yet.
    policies: Vec<String>,
}

/// Shows the page of a group.
pub(crate) async fn page(visitor: Visitor, Path(name): Path<String>) -> PageResult {
    let api = &visitor.api;
    let group = api.send(GetGroupRequest { group_name: name.clone() }).await?.group;
    let group = group.unwrap_or_default();
    let policies = policies_without(api, &group.policy_names).await?;
    let inline =
        InlinePolicyView::all(api, &format!("group/{name}"), &group.inline_policy_names).await?;
    let request = ListUsersRequest { group_name: name, ..Default::default() };
    let members = Listing::read(api, "members", &visitor.query, request).await?;
    Ok(html(&GroupPage { frame: PageFrame::of(&visitor), group, members, inline, policies })?)
}

/// Says what a form of a group's page does, for the page that asks for credentials.
fn intent(form: &Form) -> String {
    match form.text("action") {
        "attach-policy" => format!("give this group the policy {}", form.text("policy")),
        "add-user" => "add a user to this group".to_owned(),
        "delete" => "delete this group".to_owned(),
        _ => "change this group".to_owned(),
    }
}

/// Handles the forms that change or delete a group.
pub(crate) async fn act(
    Path(name): Path<String>,
    PostedForm { visitor, form }: PostedForm,
) -> PageResult {
    let takes_away = ["detach-policy", "remove-user"];
    if !takes_away.contains(&form.text("action"))
        && let Some(page) = visitor.require_recent_sign_in(&form, &intent(&form))
    {
        return page;
    }
    let (api, group_name) = (&visitor.api, name.clone());
    let text = |name: &str| form.trimmed(name).to_owned();
    match form.text("action") {
        "attach-policy" => {
            let holder = Some(attach_policy_request::Holder::GroupName(group_name));
            let request = AttachPolicyRequest { policy_name: text("policy"), holder };
            visitor.report_change(
                api.send(request).await,
                "All members have the rights of the policy.",
            );
        }
        "detach-policy" => {
            let holder = Some(detach_policy_request::Holder::GroupName(group_name));
            let request = DetachPolicyRequest { policy_name: text("policy"), holder };
            visitor.report_change(api.send(request).await, "The group no longer has the policy.");
        }
        "add-user" => {
            let request = AddUserToGroupRequest { group_name, principal: text("user") };
            visitor.report_change(api.send(request).await, "The user is in the group.");
        }
        "remove-user" => {
            let request = RemoveUserFromGroupRequest { group_name, principal: text("user") };
            visitor.report_change(api.send(request).await, "The user is no longer in the group.");
        }
        "delete" => {
            let done = api.send(DeleteGroupRequest { group_name }).await;
            if visitor.report(done, "The group is deleted.").is_some() {
                return Ok(Redirect::to("/console/access").into_response());
            }
        }
        _ => return Err(ConsoleError::refused("The form has an unknown action.")),
    }
    Ok(Redirect::to(&format!("/console/access/groups/{}", encoded(&name))).into_response())
}
