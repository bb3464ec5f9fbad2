//! The rules for teams that a team's policy can't express (ADR 0076). They apply to administrators
//! too.
//!
//! - Every user and role on the team's path has the team's policy as its boundary.
//! - Nobody outside that path has a policy or group of the team.
//! - Nothing new outside the team gets its name prefix (ADR 0093).
//!
//! As a result, whatever a team lead writes into a policy affects only principals that the boundary
//! limits.

use strongroom_policy::Team;

use crate::{
    AliasName, AuthenticatedCaller, DecisionContext,
    access::policies::{FoundPolicy, PolicyName, policy_arn},
    decision::{DecisionReader, ReadOutcome},
    errors::Refusal,
    rows::{KeyTags, tables::RowId},
    rows::{ManagedPolicy, read::ReadError},
};

/// Converts a path to the form that rows store, without its leading slash.
pub(crate) fn stored_path(path: &str) -> &str {
    path.strip_prefix('/').unwrap_or(path)
}

/// Returns whether a policy with this stored path and name is one that defines a team.
pub(crate) fn is_team_policy(path: &str, name: &str) -> bool {
    path == stored_path(Team::ROOT) && Team::from_policy_name(name).is_some()
}

/// Returns the team that owns a stored path, if that team exists.
pub(crate) fn team_of_path(
    reader: &mut DecisionReader<'_>,
    path: &str,
) -> Result<Option<Team>, ReadError> {
    let Some(team) = Team::from_path(&format!("/{path}")) else { return Ok(None) };
    let policy = reader
        .find::<ManagedPolicy>(PolicyName::row_id_for_name(reader.ctx, &team.policy_name()))?;
    Ok(policy.filter(|policy| is_team_policy(&policy.path, &policy.name)).map(|_| team))
}

/// Returns the name of the caller's team, or `None` if it is in no team.
pub fn team_of_caller(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
) -> Result<Option<String>, ReadError> {
    let team = team_of_path(&mut DecisionReader::for_cluster(ctx), &caller.principal.path)?;
    Ok(team.map(|team| team.name().to_owned()))
}

/// Returns whether a team exists, and so has reserved its name prefix.
fn reserves_prefix(reader: &mut DecisionReader<'_>, team: &Team) -> Result<bool, ReadError> {
    Ok(team_of_path(reader, stored_path(&team.path()))?.is_some())
}

/// Checks that the name of a new user, role, group or policy on `path` does not use a prefix that
/// another team has reserved.
pub(crate) fn require_free_prefix(
    reader: &mut DecisionReader<'_>,
    path: &str,
    name: &str,
) -> ReadOutcome<()> {
    Ok(match Team::from_prefixed_name(name) {
        Some(team)
            if !path.starts_with(stored_path(&team.path())) && reserves_prefix(reader, &team)? =>
        {
            Err(Refusal::BeyondTeam(team.prefix_refusal(name).into()))
        }
        _ => Ok(()),
    })
}

/// Checks that a key with these tags may get this alias. An alias with a team's reserved prefix
/// requires that team's tag.
pub(crate) fn require_team_tag(
    reader: &mut DecisionReader<'_>,
    alias: &AliasName,
    tags: &KeyTags,
) -> ReadOutcome<()> {
    let is_owned_by =
        |team: &Team| tags.0.iter().any(|(key, value)| team.is_ownership_tag(key, value));
    Ok(match Team::from_prefixed_name(alias.as_str()) {
        Some(team) if !is_owned_by(&team) && reserves_prefix(reader, &team)? => {
            Err(Refusal::BeyondTeam(team.prefix_refusal(alias.as_str()).into()))
        }
        _ => Ok(()),
    })
}

/// Checks that an existing key may get this alias. An alias with a team's reserved prefix requires
/// that team's tag.
pub(crate) fn require_team_key(
    reader: &mut DecisionReader<'_>,
    alias: &AliasName,
    key: strongroom_base::KeyId,
) -> ReadOutcome<()> {
    // Try without tags first, so that the key's tags enter the read set only if they matter.
    let Err(refusal) = require_team_tag(reader, alias, &KeyTags::default())? else {
        return Ok(Ok(()));
    };
    match reader.find::<KeyTags>(RowId::key(key))? {
        Some(tags) => require_team_tag(reader, alias, &tags),
        None => Ok(Err(refusal)),
    }
}

/// Checks that a holder on `holder_path` may have a policy or group on `path`. A team's policies
/// and groups are only for its members.
pub(crate) fn require_same_team(
    reader: &mut DecisionReader<'_>,
    path: &str,
    holder_path: &str,
) -> ReadOutcome<()> {
    Ok(match team_of_path(reader, path)? {
        Some(team) if !holder_path.starts_with(stored_path(&team.path())) => {
            let name = team.name();
            let message = format!(
                "only the team {name} can have its policies and groups, because its leads change them"
            );
            Err(Refusal::BeyondTeam(message.into()))
        }
        _ => Ok(()),
    })
}

/// Checks that a user or role on `path` may have this permissions boundary. A team's members must
/// have the team's policy as their boundary.
pub(crate) fn require_team_boundary(
    reader: &mut DecisionReader<'_>,
    path: &str,
    boundary: Option<&FoundPolicy>,
) -> ReadOutcome<()> {
    match team_of_path(reader, path)? {
        Some(team) if boundary.map(FoundPolicy::name) != Some(&team.policy_name()) => {
            let arn = policy_arn(reader, &team.policy_name())?;
            let message = format!(
                "users and roles on {} must have the permissions boundary {arn}",
                team.path()
            );
            Ok(Err(Refusal::BeyondTeam(message.into())))
        }
        _ => require_same_team(reader, boundary.map_or("", FoundPolicy::path), path),
    }
}

/// Returns whether a team may read a policy: a built-in one, its own boundary policy, or one on its
/// path.
pub(crate) fn team_can_read_policy(team: &Team, policy: &FoundPolicy) -> bool {
    !matches!(policy, FoundPolicy::Stored(_))
        || policy.name() == team.policy_name()
        || policy.path() == stored_path(&team.path())
}
