//! An administrator acts for a team only on request, and can't leave it by accident.

use super::Team;
use crate::rights::*;

const FILE: &str = r#"
owner = "shop"
keys."shop/orders".tags = { stage = "test" }
policies.shop-read.Statement = { Effect = "Allow", Action = "kms:ListKeys", Resource = "*" }
groups.shop-all.policies = ["shop-read"]
users.shop-web = { policies = ["strongroom/KeyUser"], groups = ["shop-all"] }
roles.shop-ci.trust.Statement = { Effect = "Allow", Action = "sts:AssumeRole", Principal.AWS = "000000000000" }
"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_file_for_a_team_does_the_same_whoever_applies_it() {
    let site = Site::new("teams-apply").await;
    let shop = Team::create(&site, "shop").await;
    let bank = Team::create(&site, "bank").await;
    let shell = site.shell();
    site.write("shop.toml", FILE);
    shell.expect_output("apply shop.toml --dry-run", 1, "--team shop");
    shell.expect_output("apply shop.toml --team none", 1, "no team none");
    shell.expect_output("apply shop.toml --team shop", 0, "Changes made");
    site.write("shop.toml", format!("team = 'shop'{FILE}"));
    CliRunner::new(&site.cluster, &shop.token).expect_output(
        "apply shop.toml --prune --check",
        0,
        "Nothing to change",
    );
    shell.expect_output("apply shop.toml --team bank", 1, "is for the team shop");
    for (key, is_allowed) in [("alias/shop/orders", true), (&bank.key, false)] {
        let request = json!({ "principal": "shop-web", "actions": ["kms:Decrypt"], "key_id": key });
        assert_eq!(site.simulate(request).await["allowed"], is_allowed);
    }

    site.write("forgotten.toml", "keys.'shop/orders'.tags.stage = 'test'");
    shell.expect_output("apply forgotten.toml", 1, "prefix of the team");
    site.write("platform.toml", "owner = 'platform'\n[users.outsider]");
    shell.expect_output("apply platform.toml", 0, "");
    for (beyond, words) in [
        ("[users.outsider]", "must begin with shop-"),
        ("users.shop-web.roles = ['administrator']", "fixed roles"),
        ("users.shop-web.boundary = ''", "must have the boundary"),
        ("users.shop-web.policies = ['bank-app']", "outside the team"),
        ("aliases.'shop/theirs' = 'bank/first'", "lacks the team's tag"),
        ("keys.'shop/first'.tags.Team = 'bank'", "team=shop"),
        ("cluster.second_person = false", "can't have"),
    ] {
        site.write("beyond.toml", beyond);
        shell.expect_output("apply beyond.toml --team shop", 1, words);
    }
    site.write("beyond.toml", "owner = 'platform'");
    shell.expect_output("apply beyond.toml --team shop --prune", 0, "Nothing to change");
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_prefix_of_a_team_is_refused_outside_it_or_warned_of() {
    let site = Site::new("teams-prefix").await;
    let shop = Team::create(&site, "shop").await;
    let shell = site.shell();
    let lead = CliRunner::new(&site.cluster, &shop.token);
    let creations = [
        ("user create shop-NAME", "user show shop-in"),
        ("role create shop-NAME --trust trust.json", "role show shop-in"),
        ("group create shop-NAME", "group show shop-in"),
        ("policy put shop-NAME all.json", "policy show shop-in"),
        ("key create --alias shop/NAME", "key describe shop/in"),
        ("key allow shop/first --user shop-NAME2", "user show shop-in2"),
    ];
    for (create, show) in creations {
        let create = create.replace("NAME", "in");
        shell.expect_output(&create, 1, "--team shop");
        shell.expect_output(&format!("{create} --team shop"), 0, "");
        lead.expect_output(show, 0, "");
    }
    shell.expect_output("token create --user shop-out3 --role user", 1, "prefix of the team");
    lead.expect_output("key create --team shop --alias orders", 1, "alias/shop/");
    lead.expect_output("key create --tag team=shop --alias bank/orders", 1, DENIED);
    let keys = site.administer("Keys/ListKeys", json!({})).await;
    // The cluster came with one.
    assert_eq!(keys["keys"].as_array().unwrap().len(), 3, "a wrong alias has left a key");

    // What had the prefix before the team existed stays, and is pointed out.
    for (create, _) in &creations[..5] {
        shell.expect_output(&create.replace("shop", "mall").replace("NAME", "out"), 0, "");
    }
    shell.expect_output("team create mall --token-out mall", 0, "mall-out has the prefix");
    let said = shell.expect_output("policy lint", 0, "alias/mall/out has the prefix");
    assert_eq!(said.matches("note: ").count(), 5, "{said}");
    shell.expect_output("alias update shop/in mall/out", 1, "prefix of the team");
    site.finish().await;
}
