//! One SeaweedFS server with its S3 interface. It has TLS and an access key, and otherwise its
//! defaults: it does not sync an upload, encrypt it, or write an audit record.

use std::{
    env,
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::Context as _;
use strongroom_testkit::{AwsClient, TestPki, free_address, python, wait};

const VERSION: &str = "4.18";
const START_TIMEOUT: Duration = Duration::from_secs(90);
/// For its first 15 seconds, the master is "warming up", and concurrent uploads fail although single
/// ones succeed.
const WARM_UP: Duration = Duration::from_secs(18);
const SERVICES: [&str; 4] = ["master", "volume", "filer", "s3"];

/// The server's process ends with this value.
pub(super) struct SeaweedFs {
    /// As its program reports it.
    pub(super) version: String,
    pub(super) client: AwsClient,
    process: Child,
    /// The sockets that it creates outside of its folder.
    sockets: Vec<PathBuf>,
}

impl SeaweedFs {
    /// Starts the server in `folder`, and waits until it stores an object in the new `bucket`.
    pub(super) async fn start(folder: &Path, pki: &TestPki, bucket: &str) -> anyhow::Result<Self> {
        let program = program()?;
        let version = Command::new(&program).arg("version").env_clear().output()?.stdout;
        let version = String::from_utf8(version)?;
        let version = version.split_whitespace().nth(2).context("weed prints no version")?;

        fs::create_dir_all(folder)?;
        let (address, files) = (free_address()?, pki.issue_front(2)?);
        let mut server = Command::new(&program);
        server.args(["-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-s3"]);
        server.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
        server.arg("-s3.port.iceberg=0").arg("-s3.cert.file").arg(&files.cert);
        server.arg("-s3.key.file").arg(&files.key);
        let mut sockets = Vec::new();
        for service in SERVICES {
            let port = if service == "s3" { address.port() } else { free_address()?.port() };
            let grpc_port = free_address()?.port();
            server.arg(format!("-{service}.port={port}"));
            server.arg(format!("-{service}.port.grpc={grpc_port}"));
            sockets
                .push(env::temp_dir().join(format!("seaweedfs-{service}-grpc-{grpc_port}.sock")));
        }
        let key = ("bench".to_owned(), format!("{:032x}", rand::random::<u128>()));
        server.env_clear().env("AWS_ACCESS_KEY_ID", &key.0).env("AWS_SECRET_ACCESS_KEY", &key.1);
        let client = AwsClient::new(&fs::read(pki.ca_path())?, address, key)?;
        let log = File::create(folder.join("server.log"))?;
        server.current_dir(folder).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let started =
            Self { version: version.to_owned(), client, process: server.spawn()?, sockets };

        for (path, body) in [(format!("/{bucket}"), ""), (format!("/{bucket}/first"), "first")] {
            let put = || started.client.s3("PUT", &path, &[], body);
            wait::until("SeaweedFS accepts a write", START_TIMEOUT, put).await?;
        }
        tokio::time::sleep(WARM_UP).await;
        Ok(started)
    }
}

impl Drop for SeaweedFs {
    fn drop(&mut self) {
        let _gone = self.process.kill();
        let _ended = self.process.wait();
        for socket in &self.sockets {
            let _may_be_elsewhere = fs::remove_file(socket);
        }
    }
}

/// Returns `weed` from the `PATH`, or else installs conda-forge's beside this program, once.
fn program() -> anyhow::Result<PathBuf> {
    let prefix = env::current_exe()?.with_file_name(format!("seaweedfs-{VERSION}"));
    let path = env::var_os("PATH").unwrap_or_default();
    let folders = env::split_paths(&path).chain([prefix.join("bin")]);
    if let Some(program) = folders.map(|folder| folder.join("weed")).find(|file| file.is_file()) {
        return Ok(std::path::absolute(program)?);
    }
    let mut install = Command::new("micromamba");
    install.args(["create", "--yes", "--quiet", "--channel=conda-forge", "--prefix"]).arg(&prefix);
    python::run(install.arg(format!("seaweedfs={VERSION}")))
        .context("put SeaweedFS's `weed` on the PATH, or install micromamba")?;
    Ok(prefix.join("bin/weed"))
}
