//! Tokens of an identity provider begin sessions, with keys that the cluster stores or gets from the provider.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use aws_lc_rs::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair},
};
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode, jwk::Jwk};
use parking_lot::Mutex;
use rustls::{ServerConfig, pki_types::PrivatePkcs8KeyDer};
use serde_json::{Value, json};
use strongroom_testkit::{Caller, Cluster, ExplainFailure as _, StatusExt as _};
use strongroom_wire::v1::{
    AssumeRoleWithWebIdentityRequest, CreateRoleRequest, DeleteIdentityProviderRequest,
    IdentityProvider, PutIdentityProviderRequest, WhoAmIRequest,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
};
use tokio_rustls::TlsAcceptor;

/// Year 2100.
const LATER: u64 = 4_102_444_800;

/// The key of an identity provider.
pub(crate) struct Key {
    id: &'static str,
    key: EncodingKey,
}

impl Key {
    pub(crate) fn new(id: &'static str) -> Self {
        let random = SystemRandom::new();
        let key = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).unwrap();
        Self { id, key: EncodingKey::from_ec_der(key.as_ref()) }
    }

    pub(crate) fn set(&self) -> Value {
        let mut jwk = Jwk::from_encoding_key(&self.key, Algorithm::ES256).unwrap();
        jwk.common.key_id = Some(self.id.to_owned());
        json!({ "keys": [jwk] })
    }

    fn token(&self, issuer: &str, subject: &str) -> String {
        self.sign(json!({"iss": issuer, "sub": subject, "aud": "strongroom"}))
    }

    pub(crate) fn sign(&self, mut claims: Value) -> String {
        claims["exp"] = LATER.into();
        let header = Header { kid: Some(self.id.to_owned()), ..Header::new(Algorithm::ES256) };
        encode(&header, &claims, &self.key).unwrap()
    }
}

/// A provider that serves its configuration and its keys.
struct Provider {
    issuer: String,
    /// Its certificate, PEM.
    ca: String,
    keys: Arc<Mutex<Value>>,
}

impl Provider {
    async fn start(keys: Value) -> Self {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![made.cert.der().clone()], key.into())
            .unwrap();
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let anywhere = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let listener = TcpListener::bind(anywhere).await.unwrap();
        let issuer = format!("https://{}/realm", listener.local_addr().unwrap());
        let keys = Arc::new(Mutex::new(keys));
        let (own, shared) = (issuer.clone(), Arc::clone(&keys));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(mut stream) = acceptor.accept(stream).await else { continue };
                let mut request = [0; 4096];
                let read = stream.read(&mut request).await.unwrap_or(0);
                let request = String::from_utf8_lossy(&request[..read]).into_owned();
                let body = if request.starts_with("GET /realm/.well-known/openid-configuration ") {
                    json!({"issuer": own, "jwks_uri": format!("{own}/keys")})
                } else {
                    shared.lock().clone()
                };
                let body = body.to_string();
                let head = format!(
                    "HTTP/1.1 200 OK\r\ncontent-length: {}\r\nconnection: close\r\n\r\n",
                    body.len()
                );
                let _sent = stream.write_all(format!("{head}{body}").as_bytes()).await;
                let _ended = stream.shutdown().await;
            }
        });
        Self { issuer, ca: made.cert.pem(), keys }
    }
}

/// A role that trusts one subject of a provider.
async fn create_role(by: &Caller, name: &str, issuer: &str) {
    let provider = issuer.strip_prefix("https://").unwrap();
    let trust_policy = json!({"Version": "2012-10-17", "Statement": {
        "Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity",
        "Principal": {"Federated": provider},
        "Condition": {"StringEquals": {
            (format!("{provider}:sub")): "system:serviceaccount:shop:orders",
            (format!("{provider}:aud")): "strongroom",
        }},
    }})
    .to_string();
    let request =
        CreateRoleRequest { role_name: name.to_owned(), trust_policy, ..Default::default() };
    by.policies().create_role(request).await.explain("a role").unwrap();
}

async fn put(by: &Caller, provider: IdentityProvider) -> String {
    let request = PutIdentityProviderRequest { provider: Some(provider) };
    let answer = by.policies().put_identity_provider(request).await;
    answer.explain("a provider").unwrap().into_inner().problem
}

