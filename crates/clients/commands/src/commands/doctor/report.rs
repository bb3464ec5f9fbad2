//! Collects the diagnoses of all nodes into the report of `strongroom doctor`.

use futures::future::join_all;
use serde_json::{Value, json};
use strongroom_client::{
    Node,
    proto::{DiagnoseRequest, DiagnoseResponse, Finding, ListRisksRequest, Risk, RiskState},
};

use super::verdict::{ServingState, ServingVerdict};
use crate::{connect::CommandSession, progress::with_spinner, settings::TokenSource};

/// Everything that `strongroom doctor` reports: findings, a verdict and the risks of the production
/// checklist.
pub(crate) struct DoctorReport {
    /// The findings, each with the name of the node that reported it.
    pub(super) findings: Vec<(String, Finding)>,
    /// The verdict on the cluster, or `None` when checking a machine whose node is not running yet.
    pub(super) verdict: Option<ServingVerdict>,
    /// The items of the production checklist, each open, accepted, passed or not checked.
    pub(super) risks: Vec<Risk>,
}

impl DoctorReport {
    /// Requests a diagnosis from every configured node, and merges the responses into one report.
    pub(crate) async fn gather(session: &CommandSession) -> Self {
        let calls = session
            .client
            .nodes()
            .iter()
            .map(async |node| (node, node.diagnose(DiagnoseRequest {}).await));
        let responses = with_spinner(session.output, "asking the nodes", join_all(calls)).await;
        let nodes_finding = |message: String, advice: &str| Finding {
            unmeasured: false,
            check: "nodes".to_owned(),
            message,
            advice: advice.to_owned(),
        };
        let named = |node: &DiagnoseResponse| {
            Vec::from_iter(node.findings.iter().map(|it| (node.node_name.clone(), it.clone())))
        };
        let (mut findings, mut unreached) = (Vec::new(), Vec::new());
        for (node, response) in &responses {
            match response {
                Ok(response) => findings.extend(named(response)),
                Err(error) => {
                    let advice = "start or upgrade the node, or correct --address and --ca; take the address of a removed node \
                                  out of your settings. A busy node needs a longer --timeout. If it is lost, see docs/operations/disaster-recovery.md";
                    let address = node.address().to_string();
                    let finding = match strongroom_net::resolve(&address).await {
                        Ok(_) => nodes_finding(error.message().to_owned(), advice),
                        Err(error) => nodes_finding(
                            error.to_string(),
                            "correct the name in --address, or DNS. The node itself may be fine",
                        ),
                    };
                    findings.push((address, finding));
                    unreached.push(format!(
                        "this command got no answer from {} ({})",
                        node.address(),
                        error.message()
                    ));
                }
            }
        }
        let direct: Vec<_> =
            responses.iter().filter_map(|(node, it)| Some((*node, it.as_ref().ok()?))).collect();
        let mut nodes: Vec<_> = direct.iter().map(|(_, response)| *response).collect();
        for other in direct.iter().flat_map(|(_, response)| &response.others) {
            if nodes.iter().all(|known| known.node_id != other.node_id) {
                findings.extend(named(other));
                nodes.push(other);
            }
        }
        correct_advice_of_empty_nodes(&nodes, &mut findings);
        nodes.sort_by_key(|node| node.node_id);
        nodes.dedup_by_key(|node| node.node_id);
        let members = nodes.iter().map(|node| node.members as usize).max().unwrap_or(0);
        let calls = nodes.len().max(responses.len());
        if members > calls {
            let message =
                format!("only {calls} of {members} were asked; --address takes all of them");
            findings.push((String::new(), nodes_finding(message, "")));
        }
        let verdict = ServingVerdict::from_diagnoses(&nodes, members, unreached);
        if verdict.state == ServingState::NotServing
            && findings.iter().all(|(_, it)| it.advice.is_empty())
        {
            findings.push((
                String::new(),
                nodes_finding("none serves key operations".to_owned(), "see `strongroom status`"),
            ));
        }
        Self { findings, verdict: Some(verdict), risks: fetch_risks(session, &direct).await }
    }

    /// Returns whether no finding needs fixing. Open risks don't count.
    pub(super) fn is_healthy(&self) -> bool {
        self.findings.iter().all(|(_, finding)| finding.advice.is_empty())
    }

    /// Returns whether nothing needs fixing, all nodes serve, and every risk has passed or was
    /// accepted.
    pub(super) fn is_ready_for_production(&self) -> bool {
        let is_passed_or_accepted =
            |risk: &Risk| matches!(risk.state(), RiskState::Passed | RiskState::Accepted);
        self.is_healthy()
            && self.verdict.as_ref().is_some_and(|verdict| {
                verdict.state == ServingState::Serving && verdict.reasons.is_empty()
            })
            && self.risks.iter().all(is_passed_or_accepted)
    }

