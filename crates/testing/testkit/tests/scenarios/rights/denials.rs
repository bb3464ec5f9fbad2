//! A `Deny` that can't hold is refused by every interface, and a token can't pass one by lacking a
//! claim.

use super::*;

fn when(statement: Value, operator: &str, key: &str, value: &str) -> Value {
    with(statement, "Condition", json!({ operator: { key: value } }))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deny_that_cannot_hold_is_refused_in_every_kind_of_policy() {
    let site = Site::new("idle-denials").await;
    let shell = site.shell();
    let ann = site.user("ann", &allow("*")).await;
    let key = site.key(json!({})).await;
    let elsewhere = format!("arn:aws:kms:eu-west-1:{ACCOUNT}:key/{key}");
    let by_alias = |operator, key, value| when(deny("kms:Decrypt"), operator, key, value);
    let any = "ForAnyValue:StringEquals";
    for (denial, words) in [
        (with(deny("kms:*"), "Resource", elsewhere), "write `"),
        (by_alias(any, "kms:ResourceAliases", "alias/hr/*"), "use `StringLike`"),
        (by_alias(any, "kms:ResourceAliases", "hr"), "write `alias/hr`"),
        (by_alias("StringEquals", "kms:RequestAlias", "alias/hr"), "kms:ResourceAliases"),
    ] {
        let text = document(&denial);
        refused(site.put("guard", &denial).await, "MALFORMED_POLICY", words);
        let inline = json!({ "holder": "user/ann", "policy_name": "guard", "document": text });
        refused(site.root.call("Iam/PutInlinePolicy", inline).await, "MALFORMED_POLICY", words);
        let form = format!(
            "Version=2010-05-08&Action=CreatePolicy&PolicyName=guard&PolicyDocument={text}"
        );
        let (_, xml) = ann.aws.query("iam", &form).await.unwrap();
        assert!(element(&xml, "Code") == "MalformedPolicyDocument" && xml.contains(words), "{xml}");
        let policy = key_policy(denial.clone());
        for protocol in PROTOCOLS {
            let request = json!({ "KeyId": key, "Policy": policy });
            refused(ann.kms(protocol, "PutKeyPolicy", &request).await, "MALFORMED_POLICY", words);
            let request = json!({ "Policy": policy });
            refused(ann.kms(protocol, "CreateKey", &request).await, "MALFORMED_POLICY", words);
        }
        let file = json!({ "policies": { "first": document(&allow("kms:Sign")), "guard": text } });
        site.write("file.json", file.to_string());
        assert!(shell.expect_output("apply file.json", 1, words).contains("nothing was changed"));
        site.write("policy.json", text);
        shell.expect_output("policy lint policy.json --strict", 1, words);
    }
    let others = with(trust("AWS", "111122223333"), "Effect", "Deny");
    let created = site.create_role("shop", &json!([trust("AWS", ACCOUNT), others])).await;
    refused(created, "MALFORMED_POLICY", &format!("write `{ACCOUNT}`"));
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_cannot_pass_a_deny_by_lacking_its_claim() {
    let site = Site::new("omitted-claims").await;
    site.add_provider().await;
    let claim = format!("{PROVIDER}:groups");
    let everybody = trust("Federated", PROVIDER);
    let denial = with(everybody.clone(), "Effect", "Deny");
    let mut denial = when(denial, "ForAnyValue:StringEquals", &claim, "guests");
    site.create_role("staff", &json!([everybody, denial])).await.unwrap();
    let list = async |claims| {
        let request =
            json!({ "session_name": "one", "web_identity_token": site.web_token(claims) });
        site.administer("Iam/ListAssumableRoles", request).await
    };

    let null = format!(r#""Null": {{"{claim}": "false"}}"#);
    refused(site.assume_by_web("staff", json!({})).await, DENIED, &null);
    site.shell().expect_output("audit explain", 0, &null);
    let listed = list(json!({})).await;
    assert!(listed["roles"][0].is_null() && text(&listed["advice"][0]).contains(&null), "{listed}");
    let form = format!(
        "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn={}&RoleSessionName=one&WebIdentityToken={}",
        arn("role/staff"),
        site.web_token(json!({}))
    );
    let (_, xml) = site.aws.sts(&form).await.unwrap();
    assert!(element(&xml, "Code") == "AccessDenied" && xml.contains(&claim), "{xml}");
    // Only an empty list says that the person is in no group.
    for groups in [json!(null), json!([null]), json!({}), json!({ "name": "guests" })] {
        refused(site.assume_by_web("staff", json!({ "groups": groups })).await, DENIED, &null);
    }
    let nested = with(everybody.clone(), "Effect", "Deny");
    let nested = when(nested, "StringEquals", &format!("{PROVIDER}:realm.roles"), "guest");
    site.create_role("nested", &json!([everybody, nested])).await.unwrap();
    let with_roles = |roles: Value| json!({ "realm": { "roles": roles } });
    refused(site.assume_by_web("nested", with_roles(json!(null))).await, DENIED, "realm.roles");
    site.assume_by_web("nested", with_roles(json!([]))).await.unwrap();
    site.assume_by_web("staff", json!({ "groups": [] })).await.unwrap();
    assert_eq!(list(json!({ "groups": [] })).await["roles"][0]["arn"], arn("role/staff"));

    // The refusal's own advice lets the token pass, but no guest.
    denial["Condition"]["Null"] = json!({ &claim: "false" });
    let request = json!({ "role": "staff", "trust_policy": document(&json!([everybody, denial])) });
    site.administer("Policies/UpdateRole", request).await;
    site.assume_by_web("staff", json!({})).await.unwrap();
    refused(site.assume_by_web("staff", json!({ "groups": ["guests"] })).await, DENIED, "");

    // A provider can still require the claim for all roles.
    site.write("keys.json", site.signer.set().to_string());
    let put =
        format!("identity-provider put https://{PROVIDER} --audience strongroom --keys keys.json");
    site.run_all(&[&format!("{put} --required-claims groups"), &put]);
    let without_claim = site.assume_by_web("staff", json!({})).await;
    refused(without_claim, "INVALID_IDENTITY_TOKEN", "required claim groups");
    site.assume_by_web("staff", json!({ "groups": [] })).await.unwrap();
    site.run_all(&[&format!("{put} --required-claims none")]);
    site.assume_by_web("staff", json!({})).await.unwrap();
    site.finish().await;
}
