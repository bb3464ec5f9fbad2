//! The top-level definition of the command line, and the parsing of the program's arguments.

use std::path::PathBuf;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand, error::ErrorKind};
use strongroom_files::text;

use crate::{
    commands,
    environment::Environment,
    global_args::GlobalArgs,
    help::{self, HelpExtent},
    output::{Format, Output},
    settings, synonyms,
};

/// Self-hosted key management: keys never leave the cluster, and its root key is split among people
#[derive(Parser)]
#[command(
    name = "strongroom",
    version,
    max_term_width = 100,
    propagate_version = true,
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = "Start with `strongroom dev`, or with `strongroom tls init --help` for a cluster.\n\
                  For a stand-in for AWS KMS in tests, set STRONGROOM_DEV_EMULATOR=1.",
    after_long_help = "\
Exit codes:
  0  done
  1  refused, failed, or called with wrong arguments
  2  `status`: a node is not unsealed; `doctor`: it has a finding
  3  `apply --check`, `audit watch`, `audit exposure`, `changes`: see their help
  4  `audit exposure --fail-if-open`: the report is not clean

Start with:
  strongroom dev                         a throw-away server for a laptop
  strongroom tls init --dir pki --nodes 3 --write-config
                                         certificates and configuration of a cluster
  strongroom server --config pki/node-1.toml
                                         then start every other node likewise
  export STRONGROOM_CLIENT_CONFIG=$PWD/pki/client.toml
  strongroom --profile operator init --shares 5 --threshold 3
  strongroom unseal                      three holders of shares each run this"
)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: GlobalArgs,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Run a node
    Server(commands::server::ServerArgs),
    /// Run a front: a load balancer for the nodes of a cluster
    Front(commands::front::FrontArgs),
    /// Run an S3 gateway, which encrypts objects with the cluster's keys
    S3(commands::s3::S3Args),
    /// Run one unsealed node for development; never for production
    Dev(commands::dev::DevArgs),
    /// Set up a production cluster step by step, from a file that describes it
    Setup(commands::setup::SetupArgs),
    /// Initialize the cluster: create its root key and split it into shares
    Init(commands::init::InitArgs),
    /// Enter one share of the root key to unseal the nodes
    Unseal(commands::unseal::UnsealArgs),
    /// Create an administrator with shares, if nobody can manage access any more
    #[command(subcommand)]
    EmergencyAccess(commands::emergency_access::EmergencyAccessCommand),
    /// Replace the root key and its shares; optionally change count and threshold
    #[command(subcommand)]
    Rekey(commands::rekey::RekeyCommand),
    /// Verify your share of the root key
    #[command(subcommand)]
    Share(commands::share::ShareCommand),
    /// Manage auto-unseal with an HSM, a TPM, a key file or another key service
    #[command(subcommand)]
    Unsealer(commands::unsealer::UnsealerCommand),
    /// Open a maintenance window, to restart nodes without unsealing each by hand
    #[command(subcommand)]
    Maintenance(commands::unsealer::MaintenanceCommand),
    /// Seal nodes: wipe every secret from their memory
    Seal(commands::seal::SealArgs),
    /// Show every node's state; exit code 0: all unsealed, 2: not all, 1: error
    Status(commands::status::StatusArgs),
    /// Check a new machine or a running cluster, and suggest fixes
    Doctor(commands::doctor::DoctorArgs),
    /// Collect data for a bug report, or change the log level
    #[command(subcommand)]
    Debug(commands::debug::DebugCommand),
    /// Check whether a local node, front or gateway is ready, or a node can stop
    Health(commands::health::HealthArgs),
    /// Create or update keys, policies, users, roles and settings from a file
    Apply(commands::apply::ApplyArgs),
    /// Find, create and manage keys; see and change who can use them
    #[command(subcommand)]
    Key(commands::key::KeyCommand),
    /// Manage aliases: friendly names for keys
    #[command(subcommand)]
    Alias(commands::alias::AliasCommand),
    /// Generate a data key: plaintext to use, ciphertext to store
    DataKey(commands::crypto::DataKeyArgs),
    /// Generate a data key pair: private key to use, its ciphertext to store
    DataKeyPair(commands::data_key_pair::DataKeyPairArgs),
    /// Encrypt up to 4,096 bytes
    Encrypt(commands::crypto::EncryptArgs),
    /// Decrypt a ciphertext; the key is identified from the ciphertext
    Decrypt(commands::crypto::DecryptArgs),
    /// Re-encrypt a ciphertext under another key, inside the cluster
    ReEncrypt(commands::crypto::ReEncryptArgs),
    /// Sign a message or its digest
    Sign(commands::sign::SignArgs),
    /// Verify a signature
    Verify(commands::sign::VerifyArgs),
    /// Compute the message authentication code (MAC) of a message
    Mac(commands::sign::MacArgs),
    /// Verify a message authentication code (MAC)
    VerifyMac(commands::sign::VerifyMacArgs),
    /// Derive a shared secret from a key and the other party's public key
    DeriveSharedSecret(commands::key_agreement::DeriveArgs),
    /// Generate a shared secret, and its ciphertext for the other party
    Encapsulate(commands::key_agreement::EncapsulateArgs),
    /// Recover a shared secret from its ciphertext
    Decapsulate(commands::key_agreement::DecapsulateArgs),
    /// Encrypt and decrypt files and streams of any size
    #[command(subcommand)]
    File(commands::file::FileCommand),
    /// Let the cluster unlock encrypted disks (LUKS2), also at boot
    #[command(subcommand)]
    Luks(commands::luks::LuksCommand),
    /// Let the cluster decrypt the credentials of systemd services when they start
    #[command(subcommand)]
    Credential(commands::credential::CredentialCommand),
    /// Issue SSH certificates for users and hosts, and show SSH public keys
    #[command(subcommand)]
    Ssh(commands::ssh::SshCommand),
    /// Run an SSH agent whose keys stay in the cluster
    SshAgent(commands::ssh::agent::AgentArgs),
    /// Manage KMIP clients, such as databases, and their objects
    #[command(subcommand)]
    Kmip(commands::kmip::KmipCommand),
    /// Run the KMS plugin that Kubernetes uses to encrypt its Secrets
    K8sKms(commands::k8s_kms::K8sKmsArgs),
    /// Run one step of the Helm chart; used by the chart's jobs
    #[command(hide = true)]
    Chart(commands::chart::ChartArgs),
    /// Get random bytes from the cluster
    Random(commands::crypto::RandomArgs),
    /// List and revoke client certificates
    #[command(subcommand)]
    Certificate(commands::certificate::CertificateCommand),
    /// Manage bearer tokens
    #[command(subcommand)]
    Token(commands::token::TokenCommand),
    /// Manage access keys: AWS-style credentials, whose rights come from policies
    #[command(subcommand)]
    AccessKey(commands::access_key::AccessKeyCommand),
    /// Manage OIDC identity providers, whose tokens let callers assume roles
    #[command(subcommand)]
    IdentityProvider(commands::identity_provider::IdentityProviderCommand),
    /// Manage roles that callers assume, and the fixed roles of users
    #[command(subcommand)]
    Role(commands::role::RoleCommand),
    /// Manage policies, which say who may do what, in the AWS IAM policy language
    #[command(subcommand)]
    Policy(commands::policy::PolicyCommand),
    /// Manage groups of users
    #[command(subcommand)]
    Group(commands::group::GroupCommand),
    /// Set up teams that manage their own keys, users and roles
    #[command(subcommand)]
    Team(commands::team::TeamCommand),
    /// Sign in with an identity provider
    Login(commands::login::LoginArgs),
    /// Remove the sessions of `strongroom login` from this machine
    Logout,
    /// Manage users; list and revoke their credentials
    #[command(subcommand)]
    User(commands::user::UserCommand),
    /// Manage grants, which let a user run certain operations with one key
    #[command(subcommand)]
    Grant(commands::grant::GrantCommand),
    /// Review and approve changes that need a second person's approval
    #[command(subcommand)]
    Approval(commands::approval::ApprovalCommand),
    /// Block all credentials and sessions of a person, by name or leaked credential
    LockOut(commands::lock_out::LockOutArgs),
    /// Show who changed what, the old and new values, and how to undo each change
    Changes(commands::changes::ChangesArgs),
    /// Show which user the cluster sees you as
    Whoami,
    /// Search and export the audit log; explain a denial
    #[command(subcommand)]
    Audit(commands::audit::AuditCommand),
    /// Maintain the cluster: members, leader, epochs, snapshots
    #[command(subcommand)]
    Cluster(commands::cluster::ClusterCommand),
    /// Set up a new node from its invitation; with --install, also start it
    Join(commands::join::JoinArgs),
    /// Create, verify, list and restore backups, and schedule them
    #[command(subcommand)]
    Backup(commands::backup::BackupCommand),
    /// Save a stopped node's data after most nodes were permanently lost
    Recover(commands::recover::RecoverArgs),
    /// Create a cluster's certificate authority (CA), and issue certificates
    #[command(subcommand)]
    Tls(commands::tls::TlsCommand),
    /// Print the version of this program; `status` shows the nodes' versions
    Version,
    /// Print the completion script for a shell
    #[command(after_help = "\
