//! "Describe, or else create" works in every protocol for a caller whose rights rest on tags.

use serde_json::{Value, json};
use strongroom_testkit::{AwsClient, Cluster, StatusExt as _, TransitClient, create_access_key};

use crate::site::Site;

const POLICY: &str = r#"{"Statement": [
    {"Effect": "Allow", "Action": ["kms:DescribeKey", "kms:Encrypt"], "Resource": "*",
     "Condition": {"StringEquals": {"aws:ResourceTag/app": "shop"}}},
    {"Effect": "Allow", "Action": "kms:CreateAlias", "Resource": "arn:aws:kms:*:*:alias/shop-*"}
]}"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_alias_that_the_caller_may_create_is_not_found() -> anyhow::Result<()> {
    let builder = Cluster::builder("missing-aliases").nodes(1).set("transit", "enabled", true);
    let site = Site { cluster: builder.serving().await?, props: () };
    let access_key = create_access_key(&site.administrator(), "shop", POLICY).await?;
    let token = format!("{}.{}", access_key.0, access_key.1);
    let address = site.cluster.node(1).client_address()?;
    let aws = AwsClient::new(&std::fs::read(site.cluster.pki().ca_path())?, address, access_key)?;
    let (grpc, transit) =
        (site.caller(&token), TransitClient::new(&site.cluster, address, &token)?);

    for (name, reason, exception, statuses) in [
        ("shop-new", "ALIAS_NOT_FOUND", "NotFoundException", (404, 400)),
        ("bank-new", "ACCESS_DENIED", "AccessDeniedException", (403, 403)),
    ] {
        let alias = format!("alias/{name}");
        let described = grpc.call("Keys/DescribeKey", json!({ "key_id": alias })).await;
        assert_eq!(described.unwrap_err().reason(), reason);
        assert_eq!(grpc.encrypt(&alias, b"a", &[]).await.unwrap_err().reason(), reason);
        assert_eq!(aws.kms("DescribeKey", &json!({ "KeyId": alias })).await?.error(), exception);
        let read = transit.send(&format!("GET transit/keys/{name}"), Value::Null).await?;
        let encrypted = transit
            .send(&format!("transit/encrypt/{name}"), json!({ "plaintext": "YQ==" }))
            .await?;
        assert_eq!((read.0, encrypted.0), statuses, "{read:?} {encrypted:?}");
    }
    site.finish().await;
    Ok(())
}
