//! The page of one user, with its permissions and credentials.

use std::time::Duration;

use askama::Template;
use axum::{
    extract::Path,
    response::{IntoResponse as _, Redirect},
};
use http::Uri;
use strongroom_admin_workflows::{
    credentials::{self, RecentRoleSessions},
    lock_out,
    removal::EndState,
    results,
};
use strongroom_operations::Operation;
use strongroom_wire::v1::*;

use crate::{
    form::Form,
    listing::Listing,
    notice::{NoticeTone, VisitorNotice},
    pages::review::PrincipalAccessReview,
    pages::{
        PageFrame, access::policies_without, html, key::encoded, policy_check::PolicyCheck, secret,
    },
    problem::{ConsoleError, PageResult},
    text,
    visitor::{PostedForm, Visitor},
};

/// How long a lock-out's page waits for the search for what the user has created.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(10);

/// The console page of one user, with its permissions and credentials.
#[derive(Template)]
#[template(path = "user.html")]
struct UserPage {
    /// The layout around a user's page: navigation, identity, notice and CSRF token.
    frame: PageFrame,
    /// The user to show, with the names of its policies and groups.
    user: User,
    /// The user's access keys, or `None` if the visitor may not list them.
    access_keys: Option<Vec<AccessKeyMetadata>>,
    /// The user's inline policies and grants.
    review: PrincipalAccessReview,
    /// The searchable table of the user's tokens.
    tokens: Listing<TokenMetadata>,
    /// The role sessions that the user began recently, or `None` if the audit log can't be read.
    sessions: Option<RecentRoleSessions>,
    /// The names of the policies that are not attached to the user yet.
    policies: Vec<String>,
    /// The names of the groups that the user is not in yet.
    groups: Vec<String>,
    /// The form and the result of simulating what the user may do with a key.
    trial: PolicyCheck,
    /// The user's recent changes, or `None` if the visitor may not list changes.
    changes: Option<super::changes::ObjectChangeHistory>,
}

/// Shows the page of a user, and runs a simulation if the query requests one.
pub(crate) async fn page(visitor: Visitor, Path(id): Path<String>, uri: Uri) -> PageResult {
    let (api, frame) = (&visitor.api, PageFrame::of(&visitor));
    let mut check = PolicyCheck { form: Form::from_query(&uri), ..PolicyCheck::default() };
    if check.form.has("simulate") {
        let (principal, key_id) = (id.clone(), check.form.trimmed("simulate").to_owned());
        check
            .simulate(api, SimulatePrincipalPolicyRequest { principal, key_id, ..<_>::default() })
            .await;
    }
    let user = api.send(GetUserRequest { principal: id.clone() }).await?.user.unwrap_or_default();
    let groups =
        crate::listing::names_without(api, ListGroupsRequest::default(), &user.group_names).await?;
    let review = PrincipalAccessReview::of(&visitor, &user).await?;
    let policies = policies_without(api, &user.policy_names).await?;
    let tokens = Listing::of("tokens", &visitor.query, Vec::new());
    let mut page = UserPage {
        changes: super::changes::ObjectChangeHistory::of(
            &visitor,
            format!("user/{}", user.principal_name),
        )
        .await,
        frame,
        user,
        access_keys: None,
        review,
        tokens,
        sessions: None,
        policies,
        groups,
        trial: check,
    };
    if page.frame.may(Operation::ListAccessKeys) {
        page.access_keys = match api.send(ListAccessKeysRequest { principal: id }).await {
            Err(status) if status.code() == tonic::Code::PermissionDenied => None,
            response => Some(response?.access_keys),
        };
    }
    if page.frame.may(Operation::ListTokens) {
        match credentials::tokens(api, &page.user).await {
            Ok(tokens) => page.tokens = Listing::of("tokens", &visitor.query, tokens),
            Err(problem) if problem.is_denied() => page.tokens.gap = Some("You may not list them."),
            Err(problem) => return Err(problem),
        }
    }
    if page.frame.may(Operation::ListEvents) {
        page.sessions = credentials::sessions(api, &page.user, text::now_ms()).await.ok();
    }
    Ok(html(&page)?)
}

/// Says what a form of a user's page does, for the page that asks for credentials.
fn intent(form: &Form) -> String {
    match form.text("action") {
        "attach-policy" => format!("give this user the policy {}", form.text("policy")),
        "join-group" => format!("add this user to the group {}", form.text("group")),
        "create-token" => "create a token for this user".to_owned(),
        "create-access-key" => "create an access key for this user".to_owned(),
        "activate" => format!("activate the access key {}", form.text("access_key_id")),
        "delete-access-key" => format!("delete the access key {}", form.text("access_key_id")),
        "unlock" => "unlock this user".to_owned(),
        "delete" => "delete this user".to_owned(),
        _ => "change this user".to_owned(),
    }
}

