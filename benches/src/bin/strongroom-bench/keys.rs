//! What many keys cost: the same cluster with a thousand, with more, with a million.

use std::{env, fs, path::Path, time::Duration};

use clap::Args;
use strongroom_benches::{origin::Origin, stats::Estimate};

use crate::{
    measured::{Goal, Measured, Report},
    ratios::Slices,
    size::{self, IN_FLIGHT, Size, Wanted},
};

/// Keys that all others are held against.
const FEW: u64 = 1000;

#[derive(Args, Clone)]
pub(crate) struct Keys {
    /// Numbers of keys to measure, each in its own cluster. A thousand is always included
    #[arg(
        long,
        value_name = "N,…",
        value_delimiter = ',',
        default_values_t = [100_000, 1_000_000],
        value_parser = clap::value_parser!(u64).range(1000..=10_000_000),
    )]
    keys: Vec<u64>,
    /// Audit events to create with the most keys [default: only those of the keys; for `full`
    /// 10,000,000]
    #[arg(long)]
    events: Option<u64>,
    /// Seconds of measurements for each number of keys
    #[arg(long, default_value_t = 30)]
    key_seconds: u64,
}

/// The command.
#[derive(Args)]
pub(crate) struct KeysAlone {
    #[command(flatten)]
    keys: Keys,
    #[command(flatten)]
    slices: Slices,
}

impl KeysAlone {
    /// After each number of keys, what there is so far goes to `json`.
    pub(crate) async fn run(&self, json: Option<&Path>) -> anyhow::Result<Report> {
        let mut report = Report::new(Origin::find(&env::temp_dir()));
        self.keys.run(&mut report, &self.slices, 0, json).await?;
        Ok(report)
    }
}

impl Keys {
    /// `events`: as many audit events as there are to be where nobody said so.
    pub(crate) async fn run(
        &self,
        report: &mut Report,
        slices: &Slices,
        events: u64,
        json: Option<&Path>,
    ) -> anyhow::Result<()> {
        let mut counts = [self.keys.as_slice(), &[FEW]].concat();
        counts.sort_unstable();
        counts.dedup();
        let most = counts.last().copied().unwrap_or(FEW);
        let time = Duration::from_secs(self.key_seconds);
        let mut few = None;
        for keys in counts {
            println!("==> {keys} keys");
            let events = if keys == most { self.events.unwrap_or(events) } else { 0 };
            let size = size::measure(Wanted { keys, events, time }, slices).await?;
            if keys == most {
                compare(report, few.as_ref(), &size);
            }
            report.sizes.push((format!("{keys} keys"), size.figures.clone()));
            few.get_or_insert(size);
            if let Some(path) = json {
                fs::write(path, serde_json::to_vec_pretty(&report.to_json())?)?;
            }
        }
        Ok(())
    }
}

/// Holds what was measured with the most keys against the numbers to reach.
fn compare(report: &mut Report, few: Option<&Size>, most: &Size) {
    let once = |value| Some(Estimate { value, spread: None });
    let keys = most.keys;
    report.number("keys", keys);
    if let Some(few) = few {
        // Both were held against the echo of their own time.
        let ratio = most.uses.ratios().over(&few.uses.ratios());
        if let Some(ratio) = ratio {
            report.number("throughput_million_over_thousand", ratio.value);
        }
        report.measured.push(
            Measured::new(
                "million_keys_over_thousand",
                "throughput with the most keys, divided by that with a thousand keys",
                "x",
            )
            .of_both(&few.uses, &most.uses, ratio)
            .with_goal(Goal::AtLeast(0.9, 0.98))
            .with_note(format!(
                "{keys} keys; {IN_FLIGHT} calls in flight, each for a data key under a random key"
            )),
        );
    }
    let kib = u32::try_from(most.resident_bytes >> 10).unwrap_or(u32::MAX);
    let mib = f64::from(kib) / 1024.0;
    let events = most.events;
    report.number("rss_million_mib", mib);
    report.measured.push(
        Measured::new("resident_mib", "resident memory of the largest node", "MiB")
            .of_runs(1, once(mib))
            .with_goal(Goal::AtMost(512.0, 256.0))
            .with_note(format!(
                "{keys} keys, {events} audit events; the target is for 10,000,000 events"
            )),
    );
    report.number("unseal_to_serving_million_s", most.one_served.as_secs_f64());
    for (name, what, time, note) in [
        (
            "unseal_to_serving_ms",
            "one node killed: last share to serving",
            most.one_served,
            "shares entered as soon as the node listened",
        ),
        (
            "start_to_serving_ms",
            "all nodes killed: last share to all serving",
            most.all_served,
            "three nodes start at the same time on one machine",
        ),
        (
            "first_search_ms",
            "all nodes killed: first search",
            most.first_search,
            "by a tag, as soon as all nodes had checked their rows",
        ),
    ] {
        report.measured.push(
            Measured::new(name, what, "ms")
                .of_runs(1, once(time.as_secs_f64() * 1000.0))
                .with_goal(Goal::AtMost(500.0, 200.0))
                .with_note(format!("{keys} keys, {note}")),
        );
    }
}
