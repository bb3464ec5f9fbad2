//! Restores a single key or KMIP object from a backup into a running cluster (ADR 0087).
//!
//! The rows arrive as a *parcel*. Anyone can make one, so nothing in it is trusted to be
//! consistent. The node commits the decision only after a threshold of share holders has agreed to
//! its description.

mod merge;

use strongroom_audit::{AuditFact, FactName, Operation};
use strongroom_base::{ClusterId, HistoryId, LogIndex};

use self::merge::KeyRestorePlan;
use crate::{
    access::principals::PrincipalName,
    decision::{Decision, DecisionReader, ReadOutcome, or_return},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::{EventDraft, facts},
    kmip,
    rows::{Key, KmipObject, RestorationInfo, Row, TypedRow, cluster::ClusterInfo, tables::RowId},
};

/// The decrypted rows of one key or KMIP object, extracted from a backup in order to restore it.
pub struct KeyParcel {
    /// The backup that the rows claim to come from.
    pub source: ParcelSource,
    /// Whether this cluster's keyring decrypts the backup's rows to the same bytes, which proves
    /// that they are its own.
    pub is_from_this_cluster: bool,
    /// Whether a row is encrypted under a barrier key that existed before the latest rekey. Holders
    /// of the earlier shares can make such rows.
    pub predates_rekey: bool,
    /// The backup's decrypted rows of the key or KMIP object to restore, with their ids.
    pub rows: Vec<(RowId, TypedRow)>,
    /// The user who gets a restored KMIP object, or `None` for its previous owner.
    pub owner: Option<PrincipalName>,
}

/// Identifies the backed-up state from which a key was extracted for a restore.
pub struct ParcelSource {
    /// The id of the cluster that was backed up.
    pub cluster: ClusterId,
    /// That cluster's history id.
    pub history: HistoryId,
    /// The last log index of the backed-up state.
    pub index: LogIndex,
    /// The first 16 bytes of the backed-up state's hash.
    pub state: [u8; 16],
    /// That cluster's public batch key, which only a recovery from a compromise replaces.
    pub batch_public_key: [u8; 32],
}

/// A decision that restores key material from a backup, and its description for the share holders
/// to approve.
pub struct KeyRestore {
    /// The decision to propose.
    pub decision: Decision,
    /// Sentences that tell the share holders what the restore will do.
    pub description: Vec<String>,
}

impl KeyParcel {
    /// Returns the row of type `T` with this id, among those extracted from the backup.
    pub(crate) fn row<T: Row>(&self, id: RowId) -> Option<&T> {
        self.rows.iter().filter(|(row_id, _)| *row_id == id).find_map(|(_, row)| T::from_typed(row))
    }

    /// Returns the first row of type `T` among those extracted from the backup.
    fn first_row_of_type<T: Row>(&self) -> Option<&T> {
        self.rows.iter().find_map(|(_, row)| T::from_typed(row))
    }

    /// Whether an attacker who has compromised `cluster` may know all the material in the parcel.
    pub(crate) fn predates_recovery(&self, cluster: &ClusterInfo) -> bool {
        // The history's id can't tell: the recovered cluster does not know the branches that it
        // was not made from.
        let has_old_secrets = self.source.batch_public_key != cluster.batch_public_key;
        // The backup of another region has the material that the compromised cluster had, too.
        let regions = self.first_row_of_type::<Key>().and_then(|key| key.multi_region.as_ref());
        let was_replicated_here = regions.is_some_and(|regions| {
            regions.others.iter().any(|other| other.region == cluster.region.as_str())
        });
        cluster.has_recovered()
            && has_old_secrets
            && (self.source.cluster == cluster.id || was_replicated_here)
    }

    /// Returns the refusal for a restore whose rows are not the complete, consistent rows of one
    /// key or KMIP object.
    pub(crate) fn inconsistency_refusal() -> Refusal {
        Refusal::invalid("about", FieldProblem::Malformed("all rows of one key or KMIP object"))
    }
}

/// Decides what restoring a parcel adds to the cluster. Returns `None` if the cluster already has
/// all its material. `ctx.cluster_time` must be current.
pub fn restore_key(
    ctx: &DecisionContext<'_>,
    parcel: &KeyParcel,
) -> ReadOutcome<Option<KeyRestore>> {
    let ParcelSource { cluster, history, index, state, .. } = parcel.source;
    let source = format!("cluster {cluster}, history {history}, log index {index}");
    let key = parcel.first_row_of_type::<Key>();
    let object = parcel.first_row_of_type::<KmipObject>();
    // This cluster's own backup does not vouch for a key that was itself restored without
    // verification.
    let earlier = key.and_then(|key| key.restoration.as_ref());
    let earlier = earlier.or(object.and_then(|object| object.restoration.as_ref()));
    let verified = parcel.is_from_this_cluster && earlier.is_none_or(|earlier| earlier.verified);
    let event = EventDraft::ceremony(Operation::RestoreKey)
        .fact(facts::log_index(index))
        .fact(AuditFact::Id(FactName::SourceState, state))
        .parameter("source", &source)
        .parameter("verified", &verified.to_string());
    let event = if verified && parcel.predates_rekey {
        event.parameter("predates_rekey", "true")
    } else {
        event
    };

    let mut reader = DecisionReader::for_cluster(ctx);
    let restoration = RestorationInfo {
        source: source.clone(),
        restored_at: ctx.cluster_time,
        verified,
        added: Vec::new(),
    };
    let restore = match (key, object) {
        (Some(_), _) if parcel.owner.is_some() => {
            let problem = FieldProblem::Malformed("left out for a key: only a KMIP object has one");
            return Ok(Err(Refusal::invalid("owner", problem)));
        }
        (Some(key), None) => {
            let plan = or_return!(KeyRestorePlan::plan(&mut reader, parcel, key, restoration)?);
            plan.decide(reader, event.key(Some(key.id)))?
        }
        (None, Some(object)) => {
            or_return!(kmip::restore_object(reader, parcel, object, restoration, event)?)
        }
        _ => return Ok(Err(KeyParcel::inconsistency_refusal())),
    };

    let trust = if verified && parcel.predates_rekey {
        "This cluster has verified the material only with a key from before its last rekey. Holders of the earlier shares could have made this backup, and would then know the material."
    } else if verified {
        "This cluster has verified that the material was its own."
    } else {
        "This cluster has NOT verified that the material was its own. Whoever made the backup may know it."
    };
    Ok(Ok(restore.map(|mut restore| {
        restore
            .description
            .extend([format!("The backup says that it is of {source}."), trust.to_owned()]);
        restore
    })))
}
