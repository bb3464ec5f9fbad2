//! Signs people in with an identity provider, using the authorization code flow (OpenID Connect
//! Core 1.0, section 3.1) with PKCE (RFC 7636).
//!
//! The browser gets a code from the provider, and this machine exchanges it for a token. Whoever
//! uses the token must still verify it.

mod device;
mod exchange;

use sha2::{Digest as _, Sha256};

pub use self::device::DeviceCode;
use self::exchange::ClientAuthMethod;
use crate::{
    ProviderFetchError, ProviderLocation, TokenClaims,
    fetch::{DiscoveryDocument, https_client},
};

/// The reason why a sign-in produced no token.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    /// The provider's discovery document has no endpoint for device codes.
    #[error("the identity provider has no device codes")]
    NoDeviceCodes,
    /// The provider refused, for the reason given.
    #[error("the identity provider refused: {0}")]
    Refused(String),
    /// A successful response lacks a field.
    #[error("the identity provider sent no {0}")]
    Missing(&'static str),
    /// Nobody entered the device code in time.
    #[error("the code has expired")]
    Expired,
    /// The provider can't be reached.
    #[error(transparent)]
    Fetch(#[from] ProviderFetchError),
}

/// The tokens from a successful sign-in. There is no `Debug`, because both are secrets.
pub struct LoginTokens {
    /// The ID token, which states who has signed in.
    pub id: String,
    /// The refresh token, which gets further ID tokens without user interaction.
    pub refresh: Option<String>,
    /// The scopes that the provider granted, separated by spaces. `None` if they are those that were
    /// requested (RFC 6749, section 5.1).
    pub scope: Option<String>,
}

/// This program's OAuth client registration at an identity provider, with which it signs people in.
#[derive(Clone, Copy)]
pub struct LoginClient<'a> {
    /// The issuer URL and CAs of the identity provider at which people sign in.
    pub source: ProviderLocation<'a>,
    /// The OAuth client id under which this program is registered at the identity provider.
    pub client_id: &'a str,
    /// The client secret, or empty if the client has none.
    pub client_secret: &'a str,
    /// The URL to which the provider redirects the browser.
    pub redirect_uri: &'a str,
    /// Additional scopes, separated by spaces. Some providers include groups only with the scope
    /// `groups`.
    pub scopes: &'a str,
}

/// The random values of one sign-in attempt. None may be reused.
pub struct LoginAttempt {
    /// The OAuth `state`, which comes back in the browser's redirect.
    pub state: String,
    /// The nonce, which comes back in the ID token.
    pub nonce: String,
    /// The PKCE verifier, which proves to the provider that the same program redeems the code.
    pub verifier: String,
}

/// What the provider must ask a person, even if it has a session with them.
#[derive(Clone, Copy)]
pub enum LoginPrompt {
    /// Whatever the provider finds necessary.
    Usual,
    /// The person's credentials.
    Credentials,
    /// Consent to the scopes. Without it, a provider may ignore `offline_access` (OpenID Connect Core
    /// 1.0, section 11).
    Consent,
}

/// An identity provider's sign-in endpoints, from its discovery document.
#[derive(Clone)]
pub struct LoginEndpoints {
    /// The URL of the identity provider's sign-in page, to which the browser is sent.
    authorization: String,
    /// The URL at which the identity provider exchanges codes and refresh tokens for ID tokens.
    token: String,
    /// The URL at which the identity provider issues device codes, if it supports that flow.
    device: Option<String>,
    /// The method of sending the OAuth client's id and secret that is tried first.
    client_auth: ClientAuthMethod,
}

impl LoginEndpoints {
    /// Fetches the endpoints from the provider's discovery document.
    pub async fn discover(source: ProviderLocation<'_>) -> Result<Self, ProviderFetchError> {
        let configuration =
            DiscoveryDocument::fetch(&https_client(source.ca)?, source.issuer).await?;
        let uri = |name| configuration.uri(name).map(str::to_owned);
        let takes =
            |method| configuration.list_contains("token_endpoint_auth_methods_supported", method);
        let is_only_post = takes("client_secret_post") && !takes("client_secret_basic");
        Ok(Self {
            client_auth: if is_only_post {
                ClientAuthMethod::Body
            } else {
                ClientAuthMethod::Header
            },
            authorization: uri("authorization_endpoint")?,
            token: uri("token_endpoint")?,
            device: uri("device_authorization_endpoint").ok(),
        })
    }
}

