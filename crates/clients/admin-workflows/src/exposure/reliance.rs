//! Finds who may have relied on an intruder's change while it was in force. A trust policy or alias
//! that was rolled back has its earlier value again, but may have let somebody in meanwhile.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use strongroom_operations::{JournalProperty, ObjectKind as Kind, Operation};

use crate::{
    Calls,
    credentials::is_unavailable,
    events, found,
    history::{
        plan::{self, PropertyChangeRun},
        steps::RemediationStep,
    },
    pages::list_all,
    search::{AuditLogSearch, value},
    v1::*,
};

/// The calls whose authorisation a changed property can affect: those on one key, by one principal,
/// or all.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AffectedCalls {
    Key(String),
    Principal(String),
    Everybody,
}

/// How an investigation can trace the effects of a changed property.
pub(super) enum ChangeReach {
    /// The property affects no call, or the trails of credentials and sessions already cover those
    /// calls.
    Followed,
    Calls(Vec<AffectedCalls>),
    /// The property has effects that no audit event shows.
    Unseen,
}

/// Everybody's administrative changes and sign-ins since the theft, for finding out when each
/// change was in force.
pub(super) struct AdministrationTimeline<'a> {
    /// The successful administrative events, oldest first.
    events: Vec<Event>,
    /// The earliest time of the credential theft, in Unix milliseconds.
    from_ms: u64,
    /// The sequence number and commit time of each event, by attempt id.
    positions: BTreeMap<String, (u64, u64)>,
    /// The latest change of each property.
    latest: BTreeMap<[&'a str; 3], (&'a Change, &'a Difference)>,
}

impl<'a> AdministrationTimeline<'a> {
    /// Reads all successful administrative audit events since `from_ms`, and notes the journal's
    /// latest change of each property.
    pub(super) async fn read<C: Calls>(
        search: &mut AuditLogSearch<'_, C>,
        journal: &'a [Change],
        from_ms: u64,
    ) -> Result<Self, C::Error> {
        let mut events = Vec::new();
        let filter = EventFilter {
            kind: "administration".to_owned(),
            outcome: "success".to_owned(),
            from_ms,
            ..<_>::default()
        };
        search.for_each_event(filter, |event| events.push(event.clone())).await?;
        let positions = events
            .iter()
            .map(|event| (event.attempt_id.clone(), (event.sequence, event.committed_ms)))
            .collect();
        let mut latest = BTreeMap::new();
        for change in journal {
            latest.extend(change.differences.iter().map(|it| (plan::name(it), (change, it))));
        }
        Ok(Self { events, from_ms, positions, latest })
    }

    /// Returns the time of a run's first change, or `None` if its audit event is no longer
    /// available.
    pub(super) fn began_ms(&self, run: &PropertyChangeRun<'_>) -> Option<u64> {
        self.positions.get(&run.changes[0].attempt_id).map(|(_, time_ms)| *time_ms)
    }

    /// Returns the range of sequence numbers during which a run of changes was in force. In doubt
    /// the range is too wide.
    pub(super) fn sequences_in_force(&self, run: &PropertyChangeRun<'_>) -> RangeInclusive<u64> {
        let sequence =
            |change: &Change| self.positions.get(&change.attempt_id).map(|(sequence, _)| *sequence);
        let end = self.latest.get(&plan::name(run.first)).filter(|(_, last)| {
            run.step == RemediationStep::Done && restores_earlier_value(last, run)
        });
        sequence(run.changes[0]).unwrap_or(0)
            ..=end.and_then(|(change, _)| sequence(change)).unwrap_or(u64::MAX)
    }

    /// Returns the sign-ins that a changed trust policy or identity provider may have allowed.
    pub(super) fn sign_ins(&self, run: &PropertyChangeRun<'_>) -> Vec<&Event> {
        let difference = run.first;
        let (parameter, wanted) =
            match (Kind::split(&difference.object), plan::changed_property(difference)) {
                (
                    Some((Kind::Provider, url)),
                    Some(
                        JournalProperty::Exists
                        | JournalProperty::Settings
                        | JournalProperty::Secret,
                    ),
                ) => ("caller_provider", url.trim_start_matches("https://").trim_end_matches('/')),
                (
                    Some((Kind::Role, _)),
                    Some(JournalProperty::TrustPolicy | JournalProperty::NameGeneration),
                ) => ("principal", difference.principal_id.as_str()),
                _ => return Vec::new(),
            };
        let window = self.sequences_in_force(run);
        let is_enabled_sign_in = |event: &&Event| {
            window.contains(&event.sequence)
                && super::remedies::is_assume_role_event(event)
                && value(event, parameter) == wanted
        };
        self.events.iter().filter(is_enabled_sign_in).collect()
    }

