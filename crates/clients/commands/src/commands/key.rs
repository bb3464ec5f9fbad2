//! `strongroom key`: creates, inspects and manages keys.

mod access;
mod deleted;
mod import;
mod lifecycle;
mod list;
pub(crate) mod policy;
mod regions;
mod retire;
pub(crate) mod tag;
mod users;

use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde::Serialize;
use strongroom_client::{
    Client, Error, limits,
    proto::{
        self, AliasListEntry, CreateKeyRequest, DescribeKeyRequest, DisableKeyRequest,
        EnableKeyRequest, GetPublicKeyRequest, GetServiceKeyRequest, KeySpec, KeyUsage,
        ListAliasesRequest, Tag, UpdateKeyDescriptionRequest,
    },
};
use strongroom_files::is_standard_output;
use strongroom_operations::Reason;

use self::{import::ImportCommand, lifecycle::KeyLifecycleCommand, regions::RegionsCommand};
use crate::{
    commands::EXIT_SUCCESS,
    commands::team::option::{TeamOption, warn_of_prefix},
    connect::CommandSession,
    files::{self, FilePrivacy},
    names,
    output::{CellTone, Output},
    progress::{await_change, with_spinner},
    public_key::{self, PublicKeyFormat},
    times::time_text,
    views,
};

#[derive(Subcommand)]
pub(crate) enum KeyCommand {
    /// Create a key
    #[command(after_help = "\
Examples:
  strongroom key create --alias orders --description 'orders database' --tag env=prod
  strongroom key create --spec ECC_NIST_P256 --usage SIGN_VERIFY
  strongroom key create --origin external    then `strongroom key import`")]
    Create(CreateArgs),
    /// List keys, or find them by a part of their alias, description, tags or id
    List(list::ListArgs),
    /// Show the metadata, aliases and tags of a key, or when a deleted key is destroyed
    #[command(alias = "describe")]
    Show {
        /// Key id, alias, or ARN
        key_id: String,
    },
    /// Give an application access to one key, and create its credentials
    Allow(access::AllowArgs),
    /// Take a key away from one application; this works on every node at once
    Disallow(access::DisallowArgs),
    /// Show everybody who can use a key, and by which policy, grant or role
    Users(users::UsersArgs),
    /// Write the public key of a key pair
    PublicKey(PublicKeyArgs),
    /// Show a service-managed key, and create it if it does not exist
    #[command(after_help = "\
The first call creates the key, with the alias alias/strongroom/NAME. Every later call returns the
same key, on every node. It is rotated every year, and nobody can change, disable or delete it.

Example:
  strongroom key service gateway")]
    Service {
        /// Name of the service: lower-case letters, digits and -
        name: String,
    },
    /// Change the description of a key
    UpdateDescription {
        /// Key id, alias, or ARN
        key_id: String,
        /// Description of the key
        description: String,
    },
    /// Turn on or off the recording of signed digests in audit events; a digest can reveal a short message
    RecordDigests {
        /// Key id, alias, or ARN
        key_id: String,
        /// Whether digests are recorded; `audit list --signed` searches them
        state: super::user::OnOffArg,
    },
    /// Set, remove and list the tags of a key
    #[command(subcommand)]
    Tag(tag::TagCommand),
    /// Show and set the policy of a key: who may use and manage it
    #[command(subcommand)]
    Policy(policy::KeyPolicyCommand),
    /// Enable a key
    Enable {
        /// Key id, alias, or ARN
        key_id: String,
    },
    /// Disable a key; every operation with it then fails, on every node
    Disable {
        /// Key id, alias, or ARN
        key_id: String,
    },
    /// Print the proof that a deleted key is gone from all members and from the backup location
    DestructionCertificate(deleted::CertificateArgs),
    /// Restore keys or KMIP objects from a backup; share holders must approve
    Restore(Box<super::backup::key_restore::RestoreArgs>),
    #[command(flatten)]
    Life(KeyLifecycleCommand),
    #[command(flatten)]
    Import(ImportCommand),
    #[command(flatten)]
    Regions(RegionsCommand),
}

