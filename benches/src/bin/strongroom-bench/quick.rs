//! The ratios to reach, in two minutes.

use std::{env, time::Duration};

use clap::Args;
use strongroom_benches::origin::Origin;

use crate::{
    measured::Report,
    ratios::{self, Slices},
};

#[derive(Args)]
pub(crate) struct Quick {
    /// Total time in seconds
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u64).range(20..=3600))]
    seconds: u64,
    #[command(flatten)]
    slices: Slices,
}

impl Quick {
    pub(crate) async fn run(&self) -> anyhow::Result<Report> {
        let mut report = Report::new(Origin::find(&env::temp_dir()));
        ratios::measure(&mut report, &self.slices, Duration::from_secs(self.seconds)).await?;
        Ok(report)
    }
}
