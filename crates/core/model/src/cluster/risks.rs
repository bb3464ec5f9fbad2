//! Reads the data for the production checklist, and stores which of its risks were accepted (ADR
//! 0090).

use std::{collections::BTreeSet, sync::Arc};

use strongroom_audit::Operation;
use strongroom_base::{KeyId, TokenId};
use strongroom_policy::Action;

use crate::{
    KeyReference, ListScope, PrincipalReference, Role, SimulationInput, TokenView,
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::permit_on_account,
        simulate::simulate_for,
    },
    decision::{ApprovalStatus, DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    events::EventDraft,
    rows::{
        AcceptedRisks, ApprovalRule, CertificateAuthority, Principal, PrincipalAttachments,
        PrincipalKind, RiskAcceptance, read::ReadError, tables::RowId,
    },
    view_token,
};

/// The actions that read data protected by a key, or that act with the key's authority.
const SENSITIVE_KEY_ACTIONS: [Action; 6] = [
    Action::Decrypt,
    Action::ReEncryptFrom,
    Action::Sign,
    Action::GenerateMac,
    Action::DeriveSharedSecret,
    Action::Decapsulate,
];

/// The cluster settings that the production checklist evaluates, apart from those of backups and
/// the audit log.
pub struct ChecklistSettings {
    /// The risks that administrators have accepted.
    pub accepted: AcceptedRisks,
    /// Whether the second-person rule is on.
    pub is_approval_rule_on: bool,
    /// The DER certificate of the cluster's own CA, if it has one.
    pub ca: Option<Vec<u8>>,
}

/// Reads the settings for the production checklist. The calling code must check who may see them.
pub fn read_checklist_settings(ctx: &DecisionContext<'_>) -> Result<ChecklistSettings, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    Ok(ChecklistSettings {
        accepted: read_accepted_risks(&mut reader)?,
        is_approval_rule_on: reader.find::<ApprovalRule>(RowId::singleton())?.is_some(),
        ca: reader
            .find::<CertificateAuthority>(RowId::singleton())?
            .map(|ca| ca.certificate.clone()),
    })
}

/// Reads which risks of the production checklist the administrators have accepted.
pub(crate) fn read_accepted_risks(
    reader: &mut DecisionReader<'_>,
) -> Result<AcceptedRisks, ReadError> {
    Ok(reader.find::<AcceptedRisks>(RowId::singleton())?.as_deref().cloned().unwrap_or_default())
}

/// Returns the token for a row of [`crate::RowTable::TokenIds`], if that token is still valid.
pub fn view_token_if_valid(
    ctx: &DecisionContext<'_>,
    row: RowId,
) -> Result<Option<TokenView>, ReadError> {
    let Ok(id) = TokenId::from_slice(row.as_bytes()) else { return Ok(None) };
    Ok(view_token(ctx, &ListScope::EVERYTHING, id)?.filter(|token| token.valid))
}

/// Returns the name of the principal in a row of [`crate::RowTable::Principals`], if its policies
/// let it use arbitrary keys. Conditions that a request can satisfy, such as its address, don't
/// count as a restriction.
pub fn name_if_can_use_any_key(
    ctx: &DecisionContext<'_>,
    row: RowId,
) -> Result<Option<String>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let principal = reader.must_find::<Principal>(row)?;
    if principal.deleted {
        return Ok(None);
    }
    // Check only a user's policies: its fixed roles apply only through tokens.
    let (prefix, role) = match principal.kind {
        PrincipalKind::User
            if !reader.must_find::<PrincipalAttachments>(row)?.rules.can_allow() =>
        {
            return Ok(None);
        }
        PrincipalKind::User => ("", Some(Role::Policy)),
        PrincipalKind::Role => ("role/", None),
    };
    let actions = SENSITIVE_KEY_ACTIONS.map(|action| action.name().to_owned());
    let any_key = KeyReference::Id(KeyId::from_bytes([0; 16]));
    let request = SimulationInput::new(PrincipalReference::Id(principal.id), role, &actions)
        .and_then(|request| request.with_request_values(Some(any_key), None, Arc::default(), []))
        .expect("these actions exist");
    let names_keys =
        |access_path: &String| access_path.to_ascii_lowercase().contains("kms:requestalias");
    let is_denied = simulate_for(ctx, &principal, &request)?.is_ok_and(|decisions| {
        decisions.iter().all(|it| !it.allowed && it.access_paths.iter().all(names_keys))
    });
    Ok((!is_denied).then(|| format!("{prefix}{}", principal.name)))
}

/// Accepts a risk of the production checklist for its current `subjects`, or withdraws the
/// acceptance if `reason` is `None`.
pub fn accept_risk(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    id: &str,
    reason: Option<&str>,
    subjects: &BTreeSet<String>,
) -> Result<DecisionOutcome<AcceptedRisks>, ReadError> {
    const OPERATION: Operation = Operation::AcceptRisk;
    let event = EventDraft::by_caller(caller, OPERATION).parameter("risk_id", id);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, OPERATION)?);
    let mut risks = read_accepted_risks(&mut reader)?;
    let present = risks.0.get(id).map(|accepted| (accepted.reason.as_str(), &accepted.subjects));
    if present == reason.zip(Some(subjects)) {
        return Ok(reader.allow(proof, event, risks));
    }
    if let Some(reason) = reason {
        let request = ChangeRequest::new(OPERATION)
            .with("risk_id", id)
            .with("reason", reason)
            .with("for", Vec::from_iter(subjects.iter().cloned()).join(", "));
        if let Err(refusal) = require_approval(&mut reader, caller, request)? {
            return Ok(reader.refuse(event, refusal));
        }
        let accepted = RiskAcceptance {
            reason: reason.to_owned(),
            accepted_by: caller.principal.name.clone(),
            accepted_at: ctx.clocks.present,
            subjects: subjects.clone(),
        };
        risks.0.insert(id.to_owned(), accepted);
    } else {
        reader.set_approval(ApprovalStatus::NotRequired);
        risks.0.remove(id);
    }
    let mut writer = reader.finish_reading(proof);
    writer.put(RowId::singleton(), risks.clone());
    Ok(writer.allow(event, risks))
}
