//! `strongroom tls`: creates a CA for a cluster, and issues certificates with it.

use strongroom_net::CertificateRole;

pub(crate) use self::{
    args::TlsCommand,
    init::check_tls_init_settings,
    nodes::{PlannedNode, bracketed, host_names, without_brackets},
};
use self::{
    issue::{issue_caller_certificate, issue_node_certificate, issue_server_certificate},
    print::{print_issued_certificate_paths, print_tls_init_result},
};
use crate::{
    commands::EXIT_SUCCESS, environment::Environment, global_args::GlobalArgs, output::Output,
};

mod args;
pub(crate) mod bundle;
mod ca;
pub(crate) mod config;
mod init;
mod issue;
mod nodes;
mod print;
pub(crate) mod settings;

/// Runs a subcommand of `strongroom tls`, which issues certificates from a CA in a local directory.
pub(crate) fn run(
    command: &TlsCommand,
    global: &GlobalArgs,
    environment: &Environment,
    output: Output,
) -> anyhow::Result<u8> {
    match command {
        TlsCommand::Init(args) => {
            print_tls_init_result(output, args, &init::create_cluster_tls_files(args)?)?
        }
        TlsCommand::Node(args) => issue_node_certificate(args, output)?,
        TlsCommand::Front(args) => {
            let role = CertificateRole::Front(args.name.clone());
            let days = args.lifetime.days();
            let issued =
                issue_server_certificate(&args.dir, role, &args.addresses, days, args.renew)?;
            print_issued_certificate_paths(output, &issued)?;
        }
        TlsCommand::Client(args) => {
            let role = CertificateRole::Client;
            let issued = issue_caller_certificate(args, role, "client", global, environment)?;
            print_issued_certificate_paths(output, &issued)?;
        }
        TlsCommand::Operator(args) => {
            let role = CertificateRole::Operator;
            let issued = issue_caller_certificate(args, role, "operator", global, environment)?;
            print_issued_certificate_paths(output, &issued)?;
        }
    }
    Ok(EXIT_SUCCESS)
}
