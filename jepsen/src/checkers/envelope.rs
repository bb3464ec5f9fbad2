//! Envelope: every blob that was returned to a caller decrypts to the same bytes, on each
//! node, after a full restart and after a snapshot.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    history::{History, Operation},
    kms::{self, LOSSES, MAKES},
    value::Value,
    verdict::{Checker, Malformed, Verdict, Violation},
};

/// Blobs can always be decrypted.
#[derive(Clone, Debug, Default)]
pub struct Envelope {
    /// Nodes that every sweep calls.
    pub nodes: Vec<u64>,
    /// Sweeps that must have decrypted all blobs, by their names in `:sweep`: `end`,
    /// `restart`, `snapshot`.
    pub sweeps: Vec<String>,
}

const SAME: &str = "a blob always decrypts to the same bytes";
const KEPT: &str = "no blob is lost";
const SWEPT: &str = "every blob was decrypted in every sweep on every node";

impl Checker for Envelope {
    fn name(&self) -> &'static str {
        "envelope"
    }

    fn law(&self) -> &'static str {
        "Every blob decrypts to the same bytes on every node, also after restarts and snapshots."
    }

    fn check(&self, history: &History) -> Verdict {
        self.judge(history).unwrap_or_else(Verdict::from)
    }
}

impl Envelope {
    fn judge(&self, history: &History) -> Result<Verdict, Malformed> {
        // The digest of each blob, and the first operation that returned it.
        let mut digests: BTreeMap<&str, (&str, Operation<'_>)> = BTreeMap::new();
        let mut handed_out: BTreeSet<&str> = BTreeSet::new();
        let mut swept: BTreeSet<(&str, u64, &str)> = BTreeSet::new();
        let mut violations = Vec::new();
        for operation in history.operations() {
            let makes = MAKES.contains(&operation.f());
            let opens = ["decrypt", "fetch-object"].contains(&operation.f());
            // KMIP objects are not swept.
            if !makes && !opens && operation.f() != "register-object" {
                continue;
            }
            if operation.is_fail() && opens {
                let reason = operation.error().unwrap_or_default();
                if LOSSES.contains(&reason) {
                    let blob = kms::text(&operation, "blob")?;
                    let explanation = format!("blob {blob} is lost: {operation}");
                    violations.push(Violation::new(KEPT, explanation, [&operation]));
                }
            }
            if !operation.is_ok() {
                continue;
            }
            let (blob, digest) = (kms::text(&operation, "blob")?, kms::text(&operation, "digest")?);
            let (first_digest, first) = digests.entry(blob).or_insert((digest, operation));
            if *first_digest != digest {
                let explanation =
                    format!("blob {blob}: {first} has {first_digest}, {operation} has {digest}");
                violations.push(Violation::new(SAME, explanation, [&*first, &operation]));
            }
            if makes {
                handed_out.insert(blob);
            } else if let Some(sweep) = operation.field("sweep").and_then(Value::name) {
                swept.insert((sweep, kms::node(&operation)?, blob));
            }
        }
        if !violations.is_empty() {
            return Ok(Verdict::Invalid(violations));
        }
        for sweep in &self.sweeps {
            for node in &self.nodes {
                let missing = |blob: &&&str| !swept.contains(&(sweep.as_str(), *node, **blob));
                if let Some(blob) = handed_out.iter().find(missing) {
                    let count = handed_out.iter().filter(missing).count();
                    let explanation = format!(
                        "sweep '{sweep}' on node {node} did not decrypt {count} of {} blobs, \
                         such as {blob}",
                        handed_out.len()
                    );
                    return Ok(Verdict::unknown(SWEPT, explanation));
                }
            }
        }
        Ok(Verdict::Valid { checked: handed_out.len() })
    }
}
