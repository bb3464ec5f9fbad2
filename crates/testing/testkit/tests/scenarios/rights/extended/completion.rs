//! A change that waits for a second person can be completed from what the cluster has kept of it.
//! `testdata/changes.txt` has a request for each operation.

use std::collections::BTreeSet;

use strongroom_admin_workflows::{Calls, changes};
use strongroom_testkit::kmip;
use strongroom_wire::v1::ListPendingChangesRequest;

use super::*;
use crate::long_membership::multi_region::two_regions_with;

#[tokio::test(flavor = "multi_thread")]
async fn every_change_that_can_be_completed_makes_the_round_trip() {
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().to_str().unwrap();
    let ([east, west], _roads) = two_regions_with(&folder, ["east", "west"], |builder| {
        builder.kmip().set("backup", "directory", place).set("audit", "directory", place).set(
            "feeds",
            "directory",
            place,
        )
    })
    .await;
    let site = Site::on(east);
    let requests = requests(&site, place).await;
    let new_token = strongroom_client::Token::generate().expose().to_owned();
    let eve = site.token("eve", "ROLE_ADMINISTRATOR").await;
    eve.call("Access/RenewToken", json!({ "new_token": new_token })).await.unwrap();
    let eve = eve.with_token(&new_token);

    let pending = async || site.call(ListPendingChangesRequest::default()).await.unwrap().changes;
    // The first needs an upgraded cluster, and the scenario `event_names` completes it. The second
    // needs imported material. The scenario `continuous_backup::destruction` completes the third.
    let mut completed = BTreeSet::from(
        ["AcceptMigration", "DeleteImportedKeyMaterial", "PurgeBackups"].map(str::to_owned),
    );
    for line in requests.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (method, request) = line.split_once(' ').unwrap();
        let Err(status) = site.root.call(method, request.parse().unwrap()).await else {
            continue;
        };
        assert_eq!(status.reason(), "APPROVAL_REQUIRED", "{line}: {status}");
        let approval = json!({ "change_id": status.info("change_id") });
        eve.call("Policies/ApproveChange", approval).await.unwrap();

        // Only a request with the same parts uses the approval up.
        let change = pending().await.remove(0);
        let refusal = changes::complete(&site, &change, &change.requested_by)
            .await
            .err()
            .map(|failed| failed.cause);
        assert!(refusal.is_none() && pending().await.is_empty(), "{line}: {refusal:?}");
        completed.insert(change.operation);
    }

    for operation in strongroom_operations::Operation::ALL {
        let is_expected = operation.can_need_approval() && operation.has_storable_request();
        assert_eq!(completed.contains(operation.name()), is_expected, "{operation}");
    }
    west.finish().await.unwrap();
    site.finish().await;
}

/// Creates what the requests refer to, and returns them with their variables replaced.
async fn requests(site: &Site, place: &str) -> String {
    let database = kmip::KmipTestClient::create(&site.cluster, "db").await.unwrap();
    let access_key = site.administer("Access/CreateAccessKey", json!({ "principal": "db" })).await;
    let certificate =
        std::fs::read_to_string(site.cluster.pki().issue_client("leaver").unwrap().cert).unwrap();
    let revoked = site
        .administer("Certificates/RevokeCertificate", json!({ "certificate": certificate }))
        .await;
    let variables = [
        ("$CERTIFICATE", text(&revoked["certificate"]["certificate_id"])),
        ("$ACCESS_KEY", text(&access_key["access_key_id"])),
        ("$FIRST_KEY", site.key(json!({ "multi_region": true })).await),
        ("$SECOND_KEY", site.key(json!({ "multi_region": true })).await),
        ("$SIGNING_KEY", site.key(json!({ "key_spec": "KEY_SPEC_ECC_NIST_P256", "key_usage": "KEY_USAGE_SIGN_VERIFY" })).await), ("$KEY_POLICY", key_policy(deny("kms:Sign"))),
        ("$OBJECT", database.register("a", &[1; 32]).await.unwrap()),
        ("$PLACE", place.to_owned()),
        ("$POLICY", document(&allow("kms:Sign"))),
        ("$TRUST", document(&trust("AWS", ACCOUNT))),
    ];
    let mut requests = include_str!("../../../../testdata/changes.txt").to_owned();
    for (name, value) in variables {
        requests = requests.replace(name, &json!(value).to_string());
    }
    requests
}
