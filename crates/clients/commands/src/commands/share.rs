//! `strongroom share verify`: checks that a holder's share is intact, and that it is the current
//! one.

use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use serde_json::json;
use strongroom_client::proto::VerifyShareRequest;
use strongroom_crypto::Share;
use zeroize::Zeroizing;

use crate::{
    commands::EXIT_SUCCESS,
    connect::{CommandSession, on_first_available_node, with_session},
    environment::Environment,
    files::{self, OverwritePolicy},
    global_args::GlobalArgs,
    output::{Output, printable},
    progress::with_spinner,
    shares::{
        ShareInputArgs,
        holder_file::{Destination, HolderFile, PIPE_ADVICE},
        share_file::ShareFile,
    },
};

#[derive(Subcommand)]
pub(crate) enum ShareCommand {
    /// Check that your share is intact and current, without unsealing anything
    Verify(VerifyArgs),
}

#[derive(Args)]
#[command(after_help = "\
Verify your share once a year. You don't need to sign in. The cluster records the check, and
`strongroom status` shows when each holder last did it. If you have a holder's file, also run
this after the members or the CA change: the command offers to update the file.

Example:
  strongroom share verify --share-file share-alice.age --identity key.txt --address kms-1:7400")]
pub(crate) struct VerifyArgs {
    #[command(flatten)]
    pub(crate) files: ShareInputArgs,
    /// Only check that the share is intact, without contacting the cluster
    #[arg(long)]
    pub(crate) offline: bool,
    /// Also write a holder's file, which contains the share, the nodes' addresses and the CA
    /// certificate
    #[arg(long, value_name = "FILE", requires = "share_file", conflicts_with = "offline")]
    save: Option<PathBuf>,
    /// Trust the addresses and the CA in a holder's file without asking
    #[arg(long, conflicts_with = "offline")]
    pub(crate) yes: bool,
}

/// Runs `strongroom share verify`: checks that a holder's shares are intact and, unless `--offline`
/// is given, current.
pub(crate) fn run(
    ShareCommand::Verify(args): &ShareCommand,
    global: &GlobalArgs,
    environment: &Environment,
    output: Output,
) -> anyhow::Result<u8> {
    if !args.offline {
        return with_session(global, environment, |session| async move {
            let shares = args.files.read()?;
            ensure!(args.save.is_none() || shares.len() == 1, "--save takes one --share-file");
            for (at, share) in shares.iter().enumerate() {
                verify_share_with_cluster(&session, args, args.files.files()?.get(at), share)
                    .await?;
            }
            Ok(EXIT_SUCCESS)
        });
    }
    for text in args.files.read()? {
        print_share_verification(output, &Share::parse(&text)?, None)?;
    }
    Ok(EXIT_SUCCESS)
}

/// Has the cluster confirm that the share from `input` is current, and prints the result. Brings a
/// holder's file up to date.
async fn verify_share_with_cluster(
    session: &CommandSession,
    args: &VerifyArgs,
    input: Option<&ShareFile>,
    text: &Zeroizing<String>,
) -> anyhow::Result<()> {
    let share = Share::parse(text)?;
    let verify = async |known: Option<&Destination>| {
        let request = VerifyShareRequest {
            share: text.to_string(),
            file_addresses: known.map(|it| it.address.clone()).unwrap_or_default(),
            file_ca: known.map(|it| it.ca.clone()).unwrap_or_default(),
        };
        let call = on_first_available_node(&session.client, |node| {
            let request = request.clone();
            async move { node.verify_share(request).await }
        });
        with_spinner(session.output, "asking the cluster", call).await
    };
    let file = input.and_then(|input| input.holder.as_ref());
    let response = verify(file.map(|it| &it.destination)).await;
    let response =
        response.inspect_err(|_| eprintln!("The share is intact, but not known to be current."))?;
    let holder = response.holder.unwrap_or_default().name;
    print_share_verification(session.output, &share, Some(&holder))?;

    let present = Destination { address: response.addresses, ca: response.ca };
    let is_known = present.is_complete();
    ensure!(
        is_known || args.save.is_none(),
        "the node does not know the addresses of the members yet: try again later"
    );
    let (new_file, target, existing) = match (file, input, args.save.as_deref()) {
        (Some(file), _, Some(target)) => {
            (file.with_destination(present), target, OverwritePolicy::Refuse)
        }
        (None, Some(input), Some(target)) => {
            let content = files::secret_text(input.stored_share()).context(
                "--save needs the share in a file of text, such as `age --armor` writes",
            )?;
            (HolderFile::new(present, &content), target, OverwritePolicy::Refuse)
        }
        (Some(file), Some(input), None) if is_known && !file.destination.is_same(&present) => {
            eprintln!("The members or the CA have changed, so your file needs an update.");
            let path = input.ordinary_path().context(PIPE_ADVICE)?;
            (file.with_destination(present), path, OverwritePolicy::Replace)
        }
        _ => return Ok(()),
    };
    new_file.destination.confirm(Some(target), args.yes).context("the file was not written")?;
    let new_file = new_file.confirmed_by(text)?;
    new_file.write(target, existing)?;
    verify(Some(&new_file.destination))
        .await
        .context("the file is written, but that is not recorded")?;
    eprintln!("{} is up to date.", target.display());
    Ok(())
}

/// Prints the result of verifying a share. `holder` is set if the cluster confirmed that the share
/// is current.
fn print_share_verification(
    output: Output,
    share: &Share,
    holder: Option<&str>,
) -> anyhow::Result<()> {
    let (index, scheme, cluster, epoch) =
        (share.index(), share.scheme(), share.cluster(), share.seal_epoch().0);
    if output.is_json() {
        return output.json(&json!({ "index": index, "shares": scheme.shares(), "threshold": scheme.threshold(), "holder": holder,
            "cluster_id": cluster.to_string(), "seal_epoch": epoch, "intact": true, "current": holder.map(|_| true) }));
    }
    let whose = holder
        .filter(|name| !name.is_empty())
        .map(|name| format!(" ({})", printable(name)))
        .unwrap_or_default();
    let verdict = if holder.is_some() {
        "intact and current. That is recorded."
    } else {
        "intact. Only the cluster knows whether it is current."
    };
    output.print_text(format!(
        "Share {index} of {}{whose} of cluster {cluster}, seal epoch {epoch}, is {verdict}",
        scheme.shares()
    ))
}
