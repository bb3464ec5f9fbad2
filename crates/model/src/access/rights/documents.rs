//! Decisions by policies: those of the principal and its groups, that of the key, and grants.

use std::{
    cell::RefCell,
    slice,
    sync::{Arc, LazyLock, PoisonError, RwLock},
};

use strongroom_audit::Operation;
use strongroom_base::AccountId;
use strongroom_policy::{
    self as policy, Action, Caller, Decision, Denial, Document, Kind, MANAGED, Needs, Policies,
    Request, Source, decide, default_key_policy, needs,
};

use super::{Ask, Target, known::Known};
use crate::{
    Role,
    access::{
        Authenticated, Login,
        grants::grants_of,
        policies::{PolicyName, group_row},
    },
    cluster::{Cluster, partition::Partition},
    decision::Reading,
    errors::Refusal,
    rows::{
        Group, Key, KeyPolicy, Policy,
        read::{Found, ReadError},
        tables::RowId,
    },
};

/// Whether an operation is about keys, and not about the cluster or about access.
pub(super) fn is_about_keys(operation: Operation) -> bool {
    let about_access = matches!(operation, Operation::GetKeyPolicy | Operation::PutKeyPolicy);
    let of_kms = |action: &Action| action.name().starts_with("kms:");
    !about_access
        && matches!(needs(operation.name()), Some(Needs::Actions(all)) if all.iter().any(of_kms))
}

/// Whether policies allow the caller to do something; `denial` is what counts as a denial.
pub(super) fn judge(
    reading: &mut Reading<'_>,
    caller: &Authenticated,
    ask: Ask<'_>,
    target: Target<'_>,
    denial: fn(&Weighed<'_>) -> Option<Box<str>>,
) -> Result<Result<(), Refusal>, ReadError> {
    let Some(Needs::Actions(actions)) = needs(ask.operation.name()) else {
        return Ok(Err(Refusal::AccessDenied { role: caller.role, operation: ask.operation }));
    };
    let actions = ask.action.as_ref().map_or(actions, slice::from_ref);
    let documents = Documents::of(reading, caller)?;
    for action in actions {
        let message = documents.weigh(reading, caller, ask, (*action, target), denial)?;
        if let Some(message) = message {
            return Ok(Err(Refusal::NotAuthorised { operation: ask.operation, message }));
        }
    }
    Ok(Ok(()))
}

/// The ARNs by which policies and grants name a caller.
pub(crate) struct CallerNames {
    /// Of its user or role.
    principal: String,
    /// Of its session.
    session: Option<String>,
    /// Name and ARN of the identity provider of its token.
    provider: Option<(String, String)>,
}

impl CallerNames {
    /// Those of `by`.
    pub(crate) fn of(cluster: &Cluster, by: &Authenticated) -> Self {
        Self {
            principal: cluster.principal_arn(by.principal.kind, &by.principal.name),
            session: by.session().map(|_| by.arn(cluster)),
            provider: match &by.login {
                Login::WebIdentity(identity) => {
                    let name = identity.provider.clone();
                    let arn = cluster.identity_arn(&format!("oidc-provider/{name}"));
                    Some((name, arn))
                }
                _ => None,
            },
        }
    }

    /// The caller, as policies see it.
    pub(crate) fn caller(&self) -> Caller<'_> {
        match (&self.session, &self.provider) {
            (_, Some((provider, arn))) => Caller::WebIdentity { provider, arn },
            (Some(session), None) => Caller::RoleSession { role: &self.principal, session },
            (None, None) => Caller::User { arn: &self.principal },
        }
    }
}

/// The identity-based policies of a caller.
pub(crate) struct Documents {
    names: CallerNames,
    identity: Vec<Text>,
    boundary: Option<Text>,
}

/// A policy that was read.
enum Text {
    Own(Found<Policy>),
    Managed(&'static Managed),
}

/// A policy that every cluster has, with its name in this crate.
struct Managed {
    name: String,
    document: Document,
}

impl Text {
    fn read(reading: &mut Reading<'_>, name: &str) -> Result<Self, ReadError> {
        match managed(name) {
            Some(managed) => Ok(Self::Managed(managed)),
            None => reading.must_find(PolicyName::row_of(reading.basis, name)).map(Self::Own),
        }
    }

