//! The journalled properties of the cluster: its settings, its members, and the custody of its root
//! key.

use data_encoding::HEXLOWER;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use strongroom_base::{CertificateId, UnixMillis};
use strongroom_operations::{JournalProperty, ObjectKind};
use strongroom_store_proto::{
    self as format,
    store::{self, PlainName},
};

use super::{PropertySet, expiry_suffix, format_date, format_options};
use crate::{
    BackupProgress, ClusterInfo, ContinuousBackupOptions, DesiredMember, DesiredMemberList,
    RecordError, rows::*,
};

/// Formats milliseconds as whole seconds, such as `90s`, for the journal of changes.
fn format_seconds(ms: u64) -> String {
    format!("{}s", ms / 1000)
}

impl PropertySet {
    /// Adds an object store's endpoint, region and access key id to the options in `value`, and its
    /// CA file and secret as hidden properties.
    fn add_object_store(
        &mut self,
        name: &str,
        access: Option<&ObjectStoreAccess>,
        value: &mut Value,
    ) {
        let Some(ObjectStoreAccess { endpoint, region, ca, access_key_id, secret_access_key }) =
            access
        else {
            return;
        };
        value["endpoint"] = json!(endpoint);
        value["region"] = json!(region);
        value["access-key-id"] = json!(access_key_id);
        self.set_hidden(JournalProperty::Secret, &format!("CA file of the {name}"), ca.as_bytes());
        self.set_hidden(
            JournalProperty::Secret,
            &format!("of the {name}"),
            secret_access_key.expose(),
        );
    }

    /// Adds the backup schedule's settings as a property for the journal of changes.
    pub(super) fn add_backup_schedule(&mut self, cluster: &ClusterInfo, schedule: &BackupSchedule) {
        let BackupSchedule { every_hours, keep, destination, store, set_at: _, history } = schedule;
        let mut value = json!({
            "destination": destination,
            "every": format!("{every_hours}h"),
            "keep": keep.unwrap_or(0),
            "paused": *history != cluster.history,
        });
        self.add_object_store("backups", store.as_ref(), &mut value);
        self.set(JournalProperty::BackupSchedule, format_options(value));
    }

    /// Adds the audit log's retention limits and archive location as journalled properties.
    pub(super) fn add_audit_settings(&mut self, cluster: &ClusterInfo, settings: &AuditSettings) {
        let AuditSettings {
            retention,
            archive,
            awaits_archive,
            problem: _,
            forked_history: _,
            archive_is_default: _,
            declines_default_archive: _,
            prunes_only_for_space: _,
            earlier_archives: _,
        } = settings;
        if retention.is_some_and(|(limits, _)| limits.keeps_all()) {
            self.set(JournalProperty::AuditRetention, format_options(json!({ "keep-all": true })));
        } else if let Some((
            AuditRetentionLimits { max_age_ms, max_bytes, discard_unarchived },
            history,
        )) = retention
        {
            let value = json!({
                "max-age": max_age_ms.map(format_seconds),
                "max-size": max_bytes,
                "if-archive-fails": discard_unarchived.then_some("discard"),
                "paused": *history != cluster.history || *awaits_archive,
            });
            self.set(JournalProperty::AuditRetention, format_options(value));
        }
        if let Some((AuditArchive { destination, store, first_sequence: _ }, history)) = archive {
            let mut value =
                json!({ "destination": destination, "paused": *history != cluster.history });
            self.add_object_store("archive", store.as_ref(), &mut value);
            self.set(JournalProperty::AuditArchive, format_options(value));
        }
    }

    /// Adds an audit feed's settings as journalled properties. Its delivery progress is left out.
    pub(super) fn add_audit_feed(&mut self, cluster: &ClusterInfo, feed: &AuditFeed) {
        let AuditFeed { target, key, history, set_at: _, progress: _ } = feed;
        let FeedTarget {
            name,
            format,
            destination,
            access,
            client_identity,
            every_ms,
            stored_event_names: _,
        } = target;
        self.current_object = ObjectKind::Feed.object(name);
        let mut value = json!({
            "destination": destination,
            "format": format,
            "every": format_seconds(*every_ms),
            "key-id": key.map(|key| key.to_string()),
            "paused": *history != cluster.history,
        });
        self.add_object_store("feed", Some(access), &mut value);
        self.set_hidden(JournalProperty::Secret, "client certificate", client_identity.expose());
        self.set(JournalProperty::Exists, "yes");
        self.set(JournalProperty::Settings, format_options(value));
    }

    /// Adds the cluster's CA, by its certificate's digest. A new private key implies a new
    /// certificate, so the key is not compared.
    pub(super) fn add_certificate_authority(&mut self, authority: &CertificateAuthority) {
        let CertificateAuthority { certificate, private_key: _, set_at: _ } = authority;
        self.set(
            JournalProperty::CertificateAuthority,
            format!("sha256:{}", HEXLOWER.encode(&Sha256::digest(certificate))),
        );
    }

