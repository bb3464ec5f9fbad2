//! Applies the `--apply` file, even if tests have since changed its keys.

use std::fs;

use strongroom_client::proto::{
    CancelKeyDeletionRequest, CreateAliasRequest, DeleteAliasRequest, DescribeKeyRequest,
    EnableKeyRequest, UpdateAliasRequest,
};
use strongroom_commands::{
    commands::apply::{File, apply_quietly},
    environment::Environment,
};

use super::access::DevAdministrator;

/// Applies the `--apply` file. If the same file has been applied to this directory before, a
/// failure is not the file's fault, and only causes a warning.
pub(super) async fn apply_seed_file(
    access: &DevAdministrator<'_>,
    file: &File,
    environment: &Environment,
    reuses_names: bool,
) -> anyhow::Result<()> {
    let client = &access.client;
    let applied = async {
        for (alias, id) in file.key_names() {
            restore_key_and_alias(access, alias, id).await?;
        }
        apply_quietly(file, client, environment, reuses_names).await
    };
    match applied.await {
        Ok(()) => Ok(fs::write(access.home.seed_digest_path(), &file.digest)?),
        Err(error) if access.home.has_seed(file) => {
            anstream::eprintln!("warning: the server differs from the file of --apply: {error:#}");
            Ok(())
        }
        Err(error) if access.home.seed_digest_path().exists() => {
            let folder = access.home.folder().display();
            Err(error.context(format!(
                "--apply does not fit what {folder} has: correct it, or use another --dir"
            )))
        }
        Err(error) => Err(error),
    }
}

/// Undoes the changes that `apply` refuses to undo: a scheduled deletion, the deletion of an alias,
/// and the move of a fixed key's alias.
async fn restore_key_and_alias(
    access: &DevAdministrator<'_>,
    alias: String,
    id: Option<&str>,
) -> anyhow::Result<()> {
    let client = &access.client;
    let describe = async |key_id: &str| {
        client
            .describe_key(DescribeKeyRequest { key_id: key_id.to_owned() })
            .await
            .ok()?
            .key_metadata
    };
    if id.is_none()
        && let Err(error) = client.describe_key(DescribeKeyRequest { key_id: alias.clone() }).await
        && let Some(earlier) = error.metadata().get("earlier_key_id")
    {
        let (alias_name, target_key_id) = (alias.clone(), earlier.clone());
        client.create_alias(CreateAliasRequest { alias_name, target_key_id }).await?;
    }
    let Some(key) = describe(id.unwrap_or(&alias)).await else {
        // A test took the alias before the file did. Free it, because the emulator's key will have
        // another id.
        if access.home.is_emulated && describe(&alias).await.is_some() {
            client.delete_alias(DeleteAliasRequest { alias_name: alias }).await?;
        }
        return Ok(());
    };
    let key_id = || key.key_id.clone();
    if key.deletion_date_ms != 0 {
        client.cancel_key_deletion(CancelKeyDeletionRequest { key_id: key_id() }).await?;
        client.enable_key(EnableKeyRequest { key_id: key_id() }).await?;
        anstream::eprintln!(
            "note: the deletion of {alias} was cancelled, because --apply names it"
        );
    }
    if describe(&alias).await.is_some_and(|named| named.key_id != key.key_id) {
        client
            .update_alias(UpdateAliasRequest { alias_name: alias, target_key_id: key_id() })
            .await?;
    }
    Ok(())
}
