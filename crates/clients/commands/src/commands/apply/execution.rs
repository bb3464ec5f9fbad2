//! Makes the changes that `strongroom apply` has planned.

use std::{collections::BTreeMap, ops::Range};

use anyhow::ensure;
use strongroom_admin_workflows::{
    Calls as _, credentials,
    plans::{self, Plan, PlanRun},
};
use strongroom_apply_plan::{Action, ApplyHost as _, PlannedChange, PlannedRequest};
use strongroom_client::proto::{
    AccessKeyMetadata, DeleteAccessKeyRequest, GetGroupRequest, ListAccessKeysRequest, PlanStep,
};
use strongroom_operations::Reason;

use super::{creation::create_key_once, host::CommandLineHost};
use crate::{
    commands::{backup::schedule, policy::print_advice},
    failure::UnfinishedCommand,
    output::{Output, printable},
};

/// One run through the changes of a plan.
pub(super) struct PlanExecution<'a> {
    host: &'a CommandLineHost<'a>,
    changes: &'a [PlannedChange],
    /// Lists the changes, unless it is `None`.
    output: Option<Output>,
    /// The id of each new key, by the position of the change that has created it.
    new_keys: BTreeMap<usize, String>,
    /// Sends the requests, under their approval if they need one.
    run: PlanRun,
}

impl<'a> PlanExecution<'a> {
    pub(super) fn new(
        host: &'a CommandLineHost<'a>,
        changes: &'a [PlannedChange],
        output: Option<Output>,
    ) -> Self {
        Self { host, changes, output, new_keys: BTreeMap::new(), run: PlanRun::default() }
    }

    /// Prints the changes at these positions.
    pub(super) fn print(&self, positions: Range<usize>) -> anyhow::Result<()> {
        let Some(output) = self.output else { return Ok(()) };
        for PlannedChange { subject, change, diff, .. } in &self.changes[positions] {
            output.print_text(printable(&format!("{subject}: {change}")))?;
            diff.iter()
                .try_for_each(|line| output.print_text(format!("    {}", printable(line))))?;
        }
        Ok(())
    }

    /// Prints the approver's command, if `error` is that changes wait for one.
    fn print_how_to_approve(&self, error: &anyhow::Error) -> anyhow::Result<()> {
        let Some((output, id)) = self.output.zip(CommandLineHost::metadata(error, "change_id"))
        else {
            return Ok(());
        };
        let id = printable(id);
        output
            .print_text(format!("    waits for a second person: strongroom approval approve {id}"))
    }

    /// Prints and makes the changes, and stops at the first that fails: later ones could remove what
    /// that was meant to replace. Under the second-person rule, they wait for one approval.
    pub(super) async fn make_changes(mut self) -> anyhow::Result<()> {
        let count = self.changes.len();
        let is_rule_on = count > 0 && plans::are_required(self.host).await?;
        let mut done = 0;
        while done < count {
            let portion = done..if is_rule_on { end_of_portion(self.changes, done) } else { count };
            if is_rule_on && let Err(error) = self.start_plan(portion.clone()).await {
                self.print(portion.clone())?;
                self.print_how_to_approve(&error)?;
                return Err(self.stopped(error, portion));
            }
            done = portion.end;
            for position in portion {
                self.print(position..position + 1)?;
                if let Err(error) = self.make_change(position).await {
                    self.print_how_to_approve(&error)?;
                    let error = self.stopped(error, position..position + 1);
                    return Err(self.with_advice_to_resume(error));
                }
            }
        }
        Ok(())
    }

    /// Asks for the approval of the changes at these positions, or finds it.
    async fn start_plan(&mut self, positions: Range<usize>) -> anyhow::Result<()> {
        self.run = PlanRun::default();
        let mut plan = Plan::default();
        // The position of each step's change.
        let mut origins = Vec::new();
        for position in positions {
            let planned = &self.changes[position];
            for action in &planned.actions {
                match action {
                    Action::Send(request) => {
                        plan.steps.push(self.to_step(planned, request, &origins));
                        origins.push(position);
                    }
                    // A leaver loses its credentials without waiting for anybody. The rehearsal of
                    // its deletion depends on that, too.
                    Action::RevokeCredentials(_) | Action::DeleteAccessKeys(_) => {
                        run_task(self.host, action).await?;
                    }
                    Action::RequireEmptyGroup(_) | Action::WaitUntilRestorable => {}
                }
            }
        }
        self.run = plan.start(self.host).await.map_err(|error| {
            let refused = plans::refused_position::<CommandLineHost<'_>>(&error);
            match refused.and_then(|step| self.changes.get(*origins.get(step)?)) {
                Some(planned) => error.context(format!("{}: {}", planned.subject, planned.change)),
                None => error,
            }
        })?;
        Ok(())
    }

