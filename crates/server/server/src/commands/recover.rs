//! The command `strongroom recover`, which inspects a stopped node's data and can write a backup
//! from it.

use std::{
    io::{BufWriter, Write as _},
    path::PathBuf,
};

use anyhow::Context as _;
use serde::Serialize;
use strongroom_commands::{
    commands::{EXIT_SUCCESS, recover::RecoverArgs},
    environment::Environment,
    files::{self, FilePrivacy},
    output::{Output, shell_word},
    times,
};
use strongroom_node::{
    config::Config,
    membership::recover::{RecoverySummary, StoppedNodeData},
};

/// The JSON output of `strongroom recover`, which describes a stopped node's data.
#[derive(Serialize)]
struct RecoverReportJson {
    /// The index of the last entry in the stopped node's Raft log.
    last_index: u64,
    /// The Raft term of the last entry in the stopped node's log.
    last_term: u64,
    /// The last Raft log index that the stopped node knew to be committed.
    committed_index: u64,
    cluster_time_ms: u64,
    /// The node ids of the cluster's members, according to the stopped node.
    members: Vec<u64>,
    /// The path of the backup file, if `--write` created one.
    written: Option<PathBuf>,
}

/// Runs `strongroom recover`: summarises a stopped node's data, and with `--write` saves it as a
/// backup.
pub(crate) fn run_recover(
    args: &RecoverArgs,
    environment: &Environment,
    output: Output,
) -> anyhow::Result<u8> {
    let config = Config::load(&args.config_sources(environment))
        .context("the configuration can't be used")?;
    let stopped = StoppedNodeData::open(&config).context("the node's data can't be used")?;
    let summary = stopped.summary()?;
    let written = match &args.write {
        Some(path) => {
            let mut target = files::open_target(path, FilePrivacy::Owner, args.force.into())?;
            let writer = target.writer()?;
            let mut out = BufWriter::with_capacity(1 << 20, writer);
            stopped.back_up(&mut out).context("the backup was not written")?;
            out.flush().context("the backup was not written")?;
            drop(out);
            target.persist()?;
            Some(path.clone())
        }
        None => None,
    };
    print_recovery_summary(output, &config, &summary, written)?;
    Ok(EXIT_SUCCESS)
}

fn print_recovery_summary(
    output: Output,
    config: &Config,
    summary: &RecoverySummary,
    written: Option<PathBuf>,
) -> anyhow::Result<()> {
    if output.is_json() {
        return output.json(&RecoverReportJson {
            last_index: summary.last,
            last_term: summary.last_term,
            committed_index: summary.committed,
            cluster_time_ms: summary.time.0,
            members: summary.members.iter().map(|(id, ..)| *id).collect(),
            written,
        });
    }
    let members: Vec<String> =
        summary.members.iter().map(|(id, address, _)| format!("{id} at {address}")).collect();
    output.print_text(format!("members of the cluster:  {}", members.join(", ")))?;
    output.print_text(format!(
        "last entry of this node: index {}, term {}",
        summary.last, summary.last_term
    ))?;
    output.print_text(format!("cluster time:            {}", times::time_text(summary.time.0)))?;
    let uncommitted = summary.last - summary.committed;
    output.print_text(format!(
        "This node has everything up to entry {}. {uncommitted} later entries may be changes that were never \
         confirmed; the backup contains them.",
        summary.committed
    ))?;
    output.print_text(
        "Lost is what only the other members have: everything that they confirmed after this node's \
         last entry.",
    )?;
    match written {
        Some(path) => {
            output.print_text(format!("The backup is complete: {}", path.display()))?;
            anstream::eprintln!(
                "Next:\n  1. Make sure that no member of the old cluster will be started again.\n  2. Move the \
                 data directory of this node away. In its configuration, delete `cluster.join` and \
                 `cluster.members`, put this at the end, and start it:\n       [[cluster.members]]\n       id = {}\n       \
                 address = {:?}\n  3. strongroom --profile operator --address {} backup restore {} --allow-unsigned",
                config.node.id,
                config.peer_address().unwrap_or_else(|| config.advertised_address()),
                config.client_address(),
                shell_word(&path)
            );
        }
        None => anstream::eprintln!(
            "Nothing was changed. --write FILE creates a backup of these entries, for a new cluster. \
             If continuous backup ran until the outage, restore from its place instead: this node may lack keys. \
             See docs/operations/disaster-recovery.md"
        ),
    }
    Ok(())
}
