//! Auto-unseal: encrypts the root key for the cluster's unsealers, recovers it with their help, and
//! tests them regularly.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use futures::future::join_all;
use strongroom_audit::Operation;
use strongroom_barrier::{Nonces, RootKey, Unsealed};
use strongroom_base::{ClusterId, SealEpoch};
use strongroom_crypto::UnsealerKey;
use strongroom_model::{RowId, RowTable};
use strongroom_operations::Reason;
use strongroom_store_proto::store::UnsealerRecord;
use strongroom_unsealer::{UnsealerCaller, WrappedUnsealerKey};
use strongroom_wire::v1;
use tonic::Status;

use crate::{
    commit::{caller::UnverifiedCaller, errors},
    config::Config,
    core::NodeCore,
    entropy::OsEntropy,
    seal::custody,
    secrets::{lifecycle::NodePhase, records::PlainRecords},
};

/// Interval between tests of the unsealers.
const TEST_INTERVAL: Duration = Duration::from_mins(1);
/// Interval between checks whether the cluster's list of unsealers has changed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Status of an unsealer that this node has not used since it started.
pub const UNTESTED: &str = "untested";
/// Status of an unsealer whose last use on this node succeeded.
pub const WORKS: &str = "works";
/// Status of an unsealer whose last use on this node failed.
pub const FAILS: &str = "fails";
/// Status of an unsealer that is missing from this node's configuration.
pub const NOT_CONFIGURED: &str = "not configured";

/// A new random key that an unsealer has wrapped. The root key is encrypted under this key, so the
/// unsealer itself never sees the root key.
pub struct UnsealerRecipient {
    /// The unsealer's name in `[[unsealers]]` of the node's configuration.
    name: String,
    /// The random key in plaintext, under which the root key is encrypted.
    key: UnsealerKey,
    /// The key in its wrapped form, which only the unsealer can unwrap.
    pub wrapped: WrappedUnsealerKey,
}

/// Returns the entry of `[[unsealers]]` with this name in the node's configuration, or an error if
/// there is none.
fn find_unsealer_config<'a>(
    config: &'a Config,
    name: &str,
) -> anyhow::Result<&'a strongroom_unsealer::UnsealerConfig> {
    let found = config.unsealers.iter().find(|it| it.name == name);
    found.context("this node's configuration has no [[unsealers]] with this name")
}

/// Identifies this node and its cluster to an unsealer that is to wrap or unwrap a key.
fn unsealer_caller<'a>(config: &'a Config, cluster: &'a str) -> UnsealerCaller<'a> {
    UnsealerCaller {
        cluster,
        data_dir: &config.data_dir,
        node: config.node.id.value(),
        is_test: false,
    }
}

/// Returns the context that binds an encrypted root key to its cluster and seal epoch.
fn root_key_context(cluster: ClusterId, epoch: SealEpoch) -> String {
    format!("{cluster}/{}", epoch.0)
}

impl UnsealerRecipient {
    /// Generates a key and has the named unsealer wrap it. This proves that the unsealer works,
    /// without involving a root key.
    pub async fn for_named_unsealer(config: &Config, name: &str) -> anyhow::Result<Self> {
        Self::for_unsealer(config, find_unsealer_config(config, name)?).await
    }

    /// Generates a random key, and has the unsealer with this configuration wrap it.
    async fn for_unsealer(
        config: &Config,
        unsealer: &strongroom_unsealer::UnsealerConfig,
    ) -> anyhow::Result<Self> {
        let cluster = config.cluster.id.to_string();
        let caller = unsealer_caller(config, &cluster);
        let key = UnsealerKey::generate(&mut OsEntropy);
        let wrapped = unsealer.wrap(caller, &key, Nonces::generate(&mut OsEntropy)).await?;
        Ok(Self { name: unsealer.name.clone(), key, wrapped })
    }

    /// Creates a recipient for an unsealer that an API request names. Refuses an unsealer whose key
    /// is stored in this same cluster, because a cluster can't unseal itself.
    pub(super) async fn for_request(core: &NodeCore, name: &str) -> Result<Self, Status> {
        let recipient = Self::for_named_unsealer(&core.config, name).await.and_then(|recipient| {
            let id = recipient
                .wrapped
                .description
                .split_once(":key/")
                .and_then(|(_, rest)| rest.split(' ').next()?.parse().ok());
            let own = id.map(|id| {
                strongroom_state::row(
                    &core.replica.state.latest(),
                    RowTable::Keys.number(),
                    RowId::key(id).as_bytes(),
                )
            });
            ensure!(
                own.transpose()?.flatten().is_none(),
                "its key is one of this cluster, which can't unseal itself"
            );
            Ok(recipient)
        });
        recipient.map_err(|error| {
            errors::precondition(
                Reason::UnsealerFailed,
                format!("the unsealer {name:.32} can't be used: {error:#}"),
            )
        })
    }

