//! The claims of a token, in the form in which trust policies compare them.

use std::collections::BTreeMap;

use serde_json::{Map, Value};
use strongroom_base::fields::can_be_nested_claim;

/// The claim that contains session tags as an object (IAM User Guide, session tags).
const SESSION_TAGS_CLAIM: &str = "https://aws.amazon.com/tags";
/// The `iss` claim of Google's ID tokens, whose `azp` claim also counts as an audience.
const GOOGLE_ISSUER: &str = "https://accounts.google.com";
/// Maximum length of a nested claim's dotted name. Each repeats its parents' names, so long names
/// would multiply a token's size.
const NESTED_NAME_BYTES_MAX: usize = 256;

/// The values of an ID token's claims, as strings, by claim name.
type ValuesByName = BTreeMap<String, Vec<String>>;

/// A token's claims that are strings, numbers, booleans or lists of those. There is no `Debug`, so
/// that personal names never reach a trace.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct TokenClaims {
    /// The top-level claims. Session tags appear here in AWS's flat form, even if the token nests
    /// them.
    pub flat: ValuesByName,
    /// Members of object claims, such as `realm_access.roles`, unless a top-level claim has that
    /// name.
    pub nested: ValuesByName,
    /// Names of claims that the holder has, but that the provider left out of the token.
    pub withheld: Vec<String>,
    /// Names of claims that are an empty list. Only that says that the holder has no value: a provider
    /// may send `null` for a scope that was not granted.
    pub empty_lists: Vec<String>,
    /// Names of claims that the token has without a value that can be compared, such as an object.
    empty: Vec<String>,
}

impl TokenClaims {
    /// The usual name of the claim that lists a person's groups.
    pub const GROUPS: &str = "groups";

    /// Reads a token's claims for display, without verifying anything.
    #[must_use]
    pub fn unverified(token: &str) -> Self {
        let claims = jsonwebtoken::dangerous::insecure_decode_claims(token);
        claims.map(|claims| Self::from_payload(&claims)).unwrap_or_default()
    }

    /// Flattens a JSON Web Token's payload into the claims that trust policies compare.
    pub(crate) fn from_payload(claims: &Map<String, Value>) -> Self {
        let text = |name: &str| claims.get(name).and_then(Value::as_str);
        let tags = claims.get(SESSION_TAGS_CLAIM).map(flat_tags).unwrap_or_default();
        let flat = claims.iter().map(|(name, value)| (name.clone(), claim_values(value)));
        let mut flat: ValuesByName =
            flat.filter(|(_, values)| !values.is_empty()).chain(tags).collect();
        // In AWS's trust policies, `oaud` is the audience, and `aud` also matches the party that
        // Google issued the token to.
        flat.insert("oaud".to_owned(), claims.get("aud").map(claim_values).unwrap_or_default());
        if let Some(party) = text("azp").filter(|_| text("iss") == Some(GOOGLE_ISSUER)) {
            flat.entry("aud".to_owned()).or_default().push(party.to_owned());
        }

        let mut nested = ValuesByName::new();
        let mut empty_lists = Vec::new();
        // Skip `_claim_sources`, which can contain access tokens.
        for (name, value) in claims.iter().filter(|(name, _)| *name != "_claim_sources") {
            add_nested_claims(name, value, &mut nested, &mut empty_lists);
            empty_lists.extend(is_empty_list(value).then(|| name.clone()));
        }
        let empty_nested =
            nested.iter().filter(|(_, values)| values.is_empty()).map(|(name, _)| name);
        let empty = claims.keys().filter(|name| !flat.contains_key(*name)).chain(empty_nested);
        let empty = empty.cloned().collect();
        nested.retain(|name, values| {
            !values.is_empty() && can_be_nested_claim(name) && !flat.contains_key(name)
        });

        // `_claim_names` lists distributed claims (OpenID Connect Core 1.0, section 5.6.2). Entra
        // ID also uses `hasgroups` for omitted groups.
        let elsewhere = claims.get("_claim_names").and_then(Value::as_object);
        let mut withheld: Vec<_> = elsewhere.into_iter().flat_map(Map::keys).cloned().collect();
        if flat.get("hasgroups").is_some_and(|values| values == &["true"]) {
            withheld.push(Self::GROUPS.to_owned());
        }
        withheld.retain(|name| !flat.contains_key(name));
        Self { flat, nested, withheld, empty_lists, empty }
    }

