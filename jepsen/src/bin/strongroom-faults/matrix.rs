//! The full matrix: all workloads under each single fault, and under some groups of faults.
//! After each run, `RESULTS.md` is written again.

mod progress;

use std::{
    fmt::{self, Write as _},
    fs,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use strongroom_jepsen::{
    gate::{Coverage, Ends, Installs},
    run::Result as Ending,
    schedule::Fault,
    verdict::CheckerVerdict,
};

use self::progress::{ClaimMode, MatrixProgress};
use crate::{
    catalogue,
    machines::FallibleParts,
    network::Network,
    order::FaultRunSpec,
    origin,
    run::{self, FinishedFaultRun},
    workloads::{BarrierRotationRate, Workload},
};

/// File for the results.
const FILE: &str = "jepsen/RESULTS.md";
/// Runs with several kinds of faults: their names in the catalogue, and how many seconds callers
/// work at least. Some bugs need two faults close together.
const TOGETHER: [(&str, u64); 5] = [
    ("usual", 60),
    ("partitions", 70),
    ("usual,partitions,clock-jump,restart-all,seal-all", 180),
    ("usual,disks,lost-answers,seal,transfer-leader", 180),
    ("partitions,lost-answers,clocks,snapshot,rolling-restart,rotate-barrier", 180),
];

/// Single faults that test too little in a short run, and how many seconds callers work at least.
const SLOW: [(Fault, u64); 2] = [
    // The leader can be sealed during one transfer, so the run has time for more.
    (Fault::TransferLeader, 80),
    // The nodes are down most of the time.
    (Fault::LoseWrites, 120),
];

/// Partitions that test more with five nodes than with three.
const OF_FIVE: [Fault; 3] = [Fault::Split, Fault::Ring, Fault::Bridge];

/// One run of the matrix and its outcome, as a row of `RESULTS.md`.
#[derive(Serialize, Deserialize)]
struct Row {
    name: String,
    nodes: u64,
    time: Duration,
    seed: u64,
    /// How long the run took, from the start of its cluster to its report.
    lasted: Duration,
    outcome: Outcome,
}

#[derive(Serialize, Deserialize)]
enum Outcome {
    Ran(Box<Ran>),
    /// Why the run is not possible on this machine.
    Skipped(String),
    /// Why the run was aborted.
    Broken(String),
}

impl Outcome {
    fn has_passed(&self) -> bool {
        matches!(self, Self::Ran(ran) if ran.ending == Ending::Passed)
    }
}

#[derive(Serialize, Deserialize)]
struct Ran {
    ending: Ending,
    network: String,
    coverage: Coverage,
    laws: usize,
    /// The checkers that found a violation or could not decide.
    laws_not_held: Vec<String>,
}

/// Runs the full matrix, and returns whether every run passed. A run that is not possible on this
/// machine counts as not passed.
///
/// Runs that have already finished with the same arguments and programs are not run again, even if
/// they failed.
pub(crate) async fn run(
    time: Duration,
    seed: u64,
    network: Network,
    out: &Path,
) -> anyhow::Result<bool> {
    let orders = orders(time, seed, network);
    let name = format!("matrix-{seed}-{}-{}-{}", time.as_secs(), network.name(), origin::built()?);
    let head = Head { began: origin::now(), commit: origin::commit(), profile: origin::profile()? };
    let (progress, head) = MatrixProgress::open(&out.join(name), orders.len(), head)?;
    println!("to continue this matrix after a stop, add --seed {seed}");

    // Another process may have some of the runs. The second round waits for those.
    for turn in [ClaimMode::IfFree, ClaimMode::Wait] {
        for (number, order) in orders.iter().enumerate() {
            let Some(claim) = progress.claim(number, turn).await? else { continue };
            println!("\n[{} of {}]", number + 1, orders.len());
            claim.save(&Row::run(order, out).await)?;
            write(&origin::checkout().join(FILE), &head, &progress.rows()?, orders.len())?;
        }
    }
    let rows: Vec<Row> = progress.rows()?;
    write(&origin::checkout().join(FILE), &head, &rows, orders.len())?;
    let passed = rows.iter().filter(|row| row.outcome.has_passed()).count();
    println!("\n{passed} of {} runs passed; results: {FILE}", orders.len());
    let skipped = rows.iter().filter(|row| matches!(row.outcome, Outcome::Skipped(_))).count();
    if skipped > 0 {
        println!("{skipped} of {} runs were skipped, so the matrix has not passed", rows.len());
    }
    Ok(passed == orders.len())
}

impl Row {
    async fn run(order: &FaultRunSpec, out: &Path) -> Self {
        let start = Instant::now();
        let missing = FallibleParts::for_faults(&order.faults).unavailable_reason();
        let outcome = match missing.or_else(|| order.network.unavailable_reason(&order.faults)) {
            Some(why) => {
                println!("{}: skipped, {why}", order.name);
                Outcome::Skipped(why)
            }
            None => match run::run(order, out).await {
                Ok(finished) => Outcome::Ran(Box::new(Ran::new(&finished))),
                Err(error) => {
                    println!("{}: broke off: {error:#}", order.name);
                    Outcome::Broken(format!("{error:#}"))
                }
            },
        };
        let FaultRunSpec { nodes, time, seed, .. } = *order;
        Self { name: order.name.clone(), nodes, time, seed, lasted: start.elapsed(), outcome }
    }
}

/// The runs, in order.
fn orders(time: Duration, seed: u64, network: Network) -> Vec<FaultRunSpec> {
    let alone = Fault::ALL.map(|fault| {
        let seconds = SLOW.iter().find(|(slow, _)| *slow == fault).map_or(0, |(_, least)| *least);
        (fault.name(), vec![fault], time.max(Duration::from_secs(seconds)))
    });
    let together = TOGETHER.map(|(names, seconds)| {
        let choice = catalogue::faults(names).expect("names of the catalogue");
        (names, choice.chosen, time.max(Duration::from_secs(seconds)))
    });
    let all = alone.into_iter().chain(together);
    all.zip(seed..)
        .map(|((name, faults, time), seed)| FaultRunSpec {
            name: name.to_owned(),
            workloads: Workload::ALL.to_vec(),
            nodes: if faults.iter().any(|fault| OF_FIVE.contains(fault)) { 5 } else { 3 },
            faults,
            time,
            network,
            seed,
            snapshot_every: None,
            rotations: BarrierRotationRate::Seldom,
        })
        .collect()
}

impl Ran {
    fn new(finished: &FinishedFaultRun) -> Self {
        let judgements = &finished.run.judgements;
        let not_held =
            judgements.iter().filter(|of| !matches!(of.verdict, CheckerVerdict::Valid { .. }));
        Self {
            ending: finished.ending(),
            network: finished.network().to_owned(),
            coverage: finished.run.coverage.clone(),
            laws: judgements.len(),
            laws_not_held: not_held.map(|of| of.checker.to_owned()).collect(),
        }
    }

    /// How many laws held, and the names of the others.
    fn laws_cell(&self) -> String {
        let count = format!("{} of {}", self.laws - self.laws_not_held.len(), self.laws);
        if self.laws_not_held.is_empty() {
            count
        } else {
            format!("{count} (not {})", self.laws_not_held.join(", "))
        }
    }
}

/// When the matrix began, and the commit and profile that all its runs use.
#[derive(Serialize, Deserialize)]
struct Head {
    began: String,
    commit: String,
    profile: String,
}

/// Writes the file again.
fn write(path: &Path, head: &Head, rows: &[Row], planned: usize) -> anyhow::Result<()> {
    let text = table(head, rows, planned)?;
    fs::write(path, text).with_context(|| format!("can't write {}", path.display()))
}

fn table(head: &Head, rows: &[Row], planned: usize) -> Result<String, fmt::Error> {
    let mut out = String::new();
    writeln!(out, "# Results of the full fault matrix\n")?;
    writeln!(
        out,
        "`cargo xtask jepsen --all` writes this file. Each row is a run of all workloads under one \
         fault or a\ngroup of faults. `README.md` explains the checks. To repeat a run, use \
         `--nemesis`, `--nodes`, `--time`,\n`--seed` and `--network` with the values of its row.\n"
    )?;
    writeln!(out, "- commit {}, profile `{}`, begun {}", head.commit, head.profile, head.began)?;
    let lasted: Duration = rows.iter().map(|row| row.lasted).sum();
    let minutes = lasted.as_secs().div_ceil(60);
    writeln!(out, "- {} of {planned} runs, whose times add up to {minutes} minutes\n", rows.len())?;
    writeln!(
        out,
        "| faults | nodes | seconds | seed | result | network | ok | refused | unknown | \
         installed | leader changes | laws |"
    )?;
    writeln!(out, "|---|---|---|---|---|---|---|---|---|---|---|---|")?;
    let mut all = (Ends::default(), 0, 0);
    for Row { name, nodes, time, seed, outcome, .. } in rows {
        write!(out, "| {name} | {nodes} | {} | {seed} | ", time.as_secs())?;
        match outcome {
            Outcome::Skipped(why) => writeln!(out, "skipped: {} | | | | | | | |", cell(why))?,
            Outcome::Broken(why) => writeln!(out, "**broke off**: {} | | | | | | | |", cell(why))?,
            Outcome::Ran(ran) => {
                let (ends, installed) = (sum(&ran.coverage), installed(&ran.coverage));
                let changes = ran.coverage.leader_changes;
                all.0.ok += ends.ok;
                all.0.fail += ends.fail;
                all.0.info += ends.info;
                all.1 += installed.installed;
                all.2 += changes;
                let result = match ran.ending {
                    Ending::Passed => "passed".to_owned(),
                    ending => format!("**{}**", ending.name()),
                };
                writeln!(
                    out,
                    "{result} | {} | {} | {} | {} | {} | {changes} | {} |",
                    ran.network,
                    ends.ok,
                    ends.fail,
                    ends.info,
                    Installed(&installed),
                    ran.laws_cell()
                )?;
            }
        }
    }
    let (ends, installed, changes) = all;
    let Ends { ok, fail, info, .. } = ends;
    writeln!(out, "| all | | | | | | {ok} | {fail} | {info} | {installed} | {changes} | |")?;
    Ok(out)
}

/// Number of faults that took effect, and of the others if there are any.
struct Installed<'a>(&'a Installs);

