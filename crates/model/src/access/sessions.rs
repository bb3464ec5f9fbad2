//! Sessions: what a caller gets when it assumes a role.
//!
//! No node stores a session. Its record is sealed under a key of the cluster, and the caller sends it with
//! each call. A decision about a session reads the role's trust, which counts revocations, so revoked
//! sessions end on every node once that is acknowledged.

mod of_user;

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_base::{PrincipalId, UnixMillis, limits};
use strongroom_crypto::{AccessKey, AccessKeyId, AccessKeySecret, Entropy, Nonces, SecretBytes};
use strongroom_format::{self as format, store};
use strongroom_policy::{self as policy, Document, Kind};

pub use self::of_user::{GetSessionToken, get_session_token};
use crate::{
    access::{
        AccessKeyProof, Authenticated, Known, Login, Rejection,
        policies::CheckedDocument,
        principals::{PrincipalReference, find_principal},
        rights::{Ask, Detail, permit_assumption},
        tokens::end_after,
    },
    cluster::{Cluster, RecordError},
    decision::{Basis, Decided, Reading},
    errors::{Problem, Refusal},
    events::{EventDraft, facts},
    rows::{
        Principal, PrincipalKind, RoleTrust,
        read::{Found, ReadError, ReadSet},
        tables::RowId,
    },
};

/// Name of the parameter that is the new session's name.
const SESSION: &str = "session_name";

/// A session, as its record describes it. No `Debug`: names reach no trace.
pub struct Session {
    /// Its name, which its creator chose.
    pub name: String,
    /// Id of its access key.
    pub access_key: AccessKeyId,
    /// Beginning, by cluster time.
    pub issued: UnixMillis,
    /// Limits what the policies of the role allow.
    pub policy: Option<Document>,
    /// Stands for who began it; `None` if an older version did.
    pub person: Option<PrincipalId>,
}

impl Session {
    /// One that nobody has, to find out what a role may do.
    pub(crate) fn simulated(issued: UnixMillis) -> Arc<Self> {
        let access_key = AccessKeyId::parse("ASIAAAAAAAAAAAAAAAAA").expect("it has the right form");
        let (name, policy, person) = ("simulation".to_owned(), None, None);
        Arc::new(Self { name, access_key, issued, policy, person })
    }
}

/// Name of a session: 2 to 64 of `A-Z a-z 0-9 + = , . @ _ -` (AWS STS). No `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct SessionName(String);

impl SessionName {
    /// Checks the request's `field`.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`].
    pub fn new(field: &'static str, name: &str) -> Result<Self, Refusal> {
        const FORM: &str = "at least 2 of A-Z a-z 0-9 + = , . @ _ -, and no others";
        let max = limits::SESSION_NAME_BYTES_MAX;
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"+=,.@_-".contains(&byte);
        let problem = if name.is_empty() {
            Problem::Missing
        } else if name.len() > max {
            Problem::TooLong { max, unit: "bytes" }
        } else if name.len() < 2 || !name.bytes().all(fits) {
            Problem::Malformed(FORM)
        } else {
            return Ok(Self(name.to_owned()));
        };
        Err(Refusal::invalid(field, problem))
    }
}

/// Asks for a session of a role.
pub struct AssumeRole {
    role: PrincipalReference,
    name: SessionName,
    seconds: u32,
    external_id: Option<String>,
    policy: Option<CheckedDocument>,
}

impl AssumeRole {
    /// Checks the request. `role` is an ARN, a UUID, or a name. `seconds` 0: one hour. An empty
    /// `external_id` or `policy` means none.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`], [`Refusal::MalformedPolicy`].
    pub fn new(
        role: &str,
        name: SessionName,
        seconds: u32,
        external_id: String,
        policy: String,
    ) -> Result<Self, Refusal> {
        let (min, longest) = (limits::SESSION_SECONDS_MIN, limits::SESSION_SECONDS_MAX);
        let seconds = if seconds == 0 { limits::SESSION_SECONDS_DEFAULT } else { seconds };
        if !(min..=longest).contains(&seconds) {
            let problem = Problem::OutOfRange { min: min.into(), max: longest.into() };
            return Err(Refusal::invalid("duration_seconds", problem));
        }
        let max = limits::EXTERNAL_ID_BYTES_MAX;
        if external_id.len() > max {
            let problem = Problem::TooLong { max, unit: "bytes" };
            return Err(Refusal::invalid("external_id", problem));
        }
        let max = limits::SESSION_POLICY_BYTES_MAX;
        let policy = match policy {
            none if none.is_empty() => None,
            text => Some(CheckedDocument::compact(Kind::Session, &text)?),
        };
        if policy.as_ref().is_some_and(|policy| policy.text.len() > max) {
            let problem = Problem::TooLong { max, unit: "bytes" };
            return Err(Refusal::invalid("policy", problem));
        }
        let external_id = Some(external_id).filter(|id| !id.is_empty());
        Ok(Self { role: role_reference("role", role)?, name, seconds, external_id, policy })
    }

