//! Planning of the changes to the cluster's settings. A setting that has been suspended since a
//! restore counts as different from the file.

use anyhow::ensure;
use bytesize::ByteSize;
use strongroom_admin_workflows::{
    units::{parse_hours, parse_keep_log_hours, parse_size, span_seconds, span_text},
    v1::*,
};
use strongroom_base::fields::{RISK_NO_BACKUPS, RISK_REASON_RULE, is_risk_reason};

use crate::{Action, ApplyHost, ApplyPlan, differences::changed_value, file::Cluster};

/// Returns the object store settings that the cluster reports, which is everything except the
/// secret key.
fn visible_store_settings(store: Option<&ObjectStore>) -> Option<[&str; 4]> {
    store.map(|it| [&*it.endpoint, &it.region, &it.access_key_id, it.ca.trim()])
}

/// Parses an optional setting of an apply file, such as a duration or size, and names the setting
/// in the error.
fn parse_setting<T, E: ToString>(
    key: &str,
    text: Option<&str>,
    parse: fn(&str) -> Result<T, E>,
) -> anyhow::Result<Option<T>> {
    text.map(parse).transpose().map_err(|error| anyhow::anyhow!("{key}: {}", error.to_string()))
}

fn retention_text(retention: AuditRetention) -> String {
    let AuditRetention { max_age_seconds, max_bytes, discard_unarchived } = retention;
    let parts = [
        (max_age_seconds > 0).then(|| span_text(max_age_seconds.saturating_mul(1000))),
        (max_bytes > 0).then(|| format!("{:.2}", ByteSize(max_bytes).display().iec())),
        discard_unarchived.then(|| "discard if the archive fails".to_owned()),
    ];
    Vec::from_iter(parts.into_iter().flatten()).join(", ")
}

