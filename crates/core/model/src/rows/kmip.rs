//! Rows of the objects that KMIP clients store. They are separate from keys: no key's row is among
//! them, or refers to them.

use strongroom_base::{ChangeId, KeyId, PrincipalId, UnixMillis};
use strongroom_crypto::SecretBytes;
use strongroom_kmip::KmipObjectMetadata;
use strongroom_store_proto::{self as format, store};

use super::{RestorationInfo, ScheduledDeletion, invalid_field};
use crate::rows::cluster::RecordError;

/// The metadata of a KMIP object, without its secret bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct KmipObject {
    pub id: KeyId,
    /// The only user that can access the object.
    pub owner: PrincipalId,
    /// The object's KMIP type and attributes.
    pub content: KmipObjectMetadata,
    /// Whether an administrator has disabled the object.
    pub disabled: bool,
    /// Set once the object is destroyed.
    pub deletion: Option<ScheduledDeletion>,
    /// Set instead of `deletion` while the deletion needs a second person's approval.
    pub withdrawal: Option<KmipWithdrawal>,
    /// Set if the object was restored from a backup.
    pub restoration: Option<Box<RestorationInfo>>,
    /// Whether the object existed when the cluster was compromised.
    pub exposed: bool,
}

/// Marks a KMIP object that its client no longer sees, but whose deletion is not scheduled yet
/// because it needs approval (ADR 0080).
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct KmipWithdrawal {
    /// The pending change that requests the deletion. It may have expired since.
    pub change: Option<ChangeId>,
}

impl KmipObject {
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::KmipObjectRow {
            object_id: self.id.as_bytes().to_vec(),
            owner: self.owner.as_bytes().to_vec(),
            content: self.content.encode(),
            disabled: self.disabled,
            exposed: self.exposed,
            deletion_ms: self.deletion.map_or(0, |deletion| deletion.date.0),
            deletion_announced: self.deletion.is_some_and(|deletion| deletion.announced),
            restoration: self.restoration.as_deref().map(RestorationInfo::encode),
            withdrawn: self.withdrawal.is_some(),
            change_id: self
                .withdrawal
                .and_then(|it| it.change)
                .map(|id| id.as_bytes().to_vec())
                .unwrap_or_default(),
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "KmipObjectRow";
        let row: store::KmipObjectRow = format::decode(ROW, bytes)?;
        let deletion = ScheduledDeletion {
            date: UnixMillis(row.deletion_ms),
            announced: row.deletion_announced,
        };
        let change = (!row.change_id.is_empty()).then(|| ChangeId::from_slice(&row.change_id));
        let change = change.transpose().map_err(|_| invalid_field(ROW, "change_id"))?;
        Ok(Self {
            id: format::key_id("object_id", &row.object_id)?,
            owner: format::principal_id("owner", &row.owner)?,
            content: KmipObjectMetadata::decode(&row.content)
                .map_err(|_| invalid_field(ROW, "content"))?,
            disabled: row.disabled,
            exposed: row.exposed,
            restoration: row.restoration.map(RestorationInfo::decode).transpose()?,
            deletion: (row.deletion_ms != 0).then_some(deletion),
            withdrawal: row.withdrawn.then_some(KmipWithdrawal { change }),
        })
    }
}

/// The secret bytes of a KMIP object. In the row they follow the format byte `0xc1`.
pub struct KmipSecret(pub SecretBytes);

impl KmipSecret {
    /// The first byte of the row that stores a KMIP object's secret bytes.
    const FORMAT: u8 = 0xc1;

    pub(super) fn encode(&self) -> SecretBytes {
        SecretBytes::init_with(1 + self.0.len(), |row| {
            row[0] = Self::FORMAT;
            row[1..].copy_from_slice(self.0.expose());
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let secret =
            bytes.strip_prefix(&[Self::FORMAT]).ok_or(invalid_field("KmipSecret", "layout"))?;
        Ok(Self(SecretBytes::copy_from(secret)))
    }
}

/// An index row that maps a user's name for a KMIP object to the object's id.
pub struct KmipName(pub KeyId);

impl KmipName {
    /// Encodes the index row that maps a user's name for a KMIP object to the object's id.
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::KmipNameRow { object_id: self.0.as_bytes().to_vec() })
    }

    /// Decodes the index row that maps a user's name for a KMIP object to the object's id.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let row: store::KmipNameRow = format::decode("KmipNameRow", bytes)?;
        Ok(Self(format::key_id("object_id", &row.object_id)?))
    }
}

/// The number of KMIP objects that a user owns.
pub struct KmipObjectCount(pub u32);

impl KmipObjectCount {
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::KmipCountRow { objects: self.0 })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        Ok(Self(format::decode::<store::KmipCountRow>("KmipCountRow", bytes)?.objects))
    }
}