    /// Values of the condition keys of `sts:AssumeRole`.
    fn details(&self) -> Vec<Detail<'_>> {
        let name = Detail::of(policy::Key::RoleSessionName, self.name.0.as_str());
        let external = self.external_id.as_deref();
        [Some(name), external.map(|id| Detail::of(policy::Key::ExternalId, id))]
            .into_iter()
            .flatten()
            .collect()
    }
}

/// A role in a request: an ARN, a UUID, or a name with or without `role/`.
///
/// # Errors
///
/// [`Refusal::InvalidArgument`].
pub fn role_reference(field: &'static str, text: &str) -> Result<PrincipalReference, Refusal> {
    let reference = PrincipalReference::parse(field, text)?;
    Ok(match reference {
        PrincipalReference::Name(_) if text.starts_with("user/") => {
            return Err(Refusal::invalid(field, Problem::Malformed("a role, not a user")));
        }
        PrincipalReference::Name(name) => PrincipalReference::Role(name),
        other => other,
    })
}

/// A new session.
pub struct NewSession {
    /// Its access key, with the sealed record.
    pub key: AccessKey,
    /// Last millisecond of cluster time at which it is valid.
    pub expires: UnixMillis,
    /// ARN of the session.
    pub arn: String,
    /// UUID of the role.
    pub role: PrincipalId,
}

/// A role and its trust.
pub(crate) struct Trusted {
    pub(crate) role: Found<Principal>,
    pub(crate) trust: Found<RoleTrust>,
}

impl Trusted {
    /// ARN of the role.
    pub(crate) fn arn(&self, basis: &Basis<'_>) -> String {
        basis.cluster.principal_arn(PrincipalKind::Role, &self.role.name)
    }
}

/// The role that a request names; `None` if there is none.
pub(crate) fn find_role(
    reading: &mut Reading<'_>,
    reference: &PrincipalReference,
) -> Result<Option<Trusted>, ReadError> {
    let found = find_principal(reading, reference)?;
    let Some(role) = found.filter(|role| role.kind == PrincipalKind::Role) else {
        return Ok(None);
    };
    let trust = reading.must_find::<RoleTrust>(RowId::principal(role.id))?;
    Ok(Some(Trusted { role, trust }))
}

/// ARN of a role that a request names, for messages: whether it exists does not matter.
fn arn_of(basis: &Basis<'_>, reference: &PrincipalReference, found: Option<&Trusted>) -> String {
    let named = |name: &str| basis.cluster.principal_arn(PrincipalKind::Role, name);
    match (reference, found) {
        (PrincipalReference::Arn(arn), _) => arn.to_string(),
        (PrincipalReference::Role(name) | PrincipalReference::Name(name), _) => {
            named(name.as_str())
        }
        (PrincipalReference::Id(id), None) => named(&id.to_string()),
        (PrincipalReference::Id(_), Some(found)) => named(&found.role.name),
    }
}

/// Begins a session of a role, if the role's trust policy allows the caller to. The caller has credentials of
/// the cluster, or a token of an identity provider.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn assume_role(
    basis: &Basis<'_>,
    caller: &Authenticated,
    request: &AssumeRole,
    entropy: &mut dyn Entropy,
) -> Result<Decided<NewSession>, ReadError> {
    let (operation, claims) = match &caller.login {
        Login::WebIdentity(identity) => {
            let name = |claim: &String| format!("{}:{claim}", identity.provider);
            let claims = identity.claims.iter().map(|(claim, values)| (name(claim), values));
            (Operation::AssumeRoleWithWebIdentity, claims.collect())
        }
        _ => (Operation::AssumeRole, Vec::new()),
    };
    let event = EventDraft::by(caller, operation).parameter(SESSION, &request.name.0);
    let mut reading = Reading::by(basis, caller);
    let found = find_role(&mut reading, &request.role)?;
    let event = match &found {
        Some(found) => event.fact(facts::principal(found.role.id)),
        None => event,
    };
    let arn = arn_of(basis, &request.role, found.as_ref());
    let mut details = request.details();
    for (name, values) in &claims {
        details.extend(values.iter().map(|value| {
            let value = value.as_str().into();
            Detail { key: policy::Key::Claim, name, value }
        }));
    }
    let ask = Ask { details: &details, ..operation.into() };
    let trust = found.as_ref().map(|found| &found.trust.document);
    if let Err(refusal) = permit_assumption(&mut reading, caller, ask, (&arn, trust))? {
        return Ok(reading.refuse(event, refusal));
    }
    // A role that does not exist trusts nobody.
    let Some(Trusted { role, trust }) = found else {
        return Ok(reading.refuse(event, Refusal::PrincipalNotFound));
    };
    let max = match caller.session() {
        Some(_) => trust.session_seconds_max.min(limits::SESSION_SECONDS_DEFAULT),
        None => trust.session_seconds_max,
    };
    if request.seconds > max {
        let problem =
            Problem::OutOfRange { min: limits::SESSION_SECONDS_MIN.into(), max: max.into() };
        return Ok(reading.refuse(event, Refusal::invalid("duration_seconds", problem)));
    }
    let session = begin(basis, caller, &Trusted { role, trust }, request, entropy);
    Ok(reading.allow(event, session))
}

