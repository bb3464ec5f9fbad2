//! Errors as users see them: what happened, why, and what to do next.

mod hints;

use std::{
    collections::BTreeMap,
    fmt,
    io::{self, Write as _},
    process::ExitCode,
};

use serde::Serialize;
use strongroom_base::text::printable_json;
use strongroom_client::{Code, Error};
use strongroom_files::WriteError;
use strongroom_operations::Reason;

use self::hints::{fill_placeholders, hint_for_error};
use crate::{
    mistakes::LikelyMistake,
    output::{Format, printable},
};

/// The exit code of a failed command.
pub(crate) const EXIT_FAILURE: u8 = 1;

/// The error of a failed command, prepared for output as text or JSON.
#[derive(Debug, Serialize, thiserror::Error)]
#[error("{message}")]
pub(crate) struct CommandFailure {
    /// The error reason from the cluster or the client library. Empty for a local error.
    reason: String,
    /// What went wrong, with the context that the command added.
    pub(crate) message: String,
    /// Advice on what the user should do next.
    #[serde(skip_serializing_if = "Option::is_none")]
    hint: Option<String>,
    /// The name of the gRPC status code, or `None` for a local error.
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<String>,
    /// The details that the cluster attached to the error, such as the request field at fault.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    metadata: BTreeMap<String, String>,
    /// How long the cluster advises to wait before a retry.
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after_ms: Option<u128>,
    /// The id of the failed request, by which it can be found in the audit log.
    #[serde(skip_serializing_if = "Option::is_none")]
    request_id: Option<String>,
    /// The address of the node at which the request failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<String>,
    /// The errors of the other nodes that were tried.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    others: Vec<OtherNodeFailure>,
    /// Whether the reader of the output closed the pipe, in which case no error is printed.
    #[serde(skip)]
    broken_pipe: bool,
    /// Whether an output file exists already.
    #[serde(skip)]
    is_existing_file: bool,
    /// The user's likely mistake, which the text output shows in place of the message.
    #[serde(skip)]
    mistake: Option<LikelyMistake>,
}

/// The error of a further node that a failed command tried, shown below the main error.
#[derive(Debug, Serialize)]
struct OtherNodeFailure {
    address: String,
    reason: String,
    message: String,
}

/// Error context that marks an error which a token would have prevented.
#[derive(Debug)]
struct MissingTokenContext;

impl fmt::Display for MissingTokenContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no token was given")
    }
}

/// Adds "no token was given" to the error of a command that ran without a token, if the cluster
/// wanted one.
pub(crate) fn note_missing_token(error: anyhow::Error) -> anyhow::Error {
    let wants_one = error
        .chain()
        .filter_map(|cause| cause.downcast_ref::<Error>())
        .any(|call| call.code() == Code::Unauthenticated);
    if wants_one { error.context(MissingTokenContext) } else { error }
}

impl From<anyhow::Error> for CommandFailure {
    fn from(error: anyhow::Error) -> Self {
        // The failure of a step is prepared already.
        let error = match error.downcast() {
            Ok(failure) => return failure,
            Err(error) => error,
        };
        let broken_pipe = error.chain().any(|cause| {
            let cause = cause.downcast_ref::<io::Error>();
            cause.is_some_and(|cause| cause.kind() == io::ErrorKind::BrokenPipe)
        });
        let failure = match error.chain().find_map(|cause| cause.downcast_ref::<Error>()) {
            Some(call) => Self { broken_pipe, ..Self::from_request_error(call, &error) },
            None => Self {
                is_existing_file: matches!(error.downcast_ref(), Some(WriteError::Exists { .. })),
                ..Self::from_local_error(format_chain(&error), broken_pipe)
            },
        };
        match error.downcast_ref::<LikelyMistake>() {
            Some(&mistake) => {
                Self { hint: Some(mistake.next.to_owned()), mistake: Some(mistake), ..failure }
            }
            None => failure,
        }
    }
}

impl CommandFailure {
    /// Returns the id of the pending change, if the command failed for lack of an approval.
    pub(crate) fn pending_change_id(&self) -> Option<&str> {
        let id = self.metadata.get("change_id")?;
        (self.reason == Reason::ApprovalRequired.text()).then_some(id.as_str())
    }

    /// Builds the failure for an error that did not come from a request to the cluster.
    fn from_local_error(message: String, broken_pipe: bool) -> Self {
        Self {
            reason: String::new(),
            message,
            hint: None,
            code: None,
            metadata: BTreeMap::new(),
            retry_after_ms: None,
            request_id: None,
            address: None,
            others: Vec::new(),
            mistake: None,
            broken_pipe,
            is_existing_file: false,
        }
    }

