//! The calls that read the records of deleted keys, and issue their certificates (ADR 0128).

use std::sync::Arc;

use strongroom_audit::{
    AuditReceipt, Checkpoint, DestructionCertificate, Operation, leaf_hash,
    root_from_inclusion_proof, segment::ArchivedRecord,
};
use strongroom_base::{KeyId, MaterialId, UnixMillis, limits};
use strongroom_jobs::{
    audit,
    deleted_keys::{RECORDS_OF_KEY_MAX, records_of_key},
};
use strongroom_model::{
    self as model, DecisionContext, DeletedKey, DeletedKeyId, DeletedKeyListing, DeletedKeySearch,
    DeletedKeyVerdict, DestructionStatus, EventProof, KeyReference, ReadError, Refusal, RowTable,
};
use strongroom_node::{
    commit::{
        attempt::{read, search},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
    membership::migration::require_newest_version,
};
use strongroom_operations::Reason;
use strongroom_wire::v1;
use tonic::Status;

use super::{KeysService, list::parse_key_filter};
use crate::services::{
    convert::{enum_to_wire, parse_managed_key, parse_page_limit},
    handler::HandlerError,
    markers::MarkerCodec,
    scan::{TablePageScan, if_allowed},
};

impl KeysService {
    /// Handles `ListDeletedKeys`: returns a page of the records that the caller may read.
    pub(super) async fn list_deleted_keys(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListDeletedKeysRequest,
    ) -> Result<v1::ListDeletedKeysResponse, HandlerError> {
        const OPERATION: Operation = Operation::ListDeletedKeys;
        let core = &self.core;
        require_newest_version(core)?;
        let limit =
            parse_page_limit(request.limit, limits::KEYS_PAGE_DEFAULT, limits::KEYS_PAGE_MAX)?;
        let requested_filter = request.filter.unwrap_or_default();
        let listing = MarkerCodec::new(OPERATION, &requested_filter);
        let after = listing.decode_position(core, &request.marker)?;
        let filter = parse_key_filter(requested_filter)?;
        let searched = Arc::clone(core);
        let (page, unchecked) = search(core, &caller, OPERATION, move |ctx, by| {
            if_allowed(DeletedKeySearch::new(ctx, by, &filter), |search| {
                let scan =
                    TablePageScan { table: RowTable::DeletedKeys, after: after.as_deref(), limit };
                let (status, mut unchecked) = (DestructionStatus::read(ctx)?, 0);
                let page = scan.run(&searched, |row| {
                    let Some(id) = DeletedKeyId::from_row_id(row.as_bytes()) else {
                        return Ok(None);
                    };
                    Ok(match search.check(id)? {
                        DeletedKeyVerdict::Matches(listing) => {
                            Some(deletion_message(ctx, &status, listing))
                        }
                        DeletedKeyVerdict::LeftOut => None,
                        DeletedKeyVerdict::Unchecked => {
                            unchecked += 1;
                            None
                        }
                    })
                })?;
                Ok((page, unchecked))
            })
        })
        .await?;
        Ok(v1::ListDeletedKeysResponse {
            next_marker: listing.next_marker(core, page.resume_after.as_deref())?,
            truncated: page.resume_after.is_some(),
            deletions: page.entries,
            unchecked,
        })
    }

    /// Handles `DescribeDeletedKey`: returns the records of one key.
    pub(super) async fn describe_deleted_key(
        &self,
        caller: UnverifiedCaller,
        request: v1::DescribeDeletedKeyRequest,
    ) -> Result<v1::DescribeDeletedKeyResponse, HandlerError> {
        const OPERATION: Operation = Operation::DescribeDeletedKey;
        let core = &self.core;
        require_newest_version(core)?;
        let key = parse_managed_key("key_id", &request.key_id)?;
        let mut deletions = read(core, &caller, OPERATION, Some(&key), |ctx, by| {
            let ids = record_ids(core, key.local_key_id(ctx.cluster))?;
            let listings = model::describe_deleted_key(ctx, by, OPERATION, &key, &ids)?;
            let status = DestructionStatus::read(ctx)?;
            let message = |listing| deletion_message(ctx, &status, listing);
            Ok(listings.map(|listings| listings.into_iter().map(message).collect::<Vec<_>>()))
        })
        .await?;
        // Keep the newest that fit into a response. The deletion of the whole key is the newest of all.
        let mut bytes = 0;
        let fitting = deletions.iter().rev().take_while(|deletion| {
            bytes += prost::Message::encoded_len(*deletion);
            bytes <= limits::KEYS_PAGE_BYTES_MAX
        });
        let left_out = deletions.len() - fitting.count();
        let truncated = left_out > 0 || deletions.len() >= RECORDS_OF_KEY_MAX;
        deletions.drain(..left_out);
        Ok(v1::DescribeDeletedKeyResponse { deletions, truncated })
    }

    /// Handles `GetDestructionCertificate`: signs the stored proofs of a deletion and its destruction.
    pub(super) async fn get_destruction_certificate(
        &self,
        caller: UnverifiedCaller,
        request: v1::GetDestructionCertificateRequest,
    ) -> Result<v1::GetDestructionCertificateResponse, HandlerError> {
        const OPERATION: Operation = Operation::GetDestructionCertificate;
        let core = &self.core;
        require_newest_version(core)?;
        let key = parse_managed_key("key_id", &request.key_id)?;
        let material = model::parse_material_id(&request.key_material_id)?;
        let (record, is_forked) = read(core, &caller, OPERATION, Some(&key), |ctx, by| {
            let is_forked = model::read_audit_retention_state(ctx)?.is_forked();
            Ok(find_certified(ctx, by, &key, material)?.map(|record| (record, is_forked)))
        })
        .await?;
        let record = record.ok_or_else(|| not_deleted(material))?;
        let [deletion, destruction] = stored_proofs(&record)?;
        if is_forked {
            let message = "the archive contradicts the audit log, so the cluster was rolled back: it signs nothing";
            return Err(errors::precondition(Reason::AuditLogForked, message).into());
        }

        let lifecycle = &core.lifecycle;
        let secrets =
            lifecycle.secrets().ok_or_else(|| errors::sealed(lifecycle.phase().name()))?;
        // The row is part of this history, so the present log continues the trees of its proofs.
        let sign =
            |tree: Checkpoint| audit::sign_note(&secrets, |origin| tree.text_to_sign(origin));
        let receipts = receipt(deletion, sign).zip(receipt(destruction, sign));
        let (deletion, destruction) =
            receipts.ok_or_else(|| errors::fault("a stored proof is malformed"))?;
        let verifier_key = audit::verifier_key(&secrets, secrets.cluster.history);
        let certificate = DestructionCertificate::issue(&deletion, &destruction, &verifier_key);
        Ok(v1::GetDestructionCertificateResponse {
            certificate: certificate.map_err(|error| errors::internal(&error))?,
            verifier_key: verifier_key.to_string(),
        })
    }
}

fn record_ids(core: &NodeCore, key: Option<KeyId>) -> Result<Vec<DeletedKeyId>, ReadError> {
    let Some(key) = key else { return Ok(Vec::new()) };
    records_of_key(&core.replica.state.latest(), key)
        .map_err(|error| ReadError { table: RowTable::DeletedKeys, source: Box::new(error) })
}

/// Finds the record of a key or of one material. Returns `None` if the key exists and has no such record.
fn find_certified(
    ctx: &DecisionContext<'_>,
    caller: &model::AuthenticatedCaller,
    key: &KeyReference,
    material: Option<MaterialId>,
) -> Result<Result<Option<DeletedKey>, Refusal>, ReadError> {
    let operation = Operation::GetDestructionCertificate;
    let describe = |material| {
        let id = key.local_key_id(ctx.cluster).map(|key| DeletedKeyId::new(key, material));
        model::describe_deleted_key(ctx, caller, operation, key, id.as_slice())
    };
    // A material that was deleted with its key has no record of its own.
    let mut listings = describe(material)?;
    if listings.is_err() && material.is_some() {
        listings = describe(None)?;
    }
    Ok(listings.map(|listings| {
        let mut records = listings.into_iter().map(|listing| DeletedKey::clone(&listing.record));
        records.find(|record| record.material.map(|(id, _)| id) == material)
    }))
}

fn not_deleted(material: Option<MaterialId>) -> Status {
    let message = match material {
        None => {
            "this key exists, so there is no certificate for it. For one of its deleted materials, \
             give that material's id"
        }
        Some(_) => {
            "the cluster has no record that this material was deleted on its own: the key has it, \
             never had it, or was deleted with it"
        }
    };
    errors::precondition(Reason::NoCertificate, message)
}

/// Returns the proofs of a record's deletion and destruction, or says why there is no certificate.
fn stored_proofs(record: &DeletedKey) -> Result<[&EventProof; 2], Status> {
    let not_yet = |message: String| Err(errors::precondition(Reason::NotDestroyedYet, message));
    match (&record.deletion_proof, &record.destruction_proof, record.progress.expected_at) {
        (Some(deletion), Some(destruction), _) => Ok([deletion, destruction]),
        (.., Some(time)) if record.destruction.is_none() => not_yet(format!(
            "the material is deleted, but the backups may have it until {} (UTC)",
            model::utc_date(time)
        )),
        _ if record.destruction.is_none() => not_yet(
            "the material is deleted, but the cluster can't tell yet when its last copy will be gone"
                .to_owned(),
        ),
        _ if record.awaits_proof => not_yet("the certificate is ready in a few seconds".to_owned()),
        _ => Err(errors::precondition(
            Reason::NoCertificate,
            "the material is destroyed, but its audit events were pruned before the cluster could keep \
             their proofs",
        )),
    }
}

/// Completes a stored proof with a signed checkpoint of the tree that ends with its event.
fn receipt(proof: &EventProof, sign: impl Fn(Checkpoint) -> String) -> Option<AuditReceipt> {
    let EventProof { entry, path } = proof.clone();
    let sequence = ArchivedRecord::from_entry(&entry)?.sequence;
    let size = sequence.checked_add(1)?;
    let root = root_from_inclusion_proof(&leaf_hash(&[&entry]), sequence, size, &path)?;
    Some(AuditReceipt { entry, sequence, path, checkpoint: sign(Checkpoint { size, root }) })
}

fn deletion_message(
    ctx: &DecisionContext<'_>,
    status: &DestructionStatus,
    listing: DeletedKeyListing,
) -> v1::KeyDeletion {
    let DeletedKeyListing { record, aliases, hides_aliases, tags } = listing;
    let (key, millis) = (&record.key, |time: Option<UnixMillis>| time.map_or(0, |time| time.0));
    let waiting = if record.destruction.is_none() { record.progress } else { <_>::default() };
    let tag = |(tag_key, tag_value)| v1::Tag { tag_key, tag_value };
    v1::KeyDeletion {
        key_id: key.id.to_string(),
        key_arn: ctx.cluster.key_arn(key.id),
        key_spec: enum_to_wire(key.spec.number()),
        key_usage: enum_to_wire(key.usage.number()),
        origin: key.origin.name().to_owned(),
        created_ms: key.created.0,
        key_material_id: record.material.map(|(id, _)| id.to_string()).unwrap_or_default(),
        key_version: record.material.map_or(0, |(_, version)| version.0),
        alias_names: aliases.0.into_iter().collect(),
        aliases_hidden: hides_aliases,
        tags_hidden: tags.is_none(),
        tags: tags.unwrap_or_default().0.into_iter().map(tag).collect(),
        operation: record.operation.name().to_owned(),
        deleted_ms: record.deleted_at.0,
        expected_destruction_ms: millis(waiting.expected_at),
        postponed_from_ms: millis(waiting.postponed_from),
        obstacle: status.hold_on(waiting).map_or("", |hold| hold.obstacle.description()).to_owned(),
        destruction: record.destruction.map(|destruction| v1::KeyDestruction {
            destroyed_ms: destruction.recorded_at.0,
            checked_location: destruction.checked_location,
            manual_backups: destruction.manual_backups,
            earlier_locations: destruction.earlier_locations,
            other_regions: record.other_regions,
            uncounted_copies: destruction.has_uncounted_copies,
        }),
    }
}
