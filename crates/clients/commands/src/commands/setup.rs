//! `strongroom setup`: takes the next step from a file that describes a cluster to that cluster (ADR
//! 0110).
//!
//! The next step follows from the state of the nodes, so the command can be repeated. Files beside the
//! description can stop a step, but their absence never starts one that replaces a CA or a root key.

mod comparison;
mod hosts;
mod install;
mod steps;

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use serde::Serialize;
use serde_json::json;
use strongroom_admin_workflows::{Calls as _, names};
use strongroom_client::{
    Token,
    proto::{GetCertificateAuthorityRequest, NodeState, SealStatusResponse, WhoAmIRequest},
};

pub(crate) use self::{comparison::InstallComparison, install::Install};
use self::{hosts::HostStatuses, steps::words};
use crate::{
    commands::{
        EXIT_SUCCESS, StepRunner,
        apply::{EXIT_DRIFT, File, read_file},
    },
    connect::CommandSession,
    failure::CommandFailure,
    files::{self, FilePrivacy, OverwritePolicy},
    output::{Output, shell_word},
    shares::{
        holder_file::{Destination, HolderFile},
        parse_holders,
    },
};

const ADMINISTRATOR_TOKEN: &str = "shares/administrator-token.txt";
/// Lets `init` be repeated until the first unseal.
const INIT_TOKEN: &str = "shares/init-token";
/// Has the arguments with which the nodes' files were created.
const RECORDED_ARGUMENTS: &str = "pki/setup.json";

#[derive(Args)]
#[command(after_help = "\
FILE is a file for `strongroom apply` with an [install] table. Each run performs the steps that
it can, and tells you what to do next. Repeat the command until it reports that the cluster is
set up. It keeps its files in the directories pki and shares beside FILE. See docs/deployment/install.md.

If the cluster differs from [install], the command says how to remove each difference, and exits
with 3. If you have moved the administrator's token, name it with --token-file.

Example:
  strongroom setup cluster.toml")]
pub(crate) struct SetupArgs {
    /// The file that describes the cluster, TOML or JSON
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// If the directory pki is missing, create a CA although there are signs of an earlier one
    #[arg(long)]
    new_ca: bool,
    /// Create a new root key although there was one before. All earlier shares are then useless for
    /// these nodes. A cluster refuses this after its first unseal
    #[arg(long)]
    repeat_init: bool,
}

/// The directory of a description, in which the steps run.
struct Setup<'a> {
    args: &'a SetupArgs,
    /// The absolute path of the description.
    path: PathBuf,
    folder: PathBuf,
    install: &'a Install,
    /// The absolute path of an administrator's token, which may not exist yet.
    token_file: PathBuf,
    output: Output,
    runner: &'a dyn StepRunner,
}

/// What must happen before the setup can go on.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum WaitsFor {
    Nodes,
    Holders,
    Approval,
    Differences,
}

/// The result of one run.
struct Progress {
    /// `None` if the cluster is set up.
    waits_for: Option<WaitsFor>,
    /// What people must do next.
    advice: String,
}

/// Runs `strongroom setup`. `token_file` is the value of `--token-file`.
pub(crate) async fn run(
    args: &SetupArgs,
    token_file: Option<&Path>,
    output: Output,
    runner: &dyn StepRunner,
) -> anyhow::Result<u8> {
    let file = read_file(&args.file)?;
    let install = &Install::of(&file)?;
    let path = args.file.canonicalize().context("FILE must be a file")?;
    let folder = path.parent().context("a file has a directory")?.to_owned();
    let token_file = match token_file {
        Some(path) => std::path::absolute(path)?,
        None => folder.join(ADMINISTRATOR_TOKEN),
    };
    // The steps name their files relative to the description.
    std::env::set_current_dir(&folder)?;
    let setup = Setup { args, path, folder, install, token_file, output, runner };
    let Progress { waits_for, advice } = setup.advance(&file).await?;
    if output.is_json() {
        output.json(&json!({ "waits_for": waits_for, "advice": advice }))?;
    }
    output.print_text(advice)?;
    Ok(if waits_for == Some(WaitsFor::Differences) { EXIT_DRIFT } else { EXIT_SUCCESS })
}

