//! The client's calls for access management: policies, users, groups, roles, access keys and
//! grants. Some calls for gateways, multi-Region keys and approvals are here too.

use std::sync::LazyLock;

use crate::{
    client::{Client, calls},
    error::Error,
    proto::{
        AcceptMigrationRequest, AcceptMigrationResponse, AcceptRiskRequest, AcceptRiskResponse,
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
        GetPolicyResponse, GetRoleRequest, GetRoleResponse, GetSessionTokenRequest, GetUserRequest,
        GetUserResponse, ListAccessKeysRequest, ListAccessKeysResponse, ListGrantsRequest,
        ListGrantsResponse, ListGroupsRequest, ListGroupsResponse, ListHeldChangesRequest,
        ListHeldChangesResponse, ListIdentityProvidersRequest, ListIdentityProvidersResponse,
        ListKeyPoliciesRequest, ListKeyPoliciesResponse, ListKmipObjectsRequest,
        ListKmipObjectsResponse, ListLockOutsRequest, ListLockOutsResponse,
        ListPendingChangesRequest, ListPendingChangesResponse, ListPoliciesRequest,
        ListPoliciesResponse, ListRetirableGrantsRequest, ListRetirableGrantsResponse,
        ListRisksRequest, ListRisksResponse, ListRolesRequest, ListRolesResponse, ListUsersRequest,
        ListUsersResponse, LockOutRequest, LockOutResponse, PutIdentityProviderRequest,
        PutIdentityProviderResponse, PutKeyPolicyRequest, PutKeyPolicyResponse, PutPolicyRequest,
        PutPolicyResponse, ReissueNodeCertificatesRequest, ReissueNodeCertificatesResponse,
        RejectChangeRequest, RejectChangeResponse, RemoveUserFromGroupRequest,
        RemoveUserFromGroupResponse, RenewTokenRequest, RenewTokenResponse, ReplicateKeyRequest,
        ReplicateKeyResponse, RetireGrantRequest, RetireGrantResponse, RevokeGrantRequest,
        RevokeGrantResponse, RevokeSessionsRequest, RevokeSessionsResponse, SetApprovalRuleRequest,
        SetApprovalRuleResponse, SetCertificateLoginRequest, SetCertificateLoginResponse,
        SetPermissionsBoundaryRequest, SetPermissionsBoundaryResponse, SignSshCertificateRequest,
        SignSshCertificateResponse, SignSshMessageRequest, SignSshMessageResponse,
        SimulatePrincipalPolicyRequest, SimulatePrincipalPolicyResponse, TagUserRequest,
        TagUserResponse, UnlockRequest, UnlockResponse, UntagUserRequest, UntagUserResponse,
        UpdateAccessKeyRequest, UpdateAccessKeyResponse, UpdateKmipObjectRequest,
        UpdateKmipObjectResponse, UpdatePrimaryRegionRequest, UpdatePrimaryRegionResponse,
        UpdateRoleRequest, UpdateRoleResponse,
    },
    repeats::CallProperties,
};