The script completes commands, flags, profiles and key aliases. It fetches the aliases from the
cluster.

Examples, for the startup file of your shell:
  source <(strongroom completions bash)
  autoload -Uz compinit && compinit && source <(strongroom completions zsh)
  strongroom completions fish | source")]
    Completions {
        /// Shell to print the script for
        shell: clap_complete::Shell,
    },
    /// Write a manual page for each command to a directory
    ManPages {
        /// Directory to write to; it is created if it is missing
        #[arg(value_name = "DIR")]
        dir: PathBuf,
    },
}

impl Cli {
    /// Parses the program's arguments. Arguments are accepted unchanged, because an encryption
    /// context may contain anything, but an argument with a carriage return or an invisible
    /// character causes a warning.
    pub(crate) fn parse_process_arguments(
        version: &'static str,
        environment: &Environment,
    ) -> Result<(Self, clap::Command), clap::Error> {
        for (argument, number) in std::env::args_os().skip(1).zip(1..) {
            if let Some(found) = argument.to_str().and_then(text::find_unintended_char) {
                // Never print the argument itself: it may contain a secret.
                eprintln!("warning: {}", invisible_character_warning(number, found));
            }
        }
        let mut arguments = process_arguments();
        let program = definition_for_arguments(&arguments).version(version);
        let extent = HelpExtent::take(&mut arguments, &program);
        match Self::parse_with(program, &arguments, environment) {
            // Building the help takes longer than most commands run. Only a request for help or a
            // usage error shows it, so only these parse the arguments again, with the help added.
            Err(error) if error.kind() != ErrorKind::DisplayVersion => {
                let program =
                    with_help(definition_for_arguments(&arguments).version(version), extent);
                Self::parse_with(program, &arguments, environment)
            }
            result => result,
        }
    }

