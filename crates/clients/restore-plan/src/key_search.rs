//! Finds the points of the backups from which single keys are restored.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use anyhow::anyhow;
use strongroom_base::KeyId;

use crate::{
    leaf_timelines::VerifiedTimelines,
    replay::{BackupFeeder, ReplayOutcome, Replayer, RestoreLimit},
    timelines::BackupTimeline,
};

/// Whether a restored state contains a particular key or KMIP object, and all of its material.
pub struct KeyPresence {
    /// Whether the state that was restored from a backup contains the key at all.
    pub exists: bool,
    /// Whether the key has all of its material, apart from material that has expired.
    pub has_all_material: bool,
    /// The sequence number of the last audit event that deleted the key, or some of its material.
    pub deleted_by: Option<u64>,
    /// The sequence number of the key's last successful event before that deletion, unless it is pruned.
    pub last_event_before_deletion: Option<u64>,
}

impl KeyPresence {
    /// Returns whether the key is the same after this many audit events as just before its deletion.
    fn is_as_before_deletion(&self, audit_size: u64) -> bool {
        let events = self.last_event_before_deletion.zip(self.deleted_by);
        events.is_some_and(|(last, deletion)| last < audit_size && audit_size <= deletion)
    }
}

/// What one replay has shown of a key that it lacks, or has only in part.
struct KeySighting {
    branch: BackupTimeline,
    until: Option<RestoreLimit>,
    /// The number of audit events at the point that the replay reached.
    audit_size: u64,
    presence: KeyPresence,
}

/// A replayer that can look into the state that it has restored.
pub trait KeyFinder: Replayer {
    /// Looks for a key or KMIP object. This needs no shares.
    fn find_key(&self, id: KeyId) -> anyhow::Result<KeyPresence>;
}

/// The search for keys in one timeline of the backups, and in those that lead to it.
pub struct KeySearch<'a, R> {
    pub feeder: BackupFeeder<'a, R>,
    pub timelines: VerifiedTimelines,
    /// The timeline that the arguments select.
    pub branch: BackupTimeline,
    /// The point that `--until` selects.
    pub until: Option<RestoreLimit>,
}

