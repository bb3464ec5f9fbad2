//! The pages for identity-based policies: the list and the editor.

use askama::Template;
use axum::response::{IntoResponse as _, Redirect};
use http::Uri;
use strongroom_admin_workflows::review;
use strongroom_operations::Reason;
use strongroom_policy::PolicyKind;
use strongroom_wire::v1::*;

use crate::{
    edit::{self, FormEdit},
    form::Form,
    listing::Listing,
    pages::{PageFrame, html, key::pretty_json, policy_check::PolicyCheck},
    problem::{ConsoleError, PageResult},
    text,
    visitor::{PostedForm, Visitor},
};

/// The initial document in the editor for a new policy.
const NEW_POLICY_TEMPLATE: &str = r#"{
  "Version": "2012-10-17",
  "Statement": [
    {
      "Effect": "Allow",
      "Action": ["kms:Decrypt", "kms:DescribeKey", "kms:GenerateDataKey"],
      "Resource": "*"
    }
  ]
}"#;

/// The console page that lists the IAM policies.
#[derive(Template)]
#[template(path = "policies.html")]
struct PolicyListPage {
    /// The layout around the list of policies: navigation, identity and notice.
    frame: PageFrame,
    /// The searchable table of IAM policies.
    policies: Listing<Policy>,
}

/// Shows the list of policies.
pub(crate) async fn list(visitor: Visitor) -> PageResult {
    let policies =
        Listing::read(&visitor.api, "policies", &visitor.query, ListPoliciesRequest::default())
            .await?;
    Ok(html(&PolicyListPage { frame: PageFrame::of(&visitor), policies })?)
}

/// The console's editor for a new or existing IAM policy.
#[derive(Template)]
#[template(path = "policy.html")]
struct PolicyPage {
    /// The layout around the policy editor: navigation, identity, notice and CSRF token.
    frame: PageFrame,
    /// The name of the policy that is being edited. It is empty at first for a new one.
    name: String,
    /// The JSON policy document in the editor.
    document: String,

    /// Whether the editor creates a policy, rather than changing an existing one.
    is_new: bool,
    /// The errors, advice and simulation results for the document in the editor.
    trial: PolicyCheck,
    /// The policy's versions if it has several, or why they can't be read.
    history: Result<Vec<review::PolicyRevision>, String>,
    /// The policy's recent changes, or `None` if they are not shown.
    changes: Option<super::changes::ObjectChangeHistory>,
}

impl PolicyPage {
    /// Returns `true` for a built-in policy of the cluster.
    fn is_fixed(&self) -> bool {
        self.name.starts_with("strongroom/")
    }
}

/// Shows the editor for a new or existing policy.
pub(crate) async fn edit(visitor: Visitor, uri: Uri) -> PageResult {
    let query = Form::from_query(&uri);
    let name = query.text("name").to_owned();
    let mut history = Ok(Vec::new());
    let stored = match name.as_str() {
        "" => NEW_POLICY_TEMPLATE.to_owned(),
        _ => {
            let request = GetPolicyRequest { policy_name: name.clone() };
            let policy = visitor.api.send(request).await?.policy.unwrap_or_default();
            if policy.versions.len() > 1 {
                history =
                    review::history(&visitor.api, &policy).await.map_err(|problem| problem.text());
            }
            policy.document
        }
    };
    let document = pretty_json(&stored);
    let (frame, is_new) = (PageFrame::of(&visitor), name.is_empty());
    let check =
        PolicyCheck::default().with_unmatched(&visitor.api, PolicyKind::Managed, &document).await;
    let changes = if is_new {
        None
    } else {
        super::changes::ObjectChangeHistory::of(&visitor, format!("policy/{name}")).await
    };
    Ok(html(&PolicyPage {
        frame,
        name,
        document,
        is_new,
        trial: PolicyCheck { stored, ..check },
        history,
        changes,
    })?)
}

