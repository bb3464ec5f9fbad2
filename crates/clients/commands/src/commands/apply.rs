//! `strongroom apply`: compares a declarative file with the cluster, then sends the requests that
//! make the cluster match.
//!
//! The command keeps no state of its own, and deletes only with `--prune`. An interrupted run can
//! be started again.

mod access;
mod checks;
mod creation;
pub(crate) mod file;
mod grants;
mod keys;
mod principals;
mod prune;
mod reads;
mod settings;
mod team;
mod unexplained;
mod unique_keys;

use std::{collections::BTreeSet, path::PathBuf};

use anyhow::{Context as _, ensure};
use clap::Args;
use futures::{FutureExt as _, TryFutureExt as _, future::LocalBoxFuture};
use serde::Serialize;
use serde_json::Value;
use strongroom_admin_workflows::{Calls as _, unmatched};
use strongroom_base::fields::RISK_ALL_KEYS;
use strongroom_client::{
    Client, Code, Error,
    proto::{self, Tag},
};
use strongroom_operations::Reason;
use strongroom_policy::{PolicyDocument, Team};

pub use self::file::{File, FixedKey};
use self::unexplained::AccessReport;
use crate::{
    commands::{EXIT_SUCCESS, setup::InstallComparison},
    connect::CommandSession,
    environment::Environment,
    output::{Output, printable},
    progress::with_spinner,
};

/// The exit code of `--check` if the cluster differs from the file, and of `--strict` if there is
/// access that the file does not explain. Failures exit with 1.
pub(super) const EXIT_DRIFT: u8 = 3;
/// The key of the tag that records which file created a resource. Its value is the file's `owner`.
const OWNER_TAG: &str = "apply-owner";

#[derive(Args)]
#[command(after_help = "\
Objects that the file does not name are left unchanged, unless you give --prune. A list or a
table of tags in the file replaces the existing one: other entries are removed. The command also
reports access that the file does not declare, both to the file's keys and by its users.

Example of a file:
  [keys.orders]                    # the key with the alias alias/orders
  rotation_days = 365

  [policies]
  orders = \"orders-policy.json\"

  [users.orders]
  policies = [\"orders\"]")]
pub(crate) struct ApplyArgs {
    /// File to apply, TOML or JSON; - is standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    /// Like --dry-run, but exit with 3 if the cluster differs from the file
    #[arg(long)]
    check: bool,
    /// Exit with 3 if somebody has access that the file does not declare, or if access can't be
    /// checked
    #[arg(long)]
    strict: bool,
    /// Delete objects that were created for the file's `owner` and are no longer in the file. Keys
    /// and aliases are never deleted
    #[arg(long)]
    prune: bool,
    /// Recreate deleted users and roles that the file names. Not needed if this owner's --prune
    /// deleted them
    #[arg(long)]
    reuse_name: bool,
    /// Apply the file within this team, as the team's lead would; same as `team = "NAME"` in the
    /// file
    #[arg(long, value_name = "NAME", value_parser = super::team::parse_team_name)]
    team: Option<Team>,
}