#[derive(Args)]
pub(crate) struct CreateArgs {
    /// Name of the key, by which commands and applications can use it
    #[arg(long, value_name = "NAME")]
    alias: Option<String>,
    #[command(flatten)]
    team: TeamOption,
    /// Description of the key
    #[arg(long, default_value = "")]
    description: String,
    /// A name for this request. If you repeat the command with that name, you get the same key
    #[arg(long, default_value = "")]
    client_token: String,
    /// Kind of key material
    #[arg(long, value_name = "SPEC", default_value = "SYMMETRIC_DEFAULT",
            value_parser = names::key_spec_arg())]
    spec: KeySpec,
    /// What the key can be used for; you can't change this later [default for
    /// SYMMETRIC_DEFAULT: ENCRYPT_DECRYPT]
    #[arg(long, value_name = "USAGE", value_parser = names::key_usage_arg())]
    usage: Option<KeyUsage>,
    /// Where the key material comes from: the cluster creates it, or you import it
    #[arg(long, value_name = "ORIGIN", default_value = "AWS_KMS", ignore_case = true,
            value_parser = ["AWS_KMS", "EXTERNAL"])]
    origin: String,
    /// Tag of the key. May be repeated
    #[arg(long = "tag", value_name = "NAME=VALUE", value_parser = tag::parse_tag)]
    tags: Vec<Tag>,
    /// File with the policy of the key [default: the policies of users decide]
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// Accept the policy even if it would stop you from changing it again
    #[arg(long, requires = "policy")]
    bypass_lockout_check: bool,
    /// Let the key be replicated to other regions; you can't change this later
    #[arg(long)]
    multi_region: bool,
}

impl KeyCommand {
    /// Returns the command's key argument, so that an alias in it can be resolved, and whether the
    /// command is destructive. Returns `None` if there is nothing to resolve.
    fn managed_key_mut(&mut self) -> Option<(&mut String, bool)> {
        use {policy::KeyPolicyCommand as Policy, tag::TagCommand as Tag};
        Some(match self {
            Self::Disable { key_id }
            | Self::Disallow(access::DisallowArgs { key_id, .. })
            | Self::Policy(Policy::Put { key_id, .. }) => (key_id, true),
            Self::Enable { key_id }
            | Self::UpdateDescription { key_id, .. }
            | Self::DestructionCertificate(deleted::CertificateArgs { key_id, .. })
            | Self::RecordDigests { key_id, .. }
            | Self::Policy(Policy::Show { key_id })
            | Self::Tag(
                Tag::Set { key_id, .. } | Tag::Remove { key_id, .. } | Tag::List { key_id },
            ) => (key_id, false),
            Self::Life(command) => command.managed_key_mut()?,
            Self::Import(command) => command.managed_key_mut(),
            Self::Regions(command) => command.managed_key_mut(),
            _ => return None,
        })
    }
}

#[derive(Args)]
#[command(after_help = "\
Examples:
  strongroom key public-key KEY > public.pem
  strongroom key public-key KEY --form openssh >> authorized_keys")]
pub(crate) struct PublicKeyArgs {
    /// Key id, alias, or ARN
    key_id: String,
    /// Format of the public key
    #[arg(long, value_name = "FORM", default_value = "pem")]
    form: PublicKeyFormat,
    /// File to write; - is standard output
    #[arg(long, value_name = "FILE", default_value = "-")]
    out: PathBuf,
    /// Replace an existing file
    #[arg(long)]
    force: bool,
}

