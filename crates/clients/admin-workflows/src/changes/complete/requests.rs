//! The requests that can't be rebuilt from a pending change by copying one part to each field.

use std::{collections::BTreeMap, str::FromStr};

use strongroom_operations::stored_text::change_part;

use crate::{changes::part, v1::*};

/// Reads the named parts of a pending change as typed values.
#[derive(Clone, Copy)]
pub(super) struct PendingChangeParts<'a> {
    pub(super) change: &'a PendingChange,
    /// The tags that the key or user has now, if the change removes some.
    pub(super) present_tags: &'a [Tag],
}

impl<'a> PendingChangeParts<'a> {
    /// Returns all values of a part that can occur several times.
    fn all_values(self, name: &str) -> Vec<String> {
        self.change
            .parts
            .iter()
            .filter(|part| part.name == name)
            .map(|part| part.value.clone())
            .collect()
    }

    /// Returns the value of the part with this name, or an empty string if the pending change has
    /// none.
    fn text(self, name: &str) -> &'a str {
        part(self.change, name)
    }

    /// Parses the part with this name as a text, number or boolean. A missing part is empty, 0 or
    /// false.
    pub(super) fn value<T: FromStr + Default>(self, name: &str) -> T {
        change_part::parse_value(self.text(name))
    }

    /// Splits the value of the part with this name into the items of a list.
    fn list(self, name: &str) -> Vec<String> {
        change_part::split_list(self.text(name)).map(str::to_owned).collect()
    }

    fn encryption_context_pairs(self, name: &str) -> BTreeMap<String, String> {
        let pairs = self
            .change
            .parts
            .iter()
            .filter(|part| part.name == name)
            .filter_map(|part| change_part::parse_context_pair(&part.value));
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
        let tag = |part: &ChangePart| {
            Some(Tag {
                tag_key: change_part::tag_key(&part.name)?.to_owned(),
                tag_value: part.value.clone(),
            })
        };
        self.change.parts.iter().filter_map(tag).collect()
    }

    /// Returns the keys of the present tags that the change removes.
    fn removed_tag_keys(self) -> Vec<String> {
        let kept = self.tags();
        let present = self.present_tags.iter().map(|tag| tag.tag_key.clone());
        present.filter(|key| kept.iter().all(|tag| tag.tag_key != *key)).collect()
    }
}

impl From<PendingChangeParts<'_>> for TagResourceRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        Self { key_id: parts.value("key"), tags: parts.tags() }
    }
}

impl From<PendingChangeParts<'_>> for UntagResourceRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        Self { key_id: parts.value("key"), tag_keys: parts.removed_tag_keys() }
    }
}

impl From<PendingChangeParts<'_>> for CreateGrantRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        let constraints = GrantConstraints {
            encryption_context_equals: parts.encryption_context_pairs("context_equals"),
            encryption_context_subset: parts.encryption_context_pairs("context_subset"),
        };
        Self {
            key_id: parts.value("key"),
            grantee_principal: parts.value("grantee"),
            retiring_principal: parts.value("retiring_principal"),
            operations: parts.list("operations"),
            constraints: Some(constraints),
            name: parts.value("name"),
            dry_run: false,
        }
    }
}

impl From<PendingChangeParts<'_>> for UpdateKmipObjectRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        // A pending `KmipDestroy` has no part `change`, and schedules the deletion too.
        let change = match parts.text("change") {
            "Enable" => KmipChange::Enable,
            "GiveName" => KmipChange::GiveName,
            _ => KmipChange::ScheduleDeletion,
        };
        Self {
            user: parts.value("user"),
            object_id: parts.value("object"),
            name: parts.value("name"),
            change: change.into(),
        }
    }
}

impl From<PendingChangeParts<'_>> for CreateTokenRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        Self {
            principal_name: parts.value("user"),
            role: parts.role(),
            ttl_seconds: parts.value("ttl_seconds"),
            reuse_name: parts.value("reuse_name"),
        }
    }
}

impl From<PendingChangeParts<'_>> for AttachRoleRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        Self { principal: parts.value("user"), role: parts.role() }
    }
}

impl From<PendingChangeParts<'_>> for SetCertificateLoginRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        Self {
            principal: parts.value("user"),
            allowed: true,
            certificate_id: parts.value("certificate_id"),
        }
    }
}

impl From<PendingChangeParts<'_>> for UpdateAccessKeyRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        Self { access_key_id: parts.value("access_key_id"), active: true }
    }
}

impl From<PendingChangeParts<'_>> for CreateUserRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        let (path, principal_name) = split_path_and_name(parts.text("user"));
        Self {
            principal_name,
            path,
            permissions_boundary: parts.value("permissions_boundary"),
            tags: parts.tags(),
        }
    }
}

impl From<PendingChangeParts<'_>> for TagUserRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        Self { principal: parts.value("principal"), tags: parts.tags() }
    }
}

impl From<PendingChangeParts<'_>> for UntagUserRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        Self { principal: parts.value("principal"), tag_keys: parts.removed_tag_keys() }
    }
}