/// Runs `strongroom apply`: compares the file with the cluster, and prints or makes the changes.
/// Returns the exit code.
pub(crate) async fn run(
    args: ApplyArgs,
    session: CommandSession,
    environment: &Environment,
) -> anyhow::Result<u8> {
    let mut file = File::read(&args.file)?;
    if let Some(team) = &args.team {
        let named = file.team.get_or_insert_with(|| team.name().to_owned());
        ensure!(named == team.name(), "the file is for the team {named}, not for {}", team.name());
    }
    file.refuse_fixed_keys()?;
    ensure!(
        !args.prune || file.owner.is_some(),
        "--prune needs a line such as `owner = \"platform\"` at the top of the file"
    );
    let mut plan = with_spinner(
        session.output,
        "comparing",
        ApplyPlan::build(&file, &session.client, environment, args.reuse_name),
    )
    .await?;
    if args.prune {
        plan.plan_prune(&session).await.context("nothing was changed")?;
    }
    let should_apply = !args.dry_run && !args.check;
    if !should_apply {
        let (folder, caller) = (args.file.parent().unwrap_or(&args.file), &plan.caller);
        plan.install = InstallComparison::of(&file, folder, &session, caller).await?;
    }
    let has_drift = args.check && plan.finds_drift();
    let documents = std::mem::take(&mut plan.documents);
    let mut notes = std::mem::take(&mut plan.unmanaged_access_notes);
    let finish = async {
        plan.list_and_execute(session.output, should_apply).await?;
        let access = plan.report_access(&session, args.strict).await;
        plan.print_summary(session.output, should_apply, &access)?;
        let fails = has_drift || (args.strict && !access.is_explained());
        anyhow::Ok(if fails { EXIT_DRIFT } else { EXIT_SUCCESS })
    };
    let result = finish.await;
    if !super::policy::should_print_notes(&session, &result) {
        return result;
    }

    if !should_apply {
        // The cluster returns this advice when it stores a document. A dry run stores none, so lint
        // locally.
        for (subject, document) in &documents {
            let advice = strongroom_policy::lint(document);
            notes.extend(advice.iter().map(|advice| format!("{subject}{advice}")));
        }
        // Check only the form of ARNs: the file's own keys and users may not exist yet, and would
        // be reported as missing.
        let providers = file.providers.iter().map(|(url, provider)| proto::IdentityProvider {
            url: url.clone(),
            required_claims: provider.required_claims(),
            ..<_>::default()
        });
        let scope = strongroom_policy::ArnScope::UNKNOWN;
        notes.extend(unmatched::find_without_listing(
            &documents,
            scope,
            &Vec::from_iter(providers),
        ));
    } else if !documents.is_empty() {
        notes
            .extend(unmatched::check_documents(&session, &documents, unmatched::SEARCH_TIME).await);
    }
    notes.iter().for_each(|note| eprintln!("note: {}", printable(note)));
    result
}

/// One planned change to the cluster: its description, and the request that makes it.
#[derive(Serialize)]
struct PlannedChange<'a> {
    /// The resource that `strongroom apply` changes, such as `user alice`.
    subject: String,
    /// What `strongroom apply` does to the resource, such as `create` or `attach orders`.
    change: String,
    /// If a document changes, the lines of its diff. Each starts with a space, `-` or `+`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    diff: Vec<String>,
    /// The future that sends the request which makes the change. It is not awaited in a dry run.
    #[serde(skip)]
    call: LocalBoxFuture<'a, anyhow::Result<()>>,
}

/// The changes that make a cluster match an apply file, ordered so that each resource is created
/// before it is referred to.
pub struct ApplyPlan<'a> {
    /// The connection to the cluster that the file is compared with and applied to.
    client: &'a Client,
    /// The changes planned so far, in the order in which they are made.
    changes: Vec<PlannedChange<'a>>,
    /// The resource that is being planned, such as `user alice`. It labels the changes that are
    /// added next.
    subject: String,
    /// The declarative file that says what the cluster should contain.
    file: &'a File,
    /// The identity of the user or session that runs `strongroom apply`.
    caller: proto::WhoAmIResponse,
    /// The users and roles that earlier changes create, as `NAME` or `role/NAME`.
    new_principals: BTreeSet<String>,
    /// The grantees of the file that are known to exist, or that the caller may not read.
    checked_grantees: BTreeSet<&'a str>,
    /// Whether the name of any deleted user or role may be used again (`--reuse-name`).
    reuses_names: bool,
    /// The team for which the file is applied.
    team: Option<Team>,
    /// The policies that define teams, which are fetched at most once.
    team_policies: tokio::sync::OnceCell<Vec<proto::Policy>>,
    /// Users and roles that were removed from the file, but are not pruned because something
    /// outside the file refers to them.
    still_referenced: Vec<String>,
    /// All users and roles that were removed from the file, but are not pruned.
    kept_leavers: Vec<String>,
    /// Notes about access that the file seems to control, but does not.
    unmanaged_access_notes: Vec<String>,
    /// The new and changed policy documents, each with the prefix for notes about it.
    documents: Vec<(String, PolicyDocument)>,
    /// How the cluster differs from the table `[install]`, if that was compared. No change of the plan
    /// removes such a difference.
    install: Option<InstallComparison>,
}

