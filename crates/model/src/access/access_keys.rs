//! Access keys of users: an id and a secret, for callers that sign their requests or can't hold a bearer
//! token. Policies alone decide what they allow.

use strongroom_audit::Operation;
use strongroom_base::{UnixMillis, limits};
use strongroom_crypto::{AccessKey, AccessKeyId, Entropy};

use crate::{
    access::{
        Authenticated, access_key_row,
        approvals::{ChangeRequest, second_person},
        principals::{PrincipalReference, find_principal, find_user},
        rights::{permit_call, view},
    },
    decision::{Approval, Basis, Decided, Decision, Reading, Viewed},
    errors::{Limit, Problem, Refusal},
    events::{EventDraft, facts},
    rows::{
        AccessKeyUse, Principal, UserAccessKey,
        read::{Found, ReadError},
        tables::{RowId, RowTable},
    },
};

/// Name of the parameter that is an access key's id.
const KEY: &str = "access_key_id";

/// The id of an access key in a request.
///
/// # Errors
///
/// [`Refusal::InvalidArgument`].
pub fn access_key_field(field: &'static str, text: &str) -> Result<AccessKeyId, Refusal> {
    let problem = match text {
        "" => Problem::Missing,
        _ => Problem::Malformed("the id of an access key, such as AKIA and 16 characters"),
    };
    AccessKeyId::parse(text).map_err(|_| Refusal::invalid(field, problem))
}

/// Creates an access key for a user.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn create_access_key(
    basis: &Basis<'_>,
    caller: &Authenticated,
    user: &PrincipalReference,
    mut entropy: &mut dyn Entropy,
) -> Result<Decided<AccessKey>, ReadError> {
    const OPERATION: Operation = Operation::CreateAccessKey;
    let event = EventDraft::by(caller, OPERATION);
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, OPERATION)? {
        return Ok(reading.refuse(event, refusal));
    }
    let user = match find_user(&mut reading, user)? {
        Ok(user) => user,
        Err(refusal) => return Ok(reading.refuse(event, refusal)),
    };
    let event = event.fact(facts::principal(user.id));
    if user.access_keys.len() >= limits::ACCESS_KEYS_OF_USER_MAX {
        return Ok(reading.refuse(event, Refusal::LimitExceeded(Limit::AccessKeys)));
    }
    let own = user.id == caller.principal_id();
    if own && caller.expires.is_none() {
        reading.approval(Approval::Unneeded);
    } else {
        let request = ChangeRequest::new(OPERATION).with("user", &user.name);
        if let Err(refusal) = second_person(&mut reading, caller, request)? {
            return Ok(reading.refuse(event, refusal));
        }
    }
    let key = AccessKey::generate(&mut entropy);
    let row = access_key_row(basis, key.id);
    reading.expect_absent(RowTable::AccessKeys, row);
    let mut access_keys = user.access_keys.clone();
    access_keys.insert(key.id);
    let mut writing = reading.settle();
    writing.put(RowId::principal(user.id), Principal { access_keys, ..Principal::clone(&user) });
    writing.put(
        row,
        UserAccessKey {
            id: key.id,
            principal: user.id,
            secret: key.secret.duplicate(),
            active: true,
            created: basis.node_time,
            sole_holder: own && caller.passes_on_sole_holding(basis.cluster),
        },
    );
    Ok(writing.allow(event.parameter(KEY, key.id.as_str()), key))
}

/// An access key that an operation names, and its user.
struct Owned {
    key: Found<UserAccessKey>,
    user: Found<Principal>,
}

fn owned(reading: &mut Reading<'_>, id: AccessKeyId) -> Result<Option<Owned>, ReadError> {
    let row = access_key_row(reading.basis, id);
    let Some(key) = reading.find::<UserAccessKey>(row)? else { return Ok(None) };
    let user = reading.must_find::<Principal>(RowId::principal(key.principal))?;
    Ok(Some(Owned { key, user }))
}

