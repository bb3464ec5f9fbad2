//! Makes the changes that `strongroom apply` has planned.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use strongroom_admin_workflows::{Calls as _, credentials};
use strongroom_apply_plan::{Action, ApplyHost as _, PlannedChange, PlannedRequest};
use strongroom_client::proto::{
    AccessKeyMetadata, DeleteAccessKeyRequest, GetGroupRequest, ListAccessKeysRequest,
};
use strongroom_operations::Reason;

use super::{creation::create_key_once, host::CommandLineHost};
use crate::{
    commands::{backup::schedule, policy::print_advice},
    output::{Output, printable},
};

/// One run through the changes of a plan.
pub(super) struct PlanExecution<'a> {
    host: &'a CommandLineHost<'a>,
    /// The id of each new key, by the position of the change that has created it.
    new_keys: BTreeMap<usize, String>,
}

impl<'a> PlanExecution<'a> {
    pub(super) fn new(host: &'a CommandLineHost<'a>) -> Self {
        Self { host, new_keys: BTreeMap::new() }
    }

    /// Prints the changes, and also makes them if `should_apply` is set. A change that needs another
    /// administrator's approval does not stop the others.
    pub(super) async fn list(
        mut self,
        changes: &[PlannedChange],
        output: Output,
        should_apply: bool,
    ) -> anyhow::Result<()> {
        let count = changes.len();
        let mut awaiting_approval = Vec::new();
        let mut postponed = String::new();
        for (done, planned) in changes.iter().enumerate() {
            let PlannedChange { subject, change, diff, .. } = planned;
            output.print_text(printable(&format!("{subject}: {change}")))?;
            diff.iter()
                .try_for_each(|line| output.print_text(format!("    {}", printable(line))))?;
            let result = if should_apply { self.make_change(done, planned).await } else { Ok(()) };
            match result {
                Err(error) if CommandLineHost::reason(&error) == Reason::ApprovalRequired => {
                    let id = CommandLineHost::metadata(&error, "change_id").unwrap_or("ID");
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

    /// Makes the change at this position of the plan, and stops at its first action that fails.
    pub(super) async fn make_change(
        &mut self,
        position: usize,
        planned: &PlannedChange,
    ) -> anyhow::Result<()> {
        let host = self.host;
        for action in planned.actions.iter().cloned() {
            match action {
                Action::Send(mut request) => {
                    // If the key still waits for approval, the cluster refuses the empty id.
                    if let Some(id) = planned.key_created_by.and_then(|it| self.new_keys.get(&it)) {
                        request.set_new_key(id.clone());
                    }
                    self.send(position, *request).await?;
                }
                Action::RevokeCredentials(user) => _ = credentials::revoke_all(host, &user).await?,
                Action::DeleteAccessKeys(principal) => {
                    let keys = host.call(ListAccessKeysRequest { principal }).await?.access_keys;
                    for AccessKeyMetadata { access_key_id, .. } in keys {
                        host.call(DeleteAccessKeyRequest { access_key_id }).await?;
                    }
                }
                Action::RequireEmptyGroup(group_name) => {
                    let group = host.call(GetGroupRequest { group_name }).await?.group;
                    ensure!(group.unwrap_or_default().members == 0, "it still has members");
                }
                Action::WaitUntilRestorable => {
                    _ = schedule::wait_until_restorable(host.client).await?
                }
            }
        }
        Ok(())
    }

    /// Sends a request, and shows the advice and problems in its response.
    async fn send(&mut self, position: usize, request: PlannedRequest) -> anyhow::Result<()> {
        use PlannedRequest as Planned;
        let host = self.host;
        match request {
            Planned::CreateKeyRequest(request) => {
                self.new_keys.insert(position, create_key_once(host.client, request).await?);
            }
            Planned::CreatePolicyRequest(request) => {
                print_advice(&host.call(request).await?.advice)
            }
            Planned::PutPolicyRequest(request) => print_advice(&host.call(request).await?.advice),
            Planned::CreateRoleRequest(request) => print_advice(&host.call(request).await?.advice),
            Planned::UpdateRoleRequest(request) => print_advice(&host.call(request).await?.advice),
            Planned::PutIdentityProviderRequest(request) => {
                let problem = host.call(request).await?.problem;
                if !problem.is_empty() {
                    host.note(&format!("the node can't get the provider's keys: {problem}"));
                }
            }
            Planned::SetBackupScheduleRequest(request) => {
                schedule::warn_of_unusable_location(&host.call(request).await?.problem)
            }
            Planned::SetAuditArchiveRequest(request) => {
                schedule::warn_of_unusable_location(&host.call(request).await?.problem)
            }
            request => request.send(host).await?,
        }
        Ok(())
    }
}
