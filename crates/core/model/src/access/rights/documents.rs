//! Gathers the policies that apply to a request, and evaluates them: those of the principal and its
//! groups, the resource's own policy, and grants.

use std::{
    cell::RefCell,
    sync::{Arc, LazyLock, PoisonError, RwLock},
};

use strongroom_base::AccountId;
use strongroom_policy::{
    self as policy, Action, ApplicablePolicies, MANAGED, NamedPolicy, PolicyCaller, PolicyDecision,
    PolicyDenial, PolicyDocument, PolicyKind, PolicyLayer, PolicyRequest, decide,
    default_key_policy,
};

use super::{AccessRequest, AccessTarget, condition_values::RequestConditionValues};
use crate::{
    Role,
    access::{
        AuthenticatedCaller, LoginMethod,
        policies::{PolicyName, group_row, inline::inline_policy_row},
        rights::grants::grants_for_caller,
    },
    decision::DecisionReader,
    rows::{
        Group, InlinePolicy, KeyPolicy, ManagedPolicy,
        cluster::ClusterInfo,
        partition::Partition,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// The ARNs by which policies and grants can refer to a caller.
pub(crate) struct CallerArns {
    /// The ARN of the caller's user or role.
    principal: String,
    /// The ARN of the caller's role session.
    session: Option<String>,
    /// The name and ARN of the identity provider that issued the caller's token.
    provider: Option<(String, String)>,
}

impl CallerArns {
    pub(crate) fn new(cluster: &ClusterInfo, caller: &AuthenticatedCaller) -> Self {
        Self {
            principal: cluster.principal_arn(&caller.principal),
            session: caller.session().map(|_| caller.arn(cluster)),
            provider: match &caller.login {
                LoginMethod::WebIdentity(identity) => {
                    Some((identity.provider.clone(), cluster.provider_arn(&identity.provider)))
                }
                _ => None,
            },
        }
    }

    /// Returns the caller in the form that the policy evaluator takes.
    pub(crate) fn as_policy_caller(&self) -> PolicyCaller<'_> {
        match (&self.session, &self.provider) {
            (_, Some((provider, arn))) => PolicyCaller::WebIdentity { provider, arn },
            (Some(session), None) => PolicyCaller::RoleSession { role: &self.principal, session },
            (None, None) => PolicyCaller::User { arn: &self.principal },
        }
    }
}

/// The policies that apply to a caller, whatever the resource: identity-based policies, permissions
/// boundary and session policies.
pub(crate) struct CallerPolicies {
    /// The ARNs by which policies and grants can refer to the caller.
    caller_arns: CallerArns,
    /// The identity-based policies of the caller's fixed role, principal and groups.
    identity: Vec<LoadedPolicy>,
    /// The policy that limits what the caller's other policies can allow, if it has one.
    permissions_boundary: Option<LoadedPolicy>,
    /// The named policies that limit the caller's session. Its inline session policy is in the
    /// session record instead.
    session: Vec<LoadedPolicy>,
}

/// One of a caller's policies, wherever it came from: a row, the built-in policies, or a
/// simulation's draft.
#[derive(Clone)]
pub(crate) enum LoadedPolicy {
    Stored(FoundRow<ManagedPolicy>),
    Inline(FoundRow<InlinePolicy>),
    BuiltIn(&'static ParsedBuiltInPolicy),
    Draft(Arc<(String, PolicyDocument)>),
}

/// Unsaved policy documents that a simulation treats as if they were in force.
#[derive(Clone, Default)]
pub(crate) struct DraftPolicies {
    /// A draft identity-based policy and its name. It replaces the policy with that name, or else
    /// is added to the caller's policies.
    pub(crate) identity: Option<Arc<(String, PolicyDocument)>>,
    /// An unsaved key policy that a simulation evaluates instead of the key's own.
    pub(crate) key: Option<Arc<PolicyDocument>>,
}

impl DraftPolicies {
    pub(crate) fn is_empty(&self) -> bool {
        self.identity.is_none() && self.key.is_none()
    }
}

/// A built-in policy, parsed, with its full name (`strongroom/...`).
pub(crate) struct ParsedBuiltInPolicy {
    /// The built-in policy's full name, which starts with `strongroom/`.
    name: String,
    document: PolicyDocument,
}

impl LoadedPolicy {
    /// Loads the managed policy `name` for evaluation. A simulation's draft of that name takes
    /// precedence.
    pub(crate) fn read(reader: &mut DecisionReader<'_>, name: &str) -> Result<Self, ReadError> {
        if let Some(draft) = reader.drafts.identity.as_ref().filter(|draft| draft.0 == name) {
            return Ok(Self::Draft(Arc::clone(draft)));
        }
        match find_built_in_policy(name) {
            Some(managed) => Ok(Self::BuiltIn(managed)),
            None => {
                reader.must_find(PolicyName::row_id_for_name(reader.ctx, name)).map(Self::Stored)
            }
        }
    }

    /// Loads for evaluation the inline policy `name` of the user, role or group whose row id is
    /// `owner`.
    fn read_inline(
        reader: &mut DecisionReader<'_>,
        owner: RowId,
        name: &str,
    ) -> Result<Self, ReadError> {
        reader.must_find(inline_policy_row(reader.ctx, owner, name)).map(Self::Inline)
    }

    /// Appends the policies of a user or role: the attached ones, its inline ones, and those of its groups.
    pub(crate) fn read_all(
        reader: &mut DecisionReader<'_>,
        principal: strongroom_base::PrincipalId,
        rules: &crate::rows::AttachedPolicies,
        policies: &mut Vec<Self>,
    ) -> Result<(), ReadError> {
        for name in &rules.policies {
            policies.push(Self::read(reader, name)?);
        }
        for name in &rules.inline {
            policies.push(Self::read_inline(reader, RowId::principal(principal), name)?);
        }
        for group in &rules.groups {
            Self::read_of_group(reader, group, policies)?;
        }
        Ok(())
    }

    /// Appends the inline and attached policies of the group `name` to `policies`.
    pub(crate) fn read_of_group(
        reader: &mut DecisionReader<'_>,
        name: &str,
        policies: &mut Vec<Self>,
    ) -> Result<(), ReadError> {
        let row = group_row(reader.ctx, name);
        let group = reader.must_find::<Group>(row)?;
        for name in &group.inline {
            policies.push(Self::read_inline(reader, row, name)?);
        }
        for name in &group.policies {
            policies.push(Self::read(reader, name)?);
        }
        Ok(())
    }

    /// Returns the policy's name and document, in the form that the policy evaluator takes.
    pub(crate) fn as_named_policy(&self) -> NamedPolicy<'_> {
        match self {
            Self::Stored(policy) => NamedPolicy { name: &policy.name, document: &policy.document },
            Self::Inline(policy) => NamedPolicy { name: &policy.label, document: &policy.document },
            Self::BuiltIn(managed) => {
                NamedPolicy { name: &managed.name, document: &managed.document }
            }
            Self::Draft(draft) => NamedPolicy { name: &draft.0, document: &draft.1 },
        }
    }
}

/// Returns the built-in policy with this full name (`strongroom/...`). All are parsed once, on
/// first use.
fn find_built_in_policy(name: &str) -> Option<&'static ParsedBuiltInPolicy> {
    static ALL: LazyLock<Vec<ParsedBuiltInPolicy>> = LazyLock::new(|| {
        let read = |managed: &policy::BuiltInPolicy| ParsedBuiltInPolicy {
            name: format!("{}{}", PolicyName::BUILT_IN_PREFIX, managed.name),
            document: managed.document(),
        };
        MANAGED.iter().map(read).collect()
    });
    ALL.iter().find(|managed| managed.name == name)
}

