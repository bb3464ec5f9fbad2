//! Signing in with a browser on another machine (RFC 8628).

use std::time::Duration;

use serde_json::Value;

use super::{Endpoints, Login, encoded};
use crate::fetch::{FetchError, body};

/// Between two polls, unless the provider says otherwise; also what `slow_down` adds.
const INTERVAL: Duration = Duration::from_secs(5);
const LIFETIME_MAX: Duration = Duration::from_secs(1800);

/// What the person needs for signing in.
pub struct DeviceCode {
    /// The page to open.
    pub address: String,
    /// The code to enter or confirm there.
    pub user_code: String,
    secret: String,
    interval: Duration,
    lifetime: Duration,
}

/// Why a device code led to no token.
#[derive(Debug, thiserror::Error)]
pub enum DeviceError {
    /// Its configuration names no endpoint for them.
    #[error("the identity provider has no device codes")]
    Unsupported,
    /// With the provider's words.
    #[error("the identity provider refused: {0}")]
    Refused(String),
    /// Nobody entered it in time.
    #[error("the code has expired")]
    Expired,
    /// The provider can't be reached.
    #[error(transparent)]
    Fetch(#[from] FetchError),
}

impl Login<'_> {
    /// Begins a sign-in.
    ///
    /// # Errors
    ///
    /// The provider gives no code.
    pub async fn device_code(&self, endpoints: &Endpoints) -> Result<DeviceCode, DeviceError> {
        let address = endpoints.device.as_ref().ok_or(DeviceError::Unsupported)?;
        let form = encoded([("client_id", self.client_id), ("scope", &self.scope())]);
        let answer = self.exchange(address, form).await?;
        let text = |name| field(&answer, name);
        let span = |name: &str| {
            answer[name]
                .as_u64()
                .map(|seconds| Duration::from_secs(seconds.max(1)).min(LIFETIME_MAX))
        };
        Ok(DeviceCode {
            // The last name is Google's.
            address: text("verification_uri_complete")
                .or(text("verification_uri"))
                .or(text("verification_url"))?,
            user_code: text("user_code")?,
            secret: text("device_code")?,
            interval: span("interval").unwrap_or(INTERVAL),
            lifetime: span("expires_in").unwrap_or(LIFETIME_MAX),
        })
    }

    /// Waits until the person has signed in, and returns the ID token.
    ///
    /// # Errors
    ///
    /// The person or the provider refuses, or the code expires.
    pub async fn device_token(
        &self,
        endpoints: &Endpoints,
        code: &DeviceCode,
    ) -> Result<String, DeviceError> {
        let form = encoded([
            ("grant_type", "urn:ietf:params:oauth:grant-type:device_code"),
            ("device_code", &code.secret),
            ("client_id", self.client_id),
        ]);
        let mut interval = code.interval;
        let polls = async {
            loop {
                // The provider can only be polled, and says how often (RFC 8628).
                tokio::time::sleep(interval).await;
                let answer = match self.exchange(&endpoints.token, form.clone()).await {
                    Err(FetchError::Request { source, .. }) if source.is_timeout() => {
                        interval *= 2;
                        continue;
                    }
                    answer => answer?,
                };
                match answer["error"].as_str() {
                    Some("authorization_pending") => {}
                    Some("slow_down") => interval += INTERVAL,
                    Some("expired_token") => return Err(DeviceError::Expired),
                    _ => return field(&answer, "id_token"),
                }
            }
        };
        tokio::time::timeout(code.lifetime, polls).await.unwrap_or(Err(DeviceError::Expired))
    }

    /// Errors are in the body, so the status does not count.
    async fn exchange(&self, address: &str, form: String) -> Result<Value, FetchError> {
        let sent = self.post(address, form)?.send().await;
        let response =
            sent.map_err(|source| FetchError::Request { url: address.to_owned(), source })?;
        Ok(serde_json::from_slice(&body(response, address).await?).unwrap_or_default())
    }
}

fn field(answer: &Value, name: &str) -> Result<String, DeviceError> {
    let text = |name: &str| answer[name].as_str().map(str::to_owned);
    text(name).ok_or_else(|| {
        let said = text("error_description").or(text("error"));
        DeviceError::Refused(said.unwrap_or_else(|| format!("its answer has no {name}")))
    })
}
