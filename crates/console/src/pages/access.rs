//! Users, groups, roles and policies.

use askama::Template;
use axum::{
    extract::Path,
    response::{IntoResponse as _, Redirect},
};
use http::Uri;
use strongroom_operations::Operation;
use strongroom_wire::v1::*;

use crate::{
    api::Api,
    form::Form,
    pages::{
        Frame, html,
        key::{encoded, pretty},
    },
    problem::{Answer, Problem},
    text,
    visitor::{Posted, Visitor},
};

/// Rows of each list.
pub(crate) const ROWS: u32 = 200;
/// A policy that allows nothing but listing keys, to begin with.
const NEW_POLICY: &str = r#"{
  "Version": "2012-10-17",
  "Statement": [
    {
      "Effect": "Allow",
      "Action": ["kms:Decrypt", "kms:DescribeKey", "kms:GenerateDataKey"],
      "Resource": "*"
    }
  ]
}"#;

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

#[derive(Template)]
#[template(path = "user.html")]
struct UserPage {
    frame: Frame,
    user: User,
    access_keys: Vec<AccessKeyMetadata>,
    policies: Vec<String>,
    groups: Vec<String>,
    /// Shown once.
    new_key: Option<NewKey>,
    simulation: Option<Simulation>,
}

struct NewKey(CreateAccessKeyResponse);

impl Drop for NewKey {
    fn drop(&mut self) {
        use zeroize::Zeroize as _;
        self.0.secret_access_key.zeroize();
        self.0.token.zeroize();
    }
}

/// What a user may do with a key.
struct Simulation {
    key: String,
    decisions: Vec<SimulatedDecision>,
}

/// A user.
pub(crate) async fn user(visitor: Visitor, Path(id): Path<String>, uri: Uri) -> Answer {
    let query = Form::parse(uri.query().unwrap_or_default().as_bytes());
    let simulation = match query.trimmed("simulate") {
        "" => None,
        key => {
            let uses =
                Operation::ALL.iter().filter(|it| it.kind() == strongroom_operations::Kind::Use);
            let uses = uses.map(|operation| operation.name()).filter(|it| !it.contains("Batch"));
            let uses = uses
                .filter(|name| !matches!(*name, "AccessObject" | "ReEncrypt" | "GenerateDataKeys"));
            let request = SimulatePrincipalPolicyRequest {
                principal: id.clone(),
                actions: uses.map(|name| format!("kms:{name}")).collect(),
                key_id: key.to_owned(),
                ..Default::default()
            };
            let decisions = visitor.api.ask(request).await?.decisions;
            Some(Simulation { key: key.to_owned(), decisions })
        }
    };
    show(&visitor, id, None, simulation).await
}

async fn show(
    visitor: &Visitor,
    id: String,
    new_key: Option<NewKey>,
    simulation: Option<Simulation>,
) -> Answer {
    let api = &visitor.api;
    let principal = id;
    let user = api.ask(GetUserRequest { principal: principal.clone() }).await?.user;
    let access_keys = api.ask(ListAccessKeysRequest { principal }).await;
    let groups = api.ask(ListGroupsRequest { limit: ROWS, ..Default::default() }).await;
    let user = user.unwrap_or_default();
    let groups = groups.map(|answer| answer.groups).unwrap_or_default().into_iter();
    let page = UserPage {
        frame: Frame::of(visitor),
        access_keys: access_keys.map(|answer| answer.access_keys).unwrap_or_default(),
        policies: policies_without(api, &user.policy_names).await,
        groups: groups
            .map(|group| group.group_name)
            .filter(|name| !user.group_names.contains(name))
            .collect(),
        user,
        new_key,
        simulation,
    };
    Ok(html(&page)?)
}

