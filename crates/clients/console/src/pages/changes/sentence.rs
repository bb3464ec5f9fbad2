//! Renders a sentence about a change as HTML, with a link for each name that has a page.

use std::fmt::{self, Display};

use askama::filters::{Escaper as _, Html, HtmlSafe};
use strongroom_admin_workflows::history::{ObjectName, Sentence, SentencePart};
use strongroom_operations::ObjectKind;

use crate::pages::key::encoded;

/// Displays a sentence as escaped HTML.
pub(crate) struct LinkedSentence<'a>(pub(crate) &'a Sentence);

impl Display for LinkedSentence<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for part in &self.0.0 {
            match part {
                SentencePart::Words(words) => Html.write_escaped_str(&mut *f, words)?,
                SentencePart::Value(value) => write_isolated(f, value)?,
                SentencePart::Name(name) => match page_of(name) {
                    Some(path) => {
                        write!(f, "<a href=\"{path}\">")?;
                        write_isolated(f, &name.label)?;
                        f.write_str("</a>")?;
                    }
                    None => write_isolated(f, &name.label)?,
                },
            }
        }
        Ok(())
    }
}

impl HtmlSafe for LinkedSentence<'_> {}

/// Writes text that somebody has typed, so that its direction can't reorder the sentence.
fn write_isolated(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    f.write_str("<bdi>")?;
    Html.write_escaped_str(&mut *f, text)?;
    f.write_str("</bdi>")
}

/// Returns the path of an object's page, which needs no escaping.
fn page_of(name: &ObjectName) -> Option<String> {
    let prefix = match name.kind {
        ObjectKind::Approval => "approvals/",
        ObjectKind::Group => "access/groups/",
        ObjectKind::Key => "keys/",
        ObjectKind::Policy => "access/policies/edit?name=",
        ObjectKind::Role => "access/roles/",
        ObjectKind::User => "access/users/",
        _ => return None,
    };
    Some(format!("/console/{prefix}{}", encoded(name.id.as_ref()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_become_links_and_markup_stays_text() {
        let name = |id: Option<&str>| {
            let (kind, label) = (ObjectKind::Group, "<b>".to_owned());
            SentencePart::Name(ObjectName { kind, label, id: id.map(str::to_owned) })
        };
        let parts = vec![name(Some("a\"b")), name(None), SentencePart::Value("<".to_owned())];
        assert_eq!(
            LinkedSentence(&Sentence(parts)).to_string(),
            "<a href=\"/console/access/groups/a%22b\"><bdi>&#60;b&#62;</bdi></a>\
             <bdi>&#60;b&#62;</bdi><bdi>&#60;</bdi>"
        );
    }
}
