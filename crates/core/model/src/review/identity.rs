//! Asks the policy evaluator for the access paths of a user or role, as things are or after a
//! hypothetical change.

use std::sync::{Arc, LazyLock};

use strongroom_audit::Operation;
use strongroom_policy::{
    self as policy, Action, ActionSet, ApplicablePolicies, CandidateSearch, ChangeableValues,
    NamedPolicy, PolicyDocument, PolicyKind, PolicyRequest, ResourceSelection, TracedAccessPath,
    WAIVER_ACTION, trace_access_paths,
};

use super::{index::ResourceKind, reviewed_key::ReviewedKey};
use crate::{
    Role,
    access::{
        AuthenticatedCaller,
        entities::IamEntity,
        rights::{AccessRequest, AccessTarget, CallerPolicies, LoadedPolicy, require_fixed_role},
        sessions::Session,
        simulate::{operation_of, simulated_caller},
        waiver::alias_arns,
    },
    decision::DecisionReader,
    decision_context::DecisionContext,
    rows::{
        Principal, PrincipalAttachments, PrincipalKind, RoleTrust,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// The access paths for one action on one resource. It is empty if no request is allowed.
pub(super) type Paths = Vec<TracedAccessPath>;

/// A user with one kind of credential, or one kind of session of a role.
pub(super) struct Identity {
    pub(super) caller: AuthenticatedCaller,
    pub(super) policies: CallerPolicies,
    /// Whether this is a role whose trust policy can let a session bring tags.
    has_session_tags: bool,
}

/// A hypothetical change of what the evaluator sees. The default changes nothing.
#[derive(Clone, Default)]
pub(super) struct Premise {
    /// The names of the caller's policies that no longer apply.
    pub(super) removed: Vec<String>,
    /// Whether none of the caller's present policies applies.
    pub(super) removes_all: bool,
    /// Whether the caller has no permissions boundary.
    pub(super) removes_boundary: bool,
    /// Further policies of the caller.
    pub(super) added: Vec<LoadedPolicy>,
    /// Whether the caller has a grant for the action.
    pub(super) has_grant: bool,
    /// Whether the key's policy allows everybody everything.
    pub(super) replaces_key_policy: bool,
    /// The condition keys whose values the caller can set.
    pub(super) changeable: &'static [policy::Key],
}

impl Premise {
    /// The caller gets a further policy that allows every use of every key.
    pub(super) fn any_policy() -> Self {
        static ALL_KEYS: LazyLock<Arc<(String, PolicyDocument)>> =
            LazyLock::new(|| Arc::new((String::new(), all_actions(PolicyKind::Managed, ""))));
        Self { added: vec![LoadedPolicy::Draft(Arc::clone(&ALL_KEYS))], ..Self::default() }
    }

    /// The caller can give the key any aliases.
    pub(super) fn any_aliases() -> Self {
        Self { changeable: &[policy::Key::ResourceAliases], ..Self::default() }
    }

    /// Returns the identity-based policies that apply instead of the `present` ones.
    fn identity<'a>(&'a self, present: &[NamedPolicy<'a>]) -> Vec<NamedPolicy<'a>> {
        let is_kept = |policy: &NamedPolicy<'_>| {
            !self.removes_all && !self.removed.iter().any(|name| name == policy.name)
        };
        let kept = present.iter().copied().filter(is_kept);
        kept.chain(self.added.iter().map(LoadedPolicy::as_named_policy)).collect()
    }
}

/// Builds a policy that allows every action on keys. `principal` is a further element, with its
/// comma.
fn all_actions(kind: PolicyKind, principal: &str) -> PolicyDocument {
    let text = format!(
        r#"{{"Version": "2012-10-17", "Statement":
            {{"Effect": "Allow", {principal} "Action": ["kms:*", "ssh:*"], "Resource": "*"}}}}"#
    );
    PolicyDocument::parse(kind, text.as_bytes()).expect("the document is valid")
}

impl Identity {
    /// Reads the policies of a principal. `role` is the fixed role of the user's token, or of the
    /// token that began the role's session.
    pub(super) fn read(
        ctx: &DecisionContext<'_>,
        rows: (&FoundRow<Principal>, &FoundRow<PrincipalAttachments>),
        role: Role,
        session_name: &str,
    ) -> Result<Self, ReadError> {
        let caller = simulated_caller(ctx, rows, role, session_name, None);
        let mut reader = DecisionReader::for_cluster(ctx);
        let policies = CallerPolicies::read(&mut reader, &caller)?;
        let trust = match caller.principal.kind {
            PrincipalKind::Role => {
                reader.find::<RoleTrust>(RowId::principal(caller.principal.id))?
            }
            PrincipalKind::User => None,
        };
        let has_session_tags = trust.is_some_and(|own| own.document.can_allow(Action::TagSession));
        Ok(Self { caller, policies, has_session_tags })
    }

    /// Like [`Self::read`], for any session of a role.
    pub(super) fn of_principal(
        ctx: &DecisionContext<'_>,
        principal: &FoundRow<Principal>,
        role: Role,
    ) -> Result<Self, ReadError> {
        let attachments =
            DecisionReader::for_cluster(ctx).must_find(RowId::principal(principal.id))?;
        Self::read(ctx, (principal, &attachments), role, Session::SIMULATED_NAME)
    }

    /// Returns the fixed role with which this identity calls as `other`. A token's role limits the
    /// sessions that it begins, but not a new credential of another user.
    pub(super) fn role_when_calling_as(&self, other: &Principal) -> Role {
        let ceiling = self.caller.role_ceiling().filter(|_| other.kind == PrincipalKind::Role);
        ceiling.unwrap_or(Role::Policy)
    }

