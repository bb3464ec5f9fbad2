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
/// Fails if a call does, or if a user with this name was deleted and `reuses_name` is false.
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

/// For an audit search without results, returns a message if the key or principal in its filter
/// does not currently exist.
pub async fn describe_unknown_filter_name<C: Calls>(
    calls: &C,
    filter: &EventFilter,
) -> Option<String> {
    let calls = &Optional(calls);
    let (key_id, user) = (filter.key_id.clone(), &filter.principal);
    if !key_id.is_empty()
        && matches!(found::<C, _>(calls.call(DescribeKeyRequest { key_id }).await), Ok(None))
    {
        return Some(format!("there is no key {}", filter.key_id));
    }
    let is_unknown = !user.is_empty() && matches!(find_principal(calls, user).await, Ok(None));
    is_unknown.then(|| format!("there is no user or role {user}"))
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