    /// Encrypts the root key for this unsealer, and returns the record that the cluster stores.
    pub(super) fn encrypt_root_key(
        &self,
        cluster: ClusterId,
        epoch: SealEpoch,
        root: &RootKey,
    ) -> UnsealerRecord {
        UnsealerRecord {
            name: self.name.clone(),
            description: self.wrapped.description.clone(),
            wrapped_key: self.wrapped.blob.clone(),
            sealed_root_key: self.key.wrap_secret(
                Nonces::generate(&mut OsEntropy),
                &root_key_context(cluster, epoch),
                root.expose(),
            ),
        }
    }
}

/// Encrypts the new root key of a rekey for each existing unsealer, and returns the new records.
///
/// An unsealer that fails, or whose key differs from the one that the share holders approved, gets
/// a record without the root key.
pub(super) async fn encrypt_new_root_key(
    core: &NodeCore,
    unsealers: &[UnsealerRecord],
    epoch: SealEpoch,
    root: &RootKey,
) -> Vec<UnsealerRecord> {
    let new_records =
        unsealers.iter().map(|UnsealerRecord { name, description, wrapped_key, .. }| async move {
            let recipient = async {
                let unsealer = find_unsealer_config(&core.config, name)?.pinned(description);
                // A description can't tell apart two keys of a token that have the same label.
                let cluster = core.config.cluster.id.to_string();
                let caller = unsealer_caller(&core.config, &cluster);
                unsealer.unwrap(caller, wrapped_key).await?;
                // Wrap only after the unwrap has finished: a token handles one operation at a time,
                // and each operation has its own timeout.
                UnsealerRecipient::for_unsealer(&core.config, &unsealer).await
            };
            match recipient.await {
                Ok(it) if it.wrapped.description == *description => {
                    it.encrypt_root_key(core.config.cluster.id, epoch, root)
                }
                other => {
                    let problem = other.err().map_or_else(
                        || "it has another key".to_owned(),
                        |error| format!("{error:#}"),
                    );
                    tracing::warn!(name, problem, "an unsealer does not get the new root key");
                    UnsealerRecord {
                        name: name.clone(),
                        description: description.clone(),
                        ..<_>::default()
                    }
                }
            }
        });
    join_all(new_records).await
}

/// Recovers the root key with an unsealer, and unwraps the keyring with it. Records the outcome as
/// the unsealer's status.
pub(super) async fn unwrap_keyring(
    core: &NodeCore,
    records: &PlainRecords,
    record: &UnsealerRecord,
) -> anyhow::Result<Unsealed> {
    let unsealed = async {
        let cluster = records.cluster.id.to_string();
        let key = pinned_config(core, record)?
            .unwrap(unsealer_caller(&core.config, &cluster), &record.wrapped_key)
            .await?;
        let root = key.unwrap_secret(
            &root_key_context(records.cluster.id, records.seal.seal_epoch),
            &record.sealed_root_key,
        )?;
        Ok(records.unwrap_keyring(root.expose())?)
    };
    record_outcome(core, record, unsealed.await)
}

/// Tests whether an unsealer could unseal this node, and records the outcome as the unsealer's
/// status.
async fn test_unsealer(core: &NodeCore, record: &UnsealerRecord) -> anyhow::Result<()> {
    let cluster = core.config.cluster.id.to_string();
    let tested = async {
        pinned_config(core, record)?
            .test(unsealer_caller(&core.config, &cluster), &record.wrapped_key)
            .await
    };
    record_outcome(core, record, tested.await)
}

/// Returns this node's configuration of an unsealer, pinned to the key in its record. Fails if the
/// unsealer did not get the root key during the last rekey.
fn pinned_config(
    core: &NodeCore,
    record: &UnsealerRecord,
) -> anyhow::Result<strongroom_unsealer::UnsealerConfig> {
    ensure!(!record.wrapped_key.is_empty(), "it did not work during the last rekey: add it again");
    Ok(find_unsealer_config(&core.config, &record.name)?.pinned(&record.description))
}

