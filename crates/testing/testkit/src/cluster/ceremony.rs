//! `init`, unsealing, and the tokens and key that tests use.

use std::sync::Arc;

use futures::future::try_join_all;
use strongroom_wire::v1::{InitRequest, InitResponse, Role};

use super::Cluster;
use crate::{
    caller::{Caller, ExplainFailure as _},
    node::Node,
    pki::TestIdentity,
};

/// The shares and tokens from a cluster's `init`.
#[derive(Clone)]
pub struct InitSecrets {
    /// All shares, as text.
    pub shares: Vec<String>,
    /// The number of shares needed to unseal.
    pub threshold: usize,
    /// Bearer token of the first administrator.
    pub administrator_token: String,
    /// The token with which `init` can be retried.
    pub init_token: Vec<u8>,
    /// The number of the root key.
    pub seal_epoch: u64,
}

impl InitSecrets {
    /// Returns just enough shares to unseal a node.
    #[must_use]
    pub fn threshold_shares(&self) -> &[String] {
        &self.shares[..self.threshold]
    }
}

/// A token for each fixed role and one key, for tests to work with.
#[derive(Clone)]
pub struct TestTenant {
    /// Token of the first administrator.
    pub administrator: String,
    /// Token of a user.
    pub user: String,
    /// Token of an auditor.
    pub auditor: String,
    /// Id of the test key.
    pub key_id: String,
}

impl Cluster {
    /// Calls `Init` on `node` as an operator, with this init token. Does not remember the result.
    pub async fn call_init(
        &self,
        node: &Node,
        init_token: &[u8],
    ) -> Result<InitResponse, tonic::Status> {
        self.send_init(node, init_token, false).await
    }

    async fn send_init(
        &self,
        node: &Node,
        init_token: &[u8],
        allow_absent: bool,
    ) -> Result<InitResponse, tonic::Status> {
        let operator = node
            .caller_as(TestIdentity::Operator)
            .map_err(|error| tonic::Status::internal(format!("{error:#}")))?;
        let request = InitRequest {
            shares: self.shares.0,
            threshold: self.shares.1,
            init_token: init_token.to_vec(),
            allow_absent,
            ..InitRequest::default()
        };
        operator.seal().init(request).await.map(tonic::Response::into_inner)
    }

    /// Initialises the cluster on node 1, and remembers the shares and tokens. Every node is sealed
    /// afterwards.
    pub async fn init(&self) -> anyhow::Result<InitSecrets> {
        let init_token = rand::random::<[u8; 32]>().to_vec();
        let response = self.call_init(self.node(1), &init_token).await;
        let response = response.explain("Init on node 1")?;
        Ok(self.remember_init_response(init_token, response))
    }

    /// Like [`Cluster::init`], but on the given node, and while a minority of the members has never
    /// been started.
    pub async fn init_without_absent(&self, node: &Node) -> anyhow::Result<InitSecrets> {
        let init_token = rand::random::<[u8; 32]>().to_vec();
        let response = self.send_init(node, &init_token, true).await;
        let response = response.explain("Init with absent members")?;
        Ok(self.remember_init_response(init_token, response))
    }

    /// Remembers the shares and tokens in an `Init` response, and returns them.
    pub fn remember_init_response(
        &self,
        init_token: Vec<u8>,
        response: InitResponse,
    ) -> InitSecrets {
        let ceremony = InitSecrets {
            shares: response.shares,
            threshold: usize::try_from(self.shares.1).expect("at most 255"),
            administrator_token: response.administrator_token,
            init_token,
            seal_epoch: response.seal_epoch,
        };
        self.remember_init_secrets(ceremony.clone());
        ceremony
    }

    /// Remembers the shares and tokens of an `init` that was run by other means.
    pub fn remember_init_secrets(&self, ceremony: InitSecrets) {
        *self.ceremony.lock() = Some(ceremony);
    }

    /// Returns the shares and tokens from `init`.
    ///
    /// # Panics
    ///
    /// Panics before [`Cluster::init`].
    #[must_use]
    pub fn init_secrets(&self) -> InitSecrets {
        self.ceremony.lock().clone().expect("the cluster was initialised by the test")
    }

    /// Unseals all running nodes concurrently.
    pub async fn unseal_all(&self) -> anyhow::Result<()> {
        self.unseal_all_but(&[]).await
    }

    /// Unseals all running nodes except those with these ids.
    pub async fn unseal_all_but(&self, ids: &[u64]) -> anyhow::Result<()> {
        let ceremony = self.init_secrets();
        let mut rest = self.running();
        rest.retain(|node| !ids.contains(&node.id));
        try_join_all(rest.iter().map(|node| node.unseal(ceremony.threshold_shares()))).await?;
        Ok(())
    }

    /// Unseals one node with as many shares as are needed.
    pub async fn unseal(&self, node: &Node) -> anyhow::Result<()> {
        node.unseal(self.init_secrets().threshold_shares()).await
    }

    /// Restarts and unseals a node. If it is running, it is killed first.
    pub async fn restart_and_unseal(&self, node: &Arc<Node>) -> anyhow::Result<()> {
        node.restart().await?;
        self.unseal(node).await
    }

    /// Returns the test's tokens and key, and creates them on the first call.
    pub async fn tenant(&self) -> anyhow::Result<TestTenant> {
        if let Some(tenant) = self.tenant.lock().clone() {
            return Ok(tenant);
        }
        let administrator = self.init_secrets().administrator_token;
        let caller = self.administrator(self.node(1));
        if self.namespaces.is_some() {
            // Members with addresses of their own are no trial.
            let acceptance = serde_json::json!({ "risk_id": "backups", "reason": "a test" });
            caller.call("Cluster/AcceptRisk", acceptance).await.explain("no backups")?;
        }
        let tenant = TestTenant {
            user: caller.create_token("application", Role::User).await.explain("a token")?.token,
            auditor: caller.create_token("auditor", Role::Auditor).await.explain("a token")?.token,
            key_id: caller.create_key("the tests' key").await.explain("a key")?,
            administrator,
        };
        *self.tenant.lock() = Some(tenant.clone());
        Ok(tenant)
    }

    /// Returns a client that calls `node` as the first administrator.
    #[must_use]
    pub fn administrator(&self, node: &Node) -> Caller {
        node.caller().with_token(&self.init_secrets().administrator_token)
    }
}
