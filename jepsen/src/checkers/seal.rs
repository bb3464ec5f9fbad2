//! The seal: from its first connection on, a sealed node answers only calls about its state
//! and its seal. Only a threshold of correct shares, entered since it was sealed, unseals it.

use std::collections::BTreeMap;

use crate::{
    history::{History, Operation, Outcome},
    kms::{self, OF_A_SEALED_NODE},
    value::Value,
    verdict::{Checker, Malformed, Verdict, Violation},
};

/// Seal states.
#[derive(Clone, Debug)]
pub struct Seal {
    /// How many shares unseal a node.
    pub threshold: usize,
    /// Nodes with an unsealer. They need shares only after they or the cluster were sealed on purpose.
    pub unattended: Vec<u64>,
}

const SILENT: &str = "a sealed node answers only calls about its state and its seal";
const SHARES: &str = "only a threshold of correct shares unseals a node";
const STAYS: &str = "a sealed cluster stays sealed until it gets shares";
const BAD: &str = "no wrong, repeated or old share is accepted";
const COUNTED: &str = "each correct share counts once";
const KEPT: &str = "a refused share does not change the progress";

/// When a node became sealed.
#[derive(Clone, Copy)]
struct Sealing {
    /// The node may be sealed from here on: shares that are answered later may count.
    from: usize,
    /// The node is certainly sealed from here on; `usize::MAX` if that is not known.
    by: usize,
}

/// What happened to the seal of one node.
#[derive(Default)]
struct Node<'h> {
    sealings: Vec<Sealing>,
    /// When its processes were started. A process knows nothing about calls to the one
    /// before.
    starts: Vec<usize>,
    /// Resets, which forget the progress while the node stays sealed.
    resets: Vec<Operation<'h>>,
    /// Correct shares that were accepted, or may have been.
    right: Vec<(u64, Operation<'h>)>,
}

impl Checker for Seal {
    fn name(&self) -> &'static str {
        "seal"
    }

    fn law(&self) -> &'static str {
        "A sealed node answers only calls about its state and its seal, from the first connection \
         on. Wrong, repeated and old shares never unseal it. What was sealed on purpose does not unseal itself."
    }

    fn check(&self, history: &History) -> Verdict {
        self.judge(history).unwrap_or_else(Verdict::from)
    }
}

impl Seal {
    fn judge(&self, history: &History) -> Result<Verdict, Malformed> {
        let mut violations = Vec::new();
        let nodes = nodes(history, &self.unattended, &mut violations)?;
        let mut checked = stays_sealed(history, &mut violations)?;
        for operation in history.operations().filter(Operation::is_ok) {
            let Some(node) = operation.node().and_then(|node| nodes.get(&node)) else { continue };
            let given = node.given(&operation);
            let state = match operation.f() {
                "seal-status" | "submit-share" => kms::text(&operation, "state")?,
                f if OF_A_SEALED_NODE.contains(&f) => continue,
                _ => "serves",
            };
            let Some(given) = given else { continue };
            checked += 1;
            let few = given.len() < self.threshold;
            let shares = || {
                let shares: Vec<_> = given.values().map(ToString::to_string).collect();
                if shares.is_empty() { "none".to_owned() } else { shares.join(", ") }
            };
            match state {
                "serves" if few => {
                    let explanation = format!(
                        "{operation} was answered while the node was sealed; correct shares \
                         entered since then: {}",
                        shares()
                    );
                    violations.push(Violation::new(SILENT, explanation, [&operation]));
                }
                "unsealed" | "verifying" if few => {
                    let explanation = format!(
                        "{operation}: {} of {} shares were entered on the node: {}",
                        given.len(),
                        self.threshold,
                        shares()
                    );
                    violations.push(Violation::new(SHARES, explanation, [&operation]));
                }
                "sealed" => node.progress(&operation, given.len(), &mut violations)?,
                _ => {}
            }
        }
        Ok(Verdict::of(checked, violations))
    }
}

impl<'h> Node<'h> {
    /// Correct shares that may have counted by the end of `operation`, by index, or `None` if
    /// the node was not certainly sealed before it.
    fn given(&self, operation: &Operation<'_>) -> Option<BTreeMap<u64, Operation<'h>>> {
        let sealed = self.sealings.iter().filter(|sealing| sealing.by < operation.invoked);
        let since = sealed.map(|sealing| sealing.from).max()?;
        let started = self.starts.iter().filter(|start| **start < operation.invoked).max();
        // A share that was in progress while the node was being sealed may have arrived after that.
        let counts = |share: &Operation<'_>| {
            started.is_none_or(|start| share.invoked > *start)
                && share.ended > since
                && share.invoked < operation.ended
        };
        Some(self.right.iter().filter(|(_, share)| counts(share)).copied().collect())
    }

