//! Policy simulation: reports what a principal may do and why, using the same code that checks real
//! requests.

mod request;

use std::{net::IpAddr, sync::Arc};

use strongroom_audit::Operation;
use strongroom_crypto::Context;
use strongroom_policy::{self as policy, Action};

use self::request::ResolvedSimulation;
pub(crate) use self::request::operation_of;
use crate::{
    Role,
    access::{
        AuthenticatedCaller, LoginMethod,
        entities::permitted_principal,
        iam::permit_undelegated,
        principals::PrincipalReference,
        rights::{AccessRequest, DraftPolicies, permitted_key},
        sessions::Session,
        trust::get_role,
    },
    decision::{DecisionReader, ReadOutcome, or_return},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    references::KeyReference,
    rows::{
        Principal, PrincipalAttachments, PrincipalKind,
        read::{FoundRow, ReadSet},
        tables::RowId,
    },
};

/// A hypothetical request whose permissions are to be simulated.
pub struct SimulationInput {
    /// The user or role whose permissions are simulated.
    principal: PrincipalReference,
    /// The fixed role of the simulated token, or `None` to try every kind of credential that the
    /// principal has.
    fixed_role: Option<Role>,
    /// The IAM actions, such as `kms:Decrypt`, to evaluate in the policy simulation.
    actions: Vec<Action>,
    /// The KMS key or alias that the simulated request names, if any.
    key: Option<KeyReference>,
    /// The encryption context of the request in a policy simulation.
    encryption_context: Arc<Context>,
    /// The source IP address of the request in a policy simulation.
    address: Option<IpAddr>,
    /// Further values for policy conditions: the condition key, the variable suffix of its name,
    /// and the value.
    condition_values: Vec<(policy::Key, String, String)>,
    /// The IAM role that the simulated request tries to assume.
    assumed_role: Option<PrincipalReference>,
    /// The ARN of the bucket, object or IAM entity that the simulated request is about.
    resource_arn: Option<String>,
    /// Unsaved policies that the simulation treats as if they were in force.
    drafts: DraftPolicies,
}

impl SimulationInput {
    /// Creates a simulation of `actions`, such as `kms:Decrypt`, for a principal. With `fixed_role`, the
    /// principal uses a token of that fixed role. Without it, every kind of credential that the
    /// principal has is tried.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`] if an action does not exist.
    pub fn new(
        principal: PrincipalReference,
        fixed_role: Option<Role>,
        actions: &[String],
    ) -> Result<Self, Refusal> {
        let field = "actions";
        if actions.is_empty() {
            return Err(Refusal::invalid(field, FieldProblem::Missing));
        }
        let max = Action::ALL.len();
        if actions.len() > max {
            return Err(Refusal::invalid(field, FieldProblem::TooLong { max, unit: "items" }));
        }
        let problem = FieldProblem::Malformed("names of actions, such as kms:Decrypt");
        let actions = actions.iter().map(|name| Action::from_name(name));
        let actions = actions.collect::<Option<_>>().ok_or(Refusal::invalid(field, problem))?;
        let (key, encryption_context, address, condition_values) =
            (None, Arc::default(), None, Vec::new());
        Ok(Self {
            principal,
            fixed_role,
            actions,
            key,
            encryption_context,
            address,
            condition_values,
            assumed_role: None,
            resource_arn: None,
            drafts: DraftPolicies::default(),
        })
    }

