//! Asks the policy evaluator for the access paths of a user or role, as things are or after a
//! hypothetical change.

use std::sync::{Arc, LazyLock};

use strongroom_audit::Operation;
use strongroom_policy::{
    self as policy, Action, ApplicablePolicies, NamedPolicy, PolicyDocument, PolicyKind,
    PolicyRequest, TracedAccessPath, WAIVER_ACTION, trace_access_paths,
};

use super::reviewed_key::ReviewedKey;
use crate::{
    Role,
    access::{
        AuthenticatedCaller,
        entities::IamEntity,
        rights::{AccessRequest, AccessTarget, CallerPolicies, LoadedPolicy, require_fixed_role},
        simulate::{operation_of, simulated_caller},
        waiver::alias_arns,
    },
    decision::DecisionReader,
    decision_context::DecisionContext,
    rows::{
        Principal, PrincipalAttachments,
        read::{FoundRow, ReadError},
    },
};

/// The access paths for one action on one resource. It is empty if no request is allowed.
pub(super) type Paths = Vec<TracedAccessPath>;

/// A user with one kind of credential, or one kind of session of a role.
pub(super) struct Identity {
    pub(super) caller: AuthenticatedCaller,
    pub(super) policies: CallerPolicies,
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
        let policies = CallerPolicies::read(&mut DecisionReader::for_cluster(ctx), &caller)?;
        Ok(Self { caller, policies })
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
            let is_kept = |it: &NamedPolicy<'_>| {
                !premise.removes_all && !premise.removed.iter().any(|name| name == it.name)
            };
            let kept = present.identity.iter().copied().filter(is_kept);
            let identity: Vec<_> =
                kept.chain(premise.added.iter().map(LoadedPolicy::as_named_policy)).collect();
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
            let mut paths = trace_access_paths(&evaluation.request, &policies, premise.changeable);
            // A statement waives nothing for a key unless it also covers each of its aliases.
            for alias in &aliases {
                let request = PolicyRequest { resource: alias, ..evaluation.request };
                let of_alias = trace_access_paths(&request, &policies, premise.changeable);
                paths.retain(|own| {
                    of_alias.iter().any(|other| other.path.origin == own.path.origin)
                });
            }
            paths
        })
    }
}
