//! `strongroom rekey`: replaces the root key and its shares.

mod progress;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use serde::Serialize;
use strongroom_client::{
    Node,
    proto::{BeginRekeyRequest, BeginRekeyResponse, Holder, RekeyStage, SubmitRekeyShareResponse},
};
use strongroom_files::write_together;
use zeroize::{Zeroize as _, Zeroizing};

pub(super) use self::progress::progress_lines;
use crate::{
    commands::{EXIT_SUCCESS, init},
    connect::CommandSession,
    files::{self, FilePrivacy, OverwritePolicy},
    output::Output,
    progress::with_spinner,
    shares::{
        self, ConsentArgs, ShareInputArgs,
        holder_file::{Destination, HolderFile},
    },
};

/// The pause between two checks of whether enough share holders have agreed.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Subcommand)]
pub(crate) enum RekeyCommand {
    /// Begin a rekey on one unsealed node; write the new shares once it is approved
    Begin(BeginArgs),
    /// Enter a current share to approve the rekey, or later a new one to verify it
    Share(ShareArgs),
    /// Cancel a rekey that is waiting for shares; needs an operator certificate
    Cancel,
}

#[derive(Args)]
#[command(after_help = "\
This needs an operator certificate (--cert, --key), and the address of one node. It prints the
command that the share holders must run, waits until enough of them have approved, and writes the
new shares. Hand them out. Each new holder then enters their share once. Only when the last one
is entered do the new shares replace the old ones. Until then, nothing changes.

The cluster then replaces the keys that encrypt its data, and erases the old ones. Once `strongroom status` says that
the rekey is finished, the earlier shares open only earlier backups. A rekey does not replace your keys, the cluster's
signing key or its CA. If somebody may have had enough shares AND a backup, read docs/security/after-a-leak.md.

You can interrupt the command while it waits, and run it again later.

Examples:
  strongroom --profile operator rekey begin --shares 5 --share-dir /mnt/ceremony --address kms-1:7400
  strongroom --profile operator rekey begin --share-dir out --unsealer tpm --address kms-1:7400 \\
      --holder alice=age1… --holder bob=bob.pub --holder carol=carol.pub")]
pub(crate) struct BeginArgs {
    /// Number of new shares, 1 to 255: one for each holder
    #[arg(long, value_name = "N", required_unless_present = "holder", value_parser = clap::value_parser!(u32).range(1..=255))]
    shares: Option<u32>,
    /// Have the node encrypt a new share for this holder. KEY is an age public key, or a file that
    /// contains one. Give it once for each share. Required if the present shares have holders
    #[arg(long, value_name = "NAME=KEY")]
    holder: Vec<String>,
    /// Keep this unsealer, and give it the new root key; all other unsealers are removed. May be
    /// repeated
    #[arg(long, value_name = "NAME")]
    unsealer: Vec<String>,
    /// Remove all unsealers, so that every restart needs shares. A cluster with auto-unseal needs
    /// either this or --unsealer
    #[arg(long, conflicts_with = "unsealer")]
    no_unsealer: bool,
    /// Number of new shares needed to unseal a node: at least 2, or 1 with a single share
    /// [default: a majority; required with two shares]
    #[arg(long, value_name = "K", value_parser = clap::value_parser!(u32).range(1..=255))]
    threshold: Option<u32>,
    /// Directory for a new folder with the new shares, and for the token that fetches them. All
    /// files have mode 0600
    #[arg(long, value_name = "DIR")]
    share_dir: PathBuf,
    /// Don't wait for the share holders; run the command again later
    #[arg(long)]
    no_wait: bool,
    /// Discard a rekey that somebody else began on this node, with the shares entered for it
    #[arg(long)]
    discard: bool,
}

#[derive(Args)]
#[command(after_help = "\
Ask the operator who began the rekey for the id, the number of shares and the threshold, in
person or by phone. The command prompts for your share without showing it.

Example:
  strongroom rekey share --id 1c5b1f3e-6d0b-4c5e-9d43-3a3f0f0f2c11 --shares 5 --threshold 3 --address kms-1:7400 --confirm")]