impl fmt::Display for Installed<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Installs { installed, skipped, indeterminate } = *self.0;
        write!(out, "{installed}")?;
        if skipped + indeterminate > 0 {
            write!(out, " ({skipped} skipped, {indeterminate} uncertain)")?;
        }
        Ok(())
    }
}

fn sum(coverage: &Coverage) -> Ends {
    coverage.operations.values().fold(Ends::default(), |sum, ends| Ends {
        ok: sum.ok + ends.ok,
        fail: sum.fail + ends.fail,
        info: sum.info + ends.info,
        harness: sum.harness + ends.harness,
    })
}

fn installed(coverage: &Coverage) -> Installs {
    coverage.faults.values().fold(Installs::default(), |sum, of| Installs {
        installed: sum.installed + of.installed,
        skipped: sum.skipped + of.skipped,
        indeterminate: sum.indeterminate + of.indeterminate,
    })
}

/// Text that fits into a table cell.
fn cell(text: &str) -> String {
    text.lines().next().unwrap_or_default().replace('|', "/")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head() -> Head {
        Head { began: "then".to_owned(), commit: "c0ffee".to_owned(), profile: "dev".to_owned() }
    }

    fn row(outcome: Outcome) -> Row {
        let (name, time) = ("kill".to_owned(), Duration::from_mins(1));
        Row { name, nodes: 3, time, seed: 7, lasted: time * 2, outcome }
    }

    #[test]
    fn each_fault_has_a_run_with_a_schedule_and_a_seed_of_its_own() {
        let orders = orders(Duration::from_secs(40), 100, Network::Proxy);
        for fault in Fault::ALL {
            assert!(orders.iter().any(|order| order.faults == [fault]), "{}", fault.name());
        }
        for (order, seed) in orders.iter().zip(100..) {
            assert_eq!(order.seed, seed);
            assert!(!order.schedule().unwrap().faults.is_empty(), "{}", order.name);
        }
    }

    #[test]
    fn slow_faults_strike_more_than_once_in_a_short_matrix() {
        let orders = orders(Duration::from_secs(40), 100, Network::Proxy);
        for (fault, _) in SLOW {
            let order = orders.iter().find(|order| order.faults == [fault]).unwrap();
            assert!(order.schedule().unwrap().faults.len() > 1, "{}", order.name);
        }
    }

    #[test]
    fn several_kinds_of_faults_strike_in_one_run_each_at_least_once() {
        let orders = orders(Duration::from_secs(80), 100, Network::Proxy);
        let several: Vec<_> = orders.iter().filter(|order| order.faults.len() > 6).collect();
        assert!(several.len() > 2);
        for order in several {
            assert_eq!(order.workloads, Workload::ALL);
            let schedule = order.schedule().unwrap();
            for kind in &order.faults {
                assert!(schedule.faults.iter().any(|of| of.kind == *kind), "{}", order.name);
            }
        }
    }

    #[test]
    fn a_skipped_run_has_not_passed() {
        assert!(!Outcome::Skipped("no disk".to_owned()).has_passed());
    }

    #[test]
    fn a_failed_run_names_the_laws_that_did_not_hold() {
        let ran = Ran {
            ending: Ending::Failed,
            network: "proxy".to_owned(),
            coverage: Coverage::default(),
            laws: 18,
            laws_not_held: vec!["audit".to_owned(), "liveness".to_owned()],
        };
        let text = table(&head(), &[row(Outcome::Ran(Box::new(ran)))], 1).unwrap();
        assert!(text.contains("| 16 of 18 (not audit, liveness) |"), "{text}");
    }

    #[test]
    fn results_are_written_anew() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("RESULTS.md");
        write(&path, &head(), &[row(Outcome::Skipped("no disk".to_owned()))], 2).unwrap();
        let first = fs::read_to_string(&path).unwrap();
        assert!(first.contains("| kill | 3 | 60 | 7 | skipped: no disk |"), "{first}");
        write(&path, &head(), &[row(Outcome::Broken("a | b\nc".to_owned()))], 2).unwrap();
        let second = fs::read_to_string(&path).unwrap();
        assert!(second.contains("**broke off**: a / b |") && !second.contains("no disk"));
    }
}
