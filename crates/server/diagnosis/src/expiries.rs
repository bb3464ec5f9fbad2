//! Finds upcoming expiries of things that may not be in use at present: the certificates of
//! operators and KMIP clients, and imported key material. Runs with the periodic samples, on a
//! thread that may block on the disk.

use std::{collections::BTreeMap, path::Path};

use strongroom_base::{
    UnixMillis,
    limits::{EXPIRY_NOTICE_MS, OPERATORS_SEEN_MAX},
};
use strongroom_files::{FilePrivacy, OutputTarget, OverwritePolicy, read};
use strongroom_model::{KeyTask, RowId, RowTable, TypedRow, material_expiry};
use strongroom_node::{
    commit::internal_transactions::decide_on, core::NodeCore, monitoring::warnings::Kind,
};

/// File in the data directory with the certificate expiry of each operator who has connected to
/// this node, as a JSON object of Unix milliseconds. It may be deleted while the node is stopped.
const OPERATORS_FILE: &str = "operators.json";
/// File in the data directory with the certificate expiry of each KMIP client that has connected to
/// this node, in the same format as the operators' file.
const KMIP_CLIENTS_FILE: &str = "kmip-clients.json";
/// Maximum size of the files in which a node stores when operators' and KMIP clients' certificates
/// expire.
const EXPIRY_FILE_BYTES_MAX: usize = 256 * OPERATORS_SEEN_MAX;
/// Number of scheduled tasks that are read for one sample.
const TASKS_PER_SAMPLE: usize = 1000;

/// Searches for expiring certificates and key material, and keeps its progress between samples.
#[derive(Default)]
pub(super) struct ExpiryScanner {
    /// The expiry of each known certificate, grouped by the file that stores it. A file appears
    /// once it has been read.
    certificates: BTreeMap<&'static str, BTreeMap<String, u64>>,
    /// The last scheduled task that was read.
    after: Option<Vec<u8>>,
    /// The earliest expiry of material among the tasks up to `after`.
    first_material_expiry: Option<UnixMillis>,
}

impl ExpiryScanner {
    /// Updates the warnings about expiring operator certificates, KMIP client certificates and
    /// imported key material.
    pub(super) fn update_expiry_warnings(&mut self, core: &NodeCore) {
        let monitoring = &core.monitoring;
        self.update_certificates(
            core,
            (OPERATORS_FILE, Kind::OperatorCertificateExpiry),
            monitoring.client_stats.take_operator_expiries(),
        );
        self.update_certificates(
            core,
            (KMIP_CLIENTS_FILE, Kind::KmipCertificateExpiry),
            monitoring.kmip_stats.take_client_expiries(),
        );
        self.scan_material_expiry(core);
    }

    /// Updates the stored expiries of client certificates, and reports the earliest as a warning.
    ///
    /// An operator needs a certificate only in emergencies, and a database only when it starts, so
    /// nobody would otherwise notice that it is expiring.
    fn update_certificates(
        &mut self,
        core: &NodeCore,
        (file, kind): (&'static str, Kind),
        seen: BTreeMap<String, UnixMillis>,
    ) {
        let path = core.replica.data.path().join(file);
        let expiries = self
            .certificates
            .entry(file)
            .or_insert_with(|| read_saved_expiries(&path).unwrap_or_default());
        let before = expiries.clone();
        for (label, expires) in seen {
            // Remove any entry in the format of version 0.9.0, whose label is only the name.
            expiries.remove(label.split(' ').next().unwrap_or_default());
            if expiries.len() < OPERATORS_SEEN_MAX || expiries.contains_key(&label) {
                expiries.insert(label, expires.0);
            }
        }
        let revoked = core.replica.certificates.revoked();
        let id_in = |label: &str| label.split(' ').nth(1)?.parse().ok();
        expiries.retain(|label, _| id_in(label).is_none_or(|id| !revoked.contains(id)));
        // Forget long-expired certificates, whose owners have left. Keep the last operator's,
        // because without one nobody can seal without a token.
        let (now, last) =
            (core.clock.now(), expiries.values().max().copied().filter(|_| file == OPERATORS_FILE));
        expiries
            .retain(|_, at| Some(*at) == last || UnixMillis(*at).plus_ms(EXPIRY_NOTICE_MS) > now);
        let first = expiries.values().min().copied().map(UnixMillis);
        core.monitoring.warnings.set_expiry(kind, first);
        if *expiries != before {
            let text = serde_json::to_vec(expiries).expect("names and numbers are JSON");
            let target = OutputTarget::open(&path, FilePrivacy::Owner, OverwritePolicy::Replace);
            if let Err(error) = target.and_then(|target| target.write(&text)) {
                tracing::warn!(%error, file, "can't save when certificates expire");
            }
        }
    }

    /// Continues the scan of the next month's scheduled tasks for imported key material that
    /// expires. The scan ends at the first expiry.
    fn scan_material_expiry(&mut self, core: &NodeCore) {
        let Ok(secrets) = core.lifecycle.serving_secrets() else { return };
        let (table, state) = (RowTable::Schedule, core.replica.state.latest());
        let page = strongroom_state::rows_page(
            &state,
            table.number(),
            self.after.as_deref(),
            TASKS_PER_SAMPLE,
        );
        let Ok(mut page) = page else { return };
        let until = core.clock.now().plus_ms(EXPIRY_NOTICE_MS);
        page.retain(|(id, _)| RowId::parse_due_time(id).is_some_and(|due| due <= until));
        let mut first = self.first_material_expiry;
        let mut goes_on = page.len() == TASKS_PER_SAMPLE;
        for (id, stored) in &page {
            let row = secrets.row_cipher().decrypt_row(table, id, stored).map(|found| found.row);
            let Ok(TypedRow::Scheduled(scheduled)) = row else { continue };
            // No material expires before the task of its key is due.
            if first.is_some_and(|first| first <= scheduled.due) {
                goes_on = false;
                break;
            }
            if scheduled.task != KeyTask::DeleteExpired {
                continue;
            }
            // The task may be for the wrapping key of an unfinished import, whose expiry harms nobody.
            let expiry = decide_on(core, &secrets, |ctx| material_expiry(ctx, scheduled.key));
            let Ok(expiry) = expiry else { return };
            first = first.into_iter().chain(expiry.filter(|expiry| *expiry <= until)).min();
        }
        self.after = page.pop().map(|(id, _)| id).filter(|_| goes_on);
        self.first_material_expiry = first.filter(|_| goes_on);
        if !goes_on {
            core.monitoring.warnings.set_expiry(Kind::MaterialExpiry, first);
        }
    }
}

/// Reads the expiry times of client certificates, by label, from a JSON file in the data directory.
/// Returns `None` if that fails.
fn read_saved_expiries(path: &Path) -> Option<BTreeMap<String, u64>> {
    serde_json::from_slice(&read::file(path, EXPIRY_FILE_BYTES_MAX).ok()?).ok()
}
