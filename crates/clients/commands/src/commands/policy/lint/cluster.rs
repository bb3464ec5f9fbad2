//! Lints all policy documents of a cluster.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use strongroom_admin_workflows::unmatched;
use strongroom_client::{
    Code,
    proto::{GetInlinePolicyRequest, GetKeyPolicyRequest, GetPolicyRequest, ListKeysRequest},
};
use strongroom_policy::{ArnScope, PolicyDocument, PolicyKind, PolicySite, lint_at};

use super::PolicyLintFindings;
use crate::{
    commands::{group, identity_provider, policy, role, team, user},
    connect::CommandSession,
    progress::with_spinner,
    workflows::{all_pages, look_up},
};

/// The number of key policies that are requested concurrently.
const CONCURRENT_REQUESTS: usize = 16;
/// The time limit for each list that documents are compared with.
const SEARCH_TIME: Duration = Duration::from_mins(5);

/// Collects the findings about a cluster's documents, as lines that each start with their subject.
struct ClusterPolicyLinter<'a> {
    /// The partition, account and region of the cluster.
    scope: ArnScope<'a>,
    findings: Vec<String>,
    /// The text of the policy that keys get by default, which need not be compared with the
    /// cluster.
    default_key_policy: String,
    /// The ARNs of users and roles that have the name of a deleted one.
    reused_arns: Vec<String>,
    /// The documents to compare with the cluster, each with the prefix for its findings.
    documents: Vec<(String, PolicyDocument)>,
}

impl ClusterPolicyLinter<'_> {
    /// Parses and lints one policy document, and records its findings under `subject`. Returns
    /// `None` if it can't be parsed. `key_id` is given for a key policy.
    fn check_document(
        &mut self,
        subject: &str,
        kind: PolicyKind,
        key_id: Option<&str>,
        text: &str,
    ) -> Option<PolicyDocument> {
        let document = PolicyDocument::parse(kind, text.as_bytes());
        let document =
            document.map_err(|error| self.findings.push(format!("{subject}: {error}"))).ok()?;
        let reused = self
            .reused_arns
            .iter()
            .flat_map(|arn| strongroom_policy::lint_conditions_on_name(&document, arn));
        self.findings.extend(reused.map(|advice| format!("{subject}: {advice}")));
        let warnings = lint_at(&document, PolicySite { scope: self.scope, owner: key_id });
        self.findings.extend(warnings.iter().map(|advice| format!("{subject}: {advice}")));
        // Skip the default key policy, which most keys have and which refers to nothing.
        let is_default = kind == PolicyKind::Key && text == self.default_key_policy;
        if !is_default {
            self.documents.push((format!("{subject}: "), document.clone()));
        }
        Some(document)
    }
}

/// Fetches and lints all managed, inline, trust and key policies.
pub(super) async fn lint_cluster_policies(
    session: &CommandSession,
) -> anyhow::Result<PolicyLintFindings> {
    let CommandSession { client, output, .. } = session;
    let caller = client.who_am_i(<_>::default()).await?;
    let scope = unmatched::arn_scope(&caller);
    let mut findings = ClusterPolicyLinter {
        scope,
        documents: Vec::new(),
        default_key_policy: strongroom_policy::default_key_policy(scope.partition, scope.account),
        findings: Vec::new(),
        reused_arns: Vec::new(),
    };
    let all_roles = role::fetch_all_roles(session, "").await?;
    if let Err(error) = lint_inline_policies(session, &all_roles, &mut findings).await {
        findings.findings.push(format!("inline policies and reused names: not checked: {error:#}"));
    }
    for listed in policy::fetch_all_policies(session, "").await? {
        // Nobody can change a built-in policy, so findings about it would not help.
        let is_built_in = listed.created_ms == 0;
        if is_built_in {
            continue;
        }
        let subject = format!("policy {}", listed.policy_name);
        let call = client.get_policy(GetPolicyRequest { policy_name: listed.policy_name });
        let policy = with_spinner(*output, "reading policies", call).await?.policy;
        findings.check_document(
            &subject,
            PolicyKind::Managed,
            None,
            &policy.unwrap_or_default().document,
        );
    }
    let mut trusts = Vec::new();
    for role in all_roles {
        let name = role.principal.unwrap_or_default().principal_name;
        let trust = findings.check_document(
            &format!("trust policy of {name}"),
            PolicyKind::Trust,
            None,
            &role.trust_policy,
        );
        trusts.extend(trust.map(|trust| (name, trust)));
    }
    lint_key_policies(session, &mut findings).await?;
    let comparing = unmatched::check_documents(session, &findings.documents, SEARCH_TIME);
    let mut notes = with_spinner(*output, "comparing", comparing).await;
    // A member of a team can see neither providers nor anything outside the team.
    if caller.team.is_empty() {
        for (subject, checked) in [
            ("identity providers", ignored_provider_name_notes(session, &trusts).await),
            ("teams", team::outsider_warnings(session, None).await),
        ] {
            notes.extend(
                checked.unwrap_or_else(|error| vec![format!("{subject}: not checked: {error:#}")]),
            );
        }
    }
    Ok(PolicyLintFindings { advice: findings.findings, notes })
}