/// Returns the built-in policy that expresses a fixed role's rights. The fixed role `policy` has
/// none.
fn policy_of_fixed_role(role: Role) -> Option<&'static ParsedBuiltInPolicy> {
    find_built_in_policy(match role {
        Role::Administrator => "strongroom/AdministratorRole",
        Role::User => "strongroom/UserRole",
        Role::Auditor => "strongroom/AuditorRole",
        Role::Policy => return None,
    })
}

/// Returns a JSON policy document with everything that a fixed role can allow, for external tools.
/// Such tools know only IAM's action names, so the document lists both names of each action.
#[must_use]
pub fn rights_of_fixed_role(role: Role) -> String {
    let is_allowed = |action: &&Action| {
        policy_of_fixed_role(role).is_some_and(|managed| managed.document.can_allow(**action))
    };
    let actions: Vec<_> =
        Action::ALL.iter().filter(is_allowed).map(|action| action.name()).collect();
    let statement = serde_json::json!({ "Effect": "Allow", "Action": actions, "Resource": "*" });
    serde_json::json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string()
}

/// Returns the default key policy, which applies to keys without a policy of their own. The parsed
/// document is cached.
fn cached_default_key_policy(cluster: &ClusterInfo) -> Arc<PolicyDocument> {
    type CachedKeyPolicy = (Partition, AccountId, Arc<PolicyDocument>);
    static CACHE: RwLock<Option<CachedKeyPolicy>> = RwLock::new(None);
    let cached = CACHE.read().unwrap_or_else(PoisonError::into_inner);
    if let Some((partition, account, document)) = &*cached
        && (partition, account) == (&cluster.partition, &cluster.account)
    {
        return Arc::clone(document);
    }
    drop(cached);
    let text = default_key_policy(cluster.partition.as_str(), cluster.account.as_str());
    let document =
        PolicyDocument::parse(PolicyKind::Key, text.as_bytes()).expect("it is that of AWS KMS");
    let document = Arc::new(document);
    let cached = (cluster.partition.clone(), cluster.account.clone(), Arc::clone(&document));
    *CACHE.write().unwrap_or_else(PoisonError::into_inner) = Some(cached);
    document
}

