//! Sessions: the temporary credentials that a caller gets by assuming a role.
//!
//! No node stores a session. Its record is encrypted under a key of the cluster, and the caller
//! sends it with each request. Every decision for a session reads the role's trust row, which
//! counts revocations. So once a revocation is acknowledged, the sessions are invalid on every
//! node.

mod assumable;
mod labels;
mod origin;
mod record;
mod user_session;

use std::sync::Arc;

use strongroom_audit::{AuditFact, FactName, Operation};
use strongroom_base::{PrincipalId, UnixMillis, limits};
use strongroom_crypto::{AccessKey, AccessKeyId, Entropy};
use strongroom_policy::{self as policy, PolicyDocument, PolicyKind};
use strongroom_store_proto::store;

use self::record::encrypt_session_record;
use crate::{
    Role,
    access::{
        AuthenticatedCaller, LoginMethod,
        identity_providers::WebIdentity,
        policies::{FoundPolicy, ParsedPolicy, PolicyName},
        principals::{PrincipalReference, find_principal},
        rights::{AccessRequest, RequestDetail, permit_assume_role},
        teams::{team_can_read_policy, team_of_path},
        tokens::expiry_after,
    },
    decision::{DecisionOutcome, DecisionReader},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::{EventDraft, facts},
    rows::{
        Principal, PrincipalKind, RoleTrust,
        read::{FoundRow, ReadError},
        stored_tags,
        tables::RowId,
    },
};

pub use self::{
    assumable::{AssumableRole, NearMisses, SignInApplicant},
    labels::SessionLabels,
    user_session::{GetSessionToken, get_session_token},
};
pub(crate) use self::{
    origin::ProviderOrigin,
    record::{authenticate_session, person_of_session},
};

/// The name of the audit event parameter that holds a new session's name.
const SESSION_NAME_PARAMETER: &str = "session_name";

/// A session's properties, as decoded from its encrypted record. Not `Debug`, to keep names out of
/// traces.
#[derive(Clone)]
pub struct Session {
    /// The session name that its creator chose.
    pub name: String,
    /// The id of the session's temporary access key.
    pub access_key: AccessKeyId,
    /// When the session started, in cluster time.
    pub issued: UnixMillis,
    /// The inline session policy, which limits what the role's policies allow.
    pub policy: Option<PolicyDocument>,
    /// The id of the person who started the session, or `None` if an older version issued it.
    pub person: Option<PrincipalId>,
    /// The names of stored or built-in policies that also limit the session.
    pub(crate) policy_names: Vec<String>,
    /// The session's tags and source identity.
    pub(crate) labels: SessionLabels,
    /// The name of the identity provider whose token started this session directly.
    pub(crate) provider: Option<String>,
    /// The identity provider sign-in that started this session's chain. Unlike `provider`, it is
    /// not visible to policy conditions.
    pub(crate) origin: Option<ProviderOrigin>,
    /// The fixed role of the token that started this session, or an earlier session in its chain.
    pub(crate) token_role: Option<Role>,
    /// How many times the sessions of `person` had been revoked when this session's chain started.
    pub(crate) user_revocations: u64,
}

impl Session {
    /// The session name used in simulations.
    pub(crate) const SIMULATED_NAME: &str = "simulation";

    /// Builds a fictitious session, for simulating what a role may do.
    pub(crate) fn simulated(name: &str, issued: UnixMillis, token_role: Option<Role>) -> Arc<Self> {
        Arc::new(Self {
            name: name.to_owned(),
            access_key: AccessKeyId::parse("ASIAAAAAAAAAAAAAAAAA").expect("it has the right form"),
            issued,
            policy: None,
            person: None,
            policy_names: Vec::new(),
            labels: SessionLabels::default(),
            provider: None,
            origin: None,
            token_role,
            user_revocations: 0,
        })
    }
}

/// Returns the value of `aws:userid` for a session of the role with the id `role`.
#[must_use]
pub fn session_user_id(role: impl std::fmt::Display, session_name: &str) -> String {
    format!("{role}:{session_name}")
}