/// Activates an access key, or deactivates it: no call with it succeeds any more. Doing so again changes
/// nothing.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn set_access_key_active(
    basis: &Basis<'_>,
    caller: &Authenticated,
    id: AccessKeyId,
    active: bool,
) -> Result<Decided<()>, ReadError> {
    const OPERATION: Operation = Operation::UpdateAccessKey;
    let event = EventDraft::by(caller, OPERATION).parameter(KEY, id.as_str());
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, OPERATION)? {
        return Ok(reading.refuse(event, refusal));
    }
    let Some(Owned { key, user }) = owned(&mut reading, id)? else {
        return Ok(reading.refuse(event, Refusal::AccessKeyNotFound));
    };
    let event = event.fact(facts::principal(user.id));
    if key.active == active {
        return Ok(reading.allow(event, ()));
    }
    if active {
        let request = ChangeRequest::new(OPERATION).with("access_key_id", id).with("active", true);
        if let Err(refusal) = second_person(&mut reading, caller, request)? {
            return Ok(reading.refuse(event, refusal));
        }
    } else {
        reading.approval(Approval::Unneeded);
    }
    let mut writing = reading.settle();
    let row = UserAccessKey {
        id: key.id,
        principal: key.principal,
        secret: key.secret.duplicate(),
        active,
        created: key.created,
        sole_holder: key.sole_holder,
    };
    writing.put(access_key_row(basis, id), row);
    Ok(writing.allow(event, ()))
}

/// Deletes an access key: no call with it succeeds any more.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn delete_access_key(
    basis: &Basis<'_>,
    caller: &Authenticated,
    id: AccessKeyId,
) -> Result<Decided<()>, ReadError> {
    const OPERATION: Operation = Operation::DeleteAccessKey;
    let event = EventDraft::by(caller, OPERATION).parameter(KEY, id.as_str());
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, OPERATION)? {
        return Ok(reading.refuse(event, refusal));
    }
    let Some(Owned { user, .. }) = owned(&mut reading, id)? else {
        return Ok(reading.refuse(event, Refusal::AccessKeyNotFound));
    };
    let event = event.fact(facts::principal(user.id));
    let mut access_keys = user.access_keys.clone();
    access_keys.remove(&id);
    let row = access_key_row(basis, id);
    let used = reading.find::<AccessKeyUse>(row)?.is_some();
    let mut writing = reading.settle();
    writing.delete(RowTable::AccessKeys, row);
    if used {
        writing.delete(RowTable::AccessKeyUses, row);
    }
    writing.put(RowId::principal(user.id), Principal { access_keys, ..Principal::clone(&user) });
    Ok(writing.allow(event, ()))
}

/// How exactly the last use of an access key is known.
const USE_EVERY_MS: u64 = 3_600_000;

/// Notes when access keys were used, on behalf of the cluster itself; `None` if that is known well enough.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn record_access_key_uses(
    basis: &Basis<'_>,
    uses: &[(AccessKeyId, UnixMillis)],
) -> Result<Option<Decision>, ReadError> {
    let mut reading = Reading::by_itself(basis);
    let mut used = Vec::new();
    for (id, at) in uses {
        let row = access_key_row(basis, *id);
        let exists = reading.find::<UserAccessKey>(row)?.is_some();
        let before = reading.find::<AccessKeyUse>(row)?;
        let is_recent = before.is_some_and(|it| it.last_used.plus_ms(USE_EVERY_MS) > *at);
        if exists && !is_recent {
            used.push((row, *at));
        }
    }
    if used.is_empty() {
        return Ok(None);
    }
    let mut writing = reading.settle();
    let count = facts::count(used.len().try_into().unwrap_or(u64::MAX));
    for (row, last_used) in used {
        writing.put(row, AccessKeyUse { last_used });
    }
    let event = EventDraft::by_itself(Operation::RecordAccessKeyUses).fact(count);
    Ok(Some(writing.finish(event)))
}

/// An access key, without its secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccessKeyView {
    /// Its id.
    pub id: AccessKeyId,
    /// Whether it can be used.
    pub active: bool,
    /// Creation, by the deciding node's clock.
    pub created: UnixMillis,
    /// Last use, exact to about an hour; `None`: never used.
    pub last_used: Option<UnixMillis>,
}

/// The access keys of a user, by ascending id.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn list_access_keys(
    basis: &Basis<'_>,
    caller: &Authenticated,
    user: &PrincipalReference,
) -> Viewed<Vec<AccessKeyView>> {
    view(basis, caller, Operation::ListAccessKeys, || {
        let mut reading = Reading::by_itself(basis);
        let Some(user) = find_principal(&mut reading, user)? else {
            return Ok(Err(Refusal::PrincipalNotFound));
        };
        let mut keys = Vec::with_capacity(user.access_keys.len());
        for id in &user.access_keys {
            let row = access_key_row(basis, *id);
            let key = reading.must_find::<UserAccessKey>(row)?;
            let last_used = reading.find::<AccessKeyUse>(row)?.map(|used| used.last_used);
            let (active, created) = (key.active, key.created);
            keys.push(AccessKeyView { id: *id, active, created, last_used });
        }
        Ok(Ok(keys))
    })
}
