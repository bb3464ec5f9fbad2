//! `strongroom user`: manages users and their credentials.

mod certificate_login;

use std::collections::BTreeMap;

use anyhow::Context as _;
use clap::{Subcommand, ValueEnum};
use serde::Serialize;
use serde_json::json;
use strongroom_admin_workflows::{
    Calls as _, credentials,
    optional::Optional,
    removal::{EndState, Outcome},
    review,
};
use strongroom_client::proto::{
    self, CreateUserRequest, DeleteUserRequest, GetUserRequest, ListUsersRequest,
    RevokeSessionsRequest, Tag, TagUserRequest, UntagUserRequest,
};
use strongroom_operations::Reason;

use crate::{
    commands::{
        EXIT_SUCCESS, entity,
        group::join_or_dash,
        key::tag::parse_tag,
        policy::print_success,
        team::option::{TeamOption, warn_of_prefix},
    },
    connect::CommandSession,
    names,
    output::{CellTone, list::ListPrinter},
    progress::{await_change, with_spinner},
    removal,
    times::time_text,
    workflows,
};

#[derive(Subcommand)]
pub(crate) enum UserCommand {
    /// List the tokens and access keys of a user, and its recent sessions
    Credentials {
        /// Name or id of the user, role/NAME, or the id of one of its access keys or tokens
        user: String,
    },
    /// Revoke a user's credentials; after a theft, use `lock-out` instead
    #[command(after_help = "\
This revokes all of the user's tokens, deactivates its access keys, turns off its certificate login,
and ends its sessions. The exit code is 3 if one of them still works, or if that can't be checked.")]
    Revoke {
        /// Name or id of the user
        user: String,
    },
    /// Lift a lock-out; the user's earlier credentials stay invalid
    Unlock {
        /// Name or id of the user, or PROVIDER#SUBJECT
        user: String,
    },
    /// Revoke the sessions that a user started; other users' sessions stay valid
    RevokeSessions {
        /// Name or id of the user
        user: String,
    },
    /// Create a user without any permissions; `token create` also creates users
    Create {
        /// Name of the user
        name: String,
        /// Path in the ARN of the user, such as /team/
        #[arg(long, value_name = "PATH")]
        path: Option<String>,
        #[command(flatten)]
        limits: entity::BoundaryAndTagArgs,
        #[command(flatten)]
        team: TeamOption,
    },
    /// Delete a user that has no policies, groups or access keys, and revoke its tokens
    Delete {
        /// Name or id of the user
        user: String,
    },
    /// Set whether a user can authenticate with only a client certificate
    CertificateLogin {
        /// Name or id of the user; the certificate must have the user's name
        user: String,
        /// Whether the user can call with a client certificate and no token
        state: OnOffArg,
        /// Accept only this certificate, and others that were added with this option. Required if
        /// the user reuses a deleted user's name
        #[arg(long, value_name = "ID")]
        certificate_id: Option<String>,
    },
    /// Show a user with its roles, policies, groups and tags
    Show {
        /// Name or id of the user
        user: String,
    },
    /// List users
    List {
        /// Only members of this group
        #[arg(long, value_name = "NAME", default_value = "")]
        group: String,
        /// Only users that have this policy attached directly
        #[arg(long, value_name = "NAME", default_value = "")]
        policy: String,
        /// Only users whose path has this prefix, such as /teams/shop/
        #[arg(long, value_name = "PATH", default_value = "", hide_default_value = true)]
        path_prefix: String,
    },
    /// Set tags of a user; policies can refer to them
    Tag {
        /// Name or id of the user
        user: String,
        /// Tags to set
        #[arg(value_name = "NAME=VALUE", required = true, value_parser = parse_tag)]
        tags: Vec<Tag>,
    },
    /// Remove tags from a user
    Untag {
        /// Name or id of the user
        user: String,
        /// Names of the tags
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
}

/// A setting that is on or off.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum OnOffArg {
    /// Turn the setting on
    On,
    /// Turn the setting off
    Off,
}

