//! The `strongroom key` subcommands for multi-Region keys.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use strongroom_client::proto::{
    ForgetRegionRequest, ReplicateKeyRequest, Tag, UpdatePrimaryRegionRequest,
};

use super::{KeyAliasesAndTags, print_key_details, tag};
use crate::{
    commands::policy::{self, print_success},
    connect::CommandSession,
    progress::with_spinner,
};

#[derive(Subcommand)]
pub(crate) enum RegionsCommand {
    /// Replicate a multi-Region key to another region, with the same id and material
    Replicate(ReplicateArgs),
    /// Change the primary region of a multi-Region key, which controls its rotation
    SetPrimaryRegion {
        /// Key id, alias, or ARN of the primary key
        key_id: String,
        /// A region that has a replica
        region: String,
    },
    /// Remove a permanently lost region from a multi-Region key
    #[command(after_help = "\
Rotation and deletion of the key no longer wait for that region. If it was the primary region,
the region that you call becomes the primary one.")]
    ForgetRegion {
        /// Key id, alias, or ARN
        key_id: String,
        /// The lost region
        region: String,
    },
}

impl RegionsCommand {
    /// Returns the command's key argument, so that an alias in it can be resolved, and whether the
    /// command is destructive.
    pub(super) fn managed_key_mut(&mut self) -> (&mut String, bool) {
        match self {
            Self::ForgetRegion { key_id, .. } => (key_id, true),
            Self::Replicate(ReplicateArgs { key_id, .. })
            | Self::SetPrimaryRegion { key_id, .. } => (key_id, false),
        }
    }
}

#[derive(Args)]
#[command(after_help = "\
The other region is a separate cluster, listed under `regions` in the nodes' configuration. If it
can't be reached, run the command again later to resume.

Example:
  strongroom key create --multi-region
  strongroom key replicate mrk-0b5c1f7e6d1c8a53bf0e3f2b7a1c9d10 eu-west-1")]
pub(crate) struct ReplicateArgs {
    /// Key id, alias, or ARN of the primary key
    key_id: String,
    /// The region that gets the replica
    region: String,
    /// Description of the replica
    #[arg(long, default_value = "")]
    description: String,
    /// Tag of the replica. May be repeated
    #[arg(long = "tag", value_name = "NAME=VALUE", value_parser = tag::parse_tag)]
    tags: Vec<Tag>,
    /// File with the policy of the replica [default: the policies of users decide]
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
}

/// Runs a subcommand of `strongroom key` for multi-Region keys: `replicate`, `set-primary-region`
/// or `forget-region`.
pub(super) async fn run(command: RegionsCommand, session: &CommandSession) -> anyhow::Result<()> {
    let CommandSession { client, output, .. } = session;
    match command {
        RegionsCommand::Replicate(args) => {
            let policy = args.policy.as_deref().map(policy::read_document).transpose()?;
            let request = ReplicateKeyRequest {
                key_id: args.key_id,
                replica_region: args.region,
                policy: policy.unwrap_or_default(),
                description: args.description,
                tags: args.tags.clone(),
                ..Default::default()
            };
            let call = client.replicate_key(request);
            let response = with_spinner(*output, "replicating the key", call).await?;
            policy::print_advice(&response.advice);
            let replica = response.replica_key_metadata.context("the server sent no key")?;
            print_key_details(
                *output,
                &replica,
                &KeyAliasesAndTags { aliases: Vec::new(), tags: args.tags },
                &[],
            )
        }
        RegionsCommand::SetPrimaryRegion { key_id, region } => {
            let text = format!("{region} is the primary region of {key_id}");
            let request = UpdatePrimaryRegionRequest { key_id, primary_region: region };
            with_spinner(*output, "changing the region", client.update_primary_region(request))
                .await?;
            print_success(*output, text)
        }
        RegionsCommand::ForgetRegion { key_id, region } => {
            let text = format!("{key_id} does not wait for {region} any more");
            let request = ForgetRegionRequest { key_id, region };
            with_spinner(*output, "forgetting the region", client.forget_region(request)).await?;
            print_success(*output, text)
        }
    }
}