impl<'a> ApplyPlan<'a> {
    /// Compares the file with the cluster and plans the changes, without changing anything.
    ///
    /// # Errors
    ///
    /// Fails at the first part of the file that can't be applied.
    pub async fn build(
        file: &'a File,
        client: &'a Client,
        environment: &Environment,
        reuses_names: bool,
    ) -> anyhow::Result<Self> {
        checks::check_file(file).context("nothing was changed")?;
        let mut plan = Self {
            client,
            changes: Vec::new(),
            subject: String::new(),
            file,
            caller: client.who_am_i(proto::WhoAmIRequest {}).await?,
            new_principals: BTreeSet::new(),
            checked_grantees: BTreeSet::new(),
            reuses_names,
            team: team::validate_team_file(file, client).await.context("nothing was changed")?,
            documents: Vec::new(),
            install: None,
            still_referenced: Vec::new(),
            kept_leavers: Vec::new(),
            unmanaged_access_notes: Vec::new(),
            team_policies: <_>::default(),
        };
        let compared = async {
            let Some(cluster) = &file.cluster else {
                plan.plan_access(file).await?;
                return plan.plan_keys(file).await;
            };
            // No key can be created until it has backups, or somebody has accepted that it has none.
            plan.plan_audit_settings(cluster, environment).await?;
            let sets_schedule = plan.plan_backup_schedule(cluster, environment).await?;
            let risks = plan.compare_risks(cluster, sets_schedule).await?;
            // This acceptance names the users of its moment, so it must follow those of the file.
            let (late_risks, risks) = risks.into_iter().partition(|it| it.risk_id == RISK_ALL_KEYS);
            plan.plan_risks(risks);
            plan.plan_access(file).await?;
            plan.plan_keys(file).await?;
            plan.plan_risks(late_risks);
            // The rule comes last, so that the file's other changes need no approval under it.
            plan.plan_approval_rule(cluster).await
        };
        compared
            .await
            .with_context(|| format!("nothing was changed, because of {}", plan.subject))?;
        Ok(plan)
    }

    /// Returns whether the cluster differs from the file.
    fn finds_drift(&self) -> bool {
        !self.changes.is_empty()
            || !self.still_referenced.is_empty()
            || self.install.as_ref().is_some_and(InstallComparison::differs)
    }

    /// Makes the planned changes without listing them, and stops at the first that fails.
    pub async fn execute(self) -> anyhow::Result<()> {
        for PlannedChange { subject, change, call, .. } in self.changes {
            call.await.with_context(|| format!("{subject}: {change}"))?;
        }
        Ok(())
    }

    /// Prints and makes the planned changes, and then says how many there were.
    pub(crate) async fn print_and_execute(mut self, output: Output) -> anyhow::Result<()> {
        self.list_and_execute(output, true).await?;
        self.print_summary(output, true, &AccessReport::default())
    }

    /// Prints the planned changes, and also makes them if `should_apply` is set. A change that
    /// needs another administrator's approval does not stop the others.
    async fn list_and_execute(&mut self, output: Output, should_apply: bool) -> anyhow::Result<()> {
        let count = self.changes.len();
        let mut awaiting_approval = Vec::new();
        let mut postponed = String::new();
        for (done, PlannedChange { subject, change, diff, call }) in
            self.changes.iter_mut().enumerate()
        {
            if !output.is_json() {
                output.print_text(printable(&format!("{subject}: {change}")))?;
                diff.iter()
                    .try_for_each(|line| output.print_text(format!("    {}", printable(line))))?;
            }
            match if should_apply { call.await } else { Ok(()) } {
                Err(error)
                    if error.downcast_ref().map(Error::reason)
                        == Some(Reason::ApprovalRequired.text()) =>
                {
                    let id = CommandSession::metadata(&error, "change_id").unwrap_or("ID");
                    output.print_text(format!(
                        "    waits for a second person: strongroom approval approve {}",
                        printable(id)
                    ))?;
                    awaiting_approval.push(error);
                }
                // Stop here: later changes could remove what this failed change was meant to
                // replace.
                Err(error) if !awaiting_approval.is_empty() => {
                    output
                        .print_text(format!("    not yet: {}", printable(&format!("{error:#}"))))?;
                    postponed = format!(", and {} more come after them", count - done);
                    break;
                }
                result => result.with_context(|| {
                    format!("stopped after {done} of {count} changes, at {subject}: {change}")
                })?,
            }
        }
        let waits = awaiting_approval.len();
        if let Some(first) = awaiting_approval.into_iter().next() {
            return Err(first).context(format!(
                "{waits} of {count} changes wait for a second person{postponed}: then apply the file again"
            ));
        }
        Ok(())
    }

