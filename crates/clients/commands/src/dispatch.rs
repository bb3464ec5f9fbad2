//! Dispatches the parsed command line to the function that runs the command.

use std::{fs, path::Path};

use anyhow::Context as _;

use crate::{
    args::{self, Cli, Command},
    commands::{
        EXIT_SUCCESS, ServerCommand, ServerCommandRunner, access_key, alias, apply, approval,
        audit, backup, certificate, changes, chart, cluster, credential, crypto, data_key_pair,
        debug, doctor, emergency_access, file, grant, group, health, identity_provider, init, join,
        k8s_kms, key, key_agreement, kmip, lock_out, login, luks, policy, rekey, role, seal, share,
        sign, ssh, status, team, tls, token, unseal, unsealer, user,
    },
    connect::{NO_CLUSTER, NO_CLUSTER_FOR_SHARE, with_session, without_session},
    environment::Environment,
    output::Output,
    settings,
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

/// Runs the command, and returns its exit code.
pub(crate) fn run(
    cli: Cli,
    version: &str,
    environment: &Environment,
    run_server: ServerCommandRunner,
) -> anyhow::Result<u8> {
    let is_for_holder = shares_for_cluster(&cli.command).is_some();
    let code = run_command(cli, version, environment, run_server).map_err(|error| {
        // A holder has a cluster already, so the usual advice to start one would mislead.
        let lacks_cluster = error.downcast_ref() == Some(&NO_CLUSTER);
        if is_for_holder && lacks_cluster { anyhow::anyhow!(NO_CLUSTER_FOR_SHARE) } else { error }
    })?;
    crate::files::sync_standard_output()?;
    Ok(code)
}

#[expect(clippy::too_many_lines, reason = "a list")]
fn run_command(
    cli: Cli,
    version: &str,
    environment: &Environment,
    run_server: ServerCommandRunner,
) -> anyhow::Result<u8> {
    let holder = match shares_for_cluster(&cli.command) {
        Some((files, is_confirmed)) => files.holder_connection(&cli.global, is_confirmed)?,
        None => None,
    };
    let global = holder.as_ref().map_or(&cli.global, |(global, _ca_file)| global);
    // The output for commands that call no cluster, which read no profile.
    let local = || Output::new(settings::format_before_profile(global, environment));
    let serve = |command| run_server(command, global, environment, local());
    match cli.command {
        Command::Server(args) => serve(ServerCommand::Node(args)),
        Command::Front(args) => serve(ServerCommand::Front(args)),
        Command::S3(args) => serve(ServerCommand::Gateway(args)),
        Command::Dev(args) => serve(ServerCommand::Dev(args)),
        Command::Tls(command) => {
            tls::check_tls_init_settings(&command, |file| serve(ServerCommand::CheckNode(file)))?;
            tls::run(&command, global, environment, local())
        }
        Command::Completions { shell } => crate::completion::print_completion_script(shell),
        Command::Version => print_version(version, local()),
        Command::ManPages { dir } => write_man_pages(&dir),
        Command::Init(args) => {
            with_session(global, environment, |session| init::run(args, session, environment))
        }
        Command::Unseal(args) => {
            with_session(global, environment, |session| unseal::unseal(args, session))
        }
        Command::Seal(args) => {
            with_session(global, environment, |session| seal::seal(args, session))
        }
        Command::EmergencyAccess(command) => {
            with_session(global, environment, |session| emergency_access::run(command, session))
        }
        Command::Rekey(command) => {
            with_session(global, environment, |session| rekey::run(command, session))
        }
        Command::Share(command) => share::run(&command, global, environment, local()),
        Command::Unsealer(command) => {
            with_session(global, environment, |session| unsealer::run(command, session))
        }
        Command::Maintenance(command) => with_session(global, environment, |session| {
            unsealer::run_maintenance_command(command, session)
        }),
        Command::Doctor(doctor::DoctorArgs { config: Some(path), command: None, .. }) => {
            serve(ServerCommand::Doctor(crate::files::clean_path(&path)))
        }
        Command::Doctor(args) => {
            with_session(global, environment, |session| doctor::run(args, session, environment))
        }
        Command::Debug(command) => {
            with_session(global, environment, |session| debug::run(command, session))
        }
        Command::Status(args) => {
            with_session(global, environment, |session| status::run(args, session, environment))
        }
        Command::Setup(args) => without_session(crate::commands::setup::run(
            &args,
            global.token_file.as_deref(),
            local(),
        )),
        Command::Health(args) => health::run(&args, local()),
        Command::Apply(args) => {
            with_session(global, environment, |session| apply::run(args, session, environment))
        }
        Command::K8sKms(args) => {
            with_session(global, environment, |session| k8s_kms::run(args, session))
        }
        Command::Ssh(ssh::SshCommand::Revoke(args)) => ssh::revoke::run(&args, local()),
        Command::Ssh(command) => {
            with_session(global, environment, |session| ssh::run(command, session))
        }
        Command::SshAgent(args) => {
            with_session(global, environment, |session| ssh::agent::run(args, session))
        }
        Command::Certificate(command) => {
            with_session(global, environment, |session| certificate::run(command, session))
        }
        Command::Kmip(command) => {
            with_session(global, environment, |session| kmip::run(command, session))
        }
        Command::Chart(args) => without_session(chart::run(args, environment, local(), serve)),
        Command::Key(key::KeyCommand::Restore(args)) => {
            with_session(global, environment, |session| {
                backup::key_restore::run(*args, session, (global, environment), serve)
            })
        }
        Command::Key(command) => {
            with_session(global, environment, |session| key::run(command, session))
        }
        Command::Alias(command) => {
            with_session(global, environment, |session| alias::run(command, session))
        }
        Command::DataKey(args) => {
            with_session(global, environment, |session| crypto::run_data_key(args, session))
        }
        Command::DataKeyPair(args) => {
            with_session(global, environment, |session| data_key_pair::data_key_pair(args, session))
        }
        Command::Encrypt(args) => {
            with_session(global, environment, |session| crypto::encrypt(args, session))
        }
        Command::Decrypt(args) => {
            with_session(global, environment, |session| crypto::decrypt(args, session))
        }
        Command::ReEncrypt(args) => {
            with_session(global, environment, |session| crypto::re_encrypt(args, session))
        }
        Command::Sign(args) => {
            with_session(global, environment, |session| sign::sign(args, session))
        }
        Command::Verify(args) => {
            with_session(global, environment, |session| sign::verify_signature(args, session))
        }
        Command::Mac(args) => {
            with_session(global, environment, |session| sign::generate_mac(args, session))
        }
        Command::VerifyMac(args) => {
            with_session(global, environment, |session| sign::verify_mac(args, session))
        }
        Command::DeriveSharedSecret(args) => with_session(global, environment, |session| {
            key_agreement::derive_shared_secret(args, session)
        }),
        Command::Encapsulate(args) => {
            with_session(global, environment, |session| key_agreement::encapsulate(args, session))
        }
        Command::Decapsulate(args) => {
            with_session(global, environment, |session| key_agreement::decapsulate(args, session))
        }
        Command::File(command) => file::run(command, global, environment, local()),
        Command::Luks(command) => luks::run(command, global, environment, local()),
        Command::Credential(command) => credential::run(command, global, environment),
        Command::Random(args) => {
            with_session(global, environment, |session| crypto::random(args, session))
        }
        Command::Token(command) => {
            with_session(global, environment, |session| token::run(command, session))
        }
        Command::Role(command) => {
            with_session(global, environment, |session| role::run(command, session))
        }
        Command::AccessKey(command) => {
            with_session(global, environment, |session| access_key::run(command, session))
        }
        Command::IdentityProvider(command) => {
            with_session(global, environment, |session| identity_provider::run(command, session))
        }
        Command::Policy(command) => match command {
            policy::PolicyCommand::Lint(ref args) if let Some(file) = &args.file => {
                policy::lint_file(file, args, local(), global, environment)
            }
            command => with_session(global, environment, |session| policy::run(command, session)),
        },
        Command::Group(command) => {
            with_session(global, environment, |session| group::run(command, session))
        }
        Command::User(command) => {
            with_session(global, environment, |session| user::run(command, session))
        }
        Command::Grant(command) => {
            with_session(global, environment, |session| grant::run(command, session))
        }
        Command::Approval(command) => {
            with_session(global, environment, |session| approval::run(command, session))
        }
        Command::LockOut(args) => {
            with_session(global, environment, |session| lock_out::run(args, session))
        }
        Command::Changes(args) => {
            with_session(global, environment, |session| changes::run(args, session, global))
        }
        Command::Team(command) => {
            with_session(global, environment, |session| team::run(command, session))
        }
        Command::Login(args) => without_session(login::run(args, global, environment)),
        Command::Logout => login::logout(global, environment),
        Command::Whoami => with_session(global, environment, token::whoami),
        Command::Audit(audit::AuditCommand::Verify(args)) => {
            without_session(audit::verify(&args, environment, local()))
        }
        Command::Audit(command) => {
            with_session(global, environment, |session| audit::run(command, session, environment))
        }
        Command::Backup(command) => match command {
            backup::BackupCommand::Verify(args) => {
                without_session(backup::run_backup_verify(&args, environment, local(), serve))
            }
            backup::BackupCommand::Drill(args) => {
                backup::drill::run(&args, global, environment, local(), backup::local::open(serve)?)
            }
            backup::BackupCommand::ReplaceSecrets(args) => {
                let restore = backup::local::open(serve)?;
                without_session(backup::replace_secrets::run(&args, environment, local(), restore))
            }
            backup::BackupCommand::RemoveBranch(args) => {
                without_session(backup::remove_branch::run(
                    &args,
                    environment,
                    local(),
                    backup::local::open(serve)?,
                ))
            }
            backup::BackupCommand::List(args) => {
                without_session(backup::list(&args, environment, local()))
            }
            command => with_session(global, environment, |session| {
                backup::run(command, session, environment)
            }),
        },
        Command::Recover(args) => serve(ServerCommand::Recover(args)),
        Command::Join(args) => {
            let addresses = settings::given_addresses(global, environment);
            without_session(join::run(&args, &addresses, local()))
        }
        Command::Cluster(command) => {
            with_session(global, environment, |session| cluster::run(command, session))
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
