//! Which tokens are accepted.

use std::collections::BTreeSet;

use aws_lc_rs::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair},
};
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode, jwk::Jwk};
use serde_json::{Value, json};
use strongroom_base::UnixMillis;
use strongroom_oidc::{
    ProviderKeySet, TokenError, TokenExpectations, TokenIdentity, unverified_issuer,
};

const ISSUER: &str = "https://id.example.com/cluster";
const NOW: u64 = 1_800_000_000;

/// A provider with one key.
struct Provider {
    key: EncodingKey,
    id: &'static str,
}

impl Provider {
    fn new(id: &'static str) -> Self {
        let random = SystemRandom::new();
        let key = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).unwrap();
        Self { key: EncodingKey::from_ec_der(key.as_ref()), id }
    }

    fn jwk(&self) -> Value {
        let mut jwk = Jwk::from_encoding_key(&self.key, Algorithm::ES256).unwrap();
        jwk.common.key_id = Some(self.id.to_owned());
        serde_json::to_value(jwk).unwrap()
    }

    fn keys(&self) -> ProviderKeySet {
        ProviderKeySet::parse(json!({ "keys": [self.jwk()] }).to_string().as_bytes()).ok().unwrap()
    }

    fn token(&self, claims: &Value) -> String {
        let header = Header { kid: Some(self.id.to_owned()), ..Header::new(Algorithm::ES256) };
        encode(&header, claims, &self.key).unwrap()
    }
}

fn claims() -> Value {
    json!({
        "iss": ISSUER, "sub": "system:serviceaccount:shop:orders", "aud": ["strongroom", "other"],
        "exp": NOW + 600, "nbf": NOW, "groups": ["a", "b"], "admin": false, "deep": {"x": 1}
    })
}

/// The claims with one of them replaced, or removed by `null`.
fn with(name: &str, value: Value) -> Value {
    let mut claims = claims();
    match value {
        Value::Null => claims.as_object_mut().unwrap().remove(name),
        value => claims.as_object_mut().unwrap().insert(name.to_owned(), value),
    };
    claims
}

fn verify(keys: &ProviderKeySet, token: &str) -> Result<TokenIdentity, TokenError> {
    let audiences = BTreeSet::from(["strongroom".to_owned()]);
    let now = UnixMillis(NOW * 1000);
    keys.verify(token, &TokenExpectations { issuer: ISSUER, audiences: &audiences, now })
}

#[test]
fn a_genuine_token_says_who_holds_it() {
    let provider = Provider::new("k1");
    let token = provider.token(&claims());
    assert_eq!(unverified_issuer(&token).as_deref(), Some(ISSUER));
    let identity = verify(&provider.keys(), &token).ok().unwrap();
    assert_eq!(identity.subject, "system:serviceaccount:shop:orders");
    assert_eq!(identity.expires, NOW + 600);
    assert_eq!(identity.claims.flat["groups"], ["a", "b"]);
    assert_eq!(identity.claims.flat["admin"], ["false"]);
    assert!(!identity.claims.flat.contains_key("deep"));
}

#[test]
fn tokens_that_say_something_else_are_refused() {
    let provider = Provider::new("k1");
    let keys = provider.keys();
    for (claims, problem) in [
        (with("iss", json!("https://id.example.com/cluster/")), TokenError::Issuer),
        (with("iss", json!([ISSUER])), TokenError::Claims),
        (with("iss", Value::Null), TokenError::Claims),
        (with("sub", Value::Null), TokenError::Claims),
        (with("sub", json!("")), TokenError::Claims),
        (with("aud", json!("other")), TokenError::Audience),
        (with("aud", Value::Null), TokenError::Claims),
        (with("exp", Value::Null), TokenError::Claims),
        (with("exp", json!("soon")), TokenError::Claims),
        (with("exp", json!(NOW - 31)), TokenError::Expired),
        (with("nbf", json!(NOW + 31)), TokenError::NotYetValid),
        (with("nbf", json!("x")), TokenError::Claims),
    ] {
        assert_eq!(verify(&keys, &provider.token(&claims)).err(), Some(problem), "{claims}");
    }
    for claims in [with("exp", json!(NOW - 30)), with("exp", json!(1.8e9 + 0.5))] {
        assert!(verify(&keys, &provider.token(&claims)).is_ok(), "{claims}");
    }
}

#[test]
fn only_the_keys_of_the_provider_make_tokens() {
    let (provider, other) = (Provider::new("k1"), Provider::new("k1"));
    let refused = verify(&provider.keys(), &other.token(&claims()));
    assert_eq!(refused.err(), Some(TokenError::BadSignature));
    let refused = verify(&provider.keys(), &Provider::new("k2").token(&claims()));
    assert_eq!(refused.err(), Some(TokenError::UnknownKey));

    let token = provider.token(&claims());
    let (signed, signature) = token.rsplit_once('.').unwrap();
    let (header, body) = signed.split_once('.').unwrap();
    let none = "eyJhbGciOiJub25lIn0";
    let symmetric = encode(
        &Header::new(Algorithm::HS256),
        &claims(),
        &EncodingKey::from_secret(provider.jwk().to_string().as_bytes()).unwrap(),
    );
    for forged in [
        format!("{signed}."),
        format!("{none}.{body}."),
        format!("{none}.{body}.{signature}"),
        format!("{header}.{body}"),
        symmetric.unwrap(),
        String::new(),
        "a.b.c".to_owned(),
        "x".repeat(100_000),
    ] {
        assert!(verify(&provider.keys(), &forged).is_err(), "{}", &forged[..forged.len().min(80)]);
    }
}

#[test]
fn a_set_needs_one_public_key_for_signatures() {
    let provider = Provider::new("k1");
    let mut for_encryption = provider.jwk();
    for_encryption["use"] = json!("enc");
    let symmetric = json!({"kty": "oct", "k": "c2VjcmV0", "alg": "HS256"});
    assert!(ProviderKeySet::has_secret(
        json!({"keys": [provider.jwk(), symmetric]}).to_string().as_bytes()
    ));
    assert!(!ProviderKeySet::has_secret(json!({"keys": [provider.jwk()]}).to_string().as_bytes()));
    let unknown = json!({"kty": "NEW", "x": 1});
    for refused in [
        json!({}),
        json!({"keys": []}),
        json!({"keys": [symmetric, unknown, for_encryption]}),
        json!([provider.jwk()]),
    ] {
        assert!(ProviderKeySet::parse(refused.to_string().as_bytes()).is_err(), "{refused}");
    }
    let mixed = json!({"keys": [unknown, provider.jwk()]});
    let keys = ProviderKeySet::parse(mixed.to_string().as_bytes()).ok().unwrap();
    assert!(verify(&keys, &provider.token(&claims())).is_ok());
}