pub(crate) struct ShareArgs {
    /// Id that `begin` printed
    #[arg(long)]
    id: String,
    /// Number of new shares that you approve
    #[arg(long, value_name = "N")]
    shares: u32,
    /// Threshold that you approve: the number of new shares needed to unseal a node
    #[arg(long, value_name = "K")]
    threshold: u32,
    #[command(flatten)]
    pub(crate) files: ShareInputArgs,
    #[command(flatten)]
    pub(crate) consent: ConsentArgs,
}

/// Runs a subcommand of `strongroom rekey`, which replaces the root key and its shares.
pub(crate) async fn run(command: RekeyCommand, session: CommandSession) -> anyhow::Result<u8> {
    match command {
        RekeyCommand::Begin(args) => begin_rekey(&args, &session).await?,
        RekeyCommand::Cancel => {
            return super::cancel_ceremony::cancel_ceremony_on_all_nodes("rekey", &session).await;
        }
        RekeyCommand::Share(args) => submit_rekey_shares(&args, &session).await?,
    }
    Ok(EXIT_SUCCESS)
}

fn rekey_stage_name(stage: RekeyStage) -> &'static str {
    match stage {
        RekeyStage::Agreeing => "agreeing",
        RekeyStage::Proving => "proving",
        RekeyStage::Done => "done",
        RekeyStage::Unspecified => "unknown",
    }
}

/// Begins or continues replacing the root key: waits for the current share holders to agree, then
/// writes the new shares to files.
async fn begin_rekey(args: &BeginArgs, session: &CommandSession) -> anyhow::Result<()> {
    let (holders, count) = shares::parse_holders(&args.holder, args.shares)?;
    let threshold = shares::choose_threshold(count, args.threshold)?;
    if session.settings.identity.is_none() {
        bail!(
            "a rekey needs an operator certificate: give --profile operator, or --cert and --key"
        );
    }
    let (output, node) = (session.output, &session.client.nodes()[0]);
    files::create_private_directory(&args.share_dir)?;
    let token_path = args.share_dir.join("rekey-token");
    require_rekey_unfinished(args, session, &token_path).await?;
    let token = init::load_or_create_init_token(&token_path)?;
    let request = |show_shares| BeginRekeyRequest {
        shares: count,
        holders: holders.clone(),
        unsealers: args.unsealer.clone(),
        no_unsealer: args.no_unsealer,
        threshold,
        rekey_token: token.to_vec(),
        discard_other: false,
        show_shares,
    };
    let first = BeginRekeyRequest { discard_other: args.discard, ..request(false) };
    let mut response = with_spinner(output, "beginning the rekey", node.begin_rekey(first)).await?;
    if response.stage() == RekeyStage::Agreeing {
        // The rekey has begun, so an error here must not hide its id. Each holder checks the
        // parameters again before entering a share.
        drop(shares::show_ceremony_parameters(node, &response.rekey_id).await);
        print_holder_instructions(
            (count, threshold),
            node,
            &response,
            "Each holder of a present share who agrees runs this",
        );
        if !args.no_wait {
            let id = response.rekey_id.clone();
            let agreed = async {
                while response.stage() == RekeyStage::Agreeing {
                    tokio::time::sleep(POLL_INTERVAL).await;
                    response = node.begin_rekey(request(false)).await?;
                    if response.rekey_id != id {
                        bail!("the node has forgotten the shares that were entered");
                    }
                }
                Ok(response)
            };
            let agreed = with_spinner(output, "waiting for holders of shares", agreed).await;
            response = agreed.context(
                "nothing has changed. If the node was sealed or restarted, run the command again, and let the holders \
                 enter their shares again",
            )?;
        }
    }
    let mut files = NewFiles::default();
    if response.stage() == RekeyStage::Proving {
        let name = format!("epoch-{}-{}", response.seal_epoch, &response.rekey_id[..8]);
        let folder = args.share_dir.join(name);
        if folder.exists() {
            eprintln!("The new shares were written to {} before.", folder.display());
        } else {
            let shown = node.begin_rekey(request(true));
            let mut shown = with_spinner(output, "getting the new shares", shown).await?;
            files = write_new_shares(&folder, &holders, &mut shown).with_context(
                || "the new shares were not written. Nothing is lost: run the command again",
            )?;
        }
    }
    print_rekey_progress(output, &response, &files)?;
    match response.stage() {
        RekeyStage::Proving => {
            print_holder_instructions(
                (count, threshold),
                node,
                &response,
                "Hand out the new shares. Each new holder runs this",
            );
            if !holders.is_empty() {
                eprintln!("If a holder has a new .holder file, send that one.");
            }
            eprintln!(
                "The present shares stay valid until the last new one was entered. Keep them until then."
            );
        }
        RekeyStage::Done => eprintln!(
            "The new shares are in force. Delete {}, and the copies of shares beside it.",
            token_path.display()
        ),
        RekeyStage::Agreeing | RekeyStage::Unspecified => {}
    }
    Ok(())
}

