//! The client, with the operations that any node of the cluster can serve.

use std::{
    fmt,
    future::Future,
    sync::{Arc, LazyLock},
    time::Duration,
};

use strongroom_wire::{AnyCall, downcast};
use tonic::{Code, Request, Response, Status};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use crate::{
    address::Address,
    attempt::BearerCredentials,
    balance::{Attempt, Connection, Plan, Pool},
    config::{Config, ConfigError},
    error::{Error, ErrorOrigin},
    node::Node,
    proto::{
        AddMemberRequest, AddMemberResponse, AttachRoleRequest, AttachRoleResponse,
        CancelKeyDeletionRequest, CancelKeyDeletionResponse, CreateAliasRequest,
        CreateAliasResponse, CreateKeyRequest, CreateKeyResponse, CreateTokenRequest,
        CreateTokenResponse, DecapsulateRequest, DecapsulateResponse, DecryptBatchRequest,
        DecryptBatchResponse, DecryptRequest, DecryptResponse, DeleteAliasRequest,
        DeleteAliasResponse, DeleteAuditFeedRequest, DeleteAuditFeedResponse,
        DeleteImportedKeyMaterialRequest, DeleteImportedKeyMaterialResponse,
        DeriveSharedSecretRequest, DeriveSharedSecretResponse, DescribeKeyRequest,
        DescribeKeyResponse, DetachRoleRequest, DetachRoleResponse, DisableKeyRequest,
        DisableKeyResponse, DisableKeyRotationRequest, DisableKeyRotationResponse,
        DropEpochRequest, DropEpochResponse, EnableKeyRequest, EnableKeyResponse,
        EnableKeyRotationRequest, EnableKeyRotationResponse, EncapsulateRequest,
        EncapsulateResponse, EncryptBatchRequest, EncryptBatchResponse, EncryptRequest,
        EncryptResponse, EventFilter, GenerateDataKeyPairRequest, GenerateDataKeyPairResponse,
        GenerateDataKeyPairWithoutPlaintextRequest, GenerateDataKeyPairWithoutPlaintextResponse,
        GenerateDataKeyRequest, GenerateDataKeyResponse, GenerateDataKeyWithoutPlaintextRequest,
        GenerateDataKeyWithoutPlaintextResponse, GenerateDataKeysRequest, GenerateDataKeysResponse,
        GenerateMacBatchRequest, GenerateMacBatchResponse, GenerateMacRequest, GenerateMacResponse,
        GenerateRandomRequest, GenerateRandomResponse, GetAuditSettingsRequest,
        GetAuditSettingsResponse, GetCheckpointRequest, GetCheckpointResponse,
        GetEventProofRequest, GetEventProofResponse, GetKeyLastUsageRequest,
        GetKeyLastUsageResponse, GetKeyRotationStatusRequest, GetKeyRotationStatusResponse,
        GetOverviewRequest, GetOverviewResponse, GetParametersForImportRequest,
        GetParametersForImportResponse, GetPublicKeyRequest, GetPublicKeyResponse,
        GetServiceKeyRequest, GetServiceKeyResponse, ImportKeyMaterialRequest,
        ImportKeyMaterialResponse, ListAliasesRequest, ListAliasesResponse, ListAuditFeedsRequest,
        ListAuditFeedsResponse, ListCertificatesRequest, ListCertificatesResponse,
        ListChangesRequest, ListChangesResponse, ListEpochsRequest, ListEpochsResponse,
        ListEventsRequest, ListEventsResponse, ListKeyRotationsRequest, ListKeyRotationsResponse,
        ListKeysRequest, ListKeysResponse, ListMembersRequest, ListMembersResponse,
        ListResourceTagsRequest, ListResourceTagsResponse, ListTokensRequest, ListTokensResponse,
        ReEncryptRequest, ReEncryptResponse, ReinstateCertificateRequest,
        ReinstateCertificateResponse, RemoveMemberRequest, RemoveMemberResponse,
        RetireKeyVersionsRequest, RetireKeyVersionsResponse, RevokeCertificateRequest,
        RevokeCertificateResponse, RevokeTokenRequest, RevokeTokenResponse, RotateBarrierRequest,
        RotateBarrierResponse, RotateKeyOnDemandRequest, RotateKeyOnDemandResponse,
        ScheduleKeyDeletionRequest, ScheduleKeyDeletionResponse, SetAuditRetentionRequest,
        SetAuditRetentionResponse, SetDigestRecordingRequest, SetDigestRecordingResponse,
        SignBatchRequest, SignBatchResponse, SignRequest, SignResponse, TagResourceRequest,
        TagResourceResponse, UntagResourceRequest, UntagResourceResponse, UpdateAliasRequest,
        UpdateAliasResponse, UpdateKeyDescriptionRequest, UpdateKeyDescriptionResponse,
        VerifyBatchRequest, VerifyBatchResponse, VerifyMacRequest, VerifyMacResponse,
        VerifyRequest, VerifyResponse, WhoAmIRequest, WhoAmIResponse,
    },
    repeats::CallProperties,
    tail::{EventTail, TailStart},
};

