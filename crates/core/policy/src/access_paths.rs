//! Finds every access path by which a caller can perform an action, for people who ask who has
//! access.
//!
//! A decision concerns one request. Here, the values that a caller can choose or wait for are left
//! *open*: the encryption context, the caller's address, the time. A condition on them counts as
//! met in an `Allow`, and as not met in a `Deny`. No access path is therefore missed because of
//! such a condition, but contradictory conditions are not noticed.
//!
//! This module never authorises a request.

mod candidates;
mod facts;
mod features;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

pub use self::{
    candidates::CandidateSearch,
    facts::{AccessFact, TracedAccessPath, trace_access_paths},
    features::{ResourceFeature, ResourceSelection},
};
use crate::{
    actions::Action,
    condition::{Condition, EvaluationScope},
    decide::{ApplicablePolicies, NamedPolicy, PolicyRequest, decide},
    document::{Effect, PolicyDocument, Statement},
    explain::StatementRef,
    glob::StepBudget,
    grant::Grant,
    keys::Key,
    principal::{PolicyCaller, PrincipalMatch},
    text::PolicyPattern,
};

/// A statement or grant that allows a caller an action, at least for some requests.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PolicyAccessPath {
    /// The statement or grant that allows the access.
    pub origin: PathOrigin,
    /// That statement or grant, as it is shown to people.
    label: String,
    /// The condition keys on which the access depends.
    pub conditions: BTreeSet<String>,
}

/// The statement or grant of an access path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PathOrigin {
    /// A statement of one of the caller's own policies.
    Identity {
        /// The policy's name.
        policy: String,
        /// The statement's position in the policy, counting from 0.
        index: usize,
    },
    /// A statement of the key policy or trust policy.
    Resource,
    /// The grant with this id.
    Grant(String),
}

impl fmt::Display for PolicyAccessPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys: Vec<_> = self.conditions.iter().map(String::as_str).collect();
        match keys.as_slice() {
            [] => f.write_str(&self.label),
            keys => write!(f, "{}, depending on {}", self.label, keys.join(" and ")),
        }
    }
}

/// The values that a caller can set, besides those of the request itself.
#[derive(Clone, Copy)]
pub struct ChangeableValues<'a> {
    /// Further condition keys to treat as open.
    pub keys: &'a [Key],
    /// Whether a session of the caller's role can bring tags of its own.
    pub session_tags: bool,
}

/// Decides which condition keys are open in one search for access paths.
#[derive(Clone, Copy)]
struct OpenKeys<'a> {
    /// The caller. The sessions of a role differ from each other, but a user is always the same.
    caller: PolicyCaller<'a>,
    /// The action, which determines the parameters that a request can have.
    action: Action,
    /// Whether the resource is a key that takes no encryption context, such as an RSA key.
    key_lacks_context: bool,
    /// Whether the request names an existing resource, whose aliases, tags and boundary are known.
    is_resource_known: bool,
    changeable: ChangeableValues<'a>,
}

/// Returns every statement or grant by which the caller may perform the action on the resource.
#[must_use]
pub fn find_access_paths(
    request: &PolicyRequest<'_>,
    policies: &ApplicablePolicies<'_>,
) -> Vec<PolicyAccessPath> {
    let changeable = ChangeableValues { keys: &[], session_tags: true };
    find_paths(request, policies, OpenKeys::new(request, false, changeable))
}