/// Checks, saves or deletes a policy.
pub(crate) async fn save(PostedForm { visitor, form }: PostedForm) -> PageResult {
    let (name, document) = (form.trimmed("name").to_owned(), form.text("document").to_owned());
    let (api, action, mut is_new) = (&visitor.api, form.text("action"), form.has("new"));
    let check = PolicyCheck::of(PolicyKind::Managed, &document, &form);
    let mut check = check.with_unmatched(api, PolicyKind::Managed, &document).await;
    if action == "check" {
        let request = SimulatePrincipalPolicyRequest {
            principal: form.trimmed("user").to_owned(),
            key_id: form.trimmed("key").to_owned(),
            draft_policy: document.clone(),
            draft_policy_name: if is_new { String::new() } else { name.clone() },
            ..<_>::default()
        };
        check.simulate(api, request).await;
    } else if action == "delete" || check.is_passed() {
        let verb = if action == "delete" { "delete" } else { "save" };
        if let Some(page) =
            visitor.require_recent_sign_in(&form, &format!("{verb} the policy {name}"))
        {
            return page;
        }
        let result = match is_new {
            true => create(&visitor, &name, &document).await.map(|()| true),
            false => replace_or_delete(&visitor, &name, &form).await,
        };
        match result {
            Ok(true) => {
                // If some parts match nothing, go to the policy's own page, which shows them.
                let next = match action == "delete" || check.unmatched.is_empty() {
                    true => "/console/access/policies".to_owned(),
                    false => format!("{}?name={}", visitor.path, super::key::encoded(&name)),
                };
                return Ok(Redirect::to(&next).into_response());
            }
            Ok(false) => {}
            Err(problem) if !is_new && problem.reason() == Reason::PolicyNotFound.text() => {
                is_new = true;
                visitor.show_failure(
                    "This policy was deleted after you opened it. If you save it, it is created again.",
                );
            }
            Err(problem) => check.problem = problem.shown()?,
        }
    }
    Ok(html(&PolicyPage {
        frame: PageFrame::of(&visitor),
        name,
        document,
        is_new,
        trial: PolicyCheck { stored: edit::seen(&form, "document"), ..check },
        changes: None,
        history: Ok(Vec::new()),
    })?)
}

/// Creates a policy. The cluster refuses a name that is taken, even if that happens while the
/// request waits for approval.
async fn create(visitor: &Visitor, name: &str, document: &str) -> Result<(), ConsoleError> {
    let request = CreatePolicyRequest {
        policy_name: name.to_owned(),
        document: edit::normalised(document),
        ..<_>::default()
    };
    let created = visitor.api.send(request).await?;
    visitor.show_success(format!("The policy {name} is in force."));
    visitor.add_warnings(created.advice);
    Ok(())
}

/// Replaces a policy's document, or deletes the policy. Returns `false` if it has done neither,
/// because of a change that the visitor has not seen.
async fn replace_or_delete(
    visitor: &Visitor,
    name: &str,
    form: &Form,
) -> Result<bool, ConsoleError> {
    let (api, policy_name) = (&visitor.api, name.to_owned());
    let present = api.send(GetPolicyRequest { policy_name: policy_name.clone() }).await?;
    let present = present.policy.unwrap_or_default();
    let is_deletion = form.text("action") == "delete";
    let mut edit = FormEdit::new(form);
    let document = edit.changed_document("document", "Document", &present.document);
    if is_deletion {
        edit.require_unchanged("document", "Document", &present.document);
    }
    if edit.report_conflict(visitor, "This policy") {
        return Ok(false);
    }
    match document {
        _ if is_deletion => {
            api.send(DeletePolicyRequest { policy_name }).await?;
            visitor.show_success("The policy is deleted.");
        }
        Some(document) => {
            let in_force = present.versions.iter().find(|version| version.is_default);
            let replaced_version = in_force.map_or(0, |version| version.version);
            let saved =
                api.send(PutPolicyRequest { policy_name, document, replaced_version }).await?;
            visitor.show_success(format!("The policy {name} is in force."));
            visitor.add_warnings(saved.advice);
        }
        None => visitor.show_untouched(),
    }
    Ok(true)
}
