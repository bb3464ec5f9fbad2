//! The gRPC service `strongroom.v1.Access`: fixed roles, tokens, access keys and sessions.

mod locks;
mod web_identity;

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_base::{TokenId, limits};
use strongroom_model::{
    self as model, AccessKeyView, AssumeRole, CreateToken, GetSessionToken, NewSession, Refusal,
    RevokeToken, RowTable, SessionLabels, SessionName, TokenView,
};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit, read},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
    seal::emergency,
};
use strongroom_oidc::ProviderKeyCache;
use strongroom_wire::v1;
use tonic::{Extensions, Status};

use super::{
    convert::{enum_from_wire, parse_page_limit, parse_tags},
    handler::HandlerError,
    policies::parse_principal,
    scan::{ScopedListRequest, TablePageScan},
};

/// Implements the gRPC service `strongroom.v1.Access`, which manages fixed roles and credentials.
#[derive(Clone)]
pub(crate) struct AccessService {
    core: Arc<NodeCore>,
    /// Cached signing keys of identity providers.
    provider_keys: Arc<ProviderKeyCache>,
}

impl AccessService {
    #[must_use]
    pub(crate) fn new(core: Arc<NodeCore>) -> Self {
        Self { core, provider_keys: Arc::default() }
    }
}

/// Converts a login token's stored details, without its secret, to the gRPC message.
fn token_metadata_message(core: &NodeCore, view: &TokenView) -> v1::TokenMetadata {
    v1::TokenMetadata {
        token_id: view.id.to_string(),
        principal_id: view.principal.to_string(),
        principal_name: view.principal_name.clone(),
        role: fixed_role_to_wire(view.role),
        created_ms: view.created.0,
        expires_ms: view.expires.map_or(0, |expires| core.cluster.time.shown_expiry(expires).0),
        valid: view.valid,
    }
}

/// Converts an access key's id, state and times, without its secret, to the gRPC message.
pub(super) fn access_key_metadata(view: AccessKeyView) -> v1::AccessKeyMetadata {
    v1::AccessKeyMetadata {
        access_key_id: view.id.to_string(),
        active: view.active,
        created_ms: view.created.0,
        last_used_ms: view.last_used.map_or(0, |used| used.0),
    }
}

/// Converts a fixed role, such as administrator or auditor, to its protobuf enum value.
fn fixed_role_to_wire(role: model::Role) -> i32 {
    i32::try_from(role.number()).unwrap_or_default()
}

/// Validates the `session_name` field of a request to assume a role.
fn parse_session_name(text: &str) -> Result<SessionName, Refusal> {
    SessionName::new("session_name", text)
}

/// Adds session policies and labels to an `AssumeRole` request.
fn with_session_limits(
    assume_role: AssumeRole,
    policy_arns: Vec<String>,
    labels: SessionLabels,
) -> Result<AssumeRole, Refusal> {
    Ok(assume_role.with_session_policies(policy_arns)?.with_labels(labels))
}

/// Converts a new session, including its secret credentials, to the response for its caller.
fn session_response(core: &NodeCore, session: NewSession) -> v1::AssumeRoleResponse {
    let record = session.key.session.as_deref().unwrap_or_default();
    v1::AssumeRoleResponse {
        token: session.key.expose_text().expose().to_owned(),
        access_key_id: session.key.id.to_string(),
        secret_access_key: session.key.secret.expose().to_owned(),
        session_token: data_encoding::BASE64URL_NOPAD.encode(record),
        expires_ms: core.cluster.time.shown_expiry(session.expires).0,
        arn: session.arn,
        assumed_role_id: session.user_id.unwrap_or_default(),
        source_identity: session.source_identity.unwrap_or_default(),
        ..Default::default()
    }
}

fn parse_token_id(field: &'static str, text: &str) -> Result<TokenId, Status> {
    text.parse().map_err(|_| errors::invalid_argument(field, "must be the UUID of a token"))
}

serve!(AccessService: access_server::Access);

impl AccessService {
    /// Handles `CreateToken`: creates a login token with a fixed role, and also its user if the
    /// name is new.
    async fn create_token(
        &self,
        caller: UnverifiedCaller,
        request: v1::CreateTokenRequest,
    ) -> Result<v1::CreateTokenResponse, HandlerError> {
        let validated = CreateToken::new(
            &request.principal_name,
            enum_from_wire(request.role),
            request.ttl_seconds,
        )?
        .reusing_name(request.reuse_name);
        let created = commit(&self.core, &caller, RequestEffect::Create, |ctx, by, entropy| {
            model::create_token(ctx, by, &validated, entropy)
        })
        .await?;
        Ok(v1::CreateTokenResponse {
            token: created.token.expose_text().expose().to_owned(),
            metadata: Some(token_metadata_message(&self.core, &created.view)),
            principal_created: created.is_of_new_user,
        })
    }

