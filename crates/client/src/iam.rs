//! Versions of policies, inline policies, and reviews of access. No change is repeated.

use std::sync::LazyLock;

use crate::{
    attempt::stub,
    client::{Client, calls},
    error::Error,
    proto::{
        CreateIdentityProviderRequest, CreateIdentityProviderResponse, CreatePolicyRequest,
        CreatePolicyResponse, CreatePolicyVersionRequest, CreatePolicyVersionResponse,
        DeleteInlinePolicyRequest, DeleteInlinePolicyResponse, DeletePolicyVersionRequest,
        DeletePolicyVersionResponse, GetAccessKeyRequest, GetAccessKeyResponse,
        GetIdentityProviderRequest, GetIdentityProviderResponse, GetInlinePolicyRequest,
        GetInlinePolicyResponse, GetPolicyVersionRequest, GetPolicyVersionResponse,
        ListAssumableRolesRequest, ListAssumableRolesResponse, ListGroupMembersRequest,
        ListGroupMembersResponse, ListKeyUsersRequest, ListKeyUsersResponse,
        ListPolicyHoldersRequest, ListPolicyHoldersResponse, ListPrincipalGrantsRequest,
        ListPrincipalGrantsResponse, PutInlinePolicyRequest, PutInlinePolicyResponse,
        SetDefaultPolicyVersionRequest, SetDefaultPolicyVersionResponse, SetIamPermissionsRequest,
        SetIamPermissionsResponse, TagPolicyRequest, TagPolicyResponse,
        UpdateIdentityProviderRequest, UpdateIdentityProviderResponse, iam_client::IamClient,
    },
    repeats::Call,
};

calls! {
    /// Says whether policies decide about single users, roles, groups and policies.
    IamClient.set_iam_permissions(SetIamPermissionsRequest) -> SetIamPermissionsResponse;
    /// Creates a policy whose name is free.
    IamClient.create_policy(CreatePolicyRequest) -> CreatePolicyResponse;
    /// Adds tags to a policy, and removes others.
    IamClient.tag_policy(TagPolicyRequest) -> TagPolicyResponse;
    /// Gives a policy another version. It can have five.
    IamClient.create_policy_version(CreatePolicyVersionRequest) -> CreatePolicyVersionResponse;
    /// Returns a version of a policy.
    IamClient.get_policy_version(GetPolicyVersionRequest) -> GetPolicyVersionResponse;
    /// Puts a version of a policy in force.
    IamClient.set_default_policy_version(
        SetDefaultPolicyVersionRequest) -> SetDefaultPolicyVersionResponse;
    /// Deletes a version that is not in force.
    IamClient.delete_policy_version(DeletePolicyVersionRequest) -> DeletePolicyVersionResponse;
    /// Creates or replaces a policy that belongs to one user, role or group.
    IamClient.put_inline_policy(PutInlinePolicyRequest) -> PutInlinePolicyResponse;
    /// Returns an inline policy.
    IamClient.get_inline_policy(GetInlinePolicyRequest) -> GetInlinePolicyResponse;
    /// Deletes an inline policy.
    IamClient.delete_inline_policy(DeleteInlinePolicyRequest) -> DeleteInlinePolicyResponse;
    /// Lists the users, roles and groups that have a policy.
    IamClient.list_policy_holders(ListPolicyHoldersRequest) -> ListPolicyHoldersResponse;
    /// Lists the users of a group.
    IamClient.list_group_members(ListGroupMembersRequest) -> ListGroupMembersResponse;
    /// Lists the grants whose grantee is a user or role.
    IamClient.list_principal_grants(ListPrincipalGrantsRequest) -> ListPrincipalGrantsResponse;
    /// Lists the users and roles that can use a key. Needs IAM permissions.
    IamClient.list_key_users(ListKeyUsersRequest) -> ListKeyUsersResponse;
    /// Returns an access key without its secret.
    IamClient.get_access_key(GetAccessKeyRequest) -> GetAccessKeyResponse;
    /// Creates an identity provider whose URL is free. Nodes get its keys from there.
    IamClient.create_identity_provider(
        CreateIdentityProviderRequest) -> CreateIdentityProviderResponse;
    /// Returns an identity provider.
    IamClient.get_identity_provider(GetIdentityProviderRequest) -> GetIdentityProviderResponse;
    /// Changes audiences, thumbprints or tags of an identity provider.
    IamClient.update_identity_provider(
        UpdateIdentityProviderRequest) -> UpdateIdentityProviderResponse;
    /// Lists the roles that the holder of a provider's token can assume. Needs no other credentials.
    IamClient.list_assumable_roles(ListAssumableRolesRequest) -> ListAssumableRolesResponse;
}
