//! Load generator and measurements: real clusters, real processes, real TLS, on
//! loopback, all started and ended by it.
//!
//! `quick`, `keys` and `full` hold figures against the numbers to reach and say how far each
//! can be trusted; the others look at one thing. Each prints a table, and with
//! `--json FILE` writes the same figures there.

#![allow(clippy::print_stdout, reason = "prints what it measured")]
#![allow(clippy::disallowed_methods, reason = "measures time")]

mod audit;
mod aws;
mod backing_up;
mod cache;
mod client_load;
mod continuous_backup;
mod counts;
mod curve;
mod files;
mod filling;
mod full;
mod joining;
mod keys;
mod measured;
mod objects;

mod outages;
mod own_processors;
mod pages;
mod peers;
mod progress;
mod quick;
mod ratios;
mod report;
mod rights;
mod searches;
mod serving;
mod sites;
mod size;
mod soak;
mod spread;
mod stand;
mod table;
mod uses;

use std::{fs, path::PathBuf};

use clap::{Parser, Subcommand};

/// Measures clusters on this machine.
#[derive(Parser)]
#[command(name = "strongroom-bench", max_term_width = 100)]
struct Arguments {
    /// Also write the figures to this file, as JSON
    #[arg(long, global = true, value_name = "FILE")]
    json: Option<PathBuf>,
    #[command(subcommand)]
    what: What,
}

#[derive(Subcommand)]
enum What {
    /// Measure every feature on a small and a ten times larger input, and print a table in Markdown
    Table(table::Table),
    /// Measure the main ratios; takes two minutes
    Quick(quick::Quick),
    /// Measure clusters with a thousand, a hundred thousand and a million keys
    Keys(Box<keys::KeysAlone>),
    /// Run all benchmarks: also curves, failover, rolling restart and files
    Full(Box<full::Full>),
    /// Count the messages, syncs, wake-ups, system calls and allocations of one request
    Counts(counts::Counts),
    /// Compare audited GenerateDataKey with a server that only echoes the same messages
    Uses(uses::Uses),
    /// Compare uses by a policy and by a grant with those by a fixed role, with many policies
    Rights(rights::Rights),
    /// Compare the protocol of AWS KMS with moto, a stand-in for it, and with gRPC
    Aws(aws::Aws),
    /// Compare key operations and new connections with those of three nodes of OpenBao
    Peers(peers::Peers),
    /// Measure key operations by both protocols, without OpenBao
    Operations(peers::alone::Operations),
    /// Compare uses at all nodes, at the leader, and where the client library sends them
    Spread(spread::Spread),
    /// Measure latency, elections and failover with long round trips between all nodes
    Sites(sites::Sites),
    /// Compare PUT, GET and listings through the S3 gateway with SeaweedFS
    Objects(objects::Objects),
    /// Measure searches of the audit log, and how fast it goes to a distant feed and archive
    Audit(audit::Audit),
    /// Compare many keys with a thousand, for several sizes of the database's cache
    Cache(cache::Cache),
    /// Compare one call at a time with OpenBao, also with its audit file synced, and with our floor
    Lone(peers::lone::Lone),
    /// Make ten million audit events under a retention, with an archive and a feed
    Soak(soak::Soak),
    /// Measure what continuous backup costs, how fast it is replayed, and the size of its store
    Backup(continuous_backup::ContinuousBackup),
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    let json = arguments.json.as_deref();
    let (text, value) = match &arguments.what {
        What::Table(table) => return table.run(json),
        What::Quick(quick) => quick.run().await.map(shown)?,
        What::Keys(keys) => keys.run(json).await.map(shown)?,
        What::Full(full) => full.run(json).await.map(shown)?,
        What::Counts(counts) => counts.run().await.map(listed)?,
        What::Uses(uses) => uses.run().await.map(listed)?,
        What::Rights(rights) => rights.run().await.map(listed)?,
        What::Aws(aws) => aws.run().await.map(listed)?,
        What::Peers(peers) => peers.run().await.map(listed)?,
        What::Operations(operations) => operations.run().await.map(listed)?,
        What::Spread(spread) => spread.run().await.map(listed)?,
        What::Backup(backup) => backup.run().await.map(listed)?,
        What::Sites(sites) => sites.run().await.map(listed)?,
        What::Audit(audit) => audit.run().await.map(listed)?,
        What::Cache(cache) => cache.run().await.map(listed)?,
        What::Lone(lone) => lone.run().await.map(listed)?,
        What::Soak(soak) => soak.run().await.map(listed)?,
        What::Objects(objects) => objects.run().await.map(listed)?,
    };
    print!("{text}");
    if let Some(path) = json {
        fs::write(path, serde_json::to_vec_pretty(&value)?)?;
    }
    Ok(())
}

fn shown(report: measured::Report) -> (String, serde_json::Value) {
    (report.to_string(), report.to_json())
}

fn listed(figures: report::Figures) -> (String, serde_json::Value) {
    (figures.to_string(), figures.to_json())
}