/// The new session's token, or why there is none.
async fn assume(caller: &Caller, role: &str, token: String) -> Result<String, String> {
    let request = AssumeRoleWithWebIdentityRequest {
        role: role.to_owned(),
        session_name: "orders".to_owned(),
        web_identity_token: token,
        ..Default::default()
    };
    let answer = caller.access().assume_role_with_web_identity(request).await;
    answer.map(|answer| answer.into_inner().token).map_err(|status| status.reason())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_of_an_identity_provider_begins_a_session_of_a_role_that_trusts_it() {
    const ORDERS: &str = "system:serviceaccount:shop:orders";
    let cluster = Cluster::builder("web-identities").serving().await.unwrap();
    let by = cluster.administrator(&cluster.nodes()[0]);
    // The callers of this test have a certificate, but no user has its name.
    let caller = |node| cluster.node(node).caller();

    // Stored keys, as those of a Kubernetes cluster that nodes can't reach.
    let (stored, issuer) = (Key::new("a"), "https://kubernetes.example.com");
    let token = stored.token(issuer, ORDERS);
    let unknown = assume(&caller(1), "worker", token.clone()).await;
    assert_eq!(unknown.unwrap_err(), "INVALID_IDENTITY_TOKEN");
    let mut provider = IdentityProvider {
        url: issuer.to_owned(),
        audiences: vec!["strongroom".to_owned()],
        keys: stored.set().to_string(),
        ..Default::default()
    };
    assert_eq!(put(&by, provider.clone()).await, "");
    create_role(&by, "worker", issuer).await;
    for node in 1..=3 {
        let session = assume(&caller(node), "worker", token.clone()).await.unwrap();
        let who = caller(4 - node).with_token(&session).access().who_am_i(WhoAmIRequest {}).await;
        let arn = who.explain("a session").unwrap().into_inner().arn;
        assert_eq!(arn, "arn:aws:sts::000000000000:assumed-role/worker/orders");
    }
    // Another subject, another role, another key.
    let other = assume(&caller(1), "worker", stored.token(issuer, "other")).await;
    assert_eq!(other.unwrap_err(), "ACCESS_DENIED");
    let none = assume(&caller(1), "nobody", token.clone()).await;
    assert_eq!(none.unwrap_err(), "ACCESS_DENIED");
    let forged = assume(&caller(1), "worker", Key::new("a").token(issuer, ORDERS)).await;
    assert_eq!(forged.unwrap_err(), "INVALID_IDENTITY_TOKEN");

    // Keys from the provider's URL; it has new ones later.
    let first = Key::new("1");
    let reachable = Provider::start(first.set()).await;
    provider.url.clone_from(&reachable.issuer);
    provider.keys = String::new();
    let problem = put(&by, provider.clone()).await;
    assert!(problem.contains("can't get"), "its certificate is not known yet: {problem}");
    provider.ca.clone_from(&reachable.ca);
    assert_eq!(put(&by, provider).await, "");
    create_role(&by, "fetched", &reachable.issuer).await;
    let token = first.token(&reachable.issuer, ORDERS);
    assume(&caller(2), "fetched", token.clone()).await.unwrap();
    let second = Key::new("2");
    *reachable.keys.lock() = second.set();
    // A node that has no keys yet gets the new ones. The others ask again after some seconds.
    let renewed = second.token(&reachable.issuer, ORDERS);
    let session = assume(&caller(3), "fetched", renewed).await.unwrap();
    let is_valid_at = async |node| {
        caller(node).with_token(&session).access().who_am_i(WhoAmIRequest {}).await.is_ok()
    };
    assert!(is_valid_at(1).await);

    let url = reachable.issuer.clone();
    by.policies().delete_identity_provider(DeleteIdentityProviderRequest { url }).await.unwrap();
    for node in 1..=3 {
        let gone = assume(&caller(node), "fetched", token.clone()).await;
        assert_eq!(gone.unwrap_err(), "INVALID_IDENTITY_TOKEN", "node {node}");
        assert!(!is_valid_at(node).await, "the session outlives its provider on node {node}");
    }
    cluster.finish().await.unwrap();
}
