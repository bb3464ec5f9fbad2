//! Turns the restored state of a compromised cluster into a backup with new secrets (ADR 0109).

use std::{collections::BTreeSet, fs::File, io::Seek as _};

use anyhow::{Context as _, bail, ensure};
use strongroom_audit::{AuditFact, FactName, Operation};
use strongroom_barrier::{Keyring, Nonces, Rekey, ShareScheme};
use strongroom_base::{
    AttemptId, CertificateId, KeyId, KeyVersion, LogIndex, NodeId, RequestId, UnixMillis,
};
use strongroom_model::{
    self as model, AttemptMetadata, ClusterInfo, InitTokenDigest, Row as _, RowId,
    TransactionEncryptor as _, TypedRow, UnsealMark, facts,
    recovery::{Findings, RowConverter, list_access},
};
use strongroom_node::{
    entropy::{OsEntropy, random_id},
    membership::restore::{contents::BackupStateSummary, losses::each_row},
    seal::custody::{hand_out, holder_names, to_holder_records},
    secrets::{RowCipher, records},
};
use strongroom_raft::replay;
use strongroom_share_encryption::ShareRecipient;
use strongroom_state::{StateBuilder, TablesReader};
use strongroom_store_proto::store::{Custody, PlainName};
use zeroize::Zeroizing;

use super::{TrialRestore, barrier_config, new_state::NewState, unpack, unwrap_backup_keyring};
use crate::backup::decrypted_state::DecryptedState;

/// The plain records that hold no secret and give no access. The list of members only keeps node ids
/// from being used again.
const KEPT_RECORDS: [PlainName; 3] =
    [PlainName::Members, PlainName::BackupProgress, PlainName::RevokedCertificates];

/// How the secrets of a restored state are replaced.
pub struct NewSecretsRequest<'a> {
    /// The number of new shares.
    pub shares: u32,
    /// The number of new shares that unseal a node.
    pub threshold: u32,
    /// The holder of each new share, or none if the shares are not encrypted.
    pub holders: &'a [ShareRecipient],
    /// The CAs of the compromised cluster.
    pub exposed_cas: &'a [CertificateId],
    /// The key versions that only a later state, or another timeline, has.
    pub lost_versions: &'a [(KeyId, KeyVersion)],
    /// The present time.
    pub now: UnixMillis,
}

/// A backup with new secrets, in which every row was decrypted with the new shares.
pub struct NewBackup {
    /// The backup, in a temporary file without a name.
    pub file: File,
    /// The new shares, each encrypted for its holder if there are holders.
    pub shares: Vec<Zeroizing<String>>,
    /// What people must know about the result.
    pub findings: Findings,
    /// Who has which access, one finding in each line.
    pub access: BTreeSet<String>,
}

impl TrialRestore {
    /// Creates a backup of the restored state with a new root key and a new keyring, in which every
    /// credential has ended.
    ///
    /// # Errors
    ///
    /// Fails if the shares don't unlock the state, or if any part of it is damaged. Also fails if the
    /// old shares have holders, and the new ones have none.
    pub fn replace_secrets(
        &self,
        old_shares: &[&str],
        request: &NewSecretsRequest<'_>,
    ) -> anyhow::Result<NewBackup> {
        let old = self.replayer.tables()?;
        if request.holders.is_empty()
            && let Some(names) = holder_names(&records::read_from(&old)?.seal.custody)
        {
            bail!(
                "the old shares are encrypted for {names}, so the new ones need holders, too: give one \
                 --holder NAME=KEY for each new share"
            );
        }
        let old_inventory = self.verify_and_decrypt_all(old_shares)?;
        let (unsealed, old_cluster) = unwrap_backup_keyring(&old, old_shares)?;
        let old_index = LogIndex(replay::last_applied(&old)?.index);

        let scheme = ShareScheme::new(request.shares, request.threshold)?;
        let rekey = Rekey::new(&barrier_config(&old)?, scheme, &mut OsEntropy);
        let keyring = unsealed.keyring().with_new_secrets(&mut OsEntropy);
        let keyring = keyring.context("the keyring has no room for another audit key")?;
        let mut cluster = BackupStateSummary::read(&old, old_index.0)?
            .restored_cluster(random_id())
            .with_new_secrets(keyring.batch_public_key(), unsealed.keyring().sign_note("").0);

        let mut new = NewState::create(cluster.id, old_index.next())?;
        replay::count_one_more_entry(&old, &mut new)?;
        let mut builder = StateBuilder::with_audit_log_of(&old, &mut new, old_index.next())?;
        let ciphers =
            [RowCipher::new(unsealed.keyring(), &old_cluster), RowCipher::new(&keyring, &cluster)];
        let findings = convert_rows(&old, &mut builder, ciphers, request)?;
        let state = DecryptedState { tables: &old, cipher: ciphers[0] };
        let access = list_access(&state.context()?, &|table| state.row_ids(table));
        // An attacker can have planted rows that contradict each other. They must not block the recovery.
        let access = access.unwrap_or_else(|error| {
            let error = anyhow::Error::new(error);
            [format!(
                "THE ACCESS COULD NOT BE LISTED, so review every user and key yourself: {error:#}"
            )]
            .into()
        });

        let adopted = findings.adopted_ca.as_deref().and_then(strongroom_net::ca_id);
        cluster.exposed_cas.extend(request.exposed_cas.iter().chain(&findings.issuers));
        cluster.exposed_cas.extend(adopted);
        cluster.exposed_cas.sort_unstable();
        cluster.exposed_cas.dedup();
        builder.put_record(PlainName::Cluster, &cluster.encode())?;
        put_seal_records(&mut builder, &rekey, &keyring, request)?;
        for name in KEPT_RECORDS {
            if let Some(record) = strongroom_state::read_plain_record(&old, name)? {
                builder.put_record(name, &record.value)?;
            }
        }
        builder.finish(&audit_leaf(&cluster, &rekey, request.now)?)?;

        let mut file = tempfile::tempfile()?;
        new.write_backup(|digest| keyring.sign_backup(digest).to_vec(), request.now, &mut file)?;
        let plain_shares = Zeroizing::new(hand_out(rekey.shares(), &[]));
        let plain_shares = Vec::from_iter(plain_shares.iter().map(String::as_str));
        file.rewind()?;
        let inventory = unpack(&mut file)?
            .verify_and_decrypt_all(&plain_shares[..request.threshold as usize])
            .context("the new backup does not open")?;
        ensure!(
            inventory.key_count == old_inventory.key_count
                && inventory.kmip_object_count == old_inventory.kmip_object_count
                && inventory.key_version_count
                    >= old_inventory.key_version_count + findings.keys.rotated,
            "the new backup lacks keys of the old one"
        );
        file.rewind()?;
        let shares = hand_out(rekey.shares(), request.holders);
        Ok(NewBackup {
            file,
            shares: shares.into_iter().map(Zeroizing::new).collect(),
            findings,
            access,
        })
    }
}

