//! Calls that create, verify and restore backups, and calls to the restored cluster.
//!
//! Operations on the restored cluster have their own names in the history, because it is not the
//! cluster that the other checkers know. Its audit log has no request ids of the history.

use std::{fs, path::PathBuf, process::Stdio};

use anyhow::{Context as _, ensure};
use strongroom_jepsen::value::EdnValue;
use strongroom_testkit::{Caller, StatusExt as _, evidence, request_with_id, server_binary};
use strongroom_wire::v1::{
    CreateBackupRequest, DecryptRequest, ListKeysRequest, RestoreBackupRequest,
    backup_client::BackupClient,
};
use tokio::process::Command;

use super::{IssuedCiphertext, PAGE, context, digest, record, refused};
use crate::scribe::{CallInvocation, RecordedCallError, RecordingClient};

/// Bytes in one call of a restore.
const PIECE: usize = 500_000;
/// The reason for a backup whose stream was interrupted. The audit log still contains the call.
const BROKEN_OFF: &str = "BACKUP_BROKEN_OFF";

/// A backup that a caller has written to a file.
#[derive(Clone)]
pub(crate) struct SavedBackup {
    pub(crate) path: PathBuf,
    /// The backup's name in histories.
    name: EdnValue,
}

impl SavedBackup {
    fn about(&self) -> EdnValue {
        EdnValue::map([("backup", self.name.clone())])
    }
}

impl RecordingClient {
    /// Creates a backup, and writes it to a file.
    pub(crate) async fn create_backup(
        &mut self,
        caller: &Caller,
        path: PathBuf,
    ) -> Result<SavedBackup, RecordedCallError> {
        self.call_and_record(
            CallInvocation::new("create-backup", caller, EdnValue::Nil),
            |id| async move {
                let request = request_with_id(id, CreateBackupRequest::default());
                let mut client = BackupClient::new(caller.channel());
                let mut stream = client.create_backup(request).await?.into_inner();
                let mut bytes = Vec::new();
                loop {
                    match stream.message().await {
                        Ok(Some(part)) => bytes.extend(part.data),
                        Ok(None) => break,
                        Err(status) => {
                            println!("  a backup broke off: {}", status.reason());
                            return Err(refused(BROKEN_OFF));
                        }
                    }
                }
                fs::write(&path, &bytes).map_err(|_unwritten| refused(BROKEN_OFF))?;
                let file = SavedBackup { path, name: digest(&bytes) };
                Ok((file.about(), file))
            },
        )
        .await
    }

    /// Verifies a backup as an operator does: with the command line, without a cluster or shares.
    pub(crate) async fn verify_backup(&mut self, file: &SavedBackup) {
        let call = self.invoke_offline("verify-backup", file.about());
        match verify(file).await {
            Ok((size, root)) => {
                let seen = [("size", size.into()), ("root", root.into())];
                call.ok(EdnValue::map([("backup", file.name.clone())].into_iter().chain(seen)));
            }
            Err(error) => {
                println!("  a backup is not valid: {error:#}");
                call.fail("BACKUP_DAMAGED");
            }
        }
    }

    /// Forms a new cluster from a backup.
    pub(crate) async fn restore_backup(
        &mut self,
        operator: &Caller,
        file: &SavedBackup,
    ) -> Result<(), RecordedCallError> {
        let question = CallInvocation::new("restore-backup", operator, file.about());
        self.call_and_record(CallInvocation { has_id: false, ..question }, |id| async move {
            let bytes = fs::read(&file.path).map_err(|_unread| refused("NO_FILE"))?;
            let mut client = BackupClient::new(operator.channel());
            let mut offset = 0;
            loop {
                let rest = bytes.get(offset..).unwrap_or_default();
                let request = RestoreBackupRequest {
                    restore_id: id.as_bytes().to_vec(),
                    offset: offset as u64,
                    data: rest[..rest.len().min(PIECE)].to_vec(),
                    allow_unsigned: false,
                    replay: None,
                };
                let answer = client.restore_backup(request).await?.into_inner();
                if let Some(restored) = answer.restored {
                    // Its last record is that of the restore.
                    let size = restored.audit_size.saturating_sub(1);
                    return Ok((EdnValue::map([("size", size.into())]), ()));
                }
                offset = usize::try_from(answer.next_offset).unwrap_or(usize::MAX);
            }
        })
        .await
    }

    /// Decrypts a blob on the restored cluster.
    pub(crate) async fn decrypt_restored(
        &mut self,
        caller: &Caller,
        blob: &IssuedCiphertext,
    ) -> Result<(), RecordedCallError> {
        // After the format, the algorithm and the key's id (docs/reference/ciphertext-format.md).
        let version = blob.bytes[18..22].iter().fold(0, |sum, byte| (sum << 8) | u64::from(*byte));
        let asked = EdnValue::map([
            ("key", blob.key.as_str().into()),
            ("version", version.into()),
            ("blob", blob.name()),
        ]);
        let question = CallInvocation::new("decrypt-restored", caller, asked);
        self.call_and_record(CallInvocation { has_id: false, ..question }, |_| async move {
            let request = DecryptRequest {
                ciphertext_blob: blob.bytes.clone(),
                encryption_context: context(blob.made_by),
                ..Default::default()
            };
            let answer = caller.crypto().decrypt(request).await?.into_inner();
            Ok((EdnValue::map([("digest", digest(&answer.plaintext))]), ()))
        })
        .await
    }

    /// Lists all keys of the restored cluster.
    pub(crate) async fn list_restored(&mut self, caller: &Caller) -> Result<(), RecordedCallError> {
        let question = CallInvocation::new("list-restored", caller, EdnValue::Nil);
        self.call_and_record(CallInvocation { has_id: false, ..question }, |_| async move {
            let (mut ids, mut marker) = (Vec::new(), String::new());
            loop {
                let request = ListKeysRequest { limit: PAGE, marker, ..Default::default() };
                let page = caller.keys().list_keys(request).await?.into_inner();
                ids.extend(page.keys.into_iter().map(|key| key.key_id));
                marker = page.next_marker;
                if marker.is_empty() {
                    return Ok((EdnValue::map([("keys", ids.into())]), ()));
                }
            }
        })
        .await
    }

    /// Reads the whole audit log of the restored cluster.
    pub(crate) async fn audit_restored(
        &mut self,
        caller: &Caller,
    ) -> Result<(), RecordedCallError> {
        let question = CallInvocation::new("audit-restored", caller, EdnValue::Nil);
        self.call_and_record(CallInvocation { has_id: false, ..question }, |_| async move {
            let events = evidence::all_events(caller).await;
            let events = events.map_err(|_unread| refused("NO_ANSWER"))?;
            let restores = events.iter().filter(|event| event.operation == "RestoreBackup");
            let restores: Vec<u64> = restores.map(|event| event.sequence).collect();
            let events: Vec<EdnValue> = events.iter().map(record).collect();
            let log = [("events", events.into()), ("restores", restores.into())];
            Ok((EdnValue::map(log), ()))
        })
        .await
    }
}

/// Size and root of the audit log in a backup.
async fn verify(file: &SavedBackup) -> anyhow::Result<(u64, String)> {
    let mut command = Command::new(server_binary()?);
    command.args(["--output", "json", "backup", "verify"]).arg(&file.path).stdin(Stdio::null());
    let ended = command.output().await?;
    ensure!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
    let seen: serde_json::Value = serde_json::from_slice(&ended.stdout)?;
    let size = seen["audit_size"].as_u64().context("no size of the audit log")?;
    let root = seen["audit_root"].as_str().context("no root of the audit log")?;
    Ok((size, root.to_owned()))
}