    /// Builds the failure for a failed request. `error` is `call` with any context that was added
    /// to it.
    fn from_request_error(call: &Error, error: &anyhow::Error) -> Self {
        let context: Vec<_> = error
            .chain()
            .take_while(|cause| !cause.is::<Error>())
            .map(ToString::to_string)
            .collect();
        let unfinished = error.downcast_ref::<UnfinishedCommand>();
        // Drop the cluster's advice to retry, which applies to one request and not to the whole
        // command.
        let server_message = match unfinished {
            Some(_) => call.message().replace("; then repeat the same call", ""),
            None => call.message().to_owned(),
        };
        let message = match context.as_slice() {
            [] => server_message,
            context => format!("{}: {server_message}", context.join(": ")),
        };
        let others = call.others().iter().map(|other| OtherNodeFailure {
            address: other.address.to_string(),
            reason: other.reason.clone(),
            message: other.message.clone(),
        });
        let hint = match unfinished {
            Some(unfinished) => Some(unfinished.next.as_str()),
            None => hint_for_error(call, error.is::<MissingTokenContext>()),
        };
        Self {
            reason: call.reason().to_owned(),
            message,
            hint: hint.map(|hint| fill_placeholders(hint, call)),
            code: Some(format!("{:?}", call.code())),
            metadata: call.metadata().clone(),
            retry_after_ms: call.retry_after().map(|delay| delay.as_millis()),
            request_id: call.request_id().map(|id| id.to_string()),
            address: call.address().map(ToString::to_string),
            others: others.collect(),
            broken_pipe: false,
            is_existing_file: false,
            mistake: None,
        }
    }

    /// Rewrites the message to name the command's argument instead of the request field that the
    /// cluster named. Also adds the hints that depend on the command's flags.
    pub(crate) fn with_argument_names(mut self, command: &clap::Command) -> Self {
        if let Some(field) = self.metadata.get("field")
            && let Some(argument) = argument_for_field(command, field)
        {
            self.message = self.message.replacen(&format!("{field} "), &format!("{argument} "), 1);
        }
        if self.reason == Reason::InvalidCiphertext.text()
            && self.hint.is_none()
            && let Some(flag) =
                ["source_context", "context"].iter().find_map(|it| argument_for_field(command, it))
        {
            self.hint = Some(format!(
                "give the same {flag} pairs as for the encryption. If they are right, this may be another \
                 cluster, or one restored from an older backup"
            ));
        }
        if self.is_existing_file {
            let hint = match argument_for_field(command, "force") {
                Some(_) => "choose another name, or use --force to replace that file",
                None => "choose another name, or move that file away",
            };
            self.hint.get_or_insert_with(|| hint.to_owned());
        }
        self
    }

    /// Writes the failure to standard error, and returns the exit code.
    pub(crate) fn report(&self, format: Format) -> ExitCode {
        if self.broken_pipe {
            return ExitCode::from(EXIT_FAILURE);
        }
        match format {
            Format::Json => eprintln!("{}", printable_json(&self.to_json())),
            Format::Table => {
                // If writing to standard error fails, there is nowhere else to report it.
                let _ = anstream::stderr().write_all(self.to_terminal_text().as_bytes());
            }
        }
        ExitCode::from(EXIT_FAILURE)
    }

    fn to_json(&self) -> String {
        /// The JSON document that a failed command writes to standard error.
        #[derive(Serialize)]
        struct FailureDocument<'a> {
            error: &'a CommandFailure,
        }
        serde_json::to_string_pretty(&FailureDocument { error: self })
            .expect("strings and numbers are always JSON")
    }

    /// Formats the error for a person: its reason and message, the details, and the next step.
    fn to_terminal_text(&self) -> String {
        let red = anstyle::AnsiColor::Red.on_default().effects(anstyle::Effects::BOLD);
        let mut text = format!("{red}error{red:#}: ");
        let (reason, message) = (printable(&self.reason), printable(&self.message));
        text.push_str(&match self.mistake {
            Some(mistake) if reason.is_empty() => format!("{mistake}\n"),
            Some(mistake) => format!("{mistake}\n  reason: {reason}\n"),
            None if reason.is_empty() => format!("{message}\n"),
            None => format!("{reason}: {message}\n"),
        });
        for (name, value) in
            self.metadata.iter().filter(|(name, _)| !SHOWN_IN_MESSAGE.contains(&name.as_str()))
        {
            text.push_str(&format!("  {}: {}\n", printable(name), printable(value)));
        }
        if let Some(address) = self.address.as_ref().filter(|a| !self.message.contains(*a)) {
            text.push_str(&format!("  at: {address}\n"));
        }
        for other in &self.others {
            let message = printable(&other.message);
            text.push_str(&format!("  {}: {}: {message}\n", other.address, other.reason));
        }
        if let Some(id) = &self.request_id {
            text.push_str(&format!("  request id: {id}\n"));
        }
        if let Some(delay) = self.retry_after_ms {
            text.push_str(&format!("  try again in: {delay} ms\n"));
        }
        if let Some(hint) = &self.hint {
            let bold = anstyle::Style::new().bold();
            text.push_str(&format!("{bold}next{bold:#}: {hint}\n"));
        }
        text
    }
}

