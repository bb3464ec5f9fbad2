//! `strongroom doctor`: checks a cluster's health and its readiness for production. With `--config`
//! it checks a node's machine instead, which the `server` crate does.

mod printing;
mod report;
mod verdict;

use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use strongroom_client::proto::{AcceptRiskRequest, Finding};

pub(super) use self::report::DoctorReport;
use crate::{
    commands::EXIT_SUCCESS, connect::CommandSession, environment::Environment, expiry,
    output::Output, progress::await_change,
};

/// The exit code if something needs fixing.
const EXIT_NEEDS_FIXING: u8 = 2;

#[derive(Args)]
#[command(after_help = "\
The command reports whether the cluster serves requests, what to fix, and which risks on the
production checklist are open. One node's address is enough. The access and audit checks need an
auditor's or administrator's token.

Exit code 0: nothing needs fixing, 2: something does.

Examples:
  strongroom doctor --production
  sudo -u strongroom strongroom doctor --config /etc/strongroom/strongroom.toml")]
pub struct DoctorArgs {
    /// Check this machine before a node's first start, using the node's configuration file
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Also exit with code 2 if a risk is open or was not checked
    #[arg(long, conflicts_with = "config")]
    production: bool,
    #[command(subcommand)]
    pub(crate) command: Option<DoctorCommand>,
}

#[derive(Subcommand)]
pub(crate) enum DoctorCommand {
    /// Accept a risk, so that it no longer fails --production; this is audited
    #[command(after_help = "\
Example:
  strongroom doctor accept manual-unseal --reason 'two holders are always on call'")]
    Accept {
        /// Id of the risk, as `strongroom doctor` shows it
        risk: String,
        /// Why the risk is acceptable
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
    /// Withdraw the acceptance of a risk
    Reopen {
        /// Id of the risk
        risk: String,
    },
}

/// Runs `strongroom doctor`: reports on the cluster's health, or accepts or reopens a risk.
pub(crate) async fn run(
    args: DoctorArgs,
    session: CommandSession,
    environment: &Environment,
) -> anyhow::Result<u8> {
    if let Some(command) = args.command {
        anyhow::ensure!(
            !args.production && args.config.is_none(),
            "accept and reopen take neither --production nor --config"
        );
        return accept_or_reopen_risk(command, &session).await.map(|()| EXIT_SUCCESS);
    }
    let mut report = DoctorReport::gather(&session).await;
    for message in expiry::warnings_for_all_profiles(&session.settings, environment) {
        let finding = Finding {
            check: "certificates".to_owned(),
            message,
            advice: "renew it".to_owned(),
            unmeasured: false,
        };
        report.findings.push((String::new(), finding));
    }
    print_report_with_exit_code(session.output, &report, args.production)
}

/// Prints the findings of `doctor --config` about a machine, and returns the exit code.
pub fn show_machine_findings(output: Output, findings: &[(String, Finding)]) -> anyhow::Result<u8> {
    print_report_with_exit_code(
        output,
        &DoctorReport { findings: findings.to_vec(), verdict: None, risks: Vec::new() },
        false,
    )
}

/// Prints the report of `strongroom doctor`, and returns an exit code that tells whether something
/// needs fixing.
fn print_report_with_exit_code(
    output: Output,
    report: &DoctorReport,
    production: bool,
) -> anyhow::Result<u8> {
    printing::print_doctor_report(output, report, production)?;
    let passes = if production { report.is_ready_for_production() } else { report.is_healthy() };
    Ok(if passes { EXIT_SUCCESS } else { EXIT_NEEDS_FIXING })
}

/// Records that a risk of the production checklist is accepted, or withdraws that acceptance.
async fn accept_or_reopen_risk(
    command: DoctorCommand,
    session: &CommandSession,
) -> anyhow::Result<()> {
    let request = match command {
        DoctorCommand::Accept { risk, reason } => {
            AcceptRiskRequest { risk_id: risk, reason, withdraw: false }
        }
        DoctorCommand::Reopen { risk } => {
            AcceptRiskRequest { risk_id: risk, withdraw: true, ..<_>::default() }
        }
    };
    let output = session.output;
    let response =
        await_change(output, "recording it", session.client.accept_risk(request)).await?;
    let risk = response.risk.context("the server sent no risk")?;
    if output.is_json() {
        return output.json(&report::risk_json(&risk));
    }
    printing::risk_lines(&risk.id, &risk)
        .into_iter()
        .try_for_each(|line| output.print_text(crate::output::printable(&line)))
}