/// A validated session name: 2 to 64 characters of `A-Z a-z 0-9 + = , . @ _ -` (AWS STS).
/// Deliberately not `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct SessionName(String);

impl SessionName {
    /// Validates the session name in the request's `field`.
    pub fn new(field: &'static str, name: &str) -> Result<Self, Refusal> {
        check_session_identifier(field, name, limits::SESSION_NAME_BYTES_MAX)?;
        Ok(Self(name.to_owned()))
    }
}

/// Validates a session name or a source identity.
fn check_session_identifier(field: &'static str, name: &str, max: usize) -> Result<(), Refusal> {
    const EXPECTED_IDENTIFIER_FORMAT: &str =
        "at least 2 of A-Z a-z 0-9 + = , . @ _ -, and no others";
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"+=,.@_-".contains(&byte);
    let problem = if name.is_empty() {
        FieldProblem::Missing
    } else if name.len() > max {
        FieldProblem::TooLong { max, unit: "bytes" }
    } else if name.len() < 2 || !name.bytes().all(fits) {
        FieldProblem::Malformed(EXPECTED_IDENTIFIER_FORMAT)
    } else {
        return Ok(());
    };
    Err(Refusal::invalid(field, problem))
}

/// A validated request to start a session of a role.
pub struct AssumeRole {
    /// The IAM role that the caller wants to assume.
    role: PrincipalReference,
    session_name: SessionName,
    /// How long the role session is to be valid.
    duration_seconds: u32,
    /// The value of `sts:ExternalId`, which the role's trust policy can require.
    external_id: Option<String>,
    /// The inline session policy, which limits what the role's policies allow in this session.
    policy: Option<ParsedPolicy>,
    /// The ARNs or names of the policies that limit the session.
    policies: Vec<String>,
    /// The tags and source identity requested for the session.
    labels: SessionLabels,
}

impl AssumeRole {
    /// Validates the request. `role` is an ARN, a UUID or a name. A `duration_seconds` of 0 means one hour.
    /// An empty `external_id` or `policy` means none.
    pub fn new(
        role: &str,
        session_name: SessionName,
        duration_seconds: u32,
        external_id: String,
        policy: String,
    ) -> Result<Self, Refusal> {
        let (min, longest) = (limits::SESSION_SECONDS_MIN, limits::SESSION_SECONDS_MAX);
        let duration_seconds =
            if duration_seconds == 0 { limits::SESSION_SECONDS_DEFAULT } else { duration_seconds };
        if !(min..=longest).contains(&duration_seconds) {
            let problem = FieldProblem::OutOfRange { min: min.into(), max: longest.into() };
            return Err(Refusal::invalid("duration_seconds", problem));
        }
        let max = limits::EXTERNAL_ID_BYTES_MAX;
        if external_id.len() > max {
            let problem = FieldProblem::TooLong { max, unit: "bytes" };
            return Err(Refusal::invalid("external_id", problem));
        }
        let max = limits::SESSION_POLICY_BYTES_MAX;
        let policy = match policy {
            none if none.is_empty() => None,
            text => Some(ParsedPolicy::new_compact(PolicyKind::Session, &text)?),
        };
        if policy.as_ref().is_some_and(|policy| policy.text.len() > max) {
            let problem = FieldProblem::TooLong { max, unit: "bytes" };
            return Err(Refusal::invalid("policy", problem));
        }
        let external_id = Some(external_id).filter(|id| !id.is_empty());
        let (role, policies, labels) =
            (parse_role_reference("role", role)?, Vec::new(), SessionLabels::default());
        Ok(Self { role, session_name, duration_seconds, external_id, policy, policies, labels })
    }

    /// Adds session policies, by ARN or name, that further limit the session.
    pub fn with_session_policies(self, policies: Vec<String>) -> Result<Self, Refusal> {
        let (count, max) = (limits::POLICIES_OF_SESSION_MAX, limits::PRINCIPAL_ARN_CHARS_MAX);
        let problem = if policies.len() > count {
            FieldProblem::TooLong { max: count, unit: "policies" }
        } else if policies.iter().any(|arn| arn.is_empty() || arn.len() > max) {
            FieldProblem::Malformed("ARNs or names of policies")
        } else {
            return Ok(Self { policies, ..self });
        };
        Err(Refusal::invalid("policy_arns", problem))
    }

