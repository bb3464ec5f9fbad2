//! Completes an approved change by sending its request again, rebuilt from the parts that the
//! cluster stored.
//!
//! An approval applies only to a request with the same parts. So a mistake here can't do anything
//! that nobody approved: the request would become a new pending change.

mod iam;

use std::{collections::BTreeMap, str::FromStr};

use strongroom_operations::{Operation, stored_text::change_part};

use super::part;
use crate::{Calls, names, v1::*};

/// Returns `true` if [`complete_iam_change`] can rebuild the request of this operation. The test scenario
/// `rights::extended::completion` requires a round trip of each such operation.
fn is_supported(operation: Operation) -> bool {
    match operation {
        // The requester must send these again. Most of their requests contain more than the cluster
        // stores.
        Operation::AddMember
        | Operation::CreateAuditFeed
        | Operation::DeleteImportedKeyMaterial
        | Operation::DropBarrierEpoch
        | Operation::ImportKeyMaterial
        | Operation::RemoveCertificateAuthority
        | Operation::RenewToken
        | Operation::ReplaceMember
        | Operation::ReplicateKey
        | Operation::SetAuditArchive
        | Operation::SetCertificateAuthority
        | Operation::UpdateAuditFeed => false,
        other => other.can_need_approval(),
    }
}

/// The result of completing an approved change, with any credential that it created.
pub enum CompletedChange {
    /// The change has no result to show.
    Done,
    /// The change created this token.
    Token(CreateTokenResponse),
    /// The change created this access key.
    AccessKey(CreateAccessKeyResponse),
}

/// Returns `true` if the change's request can be rebuilt from its stored parts. That is impossible
/// if it contained more than the cluster stores, such as a secret or key material.
#[must_use]
pub fn can_be_completed(change: &PendingChange) -> bool {
    let is_unclear = |it: &ChangePart| {
        it.name.starts_with("context_") && change_part::parse_context_pair(&it.value).is_none()
    };
    Operation::from_name(&change.operation).is_some_and(is_supported)
        && !sets_removed_setting(change)
        && !change.parts.iter().any(|it| it.name == "secret_access_key" || is_unclear(it))
}

/// Returns `true` if the change was stored by an earlier release, and sets something that no longer
/// exists. No request can have the same parts, so it can only be rejected.
#[must_use]
pub fn sets_removed_setting(change: &PendingChange) -> bool {
    match Operation::from_name(&change.operation) {
        Some(Operation::SetStrictPermissions | Operation::SetIamPermissions) => true,
        _ => !part(change, "extended_names").is_empty(),
    }
}

/// Carries out an approved change by sending its request again. `caller` is the ARN of the calling
/// user.
///
/// # Errors
///
/// Fails if the call does, or if the change is not the caller's, is not approved, or is refused by
/// [`can_be_completed`].
pub async fn complete<C: Calls>(
    calls: &C,
    change: &PendingChange,
    caller: &str,
) -> Result<CompletedChange, C::Error> {
    let refused = |message: &str| Err(C::refusal(message.to_owned()));
    if sets_removed_setting(change) {
        return refused("the setting of this change no longer exists, so you can only reject it");
    }
    // A KMIP client, such as a database, does not send its request again, so somebody else may
    // complete it.
    if change.requested_by != caller && change.operation != Operation::KmipDestroy.name() {
        return refused(&format!(
            "only {} can complete this change",
            names::principal(&change.requested_by)
        ));
    } else if change.approved_by.is_empty() {
        return refused("nobody has approved this change yet");
    }
    let operation = Operation::from_name(&change.operation).filter(|_| can_be_completed(change));
    let Some(operation) = operation else {
        return refused(
            "the cluster does not keep all of this change: send the same command or form again",
        );
    };
    let parts = PendingChangeParts(change);
    match operation {
        Operation::CreateToken => {
            let (role, ttl_seconds) = (parts.role(), parts.number("ttl_seconds"));
            let request = CreateTokenRequest {
                principal_name: parts.text("user"),
                role,
                ttl_seconds,
                reuse_name: parts.is_true("reuse_name"),
            };
            return calls.call(request).await.map(CompletedChange::Token);
        }
        Operation::CreateAccessKey => {
            let request = CreateAccessKeyRequest { principal: parts.text("user") };
            return calls.call(request).await.map(CompletedChange::AccessKey);
        }
        _ => complete_key_change(calls, operation, parts).await?,
    }
    Ok(CompletedChange::Done)
}

