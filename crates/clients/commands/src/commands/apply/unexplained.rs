//! Finds the access that an apply file does not explain: anybody's to the file's keys, and that of
//! the file's users and roles to any key.
//!
//! The cluster computes the effective access. A path is explained if the file declares everything
//! that it rests on: its policy or grant, the attachment or membership, and each tag and alias.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::StreamExt as _;
use serde::Serialize;
use strongroom_admin_workflows::{
    effective_access::{self, AccessFinding, EffectiveAccess, REQUIREMENT, is_use, name_of},
    names::Aliases,
};
use strongroom_client::proto::*;

use super::{
    ApplyPlan, OWNER_TAG,
    file::{self, TagMap, full_alias_name},
    none_if_not_found,
    reads::read_in_groups,
};
use crate::{
    connect::CommandSession, output::printable, progress::counting_bar, workflows::look_up,
};

/// How long the report may delay a run without `--strict`.
const REPORT_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of findings that are printed as text.
const FINDINGS_SHOWN: usize = 50;

/// The access that an apply file does not explain. Scripts read it, so fields may only be added.
#[derive(Default, Serialize)]
pub(super) struct AccessReport {
    /// The paths that the file does not explain.
    unexplained: Vec<AccessFinding>,
    /// The users of the file who are administrators, although the file does not say so.
    undeclared_administrators: Vec<String>,
    /// The administrators outside the file. They can give anybody any access, which no file can prevent.
    administrators: Vec<String>,
    /// What could not be checked.
    unchecked: BTreeSet<String>,
    /// Whether all keys, users and roles of the file itself were checked.
    is_complete: bool,
    /// The alias of each key that the text names.
    #[serde(skip)]
    aliases: Aliases,
}

impl AccessReport {
    /// Whether the file is known to explain all access.
    pub(super) fn is_explained(&self) -> bool {
        self.is_complete && self.unexplained.is_empty() && self.undeclared_administrators.is_empty()
    }

    /// Prints the report on standard error.
    pub(super) fn print(&self) {
        let warn = |text: &str| eprintln!("warning: not in the file: {}", printable(text));
        for finding in self.unexplained.iter().take(FINDINGS_SHOWN) {
            warn(&finding.sentence("can", |id| self.aliases.label(id)));
        }
        if let more @ 1.. = self.unexplained.len().saturating_sub(FINDINGS_SHOWN) {
            warn(&format!("{more} more ways, which --output json lists"));
        }
        self.undeclared_administrators
            .iter()
            .for_each(|name| warn(&format!("{name} is an administrator")));
        // Every cluster has one administrator, which is no news.
        if self.administrators.len() > 1 {
            let names = printable(&self.administrators.join(", "));
            eprintln!("note: these administrators can give anybody any access: {names}");
        }
        self.unchecked.iter().for_each(|what| eprintln!("note: not checked: {}", printable(what)));
    }
}

impl ApplyPlan<'_> {
    /// Compares the present access with the file. Unless `is_strict`, it gives up after a while.
    pub(super) async fn report_access(
        &self,
        session: &CommandSession,
        is_strict: bool,
    ) -> AccessReport {
        let limit = if is_strict { Duration::MAX } else { REPORT_TIMEOUT };
        let why = match tokio::time::timeout(limit, self.find_unexplained(session)).await {
            Ok(Ok(Some(report))) => return report,
            Ok(Ok(None)) => REQUIREMENT.to_owned(),
            Ok(Err(error)) => format!("{error:#}"),
            Err(_) => "that takes long, and --strict waits for it".to_owned(),
        };
        let unchecked = [format!("access that the file does not explain: {why}")].into();
        AccessReport { unchecked, ..AccessReport::default() }
    }

    /// Builds the report, or returns `None` if the effective access can't be read.
    async fn find_unexplained(
        &self,
        session: &CommandSession,
    ) -> anyhow::Result<Option<AccessReport>> {
        let file = self.file;
        let mut report = AccessReport { is_complete: true, ..<_>::default() };
        let mut keys = BTreeMap::new();
        let mut described = read_in_groups(&file.keys, |(name, key)| async move {
            (key, look_up(self.client, DescribeKeyRequest { key_id: full_alias_name(name) }).await)
        });
        while let Some((key, found)) = described.next().await {
            match none_if_not_found(found)? {
                Some(Some(found)) => keys.extend(found.key_metadata.map(|it| (it.key_id, key))),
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
        let request = ListEffectiveAccessRequest {
            key_ids: keys.keys().cloned().collect(),
            principals: own.iter().map(with_kind).chain(groups).collect(),
            all_keys: true,
            all_principals: !keys.is_empty(),
            ..<_>::default()
        };
        if request.key_ids.is_empty() && request.principals.is_empty() {
            return Ok(Some(report));
        }
        let bar = counting_bar(session.output, "checking access");
        let progress = |examined: u32, total: u32| {
            bar.set_length(total.into());
            bar.set_position(examined.into());
        };
        let access = effective_access::read(session, request, progress).await;
        bar.finish_and_clear();
        let Some(EffectiveAccess { principals, unchecked, hidden_keys, .. }) = access? else {
            return Ok(None);
        };

        let explainer = Explainer { plan: self, keys };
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
        report.aliases = Aliases::of(session, shown.collect()).await;
        Ok(Some(report))
    }
}

/// Decides whether an apply file explains an access path.
struct Explainer<'a> {
    plan: &'a ApplyPlan<'a>,
    /// The file's keys that exist, by id.
    keys: BTreeMap<String, &'a file::Key>,
}

impl Explainer<'_> {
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
                path.source_name == self.plan.grant_name(grant)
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
        match fact.kind() {
            AccessFactKind::Alias => file
                .keys
                .keys()
                .chain(file.aliases.keys())
                .any(|alias| full_alias_name(alias) == fact.value),
            AccessFactKind::PrincipalTag => principal_has_tag(name),
            AccessFactKind::ResourceTag if path.step_target.is_empty() => {
                let is_teams = self
                    .plan
                    .team_of_new()
                    .is_some_and(|it| it.is_ownership_tag(&fact.name, &fact.value));
                self.keys
                    .get(&path.key_id)
                    .is_some_and(|key| is_teams || has_tag(key.tags.as_ref()))
            }
            AccessFactKind::ResourceTag => {
                principal_has_tag(path.step_target.trim_start_matches("user/"))
            }
            AccessFactKind::Unspecified => false,
        }
    }
}