    fn source(&self) -> Source<'_> {
        match self {
            Self::Own(policy) => Source { name: &policy.name, document: &policy.document },
            Self::Managed(managed) => Source { name: &managed.name, document: &managed.document },
        }
    }
}

fn managed(name: &str) -> Option<&'static Managed> {
    static ALL: LazyLock<Vec<Managed>> = LazyLock::new(|| {
        let read = |managed: &policy::Managed| Managed {
            name: format!("{}{}", PolicyName::MANAGED, managed.name),
            document: managed.document(),
        };
        MANAGED.iter().map(read).collect()
    });
    ALL.iter().find(|managed| managed.name == name)
}

/// The rights of a fixed role, as a policy.
fn of_role(role: Role) -> Option<&'static Managed> {
    managed(match role {
        Role::Administrator => "strongroom/AdministratorRole",
        Role::User => "strongroom/UserRole",
        Role::Auditor => "strongroom/AuditorRole",
        Role::Policy => return None,
    })
}

/// The policy of keys that have none of their own.
fn default_document(cluster: &Cluster) -> Arc<Document> {
    type Known = (Partition, AccountId, Arc<Document>);
    static KNOWN: RwLock<Option<Known>> = RwLock::new(None);
    let known = KNOWN.read().unwrap_or_else(PoisonError::into_inner);
    if let Some((partition, account, document)) = &*known
        && (partition, account) == (&cluster.partition, &cluster.account)
    {
        return Arc::clone(document);
    }
    drop(known);
    let text = default_key_policy(cluster.partition.as_str(), cluster.account.as_str());
    let document = Document::parse(Kind::Key, text.as_bytes()).expect("it is that of AWS KMS");
    let document = Arc::new(document);
    let known = (cluster.partition.clone(), cluster.account.clone(), Arc::clone(&document));
    *KNOWN.write().unwrap_or_else(PoisonError::into_inner) = Some(known);
    document
}

/// A decision, with everything that it is based on.
pub(crate) struct Weighed<'a> {
    /// The request.
    pub(crate) request: Request<'a>,
    /// The policies that were compared.
    pub(crate) policies: Policies<'a>,
    /// The decision.
    pub(crate) decision: Decision<'a>,
    /// The same request for a key or role that does not exist.
    unknown: Request<'a>,
    /// The policy that such a key would have; a role that does not exist has none.
    default: Option<Source<'a>>,
}

impl Weighed<'_> {
    /// The message for the caller, in the words of AWS; `None` if the request is allowed. If the caller
    /// could not use a key of which it knows nothing, the words are those for such a key.
    pub(crate) fn denial(&self) -> Option<Box<str>> {
        let denial = self.decision.denial()?;
        let policies = Policies { resource: self.default, grants: &[], ..self.policies };
        let denial = decide(&self.unknown, &policies).denial().unwrap_or(denial);
        Some(denial.message(&self.unknown).to_string().into())
    }

    /// The same, only if a statement denies the request.
    pub(crate) fn explicit_denial(&self) -> Option<Box<str>> {
        let denial = self.decision.denial()?;
        let is_explicit = matches!(denial, Denial::Explicit { .. });
        is_explicit.then(|| denial.message(&self.request).to_string().into())
    }
}

impl Documents {
    /// Reads the policies of a caller.
    pub(crate) fn of(reading: &mut Reading<'_>, caller: &Authenticated) -> Result<Self, ReadError> {
        let rules = &caller.attachments.rules;
        let mut identity: Vec<Text> = of_role(caller.role).map(Text::Managed).into_iter().collect();
        for name in &rules.policies {
            identity.push(Text::read(reading, name)?);
        }
        for group in &rules.groups {
            let group = reading.must_find::<Group>(group_row(reading.basis, group))?;
            for name in &group.policies {
                identity.push(Text::read(reading, name)?);
            }
        }
        let boundary = rules.boundary.as_ref().map(|name| Text::read(reading, name)).transpose()?;
        let names = CallerNames::of(reading.basis.cluster, caller);
        Ok(Self { names, identity, boundary })
    }

