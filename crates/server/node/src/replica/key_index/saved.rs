//! Saves key summaries in files, so that a node need not decrypt every key again after a restart.
//!
//! A zone's file is encrypted like a row of a table that does not exist. It contains, for each key
//! by ascending id: id (16) ‖ fingerprint (8) ‖ summary. The files are only a cache: one that can't
//! be decrypted is ignored, and a summary is used only while its fingerprint is that of the key's
//! rows.

use std::sync::LazyLock;

use strongroom_base::{BarrierEpoch, KeyId};
use strongroom_model::KeySummary;
use strongroom_storage::{StorageError, SummaryFiles};

use super::{ZONES, fingerprint::RowFingerprint, zone::KeyIndexEntry};
use crate::secrets::RowCipher;

/// A zone with fewer keys gets no file, because its rows can be read just as fast.
const KEYS_MIN: usize = 16;
/// The size of one saved entry of the key index: key id, row fingerprint and summary.
const ENTRY_BYTES: usize = 16 + 8 + KeySummary::BYTES;

/// Loads the saved entries of a zone, which may be outdated. Returns `None` if there is no usable
/// file.
pub(super) fn load(
    files: &SummaryFiles,
    cipher: RowCipher<'_>,
    zone: usize,
) -> Option<Vec<KeyIndexEntry>> {
    let (sealed, row_id) = (files.read(zone)?, row_id(zone));
    let plain = cipher.decrypt_local_file(&row_id, &sealed).ok()?;
    let (entries, rest) = plain.expose().as_chunks::<ENTRY_BYTES>();
    let mut keys = Vec::with_capacity(entries.len());
    for entry in entries {
        keys.push(decode_index_entry(entry)?);
    }
    rest.is_empty().then_some(keys)
}

/// Replaces the file of a zone, or deletes it if the zone is too small.
pub(super) fn save(
    files: &SummaryFiles,
    cipher: RowCipher<'_>,
    zone: usize,
    keys: &[KeyIndexEntry],
) -> Result<(), StorageError> {
    if keys.len() < KEYS_MIN {
        return files.write(zone, None);
    }
    let mut plain = Vec::with_capacity(keys.len() * ENTRY_BYTES);
    for key in keys {
        plain.extend(key.id.as_bytes());
        plain.extend(key.fingerprint.0);
        plain.extend(key.summary.encode());
    }
    let sealed = cipher.encrypt_local_file(&row_id(zone), &plain);
    files.write(zone, Some(&sealed))
}

/// Deletes the saved summaries that are encrypted under a barrier epoch below `epoch`.
///
/// # Errors
///
/// If a file can't be deleted.
pub fn delete_summaries_below_epoch(
    files: &SummaryFiles,
    epoch: BarrierEpoch,
) -> Result<(), StorageError> {
    for zone in 0..ZONES {
        let saved =
            files.read(zone).and_then(|file| strongroom_state::layout::ciphertext_epoch(&file));
        if saved.is_some_and(|saved| saved < epoch) {
            files.write(zone, None)?;
        }
    }
    Ok(())
}

/// Parses one entry of the key index from a zone's saved file.
fn decode_index_entry(entry: &[u8; ENTRY_BYTES]) -> Option<KeyIndexEntry> {
    let (id, rest) = entry.split_first_chunk()?;
    let (fingerprint, summary) = rest.split_first_chunk()?;
    Some(KeyIndexEntry {
        id: KeyId::from_bytes(*id),
        fingerprint: RowFingerprint(*fingerprint),
        summary: KeySummary::decode(summary.try_into().ok()?)?,
    })
}

/// Returns the row id under which a zone's file is encrypted. It binds the file to its zone, and to
/// programs that encode summaries the same way.
fn row_id(zone: usize) -> Vec<u8> {
    static ENCODING: LazyLock<Vec<u8>> = LazyLock::new(KeySummary::encoding_fingerprint);
    [&(zone as u64).to_be_bytes(), ENCODING.as_slice()].concat()
}
