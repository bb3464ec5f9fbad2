//! Backup, log, audit archive and drill against Ceph's gateway and Garage. All keys are test vectors.

use std::{net::SocketAddr, process::Command};

use strongroom_testkit::{free_address, skip_without};
use tokio::process::Child;

use super::*;
use crate::programs::serve;

/// Garage requires these forms.
const KEY_ID: &str = "GK000000000000000000000001";
const SECRET: &str = "0000000000000000000000000000000000000000000000000000000000000001";

/// Runs the programs of a store in a folder with its configuration.
struct Store {
    folder: TempDir,
    address: SocketAddr,
    region: &'static str,
    servers: Vec<Child>,
}

impl Store {
    fn new(region: &'static str) -> Self {
        Self {
            folder: TempDir::new().unwrap(),
            address: free_address().unwrap(),
            region,
            servers: Vec::new(),
        }
    }

    fn command(&self, script: &str) -> Command {
        let config = self.folder.path().join("store.conf");
        let mut command = Command::new("sh");
        command.args(["-ec", script]).current_dir(&self.folder);
        command
            .env("CEPH_CONF", &config)
            .env("GARAGE_CONFIG_FILE", &config)
            .env("RUST_LOG", "error");
        command
    }

    #[track_caller]
    fn run(&self, script: &str) -> String {
        let output = self.command(script).output().unwrap();
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(
            output.status.success(),
            "{script}: {said}{}",
            String::from_utf8_lossy(&output.stderr)
        );
        said
    }

    /// Starts a server, and waits until something listens at `address`.
    async fn start(&mut self, line: &str, address: SocketAddr) {
        self.servers.push(serve(self.command(&format!("exec {line}")), address).await);
    }

    /// A request of S3 by curl, with the key `id`.
    #[track_caller]
    fn request(&self, id: &str, path: &str, flags: &str) -> String {
        let Self { address, region, .. } = self;
        self.run(&format!(
            "curl --silent --max-time 60 --noproxy '*' --aws-sigv4 aws:amz:{region}:s3 --user {id}:{SECRET} \
             --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' {flags} 'http://{address}/{path}'"
        ))
    }

    fn place(&self, prefix: &str) -> String {
        format!(
            "s3://backups/kms/{prefix} --endpoint http://{} --allow-http --region {}",
            self.address, self.region
        )
    }
}

async fn garage() -> Store {
    let mut store = Store::new("garage");
    let rpc = free_address().unwrap();
    let config = format!(
        "metadata_dir = 'meta'\ndata_dir = 'data'\ndb_engine = 'sqlite'\nreplication_factor = 1\n\
         rpc_bind_addr = '{rpc}'\nrpc_public_addr = '{rpc}'\nrpc_secret = '{SECRET}'\n\
         [s3_api]\ns3_region = 'garage'\napi_bind_addr = '{}'\n",
        store.address
    );
    fs::write(store.folder.path().join("store.conf"), config).unwrap();
    store.start("garage server", store.address).await;
    until("Garage responds", async || {
        store.command("garage status").output().unwrap().status.success()
    })
    .await;
    store.run(&format!(
        "garage layout assign --zone one --capacity 1G $(garage node id --quiet | cut -d@ -f1)
         garage layout apply --version 1
         garage key import --yes {KEY_ID} {SECRET}
         garage bucket create backups
         garage bucket allow --read --write backups --key {KEY_ID}"
    ));
    store
}

/// Its key is limited to the prefix, as the manual advises.
async fn ceph() -> Store {
    let mut store = Store::new("us-east-1");
    let monitor = free_address().unwrap();
    let id = "11111111-1111-4111-8111-111111111111";
    let config = include_str!("ceph.conf")
        .replace("FSID", id)
        .replace("MONITOR", &monitor.to_string())
        .replace("GATEWAY", &store.address.to_string())
        .replace("FOLDER", store.folder.path().to_str().unwrap());
    fs::write(store.folder.path().join("store.conf"), config).unwrap();
    store.run(&format!(
        "mkdir mon osd
         monmaptool --create --addv a '[v1:{monitor}]' --fsid {id} map
         ceph-mon --mkfs --id a --monmap map"
    ));
    store.start("ceph-mon --foreground --id a", monitor).await;
    // The monitor listens before it has elected itself, and refuses commands until then.
    until("Ceph responds", async || {
        store.command("/usr/bin/python3 /usr/bin/ceph status").output().unwrap().status.success()
    })
    .await;
    store.run(&format!(
        "/usr/bin/python3 /usr/bin/ceph osd new {id}
         /usr/bin/python3 /usr/bin/ceph osd crush add osd.0 1 root=default
         ceph-osd --id 0 --mkfs --osd-uuid {id}"
    ));
    store.start("ceph-osd --foreground --id 0", monitor).await;
    for user in ["owner", KEY_ID] {
        store.run(&format!("timeout 120 radosgw-admin user create --uid {user} --display-name {user} --access-key {user} --secret {SECRET}"));
    }
    store.start("radosgw --foreground --name client.rgw", store.address).await;

    let user = json!({ "AWS": [format!("arn:aws:iam:::user/{KEY_ID}")] });
    let policy = json!({ "Version": "2012-10-17", "Statement": [
        {
            "Effect": "Allow", "Principal": user, "Resource": "arn:aws:s3:::backups/kms/*",
            "Action": ["s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload"],
        },
        {
            "Effect": "Allow", "Principal": user, "Resource": "arn:aws:s3:::backups",
            "Action": ["s3:ListBucket", "s3:ListBucketVersions"],
            "Condition": { "StringLike": { "s3:prefix": "kms/*" } },
        },
    ]});
    store.request("owner", "backups", "--fail-with-body --request PUT");
    store.request(
        "owner",
        "backups?policy=",
        &format!("--fail-with-body --request PUT --data '{policy}'"),
    );
    store
}

