//! Signs in with a browser on another machine, using the device authorization flow (RFC 8628).

use std::time::Duration;

use super::{
    ClientAuthMethod, LoginClient, LoginEndpoints, LoginError, LoginTokens, pkce_challenge,
};
use crate::fetch::ProviderFetchError;

/// The default time between two polls, and also what `slow_down` adds to it.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How long a device sign-in is polled at most, whatever lifetime the identity provider states.
const DEVICE_CODE_LIFETIME_MAX: Duration = Duration::from_mins(30);

/// A device sign-in in progress: the page and code to show the person, and what is needed to poll
/// for the result.
pub struct DeviceCode {
    /// The URL of the page to open.
    pub address: String,
    /// The code to enter or confirm there.
    pub user_code: String,
    /// The secret with which this program polls the identity provider for the sign-in's tokens.
    device_code: String,
    pkce_verifier: String,
    /// The method of sending the OAuth client's id and secret that the provider accepted when it
    /// issued the code.
    client_auth: ClientAuthMethod,
    poll_interval: Duration,
    /// How long the person has to complete the device sign-in.
    lifetime: Duration,
}

impl LoginClient<'_> {
    /// Starts a device sign-in. `pkce_verifier` must be a new random string.
    ///
    /// # Errors
    ///
    /// Fails if the provider issues no code.
    pub async fn start_device_login(
        &self,
        endpoints: &LoginEndpoints,
        pkce_verifier: String,
    ) -> Result<DeviceCode, LoginError> {
        let address = endpoints.device.as_ref().ok_or(LoginError::NoDeviceCodes)?;
        // Keycloak can demand PKCE here. Others must ignore it (RFC 8628, section 3.1).
        let form = [
            ("scope", &*self.scope()),
            ("code_challenge", &pkce_challenge(&pkce_verifier)),
            ("code_challenge_method", "S256"),
        ];
        // Dex reads only the body here, and refuses a client only after the person has signed in.
        let mut client_auth = ClientAuthMethod::Body;
        let reply = self.exchange(address, &form, &mut client_auth).await?;

        let span = |name: &str| {
            reply.body[name]
                .as_u64()
                .map(|seconds| Duration::from_secs(seconds.max(1)).min(DEVICE_CODE_LIFETIME_MAX))
        };
        Ok(DeviceCode {
            // Google uses the name `verification_url`.
            address: reply
                .field("verification_uri_complete")
                .or(reply.field("verification_uri"))
                .or(reply.field("verification_url"))?,
            user_code: reply.field("user_code")?,
            device_code: reply.field("device_code")?,
            pkce_verifier,
            client_auth,
            poll_interval: span("interval").unwrap_or(POLL_INTERVAL),
            lifetime: span("expires_in").unwrap_or(DEVICE_CODE_LIFETIME_MAX),
        })
    }

    /// Polls the provider until the person has signed in.
    ///
    /// # Errors
    ///
    /// Fails if the person or the provider refuses, or the code expires.
    pub async fn poll_device_login(
        &self,
        endpoints: &LoginEndpoints,
        code: &DeviceCode,
    ) -> Result<LoginTokens, LoginError> {
        let form = [
            ("grant_type", "urn:ietf:params:oauth:grant-type:device_code"),
            ("device_code", &code.device_code),
            ("code_verifier", &code.pkce_verifier),
        ];
        let mut interval = code.poll_interval;
        let mut client_auth = code.client_auth;
        let polls = async {
            loop {
                // The provider can only be polled, and says how often (RFC 8628).
                tokio::time::sleep(interval).await;
                let reply = match self.exchange(&endpoints.token, &form, &mut client_auth).await {
                    Err(LoginError::Fetch(ProviderFetchError::Request { source, .. }))
                        if source.is_timeout() =>
                    {
                        interval *= 2;
                        continue;
                    }
                    reply => reply?,
                };
                match reply.error_code() {
                    Some("authorization_pending") => {}
                    Some("slow_down") => interval += POLL_INTERVAL,
                    Some("expired_token") => return Err(LoginError::Expired),
                    _ => return reply.tokens(),
                }
            }
        };
        tokio::time::timeout(code.lifetime, polls).await.unwrap_or(Err(LoginError::Expired))
    }
}
