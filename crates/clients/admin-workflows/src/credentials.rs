//! Lists, creates and revokes the credentials of one user or role: tokens, access keys,
//! certificates and sessions.

use strongroom_operations::{Operation, Reason};

use crate::{Calls, optional, plans::Plan, v1::*};

/// The maximum duration of a role session.
pub(crate) const ROLE_SESSION_MS_MAX: u64 = 12 * 3_600_000;
/// The maximum number of audit log pages that are searched for sessions.
const SESSION_SEARCH_PAGES_MAX: usize = 5;
/// The maximum number of sessions that a search returns.
const SESSIONS_MAX: usize = 50;

/// Returns the tokens of a user, newest first.
pub async fn tokens<C: Calls>(calls: &C, user: &User) -> Result<Vec<TokenMetadata>, C::Error> {
    list_tokens_where(calls, |token| token.principal_id == user.principal_id).await
}

/// Returns the name of the user who owns the access key or token with this id. Returns `None` if
/// there is none, or the caller may not look it up.
pub async fn find_credential_owner<C: Calls>(calls: &C, id: &str) -> Option<String> {
    let calls = &crate::optional::Optional(calls);
    if id.starts_with("AKIA") {
        let request = GetAccessKeyRequest { access_key_id: id.to_owned() };
        return Some(calls.call(request).await.ok()?.principal_name);
    }
    id.parse::<strongroom_base::TokenId>().ok()?;
    Some(list_tokens_where(calls, |token| token.token_id == id).await.ok()?.pop()?.principal_name)
}

/// Lists all tokens of the cluster that satisfy `is_wanted`, newest first.
pub(crate) async fn list_tokens_where<C: Calls>(
    calls: &C,
    is_wanted: impl Fn(&TokenMetadata) -> bool,
) -> Result<Vec<TokenMetadata>, C::Error> {
    let (mut tokens, mut marker) = (Vec::new(), String::new());
    loop {
        let page = calls.call(ListTokensRequest { limit: 1000, marker }).await?;
        tokens.extend(page.tokens.into_iter().filter(&is_wanted));
        marker = page.next_marker;
        if marker.is_empty() {
            tokens.sort_by_key(|it| std::cmp::Reverse(it.created_ms));
            return Ok(tokens);
        }
    }
}

/// Creates a token, and first attaches the fixed role `policy` to the user if the token needs it.
/// That role has no permissions of its own.
///
/// If somebody has detached that role, it is not attached again, and the user stays locked out.
pub async fn create_token<C: Calls>(
    calls: &C,
    request: CreateTokenRequest,
) -> Result<CreateTokenResponse, C::Error> {
    let refusal = match calls.call(request.clone()).await {
        Err(error)
            if C::reason(&error) == Reason::RoleNotAttached && request.role() == Role::Policy =>
        {
            error
        }
        response => return response,
    };
    if C::metadata(&refusal, "detached") != Some("false") {
        return Err(refusal);
    }
    let attachment =
        AttachRoleRequest { principal: request.principal_name.clone(), role: request.role };
    let mut plan = Plan::default();
    plan.add([&attachment]);
    plan.add([&request]);
    let mut run = plan.start(calls).await?;
    run.send(calls, attachment).await?;
    run.send(calls, request).await
}

/// A session of an assumed role, as found in the audit log. Nodes don't store sessions, so the
/// audit log is the only source.
pub struct AuditedRoleSession {
    /// The principal id of the role that was assumed.
    pub role_id: String,
    /// The session name that was given when the role was assumed.
    pub name: String,
    /// The audit event with which the session began.
    pub event: Event,
}

/// The role sessions that [`sessions`] found in the audit log.
pub struct RecentRoleSessions {
    /// The sessions, newest first.
    pub latest: Vec<AuditedRoleSession>,
    /// Whether the search stopped at a limit, so that earlier sessions may be missing.
    pub is_cut_short: bool,
}

