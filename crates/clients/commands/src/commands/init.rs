//! `strongroom init`: forms a new cluster, and delivers its shares and the first administrator's
//! token.

use std::{
    io::{self, BufRead as _, IsTerminal as _},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail};
use clap::{Args, builder::ArgPredicate};
use data_encoding::HEXLOWER;
use serde::Serialize;
use strongroom_base::text::plural;
use strongroom_client::{
    Client, Error,
    proto::{ConfirmInitRequest, InitRequest, InitResponse, NodeState},
    reason::{UNREACHABLE, UNTRUSTED_SERVER},
};
use strongroom_files::{digits, text, write_together};
use zeroize::Zeroizing;

use crate::{
    commands::EXIT_SUCCESS,
    connect::{CommandSession, on_first_available_node},
    environment::Environment,
    files::{self, FilePrivacy, OutputTarget, OverwritePolicy},
    output::Output,
    progress::with_spinner,
    shares,
};

/// The minimum timeout of `init`, which has to wait for the cluster's first election.
const INIT_TIMEOUT_MIN: Duration = Duration::from_secs(30);
/// The minimum timeout of one attempt, even if the overall timeout has almost passed.
const ATTEMPT_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// The length of the random secret with which `strongroom init` can be retried if its response is
/// lost.
const INIT_TOKEN_BYTES: usize = 32;

#[derive(Args)]
#[command(after_help = "\
This needs an operator certificate (--cert, --key). Every configured node must be running; with
--allow-absent a majority is enough, but it must include the node with the lowest id. Afterwards
the nodes are sealed: unseal them with `strongroom unseal`.

The command creates an init token and stores it in a file. If the response is lost, run the
command again: until the first unseal, that creates new shares. Delete the file after the first
unseal.

Examples:
  strongroom --profile operator init --shares 5 --threshold 3
  strongroom --profile operator init --shares 5 --threshold 3 --share-dir /mnt/ceremony
  strongroom --profile operator init --share-dir out --token-holder alice \\
      --holder alice=age1… --holder bob=bob.pub --holder carol=carol.pub")]
pub(crate) struct InitArgs {
    /// Number of shares, 1 to 255: one for each holder
    #[arg(long, value_name = "N", default_value = "5", default_value_if("holder", ArgPredicate::IsPresent, None),
        value_parser = clap::value_parser!(u32).range(1..=255))]
    shares: Option<u32>,
    /// Have the node encrypt a share for this holder. KEY is an age public key, or a file that
    /// contains one. Give it once for each share
    #[arg(long, value_name = "NAME=KEY")]
    holder: Vec<String>,
    /// Also encrypt the administrator's token. Give the name of a holder, an age public key, or a
    /// file that contains one
    #[arg(long, value_name = "NAME|KEY")]
    token_holder: Option<String>,
    /// Auto-unseal with this unsealer from the nodes' configuration, which protects a copy of the
    /// root key. May be repeated
    #[arg(long, value_name = "NAME", requires = "share_dir")]
    unsealer: Vec<String>,
    /// Number of shares needed to unseal a node: at least 2, or 1 with a single share
    /// [default: a majority; required with two shares]
    #[arg(long, value_name = "K", value_parser = clap::value_parser!(u32).range(1..=255))]
    threshold: Option<u32>,
    /// Write each share, and the administrator's token, to a file of mode 0600 in this directory
    #[arg(long, value_name = "DIR")]
    share_dir: Option<PathBuf>,
    /// File of the init token; it is created if it is missing [default: in DIR, or else in
    /// ~/.local/state/strongroom]
    #[arg(long, value_name = "FILE")]
    init_token_file: Option<PathBuf>,
    /// Name of the first administrator
    #[arg(long, value_name = "NAME", default_value = "root")]
    administrator: String,
    /// Initialize the cluster even if a minority of its nodes is not running; those nodes join when
    /// they first start
    #[arg(long)]
    allow_absent: bool,
    /// Print the shares without asking first
    #[arg(long)]
    yes: bool,
    /// Replace existing share files
    #[arg(long)]
    force: bool,
}

