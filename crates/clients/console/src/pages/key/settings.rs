//! The forms that change a key's description, aliases, tags, policy and grants.

use strongroom_wire::v1::*;

use super::{KeyTabInput, redirect_to_tab, show};
use crate::{
    form::Form,
    pages::policy_check::PolicyCheck,
    problem::{ConsoleError, PageResult},
    visitor::Visitor,
};

/// Handles one of these forms.
pub(super) async fn act(visitor: &Visitor, id: String, form: &Form) -> PageResult {
    let action = form.text("action");
    if matches!(action, "put-policy" | "check") {
        return policy(visitor, id, form).await;
    }
    if action == "add-grant" {
        let intent = format!("give {} a grant for this key", form.trimmed("grantee"));
        if let Some(page) = visitor.require_recent_sign_in(form, &intent) {
            return page;
        }
    }
    let tab = change_setting(visitor, form, action, id.clone()).await?;
    Ok(redirect_to_tab(&id, tab))
}

/// Checks or simulates a draft key policy, or saves it.
async fn policy(visitor: &Visitor, id: String, form: &Form) -> PageResult {
    let policy = form.text("policy").to_owned();
    let mut check = PolicyCheck::of(strongroom_policy::PolicyKind::Key, &policy, form);
    if form.text("action") == "check" {
        let request = SimulatePrincipalPolicyRequest {
            principal: form.trimmed("user").to_owned(),
            key_id: id.clone(),
            draft_key_policy: policy.clone(),
            ..<_>::default()
        };
        check.simulate(&visitor.api, request).await;
    } else if check.is_passed() {
        if let Some(page) = visitor.require_recent_sign_in(form, "replace the policy of this key") {
            return page;
        }
        let request = PutKeyPolicyRequest {
            key_id: id.clone(),
            policy: policy.clone(),
            bypass_policy_lockout_safety_check: form.has("bypass"),
            ..Default::default()
        };
        match visitor.api.send(request).await {
            Ok(response) => {
                visitor
                    .show_success(format!("The policy is in force. {}", response.advice.join(" ")));
                return Ok(redirect_to_tab(&id, "policy"));
            }
            Err(status) => check.problem = ConsoleError::from(status).text(),
        }
    }
    show(visitor, id, "policy", KeyTabInput::Policy(policy, check)).await
}

/// Handles the forms about the description, aliases, tags and grants, and returns the tab to show next.
async fn change_setting(
    visitor: &Visitor,
    form: &Form,
    action: &str,
    key_id: String,
) -> Result<&'static str, ConsoleError> {
    let api = &visitor.api;
    let text = |name: &str| form.trimmed(name).to_owned();
    Ok(match action {
        "describe" => {
            let request = UpdateKeyDescriptionRequest { key_id, description: text("description") };
            visitor.report_change(api.send(request).await, "The description is changed.");
            "configuration"
        }
        "add-alias" => {
            let name = text("alias");
            let name = name.strip_prefix("alias/").unwrap_or(&name);
            let request =
                CreateAliasRequest { alias_name: format!("alias/{name}"), target_key_id: key_id };
            visitor.report(api.send(request).await, "The key has a new alias.");
            "aliases"
        }
        "delete-alias" => {
            let request = DeleteAliasRequest { alias_name: text("alias") };
            visitor.report(api.send(request).await, "The alias is deleted.");
            "aliases"
        }
        "set-tag" => {
            let tags = vec![Tag { tag_key: text("tag_key"), tag_value: text("tag_value") }];
            visitor.report_change(
                api.send(TagResourceRequest { key_id, tags, ..Default::default() }).await,
                "The tag is set.",
            );
            "tags"
        }
        "remove-tag" => {
            let request =
                UntagResourceRequest { key_id, tag_keys: vec![form.text("tag_key").to_owned()] };
            visitor.report_change(api.send(request).await, "The tag is removed.");
            "tags"
        }
        "add-grant" => {
            let done = async {
                let (pairs, mut constraints) =
                    (form.context("context")?, GrantConstraints::default());
                match form.has("exactly") {
                    true if pairs.is_empty() => {
                        return Err(ConsoleError::refused(
                            "Enter the pairs of the encryption context.",
                        ));
                    }
                    true => constraints.encryption_context_equals = pairs,
                    false => constraints.encryption_context_subset = pairs,
                }
                let request = CreateGrantRequest {
                    key_id,
                    grantee_principal: text("grantee"),
                    operations: form.all("operation").map(str::to_owned).collect(),
                    name: text("name"),
                    constraints: Some(constraints),
                    ..Default::default()
                };
                Ok(api.send(request).await?)
            };
            visitor.report_change(done.await, "The grant is in force.");
            "grants"
        }
        "revoke-grant" => {
            let request = RevokeGrantRequest { key_id, grant_id: text("grant_id"), dry_run: false };
            visitor.report(api.send(request).await, "The grant is revoked.");
            "grants"
        }
        _ => return Err(ConsoleError::refused("The form has an unknown action.")),
    })
}
