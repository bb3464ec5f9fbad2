//! Multi-Region keys: two clusters have the same key, and each decrypts what the other one encrypted.

use std::{fs, time::Duration};

use serde_json::{Value, json};
use strongroom_client::{Client, Config, Token, esdk};
use strongroom_testkit::{
    AwsClient, Cluster, ClusterBuilder, LinkProxy, LinkState, create_access_key, evidence, wait,
};
use tempfile::TempDir;
use toml::Table;

const ALL: &str = r#"{"Version": "2012-10-17",
    "Statement": {"Effect": "Allow", "Action": "kms:*", "Resource": "*"}}"#;
/// What a region may do in another one.
const TELL: &str = r#"{"Version": "2012-10-17", "Statement":
    {"Effect": "Allow", "Action": "kms:SynchronizeMultiRegionKey", "Resource": "*"}}"#;
/// Longer than a region rests that did not answer.
const CAUGHT_UP: Duration = Duration::from_mins(1);

/// How one region reaches the nodes of the other one.
pub(crate) struct Road {
    to: &'static str,
    links: Vec<LinkProxy>,
}

impl Road {
    async fn new(to: &'static str) -> Self {
        let mut links = Vec::new();
        for _ in 0..3 {
            links.push(LinkProxy::listen().await.unwrap());
        }
        Self { to, links }
    }

    /// The region's entry in the other one's configuration. The files are written later.
    fn entry(&self, files: &TempDir) -> Table {
        let nodes = self.links.iter().map(|link| link.address().to_string().into());
        let file = |what: &str| {
            files.path().join(format!("{}-{what}", self.to)).display().to_string().into()
        };
        Table::from_iter([
            ("name".to_owned(), self.to.into()),
            ("nodes".to_owned(), nodes.collect::<Vec<toml::Value>>().into()),
            ("ca".to_owned(), file("ca")),
            ("token".to_owned(), file("token")),
        ])
    }

    /// Opens the road to `cluster`, in which the other region gets a user.
    async fn open(&self, cluster: &Cluster, files: &TempDir) {
        for (link, node) in self.links.iter().zip(cluster.nodes()) {
            link.set_target(node.client_address().unwrap());
        }
        let by = cluster.administrator(cluster.node(1));
        let (id, secret) = create_access_key(&by, "other-region", TELL).await.unwrap();
        let file = |what: &str| files.path().join(format!("{}-{what}", self.to));
        fs::copy(cluster.pki().ca_path(), file("ca")).unwrap();
        fs::write(file("token"), format!("{id}.{secret}\r\n")).unwrap();
    }

    fn set(&self, state: LinkState) {
        self.links.iter().for_each(|link| link.set(state));
    }
}

/// A client with all rights on keys of a cluster.
pub(crate) async fn client(cluster: &Cluster, region: &str) -> AwsClient {
    let by = cluster.administrator(cluster.node(1));
    let key = create_access_key(&by, "laptop", ALL).await.unwrap();
    let ca = fs::read(cluster.pki().ca_path()).unwrap();
    let address = cluster.node(2).client_address().unwrap();
    AwsClient { region: region.to_owned(), ..AwsClient::new(&ca, address, key).unwrap() }
}

pub(crate) async fn ok(client: &AwsClient, operation: &str, request: Value) -> Value {
    let answer = client.kms(operation, &request).await.unwrap();
    assert_eq!(answer.status, 200, "{operation}: {answer:?}");
    answer.body
}

async fn error(client: &AwsClient, operation: &str, request: Value) -> String {
    client.kms(operation, &request).await.unwrap().error().to_owned()
}

/// Encrypts in one region and decrypts in the other one; returns the id of the material.
pub(crate) async fn pass(from: &AwsClient, to: &AwsClient, key: &Value) -> Value {
    let context = json!({ "tenant": "a" });
    let request = json!({ "KeyId": key, "Plaintext": "aGk=", "EncryptionContext": context });
    let blob = ok(from, "Encrypt", request).await["CiphertextBlob"].clone();
    let request = json!({ "CiphertextBlob": blob, "EncryptionContext": context });
    let opened = ok(to, "Decrypt", request).await;
    assert_eq!(opened["Plaintext"], "aGk=");
    let arn = opened["KeyId"].as_str().unwrap();
    assert!(arn.contains(&format!(":{}:", to.region)), "{arn}");
    opened["KeyMaterialId"].clone()
}

/// The Rust client, with the address and the access key of `client`.
fn native(cluster: &Cluster, client: &AwsClient) -> Client {
    let address = cluster.node(2).client_address().unwrap().to_string();
    let config = Config::new([address], fs::read(cluster.pki().ca_path()).unwrap()).unwrap();
    let token =
        Token::new(&format!("{}.{}", client.access_key_id, client.secret_access_key)).unwrap();
    Client::new(&config.with_token(token)).unwrap()
}

/// A message of the AWS Encryption SDK names the key of its own region. The replica opens it.
async fn pass_message(from: Client, to: Client, primary: &Value, replica: &Value) {
    let encryption = esdk::Encryption::new(primary["KeyMetadata"]["Arn"].as_str().unwrap());
    let mut message = Vec::new();
    encryption.run(&from, &mut &b"hi"[..], &mut message).await.unwrap();
    let replica = replica["ReplicaKeyMetadata"]["Arn"].as_str().unwrap();
    for decryption in [esdk::Decryption::new(), esdk::Decryption::new().with_key_id(replica)] {
        let mut text = Vec::new();
        let done = decryption.run(&to, &mut &*message, &mut text).await.unwrap();
        assert_eq!((&*done.key_id, &*text), (replica, &b"hi"[..]));
    }
}

