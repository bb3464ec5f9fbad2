//! Recognises that a step of a plan makes the same change as in its rehearsal.
//!
//! The fingerprint covers all that the id of a single change covers, and the barred approver. Only
//! the ids of what the plan itself creates are left out, because a rehearsal draws other ones.

use std::collections::{BTreeMap, BTreeSet};

use sha2::{Digest as _, Sha256};
use strongroom_base::{KeyId, PrincipalId};

use super::ChangeRequest;
use crate::{decision::DecisionReader, rows::cluster::ClusterInfo};

/// A change that needs approval, with the identities that its names had when it was decided.
pub(super) struct ObservedChange {
    pub(super) request: ChangeRequest,
    /// Each deleted principal that the decision has read, by its id and `true`. Each one with a
    /// reused name, by its predecessor's id and `false`: that has only one successor, whose own id
    /// is not known yet if the plan creates it.
    namesakes: BTreeSet<(PrincipalId, bool)>,
}

impl ObservedChange {
    /// Call this before the approver's rows are read, because no rehearsal reads those.
    pub(super) fn new(reader: &DecisionReader<'_>, request: ChangeRequest) -> Self {
        let namesakes = reader.principals_read().filter_map(|principal| match principal.deleted {
            true => Some((principal.id, true)),
            false => principal.predecessor.map(|predecessor| (predecessor, false)),
        });
        Self { request, namesakes: namesakes.collect() }
    }

    /// Returns the fingerprint. `new_keys` are those that the plan's earlier steps have created.
    pub(super) fn fingerprint(
        &self,
        cluster: &ClusterInfo,
        new_keys: &BTreeMap<u32, KeyId>,
    ) -> Vec<u8> {
        let ChangeRequest { operation, named_values, barred_approver } = &self.request;
        let mut digest = Sha256::new_with_prefix(operation.number().to_be_bytes());
        let mut add = |kind: u8, bytes: &[u8]| {
            digest.update([kind]);
            digest.update(u64::try_from(bytes.len()).unwrap_or(u64::MAX).to_be_bytes());
            digest.update(bytes);
        };
        for (name, value) in name_new_keys(named_values, cluster, new_keys) {
            add(0, name.as_bytes());
            add(1, value.as_bytes());
        }
        for (id, is_deleted) in &self.namesakes {
            add(2 + u8::from(*is_deleted), id.as_bytes());
        }
        if let Some(person) = barred_approver {
            add(4, person.as_bytes());
        }
        digest.finalize().to_vec()
    }
}

/// Replaces each value that is the id or ARN of a new key by the step that creates the key.
pub(super) fn name_new_keys(
    parts: &[(String, String)],
    cluster: &ClusterInfo,
    new_keys: &BTreeMap<u32, KeyId>,
) -> Vec<(String, String)> {
    let mut parts = parts.to_vec();
    for (step_number, key) in new_keys {
        let (id, arn) = (key.to_string(), cluster.key_arn(*key));
        for (_, value) in parts.iter_mut().filter(|(_, value)| *value == id || *value == arn) {
            *value = format!("(new in step {step_number})");
        }
    }
    parts
}