/// Runs a subcommand of `strongroom key`.
pub(crate) async fn run(mut command: KeyCommand, session: CommandSession) -> anyhow::Result<u8> {
    if let Some((key, is_destructive)) = command.managed_key_mut() {
        crate::workflows::resolve_alias(&session, key, is_destructive).await?;
    }
    let CommandSession { client, output, .. } = &session;
    match command {
        KeyCommand::Create(args) => create_key(args, &session).await?,
        KeyCommand::Allow(args) => return access::allow_key_access(args, &session).await,
        KeyCommand::Disallow(args) => return access::disallow_key_access(args, &session).await,
        KeyCommand::Users(args) => return users::run(args, &session).await,
        KeyCommand::List(args) => list::run(args, &session).await?,
        KeyCommand::Show { key_id } => show_key(key_id, &session).await?,
        KeyCommand::DestructionCertificate(args) => {
            deleted::print_certificate(args, &session).await?;
        }
        KeyCommand::PublicKey(args) => export_public_key(args, &session).await?,
        KeyCommand::Service { name } => {
            let call = client.get_service_key(GetServiceKeyRequest { service: name });
            let response = with_spinner(*output, "asking for the service's key", call).await?;
            let key = response.key_metadata.context("the server sent no key")?;
            let names = KeyAliasesAndTags::fetch(client, &key.key_id);
            print_key_details(
                *output,
                &key,
                &with_spinner(*output, "asking for its names", names).await?,
                &[],
            )?;
        }
        KeyCommand::UpdateDescription { key_id, description } => {
            let request = UpdateKeyDescriptionRequest { key_id: key_id.clone(), description };
            let call = client.update_key_description(request);
            await_change(*output, "describing the key", call).await?;
            show_description_updated(*output, &key_id)?;
        }
        KeyCommand::RecordDigests { key_id, state } => {
            let enabled = state == super::user::OnOffArg::On;
            let request = proto::SetDigestRecordingRequest { key_id: key_id.clone(), enabled };
            await_change(*output, "changing the key", client.set_digest_recording(request)).await?;
            let records = if enabled { "records" } else { "does not record" };
            super::policy::print_success(
                *output,
                format!("{key_id} {records} the digests of what it signs"),
            )?;
        }
        KeyCommand::Tag(command) => tag::run(command, &session).await?,
        KeyCommand::Policy(command) => policy::run(command, &session).await?,
        KeyCommand::Enable { key_id } => {
            let call = client.enable_key(EnableKeyRequest { key_id: key_id.clone() });
            await_change(*output, "enabling the key", call).await?;
            show_key_state(*output, &key_id, "Enabled")?;
        }
        KeyCommand::Disable { key_id } => {
            let call = client.disable_key(DisableKeyRequest { key_id: key_id.clone() });
            await_change(*output, "disabling the key", call).await?;
            show_key_state(*output, &key_id, "Disabled")?;
        }
        KeyCommand::Restore(_) => unreachable!("it needs the code of a server"),
        KeyCommand::Life(command) => lifecycle::run(command, &session).await?,
        KeyCommand::Import(command) => import::run(command, &session).await?,
        KeyCommand::Regions(command) => regions::run(command, &session).await?,
    }
    Ok(EXIT_SUCCESS)
}

/// Runs `key show`: prints a key with its deleted materials, or what is known of a deleted key.
async fn show_key(key_id: String, session: &CommandSession) -> anyhow::Result<()> {
    let CommandSession { client, output, .. } = session;
    let fetch = deleted::fetch_deletions(session, &key_id);
    let mut deletions = with_spinner(*output, "asking for the key", fetch).await?;
    if let Some(key) = strongroom_admin_workflows::deleted_keys::whole_key(&deletions) {
        return deleted::print_deleted_key(*output, key, &deletions);
    }
    let call = client.describe_key(DescribeKeyRequest { key_id: key_id.clone() });
    let response = with_spinner(*output, "asking for the key", call).await?;
    let key = response.key_metadata.context("the server sent no key")?;
    if strongroom_admin_workflows::names::is_alias(&key_id) && key.origin == "EXTERNAL" {
        let fetch = deleted::fetch_deletions(session, &key.key_id);
        deletions = with_spinner(*output, "asking for its deleted material", fetch).await?;
    }
    let names = KeyAliasesAndTags::fetch(client, &key.key_id);
    let names = with_spinner(*output, "asking for its names", names).await?;
    print_key_details(*output, &key, &names, &deletions)
}