/// Finds the latest sessions of a role, or those that a user began, within the last 12 hours. They
/// may have expired or been revoked since.
pub async fn sessions<C: Calls>(
    calls: &C,
    principal: &User,
    now_ms: u64,
) -> Result<RecentRoleSessions, C::Error> {
    let is_role = principal.arn.contains(":role/");
    let filter = EventFilter {
        principal: if is_role { String::new() } else { principal.principal_id.clone() },
        operations: vec![
            Operation::AssumeRole.to_string(),
            Operation::AssumeRoleWithWebIdentity.to_string(),
        ],
        outcome: "success".to_owned(),
        from_ms: now_ms.saturating_sub(ROLE_SESSION_MS_MAX),
        without_archive: true,
        ..<_>::default()
    };
    let (mut sessions, mut page_token) = (Vec::new(), String::new());
    for _ in 0..SESSION_SEARCH_PAGES_MAX {
        let request = ListEventsRequest {
            filter: Some(filter.clone()),
            limit: 200,
            page_token,
            ascending: false,
        };
        let page = calls.call(request).await?;
        for event in page.events {
            let role_id = event.detail.get("principal").cloned().unwrap_or_default();
            if !is_role || role_id == principal.principal_id {
                let name = event.parameters.get("session_name").cloned().unwrap_or_default();
                sessions.push(AuditedRoleSession { role_id, name, event });
            }
        }
        page_token = page.next_page_token;
        if page_token.is_empty() || sessions.len() >= SESSIONS_MAX {
            break;
        }
    }
    let is_cut_short = !page_token.is_empty() || sessions.len() > SESSIONS_MAX;
    sessions.truncate(SESSIONS_MAX);
    Ok(RecentRoleSessions { latest: sessions, is_cut_short })
}

/// Returns `true` if the call failed because the caller may not make it, or because the cluster
/// holds it back until an administrator has accepted an upgrade.
pub(crate) fn is_unavailable<C: Calls>(error: &C::Error) -> bool {
    matches!(C::reason(error), Reason::AccessDenied | Reason::Unsupported)
}

/// Returns the callers' certificates that the cluster knows. The list is empty if the caller may
/// not see them.
pub async fn list_certificates<C: Calls>(calls: &C) -> Result<Vec<CallerCertificate>, C::Error> {
    Ok(optional::look_up(calls, ListCertificatesRequest {}).await?.unwrap_or_default().certificates)
}

/// Revokes the sessions that a user began. Returns `false` if that fails, for example because the
/// caller may not do it.
async fn revoke_sessions<C: Calls>(calls: &C, user: &User) -> bool {
    let request = RevokeSessionsRequest { user: user.principal_id.clone(), ..<_>::default() };
    calls.call(request).await.is_ok()
}

/// What [`revoke_tokens`] revoked.
pub struct RevokedTokens {
    pub token_ids: Vec<String>,
    /// If false, sessions that the user began may still be valid.
    pub has_ended_sessions: bool,
    /// Whether the user has got another such token meanwhile, for example by renewing one.
    pub has_new_token: bool,
}

/// Revokes a user's tokens, or those with the fixed role `role`. It also ends every session that the
/// user began, because a session does not know which credential began it.
///
/// # Errors
///
/// Fails if a token can't be revoked, or if the user has none with that role.
pub async fn revoke_tokens<C: Calls>(
    calls: &C,
    user: &User,
    role: Option<Role>,
) -> Result<RevokedTokens, C::Error> {
    let list = async || -> Result<Vec<String>, C::Error> {
        let mut all = tokens(calls, user).await?;
        all.retain(|token| role.is_none_or(|role| token.role() == role));
        Ok(all.into_iter().map(|token| token.token_id).collect())
    };
    let revoke = |id: &String| {
        calls.call(RevokeTokenRequest {
            target: Some(revoke_token_request::Target::TokenId(id.clone())),
        })
    };
    let token_ids = list().await?;
    if token_ids.is_empty() && role.is_some() {
        return Err(C::refusal(format!(
            "{0} has no such token, so nothing was changed: see `strongroom user credentials {0}`",
            user.principal_name
        )));
    }
    // The sessions end after the tokens, which could otherwise begin new ones. But the caller's own
    // token must go last.
    let own = calls.call(WhoAmIRequest {}).await?.token_id;
    for id in token_ids.iter().filter(|id| **id != own) {
        revoke(id).await?;
    }
    let has_new_token = list().await?.iter().any(|id| !token_ids.contains(id));
    let has_ended_sessions = revoke_sessions(calls, user).await;
    if token_ids.contains(&own) {
        revoke(&own).await?;
    }
    Ok(RevokedTokens { token_ids, has_ended_sessions, has_new_token })
}

