//! A seeded intruder makes random changes, and puts some back. After the printed commands, either the
//! report is still open, or nobody can do what they could not do before.
//!
//! What callers can do is found by real calls, and not from the journal.

mod stage;
mod theft;

use std::collections::BTreeSet;

use sha2::{Digest as _, Sha256};
use strongroom_operations::{AllowedCallers as Asker, Operation, SideEffect};

use self::{stage::Stage, theft::Theft};
use super::*;

const ROUNDS: u32 = 6;

/// Each change with the steps that put it back.
fn intrusions() -> Vec<(&'static str, &'static str)> {
    let lines = include_str!("../../../testdata/intrusions.txt").lines();
    lines
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(|line| line.split_once(" => ").unwrap_or((line, "")))
        .collect()
}

/// Responds as the manual says, first without and then with the commands that are comments.
/// Returns whether the report became clean.
async fn respond(stage: &Stage, theft: &Theft<'_>, before: &BTreeSet<String>) -> bool {
    let site = &stage.site;
    site.run(&format!("lock-out {}", theft.stolen));
    for _ in 0..3 {
        let report = site.respond(&format!("--user {}", theft.name));
        if report["clean"] == true {
            let after = stage.abilities(&theft.credentials).await;
            let gained = Vec::from_iter(after.difference(before));
            assert!(
                gained.is_empty(),
                "the report is clean, but these are new: {gained:?}\n{report:#}"
            );
            return true;
        }
        let commands = list(&report["open"]).iter().rev().flat_map(|open| list(&open["commands"]));
        if commands.clone().next().is_none() {
            break;
        }
        for command in commands.map(text) {
            // The state may refuse it, for example the second time. Its form must be right.
            let said = site.try_script(&site.tenant.administrator, command).stderr;
            let said = String::from_utf8_lossy(&said);
            println!("{command}: {said}");
            // Open changes have no order, so the options of a schedule can come before the schedule.
            let is_malformed = said.contains("INVALID_ARGUMENT") && !said.contains("set one first");
            assert!(!said.contains("--help'") && !is_malformed && !said.contains("sh: "));
        }
    }
    false
}

/// Returns how many rounds ended with a clean report.
async fn run_seed(seed: u32) -> u32 {
    println!("repeat this with STRONGROOM_INTRUDER_SEED={seed}");
    let mut state = Sha256::digest(seed.to_be_bytes());
    let mut below = |end: usize| {
        state = Sha256::digest(state);
        usize::from(u16::from_be_bytes([state[0], state[1]])) % end
    };
    let stage = Stage::new().await;
    let all = intrusions();
    let mut clean = 0;
    for _ in 0..ROUNDS {
        let before = stage.abilities(&[]).await;
        let mut theft = Theft::new(&stage).await;
        let mut put_back = Vec::new();
        for _ in 0..=below(3) {
            let (change, undo) = all[below(all.len())];
            theft.call_with(below(theft.credentials.len() + 2));
            theft.change(change).await;
            if below(3) == 0 {
                theft.use_accomplices().await;
            }
            put_back.extend((below(2) == 0).then(|| theft.filled(undo)));
        }
        for steps in put_back.iter().rev() {
            theft.put_back(steps).await;
        }
        clean += u32::from(respond(&stage, &theft, &before).await);
    }
    stage.finish().await;
    clean
}

async fn run_seeds(seeds: std::ops::Range<u32>) {
    if let Ok(seed) = std::env::var("STRONGROOM_INTRUDER_SEED") {
        run_seed(seed.parse().unwrap()).await;
        return;
    }
    let mut clean = 0;
    for seed in seeds.clone() {
        clean += run_seed(seed).await;
    }
    println!("{clean} reports became clean");
    assert!(clean >= seeds.end - seeds.start, "a report that is always open proves nothing");
}

/// Returns how many reports became clean.
async fn make_each_alone(intrusions: &[(&str, &str)]) -> usize {
    let stage = Stage::new().await;
    let mut clean = 0;
    for (change, undo) in intrusions {
        for is_put_back in [true, false].into_iter().skip(undo.is_empty().into()) {
            let before = stage.abilities(&[]).await;
            let mut theft = Theft::new(&stage).await;
            theft.change(change).await;
            if is_put_back {
                theft.use_accomplices().await;
                theft.put_back(undo).await;
            }
            let is_clean = respond(&stage, &theft, &before).await;
            println!("put back: {is_put_back}, clean: {is_clean}: {change}");
            clean += usize::from(is_clean);
        }
    }
    stage.finish().await;
    clean
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_clean_report_means_that_nobody_has_gained_anything() {
        run_seeds(0..3).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_intruder_knows_every_operation_that_leaves_something_behind() {
        let stage = Stage::new().await;
        let mut theft = Theft::new(&stage).await;
        for (change, undo) in intrusions() {
            theft.call_with(0);
            theft.change(change).await;
            theft.put_back(undo).await;
        }
        let report = stage.site.json(&format!("audit exposure --since 1h --user {}", theft.name));
        let made = format!(
            "{} {}",
            column(&report["changes"], "operation"),
            column(&report["open"], "operation")
        );
        let missing = Operation::ALL.iter().filter(|operation| {
            matches!(operation.allowed_callers(), Asker::Roles { .. })
                && operation.call().is_some()
                && operation.side_effects().iter().any(|trace| *trace != SideEffect::Upkeep)
                && !made.split(' ').any(|name| name == operation.name())
        });
        // The first is recorded as `CreateServiceKey`. Only a node of another region can send the second.
        // The third always waits for a second person, so the intruder can only ask for it. The
        // fourth changes only a cluster that was migrated. No command sends the fifth, which the
        // scenarios of `transit` undo. The sixth only asks for an approval. Nothing can undo
        // the seventh.
        let expected = [
            Operation::GetServiceKey,
            Operation::SynchronizeMultiRegionKey,
            Operation::SetApprovalRule,
            Operation::AcceptMigration,
            Operation::ConfigureKey,
            Operation::RequestPlan,
            Operation::PurgeBackups,
        ];
        assert_eq!(Vec::from_iter(missing.copied()), expected);
        stage.finish().await;
    }
}

mod long_changes {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn at_length_more_seeds_show_the_same() {
        run_seeds(3..15).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn at_length_each_change_is_made_alone() {
        let mut clean = 0;
        // Each report reads all changes of the last hour, so one cluster would get ever slower.
        for part in intrusions().chunks(8) {
            clean += make_each_alone(part).await;
        }
        assert!(clean > intrusions().len() / 2);
    }
}
