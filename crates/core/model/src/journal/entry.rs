//! Turns a decision's property changes into journal rows.

use prost::Message as _;
use strongroom_base::PrincipalId;
use strongroom_operations::{JournalProperty, ObjectKind};
use strongroom_store_proto::store::{JournalDifference, JournalPart, JournalRow};

use super::{JournalContext, JournalEntryId, JournalOutcome, PersonTag, compare::PropertyChanges};
use crate::{
    AuthenticatedCaller, Decision, EventDraft, Row, RowChange, RowId, RowTable, TypedRow,
    events::ALIAS_NAME_PARAMETER,
    rows::{DeletedCredential, JournalEntry, journal_id::object_bits, principal_object},
    transaction::derive_for_position,
};

/// Adds the journal rows for a decision's property changes to that decision.
pub(super) struct JournalEntryWriter<'a> {
    /// Who made the change and in which attempt, and whether they have room left in the journal.
    pub(super) context: JournalContext<'a>,
    /// The maximum size of each entry, in bytes, before values are left out.
    pub(super) room_bytes: usize,
}

impl JournalEntryWriter<'_> {
    /// Adds one journal row for each of the decision's events that changes something. If the author
    /// has no room left, the change is only counted.
    pub(super) fn add_entries(
        &self,
        decision: &mut Decision,
        comparison: &PropertyChanges,
    ) -> JournalOutcome {
        let JournalContext { ctx, attempt_metadata, .. } = self.context;
        let caller =
            decision.bucket_change.as_ref().map(|bucket| &bucket.signer).or(self.context.caller);
        let person = PersonTag::for_person(
            ctx.index,
            caller.map(|caller| caller.person().unwrap_or(caller.principal_id())),
        );
        let mut author = self.author_row(caller, &decision.event);
        // For a bucket change, the certificate is the gateway's and not the author's.
        author.certificate_id.take_if(|_| decision.bucket_change.is_some());
        let has_room = (self.context.has_room)(person);
        if self.context.caller.is_some() {
            self.remember_deleted_credentials(decision, has_room);
        }
        if !has_room {
            let id = JournalEntryId::counter_row(person, ctx.now());
            let is_first =
                self.put_if_absent(decision, id, JournalEntry(JournalRow { counted: 1, ..author }));
            return if is_first {
                JournalOutcome::Recorded
            } else {
                JournalOutcome::NeedsCounting(id)
            };
        }

        // One transaction can perform several tasks, each with its own event and entry.
        let events =
            Vec::from_iter([&decision.event].into_iter().chain(&decision.additional_events));
        let mut rows = Vec::new();
        for ((parts, event), position) in
            group_parts_by_event(&comparison.parts, &events).into_iter().zip(events).zip(0..)
        {
            let omitted = if position == 0 { comparison.unreadable } else { 0 };
            if parts.is_empty() && omitted == 0 {
                continue;
            }
            let object_filter = parts
                .iter()
                .flat_map(objects_of)
                .fold(0, |bits, object| bits | object_bits(ctx.index, &object));
            let attempt = derive_for_position(*attempt_metadata.attempt.as_bytes(), position);
            let mut row = JournalRow {
                attempt_id: attempt.to_vec(),
                operation: event.operation().number().into(),
                parts,
                omitted,
                ..author.clone()
            };
            shrink_entry_to_fit(&mut row, self.room_bytes);
            let id = JournalEntryId {
                revision: decision.revision(),
                time: ctx.now(),
                person,
                object_filter,
            };
            rows.push((id.to_row_id(&attempt), row));
        }
        for (id, row) in rows {
            put_new_row(decision, id, JournalEntry(row));
        }
        JournalOutcome::Recorded
    }

    /// Builds a journal row that says who made the change, when and with which credential, but has
    /// no differences yet.
    fn author_row(&self, caller: Option<&AuthenticatedCaller>, event: &EventDraft) -> JournalRow {
        let JournalContext { ctx, attempt_metadata, .. } = self.context;
        let row = JournalRow {
            account: ctx.cluster.account.to_string(),
            attempt_id: attempt_metadata.attempt.as_bytes().to_vec(),
            request_id: match ctx.cluster.is_migrated() {
                true => attempt_metadata.request.as_bytes().to_vec(),
                false => Vec::new(),
            },
            time_ms: ctx.now().0,
            operation: event.operation().number().into(),
            certificate_id: attempt_metadata
                .details
                .as_ref()
                .and_then(|details| details.certificate)
                .map(|id| id.0),
            ..<_>::default()
        };
        let Some(caller) = caller else {
            return JournalRow {
                certificate_name: attempt_metadata.certificate_name.clone(),
                ..row
            };
        };
        let bytes = |id: PrincipalId| id.as_bytes().to_vec();
        let token = caller.token().map(|(_, id)| id.to_string());
        JournalRow {
            principal_id: bytes(caller.principal_id()),
            person_id: caller
                .session()
                .and_then(|session| session.person)
                .map(bytes)
                .unwrap_or_default(),
            subject: caller.provider_subject().unwrap_or_default(),
            session_name: caller.session().map(|session| session.name.clone()).unwrap_or_default(),
            credential: token.or(caller.access_key().map(|id| id.to_string())).unwrap_or_default(),
            ..row
        }
    }

    /// Records the owners of the tokens and access keys that a decision deletes. If the person has
    /// no room left, recently created ones are skipped, because a loop could produce those
    /// endlessly. A token that someone else created is always recorded.
    fn remember_deleted_credentials(&self, decision: &mut Decision, has_room: bool) {
        /// A credential younger than this may leave no record of its owner when it is deleted by
        /// someone who has no journal space left.
        const RECENTLY_CREATED_MS: u64 = 3_600_000;
        let ctx = self.context.ctx;
        let is_kept = |created| has_room || ctx.now().since_ms(created) > RECENTLY_CREATED_MS;
        let mut deleted = Vec::new();
        for change in decision.writes.iter().filter(|change| change.row.is_none()) {
            match decision.reads.found_row(change.table, &change.id) {
                Some(TypedRow::Token(token))
                    if is_kept(token.created) || token.created_by != Some(token.principal) =>
                {
                    deleted.extend(
                        [change.id, RowId::token_id(token.id)].map(|id| (id, token.principal)),
                    )
                }
                Some(TypedRow::AccessKey(key)) if is_kept(key.created) => {
                    deleted.push((change.id, key.principal))
                }
                _ => {}
            }
        }
        for (id, principal) in deleted {
            let account = ctx.cluster.account.clone();
            self.put_if_absent(
                decision,
                id,
                DeletedCredential { account, principal, deleted_at: ctx.now() },
            );
        }
    }

    /// Writes a row unless it exists, and returns whether it did. An existing row stays out of the
    /// read set, so that changes which find it don't conflict.
    fn put_if_absent<T: Row>(&self, decision: &mut Decision, id: RowId, row: T) -> bool {
        let is_absent = matches!(self.context.ctx.rows.read(T::TABLE, &id), Ok(None));
        if is_absent {
            put_new_row(decision, id, row);
        }
        is_absent
    }
}

