//! The forms that change a key's description, aliases, tags, policy and grants.

use std::collections::BTreeMap;

use strongroom_admin_workflows::names;
use strongroom_wire::v1::*;

use super::{KeyTabInput, redirect_to_tab, show};
use crate::{
    edit::{self, FormEdit},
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
    check.stored = edit::seen(form, "policy");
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
        match replace_policy(visitor, id.clone(), form).await {
            Ok(true) => return Ok(redirect_to_tab(&id, "policy")),
            Ok(false) => {}
            Err(problem) => check.problem = problem.shown()?,
        }
    }
    show(visitor, id, "policy", KeyTabInput::Policy(policy, check)).await
}

/// Replaces a key's policy. Returns `false` if it has not, because of a change that the visitor has
/// not seen.
async fn replace_policy(
    visitor: &Visitor,
    key_id: String,
    form: &Form,
) -> Result<bool, ConsoleError> {
    let present = visitor.api.send(GetKeyPolicyRequest { key_id: key_id.clone() }).await?.policy;
    let mut edit = FormEdit::new(form);
    let Some(policy) = edit.changed_document("policy", "Key policy", &present) else {
        visitor.show_untouched();
        return Ok(true);
    };
    if edit.report_conflict(visitor, "The key policy") {
        return Ok(false);
    }
    let request = PutKeyPolicyRequest {
        key_id,
        policy,
        bypass_policy_lockout_safety_check: form.has("bypass"),
        replaced_sha256: edit::replaced_sha256(&[present]),
    };
    let saved = visitor.api.send(request).await?;
    visitor.show_success("The policy is in force.");
    visitor.add_warnings(saved.advice);
    Ok(true)
}

/// Replaces a key's description, unless somebody else has changed it.
async fn describe(visitor: &Visitor, key_id: String, form: &Form) -> Result<(), ConsoleError> {
    let key = visitor.api.send(DescribeKeyRequest { key_id: key_id.clone() }).await?.key_metadata;
    let mut edit = FormEdit::new(form);
    let Some(description) =
        edit.changed("description", "Description", &key.unwrap_or_default().description)
    else {
        visitor.show_untouched();
        return Ok(());
    };
    if !edit.report_conflict(visitor, "The description") {
        let request = UpdateKeyDescriptionRequest { key_id, description };
        visitor.report_change(visitor.api.send(request).await, "The description is changed.");
    }
    Ok(())
}

/// Returns the content of the hidden field that records the tags which a page has shown.
pub(crate) fn seen_tags(tags: &[Tag]) -> String {
    let tags = BTreeMap::from_iter(tags.iter().map(|tag| (&tag.tag_key, &tag.tag_value)));
    edit::encode_seen(&serde_json::to_string(&tags).expect("a map of strings is valid JSON"))
}

/// Like [`seen_tags`], for the form that removes one tag.
pub(crate) fn seen_tag(tag: &Tag) -> String {
    seen_tags(std::slice::from_ref(tag))
}

/// Sets or removes a tag, unless it is no longer as the visitor has seen it.
async fn change_tag(visitor: &Visitor, key_id: String, form: &Form) -> Result<(), ConsoleError> {
    let (api, is_removal) = (&visitor.api, form.text("action") == "remove-tag");
    let tag_key = if is_removal { form.text("tag_key") } else { form.trimmed("tag_key") };
    let tag_value = form.trimmed("tag_value");
    let request = ListResourceTagsRequest {
        key_id: key_id.clone(),
        limit: super::TAGS_MAX,
        ..<_>::default()
    };
    let present = api.send(request).await?.tags.into_iter().find(|tag| tag.tag_key == tag_key);
    let mut seen: BTreeMap<String, String> =
        serde_json::from_str(&edit::seen(form, "tags")).unwrap_or_default();
    // A missing tag is an empty line, and so differs from a tag with an empty value.
    let line =
        |value: Option<String>| value.map(|value| format!("{tag_key}={value}")).unwrap_or_default();
    let (seen, present) = (line(seen.remove(tag_key)), line(present.map(|tag| tag.tag_value)));

    let mut edit = FormEdit::new(form);

    if present != line((!is_removal).then(|| tag_value.to_owned())) {
        edit.require_same("Tag", &seen, &present);
    }
    if edit.report_conflict(visitor, "This tag") {
        return Ok(());
    }
    if is_removal {
        let request = UntagResourceRequest { key_id, tag_keys: vec![tag_key.to_owned()] };
        visitor.report_change(api.send(request).await, "The tag is removed.");
    } else {
        let tags = vec![Tag { tag_key: tag_key.to_owned(), tag_value: tag_value.to_owned() }];
        let replaced_sha256 = edit::replaced_sha256(&[present]);
        let request = TagResourceRequest { key_id, tags, replaced_sha256 };
        visitor.report_change(api.send(request).await, "The tag is set.");
    }
    Ok(())
}

/// Deletes an alias of a key, unless it has been moved to another key.
async fn delete_alias(
    visitor: &Visitor,
    key_id: &str,
    alias_name: String,
) -> Result<(), ConsoleError> {
    match names::find_alias_target(&visitor.api, &alias_name).await? {
        Some(target) if target != key_id => visitor.show_failure(format!(
            "Since you opened this page, {alias_name} was moved to the key {target}, so it was not deleted."
        )),
        _ => {
            let deleted = visitor.api.send(DeleteAliasRequest { alias_name }).await;
            visitor.report(deleted, "The alias is deleted.");
        }
    }
    Ok(())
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
            visitor.show_if_failed(describe(visitor, key_id, form).await);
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
            visitor.show_if_failed(delete_alias(visitor, &key_id, text("alias")).await);
            "aliases"
        }
        "set-tag" | "remove-tag" => {
            visitor.show_if_failed(change_tag(visitor, key_id, form).await);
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
