//! Everything: the ratios, curves, outages, files, many keys. Takes hours on a small
//! machine, most of it for ten million audit events.

use std::{
    env, fs,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, ValueEnum};
use strongroom_benches::origin::Origin;

use crate::{
    curve::Curve,
    files::Files,
    keys::Keys,
    measured::Report,
    outages::Outages,
    ratios::{self, Slices},
};

/// Audit events beside the most keys, unless told otherwise.
const EVENTS: u64 = 10_000_000;

#[derive(Args)]
pub(crate) struct Full {
    /// Only these parts [default: all]
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Part>,
    /// Seconds for the part `ratios`
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u64).range(20..=36_000))]
    seconds: u64,
    /// Folder for the plots, which is created
    #[arg(long, default_value = "target/bench")]
    plots: PathBuf,
    #[command(flatten)]
    slices: Slices,
    #[command(flatten)]
    curve: Curve,
    #[command(flatten)]
    outages: Outages,
    #[command(flatten)]
    files: Files,
    #[command(flatten)]
    keys: Keys,
}

/// Parts of the run, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Rates compared with the echo, and latencies, as in `quick`
    Ratios,
    /// Plots of throughput and latency by load
    Curves,
    /// Killed leaders and rolling restarts
    Outages,
    /// `strongroom file` compared with `age`
    Files,
    /// Many keys and audit events, as in `keys`
    Keys,
}

impl Full {
    /// A part that fails is said at the end and takes none of the others with
    /// it; after each, what there is so far goes to `json`.
    pub(crate) async fn run(&self, json: Option<&Path>) -> anyhow::Result<Report> {
        let mut report = Report::new(Origin::find(&env::temp_dir()));
        for part in Part::value_variants() {
            if !self.only.is_empty() && !self.only.contains(part) {
                continue;
            }
            println!("==> {part:?}");
            if let Err(error) = self.part(*part, &mut report).await {
                println!("    failed: {error:#}");
                report.failed.push(format!("{part:?}: {error:#}"));
            }
            if let Some(path) = json {
                fs::write(path, serde_json::to_vec_pretty(&report.to_json())?)?;
            }
        }
        Ok(report)
    }

    async fn part(&self, part: Part, report: &mut Report) -> anyhow::Result<()> {
        match part {
            Part::Ratios => {
                let time = Duration::from_secs(self.seconds);
                ratios::measure(report, &self.slices, time).await
            }
            Part::Curves => {
                report.curves = Some(self.curve.run(&self.slices, &self.plots).await?);
                Ok(())
            }
            Part::Outages => self.outages.run(report).await,
            Part::Files => self.files.run(report).await,
            Part::Keys => self.keys.run(report, &self.slices, EVENTS, None).await,
        }
    }
}
