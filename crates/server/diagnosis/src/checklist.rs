//! The production checklist: risks of a cluster in which nothing has failed yet (ADR 0090).

mod access;
mod cluster;
mod recovery;

use std::collections::BTreeSet;

use strongroom_base::fields;
use strongroom_model::{self as model, AcceptedRisks, ClusterInfo, DecisionContext, ReadError};
use strongroom_node::{
    commit::internal_transactions, core::NodeCore, membership::installation::id,
};
use strongroom_wire::v1::{Risk, RiskState};

/// The outcome of one check of the production checklist, or the error from reading the state.
type CheckResult = Result<CheckOutcome, ReadError>;

/// One item of the production checklist.
pub struct ChecklistItem {
    /// A stable identifier. It is stored in the cluster's state and appears in users' files, so it
    /// must not change.
    pub id: &'static str,
    /// Whether only a logged-in auditor or administrator may see this item's result, because it
    /// could help an attacker.
    needs_login: bool,
    /// The function that evaluates whether the cluster has this item's risk.
    check: fn(&NodeCore, &DecisionContext<'_>) -> CheckResult,
}

/// Defines an item of the production checklist whose result anybody may see, without logging in.
const fn public_checklist_item(
    id: &'static str,
    check: fn(&NodeCore, &DecisionContext<'_>) -> CheckResult,
) -> ChecklistItem {
    ChecklistItem { id, needs_login: false, check }
}

/// Defines an item of the production checklist whose result only a logged-in caller may see.
const fn restricted_checklist_item(
    id: &'static str,
    check: fn(&NodeCore, &DecisionContext<'_>) -> CheckResult,
) -> ChecklistItem {
    ChecklistItem { id, needs_login: true, check }
}

/// The production checklist. Risks of losing keys come first, then risks of leaking them, then
/// risks of an outage.
static CHECKLIST: [ChecklistItem; 20] = [
    public_checklist_item(fields::RISK_NO_BACKUPS, cluster::check_backups_scheduled),
    public_checklist_item(id::BACKUP_SITE, cluster::check_backup_site),
    public_checklist_item(fields::RISK_NEW_KEYS, cluster::check_new_material_held),
    public_checklist_item("threshold", cluster::check_share_threshold),
    public_checklist_item("unverified-shares", cluster::check_shares_verified),
    public_checklist_item("holder-files", cluster::check_holder_files),
    restricted_checklist_item(id::UNSEALER_KEY, access::check_unsealer_key_location),
    restricted_checklist_item(id::CA_KEY, access::check_ca_key_location),
    restricted_checklist_item(fields::RISK_ALL_KEYS, access::check_access_to_all_keys),
    restricted_checklist_item("shared-administrator", access::check_shared_administrator),
    restricted_checklist_item("second-person", access::check_approval_rule),
    restricted_checklist_item("approvers", access::check_approvers),
    restricted_checklist_item(fields::RISK_OWN_KEYS, access::check_waiver_holders),
    restricted_checklist_item("audit-limit", access::check_audit_size_limit),
    restricted_checklist_item("audit-archive", access::check_audit_archive),
    public_checklist_item("machines", cluster::check_separate_machines),
    public_checklist_item(id::SHARED_ADDRESS, cluster::check_shared_address),
    public_checklist_item("manual-unseal", cluster::check_auto_unseal),
    public_checklist_item(id::CERTIFICATE_RENEWAL, cluster::check_certificate_renewal),
    restricted_checklist_item(id::MONITORING, cluster::check_metrics_scraped),
];

/// Returns the items that apply to a cluster. After a compromise, the steps of the recovery come first.
pub fn items(cluster: &ClusterInfo) -> impl Iterator<Item = &'static ChecklistItem> + use<> {
    let steps: &[ChecklistItem] = if cluster.has_recovered() { &recovery::STEPS } else { &[] };
    steps.iter().chain(&CHECKLIST)
}

/// The result of one checklist item's check, before any acceptance of the risk is taken into
/// account.
#[derive(Clone)]
pub struct CheckOutcome {
    /// Whether the production checklist found the risk open, found no risk, or could not check.
    state: RiskState,
    /// What a check of the production checklist has found, as a sentence for operators.
    message: String,
    /// How an operator can remove the risk, or get it checked. It is empty if the check passed.
    advice: &'static str,
    /// The users and roles that the risk concerns.
    pub subjects: BTreeSet<String>,
    /// A line for each thing that a step of a recovery still concerns, or each holder of the waiver.
    remaining: Vec<String>,
    /// Whether the risk can't be accepted in its present state.
    is_blocking: bool,
}

impl CheckOutcome {
    /// Returns why the risk can't be accepted now, if it can't.
    #[must_use]
    pub fn obstacle(&self) -> Option<&str> {
        self.is_blocking.then_some(&self.message)
    }

    /// Creates the outcome of a production checklist item whose risk is present.
    fn at_risk(message: impl Into<String>, advice: &'static str) -> Self {
        Self {
            state: RiskState::Open,
            message: message.into(),
            advice,
            subjects: BTreeSet::new(),
            remaining: Vec::new(),
            is_blocking: false,
        }
    }

    /// Creates the outcome of a production checklist item that found no risk.
    fn passed(message: impl Into<String>) -> Self {
        Self { state: RiskState::Passed, ..Self::at_risk(message, "") }
    }

    /// Creates the outcome of a production checklist item that could not be evaluated.
    fn not_checked(message: impl Into<String>, advice: &'static str) -> Self {
        Self { state: RiskState::NotChecked, ..Self::at_risk(message, advice) }
    }
}

impl ChecklistItem {
    /// Runs this item's check, which can take a second.
    pub fn check(
        &self,
        core: &NodeCore,
        ctx: &DecisionContext<'_>,
    ) -> Result<CheckOutcome, ReadError> {
        (self.check)(core, ctx)
    }

    /// Combines a check's outcome with any acceptance of its risk into the `Risk` that callers see.
    pub fn to_risk(&self, outcome: CheckOutcome, accepted: &AcceptedRisks) -> Risk {
        let CheckOutcome { state, message, advice, subjects, remaining, is_blocking } = outcome;
        let mut risk = Risk {
            id: self.id.to_owned(),
            state: state.into(),
            message,
            advice: advice.to_owned(),
            remaining,
            ..Risk::default()
        };
        if let Some(acceptance) = accepted.0.get(self.id) {
            risk.reason.clone_from(&acceptance.reason);
            risk.accepted_by.clone_from(&acceptance.accepted_by);
            risk.accepted_ms = acceptance.accepted_at.0;
            match subjects.difference(&acceptance.subjects).next() {
                Some(new) => {
                    risk.message = format!("{}. It was not accepted for {new}", risk.message)
                }
                None if state == RiskState::Open && !is_blocking => {
                    risk.set_state(RiskState::Accepted)
                }
                None => {}
            }
        }
        risk
    }
}

/// Runs the whole checklist, for a caller who may see every result.
pub fn check_all(core: &NodeCore, ctx: &DecisionContext<'_>) -> Result<Vec<Risk>, ReadError> {
    let accepted = model::read_checklist_settings(ctx)?.accepted;
    let risks = items(ctx.cluster).map(|item| Ok(item.to_risk(item.check(core, ctx)?, &accepted)));
    let mut risks = risks.collect::<Result<Vec<_>, ReadError>>()?;
    if ctx.cluster.has_recovered() {
        risks.insert(0, recovery::conclusion(&risks[..recovery::STEPS.len()]));
    }
    Ok(risks)
}

/// Runs the checklist for a caller who is not logged in. Omits whatever would help an attacker, and
/// who accepted a risk and why.
pub(super) fn check_without_login(core: &NodeCore) -> Vec<Risk> {
    let secrets = core.lifecycle.serving_secrets().ok();
    let shown = |item: &ChecklistItem| {
        let unknown = |message, advice| {
            item.to_risk(CheckOutcome::not_checked(message, advice), &<_>::default())
        };
        let Some(secrets) = &secrets else {
            return unknown("the node is not unsealed", "see `strongroom status`");
        };
        if item.needs_login {
            return unknown("this needs a login", "give an auditor's or administrator's token");
        }
        let checked =
            internal_transactions::decide_on(core, secrets, |ctx| {
                Ok::<_, ReadError>(item.to_risk(
                    item.check(core, ctx)?,
                    &model::read_checklist_settings(ctx)?.accepted,
                ))
            });
        match checked {
            Ok(risk) => {
                Risk { reason: String::new(), accepted_by: String::new(), accepted_ms: 0, ..risk }
            }
            Err(_) => unknown("the state can't be read", "try again"),
        }
    };
    match &secrets {
        Some(secrets) => items(&secrets.cluster).map(shown).collect(),
        None => CHECKLIST.iter().map(shown).collect(),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_lists_exactly_these_points() {
        let production = include_str!("../../../../docs/deployment/production-checklist.md");
        let recovery = include_str!("../../../../docs/security/compromised-node.md");
        for (manual, items) in
            [(production, &super::CHECKLIST[..]), (recovery, &super::recovery::STEPS)]
        {
            let (_, table) = manual.split_once("| risk |").unwrap();
            let rows = table.lines().skip(2).take_while(|line| line.starts_with('|'));
            let listed: Vec<_> = rows.map(|row| row.split('`').nth(1).unwrap()).collect();
            assert_eq!(listed, Vec::from_iter(items.iter().map(|item| item.id)));
        }
    }
}
