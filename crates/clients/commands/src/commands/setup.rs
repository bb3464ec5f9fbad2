//! `strongroom setup`: takes the next step from a file that describes a cluster to that cluster (ADR
//! 0110).
//!
//! Each step is an ordinary command, which runs as a child process. The next step follows from the
//! files beside the description and from the state of the nodes, so the command can be repeated.

mod install;

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use futures::future::join_all;
use serde_json::{Value, json};
use strongroom_client::{Client, Config, proto::NodeState};
use strongroom_operations::Reason;

pub(crate) use self::install::Install;
use crate::{
    commands::{
        EXIT_SUCCESS,
        apply::File,
        tls::{bracketed, config::DEFAULT_CLIENT_PORT, without_brackets},
    },
    files::{self, FilePrivacy, OverwritePolicy},
    output::{Output, printable, shell_word},
    shares::{
        holder_file::{Destination, HolderFile},
        parse_holders,
    },
};

const ADMINISTRATOR_TOKEN: &str = "shares/administrator-token.txt";
/// Has the arguments with which the nodes' files were created.
const RECORDED_ARGUMENTS: &str = "pki/setup.json";

#[derive(Args)]
#[command(after_help = "\
FILE is a file for `strongroom apply` with an [install] table. Each run performs the steps that
it can, and tells you what to do next. Repeat the command until it reports that the cluster is
set up. It keeps its files in the directories pki and shares beside FILE. See docs/install.md.

Example:
  strongroom setup cluster.toml")]
pub(crate) struct SetupArgs {
    /// The file that describes the cluster, TOML or JSON
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

/// The directory of a description, in which the steps run.
struct Setup<'a> {
    /// The absolute path of the description.
    path: PathBuf,
    folder: PathBuf,
    install: &'a Install,
    output: Output,
}

/// Runs `strongroom setup`.
pub(crate) async fn run(args: &SetupArgs, output: Output) -> anyhow::Result<u8> {
    let file = File::read(&args.file)?;
    let install =
        file.install.as_ref().context("the file has no table [install]: see docs/install.md")?;
    install.check()?;
    let path = args.file.canonicalize().context("FILE must be a file")?;
    let folder = path.parent().context("a file has a directory")?.to_owned();
    let setup = Setup { path, folder, install, output };
    let (step, advice) = setup.advance(&file).await?;
    if output.is_json() {
        output.json(&json!({ "waits_for": step, "advice": advice }))?;
    }
    output.print_text(advice).map(|()| EXIT_SUCCESS)
}

