//! Reads the effective access from the cluster, and puts its access paths into words (ADR 0107).

use std::collections::BTreeSet;

use strongroom_operations::{AuditEventKind, Operation};
use strongroom_policy::WAIVER_ACTION;

use crate::{Calls, credentials::is_unavailable, names, optional, v1::*};

/// What a report needs if it can't read the effective access at all.
pub const REQUIREMENT: &str = "that needs the right strongroom:ListKeyUsers";

/// All pages of `ListEffectiveAccess`.
#[derive(Default)]
pub struct EffectiveAccess {
    /// The users and roles, sorted by name.
    pub principals: Vec<PrincipalAccess>,
    /// What the caller's rights kept the cluster from checking.
    pub unchecked: BTreeSet<String>,
    /// The named keys whose users the caller may not list.
    pub hidden_keys: Vec<String>,
    /// Whether a step that changes something needs a second person.
    pub needs_approval: bool,
}

/// Reads one page, or returns `None` if the caller may not.
pub(crate) async fn page<C: Calls>(
    calls: &C,
    request: ListEffectiveAccessRequest,
) -> Result<Option<ListEffectiveAccessResponse>, C::Error> {
    if request.marker.is_empty() {
        return optional::look_up(calls, request).await;
    }
    match calls.call(request).await {
        Err(error) if is_unavailable::<C>(&error) => Ok(None),
        page => page.map(Some),
    }
}

/// Reads all pages. After each, `progress` gets the numbers of examined and of all principals.
///
/// Returns `None` if the caller may not list the effective access.
pub async fn read<C: Calls>(
    calls: &C,
    mut request: ListEffectiveAccessRequest,
    progress: impl Fn(u32, u32),
) -> Result<Option<EffectiveAccess>, C::Error> {
    let mut access = EffectiveAccess::default();
    loop {
        let Some(page) = page(calls, request.clone()).await? else { return Ok(None) };
        for principal in page.principals {
            match access.principals.last_mut().filter(|last| last.entity == principal.entity) {
                Some(last) => last.paths.extend(principal.paths),
                None => access.principals.push(principal),
            }
        }
        access.unchecked.extend(page.unchecked);
        (access.hidden_keys, access.needs_approval) = (page.hidden_key_ids, page.needs_approval);
        progress(page.examined, page.total);
        request.marker = page.next_marker;
        if request.marker.is_empty() {
            access.principals.sort_by_cached_key(name_of);
            return Ok(Some(access));
        }
    }
}

/// Returns a principal's name as commands accept it, such as `ann` or `role/night`.
#[must_use]
pub fn name_of(principal: &PrincipalAccess) -> String {
    names::principal(principal.entity.as_ref().map_or("", |entity| &entity.arn))
}

/// Returns an action's name as grants have it, such as `Decrypt`.
#[must_use]
pub fn short_action(action: &str) -> String {
    action.replacen("kms:", "", 1)
}

/// Whether an action uses a key's material. Reading its description or its public key does not, nor
/// does changing it.
#[must_use]
pub fn is_use(action: &str) -> bool {
    action != WAIVER_ACTION.name()
        && Operation::from_name(&short_action(action))
            .is_none_or(|known| known.kind() == AuditEventKind::Use)
}

/// Says in a few words why a user can't authenticate, if that is known.
#[must_use]
pub fn credential_problem(principal: &PrincipalAccess) -> Option<&'static str> {
    match principal.credential_status() {
        CredentialStatus::LockedOut => Some("is locked out"),
        CredentialStatus::None => Some("has no credential that works"),
        CredentialStatus::Unspecified | CredentialStatus::Working => None,
    }
}

/// Describes how a path gives access: its step, its statement or grant, and the groups, tags and
/// aliases on which it rests.
#[must_use]
pub fn describe_path(path: &AccessPath) -> String {
    let mut parts = vec![match (path.step.as_str(), path.step_target.as_str()) {
        ("", _) => path.description.clone(),
        (step, "") => format!("after {step} ({})", path.description),
        (step, target) => format!("after {step} on {target} ({})", path.description),
    }];
    if !path.groups.is_empty() {
        parts.push(format!("through the group {}", path.groups.join(" and ")));
    }
    parts.extend(path.facts.iter().map(|fact| match fact.kind() {
        AccessFactKind::Alias => format!("because the key has {}", fact.value),
        AccessFactKind::PrincipalTag => {
            format!("because of their tag {}={}", fact.name, fact.value)
        }
        _ => format!("because of its tag {}={}", fact.name, fact.value),
    }));
    parts.join(", ")
}

/// Returns what the `decisions` of a simulation leave out: that the key can't be used, that the user
/// can't authenticate, and how it can get a denied action in one step.
pub async fn notes_on_simulation<C: Calls>(
    calls: &C,
    simulation: &SimulatePrincipalPolicyRequest,
    decisions: &[SimulatedDecision],
) -> Result<Vec<String>, C::Error> {
    let mut notes = Vec::from_iter(note_on_key(calls, &simulation.key_id).await?);
    notes.extend(notes_on_principal(calls, simulation, decisions).await?);
    Ok(notes)
}

