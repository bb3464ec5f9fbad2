//! Finds the access that an apply file does not explain: anybody's to the file's keys, and that of
//! the file's users and roles to any key.
//!
//! The cluster computes the effective access. A path is explained if the file declares everything
//! that it rests on: its policy or grant, the attachment or membership, and each tag and alias.
//! No file can list the keys that an application creates, so their tags and aliases are an exception.

use std::collections::{BTreeMap, BTreeSet};

use futures::StreamExt as _;
use serde::Serialize;
use strongroom_admin_workflows::{
    effective_access::{AccessFinding, EffectiveAccess, is_use, name_of},
    found,
    names::Aliases,
    optional::look_up,
    v1::*,
};
use strongroom_policy::WAIVER_ACTION;

use crate::{
    ApplyHost, ApplyPlan, OWNER_TAG,
    effective_access::read_access,
    file::{self, TagMap, full_alias_name},
    reads::read_in_groups,
};

/// The maximum number of findings that are printed as text.
pub const FINDINGS_SHOWN: usize = 50;

/// The access that an apply file does not explain. Scripts read it, so fields may only be added.
#[derive(Default, Serialize)]
pub struct AccessReport {
    /// The paths that the file does not explain.
    pub unexplained: Vec<AccessFinding>,
    /// The users of the file who are administrators, although the file does not say so.
    pub undeclared_administrators: Vec<String>,
    /// The administrators outside the file. They can give anybody any access, which no file can prevent.
    pub administrators: Vec<String>,
    /// What could not be checked.
    pub unchecked: BTreeSet<String>,
    /// Whether all keys, users and roles of the file itself were checked.
    pub is_complete: bool,
    /// The alias of each key that the text names.
    #[serde(skip)]
    pub aliases: Aliases,
}

impl AccessReport {
    /// Whether the file is known to explain all access.
    pub fn is_explained(&self) -> bool {
        self.is_complete && self.unexplained.is_empty() && self.undeclared_administrators.is_empty()
    }
}

impl<H: ApplyHost> ApplyPlan<'_, H> {
    /// Compares the present access with the file, or returns `None` if the effective access can't be
    /// read. `progress` receives the numbers of examined and of all principals.
    pub async fn find_unexplained(
        &self,
        progress: impl Fn(u32, u32),
    ) -> anyhow::Result<Option<AccessReport>> {
        let file = self.file;
        let mut report = AccessReport { is_complete: true, ..<_>::default() };
        let (mut keys, mut created) = (BTreeMap::new(), Vec::new());
        for (name, key) in &file.keys {
            match self.existing_key_ids.get(name.as_str()) {
                Some(id) => keys.extend([(id.clone(), key)]),
                None => created.push((name, key)),
            }
        }
        let mut described = read_in_groups(created, |(name, key)| async move {
            (key, look_up(self.host, DescribeKeyRequest { key_id: full_alias_name(name) }).await)
        });
        while let Some((key, response)) = described.next().await {
            match found::<H, _>(response)? {
                Some(Some(shown)) => keys.extend(shown.key_metadata.map(|it| (it.key_id, key))),
                Some(None) => return Ok(None),
                None => {}
            }
        }
        let roles = file.roles.keys().map(|name| format!("role/{name}"));
        let own: BTreeSet<_> =
            file.users.keys().chain(&self.kept_leavers).cloned().chain(roles).collect();
        let with_kind =
            |name: &String| if name.contains('/') { name.clone() } else { format!("user/{name}") };
        let groups = file.groups.keys().map(|name| format!("group/{name}"));
        let key_ids = Vec::from_iter(keys.keys().cloned());
        let holders = Vec::from_iter(own.iter().map(with_kind).chain(groups));
        let access = read_access(self.host, &key_ids, &holders, progress).await;
        let Some(EffectiveAccess { principals, unchecked, hidden_keys, .. }) = access? else {
            return Ok(None);
        };

        let aliases = file.keys.keys().chain(file.aliases.keys());
        let aliases = aliases.map(|alias| full_alias_name(alias)).collect();
        let mut explainer =
            Explainer { plan: self, keys, aliases, application_keys: <_>::default() };
        explainer.application_keys = explainer.find_application_keys(&principals);
        let mut missing = &own - &self.new_principals;
        for principal in &principals {
            let name = name_of(principal);
            missing.remove(&name);
            report.unexplained.extend(explainer.findings(principal, own.contains(&name)));
            match principal.is_administrator {
                true if !own.contains(&name) => report.administrators.push(name),
                true if !explainer.gives_fixed_role(&name, "administrator") => {
                    report.undeclared_administrators.push(name);
                }
                _ => {}
            }
        }
        report.is_complete = missing.is_empty() && hidden_keys.is_empty();
        report.unchecked = unchecked;
        report
            .unchecked
            .extend(missing.iter().map(|name| format!("{name}, whom you may not simulate")));
        let shown =
            report.unexplained.iter().take(FINDINGS_SHOWN).flat_map(AccessFinding::shown_keys);
        report.aliases = Aliases::of(self.host, shown.collect()).await;
        Ok(Some(report))
    }
}

