//! Transfers the rows of one key from a backup to a running cluster (ADR 0087).
//!
//! Only a trial restore packs them: a running node has no call that would.

use anyhow::{Context as _, ensure};
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use strongroom_audit::Operation;
use strongroom_base::{AuditSequence, KeyId, KeyVersion, LogIndex, Revision};
use strongroom_crypto::{Nonces, SecretBytes, wrap_for_transfer};
use strongroom_model::{ClusterInfo, KeyParcel, ParcelSource, RowId, RowTable, TypedRow};
use strongroom_state::{ScanOrder, StoredRow, TablesReader};
use strongroom_wire::v1;

use super::{ancestry, losses::each_row};
use crate::{
    entropy::OsEntropy,
    secrets::{RowCipher, records::LastRekey},
};

/// The maximum number of rows in a parcel: more than a key can have in all tables together.
const ROWS_MAX: usize = 8_192;
/// How many of a key's latest audit records are searched for a deletion.
const SEARCHED_RECORDS_MAX: usize = 100_000;

/// Whether a backup's state contains a key, and all its material.
pub struct KeyPresenceInState {
    /// Whether the state has the row of the key or KMIP object.
    pub exists: bool,
    /// Whether the state has all the key's material, except what has expired.
    pub is_complete: bool,
    /// The sequence number of the last audit event that deleted the key, or some of its material.
    pub deleted_by: Option<u64>,
    /// The sequence number of the key's last successful event before that deletion, unless it is pruned.
    pub last_event_before_deletion: Option<u64>,
}

/// The decrypted rows of one key from a backup that shares have unlocked, ready to be sent to a
/// running cluster.
pub struct DecryptedBackupKey {
    /// The backup's identity and the key's rows as they are stored, still encrypted.
    parcel: v1::KeyParcel,
    /// The decrypted contents of the key's rows, concatenated in order. They include its key
    /// material.
    plaintexts: SecretBytes,
    /// What is not restored with the key, for display: pairs of `policy`, `alias` or `tag` and its
    /// value.
    pub left_behind: Vec<(&'static str, String)>,
}

impl DecryptedBackupKey {
    #[must_use]
    pub fn is_kmip_object(&self) -> bool {
        self.parcel.rows.iter().any(|row| row.table == RowTable::KmipObjects.number())
    }

