//! The recovery from a compromised node keeps every key id, and leaves the attacker nothing new.

mod command;
mod page;

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Output},
    time::Duration,
};

use serde_json::{Value, json};
use strongroom_testkit::{Cluster, ClusterBuilder, TestIdentity, fixture::CliRunner, wait};

use crate::site::Site;

const PATIENCE: Duration = Duration::from_mins(1);

/// The trusted machine of the people who recover: a folder, in which they run commands.
struct Desk(tempfile::TempDir);

impl Desk {
    fn new() -> Self {
        let desk = Self(tempfile::tempdir().unwrap());
        for name in ["places/old", "places/new", "archive", "tmp"] {
            fs::create_dir_all(desk.path(name)).unwrap();
        }
        desk
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap().trim().to_owned()
    }

    /// Starts to describe a cluster that may use the desk's backup locations and archive.
    fn builder(&self, name: &str) -> ClusterBuilder {
        let folder = |name| self.path(name).display().to_string();
        Cluster::builder(name)
            .shares(3, 2)
            .fixed_ports()
            .kmip()
            .set("backup", "directory", folder("places"))
            .set("backup", "allow_http", true)
            .set("audit", "directory", folder("archive"))
    }

    /// Brings the shares and the CA certificate of the compromised cluster to the desk.
    fn collect(&self, cluster: &Cluster) {
        for (share, number) in cluster.init_secrets().threshold_shares().iter().zip(1..) {
            fs::write(self.path(&format!("share-{number}.txt")), share).unwrap();
        }
        fs::copy(cluster.pki().ca_path(), self.path("ca.pem")).unwrap();
    }

    /// Returns a shell in which `strongroom` reaches no cluster.
    fn shell(&self, script: &str) -> Command {
        let program = strongroom_testkit::server_binary().unwrap();
        let path =
            format!("{}:{}", program.parent().unwrap().display(), std::env::var("PATH").unwrap());
        let mut shell = Command::new("bash");
        shell.args(["-e", "-o", "pipefail", "-c", script]).current_dir(self.0.path());
        shell.env("PATH", path).env("TMPDIR", self.path("tmp"));
        shell.env("LOCATION", self.path("places/old")).env("NEW_LOCATION", self.path("places/new"));
        shell.env("ARCHIVE", self.path("archive"));
        shell
    }

    /// Runs a script in which `strongroom` calls a cluster with this token. The test's addresses and
    /// certificates take the place of those in a profile.
    fn try_run(&self, cluster: &Cluster, token: &str, script: &str) -> Output {
        let operator = cluster.pki().files(TestIdentity::Operator);
        let mut shell = self.shell(&format!(
            r#"strongroom() {{
                if [ "$1" != --profile ]; then command strongroom "$@"; return; fi
                shift 2; STRONGROOM_CERT={:?} STRONGROOM_KEY={:?} command strongroom "$@"
            }}; {script}"#,
            operator.cert, operator.key
        ));
        let program = CliRunner::new(cluster, token).command(&[]).unwrap();
        shell.envs(program.get_envs().map(|(name, value)| (name, value.unwrap())));
        if token.is_empty() {
            shell.env_remove("STRONGROOM_TOKEN_FILE");
        }
        let nodes =
            cluster.running().into_iter().map(|it| it.client_address().unwrap().to_string());
        let nodes = Vec::from_iter(nodes);
        shell.env("STRONGROOM_ADDRESS", nodes.join(",")).env("NODE", &nodes[0]);
        shell.env("CLUSTER_ID", cluster.pki().cluster().to_string()).output().unwrap()
    }

    /// Like `try_run`, for a script that must succeed. Returns its standard output.
    #[track_caller]
    fn run(&self, cluster: &Cluster, token: &str, script: &str) -> String {
        let output = self.try_run(cluster, token, script);
        assert!(output.status.success(), "{script}: {}", printed(&output));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Has the holders run the command that `emergency-access begin` has printed.
    fn grant_emergency_access(&self, cluster: &Cluster, begun: &Output) {
        let text = printed(begun);
        let command = &text[text.find("strongroom emergency-access share").expect(&text)..];
        let command = command.lines().next().unwrap().replace("--confirm", "--yes");
        for number in 1..=2 {
            let share = format!("--share-file new-shares/share-{number}.txt");
            self.run(cluster, "", &format!("{command} {share}"));
        }
    }
}

fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let mut files = strongroom_testkit::faults::files_under(folder).unwrap_or_default();
    files.sort();
    files
}
