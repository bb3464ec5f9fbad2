//! Identity providers: whose tokens let their holders assume roles.
//!
//! A node verifies the signature of a token before anything is decided. The provider's row is in the read set
//! of the decision, so a provider that was deleted or changed lets nobody in any more.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use sha2::{Digest as _, Sha256};
use strongroom_audit::Operation;
use strongroom_base::{PrincipalId, limits};

use crate::{
    access::{
        Authenticated, Known, Login, Rejection,
        approvals::{ChangeRequest, second_person},
        principals::{PrincipalReference, look_up},
        rights::{permit_call, view},
    },
    decision::{Basis, Decided, Reading, Viewed},
    errors::{Problem, Refusal},
    events::EventDraft,
    rows::{
        IdentityProvider, PrincipalKind,
        read::{ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

/// Name of the parameter that is a provider's name.
const PROVIDER: &str = "provider";
/// What the URL of a provider begins with.
const SCHEME: &str = "https://";

/// The name by which policies know a provider: its URL without `https://` and without a slash at the end.
///
/// # Errors
///
/// [`Refusal::InvalidArgument`] if the text is no such URL.
pub fn provider_name(field: &'static str, issuer: &str) -> Result<String, Refusal> {
    const FORM: &str = "the URL of a provider, such as https://id.example.com";
    let max = limits::PROVIDER_URL_BYTES_MAX;
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b".-_~:/%[]".contains(&byte);
    let name = issuer.strip_prefix(SCHEME).map(|name| name.trim_end_matches('/'));
    let problem = match name {
        _ if issuer.is_empty() => Problem::Missing,
        _ if issuer.len() > max => Problem::TooLong { max, unit: "bytes" },
        Some(name) if !name.is_empty() && name.bytes().all(fits) => return Ok(name.to_owned()),
        _ => Problem::Malformed(FORM),
    };
    Err(Refusal::invalid(field, problem))
}

pub(super) fn row(basis: &Basis<'_>, name: &str) -> RowId {
    basis.index.name(RowTable::IdentityProviders, name.as_bytes())
}

/// Creates a provider, or replaces its settings. The caller has checked the keys and the certificates.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn put_identity_provider(
    basis: &Basis<'_>,
    caller: &Authenticated,
    (name, issuer): (&str, &str),
    audiences: &BTreeSet<String>,
    (keys, ca): (&str, &str),
) -> Result<Decided<()>, ReadError> {
    const OPERATION: Operation = Operation::PutIdentityProvider;
    let event = EventDraft::by(caller, OPERATION).parameter(PROVIDER, name);
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, OPERATION)? {
        return Ok(reading.refuse(event, refusal));
    }
    let row = row(basis, name);
    let before = reading.find::<IdentityProvider>(row)?;
    let provider = IdentityProvider {
        issuer: issuer.to_owned(),
        audiences: audiences.clone(),
        keys: keys.to_owned(),
        ca: ca.to_owned(),
        created: before.map_or(basis.node_time, |before| before.created),
    };
    let request = ChangeRequest::new(OPERATION)
        .with("url", issuer)
        .with("audiences", Vec::from_iter(audiences.iter().map(String::as_str)).join(", "))
        .with("keys", keys)
        .with("ca", ca);
    if let Err(refusal) = second_person(&mut reading, caller, request)? {
        return Ok(reading.refuse(event, refusal));
    }
    let mut writing = reading.settle();
    writing.put(row, provider);
    Ok(writing.allow(event, ()))
}

/// Deletes a provider: its tokens let nobody in any more, and the sessions that they began end.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn delete_identity_provider(
    basis: &Basis<'_>,
    caller: &Authenticated,
    name: &str,
) -> Result<Decided<()>, ReadError> {
    const OPERATION: Operation = Operation::DeleteIdentityProvider;
    let event = EventDraft::by(caller, OPERATION).parameter(PROVIDER, name);
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, OPERATION)? {
        return Ok(reading.refuse(event, refusal));
    }
    let row = row(basis, name);
    if reading.find::<IdentityProvider>(row)?.is_none() {
        return Ok(reading.refuse(event, Refusal::IdentityProviderNotFound));
    }
    let mut writing = reading.settle();
    writing.delete(RowTable::IdentityProviders, row);
    Ok(writing.allow(event, ()))
}

/// The provider in a row, for lists; `None` if it no longer exists.
///
/// # Errors
///
/// [`ReadError`] if the row can't be read.
pub fn view_identity_provider(
    basis: &Basis<'_>,
    caller: &Authenticated,
    row: RowId,
) -> Viewed<Option<IdentityProvider>> {
    view(basis, caller, Operation::ListIdentityProviders, || {
        let found = ReadSet::default().find::<IdentityProvider>(basis.rows, row)?;
        Ok(Ok(found.map(|found| IdentityProvider::clone(&found))))
    })
}

/// The provider with this name, to verify a token with; `None` if there is none.
///
/// # Errors
///
/// [`ReadError`] if the row can't be read.
pub fn find_identity_provider(
    basis: &Basis<'_>,
    name: &str,
) -> Result<Option<IdentityProvider>, ReadError> {
    let found = ReadSet::default().find::<IdentityProvider>(basis.rows, row(basis, name))?;
    Ok(found.map(|found| IdentityProvider::clone(&found)))
}

/// Who holds a genuine token of a provider, and the role that it wants to assume. No `Debug`: names reach no
/// trace.
pub struct WebIdentity {
    /// Name of the provider.
    pub provider: String,
    /// Its settings, with which the token was verified.
    pub settings: IdentityProvider,
    /// The claim `sub`.
    pub subject: String,
    /// All claims.
    pub claims: BTreeMap<String, Vec<String>>,
    /// The role.
    pub role: PrincipalReference,
}

impl WebIdentity {
    /// Stands for the holder where callers are counted: the role can't be blamed for it.
    pub(crate) fn counted_as(&self) -> PrincipalId {
        let digest = Sha256::new()
            .chain_update(self.provider.as_bytes())
            .chain_update([0])
            .chain_update(self.subject.as_bytes())
            .finalize();
        let mut id = [0; 16];
        id.copy_from_slice(&digest[..16]);
        PrincipalId::from_random(id)
    }
}

/// Finds out whom a token stands for: the role that its holder wants to assume.
pub(crate) fn by_web_identity(
    reads: &mut ReadSet,
    basis: &Basis<'_>,
    identity: &Arc<WebIdentity>,
) -> Result<Result<Known, Rejection>, ReadError> {
    let provider = reads.find::<IdentityProvider>(basis.rows, row(basis, &identity.provider))?;
    if provider.is_none_or(|provider| *provider != identity.settings) {
        return Ok(Err(Rejection::Unknown));
    }
    let role = look_up(reads, basis, &identity.role)?;
    let Some(role) = role.filter(|role| role.kind == PrincipalKind::Role) else {
        return Ok(Err(Rejection::Unknown));
    };
    Known::by_policies(reads, basis, Login::WebIdentity(Arc::clone(identity)), role.id)
}