    /// Converts a request of `planned` to a step. `origins` has the change of each earlier step.
    fn to_step(
        &self,
        planned: &PlannedChange,
        request: &PlannedRequest,
        origins: &[usize],
    ) -> PlanStep {
        let mut request = self.with_new_key(planned, request);
        // The approval is for a new key, and never for one that a client token finds again.
        if let PlannedRequest::CreateKeyRequest(creation) = &mut request {
            creation.client_token.clear();
        }
        let creation =
            (1..).zip(origins).find(|(_, origin)| Some(**origin) == planned.key_created_by);
        PlanStep { key_from_step: creation.map_or(0, |(number, _)| number), ..request.to_step() }
    }

    /// Returns a request of `planned` with the id of its new key, if that has been created.
    fn with_new_key(&self, planned: &PlannedChange, request: &PlannedRequest) -> PlannedRequest {
        let mut request = request.clone();
        if let Some(id) = planned.key_created_by.and_then(|position| self.new_keys.get(&position)) {
            request.set_new_key(id.clone());
        }
        request
    }

    /// Adds to an error how far the run has got. The changes at `positions` wait or have failed.
    fn stopped(&self, error: anyhow::Error, positions: Range<usize>) -> anyhow::Error {
        let (done, count) = (positions.start, self.changes.len());
        if CommandLineHost::reason(&error) == Reason::ApprovalRequired {
            let postponed = match count - positions.end {
                0 => String::new(),
                later => format!(", and {later} more come after them"),
            };
            let waits = positions.len();
            return error.context(format!(
                "{waits} of {count} changes wait for a second person{postponed}: then apply the file again"
            ));
        }
        let place = match &self.changes[positions] {
            [PlannedChange { subject, change, .. }] => format!(", at {subject}: {change}"),
            _ => String::new(),
        };
        error.context(format!("stopped after {done} of {count} changes{place}"))
    }

    /// Says how the rest of an approved plan can be carried out, unless the plan is outdated.
    fn with_advice_to_resume(&self, error: anyhow::Error) -> anyhow::Error {
        let is_outdated = matches!(
            CommandLineHost::reason(&error),
            Reason::NotInPlan | Reason::ChangeNotFound | Reason::ApprovalRequired
        );
        let Some(id) = self.run.change_id().filter(|_| !is_outdated) else { return error };
        error.context(UnfinishedCommand {
            state: "the approved plan is not finished".to_owned(),
            next: format!(
                "remove the cause, and apply the file again, which can need a new approval. Outside a \
                 team, `strongroom approval complete {}` goes on under the present one",
                printable(id)
            ),
        })
    }

    /// Makes the change at this position of the plan, and stops at its first action that fails.
    async fn make_change(&mut self, position: usize) -> anyhow::Result<()> {
        let changes = self.changes;
        let planned = &changes[position];
        for action in &planned.actions {
            match action {
                Action::Send(request) => {
                    let request = self.with_new_key(planned, request);
                    self.send(position, request).await?;
                }
                task => run_task(self.host, task).await?,
            }
        }
        Ok(())
    }

