//! The lists of users, groups and roles.

use askama::Template;
use axum::response::{IntoResponse as _, Redirect};
use http::Uri;
use strongroom_wire::v1::*;

use crate::{
    api::Api,
    form::Form,
    pages::{Frame, html, key::encoded},
    problem::Answer,
    text,
    visitor::{Posted, Visitor},
};

/// Rows of each list.
pub(crate) const ROWS: u32 = 200;

#[derive(Template)]
#[template(path = "access.html")]
struct Page {
    frame: Frame,
    users: Vec<User>,
    next: String,
    groups: Vec<Group>,
    roles: Vec<IamRole>,
}

/// Names of the policies that a user, group or role does not have yet.
pub(crate) async fn policies_without(api: &Api, held: &[String]) -> Vec<String> {
    let policies = api.ask(ListPoliciesRequest { limit: ROWS, ..Default::default() }).await;
    let policies = policies.map(|answer| answer.policies).unwrap_or_default().into_iter();
    policies.map(|policy| policy.policy_name).filter(|name| !held.contains(name)).collect()
}

/// Users, groups and roles.
pub(crate) async fn page(visitor: Visitor, uri: Uri) -> Answer {
    let api = &visitor.api;
    let query = Form::parse(uri.query().unwrap_or_default().as_bytes());
    let marker = query.text("marker").to_owned();
    let users = api.ask(ListUsersRequest { limit: ROWS, marker, ..Default::default() }).await?;
    let groups = api.ask(ListGroupsRequest { limit: ROWS, ..Default::default() }).await?.groups;
    let roles = api.ask(ListRolesRequest { limit: ROWS, ..Default::default() }).await?.roles;
    let next = match users.next_marker.as_str() {
        "" => String::new(),
        marker => format!("?marker={}", encoded(marker)),
    };
    let (frame, users) = (Frame::of(&visitor), users.users);
    Ok(html(&Page { frame, users, next, groups, roles })?)
}

/// Creates a user or a group.
pub(crate) async fn act(Posted { visitor, form }: Posted) -> Answer {
    let name = form.trimmed("name").to_owned();
    let path = if form.text("action") == "create-group" {
        let path = format!("/console/access/groups/{}", encoded(&name));
        let done = visitor.api.ask(CreateGroupRequest { group_name: name }).await;
        match visitor.report(done, "The group is created. Give it policies and members.") {
            Some(_) => path,
            None => "/console/access".to_owned(),
        }
    } else {
        let path = format!("/console/access/users/{}", encoded(&name));
        let done =
            visitor.api.ask(CreateUserRequest { principal_name: name, ..Default::default() }).await;
        let text = "The user is created. Give it policies, then an access key.";
        match visitor.report(done, text) {
            Some(_) => path,
            None => "/console/access".to_owned(),
        }
    };
    Ok(Redirect::to(&path).into_response())
}
