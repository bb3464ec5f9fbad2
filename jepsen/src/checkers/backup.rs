//! Backups: each is valid, and a cluster that is restored from one has everything that was
//! acknowledged before the backup was requested.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    history::{History, Operation},
    kms::{self, CREATIONS, LOSSES, MAKES, READS},
    value::Value,
    verdict::{Checker, Malformed, Verdict, Violation},
};

/// Backups and their restore.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backup;

const VALID: &str = "every backup is valid";
const BLOBS: &str = "what was encrypted before a backup decrypts after its restore";
const KEYS: &str = "every key from before a backup is there after its restore";
const RECORDS: &str = "every success from before a backup is in its audit log";
const CONTINUES: &str = "the audit log continues after a restore";
const COMPLETE: &str = "a backup was restored, and everything in it was read";

impl Checker for Backup {
    fn name(&self) -> &'static str {
        "backup"
    }

    fn law(&self) -> &'static str {
        "Every backup is valid. A restored cluster has every key, ciphertext and audit record from \
         before its backup, and continues the audit log."
    }

    fn check(&self, history: &History) -> Verdict {
        judge(history).unwrap_or_else(Verdict::from)
    }
}

fn judge(history: &History) -> Result<Verdict, Malformed> {
    let mut violations = Vec::new();
    for refused in kms::named(history, "verify-backup").filter(Operation::is_fail) {
        violations.push(Violation::new(VALID, refused.to_string(), [&refused]));
    }
    let Some((backup, restore)) = restored(history)? else {
        if violations.is_empty() {
            return Ok(Verdict::unknown(COMPLETE, "no backup was restored".to_owned()));
        }
        return Ok(Verdict::Invalid(violations));
    };
    let before = |operation: &Operation<'_>| operation.is_ok() && operation.is_before(&backup);
    let blobs: Vec<_> =
        history.operations().filter(|it| MAKES.contains(&it.f()) && before(it)).collect();
    let missing = decrypted(history, &blobs, BLOBS, "the backup", &mut violations)?;
    let keys = history.operations().filter(|it| CREATIONS.contains(&it.f()) && before(it));
    let listed = listed(history, keys, &mut violations)?;
    let recorded = |it: &Operation<'_>| before(it) && !READS.contains(&it.f());
    let calls = history.operations().filter(recorded);
    let read = continues(history, &restore, calls, &mut violations)?;
    if violations.is_empty() && (missing > 0 || !listed || !read) {
        let explanation = format!(
            "{missing} of {} blobs were not decrypted; keys listed: {listed}, audit log read: {read}",
            blobs.len()
        );
        return Ok(Verdict::unknown(COMPLETE, explanation));
    }
    Ok(Verdict::of(blobs.len(), violations))
}

/// The backup that was restored, and its restore.
fn restored(history: &History) -> Result<Option<(Operation<'_>, Operation<'_>)>, Malformed> {
    let Some(restore) = kms::named(history, "restore-backup").find(Operation::is_ok) else {
        return Ok(None);
    };
    let name = kms::text(&restore, "backup")?;
    for backup in kms::named(history, "create-backup").filter(Operation::is_ok) {
        if kms::text(&backup, "backup")? == name {
            return Ok(Some((backup, restore)));
        }
    }
    Ok(None)
}

/// Compares what the restored cluster decrypted with what was encrypted before `moment`. Returns how
/// many blobs it gave no answer for.
pub(super) fn decrypted(
    history: &History,
    blobs: &[Operation<'_>],
    law: &'static str,
    moment: &str,
    violations: &mut Vec<Violation>,
) -> Result<usize, Malformed> {
    let mut answers: BTreeMap<&str, Operation<'_>> = BTreeMap::new();
    for answer in kms::named(history, "decrypt-restored") {
        // The last one counts: earlier ones were about the node.
        answers.insert(kms::text(&answer, "blob")?, answer);
    }
    let mut missing = 0;
    for made in blobs {
        let (blob, digest) = (kms::text(made, "blob")?, kms::text(made, "digest")?);
        let answer = answers.get(blob);
        let is_lost = |it: &&Operation<'_>| {
            let reason = it.error().unwrap_or_default();
            let other = it.is_ok() && it.field("digest").and_then(Value::name) != Some(digest);
            other || (it.is_fail() && LOSSES.contains(&reason))
        };
        if let Some(answer) = answer.filter(is_lost) {
            let explanation = format!("{made} came before {moment}, but: {answer}");
            violations.push(Violation::new(law, explanation, [made, answer]));
        } else if !answer.is_some_and(Operation::is_ok) {
            missing += 1;
        }
    }
    Ok(missing)
}

