//! A policy document, parsed once into a form that is fast to evaluate.

use std::fmt;

use crate::{
    actions::{Action, ActionSet},
    condition::{Condition, EvaluationScope},
    explain::PolicyLayer,
    glob,
    limits::{
        BUCKET_POLICY_BYTES_MAX, INLINE_CHARS_MAX, KEY_POLICY_BYTES_MAX, MANAGED_CHARS_MAX,
        SESSION_CHARS_MAX, TRUST_CHARS_MAX,
    },
    principal::{PolicyCaller, PrincipalMatch, PrincipalPattern},
    text::{PolicyPattern, UnresolvedVariable},
};

/// The purpose of a policy document, which determines its permitted elements and its maximum size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PolicyKind {
    /// A standalone policy that can be attached to users, groups and roles.
    Managed,
    /// A policy that is embedded in one user, group or role.
    Inline,
    /// A permissions boundary: the most that identity-based policies can allow a user or role.
    Boundary,
    /// A session policy: the most that identity-based policies can allow a session.
    Session,
    /// The policy of a KMS key.
    Key,
    /// A role's trust policy, which determines who can assume the role.
    Trust,
    /// The policy of a bucket.
    Bucket,
}

impl PolicyKind {
    /// Whether a policy of this kind belongs to a resource, and names principals.
    #[must_use]
    pub const fn is_resource_based(self) -> bool {
        matches!(self, Self::Key | Self::Trust | Self::Bucket)
    }

    /// Returns the maximum size of such a document: in bytes for key and bucket policies, and
    /// otherwise in characters.
    pub(crate) const fn size_max(self) -> usize {
        match self {
            Self::Managed | Self::Boundary => MANAGED_CHARS_MAX,
            Self::Inline => INLINE_CHARS_MAX,
            Self::Session => SESSION_CHARS_MAX,
            Self::Key => KEY_POLICY_BYTES_MAX,
            Self::Trust => TRUST_CHARS_MAX,
            Self::Bucket => BUCKET_POLICY_BYTES_MAX,
        }
    }
}

impl fmt::Display for PolicyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Managed => "a managed policy",
            Self::Inline => "an inline policy",
            Self::Boundary => "a permissions boundary",
            Self::Session => "a session policy",
            Self::Key => "a key policy",
            Self::Trust => "a trust policy",
            Self::Bucket => "a bucket policy",
        })
    }
}

/// A parsed and validated policy document. Its `Debug` prints no names, because traces must not
/// contain them.
#[derive(Clone)]
pub struct PolicyDocument {
    /// What the policy is for, such as a managed policy, a key policy or a trust policy.
    pub(crate) kind: PolicyKind,
    /// The optional `Id` element of the policy's JSON.
    pub(crate) id: Option<Box<str>>,
    pub(crate) statements: Box<[Statement]>,
    /// The actions of all statements together. Most documents are irrelevant to a given request,
    /// and this lets evaluation skip them.
    pub(crate) actions: ActionSet,
    /// The document's size as AWS counts it against the quota for its kind.
    pub(crate) size: usize,
    /// Whether `${…}` denotes a policy variable in this document.
    pub(crate) has_variables: bool,
    /// Whether this is a team's policy, which lets the [waiver](crate::WAIVER_ACTION) through.
    pub(crate) is_team_policy: bool,
}

impl PolicyDocument {
    /// Returns what the policy is for, such as a managed policy, a key policy or a trust policy.
    #[must_use]
    pub const fn kind(&self) -> PolicyKind {
        self.kind
    }

    /// Returns the layer of the evaluation that the document belongs to.
    pub(crate) const fn layer(&self) -> PolicyLayer {
        match self.kind {
            PolicyKind::Managed | PolicyKind::Inline => PolicyLayer::Identity,
            PolicyKind::Boundary => PolicyLayer::Boundary,
            PolicyKind::Session => PolicyLayer::Session,
            PolicyKind::Key | PolicyKind::Bucket => PolicyLayer::Resource,
            PolicyKind::Trust => PolicyLayer::Trust,
        }
    }

    /// Returns the document's `Id` element.
    #[must_use]
    pub fn id(&self) -> Option<&str> {
        self.id.as_deref()
    }

