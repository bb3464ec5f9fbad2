//! Reads the fields of a JSON object as leniently as Vault does, and refuses those that nobody read.

use std::fmt;

use data_encoding::BASE64;
use serde_json::{Map, Value};

use crate::{TransitError, quoted};

/// The fields of a request that have not been read yet. A field that is null counts as absent.
pub(crate) struct Fields(Map<String, Value>);

impl Fields {
    /// Parses a request's body, which may also be empty or null.
    pub(crate) fn from_body(body: &[u8]) -> Result<Self, TransitError> {
        if body.trim_ascii().is_empty() {
            return Self::from_value(Value::Null);
        }
        let value = serde_json::from_slice(body)
            .map_err(|error| TransitError::invalid(format!("failed to parse JSON input: {error}")));
        Self::from_value(value?)
    }

    pub(crate) fn from_value(value: Value) -> Result<Self, TransitError> {
        match value {
            Value::Null => Ok(Self(Map::new())),
            Value::Object(mut fields) => {
                fields.retain(|_, value| !value.is_null());
                Ok(Self(fields))
            }
            _ => Err(TransitError::invalid("a request must be a JSON object")),
        }
    }

    /// Removes a field and converts it. `form` says what `convert` accepts.
    pub(crate) fn take<T>(
        &mut self,
        name: &str,
        form: impl fmt::Display,
        convert: impl FnOnce(Value) -> Option<T>,
    ) -> Result<Option<T>, TransitError> {
        let wrong = || TransitError::invalid(format!("{name} must be {form}"));
        self.0.remove(name).map(|value| convert(value).ok_or_else(wrong)).transpose()
    }

    /// Like [`Fields::take`], for a field that may be a string, a number or a boolean. Vault's
    /// command line sends all three as strings.
    pub(crate) fn scalar<T>(
        &mut self,
        name: &str,
        form: impl fmt::Display,
        convert: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, TransitError> {
        self.take(name, form, |value| match value {
            Value::String(text) => convert(&text),
            Value::Number(_) | Value::Bool(_) => convert(&value.to_string()),
            _ => None,
        })
    }

    pub(crate) fn text(&mut self, name: &str) -> Result<Option<String>, TransitError> {
        self.scalar(name, "a string", |text| Some(text.to_owned()))
    }

    pub(crate) fn number(&mut self, name: &str) -> Result<Option<u32>, TransitError> {
        self.scalar(name, "a whole number", |text| text.parse().ok())
    }

    pub(crate) fn boolean(&mut self, name: &str) -> Result<Option<bool>, TransitError> {
        self.scalar(name, "true or false", |text| match text.to_ascii_lowercase().as_str() {
            "true" | "1" => Some(true),
            "false" | "0" | "" => Some(false),
            _ => None,
        })
    }

    /// Returns the bytes of a field in base64, which are empty if the field is absent.
    pub(crate) fn bytes(&mut self, name: &str) -> Result<Vec<u8>, TransitError> {
        Ok(self.take(name, "base64", |value| decode(value.as_str()?))?.unwrap_or_default())
    }

    /// Accepts a field that would turn on a feature of Vault only if it leaves that feature off.
    pub(crate) fn require_off(&mut self, name: &str, reason: &str) -> Result<(), TransitError> {
        match self.text(name)?.unwrap_or_default().to_ascii_lowercase().as_str() {
            "" | "0" | "false" => Ok(()),
            _ => Err(TransitError::invalid(format!("{name} is not supported: {reason}"))),
        }
    }

    /// Accepts a field that repeats a part of the request's path, as node-vault's `name` does.
    pub(crate) fn require_as_in_path(
        &mut self,
        name: &str,
        part: &str,
    ) -> Result<(), TransitError> {
        // Every item of a batch comes here, so the text is made only for a mistake.
        let form = fmt::from_fn(|out| write!(out, "{}, as in the path", quoted(part)));
        self.scalar(name, form, |text| (text.is_empty() || text == part).then_some(())).map(drop)
    }

    /// Refuses the first field that is left.
    pub(crate) fn finish(self) -> Result<(), TransitError> {
        self.0.keys().next().map_or(Ok(()), |name| {
            Err(TransitError::invalid(format!("the field {} is not supported here", quoted(name))))
        })
    }
}

/// Decodes base64. Like Vault, it skips the line breaks that the command `base64` writes.
pub(crate) fn decode(text: &str) -> Option<Vec<u8>> {
    let without_breaks = || BASE64.decode(text.replace(['\r', '\n'], "").as_bytes()).ok();
    BASE64.decode(text.as_bytes()).ok().or_else(without_breaks)
}