    /// Handles `ListTokens`: returns a page of the login tokens' metadata, without their secrets.
    async fn list_tokens(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListTokensRequest,
    ) -> Result<v1::ListTokensResponse, HandlerError> {
        let limit =
            parse_page_limit(request.limit, limits::KEYS_PAGE_DEFAULT, limits::TOKENS_PAGE_MAX)?;
        let list = ScopedListRequest {
            operation: Operation::ListTokens,
            path_prefix: "",
            filter: &(),
            marker: &request.marker,
        };
        let (tokens, next_marker) = list
            .read(&self.core, &caller, |ctx, scope, after| {
                TablePageScan { table: RowTable::TokenIds, after, limit }.run(&self.core, |row| {
                    let Ok(id) = TokenId::from_slice(row.as_bytes()) else { return Ok(None) };
                    Ok(model::view_token(ctx, scope, id)?
                        .map(|view| token_metadata_message(&self.core, &view)))
                })
            })
            .await?;
        Ok(v1::ListTokensResponse { tokens, next_marker })
    }

    /// Handles `RenewToken`: replaces the caller's token with one that the caller has generated,
    /// with the same rights and expiry.
    async fn renew_token(
        &self,
        caller: UnverifiedCaller,
        request: v1::RenewTokenRequest,
    ) -> Result<v1::RenewTokenResponse, HandlerError> {
        let new = emergency::parse_new_token(request.new_token)?;
        let view = commit(&self.core, &caller, RequestEffect::Change, |ctx, by, entropy| {
            model::renew_token(ctx, by, &new, entropy)
        })
        .await?;
        Ok(v1::RenewTokenResponse { metadata: Some(token_metadata_message(&self.core, &view)) })
    }

