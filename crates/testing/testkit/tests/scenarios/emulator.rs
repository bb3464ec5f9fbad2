//! `strongroom dev --emulator`, and what lets any development server fit a test run.

mod apart;
mod least_policy;

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path, process::Stdio, time::Duration};

use serde_json::{Value, json};
use strongroom_testkit::{AwsClient, Sse, server_binary, wait};
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::{Child, Command},
};

const PATIENCE: Duration = Duration::from_mins(2);
const SEED: &str = r#"
[keys.orders]
[keys.untouched]
[users.shop]
[roles.reader]
trust = { Statement = { Effect = "Allow", Principal = { AWS = "000000000000" }, Action = "sts:*" } }
"#;

/// A running `strongroom dev`.
struct Dev {
    process: Child,
    ready: Value,
}

fn program(folder: &Path, line: &str) -> Command {
    let mut command = Command::new(server_binary().unwrap());
    let (variables, words): (Vec<_>, Vec<_>) = line
        .split_whitespace()
        .partition(|word| word.starts_with("STRONGROOM_") || word.starts_with("AWS_"));
    command
        .env_clear()
        .env("TMPDIR", folder)
        .envs(variables.iter().filter_map(|it| it.split_once('=')));
    command.args(words).current_dir(folder).stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Runs a line of variables and arguments that must fail with this message.
async fn fails(folder: &Path, line: &str, message: &str) {
    let done =
        tokio::time::timeout(PATIENCE, program(folder, line).output()).await.expect(line).unwrap();
    let said = String::from_utf8([done.stdout, done.stderr].concat()).unwrap();
    assert!(!done.status.success() && said.contains(message), "{line}: {said}");
}

fn seeded_folder() -> TempDir {
    let folder = TempDir::new().unwrap();
    fs::write(folder.path().join("keys.toml"), SEED).unwrap();
    folder
}

impl Dev {
    async fn start(folder: &Path, line: &str) -> Self {
        let line = format!("STRONGROOM_OUTPUT=json STRONGROOM_DEV_LISTEN=127.0.0.1:0 {line}");
        let mut process = program(folder, &line).stdout(Stdio::piped()).spawn().unwrap();
        let (mut printed, mut text) =
            (BufReader::new(process.stdout.take().unwrap()), String::new());
        loop {
            let read = tokio::time::timeout(PATIENCE, printed.read_line(&mut text)).await;
            assert_ne!(read.unwrap().unwrap(), 0, "{line} did not start");
            if let Ok(ready) = text.parse() {
                return Self { process, ready };
            }
        }
    }

    fn text(&self, field: &str) -> &str {
        self.ready[field].as_str().unwrap()
    }

    /// A client of the node itself, with credentials that nobody has issued.
    fn at_node(&self) -> AwsClient {
        let (ca, address) =
            (fs::read(self.text("ca")).unwrap(), self.text("address").parse().unwrap());
        let client = AwsClient::new(&ca, address, ("test".into(), "test".into())).unwrap();
        AwsClient { region: self.text("region").into(), ..client }
    }

    /// The same at the emulator's port.
    fn stranger(&self) -> AwsClient {
        AwsClient { endpoint: self.text("endpoint").into(), ..self.at_node() }
    }

    /// The output of a command that must succeed.
    async fn run(&self, folder: &Path, line: &str) -> String {
        let mut command = program(folder, &format!("{line} --timeout=60"));
        command.env("STRONGROOM_CLIENT_CONFIG", self.text("client_config"));
        let done = command.output().await.unwrap();
        assert!(done.status.success(), "{line}: {}", String::from_utf8_lossy(&done.stderr));
        String::from_utf8(done.stdout).unwrap()
    }

    async fn reset(&self) {
        let request =
            self.stranger().http.post(format!("{}/moto-api/reset", self.text("endpoint")));
        assert_eq!(request.timeout(PATIENCE).send().await.unwrap().status(), 200);
    }

    /// Kills only the process itself. Its nodes must end, too.
    async fn kill(mut self) {
        self.process.kill().await.unwrap();
        let ended = wait::until("the node ends", PATIENCE, || async {
            anyhow::ensure!(self.at_node().kms("ListKeys", &json!({})).await.is_err());
            Ok(())
        });
        ended.await.unwrap();
    }
}

async fn kms(client: &AwsClient, operation: &str, request: Value) -> Value {
    let answer = client.kms(operation, &request).await.unwrap();
    assert_eq!(answer.status, 200, "{operation}: {}", answer.body);
    answer.body
}

async fn error(client: &AwsClient, operation: &str, request: Value) -> String {
    client.kms(operation, &request).await.unwrap().error().to_owned()
}

async fn query(client: &AwsClient, service: &str, form: &str) -> String {
    let version = if service == "iam" { "2010-05-08" } else { "2011-06-15" };
    let (status, xml) =
        client.query(service, &format!("Version={version}&Action={form}")).await.unwrap();
    assert_eq!(status, 200, "{form}: {xml}");
    xml
}

/// A client with the credentials in an answer of IAM or STS.
fn holder(client: &AwsClient, xml: &str) -> AwsClient {
    let text =
        |name: &str| Some(xml.split_once(&format!("<{name}>"))?.1.split('<').next()?.to_owned());
    AwsClient {
        access_key_id: text("AccessKeyId").unwrap(),
        secret_access_key: text("SecretAccessKey").unwrap(),
        session_token: text("SessionToken"),
        ..client.clone()
    }
}

fn under(key: impl serde::Serialize) -> Value {
    json!({ "KeyId": key, "Plaintext": "aGk=" })
}

const ASSUME: &str =
    "AssumeRole&RoleArn=arn:aws:iam::000000000000:role/reader&RoleSessionName=test";

#[tokio::test(flavor = "multi_thread")]
async fn a_deny_that_a_cluster_refuses_is_accepted_as_in_aws() {
    let folder = TempDir::new().unwrap();
    let denial = json!({
        "Effect": "Deny", "Action": "kms:Decrypt", "Resource": "arn:aws:kms:eu-north-1:111122223333:key/*",
    });
    let policy = json!({ "Statement": denial });
    let seed = json!({ "policies": { "seeded": policy } });
    fs::write(folder.path().join("seed.json"), seed.to_string()).unwrap();
    let dev = Dev::start(folder.path(), "dev --emulator --apply seed.json").await;
    let test = dev.stranger();
    query(&test, "iam", &format!("CreatePolicy&PolicyName=guard&PolicyDocument={policy}")).await;

    test.s3("PUT", "/data", &[], "").await.unwrap();
    let policy = json!({ "Statement": {
        "Effect": "Deny", "Principal": { "AWS": "111122223333" }, "Action": "s3:*", "Resource": "arn:aws:s3:::data",
    } });
    test.s3("PUT", "/data?policy=", &[], policy.to_string()).await.unwrap();
    dev.kill().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn strangers_have_every_right_and_issued_credentials_only_their_own() {
    let folder = seeded_folder();
    let line = "STRONGROOM_DEV_EMULATOR=1 STRONGROOM_DEV_APPLY=keys.toml AWS_REGION=eu-west-1";
    let dev = Dev::start(folder.path(), line).await;
    let test = dev.stranger();
    let of_aws = AwsClient {
        access_key_id: "ASIAIOSFODNN7EXAMPLE".into(),
        session_token: Some("any".into()),
        clock_ahead_seconds: -86_400,
        ..test.clone()
    };
    let key = kms(&of_aws, "Encrypt", under("alias/orders")).await["KeyId"].to_string();
    assert!(key.contains(":eu-west-1:"), "{key}");
    of_aws.s3("PUT", "/data", &[], "").await.unwrap();
    test.post_form("/data/a", Sse::Kms.upload_headers("alias/orders"), b"a").await.unwrap();
    assert_eq!(test.download("/data/a", Sse::Kms).await.unwrap(), "a");
    assert_eq!(query(&test, "iam", "ListUsers").await.matches("<UserName>").count(), 1);
    assert!(!query(&test, "iam", "ListAccessKeys").await.contains("<member>"));
    let detach = "Version=2010-05-08&Action=DetachUserPolicy&UserName=strongroom-aws";
    assert_eq!(test.query("iam", detach).await.unwrap().0, 403);

    let user = holder(&test, &query(&test, "iam", "CreateAccessKey&UserName=shop").await);
    let session = holder(&test, &query(&test, "sts", ASSUME).await);
    // The proxy does not see this one being issued.
    dev.run(folder.path(), "access-key create shop --token-out key").await;
    let token = fs::read_to_string(folder.path().join("key")).unwrap();
    let (id, secret) = token.trim().split_once('.').unwrap();
    let unseen =
        AwsClient { access_key_id: id.into(), secret_access_key: secret.into(), ..test.clone() };
    for client in [&user, &session, &unseen] {
        assert_eq!(error(client, "Encrypt", under("alias/orders")).await, "AccessDeniedException");
        for refusal in [
            client.download("/data/a", Sse::Kms).await.unwrap_err(),
            client.post_form("/data/a", Vec::new(), b"b").await.unwrap_err(),
        ] {
            assert!(refusal.to_string().starts_with("403"), "{refusal}");
        }
        let wrong = AwsClient { secret_access_key: "test".into(), ..client.clone() };
        assert_eq!(error(&wrong, "ListKeys", json!({})).await, "InvalidSignatureException");
    }

    let policy = r#"{"Statement":{"Effect":"Allow","Action":"kms:Encrypt","Resource":"*"}}"#;
    query(
        &test,
        "iam",
        &format!("PutUserPolicy&UserName=shop&PolicyName=p&PolicyDocument={policy}"),
    )
    .await;
    for service in ["ssm", "s3", "a", "b", "c", "d", "e", "f", "g", "h"] {
        kms(&user, "Encrypt", under(format!("alias/aws/{service}"))).await;
    }
    assert!(kms(&test, "ListAliases", json!({})).await.to_string().contains("\"alias/aws/ssm\""));

    query(
        &test,
        "iam",
        &format!("DeleteAccessKey&UserName=shop&AccessKeyId={}", user.access_key_id),
    )
    .await;
    let is_unknown =
        async |client| error(client, "ListKeys", json!({})).await == "UnrecognizedClientException";
    let without_token = AwsClient { session_token: None, ..session.clone() };
    assert!(is_unknown(&user).await && is_unknown(&without_token).await);
    dev.reset().await;
    assert!(is_unknown(&unseen).await);
    dev.kill().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_emulator_obeys_the_tags_of_localstack_and_the_region_of_a_bucket() {
    const ID: &str = "00000000-0000-0000-0000-000000000002";
    // A test vector: case 1 of RFC 4231, with the key padded to its block as HMAC does.
    const MATERIAL: &str = "CwsLCwsLCwsLCwsLCwsLCwsLCwsAAAAAAAAAAAAAAAA=";
    const MAC: &str = "sDRMYdjbOFNcqK/OrwvxK4gdwgDJgz2nJuk3bC4yz/c=";
    let create = async |client: &AwsClient, id: &str, material: &str| {
        let tags = [("_custom_id_", id), ("_custom_key_material_", material)]
            .map(|(name, value)| json!({ "TagKey": name, "TagValue": value }));
        let request =
            json!({ "KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC", "Tags": tags });
        let key = kms(client, "CreateKey", request).await["KeyMetadata"]["KeyId"].take();
        let request =
            json!({ "KeyId": key, "MacAlgorithm": "HMAC_SHA_256", "Message": "SGkgVGhlcmU=" });
        let mac = kms(client, "GenerateMac", request).await["Mac"].take();
        let tags = kms(client, "ListResourceTags", json!({ "KeyId": key })).await["Tags"].take();
        (key == id, mac == MAC, tags.as_array().unwrap().len())
    };
    let folder = TempDir::new().unwrap();
    let emulator = Dev::start(folder.path(), "dev --emulator").await;
    let test = emulator.stranger();
    let mut racing = futures::future::join_all([(); 4].map(|()| create(&test, ID, MATERIAL))).await;
    racing.sort_unstable();
    assert_eq!(racing, [false, false, false, true].map(|has_id| (has_id, true, 1)));
    assert_eq!(create(&test, ID, MATERIAL).await, (false, true, 1), "the id is taken");
    assert_eq!(create(&test, "orders", &"A".repeat(2000)).await, (false, false, 1));

    let european = "<CreateBucketConfiguration><LocationConstraint>eu-west-1</LocationConstraint>\
        </CreateBucketConfiguration>";
    test.s3("PUT", "/european", &[], european).await.unwrap();
    test.s3("PUT", "/default", &[], "").await.unwrap();
    let location = async |path| test.s3("GET", path, &[], "").await.unwrap().text().await.unwrap();
    assert!(location("/european?location=").await.contains(">eu-west-1<"));
    assert!(!location("/default?location=").await.contains("us-east-1"));
    let listed = test.s3_texts("GET", "/?bucket-region=eu-west-1", &[], "Name").await.unwrap();
    assert_eq!(listed, ["european"]);
    emulator.kill().await;

    let (id, secret) = ("AKIAIOSFODNN7EXAMPLE", "test".repeat(10));
    let line = format!("dev --access-key-id {id} --secret-access-key {secret}");
    let dev = Dev::start(folder.path(), &line).await;
    let client = AwsClient { access_key_id: id.into(), secret_access_key: secret, ..dev.at_node() };
    assert_eq!(create(&client, ID, MATERIAL).await, (false, false, 2));
    dev.kill().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_that_start_together_do_not_collide() {
    let folder = TempDir::new().unwrap();
    let lines = ["dev --s3 --ca-out ca.pem", "STRONGROOM_DEV_S3=1 dev", "dev --emulator"];
    let servers =
        futures::future::join_all(lines.map(|line| Dev::start(folder.path(), line))).await;
    let (first, copy) = (&servers[0], folder.path().join("ca.pem"));
    assert_eq!(fs::read(&copy).unwrap(), fs::read(first.text("ca")).unwrap());
    assert_eq!(copy.metadata().unwrap().permissions().mode() & 0o777, 0o644);
    for (flag, message) in
        [("listen", "--listen 127.0.0.1:0"), ("listen=127.0.0.1:0 --monitor", "in use")]
    {
        fails(folder.path(), &format!("dev --{flag} {}", first.text("address")), message).await;
    }
    for server in servers {
        server.kill().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_without_a_ciphertext_checks_rights_and_the_key() {
    let folder = seeded_folder();
    let dev = Dev::start(folder.path(), "dev --emulator --apply keys.toml").await;
    let test = dev.stranger();
    let user = holder(&test, &query(&test, "iam", "CreateAccessKey&UserName=shop").await);
    let disabled = kms(&test, "CreateKey", json!({})).await["KeyMetadata"]["KeyId"].clone();
    kms(&test, "DisableKey", json!({ "KeyId": disabled })).await;
    for (operation, field) in [("Decrypt", "KeyId"), ("ReEncrypt", "SourceKeyId")] {
        for (client, name, value, expected) in [
            (&test, "DryRun", json!(true), "DryRunOperationException"),
            (&test, "CiphertextBlob", json!("aGk="), "DryRunOperationException"),
            (&user, "DryRun", json!(true), "AccessDeniedException"),
            (&test, field, disabled.clone(), "DisabledException"),
            (&test, field, Value::Null, "ValidationException"),
            (&test, "DryRun", json!(false), "ValidationException"),
        ] {
            let mut request = json!({
                field: "alias/orders", "DestinationKeyId": "alias/untouched",
                "DryRun": true, "DryRunModifiers": ["IGNORE_CIPHERTEXT"],
            });
            request[name] = value;
            assert_eq!(error(client, operation, request).await, expected, "{operation}, {name}");
        }
    }
    dev.kill().await;
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_restart_keeps_all_regions_and_a_reset_returns_them_to_the_seed() {
        let folder = seeded_folder();
        let line =
            "STRONGROOM_DEV_KMIP= dev --emulator --dir kms --apply keys.toml --regions us-west-2";
        // The directory remembers the region.
        let dev = Dev::start(folder.path(), &format!("{line} --region us-east-2")).await;
        let in_region =
            |dev: &Dev, region: &str| AwsClient { region: region.into(), ..dev.stranger() };
        let decrypt = |answer: Value| json!({ "CiphertextBlob": answer["CiphertextBlob"] });
        let replicated = async |dev: &Dev| {
            let key =
            kms(&dev.stranger(), "CreateKey", json!({ "MultiRegion": true })).await["KeyMetadata"]
                ["KeyId"]
                .clone();
            kms(
                &dev.stranger(),
                "ReplicateKey",
                json!({ "KeyId": key, "ReplicaRegion": "us-west-2" }),
            )
            .await;
            decrypt(kms(&dev.stranger(), "Encrypt", under(key)).await)
        };
        let (shared, seeded) =
            (replicated(&dev).await, kms(&dev.stranger(), "Encrypt", under("alias/orders")).await);
        kms(&dev.stranger(), "ScheduleKeyDeletion", json!({ "KeyId": seeded["KeyId"] })).await;
        kms(&dev.stranger(), "DeleteAlias", json!({ "AliasName": "alias/orders" })).await;
        query(&dev.stranger(), "iam", "DeleteUser&UserName=shop").await;
        dev.stranger().s3("PUT", "/data", &[], "").await.unwrap();
        let refusal = in_region(&dev, "eu-west-3").kms("ListKeys", &json!({})).await.unwrap().body;
        assert!(refusal.to_string().contains("STRONGROOM_DEV_REGIONS=eu-west-3"), "{refusal}");
        fails(folder.path(), &format!("{line} --listen=127.0.0.1:0"), "another emulator uses")
            .await;
        dev.kill().await;

        let dev = Dev::start(folder.path(), line).await;
        let (east, west) = (dev.stranger(), in_region(&dev, "us-west-2"));
        assert_eq!(kms(&west, "Decrypt", shared).await["Plaintext"], "aGk=");
        assert_eq!(kms(&east, "Encrypt", under("alias/orders")).await["KeyId"], seeded["KeyId"]);
        query(&east, "iam", "GetUser&UserName=shop").await;

        dev.reset().await;
        for (client, count) in [(&east, 2), (&west, 0)] {
            assert_eq!(
                kms(client, "ListKeys", json!({})).await["Keys"].as_array().unwrap().len(),
                count
            );
        }
        assert!(east.s3_texts("GET", "/", &[], "Name").await.unwrap().is_empty());
        kms(&east, "Decrypt", decrypt(seeded)).await;
        kms(&west, "Decrypt", replicated(&dev).await).await;

        fs::write(folder.path().join("keys.toml"), "users.a.policies = ['missing']").unwrap();
        let failed =
            east.http.post(format!("{}/_strongroom/reset", east.endpoint)).timeout(PATIENCE);
        assert_eq!(failed.send().await.unwrap().status(), 502);
        assert_eq!(error(&east, "ListKeys", json!({})).await, "InternalFailure");
        fs::write(folder.path().join("keys.toml"), "[keys.other]").unwrap();
        dev.reset().await;
        kms(&east, "Encrypt", under("alias/other")).await;
        assert_eq!(error(&east, "Encrypt", under("alias/orders")).await, "NotFoundException");
        dev.kill().await;
    }
}