/// Encodes names and values as a URL query or form body, for an identity provider.
fn form_encode<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

/// Returns the PKCE challenge for a verifier, by the method `S256`.
fn pkce_challenge(verifier: &str) -> String {
    data_encoding::BASE64URL_NOPAD.encode(&Sha256::digest(verifier))
}

impl LoginClient<'_> {
    /// Returns the OAuth scopes to request: `openid profile email`, and any configured ones.
    #[must_use]
    pub fn scope(&self) -> String {
        format!("openid profile email {}", self.scopes).trim_end().to_owned()
    }

    /// Returns the URL of the provider's sign-in page, to send the browser to.
    #[must_use]
    pub fn authorization_url(
        &self,
        endpoints: &LoginEndpoints,
        attempt: &LoginAttempt,
        prompt: LoginPrompt,
    ) -> String {
        let address = &endpoints.authorization;
        let challenge = pkce_challenge(&attempt.verifier);
        let query = form_encode([
            ("response_type", "code"),
            ("scope", &self.scope()),
            ("client_id", self.client_id),
            ("redirect_uri", self.redirect_uri),
            ("state", &attempt.state),
            ("nonce", &attempt.nonce),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ]);
        let separator = if address.contains('?') { '&' } else { '?' };
        let prompt = match prompt {
            LoginPrompt::Usual => "",
            // `max_age` makes the provider report when the person entered their credentials.
            LoginPrompt::Credentials => "&prompt=login&max_age=60",
            LoginPrompt::Consent => "&prompt=consent",
        };
        format!("{address}{separator}{query}{prompt}")
    }

    /// Exchanges the authorization code from the browser's redirect for tokens.
    ///
    /// # Errors
    ///
    /// Fails if the provider refuses, or its token is not for this attempt.
    pub async fn redeem(
        &self,
        endpoints: &LoginEndpoints,
        code: &str,
        attempt: &LoginAttempt,
    ) -> Result<LoginTokens, LoginError> {
        let form = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", self.redirect_uri),
            ("code_verifier", &attempt.verifier),
        ];
        let tokens = self.request_tokens(endpoints, &form).await?;
        if TokenClaims::unverified(&tokens.id).first("nonce") != Some(&attempt.nonce) {
            return Err(LoginError::Missing("token for this sign-in"));
        }
        Ok(tokens)
    }

    /// Gets a new ID token without user interaction (OpenID Connect Core 1.0, section 12).
    ///
    /// `granted` names the scopes of the sign-in, if they are known. Without them, some providers
    /// leave claims such as `groups` out of the new token.
    ///
    /// # Errors
    ///
    /// Fails if the provider refuses, or sends no ID token.
    pub async fn refresh(
        &self,
        endpoints: &LoginEndpoints,
        refresh_token: &str,
        granted: Option<&str>,
    ) -> Result<LoginTokens, LoginError> {
        let mut form = vec![("grant_type", "refresh_token"), ("refresh_token", refresh_token)];
        form.extend(granted.map(|scope| ("scope", scope)));
        self.request_tokens(endpoints, &form).await
    }

    /// Posts a grant to the identity provider's token endpoint, and returns the ID and refresh
    /// tokens.
    async fn request_tokens(
        &self,
        endpoints: &LoginEndpoints,
        form: &[(&str, &str)],
    ) -> Result<LoginTokens, LoginError> {
        let mut client_auth = endpoints.client_auth;
        self.exchange(&endpoints.token, form, &mut client_auth).await?.tokens()
    }
}

/// Returns a human-readable name for a token's holder, without verifying the token.
#[must_use]
pub fn holder_display_name(token: &str) -> Option<String> {
    let claims = TokenClaims::unverified(token);
    let names = ["email", "preferred_username", "name", "sub"];
    let mut names = names.iter().filter_map(|name| claims.first(name));
    names.find(|name| !name.is_empty()).map(str::to_owned)
}

/// Returns the token holder's name as a valid session name, which the audit log shows.
#[must_use]
pub fn session_name(token: &str) -> String {
    const SESSION_NAME_CHARS_MAX: usize = 64;
    let name = holder_display_name(token).unwrap_or_default();
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_+=,.@-".contains(c);
    let name: String = name
        .chars()
        .map(|c| if is_allowed(c) { c } else { '-' })
        .take(SESSION_NAME_CHARS_MAX)
        .collect();
    if name.len() < 2 { format!("console-{name}") } else { name }
}