    /// Returns the document's size as AWS counts it: characters without the white space between
    /// tokens, or the bytes of a key policy.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.size
    }

    /// Whether the document has a `Deny` statement, so that removing it could give somebody rights.
    #[must_use]
    pub fn has_deny(&self) -> bool {
        self.statements.iter().any(|statement| statement.effect == Effect::Deny)
    }

    /// Whether any of the document's conditions tests this condition key.
    pub fn has_condition_on(&self, key: crate::Key) -> bool {
        self.statements.iter().flat_map(|it| &it.conditions).any(|it| it.key == key)
    }

    /// Whether an `Allow` statement names the action, regardless of its conditions.
    #[must_use]
    pub fn can_allow(&self, action: Action) -> bool {
        self.statements_allowing(action).next().is_some()
    }

    /// Whether a `Deny` statement names the action, regardless of its conditions.
    #[must_use]
    pub fn can_deny(&self, action: Action) -> bool {
        let mut denials = self.statements.iter().filter(|stated| stated.effect == Effect::Deny);
        denials.any(|denial| denial.actions.contains(action))
    }

    /// Whether one `Allow` statement gives the action on every resource, without a condition. If
    /// the document names principals, that statement must name all of `account`.
    #[must_use]
    pub fn allows_unconditionally(&self, action: Action, account: &str) -> bool {
        let covers_account = |principal: &PrincipalPattern| match principal {
            PrincipalPattern::Everyone => true,
            PrincipalPattern::Account(named) => **named == *account,
            _ => false,
        };
        self.statements_allowing(action).any(|statement| {
            let covers_resources = statement.resources.as_ref().is_none_or(|resources| {
                !resources.except && resources.list.iter().any(PolicyPattern::is_any)
            });
            let covers_callers = statement.principals.as_ref().is_none_or(|principals| {
                !principals.except && principals.list.iter().any(covers_account)
            });
            statement.conditions.is_empty() && covers_resources && covers_callers
        })
    }

    /// Whether an `Allow` statement names both the action and the caller. With `by_account`, naming
    /// only the caller's account is enough.
    #[must_use]
    pub fn can_allow_caller(
        &self,
        action: Action,
        caller: PolicyCaller<'_>,
        by_account: bool,
    ) -> bool {
        let mut named =
            self.statements_allowing(action).filter_map(|it| it.match_caller(caller, false));
        named.any(|named| by_account || named != PrincipalMatch::Account)
    }

    /// Returns the `Allow` statements that name the action, regardless of their resources and
    /// conditions.
    fn statements_allowing(&self, action: Action) -> impl Iterator<Item = &Statement> {
        let statements = self.statements.iter();
        statements.filter(move |it| it.effect == Effect::Allow && it.actions.contains(action))
    }

    /// Returns the ARNs of all users and roles that the document names as principals. AWS requires
    /// them to exist when a key policy or trust policy is set.
    pub fn principal_arns(&self) -> impl Iterator<Item = &str> {
        let who = self.statements.iter().filter_map(|statement| statement.principals.as_ref());
        who.flat_map(|who| &who.list).filter_map(|principal| match principal {
            PrincipalPattern::Arn(arn) => Some(&**arn),
            _ => None,
        })
    }
    /// Returns the ARNs and user names that the document's conditions compare against, including
    /// their wildcards.
    #[must_use]
    pub fn compared_names(&self) -> Vec<String> {
        let mut names = Vec::new();
        for condition in self.statements.iter().flat_map(|statement| &statement.conditions) {
            let texts = condition
                .texts()
                .iter()
                .map(|text| glob::pattern_to_text(&text.with_variables_as_wildcards()));
            names.extend(
                texts.filter(|text| {
                    condition.key == crate::Key::Username || text.starts_with("arn:")
                }),
            );
        }
        names
    }

    /// Returns the document with only its `Allow` statements.
    #[must_use]
    pub fn without_denials(self) -> Self {
        let statements = self
            .statements
            .into_iter()
            .filter(|statement| statement.effect == Effect::Allow)
            .collect();
        Self { statements, ..self }
    }
}

impl fmt::Debug for PolicyDocument {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with statements: {}", self.kind, self.statements.len())
    }
}

/// The `Effect` of a policy statement: `Allow` or `Deny`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Effect {
    /// Allows the request, unless another statement denies it.
    Allow,
    /// Denies the request, even if another statement allows it.
    Deny,
}

