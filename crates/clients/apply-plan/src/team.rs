//! Restrictions on apply files for a team. Whoever applies such a file, it can do only what the
//! team's lead could do (ADR 0093).

use anyhow::{Context as _, bail, ensure};
use strongroom_admin_workflows::{pages::look_up_all, teams, v1::*};
use strongroom_policy::Team;

use crate::{
    ApplyHost, ApplyPlan,
    differences::tag_difference,
    file::{self, File, full_alias_name},
};

/// Returns the team that the file is for, if any. Fails if the file declares anything outside the
/// team's scope.
pub(crate) async fn validate_team_file(
    file: &File,
    host: &impl ApplyHost,
) -> anyhow::Result<Option<Team>> {
    let Some(name) = &file.team else { return Ok(None) };
    let team = teams::parse_team_name(name).map_err(anyhow::Error::msg)?;
    teams::fetch_team_policy(host, &team).await?;

    ensure!(
        file.providers.is_empty() && file.cluster.is_none(),
        "a team's file can't have `providers` or `cluster`"
    );
    let names = file
        .users
        .keys()
        .chain(file.roles.keys())
        .chain(file.groups.keys())
        .chain(file.policies.keys());
    let aliases = file.keys.keys().chain(file.aliases.keys()).map(|name| full_alias_name(name));
    for name in names.cloned().chain(aliases) {
        teams::require_prefix(&team, &name).map_err(anyhow::Error::msg)?;
    }

    let boundary = team.policy_name();
    let of_users = file.users.iter().map(|(name, user)| (name, &user.boundary));
    for (name, given) in
        of_users.chain(file.roles.iter().map(|(name, role)| (name, &role.boundary)))
    {
        ensure!(
            given.iter().all(|given| *given == boundary),
            "{name} must have the boundary {boundary}"
        );
    }
    for (name, user) in &file.users {
        ensure!(
            user.roles.iter().flatten().all(|role| role == "policy")
                && user.certificate_login != Some(true),
            "user {name}: a team's file can't give fixed roles or `certificate_login`"
        );
    }
    Ok(Some(team))
}

impl<H: ApplyHost> ApplyPlan<'_, H> {
    /// Returns the IAM path for new users, roles, groups and policies. If it is empty, the cluster
    /// uses the caller's path.
    pub(crate) fn path_for_new(&self) -> String {
        self.team.as_ref().map(Team::path).unwrap_or_default()
    }

    /// Returns the permissions boundary for new users and roles: the team's policy, or empty if the
    /// file is not for a team.
    pub(crate) fn boundary_for_new(&self) -> String {
        self.team.as_ref().map(Team::policy_name).unwrap_or_default()
    }

    /// Returns the team that new users, roles, groups and policies will belong to.
    pub(crate) fn team_of_new(&self) -> Option<Team> {
        self.team.clone().or(Team::new(&self.caller.team))
    }

    /// Returns the tags that the file declares for a key, plus the tag of the file's team.
    pub(crate) fn key_tags(&self, key: &file::Key) -> anyhow::Result<file::TagMap> {
        let mut tags = tag_difference(key.tags.as_ref(), &[]).0;
        if let Some(team) = &self.team {
            teams::add_team_tag(team, &mut tags).map_err(anyhow::Error::msg)?;
        }
        Ok(tags.into_iter().map(|tag| (tag.tag_key, tag.tag_value)).collect())
    }

    /// Checks that a user, role, group or policy belongs to the file's team, and does not take
    /// another team's name prefix. `arn` is set if it already exists.
    pub(crate) async fn check_team(
        &mut self,
        name: &str,
        arn: Option<&String>,
    ) -> anyhow::Result<()> {
        let owner = arn.map_or_else(|| self.team_of_new(), |arn| Team::from_arn(arn));
        if let Some(team) = self.team.as_ref().filter(|_| owner != self.team) {
            bail!(
                "it exists outside the team {}: delete it first, or choose another name",
                team.name()
            );
        }
        if Team::from_prefixed_name(name) == owner {
            return Ok(());
        }
        self.check_outsider(name, arn.is_none()).await
    }

    /// Checks that a new key whose alias has a team's prefix also has that team's tag.
    pub(crate) async fn check_new_alias(
        &mut self,
        alias: &str,
        tags: &[Tag],
    ) -> anyhow::Result<()> {
        match Team::from_prefixed_name(alias) {
            Some(team) if !teams::has_tag(&team, tags) => self.check_outsider(alias, true).await,
            _ => Ok(()),
        }
    }

    /// Checks that the file's tags don't remove an existing key from the team whose prefix its
    /// alias has.
    pub(crate) async fn check_new_tags(
        &mut self,
        alias: &str,
        present: &[Tag],
        wanted: &file::TagMap,
    ) -> anyhow::Result<()> {
        match Team::from_prefixed_name(alias) {
            Some(team) if !wanted.iter().any(|(key, value)| team.is_ownership_tag(key, value)) => {
                self.check_outsider(alias, teams::has_tag(&team, present)).await
            }
            _ => Ok(()),
        }
    }

    /// Handles a resource that has a team's name prefix but is not in that team. Refuses a new
    /// one, and warns of an existing one.
    async fn check_outsider(&mut self, name: &str, is_new: bool) -> anyhow::Result<()> {
        let Some(team) = Team::from_prefixed_name(name) else { return Ok(()) };
        if self.known_teams.is_none() {
            let request =
                ListPoliciesRequest { path_prefix: Team::ROOT.to_owned(), ..<_>::default() };
            // Errors are ignored, because the cluster refuses reserved names anyway.
            let policies = look_up_all(self.host, request).await.ok().flatten().unwrap_or_default();
            self.known_teams = Some(policies.iter().filter_map(teams::team_of_policy).collect());
        }
        if self.known_teams.as_ref().is_some_and(|known| known.contains(&team)) {
            ensure!(!is_new, team.prefix_refusal(name));
            self.host.warn(&teams::outsider_warning(name, &team));
        }
        Ok(())
    }

    /// Refuses a key without the tag of the file's team, whichever alias leads to it.
    pub(crate) async fn require_team_key(&self, key_id: &str) -> anyhow::Result<()> {
        ensure!(self.is_team_key(key_id).await?, "the key {key_id} lacks the team's tag");
        Ok(())
    }

    /// Returns whether the key has the tag of the file's team. Always `true` if the file is not for
    /// a team.
    pub(crate) async fn is_team_key(&self, key_id: &str) -> anyhow::Result<bool> {
        let Some(team) = &self.team else { return Ok(true) };
        let request = ListResourceTagsRequest { key_id: key_id.to_owned(), ..<_>::default() };
        let tags = self.host.call(request).await.context("can't read its tags")?.tags;
        Ok(teams::has_tag(team, &tags))
    }

    /// Checks that the file may assign or remove this policy or group. A team's file is limited to
    /// the team's own policies and groups, and the built-in policies.
    pub(crate) fn require_team_may_give(&self, arn: &str) -> anyhow::Result<()> {
        let Some(team) = &self.team else { return Ok(()) };
        let is_given = Team::from_arn(arn).as_ref() == Some(team)
            || arn.contains(":policy/strongroom/")
            || arn.ends_with(&format!(":policy{}{}", Team::ROOT, team.policy_name()));
        ensure!(is_given, "{arn} is outside the team {}", team.name());
        Ok(())
    }

    /// Returns whether the file is for a team and the user has a fixed role. A team's lead can't
    /// change such a user.
    pub(crate) fn is_beyond_team(&self, user: &User) -> bool {
        self.team.is_some() && user.roles().any(|role| role != Role::Policy)
    }
}
