//! Requests to a provider in which the client authenticates itself (RFC 6749, section 2.3.1), and
//! the provider's refusals.
//!
//! Each client is registered for one method of sending its secret, and discovery does not say
//! which, so the methods are tried in turn. A provider checks the client first, so such a refusal
//! does not use up a code.

use reqwest::{StatusCode, header::CONTENT_TYPE};
use serde_json::Value;

use super::{LoginClient, LoginError, LoginTokens, form_encode};
use crate::fetch::{ProviderFetchError, https_client, read_body};

/// Maximum number of characters of a provider's error message that are shown.
const REASON_CHARS_MAX: usize = 500;

/// The method by which an OAuth client sends its id and secret.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ClientAuthMethod {
    /// `client_secret_basic`.
    Header,
    /// `client_secret_post`, or only the id of a client without a secret.
    Body,
    /// The header, plus the id in the body. Some providers need this, but Okta refuses it.
    HeaderAndId,
}

/// An identity provider's JSON response, of any status.
pub(super) struct ProviderResponse {
    /// The HTTP status with which the identity provider responded.
    status: StatusCode,
    /// The identity provider's JSON, with the client secret redacted from its error message.
    pub(super) body: Value,
}

impl ProviderResponse {
    /// Returns the OAuth error code, such as `invalid_client`, if the identity provider sent one.
    pub(super) fn error_code(&self) -> Option<&str> {
        self.body["error"].as_str()
    }

    /// Returns whether the response may mean that the client's authentication was refused, so that
    /// another method is worth trying.
    fn may_refuse_client(&self) -> bool {
        match self.error_code() {
            Some("invalid_client" | "invalid_request" | "unauthorized_client") => true,
            Some("authorization_pending" | "slow_down") => false,
            // Auth0 reports `access_denied` with this status.
            Some(_) => self.status == StatusCode::UNAUTHORIZED,
            None => matches!(self.status.as_u16(), 400 | 401 | 403),
        }
    }

    /// Describes why the identity provider refused, from its OAuth error code and description.
    fn reason(&self) -> String {
        let parts = [self.error_code(), self.body["error_description"].as_str()];
        match Vec::from_iter(parts.into_iter().flatten()).join(": ") {
            none if none.is_empty() => format!("status {}, and no reason", self.status),
            reason => format!("{reason:.REASON_CHARS_MAX$}"),
        }
    }

    /// Returns a field that every successful response has, or the provider's refusal as an error.
    pub(super) fn field(&self, name: &'static str) -> Result<String, LoginError> {
        match self.body[name].as_str() {
            Some(text) => Ok(text.to_owned()),
            None if self.status.is_success() && self.error_code().is_none() => {
                Err(LoginError::Missing(name))
            }
            None => Err(LoginError::Refused(self.reason())),
        }
    }

    /// Returns the ID token and any refresh token from the identity provider's response, or its
    /// refusal as an error.
    pub(super) fn tokens(&self) -> Result<LoginTokens, LoginError> {
        let (refresh, scope) = (self.field("refresh_token").ok(), self.field("scope").ok());
        Ok(LoginTokens { id: self.field("id_token")?, refresh, scope })
    }
}

impl LoginClient<'_> {
    /// Posts a form with client authentication. Tries the method `preferred` first, and updates it
    /// to the one that the provider accepted.
    pub(super) async fn exchange(
        &self,
        address: &str,
        form: &[(&str, &str)],
        preferred: &mut ClientAuthMethod,
    ) -> Result<ProviderResponse, LoginError> {
        if self.client_secret.is_empty() {
            return Ok(self.post(address, form, ClientAuthMethod::Body).await?);
        }
        let mut methods =
            [ClientAuthMethod::Header, ClientAuthMethod::Body, ClientAuthMethod::HeaderAndId];
        methods.sort_by_key(|method| method != preferred);
        let mut reasons = Vec::new();
        for method in methods {
            let reply = self.post(address, form, method).await?;
            if !reply.may_refuse_client() {
                *preferred = method;
                return Ok(reply);
            }
            // The provider's complaint about this unusual method would mislead, so leave it out.
            if method != ClientAuthMethod::HeaderAndId {
                reasons.push(reply.reason());
            }
        }
        reasons.dedup();
        let reasons = reasons.join("; ");
        Err(LoginError::Refused(format!("{reasons}. Check the client's id and secret")))
    }

    /// Posts a form to the identity provider once, sending the OAuth client's id and secret by the
    /// given method.
    async fn post(
        &self,
        address: &str,
        form: &[(&str, &str)],
        method: ClientAuthMethod,
    ) -> Result<ProviderResponse, ProviderFetchError> {
        let mut form = form.to_vec();
        let mut request = https_client(self.source.ca)?.post(address);
        if method != ClientAuthMethod::Header {
            form.push(("client_id", self.client_id));
        }
        if method != ClientAuthMethod::Body {
            // The id and secret must be URL-encoded before Basic authentication encodes them.
            request = request
                .basic_auth(url_encoded(self.client_id), Some(url_encoded(self.client_secret)));
        } else if !self.client_secret.is_empty() {
            form.push(("client_secret", self.client_secret));
        }

        let request = request
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form_encode(form));
        let response = request
            .send()
            .await
            .map_err(|source| ProviderFetchError::Request { url: address.to_owned(), source })?;
        let status = response.status();
        let mut body =
            serde_json::from_slice(&read_body(response, address).await?).unwrap_or_default();
        self.redact_secret(&mut body);
        Ok(ProviderResponse { status, body })
    }

    /// Redacts the client secret from a provider's error message, which may quote the request and
    /// which the console shows to anyone.
    fn redact_secret(&self, body: &mut Value) {
        let Some(Value::String(reason)) = body.get_mut("error_description") else { return };
        if self.client_secret.is_empty() {
            return;
        }
        let in_form = url_encoded(self.client_secret);
        let pair = format!("{}:{in_form}", url_encoded(self.client_id));
        let in_header = data_encoding::BASE64.encode(pair.as_bytes());
        for spelling in [in_header.as_str(), in_form.as_str(), self.client_secret] {
            *reason = reason.replace(spelling, "…");
        }
    }
}

/// Percent-encodes an OAuth client's id or secret as in a form.
fn url_encoded(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}
