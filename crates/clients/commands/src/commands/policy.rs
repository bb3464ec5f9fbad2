//! `strongroom policy`: manages IAM policies, and provides helpers for other commands that set
//! policy documents.

mod inline;
mod lint;
mod simulate;
mod versions;

use std::{
    fs::File,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde::Serialize;
use strongroom_admin_workflows::{Calls as _, least_policy, results, unmatched};
use strongroom_client::proto::{
    self, AttachPolicyRequest, DeletePolicyRequest, DetachPolicyRequest, GetPolicyRequest,
    ListPoliciesRequest, PutPolicyRequest, SetPermissionsBoundaryRequest, attach_policy_request,
    detach_policy_request,
};
use strongroom_files::text;
use strongroom_operations::Reason;
use strongroom_policy::{PolicyDocument, PolicyKind, Team};

pub(crate) use self::lint::lint_file;
use crate::{
    commands::{
        EXIT_SUCCESS,
        team::option::{TeamOption, warn_of_prefix},
    },
    connect::CommandSession,
    files,
    output::{CellTone, Output, list::ListPrinter, printable},
    progress::{await_change, with_spinner},
    times::{PointInTime, parse_point_in_time, time_text},
    workflows::{ListPages, all_pages},
};

/// The maximum size of a policy file.
const DOCUMENT_BYTES_MAX: usize = strongroom_policy::limits::TEXT_BYTES_MAX;

#[derive(Subcommand)]
pub(crate) enum PolicyCommand {
    /// Create a policy, or replace its document; the change takes effect at once
    #[command(after_help = "\
Examples:
  strongroom policy put orders orders.json
  strongroom policy attach orders --user shop
  strongroom token create --user shop --role policy")]
    Put {
        /// Name of the policy
        name: String,
        /// File with the JSON document; - is standard input
        file: PathBuf,
        #[command(flatten)]
        team: TeamOption,
    },
    /// Show the document of a policy
    #[command(alias = "get")]
    Show {
        /// Name of the policy
        name: String,
    },
    /// List policies
    List {
        /// Only policies whose path has this prefix, such as /teams/shop/
        #[arg(long, value_name = "PATH", default_value = "", hide_default_value = true)]
        path_prefix: String,
    },
    /// Delete a policy that is not in use
    Delete {
        /// Name of the policy
        name: String,
    },
    /// Attach a policy to a user, group or role
    Attach(PolicyAndHolderArgs),
    /// Detach a policy from a user, group or role
    Detach(PolicyAndHolderArgs),
    /// Set a user's permissions boundary, which limits what other policies can allow
    Boundary {
        /// Name or id of the user
        user: String,
        /// Name of the policy to use as the boundary; omit it to remove the boundary
        name: Option<String>,
        /// Replace the user's existing boundary
        #[arg(long, requires = "name")]
        replace: bool,
    },
    /// Check whether a user may perform an action, and which statements decide
    Simulate(simulate::SimulateArgs),
    /// Generate a least-privilege policy for a user or role from the audit log
    #[command(after_help = "\
The generated policy keeps the conditions and every Deny of the current policies, and omits
requests that a grant or key policy allows. Review the policy and its notes before you use it.

Example:
  strongroom policy generate shop --since 7d > shop.json")]
    Generate {
        /// Name or id of a user, or role/NAME
        user: String,
        /// Only events from this time on: a timestamp, a date, or a duration ago like 1h or 7d
        #[arg(long, value_name = "TIME", value_parser = parse_point_in_time)]
        since: Option<PointInTime>,
    },
    /// Check policies for mistakes, such as mistyped actions or ineffective statements
    Lint(lint::LintArgs),
    /// Show the versions of a policy, each as a diff
    Versions {
        /// Name of the policy
        name: String,
    },
    /// Make another version of a policy the current one
    Restore {
        /// Name of the policy
        name: String,
        /// Version number, from `strongroom policy versions`
        #[arg(id = "number", value_name = "VERSION")]
        version: u64,
    },
    /// Manage inline policies, which belong to a single user, role or group
    #[command(subcommand)]
    Inline(inline::InlineCommand),
}

/// Prints an IAM policy that allows what a user or role has done, according to the audit log.
async fn generate_least_privilege_policy(
    session: &CommandSession,
    user: &str,
    since: Option<PointInTime>,
) -> anyhow::Result<u8> {
    anyhow::ensure!(!user.trim().is_empty(), "name a user or role");
    let reading = least_policy::of(session, user, since.map_or(0, |time| time.0));
    let policy = with_spinner(session.output, "reading events", reading).await?;
    session.output.json(&policy.document)?;
    policy.warning.iter().for_each(|warning| eprintln!("warning: {warning}"));
    policy.notes.iter().for_each(|note| eprintln!("note: {}", printable(note)));
    Ok(EXIT_SUCCESS)
}

#[derive(Args)]
pub(crate) struct PolicyAndHolderArgs {
    /// Name of the policy
    name: String,
    #[command(flatten)]
    holder: PolicyHolderArgs,
}

#[derive(Args)]
#[group(id = "Holder", required = true, multiple = false)]
struct PolicyHolderArgs {
    /// Name or id of a user
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Name, id or ARN of a role that callers assume
    #[arg(long, value_name = "NAME")]
    role: Option<String>,
    /// Name of a group
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
}

impl PolicyHolderArgs {
    /// Returns the user or role in the form that the API expects, or `None` for a group.
    fn principal(&self) -> Option<String> {
        self.user.clone().or_else(|| self.role.as_deref().map(role_principal_name))
    }

    /// Returns the user, `role/NAME` or `group/NAME`.
    fn name(&self) -> String {
        self.principal()
            .unwrap_or_else(|| format!("group/{}", self.group.as_deref().unwrap_or_default()))
    }
}

/// Returns `role/NAME` for a bare role name, which is how the API tells roles from users.
fn role_principal_name(role: &str) -> String {
    if role.contains(['/', ':']) { role.to_owned() } else { format!("role/{role}") }
}

/// Runs a subcommand of `strongroom policy`.
pub(crate) async fn run(command: PolicyCommand, session: CommandSession) -> anyhow::Result<u8> {
    let CommandSession { client, output, .. } = &session;
    let output = *output;
    let text = match command {
        PolicyCommand::Put { name, file, team } => {
            let document = read_document(&file)?;
            let team = team.validated_team(&session, Some(&name)).await?;
            let call = put_policy(&name, document.clone(), team, &session);
            print_advice(
                &with_unmatched_notes(&session, PolicyKind::Managed, &document, call).await?,
            );
            warn_of_prefix(&session, &format!("policy/{name}")).await;
            format!("{name} is set")
        }
        PolicyCommand::Show { name } => {
            let request = GetPolicyRequest { policy_name: name };
            let response = with_spinner(output, "asking", client.get_policy(request)).await?;
            let policy = response.policy.context("the server sent no policy")?;
            if output.is_json() {
                output.json(&ManagedPolicyView::from(&policy))?;
            } else {
                output.print_text(policy.document.trim_end())?;
            }
            return Ok(EXIT_SUCCESS);
        }
        PolicyCommand::List { path_prefix } => {
            print_policy_list(&session, &path_prefix).await?;
            return Ok(EXIT_SUCCESS);
        }
        PolicyCommand::Delete { name } => {
            let request = DeletePolicyRequest { policy_name: name.clone() };
            if let Err(error) =
                with_spinner(output, "deleting the policy", client.delete_policy(request)).await
            {
                return Err(add_holders_to_error(error, &name, client).await);
            }
            format!("{name} is deleted")
        }
        PolicyCommand::Attach(args) => {
            use attach_policy_request::Holder as To;
            let (to, holder) = match (args.holder.principal(), args.holder.group) {
                (Some(user), _) => (user.clone(), To::Principal(user)),
                (None, group) => {
                    (group.clone().unwrap_or_default(), To::GroupName(group.unwrap_or_default()))
                }
            };
            let policy_name = args.name.clone();
            let request = AttachPolicyRequest { policy_name, holder: Some(holder) };
            await_change(output, "attaching the policy", client.attach_policy(request)).await?;
            format!("{to} has the policy {}", args.name)
        }
        PolicyCommand::Detach(args) => detach_policy(args, &session).await?,
        PolicyCommand::Boundary { user, name, replace } => {
            let policy_name = name.clone().unwrap_or_default();
            let request =
                SetPermissionsBoundaryRequest { principal: user.clone(), policy_name, replace };
            let call = client.set_permissions_boundary(request);
            await_change(output, "setting the limit", call).await?;
            match name {
                Some(name) => format!("{name} limits what {user} may do"),
                None => format!("{user} has no permissions boundary"),
            }
        }
        PolicyCommand::Generate { user, since } => {
            return generate_least_privilege_policy(&session, &user, since).await;
        }
        PolicyCommand::Simulate(args) => {
            simulate::run(args, &session).await?;
            return Ok(EXIT_SUCCESS);
        }
        PolicyCommand::Lint(args) => return lint::lint_cluster(&args, &session).await,
        PolicyCommand::Versions { name } => {
            return versions::show_policy_versions(name, &session).await;
        }
        PolicyCommand::Restore { name, version } => {
            versions::restore_policy_version(name, version, &session).await?
        }
        PolicyCommand::Inline(command) => return inline::run(command, &session).await,
    };
    print_success(output, text)?;
    Ok(EXIT_SUCCESS)
}

/// Creates or replaces a policy, and returns the cluster's advice about it.
async fn put_policy(
    name: &str,
    document: String,
    team: Option<&Team>,
    session: &CommandSession,
) -> anyhow::Result<Vec<String>> {
    let CommandSession { client, output, .. } = session;
    let policy_name = name.to_owned();
    if let Some(team) = team {
        match client.get_policy(GetPolicyRequest { policy_name: policy_name.clone() }).await {
            Err(error) if error.code() == strongroom_client::Code::NotFound => {
                let request = proto::CreatePolicyRequest {
                    policy_name,
                    document,
                    path: team.path(),
                    ..<_>::default()
                };
                return Ok(with_spinner(
                    *output,
                    "creating the policy",
                    client.create_policy(request),
                )
                .await?
                .advice);
            }
            present => {
                let owner = present?.policy.and_then(|policy| Team::from_arn(&policy.arn));
                anyhow::ensure!(
                    owner.as_ref() == Some(team),
                    "{name} exists outside the team {}",
                    team.name()
                );
            }
        }
    }
    let request = PutPolicyRequest { policy_name, document, ..<_>::default() };
    Ok(await_change(*output, "setting the policy", client.put_policy(request)).await?.advice)
}

/// Detaches a policy, and returns the sentence that describes the result.
async fn detach_policy(
    PolicyAndHolderArgs { name, holder }: PolicyAndHolderArgs,
    session: &CommandSession,
) -> anyhow::Result<String> {
    use detach_policy_request::Holder as From;
    let holder = holder
        .principal()
        .map_or(From::GroupName(holder.group.unwrap_or_default()), From::Principal);
    let request = DetachPolicyRequest { policy_name: name.clone(), holder: Some(holder.clone()) };
    let response =
        await_change(session.output, "detaching the policy", session.client.detach_policy(request))
            .await?;
    Ok(match holder {
        From::Principal(user) if !session.output.is_json() => {
            results::describe_detached_policy(session, &user, &name, !response.unchanged).await
        }
        From::GroupName(group) if !response.unchanged => {
            format!("{group} no longer has the policy {name}")
        }
        From::Principal(holder) | From::GroupName(holder) => {
            format!("the policy {name} is not attached to {holder}")
        }
    })
}

/// Reports the success of a request that returns nothing: prints `text` for people, or an empty
/// JSON object for programs.
pub(crate) fn print_success(output: Output, text: String) -> anyhow::Result<()> {
    /// The JSON output, `{}`, of a command that succeeded and has no result.
    #[derive(Serialize)]
    struct EmptyJsonObject {}
    if !output.is_json() {
        return output.print_text(text);
    }
    if crate::removal::defer_empty_result() { Ok(()) } else { output.json(&EmptyJsonObject {}) }
}

/// Prints the cluster's advice about likely mistakes in a policy document that it accepted.
pub(crate) fn print_advice(advice: &[String]) {
    for advice in advice {
        eprintln!("note: {advice}");
    }
}

/// Awaits a request that sets the policy document `text`, and then prints a note for each part of
/// it that matches nothing in the cluster. An empty text gets no notes.
pub(crate) async fn with_unmatched_notes<T, E: Into<anyhow::Error>>(
    session: &CommandSession,
    kind: PolicyKind,
    text: &str,
    call: impl Future<Output = Result<T, E>>,
) -> anyhow::Result<T> {
    let result = call.await.map_err(Into::into);
    if should_print_notes(session, &result)
        && let Ok(document) = PolicyDocument::parse(kind, text.as_bytes())
    {
        for finding in unmatched::check_document(session, document).await {
            eprintln!("note: {}", crate::output::printable(&finding));
        }
    }
    result
}

/// Returns whether to print notes after this result: the change was made, or it is waiting for
/// approval. With JSON output an error gets no notes, because programs read it as one JSON
/// document.
pub(crate) fn should_print_notes<T>(session: &CommandSession, result: &anyhow::Result<T>) -> bool {
    let needs_approval = |error| {
        CommandSession::reason(error) == Reason::ApprovalRequired && !session.output.is_json()
    };
    result.as_ref().err().is_none_or(needs_approval)
}

/// Reads a document in any common text encoding. An empty file is refused, because the cluster
/// would treat it as no document.
pub(crate) fn read_document(path: &Path) -> anyhow::Result<String> {
    let bytes = if path == Path::new("-") {
        files::read_bounded(crate::stdio::stdin(), DOCUMENT_BYTES_MAX)
    } else {
        File::open(path)
            .map_err(Into::into)
            .and_then(|file| files::read_bounded(file, DOCUMENT_BYTES_MAX))
    };
    let bytes = bytes.with_context(|| format!("can't read {}", path.display()))?;
    let text = text::decode(&bytes).with_context(|| format!("in {}", path.display()))?;
    anyhow::ensure!(
        !text.as_str().trim().is_empty(),
        "{} is empty: give the file with the content, or leave the option out",
        path.display()
    );
    Ok(text.as_str().to_owned())
}

/// An IAM policy, in the JSON output of `strongroom policy show` and `policy list`.
#[derive(Serialize)]
struct ManagedPolicyView<'a> {
    policy_name: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    document: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    description: &'a str,
    created_ms: u64,
    updated_ms: u64,
    /// How many users, roles and groups have this policy.
    attachments: u64,
    arn: &'a str,
}

