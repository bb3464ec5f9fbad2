//! The names that belong to a team, and the policy that confines its members to them (ADR 0076).

mod boundary;

pub use self::boundary::{SharedKeyActions, TeamBoundary, TeamPolicyEditError};
use crate::document::{PolicyDocument, Statement};

/// The JSON of a new team's permissions boundary, with placeholders for the partition, account and
/// team.
const TEAM_POLICY_TEMPLATE: &str = include_str!("../policies/team.json");

/// Whether this is a standard statement of a team's policy. Those deliberately deny many things
/// that don't exist.
pub(crate) fn is_standard_team_statement(document: &PolicyDocument, statement: &Statement) -> bool {
    let is_known = |sid: &str| {
        sid.starts_with(boundary::SHARED_KEYS_SID_PREFIX)
            || TEAM_POLICY_TEMPLATE.contains(&format!("\"Sid\": \"{sid}\""))
    };
    statement.sid.as_deref().is_some_and(is_known)
        && document.statements.iter().any(|other| other.sid.as_deref() == Some("NoDeeperPaths"))
}

/// The validated name of a team, from which the team's path, name prefixes and policy are derived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Team(String);

impl Team {
    /// The path of all teams' policies. Each team's own path is below it.
    pub const ROOT: &str = "/teams/";
    /// The key of the tag that says which team owns a key.
    pub const TAG: &str = "team";
    /// The tag of a team's policy without which release 0.12.0 does not reserve the team's prefix.
    /// A team that lacks it halts a rolling upgrade from that release.
    pub const RESERVED_TAG: &str = "reserves-prefix";
    /// The rule for valid team names, as messages show it.
    pub const FORM: &str = "1 to 32 of a-z 0-9 _, and neither aws nor strongroom";

    /// Returns the team with this name, or `None` unless the name has the right [form](Team::FORM).
    /// Hyphens are forbidden, because one team's prefix could then start with another's.
    #[must_use]
    pub fn new(name: &str) -> Option<Self> {
        let fits = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
        let is_reserved = matches!(name, "aws" | "strongroom");
        let is_valid = (1..=32).contains(&name.len()) && name.bytes().all(fits) && !is_reserved;
        is_valid.then(|| Self(name.to_owned()))
    }

    /// Returns the team that would own a path such as `/teams/shop/`.
    #[must_use]
    pub fn from_path(path: &str) -> Option<Self> {
        Self::new(path.strip_prefix(Self::ROOT)?.split_once('/')?.0)
    }

    /// Returns the team whose policy would have this name.
    #[must_use]
    pub fn from_policy_name(name: &str) -> Option<Self> {
        Self::new(name.strip_prefix("team.")?)
    }

    /// Returns the team whose prefix a name has, as in `shop-app` or `alias/shop/orders`.
    #[must_use]
    pub fn from_prefixed_name(name: &str) -> Option<Self> {
        let (team, _) = name
            .strip_prefix("alias/")
            .map_or(name.split_once('-'), |alias| alias.split_once('/'))?;
        Self::new(team)
    }

    /// Returns the team that would own the user, role, group or policy with this ARN.
    #[must_use]
    pub fn from_arn(arn: &str) -> Option<Self> {
        Self::from_path(&arn[arn.find('/')?..])
    }

    /// Whether a key with this tag belongs to the team.
    #[must_use]
    pub fn is_ownership_tag(&self, key: &str, value: &str) -> bool {
        key.eq_ignore_ascii_case(Self::TAG) && value == self.0
    }

    /// Returns the message that explains why something outside the team can't have a name with the
    /// team's prefix.
    #[must_use]
    pub fn prefix_refusal(&self, name: &str) -> String {
        let team = &self.0;
        let problem = match name.starts_with("alias/") {
            true => format!(
                "its key lacks the tag team={team}. Use a key from `strongroom key create --team {team}`"
            ),
            false => format!(
                "is not on the path {}. Give --team {team} to `user create`, `role create`, `group create` or `policy put`",
                self.path()
            ),
        };
        format!(
            "{name} has the prefix of the team {team}, but {problem}; in a file, write team = \"{team}\""
        )
    }

    /// Returns the team's name, which is also the value of its tag.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0
    }

    /// Returns the path of the team's users, roles, groups and policies.
    #[must_use]
    pub fn path(&self) -> String {
        format!("{}{}/", Self::ROOT, self.0)
    }

    /// Returns the prefix of the names of the team's users, roles, groups and policies.
    #[must_use]
    pub fn name_prefix(&self) -> String {
        format!("{}-", self.0)
    }

    /// Returns the prefix of the team's aliases.
    #[must_use]
    pub fn alias_prefix(&self) -> String {
        format!("alias/{}/", self.0)
    }

    /// Returns the name of the team's policy, which is both its members' permissions boundary and
    /// its leads' rights.
    #[must_use]
    pub fn policy_name(&self) -> String {
        format!("team.{}", self.0)
    }

    /// Returns the initial JSON of the team's policy.
    #[must_use]
    pub fn initial_policy(&self, partition: &str, account: &str) -> String {
        TEAM_POLICY_TEMPLATE
            .replace("PARTITION", partition)
            .replace("ACCOUNT", account)
            .replace("TEAM", &self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PolicyDocument, PolicyKind, lint};

    #[test]
    fn the_policy_of_the_longest_name_fits_and_needs_no_advice() {
        let text = Team::new(&"a".repeat(32)).unwrap().initial_policy("aws-us-gov", "111122223333");
        assert_eq!(lint(&PolicyDocument::parse(PolicyKind::Managed, text.as_bytes()).unwrap()), []);
    }

    #[test]
    fn no_name_can_reach_into_another_team() {
        for name in ["", "shop-eu", "shop/eu", "shop*", "Shop", "aws", "${aws:username}"] {
            assert_eq!(Team::new(name), None, "{name}");
        }
    }
}
