//! `strongroom dev`: one node that forms its cluster and unseals itself.
//!
//! The share is stored beside the data that it protects. This is convenient on a laptop, and the
//! reason why it must never be used in production.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{atomic::Ordering, mpsc},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail};
use serde::Serialize;
use strongroom_client::{
    Client, Config, Node, Token,
    proto::{
        AuditRetention, CreateKeyRequest, CreateTokenRequest, InitRequest, NodeState, Role,
        SetAuditRetentionRequest,
    },
};
use strongroom_node::config::{FixedKeys, Sources};
use zeroize::Zeroizing;

use strongroom_commands::{
    commands::{
        apply,
        dev::DevArgs,
        init::{self, Formed},
    },
    connect,
    files::{self, Existing, Privacy},
    output::Output,
    progress::waiting,
    settings::Environment,
};

use crate::monitor::PREPARING;

mod aws;
mod gateway;
mod home;

use aws::AwsKey;
use home::Home;

/// The oldest audit events are deleted beyond this.
const AUDIT_BYTES: u64 = 64 << 20;

/// Time for the node to listen, to elect itself, and to unseal.
const START_MAX: Duration = Duration::from_secs(60);
/// Between two checks of a pending condition.
const POLL: Duration = Duration::from_millis(50);
/// Timeout of each call.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn run(args: &DevArgs, environment: &Environment, output: Output) -> anyhow::Result<u8> {
    let file = args.apply.as_deref().map(apply::File::read).transpose()?.unwrap_or_default();
    let fixed_keys = FixedKeys(file.fixed_keys()?.into());
    // Removed when dropped, at the end.
    let temporary = match args.dir {
        Some(_) => None,
        None => Some(tempfile::tempdir().context("can't make a temporary directory")?),
    };
    let folder = match (&args.dir, &temporary) {
        (Some(folder), _) => folder.as_path(),
        (None, Some(temporary)) => temporary.path(),
        (None, None) => bail!("no directory"),
    };
    let home = Home::prepare(folder, args.listen, args.monitor, &args.log_level)?;
    home.name_hosts(&args.host)?;
    PREPARING.store(true, Ordering::Relaxed);
    let server = Server::start(home.node_config(), fixed_keys, args.kmip)?;
    // The gateway runs on it until the node has ended.
    let runtime = tokio::runtime::Runtime::new().context("can't start the runtime")?;
    let prepared = runtime.block_on(waiting(
        output,
        "starting the development server",
        prepare(&home, &server, args.s3.then_some(args.s3_listen), (&file, environment)),
    ));
    match prepared {
        Ok(prepared) => show(output, &home, &prepared, temporary.is_some())?,
        Err(error) => {
            // Without the node there is nothing to wait for. The process ends with it, as after a
            // crash, which the node tolerates.
            return Err(error);
        }
    }
    PREPARING.store(false, Ordering::Relaxed);
    let code = server.join()?;
    Ok(u8::try_from(code).unwrap_or(1))
}

/// The node, on its own thread.
struct Server(mpsc::Receiver<i32>);

impl Server {
    fn start(
        config: PathBuf,
        fixed_keys: FixedKeys,
        kmip: Option<SocketAddr>,
    ) -> anyhow::Result<Self> {
        let sources = Sources { file: Some(config), overrides: Vec::new() };
        let mut config = strongroom_node::config::Config {
            fixed_keys,
            ..strongroom_node::config::Config::load(&sources)?
        };
        config.listen.kmip = kmip;
        let (sender, receiver) = mpsc::channel();
        thread::Builder::new()
            .name("node".to_owned())
            .spawn(move || {
                let code = crate::run_blocking(config);
                // The receiver is gone if preparing failed.
                let _ = sender.send(code);
            })
            .context("can't start a thread")?;
        Ok(Self(receiver))
    }

    /// Returns an error if the node has ended.
    fn check(&self) -> anyhow::Result<()> {
        match self.0.try_recv() {
            Err(mpsc::TryRecvError::Empty) => Ok(()),
            Ok(code) => bail!("the node ended with exit code {code}: see its log above"),
            Err(mpsc::TryRecvError::Disconnected) => bail!("the node panicked: see its log above"),
        }
    }

    fn join(&self) -> anyhow::Result<i32> {
        self.0.recv().context("the node panicked: see its log above")
    }
}

/// What the user is told.
struct Prepared {
    address: String,
    monitor: String,
    key_id: String,
    aws: AwsKey,
    /// With every right.
    console_token: Zeroizing<String>,
    /// Endpoint of the gateway.
    s3: Option<String>,
}