/// Decides whether an apply file explains an access path.
struct Explainer<'a, H> {
    plan: &'a ApplyPlan<'a, H>,
    /// The file's keys that exist, by id.
    keys: BTreeMap<String, &'a file::Key>,
    /// The aliases of the file, with `alias/`.
    aliases: BTreeSet<String>,
    /// The keys that the file's applications have created, by id.
    application_keys: BTreeMap<String, ApplicationKey>,
}

/// A key outside the file that a user or role of the file has created, and that a policy of the file
/// lets it manage without approval (ADR 0121).
///
/// The waiver alone would not do: it also covers a foreign key that somebody has given the
/// application's tag. Nor would creating alone, because a person may create everybody's keys.
struct ApplicationKey {
    creator: String,
    /// The tags and aliases on which the waiver rests. They mark the key as the application's.
    marks: Vec<AccessFact>,
}

impl ApplicationKey {
    /// Whether the file explains that a tag or alias of this key gives the principal `name` access.
    fn explains(&self, name: &str, fact: &AccessFact) -> bool {
        let is_same = |mark: &AccessFact| {
            (mark.kind, &mark.value) == (fact.kind, &fact.value)
                && mark.name.eq_ignore_ascii_case(&fact.name)
        };
        // The waiver covers each of the key's aliases. Any other tag may have been set by hand, to
        // let somebody else in.
        name == self.creator
            || fact.kind() == AccessFactKind::Alias
            || self.marks.iter().any(is_same)
    }
}

