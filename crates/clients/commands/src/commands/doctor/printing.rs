//! Prints the report of `strongroom doctor` as text. Scripts parse the findings when the output is
//! piped, so those lines keep their format and order.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_client::proto::{Finding, Risk, RiskState};

use super::DoctorReport;
use crate::{
    output::{Output, printable},
    times::time_text,
};

/// The checks in order of urgency: first those whose failure stops the service, then those whose
/// failure can lose keys. Checks that are not listed come last.
const CHECKS_BY_URGENCY: [&str; 17] = [
    "slow processor",
    "seal",
    "members",
    "member unreachable",
    "nodes",
    "sync latency",
    "slow link",
    "disk",
    "failure tolerance",
    "backup forked",
    "audit forked",
    "backup directory",
    "backup log",
    "backup failing",
    "backups",
    "new keys",
    "holders",
];

pub(super) fn print_doctor_report(
    output: Output,
    report: &DoctorReport,
    production: bool,
) -> anyhow::Result<()> {
    if output.is_json() {
        return output.json(&report.to_json());
    }
    let say = |lines: Vec<String>| {
        lines.iter().try_for_each(|line| output.print_wrapped(printable(line)))
    };
    if !output.is_terminal() && !production {
        let findings = format_findings(report).into_iter().flat_map(|(_, lines)| lines).collect();
        return say([verdict_lines(report), findings, format_risks(report)].concat());
    }
    let mut fixes = format_findings(report);
    fixes.retain(|(finding, _)| !finding.advice.is_empty());
    fixes.sort_by_key(|(finding, _)| {
        CHECKS_BY_URGENCY.iter().position(|it| *it == finding.check).unwrap_or(usize::MAX)
    });
    let mut parts = vec![
        verdict_lines(report),
        fixes.into_iter().flat_map(|(_, lines)| lines).collect(),
        format_risks(report),
        Vec::from_iter(passed_checks_line(report)),
        Vec::from_iter(production.then(|| production_conclusion(report).to_owned())),
    ];
    parts.retain(|lines| !lines.is_empty());
    say(parts.join(&String::new()))
}

/// Formats the verdict of `strongroom doctor` on whether the cluster serves, followed by its
/// reasons.
fn verdict_lines(report: &DoctorReport) -> Vec<String> {
    let Some(verdict) = &report.verdict else { return Vec::new() };
    let reasons = verdict.reasons.iter().map(|reason| format!("  - {reason}"));
    [verdict.summary.clone()].into_iter().chain(reasons).collect()
}

/// Returns a line of the report of `strongroom doctor`, followed by an indented line of advice if
/// there is any.
fn line_with_advice(line: String, advice: &str) -> Vec<String> {
    [line].into_iter().chain((!advice.is_empty()).then(|| format!("     -> {advice}"))).collect()
}

/// Formats each distinct finding once, with the nodes that report it. Findings that need action
/// come last.
fn format_findings(report: &DoctorReport) -> Vec<(&Finding, Vec<String>)> {
    let mut all = BTreeMap::new();
    for (node, finding) in &report.findings {
        let key = (!finding.advice.is_empty(), &finding.check, &finding.message, &finding.advice);
        all.entry(key).or_insert((finding, Vec::new())).1.push(node.as_str());
    }
    let shown = all.into_iter().map(|((is_bad, check, message, advice), (finding, nodes))| {
        let nodes = Some(nodes.join(", ")).filter(|it| !it.is_empty());
        let nodes = nodes.map(|it| format!(" ({it})")).unwrap_or_default();
        let label = if is_bad { "FIX" } else { "ok " };
        (finding, line_with_advice(format!("{label}  {check}{nodes}: {message}"), advice))
    });
    shown.collect()
}

/// Formats the risks that did not pass. Risks with the same message, such as the reason why they
/// were not checked, share a line.
fn format_risks(report: &DoctorReport) -> Vec<String> {
    let mut groups = Vec::<(&Risk, Vec<&str>)>::new();
    // A check that has passed gets a line of its own only if it names somebody.
    let is_shown = |risk: &&Risk| risk.state() != RiskState::Passed || !risk.remaining.is_empty();
    for risk in report.risks.iter().filter(is_shown) {
        match groups.iter_mut().find(|(first, _)| first.message == risk.message) {
            Some((_, ids)) => ids.push(&risk.id),
            None => groups.push((risk, vec![&risk.id])),
        }
    }
    groups.sort_by_key(|(risk, _)| risk.state);
    groups.into_iter().flat_map(|(risk, ids)| risk_lines(&ids.join(", "), risk)).collect()
}

/// Formats a risk of the production checklist for `strongroom doctor`, with its advice or with who
/// accepted it.
pub(super) fn risk_lines(ids: &str, risk: &Risk) -> Vec<String> {
    let Risk { message, advice, reason, accepted_by, .. } = risk;
    let acceptance = match risk.accepted_ms {
        0 => String::new(),
        time => format!("accepted by {accepted_by} on {:.10}: {reason}", time_text(time)),
    };
    match risk.state() {
        RiskState::Open => line_with_advice(format!("RISK {ids}: {message}"), advice),
        RiskState::Accepted => {
            line_with_advice(format!("accepted risk {ids}: {message}"), &acceptance)
        }
        RiskState::Passed => line_with_advice(format!("ok   {ids}: {message}"), &acceptance),
        RiskState::NotChecked | RiskState::Unspecified => {
            line_with_advice(format!("not checked: {ids} ({message})"), advice)
        }
    }
}

/// Returns a line that lists the checks which every node passed, if there are any.
fn passed_checks_line(report: &DoctorReport) -> Option<String> {
    let findings = report.findings.iter().map(|(_, finding)| finding);
    let measured = findings.clone().filter(|it| it.check != "nodes" && !it.unmeasured);
    let mut names: BTreeSet<_> = measured.map(|finding| finding.check.clone()).collect();
    for risk in &report.risks {
        // A finding and a risk can be about the same thing, which is listed only once.
        names.remove(&risk.id.replace('-', " "));
        let is_listed = risk.state() == RiskState::Passed && risk.remaining.is_empty();
        names.extend(is_listed.then(|| risk.id.clone()));
    }
    for failed in findings.filter(|finding| !finding.advice.is_empty()) {
        names.retain(|name| name.replace('-', " ") != failed.check);
    }
    (!names.is_empty()).then(|| format!("ok   {}", Vec::from_iter(names).join(", ")))
}

/// Returns the last sentence of `doctor --production`, which says whether the cluster is ready for
/// production.
fn production_conclusion(report: &DoctorReport) -> &'static str {
    if report.is_ready_for_production() {
        "The production checks pass. docs/deployment/production-checklist.md lists what only you can check, such as a restore drill."
    } else {
        "NOT READY FOR PRODUCTION. To keep a risk, run `strongroom doctor accept RISK --reason TEXT`."
    }
}