async fn prepare(
    home: &Home,
    server: &Server,
    s3: Option<SocketAddr>,
    (file, environment): (&apply::File, &Environment),
) -> anyhow::Result<Prepared> {
    let until = Instant::now() + START_MAX;
    let endpoints = loop {
        server.check()?;
        match home.endpoints()? {
            Some(endpoints) => break endpoints,
            None => pause(until).await?,
        }
    };
    let client = home.client(&endpoints.client, None)?;
    let node = &client.nodes()[0];
    while node.seal_status().await.is_err() {
        server.check()?;
        pause(until).await?;
    }
    unseal(home, &client, node, until).await?;
    let key_id = provision(home, &endpoints.client).await?;
    home.write_profiles(&endpoints.client)?;
    let aws = AwsKey::provision(home, &endpoints.client).await?;
    // An older directory with the second-person rule must still start.
    let console_token = console_token(home, &endpoints.client).await.unwrap_or_default();
    let token = Token::new(&files::read_secret_text(&home.administrator_token())?)?;
    apply::Plan::of(file, &home.client(&endpoints.client, Some(token))?, environment)
        .await?
        .carry_out()
        .await?;
    let s3 = match s3 {
        Some(listen) => Some(gateway::start(home, &endpoints.client, listen).await?),
        None => None,
    };
    Ok(Prepared {
        address: endpoints.client,
        monitor: endpoints.monitor,
        key_id,
        aws,
        console_token,
        s3,
    })
}

/// A token that may both manage and use keys, which no fixed role does.
async fn console_token(home: &Home, address: &str) -> anyhow::Result<Zeroizing<String>> {
    use strongroom_client::proto::{
        AttachPolicyRequest, PutPolicyRequest, RenewTokenRequest, attach_policy_request::Holder,
    };
    const POLICY: &str = r#"{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}}"#;
    let (file, name) = (home.folder().join("console-token.txt"), || "console".to_owned());
    if !file.exists() {
        let token = Token::new(&files::read_secret_text(&home.administrator_token())?)?;
        let client = home.client(address, Some(token))?;
        client
            .put_policy(PutPolicyRequest { policy_name: name(), document: POLICY.to_owned() })
            .await?;
        let request = CreateTokenRequest {
            principal_name: name(),
            role: Role::Policy.into(),
            ttl_seconds: 0,
        };
        let given = Token::new(&Zeroizing::new(client.create_token(request).await?.token))?;
        let holder = Some(Holder::Principal(name()));
        client.attach_policy(AttachPolicyRequest { policy_name: name(), holder }).await?;
        // A token that another user has created can't approve changes.
        let token = Token::generate();
        let request = RenewTokenRequest { new_token: token.expose().to_owned() };
        home.client(address, Some(given))?.renew_token(request).await?;
        keep(&file, token.expose())?;
    }
    Ok(Zeroizing::new(files::read_secret_text(&file)?.trim().to_owned()))
}

/// Waits a moment, or fails if time is up.
async fn pause(until: Instant) -> anyhow::Result<()> {
    if Instant::now() >= until {
        bail!("the node was not ready within {} s: see its log above", START_MAX.as_secs());
    }
    tokio::time::sleep(POLL).await;
    Ok(())
}

async fn unseal(home: &Home, client: &Client, node: &Node, until: Instant) -> anyhow::Result<()> {
    let state = node.seal_status().await?.state();
    // The node is sealed, but the directory has no share: the answer to `init` was lost, and `init`
    // can be repeated.
    if state == NodeState::Uninitialised || !home.share().exists() {
        form(home, client).await?;
    }
    let share = files::read_secret_text(&home.share())?;
    if node.seal_status().await?.state() != NodeState::Unsealed {
        node.submit_share(&share).await?;
    }
    while node.seal_status().await?.state() != NodeState::Unsealed {
        pause(until).await?;
    }
    Ok(())
}

/// Forms the cluster and stores share and token.
async fn form(home: &Home, client: &Client) -> anyhow::Result<()> {
    let init_token = init::init_token(&home.init_token())?;
    let request = InitRequest {
        shares: 1,
        threshold: 1,
        init_token: init_token.to_vec(),
        administrator_name: "root".to_owned(),
        ..InitRequest::default()
    };
    let Formed { shares, administrator_token, .. } = init::form(client, START_MAX, request).await?;
    let share = shares.first().context("the server sent no share")?;
    keep(&home.administrator_token(), &administrator_token)?;
    keep(&home.share(), share)
}

fn keep(path: &Path, secret: &str) -> anyhow::Result<()> {
    let line = Zeroizing::new(format!("{secret}\n"));
    files::write(path, line.as_bytes(), Privacy::Owner, Existing::Replace)
}