/// Finds the access paths with the given choice of open condition keys.
fn find_paths(
    request: &PolicyRequest<'_>,
    policies: &ApplicablePolicies<'_>,
    open: OpenKeys<'_>,
) -> Vec<PolicyAccessPath> {
    let has_boundary = policies.boundary.is_some();
    let found = |sources: &[NamedPolicy<'_>]| -> Vec<BestCaseDocument> {
        sources.iter().map(|it| BestCaseDocument::new(it, request, has_boundary, open)).collect()
    };
    let (identity, resource) = (found(policies.identity), found(policies.resource.as_slice()));
    let delegates = |it: &ApplicableStatement| it.principal_match == PrincipalMatch::Account;
    if allow_statements(&identity).next().is_none()
        && allow_statements(&resource).all(delegates)
        && policies.grants.is_empty()
    {
        return Vec::new();
    }
    let (boundary, session) = (found(policies.boundary.as_slice()), found(policies.session));
    let (own, limit, session_policies) =
        (to_named_policies(&identity), to_named_policies(&boundary), to_named_policies(&session));
    let base = ApplicablePolicies {
        identity: &own,
        boundary: limit.first().copied(),
        session: &session_policies,
        ..ApplicablePolicies::default()
    };
    // Builds a copy of the resource's policy in which only the selected statements allow anything.
    let only = |kept: &dyn Fn(&ApplicableStatement) -> bool| {
        resource.first().map(|it| it.with_only_allows(kept))
    };
    let allows = |document: &Option<PolicyDocument>, grants: &[&Grant]| {
        let resource = document.as_ref().map(|document| NamedPolicy { name: "", document });
        decide(request, &ApplicablePolicies { resource, grants, ..base }).is_allowed()
    };
    let all = identity.iter().chain(&boundary).chain(&session).chain(&resource);
    let denials =
        all.flat_map(|it| &it.applicable_statements).filter(|it| it.effect == Effect::Deny);
    let limits = denials.chain(allow_statements(&boundary)).chain(allow_statements(&session));
    let limits: Vec<_> = limits.flat_map(|it| &it.open_keys).collect();
    let way = |origin, label: String, own: Vec<&String>| PolicyAccessPath {
        origin,
        label,
        conditions: own.into_iter().chain(limits.iter().copied()).cloned().collect(),
    };

    let mut ways = Vec::new();
    if allows(&only(&delegates), &[]) {
        let delegating =
            allow_statements(&resource).filter(|it| delegates(it)).flat_map(|it| &it.open_keys);
        let delegating: Vec<_> = delegating.collect();
        for (source, document) in policies.identity.iter().zip(&identity) {
            for it in allow_statements(std::slice::from_ref(document)) {
                ways.push(way(
                    PathOrigin::Identity { policy: source.name.to_owned(), index: it.index },
                    it.statement_label.clone(),
                    it.open_keys.iter().chain(delegating.clone()).collect(),
                ));
            }
        }
    }
    // Cache the result by how a statement names the caller, because applicable statements differ in
    // nothing else.
    let mut decided = BTreeMap::new();
    for named in allow_statements(&resource).filter(|it| !delegates(it)) {
        let alone = || allows(&only(&|it| it.index == named.index), &[]);
        if *decided.entry(named.principal_match).or_insert_with(alone) {
            let label = named.statement_label.clone();
            ways.push(way(PathOrigin::Resource, label, named.open_keys.iter().collect()));
        }
    }
    let context = "the encryption context".to_owned();
    // A caller can't choose a context that meets a constraint if the key takes none.
    let best_case =
        |grant: &Grant| if open.key_lacks_context { grant.clone() } else { grant.unconstrained() };
    let grants: Vec<_> = policies.grants.iter().copied().map(best_case).collect();
    let alone: Vec<_> = grants.iter().map(|grant| [grant]).collect();
    let denying = only(&|_| false);
    for (grant, alone) in policies.grants.iter().zip(&alone) {
        // The waiver needs no grant, so the evaluator allows it beside any.
        if grant.has_action(request.action) && allows(&denying, alone) {
            let open = (*grant != alone[0]).then_some(&context);
            let (origin, label) =
                (PathOrigin::Grant(grant.id().to_owned()), format!("grant {}", grant.id()));
            ways.push(way(origin, label, open.into_iter().collect()));
        }
    }
    ways
}

/// Borrows best-case policy documents in the form that the policy engine evaluates.
fn to_named_policies(documents: &[BestCaseDocument]) -> Vec<NamedPolicy<'_>> {
    documents.iter().map(|it| NamedPolicy { name: "", document: &it.document }).collect()
}

