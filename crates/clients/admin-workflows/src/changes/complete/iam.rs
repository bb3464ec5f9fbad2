//! Completes approved IAM changes: those of policies and identity providers, and the creation of
//! users and roles.

use strongroom_operations::Operation;

use super::{PendingChangeParts, complete_cluster_change};
use crate::{Calls, v1::*};

/// Sends the request of an approved IAM change again, such as `CreateRole` or
/// `CreatePolicyVersion`. Passes any other operation to `complete_cluster_change`.
pub(super) async fn complete_iam_change<C: Calls>(
    calls: &C,
    operation: Operation,
    parts: PendingChangeParts<'_>,
) -> Result<(), C::Error> {
    let text = |name| parts.text(name);
    let policy_name = text("policy");
    let document = text("document");
    let permissions_boundary = text("permissions_boundary");
    let version = parts.number("version");
    let tags = parts.tags();
    let removed_tag_keys = parts.all_values("removed_tag");
    let audiences = parts.all_values("audience");
    let thumbprints = text("thumbprints").split_whitespace().map(str::to_owned).collect();
    match operation {
        Operation::CreateUser => {
            let (path, principal_name) = split_path_and_name(&text("user"));
            let request = CreateUserRequest { principal_name, path, permissions_boundary, tags };
            calls.call(request).await?;
        }
        Operation::CreateRole => {
            let (path, role_name) = split_path_and_name(&text("role"));
            let request = CreateRoleRequest {
                role_name,
                trust_policy: text("trust_policy"),
                max_session_seconds: parts.number("max_session_seconds"),
                description: text("description"),
                path,
                permissions_boundary,
                tags,
            };
            calls.call(request).await?;
        }
        Operation::CreatePolicy => {
            let request = CreatePolicyRequest {
                policy_name,
                document,
                path: text("path"),
                description: text("description"),
                tags,
            };
            calls.call(request).await?;
        }
        Operation::TagPolicy => {
            let request = TagPolicyRequest { policy_name, tags, removed_tag_keys };
            calls.call(request).await?;
        }
        Operation::CreatePolicyVersion => {
            let set_as_default = parts.is_true("set_as_default");
            let request = CreatePolicyVersionRequest { policy_name, document, set_as_default };
            calls.call(request).await?;
        }
        Operation::SetDefaultPolicyVersion => {
            let request = SetDefaultPolicyVersionRequest { policy_name, version };
            calls.call(request).await?;
        }
        Operation::DeletePolicyVersion => {
            let request = DeletePolicyVersionRequest { policy_name, version };
            calls.call(request).await?;
        }
        Operation::PutInlinePolicy => {
            let request = PutInlinePolicyRequest { holder: text("holder"), policy_name, document };
            calls.call(request).await?;
        }
        Operation::DeleteInlinePolicy => {
            let request = DeleteInlinePolicyRequest { holder: text("holder"), policy_name };
            calls.call(request).await?;
        }
        Operation::CreateIdentityProvider => {
            let request =
                CreateIdentityProviderRequest { url: text("url"), audiences, thumbprints, tags };
            calls.call(request).await?;
        }
        Operation::UpdateIdentityProvider => {
            let request = UpdateIdentityProviderRequest {
                url: text("url"),
                audiences,
                removed_audiences: parts.all_values("removed_audience"),
                thumbprints,
                tags,
                removed_tag_keys,
            };
            calls.call(request).await?;
        }
        _ => return complete_cluster_change(calls, operation, parts).await,
    }
    Ok(())
}

/// Splits an IAM name with a path, such as `team/ann`, into the path `/team/` and the name `ann`.
fn split_path_and_name(text: &str) -> (String, String) {
    let whole = format!("/{}", text.trim_start_matches('/'));
    let (path, name) = whole.rsplit_once('/').unwrap_or_default();
    (format!("{path}/"), name.to_owned())
}
