//! The checker for backups that have forked, or have unreadable files: no key is lost, and no
//! restore drops one silently.
//!
//! Each `restore-place` that succeeds is followed by a `decrypt-restored` for every blob.

use std::collections::BTreeMap;

use crate::{
    history::{HistoryOperation, OperationHistory},
    kms::{self, DATA_LOSS_REASONS, ENCRYPTING_OPERATIONS},
    value::EdnValue,
    verdict::{CheckerVerdict, HistoryChecker, LawViolation, MalformedHistoryEntry},
};

/// Checks that restoring the branches of forked backups loses no key, and that no restore drops a
/// key version silently.
#[derive(Clone, Copy, Debug, Default)]
pub struct BackupBranchesChecker;

const BLOBS: &str =
    "every ciphertext that a caller got decrypts after the restore of some listed branch";
const SILENCE: &str = "no restore gives up in silence a key version that the location has";
const COMPLETE: &str = "each restored cluster was asked for every ciphertext";

/// A restore, and the last response of its cluster for each blob.
struct BranchRestore<'h> {
    command: HistoryOperation<'h>,
    responses: BTreeMap<&'h str, HistoryOperation<'h>>,
}

impl HistoryChecker for BackupBranchesChecker {
    fn name(&self) -> &'static str {
        "branches"
    }

    fn law(&self) -> &'static str {
        "Every ciphertext that a caller got decrypts after the restore of some branch that `backup list` shows, \
         once the files can be read. A restore that lacks a key version of the location names it, or fails."
    }

    fn check(&self, history: &OperationHistory) -> CheckerVerdict {
        judge(history).unwrap_or_else(CheckerVerdict::from)
    }
}

fn judge(history: &OperationHistory) -> Result<CheckerVerdict, MalformedHistoryEntry> {
    if !kms::operations_named(history, "list-place").any(|call| call.is_ok()) {
        return Ok(CheckerVerdict::unknown(
            COMPLETE,
            "not every listed branch was tried".to_owned(),
        ));
    }
    let restores = restores(history)?;
    let blobs: Vec<_> = history
        .operations()
        .filter(|call| ENCRYPTING_OPERATIONS.contains(&call.f()) && call.is_ok())
        .collect();
    let mut violations = Vec::new();
    let mut undecided = 0;
    for made in &blobs {
        let (blob, digest) = (kms::text_field(made, "blob")?, kms::text_field(made, "digest")?);
        let mut lacking = Vec::new();
        let (mut is_listed, mut is_undecided) = (false, false);
        for BranchRestore { command, responses } in &restores {
            match responses.get(blob) {
                Some(it)
                    if it.is_ok()
                        && it.field("digest").and_then(EdnValue::name) == Some(digest) =>
                {
                    is_listed |= command.field("listed") == Some(&EdnValue::Bool(true));
                }
                Some(it) if it.is_ok() || it.error().is_some_and(is_loss) => {
                    lacking.push((command, it))
                }
                _ => is_undecided = true,
            }
        }
        undecided += usize::from(is_undecided);
        if !is_listed && !is_undecided {
            violations.push(LawViolation::new(
                BLOBS,
                format!("no listed branch decrypts {made}"),
                [made],
            ));
        }
        for (command, response) in lacking.into_iter().filter(|_| is_listed) {
            let version = format!(
                "key {} version {}",
                kms::text_field(response, "key")?,
                kms::number_field(response, "version")?
            );
            if !admits(command, &version) {
                let explanation = format!("a restore said nothing of {version}, but: {response}");
                violations.push(LawViolation::new(SILENCE, explanation, [command, response]));
            }
        }
    }
    if violations.is_empty() && undecided > 0 {
        return Ok(CheckerVerdict::unknown(
            COMPLETE,
            format!("{undecided} of {} blobs were not decrypted", blobs.len()),
        ));
    }
    Ok(CheckerVerdict::from_violations(blobs.len(), violations))
}

/// A key can also wait for the material that another branch has imported.
fn is_loss(reason: &str) -> bool {
    DATA_LOSS_REASONS.contains(&reason) || reason == "KEY_STATE_INVALID"
}

/// Whether a restore has named a version, or has said that it could not read everything.
fn admits(command: &HistoryOperation<'_>, version: &str) -> bool {
    let named = command.field("named").and_then(EdnValue::items).unwrap_or_default();
    named.iter().any(|it| it.name() == Some(version))
        || command.field("unread") == Some(&EdnValue::Bool(true))
}

fn restores(history: &OperationHistory) -> Result<Vec<BranchRestore<'_>>, MalformedHistoryEntry> {
    let mut restores: Vec<BranchRestore<'_>> = Vec::new();
    for call in history.operations() {
        if call.f() == "restore-place" && call.is_ok() {
            restores.push(BranchRestore { command: call, responses: BTreeMap::new() });
        } else if let Some(last) = restores.last_mut().filter(|_| call.f() == "decrypt-restored") {
            last.responses.insert(kms::text_field(&call, "blob")?, call);
        }
    }
    Ok(restores)
}
