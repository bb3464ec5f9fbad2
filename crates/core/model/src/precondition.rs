//! The precondition by which a request replaces only the values that its author has seen (ADR 0131).

use sha2::{Digest as _, Sha256};

use crate::errors::{FieldProblem, Refusal};

/// The digest of the values that a request expects to replace.
#[derive(Clone)]
pub struct ReplacedDigest(String);

impl ReplacedDigest {
    /// The name of the request's field, and of its value in a pending change.
    pub(crate) const FIELD: &str = "replaced_sha256";

    /// Parses the request's field. Returns `None` if it is empty, which sets no precondition.
    pub fn parse(text: &str) -> Result<Option<Self>, Refusal> {
        match data_encoding::HEXLOWER.decode(text.as_bytes()).map(|bytes| bytes.len()) {
            Ok(0) => Ok(None),
            Ok(32) => Ok(Some(Self(text.to_owned()))),
            _ => Err(Refusal::invalid(
                Self::FIELD,
                FieldProblem::Malformed("a SHA-256 in lower-case hexadecimal"),
            )),
        }
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// Refuses to replace the `present` values of `subject` unless they have this digest.
    pub(crate) fn check(
        &self,
        subject: &'static str,
        present: &[String],
        requested: &[String],
    ) -> Result<(), Refusal> {
        let digest = data_encoding::HEXLOWER.encode(&Sha256::digest(present.join("\0")));
        // A retry finds its own values in place, and overwrites nothing.
        if digest == self.0 || present == requested {
            return Ok(());
        }
        Err(Refusal::ChangedMeanwhile { field: Self::FIELD, subject })
    }
}
