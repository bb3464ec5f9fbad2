//! Forms a cluster from the Helm chart's empty pods, with shares that only their holders can
//! decrypt.
//!
//! Progress is recorded in these Secrets:
//!
//! | Secret | key | meaning |
//! |---|---|---|
//! | `setup` | `init-token` | `init` may have been called |
//! | `setup` | `first-token` | the first administrator's token, until the jobs have their own |
//! | `shares` | | if it exists, `init` is never called again |
//! | `token` | `token` | the jobs' token, which shows that the cluster was unsealed |

use std::time::Duration;

use anyhow::{Context as _, ensure};
use data_encoding::BASE64;
use strongroom_client::{
    Client,
    proto::{ConfirmInitRequest, CreateTokenRequest, Holder, InitRequest, NodeState, Role},
};
use strongroom_share_encryption::AgeRecipient;

use super::{ChartJob, random_base64_secret, retry_until_available};
use crate::{commands::init, connect::on_first_available_node, shares};

impl ChartJob {
    /// Fails if the share holders or the threshold in the Helm values differ from the cluster's.
    /// Otherwise the values would wrongly suggest that they had changed who can unseal.
    pub(super) async fn require_same_holders(&self) -> anyhow::Result<()> {
        let release = &self.release;
        if release.holders.is_empty() {
            return Ok(());
        }
        let pairs = release.holders.iter().map(|(name, key)| (&**name, key.trim()));
        let wanted = strongroom_share_encryption::parse_holders(pairs)
            .map_err(|(at, error)| anyhow::anyhow!("holders, number {}: {error}", at + 1))?;
        if !self.fetch_release_secret("operator").await?.exists() {
            // This is a new release, so refuse a bad threshold before any pod starts. A restored
            // cluster has its threshold already.
            if !release.restore.enabled {
                shares::choose_threshold(release.holders.len().try_into()?, release.threshold)?;
            }
            return Ok(());
        }
        for state in
            self.seal_statuses().await?.iter().filter(|it| it.state() == NodeState::Unsealed)
        {
            let names =
                std::collections::BTreeSet::from_iter(state.holders.iter().map(|it| &it.name));
            ensure!(
                names.into_iter().eq(release.holders.keys())
                    && release.threshold.is_none_or(|threshold| threshold == state.threshold),
                "holders or threshold are not those of the cluster: change them with `strongroom rekey`, then in the values"
            );
            for holder in &state.holders {
                ensure!(
                    wanted.iter().any(|it| it.name == holder.name
                        && it.recipient.fingerprint() == holder.fingerprint),
                    "the share of {} is for another public key than the values have: run `strongroom rekey` with the new key first",
                    holder.name
                );
            }
        }
        Ok(())
    }

    /// Initialises the cluster on the Helm release's pods, creates the jobs' token and adds further
    /// members. Skips what is already done.
    pub(super) async fn form_cluster(&self) -> anyhow::Result<()> {
        if self.release.restore.enabled {
            eprintln!("the pods wait for a restore: see `helm get notes`");
            return Ok(());
        }
        if !self.fetch_release_secret("token").await?.exists() {
            if self.release.holders.is_empty() {
                eprintln!(
                    "there are no holders in the values: `helm get notes` says how to form the cluster"
                );
                return Ok(());
            }
            let operator = self.client(None).await?;
            if !self.fetch_release_secret("shares").await?.exists() {
                self.init_and_store_shares(&operator).await?;
            }
            if !self.release.unsealers.is_empty() {
                self.confirm_init(&operator).await?;
            } else if !self
                .seal_statuses()
                .await?
                .iter()
                .any(|it| it.state() == NodeState::Unsealed)
            {
                eprintln!("the cluster waits for its shares");
                return Ok(());
            }
            self.create_job_token().await?;
        }
        let mut setup = self.fetch_release_secret("setup").await?;
        if setup.text("first-token").is_some() {
            ["first-token", "init-token"].into_iter().for_each(|key| setup.remove(key));
            self.kubernetes.store_secret(&mut setup).await?;
        }
        if self.has_lost_all_volumes().await? {
            return Ok(());
        }
        retry_until_available("the cluster to take its members", async || {
            self.reconcile_members().await.map(Some)
        })
        .await
    }

