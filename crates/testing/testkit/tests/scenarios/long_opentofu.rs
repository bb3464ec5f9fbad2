//! OpenTofu with Terraform's AWS provider, set up as `docs/applications/aws-clients/opentofu.md` says.

use std::{collections::BTreeSet, env, fs, process::Command};

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use strongroom_testkit::{AwsClient, Cluster, GatewayProcess, create_access_key, skip_without};
use tempfile::TempDir;

use crate::{
    long_membership::multi_region::{client, two_regions},
    programs::{as_client, block},
};

const PAGE: &str = include_str!("../../../../../docs/applications/aws-clients/opentofu.md");
const KEYS: &str = include_str!("../opentofu/keys.tf");

/// A folder with a configuration.
struct Project<'a> {
    folder: TempDir,
    cluster: &'a Cluster,
    client: &'a AwsClient,
}

impl<'a> Project<'a> {
    fn new(cluster: &'a Cluster, client: &'a AwsClient) -> Self {
        let project = Self { folder: TempDir::new().unwrap(), cluster, client };
        project.write("provider.tf", include_str!("../../../../../examples/terraform/provider.tf"));
        // conda-forge puts the provider beside the program. Otherwise it comes from its registry.
        let path = env::var_os("PATH").unwrap();
        let plugins = env::split_paths(&path).filter(|it| it.join("tofu").exists());
        let plugins = plugins.map(|it| it.join("../plugins")).find(|it| it.is_dir());
        let from = plugins.map(|it| format!(" -plugin-dir={}", it.display()));
        project.tofu(&format!("init{}", from.unwrap_or_default()), 0);
        project
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.folder.path().join(name), text).unwrap();
    }

    /// Returns the output, or the errors.
    #[track_caller]
    fn tofu(&self, line: &str, code: i32) -> String {
        let mut tofu = Command::new("tofu");
        as_client(&mut tofu, self.cluster, self.client).args(line.split(' '));
        tofu.env("TF_CLI_CONFIG_FILE", "/dev/null").env("TF_CLI_ARGS", "-no-color");
        let done = tofu.env("TF_INPUT", "0").current_dir(&self.folder).output().unwrap();
        let [out, errors] = [done.stdout, done.stderr].map(|it| String::from_utf8(it).unwrap());
        assert_eq!(done.status.code(), Some(code), "tofu {line}: {out}{errors}");
        if code == 0 { out } else { errors }
    }

    /// Applies the configuration. Nothing may be left to do afterwards.
    #[track_caller]
    fn converge(&self) {
        self.tofu("apply -auto-approve -parallelism=20", 0);
        self.tofu("plan -detailed-exitcode", 0);
    }
}

