//! One change from the journal or the audit log, as the command line and the console show it.

use serde::Serialize;

use strongroom_base::text::plural;

use crate::{
    changes::diff,
    search::{caller, subject},
    v1::*,
};

/// The value after a change that the cluster has only allowed, and somebody else makes.
pub(super) const OUTCOME_UNKNOWN: &str = "(outcome unknown)";

/// One change in a history of changes: who made it, when, and which properties it changed.
#[derive(Clone, Serialize)]
pub struct ChangeHistoryEntry {
    /// The change's short id: the last part of its audit event's attempt id.
    pub id: String,
    /// When the change was made, in Unix milliseconds.
    pub time_ms: u64,
    /// The name of the API operation that made the change, such as `PutKeyPolicy`.
    pub operation: String,
    /// A user, a role with its session, a certificate, or the cluster.
    pub caller: String,
    /// The id of the user or role that made the change. It can be empty.
    #[serde(skip)]
    pub principal_id: String,
    /// The user or `PROVIDER#SUBJECT` behind the call. It can be empty.
    pub person: String,
    /// The id of the token or access key that made the call. It can be empty.
    pub credential: String,
    /// The properties that changed.
    pub differences: Vec<PropertyChange>,
    /// A description of what `differences` leaves out, or empty if it is complete.
    pub missing: String,
}

/// The change of one property of one object. A value of `None` means that the object lacks the
/// property.
#[derive(Clone, Serialize)]
pub struct PropertyChange {
    /// The object, such as `user/ann`.
    pub object: String,
    /// The object's id, if it is a user or role that still exists.
    #[serde(skip)]
    pub principal_id: Option<String>,
    /// The property, such as `tag`.
    pub property: String,
    /// Which tag, grant or token changed, for a property that has several items.
    pub item: String,
    /// The value before the change.
    pub before: Option<String>,
    /// The value after the change.
    pub after: Option<String>,
    /// The current value.
    pub present: Option<String>,
    /// Whether `before` or `after` only says that the value is unknown.
    #[serde(skip)]
    pub has_unknown_value: bool,
}

/// Returns the short id of a change: the last part of its attempt id. Nodes generate attempt ids,
/// so an intruder can't give two changes the same id.
pub(crate) fn short_change_id(attempt: &str) -> String {
    attempt.rsplit('-').next().unwrap_or(attempt).to_owned()
}

impl ChangeHistoryEntry {
    /// Formats the caller, followed by the person behind it if that is somebody else.
    #[must_use]
    pub fn author(&self) -> String {
        author(&self.caller, &self.person)
    }
}

/// Formats a caller, followed by the person behind it if that is somebody else.
pub(super) fn author(caller: &str, person: &str) -> String {
    if person.is_empty() || person == caller {
        caller.to_owned()
    } else {
        format!("{caller} ({person})")
    }
}

impl From<&Change> for ChangeHistoryEntry {
    fn from(change: &Change) -> Self {
        let missing = match (change.counted, change.omitted) {
            (0, 0) => String::new(),
            (0, omitted) => {
                format!("{} did not fit the journal", plural(omitted, "further difference"))
            }
            (counted, _) => format!(
                "at least {counted} changes of this hour were only counted, because the person's share of the journal is full"
            ),
        };
        Self {
            id: short_change_id(&change.attempt_id),
            time_ms: change.time_ms,
            operation: change.operation.clone(),
            caller: change.caller.clone(),
            principal_id: change.principal_id.clone(),
            person: change.person.clone(),
            credential: change.credential.clone(),
            differences: change.differences.iter().map(PropertyChange::from).collect(),
            missing,
        }
    }
}

impl From<&Event> for ChangeHistoryEntry {
    fn from(event: &Event) -> Self {
        Self {
            id: short_change_id(&event.attempt_id),
            time_ms: event.committed_ms,
            operation: event.operation.clone(),
            caller: caller(event),
            principal_id: event.principal_id.clone(),
            person: String::new(),
            credential: crate::events::credential_ids(event).next().unwrap_or_default().to_owned(),
            differences: Vec::new(),
            missing: format!(
                "known only from event {}: {} {}",
                event.sequence,
                subject(event),
                event.request
            ),
        }
    }
}

impl From<&Difference> for PropertyChange {
    fn from(difference: &Difference) -> Self {
        let or = |value: &Option<String>, is_unknown: bool, text: &str| {
            if is_unknown { Some(text.to_owned()) } else { value.clone() }
        };
        let later = if difference.present_unknown { OUTCOME_UNKNOWN } else { "(not recorded)" };
        Self {
            object: difference.object.clone(),
            principal_id: Some(difference.principal_id.clone())
                .filter(|id| !id.is_empty() && !difference.principal_deleted),
            has_unknown_value: difference.before_unknown || difference.after_unknown,
            property: difference.property.clone(),
            item: difference.item.clone(),
            before: or(&difference.before, difference.before_unknown, "(not recorded)"),
            after: or(&difference.after, difference.after_unknown, later),
            present: or(&difference.present, difference.present_unknown, "(unknown)"),
        }
    }
}

impl PropertyChange {
    /// Names the changed object and property, such as `user/ann, tag team`.
    #[must_use]
    pub fn subject(&self) -> String {
        format!("{}, {} {}", self.object, self.property, self.item).trim_end().to_owned()
    }

    pub(super) fn is_policy_document(&self) -> bool {
        self.before.iter().chain(&self.after).any(|text| text.contains("\"Statement\""))
    }

    /// Formats the subject with its old and new value. The values are omitted if they are policy
    /// documents.
    #[must_use]
    pub fn line(&self) -> String {
        let [before, after] =
            [&self.before, &self.after].map(|value| value.as_deref().unwrap_or("(none)"));
        if self.is_policy_document() {
            format!("{}:", self.subject())
        } else {
            format!("{}: {before} -> {after}", self.subject())
        }
    }

    /// Returns a diff of the old and new policy document, or nothing for other values.
    #[must_use]
    pub fn diff(&self) -> Vec<String> {
        let [before, after] =
            [&self.before, &self.after].map(|value| value.as_deref().unwrap_or(""));
        if self.is_policy_document() { diff(before, after) } else { Vec::new() }
    }
}