/// A client of one cluster, which balances calls over its nodes and retries them when that is safe.
/// Clones are cheap, and share the connections and what is known about the nodes.
///
/// Connections are opened on first use, and reopened when they break.
#[derive(Clone)]
pub struct Client {
    /// The cluster's nodes with their health and load, over which calls are balanced.
    pool: Pool,
    /// The `authorization` header that is sent with each call, if the client has a token.
    credentials: BearerCredentials,
    /// A handle for each configured address, for calls that must go to one particular node.
    nodes: Arc<[Node]>,
    /// The time limit of a call, including all its attempts.
    timeout: Duration,
    /// How long a `Decrypt` may be without a response before a second attempt goes to another node.
    /// `None` turns hedging off.
    hedge_decrypt_after: Option<Duration>,
    /// Whether a call gives up after the first round in which no node can be reached or none is
    /// unsealed.
    fail_fast: bool,
    /// Longer timeouts for slow nodes, which only the command line sets.
    pub(crate) slow_node_timeouts: Option<crate::patience::SlowNodeTimeouts>,
    /// The request id that the caller chose for all calls. If `None`, each call gets a random one.
    request_id: Option<crate::RequestId>,
}

impl Client {
    /// Validates the configuration and creates a client, without dialling anything.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if the configuration is invalid.
    pub fn new(config: &Config) -> Result<Self, ConfigError> {
        let pool = Pool::new(config)?;
        let credentials = BearerCredentials::new(config.token.as_ref());
        let node = |address: &Address| {
            let connection =
                Connection::new(address.clone(), pool.connector().clone().nodes_only());
            Node::new(connection, credentials.clone(), config.timeout)
        };
        let nodes = config.addresses.iter().map(node).collect();
        Ok(Self {
            nodes,
            pool,
            credentials,
            timeout: config.timeout,
            hedge_decrypt_after: config.hedge_decrypt_after,
            request_id: None,
            fail_fast: config.fail_fast,
            slow_node_timeouts: None,
        })
    }

    /// Creates a client like [`Client::new`], and waits until a node responds, whether it is sealed
    /// or not.
    ///
    /// # Errors
    ///
    /// [`Error`] if the configuration is invalid or no node responds.
    pub async fn connect(config: &Config) -> Result<Self, Error> {
        let client = Self::new(config)?;
        // Nodes and fronts both serve the health service. Any status that they report counts as a
        // response.
        let request = HealthCheckRequest { service: String::new() };
        let check = client.call_any_node(
            client.plan(CallProperties::CHANGES_NOTHING),
            request,
            |connection, request| async move { HealthClient::new(connection).check(request).await },
        );
        match check.await {
            Err(error)
                if error.origin() != ErrorOrigin::Service
                    && error.code() != Code::Unimplemented =>
            {
                Err(error)
            }
            Ok(_) | Err(_) => Ok(client),
        }
    }

