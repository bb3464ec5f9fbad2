//! Without strict permissions, what earlier releases accepted still works, and is pointed out.

use super::*;

async fn lenient_site(name: &str) -> Site {
    let site = Site::new(name).await;
    site.administer("Policies/SetStrictPermissions", json!({ "enabled": false })).await;
    site
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_policy_that_limits_less_than_it_says_is_accepted_with_a_warning() {
    let site = lenient_site("templates").await;
    let shell = Shell::new(&site.cluster, &site.token);
    let program = site.user("program", &allow("kms:*")).await;
    let without_mfa = json!({ "Bool": { "aws:MultiFactorAuthPresent": "false" } });
    let other_key = format!("arn:aws:kms:local:{ACCOUNT}:key/{}", site.key(json!({})).await);
    let templates = [
        key_policy(deny(vec!["kms:DisableKey", "kms:DeleteKey"])),
        key_policy(with(deny("kms:DisableKey"), "Condition", without_mfa)),
        key_policy(with(deny("kms:DisableKey"), "Resource", other_key)),
    ];
    for template in &templates {
        for protocol in PROTOCOLS {
            program.kms(protocol, "CreateKey", &json!({ "Policy": template })).await.unwrap();
        }
        fs::write(site.cluster.folder().join("template"), template).unwrap();
        shell.says("key create --policy template", 0, "limits less than it says");
        let key = site.key(json!({})).await;
        shell.says(&format!("key policy put {key} template"), 0, "limits less than it says");
    }
    assert!(site.cluster.node(1).log().unwrap().contains("limits less than it says"));
    // The rest of the statement holds.
    let key = site.key(json!({ "policy": templates[0] })).await;
    refused(program.kms(Protocol::Aws, "DisableKey", &json!({ "KeyId": key })).await, DENIED, "");

    shell.says("policy strict on", 0, "");
    for template in templates {
        let created = program.kms(Protocol::Aws, "CreateKey", &json!({ "Policy": template })).await;
        refused(created, "MALFORMED_POLICY", "limits less than it says");
    }
    site.finish().await;
}
