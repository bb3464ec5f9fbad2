//! A test client for the transit API.

use std::net::SocketAddr;

use serde_json::Value;

use crate::{AwsClient, Cluster};

/// Sends requests to one node or front with one token.
#[derive(Clone)]
pub struct TransitClient {
    http: reqwest::Client,
    address: SocketAddr,
    token: String,
}

impl TransitClient {
    /// Creates a client for a node or front of `cluster`.
    pub fn new(cluster: &Cluster, address: SocketAddr, token: &str) -> anyhow::Result<Self> {
        let ca = std::fs::read(cluster.pki().ca_path())?;
        let http = AwsClient::new(&ca, address, Default::default())?.http;
        Ok(Self { http, address, token: token.to_owned() })
    }

    /// Sends a request such as `PUT transit/keys/a`, as Ceph does: with the token twice, and without
    /// a content type. Returns the status and the body, which is null if it is empty.
    pub async fn send(&self, line: &str, body: Value) -> anyhow::Result<(u16, Value)> {
        let (method, path) = line.split_once(' ').unwrap_or(("POST", line));
        let url = format!("https://{}/v1/{path}", self.address);
        let request = self.http.request(method.parse()?, url);
        let request =
            request.header("X-Vault-Token", &self.token).header("X-Vault-Token", &self.token);
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let response = request.body(body).send().await?;
        let (status, body) = (response.status().as_u16(), response.bytes().await?);
        Ok((status, if body.is_empty() { Value::Null } else { serde_json::from_slice(&body)? }))
    }

    /// Sends a request that must succeed, and returns the `data` of its response.
    pub async fn data(&self, line: &str, body: Value) -> anyhow::Result<Value> {
        let (status, mut body) = self.send(line, body).await?;
        anyhow::ensure!(matches!(status, 200 | 204), "{line}: {status} {body}");
        Ok(body.get_mut("data").map(Value::take).unwrap_or_default())
    }

    /// Sends a request that must be refused with this status, and with these words in its error.
    pub async fn refused(
        &self,
        line: &str,
        body: Value,
        status: u16,
        words: &str,
    ) -> anyhow::Result<()> {
        let found = self.send(line, body).await?;
        let message = found.1["errors"][0].as_str().unwrap_or_default();
        anyhow::ensure!(found.0 == status && message.contains(words), "{line}: {found:?}");
        Ok(())
    }
}
