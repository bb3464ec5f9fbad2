//! Creates the client for a command from its settings, and runs the command with it.

use std::{future::Future, path::Path};

use anyhow::{Context as _, bail};

use strongroom_client::{
    Client, ClientIdentity, Config, ConfigError, Error, ErrorKind, Node, SentChanges, reason,
};

use crate::{
    environment::Environment,
    expiry, failure,
    files::{self, read_pem},
    global_args::GlobalArgs,
    mistakes::LikelyMistake,
    output::{Output, printable},
    settings::{ConnectionSettings, TokenSource},
};

/// The context of a command that calls a cluster: its settings, its client and its output.
#[derive(Clone)]
pub struct CommandSession {
    /// The addresses, certificates, token and timeouts from the flags, the environment and the
    /// profile.
    pub(crate) settings: ConnectionSettings,
    /// The client with which the command calls the cluster.
    pub client: Client,
    /// Prints the command's results, as text or as JSON.
    pub output: Output,
    /// The changes that the client has made, until they are checked for access that remains.
    pub(crate) sent_changes: SentChanges,
}

impl CommandSession {
    /// Loads the settings, certificates and token, without connecting yet. If no token is
    /// configured, uses the session from `strongroom login`.
    pub(crate) fn open(global: &GlobalArgs, environment: &Environment) -> anyhow::Result<Self> {
        let mut settings = ConnectionSettings::load(global, environment)?;
        if settings.token == TokenSource::None
            && let Some(path) =
                crate::sign_in::store::stored_login_token_file(&settings, environment)
        {
            settings.token = TokenSource::File(path);
        }
        Self::new(settings, environment)
    }

    pub(crate) fn new(
        settings: ConnectionSettings,
        environment: &Environment,
    ) -> anyhow::Result<Self> {
        let sent_changes = SentChanges::default();
        let client = build_client(&settings, environment)?.noting_changes(&sent_changes);
        let output = Output::new(settings.format);
        // Print no warnings with JSON output, because programs read standard error as one JSON
        // document.
        for notice in expiry::warnings_for_settings(&settings).iter().filter(|_| !output.is_json())
        {
            eprintln!("warning: {}", printable(notice));
        }
        Ok(Self { settings, client, output, sent_changes })
    }

    /// Runs a command with this session, and returns its exit code.
    pub(crate) async fn run<F: Future<Output = anyhow::Result<u8>>>(
        self,
        command: impl FnOnce(CommandSession) -> F,
    ) -> anyhow::Result<u8> {
        let has_token = self.settings.token != TokenSource::None;
        let done = command(self).await;
        if has_token { done } else { done.map_err(failure::note_missing_token) }
    }
}

/// Runs a command against the cluster that the settings name, and returns its exit code.
pub fn with_session<F: Future<Output = anyhow::Result<u8>>>(
    global: &GlobalArgs,
    environment: &Environment,
    command: impl FnOnce(CommandSession) -> F,
) -> anyhow::Result<u8> {
    without_session(async { CommandSession::open(global, environment)?.run(command).await })
}

/// Sends a request to each node in turn, skipping those that are unavailable or untrusted, and
/// returns the first other result.
pub(crate) async fn on_first_available_node<T, F: Future<Output = Result<T, Error>>>(
    client: &Client,
    call: impl Fn(Node) -> F,
) -> Result<T, Error> {
    let mut refusal = None;
    for node in client.responsive_first().await? {
        match call(node.clone()).await {
            Err(error)
                if error.kind() == ErrorKind::Unavailable
                    || error.reason() == reason::UNTRUSTED_SERVER =>
            {
                refusal = refusal.or(Some(error));
            }
            result => return result,
        }
    }
    Err(refusal.expect("a client has at least one node"))
}

/// Runs an async command that needs no configured cluster.
pub fn without_session(command: impl Future<Output = anyhow::Result<u8>>) -> anyhow::Result<u8> {
    let runtime = build_runtime()?;
    let done = runtime.block_on(command);
    // A pending read of standard input must not keep the process alive.
    runtime.shutdown_background();
    done
}

/// Creates the runtime for one command.
///
/// The command itself runs on the calling thread, and may block it, as when it waits for a person.
/// The worker thread keeps its connections alive meanwhile.
pub(crate) fn build_runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .context("can't start the runtime")
}

/// Creates a client from the settings. It reads the certificates and the token, but does not
/// connect yet.
pub(crate) fn build_client(
    settings: &ConnectionSettings,
    environment: &Environment,
) -> anyhow::Result<Client> {
    Client::patient(build_client_config(settings, environment)?, settings.rsa_timeout)
        .map_err(|error| add_file_to_error(error, settings))
}

