//! Calls for the rotation and deletion of keys.
//!
//! Operations on keys that may be deleted have their own names in the history. Otherwise other
//! checkers would report the blobs of deleted keys as lost.

use rand::Rng as _;
use strongroom_jepsen::value::EdnValue;
use strongroom_testkit::{Caller, request_with_id};
use strongroom_wire::v1::{
    CancelKeyDeletionRequest, DecryptRequest, DescribeKeyRequest, EnableKeyRotationRequest,
    EncryptRequest, GetServiceKeyRequest, IncludeKeyMaterial, ListKeyRotationsRequest,
    RotateKeyOnDemandRequest, ScheduleKeyDeletionRequest,
};

use super::{IssuedCiphertext, PAGE, about_key, context, digest, made};
use crate::scribe::{CallInvocation, RecordedCallError, RecordingClient};

/// Shortest waiting period, days.
const WAITING_DAYS: u32 = 7;
/// Shortest time between two rotations, days.
const ROTATION_DAYS: u32 = 90;

impl RecordingClient {
    /// Rotates a key, which gives it a new version.
    pub(crate) async fn rotate_key(
        &mut self,
        caller: &Caller,
        key: &str,
    ) -> Result<(), RecordedCallError> {
        self.call_and_record(
            CallInvocation::new("rotate-key", caller, about_key(key)),
            |id| async move {
                let request = RotateKeyOnDemandRequest { key_id: key.to_owned() };
                caller.keys().rotate_key_on_demand(request_with_id(id, request)).await?;
                Ok((EdnValue::Nil, ()))
            },
        )
        .await
    }

    /// Enables automatic rotation of a key.
    pub(crate) async fn enable_rotation(
        &mut self,
        caller: &Caller,
        key: &str,
    ) -> Result<(), RecordedCallError> {
        self.call_and_record(
            CallInvocation::new("enable-rotation", caller, about_key(key)),
            |id| async move {
                let request = EnableKeyRotationRequest {
                    key_id: key.to_owned(),
                    rotation_period_in_days: ROTATION_DAYS,
                };
                caller.keys().enable_key_rotation(request_with_id(id, request)).await?;
                Ok((EdnValue::Nil, ()))
            },
        )
        .await
    }

    /// Counts the versions of a key with automatic rotation. Reads only the first page.
    pub(crate) async fn count_versions(
        &mut self,
        caller: &Caller,
        key: &str,
    ) -> Result<u64, RecordedCallError> {
        self.call_and_record(
            CallInvocation::new("count-versions", caller, about_key(key)),
            |id| async move {
                let request = ListKeyRotationsRequest {
                    key_id: key.to_owned(),
                    include_key_material: IncludeKeyMaterial::AllKeyMaterial.into(),
                    limit: PAGE,
                    marker: String::new(),
                };
                let request = request_with_id(id, request);
                let page = caller.keys().list_key_rotations(request).await?.into_inner();
                let versions = page.rotations.len() as u64;
                Ok((EdnValue::map([("versions", versions.into())]), versions))
            },
        )
        .await
    }

    /// Requests a service's service-managed key, and returns its id.
    pub(crate) async fn service_key(
        &mut self,
        caller: &Caller,
        service: &str,
    ) -> Result<String, RecordedCallError> {
        let asked = EdnValue::map([("token", service.into())]);
        self.call_and_record(
            CallInvocation::new("get-service-key", caller, asked),
            |id| async move {
                let request = GetServiceKeyRequest { service: service.to_owned() };
                let request = request_with_id(id, request);
                let answer = caller.keys().get_service_key(request).await?.into_inner();
                let key = answer.key_metadata.unwrap_or_default().key_id;
                Ok((about_key(&key), key))
            },
        )
        .await
    }

    /// Lists all versions of a key.
    pub(crate) async fn list_rotations(
        &mut self,
        caller: &Caller,
        key: &str,
    ) -> Result<(), RecordedCallError> {
        self.call_and_record(
            CallInvocation::new("list-rotations", caller, about_key(key)),
            |id| async move {
                let (mut materials, mut marker) = (Vec::new(), String::new());
                loop {
                    let request = ListKeyRotationsRequest {
                        key_id: key.to_owned(),
                        include_key_material: IncludeKeyMaterial::AllKeyMaterial.into(),
                        limit: PAGE,
                        marker,
                    };
                    let request = request_with_id(id, request);
                    let page = caller.keys().list_key_rotations(request).await?.into_inner();
                    materials.extend(page.rotations.into_iter().map(|it| it.key_material_id));
                    marker = page.next_marker;
                    if marker.is_empty() {
                        return Ok((EdnValue::map([("versions", materials.into())]), ()));
                    }
                }
            },
        )
        .await
    }

