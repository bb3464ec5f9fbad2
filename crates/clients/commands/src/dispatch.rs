//! Dispatches the parsed command line to the function that runs the command.

use std::{fs, path::Path};

use anyhow::{Context as _, anyhow};
use futures::future::LocalBoxFuture;

use crate::{
    args::{self, Cli, Command},
    commands::{
        EXIT_SUCCESS, ServerCommand, ServerCommandRunner, StepRunner, access_key, alias, apply,
        approval, audit,
        backup::{self, BackupCommand},
        certificate, changes, chart, cluster, credential, crypto, data_key_pair, debug, doctor,
        emergency_access, file, grant, group, health, identity_provider, init, join, k8s_kms, key,
        key_agreement, kmip, lock_out, login, luks, policy, rekey, role, seal, setup, share, sign,
        ssh, status, team, tls, token, unseal, unsealer, user,
    },
    completion::print_completion_script,
    connect::{
        CommandSession, MissingCa, NO_CA_FOR_SHARE, NO_CLUSTER, NO_CLUSTER_FOR_SHARE, with_session,
        without_session,
    },
    environment::Environment,
    failure::CommandFailure,
    global_args::GlobalArgs,
    output::{Format, Output},
    settings,
    shares::holder_file::{MOVED_ADVICE, may_have_moved},
    stdio,
};

/// Returns the shares that a holder's command sends to the cluster, and whether the holder confirms the
/// destination in their file without being asked.
fn shares_for_cluster(command: &Command) -> Option<(&crate::shares::ShareInputArgs, bool)> {
    match command {
        Command::Unseal(args) if !args.reset => Some((&args.files, args.yes)),
        Command::Share(share::ShareCommand::Verify(args)) if !args.offline => {
            Some((&args.files, args.yes))
        }
        Command::EmergencyAccess(emergency_access::EmergencyAccessCommand::Share(args)) => {
            args.consent.reads_share().then_some((&args.files, false))
        }
        Command::Rekey(rekey::RekeyCommand::Share(args)) => {
            args.consent.reads_share().then_some((&args.files, false))
        }
        Command::Unsealer(unsealer::UnsealerCommand::Share(args))
        | Command::Maintenance(unsealer::MaintenanceCommand::Share(args)) => {
            args.consent.reads_share().then_some((&args.files, false))
        }
        _ => None,
    }
}

/// A command that is running. It is boxed so that the code which drives it is compiled once.
type CommandFuture<'a> = LocalBoxFuture<'a, anyhow::Result<u8>>;

/// A parsed command that is ready to run, and then returns its exit code.
enum RunnableCommand<'a> {
    /// The command needs a session with the configured cluster.
    Connected(Box<dyn FnOnce(CommandSession) -> CommandFuture<'a> + 'a>),
    /// The command needs no session, or opens one itself.
    Standalone(Box<dyn FnOnce() -> anyhow::Result<u8> + 'a>),
}

fn connected<'a, F>(command: impl FnOnce(CommandSession) -> F + 'a) -> RunnableCommand<'a>
where
    F: Future<Output = anyhow::Result<u8>> + 'a,
{
    RunnableCommand::Connected(Box::new(|session| Box::pin(command(session))))
}

fn standalone<'a>(command: impl FnOnce() -> anyhow::Result<u8> + 'a) -> RunnableCommand<'a> {
    RunnableCommand::Standalone(Box::new(command))
}

/// Runs the commands of this process: the one that its arguments name, and the steps of that one.
pub(crate) struct Dispatcher<'a> {
    pub(crate) version: &'a str,
    pub(crate) environment: &'a Environment,
    pub(crate) run_server: ServerCommandRunner,
}

impl StepRunner for Dispatcher<'_> {
    fn run_step<'a>(
        &'a self,
        arguments: &'a [String],
        input: &'a str,
        session: Option<&'a CommandSession>,
    ) -> LocalBoxFuture<'a, anyhow::Result<()>> {
        Box::pin(stdio::with_step_streams(input, async move {
            let (cli, definition) = Cli::parse_step(arguments, self.environment)
                .map_err(|error| anyhow!("{}", error.to_string().trim()))?;
            let result = match (self.prepare(cli.command, &cli.global), session) {
                (RunnableCommand::Connected(command), Some(session)) => {
                    // With JSON output, a command shows no spinner and looks up nothing for notes.
                    let output = Output::new(Format::Json);
                    CommandSession { output, ..session.clone() }.run(command).await
                }
                (RunnableCommand::Standalone(command), None) => command(),
                _ => Err(anyhow!("this command can't be a step")),
            };
            let error = match result {
                Ok(EXIT_SUCCESS) => return Ok(()),
                Ok(code) => anyhow!("its exit code is {code}: run the command alone to see why"),
                Err(error) => error,
            };
            Err(anyhow::Error::new(CommandFailure::from(error).with_argument_names(&definition)))
        }))
    }
}

