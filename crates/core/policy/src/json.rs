//! A strict JSON tree for policy documents. Unlike the usual tree, it refuses duplicate names in an
//! object, and limits the nesting depth.

use std::{collections::BTreeMap, fmt};

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use crate::{error::PolicyProblem, limits::DEPTH_MAX};

/// Returns a stored policy as ordinary JSON, or `null` if it is not JSON. A policy is stored as it
/// was given, so it may begin with a byte-order mark.
#[must_use]
pub fn policy_json(text: &str) -> serde_json::Value {
    serde_json::from_str(text.trim_start_matches('\u{feff}')).unwrap_or_default()
}

/// A JSON value in a policy document. Numbers are kept as text.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum StrictJson {
    Null,
    Bool(bool),
    Number(String),
    Text(String),
    List(Vec<StrictJson>),
    Object(BTreeMap<String, StrictJson>),
}

impl StrictJson {
    /// Parses JSON text.
    ///
    /// # Errors
    ///
    /// [`PolicyProblem::Json`], with line and column.
    pub(crate) fn parse(text: &str) -> Result<Self, PolicyProblem> {
        let problem = |error: serde_json::Error| PolicyProblem::Json { message: error.to_string() };
        let mut reader = serde_json::Deserializer::from_str(text);
        let json = DepthLimitedVisitor(0).deserialize(&mut reader).map_err(problem)?;
        reader.end().map_err(problem)?;
        Ok(json)
    }
}

/// A deserialiser for a JSON value that tracks how many lists and objects enclose it.
#[derive(Clone, Copy)]
struct DepthLimitedVisitor(usize);

impl DepthLimitedVisitor {
    /// Returns the visitor for the contents of a JSON list or object in a policy, or an error if
    /// that is nested too deeply.
    fn one_level_deeper<E: Error>(self) -> Result<Self, E> {
        if self.0 == DEPTH_MAX {
            return Err(E::custom(format_args!(
                "more than {DEPTH_MAX} lists and objects are nested"
            )));
        }
        Ok(Self(self.0 + 1))
    }
}

impl<'de> DeserializeSeed<'de> for DepthLimitedVisitor {
    type Value = StrictJson;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<StrictJson, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for DepthLimitedVisitor {
    type Value = StrictJson;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<StrictJson, E> {
        Ok(StrictJson::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<StrictJson, E> {
        Ok(StrictJson::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<StrictJson, E> {
        Ok(StrictJson::Number(value.to_string()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<StrictJson, E> {
        Ok(StrictJson::Number(value.to_string()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<StrictJson, E> {
        Ok(StrictJson::Number(value.to_string()))
    }

    fn visit_str<E>(self, value: &str) -> Result<StrictJson, E> {
        Ok(StrictJson::Text(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut values: A) -> Result<StrictJson, A::Error> {
        let (inside, mut list) = (self.one_level_deeper()?, Vec::new());
        while let Some(value) = values.next_element_seed(inside)? {
            list.push(value);
        }
        Ok(StrictJson::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<StrictJson, A::Error> {
        let (inside, mut object) = (self.one_level_deeper()?, BTreeMap::new());
        while let Some(name) = entries.next_key::<String>()? {
            if object.contains_key(&name) {
                let shown: String = name.chars().take(crate::limits::NAME_CHARS_SHOWN).collect();
                let message = format_args!("`{shown}` occurs twice: remove one, or merge both");
                return Err(A::Error::custom(message));
            }
            let value = entries.next_value_seed(inside)?;
            object.insert(name, value);
        }
        Ok(StrictJson::Object(object))
    }
}