/// Reads the CA, the client certificate and the token that a command's settings name. Fails if no
/// CA is configured.
fn build_client_config(
    settings: &ConnectionSettings,
    environment: &Environment,
) -> anyhow::Result<Config> {
    let Some(ca) = &settings.ca else {
        if !settings.is_address_given && settings.identity.is_none() {
            return Err(no_cluster_error(environment));
        }
        bail!(MissingCa);
    };
    // Fail fast: a person is waiting, and should learn quickly if no node can be reached.
    let mut config = Config::new(&settings.addresses, read_pem(ca)?)?
        .with_timeout(settings.timeout)
        .with_fail_fast(true);
    if let Some((cert, key)) = &settings.identity {
        config = config.with_identity(read_identity(cert, key)?);
    }
    if let Some(token) = settings.read_token(environment)? {
        config = config.with_token(token);
    }
    Ok(config)
}

/// Builds the error for a user who has not configured or chosen a cluster.
fn no_cluster_error(environment: &Environment) -> anyhow::Error {
    let profiles = crate::profile::load_all_profiles(environment).into_iter();
    let names: Vec<_> = profiles.filter(|(_, it)| it.ca.is_some()).map(|(name, _)| name).collect();
    if !names.is_empty() {
        return anyhow::anyhow!(
            "no cluster is chosen: give --profile with one of {}",
            names.join(", ")
        );
    }
    anyhow::anyhow!(NO_CLUSTER)
}

/// The error for a user who has not configured any cluster.
pub(crate) const NO_CLUSTER: LikelyMistake = LikelyMistake {
    what: "this shell has no settings for a cluster",
    next: "for a trial, run `strongroom dev`, and paste the variables that it prints. For an existing \
           cluster, give --address and --ca, or set STRONGROOM_CLIENT_CONFIG to its client.toml",
};

/// The settings name a node, but nothing to verify it with.
#[derive(Debug, thiserror::Error)]
#[error(
    "no CA certificate is given, so no node can be verified. Give the cluster's CA with --ca, \
     STRONGROOM_CA, or `ca` in a profile"
)]
pub(crate) struct MissingCa;

/// [`MissingCa`] for a holder who enters a share.
pub(crate) const NO_CA_FOR_SHARE: LikelyMistake = LikelyMistake {
    what: "no CA certificate is given, so no node can be verified",
    next: "add --share-file with your holder's file, and --identity with its key. With any other \
           share, give the cluster's CA with --ca",
};

/// [`NO_CLUSTER`] for a holder who enters a share.
pub(crate) const NO_CLUSTER_FOR_SHARE: LikelyMistake = LikelyMistake {
    what: "this shell has no settings for a cluster, and no complete holder's file is given",
    next: "if you gave a holder's file, it is damaged: use another copy. With any other share, give \
           --address and --ca, or set STRONGROOM_CLIENT_CONFIG to the cluster's client.toml",
};

/// Adds the path of the certificate or key file that a configuration error is about.
fn add_file_to_error(error: ConfigError, settings: &ConnectionSettings) -> anyhow::Error {
    let identity = settings.identity.as_ref();
    let file = match &error {
        ConfigError::NoCa | ConfigError::Ca(_) => settings.ca.as_ref(),
        ConfigError::Certificate(_) | ConfigError::Identity(_) => identity.map(|(cert, _)| cert),
        ConfigError::PrivateKey(_) => identity.map(|(_, key)| key),
        _ => None,
    };
    match file {
        Some(file) => anyhow::Error::new(error).context(format!("in {}", file.display())),
        None => error.into(),
    }
}

/// Reads a client certificate and its private key.
pub fn read_identity(cert: &Path, key: &Path) -> anyhow::Result<ClientIdentity> {
    Ok(ClientIdentity { certificate_pem: read_pem(cert)?, key_pem: files::read_secret(key)? })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::output::Format;

    #[test]
    fn connections_are_served_while_the_command_waits_for_a_person() {
        let (sender, receiver) = std::sync::mpsc::channel();
        let served = build_runtime().unwrap().block_on(async {
            tokio::spawn(async move { sender.send(()) });
            receiver.recv_timeout(Duration::from_secs(30))
        });
        assert_eq!(served, Ok(()));
    }

    #[test]
    fn an_error_of_certificate_or_key_names_its_file() {
        let settings = ConnectionSettings {
            rsa_timeout: std::time::Duration::from_secs(1),
            addresses: Vec::new(),
            is_address_given: false,
            ca: Some("ca.pem".into()),
            identity: Some(("own.pem".into(), "key.pem".into())),
            token: TokenSource::None,
            timeout: Duration::ZERO,
            format: Format::Table,
        };
        for (error, named) in [
            (ConfigError::NoCa, "in ca.pem"),
            (ConfigError::Certificate("damaged".into()), "in own.pem"),
            (ConfigError::PrivateKey("damaged".into()), "in key.pem"),
            (ConfigError::NoAddress, "no address of a node is given"),
        ] {
            assert_eq!(add_file_to_error(error, &settings).to_string(), named);
        }
    }
}