/// Runs `key create`: creates a key with its tags, policy and alias, and prints the key.
async fn create_key(mut args: CreateArgs, session: &CommandSession) -> anyhow::Result<()> {
    let CommandSession { client, output, .. } = session;
    if let Some(team) = args.team.validated_team(session, args.alias.as_deref()).await? {
        strongroom_admin_workflows::teams::add_team_tag(team, &mut args.tags)
            .map_err(anyhow::Error::msg)?;
    }
    let policy = args.policy.as_deref().map(super::policy::read_document).transpose()?;
    let mut alias_target = None;
    if let Some(alias) = &args.alias {
        alias_target = strongroom_admin_workflows::names::find_alias_target(session, alias)
            .await
            .context("--alias")?;
        // With a client token, the alias may point to the key from an earlier run of this command.
        if let Some(id) = alias_target.as_ref().filter(|_| args.client_token.is_empty()) {
            anyhow::bail!(
                "{alias} is taken by the key {id}, so no key was created: choose another --alias"
            );
        }
    }
    let request = CreateKeyRequest {
        description: args.description,
        key_spec: args.spec.into(),
        key_usage: args.usage.unwrap_or_default().into(),
        client_token: args.client_token,
        tags: args.tags.clone(),
        // The parser accepts either case, and returns the text as typed.
        origin: args.origin.to_uppercase(),
        policy: policy.unwrap_or_default(),
        bypass_policy_lockout_safety_check: args.bypass_lockout_check,
        multi_region: args.multi_region,
        intended_alias: args.alias.clone().unwrap_or_default(),
        alias_name: args.alias.clone().unwrap_or_default(),
        rotation_period_in_days: 0,
    };
    let response =
        with_spinner(*output, "creating the key", client.create_key(request.clone())).await?;
    super::policy::print_advice(&response.advice);
    let key = response.key_metadata.context("the server sent no key")?;
    let (mut names, id) = (KeyAliasesAndTags { aliases: Vec::new(), tags: args.tags }, &key.key_id);
    if let Some(alias_name) = args.alias {
        // During an upgrade, a node of the previous release creates only the key.
        if response.alias_name.is_empty() && alias_target.as_ref() != Some(id) {
            let request = proto::CreateAliasRequest {
                alias_name: alias_name.clone(),
                target_key_id: id.clone(),
            };
            let created = client.create_alias(request).await;
            created.map_err(|error| alias_not_created_error(error, &alias_name, id))?;
        }
        warn_of_prefix(session, &alias_name).await;
        let entry = AliasListEntry { alias_name, target_key_id: id.clone(), ..<_>::default() };
        let listed = KeyAliasesAndTags::fetch(client, id).await.ok().map(|it| it.aliases);
        names.aliases = listed.filter(|it| !it.is_empty()).unwrap_or_else(|| vec![entry]);
    }
    // Check the policy last, because it may refer to the alias that was just created.
    let shown = async { print_key_details(*output, &key, &names, &[]) };
    super::policy::with_unmatched_notes(
        session,
        strongroom_policy::PolicyKind::Key,
        &request.policy,
        shown,
    )
    .await
}

/// Runs `key public-key`: writes the public half of an asymmetric key in the chosen format.
async fn export_public_key(args: PublicKeyArgs, session: &CommandSession) -> anyhow::Result<()> {
    /// The JSON output of `strongroom key public-key`.
    #[derive(Serialize)]
    struct KeyPublicKeyView<'a> {
        key_id: &'a str,
        public_key: views::Base64<'a>,
        key_spec: &'static str,
        key_usage: &'static str,
    }
    let output = session.output;
    let target = files::open_target(&args.out, FilePrivacy::Usual, args.force.into())?;
    let request = GetPublicKeyRequest { key_id: args.key_id };
    let call = session.client.get_public_key(request);
    let response = with_spinner(output, "asking for the public key", call).await?;
    if output.is_json() && is_standard_output(&args.out) {
        return output.json(&KeyPublicKeyView {
            key_id: &response.key_id,
            public_key: views::Base64(&response.public_key),
            key_spec: names::key_spec(response.key_spec),
            key_usage: names::key_usage(response.key_usage),
        });
    }
    // An ARN ends with the key's id.
    let id = response.key_id.rsplit('/').next().unwrap_or_default();
    let signs = response.key_usage == KeyUsage::SignVerify as i32;
    let written = public_key::encode_public_key(&response.public_key, args.form, id, signs)?;
    Ok(target.write(&written)?)
}

