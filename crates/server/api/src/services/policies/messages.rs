//! Converts users, roles, groups, policies and identity providers to API messages.

use std::collections::BTreeMap;

use strongroom_model::{
    self as model, ClusterInfo, EntityView, GroupView, IdentityProvider, PolicyView, PrincipalView,
    RoleView,
};
use strongroom_wire::v1;

use crate::services::convert::enum_to_wire;

/// Converts the tags of a user, group, policy or identity provider to gRPC messages.
fn tag_messages(tags: BTreeMap<String, String>) -> Vec<v1::Tag> {
    tags.into_iter().map(|(tag_key, tag_value)| v1::Tag { tag_key, tag_value }).collect()
}

/// Converts the ARN, id and creation time of a user, role, group or policy to the gRPC message.
pub(crate) fn entity_message(view: EntityView) -> v1::Entity {
    v1::Entity { arn: view.arn, id: view.id.to_string(), created_ms: view.created.0 }
}

/// Converts a managed IAM policy, with its versions and tags, to the gRPC message.
pub(crate) fn policy_message(view: PolicyView) -> v1::Policy {
    let versions = view.versions.into_iter().map(|(version, created)| v1::PolicyVersion {
        version,
        created_ms: created.0,
        is_default: version == view.default_version,
    });
    v1::Policy {
        policy_name: view.name,
        document: view.document,
        description: view.description,
        created_ms: view.entity.created.0,
        updated_ms: view.updated.0,
        attachments: view.users,
        arn: view.entity.arn,
        policy_id: view.entity.id.to_string(),
        tags: tag_messages(view.tags),
        versions: versions.collect(),
    }
}

/// Converts an IAM group, with its policies and tags, to the gRPC message.
pub(super) fn group_message(view: GroupView) -> v1::Group {
    v1::Group {
        group_name: view.group.name,
        policy_names: view.group.policies.into_iter().collect(),
        members: view.members,
        created_ms: view.entity.created.0,
        arn: view.entity.arn,
        group_id: view.entity.id.to_string(),
        tags: tag_messages(view.group.tags),
        inline_policy_names: view.group.inline.into_iter().collect(),
        policy_arns: view.policy_arns,
    }
}

/// Converts a principal, with its fixed roles, policies, groups and tags, to the gRPC message
/// `User`.
pub(super) fn user_message(view: PrincipalView) -> v1::User {
    v1::User {
        principal_id: view.id.to_string(),
        principal_name: view.name,
        arn: view.arn,
        created_ms: view.created.0,
        roles: view.roles.iter().map(|role| enum_to_wire(role.number())).collect(),
        policy_names: view.rules.policies.into_iter().collect(),
        group_names: view.rules.groups.into_iter().collect(),
        permissions_boundary: view.rules.boundary.unwrap_or_default(),
        tags: tag_messages(view.tags),
        certificate_login: view.certificate_login,
        limits_certificates: view.limits_certificates,
        inline_policy_names: view.rules.inline.into_iter().collect(),
        policy_arns: view.arns.policies,
        permissions_boundary_arn: view.arns.boundary.unwrap_or_default(),
        groups: view.arns.groups.into_iter().map(entity_message).collect(),
        has_reused_name: view.has_reused_name,
        locked: view.locked,
    }
}

/// Converts an IAM role, with its trust policy, to the gRPC message.
pub(super) fn iam_role_message(view: RoleView) -> v1::IamRole {
    v1::IamRole {
        principal: Some(user_message(view.principal)),
        trust_policy: view.trust_policy,
        max_session_seconds: view.session_seconds_max,
        description: view.description,
    }
}

/// Converts an OIDC identity provider's settings to the gRPC message.
pub(crate) fn identity_provider_message(
    cluster: &ClusterInfo,
    provider: IdentityProvider,
) -> v1::IdentityProvider {
    let name = model::provider_name("url", &provider.issuer).unwrap_or_default();
    v1::IdentityProvider {
        arn: cluster.provider_arn(&name),
        url: provider.issuer,
        audiences: provider.audiences.into_iter().collect(),
        keys: provider.keys,
        ca: provider.ca,
        created_ms: provider.created.0,
        tags: tag_messages(provider.tags),
        thumbprints: provider.thumbprints,
        required_claims: Some(v1::RequiredClaims {
            names: provider.required_claims.into_iter().collect(),
        }),
    }
}
