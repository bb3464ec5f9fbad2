//! `strongroom ssh-agent`: an SSH agent for keys in the cluster. It holds no private key and caches
//! no decision, so every signature is a request to the cluster.

use std::{
    ffi::OsString, os::unix::process::ExitStatusExt as _, path::PathBuf, sync::Arc, time::Duration,
};

use anyhow::{Context as _, ensure};
use clap::Args;
use strongroom_client::{
    Client,
    proto::{KeyUsage, SignSshMessageRequest, SigningAlgorithm},
};
use strongroom_operations::Reason;
use strongroom_ssh::{
    SshPublicKey,
    agent::{self, AgentSignRequest, SshAgentConnection, SshAgentRequest},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{UnixListener, UnixStream},
    signal::unix::{SignalKind, signal},
    sync::{Mutex, Semaphore},
};

use crate::{
    commands::EXIT_SUCCESS,
    connect::CommandSession,
    output::{printable, shell_word},
};

/// The maximum number of concurrent connections. Further connections wait.
const CONNECTIONS_MAX: usize = 256;

#[derive(Args)]
#[command(after_help = "\
The agent needs kms:GetPublicKey and kms:Sign on its keys. Each login is recorded in the audit
log.

Examples:
  strongroom ssh-agent --key-id ann-ssh -- ssh db-1
  strongroom ssh-agent --key-id ann-ssh --socket ~/.ssh/strongroom.sock")]
