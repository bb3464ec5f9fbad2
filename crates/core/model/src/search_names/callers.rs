//! The names of callers in a search.

use std::collections::BTreeSet;

use strongroom_base::{CertificateId, PrincipalId, fields};
use strongroom_operations::Reason;

use crate::{
    AuthenticatedCaller, DecisionContext, KeyReadScope, LockOutRecord, LockOutSuspect, Principal,
    PrincipalName, PrincipalReference, ReadError, ReadSet, Refusal, RowId,
    access::identity_providers::provider_subject_id, find_certificate, resolve_principals,
};

/// How tables and CloudTrail's records name the caller of an event without a user or role.
const NO_PRINCIPAL_NAMES: [&str; 3] = ["-", "–", "kms.amazonaws.com"];
/// The longest name of a caller, which is a provider's URL with a subject.
const NAME_BYTES_MAX: usize = 2048;

/// A caller as a search names it.
#[derive(Clone)]
pub enum CallerName {
    /// A name without a prefix. Events print users, roles, sessions and certificates like this.
    Bare(PrincipalName),
    /// A user or role, or one session of a role.
    Principal { reference: PrincipalReference, session: Option<String> },
    /// A caller that is no user or role.
    Other(CallerDetail),
}

/// A condition on a caller that the id of its user or role does not express.
#[derive(Clone, PartialEq, Eq)]
pub enum CallerDetail {
    /// The cluster itself acted.
    Cluster,
    /// The caller was no user or role: the cluster, an operator, or a holder of a share.
    NoPrincipal,
    /// The caller was a session with this name.
    Session(String),
    /// The caller presented an identity provider's token for this subject.
    Subject { provider: String, subject: String },
    /// The caller presented a certificate with this name.
    CertificateName(String),
    /// The caller presented this certificate.
    Certificate(CertificateId),
    /// The caller's user, role, session, subject, certificate or credential has this name.
    AnyName(String),
}

/// What the name of a caller stands for. An event must meet both conditions.
#[derive(Clone, Default)]
pub struct SearchedCaller {
    /// Every user and role that has had the name, or `None` if it is not the name of one.
    pub principals: Option<BTreeSet<PrincipalId>>,
    /// The further condition, if the principal does not suffice.
    pub detail: Option<CallerDetail>,
    /// Whether the reader may be told that the name exists.
    pub is_confirmed: bool,
}

impl CallerName {
    /// Parses the request's `field`.
    pub fn parse(field: &'static str, text: &str) -> Result<Self, Refusal> {
        Refusal::for_field(field, fields::check_length(text, NAME_BYTES_MAX))?;
        if let Some(detail) = parse_other_caller(text) {
            return Ok(Self::Other(detail));
        }
        if let Ok(LockOutSuspect::Subject(provider, subject)) =
            LockOutSuspect::parse_name(field, text)
        {
            return Ok(Self::Other(CallerDetail::Subject { provider, subject }));
        }
        if let Some((role, session)) = split_session(text) {
            let reference = PrincipalReference::parse(field, &role)?;
            return Ok(Self::Principal { reference, session: Some(session.to_owned()) });
        }
        Ok(match PrincipalReference::parse(field, text) {
            Ok(PrincipalReference::Name(name)) if name.as_str() == text => Self::Bare(name),
            Ok(reference) => Self::Principal { reference, session: None },
            // Subjects and certificates can have characters that no user's name has.
            Err(_) => Self::Other(CallerDetail::AnyName(text.to_owned())),
        })
    }