impl Setup<'_> {
    /// Does what is possible now.
    async fn advance(&self, file: &File) -> anyhow::Result<Progress> {
        let mut tls_init = words(["tls", "init", "--dir", "pki", "--write-config", "--addresses"]);
        tls_init.push(self.install.hosts.join(","));
        let settings = self.install.node_settings(file.directory_settings());
        tls_init.extend(settings.iter().map(|setting| format!("--set={setting}")));
        if !self.folder.join("pki").exists() {
            return self.create_ca(&tls_init).await;
        }
        let recorded = fs::read_to_string(self.folder.join(RECORDED_ARGUMENTS))
            .context("the directory pki is not from `strongroom setup`: use another directory")?;

        let destination = self.destination()?;
        let hosts = HostStatuses::fetch(&destination).await?;
        let Some(seal) = hosts.newest_root_key().filter(|_| !self.args.repeat_init) else {
            // The hosts and settings of a formed cluster are compared with that cluster instead.
            let is_formed = hosts.newest_root_key().is_some() || self.has_run_init()?;
            ensure!(
                is_formed || recorded == serde_json::to_string(&tls_init)?,
                "the hosts or the settings of the nodes have changed since their files were created. If no node is \
                 installed yet, move the directory pki away, and run this command again"
            );
            self.form_cluster(hosts).await?;
            self.write_holder_files(&destination)?;
            return self.wait_for_holders(&destination, self.install.threshold()?);
        };
        if self.write_holder_files(&destination)? {
            return self.wait_for_holders(&destination, seal.threshold);
        }
        if hosts.any_is(NodeState::Sealed) || hosts.any_is(NodeState::Verifying) {
            bail!(self.sealed_message(&destination, seal)?);
        }
        let progress = self.configure(file).await?;
        if progress.waits_for.is_none() {
            hosts.require_unsealed()?;
        }
        Ok(progress)
    }

    /// Creates the CA and the nodes' files, unless the cluster seems to have them already.
    async fn create_ca(&self, tls_init: &[String]) -> anyhow::Result<Progress> {
        self.holder_arguments()?;
        if !self.args.new_ca {
            let advice = format!(
                "but {} is missing. If this cluster was installed before, put that directory back; it does not \
                 need ca-key.pem. To create another CA, add --new-ca",
                self.shown("pki")
            );
            ensure!(
                !self.has_run_init()?,
                "{} is from an earlier run, {advice}",
                self.shown("shares")
            );
            if let Some(address) = hosts::find_listening(&self.install.addresses()).await {
                bail!("a program listens on {address} already, {advice}");
            }
        }
        self.run(tls_init, None).await?;
        let (path, recorded) =
            (self.folder.join(RECORDED_ARGUMENTS), serde_json::to_vec(tls_init)?);
        files::write(&path, &recorded, FilePrivacy::Usual, OverwritePolicy::Refuse)?;

        let lines = self.install.hosts.iter().zip(1..).map(|(host, id)| {
            format!("  on {host}: sudo strongroom join --install node-{id}.tar\n")
        });
        let advice = format!(
            "The CA and the nodes' files are in {}.\nInstall the package on each host, copy its file there, and run\n{}\
             Then run this command again.",
            self.shown("pki"),
            String::from_iter(lines)
        );
        Ok(Progress { waits_for: Some(WaitsFor::Nodes), advice })
    }

    /// Returns the files in the directory `shares`, other than the init token.
    fn earlier_secrets(&self) -> anyhow::Result<Vec<PathBuf>> {
        let shares = self.folder.join("shares");
        if !shares.exists() {
            return Ok(Vec::new());
        }
        let paths = fs::read_dir(shares)?.map(|entry| entry.map(|entry| entry.path()));
        let mut paths = paths.collect::<Result<Vec<_>, _>>()?;
        paths.retain(|path| !path.ends_with(INIT_TOKEN));
        paths.sort();
        Ok(paths)
    }

    /// Returns whether the files show that `init` has succeeded here. A failed one leaves only its token.
    fn has_run_init(&self) -> anyhow::Result<bool> {
        let is_token_spent =
            self.folder.join("shares").exists() && !self.folder.join(INIT_TOKEN).exists();
        Ok(is_token_spent || !self.earlier_secrets()?.is_empty())
    }

    /// Runs `init`. A root key that is not the first one needs `--repeat-init`, and replaces no file.
    async fn form_cluster(&self, hosts: HostStatuses) -> anyhow::Result<()> {
        let is_formed = hosts.newest_root_key().is_some();
        ensure!(
            !hosts.any_is(NodeState::Unsealed),
            "the cluster has been unsealed, so only `strongroom rekey begin` can replace its root key"
        );
        hosts.require_responses()?;
        ensure!(
            !is_formed || self.folder.join(INIT_TOKEN).exists(),
            "`init` can be repeated only with {}, and only until the first unseal",
            self.shown(INIT_TOKEN)
        );
        ensure!(
            self.args.repeat_init || !self.has_run_init()?,
            "the nodes are empty, but {} is from an earlier cluster. To get its keys back, restore a backup: see \
             docs/operations/disaster-recovery.md. To form a new cluster without them, add --repeat-init",
            self.shown("shares")
        );
        let earlier = Vec::from_iter(self.earlier_secrets()?.iter().map(|path| shell_word(path)));
        ensure!(
            earlier.is_empty(),
            "these files are from an earlier `init`, and are never replaced. Move them to another directory:\n  {}",
            earlier.join("\n  ")
        );

        let mut arguments = words(["--profile", "operator", "init", "--share-dir", "shares"]);
        arguments.push(format!("--threshold={}", self.install.threshold()?));
        arguments.push(format!("--administrator={}", self.install.administrators[0]));
        arguments.extend(self.holder_arguments()?.iter().map(|it| format!("--holder={it}")));
        arguments.extend(self.install.unsealer_name().map(|it| format!("--unsealer={it}")));
        self.run(&arguments, Some(&self.connect(Some("operator"), None)?)).await
    }

    fn wait_for_holders(
        &self,
        destination: &Destination,
        threshold: u32,
    ) -> anyhow::Result<Progress> {
        let command = if self.install.unsealer_name().is_some() {
            "Each of them checks it".to_owned()
        } else {
            format!(
                "{threshold} of them unseal the nodes:\n  strongroom unseal --share-file NAME.holder --identity KEY\nThe others check theirs"
            )
        };
        let advice = format!(
            "Send each holder their file NAME.holder from {}. Tell them, in person or by phone, the addresses\n  {}\n\
             and the fingerprint of the CA:\n  {}\n{command}:\n  strongroom share verify --share-file NAME.holder --identity KEY\n\
             Then run this command again.",
            self.shown("shares"),
            destination.address.join(", "),
            destination.ca_fingerprints()?.join(", "),
        );
        Ok(Progress { waits_for: Some(WaitsFor::Holders), advice })
    }

    /// Says what to do about a formed cluster that has sealed nodes.
    fn sealed_message(
        &self,
        destination: &Destination,
        seal: &SealStatusResponse,
    ) -> anyhow::Result<String> {
        let advice = self.wait_for_holders(destination, seal.threshold)?.advice;
        let mut message = format!("not all nodes are unsealed yet. {advice}");
        let mut comparison = InstallComparison::default();
        comparison.compare_seal(self.install, &self.folder, seal)?;
        if comparison.differs() {
            message += &format!("\n{}\nThese commands need unsealed nodes.", comparison.to_text());
        }
        if self.folder.join(INIT_TOKEN).exists() {
            message += "\nIf the shares are lost or wrong, and no node was ever unsealed, --repeat-init creates new ones.";
        }
        Ok(message)
    }

    /// Returns how the holders reach the first nodes.
    fn destination(&self) -> anyhow::Result<Destination> {
        let ca = String::from_utf8(files::read_pem(&self.folder.join("pki/ca.pem"))?)?;
        Ok(Destination { address: self.install.addresses(), ca })
    }

    /// Returns the values of `init --holder`, after checking them.
    fn holder_arguments(&self) -> anyhow::Result<Vec<String>> {
        let holders = self.install.holder_arguments(&self.folder);
        parse_holders(&holders, None).context("in install.holders")?;
        Ok(holders)
    }

    /// Turns the files of `init` into holders' files. Returns whether there were any.
    fn write_holder_files(&self, destination: &Destination) -> anyhow::Result<bool> {
        let mut has_written = false;
        for name in self.install.holders.keys() {
            let share = self.folder.join(format!("shares/share-{name}.age"));
            if share.exists() {
                let path = share.with_file_name(format!("{name}.holder"));
                ensure!(
                    !path.exists(),
                    "{} would be replaced by the share in {}: move the older of the two away",
                    path.display(),
                    share.display()
                );
                let file = HolderFile::new(destination.clone(), &files::read_secret_text(&share)?);
                file.write(&path, OverwritePolicy::Refuse)?;
                fs::remove_file(share)?;
                has_written = true;
            }
        }
        Ok(has_written)
    }

    /// Gives the serving cluster its CA, its administrators and the rest of the description, and
    /// then compares it with `[install]`.
    async fn configure(&self, file: &File) -> anyhow::Result<Progress> {
        ensure!(
            self.token_file.exists(),
            "the next steps need an administrator's token, but {} is missing: name one with --token-file",
            self.token_file.display()
        );
        self.delete_spent_secrets()?;
        // The file may be a pipe, so it is read once for all sessions.
        let token = Token::new(&files::read_secret_text(&self.token_file)?)
            .with_context(|| format!("in {}", self.token_file.display()))?;
        let session = self.connect(None, Some(&token))?;
        if session.call(GetCertificateAuthorityRequest {}).await?.certificate.is_empty() {
            self.run(&words(["cluster", "ca", "adopt", "pki"]), Some(&session)).await?;
        }
        let handed_over = self.create_administrators(&session).await?;

        let apply = ["apply".to_owned(), self.path.display().to_string()];
        let mut progress = match self
            .run(&apply, Some(&session))
            .await
            .map_err(CommandFailure::from)
        {
            Ok(()) => self.compare(file, &token).await?,
            Err(failure) => {
                let Some(id) = failure.pending_change_id() else { return Err(failure.into()) };
                let advice = format!(
                    "A second administrator must approve a change:\n  strongroom approval approve {id}\nThen run this command again."
                );
                Progress { waits_for: Some(WaitsFor::Approval), advice }
            }
        };
        progress.advice.insert_str(0, &handed_over);
        Ok(progress)
    }

    fn delete_spent_secrets(&self) -> anyhow::Result<()> {
        // The nodes have their own copies, unless they run from this folder, and no `init` can be
        // repeated any more.
        let spent = (1..=self.install.hosts.len())
            .filter(|id| !self.folder.join(format!("pki/data-{id}")).exists())
            .flat_map(|id| [format!("pki/node-{id}.tar"), format!("pki/node-{id}-key.pem")]);
        for name in spent.chain([INIT_TOKEN.to_owned()]) {
            if self.folder.join(&name).exists() {
                fs::remove_file(self.folder.join(&name))?;
                eprintln!(
                    "Deleted {}, a secret that is not needed here any more.",
                    self.shown(&name)
                );
            }
        }
        Ok(())
    }

    /// Creates the further administrators that are missing. Returns how to hand over their tokens.
    async fn create_administrators(&self, session: &CommandSession) -> anyhow::Result<String> {
        let mut handed_over = Vec::new();
        for name in &self.install.administrators[1..] {
            if names::find_principal(session, name).await?.is_some() {
                continue;
            }
            let file = format!("shares/for-{name}.token");
            let mut create = words(["token", "create", "--user", name]);
            create.extend(words(["--role", "administrator", "--token-out", &file]));
            self.run(&create, Some(session)).await?;
            handed_over.push(format!(
                "Give {} to {name}, who replaces it by a token that you have never seen:\n  \
                 strongroom --token-file for-{name}.token token renew --token-out {name}.token\n",
                self.shown(&file)
            ));
        }
        Ok(handed_over.concat())
    }

    /// Compares the cluster with `[install]`, as `apply --check` does.
    async fn compare(&self, file: &File, token: &Token) -> anyhow::Result<Progress> {
        // Only an operator may read the nodes' settings.
        let profile = self.folder.join("pki/operator-key.pem").exists().then_some("operator");
        let session = self.connect(profile, Some(token))?;
        let caller = session.call(WhoAmIRequest {}).await?;
        let comparison = InstallComparison::of(file, &self.folder, &session, &caller).await?;
        let comparison = comparison.unwrap_or_default();
        comparison.print_notes();
        let export = format!(
            "export STRONGROOM_CLIENT_CONFIG={} STRONGROOM_TOKEN_FILE={}",
            self.shown("pki/client.toml"),
            shell_word(&self.token_file),
        );
        if comparison.differs() {
            let advice = format!("{}\nThe commands need:\n  {export}", comparison.to_text());
            return Ok(Progress { waits_for: Some(WaitsFor::Differences), advice });
        }
        let endpoint = self
            .install
            .shared_address()
            .map(|address| format!(" AWS clients reach it at https://{address}."));
        let advice = format!(
            "The cluster is set up.{}\nMove {} to offline storage. Then check the cluster:\n  \
             {export}\n  strongroom doctor --production",
            endpoint.unwrap_or_default(),
            self.shown("pki/ca-key.pem"),
        );
        Ok(Progress { waits_for: None, advice })
    }

    fn shown(&self, name: &str) -> String {
        shell_word(&self.folder.join(name))
    }
}