async fn create_key(client: &AwsClient, request: Value) -> String {
    let made = client.kms("CreateKey", &request).await.unwrap().body;
    made["KeyMetadata"]["Arn"].as_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_of_every_kind_are_applied_changed_and_destroyed_under_an_encrypted_state() {
    if skip_without("tofu") {
        return;
    }
    let cluster = Cluster::builder("opentofu").serving().await.unwrap();
    let client = client(&cluster, "local").await;
    let (project, state_key) =
        (Project::new(&cluster, &client), create_key(&client, json!({})).await);
    project.write("keys.tf", KEYS);
    project.write("encryption.tf", &block(PAGE, "hcl\nvariable \"state_key\""));
    project.tofu("fmt -check -diff", 0);
    let soon = (Timestamp::now() + SignedDuration::from_hours(1000)).strftime("%FT%TZ").to_string();
    for round in 1..=2 {
        let variables = json!({ "round": round, "soon": soon, "state_key": state_key });
        project.write("terraform.tfvars.json", &variables.to_string());
        project.converge();
        assert_eq!(project.tofu("output -raw password", 0), format!("round {round}"));
    }
    let state = fs::read_to_string(project.folder.path().join("terraform.tfstate")).unwrap();
    assert!(state.contains("encrypted_data") && !state.contains("alias/orders"));
    project.tofu("destroy -auto-approve", 0);
    for key in client.kms("ListKeys", &json!({})).await.unwrap().body["Keys"].as_array().unwrap() {
        let key = client.kms("DescribeKey", &json!({ "KeyId": key["KeyId"] })).await.unwrap().body;
        let key = &key["KeyMetadata"];
        let is_ours = key["Arn"] == *state_key || key["Description"] == "the tests' key";
        assert_eq!(key["KeyState"] == "PendingDeletion", !is_ours, "{key}");
    }
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_are_imported_and_the_other_resources_are_refused_as_the_page_says() {
    if skip_without("tofu") {
        return;
    }
    let files = TempDir::new().unwrap();
    let ([east, west], _roads) = two_regions(&files, ["on-east-1", "on-west-1"]).await;
    let (here, there) = (client(&east, "on-east-1").await, client(&west, "on-west-1").await);
    let project = Project::new(&west, &there);
    let schema: Value = serde_json::from_str(&project.tofu("providers schema -json", 0)).unwrap();
    let provider = schema["provider_schemas"].as_object().unwrap().values().next().unwrap();
    let resources = provider["resource_schemas"].as_object().unwrap().keys();
    let untried = resources.filter(|it| it.starts_with("aws_kms_")).map(String::as_str);
    let untried: BTreeSet<_> =
        untried.filter(|it| !KEYS.contains(&format!("resource \"{it}\""))).collect();
    let others =
        ["aws_kms_custom_key_store", "aws_kms_replica_external_key", "aws_kms_replica_key"];
    assert_eq!(untried, others.into());

    let primary = create_key(&here, json!({ "MultiRegion": true })).await;
    let replica = |description: &str| {
        let copy = json!({ "primary_key_arn": primary, "description": description });
        json!({ "aws_kms_replica_key": { "copy": copy } })
    };
    let mut all = replica("");
    all[others[0]] = json!({ "a": { "custom_key_store_name": "a" } });
    all[others[1]] = json!({ "a": { "primary_key_arn": primary } });
    let configure =
        |all: Value| project.write("main.tf.json", &json!({ "resource": all }).to_string());
    configure(all);
    let errors = project.tofu("apply -auto-approve", 1);
    assert!(others.iter().all(|it| errors.contains(&format!("with {it}."))), "{errors}");

    let replicate = json!({ "KeyId": primary, "ReplicaRegion": "on-west-1" });
    assert_eq!(here.kms("ReplicateKey", &replicate).await.unwrap().status, 200);
    configure(replica("changed"));
    let id = primary.rsplit('/').next().unwrap();
    project.tofu(&format!("import aws_kms_replica_key.copy {id}"), 0);
    project.converge();
    project.tofu("destroy -auto-approve", 0);
    let key = there.kms("DescribeKey", &json!({ "KeyId": id })).await.unwrap().body;
    assert_eq!(key["KeyMetadata"]["Description"], "changed");
    assert_eq!(key["KeyMetadata"]["KeyState"], "PendingDeletion");
    west.finish().await.unwrap();
    east.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_module_with_iam_is_applied_changed_destroyed_and_applied_again() {
    if skip_without("tofu") {
        return;
    }
    let cluster = Cluster::builder("opentofu-iam").serving().await.unwrap();
    let client = client(&cluster, "local").await;
    crate::programs::allow_iam(&cluster, "laptop").await;
    let project = Project::new(&cluster, &client);
    project.write("iam.tf", include_str!("../opentofu/iam.tf"));
    project.tofu("fmt -check -diff", 0);

    let applies = async |round: u32| {
        project.write("terraform.tfvars.json", &json!({ "round": round }).to_string());
        project.converge();
        let module: Value = project.tofu("output -json module", 0).parse().unwrap();
        let user = cluster.node(1).caller().with_token(module["credentials"].as_str().unwrap());
        let decrypt = json!({ "ciphertext_blob": module["ciphertext"] });
        user.call("Crypto/Decrypt", decrypt.clone()).await.unwrap_err();

        let assume = json!({ "role": module["role"], "session_name": "test" });
        let session = user.call("Access/AssumeRole", assume).await.unwrap();
        let role = user.with_token(session["token"].as_str().unwrap());
        assert_eq!(role.call("Crypto/Decrypt", decrypt).await.unwrap()["plaintext"], "aGk=");
    };
    applies(1).await;
    applies(2).await;
    project.tofu("destroy -auto-approve", 0);
    applies(1).await;
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_and_its_bucket_are_applied_changed_and_destroyed() {
    if skip_without("tofu") {
        return;
    }
    let cluster = Cluster::builder("opentofu-s3").nodes(1).serving().await.unwrap();
    let token = GatewayProcess::create_token(&cluster).await.unwrap();
    let gateway = GatewayProcess::start(&cluster, 1, &token, "").await.unwrap();
    let key = create_access_key(
        &cluster.administrator(cluster.node(1)),
        "owner",
        GatewayProcess::ALL_RIGHTS,
    )
    .await;
    let s3 = gateway.client(key.unwrap()).unwrap();
    let client = s3.with_address(cluster.node(1).client_address().unwrap());
    let project = Project::new(&cluster, &client);
    project.write("terraform.tfvars.json", &json!({ "gateway": s3.endpoint }).to_string());
    for team in ["billing", "sales"] {
        project
            .write("bucket.tf", &block(PAGE, "hcl\nvariable \"gateway\"").replace("billing", team));
        project.tofu("fmt -check -diff", 0);
        project.converge();
        assert_eq!(s3.s3_texts("GET", "/invoices?tagging=", &[], "Value").await.unwrap(), [team]);
    }
    let stored = s3.s3("PUT", "/invoices/a", &[], "a").await.unwrap();
    let key_id = stored.headers()["x-amz-server-side-encryption-aws-kms-key-id"].to_str().unwrap();
    let key = client.kms("DescribeKey", &json!({ "KeyId": key_id })).await.unwrap().body;
    assert_eq!(key["KeyMetadata"]["Description"], "Invoices");
    s3.s3("DELETE", "/invoices/a", &[], "").await.unwrap();
    project.tofu("destroy -auto-approve", 0);
    assert!(s3.s3_texts("GET", "/", &[], "Name").await.unwrap().is_empty());
    drop(gateway);
    cluster.finish().await.unwrap();
}
