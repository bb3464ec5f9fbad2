//! The exposure report: a summary of an intruder's audit events.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use strongroom_operations::Operation as Op;

use super::{is_change, request, value};
use crate::{
    events::{self, SingleOperation},
    names::Aliases,
    v1::Event,
};
use crate::{
    history::{ChangeHistoryEntry, PropertyChange, short_change_id},
    search::{caller, subject},
};

/// The maximum number of report rows with their own encryption context. Further operations are
/// counted by key alone.
const CONTEXTS_MAX: usize = 100_000;

/// The findings of an investigation into stolen credentials. Scripts read it, so fields may only be
/// added.
#[derive(Default, Serialize)]
pub struct ExposureReport {
    /// The intruder's successful key operations.
    pub key_uses: Vec<KeyOperationSummary>,
    /// The intruder's changes in order, including new credentials, grants and sessions.
    pub changes: Vec<IntruderChange>,
    /// The key operations of others after the intruder changed their permissions, or those on the
    /// key. Contexts are omitted.
    pub uses_by_others: Vec<KeyOperationSummary>,
    /// How often each operation was refused.
    pub refused: BTreeMap<String, u64>,
    /// The addresses from which the intruder's calls came.
    pub source_addresses: BTreeSet<String>,
    /// The ids of the certificates that the intruder's calls presented.
    pub certificates: BTreeSet<String>,
    /// The commands that revoke the access that the intruder still has.
    pub commands: Vec<String>,
    /// False if some events or contexts could not be read.
    pub complete: bool,
    /// Why the report is incomplete, and anything else that its reader must know.
    pub warnings: BTreeSet<String>,
    /// The changes that a person must undo or accept, oldest first.
    pub open: Vec<OpenChange>,
    /// True if the report is complete, no command is left, and no change is open.
    pub clean: bool,
    /// The sequence numbers and batch items that `uses_by_others` already counts.
    #[serde(skip)]
    of_others: BTreeSet<(u64, Option<usize>)>,
    /// The index of each row in its list, by the row's identifying fields and whether it is in
    /// `uses_by_others`.
    #[serde(skip)]
    places: BTreeMap<(KeyOperationSummary, bool), usize>,
}

/// One row of an exposure report: all key operations of one kind by one caller, with one key and
/// encryption context.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct KeyOperationSummary {
    /// The id of the key or KMIP object. It can be empty.
    pub key_id: String,
    /// The key's first alias, or empty.
    pub alias: String,
    /// The name of the operation. Items of a batch have the name of the single operation.
    pub operation: String,
    /// A user, or a role with its session.
    pub caller: String,
    /// The encryption context, or `None` if it is unknown or the row combines several.
    pub encryption_context: Option<BTreeMap<String, String>>,
    /// The number of operations.
    pub count: u64,
    /// The time of the first operation, in Unix milliseconds.
    pub first_ms: u64,
    /// The time of the last operation, in Unix milliseconds.
    pub last_ms: u64,
}

impl KeyOperationSummary {
    /// Formats the encryption context for display.
    #[must_use]
    pub fn context_text(&self) -> String {
        let Some(context) = &self.encryption_context else { return "(any)".to_owned() };
        context.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
    }
}

/// One change that the intruder made, as an exposure report lists it.
#[derive(Serialize)]
pub struct IntruderChange {
    /// The sequence number of the change's audit event.
    pub sequence: u64,
    /// When the change was committed, in Unix milliseconds.
    pub committed_ms: u64,
    /// The name of the API operation that made the change, such as `CreateAccessKey`.
    pub operation: String,
    /// A user, a role with its session, or a certificate.
    pub caller: String,
    /// The names and ids of what was changed or created.
    pub subject: String,
    /// The request, or `null` if the audit event does not contain it.
    pub request: serde_json::Value,
    /// The id by which a person accepts the change.
    pub id: String,
    /// The changed properties, if the journal has them.
    pub differences: Vec<PropertyChange>,
}

/// An intruder's change that none of the report's commands resolves, so that a person must undo or
/// accept it.
#[derive(Serialize)]
pub struct OpenChange {
    /// The intruder's change: who made it, when, and which properties it changed.
    #[serde(flatten)]
    pub change: ChangeHistoryEntry,
    /// Why the change is still open.
    pub reasons: Vec<String>,
    /// The commands that would undo the change, which a person must review first.
    pub commands: Vec<String>,
}