/// Handles the forms that change or delete a user.
pub(crate) async fn act(
    Path(id): Path<String>,
    PostedForm { visitor, form }: PostedForm,
) -> PageResult {
    let takes_away =
        ["detach-policy", "leave-group", "deactivate", "revoke-token", "revoke-all", "lock-out"];
    if !takes_away.contains(&form.text("action"))
        && let Some(page) = visitor.require_recent_sign_in(&form, &intent(&form))
    {
        return page;
    }
    let (api, principal) = (&visitor.api, id.clone());
    let text = |name: &str| form.text(name).to_owned();
    let back = format!("/console/access/users/{}", encoded(&id));
    match form.text("action") {
        "create-token" | "revoke-token" | "revoke-all" => {
            return tokens(&visitor, &id, &form, &back).await;
        }
        "attach-policy" => {
            let holder = Some(attach_policy_request::Holder::Principal(principal));
            let request = AttachPolicyRequest { policy_name: text("policy"), holder };
            visitor.report_change(api.send(request).await, "The user has the policy.");
        }
        "detach-policy" => {
            let holder = Some(detach_policy_request::Holder::Principal(principal));
            let request = DetachPolicyRequest { policy_name: text("policy"), holder };
            let result = api.send(request).await;
            if visitor.report_change(result, "The policy is detached from the user.").is_some() {
                // The check after a removal looks only at keys, but a policy can allow more.
                let groups = results::groups_with_policy(api, &id, form.text("policy")).await;
                let warning =
                    |group| format!("the user still has the policy through the group {group}");
                visitor.add_warnings(groups.into_iter().flatten().map(warning));
            }
        }
        "lock-out" => lock_out_user(&visitor, principal).await,
        "unlock" => {
            visitor.report_change(
                api.send(UnlockRequest { principal }).await,
                "The user can get new credentials.",
            );
        }
        "join-group" => {
            let request = AddUserToGroupRequest { group_name: text("group"), principal };
            visitor.report_change(api.send(request).await, "The user is in the group.");
        }
        "leave-group" => {
            let request = RemoveUserFromGroupRequest { group_name: text("group"), principal };
            visitor.report_change(api.send(request).await, "The user is no longer in the group.");
        }
        "create-access-key" => {
            let created = api.send(CreateAccessKeyRequest { principal }).await;
            if let Some(key) = visitor.report(created, "The access key is created.") {
                return secret::access_key(&visitor, key, &back);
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
            visitor.report_change(api.send(request).await, text);
        }
        "delete-access-key" => {
            let request = DeleteAccessKeyRequest { access_key_id: text("access_key_id") };
            visitor.report(api.send(request).await, "The access key is deleted.");
        }
        "delete" => {
            let result = api.send(DeleteUserRequest { principal, ..Default::default() }).await;
            if visitor.report(result, "The user is deleted.").is_some() {
                return Ok(Redirect::to("/console/access").into_response());
            }
        }
        _ => return Err(ConsoleError::refused("The form has an unknown action.")),
    }
    Ok(Redirect::to(&back).into_response())
}

/// Locks a user out, and warns of what that leaves valid.
async fn lock_out_user(visitor: &Visitor, principal: String) {
    let result = visitor.api.send(LockOutRequest { suspects: vec![principal] }).await;
    let text = "The user is locked out. Its SSH certificates and what it has created stay valid: see its exposure.";
    let Some(LockOutResponse { persons }) = visitor.report(result, text) else { return };
    if let Some(spared) = persons.iter().find(|person| person.spared) {
        let text = format!("{}.", lock_out::describe_result(spared));
        visitor.session.set_notice(VisitorNotice::new(NoticeTone::Warning, text));
    }
    let mut warnings = Vec::new();
    let search =
        lock_out::warn_of_surviving_access(&visitor.api, &persons, text::now_ms(), &mut warnings);
    if !matches!(tokio::time::timeout(SEARCH_TIME_MAX, Box::pin(search)).await, Ok(Ok(()))) {
        warnings.push(lock_out::SEARCH_INCOMPLETE.to_owned());
    }
    visitor.add_warnings(warnings);
}

/// Handles the forms that create a token, revoke one, or revoke all of a user's credentials.
async fn tokens(visitor: &Visitor, id: &str, form: &Form, back: &str) -> PageResult {
    let api = &visitor.api;
    let user =
        api.send(GetUserRequest { principal: id.to_owned() }).await?.user.unwrap_or_default();
    match (form.text("action"), form.number("days").filter(|days| *days > 0)) {
        ("revoke-token", _) => {
            let target =
                Some(revoke_token_request::Target::TokenId(form.text("token_id").to_owned()));
            visitor.report(
                api.send(RevokeTokenRequest { target }).await,
                "The token is revoked on every node.",
            );
        }
        ("revoke-all", _) => {
            let revoked = credentials::revoke_all(api, &user).await;
            api.history().end_state = Some(EndState::NoCredentials { user: user.principal_id });
            let revoked = visitor
                .report(revoked, "The tokens are revoked, and the access keys are inactive.");
            visitor.add_warnings(revoked.and_then(|revoked| revoked.warning()));
        }
        (_, None) => visitor.show_failure("Enter for how many days the token is valid."),
        (_, Some(days)) => {
            let role = form.trimmed("role").parse().unwrap_or_default();
            let (principal_name, ttl_seconds) = (user.principal_name, u64::from(days) * 86_400);
            let created = credentials::create_token(
                api,
                CreateTokenRequest { principal_name, role, ttl_seconds, ..Default::default() },
            )
            .await;
            if let Some(created) = visitor.report(created, "The token is created.") {
                return secret::token(visitor, created, back);
            }
        }
    }
    Ok(Redirect::to(back).into_response())
}
