//! Counts the key versions that are in no backup, which would be lost if all nodes were lost.
//!
//! The journal of new key material lists them, even on a sealed node. Material from before cluster
//! version 15 is not in the journal; until the next backup, an unsealed node judges it by its
//! creation date. A scheduled backup counts only while the leader can see it in the current
//! schedule's backup location.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use strongroom_base::{LogIndex, UnixMillis};
use strongroom_model::{self as model, RowTable, TypedRow};
use strongroom_node::{
    commit::internal_transactions, core::NodeCore, membership::restore::losses::MATERIAL_TABLES,
    monitoring::sample::UnbackedMaterial, replica::backups, secrets::Secrets,
};
use strongroom_state::{ScanOrder, TablesReader, new_material};
use strongroom_store_proto::store::PlainName;
use strongroom_wire::v1::BackupExposure;

/// The count of key versions that are in no backup stops at this number.
const UNBACKED_VERSIONS_COUNTED_MAX: usize = 100_000;
/// Number of rows that are decrypted during one borrow of the secrets.
const ROWS_PER_PAGE: usize = 256;
/// The pause after a count is this many times as long as the count took.
const PAUSE_FACTOR: u32 = 50;
/// The shortest pause between two counts of the key versions that are in no backup.
const RECOUNT_PAUSE_MIN: Duration = Duration::from_millis(50);
/// The longest pause between two counts of the key versions that are in no backup.
const RECOUNT_PAUSE_MAX: Duration = Duration::from_secs(30);
/// With continuous backup, key material younger than this is assumed to be on its way, and causes
/// no message.
const COPY_GRACE_PERIOD_MS: u64 = 5_000;

/// Since when each row of key material has been without a backup, by table number and row id.
type ExposedRowDates = BTreeMap<(u32, Vec<u8>), UnixMillis>;

/// Returns the latest count of key versions that are in no backup, or `None` while this node can't
/// tell.
#[must_use]
pub fn current_exposure(core: &NodeCore) -> Option<BackupExposure> {
    let UnbackedMaterial { key_versions, oldest } = (*core.monitoring.exposure.lock())?;
    let age_ms = core.cluster.time.present().0.saturating_sub(oldest.0);
    let progress = core.replica.backups.progress();
    let is_being_copied =
        age_ms < COPY_GRACE_PERIOD_MS && progress.has_chain() && !progress.unreachable;
    let mut message =
        if is_being_copied { String::new() } else { format_exposure_message(key_versions, age_ms) };
    if progress.unreachable && key_versions > 0 {
        message += ". Scheduled backups don't count while their location can't be read";
    }
    Some(BackupExposure { key_versions: key_versions as u64, oldest_ms: oldest.0, message })
}

/// Describes for operators how many key versions are in no backup, and for how long. The text is
/// empty if there are none.
fn format_exposure_message(key_versions: usize, age_ms: u64) -> String {
    let age = match age_ms / 60_000 {
        0 => "less than a minute".to_owned(),
        1 => "a minute".to_owned(),
        _ => strongroom_base::text::span_text(age_ms),
    };
    match key_versions {
        0 => String::new(),
        1 => format!("1 key version is in no backup, for {age}"),
        UNBACKED_VERSIONS_COUNTED_MAX.. => {
            format!(
                "{UNBACKED_VERSIONS_COUNTED_MAX} or more key versions are in no backup, the oldest for {age}"
            )
        }
        _ => format!("{key_versions} key versions are in no backup, the oldest for {age}"),
    }
}

/// Recounts the key versions that are in no backup after each change. Never returns.
pub async fn watch(core: Arc<NodeCore>) {
    let mut changes = core.replica.backups.last_change.subscribe();
    let mut progress = core.replica.backups.progress.subscribe();
    let mut phases = core.lifecycle.watch();
    let mut before_journal = None;
    loop {
        let began = Instant::now();
        let counting = Arc::clone(&core);
        let counted = tokio::task::spawn_blocking(move || {
            let exposure = count_unbacked_material(&counting, &mut before_journal);
            *counting.monitoring.exposure.lock() = exposure
                .inspect_err(|error| tracing::debug!(%error, "can't tell what is in no backup"))
                .ok();
            before_journal
        });
        before_journal = counted.await.ok().flatten();

        tokio::time::sleep(
            (began.elapsed() * PAUSE_FACTOR).clamp(RECOUNT_PAUSE_MIN, RECOUNT_PAUSE_MAX),
        )
        .await;
        tokio::select! {
            _ = changes.changed() => {}
            _ = progress.changed() => {}
            _ = phases.changed() => {}
        }
    }
}