/// The result of evaluating policies for one action, with the inputs needed to explain it.
pub(crate) struct PolicyEvaluation<'a> {
    /// The caller, action, resource and condition values that were evaluated.
    pub(crate) request: PolicyRequest<'a>,
    /// The policies that were evaluated.
    pub(crate) policies: ApplicablePolicies<'a>,
    /// Whether the policies allow or deny the action, and on what grounds.
    pub(crate) decision: PolicyDecision<'a>,
    /// The same request as it would look if the key or role did not exist. Denial messages are
    /// built from it, so that they reveal nothing about the resource.
    request_without_resource: PolicyRequest<'a>,
    /// The resource policy to assume for `request_without_resource`: the default key policy, or
    /// none for a role.
    default_resource_policy: Option<NamedPolicy<'a>>,
}

impl PolicyEvaluation<'_> {
    /// Returns a denial if the permissions boundary or the session policies don't allow the
    /// request, regardless of what other policies allow.
    pub(crate) fn boundary_or_session_denial(&self) -> Option<PolicyDenial<'static>> {
        let limits = [
            (PolicyLayer::Boundary, self.policies.boundary.as_slice()),
            (PolicyLayer::Session, self.policies.session),
        ];
        limits.into_iter().find_map(|(layer, identity)| {
            let alone = ApplicablePolicies {
                identity,
                resource: self.default_resource_policy,
                ..ApplicablePolicies::default()
            };
            let is_exceeded = !identity.is_empty() && !decide(&self.request, &alone).is_allowed();
            is_exceeded.then_some(PolicyDenial::Missing { layer })
        })
    }

    /// Returns the denial message for the caller, worded as in AWS. If the caller could not use an
    /// unknown key either, the message is the one for such a key.
    pub(crate) fn denial_message(&self, denial: PolicyDenial<'_>) -> String {
        let policies = ApplicablePolicies {
            resource: self.default_resource_policy,
            grants: &[],
            ..self.policies
        };
        let denial = decide(&self.request_without_resource, &policies).denial().unwrap_or(denial);
        denial.message(&self.request_without_resource).to_string()
    }
}

