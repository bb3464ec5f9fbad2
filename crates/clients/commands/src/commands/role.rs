//! `strongroom role`: manages the fixed roles of users, and the IAM roles that callers assume.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde::Serialize;
use strongroom_client::proto::{
    self, AssumeRoleRequest, AssumeRoleResponse, AssumeRoleWithWebIdentityRequest,
    AttachRoleRequest, CreateRoleRequest, DeleteRoleRequest, DetachRoleRequest, GetRoleRequest,
    ListRolesRequest, RevokeSessionsRequest, Role, Tag, UpdateRoleRequest,
};
use zeroize::Zeroizing;

use crate::{
    commands::{
        EXIT_SUCCESS, entity,
        group::join_or_dash,
        key::tag::parse_tag,
        policy::{print_advice, print_success, read_document},
        user,
    },
    commands::{
        policy::with_unmatched_notes,
        team::option::{TeamOption, warn_of_prefix},
    },
    connect::CommandSession,
    files::{self, FilePrivacy},
    names::{self, RoleArg},
    output::{CellTone, Output, list::ListPrinter},
    progress::{await_change, with_spinner},
    result_files::ResultFiles,
    times::{span_seconds, time_text},
    workflows::{ListPages, all_pages},
};

#[derive(Subcommand)]
pub(crate) enum RoleCommand {
    /// Attach a fixed role to a user
    Attach {
        /// Name or id of the principal
        principal: String,
        /// Fixed role to attach
        role: RoleArg,
    },
    /// Detach a fixed role from a user; the user's tokens for that role stop working
    Detach {
        /// Name or id of the principal
        principal: String,
        /// Fixed role to detach
        role: RoleArg,
    },
    /// Create a role that callers can assume temporarily
    #[command(after_help = "\
Example:
  strongroom role create deploy --trust trust.json
  strongroom policy attach orders --role deploy
  strongroom role assume deploy --session ci-1234 --token-out deploy.token")]
    Create {
        /// Name of the role
        name: String,
        /// File with the trust policy, which says who can assume the role; - is standard input
        #[arg(long, value_name = "FILE")]
        trust: PathBuf,
        /// Path in the ARN of the role, such as /service-role/
        #[arg(long, value_name = "PATH")]
        path: Option<String>,
        #[command(flatten)]
        limits: entity::BoundaryAndTagArgs,
        #[command(flatten)]
        team: TeamOption,
        #[command(flatten)]
        settings: RoleSettingsArgs,
    },
    /// Show a role with its trust policy
    Show {
        /// Name, id or ARN of the role
        name: String,
    },
    /// List the roles that callers assume
    List {
        /// Only roles whose path has this prefix, such as /teams/shop/
        #[arg(long, value_name = "PATH", default_value = "", hide_default_value = true)]
        path_prefix: String,
    },
    /// Update a role; existing sessions stay valid
    Update {
        /// Name, id or ARN of the role
        name: String,
        /// File with the trust policy; - is standard input
        #[arg(long, value_name = "FILE")]
        trust: Option<PathBuf>,
        #[command(flatten)]
        settings: RoleSettingsArgs,
    },
    /// Delete a role that has no policies; its sessions stop working
    Delete {
        /// Name, id or ARN of the role
        name: String,
    },
    /// Revoke all sessions of a role
    RevokeSessions {
        /// Name, id or ARN of the role
        name: String,
    },
    /// Assume a role, and get a session token
    Assume(AssumeArgs),
}

#[derive(Args)]
pub(crate) struct RoleSettingsArgs {
    /// Maximum session duration, from 1h to 12h [default of a new role: 1h]
    #[arg(long, value_name = "SPAN", value_parser = parse_session_seconds)]
    max_session: Option<u32>,
    /// Description of the role
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
}

#[derive(Args)]
#[command(after_help = "\
Example:
  strongroom role assume deploy --session ci-1234 --token-out deploy.token
  strongroom --token-file deploy.token whoami")]
