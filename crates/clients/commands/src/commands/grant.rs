//! `strongroom grant`: creates, lists, revokes and retires grants on keys.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use serde::Serialize;
use strongroom_admin_workflows::{
    Calls as _,
    grants::{self, GrantSelection},
    removal::Outcome,
};
use strongroom_client::proto::{
    CreateGrantRequest, GrantConstraints, GrantListEntry, ListGrantsRequest,
    ListRetirableGrantsRequest, RetireGrantRequest, RevokeGrantRequest,
};

use crate::{
    commands::{EXIT_SUCCESS, group::join_or_dash, policy::print_success},
    connect::CommandSession,
    context,
    failure::UnfinishedCommand,
    output::{CellTone, list::ListPrinter, printable},
    progress::{await_change, with_spinner},
    removal,
    times::time_text,
};

#[derive(Subcommand)]
pub(crate) enum GrantCommand {
    /// Let a user perform some operations with a key; this works on every node at once
    Create(CreateArgs),
    /// List the grants of a key, or those that a user can retire
    List(ListArgs),
    /// Revoke a grant, or the grants of a user; they stop working on every node at once
    Revoke(RevokeArgs),
    /// Retire a grant that you no longer need
    Retire {
        /// Key id, alias, or ARN
        key_id: String,
        /// Id of the grant
        grant_id: String,
    },
}

#[derive(Args)]
#[command(after_help = "\
Example:
  strongroom grant create orders --user shop \\
    --operation Decrypt --operation GenerateDataKey --context-subset tenant=a")]
pub(crate) struct CreateArgs {
    /// Key id, alias, or ARN
    key_id: String,
    /// Name of the user, an ARN, or the name of a service
    #[arg(long = "user", value_name = "NAME")]
    grantee: String,
    /// Operation by its name in AWS KMS, such as Decrypt; may be repeated
    #[arg(long, value_name = "NAME", required = true, value_delimiter = ',')]
    operation: Vec<String>,
    /// Who can retire the grant, besides administrators
    #[arg(long, value_name = "NAME", default_value = "")]
    retiring_principal: String,
    #[command(flatten)]
    context: ContextArgs,
    /// A name for the grant. If you repeat the command with that name, you get the same grant
    #[arg(long, default_value = "")]
    name: String,
}

#[derive(Args)]
struct ContextArgs {
    /// Only for encryption contexts with exactly these pairs; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = context::parse_key_value_pair,
        conflicts_with = "context_subset")]
    context_equals: Vec<(String, String)>,
    /// Only for encryption contexts with at least these pairs; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = context::parse_key_value_pair)]
    context_subset: Vec<(String, String)>,
}

impl ContextArgs {
    fn constraints(&self) -> anyhow::Result<GrantConstraints> {
        Ok(GrantConstraints {
            encryption_context_equals: context::to_map(&self.context_equals)?,
            encryption_context_subset: context::to_map(&self.context_subset)?,
        })
    }
}

#[derive(Args)]
#[command(after_help = "\
With --user, the options of `strongroom grant create` select among that user's grants. If a grant also has other
operations, it is replaced by a grant for those. The exit code is then as for `strongroom key disallow`.")]
pub(crate) struct RevokeArgs {
    /// Key id, alias, or ARN
    key_id: String,
    /// Id of the grant
    #[arg(required_unless_present = "grantee", conflicts_with_all =
        ["grantee", "operation", "retiring_principal", "context_equals", "context_subset", "name"])]
    grant_id: Option<String>,
    /// Revoke the grants of this user, ARN or service instead
    #[arg(long = "user", value_name = "NAME")]
    grantee: Option<String>,
    /// Take only this operation away; may be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    operation: Vec<String>,
    /// Only grants that this principal can retire
    #[arg(long, value_name = "NAME")]
    retiring_principal: Option<String>,
    #[command(flatten)]
    context: ContextArgs,
    /// Only grants with this name
    #[arg(long)]
    name: Option<String>,
}

#[derive(Args)]
#[group(required = true, multiple = false)]
pub(crate) struct ListArgs {
    /// Key id, alias, or ARN
    key_id: Option<String>,
    /// The grants that this user can retire
    #[arg(long, value_name = "NAME")]
    retirable_by: Option<String>,
}

