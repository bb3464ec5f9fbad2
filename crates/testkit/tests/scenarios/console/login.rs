//! People sign in, on the command line and in the console, with npm's `oidc-provider`.

use std::{
    path::Path,
    process::{Command, Stdio},
};

use strongroom_testkit::{Cluster, node_js, server_binary, skip_without};

use super::{Provider, browser};
use crate::programs::Programs;

#[tokio::test(flavor = "multi_thread")]
async fn people_choose_among_the_roles_that_trust_their_groups() {
    let Some(programs) = Programs::install().filter(|_| !skip_without("node")) else { return };
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/login");
    let scripts =
        node_js::environment(&Path::new(env!("CARGO_TARGET_TMPDIR")).join("login"), &source)
            .unwrap();
    let folder = tempfile::tempdir().unwrap();
    let provider = Provider::prepare(folder.path());
    let mut settings = provider.settings();
    settings.remove("role");
    settings.insert("scopes".to_owned(), vec!["groups"].into());
    let builder = Cluster::builder("login").nodes(1).fixed_ports();
    let cluster = builder.set("console", "identity_provider", settings).serving().await.unwrap();

    let mut command = Command::new("node");
    command
        .arg(scripts.join("main.mjs"))
        .current_dir(&folder)
        .stdin(Stdio::null())
        .env_clear()
        .env("HOME", folder.path())
        .env("PATH", &programs.path)
        .env("CHROMIUM", browser().expect("chromium is installed"))
        .env("PROVIDER_URL", &provider.url)
        .env("PROVIDER_CERT", &provider.cert)
        .env("PROVIDER_KEY", &provider.key)
        .env("ADMINISTRATOR", cluster.ceremony().administrator_token)
        .env("STRONGROOM_BIN", server_binary().unwrap())
        .env("STRONGROOM_ADDRESS", cluster.node(1).client_address().unwrap().to_string())
        .env("STRONGROOM_CA", cluster.pki().ca_path());
    assert!(tokio::task::block_in_place(|| command.status()).unwrap().success());
    cluster.finish().await.unwrap();
}
