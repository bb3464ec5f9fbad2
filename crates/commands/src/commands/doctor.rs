//! `strongroom doctor`. The crate `server` runs it for a configuration.

#![expect(missing_docs, reason = "the comment of a type of arguments would become its help")]

use std::path::PathBuf;

use clap::Args;
use futures::future::join_all;
use serde_json::{Value, json};
use strongroom_client::proto::{DiagnoseRequest, Finding};

use crate::{
    commands::DONE,
    connect::Session,
    expiry,
    output::{Output, printable},
    progress::waiting,
    settings::Environment,
};

/// Something should be done.
const FOUND: u8 = 2;

#[derive(Args)]
#[command(after_help = "\
Without --config it asks the running nodes at the given addresses, and needs no login. Exit code 0: all is well, 2: not.

Examples:
  sudo -u strongroom strongroom doctor --config /etc/strongroom/strongroom.toml
  strongroom doctor --address kms-1:7400,kms-2:7400,kms-3:7400")]
pub struct DoctorArgs {
    /// Check this machine for the node with this configuration, before its first start
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

/// The findings of all nodes, each with the name of its node.
pub(super) async fn findings(session: &Session) -> Vec<(String, Finding)> {
    let finding = |message: String, advice: &str| Finding {
        check: "nodes".to_owned(),
        message,
        advice: advice.to_owned(),
    };
    let asked = session
        .client
        .nodes()
        .iter()
        .map(|node| async move { (node, node.diagnose(DiagnoseRequest {}).await) });
    let (mut all, mut members) = (Vec::new(), 0);
    for (node, answer) in waiting(session.output, "asking the nodes", join_all(asked)).await {
        match answer {
            Ok(answer) => {
                members = members.max(answer.members as usize);
                all.extend(answer.findings.into_iter().map(|it| (answer.node_name.clone(), it)));
            }
            Err(error) => {
                let advice = "start or upgrade the node, or correct --address and --ca";
                all.push((node.address().to_string(), finding(error.message().to_owned(), advice)));
            }
        }
    }
    if members > session.client.nodes().len() {
        let message = format!(
            "only {} of {members} were asked; --address takes all of them",
            session.client.nodes().len()
        );
        all.push((String::new(), finding(message, "")));
    }
    all
}

pub(crate) async fn run(session: Session, environment: &Environment) -> anyhow::Result<u8> {
    let mut all = findings(&session).await;
    for message in expiry::of_all_profiles(&session.settings, environment) {
        all.push((
            String::new(),
            Finding { check: "certificates".to_owned(), message, advice: "renew it".to_owned() },
        ));
    }
    show(session.output, &all)
}

pub(super) fn json(findings: &[(String, Finding)]) -> Value {
    let shown = |(node, it): &(String, Finding)| json!({ "node": node, "check": it.check, "ok": it.advice.is_empty(), "message": it.message, "advice": it.advice });
    json!({ "findings": findings.iter().map(shown).collect::<Vec<_>>() })
}

/// Shows each finding once, with the nodes that have it; what needs doing comes last. Returns the exit code.
///
/// # Errors
///
/// If the output can't be written.
pub fn show(output: Output, findings: &[(String, Finding)]) -> anyhow::Result<u8> {
    let code = if findings.iter().all(|(_, it)| it.advice.is_empty()) { DONE } else { FOUND };
    if output.is_json() {
        return output.json(&json(findings)).map(|()| code);
    }
    let mut nodes = std::collections::BTreeMap::<_, Vec<&str>>::new();
    for (node, Finding { check, message, advice }) in findings {
        nodes.entry((!advice.is_empty(), check, message, advice)).or_default().push(node);
    }
    for ((is_bad, check, message, advice), nodes) in nodes {
        let nodes = Some(nodes.join(", "))
            .filter(|it| !it.is_empty())
            .map(|it| format!(" ({it})"))
            .unwrap_or_default();
        output.say(printable(&format!(
            "{}  {check}{nodes}: {message}",
            if is_bad { "FIX" } else { "ok " }
        )))?;
        if is_bad {
            output.say(format!("     -> {}", printable(advice)))?;
        }
    }
    Ok(code)
}
