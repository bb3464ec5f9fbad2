//! Resolves keys and principals by the names that people use.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use strongroom_base::KeyId;
use strongroom_operations::Reason;

use crate::{
    Calls, found,
    optional::{self, Optional},
    v1::*,
};

/// The maximum number of concurrent calls that a workflow makes.
pub(crate) const CONCURRENT_CALLS_MAX: usize = 16;

/// Adds the prefix `alias/` to a bare alias name, so that `orders` becomes `alias/orders`.
#[must_use]
pub fn alias(text: &str) -> String {
    let is_name = !text.is_empty() && !text.starts_with("alias/") && !text.contains(':');
    if is_name { format!("alias/{text}") } else { text.to_owned() }
}

/// Converts a key name that a person typed to the form that calls accept. Anything but an id or ARN
/// is an alias.
#[must_use]
pub fn key(text: &str) -> String {
    if text.parse::<KeyId>().is_ok() { text.to_owned() } else { alias(text) }
}

/// Returns `true` if `key` is an alias, or the ARN of one.
#[must_use]
pub fn is_alias(key: &str) -> bool {
    key.starts_with("alias/") || key.contains(":alias/")
}

/// Returns the AWS KMS name of a key state in the protocol, such as `PendingDeletion`.
#[must_use]
pub fn key_state_name(value: i32) -> &'static str {
    match KeyState::try_from(value) {
        Ok(KeyState::Enabled) => "Enabled",
        Ok(KeyState::Disabled) => "Disabled",
        Ok(KeyState::PendingDeletion) => "PendingDeletion",
        Ok(KeyState::PendingImport) => "PendingImport",
        Ok(KeyState::Unavailable) => "Unavailable",
        Ok(KeyState::Unspecified) | Err(_) => "UNKNOWN",
    }
}

/// Returns the id of the key that already has this alias. Returns `None` if there is none, or the
/// caller may not look it up.
///
/// # Errors
///
/// Fails if the alias is reserved or invalid, so that no key can get it.
pub async fn find_alias_target<C: Calls>(
    calls: &C,
    alias: &str,
) -> Result<Option<String>, C::Error> {
    let is_reserved = alias.starts_with("alias/aws/") || alias.starts_with("alias/strongroom/");
    match Optional(calls).call(DescribeKeyRequest { key_id: alias.to_owned() }).await {
        _ if is_reserved => {
            Err(C::refusal(format!("{alias} is reserved for the keys of services")))
        }
        Err(error) if C::reason(&error) == Reason::InvalidArgument => {
            Err(C::refusal("an alias has at most 250 letters, digits, /, _ and -".to_owned()))
        }
        found => Ok(found.ok().and_then(|it| Some(it.key_metadata?.key_id))),
    }
}

/// Converts a principal's ARN to the name that commands accept, such as `ann` or
/// `role/night-shift`.
#[must_use]
pub fn principal(arn: &str) -> String {
    let resource = arn.splitn(6, ':').nth(5).unwrap_or(arn);
    match (resource.split_once('/'), resource.rsplit_once('/')) {
        (Some(("user", _)), Some((_, name))) => name.to_owned(),
        (Some(("role", _)), Some((_, name))) => format!("role/{name}"),
        (Some(("assumed-role", _)), _) => resource.to_owned(),
        _ => arn.to_owned(),
    }
}

/// Returns `administrator`, `user`, `auditor` or `policy` for a token's role in the protocol.
#[must_use]
pub fn fixed_role_name(value: i32) -> &'static str {
    match Role::try_from(value) {
        Ok(Role::Administrator) => "administrator",
        Ok(Role::User) => "user",
        Ok(Role::Auditor) => "auditor",
        Ok(Role::Policy) => "policy",
        Ok(Role::Unspecified) | Err(_) => "UNKNOWN",
    }
}

/// Returns the name of the built-in policy that has the rights of a fixed role.
#[must_use]
pub fn policy_of_fixed_role(role: Role) -> Option<&'static str> {
    match role {
        Role::Administrator => Some("strongroom/AdministratorRole"),
        Role::User => Some("strongroom/UserRole"),
        Role::Auditor => Some("strongroom/AuditorRole"),
        Role::Policy | Role::Unspecified => None,
    }
}

/// Finds the user or role with this name or id.
pub async fn find_principal<C: Calls>(calls: &C, name: &str) -> Result<Option<User>, C::Error> {
    if !name.starts_with("role/") {
        let user = found::<C, _>(calls.call(GetUserRequest { principal: name.to_owned() }).await)?;
        // User ids and role ids have the same form, so an id that is no user's may be a role's.
        if user.is_some() || name.parse::<KeyId>().is_err() {
            return Ok(user.and_then(|it| it.user));
        }
    }
    let role = found::<C, _>(calls.call(GetRoleRequest { role: name.to_owned() }).await)?;
    Ok(role.and_then(|it| it.role?.principal))
}