impl CallerPolicies {
    /// Reads all policies that apply to the caller, including those of its groups and its fixed
    /// role.
    pub(crate) fn read(
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
    ) -> Result<Self, ReadError> {
        let rules = &caller.attachments.rules;
        let mut identity: Vec<LoadedPolicy> =
            policy_of_fixed_role(caller.role).map(LoadedPolicy::BuiltIn).into_iter().collect();
        LoadedPolicy::read_all(reader, caller.principal_id(), rules, &mut identity)?;
        let permissions_boundary =
            rules.boundary.as_ref().map(|name| LoadedPolicy::read(reader, name)).transpose()?;
        if let Some(draft) = &reader.drafts.identity
            && !identity
                .iter()
                .chain(&permissions_boundary)
                .any(|loaded| matches!(loaded, LoadedPolicy::Draft(_)))
        {
            identity.push(LoadedPolicy::Draft(Arc::clone(draft)));
        }
        let session = caller.session().map_or(&[][..], |session| &session.policy_names);
        let session = session
            .iter()
            .map(|name| LoadedPolicy::read(reader, name))
            .collect::<Result<_, _>>()?;
        let caller_arns = CallerArns::new(reader.ctx.cluster, caller);
        Ok(Self { caller_arns, identity, permissions_boundary, session })
    }

