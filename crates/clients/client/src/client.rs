//! The client, with the operations that any node of the cluster can serve.

use std::{fmt, future::Future, sync::Arc, time::Duration};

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
        CreateKeyRequest, CreateKeyResponse, DecryptRequest, DecryptResponse, EventFilter,
        RevokeTokenRequest, RevokeTokenResponse,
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
    /// If set, changes go to this recorder instead of the cluster.
    pub(crate) recorder: Option<crate::ChangeRecorder>,
    /// If set, each change that succeeds is noted here.
    pub(crate) sent_changes: Option<crate::SentChanges>,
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
            recorder: None,
            sent_changes: None,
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

    /// Returns a clone of this client that sends only reads. Every change fails, and `recorder`
    /// keeps the first.
    #[doc(hidden)]
    #[must_use]
    pub fn recording(&self, recorder: &crate::ChangeRecorder) -> Self {
        let nodes = self.nodes.iter().map(|node| node.recording(recorder)).collect();
        Self { nodes, recorder: Some(recorder.clone()), ..self.clone() }
    }

    /// Returns a clone of this client that notes each successful change in `sent`.
    #[doc(hidden)]
    #[must_use]
    pub fn noting_changes(&self, sent: &crate::SentChanges) -> Self {
        Self { sent_changes: Some(sent.clone()), ..self.clone() }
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
