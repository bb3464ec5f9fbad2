//! Verifies the tokens of OpenID Connect identity providers, and signs people in with them.
//!
//! A [`ProviderKeySet`] contains a provider's public keys, and verifies tokens without I/O or a
//! clock. [`ProviderKeyCache`] fetches these keys from the provider and caches them.

mod cache;
mod claims;
mod fetch;
#[cfg(test)]
mod fuzz;
mod keys;
mod login;
mod loopback;
mod token;

pub use cache::ProviderKeyCache;
pub use claims::TokenClaims;
pub use fetch::{ProviderFetchError, ProviderLocation, fetch_keys};
pub use keys::{NoSigningKeys, ProviderKeySet};
pub use login::{
    DeviceCode, LoginAttempt, LoginClient, LoginEndpoints, LoginError, LoginPrompt, LoginTokens,
    holder_display_name, session_name,
};
pub use loopback::RedirectListener;
pub use token::{TokenError, TokenExpectations, TokenIdentity, unverified_issuer};