    /// Sends a request, and shows the advice and problems in its response.
    async fn send(&mut self, position: usize, request: PlannedRequest) -> anyhow::Result<()> {
        use PlannedRequest as Planned;
        let (host, run) = (self.host, &mut self.run);
        match request {
            // The approved plan makes sure that its key is created only once.
            Planned::CreateKeyRequest(request) if run.change_id().is_some() => {
                let created = run.send(host, request).await?;
                print_advice(&created.advice);
                self.new_keys.insert(position, created.key_metadata.unwrap_or_default().key_id);
            }
            Planned::CreateKeyRequest(request) => {
                self.new_keys.insert(position, create_key_once(host.client, request).await?);
            }
            Planned::CreatePolicyRequest(request) => {
                print_advice(&run.send(host, request).await?.advice)
            }
            Planned::PutPolicyRequest(request) => {
                print_advice(&run.send(host, request).await?.advice)
            }
            Planned::CreateRoleRequest(request) => {
                print_advice(&run.send(host, request).await?.advice)
            }
            Planned::UpdateRoleRequest(request) => {
                print_advice(&run.send(host, request).await?.advice)
            }
            Planned::PutIdentityProviderRequest(request) => {
                let problem = run.send(host, request).await?.problem;
                if !problem.is_empty() {
                    host.note(&format!("the node can't get the provider's keys: {problem}"));
                }
            }
            Planned::SetBackupScheduleRequest(request) => {
                schedule::warn_of_unusable_location(&run.send(host, request).await?.problem)
            }
            Planned::SetAuditArchiveRequest(request) => {
                schedule::warn_of_unusable_location(&run.send(host, request).await?.problem)
            }
            request => request.send(host, run).await?,
        }
        Ok(())
    }
}

/// Carries out an action whose requests depend on the cluster's state. None of them needs approval.
async fn run_task(host: &CommandLineHost<'_>, task: &Action) -> anyhow::Result<()> {
    match task {
        Action::Send(_) => unreachable!("a request is not a task"),
        Action::RevokeCredentials(user) => _ = credentials::revoke_all(host, user).await?,
        Action::DeleteAccessKeys(principal) => {
            let request = ListAccessKeysRequest { principal: principal.clone() };
            for AccessKeyMetadata { access_key_id, .. } in host.call(request).await?.access_keys {
                host.call(DeleteAccessKeyRequest { access_key_id }).await?;
            }
        }
        Action::RequireEmptyGroup(name) => {
            let group = host.call(GetGroupRequest { group_name: name.clone() }).await?.group;
            ensure!(group.unwrap_or_default().members == 0, "it still has members");
        }
        Action::WaitUntilRestorable => _ = schedule::wait_until_restorable(host.client).await?,
    }
    Ok(())
}

/// Returns where the changes end that fit into one plan, from `start` on. The changes of one subject
/// stay together, because the next run would not find a new key that has no alias yet.
fn end_of_portion(changes: &[PlannedChange], start: usize) -> usize {
    let is_removal = |step: &PlanStep| {
        ["Delete", "Detach", "Remove", "Revoke", "Untag"]
            .iter()
            .any(|verb| step.operation.starts_with(verb))
    };
    let (mut end, mut steps, mut has_leaver) = (start, Vec::new(), false);
    for of_subject in changes[start..].chunk_by(|one, next| one.subject == next.subject) {
        // Credentials are revoked as soon as their plan is asked for. So whatever may replace them
        // must be approved and made before.
        let is_leaver = of_subject.iter().flat_map(|planned| &planned.actions).any(|action| {
            matches!(action, Action::RevokeCredentials(_) | Action::DeleteAccessKeys(_))
        });
        let mut needs_real_state = is_leaver && !has_leaver && !steps.iter().all(is_removal);
        has_leaver |= is_leaver;
        for action in of_subject.iter().flat_map(|planned| &planned.actions) {
            if let Action::Send(request) = action {
                steps.push(request.to_step());
                needs_real_state |= request.names_present_users();
            }
        }
        if end > start && (needs_real_state || plans::count_that_fits(&steps) < steps.len()) {
            break;
        }
        end += of_subject.len();
    }
    end
}

#[cfg(test)]
mod tests {
    use strongroom_client::proto::PutPolicyRequest;

    use super::*;

    #[test]
    fn a_large_plan_is_divided_between_subjects() {
        let changes = |count: usize, of_subject: usize, bytes: usize| {
            let request = PutPolicyRequest { document: " ".repeat(bytes), ..<_>::default() };
            Vec::from_iter((0..count).map(|position| PlannedChange {
                subject: (position / of_subject).to_string(),
                change: String::new(),
                diff: Vec::new(),
                actions: vec![request.clone().into()],
                key_created_by: None,
            }))
        };
        assert_eq!(end_of_portion(&changes(300, 3, 1), 0), 198);
        assert_eq!(end_of_portion(&changes(300, 3, 1), 198), 300);
        assert_eq!(end_of_portion(&changes(9, 1, 30_000), 0), 3);
        assert_eq!(end_of_portion(&changes(9, 5, 30_000), 0), 5);
    }
}