impl<H: ApplyHost> ApplyPlan<'_, H> {
    /// Plans turning the second-person rule on or off.
    pub(crate) async fn plan_approval_rule(&mut self, cluster: &Cluster) -> anyhow::Result<()> {
        let host = self.host;
        "cluster".clone_into(&mut self.subject);
        if cluster.second_person.is_some() {
            let current = host.call(ListPendingChangesRequest {}).await?;
            if let Some(&required) =
                changed_value(cluster.second_person.as_ref(), &current.required)
            {
                let request = SetApprovalRuleRequest { required, valid_hours: current.valid_hours };
                self.add_change(format!("second_person → {required}"), request);
            }
        }
        Ok(())
    }

    /// Returns the requests that accept or reopen risks. Only the reasons are compared, so that a run
    /// does not extend an existing acceptance to new users.
    pub(crate) async fn compare_risks(
        &mut self,
        cluster: &Cluster,
        sets_schedule: bool,
    ) -> anyhow::Result<Vec<AcceptRiskRequest>> {
        let Some(wanted) = &cluster.accepted_risks else { return Ok(Vec::new()) };
        "cluster.accepted_risks".clone_into(&mut self.subject);
        let risks = self.host.call(ListRisksRequest {}).await?.risks;
        let ids: Vec<_> = risks.iter().map(|risk| risk.id.as_str()).collect();
        for (id, reason) in wanted {
            ensure!(ids.contains(&id.as_str()), "{id} is none of the risks: {}", ids.join(", "));
            ensure!(is_risk_reason(reason.trim()), "the reason for {id} {RISK_REASON_RULE}");
        }
        let requests = risks.into_iter().filter_map(|risk| {
            let reason = wanted.get(&risk.id).map_or("", |reason| reason.trim()).to_owned();
            // Setting the schedule withdraws this acceptance.
            let present =
                if sets_schedule && risk.id == RISK_NO_BACKUPS { "" } else { &risk.reason };
            let withdraw = reason.is_empty();
            (reason != present).then_some(AcceptRiskRequest { risk_id: risk.id, reason, withdraw })
        });
        Ok(requests.collect())
    }

    /// Plans the requests of [`Self::compare_risks`].
    pub(crate) fn plan_risks(&mut self, requests: Vec<AcceptRiskRequest>) {
        "cluster.accepted_risks".clone_into(&mut self.subject);
        for request in requests {
            let verb = if request.withdraw { "reopen" } else { "accept" };
            self.add_change(format!("{verb} {}", request.risk_id), request);
        }
    }

    /// Plans setting the backup schedule, if it differs from the file's, is suspended, or has never
    /// worked. Returns whether it does.
    pub(crate) async fn plan_backup_schedule(&mut self, cluster: &Cluster) -> anyhow::Result<bool> {
        let (host, Some(backups)) = (self.host, &cluster.backups) else { return Ok(false) };
        "cluster.backups".clone_into(&mut self.subject);
        let response = host.call(GetBackupScheduleRequest::default()).await?;
        let current = response.schedule.as_ref();
        let was_continuous = current.map(BackupSchedule::continuous);
        let continuous = backups.continuous.or(was_continuous).unwrap_or(true);
        // As on the command line, the hold is turned on and off together with copying.
        let present_hold =
            current.filter(|it| it.continuous()).map(BackupSchedule::hold_new_material);
        let every = parse_setting("every", backups.every.as_deref(), parse_hours)?;
        let keep_log =
            parse_setting("keep_log", backups.keep_log.as_deref(), parse_keep_log_hours)?;
        let hold = backups.hold_new_material.unwrap_or(continuous && present_hold.unwrap_or(true));
        let wanted = BackupSchedule {
            every_hours: every.or(current.map(|it| it.every_hours)).unwrap_or(24),
            keep: backups.keep.or(current.map(|it| it.keep)).unwrap_or(30),
            destination: backups.destination.clone(),
            object_store: host.object_store(&backups.destination, &backups.store)?,
            continuous: Some(continuous),
            hold_new_material: Some(hold),
            keep_log_hours: keep_log.or(current.and_then(|it| it.keep_log_hours)),
        };
        let text = |it: &BackupSchedule| {
            let mut parts =
                vec![format!("{} every {}h, keep {}", it.destination, it.every_hours, it.keep)];
            parts.extend(it.continuous().then(|| "continuous".to_owned()));
            parts.extend(it.hold_new_material().then(|| "hold new material".to_owned()));
            parts.extend(
                (it.keep_log_hours() > 0).then(|| format!("keep log {}h", it.keep_log_hours())),
            );
            parts.join(", ")
        };
        let runs = response.backups.clone().unwrap_or_default();
        let has_never_worked = runs.last_ms == 0 && runs.failures > 0;
        let keeps_location = current.is_some_and(|it| {
            it.destination == wanted.destination
                && visible_store_settings(it.object_store.as_ref())
                    == visible_store_settings(wanted.object_store.as_ref())
        }) && runs.next_ms != 0
            && !has_never_worked;
        let (before, after) = (current.map_or("none".to_owned(), text), text(&wanted));
        if keeps_location && before == after {
            return Ok(false);
        }
        let waits = !keeps_location || wanted.hold_new_material() || was_continuous == Some(false);
        let request = if keeps_location && wanted.object_store.is_none() {
            // Naming the directory would make a store of its mount point if the share is gone.
            let update = BackupScheduleUpdate {
                every_hours: Some(wanted.every_hours),
                keep: Some(wanted.keep),
                continuous: wanted.continuous,
                hold_new_material: wanted.hold_new_material,
                keep_log_hours: wanted.keep_log_hours,
                ..<_>::default()
            };
            SetBackupScheduleRequest { update: Some(update), ..<_>::default() }
        } else {
            SetBackupScheduleRequest { schedule: Some(wanted), ..<_>::default() }
        };
        let mut actions = vec![Action::from(request)];
        actions.extend(waits.then_some(Action::WaitUntilRestorable));
        let change = match before == after {
            true if runs.next_ms == 0 => format!("resume {after}"),
            true => format!("set {after} again"),
            false => format!("{before} → {after}"),
        };
        self.add_actions(change, actions);
        Ok(true)
    }

    /// Plans the audit archive and the audit retention. The archive comes first, because without it
    /// the retention would delete events permanently.
    pub(crate) async fn plan_audit_settings(&mut self, cluster: &Cluster) -> anyhow::Result<()> {
        if cluster.audit_archive.is_none() && cluster.audit_retention.is_none() {
            return Ok(());
        }
        "cluster.audit_archive".clone_into(&mut self.subject);
        let current = self.host.call(GetAuditSettingsRequest {}).await?;
        if let Some(archive) = &cluster.audit_archive {
            let object_store = self.host.object_store(&archive.destination, &archive.store)?;
            let wanted = AuditArchive { destination: archive.destination.clone(), object_store };
            let is_same = |it: &AuditArchive| {
                it.destination == wanted.destination
                    && visible_store_settings(it.object_store.as_ref())
                        == visible_store_settings(wanted.object_store.as_ref())
            };
            let has_never_worked =
                !current.archive_problem.is_empty() && current.unarchived_sequence == 0;
            if !current.archive.as_ref().is_some_and(is_same)
                || current.archive_rests
                || current.archive_is_default
                || has_never_worked
            {
                let before = current.archive.as_ref().map_or("none", |it| &it.destination);
                let change = format!("{before} → {}", wanted.destination);
                self.add_change(change, SetAuditArchiveRequest { archive: Some(wanted) });
            }
        }
        let Some(retention) = &cluster.audit_retention else { return Ok(()) };
        "cluster.audit_retention".clone_into(&mut self.subject);
        let wanted = AuditRetention {
            max_age_seconds: parse_setting("max_age", retention.max_age.as_deref(), span_seconds)?
                .unwrap_or(0),
            max_bytes: parse_setting("max_size", retention.max_size.as_deref(), parse_size)?
                .unwrap_or(0),
            discard_unarchived: retention.discard_if_archive_fails,
        };
        ensure!(wanted.max_age_seconds > 0 || wanted.max_bytes > 0, "it needs max_age or max_size");
        if current.retention != Some(wanted) || current.retention_rests {
            let unset = if current.retention_is_default { "default" } else { "keep all" };
            let before = current.retention.map_or(unset.to_owned(), retention_text);
            let request = SetAuditRetentionRequest { retention: Some(wanted), use_default: false };
            self.add_change(format!("{before} → {}", retention_text(wanted)), request);
        }
        Ok(())
    }
}
