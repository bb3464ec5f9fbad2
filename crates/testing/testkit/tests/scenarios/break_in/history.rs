//! `strongroom changes`.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_undo_one_person_spare_a_colleague_and_keep_text_as_text() {
    let site = Site::new(in_process("history")).await;
    let key = &site.tenant.key_id;
    let hostile = "-a\ntouch pwned; '$(touch pwned)' \\n %s \u{1b}[2J \u{202e}ä";
    call(
        &site.administrator(),
        "Keys/UpdateKeyDescription",
        json!({ "key_id": key, "description": hostile }),
    )
    .await;
    site.run(&format!("key tag set {key} env=prod"));
    let ann = site.new_token("ann", "administrator");
    site.run_as(&ann, &format!("key tag set {key} env=test\nkey update-description {key} new"));
    site.run(&format!("key tag set {key} team=shop\ncluster rotate-barrier"));

    let said = site.shell().expect_output("changes --since 1h --by ann", 0, "ann did TagResource");
    assert!(said.contains("changed the tag env of the key "), "{said}");
    assert!(said.contains(r#" from "prod" to "test""#), "{said}");
    let own = site.json(&format!("changes --since 1h --of key/{key}"));
    assert_eq!(column(&own["changes"], "caller"), "root root root ann ann root");
    site.shell().expect_output("changes --since 1h --by anne", 1, "confirm that anne exists");

    let script = "strongroom changes --since 1h --by ann --commands";
    site.script(&format!("{script} | sh -e"));
    assert_eq!(site.json(&format!("key show {key}"))["key_metadata"]["description"], "new");
    site.script(&format!("{script} | sed 's/^# //' | sh -e"));
    let shown = site.json(&format!("key show {key}"));
    assert_eq!(shown["key_metadata"]["description"], hostile);
    assert_eq!(column(&shown["tags"], "tag_value"), "prod shop");
    assert_eq!(site.script(script), "");
    assert!(!site.cluster.folder().join("pwned").exists());
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_team_sees_the_history_of_its_own_keys_only() {
    let site = Site::new(in_process("team-history")).await;
    let foreign = &site.tenant.key_id;
    site.run(&format!("alias create shop/orders {foreign}"));
    site.run("team create shop --lead shop-lead --token-out lead");
    let lead = fs::read_to_string(site.cluster.folder().join("lead")).unwrap();
    let lead = CliRunner::new(&site.cluster, lead.trim());

    lead.expect_output("key create --alias shop/own --tag team=shop", 0, "");
    site.run("alias update shop/orders shop/own");

    assert!(
        !lead
            .expect_output("changes --since 1h --of key/shop/own", 0, "(another key)")
            .contains(foreign)
    );
    for line in
        ["changes --since 1h", &format!("changes --since 1h --of key/{foreign}"), "lock-out root"]
    {
        lead.expect_output(line, 1, "ACCESS_DENIED");
    }
    lead.expect_output("user create shop-app", 0, "");
    lead.expect_output("lock-out shop-app", 0, "is locked out");
    lead.expect_output("user unlock shop-app", 0, "");
    site.run("lock-out shop-app");
    lead.expect_output("user unlock shop-app", 1, "ACCESS_DENIED");
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn events_stand_in_for_the_time_before_an_upgrade() {
    let cluster = Cluster::builder("upgraded-history").upgraded_from("0.2.0").await.unwrap();
    let site = Site { props: Props { tenant: cluster.tenant().await.unwrap() }, cluster };
    let token = site.new_token("early", "user");
    site.run(&format!("lock-out {token}"));
    assert!(site.is_locked_out(&site.caller(&token)).await);
    let said = site.shell().expect_output("changes --since 2020-01-01", 3, "does not reach back");
    assert!(said.contains("CreateToken") && said.contains("locked out the user early"), "{said}");
    site.cluster.finish().await.unwrap();
}
