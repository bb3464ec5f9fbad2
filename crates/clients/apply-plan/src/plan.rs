//! The plan for an apply file, and the order in which its parts are planned.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use strongroom_admin_workflows::{Calls, changes, unmatched, v1::*};
use strongroom_policy::{PolicyDocument, Team};

use crate::{
    Action, File, PlannedChange, StoreTable, actions::RISKS_OF_USERS, checks::check_file,
    differences::canonical_json, team::validate_team_file,
};

/// What the planner needs from its program, besides reading the cluster.
pub trait ApplyHost: Calls<Error = anyhow::Error> {
    /// Shows a note. Like a warning, it can quote what other people have stored.
    fn note(&self, text: &str);
    fn warn(&self, text: &str);
    /// Adds the caller's credentials to the settings of a store. Returns `None` for a directory.
    fn object_store(
        &self,
        destination: &str,
        store: &StoreTable,
    ) -> anyhow::Result<Option<ObjectStore>>;
}

/// The changes that make a cluster match an apply file, ordered so that each resource is created
/// before it is referred to.
pub struct ApplyPlan<'a, H> {
    pub(crate) host: &'a H,
    pub(crate) file: &'a File,
    /// The changes, in the order in which they must be made.
    pub changes: Vec<PlannedChange>,
    /// The resource that is being planned, such as `user alice`. It labels the changes that are
    /// added next.
    pub(crate) subject: String,
    /// The identity of the user or session that applies the file.
    pub caller: WhoAmIResponse,
    /// The users and roles that earlier changes create, as `NAME` or `role/NAME`.
    pub(crate) new_principals: BTreeSet<String>,
    /// The grantees of the file that are known to exist, or that the caller may not read.
    pub(crate) checked_grantees: BTreeSet<&'a str>,
    /// The id of each key of the file that the cluster has, by the name of its entry.
    pub(crate) existing_key_ids: BTreeMap<&'a str, String>,
    /// The ARN of each policy that was read, by its name. `None` if the cluster lacks it.
    pub(crate) policy_arns: BTreeMap<String, Option<String>>,
    /// The same for groups.
    pub(crate) group_arns: BTreeMap<String, Option<String>>,
    /// Whether the name of any deleted user or role may be used again (`--reuse-name`).
    pub(crate) reuses_names: bool,
    /// The team for which the file is applied.
    pub(crate) team: Option<Team>,
    /// The cluster's teams, which are fetched at most once.
    pub(crate) known_teams: Option<Vec<Team>>,
    /// Users and roles that were removed from the file, but are not pruned because something
    /// outside the file refers to them.
    pub still_referenced: Vec<String>,
    /// All users and roles that were removed from the file, but are not pruned.
    pub(crate) kept_leavers: Vec<String>,
    /// Notes about access that the file seems to control, but does not.
    pub unmanaged_access_notes: Vec<String>,
    /// The new and changed policy documents, each with the prefix for notes about it.
    pub documents: Vec<(String, PolicyDocument)>,
}

impl<'a, H: ApplyHost> ApplyPlan<'a, H> {
    /// Compares the file with the cluster, and plans the changes.
    ///
    /// # Errors
    ///
    /// Fails at the first part of the file that can't be applied.
    pub async fn build(file: &'a File, host: &'a H, reuses_names: bool) -> anyhow::Result<Self> {
        file.refuse_fixed_material()?;
        check_file(file).context("nothing was changed")?;
        let mut plan = Self {
            host,
            file,
            changes: Vec::new(),
            subject: String::new(),
            caller: host.call(WhoAmIRequest {}).await?,
            new_principals: BTreeSet::new(),
            checked_grantees: BTreeSet::new(),
            existing_key_ids: BTreeMap::new(),
            policy_arns: BTreeMap::new(),
            group_arns: BTreeMap::new(),
            reuses_names,
            team: validate_team_file(file, host).await.context("nothing was changed")?,
            known_teams: None,
            still_referenced: Vec::new(),
            kept_leavers: Vec::new(),
            unmanaged_access_notes: Vec::new(),
            documents: Vec::new(),
        };
        let planned = plan.plan_file().await;
        planned.with_context(|| format!("nothing was changed, because of {}", plan.subject))?;
        Ok(plan)
    }

    async fn plan_file(&mut self) -> anyhow::Result<()> {
        let Some(cluster) = &self.file.cluster else {
            self.plan_access().await?;
            return self.plan_keys().await;
        };
        // No key can be created until it has backups, or somebody has accepted that it has none.
        self.plan_audit_settings(cluster).await?;
        let sets_schedule = self.plan_backup_schedule(cluster).await?;
        let risks = self.compare_risks(cluster, sets_schedule).await?;
        // These acceptances name the users of their moment, so they must follow those of the file.
        let (late_risks, risks) =
            risks.into_iter().partition(|risk| RISKS_OF_USERS.contains(&risk.risk_id.as_str()));
        self.plan_risks(risks);
        self.plan_access().await?;
        self.plan_keys().await?;
        self.plan_risks(late_risks);
        // The rule comes last, so that the file's other changes need no approval under it.
        self.plan_approval_rule(cluster).await
    }

    /// Returns the advice that the cluster would give when it stores the plan's documents.
    pub fn lint_documents(&self) -> Vec<String> {
        let scope = unmatched::arn_scope(&self.caller);
        let mut notes = Vec::new();
        for (subject, document) in &self.documents {
            let advice = strongroom_policy::lint_at(document, scope.into());
            notes.extend(advice.iter().map(|advice| format!("{subject}{advice}")));
        }
        // Check only the form of ARNs: the file's own keys and users may not exist yet, and would
        // be reported as missing.
        notes.extend(unmatched::find_without_listing(&self.documents, scope));
        notes
    }

    /// Appends a change of the current `subject` that takes one action.
    pub(crate) fn add_change(&mut self, change: impl Into<String>, action: impl Into<Action>) {
        self.add_actions(change, vec![action.into()]);
    }

    /// Appends a change of the current `subject`.
    pub(crate) fn add_actions(&mut self, change: impl Into<String>, actions: Vec<Action>) {
        let (subject, change, diff) = (self.subject.clone(), change.into(), Vec::new());
        self.changes.push(PlannedChange { subject, change, diff, actions, key_created_by: None });
    }

    /// Attaches the diff of a document to the change that was added last. An empty string stands
    /// for a document that does not exist.
    pub(crate) fn attach_diff(&mut self, current: &str, wanted: &str) {
        if let Some(last) = self.changes.last_mut() {
            last.diff = changes::diff(&canonical_json(current), &canonical_json(wanted));
        }
    }
}
