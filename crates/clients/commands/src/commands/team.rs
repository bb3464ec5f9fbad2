//! `strongroom team`: creates and lists teams, and shares keys with them.

mod boundary;
pub(crate) mod option;
mod outsiders;

use std::path::PathBuf;

use anyhow::{Context as _, anyhow, bail, ensure};
use clap::{Args, Subcommand};
use serde_json::json;
use strongroom_admin_workflows::{
    credentials,
    key_search::UncheckedKeys,
    names::find_principal_unless_deleted,
    plans::Plan,
    teams::{self, parse_team_name},
};
use strongroom_client::proto::{attach_policy_request::Holder, *};
use strongroom_policy::{Team, TeamBoundary};

pub(crate) use self::outsiders::outsider_warnings;
use crate::{
    commands::{EXIT_SUCCESS, group, policy, role, token, user},
    connect::CommandSession,
    files::FilePrivacy,
    output::{CellTone, list::ListPrinter},
    result_files::ResultFiles,
    times::span_seconds,
    workflows::ListPages,
};

#[derive(Subcommand)]
pub(crate) enum TeamCommand {
    /// Create a team with a lead, or add a lead to an existing team
    Create(CreateArgs),
    /// List teams, and the keys that are shared with them
    List,
    /// Let a team use, but not manage, a key that it does not own
    Share {
        #[command(flatten)]
        key: boundary::SharedKeyArgs,
        /// Operation to allow, such as Verify; may be repeated. Replaces the operations that were
        /// shared before
        #[arg(long, value_name = "NAME", value_delimiter = ',', required = true)]
        operation: Vec<String>,
    },
    /// Stop sharing a key with a team
    Unshare {
        #[command(flatten)]
        key: boundary::SharedKeyArgs,
        /// Stop sharing only this operation; may be repeated [default: every operation]
        #[arg(long, value_name = "NAME", value_delimiter = ',')]
        operation: Vec<String>,
    },
    /// Give a team created by an older release the permissions that new teams get
    Update {
        /// Name of the team
        #[arg(value_parser = parse_team_name)]
        name: Team,
    },
}

#[derive(Args)]
#[command(after_help = "\
For example, the team shop owns the keys with the tag team=shop, the aliases shop/..., and the
users, roles, groups and policies named shop-... on the path /teams/shop/. Its lead manages
these, and nothing else. If a second person must approve, run the command again
afterwards. See docs/security/teams.md.")]
pub(crate) struct CreateArgs {
    /// Name of the team
    #[arg(value_parser = parse_team_name)]
    name: Team,
    /// User who leads the team [default: NAME-lead]
    #[arg(long, value_name = "USER")]
    lead: Option<String>,
    /// Let the team take over existing keys that already have its tag
    #[arg(long)]
    adopt_keys: bool,
    /// How long the lead's token is valid
    #[arg(long = "duration", value_name = "SPAN", default_value = "90d", value_parser = span_seconds)]
    ttl: u64,
    /// Write the lead's token to this file, instead of showing it
    #[arg(long, value_name = "FILE")]
    token_out: Option<PathBuf>,
    /// Replace that file if it exists
    #[arg(long, requires = "token_out")]
    force: bool,
    /// If a user with the lead's name was deleted, create a new one
    #[arg(long)]
    reuse_name: bool,
}

/// Runs a subcommand of `strongroom team`.
pub(crate) async fn run(command: TeamCommand, session: CommandSession) -> anyhow::Result<u8> {
    let result_line = match command {
        TeamCommand::Create(args) => {
            return create_team(args, &session).await.map(|()| EXIT_SUCCESS);
        }
        TeamCommand::List => return print_team_list(&session).await.map(|()| EXIT_SUCCESS),
        TeamCommand::Share { key, operation } => {
            boundary::share_key_with_team(key, &operation, &session).await?
        }
        TeamCommand::Unshare { key, operation } => {
            return boundary::unshare_key_with_team(key, &operation, &session).await;
        }
        TeamCommand::Update { name } => boundary::update_team(&name, &session).await?,
    };
    policy::print_success(session.output, result_line).map(|()| EXIT_SUCCESS)
}

/// Warns of users, roles, groups, policies and aliases that have a team's name prefix, but are not
/// in the team.
async fn warn_of_outsiders(team: &Team, session: &CommandSession) {
    let warnings = outsider_warnings(session, Some(team)).await;
    for warning in warnings
        .unwrap_or_else(|error| vec![format!("names outside the team were not checked: {error:#}")])
    {
        eprintln!("warning: {warning}");
    }
}

