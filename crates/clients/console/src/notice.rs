//! The message at the top of a page, which says what came of the visitor's last form.

use crate::form::Form;

/// How a form has ended, which decides the colour of its notice. The worse outcome is the greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NoticeTone {
    #[default]
    Success,
    /// The change waits for approval, or was made without having its whole effect.
    Warning,
    Failure,
}

/// A message to show the visitor on the next page.
#[derive(Default)]
pub(crate) struct VisitorNotice {
    pub(crate) text: String,
    pub(crate) tone: NoticeTone,
    /// The points that are listed below the text.
    pub(crate) warnings: Vec<String>,
    /// What somebody else has changed, as the lines of a diff.
    pub(crate) diff: Vec<String>,
    /// The id of the pending change that the form has become.
    pub(crate) awaited_change: Option<String>,
    /// The form that did not take effect, for filling in its fields again.
    pub(crate) sent: Form,
}

impl VisitorNotice {
    pub(crate) fn new(tone: NoticeTone, text: impl Into<String>) -> Self {
        Self { text: text.into(), tone, ..Self::default() }
    }

    /// Creates the notice that the form `sent` has become the pending change `change_id`.
    pub(crate) fn awaiting_approval(change_id: String, sent: Form) -> Self {
        let text = "A second person must approve this change, so it is not in force yet. Complete it \
                    after their approval.";
        Self { awaited_change: Some(change_id), sent, ..Self::new(NoticeTone::Warning, text) }
    }

    /// Adds warnings. A notice that has any is no longer a plain success.
    pub(crate) fn with_warnings(mut self, warnings: impl IntoIterator<Item = String>) -> Self {
        self.warnings.extend(warnings);
        if !self.warnings.is_empty() {
            self.tone = self.tone.max(NoticeTone::Warning);
        }
        self
    }

    /// Returns the notice's CSS class.
    pub(crate) fn class(&self) -> &'static str {
        match self.tone {
            NoticeTone::Success => "good",
            NoticeTone::Warning => "warn",
            NoticeTone::Failure => "bad",
        }
    }

    /// Returns the notice's ARIA role.
    pub(crate) fn role(&self) -> &'static str {
        if self.tone == NoticeTone::Failure { "alert" } else { "status" }
    }
}