/// Reads the named parts of a pending change as typed values.
#[derive(Clone, Copy)]
struct PendingChangeParts<'a>(&'a PendingChange);

impl PendingChangeParts<'_> {
    /// Returns all values of a part that can occur several times.
    fn all_values(self, name: &str) -> Vec<String> {
        self.0
            .parts
            .iter()
            .filter(|part| part.name == name)
            .map(|part| part.value.clone())
            .collect()
    }

    /// Returns the value of the part with this name, or an empty string if the pending change has
    /// none.
    fn text(self, name: &str) -> String {
        part(self.0, name).to_owned()
    }

    /// Parses the value of the part with this name as a number.
    fn number<T: FromStr + Default>(self, name: &str) -> T {
        change_part::parse_number(part(self.0, name))
    }

    /// Returns `true` if the part with this name has the value `true`.
    fn is_true(self, name: &str) -> bool {
        part(self.0, name) == "true"
    }

    /// Splits the value of the part with this name into the items of a list.
    fn list(self, name: &str) -> Vec<String> {
        change_part::split_list(part(self.0, name)).map(str::to_owned).collect()
    }

    fn encryption_context_pairs(self, name: &str) -> BTreeMap<String, String> {
        let pairs = self
            .0
            .parts
            .iter()
            .filter(|it| it.name == name)
            .filter_map(|it| change_part::parse_context_pair(&it.value));
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    /// Returns the fixed role that the pending change names, as the number of its protobuf `Role`.
    fn role(self) -> i32 {
        Role::from_str_name(&format!("ROLE_{}", self.text("role").to_uppercase()))
            .unwrap_or_default()
            .into()
    }

    /// Returns all tags that the resource has after the change.
    fn tags(self) -> Vec<Tag> {
        let tag = |it: &ChangePart| {
            Some(Tag {
                tag_key: change_part::tag_key(&it.name)?.to_owned(),
                tag_value: it.value.clone(),
            })
        };
        self.0.parts.iter().filter_map(tag).collect()
    }

    /// Returns the keys of the `present` tags that the change removes.
    fn removed_tag_keys(self, present: Vec<Tag>) -> Vec<String> {
        let kept = self.tags();
        present
            .into_iter()
            .map(|it| it.tag_key)
            .filter(|key| kept.iter().all(|it| it.tag_key != *key))
            .collect()
    }
}

/// Sends the request of an approved change to a key, alias or grant again. Passes any other
/// operation to `complete_access_change`.
async fn complete_key_change<C: Calls>(
    calls: &C,
    operation: Operation,
    parts: PendingChangeParts<'_>,
) -> Result<(), C::Error> {
    let (text, key_id) = (|name| parts.text(name), parts.text("key"));
    match operation {
        Operation::CreateAlias => {
            let request = CreateAliasRequest { alias_name: text("alias"), target_key_id: key_id };
            calls.call(request).await?;
        }
        Operation::UpdateAlias => {
            let request = UpdateAliasRequest { alias_name: text("alias"), target_key_id: key_id };
            calls.call(request).await?;
        }
        Operation::DeleteAlias => {
            _ = calls.call(DeleteAliasRequest { alias_name: text("alias") }).await?
        }
        Operation::DisableKeyRotation => {
            _ = calls.call(DisableKeyRotationRequest { key_id }).await?
        }
        Operation::EnableKey => _ = calls.call(EnableKeyRequest { key_id }).await?,
        Operation::EnableKeyRotation => {
            let request = EnableKeyRotationRequest {
                key_id,
                rotation_period_in_days: parts.number("rotation_period_in_days"),
            };
            calls.call(request).await?;
        }
        Operation::RetireKeyVersions => {
            let min_decryption_version = parts.number("min_decryption_version");
            calls.call(RetireKeyVersionsRequest { key_id, min_decryption_version }).await?;
        }
        Operation::SetDigestRecording => {
            calls
                .call(SetDigestRecordingRequest { key_id, enabled: parts.is_true("enabled") })
                .await?;
        }
        Operation::ForgetRegion => {
            calls.call(ForgetRegionRequest { key_id, region: text("region") }).await?;
        }
        Operation::UpdatePrimaryRegion => {
            calls
                .call(UpdatePrimaryRegionRequest { key_id, primary_region: text("region") })
                .await?;
        }
        Operation::PutKeyPolicy => {
            let request = PutKeyPolicyRequest {
                key_id,
                policy: text("policy"),
                bypass_policy_lockout_safety_check: parts
                    .is_true("bypass_policy_lockout_safety_check"),
            };
            calls.call(request).await?;
        }
        Operation::ScheduleKeyDeletion => {
            let request = ScheduleKeyDeletionRequest {
                key_id,
                pending_window_in_days: parts.number("waiting_period_in_days"),
            };
            calls.call(request).await?;
        }
        Operation::TagResource => {
            _ = calls.call(TagResourceRequest { key_id, tags: parts.tags() }).await?
        }
        Operation::UntagResource => {
            let request = ListResourceTagsRequest { key_id: key_id.clone(), ..<_>::default() };
            let tag_keys = parts.removed_tag_keys(calls.call(request).await?.tags);
            calls.call(UntagResourceRequest { key_id, tag_keys }).await?;
        }
        Operation::CreateGrant => {
            let constraints = GrantConstraints {
                encryption_context_equals: parts.encryption_context_pairs("context_equals"),
                encryption_context_subset: parts.encryption_context_pairs("context_subset"),
            };
            let request = CreateGrantRequest {
                key_id,
                grantee_principal: text("grantee"),
                retiring_principal: text("retiring_principal"),
                operations: parts.list("operations"),
                constraints: Some(constraints),
                name: text("name"),
                dry_run: false,
            };
            calls.call(request).await?;
        }
        _ => return complete_access_change(calls, operation, parts).await,
    }
    Ok(())
}

