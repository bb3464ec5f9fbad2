//! The part of Vault's transit API that the cluster serves: paths, request bodies and ciphertexts.
//!
//! Whatever a request asks for and the cluster does not do is refused by name. `docs/integrations/transit.md`
//! lists the differences from Vault and OpenBao.

mod fields;
#[cfg(test)]
mod fuzz;
mod mapping;
mod request;
mod route;

use serde_json::{Value, json};

pub use self::{
    mapping::{Ciphertext, alias_for_name, name_for_alias},
    request::{Batch, CryptoInput, CryptoItem, CryptoRequest, KeySettings},
    route::{HealthQuery, TransitOperation},
};

/// A refusal in the form that Vault's clients expect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransitError {
    /// The HTTP status.
    pub status: u16,
    /// The message. It is empty for a key or list that does not exist.
    pub message: String,
}

impl TransitError {
    /// Creates the error for a request that is wrong.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self { status: 400, message: message.into() }
    }

    /// Returns the body of the response.
    #[must_use]
    pub fn body(&self) -> Value {
        json!({ "errors": Vec::from_iter(Some(&self.message).filter(|it| !it.is_empty())) })
    }
}

/// Wraps the data of a successful response in the fields that all of Vault's responses have.
#[must_use]
pub fn envelope(request_id: &str, data: Value, warnings: &[String]) -> Value {
    let mut envelope = json!({
        "request_id": request_id,
        "lease_id": "",
        "renewable": false,
        "lease_duration": 0,
        "wrap_info": null,
        "warnings": Some(warnings).filter(|it| !it.is_empty()),
        "auth": null,
    });
    envelope["data"] = data;
    envelope
}

/// Returns the start of a caller's text, to quote in a message.
fn quoted(text: &str) -> String {
    format!("{:?}", &text[..text.floor_char_boundary(80)])
}