impl From<PendingChangeParts<'_>> for CreateRoleRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        let (path, role_name) = split_path_and_name(parts.text("role"));
        Self {
            role_name,
            path,
            trust_policy: parts.value("trust_policy"),
            max_session_seconds: parts.value("max_session_seconds"),
            description: parts.value("description"),
            permissions_boundary: parts.value("permissions_boundary"),
            tags: parts.tags(),
        }
    }
}

impl From<PendingChangeParts<'_>> for UpdateRoleRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        Self {
            role: parts.value("role"),
            trust_policy: parts.all_values("trust_policy").pop(),
            max_session_seconds: Some(parts.value("max_session_seconds")),
            description: Some(parts.value("description")),
        }
    }
}

impl From<PendingChangeParts<'_>> for CreatePolicyRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        Self {
            policy_name: parts.value("policy"),
            document: parts.value("document"),
            path: parts.value("path"),
            description: parts.value("description"),
            tags: parts.tags(),
        }
    }
}

impl From<PendingChangeParts<'_>> for TagPolicyRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        Self {
            policy_name: parts.value("policy"),
            tags: parts.tags(),
            removed_tag_keys: parts.all_values("removed_tag"),
        }
    }
}

impl From<PendingChangeParts<'_>> for AttachPolicyRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        use attach_policy_request::Holder;
        let holder = match parts.text("principal") {
            "" => Holder::GroupName(parts.value("group")),
            principal => Holder::Principal(principal.to_owned()),
        };
        Self { policy_name: parts.value("policy"), holder: Some(holder) }
    }
}

impl From<PendingChangeParts<'_>> for DetachPolicyRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        use detach_policy_request::Holder;
        let holder = match parts.text("principal") {
            "" => Holder::GroupName(parts.value("group")),
            principal => Holder::Principal(principal.to_owned()),
        };
        Self { policy_name: parts.value("policy"), holder: Some(holder) }
    }
}

impl From<PendingChangeParts<'_>> for SetPermissionsBoundaryRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        let is_given = parts.text("effect") == "given";
        Self {
            principal: parts.value("principal"),
            policy_name: if is_given { parts.value("policy") } else { String::new() },
            replace: !parts.text("replaces").is_empty(),
        }
    }
}

impl From<PendingChangeParts<'_>> for PutIdentityProviderRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        let required_claims = parts.all_values("required_claims").pop();
        let provider = IdentityProvider {
            url: parts.value("url"),
            audiences: parts.list("audiences"),
            keys: parts.value("keys"),
            ca: parts.value("ca"),
            required_claims: required_claims
                .map(|_| RequiredClaims { names: parts.list("required_claims") }),
            ..<_>::default()
        };
        Self { provider: Some(provider) }
    }
}

impl From<PendingChangeParts<'_>> for CreateIdentityProviderRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        let UpdateIdentityProviderRequest { url, audiences, thumbprints, tags, .. } = parts.into();
        Self { url, audiences, thumbprints, tags }
    }
}

impl From<PendingChangeParts<'_>> for UpdateIdentityProviderRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        Self {
            url: parts.value("url"),
            audiences: parts.all_values("audience"),
            removed_audiences: parts.all_values("removed_audience"),
            thumbprints: parts.text("thumbprints").split_whitespace().map(str::to_owned).collect(),
            tags: parts.tags(),
            removed_tag_keys: parts.all_values("removed_tag"),
        }
    }
}

impl From<PendingChangeParts<'_>> for AcceptRiskRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        Self { risk_id: parts.value("risk_id"), reason: parts.value("reason"), withdraw: false }
    }
}

impl From<PendingChangeParts<'_>> for SetAuditRetentionRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        let retention = AuditRetention {
            max_age_seconds: parts.value("max_age_seconds"),
            max_bytes: parts.value("max_bytes"),
            discard_unarchived: parts.value("discard_unarchived"),
        };
        let use_default: bool = parts.value("use_default");
        Self { retention: (!use_default).then_some(retention), use_default }
    }
}

impl From<PendingChangeParts<'_>> for SetBackupScheduleRequest {
    fn from(parts: PendingChangeParts<'_>) -> Self {
        let schedule = BackupSchedule {
            every_hours: parts.value("every_hours"),
            keep: parts.value("keep"),
            destination: parts.value("destination"),
            object_store: None,
            continuous: parts.text("continuous").parse().ok(),
            hold_new_material: parts.text("hold_new_material").parse().ok(),
            keep_log_hours: parts.text("keep_log_hours").parse().ok(),
        };
        let back_up_now: bool = parts.value("back_up_now");
        Self { schedule: (!back_up_now).then_some(schedule), back_up_now, ..<_>::default() }
    }
}

/// Splits an IAM name with a path, such as `team/ann`, into the path `/team/` and the name `ann`.
fn split_path_and_name(text: &str) -> (String, String) {
    let whole = format!("/{}", text.trim_start_matches('/'));
    let (path, name) = whole.rsplit_once('/').unwrap_or_default();
    (format!("{path}/"), name.to_owned())
}
