//! What changes when the old versions of a key are retired, or decrypt again.

use strongroom_base::limits;

use crate::v1::{IncludeKeyMaterial, KeyRotation, ListKeyRotationsRequest};

/// A version that was used within this many days may still be needed.
pub const RECENT_USE_DAYS: u64 = 30;

/// Returns the request for the first page of all versions of a key.
#[must_use]
pub fn list_request(key_id: &str) -> ListKeyRotationsRequest {
    ListKeyRotationsRequest {
        key_id: key_id.to_owned(),
        include_key_material: IncludeKeyMaterial::AllKeyMaterial.into(),
        limit: limits::ROTATIONS_PAGE_MAX.try_into().expect("a page is small"),
        marker: String::new(),
    }
}

/// The versions that change if a key gets another lowest version that decrypts.
#[derive(Default)]
pub struct RetirementEffect {
    /// The versions that no longer decrypt afterwards.
    pub retired: Vec<KeyRotation>,
    /// The retired versions that decrypt again afterwards.
    pub brought_back: Vec<KeyRotation>,
}

impl RetirementEffect {
    #[must_use]
    pub fn of(versions: &[KeyRotation], lowest: u32) -> Self {
        let changed =
            versions.iter().filter(|version| version.retired != (version.key_version < lowest));
        let (brought_back, retired) = changed.cloned().partition(|version| version.retired);
        Self { retired, brought_back }
    }

    /// Returns whether a version that is about to be retired was used in the last [`RECENT_USE_DAYS`].
    #[must_use]
    pub fn retires_version_in_use(&self, now_ms: u64) -> bool {
        let mut idle_ms =
            self.retired.iter().map(|version| now_ms.saturating_sub(version.last_used_ms));
        idle_ms.any(|idle_ms| idle_ms < RECENT_USE_DAYS * 86_400_000)
    }
}
