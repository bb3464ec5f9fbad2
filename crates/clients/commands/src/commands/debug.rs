//! `strongroom debug`: collects a support bundle from the nodes, or changes their log level.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use flate2::{Compression, write::GzEncoder};
use futures::future::join_all;
use serde_json::json;
use strongroom_client::proto::{GetDebugFilesRequest, SetLogLevelRequest};

use crate::{
    commands::{EXIT_SUCCESS, doctor},
    connect::CommandSession,
    files::{self, FilePrivacy, OverwritePolicy},
    output::printable,
    progress::with_spinner,
    times::{span_seconds, unix_ms},
    views,
};

/// The exit code if a request to any node failed.
const EXIT_NODE_FAILED: u8 = 1;

#[derive(Subcommand)]
pub(crate) enum DebugCommand {
    /// Collect diagnostics from all nodes, without secrets; needs an operator certificate
    Bundle {
        /// Archive to write. It contains the nodes' names, addresses and file paths
        #[arg(long, value_name = "FILE", default_value = "strongroom-debug.tar.gz")]
        out: PathBuf,
        /// Replace an existing file
        #[arg(long)]
        force: bool,
    },
    /// Temporarily change the log level of every node; needs an operator certificate
    LogLevel {
        /// New log level, or reset to return to the configured level
        #[arg(value_parser = ["error", "warn", "info", "debug", "trace", "reset"])]
        level: String,
        /// How long the level applies, at most 1d [default: 15m]
        #[arg(long = "duration", value_name = "SPAN", value_parser = span_seconds)]
        length: Option<u64>,
    },
}

/// Runs `strongroom debug bundle` or `debug log-level`. Both need an operator certificate.
pub(crate) async fn run(command: DebugCommand, session: CommandSession) -> anyhow::Result<u8> {
    anyhow::ensure!(
        session.settings.identity.is_some(),
        "this needs an operator certificate: give --profile operator, or --cert and --key"
    );
    let request = match command {
        DebugCommand::Bundle { out, force } => {
            return write_support_bundle(&session, &out, force.into()).await;
        }
        DebugCommand::LogLevel { level, length } if level == "reset" => {
            anyhow::ensure!(length.is_none(), "reset has no --duration");
            SetLogLevelRequest::default()
        }
        DebugCommand::LogLevel { level, length } => {
            SetLogLevelRequest { level, seconds: length.unwrap_or(900) }
        }
    };
    let calls = session.client.nodes().iter().map(|node| node.set_log_level(request.clone()));
    let (responses, mut changed) =
        (with_spinner(session.output, "asking the nodes", join_all(calls)).await, Vec::new());
    for (node, response) in session.client.nodes().iter().zip(&responses) {
        match response {
            Ok(_) => changed.push(node.address().to_string()),
            Err(error) => eprintln!("{}: {}", node.address(), printable(error.message())),
        }
    }
    if session.output.is_json() {
        session.output.json(&json!({ "changed": changed }))?;
    } else {
        changed
            .iter()
            .try_for_each(|address| session.output.print_text(format!("{address}: changed")))?;
    }
    Ok(if changed.len() == responses.len() { EXIT_SUCCESS } else { EXIT_NODE_FAILED })
}

/// Writes a `.tar.gz` archive with each node's status, configuration, metrics and log. If a node
/// fails, the bundle records the error instead, because the bundle is meant for broken clusters.
async fn write_support_bundle(
    session: &CommandSession,
    path: &Path,
    existing: OverwritePolicy,
) -> anyhow::Result<u8> {
    let target = files::open_target(path, FilePrivacy::Owner, existing)?;
    let calls = session.client.nodes().iter().map(|node| async move {
        (node, tokio::join!(node.status(), node.get_debug_files(GetDebugFilesRequest {})))
    });
    let (responses, report) = (
        with_spinner(session.output, "collecting", join_all(calls)).await,
        doctor::DoctorReport::gather(session).await,
    );
    let mut parts = vec![
        (
            "client.txt".to_owned(),
            format!("strongroom {} on {}\n", env!("CARGO_PKG_VERSION"), std::env::consts::ARCH),
        ),
        ("doctor.json".to_owned(), serde_json::to_string_pretty(&report.to_json())?),
    ];
    let mut code = EXIT_SUCCESS;
    for (node, (status, debug)) in responses {
        let folder: String = node
            .address()
            .to_string()
            .chars()
            .map(|it| if it.is_ascii_alphanumeric() || it == '.' { it } else { '-' })
            .collect();
        let mut add = |name: &str, text| parts.push((format!("{folder}/{name}"), text));
        if let Ok(status) = &status {
            add("status.json", serde_json::to_string_pretty(&views::NodeStatusView::from(status))?);
        }
        match debug {
            Ok(it) => [
                ("configuration.txt", it.configuration),
                ("metrics.txt", it.metrics),
                ("log.txt", it.log),
            ]
            .into_iter()
            .for_each(|(name, text)| add(name, text)),
            Err(error) => {
                eprintln!(
                    "{} is missing in the bundle: {}",
                    node.address(),
                    printable(error.message())
                );
                add("error.txt", error.to_string());
                code = EXIT_NODE_FAILED;
            }
        }
    }
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for (name, text) in &parts {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(unix_ms() / 1000);
        archive.append_data(&mut header, format!("strongroom-debug/{name}"), text.as_bytes())?;
    }
    target.write(&archive.into_inner()?.finish()?)?;
    if !strongroom_files::is_standard_output(path) {
        eprintln!("The bundle is in {}.", path.display());
    }
    Ok(code)
}