    pub(crate) fn to_json(&self) -> Value {
        let findings = self.findings.iter().map(|(node, it)| {
            json!({ "node": node, "check": it.check, "ok": it.advice.is_empty(), "message": it.message, "advice": it.advice })
        });
        let mut all = json!({ "findings": findings.collect::<Value>() });
        if let Some(verdict) = &self.verdict {
            all["verdict"] = json!(verdict);
            all["risks"] = self.risks.iter().map(risk_json).collect();
            all["ready_for_production"] = self.is_ready_for_production().into();
        }
        all
    }
}

/// Corrects the advice of uninitialised nodes. Such a node advises `init`, because it does not know
/// that the others already form a cluster.
fn correct_advice_of_empty_nodes(nodes: &[&DiagnoseResponse], findings: &mut [(String, Finding)]) {
    let is_empty = |finding: &Finding| finding.message == "the cluster is not initialised";
    let (empty, others): (Vec<_>, Vec<&DiagnoseResponse>) =
        nodes.iter().partition(|node| node.findings.iter().any(is_empty));
    if others.is_empty() {
        return;
    }
    for (name, finding) in findings.iter_mut().filter(|(_, finding)| is_empty(finding)) {
        let Some(node) = empty.iter().find(|node| node.node_name == *name) else { continue };
        if let Some(removed) = node.findings.iter().find(|it| it.check == "removed") {
            // The node has already been removed or replaced.
            finding.advice.clone_from(&removed.advice);
        } else {
            finding.advice = format!(
                "other nodes have a cluster, so don't run `init`. Is this node's data volume mounted? If \
                 not, stop the node, mount it, and start again. If the data is really lost, run \
                 `strongroom cluster replace {} --invitation FILE`. For a new node, see docs/operations/members.md",
                node.node_id
            );
        }
    }
}

/// Fetches the risks of the production checklist. The result is never empty, so that a cluster that
/// was not checked does not pass.
async fn fetch_risks(session: &CommandSession, nodes: &[(&Node, &DiagnoseResponse)]) -> Vec<Risk> {
    let with_risks = nodes.iter().filter(|(_, answer)| !answer.risks.is_empty());
    let Some((node, answer)) = with_risks.min_by_key(|(_, answer)| !answer.uses_refused.is_empty())
    else {
        return vec![Risk {
            id: "checklist".to_owned(),
            state: RiskState::NotChecked.into(),
            message: "no node has reported the checklist".to_owned(),
            ..Risk::default()
        }];
    };
    let mut risks = answer.risks.clone();
    if session.settings.token == TokenSource::None {
        return risks;
    }
    // Send the request only to a node that serves. On any other, authentication would wait for the
    // timeout.
    let problem = if !answer.uses_refused.is_empty() {
        "none of the given nodes serves".to_owned()
    } else if !may_list_risks(node).await {
        format!(
            "{}: this check needs the right strongroom:ListEvents",
            strongroom_operations::Reason::AccessDenied.text()
        )
    } else {
        match with_spinner(session.output, "running the checklist", node.rpc(ListRisksRequest {}))
            .await
        {
            Ok(response) => return response.risks,
            Err(error) => error.to_string(),
        }
    };
    for risk in risks.iter_mut().filter(|risk| risk.state() == RiskState::NotChecked) {
        risk.message.clone_from(&problem);
        risk.advice.clear();
    }
    risks
}

/// Formats a risk of the production checklist for the JSON output of `strongroom doctor`.
pub(super) fn risk_json(risk: &Risk) -> Value {
    let state = match risk.state() {
        RiskState::Open => "open",
        RiskState::Accepted => "accepted",
        RiskState::Passed => "passed",
        RiskState::NotChecked | RiskState::Unspecified => "not_checked",
    };
    json!({
        "id": risk.id,
        "state": state,
        "message": risk.message,
        "advice": risk.advice,
        "reason": risk.reason,
        "accepted_by": risk.accepted_by,
        "accepted_ms": risk.accepted_ms,
        "remaining": risk.remaining,
    })
}

/// Returns `false` if the node says that it would deny `ListRisks`.
async fn may_list_risks(node: &Node) -> bool {
    let question = strongroom_admin_workflows::optional::question_about(&ListRisksRequest {});
    !node.rpc(question.unwrap_or_default()).await.is_ok_and(|answer| answer.denied.contains(&true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_node_that_was_replaced_is_not_replaced_again() {
        let finding = |check: &str, message: &str, advice: &str| Finding {
            unmeasured: false,
            check: check.to_owned(),
            message: message.to_owned(),
            advice: advice.to_owned(),
        };
        let seal = finding("seal", "the cluster is not initialised", "run `strongroom init`");
        let replaced = DiagnoseResponse {
            node_name: "node-2".to_owned(),
            findings: vec![finding("removed", "this node was removed", "stop it"), seal.clone()],
            ..<_>::default()
        };
        let mut findings = [("node-2".to_owned(), seal)];
        correct_advice_of_empty_nodes(&[&DiagnoseResponse::default(), &replaced], &mut findings);
        assert_eq!(findings[0].1.advice, "stop it");
    }
}