/// The result of `init`: a new cluster's id, shares and first token. The secrets are wiped when
/// dropped.
pub struct FormedCluster {
    /// The shares of the root key.
    pub shares: Vec<Zeroizing<String>>,
    /// The first administrator's token.
    pub administrator_token: Zeroizing<String>,
    /// The cluster's UUID.
    pub cluster_id: String,
    /// The generation number of the root key.
    pub seal_epoch: u64,
}

impl From<InitResponse> for FormedCluster {
    fn from(mut response: InitResponse) -> Self {
        Self {
            shares: response.shares.drain(..).map(Zeroizing::new).collect(),
            administrator_token: Zeroizing::new(std::mem::take(&mut response.administrator_token)),
            cluster_id: response.cluster_id,
            seal_epoch: response.seal_epoch,
        }
    }
}

/// Runs `strongroom init`: forms a new cluster, and prints or stores its shares and the first
/// administrator's token.
pub(crate) async fn run(
    args: InitArgs,
    session: CommandSession,
    environment: &Environment,
) -> anyhow::Result<u8> {
    let mut request = build_init_request(&args)?;
    if session.settings.identity.is_none() {
        bail!("init needs an operator certificate: give --profile operator, or --cert and --key");
    }
    let paths = args
        .share_dir
        .as_deref()
        .map(|folder| secret_file_paths(folder, &request))
        .unwrap_or_default();
    let secret_files = match &args.share_dir {
        Some(folder) => open_and_test_files(folder, &paths, args.force.into())?,
        None => {
            let is_all_encrypted =
                !request.holders.is_empty() && !request.token_recipient.is_empty();
            confirm_printing_shares(args.yes || is_all_encrypted, request.shares)?;
            Vec::new()
        }
    };
    let token_path = match &args.init_token_file {
        // Refuse a token given in place of a path, because the secret would become the name of a
        // new file.
        Some(path) if path.to_str().and_then(parse_init_token).is_some() => {
            bail!("--init-token-file takes the path of a file, not the init token itself")
        }
        Some(path) => path.clone(),
        None => default_init_token_path(&args, &session, environment)?,
    };
    let init_token = load_or_create_init_token(&token_path)?;
    request.init_token = init_token.to_vec();
    let (holders, count, threshold) = (request.holders.clone(), request.shares, request.threshold);
    let timeout = session.settings.timeout.max(INIT_TIMEOUT_MIN);
    let work = form_cluster(&session.client, timeout, request);
    let formed =
        with_spinner(session.output, "forming the cluster", work).await.with_context(|| {
            let path = token_path.display();
            format!("`init` did not finish (to repeat it, keep the init token in {path})")
        })?;
    let delivered = shares::require_encrypted(&holders, formed.shares.iter().map(|it| it.as_str()));
    let delivered = delivered.and_then(|()| match &args.share_dir {
        Some(_) => write_secrets(
            &formed,
            secret_files,
            if args.unsealer.is_empty() { &[] } else { &paths },
        ),
        None => print_shares_and_token(session.output, &formed),
    });
    if let Err(error) = delivered {
        return Err(undelivered_shares_error(&error, &init_token, &token_path, || {
            state_token_path(&session, environment)
        }));
    }
    // The shares are safely stored, so a failure to print must not make the command fail.
    if let Some(folder) = &args.share_dir
        && let Err(error) = print_secret_file_paths(session.output, &paths, &formed)
    {
        eprintln!(
            "warning: the cluster is formed and its shares are in {}, but the result was not shown: \
             {error:#}",
            folder.display()
        );
    }
    if !args.unsealer.is_empty() {
        let request =
            ConfirmInitRequest { init_token: init_token.to_vec(), seal_epoch: formed.seal_epoch };
        with_spinner(session.output, "unsealing", confirm_and_wait_for_unseal(&session.client, request, timeout)).await.context(
            "the cluster is formed and its shares are stored, but it has not unsealed itself: see `strongroom status`. \
             After `strongroom unseal`, the unsealers act",
        )?;
    }
    print_steps_after_init(&args, count, threshold, &token_path);
    Ok(EXIT_SUCCESS)
}

