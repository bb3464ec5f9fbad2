//! Every method of the API, with each field that can name something naming the other team's.

use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};

use super::{Team, patiently};
use crate::rights::*;

/// Methods that a lead may call, or about which no policy decides. They must reveal nothing of others.
const OPEN: &[&str] = &[
    "Access/AssumeRoleWithWebIdentity",
    "Access/GetSessionToken",
    "Access/ListLockOuts",
    "Access/ListTokens",
    "Access/RenewToken",
    "Access/WhoAmI",
    "Cluster/Diagnose",
    "Cluster/NodeStatus",
    "Crypto/GenerateRandom",
    "Iam/CheckOwnRights",
    "Iam/CheckRemovals",
    "Iam/ListAssumableRoles",
    "Iam/ListEffectiveAccess",
    "Keys/ListDeletedKeys",
    "Policies/CompleteChange",
    "Policies/RequestPlan",
    "Seal/SealStatus",
];

/// Methods that first ask for something other than a token: a share, a ceremony, a transfer, or what
/// a node or a client of S3 has signed. Any refusal will do.
const NEED_MORE: &[&str] = &[
    "Certificates/IssueNodeCertificate",
    "Keys/SynchronizeMultiRegionKey",
    "Objects/AccessObject",
    "Seal/GetTerms",
    "Seal/SubmitEmergencyShare",
    "Seal/SubmitHandoverShare",
    "Seal/SubmitRekeyShare",
    "Seal/SubmitShare",
    "Seal/VerifyShare",
];

/// A request with the fields of `values`. `Message.field` comes before `field`, and `null` leaves it out.
fn fill(message: &MessageDescriptor, values: &Value) -> Value {
    let mut request = json!({});
    for field in message.fields() {
        let own = format!("{}.{}", message.name().trim_end_matches("Request"), field.name());
        let value = match (values.get(own).or(values.get(field.name())), field.kind()) {
            (Some(Value::Null), _) => continue,
            (Some(value), _) => value.clone(),
            (None, Kind::Message(item)) if field.name() == "items" => json!([fill(&item, values)]),
            (None, _) => continue,
        };
        request[field.name()] = value;
    }
    request
}

async fn values(bank: &Team) -> Value {
    let call = async |method, request| bank.lead.call(method, request).await.unwrap();
    let encrypted =
        call("Crypto/Encrypt", json!({ "key_id": bank.key, "plaintext": "aGk=" })).await;
    let access_key = call("Access/CreateAccessKey", json!({ "principal": "bank-app" })).await;
    let grants = call("Keys/ListGrants", json!({ "key_id": bank.key })).await;
    let tags = json!([{ "tag_key": "team", "tag_value": "bank" }]);
    let multi_region = call("Keys/CreateKey", json!({ "multi_region": true, "tags": tags })).await;
    let mut values = include_str!("../../../../../testdata/other-team.json").to_owned();
    for (name, value) in [
        ("ACCESS_KEY", &access_key["access_key_id"]),
        ("BLOB", &encrypted["ciphertext_blob"]),
        ("GRANT", &grants["grants"][0]["grant_id"]),
        ("KEY", &json!(bank.key)),
        ("KEY_POLICY", &json!(key_policy(allow("kms:*")))),
        ("MULTI_REGION_KEY", &multi_region["key_metadata"]["key_id"]),
        ("POLICY", &json!(document(&allow("*")))),
        ("TOKEN", &call("Access/WhoAmI", json!({})).await["token_id"]),
        ("TRUST", &json!(document(&trust("AWS", ACCOUNT)))),
    ] {
        values = values.replace(&format!("\"${name}\""), &value.to_string());
    }
    values.parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_method_is_denied_for_what_another_team_has() {
    try_every_method("", &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shared_key_opens_only_the_methods_of_its_operations() {
    try_every_method(
        "Encrypt,DescribeKey",
        &[
            "Crypto/Encrypt",
            "Crypto/EncryptBatch",
            "Keys/DescribeKey",
            "Keys/DescribeDeletedKey",
            "Keys/GetDestructionCertificate",
        ],
    )
    .await;
}

async fn try_every_method(shared_operations: &str, shared_methods: &[&str]) {
    let site = Site::new("teams-methods").await;
    let shop = Team::create(&site, "shop").await;
    let bank = Team::create(&site, "bank").await;
    let values = values(&bank).await;
    if !shared_operations.is_empty() {
        site.shell().expect_output(
            &format!("team share bank/first --team shop --operation {shared_operations}"),
            0,
            "",
        );
    }
    site.administer("Access/LockOut", json!({ "suspects": ["bank-app"] })).await;
    let pool = DescriptorPool::decode(strongroom_wire::FILE_DESCRIPTOR_SET).unwrap();
    let lead = site.cluster.node(1).caller().with_token(&shop.token);

    let mut failures = Vec::new();
    let mut denied = 0;
    for service in pool.services().filter(|service| service.package_name() == "strongroom.v1") {
        for method in service.methods() {
            let name = format!("{}/{}", service.name(), method.name());
            let answer = patiently(&lead, &name, &fill(&method.input(), &values)).await;
            let is_denied = match &answer {
                Ok(batch) => name.ends_with("Batch") && batch.to_string().contains(DENIED),
                // A grant that one may not retire does not exist for one.
                Err(status) => {
                    status.code() == tonic::Code::PermissionDenied
                        || status.reason() == "GRANT_NOT_FOUND"
                        || NEED_MORE.contains(&name.as_str())
                }
            };
            let said = format!("{:?}", answer.map_err(Refused::from));
            if shared_methods.contains(&name.as_str()) {
                // The shared key exists, so it has no certificate of destruction.
                let is_served = said.starts_with("Ok") || said.contains("NO_CERTIFICATE");
                assert!(!is_denied && is_served, "{name}: {said}");
            } else if is_denied {
                denied += 1;
            } else if !OPEN.contains(&name.as_str())
                || said.contains("bank-")
                || said.contains(&bank.key)
            {
                failures.push(format!("{name}: {said:.300}"));
            }
        }
    }
    assert!(failures.is_empty() && denied > 150, "{denied} denied\n{}", failures.join("\n"));

    let serving = json!({ "principal": "shop-lead", "actions": ["strongroom:ServeObjects"] });
    let simulated = site.administer("Policies/SimulatePrincipalPolicy", serving).await;
    assert_eq!(simulated["decisions"][0]["allowed"], false);
    site.finish().await;
}
