//! The row of the credentials that people must revoke at other systems after a compromise.

use std::collections::BTreeSet;

use strongroom_store_proto::{self as format, store};

use crate::rows::cluster::RecordError;

/// Describes the credentials for other systems that a recovery from a compromise has removed. No
/// description contains a secret.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ExposedCredentials(pub BTreeSet<String>);

impl ExposedCredentials {
    pub(super) fn encode(&self) -> Vec<u8> {
        let descriptions = self.0.iter().cloned().collect();
        format::encode(&store::ExposedCredentialsRow { descriptions })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let row: store::ExposedCredentialsRow = format::decode("ExposedCredentialsRow", bytes)?;
        Ok(Self(row.descriptions.into_iter().collect()))
    }
}