pub(crate) struct AssumeArgs {
    /// Name, id or ARN of the role
    role: String,
    /// Name of the session, which the audit log records
    #[arg(long, value_name = "NAME")]
    session: String,
    /// Duration of the session, from 15m to the role's maximum [default: 1h]
    #[arg(long, value_name = "SPAN", value_parser = parse_session_seconds)]
    duration: Option<u32>,
    /// External id, if the trust policy requires one
    #[arg(long, value_name = "ID", default_value = "", conflicts_with = "web_identity_token_file")]
    external_id: String,
    /// File with a token from an identity provider; no other token is needed with it
    #[arg(long, value_name = "FILE")]
    web_identity_token_file: Option<PathBuf>,
    /// File with a session policy, which limits what the role's policies allow; - is standard input
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// Name or ARN of a stored policy to use as a session policy; may be repeated
    #[arg(long, value_name = "POLICY")]
    policy_arn: Vec<String>,
    /// Tag of the session, for aws:PrincipalTag; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_tag, conflicts_with = "web_identity_token_file")]
    tag: Vec<Tag>,
    /// Name of a tag that chained sessions inherit; may be repeated
    #[arg(long, value_name = "NAME", requires = "tag")]
    transitive_tag: Vec<String>,
    /// Person or application behind the session; chained sessions inherit it, and the audit log
    /// records it
    #[arg(long, value_name = "NAME", conflicts_with = "web_identity_token_file")]
    source_identity: Option<String>,
    /// Write the token to a file of mode 0600 instead of showing it
    #[arg(long, value_name = "FILE")]
    token_out: Option<PathBuf>,
    /// Replace an existing file
    #[arg(long)]
    force: bool,
}

/// Parses the lifetime of a role session, such as `1h`, into seconds.
pub(super) fn parse_session_seconds(text: &str) -> Result<u32, String> {
    u32::try_from(span_seconds(text)?).map_err(|_| "give a shorter span, such as 1h".to_owned())
}

/// Runs a subcommand of `strongroom role`.
pub(crate) async fn run(command: RoleCommand, session: CommandSession) -> anyhow::Result<u8> {
    let CommandSession { client, output, .. } = &session;
    let output = *output;
    let text = match command {
        RoleCommand::Attach { principal, role } => {
            let role = Role::from(role).into();
            let request = AttachRoleRequest { principal: principal.clone(), role };
            await_change(output, "attaching the role", client.attach_role(request)).await?;
            format!("{principal} has the role {}", names::fixed_role_name(role))
        }
        RoleCommand::Detach { principal, role } => {
            let role = Role::from(role).into();
            let request = DetachRoleRequest { principal: principal.clone(), role };
            await_change(output, "detaching the role", client.detach_role(request)).await?;
            format!("{principal} no longer has the role {}", names::fixed_role_name(role))
        }
        RoleCommand::Create { name, trust, path, limits, settings, team } => {
            let trust_policy = read_document(&trust)?;
            let request = CreateRoleRequest {
                role_name: name.clone(),
                trust_policy: trust_policy.clone(),
                max_session_seconds: settings.max_session.unwrap_or(0),
                description: settings.description.unwrap_or_default(),
                path: team.path(&session, &name, path).await?,
                permissions_boundary: team.boundary(limits.boundary),
                tags: limits.tag,
            };
            let call = with_spinner(output, "creating the role", client.create_role(request));
            let response = with_unmatched_notes(
                &session,
                strongroom_policy::PolicyKind::Trust,
                &trust_policy,
                call,
            )
            .await?;
            print_advice(&response.advice);
            warn_of_prefix(&session, &format!("role/{name}")).await;
            format!("{name} is created")
        }
        RoleCommand::Update { name, trust, settings } => {
            let request = UpdateRoleRequest {
                role: name.clone(),
                trust_policy: trust.as_deref().map(read_document).transpose()?,
                max_session_seconds: settings.max_session,
                description: settings.description,
                ..Default::default()
            };
            let call =
                await_change(output, "changing the role", client.update_role(request.clone()));
            let response = with_unmatched_notes(
                &session,
                strongroom_policy::PolicyKind::Trust,
                request.trust_policy(),
                call,
            )
            .await?;
            print_advice(&response.advice);
            format!("{name} is {}", if response.unchanged { "unchanged" } else { "changed" })
        }
        RoleCommand::Delete { name } => {
            let request = DeleteRoleRequest { role: name.clone(), ..Default::default() };
            with_spinner(output, "deleting the role", client.delete_role(request)).await?;
            format!("{name} is deleted")
        }
        RoleCommand::RevokeSessions { name } => {
            let request = RevokeSessionsRequest { role: name.clone(), ..Default::default() };
            with_spinner(output, "ending the sessions", client.revoke_sessions(request)).await?;
            format!("all sessions of {name} have ended")
        }
        RoleCommand::Show { name } => {
            let request = GetRoleRequest { role: name };
            let response = with_spinner(output, "asking", client.get_role(request)).await?;
            print_iam_role(&session, &response.role.context("the server sent no role")?).await?;
            return Ok(EXIT_SUCCESS);
        }
        RoleCommand::List { path_prefix } => {
            print_iam_role_list(&session, &path_prefix).await?;
            return Ok(EXIT_SUCCESS);
        }
        RoleCommand::Assume(args) => {
            assume_role(args, &session).await?;
            return Ok(EXIT_SUCCESS);
        }
    };
    print_success(output, text)?;
    Ok(EXIT_SUCCESS)
}