    /// Prints how many changes there are, and the access that the file does not explain.
    fn print_summary(
        &self,
        output: Output,
        is_applied: bool,
        access: &AccessReport,
    ) -> anyhow::Result<()> {
        if output.is_json() {
            return output.json(&serde_json::json!({
                "applied": is_applied, "changes": self.changes, "kept_for_others": self.still_referenced,
                "access": access, "install": self.install,
            }));
        }
        let differing = self.install.as_ref().filter(|comparison| comparison.differs());
        if let Some(comparison) = differing {
            output.print_text(comparison.to_text())?;
        }
        output.print_text(match (self.changes.len(), is_applied) {
            (0, _) if differing.is_some() => "Nothing else to change.".to_owned(),
            (0, _) => "Nothing to change.".to_owned(),
            (count, true) => format!("Changes made: {count}"),
            (count, false) => format!("Changes that would be made: {count}"),
        })?;
        self.install.iter().for_each(InstallComparison::print_notes);
        access.print();
        Ok(())
    }

    /// Appends a change of the current `subject` to the plan. `call` is awaited only when the plan
    /// is executed.
    fn add_change<T: 'a, E: Into<anyhow::Error> + 'a>(
        &mut self,
        change: impl Into<String>,
        call: impl Future<Output = Result<T, E>> + 'a,
    ) {
        let (subject, call) = (self.subject.clone(), call.map_ok(drop).err_into().boxed_local());
        self.changes.push(PlannedChange { subject, change: change.into(), diff: Vec::new(), call });
    }

    /// Attaches the diff of a document to the change that was added last. An empty string stands
    /// for a document that does not exist.
    fn attach_diff(&mut self, current: &str, wanted: &str) {
        if let Some(last) = self.changes.last_mut() {
            last.diff = strongroom_admin_workflows::changes::diff(
                &canonical_json(current),
                &canonical_json(wanted),
            );
        }
    }
}

/// Formats a JSON document with sorted keys, so that documents can be compared. Other text is
/// returned unchanged.
fn canonical_json(document: &str) -> String {
    let sorted = |mut value: Value| {
        value.sort_all_objects();
        format!("{value:#}\n")
    };
    serde_json::from_str(document).map_or_else(|_| document.to_owned(), sorted)
}

/// Converts the cluster's not-found error to `Ok(None)`.
fn none_if_not_found<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.code() == Code::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Returns the file's value if it is set and differs from the cluster's current value.
fn changed_value<'a, T: PartialEq>(wanted: Option<&'a T>, current: &T) -> Option<&'a T> {
    wanted.filter(|wanted| *wanted != current)
}

/// Returns the entries to add to a list and the entries to remove from it. Both are empty if the
/// file does not specify the list.
fn list_difference(
    wanted: Option<&BTreeSet<String>>,
    current: &[String],
) -> (Vec<String>, Vec<String>) {
    let Some(wanted) = wanted else { return <_>::default() };
    let current = current.iter().cloned().collect();
    (wanted.difference(&current).cloned().collect(), current.difference(wanted).cloned().collect())
}

/// Returns the tags to set and the keys of the tags to remove. The owner tag is never removed.
fn tag_difference(wanted: Option<&file::TagMap>, current: &[Tag]) -> (Vec<Tag>, Vec<String>) {
    let Some(wanted) = wanted else { return <_>::default() };
    let tags =
        wanted.iter().map(|(key, value)| Tag { tag_key: key.clone(), tag_value: value.clone() });
    let others = current
        .iter()
        .map(|it| &it.tag_key)
        .filter(|key| !wanted.contains_key(*key) && *key != OWNER_TAG);
    (tags.filter(|tag| !current.contains(tag)).collect(), others.cloned().collect())
}

/// Formats tags as `key=value`, separated by commas.
fn tags_text(tags: &[Tag]) -> String {
    tags.iter().map(|it| format!("{}={}", it.tag_key, it.tag_value)).collect::<Vec<_>>().join(", ")
}

/// Fails if something that an apply file refers to is neither in that file nor in the cluster.
fn require_exists(exists: bool, what: &str, name: &str) -> anyhow::Result<()> {
    ensure!(exists, "neither the file nor the cluster has the {what} {name}");
    Ok(())
}
