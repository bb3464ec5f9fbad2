//! Inline policies, each of which belongs to a single user, role or group.

use strongroom_audit::Operation;

use super::{
    POLICY_PARAMETER, ParsedPolicy, check_policy_or_group_name,
    holders::{PolicyHolder, check_policy_count},
};
use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
    },
    decision::{DecisionOutcome, DecisionReader, ReadOutcome, or_refuse, or_return},
    decision_context::DecisionContext,
    errors::Refusal,
    events::EventDraft,
    rows::{
        InlinePolicy,
        read::ReadError,
        tables::{RowId, RowTable},
    },
};

/// Identifies an inline policy by its holder and its name. Deliberately not `Debug`.
pub struct InlinePolicyName {
    /// The user, role or group in which the inline policy is embedded.
    holder: PolicyHolder,
    name: String,
}

impl InlinePolicyName {
    /// Validates the holder and the policy name of a request.
    pub fn new(holder: &str, name: String) -> Result<Self, Refusal> {
        check_policy_or_group_name("policy_name", &name)?;
        Ok(Self { holder: PolicyHolder::parse("holder", holder)?, name })
    }
}

/// Returns the row id of an inline policy. `owner` is the row id of its principal or group.
pub(crate) fn inline_policy_row(ctx: &DecisionContext<'_>, owner: RowId, name: &str) -> RowId {
    // The separator is unambiguous, because no policy name contains a slash.
    ctx.index.row_id_for_name(
        RowTable::InlinePolicies,
        &[name.as_bytes(), b"/", owner.as_bytes()].concat(),
    )
}

/// Returns the JSON document of an inline policy.
pub fn get_inline_policy(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    InlinePolicyName { holder, name }: &InlinePolicyName,
) -> ReadOutcome<String> {
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let (holder, _) = or_return!(holder.find_permitted(
        &mut reader,
        caller,
        Operation::GetInlinePolicy.into()
    )?);
    let found = reader.find::<InlinePolicy>(inline_policy_row(ctx, holder.row_id(ctx), name))?;
    Ok(found.map(|policy| policy.text.clone()).ok_or(Refusal::InlinePolicyNotFound))
}

/// Creates or replaces an inline policy, or deletes it if no document is given. Returns advice for
/// the author.
pub fn set_inline_policy(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    InlinePolicyName { holder, name }: &InlinePolicyName,
    parsed_policy: Option<&ParsedPolicy>,
) -> Result<DecisionOutcome<Vec<String>>, ReadError> {
    let operation = if parsed_policy.is_some() {
        Operation::PutInlinePolicy
    } else {
        Operation::DeleteInlinePolicy
    };
    let event = EventDraft::by_caller(caller, operation).parameter(POLICY_PARAMETER, name);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let holder = holder.find_permitted(&mut reader, caller, operation.into())?;
    let (holder, proof) = or_refuse!(reader, event, holder);
    let event = holder.add_to_event(event);
    let row = inline_policy_row(ctx, holder.row_id(ctx), name);
    let before = reader.find::<InlinePolicy>(row)?;

    let mut rules = holder.attached_policies();
    let advice = match parsed_policy {
        Some(parsed_policy) => {
            rules.inline.insert(name.clone());
            let before = before.as_ref().map(|before| &before.document);
            parsed_policy.check_for_cluster(ctx, &holder.label(), before)?
        }
        None if rules.inline.remove(name) => Ok(Vec::new()),
        None => Err(Refusal::InlinePolicyNotFound),
    };
    let advice = or_refuse!(reader, event, advice);
    or_refuse!(reader, event, check_policy_count(&rules));
    let request = ChangeRequest::new(operation)
        .with("policy", name)
        .with("holder", holder.label())
        .with_each("document", parsed_policy.map(|parsed_policy| &parsed_policy.text));
    or_refuse!(reader, event, require_approval(&mut reader, caller, request)?);

    let mut writer = reader.finish_reading(proof);
    holder.write_attached_policies(&mut writer, ctx, rules);
    match parsed_policy.cloned() {
        Some(ParsedPolicy { text, document }) => {
            let label = format!("{name}, inline in {}", holder.label());
            writer.put(
                row,
                InlinePolicy { account: ctx.cluster.account.clone(), label, text, document },
            );
        }
        None => writer.delete(RowTable::InlinePolicies, row),
    }
    Ok(writer.allow(event, advice))
}
