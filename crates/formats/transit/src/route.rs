//! Finds the operation that a request's method, path and query ask for.

use serde_json::{Value, json};
use strongroom_operations::Operation;

use crate::{TransitError, quoted};

/// An operation of the transit API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransitOperation {
    Encrypt,
    Decrypt,
    Rewrap,
    DataKey,
    WrappedDataKey,
    CreateKey,
    ReadKey,
    ListKeys,
    RotateKey,
    ConfigureKey,
    DeleteKey,
    LookUpToken,
    RenewToken,
    /// `sys/health`, `sys/seal-status` or `sys/init`, which also answer while a node is sealed.
    Health(HealthQuery),
    Leader,
}

/// How a client wants to be told a node's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HealthQuery {
    /// The HTTP statuses for a node that serves, is sealed, or is not initialised.
    statuses: [u16; 3],
    /// Whether the method is HEAD, so that the response has no body.
    is_head: bool,
}

impl HealthQuery {
    /// Returns the HTTP status and the body that report a node's state.
    #[must_use]
    pub fn answer(self, is_initialised: bool, is_sealed: bool) -> (u16, Option<Value>) {
        let state = if is_initialised { usize::from(is_sealed) } else { 2 };
        let body = json!({
            "initialized": is_initialised,
            "sealed": is_sealed,
            "standby": false,
            "type": "shamir",
            "version": env!("CARGO_PKG_VERSION"),
        });
        (self.statuses[state], (!self.is_head).then_some(body))
    }

    /// Reads the query of `sys/health`. Its other parameters are about standby nodes, and every
    /// unsealed node here is active.
    fn parse(query: &str, is_head: bool) -> Result<Self, TransitError> {
        let mut statuses = [200, 503, 501];
        for (name, value) in query.split('&').filter_map(|pair| pair.split_once('=')) {
            let names = ["activecode", "sealedcode", "uninitcode"];
            let Some(state) = names.iter().position(|it| *it == name) else { continue };
            let status = value.parse().ok().filter(|it| (200..600).contains(it));
            statuses[state] = status
                .ok_or_else(|| TransitError::invalid(format!("{name} must be an HTTP status")))?;
        }
        Ok(Self { statuses, is_head })
    }
}

impl TransitOperation {
    /// Returns the operation and the key's name, which is empty if the path has none. Returns
    /// `None` if the path is not one of Vault's.
    ///
    /// # Errors
    ///
    /// If the cluster does not have the operation. The message says what to use instead.
    #[must_use]
    pub fn from_request_line<'a>(
        method: &str,
        path: &'a str,
        query: &str,
    ) -> Option<Result<(Self, &'a str), TransitError>> {
        path.strip_prefix("/v1/").map(|path| Self::find(method, path, query))
    }

    fn find<'a>(method: &str, path: &'a str, query: &str) -> Result<(Self, &'a str), TransitError> {
        let segments: Vec<_> = path.split('/').filter(|it| !it.is_empty()).take(8).collect();
        let is_list = |pair: &str| matches!(pair, "list=true" | "list=True" | "list=1");
        let is_head = method == "HEAD";
        let method = match method {
            "GET" if query.split('&').any(is_list) => "LIST",
            "PUT" => "POST",
            method => method,
        };
        let found = match (method, segments.as_slice()) {
            ("GET" | "HEAD", ["sys", "health"]) => {
                return Ok((Self::Health(HealthQuery::parse(query, is_head)?), ""));
            }
            ("GET", ["sys", "seal-status" | "init"]) => {
                (Self::Health(HealthQuery { statuses: [200; 3], is_head }), "")
            }
            ("GET", ["sys", "leader"]) => (Self::Leader, ""),
            ("GET" | "POST", ["auth", "token", "lookup-self"]) => (Self::LookUpToken, ""),
            ("POST", ["auth", "token", "renew-self"]) => (Self::RenewToken, ""),
            ("POST", ["transit", "encrypt", name]) => (Self::Encrypt, *name),
            ("POST", ["transit", "decrypt", name]) => (Self::Decrypt, *name),
            ("POST", ["transit", "rewrap", name]) => (Self::Rewrap, *name),
            ("POST", ["transit", "datakey", "plaintext", name]) => (Self::DataKey, *name),
            ("POST", ["transit", "datakey", "wrapped", name]) => (Self::WrappedDataKey, *name),
            ("LIST", ["transit", "keys"]) => (Self::ListKeys, ""),
            ("GET", ["transit", "keys", name]) => (Self::ReadKey, *name),
            ("POST", ["transit", "keys", name]) => (Self::CreateKey, *name),
            ("DELETE", ["transit", "keys", name]) => (Self::DeleteKey, *name),
            ("POST", ["transit", "keys", name, "rotate"]) => (Self::RotateKey, *name),
            ("POST", ["transit", "keys", name, "config"]) => (Self::ConfigureKey, *name),
            _ => return Err(unsupported(method, path, &segments)),
        };
        // These are the defaults of OpenBao's pages of a list, and of reading a public key.
        let asks_for_nothing = |pair: &str| matches!(pair, "" | "after=" | "limit=0" | "context=");
        match query.split('&').find(|pair| !asks_for_nothing(pair) && !is_list(pair)) {
            Some(pair) => {
                let name = quoted(pair.split('=').next().unwrap_or_default());
                Err(TransitError::invalid(format!("the query parameter {name} is not supported")))
            }
            None => Ok(found),
        }
    }

    /// Returns the name under which nodes and fronts count the request. It is that of the gRPC
    /// method which does the work, if there is only one.
    #[must_use]
    pub fn method_name(self) -> &'static str {
        match self {
            Self::Encrypt => Operation::Encrypt.name(),
            Self::Decrypt => Operation::Decrypt.name(),
            Self::Rewrap => Operation::ReEncrypt.name(),
            Self::DataKey => Operation::GenerateDataKey.name(),
            Self::WrappedDataKey => Operation::GenerateDataKeyWithoutPlaintext.name(),
            Self::CreateKey => Operation::CreateKey.name(),
            Self::ReadKey => Operation::DescribeKey.name(),
            Self::ListKeys => Operation::ListAliases.name(),
            Self::RotateKey => Operation::RotateKeyOnDemand.name(),
            Self::ConfigureKey | Self::DeleteKey => Self::KEY_CHANGE,
            Self::LookUpToken | Self::RenewToken => Operation::WhoAmI.name(),
            Self::Health(_) | Self::Leader => "Check",
        }
    }

    /// The name of the operations whose gRPC method depends on the request or the key.
    pub const KEY_CHANGE: &str = "TransitKeyChange";
}

