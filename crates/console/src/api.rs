//! Calls of the node's services, with the credentials of the person who signed in.

use std::{convert::Infallible, sync::Arc, time::Duration};

use http::Extensions;
use strongroom_secmem::SecretText;
use strongroom_wire::v1::{self, *};
use tonic::{Request, Status, body::Body, metadata::MetadataValue};
use tower::util::BoxCloneSyncService;

use crate::problem::Problem;

/// What answers the calls of a node.
pub(crate) type Services =
    BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Infallible>;

/// A page does not wait longer than this for a call.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Makes calls for one visitor.
#[derive(Clone)]
pub(crate) struct Api {
    services: Services,
    /// Of the visitor's request: they name the connection.
    extensions: Extensions,
    credential: Option<Arc<SecretText>>,
}

/// A message, and the call that takes it.
pub(crate) trait Call: Send + Sized {
    /// Its answer.
    type Answer;

    /// Makes the call.
    fn make(
        services: Services,
        request: Request<Self>,
    ) -> impl Future<Output = Result<Self::Answer, Status>> + Send;
}

impl Api {
    /// Calls without credentials.
    pub(crate) fn new(services: Services, extensions: Extensions) -> Self {
        Self { services, extensions, credential: None }
    }

    /// The same with credentials.
    pub(crate) fn with(self, credential: Arc<SecretText>) -> Self {
        Self { credential: Some(credential), ..self }
    }

    /// Asks who the visitor is, and has the sign-in recorded.
    pub(crate) async fn sign_in(mut self) -> Result<v1::WhoAmIResponse, Status> {
        self.extensions.insert(strongroom_server_common::ConsoleLogin);
        self.ask(v1::WhoAmIRequest {}).await
    }

    /// Those of the operations that the visitor may never do, with this key if one is given. None if the node does not say
    /// so in time.
    pub(crate) async fn denied(
        &self,
        operations: &'static [&'static str],
        key_id: &str,
    ) -> Vec<&'static str> {
        let rights = strongroom_server_common::OwnRights {
            operations,
            key_id: key_id.to_owned(),
            ..<_>::default()
        };
        let mut api = self.clone();
        api.extensions.insert(rights.clone());
        let _ = tokio::time::timeout(Duration::from_secs(1), api.ask(v1::WhoAmIRequest {})).await;
        rights.denied.get().cloned().unwrap_or_default()
    }

    /// Makes a call.
    pub(crate) async fn ask<M: Call>(&self, message: M) -> Result<M::Answer, Status> {
        M::make(self.services.clone(), self.request(message)?).await
    }

    /// The events from a sequence number on, as far as they fit into one part of the stream.
    pub(crate) async fn events_from(
        &self,
        filter: EventFilter,
        from: u64,
    ) -> Result<TailEventsResponse, Status> {
        let message =
            TailEventsRequest { filter: Some(filter), from_sequence: from, from_end: false };
        let request = self.request(message)?;
        let mut client = audit_client::AuditClient::new(self.services.clone());
        let mut parts = client.tail_events(request).await?.into_inner();
        let nothing = TailEventsResponse { next_sequence: from, ..<_>::default() };
        Ok(parts.message().await?.unwrap_or(nothing))
    }

    fn request<M>(&self, message: M) -> Result<Request<M>, Status> {
        let mut request = Request::new(message);
        *request.extensions_mut() = self.extensions.clone();
        request.set_timeout(TIMEOUT);
        if let Some(credential) = &self.credential {
            let value = MetadataValue::try_from(format!("Bearer {}", credential.expose()));
            let mut value =
                value.map_err(|_| Status::unauthenticated("these are no credentials"))?;
            value.set_sensitive(true);
            request.metadata_mut().insert("authorization", value);
        }
        Ok(request)
    }
}

macro_rules! for_tasks {
    ($($_:ident { $($name:ident($request:ident) -> $response:ident;)* })*) => {$($(
        async fn $name(&self, request: v1::$request) -> Result<v1::$response, Problem> {
            Ok(self.ask(request).await?)
        }
    )*)*};
}

impl strongroom_admin_workflows::Calls for Api {
    type Error = Problem;

    fn reason(problem: &Problem) -> &str {
        problem.reason()
    }

    fn refusal(message: String) -> Problem {
        Problem::refused(&message)
    }

    strongroom_admin_workflows::with_calls!(for_tasks);
}

macro_rules! calls {
    ($($service:ident { $($method:ident($message:ident) -> $answer:ident;)* })*) => {$($(
        impl Call for v1::$message {
            type Answer = v1::$answer;

            async fn make(services: Services, request: Request<Self>) -> Result<v1::$answer, Status> {
                // Keys with long descriptions and policies make large answers.
                let mut client = $service::new(services).max_decoding_message_size(ANSWER_BYTES_MAX);
                client.$method(request).await.map(tonic::Response::into_inner)
            }
        }
    )*)*};
}

