//! The access page, which lists users, groups and roles.

mod grants;

use askama::Template;
use axum::response::{IntoResponse as _, Redirect};
use strongroom_admin_workflows::{lock_out, optional::Optional};
use strongroom_wire::v1::*;

use crate::{
    api::ConsoleApiClient,
    listing::Listing,
    pages::{PageFrame, html, key::encoded},
    problem::{ConsoleError, PageResult},
    text,
    visitor::{PostedForm, Visitor},
};

/// The console page that lists users, groups and roles.
#[derive(Template)]
#[template(path = "access.html")]
struct AccessPage {
    /// The layout around the console's list of users, groups and roles: navigation, identity and
    /// notice.
    frame: PageFrame,
    /// The searchable table of users.
    users: Listing<User>,
    /// The searchable table of IAM groups.
    groups: Listing<Group>,
    /// The searchable table of IAM roles.
    roles: Listing<IamRole>,
    /// The keys on which each listed user has grants.
    grants: grants::Grants,
    /// The people from identity providers who are locked out. They have no row among the users.
    locked_people: Vec<String>,
}

/// Returns the name of the user's team, or an empty string if the user is in none.
pub(crate) fn team(user: &User) -> String {
    strongroom_policy::Team::from_arn(&user.arn)
        .map(|team| team.name().to_owned())
        .unwrap_or_default()
}

/// Returns the names of all policies except those in `held`, for a menu of policies to attach.
pub(crate) async fn policies_without(
    api: &ConsoleApiClient,
    held: &[String],
) -> Result<Vec<String>, ConsoleError> {
    crate::listing::names_without(api, ListPoliciesRequest::default(), held).await
}

/// Shows the lists of users, groups and roles.
pub(crate) async fn page(visitor: Visitor) -> PageResult {
    let Visitor { api, query, .. } = &visitor;
    let users = Listing::read(api, "users", query, ListUsersRequest::default()).await?;
    let groups = Listing::read(api, "groups", query, ListGroupsRequest::default()).await?;
    let roles = Listing::read(api, "roles", query, ListRolesRequest::default()).await?;
    if users.is_denied() && groups.is_denied() && roles.is_denied() {
        return Err(
            tonic::Status::permission_denied("you may not list users, groups or roles").into()
        );
    }
    let grants = grants::Grants::read(&visitor, &users.rows()).await;
    let locked = match lock_out::locked(&Optional(api)).await {
        Err(problem) if problem.is_denied() => Vec::new(),
        locked => locked?,
    };
    let names = locked.into_iter().map(|person| person.name);
    let locked_people = names.filter(|name| name.contains('#')).collect();
    let frame = PageFrame::of(&visitor);
    Ok(html(&AccessPage { frame, users, groups, roles, grants, locked_people })?)
}

/// Handles the form that creates a user or a group.
pub(crate) async fn act(PostedForm { visitor, form }: PostedForm) -> PageResult {
    let name = form.trimmed("name").to_owned();
    let path = if form.text("action") == "create-group" {
        let path = format!("/console/access/groups/{}", encoded(&name));
        let result =
            visitor.api.send(CreateGroupRequest { group_name: name, ..Default::default() }).await;
        match visitor.report(result, "The group is created. Give it policies and members.") {
            Some(_) => path,
            None => "/console/access".to_owned(),
        }
    } else {
        let path = format!("/console/access/users/{}", encoded(&name));
        let result = visitor
            .api
            .send(CreateUserRequest { principal_name: name.clone(), ..Default::default() })
            .await;
        let mut text = "The user is created. Give it policies, then an access key.".to_owned();
        if let Some(warning) = strongroom_admin_workflows::teams::warning(&visitor.api, &name).await
        {
            text += &format!(" Note that {warning}.");
        }
        match visitor.report(result, &text) {
            Some(_) => path,
            None => "/console/access".to_owned(),
        }
    };
    Ok(Redirect::to(&path).into_response())
}
