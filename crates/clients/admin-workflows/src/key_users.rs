//! Lists everybody who can use a key, and by which access paths.
//!
//! The cluster computes that with the same code that authorises calls. A cluster that is not yet
//! upgraded is asked in older ways, which find no steps and no credentials.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use serde::Serialize;
use serde_json::Value;
use strongroom_base::PrincipalId;

use crate::{
    Calls, application,
    effective_access::{self, credential_problem, describe_path, is_use, name_of, short_action},
    found, names, optional,
    v1::*,
};

/// The number of users or roles that are simulated for one page.
const PRINCIPALS_PER_PAGE: u32 = 500;
/// The prefix of a marker that continues with a page of roles.
const ROLES_MARKER_PREFIX: &str = "roles:";
/// The prefix of a marker that continues a `ListKeyUsers` listing.
const LISTED_MARKER_PREFIX: &str = "listed:";
/// The prefix of a marker that continues a `ListEffectiveAccess` listing.
const EFFECTIVE_MARKER_PREFIX: &str = "effective:";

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
    let mut page = match page_of_effective_access(calls, key, marker).await? {
        Some(page) => page,
        None => {
            let (users, next_marker) = page_in_older_ways(calls, key, marker).await?;
            let unchecked = format!(
                "who can get access in one step, and whose credentials work: {}",
                effective_access::REQUIREMENT
            );
            KeyUsersPage { users, next_marker, unchecked: vec![unchecked], needs_approval: false }
        }
    };
    if page.next_marker.is_empty() {
        page.users.extend(named_sessions_and_services(calls, key).await?);
    }
    page.users.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(page)
}