    /// Determines whose calls a run of changes may have affected.
    pub(super) async fn change_reach<C: Calls>(
        &self,
        calls: &C,
        run: &PropertyChangeRun<'_>,
    ) -> Result<ChangeReach, C::Error> {
        use JournalProperty as P;
        let difference = run.first;
        let (Some((kind, name)), Some(property)) =
            (Kind::split(&difference.object), plan::changed_property(difference))
        else {
            return Ok(ChangeReach::Unseen);
        };
        Ok(match (kind, property) {
            _ if is_irrelevant_to_access(difference) => ChangeReach::Followed,
            (_, P::Token | P::AccessKey | P::TrustPolicy | P::Revoked) => ChangeReach::Followed,
            (Kind::User | Kind::Role, _) if run.is_of_new_object => ChangeReach::Followed,
            (Kind::Group | Kind::Policy | Kind::Provider, P::Tag) | (Kind::Person, _) => {
                ChangeReach::Calls(vec![AffectedCalls::Everybody])
            }
            (Kind::Provider, _) | (Kind::Policy, P::PolicyVersion) => ChangeReach::Followed,
            (Kind::User | Kind::Role, _) => {
                ChangeReach::Calls(vec![AffectedCalls::Principal(difference.principal_id.clone())])
            }
            (Kind::Key | Kind::Kmip, _) => {
                ChangeReach::Calls(vec![AffectedCalls::Key(name.to_owned())])
            }
            (Kind::Alias, _) => {
                let moves = run
                    .changes
                    .iter()
                    .flat_map(|change| &change.differences)
                    .filter(|it| it.object == difference.object);
                ChangeReach::Calls(
                    moves
                        .flat_map(|it| it.before.iter().chain(&it.after))
                        .cloned()
                        .map(AffectedCalls::Key)
                        .collect(),
                )
            }
            (Kind::Group | Kind::Policy, _) => ChangeReach::Calls(
                match self.holders(&crate::optional::Optional(calls), kind, name).await {
                    Err(error) if is_unavailable::<C>(&error) => vec![AffectedCalls::Everybody],
                    holders => holders?.into_iter().map(AffectedCalls::Principal).collect(),
                },
            ),
            // Somebody else may have completed the change that the intruder requested or approved.
            (Kind::Approval, _) => match self.latest.get(&plan::name(difference)) {
                Some((last, _))
                    if last.operation != Operation::RejectChange.name()
                        && !run.changes.contains(last) =>
                {
                    ChangeReach::Unseen
                }
                _ => ChangeReach::Followed,
            },
            (Kind::Node, P::Invitation | P::Secret) if difference.present() != "used" => {
                ChangeReach::Followed
            }
            (Kind::Bucket | Kind::Certificate | Kind::Cluster | Kind::Feed | Kind::Node, _) => {
                ChangeReach::Unseen
            }
        })
    }

    /// Returns the ids of the users and roles that have a policy or belong to a group, or did at
    /// any time since the theft.
    async fn holders<C: Calls>(
        &self,
        calls: &C,
        kind: Kind,
        name: &str,
    ) -> Result<BTreeSet<String>, C::Error> {
        let mut ids = BTreeSet::new();
        if kind == Kind::Policy {
            // A session can be limited by a policy that is attached to nobody.
            let visit = |event: &Event| {
                if value(event, "policy_arns")
                    .split(' ')
                    .any(|arn| arn.rsplit('/').next() == Some(name))
                {
                    ids.insert(value(event, "principal").to_owned());
                }
            };
            AuditLogSearch::begin(calls)
                .await?
                .for_each_event(crate::lock_out::sign_in_filter(self.from_ms), visit)
                .await?;
        }
        let mut to_visit = vec![(kind, name.to_owned())];
        while let Some((kind, name)) = to_visit.pop() {
            let mut holders = list_current_holders(calls, kind, &name).await?;
            for (_, it) in self.latest.values() {
                let had_it = match plan::changed_property(it) {
                    Some(JournalProperty::Membership) => kind == Kind::Group && it.item == name,
                    Some(JournalProperty::AttachedPolicy) => {
                        kind == Kind::Policy && it.item == name
                    }
                    Some(JournalProperty::Boundary) => kind == Kind::Policy,
                    _ => false,
                };
                holders.extend(had_it.then(|| Entity {
                    arn: format!(":{}", it.object),
                    id: it.principal_id.clone(),
                    created_ms: 0,
                }));
            }
            for holder in holders {
                match holder.arn.rsplit_once('/').filter(|_| holder.arn.contains(":group/")) {
                    Some((_, group)) => to_visit.push((Kind::Group, group.to_owned())),
                    None => _ = ids.insert(holder.id),
                }
            }
        }
        Ok(ids)
    }

    /// Returns the events that changed a user or role, or began its sessions. Its tags and
    /// permissions boundary can have allowed these.
    pub(super) fn events_about(&self, principal: &str) -> impl Iterator<Item = &Event> {
        self.events.iter().filter(move |event| {
            value(event, "principal") == principal
                && !events::has_operation(event, Operation::RevokeSessions)
                && !events::has_operation(event, Operation::LockOut)
        })
    }
}

/// Returns `true` if the changed property, such as a description or a rotation setting, has no
/// effect on who may make a call.
fn is_irrelevant_to_access(difference: &Difference) -> bool {
    use JournalProperty as P;
    matches!(
        plan::changed_property(difference),
        Some(
            P::Description
                | P::DefaultVersion
                | P::DetachedRole
                | P::DeletionDate
                | P::Rotation
                | P::CurrentVersion
                | P::Thumbprints
        )
    )
}

/// Returns `true` if the `later` difference gives a run's property its earlier value again.
pub(super) fn restores_earlier_value(later: &Difference, run: &PropertyChangeRun<'_>) -> bool {
    !later.after_unknown
        && plan::is_same_value(
            plan::changed_property(later),
            later.after.as_deref(),
            run.first.before.as_deref(),
        )
}

/// Lists the current members of a group, or the users, roles and groups that have a policy.
async fn list_current_holders<C: Calls>(
    calls: &C,
    kind: Kind,
    name: &str,
) -> Result<Vec<Entity>, C::Error> {
    let holders = if kind == Kind::Group {
        let request = ListGroupMembersRequest { group_name: name.to_owned(), ..<_>::default() };
        list_all(calls, request).await
    } else {
        let request = ListPolicyHoldersRequest { policy_name: name.to_owned(), ..<_>::default() };
        let holders = list_all(calls, request).await;
        holders.map(|holders| holders.into_iter().filter_map(|holder| holder.entity).collect())
    };
    Ok(found::<C, _>(holders)?.unwrap_or_default())
}