pub(crate) struct AgentArgs {
    /// Key with the usage SIGN_VERIFY: key id, alias, or ARN. May be repeated
    #[arg(long, value_name = "KEY", required = true)]
    key_id: Vec<String>,
    /// Socket to listen on, for SSH_AUTH_SOCK or IdentityAgent [default: a temporary one]
    #[arg(long, value_name = "FILE")]
    socket: Option<PathBuf>,
    /// Run this command with the agent, and exit when the command does
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// Runs `strongroom ssh-agent`: serves the agent's socket until a signal arrives, or until the
/// given command exits.
pub(crate) async fn run(args: AgentArgs, session: CommandSession) -> anyhow::Result<u8> {
    let agent = Arc::new(SshAgent {
        client: session.client,
        key_names: args.key_id,
        keys: Mutex::default(),
    });
    // An agent that starts with the desktop must survive an unavailable cluster, so only a
    // configuration mistake makes it exit.
    for name in &agent.key_names {
        if let Err(error) = agent.fetch_key(name).await {
            let is_transient = |it: &strongroom_client::Error| {
                matches!(Reason::of(it.reason()), Reason::KeyDisabled | Reason::Sealed)
                    || it.code() == strongroom_client::Code::Unavailable
            };
            if !error.downcast_ref().is_some_and(is_transient) {
                return Err(error);
            }
        }
    }
    let temporary = tempfile::tempdir().context("can't make a temporary directory")?;
    let socket =
        std::path::absolute(args.socket.unwrap_or_else(|| temporary.path().join("agent.sock")))?;
    let (mut term, mut interrupt) =
        (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let listener = strongroom_kubernetes::plugin::bind_private_socket(&socket).await;
    tokio::spawn(accept_agent_connections(
        agent,
        listener.with_context(|| format!("can't listen on {}", socket.display()))?,
    ));
    let ended = async {
        let Some((program, arguments)) = args.command.split_first() else {
            session.output.print_text(format!("export SSH_AUTH_SOCK={}", shell_word(&socket)))?;
            interrupt.recv().await;
            return Ok(EXIT_SUCCESS);
        };
        // The agent does not exit on Ctrl-C here, which is meant for the child command.
        let status = tokio::process::Command::new(program)
            .args(arguments)
            .env("SSH_AUTH_SOCK", &socket)
            .kill_on_drop(true)
            .status()
            .await;
        let status = status.with_context(|| format!("can't run {}", program.display()))?;
        Ok(status
            .code()
            .or(status.signal().map(|it| 128 + it))
            .and_then(|it| u8::try_from(it).ok())
            .unwrap_or(1))
    };
    let ended = tokio::select! {
        ended = ended => ended,
        _ = term.recv() => Ok(if args.command.is_empty() { EXIT_SUCCESS } else { 143 }),
    };
    let _ = std::fs::remove_file(&socket);
    ended
}

/// Accepts clients on the SSH agent's socket, and serves each in its own task, up to
/// `CONNECTIONS_MAX` at once.
async fn accept_agent_connections(agent: Arc<SshAgent>, listener: UnixListener) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        match listener.accept().await {
            Ok((stream, _)) => {
                let agent = Arc::clone(&agent);
                tokio::spawn(async move { (agent.serve_connection(stream).await, drop(permit)) });
            }
            Err(error) => {
                print_agent_error(&error.into());
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
    }
}

/// Prints an error to standard error, because the agent protocol can't carry a reason to the
/// client.
fn print_agent_error(error: &anyhow::Error) {
    eprintln!("strongroom ssh-agent: {}", printable(&format!("{error:#}")));
}

/// An SSH agent whose keys stay in the cluster, so that every signature is a request to it.
struct SshAgent {
    /// The connection to the cluster, which makes the signatures.
    client: Client,
    /// The ids or aliases of the cluster's keys that the agent offers.
    key_names: Vec<String>,
    /// For each configured name, the public key that it last resolved to, and that key's ARN.
    keys: Mutex<std::collections::BTreeMap<String, (SshPublicKey, String)>>,
}

impl SshAgent {
    /// Fetches a signing key's public half from the cluster, and remembers it for later sign
    /// requests.
    async fn fetch_key(&self, name: &str) -> anyhow::Result<SshPublicKey> {
        let (key, found) = super::fetch_ssh_public_key(&self.client, name)
            .await
            .with_context(|| name.to_owned())?;
        ensure!(
            found.key_usage() == KeyUsage::SignVerify,
            "{name} must have the usage SIGN_VERIFY"
        );
        self.keys.lock().await.insert(name.to_owned(), (key.clone(), found.key_id));
        Ok(key)
    }

    /// Responds to one SSH client's agent requests until it disconnects.
    async fn serve_connection(&self, mut stream: UnixStream) -> anyhow::Result<()> {
        let mut connection = SshAgentConnection::default();
        loop {
            let len = stream.read_u32().await? as usize;
            ensure!(len <= agent::MESSAGE_BYTES_MAX);
            let mut message = zeroize::Zeroizing::new(vec![0; len]);
            stream.read_exact(&mut message).await?;
            let response = match connection.parse_request(&message) {
                SshAgentRequest::Done(response) => response.to_vec(),
                SshAgentRequest::List => self.list_identities().await,
                SshAgentRequest::Sign(request) => self
                    .sign(request)
                    .await
                    .inspect_err(print_agent_error)
                    .unwrap_or_else(|_| agent::FAILURE.to_vec()),
            };
            stream.write_all(&agent::with_length_prefix(&response)).await?;
        }
    }

    /// Builds the list of identities. Keys that can't be used now are left out, so that the client
    /// tries its other keys.
    async fn list_identities(&self) -> Vec<u8> {
        let found =
            futures::future::join_all(self.key_names.iter().map(|name| self.fetch_key(name))).await;
        let listed = found.into_iter().zip(&self.key_names).filter_map(|(key, name)| {
            Some((key.inspect_err(print_agent_error).ok()?.to_blob(), name.clone()))
        });
        agent::identities_response(&Vec::from_iter(listed))
    }

    /// Has the cluster sign an SSH client's message with one of the agent's keys, and returns the
    /// agent protocol's response.
    async fn sign(&self, request: AgentSignRequest<'_>) -> anyhow::Result<Vec<u8>> {
        let entry =
            self.keys.lock().await.values().find(|(key, _)| key.to_blob() == request.key).cloned();
        let (key, key_id) = entry.context("a client wants a signature of another key")?;
        let scheme = key
            .scheme(request.flags)
            .context("the server wants RSA with SHA-1: use a key of another kind")?;
        let algorithm =
            SigningAlgorithm::from_str_name(&format!("SIGNING_ALGORITHM_{}", scheme.kms_name))
                .unwrap_or_default();
        let request = SignSshMessageRequest {
            key_id,
            message: request.message.to_vec(),
            signing_algorithm: algorithm.into(),
            host_key: request.host_key,
            forwarded: request.is_forwarded,
        };
        let signed = self.client.sign_ssh_message(request).await?;
        Ok(agent::signature_response(
            &scheme.encode_signature(&signed.signature).context("the server sent no signature")?,
        ))
    }
}
