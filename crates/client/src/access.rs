//! Calls that manage access: policies, users, groups, roles, access keys and grants.

use std::sync::LazyLock;

use crate::{
    attempt::stub,
    client::{Client, calls},
    error::Error,
    proto::{
        AccessObjectRequest, AccessObjectResponse, AddUserToGroupRequest, AddUserToGroupResponse,
        ApproveChangeRequest, ApproveChangeResponse, AssumeRoleRequest, AssumeRoleResponse,
        AssumeRoleWithWebIdentityRequest, AttachPolicyRequest, AttachPolicyResponse,
        CreateAccessKeyRequest, CreateAccessKeyResponse, CreateGrantRequest, CreateGrantResponse,
        CreateGroupRequest, CreateGroupResponse, CreateRoleRequest, CreateRoleResponse,
        CreateUserRequest, CreateUserResponse, DeleteAccessKeyRequest, DeleteAccessKeyResponse,
        DeleteGroupRequest, DeleteGroupResponse, DeleteIdentityProviderRequest,
        DeleteIdentityProviderResponse, DeletePolicyRequest, DeletePolicyResponse,
        DeleteRoleRequest, DeleteRoleResponse, DeleteUserRequest, DeleteUserResponse,
        DescribeCustomKeyStoresRequest, DescribeCustomKeyStoresResponse, DetachPolicyRequest,
        DetachPolicyResponse, ForgetRegionRequest, ForgetRegionResponse, GetGroupRequest,
        GetGroupResponse, GetKeyPolicyRequest, GetKeyPolicyResponse, GetPolicyRequest,
        GetPolicyResponse, GetRoleRequest, GetRoleResponse, GetSessionTokenRequest,
        GetStrictPermissionsRequest, GetStrictPermissionsResponse, GetUserRequest, GetUserResponse,
        ListAccessKeysRequest, ListAccessKeysResponse, ListGrantsRequest, ListGrantsResponse,
        ListGroupsRequest, ListGroupsResponse, ListIdentityProvidersRequest,
        ListIdentityProvidersResponse, ListKeyPoliciesRequest, ListKeyPoliciesResponse,
        ListKmipObjectsRequest, ListKmipObjectsResponse, ListPendingChangesRequest,
        ListPendingChangesResponse, ListPoliciesRequest, ListPoliciesResponse,
        ListRetirableGrantsRequest, ListRetirableGrantsResponse, ListRolesRequest,
        ListRolesResponse, ListUsersRequest, ListUsersResponse, PutIdentityProviderRequest,
        PutIdentityProviderResponse, PutKeyPolicyRequest, PutKeyPolicyResponse, PutPolicyRequest,
        PutPolicyResponse, RejectChangeRequest, RejectChangeResponse, RemoveUserFromGroupRequest,
        RemoveUserFromGroupResponse, RenewTokenRequest, RenewTokenResponse, ReplicateKeyRequest,
        ReplicateKeyResponse, RetireGrantRequest, RetireGrantResponse, RevokeGrantRequest,
        RevokeGrantResponse, RevokeSessionsRequest, RevokeSessionsResponse, SetApprovalRuleRequest,
        SetApprovalRuleResponse, SetCertificateLoginRequest, SetCertificateLoginResponse,
        SetPermissionsBoundaryRequest, SetPermissionsBoundaryResponse, SetStrictPermissionsRequest,
        SetStrictPermissionsResponse, SignSshCertificateRequest, SignSshCertificateResponse,
        SignSshMessageRequest, SignSshMessageResponse, SimulatePrincipalPolicyRequest,
        SimulatePrincipalPolicyResponse, TagUserRequest, TagUserResponse, UntagUserRequest,
        UntagUserResponse, UpdateAccessKeyRequest, UpdateAccessKeyResponse,
        UpdateKmipObjectRequest, UpdateKmipObjectResponse, UpdatePrimaryRegionRequest,
        UpdatePrimaryRegionResponse, UpdateRoleRequest, UpdateRoleResponse,
        access_client::AccessClient, keys_client::KeysClient, kmip_client::KmipClient,
        objects_client::ObjectsClient, policies_client::PoliciesClient, ssh_client::SshClient,
    },
    repeats::Call,
};

