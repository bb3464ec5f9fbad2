//! Proves that shares open a backup, without a cluster.

use std::{io::Read, path::Path, sync::Arc};

use anyhow::{Context as _, bail, ensure};
use strongroom_backup::{Decoder, Opening, Part};
use strongroom_barrier::{Step, UnsealProgress};
use strongroom_base::{NodeId, limits};
use strongroom_storage::{DataDir, SnapshotDir, SnapshotWriter, StateDb, StateOptions};

use crate::{entropy::random_id, seal::unseal};

/// Unpacks the backup into a temporary directory, and opens its keyring as a restored node would.
///
/// # Errors
///
/// The backup is damaged or forged, a share is not one of it, or they are too few.
pub fn open_with_shares(backup: &mut dyn Read, shares: &[&str]) -> anyhow::Result<()> {
    let folder = tempfile::tempdir().context("can't create a temporary directory: set TMPDIR")?;
    let Unpacked { state, opening, snapshot, _data } = unpack(backup, folder.path())?;
    let mut records = Err(unseal::RecordsError::NotFormed);
    state.verify(&snapshot, |tables| {
        records = unseal::records_in(tables);
        true
    })?;
    let records = records?;
    let config = unseal::barrier_config(&records)?;
    let (mut progress, mut complete) = (UnsealProgress::new(config.clone()), None);
    for (share, number) in shares.iter().zip(1..) {
        let refused = || {
            format!(
                "the share in place {number} does not open this backup, of seal epoch {}",
                config.seal_epoch()
            )
        };
        if let Step::Combine(shares) = progress.submit_text(share).with_context(refused)? {
            complete = Some(shares);
        }
    }
    let Some(shares) = complete else {
        bail!("the shares belong to this backup, but it needs {} of them", records.seal.threshold);
    };
    let key =
        strongroom_barrier::unseal(&shares, &config, records.revisions.keyring, &records.keyring)?
            .keyring()
            .batch_public_key();
    let is_signed = opening.signature.is_empty()
        || strongroom_crypto::verify_backup(&key, &opening.digest, &opening.signature).is_ok();
    ensure!(
        key == records.cluster.batch_public_key && is_signed,
        "the backup was changed after its creation"
    );
    Ok(())
}

struct Unpacked {
    snapshot: SnapshotDir,
    opening: Box<Opening>,
    state: StateDb,
    _data: DataDir,
}

fn unpack(backup: &mut dyn Read, folder: &Path) -> anyhow::Result<Unpacked> {
    let (mut decoder, mut buffer) = (Decoder::default(), vec![0; limits::RESTORE_BYTES_MAX]);
    let mut begun: Option<(SnapshotWriter, Box<Opening>, StateDb, DataDir)> = None;
    while let length @ 1.. = backup.read(&mut buffer)? {
        decoder.push(&buffer[..length]);
        while let Some(part) = decoder.part()? {
            match (part, &mut begun) {
                (Part::Opening(opening), _) => {
                    let data = DataDir::open(
                        folder,
                        opening.header.cluster.parse()?,
                        NodeId::new(1)?,
                        random_id(),
                    )?;
                    let state = StateDb::open(&data, StateOptions::default(), Arc::new(|_| ()))?;
                    begun = Some((state.receive(opening.manifest.clone())?, opening, state, data));
                }
                (Part::Data { file, offset, bytes }, Some((writer, opening, ..))) => {
                    writer.chunk(&opening.manifest.files[file].name, offset, &bytes)?;
                }
                _ => {}
            }
        }
    }
    decoder.finish()?;
    let (writer, opening, state, _data) = begun.context("the backup is empty")?;
    Ok(Unpacked { snapshot: writer.finish()?, opening, state, _data })
}