/// Builds the `Init` request from the arguments, without its init token.
fn build_init_request(args: &InitArgs) -> anyhow::Result<InitRequest> {
    let (holders, shares) = shares::parse_holders(&args.holder, args.shares)?;
    let threshold = shares::choose_threshold(shares, args.threshold)?;
    let recipient = |given: &String| {
        let holder = holders.iter().find(|holder| holder.name == *given);
        let key = holder
            .map_or_else(|| shares::read_recipient(given), |holder| Ok(holder.recipient.clone()))?;
        strongroom_share_encryption::AgeRecipient::parse(&key)
            .map(|_| key)
            .map_err(anyhow::Error::from)
    };
    Ok(InitRequest {
        token_recipient: args
            .token_holder
            .as_ref()
            .map(recipient)
            .transpose()
            .context("--token-holder")?
            .unwrap_or_default(),
        shares,
        holders,
        threshold,
        administrator_name: args.administrator.clone(),
        allow_absent: args.allow_absent,
        unsealers: args.unsealer.clone(),
        init_token: Vec::new(),
    })
}

/// Confirms `init`, which lets the unsealers act, and waits until all nodes are unsealed. The
/// confirmation is repeated, because a node may restart meanwhile.
async fn confirm_and_wait_for_unseal(
    client: &Client,
    request: ConfirmInitRequest,
    timeout: Duration,
) -> anyhow::Result<()> {
    let deadline = Instant::now() + timeout;
    loop {
        on_first_available_node(client, |node| {
            let request = request.clone();
            async move { node.confirm_init(request).await }
        })
        .await?;
        let states = futures::future::join_all(
            client.nodes().iter().map(strongroom_client::Node::seal_status),
        )
        .await;
        if states
            .iter()
            .all(|status| status.as_ref().is_ok_and(|it| it.state() == NodeState::Unsealed))
        {
            return Ok(());
        }
        anyhow::ensure!(Instant::now() < deadline, "a node is not unsealed");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Sends `Init` to the first reachable node, and retries for at most `timeout` if the node advises
/// it. A request is retried only if it surely had no effect.
///
/// # Errors
///
/// Returns the last refusal, or the first error after which the request may have taken effect.
pub async fn form_cluster(
    client: &Client,
    timeout: Duration,
    request: InitRequest,
) -> Result<FormedCluster, Error> {
    let deadline = Instant::now() + timeout;
    loop {
        let mut refusal = None;
        for node in client.nodes() {
            let left = deadline.saturating_duration_since(Instant::now()).max(ATTEMPT_TIMEOUT_MIN);
            let error = match node.with_timeout(left).init(request.clone()).await {
                Ok(response) => return Ok(response.into()),
                Err(error) => error,
            };
            if !error.is_surely_not_executed() {
                return Err(error);
            }
            let reached = ![UNREACHABLE, UNTRUSTED_SERVER].contains(&error.reason());
            // A node's response is more useful than the error that another node is unreachable.
            if reached || refusal.is_none() {
                refusal = Some(error);
            }
            if reached {
                break;
            }
        }
        let refusal = refusal.expect("a client has at least one node");
        match refusal.retry_after() {
            Some(delay) if delay < deadline.saturating_duration_since(Instant::now()) => {
                tokio::time::sleep(delay).await;
            }
            _ => return Err(refusal),
        }
    }
}

/// Reads the init token from `path`, or generates one and stores it there before it is used.
/// `rekey` uses this for its own token too.
pub fn load_or_create_init_token(path: &Path) -> anyhow::Result<Zeroizing<[u8; INIT_TOKEN_BYTES]>> {
    let mut token = Zeroizing::new([0; INIT_TOKEN_BYTES]);
    if path.exists() {
        let text = files::read_secret_text(path)?;
        let bytes = parse_init_token(&text).with_context(|| {
            let digits = 2 * INIT_TOKEN_BYTES;
            format!("{} contains no token: {digits} hexadecimal digits expected", path.display())
        })?;
        token.copy_from_slice(&bytes);
        return Ok(token);
    }
    getrandom::fill(&mut *token).context("the system gives no random bytes")?;
    write_init_token_file(path, &token)?;
    Ok(token)
}

/// Parses a hexadecimal init token. As with other tokens, surrounding quotes and whitespace are
/// ignored.
fn parse_init_token(text: &str) -> Option<Zeroizing<Vec<u8>>> {
    digits::hexadecimal(&text::normalise_word(text)).filter(|bytes| bytes.len() == INIT_TOKEN_BYTES)
}

/// Writes the init token in hexadecimal to a new file that only its owner can read.
fn write_init_token_file(path: &Path, token: &[u8; INIT_TOKEN_BYTES]) -> anyhow::Result<()> {
    let digits = Zeroizing::new(HEXLOWER.encode(token));
    let line = Zeroizing::new(format!("{}\n", *digits));
    files::write(path, line.as_bytes(), FilePrivacy::Owner, OverwritePolicy::Refuse)
}

/// Builds the error for a cluster that was formed but whose shares were not delivered.
///
/// Nothing is encrypted under the shares yet, so `init` can be run again with the init token. If
/// the token's file was lost along with the disk for the shares, the token is written to the path
/// that `elsewhere` returns.
fn undelivered_shares_error(
    error: &anyhow::Error,
    token: &[u8; INIT_TOKEN_BYTES],
    path: &Path,
    elsewhere: impl FnOnce() -> anyhow::Result<PathBuf>,
) -> anyhow::Error {
    let is_kept = |path: &Path| {
        path.exists() && load_or_create_init_token(path).is_ok_and(|kept| kept.as_slice() == token)
    };
    let kept = if is_kept(path) {
        Some(path.to_owned())
    } else {
        elsewhere().ok().filter(|path| write_init_token_file(path, token).is_ok() || is_kept(path))
    };
    // Included as text, not as a cause: a broken pipe as the cause would be taken for a reader that
    // closed the output on purpose.
    match kept {
        Some(path) => anyhow::anyhow!(
            "the cluster is formed, but its shares were not delivered: {error:#}\n\
             Nothing is lost. Until the first unseal, you can repeat the command to get new \
             shares. Add --init-token-file {}, and choose a writable directory for the shares",
            path.display()
        ),
        None => anyhow::anyhow!(
            "the cluster is formed, but its shares were not delivered, and the init token to get \
             new ones is lost: {error:#}\n\
             The cluster has no keys yet. Stop its nodes, delete their data directories, and start \
             again"
        ),
    }
}

/// Returns where `strongroom init` stores its init token: beside the shares, or else in the user's
/// state directory.
fn default_init_token_path(
    args: &InitArgs,
    session: &CommandSession,
    environment: &Environment,
) -> anyhow::Result<PathBuf> {
    match &args.share_dir {
        Some(folder) => Ok(folder.join("init-token")),
        None => state_token_path(session, environment),
    }
}

/// Returns the path for the init token in the user's state directory (`XDG_STATE_HOME`).
fn state_token_path(
    session: &CommandSession,
    environment: &Environment,
) -> anyhow::Result<PathBuf> {
    let state = environment.path("XDG_STATE_HOME").filter(|path| path.is_absolute());
    let home = || Some(environment.path("HOME")?.join(".local").join("state"));
    let folder = state
        .or_else(home)
        .context("HOME is not set: name a file for the init token with --init-token-file")?
        .join("strongroom");
    files::create_private_directory(&folder)?;
    let name = |c: char| if c.is_ascii_alphanumeric() || c == '.' { c } else { '-' };
    let address = session.settings.addresses.first().map_or("", String::as_str);
    let address: String = address.chars().map(name).collect();
    Ok(folder.join(format!("init-token-{address}")))
}

/// Asks the user to confirm that the shares may be printed, unless `is_confirmed` is set.
fn confirm_printing_shares(is_confirmed: bool, shares: u32) -> anyhow::Result<()> {
    if is_confirmed {
        return Ok(());
    }
    if !io::stdin().is_terminal() {
        bail!("the shares would be printed, only once: confirm with --yes, or use --share-dir");
    }
    eprint!(
        "This prints {} and the administrator's token, only once. Make sure that nobody \
         else can see the screen. Continue? [y/N] ",
        plural(shares, "share")
    );
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer).context("can't read the answer")?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => bail!("nothing was done"),
    }
}