/// Adds a new row for the journal to a finished decision, which is then admitted only if that row
/// is absent.
fn put_new_row<T: Row>(decision: &mut Decision, id: RowId, row: T) {
    decision.reads.expect_absent(T::TABLE, id);
    decision.writes.push(RowChange { table: T::TABLE, id, row: Some(row.into_typed()) });
}

/// Assigns the journal parts to the events that they are about. The first event gets all unclaimed
/// parts.
fn group_parts_by_event(parts: &[JournalPart], events: &[&EventDraft]) -> Vec<Vec<JournalPart>> {
    if events.len() == 1 {
        return vec![parts.to_vec()];
    }
    let subjects = Vec::from_iter(events.iter().map(|event| {
        [
            event.key.map(|key| ObjectKind::Key.object(key)),
            event.key.map(|key| ObjectKind::Kmip.object(key)),
            event.target_principal().map(principal_object),
            event.parameters.get("person").map(|name| ObjectKind::Person.object(name)),
        ]
    }));
    let mut sorted = vec![Vec::new(); events.len()];
    for part in parts {
        let objects = Vec::from_iter(objects_of(part));
        // A key and its alias can change together, and then both events name the key.
        let of_alias = events
            .iter()
            .position(|event| event.parameters.get(ALIAS_NAME_PARAMETER) == Some(&part.object));
        let position = of_alias.or_else(|| {
            subjects.iter().position(|named| named.iter().flatten().any(|it| objects.contains(it)))
        });
        sorted[position.unwrap_or(0)].push(part.clone());
    }
    sorted
}

/// Returns the objects whose change history includes this part.
fn objects_of(part: &JournalPart) -> impl Iterator<Item = String> {
    part.differences.iter().flat_map(related_objects).chain([part.object.clone()])
}

/// Returns the other objects that a difference concerns, besides the one that has the property.
pub(super) fn related_objects(difference: &JournalDifference) -> Vec<String> {
    let values = difference.before.iter().chain(&difference.after);
    match JournalProperty::from_number(difference.property) {
        Some(JournalProperty::AliasTarget) => {
            values.map(|key| ObjectKind::Key.object(key)).collect()
        }
        Some(JournalProperty::Boundary) => {
            values.map(|name| ObjectKind::Policy.object(name)).collect()
        }
        Some(JournalProperty::AttachedPolicy) => vec![ObjectKind::Policy.object(&difference.item)],
        Some(JournalProperty::Membership) => vec![ObjectKind::Group.object(&difference.item)],
        _ => Vec::new(),
    }
}

/// Shrinks an entry to `room` bytes. Long new values are dropped first, because the state has them.
/// A difference that still does not fit loses its old value too, or else is only counted.
fn shrink_entry_to_fit(row: &mut JournalRow, room: usize) {
    /// The size of a nested Protobuf message's tag and length.
    const FRAME_BYTES: usize = 4;
    /// When a journal entry is too large, new values longer than this are left out.
    const LONG_VALUE_BYTES: usize = 256;

    for part in &mut row.parts {
        if [RowTable::Keys.number(), RowTable::KeyTags.number()].contains(&part.table) {
            part.object.clear();
        }
    }
    if row.encoded_len() <= room {
        return;
    }
    // Sort by table, so that keys and principals are kept in preference to their thousands of
    // grants.
    row.parts.sort_by_key(|part| part.table);
    let mut left = room;
    for part in &mut row.parts {
        let differences = std::mem::take(&mut part.differences);
        left = left.saturating_sub(part.encoded_len() + FRAME_BYTES);
        for mut difference in differences {
            difference.after_unknown |=
                difference.after.take_if(|text| text.len() > LONG_VALUE_BYTES).is_some();
            if difference.encoded_len() + FRAME_BYTES > left {
                difference.before_unknown |= difference.before.take().is_some();
            }
            match left.checked_sub(difference.encoded_len() + FRAME_BYTES) {
                Some(rest) => {
                    left = rest;
                    part.differences.push(difference);
                }
                None => row.omitted += 1,
            }
        }
    }
    row.parts.retain(|part| !part.differences.is_empty());
}