fn begin(
    basis: &Basis<'_>,
    caller: &Authenticated,
    Trusted { role, trust }: &Trusted,
    request: &AssumeRole,
    mut entropy: &mut dyn Entropy,
) -> NewSession {
    let mut key = AccessKey::generate_of_session(&mut entropy);
    let issued = basis.cluster_time;
    let expires = end_after(basis, request.seconds.into());
    // Nodes of an older version would not read a record with it.
    let tells = basis.cluster.version >= Cluster::VERSION_WITH_APPROVALS;
    let person = caller.person().filter(|_| tells);
    let record = store::SessionRecord {
        access_key_id: key.id.to_string(),
        secret: key.secret.expose().as_bytes().to_vec(),
        role_id: role.id.as_bytes().to_vec(),
        name: request.name.0.clone(),
        issued_ms: issued.0,
        expires_ms: expires.0,
        revocations: trust.revocations,
        policy: request.policy.as_ref().map(|policy| policy.text.clone()).unwrap_or_default(),
        person: person.map(|person| person.as_bytes().to_vec()).unwrap_or_default(),
        sole_holder: tells && caller.sole_holder,
        user_access_key_id: String::new(),
    };
    key.session = Some(sealed(basis, record, &mut entropy));
    let arn = basis.cluster.session_arn(&role.name, &request.name.0);
    NewSession { key, expires, arn, role: role.id }
}

/// Seals the record of a session.
fn sealed(
    basis: &Basis<'_>,
    record: store::SessionRecord,
    mut entropy: &mut dyn Entropy,
) -> Vec<u8> {
    let encoded = SecretBytes::take_from(format::encode(&record));
    // Wipes the copy.
    drop(SecretBytes::take_from(record.secret));
    let nonces = Nonces::draw(&mut entropy);
    basis.index.seal_session(nonces, encoded.expose())
}

/// A record that opened.
struct Record {
    secret: AccessKeySecret,
    role: PrincipalId,
    expires: UnixMillis,
    revocations: u64,
    sole_holder: bool,
    session: Session,
    /// Only in a session of a user.
    access_key_of_user: Option<AccessKeyId>,
}

impl Record {
    fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const RECORD: &str = "SessionRecord";
        let field = |field| RecordError::Field { record: RECORD, field };
        let record: store::SessionRecord = format::decode(RECORD, bytes)?;
        let secret = SecretBytes::take_from(record.secret);
        let policy = match record.policy.as_str() {
            "" => None,
            text => {
                Some(Document::parse(Kind::Session, text.as_bytes()).map_err(|_| field("policy"))?)
            }
        };
        let person = match record.person.as_slice() {
            [] => None,
            person => Some(format::principal_id("person", person)?),
        };
        Ok(Self {
            secret: AccessKeySecret::from_slice(secret.expose()).map_err(|_| field("secret"))?,
            role: format::principal_id("role_id", &record.role_id)?,
            expires: UnixMillis(record.expires_ms),
            revocations: record.revocations,
            sole_holder: record.sole_holder,
            access_key_of_user: match record.user_access_key_id.as_str() {
                "" => None,
                id => Some(AccessKeyId::parse(id).map_err(|_| field("user_access_key_id"))?),
            },
            session: Session {
                name: record.name,
                access_key: AccessKeyId::parse(&record.access_key_id)
                    .map_err(|_| field("access_key_id"))?,
                issued: UnixMillis(record.issued_ms),
                policy,
                person,
            },
        })
    }
}

/// Finds out who presents the access key of a session.
pub(crate) fn by_session(
    reads: &mut ReadSet,
    basis: &Basis<'_>,
    key: &dyn AccessKeyProof,
    sealed: &[u8],
) -> Result<Result<Known, Rejection>, ReadError> {
    // A record that another version sealed is as good as none: its caller begins a new session.
    let record = basis.index.open_session(sealed).and_then(|it| Record::decode(it.expose()).ok());
    let Some(record) = record else { return Ok(Err(Rejection::Unknown)) };
    if record.session.access_key != key.id() {
        return Ok(Err(Rejection::Unknown));
    }
    if !key.is_by(&record.secret) {
        return Ok(Err(Rejection::WrongSecret));
    }
    if basis.cluster_time > record.expires {
        return Ok(Err(Rejection::Expired));
    }
    if let Some(began) = record.access_key_of_user {
        return of_user::holder(reads, basis, &record, began);
    }
    match reads.find::<RoleTrust>(basis.rows, RowId::principal(record.role))? {
        None => return Ok(Err(Rejection::Unknown)),
        Some(trust) if trust.revocations != record.revocations => {
            return Ok(Err(Rejection::RevokedByRole));
        }
        Some(_) => {}
    }
    let sole_holder = record.sole_holder;
    let login = Login::Session(Arc::new(record.session));
    let known = Known::by_policies(reads, basis, login, record.role)?;
    Ok(known.map(|known| Known { expires: Some(record.expires), sole_holder, ..known }))
}