/// Counts the key versions that are in no backup, and finds since when the oldest has been without
/// one.
fn count_unbacked_material(
    core: &NodeCore,
    before_journal: &mut Option<ExposedRowDates>,
) -> anyhow::Result<UnbackedMaterial> {
    let tables = core.replica.state.latest();
    let plain =
        |name| strongroom_state::read_plain_record(&tables, name)?.context("it was never unsealed");
    let cluster = plain(PlainName::Cluster)?;

    let progress = backups::read(&tables)?;
    let stored = progress.last_backed_up_index();
    let was_upgraded = cluster.revision > plain(PlainName::UnsealMark)?.revision;
    let has_lost_backups = stored < progress.material_forgotten_through()
        || progress.unreachable
        || progress.has_gap();
    if stored > LogIndex(0) || !was_upgraded || has_lost_backups {
        *before_journal = None;
    } else if before_journal.is_none() {
        *before_journal = Some(material_since_last_backup(core)?);
    }

    let mut dates = before_journal.clone().unwrap_or_default();
    if has_lost_backups && (stored < progress.material_forgotten_through() || stored == LogIndex(0))
    {
        // This material has been exposed since the backups were lost, not since its creation.
        let counted = core.monitoring.exposure.lock().filter(|before| before.key_versions > 0);
        let since = counted.map_or_else(|| core.cluster.time.present(), |before| before.oldest);
        dates = material_written_after(&tables, stored, since)?;
    }
    // A rotation has two rows in the journal, but must count only once.
    for new in new_material::created_after(
        &tables,
        stored,
        ScanOrder::Ascending,
        2 * UNBACKED_VERSIONS_COUNTED_MAX,
    )? {
        if u32::from(new.table) != RowTable::KeyVersions.number() {
            dates.insert((new.table.into(), new.row_id), new.created_at);
        }
    }
    for table in MATERIAL_TABLES.map(RowTable::number) {
        if strongroom_state::last_deletion(&tables, table.try_into()?)? > stored {
            dates.retain(|(row_table, id), _| {
                *row_table != table
                    || !matches!(strongroom_state::row(&tables, table, id), Ok(None))
            });
        }
    }
    Ok(UnbackedMaterial {
        key_versions: dates.len().min(UNBACKED_VERSIONS_COUNTED_MAX),
        oldest: dates.into_values().min().unwrap_or_default(),
    })
}

/// Finds the key material written after `index` by row revision, for when the journal no longer
/// lists it. Overcounts after a barrier rotation, which rewrites rows.
fn material_written_after(
    tables: &impl TablesReader,
    index: LogIndex,
    date: UnixMillis,
) -> anyhow::Result<ExposedRowDates> {
    let mut dates = ExposedRowDates::new();
    for table in MATERIAL_TABLES {
        strongroom_node::membership::restore::losses::each_row(tables, table, |id, row| {
            if row.revision.0 > index.0 && dates.len() < UNBACKED_VERSIONS_COUNTED_MAX {
                dates.insert((table.number(), id.to_vec()), date);
            }
            Ok(())
        })?;
    }
    Ok(dates)
}

/// Finds the key material created since the last scheduled backup began, or all of it if there was
/// no such backup.
fn material_since_last_backup(core: &NodeCore) -> anyhow::Result<ExposedRowDates> {
    let secrets =
        || core.lifecycle.secrets().filter(|_| !core.is_draining()).context("the node is sealed");
    let scheduled = internal_transactions::decide_on(core, &*secrets()?, model::scheduled_backups)?;
    let since = scheduled.and_then(|scheduled| scheduled.runs.last).map(|last| last.started_at);

    let mut dates = ExposedRowDates::new();
    for table in MATERIAL_TABLES {
        let mut after = None;
        while dates.len() < UNBACKED_VERSIONS_COUNTED_MAX {
            let tables = core.replica.state.latest();
            let page = strongroom_state::rows_page(
                &tables,
                table.number(),
                after.as_deref(),
                ROWS_PER_PAGE,
            )?;
            let Some((last, _)) = page.last() else { break };
            after = Some(last.clone());
            let secrets = secrets()?;
            for (id, _) in page {
                let date = material_creation_date(&tables, &secrets, &id)?
                    .filter(|date| Some(*date) >= since);
                dates.extend(date.map(|date| ((table.number(), id), date)));
            }
        }
    }
    Ok(dates)
}

/// Returns the creation date of the key version, key or KMIP object to which the key material with
/// this id belongs.
fn material_creation_date(
    tables: &impl TablesReader,
    secrets: &Secrets,
    id: &[u8],
) -> anyhow::Result<Option<UnixMillis>> {
    let key = id.get(..16).unwrap_or_default();
    for (table, id) in
        [(RowTable::KeyVersions, id), (RowTable::Keys, key), (RowTable::KmipObjects, id)]
    {
        let Some(stored) = strongroom_state::row(tables, table.number(), id)? else { continue };
        return Ok(match secrets.row_cipher().decrypt_row(table, id, &stored)?.row {
            TypedRow::KeyVersion(version) => Some(version.created),
            TypedRow::Key(key) => Some(key.created),
            TypedRow::KmipObject(object) => {
                Some(UnixMillis(object.content.initial_date().unsigned_abs() * 1000 + 999))
            }
            _ => None,
        });
    }
    Ok(None)
}
