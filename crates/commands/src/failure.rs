//! Errors as users see them: what happened, why, and what to do next.

use std::{collections::BTreeMap, fmt, io, process::ExitCode};

use serde::Serialize;
use strongroom_client::{Code, Error, reason};

use crate::output::{Format, printable};

/// Exit code of every failure.
pub(crate) const FAILED: u8 = 1;

/// A failed command.
#[derive(Debug, Serialize)]
pub(crate) struct Failure {
    /// Reason from the service or from the client; empty for a local error.
    reason: String,
    message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    hint: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    metadata: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after_ms: Option<u128>,
    #[serde(skip_serializing_if = "Option::is_none")]
    request_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    others: Vec<Other>,
    /// The reader of our output closed it: there is nothing to report.
    #[serde(skip)]
    broken_pipe: bool,
}

#[derive(Debug, Serialize)]
struct Other {
    address: String,
    reason: String,
    message: String,
}

/// Context of an error that a token would have prevented.
#[derive(Debug)]
struct NoToken;

impl fmt::Display for NoToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no token was given")
    }
}

/// The error of a command that had no token. It says so if the cluster wanted one.
pub(crate) fn without_token(error: anyhow::Error) -> anyhow::Error {
    let wants_one = error
        .chain()
        .filter_map(|cause| cause.downcast_ref::<Error>())
        .any(|call| call.code() == Code::Unauthenticated);
    if wants_one { error.context(NoToken) } else { error }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        let broken_pipe = error.chain().any(|cause| {
            let cause = cause.downcast_ref::<io::Error>();
            cause.is_some_and(|cause| cause.kind() == io::ErrorKind::BrokenPipe)
        });
        match error.chain().find_map(|cause| cause.downcast_ref::<Error>()) {
            Some(call) => Self { broken_pipe, ..Self::of_call(call, &error) },
            None => Self::local(chain(&error), broken_pipe),
        }
    }
}

impl Failure {
    fn local(message: String, broken_pipe: bool) -> Self {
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
            broken_pipe,
        }
    }

    /// `error` is the call's error, possibly with more context.
    fn of_call(call: &Error, error: &anyhow::Error) -> Self {
        let context: Vec<_> = error
            .chain()
            .take_while(|cause| !cause.is::<Error>())
            .map(ToString::to_string)
            .collect();
        let message = match context.as_slice() {
            [] => call.message().to_owned(),
            context => format!("{}: {}", context.join(": "), call.message()),
        };
        let others = call.others().iter().map(|other| Other {
            address: other.address.to_string(),
            reason: other.reason.clone(),
            message: other.message.clone(),
        });
        Self {
            reason: call.reason().to_owned(),
            message,
            hint: hint(call, error.is::<NoToken>()),
            code: Some(format!("{:?}", call.code())),
            metadata: call.metadata().clone(),
            retry_after_ms: call.retry_after().map(|delay| delay.as_millis()),
            request_id: call.request_id().map(|id| id.to_string()),
            address: call.address().map(ToString::to_string),
            others: others.collect(),
            broken_pipe: false,
        }
    }

    /// Writes the failure to standard error; returns the exit code.
    pub(crate) fn report(&self, format: Format) -> ExitCode {
        if self.broken_pipe {
            return ExitCode::from(FAILED);
        }
        match format {
            Format::Json => eprintln!("{}", self.json()),
            Format::Table => anstream::eprint!("{}", self.text()),
        }
        ExitCode::from(FAILED)
    }

    fn json(&self) -> String {
        #[derive(Serialize)]
        struct Document<'a> {
            error: &'a Failure,
        }
        serde_json::to_string_pretty(&Document { error: self })
            .expect("strings and numbers are always JSON")
    }

    fn text(&self) -> String {
        let red = anstyle::AnsiColor::Red.on_default().effects(anstyle::Effects::BOLD);
        let mut text = format!("{red}error{red:#}: ");
        if !self.reason.is_empty() {
            text.push_str(&format!("{}: ", printable(&self.reason)));
        }
        text.push_str(&format!("{}\n", printable(&self.message)));
        for (name, value) in &self.metadata {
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
        if let Some(hint) = self.hint {
            let bold = anstyle::Style::new().bold();
            text.push_str(&format!("{bold}next{bold:#}: {hint}\n"));
        }
        text
    }
}

/// An error and its causes in one line.
fn chain(error: &anyhow::Error) -> String {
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

/// What to do next.
fn hint(error: &Error, had_no_token: bool) -> Option<&'static str> {
    Some(match error.reason() {
        reason::UNREACHABLE => {
            "check that the server is running and that --address is its client address; see \
             `strongroom status`"
        }
        reason::UNTRUSTED_SERVER if error.message().contains("is a front") => return None,
        reason::UNTRUSTED_SERVER if error.message().contains("expired on") => {
            "renew the node's certificate; it uses new files within seconds"
        }
        reason::UNTRUSTED_SERVER => {
            "--ca must be the CA of the cluster, and --cert a certificate of the same cluster"
        }
        reason::CERTIFICATE_REFUSED => {
            "get a new certificate from the cluster's CA; if that is the one of `tls init`, use the same \
             profile with `strongroom tls operator --renew --dir DIR-OF-THE-CA`"
        }
        reason::NO_SERVING_NODE => "start or unseal the nodes that the message names",
        "NOT_THROUGH_A_FRONT" => "give the nodes' own addresses with --address",
        reason::SEALED => "operators unseal each node with `strongroom unseal`",
        reason::UNINITIALISED => "form the cluster with `strongroom init`",
        reason::OVERLOADED => "try again later, or ask another node",
        reason::NO_QUORUM => {
            "a majority of the nodes must run and reach one another: see `strongroom status`"
        }
        reason::OUTCOME_UNKNOWN | reason::DEADLINE_EXCEEDED | reason::ANSWER_LOST => {
            "the call may have taken effect: check before you repeat it"
        }
        "MALFORMED_POLICY" if error.message().contains("will not allow you to update") => {
            "let the policy allow kms:PutKeyPolicy to you or to the account (`strongroom whoami` shows your \
             ARN), or use --bypass-lockout-check"
        }
        "APPROVAL_REQUIRED" => {
            "after somebody else has run `strongroom approval approve` with this id, repeat your command"
        }
        "INVITATION_INVALID" => {
            "an administrator creates another one with `strongroom cluster add ID --invitation FILE`"
        }
        reason::CONTENTION => "other calls changed the same data at the same time: try again",
        _ => match error.code() {
            Code::Unauthenticated if had_no_token => {
                "give a token with --token-file, STRONGROOM_TOKEN, or `token_file` in a profile"
            }
            Code::Unauthenticated => {
                "give a valid token with --token-file or STRONGROOM_TOKEN; yours may be revoked or \
                 expired"
            }
            Code::PermissionDenied => {
                "`strongroom whoami` shows the role of your token; an administrator sees the cause with \
                 `strongroom audit list --request-id ID`"
            }
            _ => return None,
        },
    })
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
        assert_eq!(chain(&error), "can't read a.pem: no such file");
    }

    #[test]
    fn a_local_error_is_json_with_a_message() {
        let failure = Failure::from(anyhow::anyhow!("no"));
        let value: serde_json::Value = serde_json::from_str(&failure.json()).unwrap();
        assert_eq!(value["error"]["message"], "no");
        assert_eq!(value["error"]["reason"], "");
    }

    #[test]
    fn a_reader_that_went_away_is_no_failure_to_report() {
        let error = io::Error::from(io::ErrorKind::BrokenPipe);
        assert!(Failure::from(anyhow::Error::from(error).context("x")).broken_pipe);
    }
}