/// Creates a first key, and a token that may use it.
async fn provision(home: &Home, address: &str) -> anyhow::Result<String> {
    let token = Token::new(&files::read_secret_text(&home.administrator_token())?)?;
    let client = home.client(address, Some(token))?;
    let request = CreateKeyRequest {
        description: "Made by `strongroom dev`".to_owned(),
        client_token: "strongroom-dev".to_owned(),
        ..CreateKeyRequest::default()
    };
    let retention = AuditRetention { max_bytes: AUDIT_BYTES, ..AuditRetention::default() };
    client.set_audit_retention(SetAuditRetentionRequest { retention: Some(retention) }).await?;
    let key = client.create_key(request).await?.key_metadata.context("the server sent no key")?;
    if !home.user_token().exists() {
        let request = CreateTokenRequest {
            principal_name: "developer".to_owned(),
            role: Role::User.into(),
            ttl_seconds: 0,
        };
        let answer = client.create_token(request).await?;
        keep(&home.user_token(), &Zeroizing::new(answer.token))?;
    }
    Ok(key.key_id)
}

impl Home {
    fn client(&self, address: &str, token: Option<Token>) -> anyhow::Result<Client> {
        let mut config = Config::new([address], connect::read_pem(&self.ca())?)?
            .with_timeout(TIMEOUT)
            .with_identity(connect::identity(&self.operator().0, &self.operator().1)?);
        config.token = token;
        Ok(Client::new(&config)?)
    }
}

fn show(output: Output, home: &Home, prepared: &Prepared, temporary: bool) -> anyhow::Result<()> {
    #[derive(Serialize)]
    struct Ready<'a> {
        address: &'a str,
        monitor: &'a str,
        ca: PathBuf,
        user_token_file: PathBuf,
        administrator_token_file: PathBuf,
        client_config: PathBuf,
        key_id: &'a str,
        aws_credentials_file: PathBuf,
        #[serde(skip_serializing_if = "Option::is_none")]
        s3_endpoint: Option<&'a str>,
    }
    let Prepared { address, monitor, key_id, aws, console_token, s3 } = prepared;
    if output.is_json() {
        return output.json(&Ready {
            address,
            monitor,
            ca: home.ca(),
            user_token_file: home.user_token(),
            administrator_token_file: home.administrator_token(),
            client_config: home.profiles(),
            key_id,
            aws_credentials_file: home.aws_credentials(),
            s3_endpoint: s3.as_deref(),
        });
    }
    let (red, plain) = (anstyle::AnsiColor::Red.on_default().bold(), anstyle::Reset);
    anstream::eprintln!(
        "{red}\n\
         *** Development server: one node that unseals itself. Never for production. ***{plain}\n\
         The share is in {}, beside the data.\n\
         Anyone who can read that directory can read every key.{}\n",
        home.folder().display(),
        if temporary { " It is removed at the end, with all keys." } else { "" }
    );
    output.say(format!("# callers: {address}    monitoring: http://{monitor}/status"))?;
    output.say(Zeroizing::new(format!(
        "# console: https://{address}/console/sign-in#token={}\n\
         #   This link signs you in with every right. Your browser warns, because it does not know this\n\
         #   server's own CA: choose Advanced and go on, or import {}.",
        console_token.as_str(),
        home.ca().display()
    )).as_str())?;
    output.say(format!("export STRONGROOM_CLIENT_CONFIG={}", home.profiles().display()))?;
    output.say(format!("export KEY={key_id}"))?;
    output.say("# or, without a profile:")?;
    output.say(format!("#   export STRONGROOM_ADDRESS={address}"))?;
    output.say(format!("#   export STRONGROOM_CA={}", home.ca().display()))?;
    output.say(format!("#   export STRONGROOM_TOKEN_FILE={}", home.user_token().display()))?;
    output.say("\n# for clients of AWS KMS, such as `aws kms create-key`:")?;
    output.say(aws.exports(home, address).as_str())?;
    if let Some(endpoint) = s3 {
        output.say("# and for clients of S3, such as `aws s3 mb s3://first`:")?;
        output.say(format!("export AWS_ENDPOINT_URL_S3={endpoint}"))?;
        output.say(format!("export STRONGROOM_S3_CONFIG={}", home.gateway_config().display()))?;
    }
    output.say(
        "\n# try, in another terminal:\n\
         #   echo hello | strongroom encrypt --key-id $KEY > hello.blob\n\
         #   strongroom decrypt --in hello.blob\n\
         #   strongroom --profile administrator key list --long\n\
         #   strongroom --profile administrator audit tail --follow\n\
         # Ctrl-C ends the server.",
    )
}
