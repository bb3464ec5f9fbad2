//! Says what a principal may do, and why: with the same code that decides about its calls.

use std::{net::IpAddr, sync::Arc};

use strongroom_audit::Operation;
use strongroom_crypto::Context;
use strongroom_policy::{self as policy, Action, Resource, trace};

use crate::{
    Role,
    access::{
        Authenticated, Login,
        principals::{PrincipalReference, find_principal},
        rights::{Ask, Detail, Documents, Target, role_decides, view},
        sessions::{Session, find_role},
    },
    decision::{Basis, Reading, Viewed},
    errors::{Problem, Refusal},
    keys::KeyReference,
    rows::{Key, PrincipalKind, read::ReadSet, tables::RowId},
};

/// A call that nobody makes.
pub struct Simulate {
    principal: PrincipalReference,
    role: Role,
    actions: Vec<Action>,
    key: Option<KeyReference>,
    context: Arc<Context>,
    address: Option<IpAddr>,
    values: Vec<(policy::Key, String, String)>,
    assumed: Option<PrincipalReference>,
    object: Option<String>,
}

impl Simulate {
    /// Takes a principal with a token of this role, and the names of the actions, such as
    /// `kms:Decrypt`.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`] if an action does not exist.
    pub fn new(
        principal: PrincipalReference,
        role: Role,
        actions: &[String],
    ) -> Result<Self, Refusal> {
        let field = "actions";
        if actions.is_empty() {
            return Err(Refusal::invalid(field, Problem::Missing));
        }
        let max = Action::ALL.len();
        if actions.len() > max {
            return Err(Refusal::invalid(field, Problem::TooLong { max, unit: "items" }));
        }
        let problem = Problem::Malformed("names of actions, such as kms:Decrypt");
        let actions = actions.iter().map(|name| Action::from_name(name));
        let actions = actions.collect::<Option<_>>().ok_or(Refusal::invalid(field, problem))?;
        let (key, context, address, values) = (None, Arc::default(), None, Vec::new());
        Ok(Self {
            principal,
            role,
            actions,
            key,
            context,
            address,
            values,
            assumed: None,
            object: None,
        })
    }

    /// The same with a key, from an address, under an encryption context, and with further values of
    /// condition keys, such as `kms:MessageType`.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`] if a condition key does not exist.
    pub fn with(
        self,
        key: Option<KeyReference>,
        address: Option<IpAddr>,
        context: Arc<Context>,
        values: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, Refusal> {
        let problem = Problem::Malformed("condition keys, such as kms:MessageType");
        let value = |(name, value): (String, String)| match policy::Key::parse(&name) {
            (policy::Key::Unknown, _) => Err(Refusal::invalid("values", problem)),
            (key, rest) => Ok((key, rest.to_owned(), value)),
        };
        let values = values.into_iter().map(value).collect::<Result<_, _>>()?;
        Ok(Self { key, context, address, values, ..self })
    }

    /// The same, about the bucket or object with this ARN, unless it is empty.
    #[must_use]
    pub fn about_object(self, arn: String) -> Self {
        Self { object: Some(arn).filter(|arn| !arn.is_empty()), ..self }
    }

    /// The same, about assuming a role.
    #[must_use]
    pub fn assuming(self, role: PrincipalReference) -> Self {
        Self { assumed: Some(role), ..self }
    }
}

/// The decision about one action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Simulated {
    /// The action.
    pub action: &'static str,
    /// Whether it is allowed.
    pub allowed: bool,
    /// Which statements decided, or what is missing.
    pub reason: String,
    /// What the caller would read; `None` if it is allowed.
    pub message: Option<Box<str>>,
    /// What each statement says about it.
    pub statements: Vec<String>,
}