/// Formats an error and its causes on one line, skipping causes that it already contains.
fn format_chain(error: &anyhow::Error) -> String {
    let mut text = error.to_string();
    for cause in error.chain().skip(1) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text.push_str(": ");
            text.push_str(&cause);
        }
    }
    text
}

/// The metadata keys that the text output omits, because the message already contains their values.
const SHOWN_IN_MESSAGE: [&str; 4] =
    ["field", "action", "team", strongroom_operations::ErrorCause::FIELD];

/// Request fields whose arguments are named differently, each with the possible argument names,
/// separated by spaces.
const ARGUMENTS_BY_FIELD: &[(&str, &str)] = &[
    ("alias_name", "alias filter"),
    ("ciphertext_blob", "in"),
    ("destination_encryption_algorithm", "destination-algorithm"),
    ("destination_encryption_context", "destination-context"),
    ("document", "file"),
    ("draft_policy_name", "draft-name"),
    ("duration_seconds", "duration"),
    ("encryption_algorithm", "algorithm"),
    ("encryption_context", "context"),
    ("every_hours", "every"),
    ("grantee_principal", "user"),
    ("key_material_id", "material-id"),
    ("key_spec", "spec"),
    ("key_usage", "usage"),
    ("mac_algorithm", "algorithm"),
    ("max_session_seconds", "max-session"),
    ("message", "in"),
    ("number_of_bytes", "bytes"),
    ("pending_window_in_days", "duration"),
    ("plaintext", "in"),
    ("primary_region", "region"),
    ("principal", "user"),
    ("principal_name", "user name"),
    ("replica_region", "region"),
    ("rotation_period_in_days", "duration"),
    ("session_name", "session"),
    ("signing_algorithm", "algorithm"),
    ("source_encryption_algorithm", "source-algorithm"),
    ("source_encryption_context", "source-context"),
    ("tag_keys", "names"),
    ("target_key_id", "key-id"),
    ("text", "words"),
    ("transitive_tag_keys", "transitive-tag"),
    ("trust_policy", "trust"),
    ("ttl_seconds", "ttl"),
    ("valid_hours", "duration"),
    ("valid_to_ms", "valid-to"),
    ("web_identity_token", "web-identity-token-file"),
    ("wrapping_algorithm", "algorithm"),
];

/// Finds the command's argument for a request field, such as `--operation` for `filter.operations`.
pub(crate) fn argument_for_field(command: &clap::Command, field: &str) -> Option<String> {
    let field = field.rsplit('.').next()?;
    let others = ARGUMENTS_BY_FIELD
        .iter()
        .filter(|(name, _)| *name == field)
        .flat_map(|(_, it)| it.split(' '));
    let own = field.replace('_', "-");
    let last = own.rsplit('-').next().filter(|last| ["name", "id"].contains(last));
    let mut names = [&*own, own.trim_end_matches('s')].into_iter().chain(others).chain(last);
    let argument = names.find_map(|name| {
        let mut own = command.get_arguments().filter(|it| !it.is_global_set());
        own.find(|it| it.get_long() == Some(name) || it.get_id().as_str().replace('_', "-") == name)
    })?;
    let value = argument.get_value_names().and_then(<[_]>::first);
    Some(argument.get_long().map_or_else(
        || format!("<{}>", value.map_or("", |it| it.as_str())),
        |it| format!("--{it}"),
    ))
}

/// Error context for a command that completed only some of its requests, so that simply running it
/// again is not the remedy.
#[derive(Debug)]
pub(crate) struct UnfinishedCommand {
    /// What was done, and what is still missing.
    pub(crate) state: String,
    /// What the user must do to finish.
    pub(crate) next: String,
}

impl fmt::Display for UnfinishedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.state)
    }
}

#[cfg(test)]
mod tests {
    use anyhow::Context as _;

    use super::*;

    #[test]
    fn an_error_says_each_cause_once() {
        let error = Err::<(), _>(anyhow::anyhow!("no such file"))
            .context("can't read a.pem")
            .context("can't read a.pem: no such file")
            .unwrap_err();
        assert_eq!(format_chain(&error), "can't read a.pem: no such file");
    }

    #[test]
    fn a_local_error_is_json_with_a_message() {
        let failure = CommandFailure::from(anyhow::anyhow!("no"));
        let value: serde_json::Value = serde_json::from_str(&failure.to_json()).unwrap();
        assert_eq!(value["error"]["message"], "no");
        assert_eq!(value["error"]["reason"], "");
    }

    #[test]
    fn a_reader_that_went_away_is_no_failure_to_report() {
        let error = io::Error::from(io::ErrorKind::BrokenPipe);
        assert!(CommandFailure::from(anyhow::Error::from(error).context("x")).broken_pipe);
    }
}