/// Two regions, and the roads to them.
pub(crate) async fn two_regions(
    files: &TempDir,
    names: [&'static str; 2],
) -> ([Cluster; 2], [Road; 2]) {
    two_regions_with(files, names, |builder| builder).await
}

/// The same with further settings.
pub(crate) async fn two_regions_with(
    files: &TempDir,
    [east, west]: [&'static str; 2],
    configure: impl Fn(ClusterBuilder) -> ClusterBuilder,
) -> ([Cluster; 2], [Road; 2]) {
    let (to_east, to_west) = (Road::new(east).await, Road::new(west).await);
    let region = |name: &'static str, other: &Road| -> ClusterBuilder {
        let builder = Cluster::builder(name).fixed_ports().set("cluster", "region", name);
        configure(builder.region(other.entry(files)))
    };
    let east = region(east, &to_west).serving().await.unwrap();
    let west = region(west, &to_east).beside(&east).serving().await.unwrap();
    to_east.open(&east, files).await;
    to_west.open(&west, files).await;
    ([east, west], [to_east, to_west])
}

#[tokio::test(flavor = "multi_thread")]
async fn two_regions_have_the_same_key_also_after_rotations_and_a_change_of_the_primary_region() {
    let files = TempDir::new().unwrap();
    let ([east, west], [_to_east, to_west]) = two_regions(&files, ["east", "west"]).await;
    let (here, there) = (client(&east, "east").await, client(&west, "west").await);

    let made = ok(&here, "CreateKey", json!({ "MultiRegion": true })).await;
    let key = &made["KeyMetadata"]["KeyId"];
    assert!(key.as_str().unwrap().starts_with("mrk-"));
    let of_one = ok(&here, "CreateKey", json!({})).await["KeyMetadata"]["KeyId"].clone();
    let replicate = json!({ "KeyId": key, "ReplicaRegion": "west", "Description": "copy" });
    let replica = ok(&here, "ReplicateKey", replicate.clone()).await;
    let regions = &replica["ReplicaKeyMetadata"]["MultiRegionConfiguration"];
    assert_eq!(regions["MultiRegionKeyType"], "REPLICA", "{replica}");
    assert_eq!(regions["PrimaryKey"]["Region"], "east");
    assert_eq!(error(&here, "ReplicateKey", replicate).await, "AlreadyExistsException");
    let request = json!({ "KeyId": of_one, "ReplicaRegion": "west" });
    assert_eq!(error(&here, "ReplicateKey", request).await, "UnsupportedOperationException");
    let request = json!({ "KeyId": key, "ReplicaRegion": "north" });
    assert_eq!(error(&here, "ReplicateKey", request).await, "ValidationException");

    let first = pass(&here, &there, key).await;
    assert_eq!(pass(&there, &here, key).await, first);
    pass_message(native(&east, &here), native(&west, &there), &made, &replica).await;
    // State belongs to each region.
    ok(&there, "DisableKey", json!({ "KeyId": key })).await;
    pass(&here, &here, key).await;
    ok(&there, "EnableKey", json!({ "KeyId": key })).await;

    // A new version encrypts only once the other region can decrypt it.
    to_west.set(LinkState::Cut);
    ok(&here, "RotateKeyOnDemand", json!({ "KeyId": key })).await;
    assert_eq!(pass(&here, &there, key).await, first);
    let again = error(&here, "RotateKeyOnDemand", json!({ "KeyId": key })).await;
    assert_eq!(again, "ConflictException");
    to_west.set(LinkState::Open);
    let second = wait::until("both regions use the new version", CAUGHT_UP, || async {
        let material = pass(&here, &there, key).await;
        anyhow::ensure!(material != first, "the first version still encrypts here");
        anyhow::ensure!(pass(&there, &here, key).await == material, "and there");
        Ok(material)
    })
    .await
    .unwrap();

    // The other region rotates the key from now on.
    let request = json!({ "KeyId": key, "PrimaryRegion": "west" });
    ok(&here, "UpdatePrimaryRegion", request).await;
    let refused = error(&here, "RotateKeyOnDemand", json!({ "KeyId": key })).await;
    assert_eq!(refused, "UnsupportedOperationException");
    ok(&there, "RotateKeyOnDemand", json!({ "KeyId": key })).await;
    wait::until("both regions use the third version", CAUGHT_UP, || async {
        let material = pass(&there, &here, key).await;
        anyhow::ensure!(material != second, "the second version still encrypts");
        Ok(())
    })
    .await
    .unwrap();

    for cluster in [&east, &west] {
        let auditor = cluster.tenant().await.unwrap().auditor;
        let auditor = cluster.node(1).caller().with_token(&auditor);
        let events = evidence::all_events(&auditor).await.unwrap();
        let of = |name: &str| events.iter().filter(|it| it.operation == name).count();
        assert!(of("SynchronizeMultiRegionKey") >= 3, "{}", of("SynchronizeMultiRegionKey"));
    }
    west.finish().await.unwrap();
    east.finish().await.unwrap();
}