calls! {
    /// For S3 gateways: decides about a signed request, and gets its data keys.
    ObjectsClient.access_object(AccessObjectRequest) -> AccessObjectResponse;

    /// For SSH agents: signs a login.
    SshClient.sign_ssh_message(SignSshMessageRequest) -> SignSshMessageResponse;
    /// Issues a certificate of SSH.
    SshClient.sign_ssh_certificate(SignSshCertificateRequest) -> SignSshCertificateResponse;
    /// Lists the objects of KMIP clients, a page at a time.
    KmipClient.list_kmip_objects(ListKmipObjectsRequest) -> ListKmipObjectsResponse;
    /// Disables or enables such an object, or schedules or cancels its deletion.
    KmipClient.update_kmip_object(UpdateKmipObjectRequest) -> UpdateKmipObjectResponse;

    /// Returns the policy of a key.
    KeysClient.get_key_policy(GetKeyPolicyRequest) -> GetKeyPolicyResponse;
    /// Lists the names of the policies of a key: there is one.
    KeysClient.list_key_policies(ListKeyPoliciesRequest) -> ListKeyPoliciesResponse;
    /// Lists custom key stores, as AWS KMS does: there are none.
    KeysClient.describe_custom_key_stores(
        DescribeCustomKeyStoresRequest) -> DescribeCustomKeyStoresResponse;
    /// Sets the policy of a key. Not repeated, like all changes that follow: another caller may have
    /// changed the same thing in between.
    KeysClient.put_key_policy(PutKeyPolicyRequest) -> PutKeyPolicyResponse;
    /// Gives another region a replica of a multi-Region key. Can be called again until it succeeds.
    KeysClient.replicate_key(ReplicateKeyRequest) -> ReplicateKeyResponse;
    /// Gives up on another region of a multi-Region key.
    KeysClient.forget_region(ForgetRegionRequest) -> ForgetRegionResponse;
    /// Makes another region the primary one of a multi-Region key.
    KeysClient.update_primary_region(UpdatePrimaryRegionRequest) -> UpdatePrimaryRegionResponse;
    /// Lets a principal use a key for some operations.
    KeysClient.create_grant(CreateGrantRequest) -> CreateGrantResponse;
    /// Lists the grants of a key, a page at a time.
    KeysClient.list_grants(ListGrantsRequest) -> ListGrantsResponse;
    /// Lists the grants that a principal can retire, a page at a time.
    KeysClient.list_retirable_grants(ListRetirableGrantsRequest) -> ListRetirableGrantsResponse;
    /// Ends a grant that is not needed any more.
    KeysClient.retire_grant(RetireGrantRequest) -> RetireGrantResponse;
    /// Ends a grant: once this returns, no use by it succeeds.
    KeysClient.revoke_grant(RevokeGrantRequest) -> RevokeGrantResponse;

    /// Creates a policy, or replaces its document.
    PoliciesClient.put_policy(PutPolicyRequest) -> PutPolicyResponse;
    /// Returns a policy.
    PoliciesClient.get_policy(GetPolicyRequest) -> GetPolicyResponse;
    /// Lists policies, a page at a time.
    PoliciesClient.list_policies(ListPoliciesRequest) -> ListPoliciesResponse;
    /// Deletes a policy that nobody has.
    PoliciesClient.delete_policy(DeletePolicyRequest) -> DeletePolicyResponse;
    /// Gives a policy to a user or group.
    PoliciesClient.attach_policy(AttachPolicyRequest) -> AttachPolicyResponse;
    /// Takes a policy from a user or group.
    PoliciesClient.detach_policy(DetachPolicyRequest) -> DetachPolicyResponse;
    /// Limits what policies can allow a user, or removes that limit.
    PoliciesClient.set_permissions_boundary(
        SetPermissionsBoundaryRequest) -> SetPermissionsBoundaryResponse;
    /// Creates a group.
    PoliciesClient.create_group(CreateGroupRequest) -> CreateGroupResponse;
    /// Returns a group.
    PoliciesClient.get_group(GetGroupRequest) -> GetGroupResponse;
    /// Lists groups, a page at a time.
    PoliciesClient.list_groups(ListGroupsRequest) -> ListGroupsResponse;
    /// Deletes a group without members and policies.
    PoliciesClient.delete_group(DeleteGroupRequest) -> DeleteGroupResponse;
    /// Puts a user into a group.
    PoliciesClient.add_user_to_group(AddUserToGroupRequest) -> AddUserToGroupResponse;
    /// Takes a user out of a group.
    PoliciesClient.remove_user_from_group(
        RemoveUserFromGroupRequest) -> RemoveUserFromGroupResponse;
    /// Returns a user with its roles, policies and groups.
    PoliciesClient.get_user(GetUserRequest) -> GetUserResponse;
    /// Lists users, a page at a time.
    PoliciesClient.list_users(ListUsersRequest) -> ListUsersResponse;
    /// Adds tags to a user.
    PoliciesClient.tag_user(TagUserRequest) -> TagUserResponse;
    /// Removes tags from a user.
    PoliciesClient.untag_user(UntagUserRequest) -> UntagUserResponse;
    /// Says what a user may do, and why.
    PoliciesClient.simulate_principal_policy(
        SimulatePrincipalPolicyRequest) -> SimulatePrincipalPolicyResponse;

    /// Creates an access key for a user. Not repeated: one whose answer was lost stays valid until it is
    /// deleted.
    AccessClient.create_access_key(CreateAccessKeyRequest) -> CreateAccessKeyResponse;
    /// Lists the access keys of a user.
    AccessClient.list_access_keys(ListAccessKeysRequest) -> ListAccessKeysResponse;
    /// Activates or deactivates an access key.
    AccessClient.update_access_key(UpdateAccessKeyRequest) -> UpdateAccessKeyResponse;
    /// Deletes an access key.
    AccessClient.delete_access_key(DeleteAccessKeyRequest) -> DeleteAccessKeyResponse;
    /// Begins a session of a role. A node before version 0.9.0 ignores `policy_arns`, tags and the source identity; its
    /// answer has no `assumed_role_id`.
    AccessClient.assume_role(AssumeRoleRequest) -> AssumeRoleResponse;
    /// Begins a session with the rights of the client's own access key.
    AccessClient.get_session_token(GetSessionTokenRequest) -> AssumeRoleResponse;
    /// Creates a user without any rights.
    PoliciesClient.create_user(CreateUserRequest) -> CreateUserResponse;
    /// Deletes a user.
    PoliciesClient.delete_user(DeleteUserRequest) -> DeleteUserResponse;
    /// Says whether a client certificate is enough for a user's calls.
    PoliciesClient.set_certificate_login(SetCertificateLoginRequest) -> SetCertificateLoginResponse;
    /// Creates a role that callers assume.
    PoliciesClient.create_role(CreateRoleRequest) -> CreateRoleResponse;
    /// Returns a role.
    PoliciesClient.get_role(GetRoleRequest) -> GetRoleResponse;
    /// Lists roles, a page at a time.
    PoliciesClient.list_roles(ListRolesRequest) -> ListRolesResponse;
    /// Changes a role, such as its trust policy.
    PoliciesClient.update_role(UpdateRoleRequest) -> UpdateRoleResponse;
    /// Deletes a role.
    PoliciesClient.delete_role(DeleteRoleRequest) -> DeleteRoleResponse;
    /// Ends all sessions of a role: once this returns, no call with one of them succeeds.
    PoliciesClient.revoke_sessions(RevokeSessionsRequest) -> RevokeSessionsResponse;
    /// Begins a session of a role, with a token of an identity provider.
    AccessClient.assume_role_with_web_identity(
        AssumeRoleWithWebIdentityRequest) -> AssumeRoleResponse;
    /// Creates an identity provider, or replaces its settings.
    PoliciesClient.put_identity_provider(
        PutIdentityProviderRequest) -> PutIdentityProviderResponse;
    /// Lists identity providers, a page at a time.
    PoliciesClient.list_identity_providers(
        ListIdentityProvidersRequest) -> ListIdentityProvidersResponse;
    /// Deletes an identity provider.
    PoliciesClient.delete_identity_provider(
        DeleteIdentityProviderRequest) -> DeleteIdentityProviderResponse;
    /// Says whether a parameter that needs a second action needs an `Allow` of it.
    PoliciesClient.set_strict_permissions(
        SetStrictPermissionsRequest) -> SetStrictPermissionsResponse;
    /// Returns that setting.
    PoliciesClient.get_strict_permissions(
        GetStrictPermissionsRequest) -> GetStrictPermissionsResponse;
    /// Says whether changes need a second person.
    PoliciesClient.set_approval_rule(SetApprovalRuleRequest) -> SetApprovalRuleResponse;
    /// Returns the changes that wait for a second person.
    PoliciesClient.list_pending_changes(
        ListPendingChangesRequest) -> ListPendingChangesResponse;
    /// Approves a change that somebody else asked for.
    PoliciesClient.approve_change(ApproveChangeRequest) -> ApproveChangeResponse;
    /// Removes a change that waits.
    PoliciesClient.reject_change(RejectChangeRequest) -> RejectChangeResponse;
    /// Replaces the token of this client by one that [`Token::generate`](crate::Token::generate) made. Keep that
    /// first: the old token ends.
    AccessClient.renew_token(RenewTokenRequest) -> RenewTokenResponse;
}