impl<R: KeyFinder> KeySearch<'_, R> {
    /// Replays to each key's point, and there calls `extract` for it. One replay serves all `missing`
    /// keys, and the `named` ones that are whole at the selected point. Keys that were all waiting for
    /// their deletion at one time share another.
    pub async fn extract_keys<T>(
        &mut self,
        named: &BTreeSet<KeyId>,
        missing: &BTreeSet<KeyId>,
        extract: impl Fn(&R, KeyId) -> anyhow::Result<T>,
    ) -> anyhow::Result<BTreeMap<KeyId, T>> {
        let mut keys = BTreeMap::new();
        let Some(first_id) = named.union(missing).next() else { return Ok(keys) };
        let branch = self.timelines.leading_to(&self.branch, self.until);
        let branch = branch.ok_or_else(|| not_in_backups(*first_id))?;
        let replayed = self.replay(&branch, self.until).await?;
        let mut deleted = Vec::new();
        for &id in named.union(missing) {
            if !named.contains(&id) || self.is_found(id, &replayed)? {
                keys.insert(id, extract(&self.feeder.replayer, id)?);
            } else {
                deleted.push((id, self.sighting(id, branch.clone(), self.until, &replayed)?));
            }
        }
        if !keys.is_empty() {
            self.show_source(&replayed);
        }

        // The earliest deletion comes first, because only then do all the other keys still exist.
        deleted.sort_by_key(|(_, sighting)| Reverse(sighting.presence.deleted_by));
        while let Some((id, sighting)) = deleted.pop() {
            let replayed = self.replay_to_last_point_with(id, sighting).await?;
            self.show_source(&replayed);
            keys.insert(id, extract(&self.feeder.replayer, id)?);
            for (other, sighting) in &deleted {
                if sighting.presence.is_as_before_deletion(replayed.preview.audit_size)
                    && self.is_found(*other, &replayed)?
                {
                    keys.insert(*other, extract(&self.feeder.replayer, *other)?);
                }
            }
            deleted.retain(|(other, _)| !keys.contains_key(other));
        }
        Ok(keys)
    }

    /// Notes what the last replay has of a key.
    fn sighting(
        &self,
        id: KeyId,
        branch: BackupTimeline,
        until: Option<RestoreLimit>,
        replayed: &ReplayOutcome,
    ) -> anyhow::Result<KeySighting> {
        let presence = self.feeder.replayer.find_key(id)?;
        Ok(KeySighting { branch, until, audit_size: replayed.preview.audit_size, presence })
    }

    /// Replays a timeline, and warns of the files that it could not use.
    async fn replay(
        &mut self,
        branch: &BackupTimeline,
        until: Option<RestoreLimit>,
    ) -> anyhow::Result<ReplayOutcome> {
        let replayed = self.feeder.restore(branch, until, &[]).await?;
        for problem in replayed.problems.iter().chain(&replayed.warnings) {
            self.feeder
                .observer
                .warn(&format!("the backup location may have further versions: {problem}"));
        }
        Ok(replayed)
    }

    /// Returns whether the last replay has the key with all its material, or at the selected point. If so,
    /// warns if other points have more of it.
    fn is_found(&self, id: KeyId, replayed: &ReplayOutcome) -> anyhow::Result<bool> {
        let presence = self.feeder.replayer.find_key(id)?;
        if !(presence.has_all_material || (presence.exists && self.until.is_some())) {
            return Ok(false);
        }
        if let Some(event) = presence.deleted_by {
            let before = event.saturating_sub(1);
            self.feeder.observer.warn(&format!(
                "event {event} deleted material of {id}. To look before it, give --until {before}"
            ));
        }
        if replayed.preview.lost_versions.iter().any(|lost| lost.key_id == id.to_string()) {
            self.feeder.observer.warn(&format!("later points have further versions of {id}"));
        }
        Ok(true)
    }

    /// Goes back from `sighting` to the last point at which a key exists with all its material.
    async fn replay_to_last_point_with(
        &mut self,
        id: KeyId,
        mut sighting: KeySighting,
    ) -> anyhow::Result<ReplayOutcome> {
        let mut incomplete = None;
        let mut is_before_deletion = false;
        // A point that the user has selected is the only one.
        while self.until.is_none() {
            let KeySighting { branch, until, audit_size, presence } = sighting;
            if presence.exists && (incomplete.is_none() || is_before_deletion) {
                incomplete = Some((branch.clone(), until));
            }
            is_before_deletion = presence.deleted_by.is_some();
            if let Some(event) = presence.deleted_by {
                let line = format!("Looking before the deletion in audit event {event}.");
                self.feeder.observer.show(&line);
            }
            // The deletion's audit event may be pruned. In that case, try each earlier backup.
            let records = presence
                .deleted_by
                .or_else(|| audit_size_of_earlier_backup(&self.timelines, &branch, audit_size));
            let Some(last) = records.and_then(|records| records.checked_sub(1)) else { break };
            let until = Some(RestoreLimit::Event(last));
            let Some(branch) = self.timelines.leading_to(&branch, until) else { break };
            let replayed = self.replay(&branch, until).await?;
            if self.is_found(id, &replayed)? {
                return Ok(replayed);
            }
            sighting = self.sighting(id, branch, until, &replayed)?;
        }
        let (branch, until) = incomplete.ok_or_else(|| not_in_backups(id))?;
        self.feeder
            .observer
            .warn(&format!("no point of these backups has all the material of {id}"));
        self.feeder.restore(&branch, until, &[]).await
    }

    /// Says from which backup and which point the keys come.
    fn show_source(&self, replayed: &ReplayOutcome) {
        let (backup, point) = (&replayed.backup, replayed.describe_point());
        self.feeder.observer.show(&format!("Found in {backup}, restored until {point}."));
    }
}

fn not_in_backups(id: KeyId) -> anyhow::Error {
    anyhow!(
        "{id} is not in these backups. Check the id, or name another backup, --branch or --until"
    )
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