impl Dispatcher<'_> {
    /// Runs the command, and returns its exit code.
    pub(crate) fn run(&self, cli: Cli) -> anyhow::Result<u8> {
        let shares = shares_for_cluster(&cli.command);
        let is_for_holder = shares.is_some();
        let holder = match shares {
            Some((files, is_confirmed)) => files.holder_connection(&cli.global, is_confirmed)?,
            None => None,
        };
        let global = holder.as_ref().map_or(&cli.global, |(global, _ca_file)| global);
        let result = match self.prepare(cli.command, global) {
            RunnableCommand::Connected(command) => {
                with_session(global, self.environment, async |session| {
                    crate::removal::run_and_check(&session, command(session.clone())).await
                })
            }
            RunnableCommand::Standalone(command) => command(),
        };
        let calls_by_file = holder.is_some() && cli.global.address.is_empty();
        let code = result.map_err(|error| match error {
            // A holder has a cluster already, so the usual advice to start one would mislead.
            _ if is_for_holder && error.downcast_ref() == Some(&NO_CLUSTER) => {
                anyhow!(NO_CLUSTER_FOR_SHARE)
            }
            _ if is_for_holder && error.is::<MissingCa>() => anyhow!(NO_CA_FOR_SHARE),
            _ if calls_by_file && error.downcast_ref().is_some_and(may_have_moved) => {
                error.context(MOVED_ADVICE)
            }
            _ => error,
        })?;
        crate::files::sync_standard_output()?;
        Ok(code)
    }

    #[expect(clippy::too_many_lines, reason = "a list")]
    fn prepare<'a>(&'a self, command: Command, global: &'a GlobalArgs) -> RunnableCommand<'a> {
        let environment = self.environment;
        // The output for commands that call no cluster, which read no profile.
        let output = Output::new(settings::format_before_profile(global, environment));
        let serve = move |command| (self.run_server)(command, global, environment, output);
        let served = |command| standalone(move || serve(command));
        match command {
            Command::Server(args) => served(ServerCommand::Node(args)),
            Command::Front(args) => served(ServerCommand::Front(args)),
            Command::S3(args) => served(ServerCommand::Gateway(args)),
            Command::Dev(args) => served(ServerCommand::Dev(args)),
            Command::Tls(command) => standalone(move || {
                tls::check_tls_init_settings(&command, |file| {
                    serve(ServerCommand::CheckNode(file))
                })?;
                tls::run(&command, global, environment, output)
            }),
            Command::Completions { shell } => standalone(move || print_completion_script(shell)),
            Command::Version => standalone(move || print_version(self.version, output)),
            Command::ManPages { dir } => standalone(move || write_man_pages(&dir)),
            Command::Init(args) => connected(move |session| init::run(args, session, environment)),
            Command::Unseal(args) => connected(|session| unseal::unseal(args, session)),
            Command::Seal(args) => connected(|session| seal::seal(args, session)),
            Command::EmergencyAccess(command) => {
                connected(|session| emergency_access::run(command, session))
            }
            Command::Rekey(command) => connected(|session| rekey::run(command, session)),
            Command::Share(command) => {
                standalone(move || share::run(&command, global, environment, output))
            }
            Command::Unsealer(command) => connected(|session| unsealer::run(command, session)),
            Command::Maintenance(command) => {
                connected(|session| unsealer::run_maintenance_command(command, session))
            }
            Command::Doctor(doctor::DoctorArgs { config: Some(path), command: None, .. }) => {
                served(ServerCommand::Doctor(crate::files::clean_path(&path)))
            }
            Command::Doctor(args) => {
                connected(move |session| doctor::run(args, session, environment))
            }
            Command::Debug(command) => connected(|session| debug::run(command, session)),
            Command::Status(args) => {
                connected(move |session| status::run(args, session, environment))
            }
            Command::Setup(args) => standalone(move || {
                without_session(setup::run(&args, global.token_file.as_deref(), output, self))
            }),
            Command::Health(args) => standalone(move || {
                let timeout = settings::resolve_request_timeout(global, environment, None)?;
                health::run(&args, timeout, output)
            }),
            Command::Apply(args) => {
                connected(move |session| apply::run(args, session, environment))
            }
            Command::K8sKms(args) => connected(|session| k8s_kms::run(args, session)),
            Command::Ssh(ssh::SshCommand::Revoke(args)) => {
                standalone(move || ssh::revoke::run(&args, output))
            }
            Command::Ssh(command) => connected(|session| ssh::run(command, session)),
            Command::SshAgent(args) => connected(|session| ssh::agent::run(args, session)),
            Command::Certificate(command) => {
                connected(|session| certificate::run(command, session))
            }
            Command::Kmip(command) => connected(|session| kmip::run(command, session)),
            Command::Chart(args) => {
                standalone(move || without_session(chart::run(args, environment, output, serve)))
            }
            Command::Key(key::KeyCommand::Restore(args)) => connected(move |session| {
                backup::key_restore::run(*args, session, environment, self, serve)
            }),
            Command::Key(command) => connected(|session| key::run(command, session)),
            Command::Alias(command) => connected(|session| alias::run(command, session)),
            Command::DataKey(args) => connected(|session| crypto::run_data_key(args, session)),
            Command::DataKeyPair(args) => {
                connected(|session| data_key_pair::data_key_pair(args, session))
            }
            Command::Encrypt(args) => connected(|session| crypto::encrypt(args, session)),
            Command::Decrypt(args) => connected(|session| crypto::decrypt(args, session)),
            Command::ReEncrypt(args) => connected(|session| crypto::re_encrypt(args, session)),
            Command::Sign(args) => connected(|session| sign::sign(args, session)),
            Command::Verify(args) => connected(|session| sign::verify_signature(args, session)),
            Command::Mac(args) => connected(|session| sign::generate_mac(args, session)),
            Command::VerifyMac(args) => connected(|session| sign::verify_mac(args, session)),
            Command::DeriveSharedSecret(args) => {
                connected(|session| key_agreement::derive_shared_secret(args, session))
            }
            Command::Encapsulate(args) => {
                connected(|session| key_agreement::encapsulate(args, session))
            }
            Command::Decapsulate(args) => {
                connected(|session| key_agreement::decapsulate(args, session))
            }
            Command::File(command) => {
                standalone(move || file::run(command, global, environment, output))
            }
            Command::Luks(command) => {
                standalone(move || luks::run(command, global, environment, output))
            }
            Command::Credential(command) => {
                standalone(move || credential::run(command, global, environment))
            }
            Command::Random(args) => connected(|session| crypto::random(args, session)),
            Command::Token(command) => connected(|session| token::run(command, session)),
            Command::Role(command) => connected(|session| role::run(command, session)),
            Command::AccessKey(command) => connected(|session| access_key::run(command, session)),
            Command::IdentityProvider(command) => {
                connected(|session| identity_provider::run(command, session))
            }
            Command::Policy(policy::PolicyCommand::Lint(args))
                if let Some(file) = args.file.clone() =>
            {
                standalone(move || policy::lint_file(&file, &args, output, global, environment))
            }
            Command::Policy(command) => connected(|session| policy::run(command, session)),
            Command::Group(command) => connected(|session| group::run(command, session)),
            Command::User(command) => connected(|session| user::run(command, session)),
            Command::Grant(command) => connected(|session| grant::run(command, session)),
            Command::Approval(command) => connected(|session| approval::run(command, session)),
            Command::LockOut(args) => connected(|session| lock_out::run(args, session)),
            Command::Changes(args) => connected(move |session| changes::run(args, session, self)),
            Command::Team(command) => connected(|session| team::run(command, session)),
            Command::Login(args) => {
                standalone(move || without_session(login::run(args, global, environment)))
            }
            Command::Logout => standalone(move || login::logout(global, environment)),
            Command::Whoami => connected(token::whoami),
            Command::Audit(audit::AuditCommand::Verify(args)) => {
                standalone(move || without_session(audit::verify(&args, environment, output)))
            }
            Command::Audit(command) => {
                connected(move |session| audit::run(command, session, environment))
            }
            Command::Backup(BackupCommand::Verify(args)) => standalone(move || {
                without_session(backup::run_backup_verify(&args, environment, output, serve))
            }),
            Command::Backup(BackupCommand::Drill(args)) => standalone(move || {
                backup::drill::run(&args, global, environment, output, backup::local::open(serve)?)
            }),
            Command::Backup(BackupCommand::ReplaceSecrets(args)) => standalone(move || {
                let restore = backup::local::open(serve)?;
                without_session(backup::replace_secrets::run(&args, environment, output, restore))
            }),
            Command::Backup(BackupCommand::RemoveBranch(args)) => standalone(move || {
                let restore = backup::local::open(serve)?;
                without_session(backup::remove_branch::run(&args, environment, output, restore))
            }),
            Command::Backup(BackupCommand::List(args)) => {
                standalone(move || without_session(backup::list(&args, environment, output)))
            }
            Command::Backup(command) => {
                connected(move |session| backup::run(command, session, environment))
            }
            Command::Recover(args) => served(ServerCommand::Recover(args)),
            Command::Join(args) => standalone(move || {
                let addresses = settings::given_addresses(global, environment);
                without_session(join::run(&args, &addresses, output))
            }),
            Command::Cluster(command) => connected(|session| cluster::run(command, session)),
        }
    }
}

/// Runs `strongroom version`: prints the version of this program.
fn print_version(version: &str, output: Output) -> anyhow::Result<u8> {
    if output.is_json() {
        output
            .json(&serde_json::json!({ "version": env!("CARGO_PKG_VERSION"), "build": version }))?;
    }
    output.print_text(format!("strongroom {version}"))?;
    Ok(EXIT_SUCCESS)
}

/// Removes the `help` subcommands, each of which would otherwise get a man page for every command.
fn without_help(command: clap::Command) -> clap::Command {
    command.disable_help_subcommand(true).mut_subcommands(without_help)
}

fn write_man_pages(dir: &Path) -> anyhow::Result<u8> {
    fs::create_dir_all(dir)
        .and_then(|()| clap_mangen::generate_to(without_help(args::command()), dir))
        .with_context(|| format!("the pages can't be written to {}", dir.display()))?;
    Ok(EXIT_SUCCESS)
}