/// Creates a team with its policy, its lead and the lead's token. Skips the policy and the lead if
/// an earlier run created them.
async fn create_team(args: CreateArgs, session: &CommandSession) -> anyhow::Result<()> {
    let output = session.output;
    let team = &args.name;
    let prefix = team.name_prefix();
    let lead = args.lead.unwrap_or_else(|| format!("{prefix}lead"));
    ensure!(
        lead.starts_with(&prefix),
        "names in the team begin with {prefix}: give --lead {prefix}{lead}"
    );
    strongroom_base::fields::check_principal_name(&lead)
        .map_err(|problem| anyhow!("--lead {problem}"))?;
    let result_files =
        ResultFiles::open_and_test([(&args.token_out, FilePrivacy::Owner)], args.force.into())?;

    let present = find_principal_unless_deleted(session, &lead, args.reuse_name).await?;
    let policy_name = team.policy_name();
    ensure!(
        present.as_ref().is_none_or(
            |user| user.permissions_boundary == policy_name && user.arn.contains(&team.path())
        ),
        "there is a user {lead} outside the team: choose another name with --lead"
    );

    let mut new_policy = None;
    if !fetch_all_teams(session).await?.contains(team) {
        require_unclaimed(team, args.adopt_keys, session).await?;
        new_policy = Some(team_policy_request(team, session).await?);
    }
    let new_lead = present.is_none().then(|| CreateUserRequest {
        principal_name: lead.clone(),
        path: team.path(),
        permissions_boundary: policy_name.clone(),
        tags: Vec::new(),
    });
    let has_rights = present.as_ref().is_some_and(|user| user.policy_names.contains(&policy_name));
    let holder = Some(Holder::Principal(lead.clone()));
    let rights = (!has_rights).then_some(AttachPolicyRequest { policy_name, holder });
    let role = Role::Policy.into();
    let fixed_role = present.is_none().then(|| AttachRoleRequest { principal: lead.clone(), role });
    let token =
        CreateTokenRequest { principal_name: lead, role, ttl_seconds: args.ttl, ..<_>::default() };
    // Somebody may have detached an existing lead's role on purpose, which `create_token` respects.
    let is_token_planned = present.is_none_or(|user| user.roles.contains(&role));

    let mut plan = Plan::default();
    plan.add(&new_policy);
    plan.add(&new_lead);
    plan.add(&rights);
    plan.add(&fixed_role);
    plan.add(is_token_planned.then_some(&token));
    let mut run = plan.start(session).await?;
    if let Some(request) = new_policy {
        run.send(session, request).await.context("can't create the team's policy")?;
        warn_of_outsiders(team, session).await;
    }
    if let Some(request) = new_lead {
        run.send(session, request).await.context("can't create the lead")?;
    }
    if let Some(request) = rights {
        run.send(session, request).await.context("can't give the lead its rights")?;
    }
    if let Some(request) = fixed_role {
        run.send(session, request).await.context("can't create the lead's token")?;
    }
    let made = match is_token_planned {
        true => run.send(session, token).await,
        false => credentials::create_token(session, token).await,
    };
    let made = made.context("can't create the lead's token")?;
    token::deliver_new_token(made, result_files, args.token_out.as_ref(), output)?;
    let name = team.name();
    output.print_text(format!(
        "\nThe lead's first key: strongroom key create --alias {name}/first --tag team={name}"
    ))
}

/// Returns the request for the policy that defines a team: its members' permissions boundary, and
/// its leads' rights.
async fn team_policy_request(
    team: &Team,
    session: &CommandSession,
) -> anyhow::Result<CreatePolicyRequest> {
    let arn = session.client.who_am_i(WhoAmIRequest {}).await?.arn;
    let [_, partition, _, _, account, ..] = arn.split(':').collect::<Vec<_>>()[..] else {
        bail!("the server sent no ARN");
    };
    Ok(CreatePolicyRequest {
        policy_name: team.policy_name(),
        document: team.initial_policy(partition, account),
        path: Team::ROOT.to_owned(),
        description: format!("Boundary of the team {}, and the rights of its leads", team.name()),
        tags: vec![Tag { tag_key: Team::RESERVED_TAG.to_owned(), tag_value: String::new() }],
    })
}

