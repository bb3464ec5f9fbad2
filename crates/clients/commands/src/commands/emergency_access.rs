//! `strongroom emergency-access`: a threshold of share holders makes somebody an administrator.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde::Serialize;
use strongroom_client::Token;
use zeroize::Zeroizing;

use crate::{
    commands::EXIT_SUCCESS,
    connect::CommandSession,
    files::{self, FilePrivacy},
    output::{Output, printable},
    progress::with_spinner,
    shares::{ConsentArgs, ShareInputArgs},
};

#[derive(Subcommand)]
pub(crate) enum EmergencyAccessCommand {
    /// Begin emergency access on one unsealed node, and write the new token
    Begin(BeginArgs),
    /// Approve emergency access with one share, on the same node
    Share(ShareArgs),
    /// Cancel pending emergency access; needs an operator certificate
    Cancel,
}

#[derive(Args)]
#[command(after_help = "\
Use this if nobody can manage access to the cluster any more. It needs an operator certificate.
The new administrator's token works once enough share holders have run the command that this one
prints.

Example:
  strongroom emergency-access begin --name ann --token-out ann.token --address kms-1:7400")]
pub(crate) struct BeginArgs {
    /// Name of the new administrator. It must not be the name of an existing or deleted user
    #[arg(long)]
    name: String,
    /// Write the new administrator's token to this new file, with mode 0600
    #[arg(long, value_name = "FILE")]
    token_out: PathBuf,
}

#[derive(Args)]
#[command(after_help = "\
Ask the new administrator for the name and id, in person or by phone. The command prompts for
your share without showing it. It sends the share only if the pending request matches that name
and id.

Example:
  strongroom emergency-access share --name ann --id 1c5b1f3e-6d0b-4c5e-9d43-3a3f0f0f2c11 --address kms-1:7400 --confirm")]
pub(crate) struct ShareArgs {
    /// Name of the new administrator
    #[arg(long)]
    name: String,
    /// Id that `begin` printed
    #[arg(long)]
    id: String,
    #[command(flatten)]
    pub(crate) files: ShareInputArgs,
    #[command(flatten)]
    pub(crate) consent: ConsentArgs,
}

/// Runs a subcommand of `strongroom emergency-access`.
pub(crate) async fn run(
    command: EmergencyAccessCommand,
    session: CommandSession,
) -> anyhow::Result<u8> {
    match command {
        EmergencyAccessCommand::Begin(args) => begin_emergency_access(&args, &session).await?,
        EmergencyAccessCommand::Cancel => {
            return super::cancel_ceremony::cancel_ceremony_on_all_nodes(
                "emergency-access",
                &session,
            )
            .await;
        }
        EmergencyAccessCommand::Share(args) => submit_emergency_shares(&args, &session).await?,
    }
    Ok(EXIT_SUCCESS)
}

/// Writes a new administrator's token to a file, and begins the ceremony in which share holders
/// make it valid.
async fn begin_emergency_access(args: &BeginArgs, session: &CommandSession) -> anyhow::Result<()> {
    /// The JSON output of `strongroom emergency-access begin`.
    #[derive(Serialize)]
    struct EmergencyAccessBegunView<'a> {
        /// The id of the ceremony, which share holders must give with their shares.
        access_id: &'a str,
        /// The number of shares needed to grant the access.
        threshold: u32,
        /// The node at which the shares must be entered.
        address: String,
        /// The file with the new administrator's token, which works once enough shares are entered.
        token_file: &'a PathBuf,
    }
    let (output, path) = (session.output, &args.token_out);
    let node = &session.client.nodes()[0];
    let token = Token::generate();
    let line = Zeroizing::new(format!("{}\n", token.expose()));
    files::write(path, line.as_bytes(), FilePrivacy::Owner, files::OverwritePolicy::Refuse)?;
    let call = node.begin_emergency_access(&args.name, &token);
    let response = match with_spinner(output, "beginning emergency access", call).await {
        Ok(response) => response,
        Err(error) => {
            // Remove the token file: the token is useless if the ceremony did not begin.
            let _gone = std::fs::remove_file(path);
            return Err(error.into());
        }
    };
    let address = node.address().to_string();
    if output.is_json() {
        let (access_id, threshold) = (&*response.access_id, response.threshold);
        return output.json(&EmergencyAccessBegunView {
            access_id,
            threshold,
            address,
            token_file: path,
        });
    }
    output.print_text(format!("id:         {}", response.access_id))?;
    output.print_text(format!("threshold:  {}", response.threshold))?;
    eprintln!(
        "The token is in {}. It works once enough holders of shares (threshold: {}) have run this, within an hour:\n  \
         strongroom emergency-access share --name {} --id {} --address {address} --confirm",
        path.display(),
        response.threshold,
        printable(&args.name),
        response.access_id,
    );
    Ok(())
}

/// Sends a holder's shares to the node, once the holder has consented that the named person becomes
/// an administrator.
async fn submit_emergency_shares(args: &ShareArgs, session: &CommandSession) -> anyhow::Result<()> {
    let output = session.output;
    let node = &session.client.nodes()[0];
    let statement = format!("{} becomes an administrator of the cluster.", args.name);
    for share in &args.consent.shares_for_statement(&statement, &args.files)? {
        let call = node.submit_emergency_share(&args.id, &args.name, share);
        let response = with_spinner(output, "entering the share", call).await?;
        print_emergency_access_progress(
            output,
            response.progress,
            response.threshold,
            response.granted,
        )?;
    }
    Ok(())
}

fn print_emergency_access_progress(
    output: Output,
    progress: u32,
    threshold: u32,
    granted: bool,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom emergency-access share`.
    #[derive(Serialize)]
    struct EmergencyShareProgressView {
        /// The number of shares entered so far.
        progress: u32,
        /// The number of shares needed to grant emergency access.
        threshold: u32,
        /// Whether enough shares were entered, so that the new administrator's token works.
        granted: bool,
    }
    if output.is_json() {
        return output.json(&EmergencyShareProgressView { progress, threshold, granted });
    }
    output.print_text(format!("progress:  {progress} of {threshold}"))?;
    if granted {
        eprintln!("The new administrator's token works now.");
    }
    Ok(())
}
