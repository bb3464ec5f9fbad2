//! Builds the commands that revoke the access that an intruder still has. Anything that the caller
//! may not inspect is assumed to be still valid.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_operations::{Operation as Op, Undo};

use super::{AuditLogSearch, SuspectedCompromise, request, trails::CredentialTrails, value};
use crate::{
    Calls, Rpc, credentials, events, found, lock_out, names, optional::Optional,
    shell::shell_quote, v1::*,
};

/// Returns the commands that remove the intruder's access, in a safe order: credentials, then
/// permissions, and then sessions, because until then the credentials could begin new ones.
pub(super) async fn commands<C: Calls>(
    search: &mut AuditLogSearch<'_, C>,
    suspicion: &SuspectedCompromise,
    trails: &CredentialTrails,
    undo: super::verdict::UndoCommands,
) -> Result<Vec<String>, C::Error> {
    let mut remedies = RemedyCommandBuilder::new(search.calls).await?;
    for principal in &suspicion.principals {
        match role_name(search.calls, principal).await {
            Some(role) if may_have_sessions(search, &role, suspicion.since_ms).await? => {
                remedies.add("role revoke-sessions", &[&role])
            }
            Some(_) => {}
            None => remedies.principal(principal).await?,
        }
    }
    for id in suspicion.access_keys.iter().filter(|id| !trails.has_sign_in_of(id)) {
        remedies.revoke_access_key(id, trails.owners.get(id).map_or("", String::as_str)).await?;
    }
    for id in &suspicion.tokens {
        remedies.token(id);
    }
    for id in &suspicion.certificates {
        remedies.revoke_certificate(id).await?;
    }
    for event in trails.unjournaled_changes() {
        remedies.revoke_credential_of(event).await?;
    }
    remedies.commands.extend(undo.property_commands);
    for event in trails.unjournaled_changes() {
        remedies.revoke_permission_of(event).await?;
    }
    remedies.sessions(search, suspicion, trails).await?;
    for event in trails.unjournaled_changes().filter(|event| undo_of(event) == Undo::DeleteRole) {
        if remedies.principal_matches(value(event, "principal"), |_| true).await? {
            remedies.add("role delete", &[target_principal(event)]);
        }
    }
    let mut seen = BTreeSet::new();
    Ok(remedies
        .commands
        .into_iter()
        .chain(undo.objects)
        .filter(|line| seen.insert(line.clone()))
        .collect())
}

/// Returns how to undo an event that has no entry in the journal.
fn undo_of(event: &Event) -> Undo {
    // The only refusal that leaves something behind is the one that stores a pending change.
    if !event.reason.is_empty() {
        return Undo::RejectChange;
    }
    events::operation(event).and_then(Op::undo).unwrap_or(Undo::Journal)
}

/// Returns the name of the role that a name, ARN or id refers to, or `None` if it is not a role.
async fn role_name<C: Calls>(calls: &C, principal: &str) -> Option<String> {
    let mut name = names::principal(principal);
    if name.trim_start_matches("role/").parse::<strongroom_base::PrincipalId>().is_ok()
        && let Ok(Some(found)) = names::find_principal(&Optional(calls), &name).await
    {
        name = names::principal(&found.arn);
    }
    name.strip_prefix("role/").map(str::to_owned)
}

/// Returns `false` if a role's sessions were revoked since the theft, and no new one has begun
/// afterwards.
async fn may_have_sessions<C: Calls>(
    search: &mut AuditLogSearch<'_, C>,
    role: &str,
    from_ms: u64,
) -> Result<bool, C::Error> {
    let operations =
        [Op::AssumeRole, Op::AssumeRoleWithWebIdentity, Op::RevokeSessions, Op::DeleteRole];
    let filter = EventFilter {
        operations: operations.map(|it| it.to_string()).into(),
        outcome: "success".to_owned(),
        from_ms,
        ..<_>::default()
    };
    let mut has_sessions = true;
    let visit = |event: &Event| {
        if target_principal(event).strip_prefix("role/") == Some(role) {
            has_sessions = is_assume_role_event(event);
        }
    };
    search.for_each_event(filter, visit).await?;
    Ok(has_sessions)
}

pub(super) fn is_assume_role_event(event: &Event) -> bool {
    matches!(events::operation(event), Some(Op::AssumeRole | Op::AssumeRoleWithWebIdentity))
}

/// Collects revocation commands for the credentials and permissions that are still valid.
struct RemedyCommandBuilder<'a, C> {
    /// The cluster connection, for checking which credentials and permissions are still valid.
    calls: &'a C,
    /// The valid tokens, or `None` if the caller may not list them.
    tokens: Option<Vec<TokenMetadata>>,
    /// The `strongroom` command lines collected so far, which revoke the intruder's access.
    commands: Vec<String>,
}

