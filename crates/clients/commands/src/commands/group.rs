//! `strongroom group`: manages groups of users.

use anyhow::Context as _;
use clap::Subcommand;
use serde::Serialize;
use strongroom_client::proto::{
    self, AddUserToGroupRequest, CreateGroupRequest, DeleteGroupRequest, GetGroupRequest,
    ListGroupsRequest, RemoveUserFromGroupRequest,
};

use crate::{
    commands::team::option::{TeamOption, warn_of_prefix},
    commands::{EXIT_SUCCESS, policy::print_success, user},
    connect::CommandSession,
    output::{CellTone, list::ListPrinter},
    progress::{await_change, with_spinner},
    times::time_text,
    workflows::{ListPages, all_pages},
};

#[derive(Subcommand)]
pub(crate) enum GroupCommand {
    /// Create a group
    #[command(after_help = "\
Example:
  strongroom group create shops
  strongroom policy attach orders --group shops
  strongroom group add shops shop-1")]
    Create {
        /// Name of the group
        name: String,
        /// Path in the ARN of the group, such as /teams/shop/
        #[arg(long)]
        path: Option<String>,
        #[command(flatten)]
        team: TeamOption,
    },
    /// Show a group, and its members
    Show {
        /// Name of the group
        name: String,
    },
    /// List groups
    List {
        /// Only groups whose path has this prefix, such as /teams/shop/
        #[arg(long, value_name = "PATH", default_value = "", hide_default_value = true)]
        path_prefix: String,
    },
    /// Delete a group that has no members or policies
    Delete {
        /// Name of the group
        name: String,
    },
    /// Add a user to a group
    Add {
        /// Name of the group
        group: String,
        /// Name or id of the user
        user: String,
    },
    /// Remove a user from a group
    Remove {
        /// Name of the group
        group: String,
        /// Name or id of the user
        user: String,
    },
}

/// A group of users, in the JSON output of `strongroom group list` and `group show`.
#[derive(Serialize)]
struct GroupListItem<'a> {
    group_name: &'a str,
    /// The managed policies that are attached to the group.
    policy_names: &'a [String],
    /// The number of users in the group.
    members: u64,
    created_ms: u64,
    arn: &'a str,
    inline_policy_names: &'a [String],
}

impl<'a> From<&'a proto::Group> for GroupListItem<'a> {
    fn from(group: &'a proto::Group) -> Self {
        Self {
            group_name: &group.group_name,
            policy_names: &group.policy_names,
            members: group.members,
            created_ms: group.created_ms,
            arn: &group.arn,
            inline_policy_names: &group.inline_policy_names,
        }
    }
}

/// Runs a subcommand of `strongroom group`.
pub(crate) async fn run(command: GroupCommand, session: CommandSession) -> anyhow::Result<u8> {
    let CommandSession { client, output, .. } = &session;
    let output = *output;
    let text = match command {
        GroupCommand::Create { name, path, team } => {
            let request = CreateGroupRequest {
                group_name: name.clone(),
                path: team.path(&session, &name, path).await?,
                tags: Vec::new(),
            };
            with_spinner(output, "creating the group", client.create_group(request)).await?;
            warn_of_prefix(&session, &format!("group/{name}")).await;
            format!("{name} is created")
        }
        GroupCommand::Delete { name } => {
            let request = DeleteGroupRequest { group_name: name.clone() };
            with_spinner(output, "deleting the group", client.delete_group(request)).await?;
            format!("{name} is deleted")
        }
        GroupCommand::Add { group, user } => {
            let (group_name, principal) = (group.clone(), user.clone());
            let request = AddUserToGroupRequest { group_name, principal };
            await_change(output, "adding the user", client.add_user_to_group(request)).await?;
            format!("{user} belongs to {group}")
        }
        GroupCommand::Remove { group, user } => {
            let (group_name, principal) = (group.clone(), user.clone());
            let request = RemoveUserFromGroupRequest { group_name, principal };
            let response =
                await_change(output, "removing the user", client.remove_user_from_group(request))
                    .await?;
            let belongs = if response.unchanged { "does not belong" } else { "no longer belongs" };
            format!("{user} {belongs} to {group}")
        }
        GroupCommand::Show { name } => {
            show_group(&session, name).await?;
            return Ok(EXIT_SUCCESS);
        }
        GroupCommand::List { path_prefix } => {
            print_user_groups(&session, path_prefix).await?;
            return Ok(EXIT_SUCCESS);
        }
    };
    print_success(output, text)?;
    Ok(EXIT_SUCCESS)
}

/// Prints a user group's policies and members.
async fn show_group(session: &CommandSession, name: String) -> anyhow::Result<()> {
    /// The field that follows the members in the JSON output of `strongroom group show`.
    #[derive(Serialize)]
    struct GroupDetailsView<'a> {
        group: GroupListItem<'a>,
    }
    let CommandSession { client, output, .. } = session;
    let request = GetGroupRequest { group_name: name.clone() };
    let response = with_spinner(*output, "asking", client.get_group(request)).await?;
    let group = response.group.context("the server sent no group")?;
    output.print_text(format!("policies: {}", join_or_dash(&group.policy_names)))?;
    output.print_text(format!("inline:   {}", join_or_dash(&group.inline_policy_names)))?;
    let members = proto::ListUsersRequest { group_name: name, ..<_>::default() };
    user::print_user_list(session, members, &GroupDetailsView { group: (&group).into() }).await
}

/// Joins names with commas, or returns `-` if there are none.
pub(super) fn join_or_dash(names: &[String]) -> String {
    if names.is_empty() { "-".to_owned() } else { names.join(", ") }
}

/// Fetches every group of users whose IAM path starts with `path_prefix`.
pub(super) async fn fetch_all_groups(
    session: &CommandSession,
    path_prefix: &str,
) -> anyhow::Result<Vec<proto::Group>> {
    let request = ListGroupsRequest { path_prefix: path_prefix.to_owned(), ..<_>::default() };
    all_pages(session, "listing groups", request).await
}

async fn print_user_groups(session: &CommandSession, path_prefix: String) -> anyhow::Result<()> {
    let output = session.output;
    let mut list = ListPrinter::new(output, "groups", &["GROUP", "MEMBERS", "POLICIES", "CREATED"]);
    let request = ListGroupsRequest { path_prefix, ..<_>::default() };
    let mut pages = ListPages::new(session, "listing groups", request);
    while let Some(groups) = pages.next_page().await? {
        list.print_page(&groups, GroupListItem::from, |group| {
            [
                output.cell(&group.group_name, CellTone::Plain),
                output.cell(group.members, CellTone::Plain),
                output.cell(join_or_dash(&group.policy_names), CellTone::Plain),
                output.cell(time_text(group.created_ms), CellTone::Faint),
            ]
        })?;
    }
    list.finish()
}