    /// Adds the accepted risks. Each value has the reason on its first line, followed by the
    /// subjects.
    pub(super) fn add_accepted_risks(
        &mut self,
        crate::AcceptedRisks(risks): &crate::AcceptedRisks,
    ) {
        for (id, crate::RiskAcceptance { reason, subjects, accepted_by: _, accepted_at: _ }) in
            risks
        {
            let mut lines = vec![reason.clone()];
            lines.extend(subjects.iter().map(|subject| format!("for {subject}")));
            self.set_item(JournalProperty::AcceptedRisk, id, lines.join("\n"));
        }
    }

    /// Adds whether a new node's invitation is used or still open, as a property for the journal of
    /// changes.
    pub(super) fn add_invitation(
        &mut self,
        NodeInvitation { secret_sha256, expires, public_key }: &NodeInvitation,
    ) {
        match public_key {
            Some(_) => self.set(JournalProperty::Invitation, "used"),
            None => self.set(
                JournalProperty::Invitation,
                format!("unused{}", expiry_suffix(Some(*expires))),
            ),
        }
        self.set_hidden(JournalProperty::Secret, "of the invitation", secret_sha256);
    }

    /// Extracts the properties that the journal of changes tracks from an unencrypted record, such
    /// as the member list or seal configuration.
    pub(in crate::journal) fn from_plain_record(
        cluster: &ClusterInfo,
        name: PlainName,
        bytes: Option<&[u8]>,
    ) -> Result<Self, RecordError> {
        let mut all =
            Self { current_object: ObjectKind::Cluster.name().to_owned(), ..Self::default() };
        let Some(bytes) = bytes else { return Ok(all) };
        match name {
            PlainName::Members => {
                for DesiredMember { node, replaces: _ } in
                    DesiredMemberList::decode(bytes)?.members()
                {
                    all.current_object = ObjectKind::Node.object(node);
                    all.set(JournalProperty::Exists, "member");
                }
            }
            PlainName::RevokedCertificates => {
                let store::RevokedCertificatesRecord { certificate_ids } =
                    format::decode("RevokedCertificatesRecord", bytes)?;
                for id in certificate_ids {
                    all.current_object = ObjectKind::Certificate.object(CertificateId(id));
                    all.set(JournalProperty::Revoked, "yes");
                }
            }
            PlainName::BackupProgress => {
                let ContinuousBackupOptions { continuous, hold_new_material, keep_log_hours } =
                    BackupProgress::decode(bytes, cluster)?.options;
                let value = json!({
                    "continuous": true,
                    "hold-new-material": hold_new_material,
                    "no-hold-new-material": !hold_new_material,
                    "keep-log": keep_log_hours.map_or("all".to_owned(), |hours| format!("{hours}h")),
                });
                all.set_optional(
                    JournalProperty::ContinuousBackup,
                    continuous.then(|| format_options(value)),
                );
            }
            PlainName::SealConfig => all.add_custody(format::decode("SealConfigRecord", bytes)?),
            PlainName::Cluster => {
                // A rekey is journalled by its seal configuration. No request changes the
                // record's other fields.
                let ClusterInfo { sealed_ms, migration, .. } = ClusterInfo::decode(bytes)?;
                all.set_optional(
                    JournalProperty::HeldByMigration,
                    migration.holds_anything().then_some("yes"),
                );
                all.set_optional(
                    JournalProperty::SealedAll,
                    (sealed_ms > 0).then(|| format_date(UnixMillis(sealed_ms))),
                );
            }
            PlainName::Keyring | PlainName::UnsealMark | PlainName::Unspecified => {}
        }
        Ok(all)
    }

    /// Adds the shares, their holders, the unsealers and the maintenance window. The holders change
    /// only together with the seal epoch.
    fn add_custody(&mut self, record: store::SealConfigRecord) {
        let store::SealConfigRecord {
            seal_epoch,
            shares,
            threshold,
            share_digests: _,
            init_token_digest: _,
            custody,
        } = record;
        let store::Custody { holders, unsealers, window, released_history_id: _ } =
            custody.unwrap_or_default();
        let names = holders.iter().filter(|holder| !holder.name.is_empty());
        let value = format!("{threshold} of {shares}, seal epoch {seal_epoch}");
        self.set(
            JournalProperty::Shares,
            names.fold(value, |value, holder| format!("{value}, {}", holder.name)),
        );
        for store::UnsealerRecord { name, description, wrapped_key: _, sealed_root_key: _ } in
            unsealers
        {
            self.set_item(JournalProperty::Unsealer, name, description);
        }
        if let Some(store::WindowRecord { ends_ms, downtime_ms: _, members: _ }) = window {
            self.set(
                JournalProperty::MaintenanceWindow,
                format!("open{}", expiry_suffix(Some(UnixMillis(ends_ms)))),
            );
        }
    }
}