/// A statement's list of actions, resources or principals. `except` marks the negated form, such as
/// `NotAction`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct NegatableList<T> {
    /// Whether the policy statement uses `NotAction`, `NotResource` or `NotPrincipal`, and so
    /// matches all but the listed items.
    pub(crate) except: bool,
    /// The actions, resources or principals that a policy statement lists.
    pub(crate) list: Box<[T]>,
}

/// One parsed statement of a policy document.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Statement {
    /// The optional `Sid` element, by which a policy's author labels the statement.
    pub(crate) sid: Option<Box<str>>,
    /// Whether the policy statement allows or denies.
    pub(crate) effect: Effect,
    /// `Principal` or `NotPrincipal`. `None` in documents that name no principals.
    pub(crate) principals: Option<NegatableList<PrincipalPattern>>,
    /// The actions that the policy statement covers, with wildcards and `NotAction` expanded.
    pub(crate) actions: ActionSet,
    /// The original patterns of `Action` or `NotAction`, kept for lints.
    pub(crate) action_patterns: NegatableList<Box<str>>,
    /// `Resource` or `NotResource`. `None` in trust policies, which apply to their own role.
    pub(crate) resources: Option<NegatableList<PolicyPattern>>,
    /// The tests in the statement's `Condition` block, all of which must be true for it to apply.
    pub(crate) conditions: Box<[Condition]>,
    /// The first operator in the `Condition` block that has no condition key, kept for lints.
    pub(crate) empty_operator: Option<Box<str>>,
}

impl Statement {
    /// Whether the statement's actions, resources and conditions match a request. Principals are
    /// checked separately. The cheap tests come first.
    pub(crate) fn applies(
        &self,
        action: Action,
        resource: &str,
        scope: &EvaluationScope<'_>,
    ) -> bool {
        self.actions.contains(action)
            && self.covers_resource(resource, scope)
            && self.conditions.iter().all(|condition| condition.holds(self.effect, scope))
    }

    /// Whether the policy statement's `Resource` or `NotResource` element matches the ARN of the
    /// requested resource.
    pub(crate) fn covers_resource(&self, resource: &str, scope: &EvaluationScope<'_>) -> bool {
        let Some(NegatableList { except, list }) = &self.resources else { return true };
        // If a resource can't be compared, choose the result so that no `Allow` applies and every
        // `Deny` does. A variable without a value names no resource, but must not widen an `Allow`.
        let unclear = (self.effect == Effect::Allow) == *except;
        let unresolved = self.effect == Effect::Allow && *except;
        let named = list.iter().any(|text| {
            text.is_any()
                || match text.resolve(scope.values) {
                    Ok(pattern) => glob::matches(&pattern, resource.as_bytes(), &scope.steps)
                        .unwrap_or(unclear),
                    Err(UnresolvedVariable::Missing) => unresolved,
                    Err(UnresolvedVariable::Ambiguous) => unclear,
                }
        });
        named != *except
    }

    /// Returns how directly the statement names a caller, or `None` if it applies only to others. A
    /// document without principals applies to the caller itself.
    ///
    /// `NotPrincipal` exempts a caller only if it lists all of the caller's identities: the caller
    /// itself, its role or user, and its account. It never exempts a caller with a permissions
    /// boundary. AWS warns of both.
    pub(crate) fn match_caller(
        &self,
        caller: PolicyCaller<'_>,
        has_boundary: bool,
    ) -> Option<PrincipalMatch> {
        let Some(NegatableList { except, list }) = &self.principals else {
            return Some(PrincipalMatch::Itself);
        };
        if !except {
            return list.iter().filter_map(|principal| principal.match_caller(caller)).max();
        }
        let lists =
            |named| list.iter().any(|principal| principal.match_caller(caller) == Some(named));
        let account = caller.account().is_none()
            || matches!(caller, PolicyCaller::Root { .. })
            || lists(PrincipalMatch::Account);
        let origin = match caller {
            PolicyCaller::RoleSession { .. } | PolicyCaller::FederatedUser { .. } => {
                lists(PrincipalMatch::SessionIssuer)
            }
            _ => true,
        };
        let spared = list.contains(&PrincipalPattern::Everyone)
            || (lists(PrincipalMatch::Itself) && account && origin);
        (has_boundary || !spared).then_some(PrincipalMatch::Itself)
    }
}