/// An IAM role, in the JSON output of `strongroom role show` and `role list`.
#[derive(Serialize)]
struct IamRoleView<'a> {
    role_name: &'a str,
    principal_id: &'a str,
    arn: &'a str,
    created_ms: u64,
    description: &'a str,
    max_session_seconds: u32,
    /// The managed policies that are attached to the role.
    policy_names: &'a [String],
    permissions_boundary: &'a str,
    /// The policy document that says who may assume the role.
    trust_policy: &'a str,
    inline_policy_names: &'a [String],
}

/// Converts a role for output, or returns `None` if the response lacks its principal.
fn iam_role_view(role: &proto::IamRole) -> Option<IamRoleView<'_>> {
    let principal = role.principal.as_ref()?;
    Some(IamRoleView {
        role_name: &principal.principal_name,
        principal_id: &principal.principal_id,
        arn: &principal.arn,
        created_ms: principal.created_ms,
        description: &role.description,
        max_session_seconds: role.max_session_seconds,
        policy_names: &principal.policy_names,
        permissions_boundary: &principal.permissions_boundary,
        trust_policy: &role.trust_policy,
        inline_policy_names: &principal.inline_policy_names,
    })
}

/// Prints a role's settings, trust policy and grants, for `strongroom role show`.
async fn print_iam_role(session: &CommandSession, role: &proto::IamRole) -> anyhow::Result<()> {
    let output = session.output;
    let principal = role.principal.clone().unwrap_or_default();
    let grants = with_spinner(
        output,
        "searching grants",
        strongroom_admin_workflows::review::grants(session, &principal),
    )
    .await?;
    let view = iam_role_view(role).context("the server sent no name of the role")?;
    if output.is_json() {
        return output.json(&entity::ViewWithGrants::new(view, &grants));
    }
    let plain = |text: &str| output.cell(text, CellTone::Plain);
    let or_none = |text: &str| plain(if text.is_empty() { "-" } else { text });
    let tags = role.principal.as_ref().map(user::tag_pairs).unwrap_or_default();
    output.show(&output.key_value_table([
        ("role", plain(view.role_name)),
        ("id", plain(view.principal_id)),
        ("ARN", plain(view.arn)),
        ("created", plain(&time_text(view.created_ms))),
        ("description", or_none(view.description)),
        ("longest session", plain(&format!("{} s", view.max_session_seconds))),
        ("policies", plain(&join_or_dash(view.policy_names))),
        ("inline", plain(&join_or_dash(view.inline_policy_names))),
        ("boundary", or_none(view.permissions_boundary)),
        ("tags", plain(&join_or_dash(&tags))),
    ]))?;
    output.print_text(view.trust_policy.trim_end())?;
    entity::print_principal_grants(session, &grants).await
}

async fn print_iam_role_list(session: &CommandSession, path_prefix: &str) -> anyhow::Result<()> {
    let output = session.output;
    let titles = ["ROLE", "POLICIES", "LONGEST SESSION", "DESCRIPTION"];
    let mut list = ListPrinter::new(output, "roles", &titles);
    let request = ListRolesRequest { path_prefix: path_prefix.to_owned(), ..<_>::default() };
    let mut pages = ListPages::new(session, "listing roles", request);
    while let Some(roles) = pages.next_page().await? {
        let roles: Vec<_> = roles.iter().filter_map(iam_role_view).collect();
        list.print_page(&roles, std::convert::identity, |role| {
            [
                output.cell(role.role_name, CellTone::Plain),
                output.cell(join_or_dash(role.policy_names), CellTone::Plain),
                output.cell(format!("{} s", role.max_session_seconds), CellTone::Plain),
                output.cell(role.description, CellTone::Faint),
            ]
        })?;
    }
    list.finish()
}