/// Decrypts each row of `old` with the first cipher, and adds what becomes of it with the second.
fn convert_rows(
    old: &impl TablesReader,
    builder: &mut StateBuilder<'_, NewState>,
    [old_cipher, mut cipher]: [RowCipher<'_>; 2],
    request: &NewSecretsRequest<'_>,
) -> anyhow::Result<Findings> {
    let mut put = |id: RowId, row: TypedRow| {
        let table = row.table();
        let row = cipher.encrypt_row(table, &id, builder.revision(), row.encode().expose());
        anyhow::Ok(builder.put_row(table.number().try_into()?, id.as_bytes(), &row)?)
    };
    let mut converter =
        RowConverter::new(old_cipher.cluster(), &old_cipher, request.now, request.lost_versions);
    for table in RowConverter::tables() {
        each_row(old, table, |id, stored| {
            let row = old_cipher.decrypt_row(table, id, stored)?.row;
            let rows = converter.convert(RowId::from_slice(id)?, row, &mut OsEntropy);
            rows.into_iter().try_for_each(|(id, row)| put(id, row))
        })?;
    }
    let findings = converter.finish();
    put(RowId::singleton(), findings.credentials.clone().into_typed())?;
    if let Some(copies) = findings.copies.clone() {
        put(RowId::singleton(), copies.into_typed())?;
    }
    Ok(findings)
}

/// Adds the records of the new root key. It has no unsealer, and no share counts as verified.
fn put_seal_records(
    builder: &mut StateBuilder<'_, NewState>,
    rekey: &Rekey,
    keyring: &Keyring,
    request: &NewSecretsRequest<'_>,
) -> anyhow::Result<()> {
    let seal_epoch = rekey.config().seal_epoch();
    let seal = model::SealConfig {
        seal_epoch,
        shares: request.shares.try_into()?,
        threshold: request.threshold.try_into()?,
        share_digests: rekey.config().share_digests().to_vec(),
        init_token: InitTokenDigest::from_token(&random_id())?,
        custody: Custody { holders: to_holder_records(request.holders), ..Custody::default() },
    };
    let wrapped = rekey.wrap(keyring, builder.revision(), Nonces::generate(&mut OsEntropy))?;
    builder.put_record(PlainName::SealConfig, &seal.encode())?;
    builder.put_record(PlainName::Keyring, &wrapped)?;
    // These count as the first shares, because no rekey is left to finish.
    Ok(builder.put_record(PlainName::UnsealMark, &UnsealMark { seal_epoch }.encode())?)
}

/// Returns the leaf of the first audit event in the new history.
fn audit_leaf(cluster: &ClusterInfo, rekey: &Rekey, now: UnixMillis) -> anyhow::Result<Vec<u8>> {
    let ended = cluster.earlier_histories.last().context("no history has ended")?;
    let facts = [
        facts::seal_epoch(rekey.config().seal_epoch()),
        AuditFact::Id(FactName::History, *ended.history.as_bytes()),
        AuditFact::Number(FactName::LastSequence, ended.audit_size.saturating_sub(1)),
    ];
    let decision =
        model::record_ceremony_step(LogIndex(0), Operation::ReplaceSecrets, None, &facts);
    // A leaf must name a node, although none takes part.
    let metadata = AttemptMetadata {
        attempt: AttemptId::from_random(random_id()),
        request: RequestId::from_random(random_id()),
        source_address: String::new(),
        certificate_name: String::new(),
        node: NodeId::new(1)?,
        boot_count: 0,
        node_time: now,
        details: None,
    };
    let mut records = model::encode_leaf_only(&decision, &metadata, None)?.transaction.records;
    Ok(records.pop().context("the event has no record")?.leaf)
}
