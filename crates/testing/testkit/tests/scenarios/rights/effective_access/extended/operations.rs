//! A real request for each operation that uses a key, taken from the table of operations.

use std::collections::BTreeMap;

use futures::future::join_all;
use strongroom_operations::{AuditEventKind, Operation as Op};
use strongroom_policy::{Action, ActionResourceType, required_actions};

use super::super::super::*;

/// The spec and usage of one key of each kind besides symmetric ones.
const OTHER_KINDS: [(&str, &str); 6] = [
    ("RSA_2048", "ENCRYPT_DECRYPT"),
    ("ECC_NIST_P256", "SIGN_VERIFY"),
    ("HMAC_256", "GENERATE_VERIFY_MAC"),
    ("ECC_NIST_P256", "KEY_AGREEMENT"),
    ("ML_KEM_768", "ENCAPSULATE_DECAPSULATE"),
    ("ECC_NIST_EDWARDS25519", "SIGN_SSH_CERTIFICATES"),
];
/// The other side of each re-encryption. Everybody may use it for that, and no policy matters to it.
pub(super) const TRANSFER_KEY: &str = "transfer";
const DATA: &str = "YQ==";
const SSH_PUBLIC_KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl";

/// Returns the policy of [`TRANSFER_KEY`].
pub(super) fn transfer_key_policy() -> String {
    let managing =
        allow(json!(["kms:Describe*", "kms:Get*", "kms:List*", "kms:Put*", "kms:CreateAlias"]));
    let using = allow(json!(["kms:ReEncrypt*", "kms:Encrypt"]));
    document(&json!([
        with(managing, "Principal", json!({ "AWS": ACCOUNT })),
        with(using, "Principal", "*"),
    ]))
}

/// Creates a key of each kind that is not symmetric, and returns their ids.
pub(super) async fn create_other_kinds(site: &Site) -> Vec<String> {
    let mut ids = Vec::new();
    for (spec, usage) in OTHER_KINDS {
        let (spec, usage) = (format!("KEY_SPEC_{spec}"), format!("KEY_USAGE_{usage}"));
        ids.push(site.key(json!({ "key_spec": spec, "key_usage": usage })).await);
    }
    ids
}

/// Returns each operation that uses a key, with each action that it needs on one.
fn uses() -> impl Iterator<Item = (Op, Action)> {
    let operations = Op::ALL.iter().filter(|operation| operation.kind() == AuditEventKind::Use);
    operations
        .flat_map(|operation| {
            required_actions(*operation).iter().map(move |action| (*operation, *action))
        })
        .filter(|(_, action)| action.resource() == ActionResourceType::Key)
}

/// One request that succeeds for a caller who may do everything.
#[derive(Clone)]
pub(super) struct Probe {
    pub(super) key: String,
    /// The only action that the request needs on that key.
    pub(super) action: &'static str,
    operation: Op,
    /// The value of `tenant` in the encryption context, or `None` without a context.
    tenant: Option<&'static str>,
    is_rsa: bool,
    /// The results of earlier calls with this key and context, by the names of their fields.
    inputs: Value,
}

impl Probe {
    /// Returns the request that names the key by `name`.
    fn request(&self, operation: Op, name: &str) -> Value {
        let inputs = &self.inputs;
        let context = self.tenant.map_or(json!({}), |tenant| json!({ "tenant": tenant }));
        let algorithm = if self.is_rsa { "RSAES_OAEP_SHA_256" } else { "SYMMETRIC_DEFAULT" };
        let algorithm = format!("ENCRYPTION_ALGORITHM_{algorithm}");
        let of_data_key = json!({ "key_id": name, "encryption_context": context });
        let of_cipher = with(of_data_key.clone(), "encryption_algorithm", algorithm.as_str());
        let of_message = json!({ "key_id": name, "message": DATA });
        let signing =
            with(of_message.clone(), "signing_algorithm", "SIGNING_ALGORITHM_ECDSA_SHA_256");
        let of_mac = with(of_message, "mac_algorithm", "MAC_ALGORITHM_HMAC_SHA_256");
        let of_secret =
            json!({ "key_id": name, "encapsulation_algorithm": "ENCAPSULATION_ALGORITHM_ML_KEM" });
        let with_input = |request: Value, field: &str| with(request, field, inputs[field].clone());
        let batch_of = |single| json!({ "items": [self.request(single, name)] });
        let transfer = format!("alias/{TRANSFER_KEY}");
        match operation {
            Op::Encrypt => with(of_cipher, "plaintext", DATA),
            Op::Decrypt => with_input(of_cipher, "ciphertext_blob"),
            Op::GenerateDataKey | Op::GenerateDataKeyWithoutPlaintext => {
                with(of_data_key, "number_of_bytes", 16)
            }
            Op::GenerateDataKeys | Op::GenerateDataKeysWithoutPlaintext => {
                with(with(of_data_key, "number_of_bytes", 16), "count", 2)
            }
            Op::GenerateDataKeyPair | Op::GenerateDataKeyPairWithoutPlaintext => {
                with(of_data_key, "key_pair_spec", "DATA_KEY_PAIR_SPEC_ECC_NIST_P256")
            }
            Op::ReEncrypt if self.action == Action::ReEncryptFrom.name() => json!({
                "ciphertext_blob": inputs["ciphertext_blob"], "source_key_id": name,
                "source_encryption_context": context, "source_encryption_algorithm": algorithm,
                "destination_key_id": transfer,
            }),
            Op::ReEncrypt => json!({
                "ciphertext_blob": inputs["of_transfer_key"], "destination_key_id": name,
                "destination_encryption_context": context, "destination_encryption_algorithm": algorithm,
            }),
            Op::Sign | Op::SignSshMessage => signing,
            Op::Verify => with_input(signing, "signature"),
            Op::GenerateMac => of_mac,
            Op::VerifyMac => with_input(of_mac, "mac"),
            Op::DeriveSharedSecret => with_input(
                json!({ "key_id": name, "key_agreement_algorithm": "KEY_AGREEMENT_ALGORITHM_ECDH" }),
                "public_key",
            ),
            Op::Encapsulate => of_secret,
            Op::Decapsulate => with_input(of_secret, "shared_secret_ciphertext_blob"),
            Op::SignSshCertificate => {
                json!({ "key_id": name, "public_key": SSH_PUBLIC_KEY, "principals": ["deploy"] })
            }
            Op::EncryptBatch => batch_of(Op::Encrypt),
            Op::DecryptBatch => batch_of(Op::Decrypt),
            Op::ReEncryptBatch => batch_of(Op::ReEncrypt),
            Op::SignBatch => batch_of(Op::Sign),
            Op::VerifyBatch => batch_of(Op::Verify),
            Op::GenerateMacBatch => batch_of(Op::GenerateMac),
            other => panic!("{other} uses a key: write its request"),
        }
    }