    /// Compares the progress that a sealed node reports with the shares entered on it.
    fn progress(
        &self,
        operation: &Operation<'_>,
        most: usize,
        violations: &mut Vec<Violation>,
    ) -> Result<(), Malformed> {
        let progress = kms::number(operation, "progress")?;
        if progress > most as u64 {
            let explanation = format!(
                "{operation}: the node counts {progress} shares, but at most {most} can count"
            );
            violations.push(Violation::new(COUNTED, explanation, [operation]));
        }
        // Seals and resets that may have cleared the progress before the operation ended.
        let sealings = self.sealings.iter().filter(|sealing| sealing.from < operation.ended);
        let resets = self.resets.iter().filter(|reset| reset.invoked < operation.ended);
        let since = sealings.map(|sealing| sealing.by).chain(resets.map(|reset| reset.ended)).max();
        let Some(since) = since else { return Ok(()) };
        let kept: BTreeMap<_, _> = self
            .right
            .iter()
            .filter(|(_, share)| share.is_ok() && share.invoked > since)
            .filter(|(_, share)| share.is_before(operation))
            .copied()
            .collect();
        if progress < kept.len() as u64 {
            let shares: Vec<_> = kept.values().map(ToString::to_string).collect();
            let explanation = format!(
                "{operation}: the node counts {progress} shares, but had accepted {}",
                shares.join(", ")
            );
            violations.push(Violation::new(KEPT, explanation, kept.values().chain([operation])));
        }
        Ok(())
    }
}

/// From a cluster's mark to the next share, no node that was started meanwhile has the root key.
/// If the mark seals the nodes, none uses a key either.
fn stays_sealed(history: &History, violations: &mut Vec<Violation>) -> Result<usize, Malformed> {
    let mut checked = 0;
    let marks = kms::named(history, "mark-cluster").chain(kms::named(history, "seal-cluster"));
    for mark in marks.filter(Operation::is_ok) {
        let shares = kms::named(history, "submit-share")
            .filter(|it| !it.is_fail() && it.ended > mark.invoked);
        // A share whose answer never came went to a process that has ended since.
        let lifted =
            shares.filter(|it| it.is_ok() || it.invoked > mark.invoked).map(|it| it.invoked).min();
        let between =
            |it: &Operation<'_>| it.is_ok() && lifted.is_none_or(|lifted| it.ended < lifted);
        let uses = history
            .operations()
            .filter(|call| kms::MAKES.contains(&call.f()) && mark.is_before(call));
        for used in uses.filter(|call| mark.f() == "seal-cluster" && between(call)) {
            violations.push(Violation::new(
                STAYS,
                format!("{used} follows {mark}"),
                [&mark, &used],
            ));
        }
        for status in kms::named(history, "seal-status").filter(between) {
            let is_restarted = history.notes("cluster").any(|(at, note)| {
                let node = note.value.field("node").and_then(Value::unsigned);
                note.f == "started"
                    && node == status.node()
                    && (mark.ended..status.invoked).contains(&at)
            });
            checked += usize::from(is_restarted);
            if is_restarted && ["verifying", "unsealed"].contains(&kms::text(&status, "state")?) {
                violations.push(Violation::new(
                    STAYS,
                    format!("{status} follows {mark}"),
                    [&mark, &status],
                ));
            }
        }
    }
    Ok(checked)
}

fn nodes<'h>(
    history: &'h History,
    unattended: &[u64],
    violations: &mut Vec<Violation>,
) -> Result<BTreeMap<u64, Node<'h>>, Malformed> {
    let mut nodes: BTreeMap<u64, Node<'_>> = BTreeMap::new();
    for (position, note) in history.notes("cluster").filter(|(_, note)| note.f == "started") {
        let node = note.value.field("node").and_then(Value::unsigned);
        let malformed = || Malformed { index: note.index, f: note.f.clone(), field: "node" };
        let id = node.ok_or_else(malformed)?;
        let node = nodes.entry(id).or_default();
        if unattended.contains(&id) {
            node.sealings.push(Sealing { from: position, by: usize::MAX });
            continue;
        }
        node.sealings.push(Sealing { from: position, by: position });
        node.starts.push(position);
    }
    for operation in history.operations().filter(|op| !op.is_fail()) {
        let entry = |nodes: &mut BTreeMap<u64, Node<'h>>, change: &dyn Fn(&mut Node<'h>)| {
            kms::node(&operation).map(|node| change(nodes.entry(node).or_default()))
        };
        match operation.f() {
            "seal-node" => {
                let sealing = Sealing { from: operation.invoked, by: operation.ended };
                entry(&mut nodes, &|node| node.sealings.push(sealing))?;
            }
            // Each node seals itself when it hears of it.
            "seal-cluster" => {
                let sealing = Sealing { from: operation.invoked, by: usize::MAX };
                nodes.values_mut().for_each(|node| node.sealings.push(sealing));
            }
            "reset-unseal" => entry(&mut nodes, &|node| node.resets.push(operation))?,
            "submit-share" => {
                let share = kms::number(&operation, "share")?;
                if kms::text(&operation, "kind")? == "right" {
                    entry(&mut nodes, &|node| node.right.push((share, operation)))?;
                } else if operation.outcome == Outcome::Ok {
                    let explanation = format!("{operation} was accepted");
                    violations.push(Violation::new(BAD, explanation, [&operation]));
                }
            }
            _ => {}
        }
    }
    Ok(nodes)
}
