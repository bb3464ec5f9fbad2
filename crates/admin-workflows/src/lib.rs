//! Tasks of administrators that take several calls, and that the console and the command line do alike (ADR 0061).
//!
//! A task has no rights of its own. It makes ordinary calls through [`Calls`], with the credentials of the person.

pub mod application;
pub mod changes;
pub mod credentials;
pub mod csv;
pub mod denials;
pub mod key_users;
pub mod kmip;
pub mod names;

pub use strongroom_wire::v1;

/// Gives the calls that tasks make to another macro. `node` has those that a front does not pass on.
#[macro_export]
macro_rules! with_calls {
    ($apply:ident) => {
        $apply! {
            cluster {
                add_user_to_group(AddUserToGroupRequest) -> AddUserToGroupResponse;
                attach_policy(AttachPolicyRequest) -> AttachPolicyResponse;
                attach_role(AttachRoleRequest) -> AttachRoleResponse;
                create_access_key(CreateAccessKeyRequest) -> CreateAccessKeyResponse;
                create_alias(CreateAliasRequest) -> CreateAliasResponse;
                create_grant(CreateGrantRequest) -> CreateGrantResponse;
                create_role(CreateRoleRequest) -> CreateRoleResponse;
                create_token(CreateTokenRequest) -> CreateTokenResponse;
                create_user(CreateUserRequest) -> CreateUserResponse;
                delete_alias(DeleteAliasRequest) -> DeleteAliasResponse;
                delete_audit_feed(DeleteAuditFeedRequest) -> DeleteAuditFeedResponse;
                delete_policy(DeletePolicyRequest) -> DeletePolicyResponse;
                delete_role(DeleteRoleRequest) -> DeleteRoleResponse;
                delete_user(DeleteUserRequest) -> DeleteUserResponse;
                describe_key(DescribeKeyRequest) -> DescribeKeyResponse;
                detach_policy(DetachPolicyRequest) -> DetachPolicyResponse;
                disable_key_rotation(DisableKeyRotationRequest) -> DisableKeyRotationResponse;
                enable_key(EnableKeyRequest) -> EnableKeyResponse;
                enable_key_rotation(EnableKeyRotationRequest) -> EnableKeyRotationResponse;
                forget_region(ForgetRegionRequest) -> ForgetRegionResponse;
                get_key_policy(GetKeyPolicyRequest) -> GetKeyPolicyResponse;
                get_policy(GetPolicyRequest) -> GetPolicyResponse;
                get_role(GetRoleRequest) -> GetRoleResponse;
                get_user(GetUserRequest) -> GetUserResponse;
                list_access_keys(ListAccessKeysRequest) -> ListAccessKeysResponse;
                list_aliases(ListAliasesRequest) -> ListAliasesResponse;
                list_events(ListEventsRequest) -> ListEventsResponse;
                list_grants(ListGrantsRequest) -> ListGrantsResponse;
                list_resource_tags(ListResourceTagsRequest) -> ListResourceTagsResponse;
                list_roles(ListRolesRequest) -> ListRolesResponse;
                list_tokens(ListTokensRequest) -> ListTokensResponse;
                list_users(ListUsersRequest) -> ListUsersResponse;
                put_identity_provider(PutIdentityProviderRequest) -> PutIdentityProviderResponse;
                put_key_policy(PutKeyPolicyRequest) -> PutKeyPolicyResponse;
                put_policy(PutPolicyRequest) -> PutPolicyResponse;
                remove_member(RemoveMemberRequest) -> RemoveMemberResponse;
                remove_user_from_group(RemoveUserFromGroupRequest) -> RemoveUserFromGroupResponse;
                revoke_token(RevokeTokenRequest) -> RevokeTokenResponse;
                schedule_key_deletion(ScheduleKeyDeletionRequest) -> ScheduleKeyDeletionResponse;
                set_approval_rule(SetApprovalRuleRequest) -> SetApprovalRuleResponse;
                set_audit_retention(SetAuditRetentionRequest) -> SetAuditRetentionResponse;
                set_certificate_login(SetCertificateLoginRequest) -> SetCertificateLoginResponse;
                set_permissions_boundary(SetPermissionsBoundaryRequest) -> SetPermissionsBoundaryResponse;
                set_strict_permissions(SetStrictPermissionsRequest) -> SetStrictPermissionsResponse;
                simulate_principal_policy(SimulatePrincipalPolicyRequest) -> SimulatePrincipalPolicyResponse;
                tag_resource(TagResourceRequest) -> TagResourceResponse;
                tag_user(TagUserRequest) -> TagUserResponse;
                untag_resource(UntagResourceRequest) -> UntagResourceResponse;
                untag_user(UntagUserRequest) -> UntagUserResponse;
                update_access_key(UpdateAccessKeyRequest) -> UpdateAccessKeyResponse;
                update_alias(UpdateAliasRequest) -> UpdateAliasResponse;
                update_kmip_object(UpdateKmipObjectRequest) -> UpdateKmipObjectResponse;
                update_primary_region(UpdatePrimaryRegionRequest) -> UpdatePrimaryRegionResponse;
                update_role(UpdateRoleRequest) -> UpdateRoleResponse;
            }
            node {
                remove_backup_schedule(RemoveBackupScheduleRequest) -> RemoveBackupScheduleResponse;
                set_backup_schedule(SetBackupScheduleRequest) -> SetBackupScheduleResponse;
            }
        }
    };
}

macro_rules! declare {
    ($($_:ident { $($name:ident($request:ident) -> $response:ident;)* })*) => {$($(
        #[doc = concat!("Sends a `", stringify!($request), "`.")]
        fn $name(&self, request: v1::$request) -> impl Future<Output = Result<v1::$response, Self::Error>> + Send;
    )*)*};
}

/// A cluster, as one person calls it.
pub trait Calls: Sync {
    /// Why a call or a task failed.
    type Error: Send;

    /// The cluster's reason, such as `KEY_NOT_FOUND`; empty if there is none.
    fn reason(error: &Self::Error) -> &str;

    /// A task itself refuses.
    fn refusal(message: String) -> Self::Error;

    with_calls!(declare);
}

/// `None` if the cluster has no such thing.
fn found<C: Calls, T>(result: Result<T, C::Error>) -> Result<Option<T>, C::Error> {
    match result {
        Err(error) if C::reason(&error).ends_with("_NOT_FOUND") => Ok(None),
        result => result.map(Some),
    }
}
