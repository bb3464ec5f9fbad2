//! Parses the forms and query strings that browsers send.

use std::collections::BTreeMap;

use axum::{
    extract::{FromRequest, Request},
    response::{IntoResponse as _, Response},
};
use zeroize::Zeroize as _;

use crate::{app::ConsoleState, problem::ConsoleError};

/// The fields of a form or query string, in order. Names can repeat. The values are wiped on drop,
/// because a field can be a credential.
#[derive(Clone, Default)]
pub(crate) struct Form(Vec<(String, String)>);

impl Drop for Form {
    fn drop(&mut self) {
        for (_, value) in &mut self.0 {
            value.zeroize();
        }
    }
}

impl Form {
    /// Parses the query string of a console URL into its fields.
    pub(crate) fn from_query(uri: &http::Uri) -> Self {
        Self::parse(uri.query().unwrap_or_default().as_bytes())
    }

    /// Parses URL-encoded fields, such as `a=b&c=d`.
    pub(crate) fn parse(text: &[u8]) -> Self {
        Self(form_urlencoded::parse(text).into_owned().collect())
    }

    /// Returns the first value of a field, or an empty string if it is missing.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.all(name).next().unwrap_or_default()
    }

    /// Returns the first value of a field without surrounding white space.
    pub(crate) fn trimmed(&self, name: &str) -> &str {
        strongroom_files::text::trim(self.text(name))
    }

    /// Returns every value of a field.
    pub(crate) fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Returns all fields except those named in `left_out`.
    pub(crate) fn pairs_without<'a>(&'a self, left_out: &[&str]) -> Vec<(&'a str, &'a str)> {
        let pairs = self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        pairs.filter(|(name, _)| !left_out.contains(name)).collect()
    }

    /// Returns a copy without the fields that can contain secrets, which is safe to store and show
    /// again.
    pub(crate) fn without_secrets(&self) -> Self {
        let pairs = self.pairs_without(&[
            "credential",
            "csrf",
            "message",
            "plaintext",
            "secret_access_key",
            "share",
        ]);
        Self(pairs.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    /// Replaces all values of a field by `value`, or removes the field.
    pub(crate) fn set(&mut self, name: &str, value: Option<&str>) {
        self.0.retain(|(key, _)| key != name);
        self.0.extend(value.map(|value| (name.to_owned(), value.to_owned())));
    }

    /// Parses a field as an encryption context with one `key=value` on each line.
    pub(crate) fn context(&self, name: &str) -> Result<BTreeMap<String, String>, ConsoleError> {
        context(self.text(name))
    }

    /// Returns `true` if the field is present, as it is for a ticked checkbox.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.all(name).next().is_some()
    }

    /// Parses a field as a number, or returns `None` if it is not one.
    pub(crate) fn number(&self, name: &str) -> Option<u32> {
        self.trimmed(name).parse().ok()
    }

    /// Returns the number of new shares and their threshold, which is a majority if its field is
    /// empty. The error is a message for the visitor.
    pub(crate) fn shares_and_threshold(&self) -> Result<(u32, u32), String> {
        let threshold = self.number("threshold");
        let is_readable = threshold.is_some() || self.trimmed("threshold").is_empty();
        let shares = self.number("shares").filter(|_| is_readable);
        let shares =
            shares.ok_or("Enter the number of shares, and how many of them unseal a node.")?;
        let threshold = strongroom_admin_workflows::shares::choose_threshold(shares, threshold)
            .map_err(|problem| format!("Nothing was done: {problem}."))?;
        Ok((shares, threshold))
    }

    /// Pairs up the values of two repeated fields, such as `tag_key` and `tag_value` in a table of
    /// tags. Empty rows are skipped.
    pub(crate) fn pairs(&self, key: &str, value: &str) -> Vec<(String, String)> {
        let pairs = self.all(key).zip(self.all(value));
        let pairs = pairs.map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()));
        pairs.filter(|(key, value)| !key.is_empty() || !value.is_empty()).collect()
    }
}

/// Parses an encryption context with one `key=value` on each line.
pub(crate) fn context(text: &str) -> Result<BTreeMap<String, String>, ConsoleError> {
    let mut pairs = BTreeMap::new();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        match line.split_once('=') {
            Some((key, value)) if !key.is_empty() && !pairs.contains_key(key) => {
                pairs.insert(key.to_owned(), value.to_owned());
            }
            _ => {
                return Err(ConsoleError::refused(
                    "Write the encryption context as key=value, each key on one line.",
                ));
            }
        }
    }
    Ok(pairs)
}

impl FromRequest<ConsoleState> for Form {
    type Rejection = Response;

    async fn from_request(request: Request, app: &ConsoleState) -> Result<Self, Response> {
        let bytes = axum::body::Bytes::from_request(request, app).await.map_err(|_| {
            ConsoleError::refused("The form is too large: at most 256 KiB fit.").into_response()
        })?;
        Ok(Self::parse(&bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_can_repeat_and_keep_their_characters() {
        let form = Form::parse("a=1&b=x+y%26&a=%F0%9F%94%91&tick".as_bytes());
        assert_eq!(form.all("a").collect::<Vec<_>>(), ["1", "🔑"]);
        assert_eq!((form.text("b"), form.text("c")), ("x y&", ""));
        assert!(form.has("tick") && !form.has("tack"));
        assert_eq!(form.number("a"), Some(1));
    }

    #[test]
    fn empty_rows_of_a_table_are_left_out() {
        let form = Form::parse(b"k=env&v=prod&k=&v=&k=team&v=");
        let pairs = form.pairs("k", "v");
        assert_eq!(pairs, [("env".into(), "prod".into()), ("team".into(), String::new())]);
    }
}