/// Runs a subcommand of `strongroom grant`.
pub(crate) async fn run(mut command: GrantCommand, session: CommandSession) -> anyhow::Result<u8> {
    let is_destructive = matches!(command, GrantCommand::Revoke(_) | GrantCommand::Retire { .. });
    if let GrantCommand::Create(CreateArgs { key_id, .. })
    | GrantCommand::List(ListArgs { key_id: Some(key_id), .. })
    | GrantCommand::Revoke(RevokeArgs { key_id, .. })
    | GrantCommand::Retire { key_id, .. } = &mut command
    {
        crate::workflows::resolve_alias(&session, key_id, is_destructive).await?;
    }
    let CommandSession { client, output, .. } = &session;
    match command {
        GrantCommand::Create(args) => create_grant(args, &session).await?,
        GrantCommand::List(args) => list_grants(args, &session).await?,
        GrantCommand::Revoke(RevokeArgs { key_id, grant_id: Some(grant_id), .. }) => {
            let request = RevokeGrantRequest {
                key_id: key_id.clone(),
                grant_id: grant_id.clone(),
                dry_run: false,
            };
            with_spinner(*output, "revoking the grant", client.revoke_grant(request)).await?;
            print_success(*output, format!("revoked: {grant_id}"))?;
        }
        GrantCommand::Revoke(args) => {
            let selection = GrantSelection {
                constraints: args.context.constraints()?,
                key_id: args.key_id,
                grantee: args.grantee.unwrap_or_default(),
                operations: args.operation,
                name: args.name.unwrap_or_default(),
                retiring_principal: args.retiring_principal.unwrap_or_default(),
            };
            return revoke_selected(&selection, &session).await;
        }
        GrantCommand::Retire { key_id, grant_id } => {
            let grant = grant_id.clone();
            let request = RetireGrantRequest {
                key_id: key_id.clone(),
                grant_id: grant,
                ..Default::default()
            };
            with_spinner(*output, "retiring the grant", client.retire_grant(request)).await?;
            print_success(*output, format!("retired: {grant_id}"))?;
        }
    }
    Ok(EXIT_SUCCESS)
}

/// Takes operations out of a grantee's grants. The exit code says whether the grantee can still
/// perform them.
pub(super) async fn revoke_selected(
    selection: &GrantSelection,
    session: &CommandSession,
) -> anyhow::Result<u8> {
    let call = grants::revoke_selected(session, selection);
    let revoked = with_spinner(session.output, "revoking grants", call).await.map_err(|error| {
        // Only the grant for the remaining operations can need approval.
        let Some(id) = CommandSession::metadata(&error, "change_id").map(printable) else {
            return error;
        };
        error.context(UnfinishedCommand {
            state: "nothing is revoked yet, because the other operations need a new grant"
                .to_owned(),
            next: format!(
                "to revoke at once, leave out --operation. Or repeat this command after somebody \
                 else has run `strongroom approval approve {id}`"
            ),
        })
    })?;
    let grantee = &selection.grantee;
    let operations = Vec::from_iter(revoked.operations).join(", ");
    let report = removal::check(session, revoked.end_state.as_ref()).await;
    // Nobody can use a key with a mistyped context, but that is no success.
    anyhow::ensure!(
        !operations.is_empty()
            || selection.constraints.encryption_context_subset.is_empty()
            || report.paths.is_empty()
            || report.outcome != Outcome::Reached,
        "no grant of {grantee} on this key matches these options, so nothing was changed: see \
         `strongroom grant list {}`",
        selection.key_id
    );
    session.output.print_text(printable(&match operations.as_str() {
        "" => format!("{grantee} has no such grant on this key, so nothing was changed"),
        _ => format!("revoked from the grants of {grantee}: {operations}"),
    }))?;
    removal::finish(session, &report, Vec::new())
}

/// Runs `grant create`: lets a user perform the given operations with a key, and prints the grant's
/// id.
async fn create_grant(args: CreateArgs, session: &CommandSession) -> anyhow::Result<()> {
    /// The JSON output of `strongroom grant create`.
    #[derive(Serialize)]
    struct CreatedGrantView<'a> {
        grant_id: &'a str,
        grant_token: &'a str,
    }
    let constraints = args.context.constraints()?;
    let request = CreateGrantRequest {
        key_id: args.key_id,
        grantee_principal: args.grantee.clone(),
        retiring_principal: args.retiring_principal,
        operations: args.operation,
        constraints: Some(constraints),
        name: args.name,
        dry_run: false,
    };
    let output = session.output;
    let call = session.client.create_grant(request);
    let response = await_change(output, "creating the grant", call).await?;
    if output.is_json() {
        let (grant_id, grant_token) = (&response.grant_id, &response.grant_token);
        return output.json(&CreatedGrantView { grant_id, grant_token });
    }
    note_other_team(session, &args.grantee).await;
    output.print_text(format!("grant id: {}", response.grant_id))
}