/// Returns a note for each name in a trust policy that has no effect with its identity provider.
async fn ignored_provider_name_notes(
    session: &CommandSession,
    trusts: &[(String, PolicyDocument)],
) -> anyhow::Result<Vec<String>> {
    let mut notes = Vec::new();
    if trusts.is_empty() {
        return Ok(notes);
    }
    for provider in identity_provider::fetch_identity_providers(session).await? {
        for (role, trust) in trusts {
            let ignored = trust.ineffective_provider_names(&provider.url);
            notes.extend(ignored.iter().map(|name| format!("trust policy of {role}: {name}")));
        }
    }
    Ok(notes)
}

/// Fetches the policy of every key in the cluster, and adds its findings to the linter.
async fn lint_key_policies(
    session: &CommandSession,
    linter: &mut ClusterPolicyLinter<'_>,
) -> anyhow::Result<()> {
    let CommandSession { client, output, .. } = session;
    let keys = all_pages(session, "listing keys", ListKeysRequest::default()).await?;
    let policies = stream::iter(keys.into_iter().map(|key| key.key_id)).map(|key_id| async move {
        (key_id.clone(), look_up(client, GetKeyPolicyRequest { key_id }).await)
    });
    let mut policies = policies.buffered(CONCURRENT_REQUESTS);
    let check_all = async {
        while let Some((key_id, response)) = policies.next().await {
            let subject = format!("policy of the key {key_id}");
            match response {
                Ok(Some(response)) => {
                    linter.check_document(
                        &subject,
                        PolicyKind::Key,
                        Some(&key_id),
                        &response.policy,
                    );
                }
                Err(error) if error.code() == Code::NotFound => {}
                Ok(None) => {
                    linter.findings.push(format!("{subject}: not checked: you may not read it"));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    };
    Ok(with_spinner(*output, "reading key policies", check_all).await?)
}

/// Lints all inline policies. Also records the reused names, which all later checks need.
async fn lint_inline_policies(
    session: &CommandSession,
    roles: &[strongroom_client::proto::IamRole],
    linter: &mut ClusterPolicyLinter<'_>,
) -> anyhow::Result<()> {
    let mut principals = user::fetch_all_users(session, "", "").await?;
    principals.extend(roles.iter().filter_map(|role| role.principal.clone()));
    let reused = principals.iter().filter(|principal| principal.has_reused_name);
    linter.reused_arns = reused.map(|principal| principal.arn.clone()).collect();

    let principals = principals.into_iter().map(|principal| {
        (
            strongroom_admin_workflows::names::principal(&principal.arn),
            principal.inline_policy_names,
        )
    });
    let groups = group::fetch_all_groups(session, "").await?.into_iter();
    let groups =
        groups.map(|group| (format!("group/{}", group.group_name), group.inline_policy_names));
    for (holder, policy_names) in principals.chain(groups) {
        for policy_name in policy_names {
            let subject = format!("inline policy {policy_name} of {holder}");
            let request = GetInlinePolicyRequest { holder: holder.clone(), policy_name };
            let text = session.client.get_inline_policy(request).await?.document;
            linter.check_document(&subject, PolicyKind::Inline, None, &text);
        }
    }
    Ok(())
}
