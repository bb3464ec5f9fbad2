//! Each policy about keys in `docs/security/policies.md` decides real requests as the page says: with symmetric keys and with
//! key pairs. The simulator says the same.

use std::path::Path;

use futures::{StreamExt as _, stream};

use super::*;

/// Spec, usage and algorithm.
const KINDS: [[&str; 3]; 3] = [
    ["SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT", "SYMMETRIC_DEFAULT"],
    ["RSA_2048", "ENCRYPT_DECRYPT", "RSAES_OAEP_SHA_256"],
    ["ECC_NIST_P256", "SIGN_VERIFY", "RSAES_OAEP_SHA_256"],
];
const ORDERS: &str = "1234abcd-12ab-34cd-56ef-1234567890ab";

/// The requests for each policy, under the heading that it has in the manual.
const REQUESTS: &str = include_str!("../../../../../../core/policy/tests/it/manual_requests.md");

/// A row of a policy's table of requests.
#[derive(Debug)]
struct Example<'a> {
    document: &'a str,
    is_key_policy: bool,
    caller: &'a str,
    action: &'a str,
    resource: &'a str,
    values: Vec<(&'a str, &'a str)>,
    allowed: bool,
}

/// What the request of an example needs.
struct Prepared {
    person: Person,
    /// The name of that user or role.
    principal: String,
    /// How the request names its key.
    key: String,
    context: Value,
    blob: String,
}

fn examples(page: &str) -> Vec<Example<'_>> {
    let mut all = Vec::new();
    for part in page.split("\n## ").filter(|part| !part.contains("Trust policy:")) {
        let Some((before, rest)) = part.split_once("```json\n") else { continue };
        let (document, _) = rest.split_once("```").unwrap();
        let title = part.lines().next();
        let table = REQUESTS.split("\n## ").find(|section| section.lines().next() == title);
        let Some(table) = table else { continue };
        for row in
            table.lines().filter(|line| line.starts_with("| alice ") || line.starts_with("| shop "))
        {
            let cells: Vec<_> = row.split('|').map(|cell| cell.trim().trim_matches('`')).collect();
            let [_, caller, action, resource, values, decision, _] = cells[..] else {
                panic!("{row}")
            };
            let values = values.split(" & ").filter_map(|pair| pair.split_once('=')).collect();
            let (is_key_policy, allowed) = (before.contains("Key policy:"), decision == "allowed");
            all.push(Example {
                document,
                is_key_policy,
                caller,
                action,
                resource,
                values,
                allowed,
            });
        }
    }
    all
}

