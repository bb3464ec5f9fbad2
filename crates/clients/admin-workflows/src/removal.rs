//! The check after access was taken away: is it gone, and can somebody still approve changes
//! (ADR 0125)?
//!
//! [`check`] follows any changes. The cluster compares its decisions before and after them. If a task
//! names an [`EndState`], such as "ann can't use this key", the present access is compared with that.

mod end_state;
mod pending;

use std::{collections::BTreeSet, time::Duration};

use strongroom_base::text::plural;
use strongroom_operations::{AccessEffect, Operation, Reason};

pub(crate) use self::end_state::holder_of;
pub use self::{
    end_state::{EndState, Holders, KeyAccess},
    pending::end_state_of_change,
};
use crate::{
    Calls,
    effective_access::{AccessFinding, REQUIREMENT, name_of},
    names::Aliases,
    v1::*,
};

/// The maximum number of access paths, and of users with credentials, that the warnings name.
const FINDINGS_SHOWN: usize = 10;

/// A request that has succeeded in changing something.
pub struct SentChange {
    /// The gRPC method, such as `DetachPolicy`.
    pub method: &'static str,
    pub request_id: String,
    /// How long ago the request was sent.
    pub age: Duration,
}

impl SentChange {
    /// Whether the request can have taken access away. That is the default.
    #[must_use]
    pub fn may_remove_access(&self) -> bool {
        // `CompleteChange` has no operation of its own, and can send any request.
        let Some(operation) = Operation::from_name(self.method) else { return true };
        let service = operation.call().map(|call| call.service());
        // These manage nodes, logs and backups. A renewal replaces the caller's token by an equal one.
        let is_unrelated = matches!(service, Some("Cluster" | "Audit" | "Backup"))
            || operation == Operation::RenewToken;
        match operation.access_effect() {
            Some(AccessEffect::Revokes | AccessEffect::MayRevoke) => !is_unrelated,
            Some(AccessEffect::OnlyGives) | None => false,
        }
    }
}

/// Whether a task has reached the state that it names. The worse outcome is the greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// The state is reached, or the task names none.
    #[default]
    Reached,
    /// The state could not be checked completely.
    Unknown,
    NotReached,
}

impl Outcome {
    /// Says what is wrong, unless the state is reached.
    #[must_use]
    pub fn problem(self) -> Option<&'static str> {
        match self {
            Self::Reached => None,
            Self::Unknown => Some("it is not known whether the access has ended"),
            Self::NotReached => Some("the access has not ended"),
        }
    }
}

/// A user who has lost a credential, and can still authenticate.
pub struct RemainingCredentials {
    pub user: String,
    /// Such as "an access key".
    pub kinds: Vec<String>,
}

/// What remains after a removal. If it has no warnings, the access is gone, or the change itself has
/// given it in another way.
#[derive(Default)]
pub struct RemovalReport {
    pub outcome: Outcome,
    /// How somebody still has an access that was taken away.
    pub paths: Vec<AccessFinding>,
    pub credentials: Vec<RemainingCredentials>,
    /// How many people can approve changes, if the removal has left fewer than two.
    pub approvers: Option<u32>,
    /// What could not be checked, and why.
    pub unchecked: BTreeSet<String>,
    /// The aliases of the keys that the warnings name.
    aliases: Aliases,
}

impl RemovalReport {
    /// Returns the report of a check that its caller has given up.
    #[must_use]
    pub fn timed_out(end_state: Option<&EndState>) -> Self {
        let why = "it took too long. See `strongroom key users KEY`";
        Self {
            outcome: end_state.map_or(Outcome::Reached, |_| Outcome::Unknown),
            unchecked: [format!("what access remains: {why}")].into(),
            ..Self::default()
        }
    }

