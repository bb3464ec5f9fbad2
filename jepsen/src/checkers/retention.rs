//! What leaves the nodes: every event is in the window or in the archive, and in the feed.
//!
//! That every success has an event is the law of [`Audit`](super::Audit), which reads both.

use crate::{
    history::{History, Operation},
    kms,
    value::Value,
    verdict::{Checker, Malformed, Verdict, Violation},
};

/// Retention, archive and feed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Retention;

const ARCHIVED: &str = "every pruned event is in the archive";
const DELIVERED: &str = "a feed has every event before its cursor, in order";
const SAME: &str = "a feed has the events of the log";
const READ: &str = "archive and feed were read";

impl Checker for Retention {
    fn name(&self) -> &'static str {
        "retention"
    }

    fn law(&self) -> &'static str {
        "Every event is on the nodes or in the archive, and a feed gets each of them, in order."
    }

    fn check(&self, history: &History) -> Verdict {
        judge(history).unwrap_or_else(Verdict::from)
    }
}

fn judge(history: &History) -> Result<Verdict, Malformed> {
    let read = |f| kms::named(history, f).filter(Operation::is_ok);
    let (mut violations, mut checked) = (Vec::new(), 0);
    for archive in read("verify-archive") {
        let (pruned, whole) = (kms::number(&archive, "pruned")?, kms::number(&archive, "whole")?);
        if whole < pruned {
            let explanation =
                format!("{pruned} events are pruned, but the archive lacks event {whole}");
            violations.push(Violation::new(ARCHIVED, explanation, [&archive]));
        }
    }
    let log = read("read-audit").last().map(|log| events(&log)).transpose()?.unwrap_or_default();
    for feed in read("read-feed") {
        let mut next = 0;
        for (sequence, leaf) in events(&feed)? {
            if sequence > next {
                break;
            }
            next = next.max(sequence + 1);
            checked += 1;
            let logged = log.binary_search_by_key(&sequence, |event| event.0).map(|at| log[at].1);
            if let Some(logged) = logged.ok().filter(|logged| *logged != leaf) {
                let explanation =
                    format!("event {sequence} is {leaf} in the feed and {logged} in the log");
                violations.push(Violation::new(SAME, explanation, [&feed]));
            }
        }
        let cursor = kms::number(&feed, "cursor")?;
        if next < cursor {
            let explanation = format!(
                "the cursor is at {cursor}, but event {next} was not delivered in its turn"
            );
            violations.push(Violation::new(DELIVERED, explanation, [&feed]));
        }
    }
    if violations.is_empty() && (checked == 0 || read("verify-archive").next().is_none()) {
        return Ok(Verdict::unknown(READ, "one of them was not read".to_owned()));
    }
    Ok(Verdict::of(checked, violations))
}

/// Sequence numbers and leaves.
fn events<'h>(read: &Operation<'h>) -> Result<Vec<(u64, &'h str)>, Malformed> {
    let event =
        |it: &'h Value| Some((it.field("sequence")?.unsigned()?, it.field("leaf")?.name()?));
    let events =
        read.field("events").and_then(Value::items).and_then(|all| all.iter().map(event).collect());
    events.ok_or_else(|| kms::malformed(read, "events"))
}
