//! Lock-outs: revoking all of a person's access at once, and letting the person in again (ADR
//! 0089).
//!
//! Each credential and session carries a counter copied from its person's row, and becomes invalid
//! when that counter grows. A lock-out therefore doesn't need to list credentials, and a thief
//! can't outrun it by renewing them.

mod administrators;
mod suspects;

use std::collections::BTreeSet;

use strongroom_audit::Operation;
use strongroom_base::{PrincipalId, UnixMillis};

use self::suspects::{SuspectedCredential, SuspectedPerson};
pub use self::{
    administrators::{is_permanent_administrator_token, needs_other_administrator},
    suspects::LockOutSuspect,
};
use super::{
    approvals::{ChangeRequest, require_approval},
    iam::permit_undelegated,
};
use crate::{
    AuthenticatedCaller, DecisionContext, DecisionOutcome, EventDraft, FoundRow, ListScope,
    Principal, ReadError, ReadSet, Row as _, RowChange, RowId, RowTable, TokenById, TokenRecord,
    TypedRow, UserAccessKey,
    access::teams::team_of_path,
    decision::{DecisionReader, or_refuse},
    facts,
    rows::LockOutRecord,
};

/// How much of a lock-out a single commit performs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LockOutStep {
    /// Performs the complete lock-out.
    Whole,
    /// Only blocks the suspects from making changes. Their changes can supersede the complete
    /// lock-out, but not this step.
    StopChanges,
}

/// The input of a lock-out: whom to lock out, and which step to perform.
#[derive(Clone, Copy)]
pub struct LockOutInput<'a> {
    /// The names and credentials of the people to lock out.
    pub suspects: &'a [LockOutSuspect],
    /// The row ids of administrators' tokens that never expire. Needed only if
    /// [`needs_other_administrator`] returned `true`.
    pub administrator_tokens: &'a [RowId],
    /// Whether to perform the whole lock-out, or only to block the suspects from making changes.
    pub step: LockOutStep,
}

/// The level of authority with which a lock-out is imposed. A caller with less authority can't lift
/// it.
#[derive(Clone, Copy)]
struct LockAuthority {
    /// The caller has permissions only on individual users, not on the whole account.
    delegated: bool,
    /// The caller is a member of a team.
    by_team: bool,
}

impl LockAuthority {
    /// Determines the authority with which the caller imposes a lock-out, which limits who can lift
    /// it.
    fn of_caller(
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
    ) -> Result<Self, ReadError> {
        Ok(Self {
            delegated: permit_undelegated(reader, caller, Operation::LockOut)?.is_err(),
            by_team: team_of_path(reader, &caller.principal.path)?.is_some(),
        })
    }
}

/// A locked-out or spared person, as reported in a response. Not `Debug`, to keep names out of
/// traces.
pub struct LockedPerson {
    /// A user's name, or `PROVIDER#SUBJECT`.
    pub name: String,
    /// When the lock-out began. `None` if the person was spared, and lost only their sessions and
    /// the credentials named in the request.
    pub since: Option<UnixMillis>,
    /// Whether the request changed nothing, because the person was already locked out.
    pub is_unchanged: bool,
    /// Whether the person was spared, but lost every credential except the token that made this
    /// request.
    pub has_lost_other_credentials: bool,
}

/// Reads a person's lock row. Returns `None` if they were never locked out, or if the cluster
/// version has no lock-outs.
pub(super) fn find_lock(
    reads: &mut ReadSet,
    ctx: &DecisionContext<'_>,
    person: PrincipalId,
) -> Result<Option<FoundRow<LockOutRecord>>, ReadError> {
    reads.find(ctx.rows, RowId::principal(person))
}

/// Returns whether a person is currently locked out.
pub(super) fn is_person_locked_out(
    reader: &mut DecisionReader<'_>,
    person: PrincipalId,
) -> Result<bool, ReadError> {
    was_locked_out_since(reader, person, UnixMillis::MAX)
}

/// Returns whether a person is locked out now, or had a lock-out that began after `time`.
pub(super) fn was_locked_out_since(
    reader: &mut DecisionReader<'_>,
    person: PrincipalId,
    time: UnixMillis,
) -> Result<bool, ReadError> {
    Ok(reader
        .find::<LockOutRecord>(RowId::principal(person))?
        .is_some_and(|lock| lock.locked || lock.since > time))
}

/// Returns whether the caller is locked out, even if only by [`LockOutStep::StopChanges`]. This
/// adds a row to the caller's read set, so key operations don't call it.
pub fn is_locked_out(
    ctx: &DecisionContext<'_>,
    caller: &mut AuthenticatedCaller,
) -> Result<bool, ReadError> {
    let Some(person) = caller.person() else { return Ok(false) };
    Ok(find_lock(&mut caller.reads, ctx, person)?.is_some_and(|lock| lock.locked))
}

