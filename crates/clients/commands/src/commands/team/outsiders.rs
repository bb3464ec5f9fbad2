//! Finds users, roles, groups, policies and aliases that have a team's name prefix, but don't
//! belong to the team.

use strongroom_admin_workflows::teams;
use strongroom_client::proto::*;
use strongroom_policy::Team;

use strongroom_client::proto::{
    ListGroupsRequest, ListPoliciesRequest, ListRolesRequest, ListUsersRequest,
};

use crate::{
    commands::{group, policy, role, user},
    connect::CommandSession,
    workflows::{all_pages, may_look_up},
};

/// Returns a warning for each user, role, group, policy and alias that has the prefix of a team
/// that it is not in. Checks all teams, or `only` one.
pub(crate) async fn outsider_warnings(
    session: &CommandSession,
    only: Option<&Team>,
) -> anyhow::Result<Vec<String>> {
    let client = &session.client;
    anyhow::ensure!(
        may_look_up(client, &ListPoliciesRequest::default()).await
            && may_look_up(client, &ListUsersRequest::default()).await
            && may_look_up(client, &ListRolesRequest::default()).await
            && may_look_up(client, &ListGroupsRequest::default()).await
            && may_look_up(client, &ListKeysRequest::default()).await,
        "you may not list all policies, users, roles, groups and keys"
    );
    let policies = policy::fetch_all_policies(session, "").await?;
    let mut wanted: Vec<_> = policies.iter().filter_map(teams::team_of_policy).collect();
    wanted.retain(|team| only.is_none_or(|only| only == team));
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let mut arns: Vec<_> = policies.into_iter().map(|policy| policy.arn).collect();
    arns.extend(user::fetch_all_users(session, "", "").await?.into_iter().map(|user| user.arn));
    arns.extend(
        role::fetch_all_roles(session, "")
            .await?
            .into_iter()
            .filter_map(|role| Some(role.principal?.arn)),
    );
    arns.extend(group::fetch_all_groups(session, "").await?.into_iter().map(|group| group.arn));

    let mut warnings = Vec::new();
    for team in wanted {
        let has_prefix = |arn: &&String| {
            arn.rsplit('/').next().and_then(Team::from_prefixed_name).as_ref() == Some(&team)
        };
        let outside = arns
            .iter()
            .filter(has_prefix)
            .filter(|arn| Team::from_arn(arn).as_ref() != Some(&team));
        let aliases = foreign_aliases(session, &team).await?;
        let names = outside
            .filter_map(|arn| arn.rsplit(':').next())
            .chain(aliases.iter().map(String::as_str));
        warnings.extend(names.map(|name| teams::outsider_warning(name, &team)));
    }
    Ok(warnings)
}

/// Returns the aliases that have the team's prefix, but point to keys without the team's tag.
async fn foreign_aliases(session: &CommandSession, team: &Team) -> anyhow::Result<Vec<String>> {
    let prefix = team.alias_prefix();
    let aliases = async |tags: Vec<TagFilter>| {
        let filter = Some(KeyFilter { alias_name: prefix.clone(), tags, ..<_>::default() });
        let request = ListKeysRequest { filter, details: true, limit: 1000, ..<_>::default() };
        let keys = all_pages(session, "listing keys", request);
        let names =
            keys.await?.into_iter().filter_map(|key| key.details).flat_map(|key| key.alias_names);
        anyhow::Ok(std::collections::BTreeSet::from_iter(
            names.filter(|name| name.starts_with(&prefix)),
        ))
    };
    let tag = TagFilter { tag_key: Team::TAG.to_owned(), tag_values: vec![team.name().to_owned()] };
    Ok(Vec::from_iter(&aliases(Vec::new()).await? - &aliases(vec![tag]).await?))
}
