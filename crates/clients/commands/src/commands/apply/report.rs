//! Prints the result of `strongroom apply`, with the access that the file does not explain.

use std::time::Duration;

use strongroom_admin_workflows::effective_access::REQUIREMENT;
use strongroom_apply_plan::{AccessReport, ApplyPlan, FINDINGS_SHOWN};

use super::host::CommandLineHost;
use crate::{
    commands::setup::InstallComparison,
    output::{Output, printable},
    progress::counting_bar,
};

/// How long the report may delay a run without `--strict`.
const REPORT_TIMEOUT: Duration = Duration::from_secs(30);

/// Compares the present access with the file. Unless `is_strict`, it gives up after a while.
pub(super) async fn check_access(
    plan: &ApplyPlan<'_, CommandLineHost<'_>>,
    output: Output,
    is_strict: bool,
) -> AccessReport {
    // The bar disappears when it is dropped.
    let bar = counting_bar(output, "checking access");
    let progress = |examined: u32, total: u32| {
        bar.set_length(total.into());
        bar.set_position(examined.into());
    };
    let limit = if is_strict { Duration::MAX } else { REPORT_TIMEOUT };
    let why = match tokio::time::timeout(limit, plan.find_unexplained(progress)).await {
        Ok(Ok(Some(report))) => return report,
        Ok(Ok(None)) => REQUIREMENT.to_owned(),
        Ok(Err(error)) => format!("{error:#}"),
        Err(_) => "that takes long, and --strict waits for it".to_owned(),
    };
    let unchecked = [format!("access that the file does not explain: {why}")].into();
    AccessReport { unchecked, ..AccessReport::default() }
}

/// Returns what [`print_summary`] prints, as JSON.
pub(super) fn summary_json(
    plan: &ApplyPlan<'_, CommandLineHost<'_>>,
    is_applied: bool,
    access: &AccessReport,
    install: Option<&InstallComparison>,
) -> serde_json::Value {
    serde_json::json!({
        "applied": is_applied, "changes": plan.changes, "kept_for_others": plan.still_referenced,
        "access": access, "install": install,
    })
}

/// Prints how many changes there are, how the cluster differs from `[install]` if that was compared,
/// and the access that the file does not explain.
pub(super) fn print_summary(
    plan: &ApplyPlan<'_, CommandLineHost<'_>>,
    output: Output,
    is_applied: bool,
    access: &AccessReport,
    install: Option<&InstallComparison>,
) -> anyhow::Result<()> {
    let differing = install.filter(|comparison| comparison.differs());
    if let Some(comparison) = differing {
        output.print_text(comparison.to_text())?;
    }
    output.print_text(match (plan.changes.len(), is_applied) {
        (0, _) if differing.is_some() => "Nothing else to change.".to_owned(),
        (0, _) => "Nothing to change.".to_owned(),
        (count, true) => format!("Changes made: {count}"),
        (count, false) => format!("Changes that would be made: {count}"),
    })?;
    install.into_iter().for_each(InstallComparison::print_notes);
    print_access(access);
    Ok(())
}

fn print_access(access: &AccessReport) {
    let warn = |text: &str| eprintln!("warning: not in the file: {}", printable(text));
    for finding in access.unexplained.iter().take(FINDINGS_SHOWN) {
        warn(&finding.sentence("can", |id| access.aliases.label(id)));
    }
    if let more @ 1.. = access.unexplained.len().saturating_sub(FINDINGS_SHOWN) {
        warn(&format!("{more} more ways, which --output json lists"));
    }
    for name in &access.undeclared_administrators {
        warn(&format!("{name} is an administrator"));
    }
    // Every cluster has one administrator, which is no news.
    if access.administrators.len() > 1 {
        let names = printable(&access.administrators.join(", "));
        eprintln!("note: these administrators can give anybody any access: {names}");
    }
    access.unchecked.iter().for_each(|what| eprintln!("note: not checked: {}", printable(what)));
}