/// Fails if anything already exists on the team's path or, unless `adopts_keys` is set, if a key
/// has its tag. The lead must not accidentally gain control of something that others rely on.
async fn require_unclaimed(
    team: &Team,
    adopts_keys: bool,
    session: &CommandSession,
) -> anyhow::Result<()> {
    let path = team.path();
    let users = ListUsersRequest { path_prefix: path.clone(), ..<_>::default() };
    let on_path = user::fetch_matching_users(session, &users).await?.len()
        + role::fetch_all_roles(session, &path).await?.len()
        + group::fetch_all_groups(session, &path).await?.len()
        + policy::fetch_all_policies(session, &path).await?.len();
    ensure!(
        on_path == 0,
        "users, roles, groups or policies are on {path} already ({on_path} in all): choose another name"
    );

    if adopts_keys { Ok(()) } else { require_no_tagged_keys(session, team).await }
}

/// Refuses a new team if a key already has its tag.
async fn require_no_tagged_keys(session: &CommandSession, team: &Team) -> anyhow::Result<()> {
    let name = team.name();
    // Search by words rather than by tag: like policy conditions, and unlike a tag filter, this also
    // matches `Team` for `team`.
    let filter = Some(KeyFilter { text: format!("{}={name}", Team::TAG), ..<_>::default() });
    let mut request = ListKeysRequest { filter, ..<_>::default() };
    let mut unchecked = UncheckedKeys::default();
    loop {
        let page = session.client.list_keys(request.clone()).await?;
        unchecked.add(&page.unchecked_keys);
        for KeyListEntry { key_id, .. } in page.keys {
            let request = ListResourceTagsRequest { key_id: key_id.clone(), ..<_>::default() };
            let tags = session.client.list_resource_tags(request).await?.tags;
            ensure!(
                !teams::has_tag(team, &tags),
                "the lead could use and delete the key {key_id}, and others with its tag: see \
                 `strongroom key list team={name}`. If that is meant, add --adopt-keys"
            );
        }
        request.marker = page.next_marker;
        if request.marker.is_empty() {
            break;
        }
    }
    // Refusing would let one key with a narrow policy prevent every new team.
    if unchecked.count() > 0 {
        eprintln!(
            "warning: keys with the tag team={name} will belong to the team, and {unchecked}"
        );
    }
    Ok(())
}

async fn fetch_all_teams(session: &CommandSession) -> anyhow::Result<Vec<Team>> {
    let mut policies = policy::fetch_all_policies(session, Team::ROOT).await?;
    policies.sort_by(|one, other| one.policy_name.cmp(&other.policy_name));
    Ok(policies.iter().filter_map(teams::team_of_policy).collect())
}

async fn print_team_list(session: &CommandSession) -> anyhow::Result<()> {
    let titles = ["TEAM", "PATH", "BOUNDARY", "SHARED KEYS"];
    let mut list = ListPrinter::new(session.output, "teams", &titles);
    let request = ListPoliciesRequest { path_prefix: Team::ROOT.to_owned(), ..<_>::default() };
    let mut pages = ListPages::new(session, "listing policies", request);
    let is_of_team = |policy: &Policy| teams::team_of_policy(policy).is_some();
    while let Some(mut policies) = pages.next_part(is_of_team).await? {
        policies.sort_by(|one, other| one.policy_name.cmp(&other.policy_name));
        // Each team takes a call, so the first ones are shown before all are read.
        for policies in policies.chunks(100) {
            print_teams(session, &mut list, policies).await?;
        }
    }
    list.finish()
}

/// Prints the teams that have these policies, with the keys that are shared with each.
async fn print_teams(
    session: &CommandSession,
    list: &mut ListPrinter,
    policies: &[Policy],
) -> anyhow::Result<()> {
    let mut rows = Vec::new();
    for team in policies.iter().filter_map(teams::team_of_policy) {
        // Ignore errors, because listing teams must work without permission to read policies.
        let policy = crate::workflows::look_up(&session.client, teams::policy_request(&team)).await;
        let policy = policy.ok().flatten().and_then(|response| response.policy);
        let shares = policy.and_then(|policy| {
            TeamBoundary::new(&team, &policy.arn, &policy.document).shares().ok()
        });
        let view = json!({
            "name": team.name(), "path": team.path(), "policy_name": team.policy_name(),
            "shared_keys": shares,
        });
        let shares = shares.map_or("unknown".to_owned(), |shares| {
            let each = shares
                .into_iter()
                .map(|(key, actions)| format!("{key} ({})", Vec::from_iter(actions).join(" ")));
            group::join_or_dash(&Vec::from_iter(each))
        });
        let cells = [team.name(), &team.path(), &team.policy_name(), &shares]
            .map(|text| session.output.cell(text, CellTone::Plain));
        rows.push((view, cells));
    }
    list.print_page(&rows, |(view, _)| view, |(_, cells)| cells.clone())
}