impl<'a, C: Calls> RemedyCommandBuilder<'a, C> {
    /// Creates a builder without commands, and fetches the cluster's valid tokens if the caller may
    /// list them.
    async fn new(calls: &'a C) -> Result<Self, C::Error> {
        let tokens =
            match credentials::list_tokens_where(&Optional(calls), |token| token.valid).await {
                Err(error) if credentials::is_unavailable::<C>(&error) => None,
                tokens => Some(tokens?),
            };
        Ok(Self { calls, tokens, commands: Vec::new() })
    }

    /// Appends a `strongroom` command line that revokes some of the intruder's access.
    fn add(&mut self, command: &str, arguments: &[&str]) {
        self.commands.push(crate::shell::ShellCommand::new(command, arguments).to_string());
    }

    /// Sends `request` and applies `test` to the response. Returns `false` if the resource is gone,
    /// and `true` if the caller can't check.
    async fn is_still_true<R: Rpc>(
        &self,
        request: R,
        test: impl FnOnce(R::Response) -> bool,
    ) -> Result<bool, C::Error> {
        match found::<C, _>(Optional(self.calls).call(request).await) {
            Err(error) if credentials::is_unavailable::<C>(&error) => Ok(true),
            response => Ok(response?.is_some_and(test)),
        }
    }

    /// Returns `true` if the user or role exists and satisfies `test`, or if the caller may not
    /// read it.
    async fn principal_matches(
        &self,
        principal: &str,
        test: impl FnOnce(User) -> bool,
    ) -> Result<bool, C::Error> {
        self.is_still_true(GetUserRequest { principal: principal.to_owned() }, |response| {
            response.user.is_some_and(test)
        })
        .await
    }

    /// Returns `true` if a valid token satisfies `test`, or if the caller may not list tokens.
    fn may_have_valid_token(&self, test: impl Fn(&TokenMetadata) -> bool) -> bool {
        self.tokens.as_ref().is_none_or(|tokens| tokens.iter().any(test))
    }

    /// Returns `true` if the user has an active access key (the one with `id`, if given), or if the
    /// caller may not list them.
    async fn may_have_active_access_key(
        &self,
        principal: &str,
        id: Option<&str>,
    ) -> Result<bool, C::Error> {
        let is_active_match =
            |key: &AccessKeyMetadata| key.active && id.is_none_or(|id| id == key.access_key_id);
        self.is_still_true(ListAccessKeysRequest { principal: principal.to_owned() }, |response| {
            response.access_keys.iter().any(is_active_match)
        })
        .await
    }

    /// Adds the command that locks out a person or revokes a user's credentials, if any are still
    /// valid.
    async fn principal(&mut self, name: &str) -> Result<(), C::Error> {
        if name.contains('#') {
            let locked = match lock_out::locked(&Optional(self.calls)).await {
                Err(error) if credentials::is_unavailable::<C>(&error) => Vec::new(),
                locked => locked?,
            };
            if !locked.iter().any(|person| person.name == name) {
                self.add("lock-out", &[name]);
            }
            return Ok(());
        }
        let can_log_in = |user: User| {
            user.certificate_login
                || self.may_have_valid_token(|token| token.principal_id == user.principal_id)
        };
        if self.principal_matches(name, can_log_in).await?
            || self.may_have_active_access_key(name, None).await?
        {
            self.add("user revoke", &[name]);
        }
        Ok(())
    }

    /// Adds the command that revokes an access key or session, if it is still valid. `owner` is
    /// empty if the key was never used.
    async fn revoke_access_key(&mut self, id: &str, owner: &str) -> Result<(), C::Error> {
        if id.starts_with("ASIA") {
            if !owner.is_empty() {
                self.add("role revoke-sessions", &[owner]);
            }
            return Ok(());
        }
        let is_active = if owner.is_empty() {
            let request = GetAccessKeyRequest { access_key_id: id.to_owned() };
            self.is_still_true(request, |found| found.access_key.is_some_and(|key| key.active))
                .await?
        } else {
            self.may_have_active_access_key(owner, Some(id)).await?
        };
        if is_active {
            self.add("access-key deactivate", &[id]);
        }
        Ok(())
    }

    /// Adds the command that revokes a token, if it is still valid.
    fn token(&mut self, id: &str) {
        if self.may_have_valid_token(|token| token.token_id == id) {
            self.add("token revoke", &[id]);
        }
    }