/// Prints a key's new state, such as enabled or disabled, after a command has changed it.
fn show_key_state(output: Output, key_id: &str, key_state: &str) -> anyhow::Result<()> {
    /// The JSON output of a command that changes a key's state, such as `strongroom key disable`.
    #[derive(Serialize)]
    struct KeyStateView<'a> {
        key_id: &'a str,
        key_state: &'a str,
    }
    if output.is_json() {
        return output.json(&KeyStateView { key_id, key_state });
    }
    output.print_text(format!("{key_id} is {}", key_state.to_lowercase()))
}

/// Prints the result of `strongroom key update-description`.
fn show_description_updated(output: Output, key_id: &str) -> anyhow::Result<()> {
    /// The JSON output of `strongroom key update-description`.
    #[derive(Serialize)]
    struct DescriptionUpdatedView<'a> {
        /// The key whose description was changed.
        key_id: &'a str,
    }
    if output.is_json() {
        return output.json(&DescriptionUpdatedView { key_id });
    }
    output.print_text(format!("{key_id} has the new description"))
}

/// The aliases and tags of a key.
struct KeyAliasesAndTags {
    aliases: Vec<AliasListEntry>,
    tags: Vec<Tag>,
}

impl KeyAliasesAndTags {
    async fn fetch(client: &Client, key_id: &str) -> Result<Self, Error> {
        // All aliases of one key fit on one page.
        let limit = limits::ALIASES_PAGE_MAX as u32;
        let request = ListAliasesRequest { key_id: key_id.to_owned(), limit, ..Default::default() };
        let aliases = crate::workflows::look_up(client, request).await?;
        // All tags of one key fit on one page too.
        let request = proto::ListResourceTagsRequest {
            key_id: key_id.to_owned(),
            limit: 50,
            ..<_>::default()
        };
        let tags = crate::workflows::look_up(client, request).await?;
        // An application is often allowed to describe its key, and nothing else.
        if aliases.is_none() || tags.is_none() {
            eprintln!("note: aliases or tags are left out, because you may not list them");
        }
        Ok(Self {
            aliases: aliases.unwrap_or_default().aliases,
            tags: tags.unwrap_or_default().tags,
        })
    }

    /// Returns one table row for each alias and tag. Only the first row of each kind has a title.
    fn table_rows(&self) -> Vec<(&'static str, String)> {
        let aliases = self.aliases.iter().map(|alias| alias.alias_name.clone());
        let tags = self.tags.iter().map(|tag| format!("{}={}", tag.tag_key, tag.tag_value));
        let titles = |title| std::iter::once(title).chain(std::iter::repeat(""));
        titles("aliases").zip(aliases).chain(titles("tags").zip(tags)).collect()
    }
}