/// Reads a page with `ListEffectiveAccess`, or returns `None` if that is not possible.
async fn page_of_effective_access<C: Calls>(
    calls: &C,
    key: &KeyMetadata,
    marker: &str,
) -> Result<Option<KeyUsersPage>, C::Error> {
    let own_marker = marker.strip_prefix(EFFECTIVE_MARKER_PREFIX);
    if own_marker.is_none() && !marker.is_empty() {
        return Ok(None);
    }
    let request = ListEffectiveAccessRequest {
        key_ids: vec![key.key_id.clone()],
        all_principals: true,
        marker: own_marker.unwrap_or_default().to_owned(),
        ..<_>::default()
    };
    let page = effective_access::page(calls, request).await?;
    Ok(page.filter(|page| page.hidden_key_ids.is_empty()).map(|page| {
        let is_listed =
            |it: &KeyUser| !it.ways.is_empty() || !it.steps.is_empty() || it.is_administrator;
        let prefix = if page.next_marker.is_empty() { "" } else { EFFECTIVE_MARKER_PREFIX };
        KeyUsersPage {
            users: page.principals.iter().map(KeyUser::from).filter(is_listed).collect(),
            unchecked: page.unchecked,
            needs_approval: page.needs_approval,
            next_marker: format!("{prefix}{}", page.next_marker),
        }
    }))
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

/// Reads a page with `ListKeyUsers` if that is possible, and otherwise by simulations.
async fn page_in_older_ways<C: Calls>(
    calls: &C,
    key: &KeyMetadata,
    marker: &str,
) -> Result<(Vec<KeyUser>, String), C::Error> {
    match marker.strip_prefix(LISTED_MARKER_PREFIX) {
        Some(marker) => page_by_listing(calls, key, marker).await,
        None if !marker.is_empty() => page_by_simulation(calls, key, marker).await,
        None => match page_by_listing(&optional::Optional(calls), key, "").await {
            Err(error) if crate::credentials::is_unavailable::<C>(&error) => {
                page_by_simulation(calls, key, "").await
            }
            page => page,
        },
    }
}

/// Reads a page with `ListKeyUsers`. This needs permissions only on the key, but IAM permissions
/// must be turned on.
async fn page_by_listing<C: Calls>(
    calls: &C,
    key: &KeyMetadata,
    marker: &str,
) -> Result<(Vec<KeyUser>, String), C::Error> {
    let request = ListKeyUsersRequest {
        key_id: key.key_id.clone(),
        actions: key_operation_actions(key),
        marker: marker.to_owned(),
    };
    let page = calls.call(request).await?;
    let users = page.users.into_iter().map(|user| {
        let entity = user.entity.unwrap_or_default();
        KeyUser {
            name: names::principal(&entity.arn),
            principal_id: entity.id,
            ways: ways(user.decisions),
            assumed_by: allowed_principals(&user.trust_policy),
            ..KeyUser::default()
        }
    });
    let prefix = if page.next_marker.is_empty() { "" } else { LISTED_MARKER_PREFIX };
    Ok((users.collect(), format!("{prefix}{}", page.next_marker)))
}

/// Builds a page by simulating each user and role. This needs the permissions to list and simulate
/// all of them.
async fn page_by_simulation<C: Calls>(
    calls: &C,
    key: &KeyMetadata,
    marker: &str,
) -> Result<(Vec<KeyUser>, String), C::Error> {
    let (mut all, mut marker) = (Vec::new(), marker.to_owned());
    if !marker.starts_with(ROLES_MARKER_PREFIX) {
        let page = calls
            .call(ListUsersRequest { limit: PRINCIPALS_PER_PAGE, marker, ..<_>::default() })
            .await?;
        all.extend(page.users.into_iter().map(|user| (user, BTreeSet::new())));
        marker = if page.next_marker.is_empty() {
            ROLES_MARKER_PREFIX.to_owned()
        } else {
            page.next_marker
        };
    }
    if let Some(roles) = marker.strip_prefix(ROLES_MARKER_PREFIX).map(str::to_owned) {
        let page = calls
            .call(ListRolesRequest {
                limit: PRINCIPALS_PER_PAGE,
                marker: roles,
                ..Default::default()
            })
            .await?;
        all.extend(
            page.roles
                .into_iter()
                .filter_map(|it| Some((it.principal?, allowed_principals(&it.trust_policy)))),
        );
        marker = if page.next_marker.is_empty() {
            page.next_marker
        } else {
            format!("{ROLES_MARKER_PREFIX}{}", page.next_marker)
        };
    }
    let mut users = Vec::new();
    for some in all.chunks(names::CONCURRENT_CALLS_MAX) {
        let mut simulations = Vec::new();
        for (user, assumed_by) in some {
            simulations.push(simulate(calls, key, user, assumed_by));
        }
        for user in join_all(simulations).await {
            users.extend(user?);
        }
    }

    Ok((users, marker))
}

/// Simulates the key's operations for one user or role. Returns its access paths to the key, or
/// `None` if it has none.
async fn simulate<C: Calls>(
    calls: &C,
    key: &KeyMetadata,
    user: &User,
    assumed_by: &BTreeSet<String>,
) -> Result<Option<KeyUser>, C::Error> {
    let request = SimulatePrincipalPolicyRequest {
        principal: user.principal_id.clone(),
        actions: key_operation_actions(key),
        key_id: key.key_id.clone(),
        ..<_>::default()
    };
    let Some(response) = found::<C, _>(calls.call(request).await)? else {
        return Ok(None);
    };
    if !response.has_ways {
        return Err(C::refusal(
            "a node is older than version 0.9.0: upgrade the cluster".to_owned(),
        ));
    }
    let access_paths = ways(response.decisions);
    let (name, principal_id) = (names::principal(&user.arn), user.principal_id.clone());
    Ok((!access_paths.is_empty()).then(|| KeyUser {
        name,
        principal_id,
        ways: access_paths,
        assumed_by: assumed_by.clone(),
        ..KeyUser::default()
    }))
}

/// Returns the individual sessions and services that the key's policy or grants name. They can't be
/// simulated.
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
        // Skip users and roles, which were simulated. A deleted one appears by its id, and can use
        // nothing.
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
fn allowed_principals(document: &str) -> BTreeSet<String> {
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

/// Returns the policy actions of the key operations that this key supports.
fn key_operation_actions(key: &KeyMetadata) -> Vec<String> {
    let uses = application::operations(key).iter().filter(|name| is_use(name));
    uses.map(|name| if name.contains(':') { (*name).to_owned() } else { format!("kms:{name}") })
        .collect()
}

/// Groups the operations that a simulation allowed by their access path.
fn ways(decisions: Vec<SimulatedDecision>) -> BTreeMap<String, Vec<String>> {
    let mut access_paths = BTreeMap::<String, Vec<String>>::new();
    for decision in decisions {
        for access_path in BTreeSet::from_iter(decision.ways) {
            access_paths.entry(access_path).or_default().push(short_action(&decision.action));
        }
    }
    access_paths
}
