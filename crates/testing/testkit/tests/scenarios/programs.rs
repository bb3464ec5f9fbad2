//! Runs the programs in `tests/clients`, which use SDKs and tools for AWS. Each exits with 0, or says
//! what is wrong.
//!
//! Their packages come from the registries, once. Without those a test fails and says so; with
//! `STRONGROOM_ALONE=1` it is skipped.

use std::{
    env, fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
    time::{Duration, Instant},
};

use strongroom_testkit::{
    AwsClient, Cluster, node_js, python, server_binary, skip_if_alone, skip_without, wait,
};

/// The first block of code in `page` that begins with `start`, which includes its language.
pub(crate) fn block(page: &str, start: &str) -> String {
    let block = page.split("```").skip(1).step_by(2).find(|block| block.starts_with(start));
    block.unwrap_or_else(|| panic!("no block {start}")).split_once('\n').unwrap().1.to_owned()
}

/// Starts a server, which ends with the returned value, and waits until it listens at `address`.
pub(crate) async fn serve(command: Command, address: SocketAddr) -> tokio::process::Child {
    let mut command = tokio::process::Command::from(command);
    let server = command.stdin(Stdio::null()).kill_on_drop(true).spawn().unwrap();
    let listens = wait::until("the server listens", Duration::from_mins(1), || async {
        Ok(tokio::net::TcpStream::connect(address).await?)
    });
    listens.await.unwrap();
    server
}

pub(crate) struct Programs {
    /// Their source.
    source: PathBuf,
    /// `PATH` with the installed programs first.
    pub(crate) path: String,
}

impl Programs {
    /// `None` if the tests are to run without them.
    pub(crate) fn install() -> Option<Self> {
        Self::install_from("clients")
    }

    /// The same for another folder of `tests`, which has packages of its own.
    pub(crate) fn install_from(folder: &str) -> Option<Self> {
        if skip_if_alone() {
            return None;
        }
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(folder);
        let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(folder);
        let installed = python::environment(&directory, &source.join("requirements.txt"));
        let installed = installed.unwrap_or_else(|error| {
            panic!(
                "programs for AWS can't be had: {error}\nThey need python3 with its module venv, \
                 and PyPI once. STRONGROOM_ALONE=1 runs the tests without them."
            )
        });
        Some(Self {
            source,
            path: format!("{}:{}", installed.display(), env::var("PATH").unwrap()),
        })
    }

    /// The programs whose names begin with `prefix`.
    pub(crate) fn named(&self, prefix: &str) -> Vec<String> {
        let names = fs::read_dir(&self.source)
            .unwrap()
            .map(|it| it.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<_> =
            names.filter(|it| it.starts_with(prefix) && !it.ends_with("common.py")).collect();
        assert!(
            !names.is_empty(),
            "no program in {} begins with {prefix:?}",
            self.source.display()
        );
        names.sort_unstable();
        names
    }

    /// Runs each with the endpoint and the access key of `client`, and one more variable.
    pub(crate) fn run_all(
        &self,
        programs: &[impl AsRef<str>],
        cluster: &Cluster,
        client: &AwsClient,
        (name, value): (&str, &str),
    ) {
        let mut failed = Vec::new();
        for program in programs.iter().map(AsRef::as_ref) {
            let needed = match program {
                "sops.py" => Some("sops"),
                _ => program.ends_with(".mjs").then_some("node"),
            };
            if needed.is_some_and(skip_without) {
                continue;
            }
            let (began, mut command) = (Instant::now(), self.command(program, cluster, client));
            let Output { status, stdout, stderr } =
                tokio::task::block_in_place(|| command.env(name, value).output().unwrap());
            println!("{program}: {status} after {} ms", began.elapsed().as_millis());
            if !status.success() {
                failed.push(format!(
                    "{program}:\n{}",
                    String::from_utf8_lossy(&[stdout, stderr].concat())
                ));
            }
        }
        assert!(failed.is_empty(), "{}", failed.join("\n"));
    }

    /// Runs one that starts its own servers.
    pub(crate) fn run_alone(&self, program: &str) {
        let mut python = Command::new("python");
        python.arg("-B").arg(self.source.join(program)).stdin(Stdio::null());
        python.env("PATH", &self.path).env("TEST_PROGRAM", server_binary().unwrap());
        assert!(python.status().unwrap().success(), "{program} failed");
    }

    fn command(&self, program: &str, cluster: &Cluster, client: &AwsClient) -> Command {
        let (interpreter, folder) = match program.ends_with(".mjs") {
            true => {
                let modules = Path::new(env!("CARGO_TARGET_TMPDIR")).join("client-modules");
                let installed = node_js::environment(&modules, &self.source);
                ("node", installed.expect("the packages come from the npm registry, once"))
            }
            false => ("python", self.source.clone()),
        };
        let mut command = Command::new(interpreter);
        command.arg(program).current_dir(folder).stdin(Stdio::null());
        as_client(&mut command, cluster, client)
            .env("PATH", &self.path)
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .env("NODE_EXTRA_CA_CERTS", cluster.pki().ca_path())
            .env("TEST_PROGRAM", server_binary().unwrap());
        command
    }
}

/// Gives a program the usual variables of `client`, and no others of AWS.
pub(crate) fn as_client<'a>(
    command: &'a mut Command,
    cluster: &Cluster,
    client: &AwsClient,
) -> &'a mut Command {
    for (name, _) in env::vars().filter(|(name, _)| name.starts_with("AWS_")) {
        command.env_remove(name);
    }
    command
        .env("AWS_ENDPOINT_URL_KMS", &client.endpoint)
        .env("AWS_ENDPOINT_URL_IAM", &client.endpoint)
        .env("AWS_ENDPOINT_URL_STS", &client.endpoint)
        .env("AWS_ACCESS_KEY_ID", &client.access_key_id)
        .env("AWS_SECRET_ACCESS_KEY", &client.secret_access_key)
        .env("AWS_REGION", &client.region)
        .env("AWS_DEFAULT_REGION", &client.region)
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env("AWS_CA_BUNDLE", cluster.pki().ca_path())
}

/// Lets `user` make every call of IAM.
pub(crate) async fn allow_iam(cluster: &Cluster, user: &str) {
    let document = r#"{"Statement": {"Effect": "Allow", "Action": "iam:*", "Resource": "*"}}"#;
    let request = serde_json::json!({ "holder": user, "policy_name": "iam", "document": document });
    cluster.administrator(cluster.node(1)).call("Iam/PutInlinePolicy", request).await.unwrap();
}