/// Fetches every IAM role whose path starts with `path_prefix`.
pub(super) async fn fetch_all_roles(
    session: &CommandSession,
    path_prefix: &str,
) -> anyhow::Result<Vec<proto::IamRole>> {
    let request = ListRolesRequest { path_prefix: path_prefix.to_owned(), ..<_>::default() };
    all_pages(session, "listing roles", request).await
}

/// Runs `role assume`: begins a session of an IAM role, as the caller or with an OIDC token, and
/// prints or stores its credentials.
async fn assume_role(args: AssumeArgs, session: &CommandSession) -> anyhow::Result<()> {
    let result_files =
        ResultFiles::open_and_test([(&args.token_out, FilePrivacy::Owner)], args.force.into())?;
    let output = session.output;
    let (role, session_name) = (args.role, args.session);
    let duration_seconds = args.duration.unwrap_or(0);
    let policy = args.policy.as_deref().map(read_document).transpose()?.unwrap_or_default();
    let mut response = if let Some(file) = &args.web_identity_token_file {
        let web_identity_token = files::read_secret_text(file)?.as_str().to_owned();
        let request = AssumeRoleWithWebIdentityRequest {
            role,
            session_name,
            web_identity_token,
            duration_seconds,
            policy,
            policy_arns: args.policy_arn,
        };
        let call = session.client.assume_role_with_web_identity(request);
        with_spinner(output, "beginning a session", call).await?
    } else {
        let request = AssumeRoleRequest {
            role,
            session_name,
            duration_seconds,
            external_id: args.external_id,
            policy,
            policy_arns: args.policy_arn,
            tags: args.tag,
            transitive_tag_keys: args.transitive_tag,
            source_identity: args.source_identity.unwrap_or_default(),
        };
        let call = session.client.assume_role(request);
        with_spinner(output, "beginning a session", call).await?
    };
    let token = Zeroizing::new(std::mem::take(&mut response.token));
    let secret = Zeroizing::new(std::mem::take(&mut response.secret_access_key));
    let line = Zeroizing::new(format!("{}\n", *token));
    result_files.deliver([line.as_bytes()], output, "token", |[shown]| {
        let token_file = args.token_out.as_ref().filter(|_| !shown);
        show_session(output, shown.then_some((&token, &secret)), token_file, &response)
    })
}

/// Prints a new session, with its secrets or with the file that contains its token.
fn show_session(
    output: Output,
    secrets: Option<(&Zeroizing<String>, &Zeroizing<String>)>,
    token_file: Option<&PathBuf>,
    response: &AssumeRoleResponse,
) -> anyhow::Result<()> {
    /// The temporary credentials of an assumed role, in the JSON output of
    /// `strongroom role assume`.
    #[derive(Serialize)]
    struct SessionSecretsView<'a> {
        /// The Strongroom token with which the role session authenticates.
        token: &'a str,
        access_key_id: &'a str,
        secret_access_key: &'a str,
        /// The session token that AWS clients send together with the temporary access key.
        session_token: &'a str,
    }
    /// The JSON output of `strongroom role assume`.
    #[derive(Serialize)]
    struct NewSessionView<'a> {
        /// The role session's temporary credentials, or `None` if its token was written to a file.
        #[serde(flatten)]
        secrets: Option<SessionSecretsView<'a>>,
        /// The file to which the role session's token was written, if any.
        #[serde(skip_serializing_if = "Option::is_none")]
        token_file: Option<&'a PathBuf>,
        /// The ARN of the assumed-role session.
        arn: &'a str,
        expires_ms: u64,
    }
    if output.is_json() {
        let secrets = secrets.map(|(token, secret_access_key)| SessionSecretsView {
            token,
            access_key_id: &response.access_key_id,
            secret_access_key,
            session_token: &response.session_token,
        });
        let (arn, expires_ms) = (response.arn.as_str(), response.expires_ms);
        return output.json(&NewSessionView { secrets, token_file, arn, expires_ms });
    }
    if let Some((token, _)) = secrets {
        output.print_text(Zeroizing::new(format!("token:    {}", **token)).as_str())?;
    }
    output.print_text(format!("session:  {}", response.arn))?;
    output.print_text(format!("expires:  {}", time_text(response.expires_ms)))?;
    if let Some(path) = token_file {
        eprintln!("The token is in {}.", path.display());
    }
    Ok(())
}