/// Says what a principal may do, and why.
///
/// # Errors
///
/// [`ReadError`](crate::ReadError) if a row can't be read.
pub fn simulate(
    basis: &Basis<'_>,
    caller: &Authenticated,
    request: &Simulate,
) -> Viewed<Vec<Simulated>> {
    view(basis, caller, Operation::SimulatePrincipalPolicy, || {
        let mut reading = Reading::by_itself(basis);
        let Some(principal) = find_principal(&mut reading, &request.principal)? else {
            return Ok(Err(Refusal::PrincipalNotFound));
        };
        let login = match principal.kind {
            PrincipalKind::User => Login::Certificate,
            PrincipalKind::Role => Login::Session(Session::simulated(basis.cluster_time)),
        };
        let by = Authenticated {
            login,
            role: request.role,
            expires: None,
            sole_holder: true,
            attachments: reading.must_find(RowId::principal(principal.id))?,
            principal,
            address: request.address,
            via: None,
            reads: ReadSet::default(),
        };
        let assumed = match &request.assumed {
            Some(role) => match find_role(&mut reading, role)? {
                Some(found) => Some(found),
                None => return Ok(Err(Refusal::PrincipalNotFound)),
            },
            None => None,
        };
        let assumed = assumed.as_ref().map(|found| (found.arn(basis), &found.trust.document));
        let key = match &request.key {
            Some(reference) => match reading.resolve(reference)? {
                Ok(id) => reading.find::<Key>(RowId::key(id))?,
                Err(refusal) => return Ok(Err(refusal)),
            },
            None => None,
        };
        let documents = Documents::of(&mut reading, &by)?;
        let values = request.values.iter();
        let values = values.map(|(key, name, value)| {
            let value = value.as_str().into();
            Detail { key: *key, name, value }
        });
        let details: Vec<_> = values.collect();
        let alias = request.key.as_ref().and_then(KeyReference::alias).map(|alias| alias.as_str());
        let context = Some(&*request.context);
        let operation = Operation::SimulatePrincipalPolicy;
        let ask = Ask { alias, context, details: &details, ..operation.into() };
        let mut all = Vec::with_capacity(request.actions.len());
        for action in &request.actions {
            let target = match (&key, &request.key) {
                _ if action.resource() == Resource::Any => Target::Account,
                _ if action.resource() == Resource::Role => match &assumed {
                    Some((arn, trust)) => Target::Role { arn, trust: Some(*trust) },
                    None => return Ok(Err(Refusal::invalid("assumed_role", Problem::Missing))),
                },
                _ if action.resource() == Resource::Object => match &request.object {
                    Some(arn) => Target::Object { arn, policy: None },
                    None => return Ok(Err(Refusal::invalid("resource_arn", Problem::Missing))),
                },
                (Some(key), _) => Target::Key(key),
                (None, Some(reference)) => Target::Missing(reference),
                (None, None) => {
                    return Ok(Err(Refusal::invalid("key_id", Problem::Missing)));
                }
            };
            // Whoever may assume a role is for the trust policy alone to say, and the caller's own policies.
            let is_about_role = action.resource() == Resource::Role;
            if !is_about_role && !Documents::role_allows(&mut reading, &by, (*action, target))? {
                let reason = format!("denied: a token with the role {} can't do it", by.role);
                let (action, allowed, message) = (action.name(), false, None);
                all.push(Simulated { action, allowed, reason, message, statements: Vec::new() });
                continue;
            }
            let name = action.name().split_once(':').map_or("", |(_, name)| name);
            let operation = Operation::from_name(name).filter(|_| by.role != Role::Policy);
            if operation.is_some_and(|operation| role_decides(&by, operation, target)) {
                let reason = format!("allowed by the role {} of the token", by.role);
                let (action, allowed, message) = (action.name(), true, None);
                all.push(Simulated { action, allowed, reason, message, statements: Vec::new() });
                continue;
            }
            let told = documents.weigh(&mut reading, &by, ask, (*action, target), |weighed| {
                let findings = trace(&weighed.request, &weighed.policies);
                Simulated {
                    action: action.name(),
                    allowed: weighed.decision.is_allowed(),
                    reason: weighed.decision.to_string(),
                    message: weighed.denial(),
                    statements: findings.iter().map(ToString::to_string).collect(),
                }
            })?;
            all.push(told);
        }
        Ok(Ok(all))
    })
}
