//! The simulator, the audit log and the command line say what really happens.

use strongroom_testkit::request_with_id;
use strongroom_wire::v1::GenerateDataKeyRequest;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn the_simulator_and_the_event_of_a_denial_name_the_way_in_and_the_cause() {
    let site = Site::new("explanations").await;
    let (key, app) = (site.key(json!({})).await, site.token("app", "ROLE_USER").await);
    app.data_key(&key, &[]).await.unwrap();
    let simulate = format!("policy simulate app kms:GenerateDataKey --key-id {key}");
    let (_, printed) = site.command(&simulate);
    assert!(
        printed.contains(" yes ") && printed.contains("with a token of the role user"),
        "{printed}"
    );

    let own = site.token("app", "ROLE_POLICY").await;
    let tenant = json!({ "StringEquals": { "kms:EncryptionContext:tenant": "a" } });
    site.give(
        "app",
        &with(with(allow("kms:GenerateDataKey"), "Sid", "OwnTenant"), "Condition", tenant),
    )
    .await;
    let id = uuid::Uuid::from_u128(0x1234);
    let request = GenerateDataKeyRequest { key_id: key, number_of_bytes: 8, ..Default::default() };
    let denial = own.crypto().generate_data_key(request_with_id(id, request)).await.unwrap_err();
    assert!(denial.reason() == DENIED && !denial.message().contains("OwnTenant"), "{denial:?}");
    own.create_key("another denial").await.unwrap_err();
    let (_, event) = site.command(&format!("audit list --request-id {id}"));
    assert_eq!(event.matches(DENIED).count(), 1, "{event}");
    for printed in [event, site.command(&simulate).1] {
        assert!(
            printed.contains("OwnTenant") && printed.contains("kms:EncryptionContext:tenant"),
            "{printed}"
        );
    }
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistyped_user_is_pointed_out_and_an_empty_file_is_refused() {
    let site = Site::new("mistakes").await;
    site.token("app", "ROLE_USER").await;
    let (done, printed) = site.command("token create --user ap --role user");
    let notes = ["there was no user ap", "use every key", "never expires", "the user app"];
    assert!(done && notes.iter().all(|note| printed.contains(note)), "{printed}");
    assert!(!site.command("token create --user app --role user").1.contains("note:"));

    site.add_provider().await;
    fs::write(site.cluster.folder().join("empty"), "\r\n").unwrap();
    let provider =
        format!("identity-provider put https://{PROVIDER} --audience strongroom --keys empty");
    for command in
        [&provider, "key create --policy empty", "role assume shop --session one --policy empty"]
    {
        let (done, printed) = site.command(command);
        assert!(!done && printed.contains("empty is empty"), "{printed}");
    }
    assert!(site.command("identity-provider list").1.contains("stored"));
    site.finish().await;
}