    /// Sets the session's tags and source identity.
    #[must_use]
    pub fn with_labels(self, labels: SessionLabels) -> Self {
        Self { labels, ..self }
    }

    /// Returns the values of the condition keys of `sts:AssumeRole`, except those for tags and
    /// source identity.
    fn details(&self) -> impl Iterator<Item = RequestDetail<'_>> {
        let name = RequestDetail::new(policy::Key::RoleSessionName, self.session_name.0.as_str());
        let external =
            self.external_id.as_deref().map(|id| RequestDetail::new(policy::Key::ExternalId, id));
        [name].into_iter().chain(external)
    }

    /// Checks the inline session policy, and looks up the named session policies, which it returns.
    fn check_session_policies(
        &self,
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
    ) -> Result<Result<Vec<FoundPolicy>, Refusal>, ReadError> {
        let site = reader.ctx.cluster.arn_scope().into();
        if let Some(policy) = &self.policy
            && let Some(reason) = policy.find_refusal_reason(reader.ctx, None, site)
        {
            return Ok(Err(Refusal::MalformedPolicy(reason.to_string().into())));
        }
        let prefix = reader.ctx.cluster.identity_arn("policy/");
        // A team member may name only policies that the team can read: a denial's cause quotes the
        // policy, and a team can read its keys' audit events.
        let team = team_of_path(reader, &caller.principal.path)?;
        let mut policies = Vec::new();
        for arn in &self.policies {
            let name = PolicyName::new("policy_arns", arn).ok();
            let found = name.map(|name| name.find(reader)).transpose()?.flatten();
            let Some(found) = found
                .filter(|found| team.as_ref().is_none_or(|team| team_can_read_policy(team, found)))
            else {
                let message = format!("the policy {arn} does not exist: write {prefix}NAME");
                return Ok(Err(Refusal::MalformedPolicy(message.into())));
            };
            policies.push(found);
        }
        Ok(Ok(policies))
    }
}

/// Parses a reference to a role in the request's `field`: an ARN, a UUID, or a name with or without
/// `role/`.
pub fn parse_role_reference(
    field: &'static str,
    text: &str,
) -> Result<PrincipalReference, Refusal> {
    let reference = PrincipalReference::parse(field, text)?;
    Ok(match reference {
        PrincipalReference::Name(_) if text.starts_with("user/") => {
            return Err(Refusal::invalid(field, FieldProblem::Malformed("a role, not a user")));
        }
        PrincipalReference::Name(name) => PrincipalReference::Role(name),
        other => other,
    })
}

/// The credentials and identifiers of a session that was just started.
pub struct NewSession {
    /// The session's temporary access key, which carries the encrypted session record.
    pub key: AccessKey,
    /// The last millisecond of cluster time at which the session is valid.
    pub expires: UnixMillis,
    /// The ARN that the session's requests are made under: an assumed-role ARN, or the user's own
    /// for a user session.
    pub arn: String,
    /// The value of `aws:userid`, or `None` for a user's session.
    pub user_id: Option<String>,
    /// The session's `sts:SourceIdentity`: a name for whoever started it, which chained sessions
    /// inherit.
    pub source_identity: Option<String>,
}

impl NewSession {
    /// Adds the session's access key id and expiry to an audit event. The id links this event to
    /// the session's later events.
    fn add_to_event(&self, event: EventDraft) -> EventDraft {
        event
            .parameter("access_key_id", self.key.id.as_str())
            .fact(AuditFact::Number(FactName::ExpiresMs, self.expires.0))
    }
}

