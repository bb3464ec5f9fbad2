//! A command that gives access has an opposite, which takes the same arguments.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn an_opposite_takes_away_what_its_arguments_name_and_nothing_else() {
    let site = Site::new("opposites").await;
    let key = site.aliased_key("orders").await;
    let (shop, other) =
        (site.user("shop", &allow("kms:Sign")).await, site.user("other", &allow("kms:Sign")).await);
    let operations = || {
        let grants = site.json("grant list orders")["grants"].take();
        let of_shop = grants.as_array().unwrap().iter();
        let of_shop = of_shop.filter(|it| it["grantee_principal"] == arn("user/shop"));
        Value::from_iter(of_shop.map(|it| it["operations"].clone()))
    };
    site.run_all(&["key allow orders --user other"]);
    for (give, take) in [("key allow", "key disallow"), ("grant create", "grant revoke")] {
        let both = "orders --user shop --operation Encrypt --operation Decrypt";
        let tenant = "orders --user shop --operation Encrypt --context-subset tenant=a";
        site.run_all(&[&format!("{give} {both}"), &format!("{give} {tenant}")]);
        // The wider grant stays, and the command says so.
        site.shell().expect_output(&format!("{take} {tenant}"), 3, "shop can still call Encrypt");
        assert_eq!(operations(), json!([["Decrypt", "Encrypt"]]));

        for (mistake, words) in [
            ("--user shop --operation Decrypt --operation Decript", "Decript is no operation"),
            ("--user shpo", "there is no user or role shpo"),
            ("--user=", "is empty"),
        ] {
            site.shell().expect_output(&format!("{take} orders {mistake}"), 1, words);
        }
        site.run_all(&[&format!("{take} orders --user shop --operation decrypt")]);
        assert_eq!(operations(), json!([["Encrypt"]]));
        assert!(shop.can_encrypt(&key).await);

        let said = site.shell().expect_output(&format!("{take} orders --user shop"), 0, "Encrypt");
        assert!(!said.contains("warning"), "{said}");
        assert!(!shop.can_encrypt(&key).await && other.can_encrypt(&key).await);
        site.shell().expect_output(&format!("{take} {both}"), 0, "nothing was changed");
    }

    site.run_all(&[
        "team create bank --token-out bank",
        "team share orders --team bank --operation Encrypt,Decrypt",
        "team unshare orders --team bank --operation Decrypt",
    ]);
    site.shell().expect_output(
        "team unshare orders --team bank --operation Decrypt",
        0,
        "was not shared",
    );
    let teams = site.json("team list").to_string();
    assert!(teams.contains("Encrypt") && !teams.contains("Decrypt"), "{teams}");

    site.run_all(&[
        "token create --user ann --role auditor --token-out ann-auditor",
        "role attach ann user",
        "token create --user ann --role user --token-out ann-user",
        "token create --user bob --role auditor --token-out bob-auditor",
    ]);
    site.shell().expect_output("token revoke --user ann --role auditor", 0, "ann can still call");
    let works = |file: &str| {
        let token = std::fs::read_to_string(site.path(file)).unwrap();
        let caller = site.caller(token.trim());
        async move { caller.call("Access/WhoAmI", json!({})).await.is_ok() }
    };
    assert!(!works("ann-auditor").await && works("ann-user").await && works("bob-auditor").await);
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn under_the_second_person_rule_a_narrower_grant_waits_and_a_whole_revocation_does_not() {
    let site = Site::new("opposites-rule").await;
    let key = site.aliased_key("orders").await;
    let shop = site.user("shop", &allow("kms:Sign")).await;
    site.run_all(&["key allow orders --user shop"]);
    site.require_second_person().await;

    let narrow = "key disallow orders --user shop --operation Decrypt";
    site.shell().expect_output(narrow, 1, "nothing is revoked yet");
    let [change] = site.approve_all().await.try_into().unwrap();
    site.run_all(&[&format!("approval complete {change}")]);
    let grants = site.json("grant list orders").to_string();
    assert!(!grants.contains("\"Decrypt\"") && shop.can_encrypt(&key).await, "{grants}");

    site.run_all(&["key disallow orders --user shop"]);
    assert!(!shop.can_encrypt(&key).await);
    site.finish().await;
}
