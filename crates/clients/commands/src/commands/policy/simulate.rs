//! `strongroom policy simulate`: shows whether a user or role would be allowed certain actions, and
//! why.

use clap::Args;
use serde::Serialize;
use strongroom_admin_workflows::effective_access;
use strongroom_client::proto::{Role, SimulatePrincipalPolicyRequest, SimulatedDecision};

use crate::{
    connect::CommandSession, context, names::RoleArg, output::CellTone, progress::with_spinner,
};

#[derive(Args)]
#[command(after_help = "\
Example:
  strongroom policy simulate shop kms:Decrypt --key-id alias/orders --context tenant=a")]
pub(crate) struct SimulateArgs {
    /// Name or id of the user; role/NAME is a role
    user: String,
    /// Actions, such as kms:Decrypt
    #[arg(value_name = "ACTION", required = true)]
    actions: Vec<String>,
    /// Key id, key ARN, alias, or alias ARN
    #[arg(long, value_name = "KEY", default_value = "")]
    key_id: String,
    /// Fixed role of the token that the user calls with [default: every way in that the user has]
    #[arg(long, value_name = "ROLE")]
    role: Option<RoleArg>,
    /// Encryption context; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = context::parse_key_value_pair)]
    context: Vec<(String, String)>,
    /// Role to assume, for the action sts:AssumeRole
    #[arg(long, value_name = "ROLE", default_value = "")]
    assumed_role: String,
    /// ARN of the bucket or object, for S3 actions. Bucket policies are not evaluated
    #[arg(long, value_name = "ARN", default_value = "")]
    resource_arn: String,
    /// IP address from which the user calls
    #[arg(long, value_name = "IP", default_value = "")]
    source_address: String,
    /// Value of another condition key, such as kms:MessageType=RAW; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = context::parse_key_value_pair)]
    value: Vec<(String, String)>,
    /// Also show how each statement affects the decision
    #[arg(long)]
    statements: bool,
    /// Simulate as if this draft policy were also attached to the user
    #[arg(long, value_name = "FILE")]
    draft: Option<std::path::PathBuf>,
    /// Use the draft in place of the user's policy with this name
    #[arg(long, value_name = "NAME", requires = "draft")]
    draft_name: Option<String>,
    /// Simulate with this draft key policy in place of the key's own
    #[arg(long, value_name = "FILE", requires = "key_id")]
    draft_key_policy: Option<std::path::PathBuf>,
}

/// Whether one action would be allowed and why, in the JSON output of `strongroom policy simulate`.
#[derive(Serialize)]
struct SimulatedDecisionView<'a> {
    /// The IAM action that was simulated, such as `kms:Decrypt`.
    action: &'a str,
    allowed: bool,
    /// Why the simulated action is allowed or denied.
    reason: &'a str,
    /// The error message that a real request would get, if the action is denied.
    #[serde(skip_serializing_if = "str::is_empty")]
    message: &'a str,
    /// How each policy statement affects the simulated action. Included only with `--statements`.
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    statements: &'a [String],
}

/// Runs `strongroom policy simulate`: prints whether a user or role would be allowed each action,
/// and why.
pub(super) async fn run(args: SimulateArgs, session: &CommandSession) -> anyhow::Result<()> {
    /// The JSON output of `strongroom policy simulate`.
    #[derive(Serialize)]
    struct SimulationView<'a> {
        /// For each simulated action, whether the policies allow it and why.
        decisions: Vec<SimulatedDecisionView<'a>>,
        /// What the decisions leave out: the key's state, lock-outs, credentials and steps.
        notes: Vec<String>,
    }
    let CommandSession { client, output, .. } = session;
    let read = |path: Option<std::path::PathBuf>| {
        path.map_or(Ok(String::new()), |path| super::read_document(&path))
    };
    let request = SimulatePrincipalPolicyRequest {
        principal: args.user,
        role: args.role.map_or(Role::Unspecified, Role::from).into(),
        actions: args.actions,
        key_id: args.key_id,
        encryption_context: context::to_map(&args.context)?,
        source_address: args.source_address,
        values: context::to_map(&args.value)?,
        assumed_role: args.assumed_role,
        resource_arn: args.resource_arn,
        draft_policy: read(args.draft)?,
        draft_policy_name: args.draft_name.unwrap_or_default(),
        draft_key_policy: read(args.draft_key_policy)?,
    };
    let call = client.simulate_principal_policy(request.clone());
    let response = with_spinner(*output, "asking", call).await?;
    let notes = effective_access::notes_on_simulation(session, &request, &response.decisions);
    let notes = with_spinner(*output, "asking", notes).await.unwrap_or_else(|error| {
        vec![format!("not checked: the key's state, lock-outs, credentials and steps: {error:#}")]
    });
    let view = |decision| simulated_decision_view(decision, args.statements);
    if output.is_json() {
        return output.json(&SimulationView {
            decisions: response.decisions.iter().map(view).collect(),
            notes,
        });
    }
    let mut table = output.table(["ACTION", "ALLOWED", "WHY"]);
    for decision in &response.decisions {
        let (text, tone) =
            if decision.allowed { ("yes", CellTone::Good) } else { ("no", CellTone::Bad) };
        table.add_row([
            output.cell(&decision.action, CellTone::Plain),
            output.cell(text, tone),
            output.cell(&decision.reason, CellTone::Plain),
        ]);
    }
    output.show(&table)?;
    for decision in response.decisions.iter().filter(|_| args.statements) {
        output.print_text(format!("\n{}:", decision.action))?;
        decision.statements.iter().try_for_each(|line| output.print_text(format!("  {line}")))?;
    }
    notes.iter().for_each(|note| eprintln!("note: {}", crate::output::printable(note)));
    Ok(())
}

/// Converts one result of `strongroom policy simulate` for JSON output.
fn simulated_decision_view(
    decision: &SimulatedDecision,
    with_statements: bool,
) -> SimulatedDecisionView<'_> {
    SimulatedDecisionView {
        action: &decision.action,
        allowed: decision.allowed,
        reason: &decision.reason,
        message: &decision.message,
        statements: if with_statements { &decision.statements } else { &[] },
    }
}
