//! The pages for IAM roles, which callers assume temporarily: who may assume each, and with which
//! permissions.

use askama::Template;
use axum::{
    extract::Path,
    response::{IntoResponse as _, Redirect, Response},
};
use strongroom_admin_workflows::{
    credentials::{self, RecentRoleSessions},
    units,
};
use strongroom_base::limits;
use strongroom_operations::Operation;
use strongroom_policy::PolicyKind;
use strongroom_wire::v1::*;

use crate::{
    edit::{self, FormEdit},
    form::Form,
    pages::review::PrincipalAccessReview,
    pages::{
        PageFrame,
        access::policies_without,
        html,
        key::{encoded, pretty_json},
        policy_check::PolicyCheck,
    },
    problem::{ConsoleError, PageResult},
    visitor::{PostedForm, Visitor},
};

/// The initial trust policy of a new role. It names a placeholder user.
const NEW_TRUST_POLICY: &str = r#"{
  "Version": "2012-10-17",
  "Statement": [
    {
      "Effect": "Allow",
      "Principal": { "AWS": "ISSUER:user/NAME" },
      "Action": "sts:AssumeRole"
    }
  ]
}"#;

/// The console page that shows and edits one IAM role, or creates a new one.
#[derive(Template)]
#[template(path = "role.html")]
struct RolePage {
    /// The layout around a role's page: navigation, identity, notice and CSRF token.
    frame: PageFrame,
    /// Whether the page is the form for creating a role.
    is_new: bool,
    /// The IAM role to show. It is empty for a new role.
    role: IamRole,
    /// The formatted trust policy, which says who may assume the role.
    trust_policy: String,
    /// The names of the policies that are not attached to the role yet.
    policies: Vec<String>,
    /// The role's recent sessions, or `None` if the audit log can't be read.
    sessions: Option<RecentRoleSessions>,
    /// The errors and advice for the trust policy in the editor.
    trial: PolicyCheck,
    /// The role's inline policies and grants, or `None` for a new role.
    review: Option<PrincipalAccessReview>,
}

impl RolePage {
    /// Returns the role as a principal, with its name, ARN and attached policies.
    fn principal(&self) -> User {
        self.role.principal.clone().unwrap_or_default()
    }

    /// Returns the role's maximum session duration as its field shows it.
    fn max_session(&self) -> String {
        duration_text(if self.is_new { 3600 } else { self.role.max_session_seconds })
    }
}

/// Renders the form for creating an IAM role, with an example trust policy and the result of its
/// last check.
fn new(visitor: &Visitor, check: PolicyCheck) -> PageResult {
    let trust_policy =
        NEW_TRUST_POLICY.replace("ISSUER", &iam_arn_prefix(&visitor.session.who.arn));
    let (frame, (role, policies, sessions)) = (PageFrame::of(visitor), <_>::default());
    Ok(html(&RolePage {
        frame,
        is_new: true,
        review: None,
        role,
        trust_policy,
        policies,
        sessions,
        trial: check,
    })?)
}

/// Returns the prefix of users' ARNs, `arn:PARTITION:iam::ACCOUNT`, from any ARN of the cluster.
fn iam_arn_prefix(arn: &str) -> String {
    let part = |at| arn.split(':').nth(at).unwrap_or_default();
    format!("arn:{}:iam::{}", part(1), part(4))
}

/// Shows the form for a new role.
pub(crate) async fn form(visitor: Visitor) -> PageResult {
    new(&visitor, PolicyCheck::default())
}

