//! Signing people in with a provider: the authorization code flow (OpenID Connect Core 1.0, section 3.1) with PKCE (RFC
//! 7636).
//!
//! The browser gets a code from the provider, and this machine exchanges it for a token. Whoever uses the token must
//! still verify it.

mod device;

use reqwest::header::CONTENT_TYPE;
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};

pub use self::device::{DeviceCode, DeviceError};
use crate::{
    FetchError, Source,
    fetch::{Configuration, client, read},
};

/// This program, as a provider knows it.
#[derive(Clone, Copy)]
pub struct Login<'a> {
    /// The provider.
    pub source: Source<'a>,
    /// Id of the client.
    pub client_id: &'a str,
    /// Its secret; empty: it has none.
    pub client_secret: &'a str,
    /// Where the browser comes back to.
    pub redirect_uri: &'a str,
    /// Further scopes, with spaces between them. Some providers name groups only for `groups`.
    pub scopes: &'a str,
}

/// Random texts for one sign-in. Each must be new.
pub struct Attempt {
    /// Comes back with the browser.
    pub state: String,
    /// Comes back in the token.
    pub nonce: String,
    /// Proves to the provider that the same program asks for the token.
    pub verifier: String,
}

/// Where a provider signs people in.
#[derive(Clone)]
pub struct Endpoints {
    authorization: String,
    token: String,
    device: Option<String>,
}

impl Endpoints {
    /// Asks the provider.
    ///
    /// # Errors
    ///
    /// [`FetchError`].
    pub async fn get(source: Source<'_>) -> Result<Self, FetchError> {
        let configuration = Configuration::get(&client(source.ca)?, source.issuer).await?;
        let uri = |name| configuration.uri(name).map(str::to_owned);
        Ok(Self {
            authorization: uri("authorization_endpoint")?,
            token: uri("token_endpoint")?,
            device: uri("device_authorization_endpoint").ok(),
        })
    }
}

fn encoded<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

impl Login<'_> {
    fn scope(&self) -> String {
        format!("openid profile email {}", self.scopes).trim_end().to_owned()
    }

    fn post(&self, address: &str, body: String) -> Result<reqwest::RequestBuilder, FetchError> {
        let client = client(self.source.ca)?;
        let form = "application/x-www-form-urlencoded";
        let mut request = client.post(address).header(CONTENT_TYPE, form).body(body);
        if !self.client_secret.is_empty() {
            // Both are encoded first (RFC 6749, section 2.3.1).
            let part =
                |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
            request = request.basic_auth(part(self.client_id), Some(part(self.client_secret)));
        }
        Ok(request)
    }

    /// The page of the provider to which the browser is sent. With `again`, people must give their credentials even if
    /// the provider still knows them.
    #[must_use]
    pub fn address(&self, endpoints: &Endpoints, attempt: &Attempt, again: bool) -> String {
        let address = &endpoints.authorization;
        let challenge = Sha256::digest(attempt.verifier.as_bytes());
        let challenge = data_encoding::BASE64URL_NOPAD.encode(&challenge);
        let query = encoded([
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
        // The second one has the provider say when they gave them.
        let again = if again { "&prompt=login&max_age=60" } else { "" };
        format!("{address}{separator}{query}{again}")
    }

    /// Exchanges the code that the browser brought for a token. `None` if the token is not for this attempt.
    ///
    /// # Errors
    ///
    /// [`FetchError`].
    pub async fn redeem(
        &self,
        endpoints: &Endpoints,
        code: &str,
        attempt: &Attempt,
    ) -> Result<Option<String>, FetchError> {
        let address = endpoints.token.as_str();
        let body = encoded([
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", self.redirect_uri),
            ("client_id", self.client_id),
            ("code_verifier", &attempt.verifier),
        ]);
        let request = self.post(address, body)?;
        let answer: Value =
            serde_json::from_slice(&read(request, address).await?).unwrap_or_default();
        let token = answer.get("id_token").and_then(Value::as_str);
        Ok(token.filter(|token| nonce_of(token) == Some(attempt.nonce.clone())).map(str::to_owned))
    }
}

/// The nonce that a token names; nothing is verified.
fn nonce_of(token: &str) -> Option<String> {
    let claims: Map<String, Value> = jsonwebtoken::dangerous::insecure_decode_claims(token).ok()?;
    claims.get("nonce")?.as_str().map(str::to_owned)
}

/// A name for the holder of a token, for people; nothing is verified.
#[must_use]
pub fn name_of(token: &str) -> Option<String> {
    let claims: Map<String, Value> = jsonwebtoken::dangerous::insecure_decode_claims(token).ok()?;
    let names = ["email", "preferred_username", "name", "sub"];
    let mut names = names.iter().filter_map(|name| claims.get(*name)?.as_str());
    names.find(|name| !name.is_empty()).map(str::to_owned)
}

/// When the holder of a token gave credentials to the provider, Unix seconds; nothing is verified.
#[must_use]
pub fn authenticated_at(token: &str) -> Option<u64> {
    let claims: Map<String, Value> = jsonwebtoken::dangerous::insecure_decode_claims(token).ok()?;
    claims.get("auth_time")?.as_u64()
}

/// The person's name as that of a session, which the audit log shows.
#[must_use]
pub fn session_name(token: &str) -> String {
    const CHARS_MAX: usize = 64;
    let name = name_of(token).unwrap_or_default();
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_+=,.@-".contains(c);
    let name: String =
        name.chars().map(|c| if is_allowed(c) { c } else { '-' }).take(CHARS_MAX).collect();
    if name.len() < 2 { format!("console-{name}") } else { name }
}
