//! Recognises teams, and warns about names that have a team's prefix but are outside the team (ADR
//! 0093).

use strongroom_policy::Team;

use crate::{Calls, found, v1::*};

/// Parses the name of a team, as people give it.
pub fn parse_team_name(name: &str) -> Result<Team, String> {
    Team::new(name).ok_or_else(|| format!("a team's name is {}", Team::FORM))
}

/// Fetches the policy that defines a team, and fails if there is no such team.
pub async fn fetch_team_policy<C: Calls>(calls: &C, team: &Team) -> Result<Policy, C::Error> {
    let response = found::<C, _>(calls.call(policy_request(team)).await)?;
    let policy = response.and_then(|response| response.policy);
    let missing = format!("there is no team {}: see `strongroom team list`", team.name());
    policy.filter(|policy| team_of_policy(policy).is_some()).ok_or_else(|| C::refusal(missing))
}

/// Checks that `name` starts with the team's prefix. It is the name of a user, role, group or
/// policy, or an alias that starts with `alias/`.
pub fn require_prefix(team: &Team, name: &str) -> Result<(), String> {
    let prefix = if name.starts_with("alias/") { team.alias_prefix() } else { team.name_prefix() };
    if !name.starts_with(&prefix) {
        return Err(format!("in the team {}, {name} must begin with {prefix}", team.name()));
    }
    Ok(())
}

/// Adds the team's tag to a key's tags. Fails if they contain a conflicting team tag.
pub fn add_team_tag(team: &Team, tags: &mut Vec<Tag>) -> Result<(), String> {
    let name = team.name();
    let own = Tag { tag_key: Team::TAG.to_owned(), tag_value: name.to_owned() };
    tags.retain(|tag| *tag != own);
    if tags.iter().any(|tag| tag.tag_key.eq_ignore_ascii_case(Team::TAG)) {
        return Err(format!(
            "keys of this team have the tag team={name}, and no other of that name"
        ));
    }
    tags.push(own);
    Ok(())
}

/// Returns the team that a policy defines, or `None` if it is not a team's policy.
#[must_use]
pub fn team_of_policy(policy: &Policy) -> Option<Team> {
    let is_on_path = policy.arn.ends_with(&format!(":policy{}{}", Team::ROOT, policy.policy_name));
    Team::from_policy_name(&policy.policy_name).filter(|_| is_on_path)
}

/// Returns the request that fetches a team's policy.
#[must_use]
pub fn policy_request(team: &Team) -> GetPolicyRequest {
    GetPolicyRequest { policy_name: team.policy_name() }
}

/// Returns the warning for a name that has the prefix of a team, but is outside that team.
#[must_use]
pub fn outsider_warning(name: &str, team: &Team) -> String {
    let team = team.name();
    format!("{name} has the prefix of the team {team}, but is outside that team and its boundary")
}

/// Returns a warning if an existing resource has the prefix of a team that it is not in. The
/// cluster refuses new ones, so such a resource is older than the reservation of the prefix.
///
/// `name` is a user's name, or begins with `role/`, `group/`, `policy/` or `alias/`. There is no
/// warning if the caller may not look it up.
pub async fn warning<C: Calls>(calls: &C, name: &str) -> Option<String> {
    let calls = &crate::optional::Optional(calls);
    let (kind, own_name) = name.split_once('/').unwrap_or(("user", name));
    let team = Team::from_prefixed_name(if kind == "alias" { name } else { own_name })?;
    let policy = calls.call(policy_request(&team)).await.ok()?.policy?;
    team_of_policy(&policy)?;

    let own_name = own_name.to_owned();
    let is_on_path = |arn: String| Team::from_arn(&arn).as_ref() == Some(&team);
    let is_inside = match kind {
        "alias" => {
            let key = calls
                .call(DescribeKeyRequest { key_id: name.to_owned() })
                .await
                .ok()?
                .key_metadata?;
            let request = ListResourceTagsRequest { key_id: key.key_id, ..<_>::default() };
            has_tag(&team, &calls.call(request).await.ok()?.tags)
        }
        "group" => {
            is_on_path(calls.call(GetGroupRequest { group_name: own_name }).await.ok()?.group?.arn)
        }
        "policy" => is_on_path(
            calls.call(GetPolicyRequest { policy_name: own_name }).await.ok()?.policy?.arn,
        ),
        _ => is_on_path(crate::names::find_principal(calls, name).await.ok()??.arn),
    };
    (!is_inside).then(|| outsider_warning(name, &team))
}

/// Returns `true` if a key with these tags belongs to the team.
#[must_use]
pub fn has_tag(team: &Team, tags: &[Tag]) -> bool {
    tags.iter().any(|tag| team.is_ownership_tag(&tag.tag_key, &tag.tag_value))
}