    /// Sets the simulated request's key, source address, encryption context, and values of further
    /// condition keys such as `kms:MessageType`.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`] if a condition key does not exist.
    pub fn with_request_values(
        self,
        key: Option<KeyReference>,
        address: Option<IpAddr>,
        encryption_context: Arc<Context>,
        condition_values: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, Refusal> {
        let problem = FieldProblem::Malformed("condition keys, such as kms:MessageType");
        let value = |(name, value): (String, String)| match policy::Key::parse(&name) {
            (policy::Key::Unknown, _) => Err(Refusal::invalid("values", problem)),
            (key, rest) => Ok((key, rest.to_owned(), value)),
        };
        let condition_values = condition_values.into_iter().map(value).collect::<Result<_, _>>()?;
        Ok(Self { key, encryption_context, address, condition_values, ..self })
    }

    /// Sets the ARN of the bucket, object or IAM entity that the simulated request is about. An
    /// empty ARN means none.
    #[must_use]
    pub fn with_resource_arn(self, arn: String) -> Self {
        Self { resource_arn: Some(arn).filter(|arn| !arn.is_empty()), ..self }
    }

    /// Adds an unsaved identity-based policy and an unsaved key policy to the simulation. Either
    /// can be empty.
    pub fn with_drafts(self, name: &str, identity: &str, key: &str) -> Result<Self, Refusal> {
        let parse = |kind, text: &str| {
            let document =
                (!text.is_empty()).then(|| policy::PolicyDocument::parse(kind, text.as_bytes()));
            document.transpose().map_err(|error| Refusal::from_policy_parse_error(&error))
        };
        let name = if name.is_empty() { "the draft" } else { name };
        let drafts = DraftPolicies {
            identity: parse(policy::PolicyKind::Managed, identity)?
                .map(|it| Arc::new((name.to_owned(), it))),
            key: parse(policy::PolicyKind::Key, key)?.map(Arc::new),
        };
        Ok(Self { drafts, ..self })
    }

    /// Sets the role that the simulated request tries to assume.
    #[must_use]
    pub fn with_assumed_role(self, role: PrincipalReference) -> Self {
        Self { assumed_role: Some(role), ..self }
    }
}

/// The result of simulating one action, with its explanation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SimulatedAction {
    /// The action's name, such as `kms:Decrypt`.
    pub action: &'static str,
    /// Whether the action is allowed with at least one of the principal's kinds of credential.
    pub allowed: bool,
    /// Names the statements that decided the result, or what is missing.
    pub reason: String,
    /// The denial message that the caller would get, or `None` if the action is allowed.
    pub message: Option<Box<str>>,
    /// The finding for each policy statement.
    pub statements: Vec<String>,
    /// The access paths that allow the action, including those that would apply only with other
    /// request values.
    pub access_paths: Vec<String>,
}

/// Simulates a principal's request, and reports for each action whether it would be allowed and
/// why.
pub fn simulate(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &SimulationInput,
) -> ReadOutcome<Vec<SimulatedAction>> {
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let access_request =
        AccessRequest::new(Operation::SimulatePrincipalPolicy, Action::IamSimulatePrincipalPolicy);
    let (principal, _) = or_return!(permitted_principal(
        &mut reader,
        caller,
        access_request,
        None,
        &request.principal
    )?);

    // The result also reveals something about the resource. A caller who may not simulate every
    // principal therefore needs permission to read the resource.
    if let Err(refusal) = permit_undelegated(&mut reader, caller, access_request.operation)? {
        if request.resource_arn.as_ref().is_some_and(|arn| arn.contains(":iam:")) {
            return Ok(Err(refusal));
        }
        if let Some(key) = &request.key {
            or_return!(permitted_key(&mut reader, caller, Operation::GetKeyPolicy.into(), key)?);
        }
        if let Some(role) = &request.assumed_role {
            or_return!(get_role(ctx, caller, role)?);
        }
    }
    simulate_for(ctx, &principal, request)
}