    /// Adds the command that revokes a certificate, unless it is known to be revoked already.
    async fn revoke_certificate(&mut self, id: &str) -> Result<(), C::Error> {
        let certificates = credentials::list_certificates(self.calls).await?;
        if !certificates
            .iter()
            .any(|certificates| certificates.revoked && certificates.certificate_id == id)
        {
            self.add("certificate revoke", &[id]);
        }
        Ok(())
    }

    /// Adds the command that revokes the credential that `event` created or reactivated.
    async fn revoke_credential_of(&mut self, event: &Event) -> Result<(), C::Error> {
        let principal = value(event, "principal");
        let access_key = value(event, "access_key_id");
        match undo_of(event) {
            Undo::RevokeToken => self.token(value(event, "token")),
            Undo::DeactivateAccessKey if request(event)["active"] != true => {}
            Undo::DeactivateAccessKey | Undo::DeactivateNewAccessKey => {
                self.revoke_access_key(access_key, principal).await?
            }
            Undo::RevokeCertificate => {
                self.revoke_certificate(value(event, "certificate_id")).await?
            }
            Undo::EndCertificateLogin => {
                if request(event)["allowed"] == true
                    && self.principal_matches(principal, |user| user.certificate_login).await?
                {
                    self.add("user certificate-login", &[target_principal(event), "off"]);
                }
            }
            // These are not about a credential, so their commands come later.
            Undo::Journal
            | Undo::RejectChange
            | Undo::RevokeGrant
            | Undo::DeleteInlinePolicy
            | Undo::DetachPolicy
            | Undo::RemoveFromGroup
            | Undo::DeleteAuditFeed
            | Undo::CancelKeyDeletion
            | Undo::DeleteRole => {}
        }
        Ok(())
    }

    /// Adds the command that deletes the inline policy that the intruder set in `event`, if it
    /// still exists.
    async fn delete_inline_policy(&mut self, event: &Event) -> Result<(), C::Error> {
        let [principal, policy, group] =
            ["principal", "policy", "group"].map(|name| value(event, name));
        let (holder, flag) = match principal {
            "" => (format!("group/{group}"), format!("--group={}", shell_quote(group))),
            id => (id.to_owned(), format!("--user={}", shell_quote(target_principal(event)))),
        };
        if self
            .is_still_true(
                GetInlinePolicyRequest { holder, policy_name: policy.to_owned() },
                |_| true,
            )
            .await?
        {
            self.add(&format!("policy inline delete {flag}"), &[policy]);
        }
        Ok(())
    }

    /// Adds the command that reverses the permission or other change that `event` made or
    /// requested.
    async fn revoke_permission_of(&mut self, event: &Event) -> Result<(), C::Error> {
        let [principal, policy, group, name] =
            ["principal", "policy", "group", "name"].map(|name| value(event, name));
        let has = |names: &[String], name: &str| names.iter().any(|known| known == name);
        match undo_of(event) {
            Undo::RejectChange => {
                let id = event.detail.get("change").map_or("", String::as_str);
                if self
                    .is_still_true(ListPendingChangesRequest::default(), |all| {
                        all.changes.iter().any(|change| change.change_id == id)
                    })
                    .await?
                {
                    self.add("approval reject", &[id]);
                }
            }
            Undo::RevokeGrant => {
                let grant = value(event, "grant");
                let request = ListGrantsRequest {
                    key_id: event.key_id.clone(),
                    grant_id: grant.to_owned(),
                    ..<_>::default()
                };
                if self.is_still_true(request, |found| !found.grants.is_empty()).await? {
                    self.add("grant revoke", &[&event.key_id, grant]);
                }
            }
            Undo::DeleteInlinePolicy => self.delete_inline_policy(event).await?,
            Undo::DetachPolicy if principal.is_empty() => {
                let request = GetGroupRequest { group_name: group.to_owned() };
                if self
                    .is_still_true(request, |found| {
                        has(&found.group.unwrap_or_default().policy_names, policy)
                    })
                    .await?
                {
                    self.add(&format!("policy detach --group={}", shell_quote(group)), &[policy]);
                }
            }
            Undo::DetachPolicy => {
                if self.principal_matches(principal, |user| has(&user.policy_names, policy)).await?
                {
                    let user = shell_quote(target_principal(event));
                    self.add(&format!("policy detach --user={user}"), &[policy]);
                }
            }
            Undo::RemoveFromGroup => {
                if self.principal_matches(principal, |user| has(&user.group_names, group)).await? {
                    self.add("group remove", &[group, target_principal(event)]);
                }
            }
            Undo::DeleteAuditFeed => {
                let has_feed =
                    |all: ListAuditFeedsResponse| all.feeds.iter().any(|feed| feed.name == name);
                if value(event, "begins") != "where it is"
                    && self.is_still_true(ListAuditFeedsRequest {}, has_feed).await?
                {
                    self.add("audit feed delete", &[name]);
                }
            }
            Undo::CancelKeyDeletion => {
                let request = DescribeKeyRequest { key_id: event.key_id.clone() };
                if self
                    .is_still_true(request, |found| {
                        found.key_metadata.is_some_and(|key| key.deletion_date_ms > 0)
                    })
                    .await?
                {
                    self.add("key cancel-deletion", &[&event.key_id]);
                }
            }
            // Credentials were revoked earlier, and a role is deleted after its sessions.
            Undo::Journal
            | Undo::RevokeToken
            | Undo::DeactivateAccessKey
            | Undo::DeactivateNewAccessKey
            | Undo::RevokeCertificate
            | Undo::EndCertificateLogin
            | Undo::DeleteRole => {}
        }
        Ok(())
    }

