//! `strongroom backup drill`, with the code by which a node restores.

use strongroom_commands::{
    commands::backup::drill::{self, DrillArgs, LocalRestore, Opened},
    output::Output,
    settings::Environment,
};
use strongroom_node::jobs::backup::trial::{Inventory, Trial};
use strongroom_wire::v1::{ReplayProgress, ReplayStep};

struct Drill(Trial);

impl LocalRestore for Drill {
    fn replay(&mut self, step: &ReplayStep, data: &[u8]) -> anyhow::Result<ReplayProgress> {
        self.0.take(step, data)
    }

    fn open(&self, shares: &[&str]) -> anyhow::Result<Opened> {
        let Inventory { keys, key_versions, kmip_objects } = self.0.open_everything(shares)?;
        Ok(Opened { keys, key_versions, kmip_objects })
    }
}

pub(super) fn run(
    args: &DrillArgs,
    environment: &Environment,
    output: Output,
) -> anyhow::Result<u8> {
    drill::run(args, environment, output, &mut Drill(Trial::new()?))
}
