//! The `--team` option of the commands that create something.

use anyhow::ensure;
use clap::Args;
use strongroom_admin_workflows::teams;

use strongroom_policy::Team;

use crate::{connect::CommandSession, output::printable};

#[derive(Args)]
pub(crate) struct TeamOption {
    /// Create the object in this team, as if the team's lead had created it
    #[arg(long, value_name = "NAME", value_parser = teams::parse_team_name)]
    team: Option<Team>,
}

impl TeamOption {
    /// Returns the team, if one was given, after checking that it exists and that `name` has its
    /// prefix.
    pub(crate) async fn validated_team(
        &self,
        session: &CommandSession,
        name: Option<&str>,
    ) -> anyhow::Result<Option<&Team>> {
        let Some(team) = &self.team else { return Ok(None) };
        name.map_or(Ok(()), |name| teams::require_prefix(team, name))
            .map_err(anyhow::Error::msg)?;
        teams::fetch_team_policy(session, team).await?;
        Ok(Some(team))
    }

    /// Returns the IAM path for a new user, role or group: the team's path, or else that of
    /// `--path`.
    pub(crate) async fn path(
        &self,
        session: &CommandSession,
        name: &str,
        given: Option<String>,
    ) -> anyhow::Result<String> {
        ensure!(self.team.is_none() || given.is_none(), "--team sets the path: leave --path out");
        Ok(self
            .validated_team(session, Some(name))
            .await?
            .map(Team::path)
            .or(given)
            .unwrap_or_default())
    }

    /// Returns the permissions boundary for a new user or role: the `given` one, or else the
    /// team's. In a team, the cluster refuses any boundary but the team's.
    pub(crate) fn boundary(&self, given: String) -> String {
        self.team.as_ref().filter(|_| given.is_empty()).map_or(given, Team::policy_name)
    }
}

/// Prints the [`teams::warning`] for a name that has a team's prefix but is outside that team.
pub(crate) async fn warn_of_prefix(session: &CommandSession, name: &str) {
    if let Some(warning) = teams::warning(session, name).await {
        eprintln!("warning: {}", printable(&warning));
    }
}
