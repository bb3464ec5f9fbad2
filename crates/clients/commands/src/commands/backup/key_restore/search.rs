//! Finds the keys to restore in the backups, and decrypts them.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use strongroom_base::KeyId;
use strongroom_client::proto::{ReplayAction, ReplayStep};

use crate::{
    commands::backup::{
        create::open_backup_stream,
        leaf_timelines::VerifiedTimelines,
        local::{KeyInBackup, LocalReplayer},
        preview::print_warning,
        replay::{BackupFeeder, ReplayOutcome, Replayer as _, RestoreLimit, TimelineComparison},
        timelines::BackupTimeline,
    },
    connect::CommandSession,
    output::printable,
    progress::with_spinner,
};

/// The search for keys in one timeline of the backups, and in those that lead to it.
pub(super) struct KeySearch<'a> {
    pub(super) feeder: BackupFeeder<'a, LocalReplayer<'a>>,
    pub(super) timelines: VerifiedTimelines,
    /// The timeline that the arguments select.
    pub(super) branch: BackupTimeline,
    /// The point that `--until` selects.
    pub(super) until: Option<RestoreLimit>,
}

impl KeySearch<'_> {
    /// Compares the running cluster with the end of the timeline. A fresh backup, which is not stored,
    /// stands for the cluster.
    pub(super) async fn compare_with_cluster(
        &mut self,
        session: &CommandSession,
    ) -> anyhow::Result<TimelineComparison> {
        let mut stream = open_backup_stream(session, false).await?;
        let replayer = &mut self.feeder.replayer;
        let file = "the cluster's state".to_owned();
        let step = ReplayStep { action: ReplayAction::File.into(), file, ..<_>::default() };
        let read = async {
            replayer.begin().await?;
            while let Some(bytes) = stream.next().await? {
                replayer.replay_step(step.clone(), &bytes).await?;
            }
            replayer.replay_step(ReplayStep { file_ends: true, ..step }, &[]).await
        };
        with_spinner(session.output, "reading the cluster's state", read).await?;
        self.feeder
            .compare(&self.branch)
            .await
            .context("--missing can't compare: name the keys instead")
    }

    /// Decrypts the keys. One replay serves all `missing` ones, and the `named` ones that are whole at the
    /// selected point.
    pub(super) async fn decrypt(
        &mut self,
        named: &BTreeSet<KeyId>,
        missing: &BTreeSet<KeyId>,
        shares: &[&str],
    ) -> anyhow::Result<BTreeMap<KeyId, KeyInBackup>> {
        let mut keys = BTreeMap::new();
        let mut deleted = Vec::new();
        let first = self.timelines.leading_to(&self.branch, self.until);
        let replayed = match &first {
            Some(branch) if named.len() + missing.len() > 0 => {
                Some(self.replay(branch, self.until).await?)
            }
            _ => None,
        };
        for id in named.union(missing) {
            match &replayed {
                Some(replayed) if !named.contains(id) || self.is_found(*id, replayed)? => {
                    keys.insert(*id, self.feeder.replayer.restore.decrypt_key(*id, shares)?);
                }
                _ => deleted.push(*id),
            }
        }
        replayed.iter().filter(|_| !keys.is_empty()).for_each(print_source);
        for id in deleted {
            print_source(&self.replay_to_last_point_with(id).await?);
            keys.insert(id, self.feeder.replayer.restore.decrypt_key(id, shares)?);
        }
        Ok(keys)
    }

    /// Replays a timeline, and warns of the files that it could not use.
    async fn replay(
        &mut self,
        branch: &BackupTimeline,
        until: Option<RestoreLimit>,
    ) -> anyhow::Result<ReplayOutcome> {
        let replayed = self.feeder.restore(branch, until, &[]).await?;
        for problem in replayed.problems.iter().chain(&replayed.warnings) {
            print_warning(&format!("the place may have further versions: {problem}"));
        }
        Ok(replayed)
    }

    /// Returns whether the last replay has the key with all its material, or at the selected point. If so,
    /// warns if other points have more of it.
    fn is_found(&self, id: KeyId, replayed: &ReplayOutcome) -> anyhow::Result<bool> {
        let presence = self.feeder.replayer.restore.find_key(id)?;
        if !(presence.has_all_material || (presence.exists && self.until.is_some())) {
            return Ok(false);
        }
        if let Some(event) = presence.deleted_by {
            let before = event.saturating_sub(1);
            print_warning(&format!(
                "event {event} deleted material of {id}. To look before it, give --until {before}"
            ));
        }
        if replayed.preview.lost_versions.iter().any(|lost| lost.key_id == id.to_string()) {
            print_warning(&format!("later points have further versions of {id}"));
        }
        Ok(true)
    }

    /// Replays the backups to the last point at which a key exists with all its material.
    async fn replay_to_last_point_with(&mut self, id: KeyId) -> anyhow::Result<ReplayOutcome> {
        let (mut branch, mut until) = (self.branch.clone(), self.until);
        let mut incomplete = None;
        let mut is_before_deletion = false;
        while let Some(earlier) =
            self.timelines.leading_to(&branch, until).filter(|_| self.until.is_none())
        {
            branch = earlier;
            let replayed = self.replay(&branch, until).await?;
            if self.is_found(id, &replayed)? {
                return Ok(replayed);
            }
            let presence = self.feeder.replayer.restore.find_key(id)?;
            if presence.exists && (incomplete.is_none() || is_before_deletion) {
                incomplete = Some((branch.clone(), until));
            }
            is_before_deletion = presence.deleted_by.is_some();
            if let Some(event) = presence.deleted_by {
                eprintln!("Looking before the deletion in audit event {event}.");
            }
            // The deletion's audit event may be pruned. In that case, try each earlier backup.
            let records = presence.deleted_by.or_else(|| {
                audit_size_of_earlier_backup(&self.timelines, &branch, replayed.preview.audit_size)
            });
            let Some(last) = records.and_then(|records| records.checked_sub(1)) else { break };
            until = Some(RestoreLimit::Event(last));
        }
        let (branch, until) = incomplete.with_context(|| format!(
            "{id} is not in these backups. Check the id, or name another backup, --branch or --until"
        ))?;
        print_warning(&format!("no point of these backups has all the material of {id}"));
        self.feeder.restore(&branch, until, &[]).await
    }
}

/// Says from which backup and which point the keys come.
fn print_source(replayed: &ReplayOutcome) {
    let (backup, point) = (&replayed.backup, replayed.describe_point());
    eprintln!("{}", printable(&format!("Found in {backup}, restored until {point}.")));
}

/// Returns the number of audit records in the newest backup that has fewer than `records`.
fn audit_size_of_earlier_backup(
    timelines: &VerifiedTimelines,
    branch: &BackupTimeline,
    records: u64,
) -> Option<u64> {
    let branch =
        timelines.leading_to(branch, Some(RestoreLimit::Event(records.checked_sub(2)?)))?;
    branch
        .backups
        .iter()
        .map(|backup| backup.header.audit_size)
        .filter(|size| *size < records)
        .max()
}