/// The two rows of an IAM role: its principal, and its trust policy with its settings.
pub(crate) struct RoleWithTrust {
    /// The IAM role's principal row, with its id, name, path and tags.
    pub(crate) role: FoundRow<Principal>,
    /// The row with the role's trust policy, which says who may assume it, and its session
    /// settings.
    pub(crate) trust: FoundRow<RoleTrust>,
}

impl RoleWithTrust {
    pub(crate) fn arn(&self, ctx: &DecisionContext<'_>) -> String {
        ctx.cluster.principal_arn(&self.role)
    }
}

/// Returns the role that a reference identifies, or `None` if there is no such role.
pub(crate) fn find_role(
    reader: &mut DecisionReader<'_>,
    reference: &PrincipalReference,
) -> Result<Option<RoleWithTrust>, ReadError> {
    let found = find_principal(reader, reference)?;
    let Some(role) = found.filter(|role| role.kind == PrincipalKind::Role) else {
        return Ok(None);
    };
    let trust = reader.must_find::<RoleTrust>(RowId::principal(role.id))?;
    Ok(Some(RoleWithTrust { role, trust }))
}

/// Returns the ARN of the role that a request names, whether or not the role exists.
fn requested_role_arn(
    ctx: &DecisionContext<'_>,
    reference: &PrincipalReference,
    found: Option<&RoleWithTrust>,
) -> String {
    let named = |name: &str| ctx.cluster.identity_arn(&format!("role/{name}"));
    match (reference, found) {
        (_, Some(found)) => found.arn(ctx),
        (PrincipalReference::Arn(arn), None) => arn.to_string(),
        (PrincipalReference::Role(name) | PrincipalReference::Name(name), None) => {
            named(name.as_str())
        }
        (PrincipalReference::Id(id), None) => named(&id.to_string()),
    }
}