fn print_key_details(
    output: Output,
    key: &proto::KeyMetadata,
    names: &KeyAliasesAndTags,
    deletions: &[proto::KeyDeletion],
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom key show` and `key create`: a key's metadata, aliases and
    /// tags.
    #[derive(Serialize)]
    struct KeyDetailsView<'a> {
        key_metadata: views::KeyMetadataView<'a>,
        aliases: Vec<views::AliasListEntryView<'a>>,
        tags: Vec<views::KeyTagView<'a>>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        deletions: Vec<deleted::DeletionView<'a>>,
    }
    if output.is_json() {
        return output.json(&KeyDetailsView {
            key_metadata: key.into(),
            aliases: names.aliases.iter().map(Into::into).collect(),
            tags: names.tags.iter().map(Into::into).collect(),
            deletions: deletions.iter().map(Into::into).collect(),
        });
    }
    let plain = |text: &str| output.cell(text, CellTone::Plain);
    let state =
        output.cell(names::key_state_name(key.key_state), names::key_state_tone(key.key_state));
    let mut lines = names.table_rows();
    lines.extend(key.restoration.iter().flat_map(key_restoration_rows));
    lines.extend(deleted::deletion_rows(deletions));
    lines.extend(key.records_digests.then(|| ("digests", "recorded".to_owned())));
    if key.min_decryption_version != 0 {
        lines.push(("retired", format!("versions before {}", key.min_decryption_version)));
    }
    let rows = [
        ("key id", plain(&key.key_id)),
        ("arn", plain(&key.arn)),
        ("state", state),
        ("description", plain(&key.description)),
        ("spec", plain(names::key_spec(key.key_spec))),
        ("usage", plain(names::key_usage(key.key_usage))),
        ("algorithms", plain(&views::KeyMetadataView::from(key).algorithms().join(", "))),
        ("created", plain(&time_text(key.created_ms))),
        ("version", output.cell(key.current_version, CellTone::Plain)),
        ("material id", plain(&key.current_key_material_id)),
        ("origin", plain(&key.origin)),
        ("account", plain(&key.account_id)),
        ("managed by", plain(managed_by(&key.key_manager))),
    ];
    // Only a key that is pending deletion has a deletion date.
    let deletion = (key.deletion_date_ms != 0)
        .then(|| ("deleted at", output.cell(time_text(key.deletion_date_ms), CellTone::Bad)));
    let end = (key.valid_to_ms != 0)
        .then(|| ("material ends", output.cell(time_text(key.valid_to_ms), CellTone::Warning)));
    let regions = key.multi_region_configuration.as_ref().map(|regions| {
        let primary = regions.primary_key.iter().map(|key| format!("{} (primary)", key.region));
        let others = regions.replica_keys.iter().map(|key| key.region.clone());
        ("regions", plain(&primary.chain(others).collect::<Vec<_>>().join(", ")))
    });
    let names = lines.iter().map(|(title, line)| (*title, plain(line)));
    output.show(
        &output.key_value_table(
            rows.into_iter().chain(deletion).chain(end).chain(regions).chain(names),
        ),
    )
}

/// Returns the rows of `strongroom key show` that tell when and from which backup a key was
/// restored.
fn key_restoration_rows(restoration: &proto::KeyRestoration) -> Vec<(&'static str, String)> {
    let trust = match restoration.verified {
        true => "yes: the material was this cluster's own",
        false => "no: whoever made the backup may know the material",
    };
    let mut lines = vec![
        ("restored", format!("{} from {}", time_text(restoration.restored_ms), restoration.source)),
        ("verified", trust.to_owned()),
    ];
    for added in &restoration.added_versions {
        let end = match added.valid_to_ms {
            0 => String::new(),
            ms => format!(", until {}", time_text(ms)),
        };
        lines.push((
            "only decrypts",
            format!("version {}, material {}{end}", added.version, added.key_material_id),
        ));
    }
    lines
}

/// Builds the error for a `key create` that created the key, but failed to create its alias.
fn alias_not_created_error(
    error: strongroom_client::Error,
    alias: &str,
    key_id: &str,
) -> anyhow::Error {
    let next = match Reason::of(error.reason()) {
        Reason::ApprovalRequired => {
            "after somebody else has run `strongroom approval approve {change}`, create the alias"
        }
        _ => "give the key an alias that you may use, or schedule its deletion",
    };
    anyhow::Error::new(error).context(crate::failure::UnfinishedCommand {
        state: format!(
            "the key was created, but still needs `strongroom alias create {alias} {key_id}`"
        ),
        next: format!("{next}. Repeating `key create` would make another key"),
    })
}

/// Describes who manages a key, given AWS's `KeyManager` value.
fn managed_by(key_manager: &str) -> &'static str {
    if key_manager == "AWS" { "the cluster, for a service" } else { "administrators" }
}