    fn changeable(&self, premise: &Premise) -> ChangeableValues<'static> {
        ChangeableValues { keys: premise.changeable, session_tags: self.has_session_tags }
    }

    /// Selects at least those resources of a kind on which one of the actions has an access path. The
    /// premise must not be about a key's policy or grants.
    pub(super) fn select(
        &self,
        ctx: &DecisionContext<'_>,
        kind: ResourceKind,
        actions: ActionSet,
        premise: &Premise,
    ) -> Result<ResourceSelection, ReadError> {
        let (mut reader, stem) = (DecisionReader::for_cluster(ctx), kind.arn_stem(ctx));
        // This evaluation only supplies the caller's policies and values, so any action will do.
        let request = AccessRequest::new(Operation::WhoAmI, Action::WhoAmI);
        let target = (Action::WhoAmI, AccessTarget::Account);
        self.policies.evaluate(&mut reader, &self.caller, request, target, |evaluation| {
            let identity = premise.identity(evaluation.policies.identity);
            let boundary = evaluation.policies.boundary.filter(|_| !premise.removes_boundary);
            let policies = ApplicablePolicies {
                identity: &identity,
                boundary,
                ..ApplicablePolicies::default()
            };
            let search =
                CandidateSearch::new(&evaluation.request, self.changeable(premise), &stem, actions);
            ResourceSelection::any_of([
                search.by_identity(&policies),
                search.by_resource_policy(self.caller.principal.tags.iter()),
            ])
        })
    }

    /// Returns the access paths for an action on a key.
    pub(super) fn paths_to_key(
        &self,
        ctx: &DecisionContext<'_>,
        action: Action,
        key: &ReviewedKey,
        premise: &Premise,
    ) -> Result<Paths, ReadError> {
        let adds_right =
            premise.has_grant || premise.replaces_key_policy || !premise.added.is_empty();
        // Most principals have nothing to do with most keys, which this check finds much faster.
        if !adds_right
            && !self.policies.can_allow(action)
            && !key.may_allow_alone(action, self.policies.policy_caller())
        {
            return Ok(Vec::new());
        }
        self.paths(ctx, action, AccessTarget::Key(&key.row), premise)
    }

    /// Returns the access paths for an `iam:` action on an entity. They follow the rules of
    /// [`crate::access::iam::permit_iam`].
    pub(super) fn paths_to_entity(
        &self,
        ctx: &DecisionContext<'_>,
        action: Action,
        entity: IamEntity<'_>,
    ) -> Result<Paths, ReadError> {
        let (mut reader, unchanged) = (DecisionReader::for_cluster(ctx), &Premise::default());
        let resource = entity.to_resource(&mut reader, &self.caller)?;
        let mut paths = self.paths(ctx, action, AccessTarget::Iam(&resource), unchanged)?;
        if paths.is_empty() || !resource.is_reserved {
            return Ok(paths);
        }
        for counterpart in action.counterparts() {
            paths = self.paths(ctx, *counterpart, AccessTarget::Account, unchanged)?;
            if paths.is_empty() {
                break;
            }
        }
        Ok(paths)
    }

    /// Returns the access paths for an action on any resource.
    pub(super) fn paths(
        &self,
        ctx: &DecisionContext<'_>,
        action: Action,
        target: AccessTarget<'_>,
        premise: &Premise,
    ) -> Result<Paths, ReadError> {
        static OPEN_KEY_POLICY: LazyLock<PolicyDocument> =
            LazyLock::new(|| all_actions(PolicyKind::Key, r#""Principal": "*","#));
        // A trust policy decides who assumes a role, whatever the fixed role of the caller.
        let is_possible = |operation: &Operation| {
            *operation == Operation::AssumeRole
                || require_fixed_role(&self.caller, *operation).is_ok()
        };
        let Some(operation) = operation_of(action).filter(is_possible) else {
            return Ok(Vec::new());
        };
        let mut reader = DecisionReader::for_cluster(ctx);
        // This makes the evaluator read the grants even if a policy allows the action.
        reader.explanations = Some(Vec::new());
        let request = AccessRequest::new(operation, action);
        let aliases = match target {
            AccessTarget::Key(key) if action == WAIVER_ACTION => alias_arns(&mut reader, key)?,
            _ => Vec::new(),
        };
        self.policies.evaluate(&mut reader, &self.caller, request, (action, target), |evaluation| {
            let present = evaluation.policies;
            let identity = premise.identity(present.identity);
            let grant = premise.has_grant.then(|| {
                let (grantee, name) = (evaluation.request.caller.arn(), action.name());
                policy::Grant::new("", grantee, None, name.strip_prefix("kms:"), None).ok()
            });
            let grants: Vec<_> =
                present.grants.iter().copied().chain(grant.iter().flatten()).collect();
            let replacement = NamedPolicy { name: "", document: &OPEN_KEY_POLICY };
            let policies = ApplicablePolicies {
                identity: &identity,
                boundary: present.boundary.filter(|_| !premise.removes_boundary),
                resource: premise.replaces_key_policy.then_some(replacement).or(present.resource),
                grants: &grants,
                session: present.session,
            };
            let mut paths =
                trace_access_paths(&evaluation.request, &policies, self.changeable(premise));
            // A statement waives nothing for a key unless it also covers each of its aliases.
            for alias in &aliases {
                let request = PolicyRequest { resource: alias, ..evaluation.request };
                let of_alias = trace_access_paths(&request, &policies, self.changeable(premise));
                paths.retain(|own| {
                    of_alias.iter().any(|other| other.path.origin == own.path.origin)
                });
            }
            paths
        })
    }
}