    /// Returns a handle for each configured address, in order, for calls to that particular node.
    /// These use their own connections.
    #[must_use]
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Returns the pool of nodes over which calls are balanced.
    #[must_use]
    pub fn pool(&self) -> &Pool {
        &self.pool
    }

    /// Returns a clone of this client with another timeout for calls.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// Returns a clone of this client whose calls all have this request id, which their audit
    /// events show.
    #[must_use]
    pub fn with_request_id(&self, request_id: crate::RequestId) -> Self {
        Self { request_id: Some(request_id), ..self.clone() }
    }

    /// Follows the audit log, starting at the event with sequence number `from_sequence`.
    #[must_use]
    pub fn tail_events(&self, filter: EventFilter, from_sequence: u64) -> EventTail {
        EventTail::new(self.clone(), filter, TailStart::Sequence(from_sequence))
    }

    /// Follows the audit log, starting with the next new event.
    #[must_use]
    pub fn tail_new_events(&self, filter: EventFilter) -> EventTail {
        EventTail::new(self.clone(), filter, TailStart::End)
    }

    /// Returns the time limit of a call, including all its attempts.
    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Returns the bearer token header with which this client authenticates its calls.
    pub(crate) fn credentials(&self) -> &BearerCredentials {
        &self.credentials
    }

    /// Builds the timeout and retry settings of one call, from the client's configuration and the
    /// call's properties.
    pub(crate) fn plan(&self, call: CallProperties) -> Plan {
        let mut plan = Plan::new(call.repeat, self.timeout).with_changes(call.changes);
        plan.connect_failover_after =
            self.slow_node_timeouts.map(|timeouts| timeouts.try_next_after);
        self.request_id.into_iter().fold(plan, Plan::with_request_id).with_fail_fast(self.fail_fast)
    }

    /// Makes a call at any node that responds, with retries as `plan` allows.
    pub(crate) async fn call_any_node<M, A, F>(
        &self,
        plan: Plan,
        message: M,
        rpc: impl Fn(Connection, Request<M>) -> F,
    ) -> Result<A, Error>
    where
        M: Clone,
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let send = |attempt: Attempt| {
            let mut request = self.credentials.request(message.clone(), attempt.request_id);
            request.set_timeout(attempt.time);
            let response = rpc(attempt.connection, request);
            async { response.await.map(Response::into_inner) }
        };
        self.pool.call(&plan, send).await
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Client").field(&self.nodes).finish()
    }
}