/// A user, in the JSON output of `strongroom user show`, `user list` and `group show`.
#[derive(Serialize)]
pub(super) struct UserView<'a> {
    principal_id: &'a str,
    principal_name: &'a str,
    arn: &'a str,
    created_ms: u64,
    /// The user's fixed roles, such as `administrator` or `auditor`.
    roles: Vec<&'static str>,
    /// The managed policies that are attached to the user.
    policy_names: &'a [String],
    group_names: &'a [String],
    permissions_boundary: &'a str,
    tags: BTreeMap<&'a str, &'a str>,
    /// Whether a client certificate alone authenticates the user.
    certificate_login: bool,
    inline_policy_names: &'a [String],
    /// Whether the user is locked out, as by `strongroom lock-out`.
    locked: bool,
}

impl<'a> From<&'a proto::User> for UserView<'a> {
    fn from(user: &'a proto::User) -> Self {
        let tag = |tag: &'a Tag| (tag.tag_key.as_str(), tag.tag_value.as_str());
        Self {
            principal_id: &user.principal_id,
            principal_name: &user.principal_name,
            arn: &user.arn,
            created_ms: user.created_ms,
            roles: user.roles.iter().map(|role| names::fixed_role_name(*role)).collect(),
            policy_names: &user.policy_names,
            group_names: &user.group_names,
            permissions_boundary: &user.permissions_boundary,
            tags: user.tags.iter().map(tag).collect(),
            certificate_login: user.certificate_login,
            inline_policy_names: &user.inline_policy_names,
            locked: user.locked,
        }
    }
}

/// Lists a user's fixed roles, such as `administrator`, separated by commas, or returns `-` if
/// there are none.
fn fixed_roles_text(user: &proto::User) -> String {
    join_or_dash(
        &user.roles.iter().map(|role| names::fixed_role_name(*role).to_owned()).collect::<Vec<_>>(),
    )
}

/// Runs a subcommand of `strongroom user`.
pub(crate) async fn run(command: UserCommand, session: CommandSession) -> anyhow::Result<u8> {
    let CommandSession { client, output, .. } = &session;
    let output = *output;
    match command {
        UserCommand::Create { name, path, limits, team } => {
            let request = CreateUserRequest {
                principal_name: name.clone(),
                path: team.path(&session, &name, path).await?,
                permissions_boundary: team.boundary(limits.boundary),
                tags: limits.tag,
            };
            with_spinner(output, "creating the user", client.create_user(request)).await?;
            warn_of_prefix(&session, &name).await;
            print_success(output, format!("{name} is created"))?;
        }
        UserCommand::Credentials { user } => show_user_credentials(&session, &user).await?,
        UserCommand::Revoke { user } => return revoke_credentials(&user, &session).await,
        UserCommand::Unlock { user } => {
            await_change(
                output,
                "unlocking",
                client.unlock(proto::UnlockRequest { principal: user.clone() }),
            )
            .await?;
            print_success(
                output,
                format!("{user} is not locked out, and can get new credentials"),
            )?;
        }
        UserCommand::RevokeSessions { user } => {
            let request = RevokeSessionsRequest { user: user.clone(), ..Default::default() };
            with_spinner(output, "revoking", client.revoke_sessions(request)).await?;
            print_success(output, format!("the sessions that {user} began have ended"))?;
        }
        UserCommand::Delete { user } => {
            let request = DeleteUserRequest { principal: user.clone(), ..Default::default() };
            with_spinner(output, "deleting the user", client.delete_user(request)).await?;
            print_success(output, format!("{user} is deleted"))?;
        }
        UserCommand::CertificateLogin { user, state, certificate_id } => {
            certificate_login::set_certificate_login(
                &session,
                &user,
                state == OnOffArg::On,
                certificate_id,
            )
            .await?;
        }
        UserCommand::Show { user } => {
            let request = GetUserRequest { principal: user };
            let response = with_spinner(output, "asking", client.get_user(request)).await?;
            print_user_details(&session, &response.user.context("the server sent no user")?)
                .await?;
        }
        UserCommand::List { group, policy, path_prefix } => {
            require_group_and_policy(&session, &group, &policy).await?;
            let filter = ListUsersRequest {
                group_name: group,
                policy_name: policy,
                path_prefix,
                ..<_>::default()
            };
            print_user_list(&session, filter, &serde_json::Map::new()).await?;
        }
        UserCommand::Tag { user, tags } => {
            let request = TagUserRequest { principal: user.clone(), tags };
            await_change(output, "tagging the user", client.tag_user(request)).await?;
            print_success(output, format!("{user} has the tags"))?;
        }
        UserCommand::Untag { user, names } => {
            let request = UntagUserRequest { principal: user.clone(), tag_keys: names };
            let response =
                await_change(output, "removing the tags", client.untag_user(request)).await?;
            let has = if response.unchanged { "does not have" } else { "no longer has" };
            print_success(output, format!("{user} {has} the tags"))?;
        }
    }
    Ok(EXIT_SUCCESS)
}