/// Builds the row for a new lock-out, continuing the count of lock-outs in `earlier`.
pub(super) fn new_lock(
    ctx: &DecisionContext<'_>,
    subject: Option<String>,
    earlier: Option<&LockOutRecord>,
) -> LockOutRecord {
    LockOutRecord {
        account: ctx.cluster.account.clone(),
        subject,
        locked: true,
        lock_out_count: earlier.map_or(0, |lock| lock.lock_out_count) + 1,
        since: ctx.now(),
        delegated: false,
        by_team: false,
    }
}

/// Returns a copy of `user` that is locked, with all its credentials, sessions and certificate
/// logins invalidated.
fn locked_out_copy(user: &Principal) -> Principal {
    Principal {
        locked: true,
        lock_out_count: user.lock_out_count + 1,
        session_revocations: user.session_revocations + 1,
        certificate_login: false,
        allowed_certificates: Some(BTreeSet::new()),
        ..user.clone()
    }
}

/// Locks people out, with one audit event for each. The caller and the last administrator are
/// spared: they lose only their sessions and the credentials that the request names.
pub fn lock_out(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    input: LockOutInput<'_>,
) -> Result<DecisionOutcome<Vec<LockedPerson>>, ReadError> {
    const OPERATION: Operation = Operation::LockOut;
    let event = EventDraft::by_caller(caller, OPERATION);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let persons = suspects::permitted_persons(&mut reader, caller, OPERATION, input.suspects)?;
    let (persons, proof) = or_refuse!(reader, event, persons);
    let spared = administrators::choose_spared_persons(
        &mut reader,
        caller,
        &persons,
        input.administrator_tokens,
    )?;
    let spared = or_refuse!(reader, event, spared);

    let authority = LockAuthority::of_caller(&mut reader, caller)?;

    let mut changes = Vec::new();
    let mut results = Vec::new();
    let mut events = Vec::new();
    for person in &persons {
        let earlier_changes = changes.len();
        let mut event = person.add_to_event(event.clone());
        let since = if spared.contains(&person.id) {
            if input.step == LockOutStep::StopChanges {
                continue;
            }
            event = event.parameter("spared", "true");
            revoke_named_credentials(&mut reader, caller, person, &mut changes)?;
            None
        } else {
            Some(lock_person(&mut reader, person, input.step, authority, &mut changes)?)
        };
        events.push(match input.step {
            LockOutStep::Whole => event,
            LockOutStep::StopChanges => event.parameter("only_changes", "true"),
        });
        results.push(LockedPerson {
            name: person.name.clone(),
            since,
            is_unchanged: changes.len() == earlier_changes,
            has_lost_other_credentials: since.is_none()
                && person.credentials.contains(&SuspectedCredential::All),
        });
    }

    let mut writer = reader.finish_reading(proof);
    for RowChange { table, id, row } in changes {
        match row {
            Some(row) => writer.put_typed(id, row),
            None => writer.delete(table, id),
        }
    }
    let mut events = events.into_iter();
    let mut decided = writer.allow(events.next().unwrap_or(event), results);
    decided.decision.additional_events = events.collect();
    // A thief who holds a token of the caller's own user rewrites the user's role row with every
    // renewal, so that row is dropped from the read set. This is safe: if the user loses the role
    // meanwhile, the caller has only revoked its own credentials.
    if caller.is_permanent_administrator()
        && persons.iter().all(|person| person.id == caller.principal_id())
    {
        decided
            .decision
            .reads
            .dangerous_forget(RowTable::PrincipalRoles, &RowId::principal(caller.principal_id()));
    }
    Ok(decided)
}

/// Builds the row change that stores `row` under `id`.
fn row_write(id: RowId, row: TypedRow) -> RowChange {
    RowChange { table: row.table(), id, row: Some(row) }
}

/// Adds the row changes that lock out one person to `changes`. Returns when the lock-out began,
/// which is in the past if the person was already locked out.
fn lock_person(
    reader: &mut DecisionReader<'_>,
    person: &SuspectedPerson,
    step: LockOutStep,
    LockAuthority { delegated, by_team }: LockAuthority,
    changes: &mut Vec<RowChange>,
) -> Result<UnixMillis, ReadError> {
    let row = RowId::principal(person.id);
    if person.user.is_some() && step == LockOutStep::Whole {
        let user = reader.must_find::<Principal>(row)?;
        if !user.locked {
            changes.push(row_write(row, locked_out_copy(&user).into_typed()));
        }
    }
    let earlier = reader.find::<LockOutRecord>(row)?;
    if let Some(lock) = earlier.as_ref().filter(|lock| lock.locked) {
        // Locking out again can raise the authority needed to unlock, but never lowers it.
        let delegated = delegated && lock.delegated;
        let by_team = by_team && lock.by_team;
        if delegated != lock.delegated || by_team != lock.by_team {
            changes.push(row_write(
                row,
                LockOutRecord { delegated, by_team, ..LockOutRecord::clone(lock) }.into_typed(),
            ));
        }
        return Ok(lock.since);
    }
    let subject = person.user.is_none().then(|| person.name.clone());
    let lock =
        LockOutRecord { delegated, by_team, ..new_lock(reader.ctx, subject, earlier.as_deref()) };
    changes.push(row_write(row, lock.into_typed()));
    Ok(reader.ctx.now())
}

