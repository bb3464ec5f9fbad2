//! Applies the Helm release's settings to the cluster, with an IAM role for each service account.

use std::{collections::BTreeMap, path::Path};

use anyhow::{Context as _, ensure};
use serde::Deserialize;
use serde_json::{Value, json};
use strongroom_client::proto::NodeState;

use super::{ChartJob, retry_until_available};
use crate::{
    commands::{
        apply::{File, apply_and_list},
        policy::read_document,
    },
    environment::Environment,
    output::Output,
};

/// The `serviceAccounts` section of the Helm values: the Kubernetes service accounts that may
/// assume a role.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct ServiceAccountValues {
    /// The `aud` claim that a pod's Kubernetes token must have to assume a role.
    audience: String,
    /// Whether the cluster stores Kubernetes' token signing keys. Otherwise the nodes fetch them
    /// from the issuer's URL.
    store_keys: bool,
    /// The IAM roles that pods may assume, by name.
    roles: BTreeMap<String, ServiceAccountRole>,
}

/// An IAM role in the Helm values: the service account that may assume it, and its policies.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct ServiceAccountRole {
    /// The Kubernetes namespace of the service account that may assume the role.
    namespace: String,
    /// The name of the Kubernetes service account that may assume the role.
    service_account: String,
    /// The names of the IAM policies that are attached to the role.
    policies: Vec<String>,
}

impl ChartJob {
    /// Adds this Kubernetes cluster to `settings` as an identity provider, and returns its issuer
    /// URL. Returns `None` if the release has no roles for service accounts.
    async fn add_identity_provider(&self, settings: &mut Value) -> anyhow::Result<Option<String>> {
        let accounts = &self.release.service_accounts;
        if accounts.roles.is_empty() {
            return Ok(None);
        }
        let discovered =
            self.kubernetes.fetch_document("/.well-known/openid-configuration").await?;
        let issuer = discovered["issuer"].as_str().context("the API server names no issuer")?;
        let keys = if accounts.store_keys {
            self.kubernetes.fetch_document("/openid/v1/jwks").await?
        } else {
            Value::Null
        };
        settings["providers"][issuer] = json!({ "audiences": [accounts.audience], "keys": keys });
        Ok(Some(issuer.to_owned()))
    }

    /// Applies the keys, policies and other settings in the Helm values to the cluster, with an IAM
    /// role for each service account.
    pub(super) async fn apply_settings(
        &self,
        path: &Path,
        environment: &Environment,
        output: Output,
    ) -> anyhow::Result<()> {
        let (accounts, mut settings) = (
            &self.release.service_accounts,
            serde_json::from_slice::<Value>(&std::fs::read(path)?)?,
        );
        let issuer = self.add_identity_provider(&mut settings).await?.unwrap_or_default();
        let issuer = issuer.trim_start_matches("https://").trim_end_matches('/');
        for (name, ServiceAccountRole { namespace, service_account, policies }) in &accounts.roles {
            ensure!(
                settings["roles"][name].is_null(),
                "the role {name} is in apply and in serviceAccounts"
            );
            let claims = json!({
                format!("{issuer}:aud"): accounts.audience,
                format!("{issuer}:sub"): format!("system:serviceaccount:{namespace}:{service_account}"),
            });
            let statement = json!({
                "Effect": "Allow",
                "Principal": { "Federated": issuer },
                "Action": "sts:AssumeRoleWithWebIdentity",
                "Condition": { "StringEquals": claims },
            });
            settings["roles"][name] = json!({ "policies": policies, "trust": { "Version": "2012-10-17", "Statement": [statement] } });
        }
        parse_apply_file(settings.clone()).context("in the value apply")?;
        if settings == json!({}) && self.load_service_accounts().await?.is_empty() {
            return Ok(());
        }
        let (has_holders, has_unsealer) =
            (!self.release.holders.is_empty(), !self.release.unsealers.is_empty());
        let serves = self.seal_statuses().await?.iter().any(|it| it.state() == NodeState::Unsealed);
        if !(serves || has_holders && has_unsealer) {
            eprintln!(
                "the settings are not applied yet: unseal the cluster, then run `helm upgrade`"
            );
            return Ok(());
        }
        ensure!(
            has_holders || self.administrator_client().await?.is_some(),
            self.missing_token_message()
        );
        retry_until_available("the cluster", async || {
            let Some(client) = self.administrator_client().await? else { return Ok(None) };
            if self.has_lost_all_volumes().await? {
                return Ok(Some(()));
            }
            // Check again, because before the upgrade the nodes may have been sealed or stopped.
            self.require_same_holders().await?;
            let mut settings = self.without_paused_settings(settings.clone(), &client).await?;
            let subjects = accounts.roles.iter().map(|(name, role)| {
                (name.clone(), format!("{}:{}", role.namespace, role.service_account))
            });
            let removals =
                self.close_removed_roles(subjects.collect(), &mut settings, &client).await?;
            let file = parse_apply_file(settings)?;
            apply_and_list(&file, &client, environment, output).await?;
            self.finish_account_removals(removals, &client).await.map(Some)
        })
        .await
    }

    /// Applies only the identity provider, to refresh its keys. Other settings that people changed
    /// since the last upgrade are left alone.
    pub(super) async fn renew_identity_provider(
        &self,
        environment: &Environment,
        output: Output,
    ) -> anyhow::Result<()> {
        let mut settings = json!({});
        if self.release.restore.enabled
            || self.add_identity_provider(&mut settings).await?.is_none()
        {
            return Ok(());
        }
        let (file, client) = (
            parse_apply_file(settings)?,
            self.administrator_client().await?.with_context(|| self.missing_token_message())?,
        );
        apply_and_list(&file, &client, environment, output).await
    }
}

/// Validates the Helm chart's settings as a file for `strongroom apply`.
fn parse_apply_file(settings: Value) -> anyhow::Result<File> {
    let file = serde_json::from_value::<File>(settings)?
        .validate_and_load(Path::new("/"), read_document)?;
    file.refuse_fixed_material().map(|()| file)
}