/// Largest answer to a call.
const ANSWER_BYTES_MAX: usize = 8 * 1024 * 1024;

use access_client::AccessClient;
use audit_client::AuditClient;
use backup_client::BackupClient;
use certificates_client::CertificatesClient;
use cluster_client::ClusterClient;
use crypto_client::CryptoClient;
use keys_client::KeysClient;
use kmip_client::KmipClient;
use policies_client::PoliciesClient;
use seal_client::SealClient;

calls! {
    KmipClient {
        list_kmip_objects(ListKmipObjectsRequest) -> ListKmipObjectsResponse;
        update_kmip_object(UpdateKmipObjectRequest) -> UpdateKmipObjectResponse;
    }
    SealClient {
        init(InitRequest) -> InitResponse;
        submit_share(SubmitShareRequest) -> SubmitShareResponse;
        reset_unseal(ResetUnsealRequest) -> ResetUnsealResponse;
        seal_node(SealNodeRequest) -> SealNodeResponse;
        begin_emergency_access(BeginEmergencyAccessRequest) -> BeginEmergencyAccessResponse;
        submit_emergency_share(SubmitEmergencyShareRequest) -> SubmitEmergencyShareResponse;
        begin_rekey(BeginRekeyRequest) -> BeginRekeyResponse;
        submit_rekey_share(SubmitRekeyShareRequest) -> SubmitRekeyShareResponse;
        get_terms(GetTermsRequest) -> GetTermsResponse;
    }
    ClusterClient {
        node_status(NodeStatusRequest) -> NodeStatusResponse;
        list_members(ListMembersRequest) -> ListMembersResponse;
        get_overview(GetOverviewRequest) -> GetOverviewResponse;
        remove_member(RemoveMemberRequest) -> RemoveMemberResponse;
        rotate_barrier(RotateBarrierRequest) -> RotateBarrierResponse;
        transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse;
        list_epochs(ListEpochsRequest) -> ListEpochsResponse;
    }
    BackupClient {
        get_backup_schedule(GetBackupScheduleRequest) -> GetBackupScheduleResponse;
        set_backup_schedule(SetBackupScheduleRequest) -> SetBackupScheduleResponse;
        remove_backup_schedule(RemoveBackupScheduleRequest) -> RemoveBackupScheduleResponse;
    }
    CertificatesClient {
        get_certificate_authority(GetCertificateAuthorityRequest)
            -> GetCertificateAuthorityResponse;
    }
    AuditClient {
        get_audit_settings(GetAuditSettingsRequest) -> GetAuditSettingsResponse;
        set_audit_retention(SetAuditRetentionRequest) -> SetAuditRetentionResponse;
        list_audit_feeds(ListAuditFeedsRequest) -> ListAuditFeedsResponse;
        delete_audit_feed(DeleteAuditFeedRequest) -> DeleteAuditFeedResponse;
        list_events(ListEventsRequest) -> ListEventsResponse;
        get_event_proof(GetEventProofRequest) -> GetEventProofResponse;
    }
    AccessClient {
        who_am_i(WhoAmIRequest) -> WhoAmIResponse;
        assume_role_with_web_identity(AssumeRoleWithWebIdentityRequest) -> AssumeRoleResponse;
        list_access_keys(ListAccessKeysRequest) -> ListAccessKeysResponse;
        create_access_key(CreateAccessKeyRequest) -> CreateAccessKeyResponse;
        update_access_key(UpdateAccessKeyRequest) -> UpdateAccessKeyResponse;
        delete_access_key(DeleteAccessKeyRequest) -> DeleteAccessKeyResponse;
        create_token(CreateTokenRequest) -> CreateTokenResponse;
        list_tokens(ListTokensRequest) -> ListTokensResponse;
        revoke_token(RevokeTokenRequest) -> RevokeTokenResponse;
        attach_role(AttachRoleRequest) -> AttachRoleResponse;
        detach_role(DetachRoleRequest) -> DetachRoleResponse;
    }
    CryptoClient {
        generate_data_key_without_plaintext(GenerateDataKeyWithoutPlaintextRequest)
            -> GenerateDataKeyWithoutPlaintextResponse;
    }
    KeysClient {
        update_primary_region(UpdatePrimaryRegionRequest) -> UpdatePrimaryRegionResponse;
        forget_region(ForgetRegionRequest) -> ForgetRegionResponse;
        create_key(CreateKeyRequest) -> CreateKeyResponse;
        describe_key(DescribeKeyRequest) -> DescribeKeyResponse;
        get_public_key(GetPublicKeyRequest) -> GetPublicKeyResponse;
        list_keys(ListKeysRequest) -> ListKeysResponse;
        enable_key(EnableKeyRequest) -> EnableKeyResponse;
        disable_key(DisableKeyRequest) -> DisableKeyResponse;
        update_key_description(UpdateKeyDescriptionRequest) -> UpdateKeyDescriptionResponse;
        get_service_key(GetServiceKeyRequest) -> GetServiceKeyResponse;
        create_alias(CreateAliasRequest) -> CreateAliasResponse;
        update_alias(UpdateAliasRequest) -> UpdateAliasResponse;
        delete_alias(DeleteAliasRequest) -> DeleteAliasResponse;
        list_aliases(ListAliasesRequest) -> ListAliasesResponse;
        tag_resource(TagResourceRequest) -> TagResourceResponse;
        untag_resource(UntagResourceRequest) -> UntagResourceResponse;
        list_resource_tags(ListResourceTagsRequest) -> ListResourceTagsResponse;
        schedule_key_deletion(ScheduleKeyDeletionRequest) -> ScheduleKeyDeletionResponse;
        cancel_key_deletion(CancelKeyDeletionRequest) -> CancelKeyDeletionResponse;
        get_key_last_usage(GetKeyLastUsageRequest) -> GetKeyLastUsageResponse;
        enable_key_rotation(EnableKeyRotationRequest) -> EnableKeyRotationResponse;
        disable_key_rotation(DisableKeyRotationRequest) -> DisableKeyRotationResponse;
        get_key_rotation_status(GetKeyRotationStatusRequest) -> GetKeyRotationStatusResponse;
        rotate_key_on_demand(RotateKeyOnDemandRequest) -> RotateKeyOnDemandResponse;
        list_key_rotations(ListKeyRotationsRequest) -> ListKeyRotationsResponse;
        get_parameters_for_import(GetParametersForImportRequest) -> GetParametersForImportResponse;
        import_key_material(ImportKeyMaterialRequest) -> ImportKeyMaterialResponse;
        delete_imported_key_material(DeleteImportedKeyMaterialRequest)
            -> DeleteImportedKeyMaterialResponse;
        get_key_policy(GetKeyPolicyRequest) -> GetKeyPolicyResponse;
        put_key_policy(PutKeyPolicyRequest) -> PutKeyPolicyResponse;
        create_grant(CreateGrantRequest) -> CreateGrantResponse;
        list_grants(ListGrantsRequest) -> ListGrantsResponse;
        revoke_grant(RevokeGrantRequest) -> RevokeGrantResponse;
    }
    PoliciesClient {
        set_permissions_boundary(SetPermissionsBoundaryRequest) -> SetPermissionsBoundaryResponse;
        tag_user(TagUserRequest) -> TagUserResponse;
        untag_user(UntagUserRequest) -> UntagUserResponse;
        set_certificate_login(SetCertificateLoginRequest) -> SetCertificateLoginResponse;
        put_identity_provider(PutIdentityProviderRequest) -> PutIdentityProviderResponse;
        set_strict_permissions(SetStrictPermissionsRequest) -> SetStrictPermissionsResponse;
        put_policy(PutPolicyRequest) -> PutPolicyResponse;
        get_policy(GetPolicyRequest) -> GetPolicyResponse;
        list_policies(ListPoliciesRequest) -> ListPoliciesResponse;
        delete_policy(DeletePolicyRequest) -> DeletePolicyResponse;
        attach_policy(AttachPolicyRequest) -> AttachPolicyResponse;
        detach_policy(DetachPolicyRequest) -> DetachPolicyResponse;
        list_groups(ListGroupsRequest) -> ListGroupsResponse;
        get_group(GetGroupRequest) -> GetGroupResponse;
        create_group(CreateGroupRequest) -> CreateGroupResponse;
        delete_group(DeleteGroupRequest) -> DeleteGroupResponse;
        add_user_to_group(AddUserToGroupRequest) -> AddUserToGroupResponse;
        remove_user_from_group(RemoveUserFromGroupRequest) -> RemoveUserFromGroupResponse;
        get_user(GetUserRequest) -> GetUserResponse;
        list_users(ListUsersRequest) -> ListUsersResponse;
        create_user(CreateUserRequest) -> CreateUserResponse;
        delete_user(DeleteUserRequest) -> DeleteUserResponse;
        list_roles(ListRolesRequest) -> ListRolesResponse;
        get_role(GetRoleRequest) -> GetRoleResponse;
        create_role(CreateRoleRequest) -> CreateRoleResponse;
        update_role(UpdateRoleRequest) -> UpdateRoleResponse;
        delete_role(DeleteRoleRequest) -> DeleteRoleResponse;
        revoke_sessions(RevokeSessionsRequest) -> RevokeSessionsResponse;
        set_approval_rule(SetApprovalRuleRequest) -> SetApprovalRuleResponse;
        list_pending_changes(ListPendingChangesRequest) -> ListPendingChangesResponse;
        approve_change(ApproveChangeRequest) -> ApproveChangeResponse;
        reject_change(RejectChangeRequest) -> RejectChangeResponse;
        simulate_principal_policy(SimulatePrincipalPolicyRequest)
            -> SimulatePrincipalPolicyResponse;
    }
}