/// Returns the `Allow` statements of these policies that apply to the caller in the best case.
fn allow_statements(documents: &[BestCaseDocument]) -> impl Iterator<Item = &ApplicableStatement> {
    documents
        .iter()
        .flat_map(|it| &it.applicable_statements)
        .filter(|it| it.effect == Effect::Allow)
}

/// The statements of a policy that apply if its open conditions are resolved in the caller's favour.
struct BestCaseDocument {
    /// A policy of those statements without their open conditions. It omits each `Deny` that has
    /// one.
    document: PolicyDocument,
    /// The policy's statements that cover the caller, action and resource, at least for some
    /// requests.
    applicable_statements: Vec<ApplicableStatement>,
}

/// A statement that applies in the best case, with the open condition keys that it depends on.
struct ApplicableStatement {
    /// The statement's position in its policy document, counting from 0.
    index: usize,
    /// Names the policy and the statement for people, as in explanations of access decisions.
    statement_label: String,
    /// Whether the policy statement allows or denies.
    effect: Effect,
    /// How the policy statement names the caller, such as directly or through the account.
    principal_match: PrincipalMatch,
    /// The condition keys and policy variables that the statement depends on, and whose values can
    /// differ between the caller's requests.
    open_keys: Vec<String>,
}

impl BestCaseDocument {
    /// Resolves a policy's open conditions in the caller's favour, and keeps the statements that
    /// then apply.
    fn new(
        source: &NamedPolicy<'_>,
        request: &PolicyRequest<'_>,
        has_boundary: bool,
        open: OpenKeys<'_>,
    ) -> Self {
        let (mut statements, mut applicable_statements) = (Vec::new(), Vec::new());
        for (index, original) in source.document.statements.iter().enumerate() {
            if original.actions.contains(request.action)
                && let Some(principal_match) = original.match_caller(request.caller, has_boundary)
                && let Some((statement, open_keys)) = open.best_case(original, request)
            {
                let (effect, sid) = (original.effect, original.sid.as_deref());
                let statement_label =
                    StatementRef { document: source.name, index, sid }.to_string();
                if effect == Effect::Allow || open_keys.is_empty() {
                    statements.push(statement);
                }
                applicable_statements.push(ApplicableStatement {
                    index,
                    statement_label,
                    effect,
                    principal_match,
                    open_keys,
                });
            }
        }
        let document =
            PolicyDocument { id: None, statements: statements.into(), ..*source.document };
        Self { document, applicable_statements }
    }

    /// Returns a copy of the policy without the `Allow` statements that `kept` does not select.
    fn with_only_allows(&self, kept: &dyn Fn(&ApplicableStatement) -> bool) -> PolicyDocument {
        let mut allows = allow_statements(std::slice::from_ref(self));
        let is_kept =
            |it: &&Statement| it.effect == Effect::Deny || allows.next().is_some_and(kept);
        let statements = self.document.statements.iter().filter(is_kept).cloned().collect();
        PolicyDocument { id: None, statements, ..self.document }
    }
}

impl<'a> OpenKeys<'a> {
    fn new(
        request: &PolicyRequest<'a>,
        is_resource_known: bool,
        changeable: ChangeableValues<'a>,
    ) -> Self {
        let PolicyRequest { caller, action, values, .. } = *request;
        let key_lacks_context = action.has_encryption_context()
            && facts::texts_of(values, Key::KeySpec, "")
                .iter()
                .any(|spec| spec != "SYMMETRIC_DEFAULT");
        Self { caller, action, key_lacks_context, is_resource_known, changeable }
    }