calls! {
    /// Authorises a signed S3 request, and returns its data keys. Used by S3 gateways.
    access_object(AccessObjectRequest) -> AccessObjectResponse;

    /// Signs an SSH login. Used by SSH agents.
    sign_ssh_message(SignSshMessageRequest) -> SignSshMessageResponse;
    /// Issues an SSH certificate.
    sign_ssh_certificate(SignSshCertificateRequest) -> SignSshCertificateResponse;
    /// Lists the objects of KMIP clients, a page at a time.
    list_kmip_objects(ListKmipObjectsRequest) -> ListKmipObjectsResponse;
    /// Disables or enables a KMIP client's object, or schedules or cancels its deletion.
    update_kmip_object(UpdateKmipObjectRequest) -> UpdateKmipObjectResponse;

    /// Returns the policy of a key.
    get_key_policy(GetKeyPolicyRequest) -> GetKeyPolicyResponse;
    /// Lists the names of a key's policies. There is always exactly one.
    list_key_policies(ListKeyPoliciesRequest) -> ListKeyPoliciesResponse;
    /// Lists custom key stores, for compatibility with AWS KMS. There are never any.
    describe_custom_key_stores(
        DescribeCustomKeyStoresRequest) -> DescribeCustomKeyStoresResponse;
    /// Sets the policy of a key. Like other changes of access, this is not retried if its outcome
    /// is unknown, because another caller may have changed the same thing in between.
    put_key_policy(PutKeyPolicyRequest) -> PutKeyPolicyResponse;
    /// Creates a replica of a multi-Region key in another region. It can be called again until it
    /// succeeds.
    replicate_key(ReplicateKeyRequest) -> ReplicateKeyResponse;
    /// Makes a multi-Region key stop waiting for a region that is permanently gone. If that was the
    /// primary region, this one takes over.
    forget_region(ForgetRegionRequest) -> ForgetRegionResponse;
    /// Makes another region the primary region of a multi-Region key.
    update_primary_region(UpdatePrimaryRegionRequest) -> UpdatePrimaryRegionResponse;
    /// Creates a grant, which lets a principal use a key for some operations.
    create_grant(CreateGrantRequest) -> CreateGrantResponse;
    /// Lists the grants of a key, a page at a time.
    list_grants(ListGrantsRequest) -> ListGrantsResponse;
    /// Lists the grants that a principal can retire, a page at a time.
    list_retirable_grants(ListRetirableGrantsRequest) -> ListRetirableGrantsResponse;
    /// Retires a grant that is no longer needed.
    retire_grant(RetireGrantRequest) -> RetireGrantResponse;
    /// Revokes a grant. Once this returns, no key operation succeeds through it.
    revoke_grant(RevokeGrantRequest) -> RevokeGrantResponse;

    /// Creates a policy, or replaces its document.
    put_policy(PutPolicyRequest) -> PutPolicyResponse;
    /// Returns a policy.
    get_policy(GetPolicyRequest) -> GetPolicyResponse;
    /// Lists policies, a page at a time.
    list_policies(ListPoliciesRequest) -> ListPoliciesResponse;
    /// Deletes a policy that is not attached to anyone.
    delete_policy(DeletePolicyRequest) -> DeletePolicyResponse;
    /// Attaches a policy to a user or group.
    attach_policy(AttachPolicyRequest) -> AttachPolicyResponse;
    /// Detaches a policy from a user or group.
    detach_policy(DetachPolicyRequest) -> DetachPolicyResponse;
    /// Sets or removes a user's permissions boundary, which limits what policies can allow.
    set_permissions_boundary(
        SetPermissionsBoundaryRequest) -> SetPermissionsBoundaryResponse;
    /// Creates a group.
    create_group(CreateGroupRequest) -> CreateGroupResponse;
    /// Returns a group.
    get_group(GetGroupRequest) -> GetGroupResponse;
    /// Lists groups, a page at a time.
    list_groups(ListGroupsRequest) -> ListGroupsResponse;
    /// Deletes a group that has no members and no policies.
    delete_group(DeleteGroupRequest) -> DeleteGroupResponse;
    /// Adds a user to a group.
    add_user_to_group(AddUserToGroupRequest) -> AddUserToGroupResponse;
    /// Removes a user from a group.
    remove_user_from_group(
        RemoveUserFromGroupRequest) -> RemoveUserFromGroupResponse;
    /// Returns a user with its roles, policies and groups.
    get_user(GetUserRequest) -> GetUserResponse;
    /// Lists users, a page at a time.
    list_users(ListUsersRequest) -> ListUsersResponse;
    /// Adds tags to a user.
    tag_user(TagUserRequest) -> TagUserResponse;
    /// Removes tags from a user.
    untag_user(UntagUserRequest) -> UntagUserResponse;
    /// Reports what a user may do, and why.
    simulate_principal_policy(
        SimulatePrincipalPolicyRequest) -> SimulatePrincipalPolicyResponse;

    /// Creates an access key for a user. This is not retried if its outcome is unknown, because a
    /// key whose response was lost stays valid until it is deleted.
    create_access_key(CreateAccessKeyRequest) -> CreateAccessKeyResponse;
    /// Lists the access keys of a user.
    list_access_keys(ListAccessKeysRequest) -> ListAccessKeysResponse;
    /// Activates or deactivates an access key.
    update_access_key(UpdateAccessKeyRequest) -> UpdateAccessKeyResponse;
    /// Locks people out: revokes all their credentials and sessions, and refuses them new ones.
    lock_out(LockOutRequest) -> LockOutResponse;
    /// Lifts a lock-out, so that the person can get credentials again.
    unlock(UnlockRequest) -> UnlockResponse;
    /// Lists who is locked out, a page at a time.
    list_lock_outs(ListLockOutsRequest) -> ListLockOutsResponse;
    /// Deletes an access key.
    delete_access_key(DeleteAccessKeyRequest) -> DeleteAccessKeyResponse;
    /// Starts a session of a role.
    assume_role(AssumeRoleRequest) -> AssumeRoleResponse;
    /// Starts a session with the rights of the client's own access key.
    get_session_token(GetSessionTokenRequest) -> AssumeRoleResponse;
    /// Creates a user without any rights.
    create_user(CreateUserRequest) -> CreateUserResponse;
    /// Deletes a user.
    delete_user(DeleteUserRequest) -> DeleteUserResponse;
    /// Sets whether a client certificate alone authenticates a user's calls.
    set_certificate_login(SetCertificateLoginRequest) -> SetCertificateLoginResponse;
    /// Creates a role that callers can assume.
    create_role(CreateRoleRequest) -> CreateRoleResponse;
    /// Returns a role.
    get_role(GetRoleRequest) -> GetRoleResponse;
    /// Lists roles, a page at a time.
    list_roles(ListRolesRequest) -> ListRolesResponse;
    /// Changes a role, such as its trust policy.
    update_role(UpdateRoleRequest) -> UpdateRoleResponse;
    /// Deletes a role.
    delete_role(DeleteRoleRequest) -> DeleteRoleResponse;
    /// Revokes all sessions of a role. Once this returns, no call with one of them succeeds.
    revoke_sessions(RevokeSessionsRequest) -> RevokeSessionsResponse;
    /// Starts a session of a role with a token from an identity provider.
    assume_role_with_web_identity(
        AssumeRoleWithWebIdentityRequest) -> AssumeRoleResponse;
    /// Creates an identity provider, or replaces its settings.
    put_identity_provider(
        PutIdentityProviderRequest) -> PutIdentityProviderResponse;
    /// Lists identity providers, a page at a time.
    list_identity_providers(
        ListIdentityProvidersRequest) -> ListIdentityProvidersResponse;
    /// Deletes an identity provider.
    delete_identity_provider(
        DeleteIdentityProviderRequest) -> DeleteIdentityProviderResponse;
    /// Runs the production checklist.
    list_risks(ListRisksRequest) -> ListRisksResponse;
    /// Accepts a risk of the production checklist, or withdraws the acceptance.
    accept_risk(AcceptRiskRequest) -> AcceptRiskResponse;
    /// Lists what the migration of an upgraded cluster holds back.
    list_held_changes(ListHeldChangesRequest) -> ListHeldChangesResponse;
    /// Accepts that list, so that nothing is held back any more.
    accept_migration(AcceptMigrationRequest) -> AcceptMigrationResponse;
    /// Issues a new certificate from the cluster's CA to every member.
    reissue_node_certificates(
        ReissueNodeCertificatesRequest) -> ReissueNodeCertificatesResponse;
    /// Sets whether changes need a second person's approval.
    set_approval_rule(SetApprovalRuleRequest) -> SetApprovalRuleResponse;
    /// Lists the pending changes that wait for approval.
    list_pending_changes(
        ListPendingChangesRequest) -> ListPendingChangesResponse;
    /// Approves a pending change that someone else requested.
    approve_change(ApproveChangeRequest) -> ApproveChangeResponse;
    /// Rejects a pending change.
    reject_change(RejectChangeRequest) -> RejectChangeResponse;
    /// Replaces this client's token with one from [`Token::generate`](crate::Token::generate).
    /// Store the new token first, because the old one is revoked.
    renew_token(RenewTokenRequest) -> RenewTokenResponse;
}
