//! Backups that have forked, or have unreadable files: no key is lost, and none is given up in silence.
//!
//! Each `restore-place` that succeeds is followed by a `decrypt-restored` for every blob.

use std::collections::BTreeMap;

use crate::{
    history::{History, Operation},
    kms::{self, LOSSES, MAKES},
    value::Value,
    verdict::{Checker, Malformed, Verdict, Violation},
};

/// The restores of all branches.
#[derive(Clone, Copy, Debug, Default)]
pub struct Branches;

const BLOBS: &str =
    "every ciphertext that a caller got decrypts after the restore of some listed branch";
const SILENCE: &str = "no restore gives up in silence a key version that the place has";
const COMPLETE: &str = "each restored cluster was asked for every ciphertext";

/// A restore, and the last response of its cluster for each blob.
struct Restored<'h> {
    command: Operation<'h>,
    responses: BTreeMap<&'h str, Operation<'h>>,
}

impl Checker for Branches {
    fn name(&self) -> &'static str {
        "branches"
    }

    fn law(&self) -> &'static str {
        "Every ciphertext that a caller got decrypts after the restore of some branch that `backup list` shows, \
         once the files can be read. A restore that lacks a key version of the place names it, or fails."
    }

    fn check(&self, history: &History) -> Verdict {
        judge(history).unwrap_or_else(Verdict::from)
    }
}

fn judge(history: &History) -> Result<Verdict, Malformed> {
    if !kms::named(history, "list-place").any(|call| call.is_ok()) {
        return Ok(Verdict::unknown(COMPLETE, "not every listed branch was tried".to_owned()));
    }
    let restores = restores(history)?;
    let blobs: Vec<_> =
        history.operations().filter(|call| MAKES.contains(&call.f()) && call.is_ok()).collect();
    let mut violations = Vec::new();
    let mut undecided = 0;
    for made in &blobs {
        let (blob, digest) = (kms::text(made, "blob")?, kms::text(made, "digest")?);
        let mut lacking = Vec::new();
        let (mut is_listed, mut is_undecided) = (false, false);
        for Restored { command, responses } in &restores {
            match responses.get(blob) {
                Some(it)
                    if it.is_ok() && it.field("digest").and_then(Value::name) == Some(digest) =>
                {
                    is_listed |= command.field("listed") == Some(&Value::Bool(true));
                }
                Some(it) if it.is_ok() || it.error().is_some_and(is_loss) => {
                    lacking.push((command, it))
                }
                _ => is_undecided = true,
            }
        }
        undecided += usize::from(is_undecided);
        if !is_listed && !is_undecided {
            violations.push(Violation::new(
                BLOBS,
                format!("no listed branch decrypts {made}"),
                [made],
            ));
        }
        for (command, response) in lacking.into_iter().filter(|_| is_listed) {
            let version = format!(
                "key {} version {}",
                kms::text(response, "key")?,
                kms::number(response, "version")?
            );
            if !admits(command, &version) {
                let explanation = format!("a restore said nothing of {version}, but: {response}");
                violations.push(Violation::new(SILENCE, explanation, [command, response]));
            }
        }
    }
    if violations.is_empty() && undecided > 0 {
        return Ok(Verdict::unknown(
            COMPLETE,
            format!("{undecided} of {} blobs were not decrypted", blobs.len()),
        ));
    }
    Ok(Verdict::of(blobs.len(), violations))
}

/// A key can also wait for the material that another branch has imported.
fn is_loss(reason: &str) -> bool {
    LOSSES.contains(&reason) || reason == "KEY_STATE_INVALID"
}

/// Whether a restore has named a version, or has said that it could not read everything.
fn admits(command: &Operation<'_>, version: &str) -> bool {
    let named = command.field("named").and_then(Value::items).unwrap_or_default();
    named.iter().any(|it| it.name() == Some(version))
        || command.field("unread") == Some(&Value::Bool(true))
}

fn restores(history: &History) -> Result<Vec<Restored<'_>>, Malformed> {
    let mut restores: Vec<Restored<'_>> = Vec::new();
    for call in history.operations() {
        if call.f() == "restore-place" && call.is_ok() {
            restores.push(Restored { command: call, responses: BTreeMap::new() });
        } else if let Some(last) = restores.last_mut().filter(|_| call.f() == "decrypt-restored") {
            last.responses.insert(kms::text(&call, "blob")?, call);
        }
    }
    Ok(restores)
}