/// Prints a note if the grantee seems to belong to another team. A team's lead may not read that
/// user, so this judges by the name.
async fn note_other_team(session: &CommandSession, grantee: &str) {
    let name = grantee.rsplit('/').next().unwrap_or_default();
    if let Some(other) = strongroom_policy::Team::from_prefixed_name(name)
        && let Ok(caller) = session.client.who_am_i(<_>::default()).await
        && !caller.team.is_empty()
        && caller.team != other.name()
    {
        eprintln!(
            "note: for a member of another team, a grant works only after an administrator's `strongroom team share`"
        );
    }
}

/// Lists the grants on a key, or the grants that a principal may retire.
async fn list_grants(args: ListArgs, session: &CommandSession) -> anyhow::Result<()> {
    if let Some(key_id) = args.key_id {
        return print_grants(session, ListGrantsRequest { key_id, ..<_>::default() }).await;
    }
    let retiring_principal = args.retirable_by.unwrap_or_default();
    require_principal_name(session, &retiring_principal).await?;
    print_grants(session, ListRetirableGrantsRequest { retiring_principal, ..<_>::default() }).await
}

/// Fails if no user or role has or had this name. A grant can also name a service, or any ARN.
async fn require_principal_name(session: &CommandSession, name: &str) -> anyhow::Result<()> {
    use strongroom_client::proto::{GetRoleRequest, GetUserRequest};

    use crate::workflows::look_up;
    let is_id = name.parse::<strongroom_base::PrincipalId>().is_ok();
    let found = if is_id || name.contains(':') || name.ends_with(".amazonaws.com") {
        Ok(())
    } else if name.starts_with("role/") {
        look_up(&session.client, GetRoleRequest { role: name.to_owned() }).await.map(drop)
    } else {
        look_up(&session.client, GetUserRequest { principal: name.to_owned() }).await.map(drop)
    };
    match found {
        Err(error) if !error.metadata().contains_key("deleted") => Err(error.into()),
        _ => Ok(()),
    }
}

/// A grant on a key, in the JSON output of the command line.
#[derive(Serialize)]
pub(super) struct GrantListItem<'a> {
    key_arn: &'a str,
    grant_id: &'a str,
    /// The optional name that the grant was given when it was created.
    name: &'a str,
    grantee_principal: &'a str,
    retiring_principal: &'a str,
    operations: &'a [String],
    /// The encryption context that a request must have exactly, for the grant to apply.
    encryption_context_equals: BTreeMap<String, String>,
    /// The pairs that a request's encryption context must include, for the grant to apply.
    encryption_context_subset: BTreeMap<String, String>,
    created_ms: u64,
    /// The id of the principal who created the grant.
    issuing_principal_id: &'a str,
}

impl<'a> From<&'a GrantListEntry> for GrantListItem<'a> {
    fn from(grant: &'a GrantListEntry) -> Self {
        let constraints = grant.constraints.clone().unwrap_or_default();
        Self {
            key_arn: &grant.key_arn,
            grant_id: &grant.grant_id,
            name: &grant.name,
            grantee_principal: &grant.grantee_principal,
            retiring_principal: &grant.retiring_principal,
            operations: &grant.operations,
            encryption_context_equals: constraints.encryption_context_equals,
            encryption_context_subset: constraints.encryption_context_subset,
            created_ms: grant.created_ms,
            issuing_principal_id: &grant.issuing_principal_id,
        }
    }
}

async fn print_grants(
    session: &CommandSession,
    request: impl strongroom_admin_workflows::pages::PageRequest<Item = GrantListEntry>,
) -> anyhow::Result<()> {
    let output = session.output;
    let titles = ["GRANT ID", "GRANTEE", "OPERATIONS", "CREATED", "CONTEXT"];
    let mut list = ListPrinter::new(output, "grants", &titles);
    let mut pages = crate::workflows::ListPages::new(session, "listing grants", request);
    while let Some(grants) = pages.next_page().await? {
        list.print_page(&grants, GrantListItem::from, |grant| {
            let context = strongroom_admin_workflows::application::constraint(grant);
            [
                output.cell(&grant.grant_id, CellTone::Plain),
                output.cell(&grant.grantee_principal, CellTone::Plain),
                output.cell(join_or_dash(&grant.operations), CellTone::Plain),
                output.cell(time_text(grant.created_ms), CellTone::Faint),
                output.cell(context, CellTone::Plain),
            ]
        })?;
    }
    list.finish()
}