    /// Returns the caller in the form that the policy evaluator takes.
    pub(crate) fn policy_caller(&self) -> PolicyCaller<'_> {
        self.caller_arns.as_policy_caller()
    }

    /// Returns the identity-based policies of the caller's fixed role, principal and groups.
    pub(crate) fn identity(&self) -> &[LoadedPolicy] {
        &self.identity
    }

    /// Returns whether an identity-based policy allows `action` for at least some resources or
    /// requests.
    pub(crate) fn can_allow(&self, action: Action) -> bool {
        self.identity.iter().any(|loaded| loaded.as_named_policy().document.can_allow(action))
    }

    /// Returns `true` only if the caller's own policies allow `action` on every resource, whatever
    /// the request. A boundary or a session policy is assumed to prevent that.
    pub(crate) fn allow_everywhere(
        &self,
        caller: &AuthenticatedCaller,
        action: Action,
        account: &AccountId,
    ) -> bool {
        let is_limited = self.permissions_boundary.is_some()
            || !self.session.is_empty()
            || caller.session().is_some_and(|session| session.policy.is_some());
        let documents = || self.identity.iter().map(|loaded| loaded.as_named_policy().document);
        !is_limited
            && documents().any(|document| document.allows_unconditionally(action, account.as_str()))
            && !documents().any(|document| document.can_deny(action))
    }

    /// Evaluates the caller's policies, the resource's policy and grants for one action, and passes
    /// the result to `report`.
    #[expect(clippy::too_many_lines, reason = "the policies borrow from this function's variables")]
    pub(crate) fn evaluate<R>(
        &self,
        reader: &mut DecisionReader<'_>,
        authenticated: &AuthenticatedCaller,
        access_request: AccessRequest<'_>,
        (action, target): (Action, AccessTarget<'_>),
        report: impl FnOnce(&PolicyEvaluation<'_>) -> R,
    ) -> Result<R, ReadError> {
        let cluster = reader.ctx.cluster;
        let region = access_request.region.unwrap_or(cluster.region.as_str());
        let (key, resource) = match target {
            AccessTarget::Account => (None, "*".to_owned()),
            AccessTarget::Key(key) => (Some(key), cluster.key_arn_in_region(region, key.id)),
            AccessTarget::Iam(resource) => (None, resource.arn.clone()),
            AccessTarget::NewKey => (None, cluster.any_key_arn(region)),
            AccessTarget::Missing(reference) => (None, reference.arn(cluster)),
            AccessTarget::Alias(name) => (None, cluster.alias_arn(name.as_str())),
            AccessTarget::Role { arn, .. } | AccessTarget::Object { arn, .. } => {
                (None, arn.to_owned())
            }
        };
        let arn_in_denials = match target {
            AccessTarget::Iam(resource) => Some(resource.arn_in_denials.clone()),
            _ => access_request.alias.map(|alias| cluster.alias_arn(alias)),
        };
        let own_policy = match key {
            Some(key) if key.has_policy => Some(reader.must_find::<KeyPolicy>(RowId::key(key.id))?),
            _ => None,
        };
        let default_resource_policy = cached_default_key_policy(cluster);
        let default_resource_policy =
            NamedPolicy { name: "the default key policy", document: &default_resource_policy };
        let draft = reader.drafts.key.clone().filter(|_| key.is_some());
        let written_in = match target {
            AccessTarget::Role { found, .. } => found.map(|found| found.trust.name_generation),
            AccessTarget::Object { name_generation, .. } => Some(name_generation),
            _ => own_policy
                .as_ref()
                .filter(|_| draft.is_none())
                .map(|own_policy| own_policy.name_generation),
        };
        let own_policy =
            draft.as_deref().or(own_policy.as_ref().map(|own_policy| &own_policy.document));
        let own_policy =
            own_policy.map(|document| NamedPolicy { name: "the key policy", document });
        let explains = reader.explanations.is_some();
        let (resource_policy, default_resource_policy) = match target {
            AccessTarget::Role { found, .. } => {
                let trust = found.map(|found| &found.trust.document);
                (trust.map(|document| NamedPolicy { name: "the trust policy", document }), None)
            }
            AccessTarget::Object { policy, .. } => {
                let own_policy =
                    policy.map(|document| NamedPolicy { name: "the bucket policy", document });
                (own_policy, own_policy)
            }
            _ => {
                (Some(own_policy.unwrap_or(default_resource_policy)), Some(default_resource_policy))
            }
        };
        // In a document written before the caller took over its name, that name means someone else.
        let caller = self.caller_arns.as_policy_caller();
        let is_older = |generation: u64| generation < authenticated.principal.name_generation;
        let older = resource_policy.filter(|_| written_in.is_some_and(is_older));
        let adapted = match &authenticated.login {
            LoginMethod::WebIdentity(identity) if identity.settings.is_named_with_slash() => {
                resource_policy.map(|source| source.document.without_trailing_slashes())
            }
            _ => older.and_then(|source| source.document.without_favours_for(caller)),
        };
        let resource_policy = resource_policy.map(|source| NamedPolicy {
            document: adapted.as_ref().unwrap_or(source.document),
            ..source
        });

        let session = authenticated.session().and_then(|session| session.policy.as_ref());
        let session = session.map(|document| NamedPolicy { name: "the session policy", document });
        let session: Vec<_> = session
            .into_iter()
            .chain(self.session.iter().map(LoadedPolicy::as_named_policy))
            .collect();
        let identity: Vec<NamedPolicy<'_>> =
            self.identity.iter().map(LoadedPolicy::as_named_policy).collect();
        let policies = ApplicablePolicies {
            identity: &identity,
            boundary: self.permissions_boundary.as_ref().map(LoadedPolicy::as_named_policy),
            session: &session,
            resource: resource_policy,
            grants: &[],
        };

        let (reader, failure) = (RefCell::new(reader), RefCell::new(None));
        let condition_values = RequestConditionValues {
            reader: &reader,
            authenticated,
            caller,
            access_request,
            action,
            target,
            read_error: &failure,
        };
        let request =
            PolicyRequest { caller, action, resource: &resource, values: &condition_values };
        let values_without_resource =
            RequestConditionValues { target: AccessTarget::Account, ..condition_values };
        let resource = arn_in_denials.as_deref().unwrap_or(&resource);
        let request_without_resource =
            PolicyRequest { resource, values: &values_without_resource, ..request };
        let mut decision = decide(&request, &policies);
        // Grants can only allow, so they are read only if nothing else allows the request, or if an
        // explanation is wanted.
        let grants = match key {
            Some(key) if key.has_grants && (explains || !decision.is_allowed()) => {
                grants_for_caller(&mut reader.borrow_mut(), key.id, caller)?
            }
            _ => Vec::new(),
        };
        let rules = grants
            .iter()
            .flat_map(|grantee| grantee.grants_applying_to(&authenticated.principal))
            .map(|grant| &grant.rule);
        // A grant lets its grantee create only grants that allow no more than it does itself.
        let covers = |rule: &&policy::Grant| {
            access_request.grant.is_none_or(|grant| rule.allows_creating(grant))
        };
        let grants: Vec<&policy::Grant> = rules.filter(covers).collect();
        let policies = ApplicablePolicies { grants: &grants, ..policies };
        if !grants.is_empty() {
            decision = decide(&request, &policies);
        }
        let reported = report(&PolicyEvaluation {
            request,
            policies,
            decision,
            request_without_resource,
            default_resource_policy,
        });
        match failure.into_inner() {
            Some(error) => Err(error),
            None => Ok(reported),
        }
    }
}
