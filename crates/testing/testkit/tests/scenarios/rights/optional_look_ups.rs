//! A command that succeeds leaves no denied event, however few rights its caller has.

use super::*;

/// Commands with optional look-ups, each after the only actions that its caller has.
const COMMANDS: &str = "\
kms:DescribeKey | key show orders
kms:CreateKey kms:CreateAlias | key create --alias bank/new
kms:DescribeKey kms:PutKeyPolicy | key policy put orders key.json
kms:DescribeKey kms:CreateGrant strongroom:GetUser | key allow orders --user ann
kms:DescribeKey kms:GetKeyPolicy kms:ListGrants strongroom:ListKeyUsers | key users orders
kms:DescribeKey kms:GetKeyPolicy kms:ListGrants strongroom:Simulate* strongroom:ListUsers strongroom:ListRoles | key users orders
kms:DescribeKey kms:RevokeGrant | grant revoke orders $GRANT
strongroom:PutPolicy | policy put bank-new policy.json
strongroom:SimulatePrincipalPolicy | policy simulate ann kms:Decrypt --key-id orders
strongroom:DetachPolicy | policy detach ann --user ann
strongroom:SetPermissionsBoundary | policy boundary ann ann
strongroom:RemoveUserFromGroup | group remove staff ann
strongroom:CreateRole | role create bank-night --trust trust.json
strongroom:CreateUser | user create bank-app
strongroom:CreateToken | token create --user new --role user
strongroom:GetUser | user show ann
strongroom:GetUser strongroom:ListTokens strongroom:ListAccessKeys | user credentials ann
strongroom:SetCertificateLogin | user certificate-login ann on
strongroom:SetCertificateLogin | user certificate-login ann off
strongroom:ListEvents | policy generate root
strongroom:ListEvents | audit stats --by key
strongroom:ListEvents | audit list --key-id orders --operation Sign
strongroom:ListChanges | changes --since 1h --by root
strongroom:ListPolicies | team list
strongroom:GetUser strongroom:CreateUser strongroom:TagUser | apply file.json
strongroom:GetUser strongroom:GetPolicy strongroom:List*s kms:ListKeys | apply file.json --prune
strongroom:LockOut | lock-out ann";

#[tokio::test(flavor = "multi_thread")]
async fn a_successful_command_leaves_no_denied_event() {
    let site = Site::new("optional-look-ups").await;
    site.aliased_key("orders").await;
    site.user("ann", &allow("kms:Decrypt")).await;
    site.user("few", &allow("kms:ListKeys")).await;
    site.run_all(&[
        "access-key create few --token-out few",
        "team create shop --token-out lead",
        "group create staff",
        "group add staff ann",
    ]);
    let grant = text(&site.json("grant create orders --user ann --operation Encrypt")["grant_id"]);
    let by_tag = json!({ "StringEquals": { "aws:ResourceTag/a": "b", "aws:PrincipalTag/a": "b" } });
    site.write("policy.json", document(&with(deny("kms:Decrypt"), "Condition", by_tag.clone())));
    site.write("key.json", key_policy(with(deny("kms:Decrypt"), "Condition", by_tag)));
    site.write("trust.json", document(&trust("AWS", ACCOUNT)));
    site.write("file.json", json!({ "owner": "few", "users": { "bank-filed": {} } }).to_string());

    let denials = async || {
        let filter = json!({ "filter": { "outcome": "refused" }, "limit": 1000 });
        let events = site.administer("Audit/ListEvents", filter).await["events"].take();
        Vec::from_iter(
            events
                .as_array()
                .into_iter()
                .flatten()
                .filter(|it| it["reason"] == DENIED)
                .map(|event| text(&event["operation"])),
        )
    };
    for line in COMMANDS.lines() {
        let (actions, command) = line.split_once(" | ").unwrap();
        site.put("few", &allow(Vec::from_iter(actions.split(' ')))).await.unwrap();
        let said = site.command(&format!("--token-file few {}", command.replace("$GRANT", &grant)));
        assert!(said.0, "{command}: {}", said.1);
        assert_eq!(denials().await, [""; 0], "{command}: {}", said.1);
    }
    site.shell().expect_output("--token-file few key show orders", 1, "");
    assert_eq!(denials().await, ["DescribeKey"]);
    site.finish().await;
}