/// Starts a session of a role, if the role's trust policy allows the caller to. The caller has
/// either credentials of this cluster or a token from an identity provider.
pub fn assume_role(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &AssumeRole,
    entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<NewSession>, ReadError> {
    let (operation, claims) = match &caller.login {
        LoginMethod::WebIdentity(identity) => {
            (Operation::AssumeRoleWithWebIdentity, claims_by_condition_key(identity))
        }
        _ => (Operation::AssumeRole, Vec::new()),
    };
    let event = EventDraft::by_caller(caller, operation)
        .parameter(SESSION_NAME_PARAMETER, &request.session_name.0);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let found = find_role(&mut reader, &request.role)?;
    let event = match &found {
        Some(found) => event.fact(facts::principal(found.role.id)),
        None => event,
    };
    let arn = requested_role_arn(ctx, &request.role, found.as_ref());
    let labels =
        match request.labels.with_inherited(caller.session().map(|session| &session.labels)) {
            Ok(labels) => labels,
            Err(refusal) => return Ok(reader.refuse(event, refusal)),
        };
    let event = origin::add_person_to_event(labels.add_to_event(event), caller);
    let details: Vec<_> =
        request.details().chain(labels.details()).chain(claim_condition_values(&claims)).collect();
    let access_request = AccessRequest { details: &details, ..operation.into() };
    let proof =
        match permit_assume_role(&mut reader, caller, access_request, (&arn, found.as_ref()))? {
            Ok(proof) => proof,
            Err(mut refusal) => {
                if let Refusal::NotAuthorised { message, .. } = &mut refusal {
                    // The message must not reveal whether the role exists, or its path.
                    *message =
                        message.replace(&arn, &requested_role_arn(ctx, &request.role, None)).into();
                }
                return Ok(reader.refuse(event, refusal));
            }
        };
    // A role that does not exist trusts nobody.
    let Some(role) = found else {
        return Ok(reader.refuse(event, Refusal::PrincipalNotFound));
    };
    let issued = request.check_session_policies(&mut reader, caller)?.and_then(|policies| {
        issue_session(ctx, caller, &role, request, (&policies, labels), entropy)
    });
    let event = match request.policies.is_empty() {
        true => event,
        false => event.parameter("policy_arns", &request.policies.join(" ")),
    };
    Ok(match issued {
        Ok(session) => reader.allow(proof, session.add_to_event(event), session),
        Err(refusal) => reader.refuse(event, refusal),
    })
}

/// Generates the access key and the encrypted record of a role session. Access must have been
/// checked already.
fn issue_session(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    RoleWithTrust { role, trust }: &RoleWithTrust,
    request: &AssumeRole,
    (policies, labels): (&[FoundPolicy], SessionLabels),
    mut entropy: &mut dyn Entropy,
) -> Result<NewSession, Refusal> {
    let max = match caller.session() {
        Some(_) => trust.session_seconds_max.min(limits::SESSION_SECONDS_DEFAULT),
        None => trust.session_seconds_max,
    };
    if request.duration_seconds > max {
        let problem =
            FieldProblem::OutOfRange { min: limits::SESSION_SECONDS_MIN.into(), max: max.into() };
        return Err(Refusal::invalid("duration_seconds", problem));
    }
    let mut key = AccessKey::generate_for_session(&mut entropy);
    let expires = expiry_after(ctx, request.duration_seconds.into())?;
    let mut record = store::SessionRecord {
        access_key_id: key.id.to_string(),
        secret: key.secret.expose().as_bytes().to_vec(),
        role_id: role.id.as_bytes().to_vec(),
        name: request.session_name.0.clone(),
        issued_ms: ctx.cluster_time.0,
        expires_ms: expires.0,
        revocations: trust.revocations,
        policy: request.policy.as_ref().map(|policy| policy.text.clone()).unwrap_or_default(),
        person: caller.person().map(|person| person.as_bytes().to_vec()).unwrap_or_default(),
        sole_holder: caller.sole_holder,
        user_access_key_id: String::new(),
        user_revocations: origin::session_revocation_count(caller),
        origin_provider: String::new(),
        origin_subject: String::new(),
        policy_names: policies.iter().map(|policy| policy.name().to_owned()).collect(),
        policies_created_ms: policies.iter().map(|policy| policy.created().0).collect(),
        tags: stored_tags(&labels.tags),
        transitive_tag_keys: labels.transitive_keys.into_iter().collect(),
        source_identity: labels.source_identity.clone().unwrap_or_default(),
        labels_only_narrow: false,
        provider: match &caller.login {
            LoginMethod::WebIdentity(identity) => identity.provider.clone(),
            _ => String::new(),
        },
        provider_created_ms: match &caller.login {
            LoginMethod::WebIdentity(identity) => identity.settings.created.0,
            _ => 0,
        },
        token_role: caller.role_ceiling().map_or(0, Role::number),
    };
    if let Some(origin) = ProviderOrigin::of_caller(caller) {
        origin.write_to_record(&mut record);
    }
    let sealed = encrypt_session_record(ctx, record, &mut entropy);
    if sealed.len() > limits::SESSION_RECORD_BYTES_MAX {
        let problem = FieldProblem::Malformed(
            "shorter: with the session's policies, they must fit into 7,000 bytes",
        );
        return Err(Refusal::invalid("tags", problem));
    }
    key.session = Some(sealed);
    Ok(NewSession {
        key,
        expires,
        arn: ctx.cluster.session_arn(&role.name, &request.session_name.0),
        user_id: Some(session_user_id(role.id, &request.session_name.0)),
        source_identity: labels.source_identity,
    })
}

/// Returns the values of each claim, paired with each condition key that can refer to the claim.
fn claims_by_condition_key(identity: &WebIdentity) -> Vec<(String, &[String])> {
    identity
        .claims
        .iter()
        .flat_map(|(claim, values)| {
            identity.condition_keys(claim).map(|key| (key, values.as_slice()))
        })
        .collect()
}

/// Converts the claims of an identity provider's token into condition values for a role's trust
/// policy.
fn claim_condition_values<'a>(
    claims: &'a [(String, &'a [String])],
) -> impl Iterator<Item = RequestDetail<'a>> {
    claims.iter().flat_map(|(name, values)| {
        values.iter().map(move |value| RequestDetail {
            key: policy::Key::Claim,
            name,
            value: value.as_str().into(),
        })
    })
}