/// Revokes a spared person's sessions, and those of their credentials that the request names.
fn revoke_named_credentials(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    person: &SuspectedPerson,
    changes: &mut Vec<RowChange>,
) -> Result<(), ReadError> {
    for credential in &person.credentials {
        match *credential {
            SuspectedCredential::Token(row) => {
                let by_id = RowId::token_id(reader.must_find::<TokenRecord>(row)?.id);
                reader.must_find::<TokenById>(by_id)?;
                changes.push(RowChange { table: RowTable::Tokens, id: row, row: None });
                changes.push(RowChange { table: RowTable::TokenIds, id: by_id, row: None });
            }
            SuspectedCredential::AccessKey(row) => {
                let key = reader.must_find::<UserAccessKey>(row)?;
                let inactive =
                    UserAccessKey { secret: key.secret.duplicate(), active: false, ..*key };
                changes.push(row_write(row, inactive.into_typed()));
            }
            SuspectedCredential::Session | SuspectedCredential::All => {}
        }
    }
    // A session doesn't record which credential started it, so all the user's sessions are revoked.
    let row = RowId::principal(person.id);
    let mut user = Principal::clone(&*reader.must_find::<Principal>(row)?);
    match caller.token().filter(|_| person.credentials.contains(&SuspectedCredential::All)) {
        // The thief may hold any credential by now, so revoke all except the caller's token.
        Some((caller_token_row, _)) => {
            user = Principal { locked: false, ..locked_out_copy(&user) };
            let token = TokenRecord {
                lock_out_count: user.lock_out_count,
                ..TokenRecord::clone(&*reader.must_find(caller_token_row)?)
            };
            changes.push(row_write(caller_token_row, token.into_typed()));
        }
        None => user.session_revocations += 1,
    }
    changes.push(row_write(row, user.into_typed()));
    Ok(())
}

/// Lifts a lock-out, so that the person can get new credentials. Earlier credentials stay invalid.
pub fn unlock(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &LockOutSuspect,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::Unlock;
    let event = EventDraft::by_caller(caller, OPERATION);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let person = name.permitted_person(&mut reader, caller, OPERATION)?;
    let (person, proof) = or_refuse!(reader, event, person);
    let event = person.add_to_event(event);
    let row = RowId::principal(person.id);
    let Some(lock) = reader.find::<LockOutRecord>(row)?.filter(|lock| lock.locked) else {
        return Ok(reader.allow(proof, event, ()));
    };
    let user = reader.find::<Principal>(row)?;
    let is_in_team = team_of_path(&mut reader, &caller.principal.path)?.is_some();
    if !lock.delegated || (is_in_team && !lock.by_team) {
        or_refuse!(reader, event, permit_undelegated(&mut reader, caller, OPERATION)?);
    }
    // The count ties the approval to this lock-out, so that it can't lift a later one.
    let request = ChangeRequest::new(OPERATION)
        .with("person", &person.name)
        .with("lock_out", lock.lock_out_count);
    or_refuse!(reader, event, require_approval(&mut reader, caller, request)?);

    let mut writer = reader.finish_reading(proof);
    writer.put(row, LockOutRecord { locked: false, ..LockOutRecord::clone(&lock) });
    if let Some(user) = user {
        // If the lock-out stopped after its first step, the user's credentials have yet to be
        // invalidated.
        let user = if user.locked { Principal::clone(&user) } else { locked_out_copy(&user) };
        writer.put(row, Principal { locked: false, ..user });
    }
    Ok(writer.allow(event, ()))
}

/// Reads the locked-out person in `row` for a list response. Returns `None` unless the lock-out is
/// complete and the person is within `scope`.
pub fn view_lock(
    ctx: &DecisionContext<'_>,
    scope: &ListScope,
    row: RowId,
) -> Result<Option<LockedPerson>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let Some(lock) = reader.find::<LockOutRecord>(row)?.filter(|lock| lock.locked) else {
        return Ok(None);
    };
    let name = match reader.find::<Principal>(row)? {
        Some(user) => (user.locked && !user.deleted && scope.includes_path(&user.path))
            .then(|| user.name.clone()),
        None => lock.subject.clone().filter(|_| scope.includes_path("")),
    };
    Ok(name.map(|name| LockedPerson {
        name,
        since: Some(lock.since),
        is_unchanged: false,
        has_lost_other_credentials: false,
    }))
}

impl SuspectedPerson {
    /// Names the person as the target of a lock-out's or unlock's audit event.
    fn add_to_event(&self, event: EventDraft) -> EventDraft {
        // Audit leaves are public, and the id of a provider's subject can be derived from a guessed
        // name, so only a user's id is recorded as a fact.
        match &self.user {
            Some(user) => event
                .fact(facts::principal(user.id))
                .parameter("target", &format!("user/{}", user.name)),
            None => event.parameter("person", &self.name),
        }
    }
}