/// Builds the refusal of a path or method that the cluster does not serve.
fn unsupported(method: &str, path: &str, segments: &[&str]) -> TransitError {
    let (status, advice) = match segments {
        ["transit", "encrypt" | "decrypt" | "rewrap" | "keys", _]
        | ["transit", "keys"]
        | ["transit", "keys", _, "rotate" | "config"]
        | ["transit", "datakey", "plaintext" | "wrapped", _] => {
            (405, "this path does not take that method")
        }
        ["auth", ..] => (404, "there are no logins. Send a Strongroom token as X-Vault-Token"),
        ["sys", ..] => (404, "manage the cluster with the command strongroom"),
        ["transit", "export" | "byok-export" | "backup", ..] => {
            (404, "keys can't be exported, because they never leave the cluster")
        }
        ["transit", "sign" | "verify" | "hmac" | "cmac" | "random", ..] => {
            (404, "signing, MACs and random bytes need the protocol of AWS KMS or gRPC")
        }
        ["transit", ..] => (
            404,
            "there are only encrypt, decrypt, rewrap, datakey and keys. Write \".\" for each \"/\" \
             in a key's alias",
        ),
        _ => (404, "the only mount is \"transit\". There is no KV or other secrets engine"),
    };
    let request = quoted(&format!("{method} {path}"));
    TransitError { status, message: format!("Strongroom does not support {request}: {advice}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(line: &str) -> Result<(TransitOperation, &str), TransitError> {
        let (method, uri) = line.split_once(' ').unwrap();
        let (path, query) = uri.split_once('?').unwrap_or((uri, ""));
        TransitOperation::from_request_line(method, path, query).unwrap()
    }

    #[test]
    fn each_way_of_asking_leads_to_the_same_operation() {
        for line in ["LIST /v1/transit/keys", "GET /v1/transit/keys/?list=true&after=&limit=0"] {
            assert_eq!(find(line), Ok((TransitOperation::ListKeys, "")));
        }
        for line in ["PUT /v1/transit/keys/rotate", "POST /v1/transit//keys/rotate"] {
            assert_eq!(find(line), Ok((TransitOperation::CreateKey, "rotate")));
        }
        assert_eq!(TransitOperation::from_request_line("GET", "/console", ""), None);
    }

    #[test]
    fn everything_else_is_refused_by_name() {
        for (line, status, words) in [
            ("POST /v1/auth/approle/login", 404, "no logins"),
            ("GET /v1/secret/data/a", 404, "no KV"),
            ("POST /v1/other/encrypt/a", 404, "the only mount"),
            ("GET /v1/transit/export/encryption-key/a", 404, "exported"),
            ("POST /v1/transit/sign/a/sha2-256", 404, "signing"),
            ("POST /v1/transit/keys/a/trim", 404, "keys/a/trim"),
            ("GET /v1/transit/encrypt/a", 405, "method"),
            ("LIST /v1/transit/keys?after=a", 400, "\"after\""),
            ("GET /v1/sys/health?sealedcode=1", 400, "sealedcode"),
        ] {
            let error = find(line).unwrap_err();
            assert!(error.status == status && error.message.contains(words), "{line}: {error:?}");
        }
    }

    #[test]
    fn a_health_check_chooses_its_statuses() {
        let statuses = |line| {
            let Ok((TransitOperation::Health(query), _)) = find(line) else { panic!("{line}") };
            [(true, false), (true, true), (false, true)].map(|it| query.answer(it.0, it.1).0)
        };
        assert_eq!(statuses("HEAD /v1/sys/health"), [200, 503, 501]);
        assert_eq!(statuses("GET /v1/sys/health?standbyok=true&sealedcode=299"), [200, 299, 501]);
        assert_eq!(statuses("GET /v1/sys/seal-status"), [200; 3]);
    }
}