/// Creates a role.
pub(crate) async fn create(PostedForm { visitor, form }: PostedForm) -> PageResult {
    let check = PolicyCheck::of(PolicyKind::Trust, form.text("trust_policy"), &form);
    if !check.is_passed() {
        return new(&visitor, check);
    } else if let Some(page) =
        visitor.require_recent_sign_in(&form, &format!("create the role {}", form.trimmed("name")))
    {
        return page;
    }
    let created = async {
        let request = CreateRoleRequest {
            role_name: form.trimmed("name").to_owned(),
            trust_policy: edit::normalised(form.text("trust_policy")),
            max_session_seconds: parse_duration(form.text("max_session"))?,
            description: edit::normalised(form.text("description")),
            path: form.trimmed("path").to_owned(),
            ..Default::default()
        };
        Ok::<_, ConsoleError>(visitor.api.send(request).await?)
    };
    match created.await {
        Ok(CreateRoleResponse { principal_id, advice, .. }) => {
            visitor.show_success("The role is created. Give it policies.");
            visitor.add_warnings(advice);
            Ok(Redirect::to(&format!("/console/access/roles/{principal_id}")).into_response())
        }
        Err(problem) => new(&visitor, PolicyCheck { problem: problem.shown()?, ..check }),
    }
}

/// Formats a session duration exactly, such as `1h 30m`.
fn duration_text(seconds: u32) -> String {
    format!("{:#}", jiff::SignedDuration::from_secs(seconds.into()))
}

/// Parses a role's maximum session duration into seconds.
fn parse_duration(text: &str) -> Result<u32, ConsoleError> {
    let seconds = units::span_seconds(text).ok().and_then(|seconds| u32::try_from(seconds).ok());
    let allowed = limits::SESSION_SECONDS_DEFAULT..=limits::SESSION_SECONDS_MAX;
    seconds.filter(|seconds| allowed.contains(seconds)).ok_or_else(|| {
        ConsoleError::refused(
            "Enter the longest session as a duration from 1h to 12h, such as 90m.",
        )
    })
}

/// Saves those of a role's settings that the visitor has changed. Returns the page to show instead
/// if that has failed.
async fn save(visitor: &Visitor, id: &str, form: &Form) -> Result<Option<Response>, ConsoleError> {
    let present = visitor.api.send(GetRoleRequest { role: id.to_owned() }).await?;
    let IamRole { trust_policy, max_session_seconds, description, .. } =
        present.role.unwrap_or_default();
    let mut edit = FormEdit::new(form);
    let new_trust_policy = edit.changed_document("trust_policy", "Trust policy", &trust_policy);
    let new_duration =
        edit.changed("max_session", "Longest session", &duration_text(max_session_seconds));
    let new_description = edit.changed("description", "Description", &description);
    let check = match new_trust_policy {
        Some(_) => PolicyCheck::of(PolicyKind::Trust, form.text("trust_policy"), form),
        None => PolicyCheck::default(),
    };
    if !check.is_passed() || edit.report_conflict(visitor, "This role") {
        return show(visitor, id.to_owned(), check).await.map(Some);
    }
    let replaced = [
        new_trust_policy.is_some().then_some(trust_policy),
        new_duration.is_some().then(|| max_session_seconds.to_string()),
        new_description.is_some().then_some(description),
    ];
    let replaced = Vec::from_iter(replaced.into_iter().flatten());
    if replaced.is_empty() {
        visitor.show_untouched();
        return Ok(None);
    }
    let saved = async {
        let request = UpdateRoleRequest {
            role: id.to_owned(),
            trust_policy: new_trust_policy,
            max_session_seconds: new_duration.as_deref().map(parse_duration).transpose()?,
            description: new_description,
            replaced_sha256: edit::replaced_sha256(&replaced),
        };
        Ok::<_, ConsoleError>(visitor.api.send(request).await?)
    };
    match saved.await {
        Ok(response) => {
            visitor.show_success("The role is changed.");
            visitor.add_warnings(response.advice);
            Ok(None)
        }
        Err(problem) => {
            let check = PolicyCheck { problem: problem.shown()?, ..check };
            show(visitor, id.to_owned(), check).await.map(Some)
        }
    }
}

/// Shows the page of a role.
pub(crate) async fn page(visitor: Visitor, Path(id): Path<String>) -> PageResult {
    show(&visitor, id, PolicyCheck::default()).await
}

