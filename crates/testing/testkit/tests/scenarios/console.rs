//! The console in a real browser: from a new cluster to its keys, users and audit log.

use std::{
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use strongroom_testkit::{
    Cluster, TestIdentity, free_address, kmip, node_js, server_binary, skip_if_alone, skip_without,
};

/// Where browsers are on the path, and what they are called there.
const BROWSERS: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];

fn browser() -> Option<PathBuf> {
    let paths = std::env::var_os("PATH")?;
    let folders: Vec<_> = std::env::split_paths(&paths).collect();
    let mut places = BROWSERS.iter().flat_map(|name| folders.iter().map(move |it| it.join(name)));
    places.find(|place| place.is_file())
}

/// The identity provider that the scripts run.
struct Provider {
    url: String,
    cert: PathBuf,
    key: PathBuf,
    secret: PathBuf,
}

impl Provider {
    fn prepare(folder: &Path) -> Self {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let file = |name: &str, text: String| {
            std::fs::write(folder.join(name), text).unwrap();
            folder.join(name)
        };
        Self {
            url: format!("https://{}", free_address().unwrap()),
            cert: file("provider.pem", made.cert.pem()),
            key: file("provider-key.pem", made.signing_key.serialize_pem()),
            secret: file("client-secret.txt", "not a secret\r\n".to_owned()),
        }
    }

    fn settings(&self) -> toml::Table {
        let path = |path: &Path| path.to_str().unwrap().to_owned();
        toml::Table::from_iter(
            [
                ("url", self.url.clone()),
                ("name", "Example".to_owned()),
                ("client_id", "strongroom-console".to_owned()),
                ("client_secret", path(&self.secret)),
                ("ca", path(&self.cert)),
                ("role", "people".to_owned()),
            ]
            .map(|(key, value)| (key.to_owned(), value.into())),
        )
    }
}

mod long_console {
    mod cluster;
    mod forms;
    mod keys;

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn people_form_a_cluster_and_manage_its_keys_in_a_browser() {
        if skip_if_alone() || skip_without("node") {
            return;
        }
        let advice = "STRONGROOM_ALONE=1 runs the tests without it";
        let browser = browser().unwrap_or_else(|| panic!("chromium is not installed; {advice}"));
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/console");
        let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("console");
        let scripts = node_js::environment(&directory, &source).unwrap_or_else(|error| {
            panic!("the packages that drive a browser can't be had: {error}; {advice}")
        });

        let folder = tempfile::tempdir().unwrap();
        let provider = Provider::prepare(folder.path());
        let builder = Cluster::builder("console").fixed_ports().kmip();
        let builder = builder.set("console", "identity_provider", provider.settings());
        let builder = builder.set("backup", "directory", folder.path().to_str().unwrap());
        let cluster = builder.start().await.unwrap();
        let addresses: Vec<_> =
            cluster.nodes().iter().map(|node| node.client_address().unwrap().to_string()).collect();
        let pids: Vec<_> =
            cluster.nodes().iter().map(|node| node.pid().unwrap().to_string()).collect();
        let operator = cluster.pki().files(TestIdentity::Operator);
        let create = kmip::encode_request(
            None,
            vec![(kmip::code::CREATE, kmip::example_payload(kmip::code::CREATE, "<b>orders</b>"))],
        );
        let mut command = Command::new("node");
        command.arg("main.mjs").current_dir(scripts).stdin(Stdio::null());
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("STRONGROOM_")) {
            command.env_remove(name);
        }
        if let Some(folder) = std::env::var_os("STRONGROOM_PICTURES") {
            command.env("PICTURES", folder);
        }
        command
            .env("PROVIDER_URL", &provider.url)
            .env("PROVIDER_CERT", &provider.cert)
            .env("PROVIDER_KEY", &provider.key)
            .env("PATH_WITH_BOTO3", crate::programs::Programs::install().unwrap().path)
            .env("CHROMIUM", browser)
            .env("CONSOLE_NODES", addresses.join(","))
            .env("CONSOLE_PIDS", pids.join(","))
            .env("KMIP_PORT", cluster.kmip_address(1).port().to_string())
            .env("KMIP_CREATE", data_encoding::HEXLOWER.encode(&create))
            .env("BACKUPS", folder.path())
            .env("OPERATOR_CERT", operator.cert)
            .env("OPERATOR_KEY", operator.key)
            .env("STRONGROOM_BIN", server_binary().unwrap())
            .env("STRONGROOM_CA", cluster.pki().ca_path());
        let done = tokio::task::block_in_place(|| command.output()).unwrap();
        let [said, wrong] = [done.stdout, done.stderr].map(|text| String::from_utf8(text).unwrap());
        println!("{said}");
        assert!(done.status.success(), "{wrong}");
        cluster.finish().await.unwrap();
    }
}

mod long_login;
