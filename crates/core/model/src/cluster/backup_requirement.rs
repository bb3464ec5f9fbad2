//! Running without backups is a decision: no key is created until somebody has made it (ADR 0115).

use std::collections::BTreeSet;

use strongroom_base::fields::RISK_NO_BACKUPS;

use super::risks::read_accepted_risks;
use crate::{
    decision::DecisionReader,
    decision_context::DecisionContext,
    rows::{BackupSchedule, read::ReadError, tables::RowId},
};

/// Why the cluster makes no backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissingBackups {
    /// There is no schedule.
    NoSchedule,
    /// A restore has paused the schedule.
    Paused,
}

impl MissingBackups {
    /// Returns why the cluster makes no backups, or `None` if it has a schedule in force.
    pub fn find(ctx: &DecisionContext<'_>) -> Result<Option<Self>, ReadError> {
        Ok(match DecisionReader::for_cluster(ctx).find::<BackupSchedule>(RowId::singleton())? {
            None => Some(Self::NoSchedule),
            Some(schedule) => (schedule.history != ctx.cluster.history).then_some(Self::Paused),
        })
    }

    /// Returns why no key may be created, imported or rotated, or `None` if one may.
    pub fn find_unaccepted(ctx: &DecisionContext<'_>) -> Result<Option<Self>, ReadError> {
        // During a rolling upgrade, every node must decide as the previous release does.
        let Some(missing) = Self::find(ctx)?.filter(|_| ctx.cluster.is_migrated()) else {
            return Ok(None);
        };
        let risks = read_accepted_risks(&mut DecisionReader::for_cluster(ctx))?;
        let acceptance = risks.0.get(RISK_NO_BACKUPS);
        let is_accepted =
            acceptance.is_some_and(|it| it.subjects.is_superset(&missing.subjects(ctx)));
        Ok((!is_accepted).then_some(missing))
    }

    /// Returns what an acceptance of the risk must name. One from before a restore does not cover
    /// the schedule that the restore has paused.
    #[must_use]
    pub fn subjects(self, ctx: &DecisionContext<'_>) -> BTreeSet<String> {
        let restore = || format!("the restore {}", ctx.cluster.history);
        BTreeSet::from_iter((self == Self::Paused).then(restore))
    }

    /// Returns the cause as part of a sentence.
    #[must_use]
    pub fn cause(self) -> &'static str {
        match self {
            Self::NoSchedule => "there are no scheduled backups",
            Self::Paused => "scheduled backups are paused since the restore",
        }
    }
}