/// The warning if the sessions that a user began could not be ended.
pub const SESSIONS_NOT_ENDED: &str = "The user's sessions were not ended: run `strongroom user \
    revoke-sessions USER`, or `strongroom role revoke-sessions ROLE`.";

/// What [`revoke_all`] revoked, and what it could not revoke.
pub struct RevokedCredentials {
    /// The number of credentials revoked: tokens, access keys, and the certificate login.
    pub credentials: usize,
    /// If false, sessions that the user began may still be valid.
    pub has_ended_sessions: bool,
    /// If false, the user's certificates would work again if certificate login were turned back on.
    has_revoked_certificates: bool,
}

impl RevokedCredentials {
    /// Returns a warning if the user's sessions or certificates could not be revoked.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        let mut warnings = Vec::new();
        if !self.has_ended_sessions {
            warnings.push(SESSIONS_NOT_ENDED);
        }
        if !self.has_revoked_certificates {
            warnings.push("The user's certificates were not revoked, but their login is off. Before you turn it on again, have an administrator run `strongroom certificate revoke`.");
        }
        (!warnings.is_empty()).then(|| warnings.join(" "))
    }
}

/// Revokes all credentials of a user: turns off certificate login, revokes tokens, deactivates
/// access keys, and revokes sessions and certificates.
///
/// # Errors
///
/// Returns the first failed revocation, after all others were attempted.
pub async fn revoke_all<C: Calls>(calls: &C, user: &User) -> Result<RevokedCredentials, C::Error> {
    let principal = user.principal_id.clone();
    let keys = calls.call(ListAccessKeysRequest { principal: principal.clone() }).await?;
    // List everything first, because callers who revoke their own credentials lose the permission
    // to continue.
    let tokens = tokens(calls, user).await?;
    let mut certificates = Vec::new();
    let mut has_revoked_certificates = true;
    if user.certificate_login || user.limits_certificates {
        match optional::look_up(calls, ListCertificatesRequest {}).await? {
            None => has_revoked_certificates = false,
            Some(response) => certificates = response.certificates,
        }
    }
    let mut done = Vec::new();
    if user.certificate_login {
        let request =
            SetCertificateLoginRequest { principal, allowed: false, ..Default::default() };
        done.push(calls.call(request).await.map(drop));
    }
    for token in tokens.into_iter().filter(|it| it.valid) {
        let target = Some(revoke_token_request::Target::TokenId(token.token_id));
        done.push(calls.call(RevokeTokenRequest { target }).await.map(drop));
    }
    for key in keys.access_keys.into_iter().filter(|it| it.active) {
        let request = UpdateAccessKeyRequest { access_key_id: key.access_key_id, active: false };
        done.push(calls.call(request).await.map(drop));
    }
    let credentials = done.len();
    // Revoke sessions only after the credentials, which could otherwise begin new ones.
    let has_ended_sessions = revoke_sessions(calls, user).await;
    // Revoke the certificates too, so that they stay invalid if the login is turned back on.
    let holder = format!("client/{}", user.principal_name);
    for certificate in certificates
        .into_iter()
        .filter(|certificates| certificates.holder == holder && !certificates.revoked)
    {
        let request = RevokeCertificateRequest {
            certificate_id: certificate.certificate_id,
            ..<_>::default()
        };
        match calls.call(request).await {
            // This is only a warning, because certificate login is off anyway.
            Err(error)
                if is_unavailable::<C>(&error) || C::reason(&error) == Reason::Unauthenticated =>
            {
                has_revoked_certificates = false;
            }
            response => done.push(response.map(drop)),
        }
    }
    done.into_iter().collect::<Result<(), _>>().map(|()| RevokedCredentials {
        credentials,
        has_ended_sessions,
        has_revoked_certificates,
    })
}
