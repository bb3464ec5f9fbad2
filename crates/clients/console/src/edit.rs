//! Forms that replace stored values (ADR 0131).
//!
//! Beside each field, such a form has a hidden `seen_FIELD` with the value that was stored when its
//! page was opened. So the console can tell what the visitor has changed from what others have. It
//! sends only the former, and nothing if both have changed the same value.

use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use sha2::{Digest as _, Sha256};
use strongroom_admin_workflows::changes::short_diff;

use crate::{
    form::Form,
    notice::{NoticeTone, VisitorNotice},
    pages::key::pretty_json,
    visitor::Visitor,
};

/// The prefix of the hidden fields.
pub(crate) const SEEN_PREFIX: &str = "seen_";

/// Encodes a stored value for its hidden field, because browsers rewrite line breaks.
pub(crate) fn encode_seen(value: &str) -> String {
    BASE64URL_NOPAD.encode(value.as_bytes())
}

/// Returns the value that `field` had when the form's page was opened, or an empty one if unknown.
pub(crate) fn seen(form: &Form, field: &str) -> String {
    let bytes = BASE64URL_NOPAD.decode(form.text(&format!("{SEEN_PREFIX}{field}")).as_bytes());
    String::from_utf8(bytes.unwrap_or_default()).unwrap_or_default()
}

/// Returns a request's `replaced_sha256` for these stored values. With it, the cluster repeats the
/// comparison when it makes the change, which can be hours later if that needs approval.
pub(crate) fn replaced_sha256(values: &[String]) -> String {
    HEXLOWER.encode(&Sha256::digest(values.join("\0")))
}

/// Undoes what a browser does to a text that nobody edits.
pub(crate) fn normalised(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n").trim().to_owned()
}

impl Visitor {
    /// Says on the next page that a form was sent without any change.
    pub(crate) fn show_untouched(&self) {
        let text = "You have changed no field, so nothing was saved.";
        self.session.set_notice(VisitorNotice::new(NoticeTone::Warning, text));
    }
}

/// Compares a submitted form with the values that are stored now.
pub(crate) struct FormEdit<'a> {
    form: &'a Form,
    /// The form to show after a conflict: the visitor's changes on top of the present values.
    rebased: Form,
    /// What others have changed in the values that the form would replace.
    conflicts: Vec<String>,
}

impl<'a> FormEdit<'a> {
    pub(crate) fn new(form: &'a Form) -> Self {
        Self { form, rebased: form.without_secrets(), conflicts: Vec::new() }
    }

    /// Returns what the visitor has entered in `field`, or `None` if they have not changed it.
    /// `present` is the stored value as the field would show it, and `label` names it in a diff.
    pub(crate) fn changed(&mut self, field: &str, label: &str, present: &str) -> Option<String> {
        self.changed_from(field, label, present, str::to_owned)
    }

    /// Like [`Self::changed`], for a JSON document that the field shows with line breaks.
    pub(crate) fn changed_document(
        &mut self,
        field: &str,
        label: &str,
        present: &str,
    ) -> Option<String> {
        self.changed_from(field, label, present, pretty_json)
    }

    fn changed_from(
        &mut self,
        field: &str,
        label: &str,
        present: &str,
        as_shown: fn(&str) -> String,
    ) -> Option<String> {
        let (seen, entered) = (seen(self.form, field), normalised(self.form.text(field)));
        let seen_field = format!("{SEEN_PREFIX}{field}");
        if entered == normalised(&as_shown(&seen)) {
            // Without its hidden field, the field is filled in with the present value.
            self.rebased.set(&seen_field, None);
            return None;
        }
        self.rebased.set(&seen_field, Some(&encode_seen(present)));
        if entered != normalised(&as_shown(present)) {
            self.require_same(label, &seen, present);
        }
        Some(entered)
    }

    /// Notes a conflict if others have changed `field`, even if the visitor has not.
    pub(crate) fn require_unchanged(&mut self, field: &str, label: &str, present: &str) {
        self.require_same(label, &seen(self.form, field), present);
    }

    /// Notes a conflict unless a value on which the form relies is still as it was `seen`.
    pub(crate) fn require_same(&mut self, label: &str, seen: &str, present: &str) {
        let heading = format!(" {label}:");
        if seen != present && !self.conflicts.contains(&heading) {
            self.conflicts.push(heading);
            self.conflicts.extend(short_diff(seen, present));
        }
    }

    /// If the form would overwrite a change that its visitor has not seen, shows that change on the
    /// next page, and returns `true`. `subject` begins a sentence, as in `This policy`.
    #[must_use]
    pub(crate) fn report_conflict(self, visitor: &Visitor, subject: &str) -> bool {
        if self.conflicts.is_empty() {
            return false;
        }
        let text = format!(
            "{subject} has changed since you opened it, so nothing was done. Here is that change. \
             The form still has what you entered: if you send it again, it replaces the change."
        );
        let notice = VisitorNotice::new(NoticeTone::Failure, text);
        visitor.session.set_notice(VisitorNotice {
            diff: self.conflicts,
            sent: self.rebased,
            ..notice
        });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn form(seen: &str, entered: &str) -> Form {
        let mut form = Form::default();
        form.set("seen_note", Some(&encode_seen(seen)));
        form.set("note", Some(entered));
        form
    }

    #[test]
    fn only_a_field_that_both_have_changed_in_different_ways_is_a_conflict() {
        for (seen, entered, present, sent, is_conflict) in [
            ("a", "a", "a", None, false),
            ("a", "a", "theirs", None, false),
            (" a\nb\n", " a\r\nb\r\n", "theirs", None, false),
            ("a", "my\r\nown", "a", Some("my\nown"), false),
            ("a", "", "a", Some(""), false),
            ("a", "same", "same", Some("same"), false),
            ("a", "mine", "theirs", Some("mine"), true),
            ("", "mine", "theirs", Some("mine"), true),
            ("a", "mine", "", Some("mine"), true),
        ] {
            let form = form(seen, entered);
            let mut edit = FormEdit::new(&form);
            assert_eq!(edit.changed("note", "Note", present).as_deref(), sent, "{entered}");
            assert_eq!(!edit.conflicts.is_empty(), is_conflict, "{entered}, {present}");
        }
    }

    #[test]
    fn a_form_that_has_shown_a_conflict_can_be_sent_again() {
        let form = form("a", "mine");
        let mut edit = FormEdit::new(&form);
        edit.changed("note", "Note", "theirs");
        assert_eq!(edit.conflicts, [" Note:", "-a", "+theirs"]);
        let mut again = FormEdit::new(&edit.rebased);
        assert_eq!(again.changed("note", "Note", "theirs").as_deref(), Some("mine"));
        assert!(again.conflicts.is_empty());
    }

    #[test]
    fn the_line_breaks_that_the_editor_adds_are_no_change() {
        let form = form(r#"{"a":1}"#, "{\r\n  \"a\": 1\r\n}");
        assert_eq!(FormEdit::new(&form).changed_document("note", "Note", "{}"), None);
    }
}
