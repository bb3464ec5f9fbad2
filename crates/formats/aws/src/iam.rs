//! The responses and errors of AWS IAM (API version 2010-05-08). IAM requests are form-encoded,
//! like those of STS.

use std::fmt::Display;

use strongroom_operations::Reason;
use zeroize::Zeroizing;

use crate::{RefusalDetails, StsError, signature::percent_encode, sts::xml_element};

/// The value of the `Version` parameter in IAM requests.
pub const VERSION: &str = "2010-05-08";
const IAM_XML_NAMESPACE: &str = "https://iam.amazonaws.com/doc/2010-05-08/";

/// Builds the XML elements of a structure in an IAM response. Has no `Debug`, because an element
/// may be a secret.
#[derive(Default)]
#[must_use]
pub struct IamXmlBuilder(Vec<Zeroizing<String>>);

impl IamXmlBuilder {
    /// Appends a text element.
    pub fn text(mut self, name: &str, value: impl Display) -> Self {
        self.0.push(xml_element(name, &Zeroizing::new(value.to_string())).into());
        self
    }

    /// Appends a text element, unless `value` is empty.
    pub fn text_if_any(self, name: &str, value: &str) -> Self {
        if value.is_empty() { self } else { self.text(name, value) }
    }

    /// Appends a timestamp element. `ms` is in Unix milliseconds.
    pub fn time(self, name: &str, ms: u64) -> Self {
        self.text(name, jiff::Timestamp::from_second((ms / 1000).cast_signed()).unwrap_or_default())
    }

    /// Appends a policy document. IAM percent-encodes documents, and its clients decode them.
    pub fn document(self, name: &str, json: &str) -> Self {
        self.text(name, percent_encode(json.trim_start_matches('\u{feff}')))
    }

    /// Appends a nested structure.
    pub fn nested(mut self, name: &str, inner: Self) -> Self {
        self.0.push(format!("<{name}>").into());
        self.0.extend(inner.0);
        self.0.push(format!("</{name}>").into());
        self
    }

    /// Appends a list of structures.
    pub fn list(self, name: &str, items: impl IntoIterator<Item = Self>) -> Self {
        self.nested(
            name,
            items.into_iter().fold(Self::default(), |list, item| list.nested("member", item)),
        )
    }

    /// Appends a list of strings.
    pub fn texts(self, name: &str, items: &[String]) -> Self {
        self.nested(
            name,
            items.iter().fold(Self::default(), |list, item| list.text("member", item)),
        )
    }

    /// Returns the body of the response to `action`, with these elements as its result.
    #[must_use]
    pub fn into_response(self, action: &str, request_id: &str) -> Zeroizing<String> {
        let metadata = Self::default().text("RequestId", request_id);
        let inner = Self::default()
            .nested(&format!("{action}Result"), self)
            .nested("ResponseMetadata", metadata);
        let start = format!("<{action}Response xmlns=\"{IAM_XML_NAMESPACE}\">");
        let end = format!("</{action}Response>");
        let parts = [&start].into_iter().chain(inner.0.iter().map(|part| &**part)).chain([&end]);
        parts.map(String::as_str).collect::<Vec<_>>().concat().into()
    }
}

/// Translates a refusal of the cluster to the error that an IAM client expects. `is_transient` says
/// that a retry may succeed.
#[must_use]
pub fn to_iam_error(details: RefusalDetails<'_>, is_transient: bool) -> StsError {
    let code = match details.reason {
        // Clients would retry a server error, and could create a second access key.
        Reason::OutcomeUnknown => "OutcomeUnknown",
        Reason::LimitExceeded => "LimitExceeded",
        Reason::LastAdministrator => "DeleteConflict",
        reason if reason.is_not_found() => "NoSuchEntity",
        reason if reason.text().ends_with("_EXISTS") => "EntityAlreadyExists",
        reason if reason.text().ends_with("_IN_USE") => "DeleteConflict",
        _ => return StsError::from_refusal(details, is_transient),
    };
    StsError { code, message: details.message.to_owned() }
}

/// Returns the XML body of an IAM error response.
#[must_use]
pub fn error_body(error: &StsError, request_id: &str) -> String {
    error.body_with_namespace(IAM_XML_NAMESPACE, request_id)
}