/// Returns the paths of the share files, followed by that of the administrator's token.
fn secret_file_paths(folder: &Path, request: &InitRequest) -> Vec<PathBuf> {
    let token = format!(
        "administrator-token.{}",
        if request.token_recipient.is_empty() { "txt" } else { "age" }
    );
    shares::share_file_names(&request.holders, request.shares)
        .iter()
        .chain([&token])
        .map(|name| folder.join(name))
        .collect()
}

/// Creates the file for each secret and tests every step of writing it, so that no cluster is
/// formed whose shares can't be written.
fn open_and_test_files(
    folder: &Path,
    paths: &[PathBuf],
    existing: OverwritePolicy,
) -> anyhow::Result<Vec<OutputTarget>> {
    files::create_private_directory(folder)?;
    let begun = paths.iter().map(|path| {
        let target = files::open_target(path, FilePrivacy::Owner, existing)?;
        target.check_writable()?;
        Ok(target)
    });
    begun.collect()
}

/// Writes all secrets or none, and then verifies the files in `paths` by reading them back.
fn write_secrets(
    formed: &FormedCluster,
    targets: Vec<OutputTarget>,
    paths: &[PathBuf],
) -> anyhow::Result<()> {
    let secrets = formed.shares.iter().chain([&formed.administrator_token]);
    let lines: Vec<_> =
        secrets.map(|secret| Zeroizing::new(format!("{}\n", secret.as_str()))).collect();
    if lines.len() != targets.len() {
        bail!("{} secrets for {} files", lines.len(), targets.len());
    }
    let parts = targets.into_iter().zip(lines.iter().map(|line| line.as_bytes()));
    write_together(parts.collect())?;
    for (path, line) in paths.iter().zip(&lines) {
        // Read back only regular files, because reading a pipe would block.
        let read = path
            .is_file()
            .then(|| strongroom_files::read::file(path, 2 * line.len()).ok())
            .flatten();
        anyhow::ensure!(
            read.is_some_and(|it| **it == *line.as_bytes()),
            "{} does not have what was written to it",
            path.display()
        );
    }
    Ok(())
}

