//! Advice about all documents and tokens of a cluster. It needs only calls that clusters before version 0.9.0 have.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt as _, stream};
use strongroom_client::{
    Code,
    proto::{
        GetKeyPolicyRequest, GetPolicyRequest, GetStrictPermissionsRequest, ListGroupsRequest,
        ListKeysRequest, ListTokensRequest, Role,
    },
};
use strongroom_policy::{Action, Caller, Document, Kind, changed_by_upgrade, lint};

use crate::{
    commands::{policy, role, user},
    connect::Session,
    names,
    progress::{all_pages, waiting},
};

/// Key policies that are asked for at a time.
const IN_FLIGHT: usize = 16;

/// Lines that each begin with what they are about.
struct Findings {
    lines: Vec<String>,
    /// Whether the cluster is yet to be upgraded, or to get strict permissions.
    is_upgrading: bool,
}

impl Findings {
    fn check(&mut self, subject: &str, kind: Kind, text: &str) -> Option<Document> {
        let document = Document::parse(kind, text.as_bytes());
        let document =
            document.map_err(|error| self.lines.push(format!("{subject}: {error}"))).ok()?;
        self.lines.extend(lint(&document).iter().map(|advice| format!("{subject}: {advice}")));
        if self.is_upgrading {
            let changes = changed_by_upgrade(&document);
            self.lines.extend(
                changes.iter().map(|change| format!("{subject}: from version 0.9.0 on: {change}")),
            );
        }
        Some(document)
    }
}

pub(super) async fn advice(session: &Session) -> anyhow::Result<Vec<String>> {
    let Session { client, output, .. } = session;
    let strict = client.get_strict_permissions(GetStrictPermissionsRequest {});
    // An older cluster lacks the call. Any other error is met again below.
    let is_upgrading = !waiting(*output, "asking", strict).await.is_ok_and(|it| it.enabled);
    let mut findings = Findings { lines: Vec::new(), is_upgrading };
    let mut allow_assumption = BTreeSet::new();
    for listed in policy::all(session).await? {
        let (name, is_fixed) = (listed.policy_name, listed.created_ms == 0);
        let call = client.get_policy(GetPolicyRequest { policy_name: name.clone() });
        let text =
            waiting(*output, "reading policies", call).await?.policy.unwrap_or_default().document;
        let document = match is_fixed {
            true => Document::parse(Kind::Managed, text.as_bytes()).ok(),
            false => findings.check(&format!("policy {name}"), Kind::Managed, &text),
        };
        if document.is_some_and(|document| document.can_allow(Action::AssumeRole)) {
            allow_assumption.insert(name);
        }
    }
    let mut trusts = Vec::new();
    for role in role::all(session).await? {
        let name = role.principal.unwrap_or_default().principal_name;
        let trust =
            findings.check(&format!("trust policy of {name}"), Kind::Trust, &role.trust_policy);
        trusts.extend(trust.map(|trust| (name, trust)));
    }
    check_keys(session, &mut findings).await?;
    if is_upgrading && !trusts.is_empty() {
        findings.lines.extend(limited_tokens(session, &trusts, &allow_assumption).await?);
    }
    Ok(findings.lines)
}

async fn check_keys(session: &Session, findings: &mut Findings) -> anyhow::Result<()> {
    let Session { client, output, .. } = session;
    let keys = all_pages(*output, "listing keys", async |marker| {
        let page = client.list_keys(ListKeysRequest { marker, ..Default::default() }).await?;
        Ok((page.keys.into_iter().map(|key| key.key_id).collect(), page.next_marker))
    });
    let policies = stream::iter(keys.await?).map(|key_id: String| async move {
        (
            format!("policy of the key {key_id}"),
            client.get_key_policy(GetKeyPolicyRequest { key_id }).await,
        )
    });
    let mut policies = policies.buffered(IN_FLIGHT);
    let check_all = async {
        while let Some((subject, answer)) = policies.next().await {
            match answer {
                Ok(answer) => drop(findings.check(&subject, Kind::Key, &answer.policy)),
                Err(error) if error.code() == Code::NotFound => {}
                Err(error) if error.code() == Code::PermissionDenied => {
                    findings.lines.push(format!("{subject}: not checked: you may not read it"));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    };
    Ok(waiting(*output, "reading key policies", check_all).await?)
}

/// Tokens with a fixed role whose users may be able to assume a role: the fixed role limits their sessions.
async fn limited_tokens(
    session: &Session,
    trusts: &[(String, Document)],
    allow_assumption: &BTreeSet<String>,
) -> anyhow::Result<Vec<String>> {
    let Session { client, output, .. } = session;
    let allows = |policies: &[String]| policies.iter().any(|name| allow_assumption.contains(name));
    let groups = all_pages(*output, "listing groups", async |marker| {
        let page = client.list_groups(ListGroupsRequest { marker, ..Default::default() }).await?;
        Ok((page.groups, page.next_marker))
    });
    let groups = groups.await?.into_iter().filter(|group| allows(&group.policy_names));
    let groups: BTreeSet<_> = groups.map(|group| group.group_name).collect();
    let users = user::all(session, "", "").await?;
    let users: BTreeMap<_, _> = users.iter().map(|user| (&user.principal_id, user)).collect();
    let tokens = all_pages(*output, "listing tokens", async |marker| {
        let page = client.list_tokens(ListTokensRequest { limit: 0, marker }).await?;
        Ok((page.tokens, page.next_marker))
    });
    let tokens =
        tokens.await?.into_iter().filter(|token| token.valid && token.role() != Role::Policy);
    let lines = tokens.filter_map(|token| {
        let user = users.get(&token.principal_id)?;
        let by_account = token.role() == Role::Administrator
            || allows(&user.policy_names)
            || user.group_names.iter().any(|group| groups.contains(group));
        let caller = Caller::User { arn: &user.arn };
        let roles = trusts.iter().filter(|(_, trust)| trust.can_allow_caller(Action::AssumeRole, caller, by_account));
        let roles: Vec<_> = roles.map(|(name, _)| name.as_str()).collect();
        (!roles.is_empty()).then(|| {
            format!(
                "token {} of {}: from version 0.9.0 on: its sessions of {} can do no more than the role {}; for \
                 more, use a token of the role policy",
                token.token_id,
                token.principal_name,
                roles.join(", "),
                names::role(token.role)
            )
        })
    });
    Ok(lines.collect())
}