    /// Builds the restore request, with the key material encrypted for the receiving node's public
    /// key.
    ///
    /// # Errors
    ///
    /// If `receiver` has no valid public key.
    pub fn encrypt_for(
        &self,
        receiver: &v1::PrepareKeyRestoreResponse,
    ) -> anyhow::Result<v1::BeginKeyRestoreRequest> {
        let about = self.parcel.encode_to_vec();
        let nonces = Nonces::generate(&mut OsEntropy);
        let material =
            wrap_for_transfer(&receiver.public_key, nonces, &about, self.plaintexts.expose())
                .context("the node sent no public key")?;
        let transfer_id = receiver.transfer_id.clone();
        Ok(v1::BeginKeyRestoreRequest { transfer_id, about, material, ..<_>::default() })
    }
}

/// Reports whether `tables` hold the key `id` with all its material, and which event deleted it.
pub fn find_key(tables: &impl TablesReader, id: KeyId) -> anyhow::Result<KeyPresenceInState> {
    let has = |table: RowTable, row: RowId| {
        strongroom_state::row(tables, table.number(), row.as_bytes()).map(|row| row.is_some())
    };
    let is_object = find_object_row_id(tables, id)?.is_some();
    let exists = is_object || has(RowTable::Keys, RowId::key(id))?;
    let mut is_complete =
        is_object || has(RowTable::KeyMaterials, RowId::material(id, KeyVersion(1)))?;
    for row in (2..u32::MAX).map(|version| RowId::material(id, KeyVersion(version))) {
        if !has(RowTable::KeyVersions, row)? {
            break;
        }
        is_complete &= has(RowTable::KeyMaterials, row)?;
    }

    let (mut deleted_by, mut last_event_before_deletion) = (None, None);
    let all = AuditSequence(0)..AuditSequence(strongroom_state::audit_size(tables)?);
    for sequence in strongroom_state::leaves_by_key(
        tables,
        &id,
        all,
        ScanOrder::Descending,
        SEARCHED_RECORDS_MAX,
    )? {
        let Some(leaf) = ancestry::successful_leaf(tables, sequence)? else { continue };
        if deleted_by.is_some() {
            last_event_before_deletion = Some(sequence.0);
            break;
        }
        match leaf.operation {
            Operation::DeleteKey if !exists => deleted_by = Some(sequence.0),
            Operation::DeleteImportedKeyMaterial => deleted_by = Some(sequence.0),
            // Expired material does not count as missing, although an earlier point may have it
            // from before it got its expiry.
            Operation::DeleteExpiredKeyMaterial => is_complete = exists,
            _ => {}
        }
    }
    Ok(KeyPresenceInState { exists, is_complete, deleted_by, last_event_before_deletion })
}

/// Finds the row id of a KMIP object. That needs a scan, because the row id begins with the owner,
/// who is not known.
fn find_object_row_id(tables: &impl TablesReader, id: KeyId) -> anyhow::Result<Option<Vec<u8>>> {
    let mut found = None;
    each_row(tables, RowTable::KmipObjects, |row, _| {
        if row.ends_with(id.as_bytes()) {
            found = Some(row.to_vec());
        }
        Ok(())
    })?;
    Ok(found)
}

/// Decrypts the rows of the key `id`, so that they can be sent to a running cluster.
pub fn pack(
    tables: &impl TablesReader,
    cipher: RowCipher<'_>,
    id: KeyId,
) -> anyhow::Result<DecryptedBackupKey> {
    use RowTable::{
        KeyAliases, KeyImports, KeyMaterials, KeyPolicies, KeyTags, KeyVersions, Keys, KmipObjects,
        KmipSecrets,
    };
    let (prefix, row_tables): (_, &[_]) = match find_object_row_id(tables, id)? {
        Some(row) => (row, &[KmipObjects, KmipSecrets]),
        None => (
            id.as_bytes().to_vec(),
            &[Keys, KeyMaterials, KeyVersions, KeyImports, KeyAliases, KeyTags, KeyPolicies],
        ),
    };
    let end = [&prefix[..], &[u8::MAX; RowId::LEN_MAX]].concat();
    let mut parcel = v1::KeyParcel {
        cluster: cipher.cluster().encode(),
        index: strongroom_raft::replay::last_applied(tables)?.index,
        state_hash: strongroom_state::state_hash(tables)?.0.to_vec(),
        rows: Vec::new(),
    };
    let mut plaintexts = Vec::new();
    let mut left_behind = Vec::new();
    for table in row_tables {
        for (row_id, stored) in
            strongroom_state::rows_between(tables, table.number(), &prefix, Some(&end), ROWS_MAX)?
        {
            match cipher.decrypt_row(*table, &row_id, &stored)?.row {
                TypedRow::KeyPolicy(policy) => left_behind.push(("policy", policy.text)),
                TypedRow::KeyAliases(aliases) => {
                    left_behind
                        .extend(aliases.0.iter().map(|name| ("alias", name.as_str().to_owned())));
                }
                TypedRow::KeyTags(tags) => {
                    left_behind.extend(
                        tags.0.iter().map(|(name, value)| ("tag", format!("{name}={value}"))),
                    );
                }
                row => {
                    let plaintext = row.encode();
                    parcel.rows.push(v1::ParcelRow {
                        table: table.number(),
                        row_id,
                        revision: stored.revision.0,
                        sealed: stored.value,
                        plaintext_bytes: plaintext.expose().len() as u64,
                    });
                    plaintexts.push(plaintext);
                }
            }
        }
    }
    let parts: Vec<_> = plaintexts.iter().map(|plaintext| plaintext.expose()).collect();
    Ok(DecryptedBackupKey {
        parcel,
        plaintexts: SecretBytes::take_from(parts.concat()),
        left_behind,
    })
}

/// Decodes a key parcel, and checks whether this cluster's keyring decrypts the backup's
/// ciphertexts to the same plaintexts.
pub(crate) fn unpack(
    cipher: RowCipher<'_>,
    last_rekey: Option<LastRekey>,
    about: &[u8],
    plaintexts: &SecretBytes,
) -> anyhow::Result<KeyParcel> {
    let parcel = v1::KeyParcel::decode(about)?;
    ensure!(parcel.rows.len() <= ROWS_MAX, "it has too many rows");
    let cluster = ClusterInfo::decode(&parcel.cluster)?;
    let source = ParcelSource {
        cluster: cluster.id,
        history: cluster.history,
        index: LogIndex(parcel.index),
        batch_public_key: cluster.batch_public_key,
        state: *parcel.state_hash.first_chunk().context("it has no state hash")?,
    };
    let mut unpacked = KeyParcel {
        source,
        is_from_this_cluster: true,
        predates_rekey: false,
        rows: Vec::new(),
        owner: None,
    };
    let mut rest = plaintexts.expose();
    for row in parcel.rows {
        let table = RowTable::from_number(row.table).context("it has an unknown table")?;
        let (plaintext, after) =
            rest.split_at_checked(row.plaintext_bytes.try_into()?).context("it is cut off")?;
        rest = after;
        let stored = StoredRow { revision: Revision(row.revision), value: row.sealed };
        let own = cipher.for_cluster(&cluster).decrypt_row(table, &row.row_id, &stored);
        // The sender may have a real encrypted row without knowing its plaintext. Compare digests,
        // so that the timing reveals nothing.
        unpacked.is_from_this_cluster &= own.is_ok_and(|own| {
            Sha256::digest(own.row.encode().expose()) == Sha256::digest(plaintext)
        });
        unpacked.predates_rekey |= last_rekey.is_some_and(|rekey| match rekey {
            LastRekey::KeptKeys => true,
            LastRekey::Renewed(renewal) => {
                strongroom_state::layout::ciphertext_epoch(&stored.value)
                    < Some(renewal.barrier_epoch)
            }
        });
        unpacked.rows.push((RowId::from_slice(&row.row_id)?, TypedRow::decode(table, plaintext)?));
    }
    Ok(unpacked)
}
