//! Conditions and second actions of calls that manage keys and grants.

use super::*;

/// Denies disabling and deleting a key that was used within 30 days.
pub(super) fn protection_of_used_keys() -> String {
    let condition = json!({ "NumericLessThanEquals": { "kms:TrailingDaysWithoutKeyUsage": "30" } });
    key_policy(with(
        deny(vec!["kms:DisableKey", "kms:ScheduleKeyDeletion"]),
        "Condition",
        condition,
    ))
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_that_are_in_use_and_new_keys_get_the_decisions_of_aws() {
    let site = Site::new("key-conditions").await;
    let key = site.key(json!({ "policy": protection_of_used_keys() })).await;
    let unchecked = json!({ "Null": { "kms:BypassPolicyLockoutSafetyCheck": "true" } });
    let rights = json!([allow("kms:*"), deny("kms:TagResource")]);
    let ann = site.user("ann", &rights).await;
    let bob = site
        .user(
            "bob",
            &json!([
                allow("kms:PutKeyPolicy"),
                with(allow("kms:CreateKey"), "Condition", unchecked)
            ]),
        )
        .await;
    let tagged = json!({ "Tags": [{ "TagKey": "a", "TagValue": "b" }] });
    for protocol in PROTOCOLS {
        ann.kms(protocol, "Encrypt", &json!({ "KeyId": key, "Plaintext": "aGk=" })).await.unwrap();
        for operation in ["DisableKey", "ScheduleKeyDeletion"] {
            refused(
                ann.kms(protocol, operation, &json!({ "KeyId": key })).await,
                DENIED,
                "explicit deny",
            );
        }
        for person in [&ann, &bob] {
            person.kms(protocol, "CreateKey", &json!({})).await.unwrap();
            refused(person.kms(protocol, "CreateKey", &tagged).await, DENIED, "kms:TagResource");
        }
        let bypass = json!({ "BypassPolicyLockoutSafetyCheck": true });
        refused(bob.kms(protocol, "CreateKey", &bypass).await, DENIED, "kms:CreateKey");
    }
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grant_gives_no_more_than_its_author_may_and_the_account_can_retire_it() {
    let site = Site::new("grants").await;
    let key = site.key(json!({})).await;
    let of_hr = json!({ "StringEquals": { "kms:EncryptionContext:tenant": "hr" } });
    let ann =
        site.user("ann", &json!([allow("kms:*"), with(deny("kms:*"), "Condition", of_hr)])).await;
    let for_services = json!({ "Bool": { "kms:GrantIsForAWSResource": "true" } });
    let bob = site.user("bob", &with(allow("kms:CreateGrant"), "Condition", for_services)).await;
    let grant = |grantee: &str, tenant| {
        json!({
            "KeyId": key, "GranteePrincipal": grantee, "Operations": ["Encrypt"], "RetiringPrincipal": arn("root"),
            "Constraints": { "EncryptionContextSubset": { "Tenant": tenant } },
        })
    };
    let encrypt = |tenant| json!({ "KeyId": key, "Plaintext": "aGk=", "EncryptionContext": { "tenant": tenant } });
    for protocol in PROTOCOLS {
        refused(
            bob.kms(protocol, "CreateGrant", &grant("s3.amazonaws.com", "a")).await,
            DENIED,
            "",
        );
        refused(ann.kms(protocol, "CreateGrant", &grant(&arn("user/bob"), "hr")).await, DENIED, "");
        let made = ann.kms(protocol, "CreateGrant", &grant(&arn("user/bob"), "a")).await.unwrap();
        // Names in a constraint have no case, and values do.
        bob.kms(protocol, "Encrypt", &encrypt("a")).await.unwrap();
        refused(bob.kms(protocol, "Encrypt", &encrypt("A")).await, DENIED, "");
        let retire = json!({ "KeyId": key, "GrantId": made["GrantId"] });
        refused(bob.kms(protocol, "RetireGrant", &retire).await, "GRANT_NOT_FOUND", "");
        ann.kms(protocol, "RetireGrant", &retire).await.unwrap();
        refused(bob.kms(protocol, "Encrypt", &encrypt("a")).await, DENIED, "");
    }

    // A role needs no policy to retire its grant. Session policies still limit it.
    site.role("shop", &trust("AWS", ACCOUNT), &allow("kms:Encrypt")).await;
    let of_role = with(grant(&arn("user/bob"), "a"), "RetiringPrincipal", arn("role/shop"));
    let made = ann.kms(Protocol::Aws, "CreateGrant", &of_role).await.unwrap();
    let retire = json!({ "KeyId": key, "GrantId": made["GrantId"] });
    let assume = json!({ "role": "shop", "session_name": "one" });
    let limited = site
        .administer("Access/AssumeRole", with(assume.clone(), "policy_arns", vec!["role-shop"]))
        .await;
    refused(
        site.person(&limited).kms(Protocol::Aws, "RetireGrant", &retire).await,
        DENIED,
        "session policy",
    );
    let whole = site.person(&site.administer("Access/AssumeRole", assume).await);
    whole.kms(Protocol::Aws, "RetireGrant", &retire).await.unwrap();
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_keys_shows_nothing_that_a_policy_denies_reading() {
    let site = Site::new("denied-details").await;
    let key = site
        .key(json!({ "description": "wages", "tags": [{ "tag_key": "team", "tag_value": "hr" }] }))
        .await;
    site.administer("Keys/CreateAlias", json!({ "alias_name": "alias/hr", "target_key_id": key }))
        .await;
    let ann = site.user("ann", &allow(vec!["kms:ListKeys", "kms:ListResourceTags"])).await;
    for is_shown in [true, false] {
        let listed =
            ann.grpc.call("Keys/ListKeys", json!({ "details": true })).await.unwrap().to_string();
        let by_tag = json!({ "filter": { "tags": [{ "tag_key": "team" }] } });
        let by_tag = ann.grpc.call("Keys/ListKeys", by_tag).await.unwrap()["keys"].to_string();
        assert!(listed.contains(&key));
        assert_eq!(
            [listed.contains("wages"), listed.contains("alias/hr"), by_tag.contains(&key)],
            [is_shown; 3]
        );
        let reading = vec!["kms:DescribeKey", "kms:ListAliases", "kms:ListResourceTags"];
        site.put("ann", &json!([allow("kms:ListKeys"), deny(reading)])).await.unwrap();
    }
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_built_in_policies_for_users_retire_only_their_own_grants() {
    let site = Site::new("own-grants").await;
    let key = site.key(json!({})).await;
    let shell = CliRunner::new(&site.cluster, &site.token);
    let grant_retired_by = async |principal: &str| {
        let request = json!({
            "key_id": key, "grantee_principal": "root", "operations": ["Encrypt"], "retiring_principal": principal,
        });
        let created = site.administer("Keys/CreateGrant", request).await;
        json!({ "KeyId": key, "GrantId": created["grant_id"] })
    };
    let foreign = grant_retired_by("root").await;

    for name in ["UserRole", "KeyUser"] {
        // The policy gives a user its rights, and limits a role as a session policy and as a boundary.
        let policy = format!("strongroom/{name}");
        let user = site.user(name, &allow("kms:ListKeys")).await;
        shell.expect_output(&format!("policy attach {policy} --user {name}"), 0, "");
        let mut callers = vec![(name.to_owned(), user)];
        for limit in ["session", "boundary"] {
            let role = format!("{name}-{limit}");
            site.role(&role, &trust("AWS", ACCOUNT), &allow("kms:*")).await;
            let mut assume = json!({ "role": role, "session_name": "one" });
            if limit == "session" {
                assume["policy_arns"] = json!([policy]);
            } else {
                shell.expect_output(&format!("policy boundary role/{role} {policy}"), 0, "");
            }
            let session = site.person(&site.administer("Access/AssumeRole", assume).await);
            callers.push((format!("role/{role}"), session));
        }

        for (principal, caller) in callers {
            refused(
                caller.kms(Protocol::Aws, "RetireGrant", &foreign).await,
                "GRANT_NOT_FOUND",
                "",
            );
            let own = grant_retired_by(&principal).await;
            caller.kms(Protocol::Aws, "RetireGrant", &own).await.expect(&principal);
        }
    }
    site.finish().await;
}