    /// Adds the commands that revoke the intruder's sessions. Nodes don't store sessions, so only
    /// the audit log shows whether they are already revoked.
    async fn sessions(
        &mut self,
        search: &mut AuditLogSearch<'_, C>,
        suspicion: &SuspectedCompromise,
        trails: &CredentialTrails,
    ) -> Result<(), C::Error> {
        let session_events: Vec<_> = trails
            .unjournaled_changes()
            .filter(|event| event.reason.is_empty())
            .filter(|event| {
                is_assume_role_event(event)
                    || matches!(events::operation(event), Some(Op::CreateRole | Op::UpdateRole))
            })
            .collect();
        let Some(first) = session_events.first() else { return Ok(()) };
        let revocations = [Op::LockOut, Op::RevokeSessions, Op::DeleteRole, Op::DeleteUser];
        let filter = EventFilter {
            operations: revocations.map(|operation| operation.to_string()).into(),
            outcome: "success".to_owned(),
            from_ms: first.committed_ms,
            ..<_>::default()
        };
        let mut last_revocations = BTreeMap::new();
        search
            .for_each_event(filter, |event| {
                let ended = match events::operation(event) {
                    // The first step of a lock-out revokes none of a user's sessions.
                    Some(Op::LockOut) if event.parameters.contains_key("only_changes") => return,
                    Some(Op::LockOut) if !event.detail.contains_key("principal") => "person",
                    Some(Op::LockOut | Op::RevokeSessions | Op::DeleteRole | Op::DeleteUser) => {
                        "principal"
                    }
                    _ => return,
                };
                last_revocations.insert(value(event, ended).to_owned(), event.sequence);
            })
            .await?;

        // For each session id, the event with which a user began its chain of sessions.
        let mut origins = BTreeMap::<&str, Option<&Event>>::new();
        for event in session_events {
            let is_by_user = events::has_operation(event, Op::AssumeRole)
                && value(event, "caller_session_name").is_empty();
            let origin = if is_by_user {
                Some(event)
            } else {
                origins.get(value(event, "caller_access_key_id")).copied().flatten()
            };
            origins.insert(value(event, "access_key_id"), origin);

            let person = lock_out::person_of(event).filter(|_| is_assume_role_event(event));
            let ends_with: BTreeSet<_> = origin
                .map(|origin| &*origin.principal_id)
                .into_iter()
                .chain([value(event, "principal")])
                .chain(person.as_deref())
                .collect();
            let is_revoked =
                ends_with.into_iter().any(|id| last_revocations.get(id) > Some(&event.sequence));
            // A new trust policy may have let anybody in at any time since, so it has no expiry.
            let usual_ms = if is_assume_role_event(event) {
                event.committed_ms + credentials::ROLE_SESSION_MS_MAX
            } else {
                u64::MAX
            };
            let expires_ms = value(event, "expires_ms").parse().unwrap_or(usual_ms);
            match origin {
                _ if is_revoked || expires_ms < suspicion.now_ms => {}
                Some(origin) => self.add("user revoke-sessions", &[&origin.principal_name]),
                // The person's lock-out is already among the commands, and spares their colleagues'
                // sessions.
                None if person.is_some_and(|name| {
                    name.contains('#') && suspicion.principals.contains(&name)
                }) => {}
                None => self.add("role revoke-sessions", &[target_principal(event)]),
            }
        }
        Ok(())
    }
}

/// Returns the user or role that an event is about, in the form that commands accept.
fn target_principal(event: &Event) -> &str {
    match value(event, "target") {
        "" => value(event, "principal"),
        name => name.trim_start_matches("user/"),
    }
}
