//! The cluster record of a cluster that has recovered from a compromise.

use strongroom_base::{CertificateId, HistoryId};

use crate::ClusterInfo;

impl ClusterInfo {
    /// Returns the record with the new batch key, for a record that [`ClusterInfo::restored`] has
    /// returned. Every earlier history keeps the public key `audit_key` of its audit log, unless an
    /// earlier recovery has recorded one.
    #[must_use]
    pub fn with_new_secrets(mut self, batch_public_key: [u8; 32], audit_key: [u8; 32]) -> Self {
        for earlier in &mut self.earlier_histories {
            earlier.exposed_audit_key.get_or_insert(audit_key);
        }
        Self { batch_public_key, renewal: None, ..self }
    }

    /// Whether the cluster has ever recovered from a compromise.
    #[must_use]
    pub fn has_recovered(&self) -> bool {
        self.earlier_histories.iter().any(|earlier| earlier.exposed_audit_key.is_some())
    }

    /// Returns the public key of an earlier history's audit log, if an attacker can sign with it.
    #[must_use]
    pub fn exposed_audit_key(&self, history: HistoryId) -> Option<[u8; 32]> {
        self.earlier_histories.iter().find(|it| it.history == history)?.exposed_audit_key
    }

    /// Returns the first of these CAs that was in use when the cluster was compromised.
    #[must_use]
    pub fn first_exposed_ca(&self, cas: &[CertificateId]) -> Option<CertificateId> {
        cas.iter().copied().find(|ca| self.exposed_cas.contains(ca))
    }
}