    /// Handles `RevokeToken`: revokes one login token, or those of a fixed role.
    async fn revoke_token(
        &self,
        caller: UnverifiedCaller,
        request: v1::RevokeTokenRequest,
    ) -> Result<v1::RevokeTokenResponse, HandlerError> {
        use v1::revoke_token_request::Target;
        let validated = match request.target {
            Some(Target::TokenId(id)) => RevokeToken::One(parse_token_id("token_id", &id)?),
            Some(Target::Role(role)) => {
                RevokeToken::Role(model::parse_fixed_role(enum_from_wire(role))?)
            }
            None => return Err(errors::invalid_argument("target", "is required").into()),
        };
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::revoke_token(ctx, by, validated)
        })
        .await?;
        Ok(v1::RevokeTokenResponse {})
    }

    /// Handles `AttachRole`: gives a principal a fixed role, such as administrator or auditor.
    async fn attach_role(
        &self,
        caller: UnverifiedCaller,
        request: v1::AttachRoleRequest,
    ) -> Result<v1::AttachRoleResponse, HandlerError> {
        let principal = parse_principal(&request.principal)?;
        let role = model::parse_fixed_role(enum_from_wire(request.role))?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::attach_role(ctx, by, &principal, role)
        })
        .await?;
        Ok(v1::AttachRoleResponse { unchanged: caller.changed_nothing() })
    }

    /// Handles `DetachRole`: takes a fixed role from a principal, so that its tokens for that role
    /// stop working.
    async fn detach_role(
        &self,
        caller: UnverifiedCaller,
        request: v1::DetachRoleRequest,
    ) -> Result<v1::DetachRoleResponse, HandlerError> {
        let principal = parse_principal(&request.principal)?;
        let role = model::parse_fixed_role(enum_from_wire(request.role))?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::detach_role(ctx, by, &principal, role)
        })
        .await?;
        Ok(v1::DetachRoleResponse { unchanged: caller.changed_nothing() })
    }

    /// Handles `WhoAmI`: returns the caller's identity and credentials. Also audits a login to the
    /// web console.
    async fn who_am_i(
        &self,
        (caller, extensions): (UnverifiedCaller, Extensions),
        _: v1::WhoAmIRequest,
    ) -> Result<v1::WhoAmIResponse, HandlerError> {
        let is_login = extensions.get::<strongroom_server_common::ConsoleLogin>().is_some();
        if is_login {
            commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
                Ok(model::record_console_login(ctx, by))
            })
            .await?;
        }
        let rights = extensions.get::<strongroom_server_common::DeniedOperationsQuery>();
        let key = super::convert::parse_optional_key("key_id", rights.map_or("", |it| &it.key_id))?;
        let response = read(&self.core, &caller, Operation::WhoAmI, None, |ctx, by| {
            if let Some(rights) = rights {
                let never =
                    model::always_denied_operations(ctx, by, rights.operations, key.as_ref())?;
                rights.denied.get_or_init(|| never);
                if let Some(key) = &key {
                    let refusals = model::inapplicable_operations(ctx, rights.operations, key)?;
                    let refusals = refusals.into_iter();
                    let messages =
                        refusals.map(|(operation, refusal)| (operation, refusal.to_string()));
                    rights.inapplicable.get_or_init(|| messages.collect());
                }
            }
            Ok(Ok(v1::WhoAmIResponse {
                region: self.core.config.cluster.region.clone(),
                emulator: self.core.config.is_emulated,
                team: model::team_of_caller(ctx, by)?.unwrap_or_default(),
                principal_id: by.principal_id().to_string(),
                principal_name: by.principal.name.clone(),
                role: fixed_role_to_wire(by.role),
                token_id: by.token().map_or(String::new(), |(_, id)| id.to_string()),
                expires_ms: by
                    .expires
                    .map_or(0, |expires| self.core.cluster.time.shown_expiry(expires).0),
                arn: by.arn(ctx.cluster),
                session_name: by.session().map_or(String::new(), |session| session.name.clone()),
                access_key_id: by.access_key().map_or(String::new(), |id| id.to_string()),
            }))
        })
        .await?;
        Ok(response)
    }

    /// Handles `CreateAccessKey`: creates an AWS-style access key id and secret for a user.
    async fn create_access_key(
        &self,
        caller: UnverifiedCaller,
        request: v1::CreateAccessKeyRequest,
    ) -> Result<v1::CreateAccessKeyResponse, HandlerError> {
        let user = parse_principal(&request.principal)?;
        let (key, created) =
            commit(&self.core, &caller, RequestEffect::Create, |ctx, by, entropy| {
                let decided = match &*self.core.config.fixed_keys.access_key.lock() {
                    Some(fixed) => {
                        let key = strongroom_crypto::AccessKey {
                            id: fixed.id,
                            secret: fixed.secret.duplicate(),
                            session: None,
                        };
                        model::add_access_key(ctx, by, &user, key)?
                    }
                    None => model::create_access_key(ctx, by, &user, entropy)?,
                };
                Ok(decided.map(|key| (key, ctx.clocks.present)))
            })
            .await?;
        Ok(v1::CreateAccessKeyResponse {
            created_ms: created.0,
            access_key_id: key.id.to_string(),
            secret_access_key: key.secret.expose().to_owned(),
            token: key.expose_text().expose().to_owned(),
        })
    }

    async fn list_access_keys(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListAccessKeysRequest,
    ) -> Result<v1::ListAccessKeysResponse, HandlerError> {
        let user = parse_principal(&request.principal)?;
        let keys = read(&self.core, &caller, Operation::ListAccessKeys, None, |ctx, by| {
            model::list_access_keys(ctx, by, &user)
        })
        .await?;
        let access_keys = keys.into_iter().map(access_key_metadata).collect();
        Ok(v1::ListAccessKeysResponse { access_keys })
    }

    /// Handles `UpdateAccessKey`: activates or deactivates a user's access key.
    async fn update_access_key(
        &self,
        caller: UnverifiedCaller,
        request: v1::UpdateAccessKeyRequest,
    ) -> Result<v1::UpdateAccessKeyResponse, HandlerError> {
        let v1::UpdateAccessKeyRequest { access_key_id, active } = request;
        let id = model::parse_access_key_id("access_key_id", &access_key_id)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::set_access_key_active(ctx, by, id, active)
        })
        .await?;
        Ok(v1::UpdateAccessKeyResponse { unchanged: caller.changed_nothing() })
    }

    async fn delete_access_key(
        &self,
        caller: UnverifiedCaller,
        request: v1::DeleteAccessKeyRequest,
    ) -> Result<v1::DeleteAccessKeyResponse, HandlerError> {
        let id = model::parse_access_key_id("access_key_id", &request.access_key_id)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::delete_access_key(ctx, by, id)
        })
        .await?;
        Ok(v1::DeleteAccessKeyResponse {})
    }

    /// Handles `AssumeRole`: returns temporary credentials for an IAM role whose trust policy
    /// admits the caller, as AWS STS does.
    async fn assume_role(
        &self,
        caller: UnverifiedCaller,
        request: v1::AssumeRoleRequest,
    ) -> Result<v1::AssumeRoleResponse, HandlerError> {
        let name = parse_session_name(&request.session_name)?;
        let validated = AssumeRole::new(
            &request.role,
            name,
            request.duration_seconds,
            request.external_id,
            request.policy,
        )?;
        let (keys, source) = (request.transitive_tag_keys, request.source_identity);
        let labels = SessionLabels::new(&parse_tags(request.tags)?, &keys, &source)?;
        let validated = with_session_limits(validated, request.policy_arns, labels)?;
        // Use `RequestEffect::Schedule`, because the session's lifetime is counted from the current
        // time.
        let session = commit(&self.core, &caller, RequestEffect::Schedule, |ctx, by, entropy| {
            model::assume_role(ctx, by, &validated, entropy)
        })
        .await?;
        Ok(session_response(&self.core, session))
    }

    /// Handles `GetSessionToken`: returns temporary credentials with the rights of the caller's
    /// access key.
    async fn get_session_token(
        &self,
        caller: UnverifiedCaller,
        request: v1::GetSessionTokenRequest,
    ) -> Result<v1::AssumeRoleResponse, HandlerError> {
        let validated = GetSessionToken::new(request.duration_seconds)?;
        let session = commit(&self.core, &caller, RequestEffect::Schedule, |ctx, by, entropy| {
            model::get_session_token(ctx, by, validated, entropy)
        })
        .await?;
        Ok(session_response(&self.core, session))
    }
}