/// Finds the user or role with this name, for a workflow that creates a user if there is none.
///
/// # Errors
///
/// Fails if a call does, if only a role has this name, or if a user with this name was deleted and
/// `reuses_name` is false.
pub async fn find_principal_unless_deleted<C: Calls>(
    calls: &C,
    name: &str,
    reuses_name: bool,
) -> Result<Option<User>, C::Error> {
    if name.starts_with("role/") || name.parse::<KeyId>().is_ok() {
        return find_principal(calls, name).await;
    }
    match calls.call(GetUserRequest { principal: name.to_owned() }).await {
        Err(error) if !reuses_name && C::metadata(&error, "deleted").is_some() => {
            Err(C::refusal(deleted_name_message("user", name)))
        }
        // Events print a role's name like a user's, so people give it where they mean the role.
        Err(error) if C::metadata(&error, "is_role").is_some() => Err(C::refusal(format!(
            "{name} is a role: write role/{name} if you mean it. For a user with the same name, run \
             `strongroom user create {name}` first"
        ))),
        response => Ok(found::<C, _>(response)?.and_then(|it| it.user)),
    }
}

/// Returns the message that explains why a `user` or `role` is not created with the name of a
/// deleted one.
#[must_use]
pub fn deleted_name_message(kind: &str, name: &str) -> String {
    format!(
        "the {kind} {name} was deleted. If you want a new {kind} with this name, create it first, \
         or give the command --reuse-name"
    )
}

/// Returns the name of a user with its prefix, so that a search leaves out a role with that name.
/// Other names stay as they are.
#[must_use]
pub(crate) fn with_user_prefix(name: &str) -> String {
    let is_bare = strongroom_base::fields::check_principal_name(name).is_ok();
    if is_bare { format!("user/{name}") } else { name.to_owned() }
}

/// Converts a name as events print it to that of the one user or role that a report is about. A
/// session stands for its role. A name without a prefix means a role only if no user ever had it.
///
/// # Errors
///
/// Fails if a call does, or if no user or role ever had the name.
pub(crate) async fn searched_principal<C: Calls>(
    calls: &C,
    name: &str,
) -> Result<String, C::Error> {
    let candidates = match strongroom_base::fields::split_role_and_session(name) {
        Some((role, _)) => vec![format!("role/{role}")],
        None if with_user_prefix(name) != name => vec![name.to_owned(), format!("role/{name}")],
        None if ["user/", "role/", "arn:"].iter().any(|prefix| name.starts_with(prefix))
            || name.parse::<strongroom_base::PrincipalId>().is_ok() =>
        {
            vec![name.to_owned()]
        }
        None => Vec::new(),
    };
    for candidate in candidates {
        // A search of an empty period only resolves the name, and needs no further right.
        let principal = with_user_prefix(&candidate);
        let filter = EventFilter { principal, to_ms: 1, without_archive: true, ..<_>::default() };
        let request = ListEventsRequest { filter: Some(filter), limit: 1, ..<_>::default() };
        let page = found::<C, _>(calls.call(request).await)?;
        if page.is_some_and(|page| page.names.is_none_or(|names| names.unconfirmed.is_empty())) {
            return Ok(candidate);
        }
    }
    Err(C::refusal(format!("there is no user or role {name}")))
}

/// The first alias of each of some keys, without `alias/`, for labelling them in output.
#[derive(Default)]
pub struct Aliases(BTreeMap<String, String>);

impl Aliases {
    /// Looks up the aliases of the keys with these `ids`. If the caller may not list aliases, the
    /// keys have none.
    pub async fn of<C: Calls>(calls: &C, mut ids: BTreeSet<String>) -> Self {
        ids.remove("");
        let (ids, mut names) = (Vec::from_iter(ids), BTreeMap::new());
        let may_list = optional::look_up(calls, ListAliasesRequest { limit: 1, ..<_>::default() });
        if ids.is_empty() || !matches!(may_list.await, Ok(Some(_))) {
            return Self(names);
        }
        for ids in ids.chunks(CONCURRENT_CALLS_MAX) {
            let mut requests = Vec::new();
            for id in ids {
                requests
                    .push(calls.call(ListAliasesRequest { key_id: id.clone(), ..<_>::default() }));
            }
            for (id, response) in ids.iter().zip(join_all(requests).await) {
                match response {
                    Ok(it) => {
                        let first = it.aliases.into_iter().map(|it| it.alias_name).min();
                        names.extend(first.map(|it| (id.clone(), it.replacen("alias/", "", 1))));
                    }
                    // Stop here, because each further denial would be an audit event.
                    Err(error) if C::reason(&error) == Reason::AccessDenied => return Self(names),
                    Err(_) => {}
                }
            }
        }
        Self(names)
    }

    /// Returns the key's first alias, or an empty string if it has none.
    #[must_use]
    pub fn alias(&self, id: &str) -> &str {
        self.0.get(id).map_or("", String::as_str)
    }

    /// Returns a label such as `orders (1234abcd-…)`, or the id alone if the key has no alias.
    #[must_use]
    pub fn label(&self, id: &str) -> String {
        self.0.get(id).map_or_else(|| id.to_owned(), |alias| format!("{alias} ({id})"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_id_or_arn_is_an_alias() {
        let id = "1234abcd-12ab-44cd-96ef-1234567890ab";
        for same in ["", id, "alias/a", &format!("arn:aws:kms:local:111122223333:key/{id}")] {
            assert_eq!(key(same), same);
        }
        assert_eq!(key("shop/orders"), "alias/shop/orders");
        assert_eq!(principal("arn:aws:iam::111122223333:role/team/night"), "role/night");
        assert_eq!(principal("arn:aws:iam::111122223333:user/ann"), "ann");
        assert_eq!(principal("s3.amazonaws.com"), "s3.amazonaws.com");
    }
}