/// Says that the state of a simulation's key keeps everybody from using it, if it does.
async fn note_on_key<C: Calls>(calls: &C, key_id: &str) -> Result<Option<String>, C::Error> {
    if key_id.is_empty() {
        return Ok(None);
    }
    let described =
        optional::look_up(calls, DescribeKeyRequest { key_id: key_id.to_owned() }).await;
    // The decisions themselves say if there is no such key.
    let Some(described) = crate::found::<C, _>(described)? else { return Ok(None) };
    let Some(key) = described.and_then(|described| described.key_metadata) else {
        return Ok(Some(
            "not checked: the key's state: that needs the right kms:DescribeKey".to_owned(),
        ));
    };
    let state = match key.key_state() {
        KeyState::Enabled => return Ok(None),
        KeyState::Disabled => "is disabled",
        KeyState::PendingDeletion => "is pending deletion",
        KeyState::PendingImport => "has no key material",
        KeyState::Unavailable | KeyState::Unspecified => "is unavailable",
    };
    Ok(Some(format!("the key {state}, so every call that uses it fails, even if it is allowed")))
}

/// Says that a simulation's user can't authenticate, and how it can get a denied action in one step.
async fn notes_on_principal<C: Calls>(
    calls: &C,
    simulation: &SimulatePrincipalPolicyRequest,
    decisions: &[SimulatedDecision],
) -> Result<Vec<String>, C::Error> {
    // The steps are those under the policies in force, which a draft may replace.
    let has_draft = !simulation.draft_policy.is_empty() || !simulation.draft_key_policy.is_empty();
    let request = ListEffectiveAccessRequest {
        key_ids: Vec::from_iter(
            Some(simulation.key_id.clone()).filter(|key| !key.is_empty() && !has_draft),
        ),
        principals: vec![simulation.principal.clone()],
        ..<_>::default()
    };
    let Some(access) = read(calls, request, |_, _| {}).await? else {
        return Ok(vec![format!("not checked: lock-outs, credentials and steps: {REQUIREMENT}")]);
    };
    let is_denied =
        |action: &&String| decisions.iter().any(|it| !it.allowed && it.action == **action);
    let mut notes = Vec::new();
    for principal in &access.principals {
        let name = name_of(principal);
        notes.extend(credential_problem(principal).map(|problem| format!("{name} {problem}")));
        if principal.is_administrator && decisions.iter().any(|decision| !decision.allowed) {
            notes.push(format!("{name} is an administrator, and can give any access to anybody"));
        }
        for path in principal.paths.iter().filter(|path| !path.step.is_empty()) {
            let gained = Vec::from_iter(path.actions.iter().filter(is_denied).map(String::as_str));
            if !gained.is_empty() {
                notes.push(format!(
                    "{name} can call {} {}",
                    gained.join(", "),
                    describe_path(path)
                ));
            }
        }
    }
    notes.extend(access.unchecked.iter().map(|what| format!("not checked: {what}")));
    Ok(notes)
}

/// The access of one principal by one statement or grant, with all keys for which it is the same.
#[derive(serde::Serialize)]
pub struct AccessFinding {
    /// The user, or `role/NAME`.
    pub principal: String,
    /// The ids of the keys.
    pub key_ids: Vec<String>,
    /// The actions, such as `kms:Decrypt`.
    pub actions: Vec<String>,
    /// How the principal has the access.
    pub way: String,
    /// Whether the principal must first give itself the access.
    pub needs_step: bool,
    /// Whether the user is known to have no working credential for it.
    pub lacks_credential: bool,
}

impl AccessFinding {
    /// The number of keys, and of actions, that a sentence names.
    const NAMES_SHOWN: usize = 3;

    /// Returns the findings for those paths of a principal that `is_wanted` selects.
    pub fn all_of(
        principal: &PrincipalAccess,
        is_wanted: impl Fn(&AccessPath) -> bool,
    ) -> Vec<Self> {
        let mut findings = std::collections::BTreeMap::<_, Self>::new();
        for path in principal.paths.iter().filter(|path| is_wanted(path)) {
            let way = describe_path(path);
            let new = || Self {
                principal: name_of(principal),
                key_ids: Vec::new(),
                actions: path.actions.clone(),
                way: way.clone(),
                needs_step: !path.step.is_empty(),
                lacks_credential: path.lacks_credential,
            };
            let id = (!path.step.is_empty(), way.clone(), &path.actions);
            findings.entry(id).or_insert_with(new).key_ids.push(path.key_id.clone());
        }
        findings.into_values().collect()
    }

    /// Returns the ids of the keys that [`Self::sentence`] names.
    pub fn shown_keys(&self) -> impl Iterator<Item = String> {
        self.key_ids.iter().take(Self::NAMES_SHOWN).cloned()
    }

    /// Puts the finding into a sentence. `verb` is `can` or `can still`.
    #[must_use]
    pub fn sentence(&self, verb: &str, label: impl Fn(&str) -> String) -> String {
        let some = |all: &[String], show: &dyn Fn(&str) -> String| {
            let shown =
                Vec::from_iter(all.iter().take(Self::NAMES_SHOWN).map(|it| show(it))).join(", ");
            match all.len().saturating_sub(Self::NAMES_SHOWN) {
                0 => shown,
                more => format!("{shown} and {more} more"),
            }
        };
        format!(
            "{} {verb} call {} on the {} {}: {}{}",
            self.principal,
            some(&self.actions, &short_action),
            if self.key_ids.len() == 1 { "key" } else { "keys" },
            some(&self.key_ids, &label),
            self.way,
            if self.lacks_credential { " (no credential for this works at present)" } else { "" }
        )
    }
}