    /// Puts the findings into sentences.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let sentence =
            |path: &AccessFinding| path.sentence("can still", |id| self.aliases.label(id));
        let mut lines = Vec::from_iter(self.paths.iter().take(FINDINGS_SHOWN).map(sentence));
        if let more @ 1.. = self.paths.len().saturating_sub(FINDINGS_SHOWN) {
            lines.push(format!(
                "and {}: `strongroom key users KEY` lists those to a key",
                plural(more, "more way")
            ));
        }
        for RemainingCredentials { user, kinds } in self.credentials.iter().take(FINDINGS_SHOWN) {
            lines.push(format!("{user} can still call with {}", kinds.join(" and ")));
        }
        if let more @ 1.. = self.credentials.len().saturating_sub(FINDINGS_SHOWN) {
            lines.push(format!("and {} with other credentials", plural(more, "more user")));
        }
        lines.extend(self.approvers.map(|count| {
            let problem = strongroom_wire::describe_missing_approvers(count as usize);
            format!("{problem}. To mend that, {}", strongroom_wire::MISSING_APPROVERS_ADVICE)
        }));
        lines.extend(self.unchecked.iter().map(|what| format!("not checked: {what}")));
        lines
    }

    fn add_credentials(&mut self, user: &PrincipalAccess) {
        let name = name_of(user);
        if !user.credentials.is_empty() && self.credentials.iter().all(|known| known.user != name) {
            self.credentials
                .push(RemainingCredentials { user: name, kinds: user.credentials.clone() });
        }
    }

    /// Notes that a look-up has failed. `what` says what it would have checked.
    fn add_failure<C: Calls>(&mut self, what: &str, error: &C::Error) {
        let why = match C::reason(error) {
            Reason::AccessDenied => REQUIREMENT.to_owned(),
            Reason::Unauthenticated => "your own credential no longer works".to_owned(),
            Reason::Unimplemented | Reason::MemberTooOld => {
                "the upgrade is not finished".to_owned()
            }
            other => format!("the request failed with {other}"),
        };
        self.unchecked.insert(format!("{what}: {why}"));
    }
}

/// Checks what remains after `changes`, and whether `end_state` is reached. It sends nothing if there
/// is no end state and no change can have taken access away.
///
/// A look-up that fails is reported as not checked. The caller must limit the time.
pub async fn check<C: Calls>(
    calls: &C,
    changes: &[SentChange],
    end_state: Option<&EndState>,
) -> RemovalReport {
    let mut report = RemovalReport::default();
    if let Some(end_state) = end_state {
        end_state.check(calls, &mut report).await;
    }
    // An end state about a key covers all that its changes can have taken away.
    if !matches!(end_state, Some(EndState::NoAccess(_)))
        && changes.iter().any(SentChange::may_remove_access)
        && let Err(error) = compare_decisions(calls, changes, &mut report).await
    {
        report.add_failure::<C>("what access remains, and whether somebody can approve", &error);
    }
    // Access that needs no further step matters most.
    report.paths.sort_by(|one, other| {
        (one.needs_step, &one.principal).cmp(&(other.needs_step, &other.principal))
    });
    if !report.paths.is_empty() {
        let shown = report.paths.iter().take(FINDINGS_SHOWN).flat_map(AccessFinding::shown_keys);
        let shown = BTreeSet::from_iter(shown);
        report.aliases = Aliases::of(calls, shown).await;
    }
    report
}

/// Has the cluster compare the access before and after the changes.
async fn compare_decisions<C: Calls>(
    calls: &C,
    changes: &[SentChange],
    report: &mut RemovalReport,
) -> Result<(), C::Error> {
    // The changes that only give access count, too: they can replace what the others take away.
    let request_ids = Vec::from_iter(changes.iter().map(|change| change.request_id.clone()));
    let age = changes.iter().map(|change| change.age).max().unwrap_or_default();
    let age_ms = age.as_millis().try_into().unwrap_or(u64::MAX);
    let (mut principals, mut marker) = (Vec::<PrincipalAccess>::new(), String::new());
    let result = loop {
        let request = CheckRemovalsRequest { request_ids: request_ids.clone(), age_ms, marker };
        let page = match calls.call(request).await {
            Ok(page) => page,
            Err(error) => break Err(error),
        };
        for principal in page.principals {
            match principals.last_mut().filter(|last| last.entity == principal.entity) {
                Some(last) => last.paths.extend(principal.paths),
                None => principals.push(principal),
            }
        }
        page.credential_holders.iter().for_each(|user| report.add_credentials(user));
        report.approvers = report.approvers.or(page.approvers);
        report.unchecked.extend(page.unchecked);
        marker = page.next_marker;
        if marker.is_empty() {
            break Ok(());
        }
    };
    report.paths.extend(principals.iter().flat_map(|found| AccessFinding::all_of(found, |_| true)));
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_call_that_can_revoke_access_to_keys_is_checked() {
        let is_checked = |method| {
            SentChange { method, request_id: String::new(), age: Duration::ZERO }
                .may_remove_access()
        };
        for call in strongroom_operations::all_calls() {
            let effect = Operation::from_name(call.method()).and_then(Operation::access_effect);
            let is_about_access = ["Keys", "Policies", "Iam", "Access"].contains(&call.service());
            if is_about_access && effect.is_some_and(|effect| effect != AccessEffect::OnlyGives) {
                assert_eq!(
                    is_checked(call.method()),
                    call.method() != "RenewToken",
                    "{}",
                    call.name
                );
            }
        }
        assert!(is_checked("CompleteChange") && is_checked("ACallOfALaterRelease"));
        assert!(
            !is_checked("CreateKey") && !is_checked("CreateGrant") && !is_checked("RemoveMember")
        );
    }
}