/// Stores the outcome of using an unsealer, logs a failure that differs from the previous one, and
/// returns the outcome unchanged.
fn record_outcome<T>(
    core: &NodeCore,
    record: &UnsealerRecord,
    outcome: anyhow::Result<T>,
) -> anyhow::Result<T> {
    let problem = outcome.as_ref().err().map(|error| format!("{error:#}"));
    let before =
        core.seal.custody_status.problems.lock().insert(record.name.clone(), problem.clone());
    if let Some(problem) = problem.filter(|problem| before.flatten().as_ref() != Some(problem)) {
        tracing::warn!(name = record.name, problem, "an unsealer fails");
    }
    outcome
}

/// Returns the status of an unsealer, according to its last use on this node.
pub(super) fn last_status(core: &NodeCore, name: &str) -> &'static str {
    match core.seal.custody_status.problems.lock().get(name) {
        _ if find_unsealer_config(&core.config, name).is_err() => NOT_CONFIGURED,
        Some(Some(_)) => FAILS,
        Some(None) => WORKS,
        None => UNTESTED,
    }
}

/// Tests every unsealer that the cluster or this node's configuration names. A sealed node does not
/// fetch the root key for the test.
pub async fn test_all_unsealers(core: &NodeCore) -> Vec<v1::UnsealerStatus> {
    let records = core.seal.custody_status.refresh(core);
    let added = records.as_ref().map_or(&[][..], |it| &it.seal.custody.unsealers);
    let names: BTreeSet<_> = added
        .iter()
        .map(|it| &it.name)
        .chain(core.config.unsealers.iter().map(|it| &it.name))
        .collect();
    let tested = names.into_iter().map(|name| async move {
        let record = added.iter().find(|it| it.name == *name);
        let tested = match record.filter(|_| core.lifecycle.phase().has_secrets()) {
            Some(record) => test_unsealer(core, record).await.map(|()| record.description.clone()),
            None => UnsealerRecipient::for_named_unsealer(&core.config, name)
                .await
                .map(|it| it.wrapped.description),
        };
        let state = match (record, &tested) {
            (Some(_), Ok(_)) => last_status(core, name),
            (None, Ok(_)) => "not added",
            (_, Err(_)) if find_unsealer_config(&core.config, name).is_err() => NOT_CONFIGURED,
            (_, Err(_)) => FAILS,
        };
        let earlier = core
            .seal
            .custody_status
            .problems
            .lock()
            .get(name)
            .cloned()
            .flatten()
            .filter(|_| state == FAILS);
        let problem =
            tested.as_ref().err().map(|error| format!("{error:#}")).or(earlier).unwrap_or_default();
        let description =
            record.map(|it| it.description.clone()).or(tested.ok()).unwrap_or_default();
        v1::UnsealerStatus { name: name.clone(), state: state.to_owned(), description, problem }
    });
    join_all(tested).await
}

/// Tests the cluster's unsealers periodically while this node is unsealed, so that a broken one is
/// found before a restart needs it. Never returns.
pub async fn test_periodically(core: Arc<NodeCore>) {
    let (mut tested, mut at) = (Vec::new(), Instant::now());
    loop {
        if let Some(records) = core.seal.custody_status.refresh(&core) {
            let added = &records.seal.custody.unsealers;
            core.seal
                .custody_status
                .problems
                .lock()
                .retain(|name, _| added.iter().any(|it| it.name == *name));
            if core.lifecycle.phase() == NodePhase::Unsealed
                && (*added != tested || at.elapsed() > TEST_INTERVAL)
            {
                join_all(added.iter().map(|record| test_unsealer(&core, record))).await;
                (tested, at) = (added.clone(), Instant::now());
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the error for a name that matches none of the cluster's unsealers.
pub(super) fn unsealer_not_found(name: &str) -> Status {
    errors::precondition(
        Reason::UnsealerNotFound,
        format!("the cluster has no unsealer {name:.32}: see `strongroom unsealer list`"),
    )
}

/// Removes an unsealer from the cluster.
///
/// # Errors
///
/// Fails if no unsealer has this name, or if the change can't be committed.
pub async fn remove(core: &NodeCore, caller: &UnverifiedCaller, name: &str) -> Result<(), Status> {
    custody::change_seal_config(
        core,
        caller,
        Operation::RemoveUnsealer,
        (&[], Some(name)),
        |seal, _| {
            let at = seal
                .custody
                .unsealers
                .iter()
                .position(|it| it.name == name)
                .ok_or_else(|| unsealer_not_found(name))?;
            seal.custody.unsealers.remove(at);
            Ok(())
        },
    )
    .await
}