/// Prints the paths of the files that contain the secrets.
fn print_secret_file_paths(
    output: Output,
    paths: &[PathBuf],
    formed: &FormedCluster,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom init --share-dir`: the new cluster's id, and the files with
    /// its secrets.
    #[derive(Serialize)]
    struct InitFilesView {
        share_files: Vec<PathBuf>,
        administrator_token_file: PathBuf,
        cluster_id: String,
        /// The generation number of the root key that the new shares restore.
        seal_epoch: u64,
    }
    let mut share_files = paths.to_vec();
    let administrator_token_file = share_files.pop().unwrap_or_default();
    if output.is_json() {
        return output.json(&InitFilesView {
            share_files,
            administrator_token_file,
            cluster_id: formed.cluster_id.clone(),
            seal_epoch: formed.seal_epoch,
        });
    }
    output.print_text(format!("cluster id:  {}", formed.cluster_id))?;
    output.print_text(format!("seal epoch:  {}", formed.seal_epoch))?;
    for path in share_files {
        output.print_text(format!("share:       {}", path.display()))?;
    }
    output.print_text(format!("token:       {}", administrator_token_file.display()))
}

/// Prints a new cluster's shares and its first administrator's token, when `strongroom init` has no
/// `--share-dir`.
fn print_shares_and_token(output: Output, formed: &FormedCluster) -> anyhow::Result<()> {
    /// The JSON output of `strongroom init` without `--share-dir`, which contains the shares and
    /// the first token.
    #[derive(Serialize)]
    struct InitSecretsView<'a> {
        shares: Vec<&'a str>,
        administrator_token: &'a str,
        cluster_id: &'a str,
        /// The generation number of the root key that the new shares restore.
        seal_epoch: u64,
    }
    if output.is_json() {
        return output.json(&InitSecretsView {
            shares: formed.shares.iter().map(|share| share.as_str()).collect(),
            administrator_token: &formed.administrator_token,
            cluster_id: &formed.cluster_id,
            seal_epoch: formed.seal_epoch,
        });
    }
    output.print_text(format!("cluster id:  {}", formed.cluster_id))?;
    output.print_text(format!("seal epoch:  {}", formed.seal_epoch))?;
    for (index, share) in formed.shares.iter().enumerate() {
        let text = Zeroizing::new(format!("\nshare {}:\n{}", index + 1, share.as_str()));
        output.print_text(text.as_str())?;
    }
    let text = Zeroizing::new(format!("\nadministrator token:\n{}", *formed.administrator_token));
    output.print_text(text.as_str())
}

/// Tells the operator of a new cluster to hand out the shares, unseal, and schedule backups.
fn print_steps_after_init(args: &InitArgs, shares: u32, threshold: u32, token_path: &Path) {
    let next = if args.unsealer.is_empty() {
        "Next: strongroom unseal"
    } else {
        "The cluster serves. An unsealer with any disk or backup yields the root key.\nNext, each holder runs: \
         strongroom share verify"
    };
    eprintln!(
        "\nAny {} of the {shares} shares unseal a node. Give each share to {}, and delete \
         the copies here. The shares are never shown again.\nAfter the first unseal, delete the \
         init token {}.\nThen schedule backups: `strongroom backup schedule set LOCATION`.\n{next}",
        threshold,
        if args.holder.is_empty() { "another operator" } else { "its holder" },
        token_path.display()
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeat_brings_the_same_init_token() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("init-token");
        let first = load_or_create_init_token(&path).unwrap();
        assert_eq!(*first, *load_or_create_init_token(&path).unwrap());
        let digits = HEXLOWER.encode(&*first);
        for text in [format!("\"{digits}\"\r\n"), format!("“{}”", digits.to_uppercase())] {
            std::fs::write(&path, text).unwrap();
            assert_eq!(*first, *load_or_create_init_token(&path).unwrap());
        }
        for text in ["not hexadecimal", &digits[2..]] {
            std::fs::write(&path, text).unwrap();
            let problem = load_or_create_init_token(&path).unwrap_err().to_string();
            assert!(problem.ends_with("64 hexadecimal digits expected"), "{problem}");
        }
    }

    #[test]
    fn an_init_token_whose_disk_is_gone_is_kept_elsewhere() {
        let folder = tempfile::tempdir().unwrap();
        let [stick, home] = ["stick", "home"].map(|name| folder.path().join(name));
        let advice = |token: &[u8; INIT_TOKEN_BYTES]| {
            let error = anyhow::anyhow!("no space");
            undelivered_shares_error(&error, token, &stick, || Ok(home.clone())).to_string()
        };
        let token = load_or_create_init_token(&stick).unwrap();
        assert!(advice(&token).contains(stick.to_str().unwrap()) && !home.exists());
        std::fs::remove_file(&stick).unwrap();
        for _ in 0..2 {
            assert!(advice(&token).contains(home.to_str().unwrap()));
            assert_eq!(*token, *load_or_create_init_token(&home).unwrap());
        }
        // The file has another cluster's token, which is left alone.
        assert!(advice(&[7; INIT_TOKEN_BYTES]).contains("start again"));
    }
}