/// Sends the request of an approved change to a user, role, group or policy again. Passes any other
/// operation to the `iam` module.
async fn complete_access_change<C: Calls>(
    calls: &C,
    operation: Operation,
    parts: PendingChangeParts<'_>,
) -> Result<(), C::Error> {
    let text = |name| parts.text(name);
    let (principal, policy_name) = (text("principal"), text("policy"));
    match operation {
        Operation::AddUserToGroup => {
            calls.call(AddUserToGroupRequest { group_name: text("group"), principal }).await?;
        }
        Operation::RemoveUserFromGroup => {
            calls.call(RemoveUserFromGroupRequest { group_name: text("group"), principal }).await?;
        }
        Operation::AttachRole => {
            calls.call(AttachRoleRequest { principal: text("user"), role: parts.role() }).await?;
        }
        Operation::DeletePolicy => _ = calls.call(DeletePolicyRequest { policy_name }).await?,
        Operation::DeleteRole => {
            _ = calls
                .call(DeleteRoleRequest { role: principal, pruned_by: text("pruned_by") })
                .await?
        }
        Operation::DeleteUser => {
            _ = calls.call(DeleteUserRequest { principal, pruned_by: text("pruned_by") }).await?
        }
        Operation::PutPolicy => {
            calls
                .call(PutPolicyRequest {
                    policy_name,
                    document: text("document"),
                    replaced_version: parts.number("replaced_version"),
                })
                .await?;
        }
        Operation::SetCertificateLogin => {
            calls
                .call(SetCertificateLoginRequest {
                    principal: text("user"),
                    allowed: true,
                    certificate_id: text("certificate_id"),
                })
                .await?;
        }
        Operation::TagUser => {
            _ = calls.call(TagUserRequest { principal, tags: parts.tags() }).await?
        }
        Operation::Unlock => _ = calls.call(UnlockRequest { principal: text("person") }).await?,
        Operation::UpdateAccessKey => {
            let request =
                UpdateAccessKeyRequest { access_key_id: text("access_key_id"), active: true };
            calls.call(request).await?;
        }
        Operation::AttachPolicy => {
            use attach_policy_request::Holder::{GroupName, Principal};
            let holder =
                if principal.is_empty() { GroupName(text("group")) } else { Principal(principal) };
            calls.call(AttachPolicyRequest { policy_name, holder: Some(holder) }).await?;
        }
        Operation::DetachPolicy => {
            use detach_policy_request::Holder::{GroupName, Principal};
            let holder =
                if principal.is_empty() { GroupName(text("group")) } else { Principal(principal) };
            calls.call(DetachPolicyRequest { policy_name, holder: Some(holder) }).await?;
        }
        Operation::SetPermissionsBoundary => {
            let policy_name = if text("effect") == "given" { policy_name } else { String::new() };
            let replace = !text("replaces").is_empty();
            calls.call(SetPermissionsBoundaryRequest { principal, policy_name, replace }).await?;
        }
        Operation::UntagUser => {
            let present = names::find_principal(calls, &names::principal(&principal)).await?;
            let tag_keys = parts.removed_tag_keys(present.unwrap_or_default().tags);
            calls.call(UntagUserRequest { principal, tag_keys }).await?;
        }

        Operation::UpdateRole => {
            let request = UpdateRoleRequest {
                role: text("role"),
                trust_policy: parts.all_values("trust_policy").pop(),
                max_session_seconds: Some(parts.number("max_session_seconds")),
                description: Some(text("description")),
            };
            calls.call(request).await?;
        }
        _ => return iam::complete_iam_change(calls, operation, parts).await,
    }
    Ok(())
}