impl<H: ApplyHost> Explainer<'_, H> {
    /// Finds the keys that belong to an application of the file.
    fn find_application_keys(
        &self,
        principals: &[PrincipalAccess],
    ) -> BTreeMap<String, ApplicationKey> {
        let mut found = BTreeMap::<_, ApplicationKey>::new();
        for principal in principals {
            let name = name_of(principal);
            let is_declared_waiver = |path: &&AccessPath| {
                let mut own_tags =
                    path.facts.iter().filter(|fact| fact.kind() == AccessFactKind::PrincipalTag);
                path.is_key_creator
                    && path.actions.iter().any(|action| action == WAIVER_ACTION.name())
                    && !self.keys.contains_key(&path.key_id)
                    && path.source() == AccessSource::Policy
                    && self.gives_policy(&name, &path.source_name)
                    && own_tags.all(|fact| self.declares_fact(&name, path, fact))
            };
            for path in principal.paths.iter().filter(is_declared_waiver) {
                let new = || ApplicationKey { creator: name.clone(), marks: Vec::new() };
                let key = found.entry(path.key_id.clone()).or_insert_with(new);
                key.marks.extend(path.facts.iter().cloned());
            }
        }
        found
    }

    /// Returns the unexplained access of a principal. `is_own` says whether it belongs to the file.
    fn findings(&self, principal: &PrincipalAccess, is_own: bool) -> Vec<AccessFinding> {
        let (name, groups) = (name_of(principal), &self.plan.file.groups);
        let is_caller =
            principal.entity.as_ref().is_some_and(|it| it.id == self.plan.caller.principal_id);
        AccessFinding::all_of(principal, |path| {
            let concerns_file = is_own
                || self.keys.contains_key(&path.key_id)
                || path.groups.iter().any(|group| groups.contains_key(group));
            // Whoever applies the file needs the rights to change its keys and users.
            let is_to_apply = is_caller
                && !is_own
                && !(path.step.is_empty() && path.actions.iter().any(|it| is_use(it)));
            concerns_file && !is_to_apply && !self.explains(&name, path)
        })
    }

    fn explains(&self, name: &str, path: &AccessPath) -> bool {
        let key = self.keys.get(&path.key_id);
        // The access that a role or another user lends is examined only if that one is in the file.
        let borrows = matches!(
            path.step.as_str(),
            "sts:AssumeRole" | "iam:CreateAccessKey" | "iam:CreateToken"
        );
        let is_source_declared = match path.source() {
            AccessSource::FixedRole => self.gives_fixed_role(name, &path.source_name),
            AccessSource::Policy => self.gives_policy(name, &path.source_name),
            AccessSource::ResourcePolicy => borrows || key.is_some_and(|key| key.policy.is_some()),
            AccessSource::Grant => key.into_iter().flat_map(|key| key.grants.keys()).any(|grant| {
                path.source_name == self.plan.file.grant_name(grant)
                    || path.source_name == format!("apply::{grant}")
            }),
            AccessSource::InlinePolicy | AccessSource::Unspecified => false,
        };
        is_source_declared
            && (!borrows
                || self.declaration(path.step_target.trim_start_matches("user/")).is_some())
            && path.facts.iter().all(|fact| self.declares_fact(name, path, fact))
    }

    /// Returns the policies and tags that the file declares for a user or for `role/NAME`.
    fn declaration(&self, name: &str) -> Option<(Option<&BTreeSet<String>>, Option<&TagMap>)> {
        let file = self.plan.file;
        match name.strip_prefix("role/") {
            Some(role) => file.roles.get(role).map(|it| (it.policies.as_ref(), it.tags.as_ref())),
            None => file.users.get(name).map(|it| (it.policies.as_ref(), it.tags.as_ref())),
        }
    }

    fn gives_fixed_role(&self, user: &str, role: &str) -> bool {
        self.plan
            .file
            .users
            .get(user)
            .and_then(|it| it.roles.as_ref())
            .is_some_and(|all| all.contains(role))
    }

    /// Whether the file gives a principal a policy, and determines what that policy says.
    fn gives_policy(&self, name: &str, policy: &str) -> bool {
        let file = self.plan.file;
        let groups = file.users.get(name).into_iter().flat_map(|user| user.groups.iter().flatten());
        let of_groups = groups.filter_map(|group| file.groups.get(group)?.policies.as_ref());
        let mut lists =
            self.declaration(name).and_then(|(policies, _)| policies).into_iter().chain(of_groups);
        let is_teams = self.plan.team_of_new().is_some_and(|team| team.policy_name() == policy);
        (file.policies.contains_key(policy) || policy.starts_with("strongroom/") || is_teams)
            && lists.any(|list| list.contains(policy))
    }

    /// Whether the file declares a tag or alias on which a path rests.
    fn declares_fact(&self, name: &str, path: &AccessPath, fact: &AccessFact) -> bool {
        let file = self.plan.file;
        let has_tag = |tags: Option<&TagMap>| {
            tags.into_iter()
                .flatten()
                .any(|(key, value)| key.eq_ignore_ascii_case(&fact.name) && *value == fact.value)
        };
        let principal_has_tag = |name: &str| {
            let is_owner = fact.name.eq_ignore_ascii_case(OWNER_TAG)
                && file.owner.as_ref() == Some(&fact.value);
            self.declaration(name).is_some_and(|(_, tags)| is_owner || has_tag(tags))
        };
        let of_application =
            || self.application_keys.get(&path.key_id).is_some_and(|key| key.explains(name, fact));
        match fact.kind() {
            AccessFactKind::Alias => self.aliases.contains(&fact.value) || of_application(),
            AccessFactKind::PrincipalTag => principal_has_tag(name),
            AccessFactKind::ResourceTag if path.step_target.is_empty() => {
                let is_teams = self
                    .plan
                    .team_of_new()
                    .is_some_and(|it| it.is_ownership_tag(&fact.name, &fact.value));
                self.keys
                    .get(&path.key_id)
                    .is_some_and(|key| is_teams || has_tag(key.tags.as_ref()))
                    || of_application()
            }
            AccessFactKind::ResourceTag => {
                principal_has_tag(path.step_target.trim_start_matches("user/"))
            }
            AccessFactKind::Unspecified => false,
        }
    }
}