    /// Returns a statement without its open conditions, and the keys of those conditions. Returns
    /// `None` if it applies to no request.
    fn best_case(
        self,
        original: &Statement,
        request: &PolicyRequest<'_>,
    ) -> Option<(Statement, Vec<String>)> {
        let scope = EvaluationScope { values: request.values, steps: StepBudget::default() };
        let covers = original.covers_resource(request.resource, &scope);
        let resources = original.resources.iter().flat_map(|it| &it.list);
        let mut variables: Vec<_> = self.variables(resources).collect();
        // A different value of an open variable could make the resource match in the caller's favour.
        if covers != (original.effect == Effect::Deny) {
            variables.clear();
        }
        if !covers && variables.is_empty() {
            return None;
        }
        let (open, fixed): (Vec<_>, Vec<_>) =
            original.conditions.iter().partition(|condition| self.has_condition(condition));
        let needs_missing_alias = |condition: &&Condition| {
            condition.key == Key::RequestAlias
                && self.is_resource_known
                && !self.changeable.keys.contains(&Key::ResourceAliases)
                && self.variables(condition.texts().iter()).next().is_none()
                && !facts::holds_for_any_name_of_key(condition, original.effect, request.values)
        };
        if !fixed.iter().all(|condition| condition.holds(original.effect, &scope))
            || open.iter().any(needs_missing_alias)
        {
            return None;
        }
        let statement =
            Statement { conditions: Box::default(), resources: None, ..original.clone() };
        Some((statement, open.into_iter().map(Condition::key_text).chain(variables).collect()))
    }

    /// Whether a condition's result can differ between one caller's requests for one resource.
    fn has_condition(self, condition: &Condition) -> bool {
        self.has(condition.key) || self.variables(condition.texts().iter()).next().is_some()
    }

    /// Returns the open policy variables in `texts`.
    fn variables<'t>(
        self,
        texts: impl Iterator<Item = &'t PolicyPattern>,
    ) -> impl Iterator<Item = String> {
        let open = texts.flat_map(PolicyPattern::variables).filter(move |(key, _)| self.has(*key));
        open.map(|(key, name)| format!("{}{name}", key.text()))
    }

    /// Whether a condition key's value can differ between one caller's requests for one resource.
    fn has(self, key: Key) -> bool {
        let is_session = matches!(self.caller, PolicyCaller::RoleSession { .. });
        match key {
            _ if self.changeable.keys.contains(&key) => true,
            Key::FederatedProvider | Key::SourceIdentity | Key::UserId => is_session,
            Key::PrincipalTag => is_session && self.changeable.session_tags,
            Key::EncryptionContext | Key::EncryptionContextKeys if self.key_lacks_context => false,
            // A caller can't choose a parameter that the operation lacks, such as the encryption
            // context of `Sign`.
            Key::DataKeyPairSpec
            | Key::EncryptionAlgorithm
            | Key::EncryptionContext
            | Key::EncryptionContextKeys
            | Key::KeyAgreementAlgorithm
            | Key::MacAlgorithm
            | Key::MessageType
            | Key::ReEncryptOnSameKey
            | Key::RequestAlias
            | Key::SigningAlgorithm
            | Key::SshCertificateType
            | Key::SshExtensions
            | Key::SshLifetimeSeconds
            | Key::SshPrincipal => self.action.has_condition_key_in_aws(key),
            Key::PermissionsBoundary | Key::RoleResourceTag => !self.is_resource_known,
            Key::CallerAccount
            | Key::CustomerMasterKeySpec
            | Key::CustomerMasterKeyUsage
            | Key::EncapsulationAlgorithm
            | Key::KeyOrigin
            | Key::KeySpec
            | Key::KeyUsage
            | Key::MultiRegion
            | Key::MultiRegionKeyType
            | Key::PolicyName
            | Key::PrincipalAccount
            | Key::PrincipalArn
            | Key::PrincipalIsAwsService
            | Key::PrincipalType
            | Key::RequestedRegion
            | Key::ResourceAccount
            | Key::ResourceAliases
            | Key::ResourceTag
            | Key::SecureTransport
            | Key::Unknown
            | Key::Username => false,
            key => !key.is_only_in_aws(),
        }
    }
}
