//! A sentence about a change, in parts, so that the console can make links of its names.

use std::fmt;

use strongroom_operations::ObjectKind;

/// One part of a [`Sentence`].
#[derive(Clone)]
pub enum SentencePart {
    /// Our own words.
    Words(String),
    /// A value that somebody may have typed.
    Value(String),
    /// The name of an object.
    Name(ObjectName),
}

/// An object of the cluster, as a sentence names it.
#[derive(Clone)]
pub struct ObjectName {
    pub kind: ObjectKind,
    /// What people call the object. For a key, that is its alias if it has one.
    pub label: String,
    /// What calls accept for the object, or `None` if that might find another one or none.
    pub id: Option<String>,
}

/// A sentence, or the part of one that follows its subject. It displays as plain text.
#[derive(Clone, Default)]
pub struct Sentence(pub Vec<SentencePart>);

impl Sentence {
    /// Replaces each `{}` in `template` by the next of `arguments`.
    pub(super) fn new<const COUNT: usize>(template: &str, arguments: [Self; COUNT]) -> Self {
        debug_assert_eq!(template.matches("{}").count(), COUNT, "{template}");
        let mut arguments = arguments.into_iter();
        let mut parts = Vec::new();
        for words in template.split("{}") {
            parts.push(SentencePart::Words(words.to_owned()));
            parts.extend(arguments.next().unwrap_or_default().0);
        }
        Self(parts)
    }

    pub(super) fn value(text: impl Into<String>) -> Self {
        Self(vec![SentencePart::Value(text.into())])
    }

    pub(super) fn name(kind: ObjectKind, label: &str, id: Option<&str>) -> Self {
        let id = id.filter(|id| !id.is_empty()).map(str::to_owned);
        Self(vec![SentencePart::Name(ObjectName { kind, label: label.to_owned(), id })])
    }
}

impl fmt::Display for Sentence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|part| match part {
            SentencePart::Words(text) | SentencePart::Value(text) => f.write_str(text),
            // Text has no link, and an alias can move, so a key also needs its id.
            SentencePart::Name(ObjectName { kind: ObjectKind::Key, label, id: Some(id) })
                if label != id =>
            {
                write!(f, "{label} ({id})")
            }
            SentencePart::Name(name) => f.write_str(&name.label),
        })
    }
}