macro_rules! calls {
    ($($(#[$doc:meta])* $name:ident($request:ident) -> $answer:ident;)+) => {
        impl Client {
            $(
                $(#[$doc])*
                ///
                /// # Errors
                ///
                /// [`Error`]: refused, unreachable, or outcome unknown.
                pub async fn $name(&self, request: $request) -> Result<$answer, Error> {
                    static CALL: LazyLock<CallProperties> = LazyLock::new(CallProperties::for_request::<$request>);
                    self.send(self.plan(*CALL), strongroom_wire::AnyCall::new(request))
                        .await
                        .map(strongroom_wire::downcast)
                }
            )+
        }
    };
}

pub(crate) use calls;

calls! {
    /// Describes a key.
    describe_key(DescribeKeyRequest) -> DescribeKeyResponse;
    /// Returns the public key of a key pair.
    get_public_key(GetPublicKeyRequest) -> GetPublicKeyResponse;
    /// Lists keys, a page at a time.
    list_keys(ListKeysRequest) -> ListKeysResponse;
    /// Enables a key. This is not retried if its outcome is unknown, because another caller may
    /// have disabled the key in between.
    enable_key(EnableKeyRequest) -> EnableKeyResponse;
    /// Disables a key. Once this returns, no key operation that starts later succeeds. This is not
    /// retried if its outcome is unknown, because another caller may have enabled the key in
    /// between.
    disable_key(DisableKeyRequest) -> DisableKeyResponse;
    /// Changes the description of a key. This is not retried if its outcome is unknown, because
    /// another caller may have changed it in between.
    update_key_description(
        UpdateKeyDescriptionRequest) -> UpdateKeyDescriptionResponse;
    /// Returns a service-managed key, and creates it on the first request.
    get_service_key(GetServiceKeyRequest) -> GetServiceKeyResponse;
    /// Creates an alias for a key. Like other changes of aliases and tags, this is not retried if
    /// its outcome is unknown.
    create_alias(CreateAliasRequest) -> CreateAliasResponse;
    /// Points an alias at another key. Once this returns, no key operation that starts later
    /// reaches the old key through the alias.
    update_alias(UpdateAliasRequest) -> UpdateAliasResponse;
    /// Deletes an alias.
    delete_alias(DeleteAliasRequest) -> DeleteAliasResponse;
    /// Adds tags to a key.
    tag_resource(TagResourceRequest) -> TagResourceResponse;
    /// Removes tags from a key.
    untag_resource(UntagResourceRequest) -> UntagResourceResponse;
    /// Lists aliases, a page at a time.
    list_aliases(ListAliasesRequest) -> ListAliasesResponse;
    /// Lists the tags of a key, a page at a time.
    list_resource_tags(ListResourceTagsRequest) -> ListResourceTagsResponse;
    /// Schedules a key's deletion after a waiting period. This is not retried if its outcome is
    /// unknown, because another caller may have cancelled the deletion in between.
    schedule_key_deletion(
        ScheduleKeyDeletionRequest) -> ScheduleKeyDeletionResponse;
    /// Cancels a key's scheduled deletion. This is not retried if its outcome is unknown, because
    /// another caller may have scheduled it again.
    cancel_key_deletion(CancelKeyDeletionRequest) -> CancelKeyDeletionResponse;
    /// Returns when a key was last used.
    get_key_last_usage(GetKeyLastUsageRequest) -> GetKeyLastUsageResponse;
    /// Turns on automatic rotation of a key. This is not retried if its outcome is unknown, because
    /// another caller may have turned it off in between.
    enable_key_rotation(EnableKeyRotationRequest) -> EnableKeyRotationResponse;
    /// Turns off automatic rotation of a key. This is not retried if its outcome is unknown.
    disable_key_rotation(
        DisableKeyRotationRequest) -> DisableKeyRotationResponse;
    /// Returns a key's rotation settings and status.
    get_key_rotation_status(
        GetKeyRotationStatusRequest) -> GetKeyRotationStatusResponse;
    /// Rotates a key immediately. This is not retried if its outcome is unknown, because each call
    /// creates a key version.
    rotate_key_on_demand(RotateKeyOnDemandRequest) -> RotateKeyOnDemandResponse;
    /// Retires the versions of a key below a number, so that they no longer decrypt. A lower number
    /// undoes it.
    retire_key_versions(RetireKeyVersionsRequest) -> RetireKeyVersionsResponse;
    /// Lists the versions of a key, a page at a time.
    list_key_rotations(ListKeyRotationsRequest) -> ListKeyRotationsResponse;
    /// Creates a wrapping key for importing key material. This is not retried if its outcome is
    /// unknown, because each new wrapping key may invalidate an older one.
    get_parameters_for_import(
        GetParametersForImportRequest) -> GetParametersForImportResponse;
    /// Imports key material. This is not retried if its outcome is unknown, because the import
    /// token is valid only once.
    import_key_material(ImportKeyMaterialRequest) -> ImportKeyMaterialResponse;
    /// Deletes imported key material. This is not retried if its outcome is unknown, because
    /// another caller may have imported it again in between.
    delete_imported_key_material(
        DeleteImportedKeyMaterialRequest) -> DeleteImportedKeyMaterialResponse;

    /// Generates a data key, and returns it both in plaintext and wrapped.
    generate_data_key(GenerateDataKeyRequest) -> GenerateDataKeyResponse;
    /// Generates a data key, and returns it only wrapped.
    generate_data_key_without_plaintext(
        GenerateDataKeyWithoutPlaintextRequest) -> GenerateDataKeyWithoutPlaintextResponse;
    /// Generates several data keys with one audit record.
    generate_data_keys(GenerateDataKeysRequest) -> GenerateDataKeysResponse;
    /// Encrypts up to 4,096 bytes.
    encrypt(EncryptRequest) -> EncryptResponse;
    /// Decrypts several blobs with one audit record.
    decrypt_batch(DecryptBatchRequest) -> DecryptBatchResponse;
    /// Decrypts a ciphertext and encrypts it again, without the plaintext leaving the cluster.
    re_encrypt(ReEncryptRequest) -> ReEncryptResponse;
    /// Generates a data key pair, and returns its private key both in plaintext and wrapped.
    generate_data_key_pair(
        GenerateDataKeyPairRequest) -> GenerateDataKeyPairResponse;
    /// Generates a data key pair, and returns its private key only wrapped.
    generate_data_key_pair_without_plaintext(
        GenerateDataKeyPairWithoutPlaintextRequest) -> GenerateDataKeyPairWithoutPlaintextResponse;
    /// Encrypts several plaintexts with one audit record.
    encrypt_batch(EncryptBatchRequest) -> EncryptBatchResponse;
    /// Signs a message or its digest.
    sign(SignRequest) -> SignResponse;
    /// Signs several messages with one audit record.
    sign_batch(SignBatchRequest) -> SignBatchResponse;
    /// Verifies a signature. An invalid signature is an error with the reason `INVALID_SIGNATURE`.
    verify(VerifyRequest) -> VerifyResponse;
    /// Verifies several signatures with one audit record.
    verify_batch(VerifyBatchRequest) -> VerifyBatchResponse;
    /// Generates the MAC of a message.
    generate_mac(GenerateMacRequest) -> GenerateMacResponse;
    /// Generates several MACs with one audit record.
    generate_mac_batch(GenerateMacBatchRequest) -> GenerateMacBatchResponse;
    /// Verifies a MAC. An invalid MAC is an error with the reason `INVALID_MAC`.
    verify_mac(VerifyMacRequest) -> VerifyMacResponse;
    /// Derives a shared secret from a key and another party's public key.
    derive_shared_secret(
        DeriveSharedSecretRequest) -> DeriveSharedSecretResponse;
    /// Generates a shared secret, and encapsulates it for a key.
    encapsulate(EncapsulateRequest) -> EncapsulateResponse;
    /// Recovers an encapsulated shared secret.
    decapsulate(DecapsulateRequest) -> DecapsulateResponse;
    /// Generates random bytes.
    generate_random(GenerateRandomRequest) -> GenerateRandomResponse;

    /// Lists audit events, a page at a time.
    list_events(ListEventsRequest) -> ListEventsResponse;
    /// Lists the journal of changes, with the earlier values, a page at a time.
    list_changes(ListChangesRequest) -> ListChangesResponse;
    /// Sets whether audit events record the digests of the messages that a key signs.
    set_digest_recording(SetDigestRecordingRequest) -> SetDigestRecordingResponse;
    /// Returns a proof that an event is in the audit log.
    get_event_proof(GetEventProofRequest) -> GetEventProofResponse;
    /// Returns a signed checkpoint of the audit log's size and root, with a proof that it continues
    /// an earlier one.
    get_checkpoint(GetCheckpointRequest) -> GetCheckpointResponse;
    /// Returns the settings that determine what happens to old audit events.
    get_audit_settings(GetAuditSettingsRequest) -> GetAuditSettingsResponse;
    /// Sets how much of the audit log the nodes keep.
    set_audit_retention(SetAuditRetentionRequest) -> SetAuditRetentionResponse;
    /// Lists the feeds of audit events.
    list_audit_feeds(ListAuditFeedsRequest) -> ListAuditFeedsResponse;
    /// Deletes a feed of audit events.
    delete_audit_feed(DeleteAuditFeedRequest) -> DeleteAuditFeedResponse;
    /// Lists the callers' certificates that were used or revoked.
    list_certificates(ListCertificatesRequest) -> ListCertificatesResponse;
    /// Revokes all the certificates that have a given public key.
    revoke_certificate(RevokeCertificateRequest) -> RevokeCertificateResponse;
    /// Undoes the revocation of a certificate.
    reinstate_certificate(ReinstateCertificateRequest)
        -> ReinstateCertificateResponse;

    /// Creates a token. This is not retried if its outcome is unknown, because a token whose
    /// response was lost stays valid until it is revoked.
    create_token(CreateTokenRequest) -> CreateTokenResponse;
    /// Lists tokens, a page at a time.
    list_tokens(ListTokensRequest) -> ListTokensResponse;
    /// Gives a principal a fixed role. This is not retried if its outcome is unknown, because
    /// another caller may have removed the role in between.
    attach_role(AttachRoleRequest) -> AttachRoleResponse;
    /// Removes a fixed role from a principal. This is not retried if its outcome is unknown,
    /// because another caller may have attached the role again.
    detach_role(DetachRoleRequest) -> DetachRoleResponse;
    /// Returns the identity that the cluster sees for this caller.
    who_am_i(WhoAmIRequest) -> WhoAmIResponse;

    /// Lists the members of the cluster.
    list_members(ListMembersRequest) -> ListMembersResponse;
    /// Lets a node join the cluster, or replace another member.
    add_member(AddMemberRequest) -> AddMemberResponse;
    /// Removes a member.
    remove_member(RemoveMemberRequest) -> RemoveMemberResponse;
    /// Creates a new barrier and audit epoch. This is not retried if its outcome is unknown,
    /// because each call creates one.
    rotate_barrier(RotateBarrierRequest) -> RotateBarrierResponse;
    /// Drops an epoch under which nothing is encrypted any more.
    drop_epoch(DropEpochRequest) -> DropEpochResponse;
    /// Lists the epochs, with the number of rows or audit bodies that are encrypted under each.
    list_epochs(ListEpochsRequest) -> ListEpochsResponse;
    /// Returns an overview of the cluster's contents and recent activity.
    get_overview(GetOverviewRequest) -> GetOverviewResponse;
}

impl Client {
    /// Creates a key. After an unknown outcome this is retried only if the request has a
    /// `client_token`, which makes a retry return the first call's key.
    ///
    /// # Errors
    ///
    /// [`Error`] if the call is refused, no node is reachable, or the outcome is unknown.
    pub async fn create_key(&self, request: CreateKeyRequest) -> Result<CreateKeyResponse, Error> {
        self.rpc(request).await
    }

    /// Revokes one token, or all the tokens of a role. After an unknown outcome this is retried
    /// only if it names one token, because the role may have gained other tokens in between.
    ///
    /// # Errors
    ///
    /// [`Error`] if the call is refused, no node is reachable, or the outcome is unknown.
    pub async fn revoke_token(
        &self,
        request: RevokeTokenRequest,
    ) -> Result<RevokeTokenResponse, Error> {
        self.rpc(request).await
    }

    /// Decrypts a ciphertext blob, with a hedged second attempt if the configuration asks for one.
    ///
    /// # Errors
    ///
    /// [`Error`] if the call is refused, no node is reachable, or the outcome is unknown.
    pub async fn decrypt(&self, request: DecryptRequest) -> Result<DecryptResponse, Error> {
        let plan = self.plan(CallProperties::CHANGES_NOTHING).with_hedge(self.hedge_decrypt_after);
        self.send(plan, AnyCall::new(request)).await.map(downcast)
    }
}