    /// Parses the arguments of a step, which lack the program's name.
    pub(crate) fn parse_step(
        arguments: &[String],
        environment: &Environment,
    ) -> Result<(Self, clap::Command), clap::Error> {
        let mut words = vec![std::ffi::OsString::from("strongroom")];
        words.extend(arguments.iter().map(std::ffi::OsString::from));
        Self::parse_with(definition_for_arguments(&words), &words, environment)
    }

    /// Returns the parsed arguments, and the definition of the chosen subcommand. Prints warnings
    /// only if the arguments are accepted.
    fn parse_with(
        mut program: clap::Command,
        arguments: &[std::ffi::OsString],
        environment: &Environment,
    ) -> Result<(Self, clap::Command), clap::Error> {
        let matches = program.try_get_matches_from_mut(arguments)?;
        let (mut command, mut below) = (&program, &matches);
        let mut path = Vec::new();
        while let Some((name, further)) = below.subcommand() {
            path.push(name);
            (command, below) = (command.find_subcommand(name).unwrap_or(command), further);
        }
        let warnings = crate::empty_values::check_empty_arguments(&path.join(" "), command, below)?;
        let mut cli = Self::from_arg_matches(&matches)?;
        if cli.global.json && cli.global.output.replace(Format::Json) == Some(Format::Table) {
            let conflict = ErrorKind::ArgumentConflict;
            return Err(command.clone().error(conflict, "choose either --json or --output table"));
        }
        // Programs read standard error as one JSON document.
        if !Output::new(settings::format_before_profile(&cli.global, environment)).is_json() {
            warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        }
        Ok((cli, command.clone()))
    }
}

