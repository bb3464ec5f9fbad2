//! Callers' client certificates: which were used, and which are revoked (ADR 0070).
//!
//! The revoked ids are stored in a plain (unencrypted) record, so that sealed nodes can enforce
//! them too. The holders' names are stored in encrypted rows.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_audit::Operation;
use strongroom_base::{CertificateId, PlantedBug, Revision, limits, planted};
use strongroom_store_proto::{
    self as format,
    store::{PlainName, RevokedCertificatesRecord},
};

use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::{AccessProof, permit_on_account},
    },
    decision::{Decision, DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, QuotaKind, Refusal},
    events::EventDraft,
    rows::{
        CallerCertificate,
        cluster::RecordError,
        read::ReadError,
        tables::{RowId, RowTable},
    },
};

/// The recorded time of a certificate's last use is updated at most this often.
const LAST_USE_RESOLUTION_MS: u64 = 3_600_000;
/// How long an expired certificate stays in the list of known certificates.
const RETENTION_AFTER_EXPIRY_MS: u64 = 90 * 86_400_000;

/// The ids of all revoked client certificates, at one revision of the plain record that stores
/// them.
pub struct RevokedCertificates {
    /// The revision of the revocation list, which decisions add to their read set.
    revision: Revision,
    ids: BTreeSet<CertificateId>,
}

impl Default for RevokedCertificates {
    fn default() -> Self {
        Self { revision: Revision::ABSENT, ids: BTreeSet::new() }
    }
}

impl RevokedCertificates {
    /// Decodes the plain record that lists the revoked certificates.
    pub fn decode(revision: Revision, bytes: &[u8]) -> Result<Self, RecordError> {
        let record: RevokedCertificatesRecord = format::decode("RevokedCertificatesRecord", bytes)?;
        Ok(Self { revision, ids: record.certificate_ids.into_iter().map(CertificateId).collect() })
    }

    #[must_use]
    pub fn contains(&self, id: CertificateId) -> bool {
        self.ids.contains(&id)
    }

    /// Adds the revocation list to the read set of a caller who uses a certificate, so that a later
    /// revocation supersedes every decision for that caller.
    pub fn add_to_read_set(&self, caller: &mut AuthenticatedCaller) {
        if !planted(PlantedBug::CertificatesNotCompared) {
            caller.reads.expect_plain(PlainName::RevokedCertificates, self.revision);
        }
    }
}

fn client_certificate_row_id(id: CertificateId) -> RowId {
    RowId::from_slice(&id.0.to_be_bytes()).expect("8 bytes are a row id")
}

/// Returns the stored details of a client certificate, or `None` if it is not in the list.
pub fn find_certificate(
    ctx: &DecisionContext<'_>,
    id: CertificateId,
) -> Result<Option<CallerCertificate>, ReadError> {
    Ok(DecisionReader::for_cluster(ctx)
        .find::<CallerCertificate>(client_certificate_row_id(id))?
        .as_deref()
        .cloned())
}

/// A request to revoke a client certificate, or to reinstate it.
pub struct RevocationChange {
    /// The client certificate to revoke or reinstate.
    pub id: CertificateId,
    /// The certificate's details, which are stored if it is not in the list yet.
    pub details: Option<CallerCertificate>,
    /// `true` revokes the certificate, `false` reinstates it.
    pub revokes: bool,
}

/// Revokes or reinstates a client certificate. Idempotent. Only reinstating can need approval.
pub fn change_revocation(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    revoked: &RevokedCertificates,
    change: &RevocationChange,
) -> Result<DecisionOutcome<CallerCertificate>, ReadError> {
    let RevocationChange { id, revokes, .. } = *change;
    let operation =
        if revokes { Operation::RevokeCertificate } else { Operation::ReinstateCertificate };
    let event =
        EventDraft::by_caller(caller, operation).parameter("certificate_id", &id.to_string());
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, operation)?);
    reader.expect_plain(PlainName::RevokedCertificates, revoked.revision);
    let listed = reader.find::<CallerCertificate>(client_certificate_row_id(id))?;
    // Revoking a mistyped id, or a cluster member's certificate, must not appear to succeed.
    let Some(certificate) = listed.as_deref().or(change.details.as_ref()).cloned() else {
        let problem = FieldProblem::Malformed(
            "an id that `strongroom certificate list` shows; for a certificate that was never used, give its file",
        );
        return Ok(reader.refuse(event, Refusal::invalid("certificate_id", problem)));
    };
    let event = event.parameter("holder", &certificate.holder);

    let mut ids = revoked.ids.clone();
    let has_changed = if revokes { ids.insert(id) } else { ids.remove(&id) };
    if !has_changed {
        return Ok(reader.allow(proof, event, certificate));
    }
    if ids.len() > limits::CERTIFICATES_MAX {
        return Ok(reader.refuse(event, Refusal::LimitExceeded(QuotaKind::RevokedCertificates)));
    }
    let request = ChangeRequest::new(operation)
        .with("certificate_id", id)
        .with("holder", &certificate.holder);
    if !revokes && let Err(refusal) = require_approval(&mut reader, caller, request)? {
        return Ok(reader.refuse(event, refusal));
    }

    let record = RevokedCertificatesRecord { certificate_ids: ids.iter().map(|id| id.0).collect() };
    let mut writer = reader.finish_reading(proof);
    writer.put_plain(PlainName::RevokedCertificates, format::encode(&record));
    writer.put(client_certificate_row_id(id), certificate.clone());
    Ok(writer.allow(event, certificate))
}

/// Updates the list of known client certificates. An entry of `uses` with details records a use. An
/// entry without details removes the certificate if it expired long ago and is not revoked. Returns
/// `None` if nothing changes.
pub fn update_certificate_list(
    ctx: &DecisionContext<'_>,
    revoked: &RevokedCertificates,
    uses: &BTreeMap<CertificateId, Option<CallerCertificate>>,
) -> Result<Option<Decision>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    reader.expect_plain(PlainName::RevokedCertificates, revoked.revision);
    let mut changes = Vec::new();
    for (id, used) in uses {
        // A date from a clock that is ahead would hide all uses until then.
        let used = used
            .clone()
            .map(|used| CallerCertificate { last_used: used.last_used.min(ctx.now()), ..used });
        let differs =
            match (reader.find::<CallerCertificate>(client_certificate_row_id(*id))?, &used) {
                (None, used) => used.is_some(),
                (Some(listed), Some(used)) => {
                    listed.expires != used.expires
                        || listed.issuer != used.issuer
                        || listed.last_used.plus_ms(LAST_USE_RESOLUTION_MS) <= used.last_used
                }
                (Some(listed), None) => {
                    listed.expires.plus_ms(RETENTION_AFTER_EXPIRY_MS) < ctx.cluster_time
                        && !revoked.contains(*id)
                }
            };
        if differs {
            changes.push((client_certificate_row_id(*id), used));
        }
    }
    if changes.is_empty() {
        return Ok(None);
    }
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    for (row, used) in changes {
        match used {
            Some(used) => writer.put(row, used),
            None => writer.delete(RowTable::Certificates, row),
        }
    }
    // The requests that used the certificates have their own audit events.
    Ok(Some(
        writer.finish(EventDraft::by_cluster(Operation::ListCertificates)).without_audit_record(),
    ))
}