fn shell(site: &Site) -> CliRunner<'_> {
    site.store_shell()
        .as_operator()
        .with_env([("AWS_ACCESS_KEY_ID", KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET)])
}

/// Backs up, archives, drills, and gets a key back after a rollback.
async fn everything_works(store: &Store) -> Site {
    let site = Site::new(watchful("real-store").set("audit", "allow_http", true)).await;
    let shell = shell(&site);
    let place = store.place("backups");
    let set = format!("backup schedule set {place} --keep 1 {BOTH_OPTIONS}");
    shell.expect_output(&format!("backup create {place}"), 0, "");
    shell.expect_output(&set, 0, "gets the log from now on");
    self::shell(&site).with_env([("AWS_SECRET_ACCESS_KEY", "typo")]).expect_output(
        &set,
        1,
        "secret key",
    );
    archive_works(&shell, &site.administrator(), &store.place("audit")).await;
    // The second extra backup deletes the first. The manual and the scheduled one stay.
    site.back_up().await;
    site.back_up().await;
    assert_eq!(site.schedule()["not_deleted"], "");

    let first = site.branch();
    let images = site.take_images().await;
    let blob = site.rotate_and_encrypt().await;
    let shares = share_flags(&site.cluster);
    assert!(
        !shell
            .expect_output(
                &format!("backup drill {place} --compare {shares}"),
                0,
                "key versions: 2"
            )
            .contains("markers")
    );
    shell.expect_output(&format!("backup verify {place}"), 0, "whole backups:  3");
    site.roll_back(&images).await;
    site.has_left(&first).await;
    shell.expect_output(
        &format!(
            "key restore {} --from {place} --branch {first} --yes {shares}",
            site.tenant.key_id
        ),
        0,
        "",
    );
    assert!(site.decrypts(&blob).await);
    site
}

/// Records more events than the nodes keep. Such events are archived at once.
async fn overflow(shell: &CliRunner<'_>, administrator: &Caller) {
    let user = administrator.create_token("busy", strongroom_wire::v1::Role::User).await.unwrap();
    let caller = administrator.clone().with_token(&user.token);
    shell.expect_output("audit retention set --max-size 1MiB", 0, "");
    let request = strongroom_wire::v1::GenerateRandomRequest { number_of_bytes: 1 };
    for _ in 0..100 {
        let calls = (0..70).map(async |_| caller.crypto().generate_random(request).await);
        futures::future::try_join_all(calls).await.unwrap();
    }
}

/// Has a whole block of events archived, and verifies it.
pub(crate) async fn archive_works(shell: &CliRunner<'_>, administrator: &Caller, place: &str) {
    assert!(!shell.expect_output(&format!("audit archive set {place}"), 0, "").contains("warning"));
    let settings = || shell.run_json(&["audit", "archive", "show"]).unwrap().output;
    overflow(shell, administrator).await;
    until("a block is archived", async || {
        settings()["unarchived_sequence"].as_u64().unwrap() >= 256
    })
    .await;
    let mut public_key = tempfile::NamedTempFile::new().unwrap();
    std::io::Write::write_all(&mut public_key, &shell.run(&["audit", "key"]).unwrap()).unwrap();
    shell.expect_output(
        &format!("audit verify {place} --public-key {}", public_key.path().display()),
        0,
        "",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn ceph_works_with_a_key_that_is_limited_to_a_prefix() {
    if skip_without("radosgw") {
        return;
    }
    let store = ceph().await;
    assert!(store.request(KEY_ID, "backups/kms/missing", "").contains("AccessDenied"));
    let site = everything_works(&store).await;

    store.request("owner", "backups?policy=", "--fail-with-body --request DELETE");
    site.cluster.node(1).wait_warning("backup_log", true).await.unwrap();
    let problem = site.schedule()["log_problem"].to_string();
    assert!(problem.contains("AccessDenied") && !problem.contains("missing"), "{problem}");
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn garage_works_and_no_file_of_the_archive_is_replaced() {
    if skip_without("garage") {
        return;
    }
    let store = garage().await;
    everything_works(&store).await.cluster.finish().await.unwrap();

    let site = Site::new(watchful("taken-name").set("audit", "allow_http", true)).await;
    let place = store.place("taken");
    shell(&site).expect_output(
        &format!("backup schedule set {}", place.replace(" --region garage", "")),
        1,
        "--region",
    );
    shell(&site).expect_output(&format!("audit archive set {place}"), 0, "");
    let settings = || site.try_json("audit archive show").unwrap();
    let file = format!(
        "backups/kms/taken/{}/tile/entries/000",
        settings()["archive"]["folder"].as_str().unwrap()
    );
    store.request(KEY_ID, &file, "--fail-with-body --request PUT --data earlier");
    overflow(&shell(&site), &site.administrator()).await;
    until("the archive fails", async || settings().to_string().contains("other content")).await;
    assert_eq!(store.request(KEY_ID, &file, ""), "earlier");
    site.cluster.finish().await.unwrap();
}