/// Renders the console page of an IAM role, with its policies, grants and recent sessions.
async fn show(visitor: &Visitor, id: String, check: PolicyCheck) -> PageResult {
    let role = visitor.api.send(GetRoleRequest { role: id }).await?.role.unwrap_or_default();
    let held = role.principal.as_ref().map(|it| it.policy_names.clone()).unwrap_or_default();
    let policies = policies_without(&visitor.api, &held).await?;
    let (frame, trust_policy, mut sessions) =
        (PageFrame::of(visitor), pretty_json(&role.trust_policy), None);
    let shown =
        if check.digest.is_empty() { &role.trust_policy } else { check.form.text("trust_policy") }
            .to_owned();
    let check = check.with_unmatched(&visitor.api, PolicyKind::Trust, &shown).await;
    let review = Some(
        PrincipalAccessReview::of(visitor, &role.principal.clone().unwrap_or_default()).await?,
    );
    if let Some(principal) = role.principal.as_ref().filter(|_| frame.may(Operation::ListEvents)) {
        sessions = credentials::sessions(&visitor.api, principal, crate::text::now_ms()).await.ok();
    }
    Ok(html(&RolePage {
        frame,
        is_new: false,
        review,
        role,
        trust_policy,
        policies,
        sessions,
        trial: check,
    })?)
}

/// Says what a form of a role's page does, for the page that asks for credentials.
fn intent(form: &Form) -> String {
    match form.text("action") {
        "attach-policy" => format!("give this role the policy {}", form.text("policy")),
        "delete" => "delete this role".to_owned(),
        _ => "change this role".to_owned(),
    }
}

/// Handles the forms that change or delete a role.
pub(crate) async fn act(
    Path(id): Path<String>,
    PostedForm { visitor, form }: PostedForm,
) -> PageResult {
    let takes_away = ["detach-policy", "revoke-sessions"];
    if !takes_away.contains(&form.text("action"))
        && let Some(page) = visitor.require_recent_sign_in(&form, &intent(&form))
    {
        return page;
    }
    let (api, role) = (&visitor.api, id.clone());
    let text = |name: &str| form.text(name).to_owned();
    match form.text("action") {
        "save" => {
            if let Some(page) = save(&visitor, &id, &form).await? {
                return Ok(page);
            }
        }
        "attach-policy" => {
            let holder = Some(attach_policy_request::Holder::Principal(role));
            let request = AttachPolicyRequest { policy_name: text("policy"), holder };
            visitor.report_change(api.send(request).await, "The role has the policy.");
        }
        "detach-policy" => {
            let holder = Some(detach_policy_request::Holder::Principal(role));
            let request = DetachPolicyRequest { policy_name: text("policy"), holder };
            visitor.report_change(api.send(request).await, "The role no longer has the policy.");
        }
        "revoke-sessions" => {
            let result = api.send(RevokeSessionsRequest { role, ..Default::default() }).await;
            visitor.report(result, "All sessions of the role have ended.");
        }
        "delete" => {
            let result = api.send(DeleteRoleRequest { role, ..Default::default() }).await;
            if visitor.report(result, "The role is deleted.").is_some() {
                return Ok(Redirect::to("/console/access").into_response());
            }
        }
        _ => return Err(ConsoleError::refused("The form has an unknown action.")),
    }
    Ok(Redirect::to(&format!("/console/access/roles/{}", encoded(&id))).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_duration_is_shown_without_rounding() {
        assert_eq!(duration_text(5400), "1h 30m");
        for seconds in [3600, 3601, 5400, 43_199, 43_200] {
            assert_eq!(parse_duration(&duration_text(seconds)).unwrap(), seconds);
        }
        assert!(["4", "59m", "13h", ""].into_iter().all(|text| parse_duration(text).is_err()));
    }

    #[test]
    fn a_new_trust_policy_names_the_account_of_its_author() {
        let session = "arn:aws-cn:sts::111122223333:assumed-role/people/ann";
        assert_eq!(iam_arn_prefix(session), "arn:aws-cn:iam::111122223333");
    }
}