/// Returns the program's arguments, adding `dev` if there are none and the environment asks for an
/// emulator. A service container of a CI job can be given variables, but no arguments.
fn process_arguments() -> Vec<std::ffi::OsString> {
    let mut arguments: Vec<_> = std::env::args_os().collect();
    if arguments.len() == 1 && commands::dev::is_emulator_requested() {
        arguments.push("dev".into());
    }
    arguments
}

/// Returns the warning that a command-line argument contains an invisible character, without
/// quoting the argument.
fn invisible_character_warning(number: usize, found: char) -> String {
    let what = match found {
        '\r' => {
            "a carriage return: scripts with Windows line ends add one to each command".to_owned()
        }
        c => format!("an invisible character (U+{:04X})", u32::from(c)),
    };
    format!("argument {number} contains {what}. It is used unchanged")
}

/// Returns the full definition of the command line, with all help texts. Commands that make no
/// connection hide the connection options.
pub(crate) fn command() -> clap::Command {
    with_help(definition_for_arguments(&[]), HelpExtent::All)
}

/// Builds the definition of the command line for parsing `arguments`, with synonyms but without the
/// additional help texts.
pub(crate) fn definition_for_arguments(arguments: &[std::ffi::OsString]) -> clap::Command {
    let program =
        synonyms::with_command_synonyms(with_optional_alias_prefix(Cli::command()), arguments);
    // `mut_subcommand` would move `dev` to the end of the list.
    program.mut_subcommands(|command| match command.get_name() {
        "dev" => command.mut_args(commands::dev::ignore_empty_variable),
        _ => command,
    })
}

/// Adds headings and examples to the help. The result accepts the same arguments as `program`.
pub(crate) fn with_help(program: clap::Command, extent: HelpExtent) -> clap::Command {
    let mut command = help::with_grouped_help(program, extent);
    // Copies the global options to the subcommands, where they can be hidden.
    command.build();
    for name in ["server", "front", "dev", "health", "tls", "version", "completions", "man-pages"] {
        command = command.mut_subcommand(name, hide_connection_options);
    }
    command
}

/// Lets the user omit the prefix `alias/` in every argument that takes a key or an alias.
fn with_optional_alias_prefix(command: clap::Command) -> clap::Command {
    use clap::builder::{StringValueParser, TypedValueParser as _};
    use strongroom_admin_workflows::names;
    let command = command.mut_args(|argument| match argument.get_id().as_str() {
        "key_id" | "source_key_id" | "destination_key_id" => {
            argument.value_parser(StringValueParser::new().map(|text| names::key(&text)))
        }
        "alias" | "alias_name" => {
            argument.value_parser(StringValueParser::new().map(|text| names::alias(&text)))
        }
        _ => argument,
    });
    command.mut_subcommands(with_optional_alias_prefix)
}

/// Hides the global options for connecting to a cluster from the help of a command that makes no
/// connection, and of its subcommands.
fn hide_connection_options(command: clap::Command) -> clap::Command {
    let names: Vec<_> =
        command.get_subcommands().map(|command| command.get_name().to_owned()).collect();
    let hidden = command.mut_args(|argument| {
        let unused = argument.is_global_set() && argument.get_help_heading() != Some("Output");
        let hidden = unused || argument.is_hide_set();
        argument.hide(hidden)
    });
    names
        .into_iter()
        .fold(hidden, |command, name| command.mut_subcommand(name, hide_connection_options))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn no_option_takes_a_secret() {
        fn walk(command: &clap::Command) {
            for argument in command.get_arguments() {
                let name = argument.get_id().as_str();
                let secret = ["token", "share", "plaintext", "password", "secret"];
                assert!(!secret.contains(&name), "--{name} of {}", command.get_name());
            }
            command.get_subcommands().for_each(walk);
        }
        walk(&Cli::command());
    }

    #[test]
    fn connection_options_are_taken_before_and_after_the_command() {
        let before = Cli::try_parse_from(["strongroom", "--address", "a:1,b:2", "status"]).unwrap();
        assert_eq!(before.global.address, ["a:1", "b:2"]);
        let after =
            Cli::try_parse_from(["strongroom", "status", "--address", "a:1", "--address", "b:2"])
                .unwrap();
        assert_eq!(after.global.address, ["a:1", "b:2"]);
    }
}
