//! Restrictions on apply files for a team. Whoever applies such a file, it can do only what the
//! team's lead could do (ADR 0093).

use anyhow::{Context as _, bail, ensure};
use strongroom_admin_workflows::teams;
use strongroom_client::{Client, proto::*};
use strongroom_policy::Team;

use super::{
    ApplyPlan,
    file::{self, File, full_alias_name},
};
use crate::{
    commands::team::{
        self,
        option::{add_team_tag, require_prefix},
    },
    output::printable,
};

/// Returns the team that the file is for, if any. Fails if the file declares anything outside the
/// team's scope.
pub(super) async fn validate_team_file(
    file: &File,
    client: &Client,
) -> anyhow::Result<Option<Team>> {
    let Some(name) = &file.team else { return Ok(None) };
    let team = team::parse_team_name(name).map_err(anyhow::Error::msg)?;
    team::fetch_team_policy(client, &team).await?;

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
    names.cloned().chain(aliases).try_for_each(|name| require_prefix(&team, &name))?;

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

impl ApplyPlan<'_> {
    /// Returns the IAM path for new users, roles, groups and policies. If it is empty, the cluster
    /// uses the caller's path.
    pub(super) fn path_for_new(&self) -> String {
        self.team.as_ref().map(Team::path).unwrap_or_default()
    }

    /// Returns the permissions boundary for new users and roles: the team's policy, or empty if the
    /// file is not for a team.
    pub(super) fn boundary_for_new(&self) -> String {
        self.team.as_ref().map(Team::policy_name).unwrap_or_default()
    }

    /// Returns the team that new users, roles, groups and policies will belong to.
    pub(super) fn team_of_new(&self) -> Option<Team> {
        self.team.clone().or(Team::new(&self.caller.team))
    }

    /// Returns the tags that the file declares for a key, plus the tag of the file's team.
    pub(super) fn key_tags(&self, key: &file::Key) -> anyhow::Result<file::TagMap> {
        let mut tags = super::tag_difference(key.tags.as_ref(), &[]).0;
        if let Some(team) = &self.team {
            add_team_tag(team, &mut tags)?;
        }
        Ok(tags.into_iter().map(|tag| (tag.tag_key, tag.tag_value)).collect())
    }

    /// Checks that a user, role, group or policy belongs to the file's team, and does not take
    /// another team's name prefix. `arn` is set if it already exists.
    pub(super) async fn check_team(&self, name: &str, arn: Option<&String>) -> anyhow::Result<()> {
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
    pub(super) async fn check_new_alias(&self, alias: &str, tags: &[Tag]) -> anyhow::Result<()> {
        match Team::from_prefixed_name(alias) {
            Some(team) if !teams::has_tag(&team, tags) => self.check_outsider(alias, true).await,
            _ => Ok(()),
        }
    }

    /// Checks that the file's tags don't remove an existing key from the team whose prefix its
    /// alias has.
    pub(super) async fn check_new_tags(
        &self,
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
    async fn check_outsider(&self, name: &str, is_new: bool) -> anyhow::Result<()> {
        let Some(team) = Team::from_prefixed_name(name) else { return Ok(()) };
        let policies = self.list_team_policies().await;
        if policies.iter().any(|policy| policy.policy_name == team.policy_name()) {
            ensure!(!is_new, team.prefix_refusal(name));
            eprintln!("warning: {}", printable(&teams::outsider_warning(name, &team)));
        }
        Ok(())
    }

    /// Returns the policies that define teams, as far as the caller may list them. Errors are
    /// ignored, because the cluster refuses reserved names anyway.
    async fn list_team_policies(&self) -> &[Policy] {
        let list = async || {
            let mut policies = Vec::new();
            let mut request =
                ListPoliciesRequest { path_prefix: Team::ROOT.to_owned(), ..<_>::default() };
            while let Ok(Some(page)) = crate::workflows::look_up(self.client, request.clone()).await
            {
                policies.extend(
                    page.policies
                        .into_iter()
                        .filter(|policy| teams::team_of_policy(policy).is_some()),
                );
                request.marker = page.next_marker;
                if request.marker.is_empty() {
                    break;
                }
            }
            policies
        };
        self.team_policies.get_or_init(list).await
    }

    /// Refuses a key without the tag of the file's team, whichever alias leads to it.
    pub(super) async fn require_team_key(&self, key_id: &str) -> anyhow::Result<()> {
        ensure!(self.is_team_key(key_id).await?, "the key {key_id} lacks the team's tag");
        Ok(())
    }

    /// Returns whether the key has the tag of the file's team. Always `true` if the file is not for
    /// a team.
    pub(super) async fn is_team_key(&self, key_id: &str) -> anyhow::Result<bool> {
        let Some(team) = &self.team else { return Ok(true) };
        let request = ListResourceTagsRequest { key_id: key_id.to_owned(), ..<_>::default() };
        let tags =
            self.client.list_resource_tags(request).await.context("can't read its tags")?.tags;
        Ok(teams::has_tag(team, &tags))
    }

    /// Checks that the file may assign or remove this policy or group. A team's file is limited to
    /// the team's own policies and groups, and the built-in policies.
    pub(super) fn require_team_may_give(&self, arn: &str) -> anyhow::Result<()> {
        let Some(team) = &self.team else { return Ok(()) };
        let is_given = Team::from_arn(arn).as_ref() == Some(team)
            || arn.contains(":policy/strongroom/")
            || arn.ends_with(&format!(":policy{}{}", Team::ROOT, team.policy_name()));
        ensure!(is_given, "{arn} is outside the team {}", team.name());
        Ok(())
    }

    /// Returns whether the file is for a team and the user has a fixed role. A team's lead can't
    /// change such a user.
    pub(super) fn is_beyond_team(&self, user: &User) -> bool {
        self.team.is_some() && user.roles().any(|role| role != Role::Policy)
    }
}