/// Looks for keys in the list of the restored cluster. Returns whether there is one.
fn listed<'h>(
    history: &'h History,
    keys: impl Iterator<Item = Operation<'h>>,
    violations: &mut Vec<Violation>,
) -> Result<bool, Malformed> {
    let Some(list) = kms::named(history, "list-restored").find(Operation::is_ok) else {
        return Ok(false);
    };
    let items = list.field("keys").and_then(Value::items);
    let items = items.ok_or_else(|| kms::malformed(&list, "keys"))?;
    let listed: BTreeSet<&str> = items.iter().filter_map(Value::name).collect();
    for create in keys {
        if !listed.contains(kms::text(&create, "key")?) {
            let explanation = format!("{create} came before the backup, but is not in {list}");
            violations.push(Violation::new(KEYS, explanation, [&create, &list]));
        }
    }
    Ok(true)
}

/// Compares the audit log of the restored cluster with the log before, and with the calls.
/// Returns whether it was read.
fn continues<'h>(
    history: &'h History,
    restore: &Operation<'h>,
    calls: impl Iterator<Item = Operation<'h>>,
    violations: &mut Vec<Violation>,
) -> Result<bool, Malformed> {
    let Some(read) = kms::named(history, "audit-restored").find(Operation::is_ok) else {
        return Ok(false);
    };
    let size = kms::number(restore, "size")?;
    let restores = read.field("restores").and_then(Value::items).unwrap_or_default();
    if restores != [Value::from(size)] {
        let explanation =
            format!("the backup has {size} records, but records {restores:?} are of restores");
        violations.push(Violation::new(CONTINUES, explanation, [restore, &read]));
    }
    let log = records(&read)?;
    let kept = &log[..log.len().min(usize::try_from(size).unwrap_or(usize::MAX))];
    let reads = kms::named(history, "read-audit").filter(Operation::is_ok);
    for earlier in reads {
        let differs = records(&earlier)?.into_iter().zip(kept).position(|(one, two)| one != *two);
        if let Some(position) = differs {
            let explanation = format!("record {position} differs from that in {}", earlier.index());
            violations.push(Violation::new(CONTINUES, explanation, [&earlier, &read]));
        }
    }
    let successes: BTreeSet<&str> =
        kept.iter().filter(|record| record.success).map(|record| record.request).collect();
    for call in calls {
        let request = call.beside("request").and_then(Value::name);
        if request.is_some_and(|request| !successes.contains(request)) {
            let explanation = format!("{call} came before the backup, which has no record of it");
            violations.push(Violation::new(RECORDS, explanation, [&call, &read]));
        }
    }
    Ok(true)
}

/// A record of an audit log.
#[derive(PartialEq, Eq)]
struct Record<'h> {
    request: &'h str,
    success: bool,
    leaf: &'h str,
}

fn records<'h>(read: &Operation<'h>) -> Result<Vec<Record<'h>>, Malformed> {
    let bad = || kms::malformed(read, "events");
    let record = |event: &'h Value| {
        Some(Record {
            request: event.field("request")?.name()?,
            success: event.field("outcome")?.name()? == "success",
            leaf: event.field("leaf")?.name()?,
        })
    };
    let events = read.field("events").and_then(Value::items).ok_or_else(bad)?;
    events.iter().map(|event| record(event).ok_or_else(bad)).collect()
}