/// Refuses to start again with the token of a rekey that has probably completed.
async fn require_rekey_unfinished(
    args: &BeginArgs,
    session: &CommandSession,
    token_path: &Path,
) -> anyhow::Result<()> {
    if !token_path.exists() {
        return Ok(());
    }
    let present =
        with_spinner(session.output, "asking the node", session.client.nodes()[0].seal_status())
            .await?
            .seal_epoch;
    if let Some(folder) = folder_of_epoch(&args.share_dir, present)? {
        bail!(
            "the cluster is at seal epoch {present}, and {} has shares of that epoch: a rekey from here is probably \
             complete. Keep all shares until you know which ones unseal a node. To begin another rekey, delete {} \
             first",
            folder.display(),
            token_path.display()
        );
    }
    Ok(())
}

/// Finds the folder in which an earlier run stored the shares of this seal epoch.
fn folder_of_epoch(share_dir: &Path, epoch: u64) -> anyhow::Result<Option<PathBuf>> {
    let prefix = format!("epoch-{epoch}-");
    for entry in std::fs::read_dir(share_dir).context("can't read the directory of the shares")? {
        let entry = entry.context("can't read the directory of the shares")?;
        if entry.file_name().to_string_lossy().starts_with(&prefix) {
            return Ok(Some(entry.path()));
        }
    }
    Ok(None)
}

/// Prints the `strongroom rekey share` command that share holders must run.
fn print_holder_instructions(
    (shares, threshold): (u32, u32),
    node: &Node,
    response: &BeginRekeyResponse,
    introduction: &str,
) {
    eprintln!(
        "{introduction}, within a day:\n  strongroom rekey share --id {} --shares {shares} --threshold {threshold} --address {} --confirm",
        response.rekey_id,
        node.address()
    );
}

/// The files to which `begin` has written the new shares.
#[derive(Default, Serialize)]
struct NewFiles {
    share_files: Vec<PathBuf>,
    /// The same shares in holders' files, if they are encrypted for holders.
    holder_files: Vec<PathBuf>,
}

/// Writes all new shares or none to a new folder, and wipes them from the response. The current
/// shares may be next to that folder.
fn write_new_shares(
    folder: &Path,
    holders: &[Holder],
    response: &mut BeginRekeyResponse,
) -> anyhow::Result<NewFiles> {
    let mut lines: Vec<_> =
        response.new_shares.iter().map(|share| Zeroizing::new(format!("{share}\n"))).collect();
    response.new_shares.zeroize();
    shares::require_encrypted(holders, lines.iter().map(|line| line.as_str()))?;
    files::create_private_directory(folder)?;
    let mut names = shares::share_file_names(holders, u32::try_from(lines.len())?);
    let share_count = names.len();
    let destination = Destination { address: response.addresses.clone(), ca: response.ca.clone() };
    for (at, holder) in holders.iter().enumerate().filter(|_| destination.is_complete()) {
        let share = lines.get(at).context("the node has returned too few shares")?;
        lines.push(HolderFile::new(destination.clone(), share.trim_end()).to_text()?);
        // With the name of the present file, it could overwrite a share that is still needed.
        names.push(format!("{}-epoch-{}.holder", holder.name, response.seal_epoch));
    }
    let mut paths: Vec<_> = names.iter().map(|name| folder.join(name)).collect();
    let written = (|| {
        let targets = paths
            .iter()
            .map(|path| files::open_target(path, FilePrivacy::Owner, OverwritePolicy::Refuse));
        let targets = targets.collect::<anyhow::Result<Vec<_>>>()?;
        let parts = targets.into_iter().zip(lines.iter().map(|line| line.as_bytes()));
        Ok(write_together(parts.collect())?)
    })();
    if written.is_err() {
        // Remove the folder if it is empty, or the next run would assume that the shares were
        // written.
        let _kept = std::fs::remove_dir(folder);
    }
    let holder_files = paths.split_off(share_count);
    written.map(|()| NewFiles { share_files: paths, holder_files })
}