/// Runs `user revoke`. The exit code says whether every credential and session has ended.
async fn revoke_credentials(name: &str, session: &CommandSession) -> anyhow::Result<u8> {
    let (output, user) = (session.output, workflows::fetch_principal(session, name).await?);
    let revoked = with_spinner(output, "revoking", credentials::revoke_all(session, &user)).await?;
    output
        .print_text(format!("credentials of {name} that were revoked: {}", revoked.credentials))?;
    let end_state = EndState::NoCredentials { user: user.principal_id };
    let mut report = removal::check(session, Some(&end_state)).await;
    if !revoked.has_ended_sessions {
        report.outcome = Outcome::NotReached;
    }
    removal::finish(session, &report, Vec::from_iter(revoked.warning()))
}

/// Prints a user's tokens, access keys and recent sessions. `name` may also identify one of the
/// user's credentials.
async fn show_user_credentials(session: &CommandSession, name: &str) -> anyhow::Result<()> {
    let output = session.output;
    let owner = credentials::find_credential_owner(session, name).await;
    if let Some(owner) = &owner {
        output.print_text(format!("{name} is a credential of {owner}\n"))?;
    }
    let user = workflows::fetch_principal(session, owner.as_deref().unwrap_or(name)).await?;
    let tokens = credentials::tokens(session, &user).await?;
    let keys = match user.arn.contains(":role/") {
        true => Vec::new(),
        false => super::access_key::list_for_user(session, user.principal_id.clone()).await?,
    };
    let mut sessions = Vec::new();
    let recent =
        match credentials::sessions(&Optional(session), &user, crate::times::unix_ms()).await {
            Err(error) if CommandSession::reason(&error) == Reason::AccessDenied => None,
            recent => Some(recent?),
        };
    let sessions_are_known = recent.is_some();
    if recent.as_ref().is_some_and(|recent| recent.is_cut_short) {
        eprintln!(
            "warning: earlier sessions may be missing. Find them with `strongroom audit list \
             --operation AssumeRole --operation AssumeRoleWithWebIdentity --since 12h --all`"
        );
    }
    for it in recent.into_iter().flat_map(|recent| recent.latest) {
        let role =
            strongroom_admin_workflows::names::find_principal(&Optional(session), &it.role_id)
                .await
                .ok()
                .flatten();
        sessions.push((
            role.map_or(it.role_id, |role| role.principal_name),
            it.name,
            it.event.committed_ms,
        ));
    }
    if output.is_json() {
        let view =
            |(role, name, began)| json!({ "role": role, "session_name": name, "began_ms": began });
        return output.json(&json!({
            "tokens": Vec::from_iter(tokens.iter().map(crate::views::TokenMetadataView::from)),
            "access_keys": keys,
            "certificate_login": user.certificate_login,
            "sessions": Vec::from_iter(sessions.into_iter().map(view)),
            "sessions_are_known": sessions_are_known,
            "user": user.principal_name,
        }));
    }
    let may_have_any = tokens.iter().any(|token| token.valid)
        || keys.iter().any(|key| key.active)
        || user.certificate_login
        || !sessions.is_empty()
        || !sessions_are_known;
    super::token::print_token_table(output, &tokens)?;
    output.print_text("")?;
    super::access_key::print_access_keys(output, keys)?;
    let mut table = output.table(["SESSION OF THE LAST 12 HOURS", "ROLE", "BEGAN"]);
    for (role, name, began) in sessions {
        table
            .add_row([name, role, time_text(began)].map(|text| output.cell(text, CellTone::Plain)));
    }
    output.print_text("")?;
    if sessions_are_known {
        output.show(&table)?;
    } else {
        output
            .print_text("You may not search for sessions. `strongroom lock-out` ends them, too.")?;
    }
    if user.certificate_login {
        output.print_text("\nA client certificate with the user's name is accepted, too.")?;
    }
    if may_have_any {
        eprintln!("\n`strongroom user revoke {}` revokes them all.", user.principal_name);
    }
    Ok(())
}