    /// Resolves the name for a `reader` who may read what `scope` says.
    pub fn resolve(
        &self,
        ctx: &DecisionContext<'_>,
        reader: &AuthenticatedCaller,
        scope: KeyReadScope,
    ) -> Result<SearchedCaller, ReadError> {
        let (principals, session) = match self {
            Self::Other(detail) => {
                let is_confirmed = match detail {
                    CallerDetail::Cluster | CallerDetail::NoPrincipal => true,
                    CallerDetail::Certificate(id) => {
                        scope == KeyReadScope::All && find_certificate(ctx, *id)?.is_some()
                    }
                    // Only a subject that was locked out has a row.
                    CallerDetail::Subject { provider, subject } if scope == KeyReadScope::All => {
                        let row = RowId::principal(provider_subject_id(provider, subject));
                        ReadSet::default().find::<LockOutRecord>(ctx.rows, row)?.is_some()
                    }
                    _ => false,
                };
                let detail = Some(detail.clone());
                return Ok(SearchedCaller { principals: None, detail, is_confirmed });
            }
            Self::Principal { reference, session } => {
                (resolve_principals(ctx, reference)?, session.clone())
            }
            Self::Bare(name) => {
                let mut ids = resolve_principals(ctx, &PrincipalReference::Name(name.clone()))?;
                ids.extend(resolve_principals(ctx, &PrincipalReference::Role(name.clone()))?);
                if ids.is_empty() {
                    let detail = CallerDetail::AnyName(name.as_str().to_owned());
                    return Ok(SearchedCaller { detail: Some(detail), ..<_>::default() });
                }
                (ids, None)
            }
        };
        // No node stores sessions.
        let is_confirmed = session.is_none() && is_any_known_to(ctx, reader, scope, &principals)?;
        let detail = session.map(CallerDetail::Session);
        Ok(SearchedCaller { principals: Some(principals), detail, is_confirmed })
    }

    /// Returns the condition for events that a restore has lost. Their user or role may have no
    /// row, or a later one may have its name, so only the name in the event can tell.
    #[must_use]
    pub fn in_lost_history(&self) -> Option<SearchedCaller> {
        let name = match self {
            Self::Bare(name)
            | Self::Principal {
                reference: PrincipalReference::Name(name) | PrincipalReference::Role(name),
                session: None,
            } => name.as_str().to_owned(),
            Self::Principal { .. } | Self::Other(_) => return None,
        };
        Some(SearchedCaller { detail: Some(CallerDetail::AnyName(name)), ..<_>::default() })
    }

    /// Returns the refusal of a search for a caller that does not exist. `text` is its name.
    #[must_use]
    pub fn not_found_refusal(text: &str) -> Refusal {
        let message = format!(
            "there is no user or role {text}. Write other callers as role/ROLE/SESSION, \
             certificate/NAME or PROVIDER#SUBJECT"
        );
        Refusal::SearchedNameNotFound { reason: Reason::PrincipalNotFound, message: message.into() }
    }
}

/// Parses the names of the cluster and of certificates.
fn parse_other_caller(text: &str) -> Option<CallerDetail> {
    if text == "the cluster" {
        return Some(CallerDetail::Cluster);
    }
    if NO_PRINCIPAL_NAMES.contains(&text) {
        return Some(CallerDetail::NoPrincipal);
    }
    // The prefixes `operator/` and `client/` are those of the identity in a certificate. Events
    // record the name without them.
    let prefixes = ["certificate/", "certificate ", "operator/", "client/"];
    let name = prefixes.iter().find_map(|prefix| text.strip_prefix(prefix));
    let is_server = text.starts_with("node/") || text.starts_with("front/");
    let name = name.or(is_server.then_some(text))?;
    Some(match name.parse() {
        Ok(id) => CallerDetail::Certificate(id),
        Err(_) => CallerDetail::CertificateName(name.to_owned()),
    })
}

/// Splits the name of a session into a reference to its role, and the session's own name.
fn split_session(text: &str) -> Option<(String, &str)> {
    // CloudTrail's `principalId` is the role's id and the session's name.
    if let Some((id, session)) = text.split_once(':')
        && id.parse::<PrincipalId>().is_ok()
    {
        return Some((id.to_owned(), session));
    }
    let (role, session) = fields::split_role_and_session(text)?;
    // An ARN stays whole, so that its account is checked.
    Some((if text.starts_with("arn:") { text.to_owned() } else { format!("role/{role}") }, session))
}

/// Returns whether one of these users or roles has a row, and the `reader` may know that. A reader
/// of single keys may know only those on its own path, so that a search can't probe for names.
fn is_any_known_to(
    ctx: &DecisionContext<'_>,
    reader: &AuthenticatedCaller,
    scope: KeyReadScope,
    ids: &BTreeSet<PrincipalId>,
) -> Result<bool, ReadError> {
    for id in ids {
        if let Some(found) =
            ReadSet::default().find::<Principal>(ctx.rows, RowId::principal(*id))?
        {
            let is_on_own_path = !found.path.is_empty() && found.path == reader.principal.path;
            if scope == KeyReadScope::All || is_on_own_path || *id == reader.principal_id() {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
