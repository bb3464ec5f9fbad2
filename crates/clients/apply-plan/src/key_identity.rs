//! Finds the key that an entry of the file stands for, and refuses to guess (ADR 0126).
//!
//! An entry names its key by an alias. Whoever can change that alias could otherwise have the
//! file's grants, policy and tags given to another key.

use anyhow::{bail, ensure};
use strongroom_admin_workflows::{found, v1::*};

use crate::{
    ApplyHost,
    file::{Key, full_alias_name},
    keys::describe_key_if_exists,
};

/// The key of an entry.
pub(crate) struct IdentifiedKey {
    pub(crate) metadata: KeyMetadata,
    /// Whether the key was found by its alias, and not only by the id in the file.
    pub(crate) has_alias: bool,
}

/// What an alias names now, and what it has named before.
struct AliasTargets {
    present: Option<KeyMetadata>,
    earlier_key_id: Option<String>,
}

impl AliasTargets {
    async fn read<H: ApplyHost>(host: &H, alias: &str) -> anyhow::Result<Self> {
        let described = host.call(DescribeKeyRequest { key_id: alias.to_owned() }).await;
        let earlier_key_id = match &described {
            Ok(response) => Some(response.earlier_key_id.clone()).filter(|id| !id.is_empty()),
            Err(error) => H::metadata(error, "earlier_key_id").map(str::to_owned),
        };
        let present = found::<H, _>(described)?.and_then(|response| response.key_metadata);
        Ok(Self { present, earlier_key_id })
    }
}

/// Returns the key of an entry in `[keys]`, or `None` if it must be created.
pub(crate) async fn key_of_entry(
    host: &impl ApplyHost,
    name: &str,
    entry: &Key,
) -> anyhow::Result<Option<IdentifiedKey>> {
    let alias = full_alias_name(name);
    let AliasTargets { present, earlier_key_id } = AliasTargets::read(host, &alias).await?;
    match (entry.key_id()?.map(|id| id.to_string()), &present, earlier_key_id) {
        (Some(id), Some(KeyMetadata { key_id, .. }), _) => ensure!(
            id == *key_id,
            "its alias names the key {key_id}, but its entry has another id. If that key is the \
             right one, write id = \"{key_id}\". Otherwise run `strongroom alias update {alias} {id}`"
        ),
        (Some(id), None, _) => {
            let key = describe_key_if_exists(host, id).await?;
            return Ok(key.map(|metadata| IdentifiedKey { metadata, has_alias: false }));
        }
        (None, Some(KeyMetadata { key_id, .. }), Some(earlier)) => bail!(
            "its alias names the key {key_id}, but has named {earlier} before. If the present key \
             is the right one, add id = \"{key_id}\" to its entry. Otherwise run `strongroom alias \
             update {alias} {earlier}`, and add that id"
        ),
        // A new key would take over the name, and leave the data of the old one behind.
        (None, None, Some(earlier)) => bail!(
            "its alias was deleted, but the key {earlier} still exists. To give it the alias again, \
             add id = \"{earlier}\" to its entry. For a new key, run `strongroom key create --alias \
             {alias}`, and add that key's id"
        ),
        (None, _, None) => {}
    }
    Ok(present.map(|metadata| IdentifiedKey { metadata, has_alias: true }))
}

/// Returns the key of a target in `[aliases]` that is no entry of the file: an id, an alias, or the
/// ARN of either.
pub(crate) async fn key_outside_file(
    host: &impl ApplyHost,
    target: &str,
) -> anyhow::Result<String> {
    let is_id = target.starts_with("arn:") || target.parse::<strongroom_base::KeyId>().is_ok();
    let reference = if is_id { target.to_owned() } else { full_alias_name(target) };
    let AliasTargets { present, earlier_key_id } = AliasTargets::read(host, &reference).await?;
    let Some(KeyMetadata { key_id, .. }) = present else {
        bail!("neither the file nor the cluster has the key {target}");
    };
    if let Some(earlier) = earlier_key_id {
        bail!(
            "{target} names the key {key_id}, but has named {earlier} before: write the id of the \
             right key in its place"
        );
    }
    Ok(key_id)
}