/// Changes a user.
pub(crate) async fn act_on_user(
    Path(id): Path<String>,
    Posted { visitor, form }: Posted,
) -> Answer {
    let takes_away = ["detach-policy", "leave-group", "deactivate"];
    if !takes_away.contains(&form.text("action"))
        && let Some(page) = visitor.ask_again(&form)
    {
        return page;
    }
    let (api, principal) = (&visitor.api, id.clone());
    let text = |name: &str| form.text(name).to_owned();
    match form.text("action") {
        "attach-policy" => {
            let holder = Some(attach_policy_request::Holder::Principal(principal));
            let request = AttachPolicyRequest { policy_name: text("policy"), holder };
            visitor.report(api.ask(request).await, "The user has the policy.");
        }
        "detach-policy" => {
            let holder = Some(detach_policy_request::Holder::Principal(principal));
            let request = DetachPolicyRequest { policy_name: text("policy"), holder };
            visitor.report(api.ask(request).await, "The user no longer has the policy.");
        }
        "join-group" => {
            let request = AddUserToGroupRequest { group_name: text("group"), principal };
            visitor.report(api.ask(request).await, "The user is in the group.");
        }
        "leave-group" => {
            let request = RemoveUserFromGroupRequest { group_name: text("group"), principal };
            visitor.report(api.ask(request).await, "The user is no longer in the group.");
        }
        "create-access-key" => {
            let made = api.ask(CreateAccessKeyRequest { principal }).await;
            if let Some(key) = visitor.report(made, "The access key is created.") {
                return show(&visitor, id, Some(NewKey(key)), None).await;
            }
        }
        "activate" | "deactivate" => {
            let active = form.text("action") == "activate";
            let request = UpdateAccessKeyRequest { access_key_id: text("access_key_id"), active };
            let text = if active {
                "The access key is active."
            } else {
                "The access key is inactive: from now on, no call with it succeeds."
            };
            visitor.report(api.ask(request).await, text);
        }
        "delete-access-key" => {
            let request = DeleteAccessKeyRequest { access_key_id: text("access_key_id") };
            visitor.report(api.ask(request).await, "The access key is deleted.");
        }
        "delete" => {
            let done = api.ask(DeleteUserRequest { principal }).await;
            if visitor.report(done, "The user is deleted.").is_some() {
                return Ok(Redirect::to("/console/access").into_response());
            }
        }
        _ => return Err(Problem::refused("The form has an unknown action.")),
    }
    Ok(Redirect::to(&format!("/console/access/users/{}", encoded(&id))).into_response())
}

#[derive(Template)]
#[template(path = "policies.html")]
struct Policies {
    frame: Frame,
    policies: Vec<Policy>,
}

/// The policies of the cluster.
pub(crate) async fn policies(visitor: Visitor) -> Answer {
    let request = ListPoliciesRequest { limit: ROWS, ..Default::default() };
    let policies = visitor.api.ask(request).await?.policies;
    Ok(html(&Policies { frame: Frame::of(&visitor), policies })?)
}

#[derive(Template)]
#[template(path = "policy.html")]
struct PolicyPage {
    frame: Frame,
    name: String,
    document: String,
    is_new: bool,
    /// What the cluster says about the document.
    advice: Vec<String>,
    problem: String,
}

impl PolicyPage {
    /// Whether the cluster itself has this policy.
    fn is_fixed(&self) -> bool {
        self.name.starts_with("strongroom/")
    }
}

/// The editor.
pub(crate) async fn edit_policy(visitor: Visitor, uri: Uri) -> Answer {
    let query = Form::parse(uri.query().unwrap_or_default().as_bytes());
    let name = query.text("name").to_owned();
    let document = match name.as_str() {
        "" => NEW_POLICY.to_owned(),
        _ => {
            let request = GetPolicyRequest { policy_name: name.clone() };
            pretty(&visitor.api.ask(request).await?.policy.unwrap_or_default().document)
        }
    };
    let (frame, is_new) = (Frame::of(&visitor), name.is_empty());
    let (advice, problem) = (Vec::new(), String::new());
    Ok(html(&PolicyPage { frame, name, document, is_new, advice, problem })?)
}

/// Saves or deletes a policy.
pub(crate) async fn save_policy(Posted { visitor, form }: Posted) -> Answer {
    let (name, document) = (form.trimmed("name").to_owned(), form.text("document").to_owned());
    let list = || Redirect::to("/console/access/policies").into_response();
    if let Some(page) = visitor.ask_again(&form) {
        return page;
    }
    if form.text("action") == "delete" {
        let done = visitor.api.ask(DeletePolicyRequest { policy_name: name }).await;
        visitor.report(done, "The policy is deleted.");
        return Ok(list());
    }
    let frame = || Frame::of(&visitor);
    if form.has("new") {
        // Saving would replace it, with the rights of all who have it.
        let asked = GetPolicyRequest { policy_name: name.clone() };
        if visitor.api.ask(asked).await.is_ok() {
            let problem = format!("There is a policy {name} already. Choose another name.");
            let (advice, is_new) = (Vec::new(), true);
            let page = PolicyPage { frame: frame(), name, document, is_new, advice, problem };
            return Ok(html(&page)?);
        }
    }
    let request = PutPolicyRequest { policy_name: name.clone(), document: document.clone() };
    let (advice, problem) = match visitor.api.ask(request).await {
        Ok(answer) if answer.advice.is_empty() => {
            visitor.tell(format!("The policy {name} is in force."));
            return Ok(list());
        }
        Ok(answer) => (answer.advice, String::new()),
        Err(status) => (Vec::new(), Problem::from(status).text()),
    };
    let (frame, is_new) = (frame(), form.has("new") && !problem.is_empty());
    Ok(html(&PolicyPage { frame, name, document, is_new, advice, problem })?)
}