impl ExposureReport {
    /// Adds the key operations, refusals, change, address and certificate of an intruder's audit
    /// event to the report.
    pub(super) fn add(&mut self, event: &Event) {
        let non_empty = |text: &String| (!text.is_empty()).then(|| text.clone());
        self.source_addresses.extend(non_empty(&event.source_address));
        self.certificates.extend(non_empty(&event.certificate_id));
        let singles = events::requested_operations(event);
        for refused in singles.filter(|single| !single.reason.is_empty()) {
            *self
                .refused
                .entry(events::single_operation_name(refused.operation).to_owned())
                .or_default() += refused.count;
        }
        if event.kind == "use" {
            self.add_key_operations(event, events::single_operations(event), false);
        }
        if event.reason.is_empty() && is_change(event) {
            self.changes.push(IntruderChange {
                sequence: event.sequence,
                committed_ms: event.committed_ms,
                operation: event.operation.clone(),
                caller: caller(event),
                subject: subject(event),
                request: request(event),
                id: short_change_id(&event.attempt_id),
                differences: Vec::new(),
            });
        }
    }

    /// Adds the key operations in an event of somebody other than the intruder. A batch can match
    /// several searches, each with different items.
    pub(super) fn add_event_of_other(&mut self, event: &Event) {
        if event.kind == "use" {
            let new = Vec::from_iter(
                events::single_operations(event)
                    .filter(|single| self.of_others.insert((event.sequence, single.item))),
            );
            self.add_key_operations(event, new.into_iter(), true);
        }
    }

    /// Counts an event's successful key operations in the rows of `key_uses`, or of
    /// `uses_by_others` if `is_of_other` is set.
    fn add_key_operations<'a>(
        &mut self,
        event: &Event,
        singles: impl Iterator<Item = SingleOperation<'a>>,
        is_of_other: bool,
    ) {
        let rows = if is_of_other { &mut self.uses_by_others } else { &mut self.key_uses };
        for single in singles.filter(|single| single.reason.is_empty()) {
            let requested = events::operation(event).map(Op::single_operation);
            let operation = match (requested, single.item) {
                _ if events::is_source(event, single) => "ReEncryptFrom",
                (Some(Op::ReEncrypt), Some(_)) => "ReEncryptTo",
                (Some(Op::AccessObject), _) => value(event, "action"),
                _ => events::single_operation_name(&event.operation),
            };
            let has_context = single.is_context_known && !is_of_other && rows.len() < CONTEXTS_MAX;
            let mut context = single.context.clone();
            // Record which object was accessed, because the gateway may have decrypted it in its
            // own name.
            if events::has_operation(event, Op::AccessObject) {
                context.insert("aws:s3:arn".to_owned(), value(event, "resource").to_owned());
            }
            let row = KeyOperationSummary {
                key_id: single.key_id.to_owned(),
                operation: operation.to_owned(),
                caller: caller(event),
                encryption_context: has_context.then_some(context),
                first_ms: u64::MAX,
                ..KeyOperationSummary::default()
            };
            let place = *self.places.entry((row, is_of_other)).or_insert_with_key(|(row, _)| {
                rows.push(row.clone());
                rows.len() - 1
            });
            let row = &mut rows[place];
            row.count += single.count;
            row.first_ms = row.first_ms.min(event.committed_ms);
            row.last_ms = row.last_ms.max(event.committed_ms);
        }
    }

    /// Sorts the report, adds the journal's changed properties and the warnings in `gaps`, and
    /// determines whether it is `complete` and `clean`.
    pub(super) fn finish(&mut self, journal: &[&crate::v1::Change], mut gaps: BTreeSet<String>) {
        if self.key_uses.iter().any(|row| row.encryption_context.is_none()) {
            gaps.insert("some encryption contexts are not known, or too many: count all data of their keys as exposed".to_owned());
        }
        self.complete = gaps.is_empty();
        self.warnings.append(&mut gaps);
        self.places.clear();
        self.key_uses.sort();
        self.uses_by_others.sort();
        self.changes.sort_by_key(|change| change.sequence);
        let by_id = BTreeMap::from_iter(
            journal.iter().map(|entry| (short_change_id(&entry.attempt_id), entry)),
        );
        for change in &mut self.changes {
            change.differences.extend(
                by_id
                    .get(&change.id)
                    .iter()
                    .flat_map(|entry| &entry.differences)
                    .map(PropertyChange::from),
            );
        }

        self.open.sort_by_key(|open| open.change.time_ms);
        if !self.open.is_empty() {
            self.warnings.insert(format!(
                "open changes: {}. Undo each, or accept it with --accept ID",
                self.open.len()
            ));
        }
        self.clean = self.complete && self.commands.is_empty() && self.open.is_empty();
    }

    /// Returns the ids of all keys in the report's key operations, whether by the intruder or by
    /// others.
    pub(super) fn key_ids(&self) -> BTreeSet<String> {
        self.key_uses.iter().chain(&self.uses_by_others).map(|row| row.key_id.clone()).collect()
    }

    /// Sets the alias of the key in each of the report's rows of key operations.
    pub(super) fn fill_in_aliases(&mut self, aliases: &Aliases) {
        for row in self.key_uses.iter_mut().chain(&mut self.uses_by_others) {
            aliases.alias(&row.key_id).clone_into(&mut row.alias);
        }
    }
}