async fn print_user_details(session: &CommandSession, user: &proto::User) -> anyhow::Result<()> {
    let output = session.output;
    let grants = with_spinner(output, "searching grants", review::grants(session, user)).await?;
    if output.is_json() {
        return output.json(&entity::ViewWithGrants::new(UserView::from(user), &grants));
    }
    let plain = |text: &str| output.cell(text, CellTone::Plain);
    let boundary = Some(user.permissions_boundary.as_str()).filter(|name| !name.is_empty());
    let certificate_login = if user.certificate_login { "enough" } else { "not enough" };
    output.show(&output.key_value_table([
        ("user", plain(&user.principal_name)),
        ("id", plain(&user.principal_id)),
        ("ARN", plain(&user.arn)),
        ("created", plain(&time_text(user.created_ms))),
        ("roles", plain(&fixed_roles_text(user))),
        ("policies", plain(&join_or_dash(&user.policy_names))),
        ("inline", plain(&join_or_dash(&user.inline_policy_names))),
        ("groups", plain(&join_or_dash(&user.group_names))),
        ("boundary", plain(boundary.unwrap_or("-"))),
        ("tags", plain(&join_or_dash(&tag_pairs(user)))),
        ("certificate", plain(certificate_login)),
    ]))?;
    if user.locked {
        output.print_text("\nThe user is locked out.")?;
    }
    entity::print_principal_grants(session, &grants).await
}

/// Formats a user's tags as `KEY=VALUE`.
pub(super) fn tag_pairs(user: &proto::User) -> Vec<String> {
    user.tags.iter().map(|tag| format!("{}={}", tag.tag_key, tag.tag_value)).collect()
}

/// Lists all users, or only those in `group` or with `policy` if these are not empty.
pub(super) async fn fetch_all_users(
    session: &CommandSession,
    group: &str,
    policy: &str,
) -> anyhow::Result<Vec<proto::User>> {
    let filter = ListUsersRequest {
        group_name: group.to_owned(),
        policy_name: policy.to_owned(),
        ..<_>::default()
    };
    fetch_matching_users(session, &filter).await
}

/// Fetches all pages of the users that match a filter by group, policy or IAM path.
pub(super) async fn fetch_matching_users(
    session: &CommandSession,
    filter: &ListUsersRequest,
) -> anyhow::Result<Vec<proto::User>> {
    workflows::all_pages(session, "listing users", filter.clone()).await
}

/// Fails if a filter of `user list` names nothing, because its empty list would look like a result.
async fn require_group_and_policy(
    session: &CommandSession,
    group: &str,
    policy: &str,
) -> anyhow::Result<()> {
    if !group.is_empty() {
        let request = proto::GetGroupRequest { group_name: group.to_owned() };
        workflows::look_up(&session.client, request).await?;
    }
    if !policy.is_empty() {
        let request = proto::GetPolicyRequest { policy_name: policy.to_owned() };
        workflows::look_up(&session.client, request).await?;
    }
    Ok(())
}

/// Prints the users that match a filter. In JSON, the fields of `further_fields` follow them.
pub(super) async fn print_user_list(
    session: &CommandSession,
    filter: ListUsersRequest,
    further_fields: &impl Serialize,
) -> anyhow::Result<()> {
    let output = session.output;
    let mut list = ListPrinter::new(output, "users", &["USER", "ROLES", "POLICIES", "GROUPS"]);
    let mut pages = workflows::ListPages::new(session, "listing users", filter);
    while let Some(users) = pages.next_page().await? {
        list.print_page(&users, UserView::from, |user| {
            if user.locked {
                eprintln!("note: {} is locked out", crate::output::printable(&user.principal_name));
            }
            [
                output.cell(&user.principal_name, CellTone::Plain),
                output.cell(fixed_roles_text(user), CellTone::Plain),
                output.cell(join_or_dash(&user.policy_names), CellTone::Plain),
                output.cell(join_or_dash(&user.group_names), CellTone::Plain),
            ]
        })?;
    }
    list.finish_with(further_fields)
}
