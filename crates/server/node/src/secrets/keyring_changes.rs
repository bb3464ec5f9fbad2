//! Builds new keyring records, wrapped under the root key.
//!
//! Nothing here changes this node's keyring. Each node adopts a new record when it applies it.

use strongroom_barrier::{DropEpochError, Keyring, Nonces, Rekey, Renewal, UnsealError};
use strongroom_base::{BarrierEpoch, Revision, SealEpoch, limits};
use strongroom_model::{DecisionContext, KeyringRenewal, QuotaKind, Refusal, RotatedKeyring};
use strongroom_store_proto::store::EpochKind;

use super::{Secrets, records::LastRekey};
use crate::entropy::OsEntropy;

impl Secrets {
    /// Returns a keyring record with new keys, to be stored at `revision`. If the latest rekey kept
    /// the keys, this rotation makes up for it.
    ///
    /// # Errors
    ///
    /// Fails if the keyring is full.
    pub fn rotated_keyring(
        &self,
        ctx: &DecisionContext<'_>,
        last_rekey: Option<LastRekey>,
        revision: Revision,
    ) -> Result<RotatedKeyring, Refusal> {
        if last_rekey == Some(LastRekey::KeptKeys)
            && let Ok(renewed) = self.renewed_keyring(ctx, revision)
        {
            return Ok(renewed);
        }
        let keyring = self.unsealed.keyring();
        let rotated =
            keyring.renew(renewal_at(ctx, limits::KEYRING_EPOCHS_BY_ROTATION_MAX), &mut OsEntropy);
        let rotated = rotated.map_err(|_| Refusal::LimitExceeded(QuotaKind::BarrierEpochs))?;
        Ok(describe(&rotated, self.wrap_keyring(&rotated, revision), None))
    }

    /// Returns a keyring record with the new keys that the latest rekey did not bring, to be stored
    /// at `revision`. Fails if the keyring is full.
    pub(crate) fn renewed_keyring(
        &self,
        ctx: &DecisionContext<'_>,
        revision: Revision,
    ) -> Result<RotatedKeyring, Refusal> {
        let (renewed, renewal) = self
            .renew_after_rekey(ctx, self.seal_config().seal_epoch())
            .ok_or(Refusal::LimitExceeded(QuotaKind::BarrierEpochs))?;
        Ok(describe(&renewed, self.wrap_keyring(&renewed, revision), Some(renewal)))
    }

    /// Returns the keyring record under the root key of `rekey`, to be stored at `revision`. It has
    /// new keys if the keyring's size allows that: nothing blocks a rekey.
    ///
    /// # Errors
    ///
    /// Fails if the new shares don't open the record, which must never happen.
    pub(crate) fn rekeyed_keyring(
        &self,
        ctx: &DecisionContext<'_>,
        rekey: &Rekey,
        revision: Revision,
    ) -> Result<RotatedKeyring, UnsealError> {
        let (renewed, renewal) = self.renew_after_rekey(ctx, rekey.config().seal_epoch()).unzip();
        let keyring = renewed.as_ref().unwrap_or(self.unsealed.keyring());
        let wrapped = rekey.wrap(keyring, revision, Nonces::generate(&mut OsEntropy))?;
        Ok(describe(keyring, wrapped, renewal))
    }

    /// Whether a rotation would leave a key in use, or be refused, because the keyring is full.
    #[must_use]
    pub fn is_keyring_full(&self) -> bool {
        !self.unsealed.keyring().has_room(limits::KEYRING_EPOCHS_BY_ROTATION_MAX)
    }

    /// Returns a keyring with a new key of every kind, which only the root key of `seal_epoch` may
    /// wrap. Returns `None` if it would be too large.
    fn renew_after_rekey(
        &self,
        ctx: &DecisionContext<'_>,
        seal_epoch: SealEpoch,
    ) -> Option<(Keyring, KeyringRenewal)> {
        let keyring = self.unsealed.keyring();
        let renewal = renewal_at(ctx, limits::KEYRING_EPOCHS_MAX);
        if !keyring.has_room(renewal.keys_max) {
            return None;
        }
        let renewed = keyring.renew(renewal, &mut OsEntropy).ok()?;
        let barrier_epoch = renewed.barrier_epoch();
        Some((
            renewed,
            KeyringRenewal { seal_epoch, barrier_epoch, sessions_end: renewal.sessions_end },
        ))
    }

    /// Returns a keyring record without the given epoch, to be stored at `revision`.
    ///
    /// # Errors
    ///
    /// Fails if the epoch is the newest, or does not exist.
    pub fn keyring_without_epoch(
        &self,
        kind: EpochKind,
        epoch: BarrierEpoch,
        revision: Revision,
    ) -> Result<Vec<u8>, Refusal> {
        let keyring = self.unsealed.keyring();
        let rest = match kind {
            EpochKind::Audit => keyring.drop_audit_epoch(epoch),
            _ => keyring.drop_barrier_epoch(epoch),
        };
        let rest = rest.map_err(|error| match error {
            DropEpochError::Newest(_) => Refusal::EpochInUse { epoch: epoch.0 },
            _ => Refusal::EpochNotFound { epoch: epoch.0 },
        })?;
        Ok(self.wrap_keyring(&rest, revision))
    }

    /// Wraps the unchanged keyring again, to be stored at `revision`.
    pub(crate) fn rewrapped_keyring(&self, revision: Revision) -> Vec<u8> {
        self.wrap_keyring(self.unsealed.keyring(), revision)
    }

    /// Encrypts a keyring under the root key, as the record to be stored at `revision`.
    fn wrap_keyring(&self, keyring: &Keyring, revision: Revision) -> Vec<u8> {
        self.unsealed.wrap(keyring, revision, Nonces::generate(&mut OsEntropy))
    }
}

/// Returns the parameters for renewing the keyring in a decision.
fn renewal_at(ctx: &DecisionContext<'_>, keys_max: usize) -> Renewal {
    Renewal { keys_max, now: ctx.cluster_time, sessions_end: RotatedKeyring::sessions_end(ctx) }
}

/// Combines the record of a keyring with its newest epochs.
fn describe(
    keyring: &Keyring,
    wrapped: Vec<u8>,
    renewal: Option<KeyringRenewal>,
) -> RotatedKeyring {
    RotatedKeyring {
        wrapped,
        barrier: keyring.barrier_epoch(),
        audit: keyring.audit_epoch(),
        renewal,
    }
}