impl Example<'_> {
    /// The values whose keys begin so, by the rest of their keys.
    fn values_of(&self, start: &str) -> Vec<(&str, &str)> {
        self.values
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix(start)?, *value)))
            .collect()
    }

    fn tags(&self, start: &str) -> Value {
        self.values_of(start)
            .iter()
            .map(|(key, value)| json!({ "tag_key": key, "tag_value": value }))
            .collect()
    }

    /// The document for a user and a role that are both named `name`.
    fn document_for(&self, name: &str, key: &str) -> String {
        let is_inside =
            self.values_of("aws:SourceIp").iter().any(|(_, it)| !it.starts_with("198."));
        let mut text = self
            .document
            .replace("111122223333", ACCOUNT)
            .replace("alias/shop/", &format!("alias/{name}/"));
        for (from, to) in
            [("user/alice", &*format!("user/{name}")), ("role/shop", &format!("role/{name}"))]
        {
            text = text.replace(from, to);
        }
        let text = if self.resource == "orders" { text.replace(ORDERS, key) } else { text };
        // Every request of this test comes from here.
        if is_inside { text.replace("192.0.2.0/24", "127.0.0.0/8") } else { text }
    }

    /// Sets up what the row assumes.
    async fn prepare(&self, site: &Site, name: &str, [spec, usage, _]: [&str; 3]) -> Prepared {
        let user = site.user(name, &allow(vec!["kms:Encrypt", "sts:AssumeRole"])).await;
        site.role(name, &trust("AWS", ACCOUNT), &allow("sts:AssumeRole")).await;
        let (spec, usage) = (format!("KEY_SPEC_{spec}"), format!("KEY_USAGE_{usage}"));
        let mut key = site.key(json!({ "key_spec": spec, "key_usage": usage, "tags": self.tags("aws:ResourceTag/") })).await;
        let (id, document) = (key.clone(), self.document_for(name, &key));
        let context = Value::from_iter(self.values_of("kms:EncryptionContext:"));
        let encrypt = json!({ "KeyId": id, "Plaintext": "aGk=", "EncryptionContext": context });
        // Rights are decided before a key pair looks at a ciphertext.
        let encrypted = user.kms(Protocol::Aws, "Encrypt", &encrypt).await;
        let blob =
            encrypted.map_or_else(|_| "aGk=".to_owned(), |answer| text(&answer["CiphertextBlob"]));
        let session = user
            .grpc
            .call("Access/AssumeRole", json!({ "role": name, "session_name": "one" }))
            .await;
        site.put(name, &allow("sts:AssumeRole")).await.unwrap();
        if let [(_, alias)] = self.values_of("kms:RequestAlias")[..] {
            key =
                alias.replace("alias/shop/", "alias/").replace("alias/", &format!("alias/{name}/"));
            site.administer("Keys/CreateAlias", json!({ "alias_name": key, "target_key_id": id }))
                .await;
        }
        let principal =
            if self.caller == "alice" { name.to_owned() } else { format!("role/{name}") };
        if self.is_key_policy {
            let request = json!({ "key_id": id, "policy": document, "bypass_policy_lockout_safety_check": true });
            site.administer("Keys/PutKeyPolicy", request).await;
        } else {
            let request =
                json!({ "policy_name": principal.replace('/', "-"), "document": document });
            site.administer("Policies/PutPolicy", request).await;
        }
        if !self.values_of("aws:PrincipalTag/").is_empty() {
            site.administer(
                "Policies/TagUser",
                json!({ "principal": principal, "tags": self.tags("aws:PrincipalTag/") }),
            )
            .await;
        }
        let person = if self.caller == "alice" { user } else { site.person(&session.unwrap()) };
        Prepared { person, principal, key, context, blob }
    }

    async fn check(&self, site: &Site, name: &str, kind @ [spec, usage, algorithm]: [&str; 3]) {
        let Prepared { person, principal, key, context, blob } =
            self.prepare(site, name, kind).await;
        let operation = self.action.trim_start_matches("kms:");
        // No algorithm of a key pair takes a context.
        let algorithm = if context == json!({}) { algorithm } else { "SYMMETRIC_DEFAULT" };
        let request = match operation {
            "CreateKey" => {
                let tags = self.values_of("aws:RequestTag/").into_iter();
                let tags = tags.map(|(key, value)| json!({ "TagKey": key, "TagValue": value }));
                json!({ "KeySpec": spec, "KeyUsage": usage, "Tags": Value::from_iter(tags) })
            }
            "ScheduleKeyDeletion" => {
                json!({ "KeyId": key, "PendingWindowInDays": self.values[0].1.parse::<u32>().unwrap() })
            }
            "PutKeyPolicy" => json!({ "KeyId": key, "Policy": self.document_for(name, &key) }),
            "Decrypt" => {
                json!({ "KeyId": key, "CiphertextBlob": blob, "EncryptionAlgorithm": algorithm, "EncryptionContext": context })
            }
            _ => json!({
                "KeyId": key, "Plaintext": "aGk=", "NumberOfBytes": 8, "EncryptionAlgorithm": algorithm,
                "EncryptionContext": context,
            }),
        };
        let is_of_request =
            |key: &str| key.starts_with("aws:RequestTag/") || key.starts_with("kms:Schedule");
        let values =
            Value::from_iter(self.values.iter().copied().filter(|(key, _)| is_of_request(key)));
        let simulated = site.simulate(json!({
            "principal": principal, "actions": [self.action], "key_id": key, "encryption_context": context,
            "source_address": "127.0.0.1", "values": values,
        }));
        let simulated = simulated.await;
        assert_eq!(simulated["allowed"], self.allowed, "{spec}: {simulated} {self:?}");
        for protocol in PROTOCOLS {
            // An allowed request can be one that this kind of key can't serve.
            let answer = person.kms(protocol, operation, &request).await;
            let is_denied = answer.as_ref().is_err_and(|refused| refused.reason == DENIED);
            assert_eq!(is_denied, !self.allowed, "{spec}: {answer:?} {self:?}");
            assert!(
                operation != "CreateKey" || answer.is_ok() == self.allowed,
                "{spec}: {answer:?}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_policy_of_the_manual_decides_as_it_says_about_symmetric_keys_and_key_pairs() {
    let site = Site::new("manual").await;
    let page = fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/security/policies.md"),
    )
    .unwrap();
    let examples = examples(&page);
    assert!(examples.len() > 25, "{}", examples.len());
    let all = examples.iter().flat_map(|example| KINDS.map(|kind| (example, kind))).enumerate();
    let check = async |(number, (example, kind)): (usize, (&Example<'_>, _))| {
        example.check(&site, &format!("row-{number}"), kind).await;
    };
    stream::iter(all).for_each_concurrent(4, check).await;
    site.finish().await;
}