    /// Schedules the deletion of a key in a week.
    pub(crate) async fn schedule_deletion(
        &mut self,
        caller: &Caller,
        key: &str,
    ) -> Result<(), RecordedCallError> {
        self.call_and_record(
            CallInvocation::new("schedule-deletion", caller, about_key(key)),
            |id| async move {
                let request = ScheduleKeyDeletionRequest {
                    key_id: key.to_owned(),
                    pending_window_in_days: WAITING_DAYS,
                    ..<_>::default()
                };
                caller.keys().schedule_key_deletion(request_with_id(id, request)).await?;
                Ok((EdnValue::Nil, ()))
            },
        )
        .await
    }

    /// Cancels the deletion of a key.
    pub(crate) async fn cancel_deletion(
        &mut self,
        caller: &Caller,
        key: &str,
    ) -> Result<(), RecordedCallError> {
        self.call_and_record(
            CallInvocation::new("cancel-deletion", caller, about_key(key)),
            |id| async move {
                let request = CancelKeyDeletionRequest { key_id: key.to_owned() };
                caller.keys().cancel_key_deletion(request_with_id(id, request)).await?;
                Ok((EdnValue::Nil, ()))
            },
        )
        .await
    }

    /// Checks whether a key still exists. Returns the date of its deletion in Unix milliseconds,
    /// or 0 if there is none.
    pub(crate) async fn find_key(
        &mut self,
        caller: &Caller,
        key: &str,
    ) -> Result<u64, RecordedCallError> {
        self.call_and_record(
            CallInvocation::new("find-key", caller, about_key(key)),
            |id| async move {
                let request = request_with_id(id, DescribeKeyRequest { key_id: key.to_owned() });
                let found = caller.keys().describe_key(request).await?.into_inner();
                let date = found.key_metadata.map_or(0, |key| key.deletion_date_ms);
                Ok((EdnValue::Nil, date))
            },
        )
        .await
    }

    /// Encrypts data with a key that may be deleted. The history calls this operation `keep`.
    pub(crate) async fn encrypt_with_deletable_key(
        &mut self,
        caller: &Caller,
        key: &str,
    ) -> Result<IssuedCiphertext, RecordedCallError> {
        let mut plaintext = vec![0; 64];
        self.random.fill_bytes(&mut plaintext);
        self.call_and_record(CallInvocation::new("keep", caller, about_key(key)), |id| async move {
            let plaintext_digest = digest(&plaintext);
            let encryption_context = context(id);
            let request = EncryptRequest {
                key_id: key.to_owned(),
                plaintext,
                encryption_context,
                ..Default::default()
            };
            let answer = caller.crypto().encrypt(request_with_id(id, request)).await?.into_inner();
            Ok(made(IssuedCiphertext::new(key, answer.ciphertext_blob, id), plaintext_digest))
        })
        .await
    }

    /// Decrypts a blob from [`Self::encrypt_with_deletable_key`]. The history calls this operation
    /// `recall`.
    pub(crate) async fn decrypt_with_deletable_key(
        &mut self,
        caller: &Caller,
        blob: &IssuedCiphertext,
    ) -> Result<(), RecordedCallError> {
        let asked = EdnValue::map([("key", blob.key.as_str().into()), ("blob", blob.name())]);
        self.call_and_record(CallInvocation::new("recall", caller, asked), |id| async move {
            let request = DecryptRequest {
                ciphertext_blob: blob.bytes.clone(),
                encryption_context: context(blob.made_by),
                key_id: String::new(),
                ..Default::default()
            };
            let answer = caller.crypto().decrypt(request_with_id(id, request)).await?.into_inner();
            Ok((EdnValue::map([("digest", digest(&answer.plaintext))]), ()))
        })
        .await
    }
}
