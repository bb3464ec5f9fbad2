//! Lists everybody who can use a key, and by which access paths.
//!
//! The cluster computes that with the same code that authorises calls.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::Value;
use strongroom_base::PrincipalId;
use strongroom_policy::WAIVER_ACTION;

use crate::{
    Calls,
    effective_access::{
        REQUIREMENT, credential_problem, describe_path, is_use, name_of, short_action,
    },
    names,
    v1::*,
};

/// A user, role, session or service that can use a key, or can get that access in one step.
#[derive(Default, Serialize)]
pub struct KeyUser {
    /// The name of a user, `role/NAME` for a role, or the name of a session or service.
    pub name: String,
    /// The id of the user or role. Empty for a session or service.
    pub principal_id: String,
    /// Each access path (a policy or a grant, for example), with the operations that it allows.
    pub ways: BTreeMap<String, Vec<String>>,
    /// For a role: the principals that its trust policy allows to assume it.
    pub assumed_by: BTreeSet<String>,
    /// Each step with which it can get further operations, with those operations.
    pub steps: BTreeMap<String, Vec<String>>,
    /// The statements by which it manages the key's aliases and deletion without a second person.
    pub without_approval: BTreeSet<String>,
    /// Whether the user is an administrator, who can give anybody this access.
    pub is_administrator: bool,
    /// Why the user can't call at present, if that is known: it "is locked out", for example.
    pub credential_problem: Option<&'static str>,
}

/// One page of those who can use a key.
#[derive(Default)]
pub struct KeyUsersPage {
    /// The users, roles, sessions and services, sorted by name.
    pub users: Vec<KeyUser>,
    /// What could not be checked.
    pub unchecked: Vec<String>,
    /// Whether a step that changes something needs a second person.
    pub needs_approval: bool,
    /// The marker of the next page, which is empty after the last.
    pub next_marker: String,
}

/// Returns one page of those who can use `key`, or can give themselves that access.
pub async fn page<C: Calls>(
    calls: &C,
    key: &KeyMetadata,
    marker: &str,
) -> Result<KeyUsersPage, C::Error> {
    let request = ListEffectiveAccessRequest {
        key_ids: vec![key.key_id.clone()],
        all_principals: true,
        marker: marker.to_owned(),
        ..<_>::default()
    };
    let page = calls.call(request).await?;
    if !page.hidden_key_ids.is_empty() {
        return Err(C::refusal(format!("you may not list the users of this key: {REQUIREMENT}")));
    }
    let is_listed = |user: &KeyUser| user.can_get_access() || !user.without_approval.is_empty();
    let mut users: Vec<_> = page.principals.iter().map(KeyUser::from).filter(is_listed).collect();
    if page.next_marker.is_empty() {
        users.extend(named_sessions_and_services(calls, key).await?);
    }
    users.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(KeyUsersPage {
        users,
        unchecked: page.unchecked,
        needs_approval: page.needs_approval,
        next_marker: page.next_marker,
    })
}

impl KeyUser {
    /// Whether it can use the key, at once or after one step.
    #[must_use]
    pub fn can_get_access(&self) -> bool {
        !self.ways.is_empty() || !self.steps.is_empty() || self.is_administrator
    }
}

impl From<&PrincipalAccess> for KeyUser {
    fn from(principal: &PrincipalAccess) -> Self {
        let mut user = Self {
            name: name_of(principal),
            principal_id: principal.entity.clone().unwrap_or_default().id,
            assumed_by: allowed_principals(&principal.trust_policy),
            is_administrator: principal.is_administrator,
            credential_problem: credential_problem(principal),
            ..Self::default()
        };
        // Named sessions get entries of their own.
        for path in principal.paths.iter().filter(|path| path.session_name.is_empty()) {
            if path.actions.iter().any(|action| action == WAIVER_ACTION.name()) {
                user.without_approval.insert(path.description.clone());
            }
            for action in path.actions.iter().filter(|action| is_use(action)) {
                let entry = match path.step.is_empty() {
                    true => user.ways.entry(path.description.clone()),
                    false => user.steps.entry(describe_path(path)),
                };
                entry.or_default().push(short_action(action));
            }
        }
        let mut uses =
            principal.paths.iter().filter(|it| it.actions.iter().any(|action| is_use(action)));
        if !user.ways.is_empty() && uses.all(|path| path.lacks_credential) {
            user.credential_problem.get_or_insert("has no credential that works for this");
        }
        user
    }
}

/// Returns the individual sessions and services that the key's policy or grants name. The effective
/// access lists only users and roles.
async fn named_sessions_and_services<C: Calls>(
    calls: &C,
    key: &KeyMetadata,
) -> Result<Vec<KeyUser>, C::Error> {
    let mut named = BTreeMap::<String, BTreeMap<String, Vec<String>>>::new();
    let policy = calls.call(GetKeyPolicyRequest { key_id: key.key_id.clone() }).await?.policy;
    for session in
        allowed_principals(&policy).into_iter().filter(|it| it.starts_with("assumed-role/"))
    {
        named.entry(session).or_default().insert("the key policy".to_owned(), Vec::new());
    }
    let mut marker = String::new();
    loop {
        let request = ListGrantsRequest { key_id: key.key_id.clone(), marker, ..<_>::default() };
        let page = calls.call(request).await?;
        // Skip users and roles, which are listed already. A deleted one appears by its id, and can
        // use nothing.
        let is_principal =
            |name: &str| name.contains(":iam::") || name.parse::<PrincipalId>().is_ok();
        for mut grant in page.grants.into_iter().filter(|it| !is_principal(&it.grantee_principal)) {
            grant.operations.retain(|it| is_use(it));
            if !grant.operations.is_empty() {
                let access_paths =
                    named.entry(names::principal(&grant.grantee_principal)).or_default();
                access_paths.insert(format!("grant {}", grant.grant_id), grant.operations);
            }
        }
        marker = page.next_marker;
        if marker.is_empty() {
            break;
        }
    }
    let user = |(name, ways)| KeyUser { name, ways, ..KeyUser::default() };
    Ok(named.into_iter().map(user).collect())
}

/// Returns the principals that the `Allow` statements of a policy document name.
pub(crate) fn allowed_principals(document: &str) -> BTreeSet<String> {
    /// Returns the elements of a JSON array, or any other value as the only element, because
    /// policies accept both forms.
    fn each(value: &Value) -> Vec<&Value> {
        match value {
            Value::Array(all) => all.iter().collect(),
            one => vec![one],
        }
    }
    let document: Value = serde_json::from_str(document).unwrap_or_default();
    let allowing = each(&document["Statement"]).into_iter().filter(|it| it["Effect"] == "Allow");
    let named = allowing.flat_map(|statement| match &statement["Principal"] {
        Value::Object(kinds) => kinds.values().flat_map(each).collect(),
        everybody => vec![everybody],
    });
    let name = |value: &Value| match value.as_str().unwrap_or("*") {
        "*" => "everybody".to_owned(),
        it if it.ends_with(":root") || it.bytes().all(|c| c.is_ascii_digit()) => {
            "users whose policies allow it".to_owned()
        }
        it => names::principal(it),
    };
    named.map(name).collect()
}