fn print_rekey_progress(
    output: Output,
    response: &BeginRekeyResponse,
    files: &NewFiles,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom rekey begin`.
    #[derive(Serialize)]
    struct RekeyBegunView<'a> {
        rekey_id: &'a str,
        /// The generation number of the new root key.
        seal_epoch: u64,
        /// `agreeing` while current holders enter their shares, `proving` while new holders enter
        /// theirs, and then `done`.
        stage: &'a str,
        /// The number of shares entered in the current stage of the rekey.
        progress: u32,
        /// The number of shares that the current stage of the rekey needs.
        needed: u32,
        #[serde(flatten)]
        files: &'a NewFiles,
    }
    let stage = rekey_stage_name(response.stage());
    let (progress, needed, seal_epoch) = (response.progress, response.needed, response.seal_epoch);
    if output.is_json() {
        let rekey_id = &*response.rekey_id;
        return output.json(&RekeyBegunView {
            rekey_id,
            seal_epoch,
            stage,
            progress,
            needed,
            files,
        });
    }
    output.print_text(format!("id:          {}", response.rekey_id))?;
    output.print_text(format!("seal epoch:  {seal_epoch}"))?;
    output.print_text(format!("stage:       {stage}"))?;
    output.print_text(format!("progress:    {progress} of {needed}"))?;
    for (label, paths) in [("share:", &files.share_files), ("holder:", &files.holder_files)] {
        paths
            .iter()
            .try_for_each(|it| output.print_text(format!("{label:<13}{}", it.display())))?;
    }
    Ok(())
}

/// Sends a holder's shares to the node that runs the rekey, once the holder has consented to its
/// parameters.
async fn submit_rekey_shares(args: &ShareArgs, session: &CommandSession) -> anyhow::Result<()> {
    let output = session.output;
    let node = &session.client.nodes()[0];
    for share in &args.consent.shares_for_ceremony(node, (&args.id, true), &args.files).await? {
        let call = node.submit_rekey_share(&args.id, args.shares, args.threshold, share);
        let response = with_spinner(output, "entering the share", call).await?;
        print_rekey_share_result(output, &response)?;
    }
    Ok(())
}

fn print_rekey_share_result(
    output: Output,
    response: &SubmitRekeyShareResponse,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom rekey share`.
    #[derive(Serialize)]
    struct RekeyShareProgressView {
        /// `agreeing` while current holders enter their shares, `proving` while new holders enter
        /// theirs, and then `done`.
        stage: &'static str,
        /// The number of shares entered in the current stage of the rekey.
        progress: u32,
        /// The number of shares that the current stage of the rekey needs.
        needed: u32,
    }
    let stage = rekey_stage_name(response.stage());
    let (progress, needed) = (response.progress, response.needed);
    if output.is_json() {
        return output.json(&RekeyShareProgressView { stage, progress, needed });
    }
    output.print_text(format!("stage:     {stage}"))?;
    output.print_text(format!("progress:  {progress} of {needed}"))?;
    match response.stage() {
        RekeyStage::Proving if progress == 0 => {
            eprintln!(
                "Enough holders have agreed. Now each holder of a new share enters that one."
            );
        }
        RekeyStage::Done => eprintln!(
            "The new shares are in force, but no backup opens with them yet. Keep the earlier shares and \
             backups until one does.\nA schedule creates it now; without one, run `strongroom backup \
             create`. `strongroom status` warns until it exists.\n{}",
            progress::PROTECTION_NOTE
        ),
        _ => {}
    }
    Ok(())
}