    /// Whether the provider has said anything about a claim: a value, that there is none, or that it
    /// has withheld it. Otherwise the person may have left out its scope.
    #[must_use]
    pub fn mentions(&self, name: &String) -> bool {
        self.flat.contains_key(name)
            || self.nested.contains_key(name)
            || self.withheld.contains(name)
            || self.empty.contains(name)
    }

    /// Returns the first value of a top-level claim.
    #[must_use]
    pub fn first(&self, name: &str) -> Option<&str> {
        self.flat.get(name)?.first().map(String::as_str)
    }

    /// Returns a timestamp claim in whole Unix seconds.
    #[must_use]
    pub fn seconds(&self, name: &str) -> Option<u64> {
        self.first(name)?.split('.').next()?.parse().ok()
    }

    /// Returns a warning for the token's holder if the provider left out a claim.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        let name = self.withheld.first()?;
        Some(format!(
            "the identity provider left out the claim {name}, as Entra ID does beyond 200 groups. \
             Have it send only those that are assigned to this application"
        ))
    }
}

/// Collects the members of an ID token's object claim under dotted names, such as
/// `realm_access.roles`. The names of those that are an empty list also go to `empty_lists`.
fn add_nested_claims(
    path: &str,
    value: &Value,
    nested: &mut ValuesByName,
    empty_lists: &mut Vec<String>,
) {
    match value {
        Value::Array(items) => {
            items.iter().for_each(|item| add_nested_claims(path, item, nested, empty_lists));
        }
        Value::Object(members) => {
            let fitting =
                members.iter().filter(|(name, _)| path.len() + name.len() < NESTED_NAME_BYTES_MAX);
            for (name, member) in fitting {
                let path = format!("{path}.{name}");
                add_nested_claims(&path, member, nested, empty_lists);
                empty_lists.extend(is_empty_list(member).then(|| path.clone()));
                nested.entry(path).or_default().extend(claim_values(member));
            }
        }
        _ => {}
    }
}

fn is_empty_list(value: &Value) -> bool {
    value.as_array().is_some_and(Vec::is_empty)
}

/// Converts nested session tags to flat claims. A malformed tag gets no value, so that it is
/// refused later instead of being silently lost.
fn flat_tags(nested: &Value) -> Vec<(String, Vec<String>)> {
    let tag = |key: &str, values| (format!("{SESSION_TAGS_CLAIM}/principal_tags/{key}"), values);
    let mut flat: Vec<_> = match &nested["principal_tags"] {
        Value::Object(tags) => {
            tags.iter().map(|(key, value)| tag(key, claim_values(value))).collect()
        }
        Value::Null if nested.is_object() => Vec::new(),
        _ => vec![tag("", Vec::new())],
    };
    let transitive = nested.get("transitive_tag_keys");
    flat.extend(
        transitive
            .map(|keys| (format!("{SESSION_TAGS_CLAIM}/transitive_tag_keys"), claim_values(keys))),
    );
    flat
}

/// Returns a claim's values as strings. Objects and nulls have none.
pub(crate) fn claim_values(value: &Value) -> Vec<String> {
    match value {
        Value::String(text) => vec![text.clone()],
        Value::Bool(value) => vec![value.to_string()],
        Value::Number(value) => vec![value.to_string()],
        Value::Array(all) => all.iter().flat_map(claim_values).collect(),
        Value::Null | Value::Object(_) => Vec::new(),
    }
}