    /// Whether a token with the caller's role can do this at all.
    pub(crate) fn role_allows(
        reading: &mut Reading<'_>,
        caller: &Authenticated,
        target: (Action, Target<'_>),
    ) -> Result<bool, ReadError> {
        let Some(role) = of_role(caller.role) else { return Ok(true) };
        let names = CallerNames::of(reading.basis.cluster, caller);
        let documents = Self { names, identity: vec![Text::Managed(role)], boundary: None };
        // Neither the key's own policy nor its grants have a part in this.
        let key = match target.1 {
            Target::Key(key) => Some(Key { has_policy: false, has_grants: false, ..key.clone() }),
            _ => None,
        };
        let target = (target.0, key.as_ref().map_or(target.1, Target::Key));
        let ask = Operation::SimulatePrincipalPolicy.into();
        documents.weigh(reading, caller, ask, target, |weighed| weighed.decision.is_allowed())
    }

    /// Decides about one action, and tells the result to `tell`.
    pub(crate) fn weigh<R>(
        &self,
        reading: &mut Reading<'_>,
        by: &Authenticated,
        ask: Ask<'_>,
        (action, target): (Action, Target<'_>),
        tell: impl FnOnce(&Weighed<'_>) -> R,
    ) -> Result<R, ReadError> {
        let cluster = reading.basis.cluster;
        let (key, resource) = match target {
            Target::Account => (None, "*".to_owned()),
            Target::Key(key) => (Some(key), cluster.arn(key.id)),
            Target::Missing(reference) => (None, reference.arn(cluster)),
            Target::Alias(name) => (None, cluster.alias_arn(name.as_str())),
            Target::Role { arn, .. } | Target::Object { arn, .. } => (None, arn.to_owned()),
        };
        let shown = ask.alias.map(|alias| cluster.alias_arn(alias));
        let own = match key {
            Some(key) if key.has_policy => {
                Some(reading.must_find::<KeyPolicy>(RowId::key(key.id))?)
            }
            _ => None,
        };
        let default = default_document(cluster);
        let default = Source { name: "the default key policy", document: &default };
        let own = own.as_ref();
        let own = own.map(|own| Source { name: "the key policy", document: &own.document });
        let (resource_policy, default) = match target {
            Target::Role { trust, .. } => {
                (trust.map(|document| Source { name: "the trust policy", document }), None)
            }
            Target::Object { policy, .. } => {
                let own = policy.map(|document| Source { name: "the bucket policy", document });
                (own, own)
            }
            _ => (Some(own.unwrap_or(default)), Some(default)),
        };
        let session = by.session().and_then(|session| session.policy.as_ref());
        let session = session.map(|document| Source { name: "the session policy", document });
        let identity: Vec<Source<'_>> = self.identity.iter().map(Text::source).collect();
        let policies = Policies {
            identity: &identity,
            boundary: self.boundary.as_ref().map(Text::source),
            session: session.as_slice(),
            resource: resource_policy,
            grants: &[],
        };

        let (reading, failure) = (RefCell::new(reading), RefCell::new(None));
        let caller = self.names.caller();
        let known = Known { reading: &reading, by, caller, ask, key, failure: &failure };
        let request = Request { caller, action, resource: &resource, values: &known };
        let blank = Known { key: None, ..known };
        let resource = shown.as_deref().unwrap_or(&resource);
        let unknown = Request { resource, values: &blank, ..request };
        let mut decision = decide(&request, &policies);
        // A grant only allows. So grants are read only if nothing else allows the request.
        let grants = match key {
            Some(key) if key.has_grants && !decision.is_allowed() => {
                grants_of(&mut reading.borrow_mut(), key.id, caller)?
            }
            _ => Vec::new(),
        };
        let rules = grants.iter().flat_map(|grantee| &grantee.grants).map(|grant| &grant.rule);
        // A grant allows only further grants that allow no more than it does itself.
        let covers = |rule: &&policy::Grant| ask.grant.is_none_or(|grant| rule.covers(grant));
        let grants: Vec<&policy::Grant> = rules.filter(covers).collect();
        let policies = Policies { grants: &grants, ..policies };
        if !grants.is_empty() {
            decision = decide(&request, &policies);
        }
        let told = tell(&Weighed { request, policies, decision, unknown, default });
        match failure.into_inner() {
            Some(error) => Err(error),
            None => Ok(told),
        }
    }
}