/// Sends the request of an approved change to the cluster's settings, members, audit feeds,
/// certificates or KMIP objects again. Refuses any other operation.
async fn complete_cluster_change<C: Calls>(
    calls: &C,
    operation: Operation,
    parts: PendingChangeParts<'_>,
) -> Result<(), C::Error> {
    let text = |name| parts.text(name);
    match operation {
        Operation::DeleteAuditFeed => {
            _ = calls.call(DeleteAuditFeedRequest { name: text("name") }).await?
        }
        Operation::UpdateKmipObject | Operation::KmipDestroy => {
            let change = match text("change").as_str() {
                "Enable" => KmipChange::Enable,
                "GiveName" => KmipChange::GiveName,
                _ => KmipChange::ScheduleDeletion,
            };
            calls
                .call(UpdateKmipObjectRequest {
                    user: text("user"),
                    object_id: text("object"),
                    name: text("name"),
                    change: change.into(),
                })
                .await?;
        }
        Operation::ReinstateCertificate => {
            calls
                .call(ReinstateCertificateRequest { certificate_id: text("certificate_id") })
                .await?;
        }
        Operation::RemoveBackupSchedule => _ = calls.call(RemoveBackupScheduleRequest {}).await?,
        Operation::RemoveMember => {
            let request = RemoveMemberRequest {
                node_id: parts.number("node"),
                accept_loss_of_quorum: parts.is_true("accept_loss_of_quorum"),
            };
            calls.call(request).await?;
        }
        Operation::SetApprovalRule => {
            let request = SetApprovalRuleRequest {
                required: parts.is_true("required"),
                valid_hours: parts.number("valid_hours"),
            };
            calls.call(request).await?;
        }
        Operation::AcceptMigration => {
            calls.call(crate::v1::AcceptMigrationRequest { code: parts.text("code") }).await?;
        }
        Operation::AcceptRisk => {
            let request = crate::v1::AcceptRiskRequest {
                risk_id: parts.text("risk_id"),
                reason: parts.text("reason"),
                withdraw: false,
            };
            calls.call(request).await?;
        }
        Operation::PutIdentityProvider => {
            let (url, audiences) = (text("url"), parts.list("audiences"));
            let provider = IdentityProvider {
                url,
                audiences,
                keys: text("keys"),
                required_claims: parts
                    .all_values("required_claims")
                    .pop()
                    .map(|_| RequiredClaims { names: parts.list("required_claims") }),
                ca: text("ca"),
                ..<_>::default()
            };
            calls.call(PutIdentityProviderRequest { provider: Some(provider) }).await?;
        }
        Operation::SetAuditRetention => {
            let retention = AuditRetention {
                max_age_seconds: parts.number("max_age_seconds"),
                max_bytes: parts.number("max_bytes"),
                discard_unarchived: parts.is_true("discard_unarchived"),
            };
            let use_default = parts.is_true("use_default");
            let retention = (!use_default).then_some(retention);
            calls.call(SetAuditRetentionRequest { retention, use_default }).await?;
        }
        Operation::SetBackupSchedule => {
            let back_up_now = parts.is_true("back_up_now");
            let (every_hours, keep) = (parts.number("every_hours"), parts.number("keep"));
            let schedule = BackupSchedule {
                every_hours,
                keep,
                destination: text("destination"),
                object_store: None,
                continuous: text("continuous").parse().ok(),
                hold_new_material: text("hold_new_material").parse().ok(),
                keep_log_hours: text("keep_log_hours").parse().ok(),
            };
            let schedule = (!back_up_now).then_some(schedule);
            calls
                .call(SetBackupScheduleRequest { schedule, back_up_now, ..<_>::default() })
                .await?;
        }
        other => return Err(C::refusal(format!("this program can't complete {other}"))),
    }
    Ok(())
}
