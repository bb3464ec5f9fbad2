//! Client methods for IAM: policy versions, inline policies, access reviews and identity providers.
//! None of the changes is retried if its outcome is unknown.

use std::sync::LazyLock;

use crate::{
    client::{Client, calls},
    error::Error,
    proto::{
        CheckOwnRightsRequest, CheckOwnRightsResponse, CreateIdentityProviderRequest,
        CreateIdentityProviderResponse, CreatePolicyRequest, CreatePolicyResponse,
        CreatePolicyVersionRequest, CreatePolicyVersionResponse, DeleteInlinePolicyRequest,
        DeleteInlinePolicyResponse, DeletePolicyVersionRequest, DeletePolicyVersionResponse,
        GetAccessKeyRequest, GetAccessKeyResponse, GetIdentityProviderRequest,
        GetIdentityProviderResponse, GetInlinePolicyRequest, GetInlinePolicyResponse,
        GetPolicyVersionRequest, GetPolicyVersionResponse, ListAssumableRolesRequest,
        ListAssumableRolesResponse, ListEffectiveAccessRequest, ListEffectiveAccessResponse,
        ListGroupMembersRequest, ListGroupMembersResponse, ListKeyUsersRequest,
        ListKeyUsersResponse, ListPolicyHoldersRequest, ListPolicyHoldersResponse,
        ListPrincipalGrantsRequest, ListPrincipalGrantsResponse, PutInlinePolicyRequest,
        PutInlinePolicyResponse, SetDefaultPolicyVersionRequest, SetDefaultPolicyVersionResponse,
        TagPolicyRequest, TagPolicyResponse, UpdateIdentityProviderRequest,
        UpdateIdentityProviderResponse,
    },
    repeats::CallProperties,
};

calls! {
    /// Creates a policy. The name must not be in use.
    create_policy(CreatePolicyRequest) -> CreatePolicyResponse;
    /// Adds tags to a policy, and removes others.
    tag_policy(TagPolicyRequest) -> TagPolicyResponse;
    /// Adds a version to a policy. A policy can have up to five versions.
    create_policy_version(CreatePolicyVersionRequest) -> CreatePolicyVersionResponse;
    /// Returns a version of a policy.
    get_policy_version(GetPolicyVersionRequest) -> GetPolicyVersionResponse;
    /// Makes a version of a policy the default, which is the version in force.
    set_default_policy_version(
        SetDefaultPolicyVersionRequest) -> SetDefaultPolicyVersionResponse;
    /// Deletes a version of a policy. It must not be the default version.
    delete_policy_version(DeletePolicyVersionRequest) -> DeletePolicyVersionResponse;
    /// Creates or replaces a policy that belongs to one user, role or group.
    put_inline_policy(PutInlinePolicyRequest) -> PutInlinePolicyResponse;
    /// Returns an inline policy.
    get_inline_policy(GetInlinePolicyRequest) -> GetInlinePolicyResponse;
    /// Deletes an inline policy.
    delete_inline_policy(DeleteInlinePolicyRequest) -> DeleteInlinePolicyResponse;
    /// Lists the users, roles and groups to which a policy is attached.
    list_policy_holders(ListPolicyHoldersRequest) -> ListPolicyHoldersResponse;
    /// Lists the users of a group.
    list_group_members(ListGroupMembersRequest) -> ListGroupMembersResponse;
    /// Lists the grants whose grantee is a user or role.
    list_principal_grants(ListPrincipalGrantsRequest) -> ListPrincipalGrantsResponse;
    /// Lists the users and roles that can use a key.
    list_key_users(ListKeyUsersRequest) -> ListKeyUsersResponse;
    /// Lists who can use or change keys, and who can get that access with one call.
    list_effective_access(ListEffectiveAccessRequest) -> ListEffectiveAccessResponse;
    /// Says which of some look-ups would be denied, without leaving a denial in the audit log.
    check_own_rights(CheckOwnRightsRequest) -> CheckOwnRightsResponse;
    /// Returns an access key without its secret.
    get_access_key(GetAccessKeyRequest) -> GetAccessKeyResponse;
    /// Creates an identity provider. Its URL must not be registered yet. Nodes fetch the provider's
    /// keys from that URL.
    create_identity_provider(
        CreateIdentityProviderRequest) -> CreateIdentityProviderResponse;
    /// Returns an identity provider.
    get_identity_provider(GetIdentityProviderRequest) -> GetIdentityProviderResponse;
    /// Changes audiences, thumbprints or tags of an identity provider.
    update_identity_provider(
        UpdateIdentityProviderRequest) -> UpdateIdentityProviderResponse;
    /// Lists the roles that the holder of a provider's token can assume. Needs no other credentials.
    list_assumable_roles(ListAssumableRolesRequest) -> ListAssumableRolesResponse;
}