impl<'a> From<&'a proto::Policy> for ManagedPolicyView<'a> {
    fn from(policy: &'a proto::Policy) -> Self {
        Self {
            policy_name: &policy.policy_name,
            document: &policy.document,
            description: &policy.description,
            created_ms: policy.created_ms,
            updated_ms: policy.updated_ms,
            attachments: policy.attachments,
            arn: &policy.arn,
        }
    }
}

async fn print_policy_list(session: &CommandSession, path_prefix: &str) -> anyhow::Result<()> {
    let output = session.output;
    let titles = ["POLICY", "USERS AND GROUPS", "UPDATED", "DESCRIPTION"];
    let mut list = ListPrinter::new(output, "policies", &titles);
    let request = ListPoliciesRequest { path_prefix: path_prefix.to_owned(), ..<_>::default() };
    let mut pages = ListPages::new(session, "listing policies", request);
    while let Some(policies) = pages.next_page().await? {
        list.print_page(&policies, ManagedPolicyView::from, |policy| {
            let is_own = policy.created_ms > 0;
            let text = |text: String| if is_own { text } else { "-".to_owned() };
            [
                output.cell(&policy.policy_name, CellTone::Plain),
                output.cell(text(policy.attachments.to_string()), CellTone::Plain),
                output.cell(text(time_text(policy.updated_ms)), CellTone::Faint),
                output.cell(&policy.description, CellTone::Faint),
            ]
        })?;
    }
    list.finish()
}

/// Fetches every managed IAM policy whose path starts with `path_prefix`.
pub(super) async fn fetch_all_policies(
    session: &CommandSession,
    path_prefix: &str,
) -> anyhow::Result<Vec<proto::Policy>> {
    let request = ListPoliciesRequest { path_prefix: path_prefix.to_owned(), ..<_>::default() };
    all_pages(session, "listing policies", request).await
}

/// Adds some of a policy's holders to the error that it can't be deleted, if the caller may list
/// them.
async fn add_holders_to_error(
    error: strongroom_client::Error,
    name: &str,
    client: &strongroom_client::Client,
) -> anyhow::Error {
    let request = strongroom_client::proto::ListPolicyHoldersRequest {
        policy_name: name.to_owned(),
        limit: 10,
        ..<_>::default()
    };
    if error.reason() == Reason::PolicyInUse.text()
        && let Ok(Some(page)) = crate::workflows::look_up(client, request).await
        && !page.holders.is_empty()
    {
        let holders: Vec<_> =
            page.holders.into_iter().filter_map(|holder| Some(holder.entity?.arn)).collect();
        return anyhow::Error::from(error)
            .context(format!("it is a policy or the boundary of {}", holders.join(", ")));
    }
    error.into()
}