    /// Initialises the cluster, and stores the encrypted shares and the first administrator's token
    /// in Kubernetes Secrets.
    async fn init_and_store_shares(&self, operator: &Client) -> anyhow::Result<()> {
        let (release, mut setup) = (&self.release, self.fetch_release_secret("setup").await?);
        let count = release.holders.len().try_into()?;
        let threshold = shares::choose_threshold(count, release.threshold)?;
        if setup.text("init-token").is_none() {
            setup.set("init-token", &random_base64_secret()?);
            self.kubernetes.store_secret(&mut setup).await?;
        }
        let holder = |(name, key): (&String, &String)| Holder {
            name: name.clone(),
            recipient: key.trim().to_owned(),
        };
        let request = InitRequest {
            holders: release.holders.iter().map(holder).collect(),
            shares: count,
            threshold,
            unsealers: release.unsealers.clone(),
            init_token: BASE64.decode(setup.text("init-token").unwrap_or_default().as_bytes())?,
            ..<_>::default()
        };
        let token_recipient = AgeRecipient::parse(
            release
                .holders
                .get(&release.token_holder)
                .context("tokenHolder is none of the holders")?
                .trim(),
        )?;
        let formed = retry_until_available("the nodes", async || {
            Ok(Some(init::form_cluster(operator, Duration::from_secs(30), request.clone()).await?))
        })
        .await?;
        shares::require_encrypted(&request.holders, formed.shares.iter().map(|it| it.as_str()))?;
        setup.set("first-token", &formed.administrator_token);
        self.kubernetes.store_secret(&mut setup).await?;
        let mut stored = self.fetch_release_secret("shares").await?;
        ensure!(!stored.exists(), "another job forms this cluster");
        for (file, share) in
            shares::share_file_names(&request.holders, request.shares).iter().zip(&formed.shares)
        {
            stored.set(file, &format!("{}\n", share.as_str()));
        }
        stored.set(
            "administrator-token.age",
            &format!("{}\n", token_recipient.encrypt(&formed.administrator_token)),
        );
        stored.set("seal-epoch", &formed.seal_epoch.to_string());
        self.kubernetes.store_secret(&mut stored).await?;
        eprintln!("the shares are in the Secret {}-shares, and were read back", release.name);
        Ok(())
    }

    /// Confirms `init` once the shares are stored, which allows the first unseal. The cluster
    /// refuses if the stored shares are not from the last `init`.
    async fn confirm_init(&self, operator: &Client) -> anyhow::Result<()> {
        let (setup, shares) =
            (self.fetch_release_secret("setup").await?, self.fetch_release_secret("shares").await?);
        let request = ConfirmInitRequest {
            init_token: BASE64.decode(
                setup.text("init-token").with_context(|| self.missing_token_message())?.as_bytes(),
            )?,
            seal_epoch: shares
                .text("seal-epoch")
                .context("the shares have no seal-epoch")?
                .parse()?,
        };
        let confirm =
            async |node: strongroom_client::Node| node.confirm_init(request.clone()).await;
        retry_until_available("the first unseal", async || {
            Ok(Some(on_first_available_node(operator, &confirm).await?))
        })
        .await
        .map(drop)
    }

    /// Creates and stores a separate administrator token for the jobs, so that the audit log
    /// distinguishes them from the first administrator.
    async fn create_job_token(&self) -> anyhow::Result<()> {
        let first = self
            .fetch_release_secret("setup")
            .await?
            .text("first-token")
            .with_context(|| self.missing_token_message())?;
        let (client, mut secret) =
            (self.client(Some(&first)).await?, self.fetch_release_secret("token").await?);
        let request = CreateTokenRequest {
            principal_name: "helm".to_owned(),
            role: Role::Administrator.into(),
            ttl_seconds: 0,
            ..Default::default()
        };
        let created = retry_until_available("the cluster to serve", async || {
            Ok(Some(client.create_token(request.clone()).await?))
        })
        .await?;
        secret.set("token", &created.token);
        self.kubernetes.store_secret(&mut secret).await
    }
}
