//! `strongroom k8s-kms`: runs the KMS plugin for the Kubernetes API server.

use std::{
    fs,
    net::SocketAddr,
    path::PathBuf,
    sync::{Mutex, PoisonError},
};

use clap::Args;
use strongroom_kubernetes::plugin::{self, ClientSource, PluginOptions};
use zeroize::Zeroizing;

use crate::{
    commands::EXIT_SUCCESS,
    connect::{self, CommandSession},
    environment::Environment,
    output::printable,
    settings::TokenSource,
};

#[derive(Args)]
#[command(after_help = "\
Run the plugin beside each API server. It needs kms:DescribeKey, kms:Encrypt and kms:Decrypt on
the key. Strongroom must not depend on the Kubernetes cluster that it protects, or neither could
start.

Example:
  strongroom k8s-kms --key-id alias/kubernetes")]
pub(crate) struct K8sKmsArgs {
    /// Key id, alias, or ARN
    #[arg(long, value_name = "KEY")]
    key_id: String,
    /// Socket to listen on, as named in the API server's EncryptionConfiguration
    #[arg(long, value_name = "FILE", default_value = "/run/strongroom-k8s-kms/kms.sock")]
    socket: PathBuf,
    /// File that stores the last key id reported to Kubernetes, so that no id is reused
    #[arg(long, value_name = "FILE", default_value = "/var/lib/strongroom-k8s-kms/key-id")]
    state: PathBuf,
    /// Address for /livez and /readyz (HTTP) [default: none]
    #[arg(long, value_name = "IP:PORT")]
    listen_monitor: Option<SocketAddr>,
    /// Exit if the token is refused, so that systemd reloads the plugin's credentials
    #[arg(long)]
    exit_if_unauthenticated: bool,
}

/// Runs `strongroom k8s-kms`: serves the KMS plugin for the Kubernetes API server on a Unix socket.
pub(crate) async fn run(args: K8sKmsArgs, session: CommandSession) -> anyhow::Result<u8> {
    let options = PluginOptions {
        key: args.key_id,
        socket: args.socket,
        state: args.state,
        monitor: args.listen_monitor,
        exits_if_unauthenticated: args.exit_if_unauthenticated,
        report: print_plugin_message,
    };
    plugin::serve(reloading_client_source(session), options).await?;
    Ok(EXIT_SUCCESS)
}

/// Writes a log line of the Kubernetes KMS plugin to standard error.
fn print_plugin_message(line: &str) {
    eprintln!("{}", printable(line));
}

/// Returns a source of clients that creates a new client whenever the token file changes.
fn reloading_client_source(session: CommandSession) -> ClientSource {
    let CommandSession { settings, client, .. } = session;
    let path = match &settings.token {
        // Reload only a regular file, because a pipe can be read only once.
        TokenSource::File(path) if path.is_file() => path.clone(),
        _ => return Box::new(move || client.clone()),
    };
    let current = Mutex::new((Zeroizing::new(Vec::new()), client));
    Box::new(move || {
        let (seen, client) = &mut *current.lock().unwrap_or_else(PoisonError::into_inner);
        let content = Zeroizing::new(fs::read(&path).unwrap_or_default());
        if content != *seen {
            match connect::build_client(&settings, &Environment::from_process()) {
                Ok(new) => {
                    *client = new;
                    *seen = content;
                }
                Err(error) => {
                    print_plugin_message(&format!("the old token stays in use: {error:#}"))
                }
            }
        }
        client.clone()
    })
}