impl Setup<'_> {
    /// Does what is possible now. Returns whom the setup then waits for, and what they must do.
    async fn advance(&self, file: &File) -> anyhow::Result<(Option<&'static str>, String)> {
        let mut arguments = words(["tls", "init", "--dir", "pki", "--write-config", "--addresses"]);
        arguments.push(self.install.hosts.join(","));
        let settings = self.install.node_settings(file.directory_settings());
        arguments.extend(settings.iter().map(|it| format!("--set={it}")));
        let recorded = serde_json::to_string(&arguments)?;
        if !self.folder.join("pki").exists() {
            self.holder_arguments()?;
            self.run(&arguments)?;
            let path = self.folder.join(RECORDED_ARGUMENTS);
            files::write(&path, recorded.as_bytes(), FilePrivacy::Usual, OverwritePolicy::Refuse)?;
            return Ok((Some("nodes"), self.installation_advice()));
        }
        let earlier = fs::read_to_string(self.folder.join(RECORDED_ARGUMENTS));
        ensure!(
            earlier.context(
                "the directory pki is not from `strongroom setup`: use another directory"
            )? == recorded,
            "the hosts or the settings of the nodes have changed since their files were created. If no node is \
             installed yet, delete the directory pki. For a running cluster, see docs/members.md, and use `strongroom apply`"
        );

        let destination = self.destination()?;
        let mut states = node_states(&destination).await?;
        // Until the first unseal, `init` can be repeated if its answer was lost.
        let lacks_shares = !self.folder.join(ADMINISTRATOR_TOKEN).exists();
        if lacks_shares && !states.contains(&NodeState::Unsealed) {
            self.form_cluster()?;
            states = node_states(&destination).await?;
        }
        let has_new_files = self.write_holder_files(&destination)?;
        let is_serving = states.iter().all(|it| *it == NodeState::Unsealed);
        ensure!(
            is_serving || has_new_files,
            "not all nodes are unsealed yet. {}",
            self.holder_advice(&destination)?
        );
        if has_new_files {
            return Ok((Some("holders"), self.holder_advice(&destination)?));
        }
        self.configure()
    }

    fn installation_advice(&self) -> String {
        let hosts = self.install.hosts.iter().zip(1..);
        let lines = hosts.map(|(host, id)| {
            format!("  on {host}: sudo strongroom join --install node-{id}.tar\n")
        });
        format!(
            "The CA and the nodes' files are in {}.\nInstall the package on each host, copy its file there, and run\n{}\
             Then run this command again.",
            self.shown("pki"),
            String::from_iter(lines)
        )
    }

    fn holder_advice(&self, destination: &Destination) -> anyhow::Result<String> {
        let command = if self.install.unsealer_name().is_some() {
            "Each of them checks it".to_owned()
        } else {
            format!(
                "{} of them unseal the nodes:\n  strongroom unseal --share-file NAME.holder --identity KEY\nThe others check theirs",
                self.install.threshold()?
            )
        };
        Ok(format!(
            "Send each holder their file NAME.holder from {}. Tell them, in person or by phone, the addresses\n  {}\n\
             and the fingerprint of the CA:\n  {}\n{command}:\n  strongroom share verify --share-file NAME.holder --identity KEY\n\
             Then run this command again.",
            self.shown("shares"),
            destination.address.join(", "),
            destination.ca_fingerprints()?.join(", "),
        ))
    }

    /// Returns how the holders reach the first nodes.
    fn destination(&self) -> anyhow::Result<Destination> {
        let address =
            |host: &String| format!("{}:{DEFAULT_CLIENT_PORT}", bracketed(without_brackets(host)));
        let ca = String::from_utf8(files::read_pem(&self.folder.join("pki/ca.pem"))?)?;
        Ok(Destination { address: self.install.hosts.iter().map(address).collect(), ca })
    }

    /// Returns the values of `init --holder`, after checking them.
    fn holder_arguments(&self) -> anyhow::Result<Vec<String>> {
        let holders = self.install.holders.iter().map(|(name, key)| match self.folder.join(key) {
            path if path.exists() => format!("{name}={}", path.display()),
            _ => format!("{name}={key}"),
        });
        let holders = Vec::from_iter(holders);
        parse_holders(&holders, None).context("in install.holders")?;
        Ok(holders)
    }

    fn form_cluster(&self) -> anyhow::Result<()> {
        let mut arguments = words(["--profile", "operator", "init", "--share-dir", "shares"]);
        arguments.push(format!("--threshold={}", self.install.threshold()?));
        arguments.push(format!("--administrator={}", self.install.administrators[0]));
        arguments.extend(self.holder_arguments()?.iter().map(|it| format!("--holder={it}")));
        arguments.extend(self.install.unsealer_name().map(|it| format!("--unsealer={it}")));
        self.run(&arguments).map(drop)
    }

    /// Turns the files of `init` into holders' files. Returns whether there were any.
    fn write_holder_files(&self, destination: &Destination) -> anyhow::Result<bool> {
        let mut has_written = false;
        for name in self.install.holders.keys() {
            let share = self.folder.join(format!("shares/share-{name}.age"));
            if share.exists() {
                let file = HolderFile::new(destination.clone(), &files::read_secret_text(&share)?);
                file.write(
                    &share.with_file_name(format!("{name}.holder")),
                    OverwritePolicy::Replace,
                )?;
                fs::remove_file(share)?;
                has_written = true;
            }
        }
        Ok(has_written)
    }

    /// Gives the serving cluster its CA, its administrators and the rest of the description.
    fn configure(&self) -> anyhow::Result<(Option<&'static str>, String)> {
        // The nodes have their own copies, unless they run from this folder, and no `init` can be
        // repeated any more.
        let spent = (1..=self.install.hosts.len())
            .filter(|id| !self.folder.join(format!("pki/data-{id}")).exists())
            .flat_map(|id| [format!("pki/node-{id}.tar"), format!("pki/node-{id}-key.pem")]);
        for name in spent.chain(["shares/init-token".to_owned()]) {
            if self.folder.join(&name).exists() {
                fs::remove_file(self.folder.join(&name))?;
                eprintln!(
                    "Deleted {}, a secret that is not needed here any more.",
                    self.shown(&name)
                );
            }
        }
        let status =
            self.query(&words(["cluster", "ca", "show"]))?.map_err(StepFailure::into_error)?;
        if status["certificate"].as_str().is_none_or(str::is_empty) {
            self.run(&words(["cluster", "ca", "adopt", "pki"]))?;
        }
        let mut handed_over = Vec::new();
        for name in &self.install.administrators[1..] {
            match self.query(&words(["user", "show", name]))? {
                Ok(_) => continue,
                Err(failure) if failure.is(Reason::PrincipalNotFound) => {}
                Err(failure) => return Err(failure.into_error()),
            }
            let file = format!("shares/for-{name}.token");
            self.run(&words([
                "token",
                "create",
                "--user",
                name,
                "--role",
                "administrator",
                "--token-out",
                &file,
            ]))?;
            handed_over.push(format!(
                "Give {} to {name}, who replaces it by a token that you have never seen:\n  \
                 strongroom --token-file for-{name}.token token renew --token-out {name}.token\n",
                self.shown(&file)
            ));
        }

        let apply = ["apply".to_owned(), self.path.display().to_string()];
        self.announce(&apply);
        let (step, advice) = match self.query(&apply)? {
            Ok(_) => (None, self.final_advice()),
            Err(failure) if failure.is(Reason::ApprovalRequired) => {
                let id = failure.0["metadata"]["change_id"].as_str().unwrap_or("ID");
                let advice = format!(
                    "A second administrator must approve a change:\n  strongroom approval approve {id}\nThen run this command again."
                );
                (Some("approval"), advice)
            }
            Err(failure) => return Err(failure.into_error()),
        };
        Ok((step, handed_over.concat() + &advice))
    }

    fn final_advice(&self) -> String {
        let endpoint = self
            .install
            .shared_address()
            .map(|it| format!(" AWS clients reach it at https://{it}."));
        format!(
            "The cluster is set up.{}\nMove {} to offline storage. Then check the cluster:\n  \
             export STRONGROOM_CLIENT_CONFIG={} STRONGROOM_TOKEN_FILE={}\n  strongroom doctor --production",
            endpoint.unwrap_or_default(),
            self.shown("pki/ca-key.pem"),
            self.shown("pki/client.toml"),
            self.shown(ADMINISTRATOR_TOKEN),
        )
    }

    fn shown(&self, name: &str) -> String {
        shell_word(&self.folder.join(name))
    }

    /// Runs a step that must succeed.
    fn run(&self, arguments: &[String]) -> anyhow::Result<Value> {
        self.announce(arguments);
        self.query(arguments)?.map_err(StepFailure::into_error)
    }

    fn announce(&self, arguments: &[String]) {
        if !self.output.is_json() {
            let words = arguments
                .iter()
                .map(|it| if it.starts_with('-') { it.clone() } else { shell_word(Path::new(it)) });
            eprintln!("running: strongroom {}", printable(&Vec::from_iter(words).join(" ")));
        }
    }

    /// Runs a command for this cluster, whatever the caller's variables select, and returns its JSON.
    fn query(&self, arguments: &[String]) -> anyhow::Result<Result<Value, StepFailure>> {
        let mut command = Command::new(std::env::current_exe()?);
        for (name, _) in std::env::vars_os()
            .filter(|(name, _)| name.to_string_lossy().starts_with("STRONGROOM_"))
        {
            command.env_remove(name);
        }
        command.env("STRONGROOM_CLIENT_CONFIG", self.folder.join("pki/client.toml"));
        if self.folder.join(ADMINISTRATOR_TOKEN).exists() {
            command.env("STRONGROOM_TOKEN_FILE", ADMINISTRATOR_TOKEN);
        }
        let done = command
            .arg("--json")
            .args(arguments)
            .current_dir(&self.folder)
            .stdin(Stdio::null())
            .output()?;
        if done.status.success() {
            // A command that has no result prints nothing.
            let result = serde_json::Deserializer::from_slice(&done.stdout).into_iter().next();
            return Ok(Ok(result.transpose()?.unwrap_or_default()));
        }
        // Notes can precede the error's document.
        let said = String::from_utf8_lossy(&done.stderr);
        let document = said.find("{\n").and_then(|at| {
            serde_json::Deserializer::from_str(&said[at..]).into_iter::<Value>().next()?.ok()
        });
        let Some(mut document) = document else { bail!("{}", said.trim()) };
        Ok(Err(StepFailure(document["error"].take())))
    }
}

/// The JSON form of the error with which a step has failed.
struct StepFailure(Value);

impl StepFailure {
    fn is(&self, reason: Reason) -> bool {
        self.0["reason"] == reason.text()
    }

    fn into_error(self) -> anyhow::Error {
        let parts = ["context", "message", "hint"]
            .map(|field| self.0[field].as_str().filter(|it| !it.is_empty()));
        anyhow::anyhow!("{}", Vec::from_iter(parts.into_iter().flatten()).join(": "))
    }
}

fn words<const N: usize>(words: [&str; N]) -> Vec<String> {
    words.map(str::to_owned).to_vec()
}

/// Returns the state of each node. Fails if one does not answer.
async fn node_states(destination: &Destination) -> anyhow::Result<Vec<NodeState>> {
    let config = Config::new(&destination.address, destination.ca.as_bytes())?.with_fail_fast(true);
    let client = Client::new(&config)?;
    let states = client.nodes().iter().map(async |node| {
        let status = node.seal_status().await;
        let advice = "run `sudo strongroom join --install` there, and open its ports 7400 and 7401";
        Ok(status.with_context(|| format!("{} does not answer: {advice}", node.address()))?.state())
    });
    join_all(states).await.into_iter().collect()
}