    /// Sends the request with the key's id or alias. Returns which form of its action it is, and the
    /// reason of its refusal, which is empty for a success.
    pub(super) async fn send(&self, caller: &Caller, name: &str) -> (String, String) {
        let method = self.operation.call().unwrap().name;
        let reason = match caller.call(method, self.request(self.operation, name)).await {
            Ok(response) => {
                response["results"][0]["error"]["reason"].as_str().unwrap_or("").to_owned()
            }
            Err(status) => status.reason(),
        };
        (format!("{} {name} {:?}", self.operation, self.tenant), reason)
    }
}

/// Tries every operation on every key as a user who may do everything, and returns the requests that
/// succeed. So the cluster itself says what each kind of key can do.
pub(super) async fn find_probes(site: &Site, keys: &[String]) -> Vec<Probe> {
    let caller = site.user("prober", &allow(json!(["kms:*", "ssh:*"]))).await.grpc;
    let request = json!({ "key_id": format!("alias/{TRANSFER_KEY}"), "plaintext": DATA });
    let of_transfer_key =
        caller.call("Crypto/Encrypt", request).await.unwrap()["ciphertext_blob"].take();
    let mut candidates = Vec::new();
    for key in keys {
        let described = site.administer("Keys/DescribeKey", json!({ "key_id": key })).await;
        let spec = text(&described["key_metadata"]["key_spec"]);
        let tenants =
            if spec.contains("SYMMETRIC") { &[Some("a"), Some("b")][..] } else { &[None] };
        for tenant in tenants {
            let mut probe = Probe {
                key: key.clone(),
                action: "",
                operation: Op::Encrypt,
                tenant: *tenant,
                is_rsa: spec.contains("RSA"),
                inputs: json!({ "of_transfer_key": of_transfer_key }),
            };
            for (operation, field) in [
                (Op::Encrypt, "ciphertext_blob"),
                (Op::Sign, "signature"),
                (Op::GenerateMac, "mac"),
                (Op::Encapsulate, "shared_secret_ciphertext_blob"),
                (Op::GetPublicKey, "public_key"),
            ] {
                let request = match operation {
                    Op::GetPublicKey => json!({ "key_id": key }),
                    _ => probe.request(operation, key),
                };
                let response = caller.call(operation.call().unwrap().name, request).await;
                probe.inputs[field] = response.map_or(DATA.into(), |mut made| made[field].take());
            }
            candidates.extend(uses().map(|(operation, action)| Probe {
                operation,
                action: action.name(),
                ..probe.clone()
            }));
        }
    }

    let (mut probes, mut refusals) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for group in candidates.chunks(32) {
        let results = join_all(group.iter().map(|probe| probe.send(&caller, &probe.key))).await;
        for (probe, (_, reason)) in group.iter().zip(results) {
            probes.extend(reason.is_empty().then(|| probe.clone()));
            refusals.entry((probe.operation.name(), probe.action)).or_default().push(reason);
        }
    }
    for (operation, reasons) in refusals {
        assert!(reasons.iter().any(String::is_empty), "no key serves {operation:?}: {reasons:?}");
    }
    let request = json!({ "policy_name": "prober", "principal": "prober" });
    site.administer("Policies/DetachPolicy", request).await;
    probes
}

/// Returns the actions of all operations that use a key.
pub(super) fn all_actions() -> Vec<&'static str> {
    let mut actions = Vec::from_iter(uses().map(|(_, action)| action.name()));
    actions.sort_unstable();
    actions.dedup();
    actions
}