/// Runs a simulation for `principal`, ignoring the principal named in `request`. Does not check the
/// caller's access.
pub(crate) fn simulate_for(
    ctx: &DecisionContext<'_>,
    principal: &FoundRow<Principal>,
    request: &SimulationInput,
) -> ReadOutcome<Vec<SimulatedAction>> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let attachments = reader.must_find::<PrincipalAttachments>(RowId::principal(principal.id))?;
    let resolved = match ResolvedSimulation::resolve(&mut reader, request)? {
        Ok(resolved) => resolved,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let credentials = match request.fixed_role {
        Some(role) => vec![(role, String::new())],
        None => credential_kinds(principal, &attachments),
    };
    let mut results = Vec::with_capacity(request.actions.len());
    for action in &request.actions {
        let mut decisions = Vec::with_capacity(credentials.len());
        for (role, prefix) in &credentials {
            let caller = simulated_caller(
                ctx,
                (principal, &attachments),
                *role,
                Session::SIMULATED_NAME,
                request.address,
            );
            match resolved.simulate_action(ctx, &caller, *action)? {
                Ok(result) => decisions.push((prefix.as_str(), result)),
                Err(refusal) => return Ok(Err(refusal)),
            }
        }
        results.push(combine_results(decisions));
    }
    Ok(Ok(results))
}

/// Returns the kinds of credential that a principal has: for each, its fixed role and a prefix for
/// its explanations, such as "with an access key: ".
pub(crate) fn credential_kinds(
    principal: &Principal,
    attachments: &PrincipalAttachments,
) -> Vec<(Role, String)> {
    let token = |role: Role| format!("a token of the role {role}");
    let fixed = attachments.roles().filter(|role| *role != Role::Policy);
    let mut kinds: Vec<_> = fixed.map(|role| (role, format!("with {}: ", token(role)))).collect();
    let by_policies = [
        attachments.attached_since(Role::Policy).map(|_| token(Role::Policy)),
        (!principal.access_keys.is_empty()).then(|| "an access key".to_owned()),
        principal.certificate_login.then(|| "a client certificate".to_owned()),
    ];
    let by_policies: Vec<_> = by_policies.into_iter().flatten().collect();
    if !by_policies.is_empty() {
        kinds.push((Role::Policy, format!("with {}: ", by_policies.join(" or "))));
    } else if kinds.is_empty() {
        // This is a role, or a user whose policies are being tested before it gets any credentials.
        kinds.push((Role::Policy, String::new()));
    }
    kinds
}

/// Builds a fictitious authenticated caller for a simulation. If the principal is a role, `role` is
/// the fixed role of the token that started the session.
pub(crate) fn simulated_caller(
    ctx: &DecisionContext<'_>,
    (principal, attachments): (&FoundRow<Principal>, &FoundRow<PrincipalAttachments>),
    role: Role,
    session_name: &str,
    address: Option<IpAddr>,
) -> AuthenticatedCaller {
    let now = ctx.cluster_time;
    let (login, role, issued) = match principal.kind {
        PrincipalKind::User => (LoginMethod::Certificate, role, None),
        PrincipalKind::Role => {
            let session =
                Session::simulated(session_name, now, Some(role).filter(|it| *it != Role::Policy));
            (LoginMethod::Session(session), Role::Policy, Some(now))
        }
    };
    AuthenticatedCaller {
        login,
        role,
        expires: None,
        issued,
        sole_holder: true,
        principal: principal.clone(),
        attachments: attachments.clone(),
        address,
        via_service: None,
        iam_call: None,
        is_over_refusal_budget: false,
        approval: <_>::default(),
        reads: ReadSet::default(),
    }
}

/// Merges the results for each kind of credential into one. Results that allow the action come
/// first.
fn combine_results(mut results: Vec<(&str, SimulatedAction)>) -> SimulatedAction {
    results.sort_by_key(|(_, result)| !result.allowed);
    let reasons = results.iter().map(|(prefix, result)| format!("{prefix}{}", result.reason));
    let reason = reasons.collect::<Vec<_>>().join(". And ");
    let statements = results.iter().flat_map(|(prefix, result)| {
        let prefix = if results.len() > 1 { *prefix } else { "" };
        result.statements.iter().map(move |statement| format!("{prefix}{statement}"))
    });
    let statements = statements.collect();
    let access_paths = results.iter().flat_map(|(credential_prefix, result)| {
        result.access_paths.iter().map(move |prefix| format!("{credential_prefix}{prefix}"))
    });
    let access_paths = access_paths.collect();
    SimulatedAction { reason, statements, access_paths, ..results.swap_remove(0).1 }
}
